//! The HTTP side of a command: the [`Idempotent`] extractor, and the response with its idempotency
//! headers (draft-ietf-httpapi-idempotency-key-header).

use std::marker::PhantomData;
use std::time::SystemTime;

use actix_web::body::BoxBody;
use actix_web::dev::Payload;
use actix_web::http::StatusCode;
use actix_web::http::header::{
    HeaderName, HeaderValue, HttpDate, IF_MATCH, IF_NONE_MATCH, LOCATION, RETRY_AFTER,
};
use actix_web::{FromRequest, HttpRequest, HttpResponse, Responder};
use futures_util::future::LocalBoxFuture;
use serde_json::json;

use super::access::RequestNotes;
use super::caller::Caller;
use super::error::ApiError;
use super::page::Query;
use super::trace_id::TraceId;
use super::{body, path, prefer};
use crate::api::state::AppState;
use crate::commands::{Command, CommandRequest};
use crate::db::Timestamp;
use crate::idempotency::key::IdempotencyKey;
use crate::idempotency::response::{
    self, IN_PROGRESS_RETRY_AFTER, Outcome, StoredResponse, operation_path,
};
use crate::problem::Problem;
use crate::telemetry::metrics::CommandOutcome;

/// An authorised request for command `C`, with its `Idempotency-Key` and its body.
///
/// Extraction fails in this order: 401, 429, 406, 403, a missing or invalid key (400), a query
/// parameter (400), 415, 413.
pub struct Idempotent<C> {
    caller: Caller,
    key: IdempotencyKey,
    request: CommandRequest,
    /// Whether the client sent `Prefer: respond-async`.
    respond_async: bool,
    notes: RequestNotes,
    command: PhantomData<C>,
}

impl<C: Command> FromRequest for Idempotent<C> {
    type Error = ApiError;
    type Future = LocalBoxFuture<'static, Result<Self, ApiError>>;

    fn from_request(http: &HttpRequest, payload: &mut Payload) -> Self::Future {
        let http = http.clone();
        let payload = payload.take();
        Box::pin(async move {
            let notes = RequestNotes::of(&http);
            notes.command(C::SPEC.name);
            let caller = Caller::authenticate(&http).await?;
            caller.0.require(C::SPEC.scope)?;
            let key = idempotency_key(&http)?;
            let request = read_request(&http, payload)
                .await
                .map_err(|problem| with_key(problem, &key))?;
            let respond_async = prefer::respond_async(http.headers());
            Ok(Idempotent {
                caller,
                key,
                request,
                respond_async,
                notes,
                command: PhantomData,
            })
        })
    }
}

impl<C: Command + Clone> Idempotent<C> {
    /// Executes the command, or replays its stored response.
    ///
    /// # Errors
    /// Every problem that is not stored under the key, including the 409s for a conflict, an
    /// expired key and a request in progress.
    pub async fn submit(self, app: &AppState) -> Result<CommandResponse, ApiError> {
        let Idempotent {
            caller,
            key,
            request,
            respond_async,
            notes,
            ..
        } = self;
        let wait = request.wait;
        let error = |problem| with_key(problem, &key);
        let outcome = app
            .service
            .submit::<C>(&caller.0, &key, request)
            .await
            .map_err(error)?;
        notes.outcome(label(&outcome));

        let mut applied = Vec::from_iter(wait.map(|wait| prefer::applied(wait).1));
        let mut response = match outcome {
            Outcome::First {
                operation_id,
                response,
                expires,
                ..
            } => {
                notes.operation(operation_id);
                stored_response(response, &key, expires, false)
            }
            Outcome::Replay {
                operation_id,
                response,
                expires,
                ttl_remaining,
            } => {
                notes.operation(operation_id);
                notes.replay(ttl_remaining, app.config.response_ttl);
                stored_response(response, &key, expires, true)
            }
            Outcome::Conflict(problem) | Outcome::Expired(problem) => return Err(error(*problem)),
            Outcome::InProgress { operation_id } => {
                notes.operation(operation_id.clone());
                if !respond_async {
                    // Not a 2xx: the first request may still roll back, and clients take 2xx for success.
                    return Err(error(response::in_progress(&operation_id)));
                }
                applied.push("respond-async".to_owned());
                processing(&operation_id, &key)
            }
        };
        if !applied.is_empty() {
            let value = HeaderValue::from_str(&applied.join(", ")).expect("preferences are ASCII");
            response
                .headers_mut()
                .insert(HeaderName::from_static("preference-applied"), value);
        }
        Ok(CommandResponse(response))
    }
}

/// The stored response of a command, or 202 for a client that prefers `respond-async`.
pub struct CommandResponse(HttpResponse);

impl Responder for CommandResponse {
    type Body = BoxBody;

    fn respond_to(self, _: &HttpRequest) -> HttpResponse {
        self.0
    }
}

fn idempotency_key(http: &HttpRequest) -> Result<IdempotencyKey, Problem> {
    let values: Vec<&[u8]> = http
        .headers()
        .get_all("idempotency-key")
        .map(HeaderValue::as_bytes)
        .collect();
    IdempotencyKey::from_headers(&values)
}

async fn read_request(http: &HttpRequest, payload: Payload) -> Result<CommandRequest, Problem> {
    // No command has query parameters. If `?dryRun=true` were ignored, it would create an order.
    Query::parse(http, &[]).validate()?;

    let config = &AppState::of(http).config;
    Ok(CommandRequest {
        body: body::read(http, payload, config.max_body, config.body_timeout)
            .await?
            .into(),
        parameters: path::params(http)?,
        if_match: joined_header(http, IF_MATCH),
        if_none_match: joined_header(http, IF_NONE_MATCH),
        wait: prefer::wait(http.headers()).map(|wait| wait.min(config.wait_limit)),
        trace_id: TraceId::of(http).as_str().to_owned(),
    })
}

/// The value of a header, with repeated lines joined (RFC 9110, section 5.3).
fn joined_header(http: &HttpRequest, name: HeaderName) -> Option<String> {
    let lines: Vec<_> = http
        .headers()
        .get_all(name)
        .map(|value| String::from_utf8_lossy(value.as_bytes()))
        .collect();
    (!lines.is_empty()).then(|| lines.join(", "))
}

fn with_key(problem: Problem, key: &IdempotencyKey) -> ApiError {
    ApiError {
        problem: Box::new(problem),
        idempotency_key: Some(key.as_str().to_owned()),
    }
}

/// The `outcome` label of logs and metrics.
fn label(outcome: &Outcome) -> CommandOutcome {
    match outcome {
        Outcome::First {
            rejected: false, ..
        } => CommandOutcome::Executed,
        Outcome::First { rejected: true, .. } => CommandOutcome::Rejected,
        Outcome::Replay { .. } => CommandOutcome::Replayed,
        Outcome::Conflict(_) => CommandOutcome::Conflict,
        Outcome::Expired(_) => CommandOutcome::Expired,
        Outcome::InProgress { .. } => CommandOutcome::InProgress,
    }
}

fn stored_response(
    stored: StoredResponse,
    key: &IdempotencyKey,
    expires: Timestamp,
    replayed: bool,
) -> HttpResponse {
    let status = StatusCode::from_u16(stored.status).unwrap_or(StatusCode::INTERNAL_SERVER_ERROR);
    let mut response = HttpResponse::build(status);
    response.content_type(stored.content_type);
    if let Some(location) = stored.location {
        response.insert_header((LOCATION, location));
    }
    response.insert_header(("Idempotency-Key", key.as_str()));
    response.insert_header((
        "Idempotent-Replayed",
        if replayed { "true" } else { "false" },
    ));
    response.insert_header((
        "Idempotency-Expires",
        HttpDate::from(SystemTime::from(expires.and_utc())),
    ));
    response.body(stored.body)
}

/// 202 (RFC 7240, section 4.1): another request with this key is running, and may yet roll back.
fn processing(operation_id: &str, key: &IdempotencyKey) -> HttpResponse {
    HttpResponse::Accepted()
        .insert_header(("Idempotency-Key", key.as_str()))
        .insert_header((RETRY_AFTER, IN_PROGRESS_RETRY_AFTER))
        .json(json!({
            "status": "processing",
            "operationId": operation_id,
            "links": { "operation": operation_path(operation_id) },
        }))
}
