//! What every gateway keeps, kept by the gateway to Tryton with a real one behind it.

use std::time::Duration;

use chrono::NaiveDate;
use futures_util::future::join_all;
use order_service::config::Secrets;
use order_service::erp::Target;
use order_service::erp::{Failure, Gateway, Gateways, Notice, Receipt};
use serde_json::json;

use super::server::Tryton;
use super::tenant::{KEY, connection};
use support::conformance::{
    Trial, doubts_a_payment_from_before_a_restore, keeps_the_promises, notes_each_payment_once,
};

/// As many as are under way at most on one connection.
const RIVALS: usize = 4;

fn gateway(tryton: &Tryton, target: Target) -> Box<dyn Gateway> {
    let secrets = Secrets::from_iter([(KEY.to_owned(), tryton.bearer().to_owned())]);
    let gateways = Gateways::new(secrets, Duration::from_secs(25), true);
    gateways.open(&connection(tryton, tryton.address(), target)).expect("it is well configured")
}

fn trial(prefix: &str) -> Trial<'_> {
    let midnight = |year| NaiveDate::from_ymd_opt(year, 1, 1).and_then(|day| day.and_hms_opt(0, 0, 0)).expect("a date");
    Trial { kind: "tryton", prefix, sku: "MUG-01", now: midnight(2026), since: midnight(2000) }
}

#[actix_web::test]
async fn the_gateway_keeps_what_every_gateway_keeps() {
    let tryton = Tryton::start();
    for target in [Target::Draft, Target::Quotation] {
        let prefix = format!("{target:?}");
        let made = keeps_the_promises(&*gateway(&tryton, target), &trial(&prefix)).await;
        assert_eq!(tryton.count(&format!("sale_sale WHERE web_id LIKE '{prefix}/%'")), made);
    }
    assert_eq!(
        tryton.rows("SELECT state FROM sale_sale ORDER BY id"),
        ["cancelled", "draft", "cancelled", "quotation"].map(|state| json!({"state": state})),
    );
    // Each payment was told twice.
    assert_eq!(tryton.count("ir_note"), 2);
    notes_each_payment_once(&*gateway(&tryton, Target::Draft), &trial("restored")).await;
    assert_eq!(tryton.count("ir_note"), 6);
    doubts_a_payment_from_before_a_restore(&*gateway(&tryton, Target::Draft), &trial("renamed"), "cod").await;
    assert_eq!(tryton.count("ir_note"), 10);
}

/// What the ERP itself keeps unique, and not our look before it, decides between rivals.
#[actix_web::test]
async fn rivals_with_one_reference_make_one_sale() {
    let tryton = Tryton::start();
    let (gateway, order) = (gateway(&tryton, Target::Draft), trial("rivals").delivery(Notice::OrderCreated, 1));
    let taken = join_all((0..RIVALS).map(|_| gateway.tell(&order))).await;
    let first = taken.iter().filter(|taken| matches!(taken, Ok(Receipt { before: false, .. }))).count();
    assert_eq!((tryton.count("sale_sale"), first), (1, 1), "{taken:?}");
    // A database that was busy too long leaves a doubt, and never a "no".
    let honest =
        |taken: &Result<Receipt, Failure>| matches!(taken, Ok(_) | Err(Failure::Unknown(_) | Failure::NotDelivered(_)));
    assert!(taken.iter().all(honest), "{taken:?}");
    assert!(gateway.tell(&order).await.is_ok_and(|taken| taken.before));
}
