//! The same 10 EUR are recorded twice, in an order of three mugs for 30 EUR that is paid by card.

use insta::assert_snapshot;
use serde_json::{Value, json};
use support::db_test;
use support::erp::FakeErp;
use support::relay;
use support::scripted::Scripted;
use support::woocommerce::Woo;
use support::world::{TENANT, World};

use super::after_export::{column, operator, save, settle};
use super::balance::mugs;
use super::incomplete::blank;
use super::poll::{self, Api};
use super::{codes, text};

const QUESTION: &str = "refund_may_be_duplicate";
const CANCELLATIONS: &str = "outbox WHERE kind = 'order.cancelled'";
const NO_ISSUES: [&str; 0] = [];

struct Shop {
    woo: Woo,
    api: Scripted<Api>,
    erp: FakeErp,
}

impl Shop {
    async fn with_paid_order(world: &World) -> Shop {
        let api = Scripted::<Api>::start();
        let woo = poll::connect(world, &api);
        let erp = FakeErp::start();
        relay::connect(world, TENANT, &erp, "resend");
        world.database().execute(
            r#"UPDATE connections SET options = '{"unknownOutcome":"resend","accepts":"all"}'
            WHERE destination = 'erp'"#,
        );

        save(world, &woo, &mugs(8, "processing", 3)).await;
        Shop { woo, api, erp }
    }

    /// The shop lists these refunds, newest first.
    async fn lists(&self, world: &World, hour: u8, refunds: &[Value]) {
        self.saves(world, mugs(hour, "processing", 3), refunds)
            .await;
    }

    async fn saves(&self, world: &World, mut order: Value, refunds: &[Value]) {
        self.api.with(|api| api.refunds = refunds.to_vec());
        order["refunds"] = json!(refunds);
        save(world, &self.woo, &order).await;
    }

    fn messages(&self) -> Vec<Value> {
        let posts = self.erp.requests("POST").into_iter();
        posts
            .map(|post| serde_json::from_str(&post.body).expect("it is JSON"))
            .collect()
    }

    fn refunds_sent(&self) -> usize {
        let messages = self.messages().into_iter();
        messages
            .filter(|message| message["type"] == "refund.created")
            .count()
    }

    /// The net sale, the mugs, and whether they may ship, as the ERP was last told.
    fn desired(&self) -> Value {
        let states = self
            .messages()
            .into_iter()
            .map(|message| message["desired"].clone());
        let state = states
            .max_by_key(|state| state["sequence"].as_i64())
            .expect("a message");
        json!([state["netSale"], state["lines"][0]["qty"], state["mayShip"]])
    }
}

fn refund(id: u32, is_through_gateway: bool) -> Value {
    json!({"id": id, "total": "-10.00", "refunded_payment": is_through_gateway})
}

fn half(id: u32, is_through_gateway: bool) -> Value {
    json!({"id": id, "total": "-15.00", "refunded_payment": is_through_gateway})
}

fn refund_of_mug(id: u32) -> Value {
    let mut refund = refund(id, false);
    refund["line_items"] = json!([{
        "quantity": -1, "total": "-10.00", "total_tax": "0",
        "meta_data": [{"key": "_refunded_item_id", "value": "7"}],
    }]);
    refund
}

async fn return_by_bank(world: &World, amount: &str) {
    let (_, order_id) = operator(world);
    let refund =
        json!({"orderId": order_id, "amount": amount, "currency": "EUR", "returnedVia": "bank"});
    let bank = world.caller(TENANT, "bank", &["payments:write"]);
    bank.post("/v1/refunds", "bank", &refund).await.expect(201);
    settle(world).await;
}

async fn answer(world: &World, answer: &str) {
    let question = format!("issues WHERE state = 'open' AND code = '{QUESTION}'");
    let issue_id = column(world, "issue_id", &question).remove(0);
    let decision = json!({"outcome": "answer", "answer": answer});

    let path = format!("/v1/issues/{issue_id}/resolve");
    operator(world)
        .0
        .post(&path, &issue_id, &decision)
        .await
        .expect(200);
    settle(world).await;
    support::money::assert_sums_follow_rows(world.database());
}

/// 10 EUR go back by bank, and the shop then lists a refund of a mug.
async fn asked_about_mug(world: &World) -> Shop {
    let shop = Shop::with_paid_order(world).await;
    return_by_bank(world, "10").await;
    shop.lists(world, 9, &[refund_of_mug(90)]).await;

    assert_eq!(codes(world), [QUESTION]);
    assert_eq!(shop.refunds_sent(), 1);
    assert_eq!(shop.desired(), json!(["20", "3", false]));
    shop
}

#[db_test]
async fn the_same_money_is_credited_once_and_its_mug_does_not_ship(world: World) {
    let shop = asked_about_mug(&world).await;
    assert_snapshot!(text(&world), @"Refund 90 (10.00 EUR) has the same amount as an earlier refund, so it hasn't been credited yet. Its sales order in the ERP is SO-1. That money was recorded as returned outside the shop. The goods are being held in the warehouse. Check with your bank or payment provider. Are both the same money, or did the customer receive both?");

    answer(&world, "same_money").await;
    world.database().execute("DELETE FROM issues");
    shop.lists(&world, 10, &[refund_of_mug(90)]).await;

    assert_eq!(codes(&world), NO_ISSUES);
    assert_eq!(shop.refunds_sent(), 1);
    assert_eq!(shop.desired(), json!(["20", "2", true]));
}

#[db_test(either)]
async fn separate_money_is_credited_after_the_answer(world: World) {
    let shop = asked_about_mug(&world).await;
    answer(&world, "separate_money").await;

    assert_eq!(codes(&world), NO_ISSUES);
    assert_eq!(shop.refunds_sent(), 2);
    assert_eq!(shop.desired(), json!(["10", "2", true]));
}

#[db_test(either)]
async fn money_that_is_recorded_after_the_shops_refund_is_credited_once(world: World) {
    let shop = Shop::with_paid_order(&world).await;
    shop.lists(&world, 9, &[refund_of_mug(90)]).await;
    return_by_bank(&world, "10").await;
    assert_eq!(codes(&world), [QUESTION]);

    answer(&world, "same_money").await;
    assert_eq!(shop.refunds_sent(), 1);
    assert_eq!(shop.desired(), json!(["20", "2", true]));
}

#[db_test(either)]
async fn another_amount_that_is_recorded_after_the_shops_refund_needs_nobody(world: World) {
    let shop = Shop::with_paid_order(&world).await;
    shop.lists(&world, 9, &[refund_of_mug(90)]).await;
    return_by_bank(&world, "4").await;

    assert_eq!(codes(&world), NO_ISSUES);
    assert_eq!(shop.desired(), json!(["16", "2", true]));
}

/// Half of the price has gone back by bank, and the shop then lists a refund of the same amount.
async fn asked_about_rest(world: &World) -> Shop {
    let shop = Shop::with_paid_order(world).await;
    return_by_bank(world, "15").await;
    shop.lists(world, 9, &[half(90, false)]).await;

    assert_eq!(codes(world), [QUESTION]);
    assert_eq!(world.count(CANCELLATIONS), 0);
    shop
}

#[db_test(either)]
async fn a_refund_in_doubt_does_not_cancel_the_order(world: World) {
    let shop = asked_about_rest(&world).await;
    answer(&world, "same_money").await;

    assert_eq!(world.count(CANCELLATIONS), 0);
    assert_eq!(shop.desired(), json!(["15", "3", true]));
}

#[db_test(either)]
async fn separate_money_that_refunds_the_rest_cancels_the_order(world: World) {
    let _shop = asked_about_rest(&world).await;
    answer(&world, "separate_money").await;

    assert_eq!(world.count(CANCELLATIONS), 1);
}

#[db_test(either)]
async fn separate_money_cancels_the_order_after_its_snapshot_has_expired(world: World) {
    let _shop = asked_about_rest(&world).await;
    world
        .database()
        .execute("UPDATE shop_orders SET snapshot = NULL");
    answer(&world, "separate_money").await;

    assert_eq!(world.count(CANCELLATIONS), 1);
}

/// Staff refund half of the price manually, and pay that in the provider's dashboard, which adds the
/// other half in the shop.
async fn marked_refunded(world: &World, is_first_seen_alone: bool) -> Shop {
    let shop = Shop::with_paid_order(world).await;
    let refunds = [half(91, true), half(90, false)];
    if is_first_seen_alone {
        shop.lists(world, 9, &refunds[1..]).await;
    }
    shop.saves(world, mugs(10, "refunded", 3), &refunds).await;

    assert!(codes(world).contains(&QUESTION.to_owned()));
    assert_eq!(world.count(CANCELLATIONS), 0);
    assert_eq!(shop.desired(), json!(["15", "3", false]));
    shop
}

#[db_test(either)]
async fn an_order_that_a_duplicate_has_marked_refunded_ships_once_that_is_deleted(world: World) {
    let shop = marked_refunded(&world, true).await;
    answer(&world, "same_money").await;
    assert_eq!(codes(&world), ["goods_stopped"]);

    shop.lists(&world, 11, &[half(90, false)]).await;
    assert_eq!(codes(&world), NO_ISSUES);
    assert_eq!(world.count(CANCELLATIONS), 0);
    assert_eq!(shop.desired(), json!(["15", "3", true]));
}

#[db_test(either)]
async fn an_order_that_is_marked_refunded_is_cancelled_only_after_the_answer(world: World) {
    let _shop = marked_refunded(&world, false).await;
    answer(&world, "separate_money").await;

    assert_eq!(world.count(CANCELLATIONS), 1);
    assert_eq!(codes(&world), NO_ISSUES);
}

#[db_test(either)]
async fn two_halves_through_the_gateway_cancel_the_order_and_need_nobody(world: World) {
    let shop = Shop::with_paid_order(&world).await;
    let refunds = [half(91, true), half(90, true)];
    shop.saves(&world, mugs(9, "refunded", 3), &refunds).await;

    assert_eq!(world.count(CANCELLATIONS), 1);
    assert_eq!(codes(&world), NO_ISSUES);
}

fn raised(hour: u8) -> Value {
    let mut order = mugs(hour, "processing", 4);
    order["refunds"] = json!([half(90, false)]);
    order
}

#[db_test(either)]
async fn separate_money_cancels_nothing_while_an_edit_waits_in_the_inbox(world: World) {
    let shop = asked_about_rest(&world).await;
    shop.woo.send_order(&raised(10)).await;
    answer(&world, "separate_money").await;

    assert_eq!(world.count(CANCELLATIONS), 0);
    assert_eq!(shop.desired()[0], "10");
}

#[db_test(either)]
async fn separate_money_cancels_nothing_while_an_edit_is_unreadable(world: World) {
    let shop = asked_about_rest(&world).await;
    save(&world, &shop.woo, &blank(&raised(10))).await;
    answer(&world, "separate_money").await;
    save(&world, &shop.woo, &raised(11)).await;

    assert_eq!(world.count(CANCELLATIONS), 0);
    assert_eq!(shop.desired()[0], "10");
}

#[db_test(either)]
async fn a_refund_that_was_wrongly_called_the_same_money_is_credited_after_all(world: World) {
    let shop = asked_about_mug(&world).await;
    answer(&world, "same_money").await;
    assert_eq!(
        super::chargebacks::correct_answer(&world, "separate_money").await,
        303
    );

    assert_eq!(shop.refunds_sent(), 2);
    assert_eq!(shop.desired(), json!(["10", "2", true]));
}

#[db_test(either)]
async fn deleting_the_second_refund_ends_the_question(world: World) {
    let shop = asked_about_mug(&world).await;
    shop.lists(&world, 10, &[]).await;

    assert_eq!(codes(&world), NO_ISSUES);
    assert_eq!(world.count("outbox WHERE kind = 'refund.withdrawn'"), 0);
    assert_eq!(shop.desired(), json!(["20", "3", true]));
}

#[db_test(either)]
async fn deleting_the_first_refund_lets_the_second_count(world: World) {
    let shop = Shop::with_paid_order(&world).await;
    shop.lists(&world, 9, &[refund_of_mug(90)]).await;
    shop.lists(&world, 10, &[refund(91, true), refund_of_mug(90)])
        .await;
    assert_eq!(codes(&world), [QUESTION]);
    assert_eq!(shop.desired(), json!(["20", "2", true]));

    shop.lists(&world, 11, &[refund(91, true)]).await;
    support::money::assert_sums_follow_rows(world.database());

    assert!(!codes(&world).contains(&QUESTION.to_owned()));
    assert_eq!(shop.refunds_sent(), 2);
    assert_eq!(shop.desired(), json!(["20", "3", true]));
}

#[db_test(either)]
async fn two_refunds_that_both_have_a_quantity_need_nobody(world: World) {
    let shop = Shop::with_paid_order(&world).await;
    shop.lists(&world, 9, &[refund_of_mug(91), refund_of_mug(90)])
        .await;

    assert_eq!(codes(&world), NO_ISSUES);
    assert_eq!(shop.desired(), json!(["10", "1", true]));
}
