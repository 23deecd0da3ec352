//! The inbox on the saved databases, after their upgrade. `db/upgrade` lists their orders.

use inbox::queries::retention;
use inbox::save_shop;
use order_service::connections::shop;
use order_service::db::LOCK_WAIT;
use order_service_server::app::migrate;
use serde_json::{Value, json};
use support::database::{Database, Dialect};
use support::db_test;
use support::http::{Caller, send};
use support::process::Process;
use support::scripted::Scripted;
use support::settings::config;
use support::woocommerce::{Capture, SECRET, inbox_on};

use super::poll::{Api, KEY};
use crate::db::upgrade::Saved;
use crate::server::retention::connect;

/// The open issues among the oldest rows, by the shop's id of the order.
const OPEN: [(&str, &str); 15] = [
    ("", "event_unreadable"),
    ("102", "unknown_status"),
    ("104", "payment_awaiting_order"),
    ("105", "order_id_reused"),
    ("106", "order_deleted"),
    ("107", "cancel_rejected"),
    ("108", "order_changed"),
    ("108", "payment_mismatch"),
    ("109", "order_reopened"),
    ("110", "order_changed"),
    ("202", "refund_awaiting_details"),
    ("203", "payment_awaiting_refund"),
    ("203", "refund_awaiting_details"),
    ("30", "order_changed"),
    ("301", "shop_key_revoked"),
];

fn text(value: &Value) -> &str {
    value.as_str().unwrap_or_default()
}

fn assert_open_issues(database: &Database, expected: &[(&str, &str)]) {
    let rows = database.rows("SELECT external_order_id, code FROM issues WHERE state = 'open'");
    let mut open: Vec<_> = rows
        .iter()
        .map(|row| (text(&row["external_order_id"]), text(&row["code"])))
        .collect();
    open.sort_unstable();
    assert_eq!(open, expected, "{:?}", database.dialect());
}

/// Each closed issue, with the number of open ones that have its order, its code and its subject.
fn closed_issues(database: &Database) -> Vec<Value> {
    database.rows(
        "SELECT issue_id, ( \
            SELECT count(*) FROM issues AS again WHERE again.state = 'open' \
            AND again.tenant_id = issues.tenant_id \
            AND (again.channel, again.external_order_id, again.code, again.subject) \
                = (issues.channel, issues.external_order_id, issues.code, issues.subject) \
         ) AS reopened FROM issues WHERE state = 'closed' ORDER BY 1",
    )
}

/// Every order, payment, refund and message, with an id that changes when it does.
pub(super) fn effects(database: &Database) -> Vec<Value> {
    database.rows(
        "SELECT id, coalesce(external_order_id, '') || ' ' || what AS effect FROM ( \
            SELECT tenant_id, order_id, order_id || version AS id, status AS what FROM orders \
            UNION ALL SELECT tenant_id, order_id, payment_id, 'payment' FROM payments \
            UNION ALL SELECT tenant_id, order_id, refund_id, 'refund' FROM refunds \
            UNION ALL SELECT tenant_id, order_id, message_id || state, kind FROM outbox \
         ) AS effects JOIN orders USING (tenant_id, order_id)",
    )
}

/// Describes the effects that are new or changed, sorted. Asserts that none is gone.
pub(super) fn effects_since(database: &Database, before: &[Value]) -> Vec<String> {
    let after = effects(database);
    for old in before {
        assert!(
            after.iter().any(|row| row["effect"] == old["effect"]),
            "{old}"
        );
    }
    let new = after.iter().filter(|row| !before.contains(row));
    let mut new: Vec<String> = new.map(|row| text(&row["effect"]).to_owned()).collect();
    new.sort();
    new
}

/// The recorded webhooks: path, topic and order.
fn webhooks(recording: &Value) -> Vec<(&str, &str, Value)> {
    let webhook = |recorded: &Value| {
        let mut order = if recorded["capture"].is_null() {
            json!({})
        } else {
            Capture::read(text(&recorded["capture"])).json()
        };
        order
            .as_object_mut()
            .expect("an object")
            .extend(recorded["changes"].as_object().expect("an object").clone());
        order
    };
    let recorded = recording["webhooks"].as_array().expect("a list").iter();
    recorded
        .map(|recorded| {
            (
                text(&recorded["path"]),
                text(&recorded["topic"]),
                webhook(recorded),
            )
        })
        .collect()
}

pub(super) async fn resend(service: &Process, (path, topic, order): &(&str, &str, Value)) {
    send(Capture::signed(topic, order).request(&Caller::new(service.address(), None), path))
        .await
        .expect(200);
}

#[db_test]
async fn webhooks_that_are_sent_again_have_no_second_effect(dialect: Dialect) {
    let (database, recording) = Saved::OldestRows.upgraded(dialect);
    assert_open_issues(&database, &OPEN);

    let service = Process::serve(database.url(), &[SECRET, ("ORDERS_RELAY", "off")]);
    let inbox = inbox_on(&database, &[]);
    let imported = database.count("orders");
    inbox.process_once().await.expect("the database works");
    assert_eq!(
        database.count("orders"),
        imported + 1,
        "the pending webhook is processed"
    );

    let before = effects(&database);
    let webhooks = webhooks(&recording);
    // The last webhook of each order first: it is applied, where the earlier ones are stale.
    for webhook in webhooks.iter().rev().chain(&webhooks) {
        resend(&service, webhook).await;
        inbox.process_once().await.expect("the database works");
    }
    // The rows of order 30 lack its edit, which is stored now. The ERP gets no message about it.
    // The payment of the rejected order 104 has waited in an issue, and is recorded now.
    assert_eq!(
        effects_since(&database, &before),
        [
            "104 payment",
            "104 payment.received",
            "104 rejected",
            "30 confirmed"
        ],
        "{dialect:?}"
    );
    // The API of one shop is down, so its stale webhooks are reported.
    database
        .execute("DELETE FROM issues WHERE code = 'stale_snapshot' AND channel = 'woocommerce/cz'");
    let open: Vec<_> = OPEN
        .into_iter()
        .filter_map(|(order, code)| match order {
            "104" => None,
            "30" => Some((order, "change_rejected")),
            _ => Some((order, code)),
        })
        .collect();
    assert_open_issues(&database, &open);
}

#[db_test]
async fn a_refund_that_an_operator_closed_is_never_sent(dialect: Dialect) {
    let (database, recording) = Saved::OldestRows.upgraded(dialect);
    let (api, webhooks) = (Scripted::<Api>::start(), webhooks(&recording));
    let is_refunded = |(.., order): &&(&str, &str, Value)| {
        (201..=203).contains(&order["id"].as_u64().unwrap_or_default())
            && order["refunds"][0].is_object()
    };
    let refunded: Vec<_> = webhooks.iter().filter(is_refunded).collect();
    api.with(|api| {
        api.orders = refunded.iter().map(|(.., order)| order.clone()).collect();
        api.refunds = api
            .orders
            .iter()
            .map(|order| order["refunds"][0].clone())
            .collect();
    });
    database.execute(&format!(
        "UPDATE shops SET url = 'http://{}' WHERE url IS NOT NULL",
        api.address()
    ));
    // The decision outlives everything that expires.
    let (mut db, never) = (
        connect(&database),
        "2999-01-01T00:00:00".parse().expect("a date"),
    );
    while db
        .transaction(LOCK_WAIT, |db| {
            retention::purge(db, &"acme".into(), never, 100)
        })
        .expect("the database works")
        > 0
    {}

    let service = Process::serve(database.url(), &[SECRET, ("ORDERS_RELAY", "off")]);
    for webhook in refunded {
        resend(&service, webhook).await;
    }
    inbox_on(&database, &[SECRET, KEY])
        .process_once()
        .await
        .expect("the database works");
    let orders = database.rows(
            "SELECT external_order_id, paid_amount, refunded_amount FROM orders WHERE channel = 'woocommerce/cz' ORDER BY 1",
        );
    let amounts = |row: &Value| {
        json!([
            row["external_order_id"],
            row["paid_amount"],
            row["refunded_amount"]
        ])
    };
    let expected = json!([
        ["201", "12.5", "0"],
        ["202", "12.5", "5"],
        ["203", "7.5", "5"]
    ]);
    assert_eq!(
        orders.iter().map(amounts).collect::<Value>(),
        expected,
        "{dialect:?}"
    );
    assert_eq!(
        database.count("issues WHERE channel = 'woocommerce/cz' AND state = 'open'"),
        0
    );
}

#[db_test]
async fn a_failed_webhook_is_processed_when_its_cause_is_gone(dialect: Dialect) {
    let (database, _) = Saved::OldestRows.upgraded(dialect);
    let mut db = connect(&database);
    let revoked = shop::find(&mut db, &"acme".into(), "woocommerce/hu")
        .expect("the database works")
        .expect("it exists");
    save_shop(&mut db, revoked).expect("it gets a new key");
    inbox_on(&database, &[])
        .process_once()
        .await
        .expect("the database works");
    let counts = ["orders", "issues"]
        .map(|table| database.count(&format!("{table} WHERE external_order_id = '301'")));
    assert_eq!(counts, [1, 0], "{dialect:?}");
}

#[db_test]
async fn refunds_without_a_split_are_not_sent_again(dialect: Dialect) {
    let (database, recording) = Saved::UnsplitRefunds.upgraded(dialect);
    let api = Scripted::<Api>::start();
    database.execute(&format!(
        "UPDATE shops SET url = 'http://{}'",
        api.address()
    ));
    let service = Process::serve(database.url(), &[SECRET]);
    let inbox = inbox_on(&database, &[KEY]);
    let issues =
        || database.rows("SELECT external_order_id, code, state FROM issues ORDER BY 1, 2, 3");
    let effects_before = effects(&database);
    let issues_before = issues();

    let webhooks = recording["webhooks"].as_array().expect("a list");
    for webhook in webhooks {
        let order = &webhook["order"];
        let latest = webhooks
            .iter()
            .rfind(|other| other["order"]["id"] == order["id"])
            .expect("at least this one");
        api.with(|api| {
            api.orders = vec![latest["order"].clone()];
            api.refunds
                .clone_from(latest["refunds"].as_array().expect("a list"));
        });
        resend(
            &service,
            &(
                text(&recording["webhookPath"]),
                "order.updated",
                order.clone(),
            ),
        )
        .await;
        inbox.process_once().await.expect("the database works");
    }
    assert_eq!(database.count("inbox_events WHERE due_at IS NOT NULL"), 0);
    // The row of order 22 lacks the hold that its last webhook has.
    assert_eq!(
        effects_since(&database, &effects_before),
        ["22 confirmed", "22 order.held"],
        "{dialect:?}"
    );
    let hold = "issues WHERE external_order_id = '22' AND code = 'goods_stopped'";
    assert_eq!(database.count(hold), 1);
    database.execute(&format!("DELETE FROM {hold}"));
    assert_eq!(issues(), issues_before, "{dialect:?}");
}

#[db_test]
async fn orders_without_variants_and_checkout_fields_stay_so_until_the_shop_edits_them(
    dialect: Dialect,
) {
    let (database, recording) = Saved::UnsplitRefunds.upgraded(dialect);
    // Without a stored snapshot, the shop's order is compared only with ours.
    database.execute("UPDATE shop_orders SET snapshot = NULL");
    let service = Process::serve(database.url(), &[SECRET]);
    let inbox = inbox_on(&database, &[KEY]);
    let before = effects(&database);
    let issues_before = database.count("issues");
    let save = async |id: u32, edit: fn(&mut Value)| {
        let mut webhooks = recording["webhooks"].as_array().expect("a list").iter();
        let mut order = webhooks
            .rfind(|webhook| webhook["order"]["id"] == id)
            .expect("it is recorded")["order"]
            .clone();
        order["date_modified_gmt"] = json!("2027-01-01T23:00:00");
        edit(&mut order);
        resend(
            &service,
            &(text(&recording["webhookPath"]), "order.updated", order),
        )
        .await;
        inbox.process_once().await.expect("the database works");
    };
    for id in [24, 25, 26] {
        save(id, |order| {
            order["shipping"]["phone"] = json!("+49 30 5550123");
        })
        .await;
    }
    assert_eq!(
        (effects_since(&database, &before), database.count("issues")),
        (vec![], issues_before)
    );

    save(24, |order| order["customer_note"] = json!("Ring twice")).await;
    assert_eq!(
        database.count("orders WHERE document LIKE '%Ring twice%'"),
        1
    );
    assert_eq!(
        database.count("order_lines WHERE document LIKE '%variantId%'"),
        0
    );
    save(26, |order| order["meta_data"][3]["value"] = json!("743")).await;
    assert_eq!(
        database.count("orders WHERE document LIKE '%Musterweg 743 a%Mitte%'"),
        1
    );
}

#[db_test]
async fn money_that_was_booked_by_hand_is_never_sent_and_no_issue_reopens(dialect: Dialect) {
    assert_manual_bookings_hold(Saved::CurrentRows, dialect).await;
}

#[db_test]
async fn money_that_only_a_closed_issue_recorded_is_never_sent(dialect: Dialect) {
    assert_manual_bookings_hold(Saved::Version0_3, dialect).await;
}

/// The shop's API now returns every refund, also those that operators had to book by hand.
async fn assert_manual_bookings_hold(saved: Saved, dialect: Dialect) {
    let (database, recording) = saved.upgraded(dialect);
    let api = Scripted::<Api>::start();
    database.execute(&format!(
        "UPDATE shops SET url = 'http://{}' WHERE url IS NOT NULL",
        api.address()
    ));
    let service = Process::serve(database.url(), &[SECRET]);
    let inbox = inbox_on(&database, &[KEY]);
    let before = effects(&database);
    let closed_before = closed_issues(&database);

    let webhooks = recording["webhooks"].as_array().expect("a list");
    for webhook in webhooks {
        let order = &webhook["order"];
        let latest = webhooks
            .iter()
            .rfind(|other| other["order"]["id"] == order["id"])
            .expect("at least this one");
        api.with(|api| {
            api.orders = vec![latest["order"].clone()];
            api.refunds
                .clone_from(latest["refunds"].as_array().expect("a list"));
        });
        let path = text(&webhook["path"]);
        resend(&service, &(path, "order.updated", order.clone())).await;
        inbox.process_once().await.expect("the database works");
    }

    assert_eq!(database.count("inbox_events WHERE due_at IS NOT NULL"), 0);
    // Only two open issues can end. The edit of order 28 now applies, so its payment fits, and
    // the refund of order 40 gets its details.
    assert_eq!(
        effects_since(&database, &before),
        [
            "28 confirmed",
            "28 order.amended",
            "28 payment",
            "28 payment.received",
            "40 confirmed",
            "40 refund",
            "40 refund.created"
        ],
        "{dialect:?}"
    );
    assert_eq!(closed_issues(&database), closed_before, "{dialect:?}");
}

#[db_test]
async fn saving_the_orders_of_version_1_0_again_sends_and_raises_nothing(dialect: Dialect) {
    let (database, recording) = Saved::Version1_0.upgraded(dialect);
    let api = Scripted::<Api>::start();
    database.execute(&format!(
        "UPDATE shops SET url = 'http://{}' WHERE url IS NOT NULL",
        api.address()
    ));
    let service = Process::serve(database.url(), &[SECRET, ("ORDERS_RELAY", "off")]);
    let inbox = inbox_on(&database, &[KEY]);
    let issues = || database.rows("SELECT issue_id, state FROM issues ORDER BY 1");
    let (effects_before, issues_before) = (effects(&database), issues());

    let webhooks = recording["webhooks"].as_array().expect("a list");
    for date in ["2027-01-04T23:00:00", "2027-01-04T23:30:00"] {
        for id in [101, 103, 201] {
            let latest = webhooks.iter().rfind(|sent| sent["order"]["id"] == id);
            let latest = latest.expect("it is recorded");
            let mut order = latest["order"].clone();
            order["date_modified_gmt"] = json!(date);
            api.with(|api| api.refunds = latest["refunds"].as_array().cloned().unwrap_or_default());

            resend(&service, &(text(&latest["path"]), "order.updated", order)).await;
            inbox.process_once().await.expect("the database works");
        }

        assert_eq!(database.count("inbox_events WHERE due_at IS NOT NULL"), 0);
        assert_eq!(effects_since(&database, &effects_before), [""; 0], "{date}");
        assert_eq!(issues(), issues_before, "{date}");
        database.execute("UPDATE shop_orders SET snapshot = NULL");
    }
}

/// Version 1.0.0 let an unpaid order ship while it was on hold, and stored a shop's rounded figures.
/// The saved database has neither, so the rows of order 201 are changed to that before the upgrade.
#[db_test]
async fn an_unpaid_order_of_version_1_0_stays_as_it_is_until_its_status_changes(dialect: Dialect) {
    for (status, method, [net, tax, total]) in [
        ("on-hold", "bacs", ["30.00", "5.70", "35.70"]),
        ("processing", "cod", ["30", "6", "36"]),
    ] {
        let database = Saved::Version1_0.load(dialect);
        let of_order = "WHERE external_order_id = '201'";
        let row = &database.rows(&format!("SELECT snapshot FROM shop_orders {of_order}"))[0];

        let mut order: Value = serde_json::from_str(text(&row["snapshot"])).expect("it is JSON");
        (order["status"], order["payment_method"]) = (json!(status), json!(method));
        (order["total"], order["total_tax"]) = (json!(total), json!(tax));
        order["date_paid_gmt"] = Value::Null;
        let line = &mut order["line_items"][0];
        (line["total"], line["total_tax"]) = (json!(net), json!(tax));
        line["taxes"][0]["total"] = json!(tax);

        let document = format!(
            r#"replace(replace(replace(document, '"5.7"', '"{tax}"'), '"35.7"', '"{total}"'),
                'stripe', '{method}')"#
        );
        database.execute(&format!(
            "UPDATE shop_orders SET snapshot = '{order}' {of_order}; \
             UPDATE orders SET document = {document}, paid_amount = '0', \
                payment_status = 'unpaid', booked_by_hand = NULL {of_order}; \
             UPDATE order_lines SET document = {document} \
                WHERE order_id IN (SELECT order_id FROM orders {of_order}); \
             DELETE FROM issues {of_order}"
        ));
        migrate(&config(database.url(), &[]).database).expect("the migrations apply");

        let service = Process::serve(database.url(), &[SECRET, ("ORDERS_RELAY", "off")]);
        let inbox = inbox_on(&database, &[]);
        let shop = &database.rows("SELECT path FROM shops WHERE tenant_id = 'globex'")[0];
        let path = format!("/v1/shops/{}", text(&shop["path"]));
        let before = effects(&database);
        let save = async |hour: u8, status: &str| {
            let mut saved = order.clone();
            saved["date_modified_gmt"] = json!(format!("2027-01-04T{hour}:00:00"));
            saved["status"] = json!(status);
            resend(&service, &(&path, "order.updated", saved)).await;
            inbox.process_once().await.expect("the database works");
            database.execute("UPDATE shop_orders SET snapshot = NULL");
        };

        for hour in [21, 22] {
            save(hour, status).await;
            assert_eq!(effects_since(&database, &before), [""; 0], "{status}");
            assert_eq!(database.count(&format!("issues {of_order}")), 0, "{status}");
        }

        save(23, "pending").await;
        assert_eq!(database.count(&format!("orders {of_order} AND on_hold")), 1);
    }
}

/// `holds.rs` tests what follows from each status.
#[db_test]
fn an_upgrade_remembers_which_orders_were_on_hold(dialect: Dialect) {
    let database = Saved::Version1_0.load(dialect);
    database.execute(
        r#"UPDATE shop_orders SET snapshot = CASE external_order_id
            WHEN '101' THEN '{"id":101,"parent_id":0,"status":"on-hold"}'
            WHEN '103' THEN '{"id":103,"parent_id":0,"status":"pending"}'
            WHEN '201' THEN snapshot
        END"#,
    );

    migrate(&config(database.url(), &[]).database).expect("the migrations apply");

    assert_eq!(
        database.rows("SELECT status FROM shop_orders ORDER BY external_order_id"),
        [Some("on-hold"), Some("pending"), Some(""), None].map(|status| json!({"status": status}))
    );
    assert_eq!(database.count("shops WHERE NOT has_shipped_on_hold"), 0);
}
