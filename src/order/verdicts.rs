//! Reads the results of the comparison with the ERP, for the API, the desk, the metrics and the
//! notifications.

use std::time::Duration;

use diesel::prelude::*;

use crate::db::schema::{order_checks, orders};
use crate::db::{Cursor, Db, DbError, Timestamp, Unprepared};
use crate::id::{OrderId, TenantId};
use crate::store::connection::{self, Destination};
use crate::store::order::Status;
use crate::store::order_check::{self, Check, RECENT, Verdict};
use crate::{after_cursor, connectors, on_db};

/// A poll that is this far behind has stopped, even if it has recorded no error.
const MAX_LAG: Duration = Duration::from_mins(30);

/// The poll has checked a new order by this age, unless it has a backlog.
const NEW: Duration = Duration::from_mins(10);

crate::token_enum! {
    /// Whether a tenant's orders are being compared with its ERP.
    pub enum Checking {
        /// They are.
        Running = "running",
        /// The poll fails, is paused or does not run, so verdicts may be out of date.
        Interrupted = "interrupted",
        /// The ERP does not report its books. Verdicts about a previous ERP do not count.
        Unsupported = "unsupported",
    }
}

/// Whether a tenant's orders are being compared with its ERP.
pub fn checking(db: &mut Db, tenant_id: &TenantId) -> Result<Checking, DbError> {
    let Some(erp) =
        connection::find(db, tenant_id, Destination::Erp)?.filter(connectors::reports_books)
    else {
        return Ok(Checking::Unsupported);
    };
    let is_behind = erp.polled_until.unwrap_or(erp.updated_at) + MAX_LAG < db.now()?;
    let is_interrupted = is_behind || erp.poll_error.is_some() || erp.paused_at.is_some();
    Ok(if is_interrupted {
        Checking::Interrupted
    } else {
        Checking::Running
    })
}

/// The last check of an order, and whether checks go on.
pub fn of_order(
    db: &mut Db,
    tenant_id: &TenantId,
    order_id: &OrderId,
) -> Result<(Check, Checking), DbError> {
    let checking = checking(db, tenant_id)?;
    let check = if checking == Checking::Unsupported {
        Check {
            verdict: Verdict::NotChecked,
            comparison: None,
            checked_at: None,
            due_at: None,
        }
    } else {
        order_check::of_order(db, tenant_id, order_id)?
    };
    Ok((check, checking))
}

/// A part of a list of orders, which is sorted newest first.
#[derive(Clone, Debug, Default)]
pub struct Window {
    /// Created at or after this time.
    pub from: Option<Timestamp>,
    /// Created before this time.
    pub to: Option<Timestamp>,
    /// The position that it starts after.
    pub after: Option<Cursor>,
}

/// The positions of up to `limit` orders that have figures and this verdict, newest first.
pub fn list(
    db: &mut Db,
    tenant_id: &TenantId,
    verdict: Verdict,
    window: &Window,
    limit: i64,
) -> Result<Vec<Cursor>, DbError> {
    let found: Vec<(Timestamp, String)> = on_db!(db, conn => {
        let mut rows = order_checks::table
            .filter(order_checks::tenant_id.eq(tenant_id))
            .filter(order_checks::verdict.eq(verdict))
            .filter(order_checks::comparison.is_not_null())
            .select((order_checks::ordered_at, order_checks::order_id))
            .into_boxed();
        after_cursor!(rows, &window.after, (order_checks::ordered_at, order_checks::order_id));
        if let Some(from) = window.from {
            rows = rows.filter(order_checks::ordered_at.ge(from));
        }
        if let Some(to) = window.to {
            rows = rows.filter(order_checks::ordered_at.lt(to));
        }
        Unprepared(rows.order((order_checks::ordered_at.desc(), order_checks::order_id.desc())).limit(limit)).load(conn)
    })?;
    Ok(found
        .into_iter()
        .map(|(created_at, id)| Cursor { created_at, id })
        .collect())
}

/// How many orders have each verdict. A difference counts at any age, other orders while they are
/// [`RECENT`].
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Counts {
    /// Recent orders that agree.
    pub agrees: i64,
    /// Orders with an open difference.
    pub differs: i64,
    /// Orders with an accepted difference.
    pub accepted: i64,
    /// Recent orders without a verdict.
    pub not_checked: i64,
}

impl Counts {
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
pub fn counts(db: &mut Db, tenant_id: &TenantId) -> Result<Counts, DbError> {
    db.snapshot(|db| {
        let since = db.now()? - RECENT;
        let recent = orders::table
            .filter(orders::tenant_id.eq(tenant_id))
            .filter(orders::created_at.ge(since));
        let recent: i64 = on_db!(&mut *db, conn => Unprepared(recent.count()).get_result(conn))?;
        if checking(db, tenant_id)? == Checking::Unsupported {
            return Ok(Counts {
                not_checked: recent,
                ..Counts::default()
            });
        }
        let mut count = |verdict, since| count(db, tenant_id, verdict, since);
        let agrees = count(Verdict::Agrees, Some(since))?;
        let others = count(Verdict::Differs, Some(since))? + count(Verdict::Accepted, Some(since))?;
        Ok(Counts {
            agrees,
            differs: count(Verdict::Differs, None)?,
            accepted: count(Verdict::Accepted, None)?,
            not_checked: recent - agrees - others,
        })
    })
}

fn count(
    db: &mut Db,
    tenant_id: &TenantId,
    verdict: Verdict,
    since: Option<Timestamp>,
) -> Result<i64, DbError> {
    Ok(on_db!(db, conn => Unprepared(order_checks::table
        .filter(order_checks::tenant_id.eq(tenant_id))
        .filter(order_checks::verdict.eq(verdict))
        .filter(order_checks::ordered_at.ge(since.unwrap_or_default()))
        .count())
        .get_result(conn))?)
}

/// How many orders have an open difference.
pub fn count_differing(db: &mut Db, tenant_id: &TenantId) -> Result<i64, DbError> {
    if checking(db, tenant_id)? == Checking::Unsupported {
        Ok(0)
    } else {
        count(db, tenant_id, Verdict::Differs, None)
    }
}

/// Whether older orders in the ERP still queue for their first check, as they do after an upgrade.
/// An interrupted pass does not count, because it may never end.
pub fn is_in_first_pass(db: &mut Db, tenant_id: &TenantId) -> Result<bool, DbError> {
    let now = db.now()?;
    let is_its_order = orders::tenant_id
        .eq(order_checks::tenant_id)
        .and(orders::order_id.eq(order_checks::order_id));
    let waiting: Vec<OrderId> = on_db!(&mut *db, conn => Unprepared(order_checks::table
        .inner_join(orders::table.on(is_its_order))
        .filter(order_checks::tenant_id.eq(tenant_id))
        .filter(order_checks::due_at.le(now))
        .filter(order_checks::checked_at.is_null())
        .filter(order_checks::ordered_at.lt(now - NEW))
        .filter(orders::status.eq_any([Status::Confirmed, Status::Cancelled]))
        .order(order_checks::due_at)
        .select(order_checks::order_id)
        .limit(1))
        .load(conn))?;
    Ok(!waiting.is_empty() && checking(db, tenant_id)? == Checking::Running)
}
