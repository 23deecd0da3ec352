//! Creating Odoo contacts, and telling buyers apart. Finding a customer by VAT number, and an
//! address again, is tested against the real Odoo.

use connector::erp::{MessageType, Outgoing};
use connector::{Failure, Receipt};
use order_service::connections::connection::Connection;
use serde_json::{Value, json};
use support::odoo::{FakeOdoo, OPTIONS};
use support::scripted::Action;

use super::{connection, created, gateway, orders};
use crate::connectors::sales::{self, delivery};

#[actix_web::test]
async fn contacts_are_created_once_and_never_updated() {
    let odoo = FakeOdoo::start();
    let with = |customer: &str, city: &str, vat: &str| {
        json!({"customerId": customer, "channel": "web", "currency": "EUR", "items": [{"sku": "ABC", "qty": 1}],
            "customer": {"phone": "+49 1", "business": {"name": "Acme", "vatNumber": vat}},
            "shippingAddress": {"firstName": "Ada", "lastName": "L", "lines": ["Weg 1", " Hof "], "city": city, "country": "DE"}})
    };
    let guest = json!({"customer": {"guest": true, "email": "a@example.org"}, "currency": "EUR", "items": [{"sku": "ABC", "qty": 1}]});
    let all = [
        with("1", "Köln", "DE1"),
        with("1", "Köln", "DE2"),
        with("1", "Bonn", "DE1"),
        with("2", "Köln", "XX1"),
        guest,
    ];
    for (number, order) in all.iter().enumerate() {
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
        .send(&delivery(MessageType::OrderCreated, "web/0", &all[0]))
        .await;
    assert_eq!(taken, Ok(Receipt::created(Some("S00006".to_owned()))));
}

#[actix_web::test]
async fn a_contact_has_the_phone_of_its_address_or_else_the_customers() {
    for (of_customer, of_address, expected) in [
        (Some("+49 1"), Some("+49 2"), ["+49 1", "+49 2"]),
        (Some("+49 1"), Some(" "), ["+49 1", "+49 1"]),
        (None, Some("+49 2"), ["+49 2", "+49 2"]),
    ] {
        let odoo = FakeOdoo::start();
        let order = json!({"customerId": "1", "currency": "EUR", "items": [{"sku": "ABC", "qty": 1}],
            "customer": {"name": "Anna Erste", "phone": of_customer},
            "shippingAddress": {"lastName": "Zweiter", "lines": ["Weg 1"], "country": "DE", "phone": of_address}});

        gateway(&odoo)
            .send(&created(&order))
            .await
            .expect("it is taken");

        // The first contact is the customer, and the second the recipient.
        let partners = odoo.with(|odoo| odoo.partners.clone());
        assert_eq!([&partners[0]["phone"], &partners[1]["phone"]], expected);
    }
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

fn order_of(customer: &Value) -> Value {
    json!({"customerId": "7", "customer": customer, "currency": "EUR", "items": [{"sku": "ABC", "qty": 1}]})
}

#[actix_web::test]
async fn two_people_with_one_address_or_account_are_two_customers() {
    let names = [
        "Anna Müller",
        "Bernd Müller",
        "anna mueller",
        "Müller, Bernd",
    ];

    for mut customer in [
        json!({"guest": true, "email": "orders@shop.example"}),
        json!({"email": "orders@shop.example"}),
        json!({}),
    ] {
        let odoo = FakeOdoo::start();
        let gateway = gateway(&odoo);
        for (number, name) in names.into_iter().enumerate() {
            customer["name"] = json!(name);
            let reference = format!("web/{number}");
            let order = delivery(MessageType::OrderCreated, &reference, &order_of(&customer));
            gateway.send(&order).await.expect(name);
        }

        let sales = orders(&odoo);
        let customers: Vec<&Value> = sales
            .iter()
            .map(|sale| &sale["sent"][0]["partner_id/.id"])
            .collect();
        assert_eq!(customers, ["1", "2", "1", "2"], "{customer}");
    }
}

#[actix_web::test]
async fn a_person_and_their_company_with_one_account_are_two_customers() {
    let person = json!({"name": "Anna Erste"});
    let company = json!({"name": "Anna Erste", "business": {"name": "Anna Erste GmbH"}});

    for [first, second] in [[&person, &company], [&company, &person]] {
        let odoo = FakeOdoo::start();
        let gateway = gateway(&odoo);
        for (number, customer) in [first, second, first, second].into_iter().enumerate() {
            let reference = format!("web/{number}");
            let order = delivery(MessageType::OrderCreated, &reference, &order_of(customer));
            gateway.send(&order).await.expect("it is taken");
        }

        let sales = orders(&odoo);
        let customers: Vec<&Value> = sales
            .iter()
            .map(|sale| &sale["sent"][0]["partner_id/.id"])
            .collect();
        assert_eq!(customers, ["1", "2", "1", "2"], "{first}");
    }
}

/// Existing customers have these ids, and an order without an e-mail address finds
/// its customer only by them.
#[actix_web::test]
async fn the_first_buyer_keeps_the_external_id_of_the_account() {
    let odoo = FakeOdoo::start();
    let order = created(&order_of(&json!({"name": "Anna Müller"})));

    gateway(&odoo).send(&order).await.expect("it is taken");

    let id = odoo.with(|odoo| odoo.partners[0]["id"].clone());
    assert_eq!(id, "order_service.acme__customer____7");
}

#[actix_web::test]
async fn a_sale_does_not_get_payment_terms_that_grant_a_discount() {
    for (terms, expected) in [(None, None), (Some(1), None), (Some(2), Some(""))] {
        let odoo = FakeOdoo::start();
        odoo.with(|odoo| odoo.payment_terms = terms);
        let order = created(&order_of(&json!({"name": "Anna Müller"})));

        gateway(&odoo).send(&order).await.expect("it is taken");

        let cell = orders(&odoo)[0]["sent"][0]["payment_term_id/.id"].clone();
        assert_eq!(cell.as_str(), expected, "{terms:?}");
    }
}
