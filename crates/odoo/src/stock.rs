//! Reading stock figures.
//!
//! The figure is `qty_available - outgoing_qty`. `free_qty` ignores sales that are not reserved
//! yet, and `virtual_available` includes goods that a supplier has yet to deliver. Odoo counts no
//! quotation, so ours are subtracted here.

use std::collections::{BTreeSet, HashMap};

use connector::Failure;
use connector::erp::value::{id, quantity};
use connector::stock::{self, Figure, Figures, Progress};
use model::json::Json;
use rust_decimal::Decimal;
use serde_json::{Value, json};

use super::api::records;
use super::external_id::ExternalId;
use super::lookup::ids;
use super::{SALE, SALE_LINE, Session, linked_id};

/// The records in one request.
const PAGE: usize = 500;

const PRODUCT_FIELDS: &[&str] = &[
    "default_code",
    "is_storable",
    "qty_available",
    "outgoing_qty",
    "virtual_available",
];

impl Session<'_> {
    pub(super) async fn stock(&self, progress: Progress<'_>) -> Result<Figures, Failure> {
        self.check_warehouses().await?;
        // Quotations come first: one that is confirmed in between counts twice, which errs low.
        let quoted = self.quoted().await?;
        let mut figures = Figures::new();
        let mut after = Some(0);
        while let Some(last) = after {
            let domain = json!([["id", ">", last], ["default_code", "!=", false]]);
            let rows = self
                .stock_page("product.product", domain, PRODUCT_FIELDS)
                .await?;
            for row in &rows {
                let quoted = id(row, &["id"])
                    .and_then(|id| quoted.get(&id))
                    .copied()
                    .unwrap_or_default();
                let (sku, figure) = row
                    .text("default_code")
                    .zip(figure(row, quoted))
                    .ok_or_else(unreadable)?;
                stock::add(&mut figures, sku, figure);
            }
            progress(figures.len());
            after = next_page(&rows, last)?;
        }
        Ok(figures)
    }

    async fn check_warehouses(&self) -> Result<(), Failure> {
        let known = ids(&self
            .api
            .search("stock.warehouse", json!([]), &["id"])
            .await?);
        self.options.sales.check_warehouses(&known)
    }

    /// The quantities in this tenant's quotations, by product id.
    async fn quoted(&self) -> Result<HashMap<i64, Decimal>, Failure> {
        // Without this right some quotations would be missing, and the figures too high.
        self.check_sees_all_sales().await?;
        let mut quoted = HashMap::<i64, Decimal>::new();
        let mut after = Some(0);
        while let Some(last) = after {
            let domain = json!([
                ["id", ">", last],
                ["state", "in", ["draft", "sent"]],
                ["order_id.origin", "!=", false],
                ["product_id.is_storable", "=", true],
                ["product_uom_qty", ">", 0],
            ]);
            let rows = self
                .stock_page(
                    SALE_LINE,
                    domain,
                    &["order_id", "product_id", "product_uom_qty"],
                )
                .await?;
            let sales: BTreeSet<i64> = rows
                .iter()
                .filter_map(|row| linked_id(row, "order_id"))
                .collect();
            let names = self.names_of(SALE, &Vec::from_iter(sales)).await?;
            for row in &rows {
                let name =
                    linked_id(row, "order_id").and_then(|sale| names.text(&sale.to_string()));
                if name.is_some_and(|name| ExternalId::is_of_tenant(name, self.tenant)) {
                    let line = linked_id(row, "product_id").zip(quantity(row, "product_uom_qty"));
                    let (product, qty) = line.ok_or_else(unreadable)?;
                    *quoted.entry(product).or_default() += qty;
                }
            }
            after = next_page(&rows, last)?;
        }
        Ok(quoted)
    }

    async fn stock_page(
        &self,
        model: &str,
        domain: Value,
        fields: &[&str],
    ) -> Result<Vec<Json>, Failure> {
        // An empty list means all warehouses of the company.
        let context = json!({"warehouse_id": self.options.sales.warehouses});
        let query = json!({"domain": domain, "fields": fields, "order": "id", "limit": PAGE, "context": context});
        records(
            self.api
                .call_read_only(model, "search_read", &query)
                .await?,
            model,
        )
    }
}

/// `None` if a field is missing, which must not pass for zero.
fn figure(product: &Json, quoted: Decimal) -> Option<Figure> {
    if !product.get("is_storable")?.as_bool()? {
        return Some(Figure::Untracked);
    }
    let unclaimed = quantity(product, "qty_available")? - quantity(product, "outgoing_qty")?;
    // The forecast is lower only for a kit, whose `outgoing_qty` is that of its least sold part.
    Some(Figure::Quantity(
        unclaimed.min(quantity(product, "virtual_available")?) - quoted,
    ))
}

/// The id after which the next page begins, or `None` after the last page.
fn next_page(rows: &[Json], after: i64) -> Result<Option<i64>, Failure> {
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
    Failure::NotDelivered("the ERP's response about its stock is incomplete".to_owned())
}
