//! The commands and keys that the recorded webhooks produce. `golden.txt` never changes: a
//! difference means that a retry across an upgrade would not find its earlier effect.

use std::collections::HashSet;
use std::fmt::Write;

use regex::Regex;

use support::db_test;
use support::woocommerce::{Capture, Woo, inbox, work};
use support::world::World;

const GOLDEN: &str = include_str!("golden.txt");

/// The fingerprint shows the body of a new order. Other bodies hold its random id.
const COMMANDS: &str = "SELECT command, idempotency_key, response_status, \
    CASE WHEN command = 'orders.create' THEN ( \
        SELECT fingerprint FROM claims WHERE tenant_id = 'acme' AND operation_id = operations.operation_id \
    ) ELSE ( \
        SELECT document FROM payments WHERE tenant_id = 'acme' AND operation_id = operations.operation_id \
        UNION ALL SELECT document FROM refunds WHERE tenant_id = 'acme' AND operation_id = operations.operation_id \
    ) END AS body FROM operations WHERE tenant_id = 'acme' ORDER BY idempotency_key";

/// Sends the captures that a section of the file names, and compares what each leads to.
async fn replay(world: &World, title: &str) {
    let expected = GOLDEN
        .split("# ")
        .find_map(|section| section.strip_prefix(title)?.strip_prefix('\n'));
    let expected = expected.expect("the file has this section");
    // The recorded transfer is on hold, and was imported without a wait for its payment.
    let settings = r#"{"since":"2026-12-17","shipUnpaid":["bacs"]}"#;
    let (shop, inbox) = (Woo::with_settings(world, settings), inbox(world, &[]));
    let order_id = Regex::new("ord_[0-9a-f]+").expect("the pattern is valid");
    let (mut actual, mut seen) = (String::new(), HashSet::new());
    for name in expected.lines().filter(|line| !line.starts_with(' ')) {
        let capture = Capture::read(name);
        shop.try_send(&Capture::signed_bytes(
            capture.topic(),
            capture.body.clone(),
        ))
        .await
        .expect(200);
        work(world, &inbox).await;
        writeln!(actual, "{name}").expect("a string grows");
        for row in world
            .rows(COMMANDS)
            .iter()
            .filter(|row| seen.insert(row["idempotency_key"].to_string()))
        {
            let [command, key, body] =
                ["command", "idempotency_key", "body"].map(|name| row[name].as_str().unwrap_or(""));
            let line = format!(
                "  {command} {key} {} {}",
                row["response_status"],
                order_id.replace_all(body, "ord_…")
            );
            writeln!(actual, "{}", line.trim_end()).expect("a string grows");
        }
    }
    assert_eq!(actual, expected);
}

#[db_test(either)]
async fn in_order(world: World) {
    replay(&world, "in order").await;
}

#[db_test(either)]
async fn reversed(world: World) {
    replay(&world, "reversed").await;
}

#[db_test(either)]
async fn every_webhook_twice(world: World) {
    replay(&world, "every webhook twice").await;
}
