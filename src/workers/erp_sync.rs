//! Polls ERPs for shipments, tracking numbers, returns and cancellations, and compares each order
//! with the ERP's own figures.
//!
//! Each sale is compared with our order by [`plan`], and each difference becomes a command or an
//! issue. So a repeated poll has no effect, and a failed one resumes at the same page.

use std::collections::HashMap;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use chrono::Timelike;
use connector::erp::changes::PAGE;
use model::ledger::{LedgerEvent, Returns};
use model::order::id::ORDER_ID;
use sha2::{Digest, Sha256};

use crate::body::Body;
use crate::commands::cancelled_at_erp::CancelledAtErp;
use crate::commands::create_shipment::CreateShipment;
use crate::commands::fulfil_order::FulfilOrder;
use crate::commands::put_shipment::{PutShipment, SHIPMENT_ID};
use crate::commands::{Command, CommandRequest, Service};
use crate::config::Config;
use crate::connectors::{self, ChangedSale, Gateways};
use crate::db::{self, Db, DbError, Pools, Timestamp};
use crate::id::{OrderId, TenantId};
use crate::idempotency::key::IdempotencyKey;
use crate::idempotency::response::Outcome;
use crate::issues::{Issue, IssueCode};
use crate::order::Update;
use crate::problem::{Code, Problem};
use crate::store::api_key::internal;
use crate::store::connection::{Connection, poll};
use crate::store::order;
use crate::store::order_check::{self, RECENT};
use crate::store::shipment::{Shipment, ShipmentRow, Tracking};

use crate::workers;

pub mod check;
pub mod plan;

use check::Ours;
use plan::Action;

/// How often to check for polls that are due.
const TICK: Duration = Duration::from_secs(1);

/// How far before its cursor a poll begins. An ERP dates a change by the start of its transaction.
const OVERLAP: Duration = Duration::from_mins(10);

/// How far back the hourly poll goes. A change shows up late after a slow commit, or on a replica.
const LATE: Duration = Duration::from_hours(6);

/// The maximum number of pages in one poll.
const MAX_PAGES: usize = 20_000;

/// After this many failures of one page the list starts over, because earlier pages may have
/// changed.
const PAGE_TRIES: u8 = 10;

/// The most orders that one poll checks although the ERP has reported no change of them.
const MAX_DUE: i64 = 200;

/// The client id of these commands, and its scopes.
const CLIENT: &str = "erp/poll";
const SCOPES: &[&str] = &[CancelledAtErp::SPEC.scope, CreateShipment::SPEC.scope];

/// Polls the ERPs of all tenants.
pub struct ErpPoller {
    pools: Pools,
    service: Arc<Service>,
    gateways: Gateways,
    /// By tenant. Under a rate limit, a long list would never end if each poll started over.
    unfinished: Mutex<HashMap<TenantId, Progress>>,
    /// By tenant: up to which creation time all orders are scheduled for their first check.
    scheduled: Mutex<HashMap<TenantId, Timestamp>>,
}

/// How far a list of changed sales is read.
#[derive(Clone, Copy)]
struct Progress {
    /// Identifies the list: when the connection was created, and the poll's cursor.
    list: (Timestamp, Timestamp),
    /// When its first page was requested, by our clock or the ERP's, whichever is behind.
    began: Timestamp,
    /// The id of the last processed sale.
    after: i64,
    /// How often the next page has failed.
    failures: u8,
    /// Whether this is the hourly poll. It leaves known tracking numbers alone, which a client may
    /// have corrected.
    only_missed: bool,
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
            gateways,
            unfinished: Mutex::default(),
            scheduled: Mutex::default(),
        }
    }

    /// Polls until the future is dropped. A slow ERP holds up no other.
    pub async fn run(self) {
        let poll = async |erp: Connection| self.poll(erp).await;
        workers::keyed(
            "ERP poll",
            TICK,
            async || self.due().await,
            |erp| erp.tenant_id.to_string(),
            poll,
        )
        .await;
    }

    /// Polls each ERP that is due, once.
    pub async fn run_once(&self) -> Result<(), DbError> {
        for erp in self.due().await? {
            self.poll(erp).await?;
        }
        Ok(())
    }

    async fn due(&self) -> Result<Vec<Connection>, DbError> {
        let due = |db: &mut Db| {
            let kinds: Vec<&str> = connectors::drivers()
                .iter()
                .filter(|kind| kind.is_polled())
                .map(|kind| kind.name())
                .collect();
            poll::due(db, &kinds)
        };
        self.pools.reads.run(due).await
    }

    async fn poll(&self, erp: Connection) -> Result<(), DbError> {
        let due = erp.clone();
        let Some((since, now)) = self
            .pools
            .writes
            .run(move |db| poll::begin(db, &due))
            .await?
        else {
            return Ok(());
        };
        let unfinished = || {
            self.unfinished
                .lock()
                .unwrap_or_else(PoisonError::into_inner)
        };
        let list = (erp.created_at, since);
        let known = unfinished()
            .remove(&erp.tenant_id)
            .filter(|known| known.list == list && known.failures < PAGE_TRIES);
        let top = Progress {
            list,
            began: now,
            after: 0,
            failures: 0,
            only_missed: false,
        };
        let mut progress = known.unwrap_or(top);
        let poll_error = Box::pin(self.sync_changes(&erp, since - OVERLAP, &mut progress))
            .await
            .err();
        let poll_error = poll_error
            .map(|error| format!("Cannot fetch shipments and cancellations from the ERP: {error}"));
        if let (Some(poll_error), None) = (&poll_error, &erp.poll_error) {
            log::warn!(tenant = erp.tenant_id.as_str(), reason = poll_error.as_str(); "ERP poll failed");
        }
        let until = if poll_error.is_some() {
            since
        } else {
            progress.began
        };
        if poll_error.is_some() && progress.after > 0 {
            unfinished().insert(
                erp.tenant_id.clone(),
                Progress {
                    failures: progress.failures + 1,
                    ..progress
                },
            );
        }
        let poll_error = match poll_error {
            None if connectors::reports_books(&erp) => {
                let error = Box::pin(self.check_due(&erp, now)).await.err();
                error.map(|error| format!("Cannot compare the orders with the ERP: {error}"))
            }
            other => other,
        };
        let polled = erp.clone();
        self.pools
            .writes
            .run(move |db| poll::end(db, &polled, since, until, poll_error.as_deref()))
            .await?;
        if since.hour() != until.hour() {
            // The next hourly polls cover this period, too.
            if let Err(error) = Box::pin(self.sync_changes(
                &erp,
                since - LATE,
                &mut Progress {
                    only_missed: true,
                    ..top
                },
            ))
            .await
            {
                log::warn!(tenant = erp.tenant_id.as_str(), error:%; "the hourly poll for missed shipments failed");
            }
        }
        Ok(())
    }

    async fn sync_changes(
        &self,
        erp: &Connection,
        since: Timestamp,
        progress: &mut Progress,
    ) -> Result<(), String> {
        let gateway = self
            .gateways
            .open(erp)
            .map_err(|failure| failure.to_string())?;
        for _ in 0..MAX_PAGES {
            let read_at = self
                .pools
                .reads
                .run(Db::now)
                .await
                .map_err(|error| error.to_string())?;
            let page = gateway
                .changes(since, progress.after)
                .await
                .map_err(|failure| failure.to_string())?;
            progress.began = page
                .erp_time
                .map_or(progress.began, |erp_time| erp_time.min(progress.began));
            for sale in page.sales {
                self.sync_sale(
                    erp,
                    &sale.reference,
                    Some(&sale),
                    read_at,
                    progress.only_missed,
                )
                .await
                .map_err(|problem| problem.detail)?;
            }
            match page.next {
                Some(next) if next > progress.after => {
                    (progress.after, progress.failures) = (next, 0);
                }
                Some(_) => break,
                None => return Ok(()),
            }
        }
        Err("its pagination does not terminate".to_owned())
    }

    /// Checks the orders that have changed here, have never been checked, or have their daily turn.
    async fn check_due(&self, erp: &Connection, now: Timestamp) -> Result<(), String> {
        let scheduled = || {
            self.scheduled
                .lock()
                .unwrap_or_else(PoisonError::into_inner)
        };
        let since = scheduled()
            .get(&erp.tenant_id)
            .map_or(now - RECENT, |until| now.min(*until));
        let tenant_id = erp.tenant_id.clone();
        let find_due = move |db: &mut Db| {
            // More than one poll checks, so that the queue is empty only when the first pass has ended.
            let until = order_check::schedule_unchecked(db, &tenant_id, since, 2 * MAX_DUE)?;
            let now = db.now()?;
            Ok((until, order_check::due(db, &tenant_id, now, MAX_DUE)?))
        };
        let (until, due) = self
            .pools
            .writes
            .run(find_due)
            .await
            .map_err(|error: DbError| error.to_string())?;
        scheduled().insert(
            erp.tenant_id.clone(),
            until.unwrap_or(now).min(now - OVERLAP),
        );
        let gateway = self
            .gateways
            .open(erp)
            .map_err(|failure| failure.to_string())?;
        for references in due.chunks(PAGE) {
            let read_at = self
                .pools
                .reads
                .run(Db::now)
                .await
                .map_err(|error| error.to_string())?;
            let sales = gateway
                .sales(references)
                .await
                .map_err(|failure| failure.to_string())?;
            for reference in references {
                let sale = sales.iter().find(|sale| sale.reference == *reference);
                self.sync_sale(erp, reference, sale, read_at, true)
                    .await
                    .map_err(|problem| problem.detail)?;
            }
        }
        Ok(())
    }

    /// Performs the plan for a sale that was requested at `read_at`, and that the ERP may not show.
    async fn sync_sale(
        &self,
        erp: &Connection,
        reference: &str,
        sale: Option<&ChangedSale>,
        read_at: Timestamp,
        only_missed: bool,
    ) -> Result<(), Problem> {
        let connection = erp.clone();
        let reference = reference.to_owned();
        let load =
            move |db: &mut Db| Ok(Ours::load(db, &connection, &reference, read_at)?.map(Box::new));
        let ours = self
            .pools
            .reads
            .run(load)
            .await
            .map_err(|error: DbError| error.problem(""))?;
        // Sales that match no order are reported by `erp reconcile`.
        let Some(ours) = ours else { return Ok(()) };
        let actions = sale
            .map(|sale| plan::plan(sale, &ours.facts))
            .unwrap_or_default();
        let comparison = if sale.is_some() {
            plan::comparison(&actions).cloned()
        } else {
            ours.without_sale(erp)
        };
        let mut raised = Vec::new();
        for action in actions {
            raised.extend(Box::pin(self.perform(erp, &ours, action, only_missed)).await?);
        }
        if raised.is_empty() && ours.is_known(comparison.as_ref()) {
            return Ok(());
        }
        let connection = erp.clone();
        let retention = self.service.retention;
        let store = move |db: &mut Db| ours.store(db, &connection, raised, comparison, retention);
        self.pools
            .writes
            .run(store)
            .await
            .map_err(|error| error.problem(""))
    }

    /// Returns the issue that the action is or leads to.
    async fn perform(
        &self,
        erp: &Connection,
        Ours { row, shipments, .. }: &Ours,
        action: Action,
        only_missed: bool,
    ) -> Result<Option<Issue>, Problem> {
        let order_id = &row.order_id;
        let of_order = CommandRequest {
            parameters: vec![(ORDER_ID.to_owned(), order_id.to_string())],
            ..CommandRequest::default()
        };
        // What happens again after a reopening needs a new key, and is a new issue.
        let life = row
            .reopened_version
            .map(|version| format!("-{version}"))
            .unwrap_or_default();
        let (number, rejection) = match action {
            Action::Raise(issue) if issue.subject.is_empty() => {
                return Ok(Some(issue.subject(&life)));
            }
            Action::Raise(issue) => return Ok(Some(issue)),
            Action::Compare(_) => return Ok(None),
            Action::Cancel => {
                self.submit::<CancelledAtErp>(
                    erp,
                    &format!("{order_id}:cancelled{life}"),
                    of_order,
                )
                .await?;
                return Ok(None);
            }
            Action::Return(returns) => {
                self.record_returns(erp, order_id.clone(), returns).await?;
                return Ok(None);
            }
            Action::Fulfil => {
                self.submit::<FulfilOrder>(
                    erp,
                    &format!("{order_id}:fulfilled-{}", row.version),
                    of_order,
                )
                .await?;
                return Ok(None);
            }
            Action::Ship(shipment) => {
                let request = with_body(&shipment.to_json());
                let number = shipment.external_shipment_id;
                let rejection = self
                    .submit::<CreateShipment>(erp, &format!("{order_id}:{number}"), request)
                    .await?;
                (number, rejection)
            }
            Action::Track(number, tracking) => {
                let Some(known) = shipments
                    .iter()
                    .find(|known| known.external_shipment_id == number)
                else {
                    return Ok(None);
                };
                (
                    number,
                    self.track(erp, known, &tracking, only_missed).await?,
                )
            }
        };
        let issue = Issue::new(IssueCode::ParcelNotRecorded)
            .subject(&number)
            .value(&number);
        Ok(rejection.map(|reason| issue.detail(&reason)))
    }

    /// The figures are absolute and cause no message, so they need no idempotency key.
    async fn record_returns(
        &self,
        erp: &Connection,
        order_id: OrderId,
        returns: Returns,
    ) -> Result<(), Problem> {
        let tenant_id = erp.tenant_id.clone();
        let store = move |db: &mut Db| {
            db.transaction(db::LOCK_WAIT, |db| {
                let Some(order) = order::lock(db, &tenant_id, &order_id)? else {
                    return Ok(());
                };
                let now = db.now()?;
                Update::if_current(db, &tenant_id, &order, LedgerEvent::Returned(returns))?
                    .map_or(Ok(()), |update| update.save(db, now))
            })
        };
        self.pools
            .writes
            .run(store)
            .await
            .map_err(|error| error.problem(""))
    }

    async fn track(
        &self,
        erp: &Connection,
        known: &ShipmentRow,
        tracking: &Tracking,
        only_missed: bool,
    ) -> Result<Option<String>, Problem> {
        let before: Shipment = order::read(&known.document).map_err(|error| error.problem(""))?;
        if only_missed && before.tracking_number.is_some() {
            return Ok(None);
        }
        let parameters = vec![(SHIPMENT_ID.to_owned(), known.shipment_id.clone())];
        let request = CommandRequest {
            parameters,
            ..with_body(&tracking.to_json())
        };
        // The time of the last change gives a new key to a tracking number that was reverted.
        let changed = known.updated_at.and_utc().timestamp_micros();
        let name = format!(
            "{}:{}:{changed}",
            known.order_id, known.external_shipment_id
        );
        self.submit::<PutShipment>(erp, &name, request).await
    }

    /// Submits a command under the frozen key `name:digest`, such as `ord_…:WH/OUT/00017:9f86d081`.
    /// Returns the reason of a rejection, which holds up nothing. A key in progress fails the poll,
    /// which retries it.
    async fn submit<C: Command + Clone>(
        &self,
        erp: &Connection,
        name: &str,
        request: CommandRequest,
    ) -> Result<Option<String>, Problem> {
        let tenant_id = erp.tenant_id.clone();
        let principal = self
            .pools
            .writes
            .run(move |db| internal::of_client(db, &tenant_id, CLIENT, SCOPES))
            .await;
        let principal = principal.map_err(|error| error.problem(""))?;
        let digest = Sha256::new()
            .chain_update(name)
            .chain_update(&request.body)
            .finalize();
        let name: String = name
            .chars()
            .filter(char::is_ascii_graphic)
            .take(200)
            .collect();
        let key = IdempotencyKey::from_headers(&[
            format!("{name}:{}", hex::encode(&digest[..4])).as_bytes()
        ])?;
        let request = CommandRequest {
            trace_id: uuid::Uuid::new_v4().simple().to_string(),
            ..request
        };
        let rejection = match self.service.submit::<C>(&principal, &key, request).await? {
            // A command that had succeeded would not be planned again.
            Outcome::Expired(_) => return Ok(Some("It was rejected earlier.".to_owned())),
            Outcome::Replay { response, .. } => response.rejection(),
            outcome => outcome.into_stored_response()?.rejection().inspect(|rejection| {
                log::warn!(tenant = erp.tenant_id.as_str(), command = C::SPEC.name, key:%, detail:% = rejection.detail; "a change in the ERP was rejected");
            }),
        };
        // After a duplicate, another process has recorded the parcel.
        Ok(rejection
            .filter(|rejection| rejection.code != Code::DuplicateShipment)
            .map(|rejection| rejection.detail))
    }
}

fn with_body(body: &impl ToString) -> CommandRequest {
    CommandRequest {
        body: body.to_string().into(),
        ..CommandRequest::default()
    }
}
