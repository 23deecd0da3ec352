//! The gateway conformance suite, against a real Tryton.

use std::time::Duration;

use chrono::NaiveDate;
use connector::erp::{Gateway, MessageType, Target};
use connector::{Failure, Receipt};
use futures_util::future::join_all;
use order_service::config::Secrets;
use order_service::connections::connectors::Gateways;
use serde_json::json;
use support::conformance::{
    Trial, check_conformance, check_mappings, check_payment_notes, check_payments_after_restore,
};

use super::server::Tryton;
use super::tenant::{KEY, connection};

/// As many as are under way at most on one connection.
const CONCURRENT_REQUESTS: usize = 4;

fn gateways(tryton: &Tryton) -> Gateways {
    let secrets = Secrets::from_iter([(KEY.to_owned(), tryton.bearer().to_owned())]);
    support::connectors::gateways(secrets, Duration::from_secs(25), true)
}

fn gateway(tryton: &Tryton, target: Target) -> Box<dyn Gateway> {
    gateways(tryton)
        .open(&connection(tryton, tryton.address(), target))
        .expect("it is well configured")
}

fn trial(prefix: &str) -> Trial<'_> {
    let midnight = |year| {
        NaiveDate::from_ymd_opt(year, 1, 1)
            .and_then(|day| day.and_hms_opt(0, 0, 0))
            .expect("a date")
    };
    Trial {
        kind: "tryton",
        prefix,
        sku: "MUG-01",
        now: midnight(2026),
        since: midnight(2000),
    }
}

#[actix_web::test]
async fn a_mapped_sku_is_sold_and_the_sale_has_a_page() {
    let tryton = Tryton::start();
    check_mappings(
        &gateways(&tryton),
        &connection(&tryton, tryton.address(), Target::Draft),
        &trial("mapped"),
    )
    .await;
}

#[actix_web::test]
async fn gateway_passes_the_conformance_suite() {
    let tryton = Tryton::start();
    for target in [Target::Draft, Target::Quotation] {
        let prefix = format!("{target:?}");
        let made = check_conformance(&*gateway(&tryton, target), &trial(&prefix)).await;
        assert_eq!(
            tryton.count(&format!("sale_sale WHERE web_id LIKE '{prefix}/%'")),
            made
        );
    }
    assert_eq!(
        tryton.rows("SELECT state FROM sale_sale ORDER BY id"),
        ["cancelled", "draft", "cancelled", "quotation"].map(|state| json!({"state": state})),
    );
    // Each payment was told twice.
    assert_eq!(tryton.count("ir_note"), 2);
    check_payment_notes(&*gateway(&tryton, Target::Draft), &trial("restored")).await;
    assert_eq!(tryton.count("ir_note"), 6);
    check_payments_after_restore(&*gateway(&tryton, Target::Draft), &trial("renamed"), "cod").await;
    assert_eq!(tryton.count("ir_note"), 10);
}

/// The ERP's unique constraint, not our lookup, decides between concurrent requests.
#[actix_web::test]
async fn concurrent_requests_create_one_sale() {
    let tryton = Tryton::start();
    let (gateway, order) = (
        gateway(&tryton, Target::Draft),
        trial("race").delivery(MessageType::OrderCreated, 1),
    );
    let taken = join_all((0..CONCURRENT_REQUESTS).map(|_| gateway.send(&order))).await;
    let first = taken
        .iter()
        .filter(|taken| matches!(taken, Ok(Receipt { before: false, .. })))
        .count();
    assert_eq!((tryton.count("sale_sale"), first), (1, 1), "{taken:?}");
    // A database that was busy too long leaves an unknown outcome, and never a "no".
    let honest = |taken: &Result<Receipt, Failure>| {
        matches!(
            taken,
            Ok(_) | Err(Failure::Unknown(_) | Failure::NotDelivered(_))
        )
    };
    assert!(taken.iter().all(honest), "{taken:?}");
    assert!(gateway.send(&order).await.is_ok_and(|taken| taken.before));
}
