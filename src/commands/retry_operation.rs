//! `operations.retry`: a person wants an unresolved operation tried again, with a new budget. Who asked
//! and why is written down.

use chrono::SubsecRound;

use super::{Command, Method, Spec, require_room};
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
