//! Tells work that is slow from work that is lost. A server or a proxy that hangs keeps its connections open, so no time-out of TCP ends
//! them. But a new connection can ask the server that works now whether it has any slow work of this pool. If it has none, the wait is in vain.

use std::sync::{Arc, Mutex, OnceLock};
use std::thread;
use std::time::{Duration, Instant};

use diesel::connection::SimpleConnection;
use diesel::prelude::*;
use diesel::sql_types::{BigInt, Integer, Text};

use super::connect::meet_all_servers;
use super::pool::lock;
use super::{Db, Pool, citus};
use crate::config::DatabaseUrl;
use crate::on_db;

/// When work has had no answer for this long, the server is asked.
const STALLED_AFTER: Duration = Duration::from_secs(2);

/// Work is lost if the server did not have it at this age.
const LOST_AFTER: Duration = Duration::from_secs(4);

/// Work that the server had just ended needs this long at most to end here, too.
const ON_ITS_WAY: Duration = Duration::from_millis(500);

/// The time between two questions. It doubles with each one that hangs: that may keep a place in a pooler for good.
const PAUSE: Duration = Duration::from_secs(1);

/// After two renewals of a pool within this time, Citus's workers are not asked until it is over. Nothing ends a session that waits for a
/// frozen worker, so an answer that misleads again and again would fill the coordinator.
const SPARED_FOR: Duration = Duration::from_secs(30);

/// The other sessions under our own name.
const SESSIONS: &str = "SELECT pid, coalesce(state, '') AS state, coalesce(wait_event, '') AS waits_for, \
    coalesce(extract(epoch FROM now() - state_change) * 1000, 0)::int8 AS in_state_for \
    FROM pg_stat_activity WHERE pid <> pg_backend_pid() \
    AND (usename, datname, application_name) = (session_user, current_database(), current_setting('application_name'))";

/// What the server says of a session.
#[derive(QueryableByName)]
struct Session {
    #[diesel(sql_type = Integer)]
    pid: i32,
    #[diesel(sql_type = Text)]
    state: String,
    #[diesel(sql_type = Text)]
    waits_for: String,
    /// Milliseconds.
    #[diesel(sql_type = BigInt)]
    in_state_for: i64,
}

impl Session {
    /// Whether it has a statement that is a second old.
    fn is_slow(&self) -> bool {
        // With `track_activities = off` the server does not tell.
        self.state == "disabled" || (self.state == "active" && self.in_state_for > 1_000)
    }

    /// Whether it waits for a standby, for the disk, or for a page that another session is reading from the disk.
    fn waits_for_storage(&self) -> bool {
        ["SyncRep", "WAL", "DataFile", "Buffer"].iter().any(|wait| self.waits_for.starts_with(wait))
    }

    /// Whether it waits for us in vain: for the next statement of its transaction, for the rest of one, or for a reader of its answer.
    fn is_cut_off(&self) -> bool {
        match self.state.as_str() {
            "idle in transaction" => self.in_state_for > 3_000,
            "active" => self.waits_for.starts_with("Client") && self.in_state_for > 4_000,
            _ => false,
        }
    }

    /// On Citus: whether it may wait for a worker. The coordinator names no such wait, or calls it a wait for its client.
    fn may_wait_for_worker(&self) -> bool {
        self.state == "active" && ["ClientRead", "Extension", ""].contains(&self.waits_for.as_str())
    }

    /// The same, for so long that it is cut off unless a worker has its statement.
    fn waits_long_for_worker(&self) -> bool {
        self.may_wait_for_worker() && self.in_state_for > 4_000
    }
}

fn sessions(conn: &mut PgConnection) -> Option<Vec<Session>> {
    as_login(conn, |conn| diesel::sql_query(SESSIONS).load(conn)).ok()
}

/// One session that is cut off proves the loss, whatever the others do: they may wait for its locks.
fn has_slow_work(sessions: &[Session]) -> bool {
    sessions.iter().any(Session::is_slow) && !sessions.iter().any(Session::is_cut_off)
}

/// A role that the login acts as (`ALTER ROLE … SET role`) may neither see nor end our sessions.
const AS_LOGIN: &str = "SET LOCAL ROLE NONE";

/// The same for a coordinator of Citus. `served` are the sessions that its workers work for, where that is known.
fn has_slow_work_on_citus(sessions: Vec<Session>, served: Option<&[i32]>) -> bool {
    let (at_workers, here): (Vec<_>, Vec<_>) = sessions.into_iter().partition(Session::may_wait_for_worker);
    let is_forgotten = |session: &Session| {
        session.waits_long_for_worker() && served.is_some_and(|served| !served.contains(&session.pid))
    };
    at_workers.iter().chain(&here).any(Session::is_slow)
        && !here.iter().any(Session::is_cut_off)
        && !at_workers.iter().any(is_forgotten)
}

fn as_login<T>(conn: &mut PgConnection, statement: impl FnOnce(&mut PgConnection) -> QueryResult<T>) -> QueryResult<T> {
    conn.transaction(|conn| conn.batch_execute(AS_LOGIN).and_then(|()| statement(conn)))
}

/// Ends those that are idle, or wait for us or a lock. Any other may wait for a synchronous standby, and would commit without it.
/// A pooler may be about to give one that has just become idle to somebody else.
const END_SESSIONS: &str = "SELECT pg_terminate_backend(pid) FROM pg_stat_activity \
    WHERE (usename, datname, application_name) = (session_user, current_database(), $1) \
    AND (state LIKE 'idle%' OR wait_event_type IN ('Client', 'Lock')) \
    AND (state <> 'idle' OR state_change < now() - interval '2 s')";

/// Ends the sessions of connections that were given up. A proxy that hangs keeps them open, with their locks and their places of
/// `max_connections`.
pub(super) fn end_sessions(conn: &mut PgConnection, name: &str) {
    if let Err(error) = as_login(conn, |conn| diesel::sql_query(END_SESSIONS).bind::<Text, _>(name).execute(conn)) {
        log::warn!("the sessions {name} were given up, and cannot be ended: {error}");
    }
}

/// PostgreSQL ends a transaction that hears nothing between two statements, but not one that hears nothing in the middle of one.
/// On Citus it looks like one that waits for a worker, and that ends by `statement_timeout`.
const END_HALF_STATEMENTS: &str = "SELECT pg_terminate_backend(pid) FROM pg_stat_activity \
    WHERE (usename, datname) = (session_user, current_database()) AND application_name LIKE 'order-service-%' \
    AND state = 'active' AND wait_event_type = 'Client' AND \
    state_change < now() - CASE WHEN to_regclass('pg_dist_partition') IS NULL THEN interval '6 s' ELSE interval '100 s' END";

/// Ends such sessions of all our processes, for ever. One of a process that is gone would keep its keys and its locks for good.
pub(super) async fn end_half_statements(pool: &Pool) -> ! {
    loop {
        tokio::time::sleep(STALLED_AFTER).await;
        // One round trip is one transaction, too.
        let end =
            |db: &mut Db| Ok(on_db!(db, conn => conn.batch_execute(&format!("{AS_LOGIN}; {END_HALF_STATEMENTS}")))?);
        // Where the database fails, the requests say so.
        drop(pool.run(end).await);
    }
}

/// Watches the oldest work on the connections of one pool.
pub(super) struct Stall {
    /// The URL of these connections. It names their sessions: slow work of another pool must not hide that ours is lost.
    url: DatabaseUrl,
    /// On Citus: the worker that all work of this pool goes to, if there is one.
    pub(super) worker: OnceLock<String>,
    /// See [`SPARED_FOR`].
    spared_until: Option<Instant>,
    asked: Mutex<Asked>,
}

#[derive(Default)]
struct Asked {
    at: Option<Instant>,
    /// Each question that is under way holds a copy.
    under_way: Arc<()>,
    /// When the server said that it has no slow work, if that was its last answer.
    missed_at: Option<Instant>,
}

impl Stall {
    /// `before` has watched the connections that these replace, and `renewed_at` is the time of the renewal that made those.
    pub(super) fn new(url: DatabaseUrl, before: Option<&Stall>, renewed_at: Option<Instant>) -> Arc<Stall> {
        let worker = before.map(|before| before.worker.clone()).unwrap_or_default();
        Arc::new(Stall { url, worker, spared_until: renewed_at.map(|at| at + SPARED_FOR), asked: Mutex::default() })
    }

    /// Whether work whose last answer has this `age` is lost. While that is not known, the server is asked from time to time.
    pub(super) fn is_lost(self: &Arc<Stall>, age: Duration) -> bool {
        if age < STALLED_AFTER || matches!(self.url, DatabaseUrl::Sqlite(_)) {
            return false;
        }
        let mut asked = lock(&self.asked);
        if let Some(since) = asked.missed_at.map(|at| at.elapsed()).filter(|since| age > *since + LOST_AFTER) {
            return since > ON_ITS_WAY;
        }
        let pause = PAUSE * (1 << (Arc::strong_count(&asked.under_way) - 1).min(8));
        if asked.at.is_none_or(|at| at.elapsed() > pause) {
            asked.at = Some(Instant::now());
            let (stall, question) = (Arc::clone(self), Arc::clone(&asked.under_way));
            // Where the system gives no thread, the next question tries again.
            drop(thread::Builder::new().spawn(move || (stall.ask(), question)));
        }
        false
    }

    fn ask(&self) -> Option<()> {
        let db = Db::connect(&self.url).ok()?;
        let is_citus = matches!(db, Db::Citus(_));
        let (Db::Postgres(mut postgres) | Db::Citus(mut postgres)) = db else { return None };
        let conn = postgres.connection();
        let (mut found, mut served) = (sessions(conn)?, None);
        let is_spared = self.spared_until.is_some_and(|until| Instant::now() < until);
        if is_citus && !is_spared && found.iter().any(Session::waits_long_for_worker) {
            served = as_login(conn, |conn| citus::served_sessions(conn, self.worker.get())).ok().flatten();
            // A statement may have ended before the workers were asked.
            found = sessions(conn)?;
        }
        let waits_for_storage = found.iter().any(Session::waits_for_storage);
        let is_slow = if is_citus { has_slow_work_on_citus(found, served.as_deref()) } else { has_slow_work(&found) };
        lock(&self.asked).missed_at = (!is_slow).then(Instant::now);
        if waits_for_storage {
            // A standby may have been promoted for that reason.
            meet_all_servers(&self.url);
        }
        Some(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn session(state: &str, waits_for: &str, in_state_for: i64) -> Session {
        Session { pid: 7, state: state.to_owned(), waits_for: waits_for.to_owned(), in_state_for }
    }

    #[test]
    fn half_a_statement_or_an_answer_that_nobody_reads_is_no_slow_work() {
        for wait in ["ClientRead", "ClientWrite"] {
            assert!(
                has_slow_work(&[session("active", wait, 1_500)]) && !has_slow_work(&[session("active", wait, 6_000)])
            );
        }
        assert!(has_slow_work(&[session("active", "DataFileRead", 6_000)]));
    }

    #[test]
    fn on_citus_a_long_wait_for_a_worker_is_slow_work_as_long_as_a_worker_may_have_it() {
        let is_slow = |wait, age, served| has_slow_work_on_citus(vec![session("active", wait, age)], served);
        for wait in ["ClientRead", "Extension", ""] {
            assert!(is_slow(wait, 6_000, None) && is_slow(wait, 6_000, Some(&[7])) && is_slow(wait, 1_500, Some(&[])));
            assert!(!is_slow(wait, 6_000, Some(&[8])));
        }
        assert!(is_slow("relation", 6_000, Some(&[])) && !is_slow("ClientWrite", 6_000, None));
    }

    #[test]
    fn a_wait_for_the_locks_of_a_lost_session_is_no_slow_work() {
        let beside =
            |silence| [session("active", "tuple", 4_000), session("idle in transaction", "ClientRead", silence)];
        assert!(has_slow_work(&beside(100)) && !has_slow_work(&beside(4_000)));
    }
}
