//! What waits for a person of all that shops sent: one line for each order, however many deliveries and refunds are behind it.

use std::collections::{BTreeSet, HashMap};
use std::time::Duration;

use diesel::dsl::sql;
use diesel::expression::SqlLiteral;
use diesel::prelude::*;
use diesel::sql_types::{BigInt, Bool};
use serde::{Deserialize, Serialize};

use super::{DeliveryState, PAYMENT_UNDATED, REFUND, TAKEN, again, is_stuck, told};
use crate::db::schema::{deliveries, orders};
use crate::db::{self, Db, DbError, PlannedAnew};
use crate::on_db;
use crate::shop::Shop;

/// The advice in each reason that a person can end by taking the order as it is.
pub const TAKE_IT: &str = "If it is to be delivered, take it.";

/// The most reasons that are read for a page, and the bytes after which an order gets no further one.
const MOST_REASONS: (u16, usize) = (2_000, 4_000);

/// What stands in the place of the rest.
const MORE: &str = "More may wait than fits here: compare the order with the shop.";

/// What people know an order by.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub struct About {
    /// The order number that people see.
    pub number: Option<String>,
    /// Who ordered.
    pub customer: Option<String>,
    /// What the customer pays, with its currency.
    pub amount: Option<String>,
    /// Where the order is in the shop's admin.
    pub link: Option<String>,
}

impl About {
    pub(super) fn to_json(&self) -> String {
        serde_json::to_string(self).expect("texts have a JSON text")
    }
}

/// What stands for its order: the last of its lines. The others are told with it.
fn is_last_of_order() -> SqlLiteral<Bool> {
    sql("NOT EXISTS (SELECT 1 FROM deliveries AS later WHERE later.tenant_id = deliveries.tenant_id \
         AND later.channel = deliveries.channel AND later.external_order_id = deliveries.external_order_id \
         AND later.state = 'stuck' AND later.reason <> '' AND (later.updated_at > deliveries.updated_at \
         OR (later.updated_at = deliveries.updated_at AND later.delivery_id > deliveries.delivery_id)))")
}

/// Carries out what a person decided about an order that is stuck, inside the caller's transaction. Says whether there was one.
/// What is done then is kept for `keep_for`: a refund has to be known for as long as the shop may still tell of it. Only what a
/// delivery says can be dealt with again; refunds go on waiting.
pub fn decide(
    db: &mut Db,
    (tenant_id, delivery_id): (&str, &str),
    state: DeliveryState,
    now: db::Timestamp,
    keep_for: Duration,
) -> Result<bool, DbError> {
    let found: Option<(String, Option<String>)> = on_db!(&mut *db, conn => deliveries::table
        .find((tenant_id, delivery_id))
        .filter(is_stuck())
        .select((deliveries::channel, deliveries::external_order_id))
        .first(conn)
        .optional())?;
    let Some((channel, external_order_id)) = found else { return Ok(false) };
    let told = external_order_id.map_or(Ok(Vec::new()), |id| told::of_order(db, tenant_id, (&channel, Some(&id))))?;
    let meant = told.iter().filter(|told| told.is_stuck()).map(|told| told.delivery_id.as_str());
    let meant: Vec<&str> = meant.chain([delivery_id]).collect();
    // The names of refunds are no topic of a shop.
    let spared = if state == DeliveryState::Done { "" } else { REFUND };
    on_db!(&mut *db, conn => diesel::update(deliveries::table
        .filter(deliveries::tenant_id.eq(tenant_id))
        .filter(deliveries::delivery_id.eq_any(meant))
        .filter(is_stuck())
        .filter(deliveries::topic.ne(spared)))
        .set((
            deliveries::state.eq(state),
            deliveries::updated_at.eq(now),
            deliveries::forget_at.eq((state == DeliveryState::Done).then(|| now + keep_for)),
        ))
        .execute(conn))?;
    // A person has taken over the refund, and not the payment that has waited with it.
    let says_it = |told: &&told::Told| told.reason.as_ref().is_some_and(|reason| reason.contains(PAYMENT_UNDATED));
    if let Some(paid) = told.iter().filter(|told| told.is_stuck()).find(says_it) {
        again::wake(db, tenant_id, &paid.delivery_id, now)?;
    }
    Ok(true)
}

/// Says of a delivery that a person knows it to be bought. One that is about a refund stays what it is.
pub fn take(db: &mut Db, tenant_id: &str, delivery_id: &str) -> Result<(), DbError> {
    on_db!(db, conn => diesel::update(deliveries::table
        .find((tenant_id, delivery_id))
        .filter(deliveries::topic.ne(REFUND)))
        .set(deliveries::topic.eq(TAKEN))
        .execute(conn))?;
    Ok(())
}

/// The newest of the shop's orders about which a delivery waits for a person, by the shop's ids.
pub fn left_to_people(db: &mut Db, shop: &Shop, limit: i64) -> Result<Vec<String>, DbError> {
    let found: Vec<Option<String>> = on_db!(db, conn => deliveries::table
        .filter(deliveries::tenant_id.eq(&shop.tenant_id))
        .filter(deliveries::channel.eq(&shop.channel))
        .filter(deliveries::topic.ne(REFUND))
        .filter(is_stuck())
        .order((deliveries::updated_at.desc(), deliveries::delivery_id.desc()))
        .limit(limit)
        .select(deliveries::external_order_id)
        .load(conn))?;
    Ok(found.into_iter().flatten().collect())
}

/// Since when each order of a tenant's shops waits for a person: the oldest `limit`.
pub fn stuck_since(db: &mut Db, tenant_id: &str, limit: i64) -> Result<Vec<db::Timestamp>, DbError> {
    let found = on_db!(db, conn => deliveries::table
        .filter(deliveries::tenant_id.eq(tenant_id))
        .filter(is_stuck())
        .filter(is_last_of_order())
        .select(deliveries::updated_at)
        .order(deliveries::updated_at)
        .limit(limit)
        .load(conn));
    Ok(found?)
}

/// How many of these orders wait only because of refunds.
pub fn only_refunds(db: &mut Db, tenant_id: &str) -> Result<i64, DbError> {
    let found: Vec<i64> = on_db!(db, conn => deliveries::table
        .filter(deliveries::tenant_id.eq(tenant_id))
        .filter(is_stuck())
        .group_by((deliveries::channel, deliveries::external_order_id))
        .having(sql::<Bool>(&format!("count(*) FILTER (WHERE deliveries.topic <> '{REFUND}') = 0")))
        .select(sql::<BigInt>("count(*) OVER ()"))
        .limit(1)
        .load(conn))?;
    Ok(found.into_iter().sum())
}

/// What people are shown of an order that waits for them. The bodies are not: they may be large, and there may be many.
#[derive(Clone, Debug)]
pub struct Stuck {
    /// Since when it waits.
    pub since: db::Timestamp,
    /// The name of the last delivery behind it.
    pub delivery_id: String,
    /// The channel of the shop.
    pub channel: String,
    /// The shop's id of the order that it is about.
    pub external_order_id: Option<String>,
    /// What happened, and what to do now.
    pub reason: String,
    /// Our id of the order, where there is one here.
    pub order_id: Option<String>,
    /// What people know the order by.
    pub about: About,
}

type Row = (db::Timestamp, String, String, Option<String>, Option<String>, Option<String>);

/// At most `limit` of the orders that wait for a person, the newest first, behind the place `after`: since when its entry waits,
/// and the name of that.
pub fn stuck(
    db: &mut Db,
    tenant_id: &str,
    after: Option<(db::Timestamp, &str)>,
    limit: i64,
) -> Result<Vec<Stuck>, DbError> {
    let found: Vec<Row> = on_db!(&mut *db, conn => {
        let mut rows = deliveries::table
            .filter(deliveries::tenant_id.eq(tenant_id))
            .filter(is_stuck())
            .filter(is_last_of_order())
            .select((
                deliveries::updated_at,
                deliveries::delivery_id,
                deliveries::channel,
                deliveries::external_order_id,
                deliveries::reason,
                deliveries::about,
            ))
            .into_boxed();
        if let Some((since, name)) = after {
            rows = rows.filter(deliveries::updated_at.lt(since).or(
                deliveries::updated_at.eq(since).and(deliveries::delivery_id.lt(name))));
        }
        rows.order((deliveries::updated_at.desc(), deliveries::delivery_id.desc())).limit(limit).load(conn)
    })?;
    let (mut reasons, mut orders) = (reasons(db, tenant_id, &found)?, orders(db, tenant_id, &found)?);
    let view = |(since, delivery_id, channel, external_order_id, reason, about): Row| {
        let name = external_order_id.clone().map(|id| (channel.clone(), id));
        let (of_order, order_id) = name.map(|name| (reasons.remove(&name), orders.remove(&name))).unwrap_or_default();
        Stuck {
            since,
            delivery_id,
            channel,
            external_order_id,
            reason: of_order.or(reason).unwrap_or_default(),
            order_id,
            about: about.and_then(|about| serde_json::from_str(&about).ok()).unwrap_or_default(),
        }
    };
    Ok(found.into_iter().map(view).collect())
}

/// Our ids of these orders, by the shop's names of them. No join: where anybody has named many channels, PostgreSQL would read a whole
/// channel for each row.
fn orders(db: &mut Db, tenant_id: &str, of: &[Row]) -> Result<HashMap<(String, String), String>, DbError> {
    let channels: BTreeSet<&str> = of.iter().map(|(_, _, channel, ..)| channel.as_str()).collect();
    let found: Vec<((String, String), String)> = on_db!(db, conn => PlannedAnew(orders::table
        .filter(orders::tenant_id.eq(tenant_id))
        .filter(orders::channel.eq_any(channels))
        .filter(orders::external_order_id.eq_any(of.iter().filter_map(|(_, _, _, id, ..)| id.as_deref())))
        .select(((orders::channel, orders::external_order_id.assume_not_null()), orders::order_id)))
        .load(conn))?;
    Ok(found.into_iter().collect())
}

/// All that waits for a person about these orders, by the shop's names of them.
fn reasons(db: &mut Db, tenant_id: &str, of: &[Row]) -> Result<HashMap<(String, String), String>, DbError> {
    let ids: Vec<&str> = of.iter().filter_map(|(_, _, _, id, ..)| id.as_deref()).collect();
    let found: Vec<(String, Option<String>, Option<String>)> = on_db!(db, conn => PlannedAnew(deliveries::table
        .filter(deliveries::tenant_id.eq(tenant_id))
        .filter(is_stuck())
        .filter(deliveries::external_order_id.eq_any(ids))
        .order((deliveries::updated_at, deliveries::delivery_id))
        .limit(MOST_REASONS.0.into())
        .select((deliveries::channel, deliveries::external_order_id, deliveries::reason)))
        .load(conn))?;
    if found.len() == usize::from(MOST_REASONS.0) {
        let last_alone = |(_, _, channel, id, reason, ..): &Row| {
            Some(((channel.clone(), id.clone()?), format!("{} {MORE}", reason.as_ref()?)))
        };
        return Ok(of.iter().filter_map(last_alone).collect());
    }
    let mut reasons: HashMap<(String, String), String> = HashMap::new();
    for (channel, id, reason) in found {
        let words = reasons.entry((channel, id.unwrap_or_default())).or_default();
        if words.len() < MOST_REASONS.1 {
            words.extend([if words.is_empty() { "" } else { " " }, &reason.unwrap_or_default()]);
        } else if !words.ends_with(MORE) {
            words.extend([" ", MORE]);
        }
    }
    Ok(reasons)
}
