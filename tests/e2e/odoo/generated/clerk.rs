//! A clerk who does what an issue advises, in the shop or in Odoo. Only work that the service cannot
//! see is followed by closing the issue; the others must end by themselves.

use books::differences::{self, Advice};
use ledger::comparison::{Comparison, Difference, DifferenceKind};
use ledger::{Ledger, Stop};
use order_service::db::Db;
use order_service::id::OrderId;
use order_service::orders::rows::{order, order_check};
use order_service::orders::stored_ledger;
use rust_decimal::Decimal;
use serde_json::{Value, json};
use support::relay::relay_config;
use support::world::TENANT;

use super::generator::{ErpEdit, Event, Webhook};
use super::money::{Booking, Movement};
use super::play::Play;
use super::sale::Sale;
use super::shop::{NAMES, Shop, Status};

/// These come first, because they decide whether goods may leave.
const URGENT: [&str; 4] = [
    "cancel_rejected",
    "refunded_but_shipped",
    "goods_stopped",
    "payment_due",
];

fn whole(number: Decimal) -> i64 {
    number.try_into().expect("it is small")
}

/// Works on one issue. Returns whether there was any.
pub async fn follow_advice(play: &mut Play<'_>) -> bool {
    let open = play.rows("code, issue_id", "issues WHERE state = 'open' AND");
    // A rejected change is closed by hand, so it waits for the issues that end by themselves.
    let rank = |issue: &&Value| {
        (
            issue["code"] == "change_rejected",
            !URGENT.iter().any(|code| issue["code"] == *code),
        )
    };
    let Some(issue) = open.iter().min_by_key(rank) else {
        return false;
    };
    let [code, issue_id] = ["code", "issue_id"].map(|column| issue[column].as_str().expect("text"));
    let (ledger, comparison) = order_page(play);
    if let Some(comparison) = &comparison
        && let Some((advice, difference)) = advised(code, comparison, &ledger)
    {
        play.followed
            .push(format!("{advice:?} {}", difference.gap()));
        let tries_shop = play.sequence.setup.prefers_shop || advice == Advice::ConfirmPayment;
        if !(tries_shop
            && play
                .in_shop(Webhook::Once, |shop, tick| {
                    mend_shop(shop, tick, advice, &difference);
                })
                .await)
        {
            mend_odoo(play, advice, &difference, comparison);
        }
    } else {
        play.followed.push(code.to_owned());
        follow(play, code, issue_id, &ledger).await;
    }
    true
}

/// The figures that the desk shows.
fn order_page(play: &Play<'_>) -> (Ledger, Option<Comparison>) {
    let db =
        &mut Db::open(&relay_config(play.site.world.database(), &[]).database).expect("it opens");
    let order_id = OrderId::from(play.order_id().as_str());
    let row = order::find(db, TENANT, &order_id)
        .expect("it is read")
        .expect("it is imported");
    let check = order_check::of_order(db, TENANT, &order_id).expect("it is read");
    (
        stored_ledger::load(db, TENANT, &row).expect("it is read"),
        check.comparison,
    )
}

/// The computed advice of an issue, and the difference that it is about.
fn advised(code: &str, comparison: &Comparison, ledger: &Ledger) -> Option<(Advice, Difference)> {
    let kinds: &[DifferenceKind] = match code {
        "delivery_differs" => &[DifferenceKind::NotStopped, DifferenceKind::NotReleased],
        "short_delivery" => &[DifferenceKind::Shortfall],
        "excess_delivery" => &[DifferenceKind::Excess],
        "net_sale_differs" => &[DifferenceKind::NetSale],
        "payment_differs" => &[DifferenceKind::NetPaid],
        _ => return None,
    };
    let difference = comparison
        .differences
        .iter()
        .find(|difference| kinds.contains(&difference.kind))?;
    Some((
        differences::advice(difference, comparison, ledger)?,
        difference.clone(),
    ))
}

async fn follow(play: &mut Play<'_>, code: &str, issue_id: &str, ledger: &Ledger) {
    match code {
        // A new address for goods that have left is passed on to the carrier.
        "change_rejected" => {
            let done = json!({"outcome": "done", "reason": "The carrier knows."});
            post(play, &format!("/v1/issues/{issue_id}/resolve"), &done).await;
        }
        "refunded_goods_unclear" => {
            let answer = json!({"outcome": "answer", "answer": "unshipped"});
            post(play, &format!("/v1/issues/{issue_id}/resolve"), &answer).await;
        }
        "paid_not_refunded" => {
            let amount = whole(ledger.refund_due().unwrap_or_default());
            if !play
                .in_shop(Webhook::Once, |shop, tick| shop.refund(amount, None, tick))
                .await
            {
                record_transfer(play, -amount).await;
            }
        }
        "payment_due" => {
            let amount = whole(ledger.payment_due().unwrap_or_default());
            record_transfer(play, amount).await;
        }
        "invoicing_incomplete" => play.in_odoo(|sale| sale.play(Event::Invoice)),
        "payout_stopped" => clear_payout(play),
        "goods_stopped" if ledger.stop() == Some(Stop::OnHold) => {
            play.in_shop(Webhook::Once, |shop, _| shop.reopen()).await;
        }
        "goods_stopped" | "reopen_waiting" => {
            play.in_shop(Webhook::Once, |shop, _| shop.status = Status::Cancelled)
                .await;
        }
        "reopened_in_erp" => play.in_odoo(|sale| sale.play(Event::CancelInErp)),
        "goods_returned" => {
            for (line, goods) in ledger
                .goods()
                .filter(|(_, goods)| !goods.outstanding_return().is_zero())
            {
                ship_more(
                    play,
                    line.sku.as_deref().unwrap_or_default(),
                    whole(goods.outstanding_return()),
                );
            }
        }
        "cancel_rejected" | "refunded_but_shipped" | "cancelled_after_shipping" => {
            play.in_odoo(|sale| {
                for line in &sale.lines {
                    sale.take_back(line, line.kept);
                }
                sale.play(Event::CancelInErp);
            });
        }
        _ => {}
    }
}

/// Collects euros by bank transfer, or returns an `amount` below zero, and records that at the desk.
async fn record_transfer(play: &mut Play<'_>, amount: i64) {
    let name = format!("transfer {}", play.followed.len());
    let mut body =
        json!({"orderId": play.order_id(), "amount": amount.abs().to_string(), "currency": "EUR"});

    if amount > 0 {
        body["method"] = json!("bacs");
        body["reference"] = json!(format!("{}-{name}", play.seed));
        post(play, "/v1/payments", &body).await;
    } else {
        post(play, "/v1/refunds", &body).await;
    }

    play.shop.cash += amount;
    play.transfers.push(Movement {
        name,
        amount: 100 * amount,
    });
}

fn assign_or_cancel(play: &mut Play<'_>, number: &str) {
    let movements = play.movements();
    play.in_accounts(|sale, staff| sale.assign_or_cancel(staff, &movements, number));
}

/// Deals with the booking that stops a payout, or else books the payout by hand.
fn clear_payout(play: &mut Play<'_>) {
    let issue = "issues WHERE state = 'open' AND code = 'payout_stopped' AND";
    let text = play.rows("params", issue)[0]["params"].to_string();

    let bookings: Vec<Booking> = play.sale().iter().flat_map(Sale::bookings).collect();
    if let Some(booking) = bookings.iter().find(|one| text.contains(&one.number)) {
        assign_or_cancel(play, &booking.number);
    } else if let Some(payout) = payout_asked_for(&text) {
        play.in_accounts(|sale, staff| sale.pay_out_by_hand(staff, &payout));
    }
}

/// Reads "Book an outgoing payment of 10.00 EUR … with the memo 'S00042 refund 7'."
fn payout_asked_for(text: &str) -> Option<Movement> {
    let (_, rest) = text.split_once("outgoing payment of ")?;
    let (amount, rest) = rest.split_once(' ')?;
    let (_sale_number, name) = rest.split('\'').nth(1)?.split_once(' ')?;

    Some(Movement {
        name: name.to_owned(),
        amount: -100 * whole(amount.parse().ok()?),
    })
}

/// A rejection leaves the issue open, which the oracle reports.
async fn post(play: &Play<'_>, path: &str, body: &Value) {
    let clerk = play.site.world.caller(
        TENANT,
        "clerk",
        &["operations:manage", "orders:write", "payments:write"],
    );
    clerk
        .post(
            path,
            &format!("clerk-{}-{}", play.seed, play.followed.len()),
            body,
        )
        .await;
}

fn mend_shop(shop: &mut Shop, tick: i64, advice: Advice, difference: &Difference) {
    let gap = whole(difference.gap());
    let product = NAMES.iter().position(|name| {
        difference
            .name
            .as_ref()
            .is_some_and(|line| line.starts_with(name))
    });
    match (advice, product) {
        (Advice::ConfirmPayment, _) => {
            shop.reopen();
            shop.pay(tick);
        }
        (Advice::ShipOrRefund, Some(product)) => {
            shop.refund(shop.prices[product], Some(product), tick);
        }
        (Advice::ShipOrRemove | Advice::TakeBackOrAdd, Some(product)) => shop.edit(product, gap),
        (Advice::RefundOrCancelCredit | Advice::InvoiceAgainOrRefund, _) => {
            shop.refund(-gap, None, tick);
        }
        _ => {}
    }
}

fn mend_odoo(
    play: &mut Play<'_>,
    advice: Advice,
    difference: &Difference,
    comparison: &Comparison,
) {
    let name = difference.name.as_deref().unwrap_or_default();
    let cents = whole(difference.gap() * Decimal::ONE_HUNDRED);
    match advice {
        Advice::StopDelivery | Advice::ConfirmPayment => {
            play.in_odoo(|sale| sale.play(Event::EditInErp(ErpEdit::DropDelivery)));
        }
        Advice::ReleaseDelivery => {
            play.in_odoo(|sale| sale.play(Event::EditInErp(ErpEdit::Confirm)));
        }
        Advice::ShipOrRefund | Advice::ShipOrRemove => {
            ship_more(play, name, -whole(difference.gap()));
        }
        Advice::TakeBackOrAdd => {
            let due = whole(difference.shop.unwrap_or_default());
            play.in_odoo(|sale| sale.take_back(&sale.line(name), sale.line(name).kept - due));
            play.in_odoo(|sale| lower(sale, name, due));
        }
        Advice::ReverseInvoice
        | Advice::AddCredit
        | Advice::CancelCredit
        | Advice::CreditedTwice
        | Advice::CreditShippedGoods
        | Advice::InvoiceAgainOrRefund
        | Advice::RefundOrCancelCredit => play.in_odoo(|sale| sale.book(-cents)),
        Advice::UndoChange => play.in_odoo(|sale| sale.undo_edit(cents)),
        Advice::BookMissingMoney | Advice::RecordPayment | Advice::RemoveSurplusMoney => {
            play.in_accounts(|sale, staff| sale.correct_net_paid(staff, -cents));
        }
        Advice::AssignBooking => assign_or_cancel(play, &comparison.unassigned[0].number),
        Advice::MovePayment => unreachable!("a sequence has one customer"),
        Advice::ExportAgain | Advice::EnterSale | Advice::ClearDocuments => {
            unreachable!("no sequence deletes its sale")
        }
    }
}

fn lower(sale: &Sale<'_>, name: &str, due: i64) {
    let line = sale.line(name);
    sale.set_quantities(&line, line.open.min(due - line.kept), line.qty.min(due));
}

fn ship_more(play: &mut Play<'_>, name: &str, pieces: i64) {
    play.in_odoo(|sale| {
        let line = sale.line(name);
        let open = line.open + pieces;
        sale.set_quantities(&line, open, line.qty.max(line.kept + open));
    });
    play.in_odoo(|sale| sale.play(Event::ShipAll));
}
