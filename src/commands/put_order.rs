//! `orders.put`: creates or replaces an order with an id that the client chose. A required
//! precondition says which, so that no client overwrites a version it has not seen.

use model::ledger::LedgerEvent;
use model::order::Order;
use model::order::id::{ORDER_ID, may_be_chosen};

use super::create_order::{new_order, reject_duplicate, write_order};
use super::{Command, Method, Spec, cause, check_message_limit};
use crate::body::{Body, Violation};
use crate::commands::precondition::Precondition;
use crate::connectors::MessageType;
use crate::db::DbError;
use crate::id::OrderId;
use crate::idempotency::fingerprint::Intent;
use crate::idempotency::operation;
use crate::idempotency::response::{CommandError, CommandOutput};
use crate::idempotency::tx::Tx;
use crate::order::{Update, rejected};
use crate::outbox;
use crate::problem::{Code, Problem};
use crate::store::connection;
use crate::store::order::{self, OrderRow, Status};

/// The desired order, and the precondition for storing it.
#[derive(Clone, Debug)]
pub struct PutOrder {
    pub(super) order_id: OrderId,
    pub(super) precondition: Precondition,
    pub(super) order: Order,
}

impl Command for PutOrder {
    const SPEC: Spec = Spec {
        name: "orders.put",
        method: Method::Put,
        route: "/v1/orders/{orderId}",
        scope: "orders:write",
        body: Order::SCHEMA,
        body_may_be_empty: false,
    };

    fn parse(intent: &Intent) -> Result<PutOrder, Problem> {
        let precondition =
            Precondition::read(intent.if_match.as_deref(), intent.if_none_match.as_deref())?;
        let order_id = OrderId::from(intent.parameter(ORDER_ID));
        let is_bad = precondition == Precondition::Absent && !may_be_chosen(&order_id);
        let bad_id = is_bad.then(|| Violation::new("", "BadOrderId", BAD_ORDER_ID));
        match (bad_id, intent.parse()) {
            (None, Ok(order)) => Ok(PutOrder {
                order_id,
                precondition,
                order,
            }),
            (bad_id, order) => {
                let body_violations = order.err().into_iter().flat_map(|problem| problem.details);
                Err(Problem::invalid(
                    bad_id.into_iter().chain(body_violations).collect(),
                ))
            }
        }
    }

    fn execute(self, tx: &mut Tx<'_>) -> Result<CommandOutput, CommandError> {
        match self.precondition {
            Precondition::Absent => self.create(tx),
            Precondition::Present | Precondition::Version(_) => self.replace(tx),
        }
    }
}

const BAD_ORDER_ID: &str = "The order id in the path must be 1 to 64 letters, digits, '.', '_' or '-', start with a letter \
    or digit, and not start with 'ord_'.";

impl PutOrder {
    fn create(self, tx: &mut Tx<'_>) -> Result<CommandOutput, CommandError> {
        // As in `orders.create`, the insert detects a duplicate and the retry identifies it.
        if tx.already_exists {
            if order::lock(tx.db, &tx.request.tenant_id, &self.order_id)?.is_some() {
                return Err(self.failed("An order with this id already exists."));
            }
            reject_duplicate(tx, &self.order)?;
        }
        let has_message = write_order(tx, &self.order_id, &self.order)?;
        Ok(output(self.order_id, 201, Status::Accepted, has_message))
    }

    fn replace(self, tx: &mut Tx<'_>) -> Result<CommandOutput, CommandError> {
        tx.extend_lock_timeout()?;
        let Some(old) = order::lock(tx.db, &tx.request.tenant_id, &self.order_id)? else {
            return Err(self.failed("There is no order with this id."));
        };
        // Resubmitting a rejected order is a request to send it again, even if it is unchanged.
        if old.status != Status::Rejected && self.is_unchanged(tx, &old)? {
            return Ok(output(self.order_id, 200, old.status, false));
        }
        if !self.version_matches(&old) {
            return Err(self.failed(self.mismatch_reason()));
        }
        self.check_replaceable(&old)?;
        let update = Update::new(
            tx.db,
            &tx.request.tenant_id,
            &old,
            LedgerEvent::Replaced(Box::new(self.order.clone())),
        )?;
        check_message_limit(tx, &old)?;
        let has_message = if old.status == Status::Rejected {
            rejected::reexport(tx, &old, &self.order)?
        } else {
            self.replace_before_export(tx, &old)?
        };
        update.save(tx.db, tx.now)?;
        Ok(output(self.order_id, 200, update.status(), has_message))
    }

    /// Replaces an order that has certainly not reached the ERP. Returns whether a message was
    /// queued.
    fn replace_before_export(&self, tx: &mut Tx<'_>, old: &OrderRow) -> Result<bool, CommandError> {
        let tenant_id = &tx.request.tenant_id;
        // After a restore the ERP may already have the old version. The relay's lookup would find
        // it and mistake it for the new one.
        let erp_may_have_it = old.external_order_id.is_some()
            && connection::restored_within(tx.db, tenant_id, tx.request.retention.response_ttl)?
                .is_some();
        let withdrawn = if erp_may_have_it {
            None
        } else {
            outbox::withdraw_export(tx.db, tenant_id, &old.order_id)?
        };
        if withdrawn.is_none() && outbox::has_open_export(tx.db, tenant_id, &old.order_id)? {
            return Err(Problem::about_order(
                Code::OrderNotReplaceable,
                outbox::MAY_BE_EXPORTED,
                &old.order_id,
            )
            .into());
        }
        order::replace(tx.db, old, &new_order(tx, &old.order_id, &self.order))?;
        // An order created while the tenant had no ERP is not sent to one that was connected later.
        let Some(operation_id) = withdrawn else {
            return Ok(false);
        };
        operation::update(
            tx.db,
            tenant_id,
            &[operation_id],
            operation::Status::Failed,
            Some(Code::OrderWithdrawn),
            tx.request.retention,
            tx.now,
        )?;
        Ok(outbox::enqueue_order(
            tx.db,
            cause(tx),
            MessageType::OrderCreated,
            &old.order_id,
            &self.order,
        )?)
    }

    /// Whether `If-Match` matches the stored order.
    fn version_matches(&self, old: &OrderRow) -> bool {
        match &self.precondition {
            Precondition::Version(tags) => tags.contains(&old.version.to_string()),
            Precondition::Present => true,
            Precondition::Absent => false,
        }
    }

    fn mismatch_reason(&self) -> &'static str {
        match &self.precondition {
            // nginx and Cloudflare, among others, weaken the ETag of a response that they compress.
            Precondition::Version(strong_tags) if strong_tags.is_empty() => {
                "If-Match has a weak ETag, which never matches. A proxy that compresses responses probably added the \
                 'W/' prefix: remove it."
            }
            _ => {
                "The order has changed since you read it: If-Match does not have its current ETag."
            }
        }
    }

    /// Whether the stored order equals the submitted one. Canonical JSON makes field order and
    /// number notation irrelevant, also inside `extensions`.
    fn is_unchanged(&self, tx: &mut Tx<'_>, old: &OrderRow) -> Result<bool, DbError> {
        let stored = order::whole(tx.db, &tx.request.tenant_id, old)?;
        Ok(stored.to_json().canonical() == self.order.to_json().canonical())
    }

    /// Checks the immutable fields, and that the order is not erased.
    fn check_replaceable(&self, old: &OrderRow) -> Result<(), Problem> {
        let reject = |code, detail: &str| Err(Problem::about_order(code, detail, &old.order_id));
        if old.channel != self.order.channel_or_empty()
            || old.external_order_id != self.order.external_order_id
        {
            return reject(
                Code::OrderIdentityFixed,
                "The order has a different channel or externalOrderId.",
            );
        }
        if old.erased_at.is_some() {
            return reject(
                Code::OrderNotReplaceable,
                "The order's personal data was erased, so it can no longer change.",
            );
        }
        Ok(())
    }

    fn failed(&self, detail: &str) -> CommandError {
        Problem::about_order(Code::PreconditionFailed, detail, &self.order_id).into()
    }
}

fn output(order_id: OrderId, status: u16, state: Status, has_message: bool) -> CommandOutput {
    CommandOutput {
        status,
        state: state.as_str(),
        id_field: "orderId",
        path: order::order_path(&order_id),
        order_id: Some(order_id.clone()),
        id: order_id.into(),
        has_message,
    }
}
