//! Audits the orders of the [`EditingShop`](crate::edits::EditingShop).

use serde_json::{Value, json};

use super::{Findings, REPLAY_LIMIT, by, text};
use crate::edits::TENANT;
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

/// Each step was delivered once, the balance adds up, and no unexpected issue is left.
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
    for (name, found) in messages {
        findings.expect_count(&format!("edited order {name} messages"), found.len(), 0);
    }
    // A delayed copy of a cancellation can arrive after the reopening. This shop has no API to ask, so
    // the inbox rightly raises `stale_snapshot`. The counts above show that the copy had no effect.
    let issues = database.rows(&format!(
        "SELECT external_order_id, code, params FROM issues \
         WHERE tenant_id = '{TENANT}' AND state = 'open' AND code <> 'stale_snapshot'"
    ));
    for issue in issues {
        findings.wrong(format!("an edited order has an open issue: {issue}"));
    }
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
