//! Compares the shop with Odoo's tables: the money in the bank, the books, and the goods. It uses
//! nothing of the service but the codes of the open issues.

use super::generator::{Event, Method, PRODUCTS};
use super::play::Play;
use super::sale::{ADDED, Line, Sale, street};
use super::shop::{Shop, Status, price};

#[derive(Clone, Copy, Debug)]
pub enum Difference {
    /// The books do not have what the customer has paid, or is going to.
    Money,
    /// The payment by card is not booked exactly once.
    Payment,
    /// The order is cancelled on one side only.
    Status,
    /// An open delivery has another address.
    Address,
    TooFewGoods,
    /// Goods leave that are not ordered, refunded, or have to wait.
    TooManyGoods,
}

#[derive(Debug)]
#[expect(dead_code, reason = "the fields are printed")]
pub enum Violation {
    /// Shop and Odoo differ, and no issue says so.
    Silence(Difference),
    /// They agree, and an issue says that they do not.
    FalseAlarm(String),
    /// They still differ after a clerk has followed all advice.
    AdviceFails(Difference),
    IssueStays(String),
    /// Odoo has rejected an ordinary action.
    StaffCannotWork,
}

fn price_paid(shop: &Shop) -> i64 {
    if shop.paid_at.is_some() {
        shop.cash
    } else {
        shop.rest()
    }
}

fn waits(shop: &Shop) -> bool {
    shop.awaits_transfer() || (shop.status == Status::OnHold && shop.paid_at.is_some())
}

/// What is going to leave. Goods that rightly wait have no delivery yet.
fn coming(shop: &Shop, line: &Line) -> i64 {
    if waits(shop) && price_paid(shop) > 0 {
        line.qty - line.kept
    } else {
        line.open
    }
    .max(0)
}

/// Invoices less credit notes, with what Odoo is going to invoice.
fn net(shop: &Shop, sale: &Sale<'_>) -> i64 {
    let uninvoiced = |line: &Line| match sale.head.state.as_str() {
        "sale" if line.by_delivery => line.to_invoice + coming(shop, line),
        "sale" => line.to_invoice,
        "draft" if price_paid(shop) != 0 => line.qty - line.invoiced,
        _ => 0,
    };
    sale.booked()
        + sale
            .lines
            .iter()
            .map(|line| line.price * uninvoiced(line))
            .sum::<i64>()
}

fn difference(play: &Play<'_>) -> Option<Difference> {
    let shop = &play.shop;
    let sale = play.sale();
    let paid = price_paid(shop);
    let has_goods = sale
        .iter()
        .flat_map(|sale| &sale.lines)
        .any(|line| line.kept > 0);
    let Some(sale) = sale.as_ref().filter(|sale| !sale.is_cancelled()) else {
        return first([
            (
                shop.cash != 0 || sale.as_ref().is_some_and(|sale| sale.booked() != 0),
                Difference::Money,
            ),
            (shop.is_active() && paid > 0, Difference::Status),
            (has_goods && paid > 0, Difference::TooManyGoods),
            (
                has_goods && shop.refunds.is_empty(),
                Difference::TooManyGoods,
            ),
        ]);
    };
    let by_card = Vec::from_iter(
        (shop.method == Method::Card).then(|| 100 * price(play.sequence.setup.ordered)),
    );
    let is_leaving = sale.lines.iter().any(|line| line.open > 0);
    let always = first([
        (net(shop, sale) != 100 * paid, Difference::Money),
        (sale.head.payments != by_card, Difference::Payment),
        (
            is_leaving && (waits(shop) || paid <= 0),
            Difference::TooManyGoods,
        ),
    ]);
    if always.is_some() || paid <= 0 {
        return always;
    }
    let lines = PRODUCTS.map(|product| sale.goods(product));
    let goods = lines.each_ref().map(|line| line.kept + coming(shop, line));
    let unrefunded = PRODUCTS.map(|product| shop.ordered[product] - shop.refunded_pieces(product));
    // After a reduction, a refund's quantity may be the piece that was struck.
    let due = if shop.was_reduced {
        shop.ordered
    } else {
        unrefunded
    };
    let most = |product: usize| {
        if lines[product].open > 0 {
            due[product]
        } else {
            shop.ordered[product]
        }
    };
    // A refund without quantities can be for returned pieces, and for no others.
    let least = |product: usize| unrefunded[product] - lines[product].returned;
    first([
        (shop.status == Status::Cancelled, Difference::Status),
        (
            sale.head.streets.iter().any(|other| *other != street(shop)),
            Difference::Address,
        ),
        (
            price(PRODUCTS.map(|product| goods[product].min(due[product]))) < paid,
            Difference::TooFewGoods,
        ),
        (
            PRODUCTS
                .iter()
                .any(|&product| goods[product] < least(product)),
            Difference::TooFewGoods,
        ),
        (
            PRODUCTS
                .iter()
                .any(|&product| goods[product] > most(product)),
            Difference::TooManyGoods,
        ),
        (
            sale.line(ADDED).kept + sale.line(ADDED).open > 0,
            Difference::TooManyGoods,
        ),
        (
            shop.awaits_transfer() && has_goods,
            Difference::TooManyGoods,
        ),
    ])
}

fn first<const N: usize>(checks: [(bool, Difference); N]) -> Option<Difference> {
    checks
        .into_iter()
        .find_map(|(differs, difference)| differs.then_some(difference))
}

/// Whether an issue asks for a decision that is due although the figures agree.
fn is_decision_due(play: &Play<'_>, code: &str) -> bool {
    let shop = &play.shop;
    let lines = play.sale().map(|sale| sale.lines).unwrap_or_default();
    let has_shipped = lines.iter().any(|line| line.kept + line.returned > 0);
    let was_cancelled_at_desk = play
        .sequence
        .steps
        .iter()
        .any(|step| matches!(step.event, Event::CancelAtDesk));
    let is_called_off = !shop.is_active() || price_paid(shop) <= 0;
    match code {
        "goods_stopped" => waits(shop) || is_called_off,
        "goods_returned" => waits(shop) && lines.iter().any(|line| line.returned > 0),
        "cancel_rejected" => is_called_off || was_cancelled_at_desk,
        "refunded_but_shipped" => is_called_off && has_shipped,
        "reopen_waiting" => shop.is_active() && is_called_off,
        "change_rejected" => shop.address != 0 && has_shipped,
        _ => false,
    }
}

/// No silence, and no false alarm.
pub fn check_issues(play: &Play<'_>) -> Result<(), Violation> {
    let open = play.open_issues();
    match difference(play) {
        Some(difference) if open.is_empty() => Err(Violation::Silence(difference)),
        Some(_) => Ok(()),
        None => open
            .into_iter()
            .find(|code| !is_decision_due(play, code))
            .map(Violation::FalseAlarm)
            .map_or(Ok(()), Err),
    }
}

/// Advice works.
pub fn check_agreement(play: &Play<'_>) -> Result<(), Violation> {
    let stays = play.open_issues().pop().map(Violation::IssueStays);
    stays
        .or(difference(play).map(Violation::AdviceFails))
        .map_or(Ok(()), Err)
}
