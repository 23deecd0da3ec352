//! A clerk who does what each issue advises. Only work that the service cannot see is followed by
//! closing the issue; the others must end by themselves.

use model::ledger::{Difference, DifferenceKind, LedgerEvent, Stop};
use order_service::issues::{Issue, IssueCode, IssueState};
use order_service::order::differences::{self, Advice};
use order_service::order::ledger::count_booked_by_hand;

use crate::erp::{Edits, whole};
use crate::generator::{PRODUCTS, Webhook};
use crate::in_memory::read;
use crate::shop::{NAMES, PRICES, Status};
use crate::world::World;

pub fn follow_advice(world: &mut World, prefers_shop: bool) {
    for _ in 0..30 {
        // What is to be entered by hand comes first, because the other figures depend on it.
        let open = world.service.open_issues();
        let Some(issue) = open
            .into_iter()
            .min_by_key(|issue| !is_by_hand(issue.code))
            .cloned()
        else {
            return;
        };
        match advised(world, issue.code) {
            Some((advice, difference)) if prefers_shop && mend_shop(world, advice, &difference) => {
            }
            Some((advice, difference)) => mend_erp(world, advice, &difference),
            None => follow(world, &issue),
        }
        world.service.recheck(&world.shop);
        world.catch_up();
    }
}

fn is_by_hand(code: IssueCode) -> bool {
    use IssueCode as C;
    matches!(
        code,
        C::ChangeRejected | C::RefundDeleted | C::RefundNotSent | C::PaymentMismatch
    )
}

fn follow(world: &mut World, issue: &Issue) {
    let amount = issue
        .params
        .amount
        .as_ref()
        .map_or(0, |amount| whole(amount.parse().unwrap()));
    match issue.code {
        code if is_by_hand(code) => enter_by_hand(world, issue),
        IssueCode::PaidNotRefunded => refund(world, amount),
        IssueCode::PaymentDue => {
            world.shop.cash += amount;
            world
                .service
                .apply(&LedgerEvent::Paid(String::new(), read(&money(amount))))
                .unwrap();
        }
        IssueCode::GoodsStopped if issue.subject == Stop::OnHold.as_str() => {
            world.in_shop(Webhook::Once, |shop, _| shop.reopen());
        }
        IssueCode::GoodsStopped | IssueCode::ReopenWaiting => {
            world.in_shop(Webhook::Once, |shop, _| shop.status = Status::Cancelled);
        }
        IssueCode::ReopenedInErp => {
            let sale = world.sale.as_mut().unwrap();
            sale.is_cancelled = true;
        }
        IssueCode::GoodsReturned => {
            let sale = world.sale.as_mut().unwrap();
            sale.ship(sale.missing());
        }
        IssueCode::CancelRejected
        | IssueCode::RefundedButShipped
        | IssueCode::CancelledAfterShipping => {
            let sale = world.sale.as_mut().unwrap();
            sale.returned = PRODUCTS.map(|product| sale.returned[product] + sale.kept(product));
            sale.reverse_postings();
            sale.is_cancelled = true;
        }
        _ => {}
    }
}

/// The computed advice of an issue, and the difference that it is about.
fn advised(world: &World, code: IssueCode) -> Option<(Advice, Difference)> {
    let kinds: &[DifferenceKind] = match code {
        IssueCode::DeliveryDiffers => &[DifferenceKind::NotStopped, DifferenceKind::NotReleased],
        IssueCode::ShortDelivery => &[DifferenceKind::Shortfall],
        IssueCode::ExcessDelivery => &[DifferenceKind::Excess],
        IssueCode::NetSaleDiffers => &[DifferenceKind::NetSale],
        _ => return None,
    };
    let comparison = world.service.comparison.as_ref()?;
    let difference = comparison
        .differences
        .iter()
        .find(|difference| kinds.contains(&difference.kind))?;
    Some((
        differences::advice(difference, comparison, &world.service.ledger)?,
        difference.clone(),
    ))
}

/// Returns whether the advice can be followed in the shop.
fn mend_shop(world: &mut World, advice: Advice, difference: &Difference) -> bool {
    let gap = whole(difference.gap());
    let product = NAMES
        .iter()
        .position(|name| difference.name.as_deref() == Some(name));
    let before = world.shop.modified_at;
    world.in_shop(Webhook::Once, |shop, tick| match (advice, product) {
        (Advice::ShipOrRefund, Some(product)) => shop.refund(PRICES[product], Some(product), tick),
        (Advice::ShipOrRemove | Advice::TakeBackOrAdd, Some(product)) => shop.edit(product, gap),
        (Advice::RefundOrCancelCredit, _) => shop.refund(-gap, None, tick),
        _ => {}
    });
    world.shop.modified_at != before
}

fn mend_erp(world: &mut World, advice: Advice, difference: &Difference) {
    let sale = world.sale.as_mut().unwrap();
    match advice {
        Advice::ConfirmPayment => world.in_shop(Webhook::Once, |shop, tick| {
            shop.reopen();
            shop.pay(tick);
        }),
        Advice::StopDelivery => sale.is_stopped = true,
        Advice::ReleaseDelivery => sale.is_stopped = false,
        Advice::ShipOrRefund | Advice::ShipOrRemove => {
            sale.restore_goods();
            sale.ship(sale.missing());
        }
        Advice::TakeBackOrAdd => match NAMES
            .iter()
            .position(|name| difference.name.as_deref() == Some(name))
        {
            Some(product) if sale.open[product] > 0 => sale.open[product] -= 1,
            Some(product) => sale.returned[product] += whole(difference.gap()),
            None => sale.edits.has_added_line = false,
        },
        Advice::ReverseInvoice => sale.reverse_postings(),
        Advice::RefundOrCancelCredit | Advice::CancelCredit => {
            sale.edits.credit = 0;
            sale.reverse_postings();
        }
        Advice::AddCredit => sale.edits.credit += whole(difference.gap()),
        Advice::UndoChange | Advice::CreditedTwice => {
            sale.edits = Edits {
                dropped: sale.edits.dropped,
                ..Edits::default()
            };
            sale.reverse_postings();
        }
        Advice::InvoiceAgainOrRefund => {
            unreachable!("its staff link no credit note to the sale's lines")
        }
        Advice::RestorePayment | Advice::CancelOrMatchPayout | Advice::MovePayment => {
            unreachable!("this ERP books no payments")
        }
    }
}

fn money(amount: i64) -> String {
    format!(r#"{{"orderId":"1","amount":"{amount}","currency":"EUR","method":"transfer"}}"#)
}

/// Refunds in the shop if that allows the amount, and otherwise records a transfer at the desk.
fn refund(world: &mut World, amount: i64) {
    if amount <= world.shop.refundable() {
        world.in_shop(Webhook::Once, |shop, tick| shop.refund(amount, None, tick));
    } else {
        world.shop.cash -= amount;
        let id = format!("desk {}", world.service.version);
        world
            .service
            .apply(&LedgerEvent::Refunded(id, read(&money(amount))))
            .unwrap();
    }
}

/// Closes the issue, and makes the sale match the order's page.
fn enter_by_hand(world: &mut World, issue: &Issue) {
    let service = &mut world.service;
    service
        .issues
        .0
        .iter_mut()
        .filter(|(other, _)| other == issue)
        .for_each(|(_, state)| *state = IssueState::Closed);
    count_booked_by_hand(&mut service.ledger, std::slice::from_ref(issue));
    service.review();
    let Some(sale) = &mut world.sale else { return };
    for product in PRODUCTS {
        sale.returned[product] += (sale.kept(product) - world.shop.ordered[product]).max(0);
    }
    sale.reverse_postings();
    sale.is_stopped &=
        service.ledger.awaits_payment() || (service.erp.amends && service.ledger.stop().is_some());
    sale.is_stopped |= service.ledger.balance().is_fully_refunded();
    sale.follow(&service.ledger);
}
