//! Performs one due check: reads the sale, acts on it, and puts the check back into the queue.
//!
//! A check that fails is postponed alone. Odoo cannot read Anna's sale at 12:00, so her order is tried
//! again after waits that double up to 15 minutes, and all other orders go on. If it still fails at
//! 12:15, and another order has been checked since 12:00, the fault lies with that sale. Anna's order
//! then gets the issue `check_failing`.

use std::slice;
use std::time::Duration;

use connector::Failure;
use connector::erp::{Gateway, Report, ReportRequest};
use ledger::Fulfilment;
use ledger::comparison::Comparison;
use ledger::sale::Sale;
use order_service::connections::connection::Connection;
use order_service::connections::connectors;
use order_service::db::{self, Db, DbError, Timestamp};
use order_service::issues::{Issue, IssueCode, of_erp};
use order_service::orders::rows::order::{self, OrderRow, Status};
use order_service::orders::rows::order_check;

use super::perform::{Findings, Performer};
use super::plan::ABOUT_READING;
use super::schedule::{self, Watch, time_since};
use super::throttle::Lane;
use crate::queries::due_checks::{self, DueCheck, Ending};

/// How long a check fails before an issue names its order.
const PATIENCE: Duration = Duration::from_mins(15);

/// Why a check fails that gets [`Report::NotFound`] for an order that the ERP has known.
const NOT_FOUND: &str = "the ERP returned 404 without the code sale_not_found";

/// Checks the orders of one ERP.
#[derive(Clone, Copy)]
pub(crate) struct Worker<'a> {
    pub(crate) lane: &'a Lane,
    pub(crate) erp: &'a Connection,
    pub(crate) gateway: &'a dyn Gateway,
    /// When a check of any of its orders last succeeded, as far as this process knows.
    pub(crate) last_success: Option<Timestamp>,
}

/// The sales of several orders, from one request.
pub(crate) struct Page {
    sales: Vec<Sale>,
    read_at: Timestamp,
}

/// What the ERP has said about one order.
pub(crate) struct Reading {
    pub(crate) report: Result<Report, Failure>,
    /// When it was asked.
    read_at: Timestamp,
}

/// What has come of a check.
pub(crate) enum Outcome {
    /// The ERP has described the sale, or has said that it has none.
    Read(Box<Findings>),
    /// The ERP has responded, and has said neither.
    NotReported,
    /// The ERP's report cannot be used, for this reason. The order has an issue about it.
    Invalid(String),
    /// The request has failed, or the service has.
    Failed(CheckFailure),
}

impl Outcome {
    /// When the sale was read, if it was.
    pub(crate) fn read_at(&self) -> Option<Timestamp> {
        match self {
            Outcome::Read(findings) => Some(findings.ours.read_at),
            _ => None,
        }
    }
}

/// Why a check has failed.
pub(crate) struct CheckFailure {
    /// The explanation for operators.
    pub(crate) detail: String,
    /// For how long the ERP wants to be left alone, if it does. Zero if it does not say.
    pub(crate) pause: Option<Duration>,
    /// Whether the fault is known to lie with this sale, so that its order has an issue.
    pub(crate) is_of_sale: bool,
    /// Whether a retry may succeed without anyone changing a setting.
    pub(crate) is_transient: bool,
}

impl Worker<'_> {
    /// Reads the sales of a batch in one request, if the ERP can. The checks that have failed before
    /// are left out. `None` if each sale is to be read alone, which also finds out which of them has
    /// made this request fail.
    pub(crate) async fn read_page(&self, batch: &[DueCheck]) -> Result<Option<Page>, DbError> {
        let references: Vec<String> = batch
            .iter()
            .filter(|due| !due.is_failing())
            .map(|due| due.reference.clone())
            .collect();
        if references.len() < 2 || !connectors::is_polled(self.erp) {
            return Ok(None);
        }

        let read_at = self.lane.read(Db::now).await?;
        let sales = self.gateway.sales(&references).await;
        Ok(sales.ok().map(|sales| Page { sales, read_at }))
    }

    /// The first half of a check: asks the ERP, unless the sale is on the `page` of its batch.
    pub(crate) async fn read(
        &self,
        due: &DueCheck,
        page: Option<&Page>,
    ) -> Result<Reading, DbError> {
        if let Some(&Page { ref sales, read_at }) = page
            && !due.is_failing()
        {
            let report = Ok(report_in(sales, due));
            return Ok(Reading { report, read_at });
        }

        if connectors::is_polled(self.erp) {
            let read_at = self.lane.read(Db::now).await?;
            let sales = self.gateway.sales(slice::from_ref(&due.reference)).await;
            let report = sales.map(|sales| report_in(&sales, due));
            return Ok(Reading { report, read_at });
        }

        let (delivered_messages, read_at) = if let Some(delivered) = due.delivered {
            delivered
        } else {
            let (tenant_id, order_id) = (self.erp.tenant_id.clone(), due.order_id.clone());
            let count = move |db: &mut Db| due_checks::delivered_by_now(db, &tenant_id, &order_id);
            self.lane.read(count).await?
        };

        let request = ReportRequest {
            reference: &due.reference,
            delivered_messages,
            now: read_at,
        };
        let report = self.gateway.report(request).await;
        Ok(Reading { report, read_at })
    }

    /// The second half: acts on what was read, and puts the check back.
    pub(crate) async fn finish(self, due: &DueCheck, reading: Reading) -> Result<Outcome, DbError> {
        let Reading { report, read_at } = reading;
        let lane = &self.lane.for_check(due);
        let worker = Worker { lane, ..self };

        let outcome = match report {
            Ok(Report::Sale(sale)) => worker.act(due, Some(sale), read_at).await,
            Ok(Report::NoSale) => worker.act(due, None, read_at).await,
            Ok(Report::NotFound) if worker.expects_report(due).await? => {
                Outcome::Failed(worker.failure(due, read_at, NOT_FOUND.to_owned()))
            }
            Ok(Report::NotFound | Report::NotReported) => Outcome::NotReported,
            Ok(Report::Invalid(detail)) => Outcome::Invalid(detail),
            Err(failure) => Outcome::Failed(CheckFailure {
                pause: pause_after(&failure),
                is_transient: failure.is_transient(),
                ..worker.failure(due, read_at, failure.to_string())
            }),
        };

        worker.put_back(due, read_at, &outcome).await?;
        Ok(outcome)
    }

    /// Whether the ERP has shown that it knows the order, by a request or an earlier report.
    async fn expects_report(&self, due: &DueCheck) -> Result<bool, DbError> {
        if due.is_requested() {
            return Ok(true);
        }

        let (tenant_id, order_id) = (self.erp.tenant_id.clone(), due.order_id.clone());
        let load = move |db: &mut Db| order_check::of_order(db, &tenant_id, &order_id);
        Ok(self.lane.read(load).await?.comparison.is_some())
    }

    async fn act(&self, due: &DueCheck, sale: Option<Box<Sale>>, read_at: Timestamp) -> Outcome {
        let performer = Performer {
            lane: self.lane,
            erp: self.erp,
        };

        match Box::pin(performer.sync(due, sale, read_at)).await {
            Ok(findings) => Outcome::Read(Box::new(findings)),
            Err(problem) => Outcome::Failed(self.failure(due, read_at, problem.detail)),
        }
    }

    fn failure(&self, due: &DueCheck, now: Timestamp, detail: String) -> CheckFailure {
        let since = due.failing_since.unwrap_or(now);
        let have_others_succeeded = self.last_success > Some(since);

        CheckFailure {
            detail,
            pause: None,
            is_of_sale: have_others_succeeded && time_since(since, now) >= PATIENCE,
            is_transient: true,
        }
    }

    /// Schedules the order's next check. If this one had no result, it raises or ends the issue about
    /// that.
    async fn put_back(
        &self,
        due: &DueCheck,
        read_at: Timestamp,
        outcome: &Outcome,
    ) -> Result<(), DbError> {
        // A time in the future was written while the clock was ahead.
        let failing_since = due
            .failing_since
            .map_or(read_at, |since| since.min(read_at));
        let failed = Ending::Failed(failing_since);

        // A new request ends the backoff.
        let requested_at = due.requested_at.filter(|at| *at <= read_at);
        let backoff_since = requested_at.map_or(failing_since, |at| at.max(failing_since));
        let backoff = schedule::wait_after_failure(time_since(backoff_since, read_at));

        let (ending, wait) = match outcome {
            Outcome::Read(findings) => {
                let compared_at = findings.comparison.is_some().then_some(read_at);
                let wait = findings.ours.wait(self.erp, findings.verdict);
                (Ending::Read(compared_at), wait)
            }
            Outcome::NotReported => (
                Ending::NotReported,
                self.wait_unreported(due, read_at).await?,
            ),
            Outcome::Invalid(_) | Outcome::Failed(_) => (failed, Some(backoff)),
        };

        match outcome {
            Outcome::Invalid(detail) => {
                let issue = Issue::new(IssueCode::ReportInvalid).detail(detail);
                self.set_issue(due, Some(issue)).await?;
            }
            Outcome::Failed(failure) if failure.is_of_sale => {
                let issue = Issue::new(IssueCode::CheckFailing).detail(&failure.detail);
                self.set_issue(due, Some(issue)).await?;
            }
            Outcome::NotReported if due.is_failing() => {
                self.set_issue(due, None).await?;
            }
            _ => {}
        }

        let wait = wait.or_else(|| schedule::wait_after_last(due, read_at));
        let next = wait.map(|wait| read_at + wait);
        let (tenant_id, due) = (self.erp.tenant_id.clone(), due.clone());
        self.lane
            .write(move |db| due_checks::put_back(db, &tenant_id, &due, ending, next))
            .await
    }

    /// An order whose sale the ERP doesn't describe keeps the schedule of its last report, or is
    /// checked sooner while it's requested.
    async fn wait_unreported(
        &self,
        due: &DueCheck,
        now: Timestamp,
    ) -> Result<Option<Duration>, DbError> {
        if let Some(requested_at) = due.requested_at {
            let requested_for = time_since(requested_at, now);
            return Ok(Some(schedule::wait_for_report(requested_for)));
        }

        let (tenant_id, order_id) = (self.erp.tenant_id.clone(), due.order_id.clone());
        let load = move |db: &mut Db| {
            let check = order_check::of_order(db, &tenant_id, &order_id)?;
            Ok((order::find(db, &tenant_id, &order_id)?, check.comparison))
        };
        let (Some(order), last) = self.lane.read(load).await? else {
            return Ok(None);
        };

        let watch = last.map_or(Watch::Open, |last| last_watch(&order, &last));
        let unchanged_for = time_since(order.updated_at, now);
        Ok(schedule::wait(self.erp, watch, unchanged_for))
    }

    /// Makes this the only issue that says why the order is not checked.
    async fn set_issue(&self, due: &DueCheck, issue: Option<Issue>) -> Result<(), DbError> {
        let (tenant_id, order_id) = (self.erp.tenant_id.clone(), due.order_id.clone());

        let set = move |db: &mut Db| {
            let Some(order) = order::lock(db, &tenant_id, &order_id)? else {
                return Ok(());
            };

            of_erp::update(db, &tenant_id, &order, |issues| {
                for code in ABOUT_READING {
                    issues.set(code, issue.clone().filter(|issue| issue.code == code));
                }
            })
        };
        self.lane
            .write(move |db| db.transaction(db::LOCK_WAIT, set))
            .await
    }
}

/// What was left to be watched when an order was `last` compared.
fn last_watch(order: &OrderRow, last: &Comparison) -> Watch {
    let has_goods_to_ship =
        order.status == Status::Confirmed && order.fulfilment != Fulfilment::Shipped;
    let mut documents = last.books.iter().flat_map(|books| &books.documents);

    if !last.differences.is_empty() {
        Watch::Problem
    } else if has_goods_to_ship {
        Watch::OpenGoods
    } else if documents.any(|document| !document.posted) {
        Watch::Document
    } else {
        Watch::Open
    }
}

/// An ERP leaves a sale out only if it does not show it.
fn report_in(sales: &[Sale], due: &DueCheck) -> Report {
    match sales.iter().find(|sale| sale.reference == due.reference) {
        Some(sale) => Report::Sale(Box::new(sale.clone())),
        None => Report::NoSale,
    }
}

/// For how long the ERP has asked to be left alone, if it has asked for fewer requests.
pub(crate) fn retry_after(failure: &Failure) -> Option<Duration> {
    match failure {
        Failure::Unavailable { retry_after, .. } => *retry_after,
        _ => None,
    }
}

/// Only these failures are certain to meet the next request too. Any other may concern one sale.
fn pause_after(failure: &Failure) -> Option<Duration> {
    match failure {
        Failure::Unavailable { retry_after, .. } => Some(retry_after.unwrap_or_default()),
        Failure::Unauthorized(_) => Some(Duration::ZERO),
        _ => None,
    }
}
