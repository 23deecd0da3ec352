//! Every command over HTTP: the request becomes a call of `Service::submit`, and the answer of the command an HTTP response.

use std::time::{Duration, SystemTime};

use actix_web::http::StatusCode;
use actix_web::http::header::{HeaderName, HeaderValue, HttpDate, IF_MATCH, IF_NONE_MATCH, LOCATION, RETRY_AFTER};
use actix_web::{HttpRequest, HttpResponse, web};
use serde::Serialize;

use super::access::RequestNotes;
use super::caller::{KeyOwner, refuse};
use super::error::ApiError;
use super::state::AppState;
use super::trace_id::TraceId;
use super::{body, path, prefer, server};
use crate::commands::{Command, CommandRequest};
use crate::db;
use crate::idempotency::key::IdempotencyKey;
use crate::idempotency::response::{Outcome, StoredResponse, operation_path};
use crate::metrics::CommandOutcome;
use crate::problem::{Links, Problem};

/// Handles one request of command `C`. An invalid API key (401) or a missing scope (403) takes precedence over other client errors, so
/// `refuse` checks the API key first.
///
/// # Errors
/// Every answer that is a problem and was not recorded.
pub async fn handle<C: Command + Clone>(
    request: HttpRequest,
    payload: web::Payload,
    state: &AppState,
    caller: KeyOwner,
) -> Result<HttpResponse, ApiError> {
    let notes = RequestNotes::of(&request);
    notes.command(C::SPEC.name);
    let scope = Some(C::SPEC.scope);
    let key = match key_of(&request) {
        Ok(key) => key,
        Err(problem) => return Err(refuse(&request, &caller.0, scope, problem).await.into()),
    };
    let wait = prefer::wait(request.headers()).map(|wait| wait.min(state.config.wait_limit));
    let answer = match submit::<C>(&request, payload, state, &caller, (&key, wait)).await {
        Err(problem) if problem.status() < 500 => Err(refuse(&request, &caller.0, scope, problem).await),
        answer => answer,
    };
    if let Ok(Outcome::Replay { left, .. }) = &answer {
        notes.replay(*left, state.config.replay_window);
    }
    if let Some(outcome) = outcome_of(&answer) {
        notes.outcome(outcome);
    }
    answer
        .and_then(|answer| respond(answer, key.as_str()))
        // Only a refusal can be large. It is recorded, so the same key gets it later.
        .and_then(|response| state.hand_out(&caller.0.tenant_id, response))
        .map(|response| with_preference(response, wait))
        .map_err(|problem| ApiError { problem, idempotency_key: Some(key.as_str().to_owned()) })
}

/// Reads the request, and submits the command.
async fn submit<C: Command + Clone>(
    request: &HttpRequest,
    payload: web::Payload,
    state: &AppState,
    caller: &KeyOwner,
    (key, wait): (&IdempotencyKey, Option<Duration>),
) -> Result<Outcome, Problem> {
    let share = unless_given_up(request, state.admit_body(&caller.0.tenant_id, request)).await?;
    let body = body::read(request, payload, state.config.max_body, state.config.body_timeout).await?;
    // Until the command has its answer the body is in memory.
    let _share = match body::declared_length(request.headers()) {
        Some(_) => share,
        None => state.weigh_body(&caller.0.tenant_id, body.len() as u64, share),
    };
    let [if_match, if_none_match] = [IF_MATCH, IF_NONE_MATCH].map(|name| header_text(request, name));
    let trace_id = TraceId::of(request).as_str().to_owned();
    let parameters = path::params(request)?;
    let asked = CommandRequest { parameters, if_match, if_none_match, body: body.into(), wait, trace_id };
    unless_given_up(request, state.service.submit::<C>(&caller.0, key, asked)).await
}

/// Ends a wait whose client has left. Work that has a connection to the database runs to its end.
async fn unless_given_up<T>(
    request: &HttpRequest,
    wait: impl Future<Output = Result<T, Problem>>,
) -> Result<T, Problem> {
    tokio::select! {
        biased;
        done = wait => done,
        // A 503 counts in the metrics, also where nobody reads it.
        () = server::given_up(request) => {
            Err(Problem::unavailable("The client has ended the connection: the outcome is not known. The same key finds out.", 1))
        }
    }
}

/// A header as it was sent, several lines of it joined (RFC 9110, section 5.3).
fn header_text(request: &HttpRequest, name: HeaderName) -> Option<String> {
    let lines: Vec<_> =
        request.headers().get_all(name).map(|value| String::from_utf8_lossy(value.as_bytes()).into_owned()).collect();
    (!lines.is_empty()).then(|| lines.join(", "))
}

fn key_of(request: &HttpRequest) -> Result<IdempotencyKey, Problem> {
    let values: Vec<&[u8]> = request.headers().get_all("idempotency-key").map(HeaderValue::as_bytes).collect();
    IdempotencyKey::from_headers(&values)
}

/// The outcome label for logs and metrics. `None` for a client error before the claim.
fn outcome_of(result: &Result<Outcome, Problem>) -> Option<CommandOutcome> {
    match result {
        Ok(answer) => Some(match answer {
            Outcome::First { refused: false, .. } => CommandOutcome::Executed,
            Outcome::First { refused: true, .. } => CommandOutcome::Refused,
            Outcome::Replay { .. } => CommandOutcome::Replayed,
            Outcome::Conflict(_) => CommandOutcome::Conflict,
            Outcome::Expired(_) => CommandOutcome::Expired,
            Outcome::InProgress { .. } => CommandOutcome::InProgress,
        }),
        Err(problem) => (problem.status() >= 500).then_some(CommandOutcome::Fault),
    }
}

fn respond(answer: Outcome, key: &str) -> Result<HttpResponse, Problem> {
    match answer {
        Outcome::First { recorded, expires, .. } => Ok(recorded_response(recorded, key, expires, false)),
        Outcome::Replay { recorded, expires, .. } => Ok(recorded_response(recorded, key, expires, true)),
        Outcome::Conflict(problem) | Outcome::Expired(problem) => Err(*problem),
        Outcome::InProgress { operation_id } => Ok(in_progress(&operation_id, key)),
    }
}

/// Tells the client that its `Prefer: wait` was heeded (RFC 7240, section 3).
fn with_preference(mut response: HttpResponse, wait: Option<Duration>) -> HttpResponse {
    if let Some((name, value)) = wait.map(prefer::applied)
        && let Ok(value) = HeaderValue::from_str(&value)
    {
        response.headers_mut().insert(HeaderName::from_static(name), value);
    }
    response
}

fn recorded_response(recorded: StoredResponse, key: &str, expires: db::Timestamp, replayed: bool) -> HttpResponse {
    let status = StatusCode::from_u16(recorded.status).unwrap_or(StatusCode::INTERNAL_SERVER_ERROR);
    let mut response = HttpResponse::build(status);
    response.content_type(recorded.content_type);
    if let Some(location) = recorded.location {
        response.insert_header((LOCATION, location));
    }
    response.insert_header(("Idempotency-Key", key));
    response.insert_header(("Idempotent-Replayed", if replayed { "true" } else { "false" }));
    response.insert_header(("Idempotency-Expires", HttpDate::from(SystemTime::from(expires.and_utc()))));
    response.body(recorded.body)
}

/// 202: another request with the key was still running at the end of the wait limit.
fn in_progress(operation_id: &str, key: &str) -> HttpResponse {
    let mut response = HttpResponse::Accepted();
    response.insert_header(("Idempotency-Key", key));
    response.insert_header((RETRY_AFTER, RETRY_AFTER_SECONDS)).json(InProgress {
        status: "processing",
        operation_id,
        links: Links::default().with("operation", operation_path(operation_id)),
    })
}

/// How long a client should wait after a 202 before it retries.
const RETRY_AFTER_SECONDS: u64 = 1;

#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
struct InProgress<'a> {
    status: &'static str,
    operation_id: &'a str,
    links: Links,
}
