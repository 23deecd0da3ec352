//! Decides which refunds still have to be booked as outgoing payments, and in which journal.
//!
//! A customer pays 100 by card, and is refunded 30. The card provider has returned those 30, so the
//! service books them in the card journal. A journal never pays out more than it has received. A
//! refund that went back by bank is left to staff, and one that may have waits for an answer.
//!
//! Staff book outgoing payments too. Such a booking is for a refund if it names that refund, or has
//! exactly its amount. A booking of 10 does neither, and the service does not guess what it is for.
//! It pays out nothing more for this order, and an issue says that 20 are still to be booked.

use model::refund::ReturnedVia;
use rust_decimal::Decimal;

use super::{Obstacle, Payout};
use crate::ledger::{Ledger, RefundEntry};
use crate::sale::{ErpId, MoneyBooking, MoneyOrigin, MoneyStatus, SaleMoney};
use crate::tolerance;

/// The payouts that the refunds in `refund_ids` lack, each ready to be booked or with its obstacle.
pub(super) fn missing(
    ledger: &Ledger,
    money: &SaleMoney,
    invoiced_customer: Option<&ErpId>,
    refund_ids: &[String],
) -> Vec<Result<Payout, Obstacle>> {
    let outgoing = OutgoingMoney::assign(ledger, money, refund_ids);
    let mut missing: Vec<_> = outgoing.questions().map(Err).collect();

    // If staff have cancelled all that was received, the comparison reports that cause, and the
    // payouts wait. The questions do not, because an answer can make a payout due.
    let has_received = money.posted().any(|one| one.amount > Decimal::ZERO);
    if !has_received {
        return missing;
    }

    for refund in ledger.refunds() {
        missing.extend(payout_in_wrong_journal(refund, ledger, money).map(Err));
    }

    if !outgoing.unexplained.is_empty() {
        missing.extend(outgoing.stop().map(Err));
        return missing;
    }

    let mut journals = payment_journals(&outgoing);
    for (refund, refund_id, mut unpaid) in outgoing.ours_to_pay() {
        for journal in &mut journals {
            let amount = unpaid.min(journal.left);
            if amount <= Decimal::ZERO || has_our_payout(refund, journal.id, money) {
                continue;
            }
            journal.left -= amount;
            unpaid -= amount;

            let payout = Payout {
                refund_id: refund_id.to_owned(),
                journal: journal.id.clone(),
                customer: payee(journal.payer, invoiced_customer, money).cloned(),
                amount,
            };
            let obstacle = outgoing.possibly_paid_out(refund, refund_id, amount);
            missing.push(obstacle.map_or(Ok(payout), Err));
        }

        if unpaid > Decimal::ZERO {
            missing.push(Err(Obstacle::NoJournalCovers {
                refund_id: refund_id.to_owned(),
                amount: unpaid,
            }));
        }
    }

    missing
}

/// What an outgoing payment can be for.
#[derive(Clone, Copy)]
enum Purpose<'a> {
    /// A refund that the service pays out, and our id of it.
    OurRefund(&'a RefundEntry, &'a str),
    /// A refund whose money may not have gone back. It has our id if the service can ask about that.
    UnconfirmedRefund(Option<&'a str>),
    /// Any other refund.
    RefundOfStaff,
    /// A chargeback.
    Reversal,
    /// Taking back what the ERP has received beyond the order's payments. Staff do that to correct
    /// a mistake, and to move a payment to another customer.
    Correction,
}

impl<'a> Purpose<'a> {
    fn of_refund(
        refund: &'a RefundEntry,
        ledger: &Ledger,
        money: &SaleMoney,
        refund_ids: &[String],
    ) -> Self {
        // A refund that was booked by hand may only record a chargeback.
        if refund.id.is_none() && !ledger.reversals().is_empty() {
            return Purpose::UnconfirmedRefund(None);
        }

        let Some(id) = refund.id.as_ref().filter(|id| refund_ids.contains(id)) else {
            return Purpose::RefundOfStaff;
        };
        if refund.returned_via() == ReturnedVia::Unknown {
            return Purpose::UnconfirmedRefund(Some(id));
        }

        // A payout that staff have cancelled is not booked again.
        let mut bookings = money.bookings.iter();
        let was_cancelled =
            bookings.any(|one| one.status == MoneyStatus::Cancelled && one.is_payout_of(refund));
        if was_cancelled || !refund.returned_via().is_by_provider() {
            return Purpose::RefundOfStaff;
        }

        Purpose::OurRefund(refund, id)
    }

    /// Whether a booking that names no refund of the order can have this purpose.
    ///
    /// If it is ours, it has paid out a refund that the shop has since deleted. It has left the
    /// payment's journal, so it stands for no money that has gone another way, or may have.
    fn suits(self, booking: &MoneyBooking) -> bool {
        booking.is_by_staff() || matches!(self, Purpose::OurRefund(..) | Purpose::Correction)
    }

    /// Whether the service would do the same next, whichever of the two a booking is for.
    fn is_like(self, other: Purpose<'_>) -> bool {
        use Purpose::{Correction, OurRefund, RefundOfStaff, Reversal};

        matches!(
            (self, other),
            (OurRefund(..), OurRefund(..))
                | (
                    RefundOfStaff | Reversal | Correction,
                    RefundOfStaff | Reversal | Correction
                )
        )
    }
}

/// An order's outgoing money beside the sale's outgoing payments. Amounts are above zero.
struct OutgoingMoney<'a> {
    ledger: &'a Ledger,
    money: &'a SaleMoney,
    /// What no booking is assigned to. The refunds are oldest first.
    unbooked: Vec<(Purpose<'a>, Decimal)>,
    /// The bookings that are assigned to nothing, or that exceed the refund which they name. Each
    /// has that amount.
    unexplained: Vec<(&'a MoneyBooking, Decimal)>,
    /// The bookings that are assigned to a reversal.
    of_reversals: Vec<&'a MoneyBooking>,
}

impl<'a> OutgoingMoney<'a> {
    /// Assigns the sale's outgoing payments by their names, and the others by their amounts.
    fn assign(ledger: &'a Ledger, money: &'a SaleMoney, refund_ids: &[String]) -> Self {
        let mut outgoing = OutgoingMoney {
            ledger,
            money,
            unbooked: Vec::new(),
            unexplained: Vec::new(),
            of_reversals: Vec::new(),
        };

        for refund in ledger.refunds() {
            let unpaid = refund.moved() - paid_out_for(refund, money);
            let newest_payout = money.posted().filter(|one| one.is_payout_of(refund)).last();

            if unpaid > Decimal::ZERO {
                let purpose = Purpose::of_refund(refund, ledger, money, refund_ids);
                outgoing.unbooked.push((purpose, unpaid));
            } else if let Some(booking) = newest_payout
                && unpaid < Decimal::ZERO
            {
                outgoing.unexplained.push((booking, -unpaid));
            }
        }
        for entry in ledger.reversals() {
            outgoing
                .unbooked
                .push((Purpose::Reversal, entry.reversal.amount));
        }
        let surplus = received_beyond_paid(ledger, money);
        if surplus > Decimal::ZERO {
            outgoing.unbooked.push((Purpose::Correction, surplus));
        }

        for booking in money.posted() {
            let names_refund = ledger.refunds().iter().any(|one| booking.is_payout_of(one));
            if booking.amount < Decimal::ZERO && !names_refund && !is_rounding(booking, ledger) {
                outgoing.assign_by_amount(booking);
            }
        }

        outgoing
    }

    /// Assigns a booking to what has exactly its amount, unless that would be a guess.
    ///
    /// One refund of 30 is the service's to pay out, and another of 30 has gone back by bank. A
    /// booking of 30 may be for either, so it stays unexplained.
    fn assign_by_amount(&mut self, booking: &'a MoneyBooking) {
        let amount = -booking.amount;
        let mut fitting = (self.unbooked.iter().enumerate())
            .filter(|(_, (purpose, unbooked))| *unbooked == amount && purpose.suits(booking))
            .map(|(place, (purpose, _))| (place, *purpose));

        match fitting.next() {
            Some((place, purpose)) if fitting.all(|(_, other)| purpose.is_like(other)) => {
                self.unbooked.remove(place);
                if matches!(purpose, Purpose::Reversal) {
                    self.of_reversals.push(booking);
                }
            }
            _ => self.unexplained.push((booking, amount)),
        }
    }

    /// Each refund that the service has yet to pay out, with our id of it and its unpaid part.
    fn ours_to_pay(&self) -> impl Iterator<Item = (&'a RefundEntry, &'a str, Decimal)> {
        self.unbooked
            .iter()
            .filter_map(|(purpose, amount)| match *purpose {
                Purpose::OurRefund(refund, id) => Some((refund, id, *amount)),
                _ => None,
            })
    }

    /// A question for each unbooked refund of which nobody has said how its money went back.
    fn questions(&self) -> impl Iterator<Item = Obstacle> {
        self.unbooked
            .iter()
            .filter_map(|(purpose, amount)| match *purpose {
                Purpose::UnconfirmedRefund(Some(id)) => Some(Obstacle::ReturnUnknown {
                    refund_id: id.to_owned(),
                    amount: *amount,
                }),
                _ => None,
            })
    }

    /// The obstacle of an order with unexplained bookings. `None` if the service has nothing to pay
    /// out anyway, or if those bookings add up to all that is missing.
    fn stop(&self) -> Option<Obstacle> {
        let (refund, refund_id, _) = self.ours_to_pay().next()?;

        let mut gone_back = Decimal::ZERO;
        let mut to_correct = Decimal::ZERO;
        for (purpose, amount) in &self.unbooked {
            match purpose {
                // Nobody is asked to book money that may never have left.
                Purpose::UnconfirmedRefund(_) => {}
                Purpose::Correction => to_correct += amount,
                _ => gone_back += amount,
            }
        }

        // What staff have booked out only to correct a surplus has returned nothing.
        let unexplained: Decimal = self.unexplained.iter().map(|(_, amount)| amount).sum();
        let amount = gone_back - (unexplained - to_correct).max(Decimal::ZERO);
        if amount <= tolerance::booking(self.ledger.order().minor_unit()) {
            return None;
        }

        if let Some(obstacle) = self.possibly_paid_out(refund, refund_id, amount) {
            return Some(obstacle);
        }

        let bookings = self.unexplained.iter();
        let numbers = bookings.filter_map(|(booking, _)| booking.number.clone());
        Some(Obstacle::UnexplainedPayouts {
            amount,
            bookings: numbers.collect(),
        })
    }

    /// The obstacle to paying out `amount`, if staff have booked an outgoing payment that nothing
    /// ties to any sale, and that may be the same money.
    ///
    /// Any amount to the same customer may be, because staff can return several refunds at once. An
    /// expense, a booking without a customer, or one that equals a chargeback may be only if it has
    /// the amount of the payout or of its whole refund.
    fn possibly_paid_out(
        &self,
        refund: &RefundEntry,
        refund_id: &str,
        amount: Decimal,
    ) -> Option<Obstacle> {
        let mut bookings = Vec::new();
        for booking in &self.money.unassigned {
            let paid_out = -booking.amount;
            let has_same_amount = [amount, refund.moved()].contains(&paid_out);
            let went_to_customer =
                paid_out > Decimal::ZERO && booking.is_of_customer && !booking.is_expense;
            let is_chargeback = self.unbooked.iter().any(|(purpose, unbooked)| {
                matches!(purpose, Purpose::Reversal) && *unbooked == paid_out
            });

            if has_same_amount || (went_to_customer && !is_chargeback) {
                bookings.push(booking.number.clone());
            }
        }

        if bookings.is_empty() {
            return None;
        }
        Some(Obstacle::PossiblyPaidOut {
            refund_id: refund_id.to_owned(),
            amount,
            bookings,
        })
    }
}

/// The obstacle of a refund that the service has paid out, although its money went back by bank.
///
/// An operator answers "dashboard" for a refund of 30, and corrects that after the payout. Net paid
/// still agrees, but the card journal has 30 too little. If the answer is corrected to "not
/// returned", net paid differs, and the comparison reports that.
fn payout_in_wrong_journal(
    refund: &RefundEntry,
    ledger: &Ledger,
    money: &SaleMoney,
) -> Option<Obstacle> {
    if refund.returned_via() != ReturnedVia::Bank {
        return None;
    }

    // A webhook ERP names no journal, because it chooses one itself.
    let our_payouts = money.posted().filter(|booking| {
        !booking.is_by_staff() && booking.journal.is_some() && booking.is_payout_of(refund)
    });
    let amount = -our_payouts.map(|payout| payout.amount).sum::<Decimal>();

    // Staff can also take a payout back with an incoming payment of its amount.
    let is_taken_back = received_beyond_paid(ledger, money) >= amount;
    if amount.is_zero() || is_taken_back {
        return None;
    }

    Some(Obstacle::PaidOutInWrongJournal {
        refund_id: refund.id.clone()?,
        amount,
    })
}

/// By how much the sale's incoming bookings exceed the order's payments. Below zero if they fall
/// short of them.
fn received_beyond_paid(ledger: &Ledger, money: &SaleMoney) -> Decimal {
    let incoming = money
        .posted()
        .filter(|booking| booking.amount > Decimal::ZERO && !is_rounding(booking, ledger));
    let received: Decimal = incoming.map(|booking| booking.amount).sum();

    received - ledger.paid() - ledger.paid_ahead()
}

/// A journal in which the service has booked a payment of the order.
struct PaymentJournal<'a> {
    id: &'a ErpId,
    /// The customer on whose account that payment was booked.
    payer: Option<&'a ErpId>,
    /// What the journal still holds of the order's money.
    left: Decimal,
}

/// The journals from which the service may pay out, in the order of their first payments.
///
/// A journal stays the service's when staff cancel our payment and enter it again there. Any other
/// journal is reconciled by staff with their bank statements, which would book our payout again.
/// If staff have deleted our payment, nothing shows which journal was the service's.
fn payment_journals<'a>(outgoing: &OutgoingMoney<'a>) -> Vec<PaymentJournal<'a>> {
    let (ledger, money) = (outgoing.ledger, outgoing.money);
    let mut journals: Vec<PaymentJournal<'_>> = Vec::new();

    for booking in &money.bookings {
        let is_our_payment = matches!(booking.origin, MoneyOrigin::Payment { .. });
        let Some(id) = &booking.journal else {
            continue;
        };
        if !is_our_payment || journals.iter().any(|journal| journal.id == id) {
            continue;
        }

        // A payment provider can still refund a payment that was charged back.
        let is_in_journal = |one: &&MoneyBooking| one.journal.as_ref() == Some(id);
        let counted = money.posted().filter(|one| !is_rounding(one, ledger));
        let held: Decimal = counted.filter(is_in_journal).map(|one| one.amount).sum();
        let reversals = outgoing.of_reversals.iter().copied().filter(is_in_journal);
        let charged_back: Decimal = reversals.map(|one| -one.amount).sum();

        journals.push(PaymentJournal {
            id,
            payer: booking.customer.as_ref(),
            left: held + charged_back,
        });
    }

    journals
}

/// Whether staff have written off a few cents that rounding has left open. No money has moved for
/// those, so a refund of 30 is still paid out as 30, and not as 29.99.
fn is_rounding(booking: &MoneyBooking, ledger: &Ledger) -> bool {
    let is_tiny = booking.amount.abs() <= tolerance::booking(ledger.order().minor_unit());
    let mut refunds = ledger.refunds().iter();
    let may_be_payout =
        refunds.any(|refund| booking.is_payout_of(refund) || booking.amount == -refund.moved());

    booking.is_by_staff() && is_tiny && !may_be_payout
}

/// What is booked as paid out for this refund by name, as an amount above zero.
fn paid_out_for(refund: &RefundEntry, money: &SaleMoney) -> Decimal {
    let payouts = money.posted().filter(|one| one.is_payout_of(refund));
    -payouts.map(|payout| payout.amount).sum::<Decimal>()
}

fn has_our_payout(refund: &RefundEntry, journal: &ErpId, money: &SaleMoney) -> bool {
    money.posted().any(|booking| {
        !booking.is_by_staff()
            && booking.is_payout_of(refund)
            && booking.journal.as_ref() == Some(journal)
    })
}

/// The customer on whose account a payout is booked: the payer, unless staff have moved the money
/// to the customer of the invoice.
fn payee<'a>(
    payer: Option<&'a ErpId>,
    invoiced_customer: Option<&'a ErpId>,
    money: &SaleMoney,
) -> Option<&'a ErpId> {
    let of_payer = money.posted().filter(|one| one.customer.as_ref() == payer);
    let held_by_payer: Decimal = of_payer.map(|booking| booking.amount).sum();
    if held_by_payer > Decimal::ZERO {
        return payer;
    }

    invoiced_customer.or(payer)
}
