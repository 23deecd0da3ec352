//! The audit after every run: the shop's journal, the database and the ERP must agree.

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::thread;
use std::time::{Duration, Instant};

use serde_json::Value;

use crate::environment::{Environment, TENANT};
use crate::http;
use crate::progress::poll_until;
use crate::shop::journal::{self, Entry};
use crate::shop::{Shop, TIMEOUT, stored_response};

mod edits;
mod rows;

/// How long the service may take to recover, and to deliver everything to the ERP.
const LIMIT: Duration = Duration::from_secs(90);
/// How long one replay from a healthy service may take, on a busy machine.
const REPLAY_LIMIT: Duration = Duration::from_secs(15);
/// The number of threads that request replays.
const REPLAY_THREADS: usize = 8;

/// The result of an audit.
#[derive(Debug, Default)]
pub struct Findings {
    /// Intents in the journal.
    pub intents: u64,
    /// Stored responses that the audit requested again and got replayed.
    pub replays: u64,
    /// Shipments that the shop has to show.
    pub shipments: u64,
    /// Refunds that the ERP has to show.
    pub refunds: u64,
    /// Orders that were reduced, refunded, cancelled and reopened in their shop.
    pub edited: u64,
    /// Extra orders, refunds and messages (in the database or the ERP) and shipments (at the shop).
    pub duplicates: u64,
    /// Intents without a response, and responses whose effect is missing in the database or the
    /// ERP.
    pub lost: u64,
    /// The time from the last response to the shop until the outbox was empty.
    pub caught_up: Duration,
    /// A description of every violation.
    pub wrong: Vec<String>,
}

impl Findings {
    fn wrong(&mut self, what: impl Into<String>) {
        self.wrong.push(what.into());
    }

    /// Reports duplicated or lost effects.
    fn expect_count(&mut self, what: &str, found: usize, wanted: usize) {
        if found != wanted {
            self.duplicates += found.saturating_sub(wanted) as u64;
            self.lost += wanted.saturating_sub(found) as u64;
            self.wrong(format!("{what}: {found}, not {wanted}"));
        }
    }

    /// Reports a violation unless the count is zero.
    fn none(&mut self, what: &str, found: i64) {
        if found != 0 {
            self.wrong(format!("{found} {what}"));
        }
    }
}

/// Audits a run that has ended.
pub fn audit(env: &mut Environment, shop: &Shop) -> Findings {
    let mut findings = Findings::default();
    service_is_healthy(env, shop, &mut findings);
    the_erp_has_caught_up(env, &mut findings);
    let entries = journal::read(shop.journal.path());
    findings.intents = entries.len() as u64;
    let completed = every_intent_has_one_response(&entries, &mut findings);
    let database = env.database();
    rows::claims_are_the_intents(&database, &completed, &mut findings);
    rows::orders_are_the_intents(&database, &completed, &mut findings);
    rows::no_partial_effects(&database, &completed, &mut findings);
    the_erp_has_each_order_once(env, &mut findings);
    the_erp_has_each_refund_once(env, &mut findings);
    edits::each_step_has_one_effect(env, &mut findings);
    the_shop_has_each_shipment_once(env, &completed, &mut findings);
    responses_are_replayed(env, shop, &completed, &mut findings);
    rows::no_transaction_is_open(&database, &mut findings);
    findings
}

/// Every process still runs, and is ready.
fn service_is_healthy(env: &mut Environment, shop: &Shop, findings: &mut Findings) {
    for service in env.services.iter_mut().chain(&mut env.relay) {
        if !service.runs() {
            findings.wrong(format!("a process has ended by itself: {}", service.log()));
        }
    }
    for address in env.addresses() {
        let is_ready = || {
            shop.get(address, "/readyz")
                .is_some_and(|response| response.status() == 200)
        };
        if !poll_until(LIMIT, is_ready) {
            findings.wrong(format!("{address} is not ready after {LIMIT:?}"));
        }
    }
}

fn the_erp_has_caught_up(env: &Environment, findings: &mut Findings) {
    let database = env.database();
    let begun = Instant::now();
    let under_way = || rows::count(&database, "outbox WHERE state IN ('waiting', 'leased')");
    if !poll_until(LIMIT, || under_way() == 0) {
        findings.wrong(format!(
            "{} messages are still under way after {LIMIT:?}",
            under_way()
        ));
    }
    findings.caught_up = begun.elapsed();
}

/// Every intent has a response, the same for all attempts. Of two payloads under one key, exactly
/// one has it.
fn every_intent_has_one_response<'a>(
    entries: &'a [Entry],
    findings: &mut Findings,
) -> Vec<&'a Entry> {
    let mut by_key: BTreeMap<(&str, &str), Vec<&Entry>> = BTreeMap::new();
    for entry in entries {
        by_key
            .entry((&entry.command, &entry.key))
            .or_default()
            .push(entry);
        for unexpected in &entry.unexpected {
            findings.wrong(format!("{}: {unexpected}", entry.key));
        }
        if entry
            .responses
            .iter()
            .any(|response| *response != entry.responses[0])
        {
            findings.wrong(format!(
                "{}: its responses differ: {:?}",
                entry.key, entry.responses
            ));
        }
    }
    let mut completed = Vec::new();
    for ((_, key), entries) in by_key {
        let with_response: Vec<&Entry> = entries
            .into_iter()
            .filter(|entry| !entry.responses.is_empty())
            .collect();
        match with_response.as_slice() {
            [one] if one.conflicts == 0 => completed.push(*one),
            [] => {
                findings.lost += 1;
                findings.wrong(format!("{key}: no response"));
            }
            _ => findings.wrong(format!(
                "{key}: more than one payload has a response, or both a response and a conflict"
            )),
        }
    }
    completed
}

/// Resends every request. Any process must replay the response byte for byte.
fn responses_are_replayed(
    env: &Environment,
    shop: &Shop,
    completed: &[&Entry],
    findings: &mut Findings,
) {
    let addresses = env.addresses();
    let ask = |(number, entry): (usize, &&Entry)| {
        let request = shop.request_again(entry);
        let mut last = None;
        // A process that has just recovered may have a broken pooled connection, and return 503
        // once.
        let found = poll_until(REPLAY_LIMIT, || {
            last = http::exchange(addresses[number % addresses.len()], &request, TIMEOUT);
            last.as_ref()
                .is_some_and(|response| response.header("idempotent-replayed").is_some())
        });
        if !found {
            return Err(format!("{}: no replay", entry.key));
        }

        let response = last.expect("a replay was found");
        let replayed = response.header("idempotent-replayed");
        if replayed.as_deref() == Some("true") && stored_response(&response) == entry.responses[0] {
            return Ok(());
        }
        Err(format!(
            "{}: not replayed as it was: {}{}",
            entry.key,
            response.head(),
            response.body()
        ))
    };
    let completed: Vec<(usize, &&Entry)> = completed.iter().enumerate().collect();
    let share = completed.len().div_ceil(REPLAY_THREADS).max(1);
    let results: Vec<Result<(), String>> = thread::scope(|scope| {
        let threads: Vec<_> = completed
            .chunks(share)
            .map(|chunk| scope.spawn(move || chunk.iter().map(|one| ask(*one)).collect::<Vec<_>>()))
            .collect();
        threads
            .into_iter()
            .flat_map(|worker| worker.join().expect("a replay thread does not panic"))
            .collect()
    });
    for result in results {
        match result {
            Ok(()) => findings.replays += 1,
            Err(what) => findings.wrong(what),
        }
    }
}

/// The ERP has each order exactly once, unless it was withdrawn before delivery.
fn the_erp_has_each_order_once(env: &Environment, findings: &mut Findings) {
    let mut made = env.erp.orders();
    let orders = env.database().rows(&format!(
        "SELECT o.reference AS reference, o.status AS status, m.state AS state FROM orders o \
         JOIN outbox m ON m.tenant_id = o.tenant_id AND m.order_id = o.order_id AND m.kind = 'order.created' \
         WHERE o.tenant_id = '{TENANT}'"
    ));
    for order in orders {
        let reference = text(&order, "reference");
        let documents = made.remove(reference).unwrap_or(0);
        let wanted = match (text(&order, "state"), text(&order, "status")) {
            ("delivered", "confirmed" | "cancelled") => 1,
            ("withdrawn", "cancelled") => 0,
            (state, status) => {
                findings.wrong(format!(
                    "{reference}: the order is {status}, its message {state}"
                ));
                continue;
            }
        };
        if documents != wanted {
            findings.duplicates += u64::from(documents.saturating_sub(wanted));
            findings.lost += u64::from(wanted.saturating_sub(documents));
            findings.wrong(format!(
                "{reference}: the ERP has {documents} of it, not {wanted}"
            ));
        }
    }
    for reference in made.keys() {
        findings.duplicates += 1;
        findings.wrong(format!(
            "{reference}: the ERP has it, and the service has not"
        ));
    }
}

/// The ERP has as many refunds of each order as the database.
fn the_erp_has_each_refund_once(env: &Environment, findings: &mut Findings) {
    let stored = env.database().rows(&format!(
        "SELECT o.reference AS reference FROM refunds r \
         JOIN orders o ON o.tenant_id = r.tenant_id AND o.order_id = r.order_id WHERE r.tenant_id = '{TENANT}'"
    ));
    findings.refunds = stored.len() as u64;
    let stored = by(&stored, "reference");
    let booked = env.erp.refunds();
    let references: BTreeSet<&str> = booked
        .iter()
        .map(String::as_str)
        .chain(stored.keys().copied())
        .collect();
    for reference in references {
        let found = booked.iter().filter(|other| *other == reference).count();
        let wanted = stored.get(reference).map_or(0, Vec::len);
        findings.expect_count(&format!("{reference}: refunds in the ERP"), found, wanted);
    }
}

/// The shop shows each shipment of the journal exactly once, and no other.
fn the_shop_has_each_shipment_once(
    env: &Environment,
    completed: &[&Entry],
    findings: &mut Findings,
) {
    let mut shown = env.erp.parcels();
    for entry in completed
        .iter()
        .filter(|entry| entry.command == "shipments.create")
    {
        findings.shipments += 1;
        if let Some(place) = shown.iter().position(|name| *name == entry.key) {
            shown.swap_remove(place);
        } else {
            findings.lost += 1;
            findings.wrong(format!("{}: the shop lacks this shipment", entry.key));
        }
    }
    for name in shown {
        findings.duplicates += 1;
        findings.wrong(format!("{name}: the shop has a shipment too many"));
    }
}

fn text<'a>(row: &'a Value, name: &str) -> &'a str {
    row[name].as_str().unwrap_or_default()
}

/// Rows by the value of one column.
fn by<'a>(rows: &'a [Value], name: &str) -> HashMap<&'a str, Vec<&'a Value>> {
    let mut sorted: HashMap<&str, Vec<&Value>> = HashMap::new();
    for row in rows {
        sorted.entry(text(row, name)).or_default().push(row);
    }
    sorted
}
