//! Loads our orders for reconciliation, paged by creation time.

use std::collections::HashMap;

use connector::erp::{MessageType, message};
use diesel::prelude::*;
use model::json::{self, Json};
use order_service::db::schema::{order_lines, orders, outbox};
use order_service::db::{self, Db, DbError};
use order_service::id::{OrderId, TenantId};
use order_service::on_db;
use order_service::orders::rows::order::{self, Identity, Status, identity};
use order_service::outbox::Kind;
use rust_decimal::Decimal;

use super::reexport::{ExportState, export_states};

/// A keyset pagination cursor over a tenant's orders.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Position {
    pub(super) created_at: db::Timestamp,
    pub(super) order_id: OrderId,
}

/// The fields of one of our orders that are compared.
#[derive(Clone, Debug)]
pub(super) struct Order {
    pub(super) position: Position,
    pub(super) reference: String,
    pub(super) status: Status,
    pub(super) currency: String,
    pub(super) erp_reference: Option<String>,
    /// The gross total, if the shop sent one.
    pub(super) total: Option<Decimal>,
    pub(super) lines: usize,
    pub(super) export: ExportState,
}

#[derive(Queryable, Selectable)]
#[diesel(table_name = orders)]
struct Row {
    order_id: OrderId,
    created_at: db::Timestamp,
    reference: String,
    status: Status,
    currency: String,
    erp_reference: Option<String>,
    document: String,
}

/// Counts the tenant's orders created between `since` and `until`.
pub(super) fn count(
    db: &mut Db,
    tenant_id: &TenantId,
    since: db::Timestamp,
    until: db::Timestamp,
) -> Result<i64, DbError> {
    let count = on_db!(db, conn => orders::table
        .filter(orders::tenant_id.eq(tenant_id))
        .filter(orders::created_at.between(since, until))
        .count()
        .get_result(conn));
    Ok(count?)
}

/// Up to `limit` orders created between `since` and `until`, after the cursor, oldest first.
pub(super) fn page(
    db: &mut Db,
    tenant_id: &TenantId,
    since: db::Timestamp,
    until: db::Timestamp,
    after: Option<&Position>,
    limit: i64,
) -> Result<Vec<Order>, DbError> {
    // The empty string sorts before every id.
    let (start, id) = after.map_or((since, ""), |position| {
        (position.created_at, position.order_id.as_str())
    });
    let rows = on_db!(&mut *db, conn => orders::table
        .filter(orders::tenant_id.eq(tenant_id))
        // Implied by the next condition, but lets the index scan start at the cursor.
        .filter(orders::created_at.between(start, until))
        .filter(orders::created_at.gt(start).or(orders::created_at.eq(start).and(orders::order_id.gt(id))))
        .order((orders::created_at, orders::order_id))
        .limit(limit)
        .select(Row::as_select())
        .load(conn))?;
    with_details(db, tenant_id, rows)
}

/// Our orders with these references.
pub(super) fn of_references(
    db: &mut Db,
    tenant_id: &TenantId,
    references: &[String],
) -> Result<Vec<Order>, DbError> {
    let mut rows = Vec::new();
    for reference in references {
        let row: Option<Row> = match identity(reference) {
            Identity::Id(order_id) => on_db!(&mut *db, conn => orders::table
                .find((tenant_id, order_id))
                .select(Row::as_select())
                .first(conn)
                .optional())?,
            Identity::ShopOrder { channel, external } => on_db!(&mut *db, conn => orders::table
                .filter(orders::tenant_id.eq(tenant_id))
                .filter(orders::channel.eq(&channel))
                .filter(orders::external_order_id.eq(&external))
                .select(Row::as_select())
                .first(conn)
                .optional())?,
        };
        rows.extend(row.filter(|row| row.reference == *reference));
    }
    with_details(db, tenant_id, rows)
}

/// Adds each order's line count and export state.
fn with_details(db: &mut Db, tenant_id: &TenantId, rows: Vec<Row>) -> Result<Vec<Order>, DbError> {
    let order_ids: Vec<OrderId> = rows.iter().map(|row| row.order_id.clone()).collect();
    let lines: Vec<(OrderId, i64)> = on_db!(&mut *db, conn => order_lines::table
        .filter(order_lines::tenant_id.eq(tenant_id))
        .filter(order_lines::order_id.eq_any(&order_ids))
        .group_by(order_lines::order_id)
        .select((order_lines::order_id, diesel::dsl::count_star()))
        .load(conn))?;
    let lines: HashMap<OrderId, i64> = lines.into_iter().collect();
    let mut exports = export_states(db, tenant_id, &order_ids)?;
    rows.into_iter()
        .map(|row| {
            Ok(Order {
                total: order::read::<model::order::Order>(&row.document)?.gross(),
                lines: lines
                    .get(&row.order_id)
                    .copied()
                    .and_then(|lines| usize::try_from(lines).ok())
                    .unwrap_or(0),
                export: exports
                    .remove(&row.order_id)
                    .unwrap_or(ExportState::NotRepeatable),
                position: Position {
                    created_at: row.created_at,
                    order_id: row.order_id,
                },
                reference: row.reference,
                status: row.status,
                currency: row.currency,
                erp_reference: row.erp_reference,
            })
        })
        .collect()
}

/// The message id and the payload of an order's latest export, with the order as it is now: its
/// sale follows amendments and refunds.
pub(super) fn latest_export(
    db: &mut Db,
    tenant_id: &TenantId,
    order_id: &OrderId,
) -> Result<Option<(String, String)>, DbError> {
    let found: Option<(String, String)> = on_db!(&mut *db, conn => outbox::table
        .filter(outbox::tenant_id.eq(tenant_id))
        .filter(outbox::order_id.eq(order_id))
        .filter(outbox::kind.eq_any(Kind::exports()))
        .order(outbox::message_id.desc())
        .select((outbox::message_id, outbox::payload))
        .first(conn)
        .optional())?;
    let Some((message_id, payload)) = found else {
        return Ok(None);
    };
    let export = json::parse(payload.as_bytes())
        .ok()
        .filter(|export| export.get("order").is_some());
    let row = export.as_ref().and_then(|export| export.text("reference"));
    let row = row
        .map(|reference| order::by_reference(db, tenant_id, reference))
        .transpose()?
        .flatten();
    let Some((export, row)) = export.zip(row) else {
        return Ok(Some((message_id, payload)));
    };
    let order = order::whole(db, tenant_id, &row)?;

    let export = message::updated_export(export, &order);
    Ok(Some((message_id, export.to_string())))
}

/// A message id and payload for an order whose export has expired. They are enough for a lookup,
/// and are never sent.
pub(super) fn placeholder(order_id: &OrderId, reference: &str) -> (String, String) {
    let fields = [
        ("type", MessageType::OrderCreated.as_str()),
        ("reference", reference),
        ("orderId", order_id),
    ];
    let payload = Json::object(fields.map(|(name, value)| (name, value.into())));
    (
        format!("msg_{}", uuid::Uuid::now_v7().simple()),
        payload.to_string(),
    )
}
