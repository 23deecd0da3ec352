//! The pattern: claim the key, execute the command and store the response in one transaction.
//! Start with [`run`]. Copy this file as it is, with `mod dialect` for your database.

use actix_web::body::BoxBody;
use actix_web::error::InternalError;
use actix_web::http::StatusCode;
use actix_web::{HttpRequest, HttpResponse, Responder};
use diesel::connection::SimpleConnection;
use diesel::expression::SqlLiteral;
use diesel::prelude::*;
use diesel::result::Error::SerializationError;
use diesel::sql_types::BigInt;
use serde::Serialize;
use serde_json::json;
use sha2::{Digest, Sha256};

use crate::dialect::{Db, UNIX_TIME, try_lock};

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
        response_type -> Text,
        response_location -> Nullable<Text>,
        response_body -> Text,
    }
}

/// Unix time by the database's clock, on which all instances of the service agree.
fn now() -> SqlLiteral<BigInt> {
    diesel::dsl::sql(UNIX_TIME)
}

/// Executes a command at most once per client and key.
///
/// `execute` must write only through the connection it is given. A success commits with its writes.
/// A rejection (`Ok` with a 4xx) is stored and replayed too, but its writes are undone. After `Err`,
/// a 5xx or a crash, everything rolls back and the key is free for a retry.
pub fn run<E: From<diesel::result::Error>>(
    db: &mut Db,
    request: &Request,
    execute: impl FnOnce(&mut Db) -> Result<Response, E>,
) -> Result<Outcome, E> {
    db.transaction(|db| {
        let this_key = operations::table
            .filter(operations::client_id.eq(&request.client_id))
            .filter(operations::idempotency_key.eq(&request.idempotency_key));

        // 1. Claim the key. The unique constraint picks the winner; the lock only spares the
        //    others an unlimited wait for it.
        let mut claimed = None;
        if try_lock(db, request.lock_id())? {
            diesel::delete(this_key.filter(operations::expires_at.le(now()))).execute(db)?;
            claimed = diesel::insert_into(operations::table)
                .values((request, operations::expires_at.eq(now() + TTL_SECONDS)))
                .on_conflict((operations::client_id, operations::idempotency_key))
                .do_nothing()
                .returning(operations::id)
                .get_result(db)
                .optional()?;
        }
        let Some(id) = claimed else {
            let is_retry = operations::fingerprint.eq(&request.fingerprint);
            let columns = (is_retry, operations::id, Response::as_select());
            let stored = this_key
                .filter(operations::expires_at.gt(now()))
                .select(columns);
            return Ok(match stored.first(db).optional()? {
                Some((true, id, response)) => Outcome::Replayed(id, response),
                Some(_) => Outcome::Conflict,
                None => Outcome::InProgress,
            });
        };

        // 2. Execute the command.
        db.batch_execute("SAVEPOINT command")?;
        let response = execute(db)?;
        if response.status >= 400 {
            db.batch_execute("ROLLBACK TO SAVEPOINT command")?;
        }

        // 3. Store the response, unless a retry might get a better one.
        if response.status >= 500 {
            diesel::delete(this_key).execute(db)?;
            return Ok(Outcome::Failed(response));
        }
        diesel::update(this_key).set(&response).execute(db)?;
        Ok(Outcome::Executed(id, response))
    })
}

/// The stored response of one of this client's operations, unless it has expired.
pub fn find(db: &mut Db, client_id: &str, id: i64) -> QueryResult<Option<Response>> {
    let operation = operations::table
        .find(id)
        .filter(operations::client_id.eq(client_id));
    operation
        .filter(operations::expires_at.gt(now()))
        .select(Response::as_select())
        .first(db)
        .optional()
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
    pub fn new(
        http: &HttpRequest,
        client_id: &str,
        payload: &impl Serialize,
    ) -> actix_web::Result<Self> {
        let key = http
            .headers()
            .get("Idempotency-Key")
            .and_then(|value| value.to_str().ok())
            .unwrap_or_default();
        // The IETF draft puts the key in quotes. Most clients do not.
        let key = key
            .strip_prefix('"')
            .and_then(|rest| rest.strip_suffix('"'))
            .unwrap_or(key);
        if key.is_empty() || key.len() > MAX_KEY_LENGTH {
            let detail = format!(
                "Send an Idempotency-Key header of 1 to {MAX_KEY_LENGTH} ASCII characters."
            );
            return Err(problem(StatusCode::BAD_REQUEST, &detail));
        }
        let intent = (
            http.method().as_str(),
            http.path(),
            http.query_string(),
            payload,
        );
        let fingerprint =
            Sha256::digest(serde_json::to_vec(&intent).map_err(internal_error)?).to_vec();
        Ok(Self {
            client_id: client_id.to_owned(),
            idempotency_key: key.to_owned(),
            fingerprint,
        })
    }

    fn lock_id(&self) -> i64 {
        let hash = Sha256::digest(format!("{}\n{}", self.client_id, self.idempotency_key));
        i64::from_be_bytes(std::array::from_fn(|index| hash[index]))
    }
}

/// A command's response, as it is stored and replayed.
#[derive(Queryable, Selectable, AsChangeset)]
#[diesel(table_name = operations)]
pub struct Response {
    #[diesel(column_name = response_status)]
    pub status: i32,
    #[diesel(column_name = response_type)]
    pub content_type: String,
    #[diesel(column_name = response_location)]
    pub location: Option<String>,
    /// JSON, kept as text so that a replay has the same bytes.
    #[diesel(column_name = response_body)]
    pub body: String,
}

impl Response {
    /// The same body that `HttpResponse::json` would send.
    pub fn json(
        status: StatusCode,
        location: Option<String>,
        body: &impl Serialize,
    ) -> QueryResult<Self> {
        let body = serde_json::to_string(body).map_err(|error| SerializationError(error.into()))?;
        Ok(Self {
            status: status.as_u16().into(),
            content_type: "application/json".to_owned(),
            location,
            body,
        })
    }

    /// A rejection in the format of RFC 9457.
    pub fn problem(status: StatusCode, detail: &str) -> Self {
        let body = json!({"title": status.canonical_reason(), "status": status.as_u16(), "detail": detail});
        let content_type = "application/problem+json".to_owned();
        Self {
            status: status.as_u16().into(),
            content_type,
            location: None,
            body: body.to_string(),
        }
    }

    fn into_http(self, headers: &[(&str, &str)]) -> HttpResponse {
        let status = u16::try_from(self.status)
            .ok()
            .and_then(|code| StatusCode::from_u16(code).ok());
        let mut http = HttpResponse::build(status.unwrap_or(StatusCode::INTERNAL_SERVER_ERROR));
        let location = self.location.as_deref().map(|path| ("Location", path));
        for header in headers.iter().copied().chain(location) {
            http.insert_header(header);
        }
        http.content_type(self.content_type).body(self.body)
    }
}

/// The result of [`run`], with the id of the operation. A handler can return it.
pub enum Outcome {
    Executed(i64, Response),
    Replayed(i64, Response),
    /// A 5xx, which is not stored.
    Failed(Response),
    /// The key was already used for a different request.
    Conflict,
    /// A request that has not committed yet holds the lock.
    InProgress,
}

impl Responder for Outcome {
    type Body = BoxBody;

    fn respond_to(self, _: &HttpRequest) -> HttpResponse {
        let (id, response, replayed) = match self {
            Self::Executed(id, response) => (id, response, "false"),
            Self::Replayed(id, response) => (id, response, "true"),
            Self::Failed(response) => return response.into_http(&[]),
            Self::Conflict => {
                return problem(
                    StatusCode::CONFLICT,
                    "This Idempotency-Key was used for a different request.",
                )
                .into();
            }
            Self::InProgress => {
                let detail =
                    "An earlier request is still in progress. Retry with the same Idempotency-Key.";
                return Response::problem(StatusCode::CONFLICT, detail)
                    .into_http(&[("Retry-After", "1")]);
            }
        };
        response.into_http(&[
            ("Idempotent-Replayed", replayed),
            ("Operation-Id", &id.to_string()),
        ])
    }
}

/// An error that is not stored, in the same format as [`Response::problem`].
pub fn problem(status: StatusCode, detail: &str) -> actix_web::Error {
    InternalError::from_response(
        detail.to_owned(),
        Response::problem(status, detail).into_http(&[]),
    )
    .into()
}

/// Logs `error`, and gives the client a 500 without its details.
pub fn internal_error(error: impl std::fmt::Display) -> actix_web::Error {
    eprintln!("internal error: {error}");
    problem(
        StatusCode::INTERNAL_SERVER_ERROR,
        "Internal error. Retry with the same Idempotency-Key.",
    )
}
