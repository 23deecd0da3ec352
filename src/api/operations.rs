//! `GET /v1/operations/{operationId}` and `GET /v1/operations`: how far a command has come, for the client that waits and
//! for people on duty.

use std::time::Duration;

use actix_web::HttpResponse;
use actix_web::http::header::RETRY_AFTER;
use diesel::dsl::sql;
use diesel::prelude::*;
use diesel::sql_types::Bool;
use serde::Serialize;
use utoipa::ToSchema;

use super::document::headers::RequestHeader;
use super::document::schemas::{self, Shown, one_of};
use super::page::{self, Parameter, Query, Values, narrow};
use super::prefer;
use super::read::{Access, Read, Reader, ok, written};
use crate::commands::send_message::message_path;
use crate::db::schema::operations;
use crate::db::{self, Cursor, Db, DbError, PlannedAnew};
use crate::idempotency::claim;
use crate::idempotency::operation::{Status, remembered};
use crate::idempotency::response::operation_path;
use crate::order::rows::order_path;
use crate::outbox::stuck::UNRESOLVED;
use crate::problem::{Code, Links, Problem};
use crate::search::{FEW, LOOKS, if_few};
use crate::{behind, on_db, up_to};

mod delivery;

pub(super) use delivery::OUTCOME;
use delivery::{Delivery, ErpDelivery, MessageDelivery};

/// The scope that shows the operations of every client of the tenant; each client sees its own without it.
pub(super) const SCOPE: &str = "operations:read";

/// The longest that `Prefer: wait` can hold an answer, whatever the client asks for.
const MAX_WAIT: Duration = Duration::from_mins(1);

/// How soon a client may ask again for an operation that is not final.
const RETRY_AFTER_SECONDS: u64 = 1;

/// `GET /v1/operations/{operationId}`.
pub static GET: Read = Read {
    path: "/v1/operations/{operationId}",
    route: |read| read.to(get),
    name: "operationsGet",
    tag: "operations",
    access: Access::AnyKey,
    summary: "Read an operation",
    description: "How far a command has come. A client sees its own operations; with the scope `operations:read` it sees those \
        of its whole tenant. While the operation is not final the answer has `Retry-After`. `Prefer: wait=20` holds the \
        answer until its `status` changes or the time is over, at most 60 seconds. Until the first try of a command has \
        committed its operation is 404: send the command again with the same key.",
    query: &[],
    headers: &[RequestHeader::Prefer],
    answer: |schemas| schemas.of::<View>(),
    example: || {
        r#"{"operationId":"op_6f1d0c5be3a94d7f8a2b4c6d8e0f1a2b","command":"orders.create","status":"succeeded",
        "orderId":"ord_019adb5a34c27f10b6c9f1b0d5a1e9c4","createdAt":"2026-12-02T08:15:31.402611Z",
        "updatedAt":"2026-12-02T08:15:31.402611Z","completedAt":"2026-12-02T08:15:31.402611Z",
        "expiresAt":"2026-12-09T08:15:31.402611Z",
        "erp":{"state":"delivered","reference":"web/48211","erpReference":"SO-1042","nextAttemptAt":null,"attempts":[
        {"number":1,"startedAt":"2026-12-02T08:15:31.402Z","endedAt":"2026-12-02T08:15:32.001Z",
        "outcome":"delivered","detail":"the ERP has taken it"}]},"error":null,
        "links":{"self":"/v1/operations/op_6f1d0c5be3a94d7f8a2b4c6d8e0f1a2b",
        "order":"/v1/orders/ord_019adb5a34c27f10b6c9f1b0d5a1e9c4"}}"#
            .to_owned()
    },
    problems: &[Code::OperationNotFound],
};

/// `GET /v1/operations`.
pub static LIST: Read = Read {
    path: "/v1/operations",
    route: |read| read.to(list),
    name: "operationsList",
    tag: "operations",
    access: Access::AnyKey,
    summary: "List operations, or find the one of a key",
    description: "Newest first: the client's own, or with the scope `operations:read` those of its whole tenant. `command` and \
        `idempotencyKey` together find the one operation that a key of the asking client stands for, without sending the \
        command again. `status=unresolved` is the duty desk's list. A page looks at 50,000 operations at most, so it may hold \
        fewer than `limit`, and even none, with more behind it. The last page is the one whose `nextCursor` is `null`.",
    query: &[
        page::LIMIT,
        page::CURSOR,
        Parameter {
            name: "command",
            doc: "Only operations of this command, such as `orders.create`.",
            values: Values::Text("The name of a command."),
        },
        Parameter {
            name: "idempotencyKey",
            doc: "Only the operation of this key of the asking client; needs `command`.",
            values: Values::Text("A key, without quotes."),
        },
        Parameter { name: "status", doc: "Only operations in this state.", values: Values::State(Status::TEXTS) },
        Parameter {
            name: "orderId",
            doc: "Only operations about this order.",
            values: Values::Text("The id of an order."),
        },
    ],
    headers: &[],
    answer: |schemas| schemas.of::<Page>(),
    example: || format!(r#"{{"operations":[{}],"nextCursor":null}}"#, (GET.example)()),
    problems: &[Code::InvalidParameter],
};

/// How far a command has come.
#[derive(Serialize, ToSchema)]
#[serde(rename_all = "camelCase")]
#[schema(as = Operation)]
struct View {
    /// The id of the operation, derived from tenant, client, command and key.
    operation_id: String,
    /// The command, such as `orders.create`.
    command: String,
    #[schema(schema_with = STATUS)]
    status: &'static str,
    /// The order that the command is about, where there is one.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    order_id: Option<String>,
    /// When the command was carried out.
    #[schema(format = DateTime)]
    created_at: String,
    /// When the operation changed last.
    #[schema(format = DateTime)]
    updated_at: String,
    /// When the operation became final.
    #[schema(format = DateTime, required)]
    completed_at: Option<String>,
    /// The end of the replay window.
    #[schema(format = DateTime, required)]
    expires_at: Option<String>,
    /// How far the message to the ERP is; `null` where there is none.
    #[schema(required)]
    erp: Option<ErpDelivery>,
    /// How far the mail is; only of a message to a customer.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    mail: Option<MessageDelivery>,
    /// How far the message to the shop is; only where a shop is told.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    shop: Option<MessageDelivery>,
    /// The code of the refusal, when the operation failed.
    #[schema(required)]
    error: Option<String>,
    #[schema(schema_with = LINKS)]
    links: Links,
}

const STATUS: Shown = || {
    let doc = "How far it has come. `succeeded` and `failed` are final for ever; `unresolved` needs a person.";
    one_of(Status::TEXTS, doc)
};
const LINKS: Shown = || schemas::links(&["self"]);

/// A page of operations, newest first.
#[derive(Serialize, ToSchema)]
#[serde(rename_all = "camelCase")]
#[schema(as = OperationPage)]
struct Page {
    /// The operations of the page.
    operations: Vec<View>,
    /// The cursor of the next page; `null` on the last.
    #[schema(required)]
    next_cursor: Option<String>,
}

#[derive(Debug, Queryable, Selectable)]
#[diesel(table_name = operations)]
struct Row {
    operation_id: String,
    client_id: String,
    command: String,
    status: Status,
    error: Option<String>,
    order_id: Option<String>,
    created_at: db::Timestamp,
    updated_at: db::Timestamp,
    completed_at: Option<db::Timestamp>,
    replay_until: Option<db::Timestamp>,
}

impl Row {
    fn view(self, delivery: Option<Delivery>) -> View {
        // A tenant without an ERP has messages that nobody delivers: of an operation that is final all the same nothing is told.
        let (erp, mail, shop) = match delivery.filter(|delivery| !self.status.is_final() || !delivery.is_untouched()) {
            Some(Delivery::Erp(erp)) => (Some(erp), None, None),
            Some(Delivery::Mail(mail)) => (None, Some(mail), None),
            Some(Delivery::Shop(shop)) => (None, None, Some(shop)),
            None => (None, None, None),
        };
        let mut links = Links::default().with("self", operation_path(&self.operation_id));
        if let Some(order_id) = &self.order_id {
            links = links.with("order", order_path(order_id));
        }
        if let Some(mail) = &mail {
            links = links.with("message", message_path(&mail.message_id));
        }
        View {
            operation_id: self.operation_id,
            command: self.command,
            status: self.status.as_str(),
            order_id: self.order_id,
            created_at: db::rfc3339(self.created_at),
            updated_at: db::rfc3339(self.updated_at),
            completed_at: self.completed_at.map(db::rfc3339),
            expires_at: self.replay_until.map(db::rfc3339),
            erp,
            mail,
            shop,
            error: self.error,
            links,
        }
    }
}

/// Answers, with `Prefer: wait=N`, only when the operation has changed, is final, or the time is over.
async fn get(reader: Reader) -> Result<HttpResponse, Problem> {
    let ((mut row, mut delivery), mut response) = (read(&reader).await?, HttpResponse::Ok());
    if let Some(wait) = prefer::wait(reader.request.headers()).map(|wait| wait.min(MAX_WAIT))
        // A wait is a preference (RFC 7240). A tenant that has too many gets its answer at once, and leaves connections for others.
        && let Some(_share) = reader.state.long_polls.try_take(&reader.caller.tenant_id)
    {
        response.insert_header(prefer::applied(wait));
        if !row.status.is_final() {
            // The attempts may have a hundred kilobytes, and thousands of requests may wait.
            drop(delivery);
            let change = reader.state.watch.changed(&reader.caller.tenant_id, &row.operation_id, row.updated_at);
            let _ = tokio::time::timeout(wait, change).await;
            reader.confirm().await?;
            (row, delivery) = read(&reader).await?;
        }
    }
    if !row.status.is_final() {
        response.insert_header((RETRY_AFTER, RETRY_AFTER_SECONDS));
    }
    Ok(response.json(row.view(delivery)))
}

async fn read(reader: &Reader) -> Result<(Row, Option<Delivery>), Problem> {
    const NOT_FOUND: &str = "There is no operation with this id.";
    let found = reader.find(find, Code::OperationNotFound, NOT_FOUND).await?;
    if found.0.client_id == reader.caller.client_id || reader.caller.has_scope(SCOPE) {
        return Ok(found);
    }
    Err(Problem::new(Code::OperationNotFound, NOT_FOUND))
}

fn find(db: &mut Db, tenant_id: &str, operation_id: &str) -> Result<Option<(Row, Option<Delivery>)>, DbError> {
    db.snapshot(|db| {
        let row = on_db!(&mut *db, conn => operations::table
            .find((tenant_id, operation_id))
            .filter(remembered())
            .select(Row::as_select())
            .first::<Row>(conn)
            .optional())?;
        let mut deliveries = delivery::of_operations(db, tenant_id, &[operation_id])?;
        Ok(row.map(|row| (row, deliveries.remove(operation_id))))
    })
}

/// Lists the client's own operations, or with `operations:read` the tenant's; or finds the one that a key of the asking client
/// stands for.
async fn list(reader: Reader) -> Result<HttpResponse, Problem> {
    let mut query = Query::read(&reader.request, LIST.query);
    let (command, key) = (query.text("command"), query.text("idempotencyKey"));
    if key.is_some() && command.is_none() {
        query.fault("command", "Required", "A key is one of a command: name the command, such as orders.create.");
    }
    let query = query.checked()?;
    let caller = &reader.caller;
    // The id of an operation is derived from its scope, and the scope of a key is one client's.
    let of_key = query.text("command").zip(query.text("idempotencyKey"));
    let operation_id =
        of_key.map(|(command, key)| claim::operation_id(&caller.tenant_id, &caller.client_id, command, key));
    let sees_all = caller.has_scope(SCOPE) && operation_id.is_none();
    let client_id = (!sees_all).then(|| caller.client_id.clone());
    let page = reader.run(move |db, tenant_id| {
        let page =
            db.snapshot(|db| read_page(db, tenant_id, (client_id.as_deref(), operation_id.as_deref()), &query))?;
        Ok(written(&page))
    });
    Ok(ok(page.await?))
}

fn read_page(
    db: &mut Db,
    tenant_id: &str,
    (client_id, operation_id): (Option<&str>, Option<&str>),
    query: &Query,
) -> Result<Page, DbError> {
    let is_unresolved = query.text("status") == Some(Status::Unresolved.as_str());
    let has_index = is_unresolved || operation_id.is_some();
    let is_search = client_id.or(query.text("command")).or(query.text("status")).is_some();
    let end = if is_search && !has_index { last_look(db, tenant_id, query)? } else { None };
    let few = if is_unresolved { few_unresolved(db, tenant_id)? } else { None };
    let mut operations = on_db!(&mut *db, conn => {
        let mut rows = operations::table
            .filter(operations::tenant_id.eq(tenant_id))
            .filter(remembered())
            .select(Row::as_select())
            .into_boxed();
        behind!(rows, query.cursor(), (operations::created_at, operations::operation_id));
        up_to!(rows, &end, (operations::created_at, operations::operation_id));
        if is_unresolved {
            rows = rows.filter(sql::<Bool>(UNRESOLVED));
        }
        if let Some(ids) = &few {
            rows = rows.filter(operations::operation_id.eq_any(ids));
        }
        narrow!(rows, operations::client_id, client_id);
        narrow!(rows, operations::operation_id, operation_id);
        narrow!(rows, operations::command, query.text("command"));
        narrow!(rows, operations::status, query.text("status"));
        narrow!(rows, operations::order_id, query.text("orderId"));
        let newest_first = (operations::created_at.desc(), operations::operation_id.desc());
        PlannedAnew(rows.order(newest_first).limit(query.limit() + 1)).load::<Row>(conn)
    })?;
    let next_cursor = query
        .cut(&mut operations, |row| Cursor { created_at: row.created_at, id: row.operation_id.clone() })
        .or(end.as_ref().map(Cursor::encode));
    let ids: Vec<&str> = operations.iter().map(|row| row.operation_id.as_str()).collect();
    let mut deliveries = delivery::of_operations(db, tenant_id, &ids)?;
    let view = |row: Row| {
        let delivery = deliveries.remove(&row.operation_id);
        row.view(delivery)
    };
    Ok(Page { operations: operations.into_iter().map(view).collect(), next_cursor })
}

/// The unresolved operations, if they are [`FEW`].
fn few_unresolved(db: &mut Db, tenant_id: &str) -> Result<Option<Vec<String>>, DbError> {
    let found = on_db!(db, conn => operations::table
        .filter(operations::tenant_id.eq(tenant_id))
        .filter(sql::<Bool>(UNRESOLVED))
        .select(operations::operation_id)
        .order(operations::updated_at)
        .limit(FEW)
        .load(conn))?;
    Ok(if_few(found))
}

/// Where a page stops to look for what no index finds. `None`: the list ends before.
fn last_look(db: &mut Db, tenant_id: &str, query: &Query) -> Result<Option<Cursor>, DbError> {
    let (created_at, id) = (operations::created_at, operations::operation_id);
    let found = on_db!(db, conn => {
        let mut rows = operations::table.filter(operations::tenant_id.eq(tenant_id)).select((created_at, id)).into_boxed();
        behind!(rows, query.cursor(), (created_at, id));
        narrow!(rows, operations::order_id, query.text("orderId"));
        let last = rows.order((created_at.desc(), id.desc())).offset(LOOKS - 1).limit(1);
        PlannedAnew(last).get_result::<(db::Timestamp, String)>(conn).optional()
    })?;
    Ok(found.map(|(created_at, id)| Cursor { created_at, id }))
}
