//! An operator resolves one issue that is not a dead letter, such as a webhook event that could not
//! be applied. The decision goes into the audit log.

use model::body::{Body, Text, Violations, code};
use model::json::Json;

use super::create_refund::{compare, count_successor};
use super::reverse_payment::take_back;
use super::{Command, Method, Spec, audit_order, author, cause, lock_order, record_decision};
use crate::access::api_key::Scope;
use crate::access::audit_log::{self, Entry};
use crate::connections::connectors;
use crate::connections::shop;
use crate::id::OperationId;
use crate::idempotency::fingerprint::Intent;
use crate::idempotency::response::{CommandError, CommandOutput, operation_path};
use crate::idempotency::tx::Tx;
use crate::issues::{
    self, Answer, Issue, IssueCode, IssueResolution, StoredIssue, dead_letters, of_erp,
};
use crate::orders::rows::order::{self, Change, OrderRow};
use crate::orders::rows::order_check;
use crate::orders::{
    Update, booked_by_hand, decision, erase, paid_in_erp, questions, review, stored_ledger,
};
use crate::problem::{Code, Links, Problem};

/// The name of the issue's id, in the path and in the response.
pub const ISSUE_ID: &str = "issueId";

/// The names under which this command was first published. Stored keys are scoped by the first, and
/// their fingerprints cover the other two, so a retry would not replay if any of them changed.
pub mod frozen {
    /// The name of the command.
    pub const COMMAND: &str = "deliveries.resolve";
    /// The route in the fingerprint. The API does not serve it.
    pub const ROUTE: &str = "/v1/deliveries/{deliveryId}/resolve";
    /// The name of the issue's id in that route.
    pub const PARAMETER: &str = "deliveryId";
}

/// The issue to resolve, and the operator's decision.
#[derive(Clone, Debug)]
pub struct ResolveIssue {
    issue_id: String,
    decision: IssueDecision,
}

model::token_enum! {
    /// The action that the operator chose.
    enum IssueAction {
        /// Process the event again.
        Again = "again",
        /// Import the order as the shop has it, whatever its status there.
        Take = "take",
        /// Close the issue, because it was handled manually.
        Done = "done",
        /// Accept a difference from the ERP.
        Accept = "accept",
        /// Answer a question.
        Answer = "answer",
    }
}

model::body! {
    /// The body of the command.
    #[rules(require_fields_of_outcome)]
    struct IssueDecision {
        /// How to resolve the issue. Use `again` to reprocess the event after you've fixed the
        /// cause, `take` to import an order that the customer may not have completed, `done` to
        /// close an issue that you've handled manually, or `accept` to accept a difference between
        /// the order and the ERP. If the issue asks a question, you must use `answer`.
        outcome: IssueAction,
        /// One of the issue's `answers`. Required if `outcome` is `answer`.
        answer: Option<Answer>,
        /// What you expect the question to be about, such as a refund ID. If the question is about
        /// something else, the service rejects your answer. You can omit this field, because the
        /// issue ID already identifies the question.
        subject: Option<Text<1, 255>>,
        /// A note for the audit log that explains what you did. Required if `outcome` is `done` or
        /// `accept`.
        reason: Option<Text<1, 500>>,
    }
}

fn require_fields_of_outcome(body: &Json, violations: &mut Violations) {
    let action = body.text("outcome").and_then(IssueAction::from_text);
    if matches!(action, Some(IssueAction::Done | IssueAction::Accept))
        && body.get("reason").is_none()
    {
        violations.add(
            "/reason",
            code::REQUIRED,
            "A reason is required to close an issue.",
        );
    }

    if action == Some(IssueAction::Answer) && body.get("answer").is_none() {
        violations.add("/answer", code::REQUIRED, "An answer is required.");
    }
}

impl Command for ResolveIssue {
    const SPEC: Spec = Spec {
        name: frozen::COMMAND,
        method: Method::Post,
        route: "/v1/issues/{issueId}/resolve",
        scope: Scope::OperationsManage,
        body: IssueDecision::SCHEMA,
        body_may_be_empty: false,
    };

    const FINGERPRINT_ROUTE: Option<&'static str> = Some(frozen::ROUTE);

    fn parse(intent: &Intent) -> Result<ResolveIssue, Problem> {
        Ok(ResolveIssue {
            issue_id: intent.parameter(frozen::PARAMETER).to_owned(),
            decision: intent.parse()?,
        })
    }

    fn execute(self, tx: &mut Tx<'_>) -> Result<CommandOutput, CommandError> {
        let order_id = self.find_issue(tx)?.order_id;
        let order = order_id.map(|id| lock_order(tx, &id)).transpose()?;

        // The issue may have changed or ended while this command waited for the order's lock.
        let open = self.find_issue(tx)?;
        let resolution = self.resolution_of(&open)?;
        reject_if_shop_is_removed(tx, &open, resolution)?;

        match resolution {
            IssueResolution::Answer(answer) => self.answer(tx, &open, order, answer),
            _ => self.decide(tx, &open, order, resolution),
        }
    }
}

/// Rejects a resolution that only the inbox can carry out, if the issue's shop has been removed.
fn reject_if_shop_is_removed(
    tx: &mut Tx<'_>,
    open: &StoredIssue,
    resolution: IssueResolution,
) -> Result<(), CommandError> {
    let code = open.issue.code;
    let is_repeated = (code.is_of_inbox() || code.allows_import())
        && matches!(resolution, IssueResolution::Retry | IssueResolution::Import);
    // Closing this issue records nothing. It leaves the payment to the inbox.
    let releases_payment = code == IssueCode::PaymentAwaitingRefund;
    if !is_repeated && !releases_payment {
        return Ok(());
    }

    let shop = shop::find_including_removed(tx.db, &tx.request.tenant_id, &open.channel)?;
    if shop.is_some_and(|shop| shop.removed_at.is_some()) {
        let detail = if releases_payment {
            "This order's shop has been removed. Connect the shop again so that the payment can be \
             recorded."
        } else {
            "This order's shop has been removed. Connect the shop again, or deal with the order by \
             hand and close the issue."
        };
        return Err(not_applicable(detail).into());
    }
    Ok(())
}

impl ResolveIssue {
    /// Reads the open issue, or rejects the command.
    fn find_issue(&self, tx: &mut Tx<'_>) -> Result<StoredIssue, CommandError> {
        let tenant_id = &tx.request.tenant_id;
        if let Some(open) = issues::find_open(tx.db, tenant_id, &self.issue_id)? {
            return Ok(open);
        }

        // A dead letter is listed under the id of its operation.
        let operation_id = OperationId::from(&self.issue_id);
        if !dead_letters::includes(tx.db, tenant_id, &operation_id)? {
            return Err(not_open().into());
        }

        let operation = operation_path(&operation_id);
        let detail = format!(
            "This issue is about an undelivered message. Use POST {operation}/retry or POST \
             {operation}/resolve."
        );
        let problem = Problem {
            links: Links::default().with("deadLetter", operation),
            ..not_applicable(&detail)
        };
        Err(problem.into())
    }

    /// What the body asks for, if that applies to the issue.
    fn resolution_of(&self, open: &StoredIssue) -> Result<IssueResolution, Problem> {
        let decision = &self.decision;
        let resolution = match (decision.outcome, decision.answer) {
            (IssueAction::Again, _) => IssueResolution::Retry,
            (IssueAction::Take, _) => IssueResolution::Import,
            (IssueAction::Done, _) => IssueResolution::Close,
            (IssueAction::Accept, _) => IssueResolution::Accept,
            (IssueAction::Answer, Some(answer)) => IssueResolution::Answer(answer),
            (IssueAction::Answer, None) => return Err(not_applicable("An answer is required.")),
        };

        if let Some(objection) = open.objection_to(resolution) {
            return Err(not_applicable(objection));
        }

        let subject = decision.subject.as_deref();
        let names_other_subject = subject.is_some_and(|subject| subject != open.issue.subject);
        if decision.outcome == IssueAction::Answer && names_other_subject {
            return Err(not_applicable("The subject doesn't match this question."));
        }

        Ok(resolution)
    }

    /// Applies a resolution other than an answer, and brings the order in line with it.
    fn decide(
        self,
        tx: &mut Tx<'_>,
        open: &StoredIssue,
        order: Option<OrderRow>,
        resolution: IssueResolution,
    ) -> Result<CommandOutput, CommandError> {
        apply(tx, open, resolution)?;

        // An order that was never imported has no balance in which the money could count.
        if let Some(order) = &order
            && resolution == IssueResolution::Close
        {
            booked_by_hand::on_closed(tx.db, author(tx), order, &open.issue, open.since)?;
        }

        let (state, decision) = match resolution {
            IssueResolution::Retry => ("waiting", "retry"),
            IssueResolution::Import => ("waiting", "take"),
            IssueResolution::Accept => ("done", "accept"),
            IssueResolution::Close | IssueResolution::Answer(_) => ("done", "done"),
        };

        // An acceptance is recorded for the order, because the issue is deleted when the
        // difference ends.
        let target = match &order {
            Some(order) if resolution == IssueResolution::Accept => order.order_id.as_str(),
            _ => self.issue_id.as_str(),
        };
        let reason = self.decision.reason.as_deref();
        let reason = match &order {
            Some(order) => erase::admitted(order, reason),
            None => reason,
        };

        let request = tx.request;
        let key = open.order_key(&request.tenant_id);
        let entry = Entry {
            tenant_id: &request.tenant_id,
            decision_id: &request.operation_id,
            target,
            order: key.as_ref(),
            who: &request.client_id,
            decision,
            erp_reference: None,
            reason,
            trace_id: &request.trace_id,
            now: tx.now,
        };
        audit_log::record(tx.db, &entry)?;

        let mut output = self.output(state);
        let Some(order) = order else {
            return Ok(output);
        };
        order_check::invalidate(tx.db, &request.tenant_id, &order.order_id, tx.now)?;

        if matches!(resolution, IssueResolution::Close | IssueResolution::Accept) {
            // Closing may have added money to the order's row, so the row is read again.
            let order = lock_order(tx, &order.order_id)?;
            if follow_decision(tx, &order, &open.issue)? {
                output.order_id = Some(order.order_id);
                output.has_message = true;
            }
        }
        Ok(output)
    }

    /// Closes a question, and applies its answer to the order.
    fn answer(
        self,
        tx: &mut Tx<'_>,
        question: &StoredIssue,
        order: Option<OrderRow>,
        answer: Answer,
    ) -> Result<CommandOutput, CommandError> {
        let tenant_id = &tx.request.tenant_id;
        let reason = self.decision.reason.as_deref();

        // The work that has asked about a shop as a whole finds the answer when it runs next.
        let Some(order) = order else {
            apply(tx, question, IssueResolution::Answer(answer))?;

            let key = question.order_key(tenant_id);
            let label = Some(answer.label());
            record_decision(tx, "answer", &self.issue_id, key.as_ref(), label, reason)?;
            return Ok(self.output("done"));
        };

        let update = match questions::event_of_answer(&question.issue, answer) {
            Some(event) => Some(Update::new(tx.db, tenant_id, &order, event)?),
            None => None,
        };

        apply(tx, question, IssueResolution::Answer(answer))?;
        audit_order(tx, "answer", &order, Some(answer.label()), reason)?;

        if answer == Answer::Adopt {
            let new_number = Change {
                erp_reference: Some(&question.issue.subject),
                ..Change::default()
            };
            order::change(tx.db, tenant_id, &order, &new_number, tx.now)?;
        }

        let has_message = match update {
            Some(update) if answer == Answer::OnlyOnce => take_back(tx, &order, &update)?,
            Some(update) if question.issue.code == IssueCode::RefundMayBeDuplicate => {
                compare(tx, order.clone(), update.event().clone())?
            }
            Some(update) => {
                update.store_correction(tx.db, author(tx))?;
                paid_in_erp::store(tx.db, author(tx), &order, update.event())?;
                update.apply(tx.db, cause(tx))?
            }
            None => {
                review(tx.db, tenant_id, &order)?;
                false
            }
        };

        Ok(CommandOutput {
            order_id: Some(order.order_id),
            has_message,
            ..self.output("done")
        })
    }

    /// The result of a decision that has queued no message.
    fn output(self, state: &'static str) -> CommandOutput {
        CommandOutput {
            status: 200,
            state,
            id_field: ISSUE_ID,
            path: "/v1/issues".to_owned(),
            id: self.issue_id,
            order_id: None,
            has_message: false,
        }
    }
}

/// Stores the resolution. An issue without an order has no lock, so a colleague may have been first.
fn apply(
    tx: &mut Tx<'_>,
    open: &StoredIssue,
    resolution: IssueResolution,
) -> Result<(), CommandError> {
    let request = tx.request;
    let retention = request.retention.key_retention;

    if !issues::resolve(tx.db, &request.tenant_id, open, resolution, retention)? {
        return Err(not_open().into());
    }
    Ok(())
}

fn not_open() -> Problem {
    let detail = "This issue doesn't exist, has been closed or no longer applies.";
    Problem::new(Code::IssueNotOpen, detail)
}

fn not_applicable(detail: &str) -> Problem {
    Problem::new(Code::ResolutionNotApplicable, detail)
}

/// Brings the order in line with an issue that was just closed: its other issues follow the money
/// that is now booked by hand, and stopped goods may ship. Returns whether a message was queued.
fn follow_decision(
    tx: &mut Tx<'_>,
    order: &OrderRow,
    closed: &Issue,
) -> Result<bool, CommandError> {
    let tenant_id = &tx.request.tenant_id;
    let ledger = stored_ledger::load(tx.db, tenant_id, order)?;

    if let Some(event) = decision::chosen_by_closing(closed, &ledger) {
        let update = Update::of_ledger(tx.db, tenant_id, order, ledger, event)?;
        return Ok(update.apply(tx.db, cause(tx))?);
    }

    let erp = connectors::capabilities(tx.db, tenant_id)?;
    of_erp::update(tx.db, tenant_id, order, |issues| {
        decision::review(issues, &ledger, erp);
    })?;
    count_successor(tx, &ledger, order)
}
