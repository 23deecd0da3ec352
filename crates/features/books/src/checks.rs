//! Polls ERPs for shipments, tracking numbers, returns and cancellations, and compares each order
//! with the ERP's own figures.
//!
//! A poll has four steps:
//!
//! 1. It lists what has changed in the ERP, which is cheap (`listing`). The `reading_list` knows
//!    which of those changes are new.
//! 2. It reads the sales whose goods or status have changed, because customers wait for those.
//! 3. It makes a check due for each sale of which only the books have changed. That queue is in the
//!    database, so the poll's cursor can move on.
//! 4. It reads a limited number of the sales whose check is due. When an accountant posts 500
//!    invoices at once, they take three polls, and each of those polls begins with the shipments.
//!
//! Each sale is compared with our order by [`plan`], and each difference becomes a command or an
//! issue (`perform`). So a repeated poll has no effect, and a failed one resumes where it stopped.
//!
//! An ERP that cannot list its changes has no poll. It is asked about each order whose check is due
//! (`rounds`), and its report goes through the same plan.

use std::collections::HashMap;
use std::error::Error;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use connector::erp::Gateway;
use connector::erp::changes::PAGE;
use order_service::access::api_key::internal;
use order_service::background;
use order_service::commands::Service;
use order_service::config::Config;
use order_service::connections::connection::Connection;
use order_service::connections::connectors::{self, Gateways};
use order_service::db::{Db, DbError, Pools, Timestamp};
use order_service::id::TenantId;
use order_service::orders::rows::order;
use order_service::orders::rows::order_check::{self, RECENT};

use crate::queries::{due_checks, poll};

pub mod check;
mod listing;
mod perform;
pub mod plan;
mod reading_list;
mod rounds;
mod schedule;

use listing::{Listing, Source};
use perform::{CLIENT, Finding, Performer, SCOPES, SaleRead};
use reading_list::{DueSale, OVERLAP, ReadingList, Reason};
use rounds::{CheckFailure, Pace, Round};

/// How often to check for polls that are due.
const TICK: Duration = Duration::from_secs(1);

/// The most due checks that one poll performs. The others stay due.
const MAX_CHECKS: i64 = 200;

/// How many checks are made due while the poll holds one database connection.
const CHECKS_PER_WRITE: usize = 50;

/// Why a step has failed: because of the ERP, the database or a command. It is only shown.
type StepError = Box<dyn Error + Send + Sync>;

/// Polls the ERPs of all tenants.
pub struct ErpPoller {
    pools: Pools,
    service: Arc<Service>,
    gateways: Arc<Gateways>,
    memories: Mutex<HashMap<TenantId, Memory>>,
    pace: Pace,
}

/// What this process remembers of one ERP between polls. It saves requests, and losing it loses no
/// change: the stored cursor moves only when the listed sales are read, or their checks are due.
struct Memory {
    /// When the connection was created.
    connected_at: Timestamp,
    /// The stored cursor, as the last poll of this process has left it.
    cursor: Timestamp,
    listing: Listing,
    reading_list: ReadingList,
    /// The orders that were created before this time are scheduled for their first check.
    scheduled_until: Option<Timestamp>,
}

/// One poll of one ERP.
struct Poll<'a> {
    pools: &'a Pools,
    erp: &'a Connection,
    gateway: &'a dyn Gateway,
    performer: Performer<'a>,
    memory: &'a mut Memory,
    /// When the poll began, by our clock.
    now: Timestamp,
}

impl ErpPoller {
    /// Issues a new API key for a tenant's polls, if theirs was revoked.
    pub fn renew_key(db: &mut Db, tenant_id: &TenantId) -> Result<(), DbError> {
        internal::renew(db, tenant_id, CLIENT, SCOPES)
    }

    /// A poller on this database.
    #[must_use]
    pub fn new(config: &Config, pools: &Pools, service: Arc<Service>) -> ErpPoller {
        let gateways = Gateways::new(
            config.secrets.clone(),
            config.erp_timeout,
            config.erp_allow_private,
        );

        ErpPoller {
            pools: pools.for_background(),
            service,
            gateways: Arc::new(gateways),
            memories: Mutex::default(),
            pace: Pace::default(),
        }
    }

    /// Uses the gateways of a relay. The sandbox is in their memory, so only they can report what
    /// that relay has delivered to it.
    #[must_use]
    pub fn with_gateways(self, gateways: Arc<Gateways>) -> ErpPoller {
        ErpPoller { gateways, ..self }
    }

    /// Polls until the future is dropped. A slow ERP holds up no other.
    pub async fn run(self) {
        background::keyed(
            "ERP poll",
            TICK,
            async || self.due().await,
            |erp| erp.tenant_id.to_string(),
            async |erp: Connection| self.serve(erp).await,
        )
        .await;
    }

    /// Polls each ERP that is due, once.
    pub async fn run_once(&self) -> Result<(), DbError> {
        for erp in self.due().await? {
            self.serve(erp).await?;
        }
        Ok(())
    }

    async fn due(&self) -> Result<Vec<Connection>, DbError> {
        let polled_kinds: Vec<&str> = connectors::drivers()
            .iter()
            .filter(|driver| driver.is_polled())
            .map(|driver| driver.name())
            .collect();

        let reads = &self.pools.reads;
        reads
            .run(move |db| {
                let mut due = crate::queries::rounds::due(db, &polled_kinds)?;
                due.retain(connectors::reports_on_request);

                due.extend(poll::due(db, &polled_kinds)?);
                Ok(due)
            })
            .await
    }

    async fn serve(&self, erp: Connection) -> Result<(), DbError> {
        if connectors::is_polled(&erp) {
            Box::pin(self.poll(erp)).await
        } else {
            Box::pin(self.run_round(erp)).await
        }
    }

    /// Claims a round of checks, performs it, and stores its error.
    async fn run_round(&self, erp: Connection) -> Result<(), DbError> {
        let writes = &self.pools.writes;

        let claimant = erp.clone();
        let claim = writes.run(move |db| crate::queries::rounds::begin(db, &claimant));
        if !claim.await? {
            return Ok(());
        }

        let was_failing = erp.poll_error.is_some();
        let failure = match self.gateways.open(&erp) {
            Ok(gateway) => {
                let round = Round {
                    performer: Performer {
                        pools: &self.pools,
                        service: &self.service,
                        erp: &erp,
                    },
                    gateway: &*gateway,
                    pace: &self.pace,
                };
                round.run().await?
            }
            Err(failure) => Some(CheckFailure::of(&failure, was_failing)),
        };
        if failure.is_none() && !was_failing {
            return Ok(());
        }

        let pause = failure.as_ref().and_then(|failure| failure.pause);
        let error = failure.map(|failure| cannot_compare(failure.detail));

        // An outage is logged when it begins, and not in each round.
        if let Some(reason) = &error
            && !was_failing
        {
            let tenant = erp.tenant_id.as_str();
            log::warn!(tenant, reason = reason.as_str(); "a check of an order failed");
        }

        let pause = pause.unwrap_or_default();
        writes
            .run(move |db| crate::queries::rounds::end(db, &erp, error.as_deref(), pause))
            .await
    }

    /// Claims the poll of an ERP, performs it, and stores its cursor and its error.
    async fn poll(&self, erp: Connection) -> Result<(), DbError> {
        let writes = &self.pools.writes;

        let connection = erp.clone();
        let claim = writes.run(move |db| poll::begin(db, &connection)).await?;
        let Some((since, now)) = claim else {
            return Ok(());
        };

        let mut memory = self.take_memory(&erp, since);
        let error = Box::pin(self.run_steps(&erp, &mut memory, now)).await.err();
        let until = memory.cursor;
        self.memories().insert(erp.tenant_id.clone(), memory);

        // An outage is logged when it begins, and not in each poll.
        if let Some(reason) = &error
            && erp.poll_error.is_none()
        {
            let tenant = erp.tenant_id.as_str();
            log::warn!(tenant, reason = reason.as_str(); "ERP poll failed");
        }

        writes
            .run(move |db| poll::end(db, &erp, since, until, error.as_deref()))
            .await
    }

    /// Fails with the text that operators are shown.
    async fn run_steps(
        &self,
        erp: &Connection,
        memory: &mut Memory,
        now: Timestamp,
    ) -> Result<(), String> {
        let gateway = self.gateways.open(erp).map_err(cannot_fetch)?;
        let mut poll = Poll {
            pools: &self.pools,
            erp,
            gateway: &*gateway,
            performer: Performer {
                pools: &self.pools,
                service: &self.service,
                erp,
            },
            memory,
            now,
        };

        // What was listed before a failure is read all the same.
        let listed = poll.list_changes().await;
        let read = Box::pin(poll.read_changed_sales()).await;
        listed.and(read).map_err(cannot_fetch)?;

        // The due checks are stored, so a failure of theirs does not hold the cursor back.
        let checked = Box::pin(poll.perform_due_checks()).await;
        memory.advance();
        checked.map_err(cannot_compare)
    }

    /// The memory of an ERP whose stored cursor is at `cursor`.
    fn take_memory(&self, erp: &Connection, cursor: Timestamp) -> Memory {
        let Some(mut memory) = self.memories().remove(&erp.tenant_id) else {
            return Memory::new(erp, cursor);
        };

        // After a restore of our database the cursor is rewound, so that all is read again.
        let was_rewound = cursor < memory.cursor;
        if was_rewound || memory.connected_at != erp.created_at {
            return Memory::new(erp, cursor);
        }

        memory.cursor = cursor;
        memory.listing.catch_up_with(cursor);
        memory
    }

    fn memories(&self) -> MutexGuard<'_, HashMap<TenantId, Memory>> {
        self.memories.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Memory {
    fn new(erp: &Connection, cursor: Timestamp) -> Memory {
        Memory {
            connected_at: erp.created_at,
            cursor,
            listing: Listing::starting_at(cursor),
            reading_list: ReadingList::default(),
            scheduled_until: None,
        }
    }

    /// Moves the cursor on, after a poll that has dealt with every listed change.
    fn advance(&mut self) {
        self.cursor = self.listing.until();
        self.reading_list
            .end_poll(self.listing.erp_now(), self.listing.oldest_listed());
    }
}

impl Poll<'_> {
    async fn list_changes(&mut self) -> Result<(), StepError> {
        let source = Source {
            tenant_id: &self.erp.tenant_id,
            gateway: self.gateway,
            now: self.now,
        };

        let memory = &mut *self.memory;
        Ok(memory
            .listing
            .list(&source, &mut memory.reading_list)
            .await?)
    }

    /// Reads the sales whose goods or status have changed, and makes the checks of the others due.
    async fn read_changed_sales(&mut self) -> Result<(), StepError> {
        let erp_now = self.memory.listing.erp_now();
        let has_checks = connectors::reports_books(self.erp);

        let mut urgent = Vec::new();
        let mut waiting = Vec::new();
        for sale in self.memory.reading_list.due(erp_now) {
            if has_checks && sale.reason == Reason::Books {
                waiting.push(sale.reference);
            } else {
                urgent.push(sale);
            }
        }

        let urgent = self.with_an_order(urgent).await?;
        self.read_sales(&urgent).await?;

        for references in waiting.chunks(CHECKS_PER_WRITE) {
            let tenant_id = self.erp.tenant_id.clone();
            let due = references.to_vec();
            self.pools
                .writes
                .run(move |db| order_check::make_due(db, &tenant_id, &due))
                .await?;

            // From here on the check sees to it that the sale is read and compared.
            for reference in references {
                self.memory.reading_list.note_read(reference, erp_now);
            }
        }

        Ok(())
    }

    /// Leaves out the sales that match no order, such as those of another shop. If they should have
    /// one, `erp reconcile` reports them.
    async fn with_an_order(&self, sales: Vec<DueSale>) -> Result<Vec<DueSale>, DbError> {
        let mut ours = Vec::new();

        for sale in sales {
            let tenant_id = self.erp.tenant_id.clone();
            let reference = sale.reference.clone();
            let order = self
                .pools
                .reads
                .run(move |db| order::by_reference(db, &tenant_id, &reference))
                .await?;

            if order.is_some() {
                ours.push(sale);
            }
        }

        Ok(ours)
    }

    /// Checks the orders that have changed here or in the ERP's books, have never been checked, or
    /// have their daily turn.
    async fn perform_due_checks(&mut self) -> Result<(), StepError> {
        if !connectors::reports_books(self.erp) {
            return Ok(());
        }

        self.schedule_first_checks().await?;

        let tenant_id = self.erp.tenant_id.clone();
        let checks = self
            .pools
            .writes
            .run(move |db| due_checks::due(db, &tenant_id, MAX_CHECKS))
            .await?;

        let sales: Vec<DueSale> = checks
            .into_iter()
            .map(|check| DueSale {
                reference: check.reference,
                reason: Reason::Books,
            })
            .collect();
        self.read_sales(&sales).await
    }

    async fn schedule_first_checks(&mut self) -> Result<(), DbError> {
        let since = match self.memory.scheduled_until {
            Some(until) => until.min(self.now),
            None => self.now - RECENT,
        };

        // This schedules more than one poll checks, so that the queue of checks is empty only when
        // the first pass has ended.
        let tenant_id = self.erp.tenant_id.clone();
        let last_scheduled = self
            .pools
            .writes
            .run(move |db| order_check::schedule_unchecked(db, &tenant_id, since, 2 * MAX_CHECKS))
            .await?;

        // An order of the last minutes may not be committed yet.
        let until = last_scheduled.unwrap_or(self.now).min(self.now - OVERLAP);
        self.memory.scheduled_until = Some(until);
        Ok(())
    }

    /// Reads sales in full, and acts on each of them.
    async fn read_sales(&mut self, due: &[DueSale]) -> Result<(), StepError> {
        let erp_now = self.memory.listing.erp_now();

        for page in due.chunks(PAGE) {
            let references: Vec<String> = page.iter().map(|due| due.reference.clone()).collect();
            let read_at = self.pools.reads.run(Db::now).await?;
            let sales = self.gateway.sales(&references).await?;

            for DueSale { reference, reason } in page {
                let read = SaleRead {
                    reference,
                    sale: sales.iter().find(|sale| sale.reference == *reference),
                    read_at,
                    reason: *reason,
                };

                let finding = self.performer.sync(read).await;
                let reading_list = &mut self.memory.reading_list;
                match finding.map_err(|problem| problem.detail)? {
                    Finding::Compared => reading_list.note_read(reference, erp_now),
                    Finding::Inconclusive => reading_list.note_inconclusive(reference),
                }
            }
        }

        Ok(())
    }
}

fn cannot_compare(error: impl std::fmt::Display) -> String {
    format!("Cannot compare the orders with the ERP: {error}")
}

fn cannot_fetch(error: impl std::fmt::Display) -> String {
    format!("Cannot fetch shipments and cancellations from the ERP: {error}")
}
