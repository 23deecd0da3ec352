//! An order or money that a shop resends after a restore may be in the ERP already.

use serde_json::{Value, json};
use support::db_test;
use support::erp::Step;
use support::http::Response;
use support::world::World;

use super::{EVERYTHING, Trade, mugs, text};

const BEFORE: &str = "2020-01-01T00:00:00Z";

impl Trade<'_> {
    /// Reports 1 EUR with the id `again`, which has moved at this time.
    async fn report(&self, kind: &str, at: &Value) -> Response {
        let mut body = match kind {
            "payments" => {
                json!({"reference": "again", "currency": "EUR", "method": "card", "paidAt": at})
            }
            "refunds" => json!({"externalRefundId": "again", "currency": "EUR", "refundedAt": at}),
            _ => json!({"reference": "again", "paymentReference": "pi_10", "reversedAt": at}),
        };
        body["orderId"] = json!(self.order_id);
        body["amount"] = json!(1);

        let response = self.post(&format!("/v1/{kind}"), &body).await;
        self.deliver().await;
        response
    }

    /// Whether a command's message has needed an operator's retry to succeed.
    async fn retry_if_doubted(&self, command: &Response) -> bool {
        let issue = self.issue_of(command).await;
        if let Some(issue) = &issue {
            assert_eq!(issue["code"], "outcome_unknown");
            self.decide(command, "retry", &json!({})).await;
            self.deliver().await;
        }

        assert_eq!(self.result_of(command).await, "succeeded");
        issue.is_some()
    }

    /// Goes on with an order that the ERP has had since before a restore, with one payment.
    async fn restore_next_order(&mut self) {
        self.next_order().await;
        self.pay(10).await;
        self.deliver().await;
        self.mark_restored();
    }
}

#[db_test(either)]
async fn money_that_may_predate_a_restore_has_an_unknown_outcome(world: World) {
    let mut trade = Trade::exported(&world, None, &mugs(1)).await;
    let later = json!((support::wait::now() + chrono::Days::new(1)).to_rfc3339());

    // A receiver that accepts reversals applies each of them once, unless it promises nothing.
    for (mode, doubted) in [
        ("lookup", &["payments", "refunds"][..]),
        ("hold", &["payments", "refunds", "reversals"]),
        ("resend", &[]),
    ] {
        trade.connect(&json!({"accepts": EVERYTHING, "unknownOutcome": mode}));

        for at in [Value::Null, json!(BEFORE), later.clone()] {
            trade.restore_next_order().await;

            for kind in ["payments", "refunds", "reversals"] {
                let case = format!("{mode} {kind} {at}");
                let sent_before = trade.types().len();
                let command = trade.report(kind, &at).await;

                if doubted.contains(&kind) && at != later {
                    let issue = trade.issue_of(&command).await.expect(&case);
                    assert_eq!(issue["code"], "outcome_unknown", "{case}");
                    assert_eq!(trade.types().len(), sent_before, "{case}");
                    assert_eq!(world.count("connections WHERE failures > 0"), 0, "{case}");

                    trade.decide(&command, "retry", &json!({})).await;
                    trade.deliver().await;
                }
                assert_eq!(trade.result_of(&command).await, "succeeded", "{case}");
                assert_eq!(trade.types().len(), sent_before + 1, "{case}");
            }
        }
    }
}

#[db_test(either)]
async fn a_report_a_new_order_or_the_passing_of_time_needs_nobody(world: World) {
    const LISTED: &str =
        r#"{"sale":{"status":"confirmed","payments":[{"reference":"again","amount":"1"}]}}"#;
    const NOT_LISTED: &str = r#"{"sale":{"status":"confirmed","payments":[]}}"#;

    let mut trade = Trade::exported(&world, None, &mugs(1)).await;
    let times_sent = async |trade: &Trade<'_>| {
        let sent_before = trade.types().len();
        let command = trade.report("payments", &json!(BEFORE)).await;
        assert_eq!(trade.result_of(&command).await, "succeeded");
        trade.types().len() - sent_before
    };

    trade.mark_restored();
    trade.next_order().await;
    assert_eq!(times_sent(&trade).await, 1, "the ERP didn't have the order");

    trade.restore_next_order().await;
    world.database().execute(
        "UPDATE connections SET restored_at = '2021-01-01 00:00:00'; \
         UPDATE outbox SET next_attempt_at = '2020-01-01 00:00:00'",
    );
    assert_eq!(times_sent(&trade).await, 1, "the restore was long ago");

    trade.connect(&json!({"reportsSales": true}));
    for (report, expected) in [(LISTED, 0), (NOT_LISTED, 1)] {
        trade.restore_next_order().await;
        trade.erp.script_lookups(&[Step::Respond(200, report)]);
        assert_eq!(times_sent(&trade).await, expected, "{report}");
    }
}

#[db_test(either)]
async fn only_a_lookup_shows_that_the_erp_lacked_an_order_from_before_a_restore(world: World) {
    let mut trade = Trade::exported(&world, None, &mugs(1)).await;
    let later = (support::wait::now() + chrono::Days::new(1)).to_rfc3339();
    let (before, later) = (Some(BEFORE), Some(later.as_str()));

    // The dates of the order and its payment, and whether each of the two needs an operator.
    for (mode, placed_at, paid_at, expected) in [
        ("hold", before, None, [true, true]),
        ("hold", before, later, [true, false]),
        ("hold", None, before, [false, true]),
        ("hold", later, before, [false, true]),
        ("hold", None, None, [false, false]),
        ("hold", later, later, [false, false]),
        ("lookup", before, before, [false, false]),
        ("resend", before, before, [false, false]),
    ] {
        trade.connect(&json!({"unknownOutcome": mode}));
        trade.mark_restored();

        let mut order = mugs(1);
        order["externalOrderId"] = Value::Null;
        order["placedAt"] = json!(placed_at);
        let created = trade.post("/v1/orders", &order).await.expect(201);
        trade.order_id = text(&created.json()["orderId"]);

        let sent_before = trade.types().len();
        trade.deliver().await;
        let is_order_doubted = trade.retry_if_doubted(&created).await;
        let payment = trade.report("payments", &json!(paid_at)).await;
        let is_payment_doubted = trade.retry_if_doubted(&payment).await;

        let case = format!("{mode} {placed_at:?} {paid_at:?}");
        assert_eq!([is_order_doubted, is_payment_doubted], expected, "{case}");
        assert_eq!(trade.types().len(), sent_before + 2, "{case}");
    }
}
