//! Reading stock figures.
//!
//! The figure is `quantity`, less the open moves to customers and our sales that have no moves yet.
//! `stock_assign` ignores moves that are not assigned, and `forecast_quantity` includes goods that
//! a supplier has yet to deliver.

use std::collections::HashMap;
use std::sync::Arc;

use connector::Failure;
use connector::stock::{Progress, Stock, StockedProduct, UnitSizes};
use model::json::Json;
use rust_decimal::Decimal;

use super::rest::{Fields, Rest};
use super::units::Units;
use super::value::{self, condition, id, integer, list, quantity};
use super::{SHOP, Session};

/// The records in one request.
const PAGE: usize = 500;

const LINE: &str = "sale.line";
const MOVE: &str = "stock.move";
const PRODUCT: &str = "product.product";

const PRODUCT_FIELDS: &[&str] = &[
    "code",
    "type",
    "consumable",
    "quantity",
    "default_uom",
    "sale_uom",
];

impl Session<'_> {
    pub(super) async fn stock(&self, progress: Progress<'_>) -> Result<Stock, Failure> {
        // Tryton silently omits what the user may not read.
        self.require(&[LINE, MOVE], &["read"], "Sales").await?;
        let warehouses = list(self.warehouses().await?.into_iter().map(integer));
        let units = self.all_units().await?;

        // In the order in which goods pass: what advances in between counts twice, which errs low.
        let mut claimed = HashMap::new();
        self.add_claims(&mut claimed, LINE, &self.lines_without_moves(), &units)
            .await?;
        self.add_claims(&mut claimed, MOVE, &open_moves(&warehouses), &units)
            .await?;

        let rest = self
            .rest
            .with("locations", warehouses)
            .with("with_childs", Json::Bool(true));
        let domain = [condition("code", "!=", Json::Null)];
        let mut stock = Stock::default();
        let mut unit_sizes = HashMap::<_, UnitSizes>::new();
        let mut after = Some(0);
        while let Some(last) = after {
            let (rows, next) = page(&rest, PRODUCT, &domain, PRODUCT_FIELDS, last).await?;
            for row in &rows {
                let kept_in = id(row, &["default_uom"]).unwrap_or_default();
                let sold_in = id(row, &["sale_uom"]);
                let sizes = unit_sizes
                    .entry((kept_in, sold_in))
                    .or_insert_with(|| Arc::new(units.sizes(kept_in, sold_in)));

                let (id, code) = id(row, &["id"])
                    .zip(row.text("code"))
                    .ok_or_else(unreadable)?;
                let product = StockedProduct {
                    code: Some(code.to_owned()),
                    quantity: on_hand(row)?,
                    is_uncounted: false,
                    unit_sizes: Arc::clone(sizes),
                    components: Vec::new(),
                };
                stock.0.insert(id, product);
            }
            progress(stock.0.len());
            after = next;
        }

        for (product, qty) in claimed {
            stock.take(product, qty);
        }
        Ok(stock)
    }

    /// The chosen warehouses, or those of the web shop.
    async fn warehouses(&self) -> Result<Vec<i64>, Failure> {
        let sales = &self.options.sales;
        if sales.warehouses.is_empty() {
            let shop = self
                .rest
                .record(SHOP, i64::from(self.options.web_shop), &["warehouses"])
                .await?;
            let ids = shop
                .and_then(|shop| value::ids(&shop, &["warehouses"]))
                .filter(|ids| !ids.is_empty());
            let text = "the web shop has no warehouse; add one in Tryton, or run 'erp change' \
                        with a --warehouse";
            return ids.ok_or_else(|| Failure::Misconfigured(text.to_owned()));
        }
        let domain = list([condition("type", "=", Json::from("warehouse"))]);
        let known = self
            .rest
            .search("stock.location", domain, &["type"])
            .await?;
        sales.check_warehouses(
            &known
                .iter()
                .filter_map(|row| id(row, &["id"]))
                .collect::<Vec<_>>(),
        )?;
        Ok(sales.warehouses.iter().copied().map(i64::from).collect())
    }

    /// The lines of our sales that are not processed yet, or whose shipment waits for a payment.
    fn lines_without_moves(&self) -> Vec<Json> {
        let unprocessed = condition(
            "sale.state",
            "in",
            list(["draft", "quotation", "confirmed"].map(Json::from)),
        );
        let unpaid = list([
            condition("sale.state", "=", Json::from("processing")),
            condition("sale.shipment_state", "=", Json::from("none")),
            condition("sale.shipment_method", "!=", Json::from("order")),
        ]);
        vec![
            condition(
                "sale.web_shop",
                "=",
                integer(i64::from(self.options.web_shop)),
            ),
            condition("product.type", "=", Json::from("goods")),
            condition("quantity", ">", integer(0)),
            list([Json::from("OR"), unprocessed, unpaid]),
        ]
    }

    /// Adds the matching records to the sums by product id, each in its product's default unit.
    async fn add_claims(
        &self,
        claimed: &mut HashMap<i64, Decimal>,
        model: &str,
        domain: &[Json],
        units: &Units,
    ) -> Result<(), Failure> {
        let fields = ["product.default_uom", "quantity", "unit"];
        let claim = |row: &Json| {
            let (from, to) = (id(row, &["unit"])?, id(row, &["product", "default_uom"])?);
            let mut qty = quantity(row, "quantity")?;
            if from != to {
                qty = units.between(qty, from, to)?.round_dp(6);
            }
            Some((id(row, &["product", "id"])?, qty))
        };

        let mut after = Some(0);
        while let Some(last) = after {
            let (rows, next) = page(&self.rest, model, domain, &fields, last).await?;
            for row in &rows {
                let (product, qty) = claim(row).ok_or_else(unreadable)?;
                *claimed.entry(product).or_default() += qty;
            }
            after = next;
        }
        Ok(())
    }
}

fn open_moves(warehouses: &Json) -> Vec<Json> {
    vec![
        condition(
            "state",
            "in",
            list(["staging", "draft", "assigned"].map(Json::from)),
        ),
        condition("to_location.type", "=", Json::from("customer")),
        list([
            Json::from("from_location"),
            Json::from("child_of"),
            warehouses.clone(),
            Json::from("parent"),
        ]),
    ]
}

/// The records after an id, and the id after which the next page begins if there is one.
async fn page(
    rest: &Rest,
    model: &str,
    domain: &[Json],
    fields: Fields<'_>,
    after: i64,
) -> Result<(Vec<Json>, Option<i64>), Failure> {
    let domain = list([domain, &[condition("id", ">", integer(after))]].concat());
    let (rows, _) = rest.page(model, domain, fields, Some(PAGE)).await?;
    if rows.len() < PAGE {
        return Ok((rows, None));
    }
    let last = rows
        .last()
        .and_then(|row| id(row, &["id"]))
        .filter(|last| *last > after)
        .ok_or_else(unreadable)?;
    Ok((rows, Some(last)))
}

/// `None` if Tryton keeps no stock of the product. A missing field must not pass for zero.
fn on_hand(product: &Json) -> Result<Option<Decimal>, Failure> {
    if product.text("type").ok_or_else(unreadable)? != "goods"
        || product.get("consumable").and_then(Json::as_bool) == Some(true)
    {
        return Ok(None);
    }
    quantity(product, "quantity")
        .map(Some)
        .ok_or_else(unreadable)
}

fn unreadable() -> Failure {
    Failure::NotDelivered("the ERP's response about its stock is incomplete".to_owned())
}
