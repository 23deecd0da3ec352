//! What a shop's staff do to an order after the sale, from WooCommerce's webhooks to Odoo's books.
//! A mug costs 12.90, a book 24.00, and shipping 4.90.

use insta::assert_snapshot;
use serde_json::json;

use super::shop::{Article, BOOK, MUG, Shop};
use support::db_test;
use support::world::World;

#[db_test(postgres)]
async fn an_edit_and_its_refund_count_once(world: World) {
    let mut shop = Shop::open(&world);
    for named in [&[][..], &[(MUG, 1)]] {
        shop.buy(&[(MUG, 3)]).await;
        shop.edit(&[(MUG, 2)]).await;
        shop.refund("12.90", named).await;
        shop.expect("sale 30.70 2", &[]);
        assert_eq!(shop.tenant.close_books(), "30.70");
    }

    // The refund comes first, and its draft is withdrawn or replaced.
    for (refund, books) in [("24.00", "17.80"), ("30.00", "-6.00 17.80")] {
        shop.buy(&[(MUG, 1), (BOOK, 1)]).await;
        shop.refund(refund, &[]).await;
        shop.tenant.proxy.lose_response_to("button_cancel");
        shop.edit(&[(MUG, 1)]).await;
        shop.expect("sale 17.80 1", &[]);
        assert_eq!(shop.tenant.close_books(), books);
    }

    // The credit note is posted, and no invoice has the book.
    shop.buy(&[(MUG, 1), (BOOK, 1)]).await;
    shop.refund("24.00", &[]).await;
    shop.tenant.press("account.move", "action_post");
    shop.edit(&[(MUG, 1)]).await;
    assert_snapshot!(shop.only_issue("net_sale_differs"), @"The order total after credits is 17.80 EUR in the shop and -6.20 EUR in the ERP. The credit notes are 24.00 EUR too high, so reverse credit note RINV/[number] in the ERP.");
    shop.tenant.reverse_document();
    shop.settle().await;
    shop.expect("sale 17.80 1", &[]);
    assert_eq!(shop.tenant.close_books(), "-24.00 24.00 17.80");
}

#[db_test(postgres)]
async fn a_posted_invoice_is_credited_down_to_the_net_sale(world: World) {
    let mut shop = Shop::open(&world);
    shop.buy(&[(MUG, 3)]).await;
    shop.tenant.close_books();
    shop.tenant.proxy.lose_response_to("account.move/load");
    shop.edit(&[(MUG, 2)]).await;
    shop.refund("12.90", &[(MUG, 1)]).await;
    shop.expect("sale 30.70 2", &[]);
    assert_eq!(shop.tenant.documents(), "43.60 -12.90");
    shop.edit(&[(
        Article {
            cents: 10_00,
            ..MUG
        },
        2,
    )])
    .await;
    shop.refund("5.80", &[]).await;
    shop.expect("sale 24.90 2", &[]);
    assert_eq!(shop.tenant.close_books(), "43.60 -12.90 -25.80 20.00");

    // The refund comes first, and its credit note is posted as well. Without lines it's credited at
    // the book's rate too, because it has the book's price. It then credits no unit, so Odoo's last
    // document moves the amount to the book's line.
    for (named, books) in [
        (&[][..], "41.80 -24.00 0.00"),
        (&[(BOOK, 1)], "41.80 -24.00"),
    ] {
        shop.buy(&[(MUG, 1), (BOOK, 1)]).await;
        shop.tenant.close_books();
        shop.refund("24.00", named).await;
        shop.tenant.close_books();
        shop.edit(&[(MUG, 1)]).await;
        shop.expect("sale 17.80 1", &[]);
        assert_eq!(shop.tenant.close_books(), books);
    }

    // The accountant has credited a part of the refund, and later deletes our draft for the rest.
    shop.buy(&[(MUG, 1)]).await;
    shop.tenant.close_books();
    let invoice = shop.tenant.odoo.id("account_move");
    let row = json!([0, 0, {"name": "Goodwill", "price_unit": 3, "tax_ids": []}]);
    shop.tenant.create("account.move", &json!({"move_type": "out_refund", "reversed_entry_id": invoice,
        "invoice_origin": shop.tenant.odoo.lines("name", "sale_order").pop(), "invoice_line_ids": [row]}));
    shop.refund("5.00", &[]).await;
    assert_eq!(shop.tenant.documents(), "17.80 -3.00 -2.00");
    shop.tenant.press("account.move", "unlink");
    shop.move_to("Hof 2").await;
    assert_eq!(shop.tenant.documents(), "17.80 -3.00");
}

#[db_test(postgres)]
async fn goods_wait_while_the_order_may_not_ship(world: World) {
    let mut shop = Shop::open(&world);
    shop.tenant.lock_sales();
    shop.buy(&[(MUG, 1)]).await;
    shop.edit(&[(MUG, 3)]).await;
    shop.expect("draft 43.60", &["payment_due"]);
    let rest =
        json!({"orderId": shop.order_id(), "amount": "25.80", "currency": "EUR", "method": "bacs"});
    shop.tenant
        .shop
        .post("/v1/payments", "rest", &rest)
        .await
        .expect(201);
    shop.settle().await;
    shop.expect("sale locked 43.60 3", &[]);

    shop.tenant.proxy.lose_response_to("action_cancel");
    shop.set_status("on-hold").await;
    shop.expect("draft 43.60", &["goods_stopped"]);
    shop.set_status("processing").await;
    shop.expect("sale locked 43.60 3", &[]);

    // After a first parcel the sale stays confirmed.
    shop.ship(1).await;
    shop.set_status("on-hold").await;
    shop.expect("sale locked 43.60", &["goods_stopped"]);
    assert_eq!(shop.shown().await["fulfilment"], "partly");
    shop.tenant.proxy.lose_response_to("sale.order/write");
    shop.set_status("processing").await;
    shop.expect("sale locked 43.60 2", &[]);

    // It is too late to cancel, but not to keep the rest.
    shop.set_status("cancelled").await;
    assert_eq!(shop.tenant.sale(), "sale locked 43.60");
    assert_ne!(shop.issue_details(), "");
    shop.set_status("processing").await;
    shop.expect("sale locked 43.60 2", &[]);
    assert_eq!(shop.tenant.close_books(), "43.60");
}

#[db_test(postgres)]
async fn an_unrelated_change_does_not_bring_back_what_staff_have_removed(world: World) {
    let mut shop = Shop::open(&world);
    shop.buy(&[(MUG, 1), (BOOK, 1)]).await;
    let book = shop
        .tenant
        .odoo
        .id("sale_order_line WHERE name = '[BOOK] BOOK'");
    shop.tenant.odoo.staff(
        "sale.order.line/write",
        &json!({"ids": [book], "vals": {"product_uom_qty": 0}}),
    );
    shop.set_status("on-hold").await;
    shop.set_status("processing").await;
    assert_eq!(shop.tenant.sale(), "sale 17.80 1");
    assert_snapshot!(shop.only_issue("short_delivery"), @"
    1 of 'BOOK'
    The shop expects 1 of 'BOOK', but the ERP delivers 0. The order total after credits is 41.80 EUR in the shop and 17.80 EUR in the ERP. What should happen to the missing goods?
    ");
    let notes = shop
        .tenant
        .odoo
        .lines("note", "stock_picking WHERE state <> 'cancel'");
    // Odoo 20 wraps the second part in another element than 19.
    assert_snapshot!(notes.join("\n").replace("span>", "p>"), @"<p><strong>Check before shipping, the order in the shop differs: the sales order has 0 of 'BOOK', but the order has 1.</strong></p><p>Payment: stripe<br>Shipping: DHL Paket</p>");
    shop.edit(&[(MUG, 1)]).await;
    shop.refund("24.00", &[]).await;
    shop.expect("sale 17.80 1", &[]);
}

#[db_test(postgres)]
async fn picked_goods_are_lowered_and_can_only_be_held_by_a_warning(world: World) {
    let mut shop = Shop::open(&world);
    let warehouse = shop.tenant.odoo.id("stock_warehouse");
    shop.tenant.odoo.staff(
        "stock.warehouse/write",
        &json!({"ids": [warehouse], "vals": {"delivery_steps": "pick_ship"}}),
    );
    shop.buy(&[(MUG, 3)]).await;
    // Nothing is picked yet, although Odoo 17 has both steps from the start.
    shop.set_status("on-hold").await;
    shop.expect("draft 43.60", &["goods_stopped"]);
    shop.set_status("processing").await;
    shop.tenant.validate(
        shop.tenant
            .odoo
            .id("stock_picking WHERE name LIKE '%PICK%'"),
        3,
        "JD1",
    );
    shop.settle().await;
    shop.expect_agreement();
    shop.edit(&[(MUG, 2)]).await;
    shop.refund("12.90", &[]).await;
    // Two go to the customer, and one back on the shelf.
    shop.expect("sale 30.70 2 1", &[]);

    let warnings = "stock_picking WHERE name LIKE '%OUT%' AND note LIKE '%Do not ship%'";
    shop.set_status("on-hold").await;
    shop.expect("sale 30.70 2 1", &["change_rejected", "goods_stopped"]);
    assert_eq!(shop.tenant.odoo.database.count(warnings), 1);
    shop.set_status("processing").await;
    shop.expect("sale 30.70 2 1", &[]);
    assert_eq!(shop.tenant.odoo.database.count(warnings), 0);
}

#[db_test(postgres)]
async fn a_cancelled_order_leaves_nothing_to_ship_or_post(world: World) {
    let mut shop = Shop::open(&world);
    // Completed before its parcel has left, and then refunded.
    shop.buy(&[(MUG, 1)]).await;
    shop.set_status("completed").await;
    shop.order["status"] = json!("refunded");
    shop.refund("17.80", &[]).await;
    shop.expect("cancel 17.80", &[]);
    assert_eq!(shop.tenant.close_books(), "");

    shop.buy(&[(MUG, 1)]).await;
    shop.set_status("cancelled").await;
    shop.expect("cancel 17.80", &["paid_not_refunded"]);
    shop.refund("17.80", &[]).await;
    shop.expect("cancel 17.80", &[]);

    // Its credit notes come back with it.
    shop.buy(&[(MUG, 3)]).await;
    shop.refund("12.90", &[(MUG, 1)]).await;
    shop.refund("2.00", &[]).await;
    shop.set_status("cancelled").await;
    assert_eq!(shop.tenant.documents(), "");
    shop.set_status("processing").await;
    shop.expect("sale 30.70 2", &[]);
    assert_eq!(shop.tenant.close_books(), "-12.90 -2.00 43.60");

    // Staff cancel it in Odoo, confirm it again and ship it.
    shop.accept_notifications();
    shop.buy(&[(MUG, 1)]).await;
    shop.tenant.press("sale.order", "action_cancel");
    shop.settle().await;
    assert_eq!(shop.status(), "cancelled");
    shop.set_status("cancelled").await;
    shop.tenant.press("sale.order", "action_draft");
    shop.tenant.press("sale.order", "action_confirm");
    shop.ship(1).await;
    shop.expect("sale 17.80", &["reopened_in_erp"]);
    shop.set_status("processing").await;
    shop.expect("sale 17.80", &[]);
    assert_eq!(shop.shown().await["fulfilment"], "shipped");
    assert_eq!(shop.status(), "completed");
}

#[db_test(postgres)]
async fn a_change_reaches_what_has_not_left(world: World) {
    let mut shop = Shop::open(&world);
    let street = "(SELECT street FROM res_partner WHERE id = partner_id)";
    shop.buy(&[(MUG, 4)]).await;
    shop.tenant.close_books();
    shop.move_to("Hof 2").await;
    shop.ship(2).await;
    shop.move_to("Hof 3").await;
    shop.expect("sale 56.50 2", &[]);
    assert_eq!(
        shop.tenant.odoo.lines(street, "stock_picking"),
        ["Hof 2", "Hof 3"]
    );

    // A line that Odoo cannot take does not keep the others back.
    let warnings = "stock_picking WHERE note LIKE '%Check before shipping, the order%'";
    shop.tenant.press("stock.picking", "do_print_picking");
    shop.edit(&[
        (MUG, 3),
        (
            Article {
                line_id: 3,
                sku: "CUP",
                ..MUG
            },
            1,
        ),
    ])
    .await;
    shop.expect("sale 43.60 1", &["change_rejected"]);
    assert_eq!(shop.tenant.odoo.database.count(warnings), 1);
    shop.tenant.create(
        "product.product",
        &json!({"name": "CUP", "default_code": "CUP", "invoice_policy": "order"}),
    );
    shop.move_to("Hof 4").await;
    shop.expect("sale 56.50 1 1", &[]);
    assert_eq!(shop.tenant.odoo.database.count(warnings), 0);
    assert_eq!(shop.tenant.close_books(), "56.50 -12.90 12.90");
    // Nor the address.
    shop.order["shipping"]["address_1"] = json!("Hof 5");
    shop.edit(&[
        (MUG, 3),
        (
            Article {
                line_id: 4,
                sku: "JUG",
                ..MUG
            },
            1,
        ),
    ])
    .await;
    shop.expect("sale 43.60 1", &["change_rejected"]);
    assert_eq!(shop.tenant.odoo.lines(street, warnings), ["Hof 5"]);

    // A webhook leaves between *Add item* and *Recalculate*, when the new line has no tax.
    shop.buy_unpaid(&[(MUG, 1)]).await;
    shop.order["line_items"] = json!([MUG.line(1), BOOK.line(1)]);
    shop.order["line_items"][1]["taxes"] = json!([]);
    shop.order["line_items"][1]["total_tax"] = json!("0.00");
    shop.save().await;
    // The old total adds a line for the difference, which has no id.
    assert_eq!(
        shop.tenant.odoo.lines(
            "round(price_total, 2)",
            "sale_order_line WHERE name LIKE 'Difference%'"
        ),
        ["-22.43"]
    );
    shop.edit(&[(MUG, 1), (BOOK, 1)]).await;
    shop.set_status("processing").await;
    shop.expect("sale 41.80 1 1", &[]);

    let product = shop
        .tenant
        .odoo
        .id("product_product WHERE default_code = 'SHIPPING'");
    let express = shop.tenant.create(
        "delivery.carrier",
        &json!({"name": "Express", "product_id": product}),
    );
    shop.buy_unpaid(&[(MUG, 1)]).await;
    shop.order["shipping_lines"][0] = Article {
        line_id: 347,
        sku: "Express",
        cents: 11_90,
        rate: 19,
    }
    .line(1);
    shop.edit(&[(MUG, 1)]).await;
    shop.set_status("processing").await;
    shop.expect("sale 24.80 1", &[]);
    assert_eq!(
        shop.tenant
            .odoo
            .lines("carrier_id", "stock_picking WHERE note LIKE '%Express%'"),
        [express.to_string()]
    );
}

#[db_test(postgres)]
async fn a_refunded_piece_is_a_returned_one_or_else_an_unshipped_one(world: World) {
    let mut shop = Shop::open(&world);
    shop.buy(&[(MUG, 2)]).await;
    shop.ship(2).await;
    shop.tenant.close_books();
    shop.tenant.reverse_transfer(2, "BACK");
    shop.settle().await;
    shop.expect("sale 30.70", &["goods_returned"]);
    // The other returned mug is not sent again.
    shop.refund("12.90", &[(MUG, 1)]).await;
    shop.expect("sale 17.80", &["goods_returned"]);
    shop.refund("12.90", &[(MUG, 1)]).await;
    shop.expect("sale 4.90", &[]);
    assert_eq!(shop.tenant.close_books(), "30.70 -12.90 -12.90");

    shop.buy(&[(MUG, 3)]).await;
    shop.ship(2).await;
    shop.refund("12.90", &[(MUG, 1)]).await;
    shop.expect("sale 30.70", &["refunded_goods_unclear"]);
    assert_eq!(
        shop.shown().await["balance"]["items"][0]["assumedUnshipped"],
        true
    );
    assert_eq!(shop.tenant.close_books(), "-12.90 43.60");
}
