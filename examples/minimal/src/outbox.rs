//! The messages that are waiting for the ERP, and the leases that give each to one worker at a
//! time. You can copy this file unchanged.

use std::time::{Duration, Instant};

use chrono::NaiveDateTime;
use diesel::prelude::*;
use serde_json::Value;
use uuid::Uuid;

use super::Db;
use super::idempotency::{Claim, Dialect};

/// Adds a message in the command's transaction, so that it exists if and only if the command
/// commits. A command has one message, and returns a `pending` response with it.
///
/// No two messages may share a `reference`, or a lookup would take one for the other. If a record
/// can have several messages, use the claim's ID.
pub fn enqueue(db: &mut Db, claim: &Claim, reference: &str, payload: &Value) -> QueryResult<()> {
    diesel::insert_into(outbox::table)
        .values((
            outbox::operation_id.eq(&claim.id),
            outbox::reference.eq(reference),
            outbox::payload.eq(payload.to_string()),
            outbox::due_at.eq(claim.created_at),
        ))
        .execute(db)?;

    Ok(())
}

/// A message, and what's known about its delivery.
#[derive(Queryable)]
pub struct Message {
    pub operation_id: String,
    /// Its permanent ID. The ERP stores it with the record that it creates, for lookups.
    pub reference: String,
    pub payload: String,
    /// How many sends and lookups have failed.
    pub failures: i32,
    /// Whether the ERP may have the record, as after a send with an unknown outcome.
    pub is_in_doubt: bool,
    /// Since when every lookup has said that the ERP doesn't have the record.
    pub missing_since: Option<NaiveDateTime>,
}

/// One worker's exclusive right to a message, for a limited time.
pub struct Lease {
    pub message: Message,
    /// The database's time at the start of the lease.
    pub taken_at: NaiveDateTime,
    /// The end of the lease by this process's clock, or a little earlier.
    pub ends_at: Instant,
    token: String,
}

impl Lease {
    /// Leases the message that has been due for longest. Call this outside a transaction: the lease
    /// must commit before anything is sent, or a crash would leave no trace of the send.
    pub fn take_next(db: &mut Db, duration: Duration) -> QueryResult<Option<Self>> {
        let ends_at = Instant::now() + duration;
        let now = db.now()?;

        let next: Option<String> = outbox::table
            .filter(outbox::due_at.le(now))
            .order(outbox::due_at)
            .select(outbox::operation_id)
            .first(db)
            .optional()?;
        let Some(next) = next else {
            return Ok(None);
        };

        let token = Uuid::now_v7().to_string();
        let message = db.transaction(|db| take(db, &next, &token, now, duration))?;

        Ok(message.map(|message| Self {
            message,
            taken_at: now,
            ends_at,
            token,
        }))
    }

    /// Saves the message for another attempt. Returns `false` if another worker has taken it over.
    pub fn release(&self, db: &mut Db, due_at: NaiveDateTime) -> QueryResult<bool> {
        let updated_rows = diesel::update(outbox::table.find(&self.message.operation_id))
            .filter(outbox::lease_token.eq(&self.token))
            .set((
                outbox::lease_token.eq(None::<String>),
                outbox::due_at.eq(due_at),
                outbox::failures.eq(self.message.failures),
                outbox::is_in_doubt.eq(self.message.is_in_doubt),
                outbox::missing_since.eq(self.message.missing_since),
            ))
            .execute(db)?;

        Ok(updated_rows == 1)
    }

    /// Deletes the message. Returns `false` if another worker has taken it over.
    pub fn complete(&self, db: &mut Db) -> QueryResult<bool> {
        let deleted_rows = diesel::delete(outbox::table.find(&self.message.operation_id))
            .filter(outbox::lease_token.eq(&self.token))
            .execute(db)?;

        Ok(deleted_rows == 1)
    }
}

/// Gives a message this token, unless another worker has been quicker.
fn take(
    db: &mut Db,
    operation_id: &str,
    token: &str,
    now: NaiveDateTime,
    duration: Duration,
) -> QueryResult<Option<Message>> {
    db.configure_transaction()?;
    let if_still_due = outbox::table
        .find(operation_id)
        .filter(outbox::due_at.le(now));

    // A lease that has expired is an unknown outcome: its worker may have died after sending.
    diesel::update(if_still_due.filter(outbox::lease_token.is_not_null()))
        .set((
            outbox::lease_token.eq(None::<String>),
            outbox::failures.eq(outbox::failures + 1),
            outbox::is_in_doubt.eq(true),
            outbox::missing_since.eq(None::<NaiveDateTime>),
        ))
        .execute(db)?;

    diesel::update(if_still_due.filter(outbox::lease_token.is_null()))
        .set((
            outbox::lease_token.eq(token),
            outbox::due_at.eq(now + duration),
        ))
        .returning((
            outbox::operation_id,
            outbox::reference,
            outbox::payload,
            outbox::failures,
            outbox::is_in_doubt,
            outbox::missing_since,
        ))
        .get_result(db)
        .optional()
}

diesel::table! {
    outbox (operation_id) {
        operation_id -> Text,
        reference -> Text,
        payload -> Text,
        failures -> Integer,
        is_in_doubt -> Bool,
        missing_since -> Nullable<Timestamp>,
        due_at -> Timestamp,
        lease_token -> Nullable<Text>,
    }
}
