//! The database's clock was a year ahead, and has been corrected. Every background loop runs again,
//! and none takes an ordinary wait for such a jump.

use std::time::Duration;

use notify::Notifier;
use notify::recipients::{self, Channel};
use order_service::commands::Service;
use order_service::db::Pools;
use stock_sync::{StockSyncer, syncs};
use support::checks::exported;
use support::db_test;
use support::relay::relay_config;
use support::scripted::Scripted;
use support::woocommerce::{CHANNEL, inbox};
use support::world::{TENANT, World};

use super::retention::{DAY, clock_plus, connect};
use crate::inbox::poll::{self, Api};

/// The table and the column of each loop's schedule, and a wait in seconds that it may well have.
const SCHEDULES: [(&str, &str, i64); 6] = [
    ("connections", "next_poll_at", 900),
    ("inbox_events", "due_at", 600),
    ("order_checks", "due_at", 20 * DAY),
    ("recipients", "next_check_at", 900),
    ("shops", "next_poll_at", 300),
    ("stock_syncs", "next_round_at", 900),
];

const SETTINGS: [(&str, &str); 4] = [
    ("ORDERS_RETRY_CAP", "15m"),
    ("ORDERS_NOTIFY_INTERVAL", "15m"),
    ("ORDERS_SHOP_INTERVAL", "5m"),
    ("ORDERS_STOCK_INTERVAL", "15m"),
];

async fn run_every_loop(world: &World) {
    let config = relay_config(world.database(), &SETTINGS);
    let pools = Pools::single(&config.database, Duration::from_secs(10)).unwrap();
    let service = Service::for_workers(&config, &pools);

    let inbox = inbox(world, &SETTINGS);
    inbox.process_once().await.unwrap();
    inbox.poll_once().await.unwrap();

    let checker = books::checks::Checker::new(&config, &pools, service.clone());
    checker.run_once().await.unwrap();
    Notifier::new(&config, &pools).run_once().await.unwrap();
    let syncer = StockSyncer::new(&config, &pools, service);
    syncer.run_once().await.unwrap();
}

#[db_test]
async fn every_loop_recovers_from_a_clock_that_was_ahead(world: World) {
    let (database, api) = (world.database(), Scripted::<Api>::start());
    let [order_id] = exported(&world, ["Anna"]).await;
    support::checks::check(&world, &order_id, "INV/1", "30");
    poll::connect(&world, &api).send("05a").await;
    let db = &mut connect(database);
    syncs::enable(db, TENANT, CHANNEL, 0).unwrap();
    recipients::add(db, TENANT, Channel::Email, "ops@shop.example", None, false).unwrap();

    let postpone = |jump: i64| {
        for (table, column, wait) in SCHEDULES {
            let time = clock_plus(database, jump + wait);
            database.execute(&format!("UPDATE {table} SET {column} = {time}"));
        }
    };
    let times = || {
        SCHEDULES.map(|(table, column, _)| database.rows(&format!("SELECT {column} FROM {table}")))
    };

    postpone(0);
    let waiting = times();
    assert!(waiting.iter().all(|rows| rows.len() == 1), "{waiting:?}");
    run_every_loop(&world).await;
    assert_eq!(times(), waiting);

    postpone(365 * DAY);
    run_every_loop(&world).await;
    let in_two_days = clock_plus(database, 2 * DAY);
    for (table, column, _) in SCHEDULES {
        let still_waiting = format!("{table} WHERE {column} > {in_two_days}");
        assert_eq!(world.count(&still_waiting), 0, "{table}");
    }
}
