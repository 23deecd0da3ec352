//! `operations.resolve`: a person has looked at the ERP, and says how an unresolved operation ended. Who said so, when
//! and why is written down.

use super::{Command, Method, Spec};
use crate::body::{Body, Text, Violation, Violations, code};
use crate::idempotency::Tx;
use crate::idempotency::fingerprint::Intent;
use crate::idempotency::response::{CommandError, CommandOutput};
use crate::json::Json;
use crate::outbox;
use crate::outbox::resolution::{self, Decision};
use crate::problem::Problem;

/// The operation that is to end, and how.
#[derive(Clone, Debug)]
pub struct ResolveOperation {
    operation_id: String,
    resolution: Resolution,
}

crate::token_enum! {
    /// How it ends.
    enum OperationEnd {
        /// The ERP has it, under a name of its own; or the mail was sent, which has none.
        Delivered = "delivered",
        /// It is given up.
        Abandoned = "abandoned",
    }
}

crate::body! {
    /// The body of the command.
    #[rules(fit_the_outcome)]
    struct Resolution {
        /// What a person found, or decided.
        outcome: OperationEnd,
        /// The ERP's own name of the order; required with `delivered`, not allowed with `abandoned` nor of a message to a customer or a shop.
        erp_reference: Option<Text<1, 255>>,
        /// Why it is given up, for those who ask later; required with `abandoned`, allowed with `delivered`.
        reason: Option<Text<1, 500>>,
    }
}

fn fit_the_outcome(body: &Json, violations: &mut Violations) {
    if body.text("outcome") != Some(OperationEnd::Abandoned.as_str()) {
        return;
    }
    if body.get("erpReference").is_some() {
        violations.add("/erpReference", code::UNKNOWN_MEMBER, "What is given up has no name at the ERP.");
    } else if body.get("reason").is_none() {
        violations.add("/reason", code::REQUIRED, "Say why it is given up.");
    }
}

impl Command for ResolveOperation {
    const SPEC: Spec = Spec {
        name: "operations.resolve",
        method: Method::Post,
        route: "/v1/operations/{operationId}/resolve",
        scope: "operations:manage",
        body: Resolution::TABLE,
        body_may_be_empty: false,
    };

    fn parse(intent: &Intent) -> Result<ResolveOperation, Problem> {
        Ok(ResolveOperation {
            operation_id: intent.parameter(resolution::OPERATION_ID).to_owned(),
            resolution: intent.parse()?,
        })
    }

    fn execute(self, tx: &mut Tx<'_>) -> Result<CommandOutput, CommandError> {
        let target = resolution::lock_undecided(tx, &self.operation_id)?;
        self.resolution.check_name(target.message.kind)?;
        let Resolution { outcome, erp_reference, reason } = &self.resolution;
        let decision = match outcome {
            OperationEnd::Delivered => Decision::Delivered(erp_reference.as_deref()),
            OperationEnd::Abandoned => Decision::Abandoned,
        };
        Ok(target.decide(tx, decision, reason.as_deref())?)
    }
}

impl Resolution {
    /// An order that the ERP has is known there by a name; other messages have none. Which it is, only the target tells.
    fn check_name(&self, kind: outbox::Kind) -> Result<(), Problem> {
        let is_for_erp = matches!(kind, outbox::Kind::Erp(_));
        let (code, message) = match (self.outcome, &self.erp_reference) {
            (OperationEnd::Delivered, None) if is_for_erp => (code::REQUIRED, "Say under which name the ERP has it."),
            (OperationEnd::Delivered, Some(_)) if !is_for_erp => {
                (code::UNKNOWN_MEMBER, "What a customer or a shop is told has no name at the ERP.")
            }
            (OperationEnd::Delivered | OperationEnd::Abandoned, _) => return Ok(()),
        };
        Err(Problem::invalid(vec![Violation::new("/erpReference", code, message)]))
    }
}
