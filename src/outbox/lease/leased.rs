//! What an attempt knows of its message and its connection. It needs the database no more.

use std::time::Duration;

#[cfg(doc)]
use crate::connection::Connection;
use crate::connection::Destination;
use crate::db;
use crate::outbox::Kind;

/// A message that a relay holds until its lease ends.
#[derive(Clone, Debug)]
#[expect(clippy::struct_excessive_bools, reason = "each is a fact of its own; they are no states of one thing")]
pub struct Leased {
    /// The tenant whose message it is.
    pub tenant_id: String,
    /// Its stable name, the same in every attempt.
    pub message_id: String,
    /// The operation of the message.
    pub operation_id: String,
    /// What it tells.
    pub kind: Kind,
    /// Where it goes.
    pub destination: Destination,
    /// The order that it is about.
    pub order_id: String,
    /// The JSON text that is sent.
    pub payload: String,
    /// The W3C trace that it belongs to.
    pub trace_id: String,
    /// The number of this attempt, from 1.
    pub number: i32,
    /// The attempts before this one that count against the budget.
    pub spent: i32,
    /// When the first attempt failed: the time of the retry budget counts from here.
    pub spent_since: Option<db::Timestamp>,
    /// Since when the ERP may have it; `None`: it surely has not.
    pub unknown_since: Option<db::Timestamp>,
    /// When a look-up first found nothing since then.
    pub not_found_since: Option<db::Timestamp>,
    /// [`Connection::stalled_at`] of the connection that it goes by.
    pub stalled_at: Option<db::Timestamp>,
    /// [`Connection::restored_at`] of the connection that it goes by.
    pub restored_at: Option<db::Timestamp>,
    /// Whether a person asked for it to be sent again although nobody can look.
    pub resend_asked: bool,
    /// Whether it may have arrived at the ERP that the tenant had before this one.
    pub elsewhere: bool,
    /// The database's clock at the lease.
    pub leased_at: db::Timestamp,
    /// Whether it was taken over from a relay whose lease ended.
    pub reclaimed: bool,
    /// Whether it tries for a half-open circuit breaker.
    pub is_probe: bool,
    /// [`Connection::created_at`] of the connection that it goes by.
    pub connection_made_at: db::Timestamp,
    pub(in crate::outbox) token: String,
}

impl Leased {
    /// From when on no earlier request is expected to arrive. Without a doubt, only a restore can have hidden one.
    pub(in crate::outbox) fn settled_at(&self, settle_window: Duration) -> Option<db::Timestamp> {
        let Some(unknown_since) = self.unknown_since else { return self.restored_at };
        let begins = self.not_found_since.unwrap_or(unknown_since);
        Some(begins.max(self.stalled_at.unwrap_or(begins)) + settle_window)
    }
}
