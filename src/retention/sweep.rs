//! One sweep: what was due when it began, tenant by tenant, in small batches. Each batch is a short transaction of its own,
//! and never waits for a row: what a request or another cleaner has locked is left for the next sweep. So it can be stopped
//! at any moment, can run in several processes at once, and can be part of no deadlock.

use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;

use diesel::dsl::{self, exists};
use diesel::prelude::*;

use crate::api_key;
use crate::db::schema::{claims, operations};
use crate::db::{Db, DbError, Timestamp};
use crate::key_expiry::forget;
use crate::shop::retention as inbox;
use crate::{load_skip_locked, on_db};

crate::token_enum! {
    /// What can be due for a tenant. Keys go first: the body of a forgotten key need not be dropped any more.
    pub enum Step {
        /// Past the key memory: the claim, its operation and the operation's messages are removed.
        Keys = "keys",
        /// Past the replay window: the recorded body is dropped, and the key stays spent.
        Bodies = "bodies",
        /// What a shop sent, some time after it was dealt with.
        Deliveries = "deliveries",
    }
}

impl Step {
    fn next(self) -> Option<Step> {
        match self {
            Step::Keys => Some(Step::Bodies),
            Step::Bodies => Some(Step::Deliveries),
            Step::Deliveries => None,
        }
    }
}

/// What one transaction did.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Batch {
    /// Whose rows they were.
    pub tenant_id: String,
    /// What was done to them.
    pub step: Step,
    /// How many keys were forgotten, bodies dropped or deliveries removed; at most the size of a batch.
    pub rows: usize,
}

/// A sweep that goes on with each call of [`Sweep::clean_batch`].
#[derive(Debug)]
pub struct Sweep {
    now: Timestamp,
    limit: usize,
    waiting: VecDeque<(String, Step)>,
}

impl Sweep {
    /// Reads the database's clock, once for the whole sweep, and looks which tenants have something due. That costs a look
    /// into three indexes for each tenant. A batch has at most `limit` rows.
    pub fn begin(db: &mut Db, limit: u32) -> Result<Sweep, DbError> {
        let now = db.now()?;
        let mut waiting = VecDeque::new();
        for tenant_id in api_key::tenants(db)? {
            if let Some(step) = first_step(db, &tenant_id, now)? {
                waiting.push_back((tenant_id, step));
            }
        }
        Ok(Sweep { now, limit: limit as usize, waiting })
    }

    /// Whether some of its work has been due for longer than `by`.
    pub(super) fn is_overdue(&self, db: &mut Db, by: Duration) -> Result<bool, DbError> {
        for (tenant_id, _) in &self.waiting {
            if first_step(db, tenant_id, self.now - by)?.is_some() {
                return Ok(true);
            }
        }
        Ok(false)
    }

    /// Whether a command came between one and two times `span` ago. Then the clock has not jumped by more than that since.
    pub(super) fn clock_has_run_for(&self, db: &mut Db, span: Duration) -> Result<bool, DbError> {
        for tenant_id in api_key::tenants(db)? {
            let then = operations::table
                .filter(operations::tenant_id.eq(tenant_id))
                .filter(operations::created_at.between(self.now - 2 * span, self.now - span));
            if on_db!(&mut *db, conn => diesel::select(exists(then)).get_result(conn))? {
                return Ok(true);
            }
        }
        Ok(false)
    }

    /// Cleans one batch of one tenant, in a transaction. The tenants take turns, so that one with years of rows does not
    /// hold up the others. `None`: nothing is left that was due and not locked.
    ///
    /// # Errors
    /// A [`DbError`]: this batch did nothing, the ones before it are done.
    pub fn clean_batch(&mut self, db: &mut Db) -> Result<Option<Batch>, DbError> {
        let Some((tenant_id, step)) = self.waiting.pop_front() else { return Ok(None) };
        let rows = db.transaction(LOCK_WAIT, |db| match step {
            Step::Keys => forget_keys(db, &tenant_id, self.now, self.limit),
            Step::Bodies => drop_bodies(db, &tenant_id, self.now, self.limit),
            Step::Deliveries => inbox::purge(db, &tenant_id, self.now, rows(self.limit)),
        })?;
        // Not "fewer than the limit": a few locked rows must not put off all the others.
        let next = if rows > 0 { Some(step) } else { step.next() };
        self.waiting.extend(next.map(|step| (tenant_id.clone(), step)));
        Ok(Some(Batch { tenant_id, step, rows }))
    }
}

/// How long a lock is waited for that was not taken in passing: of a migration, or of somebody at an old message. Shorter than
/// PostgreSQL's `deadlock_timeout` (1 s), so that the cleaner gives way before the database ends a request.
const LOCK_WAIT: Duration = Duration::from_millis(200);

/// The operations of a tenant whose key memory is over. One that is not final has no end, and so is never among them.
#[dsl::auto_type]
#[expect(clippy::elidable_lifetime_names, reason = "the macro needs the name")]
fn keys_due<'a>(tenant_id: &'a str, now: Timestamp) -> _ {
    operations::table.filter(operations::tenant_id.eq(tenant_id)).filter(operations::remember_until.le(now))
}

/// The operations of a tenant whose replay window is over, and whose body is still kept.
#[dsl::auto_type]
#[expect(clippy::elidable_lifetime_names, reason = "the macro needs the name")]
fn bodies_due<'a>(tenant_id: &'a str, now: Timestamp) -> _ {
    operations::table
        .filter(operations::tenant_id.eq(tenant_id))
        .filter(operations::reply_body.is_not_null())
        .filter(operations::replay_until.le(now))
}

fn first_step(db: &mut Db, tenant_id: &str, now: Timestamp) -> Result<Option<Step>, DbError> {
    let due: (bool, bool) = on_db!(&mut *db, conn => diesel::select((
        exists(keys_due(tenant_id, now)),
        exists(bodies_due(tenant_id, now)),
    ))
    .get_result(conn))?;
    Ok(match due {
        (true, _) => Some(Step::Keys),
        (_, true) => Some(Step::Bodies),
        (false, false) => inbox::has_expired(db, tenant_id, now)?.then_some(Step::Deliveries),
    })
}

/// Forgets at most `limit` keys, those that ended first. What it removes it has locked before, without waiting for
/// anybody: so a request may wait for it, but the two never wait for each other.
///
/// Operations and claims are not joined: a planner that takes the four columns of a key for independent expects next to no
/// rows of the join, and reads whole tables for each batch.
fn forget_keys(db: &mut Db, tenant_id: &str, now: Timestamp, limit: usize) -> Result<usize, DbError> {
    let due = keys_due(tenant_id, now).order(operations::remember_until).limit(rows(limit)).select((
        operations::client_id,
        operations::command,
        operations::idempotency_key,
    ));
    let due: Vec<(String, String, String)> = load_skip_locked!(&mut *db, due)?;
    let mut by_scope: BTreeMap<(&str, &str), Vec<&str>> = BTreeMap::new();
    for (client_id, command, key) in &due {
        by_scope.entry((client_id, command)).or_default().push(key);
    }
    let mut forgotten = 0;
    for ((client_id, command), keys) in by_scope {
        let free = claims::table
            .filter(claims::tenant_id.eq(tenant_id))
            .filter(claims::client_id.eq(client_id))
            .filter(claims::command.eq(command))
            .filter(claims::idempotency_key.eq_any(&keys))
            .select(claims::idempotency_key);
        let free: Vec<String> = load_skip_locked!(&mut *db, free)?;
        let free: Vec<&str> = free.iter().map(String::as_str).collect();
        forgotten += forget(db, (tenant_id, client_id, command), &free, now)?;
    }
    Ok(forgotten)
}

/// Drops at most `limit` recorded bodies, those whose window ended first, and what was derived from them.
fn drop_bodies(db: &mut Db, tenant_id: &str, now: Timestamp, limit: usize) -> Result<usize, DbError> {
    let found =
        bodies_due(tenant_id, now).order(operations::replay_until).limit(rows(limit)).select(operations::operation_id);
    let found: Vec<String> = load_skip_locked!(&mut *db, found)?;
    let nothing = None::<String>;
    Ok(on_db!(db, conn => diesel::update(operations::table
        .filter(operations::tenant_id.eq(tenant_id))
        .filter(operations::operation_id.eq_any(&found)))
        .set((operations::reply_body.eq(&nothing), operations::member_digests.eq(&nothing)))
        .execute(conn))?)
}

fn rows(limit: usize) -> i64 {
    i64::try_from(limit).expect("a batch has at most 10,000 rows")
}

/// What a sweep would do for one tenant.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Due {
    /// Whose rows they are.
    pub tenant_id: String,
    /// Keys that would be forgotten.
    pub keys: i64,
    /// Bodies that would be dropped, without those of these keys.
    pub bodies: i64,
    /// Deliveries of shops that would be removed.
    pub deliveries: i64,
}

/// Counts what is due now, for every tenant that has anything. Changes nothing; reads every index entry that is due.
pub fn due(db: &mut Db) -> Result<Vec<Due>, DbError> {
    let now = db.now()?;
    db.snapshot(|db| {
        let mut due = Vec::new();
        for tenant_id in api_key::tenants(db)? {
            let keys = on_db!(&mut *db, conn => keys_due(&tenant_id, now).count().get_result(conn))?;
            let bodies = on_db!(&mut *db, conn => bodies_due(&tenant_id, now)
                .filter(operations::remember_until.gt(now))
                .count()
                .get_result(conn))?;
            let deliveries = inbox::count_expired(db, &tenant_id, now)?;
            if (keys, bodies, deliveries) != (0, 0, 0) {
                due.push(Due { tenant_id, keys, bodies, deliveries });
            }
        }
        Ok(due)
    })
}
