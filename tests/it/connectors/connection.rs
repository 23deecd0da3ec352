//! A misconfigured connection opens its circuit breaker. Its orders wait without using up their
//! retries.

use std::time::Duration;

use insta::assert_snapshot;
use order_service::config::{Config, Secrets};
use order_service::connections::connection::{Connection, Destination};
use serde_json::{Value, json};
use support::db_test;
use support::erp::{FakeErp, Step};
use support::http::Caller;
use support::process::Process;
use support::relay::{
    FAST, ManualRelay, SECRET, connect, connect_to, create, make_due, operation, outcomes,
    relay_config, remote, set, shop_with,
};
use support::snapshot::masked;
use support::tls::Identity;
use support::wait::eventually;
use support::world::{TENANT, World};

const SOON: Duration = Duration::from_mins(3);

/// One attempt is all that an order has: a connection's fault must not take it.
const ONE_ATTEMPT: &[(&str, &str)] = &[
    ("ORDERS_RETRY_ATTEMPTS", "1"),
    ("ORDERS_RETRY_BASE", "1h"),
    ("ORDERS_RETRY_CAP", "1h"),
];

/// Asserts that the circuit is open and that the order is still simply waiting. Returns the reason.
async fn assert_paused(world: &World, shop: &Caller, operation_id: &str) -> String {
    let waiting = operation(shop, operation_id).await;
    let attempt = &waiting["erp"]["attempts"][0];
    assert_eq!(
        (&waiting["status"], &attempt["outcome"]),
        (&json!("processing"), &json!("misconfigured"))
    );

    let circuit_open = world
        .rows("SELECT pause_reason, counted_attempts FROM connections JOIN outbox USING (tenant_id) WHERE paused_until IS NOT NULL");
    assert_eq!(
        circuit_open,
        [json!({"pause_reason": attempt["detail"], "counted_attempts": 0})]
    );

    attempt["detail"].as_str().unwrap().to_owned()
}

async fn is_well(world: &World, shop: &Caller, operation_id: &str) {
    let done = operation(shop, operation_id).await;
    assert_eq!(
        (&done["status"], outcomes(&done)),
        (
            &json!("succeeded"),
            vec!["misconfigured".into(), "delivered".into()]
        )
    );
    let connection = world.rows("SELECT failures, paused_until, pause_reason FROM connections");
    assert_eq!(
        connection,
        [json!({"failures": 0, "paused_until": null, "pause_reason": null})]
    );
}

#[db_test(either)]
async fn untrusted_certificate_pauses_the_connection(world: World) {
    let identity = Identity::self_signed();
    let (erp, relay) = (
        FakeErp::start_with_tls(&identity),
        ManualRelay::new(&world, ONE_ATTEMPT),
    );
    let shop = shop_with(&world, &erp, "lookup");
    let (_, operation_id) = create(&shop, "1").await;
    assert_eq!((relay.step().await, relay.step().await), (1, 0));
    let reason = assert_paused(&world, &shop, &operation_id).await;
    assert_snapshot!(masked(&reason), @"TLS failed with the ERP at 127.0.0.1:[port]: its certificate isn't from a trusted CA. For a private CA or a self-signed certificate, add it to the system's certificates or to SSL_CERT_FILE, and restart this service. Otherwise, check that the server sends its intermediate certificates");
    assert_eq!(
        erp.requests("POST").len(),
        0,
        "nothing is said to somebody unknown"
    );

    // Nobody touches the connection: the next probe meets a certificate that is trusted.
    make_due(&world);
    let certificate = identity.certificate();
    let trusting = [
        SECRET,
        (
            "SSL_CERT_FILE",
            certificate.to_str().expect("a path of ours"),
        ),
    ];
    let settings: Vec<(&str, &str)> = FAST.iter().copied().chain(trusting).collect();
    let other = Process::relay(world.database().url(), &settings);
    eventually(SOON, "the order to be delivered", async || {
        (operation(&shop, &operation_id).await["status"] == "succeeded").then_some(())
    })
    .await;
    drop(other);
    is_well(&world, &shop, &operation_id).await;
    assert_eq!(erp.orders(), ["web/1"]);
}

#[db_test(either)]
async fn unresolvable_host_pauses_the_connection(world: World) {
    let (erp, relay) = (FakeErp::start(), ManualRelay::new(&world, ONE_ATTEMPT));
    let shop = shop_with(&world, &erp, "lookup");
    connect_to(
        &world,
        TENANT,
        "https://erp.nowhere.invalid/orders",
        "lookup",
    );
    let (_, operation_id) = create(&shop, "1").await;
    assert_eq!((relay.step().await, relay.step().await), (1, 0));
    let reason = assert_paused(&world, &shop, &operation_id).await;
    assert_snapshot!(reason, @"the hostname 'erp.nowhere.invalid' cannot be resolved");
    connect(&world, TENANT, &erp, "lookup");
    assert_eq!(
        relay.step().await,
        1,
        "changing a connection closes its circuit"
    );
    is_well(&world, &shop, &operation_id).await;
}

#[db_test(either)]
async fn missing_secret_is_retried_at_startup(world: World) {
    let erp = FakeErp::start();
    let shop = shop_with(&world, &erp, "lookup");
    let forgetful = Config {
        secrets: Secrets::default(),
        ..relay_config(world.database(), ONE_ATTEMPT)
    };
    let (_, operation_id) = create(&shop, "1").await;
    assert_eq!(ManualRelay::of(&forgetful).step().await, 1);
    let reason = assert_paused(&world, &shop, &operation_id).await;
    assert_snapshot!(reason, @"the variable ORDERS_SECRET_HOOK is not set");

    let settings: Vec<(&str, &str)> = FAST.iter().copied().chain([SECRET]).collect();
    let _relay = Process::relay(world.database().url(), &settings);
    eventually(SOON, "the order to be delivered", async || {
        (operation(&shop, &operation_id).await["status"] == "succeeded").then_some(())
    })
    .await;
    is_well(&world, &shop, &operation_id).await;
}

/// As a downgrade, a restored backup or a forgotten variable leaves them.
#[db_test(either)]
async fn unreadable_connection_does_not_block_other_tenants(world: World) {
    let erp = FakeErp::start();
    let shop = shop_with(&world, &erp, "lookup");
    let of = |tenant, kind| remote(tenant, Destination::Erp, kind, &erp.url());
    let sick = [
        Connection {
            options: "{".to_owned(),
            ..of("a-options", "webhook")
        },
        of("b-kind", "fax"),
        Connection {
            secret_name: Some("ORDERS_SECRET_GONE".to_owned()),
            ..of("c-secret", "webhook")
        },
        of("d-channel", "webhook"),
    ];
    for connection in &sick {
        let caller = world.caller(&connection.tenant_id, "shop", &["orders:write"]);
        set(&world, connection);
        create(&caller, "1").await;
    }
    world.database().execute(
        "UPDATE connections SET destination = 'fax' WHERE tenant_id = 'd-channel'; \
         UPDATE outbox SET destination = 'fax' WHERE tenant_id = 'd-channel'; \
         INSERT INTO connections (tenant_id, destination, kind, options, created_at, updated_at) \
         SELECT 'acme', destination, kind, options, created_at, updated_at FROM connections WHERE destination = 'fax'",
    );
    let (_, operation_id) = create(&shop, "1").await;
    let settings: Vec<(&str, &str)> = FAST
        .iter()
        .copied()
        .chain([
            SECRET,
            ("ORDERS_RETRY_BASE", "1h"),
            ("ORDERS_RETRY_CAP", "1h"),
        ])
        .collect();
    let relay = Process::relay(world.database().url(), &settings);
    let circuit_open = eventually(SOON, "the others to rest", async || {
        let rows = world.rows("SELECT tenant_id, pause_reason FROM connections WHERE paused_until IS NOT NULL ORDER BY tenant_id");
        (rows.len() == 3).then_some(rows)
    })
    .await;
    eventually(SOON, "the order to be delivered", async || {
        (operation(&shop, &operation_id).await["status"] == "succeeded").then_some(())
    })
    .await;
    let (status, log) = relay.terminate();
    assert!(status.success(), "{log}");
    let reasons: Vec<&str> = circuit_open
        .iter()
        .map(|row| row["pause_reason"].as_str().unwrap())
        .collect();
    assert_snapshot!(reasons.join("\n"), @"
    invalid connection options: EOF while parsing an object at line 1 column 1
    unknown ERP kind 'fax'; the supported kinds are sandbox, tryton, odoo, webhook, none
    the variable ORDERS_SECRET_GONE is not set
    ");
    for ((row, connection), reason) in circuit_open.iter().zip(&sick).zip(reasons) {
        assert_eq!(row["tenant_id"], connection.tenant_id.as_str());

        let attempts = log
            .lines()
            .filter(|line| line.contains(&format!("tenant={} operation=", connection.tenant_id)));
        let blamed: Vec<bool> = attempts.map(|line| line.contains(reason)).collect();
        assert!(
            !blamed.is_empty() && blamed.iter().all(|blamed| *blamed),
            "{log}"
        );
    }
    assert_eq!(erp.orders().len(), 1);
}

#[db_test(either)]
async fn next_attempt_is_reported_after_the_open_circuit(world: World) {
    let (erp, relay) = (FakeErp::start(), ManualRelay::new(&world, ONE_ATTEMPT));
    let shop = shop_with(&world, &erp, "lookup");
    erp.script(&[Step::Status(401)]);
    create(&shop, "1").await;
    assert_eq!(relay.step().await, 1);
    let (_, operation_id) = create(&shop, "2").await;
    let waiting = operation(&shop, &operation_id).await;
    let instant = |text: &Value| {
        chrono::DateTime::parse_from_rfc3339(text.as_str().expect("a text")).expect("an instant")
    };
    let (next, created) = (
        instant(&waiting["erp"]["nextAttemptAt"]),
        instant(&waiting["createdAt"]),
    );
    let rest = next - created;
    assert!(
        rest > chrono::TimeDelta::zero() && rest <= chrono::TimeDelta::hours(1),
        "{waiting}"
    );
    // A pause that is over moves nothing: the order's own time holds.
    world
        .database()
        .execute("UPDATE connections SET paused_until = '2000-01-01 00:00:00'");
    let due = operation(&shop, &operation_id).await;
    assert!(
        instant(&due["erp"]["nextAttemptAt"]) - created < chrono::TimeDelta::minutes(1),
        "{due}"
    );
}
