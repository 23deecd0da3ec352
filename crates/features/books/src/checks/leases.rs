//! Leases a receiver's due checks, as far as its request slots allow, and gives them back when the
//! process stops.

use std::collections::HashMap;
use std::mem;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use order_service::connections::connection::Connection;
use order_service::db::{Db, DbError, Timestamp};
use order_service::id::{OrderId, TenantId};

use super::throttle::Lane;
use crate::queries::due_checks::{self, Batch, DueCheck, Limits};

/// The leases of this process.
#[derive(Clone)]
pub(super) struct Leases {
    limits: Limits,
    /// When each of them ends.
    held: Arc<Mutex<HashMap<(TenantId, OrderId), Timestamp>>>,
}

/// What this process is doing for a receiver.
#[derive(Clone, Copy)]
pub(super) struct Room {
    /// How many of its checks wait for a response.
    pub(super) requests: usize,
    /// Whether others have their response, and so may be leased without occupying a slot.
    pub(super) has_responses: bool,
    /// How many checks may begin that aren't requested.
    pub(super) allowance: usize,
}

/// The checks that were just leased.
pub(super) struct Taken {
    pub(super) checks: Vec<DueCheck>,
    /// Whether further checks may be due.
    pub(super) has_more: bool,
    /// See [`Batch::has_erp_changed`].
    pub(super) has_erp_changed: bool,
}

impl Leases {
    pub(super) fn new(limits: Limits) -> Leases {
        Leases {
            limits,
            held: Arc::default(),
        }
    }

    /// Leases as many checks as may begin. For `due_by`, see [`due_checks::next_batch`].
    pub(super) async fn take(
        &self,
        lane: &Lane,
        erp: &Connection,
        due_by: Timestamp,
        room: Room,
    ) -> Result<Taken, DbError> {
        let (leases, erp, limits) = (self.clone(), erp.clone(), self.limits);

        lane.write(move |db| {
            // One more than can be leased shows whether more are due.
            let wanted = limits.parallel - room.requests + 1;
            let mut batch = due_checks::next_batch(db, &erp, due_by, wanted, limits)?;
            if room.has_responses && !batch.checks.is_empty() {
                batch.lookups = leases.of_other_processes(db, &erp)? + room.requests;
            }
            let slots = free_slots(&batch, limits.parallel, room);

            let mut taken = Taken {
                checks: Vec::new(),
                has_more: batch.checks.len() > slots,
                has_erp_changed: batch.has_erp_changed,
            };
            for due in batch.checks.into_iter().take(slots) {
                if let Some(until) = due_checks::lease(db, &erp.tenant_id, &due, limits.lease)? {
                    leases.held().insert(key(&erp, &due), until);
                    taken.checks.push(DueCheck {
                        leased_until: Some(until),
                        ..due
                    });
                }
            }
            Ok(taken)
        })
        .await
    }

    /// How many of a receiver's checks other processes have leased.
    fn of_other_processes(&self, db: &mut Db, erp: &Connection) -> Result<usize, DbError> {
        let leased = due_checks::leased(db, &erp.tenant_id, self.limits.lease)?;

        let held = self.held();
        let is_foreign = |(order_id, until): &(OrderId, Timestamp)| {
            held.get(&(erp.tenant_id.clone(), order_id.clone())) != Some(until)
        };
        Ok(leased.into_iter().filter(is_foreign).count())
    }

    /// Takes note that a check has ended. Its order may have been leased again since.
    pub(super) fn forget(&self, erp: &Connection, due: &DueCheck) {
        let (mut held, key) = (self.held(), key(erp, due));
        if held.get(&key) == due.leased_until.as_ref() {
            held.remove(&key);
        }
    }

    /// Ends the leases of all checks that were cut short.
    pub(super) async fn release(&self, lane: &Lane) -> Result<(), DbError> {
        if self.held().is_empty() {
            return Ok(());
        }

        let leases = self.clone();
        lane.write(move |db: &mut Db| {
            let held = mem::take(&mut *leases.held());
            held.iter().try_for_each(|((tenant_id, order_id), until)| {
                due_checks::release(db, tenant_id, order_id, *until)
            })
        })
        .await
    }

    fn held(&self) -> MutexGuard<'_, HashMap<(TenantId, OrderId), Timestamp>> {
        self.held.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

fn key(erp: &Connection, due: &DueCheck) -> (TenantId, OrderId) {
    (erp.tenant_id.clone(), due.order_id.clone())
}

/// How many checks of a batch may begin.
fn free_slots(batch: &Batch, parallel: usize, room: Room) -> usize {
    let lookups = batch.lookups.max(room.requests);
    let mut free = parallel.saturating_sub(batch.deliveries + lookups);

    // A customer may be waiting for a requested check, so one runs even beside a backlog of
    // deliveries, or the leases of a process that has crashed.
    let requested = batch.checks.iter().filter(|due| due.is_requested()).count();
    if requested > 0 && room.requests == 0 {
        free = free.max(1);
    }

    free.min(requested.saturating_add(room.allowance))
}
