//! The pattern: claim the key, execute the command and store the response, in one transaction.
//! Start with [`run`].
//!
//! You can copy this file unchanged. It needs a type `Db` in its parent module, and the
//! [`Dialect`] for that type from `postgres.rs` or `sqlite.rs`.

#![allow(
    dead_code,
    reason = "a service that copies this file may not need all of it"
)]

use std::fmt::{self, Display};
use std::time::SystemTime;

use actix_web::body::{BoxBody, MessageBody};
use actix_web::http::StatusCode;
use actix_web::http::header::{CONTENT_TYPE, HttpDate, LOCATION};
use actix_web::{HttpRequest, HttpResponse, Responder, ResponseError};
use chrono::{NaiveDateTime, TimeDelta};
use diesel::prelude::*;
use serde_json::{Value, json};
use sha2::{Digest, Sha256};
use uuid::Uuid;

use super::Db;

/// How long a response is replayed once its operation is final. Make it longer than any client
/// keeps retrying, and document it for each route.
const RESPONSE_TTL: TimeDelta = TimeDelta::days(7);

/// How long a used key stays reserved once its operation is final. Make it longer than the age of
/// any queue, file or backup that someone might resend requests from.
const KEY_RETENTION: TimeDelta = TimeDelta::days(400);

const MAX_KEY_LENGTH: usize = 255;

/// Executes a command at most once per client and key.
///
/// `execute` must have no side effects outside the connection that it's given. Its
/// [rejections](is_rejection) are stored and replayed just like successes, so a retry never gets a
/// different answer. Any other error, or a crash before the commit, rolls everything back and
/// leaves the key free for a retry.
pub fn run<E>(
    db: &mut Db,
    request: &Request,
    execute: impl FnOnce(&mut Db, &Claim) -> Result<Response, E>,
) -> Result<Outcome, E>
where
    E: ResponseError + From<KeyError> + From<diesel::result::Error>,
{
    db.transaction(|db| {
        db.configure_transaction()?;

        // 1. Claim the key. Only one request can succeed.
        let Some(claim) = try_claim(db, request)? else {
            return Ok(replay_or_conflict(db, request)??);
        };

        // 2. Execute the command. The inner transaction is a savepoint, so a rejection undoes the
        //    command's writes but keeps the claim.
        let response = match db.transaction(|db| execute(db, &claim)) {
            Ok(response) => response,
            Err(error) => Response::rejection(&error).ok_or(error)?,
        };

        // 3. Store the response. All three steps commit together.
        Ok(save_response(db, &claim, response)?)
    })
}

/// Inserts the operation for this key. Returns `None` if another request has claimed the key,
/// whether or not it has committed.
fn try_claim(db: &mut Db, request: &Request) -> QueryResult<Option<Claim>> {
    // The lock picks a winner among concurrent requests, so the losers don't tie up a connection
    // waiting for it. The unique constraint stops later requests and acts as a backstop.
    if !db.try_lock(request.lock_id())? {
        return Ok(None);
    }

    // A key that's past its retention is free, even if the cleanup hasn't deleted it yet.
    let now = db.now()?;
    diesel::delete(operations::table)
        .filter(operations::client_id.eq(&request.client_id))
        .filter(operations::idempotency_key.eq(&request.idempotency_key))
        .filter(operations::key_expires_at.le(now))
        .execute(db)?;

    let claim = Claim {
        id: format!("op_{}", Uuid::now_v7().simple()),
        created_at: now,
    };
    Ok(db.try_insert(request, &claim)?.then_some(claim))
}

/// Responds to a request whose key is already claimed, without executing or storing anything.
fn replay_or_conflict(db: &mut Db, request: &Request) -> QueryResult<Result<Outcome, KeyError>> {
    let now = db.now()?;
    let committed: Option<Operation> = operations::table
        .filter(operations::client_id.eq(&request.client_id))
        .filter(operations::idempotency_key.eq(&request.idempotency_key))
        .select(Operation::as_select())
        .first(db)
        .optional()?;

    // A claim is invisible until it commits.
    let Some(operation) = committed.and_then(|operation| operation.remaining_at(now)) else {
        return Ok(Err(KeyError::InProgress));
    };

    let operation_id = operation.id.clone();
    if operation.fingerprint != request.fingerprint {
        return Ok(Err(KeyError::Conflict { operation_id }));
    }

    // Executing a late retry would duplicate the effect, so a key outlives its response.
    if operation.response_body.is_none() {
        return Ok(Err(KeyError::Expired { operation_id }));
    }

    Ok(Ok(Outcome {
        operation,
        is_replay: true,
    }))
}

fn save_response(db: &mut Db, claim: &Claim, response: Response) -> QueryResult<Outcome> {
    if response.status.is_final() {
        update_status(db, &claim.id, response.status, None)?;
    }

    let row = operations::table.find(&claim.id);
    diesel::update(row)
        .set((
            operations::response_status.eq(i32::from(response.http_status.as_u16())),
            operations::response_content_type.eq(response.content_type),
            operations::response_location.eq(response.location),
            operations::response_body.eq(response.body),
            operations::resource_id.eq(response.resource_id),
        ))
        .execute(db)?;

    // The first response is sent from the stored row too, so a replay can't differ from it.
    Ok(Outcome {
        operation: row.select(Operation::as_select()).first(db)?,
        is_replay: false,
    })
}

/// Records the progress of a [pending](Response::pending) operation. Call it in the transaction
/// that records the cause. Without a new `detail`, the earlier one stays.
///
/// A final status starts the response TTL and the key retention, and never changes again.
pub fn update_status(
    db: &mut Db,
    operation_id: &str,
    status: Status,
    detail: Option<&str>,
) -> QueryResult<()> {
    let now = db.now()?;
    let end_of = |period| status.is_final().then(|| now + period);

    diesel::update(operations::table.find(operation_id))
        .filter(operations::key_expires_at.is_null())
        .set((
            operations::status.eq(status.as_str()),
            detail.map(|detail| operations::detail.eq(detail)),
            operations::response_expires_at.eq(end_of(RESPONSE_TTL)),
            operations::key_expires_at.eq(end_of(KEY_RETENTION)),
        ))
        .execute(db)?;

    Ok(())
}

/// Finds one of this client's operations, unless its key is past its retention.
pub fn find(db: &mut Db, client_id: &str, id: &str) -> QueryResult<Option<Operation>> {
    // IDs never contain NUL, and PostgreSQL would return an error for one instead of no rows.
    if id.contains('\0') {
        return Ok(None);
    }

    let now = db.now()?;
    let found: Option<Operation> = operations::table
        .find(id)
        .filter(operations::client_id.eq(client_id))
        .select(Operation::as_select())
        .first(db)
        .optional()?;

    Ok(found.and_then(|operation| operation.remaining_at(now)))
}

/// Deletes expired keys and responses. This only frees up space and never affects a response.
pub fn delete_expired(db: &mut Db) -> QueryResult<()> {
    let now = db.now()?;

    diesel::delete(operations::table)
        .filter(operations::key_expires_at.le(now))
        .execute(db)?;

    diesel::update(operations::table)
        .filter(operations::response_expires_at.le(now))
        .filter(operations::response_body.is_not_null())
        .set(operations::response_body.eq(None::<String>))
        .execute(db)?;

    Ok(())
}

/// A request's client, idempotency key and payload.
#[derive(Insertable)]
#[diesel(table_name = operations)]
pub struct Request {
    client_id: String,
    idempotency_key: String,
    fingerprint: Vec<u8>,
}

impl Request {
    /// Fails if the `Idempotency-Key` header is missing or invalid.
    pub fn new(http: &HttpRequest, client_id: &str, body: &Value) -> Result<Self, KeyError> {
        Ok(Self {
            client_id: client_id.to_owned(),
            idempotency_key: read_key(http)?.to_owned(),
            fingerprint: fingerprint(http, body),
        })
    }

    /// Hashes the client and key into a lock ID. A collision only causes an unnecessary retry.
    fn lock_id(&self) -> i64 {
        let hash = Sha256::digest(format!("{}\n{}", self.client_id, self.idempotency_key));
        i64::from_be_bytes(std::array::from_fn(|index| hash[index]))
    }
}

fn read_key(http: &HttpRequest) -> Result<&str, KeyError> {
    let mut headers = http.headers().get_all("Idempotency-Key");
    let header = headers.next().ok_or(KeyError::Missing)?;
    let is_repeated = headers.next().is_some();

    // The IETF draft puts the key in quotes, but most clients don't.
    let text = header.to_str().unwrap_or_default();
    let unquoted = text
        .strip_prefix('"')
        .and_then(|rest| rest.strip_suffix('"'));
    let key = unquoted.unwrap_or(text);

    let has_valid_length = (1..=MAX_KEY_LENGTH).contains(&key.len());
    let is_visible = key.bytes().all(|byte| byte.is_ascii_graphic());
    if is_repeated || !has_valid_length || !is_visible {
        return Err(KeyError::Invalid);
    }

    Ok(key)
}

/// A hash of everything that determines what the command does. It's how a retry is recognised.
///
/// Never change this function while keys are stored, or their retries will become conflicts.
fn fingerprint(http: &HttpRequest, body: &Value) -> Vec<u8> {
    let mut payload = json!([
        http.method().as_str(),
        http.path(),
        http.query_string(),
        body
    ]);

    // A client that serialises the request again for a retry may rearrange the fields.
    payload.sort_all_objects();

    Sha256::digest(payload.to_string()).to_vec()
}

/// Why a request was neither executed nor replayed. None of these is stored.
#[derive(Debug)]
pub enum KeyError {
    /// Respond with 400.
    Missing,
    /// Respond with 400.
    Invalid,
    /// Respond with 409 and `Retry-After`.
    InProgress,
    /// Respond with 409.
    Conflict { operation_id: String },
    /// Respond with 409, and link to the operation, which still has the result's ID.
    Expired { operation_id: String },
}

impl Display for KeyError {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str(match self {
            Self::Missing => "Send an Idempotency-Key header, such as a UUID.",
            Self::Invalid => "Send one key of 1 to 255 visible ASCII characters.",
            Self::InProgress => "An earlier request is still in progress. Retry with the same key.",
            Self::Conflict { .. } => {
                "This key was used with a different payload. Nothing was executed."
            }
            Self::Expired { .. } => "This request was executed, and its response has expired.",
        })
    }
}

/// The right to execute a command: a new operation that has no response yet.
#[derive(Insertable)]
#[diesel(table_name = operations)]
pub struct Claim {
    /// The operation ID.
    pub id: String,
    /// The timestamp for every row that the command writes.
    pub created_at: NaiveDateTime,
}

/// A command's response.
pub struct Response {
    status: Status,
    http_status: StatusCode,
    content_type: Option<String>,
    location: Option<String>,
    body: String,
    resource_id: Option<String>,
}

impl Response {
    /// `resource_id` identifies what the command created or changed. It outlives the response TTL,
    /// so a late retry can still find the result.
    pub fn success(http_status: StatusCode, resource_id: &str, body: &Value) -> Self {
        Self {
            status: Status::Succeeded,
            http_status,
            content_type: Some("application/json".to_owned()),
            location: None,
            body: body.to_string(),
            resource_id: Some(resource_id.to_owned()),
        }
    }

    /// Sets the `Location` header, for replays too.
    pub fn with_location(mut self, location: String) -> Self {
        self.location = Some(location);
        self
    }

    /// Leaves the operation `processing` until someone finishes it with [`update_status`].
    pub fn pending(mut self) -> Self {
        self.status = Status::Processing;
        self
    }

    /// The status, content type and text of an error's own response, if it's a rejection.
    fn rejection(error: &impl ResponseError) -> Option<Self> {
        let (head, body) = error.error_response().into_parts();
        if !is_rejection(head.status()) {
            return None;
        }

        let content_type = head.headers().get(CONTENT_TYPE);
        Some(Self {
            status: Status::Failed,
            http_status: head.status(),
            content_type: content_type.and_then(|value| value.to_str().ok().map(String::from)),
            location: None,
            body: String::from_utf8_lossy(&body.try_into_bytes().ok()?).into_owned(),
            resource_id: None,
        })
    }
}

/// Whether an error is the command's final answer. A 401, 403, 408 or 429 isn't: the same request
/// can succeed once the client has valid credentials or has waited.
fn is_rejection(status: StatusCode) -> bool {
    status.is_client_error() && !matches!(status.as_u16(), 401 | 403 | 408 | 429)
}

/// The progress of a command.
#[derive(Clone, Copy)]
pub enum Status {
    /// The command has committed, and its effect on another system is under way.
    Processing,
    /// Final.
    Succeeded,
    /// Final. The command or the other system rejected the request.
    Failed,
    /// The effect on the other system needs a person's attention. It may have happened.
    Unresolved,
}

impl Status {
    pub fn is_final(self) -> bool {
        matches!(self, Self::Succeeded | Self::Failed)
    }

    pub fn as_str(self) -> &'static str {
        match self {
            Self::Processing => "processing",
            Self::Succeeded => "succeeded",
            Self::Failed => "failed",
            Self::Unresolved => "unresolved",
        }
    }
}

/// A committed claim with its response.
#[derive(Queryable, Selectable)]
#[diesel(table_name = operations)]
pub struct Operation {
    pub id: String,
    fingerprint: Vec<u8>,
    pub created_at: NaiveDateTime,
    /// The name of its [`Status`].
    pub status: String,
    /// The latest `detail` that [`update_status`] was given.
    pub detail: Option<String>,
    /// `None` until the status is final.
    pub response_expires_at: Option<NaiveDateTime>,
    key_expires_at: Option<NaiveDateTime>,
    response_status: i32,
    response_content_type: Option<String>,
    response_location: Option<String>,
    /// `None` after the response TTL.
    pub response_body: Option<String>,
    pub resource_id: Option<String>,
}

impl Operation {
    /// What's left of the operation at `now`. It expires on time, even if the cleanup is late.
    fn remaining_at(mut self, now: NaiveDateTime) -> Option<Self> {
        let has_passed = |end: Option<NaiveDateTime>| end.is_some_and(|end| end <= now);

        if has_passed(self.response_expires_at) {
            self.response_body = None;
        }
        (!has_passed(self.key_expires_at)).then_some(self)
    }
}

/// A stored response that's being sent to the client, either for the first time or as a replay.
pub struct Outcome {
    operation: Operation,
    is_replay: bool,
}

impl Responder for Outcome {
    type Body = BoxBody;

    fn respond_to(self, _: &HttpRequest) -> HttpResponse {
        let stored = self.operation;
        let status = u16::try_from(stored.response_status)
            .ok()
            .and_then(|status| StatusCode::from_u16(status).ok())
            .expect("an operation commits only with the status of its response");

        // Until the operation is final, this is the earliest time at which the TTL could end.
        let expires_at = stored
            .response_expires_at
            .unwrap_or(stored.created_at + RESPONSE_TTL);
        let expires_at = HttpDate::from(SystemTime::from(expires_at.and_utc()));

        let mut response = HttpResponse::build(status);
        response.insert_header(("Idempotent-Replayed", self.is_replay.to_string()));
        response.insert_header(("Idempotency-Expires", expires_at));
        if let Some(content_type) = stored.response_content_type {
            response.content_type(content_type);
        }
        if let Some(location) = stored.response_location {
            response.insert_header((LOCATION, location));
        }

        response.body(stored.response_body.unwrap_or_default())
    }
}

/// What each database does in its own way.
pub trait Dialect {
    /// Sets the isolation level and timeouts of a transaction that has just begun.
    fn configure_transaction(&mut self) -> QueryResult<()>;

    /// The current time in UTC. It comes from the database so that all processes use one clock.
    fn now(&mut self) -> QueryResult<NaiveDateTime>;

    /// Locks `id` until the transaction ends. Returns `false` if another transaction has the lock.
    fn try_lock(&mut self, id: i64) -> QueryResult<bool>;

    /// Inserts the operation. Returns `false` if its client already has one with this key.
    fn try_insert(&mut self, request: &Request, claim: &Claim) -> QueryResult<bool>;
}

diesel::table! {
    /// The migration explains the columns.
    operations (id) {
        id -> Text,
        client_id -> Text,
        idempotency_key -> Text,
        fingerprint -> Binary,
        created_at -> Timestamp,
        status -> Text,
        detail -> Nullable<Text>,
        response_expires_at -> Nullable<Timestamp>,
        key_expires_at -> Nullable<Timestamp>,
        response_status -> Integer,
        response_content_type -> Nullable<Text>,
        response_location -> Nullable<Text>,
        response_body -> Nullable<Text>,
        resource_id -> Nullable<Text>,
    }
}
