//! Keeps the checks of all tenants out of the way of deliveries.
//!
//! Two hundred tenants have due checks, and a new order arrives. The relay shares its four database
//! connections with the checks, and they are handed out in turn. So the order would wait behind two
//! hundred queries at each of its steps. To prevent that, the [`Lane`] lets the checks of all tenants
//! use one connection at a time, and queue for no other. Routine checks queue before the lane, so
//! they don't hold up an urgent check either.
//!
//! The [`Pace`] limits the load on polled ERPs. Neither is held during a request to an ERP, so a
//! slow ERP keeps no other waiting.

use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use order_service::commands::Service;
use order_service::db::{Db, DbError, Pool, Pools};
use order_service::idempotency::Retention;
use tokio::sync::{Mutex, MutexGuard, oneshot};
use tokio::time::{Instant, sleep, sleep_until};

use crate::queries::due_checks::DueCheck;

/// The time that a routine check of a polled ERP counts for.
const CHECK_INTERVAL: Duration = Duration::from_millis(20);

/// The same while messages to that ERP are in flight.
const YIELDING_INTERVAL: Duration = Duration::from_millis(200);

/// The checks' only way to the database.
pub(crate) struct Lane {
    shared: Arc<Shared>,
    is_routine: bool,
}

struct Shared {
    pools: Pools,
    service: Arc<Service>,
    turn: Mutex<()>,
    routine_turn: Mutex<()>,
}

/// Occupies the lane until it's dropped.
pub(super) struct Turn<'a> {
    _turn: MutexGuard<'a, ()>,
    _routine_turn: Option<MutexGuard<'a, ()>>,
}

impl Lane {
    pub(crate) fn new(pools: &Pools, service: Arc<Service>) -> Lane {
        let shared = Arc::new(Shared {
            pools: pools.for_background(),
            service,
            turn: Mutex::default(),
            routine_turn: Mutex::default(),
        });

        Lane {
            shared,
            is_routine: false,
        }
    }

    /// The same lane, as this check queues for it.
    pub(super) fn for_check(&self, due: &DueCheck) -> Lane {
        Lane {
            shared: Arc::clone(&self.shared),
            is_routine: due.is_routine,
        }
    }

    /// That of the operations which a check begins.
    pub(super) fn retention(&self) -> Retention {
        self.shared.service.retention
    }

    /// Waits until the lane is free. Commands may be submitted for as long as the turn is kept.
    pub(super) async fn enter(&self) -> (Turn<'_>, &Service) {
        let mut routine_turn = None;
        if self.is_routine {
            routine_turn = Some(self.shared.routine_turn.lock().await);
        }

        let turn = Turn {
            _turn: self.shared.turn.lock().await,
            _routine_turn: routine_turn,
        };
        (turn, &self.shared.service)
    }

    pub(crate) async fn read<T: Send + 'static>(
        &self,
        query: impl FnOnce(&mut Db) -> Result<T, DbError> + Send + 'static,
    ) -> Result<T, DbError> {
        self.run(&self.shared.pools.reads, query).await
    }

    pub(crate) async fn write<T: Send + 'static>(
        &self,
        change: impl FnOnce(&mut Db) -> Result<T, DbError> + Send + 'static,
    ) -> Result<T, DbError> {
        self.run(&self.shared.pools.writes, change).await
    }

    /// On SQLite, a result waits for a sync after `work` has ended. The lane is free meanwhile, so
    /// that many checks share that sync.
    async fn run<T: Send + 'static>(
        &self,
        pool: &Pool,
        work: impl FnOnce(&mut Db) -> Result<T, DbError> + Send + 'static,
    ) -> Result<T, DbError> {
        let (turn, _) = self.enter().await;

        let (is_working, has_worked) = oneshot::channel::<()>();
        let mut result = pin!(pool.run(move |db| {
            let _is_working = is_working;
            work(db)
        }));

        tokio::select! {
            result = &mut result => return result,
            _ = has_worked => drop(turn),
        }
        result.await
    }
}

/// Spaces the routine checks that one process makes in polled ERPs.
#[derive(Debug)]
pub(super) struct Pace {
    next_turn: Mutex<Instant>,
}

impl Pace {
    pub(super) fn new() -> Pace {
        Pace {
            next_turn: Mutex::new(Instant::now()),
        }
    }

    /// Waits until this many checks may start. Tenants get their turns in the order in which they ask.
    /// One whose ERP `is_busy` with deliveries waits longer, without holding up the others.
    pub(super) async fn wait_for_turn(&self, checks: usize, is_busy: bool) {
        let checks = u32::try_from(checks).unwrap_or(u32::MAX);
        if is_busy {
            sleep(YIELDING_INTERVAL * checks).await;
        }

        let mut next_turn = self.next_turn.lock().await;
        sleep_until(*next_turn).await;
        *next_turn = Instant::now() + CHECK_INTERVAL * checks;
    }
}

#[cfg(test)]
mod tests {
    use futures_util::FutureExt;

    use super::*;

    #[tokio::test]
    async fn a_busy_erp_waits_longer_and_holds_up_no_other() {
        let pace = Pace::new();
        let mut busy = Box::pin(pace.wait_for_turn(1_000, true));
        assert!(busy.as_mut().now_or_never().is_none());

        let before = Instant::now();
        pace.wait_for_turn(10, false).await;
        let after = Instant::now();

        let turn = *pace.next_turn.lock().await - 10 * CHECK_INTERVAL;
        assert!((before..=after).contains(&turn));
    }
}
