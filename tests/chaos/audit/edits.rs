//! Audits the orders of the [`EditingShop`](crate::edits::EditingShop).

use chrono::{DateTime, NaiveDateTime};
use serde_json::{Value, json};
use support::database::Database;

use super::{Findings, REPLAY_LIMIT, by, text};
use crate::edits::{DATE_FORMAT, TENANT};
use crate::environment::Environment;
use crate::progress::poll_until;

/// The messages of every sequence.
const MESSAGES: [&str; 6] = [
    "order.created",
    "payment.received",
    "order.amended",
    "refund.created",
    "order.cancelled",
    "order.reopened",
];

/// Each step was delivered once, the balance and the ERP's sale add up, and no unexpected issue is
/// left.
pub fn each_step_has_one_effect(env: &Environment, findings: &mut Findings) {
    let database = env.database();
    let messages = database.rows(&format!(
        "SELECT o.external_order_id || ' ' || m.kind AS name FROM orders o JOIN outbox m \
         ON m.tenant_id = o.tenant_id AND m.order_id = o.order_id WHERE o.tenant_id = '{TENANT}' AND m.state = 'delivered'"
    ));
    let mut messages = by(&messages, "name");
    for id in 1..=env.editing_shop.orders() {
        findings.edited += 1;
        for kind in MESSAGES {
            let found = messages
                .remove(format!("{id} {kind}").as_str())
                .unwrap_or_default();
            findings.expect_count(
                &format!("edited order {id}: {kind} messages"),
                found.len(),
                1,
            );
        }
        check_balance(env, id, findings);
    }
    check_sales(env, findings);
    for (name, found) in messages {
        findings.expect_count(&format!("edited order {name} messages"), found.len(), 0);
    }

    let issues = database.rows(&format!(
        "SELECT external_order_id, code, subject, params FROM issues \
         WHERE tenant_id = '{TENANT}' AND state = 'open'"
    ));
    for issue in issues {
        if !is_about_late_copy_of_cancellation(&database, &issue) {
            findings.wrong(format!("an edited order has an open issue: {issue}"));
        }
    }
}

/// The ERP has one sale for each order, and each sale shows all five steps.
fn check_sales(env: &Environment, findings: &mut Findings) {
    let sales = env.editing_erp.database().rows(
        "SELECT reference, cancelled_by, may_ship, net_sale, \
         (SELECT group_concat(qty) FROM lines WHERE sale = sales.id) AS mugs, \
         (SELECT group_concat(amount) FROM money WHERE sale = sales.id AND kind = 'payment') AS paid, \
         (SELECT group_concat(amount) FROM money WHERE sale = sales.id AND kind = 'refund') AS refunded \
         FROM sales",
    );
    let orders = env.editing_shop.orders();
    findings.expect_count("sales of edited orders", sales.len(), orders);

    // Three mugs were paid with 30. Of the refund of 15, 10 repay the removed mug.
    let wanted = json!({
        "cancelled_by": null, "may_ship": 1, "mugs": "2", "net_sale": "15", "paid": "30", "refunded": "15",
    });
    for sale in &sales {
        let reference = text(sale, "reference");
        for (name, wanted) in wanted.as_object().expect("an object") {
            let found = &sale[name];
            if found != wanted {
                findings.wrong(format!("sale {reference}: {name} is {found}, not {wanted}"));
            }
        }
    }
}

/// Whether this is the one issue that an edited order may have.
///
/// The shop cancels an order, gets no response in time, and sends the webhook again. It then reopens
/// the order. The delayed copy of the cancellation can arrive after that. This shop has no API that
/// the inbox could ask, so the inbox rightly leaves the order as it is, and raises `stale_snapshot`.
fn is_about_late_copy_of_cancellation(database: &Database, issue: &Value) -> bool {
    if issue["code"] != "stale_snapshot" {
        return false;
    }

    // The same code also reports a payment or a refund that the newest snapshot lacks.
    let params: Value = serde_json::from_str(text(issue, "params")).expect("they are JSON");
    if params != json!({"value": "a cancellation"}) {
        return false;
    }

    // The subject is the date of the stale snapshot.
    let Ok(date) = DateTime::parse_from_rfc3339(text(issue, "subject")) else {
        return false;
    };

    // The shop waits until its cancellation has taken effect. So only a further copy can be late.
    let order = text(issue, "external_order_id");
    copies_of_cancellation(database, order, date.naive_utc()) > 1
}

/// How often the service has received the webhook that cancels this order at this date.
fn copies_of_cancellation(database: &Database, order: &str, date: NaiveDateTime) -> usize {
    let date = date.format(DATE_FORMAT).to_string();
    let events = database.rows(&format!(
        "SELECT body FROM inbox_events \
         WHERE tenant_id = '{TENANT}' AND external_order_id = '{order}' AND source = 'webhook'"
    ));

    events
        .iter()
        .map(|event| serde_json::from_str::<Value>(text(event, "body")).expect("it is JSON"))
        .filter(|snapshot| {
            snapshot["status"] == "cancelled" && snapshot["date_modified_gmt"] == date
        })
        .count()
}

fn check_balance(env: &Environment, id: usize, findings: &mut Findings) {
    let shop = &env.editing_shop;
    let addresses = env.addresses();
    let read = || {
        shop.get(
            &addresses,
            text(&shop.find(&addresses, id)?["links"], "self"),
        )
    };
    let mut order = Value::Null;
    // A process that has just recovered may return 503 once.
    poll_until(REPLAY_LIMIT, || {
        order = read().unwrap_or_default();
        !order.is_null()
    });
    // Of the refund, 10.00 repay the removed mug.
    let wanted = json!({"total": "20", "paid": "30", "repaid": "10", "credited": "5", "owed": "0", "mayShip": true});
    for (name, wanted) in wanted.as_object().expect("an object") {
        let found = &order["balance"][name];
        if found != wanted {
            findings.wrong(format!(
                "edited order {id}: {name} is {found}, not {wanted}"
            ));
        }
    }
}
