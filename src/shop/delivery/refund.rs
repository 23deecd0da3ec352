//! Each refund of a shop has a row among the deliveries, named after the refund. The row is stuck while the refund waits for a person,
//! and done when a person or a command has dealt with it. Version 0.1.0 leaves every refund without such a row to people: so the ERP
//! gets one credit note, whichever version sees the refund first.

use diesel::prelude::*;
use sha2::{Digest, Sha256};

use super::{Delivery, DeliveryState, REFUND, Told, is_stuck, keep};
use crate::db::schema::{deliveries, operations};
use crate::db::{self, Db, DbError, PlannedAnew};
use crate::on_db;
use crate::problem::Code;

/// The `delivery_id` of the row of a refund that this delivery tells of.
#[must_use]
pub fn name(delivery: &Delivery, refund_id: &str) -> String {
    let name =
        format!("{}/{}/{refund_id}", delivery.channel, delivery.external_order_id.as_deref().unwrap_or_default());
    format!("dlv_{}", &hex::encode(Sha256::digest(name))[..32])
}

/// The rows of the refunds of the order that this delivery is about: the stuck ones, and those with these `names`.
pub fn rows(db: &mut Db, delivery: &Delivery, names: &[String]) -> Result<Vec<Delivery>, DbError> {
    let found = on_db!(db, conn => deliveries::table
        .filter(deliveries::tenant_id.eq(&delivery.tenant_id))
        .filter(deliveries::channel.eq(&delivery.channel))
        .filter(deliveries::external_order_id.eq(&delivery.external_order_id))
        .filter(deliveries::topic.eq(REFUND))
        .filter(deliveries::state.eq(DeliveryState::Stuck).or(deliveries::delivery_id.eq_any(names)))
        .select(Delivery::as_select())
        .load(conn));
    Ok(found?)
}

/// Whether the shop of this delivery has tried a `payment` that did not fit its order, and has not had that order `replaced` since. Both
/// are names of commands. It is known for as long as their keys.
pub fn has_payment_misfit(
    db: &mut Db,
    delivery: &Delivery,
    order_id: &str,
    (payment, replaced): (&str, &str),
) -> Result<bool, DbError> {
    let misfits = [Code::Overpayment, Code::CurrencyMismatch].map(|code| code.entry().name);
    let is_misfit = operations::command.eq(payment).and(operations::error.eq_any(misfits));
    // One from under a clock that was ahead would look later than every payment.
    let is_replaced =
        operations::command.eq(replaced).and(operations::error.is_null()).and(operations::created_at.le(db.now()?));
    let last: Option<String> = on_db!(db, conn => PlannedAnew(operations::table
        .filter(operations::tenant_id.eq(&delivery.tenant_id))
        .filter(operations::order_id.eq(order_id))
        .filter(operations::client_id.eq(&delivery.channel))
        .filter(is_misfit.or(is_replaced))
        .select(operations::command)
        .order(operations::created_at.desc())
        .limit(1))
        .get_result(conn)
        .optional())?;
    Ok(last.is_some_and(|last| last == payment))
}

/// Ends the line of a refund that has become a command.
pub(super) fn end(db: &mut Db, delivery: &Delivery, refund_id: &str, forget_at: db::Timestamp) -> Result<(), DbError> {
    let row = deliveries::table.find((&delivery.tenant_id, name(delivery, refund_id)));
    on_db!(db, conn => diesel::update(row.filter(is_stuck()))
        .set((deliveries::state.eq(DeliveryState::Done), deliveries::forget_at.eq(forget_at)))
        .execute(conn))?;
    Ok(())
}

/// Writes the rows of all refunds of an order: the id of each, and why a person has to look. A row that is done stays as it is, and
/// a stuck row goes when its refund is gone. `told` are the rows that are there, and have a reason.
pub(super) fn record(
    db: &mut Db,
    delivery: &Delivery,
    (refunds, told): (&[(String, Option<String>)], &[Told]),
    about: Option<&str>,
    (now, forget_at): (db::Timestamp, db::Timestamp),
) -> Result<(), DbError> {
    let names: Vec<String> = refunds.iter().map(|(id, _)| name(delivery, id)).collect();
    for row in told.iter().filter(|row| row.is_stuck()) {
        let stays =
            names.iter().zip(refunds).any(|(name, (_, reason))| *name == row.delivery_id && *reason == row.reason);
        if !stays {
            let place = deliveries::table.find((&delivery.tenant_id, &row.delivery_id));
            on_db!(&mut *db, conn => diesel::delete(place.filter(is_stuck())).execute(conn))?;
        }
    }
    refunds.iter().try_for_each(|(id, reason)| {
        let row = Delivery {
            delivery_id: name(delivery, id),
            topic: REFUND.to_owned(),
            body: String::new(),
            state: if reason.is_some() { DeliveryState::Stuck } else { DeliveryState::Done },
            reason: reason.clone(),
            received_at: now,
            updated_at: now,
            forget_at: reason.is_none().then_some(forget_at),
            about: reason.as_ref().and(about).map(str::to_owned),
            ..delivery.clone()
        };
        keep(db, &row)
    })
}
