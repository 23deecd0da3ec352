//! What an order costs in requests, and the limits of the cache that saves some.

use connector::erp::{MessageType, Outgoing};
use serde_json::{Value, json};
use support::odoo::FakeOdoo;

use super::{connection, created, gateway};
use crate::connectors::sales::{self, delivery, small};

const OPTIONS: &str = r#"{"database":"shop","taxes":{"19":14},"journals":{"card":6}}"#;

fn taxed(rate: u32) -> Value {
    json!({"customerId": "c", "currency": "EUR", "items": [{"sku": "ABC", "qty": 1, "total": "10", "taxes": [{"rate": rate}]}]})
}

fn payment(reference: &str) -> Outgoing {
    let paid =
        json!({"paymentId": reference, "amount": "11.9", "currency": "EUR", "method": "card"});
    delivery(MessageType::PaymentReceived, reference, &paid)
}

#[actix_web::test]
async fn a_paid_order_reads_no_master_data_and_looks_up_once() {
    let odoo = FakeOdoo::start();
    let gateway = sales::gateway(&connection(&odoo, OPTIONS));
    let mut before = 0;
    for reference in ["web/1", "web/2"] {
        before = odoo.all_requests().len();
        let order = delivery(MessageType::OrderCreated, reference, &taxed(19));
        gateway.send(&order).await.expect("it is created");
        gateway.advance(&order).await.expect("it is confirmed");
        gateway
            .send(&payment(reference))
            .await
            .expect("it is booked");
    }
    let expected = [
        "ir.model.data/check_object_reference",
        "product.product/search_read",
        "res.partner/load",
        "sale.order/load",
        "sale.order/read",
        "sale.order/action_confirm",
        "sale.order/web_read",
        "sale.order/read",
        "account.payment/load",
        "account.payment/read",
        "account.payment/action_post",
    ];
    assert_eq!(odoo.all_requests()[before..], expected);
}

#[actix_web::test]
async fn master_data_is_read_again_before_a_rejection_and_in_a_retry() {
    let odoo = FakeOdoo::start();
    let gateway = gateway(&odoo);
    odoo.with(|odoo| odoo.archived_tax = Some(17));
    for (reference, rate, number, reads) in [
        ("1", 19, 1, 1),
        ("2", 7, 1, 2),
        ("3", 7, 1, 2),
        ("4", 7, 2, 3),
    ] {
        let order = Outgoing {
            number,
            ..delivery(MessageType::OrderCreated, reference, &taxed(rate))
        };
        gateway.send(&order).await.expect(reference);
        assert_eq!(
            odoo.requests("account.tax/search_read"),
            reads,
            "{reference}"
        );
        odoo.with(|odoo| odoo.archived_tax = None);
    }
}

#[actix_web::test]
async fn a_remembered_id_that_names_another_sale_is_looked_up_again() {
    for field in ["origin", "create_date"] {
        let odoo = FakeOdoo::start();
        let gateway = sales::gateway(&connection(&odoo, OPTIONS));
        gateway
            .send(&created(&small(1)))
            .await
            .expect("it is created");
        odoo.with(|odoo| odoo.orders[0][field] = json!("another"));
        odoo.script(
            "ir.model.data/check_object_reference",
            &[support::scripted::Action::NotFound],
        );
        assert!(gateway.send(&payment("web/1")).await.is_err(), "{field}");
        assert_eq!(odoo.requests("account.payment/load"), 0);
    }
}
