//! Decides when the ERP is asked to do an order's bookkeeping: its invoices, credit notes and
//! payouts.
//!
//! The trigger is the comparison with the ERP, and not an event of the order. The poll asks
//! [`next_booking`] about the sale that it has just compared. If a step is missing, one message
//! lets the connector book it, and all that follows. So the service follows what staff do in the
//! ERP in the same way as what happens in the shop.

use connector::erp::bookkeeping::{Bookkeeping, BookkeepingRequest};
use connector::erp::{Content, MessageType, Notice};
use diesel::prelude::*;
use ledger::booking::{Booking, BookingOptions, NextBooking, Obstacle, next_booking};
use ledger::comparison::Comparison;
use ledger::sale::{DocumentOrigin, ErpId, MoneyOrigin, Sale, SplitAccounts, payout_name};
use ledger::{DocumentKind, Ledger};
use model::json;
use model::refund::ReturnedVia;
use order_service::db::schema::outbox;
use order_service::db::{Db, DbError, Timestamp};
use order_service::id::TenantId;
use order_service::idempotency::{Retention, operation};
use order_service::issues::{Issue, IssueCode};
use order_service::on_db;
use order_service::orders::decision;
use order_service::orders::lifecycle::Sender;
use order_service::orders::money_issues::{self, format_money};
use order_service::orders::progress;
use order_service::orders::rows::order::OrderRow;
use order_service::orders::rows::payment::PaymentRow;
use order_service::orders::rows::{refund, shipment};
use order_service::outbox::{Kind, State, withdraw_dead_letters};
use rust_decimal::Decimal;

use super::advice::and_list;
use super::digest_input::{self, digest};
use super::tax_issues;

/// The kind of the message that carries a [`BookkeepingRequest`].
const BOOKKEEPING: Kind = Kind::Erp(MessageType::BookkeepingDue);

/// The command name of that message's operation. Like every command name, it never changes.
const COMMAND: &str = "orders.settle";

/// When the service recorded an order and its refunds.
///
/// A bookkeeping option covers only what was recorded after the option was switched on. If
/// invoicing is switched on in March, an order that shipped in February stays with staff.
#[derive(Clone, Debug)]
pub struct RecordingTimes {
    /// The time that counts for the order's invoice: that of its last shipment of ordered goods,
    /// else that of its first payment, else that of the order itself.
    pub order_at: Timestamp,
    /// The order's refunds.
    pub refunds: Vec<RecordedRefund>,
}

/// A refund in [`RecordingTimes`].
#[derive(Clone, Debug)]
pub struct RecordedRefund {
    /// Our id of the refund.
    pub id: String,
    /// When the refund was recorded.
    pub at: Timestamp,
    /// Whether the shop made the refund. If an operator returned the money in another way, it did
    /// not leave the payment's journal, so the service books no payout.
    pub is_of_shop: bool,
}

impl RecordingTimes {
    /// Loads when the order and its refunds were recorded. `payments` are those of the order.
    pub fn load(
        db: &mut Db,
        tenant_id: &TenantId,
        order: &OrderRow,
        payments: &[PaymentRow],
    ) -> Result<RecordingTimes, DbError> {
        let shipped_at = RecordingTimes::shipped_at(db, tenant_id, order)?;
        let first_payment = payments.iter().min_by_key(|payment| payment.created_at);
        let paid_at = first_payment.map(|payment| payment.created_at);

        let mut refunds = Vec::new();
        for refund in refund::of_order(db, tenant_id, &order.order_id)? {
            // The desk gives a refund no external id, and records neither orders nor first
            // payments. So any of these three facts shows that the refund came from the shop.
            let has_external_id = refund.external_refund_id.is_some();
            let is_from_client_of_order = refund.client_id == order.client_id;
            let is_from_client_of_payment =
                first_payment.is_some_and(|payment| payment.client_id == refund.client_id);

            refunds.push(RecordedRefund {
                id: refund.refund_id,
                at: refund.created_at,
                is_of_shop: has_external_id || is_from_client_of_order || is_from_client_of_payment,
            });
        }

        Ok(RecordingTimes {
            order_at: shipped_at.or(paid_at).unwrap_or(order.created_at),
            refunds,
        })
    }

    /// When the order's last shipment of ordered goods was recorded. `None` if nothing has shipped.
    fn shipped_at(
        db: &mut Db,
        tenant_id: &TenantId,
        order: &OrderRow,
    ) -> Result<Option<Timestamp>, DbError> {
        let rows = shipment::of_orders(db, tenant_id, &[&order.order_id])?;
        let shipments = shipment::read(&rows)?;

        // A shipment that only replaces lost or broken goods lists no items, and does not count.
        let last_with_items = rows
            .iter()
            .zip(shipments)
            .filter(|(_, shipment)| !shipment.items.is_empty())
            .map(|(row, _)| row.created_at)
            .max();

        // If the order's lines have no ids, no shipment lists items. The first one counts then.
        let first = rows.iter().map(|row| row.created_at).min();
        Ok(last_with_items.or(first))
    }
}

/// Which of an order's bookings the service is responsible for now. This function has no I/O and no
/// clock.
///
/// `last` is the order's newest comparison. Before a step is booked, that must be the comparison
/// with this very `sale`, because it says whether a posted invoice has vanished.
#[must_use]
pub fn options(
    bookkeeping: &Bookkeeping,
    recorded: &RecordingTimes,
    ledger: &Ledger,
    sale: &Sale,
    last: Option<&Comparison>,
) -> BookingOptions {
    let is_invoiced = has_posted_invoice(sale);
    let is_invoice_due = bookkeeping.is_invoice_due(ledger);

    // An invoice that staff have posted before it was due still has to be matched with the payment.
    let is_invoiced_and_has_payment = is_invoiced && !ledger.paid().is_zero();

    // The customer has the invoice that the ERP has lost, and must not get a second one.
    let has_lost_invoice = last.is_some_and(|last| !last.lost_invoices.is_empty());

    // The answer about an unclear refund can change its credit note, and can make more goods ship.
    let awaits_answer = ledger.has_unclear_refund();

    let invoices = bookkeeping.invoices_at(recorded.order_at)
        && !awaits_answer
        && (is_invoice_due || is_invoiced_and_has_payment)
        && !has_lost_invoice;

    // A credit note needs a posted invoice, and a payout needs a payment that the service has
    // booked.
    let has_booked_payment = has_booked_payment(sale, last);
    let mut credit_notes = Vec::new();
    let mut payouts = Vec::new();
    for refund in &recorded.refunds {
        if is_invoiced && !awaits_answer && bookkeeping.invoices_at(refund.at) {
            credit_notes.push(refund.id.clone());
        }
        if has_booked_payment && refund.is_of_shop && bookkeeping.pays_out_at(refund.at) {
            payouts.push(refund.id.clone());
        }
    }

    BookingOptions {
        invoices,
        is_invoice_due,
        // Only the connector knows this. It never decides whether a step is missing, because the
        // draft that gets a rounding line is posted next.
        adds_rounding: false,
        matches: invoices || !credit_notes.is_empty() || !payouts.is_empty(),
        credit_notes,
        payouts,
        // The sale itself says which documents the service has posted since this was switched on.
        sends_documents: bookkeeping.send_invoices,
        on_account: None,
        has_unbooked_payment: false,
        today: None,
    }
}

fn has_posted_invoice(sale: &Sale) -> bool {
    let mut documents = sale.books.iter().flat_map(|books| &books.documents);
    documents.any(|document| document.kind == DocumentKind::Invoice && document.is_posted())
}

/// Whether the service has booked a payment of the order, even if the ERP no longer has it.
fn has_booked_payment(sale: &Sale, last: Option<&Comparison>) -> bool {
    has_our_payment(sale) || last.is_some_and(|last| !last.payments.is_empty())
}

/// Whether the sale shows a payment that the service has booked, even as cancelled.
fn has_our_payment(sale: &Sale) -> bool {
    let mut bookings = sale.money.iter().flat_map(|money| &money.bookings);
    bookings.any(|booking| matches!(booking.origin, MoneyOrigin::Payment { .. }))
}

/// The message that asks the ERP for the missing `step`, and for all that follows it. Two requests
/// are equal only if neither the step nor a figure has changed between them.
#[must_use]
pub fn request(
    options: &BookingOptions,
    step: &Booking,
    sale: &Sale,
    comparison: &Comparison,
) -> BookkeepingRequest {
    let figures = digest_input::of_request(step, sale, comparison);

    BookkeepingRequest {
        invoices: options.invoices,
        credit_notes: options.credit_notes.clone(),
        payouts: options.payouts.clone(),
        sends_documents: options.sends_documents,
        on_account: options.on_account,
        figures: digest(&figures),
    }
}

/// The issues that tell staff what the service has left to them: at most one about the documents,
/// one about the payouts, and one about the mails.
#[must_use]
pub fn issues(obstacles: &[Obstacle], ledger: &Ledger, sale: &Sale) -> Vec<Issue> {
    let mut issues = Vec::new();
    let mut stopped_payouts = Vec::new();
    let mut stopped_amount = Decimal::ZERO;
    let mut about_payouts = Vec::new();
    let mut unsent_numbers = Vec::new();
    let mut about_mails = Vec::new();

    for obstacle in obstacles {
        let advice = advice(obstacle, ledger, sale);
        match obstacle {
            Obstacle::PossiblyPaidOut {
                refund_id, amount, ..
            }
            | Obstacle::NoJournalCovers { refund_id, amount }
            | Obstacle::PaidOutInWrongJournal { refund_id, amount } => {
                stopped_payouts.push(format!("{refund_id} {}", amount.normalize()));
                stopped_amount += *amount;
                about_payouts.push((advice, choices(obstacle)));
            }
            Obstacle::UnexplainedPayouts { amount, .. } => {
                stopped_payouts.push(amount.normalize().to_string());
                stopped_amount += *amount;
                about_payouts.push((advice, choices(obstacle)));
            }
            Obstacle::ReturnUnknown { refund_id, amount } => {
                issues.extend(ask_how_returned(refund_id, *amount, ledger));
            }
            Obstacle::Unproven { kind, flaw } => {
                issues.push(tax_issues::issue_of_flaw(*kind, flaw, ledger));
            }
            Obstacle::SplitAccounts(_) => {
                let issue = Issue::new(IssueCode::InvoicingIncomplete);
                issues.push(issue.subject("receivable-accounts").detail(&advice));
            }
            Obstacle::DraftInvoice
            | Obstacle::PartlyInvoiced
            | Obstacle::NotInvoiced
            | Obstacle::DraftCreditNote => {
                issues.push(Issue::new(IssueCode::InvoicingIncomplete).detail(&advice));
            }
            Obstacle::NoEmailAddress { number }
            | Obstacle::OnlyPrinted { number }
            | Obstacle::MailFailed { number }
            | Obstacle::PaymentNotBooked { number }
            | Obstacle::CreditedBeforeSent { number } => {
                unsent_numbers.push(number.as_str());
                if !about_mails.contains(&advice) {
                    about_mails.push(advice);
                }
            }
        }
    }

    // The payouts are the subject, so closing the issue does not hide a later one. The detail names
    // the first payout, and moves on to the next when staff have dealt with that one.
    if let Some((advice, choices)) = about_payouts.first() {
        let subject = digest(&stopped_payouts.join("\n"));
        let issue = decision::issue_about_amount(IssueCode::PayoutStopped, stopped_amount, ledger);
        issues.push(issue.subject(&subject).detail(advice).choices(choices));
    }

    if !about_mails.is_empty() {
        let advice = about_mails.join(" ");
        issues.push(issue_of_unsent(&unsent_numbers.join(", "), &advice));
    }

    issues
}

/// The documents with these `numbers` are the subject, so closing the issue hides no later one.
fn issue_of_unsent(numbers: &str, advice: &str) -> Issue {
    Issue::new(IssueCode::InvoiceNotSent)
        .subject(&digest(numbers))
        .value(numbers)
        .detail(advice)
}

/// The question how `amount` of a refund went back to the customer.
fn ask_how_returned(refund_id: &str, amount: Decimal, ledger: &Ledger) -> Option<Issue> {
    let refund = ledger.refund(refund_id)?;
    money_issues::about_refund(IssueCode::RefundReturnUnknown, refund, amount, ledger)
}

/// Says what an obstacle is, and what staff are to do about it.
fn advice(obstacle: &Obstacle, ledger: &Ledger, sale: &Sale) -> String {
    let advice = match obstacle {
        Obstacle::DraftInvoice => {
            "Someone created this invoice by hand or reset it to draft. Correct it in the ERP, \
             then post it."
        }
        Obstacle::PartlyInvoiced if credits_deleted_refund(ledger, sale) => {
            "A refund was deleted in the shop after its credit note was posted. Reverse that \
             credit note in the ERP."
        }
        Obstacle::PartlyInvoiced => {
            "The order is no longer invoiced in full. Invoice the remainder in the ERP."
        }
        Obstacle::NotInvoiced if has_unlinked_invoice(sale) => {
            "The order has shipped, and someone has created an invoice for it that isn't linked to \
             the sales order. Don't create another one. Choose Done."
        }
        Obstacle::NotInvoiced => {
            "The order has shipped but hasn't been invoiced. Check the delivered quantities in the \
             ERP, then invoice the sales order."
        }
        Obstacle::DraftCreditNote if ledger.balance().is_below_credits() => {
            "The order total was reduced to less than its refunds, so the service can't verify the \
             draft credit notes. Check their tax, then post them."
        }
        // This issue is raised only if the books agree with that draft, so the draft is needed.
        Obstacle::DraftCreditNote => {
            "Someone created a credit note by hand or reset one to draft, and it hasn't been \
             posted. Post it in the ERP."
        }
        Obstacle::NoEmailAddress { .. } => {
            "The customer has no valid email address in the ERP. Enter one there and choose Check \
             again, or send a printed copy and choose Done."
        }
        Obstacle::OnlyPrinted { .. } => {
            "Someone generated the PDF in the ERP without emailing it. Send it from there and \
             choose Check again, or choose Done if the customer already has it."
        }
        Obstacle::MailFailed { number } => return advice_on_failed_mail(number, ledger, sale),
        Obstacle::PaymentNotBooked { .. } => {
            "The ERP doesn't show that invoice as paid, so its email would ask for the money \
             again. Once the money is on your statement, book and match it, and the service sends \
             the invoice. If the customer buys on account, ask your administrator to list this \
             payment method as on account."
        }
        Obstacle::CreditedBeforeSent { .. } => {
            "That invoice is credited in full, but the ERP's email would still ask for payment. If \
             the customer needs the invoice and its credit notes, send the invoice from the ERP \
             without the payment request. Otherwise, choose Done."
        }
        Obstacle::PossiblyPaidOut {
            amount, bookings, ..
        } => {
            return format!(
                "The customer was refunded {}, which may already be booked as {}. Is that entry \
                 for this refund?",
                format_money(*amount, ledger),
                bookings.join(", "),
            );
        }
        Obstacle::UnexplainedPayouts { amount, bookings } => {
            let numbers = and_list(bookings);
            let payments = match bookings.len() {
                0 => "an outgoing payment".to_owned(),
                1 => format!("outgoing payment {numbers}"),
                _ => format!("outgoing payments {numbers}"),
            };
            return format!(
                "The service can't match {payments} to a refund, so it has stopped booking this \
                 order's payouts. Correct any payment that's wrong. {}",
                pay_out_by_hand(None, *amount, ledger, sale),
            );
        }
        Obstacle::SplitAccounts(SplitAccounts {
            debit,
            credit,
            amount,
        }) => {
            return format!(
                "The order's money is booked, but can't be matched, because its entries are on \
                 different receivable accounts. Don't book it again. Post a journal entry for the \
                 customer that debits '{debit}' and credits '{credit}' with {}, and give it the \
                 reference '{}'. The service then matches them.",
                format_money(*amount, ledger),
                sale.number.as_deref().unwrap_or(&sale.reference),
            );
        }
        // The issues of these have texts of their own.
        Obstacle::ReturnUnknown { .. } | Obstacle::Unproven { .. } => "",
        Obstacle::NoJournalCovers { refund_id, amount } => {
            let cause = if has_our_payment(sale) {
                "The refund exceeds what's left of the order's payment in its journal."
            } else {
                "Someone replaced the payment that the service booked, so you also need to book \
                 the payout by hand."
            };
            let next_step = pay_out_by_hand(Some(refund_id), *amount, ledger, sale);
            return format!("{cause} {next_step}");
        }
        Obstacle::PaidOutInWrongJournal { refund_id, amount } => {
            let next_step = pay_out_by_hand(Some(refund_id), *amount, ledger, sale);
            return format!(
                "The refund was paid by bank transfer but booked in the original payment's \
                 journal. Cancel or reverse that entry. If the ERP already has the bank payout, \
                 skip the next step. {next_step}"
            );
        }
    };

    advice.to_owned()
}

/// A customer's contact in the ERP can keep an address that has since been corrected in the shop.
fn advice_on_failed_mail(number: &str, ledger: &Ledger, sale: &Sale) -> String {
    let mut documents = sale.books.iter().flat_map(|books| &books.documents);
    let document = documents.find(|document| document.number.as_deref() == Some(number));
    let in_erp = document.and_then(|document| document.details.failed_address.as_deref());
    let customer = ledger.order().customer.as_ref();
    let in_shop = customer.and_then(|customer| customer.email.as_deref());

    match (in_erp, in_shop.map(str::trim)) {
        (Some(in_erp), Some(in_shop)) if !in_erp.eq_ignore_ascii_case(in_shop) => format!(
            "The email failed or bounced. The ERP sends it to {in_erp}, but the order has \
             {in_shop}. Correct the address on the document's contact in the ERP, resend it from \
             there, then choose Check again."
        ),
        _ => format!(
            "The email failed or bounced. The document's log in the ERP shows why. Resend it from \
             there, then choose Check again.{}",
            in_erp.map_or_default(|to| format!(" It goes to {to}."))
        ),
    }
}

/// The answers to the question with which the advice for an obstacle ends, if it has one.
fn choices(obstacle: &Obstacle) -> &'static [(&'static str, &'static str)] {
    if !matches!(obstacle, Obstacle::PossiblyPaidOut { .. }) {
        return &[];
    }

    &[
        ("Yes", "set that entry's memo to the sales order number"),
        (
            "No",
            "match it with the document that it belongs to, so that the service can book the \
             refund",
        ),
    ]
}

/// Whether the posted credit note of a refund that the shop has deleted still stands.
fn credits_deleted_refund(ledger: &Ledger, sale: &Sale) -> bool {
    let documents = sale.books.iter().flat_map(|books| &books.documents);

    let mut sum = Decimal::ZERO;
    for document in documents.filter(|document| document.is_posted()) {
        let concerns_deleted_refund = match &document.origin {
            DocumentOrigin::Refund { refund_id, .. } => ledger.refund(refund_id).is_none(),
            DocumentOrigin::ReversedCredit => true,
            _ => false,
        };
        if concerns_deleted_refund {
            sum += document.signed_total();
        }
    }

    sum < Decimal::ZERO
}

fn has_unlinked_invoice(sale: &Sale) -> bool {
    let books = sale.books.as_ref();
    books.is_some_and(|books| books.has_unlinked_invoice)
}

/// Tells staff how to book a payout so that the service recognises it. A payout without a
/// `refund_id` names only the sale.
fn pay_out_by_hand(
    refund_id: Option<&str>,
    amount: Decimal,
    ledger: &Ledger,
    sale: &Sale,
) -> String {
    // A receiver need not report a number, and then knows the sales order by its reference.
    let number = sale.number.as_deref().unwrap_or(&sale.reference);
    let name = refund_id.and_then(|id| ledger.refund(id)).map(payout_name);
    let memo = format!("{number} {}", name.unwrap_or_default());

    format!(
        "Book an outgoing payment of {} to the customer in the journal it was paid from, with the \
         memo '{}'.",
        format_money(amount, ledger),
        memo.trim(),
    )
}

/// The issue of a step that is still missing, although the ERP has been asked for it with the same
/// figures. An operator may have given that request up, or staff may have undone the step.
#[must_use]
pub fn issue_of_missing_step(step: &Booking, ledger: &Ledger, sale: &Sale) -> Issue {
    let (code, advice) = match step {
        Booking::CreateInvoice => (
            IssueCode::InvoicingIncomplete,
            "Invoice the sales order in the ERP.".to_owned(),
        ),
        Booking::ApplySettings { .. } => (
            IssueCode::InvoicingIncomplete,
            "Set the draft invoice's taxes and accounts to match the connection's settings, then \
             post it."
                .to_owned(),
        ),
        Booking::AddRounding { .. } | Booking::Post { .. } => (
            IssueCode::InvoicingIncomplete,
            "Post the draft invoice or credit note in the ERP.".to_owned(),
        ),
        Booking::Match(_) => (
            IssueCode::InvoicingIncomplete,
            "Match the order's open invoices, credit notes and payments in the ERP.".to_owned(),
        ),
        Booking::PayOut(payout) => (
            IssueCode::PayoutStopped,
            pay_out_by_hand(Some(&payout.refund_id), payout.amount, ledger, sale),
        ),
        Booking::Send { .. } => (
            IssueCode::InvoiceNotSent,
            "Send it from the ERP.".to_owned(),
        ),
    };

    let task = match step {
        Booking::CreateInvoice => "create the invoice",
        Booking::ApplySettings { .. } => "correct the draft invoice",
        Booking::AddRounding { .. } | Booking::Post { .. } => "post a draft",
        Booking::Match(_) => "match the order's invoices and payments",
        Booking::PayOut(_) => "book the payout",
        Booking::Send { .. } => "email the document",
    };

    // The step is the subject, so an issue that an operator has closed earlier does not hide it.
    let detail = format!("The service couldn't {task} and won't try again. {advice}");
    let issue = match step {
        Booking::PayOut(payout) => decision::issue_about_amount(code, payout.amount, ledger),
        Booking::Send { document } => Issue::new(code).value(number_of(document, sale)),
        _ => Issue::new(code),
    };
    let subject = digest(&digest_input::of_step(step));
    issue.subject(&subject).detail(&detail)
}

fn number_of<'a>(id: &ErpId, sale: &'a Sale) -> &'a str {
    let mut documents = sale.books.iter().flat_map(|books| &books.documents);
    let document = documents.find(|document| document.id == *id);
    let number = document.and_then(|document| document.number.as_deref());
    number.unwrap_or_default()
}

/// Where the bookkeeping of an order stands.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum BookkeepingProgress {
    /// A request has just been queued.
    Queued,
    /// An earlier message to the ERP has yet to end, or the order has just changed.
    Waiting,
    /// The service has nothing more to book. These issues say what is left for staff.
    Done(Vec<Issue>),
}

impl BookkeepingProgress {
    /// Nothing is missing, or the service does no bookkeeping for the order.
    pub const COMPLETE: BookkeepingProgress = BookkeepingProgress::Done(Vec::new());

    /// Adds a question for each refund that the `comparison` shows as not booked yet, and that the
    /// service would pay out if it knew how the money went back.
    ///
    /// [`next_booking`] asks about most of those refunds. But it does not while another step is
    /// stuck, nor if a mistaken booking of staff looks like the payout. Without a question, nobody
    /// would ever book such a refund.
    #[must_use]
    pub fn with_questions(
        self,
        options: &BookingOptions,
        ledger: &Ledger,
        comparison: &Comparison,
    ) -> BookkeepingProgress {
        let BookkeepingProgress::Done(mut issues) = self else {
            return self;
        };

        for refund in options.payouts.iter().filter_map(|id| ledger.refund(id)) {
            let name = payout_name(refund);
            let is_missing = comparison.not_booked_yet.iter().any(|one| one.name == name);
            if !is_missing || refund.returned_via() != ReturnedVia::Unknown {
                continue;
            }

            let code = IssueCode::RefundReturnUnknown;
            if let Some(question) = money_issues::about_refund(code, refund, refund.moved(), ledger)
                && !issues.iter().any(|issue| issue.is(&question))
            {
                issues.push(question);
            }
        }

        BookkeepingProgress::Done(issues)
    }
}

/// What follows for the bookkeeping from a comparison, once no message is on its way to the ERP.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum BookkeepingPlan {
    /// A step is missing, so this request is queued. It replaces any that has failed.
    Ask(BookkeepingRequest),
    /// The last message has asked for the missing step in vain. These issues are left for staff.
    Stuck(Vec<Issue>),
    /// The service has nothing more to book, so a request that has failed is withdrawn. These issues
    /// are left for staff.
    Done(Vec<Issue>),
}

/// Decides whether the ERP is asked to book something. This function has no I/O and no clock.
///
/// `last_request` is the order's newest message to the ERP with its state, if that is a bookkeeping
/// request which has not been withdrawn.
#[must_use]
pub fn plan(
    ledger: &Ledger,
    sale: &Sale,
    comparison: &Comparison,
    options: &BookingOptions,
    last_request: Option<&(BookkeepingRequest, State)>,
) -> BookkeepingPlan {
    let step = match next_booking(ledger, sale, options) {
        NextBooking::Book(step) => step,
        NextBooking::Stop(obstacles) => {
            return BookkeepingPlan::Done(issues(&obstacles, ledger, sale));
        }
        NextBooking::Done => return BookkeepingPlan::Done(Vec::new()),
    };

    // The same request would end in the same way, so the step needs staff.
    let request = request(options, &step, sale, comparison);
    let Some((_, state)) = last_request.filter(|(last, _)| *last == request) else {
        return BookkeepingPlan::Ask(request);
    };

    // A dead letter is an issue already, and has the ERP's reason.
    let mut left_for_staff = issues_without_mails(ledger, sale, options);
    if *state != State::DeadLetter {
        left_for_staff.push(issue_of_missing_step(&step, ledger, sale));
    }
    BookkeepingPlan::Stuck(left_for_staff)
}

/// The issues that the order would have if no document were sent. A mail that the ERP rejects
/// must not hide them, because a payout may wait for the answer to one of them.
fn issues_without_mails(ledger: &Ledger, sale: &Sale, options: &BookingOptions) -> Vec<Issue> {
    let without_mails = BookingOptions {
        sends_documents: false,
        ..options.clone()
    };

    match next_booking(ledger, sale, &without_mails) {
        NextBooking::Stop(obstacles) => issues(&obstacles, ledger, sale),
        NextBooking::Book(_) | NextBooking::Done => Vec::new(),
    }
}

/// A locked order that has just been compared with its sale.
#[derive(Clone, Copy, Debug)]
pub struct ComparedOrder<'a> {
    /// The order's tenant.
    pub tenant_id: &'a TenantId,
    /// The order's row.
    pub order: &'a OrderRow,
    /// The order's ledger.
    pub ledger: &'a Ledger,
    /// The order's sale.
    pub sale: &'a Sale,
    /// The result of the comparison.
    pub comparison: &'a Comparison,
}

impl ComparedOrder<'_> {
    /// Queues a bookkeeping request for the ERP, if a step is missing and the service has not
    /// already asked for it with the same figures.
    pub fn queue_bookkeeping(
        self,
        db: &mut Db,
        options: &BookingOptions,
        retention: Retention,
    ) -> Result<BookkeepingProgress, DbError> {
        // An open message may still change the sale, and with it the figures. A request that has
        // failed does not count, because it is replaced or withdrawn below.
        let open_messages = self.open_messages(db)?;
        let failed_request = (BOOKKEEPING, State::DeadLetter);
        if open_messages.iter().any(|open| *open != failed_request) {
            return Ok(BookkeepingProgress::Waiting);
        }
        let has_failed_request = !open_messages.is_empty();

        // The last request matters only if a step is missing, which saves most checks a query.
        let last_request = match next_booking(self.ledger, self.sale, options) {
            NextBooking::Book(_) => self.last_request(db)?,
            NextBooking::Stop(_) | NextBooking::Done => None,
        };

        let plan = plan(
            self.ledger,
            self.sale,
            self.comparison,
            options,
            last_request.as_ref(),
        );
        if has_failed_request && !matches!(plan, BookkeepingPlan::Stuck(_)) {
            let now = db.now()?;
            self.withdraw_failed_requests(db, retention, now)?;
        }

        match plan {
            BookkeepingPlan::Ask(request) => self.ask(db, &request),
            BookkeepingPlan::Stuck(left_for_staff) | BookkeepingPlan::Done(left_for_staff) => {
                Ok(BookkeepingProgress::Done(left_for_staff))
            }
        }
    }

    /// Queues a request.
    fn ask(
        self,
        db: &mut Db,
        request: &BookkeepingRequest,
    ) -> Result<BookkeepingProgress, DbError> {
        let notice = Notice::BookkeepingDue(request);
        let sender = Sender {
            tenant_id: self.tenant_id,
            client_id: crate::checks::CLIENT,
            command: COMMAND,
            trace_id: &uuid::Uuid::new_v4().simple().to_string(),
        };
        if sender
            .enqueue(db, self.order, notice, self.ledger)?
            .is_none()
        {
            return Ok(BookkeepingProgress::COMPLETE);
        }

        Ok(BookkeepingProgress::Queued)
    }

    /// Whether all is booked, and only a mail is missing. A request that has failed then explains
    /// no difference.
    #[must_use]
    pub fn lacks_only_mail(self, options: &BookingOptions) -> bool {
        let next = next_booking(self.ledger, self.sale, options);
        matches!(next, NextBooking::Book(Booking::Send { .. }))
    }

    /// The kind and the state of each of the order's open messages to the ERP.
    fn open_messages(self, db: &mut Db) -> Result<Vec<(Kind, State)>, DbError> {
        Ok(on_db!(db, |conn| outbox::table
            .filter(outbox::tenant_id.eq(self.tenant_id))
            .filter(outbox::order_id.eq(&self.order.order_id))
            .filter(outbox::kind.eq_any(MessageType::TEXTS))
            .filter(outbox::state.eq_any(State::open()))
            .select((outbox::kind, outbox::state))
            .load(conn))?)
    }

    /// The order's newest message to the ERP with its state, if that is a bookkeeping request which
    /// has not been withdrawn.
    ///
    /// An older request does not count. After a restore of the ERP, a refund that is sent again
    /// leads to the same figures as the first time, and its credit note has to be posted again.
    fn last_request(self, db: &mut Db) -> Result<Option<(BookkeepingRequest, State)>, DbError> {
        let newest: Option<(String, State)> = on_db!(db, |conn| outbox::table
            .filter(outbox::tenant_id.eq(self.tenant_id))
            .filter(outbox::order_id.eq(&self.order.order_id))
            .filter(outbox::kind.eq_any(MessageType::TEXTS))
            .order((outbox::position.desc(), outbox::message_id.desc()))
            .select((outbox::payload, outbox::state))
            .first(conn)
            .optional())?;

        let Some((payload, state)) = newest else {
            return Ok(None);
        };
        if state == State::Withdrawn {
            return Ok(None);
        }
        let Ok(payload) = json::parse(payload.as_bytes()) else {
            return Ok(None);
        };

        let request = Content::read(&payload).bookkeeping;
        Ok(request.map(|request| (request, state)))
    }

    /// Withdraws the order's bookkeeping requests that are dead letters, and completes their
    /// operations.
    fn withdraw_failed_requests(
        self,
        db: &mut Db,
        retention: Retention,
        now: Timestamp,
    ) -> Result<(), DbError> {
        let operation_ids =
            withdraw_dead_letters(db, self.tenant_id, &self.order.order_id, BOOKKEEPING)?;

        progress::update(
            db,
            self.tenant_id,
            &operation_ids,
            operation::Status::Succeeded,
            None,
            retention,
            now,
        )
    }
}
