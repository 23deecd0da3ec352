//! The `shipments` table, and the quantities of an order that are still open.

use std::collections::HashMap;

use diesel::prelude::*;
use model::order::{LineKind, Order, OrderLine};
pub use model::shipment::*;
use rust_decimal::Decimal;

use crate::body::{Body, Violation, Violations, code};
use crate::db::schema::shipments;
use crate::db::{self, Db, DbError, Unprepared};
use crate::on_db;
use crate::store::order::{self, Fulfilment};

/// The quantity of a line that is already shipped.
fn shipped_of(line: &OrderLine, before: &[Shipment]) -> Decimal {
    let Some(line_id) = &line.line_id else { return Decimal::ZERO };
    before
        .iter()
        .flat_map(|shipment| &shipment.items)
        .filter(|item| item.line_id == *line_id)
        .map(|item| item.qty)
        .sum()
}

/// The quantity of a line that is still to be shipped. Only products are shipped, and a line
/// without a `lineId` ships with the rest of its order.
#[must_use]
pub fn open_of(line: &OrderLine, before: &[Shipment], fulfilment: Fulfilment) -> Decimal {
    if line.kind != LineKind::Product || fulfilment == Fulfilment::Shipped {
        return Decimal::ZERO;
    }
    (line.qty - shipped_of(line, before)).max(Decimal::ZERO)
}

/// The items of a new shipment, and the order's fulfilment after it. An empty `wanted` means
/// everything that is open.
///
/// # Errors
/// A violation for each item that is unknown or exceeds the open quantity.
pub fn taken(
    order: &Order,
    before: &[Shipment],
    wanted: Vec<ShippedLine>,
) -> Result<(Vec<ShippedLine>, Fulfilment), Vec<Violation>> {
    if wanted.is_empty() {
        let open = order.items.iter().filter_map(|line| {
            let qty = open_of(line, before, Fulfilment::Open);
            let line_id = line.line_id.clone()?;
            (!qty.is_zero()).then_some(ShippedLine { line_id, qty })
        });
        return Ok((open.collect(), Fulfilment::Shipped));
    }
    let mut sums: HashMap<&str, Decimal> = HashMap::new();
    for item in &wanted {
        *sums.entry(&item.line_id).or_default() += item.qty;
    }
    let mut violations = Violations::default();
    for (index, item) in wanted.iter().enumerate() {
        let line = order.items.iter().find(|line| line.line_id.as_deref() == Some(&item.line_id));
        let Some(line) = line else {
            let message = "The order has no line with this lineId.";
            violations.add(format!("/items/{index}/lineId"), code::UNKNOWN_LINE, message);
            continue;
        };
        let (open, requested) = (line.qty - shipped_of(line, before), sums[item.line_id.as_str()]);
        if requested > open {
            let (open, requested) = (open.normalize(), requested.normalize());
            let message = format!("{open} of this line is open, {requested} would be shipped.");
            violations.add(format!("/items/{index}/qty"), code::NOT_AVAILABLE, message);
        }
    }
    if !violations.is_empty() {
        return Err(violations.into_vec());
    }
    let is_open = |line: &OrderLine| {
        let now = line.line_id.as_deref().and_then(|line_id| sums.get(line_id)).copied().unwrap_or_default();
        open_of(line, before, Fulfilment::Open) > now
    };
    let fulfilment = if order.items.iter().any(is_open) { Fulfilment::Partly } else { Fulfilment::Shipped };
    Ok((wanted, fulfilment))
}

/// A row of `shipments`.
#[derive(Clone, Debug, Queryable, Selectable, Insertable)]
#[diesel(table_name = shipments, treat_none_as_default_value = false)]
pub struct ShipmentRow {
    /// The tenant that owns it.
    pub tenant_id: String,
    /// Its generated id.
    pub shipment_id: String,
    /// The order that was shipped.
    pub order_id: String,
    /// The client that reported it.
    pub client_id: String,
    /// The operation that created it.
    pub operation_id: String,
    /// The ERP's shipment number, unique within the order.
    pub external_shipment_id: String,
    /// The normalised request body, with the resolved items.
    pub document: String,
    /// When it was created.
    pub created_at: db::Timestamp,
    /// When it was last changed.
    pub updated_at: db::Timestamp,
}

/// Inserts a shipment. The order must be locked, and the ERP's number new to it.
pub fn insert(db: &mut Db, shipment: ShipmentRow) -> Result<(), DbError> {
    db.insert(shipments::table, shipment)
}

/// Replaces a shipment's document. The order must be locked.
pub fn replace(db: &mut Db, old: &ShipmentRow, new: &Shipment, now: db::Timestamp) -> Result<(), DbError> {
    on_db!(db, conn => diesel::update(shipments::table.find((&old.tenant_id, &old.shipment_id)))
        .set((shipments::document.eq(new.to_json().to_string()), shipments::updated_at.eq(now)))
        .execute(conn))?;
    Ok(())
}

/// Finds a shipment by id.
pub fn find(db: &mut Db, tenant_id: &str, shipment_id: &str) -> Result<Option<ShipmentRow>, DbError> {
    let found = on_db!(db, conn => shipments::table
        .find((tenant_id, shipment_id))
        .select(ShipmentRow::as_select())
        .first(conn)
        .optional());
    Ok(found?)
}

/// The shipments of these orders, oldest first.
pub fn of_orders(db: &mut Db, tenant_id: &str, order_ids: &[&str]) -> Result<Vec<ShipmentRow>, DbError> {
    if order_ids.is_empty() {
        return Ok(Vec::new());
    }
    let found = on_db!(db, conn => Unprepared(shipments::table
        .filter(shipments::tenant_id.eq(tenant_id))
        .filter(shipments::order_id.eq_any(order_ids))
        .order(shipments::shipment_id)
        .select(ShipmentRow::as_select()))
        .load(conn));
    Ok(found?)
}

/// Parses the documents of shipment rows.
pub fn read(rows: &[ShipmentRow]) -> Result<Vec<Shipment>, DbError> {
    rows.iter().map(|row| order::read(&row.document)).collect()
}
