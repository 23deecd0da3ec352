//! The service's side of the ERP: the relay, the bookkeeping and the poll.

use books::bookkeeping::{self, BookkeepingProgress, RecordedRefund, RecordingTimes};
use books::checks::plan::{self, Action, SaleFacts};
use books::differences;
use connector::erp::MessageType;
use connector::erp::bookkeeping::{BookkeepingRequest, InvoiceWhen};
use connector::erp::mapping::Mappings;
use ledger::booking::{Booking, BookingOptions, NextBooking, next_booking};
use ledger::comparison::{AttributedMoney, Comparison, CustomerOrder, attribute};
use ledger::sale::Sale;
use ledger::{Ledger, LedgerEvent, StateEvent};
use order_service::id::OrderId;
use rust_decimal::Decimal;

use super::{Bug, Message, Service};
use crate::erp::{ErpSale, whole};
use crate::generator::BookingFault;

/// No order of the simulation needs this many bookings.
const MAX_STEPS: usize = 100;

// The relay.
impl Service {
    pub fn has_open_request(&self) -> bool {
        self.open_request.is_some()
    }

    pub fn has_request_under_way(&self) -> bool {
        self.open_request.is_some() || self.repeated_request.is_some()
    }

    /// Lets a request that was delivered earlier arrive once more.
    pub fn repeat_request(&mut self, sale: &mut ErpSale) {
        if let Some(request) = self.repeated_request.take() {
            self.book(&request, sale, None);
        }
    }

    /// Delivers the open bookkeeping request. It stays open if a response is lost.
    pub fn relay_request(&mut self, sale: &mut ErpSale, fault: BookingFault) {
        let Some(request) = self.open_request.take() else {
            return;
        };

        let lost_response = match fault {
            BookingFault::LostResponse(step) => Some(step),
            BookingFault::None | BookingFault::RepeatedMessage => None,
        };
        let is_complete = self.book(&request, sale, lost_response);

        if !is_complete {
            self.open_request = Some(request);
        } else if fault == BookingFault::RepeatedMessage {
            self.repeated_request = Some(request);
        }
    }

    /// Reads the sale and books its next step, until none is missing. Returns `false` if it stops
    /// earlier, because the response to the step with the number `lost_response` is lost.
    fn book(
        &self,
        request: &BookkeepingRequest,
        sale: &mut ErpSale,
        lost_response: Option<usize>,
    ) -> bool {
        let options = BookingOptions {
            invoices: request.invoices,
            is_invoice_due: self.bookkeeping.is_invoice_due(&self.ledger),
            adds_rounding: false,
            credit_notes: request.credit_notes.clone(),
            payouts: request.payouts.clone(),
            matches: true,
            sends_documents: request.sends_documents,
        };

        for number in 1..=MAX_STEPS {
            let next = self.next_booking(&sale.report(true), &options);
            let NextBooking::Book(step) = next else {
                return true;
            };

            // While messages are on their way, the ledger is right and the sale's lines are not.
            sale.past.has_wrong_posting |= self.outbox.is_empty() && sale.is_wrong_posting(&step);
            sale.book(&step);

            if lost_response == Some(number) {
                if self.bug == Some(Bug::PaysOutTwice) && matches!(step, Booking::PayOut(_)) {
                    sale.book(&step);
                }
                return false;
            }
        }

        panic!("the bookkeeping does not end: {sale:?}");
    }

    fn next_booking(&self, sale: &Sale, options: &BookingOptions) -> NextBooking {
        if self.bug != Some(Bug::PostsWrongTax) {
            return next_booking(&self.ledger, sale, options);
        }

        let mut without_tax = sale.clone();
        for document in without_tax
            .books
            .iter_mut()
            .flat_map(|one| &mut one.documents)
        {
            document.taxes = None;
        }
        next_booking(&self.ledger, &without_tax, options)
    }

    /// Delivers the outbox. Refunds have a queue of their own, so other messages overtake them.
    pub fn relay(&mut self, sale: &mut Option<ErpSale>) {
        let mut outbox = std::mem::take(&mut self.outbox);
        outbox.sort_by_key(|message| message.kind.is_refund());

        for message in outbox {
            let sale = sale.get_or_insert_with(|| ErpSale::new(message.ledger.order()));
            self.deliver(&message, sale);
        }
    }

    fn deliver(&mut self, message: &Message, sale: &mut ErpSale) {
        if let Some(payment) = &message.payment
            && self.books_payments
        {
            sale.book_payment(&payment.name, whole(payment.amount));
        }

        match message.kind {
            MessageType::OrderCreated => return self.deliver_export(message, sale),
            MessageType::OrderCancelled => return self.deliver_cancellation(sale),
            MessageType::OrderReopened => {
                sale.reopen();
                sale.is_stopped = message.ledger.awaits_payment();
            }
            MessageType::PaymentReceived if !message.releases_hold => return,
            MessageType::PaymentReceived => sale.is_stopped = false,
            MessageType::RefundCreated if !self.erp.amends => {
                let ledger = self.with_planted_credits(&message.ledger);
                let ledger = ledger.as_ref().unwrap_or(&message.ledger);
                sale.add_refund(ledger.refunds().last().unwrap());
            }
            _ => {}
        }

        if self.erp.amends {
            let ledger = self.with_planted_credits(&self.ledger);
            sale.is_stopped = self.ledger.stop().is_some();
            sale.follow(ledger.as_ref().unwrap_or(&self.ledger));
        }
    }

    fn deliver_export(&mut self, message: &Message, sale: &mut ErpSale) {
        self.is_exported = true;
        self.apply(&LedgerEvent::State(StateEvent::Exported))
            .unwrap();

        let is_held_by_connector = self.erp.amends && self.ledger.stop().is_some();
        sale.is_stopped = message.ledger.awaits_payment() || is_held_by_connector;
    }

    fn deliver_cancellation(&mut self, sale: &mut ErpSale) {
        let despite_invoice = self.bookkeeping.invoice == Some(InvoiceWhen::Paid);
        let outcome = if sale.cancel(despite_invoice) {
            StateEvent::CancelConfirmed
        } else {
            StateEvent::CancelDeclined
        };

        sale.is_stopped |= self.erp.amends;
        self.apply(&LedgerEvent::State(outcome)).unwrap();
    }

    /// The ledger as [`Bug::CreditsRepayments`] sends it. `None` without that bug.
    fn with_planted_credits(&self, ledger: &Ledger) -> Option<Ledger> {
        if self.bug != Some(Bug::CreditsRepayments) {
            return None;
        }

        let mut stored = ledger.clone().into_stored();
        for entry in &mut stored.refunds {
            entry.split.repaid = Decimal::ZERO;
        }
        Some(Ledger::from_stored(stored))
    }
}

// The poll.
impl Service {
    pub fn poll(&mut self, erp: &ErpSale) {
        let sale = erp.report(self.erp.amends);
        let last = self.comparison.as_ref();
        let facts = SaleFacts {
            order_id: OrderId::from("1"),
            erp_reference: None,
            replaced_skus: Vec::new(),
            mappings: Mappings::default(),
            ledger: self.ledger.clone(),
            erased: false,
            is_current: self.outbox.is_empty() && self.open_request.is_none(),
            payments: self.payments.clone(),
            payouts: self.booking_options(&sale, last).payouts,
            attributed: self.attributed_money(&sale),
            last: last.cloned(),
        };

        let version = self.version;
        for action in plan::plan(&sale, &facts) {
            let event = match action {
                Action::Ship(shipment) => {
                    self.shipped_at.get_or_insert(self.now);
                    LedgerEvent::Shipped(shipment)
                }
                Action::Return(returns) => LedgerEvent::Returned(returns),
                Action::Fulfil => LedgerEvent::Fulfilled,
                Action::Cancel => LedgerEvent::State(StateEvent::CancelledInErp),
                Action::Track(..) => unreachable!("parcels have no tracking numbers"),
                Action::Raise(_) => unreachable!("every parcel is recorded"),
                Action::Compare(comparison) => {
                    self.store_comparison(*comparison, &sale, self.version != version);
                    continue;
                }
            };
            self.apply(&event).unwrap();
        }
    }

    fn attributed_money(&self, sale: &Sale) -> Vec<AttributedMoney> {
        let Some(money) = &sale.money else {
            return Vec::new();
        };

        let order = CustomerOrder::new("1", "1", self.now, &self.ledger, &self.payments);
        attribute(&money.unassigned, &order, &[])
    }

    fn booking_options(&self, sale: &Sale, last: Option<&Comparison>) -> BookingOptions {
        let mut recorded = RecordingTimes {
            order_at: self.now,
            refunds: Vec::new(),
        };
        for entry in self.ledger.refunds() {
            recorded
                .refunds
                .extend(entry.id.clone().map(|id| RecordedRefund {
                    id,
                    at: self.now,
                    is_of_shop: entry.refund.external_refund_id.is_some(),
                }));
        }

        let mut options =
            bookkeeping::options(self.bookkeeping, &recorded, &self.ledger, sale, last);
        if self.bug == Some(Bug::MissesPayout) {
            options.payouts.truncate(1);
        }
        options
    }

    fn store_comparison(&mut self, comparison: Comparison, sale: &Sale, has_order_changed: bool) {
        let progress = if has_order_changed {
            BookkeepingProgress::Waiting
        } else {
            let options = self.booking_options(sale, Some(&comparison));
            let progress = self.queue_bookkeeping(sale, &comparison);
            progress.with_questions(&options, &self.ledger, &comparison)
        };

        differences::review(
            &mut self.issues,
            &comparison,
            &self.ledger,
            self.erp,
            false,
            &progress,
        );
        self.review();
        self.comparison = Some(comparison);
    }

    /// Queues a request if a step is missing, unless the same request was the last message.
    fn queue_bookkeeping(&mut self, sale: &Sale, comparison: &Comparison) -> BookkeepingProgress {
        let options = self.booking_options(sale, Some(comparison));
        let step = match self.next_booking(sale, &options) {
            NextBooking::Book(step) => step,
            NextBooking::Stop(obstacles) => {
                let issues = bookkeeping::issues(&obstacles, &self.ledger, sale);
                return BookkeepingProgress::Done(issues);
            }
            NextBooking::Done => return BookkeepingProgress::COMPLETE,
        };

        let request = bookkeeping::request(&options, &step, sale, comparison);
        if self.last_request.as_ref() == Some(&request) {
            let issue = bookkeeping::issue_of_missing_step(&step, &self.ledger, sale);
            return BookkeepingProgress::Done(vec![issue]);
        }

        self.last_request = Some(request.clone());
        self.open_request = Some(request);
        BookkeepingProgress::Queued
    }
}
