//! Compares the shop with the ERP. It knows nothing of credits and repayments: only the money in
//! the bank, the books, and the goods.

use order_service::issues::IssueCode;

use crate::erp::Sale;
use crate::generator::PRODUCTS;
use crate::shop::{Shop, Status, price};
use crate::world::World;

/// The issues that claim a difference in money or goods.
const ABOUT_THE_BALANCE: [IssueCode; 7] = [
    IssueCode::DeliveryDiffers,
    IssueCode::ExcessDelivery,
    IssueCode::NetSaleDiffers,
    IssueCode::PaidNotRefunded,
    IssueCode::PaymentDue,
    IssueCode::GoodsReturned,
    IssueCode::ShortDelivery,
];

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Difference {
    /// The books do not have what the customer has paid, or is going to.
    Money,
    /// The order is cancelled on one side only.
    Status,
    /// The sale has other lines than the order, or the open delivery another address.
    Content,
    /// The customer gets less than the money is for.
    TooFewGoods,
    /// Goods leave that are not ordered, refunded, or have to wait.
    TooManyGoods,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Violation {
    /// Shop and ERP differ, and no issue is open.
    Silence(Difference),
    /// They agree, and an issue says that they do not.
    FalseAlarm(IssueCode),
    /// They still differ after a clerk has followed all advice.
    AdviceFails(Difference),
    /// An issue outlasts its advice.
    IssueStays(IssueCode),
    /// The service is to invoice, and a delivered order has neither an invoice nor an issue.
    NotInvoiced,
}

fn difference(shop: &Shop, sale: Option<&Sale>) -> Option<Difference> {
    let price_paid = price_paid(shop);
    let Some(sale) = sale.filter(|sale| !sale.is_cancelled) else {
        let keeps_goods =
            sale.is_some_and(|sale| PRODUCTS.iter().any(|&product| sale.kept(product) > 0));
        return first([
            (
                shop.cash != 0 || sale.is_some_and(|sale| sale.net() != 0),
                Difference::Money,
            ),
            (shop.is_active() && price_paid > 0, Difference::Status),
            (
                keeps_goods && shop.refunds.is_empty(),
                Difference::TooManyGoods,
            ),
        ]);
    };
    // An edit in the ERP can happen to equal an unpaid rest. That is two differences, not none.
    if sale.net() != sale.net_as_sent() {
        return Some(Difference::Money);
    }
    let is_leaving = sale.ready() != [0, 0];
    if price_paid <= 0 {
        return first([
            (sale.net() != price_paid, Difference::Money),
            (is_leaving, Difference::TooManyGoods),
        ]);
    }
    let waits = shop.awaits_transfer() || (shop.status == Status::OnHold && shop.paid_at.is_some());
    let coming = if waits { sale.open } else { sale.ready() };
    let goods = PRODUCTS.map(|product| sale.kept(product) + coming[product]);
    // After a reduction, a refund's quantity may be the piece that was struck.
    let most = |product: usize| {
        let counts_refunds = !shop.was_reduced && coming[product] > 0;
        shop.ordered[product]
            - if counts_refunds {
                shop.refunded_pieces(product)
            } else {
                0
            }
    };
    // A refund without quantities can be for returned pieces, and for no others.
    let least = |product: usize| {
        shop.ordered[product] - shop.refunded_pieces(product) - sale.returned[product]
    };
    first([
        (shop.status == Status::Cancelled, Difference::Status),
        (sale.net() != price_paid, Difference::Money),
        (
            sale.ordered != shop.ordered || (is_leaving && sale.address != shop.address),
            Difference::Content,
        ),
        (price(goods) < price_paid, Difference::TooFewGoods),
        (
            !shop.was_reduced && price_of_unrefunded(shop, sale) < price_paid,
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
        (waits && is_leaving, Difference::TooManyGoods),
        (sale.edits.has_added_line, Difference::TooManyGoods),
        (
            shop.awaits_transfer() && PRODUCTS.iter().any(|&product| sale.kept(product) > 0),
            Difference::TooManyGoods,
        ),
    ])
}

fn price_paid(shop: &Shop) -> i64 {
    if shop.paid_at.is_some() {
        shop.cash
    } else {
        shop.rest()
    }
}

/// The price of the customer's goods, without those that a refund names: a refunded book that the
/// customer keeps does not make up for a returned mug.
fn price_of_unrefunded(shop: &Shop, sale: &Sale) -> i64 {
    price(PRODUCTS.map(|product| {
        (sale.kept(product) + sale.open[product])
            .min(shop.ordered[product] - shop.refunded_pieces(product))
    }))
}

fn lacks_invoice(sale: &Sale) -> bool {
    !sale.is_cancelled
        && !sale.parcels.is_empty()
        && sale.open == [0, 0]
        && sale.invoiced < price(sale.ordered)
}

fn first<const N: usize>(checks: [(bool, Difference); N]) -> Option<Difference> {
    checks
        .into_iter()
        .find_map(|(differs, difference)| differs.then_some(difference))
}

/// No silence, and no false alarm.
pub fn check_issues(world: &World) -> Result<(), Violation> {
    let open: Vec<IssueCode> = world
        .service
        .open_issues()
        .iter()
        .map(|issue| issue.code)
        .collect();
    let has_nothing_else_to_do = open.iter().all(|code| ABOUT_THE_BALANCE.contains(code));
    match (difference(&world.shop, world.sale.as_ref()), open.first()) {
        (None, None)
            if world.service.bookkeeping.invoice.is_some()
                && world.sale.as_ref().is_some_and(lacks_invoice) =>
        {
            Err(Violation::NotInvoiced)
        }
        (Some(difference), None) => Err(Violation::Silence(difference)),
        // After a reduction the oracle cannot tell which of a refund's quantities count.
        (None, Some(IssueCode::GoodsReturned))
            if world.sale.as_ref().is_some_and(|sale| {
                price_of_unrefunded(&world.shop, sale) < price_paid(&world.shop)
            }) =>
        {
            Ok(())
        }
        (None, Some(code)) if has_nothing_else_to_do => Err(Violation::FalseAlarm(*code)),
        _ => Ok(()),
    }
}

/// Advice works.
pub fn check_agreement(world: &World) -> Result<(), Violation> {
    if let Some(issue) = world.service.open_issues().first() {
        return Err(Violation::IssueStays(issue.code));
    }
    difference(&world.shop, world.sale.as_ref())
        .map(Violation::AdviceFails)
        .map_or(Ok(()), Err)
}
