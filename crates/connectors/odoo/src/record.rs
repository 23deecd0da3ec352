//! The names of Odoo's models, and how to read and write the fields of their records. No I/O.

use chrono::NaiveDate;
use connector::erp::value;
use model::json::Json;
use model::money;
use model::time::Timestamp;
use rust_decimal::Decimal;
use serde_json::Value;

pub(crate) const SALE: &str = "sale.order";
pub(crate) const SALE_LINE: &str = "sale.order.line";
pub(crate) const PRODUCT: &str = "product.product";
/// A customer, or one of a customer's addresses.
pub(crate) const CONTACT: &str = "res.partner";
/// A delivery order, a return, or an earlier step of a route such as picking or packing.
pub(crate) const PICKING: &str = "stock.picking";
/// The quantity of one product in a [`PICKING`].
pub(crate) const STOCK_MOVE: &str = "stock.move";
/// A component in the bill of materials of a kit.
pub(crate) const KIT_LINE: &str = "mrp.bom.line";
/// An invoice, a credit note, or any other journal entry.
pub(crate) const DOCUMENT: &str = "account.move";
/// A line of a [`DOCUMENT`].
pub(crate) const JOURNAL_ITEM: &str = "account.move.line";
pub(crate) const PAYMENT: &str = "account.payment";
/// An entry in the log of a record.
pub(crate) const LOG_NOTE: &str = "mail.message";

/// The place where the goods of a [`STOCK_MOVE`] end up, up to Odoo 19 and since Odoo 20.
pub(crate) const FINAL_LOCATION: [&str; 2] = ["location_final_id", "forecasted_location_id"];

/// The decimal places of a unit price that Odoo prints.
pub(crate) const PRICE_DIGITS: u32 = 6;

/// The price of a line of a sale or of a document.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Price {
    pub(crate) unit: Decimal,
    /// In percent.
    pub(crate) discount: Decimal,
    /// The ids of the taxes, sorted.
    pub(crate) taxes: Vec<i64>,
}

impl Price {
    /// Reads the fields `price_unit`, `discount` and `tax_ids`.
    pub(crate) fn of(line: &Json) -> Price {
        let mut taxes = id_list(line, "tax_ids");
        taxes.sort_unstable();

        Price {
            unit: figure(line, "price_unit"),
            discount: figure(line, "discount"),
            taxes,
        }
    }

    /// The unit price after the discount.
    pub(crate) fn discounted(&self) -> Decimal {
        self.unit * (Decimal::ONE - self.discount / Decimal::ONE_HUNDRED)
    }
}

pub(crate) fn state(record: &Json) -> &str {
    record.text("state").unwrap_or_default()
}

/// Whether a document is a draft, or a sale is a quotation.
pub(crate) fn is_draft(record: &Json) -> bool {
    ["draft", "sent"].contains(&state(record))
}

/// Whether a delivery order or a stock move is neither done nor cancelled.
pub(crate) fn is_open(record: &Json) -> bool {
    !["done", "cancel"].contains(&state(record))
}

/// Whether a boolean field is set.
pub(crate) fn is_set(record: &Json, field: &str) -> bool {
    record.get(field) == Some(&Json::Bool(true))
}

/// Odoo's number of a sale, such as `S00028`.
pub(crate) fn sale_number(sale: &Json) -> Option<String> {
    sale.text("name").map(str::to_owned)
}

/// The number of a document or a payment. A draft has none, which Odoo may write as `/`.
pub(crate) fn number_of(document: &Json) -> Option<String> {
    document
        .text("name")
        .filter(|name| !["", "/"].contains(name))
        .map(str::to_owned)
}

/// The `date` of a payment or a journal item.
pub(crate) fn booking_day(record: &Json) -> Option<NaiveDate> {
    record.text("date")?.parse().ok()
}

/// A field with a date and a time, which Odoo returns in UTC.
pub(crate) fn timestamp(record: &Json, field: &str) -> Option<Timestamp> {
    Timestamp::parse_from_str(record.text(field)?, "%Y-%m-%d %H:%M:%S").ok()
}

/// The ids of these records.
pub(crate) fn ids(records: &[Json]) -> Vec<i64> {
    records
        .iter()
        .filter_map(|record| value::id(record, &["id"]))
        .collect()
}

/// The ids in a one2many or many2many field. A nested search returns the linked records instead.
pub(crate) fn id_list(record: &Json, field: &str) -> Vec<i64> {
    value::records(record, field)
        .iter()
        .filter_map(own_id)
        .collect()
}

/// The id in a many2one field. Odoo returns `[id, name]`. A nested search returns the id, or the
/// linked record.
pub(crate) fn linked_id(record: &Json, field: &str) -> Option<i64> {
    match record.get(field)? {
        Json::Array(id_and_name) => value::id(id_and_name.first()?, &[]),
        linked => own_id(linked),
    }
}

fn own_id(id_or_record: &Json) -> Option<i64> {
    value::id(id_or_record, &[]).or_else(|| value::id(id_or_record, &["id"]))
}

/// The name in a many2one field.
pub(crate) fn linked_name<'a>(record: &'a Json, field: &str) -> Option<&'a str> {
    record.get(field)?.as_array()?.get(1)?.as_text()
}

/// A quantity or an amount. Odoo's numeric fields are never empty.
pub(crate) fn figure(record: &Json, field: &str) -> Decimal {
    value::quantity(record, field)
        .unwrap_or_default()
        .normalize()
}

/// A numeric field with all its digits, for a caller that must notice a missing one.
pub(crate) fn decimal(record: &Json, field: &str) -> Option<Decimal> {
    money::bounded(record.get(field)?.as_number()?.as_str())
}

/// A decimal as a JSON number. `write` needs a number where an import takes text.
pub(crate) fn json_number(decimal: &impl ToString) -> Value {
    serde_json::from_str(&decimal.to_string()).expect("a decimal is a JSON number")
}

/// The cell of an import for a many2one field. An empty cell leaves the field empty.
pub(crate) fn id_cell(id: Option<i64>) -> String {
    id.map_or_default(|id| id.to_string())
}

/// Escapes text for an HTML field.
pub(crate) fn html(text: &str) -> String {
    let escaped = text
        .replace('&', "&amp;")
        .replace('<', "&lt;")
        .replace('>', "&gt;");
    escaped.lines().collect::<Vec<_>>().join("<br>")
}
