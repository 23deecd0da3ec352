//! Creating Odoo contacts. Finding existing ones is tested against the real Odoo.

use order_service::connectors::{Failure, MessageType, Outgoing, Receipt};
use order_service::store::connection::Connection;
use serde_json::json;

use super::{connection, gateway};
use crate::connectors::sales::{self, delivery};
use support::odoo::{FakeOdoo, OPTIONS};
use support::scripted::Action;

#[actix_web::test]
async fn contacts_are_created_once_and_never_updated() {
    let odoo = FakeOdoo::start();
    let with = |customer: &str, city: &str, vat: &str| {
        json!({"customerId": customer, "channel": "web", "currency": "EUR", "items": [{"sku": "ABC", "qty": 1}],
            "customer": {"phone": "+49 1", "business": {"name": "Acme", "vatNumber": vat}},
            "shippingAddress": {"firstName": "Ada", "lastName": "L", "lines": ["Weg 1", " Hof "], "city": city, "country": "DE"}})
    };
    let guest = json!({"customer": {"guest": true, "email": "a@example.org"}, "currency": "EUR", "items": [{"sku": "ABC", "qty": 1}]});
    let orders = [
        with("1", "Köln", "DE1"),
        with("1", "Köln", "DE2"),
        with("1", "Bonn", "DE1"),
        with("2", "Köln", "XX1"),
        guest,
    ];
    for (number, order) in orders.iter().enumerate() {
        let sent = delivery(MessageType::OrderCreated, &format!("web/{number}"), order);
        gateway(&odoo)
            .send(&sent)
            .await
            .unwrap_or_else(|failure| panic!("{number}: {failure}"));
    }
    let partners = odoo.with(|odoo| odoo.partners.clone());
    let seen: Vec<(&str, &str, &str)> = partners
        .iter()
        .map(|partner| {
            ["type", "city", "vat"]
                .map(|cell| partner[cell].as_str().unwrap_or_default())
                .into()
        })
        .collect();
    let expected = [
        ("contact", "Köln", "DE1"),
        ("invoice", "Köln", ""),
        // Odoo prints the customer's VAT number, so another number is another customer.
        ("contact", "Köln", "DE2"),
        ("invoice", "Köln", ""),
        ("invoice", "Bonn", ""),
        // Odoo rejects this number, and staff find it in the notes.
        ("contact", "Köln", ""),
        ("invoice", "Köln", ""),
        ("contact", "", ""),
    ];
    assert_eq!(seen, expected);
    assert_eq!(
        (
            &partners[0]["id"],
            &partners[0]["name"],
            &partners[0]["is_company"]
        ),
        (
            &json!("order_service.acme__customer__web__1__vat__DE1"),
            &json!("Acme"),
            &json!("1")
        )
    );
    assert_eq!(
        (&partners[5]["comment"], &partners[7]["name"]),
        (&json!("VAT number: XX1"), &json!("a@example.org"))
    );
    let address = ["name", "street", "street2", "phone"].map(|column| &partners[1][column]);
    assert_eq!(address, ["Ada L", "Weg 1", "Hof", "+49 1"]);
    // Another tenant with the same names in its shop has customers and orders of its own.
    let other = Connection {
        tenant_id: "other".into(),
        ..connection(&odoo, OPTIONS)
    };
    let taken = sales::gateway(&other)
        .send(&delivery(MessageType::OrderCreated, "web/0", &orders[0]))
        .await;
    assert_eq!(taken, Ok(Receipt::created(Some("S00006".to_owned()))));
}

#[actix_web::test]
async fn vat_number_survives_races_and_failed_checks() {
    let odoo = FakeOdoo::start();
    let order = json!({"customerId": "1", "currency": "EUR", "items": [{"sku": "ABC", "qty": 1}],
        "customer": {"business": {"name": "Acme", "vatNumber": "DE1"}}});
    let sent = delivery(MessageType::OrderCreated, "web/1", &order);
    for words in [
        "could not serialize access due to concurrent update",
        "Unknown error during import: <class 'TimeoutError'>: timed out",
    ] {
        odoo.script("res.partner/load", &[Action::RejectWith(words)]);
        assert!(
            matches!(
                gateway(&odoo).send(&sent).await,
                Err(Failure::NotDelivered(_))
            ),
            "{words}"
        );
    }
    let crash = [Action::RejectWith(
        "Unknown error during import: <class 'KeyError'>: 'valid'",
    )];
    odoo.script("res.partner/load", &crash);
    let after_an_outage = Outgoing {
        number: 50,
        ..sent.clone()
    };
    assert!(matches!(
        gateway(&odoo).send(&after_an_outage).await,
        Err(Failure::Crashed(_))
    ));
    gateway(&odoo).send(&sent).await.expect("it is taken");
    assert_eq!(odoo.with(|odoo| odoo.partners[0]["vat"].clone()), "DE1");

    let odoo = FakeOdoo::start();
    odoo.script("res.partner/load", &crash);
    gateway(&odoo)
        .send(&Outgoing {
            counted_attempts: 10,
            ..sent
        })
        .await
        .expect("a number that always crashes stops no order");
    assert_eq!(
        odoo.with(|odoo| odoo.partners[0]["vat"].clone()),
        json!(null)
    );
}
