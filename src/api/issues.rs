//! Issues that need an operator: one list, and the command that resolves one issue.

use std::collections::HashMap;
use std::sync::Arc;

use actix_web::HttpResponse;
use actix_web::web::Data;
use diesel::prelude::*;
use model::order::Order;
use serde::Serialize;
use serde_json::{Value, json};
use utoipa::ToSchema;

use super::annotations::errors::error_responses;
use super::annotations::examples::{
    OPERATION_ID, OPERATION_PATH, ORDER_ID, ORDER_PATH, TIMESTAMP, command_result,
};
use super::annotations::headers::IdempotencyHeaders;
use super::annotations::schemas::{self, SchemaFn, command_schemas, open_enum_or_null};
use super::http::error::ApiError;
use super::http::idempotent::{CommandResponse, Idempotent};
use super::http::page::{self, Query, query_parameters};
use super::http::reader::{Reader, json_response, to_json};
use super::state::AppState;
use crate::access::api_key::{Principal, Scope};
use crate::commands::resolve_issue::{ISSUE_ID, ResolveIssue};
use crate::connections::connection::outcome::Outcome;
use crate::db::schema::orders;
use crate::db::{self, Cursor, Db, DbError, Unprepared};
use crate::id::{OrderId, TenantId};
use crate::idempotency::response::operation_path;
use crate::issues::dead_letters::DeadLetter;
use crate::issues::{self, OpenIssue, StoredIssue};
use crate::on_db;
use crate::orders::rows::order::excerpt::excerpt;
use crate::orders::rows::order::{self, order_path};
use crate::problem::Links;

/// List issues
///
/// Lists everything that needs an operator's attention, newest first. An order can have several
/// issues.
///
/// If an issue has an `operationId`, either the service has stopped trying to deliver a message (a
/// dead letter) or the ERP has rejected an order. To close the issue, retry or resolve that
/// operation. If the order was rejected, you can also replace or cancel it.
///
/// Retrying is safe if `unknownSince` is `null`. Otherwise, the message may already have arrived,
/// so check the receiving system before you retry.
///
/// Resolve all other issues with `POST /v1/issues/{issueId}/resolve`.
///
/// To see the customer's name and the old and new values of a changed order, your API key also
/// needs the `orders:read` scope.
#[utoipa::path(
    get,
    path = "/v1/issues",
    operation_id = "issuesList",
    tag = "operator",
    params(Paging),
    responses((status = 200, description = "A page of issues.", body = Page, example = page_example), ListIssuesErrors),
    security(("apiKey" = ["operations:read"])),
)]
pub(crate) async fn list_issues(reader: Reader) -> Result<HttpResponse, ApiError> {
    reader.require(Scope::OperationsRead)?;
    let query = Query::parse(&reader.request, Paging::ALL).validate()?;

    let caller = Arc::clone(&reader.caller);
    let page = reader.query(move |db, tenant_id| {
        let page = db.snapshot(|db| read_page(db, tenant_id, &caller, &query))?;
        Ok(to_json(&page))
    });
    Ok(json_response(page.await?))
}

/// Resolve an issue
///
/// Resolves a single issue. The order's other issues stay open. If the issue has an `operationId`,
/// retry or resolve that operation instead.
///
/// - `again`: process the event again after you've fixed the cause.
/// - `take`: import the order as it appears in the shop. Use this if the service couldn't tell
///   whether the customer completed the purchase.
/// - `done`: close an issue that you've handled manually.
/// - `accept`: accept a difference between the order and the ERP, and close its issue.
/// - `answer`: choose one of the issue's `answers`. If the issue asks a question, this is the only
///   way to close it.
#[utoipa::path(
    post,
    path = "/v1/issues/{issueId}/resolve",
    operation_id = "issuesResolve",
    tag = "operator",
    params(("issueId" = String, Path, description = "The `issueId` from `GET /v1/issues`."), IdempotencyHeaders),
    request_body(
        content = ResolveIssue,
        examples(
            ("1-done" = (
                summary = "Done",
                value = json!({"outcome": "done", "reason": "Booked in the ERP as credit note 2026-118."}),
            )),
            ("2-again" = (summary = "Again", value = json!({"outcome": "again"}))),
            ("3-take" = (summary = "Take", value = json!({"outcome": "take"}))),
            ("4-answer" = (summary = "Answer", value = json!({"outcome": "answer", "answer": "bank"}))),
        ),
    ),
    responses(
        (
            status = 200,
            description = "Decision recorded.",
            body = IssueResolved,
            example = json!(command_result("done", ISSUE_ID, EXAMPLE_ID, "/v1/issues")),
        ),
        ResolveIssueErrors,
    ),
    security(("apiKey" = ["operations:manage"])),
)]
pub(crate) async fn resolve_issue(
    app: Data<AppState>,
    request: Idempotent<ResolveIssue>,
) -> Result<CommandResponse, ApiError> {
    request.submit(&app).await
}

command_schemas! {
    ResolveIssue => IssueResolved(ISSUE_ID);
}

error_responses! {
    ListIssuesErrors = Read + [Forbidden, InvalidParameter];
    ResolveIssueErrors = Command + [IssueNotOpen, ResolutionNotApplicable];
}

query_parameters! {
    Paging = [page::LIMIT, page::CURSOR]
}

/// Something that needs an operator's attention.
#[derive(Default, Serialize, ToSchema)]
#[serde(rename_all = "camelCase")]
#[schema(as = Issue)]
struct View {
    /// The issue ID.
    issue_id: String,
    /// The issue code, such as `order_rejected` or `order_changed`. For the full list, run
    /// `order-service docs reference/issues.md`. Later versions may add codes.
    code: &'static str,
    /// When the issue was raised.
    #[schema(format = DateTime)]
    since: String,
    /// What happened and what to do next. If a message couldn't be delivered, this is the reason
    /// that the receiver gave, if any.
    detail: String,
    /// The allowed values of `answer`. Empty unless the issue is a question, or offers to record
    /// a payment.
    answers: Vec<&'static str>,
    /// The order ID, or `null` if the service has no such order.
    #[schema(required)]
    order_id: Option<String>,
    /// The permanent reference under which the ERP stores the order, or `null` if there's no
    /// `orderId`.
    #[schema(required)]
    reference: Option<String>,
    /// The channel of the order or the shop. Empty if the issue is about the ERP connection.
    channel: String,
    /// The shop's order ID, or `null` if there is none.
    #[schema(required)]
    external_order_id: Option<String>,
    /// The shop's customer-facing order number, or `null` if unknown.
    #[schema(required)]
    external_order_number: Option<String>,
    /// The customer's name, if it was recorded with the issue. Requires the `orders:read` scope.
    #[schema(required)]
    customer: Option<String>,
    /// The order total, such as `38.93 EUR`, if it was recorded with the issue.
    #[schema(required)]
    amount: Option<String>,
    /// The order's URL in the shop's admin area, if it was recorded with the issue.
    #[schema(required)]
    shop_link: Option<String>,
    /// The operation to retry or resolve. It's `null` unless the issue is about a rejected order or
    /// a message that the service has stopped retrying (a dead letter).
    #[schema(required)]
    operation_id: Option<String>,
    /// The type of message that the operation in `operationId` delivers, such as `order.created`.
    /// Emails have the type `message.requested`.
    #[schema(required)]
    kind: Option<&'static str>,
    #[schema(required, schema_with = OUTCOME)]
    last_outcome: Option<&'static str>,
    /// When the message's outcome became unknown. `null` if the receiver definitely doesn't have
    /// the message, or if there's no message.
    #[schema(format = DateTime, required)]
    unknown_since: Option<String>,
    #[schema(schema_with = LINKS)]
    links: Links,
}

const OUTCOME: SchemaFn = || {
    open_enum_or_null(
        Outcome::TEXTS,
        "The outcome of the message's last attempt, or `null` if there was none.",
    )
};
const LINKS: SchemaFn = || {
    let doc = "Absolute paths of related resources. Includes `operation` if the issue has an \
               `operationId`, and `resolve` otherwise. Also includes `order` if the issue has an \
               `orderId`.";
    schemas::links(&[]).description(Some(doc))
};

/// A page of issues, newest first.
#[derive(Serialize, ToSchema)]
#[serde(rename_all = "camelCase")]
#[schema(as = IssuePage)]
struct Page {
    /// The issues. A page can contain fewer than `limit` issues if their orders are very large.
    issues: Vec<View>,
    /// The cursor for the next page, or `null` if this is the last page.
    #[schema(required)]
    next_cursor: Option<String>,
}

fn read_page(
    db: &mut Db,
    tenant_id: &TenantId,
    caller: &Principal,
    query: &Query,
) -> Result<Page, DbError> {
    let cursor = query.cursor();
    let after = cursor
        .as_ref()
        .map(|cursor| (cursor.created_at, cursor.id.as_str()));
    let mut found = issues::list(db, tenant_id, after, query.limit() + 1)?;

    // The names are read from the orders' documents, so very large orders make the page shorter.
    let fit = issues::fitting(db, tenant_id, &found)?.max(1);
    let limit = i64::try_from(fit).unwrap_or(i64::MAX).min(query.limit());
    let next_cursor = Cursor::cut(&mut found, limit, cursor_of);

    if !caller.has_scope(Scope::OrdersRead) {
        for issue in &mut found {
            if let OpenIssue::Stored(stored) = issue {
                stored.hide_customer();
            }
        }
    }

    let order_ids: Vec<&OrderId> = found.iter().filter_map(OpenIssue::order_id).collect();
    let names = names(db, tenant_id, &order_ids)?;

    Ok(Page {
        issues: found.into_iter().map(|one| view(one, &names)).collect(),
        next_cursor: next_cursor.as_ref().map(Cursor::encode),
    })
}

fn cursor_of(issue: &OpenIssue) -> Cursor {
    let (created_at, id) = issue.position();
    Cursor {
        created_at,
        id: id.to_owned(),
    }
}

/// What an order is called in the ERP and in the shop.
struct OrderNames {
    reference: String,
    channel: String,
    external_order_id: Option<String>,
    external_order_number: Option<String>,
}

/// Loads the names of orders, by order id.
fn names(
    db: &mut Db,
    tenant_id: &TenantId,
    ids: &[&OrderId],
) -> Result<HashMap<OrderId, OrderNames>, DbError> {
    type Row = (OrderId, String, String, Option<String>, String);

    let excerpt = excerpt(db);
    let rows: Vec<Row> = on_db!(db, |conn| Unprepared(
        orders::table
            .filter(orders::tenant_id.eq(tenant_id))
            .filter(orders::order_id.eq_any(ids))
            .select((
                orders::order_id,
                orders::reference,
                orders::channel,
                orders::external_order_id,
                excerpt,
            ))
    )
    .load(conn))?;

    let mut by_order = HashMap::new();
    for (order_id, reference, channel, external_order_id, document) in rows {
        let names = OrderNames {
            reference,
            channel,
            external_order_id,
            external_order_number: order::read::<Order>(&document)?.external_order_number,
        };
        by_order.insert(order_id, names);
    }
    Ok(by_order)
}

fn view(issue: OpenIssue, names: &HashMap<OrderId, OrderNames>) -> View {
    let order = issue.order_id().and_then(|id| names.get_key_value(id));
    let view = match issue {
        OpenIssue::DeadLetter(dead_letter) => view_of_dead_letter(dead_letter),
        OpenIssue::Stored(stored) => view_of_stored(stored),
    };

    let Some((order_id, names)) = order else {
        return view;
    };
    let number = names.external_order_number.clone();
    View {
        order_id: Some(order_id.to_string()),
        reference: Some(names.reference.clone()),
        channel: names.channel.clone(),
        external_order_id: names.external_order_id.clone(),
        external_order_number: view.external_order_number.or(number),
        links: view.links.with("order", order_path(order_id)),
        ..view
    }
}

fn view_of_dead_letter(dead_letter: DeadLetter) -> View {
    View {
        issue_id: dead_letter.operation_id.to_string(),
        code: dead_letter.code().as_str(),
        since: db::rfc3339(dead_letter.since),
        detail: dead_letter.detail,
        links: Links::default().with("operation", operation_path(&dead_letter.operation_id)),
        operation_id: Some(dead_letter.operation_id.into()),
        kind: Some(dead_letter.kind.as_str()),
        last_outcome: dead_letter.last_outcome.map(Outcome::as_str),
        unknown_since: dead_letter.unknown_since.map(db::rfc3339),
        ..View::default()
    }
}

fn view_of_stored(stored: StoredIssue) -> View {
    let code = stored.issue.code;
    let resolve_path = format!("/v1/issues/{}/resolve", stored.issue_id);

    View {
        issue_id: stored.issue_id,
        code: code.as_str(),
        since: db::rfc3339(stored.since),
        detail: stored.issue.text(),
        answers: stored
            .issue
            .answers()
            .iter()
            .map(|one| one.as_str())
            .collect(),
        channel: stored.channel,
        external_order_id: stored.external_order_id,
        external_order_number: stored.summary.number,
        customer: stored.summary.customer,
        amount: stored.summary.amount,
        shop_link: stored.summary.link,
        links: Links::default().with("resolve", resolve_path),
        ..View::default()
    }
}

const EXAMPLE_ID: &str = "iss_019adb5a34c27f10b6c9f1b0d5a1e9c4";

fn page_example() -> Value {
    let refund = json!({
        "issueId": EXAMPLE_ID,
        "code": "refund_not_sent",
        "since": TIMESTAMP,
        "detail": "The shop has a refund (5.00 EUR) that was not sent to the ERP. Book the refund in the ERP by hand, unless the ERP already has it.",
        "answers": [],
        "orderId": ORDER_ID,
        "reference": "web/1042",
        "channel": "web",
        "externalOrderId": "1042",
        "externalOrderNumber": "2026-1042",
        "customer": "Jana Vzorová",
        "amount": "38.93 EUR",
        "shopLink": "https://shop.example/wp-admin/post.php?post=1042&action=edit",
        "operationId": null,
        "kind": null,
        "lastOutcome": null,
        "unknownSince": null,
        "links": { "resolve": format!("/v1/issues/{EXAMPLE_ID}/resolve"), "order": ORDER_PATH },
    });
    let rejected_order = json!({
        "issueId": OPERATION_ID,
        "code": "order_rejected",
        "since": TIMESTAMP,
        "detail": "there is no product ABC",
        "answers": [],
        "orderId": ORDER_ID,
        "reference": "web/1042",
        "channel": "web",
        "externalOrderId": "1042",
        "externalOrderNumber": "2026-1042",
        "customer": null,
        "amount": null,
        "shopLink": null,
        "operationId": OPERATION_ID,
        "kind": "order.created",
        "lastOutcome": Outcome::Rejected.as_str(),
        "unknownSince": null,
        "links": { "operation": OPERATION_PATH, "order": ORDER_PATH },
    });

    json!({ "issues": [refund, rejected_order], "nextCursor": null })
}
