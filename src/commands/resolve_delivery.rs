//! `deliveries.resolve`: a person has looked at something that a shop sent and that no machine understood or could do. Who
//! decided what, when and why is written down, as of an operation.

use super::{Command, Method, Spec};
use crate::body::{Body, Text, Violations, code};
use crate::idempotency::fingerprint::Intent;
use crate::idempotency::response::{CommandError, CommandOutput};
use crate::json::Json;
use crate::outbox::audit_log::{self, Entry};
use crate::problem::{Code, Problem};
use crate::shop::issues::{self, Resolution};
use crate::tx::Tx;

/// The path parameter that names the delivery.
pub const DELIVERY_ID: &str = "deliveryId";

/// The delivery that is decided about, and how.
#[derive(Clone, Debug)]
pub struct ResolveDelivery {
    delivery_id: String,
    resolution: DeliveryResolution,
}

crate::token_enum! {
    /// What becomes of it.
    enum DeliveryEnd {
        /// It is dealt with as if it had just come.
        Again = "again",
        /// It was bought, whatever the shop's words for it are: the order is taken as it is there.
        Take = "take",
        /// A person has done what was to be done.
        Done = "done",
    }
}

crate::body! {
    /// The body of the command.
    #[rules(say_why_it_is_done)]
    struct DeliveryResolution {
        /// What becomes of it: `again`, after the cause was mended; `take`, where the question is whether it was bought; or `done`.
        outcome: DeliveryEnd,
        /// What was done, for those who ask later; required with `done`.
        reason: Option<Text<1, 500>>,
    }
}

fn say_why_it_is_done(body: &Json, violations: &mut Violations) {
    if body.text("outcome") == Some(DeliveryEnd::Done.as_str()) && body.get("reason").is_none() {
        violations.add("/reason", code::REQUIRED, "Say what was done about it.");
    }
}

impl Command for ResolveDelivery {
    const SPEC: Spec = Spec {
        name: "deliveries.resolve",
        method: Method::Post,
        route: "/v1/deliveries/{deliveryId}/resolve",
        scope: "operations:manage",
        body: DeliveryResolution::TABLE,
        body_may_be_empty: false,
    };

    fn parse(intent: &Intent) -> Result<ResolveDelivery, Problem> {
        Ok(ResolveDelivery { delivery_id: intent.parameter(DELIVERY_ID).to_owned(), resolution: intent.parse()? })
    }

    fn execute(self, tx: &mut Tx<'_>) -> Result<CommandOutput, CommandError> {
        let call = tx.call;
        let (resolution, state, decision) = match self.resolution.outcome {
            DeliveryEnd::Again => (Resolution::Retry, "waiting", "retry"),
            DeliveryEnd::Take => (Resolution::Import, "waiting", "take"),
            DeliveryEnd::Done => (Resolution::Close, "done", "done"),
        };
        if !issues::resolve(tx.db, &call.tenant_id, &self.delivery_id, resolution, call.retention.key_memory)? {
            let detail = "Nothing of a shop's waits for a person under this id.";
            return Err(Problem::new(Code::DeliveryNotStuck, detail).into());
        }
        let entry = Entry {
            tenant_id: &call.tenant_id,
            decision_id: &call.operation_id,
            target: &self.delivery_id,
            who: &call.client_id,
            decision,
            erp_reference: None,
            reason: self.resolution.reason.as_deref(),
            trace_id: &call.trace_id,
            now: tx.now,
        };
        audit_log::write_down(tx.db, &entry)?;
        Ok(CommandOutput {
            status: 200,
            state,
            id_member: DELIVERY_ID,
            path: "/v1/stuck".to_owned(),
            id: self.delivery_id,
            order_id: None,
            has_message: false,
        })
    }
}
