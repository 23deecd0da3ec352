//! Finds the line of a sales order that an order line has become.
//!
//! Each line with a `lineId` is imported with an external id, so it is found even after its product
//! was archived or renamed, or staff have rearranged the lines.

use std::collections::HashMap;

use connector::Failure;
use model::json::Json;
use model::order::{Order, OrderLine};
use serde_json::json;

use super::catalogue::{self, Product};
use super::external_id::ExternalId;
use super::lookup::ids;
use super::{Session, linked_id, linked_name};

/// The model of a sales order's lines.
pub(super) const SALE_LINE: &str = "sale.order.line";

const FIELDS: &[&str] = &["product_id", "product_uom_id", "product_uom_qty", "qty_delivered", "price_unit", "discount"];

impl Session<'_> {
    /// The external id of the sales order line for a `lineId`.
    pub(super) fn line_id(&self, reference: &str, line_id: &str) -> ExternalId {
        ExternalId::of(&[self.tenant, "line", reference, line_id])
    }

    /// Pairs each order line with its line in the sale, if it still has one. Lines without an
    /// external id, as in sales of version 0.1, are matched by product code and occurrence.
    pub(super) async fn sale_lines<'o>(
        &self,
        sale_id: i64,
        reference: &str,
        order: &'o Order,
    ) -> Result<Vec<(&'o OrderLine, Json)>, Failure> {
        let rows = self.api.search(SALE_LINE, json!([["order_id", "=", sale_id]]), FIELDS).await?;
        let ids = ids(&rows);
        let external_ids = self.names_of(SALE_LINE, &ids).await?;
        let mut named = HashMap::new();
        let mut unnamed = Vec::new();
        for (id, row) in ids.into_iter().zip(rows) {
            match external_ids.text(&id.to_string()).filter(|name| ExternalId::is_of_tenant(name, self.tenant)) {
                Some(name) => drop(named.insert(name, row)),
                None => unnamed.push(row),
            }
        }
        let mut pairs = Vec::new();
        for line in &order.items {
            let own =
                line.line_id.as_ref().and_then(|id| named.remove(self.line_id(reference, id).to_string().as_str()));
            let row = own.or_else(|| {
                // Odoo shows a product as `[code] name`.
                let prefix = format!("[{}] ", self.options.sales.skus.code_of(line)?);
                let has_code =
                    |row: &Json| linked_name(row, "product_id").is_some_and(|name| name.starts_with(&prefix));
                unnamed.iter().position(has_code).map(|place| unnamed.remove(place))
            });
            pairs.extend(row.map(|row| (line, row)));
        }
        Ok(pairs)
    }

    /// The products of an order by code, as [`catalogue::products`] returns them, except that a line
    /// in `sold` keeps the product and unit that it was sold with.
    pub(super) async fn products_as_sold(
        &self,
        order: &Order,
        sold: &[(&OrderLine, Json)],
    ) -> Result<HashMap<String, Vec<Product>>, Failure> {
        let mut products = catalogue::products(&self.api, order, self.options).await?;
        for (line, row) in sold {
            if let Some((code, id)) = self.options.sales.skus.code_of(line).zip(linked_id(row, "product_id")) {
                products.insert(code.to_owned(), vec![Product::new(id, row, "product_uom_id")]);
            }
        }
        Ok(products)
    }
}
