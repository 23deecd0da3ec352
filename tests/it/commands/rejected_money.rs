//! A rejected payment, refund or reversal raises `money_not_recorded` if it has the shop's own id.

use insta::assert_snapshot;
use serde_json::{Value, json};
use support::db_test;
use support::http::{Caller, Response};
use support::snapshot::masked;
use support::world::World;

use crate::commands::every_command::client;
use crate::desk::repairs::Operator;

const ISSUE: &str = "money_not_recorded";

/// An order of two mugs for 100 EUR, and the shop that reports its money.
struct Shop {
    caller: Caller,
    order_id: String,
    payment_id: String,
}

impl Shop {
    async fn with_order(caller: &Caller, number: usize) -> Shop {
        let order = json!({
            "channel": "web", "externalOrderId": number.to_string(), "customerId": "c", "currency": "EUR",
            "items": [{"lineId": "1", "sku": "MUG", "qty": 2, "total": "100"}], "totals": {"gross": "100"},
        });
        let created = caller.post("/v1/orders", &new_key(), &order).await;

        Shop {
            caller: caller.clone(),
            order_id: text(&created.expect(201).json()["orderId"]),
            payment_id: String::new(),
        }
    }

    /// Like [`Shop::with_order`], and the payment `pi_1` has paid the order in full.
    async fn with_paid_order(caller: &Caller, number: usize) -> Shop {
        let mut shop = Shop::with_order(caller, number).await;
        let payment = json!({"reference": "pi_1", "amount": "100"});
        let paid = shop.report("payment", &payment).await.expect(201);

        shop.payment_id = text(&paid.json()["paymentId"]);
        shop
    }

    /// Reports 10 EUR under a new key. `fields` add to the body or replace its fields.
    async fn report(&self, kind: &str, fields: &Value) -> Response {
        self.report_with_key(&new_key(), kind, fields).await
    }

    async fn report_with_key(&self, key: &str, kind: &str, fields: &Value) -> Response {
        let order_id = &self.order_id;
        let by_id = format!("/v1/payments/{}/reverse", self.payment_id);
        let (path, mut body) = match kind {
            "payment" => (
                "/v1/payments",
                json!({"orderId": order_id, "currency": "EUR", "method": "card"}),
            ),
            "refund" => (
                "/v1/refunds",
                json!({"orderId": order_id, "currency": "EUR"}),
            ),
            "reversal" => (
                "/v1/reversals",
                json!({"orderId": order_id, "paymentReference": "pi_1"}),
            ),
            "reversal by id" => (by_id.as_str(), json!({})),
            _ => panic!("{kind} is not a kind of money"),
        };

        body["amount"] = json!("10");
        for (name, value) in fields.as_object().expect("fields are an object") {
            body[name] = value.clone();
        }
        self.caller.post(path, key, &body).await
    }

    /// The order's open issues.
    async fn issues(&self) -> Vec<Value> {
        let page = self.caller.get("/v1/issues").await.expect(200).json();
        let mut issues = page["issues"].as_array().expect("a list").clone();
        issues.retain(|issue| issue["orderId"] == self.order_id.as_str());
        issues
    }

    async fn codes(&self) -> Vec<String> {
        let issues = self.issues().await;
        issues.iter().map(|issue| text(&issue["code"])).collect()
    }

    async fn close_issue(&self) {
        let issue_id = text(&self.issues().await[0]["issueId"]);
        let done = json!({"outcome": "done", "reason": "a test"});
        let path = format!("/v1/issues/{issue_id}/resolve");
        self.caller.post(&path, &new_key(), &done).await.expect(200);
    }

    async fn order(&self) -> Value {
        let path = format!("/v1/orders/{}", self.order_id);
        self.caller.get(&path).await.expect(200).json()
    }
}

fn new_key() -> String {
    uuid::Uuid::new_v4().to_string()
}

fn text(value: &Value) -> String {
    value.as_str().expect("a string").to_owned()
}

#[db_test]
async fn rejected_money_has_one_issue_until_its_id_is_recorded(world: World) {
    // The kind of money, what's wrong with its report, and the error.
    #[rustfmt::skip]
    let rows = [
        ("payment", json!({"currency": "USD"}), "CurrencyMismatch"),
        ("payment", json!({"amount": "10.005"}), "InvalidRequest"),
        ("payment", json!({"reference": 17}), "InvalidRequest"),
        ("refund", json!({"amount": "100.04"}), "RefundTooHigh"),
        ("refund", json!({"currency": "USD"}), "CurrencyMismatch"),
        ("refund", json!({"items": [{"lineId": "9", "qty": 1}]}), "InvalidRequest"),
        ("refund", json!({"amount": null}), "InvalidRequest"),
        ("reversal", json!({"amount": "115"}), "ReversalTooHigh"),
        ("reversal", json!({"paymentReference": "pi_other"}), "PaymentNotFound"),
        ("reversal", json!({"amount": "-10"}), "InvalidRequest"),
        ("reversal by id", json!({"amount": "115"}), "ReversalTooHigh"),
        ("reversal by id", json!({"amount": "10.005"}), "InvalidRequest"),
    ];

    let caller = client(&world);
    for (number, (kind, mistake, error)) in rows.into_iter().enumerate() {
        let row = format!("{kind} {mistake}");
        let shop = Shop::with_paid_order(&caller, number).await;
        let before = shop.order().await;

        let id_field = if kind == "refund" {
            "externalRefundId"
        } else {
            "reference"
        };
        let correct = json!({id_field: "17"});
        let mut wrong = mistake;
        if wrong.get(id_field).is_none() {
            wrong[id_field] = json!("17");
        }

        // The request, its replay, and the same id under a new key.
        let key = new_key();
        for key in [&key, &key, &new_key()] {
            let response = shop.report_with_key(key, kind, &wrong).await;
            assert_eq!(response.error(), error, "{row}");
            assert_eq!(shop.codes().await, [ISSUE], "{row}");
        }
        assert_eq!(shop.order().await, before, "{row}");

        let other = json!({id_field: "18"});
        assert!(shop.report(kind, &other).await.status.is_success(), "{row}");
        assert!(shop.codes().await.contains(&ISSUE.to_owned()), "{row}");

        assert!(
            shop.report(kind, &correct).await.status.is_success(),
            "{row}"
        );
        assert!(!shop.codes().await.contains(&ISSUE.to_owned()), "{row}");
    }
}

#[db_test]
async fn duplicates_and_money_without_an_id_or_an_order_raise_no_issue(world: World) {
    let shop = Shop::with_paid_order(&client(&world), 1).await;
    shop.report("refund", &json!({"externalRefundId": "re_1"}))
        .await
        .expect(201);
    shop.report("reversal", &json!({"reference": "dp_1"}))
        .await
        .expect(200);

    #[rustfmt::skip]
    let rows = [
        ("payment", json!({"reference": "pi_1", "amount": "100.00"}), "DuplicatePayment"),
        ("refund", json!({"externalRefundId": "re_1"}), "DuplicateRefund"),
        ("reversal", json!({"reference": "dp_1"}), "DuplicateReversal"),
        ("reversal by id", json!({"reference": "dp_1"}), "DuplicateReversal"),
        ("payment", json!({"reference": "pi_1", "amount": "100", "method": null}), "InvalidRequest"),
        ("refund", json!({"externalRefundId": "re_1", "amount": "0"}), "InvalidRequest"),
        ("reversal", json!({"reference": "dp_1", "paymentReference": "pi_9"}), "PaymentNotFound"),
        ("payment", json!({"amount": "500"}), "Overpayment"),
        ("refund", json!({"amount": "500"}), "RefundTooHigh"),
        ("reversal", json!({}), "InvalidRequest"),
        ("payment", json!({"reference": "pi_2", "orderId": "nothing"}), "OrderNotFound"),
        ("refund", json!({"externalRefundId": "re_2", "orderId": null}), "InvalidRequest"),
    ];
    for (kind, fields, error) in rows {
        assert_eq!(shop.report(kind, &fields).await.error(), error, "{fields}");
        let raised = world.count(&format!("issues WHERE code = '{ISSUE}'"));
        assert_eq!(raised, 0, "{kind} {fields}");
    }
}

#[db_test(either)]
async fn other_money_under_a_known_id_has_an_issue_until_it_is_recorded(world: World) {
    let caller = client(&world);

    // The kind of money, the field with its id, and the error.
    let rows = [
        ("payment", "reference", "DuplicatePayment"),
        ("refund", "externalRefundId", "DuplicateRefund"),
        ("reversal", "reference", "DuplicateReversal"),
        ("reversal by id", "reference", "DuplicateReversal"),
    ];
    for (number, (kind, id_field, error)) in rows.into_iter().enumerate() {
        let shop = Shop::with_paid_order(&caller, number).await;
        let report = async |id: &str, amount: &str| {
            shop.report(kind, &json!({id_field: id, "amount": amount}))
                .await
        };
        let open = async || {
            shop.codes()
                .await
                .iter()
                .filter(|code| *code == ISSUE)
                .count()
        };
        assert!(report("a", "10").await.status.is_success());

        for (amount, issues) in [("10.0", 0), ("7", 1), ("7.00", 1), ("8", 2)] {
            assert_eq!(report("a", amount).await.error(), error);
            assert_eq!(open().await, issues, "{kind} {amount}");
        }
        for (id, amount, issues) in [("b", "6", 2), ("c", "7", 1), ("d", "8", 0)] {
            assert!(report(id, amount).await.status.is_success());
            assert_eq!(open().await, issues, "{kind} {amount}");
        }
    }

    let shop = Shop::with_paid_order(&caller, rows.len()).await;
    let in_dollars = json!({"reference": "pi_1", "amount": "100", "currency": "USD"});
    shop.report("payment", &in_dollars).await.expect(409);
    let detail = text(&shop.issues().await[0]["detail"]);
    assert_snapshot!(masked(detail), @"The shop reported the payment pi_1 (100.00 USD), but the service rejected it, so the order and the ERP don't include that money. The order already has a different payment with this ID. If this is separate money that the order's page doesn't list, have the shop send it with a new ID, or record it on that page. Either one resolves this issue, so don't do both. Otherwise, choose Done, which records no money.");
}

#[db_test(either)]
async fn a_refund_that_is_corrected_after_its_issue_was_closed_counts_once(world: World) {
    let shop = Shop::with_paid_order(&client(&world), 1).await;
    let refund = |amount: &str| json!({"externalRefundId": "slip-1", "amount": amount});

    shop.report("refund", &json!({"amount": "70"}))
        .await
        .expect(201);
    shop.report("refund", &refund("30.04")).await.expect(409);
    let detail = text(&shop.issues().await[0]["detail"]);
    assert_snapshot!(masked(detail), @"The shop reported the refund slip-1 (30.04 EUR), but the service rejected it, so the order and the ERP don't include that money. Only 30 EUR can still be refunded. Have the shop correct its report and send it again, which resolves this issue. If the shop can't, record the money on the order's page instead, and then choose Done. Don't do both, or it may count twice. Choosing Done records no money.");

    shop.close_issue().await;
    assert_eq!(shop.order().await["balance"]["refunded"], "70");

    shop.report("refund", &refund("30.04")).await.expect(409);
    assert!(shop.codes().await.is_empty(), "a closed issue stays closed");

    shop.report("refund", &refund("30.00")).await.expect(201);
    assert_eq!(shop.order().await["balance"]["refunded"], "100");
    assert_eq!(shop.codes().await, [] as [String; 0]);
}

#[db_test(either)]
async fn nobody_is_asked_to_refund_money_whose_refund_was_rejected(world: World) {
    let shop = Shop::with_paid_order(&client(&world), 1).await;
    let cancel = format!("/v1/orders/{}/cancel", shop.order_id);
    shop.caller.post(&cancel, "c", &json!({})).await.expect(200);
    assert_eq!(shop.codes().await, ["paid_not_refunded"]);

    let refund = json!({"externalRefundId": "slip-1", "amount": "100.04"});
    shop.report("refund", &refund).await.expect(409);
    assert_eq!(shop.codes().await, [ISSUE]);

    shop.close_issue().await;
    assert_eq!(shop.codes().await, ["paid_not_refunded"]);
}

#[db_test(either)]
async fn the_issue_and_the_rejection_commit_together(world: World) {
    let shop = Shop::with_paid_order(&client(&world), 1).await;
    let refund = json!({"externalRefundId": "slip-1", "amount": "100.04"});

    let database = world.database();
    database.execute("ALTER TABLE issues RENAME TO issues_away");
    let failed = shop.report_with_key("k", "refund", &refund).await;
    database.execute("ALTER TABLE issues_away RENAME TO issues");
    assert!(failed.status.is_server_error(), "{}", failed.text());

    let retry = shop
        .report_with_key("k", "refund", &refund)
        .await
        .expect(409);
    assert_eq!(retry.header("idempotent-replayed"), Some("false"));
    assert_eq!(shop.codes().await, [ISSUE]);
}

#[db_test(either)]
async fn the_desk_records_a_first_payment_that_was_rejected(world: World) {
    let shop = Shop::with_order(&client(&world), 1).await;
    let operator = Operator::new(&world).await;
    let path = format!("/desk/orders/{}/money", shop.order_id);
    let form = [
        ("direction", "received"),
        ("netPaid", "0"),
        ("amount", "100"),
        ("method", "card"),
        ("reference", "pi_1"),
    ];

    operator.post(&path, &form).await.expect(409);
    assert!(shop.codes().await.is_empty(), "the desk raises no issue");

    let in_dollars = json!({"reference": "pi_1", "amount": "110", "currency": "USD"});
    shop.report("payment", &in_dollars).await.expect(409);
    operator.post(&path, &form).await.expect(303);

    assert_eq!(shop.order().await["balance"]["paid"], "100");
    assert_eq!(shop.codes().await, [] as [String; 0]);
}

#[db_test(either)]
async fn duplicate_money_lists_the_fields_that_differ(world: World) {
    const EARLIER: &str = "2026-01-01T00:00:00Z";
    let caller = client(&world);

    // The kind of money, the field with its id, and the one with its time.
    let rows = [
        ("payment", "reference", "paidAt"),
        ("refund", "externalRefundId", "refundedAt"),
        ("reversal", "reference", "reversedAt"),
        ("reversal by id", "reference", "reversedAt"),
    ];
    for (number, (kind, id, time)) in rows.into_iter().enumerate() {
        let shop = Shop::with_paid_order(&caller, number).await;
        let first = json!({id: "a", "amount": "10", time: EARLIER});
        assert!(shop.report(kind, &first).await.status.is_success());

        for (again, differs) in [
            (
                json!({id: "a", "amount": "10.00", time: "2026-01-01T01:00:00+01:00"}),
                None,
            ),
            (json!({id: "a", "amount": "10"}), None),
            (
                json!({id: "a", "amount": "7", time: EARLIER}),
                Some("amount"),
            ),
            (
                json!({id: "a", "amount": "10", time: "2026-02-01T00:00:00Z"}),
                Some(time),
            ),
        ] {
            let problem = shop.report(kind, &again).await.expect(409).json();
            let details = problem["details"].as_array().into_iter().flatten();
            let pointers: Vec<_> = details.map(|detail| detail["pointer"].clone()).collect();

            let expected = differs.map(|field| format!("/{field}"));
            assert_eq!(pointers, Vec::from_iter(expected), "{kind} {again}");
        }
    }
}
