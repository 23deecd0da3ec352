//! The model of an order: its [state](OrderState), its [money](Balance) and its [goods](Goods).
//!
//! Whatever happens to an order is an [`LedgerEvent`], and [`Ledger::apply`] is the only way from one
//! ledger to the next. `docs/lifecycle.md` explains the rules.

use std::collections::BTreeSet;

use rust_decimal::Decimal;

use crate::order::{LineKind, Order, OrderLine};
use crate::payment::Payment;
use crate::refund::Refund;
use crate::shipment::{Shipment, ShippedLine};
use crate::time::Timestamp;
use crate::{token_enum, tolerance};

mod balance;
mod booked_by_hand;
mod books;
mod comparison;
mod goods;
mod payment_status;
mod split;
mod state;
mod stored;
#[cfg(test)]
mod tests;

pub use balance::Balance;
pub use booked_by_hand::BookedByHand;
pub use books::{Books, Document, DocumentKind};
pub use comparison::{
    ComparedLine, ComparedPayment, Comparison, Difference, DifferenceKind, Dispatch, ErpGoods,
    ErpSale,
};
pub use goods::{Fulfilment, Goods, Returns};
pub use payment_status::PaymentStatus;
pub use split::{RefundEntry, Split};
pub use state::{CancelledBy, OrderState, StateEvent};
pub use stored::StoredLedger;

/// An order, and everything that has happened to its money and goods.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Ledger {
    /// The order's current content.
    order: Order,
    /// Where it is between the shop and the ERP.
    state: OrderState,
    /// The sum of its payments.
    paid: Decimal,
    /// What a payment booked by hand has beyond the total. It counts once an edit explains it.
    paid_ahead: Decimal,
    /// Its refunds, oldest first.
    refunds: Vec<RefundEntry>,
    /// The `lineId`s that edits have lowered after the payment.
    lowered_lines: BTreeSet<String>,
    /// Its shipments, oldest first.
    shipments: Vec<Shipment>,
    /// Its returns, if the ERP has reported any.
    returns: Option<Returns>,
    /// How much of it is shipped. The ERP can finish an order with less than was ordered.
    fulfilment: Fulfilment,
    /// Whether its goods wait for the first payment.
    awaits_payment: bool,
    /// Whether the shop has put it on hold after its payment.
    on_hold: bool,
    /// Whether payments covered it until a change raised it. Only then can it be underpaid.
    was_paid_in_full: bool,
    /// The amount without which an operator lets it ship.
    accepted_unpaid: Option<Decimal>,
}

/// Something that happens to an order.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum LedgerEvent {
    /// Its state changes.
    State(StateEvent),
    /// It gets this content before the ERP has it.
    Replaced(Box<Order>),
    /// It gets this content after the export.
    Amended(Box<Order>),
    /// The customer makes the payment with this id.
    Paid(String, Payment),
    /// An operator lets an underpaid order ship without what it lacks now.
    UnderpaymentAccepted,
    /// The customer gets the refund with this id.
    Refunded(String, Refund),
    /// The shop has deleted the refund with this id.
    RefundDeleted(String),
    /// The shop puts it on hold, or ends the hold.
    Held(bool),
    /// A parcel leaves. Its `items` are filled in.
    Shipped(Shipment),
    /// Nothing is left to ship, although no parcel says so.
    Fulfilled,
    /// The ERP reports all returns so far.
    Returned(Returns),
}

/// Why an [`LedgerEvent`] cannot happen.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum LedgerRejection {
    /// The order is in this state.
    WrongState(OrderState),
    /// The order's money is in another currency than this one.
    CurrencyMismatch(String),
    /// Only this much is unpaid.
    Overpayment(Decimal),
    /// Only this much can still be refunded.
    RefundTooHigh(Decimal),

    /// The order has no such refund.
    UnknownRefund,
    /// Goods have left, so the order cannot be replaced.
    AlreadyShipped,
}

token_enum! {
    /// Why an order may not ship.
    pub enum Stop {
        /// It is cancelled or abandoned, or somebody has tried to cancel it.
        Cancelled = "cancelled",
        /// It is refunded in full.
        Refunded = "refunded",
        /// It waits for its first payment.
        AwaitingPayment = "awaiting_payment",
        /// It was paid in full, and then raised.
        Underpaid = "underpaid",
        /// The shop has put it on hold after its payment.
        OnHold = "on_hold",
    }
}

impl Ledger {
    /// The ledger of a new order.
    #[must_use]
    pub fn new(order: Order) -> Ledger {
        Ledger::from_stored(StoredLedger::new(order))
    }

    /// The order's current content.
    #[must_use]
    pub fn order(&self) -> &Order {
        &self.order
    }

    /// Where the order is between the shop and the ERP.
    #[must_use]
    pub fn state(&self) -> OrderState {
        self.state
    }

    /// The sum of the payments, including one that was booked by hand.
    #[must_use]
    pub fn paid(&self) -> Decimal {
        self.paid
    }

    /// The refunds, oldest first.
    #[must_use]
    pub fn refunds(&self) -> &[RefundEntry] {
        &self.refunds
    }

    /// The `lineId`s that edits have removed, reduced or made cheaper after the payment.
    #[must_use]
    pub fn lowered_lines(&self) -> &BTreeSet<String> {
        &self.lowered_lines
    }

    /// The shipments, oldest first.
    #[must_use]
    pub fn shipments(&self) -> &[Shipment] {
        &self.shipments
    }

    /// The goods that have come back, if the ERP has reported any.
    #[must_use]
    pub fn returns(&self) -> Option<&Returns> {
        self.returns.as_ref()
    }

    /// How much of the order has shipped. The ERP can finish an order with less than was ordered.
    #[must_use]
    pub fn fulfilment(&self) -> Fulfilment {
        self.fulfilment
    }

    /// Whether the goods wait until the order is paid.
    #[must_use]
    pub fn awaits_payment(&self) -> bool {
        self.awaits_payment
    }

    /// Whether the shop has put the order on hold after its payment.
    #[must_use]
    pub fn on_hold(&self) -> bool {
        self.on_hold
    }

    /// Whether payments covered the order until a change raised it. Only then can it be underpaid.
    #[must_use]
    pub fn was_paid_in_full(&self) -> bool {
        self.was_paid_in_full
    }

    /// The unpaid amount with which an operator has allowed the order to ship.
    #[must_use]
    pub fn accepted_unpaid(&self) -> Option<Decimal> {
        self.accepted_unpaid
    }

    /// The order's money.
    #[must_use]
    pub fn balance(&self) -> Balance {
        Balance {
            total: self.order.gross(),
            paid: self.paid,
            refunded: self.refunds.iter().map(|entry| entry.refund.amount).sum(),
            repaid: self.refunds.iter().map(|entry| entry.split.repaid).sum(),
            waived: self.refunds.iter().map(|entry| entry.split.waived).sum(),
            is_cancelled: self.state.is_cancelled(),
        }
    }

    /// The quantities of one line. A line without a `lineId` only has an ordered quantity.
    #[must_use]
    pub fn goods_of(&self, line: &OrderLine) -> Goods {
        let is_line = |line_id: &String| line.line_id.as_ref() == Some(line_id);
        let sum = |items: &[ShippedLine]| -> Decimal {
            items
                .iter()
                .filter(|item| is_line(&item.line_id))
                .map(|item| item.qty)
                .sum()
        };
        let credits = self.refunds.iter().flat_map(|entry| &entry.split.items);
        Goods {
            ordered: line.qty,
            credited: credits
                .filter(|item| is_line(&item.line_id))
                .map(|item| item.qty)
                .sum(),
            credited_returns: self
                .refunds
                .iter()
                .map(|entry| sum(&entry.split.returns))
                .sum(),
            shipped: self
                .shipments
                .iter()
                .map(|shipment| sum(&shipment.items))
                .sum(),
            returned: self.returns.iter().map(|returns| sum(&returns.items)).sum(),
        }
    }

    /// Each product line with its quantities. Other lines are not shipped.
    pub fn goods(&self) -> impl Iterator<Item = (&OrderLine, Goods)> {
        let products = self
            .order
            .items
            .iter()
            .filter(|line| line.kind == LineKind::Product);
        products.map(|line| (line, self.goods_of(line)))
    }

    /// What the warehouse has yet to ship of a product line. The ERP can finish an order with less.
    #[must_use]
    pub fn left_to_ship(&self, goods: &Goods) -> Decimal {
        let has_ended = self.fulfilment == Fulfilment::Shipped || self.state.is_cancelled();
        if has_ended {
            Decimal::ZERO
        } else {
            goods.open()
        }
    }

    /// Whether a refund took an unshipped piece of a line, although it could have meant a shipped one.
    #[must_use]
    pub fn is_assumed_unshipped(&self, line: &OrderLine) -> bool {
        let mut assumed = self
            .refunds
            .iter()
            .flat_map(|entry| &entry.split.assumed_unshipped);
        assumed.any(|line_id| line.line_id.as_ref() == Some(line_id))
    }

    /// Why the order may not ship now; `None` if it may.
    #[must_use]
    pub fn stop(&self) -> Option<Stop> {
        if self.state.cancelled_by().is_some() || self.state == OrderState::Abandoned {
            Some(Stop::Cancelled)
        } else if self.balance().is_fully_refunded() && !self.has_gift_card() {
            Some(Stop::Refunded)
        } else if self.awaits_payment {
            Some(Stop::AwaitingPayment)
        } else if self.payment_due().is_some() {
            Some(Stop::Underpaid)
        } else {
            self.on_hold.then_some(Stop::OnHold)
        }
    }

    /// Whether the order is to be cancelled, counting `pending` refunds that are not recorded yet.
    /// After a parcel, a full refund is a return instead.
    #[must_use]
    pub fn should_cancel_as_refunded(&self, pending: Decimal) -> bool {
        self.balance().with_refund(pending).is_fully_refunded()
            && self.fulfilment == Fulfilment::Open
            && !self.has_gift_card()
    }

    /// Whether a gift card paid a part, which no refund returns.
    #[must_use]
    pub fn has_gift_card(&self) -> bool {
        self.order
            .items
            .iter()
            .any(|line| line.kind == LineKind::GiftCard)
    }

    /// What the customer has to get back.
    #[must_use]
    pub fn refund_due(&self) -> Option<Decimal> {
        let balance = self.balance();
        let due = balance.owed()?.min(balance.net_paid());
        (due > self.tolerance(&balance)).then_some(due)
    }

    /// What the customer owes for an order that was paid in full, and then raised.
    #[must_use]
    pub fn payment_due(&self) -> Option<Decimal> {
        let balance = self.balance();
        let due = -balance.owed()?;
        (self.was_paid_in_full && due > self.accepted_unpaid.unwrap_or(self.tolerance(&balance)))
            .then_some(due)
    }

    /// A shop rounds the refund of a piece and the total without that piece separately.
    fn tolerance(&self, balance: &Balance) -> Decimal {
        if balance.repaid.is_zero() {
            Decimal::ZERO
        } else {
            tolerance::refund_of_goods(self.order.minor_unit())
        }
    }

    /// Whether every product is shipped or credited.
    #[must_use]
    pub fn has_nothing_open(&self) -> bool {
        self.goods().all(|(_, goods)| goods.open().is_zero())
    }

    /// Whether goods have come back that are neither refunded nor sent again. A refund without
    /// quantities settles them if it covers their price.
    #[must_use]
    pub fn has_outstanding_return(&self) -> bool {
        if self.returns.is_none()
            || self.state.cancelled_by().is_some()
            || self.balance().is_fully_refunded()
        {
            return false;
        }
        // Without ids, nothing says which lines have come back.
        if self.goods().any(|(line, _)| line.line_id.is_none()) {
            return true;
        }
        !self.refunds_cover(&[])
    }

    /// What refunds credit without naming a quantity.
    #[must_use]
    pub fn credit_without_goods(&self) -> Decimal {
        self.refunds
            .iter()
            .map(|entry| entry.credit_without_goods(&self.order))
            .sum()
    }

    /// Whether refunds without quantities cover the price of the unsettled returns, and of `more`.
    fn refunds_cover(&self, more: &[(&OrderLine, Decimal)]) -> bool {
        let unsettled = self
            .goods()
            .map(|(line, goods)| (line, goods.outstanding_return()));
        let pieces = unsettled
            .chain(more.iter().copied())
            .filter(|(_, qty)| !qty.is_zero());
        let price = crate::money::sum(pieces.map(|(line, qty)| self.order.price_of(line, qty)));
        price.is_some_and(|price| {
            price - self.credit_without_goods()
                <= tolerance::refund_of_goods(self.order.minor_unit())
        })
    }

    /// The refund with this id.
    #[must_use]
    pub fn refund(&self, refund_id: &str) -> Option<&RefundEntry> {
        self.refunds
            .iter()
            .find(|entry| entry.id.as_deref() == Some(refund_id))
    }

    /// The ledger after an event.
    pub fn apply(&self, event: &LedgerEvent) -> Result<Ledger, LedgerRejection> {
        let mut next = self.clone();
        match event {
            LedgerEvent::State(event) => next.state = self.state.apply(*event)?,
            LedgerEvent::Replaced(order) => next.replace(order)?,
            LedgerEvent::Amended(order) => next.amend(order)?,
            LedgerEvent::Paid(_, payment) => next.pay(payment)?,
            LedgerEvent::UnderpaymentAccepted => next.accepted_unpaid = self.balance().payable(),
            LedgerEvent::Refunded(id, refund) => next.add_refund(id, refund)?,
            LedgerEvent::RefundDeleted(id) => next.delete_refund(id)?,
            LedgerEvent::Held(on_hold) => next.on_hold = *on_hold,
            LedgerEvent::Shipped(shipment) => next.ship(shipment),
            LedgerEvent::Fulfilled => next.fulfil()?,
            LedgerEvent::Returned(returns) => next.returns = Some(returns.clone()),
        }
        if matches!(
            event,
            LedgerEvent::Amended(_) | LedgerEvent::Refunded(..) | LedgerEvent::RefundDeleted(_)
        ) {
            next.follow_open_goods(self);
        }
        next.was_paid_in_full |= self.balance().is_paid() && !next.balance().is_paid();
        next.awaits_payment &= next.order.waits_for_payment() && !next.balance().is_paid();
        if next.balance().is_paid() {
            next.accepted_unpaid = None;
        }
        Ok(next)
    }

    /// Counts a shipment that a planner is about to record, so that the planner's next steps see
    /// its goods. Unlike [`LedgerEvent::Shipped`], this leaves the fulfilment as it is.
    pub fn assume_shipment(&mut self, shipment: Shipment) {
        self.shipments.push(shipment);
    }

    /// Replaces the returns with those that a planner has just read from the ERP, so that the
    /// planner's next steps see them. `None` means that the ERP reports no return.
    pub fn assume_returns(&mut self, returns: Option<Returns>) {
        self.returns = returns;
    }

    fn replace(&mut self, order: &Order) -> Result<(), LedgerRejection> {
        self.state = self.state.apply(StateEvent::Resubmitted)?;
        if self.fulfilment != Fulfilment::Open {
            return Err(LedgerRejection::AlreadyShipped);
        }
        if !self.paid.is_zero() || !self.refunds.is_empty() {
            self.check_currency(&order.currency)?;
        }
        // Before the export a hold can still begin.
        self.awaits_payment |= self.paid.is_zero();
        self.edit(order);
        Ok(())
    }

    fn amend(&mut self, order: &Order) -> Result<(), LedgerRejection> {
        if !self.state.is_in_erp() {
            return Err(LedgerRejection::WrongState(self.state));
        }
        self.check_currency(&order.currency)?;
        self.edit(order);
        Ok(())
    }

    fn edit(&mut self, order: &Order) {
        let previous = std::mem::replace(&mut self.order, order.clone());
        if previous.gross() != order.gross() {
            self.paid += std::mem::take(&mut self.paid_ahead);
        }
        self.repay_struck_goods(&previous);
        self.repay_overpayment();
    }

    fn pay(&mut self, payment: &Payment) -> Result<(), LedgerRejection> {
        if !self.state.takes_payments() {
            return Err(LedgerRejection::WrongState(self.state));
        }
        self.check_currency(&payment.currency)?;
        self.unwaive_refunds_made_after(payment.paid_at, payment.amount);
        if let Some(unpaid) = self
            .balance()
            .payable()
            .filter(|unpaid| payment.amount > *unpaid)
        {
            return Err(LedgerRejection::Overpayment(unpaid));
        }
        self.paid += payment.amount;
        // Edits do not reach a cancelled order, so this may have been all that it cost by then.
        self.was_paid_in_full |= !self.state.is_active() && !self.balance().is_paid();
        Ok(())
    }

    /// A refund that is dated after a payment did move money, although it was recorded first.
    fn unwaive_refunds_made_after(&mut self, paid_at: Option<Timestamp>, mut paid: Decimal) {
        for entry in self
            .refunds
            .iter_mut()
            .filter(|entry| paid_at.is_some() && entry.refund.refunded_at > paid_at)
        {
            let paid_out = entry.split.waived.min(paid);
            entry.split.waived -= paid_out;
            paid -= paid_out;
        }
    }

    fn add_refund(&mut self, id: &str, refund: &Refund) -> Result<(), LedgerRejection> {
        self.check_currency(&refund.currency)?;
        let balance = self.balance();
        let mut entry = self.split_refund(Some(id.to_owned()), refund.clone());

        if refund.amount > balance.refundable() {
            return Err(LedgerRejection::RefundTooHigh(balance.refundable()));
        }
        for item in &entry.split.items {
            let Some(goods) = self
                .order
                .line(&item.line_id)
                .map(|line| self.goods_of(line))
            else {
                continue;
            };
            let returned = item.qty.min(goods.outstanding_return());
            if !returned.is_zero() {
                entry.split.returns.push(ShippedLine {
                    line_id: item.line_id.clone(),
                    qty: returned,
                });
            }
            let is_partly_shipped = goods.kept() > Decimal::ZERO && goods.open() > Decimal::ZERO;
            if is_partly_shipped && item.qty > goods.outstanding_return() && item.qty < goods.due()
            {
                entry.split.assumed_unshipped.push(item.line_id.clone());
            }
        }
        self.refunds.push(entry);
        self.repay_overpayment();
        Ok(())
    }

    fn delete_refund(&mut self, id: &str) -> Result<(), LedgerRejection> {
        let place = self
            .refunds
            .iter()
            .position(|entry| entry.id.as_deref() == Some(id));
        self.refunds
            .remove(place.ok_or(LedgerRejection::UnknownRefund)?);
        Ok(())
    }

    fn ship(&mut self, shipment: &Shipment) {
        self.shipments.push(shipment.clone());
        let is_last = shipment.last.unwrap_or_else(|| self.has_nothing_open());
        if self.fulfilment != Fulfilment::Shipped {
            self.fulfilment = if is_last {
                Fulfilment::Shipped
            } else {
                Fulfilment::Partly
            };
        }
    }

    fn fulfil(&mut self) -> Result<(), LedgerRejection> {
        if !self.state.is_in_erp() && self.state != OrderState::Accepted {
            return Err(LedgerRejection::WrongState(self.state));
        }
        self.fulfilment = Fulfilment::Shipped;
        Ok(())
    }

    /// More goods to ship make a finished order open again, and taking its rest off finishes it.
    fn follow_open_goods(&mut self, before: &Ledger) {
        let open_before = |line: &OrderLine| {
            let old = before.order.line(line.line_id.as_ref()?);
            Some(old.map_or(Decimal::ZERO, |old| before.goods_of(old).open()))
        };
        if self
            .goods()
            .any(|(line, goods)| open_before(line).is_some_and(|open| goods.open() > open))
        {
            self.fulfilment = if self.shipments.is_empty() {
                Fulfilment::Open
            } else {
                Fulfilment::Partly
            };
        } else if self.fulfilment == Fulfilment::Partly
            && self.has_nothing_open()
            && !self.balance().is_fully_refunded()
        {
            self.fulfilment = Fulfilment::Shipped;
        }
    }

    fn check_currency(&self, currency: &str) -> Result<(), LedgerRejection> {
        if self.order.currency == currency {
            Ok(())
        } else {
            Err(LedgerRejection::CurrencyMismatch(currency.to_owned()))
        }
    }
}
