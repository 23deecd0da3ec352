//! Decides which refunds still have to be booked as outgoing payments, and in which journal.
//!
//! A customer pays 100 by card, and is refunded 30. The card provider has returned those 30, so the
//! service books them in the card journal. If staff have already booked 10 to that customer for
//! this sale, the service books only 20. A journal never pays out more than it has received.
//!
//! A refund that went back by bank is left to staff, and one that may have waits for an answer.

use model::refund::ReturnedVia;
use rust_decimal::Decimal;

use super::{Obstacle, Payout};
use crate::ledger::{Ledger, RefundEntry};
use crate::sale::{ErpId, MoneyBooking, MoneyOrigin, MoneyStatus, SaleMoney, UnassignedMoney};
use crate::tolerance;

/// A journal in which the service has booked a payment of the order.
struct PaymentJournal<'a> {
    id: &'a ErpId,
    /// The customer on whose account that payment was booked.
    payer: Option<&'a ErpId>,
    /// What the journal still holds of the order's money.
    left: Decimal,
}

/// The payouts that the refunds in `refund_ids` lack, each ready to be booked or with its obstacle.
pub(super) fn missing(
    ledger: &Ledger,
    money: &SaleMoney,
    invoiced_customer: Option<&ErpId>,
    refund_ids: &[String],
) -> Vec<Result<Payout, Obstacle>> {
    // If staff have cancelled all that was received, the comparison reports that cause, and the
    // payouts wait. The questions do not, because an answer can make a payout due.
    let has_received = money.posted().any(|one| one.amount > Decimal::ZERO);
    if !has_received {
        let questions = ledger.refunds().iter().filter_map(|refund| {
            let unpaid = refund.moved() - paid_out_for(refund, money);
            question_about(refund, unpaid, refund_ids)
        });
        return questions.map(Err).collect();
    }

    let money = &without_reversals(ledger, money);
    let mut journals = payment_journals(ledger, money);

    // The refunds that are left to staff come first. Staff's outgoing payments count for those
    // refunds before ours, and those refunds use up their share of the journals too.
    let mut refunds: Vec<&RefundEntry> = ledger.refunds().iter().collect();
    refunds.sort_by_key(|refund| id_if_ours(refund, money, refund_ids).is_some());

    // A refund that may have moved no money comes last. If it took a booking that is meant for one
    // of ours, that one would be paid out twice.
    refunds.sort_by_key(|refund| may_have_moved_no_money(refund, ledger));

    // But a booking of exactly 30 is for the refund of 30, and not partly for staff's refund of 20.
    refunds.sort_by_key(|refund| !has_booking_of_same_amount(refund, ledger, money));

    // Staff can return two refunds with one booking that names only the first.
    let mut paid_out_for_any_refund = paid_out_by_staff_without_refund(ledger, money);
    for refund in &refunds {
        let beyond_refund = paid_out_for(refund, money) - refund.moved();
        paid_out_for_any_refund += beyond_refund.max(Decimal::ZERO);
    }

    let mut paid_out_for_deleted = paid_out_for_deleted_refunds(ledger, money);
    let mut missing = Vec::new();
    for refund in refunds {
        let our_id = id_if_ours(refund, money, refund_ids);
        let mut unpaid = (refund.moved() - paid_out_for(refund, money)).max(Decimal::ZERO);

        let covered = unpaid.min(paid_out_for_any_refund);
        paid_out_for_any_refund -= covered;
        unpaid -= covered;

        // Our payout of a deleted refund has left the payment's journal. It can stand for a later
        // payout of ours, but not for money that has gone back by bank, or may have.
        if our_id.is_some() {
            let covered = unpaid.min(paid_out_for_deleted);
            paid_out_for_deleted -= covered;
            unpaid -= covered;
        }

        missing.extend(question_about(refund, unpaid, refund_ids).map(Err));
        missing.extend(payout_in_wrong_journal(refund, ledger, money).map(Err));

        for journal in &mut journals {
            let amount = unpaid.min(journal.left);
            if amount <= Decimal::ZERO || has_our_payout(refund, journal.id, money) {
                continue;
            }
            journal.left -= amount;
            unpaid -= amount;

            if let Some(refund_id) = our_id {
                let payout = Payout {
                    refund_id: refund_id.clone(),
                    journal: journal.id.clone(),
                    customer: payee(journal.payer, invoiced_customer, money).cloned(),
                    amount,
                };
                missing.push(unless_possibly_paid_out(payout, refund, &money.unassigned));
            }
        }

        if let Some(refund_id) = our_id
            && unpaid > Decimal::ZERO
        {
            missing.push(Err(Obstacle::NoJournalCovers {
                refund_id: refund_id.clone(),
                amount: unpaid,
            }));
        }
    }

    missing
}

/// Whether nobody has confirmed that the refund's money went back. A refund that was booked by hand
/// may only record a reversal, and the service cannot ask about such a refund.
fn may_have_moved_no_money(refund: &RefundEntry, ledger: &Ledger) -> bool {
    let is_booked_by_hand = refund.id.is_none();
    let may_record_reversal = is_booked_by_hand && !ledger.reversals().is_empty();

    refund.returned_via() == ReturnedVia::Unknown || may_record_reversal
}

/// The obstacle of a refund whose `unpaid` part the service would pay out, if it knew that the money
/// has left the payment provider.
fn question_about(
    refund: &RefundEntry,
    unpaid: Decimal,
    refund_ids: &[String],
) -> Option<Obstacle> {
    if refund.returned_via() != ReturnedVia::Unknown || unpaid <= Decimal::ZERO {
        return None;
    }

    Some(Obstacle::ReturnUnknown {
        refund_id: id_if_listed(refund, refund_ids)?.clone(),
        amount: unpaid,
    })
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

/// The sale's money without the bookings that staff have made for the order's reversals.
///
/// A customer is refunded 30, and charges 70 back. Staff's booking of 70 is for the chargeback, so
/// it neither pays the refund out nor stops its payout.
fn without_reversals(ledger: &Ledger, money: &SaleMoney) -> SaleMoney {
    let mut rest = money.clone();

    for entry in ledger.reversals() {
        let amount = -entry.reversal.amount;

        let of_sale = rest.bookings.iter().position(|booking| {
            let names_refund = ledger.refunds().iter().any(|one| booking.is_payout_of(one));
            let counts = booking.status == MoneyStatus::Posted;
            counts && booking.is_by_staff() && !names_refund && booking.amount == amount
        });
        if let Some(place) = of_sale {
            rest.bookings.remove(place);
            continue;
        }

        if let Some(place) = rest.unassigned.iter().position(|one| one.amount == amount) {
            rest.unassigned.remove(place);
        }
    }

    rest
}

fn id_if_listed<'a>(refund: &'a RefundEntry, refund_ids: &[String]) -> Option<&'a String> {
    refund.id.as_ref().filter(|id| refund_ids.contains(id))
}

/// The refund's id, if the service is to pay it out. A payout that staff have cancelled is not
/// booked again, so its refund is left to staff.
fn id_if_ours<'a>(
    refund: &'a RefundEntry,
    money: &SaleMoney,
    refund_ids: &[String],
) -> Option<&'a String> {
    let was_cancelled = money
        .bookings
        .iter()
        .any(|booking| booking.status == MoneyStatus::Cancelled && booking.is_payout_of(refund));
    if was_cancelled || !refund.returned_via().is_by_provider() {
        return None;
    }

    id_if_listed(refund, refund_ids)
}

/// The journals from which the service may pay out, in the order of their first payments.
///
/// A journal stays the service's when staff cancel our payment and enter it again there. Any other
/// journal is reconciled by staff with their bank statements, which would book our payout again.
/// If staff have deleted our payment, nothing shows which journal was the service's.
fn payment_journals<'a>(ledger: &Ledger, money: &'a SaleMoney) -> Vec<PaymentJournal<'a>> {
    let mut journals: Vec<PaymentJournal<'_>> = Vec::new();

    for booking in &money.bookings {
        let is_our_payment = matches!(booking.origin, MoneyOrigin::Payment { .. });
        let Some(id) = &booking.journal else {
            continue;
        };
        if !is_our_payment || journals.iter().any(|journal| journal.id == id) {
            continue;
        }

        let in_journal = money
            .posted()
            .filter(|one| one.journal.as_ref() == Some(id) && !is_rounding(one, ledger));
        journals.push(PaymentJournal {
            id,
            payer: booking.customer.as_ref(),
            left: in_journal.map(|one| one.amount).sum(),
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

/// Whether staff have paid out the amount of this refund, in one booking that names no refund.
fn has_booking_of_same_amount(refund: &RefundEntry, ledger: &Ledger, money: &SaleMoney) -> bool {
    money.posted().any(|booking| {
        let names_refund = ledger.refunds().iter().any(|one| booking.is_payout_of(one));
        booking.is_by_staff() && !names_refund && booking.amount == -refund.moved()
    })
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

/// What the service has paid out for refunds that the shop has since deleted, as an amount above
/// zero.
fn paid_out_for_deleted_refunds(ledger: &Ledger, money: &SaleMoney) -> Decimal {
    let payouts = money.posted().filter(|booking| {
        let names_refund = ledger.refunds().iter().any(|one| booking.is_payout_of(one));
        !booking.is_by_staff() && !names_refund && booking.amount < Decimal::ZERO
    });
    -payouts.map(|payout| payout.amount).sum::<Decimal>()
}

/// What staff have paid out without naming one of the order's refunds, as an amount above zero.
///
/// Staff also move a payment of 100 to another customer by booking 100 out and 100 in. The sale has
/// then received 100 more than was paid. Such a pair has returned nothing, and is left out.
///
/// On one customer's account, the same pair can be a payment that was entered twice, and the payout
/// of a refund of 100. It then counts as that payout, and the comparison reports the second payment.
fn paid_out_by_staff_without_refund(ledger: &Ledger, money: &SaleMoney) -> Decimal {
    let (mut incoming, outgoing): (Vec<&MoneyBooking>, Vec<&MoneyBooking>) = money
        .posted()
        .filter(|booking| booking.is_by_staff() && !is_rounding(booking, ledger))
        .partition(|booking| booking.amount > Decimal::ZERO);

    let mut surplus = received_beyond_paid(ledger, money);
    let mut paid_out = Decimal::ZERO;
    for booking in outgoing {
        let mut refunds = ledger.refunds().iter();
        if refunds.any(|refund| booking.is_payout_of(refund)) {
            continue;
        }

        let amount = -booking.amount;
        let may_be_payout = has_unpaid_refund_of(amount, ledger, money);
        let other_half = incoming.iter().position(|entered| {
            let moves_to_other_customer = entered.customer != booking.customer;
            entered.amount == amount && (moves_to_other_customer || !may_be_payout)
        });
        match other_half {
            Some(place) if amount <= surplus => {
                incoming.remove(place);
                surplus -= amount;
            }
            _ => paid_out += amount,
        }
    }

    paid_out
}

/// Whether the order has a refund of this amount that no booking names.
fn has_unpaid_refund_of(amount: Decimal, ledger: &Ledger, money: &SaleMoney) -> bool {
    let mut refunds = ledger.refunds().iter();
    refunds.any(|refund| refund.moved() == amount && paid_out_for(refund, money).is_zero())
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

/// Stops a payout if staff have booked an outgoing payment that nothing explains, and that may be
/// the same money.
///
/// Any amount to the same customer may be, because staff can return several refunds at once. An
/// expense, or a booking without a customer, may be only if it has the amount of the payout or of
/// its whole refund.
fn unless_possibly_paid_out(
    payout: Payout,
    refund: &RefundEntry,
    unassigned: &[UnassignedMoney],
) -> Result<Payout, Obstacle> {
    let mut bookings = Vec::new();
    for booking in unassigned {
        let has_same_amount = [payout.amount, refund.moved()].contains(&-booking.amount);
        let went_to_customer =
            booking.amount < Decimal::ZERO && booking.is_of_customer && !booking.is_expense;
        if has_same_amount || went_to_customer {
            bookings.push(booking.number.clone());
        }
    }

    if bookings.is_empty() {
        return Ok(payout);
    }
    Err(Obstacle::PossiblyPaidOut {
        refund_id: payout.refund_id,
        amount: payout.amount,
        bookings,
    })
}
