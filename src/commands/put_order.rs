//! `orders.put`: create or replace an order under an id that the client chose. A precondition says which of the two is
//! meant, so that nobody overwrites what they have not seen.

use super::create_order::{new_order, refuse_duplicate, write_order};
use super::{Command, Method, Spec, cause, require_room};
use crate::body::precondition::Precondition;
use crate::body::{Body, Violation};
use crate::connection;
use crate::db::DbError;
use crate::erp::Notice;
use crate::idempotency::Tx;
use crate::idempotency::fingerprint::Intent;
use crate::idempotency::operation;
use crate::idempotency::response::{CommandError, CommandOutput};
use crate::money::exact;
use crate::order::id::{ORDER_ID, may_be_chosen};
use crate::order::rows::{self, OrderRow};
use crate::order::{Fulfilment, Order, Status};
use crate::outbox;
use crate::outbox::refused;
use crate::problem::{Code, Problem};

/// The order as the client wants it, and when it may be written.
#[derive(Clone, Debug)]
pub struct PutOrder {
    order_id: String,
    precondition: Precondition,
    order: Order,
}

impl Command for PutOrder {
    const SPEC: Spec = Spec {
        name: "orders.put",
        method: Method::Put,
        route: "/v1/orders/{orderId}",
        scope: "orders:write",
        body: Order::TABLE,
        body_may_be_empty: false,
    };

    fn parse(intent: &Intent) -> Result<PutOrder, Problem> {
        let precondition = Precondition::read(intent.if_match.as_deref(), intent.if_none_match.as_deref())?;
        let order_id = intent.parameter(ORDER_ID).to_owned();
        let is_bad = precondition == Precondition::Absent && !may_be_chosen(&order_id);
        let bad_id = is_bad.then(|| Violation::new("", "BadOrderId", BAD_ORDER_ID));
        match (bad_id, intent.parse()) {
            (None, Ok(order)) => Ok(PutOrder { order_id, precondition, order }),
            (bad_id, order) => {
                let of_body = order.err().into_iter().flat_map(|problem| problem.details);
                Err(Problem::invalid(bad_id.into_iter().chain(of_body).collect()))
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

const BAD_ORDER_ID: &str = "The order id in the path has to be 1 to 64 letters, digits, '.', '_' or '-', begin with a letter \
    or digit, and not begin with 'ord_'.";

impl PutOrder {
    fn create(self, tx: &mut Tx<'_>) -> Result<CommandOutput, CommandError> {
        // As in `orders.create`: the insert finds out whether the order is new, and the next try says what it is not.
        if tx.already_exists {
            if rows::lock(tx.db, &tx.call.tenant_id, &self.order_id)?.is_some() {
                return Err(self.failed("There is an order with this id already."));
            }
            refuse_duplicate(tx, &self.order)?;
        }
        let has_message = write_order(tx, &self.order_id, &self.order)?;
        Ok(done(self.order_id, 201, Status::Accepted, has_message))
    }

    fn replace(self, tx: &mut Tx<'_>) -> Result<CommandOutput, CommandError> {
        tx.extend_lock_timeout()?;
        let Some(old) = rows::lock(tx.db, &tx.call.tenant_id, &self.order_id)? else {
            return Err(self.failed("There is no order with this id."));
        };
        // An order that the ERP refused is not what was wanted, though it says the same: to send it again decides about it.
        if old.status != Status::Rejected && self.is_what_stands(tx, &old)? {
            return Ok(done(self.order_id, 200, old.status, false));
        }
        if !self.knows(&old) {
            return Err(self.failed("The order has changed since you read it; If-Match names another version."));
        }
        self.may_replace(&old)?;
        require_room(tx, &old)?;
        let has_message = if old.status == Status::Rejected {
            refused::hand_over(tx, &old, &self.order)?
        } else {
            self.hand_over_instead(tx, &old)?
        };
        Ok(done(self.order_id, 200, Status::Accepted, has_message))
    }

    /// Replaces an order of which the ERP surely has not heard. Says whether it will.
    fn hand_over_instead(&self, tx: &mut Tx<'_>, old: &OrderRow) -> Result<bool, CommandError> {
        let tenant_id = tx.call.tenant_id.as_str();
        // After a restore the ERP may have the order from before. The relay would find that, and take it for the new content.
        let may_be_known = old.external_order_id.is_some()
            && connection::restored_within(tx.db, tenant_id, tx.call.retention.replay_window)?.is_some();
        let withdrawn = if may_be_known { None } else { outbox::withdraw_hand_over(tx.db, tenant_id, &old.order_id)? };
        if withdrawn.is_none() && outbox::has_open_hand_over(tx.db, tenant_id, &old.order_id)? {
            return Err(Problem::about_order(Code::OrderNotReplaceable, outbox::MAY_BE_THERE, &old.order_id).into());
        }
        rows::replace(tx.db, old, &new_order(tx, &old.order_id, &self.order))?;
        // An order that was made while the tenant had no ERP is none of the ERP's that it has now.
        let Some(operation_id) = withdrawn else { return Ok(false) };
        operation::update(
            tx.db,
            (tenant_id, &[operation_id]),
            (operation::Status::Failed, Some(Code::OrderWithdrawn)),
            tx.call.retention,
            tx.now,
        )?;
        Ok(outbox::enqueue_order(tx.db, cause(tx), Notice::OrderCreated, &old.order_id, &self.order)?)
    }

    /// Whether the client knows the version that stands.
    fn knows(&self, old: &OrderRow) -> bool {
        match &self.precondition {
            Precondition::Version(tags) => tags.contains(&old.version.to_string()),
            Precondition::Present => true,
            Precondition::Absent => false,
        }
    }

    /// Whether the order that stands is what was sent, by the rules of the fingerprint: in the open bag too, which is kept as it
    /// came, the order of the members and the spelling of numbers say nothing.
    fn is_what_stands(&self, tx: &mut Tx<'_>, old: &OrderRow) -> Result<bool, DbError> {
        let stands = rows::whole(tx.db, &tx.call.tenant_id, old)?;
        Ok(stands.to_json().canonical() == self.order.to_json().canonical())
    }

    /// What never changes, and what states allow.
    fn may_replace(&self, old: &OrderRow) -> Result<(), Problem> {
        let refuse = |code, detail: &str| Err(Problem::about_order(code, detail, &old.order_id));
        if old.channel != self.order.channel_or_empty() || old.external_order_id != self.order.external_order_id {
            return refuse(Code::OrderIdentityFixed, "The order has another channel or externalOrderId.");
        }
        if old.erased_at.is_some() {
            return refuse(
                Code::OrderNotReplaceable,
                "What named a person was erased from the order; it stays as it is.",
            );
        }
        if !matches!(old.status, Status::Accepted | Status::Rejected) {
            let detail = format!("The order is {}; only accepted and rejected orders can be replaced.", old.status);
            return refuse(Code::OrderNotReplaceable, &detail);
        }
        if old.fulfilment != Fulfilment::Open {
            return refuse(Code::OrderNotReplaceable, "Goods of the order have left the warehouse already.");
        }
        if (old.paid_amount != "0" || old.refunded_amount != "0") && old.currency != self.order.currency {
            return refuse(Code::CurrencyMismatch, "The order has payments or refunds in another currency.");
        }
        let (gross, paid) = (self.order.gross(), exact(&old.paid_amount));
        if gross.zip(paid).is_some_and(|(gross, paid)| gross < paid) {
            let detail =
                format!("{} {} of the order is paid already; its total cannot be less.", old.paid_amount, old.currency);
            return refuse(Code::Overpayment, &detail);
        }
        Ok(())
    }

    fn failed(&self, detail: &str) -> CommandError {
        Problem::about_order(Code::PreconditionFailed, detail, &self.order_id).into()
    }
}

fn done(order_id: String, status: u16, state: Status, has_message: bool) -> CommandOutput {
    CommandOutput {
        status,
        state: state.as_str(),
        id_member: "orderId",
        path: rows::order_path(&order_id),
        order_id: Some(order_id.clone()),
        id: order_id,
        has_message,
    }
}
