//! The HTTP side of a command: the [`Idempotent`] extractor, and the response with its idempotency
//! headers (draft-ietf-httpapi-idempotency-key-header).

use std::marker::PhantomData;
use std::sync::Arc;
use std::time::{Duration, SystemTime};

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
use crate::access::api_key::Principal;
use crate::api::state::AppState;
use crate::commands::{Command, CommandRequest};
use crate::db::Timestamp;
use crate::id::OperationId;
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
pub(crate) struct Idempotent<C> {
    /// The owner of the API key.
    pub caller: Arc<Principal>,
    /// The value of `Idempotency-Key`.
    pub key: IdempotencyKey,
    /// The body (not yet parsed), path parameters and preconditions.
    pub payload: CommandRequest,
    /// Turns the command's outcome into the response.
    pub reply: Reply,
    command: PhantomData<C>,
}

impl<C: Command> FromRequest for Idempotent<C> {
    type Error = ApiError;
    type Future = LocalBoxFuture<'static, Result<Self, ApiError>>;

    fn from_request(http: &HttpRequest, body: &mut Payload) -> Self::Future {
        Box::pin(Self::extract(http.clone(), body.take()))
    }
}

impl<C: Command> Idempotent<C> {
    async fn extract(http: HttpRequest, body: Payload) -> Result<Self, ApiError> {
        // Record the command first, so the access log shows it even if the request fails early.
        let notes = RequestNotes::of(&http);
        notes.command(C::SPEC.name);

        // Authentication also enforces the caller's request limits.
        let Caller(caller) = Caller::authenticate(&http).await?;
        caller.require(C::SPEC.scope)?;

        let key = idempotency_key(&http)?;

        // Read the body last, so that we don't buffer it for a request that's going to fail anyway.
        let payload = read_payload(&http, body)
            .await
            .map_err(|problem| with_key(problem, &key))?;

        let reply = Reply {
            key: key.clone(),
            wait: payload.wait,
            respond_async: prefer::respond_async(http.headers()),
            response_ttl: AppState::of(&http).config.response_ttl,
            notes,
        };
        Ok(Idempotent {
            caller,
            key,
            payload,
            reply,
            command: PhantomData,
        })
    }
}

impl<C: Command + Clone> Idempotent<C> {
    /// Executes the command or replays its stored response, and replies. The handler `create_order`
    /// spells these steps out.
    ///
    /// # Errors
    /// Those of [`Reply::with`].
    pub(crate) async fn submit(self, app: &AppState) -> Result<CommandResponse, ApiError> {
        let (caller, key) = (&self.caller, &self.key);
        let outcome = app.service.submit::<C>(caller, key, self.payload).await;

        self.reply.with(outcome)
    }
}

/// The parts of a request that are needed to build its response.
pub(crate) struct Reply {
    key: IdempotencyKey,
    /// The client's `Prefer: wait`, capped at the service's limit.
    wait: Option<Duration>,
    /// Whether the client sent `Prefer: respond-async`.
    respond_async: bool,
    response_ttl: Duration,
    /// What the access log and the metrics will say about the request.
    notes: RequestNotes,
}

impl Reply {
    /// Builds the response for a command's outcome.
    ///
    /// # Errors
    /// Any problem that isn't stored under the key, including the 409s for a conflict, an expired
    /// key and a request in progress.
    pub(crate) fn with(
        self,
        outcome: Result<Outcome, Problem>,
    ) -> Result<CommandResponse, ApiError> {
        let outcome = outcome.map_err(|problem| with_key(problem, &self.key))?;
        self.notes.outcome(label(&outcome));

        let mut preferences = Vec::new();
        if let Some(wait) = self.wait {
            let (_, value) = prefer::applied(wait);
            preferences.push(value);
        }

        let mut response = match outcome {
            // This request executed the command.
            Outcome::First {
                operation_id,
                response,
                expires,
                ..
            } => {
                self.notes.operation(operation_id);
                stored_response(response, &self.key, expires, Execution::ThisRequest)
            }

            // A retry gets the original status and body, byte for byte.
            Outcome::Replay {
                operation_id,
                response,
                expires,
                ttl_remaining,
            } => {
                self.notes.operation(operation_id);
                self.notes.replay(ttl_remaining, self.response_ttl);
                stored_response(response, &self.key, expires, Execution::EarlierRequest)
            }

            // The key was used with a different payload, or its response has expired.
            Outcome::Conflict(problem) | Outcome::Expired(problem) => {
                return Err(with_key(*problem, &self.key));
            }

            // Another request with this key was still running when the wait ended.
            Outcome::InProgress { operation_id } => {
                self.notes.operation(operation_id.clone());

                // That request may still roll back, and clients treat any 2xx as success, so we
                // return 202 only to clients that asked for it.
                if !self.respond_async {
                    return Err(with_key(response::in_progress(&operation_id), &self.key));
                }

                preferences.push("respond-async".to_owned());
                processing(&operation_id, &self.key)
            }
        };

        add_preference_applied(&mut response, &preferences);
        Ok(CommandResponse(response))
    }
}

/// The stored response of a command, or 202 for a client that prefers `respond-async`.
pub(crate) struct CommandResponse(HttpResponse);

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

async fn read_payload(http: &HttpRequest, body: Payload) -> Result<CommandRequest, Problem> {
    // Commands take no query parameters. Silently ignoring `?dryRun=true` would create an order.
    Query::parse(http, &[]).validate()?;

    let config = &AppState::of(http).config;
    let body = body::read(http, body, config.max_body, config.body_timeout).await?;

    Ok(CommandRequest {
        body: body.into(),
        parameters: path::params(http)?,
        if_match: joined_header(http, IF_MATCH),
        if_none_match: joined_header(http, IF_NONE_MATCH),
        wait: prefer::wait(http.headers()).map(|wait| wait.min(config.wait_limit)),
        trace_id: TraceId::of(http).as_str().to_owned(),
        event_id: None,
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

/// An error whose response includes the key, so that the client can tell which request failed.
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

/// Whether the response comes from this request or is a replay of an earlier one.
#[derive(Clone, Copy)]
enum Execution {
    ThisRequest,
    EarlierRequest,
}

/// A stored response, with headers that say whether it's a replay and when it expires.
fn stored_response(
    stored: StoredResponse,
    key: &IdempotencyKey,
    expires: Timestamp,
    execution: Execution,
) -> HttpResponse {
    let status = StatusCode::from_u16(stored.status).unwrap_or(StatusCode::INTERNAL_SERVER_ERROR);
    let mut response = HttpResponse::build(status);
    response.content_type(stored.content_type);
    if let Some(location) = stored.location {
        response.insert_header((LOCATION, location));
    }

    let replayed = match execution {
        Execution::ThisRequest => "false",
        Execution::EarlierRequest => "true",
    };
    let expires = HttpDate::from(SystemTime::from(expires.and_utc()));
    response.insert_header(("Idempotency-Key", key.as_str()));
    response.insert_header(("Idempotent-Replayed", replayed));
    response.insert_header(("Idempotency-Expires", expires));

    response.body(stored.body)
}

/// 202 (RFC 7240, section 4.1): another request with this key is running, and may yet roll back.
fn processing(operation_id: &OperationId, key: &IdempotencyKey) -> HttpResponse {
    HttpResponse::Accepted()
        .insert_header(("Idempotency-Key", key.as_str()))
        .insert_header((RETRY_AFTER, IN_PROGRESS_RETRY_AFTER))
        .json(json!({
            "status": "processing",
            "operationId": operation_id,
            "links": { "operation": operation_path(operation_id) },
        }))
}

/// Tells the client which of its preferences were honoured (RFC 7240, section 3).
fn add_preference_applied(response: &mut HttpResponse, preferences: &[String]) {
    if preferences.is_empty() {
        return;
    }

    let name = HeaderName::from_static("preference-applied");
    let value = HeaderValue::from_str(&preferences.join(", ")).expect("preferences are ASCII");
    response.headers_mut().insert(name, value);
}
