//! Compares an order's money with the sale's: how much there is, and on whose account.

use std::collections::BTreeMap;

use rust_decimal::Decimal;

use super::net_paid::{self, Movement};
use super::{
    ComparedPayment, Comparison, ComparisonContext, Difference, DifferenceKind, Figure,
    NotBookedYet,
};
use crate::ledger::{Ledger, Stop};
use crate::sale::{ErpId, MoneyBooking, MoneyOrigin, SaleBooks, SaleMoney, payout_name};

/// Fills in net paid on both sides, and adds the differences in money.
pub(super) fn compare(
    comparison: &mut Comparison,
    ledger: &Ledger,
    money: &SaleMoney,
    books: Option<&SaleBooks>,
    context: &ComparisonContext<'_>,
) {
    let last_payments = context.last.iter().flat_map(|last| &last.payments);
    let booked_before: Vec<&str> = last_payments.map(|one| one.name.as_str()).collect();
    let movements = net_paid::movements(
        ledger,
        money,
        context.payments,
        context.payouts,
        &booked_before,
    );

    let mut amounts: Vec<Decimal> = money.posted().map(|booking| booking.amount).collect();
    amounts.extend(context.attributed.iter().map(|booking| booking.amount));
    let in_erp: Decimal = amounts.iter().sum();
    let received: Decimal = amounts.iter().filter(|one| one.is_sign_positive()).sum();
    let in_shop = ledger.balance().net_paid() + ledger.paid_ahead();
    let misplaced = misplaced_money(money, books);

    comparison.shop_net_paid = Some(in_shop);
    comparison.erp_net_paid = Some(in_erp);
    comparison.unassigned = context.attributed.to_vec();
    comparison.payments = movements
        .iter()
        .filter(|movement| movement.is_due)
        .map(|movement| compared_payment(movement, ledger, money, &misplaced))
        .collect();

    // A customer who buys on account pays the ERP's invoice, and the shop never hears of it.
    let has_payment = ledger.paid() + ledger.paid_ahead() > Decimal::ZERO;
    let expects_payment =
        ledger.stop() == Some(Stop::AwaitingPayment) || !ledger.withdrawn_payments().is_empty();
    if !has_payment && !expects_payment {
        comparison.skipped.push(Figure::NetPaid);
        return;
    }

    // Staff write off the cents by which the ERP has rounded its documents differently.
    let minor_digits = ledger.order().minor_digits();
    let tolerance = books.map_or(Decimal::ZERO, |books| {
        books.figures().tolerance(minor_digits)
    });
    if let Some(left_to_staff) = net_paid::not_booked_yet(&movements, in_erp, received, tolerance) {
        for movement in left_to_staff {
            comparison.not_booked_yet.push(NotBookedYet {
                name: movement.name.clone(),
                amount: movement.amount,
            });
        }
    } else {
        let difference = Difference::between(DifferenceKind::NetPaid, None, in_shop, in_erp);
        comparison.differences.push(difference);
    }

    for (customer, unmatched) in misplaced {
        let name = money
            .posted()
            .find(|one| one.customer.as_ref() == Some(customer) && !one.unmatched.is_zero())
            .and_then(name_of);
        let difference = Difference::between(DifferenceKind::Payer, name, unmatched, unmatched);
        comparison.differences.push(difference);
    }
}

/// The unmatched money of each customer who does not get the invoice, unless it adds up to zero.
///
/// A buyer pays 100, and then has the invoice made out to a company. Those 100 are misplaced, until
/// staff move them to the company's account.
fn misplaced_money<'a>(
    money: &'a SaleMoney,
    books: Option<&SaleBooks>,
) -> BTreeMap<&'a ErpId, Decimal> {
    let mut misplaced: BTreeMap<&ErpId, Decimal> = BTreeMap::new();
    let Some(invoiced_customer) = books.and_then(|books| books.customer.as_ref()) else {
        return misplaced;
    };

    for booking in money.posted() {
        if let Some(customer) = &booking.customer
            && customer != invoiced_customer
        {
            *misplaced.entry(customer).or_default() += booking.unmatched;
        }
    }

    misplaced.retain(|_, unmatched| !unmatched.is_zero());
    misplaced
}

/// A payment or a payout beside the bookings that have its name. Both amounts are without a sign.
fn compared_payment(
    movement: &Movement,
    ledger: &Ledger,
    money: &SaleMoney,
    misplaced: &BTreeMap<&ErpId, Decimal>,
) -> ComparedPayment {
    let refund = ledger
        .refunds()
        .iter()
        .find(|refund| payout_name(refund) == movement.name);
    let bookings: Vec<&MoneyBooking> = money
        .posted()
        .filter(|booking| match refund {
            Some(refund) => booking.is_payout_of(refund),
            None => booking.is_payment(&movement.name),
        })
        .collect();

    let in_erp: Decimal = bookings.iter().map(|booking| booking.amount).sum();
    let mut customers = bookings.iter().filter_map(|one| one.customer.as_ref());
    ComparedPayment {
        name: movement.name.clone(),
        shop: movement.amount.abs(),
        erp: in_erp.abs(),
        same_customer: !customers.any(|customer| misplaced.contains_key(customer)),
    }
}

/// What an operator calls a booking: the name of our payment, or else the ERP's number.
fn name_of(booking: &MoneyBooking) -> Option<&str> {
    match &booking.origin {
        MoneyOrigin::Payment { name } => Some(name),
        MoneyOrigin::Payout { .. } | MoneyOrigin::Staff { .. } => booking.number.as_deref(),
    }
}
