//! `/desk/messages/{messageId}`: an outbox message, with the status and the error text of each
//! attempt to deliver it.
//!
//! The page shows only what the outbox stores anyway. Headers, URLs and response bodies are never
//! stored, and `erase` removes the content and the error texts.

use actix_web::HttpResponse;
use askama::Template;
use diesel::prelude::*;
use model::json;
use order_service::db::schema::{operations, outbox};
use order_service::db::{Db, DbError};
use order_service::id::{MessageId, OperationId, OrderId, TenantId};
use order_service::idempotency::operation::retained;
use order_service::on_db;
use order_service::orders::rows::order;
use order_service::outbox::attempt::{self, Attempt};
use order_service::outbox::{Kind, State};
use order_service::problem::{Code, Problem};

use super::badge::{self, Badge};
use super::display::{self, DisplayTime};
use super::layout::Layout;
use super::queries::{self, Entry};
use super::request::{DeskContext, ok, render};

#[derive(Template)]
#[template(path = "message.html")]
struct Page {
    layout: Layout,
    order: Entry,
    message_id: MessageId,
    /// Such as "Message to the ERP: the payment".
    title: String,
    status: Badge,
    /// Newest first.
    attempts: Vec<AttemptRow>,
    /// The stored JSON, indented.
    content: String,
    erased_at: Option<DisplayTime>,
}

/// One attempt to deliver the message.
struct AttemptRow {
    number: i32,
    started_at: DisplayTime,
    status: Badge,
    /// The error or the confirmation. Empty while the attempt runs, and after an erasure.
    text: String,
}

impl AttemptRow {
    fn of(attempt: Attempt) -> AttemptRow {
        AttemptRow {
            number: attempt.number,
            started_at: DisplayTime(attempt.started_at),
            status: badge::of_attempt(attempt.outcome),
            text: attempt
                .detail
                .map_or_default(|detail| display::sentence(&detail)),
        }
    }
}

/// `GET /desk/messages/{messageId}`.
pub async fn show(context: DeskContext) -> Result<HttpResponse, Problem> {
    let message_id = MessageId::from(context.parameter());
    let page = context.build_page(move |db, tenant_id, layout| {
        Ok(read(db, tenant_id, message_id, layout)?
            .as_ref()
            .map(render))
    });

    page.await?.map(ok).ok_or_else(|| {
        let detail =
            "This message doesn't exist, or it was deleted at the end of the retention period.";
        Problem::new(Code::MessageNotFound, detail)
    })
}

fn read(
    db: &mut Db,
    tenant_id: &TenantId,
    message_id: MessageId,
    layout: Layout,
) -> Result<Option<Page>, DbError> {
    let found: Option<(OperationId, OrderId, Kind, State, String)> =
        on_db!(&mut *db, |conn| outbox::table
            .filter(outbox::tenant_id.eq(tenant_id))
            .filter(outbox::message_id.eq(&message_id))
            .filter(outbox::kind.eq_any(Kind::known()))
            .select((
                outbox::operation_id,
                outbox::order_id,
                outbox::kind,
                outbox::state,
                outbox::payload
            ))
            .first(conn)
            .optional())?;
    let Some((operation_id, order_id, kind, state, payload)) = found else {
        return Ok(None);
    };

    // A message ends with its operation, even before the retention job has deleted both.
    let retained_operations: i64 = on_db!(&mut *db, |conn| operations::table
        .filter(operations::tenant_id.eq(tenant_id))
        .filter(operations::operation_id.eq(&operation_id))
        .filter(retained())
        .count()
        .get_result(conn))?;
    if retained_operations == 0 {
        return Ok(None);
    }

    let Some(row) = order::find(db, tenant_id, &order_id)? else {
        return Ok(None);
    };
    let Some(entry) = queries::entries(db, tenant_id, &[&order_id])?.remove(&order_id) else {
        return Ok(None);
    };
    let attempts = attempt::of_messages(db, tenant_id, std::slice::from_ref(&message_id))?;

    Ok(Some(Page {
        layout,
        order: entry,
        message_id,
        title: format!(
            "Message to {}: {}",
            display::receiver(kind),
            display::subject(kind)
        ),
        status: badge::of_message(state),
        attempts: attempts.into_iter().rev().map(AttemptRow::of).collect(),
        content: indented(&payload).unwrap_or(payload),
        erased_at: row.erased_at.map(DisplayTime),
    }))
}

/// The JSON text with one field in each line. `None` if it is not JSON.
fn indented(payload: &str) -> Option<String> {
    let parsed = json::parse(payload.as_bytes()).ok()?;
    serde_json::to_string_pretty(&parsed).ok()
}
