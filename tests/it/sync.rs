//! Shops that send their orders by themselves, with what a real WooCommerce sent.

mod any_order;
mod backlog;
mod catch_up;
mod docs;
mod erp;
mod failed;
mod first_day;
mod in_part;
mod late;
mod life;
mod mapping;
mod money;
mod one_line;
mod outage;
mod people;
mod refunds;
mod trash;
mod way_in;

use serde_json::{Value, json};

use crate::harness::world::World;
use crate::retention::plans::statements_of;

/// The shop's id, the state and the paid amount of every order.
fn orders(world: &World) -> Vec<Value> {
    let rows = world.rows("SELECT external_order_id, status, paid_amount FROM orders ORDER BY external_order_id");
    let row = |row: Value| json!([row["external_order_id"], row["status"], row["paid_amount"]]);
    rows.into_iter().map(row).collect()
}

/// Why something waits for a person, in the order of the reasons.
fn reasons(world: &World) -> Vec<String> {
    let rows = world.rows("SELECT reason FROM deliveries WHERE state = 'stuck' ORDER BY reason");
    rows.iter().map(|row| row["reason"].as_str().expect("whatever waits says why").to_owned()).collect()
}

/// The value of a metric.
fn figure(world: &World, name: &str) -> Option<i64> {
    let mut readings = Vec::new();
    statements_of(world.database(), |db| {
        readings = order_service::collector::read(db).expect("the figures can be read");
    });
    readings.iter().find(|reading| reading.figure.name == name).map(|reading| reading.value)
}
