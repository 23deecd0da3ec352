//! The routes. Their doc comments and attributes become the OpenAPI spec.

use actix_web::error::JsonPayloadError;
use actix_web::http::StatusCode;
use actix_web::web::{self, Data, Json, JsonConfig, Path, ServiceConfig};
use actix_web::{HttpRequest, HttpResponse, ResponseError, get, post};
use chrono::{DateTime, Utc};
use serde::Serialize;
use serde_json::{Value, json};
use utoipa::ToSchema;

use crate::auth::Client;
use crate::db::{self, Db, Pool};
use crate::erp::{self, SalesOrder};
use crate::idempotency::{self, Claim, Operation, Outcome, Request, Response};
use crate::orders::{self, NewOrder};
use crate::outbox;
use crate::problem::{Code, Links, Problem};

/// Registers the routes, and converts the framework's own errors to the same format as ours.
pub fn configure(config: &mut ServiceConfig) {
    let json = JsonConfig::default().error_handler(|error, _| unreadable_body(&error).into());

    config
        .service(create_order)
        .service(get_operation)
        .service(list_sales_orders)
        .app_data(json)
        .default_service(web::to(route_not_found));
}

/// Create an order
///
/// Creates at most one order per `Idempotency-Key`. After a timeout, a lost connection or a 5xx,
/// retry the same request with the same key.
///
/// - Within the response TTL of 7 days, the same payload gets the stored response.
/// - After that, and within the key retention of 400 days, it gets 409 `IdempotencyKeyExpired`.
/// - A different payload gets 409 `IdempotencyKeyConflict` for as long as the key is retained.
///
/// Both periods start when the operation is final. Field order and whitespace are ignored when
/// payloads are compared. Rejections are stored just like successes, so send a corrected order with
/// a new key.
///
/// The order goes to the ERP in the background, so poll `links.operation` for the result. To make
/// the ERP misbehave, order one of these SKUs:
///
/// | SKU | The ERP |
/// |---|---|
/// | `LOST` | Saves the order, but its response is lost |
/// | `LATE` | Doesn't respond, and saves the order 25 seconds later |
/// | `TOO_LATE` | Does the same after 2 minutes, which causes a duplicate |
/// | `DROPPED` | Never gets the first request |
/// | `REJECT` | Rejects the order |
/// | `DOWN` | Refuses every connection |
#[utoipa::path(
    post,
    path = "/v1/orders",
    tag = "orders",
    params((
        "Idempotency-Key" = String,
        Header,
        description = "A unique key for this order, 1 to 255 visible ASCII characters long. Save \
                       it before the first attempt.",
        example = json!(uuid::Uuid::now_v7().to_string()),
    )),
    request_body = NewOrder,
    responses(
        (
            status = 201,
            description = "The order was created, either by this request or by an earlier one.",
            body = OrderAccepted,
            headers(
                ("Idempotent-Replayed" = bool, description = "Whether this is a replay."),
                ("Idempotency-Expires" = String, description = "When the response TTL ends."),
                ("Location" = String, description = "The operation's path."),
            ),
        ),
        (
            status = 400,
            description = "`InvalidRequest` is stored. `MalformedRequest`, \
                           `IdempotencyKeyMissing` and `IdempotencyKeyInvalid` don't use up the \
                           key.",
            body = Problem,
            content_type = "application/problem+json",
        ),
        (
            status = 409,
            description = "- `IdempotencyKeyConflict`: the key was used with a different payload.\n\
                - `IdempotencyKeyInProgress`: the first request is still running, so retry.\n\
                - `IdempotencyKeyExpired`: the response is past its TTL. Follow `links`.\n\
                - `InsufficientStock`: the order was rejected, and this response is stored.",
            body = Problem,
            content_type = "application/problem+json",
            headers(("Retry-After" = u32, description = "Seconds to wait, if a retry can help.")),
            example = json!({
                "status": 409,
                "error": "IdempotencyKeyConflict",
                "detail": "This key was used with a different payload. Nothing was executed.",
                "links": { "operation": "/v1/operations/op_01a2de3ae3b4743d8d983b6c9af7b295" },
            })
        ),
        (
            status = "default",
            description = "401, 413 and 415 don't use up the key. After a 500 or 503, retry with \
                           the same key.",
            body = Problem,
            content_type = "application/problem+json",
        ),
    ),
)]
#[post("/v1/orders")]
async fn create_order(
    client: Client,
    pool: Data<Pool>,
    http: HttpRequest,
    Json(body): Json<Value>,
) -> Result<Outcome, Problem> {
    let request = Request::new(&http, client.id, &body)?;

    db::run(&pool, move |db| {
        idempotency::run(db, &request, |db, claim| {
            accept_order(db, claim, &client, body).map_err(|error| error.with_operation(&claim.id))
        })
    })
    .await
}

/// The command. It runs in the transaction that has claimed the key.
fn accept_order(
    db: &mut Db,
    claim: &Claim,
    client: &Client,
    body: Value,
) -> Result<Response, Problem> {
    // Validate after claiming the key, so that validation errors are stored too.
    let order = NewOrder::parse(body)?;
    let order_id = orders::create(db, client.id, &order, claim.created_at)?;

    // A call to the ERP couldn't be rolled back, so leave a message for the worker instead.
    outbox::enqueue(db, claim, &order_id, &json!(order))?;

    let links = Links::to_operation(&claim.id);
    let location = links.operation.clone();
    let accepted = OrderAccepted {
        status: "accepted",
        order_id: &order_id,
        operation_id: &claim.id,
        links,
    };
    let response = Response::success(StatusCode::CREATED, &order_id, &json!(accepted));
    Ok(response.with_location(location).pending())
}

/// Get an operation
///
/// Returns the progress of a request, including its delivery to the ERP.
///
/// | `status` | Meaning | What to do |
/// |---|---|---|
/// | `processing` | The order is on its way to the ERP | Poll again in a second |
/// | `succeeded` | The ERP has the order. This is final | Nothing |
/// | `failed` | We or the ERP rejected the order. This is final | Correct it, and use a new key |
/// | `unresolved` | We've stopped sending, and the ERP may have the order | Alert a person, and keep polling. Never order again |
///
/// A client can see only its own operations, from when they commit until the key retention ends. If
/// you never received the operation ID, resend the request with the same key instead.
#[utoipa::path(
    get,
    path = "/v1/operations/{id}",
    tag = "operations",
    params(("id" = String, Path, description = "The `operationId` from a response.")),
    responses(
        (status = 200, description = "The operation.", body = OperationView),
        (
            status = "default",
            description = "401 `Unauthenticated`, 404 `OperationNotFound`, or a 5xx that you can \
                           retry.",
            body = Problem,
            content_type = "application/problem+json",
        ),
    ),
)]
#[get("/v1/operations/{id}")]
async fn get_operation(
    client: Client,
    pool: Data<Pool>,
    id: Path<String>,
) -> Result<Json<OperationView>, Problem> {
    let found = db::run(&pool, move |db| Ok(idempotency::find(db, client.id, &id)?)).await?;

    let Some(operation) = found else {
        let detail = "You have no operation with this ID.";
        return Err(Problem::new(Code::OperationNotFound, detail));
    };

    Ok(Json(OperationView::new(operation)?))
}

/// List the ERP's sales orders
///
/// Shows the latest 100 sales orders in the demo ERP, whoever ordered them, so that you can look for
/// duplicates. Delete this route when you replace that ERP.
#[utoipa::path(
    get,
    path = "/erp/sales-orders",
    tag = "erp",
    responses((status = 200, description = "The newest comes first.", body = [SalesOrder])),
)]
#[get("/erp/sales-orders")]
async fn list_sales_orders(_: Client, pool: Data<Pool>) -> Result<Json<Vec<SalesOrder>>, Problem> {
    db::run(&pool, |db| Ok(Json(erp::latest(db)?))).await
}

/// The order was created.
#[derive(Serialize, ToSchema)]
#[serde(rename_all = "camelCase")]
struct OrderAccepted<'a> {
    #[schema(example = "accepted")]
    status: &'a str,
    order_id: &'a str,
    operation_id: &'a str,
    links: Links,
}

/// The record of a request that was executed.
#[derive(Serialize, ToSchema)]
#[serde(rename_all = "camelCase")]
struct OperationView {
    operation_id: String,
    #[schema(
        pattern = "^(processing|succeeded|failed|unresolved)$",
        example = "processing"
    )]
    status: String,
    /// The latest news of the delivery, for a person to read.
    detail: Option<String>,
    /// The ID of the created order, or null if the request was rejected. It's still available after
    /// the response TTL.
    order_id: Option<String>,
    /// The body of the stored response, or null after the response TTL.
    #[schema(value_type = Option<Object>)]
    response: Option<Value>,
    #[schema(value_type = String, format = DateTime)]
    created_at: DateTime<Utc>,
    /// When the stored response expires, or null until the status is final.
    #[schema(value_type = Option<String>, format = DateTime)]
    expires_at: Option<DateTime<Utc>>,
}

impl OperationView {
    fn new(operation: Operation) -> serde_json::Result<Self> {
        let body = operation.response_body.as_deref();

        Ok(Self {
            operation_id: operation.id,
            status: operation.status,
            detail: operation.detail,
            order_id: operation.resource_id,
            response: body.map(serde_json::from_str).transpose()?,
            created_at: operation.created_at.and_utc(),
            expires_at: operation.response_expires_at.map(|end| end.and_utc()),
        })
    }
}

/// A body that isn't JSON never reaches the handler, so its key stays unused.
fn unreadable_body(error: &JsonPayloadError) -> Problem {
    let code = match error {
        JsonPayloadError::ContentType => Code::UnsupportedMediaType,
        JsonPayloadError::Overflow { .. } | JsonPayloadError::OverflowKnownLength { .. } => {
            Code::PayloadTooLarge
        }
        _ => Code::MalformedRequest,
    };

    Problem::new(code, error.to_string())
}

async fn route_not_found() -> HttpResponse {
    Problem::new(Code::RouteNotFound, "The routes are listed at /docs/.").error_response()
}
