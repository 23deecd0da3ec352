//! `GET /v1/operations`: a filtered page of operations.

use actix_web::HttpResponse;
use serde::Serialize;
use utoipa::ToSchema;

use super::{READ_ALL_SCOPE, operation_example};
use crate::api::annotations::errors::error_responses;
use crate::api::http::error::ApiError;
use crate::api::http::page::{self, Parameter, Query, Values, query_parameters};
use crate::api::http::reader::{Reader, json_response, to_json};
use crate::api::search;
use crate::api::search::operations::Filter;
use crate::db::{Cursor, Db, DbError};
use crate::id::{ClientId, OperationId, TenantId};
use crate::idempotency::claim;
use crate::idempotency::operation::Status;
use crate::orders::progress::stored;
use crate::orders::progress::view::OperationView;

/// List operations, or find one by idempotency key
///
/// Returns your client's operations, newest first. If your API key has the `operations:read` scope,
/// the list includes all of the tenant's operations. To find the operation for one of your own keys
/// without resending the command, pass both `command` and `idempotencyKey`.
///
/// Follow `nextCursor` until it's `null`. The service scans at most 50,000 operations per request,
/// so a page can be short or empty even when more results follow.
#[utoipa::path(
    get,
    path = "/v1/operations",
    operation_id = "operationsList",
    tag = "shop: orders",
    params(OperationFilters),
    responses(
        (
            status = 200,
            description = "A page of operations.",
            body = Page,
            example = json!({"operations": [operation_example()], "nextCursor": null}),
        ),
        ListOperationsErrors,
    ),
    security(("apiKey" = [])),
)]
pub(crate) async fn list_operations(reader: Reader) -> Result<HttpResponse, ApiError> {
    let mut query = Query::parse(&reader.request, OperationFilters::ALL);
    let (command, key) = (query.text("command"), query.text("idempotencyKey"));
    if key.is_some() && command.is_none() {
        query.reject(
            "command",
            "Required",
            "idempotencyKey requires a command, such as orders.create.",
        );
    }
    let query = query.validate()?;
    let caller = &reader.caller;
    // Keys are scoped to a client, so this finds only the caller's own operation.
    let of_key = query.text("command").zip(query.text("idempotencyKey"));
    let operation_id = of_key.map(|(command, key)| {
        claim::operation_id(&caller.tenant_id, &caller.client_id, command, key)
    });
    let sees_all = caller.has_scope(READ_ALL_SCOPE) && operation_id.is_none();
    let client_id = (!sees_all).then(|| caller.client_id.clone());
    let page = reader.query(move |db, tenant_id| {
        let page = db.snapshot(|db| {
            read_page(
                db,
                tenant_id,
                client_id.as_ref(),
                operation_id.as_ref(),
                &query,
            )
        })?;
        Ok(to_json(&page))
    });
    Ok(json_response(page.await?))
}

error_responses! {
    ListOperationsErrors = Read + [InvalidParameter];
}

query_parameters! {
    OperationFilters = [
        page::LIMIT,
        page::CURSOR,
        Parameter { name: "command", doc: "Filter by command, such as `orders.create`.", values: Values::Text },
        Parameter {
            name: "idempotencyKey",
            doc: "One of this client's idempotency keys, without quotes. Requires `command`.",
            values: Values::Text,
        },
        Parameter { name: "status", doc: "Filter by status.", values: Values::OneOf(Status::TEXTS) },
        Parameter { name: "orderId", doc: "Filter by order.", values: Values::Text },
    ]
}

/// A page of operations, newest first.
#[derive(Serialize, ToSchema)]
#[serde(rename_all = "camelCase")]
#[schema(as = OperationPage)]
struct Page {
    /// The operations.
    operations: Vec<OperationView>,
    /// The cursor for the next page, or `null` if this is the last page.
    #[schema(required)]
    next_cursor: Option<String>,
}

fn read_page(
    db: &mut Db,
    tenant_id: &TenantId,
    client_id: Option<&ClientId>,
    operation_id: Option<&OperationId>,
    query: &Query,
) -> Result<Page, DbError> {
    let filter = Filter {
        client_id,
        operation_id,
        command: query.text("command"),
        status: query.text("status").and_then(Status::from_text),
        order_id: query.text("orderId"),
    };
    let cursor = query.cursor();
    let (ids, next) =
        search::operations::page(db, tenant_id, filter, cursor.as_ref(), query.limit())?;

    let operations = stored::find_all(db, tenant_id, &ids.iter().collect::<Vec<_>>())?;
    Ok(Page {
        operations: operations.into_iter().map(OperationView::from).collect(),
        next_cursor: next.as_ref().map(Cursor::encode),
    })
}
