//! `operations.retry`: a person wants an unresolved operation tried again, with a new budget. Who asked
//! and why is written down.

use chrono::SubsecRound;

use super::{Command, Method, Spec, Success, require_room};
use crate::body::{Body, Instant, Text};
use crate::idempotency::Tx;
use crate::idempotency::fingerprint::Intent;
use crate::idempotency::response::{CommandError, CommandOutput};
use crate::outbox::resolution::{self, Decision};
use crate::problem::{Code, Problem};

/// The operation that is to be tried again.
#[derive(Clone, Debug)]
pub struct RetryOperation {
    operation_id: String,
    why: Retry,
}

crate::body! {
    /// The body of the command.
    struct Retry {
        /// Why it is tried again, for those who ask later.
        reason: Option<Text<1, 500>>,
        /// The `since` of the entry in `GET /v1/stuck` by which you have decided. Where somebody has tried it again meanwhile, it may have
        /// arrived: then this retry is refused.
        since: Option<Instant>,
    }
}

impl Command for RetryOperation {
    const SPEC: Spec = Spec {
        name: "operations.retry",
        method: Method::Post,
        route: "/v1/operations/{operationId}/retry",
        scope: "operations:manage",
        body: Retry::TABLE,
        body_may_be_empty: true,
        summary: "Try an unresolved operation again",
        description: "Makes an `unresolved` operation `processing` again, with a new budget of attempts and time. Where the \
            ERP can be asked whether it has the order, it is asked first. Where it cannot, and always with a mail, the message \
            is sent once more: look at the ERP, or at the mail server, before you do this. An operation whose order the ERP refused \
            stays `failed`; its order is handed over again, and the operation of this command tells what comes of it.",
        examples: &[("reason", r#"{"reason":"The ERP knows the article now."}"#), ("empty", "{}")],
        successes: &[Success {
            status: 200,
            meaning: "The operation goes on.",
            id_member: resolution::TARGET_MEMBER,
            example: r#"{"status":"processing","targetOperationId":"op_6f1d0c5be3a94d7f8a2b4c6d8e0f1a2b","operationId":"op_5be3a94d7f8a2b4c6d8e0f1a2b6f1d0c","links":{"self":"/v1/operations/op_6f1d0c5be3a94d7f8a2b4c6d8e0f1a2b","operation":"/v1/operations/op_5be3a94d7f8a2b4c6d8e0f1a2b6f1d0c"}}"#,
        }],
        refusals: &[Code::OperationNotFound, Code::OperationNotUnresolved, Code::OrderClosed],
    };

    fn parse(intent: &Intent) -> Result<RetryOperation, Problem> {
        Ok(RetryOperation { operation_id: intent.parameter(resolution::OPERATION_ID).to_owned(), why: intent.parse()? })
    }

    fn execute(self, tx: &mut Tx<'_>) -> Result<CommandOutput, CommandError> {
        let target = resolution::lock_undecided(tx, &self.operation_id)?;
        if let Some(order) = target.refused_order() {
            require_room(tx, order)?;
        } else if self.why.since.is_some_and(|seen| seen != target.since.trunc_subsecs(3)) {
            let detail =
                "Somebody has tried it again since you looked. It waits anew, and may have arrived: read it again.";
            return Err(Problem::new(Code::OperationNotUnresolved, detail).into());
        }
        Ok(target.decide(tx, Decision::Retry, self.why.reason.as_deref())?)
    }
}
