//! The pattern: claim the key, execute the command and store the response in one transaction.
//! Start with [`run`]. This file uses nothing else from the example, so it can be copied as it is.

use actix_web::body::BoxBody;
use actix_web::error::InternalError;
use actix_web::http::{StatusCode, header};
use actix_web::{HttpRequest, HttpResponse, Responder};
use diesel::expression::SqlLiteral;
use diesel::prelude::*;
use diesel::sql_types::BigInt;
use serde::Serialize;
use serde_json::json;
use sha2::{Digest, Sha256};

type Db = diesel::SqliteConnection;

/// How long a response is replayed. Afterwards its key executes again, so choose a TTL longer than
/// any client keeps retrying.
const TTL_SECONDS: i64 = 7 * 24 * 60 * 60;
const MAX_KEY_LENGTH: usize = 255;

diesel::table! {
    operations (id) {
        id -> BigInt,
        client_id -> Text,
        idempotency_key -> Text,
        fingerprint -> Binary,
        expires_at -> BigInt,
        response_status -> Integer,
        response_location -> Nullable<Text>,
        response_body -> Text,
    }
}

/// Unix time by the database's clock, on which all instances of the service agree.
fn now() -> SqlLiteral<BigInt> {
    diesel::dsl::sql("unixepoch()")
}

/// Executes a command at most once per client and key.
///
/// `execute` must write only through the connection it is given. If it returns `Ok`, its writes
/// and its response commit together. If it returns `Err` or the process dies, everything rolls back
/// and the key is free for a retry.
pub fn run<E: From<diesel::result::Error>>(
    db: &mut Db,
    request: &Request,
    execute: impl FnOnce(&mut Db) -> Result<Response, E>,
) -> Result<Outcome, E> {
    db.transaction(|db| {
        let this_key = operations::table
            .filter(operations::client_id.eq(&request.client_id))
            .filter(operations::idempotency_key.eq(&request.idempotency_key));
        diesel::delete(this_key.filter(operations::expires_at.le(now()))).execute(db)?;

        // 1. Claim the key. A concurrent request waits until the winner commits or rolls back.
        let claimed = diesel::insert_into(operations::table)
            .values((request, operations::expires_at.eq(now() + TTL_SECONDS)))
            .on_conflict((operations::client_id, operations::idempotency_key))
            .do_nothing()
            .returning(operations::id)
            .get_result(db)
            .optional()?;
        let Some(id) = claimed else {
            let columns = (operations::id, operations::fingerprint, Response::as_select());
            let (id, fingerprint, response): (i64, Vec<u8>, Response) = this_key.select(columns).first(db)?;
            let is_retry = fingerprint == request.fingerprint;
            return Ok(if is_retry { Outcome::Replayed(id, response) } else { Outcome::Conflict });
        };

        // 2. Execute the command.
        let response = execute(db)?;

        // 3. Store the response.
        diesel::update(this_key).set(&response).execute(db)?;
        Ok(Outcome::Executed(id, response))
    })
}

/// The stored response of one of this client's operations, unless it has expired.
pub fn find(db: &mut Db, client_id: &str, id: i64) -> QueryResult<Option<Response>> {
    let operation = operations::table.find(id).filter(operations::client_id.eq(client_id));
    operation.filter(operations::expires_at.gt(now())).select(Response::as_select()).first(db).optional()
}

/// Deletes expired keys. This only frees space: [`run`] does not depend on it.
pub fn delete_expired(db: &mut Db) -> QueryResult<usize> {
    diesel::delete(operations::table.filter(operations::expires_at.le(now()))).execute(db)
}

/// Who sent a request, under which key, and what it asks for.
#[derive(Insertable)]
#[diesel(table_name = operations)]
pub struct Request {
    client_id: String,
    idempotency_key: String,
    fingerprint: Vec<u8>,
}

impl Request {
    /// Reads the `Idempotency-Key` header, and fails with 400 if it is missing or invalid.
    ///
    /// `client_id` is the authenticated caller, not its token, which may change between retries.
    /// `payload` is the parsed body, so field order and white space do not affect the fingerprint.
    pub fn new(http: &HttpRequest, client_id: &str, payload: &impl Serialize) -> actix_web::Result<Self> {
        let key = http.headers().get("Idempotency-Key").and_then(|value| value.to_str().ok()).unwrap_or_default();
        // The IETF draft puts the key in quotes. Most clients do not.
        let key = key.strip_prefix('"').and_then(|rest| rest.strip_suffix('"')).unwrap_or(key);
        if key.is_empty() || key.len() > MAX_KEY_LENGTH {
            let detail = format!("Send an Idempotency-Key header of 1 to {MAX_KEY_LENGTH} ASCII characters.");
            return Err(problem(StatusCode::BAD_REQUEST, &detail));
        }
        let intent = serde_json::to_vec(&(http.method().as_str(), http.path(), http.query_string(), payload))?;
        let fingerprint = Sha256::digest(intent).to_vec();
        Ok(Self { client_id: client_id.to_owned(), idempotency_key: key.to_owned(), fingerprint })
    }
}

/// A command's response, as it is stored and replayed.
#[derive(Queryable, Selectable, AsChangeset)]
#[diesel(table_name = operations)]
pub struct Response {
    #[diesel(column_name = response_status)]
    pub status: i32,
    #[diesel(column_name = response_location)]
    pub location: Option<String>,
    /// JSON, kept as text so that a replay has the same bytes.
    #[diesel(column_name = response_body)]
    pub body: String,
}

impl Response {
    pub fn new(status: StatusCode, location: Option<String>, body: &serde_json::Value) -> Self {
        Self { status: status.as_u16().into(), location, body: body.to_string() }
    }
}

/// The result of [`run`], with the id of the operation. A handler can return it.
pub enum Outcome {
    Executed(i64, Response),
    Replayed(i64, Response),
    /// The key was already used for a different request.
    Conflict,
}

impl Responder for Outcome {
    type Body = BoxBody;

    fn respond_to(self, _: &HttpRequest) -> HttpResponse {
        let (id, response, replayed) = match self {
            Self::Executed(id, response) => (id, response, "false"),
            Self::Replayed(id, response) => (id, response, "true"),
            Self::Conflict => {
                return problem(StatusCode::CONFLICT, "This Idempotency-Key was used for a different request.").into();
            }
        };
        let status = u16::try_from(response.status).ok().and_then(|code| StatusCode::from_u16(code).ok());
        let mut http = HttpResponse::build(status.unwrap_or(StatusCode::INTERNAL_SERVER_ERROR));
        http.insert_header(("Idempotent-Replayed", replayed)).insert_header(("Operation-Id", id));
        if let Some(location) = response.location {
            http.insert_header((header::LOCATION, location));
        }
        http.content_type("application/json").body(response.body)
    }
}

/// An error response in the format of RFC 9457.
pub fn problem(status: StatusCode, detail: &str) -> actix_web::Error {
    let body = json!({"title": status.canonical_reason(), "status": status.as_u16(), "detail": detail});
    let response = HttpResponse::build(status).content_type("application/problem+json").json(body);
    InternalError::from_response(detail.to_owned(), response).into()
}
