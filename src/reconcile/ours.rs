//! Our orders as the comparison needs them, read in pages by the time at which they were made.

use std::collections::HashMap;

use diesel::prelude::*;
use rust_decimal::Decimal;

use crate::db::schema::{order_lines, orders, outbox};
use crate::db::{self, Db, DbError};
use crate::erp::Notice;
use crate::json::Json;
use crate::on_db;
use crate::order::rows::{self, Identity, identity};
use crate::order::{self, Status};
use crate::outbox::Kind;
use crate::reconcile::hand_over_again::{Standing, standings};

/// The place of an order among all of its tenant.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Position {
    pub(super) created_at: db::Timestamp,
    pub(super) order_id: String,
}

/// An order as we have it.
#[derive(Clone, Debug)]
pub(super) struct Order {
    pub(super) place: Position,
    pub(super) reference: String,
    pub(super) status: Status,
    pub(super) currency: String,
    pub(super) erp_reference: Option<String>,
    /// What the customer has to pay, where the shop has told it.
    pub(super) total: Option<Decimal>,
    pub(super) lines: usize,
    pub(super) hand_over: Standing,
}

#[derive(Queryable, Selectable)]
#[diesel(table_name = orders)]
struct Row {
    order_id: String,
    created_at: db::Timestamp,
    reference: String,
    status: Status,
    currency: String,
    erp_reference: Option<String>,
    document: String,
}

/// How many orders the tenant has made from a moment to another.
pub(super) fn count(db: &mut Db, tenant_id: &str, since: db::Timestamp, until: db::Timestamp) -> Result<i64, DbError> {
    let count = on_db!(db, conn => orders::table
        .filter(orders::tenant_id.eq(tenant_id))
        .filter(orders::created_at.between(since, until))
        .count()
        .get_result(conn));
    Ok(count?)
}

/// The next orders from a moment to another, the first made first.
pub(super) fn page(
    db: &mut Db,
    tenant_id: &str,
    (since, until): (db::Timestamp, db::Timestamp),
    after: Option<&Position>,
    limit: i64,
) -> Result<Vec<Order>, DbError> {
    // Nothing is before the first: no id is the empty text.
    let (moment, id) = after.map_or((since, ""), |place| (place.created_at, place.order_id.as_str()));
    let rows = on_db!(&mut *db, conn => orders::table
        .filter(orders::tenant_id.eq(tenant_id))
        // Says less than the next condition, and lets the index begin where the page does.
        .filter(orders::created_at.between(moment, until))
        .filter(orders::created_at.gt(moment).or(orders::created_at.eq(moment).and(orders::order_id.gt(id))))
        .order((orders::created_at, orders::order_id))
        .limit(limit)
        .select(Row::as_select())
        .load(conn))?;
    whole(db, tenant_id, rows)
}

/// Those of our orders that have one of these references.
pub(super) fn of_references(db: &mut Db, tenant_id: &str, references: &[String]) -> Result<Vec<Order>, DbError> {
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
    whole(db, tenant_id, rows)
}

/// Adds to the rows of orders what other tables tell of them.
fn whole(db: &mut Db, tenant_id: &str, rows: Vec<Row>) -> Result<Vec<Order>, DbError> {
    let order_ids: Vec<String> = rows.iter().map(|row| row.order_id.clone()).collect();
    let lines: Vec<(String, i64)> = on_db!(&mut *db, conn => order_lines::table
        .filter(order_lines::tenant_id.eq(tenant_id))
        .filter(order_lines::order_id.eq_any(&order_ids))
        .group_by(order_lines::order_id)
        .select((order_lines::order_id, diesel::dsl::count_star()))
        .load(conn))?;
    let lines: HashMap<String, i64> = lines.into_iter().collect();
    let mut hand_overs = standings(db, tenant_id, &order_ids)?;
    rows.into_iter()
        .map(|row| {
            Ok(Order {
                total: rows::read::<order::Order>(&row.document)?.gross(),
                lines: lines.get(&row.order_id).copied().and_then(|lines| usize::try_from(lines).ok()).unwrap_or(0),
                hand_over: hand_overs.remove(&row.order_id).unwrap_or(Standing::Gone),
                place: Position { created_at: row.created_at, order_id: row.order_id },
                reference: row.reference,
                status: row.status,
                currency: row.currency,
                erp_reference: row.erp_reference,
            })
        })
        .collect()
}

/// The last hand-over of an order: its name and its payload.
pub(super) fn hand_over(db: &mut Db, tenant_id: &str, order_id: &str) -> Result<Option<(String, String)>, DbError> {
    let found = on_db!(db, conn => outbox::table
        .filter(outbox::tenant_id.eq(tenant_id))
        .filter(outbox::order_id.eq(order_id))
        .filter(outbox::kind.eq_any(Kind::hand_overs()))
        .order(outbox::message_id.desc())
        .select((outbox::message_id, outbox::payload))
        .first(conn)
        .optional());
    Ok(found?)
}

/// What names an order whose hand-over is forgotten: enough to look for it, and nothing that is ever sent.
pub(super) fn stand_in(order_id: &str, reference: &str) -> (String, String) {
    let members = [("type", Notice::OrderCreated.as_str()), ("reference", reference), ("orderId", order_id)];
    let payload = Json::object(members.map(|(name, value)| (name, value.into())));
    (format!("msg_{}", uuid::Uuid::now_v7().simple()), payload.to_string())
}
