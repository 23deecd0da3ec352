//! Tells the [oracle](super::oracle) what the shop and Odoo's tables have.

use std::collections::BTreeSet;

use super::generator::{Event, PRODUCTS};
use super::money::Movement;
use super::oracle::Violation;
use super::oracle::facts::{
    BookFacts, BookingFacts, Bookkeeper, Facts, GoodsFacts, SaleFacts, StatementLine,
};
use super::play::Play;
use super::sale::{ADDED, Line, Sale, street};
use super::shop::{Shop, Status};

pub fn of(play: &Play<'_>) -> Facts {
    let sale = play.sale();
    let has_our_payment = sale.as_ref().is_some_and(Sale::has_payment_of_service);
    let statement = play.movements().into_iter().map(|movement| StatementLine {
        bookkeeper: bookkeeper_of(play, &movement, has_our_payment),
        cents: movement.amount,
        name: movement.name,
    });
    let mut steps = play.sequence.steps.iter();

    Facts {
        shop: play.shop.clone(),
        statement: statement.collect(),
        has_recorded_chargeback: false,
        has_unrecorded_chargeback: false,
        has_operator_cancelled: steps.any(|step| matches!(step.event, Event::CancelAtDesk)),
        sale: sale.map(|sale| SaleFacts {
            is_cancelled: sale.is_cancelled(),
            net: net(&play.shop, &sale),
            net_as_sent: None,
            may_invoice_deliveries: true,
            has_other_content: sale
                .head
                .streets
                .iter()
                .any(|one| *one != street(&play.shop)),
            goods: goods(&play.shop, &sale),
            books: Some(books(play, &sale)),
        }),
    }
}

fn bookkeeper_of(play: &Play<'_>, movement: &Movement, has_our_payment: bool) -> Bookkeeper {
    let setup = play.sequence.setup;

    // A payout leaves the journal of our payment, which a bank transfer does not.
    let is_for_service = if movement.amount > 0 {
        setup.books_payments
    } else {
        setup.pays_out && has_our_payment && !play.transfers.contains(movement)
    };

    if is_for_service {
        return Bookkeeper::Service;
    }
    Bookkeeper::Staff
}

/// What the customer has paid, or is going to.
fn price(shop: &Shop) -> i64 {
    if shop.paid_at.is_some() {
        shop.cash
    } else {
        shop.rest()
    }
}

/// What is going to leave. Goods that rightly wait have no delivery yet.
fn coming(shop: &Shop, line: &Line) -> i64 {
    let is_on_hold = shop.status == Status::OnHold && shop.paid_at.is_some();
    if (shop.awaits_transfer() || is_on_hold) && price(shop) > 0 {
        return (line.qty - line.kept).max(0);
    }
    line.open.max(0)
}

/// Invoices less credit notes, with what Odoo is going to invoice.
fn net(shop: &Shop, sale: &Sale<'_>) -> i64 {
    let uninvoiced = |line: &Line| match sale.head.state.as_str() {
        "sale" if line.by_delivery => line.to_invoice + coming(shop, line),
        "sale" => line.to_invoice,
        "draft" if price(shop) != 0 => line.qty - line.invoiced,
        _ => 0,
    };
    let to_invoice = sale.lines.iter().map(|line| line.price * uninvoiced(line));

    sale.booked() + to_invoice.sum::<i64>()
}

fn goods(shop: &Shop, sale: &Sale<'_>) -> GoodsFacts {
    let lines = PRODUCTS.map(|product| sale.goods(product));
    let each = |quantity: &dyn Fn(&Line) -> i64| lines.each_ref().map(quantity);
    let added = sale.line(ADDED);

    GoodsFacts {
        kept: each(&|line| line.kept),
        returned: each(&|line| line.returned),
        ever_shipped: each(&|line| line.kept + line.returned),
        open: each(&|line| coming(shop, line)),
        ready: each(&|line| line.open),
        has_added_line: added.kept + added.open > 0,
        ..GoodsFacts::default()
    }
}

fn books(play: &Play<'_>, sale: &Sale<'_>) -> BookFacts {
    let bookings = sale.bookings();

    let mut our_memos = BTreeSet::new();
    let mut ours = bookings.iter().filter(|booking| booking.is_of_service);
    let is_booked_twice = ours.any(|booking| !our_memos.insert(&booking.memo));

    let mut open = sale.open_items();
    open.retain(|item| item.is_tied_to_sale);
    let has_items_to_match =
        open.iter().any(|item| item.amount > 0) && open.iter().any(|item| item.amount < 0);

    let bookings = bookings.iter().map(|booking| BookingFacts {
        cents: booking.amount,
        unassigned: booking.unassigned(),
        stands_for: sale.stands_for(booking, &play.staff),
        is_of_service: booking.is_of_service,
    });

    BookFacts {
        tax: None,
        has_more_to_invoice: sale.offers_invoice(),
        has_draft: sale.has_draft(),
        are_kept_by_service: play.sequence.setup.invoice.is_some(),
        has_posted_invoice: sale.has_posted_invoice(),
        has_items_to_match,
        lacks_lost_invoice: false,
        has_lost_invoice: false,
        bookings: bookings.collect(),
        is_money_untouched: !play.staff.has_booked && play.shop.deleted_payouts == 0,
        misbooking: is_booked_twice.then_some(Violation::BookedTwice),
    }
}
