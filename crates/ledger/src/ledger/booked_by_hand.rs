//! Money that staff have entered in the ERP themselves. It counts in the balance, and the service
//! never sends it.

use model::refund::{Refund, RefundedLine};
use model::shipment::ShippedLine;
use model::time::Timestamp;
use rust_decimal::Decimal;

use super::goods::qty_of_line;
use super::{Ledger, Split};

/// A payment or a refund of the shop that was booked by hand. Amounts are in the order's currency.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum BookedByHand {
    /// The payment that the shop has reported for the order.
    Payment {
        /// What the customer has paid.
        amount: Decimal,
        /// When the customer paid, if the shop has said so.
        paid_at: Option<Timestamp>,
    },
    /// One of the shop's refunds.
    Refund {
        /// What is refunded.
        amount: Decimal,
        /// The lines that the refund names. Empty if they could not be read.
        items: Vec<RefundedLine>,
        /// Those of its pieces that had come back when it was booked. If that was not stored, the
        /// returns that are outstanding now count.
        returns: Option<Vec<ShippedLine>>,
        /// Whether it was granted before the payment, and so moved no money.
        is_before_payment: bool,
        /// What is known about its money.
        booking: RefundBooking,
    },
}

/// What is known about the money of a refund that was booked by hand. All of it counts as returned,
/// until an operator says that the refund records a reversal.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct RefundBooking {
    /// Tells it from the order's other refunds that were booked by hand.
    pub subject: String,
    /// Whether the shop has said that the money went back through the gateway or by bank.
    pub is_return_confirmed: bool,
    /// The part of the refund that only records reversals, and so has returned no money itself.
    pub unreturned: Decimal,
}

impl Ledger {
    /// When the customer made the payment that was booked by hand, if that is known.
    #[must_use]
    pub fn paid_by_hand_at(&self) -> Option<Timestamp> {
        self.paid_by_hand_at
    }

    /// Adds money that was booked by hand. Nothing is rejected, because the ERP has it already.
    pub fn add_booked_by_hand(&mut self, bookings: impl IntoIterator<Item = BookedByHand>) {
        let paid_before = self.paid;
        let refunds_before = self.refunds.len();

        let mut refunds = Vec::new();
        let mut facts_of_waived = Vec::new();
        let mut facts_of_others = Vec::new();
        for booking in bookings {
            match booking {
                BookedByHand::Payment { amount, paid_at } => {
                    self.add_payment_booked_by_hand(amount, paid_at);
                }
                BookedByHand::Refund {
                    amount,
                    items,
                    returns,
                    is_before_payment,
                    booking,
                } => {
                    let refund = self.refund_booked_by_hand(amount, items);
                    if is_before_payment {
                        self.add_waived_refund(refund);
                        facts_of_waived.push((returns, booking));
                    } else {
                        refunds.push((None, refund));
                        facts_of_others.push((returns, booking));
                    }
                }
            }
        }

        // These refunds come last, because their split depends on what was paid.
        self.add_refunds_without_split(refunds);
        self.limit_credits_to_total(refunds_before);

        // Their pieces count like those of any other refund, so an unshipped one no longer ships.
        let added = self.refunds.split_off(refunds_before).into_iter();
        let known_facts = facts_of_waived.into_iter().chain(facts_of_others);
        for (mut entry, (returns, booking)) in added.zip(known_facts) {
            entry.booking = Some(booking);

            let items = &mut entry.split.items;
            items.retain(|item| self.order.line(&item.line_id).is_some());

            match returns {
                Some(returns) => assign_to_returns(&mut entry.split, &returns),
                None => self.assign_credited_pieces(&mut entry.split),
            }
            self.refunds.push(entry);
        }

        // A shop's payment covers the whole order as it was at that time. If the payment does not
        // cover the order now, the order has been raised since.
        let has_added_payment = self.paid != paid_before;
        if has_added_payment && !self.balance().is_paid() {
            self.was_paid_in_full = true;
        }
    }

    /// Turns credit that exceeds a paid order's total into a repayment. Only the refunds that were
    /// booked by hand are changed. They begin at position `first`.
    ///
    /// A customer pays 100 and charges 20 back. The order is reduced to 80, and a refund of 100 is
    /// booked by hand. That refund credits 80, because credit notes must not exceed the invoices.
    fn limit_credits_to_total(&mut self, first: usize) {
        let balance = self.balance();
        let Some(total) = balance.total else {
            return;
        };
        let mut excess = (balance.credited() - total).min(balance.overpaid());

        for entry in self.refunds[first..].iter_mut().rev() {
            excess -= entry.turn_credit_into_repayment(excess, &self.order);
        }
    }

    /// Counts the shop's payment, which was booked by hand, as far as the order's total explains
    /// it.
    ///
    /// The order costs 100 here, and the payment is 130. The shop has raised the order, and that
    /// edit has not reached the ledger. So 100 count as paid, and 30 wait in `paid_ahead` for the
    /// edit. Otherwise the ledger would ask for a refund of 30.
    fn add_payment_booked_by_hand(&mut self, amount: Decimal, paid_at: Option<Timestamp>) {
        self.paid_by_hand_at = paid_at;

        // A shop reports one payment for an order. If the ledger has a payment, it is the same one.
        if self.paid.is_zero() {
            self.unwaive_refunds_made_after(paid_at, amount);
            self.paid = match self.balance().payable() {
                Some(unpaid) => unpaid.min(amount),
                None => amount,
            };
        }

        // No edit reaches a cancelled order, and the customer has to get the whole payment back.
        if self.state.is_cancelled() {
            self.paid = self.paid.max(amount);
        }

        if self.balance().is_paid() {
            self.awaits_payment = false;
        }
        self.paid_ahead = (amount - self.paid).max(Decimal::ZERO);
    }

    /// Adds a refund that was booked by hand before the payment. Such a refund moved no money, so
    /// all of it is waived, and none of it is a repayment.
    fn add_waived_refund(&mut self, refund: Refund) {
        let mut entry = self.split_refund(None, refund);
        entry.split.repaid = Decimal::ZERO;
        entry.split.waived = entry.refund.amount;

        self.refunds.push(entry);
    }

    /// A refund of which only the amount and the lines are known.
    fn refund_booked_by_hand(&self, amount: Decimal, items: Vec<RefundedLine>) -> Refund {
        Refund {
            order_id: String::new(),
            amount,
            currency: self.order.currency.clone(),
            external_refund_id: None,
            reason: None,
            items,
            taxes: Vec::new(),
            refunded_at: None,
            returned_via: None,
        }
    }
}

/// Assigns a refund's credited pieces to the `returns` that it was booked for.
///
/// A customer has received two of three mugs, and one mug is refunded. That refund is for the third
/// mug. It stays so if a mug comes back later, which is then a return of its own.
fn assign_to_returns(split: &mut Split, returns: &[ShippedLine]) {
    for item in &split.items {
        let qty = item.qty.min(qty_of_line(returns, &item.line_id));
        if !qty.is_zero() {
            let line_id = item.line_id.clone();
            split.returns.push(ShippedLine { line_id, qty });
        }
    }
}
