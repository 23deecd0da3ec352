//! Sequences of edits, payments, refunds and cancellations, from the shop's webhooks to the ERP.

use insta::assert_snapshot;
use ledger::{Ledger, Stop};
use order_service::orders::rows::order;
use order_service::orders::stored_ledger;
use reqwest::Method;
use serde_json::{Value, json};
use support::db_test;
use support::erp::{FakeErp, Step};
use support::html;
use support::http::{Caller, send};
use support::relay::{self, ManualRelay, connect_sandbox};
use support::scripted::Scripted;
use support::snapshot::masked;
use support::woocommerce::{CHANNEL, Woo, inbox, work};
use support::world::{TENANT, World};

use super::after_export::{
    column, delivered, operator, received, save, settle, types, with_refund,
};
use super::out_of_order::{at, ship};
use super::poll::{self, Api, KEY};
use super::{codes, has_only, orders, text};
use crate::server::retention::connect;

const NO_ISSUES: [&str; 0] = [];

/// Order 1001 at this hour: mugs at 10 EUR each, paid by card.
pub(super) fn mugs(hour: u8, status: &str, quantity: u32) -> Value {
    let total = format!("{}.00", 10 * quantity);
    let mut order = at(hour, status, true);
    order["line_items"] = json!([
        {"id": 7, "name": "Mug", "sku": "MUG", "product_id": 11, "quantity": quantity, "total": total, "total_tax": "0"},
    ]);
    order["shipping_lines"] = json!([]);
    order["total"] = json!(total);
    order["total_tax"] = json!("0");
    order["payment_method"] = json!("stripe");
    order
}

/// Two mugs are reduced to one. The difference equals the new total, so the shop says `refunded`.
fn halved_and_refunded() -> [Value; 3] {
    [
        mugs(8, "processing", 2),
        mugs(9, "processing", 1),
        with_refund(mugs(10, "refunded", 1), "10.00"),
    ]
}

fn webhook_erp(world: &World) -> FakeErp {
    let erp = FakeErp::start();
    relay::connect(world, TENANT, &erp, "resend");
    erp
}

fn stored_ledger(world: &World) -> Ledger {
    support::money::assert_sums_follow_rows(world.database());

    let mut db = connect(world.database());
    let row = order::by_shop_id(&mut db, TENANT, CHANNEL, "1001").expect("the database works");
    stored_ledger::load(&mut db, TENANT, &row.expect("it is imported")).expect("the database works")
}

#[track_caller]
fn assert_settled(world: &World, net_sale: u32, mugs_to_ship: u32) {
    let ledger = stored_ledger(world);
    assert_eq!(ledger.stop(), None);
    assert_eq!(ledger.balance().net_sale(), Some(net_sale.into()));
    assert_eq!(ledger.balance().owed(), Some(0.into()));
    assert_eq!(
        ledger.goods_of(&ledger.order().items[0]).open(),
        mugs_to_ship.into()
    );
    assert_eq!(codes(world), NO_ISSUES);
}

/// An operator closes the order's newest issue. A payment that waits for a refund ends by itself.
async fn close(world: &World) {
    let issue_id = column(
        world,
        "issue_id",
        "issues WHERE state = 'open' AND code <> 'payment_awaiting_refund' ORDER BY created_at DESC",
    )
    .remove(0);
    let decision = json!({"outcome": "done", "reason": "a test"});
    operator(world)
        .0
        .post(
            &format!("/v1/issues/{issue_id}/resolve"),
            &issue_id,
            &decision,
        )
        .await
        .expect(200);
    settle(world).await;
}

/// Somebody records that the customer has charged the whole payment of 20 EUR back.
async fn charge_back(world: &World) {
    let payment_id = column(world, "payment_id", "payments").remove(0);
    let path = format!("/v1/payments/{payment_id}/reverse");
    let reversal = json!({"reference": "dp_1", "amount": "20"});

    let bank = world.caller(TENANT, "bank", &["payments:write"]);
    bank.post(&path, "dp_1", &reversal).await.expect(200);
    settle(world).await;
}

/// A paid order of 20 EUR is refunded by hand in the shop with 5 EUR, and then charged back. An
/// operator gives this answer to the question whether both are the same money.
async fn answer_about_same_money(world: &World, answer: &str) -> Ledger {
    let api = Scripted::<Api>::start();
    let shop = poll::connect(world, &api);
    let _erp = webhook_erp(world);
    api.with(|api| {
        api.refunds = vec![json!({"id": 90, "amount": "5.00", "refunded_payment": false})];
    });
    save(world, &shop, &with_refund(mugs(8, "processing", 2), "5.00")).await;
    charge_back(world).await;
    assert_eq!(codes(world), ["refund_may_be_reversal"]);

    let issue_id = column(world, "issue_id", "issues").remove(0);
    let path = format!("/v1/issues/{issue_id}/resolve");
    let decision = json!({"outcome": "answer", "answer": answer});
    let (desk, _) = operator(world);
    desk.post(&path, "answer", &decision).await.expect(200);

    save(world, &shop, &with_refund(mugs(9, "processing", 2), "5.00")).await;
    assert_eq!(codes(world), ["payment_reversed"]);
    stored_ledger(world)
}

/// The shop refunds 5 EUR and deletes that again, after the ERP has given `response` to it.
async fn deleted_refund_is_never_booked(world: &World, response: Step) {
    let api = Scripted::<Api>::start();
    let shop = poll::connect(world, &api);
    let erp = webhook_erp(world);
    save(world, &shop, &mugs(8, "processing", 2)).await;
    api.with(|api| api.refunds = vec![json!({"id": 90, "amount": "5.00"})]);
    shop.send_order(&with_refund(mugs(9, "processing", 2), "5.00"))
        .await;
    work(world, &inbox(world, &[KEY])).await;
    erp.script(&[response]);
    assert_eq!(ManualRelay::new(world, &[]).step().await, 1);
    let operation_id = column(world, "operation_id", "refunds").remove(0);

    api.with(|api| api.refunds.clear());
    save(world, &shop, &mugs(10, "processing", 2)).await;
    let retry = operator(world)
        .0
        .post(
            &format!("/v1/operations/{operation_id}/retry"),
            "retry",
            &json!({}),
        )
        .await;
    assert_eq!(retry.expect(409).error(), "OperationNotUnresolved");
    settle(world).await;
    assert_eq!(erp.refunds().len(), 0);
    assert_settled(world, 20, 2);
}

#[db_test]
async fn refunding_the_difference_of_a_halved_order_cancels_nothing(world: World) {
    let shop = Woo::connect(&world);
    connect_sandbox(&world, TENANT);
    for (order, issue) in halved_and_refunded()
        .iter()
        .zip([None, Some("paid_not_refunded"), None])
    {
        save(&world, &shop, order).await;
        assert_eq!(codes(&world), issue.as_slice());
    }
    assert_eq!(
        delivered(&world),
        [
            "order.created",
            "payment.received",
            "order.amended",
            "refund.created"
        ]
    );
    assert_settled(&world, 10, 1);
}

#[db_test]
async fn an_order_reopened_before_its_export_is_sent_with_its_money(world: World) {
    let shop = Woo::connect(&world);
    let erp = webhook_erp(&world);
    world
        .database()
        .execute("UPDATE connections SET paused_at = created_at");
    for (hour, status, ours) in [
        (8, "processing", "accepted"),
        (9, "cancelled", "cancelled"),
        (10, "processing", "accepted"),
    ] {
        save(&world, &shop, &with_refund(mugs(hour, status, 2), "5.00")).await;
        assert_eq!(orders(&world), [json!(["1001", ours, "20"])]);
    }
    world
        .database()
        .execute("UPDATE connections SET paused_at = NULL");
    settle(&world).await;
    assert_eq!(
        types(&erp),
        ["order.created", "payment.received", "refund.created"]
    );
    assert_eq!(world.count("operations WHERE completed_at IS NULL"), 0);
    assert_settled(&world, 15, 2);
}

#[db_test]
async fn a_refund_that_is_deleted_after_its_rejection_is_never_booked(world: World) {
    deleted_refund_is_never_booked(&world, Step::Reject("the period is closed")).await;
}

#[db_test(either)]
async fn a_refund_that_is_deleted_during_an_outage_is_never_booked(world: World) {
    deleted_refund_is_never_booked(&world, Step::Busy("1")).await;
}

#[db_test(either)]
async fn a_refund_booked_by_hand_before_the_payment_moves_no_money(world: World) {
    let api = Scripted::<Api>::start();
    let shop = poll::connect(&world, &api);
    connect_sandbox(&world, TENANT);
    let by_transfer = |hour, status, quantity| {
        let mut order = with_refund(mugs(hour, status, quantity), "5.00");
        order["payment_method"] = json!("bacs");
        order
    };
    let mut unpaid = by_transfer(7, "on-hold", 2);
    unpaid["date_paid_gmt"] = Value::Null;
    save(&world, &shop, &unpaid).await;
    assert_eq!(codes(&world), ["refund_awaiting_details"]);
    close(&world).await;
    save(&world, &shop, &by_transfer(8, "processing", 2)).await;
    assert_settled(&world, 15, 2);
    save(&world, &shop, &by_transfer(9, "processing", 3)).await;
    assert_eq!(stored_ledger(&world).payment_due(), Some(10.into()));
}

#[db_test(either)]
async fn a_refund_that_waits_for_its_lines_is_not_asked_for_again(world: World) {
    let api = Scripted::<Api>::start();
    let shop = poll::connect(&world, &api);
    connect_sandbox(&world, TENANT);
    save(&world, &shop, &mugs(8, "processing", 2)).await;
    save(&world, &shop, &mugs(9, "cancelled", 2)).await;
    assert_eq!(codes(&world), ["paid_not_refunded"]);
    save(
        &world,
        &shop,
        &with_refund(mugs(10, "refunded", 2), "20.00"),
    )
    .await;
    assert_eq!(codes(&world), ["refund_awaiting_details"]);
    save(&world, &shop, &mugs(11, "cancelled", 2)).await;
    assert_eq!(
        codes(&world),
        ["paid_not_refunded"],
        "the shop has deleted the refund"
    );
}

#[db_test(either)]
async fn deleting_the_refund_of_an_unexported_order_needs_no_operator(world: World) {
    let api = Scripted::<Api>::start();
    let shop = poll::connect(&world, &api);
    save(&world, &shop, &mugs(8, "processing", 2)).await;
    api.with(|api| api.refunds = vec![json!({"id": 90, "amount": "20.00"})]);
    save(&world, &shop, &with_refund(mugs(9, "refunded", 2), "20.00")).await;
    assert_eq!(orders(&world), [json!(["1001", "cancelled", "20"])]);
    api.with(|api| api.refunds.clear());
    let erp = webhook_erp(&world);
    save(&world, &shop, &mugs(10, "processing", 2)).await;
    assert_eq!(types(&erp), ["order.created", "payment.received"]);
    assert_settled(&world, 20, 2);
}

#[db_test(either)]
async fn a_halved_and_refunded_order_is_imported_from_one_backlog(world: World) {
    let shop = Woo::connect(&world);
    let erp = webhook_erp(&world);
    for order in halved_and_refunded() {
        shop.send_order(&order).await;
    }
    settle(&world).await;
    let [order, payment, refund] = &received(&erp)[..] else {
        panic!("{:?}", types(&erp))
    };
    assert_eq!(order["order"]["items"][0]["qty"], "1");
    assert_eq!(payment["payment"]["amount"], "20");
    assert_eq!(refund["refund"]["creditedAmount"], "0");
    assert_settled(&world, 10, 1);
}

#[db_test(either)]
async fn a_webhook_erp_learns_that_a_refund_credits_nothing(world: World) {
    let shop = Woo::connect(&world);
    let erp = webhook_erp(&world);
    // The webhook of the edit is lost.
    let [paid, _, refunded] = halved_and_refunded();
    save(&world, &shop, &paid).await;
    save(&world, &shop, &refunded).await;
    assert_eq!(
        types(&erp),
        ["order.created", "payment.received", "refund.created"]
    );
    let refund = &received(&erp)[2]["refund"];
    assert_eq!(
        [
            &refund["amount"],
            &refund["repaidAmount"],
            &refund["creditedAmount"]
        ],
        ["10", "10", "0"]
    );
    assert!(has_only(&world, "change_rejected"));
    assert_snapshot!(masked(text(&world)), @"The ERP did not apply a change: 1 of 'Mug' instead of 2; the customer pays 10.00 EUR instead of 20.00 EUR. Make the change in the ERP by hand, then choose Done. Its sales order in the ERP is SO-1. This kind of ERP doesn't support changes to an exported order.");
    close(&world).await;
    assert_settled(&world, 10, 1);
}

#[db_test(either)]
async fn an_operators_cancellation_that_the_erp_declines_is_an_issue(world: World) {
    let shop = Woo::connect(&world);
    let erp = webhook_erp(&world);
    save(&world, &shop, &mugs(8, "processing", 2)).await;
    let (desk, order_id) = operator(&world);
    erp.script(&[Step::Reject("it is packed")]);
    desk.post(
        &format!("/v1/orders/{order_id}/cancel"),
        "cancel",
        &json!({}),
    )
    .await
    .expect(200);
    settle(&world).await;
    assert_eq!(codes(&world), ["cancel_rejected"]);
    save(&world, &shop, &mugs(9, "processing", 2)).await;
    assert_eq!(
        codes(&world),
        ["cancel_rejected"],
        "the shop knows nothing of it"
    );
    assert!(
        text(&world).contains("422: it is packed."),
        "{}",
        text(&world)
    );
    close(&world).await;
    save(&world, &shop, &mugs(10, "processing", 2)).await;
    assert_eq!(codes(&world), NO_ISSUES);
    assert_eq!(orders(&world), [json!(["1001", "confirmed", "20"])]);
}

#[db_test(either)]
async fn closing_a_due_payment_releases_the_goods(world: World) {
    let shop = Woo::connect(&world);
    connect_sandbox(&world, TENANT);
    save(&world, &shop, &mugs(8, "processing", 1)).await;
    save(&world, &shop, &mugs(9, "processing", 3)).await;
    assert!(has_only(&world, "payment_due") && text(&world).contains("20.00 EUR"));
    assert_eq!(stored_ledger(&world).stop(), Some(Stop::Underpaid));

    close(&world).await;
    save(&world, &shop, &mugs(10, "processing", 3)).await;
    assert_eq!(delivered(&world)[2..], ["order.amended", "order.released"]);
    assert_eq!(stored_ledger(&world).stop(), None);
    assert_eq!(
        orders(&world),
        [json!(["1001", "confirmed", "10"])],
        "no payment is inferred"
    );
    assert_eq!(codes(&world), NO_ISSUES);
}

#[db_test(either)]
async fn a_hold_after_the_payment_stops_the_goods_until_it_ends(world: World) {
    let shop = Woo::connect(&world);
    connect_sandbox(&world, TENANT);
    save(&world, &shop, &mugs(8, "processing", 2)).await;
    save(&world, &shop, &mugs(9, "on-hold", 2)).await;
    assert_eq!(stored_ledger(&world).stop(), Some(Stop::OnHold));
    assert_eq!(codes(&world), ["goods_stopped"]);
    save(&world, &shop, &mugs(10, "processing", 2)).await;
    assert_eq!(delivered(&world)[2..], ["order.held", "order.released"]);
    assert_settled(&world, 20, 2);
}

#[db_test(either)]
async fn a_dispute_after_shipping_offers_the_reversal_and_never_infers_it(world: World) {
    let shop = Woo::connect(&world);
    connect_sandbox(&world, TENANT);
    save(&world, &shop, &mugs(8, "processing", 2)).await;
    ship(&world).await;

    let mut texts = Vec::new();
    for (hour, status, issue) in [
        (9, "on-hold", "payment_in_doubt"),
        (11, "failed", "payment_failed"),
    ] {
        save(&world, &shop, &mugs(hour, status, 2)).await;
        assert!(has_only(&world, issue), "{status}");
        texts.push(text(&world));
        save(&world, &shop, &mugs(hour + 1, "completed", 2)).await;
        assert_settled(&world, 20, 0);
    }
    assert_snapshot!(texts.join("\n"), @"
    The order was paid and has shipped, but the shop has put it on hold, which can mean that the payment is disputed. Its sales order in the ERP is SANDBOX-74180362. Has the customer taken the money back? Yes: record the reversal here and don't issue a refund. No, the money never arrived: withdraw the payment here, which makes the order unpaid again. No, you still have the money: lift the hold in the shop.
    The payment has failed in the shop. Its sales order in the ERP is SANDBOX-74180362. The order is recorded as paid. Has the customer taken the money back? Yes: record the reversal here and don't issue a refund. No, you still have the money: correct the order's status in the shop.
    ");

    save(&world, &shop, &mugs(13, "on-hold", 2)).await;
    let order_id = world.rows("SELECT order_id FROM orders")[0]["order_id"].clone();
    let path = format!("/desk/orders/{}", order_id.as_str().expect("an id"));
    let page = crate::desk::page_at(&world, &path).await;
    assert_snapshot!(html::text(&page, ".badges .badge.bad"), @"Disputed");
    assert_snapshot!(html::text(&page, "#state .heading p"), @"The ERP has it as SANDBOX-74180362 · since [time] · Paid · Shipped · In WooCommerce: on-hold");

    charge_back(&world).await;
    save(&world, &shop, &mugs(14, "failed", 2)).await;
    assert!(has_only(&world, "payment_reversed") && text(&world).contains("20.00 EUR"));

    // The loss is accepted, and the shop's old payment date records nothing again.
    close(&world).await;
    save(&world, &shop, &mugs(15, "completed", 2)).await;
    assert_eq!(codes(&world), NO_ISSUES);
    assert_eq!(world.count("payments"), 1);
    assert_eq!(stored_ledger(&world).balance().owed(), Some((-20).into()));
}

#[db_test(either)]
async fn an_erp_that_cannot_be_told_of_a_reversal_is_stopped_by_hand(world: World) {
    let shop = Woo::connect(&world);
    let erp = webhook_erp(&world);
    save(&world, &shop, &mugs(8, "processing", 2)).await;
    save(&world, &shop, &mugs(9, "on-hold", 2)).await;
    assert!(has_only(&world, "goods_stopped"));
    assert_snapshot!(text(&world), @"The order can't ship: it is paid, but on hold or marked as refunded in the shop. Its sales order in the ERP is SO-1. This kind of ERP can't hold goods. Stop the delivery there by hand, and release it once the order is allowed to ship. Has the customer taken the money back? Yes: record the reversal here and don't issue a refund. No, the money never arrived: withdraw the payment here, which makes the order unpaid again. No, and the order should be delivered: resume the order in the shop. No, and it shouldn't be delivered: cancel the order.");

    charge_back(&world).await;
    assert!(has_only(&world, "payment_reversed"));
    assert_snapshot!(text(&world), @"A payment was reversed, so the customer owes money again (20.00 EUR). Its sales order in the ERP is SO-1. This kind of ERP can't hold goods. Stop the delivery there by hand, and release it once the order is allowed to ship. Will the customer pay this amount? Yes: record it here as a further payment once it arrives. No: cancel the order. No, but the goods should ship unpaid: choose Done, which accepts the loss.");
    assert_eq!(types(&erp), ["order.created", "payment.received"]);

    save(&world, &shop, &mugs(10, "cancelled", 2)).await;
    assert_eq!(codes(&world), NO_ISSUES, "no refund is due");
}

#[db_test(either)]
async fn a_manual_refund_that_is_a_part_of_the_chargeback_counts_once(world: World) {
    let ledger = answer_about_same_money(&world, "same_money").await;
    assert_eq!(ledger.balance().net_paid(), 0.into());
    assert_eq!(ledger.payment_due(), Some(15.into()));
}

#[db_test(either)]
async fn a_manual_refund_beside_the_chargeback_counts_too(world: World) {
    let ledger = answer_about_same_money(&world, "separate_money").await;
    assert_eq!(ledger.balance().net_paid(), (-5).into());
    assert_eq!(ledger.payment_due(), Some(20.into()));
}

#[db_test(either)]
async fn a_refund_after_a_payment_that_is_then_booked_by_hand_has_moved_money(world: World) {
    let shop = Woo::connect(&world);
    connect_sandbox(&world, TENANT);
    world.database().execute(&format!(
        "UPDATE api_keys SET scopes = 'orders:write' WHERE client_id = '{CHANNEL}'"
    ));
    save(&world, &shop, &mugs(8, "processing", 2)).await;
    assert_eq!(codes(&world), ["payment_not_sent"]);

    let (_, order_id) = operator(&world);
    let tomorrow = (support::wait::now() + chrono::Days::new(1)).format("%FT%TZ");
    let refund = json!({"orderId": order_id, "amount": "5", "currency": "EUR", "refundedAt": tomorrow.to_string()});
    world
        .caller(TENANT, "bank", &["payments:write"])
        .post("/v1/refunds", "refund", &refund)
        .await
        .expect(201);
    close(&world).await;
    assert_settled(&world, 15, 2);
}

#[db_test(either)]
async fn only_its_shop_and_operators_edit_release_or_reopen_an_imported_order(world: World) {
    let shop = Woo::connect(&world);
    connect_sandbox(&world, TENANT);
    save(&world, &shop, &mugs(8, "processing", 2)).await;

    let (clerk, order_id) = operator(&world);
    let kiosk = world.caller(TENANT, "kiosk", &["orders:write"]);
    let edit = json!({
        "channel": CHANNEL, "externalOrderId": "1001", "customerId": "c", "currency": "EUR", "totals": {"gross": "20"},
        "items": [{"lineId": "7", "sku": "MUG", "qty": 5, "total": "20"}],
    });

    // Each row starts from the order as the row before has left it.
    let rows = [
        (Method::PUT, "", edit, true),
        (Method::POST, "/hold", json!({}), false),
        (Method::POST, "/hold", json!({"onHold": false}), true),
        (Method::POST, "/release", json!({}), true),
        (Method::POST, "/cancel", json!({}), false),
        (Method::POST, "/reopen", json!({}), true),
    ];
    for (number, (method, action, body, needs_operator)) in rows.into_iter().enumerate() {
        let path = format!("/v1/orders/{order_id}{action}");
        let ask = |caller: &Caller| {
            let request = caller.command(method.clone(), &path, &number.to_string(), &body);
            send(if method == Method::PUT {
                request.header("If-Match", "*")
            } else {
                request
            })
        };

        if needs_operator {
            assert_eq!(
                ask(&kiosk).await.expect(409).error(),
                "OrderOwnedByShop",
                "{path}"
            );
            ask(&clerk).await.expect(200);
        } else {
            ask(&kiosk).await.expect(200);
        }
        ManualRelay::new(&world, &[]).drain(&world).await;
    }
}

#[db_test(either)]
async fn a_refund_booked_by_hand_counts_and_is_never_sent(world: World) {
    let api = Scripted::<Api>::start();
    let shop = poll::connect(&world, &api);
    let erp = webhook_erp(&world);
    save(
        &world,
        &shop,
        &with_refund(mugs(8, "processing", 2), "5.00"),
    )
    .await;
    assert_eq!(codes(&world), ["refund_awaiting_details"]);
    close(&world).await;
    assert_settled(&world, 15, 2);

    api.with(|api| api.refunds = vec![json!({"id": 90, "amount": "5.00"})]);
    save(&world, &shop, &with_refund(mugs(9, "cancelled", 2), "5.00")).await;
    assert!(has_only(&world, "paid_not_refunded") && text(&world).contains("15.00 EUR"));
    assert_eq!(
        types(&erp),
        ["order.created", "payment.received", "order.cancelled"]
    );
}

#[db_test]
async fn a_refund_booked_by_hand_keeps_its_date_and_follows_an_edit(world: World) {
    let api = Scripted::<Api>::start();
    let shop = poll::connect(&world, &api);
    connect_sandbox(&world, TENANT);
    let date = chrono::SubsecRound::trunc_subsecs(support::wait::now(), 0);
    api.with(|api| {
        let created = date.format("%FT%T").to_string();
        api.refunds = vec![json!({"id": 90, "amount": "10.00", "date_created_gmt": created})];
    });
    save(&world, &shop, &mugs(8, "processing", 3)).await;
    world.database().execute(&format!(
        "UPDATE api_keys SET scopes = 'orders:write' WHERE client_id = '{CHANNEL}'"
    ));
    save(
        &world,
        &shop,
        &with_refund(mugs(9, "processing", 3), "10.00"),
    )
    .await;
    close(&world).await;

    let booked = stored_ledger(&world).refunds()[0].clone();
    assert_eq!(booked.refund.refunded_at, Some(date.naive_utc()));
    assert_eq!(booked.credited(), 10.into());

    save(
        &world,
        &shop,
        &with_refund(mugs(10, "processing", 2), "10.00"),
    )
    .await;
    assert_settled(&world, 20, 2);
    assert_eq!(
        world.count(r#"refunds WHERE split LIKE '%"repaid":"10"%'"#),
        1
    );
}

#[db_test(either)]
async fn a_refund_booked_by_hand_before_the_payment_leaves_nothing_due(world: World) {
    let api = Scripted::<Api>::start();
    let shop = poll::connect(&world, &api);
    let mut order = with_refund(mugs(8, "processing", 2), "5.00");
    order["payment_method"] = json!("bacs");
    save(&world, &shop, &order).await;
    close(&world).await;
    assert_eq!(orders(&world), [json!(["1001", "accepted", "15"])]);
    ship(&world).await;
    assert_settled(&world, 15, 0);
}

#[db_test(either)]
async fn a_payment_booked_by_hand_counts_and_is_never_sent(world: World) {
    let shop = Woo::connect(&world);
    let erp = webhook_erp(&world);
    let grant = |scopes: &str| {
        world.database().execute(&format!(
            "UPDATE api_keys SET scopes = '{scopes}' WHERE client_id = '{CHANNEL}'"
        ));
    };
    grant("orders:write");
    save(&world, &shop, &mugs(8, "processing", 2)).await;
    assert_eq!(codes(&world), ["payment_not_sent"]);
    close(&world).await;
    assert_settled(&world, 20, 2);

    grant("orders:write,payments:write");
    save(&world, &shop, &mugs(9, "cancelled", 2)).await;
    assert!(has_only(&world, "paid_not_refunded") && text(&world).contains("20.00 EUR"));
    assert_eq!(types(&erp), ["order.created", "order.cancelled"]);
}

#[db_test(either)]
async fn money_booked_by_hand_counts_once_and_is_never_sent_after_its_issues_are_gone(
    world: World,
) {
    let shop = Woo::connect(&world);
    let erp = webhook_erp(&world);
    let grant = |scopes: &str| {
        world.database().execute(&format!(
            "UPDATE api_keys SET scopes = '{scopes}' WHERE client_id = '{CHANNEL}'"
        ));
    };
    grant("orders:write");
    save(&world, &shop, &mugs(8, "processing", 2)).await;
    close(&world).await;
    save(
        &world,
        &shop,
        &with_refund(mugs(9, "processing", 2), "5.00"),
    )
    .await;
    assert_eq!(codes(&world), ["refund_not_sent"]);
    close(&world).await;
    assert_settled(&world, 15, 2);

    world.database().execute("DELETE FROM issues");
    assert_settled(&world, 15, 2);

    grant("orders:write,payments:write");
    save(
        &world,
        &shop,
        &with_refund(mugs(10, "processing", 2), "5.00"),
    )
    .await;
    assert_settled(&world, 15, 2);
    assert_eq!(
        world.rows("SELECT paid_amount, refunded_amount FROM orders"),
        [json!({"paid_amount": "20", "refunded_amount": "5"})]
    );
    for table in ["payments", "refunds"] {
        assert_eq!(world.count(table), 1);
        assert_eq!(world.count(&format!("{table} WHERE booked_by_hand")), 1);
    }
    assert_eq!(types(&erp), ["order.created"]);
}

#[db_test(either)]
async fn a_refund_deleted_by_hand_stays_deleted_after_its_issue_is_gone(world: World) {
    let shop = Woo::connect(&world);
    let erp = webhook_erp(&world);
    save(
        &world,
        &shop,
        &with_refund(mugs(8, "processing", 2), "5.00"),
    )
    .await;
    save(&world, &shop, &mugs(9, "processing", 2)).await;
    assert_eq!(codes(&world), ["refund_deleted"]);
    close(&world).await;

    world.database().execute("DELETE FROM issues");
    save(&world, &shop, &mugs(10, "processing", 2)).await;
    assert_settled(&world, 20, 2);
    assert_eq!(
        types(&erp),
        ["order.created", "payment.received", "refund.created"]
    );
}

#[db_test(either)]
async fn an_order_paid_and_cancelled_before_its_import_is_an_issue_until_it_is_refunded(
    world: World,
) {
    let shop = Woo::connect(&world);
    shop.send_order(&mugs(8, "processing", 2)).await;
    save(&world, &shop, &mugs(9, "cancelled", 2)).await;
    assert!(has_only(&world, "paid_not_refunded") && text(&world).contains("20.00 EUR"));
    save(
        &world,
        &shop,
        &with_refund(mugs(10, "refunded", 2), "20.00"),
    )
    .await;
    assert_eq!(codes(&world), NO_ISSUES);
    assert_eq!(world.count("orders"), 0);
}
