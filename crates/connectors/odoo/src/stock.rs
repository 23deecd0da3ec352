//! Reading stock figures.
//!
//! The figure is `qty_available - outgoing_qty`. `free_qty` ignores sales that are not reserved
//! yet, and `virtual_available` includes goods that a supplier has yet to deliver. Odoo counts no
//! quotation, so ours are subtracted here. The figure of a kit follows from its components.
//!
//! A product that the service has created shows no stock, although its goods are on the shelf. It
//! has no figure until staff have counted it.

use std::collections::{BTreeSet, HashMap};
use std::sync::Arc;

use connector::Failure;
use connector::erp::units::counts_pieces;
use connector::erp::value::{id, quantity};
use connector::stock::{Progress, Stock, StockedProduct, UnitSizes};
use model::json::Json;
use rust_decimal::Decimal;
use serde_json::{Value, json};

use crate::api::records;
use crate::external_id::ExternalId;
use crate::lookup::{name_in, names_of};
use crate::master_data::kit::{self, KitLine};
use crate::master_data::units::Units;
use crate::record::{PRODUCT, SALE, SALE_LINE, ids, is_set, linked_id};
use crate::session::Session;
use crate::{new_products, rights};

/// The records in one request.
const PAGE: usize = 500;

const PRODUCT_FIELDS: &[&str] = &[
    "default_code",
    "is_storable",
    "qty_available",
    "outgoing_qty",
    "uom_id",
];

/// Reads the stock of every product that has a code, and of the components of its kits.
pub(crate) async fn read(session: &Session<'_>, progress: Progress<'_>) -> Result<Stock, Failure> {
    check_warehouses(session).await?;

    // Quotations come first: one that is confirmed in between counts twice, which errs low.
    let quoted = quoted_quantities(session).await?;

    let mut reader = Reader::new(session).await?;
    let mut after = Some(0);
    while let Some(last) = after {
        let domain = json!([["id", ">", last], ["default_code", "!=", false]]);
        let products = read_page(session, PRODUCT, domain, &reader.fields).await?;
        reader.add(&products, true).await?;

        progress(reader.stock.0.len());
        after = next_page(&products, last)?;
    }
    reader.add_other_components().await?;

    let mut stock = reader.stock;
    for (product, qty) in quoted {
        stock.take(product, qty);
    }
    Ok(stock)
}

/// Collects the products, page by page.
struct Reader<'a> {
    session: &'a Session<'a>,
    fields: Vec<&'static str>,
    units: Units,
    /// By the id of the unit.
    unit_sizes: HashMap<i64, UnitSizes>,
    /// The products that have had an inventory adjustment. They're read before the quantities, so
    /// that each of those includes its count.
    counted: BTreeSet<i64>,
    stock: Stock,
}

impl<'a> Reader<'a> {
    async fn new(session: &'a Session<'a>) -> Result<Reader<'a>, Failure> {
        let mut fields = PRODUCT_FIELDS.to_vec();
        if session.api.field(PRODUCT, "is_kits").await?.is_some() {
            fields.push("is_kits");
        }

        let is_count = json!([["is_inventory", "=", true], ["state", "=", "done"]]);
        let has_count = json!([
            ["stock_move_ids", "any", is_count],
            ["active", "in", [true, false]]
        ]);
        let counted = session.api.search(PRODUCT, has_count, &["id"]).await?;

        Ok(Reader {
            session,
            fields,
            units: Units::all(session).await?,
            unit_sizes: HashMap::new(),
            counted: ids(&counted).into_iter().collect(),
            stock: Stock::default(),
        })
    }

    /// Adds these products. They get no code unless they `are_for_sale`.
    async fn add(&mut self, products: &[Json], are_for_sale: bool) -> Result<(), Failure> {
        let kits = products.iter().filter(|one| is_set(one, "is_kits"));
        let kits: Vec<i64> = kits.filter_map(|one| id(one, &["id"])).collect();
        let kits = kit::lines_of(&self.session.api, &kits).await?;

        let tracked = products.iter().filter(|one| is_set(one, "is_storable"));
        let mut never_counted: Vec<i64> = tracked.filter_map(|one| id(one, &["id"])).collect();
        never_counted.retain(|id| !self.counted.contains(id));
        let uncounted = new_products::created_by_service(self.session, &never_counted).await?;

        for row in products {
            let id = id(row, &["id"]).ok_or_else(unreadable)?;
            let code = are_for_sale.then(|| row.text("default_code").ok_or_else(unreadable));
            let lines = kits.get(&id).into_iter().flatten();
            let components: Option<Vec<_>> = lines.map(|line| self.component(line)).collect();

            let product = StockedProduct {
                code: code.transpose()?.map(str::to_owned),
                quantity: unclaimed(row)?,
                is_uncounted: uncounted.contains(&id),
                unit_sizes: self.sizes_of(linked_id(row, "uom_id").unwrap_or_default()),
                components: components.ok_or_else(unreadable)?,
            };
            self.stock.0.insert(id, product);
        }
        Ok(())
    }

    /// Adds the components that have no code or are archived, and then those of such kits.
    async fn add_other_components(&mut self) -> Result<(), Failure> {
        loop {
            let products = &self.stock.0;
            let components = products.values().flat_map(|one| &one.components);
            let unread: BTreeSet<i64> = components
                .map(|(id, _)| *id)
                .filter(|id| !products.contains_key(id))
                .collect();
            let unread: Vec<i64> = unread.into_iter().take(PAGE).collect();
            if unread.is_empty() {
                return Ok(());
            }

            let domain = json!([["id", "in", unread], ["active", "in", [true, false]]]);
            let found = read_page(self.session, PRODUCT, domain, &self.fields).await?;
            if ids(&found) != unread {
                return Err(unreadable());
            }
            self.add(&found, false).await?;
        }
    }

    /// The id of a line's component, and its quantity in the component's own unit.
    fn component(&self, line: &KitLine) -> Option<(i64, Decimal)> {
        let (from, to) = line.units?;
        let qty = if from == to {
            line.qty
        } else {
            self.units.between(line.qty, from, to)?
        };
        Some((line.product, qty))
    }

    fn sizes_of(&mut self, unit: i64) -> UnitSizes {
        let sizes = self.unit_sizes.entry(unit).or_insert_with(|| {
            // Pieces are always counted in the product's unit.
            let mut sizes = self.units.sizes(unit);
            sizes.retain(|code, _| !counts_pieces(code));
            Arc::new(sizes)
        });
        Arc::clone(sizes)
    }
}

async fn check_warehouses(session: &Session<'_>) -> Result<(), Failure> {
    let warehouses = session
        .api
        .search("stock.warehouse", json!([]), &["id"])
        .await?;
    session.options.sales.check_warehouses(&ids(&warehouses))
}

/// The quantities in this tenant's quotations, by product id.
async fn quoted_quantities(session: &Session<'_>) -> Result<HashMap<i64, Decimal>, Failure> {
    // Without this right some quotations would be missing, and the figures too high.
    rights::check_sees_all_sales(session).await?;

    let mut quoted = HashMap::<i64, Decimal>::new();
    let mut after = Some(0);
    while let Some(last) = after {
        let domain = json!([
            ["id", ">", last],
            ["state", "in", ["draft", "sent"]],
            ["order_id.origin", "!=", false],
            ["product_id.type", "!=", "service"],
            ["product_id", "!=", false],
            ["product_uom_qty", ">", 0],
        ]);
        let fields = ["order_id", "product_id", "product_uom_qty"];
        let lines = read_page(session, SALE_LINE, domain, &fields).await?;

        let sales: BTreeSet<i64> = lines
            .iter()
            .filter_map(|line| linked_id(line, "order_id"))
            .collect();
        let names = names_of(session, SALE, &Vec::from_iter(sales)).await?;

        for line in &lines {
            let is_ours = linked_id(line, "order_id").is_some_and(|sale| {
                ExternalId::is_of_tenant(name_in(&names, sale), session.tenant)
            });
            if is_ours {
                let product = linked_id(line, "product_id").ok_or_else(unreadable)?;
                let qty = quantity(line, "product_uom_qty").ok_or_else(unreadable)?;
                *quoted.entry(product).or_default() += qty;
            }
        }

        after = next_page(&lines, last)?;
    }
    Ok(quoted)
}

/// Reads the first records that match a domain, by id. See [`next_page`].
pub(crate) async fn read_page(
    session: &Session<'_>,
    model: &str,
    domain: Value,
    fields: &[&str],
) -> Result<Vec<Json>, Failure> {
    let query = json!({
        "domain": domain,
        "fields": fields,
        "order": "id",
        "limit": PAGE,
        // An empty list means all warehouses of the company.
        "context": {"warehouse_id": session.options.sales.warehouses},
    });
    let reply = session.api.call_read_only(model, "search_read", &query);
    records(reply.await?, model)
}

/// `None` if Odoo keeps no stock of the product. A missing field must not pass for zero.
fn unclaimed(product: &Json) -> Result<Option<Decimal>, Failure> {
    let is_storable = product.get("is_storable").and_then(Json::as_bool);
    if !is_storable.ok_or_else(unreadable)? {
        return Ok(None);
    }

    let read = |field| quantity(product, field).ok_or_else(unreadable);
    Ok(Some(read("qty_available")? - read("outgoing_qty")?))
}

/// The id after which the next page begins, or `None` after the last page.
pub(crate) fn next_page(rows: &[Json], after: i64) -> Result<Option<i64>, Failure> {
    if rows.len() < PAGE {
        return Ok(None);
    }
    ids(rows)
        .pop()
        .filter(|last| *last > after)
        .map(Some)
        .ok_or_else(unreadable)
}

fn unreadable() -> Failure {
    Failure::NotDelivered("the ERP's response about its products is incomplete".to_owned())
}
