//! `operations.resolve`: a person has looked at the ERP, and says how an unresolved operation ended. Who said so, when
//! and why is written down.

use super::{Command, Method, Spec, Success};
use crate::body::{Body, Text, Violation, Violations, code};
use crate::idempotency::Tx;
use crate::idempotency::fingerprint::Intent;
use crate::idempotency::response::{CommandError, CommandOutput};
use crate::json::Json;
use crate::outbox;
use crate::outbox::resolution::{self, Decision};
use crate::problem::{Code, Problem};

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
        summary: "End an unresolved operation",
        description: "Ends an `unresolved` operation by what a person found at the ERP. `delivered`: the ERP has it; the order \
            becomes what it would have become (`confirmed`, `cancelled`); a mail was sent. `abandoned`: it is given up; an order that was to be \
            handed over becomes `rejected`, one that was to be cancelled is `confirmed` again. Nothing is sent to the ERP. An operation whose order the ERP refused \
            stays `failed`; its order becomes `confirmed`, or stays `rejected` and waits for nobody any more.",
        examples: &[
            ("delivered", r#"{"outcome":"delivered","erpReference":"SO-1042"}"#),
            ("mail", r#"{"outcome":"delivered","reason":"The log of the mail server has it."}"#),
            ("abandoned", r#"{"outcome":"abandoned","reason":"The customer ordered by telephone."}"#),
        ],
        successes: &[Success {
            status: 200,
            meaning: "The operation has ended.",
            id_member: resolution::TARGET_MEMBER,
            example: r#"{"status":"succeeded","targetOperationId":"op_6f1d0c5be3a94d7f8a2b4c6d8e0f1a2b","operationId":"op_5be3a94d7f8a2b4c6d8e0f1a2b6f1d0c","links":{"self":"/v1/operations/op_6f1d0c5be3a94d7f8a2b4c6d8e0f1a2b","operation":"/v1/operations/op_5be3a94d7f8a2b4c6d8e0f1a2b6f1d0c"}}"#,
        }],
        refusals: &[Code::OperationNotFound, Code::OperationNotUnresolved],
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
