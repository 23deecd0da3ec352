//! Reads the money that earlier versions stored. The results must never change, so that an upgrade
//! keeps every balance.
//!
//! - Versions 0.1 and 0.2 stored no splits, and up to version 1.1 nothing that was booked by hand had
//!   one. The upgrade splits that money once, as version 1.1 did at each load.
//! - Version 0.3 stored some refunds as waived, although the customer had paid.

use model::refund::Refund;
use model::shipment::ShippedLine;
use model::time::Timestamp;
use rust_decimal::Decimal;

use super::goods::qty_of_line;
use super::split::names_pieces;
use super::{Ledger, RefundBooking};

/// Money that was booked by hand, and stored without a split.
#[derive(Clone, Debug)]
pub enum UnsplitBooking {
    /// The shop's payment.
    Payment {
        /// What the customer has paid.
        amount: Decimal,
        /// When the customer paid.
        paid_at: Timestamp,
        /// Whether the shop has stated that date.
        is_date_known: bool,
    },
    /// One of the shop's refunds.
    Refund {
        /// Its amount, lines and date.
        refund: Box<Refund>,
        /// What is known about its money.
        booking: RefundBooking,
        /// Those of its pieces that had come back when it was booked. If that was not stored, the
        /// returns that are outstanding now count.
        returns: Option<Vec<ShippedLine>>,
    },
}

impl Ledger {
    /// What counts as waived, although it was refunded after the payment that was booked by hand.
    ///
    /// A refund can be stored as waived because it came while that payment waited in an issue.
    /// Such an order keeps its balance and appears overpaid, but the customer has received that
    /// money.
    #[must_use]
    pub fn waived_after_payment(&self) -> Decimal {
        let Some(paid_at) = self.paid_by_hand_at() else {
            return Decimal::ZERO;
        };

        self.refunds
            .iter()
            .filter(|entry| entry.id.is_some())
            .filter(|entry| entry.refund.refunded_at.is_some_and(|at| at > paid_at))
            .map(|entry| entry.split.waived)
            .sum()
    }

    /// Splits and adds all that was booked by hand, oldest first, after the other refunds. The
    /// payment may be part of [`Ledger::paid`] already.
    pub fn add_unsplit_bookings(&mut self, bookings: Vec<UnsplitBooking>) {
        let paid_before = self.paid;
        let first = self.refunds.len();

        let mut after_payment = Vec::new();
        let mut facts = Vec::new();
        for booking in bookings {
            match booking {
                UnsplitBooking::Payment {
                    amount,
                    paid_at,
                    is_date_known,
                } => {
                    if self.paid.is_zero() && is_date_known {
                        self.unwaive_refunds_made_after(Some(paid_at), amount);
                    }
                    self.count_payment_by_hand(amount, paid_at);
                }
                UnsplitBooking::Refund {
                    mut refund,
                    booking,
                    returns,
                } => {
                    // The date played no part in the split.
                    let refunded_at = refund.refunded_at.take();
                    if booking.is_before_payment {
                        self.refunds.push(self.split_refund_by_hand(*refund, true));
                    } else {
                        after_payment.push((None, *refund));
                    }
                    facts.push((booking, returns, refunded_at));
                }
            }
        }

        // These refunds come last, because their split depends on what was paid.
        self.add_refunds_without_split(after_payment);
        facts.sort_by_key(|(booking, ..)| !booking.is_before_payment);
        self.limit_credits_booked_by_hand();

        let added = self.refunds.split_off(first);
        for (mut entry, (booking, returns, refunded_at)) in added.into_iter().zip(facts) {
            entry.booking = Some(booking);
            entry.refund.refunded_at = refunded_at;

            let split = &mut entry.split;
            split
                .items
                .retain(|item| self.order.line(&item.line_id).is_some());
            match returns {
                Some(returns) => {
                    let returned = split.items.iter().map(|item| ShippedLine {
                        line_id: item.line_id.clone(),
                        qty: item.qty.min(qty_of_line(&returns, &item.line_id)),
                    });
                    split.returns = returned.filter(|line| !line.qty.is_zero()).collect();
                }
                None => self.assign_credited_pieces(split),
            }
            self.refunds.push(entry);
        }

        if self.paid != paid_before && !self.balance().is_paid() {
            self.was_paid_in_full = true;
        }
    }

    /// Splits and adds refunds that were stored without a split. `refunds` has each one with its
    /// id, oldest first.
    ///
    /// Nothing says whether these refunds came before the payment, so the figures decide. An order
    /// of 100 has a payment of 90 and a refund of 10. The refund explains the missing 10, so it
    /// counts as waived: it came first, and moved no money.
    pub fn add_refunds_without_split(&mut self, refunds: Vec<(Option<String>, Refund)>) {
        let balance = self.balance();
        let overpaid = balance.overpaid();

        // If the order was once paid in full, the unpaid rest stems from a later edit instead.
        let refunded: Decimal = refunds.iter().map(|(_, refund)| refund.amount).sum();
        let refunds_explain_unpaid_rest =
            !self.was_paid_in_full && balance.payable().is_some_and(|unpaid| unpaid <= refunded);

        // The refund that is split first repays the overpayment. The likeliest repayment is a
        // refund of exactly that amount, and after that a refund that names no pieces.
        let mut by_likelihood: Vec<_> = refunds.into_iter().enumerate().collect();
        by_likelihood.sort_by_key(|(_, (_, refund))| {
            let has_other_amount = refund.amount != overpaid;
            let has_pieces = refund.items.iter().any(names_pieces);
            (has_other_amount, has_pieces)
        });

        let existing_refunds = self.refunds.len();
        let mut added_positions = Vec::new();
        for (position, (id, refund)) in by_likelihood {
            let mut entry = self.split_refund(id, refund);
            if refunds_explain_unpaid_rest {
                let unpaid = self.balance().payable().unwrap_or_default();
                entry.split.waived = entry.split.waived.max(unpaid.min(entry.credited()));
            }

            // The ledger keeps its refunds oldest first, in whichever order they were split.
            let older_refunds = added_positions.iter().filter(|added| **added < position);
            let index = existing_refunds + older_refunds.count();
            self.refunds.insert(index, entry);
            added_positions.push(position);
        }
    }
}
