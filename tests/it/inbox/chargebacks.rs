//! A chargeback beside a refund that was booked by hand, in an order of 20 EUR that is paid by card.

use insta::assert_snapshot;
use serde_json::{Value, json};
use support::db_test;
use support::relay::connect_sandbox;
use support::scripted::Scripted;
use support::woocommerce::{CHANNEL, Woo};
use support::world::{TENANT, World};

use super::after_export::{column, operator, save, settle, with_refund};
use super::balance::mugs;
use super::poll::{self, Api};
use super::{codes, has, has_only, text};
use crate::desk::repairs::{Operator, values};

const QUESTION: &str = "refund_may_be_reversal";
const NO_ISSUES: [&str; 0] = [];

#[derive(Clone, Copy)]
enum Step {
    /// The shop lists a refund of this amount. Its API doesn't return it, so it's left to staff.
    Refund(&'static str),
    BookByHand,
    ChargeBack(&'static str),
    AcceptLoss,
}
use Step::{AcceptLoss, BookByHand, ChargeBack, Refund};

async fn play(world: &World, steps: &[Step]) -> (Woo, Scripted<Api>) {
    let api = Scripted::<Api>::start();
    let shop = poll::connect(world, &api);
    connect_sandbox(world, TENANT);
    save(world, &shop, &mugs(8, "processing", 2)).await;

    for step in steps {
        match step {
            Refund(amount) => {
                save(world, &shop, &with_refund(mugs(9, "processing", 2), amount)).await;
            }
            BookByHand => done(world, "refund_awaiting_details").await,
            ChargeBack(amount) => charge_back(world, "dp_1", amount).await,
            AcceptLoss => done(world, "payment_reversed").await,
        }
    }
    (shop, api)
}

async fn post_money(world: &World, path: &str, reference: &str, body: &Value) {
    let bank = world.caller(TENANT, "bank", &["payments:write"]);
    let response = bank.post(path, reference, body).await;
    assert!(response.status.is_success(), "{}", response.text());
    settle(world).await;
}

async fn charge_back(world: &World, reference: &str, amount: &str) {
    let payment_id = column(world, "payment_id", "payments").remove(0);
    let path = format!("/v1/payments/{payment_id}/reverse");
    let reversal = json!({"reference": reference, "amount": amount});
    post_money(world, &path, reference, &reversal).await;
}

/// The 5 EUR of a chargeback come back as a further payment.
async fn win_dispute(world: &World) {
    let (_, order_id) = operator(world);
    let payment = json!({
        "orderId": order_id, "amount": "5", "currency": "EUR", "method": "card", "reference": "won",
    });
    post_money(world, "/v1/payments", "won", &payment).await;
}

async fn resolve(world: &World, code: &str, decision: &Value) {
    let open = format!("issues WHERE state = 'open' AND code = '{code}'");
    let issue_ids = column(world, "issue_id", &open);
    assert_eq!(issue_ids.len(), 1, "{code} in {:?}", codes(world));

    let path = format!("/v1/issues/{}/resolve", issue_ids[0]);
    let (desk, _) = operator(world);
    desk.post(&path, &issue_ids[0], decision).await.expect(200);
    settle(world).await;
}

async fn done(world: &World, code: &str) {
    resolve(world, code, &json!({"outcome": "done", "reason": "a test"})).await;
}

async fn answer(world: &World, code: &str, answer: &str) {
    resolve(world, code, &json!({"outcome": "answer", "answer": answer})).await;
}

/// `netPaid` and `owed`, as the API shows them.
async fn balance(world: &World) -> [Value; 2] {
    support::money::assert_sums_follow_rows(world.database());

    let (desk, order_id) = operator(world);
    let order = desk.get(&format!("/v1/orders/{order_id}")).await;
    let order = order.expect(200).json();
    ["netPaid", "owed"].map(|field| order["balance"][field].clone())
}

/// After `steps`, which refund and charge back 5 EUR, the customer still gets 15 EUR on cancelling.
async fn counts_once(world: &World, steps: &[Step]) {
    let (shop, _api) = play(world, steps).await;
    assert_eq!(codes(world), [QUESTION]);

    answer(world, QUESTION, "same_money").await;
    assert_eq!(balance(world).await, ["15", "0"]);
    assert_eq!(codes(world), NO_ISSUES);

    // The answer outlasts its issue.
    world.database().execute("DELETE FROM issues");
    save(world, &shop, &with_refund(mugs(10, "cancelled", 2), "5.00")).await;
    assert_eq!(balance(world).await, ["15", "15"]);
    assert_eq!(codes(world), ["paid_not_refunded", "refund_not_returned"]);
    let text = text(world);
    assert!(text.contains("10.00 EUR") && text.contains("(5.00 EUR)"));
}

#[db_test]
async fn a_chargeback_after_the_booking_counts_once(world: World) {
    counts_once(&world, &[Refund("5.00"), BookByHand, ChargeBack("5")]).await;
}

#[db_test(either)]
async fn a_chargeback_between_the_refund_and_its_booking_counts_once(world: World) {
    counts_once(&world, &[Refund("5.00"), ChargeBack("5"), BookByHand]).await;
}

#[db_test(either)]
async fn a_chargeback_before_the_refund_counts_once(world: World) {
    counts_once(&world, &[ChargeBack("5"), Refund("5.00"), BookByHand]).await;
}

#[db_test(either)]
async fn a_chargeback_whose_loss_was_accepted_counts_once(world: World) {
    counts_once(
        &world,
        &[ChargeBack("5"), AcceptLoss, Refund("5.00"), BookByHand],
    )
    .await;
}

/// Gives the other answer on the order's page, and returns the response's status.
pub(super) async fn correct_answer(world: &World, answer: &str) -> u16 {
    let clerk = Operator::new(world).await;
    let path = format!("/desk/orders/{}", operator(world).1);
    let page = clerk.page(&path).await;

    let form = [("refund", values(&page, "refund")[0]), ("answer", answer)];
    let response = clerk.post(&format!("{path}/answer"), &form).await;
    settle(world).await;
    response.status.as_u16()
}

#[db_test]
async fn a_wrong_answer_is_corrected_at_the_desk_and_stays_in_the_history(world: World) {
    let _shop = play(&world, &[Refund("5.00"), BookByHand, ChargeBack("5")]).await;
    answer(&world, QUESTION, "same_money").await;

    assert_eq!(correct_answer(&world, "same_money").await, 409);
    assert_eq!(correct_answer(&world, "separate_money").await, 303);
    assert_eq!(balance(&world).await, ["10", "-5"]);
    assert_eq!(codes(&world), ["payment_reversed"]);

    assert_eq!(correct_answer(&world, "same_money").await, 303);
    assert_eq!(balance(&world).await, ["15", "0"]);
    assert_eq!(codes(&world), NO_ISSUES);

    let (_, order_id) = operator(&world);
    let auditor = world.caller(TENANT, "auditor", &["operations:read"]);
    let history = auditor.get(&format!("/v1/orders/{order_id}/history")).await;
    let history = history.expect(200).json();
    let all = |pointer: &str| -> Vec<Value> {
        let events = history["events"].as_array().expect("a list").iter();
        events
            .filter_map(|event| event.pointer(pointer).cloned())
            .collect()
    };
    assert_eq!(all("/manualBooking/amount"), ["5"]);
    assert_eq!(
        all("/refundAnswer/answer"),
        ["same_money", "separate_money", "same_money"]
    );
}

#[db_test(either)]
async fn a_chargeback_of_everything_counts_once(world: World) {
    let _shop = play(&world, &[ChargeBack("20"), Refund("20.00"), BookByHand]).await;
    answer(&world, QUESTION, "same_money").await;

    assert_eq!(balance(&world).await, ["0", "0"]);
    assert!(!has(&world, "payment_reversed") && !has(&world, "refund_not_returned"));
}

#[db_test(either)]
async fn the_customer_owes_what_a_chargeback_has_taken_beyond_the_refund(world: World) {
    let _shop = play(&world, &[Refund("5.00"), BookByHand, ChargeBack("20")]).await;
    answer(&world, QUESTION, "same_money").await;

    assert_eq!(balance(&world).await, ["0", "-15"]);
    assert!(has_only(&world, "payment_reversed") && text(&world).contains("15.00 EUR"));
}

#[db_test(either)]
async fn a_refund_beyond_the_chargeback_is_not_returned_again(world: World) {
    let _shop = play(&world, &[Refund("8.00"), BookByHand, ChargeBack("5")]).await;
    assert!(text(&world).contains("Does the refund include the 5.00 EUR that was reversed"));
    answer(&world, QUESTION, "same_money").await;
    assert_eq!(balance(&world).await, ["12", "0"]);
    assert_eq!(codes(&world), NO_ISSUES);

    // The refund may record a second chargeback too.
    charge_back(&world, "dp_2", "3").await;
    answer(&world, QUESTION, "same_money").await;
    assert_eq!(balance(&world).await, ["12", "0"]);
    assert_eq!(codes(&world), NO_ISSUES);
}

/// The order is reduced to 10 EUR, and 5 of the 10 that are overpaid are charged back. The shop then
/// lists a refund of 5, which leaves the order paid.
async fn reduce_charge_back_and_refund(world: &World, is_booked_by_hand: bool) -> Woo {
    let (shop, api) = play(world, &[]).await;
    save(world, &shop, &mugs(9, "processing", 1)).await;
    charge_back(world, "dp_1", "5").await;

    if !is_booked_by_hand {
        api.with(|api| {
            api.refunds = vec![json!({"id": 90, "amount": "5.00", "refunded_payment": false})];
        });
    }
    let refunded = with_refund(mugs(10, "processing", 1), "5.00");
    save(world, &shop, &refunded).await;
    if is_booked_by_hand {
        done(world, "refund_awaiting_details").await;
    }

    assert_eq!(codes(world), [QUESTION]);
    shop
}

async fn still_owes_the_rest_of_the_reduction(world: &World, issues: &[&str]) {
    answer(world, QUESTION, "same_money").await;
    assert_eq!(balance(world).await, ["15", "5"]);
    assert_eq!(codes(world), issues);
    assert!(text(world).contains("(5.00 EUR) hasn't been paid"));
}

#[db_test(either)]
async fn a_chargeback_on_a_reduced_order_counts_once_beside_a_booking(world: World) {
    let _shop = reduce_charge_back_and_refund(&world, true).await;
    still_owes_the_rest_of_the_reduction(&world, &["refund_not_returned"]).await;
}

#[db_test(either)]
async fn a_chargeback_on_a_reduced_order_counts_once_beside_a_manual_refund(world: World) {
    let _shop = reduce_charge_back_and_refund(&world, false).await;

    // This ERP has booked the payout by itself, so staff have to take that back.
    still_owes_the_rest_of_the_reduction(&world, &["change_rejected", "refund_not_returned"]).await;
}

#[db_test(either)]
async fn a_chargeback_and_a_returned_refund_settle_a_reduced_order(world: World) {
    let _shop = reduce_charge_back_and_refund(&world, true).await;
    answer(&world, QUESTION, "separate_money").await;

    assert_eq!(balance(&world).await, ["10", "0"]);
    assert_eq!(codes(&world), NO_ISSUES);
}

#[db_test(either)]
async fn a_returned_refund_after_a_won_dispute_counts(world: World) {
    let (shop, _api) = play(&world, &[ChargeBack("5")]).await;
    win_dispute(&world).await;
    let refunded = with_refund(mugs(9, "processing", 2), "5.00");
    save(&world, &shop, &refunded).await;
    done(&world, "refund_awaiting_details").await;
    answer(&world, QUESTION, "separate_money").await;

    assert_eq!(balance(&world).await, ["15", "0"]);
    assert_eq!(codes(&world), NO_ISSUES);
}

#[db_test(either)]
async fn a_won_dispute_does_not_end_the_open_question(world: World) {
    let _shop = play(&world, &[Refund("5.00"), BookByHand, ChargeBack("5")]).await;
    win_dispute(&world).await;
    assert_eq!(codes(&world), [QUESTION]);

    answer(&world, QUESTION, "same_money").await;
    assert_eq!(balance(&world).await, ["20", "5"]);
    assert_eq!(codes(&world), ["refund_not_returned"]);
}

#[db_test(either)]
async fn a_won_dispute_without_a_refund_raises_nothing(world: World) {
    let _shop = play(&world, &[ChargeBack("5")]).await;
    win_dispute(&world).await;

    assert_eq!(balance(&world).await, ["20", "0"]);
    assert_eq!(codes(&world), NO_ISSUES);
}

#[db_test(either)]
async fn a_returned_refund_and_an_unrelated_chargeback_both_count(world: World) {
    let (shop, _api) = play(&world, &[Refund("5.00"), BookByHand, ChargeBack("5")]).await;
    assert_snapshot!(text(&world).split(". ").next().unwrap(), @"A payment was reversed, and the shop's refund booked by hand (5.00 EUR) may be the same money");
    answer(&world, QUESTION, "separate_money").await;
    save(
        &world,
        &shop,
        &with_refund(mugs(10, "processing", 2), "5.00"),
    )
    .await;

    assert_eq!(balance(&world).await, ["10", "-5"]);
    assert!(has_only(&world, "payment_reversed") && text(&world).contains("5.00 EUR"));
}

#[db_test(either)]
async fn a_refund_through_the_gateway_counts_beside_a_chargeback_without_a_question(world: World) {
    let (shop, api) = play(&world, &[]).await;
    api.with(|api| {
        api.refunds = vec![json!({"id": 90, "amount": "5.00", "refunded_payment": true})];
    });
    world.database().execute(&format!(
        "UPDATE api_keys SET scopes = 'orders:write' WHERE client_id = '{CHANNEL}'"
    ));
    save(
        &world,
        &shop,
        &with_refund(mugs(9, "processing", 2), "5.00"),
    )
    .await;
    done(&world, "refund_not_sent").await;
    charge_back(&world, "dp_1", "5").await;

    assert_eq!(balance(&world).await, ["10", "-5"]);
    assert_eq!(codes(&world), ["payment_reversed"]);
}

#[db_test(either)]
async fn after_a_won_dispute_the_refund_that_recorded_it_is_owed(world: World) {
    let _shop = play(&world, &[Refund("5.00"), BookByHand, ChargeBack("5")]).await;
    answer(&world, QUESTION, "same_money").await;

    win_dispute(&world).await;
    assert_eq!(balance(&world).await, ["20", "5"]);
    assert!(has_only(&world, "refund_not_returned") && text(&world).contains("since recovered"));

    answer(&world, "refund_not_returned", "bank").await;
    assert_eq!(balance(&world).await, ["15", "0"]);
    assert_eq!(codes(&world), NO_ISSUES);
}
