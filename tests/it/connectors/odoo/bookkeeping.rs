//! How the steps of the bookkeeping are sent: what each costs, and what follows a rejection or a
//! lost response. Which step is due is tested in the model, and Odoo's reactions on a real Odoo.

use connector::Failure;
use connector::erp::{Gateway, MessageType, Outgoing};
use insta::assert_compact_debug_snapshot;
use ledger::{Ledger, OrderState, RefundEntry, StoredLedger};
use model::body::Body;
use serde_json::{Value, json};
use support::odoo::FakeOdoo;
use support::scripted::Action;

use super::{connection, created};
use crate::connectors::sales::{self, delivery};

const OPTIONS: &str = r#"{"database":"shop","taxes":{"19":14},"journals":{"card":6},
    "bookkeeping":{"invoice":"paid","payOutRefunds":true}}"#;

const CREATE_INVOICE: &str = "sale.advance.payment.inv/create_invoices";
const POST_DOCUMENT: &str = "account.move/action_post";
const CREATE_PAYMENT: &str = "account.payment/load";
const POST_PAYMENT: &str = "account.payment/action_post";
const MATCH: &str = "account.move.line/reconcile";

fn order() -> Value {
    let line =
        json!({"lineId": "1", "sku": "ABC", "qty": 1, "total": "100", "taxes": [{"rate": 19}]});
    json!({"customerId": "c", "currency": "EUR", "items": [line], "totals": {"gross": "119"}})
}

fn refund() -> Value {
    json!({"refundId": "ref_1", "orderId": "o", "amount": "11.90", "currency": "EUR"})
}

fn body<T: Body>(value: &Value) -> T {
    let document = model::json::parse(value.to_string().as_bytes()).expect("it is JSON");
    T::read(&document).expect("it is valid")
}

/// Exports the order, and books its payment of 119.
async fn sell(odoo: &FakeOdoo) -> Box<dyn Gateway> {
    let gateway = sales::gateway(&connection(odoo, OPTIONS));
    let export = created(&order());
    gateway.send(&export).await.expect("it is exported");
    gateway.advance(&export).await.expect("it is confirmed");

    let paid = json!({"paymentId": "pay_1", "amount": "119", "currency": "EUR", "method": "card"});
    let payment = delivery(MessageType::PaymentReceived, "web/1", &paid);
    gateway.send(&payment).await.expect("it is booked");
    gateway
}

/// Like [`sell`], and then makes the draft credit note of the refund.
async fn sell_and_refund(odoo: &FakeOdoo) -> Box<dyn Gateway> {
    let gateway = sell(odoo).await;
    let message = sales::refund("web/1", &order(), &refund());
    gateway.send(&message).await.expect("it is credited");
    gateway
}

/// The message that asks for the bookkeeping of the paid order, with or without its refund.
fn bookkeeping(is_refunded: bool) -> Outgoing {
    let mut stored = StoredLedger::new(body(&order()));
    stored.state = OrderState::Confirmed;
    stored.paid = 119.into();
    if is_refunded {
        stored.refunds.push(RefundEntry {
            id: Some("ref_1".to_owned()),
            refund: body(&json!({"orderId": "o", "amount": "11.90", "currency": "EUR"})),
            split: body(&json!({"repaid": "0", "waived": "0"})),
            booking: None,
        });
    }

    let mut message = delivery(MessageType::BookkeepingDue, "web/1", &order());
    let request =
        json!({"invoices": true, "creditNotes": [], "payouts": ["ref_1"], "figures": "1"});
    message.content.bookkeeping = Some(body(&request));
    message.ledger = Some(Box::new(Ledger::from_stored(stored)));
    message
}

/// The states of the invoices, the credit notes and the payments, and the matched amounts.
fn books(odoo: &FakeOdoo) -> String {
    odoo.with(|odoo| {
        let mut parts = Vec::new();
        for records in [&odoo.documents, &odoo.credit_notes, &odoo.payments] {
            let states = records.iter().filter_map(|one| one["state"].as_str());
            parts.push(states.collect::<Vec<_>>().join(" "));
        }

        let amounts = odoo.matches.iter().map(|one| format!("{:.2}", one.amount));
        parts.push(amounts.collect::<Vec<_>>().join(" "));
        parts.join(" | ")
    })
}

const ALL_BOOKED: &str = "posted | posted | in_process in_process | 11.90 107.10 11.90";

#[actix_web::test]
async fn between_two_steps_only_what_can_have_changed_is_read_again() {
    let odoo = FakeOdoo::start();
    let gateway = sell(&odoo).await;
    let before = odoo.all_requests().len();

    gateway
        .send(&bookkeeping(false))
        .await
        .expect("it is booked");

    // The cache keeps these answers for all orders.
    let mut requests = odoo.all_requests().split_off(before);
    let cached = [
        "res.company/search_read",
        "account.tax/search_read",
        "account.fiscal.position.account/search_read",
    ];
    requests.retain(|name| !name.ends_with("/fields_get") && !cached.contains(&name.as_str()));
    let expected = [
        "ir.model.data/check_object_reference",
        "sale.order/get_external_id",
        "sale.order/web_search_read",
        "account.move/web_search_read",
        "account.move.line/web_search_read",
        "account.payment/web_search_read",
        "account.payment/get_external_id",
        "sale.advance.payment.inv/create",
        CREATE_INVOICE,
        "sale.order/web_search_read",
        "account.move/web_search_read",
        POST_DOCUMENT,
        "account.move/web_search_read",
        "account.move.line/web_search_read",
        "account.payment/web_search_read",
        MATCH,
    ];
    assert_eq!(requests, expected);
    assert_eq!(books(&odoo), "posted |  | in_process | 119.00");
}

#[actix_web::test]
async fn a_full_read_takes_seven_requests() {
    let odoo = FakeOdoo::start();
    let gateway = sell(&odoo).await;
    let references = ["web/1".to_owned()];
    gateway
        .sales(&references)
        .await
        .expect("it fills the cache");
    let before = odoo.all_requests().len();

    let sales = gateway.sales(&references).await.expect("it is read");

    let requests = odoo.all_requests().split_off(before);
    assert_eq!(requests.len(), 7, "{requests:?}");
    let money = sales[0].money.as_ref().expect("the user sees payments");
    assert!(money.bookings[0].is_payment("pay_1"));
}

#[actix_web::test]
async fn a_revoked_right_hides_the_money_at_once_and_rejects_the_bookkeeping() {
    let odoo = FakeOdoo::start();
    let gateway = sell(&odoo).await;
    odoo.with(|odoo| odoo.forbidden = Some("account.payment"));

    let sales = gateway
        .sales(&["web/1".to_owned()])
        .await
        .expect("it is read");
    let failure = gateway.send(&bookkeeping(false)).await;

    assert!(sales[0].money.is_none() && sales[0].books.is_some());
    assert!(
        matches!(&failure, Err(Failure::Rejected(text)) if text.contains("group_account_invoice")),
        "{failure:?}"
    );
}

#[actix_web::test]
async fn a_lost_response_books_nothing_twice() {
    for request in [
        CREATE_INVOICE,
        POST_DOCUMENT,
        CREATE_PAYMENT,
        POST_PAYMENT,
        MATCH,
    ] {
        let odoo = FakeOdoo::start();
        let gateway = sell_and_refund(&odoo).await;
        odoo.script(request, &[Action::ExecuteThenCut]);

        let first = gateway.send(&bookkeeping(true)).await;
        gateway.send(&bookkeeping(true)).await.expect(request);

        assert!(matches!(first, Err(Failure::Unknown(_))), "{request}");
        assert_eq!(books(&odoo), ALL_BOOKED, "{request}");
    }
}

#[actix_web::test]
async fn a_rejected_step_holds_up_only_its_own_kind() {
    for (request, expected) in [
        (
            POST_DOCUMENT,
            "draft | draft | in_process in_process | 11.90",
        ),
        (
            CREATE_PAYMENT,
            "posted | posted | in_process | 11.90 107.10",
        ),
        (MATCH, "posted | posted | in_process in_process | "),
    ] {
        let odoo = FakeOdoo::start();
        let gateway = sell_and_refund(&odoo).await;
        odoo.script(request, &[Action::Reject]);

        let failure = gateway.send(&bookkeeping(true)).await;

        assert!(
            matches!(&failure, Err(Failure::Rejected(text)) if text.contains("Nein.")),
            "{request}: {failure:?}"
        );
        assert_eq!(books(&odoo), expected, "{request}");
    }
}

#[actix_web::test]
async fn a_rejection_does_not_count_if_the_step_has_been_taken_meanwhile() {
    let odoo = FakeOdoo::start();
    let gateway = sell_and_refund(&odoo).await;
    odoo.script(CREATE_INVOICE, &[Action::ExecuteThenReject]);

    gateway
        .send(&bookkeeping(true))
        .await
        .expect("it is booked");

    assert_eq!(books(&odoo), ALL_BOOKED);
}

#[actix_web::test]
async fn a_step_without_an_effect_is_sent_once_in_an_attempt_and_fails_in_the_end() {
    let odoo = FakeOdoo::start();
    let gateway = sell(&odoo).await;
    odoo.script(CREATE_INVOICE, &[Action::Error(200, "a dialog"); 2]);

    let first = gateway.send(&bookkeeping(false)).await;
    let last = Outgoing {
        number: 3,
        ..bookkeeping(false)
    };
    let last = gateway.send(&last).await;

    assert!(matches!(first, Err(Failure::Unknown(_))), "{first:?}");
    assert_compact_debug_snapshot!(last, @r#"Err(Rejected("the ERP accepted the request to create the invoice, but its books do not show the result"))"#);
    assert_eq!(odoo.requests(CREATE_INVOICE), 2);
}

#[actix_web::test]
async fn a_hold_and_a_reversal_follow_the_ledger_and_book_nothing() {
    let odoo = FakeOdoo::start();
    let gateway = sales::gateway(&connection(&odoo, OPTIONS));
    let order = sales::small(2);
    gateway.send(&created(&order)).await.expect("it is taken");

    for (message_type, on_hold, expected) in [
        (MessageType::OrderHeld, true, "draft"),
        (MessageType::PaymentReversed, true, "draft"),
        // The order has gone on hold again since this message was queued.
        (MessageType::OrderReleased, true, "draft"),
        (MessageType::OrderReleased, false, "sale"),
    ] {
        let mut stored = StoredLedger::new(body(&order));
        stored.state = OrderState::Confirmed;
        stored.on_hold = on_hold;
        let mut message = delivery(message_type, "web/1", &order);
        message.ledger = Some(Box::new(Ledger::from_stored(stored)));

        gateway.send(&message).await.expect("it is applied");

        let state = odoo.with(|odoo| odoo.orders[0]["state"].clone());
        assert_eq!(state, expected, "{message_type}");
    }
    assert_eq!(books(&odoo), " |  |  | ");
}
