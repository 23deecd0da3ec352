//! What the relay makes of a response that proves less than it seems to: a redirect, a bare 2xx or
//! 409, and a 403, 404 or 405.

use std::sync::atomic::{AtomicU32, Ordering};

use insta::assert_snapshot;
use order_service::connections::connection::{Connection, Destination};
use serde_json::{Value, json};
use support::db_test;
use support::erp::{FakeErp, Step};
use support::http::Caller;
use support::relay::{
    ManualRelay, connect, create, make_due, operation, order, outcomes, remote, set,
};
use support::world::{TENANT, World};

const WINDOW_IS_OVER: (&str, &str) = ("ORDERS_ERP_SETTLE", "0s");

const EMPTY_200: Step = Step::Respond(200, "");
const DEADLOCK: Step = Step::Respond(409, r#"{"message":"Deadlock, try again"}"#);
const NO_SALE: Step = Step::Respond(404, r#"{"code":"sale_not_found"}"#);

/// A new receiver that would store every copy of a message, and a shop that is connected to it.
struct Trade<'a> {
    world: &'a World,
    erp: FakeErp,
    shop: Caller,
    relay: ManualRelay,
}

impl<'a> Trade<'a> {
    fn new(world: &'a World, unknown_outcome: &str) -> Self {
        let scopes = [
            "orders:write",
            "orders:read",
            "payments:write",
            "shipments:write",
            "operations:read",
            "operations:manage",
        ];
        let trade = Trade {
            world,
            erp: FakeErp::start(),
            shop: world.caller(TENANT, "shop", &scopes),
            relay: ManualRelay::new(world, &[WINDOW_IS_OVER]),
        };

        trade.erp.ignore_keys();
        connect(world, TENANT, &trade.erp, unknown_outcome);
        trade
    }

    /// Creates an order that gets these responses. Returns its id, and its operation in the end.
    async fn sell(&self, responses: &[Step]) -> (String, Value) {
        self.erp.script(responses);
        let (order_id, operation_id) = create(&self.shop, &new_name()).await;

        self.relay.drain(self.world).await;
        (order_id, operation(&self.shop, &operation_id).await)
    }

    /// Submits a command, and returns the operation that it names, once the relay is done.
    async fn submit(&self, route: &str, body: Value) -> Value {
        let response = self.shop.post(route, &new_name(), &body).await;
        assert!(response.status.is_success(), "{}", response.text());
        let response = response.json();
        let id = response.get("targetOperationId");

        self.relay.drain(self.world).await;
        let id = id.unwrap_or(&response["operationId"]);
        operation(&self.shop, id.as_str().expect("an id")).await
    }

    /// The open issue of an operation.
    async fn issue_of(&self, operation: &Value) -> Option<Value> {
        let page = self.shop.get("/v1/issues").await.expect(200).json();
        let mut issues = page["issues"].as_array().expect("a list").iter();
        issues
            .find(|issue| issue["operationId"] == operation["operationId"])
            .cloned()
    }

    fn posts(&self) -> usize {
        self.erp.requests("POST").len()
    }
}

fn new_name() -> String {
    static NEXT: AtomicU32 = AtomicU32::new(1);
    NEXT.fetch_add(1, Ordering::Relaxed).to_string()
}

fn id_of(operation: &Value) -> &str {
    operation["operationId"].as_str().expect("an id")
}

#[db_test(either)]
async fn a_response_that_may_follow_a_commit_causes_no_second_order(world: World) {
    for (mode, status) in [("lookup", "succeeded"), ("hold", "unresolved")] {
        let trade = Trade::new(&world, mode);

        for response in [302, 307, 408] {
            let (_, done) = trade.sell(&[Step::AcceptThen(response)]).await;
            assert_eq!(done["status"], status, "{mode} {response}");
        }
        assert_eq!((trade.posts(), trade.erp.orders().len()), (3, 3), "{mode}");
    }
}

#[db_test(either)]
async fn a_bare_409_is_no_proof_of_a_duplicate(world: World) {
    let with_number = Step::Respond(409, r#"{"erpReference":"SO-1"}"#);

    // The responses to a payment, its status, and how often it is sent and booked.
    for (mode, responses, status, sent, booked) in [
        ("lookup", &[DEADLOCK][..], "unresolved", 1, 0),
        ("hold", &[DEADLOCK], "unresolved", 1, 0),
        ("hold", &[with_number], "succeeded", 1, 0),
        ("resend", &[DEADLOCK], "succeeded", 2, 1),
        ("resend", &[DEADLOCK, DEADLOCK], "unresolved", 2, 0),
    ] {
        let trade = Trade::new(&world, mode);
        let (order_id, _) = trade.sell(&[]).await;

        trade.erp.script(responses);
        let payment =
            json!({"orderId": order_id, "amount": 5, "currency": "EUR", "method": "card"});
        let paid = trade.submit("/v1/payments", payment).await;

        let found = (
            paid["status"].as_str(),
            trade.posts() - 1,
            trade.erp.payments().len(),
        );
        assert_eq!(found, (Some(status), sent, booked), "{mode} {responses:?}");
    }

    let trade = Trade::new(&world, "hold");
    let (_, held) = trade.sell(&[DEADLOCK]).await;
    let issue = trade
        .issue_of(&held)
        .await
        .expect("an order is not believed either");
    assert_snapshot!(issue["detail"].as_str().unwrap(), @"the ERP returned 409: Deadlock, try again");
}

#[db_test(either)]
async fn a_bare_409_delivers_an_order_only_if_a_lookup_finds_it(world: World) {
    // The responses to an order, its status, and how often the ERP has it.
    for (mode, responses, status, stored) in [
        ("lookup", &[DEADLOCK][..], "succeeded", 1),
        ("lookup", &[Step::AcceptThen(409)], "succeeded", 1),
        ("hold", &[Step::AcceptThen(409)], "unresolved", 1),
        ("resend", &[DEADLOCK], "succeeded", 1),
        ("resend", &[Step::AcceptThen(409)], "succeeded", 1),
        ("resend", &[DEADLOCK, DEADLOCK], "unresolved", 0),
    ] {
        let trade = Trade::new(&world, mode);
        let (_, done) = trade.sell(responses).await;

        let found = (done["status"].as_str(), trade.erp.orders().len());
        assert_eq!(found, (Some(status), stored), "{mode} {responses:?}");
    }
}

#[db_test(either)]
async fn a_bare_2xx_is_doubted_once_the_receiver_has_shown_that_it_can_do_better(world: World) {
    let stored = Step::AcceptWith("");
    let no_route = Step::Status(405);

    // The response to an earlier order, the lookups of an order that is then lost behind an
    // empty 200, and whether that order becomes an issue.
    for (mode, earlier, lookups, is_issue) in [
        // The receiver gives numbers.
        ("lookup", Some(Step::Accept), &[][..], true),
        ("hold", Some(Step::Accept), &[], true),
        ("resend", Some(Step::Accept), &[no_route, no_route], true),
        // It serves lookups.
        ("lookup", Some(stored), &[], true),
        ("lookup", None, &[NO_SALE], true),
        // It has shown neither.
        ("lookup", None, &[], false),
        ("lookup", None, &[no_route], false),
        ("resend", Some(stored), &[], false),
    ] {
        let trade = Trade::new(&world, mode);
        if let Some(earlier) = earlier {
            let (_, done) = trade.sell(&[earlier]).await;
            assert_eq!(outcomes(&done), ["delivered"]);
        }
        let sent_before = trade.posts();

        trade.erp.script_lookups(lookups);
        let (_, lost) = trade.sell(&[EMPTY_200]).await;

        let case = format!("{mode} {earlier:?} {lookups:?}");
        assert_eq!(trade.issue_of(&lost).await.is_some(), is_issue, "{case}");
        assert_eq!(
            trade.posts() - sent_before,
            1,
            "{case}: a 2xx is never resent"
        );
    }
}

#[db_test(either)]
async fn an_operator_can_have_an_acknowledged_order_sent_again(world: World) {
    for mode in ["lookup", "hold", "resend"] {
        let trade = Trade::new(&world, mode);
        trade.sell(&[]).await;
        let (_, lost) = trade
            .sell(&[Step::Respond(
                200,
                r#"{"message":"The workflow has failed."}"#,
            )])
            .await;
        let issue = trade.issue_of(&lost).await.expect("it has an issue");
        assert_snapshot!(issue["detail"].as_str().unwrap(), @"a lookup does not find it, although the ERP returned 200: The workflow has failed.");

        let done = trade
            .submit(&format!("/v1/operations/{}/retry", id_of(&lost)), json!({}))
            .await;
        assert_eq!(
            (&done["status"], trade.erp.orders().len()),
            (&json!("succeeded"), 2),
            "{mode}"
        );
    }
}

#[db_test(either)]
async fn an_outage_that_looks_like_a_rejection_rejects_no_order(world: World) {
    let trade = Trade::new(&world, "hold");

    for status in [403, 404, 405, 410] {
        // Nothing else arrives meanwhile, so even many attempts raise no issue.
        let (_, done) = trade.sell(&[Step::Status(status); 8]).await;
        assert_eq!(
            (&done["status"], outcomes(&done).len()),
            (&json!("succeeded"), 9),
            "{status}"
        );
    }
    assert_eq!(trade.erp.orders().len(), 4);
}

#[db_test(either)]
async fn five_messages_that_are_turned_away_open_the_breaker(world: World) {
    let trade = Trade::new(&world, "hold");
    trade.erp.always("", Step::Status(404));

    // Each step attempts the new message, and all earlier ones again.
    let relay = ManualRelay::new(&world, &[("ORDERS_RELAY_PARALLEL", "5")]);

    for _ in 0..5 {
        assert_eq!(world.count("connections WHERE paused_until IS NOT NULL"), 0);
        create(&trade.shop, &new_name()).await;
        make_due(&world);
        relay.step().await;
    }
    assert_eq!(world.count("connections WHERE paused_until IS NOT NULL"), 1);
}

#[db_test(either)]
async fn the_same_rules_hold_for_a_shop(world: World) {
    let trade = Trade::new(&world, "lookup");

    // The response to a parcel, its status, and how often it is sent. An earlier parcel has
    // been acknowledged and stored.
    for (mode, response, status, sent) in [
        ("hold", Step::AcceptThen(302), "unresolved", 1),
        ("lookup", Step::AcceptThen(302), "succeeded", 1),
        ("hold", DEADLOCK, "unresolved", 1),
        ("resend", DEADLOCK, "succeeded", 2),
        ("lookup", Step::AcceptThen(409), "succeeded", 1),
        ("hold", Step::Status(404), "succeeded", 2),
        ("lookup", EMPTY_200, "unresolved", 1),
        ("resend", EMPTY_200, "succeeded", 1),
    ] {
        let receiver = FakeErp::start();
        receiver.ignore_keys();
        receiver.script(&[Step::AcceptWith(""), response]);
        let destination = Destination::shop("web").expect("it is a channel");
        let options = json!({"unknownOutcome": mode}).to_string();
        set(
            &world,
            &Connection {
                options,
                ..remote(TENANT, destination, "webhook", &receiver.url())
            },
        );

        for expected in ["succeeded", status] {
            let (order_id, _) = trade.sell(&[]).await;
            let parcel = json!({"orderId": order_id, "externalShipmentId": "OUT/1"});
            let told = trade.submit("/v1/shipments", parcel).await;
            assert_eq!(told["status"], expected, "{mode} {response:?}");
        }
        assert_eq!(
            receiver.requests("POST").len() - 1,
            sent,
            "{mode} {response:?}"
        );
    }
}

#[db_test(either)]
async fn a_byte_order_mark_hides_neither_a_number_nor_a_reason(world: World) {
    let trade = Trade::new(&world, "resend");

    let (_, accepted) = trade
        .sell(&[Step::Respond(200, "\u{feff}{\"erpReference\":\"SO-7\"}")])
        .await;
    assert_eq!(accepted["erp"]["erpReference"], "SO-7");

    let (_, rejected) = trade
        .sell(&[Step::Respond(422, "\u{feff}{\"message\":\"No MUG.\"}")])
        .await;
    assert_snapshot!(rejected["erp"]["attempts"][0]["detail"].as_str().unwrap(), @"the ERP returned 422: No MUG.");
}

#[db_test]
async fn the_issue_of_an_acknowledged_order_ends_when_its_sale_appears(world: World) {
    let trade = Trade::new(&world, "lookup");
    trade.sell(&[]).await;
    let (order_id, queued) = trade.sell(&[Step::Respond(202, "")]).await;
    let issue = trade
        .issue_of(&queued)
        .await
        .expect("two lookups have not found it");
    assert_eq!(
        (&issue["code"], trade.erp.requests("GET").len()),
        (&json!("outcome_unknown"), 2)
    );

    let look_again = async || {
        world.database().execute(
            "UPDATE outbox SET next_attempt_at = '2000-01-01 00:00:00' WHERE state = 'dead_letter'",
        );
        trade.relay.look_for_unconfirmed().await;
        trade.relay.drain(&world).await;
    };
    look_again().await;
    assert_eq!(
        trade.issue_of(&queued).await,
        Some(issue),
        "it is still the same issue"
    );

    trade.erp.execute_late(&trade.erp.requests("POST")[1]);
    look_again().await;
    assert_eq!(trade.issue_of(&queued).await, None);
    let sold = order(&trade.shop, &order_id).await;
    assert_eq!(
        (&sold["status"], &sold["erpReference"]),
        (&json!("confirmed"), &json!("SO-2"))
    );
    assert_eq!(trade.posts(), 2);
}

#[db_test]
async fn a_message_that_is_turned_away_while_others_arrive_becomes_an_issue(world: World) {
    let trade = Trade::new(&world, "lookup");
    trade.erp.always(
        "web/bad",
        Step::Respond(404, r#"{"message":"There is no product ABC."}"#),
    );
    let (order_id, operation_id) = create(&trade.shop, "bad").await;

    for _ in 0..7 {
        make_due(&world);
        assert_eq!(trade.relay.step().await, 1);
        assert_eq!(
            world.count("connections WHERE paused_until IS NOT NULL"),
            0,
            "it holds up no other"
        );
    }
    let (_, other) = trade.sell(&[]).await;
    assert_eq!(outcomes(&other), ["delivered"]);

    let stopped = operation(&trade.shop, &operation_id).await;
    let issue = trade.issue_of(&stopped).await.expect("the route works");
    assert_eq!(
        (&issue["code"], outcomes(&stopped).len()),
        (&json!("retries_exhausted"), 9)
    );
    assert_snapshot!(issue["detail"].as_str().unwrap(), @"the ERP returned 404: There is no product ABC.");
    assert_eq!(
        order(&trade.shop, &order_id).await["status"],
        "accepted",
        "nobody has rejected it"
    );
}

#[db_test]
async fn a_message_that_gets_401_while_others_arrive_stops_opening_the_circuit(world: World) {
    let trade = Trade::new(&world, "lookup");
    trade.erp.always("web/bad", Step::Status(401));
    let (_, operation_id) = create(&trade.shop, "bad").await;
    let is_open = || world.count("connections WHERE paused_until IS NOT NULL") == 1;

    trade.relay.step().await;
    assert!(is_open(), "so far it may be the secret");

    create(&trade.shop, "good").await;
    for _ in 0..6 {
        make_due(&world);
        trade.relay.step().await;
        assert!(!is_open());
    }

    let stopped = operation(&trade.shop, &operation_id).await;
    let issue = trade.issue_of(&stopped).await.expect("the secret works");
    assert_eq!(issue["code"], "retries_exhausted");
    assert!(issue["detail"].as_str().unwrap().contains("401"));
}

#[db_test]
async fn a_connection_fails_while_its_only_message_keeps_failing(world: World) {
    let trade = Trade::new(&world, "resend");
    trade.erp.always("web/bad", Step::Status(500));
    create(&trade.shop, "bad").await;

    let attempt = async || {
        make_due(&world);
        trade.relay.step().await;
    };
    let fails_since = |time: &str| {
        let update = format!("UPDATE outbox SET failing_since = {time}");
        world.database().execute(&update);
    };
    let erp = async || trade.shop.get("/v1/connections").await.json()["connections"][0].clone();
    let minutes_ago = support::wait::now() - chrono::TimeDelta::minutes(2);
    let minutes_ago = minutes_ago.format("'%F %T'").to_string();

    attempt().await;
    fails_since(&minutes_ago);
    assert_eq!(erp().await["state"], "healthy", "it's one lost response");

    attempt().await;
    attempt().await;
    assert_eq!(erp().await["state"], "failing");
    assert!(erp().await["reason"].as_str().unwrap().contains("500"));

    create(&trade.shop, "good").await;
    attempt().await;
    assert_eq!(erp().await["state"], "healthy", "only that message fails");
}

#[db_test(either)]
async fn a_response_that_repeats_a_long_order_still_gives_its_number(world: World) {
    let trade = Trade::new(&world, "resend");
    let response = json!({"erpReference": "SO-7", "lines": "x".repeat(1 << 20)}).to_string();

    let (_, accepted) = trade.sell(&[Step::Respond(200, response.leak())]).await;
    assert_eq!(accepted["erp"]["erpReference"], "SO-7");
}

#[db_test(either)]
async fn a_2xx_that_reports_an_error_needs_an_operator(world: World) {
    const FAILED: Step = Step::Respond(200, r#"{"error":{"message":"There is no product MUG."}}"#);
    const STORED: Step = Step::AcceptWith(r#"{"error":null,"errors":[],"success":true}"#);

    for mode in ["lookup", "hold", "resend"] {
        let trade = Trade::new(&world, mode);

        let (order_id, export) = trade.sell(&[FAILED]).await;
        let issue = trade.issue_of(&export).await.expect(mode);
        assert_eq!(issue["code"], "outcome_unknown", "{mode}");
        let detail = issue["detail"].as_str().expect("a text");
        assert!(detail.contains("There is no product MUG."), "{detail}");
        assert_eq!(trade.posts(), 1, "{mode}");

        trade.erp.script(&[STORED]);
        let retry = format!("/v1/operations/{}/retry", id_of(&export));
        let export = trade.submit(&retry, json!({})).await;
        assert_eq!(export["status"], "succeeded", "{mode}");

        let payment =
            json!({"orderId": order_id, "amount": 1, "currency": "EUR", "method": "card"});
        for (response, status) in [
            (STORED, "succeeded"),
            (Step::Respond(200, r#"{"success":false}"#), "unresolved"),
        ] {
            trade.erp.script(&[response]);
            let paid = trade.submit("/v1/payments", payment.clone()).await;
            assert_eq!(paid["status"], status, "{mode}");
        }
        assert_eq!(world.count("connections WHERE failures > 0"), 0, "{mode}");
    }
}

#[db_test(either)]
async fn a_lookup_that_reports_an_error_finds_nothing(world: World) {
    let trade = Trade::new(&world, "lookup");
    let failed = Step::Respond(200, r#"{"error":"There is no such order."}"#);
    trade.erp.script_lookups(&[failed]);

    let (_, export) = trade.sell(&[Step::Cut]).await;
    assert_eq!(export["status"], "succeeded");
    assert_eq!((trade.posts(), trade.erp.orders().len()), (2, 1));
}
