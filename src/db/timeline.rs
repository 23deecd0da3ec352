//! Keeps the service away from an old primary that was restarted after a failover.
//!
//! Such a server is writable, but orders written there are lost. Every promotion starts a higher
//! PostgreSQL timeline, so the process never returns to a lower timeline than it has seen.

use std::collections::BTreeMap;
use std::sync::{Mutex, MutexGuard, PoisonError};

use diesel::prelude::*;
use diesel::sql_types::{BigInt, Integer};

/// The position of a server in the failover history of its cluster.
#[derive(Clone, Copy, QueryableByName)]
pub(super) struct Timeline {
    /// The system identifier, shared by a primary and its standbys. A database that was moved by a
    /// dump or an upgrade has a new one, and starts at timeline 1 again.
    #[diesel(sql_type = BigInt)]
    cluster: i64,
    #[diesel(sql_type = Integer)]
    number: i32,
}

/// The name of a WAL file starts with the timeline, as eight hex digits.
const QUERY: &str = "SELECT system_identifier AS cluster, \
    ('x' || left(pg_walfile_name(pg_current_wal_lsn()), 8))::bit(32)::int AS number FROM pg_control_system()";

/// The highest timeline of each cluster that any connection of this process has seen.
fn highest_seen() -> MutexGuard<'static, BTreeMap<i64, i32>> {
    static HIGHEST: Mutex<BTreeMap<i64, i32>> = Mutex::new(BTreeMap::new());
    HIGHEST.lock().unwrap_or_else(PoisonError::into_inner)
}

impl Timeline {
    /// Whether this process has seen a successor of the server.
    pub(super) fn is_superseded(self) -> bool {
        highest_seen()
            .get(&self.cluster)
            .is_some_and(|highest| *highest > self.number)
    }
}

/// Reads and remembers the server's timeline. Some managed servers do not allow the query.
pub(super) fn observe(conn: &mut PgConnection) -> Option<Timeline> {
    let timeline: Timeline = diesel::sql_query(QUERY).get_result(conn).ok()?;
    let mut seen = highest_seen();
    let highest = seen.entry(timeline.cluster).or_default();
    *highest = timeline.number.max(*highest);
    Some(timeline)
}
