//! `shop connect`, and the repair of webhooks by the poll.

use std::process::Output;

use insta::assert_snapshot;
use regex::Regex;
use serde_json::{Value, json};

use super::poll::KEY;
use support::db_test;
use support::erp::{Request, http_response};
use support::http::send;
use support::odoo::FakeOdoo;
use support::process;
use support::relay::{self, FAST};
use support::scripted::{Action, Behaviour, Scripted};
use support::snapshot::masked;
use support::woocommerce::{CHANNEL, Capture, SECRET, Woo, inbox};
use support::world::{TENANT, World};

const CREATE: &str = "POST /wp-json/wc/v3/webhooks";

/// A shop without orders. The id of a webhook is its index.
#[derive(Default)]
struct Webhooks(Vec<Value>);

impl Behaviour for Webhooks {
    fn name(request: &Request) -> String {
        format!("{} {}", request.method, request.path)
    }

    fn execute(&mut self, request: &Request) -> String {
        let path = request.path.split('?').next().unwrap_or_default();
        if path == "/wp-json/" {
            return http_response(200, "", r#"{"timezone_string":"Europe/Vienna"}"#);
        }
        let Some(rest) = path.strip_prefix("/wp-json/wc/v3/webhooks") else {
            return Self::not_found();
        };
        if request.method == "GET" {
            return http_response(200, "", &json!(self.0).to_string());
        }
        let id = rest
            .strip_prefix('/')
            .map_or(self.0.len(), |id| id.parse().expect("an id"));
        if rest.is_empty() {
            self.0.push(json!({ "id": id }));
        }
        let fields: serde_json::Map<String, Value> =
            serde_json::from_str(&request.body).expect("an object");
        self.0[id]
            .as_object_mut()
            .expect("an object")
            .extend(fields);
        http_response(
            if rest.is_empty() { 201 } else { 200 },
            "",
            &self.0[id].to_string(),
        )
    }

    fn rejection(_: &str) -> String {
        http_response(401, "", "{}")
    }

    fn not_found() -> String {
        http_response(200, "", "[]")
    }
}

fn connect(world: &World, shop: &Scripted<Webhooks>, options: &[&str]) -> Output {
    let command = format!(
        "shop connect --tenant {TENANT} --channel {CHANNEL} --url http://{} --api-key-env {} --public-url {}/",
        shop.address(),
        KEY.0,
        world.anonymous().base()
    );
    let arguments: Vec<&str> = command.split(' ').chain(options.iter().copied()).collect();
    process::run(world.database().url(), &arguments, &[KEY, SECRET, FAST[0]])
}

#[db_test(either)]
async fn connect_gives_a_removed_shop_its_settings_back(world: World) {
    world.shop();
    let shop = Scripted::<Webhooks>::start();
    let options = [
        "--skip-url-check",
        "--note",
        "Odoslané",
        "--from",
        "2026-12-01",
    ];
    assert!(connect(&world, &shop, &options).status.success());

    let stored = || {
        (
            world.rows("SELECT path, settings, seen_until, removed_at FROM shops"),
            world.rows("SELECT kind, options, removed_at FROM connections"),
        )
    };
    let before = stored();

    let remove = ["shop", "remove", "--tenant", TENANT, "--channel", CHANNEL];
    assert!(
        process::run(world.database().url(), &remove, &[])
            .status
            .success()
    );
    assert_ne!(stored(), before);

    assert!(
        connect(&world, &shop, &["--skip-url-check"])
            .status
            .success()
    );
    assert_eq!(stored(), before);
}

#[db_test(either)]
async fn connect_rejects_a_second_channel_and_leaves_notifications_off(world: World) {
    world.shop();
    let shop = Scripted::<Webhooks>::start();
    let run = || connect(&world, &shop, &["--skip-url-check"]);
    assert!(run().status.success());
    let command = [
        "shop",
        "notify",
        "--tenant",
        TENANT,
        "--channel",
        CHANNEL,
        "--kind",
        "none",
    ];
    assert!(
        process::run(world.database().url(), &command, &[])
            .status
            .success()
    );
    assert!(run().status.success());
    assert_eq!(world.count("connections WHERE kind = 'woocommerce'"), 0);

    let url = format!("http://{}/", shop.address());
    let set = [
        "shop",
        "set",
        "--tenant",
        TENANT,
        "--channel",
        "second",
        "--kind",
        "woocommerce",
    ];
    let access = ["--secret-env", KEY.0, "--url", &url, "--api-key-env", KEY.0];
    let output = process::run(
        world.database().url(),
        &[&set[..], &access].concat(),
        &[KEY],
    );
    assert_snapshot!(String::from_utf8_lossy(&output.stderr), @"order-service: this shop has the channel 'woocommerce/sk'; a second one would import every order twice");

    let mut errors = Vec::new();
    for change in ["channel = 'first'", "url = NULL"] {
        world
            .database()
            .execute(&format!("UPDATE shops SET {change}"));
        errors.push(String::from_utf8(run().stderr).unwrap());
        assert_eq!(world.count("shops"), 1);
    }
    assert_snapshot!(errors.concat(), @"
    order-service: this shop has the channel 'first'; a second one would import every order twice
    order-service: this shop has the channel 'first'; a second one would import every order twice
    ");
}

#[db_test(either)]
async fn connect_keeps_a_private_address_allowed_while_the_url_stays(world: World) {
    world.shop();
    let (shop, moved) = (Scripted::<Webhooks>::start(), Scripted::<Webhooks>::start());
    let run = |shop: &Scripted<Webhooks>, option: &str| {
        let command = format!(
            "shop connect --tenant {TENANT} --channel {CHANNEL} --url http://{} --api-key-env {} \
             --public-url https://orders.example --skip-url-check {option}",
            shop.address(),
            KEY.0,
        );
        let arguments: Vec<&str> = command.split_whitespace().collect();
        process::run(world.database().url(), &arguments, &[KEY])
    };

    for option in ["--allow-private", ""] {
        let output = run(&shop, option);
        assert!(output.status.success(), "{output:?}");
        assert_eq!(world.count("connections WHERE allow_private"), 1);
    }

    let output = run(&moved, "");
    assert!(!output.status.success(), "{output:?}");
    assert!(
        String::from_utf8_lossy(&output.stderr).contains("--allow-private"),
        "{output:?}"
    );
}

#[db_test(either)]
async fn connect_creates_and_repairs_only_our_webhooks(world: World) {
    world.shop();
    world.restart(&[KEY]).await;
    let shop = Scripted::<Webhooks>::start();
    let foreign = json!({"id": 0, "topic": "order.created", "status": "disabled", "delivery_url": "https://a.example/v1/shops/1"});
    shop.with(|shop| shop.0.push(foreign.clone()));
    let webhooks = || shop.with(|shop| shop.0.clone());
    let succeeds = |options: &[&str]| connect(&world, &shop, options).status.success();

    assert!(succeeds(&["--dry-run"]));
    assert_eq!((webhooks().len(), world.count("shops")), (1, 0));
    shop.script(CREATE, &[Action::ExecuteThenCut]);
    assert!(!succeeds(&[]));
    let connected = connect(
        &world,
        &shop,
        &[
            "--settings",
            r#"{"holdUntilPaid":["bacs"]}"#,
            "--note",
            "Versandt",
        ],
    );
    let said = String::from_utf8_lossy(&[connected.stdout, connected.stderr].concat()).into_owned();
    assert!(connected.status.success(), "{said}");
    let day = Regex::new(r"\d{4}-\d\d-\d\d").unwrap();
    assert_snapshot!(masked(day.replace(&said, "[day]")), @"
    shop 'woocommerce/sk' is registered, and polled for orders
    all orders that were placed since [day], 00:00 Europe/Vienna, are imported
    webhook order.created: kept
    webhook order.updated: created
    webhook order.deleted: created
    webhook order.restored: created
    shop 'woocommerce/sk' is notified through 'woocommerce'; 0 messages are pending
    shipments and cancellations are reported to the shop, which emails its customers
    the shop is connected, and its webhooks go to http://127.0.0.1:[port]/v1/shops/[id]
    The settings have changed. To import orders that the old settings skipped, add --from with their date.
    ");
    let created = webhooks();
    assert_eq!((created.len(), &created[0]), (5, &foreign));
    assert!(!json!(created).to_string().contains("cs_2"));

    shop.with(|shop| {
        shop.0[1]["status"] = json!("disabled");
        shop.0[2]["status"] = json!("paused");
        shop.0[3]["secret"] = json!("mistyped");
        shop.0[4]["delivery_url"] = json!(
            created[4]["delivery_url"]
                .as_str()
                .map(|url| url.replace("127.0.0.1", "old"))
        );
    });
    inbox(&world, &[KEY])
        .poll_once()
        .await
        .expect("the database works");
    assert_eq!(
        [0, 1, 2].map(|id| webhooks()[id]["status"].clone()),
        ["disabled", "active", "paused"]
    );
    assert!(succeeds(&[]));
    assert_eq!(webhooks(), created);
    assert_eq!(world.count("shops WHERE settings LIKE '%bacs%'"), 1);
    assert_eq!(
        world.count("connections WHERE kind = 'woocommerce' AND options LIKE '%Versandt%'"),
        1
    );
    assert_eq!(world.count("inbox_events"), 0);
}

#[db_test(either)]
async fn connect_decides_for_polls_and_notifications_whether_the_key_goes_into_urls(world: World) {
    world.shop();
    let shop = Scripted::<Webhooks>::start();
    for (option, expected) in [
        ("--note=Sent", 0),
        ("--key-in-url", 1),
        ("--settings={}", 1),
        ("--key-in-url=false", 0),
    ] {
        let output = connect(&world, &shop, &["--skip-url-check", option]);
        assert!(output.status.success(), "{output:?}");

        let polls = world.count(r#"shops WHERE settings LIKE '%"keyInUrl":true%'"#);
        let notifications = world.count(r#"connections WHERE options LIKE '%"keyInUrl":true%'"#);
        assert_eq!((polls, notifications), (expected, expected), "{option}");
    }
    assert_eq!(world.count("connections WHERE options LIKE '%Sent%'"), 1);
}

#[db_test(either)]
async fn the_previous_secret_is_accepted_until_it_is_removed(world: World) {
    let woo = Woo::connect(&world);
    let webhook = Capture::signed("order.updated", &json!({"id": 1}));
    for (previous, status) in [(SECRET.1, 200), ("another secret", 401), ("", 401)] {
        world
            .restart(&[
                (SECRET.0, "a new secret"),
                ("ORDERS_SECRET_WOO_PREVIOUS", previous),
            ])
            .await;
        send(webhook.request(&world.anonymous(), &woo.path))
            .await
            .expect(status);
    }
    assert_eq!(world.count("inbox_events"), 1);
}

#[db_test(either)]
async fn a_secret_derived_from_either_api_key_is_accepted_during_a_rotation(world: World) {
    world.shop();
    let shop = Scripted::<Webhooks>::start();
    let other = "ck_3:cs_4";
    for (current, previous, is_accepted) in [
        (other, KEY.1, true),
        (KEY.1, other, true),
        (other, "", false),
    ] {
        world
            .restart(&[
                (KEY.0, current),
                ("ORDERS_SECRET_WOO_API_PREVIOUS", previous),
            ])
            .await;
        // The command signs its ping with the secret that it derives from `KEY`.
        let output = connect(&world, &shop, &[]);
        assert_eq!(output.status.success(), is_accepted, "{output:?}");
    }
}

#[db_test(either)]
async fn connect_keeps_the_secret_of_a_shop_and_checks_that_the_service_has_it(world: World) {
    Woo::connect(&world);
    world.restart(&[(SECRET.0, "an older secret")]).await;
    let shop = Scripted::<Webhooks>::start();
    let output = connect(&world, &shop, &[]);
    assert_snapshot!(String::from_utf8_lossy(&output.stderr), @"order-service: webhooks and notifications are unchanged, because --public-url failed its test: it responds with 401. Restart the service, so that it reads ORDERS_SECRET_WOO");
    assert_eq!((output.status.success(), shop.requests(CREATE)), (false, 0));
    assert!(
        connect(&world, &shop, &["--skip-url-check"])
            .status
            .success()
    );
    assert_eq!(shop.with(|shop| shop.0[0]["secret"].clone()), SECRET.1);
}

#[db_test(either)]
async fn the_first_shop_sets_an_unset_time_zone_and_the_check_reports_another(world: World) {
    world.shop();
    let (shop, odoo) = (Scripted::<Webhooks>::start(), FakeOdoo::start());
    let erp = |command: &str| {
        let command = format!("erp {command} --tenant {TENANT}");
        let arguments: Vec<&str> = command.split(' ').collect();
        let settings = [KEY, relay::SECRET, FAST[0]];
        let output = process::run(world.database().url(), &arguments, &settings);
        assert!(output.status.success(), "{output:?}");
        String::from_utf8([output.stdout, output.stderr].concat()).expect("it is text")
    };
    let connect_shop = || {
        let output = connect(&world, &shop, &["--skip-url-check"]);
        assert!(output.status.success(), "{output:?}");
    };
    let (url, key) = (odoo.url(), relay::SECRET.0);
    erp(&format!(
        "set --kind odoo --url {url} --secret-env {key} --database shop --tax DE:19=14"
    ));

    connect_shop();
    assert!(erp("show").contains("--time-zone Europe/Vienna"));
    assert!(!erp("check").contains("time zone"));

    erp("change --remove time-zone");
    connect_shop();
    let printed = erp("check");
    assert!(
        printed.contains("time zone Europe/Vienna, but entries and months are dated in UTC"),
        "{printed}"
    );
}
