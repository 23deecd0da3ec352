//! How far an operation's message is: the members `erp`, `mail` and `shop` of an operation.

use std::collections::HashMap;
use std::collections::hash_map::Entry;

use diesel::prelude::*;
use serde::Serialize;
use utoipa::ToSchema;
use utoipa::openapi::schema::{SchemaType, Type};

use crate::api::document::schemas::{Shown, one_of};
use crate::connection::outcome::Outcome;
use crate::connection::{self, Destination};
use crate::db::schema::{orders, outbox};
use crate::db::{self, Db, DbError};
use crate::outbox::State;
use crate::outbox::attempt::{self, Attempt};
use crate::{on_db, text_enum};

text_enum! {
    /// How far a message is, as clients see it.
    enum Progress {
        /// Nobody has tried it yet.
        Waiting = "waiting",
        /// An attempt is under way.
        Delivering = "delivering",
        /// It waits for another attempt.
        Retrying = "retrying",
        /// It waits for a person.
        Unresolved = "unresolved",
        /// It has arrived.
        Delivered = "delivered",
        /// The other side said no for good.
        Refused = "refused",
        /// A person gave it up.
        Abandoned = "abandoned",
        /// A command took it back.
        Withdrawn = "withdrawn",
    }
}

/// How far an operation's message is, by the way that it takes.
pub enum Delivery {
    /// To the ERP.
    Erp(ErpDelivery),
    /// To the customer.
    Mail(MessageDelivery),
    /// To the shop.
    Shop(MessageDelivery),
}

impl Delivery {
    /// Whether nothing was ever tried: what a tenant without a connection shows.
    pub fn is_untouched(&self) -> bool {
        let (Delivery::Erp(ErpDelivery { state, .. })
        | Delivery::Mail(MessageDelivery { state, .. })
        | Delivery::Shop(MessageDelivery { state, .. })) = self;
        *state == Progress::Waiting.as_str()
    }
}

/// How far the message to the ERP is.
#[derive(Serialize, ToSchema)]
#[serde(rename_all = "camelCase")]
#[schema(as = Delivery)]
pub struct ErpDelivery {
    #[schema(schema_with = STATE)]
    state: &'static str,
    /// Our permanent name of the order inside the ERP.
    reference: String,
    /// The ERP's own name of the order, where it told one.
    #[schema(required)]
    erp_reference: Option<String>,
    /// When it is tried next, while it waits: at its own time, or when the connection's pause is over.
    #[schema(format = DateTime, required)]
    next_attempt_at: Option<String>,
    /// The newest 100 attempts, the oldest first. The operations of a page share 500.
    attempts: Vec<AttemptView>,
}

/// How far a message to the customer or to the shop is.
#[derive(Serialize, ToSchema)]
#[serde(rename_all = "camelCase")]
pub struct MessageDelivery {
    #[schema(schema_with = STATE)]
    state: &'static str,
    /// The message. The `Message-ID` of a mail is this name at the sender's domain; a shop gets it as `webhook-id`.
    pub message_id: String,
    /// When it is tried next, while it waits: at its own time, or when the connection's pause is over.
    #[schema(format = DateTime, required)]
    next_attempt_at: Option<String>,
    /// The newest 100 attempts, the oldest first. The operations of a page share 500.
    attempts: Vec<AttemptView>,
}

/// One attempt to bring a message to the ERP, the mail server or a shop.
#[derive(Serialize, ToSchema)]
#[serde(rename_all = "camelCase")]
#[schema(as = Attempt)]
struct AttemptView {
    /// Counts from 1.
    number: i32,
    /// When it began.
    #[schema(format = DateTime)]
    started_at: String,
    /// When it ended; `null` while it is under way.
    #[schema(format = DateTime, required)]
    ended_at: Option<String>,
    #[schema(required, schema_with = OUTCOME)]
    outcome: Option<&'static str>,
    /// A short sentence for people, in the other side's own words where it said something.
    #[schema(required)]
    detail: Option<String>,
}

const STATE: Shown = || one_of(Progress::TEXTS, "How far it is.");
pub const OUTCOME: Shown = || {
    one_of(Outcome::TEXTS, "How it ended; `null` while it is under way.")
        .schema_type(SchemaType::from_iter([Type::String, Type::Null]))
};

#[derive(Queryable, Selectable)]
#[diesel(table_name = outbox)]
struct MessageRow {
    message_id: String,
    operation_id: String,
    destination: Destination,
    state: State,
    attempts: i32,
    next_attempt_at: db::Timestamp,
}

impl MessageRow {
    fn progress(&self) -> Progress {
        match self.state {
            State::Waiting if self.attempts == 0 => Progress::Waiting,
            State::Waiting => Progress::Retrying,
            State::Leased => Progress::Delivering,
            State::DeadLetter => Progress::Unresolved,
            State::Delivered => Progress::Delivered,
            State::Refused => Progress::Refused,
            State::Abandoned => Progress::Abandoned,
            State::Withdrawn => Progress::Withdrawn,
        }
    }
}

/// What is to be told of these operations, by their ids. An operation without a message has nothing here.
pub fn of_operations(
    db: &mut Db,
    tenant_id: &str,
    operation_ids: &[&str],
) -> Result<HashMap<String, Delivery>, DbError> {
    let its_order = orders::tenant_id.eq(outbox::tenant_id).and(orders::order_id.eq(outbox::order_id));
    let messages: Vec<(MessageRow, String, Option<String>)> = on_db!(&mut *db, conn => outbox::table
        .inner_join(orders::table.on(its_order))
        .filter(outbox::tenant_id.eq(tenant_id))
        .filter(outbox::operation_id.eq_any(operation_ids))
        .filter(outbox::destination.eq_any(Destination::FIXED).or(outbox::destination.like("shop:%")))
        .select((MessageRow::as_select(), orders::reference, orders::erp_reference))
        .load(conn))?;
    if messages.is_empty() {
        return Ok(HashMap::new());
    }
    let mut pauses = HashMap::new();
    for (message, ..) in messages.iter().filter(|(message, ..)| message.state == State::Waiting) {
        if let Entry::Vacant(pause) = pauses.entry(message.destination.connection()) {
            let found = connection::find(db, tenant_id, *pause.key())?;
            pause.insert(found.and_then(|connection| connection.paused_until));
        }
    }
    let message_ids: Vec<String> = messages.iter().map(|(message, ..)| message.message_id.clone()).collect();
    let mut attempts: HashMap<String, Vec<AttemptView>> = HashMap::new();
    for attempt in attempt::of_messages(db, tenant_id, &message_ids)? {
        attempts.entry(attempt.message_id.clone()).or_default().push(view(attempt));
    }
    let deliveries = messages.into_iter().map(|(message, reference, erp_reference)| {
        let attempts = attempts.remove(&message.message_id).unwrap_or_default();
        let progress = message.progress();
        let state = progress.as_str();
        // Nothing is sent while the circuit breaker is open, whatever the message's own time. A pause that is over is the earlier one.
        let next = pauses.get(&message.destination.connection()).copied().flatten().max(Some(message.next_attempt_at));
        let waits = matches!(progress, Progress::Waiting | Progress::Retrying);
        let next_attempt_at = next.filter(|_| waits).map(db::rfc3339);
        let delivery = match message.destination {
            Destination::Erp | Destination::Refunds => {
                Delivery::Erp(ErpDelivery { state, reference, erp_reference, next_attempt_at, attempts })
            }
            Destination::Shop(_) => {
                Delivery::Shop(MessageDelivery { state, message_id: message.message_id, next_attempt_at, attempts })
            }
            Destination::Mail => {
                Delivery::Mail(MessageDelivery { state, message_id: message.message_id, next_attempt_at, attempts })
            }
        };
        (message.operation_id, delivery)
    });
    Ok(deliveries.collect())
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
