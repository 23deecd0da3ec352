//! Reads the results of the comparison with the ERP, for the API, the desk, the metrics and the
//! notifications.

use std::time::Duration;

use diesel::prelude::*;

use super::rows::order::{OrderRow, Status};
use super::rows::order_check::{self, Check, RECENT, Verdict, queue};
use crate::connections::connection::{self, Destination};
use crate::connections::shop::OrderKey;
use crate::connections::{connectors, outage};
use crate::db::schema::{order_checks, orders};
use crate::db::{Cursor, Db, DbError, Timestamp, Unprepared};
use crate::id::{OrderId, TenantId};
use crate::issues::{self, StoredIssue};
use crate::{after_cursor, on_db};

/// A poll that is this far behind has stopped, even if it has recorded no error.
const MAX_LAG: Duration = Duration::from_mins(30);

/// The poll checks a new order within this time, unless the poll has a backlog.
const FIRST_CHECK_WITHIN: Duration = Duration::from_mins(10);

model::token_enum! {
    /// Whether a tenant's orders are being compared with its ERP.
    pub enum Checking {
        /// They are.
        Running = "running",
        /// The checks fail, are paused or are behind, so verdicts may be out of date.
        Interrupted = "interrupted",
        /// The ERP does not report its books. Verdicts about a previous ERP do not count.
        Unsupported = "unsupported",
    }
}

/// Whether a tenant's orders are being compared with its ERP.
pub fn checking(db: &mut Db, tenant_id: &TenantId) -> Result<Checking, DbError> {
    let Some(erp) = connection::find(db, tenant_id, Destination::Erp)? else {
        return Ok(Checking::Unsupported);
    };
    if !connectors::reports_books(&erp) {
        return Ok(Checking::Unsupported);
    }

    // Before the first poll, the lag counts from the last change of the connection.
    let now = db.now()?;
    let polled_until = erp.polled_until.unwrap_or(erp.updated_at);
    let is_poll_behind = connectors::is_polled(&erp) && polled_until + MAX_LAG < now;

    let is_behind = is_poll_behind || queue::behind_since(db, tenant_id, now)?.is_some();
    let is_failing = outage::is_down(erp.poll_failures);
    let is_paused = erp.paused_at.is_some();
    if is_behind || is_failing || is_paused {
        return Ok(Checking::Interrupted);
    }

    Ok(Checking::Running)
}

/// The last check of an order, and whether the tenant's orders are still being compared.
pub fn of_order(
    db: &mut Db,
    tenant_id: &TenantId,
    order_id: &OrderId,
) -> Result<(Check, Checking), DbError> {
    let checking = checking(db, tenant_id)?;

    // A stored check would be about a previous ERP, so the order counts as never checked.
    if checking == Checking::Unsupported {
        let never_checked = Check {
            verdict: Verdict::NotChecked,
            comparison: None,
            checked_at: None,
            invoicing_waits_for: None,
            interruption: order_check::Interruption::default(),
        };
        return Ok((never_checked, checking));
    }

    let check = order_check::of_order(db, tenant_id, order_id)?;
    Ok((check, checking))
}

/// The open issues because of which an order has the verdict [`Verdict::Differs`]. Empty for any
/// other verdict.
///
/// The ERP declines a cancellation, because the goods have left. Every figure is then the same on
/// both sides, and only that issue says what differs.
pub fn causes(
    db: &mut Db,
    tenant_id: &TenantId,
    order: &OrderRow,
    verdict: Verdict,
) -> Result<Vec<StoredIssue>, DbError> {
    if verdict != Verdict::Differs {
        return Ok(Vec::new());
    }

    let mut causes = issues::open_of_order(db, &OrderKey::of_issues(tenant_id, order))?;
    causes.retain(|open| open.issue.code.is_difference() || open.issue.code.explains_difference());
    Ok(causes)
}

/// A part of a list of orders, which is sorted newest first.
#[derive(Clone, Debug, Default)]
pub struct Window {
    /// Created at or after this time.
    pub from: Option<Timestamp>,
    /// Created before this time.
    pub to: Option<Timestamp>,
    /// The position in the list after which this part starts.
    pub after: Option<Cursor>,
}

/// The creation time and the id of up to `limit` orders in `window` that have this verdict, newest
/// first.
pub fn list(
    db: &mut Db,
    tenant_id: &TenantId,
    verdict: Verdict,
    window: &Window,
    limit: i64,
) -> Result<Vec<Cursor>, DbError> {
    let found: Vec<(Timestamp, String)> = on_db!(db, |conn| {
        let mut rows = order_checks::table
            .filter(order_checks::tenant_id.eq(tenant_id))
            .filter(order_checks::verdict.eq(verdict))
            .select((order_checks::ordered_at, order_checks::order_id))
            .into_boxed();

        after_cursor!(
            rows,
            &window.after,
            (order_checks::ordered_at, order_checks::order_id)
        );
        if let Some(from) = window.from {
            rows = rows.filter(order_checks::ordered_at.ge(from));
        }
        if let Some(to) = window.to {
            rows = rows.filter(order_checks::ordered_at.lt(to));
        }

        let newest_first = (
            order_checks::ordered_at.desc(),
            order_checks::order_id.desc(),
        );
        Unprepared(rows.order(newest_first).limit(limit)).load(conn)
    })?;

    Ok(found.into_iter().map(Cursor::from).collect())
}

/// How many orders have each verdict. An order with a difference counts at any age. Any other order
/// counts only while it is [`RECENT`].
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct VerdictCounts {
    /// Recent orders that agree.
    pub agrees: i64,
    /// Orders with an open difference.
    pub differs: i64,
    /// Orders with an accepted difference.
    pub accepted: i64,
    /// Recent orders without a verdict.
    pub not_checked: i64,
}

impl VerdictCounts {
    /// Each verdict with its count.
    #[must_use]
    pub fn by_verdict(&self) -> [(Verdict, i64); 4] {
        [
            (Verdict::Agrees, self.agrees),
            (Verdict::Differs, self.differs),
            (Verdict::Accepted, self.accepted),
            (Verdict::NotChecked, self.not_checked),
        ]
    }
}

/// Counts a tenant's orders by verdict.
pub fn counts(db: &mut Db, tenant_id: &TenantId) -> Result<VerdictCounts, DbError> {
    db.snapshot(|db| {
        let recent_since = db.now()? - RECENT;
        let recent_orders = orders::table
            .filter(orders::tenant_id.eq(tenant_id))
            .filter(orders::created_at.ge(recent_since));
        let recent: i64 = on_db!(&mut *db, |conn| Unprepared(recent_orders.count())
            .get_result(conn))?;

        // Stored verdicts would be about a previous ERP.
        if checking(db, tenant_id)? == Checking::Unsupported {
            return Ok(VerdictCounts {
                not_checked: recent,
                ..VerdictCounts::default()
            });
        }

        let recent_agrees = count(db, tenant_id, Verdict::Agrees, Some(recent_since))?;
        let recent_differs = count(db, tenant_id, Verdict::Differs, Some(recent_since))?;
        let recent_accepted = count(db, tenant_id, Verdict::Accepted, Some(recent_since))?;

        Ok(VerdictCounts {
            agrees: recent_agrees,
            differs: count(db, tenant_id, Verdict::Differs, None)?,
            accepted: count(db, tenant_id, Verdict::Accepted, None)?,
            not_checked: recent - recent_agrees - recent_differs - recent_accepted,
        })
    })
}

/// How many orders have this verdict and were created at or after `since`. `None` counts them all.
fn count(
    db: &mut Db,
    tenant_id: &TenantId,
    verdict: Verdict,
    since: Option<Timestamp>,
) -> Result<i64, DbError> {
    Ok(on_db!(db, |conn| Unprepared(
        order_checks::table
            .filter(order_checks::tenant_id.eq(tenant_id))
            .filter(order_checks::verdict.eq(verdict))
            .filter(order_checks::ordered_at.ge(since.unwrap_or_default()))
            .count()
    )
    .get_result(conn))?)
}

/// How many orders have an open difference. Zero if the tenant's ERP cannot be compared.
pub fn count_differing(db: &mut Db, tenant_id: &TenantId) -> Result<i64, DbError> {
    if checking(db, tenant_id)? == Checking::Unsupported {
        return Ok(0);
    }

    count(db, tenant_id, Verdict::Differs, None)
}

/// Whether the poll is still working through older orders that have never been checked, as it does
/// after an upgrade.
pub fn is_in_first_pass(db: &mut Db, tenant_id: &TenantId) -> Result<bool, DbError> {
    let now = db.now()?;

    // One confirmed or cancelled order whose first check is overdue is enough.
    let is_its_order = orders::tenant_id
        .eq(order_checks::tenant_id)
        .and(orders::order_id.eq(order_checks::order_id));
    let overdue: Vec<OrderId> = on_db!(&mut *db, |conn| Unprepared(
        order_checks::table
            .inner_join(orders::table.on(is_its_order))
            .filter(order_checks::tenant_id.eq(tenant_id))
            .filter(order_checks::due_at.le(now))
            .filter(order_checks::checked_at.is_null())
            .filter(order_checks::prompted_at.is_null())
            .filter(order_checks::ordered_at.lt(now - FIRST_CHECK_WITHIN))
            .filter(orders::status.eq_any([Status::Confirmed, Status::Cancelled]))
            .order(order_checks::due_at)
            .select(order_checks::order_id)
            .limit(1)
    )
    .load(conn))?;
    if overdue.is_empty() {
        return Ok(false);
    }

    // A pass that is interrupted or behind does not count, because it may never end.
    Ok(checking(db, tenant_id)? == Checking::Running)
}
