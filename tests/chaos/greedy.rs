//! One greedy tenant talks to the service directly: lists and downloads that it never reads, empty
//! searches, large orders and sign-ins. Unauthenticated clients flood Swagger UI through the sample
//! nginx, as the threat model requires. Meanwhile another tenant sends orders, one at a time.
//!
//! Latency is judged only if `TEST_PROGRAM` names a release build, as in `make chaos`.

use std::collections::VecDeque;
use std::io::Write;
use std::net::{SocketAddr, TcpStream};
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;
use std::time::{Duration, Instant};
use std::{fs, iter};

use crate::environment::Environment;
use crate::http::{self, request};
use crate::progress::pause;
use crate::shop::intent::Intent;
use crate::shop::{End, Shop};
use support::nginx::Nginx;
use support::process::release_build;

/// The limit of the process's peak memory, in MB.
const MAX_MEMORY: u64 = 400;

/// The limit of the other tenant's p99 latency.
const MAX_P99: Duration = Duration::from_millis(1_500);

/// New large orders per thread; after that it replays them. Together they take a gigabyte of disk.
const LARGE_ORDERS: usize = 80;

/// The duration at full scale.
const SECONDS: usize = 60;

/// The connections of unauthenticated clients.
const ANONYMOUS_CLIENTS: usize = 2_000;

/// The threads of the greedy tenant, for each thing that it does.
const WORKERS: usize = 8;

/// Overloads the service while the shop sends orders. Returns the figures and the violations.
pub fn overload(env: &Environment, shop: &Shop, percent: usize) -> (String, Vec<String>) {
    let service = &env.services[0];
    let key = service.key(
        "greedy",
        "greedy",
        "orders:write,orders:read,operations:read",
    );
    let bearer = format!("Bearer {key}");
    let get = |path| request("GET", path, &[("Authorization", &bearer)], "");
    fill(service.address, &key);
    let signed_in = http::exchange(service.address, &sign_in(&key), Duration::from_secs(20))
        .expect("the desk responds");
    let cookie = signed_in
        .header("set-cookie")
        .expect("the key opens the desk");
    let (over, end) = (
        AtomicBool::new(false),
        Instant::now() + Duration::from_secs((SECONDS * percent / 100).max(5) as u64),
    );
    let nginx = Nginx::start(&[service.address]);
    let mut took = Vec::new();
    let mut wrong = Vec::new();
    thread::scope(|scope| {
        scope.spawn(|| flood_anonymously(nginx.address(), &over));
        for worker in 0..WORKERS {
            let asks = [
                get("/v1/orders?limit=100"),
                get("/v1/orders?status=rejected"),
                get("/v1/orders?q=nobody"),
                sign_in(&key),
                request("GET", "/desk/orders.csv", &[("Cookie", &cookie)], ""),
                get("/v1/operations?status=failed"),
            ];
            let (over, key) = (&over, &key);
            for ask in asks {
                scope.spawn(move || take(service.address, iter::repeat(ask), over));
            }
            let orders = (0..LARGE_ORDERS)
                .cycle()
                .map(move |number| large_order(key, &format!("greedy-{worker}-{number}")));
            scope.spawn(move || take(service.address, orders, over));
        }
        for number in 0.. {
            if Instant::now() >= end {
                break;
            }
            let begun = Instant::now();
            let ended = shop.execute(
                &Intent::smallest(&format!("beside-{number}")),
                service.address,
                "honest",
            );
            took.push(begun.elapsed());
            if !matches!(ended, End::Completed(_)) {
                wrong.push(format!("an order beside a greedy tenant: {ended:?}"));
            }
        }
        over.store(true, Ordering::SeqCst);
    });
    clear(env);
    took.sort_unstable();
    let late = took[took.len() * 99 / 100];
    if late > MAX_P99 && release_build().is_some() {
        wrong.push(format!(
            "orders beside a greedy tenant had a p99 of {late:.2?}"
        ));
    }
    let memory = memory(service.id());
    if memory > MAX_MEMORY {
        wrong.push(format!("the service took {memory} MB for a greedy tenant"));
    }
    (
        format!(
            "{} orders, p99 {late:.2?}, peak memory {memory} MB",
            took.len()
        ),
        wrong,
    )
}

/// Deletes the greedy tenant's rows, because the audit expects only the shop's.
fn clear(env: &Environment) {
    let database = env.database();
    database.execute("UPDATE api_keys SET revoked_at = created_at WHERE tenant_id = 'greedy'");
    // The key cache expires after a second, and the requests in flight end well within the rest.
    pause(Duration::from_secs(8));
    for table in [
        "order_names",
        "order_lines",
        "outbox",
        "operations",
        "claims",
        "orders",
    ] {
        database.execute(&format!("DELETE FROM {table} WHERE tenant_id = 'greedy'"));
    }
}

/// Some large orders, so that a list of them is large.
fn fill(address: SocketAddr, key: &str) {
    for number in 0..20 {
        let made = http::exchange(
            address,
            &large_order(key, &format!("large-{number}")),
            Duration::from_secs(20),
        );
        assert!(
            made.is_some_and(|response| response.status() == 201),
            "a large order is taken"
        );
    }
}

fn large_order(key: &str, name: &str) -> Vec<u8> {
    let discount = format!(r#"{{"code":"{}"}}"#, "€".repeat(255));
    let discounts = vec![discount; 1_000].join(",");
    let order = format!(
        r#"{{"customerId":"c","currency":"EUR","items":[{{"sku":"A","qty":1}}],"discounts":[{discounts}]}}"#
    );
    request(
        "POST",
        "/v1/orders",
        &[
            ("Authorization", &format!("Bearer {key}")),
            ("Idempotency-Key", name),
        ],
        &order,
    )
}

fn sign_in(key: &str) -> Vec<u8> {
    let form = format!("key={key}&back=/desk");
    format!(
        "POST /desk/sign-in HTTP/1.1\r\nHost: localhost\r\nOrigin: http://localhost\r\nConnection: close\r\n\
         Content-Type: application/x-www-form-urlencoded\r\nContent-Length: {}\r\n\r\n{form}",
        form.len()
    )
    .into_bytes()
}

/// Sends each request twice: once without reading the response, leaving the connection open.
fn take(address: SocketAddr, asks: impl Iterator<Item = Vec<u8>>, over: &AtomicBool) {
    let mut silent: Vec<TcpStream> = Vec::new();
    for ask in asks.take_while(|_| !over.load(Ordering::SeqCst)) {
        if let Some(mut stream) = http::connect(address)
            && stream.write_all(&ask).is_ok()
        {
            silent.push(stream);
        }
        http::exchange(address, &ask, Duration::from_secs(2));
        if silent.len() > 16 {
            silent.clear();
        }
    }
}

/// Requests the Swagger UI script on many connections, and reads nothing. nginx closes such a
/// connection after 30 s, so each is replaced before that.
fn flood_anonymously(address: SocketAddr, over: &AtomicBool) {
    let ask = request("GET", "/docs/swagger-ui-bundle.js", &[], "");
    let mut silent: VecDeque<(TcpStream, Instant)> = VecDeque::new();
    while !over.load(Ordering::SeqCst) {
        silent.pop_front_if(|(_, since)| since.elapsed() > Duration::from_secs(25));
        if silent.len() == ANONYMOUS_CLIENTS {
            pause(Duration::from_millis(100));
            continue;
        }
        if let Some(mut stream) = http::connect(address)
            && stream.write_all(&ask).is_ok()
        {
            silent.push_back((stream, Instant::now()));
        }
    }
}

/// The peak memory of a process, in MB.
fn memory(process: u32) -> u64 {
    let status = fs::read_to_string(format!("/proc/{process}/status")).unwrap_or_default();
    let line = status.lines().find_map(|line| line.strip_prefix("VmHWM:"));
    line.and_then(|line| line.trim().strip_suffix(" kB")?.parse::<u64>().ok())
        .expect("Linux tells it")
        * 1024
        / 1_000_000
}
