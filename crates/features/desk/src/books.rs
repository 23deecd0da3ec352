//! The part of the overview that says whether the books are right.

use askama::Template;
use order_service::db::{Db, DbError};
use order_service::id::TenantId;
use order_service::orders::rows::order::debts::{self, Debts};
use order_service::orders::rows::order_check::Verdict;
use order_service::orders::verdicts::{self, Checking, VerdictCounts};

use super::badge::{self, Badge, Tone};
use super::queries;
use super::unbooked::UnbookedTable;

/// The overview shows the unbooked money of this many orders.
const UNBOOKED_ORDERS: i64 = 5;

/// A tenant's verdicts, unbooked money and debts.
#[derive(Template)]
#[template(path = "books.html")]
pub struct BooksSummary {
    tenant: TenantId,
    checking: Checking,
    counts: VerdictCounts,
    /// The orders with an open difference, including those that have changed since their check.
    open_differences: i64,
    unbooked: UnbookedTable,
    debts: Vec<Debts>,
}

impl askama::filters::HtmlSafe for BooksSummary {}

impl BooksSummary {
    /// Counts and sums a tenant's orders.
    pub fn read(db: &mut Db, tenant_id: &TenantId) -> Result<BooksSummary, DbError> {
        let checking = verdicts::checking(db, tenant_id)?;

        Ok(BooksSummary {
            tenant: tenant_id.clone(),
            checking,
            unbooked: UnbookedTable::read(db, tenant_id, checking, None, UNBOOKED_ORDERS)?,
            counts: verdicts::counts(db, tenant_id)?,
            open_differences: queries::count_with_open_difference(db, tenant_id)?,
            debts: debts::totals(db, tenant_id)?,
        })
    }

    /// Whether checks are running, and have had no result.
    fn has_no_verdict(&self) -> bool {
        let counts = self.counts;
        let checked = counts.agrees + counts.differs + counts.accepted + self.open_differences;
        self.checking == Checking::Running && checked == 0
    }

    fn answer(&self) -> Badge {
        let VerdictCounts {
            agrees,
            differs,
            accepted,
            not_checked,
        } = self.counts;
        if differs > 0 || self.open_differences > 0 {
            Badge(Tone::Bad, "No")
        } else if self.checking != Checking::Running || agrees + accepted == 0 {
            Badge(Tone::Neutral, "Unknown")
        } else if self.unbooked.orders > 0 {
            Badge(Tone::Warning, "Not everything is booked yet")
        } else if not_checked > 0 {
            Badge(Tone::Info, "No open differences so far")
        } else if accepted > 0 {
            Badge(Tone::Good, "Yes, with accepted differences")
        } else {
            Badge(Tone::Good, "Yes")
        }
    }
}
