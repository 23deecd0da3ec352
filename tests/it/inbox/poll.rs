//! Polling finds what webhooks have lost, and changes nothing that they have brought. The fake shop
//! behaves like WooCommerce: its date bound is exclusive, and its pages are limited.

use std::sync::{Arc, Barrier};
use std::time::Duration;

use insta::assert_snapshot;
use order_service::issues::health::{ConnectionId, HealthState};
use serde_json::{Value, json};
use support::snapshot::masked;

use super::{codes, figure, has_only, orders, text};
use support::checks::health_of;
use support::db_test;
use support::erp::{Request, http_response};
use support::orders::Tally;
use support::process;
use support::relay::FAST;
use support::scripted::{Action, Behaviour, Scripted};
use support::woocommerce::{CHANNEL, Capture, SECRET, Woo, inbox, work};
use support::world::{TENANT, World};

pub const KEY: (&str, &str) = ("ORDERS_SECRET_WOO_API", "ck_1:cs_2");

/// The REST API of a shop.
#[derive(Default)]
pub struct Api {
    pub orders: Vec<Value>,
    pub(super) refunds: Vec<Value>,
    hook: String,
    pub(super) hook_status: &'static str,
    /// When the first note of each order was written.
    noted: String,
    /// What PHP writes before its answers.
    warning: String,
    /// The header lines of its answer about given orders.
    pub(super) headers: &'static str,
    /// The order for which a proxy answers 404.
    unrouted: &'static str,
    /// It does not even show the old order that it has beside `orders`.
    pub(super) is_ill: bool,
    /// The ids of the orders on which its PHP crashes.
    pub(super) crashes_on: Vec<u64>,
    /// Its host removes the `Authorization` header.
    pub(super) removes_header: bool,
    /// The path and query of each request.
    pub(super) urls: Vec<String>,
    /// It gives its first page, whatever it is asked for.
    repeats: bool,
    /// The date with which its first order is saved again, when it is first asked for a second page.
    pub(super) saves_before_second_page: Option<&'static str>,
    /// It waits here twice: when it has its first question, and before it answers that.
    pub(super) gate: Option<Arc<Barrier>>,
    /// What the path of that question holds.
    pub(super) gate_at: &'static str,
}

impl Behaviour for Api {
    fn name(request: &Request) -> String {
        request
            .path
            .split('?')
            .next()
            .unwrap_or_default()
            .to_owned()
    }

    fn execute(&mut self, request: &Request) -> String {
        self.urls.push(request.path.clone());
        if Self::name(request) == "/wp-json/" {
            return http_response(200, "", r#"{"timezone_string":"Europe/Bratislava"}"#);
        }

        let authorization = if self.removes_header {
            ""
        } else {
            request.header("authorization")
        };
        if authorization.starts_with("OAuth ") {
            let incomplete = r#"{"code":"woocommerce_rest_authentication_missing_parameter"}"#;
            return http_response(401, "", incomplete);
        }

        let is_asked_by_header = authorization == "Basic Y2tfMTpjc18y";
        if !is_asked_by_header
            && !request
                .path
                .ends_with("&consumer_key=ck_1&consumer_secret=cs_2")
        {
            return Self::rejection("");
        }
        if let Some(gate) = self.gate.take_if(|_| request.path.contains(self.gate_at)) {
            gate.wait();
            gate.wait();
        }

        let response = self.respond(request);
        let has_order = |id: &u64| response.contains(&format!(r#""id":{id},"#));
        if self.crashes_on.iter().any(has_order) {
            return http_response(500, "", r#"{"code":"internal_server_error"}"#);
        }
        response
    }

    fn rejection(_: &str) -> String {
        http_response(401, "", r#"{"code":"woocommerce_rest_cannot_view"}"#)
    }

    fn not_found() -> String {
        http_response(200, "", "[]")
    }
}

/// The part of a list that a query asks for.
fn page_of<'a>(orders: impl Iterator<Item = &'a Value>, query: &str) -> Vec<Value> {
    let number = |name: &str| {
        let value = query.split('&').find_map(|part| part.strip_prefix(name))?;
        Some(value.parse::<usize>().expect("it is a number"))
    };
    let size = number("per_page=").unwrap_or(10);
    let first = number("offset=").unwrap_or(size * (number("page=").unwrap_or(1) - 1));
    orders.skip(first).take(size).cloned().collect()
}

impl Api {
    fn respond(&mut self, request: &Request) -> String {
        let (path, query) = request.path.split_once('?').unwrap_or((&request.path, ""));
        if path.ends_with("/notes") {
            return http_response(
                200,
                "",
                &json!([{"date_created_gmt": self.noted}]).to_string(),
            );
        }
        if path.ends_with("/refunds") {
            return http_response(200, "", &json!(self.refunds).to_string());
        }
        if query.starts_with("per_page=1&") {
            return http_response(
                200,
                "",
                if self.is_ill {
                    "[]"
                } else {
                    r#"[{"id":1,"status":"completed"}]"#
                },
            );
        }
        if let Some(after) = query
            .split('&')
            .find_map(|part| part.strip_prefix("after="))
        {
            let found = self
                .orders
                .iter()
                .filter(|order| order["date_created_gmt"].as_str() > Some(after));
            return http_response(200, "", &found.cloned().collect::<Value>().to_string());
        }
        if let Some(id) = path.strip_prefix("/wp-json/wc/v3/orders/") {
            let found = self
                .orders
                .iter()
                .find(|order| order["id"].as_u64() == id.parse().ok());
            let gone = if id == self.unrouted {
                "404 page not found"
            } else {
                r#"{"code":"woocommerce_rest_shop_order_invalid_id"}"#
            };
            return found.map_or_else(
                || http_response(404, "", gone),
                |order| http_response(200, "", &format!("{}{order}", self.warning)),
            );
        }
        if let Some(ids) = query
            .split('&')
            .find_map(|part| part.strip_prefix("include="))
        {
            let is_meant = |order: &&Value| {
                ids.split(',')
                    .any(|id| order["id"].as_u64() == id.parse().ok())
                    && order["status"] != "trash"
            };
            let found = page_of(self.orders.iter().filter(is_meant), query);
            return http_response(200, self.headers, &json!(found).to_string());
        }
        let found = if request.path.contains("/webhooks") {
            vec![
                json!({"topic": "order.created", "status": self.hook_status, "delivery_url": self.hook}),
            ]
        } else {
            self.changed(&request.path)
        };
        http_response(200, "", &format!("{}{}", self.warning, Value::from(found)))
    }

    fn changed(&mut self, path: &str) -> Vec<Value> {
        let url = url::Url::parse(&format!("http://shop{path}")).expect("it is a path");
        let asked = |name: &str| {
            url.query_pairs()
                .find(|(known, _)| known == name)
                .expect("it is asked for")
                .1
                .into_owned()
        };
        assert_eq!(
            (asked("orderby"), asked("order"), asked("dates_are_gmt")),
            (
                "modified".into(),
                if path.contains("status=trash") {
                    "desc"
                } else {
                    "asc"
                }
                .into(),
                "true".into()
            )
        );
        let size: usize = asked("per_page").parse().expect("it is a number");
        let since = asked("modified_after");
        let since = since.replace("2026-03-29T02", "2026-03-29T03"); // Its clock skips this hour.
        let modified = |order: &Value| {
            order["date_modified_gmt"]
                .as_str()
                .expect("it has a date")
                .to_owned()
        };
        if let Some(date) = self
            .saves_before_second_page
            .take_if(|_| path.contains("&page=2"))
        {
            self.orders[0]["date_modified_gmt"] = json!(date);
        }
        self.orders.sort_by_key(modified);
        if self.repeats {
            return self.orders.iter().take(size).cloned().collect();
        }
        let found = self.orders.iter().filter(|order| {
            modified(order) > since && (order["status"] == "trash") == path.contains("status=trash")
        });
        page_of(found, path)
    }
}

/// Connects a shop with an API, whose poll cursor is before the captures.
pub fn connect(world: &World, api: &Scripted<Api>) -> Woo {
    let url = format!("http://{}", api.address());
    let shop = Woo::with_api(world, &url, KEY.0);
    api.with(|api| {
        (api.hook, api.hook_status) = (format!("https://orders.example{}", shop.path), "active");
    });
    world
        .database()
        .execute("UPDATE shops SET seen_until = '2026-12-17 06:00:00'");
    shop
}

/// An order that was changed at this moment.
pub fn order(number: usize, modified: &str) -> Value {
    let mut order = Capture::read("12c").json();
    order["id"] = json!(1000 + number);
    order["date_modified_gmt"] = json!(modified);
    order
}

/// Polls the shop now, and processes what it returns.
pub(super) async fn poll(world: &World) {
    world
        .database()
        .execute("UPDATE shops SET next_poll_at = '2000-01-01 00:00:00'");
    let inbox = inbox(world, &[SECRET, KEY]);
    inbox.poll_once().await.expect("the database works");
    work(world, &inbox).await;
}

pub(super) fn is_polled_soon(world: &World) -> bool {
    world.count(&format!(
        "shops WHERE next_poll_at < {}",
        crate::server::retention::clock_plus(world.database(), 120)
    )) == 1
}

#[db_test(either)]
async fn stale_snapshot_triggers_a_fetch(world: World) {
    let api = Scripted::<Api>::start();
    let (shop, inbox) = (connect(&world, &api), inbox(&world, &[SECRET, KEY]));
    let changes = [
        (1, "/date_paid_gmt", "2026-12-17T04:00:00"),
        (2, "/billing/city", "Elsewhere"),
        (3, "/status", "cancelled"),
    ];
    for (number, pointer, value) in changes {
        let mut sold = order(number, "2026-12-17T05:00:00");
        sold["date_paid_gmt"] = Value::Null;
        shop.send_order(&sold).await;
        // The shop's clock was put back.
        sold["date_modified_gmt"] = "2026-12-17T04:00:00".into();
        *sold.pointer_mut(pointer).expect("an order has this field") = value.into();
        shop.send_order(&sold).await;
        api.with(|api| api.orders.push(sold));
    }
    api.script("/wp-json/wc/v3/orders/1003", &[Action::Page(503)]);
    work(&world, &inbox).await;
    assert_eq!(
        (
            world.count("payments"),
            world.count("orders WHERE document LIKE '%Elsewhere%'")
        ),
        (1, 1)
    );
    assert!(
        has_only(&world, "stale_snapshot"),
        "the third fetch has failed"
    );
    poll(&world).await;
    assert_eq!(
        (orders(&world)[2][1].as_str(), codes(&world)),
        (Some("cancelled"), Vec::new())
    );
}

#[db_test]
async fn a_shop_is_down_only_after_repeated_failures_or_a_rejected_key(world: World) {
    use HealthState::{Failing, Healthy};

    let api = Scripted::<Api>::start();
    connect(&world, &api);

    for (response, expected) in [
        (Action::Cut, Healthy),
        (Action::Cut, Healthy),
        (Action::Cut, Failing),
        (Action::Execute, Healthy),
        (Action::Cut, Healthy),
        (Action::Error(401, "woocommerce_rest_cannot_view"), Failing),
    ] {
        api.script("/wp-json/wc/v3/orders", &[response]);
        poll(&world).await;

        let state = health_of(&world, &ConnectionId::Import(CHANNEL.to_owned()));
        assert_eq!(state, expected, "{response:?}");
    }
}

#[db_test(either)]
async fn only_woocommerce_response_proves_deletion(world: World) {
    let api = Scripted::<Api>::start();
    connect(&world, &api);
    api.with(|api| {
        api.orders = vec![
            order(1, "2026-12-17T07:00:00"),
            order(2, "2026-12-17T07:00:00"),
        ];
    });
    poll(&world).await;
    api.with(|api| (api.orders, api.unrouted) = (Vec::new(), "1001"));
    poll(&world).await;
    assert_eq!(
        world.rows("SELECT external_order_id AS id FROM issues"),
        [json!({"id": "1002"})]
    );
    assert_eq!(world.count("shops WHERE poll_error LIKE '%404%'"), 1);
}

#[db_test(either)]
async fn poll_recovers_lost_webhooks_without_duplicates(world: World) {
    let api = Scripted::<Api>::start();
    let shop = connect(&world, &api);
    let names = ["01b", "02", "04a", "04b", "07", "08", "12c"];
    api.with(|api| {
        api.orders = names.map(|name| Capture::read(name).json()).into();
        // The same order by GET, as the shop gave it: its links differ.
        api.orders[0] = serde_json::from_str(include_str!(
            "../../payloads/woocommerce/01c_same_order_by_rest_get.json"
        ))
        .expect("JSON");
    });
    for name in ["01a", "04a"] {
        shop.send(name).await;
    }
    work(&world, &inbox(&world, &[])).await;
    assert_eq!(orders(&world).len(), 2);

    poll(&world).await;
    let bought: Vec<Value> = orders(&world)
        .iter()
        .map(|order| order[0].clone())
        .collect();
    assert_eq!(
        (bought, codes(&world)),
        (
            ["15", "18", "19", "35", "41"].map(Value::from).into(),
            Vec::new()
        )
    );
    assert_eq!(
        world.count("inbox_events"),
        7,
        "what came by webhook is not kept twice"
    );

    let (tally, kept) = (Tally::of(world.database()), world.count("inbox_events"));
    poll(&world).await;
    for name in names {
        shop.send(name).await;
    }
    work(&world, &inbox(&world, &[])).await;
    assert_eq!(
        Tally::of(world.database()),
        tally,
        "the webhooks come after all"
    );
    assert_eq!(world.count("inbox_events"), kept + 7);
}

#[db_test(either)]
async fn more_changes_than_fit_a_page_are_all_found_in_matrix(world: World) {
    let api = Scripted::<Api>::start();
    connect(&world, &api);
    // The first 150 were changed in one second, as by a click on many.
    let moment = |number| {
        if number < 150 {
            "2026-12-17T07:00:00"
        } else {
            "2026-12-17T07:00:09"
        }
    };
    api.with(|api| {
        api.orders = (0..230)
            .map(|number| order(number, moment(number)))
            .collect();
    });
    world
        .database()
        .execute("UPDATE shops SET next_poll_at = '2000-01-01 00:00:00'");
    inbox(&world, &[SECRET, KEY])
        .poll_once()
        .await
        .expect("the database works");
    assert_eq!(world.count("inbox_events"), 230);

    // All of them are asked for again, and what comes behind them is found.
    api.with(|api| api.orders.push(order(230, "2026-12-17T07:00:10")));
    poll(&world).await;
    assert_eq!(world.count("inbox_events"), 231);

    // A slow shop has sixty pages of one moment.
    world.database().execute("UPDATE shops SET page_size = 5");
    api.with(|api| {
        api.orders
            .extend((231..531).map(|number| order(number, "2026-12-17T07:00:20")));
    });
    world
        .database()
        .execute("UPDATE shops SET next_poll_at = '2000-01-01 00:00:00'");
    inbox(&world, &[SECRET, KEY])
        .poll_once()
        .await
        .expect("the database works");
    assert_eq!(world.count("inbox_events"), 531);
}

#[db_test(either)]
async fn an_order_dated_in_the_future_or_listed_late_hides_no_other(world: World) {
    let api = Scripted::<Api>::start();
    connect(&world, &api);
    let moments = [
        "2136-01-01T00:00:00",
        "2026-12-17T07:00:05",
        "2026-12-17T07:00:00",
        "2026-12-17T07:30:00",
    ];
    for (number, moment) in moments.into_iter().enumerate() {
        api.with(|api| api.orders.push(order(number, moment)));
        poll(&world).await;
        assert_eq!(
            world.count("inbox_events"),
            i64::try_from(number).expect("it is small") + 1,
            "{moment}"
        );
    }
    assert_eq!(orders(&world).len(), moments.len());
}

#[db_test(either)]
async fn repeated_page_does_not_block_other_shops(world: World) {
    let (api, other) = (Scripted::<Api>::start(), Scripted::<Api>::start());
    connect(&world, &api);
    let url = format!("http://{}", other.address());
    let set = [
        "shop",
        "set",
        "--tenant",
        TENANT,
        "--channel",
        "woocommerce/cz",
        "--kind",
        "woocommerce",
    ];
    let asked = [
        "--secret-env",
        SECRET.0,
        "--url",
        &url,
        "--api-key-env",
        KEY.0,
    ];
    let output = process::run(
        world.database().url(),
        &[&set[..], &asked].concat(),
        &[SECRET, KEY, FAST[0]],
    );
    assert!(output.status.success(), "{output:?}");
    world.database().execute(
        "UPDATE shops SET seen_until = '2026-12-17 06:00:00', next_poll_at = '2000-01-01 00:00:00'",
    );

    let gate = Arc::new(Barrier::new(2));
    for (api, count) in [(&api, 100), (&other, 1)] {
        api.with(|api| {
            api.orders = (0..count)
                .map(|number| order(number, "2026-12-17T07:00:00"))
                .collect();
            (api.repeats, api.gate) = (true, Some(Arc::clone(&gate)));
        });
    }
    let inbox = inbox(&world, &[SECRET, KEY]);
    let looked = tokio::time::timeout(Duration::from_mins(1), inbox.poll_once()).await;
    looked.expect("the look ends").expect("the database works");
    assert_eq!(world.count("inbox_events"), 101);
}

#[db_test(either)]
async fn a_failed_poll_is_reported_and_resumes_at_its_cursor(world: World) {
    let api = Scripted::<Api>::start();
    connect(&world, &api);
    api.with(|api| api.orders = vec![Capture::read("01b").json()]);
    let desk = world.caller(TENANT, "anna", &["operations:read"]);
    // After a 401, a further request finds out why.
    api.script(
        "/wp-json/wc/v3/orders",
        &[
            Action::Reject,
            Action::Execute,
            Action::Page(200),
            Action::Page(403),
            Action::Page(503),
            Action::Cut,
        ],
    );
    let mut reasons = Vec::new();
    for _ in 0..5 {
        poll(&world).await;
        assert_eq!(
            (world.count("inbox_events"), is_polled_soon(&world)),
            (0, true),
            "after {reasons:?}"
        );
        let shops = desk.get("/v1/connections").await.expect(200).json()["shops"].clone();
        assert_eq!(
            (&shops[0]["channel"], &shops[0]["errors"][0]["way"]),
            (&json!(CHANNEL), &json!("poll"))
        );
        reasons.push(shops[0]["errors"][0]["reason"].as_str().unwrap().to_owned());
    }
    assert_snapshot!(reasons.join("\n"), @"
    The shop cannot be polled for changes: the shop responds with the status 401; it does not know the key, which may be mistyped or revoked: see WooCommerce > Settings > Advanced > REST API. If the key is listed there, WordPress may not detect that it's served over HTTPS, or a plugin may be mistaking the key for a username.
    The shop cannot be polled for changes: the shop's response is not what was requested ('Proxy error'): is it in maintenance, or not a WooCommerce?.
    The shop cannot be polled for changes: the shop responds with the status 403 ('Proxy error'); a firewall or a maintenance page blocks the request.
    The shop cannot be polled for changes: the shop responds with the status 503 ('Proxy error'); the request will be retried.
    The shop cannot be polled for changes: the connection closed before the shop's response was complete.
    ");
    assert_eq!(
        world.rows("SELECT page_size FROM shops"),
        [json!({"page_size": 6})],
        "a slow shop is asked for less"
    );
    api.with(|api| api.hook_status = "disabled");
    poll(&world).await;
    assert_eq!(
        (world.count("orders"), is_polled_soon(&world)),
        (1, true),
        "nothing else brings its news"
    );
    assert_eq!(
        world.rows("SELECT page_size FROM shops"),
        [json!({"page_size": 100})],
        "until all is read"
    );
    let shops = desk.get("/v1/connections").await.expect(200).json()["shops"].clone();
    let faults = shops[0]["errors"]
        .as_array()
        .expect("a list")
        .iter()
        .map(|fault| fault["way"].clone());
    assert_eq!(
        faults.collect::<Vec<_>>(),
        [json!("webhook")],
        "the shop has switched it off"
    );

    let place = ["shop", "check", "--tenant", TENANT, "--channel", CHANNEL];
    let output = process::run(world.database().url(), &place, &[SECRET, KEY, FAST[0]]);
    let said = String::from_utf8(output.stdout).expect("it is text");
    assert_snapshot!(masked(&said), @"
    error since [time]: The shop has disabled the webhook for order.created. It has been re-enabled. If this happens again, the shop can't reach the service.
    last event, by webhook or poll: [time]
    unused checkout fields in the last 1 orders: 0
    the webhook for order.created is disabled
    ");
}

#[db_test(either)]
async fn poll_detects_deleted_and_restored_orders(world: World) {
    let api = Scripted::<Api>::start();
    connect(&world, &api);
    api.with(|api| {
        api.orders = vec![
            order(0, "2026-12-17T07:00:00"),
            order(1, "2026-12-17T07:00:01"),
        ];
    });
    poll(&world).await;
    assert_eq!((orders(&world).len(), codes(&world)), (2, Vec::new()));

    // The first goes into the trash, and the second vanishes. None has a new date.
    let second = api.with(|api| {
        "<b>Warning</b>: x<br />\n".clone_into(&mut api.warning);
        api.orders[0]["status"] = json!("trash");
        api.orders.pop().expect("there are two")
    });
    for _ in 0..2 {
        poll(&world).await;
        assert_eq!(codes(&world), ["lost_in_shop", "order_deleted"]);
    }
    api.with(|api| {
        api.orders[0]["status"] = json!("processing");
        api.orders.push(second);
    });
    poll(&world).await;
    assert_eq!(
        codes(&world),
        Vec::<String>::new(),
        "the issues end with their cause"
    );
}

#[db_test(either)]
async fn an_order_in_the_trash_is_found_without_being_compared(world: World) {
    let api = Scripted::<Api>::start();
    connect(&world, &api);
    api.with(|api| {
        api.orders = vec![
            order(0, "2026-12-17T07:00:00"),
            order(1, "2026-12-17T07:00:01"),
        ];
    });
    poll(&world).await;
    world.database().execute(
        "UPDATE orders SET created_at = '2020-01-01 00:00:00' WHERE external_order_id = '1000'",
    );
    api.with(|api| api.orders[0]["status"] = json!("trash"));
    poll(&world).await;
    assert!(has_only(&world, "order_deleted"));
}

#[db_test(either)]
async fn a_missing_api_key_shows_in_the_check_and_the_metrics(world: World) {
    let api = Scripted::<Api>::start();
    connect(&world, &api);
    inbox(&world, &[SECRET])
        .poll_once()
        .await
        .expect("the database works");
    let check = ["shop", "check", "--tenant", TENANT, "--channel", CHANNEL];
    let output = process::run(world.database().url(), &check, &[SECRET, KEY, FAST[0]]);
    assert_snapshot!(masked(String::from_utf8_lossy(&output.stdout)), @"
    error since [time]: The shop cannot be polled for changes: the service has no API key for the shop: set the variable ORDERS_SECRET_WOO_API to ck_…:cs_… and restart it.
    no event received yet
    unused checkout fields in the last 0 orders: 0
    the webhook for order.created is active
    ");
    assert!(figure(&world, "orders_shop_error_since_timestamp_seconds") > Some(0));
}

#[db_test(either)]
async fn first_day_applies_to_the_purchase_date(world: World) {
    let api = Scripted::<Api>::start();
    connect(&world, &api);
    world.database().execute("UPDATE shops SET settings = '{\"since\":\"2026-12-24\"}', seen_until = '2026-12-24 00:00:00'");
    let mut late = Capture::read("22").json();
    late["date_modified_gmt"] = json!("2026-12-24T00:10:00");
    api.with(|api| {
        api.orders = vec![late.clone()];
        "2026-12-23T21:18:50".clone_into(&mut api.noted);
        "<br />\n<b>Warning</b>: Undefined array key [x]<br />\n".clone_into(&mut api.warning);
    });
    poll(&world).await;
    assert_eq!(
        (orders(&world), codes(&world)),
        (Vec::new(), Vec::new()),
        "it was bought yesterday, and changed today"
    );

    late["id"] = json!(320);
    api.with(|api| {
        api.orders = vec![late];
        "2026-12-24T00:09:58".clone_into(&mut api.noted);
    });
    api.script(
        "/wp-json/wc/v3/orders/320/notes",
        &[Action::Page(503), Action::Garbage],
    );
    poll(&world).await;
    assert_snapshot!(text(&world), @"The order wasn't imported, because it may have been placed before the import start date. If the order should be delivered and isn't in the ERP, choose Import. Otherwise, choose Done. The shop responds with the status 503 ('Proxy error'); the request will be retried.");
    poll(&world).await;
    assert_snapshot!(text(&world), @"The order wasn't imported, because it may have been placed before the import start date. If the order should be delivered and isn't in the ERP, choose Import. Otherwise, choose Done. The shop's response is not what was requested ('not JSON'): is it in maintenance, or not a WooCommerce?");
    poll(&world).await;
    assert_eq!(
        (orders(&world), codes(&world)),
        (vec![json!(["320", "accepted", "0"])], Vec::new())
    );
}
