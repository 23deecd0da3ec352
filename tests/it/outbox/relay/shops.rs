//! A shop is notified once of each shipment and ERP cancellation, even if responses are lost. The
//! webhooks that it sends in return change nothing.

use insta::assert_snapshot;
use order_service::config::{Config, Secrets};
use reqwest::Method;
use serde_json::{Value, json};

use crate::commands::cancelled_at_erp::cancelled;
use crate::desk::page_at;
use support::db_test;
use support::erp::{FakeErp, Step};
use support::html;
use support::http::{Caller, send};
use support::process;
use support::relay::{
    FAST, ManualRelay, SECRET, connect_sandbox, create, end_settle_window, make_due, operation,
    relay_config,
};
use support::scripted::{Action, Scripted};
use support::snapshot::masked;
use support::woocommerce::{CHANNEL, Capture, Woo, inbox, work};
use support::world::{TENANT, World};

mod rejections;
mod results;
mod transfers;
mod woocommerce;

const KEY: (&str, &str) = ("ORDERS_SECRET_WOO_API", "ck:cs_of_the_shop");

/// Connects the shop of a channel as an operator does.
fn tell(world: &World, channel: &str, how: &[&str]) {
    let arguments = [
        &[
            "shop",
            "notify",
            "--tenant",
            TENANT,
            "--channel",
            channel,
            "--kind",
        ],
        how,
    ]
    .concat();
    let output = process::run(world.database().url(), &arguments, &[KEY, SECRET, FAST[0]]);
    assert!(output.status.success(), "{output:?}");
}

fn text(of: &Value, name: &str) -> String {
    of[name].as_str().unwrap_or_default().to_owned()
}

/// A WooCommerce has sold three pieces of the line 108, and one each of 109 and 110. The ERP has
/// the order.
struct Sold<'a> {
    world: &'a World,
    shop: Scripted<woocommerce::Woocommerce>,
    webhooks: Woo,
    relay: ManualRelay,
    erp: Caller,
    order_id: String,
}

impl<'a> Sold<'a> {
    async fn by_a_shop_with(world: &'a World, lists: &[&'static str], is_paid: bool) -> Self {
        let (webhooks, shop) = (
            Woo::connect(world),
            Scripted::<woocommerce::Woocommerce>::start(),
        );
        connect_sandbox(world, TENANT);
        tell(
            world,
            CHANNEL,
            &[
                "woocommerce",
                "--url",
                &format!("http://{}", shop.address()),
                "--secret-env",
                KEY.0,
            ],
        );
        let mut order = Capture::read("05a").json();
        order["date_paid_gmt"] = is_paid.then_some("2026-12-17T06:08:27").into();
        webhooks.send_order(&order).await;
        work(world, &inbox(world, &[])).await;
        shop.with(|shop| {
            (shop.order, shop.lists) = (
                order,
                lists.iter().map(|list| (*list, Vec::new())).collect(),
            );
        });
        let secrets = Secrets::from_iter(
            [KEY, SECRET].map(|(name, secret)| (name.to_owned(), secret.to_owned())),
        );
        let relay = ManualRelay::of(&Config {
            secrets,
            ..relay_config(world.database(), &[])
        });
        relay.drain(world).await;
        let erp = world.caller(
            TENANT,
            "warehouse",
            &[
                "shipments:write",
                "orders:read",
                "operations:read",
                "operations:manage",
            ],
        );
        Self {
            world,
            shop,
            webhooks,
            relay,
            erp,
            order_id: text(&world.rows("SELECT order_id FROM orders")[0], "order_id"),
        }
    }

    async fn ship(&self, name: &str, mut body: Value) -> Value {
        (body["orderId"], body["externalShipmentId"]) =
            (self.order_id.as_str().into(), name.into());
        self.erp
            .post("/v1/shipments", name, &body)
            .await
            .expect(201)
            .json()
    }

    /// Replaces the tracking data of the shipment `name`.
    async fn track(&self, name: &str, key: &str, mut body: Value) {
        body["orderId"] = self.order_id.as_str().into();
        body["externalShipmentId"] = name.into();
        send(self.erp.command(Method::PUT, "/v1/shipments", key, &body))
            .await
            .expect(200);
    }

    /// One piece leaves with its number. The rest leaves without one, gets a wrong one, and then
    /// the right one. No write is answered.
    async fn ships_in_two_parcels(&self) {
        for list in ["order", "fulfillments", "shipment-trackings", "notes"] {
            for method in ["POST", "PUT", "DELETE"] {
                self.shop
                    .script(&format!("{method} {list}"), &[Action::ExecuteThenCut; 9]);
            }
        }
        let first = json!({"carrier": "B&B", "trackingNumber": "N1", "items": [{"lineId": "108", "qty": 1}]});
        self.ship("OUT/1", first).await;
        self.relay.drain(self.world).await;
        assert_eq!(self.status(), "processing");
        self.ship("OUT/2", json!({})).await;
        for number in ["wrong", "N2"] {
            self.track("OUT/2", number, json!({"trackingNumber": number}))
                .await;
        }
        for _ in 0..12 {
            end_settle_window(self.world);
            self.step().await;
        }
        assert_eq!(
            (self.status().as_str(), self.shop.requests("PUT order")),
            ("completed", 1)
        );
        assert_eq!(
            self.world.count("operations WHERE status <> 'succeeded'"),
            0
        );
        self.the_echo_changes_nothing().await;
    }

    async fn the_echo_changes_nothing(&self) {
        let all = || {
            (
                self.world.rows("SELECT * FROM orders"),
                self.world.count("operations"),
                self.world.count("issues"),
            )
        };
        let before = all();
        self.webhooks
            .send_order(&self.shop.with(|shop| shop.order.clone()))
            .await;
        work(self.world, &inbox(self.world, &[])).await;
        assert_eq!(
            (
                all(),
                self.world.count("issues WHERE code <> 'paid_not_refunded'")
            ),
            (before, 0)
        );
    }

    async fn step(&self) -> usize {
        make_due(self.world);
        self.relay.step().await
    }

    fn status(&self) -> String {
        self.shop.with(|shop| text(&shop.order, "status"))
    }

    /// A field of each entry of a list.
    fn listed(&self, list: &str, field: &str) -> Vec<Value> {
        self.shop.with(|shop| {
            shop.lists[list]
                .iter()
                .map(|entry| entry[field].clone())
                .collect()
        })
    }
}

#[db_test(either)]
async fn a_shop_with_fulfillments_shows_each_parcel_once(world: World) {
    let sold = Sold::by_a_shop_with(
        &world,
        &["fulfillments", "shipment-trackings", "notes"],
        true,
    )
    .await;
    sold.ships_in_two_parcels().await;
    let values = |entries: &Value| {
        entries
            .as_array()
            .expect("a list")
            .iter()
            .map(|entry| entry["value"].clone())
            .collect()
    };
    assert_eq!(
        sold.listed("fulfillments", "meta_data")
            .iter()
            .map(values)
            .collect::<Vec<Value>>(),
        [
            json!(["OUT/1", "N1", "B&B", "", [{"item_id": 108, "qty": 1}]]),
            json!(["OUT/2", "N2", "", "", [{"item_id": 108, "qty": 2}, {"item_id": 109, "qty": 1}, {"item_id": 110, "qty": 1}]]),
        ]
    );
    assert_eq!(
        ["PUT fulfillments", "POST shipment-trackings", "POST notes"]
            .map(|name| sold.shop.requests(name)),
        [2, 0, 0]
    );
    assert_eq!(
        world.rows("SELECT DISTINCT kind FROM outbox WHERE destination LIKE 'shop:%'"),
        [json!({"kind": "order.shipped"})]
    );
}

#[db_test(either)]
async fn an_older_shop_that_wraps_its_fulfillments_shows_each_parcel_once(world: World) {
    let sold = Sold::by_a_shop_with(&world, &["fulfillments"], true).await;
    sold.shop.with(|shop| shop.wraps = true);
    sold.ships_in_two_parcels().await;
    assert_eq!(
        (
            sold.listed("fulfillments", "id").len(),
            sold.shop.requests("PUT fulfillments")
        ),
        (2, 2)
    );
}

#[db_test(either)]
async fn a_shop_with_the_plugin_shows_each_number_once(world: World) {
    let sold = Sold::by_a_shop_with(&world, &["shipment-trackings", "notes"], true).await;
    sold.ships_in_two_parcels().await;
    assert_eq!(
        sold.listed("shipment-trackings", "tracking_number"),
        ["N1", "N2"]
    );
    assert_eq!(
        sold.listed("notes", "note"),
        ["Shipped: OUT/2"],
        "the plugin takes nothing without a number"
    );

    // Staff reopen the order in the shop, and clear the number in the ERP.
    sold.shop
        .with(|shop| shop.order["status"] = "processing".into());
    sold.track("OUT/2", "cleared", json!({"carrier": "DHL"}))
        .await;
    sold.relay.drain(&world).await;
    assert_eq!(sold.listed("shipment-trackings", "tracking_number"), ["N1"]);
    assert_eq!(
        (sold.status().as_str(), sold.shop.requests("POST notes")),
        ("processing", 1)
    );
}

#[db_test(either)]
async fn a_shop_with_neither_writes_each_note_once(world: World) {
    let sold = Sold::by_a_shop_with(&world, &["notes"], true).await;
    sold.ships_in_two_parcels().await;
    let notes = [
        "Shipped: OUT/1, B&amp;B, N1",
        "Shipped: OUT/2",
        "Shipped: OUT/2, wrong",
        "Shipped: OUT/2, N2",
    ];
    assert_eq!(sold.listed("notes", "note"), notes);
    assert_eq!(sold.listed("notes", "customer_note"), [true; 4]);
}

#[db_test(either)]
async fn slow_shop_is_awaited_and_unpaid_order_stays_unpaid(world: World) {
    let sold = Sold::by_a_shop_with(&world, &["fulfillments"], false).await;
    sold.shop
        .script("POST fulfillments", &[Action::ExecuteThenCut]);
    sold.shop.script(
        "GET fulfillments",
        &[
            Action::Execute,
            Action::NotFound,
            Action::NotFound,
            Action::Garbage,
        ],
    );
    let told = text(&sold.ship("OUT/1", json!({})).await, "operationId");
    sold.relay.drain(&world).await;
    assert_eq!(
        operation(&sold.erp, &told).await["shop"]["attempts"][4]["outcome"],
        "already_there"
    );
    assert_eq!(
        (
            sold.listed("fulfillments", "id").len(),
            sold.status().as_str()
        ),
        (1, "processing")
    );
    sold.the_echo_changes_nothing().await;
}

#[db_test(either)]
async fn erp_cancellation_reaches_shop_and_history(world: World) {
    let sold = Sold::by_a_shop_with(&world, &[], true).await;
    sold.shop.script("PUT order", &[Action::ExecuteThenCut]);
    cancelled(&world, &sold.order_id, b"SO-1/cancelled").await;
    sold.relay.drain(&world).await;
    assert_eq!(
        (sold.status().as_str(), sold.shop.requests("PUT order")),
        ("cancelled", 1)
    );
    sold.the_echo_changes_nothing().await;
    assert_eq!(world.count("issues WHERE code = 'paid_not_refunded'"), 1);
    let history = sold
        .erp
        .get(&format!("/v1/orders/{}/history", sold.order_id))
        .await
        .expect(200)
        .json()
        .to_string();
    assert!(
        history.contains("orders.cancelled") && history.contains("order.cancelled_at_erp"),
        "{history}"
    );
    let page = page_at(&world, &format!("/desk/orders/{}", sold.order_id)).await;
    assert_snapshot!(masked(html::text(&page, "#history li")), @"
    Order received by woocommerce/sk [time]
    Paid: 47.63 EUR by woocommerce/sk cod, 30 [time]
    The ERP received the order View the message [time]
    The ERP received the payment View the message [time]
    Cancelled in the ERP by erp [time]
    The shop was notified of the cancellation View the message After 2 attempts. [time]
    ");
    assert_snapshot!(html::text(&page, "#state .heading p"), @"Cancelled · Refund due · Not shipped · In WooCommerce: cancelled");
}

#[db_test(either)]
async fn cancel_after_shipment_needs_operator_and_leaks_no_key(world: World) {
    let sold = Sold::by_a_shop_with(&world, &["notes"], true).await;
    let url = format!("http://{}", sold.shop.address());
    tell(
        &world,
        CHANNEL,
        &[
            "woocommerce",
            "--url",
            &url,
            "--secret-env",
            KEY.0,
            "--key-in-url",
        ],
    );
    sold.shop.with(|shop| shop.needs_key_in_url = true);
    sold.shop.script(
        "GET notes",
        &[Action::RejectWith(
            "no ?consumer_secret=cs_of_the_shop here",
        )],
    );
    let told = text(
        &sold
            .ship("OUT/1", json!({"items": [{"lineId": "108", "qty": 1}]}))
            .await,
        "operationId",
    );
    cancelled(&world, &sold.order_id, b"SO-1/cancelled").await;
    sold.relay.drain(&world).await;
    let attempt = operation(&sold.erp, &told).await["shop"]["attempts"][0].take();
    let detail = attempt["detail"].as_str().unwrap();
    assert!(
        detail.contains("?consumer_secret=[redacted] here"),
        "{detail}"
    );
    assert_snapshot!(detail, @"the shop returned 503 'no ?consumer_secret=[redacted] here'");
    let listed = sold.erp.get("/v1/issues").await.expect(200).json()["issues"].take();
    assert_eq!(
        (&listed[0]["kind"], sold.status().as_str()),
        (&json!("order.cancelled_at_erp"), "processing")
    );
}

#[db_test(either)]
async fn shipment_waits_until_the_key_may_go_into_the_url(world: World) {
    let sold = Sold::by_a_shop_with(&world, &["notes"], true).await;
    sold.shop.with(|shop| shop.needs_key_in_url = true);
    sold.ship("OUT/1", json!({})).await;
    sold.step().await;
    assert_eq!(
        world.count("connections WHERE last_error LIKE '%--key-in-url%'"),
        1
    );
    assert_eq!(sold.listed("notes", "note"), Vec::<String>::new());

    let url = format!("http://{}", sold.shop.address());
    tell(
        &world,
        CHANNEL,
        &[
            "woocommerce",
            "--url",
            &url,
            "--secret-env",
            KEY.0,
            "--key-in-url",
        ],
    );
    sold.relay.drain(&world).await;
    assert_eq!(sold.listed("notes", "note"), ["Shipped: OUT/1"]);
}

#[db_test(either)]
async fn shipment_does_not_complete_order_with_reused_id(world: World) {
    let sold = Sold::by_a_shop_with(&world, &["notes"], true).await;
    sold.shop.with(|shop| {
        (shop.order["order_key"], shop.order["date_modified_gmt"]) =
            (json!("wc_order_new"), json!("2099-01-01T00:00:00"));
    });
    sold.webhooks
        .send_order(&sold.shop.with(|shop| shop.order.clone()))
        .await;
    work(&world, &inbox(&world, &[])).await;
    sold.ship("OUT/1", json!({})).await;
    sold.relay.drain(&world).await;
    assert_eq!(
        (sold.status().as_str(), sold.listed("notes", "note")),
        ("processing", Vec::new())
    );
}

#[db_test(either)]
async fn wordpress_maintenance_does_not_pause_shop_for_long(world: World) {
    let sold = Sold::by_a_shop_with(&world, &["notes"], true).await;
    sold.shop
        .script("GET notes", &[Action::RejectWith("Maintenance")]);
    sold.ship("OUT/1", json!({})).await;
    sold.step().await;
    assert_eq!(
        (
            world.count("outbox WHERE last_outcome = 'unavailable'"),
            world.count("connections WHERE paused_until IS NOT NULL")
        ),
        (1, 0)
    );
    sold.relay.drain(&world).await;
    assert_eq!(sold.listed("notes", "note").len(), 1);
}

#[db_test(either)]
async fn shipment_waits_while_shop_database_fails(world: World) {
    let sold = Sold::by_a_shop_with(&world, &["notes"], true).await;
    sold.shop.with(|shop| shop.is_ill = true);
    sold.ship("OUT/1", json!({})).await;
    sold.step().await;
    assert_eq!(
        world.count("outbox WHERE last_outcome = 'unavailable' AND state = 'waiting'"),
        1
    );
    sold.shop.with(|shop| shop.is_ill = false);
    // It recovers between two questions.
    sold.shop.script("GET notes", &[Action::Reject]);
    sold.relay.drain(&world).await;
    assert_eq!(sold.listed("notes", "note"), ["Shipped: OUT/1"]);
}

#[db_test(either)]
async fn unsaved_status_is_set_again_without_blocking_others(world: World) {
    let mut sold = Sold::by_a_shop_with(&world, &["notes"], true).await;
    let secrets = Secrets::from_iter([(KEY.0.to_owned(), KEY.1.to_owned())]);
    let patient = ManualRelay::of(&Config {
        secrets,
        ..relay_config(
            world.database(),
            &[("ORDERS_ERP_SETTLE", "2m"), ("ORDERS_RETRY_CAP", "15m")],
        )
    });
    let usual = std::mem::replace(&mut sold.relay, patient);
    sold.shop.with(|shop| shop.only_reads = true);
    sold.ship("OUT/1", json!({})).await;
    sold.step().await;
    let later = format!(
        "outbox WHERE state = 'waiting' AND next_attempt_at > {}",
        crate::server::retention::clock_plus(world.database(), 60)
    );
    assert_eq!(
        (
            world.count(&later),
            world.count("connections WHERE paused_until IS NOT NULL")
        ),
        (1, 0)
    );
    world
        .database()
        .execute("UPDATE outbox SET failing_since = '2026-12-17 06:00:00' WHERE state = 'waiting'");
    sold.step().await;
    let later = format!(
        "outbox WHERE next_attempt_at > {}",
        crate::server::retention::clock_plus(world.database(), 600)
    );
    assert_eq!(world.count(&later), 1, "each try may mail the customer");
    sold.shop.with(|shop| shop.only_reads = false);
    usual.drain(&world).await;
    assert_eq!(
        (
            sold.shop.with(|shop| text(&shop.order, "status")),
            sold.listed("notes", "note").len()
        ),
        ("completed".to_owned(), 1)
    );
}

#[db_test(either)]
async fn unsaved_status_uses_up_no_attempts(world: World) {
    let sold = Sold::by_a_shop_with(&world, &["notes"], true).await;
    sold.shop.with(|shop| shop.only_reads = true);
    sold.ship("OUT/1", json!({})).await;
    // As if the parcels of other orders had just failed.
    world
        .database()
        .execute("UPDATE connections SET failures = 4 WHERE destination LIKE 'shop:%'");
    for _ in 0..3 {
        sold.step().await;
    }
    assert_eq!(
        (
            sold.shop.requests("PUT order"),
            world.count("outbox WHERE state = 'waiting' AND counted_attempts = 1")
        ),
        (3, 1)
    );
}

#[db_test(either)]
async fn firewall_200_loses_no_shipment(world: World) {
    let sold = Sold::by_a_shop_with(&world, &["notes"], true).await;
    for request in ["POST notes", "GET order", "PUT order"] {
        sold.shop
            .script(request, &[Action::Error(200, "a firewall")]);
    }
    sold.ship("OUT/1", json!({})).await;
    for _ in 0..8 {
        end_settle_window(&world);
        sold.step().await;
    }
    assert_eq!(
        (sold.status().as_str(), sold.listed("notes", "note").len()),
        ("completed", 1)
    );
}

#[db_test(either)]
async fn firewall_200_leaves_no_wrong_tracking_number(world: World) {
    let sold = Sold::by_a_shop_with(&world, &["shipment-trackings"], true).await;
    sold.shop.script(
        "DELETE shipment-trackings",
        &[Action::Error(200, "a firewall")],
    );
    sold.ship("OUT/1", json!({"trackingNumber": "wrong"})).await;
    sold.track("OUT/1", "right", json!({"trackingNumber": "N1"}))
        .await;
    sold.relay.drain(&world).await;
    assert_eq!(sold.listed("shipment-trackings", "tracking_number"), ["N1"]);
}

#[db_test(either)]
async fn blank_order_is_not_treated_as_unpaid(world: World) {
    let sold = Sold::by_a_shop_with(&world, &["notes"], true).await;
    let blank = json!({"id": 1, "status": "processing", "order_key": ""});
    let whole = sold
        .shop
        .with(|shop| std::mem::replace(&mut shop.order, blank));
    sold.ship("OUT/1", json!({})).await;
    sold.step().await;
    sold.shop.with(|shop| shop.order = whole);
    sold.relay.drain(&world).await;
    assert_eq!(
        (sold.status().as_str(), sold.listed("notes", "note").len()),
        ("completed", 1)
    );
}

#[db_test(either)]
async fn rejected_notification_is_dead_letter_and_blocks_later_ones(world: World) {
    let sold = Sold::by_a_shop_with(&world, &["notes"], true).await;
    sold.shop.script(
        "POST notes",
        &[Action::Error(404, "a gateway has no route")],
    );
    sold.shop.script("POST notes", &[Action::Reject; 4]);
    let first = text(
        &sold
            .ship("OUT/1", json!({"items": [{"lineId": "108", "qty": 1}]}))
            .await,
        "operationId",
    );
    let second = text(&sold.ship("OUT/2", json!({})).await, "operationId");
    sold.relay.drain(&world).await;
    let listed = sold.erp.get("/v1/issues").await.expect(200).json()["issues"].take();
    assert_eq!(
        json!([listed[0]["kind"], listed[1]]),
        json!(["order.shipped", null])
    );
    assert_snapshot!(listed[0]["detail"].as_str().unwrap(), @"the shop returned 404 'Invalid order ID.'");
    let page = page_at(&world, "/desk/issues").await;
    assert_snapshot!(html::text(&page, ".group h2"), @"The shop could not be notified of the shipment 1 issue");
    assert_snapshot!(html::text(&page, ".issue-text"), @"The shop returned 404 'Invalid order ID.'. Fix the problem or ask your administrator for help, then send it again. It's safe to retry.");
    assert_snapshot!(html::text(&page, ".state .badge"), @"Safe to retry");
    sold.erp
        .post(
            &format!("/v1/operations/{first}/resolve"),
            "by-hand",
            &json!({"outcome": "delivered"}),
        )
        .await
        .expect(200);
    sold.relay.drain(&world).await;
    sold.erp
        .post(
            &format!("/v1/operations/{second}/retry"),
            "again",
            &json!({}),
        )
        .await
        .expect(200);
    sold.relay.drain(&world).await;
    assert_eq!(sold.listed("notes", "note"), ["Shipped: OUT/2"]);
}

#[db_test(either)]
async fn long_outage_of_custom_shop_dead_letters_no_cancel(world: World) {
    let (home_made, relay) = (
        FakeErp::start(),
        ManualRelay::new(&world, &[("ORDERS_RETRY_ATTEMPTS", "8")]),
    );
    let (order_id, _) = create(&world.shop(), "7").await;
    connect_sandbox(&world, TENANT);
    tell(
        &world,
        "web",
        &[
            "webhook",
            "--url",
            &home_made.url(),
            "--secret-env",
            SECRET.0,
        ],
    );
    relay.drain(&world).await;
    home_made.script(&[Step::Status(502)]);
    home_made.script_lookups(&[Step::Status(502); 14]);
    cancelled(&world, &order_id, b"SO-1/cancelled").await;
    relay.drain(&world).await;
    assert_eq!(
        (
            home_made.requests("POST").len(),
            home_made.requests("GET").len()
        ),
        (2, 15)
    );
    assert_eq!(world.count("outbox WHERE state <> 'delivered'"), 0);
}

#[db_test(either)]
async fn unavailable_shop_blocks_no_other_and_resend_follows_lookup(world: World) {
    let (sold, home_made) = (
        Sold::by_a_shop_with(&world, &["notes"], true).await,
        FakeErp::start(),
    );
    sold.shop.with(|shop| shop.has_read_key = true);
    sold.ship("OUT/1", json!({})).await;
    home_made.verify(SECRET.1);
    home_made.script(&[Step::AcceptThenCut]);
    home_made.script_lookups(&[Step::Status(200)]);
    tell(
        &world,
        "web",
        &[
            "webhook",
            "--url",
            &home_made.url(),
            "--secret-env",
            SECRET.0,
        ],
    );
    let (order_id, _) = create(&world.shop(), "7").await;
    let shipment =
        json!({"orderId": order_id, "externalShipmentId": "OUT/2", "trackingNumber": "N2"});
    let told = text(
        &sold
            .erp
            .post("/v1/shipments", "s", &shipment)
            .await
            .expect(201)
            .json(),
        "operationId",
    );
    assert_eq!((sold.step().await, sold.step().await), (3, 2));

    let told = operation(&sold.erp, &told).await;
    assert_eq!(told["status"], "succeeded");
    assert_eq!(
        home_made.requests("GET")[0].path,
        format!("/hooks/orders/{}", text(&told["shop"], "messageId"))
    );
    let [post] = &home_made.requests("POST")[..] else {
        panic!("it is sent once")
    };
    let message: Value = serde_json::from_str(&post.body).expect("JSON");
    assert_eq!(
        message,
        json!({"type": "order.shipped", "reference": "web/7", "orderId": order_id, "occurredAt": message["occurredAt"],
        "externalOrderId": "7", "fulfilment": "shipped", "shipment": shipment})
    );

    let all = sold.erp.get("/v1/connections").await.expect(200).json()["connections"].take();
    let states = [2, 3].map(|at| json!([all[at]["destination"], all[at]["state"]]));
    assert_eq!(
        states,
        [
            json!(["shop:web", "healthy"]),
            json!(["shop:woocommerce/sk", "circuit_open"])
        ]
    );
    let page = page_at(&world, "/desk").await;
    assert_snapshot!(html::text(&page, "#health .error"), @"the shop responds with the status 401; it knows the key, but the secret is wrong or the key lacks the permission Read/Write: see WooCommerce > Settings > Advanced > REST API");
    let mut db = order_service::db::Db::open(&relay_config(world.database(), &[]).database)
        .expect("it takes connections");
    let readings = order_service_server::gauges::read(&mut db).expect("the database works");
    assert!(
        readings
            .iter()
            .any(|reading| reading.labels
                == [TENANT.as_str(), "shop:woocommerce/sk", "misconfigured"])
    );
    tell(&world, CHANNEL, &["none", "--discard"]);
    assert_eq!(world.count("operations WHERE status <> 'succeeded'"), 0);
}

#[db_test(either)]
async fn nothing_is_written_to_another_order_with_the_same_id(world: World) {
    let sold = Sold::by_a_shop_with(&world, &["notes"], true).await;
    sold.shop
        .with(|shop| shop.order["order_key"] = json!("wc_order_of_another_buyer"));

    sold.ship("OUT/1", json!({"trackingNumber": "1Z", "last": true}))
        .await;
    sold.relay.drain(&world).await;

    let (status, notes) = sold
        .shop
        .with(|shop| (shop.order["status"].clone(), shop.lists["notes"].len()));
    assert_eq!((status, notes), (json!("processing"), 0));
    let issues = sold.erp.get("/v1/issues").await.expect(200).json();
    assert!(
        issues.to_string().contains("ID to another order"),
        "{issues}"
    );
}

#[db_test(either)]
async fn a_cancellation_skips_another_order_unless_the_identity_is_unknown(world: World) {
    let sold = Sold::by_a_shop_with(&world, &[], true).await;
    sold.shop
        .with(|shop| shop.order["order_key"] = json!("wc_order_of_another_buyer"));

    cancelled(&world, &sold.order_id, b"SO-1/cancelled").await;
    sold.relay.drain(&world).await;
    assert_eq!(sold.status(), "processing");

    world
        .database()
        .execute("UPDATE shop_orders SET identity = NULL");
    let failed = world.rows("SELECT operation_id FROM outbox WHERE state = 'dead_letter'");
    let path = format!("/v1/operations/{}/retry", text(&failed[0], "operation_id"));
    sold.erp.post(&path, "retry", &json!({})).await.expect(200);
    sold.relay.drain(&world).await;
    assert_eq!(sold.status(), "cancelled");
}
