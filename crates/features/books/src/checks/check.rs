//! Loads our side of a sale, and stores how the two compare.

use std::collections::BTreeSet;
use std::time::Duration;

use connector::erp::bookkeeping::Bookkeeping;
use connector::erp::{Capabilities, Notice, time_zone};
use ledger::Ledger;
use ledger::booking::{BookingOptions, NextBooking, next_booking, withholds_invoice};
use ledger::comparison::{
    AttributedMoney, Comparison, CustomerOrder, RecordedPayment, attribute, compare_without_sale,
};
use ledger::sale::{DocumentStatus, Sale};
use model::payment::Payment;
use order_service::connections::connection::{self, Connection, Destination};
use order_service::connections::connectors;
use order_service::connections::shop::OrderKey;
use order_service::connections::shop::shipped::{self, Claim, ShopShipment};
use order_service::db::{self, Db, DbError, Timestamp};
use order_service::id::TenantId;
use order_service::idempotency::Retention;
use order_service::issues::{self, Issue, IssueCode, IssueList, IssueState, of_connection, of_erp};
use order_service::orders::lifecycle::{self, ErpBacklog, Sender};
use order_service::orders::rows::order::{self, OrderRow};
use order_service::orders::rows::order_check::subject::{self, Subject};
use order_service::orders::rows::order_check::{
    self, Check, Interruption, PAYMENT, STAFF, Verdict,
};
use order_service::orders::rows::payment::{PaymentRow, without_withdrawn};
use order_service::orders::{paid_in_erp, stored_ledger};
use rust_decimal::Decimal;

use super::interruption;
use super::plan::{self, SaleFacts};
use super::schedule::{self, Watch};
use crate::bookkeeping::{self, BookkeepingProgress, ComparedOrder, RecordingTimes};
use crate::causes::Causes;
use crate::differences;
use crate::shipped_from_shop::{self, GRACE, NOT_VALIDATED, Step, Validation};
use crate::statement::erp_side::ErpSide;
use crate::statement::rows::store_erp_side;
use crate::transfer::TransferFacts;

/// What we had stored about a sale, just after reading it.
pub struct Ours {
    /// The order.
    pub row: OrderRow,
    /// The input of the plan.
    pub facts: SaleFacts,
    /// Its last check.
    pub check: Check,
    /// Its issues, including closed ones.
    pub issues: IssueList,
    /// What its shop says about goods that are still open.
    pub claim: Option<Claim>,
    /// When the sale was requested from the ERP.
    pub read_at: Timestamp,
    /// The sale, unless the ERP does not show it.
    pub sale: Option<Sale>,
    /// Where the order's messages stood at that time.
    pub backlog: ErpBacklog,
    /// Whether staff may be editing the sale.
    interruption: Interruption,
    /// What the monthly statement has of the sale.
    erp_side: Option<ErpSide>,
    capabilities: Capabilities,
    /// `None` if the connection leaves all bookkeeping to staff.
    bookkeeping: Option<(Bookkeeping, RecordingTimes)>,
    /// See [`BookingOptions::on_account`].
    on_account: Option<Decimal>,
}

impl Ours {
    /// Loads the order of a sale that was requested at `read_at`. `sale` is `None` if the ERP does
    /// not show it. Returns `None` if no order has this id.
    pub fn load(
        db: &mut Db,
        erp: &Connection,
        order_id: &str,
        sale: Option<&Sale>,
        read_at: Timestamp,
    ) -> Result<Option<Ours>, DbError> {
        db.snapshot(|db| {
            let Some(subject) = subject::find(db, &erp.tenant_id, order_id, read_at)? else {
                return Ok(None);
            };

            Ours::of_order(db, erp, subject, sale, read_at).map(Some)
        })
    }

    fn of_order(
        db: &mut Db,
        erp: &Connection,
        subject: Subject,
        sale: Option<&Sale>,
        read_at: Timestamp,
    ) -> Result<Ours, DbError> {
        let tenant_id = &erp.tenant_id;
        let Subject { row, check, .. } = subject;
        let ledger = stored_ledger::load(db, tenant_id, &row)?;
        let stored_payments = without_withdrawn(subject.payments, &ledger);
        let payments = recorded_payments(&stored_payments)?;
        let erp_side = subject.erp_side.and_then(|side| order::read(&side).ok());
        let last = check.comparison.clone();

        let mut backlog = ErpBacklog::Empty;
        if !subject.is_at_rest {
            backlog = lifecycle::backlog(db, tenant_id, &row, read_at)?;
        }

        let mut issues = Vec::new();
        if subject.has_issues {
            issues = issues::of_order(db, &OrderKey::of_issues(tenant_id, &row))?;
        }

        let mut claim = None;
        if subject.is_imported {
            claim = shipped::claim(db, tenant_id, &row)?;
        }

        // The round of a polled ERP is long, and an operator may have mapped a product or changed an
        // option since it began.
        let mut current_erp = None;
        if connectors::is_polled(erp) {
            current_erp = connection::find(db, tenant_id, Destination::Erp)?;
        }
        let erp = current_erp.as_ref().unwrap_or(erp);

        let settings = Bookkeeping::read(&erp.options);
        let first_payment = stored_payments
            .first()
            .map(|row| order::read::<Payment>(&row.document));
        let on_account = settings.paid_on_account(&ledger, first_payment.transpose()?.as_ref());

        let bookkeeping = if settings.is_off() {
            None
        } else {
            let recorded = RecordingTimes::load(db, tenant_id, &row, &stored_payments)?;
            Some((settings, recorded))
        };

        let mut payouts = Vec::new();
        let mut attributed = Vec::new();
        let mut transfers = None;
        if let Some(sale) = sale {
            let options =
                booking_options(bookkeeping.as_ref(), &ledger, sale, last.as_ref(), read_at);
            payouts = options.payouts;

            if may_have_transfer(erp, &ledger, sale, &issues) {
                transfers = transfer_facts(db, erp, &row)?;
            }

            let mut order = customer_order(&row, &ledger, &payments);
            if transfers.is_some() && ledger.paid().is_zero() {
                order.expect_transfer();
            }
            if let Some(last) = &last {
                order.follow(&last.unassigned);
                if ledger.is_paid_in_erp() {
                    order.keep_transfers(&last.unassigned);
                }
            }
            attributed = attributed_money(db, tenant_id, &order, sale)?;
        }

        // Only a report has to show that it is about this sale, and about its present products.
        let mut erp_reference = None;
        let mut replaced_skus = Vec::new();
        if !connectors::is_polled(erp) {
            erp_reference.clone_from(&row.erp_reference);
            replaced_skus = subject.replaced_skus;
        }

        let capabilities = connectors::capabilities_of(erp);
        let mut interruption = Interruption::default();
        if let Some(sale) = sale
            && capabilities.cancels_to_edit
        {
            interruption = interruption::find(sale, &ledger, &check, read_at);
        }
        let may_be_edited = interruption::remaining(interruption, read_at).is_some();

        let facts = SaleFacts {
            order_id: row.order_id.clone(),
            erp_reference,
            replaced_skus,
            mappings: erp.read_mappings()?,
            ledger,
            erased: row.erased_at.is_some(),
            is_current: backlog != ErpBacklog::Pending && !may_be_edited,
            payments,
            payouts,
            attributed,
            transfers,
            last,
        };

        Ok(Ours {
            issues: IssueList(issues),
            claim,
            row,
            facts,
            check,
            read_at,
            sale: sale.cloned(),
            backlog,
            interruption,
            erp_side,
            capabilities,
            bookkeeping,
            on_account,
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
        if self.interruption != self.check.interruption {
            return false;
        }

        let mut issues = self.issues.clone();
        plan::update_issues(&mut issues, Vec::new(), &self.facts);

        if self.concerns_shipment_from_shop() {
            return false;
        }

        let mut verdict = Verdict::NotChecked;
        if let Some(comparison) = comparison {
            if Some(comparison) != self.check.comparison.as_ref() {
                return false;
            }
            if self
                .changed_erp_side(comparison, self.erp_side.as_ref())
                .is_some()
            {
                return false;
            }
            let Some(progress) = self.resting_bookkeeping(comparison) else {
                return false;
            };

            let (ledger, erp) = (&self.facts.ledger, self.capabilities);
            let causes = self.causes(comparison);
            verdict = differences::review(
                &mut issues,
                comparison,
                ledger,
                &causes,
                erp,
                false,
                &progress,
            );
        }

        verdict == self.check.verdict && as_raised(issues) == as_raised(self.issues.clone())
    }

    /// What has been decided about goods that have left from the shop, unless they're left to staff.
    fn shipment_from_shop(&self) -> Option<ShopShipment> {
        let decision = self.claim.as_ref()?.decision;
        decision.filter(|decision| *decision != ShopShipment::LeftToStaff)
    }

    /// Whether there may be a delivery to validate, or an issue about that to end.
    fn concerns_shipment_from_shop(&self) -> bool {
        let mut issues = self.issues.0.iter();
        self.shipment_from_shop().is_some() || issues.any(|(issue, _)| issue.code == NOT_VALIDATED)
    }

    /// Whether the shop has called the order shipped for so long that the ERP should have followed.
    pub(super) fn is_claim_overdue(&self) -> bool {
        let claim = self.claim.as_ref();
        claim.is_some_and(|claim| schedule::time_since(claim.changed_at, self.read_at) >= GRACE)
    }

    /// Has the delivery of an order validated if it has shipped from the shop, and raises or ends
    /// the issue that asks staff to do that.
    fn follow_shop(&self, db: &mut Db, compared: ComparedOrder<'_>) -> Result<(), DbError> {
        let mut step = Step::Nothing;
        if let Some(shipment) = self.shipment_from_shop() {
            step = shipped_from_shop::next_step(
                shipment,
                compared.ledger,
                compared.sale,
                compared.comparison,
                &self.issues,
                self.capabilities,
            );
        }

        let reason = match step {
            Step::Nothing => None,
            Step::AwaitStaff => self
                .is_claim_overdue()
                .then(|| "this kind of ERP can't be told".to_owned()),
            Step::AskStaff(reason) => Some(reason.to_owned()),
            Step::Validate => match shipped_from_shop::request(db, compared)? {
                Validation::Pending => return Ok(()),
                Validation::Failed(reason) => Some(reason),
            },
        };

        of_erp::update(db, compared.tenant_id, compared.order, |issues| {
            issues.set(
                NOT_VALIDATED,
                reason.as_deref().map(shipped_from_shop::issue),
            );
        })
    }

    /// What the monthly statement should have of the sale, unless that is the `stored` side. A date
    /// or an account can change while the comparison stays the same.
    fn changed_erp_side(
        &self,
        comparison: &Comparison,
        stored: Option<&ErpSide>,
    ) -> Option<ErpSide> {
        let minor_digits = self.facts.ledger.order().minor_digits();
        let side = ErpSide::of(self.sale.as_ref(), comparison, stored, minor_digits);
        let side = side.without_placeholders(self.read_at);
        (stored != Some(&side)).then_some(side)
    }

    fn causes(&self, comparison: &Comparison) -> Causes {
        match &self.sale {
            Some(sale) => Causes::find(sale, &self.facts, comparison, &self.issues),
            None => Causes::default(),
        }
    }

    /// What is left for staff, if the service has nothing to book and no message to wait for. An
    /// unchanged comparison does not prove that: a payment that staff have entered again changes no
    /// sum, but has to be matched.
    fn resting_bookkeeping(&self, comparison: &Comparison) -> Option<BookkeepingProgress> {
        if self.backlog != ErpBacklog::Empty {
            return None;
        }
        let Some(sale) = &self.sale else {
            return Some(BookkeepingProgress::COMPLETE);
        };

        let ledger = &self.facts.ledger;
        let options = self.booking_options(ledger, sale, comparison);
        let left_for_staff = match next_booking(ledger, sale, &options) {
            NextBooking::Book(_) => return None,
            NextBooking::Stop(obstacles) => bookkeeping::issues(&obstacles, ledger, sale),
            NextBooking::Done => Vec::new(),
        };

        // The issue of a missing setting is the connection's, and so is not among ours.
        let awaited = self.awaited_by_invoicing(&left_for_staff);
        if self.check.waits_for_setting() || awaited != self.check.invoicing_waits_for {
            return None;
        }

        Some(BookkeepingProgress::Done(left_for_staff).with_questions(&options, ledger, comparison))
    }

    /// Stores the issues that the plan has `raised`, and the comparison if there is one. Queues the
    /// messages that the comparison calls for.
    ///
    /// Returns the verdict, or `None` if something is changing, so that the check is to be repeated.
    pub fn store(
        &self,
        db: &mut Db,
        erp: &Connection,
        raised: Vec<Issue>,
        comparison: Option<Comparison>,
        retention: Retention,
    ) -> Result<Option<Verdict>, DbError> {
        let tenant_id = &erp.tenant_id;

        db.transaction(db::LOCK_WAIT, |db| {
            let Some(order) = order::lock(db, tenant_id, &self.row.order_id)? else {
                return Ok(None);
            };
            let (mut check, erp_side) =
                order_check::with_erp_side::<ErpSide>(db, tenant_id, &order.order_id)?;

            // Another process has read the sale after us, and has stored a newer result.
            if let Some(checked_at) = check.checked_at
                && self.read_at < checked_at
                && checked_at <= db.now()?
            {
                return Ok(Some(check.verdict));
            }

            of_erp::update(db, tenant_id, &order, |issues| {
                plan::update_issues(issues, raised, &self.facts);
            })?;

            let mut progress = BookkeepingProgress::Waiting;
            let mut verdict = (order.version == self.row.version).then_some(Verdict::NotChecked);
            if let Some(comparison) = comparison {
                Review { verdict, progress } =
                    self.review(db, tenant_id, &order, &comparison, retention)?;
                if let Some(side) = self.changed_erp_side(&comparison, erp_side.as_ref()) {
                    store_erp_side(db, tenant_id, &order, &side)?;
                }
                check.comparison = Some(comparison);
                check.checked_at = Some(self.read_at);
            }
            check.verdict = verdict.unwrap_or(Verdict::NotChecked);
            check.interruption = self.interruption;

            let BookkeepingProgress::Done(left_for_staff) = progress else {
                order_check::save(db, tenant_id, &order, &check)?;
                return Ok(verdict);
            };
            let awaited = self.awaited_by_invoicing(&left_for_staff);
            save_with_wait(db, tenant_id, &order, &mut check, awaited, &left_for_staff)?;

            // The sale was read with the settings that the round began with.
            if check.invoicing_waits_for.is_some() && have_settings_changed(db, erp)? {
                return Ok(None);
            }
            Ok(verdict)
        })
    }

    /// What the service books of the order, given the comparison with this very sale.
    fn booking_options(
        &self,
        ledger: &Ledger,
        sale: &Sale,
        compared: &Comparison,
    ) -> BookingOptions {
        let mut not_booked = compared.not_booked_yet.iter();
        let lists_payment = not_booked.any(|money| money.amount > Decimal::ZERO);

        // A longer wait would end an issue that an operator has closed, and raise it again later.
        let has_closed_issue = self.issues.0.iter().any(|(issue, state)| {
            issue.code == IssueCode::InvoiceNotSent && *state != IssueState::Open
        });

        let bookkeeping = self.bookkeeping.as_ref();
        BookingOptions {
            on_account: self.on_account,
            has_unbooked_payment: lists_payment && !has_closed_issue,
            ..booking_options(bookkeeping, ledger, sale, Some(compared), self.read_at)
        }
    }

    /// Whether the order's invoice isn't sent until the ERP shows it as paid.
    fn withholds_invoice(&self) -> bool {
        let (Some(sale), Some((settings, _))) = (&self.sale, &self.bookkeeping) else {
            return false;
        };

        let options = BookingOptions {
            sends_documents: settings.send_invoices,
            on_account: self.on_account,
            ..BookingOptions::default()
        };
        withholds_invoice(&self.facts.ledger, sale, &options)
    }

    /// See [`Check::invoicing_waits_for`].
    fn awaited_by_invoicing(&self, left_for_staff: &[Issue]) -> Option<String> {
        let find = |code| left_for_staff.iter().find(|issue| issue.code == code);

        if let Some(issue) = find(IssueCode::SettingMissing) {
            return Some(issue.subject.clone());
        }
        if find(IssueCode::InvoicingIncomplete).is_some() {
            return Some(STAFF.to_owned());
        }
        self.withholds_invoice().then(|| PAYMENT.to_owned())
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
        let capabilities = self.capabilities;
        let has_order_changed = order.version != self.row.version;

        let mut lacks_only_mail = false;
        let progress = match &self.sale {
            None => BookkeepingProgress::COMPLETE,
            Some(_) if has_order_changed => BookkeepingProgress::Waiting,
            Some(sale) => {
                let options = self.booking_options(ledger, sale, comparison);
                let compared = ComparedOrder {
                    tenant_id,
                    order,
                    ledger,
                    sale,
                    comparison,
                };
                if self.concerns_shipment_from_shop() {
                    self.follow_shop(db, compared)?;
                }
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
                &self.causes(comparison),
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

    /// How long after this read the sale is read again, if nothing makes its check due earlier. `None`
    /// means never. `verdict` is the result of [`Ours::store`].
    pub(super) fn wait(&self, erp: &Connection, verdict: Option<Verdict>) -> Option<Duration> {
        let Some(verdict) = verdict else {
            return Some(Duration::ZERO);
        };

        let unchanged_for = schedule::time_since(self.row.updated_at, self.read_at);
        interruption::remaining(self.interruption, self.read_at)
            .or_else(|| schedule::wait(erp, self.watch(erp, verdict), unchanged_for))
    }

    fn watch(&self, erp: &Connection, verdict: Verdict) -> Watch {
        if verdict == Verdict::Differs || self.backlog != ErpBacklog::Empty {
            return Watch::Problem;
        }
        let Some(sale) = &self.sale else {
            return Watch::Settled;
        };

        let ledger = &self.facts.ledger;
        let is_open = ledger.state().is_in_erp()
            && !ledger.has_shipped()
            && !ledger.balance().is_fully_refunded();
        let shows_goods = sale.shipments.is_some() || sale.lines.is_some();

        let mut documents = sale.books.iter().flat_map(|books| &books.documents);
        let has_draft = documents.any(|document| document.status == DocumentStatus::Draft);

        let mut issues = self.issues.0.iter();
        let has_open_issue = issues.any(|(_, state)| *state == IssueState::Open);

        // Routine checks end before a withheld invoice is due for its issue.
        let mut issues = self.issues.0.iter();
        let is_reported = issues.any(|(issue, _)| issue.code == IssueCode::InvoiceNotSent);
        let has_waiting_invoice = self.withholds_invoice() && !is_reported;

        if is_open && shows_goods && !connectors::is_polled(erp) {
            Watch::OpenGoods
        } else if has_draft || has_waiting_invoice {
            Watch::Document
        } else if is_open || has_open_issue {
            Watch::Open
        } else {
            Watch::Settled
        }
    }
}

/// The issues without the ERP's number of the order, which they get when they are stored.
fn as_raised(IssueList(issues): IssueList) -> Vec<(Issue, IssueState)> {
    issues
        .into_iter()
        .map(|(issue, state)| (issue.erp_reference(None), state))
        .collect()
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
    tenant_id: &TenantId,
    order: &OrderRow,
    check: &mut Check,
    awaited: Option<String>,
    left_for_staff: &[Issue],
) -> Result<(), DbError> {
    let waited_for = check.invoicing_waits_for.take();
    check.invoicing_waits_for = awaited;
    let has_wait_changed = waited_for != check.invoicing_waits_for;
    order_check::save(db, tenant_id, order, check)?;

    let mut issues = left_for_staff.iter();
    let missing_setting = issues.find(|issue| issue.code == IssueCode::SettingMissing);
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
    now: Timestamp,
) -> BookingOptions {
    let Some((settings, recorded)) = bookkeeping else {
        return BookingOptions::default();
    };

    BookingOptions {
        today: Some(now.date()),
        ..bookkeeping::options(settings, recorded, ledger, sale, last)
    }
}

/// Whether the sale has money that could be the payment which its order waits for.
fn may_have_transfer(
    erp: &Connection,
    ledger: &Ledger,
    sale: &Sale,
    issues: &[(Issue, IssueState)],
) -> bool {
    let mut money = sale.money.iter();
    let has_money = money.any(|money| !money.bookings.is_empty() || !money.unassigned.is_empty());

    // Such money is the shop's payment, which closing that issue records.
    let mut issues = issues.iter();
    let is_left_to_operator = issues.any(|(issue, _)| issue.code.is_unrecorded_payment());

    // Any other ERP releases its goods only with the message of a payment, which isn't sent.
    has_money
        && ledger.awaited_in_erp().is_some()
        && !is_left_to_operator
        && connectors::capabilities_of(erp).can_stop_goods()
}

/// `None` if the order's shop can't be told of a transfer.
fn transfer_facts(
    db: &mut Db,
    erp: &Connection,
    order: &OrderRow,
) -> Result<Option<TransferFacts>, DbError> {
    let shop = paid_in_erp::writable_shop(db, &erp.tenant_id, order)?;

    Ok(shop.map(|shop| TransferFacts {
        zone: time_zone::of_options(&erp.options).unwrap_or_default(),
        imported_at: order.created_at,
        upgraded_at: shop.upgraded_at,
    }))
}

/// The payments of an order that the service sends to the ERP, oldest first.
fn recorded_payments(rows: &[PaymentRow]) -> Result<Vec<RecordedPayment>, DbError> {
    let mut payments = Vec::new();
    for stored in rows {
        let payment: Payment = order::read(&stored.document)?;
        payments.push(RecordedPayment {
            name: stored
                .reference
                .as_ref()
                .unwrap_or(&stored.payment_id)
                .clone(),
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
        let rows = stored_ledger::standing_payments(db, tenant_id, &row.order_id, &ledger)?;
        let payments = recorded_payments(&rows)?;

        let mut other = customer_order(&row, &ledger, &payments);
        if ledger.is_paid_in_erp() {
            let last = order_check::of_order(db, tenant_id, &row.order_id)?.comparison;
            other.keep_transfers(&last.map_or_default(|last| last.unassigned));
        } else if ledger.awaited_in_erp().is_some() {
            other.expect_transfer();
        }
        others.push(other);
    }

    Ok(attribute(
        &money.unassigned,
        &money.bookings,
        order,
        &others,
    ))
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
        client_id: super::CLIENT,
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
