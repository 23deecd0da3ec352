//! Many orders and two relay processes, while the ERP crashes twice.

use std::time::{Duration, Instant};

use connector::erp::Target;
use serde_json::json;
use support::database::Dialect;
use support::process::Process;
use support::wait::until;
use support::world::{World, prove_within};

use super::server::Tryton;
use super::tenant::{create, order, process_settings, shop};

/// More than a lease holds many times over, and little enough for a build.
const ORDERS: usize = 200;

/// How long a third of them may take on a busy machine; an idle one needs some ten seconds for all.
const LIMIT: Duration = Duration::from_mins(3);

/// What a relay logs of an order that the ERP has taken.
const DELIVERED: &str = "outcome=delivered";

/// On PostgreSQL, where relays are many. The sales stay drafts: to confirm one takes Tryton up to
/// two seconds, and the others have shown it.
#[test]
fn two_relays_and_erp_crashes_create_no_duplicates() {
    prove_within(2 * LIMIT, Dialect::Postgres, body);
}

async fn body(world: World) {
    let tryton = Tryton::start();
    let shop = shop(&world, &tryton, Target::Draft);
    for number in 0..ORDERS {
        create(&shop, &order(&format!("{number:03}"))).await;
    }
    let own = [
        ("ORDERS_RETRY_BASE", "50ms"),
        ("ORDERS_RETRY_CAP", "1s"),
        ("ORDERS_RELAY_INTERVAL", "20ms"),
    ];
    let settings = process_settings(&tryton, &own);
    let begun = Instant::now();
    let mut relays = vec![
        Process::relay(world.database().url(), &settings),
        Process::relay(world.database().url(), &settings),
    ];
    dies_after(&tryton, ORDERS / 3);
    tryton.resume();
    dies_after(&tryton, 2 * ORDERS / 3);
    // The ERP's limit is that of both together, so one of them may have had all the work. It stops,
    // and the other has to go on.
    let busy = relays
        .iter()
        .position(|relay| relay.log().contains(DELIVERED))
        .expect("somebody has brought the sales");
    let (status, _) = relays.swap_remove(busy).terminate();
    assert!(status.success(), "{status}");
    tryton.resume();
    until(LIMIT, "every order is confirmed", || {
        world
            .rows("SELECT 1 AS one FROM orders WHERE status <> 'confirmed'")
            .is_empty()
    });
    println!("{ORDERS} orders, two restarts: {:?}", begun.elapsed());

    let expected: Vec<String> = (0..ORDERS)
        .map(|number| format!("web/{number:03}"))
        .collect();
    assert_eq!(tryton.references(), expected, "each once");
    assert_eq!(tryton.count("sale_line"), ORDERS, "each whole");
    assert_eq!(tryton.count("party_party WHERE code LIKE '%cus_123'"), 1);
    assert_eq!(
        world.rows("SELECT DISTINCT status FROM operations"),
        [json!({"status": "succeeded"})]
    );
    let troubled = "outcome IN ('not_delivered', 'unavailable', 'unknown')";
    assert!(
        world.count(&format!("attempts WHERE {troubled}")) > 0,
        "the relays have felt that the ERP died"
    );
    let (status, log) = relays.remove(0).terminate();
    assert!(status.success(), "{status}");
    assert!(log.contains(DELIVERED), "it went on alone:\n{log}");
}

/// Kills the ERP when it has so many sales.
fn dies_after(tryton: &Tryton, sales: usize) {
    until(LIMIT, &format!("the ERP has {sales} sales"), || {
        tryton.count("sale_sale") >= sales
    });
    tryton.kill();
    assert!(tryton.count("sale_sale") < ORDERS, "it died under way");
}
