//! Loads our side of a sale, and stores how the two compare.

use std::collections::BTreeSet;
use std::time::Duration;

use connector::erp::Notice;
use connector::erp::bookkeeping::Bookkeeping;
use ledger::Ledger;
use ledger::booking::{BookingOptions, NextBooking, next_booking};
use ledger::comparison::{
    AttributedMoney, Comparison, CustomerOrder, RecordedPayment, attribute, compare_without_sale,
};
use ledger::sale::Sale;
use model::payment::Payment;
use order_service::connections::connection::{self, Connection, Destination};
use order_service::connections::connectors;
use order_service::connections::shop::OrderKey;
use order_service::db::{self, Db, DbError, Timestamp};
use order_service::id::TenantId;
use order_service::idempotency::Retention;
use order_service::issues::{self, Issue, IssueCode, IssueList, of_connection, of_erp};
use order_service::orders::lifecycle::{self, ErpBacklog, Sender};
use order_service::orders::rows::order::{self, OrderRow};
use order_service::orders::rows::order_check::{self, Check, RECENT, STAFF, Verdict};
use order_service::orders::rows::payment;
use order_service::orders::rows::shipment::{self, ShipmentRow};
use order_service::orders::stored_ledger;

use super::plan::{self, SaleFacts};
use super::schedule::{self, DAILY, SOON, Watch};
use crate::bookkeeping::{self, BookkeepingProgress, ComparedOrder, RecordingTimes};
use crate::differences;
use crate::queries::due_checks::{self, DueCheck};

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
    /// Its issues, including closed ones.
    pub issues: IssueList,
    /// When the sale was requested from the ERP.
    pub read_at: Timestamp,
    /// The sale, unless the ERP does not show it.
    sale: Option<Sale>,
    backlog: ErpBacklog,
    /// `None` if the connection leaves all bookkeeping to staff.
    bookkeeping: Option<(Bookkeeping, RecordingTimes)>,
}

impl Ours {
    /// Loads the order of a sale that was requested at `read_at`. `sale` is `None` if the ERP does
    /// not show it. Returns `None` if no order has this reference.
    pub fn load(
        db: &mut Db,
        erp: &Connection,
        reference: &str,
        sale: Option<&Sale>,
        read_at: Timestamp,
    ) -> Result<Option<Ours>, DbError> {
        db.snapshot(|db| {
            let Some(row) = order::by_reference(db, &erp.tenant_id, reference)? else {
                return Ok(None);
            };

            Ours::of_order(db, erp, row, sale, read_at).map(Some)
        })
    }

    fn of_order(
        db: &mut Db,
        erp: &Connection,
        row: OrderRow,
        sale: Option<&Sale>,
        read_at: Timestamp,
    ) -> Result<Ours, DbError> {
        let tenant_id = &erp.tenant_id;
        let ledger = stored_ledger::load(db, tenant_id, &row)?;
        let payments = recorded_payments(db, tenant_id, &row)?;
        let backlog = lifecycle::backlog(db, tenant_id, &row, read_at)?;

        let check = if connectors::reports_books(erp) {
            Some(order_check::of_order(db, tenant_id, &row.order_id)?)
        } else {
            None
        };
        let last = check.as_ref().and_then(|check| check.comparison.clone());

        // An operator may have mapped a product, or changed an option, since the poll began.
        let current_erp = connection::find(db, tenant_id, Destination::Erp)?;
        let erp = current_erp.as_ref().unwrap_or(erp);

        let settings = Bookkeeping::read(&erp.options);
        let bookkeeping = if settings.is_off() {
            None
        } else {
            Some((settings, RecordingTimes::load(db, tenant_id, &row)?))
        };

        let mut payouts = Vec::new();
        let mut attributed = Vec::new();
        if let Some(sale) = sale {
            let options = booking_options(bookkeeping.as_ref(), &ledger, sale, last.as_ref());
            payouts = options.payouts;

            let order = customer_order(&row, &ledger, &payments);
            attributed = attributed_money(db, tenant_id, &order, sale)?;
        }

        let facts = SaleFacts {
            order_id: row.order_id.clone(),
            mappings: erp.read_mappings()?,
            ledger,
            erased: row.erased_at.is_some(),
            is_current: backlog != ErpBacklog::Pending,
            payments,
            payouts,
            attributed,
            last,
        };

        Ok(Ours {
            shipments: shipment::of_orders(db, tenant_id, &[&row.order_id])?,
            issues: IssueList(issues::of_order(db, &OrderKey::of_issues(tenant_id, &row))?),
            row,
            facts,
            check,
            read_at,
            sale: sale.cloned(),
            backlog,
            bookkeeping,
        })
    }

    /// The comparison with an ERP that does not show the sale. `None` if the ERP is not expected to
    /// show it.
    #[must_use]
    pub fn without_sale(&self, erp: &Connection) -> Option<Comparison> {
        let SaleFacts { ledger, last, .. } = &self.facts;
        if self.backlog != ErpBacklog::Empty || !plan::is_comparable(ledger) {
            return None;
        }

        // An order that is older than the connection may have gone to another ERP.
        if last.is_none() && self.row.created_at < erp.created_at {
            return None;
        }

        Some(compare_without_sale(ledger, last.as_ref()))
    }

    /// Whether storing this result would change nothing, so that the order need not be locked.
    #[must_use]
    pub fn is_known(&self, comparison: Option<&Comparison>) -> bool {
        let has_issues = !self.issues.0.is_empty();

        // The comparisons of this ERP are not stored, and only lead to issues.
        let Some(check) = &self.check else {
            let differs = comparison.is_some_and(|comparison| !comparison.differences.is_empty());
            return !has_issues && !differs;
        };

        let is_due_later = check.due_at > Some(self.read_at);
        if !is_due_later {
            return false;
        }
        if check.verdict == Verdict::NotChecked {
            return comparison.is_none();
        }

        !has_issues && comparison == check.comparison.as_ref() && self.is_all_booked()
    }

    /// Whether the service has nothing to book or to report. An unchanged comparison does not prove
    /// that: a payment that staff have entered again changes no sum, but has to be matched.
    fn is_all_booked(&self) -> bool {
        let Some(sale) = &self.sale else {
            return true;
        };

        let SaleFacts { ledger, last, .. } = &self.facts;
        let options = booking_options(self.bookkeeping.as_ref(), ledger, sale, last.as_ref());
        next_booking(ledger, sale, &options) == NextBooking::Done
    }

    /// Stores the issues about `parcels`, and the comparison if there is one. Queues the messages
    /// that the comparison calls for.
    pub fn store(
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

            // Another process has read the sale after us, and has stored a newer result.
            let is_outdated = check
                .checked_at
                .is_some_and(|checked_at| self.read_at < checked_at && checked_at <= now);
            if is_outdated {
                return Ok(());
            }

            self.store_issues_of_read(db, tenant_id, &order, parcels)?;

            // `None` means that the order is changing, and has no verdict until its next check.
            let mut progress = BookkeepingProgress::Waiting;
            let verdict = match &comparison {
                Some(comparison) => {
                    let review = self.review(db, tenant_id, &order, comparison, retention)?;
                    progress = review.progress;
                    review.verdict
                }
                None if order.version == self.row.version => Some(Verdict::NotChecked),
                None => None,
            };
            if self.check.is_none() {
                return Ok(());
            }

            if comparison.is_some() {
                check.comparison = comparison;
                check.checked_at = Some(self.read_at);
            }
            check.verdict = verdict.unwrap_or(Verdict::NotChecked);
            if verdict.is_none() || self.was_read_too_early(db, erp, &order, now)? {
                // A requested check keeps its place at the head of the queue.
                check.due_at = Some(now);
            } else {
                check.due_at = self.next_check(erp, &check, now);
                due_checks::end_request(db, tenant_id, &order.order_id, self.read_at)?;
            }

            let BookkeepingProgress::Done(left_for_staff) = progress else {
                return order_check::save(db, tenant_id, &order, &check);
            };
            save_with_wait(db, erp, &order, check, &left_for_staff)
        })
    }

    /// Whether messages were on their way when the sale was requested, and have all ended since.
    /// Their end has made the check due, and this result must not undo that.
    fn was_read_too_early(
        &self,
        db: &mut Db,
        erp: &Connection,
        order: &OrderRow,
        now: Timestamp,
    ) -> Result<bool, DbError> {
        // An ERP that is polled lists the sale as changed.
        if self.backlog != ErpBacklog::Pending || connectors::is_polled(erp) {
            return Ok(false);
        }

        Ok(lifecycle::backlog(db, &erp.tenant_id, order, now)? != ErpBacklog::Pending)
    }

    /// Raises the issues about parcels, and ends those that this read has shown to be over.
    fn store_issues_of_read(
        &self,
        db: &mut Db,
        tenant_id: &TenantId,
        order: &OrderRow,
        parcels: Vec<Issue>,
    ) -> Result<(), DbError> {
        // A sale that was read too early does not prove that an earlier issue is over.
        let ended_codes: &[IssueCode] = if self.facts.is_current {
            &[IssueCode::ParcelNotRecorded]
        } else {
            &[]
        };

        of_erp::update(db, tenant_id, order, |issues| {
            issues.replace(ended_codes, parcels);
            issues.set(IssueCode::ReportInvalid, None);
        })
    }

    /// Advances the bookkeeping of a locked order, and raises and ends its issues.
    fn review(
        &self,
        db: &mut Db,
        tenant_id: &TenantId,
        order: &OrderRow,
        comparison: &Comparison,
        retention: Retention,
    ) -> Result<Review, DbError> {
        let ledger = &stored_ledger::load(db, tenant_id, order)?;
        let capabilities = connectors::capabilities(db, tenant_id)?;
        let has_order_changed = order.version != self.row.version;

        let mut lacks_only_mail = false;
        let progress = match &self.sale {
            None => BookkeepingProgress::COMPLETE,
            Some(_) if has_order_changed => BookkeepingProgress::Waiting,
            Some(sale) => {
                let options =
                    booking_options(self.bookkeeping.as_ref(), ledger, sale, Some(comparison));
                let compared = ComparedOrder {
                    tenant_id,
                    order,
                    ledger,
                    sale,
                    comparison,
                };
                let progress = compared.queue_bookkeeping(db, &options, retention)?;

                // Any dead letter but that of the bookkeeping keeps the bookkeeping waiting.
                lacks_only_mail =
                    progress != BookkeepingProgress::Waiting && compared.lacks_only_mail(&options);
                progress.with_questions(&options, ledger, comparison)
            }
        };

        // The bookkeeping may just have withdrawn the order's only dead letter.
        let has_dead_letter = self.backlog == ErpBacklog::DeadLetter
            && !lacks_only_mail
            && lifecycle::backlog(db, tenant_id, order, self.read_at)? != ErpBacklog::Empty;

        let mut verdict = Verdict::NotChecked;
        let mut is_lost_shipment_new = false;
        of_erp::update(db, tenant_id, order, |issues| {
            let known = issues.open(IssueCode::ShipmentMissing).next().cloned();

            verdict = differences::review(
                issues,
                comparison,
                ledger,
                capabilities,
                has_dead_letter,
                &progress,
            );

            is_lost_shipment_new = issues
                .open(IssueCode::ShipmentMissing)
                .any(|issue| known.as_ref().is_none_or(|known| !known.is(issue)));
        })?;

        if is_lost_shipment_new && capabilities.amends && ledger.state().is_in_erp() {
            warn_warehouse(db, tenant_id, order, ledger)?;
        }

        let is_about_to_change = has_order_changed || progress == BookkeepingProgress::Queued;
        Ok(Review {
            verdict: (!is_about_to_change).then_some(verdict),
            progress,
        })
    }

    /// When to read the sale again, even if the ERP reports no change. `None` means never.
    fn next_check(&self, erp: &Connection, check: &Check, now: Timestamp) -> Option<Timestamp> {
        let unchanged_for = time_since(self.row.updated_at, now);
        let has_problem = check.verdict == Verdict::Differs || self.backlog != ErpBacklog::Empty;

        if !connectors::is_polled(erp) {
            let watch = if has_problem {
                Watch::Problem
            } else if self.expects_shipment() {
                Watch::OpenGoods
            } else {
                Watch::Nothing
            };
            return schedule::wait(watch, unchanged_for).map(|wait| now + wait);
        }

        if has_problem {
            return Some(now + unchanged_for.min(SOON));
        }

        // The daily pass finds what the ERP does not list as a change, such as a deleted sale. It also
        // finds a deleted draft, and a draft can wait until the quarter ends.
        let books = check.comparison.iter().flat_map(|last| &last.books);
        let has_draft = books
            .flat_map(|books| &books.documents)
            .any(|document| !document.posted);
        if unchanged_for < RECENT || has_draft {
            return Some(now + DAILY);
        }

        None
    }

    /// Whether goods have yet to ship, and the sale would show that they have.
    fn expects_shipment(&self) -> bool {
        let ledger = &self.facts.ledger;
        let shows_goods = self
            .sale
            .as_ref()
            .is_some_and(|sale| sale.shipments.is_some() || sale.lines.is_some());
        let is_open = !ledger.has_shipped() && !ledger.balance().is_fully_refunded();

        shows_goods && is_open && ledger.state().is_in_erp()
    }
}

/// Why the check of an order has had no result.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Unchecked {
    /// The ERP has responded, and has not described the sale.
    NotReported,
    /// The ERP's report cannot be used, for this reason.
    Invalid(String),
    /// The request has failed, or the service has.
    Failed,
}

/// Stores that the check which began at `read_at` has had no result. The order has no verdict until
/// its next check, and keeps its figures and the issues about them.
pub(super) fn store_unchecked(
    db: &mut Db,
    tenant_id: &TenantId,
    due: &DueCheck,
    read_at: Timestamp,
    why: &Unchecked,
) -> Result<(), DbError> {
    let order_id = &due.order_id;

    db.transaction(db::LOCK_WAIT, |db| {
        let Some(order) = order::lock(db, tenant_id, order_id)? else {
            return Ok(());
        };
        let now = db.now()?;
        let waiting = due_checks::waiting(db, tenant_id, order_id)?;

        let (wait, failing_since) = if *why == Unchecked::NotReported {
            let unchanged_for = time_since(order.updated_at, now);
            (schedule::wait(Watch::Nothing, unchanged_for), None)
        } else {
            let since = waiting.failing_since.unwrap_or(now);
            let wait = schedule::wait_after_failure(time_since(since, now));
            (Some(wait), Some(since))
        };

        // A message has arrived since the check was taken from the queue.
        let is_due_again = waiting.due_at != due.due_at;
        let due_at = if is_due_again {
            waiting.due_at
        } else {
            wait.map(|wait| now + wait)
        };

        due_checks::postpone(db, tenant_id, order_id, due_at, failing_since)?;
        due_checks::end_request(db, tenant_id, order_id, read_at)?;

        let invalid_report = match why {
            Unchecked::Failed => return Ok(()),
            Unchecked::NotReported => None,
            Unchecked::Invalid(detail) => Some(Issue::new(IssueCode::ReportInvalid).detail(detail)),
        };
        of_erp::update(db, tenant_id, &order, |issues| {
            issues.set(IssueCode::ReportInvalid, invalid_report);
        })
    })
}

/// Zero if the clock was put back.
fn time_since(earlier: Timestamp, now: Timestamp) -> Duration {
    (now - earlier).to_std().unwrap_or_default()
}

/// What has come of comparing a locked order.
struct Review {
    /// `None` if the order has changed since it was loaded, or its sale is about to.
    verdict: Option<Verdict>,
    progress: BookkeepingProgress,
}

/// Stores the check of an order for which the service has nothing more to book, together with what
/// its invoicing waits for. Raises and ends the connection's issue about a missing setting.
fn save_with_wait(
    db: &mut Db,
    erp: &Connection,
    order: &OrderRow,
    mut check: Check,
    left_for_staff: &[Issue],
) -> Result<(), DbError> {
    let tenant_id = &erp.tenant_id;
    let find = |code| left_for_staff.iter().find(|issue| issue.code == code);
    let missing_setting = find(IssueCode::SettingMissing);

    let waited_for = check.invoicing_waits_for.take();
    check.invoicing_waits_for = match missing_setting {
        Some(issue) => Some(issue.subject.clone()),
        None => find(IssueCode::InvoicingIncomplete).map(|_| STAFF.to_owned()),
    };
    let has_wait_changed = waited_for != check.invoicing_waits_for;

    // The sale was read with the settings that the poll began with.
    if check.invoicing_waits_for.is_some() && have_settings_changed(db, erp)? {
        check.due_at = Some(db.now()?);
    }
    order_check::save(db, tenant_id, order, &check)?;

    if let Some(issue) = missing_setting {
        of_connection::raise(db, tenant_id, issue, has_wait_changed)?;
    }
    if has_wait_changed && let Some(subject) = waited_for {
        of_connection::end_unless_awaited(db, tenant_id, &subject)?;
    }
    Ok(())
}

fn have_settings_changed(db: &mut Db, erp: &Connection) -> Result<bool, DbError> {
    let current = connection::find(db, &erp.tenant_id, Destination::Erp)?;
    Ok(current.is_some_and(|now| now.options != erp.options || now.mappings != erp.mappings))
}

/// What the service books of an order. That is nothing if the connection has no `bookkeeping`.
fn booking_options(
    bookkeeping: Option<&(Bookkeeping, RecordingTimes)>,
    ledger: &Ledger,
    sale: &Sale,
    last: Option<&Comparison>,
) -> BookingOptions {
    match bookkeeping {
        Some((settings, recorded)) => bookkeeping::options(*settings, recorded, ledger, sale, last),
        None => BookingOptions::default(),
    }
}

/// The payments of an order that the service sends to the ERP, oldest first.
fn recorded_payments(
    db: &mut Db,
    tenant_id: &TenantId,
    row: &OrderRow,
) -> Result<Vec<RecordedPayment>, DbError> {
    let mut payments = Vec::new();
    for stored in payment::of_order(db, tenant_id, &row.order_id)? {
        let payment: Payment = order::read(&stored.document)?;
        payments.push(RecordedPayment {
            name: stored.reference.unwrap_or(stored.payment_id),
            amount: payment.amount,
        });
    }

    Ok(payments)
}

fn customer_order(row: &OrderRow, ledger: &Ledger, payments: &[RecordedPayment]) -> CustomerOrder {
    let content = ledger.order();
    let name = (content.external_order_number.as_deref())
        .or(content.external_order_id.as_deref())
        .unwrap_or(row.order_id.as_str());

    CustomerOrder::new(&row.reference, name, row.created_at, ledger, payments)
}

/// The sale's unassigned bookings that count for its order. The customer's other orders are loaded
/// only if a booking fits this one, which is rare.
fn attributed_money(
    db: &mut Db,
    tenant_id: &TenantId,
    order: &CustomerOrder,
    sale: &Sale,
) -> Result<Vec<AttributedMoney>, DbError> {
    let Some(money) = &sale.money else {
        return Ok(Vec::new());
    };

    let references: BTreeSet<&String> = money
        .unassigned
        .iter()
        .filter(|booking| order.fits(booking))
        .flat_map(|booking| &booking.other_orders)
        .collect();

    let mut others = Vec::new();
    for reference in references {
        let Some(row) = order::by_reference(db, tenant_id, reference)? else {
            continue;
        };
        let ledger = stored_ledger::load_without_goods(db, tenant_id, &row)?;
        let payments = recorded_payments(db, tenant_id, &row)?;
        others.push(customer_order(&row, &ledger, &payments));
    }

    Ok(attribute(&money.unassigned, order, &others))
}

/// Queues an amendment that changes nothing, for a sale that has lost a shipment. The connector
/// then finds that the goods differ, and puts a warning on the open delivery order. The warehouse
/// does not read the desk, and would ship the goods again.
fn warn_warehouse(
    db: &mut Db,
    tenant_id: &TenantId,
    row: &OrderRow,
    ledger: &Ledger,
) -> Result<(), DbError> {
    let sender = Sender {
        tenant_id,
        client_id: "erp/poll",
        command: lifecycle::REPEAT,
        trace_id: &uuid::Uuid::new_v4().simple().to_string(),
    };
    let amendment = Notice::OrderAmended {
        order: ledger.order(),
        previous: ledger.order(),
        releases_hold: false,
    };

    sender.enqueue(db, row, amendment, ledger)?;
    Ok(())
}
