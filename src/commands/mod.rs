//! The commands, which are all the requests that change state. Each one executes inside the
//! transaction of [`idempotency::run`](crate::idempotency::run).
//!
//! Each command has its own file in this module and an entry in [`SPECS`]. To execute one, call
//! [`Service::submit`].

use model::body;

use crate::access::api_key::Scope;
use crate::access::audit_log;
use crate::connections::shop::{self, OrderKey};
use crate::db::DbError;
use crate::id::OrderId;
use crate::idempotency::fingerprint::Intent;
use crate::idempotency::response::{CommandError, CommandOutput};
use crate::idempotency::tx::Tx;
use crate::orders::erase;
use crate::orders::rows::Author;
use crate::orders::rows::order::{self, OrderRow, Status};
use crate::outbox::{self, cause};
use crate::problem::{Code, Problem};

pub mod amend_order;
pub mod cancel_order;
pub mod cancelled_at_erp;
mod contradictions;
pub mod correct_address;
pub mod correct_answer;
pub(crate) mod create_cancellation;
pub mod create_order;
pub mod create_payment;
pub mod create_refund;
pub(crate) mod create_reservation;
pub(crate) mod create_reversal;
pub mod create_shipment;
mod duplicate;
pub mod from_shop;
pub mod fulfil_order;
pub mod hold_order;
pub mod if_unchanged;
pub mod key_expiry;
pub mod limits;
pub(crate) mod named_order;
pub mod paid_at_erp;
pub mod pause_connection;
pub(crate) mod precondition;
pub mod put_order;
pub(crate) mod put_stock;
pub mod put_stock_levels;
pub mod record_money;
mod rejected_money;
pub(crate) mod release_reservation;
pub mod reopen_order;
pub mod resolution;
pub mod resolve_issue;
pub mod resolve_operation;
pub mod retry_operation;
pub mod return_refund;
pub(crate) mod reverse_payment;
pub(crate) mod send_message;
pub mod set_mapping;
mod submit;
pub mod track_shipment;
pub mod withdraw_refund;

#[cfg(test)]
mod tests;

pub use submit::rehearsal::{Forecast, Step};
pub use submit::{CommandRequest, Service};

/// Every command that has a route. Searching by idempotency key and the OpenAPI spec use this list.
pub const SPECS: &[Spec] = &[
    create_order::CreateOrder::SPEC,
    put_order::PutOrder::SPEC,
    cancel_order::CancelOrder::SPEC,
    hold_order::HoldOrder::SPEC,
    hold_order::ReleaseOrder::SPEC,
    reopen_order::ReopenOrder::SPEC,
    fulfil_order::FulfilOrder::SPEC,
    create_payment::CreatePayment::SPEC,
    create_reversal::CreateReversal::SPEC,
    reverse_payment::ReversePayment::SPEC,
    create_refund::CreateRefund::SPEC,
    withdraw_refund::WithdrawRefund::SPEC,
    return_refund::ReturnRefund::SPEC,
    create_shipment::CreateShipment::SPEC,
    track_shipment::TrackShipment::SPEC,
    create_cancellation::CreateCancellation::SPEC,
    put_stock::PutStock::SPEC,
    put_stock_levels::PutStockLevels::SPEC,
    create_reservation::CreateReservation::SPEC,
    release_reservation::ReleaseReservation::SPEC,
    send_message::SendMessage::SPEC,
    retry_operation::RetryOperation::SPEC,
    resolve_operation::ResolveOperation::SPEC,
    resolve_issue::ResolveIssue::SPEC,
];

/// A request that changes state, executed at most once per idempotency key.
pub trait Command: Sized + Send + 'static {
    /// The name, route, scope and body of the command.
    const SPEC: Spec;

    /// The route template to use in the fingerprint, if it differs from the one in [`Self::SPEC`].
    /// The [`Intent`] then uses this template's names for the path parameters.
    const FINGERPRINT_ROUTE: Option<&'static str> = None;

    /// Builds the command from the path parameters, preconditions and body. It must be pure: no
    /// clock and no database.
    ///
    /// # Errors
    /// `InvalidRequest` lists all violations and is stored under the key. Errors that are never
    /// stored, such as `PreconditionRequired`, are returned before the claim.
    fn parse(intent: &Intent) -> Result<Self, Problem>;

    /// Executes the command in the transaction that claimed the key. It may reject the request at
    /// any point.
    ///
    /// # Errors
    /// Every error undoes the command's writes. [`CommandError::Rejected`] is then stored under the
    /// key, and [`CommandError::Db`] leaves the key free.
    fn execute(self, tx: &mut Tx<'_>) -> Result<CommandOutput, CommandError>;

    /// Runs after [`Self::parse`] or [`Self::execute`] has rejected a request, and commits together
    /// with the stored rejection. It may raise an issue, but must not change the order. The
    /// command's row locks have been released by then.
    ///
    /// A command that wraps another one, as those of the inbox and the desk do, doesn't inherit this.
    fn on_rejection(_tx: &mut Tx<'_>, _problem: &Problem) -> Result<(), DbError> {
        Ok(())
    }
}

/// Who records the money of this command.
fn author<'a>(tx: &Tx<'a>) -> Author<'a> {
    Author {
        tenant_id: &tx.request.tenant_id,
        client_id: &tx.request.client_id,
        operation_id: &tx.request.operation_id,
        now: tx.now,
    }
}

/// Loads an order and locks it until the transaction ends.
fn lock_order(tx: &mut Tx<'_>, order_id: &OrderId) -> Result<OrderRow, CommandError> {
    tx.extend_lock_timeout()?;
    let order = order::lock(tx.db, &tx.request.tenant_id, order_id)?;
    Ok(order.ok_or_else(order::not_found)?)
}

/// Rejects changes to an order that the inbox imported, unless the client is an operator. The shop
/// owns such an order, and without this check any API key could redirect paid goods.
fn reject_if_owned_by_shop(tx: &mut Tx<'_>, order: &OrderRow) -> Result<(), CommandError> {
    // The inbox submits its commands as a client that is named after the shop's channel.
    if tx.request.is_operator || order.client_id.as_str() != order.channel {
        return Ok(());
    }
    // A removed shop still owns its orders, because it can be connected again.
    if shop::find_including_removed(tx.db, &tx.request.tenant_id, &order.channel)?.is_none() {
        return Ok(());
    }

    let detail = format!("The order was imported from the shop '{}'.", order.channel);
    Err(Problem::about_order(Code::OrderOwnedByShop, detail, &order.order_id).into())
}

/// The output of a command that changed an existing order.
fn order_output(order_id: OrderId, state: Status, has_message: bool) -> CommandOutput {
    CommandOutput {
        status: 200,
        state: state.as_str(),
        id_field: "orderId",
        path: order::order_path(&order_id),
        order_id: Some(order_id.clone()),
        id: order_id.into(),
        has_message,
    }
}

/// Writes the audit log entry for a command that changed an order. `value` is what was decided,
/// such as an amount.
fn audit_order(
    tx: &mut Tx<'_>,
    decision: &'static str,
    order: &OrderRow,
    value: Option<&str>,
    reason: Option<&str>,
) -> Result<(), CommandError> {
    let key = OrderKey::of_issues(&tx.request.tenant_id, order);
    let reason = erase::admitted(order, reason);

    record_decision(tx, decision, &order.order_id, Some(&key), value, reason)
}

/// Writes the audit log entry for a command that isn't about an order. `target` is the ID of what
/// it changed, and `value` is the ERP's name for it.
fn audit(
    tx: &mut Tx<'_>,
    decision: &'static str,
    target: &str,
    value: Option<&str>,
    reason: Option<&str>,
) -> Result<(), CommandError> {
    record_decision(tx, decision, target, None, value, reason)
}

fn record_decision(
    tx: &mut Tx<'_>,
    decision: &'static str,
    target: &str,
    order: Option<&OrderKey>,
    value: Option<&str>,
    reason: Option<&str>,
) -> Result<(), CommandError> {
    // We can't use the operation ID, because a key that's reused after its retention gets the same
    // one.
    let decision_id = format!("dec_{}", uuid::Uuid::now_v7().simple());
    let entry = audit_log::Entry {
        tenant_id: &tx.request.tenant_id,
        decision_id: &decision_id,
        target,
        order,
        who: &tx.request.client_id,
        decision,
        erp_reference: value,
        reason,
        trace_id: &tx.request.trace_id,
        now: tx.now,
    };
    Ok(audit_log::record(tx.db, &entry)?)
}

/// Caps the outbox messages of an order, for commands that can add them without bound.
/// Cancellations and leases read all of an order's messages.
fn check_message_limit(
    tx: &mut Tx<'_>,
    OrderRow { order_id, .. }: &OrderRow,
) -> Result<(), CommandError> {
    const MAX_MESSAGES: i64 = 1_000;
    if outbox::count_of_order(tx.db, &tx.request.tenant_id, order_id)? >= MAX_MESSAGES {
        let detail = format!(
            "The order has reached {MAX_MESSAGES} outbox messages. Check for a client that retries with new keys."
        );
        return Err(Problem::about_order(Code::OrderClosed, detail, order_id).into());
    }
    Ok(())
}

/// The static description of a command. Its documentation is on its handler in `api`.
#[derive(Clone, Copy, Debug)]
pub struct Spec {
    /// The command's name, such as `orders.create`. It's part of a key's scope and appears in logs,
    /// metrics and operations.
    pub name: &'static str,
    /// The HTTP method. It is part of the fingerprint, so it must never change.
    pub method: Method,
    /// The route template, such as `/v1/orders/{orderId}`. Also part of the fingerprint, so a
    /// command that moves to another one needs a [`Command::FINGERPRINT_ROUTE`].
    pub route: &'static str,
    /// The scope that the API key needs.
    pub scope: Scope,
    /// The fields and validation rules of the body.
    pub body: &'static body::Object,
    /// Whether an empty body counts as `{}`.
    pub body_may_be_empty: bool,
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
    /// The method name, as used in the fingerprint.
    #[must_use]
    pub fn as_str(self) -> &'static str {
        match self {
            Method::Post => "POST",
            Method::Put => "PUT",
        }
    }
}
