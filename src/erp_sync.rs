//! Polls ERPs for shipments, tracking numbers and sales that their staff cancelled.
//!
//! Each sale is compared with our order, and each difference becomes a command. So a repeated poll
//! has no effect, and a failed one resumes at the same page.

use std::collections::HashMap;
use std::sync::{Mutex, PoisonError};
use std::time::Duration;

use chrono::Timelike;
use model::order::id::ORDER_ID;
use sha2::{Digest, Sha256};

use crate::api_key::internal;
use crate::body::Body;
use crate::commands::cancelled_at_erp::CancelledAtErp;
use crate::commands::create_shipment::CreateShipment;
use crate::commands::put_shipment::{PutShipment, SHIPMENT_ID};
use crate::commands::{Command, CommandRequest, Service};
use crate::config::Config;
use crate::connection::{Connection, poll};
use crate::connectors::{self, ChangedSale, Contents, Gateways};
use crate::db::{Db, DbError, Pools, Timestamp};
use crate::idempotency::key::IdempotencyKey;
use crate::idempotency::response::Outcome;
use crate::problem::Problem;
use crate::store::order::{self, Status};
use crate::store::shipment::{self, Shipment, ShipmentRow, Tracking};
use crate::worker;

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

/// The client id of these commands, and its scopes.
const CLIENT: &str = "erp/poll";
const SCOPES: &[&str] = &[CancelledAtErp::SPEC.scope, CreateShipment::SPEC.scope];

/// Polls the ERPs of all tenants.
pub struct ErpPoller {
    pools: Pools,
    service: Service,
    gateways: Gateways,
    /// By tenant. Under a rate limit, a long list would never end if each poll started over.
    unfinished: Mutex<HashMap<String, Progress>>,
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
    pub fn renew_key(db: &mut Db, tenant_id: &str) -> Result<(), DbError> {
        internal::renew(db, (tenant_id, CLIENT), SCOPES)
    }

    /// A poller on this database.
    #[must_use]
    pub fn new(config: &Config, pools: &Pools) -> ErpPoller {
        let pools = &pools.for_background();
        let gateways = Gateways::new(config.secrets.clone(), config.erp_timeout, config.erp_allow_private);
        ErpPoller { pools: pools.clone(), service: Service::new(config, pools), gateways, unfinished: Mutex::default() }
    }

    /// Polls until the future is dropped. A slow ERP holds up no other.
    pub async fn run(self) {
        let poll = async |erp: Connection| self.poll(erp).await;
        worker::keyed("ERP poll", TICK, async || self.due().await, |erp| erp.tenant_id.clone(), poll).await;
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
            let kinds: Vec<&str> =
                connectors::drivers().iter().filter(|kind| kind.is_polled()).map(|kind| kind.name()).collect();
            poll::due(db, &kinds)
        };
        self.pools.reads.run(due).await
    }

    async fn poll(&self, erp: Connection) -> Result<(), DbError> {
        let due = erp.clone();
        let Some((since, now)) = self.pools.writes.run(move |db| poll::begin(db, &due)).await? else {
            return Ok(());
        };
        let (unfinished, list) =
            (|| self.unfinished.lock().unwrap_or_else(PoisonError::into_inner), (erp.created_at, since));
        let known =
            unfinished().remove(&erp.tenant_id).filter(|known| known.list == list && known.failures < PAGE_TRIES);
        let top = Progress { list, began: now, after: 0, failures: 0, only_missed: false };
        let mut progress = known.unwrap_or(top);
        let poll_error = Box::pin(self.sync_changes(&erp, since - OVERLAP, &mut progress)).await.err();
        let poll_error =
            poll_error.map(|error| format!("Cannot fetch shipments and cancellations from the ERP: {error}"));
        if let (Some(poll_error), None) = (&poll_error, &erp.poll_fault) {
            log::warn!(tenant = erp.tenant_id.as_str(), reason = poll_error.as_str(); "ERP poll failed");
        }
        let until = if poll_error.is_some() { since } else { progress.began };
        if poll_error.is_some() && progress.after > 0 {
            unfinished().insert(erp.tenant_id.clone(), Progress { failures: progress.failures + 1, ..progress });
        }
        let polled = erp.clone();
        self.pools.writes.run(move |db| poll::end(db, &polled, (since, until), poll_error.as_deref())).await?;
        if since.hour() != until.hour() {
            // The next hourly polls cover this period, too.
            if let Err(error) =
                Box::pin(self.sync_changes(&erp, since - LATE, &mut Progress { only_missed: true, ..top })).await
            {
                log::warn!(tenant = erp.tenant_id.as_str(), error:%; "the hourly poll for missed shipments failed");
            }
        }
        Ok(())
    }

    async fn sync_changes(&self, erp: &Connection, since: Timestamp, progress: &mut Progress) -> Result<(), String> {
        let gateway = self.gateways.open(erp).map_err(|failure| failure.to_string())?;
        let mut has_warned = false;
        for _ in 0..MAX_PAGES {
            let page = gateway.changes(since, progress.after).await.map_err(|failure| failure.to_string())?;
            progress.began = page.erp_time.map_or(progress.began, |erp_time| erp_time.min(progress.began));
            for sale in page.sales {
                self.sync_sale(erp, sale, progress.only_missed, &mut has_warned)
                    .await
                    .map_err(|problem| problem.detail)?;
            }
            match page.next {
                Some(next) if next > progress.after => (progress.after, progress.failures) = (next, 0),
                Some(_) => break,
                None => return Ok(()),
            }
        }
        Err("its pagination does not terminate".to_owned())
    }

    /// Submits what our order lacks. It warns of only one empty parcel in each poll, to bound the
    /// log.
    async fn sync_sale(
        &self,
        erp: &Connection,
        sale: ChangedSale,
        only_missed: bool,
        has_warned: &mut bool,
    ) -> Result<(), Problem> {
        let (tenant_id, reference, cancelled) = (erp.tenant_id.clone(), sale.reference.clone(), sale.cancelled);
        let read = move |db: &mut Db| {
            let Some(row) = order::by_reference(db, &tenant_id, &reference)? else { return Ok(None) };
            Ok(Some((order::whole(db, &tenant_id, &row)?, shipment::of_orders(db, &tenant_id, &[&row.order_id])?, row)))
        };
        // Sales that match no order are reported by `erp reconcile`.
        let Some((order, known, row)) = self.pools.reads.run(read).await.map_err(|error| error.problem(""))? else {
            return Ok(());
        };
        let shipments = sale.shipments(&order);
        // After a parcel, a cancellation applies only to the rest: the customer has goods.
        let cancelled = cancelled && shipments.is_empty();
        for (number, mut tracking, contents) in shipments {
            // Erased personal data must not come back.
            if row.erased_at.is_some() {
                (tracking.tracking_number, tracking.tracking_url) = (None, None);
            }
            match known.iter().find(|known| known.external_shipment_id == number) {
                Some(known) => self.track(erp, known, tracking, only_missed).await?,
                None if matches!(&contents, Contents::Lines(items) if items.is_empty()) => {
                    if !std::mem::replace(has_warned, true) {
                        log::warn!(
                            tenant = erp.tenant_id.as_str(), order = row.order_id.as_str(), shipment = number.as_str();
                            "skipped a shipment without an open line that has a lineId, and any others like it"
                        );
                    }
                }
                None => self.ship(erp, &row.order_id, (number, tracking, contents)).await?,
            }
        }
        // While our own export or cancellation is under way, its attempt finds the cancelled sale.
        if cancelled && row.status == Status::Confirmed {
            let request = CommandRequest {
                parameters: vec![(ORDER_ID.to_owned(), row.order_id.clone())],
                ..CommandRequest::default()
            };
            self.submit::<CancelledAtErp>(erp, &format!("{}:cancelled", row.order_id), request).await?;
        }
        Ok(())
    }

    async fn ship(
        &self,
        erp: &Connection,
        order_id: &str,
        (number, tracking, contents): (String, Tracking, Contents),
    ) -> Result<(), Problem> {
        let items = match contents {
            Contents::Rest => Vec::new(),
            Contents::Lines(items) => items,
        };
        let (name, order_id) = (format!("{order_id}:{number}"), order_id.to_owned());
        let Tracking { carrier, tracking_number, tracking_url, shipped_at } = tracking;
        let shipment = Shipment {
            order_id,
            external_shipment_id: number,
            carrier,
            tracking_number,
            tracking_url,
            shipped_at,
            items,
        };
        self.submit::<CreateShipment>(erp, &name, with_body(&shipment.to_json())).await
    }

    async fn track(
        &self,
        erp: &Connection,
        known: &ShipmentRow,
        tracking: Tracking,
        only_missed: bool,
    ) -> Result<(), Problem> {
        let before: Shipment = order::read(&known.document).map_err(|error| error.problem(""))?;
        let parameters = vec![(SHIPMENT_ID.to_owned(), known.shipment_id.clone())];
        let request = CommandRequest { parameters, ..with_body(&tracking.to_json()) };
        if (only_missed && before.tracking_number.is_some()) || before.clone().with_tracking(tracking) == before {
            return Ok(());
        }
        // The time of the last change gives a new key to a tracking number that was reverted.
        let changed = known.updated_at.and_utc().timestamp_micros();
        self.submit::<PutShipment>(
            erp,
            &format!("{}:{}:{changed}", known.order_id, known.external_shipment_id),
            request,
        )
        .await
    }

    /// Submits a command under the frozen key `name:digest`, such as `ord_…:WH/OUT/00017:9f86d081`.
    /// A rejection is logged and holds up nothing. A key in progress fails the poll, which retries
    /// it.
    async fn submit<C: Command + Clone>(
        &self,
        erp: &Connection,
        name: &str,
        request: CommandRequest,
    ) -> Result<(), Problem> {
        let tenant_id = erp.tenant_id.clone();
        let principal = self.pools.writes.run(move |db| internal::of_client(db, (&tenant_id, CLIENT), SCOPES)).await;
        let principal = principal.map_err(|error| error.problem(""))?;
        let digest = Sha256::new().chain_update(name).chain_update(&request.body).finalize();
        let name: String = name.chars().filter(char::is_ascii_graphic).take(200).collect();
        let key = IdempotencyKey::from_headers(&[format!("{name}:{}", hex::encode(&digest[..4])).as_bytes()])?;
        let request = CommandRequest { trace_id: uuid::Uuid::new_v4().simple().to_string(), ..request };
        match self.service.submit::<C>(&principal, &key, request).await? {
            Outcome::Replay { .. } | Outcome::Expired(_) => {}
            outcome => {
                if let Some(rejection) = outcome.into_stored_response()?.rejection() {
                    log::warn!(tenant = erp.tenant_id.as_str(), command = C::SPEC.name, key:%, detail:% = rejection.detail; "a change in the ERP was rejected");
                }
            }
        }
        Ok(())
    }
}

fn with_body(body: &impl ToString) -> CommandRequest {
    CommandRequest { body: body.to_string().into(), ..CommandRequest::default() }
}
