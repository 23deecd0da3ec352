//! `deliveries.resolve`: an operator resolves a shop's webhook event that could not be applied
//! automatically. The decision goes into the audit log.

use super::{Command, Method, Spec};
use crate::body::{Body, Text, Violations, code};
use crate::idempotency::fingerprint::Intent;
use crate::idempotency::response::{CommandError, CommandOutput};
use crate::idempotency::tx::Tx;
use crate::issues::{self, Resolution};
use crate::json::Json;
use crate::problem::{Code, Problem};
use crate::store::audit_log::{self, Entry};

/// The path parameter with the id from `GET /v1/stuck`.
pub const DELIVERY_ID: &str = "deliveryId";

/// The webhook event to resolve, and the operator's decision.
#[derive(Clone, Debug)]
pub struct ResolveIssue {
    issue_id: String,
    resolution: DeliveryResolution,
}

crate::token_enum! {
    /// The action that the operator chose.
    enum DeliveryAction {
        /// Process the event again.
        Again = "again",
        /// Import the order as the shop has it, whatever its status there.
        Take = "take",
        /// Close the issue, because it was handled manually.
        Done = "done",
    }
}

crate::body! {
    /// The body of the command.
    #[rules(require_reason_for_done)]
    struct DeliveryResolution {
        /// `again`: process the event again, after fixing the cause. `take`: import an order whose
        /// purchase was in doubt. `done`: close the issue.
        outcome: DeliveryAction,
        /// What was done, for the audit log. Required with `done`.
        reason: Option<Text<1, 500>>,
    }
}

fn require_reason_for_done(body: &Json, violations: &mut Violations) {
    if body.text("outcome") == Some(DeliveryAction::Done.as_str()) && body.get("reason").is_none() {
        violations.add("/reason", code::REQUIRED, "A reason is required to close an issue.");
    }
}

impl Command for ResolveIssue {
    const SPEC: Spec = Spec {
        name: "deliveries.resolve",
        method: Method::Post,
        route: "/v1/deliveries/{deliveryId}/resolve",
        scope: "operations:manage",
        body: DeliveryResolution::SCHEMA,
        body_may_be_empty: false,
    };

    fn parse(intent: &Intent) -> Result<ResolveIssue, Problem> {
        Ok(ResolveIssue { issue_id: intent.parameter(DELIVERY_ID).to_owned(), resolution: intent.parse()? })
    }

    fn execute(self, tx: &mut Tx<'_>) -> Result<CommandOutput, CommandError> {
        let request = tx.request;
        let (resolution, state, decision) = match self.resolution.outcome {
            DeliveryAction::Again => (Resolution::Retry, "waiting", "retry"),
            DeliveryAction::Take => (Resolution::Import, "waiting", "take"),
            DeliveryAction::Done => (Resolution::Close, "done", "done"),
        };
        if !issues::resolve(tx.db, &request.tenant_id, &self.issue_id, resolution, request.retention.key_retention)? {
            let detail = "There is no open shop issue with this id.";
            return Err(Problem::new(Code::DeliveryNotStuck, detail).into());
        }
        let entry = Entry {
            tenant_id: &request.tenant_id,
            decision_id: &request.operation_id,
            target: &self.issue_id,
            who: &request.client_id,
            decision,
            erp_reference: None,
            reason: self.resolution.reason.as_deref(),
            trace_id: &request.trace_id,
            now: tx.now,
        };
        audit_log::record(tx.db, &entry)?;
        Ok(CommandOutput {
            status: 200,
            state,
            id_field: DELIVERY_ID,
            path: "/v1/stuck".to_owned(),
            id: self.issue_id,
            order_id: None,
            has_message: false,
        })
    }
}
