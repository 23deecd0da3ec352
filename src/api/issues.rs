//! Issues that need an operator: undeliverable messages, and shop events that could not be applied.

use std::collections::HashMap;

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
use super::annotations::schemas::{self, SchemaFn, command_schemas, open_enum, open_enum_or_null};
use super::http::error::ApiError;
use super::http::idempotent::{CommandResponse, Idempotent};
use super::http::page::{self, Query, query_parameters};
use super::http::reader::{Reader, json_response, to_json};
use super::state::AppState;
use crate::commands::resolve_issue::ResolveIssue;
use crate::db::schema::orders;
use crate::db::{self, Cursor, Db, DbError, Unprepared};
use crate::id::{OrderId, TenantId};
use crate::idempotency::response::operation_path;
use crate::issues::dead_letters::{DeadLetter, Reason};
use crate::issues::{self, Issue, ShopIssues};
use crate::on_db;
use crate::problem::Links;
use crate::store::connection::outcome::Outcome;
use crate::store::order::excerpt::{excerpt, fitting};
use crate::store::order::{self, order_path};

/// List the issues
///
/// Lists, newest first, everything that will not proceed without an operator. Both lists are paged
/// together, so either can be empty on a page.
///
/// - `stuck`: dead letters, whose operation is `unresolved`, and orders that the ERP rejected. Retry
///   or resolve the operation; a rejected order can also be replaced or cancelled. A retry is safe
///   if `unknownSince` is `null`. Otherwise check the receiver first.
/// - `deliveries`: all other issues, such as a shop's webhook event that could not be applied, a
///   difference from the ERP, or a question. Resolve them with `POST /v1/issues/{issueId}/resolve`.
#[utoipa::path(
    get,
    path = "/v1/issues",
    operation_id = "issuesList",
    tag = "issues",
    params(Paging),
    responses((status = 200, description = "A page of issues.", body = Page, example = page_example), ListIssuesErrors),
    security(("apiKey" = ["operations:read"])),
)]
pub async fn list_issues(reader: Reader) -> Result<HttpResponse, ApiError> {
    reader.require("operations:read")?;
    let query = Query::parse(&reader.request, Paging::ALL).validate()?;
    let page = reader.query(move |db, tenant_id| {
        Ok(to_json(
            &db.snapshot(|db| read_page(db, tenant_id, &query))?,
        ))
    });
    Ok(json_response(page.await?))
}

/// Resolve an issue
///
/// Resolves an entry of `deliveries` in `GET /v1/issues`. For an entry of `stuck`, retry or resolve
/// its operation instead.
///
/// - `again`: process the event again, after fixing the cause.
/// - `take`: create the order as the shop has it, when it was unclear whether the purchase was
///   completed.
/// - `done`: close the issue, because it was handled manually.
/// - `accept`: accept the order's differences from the ERP.
/// - `answer`: answer one of the entry's `questions`. Nothing else closes a question.
#[utoipa::path(
    post,
    path = "/v1/issues/{issueId}/resolve",
    operation_id = "issuesResolve",
    tag = "issues",
    params(("issueId" = String, Path, description = "The entry's `deliveryId` in `GET /v1/issues`."), IdempotencyHeaders),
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
            body = ShopIssueResolved,
            example = json!(command_result("done", "deliveryId", EXAMPLE_ID, "/v1/issues")),
        ),
        ResolveIssueErrors,
    ),
    security(("apiKey" = ["operations:manage"])),
)]
pub async fn resolve_issue(
    app: Data<AppState>,
    request: Idempotent<ResolveIssue>,
) -> Result<CommandResponse, ApiError> {
    request.submit(&app).await
}

command_schemas! {
    ResolveIssue => ShopIssueResolved("deliveryId");
}

error_responses! {
    ListIssuesErrors = Read + [Forbidden, InvalidParameter];
    ResolveIssueErrors = Command + [DeliveryNotStuck];
}

query_parameters! {
    Paging = [page::LIMIT, page::CURSOR]
}

/// An outbox message that needs attention.
#[derive(Serialize, ToSchema)]
#[serde(rename_all = "camelCase")]
#[schema(as = DeadLetter)]
struct View {
    /// When it started to need attention.
    #[schema(format = DateTime)]
    since: String,
    #[schema(schema_with = REASON)]
    reason: &'static str,
    /// The issue code, such as `order_rejected` or `outcome_unknown`. More may be added.
    code: &'static str,
    /// The order id.
    order_id: String,
    /// The permanent reference under which the ERP stores the order.
    reference: String,
    /// The shop's customer-facing order number, if it sent one.
    #[schema(required)]
    external_order_number: Option<String>,
    /// The operation to retry or to resolve.
    operation_id: String,
    /// The message type, such as `order.created`. `message.requested` is an email.
    kind: &'static str,
    #[schema(required, schema_with = OUTCOME)]
    last_outcome: Option<&'static str>,
    /// A human-readable reason, quoting the receiver if it gave one.
    detail: String,
    /// Since when the outcome is unknown, or `null` if the receiver certainly does not have the
    /// message.
    #[schema(format = DateTime, required)]
    unknown_since: Option<String>,
    #[schema(schema_with = LINKS)]
    links: Links,
}

/// A shop's webhook event that needs attention.
#[derive(Serialize, ToSchema)]
#[serde(rename_all = "camelCase")]
#[schema(as = ShopIssue)]
struct ShopEventView {
    /// When it started to need attention.
    #[schema(format = DateTime)]
    since: String,
    /// The id of the issue, which is the `issueId` of `POST /v1/issues/{issueId}/resolve`.
    delivery_id: String,
    /// The code of the order's most important issue, such as `order_changed`. More may be added.
    /// `docs/reference/issues.md` lists the codes.
    code: &'static str,
    /// The channel of the shop.
    channel: String,
    /// The shop's order id, or `null` if the event has none.
    #[schema(required)]
    external_order_id: Option<String>,
    /// The order id, or `null` if the service has no such order.
    #[schema(required)]
    order_id: Option<String>,
    /// What happened, and what to do now.
    detail: String,
    /// The shop's customer-facing order number, or `null` if unknown.
    #[schema(required)]
    external_order_number: Option<String>,
    /// The customer's name.
    #[schema(required)]
    customer: Option<String>,
    /// The order total, such as `38.93 EUR`.
    #[schema(required)]
    amount: Option<String>,
    /// The URL of the order in the shop's admin.
    #[schema(required)]
    shop_link: Option<String>,
    /// What the service asks about the order. Usually empty.
    questions: Vec<QuestionView>,
}

/// Something that the service cannot know, and asks an operator.
#[derive(Serialize, ToSchema)]
#[schema(as = Question)]
struct QuestionView {
    /// The issue code, such as `refund_return_unknown`. More may be added.
    code: &'static str,
    /// What the question is about, such as a refund id. It tells questions with one code apart.
    subject: String,
    /// The question.
    detail: String,
    /// The possible values of `answer`.
    answers: Vec<&'static str>,
}

impl QuestionView {
    fn of(question: &Issue) -> QuestionView {
        let answers = question.code.answers().iter();
        QuestionView {
            code: question.code.as_str(),
            subject: question.subject.clone(),
            detail: question.text(),
            answers: answers.map(|answer| answer.as_str()).collect(),
        }
    }
}

const REASON: SchemaFn = || {
    let doc = "`refused`: the ERP rejected the order. `unresolved`: the outcome is unknown, or retries have stopped.";
    open_enum(Reason::TEXTS, doc)
};
const OUTCOME: SchemaFn = || {
    open_enum_or_null(
        Outcome::TEXTS,
        "The outcome of the last attempt, or `null` if there was none.",
    )
};
const LINKS: SchemaFn = || schemas::links(&["operation", "order"]);

/// A page of issues, newest first.
#[derive(Serialize, ToSchema)]
#[serde(rename_all = "camelCase")]
#[schema(as = IssuePage)]
struct Page {
    /// Dead letters and rejected orders. A page has fewer than `limit` if their orders are very large.
    stuck: Vec<View>,
    /// The cursor of the next page, or `null` on the last.
    #[schema(required)]
    next_cursor: Option<String>,
    /// All other issues. They count towards `limit` too.
    deliveries: Vec<ShopEventView>,
}

fn read_page(db: &mut Db, tenant_id: &TenantId, query: &Query) -> Result<Page, DbError> {
    let cursor = query.cursor();
    let after = cursor
        .as_ref()
        .map(|cursor| (cursor.created_at, cursor.id.as_str()));
    let mut entries = issues::list(db, tenant_id, after, query.limit() + 1)?;
    let (messages, _) = issues::split(entries.clone());
    let ids: Vec<&OrderId> = messages.iter().map(|message| &message.order_id).collect();
    let fit = fitting(db, tenant_id, &ids)?.max(1).min(ids.len());
    let names = names(db, tenant_id, &ids[..fit])?;

    let all_orders_fit = fit == ids.len();
    let limit = if all_orders_fit {
        query.limit()
    } else {
        i64::try_from(fit).unwrap_or(query.limit())
    };
    let cursor_of = |entry: &issues::OpenIssue| {
        let (created_at, id) = entry.position();
        Cursor {
            created_at,
            id: id.to_owned(),
        }
    };
    let next_cursor = Cursor::cut(&mut entries, limit, cursor_of)
        .as_ref()
        .map(Cursor::encode);
    let (messages, shop_entries) = issues::split(entries);
    let stuck = messages
        .into_iter()
        .map(|message| view(&names, message))
        .collect();
    Ok(Page {
        stuck,
        next_cursor,
        deliveries: shop_entries.into_iter().map(view_shop_event).collect(),
    })
}

fn view_shop_event(entry: ShopIssues) -> ShopEventView {
    ShopEventView {
        since: db::rfc3339(entry.since),
        code: entry.code().as_str(),
        detail: entry.text(),
        questions: entry.questions().map(QuestionView::of).collect(),
        delivery_id: entry.issue_id,
        channel: entry.channel,
        external_order_id: entry.external_order_id,
        order_id: entry.order_id.map(String::from),
        external_order_number: entry.summary.number,
        customer: entry.summary.customer,
        amount: entry.summary.amount,
        shop_link: entry.summary.link,
    }
}

/// An order's ERP reference and its customer-facing number.
type Names = (String, Option<String>);

/// Loads the [`Names`] of orders, by order id.
fn names(
    db: &mut Db,
    tenant_id: &TenantId,
    ids: &[&OrderId],
) -> Result<HashMap<OrderId, Names>, DbError> {
    let excerpt = excerpt(db);
    let found: Vec<(OrderId, String, String)> = on_db!(db, conn => Unprepared(orders::table
        .filter(orders::tenant_id.eq(tenant_id))
        .filter(orders::order_id.eq_any(ids))
        .select((orders::order_id, orders::reference, excerpt)))
        .load(conn))?;
    let named = found.into_iter().map(|(order_id, reference, document)| {
        Ok((
            order_id,
            (
                reference,
                order::read::<Order>(&document)?.external_order_number,
            ),
        ))
    });
    named.collect()
}

fn view(names: &HashMap<OrderId, Names>, dead_letter: DeadLetter) -> View {
    let (reference, external_order_number) = names
        .get(&dead_letter.order_id)
        .cloned()
        .unwrap_or_default();
    let links = Links::default()
        .with("operation", operation_path(&dead_letter.operation_id))
        .with("order", order_path(&dead_letter.order_id));
    View {
        since: db::rfc3339(dead_letter.since),
        reason: dead_letter.reason.as_str(),
        code: dead_letter.code().as_str(),
        order_id: dead_letter.order_id.into(),
        reference,
        external_order_number,
        operation_id: dead_letter.operation_id,
        kind: dead_letter.kind.as_str(),
        last_outcome: dead_letter.last_outcome.map(Outcome::as_str),
        detail: dead_letter.detail,
        unknown_since: dead_letter.unknown_since.map(db::rfc3339),
        links,
    }
}

const EXAMPLE_ID: &str = "dlv_019adb5a34c27f10b6c9f1b0d5a1e9c4";

fn page_example() -> Value {
    json!({
        "stuck": [{
            "since": TIMESTAMP,
            "reason": "refused",
            "code": "order_rejected",
            "orderId": ORDER_ID,
            "reference": "web/1042",
            "externalOrderNumber": "2026-1042",
            "operationId": OPERATION_ID,
            "kind": "order.created",
            "lastOutcome": "refused",
            "detail": "there is no product ABC",
            "unknownSince": null,
            "links": { "operation": OPERATION_PATH, "order": ORDER_PATH },
        }],
        "nextCursor": null,
        "deliveries": [{
            "since": TIMESTAMP,
            "deliveryId": EXAMPLE_ID,
            "code": "refund_not_sent",
            "channel": "woocommerce/sk",
            "externalOrderId": "1042",
            "orderId": ORDER_ID,
            "detail": "The shop has a refund (5.00 EUR) that was not sent. Book it in the ERP by hand, unless the ERP has it.",
            "externalOrderNumber": "2026-1042",
            "customer": "Jana Vzorová",
            "amount": "38.93 EUR",
            "shopLink": "https://shop.example/wp-admin/post.php?post=1042&action=edit",
            "questions": [],
        }],
    })
}
