//! A command on its database thread: the calls to [`idempotency::run`], of which at most one
//! commits.

use std::sync::Arc;

use super::ErpCache;
use crate::commands::{Command, key_expiry};
use crate::connections::shop::events;
use crate::db::{Db, DbError, Timestamp};
use crate::idempotency::response::{CommandError, CommandOutput, Outcome};
use crate::idempotency::tx::Tx;
use crate::idempotency::{self, RequestContext, claim};
use crate::orders::progress;
use crate::problem::{Code, Problem};
use crate::telemetry::trace::{Span, SpanKind, traceparent};

/// How many times a transaction is repeated after it has lost a race with a concurrent one.
const MAX_RETRIES: u32 = 2;

/// A request that is ready for its transaction. It isn't generic over the command, so that this
/// code is compiled once.
pub(super) struct Job {
    pub(super) request: RequestContext,
    /// The command, or its rejection once that is known. An invalid body starts as a rejection.
    command: Result<Box<dyn AnyCommand>, Problem>,
    on_rejection: fn(&mut Tx<'_>, &Problem) -> Result<(), DbError>,
    /// The value of [`Tx::already_exists`].
    already_exists: bool,
    /// The inbox event that must be pending.
    event_id: Option<String>,
    erps: Arc<ErpCache>,
    parent_span: Option<String>,
}

impl Job {
    pub(super) fn new<C: Command + Clone>(
        request: RequestContext,
        command: Result<C, Problem>,
        event_id: Option<String>,
        erps: Arc<ErpCache>,
    ) -> Job {
        Job {
            request,
            command: command.map(|command| Box::new(command) as Box<dyn AnyCommand>),
            on_rejection: C::on_rejection,
            already_exists: false,
            event_id,
            erps,
            parent_span: traceparent::current(),
        }
    }

    /// Runs the job in a span, which becomes the parent of the messages that it enqueues.
    pub(super) fn run(&mut self, db: &mut Db) -> Result<Outcome, DbError> {
        let (request, parent) = (&self.request, self.parent_span.as_deref());
        let mut span = Span::start("transaction", SpanKind::Internal, &request.trace_id, parent);
        span.rename(format_args!("transaction {}", request.command));
        span.set("orders.tenant", &request.tenant_id);
        span.set("orders.operation_id", &request.operation_id);

        let result = traceparent::sync_scope(span.traceparent(), || self.commit(db));
        if result.as_ref().is_err_and(DbError::is_failure) {
            span.fail("database error");
        }
        result
    }

    /// Runs the transaction, and repeats it after a rejection or a lost race.
    fn commit(&mut self, db: &mut Db) -> Result<Outcome, DbError> {
        let mut retries = 0;

        loop {
            let request = &self.request;
            let mut result = idempotency::run(db, request, |db, now| self.execute(db, now));

            // A key that's past its retention is free again, even if the cleaner hasn't deleted it
            // yet. If deleting it fails, that error replaces `ClaimStale`.
            if matches!(result, Err(DbError::ClaimStale)) {
                result = key_expiry::delete_expired_key(db, request).and(result);
            }

            let may_retry = retries < MAX_RETRIES;
            match result {
                // The command's writes are undone. The next transaction stores only the rejection.
                Err(DbError::Rejected(problem)) if self.command.is_ok() => {
                    self.command = Err(*problem);
                }

                // A request with a different key created the same resource. The next transaction
                // looks it up.
                Err(DbError::AlreadyExists(_)) if may_retry => {
                    self.already_exists = true;
                    retries += 1;
                }

                Err(DbError::Serialization(_) | DbError::ClaimStale) if may_retry => retries += 1,

                // We timed out waiting for the key. If other keys can be claimed, the database is
                // healthy, which means that a concurrent request holds this one.
                Err(DbError::ClaimHeld) if claim::trial_write(db, &request.tenant_id).is_ok() => {
                    return Ok(self.in_progress());
                }

                result => return result,
            }
        }
    }

    /// The second step of [`idempotency::run`], after the key has been claimed.
    pub(super) fn execute(
        &self,
        db: &mut Db,
        now: Timestamp,
    ) -> Result<CommandOutput, CommandError> {
        let has_erp = self.erps.has_erp(db, &self.request.tenant_id)?;
        let mut tx = Tx {
            db,
            request: &self.request,
            now,
            lock_wait: self.request.remaining_wait(),
            has_erp,
            already_exists: self.already_exists,
        };

        if let Some(event_id) = &self.event_id {
            lock_event(&mut tx, event_id)?;
        }

        match &self.command {
            // A command may have written before it rejects the request, so a rejection never
            // commits in the transaction that executed the command.
            Ok(command) => match command.execute_copy(&mut tx) {
                Err(CommandError::Rejected(problem)) => Err(DbError::Rejected(problem).into()),
                result => result,
            },
            Err(rejection) => {
                (self.on_rejection)(&mut tx, rejection)?;
                Err(rejection.clone().into())
            }
        }
    }

    /// The outcome if the request has timed out waiting for another one with the same key.
    pub(super) fn in_progress(&self) -> Outcome {
        Outcome::InProgress {
            operation_id: self.request.operation_id.clone(),
        }
    }
}

/// Refuses a command whose event another process has completed, perhaps with a newer snapshot. The
/// key stays free, because a later event may need the same command.
fn lock_event(tx: &mut Tx<'_>, event_id: &str) -> Result<(), DbError> {
    tx.extend_lock_timeout()?;
    if events::lock_pending(tx.db, &tx.request.tenant_id, event_id)? {
        return Ok(());
    }

    let problem = Problem::new(Code::PreconditionFailed, "The event has been processed.");
    Err(DbError::RetryLater(Box::new(problem)))
}

/// A [`Command`] of any type.
trait AnyCommand: Send {
    /// Executes a copy, because a transaction that loses a race needs the command again.
    fn execute_copy(&self, tx: &mut Tx<'_>) -> Result<CommandOutput, CommandError>;
}

impl<C: Command + Clone> AnyCommand for C {
    fn execute_copy(&self, tx: &mut Tx<'_>) -> Result<CommandOutput, CommandError> {
        let output = self.clone().execute(tx)?;
        progress::announce_if_complete(tx, C::SPEC.scope, &output)?;
        Ok(output)
    }
}
