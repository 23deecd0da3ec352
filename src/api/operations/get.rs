//! `GET /v1/operations/{operationId}`: reports whether a command's effect has reached the ERP.

use std::time::Duration;

use actix_web::HttpResponse;
use actix_web::http::header::RETRY_AFTER;

use super::{READ_ALL_SCOPE, operation_example};
use crate::api::annotations::errors::error_responses;
use crate::api::http::error::ApiError;
use crate::api::http::reader::Reader;
use crate::api::http::{limits, prefer};
use crate::orders::progress::stored::{self, StoredOperation};
use crate::orders::progress::view::OperationView;
use crate::problem::{Code, Problem};

/// Get an operation
///
/// Returns the progress of a command, including its delivery to the ERP. A client can see only its
/// own operations, unless it has the `operations:read` scope, which covers the whole tenant.
///
/// | `status` | Meaning | What to do |
/// |---|---|---|
/// | `processing` | The command has committed, and its message is on its way | Poll again after `Retry-After` |
/// | `succeeded` | The command took effect, and its message, if any, was delivered. This is final | Nothing |
/// | `failed` | The command was rejected, or its message was rejected, withdrawn or abandoned. This is final | Read `error`. A retry with the same key changes nothing |
/// | `unresolved` | The service has stopped sending and needs an operator. The ERP may have the message | Keep polling, less often. Never send the command with a new key |
///
/// Poll until `status` is final, or long-poll with `Prefer: wait=20`. This endpoint returns 404
/// until the command has committed. If you get a 404, resend the command with the same idempotency
/// key.
#[utoipa::path(
    get,
    path = "/v1/operations/{operationId}",
    operation_id = "operationsGet",
    tag = "start here",
    params(
        ("operationId" = String, Path, description = "The operation ID."),
        (
            "Prefer" = Option<String>,
            Header,
            nullable = false,
            description = "`wait=N` delays the response until the operation changes or N seconds \
                           have passed. The maximum is 60.",
        ),
    ),
    responses(
        (
            status = 200,
            description = "The operation.",
            headers(
                ("Retry-After" = u32, description = "The number of seconds to wait before polling \
                    again. Absent once the operation is final."),
                ("Preference-Applied" = String, description = "The `wait` that was honoured (RFC 7240)."),
            ),
            body = OperationView,
            example = operation_example,
        ),
        GetOperationErrors,
    ),
    security(("apiKey" = [])),
)]
pub(crate) async fn get_operation(reader: Reader) -> Result<HttpResponse, ApiError> {
    let mut operation = load(&reader).await?;
    let mut response = HttpResponse::Ok();

    if let Some(wait) = admit_wait(&reader) {
        response.insert_header(prefer::applied(wait));
        operation = wait_for_change(&reader, operation, wait).await?;
    }

    if !operation.row.status.is_final() {
        response.insert_header((RETRY_AFTER, RETRY_AFTER_SECONDS));
    }

    Ok(response.json(OperationView::from(operation)))
}

error_responses! {
    GetOperationErrors = Read + [MalformedRequest, OperationNotFound];
}

/// The upper limit of `Prefer: wait`.
const MAX_WAIT: Duration = Duration::from_mins(1);

/// The polling interval suggested for an operation that is not final.
const RETRY_AFTER_SECONDS: u64 = 1;

/// Loads the operation identified by the path, if the caller is allowed to see it.
async fn load(reader: &Reader) -> Result<StoredOperation, ApiError> {
    const NOT_FOUND: &str = "There is no operation with this ID.";

    let operation = reader
        .find(stored::find, Code::OperationNotFound, NOT_FOUND)
        .await?;

    // A 403 would reveal that another client has an operation with this ID.
    let is_own = operation.row.client_id == reader.caller.client_id;
    if !is_own && !reader.caller.has_scope(READ_ALL_SCOPE) {
        return Err(Problem::new(Code::OperationNotFound, NOT_FOUND).into());
    }

    Ok(operation)
}

/// How long to delay the response, if the client sent `Prefer: wait` and is allowed to wait.
fn admit_wait(reader: &Reader) -> Option<Duration> {
    let wait = prefer::wait(reader.request.headers())?;

    // The wait is only a preference (RFC 7240), so a tenant with too many long polls gets an
    // immediate response.
    if !limits::admit_long_poll(&reader.request) {
        return None;
    }

    Some(wait.min(MAX_WAIT))
}

/// Waits until the operation changes or `wait` elapses, then returns its current state. The request
/// doesn't hold a database connection while it waits.
async fn wait_for_change(
    reader: &Reader,
    operation: StoredOperation,
    wait: Duration,
) -> Result<StoredOperation, ApiError> {
    if operation.row.status.is_final() {
        return Ok(operation);
    }

    // The delivery's list of attempts can take 100 kB, and thousands of requests may be waiting.
    let StoredOperation { row, delivery } = operation;
    drop(delivery);

    let watch = &reader.state.watch;
    let change = watch.changed(&reader.caller.tenant_id, &row.operation_id, row.updated_at);
    let _ = tokio::time::timeout(wait, change).await;

    // The API key may have been revoked during the wait.
    reader.reauthenticate().await?;
    load(reader).await
}
