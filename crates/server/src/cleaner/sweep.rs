//! One sweep: deletes what was due at its start, tenant by tenant, in small batches. Each batch is
//! its own transaction and skips locked rows, leaving them to the next sweep. So a sweep can stop
//! at any time, can run in several processes at once, and cannot deadlock.

use std::collections::VecDeque;
use std::time::Duration;

use inbox::queries::retention as inbox_rows;
use order_service::access::api_key;
use order_service::commands::key_expiry;
use order_service::db::{Db, DbError, Timestamp, of_each_tenant, tenants_where_any};
use order_service::id::TenantId;
use order_service::stock::reservation_expiry;

model::token_enum! {
    /// The steps of a sweep. Keys come first, because deleting a key also deletes its response.
    pub enum SweepStep {
        /// After the key retention: deletes the claim, its operation and the operation's messages.
        Keys = "keys",
        /// After the response TTL: deletes the stored response body. The key stays used.
        Bodies = "bodies",
        /// Deletes webhook events some time after they were processed.
        WebhookEvents = "webhook_events",
        /// Deletes reservations some time after they were released or expired.
        Reservations = "reservations",
    }
}

impl SweepStep {
    fn next(self) -> Option<SweepStep> {
        match self {
            SweepStep::Keys => Some(SweepStep::Bodies),
            SweepStep::Bodies => Some(SweepStep::WebhookEvents),
            SweepStep::WebhookEvents => Some(SweepStep::Reservations),
            SweepStep::Reservations => None,
        }
    }
}

/// The result of one transaction.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Batch {
    /// A batch touches the rows of only this tenant.
    pub tenant_id: TenantId,
    /// Which kind of expired data the batch removes.
    pub step: SweepStep,
    /// How many keys, response bodies, webhook events or reservations were deleted; at most the batch size.
    pub rows: usize,
}

/// A sweep in progress. Each call of [`Sweep::clean_batch`] advances it.
#[derive(Debug)]
pub struct Sweep {
    now: Timestamp,
    limit: i64,
    waiting: VecDeque<(TenantId, SweepStep)>,
    /// Why the tenants of a Citus worker are left to the next sweep.
    failure: Option<DbError>,
}

impl Sweep {
    /// Reads the database time, once for the whole sweep, and finds the tenants with work due. A tenant
    /// without work costs no statement. `limit` is the batch size.
    pub fn begin(db: &mut Db, limit: u32) -> Result<Sweep, DbError> {
        let now = db.now()?;
        let has_work = [
            key_expiry::has_expired_sql(),
            inbox_rows::has_expired_sql(),
            reservation_expiry::has_expired_sql(db),
        ]
        .concat();

        let tenants = tenants_where_any(db, &has_work, now)?;
        let first_steps = of_each_tenant(db, &tenants, |db, tenant_id| {
            Ok(first_step(db, tenant_id, now)?.map(|step| (tenant_id.clone(), step)))
        })?;

        Ok(Sweep {
            now,
            limit: limit.into(),
            waiting: first_steps.results.into_iter().flatten().collect(),
            failure: first_steps.failure,
        })
    }

    /// Whether some of its work has been due for longer than `by`.
    pub(super) fn is_overdue(&self, db: &mut Db, by: Duration) -> Result<bool, DbError> {
        for (tenant_id, _) in &self.waiting {
            // Releases up to 1.1 kept reservations for ever, so old ones say nothing about the clock.
            let step = first_step(db, tenant_id, self.now - by)?;
            if step.is_some_and(|step| step != SweepStep::Reservations) {
                return Ok(true);
            }
        }
        Ok(false)
    }

    /// Whether a command was received between `span` and twice `span` ago. If so, the clock has not
    /// jumped by more than that since.
    pub(super) fn clock_has_run_for(&self, db: &mut Db, span: Duration) -> Result<bool, DbError> {
        let (from, until) = (self.now - 2 * span, self.now - span);
        let tenants = api_key::tenants(db)?;
        let had_command = of_each_tenant(db, &tenants, |db, tenant_id| {
            key_expiry::has_operation_between(db, tenant_id, from, until)
        })?;
        Ok(had_command.results.contains(&true))
    }

    /// Deletes one batch of one tenant, in a transaction. Tenants are served round-robin, so a
    /// large backlog does not delay the others. Returns `None` when no unlocked work is left.
    ///
    /// # Errors
    /// A [`DbError`] rolls back this batch only. If the sweep has had to skip the tenants of a Citus
    /// worker, it ends with that worker's error instead of `None`.
    pub fn clean_batch(&mut self, db: &mut Db) -> Result<Option<Batch>, DbError> {
        let Some((tenant_id, step)) = self.waiting.pop_front() else {
            return self.failure.take().map_or(Ok(None), Err);
        };
        let rows = db.transaction(LOCK_WAIT, |db| match step {
            SweepStep::Keys => key_expiry::forget_keys(db, &tenant_id, self.now, self.limit),
            SweepStep::Bodies => key_expiry::drop_bodies(db, &tenant_id, self.now, self.limit),
            SweepStep::WebhookEvents => inbox_rows::purge(db, &tenant_id, self.now, self.limit),
            SweepStep::Reservations => {
                reservation_expiry::purge(db, &tenant_id, self.now, self.limit)
            }
        })?;
        // A short batch does not end the step: a few locked rows must not postpone all the others.
        let next = if rows > 0 { Some(step) } else { step.next() };
        self.waiting
            .extend(next.map(|step| (tenant_id.clone(), step)));
        Ok(Some(Batch {
            tenant_id,
            step,
            rows,
        }))
    }
}

/// The timeout for locks that cannot be skipped, such as a migration's or one on an old message. It
/// is below PostgreSQL's `deadlock_timeout` (1 s), so the cleaner gives up before a request is
/// aborted.
const LOCK_WAIT: Duration = Duration::from_millis(200);

fn first_step(
    db: &mut Db,
    tenant_id: &TenantId,
    now: Timestamp,
) -> Result<Option<SweepStep>, DbError> {
    let due = key_expiry::has_expired(db, tenant_id, now)?;
    Ok(match due {
        (true, _) => Some(SweepStep::Keys),
        (_, true) => Some(SweepStep::Bodies),
        _ if inbox_rows::has_expired(db, tenant_id, now)? => Some(SweepStep::WebhookEvents),
        _ => {
            reservation_expiry::has_expired(db, tenant_id, now)?.then_some(SweepStep::Reservations)
        }
    })
}

/// What a sweep would delete for one tenant.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Due {
    /// The tenant that has expired data.
    pub tenant_id: TenantId,
    /// Idempotency keys.
    pub keys: i64,
    /// Response bodies, excluding those of these keys.
    pub bodies: i64,
    /// Webhook events.
    pub webhook_events: i64,
    /// Reservations.
    pub reservations: i64,
}

/// Counts what is due now, for each tenant that has any. Read-only; scans every due index entry.
pub fn due(db: &mut Db) -> Result<Vec<Due>, DbError> {
    let now = db.now()?;
    db.snapshot(|db| {
        let mut due = Vec::new();
        for tenant_id in api_key::tenants(db)? {
            let (keys, bodies) = key_expiry::count_expired(db, &tenant_id, now)?;
            let webhook_events = inbox_rows::count_expired(db, &tenant_id, now)?;
            let reservations = reservation_expiry::count_expired(db, &tenant_id, now)?;
            if (keys, bodies, webhook_events, reservations) != (0, 0, 0, 0) {
                due.push(Due {
                    tenant_id,
                    keys,
                    bodies,
                    webhook_events,
                    reservations,
                });
            }
        }
        Ok(due)
    })
}
