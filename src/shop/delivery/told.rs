//! What people were told about an order of a shop: what waits for them, and what they have decided.
//!
//! A shop can send millions of deliveries about one order, and SQLite has one writer for all tenants. So a transaction reads this short
//! list, and changes rows by their names alone.

use diesel::dsl::sql;
use diesel::prelude::*;
use diesel::sql_types::Bool;

use super::{Delivery, DeliveryState, REFUND};
use crate::db::schema::deliveries;
use crate::db::{Db, DbError, PlannedAnew};
use crate::on_db;

/// The most deliveries about one order that wait for a person, beside its refunds. An order has one or two.
pub(super) const MOST_STUCK: usize = 20;

/// The most rows that are read: all that are stuck, and the last decisions.
const MOST_READ: i64 = 200;

/// What people are told when a shop that was restored from its backup gives an id again.
pub const ID_GIVEN_AGAIN: &str = "The shop has given the id of an order that is here to another order. Was the shop restored from a backup? Nothing about this id goes to the ERP any more: if the new order is to be delivered, make it anew in the shop.";

/// Whether people were told [`ID_GIVEN_AGAIN`] of this order.
pub fn is_given_again(db: &mut Db, tenant_id: &str, name: (&str, Option<&str>)) -> Result<bool, DbError> {
    Ok(reasons(db, tenant_id, name)?.iter().any(|reason| reason.starts_with(ID_GIVEN_AGAIN)))
}

/// What deliveries about an order have left to people, also where people have decided it. The lines of its refunds are not among them.
pub fn reasons(db: &mut Db, tenant_id: &str, name: (&str, Option<&str>)) -> Result<Vec<String>, DbError> {
    let told = of_order(db, tenant_id, name)?.into_iter();
    Ok(told.filter(|told| !told.is_refund()).filter_map(|told| told.reason).collect())
}

/// The [`reasons`] about the order of this delivery that wait for people, and those that they have decided.
pub fn stuck_and_decided(db: &mut Db, of: &Delivery) -> Result<[Vec<String>; 2], DbError> {
    let told = of_order(db, &of.tenant_id, (&of.channel, of.external_order_id.as_deref()))?;
    let (stuck, decided): (Vec<Told>, _) = told.into_iter().filter(|told| !told.is_refund()).partition(Told::is_stuck);
    Ok([stuck, decided].map(|told| told.into_iter().filter_map(|told| told.reason).collect()))
}

/// A delivery, or the row of a refund, that has a reason.
#[derive(Debug, Queryable, Selectable)]
#[diesel(table_name = deliveries)]
pub(super) struct Told {
    pub(super) delivery_id: String,
    topic: String,
    state: DeliveryState,
    pub(super) reason: Option<String>,
}

impl Told {
    pub(super) fn is_stuck(&self) -> bool {
        self.state == DeliveryState::Stuck
    }

    pub(super) fn begins_with(&self, words: &str) -> bool {
        self.reason.as_ref().is_some_and(|reason| reason.starts_with(words))
    }

    pub(super) fn is_refund(&self) -> bool {
        self.topic == REFUND
    }
}

/// The stuck rows first, and of each kind the newest first. Without `order`, those of the deliveries that name no order.
pub(super) fn of_order(
    db: &mut Db,
    tenant_id: &str,
    (channel, order): (&str, Option<&str>),
) -> Result<Vec<Told>, DbError> {
    let told = deliveries::table
        .filter(deliveries::tenant_id.eq(tenant_id))
        .filter(deliveries::channel.eq(channel))
        // In the words of the index `deliveries_told`.
        .filter(sql::<Bool>("deliveries.reason <> ''"))
        .filter(deliveries::state.ne(DeliveryState::Waiting))
        .order((deliveries::state.desc(), deliveries::updated_at.desc(), deliveries::delivery_id.desc()))
        .limit(MOST_READ);
    Ok(on_db!(db, conn => match order {
        Some(id) => PlannedAnew(told.filter(deliveries::external_order_id.eq(id)).select(Told::as_select())).load(conn),
        None => PlannedAnew(told.filter(deliveries::external_order_id.is_null()).select(Told::as_select())).load(conn),
    })?)
}
