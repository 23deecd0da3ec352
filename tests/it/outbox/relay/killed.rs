//! A relay is killed with SIGKILL at each step. The ERP gets the order exactly once.

use std::net::{Ipv4Addr, TcpListener};
use std::time::Duration;

use insta::assert_snapshot;
use serde_json::json;
use support::database::Dialect;
use support::db_test;
use support::erp::{FakeErp, Step};
use support::http::Caller;
use support::process::Process;
use support::relay::{
    FAST, ManualRelay, SECRET, connect, connect_to, create, end_leases, end_settle_window,
    make_due, operation, shop_with,
};
use support::snapshot::logged;
use support::transaction::OpenTransaction;
use support::wait::until;
use support::world::{TENANT, World};

use crate::server::retention::clock_plus;

const SOON: Duration = Duration::from_mins(3);

fn start(world: &World, interval: &str) -> Process {
    let own = [SECRET, ("ORDERS_RELAY_INTERVAL", interval)];
    let settings: Vec<(&str, &str)> = FAST.iter().copied().chain(own).collect();
    Process::relay(world.database().url(), &settings)
}

/// After the death of a relay: time passes, another one comes.
async fn assert_next_relay_recovers(
    world: &World,
    erp: &FakeErp,
    shop: &Caller,
    operation_id: &str,
) {
    end_leases(world);
    let next = ManualRelay::new(world, &[]);
    next.step().await;
    erp.release();
    end_settle_window(world);
    next.drain(world).await;
    assert_eq!(operation(shop, operation_id).await["status"], "succeeded");
    assert_eq!(erp.orders(), ["web/1"]);
    assert_eq!(
        world.rows("SELECT status FROM orders"),
        [json!({"status": "confirmed"})]
    );
}

#[db_test]
async fn before_the_lease(world: World) {
    let erp = FakeErp::start();
    let shop = shop_with(&world, &erp, "lookup");
    let (_, operation_id) = create(&shop, "1").await;
    let later = clock_plus(world.database(), 60);
    world
        .database()
        .execute(&format!("UPDATE outbox SET next_attempt_at = {later}"));
    // Its first round finds nothing due, and the next one would be in a minute.
    let mut relay = start(&world, "1m");
    relay.until_logged("relay started");
    relay.kill();
    make_due(&world);
    assert_eq!(world.count("attempts"), 0);
    assert_next_relay_recovers(&world, &erp, &shop, &operation_id).await;
    assert_eq!(
        (erp.requests("GET").len(), erp.requests("POST").len()),
        (0, 1)
    );
}

#[db_test]
async fn killed_after_lease_before_request(world: World) {
    let erp = FakeErp::start();
    let shop = shop_with(&world, &erp, "lookup");
    // It takes connections and never greets: the relay gets no further than the handshake of
    // TLS, before its request.
    let silent = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).expect("a free port");
    connect_to(
        &world,
        TENANT,
        &format!("https://{}/", silent.local_addr().expect("it is bound")),
        "lookup",
    );
    let (_, operation_id) = create(&shop, "1").await;
    let relay = start(&world, "10ms");
    until(SOON, "the message is leased", || {
        world.rows("SELECT state FROM outbox") == [json!({"state": "leased"})]
    });
    relay.kill();
    assert_eq!(
        world.rows("SELECT outcome FROM attempts"),
        [json!({"outcome": null})]
    );
    // The silent one was this ERP all the time, so that a look there says enough.
    connect(&world, TENANT, &erp, "lookup");
    world
        .database()
        .execute("UPDATE outbox SET destination_changed = 0");
    assert_next_relay_recovers(&world, &erp, &shop, &operation_id).await;
    // The next one cannot know how far it had come, and looks first: at once, and after the
    // settle window.
    assert_eq!(
        (erp.requests("GET").len(), erp.requests("POST").len()),
        (2, 1)
    );
}

#[db_test]
async fn killed_after_request_before_erp_commit(world: World) {
    let erp = FakeErp::start();
    let shop = shop_with(&world, &erp, "lookup");
    erp.script(&[Step::Hang]);
    let (_, operation_id) = create(&shop, "1").await;
    let relay = start(&world, "10ms");
    erp.wait_for_posts(1);
    relay.kill();
    assert_next_relay_recovers(&world, &erp, &shop, &operation_id).await;
    assert_eq!(erp.requests("POST").len(), 2);
}

#[db_test]
async fn killed_after_erp_commit_before_response(world: World) {
    let erp = FakeErp::start();
    let shop = shop_with(&world, &erp, "lookup");
    erp.script(&[Step::AcceptThenHang]);
    let (_, operation_id) = create(&shop, "1").await;
    let relay = start(&world, "10ms");
    until(SOON, "the ERP has the order", || !erp.orders().is_empty());
    relay.kill();
    assert_next_relay_recovers(&world, &erp, &shop, &operation_id).await;
    assert_eq!(erp.requests("POST").len(), 1);
}

/// Field case 64.
#[db_test]
async fn killed_after_response_before_recording(world: World) {
    let erp = FakeErp::start();
    let shop = shop_with(&world, &erp, "lookup");
    erp.script(&[Step::HangThenAccept]);
    let (_, operation_id) = create(&shop, "1").await;
    let relay = start(&world, "10ms");
    erp.wait_for_posts(1);
    // A concurrent transaction holds the locks that recording needs: the rows, and on SQLite
    // the file.
    let hold = match world.dialect() {
        Dialect::Postgres => "SELECT 1 FROM orders WHERE tenant_id = 'acme' FOR UPDATE",
        Dialect::Sqlite => "SELECT 1",
    };
    let concurrent = OpenTransaction::begin(world.database(), hold);
    erp.release();
    until(SOON, "the attempt has ended and cannot be recorded", || {
        relay.log().contains("outcome=delivered")
    });
    relay.kill();
    concurrent.roll_back();
    assert_eq!(
        world.rows("SELECT state FROM outbox"),
        [json!({"state": "leased"})]
    );
    assert_next_relay_recovers(&world, &erp, &shop, &operation_id).await;
    assert_eq!(
        (erp.requests("GET").len(), erp.requests("POST").len()),
        (1, 1)
    );
}

#[db_test]
async fn aborted_attempt_is_unknown_and_releases_its_lease(world: World) {
    let erp = FakeErp::start();
    let shop = shop_with(&world, &erp, "lookup");
    erp.script(&[Step::AcceptThenHang]);
    let (_, operation_id) = create(&shop, "1").await;
    let relay = Process::relay(
        world.database().url(),
        &[&FAST[..], &[SECRET, ("ORDERS_DRAIN", "0s")]].concat(),
    );
    until(SOON, "the ERP has the order", || !erp.orders().is_empty());
    let (status, log) = relay.terminate();
    assert!(status.success(), "{status}: {log}");
    assert_snapshot!(logged(&log, "outcome=unknown"), @r#"delivery attempt trace_id=[id] tenant=acme operation=op_[id] order=ord_[id] message_id=msg_[id] kind=order.created attempt=1 outcome=unknown detail="the service stopped before the response arrived""#);
    assert_eq!(
        world.count("outbox WHERE state = 'waiting' AND unknown_since IS NOT NULL"),
        1
    );
    assert_next_relay_recovers(&world, &erp, &shop, &operation_id).await;
    assert_eq!(erp.requests("POST").len(), 1);
}

#[db_test]
async fn graceful_shutdown_finishes_attempts_in_flight(world: World) {
    let erp = FakeErp::start();
    let shop = shop_with(&world, &erp, "lookup");
    erp.script(&[Step::HangThenAccept]);
    let (_, operation_id) = create(&shop, "1").await;
    let relay = start(&world, "10ms");
    erp.wait_for_posts(1);
    assert!(support::process::signal("-TERM", relay.id()));
    erp.release();
    let (status, log) = relay.terminate();
    assert!(
        status.success() && log.contains("outcome=delivered"),
        "{status}: {log}"
    );
    assert_eq!(operation(&shop, &operation_id).await["status"], "succeeded");
}
