//! `refunds.return`: says how the money of a refund went back, or that it has not. That decides
//! whether the service books its payout, and whether the customer is still owed the money.

use ledger::LedgerEvent;
use model::body::Body;
use model::refund::ReturnedVia;

use super::create_refund::refund_path;
use super::{Command, Method, Spec, audit_order, author, cause, check_message_limit, lock_order};
use crate::access::api_key::Scope;
use crate::idempotency::fingerprint::Intent;
use crate::idempotency::response::{CommandError, CommandOutput};
use crate::idempotency::tx::Tx;
use crate::orders::rows::refund;
use crate::orders::{Update, stored_ledger};
use crate::problem::{Code, Problem};

/// The path parameter that names the refund.
pub const REFUND_ID: &str = "refundId";

/// The refund, and how its money went back.
#[derive(Clone, Debug)]
pub struct ReturnRefund {
    pub(super) refund_id: String,
    pub(super) via: ReturnedVia,
}

model::token_enum! {
    /// A [`ReturnedVia`] that is an answer, which `unknown` is not.
    enum KnownReturn {
        /// See [`ReturnedVia::Gateway`].
        Gateway = "gateway",
        /// See [`ReturnedVia::Dashboard`].
        Dashboard = "dashboard",
        /// See [`ReturnedVia::Bank`].
        Bank = "bank",
        /// See [`ReturnedVia::NotAtAll`].
        NotAtAll = "none",
    }
}

model::body! {
    /// The body of the command.
    struct RefundReturn {
        /// How the money was returned: `gateway`, `dashboard` (the payment provider's dashboard) or
        /// `bank`. Use `none` if it's still owed.
        returned_via: KnownReturn,
    }
}

impl Command for ReturnRefund {
    const SPEC: Spec = Spec {
        name: "refunds.return",
        method: Method::Post,
        route: "/v1/refunds/{refundId}/return",
        scope: Scope::PaymentsWrite,
        body: RefundReturn::SCHEMA,
        body_may_be_empty: false,
    };

    fn parse(intent: &Intent) -> Result<ReturnRefund, Problem> {
        let RefundReturn { returned_via } = intent.parse()?;
        let via = match returned_via {
            KnownReturn::Gateway => ReturnedVia::Gateway,
            KnownReturn::Dashboard => ReturnedVia::Dashboard,
            KnownReturn::Bank => ReturnedVia::Bank,
            KnownReturn::NotAtAll => ReturnedVia::NotAtAll,
        };

        Ok(ReturnRefund {
            refund_id: intent.parameter(REFUND_ID).to_owned(),
            via,
        })
    }

    fn execute(self, tx: &mut Tx<'_>) -> Result<CommandOutput, CommandError> {
        let tenant_id = &tx.request.tenant_id;
        let stored = refund::find(tx.db, tenant_id, &self.refund_id)?;
        let order = lock_order(tx, &stored.ok_or_else(no_such_refund)?.order_id)?;

        // The ledger lacks a refund that is withdrawn.
        let ledger = stored_ledger::load(tx.db, tenant_id, &order)?;
        if ledger.recorded_refund(&self.refund_id).is_none() {
            return Err(no_such_refund().into());
        }

        let event = LedgerEvent::RefundReturned(self.refund_id.clone(), self.via);
        let update = Update::of_ledger(tx.db, tenant_id, &order, ledger, event)?;
        check_message_limit(tx, &order)?;
        update.store_correction(tx.db, author(tx))?;
        let has_message = update.apply(tx.db, cause(tx))?;

        Ok(CommandOutput {
            status: 200,
            state: "refunded",
            id_field: REFUND_ID,
            path: refund_path(&self.refund_id),
            id: self.refund_id,
            order_id: Some(order.order_id),
            has_message,
        })
    }
}

fn no_such_refund() -> Problem {
    Problem::new(Code::RefundNotFound, "There is no refund with this ID.")
}

/// `refunds.record_return`: the same at the desk, with an operator's scope and an entry in the
/// audit log.
#[derive(Clone, Debug)]
pub struct RecordReturn(ReturnRefund);

impl Command for RecordReturn {
    const SPEC: Spec = Spec {
        name: "refunds.record_return",
        route: "/desk/refunds/{refundId}/return",
        scope: Scope::OperationsManage,
        ..ReturnRefund::SPEC
    };

    fn parse(intent: &Intent) -> Result<RecordReturn, Problem> {
        ReturnRefund::parse(intent).map(RecordReturn)
    }

    fn execute(self, tx: &mut Tx<'_>) -> Result<CommandOutput, CommandError> {
        let via = self.0.via;
        let output = self.0.execute(tx)?;

        if let Some(order_id) = &output.order_id {
            let order = lock_order(tx, order_id)?;
            audit_order(tx, "record return", &order, Some(via.as_str()), None)?;
        }
        Ok(output)
    }
}
