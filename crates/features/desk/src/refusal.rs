//! Leads from a form back to its page, with the form's input. If the form was refused, the page says
//! why and that nothing has happened.

use actix_web::HttpResponse;
use actix_web::http::StatusCode;
use order_service::problem::{Code, Problem, Retry};
use percent_encoding::percent_decode_str;

use super::request::{DeskContext, desk_path, fields_of, problem_page, redirect};
use super::typed::SentForm;
use super::{address, connections, issues, mapping, message, new_product, order};

/// The value of the parameter `done` after a form that was sent without a session.
pub const EXPIRED: &str = "expired";

/// Why such a form was refused.
pub const SESSION_ENDED: &str =
    "Your session had ended when you sent the form. Check it, and send it again.";

/// `POST /desk/back`: the Back button of a page that asks for a confirmation.
pub async fn go_back(form: DeskContext) -> Result<HttpResponse, Problem> {
    let back = desk_path(form.field("back")).to_owned();
    let page = show_again(form, &back, None).await;
    Ok(page.unwrap_or_else(|| redirect(&back)))
}

/// The response to a form that has failed.
pub async fn respond(form: DeskContext, mut problem: Problem) -> HttpResponse {
    let request = form.request.clone();
    let back = desk_path(form.field("back")).to_owned();
    if let Some(reason) = reason_for_clerks(problem.code) {
        reason.clone_into(&mut problem.detail);
    }

    // After any other failure, the form or a part of it may have taken effect.
    let entry = problem.code.entry();
    let is_refused =
        matches!(entry.status, 400 | 404 | 409 | 412 | 422) && entry.retry != Retry::SameKey;
    if is_refused && let Some(mut page) = show_again(form, &back, Some(&problem.detail)).await {
        *page.status_mut() = StatusCode::from_u16(entry.status).unwrap_or(StatusCode::BAD_REQUEST);
        return page;
    }
    problem_page(&request, &problem, &back)
}

/// The API's explanation of these errors is for programmers.
fn reason_for_clerks(code: Code) -> Option<&'static str> {
    match code {
        Code::OperationNotUnresolved | Code::IssueNotOpen => {
            Some("This issue has been resolved or retried since you opened the page.")
        }
        Code::DuplicatePayment => Some(
            "This order already has a payment with this reference. If this is another payment, \
             enter its own reference.",
        ),
        Code::DuplicateReversal => Some(
            "This order already has a reversal with this number. If this is another reversal, \
             enter its own number.",
        ),
        Code::IdempotencyKeyConflict => Some(
            "You've already sent this form with other values. Check what that has done before you \
             try again.",
        ),
        _ => None,
    }
}

/// Renders the page at `back` as it is now. `None` if there is no such page with forms.
async fn show_again(form: DeskContext, back: &str, refusal: Option<&str>) -> Option<HttpResponse> {
    let (path, query) = back.split_once('?').unwrap_or((back, ""));
    let segments: Vec<&str> = path.split('/').skip(2).collect();
    let id = percent_decode_str(segments.get(1).unwrap_or(&"")).decode_utf8_lossy();

    let context = DeskContext {
        here: back.to_owned(),
        parameter: id.into_owned(),
        fields: fields_of(query.as_bytes()).ok()?,
        refusal: refusal.map(str::to_owned),
        sent: SentForm(form.fields),
        ..form
    };
    let page = match segments[..] {
        ["orders", _, "address"] => address::edit(context).await,
        ["orders", _, ..] => order::show(context).await,
        ["issues"] => issues::show(context).await,
        ["messages", _] => message::show(context).await,
        ["connections"] => connections::show(context).await,
        ["mappings"] => mapping::list(context).await,
        ["mappings", "edit"] => mapping::edit(context).await,
        ["products", "new"] => new_product::show(context).await,
        _ => return None,
    };
    page.ok()
}
