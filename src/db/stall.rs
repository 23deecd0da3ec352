//! Tells work that is slow from work that is lost. A server or a proxy that hangs keeps its connections open, so no time-out of TCP ends
//! them. But a new connection can ask the server that works now whether it has any slow work of this pool. If it has none, the wait is in vain.

use std::sync::{Arc, Mutex};
use std::thread;
use std::time::{Duration, Instant};

use diesel::dsl::sql;
use diesel::prelude::*;
use diesel::sql_types::{Bool, Text};

use super::Db;
use super::pool::lock;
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

/// Whether a transaction under our own name is a second old and still moves. A server with `track_activities = off` may have one. One
/// that still writes its answer after five seconds has no reader. And one that has heard nothing from us for three seconds is lost,
/// whatever the others do: they may wait for its locks.
const HAS_SLOW_WORK: &str = "(SELECT coalesce( \
    bool_or((wait_event IS DISTINCT FROM 'ClientWrite' OR query_start > now() - interval '5 s') \
        AND (state = 'disabled' OR xact_start < now() - interval '1 s' AND (state = 'active' OR state_change > now() - interval '2 s'))) \
    AND NOT bool_or(state = 'idle in transaction' AND state_change < now() - interval '3 s'), false) \
    FROM pg_stat_activity WHERE pid <> pg_backend_pid() \
    AND (usename, datname, application_name) = (session_user, current_database(), current_setting('application_name')))";

/// Ends those that are idle, or wait for a reader or a lock. Any other may wait for a synchronous standby, and would commit without it.
const END_SESSIONS: &str = "SELECT pg_terminate_backend(pid) FROM pg_stat_activity \
    WHERE (usename, datname, application_name) = (session_user, current_database(), $1) \
    AND (state LIKE 'idle%' OR wait_event = 'ClientWrite' OR wait_event_type = 'Lock') AND state_change < now() - interval '2 s'";

/// Ends the sessions of connections that were given up. A proxy that hangs keeps them open, with their locks and their places of
/// `max_connections`.
pub(super) fn end_sessions(conn: &mut PgConnection, name: &str) {
    if let Err(error) = diesel::sql_query(END_SESSIONS).bind::<Text, _>(name).execute(conn) {
        log::warn!("the sessions {name} were given up, and cannot be ended: {error}");
    }
}

/// Watches the oldest work on the connections of one pool.
pub(super) struct Stall {
    /// The URL of these connections. It names their sessions: slow work of another pool must not hide that ours is lost.
    url: DatabaseUrl,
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
    pub(super) fn new(url: DatabaseUrl) -> Arc<Stall> {
        Arc::new(Stall { url, asked: Mutex::default() })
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
        let mut db = Db::connect(&self.url).ok()?;
        let has_work: bool =
            on_db!(&mut db, conn => diesel::select(sql::<Bool>(HAS_SLOW_WORK)).get_result(conn)).ok()?;
        lock(&self.asked).missed_at = (!has_work).then(Instant::now);
        Some(())
    }
}
