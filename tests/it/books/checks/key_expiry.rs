//! The warning that Odoo's API key expires soon. `tests/e2e/odoo/key_expiry.rs` uses a real Odoo.

use insta::assert_snapshot;
use serde_json::{Value, json};
use support::db_test;
use support::odoo::FakeOdoo;
use support::process;
use support::relay::{SECRET, connect_sandbox, poll_erps, relay_config};
use support::scripted::Action;
use support::world::{TENANT, World};

use super::{connect, days_ago};

const WARNINGS: &str = "issues WHERE state = 'open' AND code = 'erp_key_expiring'";

/// Gives the API user keys that expire in this many days, or never.
fn set_keys(world: &World, odoo: &FakeOdoo, days_left: &[Option<i64>]) {
    let key = |days_left: &Option<i64>| match days_left {
        Some(days) => {
            json!({"expiration_date": days_ago(world, -days).format("%F %T").to_string()})
        }
        None => json!({"expiration_date": false}),
    };
    let keys: Vec<Value> = days_left.iter().map(key).collect();
    odoo.with(|odoo| odoo.keys = keys);
}

/// Polls Odoo, and returns the number of open warnings.
async fn warnings(world: &World) -> i64 {
    poll_erps(world, &relay_config(world.database(), &[])).await;
    assert_eq!(world.count("connections WHERE poll_error IS NOT NULL"), 0);
    world.count(WARNINGS)
}

#[db_test(either)]
async fn a_key_is_reported_in_its_last_fourteen_days(world: World) {
    let odoo = FakeOdoo::start();
    connect(&world, &odoo);

    for (days_left, expected) in [
        (&[None][..], 0),
        (&[Some(15)], 0),
        (&[Some(14)], 1),
        // The new key may not be in use yet.
        (&[Some(10), Some(90)], 1),
        (&[Some(90)], 0),
        // An expired key can't be the one that has just been accepted.
        (&[Some(-1), Some(90)], 0),
    ] {
        set_keys(&world, &odoo, days_left);
        assert_eq!(warnings(&world).await, expected, "{days_left:?}");
    }
}

#[db_test(either)]
async fn status_shows_the_warning_until_the_erp_is_replaced(world: World) {
    let odoo = FakeOdoo::start();
    connect(&world, &odoo);
    set_keys(&world, &odoo, &[Some(10)]);
    assert_eq!(warnings(&world).await, 1);

    let status = process::run(world.database().url(), &["status"], &[SECRET]);
    let status = String::from_utf8_lossy(&status.stdout);
    let day = days_ago(&world, -10).date().to_string();
    let warning = status.lines().find(|line| line.contains(&day));
    assert_snapshot!(warning.expect(&status).replace(&day, "[day]"), @"    An API key of the service's user in the ERP expires on [day]. Ask your administrator to replace it before then, or orders will stop reaching the ERP. Create a new key, put it in the connection's secret variable and restart the service. Then delete the old key in the ERP, which clears this warning.");

    odoo.script("res.users.apikeys/search_read", &[Action::Cut]);
    assert_eq!(warnings(&world).await, 1, "a failed request proves nothing");

    connect_sandbox(&world, TENANT);
    assert_eq!(world.count(WARNINGS), 0);
}

#[db_test(either)]
async fn it_is_no_error_if_odoo_does_not_reveal_the_date(world: World) {
    let odoo = FakeOdoo::start();
    connect(&world, &odoo);
    set_keys(&world, &odoo, &[Some(10)]);

    for (forbidden, missing_field) in [
        (Some("res.users.apikeys"), None),
        (None, Some("expiration_date")),
    ] {
        odoo.with(|odoo| (odoo.forbidden, odoo.missing_field) = (None, None));
        assert_eq!(warnings(&world).await, 1);

        odoo.with(|odoo| (odoo.forbidden, odoo.missing_field) = (forbidden, missing_field));
        assert_eq!(warnings(&world).await, 0);
    }
}
