//! Other versions than 19: JSON-RPC against responses recorded from 17 and 18, and what is known of
//! 20. The translation of fields is tested in the crate, with the same recordings.

use connector::Failure;
use connector::erp::{Gateway, MessageType};
use insta::assert_snapshot;
use serde_json::{Value, json};
use support::erp::{Request, http_response};
use support::odoo::{FakeOdoo, Odoo};
use support::relay::SECRET;
use support::scripted::{Action, Behaviour, Scripted};

use super::{connection, created, gateway, orders};
use crate::connectors::sales::{self, name_of, small};

const ODOO_17: &str = include_str!("../../../payloads/odoo/17.json");
const ODOO_18: &str = include_str!("../../../payloads/odoo/18.json");
const OPTIONS: &str = r#"{"database":"shop","login":"service"}"#;
const LOOKUP: &str = "ir.model.data/check_object_reference";

/// Replays responses by the name of their call. What it has none for goes to an Odoo 19.
#[derive(Default)]
struct Replay {
    responses: Value,
    upgraded: Odoo,
}

impl Behaviour for Replay {
    fn name(request: &Request) -> String {
        request
            .path
            .trim_start_matches("/jsonrpc?")
            .trim_start_matches("/web/webclient/")
            .to_owned()
    }

    fn execute(&mut self, request: &Request) -> String {
        match self.responses.get(Self::name(request)) {
            Some(response) => http_response(200, "", &response.to_string()),
            None => self.upgraded.execute(request),
        }
    }

    fn rejection(name: &str) -> String {
        Odoo::rejection(name)
    }

    fn not_found() -> String {
        Odoo::not_found()
    }
}

fn replay(recording: &str) -> (Scripted<Replay>, Box<dyn Gateway>) {
    let odoo = Scripted::<Replay>::start();
    odoo.with(|odoo| {
        odoo.responses =
            serde_json::from_str::<Value>(recording).expect("JSON")["responses"].take();
    });
    let gateway = sales::gateway(&sales::connection(
        "odoo",
        &format!("http://{}", odoo.address()),
        OPTIONS,
    ));
    (odoo, gateway)
}

#[actix_web::test]
async fn errors_with_status_200_are_classified_by_name() {
    let mut messages = Vec::new();
    for recording in [ODOO_17, ODOO_18] {
        for (call, error, meaning) in [
            ("res.users/authenticate", "wrong login", "unauthorized"),
            ("res.users/authenticate", "wrong database", "not delivered"),
            (LOOKUP, "wrong key", "unauthorized"),
            (LOOKUP, "missing right", "misconfigured"),
            ("sale.order/default_get", "missing model", "misconfigured"),
            (LOOKUP, "rejection", "unreachable"),
        ] {
            let (odoo, gateway) = replay(recording);
            odoo.with(|odoo| odoo.responses[call] = odoo.responses[error].clone());
            let failure = gateway.find(&created(&small(1))).await.expect_err(error);
            assert_eq!(name_of(&failure), meaning, "{error}: {failure:?}");
            messages.push(format!("{error}: {failure}"));
        }
    }
    assert_snapshot!(messages.join("\n"), @"
    wrong login: the ERP rejected the API key in ORDERS_SECRET_HOOK for --login service; it has expired, or is another user's
    wrong database: the ERP returned a database error: does the database 'shop' exist, and is it up?
    wrong key: the ERP rejected the API key in ORDERS_SECRET_HOOK; Odoo's keys expire after at most 90 days, so create a new one
    missing right: the API user lacks a permission in the ERP: You are not allowed to access 'System Parameter' (ir.config_parameter) records.

    This operation is allowed for the following groups:
    	- Administration/Settings

    Contact your administrator to request access if necessary.
    missing model: the ERP has no sale.order; is the app that provides it installed?
    rejection: the ERP rejected the lookup: The following orders are not in a state requiring confirmation: S00001
    wrong login: the ERP rejected the API key in ORDERS_SECRET_HOOK for --login service; it has expired, or is another user's
    wrong database: the ERP returned a database error: does the database 'shop' exist, and is it up?
    wrong key: the ERP rejected the API key in ORDERS_SECRET_HOOK; Odoo's keys expire after at most 90 days, so create a new one
    missing right: the API user lacks a permission in the ERP: You are not allowed to access 'System Parameter' (ir.config_parameter) records.

    This operation is allowed for the following groups:
    	- Administration/Settings

    Contact your administrator to request access if necessary.
    missing model: the ERP has no sale.order; is the app that provides it installed?
    rejection: the ERP rejected the lookup: Some orders are not in a state requiring confirmation.
    ");
}

#[actix_web::test]
async fn a_proxys_response_is_no_success_and_reveals_no_key() {
    let (odoo, gateway) = replay(ODOO_18);
    let quoted =
        json!({"name": "builtins.TypeError", "message": format!("bad request: {}", SECRET.1)});
    let mut failures = Vec::new();
    for response in [json!({}), json!({"jsonrpc": "2.0", "error": quoted})] {
        odoo.with(|odoo| odoo.responses[LOOKUP] = response);
        let failure = gateway
            .find(&created(&small(1)))
            .await
            .expect_err("it is no success")
            .to_string();
        assert!(!failure.contains(SECRET.1), "{failure}");
        failures.push(failure);
    }
    assert!(failures[1].contains("[redacted]"), "{failures:?}");
    assert_snapshot!(failures.join("\n"), @"
    the ERP's response does not show whether the request succeeded
    the ERP rejected the lookup: bad request: [redacted]
    ");
}

#[actix_web::test]
async fn an_upgrade_of_odoo_needs_no_new_settings() {
    let (odoo, gateway) = replay(ODOO_17);
    let of_18 = serde_json::from_str::<Value>(ODOO_18).expect("JSON")["responses"].take();
    for (upgrade, logins) in [
        (None, 1),
        (None, 1),
        (Some(of_18), 2),
        (Some(Value::Null), 2),
    ] {
        if let Some(responses) = upgrade {
            odoo.with(|odoo| odoo.responses = responses);
        }
        assert_eq!(
            (
                gateway.link("web/1").await,
                odoo.requests("res.users/authenticate")
            ),
            (Ok(None), logins)
        );
    }
    assert_eq!(odoo.requests(&format!("/json/2/{LOOKUP}")), 1);
}

#[actix_web::test]
async fn either_name_of_a_renamed_field_passes_the_check() {
    for (version, missing) in [
        ("19.0", "forecasted_location_id"),
        ("20.0", "location_final_id"),
        ("19.0", "mrp.bom.line/uom_id"),
        ("20.0", "mrp.bom.line/product_uom_id"),
        ("19.0", "res.currency/rate_date"),
        ("20.0", "res.currency/date"),
    ] {
        let odoo = FakeOdoo::start();
        odoo.with(|odoo| (odoo.version, odoo.missing_field) = (Some(version), Some(missing)));

        let gateway = sales::gateway(&connection(&odoo, OPTIONS));
        let checked = gateway.ping(created(&small(1)).now).await;
        assert!(checked.is_ok(), "{version}: {checked:?}");
    }
}

#[actix_web::test]
async fn check_says_what_a_version_lacks() {
    let odoo = FakeOdoo::start();
    odoo.with(|odoo| odoo.missing_field = Some("printed"));
    let mut messages = Vec::new();
    for (version, options) in [
        ("16.0", OPTIONS),
        ("saas~18.3", support::odoo::OPTIONS),
        ("21.0", OPTIONS),
    ] {
        odoo.with(|odoo| odoo.version = Some(version));
        let checked = sales::gateway(&connection(&odoo, options))
            .ping(created(&small(1)).now)
            .await;
        let Err(Failure::Misconfigured(text)) = checked else {
            panic!("{checked:?}")
        };
        messages.push(text);
    }
    assert_snapshot!(messages.join("\n"), @"
    Odoo 16.0 is too old; the service needs Odoo 17 or later
    Odoo saas~18.3 needs the API user's login; run 'erp change' with --login
    Odoo 21.0 lacks fields that the service uses, or hides them from the API user: stock.picking.printed
    ");
}

#[actix_web::test]
async fn a_later_version_gets_a_warning_and_sells_by_weight() {
    let odoo = FakeOdoo::start();
    odoo.with(|odoo| (odoo.version, odoo.missing_field) = (Some("21.0"), Some("rounding")));
    let gateway = gateway(&odoo);
    assert_snapshot!(gateway.choices().await.expect("it responds")[0], @"warning: the service is tested up to Odoo 20, and this is Odoo 21.0; begin with --target draft, and compare the first orders");
    let order = json!({"customerId": "c", "currency": "EUR", "items": [{"sku": "COFFEE", "qty": 250, "unit": "GRM"}]});
    gateway.send(&created(&order)).await.expect("it is created");
    assert_eq!(
        orders(&odoo)[0]["sent"][1][0]["order_line/product_uom_qty"],
        "0.25"
    );
}

#[actix_web::test]
async fn a_draft_whose_number_is_taken_is_posted_with_the_next() {
    for (state_of_other, is_taken) in [("posted", true), ("draft", false)] {
        let odoo = FakeOdoo::start();
        let gateway = sales::gateway(&connection(
            &odoo,
            r#"{"database":"shop","journals":{"card":6}}"#,
        ));
        gateway.send(&created(&small(1))).await.expect("it is sold");
        let own =
            json!({"id": 1, "name": "PBNK1/2026/00001", "state": "draft", "posted_before": false});
        let other = json!({"id": 2, "name": own["name"], "state": state_of_other});
        odoo.with(|odoo| odoo.credit_notes = vec![own, other]);
        odoo.script("account.payment/action_post", &[Action::Reject]);
        let paid =
            json!({"paymentId": "pay_1", "amount": "5", "currency": "EUR", "method": "card"});
        let sent = gateway
            .send(&sales::delivery(
                MessageType::PaymentReceived,
                "web/1",
                &paid,
            ))
            .await;
        assert_eq!(
            (sent.is_ok(), odoo.requests("account.move/write")),
            (is_taken, usize::from(is_taken)),
            "{sent:?}"
        );
    }
}
