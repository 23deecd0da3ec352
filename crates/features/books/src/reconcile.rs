//! Reconciliation: compares our orders with the ERP's by reference, and reports those that are
//! missing, extra or different.
//!
//! If the ERP can list its orders, the list is read first, and each order that it lacks is
//! confirmed by a lookup. Otherwise every order is looked up, and extra orders cannot be detected.
//! If it reports its books, these are compared, and only an order without a sale is looked up.
//!
//! Orders are read in small pages. No transaction is open during a request to the ERP, and each fix
//! is a transaction of its own.

use std::collections::HashSet;

use connector::erp::{Gateway, Listed, Listing, MessageType, Outgoing, Verification};
use connector::{Failure, Receipt};
use futures_util::future::join_all;
use order_service::db::{self, DbError, Pool};
use order_service::id::{OrderId, TenantId};
use order_service::orders::rows::order::Status;
use order_service::orders::rows::order_check;
use order_service::orders::stored_ledger;

mod books;
mod compare;
mod local;
mod lost_money;
pub mod reexport;

use books::ComparedSale;
use compare::Comparison;
use local::{Order, Position};
use lost_money::LostMoney;
use reexport::{ExportState, ReexportRequest};

/// The client id of a fix in the audit log.
pub const CLIENT_ID: &str = "reconcile";

/// How many of our orders are read per query. Each document takes up to 16 KiB.
const PAGE: i64 = 100;

/// The run stops after this many consecutive failed lookups. The ERP is probably down, and each
/// lookup may take its full timeout.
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
        /// Unknown, because the lookup failed.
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
    /// Our orders that were not compared, because their lookup failed.
    pub not_compared: u64,
    /// Compared orders whose first export is still pending. They are not differences.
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
    /// Whether the compared orders showed no difference.
    #[must_use]
    pub fn is_equal(&self) -> bool {
        self.missing + self.extra.unwrap_or_default() + self.different == 0
    }
}

/// Why a run was aborted.
#[derive(Debug, thiserror::Error)]
pub enum ReconcileError {
    /// The ERP supports neither listing nor lookup.
    #[error(
        "this ERP can neither list its orders nor look one up, so there is nothing to compare with"
    )]
    NothingToCompare,
    /// Listing failed, or too many lookups did.
    #[error("the comparison stopped: {0}")]
    Erp(#[from] Failure),
    /// A database error.
    #[error("the comparison stopped: {0}")]
    Database(#[from] DbError),
}

/// Reconciles the orders of one tenant.
#[allow(
    missing_debug_implementations,
    reason = "the pool and the gateway have no Debug"
)]
pub struct Reconciler {
    pool: Pool,
    gateway: Box<dyn Gateway>,
    tenant_id: TenantId,
    /// Only orders created at or after this time are compared.
    since: db::Timestamp,
    /// The maximum number of concurrent lookups.
    parallel: usize,
    trace_id: String,
}

impl Reconciler {
    /// Creates a reconciler for the orders that `tenant_id` has created since `since`. It sends
    /// `gateway` up to `parallel` concurrent lookups.
    #[must_use]
    pub fn new(
        pool: Pool,
        gateway: Box<dyn Gateway>,
        tenant_id: &TenantId,
        since: db::Timestamp,
        parallel: u32,
    ) -> Reconciler {
        let trace_id = uuid::Uuid::new_v4().simple().to_string();
        let parallel = usize::try_from(parallel).unwrap_or(usize::MAX).max(1);
        Reconciler {
            pool,
            gateway,
            tenant_id: tenant_id.clone(),
            since,
            parallel,
            trace_id,
        }
    }

    /// Compares the orders, and passes progress and findings to `on_event`. With `fix`, the
    /// orders, payments and refunds that the ERP has lost are queued again. Fixing is idempotent.
    ///
    /// # Errors
    /// A [`ReconcileError`]. Findings reported before it are valid, and queued re-exports stay
    /// queued.
    pub async fn run(
        &self,
        fix: bool,
        mut on_event: impl FnMut(Event),
    ) -> Result<Summary, ReconcileError> {
        let mut summary = Summary::default();
        // Orders created during the run are excluded, or it might never end.
        let until = self.with_db(|db, _, _| db.now()).await?;
        on_event(Event::Orders(
            self.with_db(move |db, tenant, since| local::count(db, tenant, since, until))
                .await?,
        ));
        let listed = self
            .compare_listed(fix, &mut summary, &mut on_event)
            .await?;
        if listed.is_none() && !self.can_look_up() {
            return Err(ReconcileError::NothingToCompare);
        }
        let mut after = None::<Position>;
        let mut consecutive_failures = 0;
        loop {
            let from = after.clone();
            let page = self.with_db(move |db, tenant, since| {
                local::page(db, tenant, since, until, from.as_ref(), PAGE)
            });
            let page = page.await?;
            let Some(last) = page.last() else {
                return Ok(summary);
            };
            after = Some(last.position.clone());
            let sales = Box::pin(self.compare_books(&page)).await?;
            for orders in page.chunks(self.parallel) {
                let results = join_all(orders.iter().map(|order| {
                    self.compare_order(order, listed.as_ref(), sales.get(&order.reference))
                }))
                .await;
                for (order, comparison) in orders.iter().zip(results) {
                    match comparison {
                        Ok(result) => {
                            self.report(order, result, fix, &mut summary, &mut on_event)
                                .await?;
                            summary.compared += 1;
                            consecutive_failures = 0;
                        }
                        Err(failure) if consecutive_failures == MAX_CONSECUTIVE_FAILURES => {
                            return Err(failure.into());
                        }
                        Err(failure) => {
                            on_event(Event::Found(not_compared(order, &failure)));
                            summary.not_compared += 1;
                            consecutive_failures += 1;
                        }
                    }
                    on_event(Event::Compared(1));
                }
            }
        }
    }

    /// Whether the ERP can look up a single order.
    fn can_look_up(&self) -> bool {
        match self.gateway.verification(MessageType::OrderCreated) {
            Verification::LookupThenSend | Verification::LookupAndWait => true,
            Verification::LookupIfListed
            | Verification::Resend
            | Verification::ResendState
            | Verification::Manual => false,
        }
    }

    /// Runs `work` on a pooled connection, with the tenant id and `since`.
    async fn with_db<T: Send + 'static>(
        &self,
        work: impl FnOnce(&mut db::Db, &TenantId, db::Timestamp) -> Result<T, DbError> + Send + 'static,
    ) -> Result<T, DbError> {
        let tenant_id = self.tenant_id.clone();
        let since = self.since;
        self.pool.run(move |db| work(db, &tenant_id, since)).await
    }

    /// Compares the ERP's list with our orders. Returns the listed references, or `None` if the ERP
    /// cannot list.
    async fn compare_listed(
        &self,
        fix: bool,
        summary: &mut Summary,
        on_event: &mut impl FnMut(Event),
    ) -> Result<Option<HashSet<String>>, ReconcileError> {
        let mut references = HashSet::new();
        let mut after = None::<String>;
        loop {
            let (orders, next) = match self.gateway.list(self.since, after.as_deref()).await? {
                Listing::CannotList => return Ok(None),
                Listing::Page { orders, next } => (orders, next),
            };
            summary.extra = summary.extra.or(Some(0));
            let page_references: Vec<String> = orders
                .iter()
                .map(|listed| listed.reference.clone())
                .collect();
            let known = self
                .with_db(move |db, tenant, _| local::of_references(db, tenant, &page_references))
                .await?;
            for listed in orders {
                // An order may appear twice if the ERP's data changes between pages.
                if !references.insert(listed.reference.clone()) {
                    continue;
                }
                match known
                    .iter()
                    .find(|order| order.reference == listed.reference)
                {
                    None => {
                        summary.extra = summary.extra.map(|extra| extra + 1);
                        on_event(Event::Found(extra(listed)));
                    }
                    Some(order) => {
                        if let Comparison::Different(detail) = compare::listed(order, &listed) {
                            let result = OrderResult {
                                comparison: Comparison::Different(detail),
                                erp_reference: listed.erp_reference,
                                lost_money: None,
                            };
                            self.report(order, result, fix, summary, on_event).await?;
                        }
                    }
                }
            }
            if next.is_none() {
                return Ok(Some(references));
            }
            after = next;
        }
    }

    /// Compares one of our orders, with a lookup if the ERP's list did not contain it.
    async fn compare_order(
        &self,
        order: &Order,
        listed: Option<&HashSet<String>>,
        sale: Option<&ComparedSale>,
    ) -> Result<OrderResult, Failure> {
        let of = |comparison| {
            Ok(OrderResult {
                comparison,
                erp_reference: order.erp_reference.clone(),
                lost_money: sale.and_then(|sale| sale.lost_money.clone()).map(Box::new),
            })
        };
        if let Some(sale) = sale {
            return of(compare::with_books(order, sale));
        }
        if listed.is_some_and(|listed| listed.contains(&order.reference)) {
            return of(if compare::is_export_pending(order) {
                Comparison::Pending
            } else {
                Comparison::Equal
            });
        }
        let may_be_in_erp = compare::is_expected_in_erp(order)
            || (listed.is_none() && order.status == Status::Rejected);
        if !may_be_in_erp || compare::is_export_pending(order) || !self.can_look_up() {
            return of(compare::absent(order));
        }
        match self.gateway.find(&self.lookup_message(order).await?).await {
            Ok(None) => of(compare::absent(order)),
            Ok(Some(Receipt { erp_reference, .. })) => Ok(OrderResult {
                comparison: compare::found(order, erp_reference.as_deref()),
                erp_reference,
                lost_money: None,
            }),
            // The order is being cancelled, so conflicting data no longer matters.
            Err(Failure::Conflict(_)) if order.status == Status::Cancelling => {
                of(Comparison::Equal)
            }
            Err(Failure::Conflict(detail)) => of(Comparison::Different(detail)),
            Err(failure) => Err(failure),
        }
    }

    /// The message to look an order up with: its last export, or a placeholder if that has expired.
    async fn lookup_message(&self, order: &Order) -> Result<Outgoing, Failure> {
        let order_id = order.position.order_id.clone();
        let reference = order.reference.clone();
        let read = self
            .with_db(move |db, tenant, _| {
                let ledger = stored_ledger::load_if_changed(db, tenant, &order_id)?.map(Box::new);
                Ok((
                    local::latest_export(db, tenant, &order_id)?,
                    ledger,
                    db.now()?,
                ))
            })
            .await;
        let (export, ledger, now) =
            read.map_err(|error| Failure::NotDelivered(error.to_string()))?;
        let (message_id, payload) =
            export.unwrap_or_else(|| local::placeholder(&order.position.order_id, &reference));
        Ok(Outgoing {
            ledger,
            ..Outgoing::new(&message_id, &payload, 1, now)?
        })
    }

    /// Counts the result and reports a difference. With `fix`, it also resends what is lost.
    async fn report(
        &self,
        order: &Order,
        OrderResult {
            comparison,
            erp_reference,
            lost_money,
        }: OrderResult,
        fix: bool,
        summary: &mut Summary,
        on_event: &mut impl FnMut(Event),
    ) -> Result<(), DbError> {
        let (kind, mut detail) = match comparison {
            Comparison::Equal => return Ok(()),
            Comparison::Pending => {
                summary.pending += 1;
                return Ok(());
            }
            Comparison::Missing(detail) => {
                summary.missing += 1;
                (FindingKind::Missing, detail)
            }
            Comparison::Different(detail) => {
                summary.different += 1;
                (FindingKind::Different, detail)
            }
        };

        if fix && self.reexport(order, kind).await? {
            summary.queued += 1;
            detail.push_str("; queued for re-export");
        }
        if fix && kind == FindingKind::Different && self.mend(order, lost_money).await? {
            summary.queued += 1;
            detail.push_str(" The lost money is queued again, so book nothing by hand.");
        }

        let reference = order.reference.clone();
        let order_id = Some(order.position.order_id.clone());
        on_event(Event::Found(Finding {
            kind,
            reference,
            order_id,
            erp_reference,
            detail,
        }));
        Ok(())
    }

    /// Resends the lost money of an order that differs, and returns whether any was queued.
    ///
    /// Also makes the order's check due. A restored ERP reports no change, so the poll would raise
    /// the order's issues, and warn the warehouse, only in its daily pass.
    async fn mend(
        &self,
        order: &Order,
        lost_money: Option<Box<LostMoney>>,
    ) -> Result<bool, DbError> {
        let order_id = order.position.order_id.clone();
        let trace_id = self.trace_id.clone();

        self.with_db(move |db, tenant, _| {
            db.transaction(db::LOCK_WAIT, |db| {
                let now = db.now()?;
                order_check::invalidate(db, tenant, &order_id, now)
            })?;

            match lost_money {
                Some(lost_money) => lost_money.resend(db, tenant, &trace_id),
                None => Ok(false),
            }
        })
        .await
    }

    /// Queues a re-export if the order was delivered and is now missing. Any other difference needs
    /// an operator. Returns whether it was queued.
    async fn reexport(&self, order: &Order, kind: FindingKind) -> Result<bool, DbError> {
        match (&order.export, kind) {
            (ExportState::Delivered(_), FindingKind::Missing) => {}
            (
                ExportState::Delivered(_)
                | ExportState::Pending
                | ExportState::Unresolved
                | ExportState::NotRepeatable,
                _,
            ) => return Ok(false),
        }
        let order_id = order.position.order_id.clone();
        let trace_id = self.trace_id.clone();
        self.with_db(move |db, tenant, _| {
            let request = ReexportRequest {
                who: CLIENT_ID,
                reason: "The ERP has no order of this reference.",
                trace_id: &trace_id,
            };
            reexport::reexport(db, tenant, &order_id, request)
        })
        .await
    }
}

/// The result for one order, with the ERP's order number.
struct OrderResult {
    comparison: Comparison,
    erp_reference: Option<String>,
    lost_money: Option<Box<LostMoney>>,
}

fn extra(listed: Listed) -> Finding {
    let Listed {
        reference,
        erp_reference,
        cancelled,
        ..
    } = listed;
    let detail = if cancelled {
        "not known here; cancelled at the ERP"
    } else {
        "not known here"
    };
    Finding {
        kind: FindingKind::Extra,
        reference,
        order_id: None,
        erp_reference,
        detail: detail.to_owned(),
    }
}

fn not_compared(order: &Order, failure: &Failure) -> Finding {
    Finding {
        kind: FindingKind::NotCompared,
        reference: order.reference.clone(),
        order_id: Some(order.position.order_id.clone()),
        erp_reference: order.erp_reference.clone(),
        detail: failure.to_string(),
    }
}
