//! `deliveries.resolve`: an operator resolves an issue that is not a dead letter, such as a webhook
//! event that could not be applied. The decision goes into the audit log.

use super::{Command, Method, Spec, audit, cause, lock_order};
use crate::body::{Body, Text, Violations, code};
use crate::connectors;
use crate::idempotency::fingerprint::Intent;
use crate::idempotency::response::{CommandError, CommandOutput};
use crate::idempotency::tx::Tx;
use crate::issues::{self, Answer, IssueResolution, IssueState, of_erp};
use crate::json::Json;
use crate::order::{Update, decision, ledger, questions, review};
use crate::problem::{Code, Problem};
use crate::store::audit_log::{self, Entry};
use crate::store::order::{OrderRow, save_state};
use crate::store::shop::OrderKey;
use crate::store::{order_check, refund};

/// The name of the issue's id in the response. The [`Intent`] also has the path parameter `issueId`
/// under this older name, which is part of the fingerprint.
pub const DELIVERY_ID: &str = "deliveryId";

/// The issue to resolve, and the operator's decision.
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
        /// Accept the order's differences from the ERP.
        Accept = "accept",
        /// Answer a question.
        Answer = "answer",
    }
}

crate::body! {
    /// The body of the command.
    #[rules(require_fields_of_outcome)]
    struct DeliveryResolution {
        /// `again`: process the event again, after fixing the cause. `take`: import an order whose
        /// purchase was in doubt. `done`: close the issue; differences from the ERP stay open if it has
        /// other causes too. `accept`: close only those differences. `answer`: answer one of its
        /// `questions`, which no other outcome closes.
        outcome: DeliveryAction,
        /// One of the question's `answers`. Required with `answer`.
        answer: Option<Answer>,
        /// The `subject` of the question. Default: the oldest question that has this answer.
        subject: Option<Text<1, 255>>,
        /// What was done, for the audit log. Required with `done` and `accept`.
        reason: Option<Text<1, 500>>,
    }
}

fn require_fields_of_outcome(body: &Json, violations: &mut Violations) {
    let action = body.text("outcome").and_then(DeliveryAction::from_text);
    if matches!(action, Some(DeliveryAction::Done | DeliveryAction::Accept))
        && body.get("reason").is_none()
    {
        violations.add(
            "/reason",
            code::REQUIRED,
            "A reason is required to close an issue.",
        );
    }

    if action == Some(DeliveryAction::Answer) && body.get("answer").is_none() {
        violations.add("/answer", code::REQUIRED, "An answer is required.");
    }
}

impl Command for ResolveIssue {
    const SPEC: Spec = Spec {
        name: "deliveries.resolve",
        method: Method::Post,
        route: "/v1/issues/{issueId}/resolve",
        scope: "operations:manage",
        body: DeliveryResolution::SCHEMA,
        body_may_be_empty: false,
    };

    fn parse(intent: &Intent) -> Result<ResolveIssue, Problem> {
        Ok(ResolveIssue {
            issue_id: intent.parameter(DELIVERY_ID).to_owned(),
            resolution: intent.parse()?,
        })
    }

    fn execute(self, tx: &mut Tx<'_>) -> Result<CommandOutput, CommandError> {
        let request = tx.request;
        let (resolution, state, decision) = match self.resolution.outcome {
            DeliveryAction::Again => (IssueResolution::Retry, "waiting", "retry"),
            DeliveryAction::Take => (IssueResolution::Import, "waiting", "take"),
            DeliveryAction::Done => (IssueResolution::Close, "done", "done"),
            DeliveryAction::Accept => (IssueResolution::Accept, "done", "accept"),
            DeliveryAction::Answer => return self.answer_question(tx),
        };
        let order_id = issues::order_of(tx.db, &request.tenant_id, &self.issue_id)?;
        let order = order_id
            .map(|order_id| lock_order(tx, &order_id))
            .transpose()?;
        if !issues::resolve(
            tx.db,
            &request.tenant_id,
            &self.issue_id,
            resolution,
            request.retention.key_retention,
        )? {
            let detail = "There is no open shop issue with this id, or it needs an answer.";
            return Err(Problem::new(Code::DeliveryNotStuck, detail).into());
        }

        // An acceptance is recorded for the order. The issue that represents the entry may be no
        // difference, and is deleted when it ends.
        let is_accepted = resolution == IssueResolution::Accept;
        let target = if is_accepted && let Some(order) = &order {
            order.order_id.as_str()
        } else {
            self.issue_id.as_str()
        };
        let entry = Entry {
            tenant_id: &request.tenant_id,
            decision_id: &request.operation_id,
            target,
            who: &request.client_id,
            decision,
            erp_reference: None,
            reason: self.resolution.reason.as_deref(),
            trace_id: &request.trace_id,
            now: tx.now,
        };
        audit_log::record(tx.db, &entry)?;
        if let Some(order) = &order {
            order_check::invalidate(tx.db, &request.tenant_id, &order.order_id, tx.now)?;
        }
        let has_message = match &order {
            Some(order)
                if matches!(resolution, IssueResolution::Close | IssueResolution::Accept) =>
            {
                // Closing may have added money to the order's row, so the row is read again.
                let order = lock_order(tx, &order.order_id)?;
                follow_decision(tx, &order)?
            }
            _ => false,
        };
        Ok(CommandOutput {
            status: 200,
            state,
            id_field: DELIVERY_ID,
            path: "/v1/issues".to_owned(),
            id: self.issue_id,
            order_id: if has_message {
                order.map(|order| order.order_id)
            } else {
                None
            },
            has_message,
        })
    }
}

impl ResolveIssue {
    /// Closes the question that has the operator's answer, and applies that answer to the order.
    fn answer_question(self, tx: &mut Tx<'_>) -> Result<CommandOutput, CommandError> {
        let request = tx.request;
        let tenant_id = &request.tenant_id;
        let answer = self.resolution.answer.ok_or_else(no_such_question)?;
        let subject = self.resolution.subject.as_deref();

        let Some(order_id) = issues::order_of(tx.db, tenant_id, &self.issue_id)? else {
            return self.answer_about_shop(tx, answer);
        };
        let order = lock_order(tx, &order_id)?;
        let question = issues::open_question(tx.db, tenant_id, &self.issue_id, answer, subject)?
            .ok_or_else(no_such_question)?;

        // The ledger may reject the answer, so it is asked before anything is written.
        let update = match questions::event_of_answer(&question, answer) {
            Some(event) => Some(Update::new(tx.db, tenant_id, &order, event)?),
            None => None,
        };

        let key = OrderKey::of_issues(tenant_id, &order);
        issues::close_question(tx.db, &key, &question, request.retention.key_retention)?;
        let reason = self.resolution.reason.as_deref();
        audit(tx, "answer", &order.order_id, Some(answer.label()), reason)?;

        let has_message = if let Some(update) = update {
            update.save(tx.db, tx.now)?;
            update.notify_erp(tx.db, cause(tx))?
        } else {
            review(tx.db, tenant_id, &order)?;
            false
        };

        Ok(CommandOutput {
            status: 200,
            state: "done",
            id_field: DELIVERY_ID,
            path: "/v1/issues".to_owned(),
            id: self.issue_id,
            order_id: Some(order.order_id),
            has_message,
        })
    }

    /// Closes a question about a shop as a whole. The work that has asked it finds the answer when
    /// it runs next.
    fn answer_about_shop(
        self,
        tx: &mut Tx<'_>,
        answer: Answer,
    ) -> Result<CommandOutput, CommandError> {
        let request = tx.request;
        let tenant_id = &request.tenant_id;
        let retention = request.retention.key_retention;
        if !issues::answer_about_shop(tx.db, tenant_id, &self.issue_id, answer, retention)? {
            return Err(no_such_question().into());
        }

        let reason = self.resolution.reason.as_deref();
        audit(tx, "answer", &self.issue_id, Some(answer.label()), reason)?;

        Ok(CommandOutput {
            status: 200,
            state: "done",
            id_field: DELIVERY_ID,
            path: "/v1/issues".to_owned(),
            id: self.issue_id,
            order_id: None,
            has_message: false,
        })
    }
}

fn no_such_question() -> Problem {
    let detail = "No open question of this issue has that answer.";
    Problem::new(Code::DeliveryNotStuck, detail)
}

/// Brings the order in line with its closed issues: its sums include the money that is now booked
/// by hand, and stopped goods may ship. Returns whether a message was queued.
fn follow_decision(tx: &mut Tx<'_>, order: &OrderRow) -> Result<bool, CommandError> {
    let tenant_id = &tx.request.tenant_id;
    let stored = issues::of_order(tx.db, &OrderKey::of_issues(tenant_id, order))?;
    let ledger = ledger::load(tx.db, tenant_id, order)?;
    let mut closed = stored
        .iter()
        .filter(|(_, state)| *state == IssueState::Closed);
    if let Some(event) = closed.find_map(|(issue, _)| decision::chosen_by_closing(issue, &ledger)) {
        let update = Update::of_ledger(tx.db, tenant_id, order, ledger, event)?;
        update.save(tx.db, tx.now)?;
        return Ok(update.notify_erp(tx.db, cause(tx))?);
    }
    let balance = ledger.balance();
    if order.paid_and_refunded()? != (balance.paid, balance.refunded) {
        save_state(tx.db, tenant_id, order, &ledger, tx.now)?;

        // The payment can show that a refund which counted as waived did move money.
        for stored in refund::of_order(tx.db, tenant_id, &order.order_id)? {
            if let Some(entry) = ledger.refund(&stored.refund_id) {
                refund::save_split(tx.db, &stored, &entry.split)?;
            }
        }
    }
    let erp = connectors::capabilities(tx.db, tenant_id)?;
    of_erp::update(tx.db, tenant_id, order, |issues| {
        decision::review(issues, &ledger, erp);
    })?;
    Ok(false)
}
