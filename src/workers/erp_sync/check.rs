//! Loads our side of a sale, and stores how the two compare.

use std::time::Duration;

use model::ledger::Comparison;
use model::payment::Payment;

use super::plan::{OurPayment, SaleFacts};
use crate::connectors;
use crate::connectors::bookkeeping::Bookkeeping;
use crate::db::{self, Db, DbError, Timestamp};
use crate::idempotency::Retention;
use crate::issues::{self, Issue, IssueCode, of_erp};
use crate::order::bookkeeping::{BookkeepingProgress, ComparedOrder};
use crate::order::lifecycle::{self, ErpBacklog};
use crate::order::{differences, ledger};
use crate::store::connection::{self, Connection, Destination};
use crate::store::order::{self, OrderRow};
use crate::store::order_check::{self, Check, RECENT, Verdict};
use crate::store::payment;
use crate::store::shipment::{self, ShipmentRow};
use crate::store::shop::OrderKey;

/// The daily pass finds what the ERP does not report as a change, such as a deleted sale.
const DAILY: Duration = Duration::from_hours(24);

/// The longest wait of an order that differs, or whose messages are open.
const SOON: Duration = Duration::from_mins(15);

/// What we had stored about a sale, just after reading it.
pub struct Ours {
    /// The order.
    pub row: OrderRow,
    /// Its shipments.
    pub shipments: Vec<ShipmentRow>,
    /// The input of the plan.
    pub facts: SaleFacts,
    /// Its last check, if this ERP's orders are checked.
    pub check: Option<Check>,
    read_at: Timestamp,
    backlog: ErpBacklog,
    has_issues: bool,
}

impl Ours {
    /// Loads the order of a sale that was requested at `read_at`.
    pub fn load(
        db: &mut Db,
        erp: &Connection,
        reference: &str,
        read_at: Timestamp,
    ) -> Result<Option<Ours>, DbError> {
        let tenant_id = &erp.tenant_id;
        db.snapshot(|db| {
            let Some(row) = order::by_reference(db, tenant_id, reference)? else {
                return Ok(None);
            };
            let shipments = shipment::of_orders(db, tenant_id, &[&row.order_id])?;
            let check = connectors::reports_books(erp)
                .then(|| order_check::of_order(db, tenant_id, &row.order_id));
            let check = check.transpose()?;
            let last = check.as_ref().and_then(|check| check.comparison.as_ref());
            let mut payments = Vec::new();
            for stored in payment::of_order(db, tenant_id, &row.order_id)? {
                let name = stored.reference.unwrap_or(stored.payment_id);
                let was_booked =
                    last.is_some_and(|last| last.payments.iter().any(|booked| booked.name == name));
                payments.push(OurPayment {
                    name,
                    amount: order::read::<Payment>(&stored.document)?.amount,
                    was_booked,
                });
            }
            let ledger = ledger::load(db, tenant_id, &row)?;
            // A payout is compared like a payment, under the name in its memo.
            for entry in ledger.refunds() {
                let Some(id) = entry
                    .refund
                    .external_refund_id
                    .as_ref()
                    .or(entry.id.as_ref())
                else {
                    continue;
                };
                let name = format!("refund {id}");
                let was_booked =
                    last.is_some_and(|last| last.payments.iter().any(|booked| booked.name == name));
                payments.push(OurPayment {
                    name,
                    amount: entry.refund.amount - entry.split.waived,
                    was_booked,
                });
            }
            let backlog = lifecycle::backlog(db, tenant_id, &row, read_at)?;
            // An operator may have mapped a product since the poll began.
            let current = connection::find(db, tenant_id, Destination::Erp)?;
            let facts = SaleFacts {
                mappings: current.as_ref().unwrap_or(erp).read_mappings()?,
                order_id: row.order_id.clone(),
                ledger,
                erased: row.erased_at.is_some(),
                is_current: backlog != ErpBacklog::Pending,
                payments,
            };
            let has_issues =
                !issues::of_order(db, &OrderKey::of_issues(tenant_id, &row))?.is_empty();
            Ok(Some(Ours {
                row,
                shipments,
                facts,
                check,
                read_at,
                backlog,
                has_issues,
            }))
        })
    }

    /// The comparison with an ERP that does not show the sale. `None` if it is not expected to: an
    /// order that is older than the connection may have gone to another ERP.
    pub(super) fn without_sale(&self, erp: &Connection) -> Option<Comparison> {
        let ledger = &self.facts.ledger;
        let last = self
            .check
            .as_ref()
            .and_then(|check| check.comparison.as_ref());
        let is_up_to_date = self.backlog == ErpBacklog::Empty
            && (ledger.state().is_in_erp() || ledger.state().is_cancelled());
        (is_up_to_date && (last.is_some() || self.row.created_at >= erp.created_at))
            .then(|| ledger.compare_without_sale(last.and_then(|last| last.books.as_ref())))
    }

    /// Whether storing this result would change nothing. Polls overlap, so most results repeat.
    pub(super) fn is_known(&self, comparison: Option<&Comparison>) -> bool {
        let Some(check) = &self.check else {
            return !self.has_issues
                && comparison.is_none_or(|comparison| comparison.differences.is_empty());
        };
        let is_same = match check.verdict {
            Verdict::NotChecked => comparison.is_none(),
            _ => !self.has_issues && comparison == check.comparison.as_ref(),
        };
        is_same && check.due_at > Some(self.read_at)
    }

    /// Stores the issues about `parcels`, and the comparison if there is one.
    pub(super) fn store(
        &self,
        db: &mut Db,
        erp: &Connection,
        parcels: Vec<Issue>,
        comparison: Option<Comparison>,
        retention: Retention,
    ) -> Result<(), DbError> {
        let tenant_id = &erp.tenant_id;
        db.transaction(db::LOCK_WAIT, |db| {
            let Some(order) = order::lock(db, tenant_id, &self.row.order_id)? else {
                return Ok(());
            };
            let mut check = order_check::of_order(db, tenant_id, &order.order_id)?;
            let now = db.now()?;
            // Another process has read the sale after us.
            if check
                .checked_at
                .is_some_and(|at| self.read_at < at && at <= now)
            {
                return Ok(());
            }
            let ledger = ledger::load(db, tenant_id, &order)?;
            let capabilities = connectors::capabilities(db, tenant_id)?;
            let is_order_unchanged = order.version == self.row.version;
            let bookkeeping = match &comparison {
                Some(comparison) if is_order_unchanged => {
                    let compared = ComparedOrder {
                        tenant_id,
                        order: &order,
                        ledger: &ledger,
                        comparison,
                    };
                    compared.queue_bookkeeping(db, Bookkeeping::read(&erp.options), retention)?
                }
                _ => BookkeepingProgress::Waiting,
            };
            check.verdict = Verdict::NotChecked;
            of_erp::update(db, tenant_id, &order, |issues| {
                issues.replace(
                    if self.facts.is_current {
                        &[IssueCode::ParcelNotRecorded]
                    } else {
                        &[]
                    },
                    parcels,
                );
                if let Some(comparison) = &comparison {
                    let has_dead_letter = self.backlog == ErpBacklog::DeadLetter;
                    check.verdict = differences::review(
                        issues,
                        comparison,
                        &ledger,
                        capabilities,
                        has_dead_letter,
                    );
                    bookkeeping.review(issues, check.verdict);
                }
            })?;
            if self.check.is_none() {
                return Ok(());
            }
            if comparison.is_some() {
                check = Check {
                    comparison,
                    checked_at: Some(self.read_at),
                    ..check
                };
            }
            check = if order.version == self.row.version
                && !matches!(bookkeeping, BookkeepingProgress::Queued)
            {
                Check {
                    due_at: self.next_check(&check, now),
                    ..check
                }
            } else {
                Check {
                    verdict: Verdict::NotChecked,
                    due_at: Some(now),
                    ..check
                }
            };
            order_check::save(db, tenant_id, &order, &check)
        })
    }

    fn next_check(&self, check: &Check, now: Timestamp) -> Option<Timestamp> {
        let unchanged_for = (now - self.row.updated_at).to_std().unwrap_or_default();
        if check.verdict == Verdict::Differs || self.backlog != ErpBacklog::Empty {
            Some(now + unchanged_for.min(SOON))
        } else {
            // The ERP does not report the deletion of a draft, which can wait until the quarter ends.
            let books = check
                .comparison
                .as_ref()
                .and_then(|comparison| comparison.books.as_ref());
            let has_draft =
                books.is_some_and(|books| books.documents.iter().any(|document| !document.posted));
            (unchanged_for < RECENT || has_draft).then_some(now + DAILY)
        }
    }
}
