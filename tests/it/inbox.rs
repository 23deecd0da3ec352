//! The inbox, from webhook to command, with what a real WooCommerce sent. The decision table itself
//! is tested without a database in `crates/features/inbox/src/plan/tests.rs`.

mod after_export;
mod anonymized;
mod any_order;
mod api_key;
mod balance;
mod chargebacks;
mod checkout;
mod completed;
mod concurrency;
mod connect;
mod crashes;
mod deposits;
mod display;
mod duplicate_refunds;
mod failures;
mod first_day;
mod golden;
mod holds;
mod incomplete;
mod issues;
mod lifecycle;
mod mapping;
mod missed;
mod money;
mod operator;
mod out_of_order;
mod outage;
pub mod poll;
mod refund_amounts;
mod refunds;
mod restored_shop;
mod retired_shop;
mod senders;
mod settings;
mod shipped_from_shop;
mod time_zone;
mod trash;
mod upgrade;
mod upgrade_from_1_1;
mod webhooks;

use std::time::Duration;

use inbox::queries::retention;
use order_service::db::LOCK_WAIT;
use order_service::issues::IssueResolution;
use order_service::orders::booked_by_hand;
use order_service::orders::rows::{Author, order};
use serde_json::{Value, json};
use support::world::{TENANT, World};

use crate::server::retention::connect;

/// The shop's id, the status and the paid amount of every order.
fn orders(world: &World) -> Vec<Value> {
    let rows = world.rows(
        "SELECT external_order_id, status, paid_amount FROM orders ORDER BY external_order_id",
    );
    let row = |row: Value| json!([row["external_order_id"], row["status"], row["paid_amount"]]);
    rows.into_iter().map(row).collect()
}

/// The codes of the open issues, sorted.
fn codes(world: &World) -> Vec<String> {
    let rows = world.rows("SELECT code FROM issues WHERE state = 'open'");
    let mut codes: Vec<String> = rows
        .iter()
        .map(|row| row["code"].as_str().expect("a code").to_owned())
        .collect();
    codes.sort();
    // Shown if the test fails.
    println!("open issues: {codes:?}");
    codes
}

fn has(world: &World, code: &str) -> bool {
    codes(world).iter().any(|open| open == code)
}

fn has_only(world: &World, code: &str) -> bool {
    codes(world) == [code]
}

/// The texts of all open issues.
fn text(world: &World) -> String {
    let entries =
        order_service::issues::entries::list(&mut connect(world.database()), TENANT, None, 100)
            .expect("the database works");
    let mut texts: Vec<String> = entries.iter().map(|stored| stored.issue.text()).collect();
    // Issues that are raised together have no fixed order.
    texts.sort();

    let text = texts.join("\n");
    println!("{text}");
    text
}

/// Resolves the open issues that match an SQL condition.
fn resolve(world: &World, condition: &str, resolution: IssueResolution) {
    let mut db = connect(world.database());
    for row in world.rows(&format!(
        "SELECT issue_id FROM issues WHERE state = 'open' AND {condition}"
    )) {
        let issue_id = row["issue_id"].as_str().expect("an id");
        db.transaction(LOCK_WAIT, |db| {
            let Some(open) = order_service::issues::find_open(db, TENANT, issue_id)? else {
                return Ok(false);
            };
            if let Some(order_id) = &open.order_id
                && resolution == IssueResolution::Close
            {
                let author = Author {
                    tenant_id: TENANT,
                    client_id: &"operator".into(),
                    operation_id: &format!("op_{issue_id}").into(),
                    now: db.now()?,
                };
                let row = order::lock(db, TENANT, order_id)?.expect("the order exists");
                booked_by_hand::on_closed(db, author, &row, &open.issue, open.since)?;
            }
            order_service::issues::resolve(db, TENANT, &open, resolution, Duration::from_hours(1))
        })
        .expect("the database works");
    }
}

/// Answers the first open question at the desk.
async fn answer(world: &World, answer: &str) {
    let question = &world.rows("SELECT issue_id FROM issues WHERE state = 'open'")[0]["issue_id"];
    let path = format!("/desk/issues/{}/resolve", question.as_str().expect("an id"));

    let operator = crate::desk::repairs::Operator::new(world).await;
    let form = [("outcome", "answer"), ("answer", answer)];
    operator.post(&path, &form).await.expect(303);
}

fn close_all(world: &World) {
    resolve(world, "TRUE", IssueResolution::Close);
}

fn retry_all(world: &World) {
    resolve(world, "TRUE", IssueResolution::Retry);
}

/// Removes everything that ever expires.
fn expire(world: &World) {
    let (mut db, never) = (
        connect(world.database()),
        "2999-01-01T00:00:00".parse().expect("a date"),
    );
    while db
        .transaction(LOCK_WAIT, |db| retention::purge(db, TENANT, never, 100))
        .expect("the database works")
        > 0
    {}
}

/// The value of a metric.
fn figure(world: &World, name: &str) -> Option<i64> {
    let readings = order_service_server::gauges::read(&mut connect(world.database()))
        .expect("the database works");
    readings
        .iter()
        .find(|reading| reading.gauge.name == name)
        .map(|reading| reading.value)
}
