//! Compares the database with the journal: every acknowledged effect exists, and no other does.

use std::collections::HashMap;
use std::time::Duration;

use serde_json::Value;

use super::{Findings, by, text};
use crate::edits;
use crate::progress::poll_until;
use crate::shop::journal::Entry;
use support::database::{Database, Dialect};

/// A transaction that is open for longer is stuck.
const LIMIT: Duration = Duration::from_secs(20);

/// Partial effects that must not exist: a description, and the `FROM` clause that finds them.
const PARTIAL_EFFECTS: [(&str, &str); 11] = [
    (
        "orders without the operation that made them",
        "orders o WHERE NOT EXISTS (SELECT 1 FROM operations p WHERE p.tenant_id = o.tenant_id AND p.operation_id = o.operation_id)",
    ),
    (
        "orders without exactly one order.created message",
        "orders o WHERE (SELECT count(*) FROM outbox m WHERE m.tenant_id = o.tenant_id AND m.order_id = o.order_id \
         AND m.kind = 'order.created') <> 1",
    ),
    (
        "orders without lines",
        "orders o WHERE NOT EXISTS (SELECT 1 FROM order_lines l WHERE l.tenant_id = o.tenant_id AND l.order_id = o.order_id)",
    ),
    (
        "messages without an operation",
        "outbox m WHERE NOT EXISTS (SELECT 1 FROM operations p WHERE p.tenant_id = m.tenant_id AND p.operation_id = m.operation_id)",
    ),
    (
        "messages without an order",
        "outbox m WHERE NOT EXISTS (SELECT 1 FROM orders o WHERE o.tenant_id = m.tenant_id AND o.order_id = m.order_id)",
    ),
    (
        "claims without a result",
        "claims c WHERE NOT EXISTS (SELECT 1 FROM operations p WHERE p.tenant_id = c.tenant_id AND p.operation_id = c.operation_id)",
    ),
    (
        "results without a claim",
        "operations p WHERE NOT EXISTS (SELECT 1 FROM claims c WHERE c.tenant_id = p.tenant_id AND c.operation_id = p.operation_id)",
    ),
    (
        "results that say an order was made which is not there",
        "operations p WHERE p.command = 'orders.create' AND p.response_status = 201 AND NOT EXISTS \
         (SELECT 1 FROM orders o WHERE o.tenant_id = p.tenant_id AND o.order_id = p.order_id)",
    ),
    (
        "payments without the operation that made them",
        "payments y WHERE NOT EXISTS (SELECT 1 FROM operations p WHERE p.tenant_id = y.tenant_id AND p.operation_id = y.operation_id)",
    ),
    (
        "attempts of a relay without an end",
        "attempts WHERE outcome IS NULL",
    ),
    (
        "messages that are dead letters or were rejected",
        "outbox WHERE state NOT IN ('delivered', 'withdrawn')",
    ),
];

/// The condition for rows that the journal must explain. Webhooks are not in it.
fn journalled() -> String {
    format!("tenant_id <> '{}'", edits::TENANT)
}

/// Counts the rows of a `FROM` clause.
pub fn count(database: &Database, from: &str) -> i64 {
    database.rows(&format!("SELECT count(*) AS found FROM {from}"))[0]["found"]
        .as_i64()
        .unwrap_or(-1)
}

/// Each intent has a claim whose stored response is the one received, and there is no other claim.
pub fn claims_are_the_intents(database: &Database, completed: &[&Entry], findings: &mut Findings) {
    let rows = database.rows(&format!(
        "SELECT c.command AS command, c.idempotency_key AS name, p.response_status AS status, p.response_body AS body, \
         p.response_location AS location FROM claims c LEFT JOIN operations p \
         ON p.tenant_id = c.tenant_id AND p.operation_id = c.operation_id WHERE c.{}",
        journalled()
    ));
    let mut claims: HashMap<(&str, &str), &Value> = rows
        .iter()
        .map(|row| ((text(row, "command"), text(row, "name")), row))
        .collect();
    for entry in completed {
        let response = &entry.responses[0];
        let Some(row) = claims.remove(&(entry.command.as_str(), entry.key.as_str())) else {
            findings.lost += 1;
            findings.wrong(format!("{}: a response without a claim", entry.key));
            continue;
        };
        let is_stored = row["status"] == u64::from(response.status)
            && row["body"].as_str() == Some(&response.body)
            && row["location"].as_str() == response.location.as_deref();
        if !is_stored {
            findings.wrong(format!(
                "{}: stored is {row}, the response was {response:?}",
                entry.key
            ));
        }
    }
    for (_, key) in claims.keys() {
        findings.wrong(format!("{key}: a claim without an acknowledged intent"));
    }
}

/// Each intent that got 201 has exactly one order, marked with its key. No other order exists.
pub fn orders_are_the_intents(database: &Database, completed: &[&Entry], findings: &mut Findings) {
    let mut rows = database.rows(&format!(
        "SELECT order_id, document, status FROM orders WHERE {}",
        journalled()
    ));
    for row in &mut rows {
        let document: Value = serde_json::from_str(text(row, "document")).unwrap_or_default();
        row["mark"] = document["externalOrderNumber"].clone();
    }
    let mut orders = by(&rows, "mark");
    for entry in completed
        .iter()
        .filter(|entry| entry.command == "orders.create")
    {
        let sent: Value = serde_json::from_str(&entry.body).expect("a body is JSON");
        let told: Value =
            serde_json::from_str(&entry.responses[0].body).expect("a response is JSON");
        let made = orders
            .remove(text(&sent, "externalOrderNumber"))
            .unwrap_or_default();
        let wanted = usize::from(entry.responses[0].status == 201);
        if made.len() != wanted {
            findings.duplicates += made.len().saturating_sub(wanted) as u64;
            findings.lost += wanted.saturating_sub(made.len()) as u64;
            findings.wrong(format!(
                "{}: {} orders, not {wanted}",
                entry.key,
                made.len()
            ));
        }
        if made.iter().any(|row| row["order_id"] != told["orderId"]) {
            findings.wrong(format!(
                "{}: the response names another order: {told}",
                entry.key
            ));
        }
    }
    for (mark, rows) in orders {
        findings.duplicates += rows.len() as u64;
        findings.wrong(format!("{mark}: an order without an acknowledged intent"));
    }
}

/// Every effect has its result and its message, and every result its effect.
pub fn no_partial_effects(database: &Database, completed: &[&Entry], findings: &mut Findings) {
    for (what, from) in PARTIAL_EFFECTS {
        findings.none(what, count(database, from));
    }
    for (command, table) in [
        ("payments.create", "payments"),
        ("refunds.create", "refunds"),
        ("reservations.create", "reservations"),
    ] {
        let made = completed
            .iter()
            .filter(|entry| entry.command == command && entry.responses[0].status == 201)
            .count();
        let there = count(database, &format!("{table} WHERE {}", journalled()));
        if i64::try_from(made).is_ok_and(|made| made != there) {
            findings.wrong(format!(
                "{there} rows of {table}, and {made} responses with 201"
            ));
        }
    }
}

/// No connection is left in a transaction, and SQLite's write lock is free.
pub fn no_transaction_is_open(database: &Database, findings: &mut Findings) {
    match database.dialect() {
        Dialect::Sqlite => database.execute("BEGIN IMMEDIATE; ROLLBACK"),
        Dialect::Postgres => {
            let open = || {
                database.rows(
                    "SELECT pid, state, query FROM pg_stat_activity WHERE datname = current_database() \
                     AND (state LIKE 'idle in transaction%' OR xact_start < now() - interval '10 s')",
                )
            };
            if !poll_until(LIMIT, || open().is_empty()) {
                findings.wrong(format!(
                    "connections stand inside a transaction: {:?}",
                    open()
                ));
            }
        }
    }
}
