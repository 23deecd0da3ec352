//! `erp reconcile`: goes through all orders of a period, and reports those that the ERP lacks or that
//! differ, and the sales that only the ERP has.
//!
//! It leases each order's check, and has [the checks' worker](crate::checks) perform it in this
//! process. So it needs no running service, and finds exactly what the service would. An ERP whose
//! sales cannot be read is only asked whether it has each order. It makes one request at a time, and
//! waits when the ERP asks it to.
//!
//! No transaction is open during a request to the ERP, and each fix is a transaction of its own.

use std::collections::BTreeMap;

use connector::Failure;
use connector::erp::changes::PAGE;
use connector::erp::{Gateway, Listed, Listing, MessageType, Outgoing, Report, Verification};
use model::json::Json;
use order_service::commands::Service;
use order_service::config::Config;
use order_service::connections::connection::Connection;
use order_service::connections::connectors;
use order_service::db::{Db, DbError, Pools, Timestamp};
use order_service::id::{ClientId, OrderId, TenantId};
use order_service::orders::rows::order::{self, Status};

use crate::checks::throttle::Lane;
use crate::checks::worker::{Outcome, Worker, retry_after};
use crate::queries::due_checks::{self, DueCheck, Limits};
use crate::queries::poll;

mod compare;
pub(crate) mod lost_money;
mod patience;
mod period;
pub mod reexport;

use compare::Comparison;
use lost_money::LostMoney;
use patience::Patience;
use period::{Order, Period};
use reexport::ReexportRequest;

/// The client id of a fix in the audit log.
pub const CLIENT_ID: &ClientId = &ClientId::from_static("reconcile");

/// The run stops when this many orders in a row could not be compared. The ERP is probably down, and
/// each request may take its full timeout.
const MAX_CONSECUTIVE_FAILURES: u32 = 100;

model::token_enum! {
    /// How an order differs between this service and the ERP.
    pub enum FindingKind {
        /// The ERP should have the order, but does not.
        Missing = "missing",
        /// The ERP has an order with a reference in our format that is unknown here.
        Extra = "extra",
        /// Both have the order, with different data.
        Different = "different",
        /// Unknown, because the ERP could not be asked, or has not answered the question.
        NotCompared = "not_compared",
    }
}

/// An order that differs, or could not be compared.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Finding {
    /// The kind of difference.
    pub kind: FindingKind,
    /// The permanent reference under which the order is exported.
    pub reference: String,
    /// Our order id; `None` for an extra order.
    pub order_id: Option<OrderId>,
    /// The ERP's order number, if known.
    pub erp_reference: Option<String>,
    /// A description of the difference, and of any fix.
    pub detail: String,
}

/// A progress event of a run.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Event {
    /// The total number of our orders to compare.
    Orders(i64),
    /// This many more orders were processed.
    Compared(u64),
    /// An order differs, or could not be compared.
    Found(Finding),
}

/// The totals of a run, in orders.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Summary {
    /// Our orders that were compared.
    pub compared: u64,
    /// Our orders that were not compared, because the ERP has not said what it has.
    pub not_compared: u64,
    /// Compared orders with a message that is still on its way. They are not differences.
    pub pending: u64,
    /// Orders that the ERP lacks.
    pub missing: u64,
    /// Orders that only the ERP has; `None` if it cannot list its orders.
    pub extra: Option<u64>,
    /// Orders whose data differs.
    pub different: u64,
    /// Orders that were queued for re-export, or whose lost money was queued.
    pub queued: u64,
}

impl Summary {
    fn count(&mut self, comparison: &Comparison) {
        match comparison {
            Comparison::Failed(_) => {
                self.not_compared += 1;
                return;
            }
            Comparison::Equal => {}
            Comparison::Pending => self.pending += 1,
            Comparison::Missing(_) => self.missing += 1,
            Comparison::Different(..) => self.different += 1,
        }
        self.compared += 1;
    }

    /// Whether the compared orders showed no difference.
    #[must_use]
    pub fn is_equal(&self) -> bool {
        self.missing + self.extra.unwrap_or_default() + self.different == 0
    }
}

/// Why a run was aborted.
#[derive(Debug, thiserror::Error)]
pub enum ReconcileError {
    /// The connection offers no way to ask about an order.
    #[error(
        "this ERP supports neither sales order reports nor lookups, so there is nothing to \
         compare; see --reports-sales and --unknown-outcome of 'erp change'"
    )]
    NothingToCompare,
    /// The ERP's list has failed, or too many requests about single orders have.
    #[error("the comparison stopped: {0}")]
    Erp(String),
    /// A database error.
    #[error("the comparison stopped: {0}")]
    Database(#[from] DbError),
}

/// Reconciles the orders of one tenant.
#[allow(
    missing_debug_implementations,
    reason = "the pools and the gateway have no Debug"
)]
pub struct Reconciler {
    lane: Lane,
    erp: Connection,
    gateway: Box<dyn Gateway>,
    limits: Limits,
    patience: Patience,
    trace_id: String,
}

impl Reconciler {
    /// A reconciler for the tenant of the connection `erp`, which `gateway` leads to.
    #[must_use]
    pub fn new(
        config: &Config,
        pools: &Pools,
        erp: Connection,
        gateway: Box<dyn Gateway>,
    ) -> Reconciler {
        Reconciler {
            lane: Lane::new(pools, Service::for_workers(config, pools)),
            erp,
            gateway,
            limits: Limits::of(config),
            patience: Patience::new(config.retry.cap),
            trace_id: uuid::Uuid::new_v4().simple().to_string(),
        }
    }

    /// Compares the orders that were created from `since` on, and passes progress and findings to
    /// `on_event`. With `fix`, the orders, payments and refunds that the ERP has lost are queued
    /// again. Fixing is idempotent.
    ///
    /// # Errors
    /// A [`ReconcileError`]. Findings reported before it are valid, and what is queued stays queued.
    pub async fn run(
        &self,
        since: Timestamp,
        fix: bool,
        mut on_event: impl FnMut(Event),
    ) -> Result<Summary, ReconcileError> {
        if !connectors::is_checked(&self.erp) && !self.can_look_up() {
            return Err(ReconcileError::NothingToCompare);
        }

        // Orders created during the run are excluded, or it might never end.
        let until = self.lane.read(Db::now).await?;
        let period = Period { since, until };
        let count = self.with_db(move |db, tenant_id| period.count(db, tenant_id));
        on_event(Event::Orders(count.await?));

        let mut summary = Summary::default();
        let listed = self.list(since).await?;
        if let Some(listed) = &listed {
            summary.extra = Some(self.report_extra(listed, &mut on_event).await?);
        }
        let listed = listed.unwrap_or_default();

        let mut after = None;
        let mut consecutive_failures = 0;
        loop {
            let page = self.with_db(move |db, tenant_id| period.page(db, tenant_id, after));
            let orders = page.await?;
            let Some(last) = orders.last() else {
                return Ok(summary);
            };
            after = Some(last.position());

            let mut outcomes = Box::pin(self.check(&orders)).await?;
            for order in &orders {
                let outcome = outcomes.remove(&order.row.order_id);
                let listed = listed.get(&order.row.reference);
                let comparison = self.compare(order, outcome, listed).await?;

                consecutive_failures = match &comparison {
                    Comparison::Failed(why) if consecutive_failures == MAX_CONSECUTIVE_FAILURES => {
                        return Err(ReconcileError::Erp(why.clone()));
                    }
                    Comparison::Failed(_) => consecutive_failures + 1,
                    _ => 0,
                };

                if let Some(finding) = self.report(order, comparison, fix, &mut summary).await? {
                    on_event(Event::Found(finding));
                }
                on_event(Event::Compared(1));
            }
        }
    }

    /// Whether "not found" in a lookup means that the ERP lacks the order.
    fn can_look_up(&self) -> bool {
        matches!(
            self.gateway.verification(MessageType::OrderCreated),
            Verification::LookupThenSend | Verification::LookupAndWait
        )
    }

    /// The ERP's sales by their references, or `None` if the ERP cannot list them.
    async fn list(
        &self,
        since: Timestamp,
    ) -> Result<Option<BTreeMap<String, Listed>>, ReconcileError> {
        let mut sales = BTreeMap::new();
        let mut after = None::<String>;

        loop {
            let list = async || Ok(self.gateway.list(since, after.as_deref()).await);
            let listing = self.ask(list, |listing| listing.as_ref().err()).await?;
            let listing = listing.map_err(|failure| ReconcileError::Erp(failure.to_string()))?;
            let Listing::Page { orders, next } = listing else {
                return Ok(None);
            };

            sales.extend(orders.into_iter().map(|one| (one.reference.clone(), one)));
            if next.is_none() {
                return Ok(Some(sales));
            }
            after = next;
        }
    }

    /// Reports the sales that belong to no order, and returns their number.
    async fn report_extra(
        &self,
        listed: &BTreeMap<String, Listed>,
        on_event: &mut impl FnMut(Event),
    ) -> Result<u64, DbError> {
        let mut count = 0;

        for sale in listed.values() {
            let reference = sale.reference.clone();
            let found = self.with_db(move |db, tenant| order::by_reference(db, tenant, &reference));
            if found.await?.is_some() {
                continue;
            }

            let detail = if sale.cancelled {
                "unknown to the service; cancelled in the ERP"
            } else {
                "unknown to the service"
            };
            count += 1;
            on_event(Event::Found(Finding {
                kind: FindingKind::Extra,
                reference: sale.reference.clone(),
                order_id: None,
                erp_reference: sale.erp_reference.clone(),
                detail: detail.to_owned(),
            }));
        }

        Ok(count)
    }

    /// Performs the checks of these orders. An order has no outcome if it is still on its way, if the
    /// ERP's sales cannot be read, or if only a lookup can tell what a 404 means.
    async fn check(&self, orders: &[Order]) -> Result<BTreeMap<OrderId, Outcome>, ReconcileError> {
        let mut outcomes = BTreeMap::new();
        if !connectors::is_checked(&self.erp) {
            return Ok(outcomes);
        }

        let worker = Worker {
            lane: &self.lane,
            erp: &self.erp,
            gateway: &*self.gateway,
            last_success: None,
        };

        // Each lease of a receiver's check occupies one of its request slots.
        let per_request = if connectors::is_polled(&self.erp) {
            PAGE
        } else {
            1
        };
        let exported: Vec<&Order> = orders
            .iter()
            .filter(|order| !order.is_on_its_way())
            .collect();

        for orders in exported.chunks(per_request) {
            let batch = self.lease(orders).await?;
            let page = worker.read_page(&batch).await?;

            for due in batch {
                let read = async || worker.read(&due, page.as_ref()).await;
                let reading = self
                    .ask(read, |reading| reading.report.as_ref().err())
                    .await?;

                let is_not_found = matches!(reading.report, Ok(Report::NotFound));
                let outcome = worker.finish(&due, reading).await?;
                if !is_not_found {
                    outcomes.insert(due.order_id, outcome);
                }
            }
        }

        Ok(outcomes)
    }

    async fn lease(&self, orders: &[&Order]) -> Result<Vec<DueCheck>, DbError> {
        let rows: Vec<_> = orders.iter().map(|order| order.row.clone()).collect();
        let length = self.limits.lease;

        self.with_db(move |db, tenant_id| {
            rows.iter()
                .map(|row| due_checks::lease_out_of_turn(db, tenant_id, row, length))
                .collect()
        })
        .await
    }

    /// Makes a request, and repeats it after each pause that the ERP asks for. A running service
    /// keeps that pause too.
    async fn ask<T>(
        &self,
        request: impl AsyncFn() -> Result<T, DbError>,
        failure_of: fn(&T) -> Option<&Failure>,
    ) -> Result<T, ReconcileError> {
        let mut pauses = 0;

        loop {
            self.patience.wait_for_turn().await;
            let response = request().await?;

            let Some(failure) = failure_of(&response) else {
                return Ok(response);
            };
            let Some(wanted) = retry_after(failure) else {
                return Ok(response);
            };
            let Some(pause) = self.patience.pause(wanted, pauses).await else {
                return Err(ReconcileError::Erp(failure.to_string()));
            };
            pauses += 1;

            let (erp, max_pause) = (self.erp.clone(), self.limits.max_pause);
            self.with_db(move |db, _| poll::hold_back(db, &erp, pause, max_pause))
                .await?;
        }
    }

    /// Interprets the outcome of an order's check. If that says nothing, the order is looked up.
    async fn compare(
        &self,
        order: &Order,
        outcome: Option<Outcome>,
        listed: Option<&Listed>,
    ) -> Result<Comparison, ReconcileError> {
        if order.is_on_its_way() {
            return Ok(Comparison::Pending);
        }

        Ok(match outcome {
            Some(Outcome::Read(findings)) => compare::checked(order, &findings, listed),
            Some(Outcome::Failed(failure)) => Comparison::Failed(failure.detail),
            Some(Outcome::Invalid(detail)) => {
                Comparison::different(format!("The ERP's report cannot be used: {detail}"))
            }
            Some(Outcome::NotReported) | None => self.look_up(order, listed).await?,
        })
    }

    async fn look_up(
        &self,
        order: &Order,
        listed: Option<&Listed>,
    ) -> Result<Comparison, ReconcileError> {
        // A lookup does not say whether a sale is cancelled.
        if order.row.status == Status::Cancelled {
            return Ok(Comparison::Equal);
        }
        if !self.can_look_up() {
            let why =
                "the ERP neither reported the sales order nor confirmed that it doesn't exist";
            return Ok(Comparison::Failed(why.to_owned()));
        }

        // A lookup is about a message. This one is never sent.
        let export = Json::object([
            ("type", MessageType::OrderCreated.as_str().into()),
            ("reference", order.row.reference.as_str().into()),
        ]);
        let message_id = format!("msg_{}", uuid::Uuid::now_v7().simple());
        let find = async || {
            let now = self.lane.read(Db::now).await?;
            Ok(
                match Outgoing::new(&message_id, &export.to_string(), 1, now) {
                    Ok(message) => self.gateway.find(&message).await,
                    Err(failure) => Err(failure),
                },
            )
        };

        let found = self.ask(find, |found| found.as_ref().err()).await?;
        Ok(match found {
            Ok(Some(receipt)) => compare::found(order, receipt.erp_reference.as_deref(), listed),
            Ok(None) => compare::absent(order.row.status, &order.export),
            Err(failure) => Comparison::Failed(failure.to_string()),
        })
    }

    /// Counts an order, and returns what is wrong with it. With `fix`, it also resends what is lost.
    async fn report(
        &self,
        order: &Order,
        comparison: Comparison,
        fix: bool,
        summary: &mut Summary,
    ) -> Result<Option<Finding>, DbError> {
        summary.count(&comparison);

        let (kind, detail) = match comparison {
            Comparison::Equal | Comparison::Pending => return Ok(None),
            Comparison::Failed(detail) => (FindingKind::NotCompared, detail),
            Comparison::Missing(mut detail) => {
                if fix && self.reexport(order).await? {
                    summary.queued += 1;
                    detail.push_str("; queued for re-export");
                }
                (FindingKind::Missing, detail)
            }
            Comparison::Different(mut detail, lost_money) => {
                if fix && self.resend(lost_money).await? {
                    summary.queued += 1;
                    detail.push_str(" The lost money is queued again, so book nothing by hand.");
                }
                (FindingKind::Different, detail)
            }
        };

        Ok(Some(Finding {
            kind,
            reference: order.row.reference.clone(),
            order_id: Some(order.row.order_id.clone()),
            erp_reference: order.row.erp_reference.clone(),
            detail,
        }))
    }

    /// Returns whether the order was queued. Only a confirmed order whose export was delivered is.
    async fn reexport(&self, order: &Order) -> Result<bool, DbError> {
        let (order_id, trace_id) = (order.row.order_id.clone(), self.trace_id.clone());

        self.with_db(move |db, tenant_id| {
            let request = ReexportRequest {
                who: CLIENT_ID,
                reason: "The ERP has no order with this reference.",
                trace_id: &trace_id,
            };
            reexport::reexport(db, tenant_id, &order_id, request)
        })
        .await
    }

    /// Returns whether any money was queued.
    async fn resend(&self, lost_money: Option<Box<LostMoney>>) -> Result<bool, DbError> {
        let Some(lost_money) = lost_money else {
            return Ok(false);
        };

        let trace_id = self.trace_id.clone();
        self.with_db(move |db, tenant_id| lost_money.resend(db, tenant_id, &trace_id))
            .await
    }

    async fn with_db<T: Send + 'static>(
        &self,
        work: impl FnOnce(&mut Db, &TenantId) -> Result<T, DbError> + Send + 'static,
    ) -> Result<T, DbError> {
        let tenant_id = self.erp.tenant_id.clone();
        self.lane.write(move |db| work(db, &tenant_id)).await
    }
}
