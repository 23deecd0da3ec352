//! The example delivers each order to its ERP once, through faults and kills.

use serde_json::{Value, json};
use support::database::{Database, Dialect};
use support::db_test;
use support::http::Response;
use support::wait::eventually;

use crate::example::{Example, LIMIT, order};

#[db_test]
async fn an_ordinary_order_succeeds_without_waiting(dialect: Dialect) {
    let database = &Database::empty(dialect);
    let example = Example::start(database);
    let created = example.create("key", &order("RARE", 1)).await.expect(201);

    let operation = example.until_delivered(&created).await;

    assert_eq!(operation["detail"], "Delivered as SO-1.");
    assert_eq!(copies_in_erp(&example, &created).await, 1);
    assert_eq!(database.count("orders WHERE erp_id = 'SO-1'"), 1);
    assert_eq!(database.count("stock WHERE available = 0"), 1);
    assert_eq!(database.count("outbox"), 0);
}

#[db_test]
async fn an_order_without_a_response_reaches_the_erp_once(dialect: Dialect) {
    let database = &Database::empty(dialect);
    let example = Example::start(database);

    for sku in ["LOST", "LATE", "DROPPED"] {
        let created = example.create(sku, &order(sku, 1)).await.expect(201);
        let in_doubt = eventually(LIMIT, "the first attempt", async || {
            let operation = example.follow(&created).await.json();
            operation["detail"].is_string().then_some(operation)
        });
        let in_doubt = in_doubt.await;
        assert_eq!(in_doubt["status"], "processing", "{sku}");
        assert_eq!(in_doubt["expiresAt"], Value::Null, "{sku}");

        fast_forward_to("succeeded", database, &example, &created).await;

        pass_time(database, 3_600);
        assert_eq!(copies_in_erp(&example, &created).await, 1, "{sku}");
    }
}

/// The limit that the guide states. Only an ERP that refuses a repeated reference can prevent it.
#[db_test]
async fn an_erp_that_commits_after_the_settle_window_has_the_order_twice(dialect: Dialect) {
    let database = &Database::empty(dialect);
    let example = Example::start(database);
    let created = example.create("key", &order("TOO_LATE", 1)).await;

    fast_forward_to("succeeded", database, &example, &created).await;
    pass_time(database, 120);

    assert_eq!(copies_in_erp(&example, &created).await, 2);
}

#[db_test]
async fn a_rejected_order_fails_and_returns_its_stock(dialect: Dialect) {
    let database = &Database::empty(dialect);
    let example = Example::start(database);
    let body = order_of(&["RARE", "REJECT"]);
    let created = example.create("key", &body).await.expect(201);

    let operation = fast_forward_to("failed", database, &example, &created).await;

    assert_eq!(operation["detail"], "The ERP has no product REJECT.");
    assert_eq!(database.count("stock WHERE available = 1"), 1);
    assert_eq!(copies_in_erp(&example, &created).await, 0);

    let replay = example.create("key", &body).await.expect(201);
    assert_eq!(replay.text(), created.text());
    assert_eq!(database.count("outbox"), 0);
}

#[db_test]
async fn a_rejection_after_an_unknown_outcome_is_unresolved_until_a_lookup_ends_it(
    dialect: Dialect,
) {
    let database = &Database::empty(dialect);
    let example = Example::start(database);
    let body = order_of(&["RARE", "TOO_LATE", "REJECT"]);
    let created = example.create("key", &body).await.expect(201);

    fast_forward_to("unresolved", database, &example, &created).await;
    assert_eq!(database.count("stock WHERE available = 0"), 1);

    fast_forward_to("succeeded", database, &example, &created).await;
    assert_eq!(copies_in_erp(&example, &created).await, 1);
}

#[db_test]
async fn an_erp_that_stays_down_leaves_the_order_unresolved_for_a_person(dialect: Dialect) {
    let database = &Database::empty(dialect);
    let example = Example::start(database);
    let body = order_of(&["RARE", "DOWN"]);
    let created = example.create("key", &body).await.expect(201);

    let operation = fast_forward_to("unresolved", database, &example, &created).await;

    assert_eq!(operation["detail"], "The ERP refused the connection.");
    assert_eq!(database.count("stock WHERE available = 0"), 1);
    assert_eq!(database.count("operations WHERE key_expires_at IS NULL"), 1);

    // The ERP is back, and someone follows the README.
    drop(example);
    database.execute("UPDATE outbox SET payload = replace(payload, 'DOWN', 'ABC'), failures = 0");
    let example = Example::start(database);

    fast_forward_to("succeeded", database, &example, &created).await;
    assert_eq!(copies_in_erp(&example, &created).await, 1);
}

#[db_test]
async fn a_kill_after_the_commit_does_not_lose_the_order(dialect: Dialect) {
    let database = &Database::empty(dialect);
    let example = Example::start(database);

    // Without this column, the worker can't lease the message.
    database.execute("ALTER TABLE outbox RENAME lease_token TO broken");
    let created = example.create("key", &order("ABC", 1)).await.expect(201);
    drop(example);
    assert_eq!(database.count("erp_sales_orders"), 0);

    database.execute("ALTER TABLE outbox RENAME broken TO lease_token");
    let example = Example::start(database);

    example.until_delivered(&created).await;
    assert_eq!(copies_in_erp(&example, &created).await, 1);
}

#[db_test]
async fn a_kill_between_sending_and_recording_does_not_repeat_the_order(dialect: Dialect) {
    let database = &Database::empty(dialect);
    let example = Example::start(database);

    // Without this column, the worker can't record the result.
    database.execute("ALTER TABLE orders RENAME erp_id TO broken");
    let created = example.create("key", &order("ABC", 1)).await.expect(201);
    eventually(LIMIT, "the send", async || {
        (database.count("erp_sales_orders") == 1).then_some(())
    })
    .await;
    drop(example);
    assert_eq!(database.count("operations WHERE status = 'processing'"), 1);

    database.execute("ALTER TABLE orders RENAME broken TO erp_id");
    end_leases(database);
    let example = Example::start(database);

    example.until_delivered(&created).await;
    assert_eq!(copies_in_erp(&example, &created).await, 1);
}

#[tokio::test]
async fn two_instances_on_postgres_deliver_no_order_twice() {
    const SKUS: [&str; 6] = ["ABC", "LOST", "LATE", "DROPPED", "REJECT", "DOWN"];
    let database = &Database::empty(Dialect::Postgres);
    let mut instances = [Example::start(database), Example::start(database)];

    // Each send takes long enough for the other instance to come across its message.
    database.execute(
        "CREATE FUNCTION linger() RETURNS trigger LANGUAGE plpgsql
             AS 'BEGIN PERFORM pg_sleep(0.05); RETURN NEW; END';
         CREATE TRIGGER slow BEFORE INSERT ON erp_sales_orders EXECUTE FUNCTION linger()",
    );

    for round in 0..3 {
        for (number, sku) in SKUS.iter().cycle().take(18).enumerate() {
            let (key, body) = (format!("{round}-{number}"), order(sku, 1));
            let created = instances[number % 2].create(&key, &body).await;
            created.expect(201);
        }

        // Kill both while they're at work. With no worker left, their leases needn't be awaited.
        if round == 1 {
            drop(instances);
            end_leases(database);
            instances = [Example::start(database), Example::start(database)];
        }
    }
    fast_forward_until(database, async || {
        (database.count("operations WHERE status = 'processing'") == 0).then_some(())
    })
    .await;
    pass_time(database, 3_600);

    let results = database.rows(
        "SELECT sku, status, (SELECT count(*) FROM erp_sales_orders
             WHERE reference = order_id AND commits_at < now() + interval '1 day') AS copies
         FROM operations JOIN order_lines ON order_id = resource_id",
    );
    assert_eq!(results.len(), 54);
    for result in &results {
        let (sku, status) = (result["sku"].as_str(), result["status"].as_str());
        let expected_copies = match (sku.unwrap(), status.unwrap()) {
            ("ABC" | "LOST" | "LATE" | "DROPPED", "succeeded") => 1,
            // A kill can put a rejection in doubt.
            ("REJECT", "failed" | "unresolved") | ("DOWN", "unresolved") => 0,
            _ => panic!("{result}"),
        };
        assert_eq!(result["copies"], expected_copies, "{result}");
    }
    assert!(results.iter().any(|result| result["status"] == "failed"));
}

fn order_of(skus: &[&str]) -> Value {
    let mut body = order("", 1);
    body["items"] = skus
        .iter()
        .map(|sku| json!({"sku": sku, "qty": 1}))
        .collect();
    body
}

async fn copies_in_erp(example: &Example, created: &Response) -> usize {
    let listed = example.client("alice").get("/erp/sales-orders").await;
    let (sales_orders, order) = (listed.expect(200).json(), created.json());

    let sales_orders = sales_orders.as_array().unwrap().iter();
    sales_orders
        .filter(|sales_order| sales_order["reference"] == order["orderId"])
        .count()
}

/// Returns the operation once it has this status.
async fn fast_forward_to(
    status: &str,
    database: &Database,
    example: &Example,
    created: &Response,
) -> Value {
    fast_forward_until(database, async || {
        let operation = example.follow(created).await.expect(200).json();
        (operation["status"] == status).then_some(operation)
    })
    .await
}

/// Skips the waits between attempts. Time stands still while a worker has something to do.
async fn fast_forward_until<T>(database: &Database, probe: impl AsyncFn() -> Option<T>) -> T {
    let now = match database.dialect() {
        Dialect::Sqlite => "strftime('%Y-%m-%d %H:%M:%f', 'now')",
        Dialect::Postgres => "now() AT TIME ZONE 'UTC'",
    };
    let at_work = format!("outbox WHERE lease_token IS NOT NULL OR due_at <= {now}");

    eventually(LIMIT, "the worker's result", async || {
        let is_idle = database.count(&at_work) == 0;
        let found = probe().await;
        if is_idle && found.is_none() {
            pass_time(database, 3);
        }
        found
    })
    .await
}

/// Moves the times of the ERP and of the outbox into the past, but shortens no lease.
fn pass_time(database: &Database, seconds: u32) {
    let earlier = |column: &str| match database.dialect() {
        Dialect::Sqlite => {
            format!("{column} = strftime('%Y-%m-%d %H:%M:%f', {column}, '-{seconds} seconds')")
        }
        Dialect::Postgres => format!("{column} = {column} - interval '{seconds} seconds'"),
    };

    database.execute(&format!(
        "UPDATE erp_sales_orders SET {}; UPDATE outbox SET {}, {} WHERE lease_token IS NULL",
        earlier("commits_at"),
        earlier("due_at"),
        earlier("missing_since"),
    ));
}

fn end_leases(database: &Database) {
    database
        .execute("UPDATE outbox SET due_at = '2000-01-01 00:00:00' WHERE lease_token IS NOT NULL");
}
