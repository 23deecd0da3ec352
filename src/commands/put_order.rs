//! `orders.put`: creates an order with an id that the client chose, or edits an order. A required
//! precondition says which, so that no client overwrites a version it has not seen.
//!
//! An edit replaces an order that the ERP certainly does not have, and amends any other.

use connector::erp::MessageType;
use ledger::{Fulfilment, Ledger, LedgerEvent};
use model::body::{Body, Violation};
use model::order::Order;
use model::order::diff::{self, ChangedField};
use model::order::id::{ORDER_ID, may_be_chosen};

use super::amend_order::amend;
use super::create_order::{new_order, reject_contradictions, reject_duplicate, write_order};
use super::from_shop::Reportable;
use super::{
    Command, Method, Spec, cause, check_message_limit, contradictions, reject_if_owned_by_shop,
};
use crate::access::api_key::Scope;
use crate::commands::precondition::Precondition;
use crate::connections::{connection, connectors};
use crate::db::DbError;
use crate::id::OrderId;
use crate::idempotency::fingerprint::Intent;
use crate::idempotency::operation;
use crate::idempotency::response::{CommandError, CommandOutput};
use crate::idempotency::tx::Tx;
use crate::orders::rows::order::{self, OrderRow, Status};
use crate::orders::{Update, progress, rejected, stored_ledger};
use crate::outbox::{self, State};
use crate::problem::{Code, Problem};

mod body;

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
        scope: Scope::OrdersWrite,
        body: Order::SCHEMA,
        body_may_be_empty: false,
    };

    fn parse(intent: &Intent) -> Result<PutOrder, Problem> {
        let precondition =
            Precondition::read(intent.if_match.as_deref(), intent.if_none_match.as_deref())?;
        let order_id = OrderId::from(intent.parameter(ORDER_ID));
        let is_bad = precondition == Precondition::Absent && !may_be_chosen(&order_id);
        let bad_id = is_bad.then(|| Violation::new("", "BadOrderId", BAD_ORDER_ID));
        match (bad_id, body::parse(intent)) {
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
        if self.precondition == Precondition::Absent {
            return self.create(tx);
        }

        let old = self.lock(tx)?;
        reject_if_owned_by_shop(tx, &old)?;

        let stored = order::whole(tx.db, &tx.request.tenant_id, &old)?;
        contradictions::check_order(&self.order, Some(&stored), tx.now)?;

        self.edit(tx, &old)
    }
}

impl Reportable for PutOrder {
    /// Only replaces the order. If its export is under way, the inbox tries again when that has
    /// ended. Should the ERP reject the export, the shop's edit is then the correction, and is
    /// exported without an operator.
    fn record(self, tx: &mut Tx<'_>) -> Result<CommandOutput, CommandError> {
        let old = self.lock(tx)?;
        if let Some(output) = self.edit_without_amendment(tx, &old)? {
            return Ok(output);
        }

        let detail = outbox::MAY_BE_EXPORTED;
        Err(Problem::about_order(Code::OrderNotReplaceable, detail, &old.order_id).into())
    }
}

const BAD_ORDER_ID: &str = "The order ID in the path must be 1 to 64 letters, digits, '.', '_' or \
                            '-', start with a letter or digit, and not start with 'ord_'.";

impl PutOrder {
    fn create(self, tx: &mut Tx<'_>) -> Result<CommandOutput, CommandError> {
        reject_contradictions(tx, &self.order)?;

        // As in `orders.create`, the insert detects a duplicate and the retry identifies it.
        if tx.already_exists {
            if order::lock(tx.db, &tx.request.tenant_id, &self.order_id)?.is_some() {
                return Err(self.failed("An order with this ID already exists."));
            }
            reject_duplicate(tx, &self.order)?;
        }
        let has_message = write_order(tx, &self.order_id, &self.order)?;
        Ok(output(self.order_id, 201, Status::Accepted, has_message))
    }

    /// Locks the order that is to be edited.
    fn lock(&self, tx: &mut Tx<'_>) -> Result<OrderRow, CommandError> {
        tx.extend_lock_timeout()?;
        let old = order::lock(tx.db, &tx.request.tenant_id, &self.order_id)?;
        old.ok_or_else(|| self.failed("There is no order with this ID."))
    }

    /// Gives a locked order its new content.
    pub(super) fn edit(
        self,
        tx: &mut Tx<'_>,
        old: &OrderRow,
    ) -> Result<CommandOutput, CommandError> {
        match self.edit_without_amendment(tx, old)? {
            Some(output) => Ok(output),
            None => self.amend(tx, old),
        }
    }

    /// Checks the edit, and makes it unless the ERP has or may have the order. In that case it
    /// writes nothing, and returns `None`.
    fn edit_without_amendment(
        &self,
        tx: &mut Tx<'_>,
        old: &OrderRow,
    ) -> Result<Option<CommandOutput>, CommandError> {
        // Resubmitting a rejected order is a request to send it again, even if it is unchanged.
        if old.status != Status::Rejected && self.is_unchanged(tx, old)? {
            return Ok(Some(output(old.order_id.clone(), 200, old.status, false)));
        }
        if !self.version_matches(old) {
            return Err(self.failed(self.mismatch_reason()));
        }
        self.check_replaceable(old)?;

        if old.state().is_in_erp() {
            return Ok(None);
        }
        self.replace(tx, old)
    }

    /// Replaces an order that is not confirmed. `None` if its export turns out to be under way.
    fn replace(
        &self,
        tx: &mut Tx<'_>,
        old: &OrderRow,
    ) -> Result<Option<CommandOutput>, CommandError> {
        let tenant_id = &tx.request.tenant_id;
        let event = LedgerEvent::Replaced(Box::new(self.order.clone()));
        let update = Update::new(tx.db, tenant_id, old, event)?;
        check_message_limit(tx, old)?;
        let replaced =
            |has_message| output(old.order_id.clone(), 200, update.status(), has_message);

        if old.status == Status::Rejected {
            outbox::update_unsent(tx.db, cause(tx), old, update.after())?;
            let has_message = rejected::reexport(tx, old, update.after())?;
            update.apply_without_notice(tx.db, tx.now)?;
            return Ok(Some(replaced(has_message)));
        }

        let was_withdrawn = withdraw_export(tx, old)?;
        if !was_withdrawn && outbox::has_open_export(tx.db, tenant_id, &old.order_id)? {
            return Ok(None);
        }

        order::replace(tx.db, old, &new_order(tx, &old.order_id, &self.order))?;
        outbox::update_unsent(tx.db, cause(tx), old, update.after())?;

        // An order created while the tenant had no ERP is not sent to one that was connected later.
        let export = MessageType::OrderCreated;
        let has_message = was_withdrawn
            && outbox::enqueue_order_again(tx.db, cause(tx), export, old, update.after())?;

        update.apply_without_notice(tx.db, tx.now)?;
        Ok(Some(replaced(has_message)))
    }

    /// Amends an order that the ERP has or may have, unless the ERP would not hear of the change.
    /// A 200 would then let the old goods ship.
    fn amend(self, tx: &mut Tx<'_>, old: &OrderRow) -> Result<CommandOutput, CommandError> {
        let tenant_id = &tx.request.tenant_id;
        let reject =
            |code, detail: &str| Err(Problem::about_order(code, detail, &old.order_id).into());

        let erp = connectors::capabilities(tx.db, tenant_id)?;
        let export = outbox::open_export(tx.db, tenant_id, &old.order_id)?;

        let can_queue_behind_export = erp.amends && export != Some(State::DeadLetter);
        if export.is_some() && !can_queue_behind_export {
            return reject(Code::OrderNotReplaceable, outbox::MAY_BE_EXPORTED);
        }

        if !erp.amends {
            let detail =
                "The order is confirmed, and the ERP connection doesn't support amendments.";
            return reject(Code::OrderNotReplaceable, detail);
        }

        // Unless the ERP follows the desired state, its connector takes another SKU on the same line
        // for a renamed product, and would ship the old one.
        let stored = order::whole(tx.db, tenant_id, old)?;
        let changes = diff::between(&stored, &self.order);
        let has_other_sku_on_same_line = changes
            .iter()
            .any(|change| change.field == ChangedField::Sku);
        if has_other_sku_on_same_line && !erp.follows_desired_state {
            let detail = "The ERP can't change the product on an exported line. To order a \
                          different product, give the line a new lineId.";
            return reject(Code::NotSupportedByErp, detail);
        }

        // The desired state counts by line, so the pieces that have left would count as the new
        // product, and the customer would never get it.
        if erp.follows_desired_state {
            let ledger = stored_ledger::load(tx.db, tenant_id, old)?;
            if replaces_shipped_product(&ledger, &self.order) {
                let detail = "A line's SKU can't change once its goods have shipped. To order a \
                    different product, add a line with a new lineId.";
                return reject(Code::OrderNotReplaceable, detail);
            }
        }

        // The wait for the payment can begin only before the export, so these goods would not wait.
        let (paid, _) = old.paid_and_refunded()?;
        if self.order.waits_for_payment() && !stored.waits_for_payment() && paid.is_zero() {
            let detail = "You can't add payment.holdUntilPaid to an exported order. Omit it and \
                          put the order on hold instead.";
            return reject(Code::NotSupportedByErp, detail);
        }

        amend(tx, old, Box::new(self.order))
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
                "The order has changed since you read it: If-Match doesn't match its current ETag."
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

/// Whether `edited` has another SKU on a line of which goods have left.
fn replaces_shipped_product(ledger: &Ledger, edited: &Order) -> bool {
    // An order can be finished without a shipment that names its lines.
    let is_finished = ledger.fulfilment() == Fulfilment::Shipped;

    ledger.goods().any(|(line, goods)| {
        let has_left = is_finished || !goods.shipped.is_zero();
        if !has_left || line.line_id.is_none() || line.sku.is_none() {
            return false;
        }

        let same_line = edited.items.iter().find(|new| new.line_id == line.line_id);
        same_line.is_some_and(|new| new.sku.is_some() && new.sku != line.sku)
    })
}

/// Withdraws the order's export if the ERP certainly does not have it, and fails the operation of
/// that export. Returns whether it did.
fn withdraw_export(tx: &mut Tx<'_>, old: &OrderRow) -> Result<bool, DbError> {
    let tenant_id = &tx.request.tenant_id;
    let retention = tx.request.retention;

    // After a restore the ERP may already have the old version. The relay's lookup would find it
    // and mistake it for the new one.
    let erp_may_have_it = old.external_order_id.is_some()
        && connection::restored_within(tx.db, tenant_id, retention.response_ttl)?.is_some();
    if erp_may_have_it {
        return Ok(false);
    }

    let Some(operation_id) = outbox::withdraw_export(tx.db, tenant_id, &old.order_id)? else {
        return Ok(false);
    };
    progress::update(
        tx.db,
        tenant_id,
        &[operation_id],
        operation::Status::Failed,
        Some(Code::OrderWithdrawn),
        retention,
        tx.now,
    )?;
    Ok(true)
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
