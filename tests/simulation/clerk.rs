//! A clerk who does what each issue advises. Only work that the service cannot see is followed by
//! closing the issue; the others must end by themselves.

pub mod questions;

use books::differences::{self, Advice};
use ledger::Stop;
use ledger::comparison::{Difference, DifferenceKind};
use order_service::issues::{Issue, IssueCode, refund_subject};

use crate::erp::books::{Id, Journal, Memo};
use crate::erp::{ErpSale, Movement, whole};
use crate::generator::{Link, ManualReturn, PRODUCTS, Product, Webhook};
use crate::shop::{NAMES, Status};
use crate::snapshot::{PAYMENT_NAME, name_of_payout};
use crate::tax::Tax;
use crate::world::World;

/// The most issues that the clerk works on.
const MAX_STEPS: usize = 30;

pub fn follow_advice(world: &mut World) {
    for _ in 0..MAX_STEPS {
        let open = world.service.open_issues();
        let Some(issue) = open.into_iter().min_by_key(|issue| rank(issue.code)) else {
            return;
        };
        let issue = issue.clone();

        if issue.code.is_question() {
            questions::answer(world, &issue);
        } else if world.unrecorded_chargeback.is_some() && offers_reversal(issue.code) {
            world.record_chargeback();
        } else if let Some((advice, difference)) = advised(world, issue.code) {
            let is_mended = world.setup.prefers_shop && mend_shop(world, advice, &difference);
            if !is_mended {
                mend_erp(world, advice, &difference);
            }
        } else {
            follow_text(world, &issue);
        }

        world.service.recheck(&world.shop);
        world.catch_up();
    }
}

/// What is lost, what is asked, and what is to be entered by hand comes first, because the other
/// figures depend on it. The tax comes last, because it follows the net sale.
fn rank(code: IssueCode) -> u8 {
    match code {
        IssueCode::ShipmentMissing => 0,
        code if is_by_hand(code) => 1,
        code if code.is_question() => 2,
        IssueCode::TaxDiffers => 4,
        _ => 3,
    }
}

/// Whether the issue says to record a chargeback, if there has been one.
fn offers_reversal(code: IssueCode) -> bool {
    use IssueCode as C;
    matches!(
        code,
        C::GoodsStopped | C::PaymentInDoubt | C::PaidNotRefunded | C::PaymentDiffers
    )
}

fn is_by_hand(code: IssueCode) -> bool {
    use IssueCode as C;
    matches!(
        code,
        C::ChangeRejected | C::RefundDeleted | C::RefundNotSent | C::PaymentMismatch
    )
}

fn sale_of(world: &mut World) -> &mut ErpSale {
    world.sale.as_mut().expect("the issue is about a sale")
}

/// Follows an issue whose advice does not depend on the comparison.
fn follow_text(world: &mut World, issue: &Issue) {
    let amount = issue.params.amount.as_ref();
    let amount = amount.map_or(0, |amount| whole(amount.parse().unwrap()));

    match issue.code {
        IssueCode::RefundDeleted if issue.text().contains("Collect the unpaid rest") => {
            enter_by_hand(world, issue);
            let unpaid = whole(world.service.ledger.balance().unpaid().unwrap());
            if unpaid > 0 {
                world.record_transfer(unpaid);
            }
        }
        IssueCode::RefundNotSent => {
            return_money_of_refund(world, issue);
            leave_payout_to_staff(world, issue);
            enter_by_hand(world, issue);
        }
        code if is_by_hand(code) => enter_by_hand(world, issue),
        IssueCode::PaidNotRefunded => refund(world, amount),
        IssueCode::PaymentReversed if issue.params.amount.is_none() => {
            collect_by_statements(world, issue);
        }
        IssueCode::PaymentDue | IssueCode::PaymentReversed => world.record_transfer(amount),
        IssueCode::PaymentInDoubt => world.in_shop(Webhook::Once, |shop, _| shop.reopen()),
        IssueCode::GoodsStopped if issue.subject == Stop::OnHold.as_str() => {
            world.in_shop(Webhook::Once, |shop, _| shop.reopen());
        }
        IssueCode::GoodsStopped | IssueCode::ReopenWaiting => {
            world.in_shop(Webhook::Once, |shop, _| shop.status = Status::Cancelled);
        }
        IssueCode::ReopenedInErp => sale_of(world).cancel_by_staff(),
        IssueCode::GoodsReturned if sale_of(world).has_lost_return() => {
            sale_of(world).enter_lost_returns();
        }
        IssueCode::GoodsReturned => {
            undo_restore(world);
            let sale = sale_of(world);
            sale.ship(sale.missing());
        }
        IssueCode::CancelRejected
        | IssueCode::RefundedButShipped
        | IssueCode::CancelledAfterShipping => take_sale_back(world),
        IssueCode::TaxDiffers => correct_tax(world),
        IssueCode::ShipmentMissing => sale_of(world).enter_lost_shipments(),
        IssueCode::InvoiceMissing => {
            let comparison = world.service.comparison.as_ref().unwrap();
            let total = whole(comparison.lost_invoices[0].total);
            sale_of(world).enter_lost_invoice(total);
        }
        IssueCode::InvoicingIncomplete if issue.text().contains("Match the") => {
            let books = &mut sale_of(world).books;
            let open: Vec<Id> = books.open_items().iter().map(|(id, _)| *id).collect();
            books.match_all(&open);
        }
        IssueCode::InvoicingIncomplete => sale_of(world).invoice(),
        IssueCode::PayoutStopped => clear_payout(world),
        _ => {}
    }
}

/// Collects what the bank's statements lack of the net sale. Closes the issue if that is nothing.
fn collect_by_statements(world: &mut World, issue: &Issue) {
    let net_sale = whole(world.service.ledger.balance().net_sale().unwrap());
    let missing = net_sale.max(0) - world.shop.cash;

    if missing > 0 {
        world.record_transfer(missing);
    } else {
        world.service.close(issue);
    }
}

/// Gets the goods back and cancels the sale. Reverses its invoices as far as no refund is going to.
fn take_sale_back(world: &mut World) {
    // The money goes to the unreturned refunds first, and those have their credit notes already.
    let to_refund = world.shop.cash - world.shop.unreturned();
    let sale = sale_of(world);

    sale.returned = PRODUCTS.map(|product| sale.shipped(product));
    sale.cancel_by_staff();
    sale.credit(sale.net() - to_refund.min(sale.net()).max(0));
}

/// Makes the documents come to the net sale and the tax that the issue states.
fn correct_tax(world: &mut World) {
    let comparison = world.service.comparison.clone().unwrap();
    let in_shop = comparison.taxes.iter().map(|tax| (tax.rate, tax.shop));
    let tax = Tax::from_rates(&in_shop.collect());

    let sale = sale_of(world);
    for difference in &comparison.differences {
        if difference.kind == DifferenceKind::RefundTax {
            sale.cancel_draft_note(difference.name.as_deref().unwrap());
        }
    }
    sale.correct_tax(whole(comparison.shop_net_sale.unwrap()), tax);
}

/// The computed advice of an issue, and the difference that it is about.
fn advised(world: &World, code: IssueCode) -> Option<(Advice, Difference)> {
    let kinds: &[DifferenceKind] = match code {
        IssueCode::DeliveryDiffers => &[DifferenceKind::NotStopped, DifferenceKind::NotReleased],
        IssueCode::ShortDelivery => &[DifferenceKind::Shortfall],
        IssueCode::ExcessDelivery => &[DifferenceKind::Excess],
        IssueCode::NetSaleDiffers => &[DifferenceKind::NetSale],
        IssueCode::PaymentDiffers => &[DifferenceKind::NetPaid],
        _ => return None,
    };

    let comparison = world.service.comparison.as_ref()?;
    let mut differences = comparison.differences.iter();
    let difference = differences.find(|difference| kinds.contains(&difference.kind))?;

    let advice = differences::advice(difference, comparison, &world.service.ledger)?;
    Some((advice, difference.clone()))
}

fn product_of(difference: &Difference) -> Option<Product> {
    let name = difference.name.as_deref()?;
    NAMES.iter().position(|other| *other == name)
}

/// Returns whether the advice can be followed in the shop.
fn mend_shop(world: &mut World, advice: Advice, difference: &Difference) -> bool {
    let gap = whole(difference.gap());
    let before = world.shop.modified_at;

    world.in_shop(Webhook::Once, |shop, tick| {
        match (advice, product_of(difference)) {
            (Advice::ShipOrRefund, Some(product)) => {
                shop.refund(shop.prices[product], Some(product), tick);
            }
            (Advice::ShipOrRemove | Advice::TakeBackOrAdd, Some(product)) => {
                shop.edit(product, gap);
            }
            (Advice::RefundOrCancelCredit, _) => shop.refund(-gap, None, tick),
            _ => {}
        }
    });

    world.shop.modified_at != before
}

fn mend_erp(world: &mut World, advice: Advice, difference: &Difference) {
    let gap = whole(difference.gap());
    if difference.kind != DifferenceKind::NetPaid && undo_restore(world) {
        return;
    }

    let sale = sale_of(world);
    match advice {
        Advice::ConfirmPayment => world.in_shop(Webhook::Once, |shop, tick| {
            shop.reopen();
            shop.pay(tick);
        }),
        Advice::StopDelivery => sale.is_stopped = true,
        Advice::ReleaseDelivery => sale.is_stopped = false,
        Advice::ShipOrRefund | Advice::ShipOrRemove => {
            sale.undo_edits_of_goods();
            sale.ship(sale.missing());
        }
        Advice::TakeBackOrAdd => match product_of(difference) {
            Some(product) if sale.open[product] > 0 => sale.open[product] -= 1,
            Some(product) => sale.returned[product] += gap,
            None => sale.edits.has_added_line = false,
        },
        Advice::ReverseInvoice
        | Advice::CancelCredit
        | Advice::RefundOrCancelCredit
        | Advice::CreditedTwice
        | Advice::CreditShippedGoods
        | Advice::AddCredit => sale.credit(gap),
        Advice::UndoChange => sale.undo_edits_of_books(),
        Advice::InvoiceAgainOrRefund => sale.invoice(),
        Advice::BookMissingMoney | Advice::RecordPayment | Advice::RemoveSurplusMoney => {
            sale.books
                .add_money(-gap, Journal::Bank, Memo::Sale(None), None);
        }
        Advice::AssignBooking => assign_booking(world),
        Advice::MovePayment => unreachable!("this ERP has one customer"),
        Advice::ExportAgain | Advice::EnterSale | Advice::ClearDocuments => {
            unreachable!("this ERP keeps its sale")
        }
    }
}

/// Gives a restored sale the lines and credits of the order's page again. Returns whether that has
/// changed anything.
fn undo_restore(world: &mut World) -> bool {
    let Some(sale) = world.sale.as_mut().filter(|sale| sale.past.was_restored) else {
        return false;
    };
    if sale.has_content_of(&world.service.ledger) {
        return false;
    }

    sale.follow(&world.service.ledger);
    true
}

/// Deals with the first booking that the comparison has attributed to the order.
fn assign_booking(world: &mut World) {
    let comparison = world.service.comparison.as_ref().unwrap();
    let id: Id = comparison.unassigned[0].number.parse().unwrap();

    let movements = world.movements();
    sale_of(world).assign_or_cancel(id, &movements);
}

/// Deals with the booking that stops a payout, or else books the payout by hand.
fn clear_payout(world: &mut World) {
    let movements = world.movements();
    let sale = sale_of(world);

    let books = &sale.books;
    let unassigned = books.posted_money().find(|one| books.unassigned(one) < 0);
    if let Some(id) = unassigned.map(|booking| booking.id) {
        sale.assign_or_cancel(id, &movements);
        return;
    }

    if let Some(payout) = stopped_payout(world) {
        sale_of(world).enter(&payout, Journal::Bank, Link::NamesMovement);
    }
}

/// The payout that the open issue asks for: "Book an outgoing payment of 10.00 EUR … with the memo
/// 'refund 7'."
fn stopped_payout(world: &World) -> Option<Movement> {
    let issue = world.service.issues.open(IssueCode::PayoutStopped).next()?;
    let text = issue.text();

    let (_, rest) = text.split_once("outgoing payment of ")?;
    let (amount, rest) = rest.split_once(' ')?;
    let memo = rest.split('\'').nth(1)?;
    Some(Movement {
        name: memo.to_owned(),
        amount: -whole(amount.parse().ok()?),
    })
}

/// Refunds in the shop if that allows the amount, and otherwise by bank transfer.
fn refund(world: &mut World, amount: i64) {
    if amount <= world.shop.refundable() {
        world.in_shop(Webhook::Once, |shop, tick| shop.refund(amount, None, tick));
    } else {
        world.record_transfer(-amount);
    }
}

/// Transfers what the customer has yet to get of the refund that the issue is about.
fn return_money_of_refund(world: &mut World, issue: &Issue) {
    let to_return = world.shop.to_return();

    for refund in &mut world.shop.refunds {
        let is_meant = refund_subject("", "1", &refund.tick.to_string()) == issue.subject;
        let amount = refund.unreturned.min(to_return);
        if is_meant && amount > 0 {
            refund.unreturned -= amount;
            refund.paid_out += amount;
            refund.by_hand = Some(ManualReturn::Bank);
            world.shop.cash -= amount;
        }
    }
}

/// Notes that staff are to book the payout of the refund that the issue is about. They do that with
/// their next bank statement, as with any payout that the service does not book.
fn leave_payout_to_staff(world: &mut World, issue: &Issue) {
    let Some(sale) = &mut world.sale else {
        return;
    };

    for refund in &world.shop.refunds {
        let id = refund.tick.to_string();
        if refund_subject("", "1", &id) == issue.subject {
            sale.past.left_to_staff.push(name_of_payout(&id));
        }
    }
}

/// Closes the issue, and makes the sale match the order's page.
fn enter_by_hand(world: &mut World, issue: &Issue) {
    world.service.close(issue);

    // A refund that ends the order cancels its sale, which then needs no credit note.
    if !world.setup.erp_amends && world.service.ledger.balance().is_fully_refunded() {
        world.service.recheck(&world.shop);
        world.catch_up();
    }

    let unbooked = world.movements().into_iter().find(|movement| {
        let is_payment = movement.name == PAYMENT_NAME;
        is_payment && issue.code == IssueCode::PaymentMismatch
    });
    let service = &world.service;
    let Some(sale) = &mut world.sale else {
        return;
    };

    if let Some(payment) = unbooked {
        if !sale.has_booking_of(&payment.name) {
            sale.enter(&payment, Journal::Bank, Link::NamesSale);
        }
        sale.past.left_to_staff.push(payment.name);
    }

    for product in PRODUCTS {
        sale.returned[product] += (sale.kept(product) - world.shop.ordered[product]).max(0);
    }

    let ledger = &service.ledger;
    let is_held = ledger.awaits_payment() || (service.erp.amends && ledger.stop().is_some());
    sale.is_stopped = (sale.is_stopped && is_held) || ledger.balance().is_fully_refunded();

    sale.follow(ledger);
    sale.undo_edits_of_books();
}
