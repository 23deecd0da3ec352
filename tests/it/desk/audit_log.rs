//! The security events of the audit log. Those of people are in `single_sign_on.rs`, and erasures
//! in `tests/it/orders/erase.rs`.

use insta::assert_snapshot;
use order_service::access::api_key;
use reqwest::Method;
use support::db_test;
use support::erp::{FakeErp, Step};
use support::process;
use support::world::World;

use super::{VIEW_SCOPES, audited, desk_request, signed_in};

/// Runs a CLI command that must succeed, and returns its output.
fn run(world: &World, command: &str, settings: &[(&str, &str)]) -> String {
    let arguments: Vec<&str> = command.split(' ').collect();
    let output = process::run(world.database().url(), &arguments, settings);
    assert!(output.status.success(), "{command}: {output:?}");
    String::from_utf8_lossy(&output.stdout).trim().to_owned()
}

#[db_test]
async fn each_security_event_has_an_entry_without_a_secret(world: World) {
    let chat = FakeErp::start();
    chat.script(&[Step::Status(200)]);
    let chat_url = format!("{}/s3cret", chat.url());
    let settings = [
        (
            "ORDERS_SECRET_ERP",
            "whsec_s3cretAAAAAAAAAAAAAAAAAAAAAAAAAA",
        ),
        ("ORDERS_SECRET_SHOP", "s3cret-of-the-shop"),
        ("ORDERS_SECRET_CHAT", chat_url.as_str()),
    ];
    let key = run(
        &world,
        "key add --tenant acme --client till --scopes orders:read",
        &[],
    );
    let key_id = api_key::id_of(&api_key::hash(&key)).to_owned();
    for command in [
        format!("key revoke {key_id}").as_str(),
        "erp set --tenant acme --kind webhook --url http://127.0.0.1:1/s3cret --secret-env ORDERS_SECRET_ERP --allow-private",
        "mail set --tenant acme --kind sandbox",
        "shop set --tenant acme --channel web --kind woocommerce --secret-env ORDERS_SECRET_SHOP",
        "shop pause --tenant acme --channel web",
        "shop resume --tenant acme --channel web",
        "shop notify --tenant acme --channel web --kind none",
        "stock enable --tenant acme",
        "stock disable --tenant acme",
        "notify add --tenant acme --webhook-env ORDERS_SECRET_CHAT --allow-private",
        "notify remove --tenant acme --webhook-env ORDERS_SECRET_CHAT",
        "key add --tenant globex --client spy --scopes orders:read",
    ] {
        run(&world, command, &settings);
    }

    let (browser, cookie) = signed_in(&world, VIEW_SCOPES).await;
    for export in [
        "/desk/orders.csv?q=Zuzana&status=accepted",
        "/desk/differences.csv",
        "/desk/unbooked.csv",
    ] {
        desk_request(&browser, Method::GET, export, &cookie, &[])
            .await
            .expect(200);
    }

    let id_of_anna =
        world.rows("SELECT key_id FROM api_keys WHERE client_id = 'anna'")[0]["key_id"].clone();
    let rows = world.rows(
        "SELECT client_id || ': ' || decision || ' ' || erp_reference || ': ' || reason AS entry \
        FROM audit_log WHERE tenant_id = 'acme' ORDER BY operation_id",
    );
    let entries: Vec<&str> = rows
        .iter()
        .filter_map(|row| row["entry"].as_str())
        .collect();
    let entries = entries
        .join("\n")
        .replace(&key_id, "[till]")
        .replace(id_of_anna.as_str().expect("an id is text"), "[anna]");
    assert_snapshot!(entries, @"
    command line: add key till: key [till] with orders:read
    command line: revoke key till: key [till]
    command line: change connection erp: webhook at 127.0.0.1:1, secret in ORDERS_SECRET_ERP, private addresses allowed
    command line: change connection mail: sandbox
    command line: change connection import:web: woocommerce, secret in ORDERS_SECRET_SHOP
    command line: change connection import:web: paused
    command line: change connection import:web: resumed
    command line: change connection shop:web: none
    command line: change connection stock:: enabled with buffer 0
    command line: change connection stock:: disabled
    command line: change connection Notifications: added ORDERS_SECRET_CHAT, private addresses allowed
    command line: change connection Notifications: removed ORDERS_SECRET_CHAT
    anna: sign in API key: key [anna]
    anna: export orders.csv: a search, status accepted
    anna: export differences.csv: no filter
    anna: export unbooked.csv: no filter
    ");

    let page = desk_request(&browser, Method::GET, "/desk/audit-log", &cookie, &[])
        .await
        .expect(200)
        .text();
    assert_snapshot!(audited(&page), @"
    API key: signed in
    Client till: key added
    Client till: key revoked
    ERP: connection changed
    Mail server: connection changed
    Notifications: connection changed
    Orders from web: connection changed
    Stock from the ERP: connection changed
    Updates to web: connection changed
    differences.csv: exported
    orders.csv: exported
    unbooked.csv: exported
    ");
    assert!(!page.contains("spy"), "that key belongs to another tenant");

    let stored = format!("{:?}", world.rows("SELECT * FROM audit_log"));
    let webhook_path = world.rows("SELECT path FROM shops")[0]["path"].clone();
    let webhook_path = webhook_path.as_str().expect("a path is text");
    for private in [
        "s3cret",
        "osk_",
        "Zuzana",
        webhook_path,
        cookie.trim_start_matches("desk="),
    ] {
        assert!(
            !stored.contains(private) && !page.contains(private),
            "{private} is in {stored}"
        );
    }

    // An export that cannot be recorded does not happen.
    world
        .database()
        .execute("ALTER TABLE audit_log RENAME TO away");
    desk_request(&browser, Method::GET, "/desk/orders.csv", &cookie, &[])
        .await
        .expect(503);
    world
        .database()
        .execute("ALTER TABLE away RENAME TO audit_log");
}
