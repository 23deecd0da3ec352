//! A shop that is down for a while, or has closed for good.

use std::process::Output;

use order_service::connections::connection::{Connection, Destination};
use order_service::telemetry::metrics::gauge::{self, Gauge};
use serde_json::json;
use support::db_test;
use support::erp::{FakeErp, Step};
use support::process;
use support::relay::{self, FAST, ManualRelay, remote};
use support::scripted::{Action, Scripted};
use support::woocommerce::{CHANNEL, Capture, SECRET, Woo, inbox, work};
use support::world::{TENANT, World};

use super::after_export::{column, types};
use super::poll::{Api, KEY, connect, order, poll};
use super::{codes, figure};

/// Runs `order-service shop` with a verb and its options, for the tests' shop.
fn shop_command(world: &World, words: &str) -> Output {
    let command = format!("shop {words} --tenant {TENANT} --channel {CHANNEL}");
    let arguments: Vec<&str> = command.split(' ').collect();
    process::run(world.database().url(), &arguments, &[SECRET, KEY, FAST[0]])
}

#[track_caller]
fn succeeds(world: &World, words: &str) -> String {
    let output = shop_command(world, words);
    assert!(output.status.success(), "{words}: {output:?}");
    String::from_utf8_lossy(&output.stdout).into_owned()
}

fn has(world: &World, gauge: &Gauge) -> bool {
    figure(world, gauge.name).is_some()
}

/// A shop that is polled and notified, and whose order 1001 the ERP has.
struct Fixture {
    api: Scripted<Api>,
    webhooks: Woo,
    /// Where the shop's notifications go.
    receiver: FakeErp,
    relay: ManualRelay,
}

impl Fixture {
    async fn start(world: &World) -> Fixture {
        let (api, receiver) = (Scripted::<Api>::start(), FakeErp::start());
        let webhooks = connect(world, &api);
        relay::connect_sandbox(world, TENANT);

        let destination = Destination::shop(CHANNEL).expect("a channel");
        let notifications = Connection {
            options: json!({"unknownOutcome": "resend"}).to_string(),
            ..remote(TENANT, destination, "webhook", &receiver.url())
        };
        relay::set(world, &notifications);

        api.with(|api| api.orders.push(order(1, "2026-12-17T07:00:00")));
        poll(world).await;
        let relay = ManualRelay::new(world, &[("ORDERS_RETRY_CAP", "1h")]);
        relay.drain(world).await;

        Fixture {
            api,
            webhooks,
            receiver,
            relay,
        }
    }

    /// Connects the shop again after its removal.
    fn reconnect(&self, world: &World) {
        let url = format!("http://{}", self.api.address());
        let options = format!(
            "--secret-env {} --url {url} --api-key-env {}",
            SECRET.0, KEY.0
        );
        succeeds(world, &format!("set --kind woocommerce {options}"));
    }

    /// Makes both the poll and the notification of a shipment fail.
    async fn switch_off(&self, world: &World) {
        self.api
            .script("/wp-json/wc/v3/orders", &[Action::Page(503)]);
        poll(world).await;

        self.receiver.script(&[Step::Status(401)]);
        ship(world, 1001).await;
        assert_eq!(self.relay.step().await, 1);

        for gauge in [&gauge::SHOP_ERROR, &gauge::CIRCUIT_OPEN, &gauge::OLDEST] {
            assert!(has(world, gauge), "{}", gauge.name);
        }
    }
}

/// Records that all of a shop's order has shipped.
async fn ship(world: &World, id: u32) {
    let shipment = json!({
        "reference": format!("{CHANNEL}/{id}"),
        "externalShipmentId": format!("OUT/{id}"),
    });
    world
        .caller(TENANT, "erp", &["shipments:write"])
        .post("/v1/shipments", &format!("shipped-{id}"), &shipment)
        .await
        .expect(201);
}

#[db_test(either)]
async fn a_pause_silences_errors_but_not_waiting_messages(world: World) {
    let shop = Fixture::start(&world).await;
    shop.switch_off(&world).await;

    succeeds(&world, "pause");
    assert!(!has(&world, &gauge::SHOP_ERROR));
    assert!(!has(&world, &gauge::CIRCUIT_OPEN));
    assert!(has(&world, &gauge::OLDEST));

    succeeds(&world, "resume");
    assert!(has(&world, &gauge::SHOP_ERROR));
    assert!(has(&world, &gauge::CIRCUIT_OPEN));
}

/// The shop's ids of the imported orders.
fn imported(world: &World) -> Vec<String> {
    column(world, "external_order_id", "orders ORDER BY 1")
}

/// An order that cannot be imported, and so raises an issue.
fn unreadable_order(number: usize) -> serde_json::Value {
    let mut order = order(number, "2026-12-17T07:30:00");
    order["currency"] = json!("ZZZ");
    order
}

#[db_test]
async fn a_dead_shop_is_removed_only_with_discard_and_its_alerts_clear(world: World) {
    let shop = Fixture::start(&world).await;
    shop.webhooks.send_order(&unreadable_order(2)).await;
    shop.switch_off(&world).await;
    let open_issues = codes(&world);
    assert_eq!(open_issues.len(), 1);

    // This event keeps failing, which raises a critical alert of its own.
    world.database().execute(
        "UPDATE api_keys SET is_revoked = TRUE WHERE key_hash IN (SELECT key_hash FROM shops)",
    );
    shop.webhooks
        .send_order(&order(3, "2026-12-17T08:00:00"))
        .await;
    work(&world, &inbox(&world, &[SECRET, KEY])).await;
    assert_eq!(figure(&world, gauge::ISSUES_FAILING_EVENTS.name), Some(1));

    let before = world.database().everything();
    let refused = shop_command(&world, "remove");
    assert_eq!(refused.status.code(), Some(1), "{refused:?}");
    assert_eq!(world.database().everything(), before);

    let removed = succeeds(&world, "remove --discard");
    for order in ["woocommerce/sk/1001", "woocommerce/sk/1003"] {
        assert!(String::from_utf8_lossy(&refused.stdout).contains(order));
        assert!(removed.contains(order), "{removed}");
        assert_eq!(
            world.count(&format!("audit_log WHERE reason LIKE '%{order}'")),
            1
        );
    }

    for gauge in [
        &gauge::SHOP_ERROR,
        &gauge::CIRCUIT_OPEN,
        &gauge::OLDEST,
        &gauge::LAST_ORDER,
    ] {
        assert!(!has(&world, gauge), "{}", gauge.name);
    }
    assert_eq!(figure(&world, gauge::ISSUES_FAILING_EVENTS.name), Some(0));
    assert_eq!(world.count("operations WHERE completed_at IS NULL"), 0);
    assert_eq!(
        (imported(&world), codes(&world)),
        (vec!["1001".to_owned()], open_issues)
    );
}

#[db_test]
async fn dead_letters_and_messages_in_flight_are_discarded_too(world: World) {
    let shop = Fixture::start(&world).await;
    shop.api
        .with(|api| api.orders.push(order(2, "2026-12-17T08:00:00")));
    poll(&world).await;
    shop.relay.drain(&world).await;

    shop.receiver.script(&[Step::Reject("No such order")]);
    ship(&world, 1001).await;
    shop.relay.step().await;
    assert_eq!(figure(&world, gauge::ISSUES_DEAD_LETTERS.name), Some(1));
    assert_eq!(shop_command(&world, "remove").status.code(), Some(1));

    ship(&world, 1002).await;
    world.database().execute(
        "UPDATE outbox SET state = 'leased', lease_token = 'lease' WHERE state = 'waiting'",
    );
    succeeds(&world, "remove --discard");

    assert_eq!(
        world.count("outbox WHERE state = 'withdrawn' AND lease_token IS NULL"),
        2
    );
    assert_eq!(figure(&world, gauge::ISSUES_DEAD_LETTERS.name), Some(0));
}

#[db_test(either)]
async fn a_removed_shop_is_not_contacted_and_cannot_send(world: World) {
    let shop = Fixture::start(&world).await;
    succeeds(&world, "remove");
    let requests = || shop.api.with(|api| api.urls.len());
    let requests_before = requests();

    let webhook = Capture::signed("order.updated", &order(2, "2026-12-17T08:00:00"));
    shop.webhooks.try_send(&webhook).await.expect(404);
    poll(&world).await;
    ship(&world, 1001).await;
    shop.relay.drain(&world).await;

    assert_eq!(requests(), requests_before);
    assert_eq!(types(&shop.receiver), [] as [serde_json::Value; 0]);
    assert_eq!(
        world.count("api_keys WHERE is_revoked AND key_hash IN (SELECT key_hash FROM shops)"),
        1
    );

    let operator = world.caller(TENANT, "operator", &["operations:read"]);
    let connections = operator.get("/v1/connections").await.expect(200).text();
    assert!(!connections.contains(CHANNEL), "{connections}");
    assert!(!shop_command(&world, "pause").status.success());
    succeeds(&world, "remove");
}

/// The bodies have 100 MB, which is more than the command may use.
#[test]
fn a_large_backlog_is_discarded_without_loading_its_bodies() {
    support::world::prove(support::database::Dialect::Sqlite, async |world| {
        let shop = Fixture::start(&world).await;
        succeeds(&world, "pause");
        shop.webhooks
            .send_order(&order(2, "2026-12-17T08:00:00"))
            .await;
        world.database().execute(
            "WITH RECURSIVE copies (n) AS (SELECT 1 UNION ALL SELECT n + 1 FROM copies LIMIT 100) \
             INSERT INTO inbox_events \
                 (tenant_id, event_id, channel, source, topic, received_at, due_at, body) \
             SELECT tenant_id, 'dlv_' || n, channel, source, topic, received_at, due_at, \
                 hex(zeroblob(500000)) \
             FROM copies, inbox_events WHERE due_at IS NOT NULL",
        );

        let output = std::process::Command::new("sh")
            .args(["-c", r#"ulimit -d 80000; exec "$@""#, "sh"])
            .arg(process::binary())
            .args(["shop", "remove", "--discard"])
            .args(["--tenant", TENANT, "--channel", CHANNEL])
            .env("DATABASE_URL", world.database().url())
            .output()
            .unwrap();

        assert!(output.status.success(), "{output:?}");
        assert_eq!(world.count("inbox_events WHERE due_at IS NOT NULL"), 0);
    });
}

#[db_test]
async fn reconnecting_imports_nothing_twice_and_skips_nothing(world: World) {
    let shop = Fixture::start(&world).await;

    // A poll finds orders 1002 and 1003 and moves its cursor past both, but nothing processes them.
    shop.api.with(|api| {
        api.orders.push(order(2, "2026-12-17T08:00:00"));
        api.orders.push(order(3, "2026-12-17T09:00:00"));
    });
    world
        .database()
        .execute("UPDATE shops SET next_poll_at = '2000-01-01 00:00:00'");
    inbox(&world, &[SECRET, KEY])
        .poll_once()
        .await
        .expect("the database works");
    assert_eq!(world.count("inbox_events WHERE due_at IS NOT NULL"), 2);

    succeeds(&world, "pause");
    succeeds(&world, "remove --discard");

    // While the shop is removed, it takes order 1004 and touches order 1001.
    shop.api.with(|api| {
        api.orders[0] = order(1, "2026-12-17T10:00:00");
        api.orders.push(order(4, "2026-12-17T11:00:00"));
    });
    shop.reconnect(&world);
    poll(&world).await;
    shop.relay.drain(&world).await;

    assert_eq!(imported(&world), ["1001", "1002", "1003", "1004"]);
    assert_eq!(world.count("outbox WHERE kind = 'order.created'"), 4);
    assert_eq!(codes(&world), [] as [&str; 0]);

    // Its webhook URL and its notifications work as before.
    shop.webhooks
        .send_order(&order(4, "2026-12-17T11:00:00"))
        .await;
    ship(&world, 1004).await;
    shop.relay.drain(&world).await;
    assert_eq!(types(&shop.receiver), ["order.shipped"]);
}

#[db_test(either)]
async fn reconnecting_applies_a_change_that_is_older_than_the_response_ttl(world: World) {
    let shop = Fixture::start(&world).await;
    succeeds(&world, "remove");
    world
        .database()
        .execute("UPDATE shop_orders SET snapshot = NULL, forget_at = NULL");

    // The shop's change is weeks old, and our order was last updated after it.
    let mut moved = order(1, "2026-12-17T10:00:00");
    moved["shipping"]["address_1"] = json!("New Street 1");
    shop.api.with(|api| api.orders[0] = moved);
    shop.reconnect(&world);
    poll(&world).await;

    assert_eq!(codes(&world), [] as [&str; 0]);
    assert_eq!(
        world.count("orders WHERE document LIKE '%New Street 1%'"),
        1
    );
}

#[db_test(either)]
async fn a_removed_shop_cannot_come_back_under_another_channel(world: World) {
    let shop = Fixture::start(&world).await;
    succeeds(&world, "remove");

    let command = format!(
        "shop set --tenant {TENANT} --channel second --kind woocommerce --secret-env {} \
         --url http://{} --api-key-env {}",
        SECRET.0,
        shop.api.address(),
        KEY.0
    );
    let arguments: Vec<&str> = command.split(' ').collect();
    let output = process::run(world.database().url(), &arguments, &[SECRET, KEY, FAST[0]]);

    assert!(
        String::from_utf8_lossy(&output.stderr).contains(CHANNEL),
        "{output:?}"
    );
    assert_eq!(world.count("shops"), 1);
}

#[db_test(either)]
async fn the_issues_of_a_removed_shop_can_be_closed_and_its_customers_erased(world: World) {
    let shop = Fixture::start(&world).await;
    let never_imported = unreadable_order(2);
    shop.webhooks.send_order(&never_imported).await;
    work(&world, &inbox(&world, &[])).await;
    succeeds(&world, "remove");

    let operator = world.caller(TENANT, "operator", &["operations:manage"]);
    let resolve = format!(
        "/v1/issues/{}/resolve",
        column(&world, "issue_id", "issues")[0]
    );
    let again = operator
        .post(&resolve, "again", &json!({"outcome": "again"}))
        .await;
    assert_eq!(again.json()["error"], "ResolutionNotApplicable");
    let done = json!({"outcome": "done", "reason": "Entered by hand"});
    operator.post(&resolve, "done", &done).await.expect(200);

    let email = never_imported["billing"]["email"]
        .as_str()
        .expect("an address");
    let erase = [
        "erase",
        "--tenant",
        TENANT,
        "--customer",
        email,
        "--reason",
        "Letter 17",
        "--yes",
    ];
    let output = process::run(world.database().url(), &erase, &[]);

    assert!(output.status.success(), "{output:?}");
    assert_eq!(world.count("audit_log WHERE decision = 'erase'"), 2);
    assert_eq!(world.count("shop_orders WHERE snapshot IS NOT NULL"), 0);
}

#[db_test(either)]
async fn a_payment_that_waits_for_a_removed_shop_cannot_be_closed_away(world: World) {
    let shop = Fixture::start(&world).await;
    shop.webhooks.send_order(&unreadable_order(2)).await;
    work(&world, &inbox(&world, &[])).await;
    world
        .database()
        .execute("UPDATE issues SET code = 'payment_awaiting_refund'");
    succeeds(&world, "remove");

    let resolve = format!(
        "/v1/issues/{}/resolve",
        column(&world, "issue_id", "issues")[0]
    );
    let done = json!({"outcome": "done", "reason": "The shop has closed"});
    let operator = world.caller(TENANT, "operator", &["operations:manage"]);
    let response = operator.post(&resolve, "done", &done).await.json();

    assert_eq!(response["error"], "ResolutionNotApplicable");
    assert_eq!(world.count("issues WHERE state = 'open'"), 1);

    shop.reconnect(&world);
    operator.post(&resolve, "later", &done).await.expect(200);
}

/// The shop's cancellation is still on its way to the ERP when the shop is removed.
#[db_test(either)]
async fn a_cancellation_that_the_erp_rejects_after_the_removal_raises_its_issue(world: World) {
    let (shop, erp) = (Fixture::start(&world).await, FakeErp::start());
    relay::connect(&world, TENANT, &erp, "resend");

    let mut cancelled = order(1, "2026-12-17T08:00:00");
    cancelled["status"] = json!("cancelled");
    shop.webhooks.send_order(&cancelled).await;
    work(&world, &inbox(&world, &[SECRET, KEY])).await;
    succeeds(&world, "remove");

    erp.script(&[Step::Reject("Already picked")]);
    shop.relay.drain(&world).await;

    assert!(codes(&world).contains(&"cancel_rejected".to_owned()));
    assert_eq!(world.count("inbox_events WHERE due_at IS NOT NULL"), 0);
}

#[db_test(either)]
async fn a_shop_that_is_only_notified_can_be_removed(world: World) {
    world.shop();
    assert!(!shop_command(&world, "remove").status.success());

    let destination = Destination::shop(CHANNEL).expect("a channel");
    relay::set(
        &world,
        &remote(
            TENANT,
            destination,
            "webhook",
            "https://shop.example/events",
        ),
    );
    succeeds(&world, "show");

    succeeds(&world, "remove");
    assert!(!shop_command(&world, "show").status.success());
}

#[db_test(either)]
async fn removal_disables_the_sync_of_stock_and_prices(world: World) {
    let _shop = Fixture::start(&world).await;
    let mut db = crate::server::retention::connect(world.database());
    stock_sync::syncs::enable(&mut db, TENANT, CHANNEL, 0).expect("the database works");
    stock_sync::syncs::enable_prices(&mut db, TENANT, CHANNEL, 10).expect("the database works");
    assert!(has(&world, &gauge::STOCK_SYNCED));

    succeeds(&world, "remove");
    assert!(!has(&world, &gauge::STOCK_SYNCED));
}
