//! An upgrade from version 1.1.0 releases, ships and sends nothing by itself.
//!
//! The saved database has only ordinary orders. So each test changes the rows of the paid order 41
//! to what that version stored for another kind of order, and upgrades afterwards.

use order_service_server::app::migrate;
use serde_json::{Value, json};
use support::database::{Database, Dialect};
use support::db_test;
use support::process::Process;
use support::settings::config;
use support::woocommerce::{SECRET, inbox_on};

use super::upgrade::{effects, effects_since, resend};
use crate::db::upgrade::Saved;

const OF_ORDER: &str = "WHERE external_order_id = '41'";

/// Makes the order a cheque that waits for its payment.
const WAITING: &str = r#"DELETE FROM payments WHERE order_id IN
        (SELECT order_id FROM orders WHERE external_order_id = '41');
    UPDATE orders SET held = TRUE, paid_amount = '0', payment_status = 'unpaid',
        to_ship_since = NULL,
        document = replace(document, '"stripe"', '"cheque","holdUntilPaid":true')
    WHERE external_order_id = '41'"#;

/// Upgrades with these fields in the order's snapshot, and after running `sql`. Then has the shop
/// save the order twice, and asserts that this has no effect, with or without the stored snapshot.
async fn upgrade_quietly(dialect: Dialect, fields: Value, sql: &str) -> Database {
    let database = Saved::Release("1.1.0").load(dialect);
    let row = &database.rows(&format!("SELECT snapshot FROM shop_orders {OF_ORDER}"))[0];
    let snapshot = row["snapshot"].as_str().expect("a snapshot");

    let mut order: Value = serde_json::from_str(snapshot).expect("it is JSON");
    for (name, value) in fields.as_object().expect("an object") {
        order[name] = value.clone();
    }
    let status = order["status"].as_str().expect("a status");
    database.execute(&format!(
        "UPDATE shop_orders SET snapshot = '{order}', status = '{status}' {OF_ORDER}; {sql}"
    ));

    let goods_and_messages = || {
        [
            "SELECT order_id, status, held, on_hold, fulfilment FROM orders ORDER BY 1",
            "SELECT message_id, state FROM outbox ORDER BY 1",
        ]
        .map(|query| database.rows(query))
    };
    let stored = goods_and_messages();
    migrate(&config(database.url(), &[]).database).expect("the migrations apply");
    assert_eq!(goods_and_messages(), stored);

    // The migrations give money that was booked by hand its own rows.
    let before = effects(&database);
    assert_eq!(database.count("inbox_events WHERE due_at IS NOT NULL"), 0);
    let was_late = can_be_late(&database);

    let service = Process::serve(database.url(), &[SECRET, ("ORDERS_RELAY", "off")]);
    let inbox = inbox_on(&database, &[]);
    let path = &database.rows("SELECT path FROM shops")[0]["path"];
    let path = format!("/v1/shops/{}", path.as_str().expect("a path"));

    for day in [6, 7] {
        order["date_modified_gmt"] = json!(format!("2027-01-0{day}T12:00:00"));
        resend(&service, &(&path, "order.updated", order.clone())).await;
        inbox.process_once().await.expect("the database works");

        let applied = format!("shop_orders {OF_ORDER} AND snapshot LIKE '%2027-01-0{day}T12%'");
        assert_eq!(database.count(&applied), 1);
        assert_eq!(effects_since(&database, &before), [""; 0]);
        database.execute("UPDATE shop_orders SET snapshot = NULL");
    }
    assert_eq!(can_be_late(&database), was_late);
    database
}

fn can_be_late(database: &Database) -> bool {
    database.count(&format!("orders {OF_ORDER} AND to_ship_since IS NOT NULL")) == 1
}

fn issues(database: &Database) -> Vec<Value> {
    database.rows(&format!("SELECT code FROM issues {OF_ORDER}"))
}

#[db_test]
async fn a_deposit_that_was_recorded_as_the_payment_stands(dialect: Dialect) {
    let database = upgrade_quietly(dialect, json!({"status": "partially-paid"}), "").await;

    assert_eq!(issues(&database).len(), 0);
    assert!(can_be_late(&database));
}

#[db_test]
async fn a_paid_pre_order_that_was_released_is_not_held(dialect: Dialect) {
    let database = upgrade_quietly(dialect, json!({"status": "pre-ordered"}), "").await;

    assert_eq!(issues(&database).len(), 0);
}

#[db_test]
async fn a_completed_order_stops_being_late_without_a_shipment(dialect: Dialect) {
    let completed = json!({"status": "completed", "date_completed_gmt": "2027-01-05T21:51:59"});
    let database = upgrade_quietly(dialect, completed, "").await;

    assert!(!can_be_late(&database));
}

#[db_test]
async fn a_completed_order_stays_late_if_the_erp_reports_shipments(dialect: Dialect) {
    let completed = json!({"status": "completed", "date_completed_gmt": "2027-01-05T21:51:59"});
    let reports = r#"UPDATE connections SET options = '{"reportsSales":true}'"#;
    let database = upgrade_quietly(dialect, completed, reports).await;

    assert!(can_be_late(&database));
}

#[db_test]
async fn goods_in_a_custom_status_keep_waiting_and_get_an_issue(dialect: Dialect) {
    let packing = json!({"status": "packing", "payment_method": "cheque", "date_paid_gmt": null});
    let database = upgrade_quietly(dialect, packing, WAITING).await;

    assert_eq!(issues(&database), [json!({"code": "unknown_status"})]);
}

#[db_test]
async fn an_upgraded_shop_remembers_from_when_transfers_release_orders(dialect: Dialect) {
    let waiting = json!({"status": "on-hold", "payment_method": "cheque", "date_paid_gmt": null});
    let database = upgrade_quietly(dialect, waiting, WAITING).await;

    assert_eq!(
        database.count("shops WHERE erp_payments_after > created_at"),
        1
    );
}

#[db_test]
async fn a_method_that_never_matched_releases_nothing(dialect: Dialect) {
    let waiting = json!({"status": "on-hold", "payment_method": "cheque", "date_paid_gmt": null});
    let sql = format!(r#"{WAITING}; UPDATE shops SET settings = '{{"shipUnpaid":["Cheque"]}}'"#);
    let database = upgrade_quietly(dialect, waiting, &sql).await;

    assert_eq!(database.count(&format!("orders {OF_ORDER} AND held")), 1);
}

#[db_test]
async fn a_note_that_is_read_differently_is_no_edit(dialect: Dialect) {
    let fields = json!({"meta_data": [
        {"key": "_floor_no", "value": "0"},
        {"key": "_extras", "value": ["card", "ribbon"]},
    ]});
    let sql = format!(
        r#"UPDATE shops SET settings = '{{"noteFields":["_floor_no","_extras"]}}';
        UPDATE orders SET document = replace(document, '"channel"',
            '"note":"extras: [\"card\",\"ribbon\"]","channel"') {OF_ORDER}"#
    );
    let database = upgrade_quietly(dialect, fields, &sql).await;

    assert_eq!(issues(&database).len(), 0);
}

#[db_test]
async fn the_start_date_keeps_its_instant_in_a_tenant_with_a_time_zone(dialect: Dialect) {
    let in_tokyo = r#"UPDATE connections SET options = '{"timeZone":"Asia/Tokyo"}'"#;
    let database = upgrade_quietly(dialect, json!({}), in_tokyo).await;

    assert_eq!(database.count("shops WHERE first_day_zone = 'UTC'"), 1);
}
