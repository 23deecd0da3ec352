//! Performs the [clerk](super::clerk)'s tasks in the shop, at the desk and in Odoo.

use serde_json::{Value, json};
use support::world::TENANT;

use super::clerk::{Clerk, ErpTask, Task};
use super::generator::{ErpEdit, Event, PRODUCTS, Pieces, Webhook};
use super::money::Movement;
use super::play::Play;
use super::sale::{ADDED, Sale};
use super::shop::NAMES;

/// Lets the clerk work on one issue. Returns whether there was any.
pub async fn work_on_issue(play: &mut Play<'_>) -> bool {
    let page = play.order_page();
    let Some((issue_id, issue)) = page.next_issue() else {
        return false;
    };

    let mut clerk = Clerk {
        page: &page,
        shop: &mut play.shop,
        prefers_shop: play.sequence.setup.prefers_shop,
        sees_chargeback: false,
    };
    for task in clerk.follow(issue) {
        play.followed.push(format!("{}: {task:?}", issue.code));
        perform(play, task, issue_id).await;
    }
    true
}

async fn perform(play: &mut Play<'_>, task: Task, issue_id: &str) {
    let resolve = format!("/v1/issues/{issue_id}/resolve");

    match task {
        Task::InShop(event) => {
            play.in_shop(Webhook::Once, |shop, tick| shop.play(event, tick))
                .await;
        }
        Task::RecordTransfer(amount) => record_transfer(play, amount).await,
        Task::RecordChargeback => unreachable!("no sequence has a chargeback"),
        Task::Answer(answer) => {
            let body = json!({"outcome": "answer", "answer": answer.as_str()});
            post(play, &resolve, &body).await;
        }
        Task::Close => {
            let body = json!({"outcome": "done", "reason": "It is done."});
            post(play, &resolve, &body).await;
        }
        // A new address for goods that have left is passed on to the carrier. If Odoo lacks anything
        // else, the comparison says so once the issue is closed.
        Task::EnterByHand => {}
        Task::InErp(task) => perform_in_odoo(play, task),
    }
}

fn perform_in_odoo(play: &mut Play<'_>, task: ErpTask) {
    match task {
        ErpTask::StopDelivery => {
            play.in_odoo(|sale| sale.play(Event::EditInErp(ErpEdit::DropDelivery)));
        }
        ErpTask::ReleaseDelivery => {
            play.in_odoo(|sale| sale.play(Event::EditInErp(ErpEdit::Confirm)));
        }
        ErpTask::Deliver(due) | ErpTask::SendAgain(due) => deliver(play, due),
        ErpTask::TakeBack { product, due, .. } => {
            let name = product.map_or(ADDED, |product| NAMES[product]);
            play.in_odoo(|sale| sale.take_back(&sale.line(name), sale.line(name).kept - due));
            play.in_odoo(|sale| lower(sale, name, due));
        }

        ErpTask::Credit(cents) | ErpTask::InvoiceAgain(cents) => {
            play.in_odoo(|sale| sale.book(-cents));
        }
        ErpTask::UndoEdits(cents) => play.in_odoo(|sale| sale.undo_edit(cents)),
        ErpTask::Invoice => play.in_odoo(|sale| sale.play(Event::Invoice)),
        ErpTask::Cancel => play.in_odoo(|sale| sale.play(Event::CancelInErp)),
        ErpTask::TakeSaleBack => play.in_odoo(|sale| {
            for line in &sale.lines {
                sale.take_back(line, line.kept);
            }
            sale.play(Event::CancelInErp);
        }),

        ErpTask::CorrectMoney(cents) => {
            play.in_accounts(|sale, staff| sale.correct_net_paid(staff, cents));
        }
        ErpTask::AssignOrCancel(number) => assign_or_cancel(play, &number),
        ErpTask::PayOut { name, cents } => {
            let payout = Movement {
                name,
                amount: -cents,
            };
            play.in_accounts(|sale, staff| sale.pay_out_by_hand(staff, &payout));
        }

        // No event that is played here calls for these. The issue stays, which the oracle reports.
        ErpTask::Match
        | ErpTask::CorrectTax { .. }
        | ErpTask::EnterLostShipments
        | ErpTask::EnterLostInvoice(_) => {}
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

fn lower(sale: &Sale<'_>, name: &str, due: i64) {
    let line = sale.line(name);
    sale.set_quantities(&line, line.open.min(due - line.kept), line.qty.min(due));
}

/// Puts what the customer lacks of these pieces on the delivery, and ships it.
fn deliver(play: &mut Play<'_>, due: Pieces) {
    for product in PRODUCTS {
        play.in_odoo(|sale| {
            let line = sale.goods(product);
            let lacking = due[product] - line.kept;
            if lacking > line.open {
                sale.set_quantities(&line, lacking, line.qty.max(due[product]));
            }
        });
    }
    play.in_odoo(|sale| sale.play(Event::ShipAll));
}
