//! A clerk who does what each issue advises. Only work that the service cannot see is followed by
//! closing the issue; the others must end by themselves.

use model::ledger::{Event, Stop};
use order_service::issues::{Issue, IssueCode, State};
use order_service::order::ledger::count_booked_by_hand;

use crate::erp::whole;
use crate::generator::{PRODUCTS, Webhook};
use crate::in_memory::read;
use crate::shop::Status;
use crate::world::World;

pub fn follow_advice(world: &mut World) {
    for _ in 0..30 {
        // What is to be entered by hand comes first, because the other figures depend on it.
        let open = world.service.open_issues();
        let Some(issue) = open.into_iter().min_by_key(|issue| !is_by_hand(issue.code)).cloned() else { return };
        follow(world, &issue);
        world.service.recheck(&world.shop);
        world.settle();
    }
}

fn is_by_hand(code: IssueCode) -> bool {
    use IssueCode as C;
    matches!(code, C::ChangeRejected | C::RefundDeleted | C::RefundNotSent | C::PaymentMismatch)
}

fn follow(world: &mut World, issue: &Issue) {
    let amount = issue.params.amount.as_ref().map_or(0, |amount| whole(amount.parse().unwrap()));
    match issue.code {
        code if is_by_hand(code) => enter_by_hand(world, issue),
        IssueCode::PaidNotRefunded => refund(world, amount),
        IssueCode::PaymentDue => {
            world.shop.cash += amount;
            world.service.apply(&Event::Paid(String::new(), read(&money(amount)))).unwrap();
        }
        IssueCode::GoodsStopped if issue.subject == Stop::OnHold.as_str() => {
            world.in_shop(Webhook::Once, |shop, _| shop.reopen());
        }
        IssueCode::GoodsStopped | IssueCode::ReopenWaiting => {
            world.in_shop(Webhook::Once, |shop, _| shop.status = Status::Cancelled);
        }
        IssueCode::GoodsReturned | IssueCode::ShortDelivery => {
            let sale = world.sale.as_mut().unwrap();
            sale.ship(sale.missing());
        }
        IssueCode::CancelRejected | IssueCode::RefundedButShipped | IssueCode::CancelledAfterShipping => {
            let sale = world.sale.as_mut().unwrap();
            sale.returned = PRODUCTS.map(|product| sale.returned[product] + sale.kept(product));
            sale.reverse_postings();
            sale.is_cancelled = true;
        }
        _ => {}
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
        world.service.apply(&Event::Refunded(id, read(&money(amount)))).unwrap();
    }
}

/// Closes the issue, and makes the sale match the order's page.
fn enter_by_hand(world: &mut World, issue: &Issue) {
    let service = &mut world.service;
    service.issues.0.iter_mut().filter(|(other, _)| other == issue).for_each(|(_, state)| *state = State::Closed);
    count_booked_by_hand(&mut service.ledger, std::slice::from_ref(issue));
    service.review();
    let Some(sale) = &mut world.sale else { return };
    for product in PRODUCTS {
        sale.returned[product] += (sale.kept(product) - world.shop.ordered[product]).max(0);
    }
    sale.reverse_postings();
    sale.is_stopped &= service.ledger.awaits_payment || (service.erp.amends && service.ledger.stop().is_some());
    sale.is_stopped |= service.ledger.balance().is_refunded_in_full();
    let _ = sale.follow(&service.ledger);
}
