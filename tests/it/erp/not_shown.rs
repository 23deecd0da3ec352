//! An ERP reports no error, and yet a record does not show how things stand. Nothing wrong and final follows from that.

use order_service::erp::{Failure, Listing, Notice, Outgoing, Receipt};
use serde_json::{Value, json};

use super::sales::{connection, delivery, gateway, name_of, refund, small};
use support::odoo::{self, FakeOdoo};
use support::scripted::Say;
use support::tryton::{self, FakeTryton};

#[actix_web::test]
async fn an_odoo_whose_replica_is_behind_is_asked_again() {
    let erp = FakeOdoo::start();
    let gateway = gateway(&connection("odoo", &erp.url(), odoo::OPTIONS));
    let (order, cancel) =
        (delivery(Notice::OrderCreated, "web/1", &small(1)), delivery(Notice::OrderCancelled, "web/1", &Value::Null));
    gateway.tell(&order).await.expect("it is taken");
    erp.with(|erp| erp.replica = Some(erp.orders[0].clone()));
    assert_eq!(gateway.advance(&order).await.map_err(|failure| name_of(&failure)), Err("unknown"));
    for (number, meaning) in [(2, "unknown"), (8, "conflict")] {
        let again = Outgoing { number, ..delivery(Notice::OrderCreated, "web/1", &small(1)) };
        assert_eq!(gateway.advance(&again).await.map_err(|failure| name_of(&failure)), Err(meaning));
    }
    erp.with(|erp| erp.replica = None);
    gateway.advance(&order).await.expect("it shows the confirmation");

    erp.with(|erp| (erp.replica, erp.orders[0]["delivery_status"]) = (Some(erp.orders[0].clone()), json!("full")));
    assert_eq!(gateway.tell(&cancel).await.map_err(|failure| name_of(&failure)), Err("unknown"));
    erp.with(|erp| erp.replica = None);
    let said = "the sale S00001 was cancelled, but it is on its way to the customer in the ERP";
    assert_eq!(gateway.find(&cancel).await, Err(Failure::Conflict(said.to_owned())));
    assert_eq!(gateway.tell(&cancel).await, Err(Failure::Conflict(said.to_owned())));
}

#[actix_web::test]
async fn a_tryton_that_hides_the_company_has_lost_no_sale() {
    let erp = FakeTryton::start();
    let gateway = gateway(&connection("tryton", &erp.url(), tryton::OPTIONS));
    gateway.tell(&delivery(Notice::OrderCreated, "web/1", &small(1))).await.expect("it is taken");
    erp.with(|erp| erp.lacks_company = true);
    let cancel = delivery(Notice::OrderCancelled, "web/1", &Value::Null);
    let money = json!({"orderId": "ord_1", "amount": "1", "currency": "EUR"});
    let sold = json!({"customerId": "c", "currency": "EUR", "items": [{"sku": "ABC", "qty": 1, "total": "10"}]});
    for message in [&cancel, &refund("web/1", &sold, &money)] {
        assert_eq!(gateway.tell(message).await.map_err(|failure| name_of(&failure)), Err("unreachable"));
    }
    erp.with(|erp| erp.lacks_company = false);
    assert_eq!(gateway.tell(&cancel).await, Ok(Receipt::CANCELLED));
}

#[actix_web::test]
async fn a_tax_that_tryton_has_got_since_the_last_order_refuses_no_order() {
    let erp = FakeTryton::start();
    let gateway = gateway(&connection("tryton", &erp.url(), tryton::OPTIONS));
    for (rate, only) in [(7, Some(("account.tax", tryton::tax(2, "0.07")))), (19, None)] {
        erp.with(|erp| erp.shows_only = only);
        let mut order = small(1);
        order["items"][0]["taxes"] = json!([{"rate": rate}]);
        gateway.tell(&delivery(Notice::OrderCreated, &format!("web/{rate}"), &order)).await.expect("it is taken");
    }
    assert_eq!((erp.sales().len(), erp.requests("GET account.tax")), (2, 2));
}

#[actix_web::test]
async fn what_tryton_hides_of_a_product_refuses_no_order_and_is_not_remembered() {
    let (without_unit, without_taxes) = (
        json!({"id": 1, "code": "ABC"}),
        json!({"id": 1, "code": "ABC", "sale_uom": {"id": 1, "digits": 0}, "template": {"id": 1}}),
    );
    let not_for_sale = json!({"id": 1, "code": "ABC", "sale_uom": null});
    for (product, meaning) in
        [(without_unit, "misconfigured"), (without_taxes, "misconfigured"), (not_for_sale, "refused")]
    {
        let erp = FakeTryton::start();
        let gateway = gateway(&connection("tryton", &erp.url(), tryton::OPTIONS));
        let mut order = small(1);
        order["items"][0]["unitPrice"] = "10".into();
        let order = delivery(Notice::OrderCreated, "web/1", &order);
        erp.with(|erp| erp.shows_only = Some(("product.product", product)));
        assert_eq!(gateway.tell(&order).await.map_err(|failure| name_of(&failure)), Err(meaning));
        erp.with(|erp| erp.shows_only = None);
        gateway.tell(&order).await.expect("it is taken");
    }
}

#[actix_web::test]
async fn no_right_that_tryton_misses_for_a_moment_refuses_an_order() {
    let erp = FakeTryton::start();
    let gateway = gateway(&connection("tryton", &erp.url(), tryton::OPTIONS));
    let order = delivery(Notice::OrderCreated, "web/1", &small(1));
    erp.with(|erp| erp.hides_currency = true);
    erp.script("GET currency.currency", &[Say::Page(503)]);
    assert_eq!(gateway.tell(&order).await.map_err(|failure| name_of(&failure)), Err("unavailable"));
    erp.with(|erp| erp.hides_currency = false);
    erp.script("POST party.party", &[Say::Words("You are not allowed to access Party Contact Mechanism.")]);
    assert_eq!(gateway.tell(&order).await.map_err(|failure| name_of(&failure)), Err("misconfigured"));
    gateway.tell(&order).await.expect("it is taken");
}

#[actix_web::test]
async fn a_confirmed_sale_that_the_staff_have_given_up_is_cancelled_for_all_that_waited_meanwhile() {
    let erp = FakeTryton::start();
    let gateway = gateway(&connection("tryton", &erp.url(), tryton::OPTIONS));
    let (order, cancel) =
        (delivery(Notice::OrderCreated, "web/1", &small(1)), delivery(Notice::OrderCancelled, "web/1", &Value::Null));
    gateway.tell(&order).await.expect("it is taken");
    erp.change(0, "state", json!("processing"));
    erp.change(0, "shipment_state", json!("none"));
    assert_eq!(
        gateway.tell(&cancel).await.map_err(|failure| name_of(&failure)),
        Err("refused"),
        "it has only services"
    );
    erp.change(0, "lines", json!([{"id": 1, "moves_ignored": [7]}]));
    assert_eq!(gateway.tell(&cancel).await, Ok(Receipt::CANCELLED_BEFORE));
    assert_eq!(gateway.find(&order).await.map_err(|failure| name_of(&failure)), Err("conflict"));
    let Ok(Listing::Page { orders, .. }) = gateway.list(order.now, None).await else { panic!("it lists its sales") };
    assert!(orders[0].cancelled);
}
