//! The accountant books bank transfers, and nobody touches the shop. A mug costs 12.90, and shipping
//! 4.90.

use serde_json::json;

use super::shop::{MUG, Shop};
use support::db_test;
use support::world::World;

#[db_test(postgres)]
async fn a_booked_transfer_releases_its_order_and_pays_its_invoice(world: World) {
    let mut shop = Shop::with_bookkeeping(&world);
    shop.accept_notifications();
    shop.buy_unpaid(&[(MUG, 1)]).await;

    let odoo = &shop.tenant.odoo;
    let payment = json!({
        "partner_id": shop.customer(),
        "amount": 17.8,
        "memo": odoo.lines("name", "sale_order").concat(),
    });
    shop.tenant.create("account.payment", &payment);
    shop.settle().await;
    assert_eq!(shop.status(), "on-hold", "a draft is no payment");

    shop.tenant.press("account.payment", "action_post");
    shop.settle().await;
    assert_eq!(shop.status(), "processing");
    shop.expect("sale 17.80 1", &[]);

    // The shop's webhook adds nothing.
    shop.set_status("processing").await;
    shop.expect("sale 17.80 1", &[]);
    shop.ship(1).await;
    shop.expect_agreement();
    assert_eq!(shop.status(), "completed");
    assert_eq!(shop.tenant.documents(), "17.80");
    assert_eq!(shop.open_items(), [""; 0]);
    assert_eq!(shop.tenant.odoo.lines("id", "account_payment").len(), 1);

    // The next transfer has no memo, so only its amount suggests the order.
    shop.buy_unpaid(&[(MUG, 2)]).await;
    shop.book_on_customer(json!({"amount": 30.7}));
    shop.settle().await;
    shop.expect("draft 30.70", &["payment_differs"]);
    assert_eq!(shop.status(), "on-hold");

    // The accountant adds the shop's order number, and later takes the payment back.
    let memo = json!({"memo": format!("Order {}", shop.number())});
    shop.tenant.change("account.payment", "TRUE", &memo);
    shop.settle().await;
    assert_eq!(shop.status(), "processing");
    shop.set_status("processing").await;
    shop.expect_agreement();

    shop.tenant.press("account.payment", "action_draft");
    shop.settle().await;
    shop.expect("sale 30.70 2", &["payment_differs"]);
}
