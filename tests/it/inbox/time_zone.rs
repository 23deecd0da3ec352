//! A tenant's time zone comes from its first shop, and the import start date begins in it.

use chrono::Days;
use order_service::connections::time_zone::{self, Tz};
use serde_json::json;
use support::db_test;
use support::erp::{Request, http_response};
use support::process;
use support::relay::FAST;
use support::scripted::{Behaviour, Scripted};
use support::woocommerce::{CHANNEL, SECRET, Woo};
use support::world::{TENANT, World};

use super::issues::{order, send};
use super::poll::KEY;
use crate::server::retention::connect;

/// A shop without orders. Like a WordPress that has application passwords, it rejects the API key
/// outside WooCommerce's routes.
#[derive(Default)]
struct Site {
    zone: &'static str,
}

impl Behaviour for Site {
    fn name(request: &Request) -> String {
        request.path.clone()
    }

    fn execute(&mut self, request: &Request) -> String {
        if !request.path.starts_with("/wp-json/?") {
            return Self::not_found();
        }
        let mut headers = request.headers.iter();
        if headers.any(|line| line.starts_with("authorization: ")) {
            return Self::rejection("invalid_username");
        }
        http_response(200, "", &json!({"timezone_string": self.zone}).to_string())
    }

    fn rejection(code: &str) -> String {
        http_response(401, "", &json!({"code": code}).to_string())
    }

    fn not_found() -> String {
        http_response(200, "", "[]")
    }
}

fn site_in(zone: &'static str) -> Scripted<Site> {
    let site = Scripted::<Site>::start();
    site.with(|site| site.zone = zone);
    site
}

/// Returns what a command says on its standard error, as an error if it has failed.
fn run(world: &World, command: &str) -> Result<String, String> {
    let command = format!("{command} --tenant {TENANT}");
    let arguments: Vec<&str> = command.split_whitespace().collect();
    let output = process::run(world.database().url(), &arguments, &[KEY, SECRET, FAST[0]]);

    let said = String::from_utf8(output.stderr).expect("it is text");
    if output.status.success() {
        Ok(said)
    } else {
        Err(said)
    }
}

fn set_shop(world: &World, site: &Scripted<Site>, options: &str) -> Result<String, String> {
    let (address, secret, key) = (site.address(), SECRET.0, KEY.0);
    let command = format!(
        "shop set --channel {CHANNEL} --kind woocommerce --secret-env {secret} \
         --url http://{address} --api-key-env {key} {options}"
    );
    run(world, &command)
}

fn with_erp(world: &World, options: &str) {
    world.shop();
    run(world, &format!("erp set --kind none {options}")).unwrap();
}

fn zone(world: &World) -> Tz {
    time_zone::of_tenant(&mut connect(world.database()), TENANT).expect("the database works")
}

/// Sends an old order that was placed at this time, and returns whether it is imported.
async fn is_imported(world: &World, id: u32, placed: &str) -> bool {
    let path = &world.rows("SELECT path FROM shops")[0]["path"];
    let path = format!("/v1/shops/{}", path.as_str().expect("a path"));
    let dates = json!({
        "id": id, "date_created_gmt": placed, "date_paid_gmt": placed, "date_modified_gmt": placed,
    });

    send(world, &Woo::of(world, &path), &order("12c", dates)).await;
    world.count(&format!("orders WHERE external_order_id = '{id}'")) == 1
}

#[db_test(either)]
async fn the_start_date_begins_in_the_first_shops_zone_and_keeps_its_instant(world: World) {
    with_erp(&world, "");
    let site = site_in("Asia/Tokyo");

    set_shop(&world, &site, "--from 2026-12-10 --dry-run").unwrap();
    assert_eq!(zone(&world), Tz::UTC);
    set_shop(&world, &site, "--from 2026-12-10").unwrap();
    assert_eq!(zone(&world), Tz::Asia__Tokyo);
    let cursor = "shops WHERE seen_until BETWEEN '2026-12-09 15:00' AND '2026-12-09 15:01'";
    assert_eq!(world.count(cursor), 1);

    run(&world, "erp change --time-zone America/Los_Angeles").unwrap();
    set_shop(&world, &site, "").unwrap();
    assert!(is_imported(&world, 1, "2026-12-09T15:00:00").await);
    assert!(!is_imported(&world, 2, "2026-12-09T14:59:59").await);

    set_shop(&world, &site, "--from 2026-12-10").unwrap();
    assert!(is_imported(&world, 3, "2026-12-10T08:00:00").await);
    assert!(!is_imported(&world, 4, "2026-12-10T07:59:59").await);
}

#[db_test(either)]
async fn today_begins_in_a_zone_that_was_named_and_the_shop_does_not_change_it(world: World) {
    with_erp(&world, "--time-zone Pacific/Kiritimati");
    set_shop(&world, &site_in("Pacific/Honolulu"), "").unwrap();
    assert_eq!(zone(&world), Tz::Pacific__Kiritimati);

    let shop = &world.rows("SELECT seen_until FROM shops")[0];
    assert!(shop.to_string().contains("10:00:00"), "{shop}");
}

#[db_test(either)]
async fn the_zone_changes_only_when_it_is_named(world: World) {
    with_erp(&world, "");
    set_shop(&world, &site_in("Europe/Berlin"), "").unwrap();

    for options in ["--kind none", "--kind none --discard", "--kind sandbox"] {
        run(&world, &format!("erp set {options}")).unwrap();
        assert_eq!(zone(&world), Tz::Europe__Berlin, "{options}");
    }

    run(&world, "erp set --kind sandbox --time-zone Asia/Tokyo").unwrap();
    assert_eq!(zone(&world), Tz::Asia__Tokyo);
}

#[db_test(either)]
async fn an_erp_that_is_connected_after_the_shop_gets_its_zone(world: World) {
    world.shop();
    let site = site_in("Asia/Tokyo");
    set_shop(&world, &site, "--from 2026-12-10").unwrap();
    assert!(is_imported(&world, 1, "2026-12-09T15:00:00").await);

    run(&world, "erp set --kind none --discard").unwrap();
    assert_eq!(zone(&world), Tz::Asia__Tokyo);
}

#[db_test(either)]
async fn a_zone_that_cannot_be_read_is_reported(world: World) {
    with_erp(&world, "");
    let said = set_shop(&world, &site_in(""), "").unwrap();

    let reason = "time zone can't be read, because the shop is set to a UTC offset";
    assert!(said.contains(reason), "{said}");
    assert_eq!(zone(&world), Tz::UTC);
}

#[db_test(either)]
async fn a_start_date_may_be_tomorrow_but_not_months_ahead(world: World) {
    with_erp(&world, "");
    let site = site_in("UTC");
    let now = connect(world.database()).now().expect("the database works");
    let in_days = |days| now.date() + Days::new(days);

    let far = in_days(90);
    for options in [
        format!("--from {far}"),
        format!(r#"--settings {{"since":"{far}"}}"#),
    ] {
        let error = set_shop(&world, &site, &options).unwrap_err();
        assert!(error.contains("would be skipped"), "{error}");
    }
    assert_eq!(world.count("shops"), 0);

    set_shop(&world, &site, &format!("--from {}", in_days(1))).unwrap();
}
