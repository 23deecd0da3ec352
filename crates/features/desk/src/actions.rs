//! The forms that decide about one issue or one order.

use actix_web::HttpResponse;
use model::order::id::ORDER_ID;
use order_service::commands::Command;
use order_service::commands::cancel_order::CancelOrder;
use order_service::commands::correct_answer::CorrectAnswer;
use order_service::commands::retry_operation::RetryOperation;
use order_service::commands::return_refund::{REFUND_ID, RecordReturn};
use order_service::id::OperationId;
use order_service::issues::dead_letters;
use order_service::problem::{Code, Problem};

use super::command::Decision;
use super::issues::dead_letter_view::{self, DeadLetterView};
use super::issues::retry_safety::RetrySafety;
use super::request::DeskContext;
use super::{command, queries};

/// `POST /desk/operations/{operationId}/retry`. A retry that could create a duplicate needs a
/// confirmation and a reason.
pub async fn retry(context: DeskContext) -> Result<HttpResponse, Problem> {
    context.who.require(RetryOperation::SPEC.scope)?;
    let since = context.field("since");
    if since.is_empty() {
        return Err(Problem::new(
            Code::MalformedRequest,
            "The form doesn't identify the attempt to retry.",
        ));
    }
    // The command rejects a form that is about an earlier attempt.
    let issue = find_dead_letter(&context)
        .await?
        .filter(|issue| issue.seen_at() == since);
    match issue.map(|issue| issue.safety) {
        Some(safety) if safety.needs_confirmation() => require_confirmation(&context)?,
        Some(RetrySafety::OrderFirst) => {
            return Err(Problem::new(
                Code::OrderClosed,
                RetrySafety::OrderFirst.text(),
            ));
        }
        _ => {}
    }
    let operation_id = OperationId::from(context.parameter());
    let retry = Decision::retry(&context, &operation_id, since);
    retry.submit(&context, context.field("key")).await?;
    Ok(context.back("retry"))
}

/// The open issue of the operation in the path.
async fn find_dead_letter(context: &DeskContext) -> Result<Option<DeadLetterView>, Problem> {
    let operation_id = OperationId::from(context.parameter());
    let gateways = context.gateways();
    let found = context.read(move |db, tenant_id| {
        let Some(order_id) = queries::order_of_operation(db, tenant_id, &operation_id)? else {
            return Ok(None);
        };
        let mut found = dead_letters::of_order(db, tenant_id, &order_id)?;
        found.retain(|dead_letter| dead_letter.operation_id == operation_id);
        Ok(dead_letter_view::read(db, tenant_id, found, &gateways)?.pop())
    });
    found.await
}

fn require_confirmation(context: &DeskContext) -> Result<(), Problem> {
    if context.field("confirmed") == "yes" && !context.field("reason").is_empty() {
        return Ok(());
    }
    let detail = "This could create a duplicate. Confirm that you've checked, and enter a reason.";
    Err(Problem::new(Code::InvalidRequest, detail))
}

/// `POST /desk/operations/{operationId}/resolve`.
pub async fn resolve(context: DeskContext) -> Result<HttpResponse, Problem> {
    let operation_id = OperationId::from(context.parameter());
    let decision = Decision::resolve(&context, &operation_id, context.field("outcome"));
    decision.submit(&context, context.field("key")).await?;
    Ok(context.back("resolve"))
}

/// `POST /desk/issues/{issueId}/resolve`. An import needs a confirmation and a reason, because
/// the order may have been entered in the ERP by hand.
pub async fn resolve_issue(context: DeskContext) -> Result<HttpResponse, Problem> {
    let outcome = context.field("outcome");
    if outcome == "take" {
        require_confirmation(&context)?;
    }
    let seen = context.field("seen");
    let decision = Decision::resolve_issue(&context, context.parameter(), outcome, seen);
    decision.submit(&context, context.field("key")).await?;
    Ok(
        context.back(if matches!(outcome, "done" | "accept" | "answer") {
            "resolve"
        } else {
            "recheck"
        }),
    )
}

/// `POST /desk/orders/{orderId}/cancel`.
pub async fn cancel(context: DeskContext) -> Result<HttpResponse, Problem> {
    let body = command::object(&[("reason", context.field("reason"))]);
    let request = command::request(Some((ORDER_ID, context.parameter())), body);
    command::submit_as_seen::<CancelOrder>(&context, request).await?;
    Ok(context.back("cancel"))
}

/// `POST /desk/refunds/{refundId}/return`.
pub async fn record_return(context: DeskContext) -> Result<HttpResponse, Problem> {
    let body = command::object(&[("returnedVia", context.field("returnedVia"))]);
    let request = command::request(Some((REFUND_ID, context.parameter())), body);
    command::submit_as_seen::<RecordReturn>(&context, request).await?;
    Ok(context.back("money"))
}

/// `POST /desk/orders/{orderId}/answer`.
pub async fn correct_answer(context: DeskContext) -> Result<HttpResponse, Problem> {
    let body = command::object(&["refund", "answer"].map(|name| (name, context.field(name))));
    let request = command::request(Some((ORDER_ID, context.parameter())), body);
    command::submit_as_seen::<CorrectAnswer>(&context, request).await?;
    Ok(context.back("money"))
}
