//! Staff print their labels in the shop, and the service validates the deliveries.

use serde_json::json;
use support::db_test;
use support::world::World;

use super::shop::{BOOK, MUG, SETTINGS, Shop};

#[db_test(postgres)]
async fn completed_orders_are_delivered_and_invoiced_once(world: World) {
    let mut shop = Shop::open(&world);
    shop.tenant.keep_books();
    shop.accept_notifications();
    let settings = SETTINGS.replace('}', r#","shipped":["completed"]}"#);
    let update = format!("UPDATE shops SET settings = '{settings}'");
    world.database().execute(&update);

    // Odoo has no books in stock, would text the customer, and its response is lost.
    let tracked = json!({"is_storable": true});
    shop.tenant
        .change("product.product", "default_code = 'BOOK'", &tracked);
    shop.buy(&[(MUG, 3), (BOOK, 1)]).await;
    shop.refund("12.90", &[(MUG, 1)]).await;
    shop.tenant.proxy.lose_response_to("button_validate");
    shop.set_status("completed").await;

    shop.expect_agreement();
    assert_eq!(shop.tenant.proxy.faults(), 1);
    assert_eq!(shop.tenant.proxy.posts("button_validate"), 1);
    let odoo = &shop.tenant.odoo;
    let mut shipped = odoo.lines("round(quantity)", "stock_move WHERE state = 'done'");
    shipped.sort();
    assert_eq!(shipped, ["1", "2"]);
    assert_eq!(odoo.lines("state", "stock_picking"), ["done"]);
    let invoices = odoo.lines("state", "account_move WHERE move_type = 'out_invoice'");
    assert_eq!(invoices, ["posted"]);
    assert_eq!(
        odoo.lines("id", "mail_message WHERE message_type = 'sms'")
            .len(),
        0
    );

    // Odoo would email the customer, so staff validate this one.
    let confirms = json!({"stock_move_email_validation": true});
    shop.tenant.change("res.company", "TRUE", &confirms);
    shop.buy(&[(MUG, 1)]).await;
    shop.set_status("completed").await;
    let text = shop.only_issue("delivery_not_validated");
    assert!(text.contains("Email Confirmation"), "{text}");

    shop.ship(1).await;
    shop.expect_agreement();
    assert_eq!(shop.tenant.proxy.posts("button_validate"), 1);
    assert_eq!(world.count("outbox WHERE destination NOT LIKE 'erp%'"), 0);
}
