//! The service's side of the ERP: the relay, the bookkeeping and the poll.

use books::bookkeeping::{
    self, BookkeepingPlan, BookkeepingProgress, RecordedRefund, RecordingTimes,
};
use books::causes::Causes;
use books::checks::plan::{self, Action, SaleFacts};
use books::differences;
use books::transfer::TransferFacts;
use connector::erp::bookkeeping::{BookkeepingRequest, InvoiceWhen};
use connector::erp::mapping::Mappings;
use connector::erp::{DesiredState, MessageType};
use ledger::booking::{Booking, BookingOptions, NextBooking, next_booking};
use ledger::comparison::{AttributedMoney, Comparison, CustomerOrder, attribute};
use ledger::sale::{Sale, reversal_name};
use ledger::{Fulfilment, Ledger, LedgerEvent, StateEvent};
use order_service::id::OrderId;
use order_service::issues::IssueCode;
use order_service::orders::decision;
use order_service::outbox::State;
use rust_decimal::Decimal;

use super::{Bug, Message, Money, Service};
use crate::erp::ErpSale;
use crate::generator::BookingFault;
use crate::tax::whole;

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
        let options = self.bookkeeping.options_of(request, &self.ledger);

        for number in 1..=MAX_STEPS {
            let read = self.with_planted_blindness(sale.report(true));
            let next = next_booking(&self.ledger, &read, &options);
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

    /// The sale as the bookkeeping sees it. With [`Bug::PostsWrongTax`], that lacks all tax.
    fn with_planted_blindness(&self, mut sale: Sale) -> Sale {
        if self.bug == Some(Bug::PostsWrongTax) {
            for document in sale.books.iter_mut().flat_map(|one| &mut one.documents) {
                document.taxes = None;
            }
        }
        sale
    }

    /// Delivers the outbox. Refunds have a queue of their own, so other messages overtake them.
    pub fn relay(&mut self, sale: &mut Option<ErpSale>) {
        let mut outbox = std::mem::take(&mut self.outbox);
        outbox.sort_by_key(|message| message.kind.is_refund());

        for message in outbox {
            let sale = sale.get_or_insert_with(|| ErpSale::new(message.ledger.order()));
            if let Some(Money::Payment(payment)) = &message.money
                && self.books_payments
            {
                sale.book_payment(&payment.name, whole(payment.amount));
            }

            if self.erp.follows_desired_state {
                self.deliver_to_receiver(&message, sale);
            } else {
                self.deliver(&message, sale);
            }

            if message.kind.is_change() {
                decision::on_amended(&mut self.issues, self.erp, message.kind);
            }
        }
    }

    /// Delivers a message to an ERP that knows nothing of the order but its messages.
    fn deliver_to_receiver(&mut self, message: &Message, sale: &mut ErpSale) {
        match &message.money {
            Some(Money::Refund(entry)) => sale.book_refund(entry.name(), whole(entry.moved())),
            Some(Money::WithdrawnRefund(id)) => sale.book_refund(id, 0),
            Some(Money::Reversal(reversal)) => {
                sale.book_reversal(&reversal_name(reversal), whole(reversal.amount));
            }
            Some(Money::Payment(_)) | None => {}
        }

        if let Some(sequence) = message.sequence {
            let planted = self.with_planted_credits(&message.ledger);
            let ledger = planted.as_ref().unwrap_or(&message.ledger);
            sale.receive_state(
                message.kind,
                sequence,
                &DesiredState::of(ledger),
                ledger.order(),
            );
        }

        let outcome = match message.kind {
            MessageType::OrderCreated => StateEvent::Exported,
            MessageType::OrderCancelled if sale.parcels.is_empty() => StateEvent::CancelConfirmed,
            MessageType::OrderCancelled => StateEvent::CancelDeclined,
            _ => return,
        };
        self.is_exported = true;
        self.apply(&LedgerEvent::State(outcome)).unwrap();
    }

    /// Delivers a message through a connector.
    fn deliver(&mut self, message: &Message, sale: &mut ErpSale) {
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
                let Some(Money::Refund(sent)) = &message.money else {
                    unreachable!("the message has its refund");
                };
                let mut entry = sent.clone();
                if self.bug == Some(Bug::CreditsRepayments) {
                    entry.split.repaid = Decimal::ZERO;
                }
                sale.add_refund(&entry);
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
            is_current: self.outbox.is_empty()
                && self.open_request.is_none()
                && !self.shipping.has_open_request(),
            payments: self.payments.clone(),
            payouts: self.booking_options(&sale, last).payouts,
            attributed: self.attributed_money(&sale),
            transfers: self.follows_erp_payments.then(TransferFacts::default),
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
                Action::RecordPayment(amount, at) => LedgerEvent::PaidInErp(amount, at),
                Action::Cancel => LedgerEvent::State(StateEvent::CancelledInErp),
                Action::Track(..) => unreachable!("parcels have no tracking numbers"),
                Action::Raise(_) => unreachable!("every parcel is recorded"),
                Action::Compare(comparison) => {
                    let causes = Causes::find(&sale, &facts, &comparison, &self.issues);
                    self.store_comparison(*comparison, &sale, &causes, self.version != version);
                    continue;
                }
            };
            self.apply(&event).unwrap();
            if self.ledger.fulfilment() == Fulfilment::Shipped {
                self.shipping.shipment = None;
            }
        }
    }

    fn attributed_money(&self, sale: &Sale) -> Vec<AttributedMoney> {
        let Some(money) = &sale.money else {
            return Vec::new();
        };

        let mut order = CustomerOrder::new("1", "1", self.now, &self.ledger, &self.payments);
        let is_unpaid = self.ledger.paid().is_zero() && self.ledger.awaited_in_erp().is_some();
        if self.follows_erp_payments && is_unpaid {
            order.expect_transfer();
        }
        if let Some(last) = &self.comparison {
            order.follow(&last.unassigned);
        }
        attribute(&money.unassigned, &money.bookings, &order, &[])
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
            bookkeeping::options(&self.bookkeeping, &recorded, &self.ledger, sale, last);
        if self.bug == Some(Bug::MissesPayout) {
            options.payouts.truncate(1);
        }
        options
    }

    fn store_comparison(
        &mut self,
        comparison: Comparison,
        sale: &Sale,
        causes: &Causes,
        has_order_changed: bool,
    ) {
        if !has_order_changed {
            self.follow_shop(sale, &comparison);
        }

        let progress = if has_order_changed || self.shipping.has_open_request() {
            BookkeepingProgress::Waiting
        } else {
            let options = self.booking_options(sale, Some(&comparison));
            let progress = self.queue_bookkeeping(sale, &comparison, &options);
            progress.with_questions(&options, &self.ledger, &comparison)
        };

        let known_loss = self.issues.open(IssueCode::ShipmentMissing).next().cloned();
        differences::review(
            &mut self.issues,
            &comparison,
            &self.ledger,
            causes,
            self.erp,
            false,
            &progress,
        );
        self.plant_bugs_in_issues();
        self.comparison = Some(comparison);

        // The warehouse is warned of a lost shipment by an amendment that changes nothing.
        let is_loss_new = (self.issues.open(IssueCode::ShipmentMissing))
            .any(|loss| known_loss.as_ref().is_none_or(|known| !known.is(loss)));
        if is_loss_new && self.erp.amends && self.ledger.state().is_in_erp() {
            self.enqueue(MessageType::OrderAmended);
            self.version += 1;
        }
    }

    fn queue_bookkeeping(
        &mut self,
        sale: &Sale,
        comparison: &Comparison,
        options: &BookingOptions,
    ) -> BookkeepingProgress {
        let sale = self.with_planted_blindness(sale.clone());
        let last_request = self.last_request.as_ref();

        match bookkeeping::plan(&self.ledger, &sale, comparison, options, last_request) {
            BookkeepingPlan::Ask(request) => {
                self.last_request = Some((request.clone(), State::Delivered));
                self.open_request = Some(request);
                BookkeepingProgress::Queued
            }
            BookkeepingPlan::Stuck(issues) | BookkeepingPlan::Done(issues) => {
                BookkeepingProgress::Done(issues)
            }
        }
    }
}
