//! The claim of an idempotency key, and the answer that is recorded under it. The claim is the first row of a command's transaction
//! and is never updated; the answer is a row of its own, the last one.

use std::time::Duration;

use diesel::prelude::*;
use sha2::{Digest, Sha256};

use super::operation::Status;
use super::response::{CommandError, CommandOutput, Outcome, StoredResponse, operation_path};
use super::{RequestContext, Tx, difference};
use crate::api_key;
use crate::connection::{Destination, NO_ERP};
use crate::db::schema::{api_keys, claims, connections, operations};
use crate::db::{self, Clock, Db, DbError};
use crate::on_db;
use crate::problem::{Code, Kept, Links, Problem};

#[derive(Insertable)]
#[diesel(table_name = claims, treat_none_as_default_value = false)]
struct NewClaim<'a> {
    tenant_id: &'a str,
    client_id: &'a str,
    command: &'a str,
    idempotency_key: &'a str,
    fingerprint: &'a str,
    operation_id: &'a str,
}

/// Inserts the claim of `call`, so that the key belongs to this transaction, and returns the database's time. While a rival's
/// transaction holds the key, the database makes us wait for it.
///
/// # Errors
/// [`DbError::AlreadyExists`] when a rival has committed a claim of the key. [`DbError::ClaimHeld`] when the rival held the key for longer
/// than the call may wait.
pub fn insert(db: &mut Db, call: &RequestContext) -> Result<db::Timestamp, DbError> {
    let claim = NewClaim {
        tenant_id: &call.tenant_id,
        client_id: &call.client_id,
        command: call.command,
        idempotency_key: call.key.as_str(),
        fingerprint: call.fingerprint.as_str(),
        operation_id: &call.operation_id,
    };
    let inserted = insert_key(db, &claim).map_err(|fault| lock_timeout_as_held(call, fault))?;
    let now = inserted.ok_or_else(|| DbError::AlreadyExists("the claim".to_owned()))?;
    call.permit.claimed();
    Ok(now)
}

/// Treats a database error after the call's deadline as a lock timeout; `trial_write` verifies this guess. Diesel has no error kind for
/// SQLSTATE 55P03, and the error text is localised.
pub(crate) fn lock_timeout_as_held(call: &RequestContext, fault: DbError) -> DbError {
    match fault {
        DbError::Database(_) if call.timeout().is_zero() => DbError::ClaimHeld,
        other => other,
    }
}

fn insert_key(db: &mut Db, claim: &NewClaim<'_>) -> Result<Option<db::Timestamp>, DbError> {
    let created_at = on_db!(db, conn => diesel::insert_into(claims::table)
        .values(claim)
        .on_conflict_do_nothing()
        .returning(claims::created_at)
        .get_result(conn)
        .optional());
    Ok(created_at?)
}

/// Claims a random key and rolls back. After a lock timeout, success means that a rival held the caller's key. Failure means another
/// lock, a full disk or a read-only database.
///
/// # Errors
/// What keeps the tenant's commands from being written right now.
pub fn trial_write(db: &mut Db, tenant_id: &str) -> Result<(), DbError> {
    db.trial(TRIAL_WAIT, |db| claim_and_release(db, tenant_id))
}

/// Claims a random key and deletes the claim, in the caller's transaction. Its COMMIT then has to write, and changes nothing.
pub fn claim_and_release(db: &mut Db, tenant_id: &str) -> Result<(), DbError> {
    // No client can send this key: a blank is not allowed in one.
    let key = format!("trial {}", uuid::Uuid::new_v4());
    let claim =
        NewClaim { tenant_id, client_id: "", command: "", idempotency_key: &key, fingerprint: "", operation_id: "" };
    insert_key(db, &claim)?;
    on_db!(db, conn => diesel::delete(claims::table.find((tenant_id, "", "", &key))).execute(conn))?;
    Ok(())
}

/// Nobody else uses the key of a trial write, so that any wait for it is for a lock elsewhere.
const TRIAL_WAIT: Duration = Duration::from_millis(100);

/// An earlier claim of the key, with its recorded answer.
#[derive(Debug, Queryable)]
pub struct Claim {
    fingerprint: String,
    operation_id: String,
    error: Option<String>,
    order_id: Option<String>,
    resource: Option<String>,
    reply_status: i32,
    reply_content_type: String,
    reply_location: Option<String>,
    reply_body: Option<String>,
    member_digests: Option<String>,
    replay_until: Option<db::Timestamp>,
    remember_until: Option<db::Timestamp>,
    now: db::Timestamp,
}

/// What [`look_up`] finds before a command is carried out.
#[derive(Debug)]
pub struct LookUp {
    /// The claim of the idempotency key, if it was won before.
    pub claim: Option<Claim>,
    /// `false` only after `erp set --kind none`. Without a connection it is `true`, and messages wait for one.
    pub has_erp: bool,
}

/// Checks the API key of `call`, and looks for an earlier claim. It is one statement, so that a replay takes one round trip. It is
/// no proof that the idempotency key is free: only [`insert`] decides that.
///
/// # Errors
/// [`DbError::Denied`] when the API key is not valid, or lacks `scope`.
pub fn look_up(db: &mut Db, call: &RequestContext, scope: &str) -> Result<LookUp, DbError> {
    type Found = (String, Option<String>, Option<Claim>);
    let found: Option<Found> = on_db!(db, conn => api_keys::table
        .left_join(connections::table.on(connections::tenant_id
            .eq(call.tenant_id.clone())
            .and(connections::destination.eq(Destination::Erp))))
        .left_join(claims::table.on(claims::tenant_id
            .eq(call.tenant_id.clone())
            .and(claims::client_id.eq(call.client_id.clone()))
            .and(claims::command.eq(call.command))
            .and(claims::idempotency_key.eq(call.key.as_str().to_owned()))))
        // With the id of the operation PostgreSQL reads one row. If it had to take the id from the claim, it would read all
        // operations of a tenant whose tables it has not analysed yet.
        .left_join(operations::table.on(operations::tenant_id
            .eq(call.tenant_id.clone())
            .and(operations::operation_id.eq(call.operation_id.clone()))))
        .filter(api_keys::key_hash.eq(&call.key_hash))
        .filter(api_key::valid())
        .select((
            api_keys::scopes,
            connections::kind.nullable(),
            (
                claims::fingerprint,
                operations::operation_id,
                operations::error,
                operations::order_id,
                operations::resource,
                operations::reply_status,
                operations::reply_content_type,
                operations::reply_location,
                operations::reply_body,
                operations::member_digests,
                operations::replay_until,
                operations::remember_until,
                Clock,
            )
                .nullable(),
        ))
        .get_result(conn)
        .optional())?;
    let (scopes, erp, claim) = found.map_or((None, None, None), |(scopes, erp, claim)| (Some(scopes), erp, claim));
    api_key::require(scopes.as_deref(), Some(scope))?;
    Ok(LookUp { claim, has_erp: erp.as_deref() != Some(NO_ERP) })
}

impl Claim {
    /// Whether the key memory is over: the key can be claimed anew, once this claim is deleted.
    #[must_use]
    pub fn is_forgotten(&self) -> bool {
        self.remember_until.is_some_and(|end| end <= self.now)
    }

    /// Whether the replay window is over.
    fn is_expired(&self) -> bool {
        self.replay_until.is_some_and(|end| end <= self.now)
    }

    /// The answer to a call that found the key taken. The payload is compared before anything of the record is shown.
    ///
    /// # Errors
    /// [`DbError::Bug`] when the record cannot be read by this version of the program.
    pub fn answer(self, call: &RequestContext) -> Result<Outcome, DbError> {
        let same = call.intent.matches(&self.fingerprint).map_err(|error| DbError::Bug(error.to_string()))?;
        if !same {
            return Ok(Outcome::Conflict(Box::new(self.conflict(call))));
        }
        let expires = self.replay_until.unwrap_or(self.now + call.retention.replay_window);
        let is_expired = self.is_expired();
        match self.reply_body {
            Some(body) if !is_expired => {
                let recorded = StoredResponse {
                    status: u16::try_from(self.reply_status)
                        .map_err(|_| DbError::Bug(format!("recorded status {}", self.reply_status)))?,
                    content_type: self.reply_content_type,
                    location: self.reply_location,
                    body,
                };
                let left = (expires - self.now).to_std().unwrap_or_default();
                Ok(Outcome::Replay { recorded, expires, left })
            }
            _ => Ok(Outcome::Expired(Box::new(self.expired()))),
        }
    }

    fn conflict(&self, call: &RequestContext) -> Problem {
        let first = if self.error.as_deref() == Some(Code::InvalidRequest.entry().name) {
            "The first request with this key was refused as invalid. A corrected order is a new intent and needs a new key."
        } else {
            "Another request was made with this key before. This one was not executed."
        };
        let details = match &self.member_digests {
            Some(stored) if !self.is_expired() => difference::differences(&call.intent, stored, &self.fingerprint),
            _ => Vec::new(),
        };
        Problem { details, links: self.links(), ..Problem::new(Code::IdempotencyKeyConflict, first) }
    }

    fn expired(&self) -> Problem {
        Problem {
            order_id: self.order_id.clone(),
            links: self.links(),
            ..Problem::new(
                Code::IdempotencyKeyExpired,
                "This command was executed, but longer ago than the replay window; nothing was executed now.",
            )
        }
    }

    fn links(&self) -> Links {
        let links = match &self.resource {
            Some(path) => Links::default().with("self", path),
            None => Links::default(),
        };
        links.with("operation", operation_path(&self.operation_id))
    }
}

#[derive(Insertable)]
#[diesel(table_name = operations, treat_none_as_default_value = false)]
struct NewOperation {
    tenant_id: String,
    operation_id: String,
    client_id: String,
    command: &'static str,
    idempotency_key: String,
    status: Status,
    error: Option<&'static str>,
    order_id: Option<String>,
    resource: Option<String>,
    reply_status: i32,
    reply_content_type: String,
    reply_location: Option<String>,
    reply_body: String,
    member_digests: String,
    trace_id: String,
    created_at: db::Timestamp,
    updated_at: db::Timestamp,
    completed_at: Option<db::Timestamp>,
    replay_until: Option<db::Timestamp>,
    remember_until: Option<db::Timestamp>,
}

/// Records the command's outcome as the last row of the transaction, and returns the answer.
///
/// # Errors
/// A fault of the command passes through: its transaction is rolled back, and the key is free.
pub fn record(tx: &mut Tx<'_>, outcome: Result<CommandOutput, CommandError>) -> Result<Outcome, DbError> {
    let (recorded, result) = match outcome {
        Ok(done) => succeeded(tx.call, done),
        Err(CommandError::Rejected(problem)) => refused(tx.call, *problem)?,
        Err(CommandError::Db(fault)) => return Err(fault),
    };
    let RequestContext { retention, .. } = tx.call;
    let is_final = result.status.is_final();
    let until = |window| is_final.then(|| tx.now + window);
    let operation = NewOperation {
        tenant_id: tx.call.tenant_id.clone(),
        operation_id: tx.call.operation_id.clone(),
        client_id: tx.call.client_id.clone(),
        command: tx.call.command,
        idempotency_key: tx.call.key.as_str().to_owned(),
        status: result.status,
        error: result.error,
        order_id: result.order_id,
        resource: result.resource,
        reply_status: i32::from(recorded.status),
        reply_content_type: recorded.content_type.clone(),
        reply_location: recorded.location.clone(),
        reply_body: recorded.body.clone(),
        member_digests: tx.call.member_digests.clone(),
        trace_id: tx.call.trace_id.clone(),
        created_at: tx.now,
        updated_at: tx.now,
        completed_at: is_final.then_some(tx.now),
        replay_until: until(retention.replay_window),
        remember_until: until(retention.key_memory),
    };
    tx.db.insert(operations::table, operation)?;
    Ok(Outcome::First { refused: result.error.is_some(), expires: tx.now + retention.replay_window, recorded })
}

/// What the operation's row says beside the recorded answer.
struct OperationResult {
    status: Status,
    error: Option<&'static str>,
    order_id: Option<String>,
    resource: Option<String>,
}

fn succeeded(call: &RequestContext, done: CommandOutput) -> (StoredResponse, OperationResult) {
    let recorded = done.recorded(&call.operation_id);
    let status = if done.has_message { Status::Processing } else { Status::Succeeded };
    (recorded, OperationResult { status, error: None, order_id: done.order_id, resource: Some(done.path) })
}

fn refused(call: &RequestContext, problem: Problem) -> Result<(StoredResponse, OperationResult), DbError> {
    let entry = problem.code.entry();
    if entry.kept != Kept::Recorded {
        return Err(DbError::Bug(format!("a command was refused with {}, which is not a refusal", entry.name)));
    }
    let problem = Problem { links: problem.links.with("operation", operation_path(&call.operation_id)), ..problem };
    let recorded = StoredResponse {
        status: entry.status,
        content_type: "application/problem+json".to_owned(),
        location: None,
        body: problem.body(&call.trace_id, Some(call.key.as_str())),
    };
    let result =
        OperationResult { status: Status::Failed, error: Some(entry.name), order_id: problem.order_id, resource: None };
    Ok((recorded, result))
}

/// Derives the operation id, so that a client can find the operation by its key alone: 128 bits of a SHA-256 over the length-prefixed
/// arguments.
#[must_use]
pub fn operation_id(tenant_id: &str, client_id: &str, command: &str, key: &str) -> String {
    let mut hash = Sha256::new();
    for part in ["operation:v1", tenant_id, client_id, command, key] {
        hash.update((part.len() as u64).to_be_bytes());
        hash.update(part);
    }
    format!("op_{}", hex::encode(&hash.finalize()[..16]))
}
