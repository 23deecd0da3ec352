//! Keeps the checks of all tenants out of the way of deliveries.
//!
//! Two hundred tenants have due checks, and a new order arrives. The relay shares its four database
//! connections with the checks, and they are handed out in turn. So the order would wait behind two
//! hundred queries at each of its steps. Two limits prevent that, and both are shared by all tenants:
//!
//! - The [`Lane`] lets the checks use one connection at a time, and queue for no other.
//! - The [`Pace`] allows 50 routine checks a second, and 5 while any tenant's messages wait.
//!
//! Neither is held during a request to an ERP, so a slow ERP keeps no other waiting.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use order_service::commands::Service;
use order_service::db::{Db, DbError, Pools};
use order_service::idempotency::Retention;
use tokio::sync::{Mutex, MutexGuard};
use tokio::time::{Instant, sleep_until};

/// The time that a routine check counts for.
const CHECK_INTERVAL: Duration = Duration::from_millis(20);

/// The same while messages wait.
const YIELDING_INTERVAL: Duration = Duration::from_millis(200);

/// The checks' only way to the database.
pub(crate) struct Lane {
    /// That of the operations which a check begins.
    pub(super) retention: Retention,
    pools: Pools,
    service: Mutex<Arc<Service>>,
}

impl Lane {
    pub(crate) fn new(pools: &Pools, service: Arc<Service>) -> Lane {
        Lane {
            retention: service.retention,
            pools: pools.for_background(),
            service: Mutex::new(service),
        }
    }

    /// Waits until the lane is free, and occupies it for as long as the result is kept.
    pub(super) async fn enter(&self) -> MutexGuard<'_, Arc<Service>> {
        self.service.lock().await
    }

    pub(crate) async fn read<T: Send + 'static>(
        &self,
        query: impl FnOnce(&mut Db) -> Result<T, DbError> + Send + 'static,
    ) -> Result<T, DbError> {
        let _lane = self.enter().await;
        self.pools.reads.run(query).await
    }

    pub(crate) async fn write<T: Send + 'static>(
        &self,
        change: impl FnOnce(&mut Db) -> Result<T, DbError> + Send + 'static,
    ) -> Result<T, DbError> {
        let _lane = self.enter().await;
        self.pools.writes.run(change).await
    }
}

/// Spaces the routine checks of one process.
#[derive(Debug)]
pub(super) struct Pace {
    next_turn: Mutex<Instant>,
    do_messages_wait: Arc<AtomicBool>,
}

impl Pace {
    pub(super) fn new(do_messages_wait: Arc<AtomicBool>) -> Pace {
        Pace {
            next_turn: Mutex::new(Instant::now()),
            do_messages_wait,
        }
    }

    /// Waits until this many checks may start. Tenants get their turns in the order in which they ask.
    pub(super) async fn wait_for_turn(&self, checks: usize) {
        let mut next_turn = self.next_turn.lock().await;
        sleep_until(*next_turn).await;

        let interval = if self.do_messages_wait.load(Ordering::Relaxed) {
            YIELDING_INTERVAL
        } else {
            CHECK_INTERVAL
        };
        *next_turn = Instant::now() + interval * u32::try_from(checks).unwrap_or(u32::MAX);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn checks_count_ten_times_as_long_while_messages_wait() {
        for (do_messages_wait, milliseconds) in [(false, 200), (true, 2_000)] {
            let pace = Pace::new(Arc::new(AtomicBool::new(do_messages_wait)));

            let before = Instant::now();
            pace.wait_for_turn(10).await;
            let after = Instant::now();

            let turn = *pace.next_turn.lock().await - Duration::from_millis(milliseconds);
            assert!((before..=after).contains(&turn), "{do_messages_wait}");
        }
    }
}
