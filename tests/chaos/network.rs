//! Seeded network faults between the shop and the service, and between the service and the ERP.

use std::collections::HashMap;
use std::net::SocketAddr;

use serde_json::Value;
use support::http1::Message;
use support::lossy_proxy::{LossyProxy, NetworkFault};

use crate::seeded;

/// Every fault that a client with retries must survive.
pub const ALL: &[NetworkFault] = &[
    NetworkFault::RequestTruncated,
    NetworkFault::Disconnected,
    NetworkFault::ResponseLost,
    NetworkFault::ResponseTruncated,
    NetworkFault::ResponseLate,
    NetworkFault::Duplicated,
];

/// The share of requests that get a fault.
const PERCENT: u32 = 40;
/// Later attempts with a key always pass, so that every intent can finish.
const FAULTY_ATTEMPTS: u32 = 5;

/// Starts a proxy whose fault for a request depends only on the seed, `name`, the idempotency key
/// and the number of the attempt, not on thread scheduling.
pub fn proxy(
    seed: u64,
    name: &'static str,
    servers: Vec<SocketAddr>,
    faults: &'static [NetworkFault],
) -> LossyProxy {
    let proxy = LossyProxy::round_robin(servers);
    let mut attempts: HashMap<String, u32> = HashMap::new();
    proxy.set_policy(move |request| {
        let key = request
            .header("idempotency-key")
            .unwrap_or_else(|| request.word(1));
        let attempt = attempts.entry(key.clone()).or_default();
        *attempt += 1;
        let mut rng = seeded::of(seed, &[name, &key, &attempt.to_string()]);

        // A short run has few amendments and reopenings, so chance alone could spare them all.
        let is_chosen = rng.u32(0..100) < PERCENT || (*attempt == 1 && amends_or_reopens(request));
        let is_faulty = !faults.is_empty() && *attempt <= FAULTY_ATTEMPTS && is_chosen;
        is_faulty.then(|| (faults[rng.usize(0..faults.len())], rng))
    });
    proxy
}

/// Whether a request is the service's message about an amendment or a reopening.
fn amends_or_reopens(request: &Message) -> bool {
    let body: Value = serde_json::from_slice(request.body_bytes()).unwrap_or_default();
    body["type"] == "order.amended" || body["type"] == "order.reopened"
}
