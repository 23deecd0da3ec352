//! A direct upgrade from every release keeps all that the release stored, and repeats nothing.

use std::collections::{BTreeMap, BTreeSet};

use serde_json::{Value, json};
use support::database::{Database, Dialect};
use support::db_test;
use support::erp::FakeErp;
use support::http::{Caller, send};
use support::process::{self, Process};
use support::relay::{ManualRelay, make_due_on};
use support::woocommerce::{Capture, SECRET, inbox_on};
use tempfile::TempDir;

use super::{Saved, assert_replays, caller_of, check_each, list, postpone_expiry, text, upgrade};
use crate::db::schema::schema_of;

/// The columns that no migration may change, by table. Not every release has every table.
const RECORDS: [(&str, &str); 8] = [
    ("orders", "order_id, document"),
    ("order_lines", "order_id, line_no, document"),
    ("payments", "payment_id, order_id, document"),
    ("refunds", "refund_id, order_id, document"),
    ("shipments", "shipment_id, order_id, document"),
    ("outbox", "message_id, order_id"),
    ("issues", "issue_id, code, subject, state"),
    ("operations", "operation_id, replay_until, retain_until"),
];

const PENDING: &str = "outbox WHERE state IN ('waiting', 'leased')";

#[db_test]
async fn the_database_of_every_release_opens_whole(dialect: Dialect) {
    let new_schema = schema_of(&Database::migrated(dialect));

    for saved in Saved::releases().chain(Saved::LONG_HISTORIES) {
        // A failure's output then ends with the database that it is about.
        println!("{saved:?}");
        let (database, recording) = (saved.load(dialect), saved.recording(dialect));
        let contents = Contents::of(&database);

        upgrade(&database);

        let schema = schema_of(&database);
        let differences: Vec<_> = schema.symmetric_difference(&new_schema).collect();
        assert!(differences.is_empty(), "{differences:#?}");
        contents.assert_kept_in(&database, saved);

        postpone_expiry(&database);
        let service = Process::serve(database.url(), &[SECRET, ("RUST_LOG", "warn")]);
        assert_replays(&database, &service, &recording).await;
        assert_everything_can_be_read(&database, &service, &recording).await;
        assert_open_issues(&database, &service, &recording).await;
        assert_orders(saved, &database, &service, &recording).await;

        // `inbox/upgrade.rs` does this for the databases with longer histories.
        if matches!(saved, Saved::Release(_)) && database.count("shops") > 0 {
            assert_shop_repeats_no_money(&database, &service, &recording).await;
        } else {
            // An operator books money by hand by closing an issue, and a closed issue can expire.
            database.execute("DELETE FROM issues WHERE state = 'closed'");
            assert_orders(saved, &database, &service, &recording).await;
        }
        drop(service);

        // This order reached the ERP, and the response was lost.
        let has_arrived = "payload LIKE '%web/unknown-arrived%'";
        assert_pending_webhooks_are_sent_once(&database, has_arrived).await;
    }
}

#[db_test]
async fn the_backup_of_every_release_is_restored_whole(dialect: Dialect) {
    for saved in Saved::releases() {
        println!("{saved:?}");
        let database = saved.load(dialect);
        let contents = Contents::of(&database);

        let restored = restore(database);

        contents.assert_kept_in(&restored, saved);
        // The release went on after its backup, and delivered every message.
        assert_pending_webhooks_are_sent_once(&restored, "TRUE").await;
    }
}

/// Restores a backup of a saved database with this version's commands.
fn restore(saved: Database) -> Database {
    let home = TempDir::new().expect("a directory");
    let file = home.path().join("backup.db").display().to_string();

    let (database, command) = match saved.dialect() {
        // The saved dump is the backup, and loading it was the first step of the restore.
        Dialect::Postgres => (saved, vec!["restored"]),
        Dialect::Sqlite => {
            // This is how `backup` has always written its file.
            saved.execute(&format!("VACUUM INTO '{file}'"));
            (Database::empty(Dialect::Sqlite), vec!["restore", &file])
        }
    };

    let output = process::run(database.url(), &command, &[]);
    assert!(output.status.success(), "{output:?}");
    database
}

/// What a database holds before its upgrade.
struct Contents {
    records: BTreeMap<&'static str, Vec<Value>>,
    pending: BTreeSet<String>,
}

impl Contents {
    fn of(database: &Database) -> Contents {
        let tables = database.rows(match database.dialect() {
            Dialect::Sqlite => "SELECT name FROM sqlite_schema WHERE type = 'table'",
            Dialect::Postgres => "SELECT tablename AS name FROM pg_tables",
        });

        // Before version 0.5.0, `retain_until` had another name.
        let operation = &database.rows("SELECT * FROM operations LIMIT 1")[0];
        let retain_until = match operation.get("remember_until") {
            Some(_) => "remember_until AS retain_until",
            None => "retain_until",
        };

        let mut records = BTreeMap::new();
        for (table, columns) in RECORDS {
            if tables.contains(&json!({"name": table})) {
                let columns = columns.replace("retain_until", retain_until);
                let query = format!("SELECT {columns} FROM {table} ORDER BY 1, 2");
                records.insert(table, database.rows(&query));
            }
        }

        let pending = message_ids(database, PENDING);
        Contents { records, pending }
    }

    fn assert_kept_in(&self, upgraded: &Database, saved: Saved) {
        let kept = Contents::of(upgraded);
        for (table, rows) in &self.records {
            // Money that was booked by hand had no rows before version 1.2.
            let mut kept = kept.records[table].clone();
            if ["payments", "refunds"].contains(table) {
                let added = upgraded.rows(&format!(
                    "SELECT document FROM {table} WHERE booked_by_hand"
                ));
                let is_by_hand =
                    |row: &Value| added.contains(&json!({"document": row["document"]}));
                kept.retain(|row| rows.contains(row) || !is_by_hand(row));
            }
            assert_eq!(&kept, rows, "{table}");
        }
        assert_eq!(kept.pending, self.pending);

        support::money::assert_sums_follow_rows(upgraded);
        assert_eq!(upgraded.count("orders WHERE payment_status IS NULL"), 0);
        assert_eq!(
            upgraded.count("orders WHERE has_manual_bookings"),
            orders_with_manual_bookings(saved)
        );
    }
}

/// How many orders have money that an operator booked in the ERP.
fn orders_with_manual_bookings(saved: Saved) -> i64 {
    match saved {
        Saved::Release("0.1.0-a") => 0,
        Saved::UnsplitRefunds => 1,
        // Version 0.1.0 also kept such a mark for a refund that it had sent.
        Saved::Release("0.1.0-b" | "0.1.0-c") | Saved::OldestRows => 3,
        Saved::Release(_) | Saved::Version1_0 => 2,
        // In one further order, only the deletion of a refund was booked, which withdraws its row.
        Saved::Version0_3 => 18,
        Saved::CurrentRows => 20,
    }
}

fn message_ids(database: &Database, messages: &str) -> BTreeSet<String> {
    let rows = database.rows(&format!("SELECT message_id FROM {messages}"));
    rows.iter()
        .map(|row| text(&row["message_id"]).to_owned())
        .collect()
}

/// A stored value that a migration has failed to rename is an error as soon as its row is read.
async fn assert_everything_can_be_read(database: &Database, service: &Process, recording: &Value) {
    let paths = "SELECT tenant_id, '/v1/operations/' || operation_id AS path FROM operations \
        UNION SELECT tenant_id, '/v1/orders/' || order_id || '/history' FROM orders \
        UNION SELECT tenant_id, '/v1/orders/' || order_id || '/check' FROM order_checks \
        UNION SELECT tenant_id, '/v1/issues' FROM orders \
        UNION SELECT tenant_id, '/v1/connections' FROM connections";

    check_each(database.rows(paths), async |row: Value| {
        let operator = caller_of(text(&row["tenant_id"]), service, recording);
        operator.get(text(&row["path"])).await.expect(200);
    })
    .await;
}

/// Expects the recorded open issues, with their ids and codes.
async fn assert_open_issues(database: &Database, service: &Process, recording: &Value) {
    for (tenant, old_page) in recording["issues"].as_object().into_iter().flatten() {
        let operator = caller_of(tenant, service, recording);
        let page = operator.get("/v1/issues?limit=100").await.expect(200);
        let listed = codes_by("issueId", list(&page.json()["issues"]));

        // Since version 0.5.0, the page is a single list of issues.
        if let Some(recorded) = old_page.get("issues") {
            assert_eq!(listed, codes_by("issueId", list(recorded)), "{tenant}");
            continue;
        }

        // A payment that waits for a rejected order is not listed beside that rejection.
        let stored = database.rows(&format!(
            "SELECT issue_id, code FROM issues WHERE tenant_id = '{tenant}' \
             AND state = 'open' AND code <> 'payment_awaiting_order'"
        ));
        let mut expected = codes_by("issue_id", &stored);
        expected.extend(codes_by("operationId", list(&old_page["stuck"])));
        assert_eq!(listed, expected, "{tenant}");

        // Version 0.4.0 listed all stored issues of an order under the id of one of them.
        for entry in list(&old_page["deliveries"]) {
            assert!(listed.contains_key(text(&entry["deliveryId"])), "{entry}");
        }
    }
}

/// The code of each issue, by the id that it has in this field.
fn codes_by(field: &str, issues: &[Value]) -> BTreeMap<String, Value> {
    issues
        .iter()
        .map(|issue| (text(&issue[field]).to_owned(), issue["code"].clone()))
        .collect()
}

/// Expects every order to have the fields that were recorded for it, such as its `balance`.
async fn assert_orders(saved: Saved, database: &Database, service: &Process, recording: &Value) {
    let orders = saved.read(database.dialect(), "balances.json");
    let orders: Vec<Value> = serde_json::from_str(&orders).expect("the orders are a list");
    assert_eq!(json!(orders.len()), database.count("orders"));
    let abandoned = database.rows("SELECT order_id FROM orders WHERE given_up_at IS NOT NULL");

    check_each(orders, async |mut expected: Value| {
        let order_id = text(&expected["orderId"]).to_owned();
        let caller = caller_of(text(&expected["tenant"]), service, recording);
        let order = caller
            .get(&format!("/v1/orders/{order_id}"))
            .await
            .expect(200)
            .json();

        // Since version 1.0, an abandoned order sells nothing, so its money is owed back.
        if saved != Saved::Version1_0 && abandoned.contains(&json!({"order_id": order_id})) {
            let balance = &mut expected["balance"];
            balance["netSale"] = json!("0");
            balance["owed"] = balance["netPaid"].clone();
            if balance["netPaid"] != "0" {
                balance["paymentStatus"] = json!("refund_due");
            }
        }

        // A refund of 50.00 was booked by hand for this order of 12.50. Version 0.2.0 had no
        // balance to count it in, and 0.3.0 credited more than it had sold.
        let reference = text(&expected["reference"]).to_owned();
        let was_miscounted =
            saved == Saved::Release("0.2.0") || expected["balance"]["netSale"] == "-37.5";
        if was_miscounted && reference == "woocommerce/sk/44" {
            expected["refundedAmount"] = json!("50");
            expected["balance"] = json!({
                "paid": "12.5", "refunded": "50", "credited": "12.5", "netSale": "0", "owed": "0",
            });
        }

        for field in ["status", "erpReference", "paidAmount", "refundedAmount"] {
            if let Some(value) = expected.get(field) {
                assert_eq!(order[field], *value, "{field} of {reference}");
            }
        }
        assert_eq!(order["paidAmount"], order["balance"]["paid"], "{reference}");
        assert_eq!(
            order["refundedAmount"], order["balance"]["refunded"],
            "{reference}"
        );
        // A balance has gained fields since version 0.3.0.
        for (field, value) in expected["balance"].as_object().into_iter().flatten() {
            assert_eq!(order["balance"][field], *value, "{field} of {reference}");
        }
    })
    .await;
}

/// The shop saves each order again. Its money has been sent or booked by hand, so none is sent.
async fn assert_shop_repeats_no_money(database: &Database, service: &Process, recording: &Value) {
    let money = "outbox WHERE kind IN ('order.created', 'payment.received', 'refund.created')";
    let before = message_ids(database, money);
    let (shop, inbox) = (
        Caller::new(service.address(), None),
        inbox_on(database, &[]),
    );

    let webhooks = list(&recording["webhooks"]).iter();
    let latest: BTreeMap<_, _> = webhooks
        .map(|webhook| (webhook["changes"]["id"].as_u64(), webhook))
        .collect();
    for webhook in latest.values() {
        let mut order = Capture::read(text(&webhook["capture"])).json();
        for (name, value) in webhook["changes"].as_object().expect("an object") {
            order[name] = value.clone();
        }
        order["date_modified_gmt"] = json!(support::wait::now().format("%FT%T").to_string());

        let request =
            Capture::signed("order.updated", &order).request(&shop, text(&webhook["path"]));
        send(request).await.expect(200);
        inbox.process_once().await.expect("the database works");
    }

    assert_eq!(database.count("inbox_events WHERE due_at IS NOT NULL"), 0);
    assert_eq!(message_ids(database, money), before);
}

/// Runs a relay for the webhook ERPs, and expects each pending message once and no other. The ERP
/// already has those that meet the SQL condition `has_arrived`, so a POST would duplicate them.
async fn assert_pending_webhooks_are_sent_once(database: &Database, has_arrived: &str) {
    let erp = FakeErp::start();
    // The sample ERP needs its saved books, so `current_rows` and `version_1_0` cover its tenants.
    let is_webhook_erp =
        "kind = 'webhook' AND destination = 'erp' AND options NOT LIKE '%reportsSales%'";
    database.execute(&format!(
        "UPDATE connections SET paused_at = updated_at; \
         UPDATE connections SET paused_at = NULL, url = '{}' WHERE {is_webhook_erp}; \
         UPDATE outbox SET next_attempt_at = '2000-01-01 00:00:00' WHERE state = 'leased'",
        erp.url()
    ));
    let pending = format!(
        "{PENDING} AND destination IN ('erp', 'erp.refund') \
         AND tenant_id IN (SELECT tenant_id FROM connections WHERE {is_webhook_erp})"
    );
    let expected = message_ids(database, &pending);
    assert!(!expected.is_empty());

    let arrived = format!("SELECT * FROM {pending} AND {has_arrived} ORDER BY created_at");
    for message in database.rows(&arrived) {
        let address = erp
            .url()
            .split('/')
            .nth(2)
            .and_then(|host| host.parse().ok());
        let payload = text(&message["payload"]).to_owned();
        Caller::new(address.expect("an address"), None)
            .post_bytes("/", text(&message["message_id"]), payload)
            .await
            .expect(200);
    }

    let relay = ManualRelay::on(database, &[("ORDERS_ERP_SETTLE", "0s")]);
    while database.count(&pending) > 0 {
        make_due_on(database);
        assert_ne!(relay.step().await, 0, "the relay skips a waiting message");
    }

    let posts = erp.requests("POST");
    let mut sent: Vec<Value> = posts
        .iter()
        .map(|post| json!(post.header("idempotency-key")))
        .collect();
    sent.sort_by_key(Value::to_string);
    assert_eq!(json!(sent), json!(expected));
}
