//! Keeps looking for the dead letters that a receiver has acknowledged and no lookup has found.
//!
//! A receiver may only queue an order when it responds 200, and store it an hour later. The order
//! is an issue by then. Once a lookup here finds it, its message waits again, and an ordinary
//! attempt records the delivery. These lookups are no attempts, and change nothing until then.
//!
//! Of the messages after the export, a lookup can find only money that the ERP's report lists.

use std::slice;
use std::time::Duration;

use diesel::dsl::sql;
use diesel::prelude::*;
use diesel::sql_types::Bool;

use super::lease;
use super::policy::DeliveryPolicy;
use crate::connections::connection::{self, Connection, Destination};
use crate::db::schema::outbox;
use crate::db::{Db, DbError, LOCK_WAIT, Timestamp};
use crate::id::{MessageId, TenantId};
use crate::idempotency::Retention;
use crate::idempotency::operation::Status;
use crate::orders::progress;
use crate::orders::rows::order;
use crate::outbox::leased::Message;
use crate::outbox::{Leased, State};
use crate::{load_of_all_tenants, on_db};

/// The predicate of the partial index `outbox_unconfirmed`. A query must repeat it to use the index.
const UNCONFIRMED: &str = "outbox.state = 'dead_letter' AND outbox.acknowledged_at IS NOT NULL";

/// How many messages are looked up at a time.
const BATCH: u8 = 20;

/// The time between two batches: one settle window, but from a second to a minute.
pub(super) fn interval(policy: &DeliveryPolicy) -> Duration {
    policy
        .settle_window
        .clamp(Duration::from_secs(1), Duration::from_mins(1))
}

/// Claims the messages whose lookup is due, and returns each with its connection.
pub(super) fn claim_due(
    db: &mut Db,
    policy: &DeliveryPolicy,
) -> Result<Vec<(Connection, Leased)>, DbError> {
    let now = db.now()?;

    let mut due: Vec<(TenantId, MessageId, Destination, Timestamp)> = load_of_all_tenants!(
        db,
        outbox::tenant_id,
        outbox::table
            .filter(sql::<Bool>(UNCONFIRMED))
            .filter(outbox::next_attempt_at.le(now))
            // Only an operator can look at the address that the connection had before.
            .filter(outbox::destination_changed.eq(0))
            .order(outbox::next_attempt_at)
            .limit(BATCH.into())
            .select((
                outbox::tenant_id,
                outbox::message_id,
                outbox::destination,
                outbox::acknowledged_at.assume_not_null(),
            ))
    )?;
    // While a Citus worker is down, the limit applies to each tenant.
    due.truncate(BATCH.into());

    let mut claimed = Vec::new();
    for (tenant_id, message_id, destination, acknowledged_at) in due {
        // Another relay may have been first.
        let still_due = outbox::table
            .find((&tenant_id, &message_id))
            .filter(outbox::state.eq(State::DeadLetter))
            .filter(outbox::next_attempt_at.le(now));
        let next_lookup = now + policy.doubling_delay(acknowledged_at, now);
        let postpone = diesel::update(still_due).set(outbox::next_attempt_at.eq(next_lookup));
        if on_db!(&mut *db, |conn| postpone.execute(conn))? == 0 {
            continue;
        }

        let Some(connection) = connection::find(db, &tenant_id, destination)? else {
            continue;
        };
        if connection.paused_at.is_some() {
            continue;
        }

        let message = lease::peek(db, &connection, &message_id, now)?;
        claimed.push((connection, message));
    }
    Ok(claimed)
}

/// Lets a message that a lookup has found wait for its next attempt, which ends its issue. Does
/// nothing if an operator has decided meanwhile.
pub(super) fn revive(db: &mut Db, message: &Message, retention: Retention) -> Result<(), DbError> {
    let tenant_id = &message.tenant_id;

    db.transaction(LOCK_WAIT, |db| {
        // An operator's decision takes the same lock.
        order::lock(db, tenant_id, &message.order_id)?;
        let now = db.now()?;

        let still_unconfirmed = outbox::table
            .find((tenant_id, &message.id))
            .filter(sql::<Bool>(UNCONFIRMED));
        let update = diesel::update(still_unconfirmed).set((
            outbox::state.eq(State::Waiting),
            outbox::next_attempt_at.eq(now),
        ));
        if on_db!(&mut *db, |conn| update.execute(conn))? == 0 {
            return Ok(());
        }

        let operation_ids = slice::from_ref(&message.operation_id);
        let status = Status::Processing;
        progress::update(db, tenant_id, operation_ids, status, None, retention, now)
    })
}
