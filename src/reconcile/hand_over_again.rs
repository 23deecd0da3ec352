//! Repeats a finished hand-over, for an order that the ERP has lost. The same bytes are sent as a new message, which counts as one
//! that may have arrived, so that the relay looks for the order before it sends. What was final stays so: the message belongs to an
//! operation of its own, which tells what comes of it and waits for a person where it has to.

use std::collections::BTreeMap;
use std::time::Duration;

use diesel::prelude::*;

use crate::db::schema::{claims, operations, orders, outbox};
use crate::db::{Db, DbError};
use crate::on_db;
use crate::order::Status;
use crate::order::rows::{self, Change};
use crate::outbox::audit_log::{self, Entry};
use crate::outbox::{self as messages, Cause, Kind, State};

/// How long this waits for a rival that changes the same order.
const LOCK_WAIT: Duration = Duration::from_secs(5);

/// The command of the operation of a repeated hand-over. No client can send it.
const COMMAND: &str = "orders.repeat";

/// How far the hand-over of an order is.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Standing {
    /// A relay has it, or will have it.
    OnItsWay,
    /// Its operation is `unresolved`: a person decides.
    WithAPerson,
    /// The ERP has taken it, as this message, which can be repeated.
    Over(String),
    /// There is none that could be repeated: the key was forgotten and the message with it, or it was given up.
    Gone,
}

/// How far the hand-overs of these orders are. An order that is not in the answer has none: [`Standing::Gone`]. So is one that
/// names its customer no more: an ERP could not make the same order of it again.
pub fn standings(db: &mut Db, tenant_id: &str, order_ids: &[String]) -> Result<BTreeMap<String, Standing>, DbError> {
    let its_order = orders::tenant_id.eq(outbox::tenant_id).and(orders::order_id.eq(outbox::order_id));
    let hand_overs: Vec<(String, String, State)> = on_db!(db, conn => outbox::table
        .inner_join(orders::table.on(its_order))
        .filter(orders::erased_at.is_null())
        .filter(outbox::tenant_id.eq(tenant_id))
        .filter(outbox::order_id.eq_any(order_ids))
        .filter(outbox::kind.eq_any(Kind::hand_overs()))
        // Names are made of the time.
        .order(outbox::message_id)
        .select((outbox::order_id, outbox::message_id, outbox::state))
        .load(conn))?;
    let standings = hand_overs.into_iter().map(|(order_id, message_id, state)| {
        let standing = match state {
            State::Waiting | State::Leased => Standing::OnItsWay,
            State::DeadLetter => Standing::WithAPerson,
            State::Delivered => Standing::Over(message_id),
            State::Refused | State::Abandoned | State::Withdrawn => Standing::Gone,
        };
        (order_id, standing)
    });
    // The last one counts: those before it were withdrawn, refused or repeated.
    Ok(standings.collect())
}

/// Who asks, and why, for those who ask later.
#[derive(Clone, Copy, Debug)]
pub struct Why<'a> {
    /// Who.
    pub who: &'a str,
    /// Why.
    pub reason: &'a str,
    /// The W3C trace of the asking.
    pub trace_id: &'a str,
}

/// Repeats the hand-over of a `confirmed` order. `false`, and nothing is written, when the order is in another state by now, or its
/// hand-over is not over.
pub fn hand_over_again(db: &mut Db, tenant_id: &str, order_id: &str, why: Why<'_>) -> Result<bool, DbError> {
    db.transaction(LOCK_WAIT, |db| {
        let Some(order) = rows::lock(db, tenant_id, order_id)? else { return Ok(false) };
        // The messages of the order cannot change while its row is locked.
        let standing = standings(db, tenant_id, &[order_id.to_owned()])?.remove(order_id);
        let (Some(Standing::Over(message_id)), Status::Confirmed) = (standing, order.status) else { return Ok(false) };
        let operation_id = format!("op_{}", uuid::Uuid::new_v4().simple());
        let now = db.now()?;
        let cause = Cause { tenant_id, operation_id: &operation_id, trace_id: why.trace_id, now, has_erp: true };
        begin_operation(db, cause, order_id, why.who)?;
        messages::repeat(db, cause, &message_id)?;
        let change = Change { operation_id: Some(&operation_id), ..Change::default() };
        rows::change(db, tenant_id, &order, &change, now)?;
        let entry = Entry {
            tenant_id,
            decision_id: &operation_id,
            target: &order.operation_id,
            who: why.who,
            decision: "hand over",
            erp_reference: None,
            reason: Some(why.reason),
            trace_id: why.trace_id,
            now,
        };
        audit_log::write_down(db, &entry)?;
        Ok(true)
    })
}

/// Begins an operation that no client asked for. Like any other it has a claim, so that it is forgotten in its time.
fn begin_operation(db: &mut Db, cause: Cause<'_>, order_id: &str, who: &str) -> Result<(), DbError> {
    let claim = (
        claims::tenant_id.eq(cause.tenant_id),
        claims::client_id.eq(who),
        claims::command.eq(COMMAND),
        claims::idempotency_key.eq(cause.operation_id),
        claims::fingerprint.eq(""),
        claims::operation_id.eq(cause.operation_id),
        claims::created_at.eq(cause.now),
    );
    on_db!(&mut *db, conn => diesel::insert_into(claims::table).values(claim).execute(conn))?;
    let operation = (
        operations::tenant_id.eq(cause.tenant_id),
        operations::operation_id.eq(cause.operation_id),
        operations::client_id.eq(who),
        operations::command.eq(COMMAND),
        operations::idempotency_key.eq(cause.operation_id),
        operations::status.eq("processing"),
        operations::order_id.eq(order_id),
        operations::reply_status.eq(200),
        operations::reply_content_type.eq("application/json"),
        operations::trace_id.eq(cause.trace_id),
        operations::created_at.eq(cause.now),
        operations::updated_at.eq(cause.now),
    );
    on_db!(db, conn => diesel::insert_into(operations::table).values(operation).execute(conn))?;
    Ok(())
}
