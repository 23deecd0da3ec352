//! The ledger: an order with its [state](OrderState), its [money](Balance) and its [goods](Goods).
//!
//! Whatever happens to an order is a [`LedgerEvent`], and [`Ledger::apply`] returns the next ledger
//! or rejects the event. [`Ledger::from_stored`] rebuilds a ledger from stored data. Only the
//! ledger's own methods change it. `docs/lifecycle.md` explains the rules.

use std::collections::BTreeSet;

use model::order::Order;
use model::shipment::Shipment;
use rust_decimal::Decimal;

mod assignment;
mod balance;
mod booked_by_hand;
mod books;
mod discount;
mod event;
mod goods;
mod legacy;
mod paid_in_erp;
mod payment_status;
mod repeat;
mod reversal;
mod split;
mod state;
mod stop;
mod stored;
mod surplus;
#[cfg(test)]
pub(crate) mod tests;
mod withdrawal;

pub use assignment::{RefundedGoods, UnclearRefund};
pub use balance::Balance;
pub use booked_by_hand::{PaymentByHand, RefundBooking};
pub use books::{Books, Document, DocumentKind, TakenBack};
pub use event::{LedgerEvent, LedgerRejection};
pub use goods::{Fulfilment, Goods, Returns};
pub use legacy::UnsplitBooking;
pub use payment_status::PaymentStatus;
pub use reversal::{ReversalEntry, ReversedPayment};
pub use split::{RefundEntry, Split};
pub use state::{CancelledBy, OrderState, StateEvent};
pub use stop::Stop;
pub use stored::StoredLedger;

/// An order, and everything that has happened to its money and goods.
///
/// The getter of each field says what the field means.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Ledger {
    order: Order,
    state: OrderState,
    paid: Decimal,
    paid_by_hand: Option<PaymentByHand>,
    reversals: Vec<ReversalEntry>,
    withdrawn_payments: Vec<ReversalEntry>,
    refunds: Vec<RefundEntry>,
    repeats: Vec<RefundEntry>,
    reduced_lines: BTreeSet<String>,
    shipments: Vec<Shipment>,
    returns: Option<Returns>,
    fulfilment: Fulfilment,
    awaits_payment: bool,
    on_hold: bool,
    was_paid_in_full: bool,
    accepted_unpaid: Option<Decimal>,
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

    /// The sum of the payments, including one that was booked by hand. No reversal lowers it.
    #[must_use]
    pub fn paid(&self) -> Decimal {
        self.paid
    }

    /// The refunds that count, oldest first.
    #[must_use]
    pub fn refunds(&self) -> &[RefundEntry] {
        &self.refunds
    }

    /// The `lineId`s that edits have removed or reduced after the payment. An empty text stands for
    /// an edit that has lowered only prices.
    #[must_use]
    pub fn reduced_lines(&self) -> &BTreeSet<String> {
        &self.reduced_lines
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

    /// Whether payments covered the order until a change raised it, or until one was reversed.
    #[must_use]
    pub fn was_paid_in_full(&self) -> bool {
        self.was_paid_in_full
    }

    /// The unpaid amount with which an operator has allowed the order to ship.
    #[must_use]
    pub fn accepted_unpaid(&self) -> Option<Decimal> {
        self.accepted_unpaid
    }

    /// The sums of the order's money.
    #[must_use]
    pub fn balance(&self) -> Balance {
        Balance {
            total: self.order.gross(),
            paid: self.paid,
            reversed: self.reversals.iter().map(|one| one.reversal.amount).sum(),
            refunded: self.refunds.iter().map(|entry| entry.refund.amount).sum(),
            repaid: self.refunds.iter().map(|entry| entry.split.repaid).sum(),
            waived: self.refunds.iter().map(|entry| entry.split.waived).sum(),
            unreturned: self.refunds.iter().map(RefundEntry::unreturned).sum(),
            is_cancelled: self.state.is_cancelled() || self.state == OrderState::Abandoned,
        }
    }

    /// The refund with this id.
    #[must_use]
    pub fn refund(&self, refund_id: &str) -> Option<&RefundEntry> {
        self.refunds
            .iter()
            .find(|entry| entry.id.as_deref() == Some(refund_id))
    }

    /// What identifies a refund in a question about its money, and in the answer. That is its id.
    ///
    /// For a refund that was booked by hand, it is the booking's subject and the number of
    /// reversals, because an answer about such a refund covers only the reversals so far.
    #[must_use]
    pub fn subject_of(&self, refund: &RefundEntry) -> Option<String> {
        match &refund.booking {
            Some(booking) => Some(format!("{}/{}", booking.subject, self.reversals.len())),
            None => refund.id.clone(),
        }
    }

    /// The refund with this [subject](Ledger::subject_of).
    #[must_use]
    pub fn refund_with_subject(&self, subject: &str) -> Option<&RefundEntry> {
        self.position_of_subject(subject)
            .map(|index| &self.refunds[index])
    }

    fn position_of_subject(&self, subject: &str) -> Option<usize> {
        let mut refunds = self.refunds.iter();
        refunds.position(|entry| self.subject_of(entry).as_deref() == Some(subject))
    }

    /// The sum that the refunds credit without naming any pieces.
    #[must_use]
    pub fn credit_without_goods(&self) -> Decimal {
        self.refunds
            .iter()
            .map(|entry| entry.credit_without_goods(&self.order))
            .sum()
    }

    /// The credit that can be for returned pieces which no refund names: all that the refunds
    /// credit beyond the present price of the pieces that they do name.
    #[must_use]
    pub fn credit_for_unnamed_returns(&self) -> Decimal {
        let refunds = self.refunds.iter();
        let above_prices: Decimal = refunds
            .map(|entry| entry.credit_above_prices(&self.order))
            .sum();

        self.credit_without_goods() + above_prices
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
}
