//! What can happen to an order, and how each event changes its ledger.

use model::order::Order;
use model::payment::{Payment, Reversal};
use model::refund::{Refund, ReturnedVia};
use model::shipment::{Shipment, ShippedLine};
use model::time::Timestamp;
use rust_decimal::Decimal;

use super::{
    Fulfilment, Ledger, OrderState, RefundedGoods, Returns, ReversedPayment, Split, StateEvent,
};

/// Something that happens to an order.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum LedgerEvent {
    /// The order's state changes.
    State(StateEvent),
    /// The order gets this content before the export.
    Replaced(Box<Order>),
    /// The order gets this content after the export.
    Amended(Box<Order>),
    /// The customer makes the payment with this id.
    Paid(String, Payment),
    /// Like [`LedgerEvent::Paid`], for a payment that is known to be new although it exceeds what
    /// is unpaid, such as a second charge. The customer is owed the excess.
    Overpaid(String, Payment),
    /// Staff have booked this amount in the ERP, at this time, while the order waits for it.
    PaidInErp(Decimal, Timestamp),
    /// This payment is taken back, in full or in part.
    PaymentReversed(ReversedPayment, Reversal),
    /// An operator says that the money of this payment has never come. An ERP that has the payment
    /// is sent this reversal.
    PaymentWithdrawn(ReversedPayment, Reversal),
    /// An operator allows an underpaid order to ship without the amount that is unpaid now.
    UnderpaymentAccepted,
    /// The customer gets the refund with this id.
    Refunded(String, Refund),
    /// Somebody says how the money of the refund with this [subject](Ledger::subject_of) went back.
    RefundReturned(String, ReturnedVia),
    /// An operator says whether a [repeat](Ledger::repeats) is the same money as its original.
    RefundCompared {
        /// The refund's [key](super::RefundEntry::key).
        key: String,
        /// The answer.
        is_same_money: bool,
    },
    /// The shop has deleted the refund with this id.
    RefundDeleted(String),
    /// An operator says which pieces of a line a refund is for.
    RefundAssigned {
        /// The service's id of the refund.
        refund_id: String,
        /// The `lineId` of the line.
        line_id: String,
        /// The answer.
        goods: RefundedGoods,
    },
    /// The shop puts the order on hold (`true`), or ends the hold (`false`).
    Held(bool),
    /// A shipment leaves the warehouse. The caller has filled in its `items`.
    Shipped(Shipment),
    /// Nothing is left to ship, although no shipment was marked as the last one.
    Fulfilled,
    /// The ERP reports all returns so far.
    Returned(Returns),
}

/// Why a [`LedgerEvent`] cannot happen.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum LedgerRejection {
    /// The order is in this state, which does not allow the event.
    WrongState(OrderState),
    /// The event has this currency, and the order's money has another.
    CurrencyMismatch(String),
    /// The payment is too high, because only this much is unpaid.
    Overpayment(Decimal),
    /// The order doesn't [wait for money in the ERP](Ledger::awaited_in_erp).
    NotAwaited,
    /// The refund is too high, because only this much can still be refunded.
    RefundTooHigh(Decimal),
    /// The reversal is too high, because only this much of its payment is left.
    ReversalTooHigh(Decimal),
    /// The order already has a reversal with that reference.
    DuplicateReversal,
    /// The payment [cannot be withdrawn](Ledger::is_withdrawable).
    NotWithdrawable,
    /// The order has no refund with that id.
    UnknownRefund,
    /// The refund leaves no doubt which pieces of that line it is for.
    NothingToAssign,
    /// Goods have left, so the order cannot be replaced.
    AlreadyShipped,
}

impl Ledger {
    /// Returns the ledger after an event, or the reason why the event cannot happen. This ledger
    /// stays as it is.
    pub fn apply(&self, event: &LedgerEvent) -> Result<Ledger, LedgerRejection> {
        let mut next = self.clone();
        match event {
            LedgerEvent::State(event) => next.state = self.state.apply(*event)?,
            LedgerEvent::Replaced(order) => next.replace(order)?,
            LedgerEvent::Amended(order) => next.amend(order)?,
            LedgerEvent::Paid(_, payment) => next.add_payment_that_fits(payment)?,
            LedgerEvent::Overpaid(_, payment) => next.add_payment(payment)?,
            LedgerEvent::PaidInErp(amount, at) => next.add_erp_payment(*amount, *at)?,
            LedgerEvent::PaymentReversed(payment, reversal) => {
                next.add_reversal(payment, reversal)?;
            }
            LedgerEvent::PaymentWithdrawn(payment, reversal) => {
                next.withdraw_payment(payment, reversal)?;
            }
            LedgerEvent::UnderpaymentAccepted => next.accepted_unpaid = self.balance().unpaid(),
            LedgerEvent::Refunded(id, refund) => next.add_refund(id, refund)?,
            LedgerEvent::RefundReturned(id, via) => next.set_returned_via(id, *via)?,
            LedgerEvent::RefundCompared { key, is_same_money } => {
                next.compare_repeat(key, *is_same_money)?;
            }
            LedgerEvent::RefundDeleted(id) => next.delete_refund(id)?,
            LedgerEvent::RefundAssigned {
                refund_id,
                line_id,
                goods,
            } => next.assign_refund(refund_id, line_id, *goods)?,
            LedgerEvent::Held(on_hold) => next.set_hold(*on_hold),
            LedgerEvent::Shipped(shipment) => next.add_shipment(shipment),
            LedgerEvent::Fulfilled => next.fulfil()?,
            LedgerEvent::Returned(returns) => next.returns = Some(returns.clone()),
        }

        if next.state.is_cancelled() {
            next.count_paid_ahead();
        }
        next.limit_credits_booked_by_hand();

        let can_change_open_goods = matches!(
            event,
            LedgerEvent::Amended(_)
                | LedgerEvent::Refunded(..)
                | LedgerEvent::RefundCompared { .. }
                | LedgerEvent::RefundDeleted(_)
                | LedgerEvent::RefundAssigned { .. }
        );
        if can_change_open_goods {
            next.update_fulfilment(self);
        }
        next.update_payment_marks(self);

        Ok(next)
    }

    /// Gives the order new content before its export. An order that the ERP has rejected becomes
    /// accepted again.
    fn replace(&mut self, order: &Order) -> Result<(), LedgerRejection> {
        self.state = self.state.apply(StateEvent::Resubmitted)?;
        if self.fulfilment != Fulfilment::Open {
            return Err(LedgerRejection::AlreadyShipped);
        }

        // The currency may change only as long as no money is recorded in the old one.
        let has_money = !self.paid.is_zero() || !self.refunds.is_empty();
        if has_money {
            self.check_currency(&order.currency)?;
        }

        // An order without a payment can still begin to wait for one. `update_payment_marks` ends
        // this wait at once, unless the new content asks for it.
        if self.paid.is_zero() {
            self.awaits_payment = true;
        }

        self.edit(order);
        Ok(())
    }

    /// Gives the order new content after its export, or while that export is under way.
    fn amend(&mut self, order: &Order) -> Result<(), LedgerRejection> {
        let can_be_amended = self.state.is_in_erp() || self.state == OrderState::Accepted;
        if !can_be_amended {
            return Err(LedgerRejection::WrongState(self.state));
        }
        self.check_currency(&order.currency)?;

        self.edit(order);
        Ok(())
    }

    /// Sets the order's content, and adjusts the money to it. If the edit removes what a refund has
    /// already credited, that credit becomes a repayment, so that the sale is lowered only once.
    fn edit(&mut self, order: &Order) {
        let previous = std::mem::replace(&mut self.order, order.clone());

        if previous.gross() != order.gross() {
            self.count_paid_ahead();
        }

        self.adjust_refunds_to_edit(&previous);
        self.credit_surplus_pieces(&previous);
        self.repay_overpayment_from_credits();
    }

    /// The highest amount that this payment can have without overpaying the order. `None` if the
    /// order has no total, which means no limit.
    #[must_use]
    pub fn payable_by(&self, payment: &Payment) -> Option<Decimal> {
        // The payment's date can show that refunds have moved money, which raises what is unpaid.
        let mut corrected = self.clone();
        corrected.unwaive_refunds_made_after(payment.paid_at, payment.amount);

        corrected.balance().payable()
    }

    /// Adds a payment, unless it is higher than what is known to be unpaid.
    fn add_payment_that_fits(&mut self, payment: &Payment) -> Result<(), LedgerRejection> {
        // Edits do not reach an order that is cancelled or being cancelled, so its total may be out
        // of date. The order costs 30 here, but the shop has raised it to 70, and the customer has
        // paid that. The first payment therefore counts as the whole price, whatever its amount.
        // So does one that was made in full before a reduction, and has waited for the end of a hold.
        let is_whole_price =
            !self.state.is_active() || (payment.in_full == Some(true) && self.awaits_payment);
        let may_exceed_total = is_whole_price && self.paid.is_zero();
        let payable = self.payable_by(payment);

        // A wrong state or currency is reported before a wrong amount.
        self.add_payment(payment)?;

        match payable {
            Some(unpaid) if payment.amount > unpaid && !may_exceed_total => {
                Err(LedgerRejection::Overpayment(unpaid))
            }
            _ => Ok(()),
        }
    }

    /// Adds a payment of any amount.
    fn add_payment(&mut self, payment: &Payment) -> Result<(), LedgerRejection> {
        if !self.state.takes_payments() {
            return Err(LedgerRejection::WrongState(self.state));
        }
        self.check_currency(&payment.currency)?;

        self.unwaive_refunds_made_after(payment.paid_at, payment.amount);
        self.paid += payment.amount;

        // The payment of a cancelled order is its whole price, which the shop may have lowered.
        let may_total_be_outdated = !self.state.is_active();
        if may_total_be_outdated && !self.balance().is_paid() {
            self.was_paid_in_full = true;
        }

        // The customer paid the whole 100, and the order was raised to 130 before that payment was
        // recorded. The result must be the same as if the payment had come first.
        if payment.in_full == Some(true) && !self.balance().is_paid() {
            self.was_paid_in_full = true;
            self.awaits_payment = false;
        }
        Ok(())
    }

    /// Corrects refunds that were recorded before a payment, but made after it.
    ///
    /// The customer pays 100 on Monday, and gets 10 back on Tuesday. If the refund is recorded
    /// first, it counts as waived, because nothing seems to be paid. The payment's date then shows
    /// that the refund did move money. At most `paid_amount` is corrected in this way.
    pub(super) fn unwaive_refunds_made_after(
        &mut self,
        paid_at: Option<Timestamp>,
        paid_amount: Decimal,
    ) {
        let is_first_payment = self.paid.is_zero();

        let mut available = paid_amount;
        for entry in &mut self.refunds {
            let was_made_after_payment = match (&entry.booking, entry.refund.refunded_at) {
                // Its date may only be that of its issue.
                (Some(booking), _) => is_first_payment && !booking.is_before_payment,
                (None, Some(refunded_at)) => paid_at.is_some_and(|at| refunded_at > at),
                (None, None) => false,
            };
            if !was_made_after_payment {
                continue;
            }

            let moved_money = entry.split.waived.min(available);
            entry.split.waived -= moved_money;
            available -= moved_money;
        }
    }

    /// Adds a refund. One that may be a repeat takes nothing yet, so no limit applies to it.
    fn add_refund(&mut self, id: &str, refund: &Refund) -> Result<(), LedgerRejection> {
        self.check_currency(&refund.currency)?;
        if !self.set_aside_if_repeat(id, refund) {
            self.check_refundable(refund)?;
            self.count_refund(id, refund);
        }
        Ok(())
    }

    /// Rejects a refund that is higher than what can still be refunded.
    fn check_refundable(&self, refund: &Refund) -> Result<(), LedgerRejection> {
        let refundable = self.refundable();
        if refund.amount > refundable {
            return Err(LedgerRejection::RefundTooHigh(refundable));
        }
        Ok(())
    }

    /// Splits a refund, and adds it to those that count.
    pub(super) fn count_refund(&mut self, id: &str, refund: &Refund) {
        let mut entry = self.split_new_refund(id, refund);
        self.set_surplus_pieces_aside(&mut entry.split);
        self.assign_credited_pieces(&mut entry.split);
        self.refunds.push(entry);

        self.repay_overpayment_from_credits();
    }

    /// Records in the split of a new refund which pieces it credits: returned pieces first, and
    /// then unshipped ones.
    ///
    /// A customer orders three mugs, receives two and returns one. A refund of one mug is assigned
    /// to the returned mug, so the third mug still ships. Without the return, the refund would be
    /// assigned to the third mug. That is a guess, so the line would be marked as assumed.
    ///
    /// An operator is asked about that guess, unless the ERP has finished the order without the
    /// third mug. The refund then keeps nothing from shipping, and is what the short delivery needs.
    pub(super) fn assign_credited_pieces(&self, split: &mut Split) {
        for item in &split.items {
            let Some(line) = self.order.line(&item.line_id) else {
                continue;
            };
            let goods = self.goods_of(line);

            let returned = item.qty.min(goods.outstanding_return());
            if !returned.is_zero() {
                split.returns.push(ShippedLine {
                    line_id: item.line_id.clone(),
                    qty: returned,
                });
            }

            // Nothing is guessed if the refund covers only returned pieces, or the whole line.
            let is_partly_shipped = goods.kept() > Decimal::ZERO && goods.open() > Decimal::ZERO;
            let exceeds_returned_pieces = item.qty > goods.outstanding_return();
            let leaves_pieces = item.qty < goods.due();
            if is_partly_shipped && exceeds_returned_pieces && leaves_pieces {
                split.assumed_unshipped.push(item.line_id.clone());
                split.is_asked = self.fulfilment != Fulfilment::Shipped;
            }
        }
    }

    /// Records how the money of a refund went back. What the refund credits stays as it is.
    ///
    /// A refund of 50 is not returned, and the customer charges 10 back. Staff then return the other
    /// 40. The refund has moved only those, so its 10 count as waived.
    ///
    /// If that refund was booked by hand, staff have settled it. So only the 10 that the reversal
    /// explains become unreturned, and nobody is asked to return the other 40 again.
    /// [`ReturnedVia::Unknown`] takes such answers back, so that all of it counts as returned.
    fn set_returned_via(&mut self, subject: &str, via: ReturnedVia) -> Result<(), LedgerRejection> {
        if let Some(repeat) = self.repeats.iter_mut().find(|one| one.key() == subject) {
            repeat.refund.returned_via = Some(via);
            return Ok(());
        }

        let balance = self.balance();
        let still_to_return = balance.still_to_return();
        let index = self.position_of_subject(subject);
        let entry = &mut self.refunds[index.ok_or(LedgerRejection::UnknownRefund)?];

        let (moved, unreturned) = (entry.moved(), entry.unreturned());
        let taken_by_reversal = unreturned - still_to_return;
        let is_returned_now = !matches!(via, ReturnedVia::NotAtAll | ReturnedVia::Unknown);

        if let Some(booking) = &mut entry.booking {
            booking.unreturned = if via == ReturnedVia::Unknown {
                Decimal::ZERO
            } else if is_returned_now {
                taken_by_reversal.max(Decimal::ZERO)
            } else {
                let unexplained = (balance.reversed - balance.unreturned).max(Decimal::ZERO);
                unreturned + moved.min(unexplained)
            };
            return Ok(());
        }

        let is_partly_taken = taken_by_reversal > Decimal::ZERO && !still_to_return.is_zero();
        if is_returned_now && is_partly_taken {
            entry.split.waived += taken_by_reversal;
        }

        entry.refund.returned_via = Some(via);
        Ok(())
    }

    /// Removes the refund with this id. The other refunds keep their splits.
    fn delete_refund(&mut self, id: &str) -> Result<(), LedgerRejection> {
        self.recorded_refund(id)
            .ok_or(LedgerRejection::UnknownRefund)?;

        for entries in [&mut self.refunds, &mut self.repeats] {
            entries.retain(|entry| entry.id.as_deref() != Some(id));
        }
        Ok(())
    }

    /// Adds a shipment, and marks the order as partly or completely shipped. An order that is
    /// completely shipped stays so.
    fn add_shipment(&mut self, shipment: &Shipment) {
        self.shipments.push(shipment.clone());
        if self.fulfilment == Fulfilment::Shipped {
            return;
        }

        // The quantities decide only if the sender does not say whether more will follow.
        let is_last = shipment.last.unwrap_or_else(|| self.has_nothing_open());
        self.fulfilment = if is_last {
            Fulfilment::Shipped
        } else {
            Fulfilment::Partly
        };
    }

    /// Marks the order as completely shipped, whatever its quantities say. The order must be in the
    /// ERP, or on its way there.
    fn fulfil(&mut self) -> Result<(), LedgerRejection> {
        let can_be_fulfilled = self.state.is_in_erp() || self.state == OrderState::Accepted;
        if !can_be_fulfilled {
            return Err(LedgerRejection::WrongState(self.state));
        }

        self.fulfilment = Fulfilment::Shipped;
        Ok(())
    }

    /// Updates the fulfilment after an amendment or a refund has changed what is left to ship.
    ///
    /// All eight mugs have shipped, and an amendment adds a ninth: the order is partly shipped
    /// again. Seven of eight mugs have shipped, and the eighth is refunded: the order is shipped.
    fn update_fulfilment(&mut self, before: &Ledger) {
        if self.has_more_open_goods_than(before) {
            self.fulfilment = if self.shipments.is_empty() {
                Fulfilment::Open
            } else {
                Fulfilment::Partly
            };
            return;
        }

        // A full refund also leaves nothing open, but it stops the order instead of finishing it.
        let is_rest_dropped = self.fulfilment == Fulfilment::Partly && self.has_nothing_open();
        if is_rest_dropped && !self.balance().is_fully_refunded() {
            self.fulfilment = Fulfilment::Shipped;
        }
    }

    /// Whether any product line has more pieces to ship than it had in the ledger `before`. Lines
    /// without a `lineId` are ignored, because they cannot be found in the other ledger.
    fn has_more_open_goods_than(&self, before: &Ledger) -> bool {
        self.goods().any(|(line, goods)| {
            let Some(line_id) = &line.line_id else {
                return false;
            };

            let open_before = match before.order.line(line_id) {
                Some(old_line) => before.goods_of(old_line).open(),
                None => Decimal::ZERO,
            };
            goods.open() > open_before
        })
    }

    /// Updates the marks that depend on whether the order is paid. `before` is the ledger before
    /// the event.
    fn update_payment_marks(&mut self, before: &Ledger) {
        let is_paid = self.balance().is_paid();

        // The event has made a paid order underpaid, for example by raising its total. An order
        // whose payment is withdrawn has never been paid.
        if before.balance().is_paid() && !is_paid && !self.paid.is_zero() {
            self.was_paid_in_full = true;
        }

        if (is_paid && !self.awaits_shop()) || !self.order.waits_for_payment() {
            self.awaits_payment = false;
        }

        // An operator has accepted one underpayment. That decision does not cover a later one, so
        // the accepted amount falls with the unpaid amount.
        if is_paid {
            self.accepted_unpaid = None;
        }
        if let (Some(accepted), Some(unpaid)) = (self.accepted_unpaid, self.balance().unpaid()) {
            self.accepted_unpaid = Some(accepted.min(unpaid));
        }
    }

    /// Rejects any currency other than the order's.
    fn check_currency(&self, currency: &str) -> Result<(), LedgerRejection> {
        if self.order.currency != currency {
            return Err(LedgerRejection::CurrencyMismatch(currency.to_owned()));
        }
        Ok(())
    }
}
