//! The delivery state of an operation's outbox message: the `erp`, `mail` and `shop` fields.

use diesel::prelude::*;
use serde::Serialize;

use crate::connections::connection::Destination;
use crate::connections::connection::outcome::Outcome;
use crate::db;
use crate::id::MessageId;
use crate::outbox::State;
use crate::outbox::attempt::Attempt;
use crate::text_enum;

text_enum! {
    /// The delivery state as the API reports it.
    pub(crate) enum Progress {
        /// Not attempted yet.
        Waiting = "waiting",
        /// An attempt is in progress.
        Delivering = "delivering",
        /// Waiting for the next attempt.
        Retrying = "retrying",
        /// Needs an operator.
        DeadLetter = "dead_letter",
        /// Delivered.
        Delivered = "delivered",
        /// Permanently rejected by the receiver.
        Rejected = "rejected",
        /// Given up by an operator.
        Abandoned = "abandoned",
        /// Withdrawn by a later command.
        Withdrawn = "withdrawn",
    }
}

/// The delivery state of a message, by destination.
pub(crate) enum Delivery {
    /// To the ERP.
    Erp(ErpDelivery),
    /// To the customer.
    Mail(MessageDelivery),
    /// To the shop.
    Shop(MessageDelivery),
}

impl Delivery {
    /// `paused_until` is when the circuit breaker of the message's connection closes, if it's open.
    pub(crate) fn new(
        message: Message,
        attempts: Vec<Attempt>,
        paused_until: Option<db::Timestamp>,
    ) -> Delivery {
        let state = message.progress().as_str();
        let attempts = attempts.into_iter().map(view).collect();

        // Nothing is sent while the circuit breaker is open, so the later time applies.
        let due_at = message.next_attempt_at;
        let due_at = paused_until.map_or(due_at, |until| until.max(due_at));
        let next_attempt_at = (message.state == State::Waiting).then(|| db::rfc3339(due_at));

        match message.destination {
            Destination::Erp | Destination::Refunds => Delivery::Erp(ErpDelivery {
                state,
                reference: message.reference,
                erp_reference: message.erp_reference,
                next_attempt_at,
                attempts,
            }),
            Destination::Shop(_) => Delivery::Shop(MessageDelivery {
                state,
                message_id: message.id.into(),
                next_attempt_at,
                attempts,
            }),
            Destination::Mail => Delivery::Mail(MessageDelivery {
                state,
                message_id: message.id.into(),
                next_attempt_at,
                attempts,
            }),
        }
    }

    /// Removes the receiver's words, which may name the customer.
    pub(crate) fn erase_details(&mut self) {
        let (Delivery::Erp(ErpDelivery { attempts, .. })
        | Delivery::Mail(MessageDelivery { attempts, .. })
        | Delivery::Shop(MessageDelivery { attempts, .. })) = self;

        for attempt in attempts {
            attempt.detail = None;
        }
    }

    /// Whether no attempt was ever made, as when the tenant has no connection.
    pub(crate) fn is_untouched(&self) -> bool {
        let (Delivery::Erp(ErpDelivery { state, .. })
        | Delivery::Mail(MessageDelivery { state, .. })
        | Delivery::Shop(MessageDelivery { state, .. })) = self;
        *state == Progress::Waiting.as_str()
    }
}

/// The delivery of a message to the ERP.
#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
pub(crate) struct ErpDelivery {
    state: &'static str,
    reference: String,
    erp_reference: Option<String>,
    next_attempt_at: Option<String>,
    attempts: Vec<AttemptView>,
}

/// The delivery of a message to the customer or the shop.
#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
pub(crate) struct MessageDelivery {
    state: &'static str,
    pub message_id: String,
    next_attempt_at: Option<String>,
    attempts: Vec<AttemptView>,
}

/// One attempt to deliver a message to the ERP, the mail server or a shop.
#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
struct AttemptView {
    number: i32,
    started_at: String,
    ended_at: Option<String>,
    outcome: Option<&'static str>,
    detail: Option<String>,
}

/// An outbox message, with the two references of its order.
#[derive(Queryable)]
pub(crate) struct Message {
    pub id: MessageId,
    pub destination: Destination,
    pub state: State,
    attempts: i32,
    next_attempt_at: db::Timestamp,
    reference: String,
    erp_reference: Option<String>,
}

impl Message {
    fn progress(&self) -> Progress {
        match self.state {
            State::Waiting if self.attempts == 0 => Progress::Waiting,
            State::Waiting => Progress::Retrying,
            State::Leased => Progress::Delivering,
            State::DeadLetter => Progress::DeadLetter,
            State::Delivered => Progress::Delivered,
            State::Rejected => Progress::Rejected,
            State::Abandoned => Progress::Abandoned,
            State::Withdrawn => Progress::Withdrawn,
        }
    }
}

fn view(attempt: Attempt) -> AttemptView {
    AttemptView {
        number: attempt.number,
        started_at: db::rfc3339(attempt.started_at),
        ended_at: attempt.ended_at.map(db::rfc3339),
        outcome: attempt.outcome.map(Outcome::as_str),
        detail: attempt.detail,
    }
}
