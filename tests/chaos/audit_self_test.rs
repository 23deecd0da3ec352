//! Tests the audit: corrupts the rows, the ERP's documents and the journal of a good run, and
//! expects each corruption to be reported.

use std::fs;
use std::sync::Arc;
use std::time::Duration;

use serde_json::Value;
use support::database::Database;

use crate::audit::audit;
use crate::environment::{CHANNEL, Environment};
use crate::erp::Promise;
use crate::http;
use crate::progress::{Progress, poll_until};
use crate::run::{Outcome, faults_that_never_happened};
use crate::scenarios::{BASELINE, SCENARIOS};
use crate::shop::Shop;
use crate::shop::intent::Intent;
use crate::shop::journal::Journal;

/// Enough for one order of each kind.
const FAMILIES: usize = 12;
/// How long the inbox may take for one event, on a busy machine.
const INBOX_LIMIT: Duration = Duration::from_secs(90);

/// A corruption, its undo, and the finding that it must cause.
struct Corruption {
    statement: &'static str,
    undo: &'static str,
    said: &'static str,
}

const ROWS: &[Corruption] = &[
    Corruption {
        statement: "INSERT INTO orders (tenant_id, order_id, client_id, operation_id, channel, currency, status, reference, \
            paid_amount, document, version, created_at, updated_at) \
            SELECT tenant_id, 'ord_twice', client_id, operation_id, channel, currency, status, reference, \
            paid_amount, document, version, created_at, updated_at FROM orders ORDER BY order_id LIMIT 1",
        undo: "DELETE FROM orders WHERE order_id = 'ord_twice'",
        said: "2 orders, not 1",
    },
    Corruption {
        statement: "UPDATE orders SET document = replace(document, 'intent-', 'corrupt-') \
            WHERE order_id = (SELECT min(order_id) FROM orders)",
        undo: "UPDATE orders SET document = replace(document, 'corrupt-', 'intent-')",
        said: "0 orders, not 1",
    },
    Corruption {
        statement: "UPDATE outbox SET kind = 'order.replaced' WHERE kind = 'order.created' \
            AND order_id = (SELECT min(order_id) FROM orders)",
        undo: "UPDATE outbox SET kind = 'order.created' WHERE kind = 'order.replaced'",
        said: "orders without exactly one order.created message",
    },
    Corruption {
        statement: "UPDATE outbox SET operation_id = 'x' || operation_id WHERE order_id = (SELECT min(order_id) FROM orders)",
        undo: "UPDATE outbox SET operation_id = substr(operation_id, 2) WHERE operation_id LIKE 'xop%'",
        said: "messages without an operation",
    },
    Corruption {
        statement: "UPDATE operations SET response_body = response_body || ' ' WHERE command = 'orders.create'",
        undo: "UPDATE operations SET response_body = trim(response_body)",
        said: "not replayed as it was",
    },
    Corruption {
        statement: "INSERT INTO claims SELECT tenant_id, client_id, command, 'nobody', fingerprint, 'op_nobody', created_at \
            FROM claims LIMIT 1",
        undo: "DELETE FROM claims WHERE idempotency_key = 'nobody'",
        said: "claims without a result",
    },
    Corruption {
        statement: "UPDATE outbox SET state = 'dead_letter' WHERE kind = 'order.created'",
        undo: "UPDATE outbox SET state = 'delivered' WHERE state = 'dead_letter'",
        said: "messages that are dead letters",
    },
];

/// These need a refund through the API, and an edited order.
const AFTER_THE_SALE: &[Corruption] = &[
    Corruption {
        statement: "INSERT INTO refunds (tenant_id, refund_id, order_id, client_id, operation_id, document, created_at) \
            SELECT tenant_id, 'ref_twice', order_id, client_id, operation_id, document, created_at FROM refunds",
        undo: "DELETE FROM refunds WHERE refund_id = 'ref_twice'",
        said: "2 rows of refunds, and 1 responses",
    },
    Corruption {
        statement: r#"UPDATE refunds SET split = replace(split, '"repaid":"10"', '"repaid":"1"')"#,
        undo: r#"UPDATE refunds SET split = replace(split, '"repaid":"1"', '"repaid":"10"')"#,
        said: r#"credited is "14", not "5""#,
    },
    Corruption {
        statement: "UPDATE outbox SET kind = 'order.amended' WHERE kind = 'order.reopened'",
        undo: "UPDATE outbox SET kind = 'order.reopened' WHERE payload LIKE '%order.reopened%'",
        said: "order.amended messages: 2, not 1",
    },
    Corruption {
        statement: "UPDATE outbox SET state = 'withdrawn' WHERE kind = 'order.reopened'",
        undo: "UPDATE outbox SET state = 'delivered' WHERE kind = 'order.reopened'",
        said: "order.reopened messages: 0, not 1",
    },
];

/// These change the sale of an edited order, in the database of its ERP.
const EDITED_SALE: &[Corruption] = &[
    // The amendment is lost.
    Corruption {
        statement: "UPDATE lines SET qty = '3'",
        undo: "UPDATE lines SET qty = '2'",
        said: r#"mugs is "3", not "2""#,
    },
    // The reopening is lost.
    Corruption {
        statement: "UPDATE sales SET cancelled_by = 'service'",
        undo: "UPDATE sales SET cancelled_by = NULL",
        said: r#"cancelled_by is "service", not null"#,
    },
    // The refund is booked twice.
    Corruption {
        statement: "INSERT INTO money SELECT sale, kind, NULL, amount, date FROM money WHERE kind = 'refund'",
        undo: "DELETE FROM money WHERE reference IS NULL",
        said: r#"refunded is "15,15", not "15""#,
    },
];

const OPEN_ISSUE: &str = "an edited order has an open issue";

/// These need the issue that the late copy of a cancellation raises, and turn it into another one.
const OTHER_ISSUES: &[Corruption] = &[
    // Another code.
    Corruption {
        statement: "UPDATE issues SET code = 'unknown_status' WHERE code = 'stale_snapshot'",
        undo: "UPDATE issues SET code = 'stale_snapshot' WHERE code = 'unknown_status'",
        said: OPEN_ISSUE,
    },
    // The newest snapshot lacks a refund.
    Corruption {
        statement: "UPDATE issues SET params = replace(params, 'a cancellation', 'a refund')",
        undo: "UPDATE issues SET params = replace(params, 'a refund', 'a cancellation')",
        said: OPEN_ISSUE,
    },
    // The shop has sent no cancellation with the issue's date.
    Corruption {
        statement: "UPDATE issues SET subject = '19' || substr(subject, 3)",
        undo: "UPDATE issues SET subject = '20' || substr(subject, 3)",
        said: OPEN_ISSUE,
    },
    // The cancellation has arrived only once.
    Corruption {
        statement: "UPDATE inbox_events SET external_order_id = 'another' \
            WHERE event_id = (SELECT max(event_id) FROM inbox_events WHERE source = 'webhook')",
        undo: "UPDATE inbox_events SET external_order_id = '1' WHERE external_order_id = 'another'",
        said: OPEN_ISSUE,
    },
];

/// Panics if the audit reports a good run, or misses a corruption.
pub fn audit_detects_corruption(seed: u64) {
    let mut env = Environment::set(&BASELINE, &BASELINE.topologies[0], seed, Promise::Resend);
    let progress = Arc::new(Progress::default());
    let shop = Shop::new(Journal::begin(env.home()), progress, seed, &env.api_key);
    // No cancellations: the statements expect every order to be delivered.
    for number in 0..FAMILIES {
        shop.execute(
            &Intent::smallest(&format!("intent-{number}")),
            env.front.address(),
            "worker",
        );
    }
    let said = |env: &mut Environment| audit(env, &shop).wrong.join("\n");
    assert_eq!(said(&mut env), "", "a good run is good");
    audit_detects_each(ROWS, &env.database(), &mut env, &shop);
    let file = env.erp.file().to_owned();
    let documents = fs::read_to_string(&file).expect("the ERP has its file");
    let (first, others) = documents.split_once('\n').expect("the ERP has an order");
    for (corrupted, wanted) in [
        (
            format!("{documents}{first}\n"),
            "the ERP has 2 of it, not 1",
        ),
        (others.to_owned(), "the ERP has 0 of it, not 1"),
        (
            format!("{documents}order.created\tnobody\tkey\n"),
            "the service has not",
        ),
    ] {
        fs::write(&file, corrupted).expect("the directory is ours");
        let found = said(&mut env);
        assert!(found.contains(wanted), "{wanted}: {found}");
    }
    fs::write(&file, &documents).expect("the directory is ours");
    assert_eq!(said(&mut env), "", "every corruption was undone");
    audit_detects_lost_or_duplicate_shipment(&mut env, &shop);
    audit_detects_wrong_refunds_and_edits(&mut env, &shop);
    audit_allows_only_the_issue_of_a_late_cancellation(&mut env, &shop);
    shop.journal.intend(&Intent::smallest("never sent"));
    let found = audit(&mut env, &shop);
    assert!(
        found.lost == 1 && found.wrong == ["never sent: no response"],
        "{found:?}"
    );
}

/// Panics if `commit-lost` could pass although the workers have absorbed every lost COMMIT.
pub fn absorbed_commits_are_detected() {
    let scenario = SCENARIOS
        .iter()
        .find(|scenario| scenario.name == "commit-lost")
        .expect("the scenario exists");

    let mut outcome = Outcome::default();
    assert_eq!(
        faults_that_never_happened(scenario, &outcome),
        ["no API client has lost a COMMIT"]
    );

    outcome.counts.unavailable = 1;
    assert_eq!(
        faults_that_never_happened(scenario, &outcome),
        [] as [String; 0]
    );
}

fn audit_detects_lost_or_duplicate_shipment(env: &mut Environment, shop: &Shop) {
    let (database, file) = (env.database(), env.erp.file().to_owned());
    let documents = || fs::read_to_string(&file).expect("the ERP has its file");
    let before = documents();
    database.execute(&format!("UPDATE orders SET channel = '{CHANNEL}'"));
    let order = database.rows("SELECT order_id FROM orders").remove(0);
    shop.execute(
        &Intent::shipment("parcel", order["order_id"].as_str().expect("an id")),
        env.front.address(),
        "worker",
    );
    assert_eq!(audit(env, shop).shipments, 1);
    let after = documents();
    for (shown, wanted) in [
        (before, (1, 0)),
        (format!("{after}order.shipped\tparcel\tkey\n"), (0, 1)),
        (after, (0, 0)),
    ] {
        fs::write(&file, shown).expect("the directory is ours");
        let found = audit(env, shop);
        assert_eq!((found.lost, found.duplicates), wanted, "{found:?}");
    }
}

fn audit_detects_each(
    corruptions: &[Corruption],
    database: &Database,
    env: &mut Environment,
    shop: &Shop,
) {
    for Corruption {
        statement,
        undo,
        said,
    } in corruptions
    {
        database.execute(statement);
        let found = audit(env, shop).wrong.join("\n");
        assert!(found.contains(said), "after {statement}: {found}");
        database.execute(undo);
    }
}

fn audit_detects_wrong_refunds_and_edits(env: &mut Environment, shop: &Shop) {
    let front = env.front.address();
    let file = env.erp.file().to_owned();
    let before = fs::read_to_string(&file).expect("the ERP has its file");
    let order = env.database().rows("SELECT order_id FROM orders").remove(0);
    let order_id = order["order_id"].as_str().expect("an id");
    shop.execute(
        &Intent::payment("payment", order_id, "RUB"),
        front,
        "worker",
    );
    shop.execute(&Intent::refund("refund", order_id, "RUB"), front, "worker");
    env.editing_shop
        .sell_and_edit(front, &env.addresses())
        .expect("every step has its effect");
    let found = audit(env, shop);
    assert!(
        found.wrong.is_empty() && found.refunds == 1 && found.edited == 1,
        "{found:?}"
    );
    audit_detects_each(AFTER_THE_SALE, &env.database(), env, shop);
    audit_detects_each(EDITED_SALE, &env.editing_erp.database(), env, shop);

    let after = fs::read_to_string(&file).expect("the ERP has its file");
    let twice = format!("{after}refund.created\t{}\tkey\n", env.erp.refunds()[0]);
    for (booked, wanted) in [(before, (1, 0)), (twice, (0, 1)), (after, (0, 0))] {
        fs::write(&file, booked).expect("the directory is ours");
        let found = audit(env, shop);
        assert_eq!((found.lost, found.duplicates), wanted, "{found:?}");
    }
}

/// Needs the edited order 1, whose last two steps were a cancellation and a reopening.
fn audit_allows_only_the_issue_of_a_late_cancellation(env: &mut Environment, shop: &Shop) {
    let database = env.database();
    let events = database.rows(r#"SELECT body FROM inbox_events WHERE body LIKE '%"cancelled"%'"#);
    let body = events[0]["body"].as_str().expect("a body is text");
    let cancellation: Value = serde_json::from_str(body).expect("the shop sends JSON");

    // A copy of the cancellation arrives after the reopening.
    let request = env.editing_shop.webhook("late-copy", &cancellation);
    let response = http::exchange(env.front.address(), &request, INBOX_LIMIT);
    assert_eq!(response.map(|response| response.status()), Some(200));
    let is_raised =
        || database.count("issues WHERE code = 'stale_snapshot' AND state = 'open'") == 1;
    assert!(
        poll_until(INBOX_LIMIT, is_raised),
        "the copy raises an issue"
    );

    let found = audit(env, shop);
    assert!(found.wrong.is_empty(), "{found:?}");

    audit_detects_each(OTHER_ISSUES, &database, env, shop);
}
