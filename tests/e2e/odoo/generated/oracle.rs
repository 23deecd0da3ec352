//! Compares the shop with Odoo's tables: the money in the bank, the books, and the goods. It uses
//! nothing of the service but the codes of the open issues.

mod money;

use super::generator::{Event, PRODUCTS, Pieces};
use super::play::Play;
use super::sale::{ADDED, Line, Sale, street};
use super::shop::{Shop, Status};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Difference {
    /// The books do not have what the customer has paid, or is going to.
    NetSale,
    /// Odoo's payments and payouts are not the money in the bank.
    NetPaid,
    /// The order is cancelled on one side only.
    Status,
    /// An open delivery has another address.
    Address,
    /// The customer gets less than the money is for.
    TooFewGoods,
    /// Goods leave that are not ordered, or are refunded.
    TooManyGoods,
    /// Goods leave that have to wait.
    GoodsTooEarly,
    /// The service is to invoice, and a delivered order is not invoiced.
    NotInvoiced,
}

#[derive(Debug)]
#[expect(dead_code, reason = "the fields are printed")]
pub enum Violation {
    /// Shop and Odoo differ, and no open issue concerns that difference.
    Silence(Difference),
    /// They agree, and an issue says that they do not.
    FalseAlarm(String),
    /// They still differ after a clerk has followed all advice.
    AdviceFails(Difference),
    IssueStays(String),
    /// The service has booked money that was booked already, or that has never moved.
    BookedTwice,
    /// A payment or a payout is missing or wrong, although only the service has booked money.
    MoneyNotBooked,
    /// The service is to match, and has left open items that cancel each other out.
    NotMatched,
    /// Odoo has rejected an ordinary action.
    StaffCannotWork,
}

impl Difference {
    /// Whether an issue with this code, or a dead letter of this kind, tells an operator of this
    /// difference or of its cause.
    fn is_concern_of(self, code: &str) -> bool {
        use Difference as D;

        let concerns: &[Difference] = match code {
            // The comparison's issues. A line that is missing or surplus changes the net sale too.
            "net_sale_differs" | "paid_not_refunded" => &[D::NetSale],
            "excess_delivery" => &[D::TooManyGoods, D::NetSale],
            "payment_differs" | "payout_stopped" => &[D::NetPaid],
            "invoicing_incomplete" => &[D::NotInvoiced],
            "refunded_goods_unclear" => &[D::TooFewGoods, D::NotInvoiced],

            // Goods that are missing, wait or have come back are not invoiced on delivery.
            "short_delivery" | "payment_due" | "goods_returned" => &[D::TooFewGoods, D::NetSale],
            "delivery_differs" | "goods_stopped" => &[D::GoodsTooEarly, D::TooFewGoods, D::NetSale],

            // One side has ended the order, so all that the other side still has differs.
            "cancel_rejected"
            | "cancelled_after_shipping"
            | "refunded_but_shipped"
            | "reopened_in_erp"
            | "reopen_waiting" => &[
                D::Status,
                D::NetSale,
                D::Address,
                D::TooFewGoods,
                D::TooManyGoods,
                D::GoodsTooEarly,
            ],

            // Something has not reached Odoo.
            "change_rejected" => &[D::Address, D::NetSale, D::TooFewGoods, D::TooManyGoods],
            "refund_deleted" | "refund_not_sent" | "refund.withdrawn" => {
                &[D::NetSale, D::NetPaid, D::TooFewGoods, D::TooManyGoods]
            }
            "payment_mismatch" => &[D::NetSale, D::NetPaid, D::TooFewGoods],

            _ => &[],
        };
        concerns.contains(&self)
    }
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

/// All that differs between the shop and Odoo.
fn differences(play: &Play<'_>, sale: Option<&Sale<'_>>) -> Vec<Difference> {
    let mut found = match sale {
        Some(sale) if !sale.is_cancelled() => differences_from_active_sale(&play.shop, sale),
        _ => differences_from_no_sale(&play.shop, sale),
    };
    let Some(sale) = sale else {
        return found;
    };

    if money::differs(play, sale) {
        found.push(Difference::NetPaid);
    }

    // The service invoices only what is proven, so any other difference comes first.
    let is_invoice_due = play.sequence.setup.invoice.is_some() && sale.is_delivered();
    if found.is_empty() && is_invoice_due && sale.has_unfinished_invoicing() {
        found.push(Difference::NotInvoiced);
    }

    found
}

/// The differences from an Odoo that has cancelled the sale, or has never had it.
fn differences_from_no_sale(shop: &Shop, sale: Option<&Sale<'_>>) -> Vec<Difference> {
    let is_paid = price_paid(shop) > 0;
    let is_invoiced = sale.is_some_and(|sale| sale.booked() != 0);
    let has_goods = sale.is_some_and(Sale::customer_has_goods);
    let keeps_unrefunded_goods = has_goods && (is_paid || shop.refunds.is_empty());

    those_that_apply([
        (shop.cash != 0 || is_invoiced, Difference::NetSale),
        (shop.is_active() && is_paid, Difference::Status),
        (keeps_unrefunded_goods, Difference::TooManyGoods),
    ])
}

fn differences_from_active_sale(shop: &Shop, sale: &Sale<'_>) -> Vec<Difference> {
    let paid = price_paid(shop);
    let is_leaving = sale.lines.iter().any(|line| line.open > 0);
    let may_not_leave = waits(shop) || paid <= 0;
    let has_left_unpaid = paid > 0 && shop.awaits_transfer() && sale.customer_has_goods();
    let is_too_early = (is_leaving && may_not_leave) || has_left_unpaid;

    let mut found = those_that_apply([
        (net(shop, sale) != 100 * paid, Difference::NetSale),
        (is_too_early, Difference::GoodsTooEarly),
    ]);

    // The order is fully refunded, and the customer may keep what has left.
    if paid <= 0 {
        return found;
    }

    let has_other_address = sale.head.streets.iter().any(|one| *one != street(shop));
    found.extend(those_that_apply([
        (shop.status == Status::Cancelled, Difference::Status),
        (has_other_address, Difference::Address),
        (are_goods_too_few(shop, sale), Difference::TooFewGoods),
        (are_goods_too_many(shop, sale), Difference::TooManyGoods),
    ]));
    found
}

/// What the customer has in the end.
fn delivered(shop: &Shop, sale: &Sale<'_>) -> Pieces {
    PRODUCTS.map(|product| {
        let line = sale.goods(product);
        line.kept + coming(shop, &line)
    })
}

fn unrefunded(shop: &Shop) -> Pieces {
    PRODUCTS.map(|product| shop.ordered[product] - shop.refunded_pieces(product))
}

/// The pieces that the money is for. After a reduction, a refund's quantity may be the piece that
/// was removed.
fn due(shop: &Shop) -> Pieces {
    if shop.was_reduced {
        return shop.ordered;
    }
    unrefunded(shop)
}

/// What the shop charges for these goods.
///
/// A mug is refunded with 10, and its price then rises to 12. The shop still has that mug on the
/// order, so it charges 2 for it, which no goods have to make up for.
fn worth(shop: &Shop, pieces: Pieces) -> i64 {
    let mut worth = shop.price_of(pieces);
    for refund in &shop.refunds {
        if let Some(product) = refund.piece {
            worth += (shop.prices[product] - refund.amount).max(0);
        }
    }
    worth
}

fn are_goods_too_few(shop: &Shop, sale: &Sale<'_>) -> bool {
    let goods = delivered(shop, sale);
    let counted = PRODUCTS.map(|product| goods[product].min(due(shop)[product]));
    if worth(shop, counted) < price_paid(shop).min(shop.rest()) {
        return true;
    }

    // A refund without quantities can be for returned pieces, and for no others.
    PRODUCTS.iter().any(|&product| {
        let least = unrefunded(shop)[product] - sale.goods(product).returned;
        goods[product] < least
    })
}

fn are_goods_too_many(shop: &Shop, sale: &Sale<'_>) -> bool {
    let added = sale.line(ADDED);
    if added.kept + added.open > 0 {
        return true;
    }

    // The customer may keep a refunded piece that has left, but is not to get another one.
    let goods = delivered(shop, sale);
    PRODUCTS.iter().any(|&product| {
        let most = if sale.goods(product).open > 0 {
            due(shop)[product]
        } else {
            shop.ordered[product]
        };
        goods[product] > most
    })
}

fn those_that_apply<const N: usize>(checks: [(bool, Difference); N]) -> Vec<Difference> {
    checks
        .into_iter()
        .filter_map(|(applies, difference)| applies.then_some(difference))
        .collect()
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
    let has_ended = !shop.is_active() || price_paid(shop) <= 0;
    match code {
        "goods_stopped" => waits(shop) || has_ended,
        "goods_returned" => waits(shop) && lines.iter().any(|line| line.returned > 0),
        "cancel_rejected" => has_ended || was_cancelled_at_desk,
        "refunded_but_shipped" => has_ended && has_shipped,
        "refunded_goods_unclear" => has_shipped && !shop.refunds.is_empty(),
        "reopen_waiting" => shop.is_active() && has_ended,
        "change_rejected" => shop.address != 0 && has_shipped,
        _ => false,
    }
}

/// Whether an open issue with this code claims a difference that does not exist.
fn is_false_alarm(
    code: &str,
    play: &Play<'_>,
    sale: Option<&Sale<'_>>,
    found: &[Difference],
) -> bool {
    let money_differs = found.contains(&Difference::NetPaid);

    match code {
        "payment_differs" => !money_differs,
        "payout_stopped" => !money_differs && !sale.is_some_and(money::has_unassigned_payout),
        "invoicing_incomplete" => !sale.is_some_and(Sale::has_unfinished_invoicing),
        _ => found.is_empty() && !is_decision_due(play, code),
    }
}

/// What the service must never do, whatever issues it raises about it.
fn check_bookings(play: &Play<'_>, sale: Option<&Sale<'_>>) -> Result<(), Violation> {
    let Some(sale) = sale else {
        return Ok(());
    };

    if money::is_booked_twice(play, sale) {
        return Err(Violation::BookedTwice);
    }
    if money::is_left_to_service(play) && money::differs(play, sale) {
        return Err(Violation::MoneyNotBooked);
    }
    if play.open_issues().is_empty() && money::lacks_matching(play, sale) {
        return Err(Violation::NotMatched);
    }
    Ok(())
}

/// No silence, and no false alarm.
pub fn check_issues(play: &Play<'_>) -> Result<(), Violation> {
    let sale = play.sale();
    check_bookings(play, sale.as_ref())?;

    let open = play.open_issues();
    let found = differences(play, sale.as_ref());
    for difference in &found {
        if !open.iter().any(|code| difference.is_concern_of(code)) {
            return Err(Violation::Silence(*difference));
        }
    }
    for code in open {
        if is_false_alarm(&code, play, sale.as_ref(), &found) {
            return Err(Violation::FalseAlarm(code));
        }
    }

    Ok(())
}

/// Advice works.
pub fn check_agreement(play: &Play<'_>) -> Result<(), Violation> {
    let sale = play.sale();
    check_bookings(play, sale.as_ref())?;

    if let Some(code) = play.open_issues().pop() {
        return Err(Violation::IssueStays(code));
    }
    if let Some(difference) = differences(play, sale.as_ref()).first() {
        return Err(Violation::AdviceFails(*difference));
    }
    Ok(())
}
