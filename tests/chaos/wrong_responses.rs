//! A receiver that responds as workflow tools and gateways do: it redirects after it has stored an
//! order, acknowledges one that it has lost, and turns others away. It would store every copy.
//!
//! Whenever the relay has done what it can, no order may be in the ERP twice, and none may be missing
//! without an issue. An operator then resolves the issues, and the usual audit follows.

use std::time::Duration;

use serde_json::{Value, json};
use support::erp::Step;

use crate::environment::Environment;
use crate::progress::poll_until;
use crate::shop::Shop;
use crate::shop::intent::Intent;

/// How long the relay may take to deliver all that it can.
const LIMIT: Duration = Duration::from_secs(90);

/// How often the operator goes through the issues, at most.
const PASSES: usize = 5;

const WRONG: [Step; 12] = [
    Step::AcceptThen(302),
    Step::Respond(200, ""),
    Step::Respond(404, r#"{"message":"The webhook is not registered."}"#),
    Step::AcceptThen(307),
    Step::Respond(409, r#"{"message":"Deadlock, try again"}"#),
    Step::AcceptWith(""),
    Step::Respond(403, r#"{"message":"Out of call volume quota."}"#),
    Step::AcceptThen(408),
    Step::Respond(202, r#"{"message":"Workflow was started"}"#),
    Step::AcceptThen(409),
    Step::Status(302),
    Step::Status(405),
];

/// The receiver's first responses: a right one before each wrong one, twice over.
pub fn script() -> Vec<Step> {
    let once = WRONG.into_iter().flat_map(|wrong| [Step::Accept, wrong]);
    once.collect::<Vec<_>>().repeat(2)
}

/// Sends enough orders to meet every response of the [`script`]. Returns the violations.
pub fn trade(env: &Environment, shop: &Shop, _percent: usize) -> Vec<String> {
    let address = env.services[0].address;
    let mut wrong = Vec::new();

    // The number of the first order shows that this receiver gives numbers.
    shop.execute(&Intent::smallest("first"), address, "shop");
    wait_for_relay(env);
    for number in 1..script().len() {
        let order = Intent::smallest(&format!("order-{number}"));
        shop.execute(&order, address, "shop");
    }

    for pass in 0..PASSES {
        wait_for_relay(env);
        let page = shop.get(address, "/v1/issues?limit=100");
        let page = page.expect("the service responds");
        let page: Value = serde_json::from_str(&page.body()).expect("a response is JSON");
        let issues = page["issues"].as_array().expect("a list of issues");

        if pass == 0 && issues.is_empty() {
            wrong.push("no lost order has become an issue".to_owned());
        }

        let in_erp = env.erp.orders();
        let orders = env
            .database()
            .rows("SELECT reference, operation_id FROM orders");
        for order in &orders {
            let reference = order["reference"].as_str().expect("a reference");
            let operation_id = order["operation_id"].as_str().expect("an id");
            let has_issue = issues
                .iter()
                .any(|issue| issue["operationId"] == operation_id);

            let (action, body) = match (in_erp.get(reference).copied().unwrap_or(0), has_issue) {
                (1, false) => continue,
                (0, true) => ("retry", json!({})),
                (1, true) => (
                    "resolve",
                    json!({"outcome": "delivered", "erpReference": "SO-0"}),
                ),
                (copies, _) => {
                    wrong.push(format!(
                        "{reference}: the ERP has {copies} of it; it has an issue: {has_issue}"
                    ));
                    continue;
                }
            };

            let decision = Intent {
                key: format!("{operation_id}-{pass}"),
                command: if action == "retry" {
                    "operations.retry"
                } else {
                    "operations.resolve"
                },
                method: "POST",
                path: format!("/v1/operations/{operation_id}/{action}"),
                body: body.to_string(),
            };
            shop.execute(&decision, address, "operator");
        }

        if issues.is_empty() || !wrong.is_empty() {
            break;
        }
    }

    wrong
}

fn wait_for_relay(env: &Environment) {
    let database = env.database();
    let is_idle = || database.count("outbox WHERE state IN ('waiting', 'leased')") == 0;
    assert!(poll_until(LIMIT, is_idle), "the relay comes to an end");
}
