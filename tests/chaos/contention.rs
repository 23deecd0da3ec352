//! Contention scenarios: many requests on one key, conflicting payloads, opposite lock order and
//! client disconnects. Each returns the unexpected responses; the usual audit follows.

use std::io::Write;
use std::net::SocketAddr;
use std::sync::Mutex;
use std::thread;
use std::time::Duration;

use serde_json::{Value, json};

use crate::environment::Environment;
use crate::http;
use crate::progress::pause;
use crate::seeded;
use crate::shop::intent::Intent;
use crate::shop::{End, Response, Shop};

/// A client thread only sends and waits, so a small stack is enough.
const STACK: usize = 256 * 1024;

/// `percent` of `whole`, and at least two.
fn scaled(whole: usize, percent: usize) -> usize {
    (whole * percent / 100).max(2)
}

fn services(env: &Environment) -> Vec<SocketAddr> {
    env.services.iter().map(|service| service.address).collect()
}

/// Sends these intents concurrently, one thread each, and returns their results in order.
fn all_at_once(shop: &Shop, addresses: &[SocketAddr], intents: &[&Intent]) -> Vec<End> {
    let ends = Mutex::new(Vec::new());
    thread::scope(|scope| {
        for (number, intent) in intents.iter().enumerate() {
            let (ends, address) = (&ends, addresses[number % addresses.len()]);
            let client = move || {
                let end = shop.send_with_retries(intent, address, &format!("client-{number}"));
                ends.lock()
                    .expect("no client thread panics")
                    .push((number, end));
            };
            thread::Builder::new()
                .stack_size(STACK)
                .spawn_scoped(scope, client)
                .expect("a thread starts");
        }
    });
    let mut ends = ends.into_inner().expect("no client thread panics");
    ends.sort_unstable_by_key(|(number, _)| *number);
    ends.into_iter().map(|(_, end)| end).collect()
}

/// A thousand requests on one key, over all processes.
pub fn on_one_key(env: &Environment, shop: &Shop, percent: usize) -> Vec<String> {
    let intent = Intent::smallest("the-only-one");
    shop.journal.intend(&intent);
    let ends = all_at_once(shop, &services(env), &vec![&intent; scaled(1000, percent)]);
    let others = ends
        .iter()
        .filter(|end| !matches!(end, End::Completed(_)) || *end != &ends[0]);
    others
        .map(|end| format!("different responses for one key: {end:?}"))
        .collect()
}

/// 200 keys with 20 concurrent requests each, half of them with another payload. The payload that
/// loses gets a conflict.
pub fn with_two_bodies(env: &Environment, shop: &Shop, percent: usize) -> Vec<String> {
    let mut wrong = Vec::new();
    for number in 0..scaled(200, percent) {
        let one = Intent::smallest(&format!("contested-{number}"));
        let other = Intent {
            key: one.key.clone(),
            ..Intent::smallest(&format!("contested-{number}-other"))
        };
        shop.journal.intend(&one);
        shop.journal.intend(&other);
        let intents: Vec<&Intent> = (0..20)
            .map(|client| if client % 2 == 0 { &one } else { &other })
            .collect();
        let ends = all_at_once(shop, &services(env), &intents);
        let winner = usize::from(!matches!(ends[0], End::Completed(_)));
        let response = &ends[winner];
        let fits = |(client, end): (usize, &End)| {
            if client % 2 == winner {
                end == response
            } else {
                *end == End::Conflict
            }
        };
        if !matches!(response, End::Completed(_)) || !ends.iter().enumerate().all(fits) {
            wrong.push(format!("{}: {ends:?}", one.key));
        }
    }
    wrong
}

/// Commands on two orders and on two SKUs, by workers that take them in opposite order.
pub fn in_opposite_order(env: &Environment, shop: &Shop, percent: usize) -> Vec<String> {
    let addresses = services(env);
    for sku in ["left", "right"] {
        shop.execute(
            &Intent::stock(&format!("stock-{sku}"), sku, 1_000_000),
            addresses[0],
            "worker",
        );
    }
    let order =
        |name: &str| order_id(&shop.execute(&Intent::smallest(name), addresses[0], "worker"));
    let mut wrong = Vec::new();
    for round in 0..scaled(30, percent) {
        let orders = [
            order(&format!("first-{round}")),
            order(&format!("second-{round}")),
        ];
        thread::scope(|scope| {
            for worker in 0..8 {
                let (orders, address) = (&orders, addresses[worker % addresses.len()]);
                scope.spawn(move || opposite_commands(shop, address, round, worker, orders));
            }
        });
        let cancels =
            [0, 1].map(|one| Intent::cancel(&format!("cancel-{round}-{one}"), &orders[one]));
        for cancel in &cancels {
            shop.journal.intend(cancel);
        }
        let ends = all_at_once(shop, &addresses, &[&cancels[0], &cancels[1]]);
        wrong.extend(
            ends.iter()
                .filter(|end| !matches!(end, End::Completed(_)))
                .map(|end| format!("{end:?}")),
        );
    }
    let faults = shop.progress.counts().unavailable;
    if faults > 0 {
        wrong.push(format!(
            "{faults} responses were 5xx, for example from a deadlock"
        ));
    }
    wrong
}

fn opposite_commands(
    shop: &Shop,
    address: SocketAddr,
    round: usize,
    worker: usize,
    orders: &[String; 2],
) {
    let client = format!("worker-{worker}");
    let mut skus = ["left", "right"];
    let mut way = [0, 1];
    if worker % 2 == 1 {
        skus.reverse();
        way.reverse();
    }
    shop.execute(
        &Intent::reservation(&format!("reserve-{round}-{worker}"), skus),
        address,
        &client,
    );
    for one in way {
        let payment = Intent::payment(&format!("pay-{round}-{worker}-{one}"), &orders[one], "RUB");
        shop.execute(&payment, address, &client);
    }
}

fn order_id(end: &End) -> String {
    let End::Completed(Response { body, .. }) = end else {
        panic!("an order is made: {end:?}")
    };
    let made: Value = serde_json::from_str(body).unwrap_or(json!(null));
    made["orderId"]
        .as_str()
        .unwrap_or_else(|| panic!("an order has an id: {body}"))
        .to_owned()
}

/// A client that disconnects after each hundredth of its request, and at random times after the
/// whole request. Then it retries with the same key.
pub fn client_disconnects(env: &Environment, shop: &Shop, percent: usize) -> Vec<String> {
    let addresses = services(env);
    let parts = scaled(100, percent);
    let mut wrong = Vec::new();
    for point in 0..2 * parts {
        let intent = Intent::smallest(&format!("leaving-{point}"));
        shop.journal.intend(&intent);
        let request = shop.request(&intent);
        let address = addresses[point % addresses.len()];
        let mut stream = http::connect(address).expect("the service takes connections");
        let length = request.len() * point.min(parts) / parts;
        stream
            .write_all(&request[..length])
            .expect("the service reads");
        if point > parts {
            let mut rng = seeded::of(0, &["leaving", &point.to_string()]);
            pause(Duration::from_micros(rng.u64(0..15_000)));
        }
        drop(stream);
        let end = shop.send_with_retries(&intent, address, "leaving");
        if !matches!(end, End::Completed(_)) {
            wrong.push(format!("{}: {end:?}", intent.key));
        }
    }
    wrong
}
