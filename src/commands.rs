//! The life of a command: [`run`] claims the key, executes the command and records the answer, in one transaction. If
//! the key is taken, it answers from the record.
//!
//! A command is one file below this module and one line in [`visit_commands`]. To have one carried out, call
//! [`Service::submit`].

use crate::body;
use crate::connection;
use crate::db::{Db, DbError};
use crate::idempotency::claim::{self, LookUp};
use crate::idempotency::fingerprint::Intent;
use crate::idempotency::response::{CommandError, CommandOutput, Outcome};
use crate::idempotency::{RequestContext, Tx};
use crate::key_expiry;
use crate::order::rows::{self, OrderRow};
use crate::outbox::{self, cause};
use crate::problem::{Code, Problem};

pub mod cancel_order;
pub mod cancelled_at_erp;
pub mod create_order;
pub mod create_payment;
pub mod create_refund;
pub mod create_reservation;
pub mod create_shipment;
pub mod put_order;
pub mod put_shipment;
pub mod put_stock;
pub mod release_reservation;
pub mod resolve_delivery;
pub mod resolve_operation;
pub mod retry_operation;
pub mod send_message;
mod submit;

#[cfg(test)]
mod tests;

pub use submit::{CommandRequest, Service};

/// Calls `visitor` for every command that has a route. Add a line here for each new one.
pub fn visit_commands(visitor: &mut impl CommandVisitor) {
    visitor.visit::<create_order::CreateOrder>();
    visitor.visit::<put_order::PutOrder>();
    visitor.visit::<cancel_order::CancelOrder>();
    visitor.visit::<create_payment::CreatePayment>();
    visitor.visit::<create_refund::CreateRefund>();
    visitor.visit::<create_shipment::CreateShipment>();
    visitor.visit::<put_shipment::PutShipment>();
    visitor.visit::<put_stock::PutStock>();
    visitor.visit::<create_reservation::CreateReservation>();
    visitor.visit::<release_reservation::ReleaseReservation>();
    visitor.visit::<send_message::SendMessage>();
    visitor.visit::<retry_operation::RetryOperation>();
    visitor.visit::<resolve_operation::ResolveOperation>();
    visitor.visit::<resolve_delivery::ResolveDelivery>();
}

/// Carries a command out, once: the claim, its effects, its messages and its recorded answer commit together or not at all. If the
/// key was claimed before, nothing is carried out, and the answer is the recorded one.
///
/// `command` is the parsed command, or the refusal of an invalid body, which is recorded too. `already_exists` says that an earlier try
/// failed with [`DbError::AlreadyExists`].
///
/// # Errors
/// A [`DbError`]: nothing happened and the key is free, except after [`DbError::CommitUnknown`].
pub fn run<C: Command>(
    db: &mut Db,
    call: &RequestContext,
    command: Result<C, Problem>,
    already_exists: bool,
) -> Result<Outcome, DbError> {
    let LookUp { claim, has_erp } = claim::look_up(db, call, C::SPEC.scope)?;
    match claim {
        Some(claim) if claim.is_forgotten() => key_expiry::forget_key(db, call)?,
        Some(claim) => return claim.answer(call),
        None => {}
    }
    let lock_wait = call.timeout();
    db.transaction(lock_wait, |db| {
        let now = claim::insert(db, call)?;
        // An ERP may have been connected while the claim waited.
        let has_erp = has_erp || connection::has_erp(db, &call.tenant_id)?;
        let mut tx = Tx { db, call, now, lock_wait, has_erp, already_exists };
        let outcome = command.map_err(CommandError::from).and_then(|command| command.execute(&mut tx));
        claim::record(&mut tx, outcome)
    })
}

/// Calls [`run`] up to [`TRIES`] times. If a rival has committed the same claim or the same shop order, the next try finds that row. If a
/// rival holds the key past the timeout, the answer is [`Outcome::InProgress`].
fn run_until_answered<C: Command + Clone>(
    db: &mut Db,
    call: &RequestContext,
    command: &Result<C, Problem>,
) -> Result<Outcome, DbError> {
    let (mut tries_left, mut already_exists) = (TRIES, false);
    loop {
        tries_left -= 1;
        match run(db, call, command.clone(), already_exists) {
            Err(DbError::AlreadyExists(_)) if tries_left > 0 => already_exists = true,
            Err(DbError::Serialization(_)) if tries_left > 0 => {}
            Err(DbError::ClaimHeld) if claim::trial_write(db, &call.tenant_id).is_ok() => {
                call.permit.held_elsewhere();
                return Ok(Outcome::InProgress { operation_id: call.operation_id.clone() });
            }
            answer => return answer,
        }
    }
}

/// How often a transaction is tried before the client gets an error: the database may refuse it because of a concurrent one
/// (SQLSTATE 40001), or a rival may have been quicker.
const TRIES: u32 = 3;

/// A request that changes state; one intent of the client.
pub trait Command: Sized + Send + 'static {
    /// What the edge and the documentation need to know.
    const SPEC: Spec;

    /// Makes the command from what is asked for: path, preconditions and body. Pure: no clock, no database.
    ///
    /// # Errors
    /// `InvalidRequest` lists all violations and is recorded under the key. Problems such as `PreconditionRequired` are returned before
    /// the claim and never recorded.
    fn parse(intent: &Intent) -> Result<Self, Problem>;

    /// Executes the command in the transaction that claimed the key. A command must refuse before it changes a row, because a refusal is
    /// committed.
    ///
    /// # Errors
    /// [`CommandError::Rejected`] is recorded. [`CommandError::Db`] rolls back everything, including the claim.
    fn execute(self, tx: &mut Tx<'_>) -> Result<CommandOutput, CommandError>;
}

/// Finds the order that a command is about, and keeps rivals from changing it until the transaction ends.
fn lock_order(tx: &mut Tx<'_>, order_id: &str) -> Result<OrderRow, CommandError> {
    tx.extend_lock_timeout()?;
    let order = rows::lock(tx.db, &tx.call.tenant_id, order_id)?;
    Ok(order.ok_or_else(rows::not_found)?)
}

/// For a command that a client can repeat without end, and that leaves a message each time. A cancel and each lease read all messages
/// of an order, so they have a limit.
fn require_room(tx: &mut Tx<'_>, OrderRow { order_id, .. }: &OrderRow) -> Result<(), CommandError> {
    const MAX_MESSAGES: i64 = 1_000;
    if outbox::count_of_order(tx.db, &tx.call.tenant_id, order_id)? >= MAX_MESSAGES {
        let detail = format!(
            "The order has caused {MAX_MESSAGES} messages. Look for a client that repeats itself with new keys."
        );
        return Err(Problem::about_order(Code::OrderClosed, detail, order_id).into());
    }
    Ok(())
}

/// What the edge and the documentation need to know of a command.
#[derive(Clone, Copy, Debug)]
pub struct Spec {
    /// Its name in the scope of a key, in logs, metrics and operations: `orders.create`.
    pub name: &'static str,
    /// HTTP method.
    pub method: Method,
    /// Route template: `/v1/orders/{orderId}`.
    pub route: &'static str,
    /// The scope that the API key needs.
    pub scope: &'static str,
    /// The schema of its body: members and rules.
    pub body: &'static body::Object,
    /// Whether an empty body counts as `{}`.
    pub body_may_be_empty: bool,
    /// One line for the contract document.
    pub summary: &'static str,
    /// What a client developer has to know, in Markdown.
    pub description: &'static str,
    /// Bodies that work as they stand: a name and a JSON text each.
    pub examples: &'static [(&'static str, &'static str)],
    /// The answers of a command that was carried out: status, meaning and example.
    pub successes: &'static [Success],
    /// The refusals of its own, beside an invalid body.
    pub refusals: &'static [Code],
}

/// One successful answer, for the contract document.
#[derive(Clone, Copy, Debug)]
pub struct Success {
    /// HTTP status code.
    pub status: u16,
    /// What it means.
    pub meaning: &'static str,
    /// The member that holds the id of the resource.
    pub id_member: &'static str,
    /// A JSON text.
    pub example: &'static str,
}

/// The methods that commands use.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Method {
    /// HTTP POST.
    Post,
    /// HTTP PUT.
    Put,
}

impl Method {
    /// The method as it stands in a request line, and in the fingerprint.
    #[must_use]
    pub fn as_str(self) -> &'static str {
        match self {
            Method::Post => "POST",
            Method::Put => "PUT",
        }
    }
}

/// Something that wants to see every command type once: the routes, the contract document, the tests.
pub trait CommandVisitor {
    /// Called once for each command.
    fn visit<C: Command + Clone>(&mut self);
}
