//! What happens to a sale after its export: holding, cancelling, reopening, amending, refunds
//! before shipping, and every way in which a delivery ends.

use insta::assert_snapshot;
use order_service::commands::amend_order::AmendOrder;
use order_service::commands::cancel_order::CancelOrder;
use order_service::commands::reopen_order::ReopenOrder;
use order_service::commands::withdraw_refund::WithdrawShopRefund;
use serde_json::{Value, json};

use super::tenant::Tenant;
use super::wording::masked;
use support::db_test;
use support::world::World;

/// A line at 10 EUR a piece, plus 19 %.
fn line(line_id: &str, sku: &str, qty: u32) -> Value {
    json!({"lineId": line_id, "sku": sku, "name": line_id, "qty": qty, "total": (10 * qty).to_string(), "taxes": [{"rate": 19}]})
}

fn order(number: &str, lines: &[Value], city: &str) -> Value {
    let cents: u64 = lines
        .iter()
        .map(|line| 1_190 * line["qty"].as_u64().expect("a number"))
        .sum();
    json!({"channel": "web", "externalOrderId": number, "customerId": "c", "currency": "EUR", "items": lines,
        "totals": {"gross": format!("{}.{:02}", cents / 100, cents % 100)},
        "shippingAddress": {"lastName": "Lovelace", "lines": ["Ring 1"], "city": city, "country": "DE"}})
}

fn issues(world: &World) -> Vec<Value> {
    world
        .rows("SELECT code FROM issues WHERE state = 'open' ORDER BY created_at")
        .iter()
        .map(|row| row["code"].clone())
        .collect()
}

fn fulfilment(world: &World, number: &str) -> Value {
    world.rows(&format!(
        "SELECT fulfilment FROM orders WHERE external_order_id = '{number}'"
    ))[0]["fulfilment"]
        .clone()
}

impl Tenant<'_> {
    /// Exports an order, and returns its id.
    async fn sell(&self, number: &str, lines: &[Value]) -> String {
        let order_id = self.order(number, order(number, lines, "Bonn")).await;
        self.deliver().await;
        order_id
    }

    /// Refunds pieces of the line `a`, and loses the response to one request.
    async fn refund_pieces(&self, order_id: &str, id: &str, qty: u32, lost: &str) {
        let amount = format!("{}.{:02}", qty * 1_190 / 100, qty * 1_190 % 100);
        let refund = json!({"orderId": order_id, "externalRefundId": id, "amount": amount, "currency": "EUR",
            "items": [{"lineId": "a", "qty": qty}]});
        self.shop.post("/v1/refunds", id, &refund).await.expect(201);
        self.deliver_losing(lost).await;
    }

    async fn deliver_losing(&self, request: &str) {
        let faults = self.proxy.faults();
        self.proxy.lose_response_to(request);
        self.deliver().await;
        assert_eq!(self.proxy.faults(), faults + 1, "{request}");
    }
}

#[db_test(postgres)]
async fn a_locked_sale_is_held_cancelled_and_reopened_under_lost_responses(world: World) {
    let tenant = Tenant::of(&world);
    tenant.lock_sales();
    let mut held = order("1", &[line("a", "MUG-01", 2)], "Bonn");
    held["payment"] = json!({"method": "bacs", "holdUntilPaid": true});
    let order_id = tenant.order("1", held).await;
    let cancel = async |lost| {
        tenant.submit::<CancelOrder>(&order_id, &json!({})).await;
        tenant.deliver_losing(lost).await;
        assert_eq!(tenant.sale(), "cancel 23.80");
    };
    let reopen = async |lost| {
        tenant.submit::<ReopenOrder>(&order_id, &json!({})).await;
        // The ERP still shows the cancellation, which must not cancel the order again.
        assert_eq!(
            (
                tenant.poll().await,
                world.count("orders WHERE status = 'confirmed'")
            ),
            (None, 1)
        );
        tenant.deliver_losing(lost).await;
    };
    tenant.deliver().await;
    assert_eq!(tenant.sale(), "draft 23.80");
    cancel("action_cancel").await;
    reopen("action_draft").await;
    assert_eq!(tenant.sale(), "draft 23.80");

    let payment =
        json!({"orderId": order_id, "amount": "23.80", "currency": "EUR", "method": "card"});
    tenant
        .shop
        .post("/v1/payments", "paid", &payment)
        .await
        .expect(201);
    tenant.deliver_losing("action_confirm").await;
    assert_eq!(tenant.sale(), "sale locked 23.80 2");
    cancel("action_unlock").await;
    reopen("action_confirm").await;
    assert_eq!(
        (
            tenant.sale(),
            tenant.books()[0].len(),
            tenant.books()[2].len()
        ),
        ("sale locked 23.80 2".to_owned(), 1, 1)
    );
    assert_eq!(issues(&world), Vec::<Value>::new());

    // Staff cancel the sale only to edit it.
    assert_eq!(tenant.poll().await, None);
    tenant.press("sale.order", "action_unlock");
    for button in ["action_cancel", "action_draft", "action_confirm"] {
        tenant.press("sale.order", button);
        assert_eq!(
            (tenant.poll_once().await, issues(&world)),
            (None, Vec::new()),
            "{button}"
        );
    }
    assert_eq!(world.count("order_checks WHERE verdict = 'agrees'"), 1);

    // Staff cancel the paid sale, and change their mind.
    tenant.press("sale.order", "action_unlock");
    tenant.press("sale.order", "action_cancel");
    assert_eq!(
        (tenant.poll().await, issues(&world)),
        (None, vec![json!("paid_not_refunded")])
    );
    tenant.press("sale.order", "action_draft");
    assert_eq!(
        (tenant.poll().await, issues(&world)),
        (None, vec![json!("reopened_in_erp")])
    );
    reopen("action_confirm").await;
    assert_eq!(
        (tenant.poll().await, issues(&world), tenant.sale()),
        (None, Vec::new(), "sale locked 23.80 2".to_owned())
    );
}

#[db_test(postgres)]
async fn a_change_is_applied_until_goods_have_left(world: World) {
    let tenant = Tenant::of(&world);
    tenant.lock_sales();
    let order_id = tenant
        .sell("1", &[line("a", "MUG-01", 2), line("b", "MUG-01", 1)])
        .await;
    let city = || {
        tenant.odoo.lines(
            "(SELECT city FROM res_partner WHERE id = partner_id)",
            "stock_picking",
        )
    };
    let notes = |city: &str| {
        let table = format!("mail_message WHERE model = 'sale.order' AND body LIKE '%{city}%'");
        // Odoo 20 wraps a note in another element than 19.
        tenant.odoo.lines(
            "regexp_replace(body, '^<[a-z]+>|</[a-z]+>$', '', 'g')",
            &table,
        )
    };
    let lines = [line("a", "RENAMED", 3), line("c", "MUG-01", 4)];
    let mut changed = order("1", &lines, "Mainz");
    changed["note"] = json!("Back door");
    tenant.submit::<AmendOrder>(&order_id, &changed).await;
    tenant.deliver_losing("sale.order/write").await;
    assert_eq!(
        (tenant.sale(), city()),
        ("sale locked 83.30 3 4".to_owned(), vec!["Mainz".to_owned()])
    );
    assert_eq!(
        (
            notes("Mainz").len(),
            tenant
                .odoo
                .database
                .count("stock_picking WHERE note LIKE '%Back door%'")
        ),
        (1, 1)
    );
    tenant.reconcile();

    tenant.ship("1", 3, "JD1");
    tenant.ship("1", 1, "JD2");
    tenant
        .submit::<AmendOrder>(&order_id, &order("1", &lines, "Trier"))
        .await;
    tenant.proxy.lose_response_to("message_post");
    tenant.relay.drain(&world).await;
    assert_eq!(city(), ["Mainz"; 2]);
    assert_snapshot!(masked(&notes("Trier").join("\n")), @"The order was changed: the shipping address (now 'Lovelace, Ring 1, Trier, DE', was 'Lovelace, Ring 1, Mainz, DE'); the customer's note (now '', was 'Back door').<br>This was not applied in full: all goods have already shipped to the old address; ask the carrier to redirect them.<br>Message: msg_[id]");
    let issue = world.rows("SELECT params FROM issues WHERE code = 'change_rejected'");
    let params: Value =
        serde_json::from_str(issue[0]["params"].as_str().expect("text")).expect("JSON");
    let values = json!({"field": "shipping_address", "line": "", "old": "Lovelace, Ring 1, Mainz, DE", "new": "Lovelace, Ring 1, Trier, DE"});
    assert_eq!(
        (&params["changes"][0], &params["erp_reference"]),
        (&values, &json!("S00001"))
    );
}

#[db_test(postgres)]
async fn a_quotation_keeps_its_price_list_when_its_address_changes(world: World) {
    let tenant = Tenant::of(&world);
    let held = |city: &str| {
        let mut held = order("1", &[line("a", "MUG-01", 2)], city);
        held["payment"] = json!({"method": "bacs", "holdUntilPaid": true});
        held
    };
    let order_id = tenant.order("1", held("Bonn")).await;
    tenant.deliver().await;
    let before = tenant.odoo.lines("pricelist_id, currency_id", "sale_order");
    tenant.create(
        "product.pricelist",
        &json!({"name": "The new default", "sequence": 1}),
    );
    tenant.submit::<AmendOrder>(&order_id, &held("Mainz")).await;
    tenant.deliver().await;
    assert_eq!(
        tenant.odoo.lines("pricelist_id, currency_id", "sale_order"),
        before
    );
}

#[db_test(postgres)]
async fn goods_refunded_before_shipping_leave_the_delivery_and_are_credited_once(world: World) {
    let tenant = Tenant::of(&world);
    let mugs = [line("a", "MUG-01", 3)];
    let order_id = tenant.sell("refunded-first", &mugs).await;
    tenant
        .refund_pieces(&order_id, "1", 1, "sale.order/write")
        .await;
    tenant
        .refund_pieces(&order_id, "2", 1, "account.move/load")
        .await;
    assert_eq!(tenant.sale(), "sale 11.90 1");
    tenant
        .submit::<WithdrawShopRefund>(&order_id, &json!({"externalRefundId": "1"}))
        .await;
    tenant.deliver_losing("button_cancel").await;
    assert_eq!(tenant.sale(), "sale 23.80 2");
    tenant.ship("refunded-first", 2, "JD1");
    assert_eq!(tenant.close_books(), "-11.90 35.70");

    // One of the two refunded pieces has left, and the invoice is written.
    let order_id = tenant.sell("invoiced-first", &mugs).await;
    tenant.invoice();
    tenant.ship("invoiced-first", 2, "JD2");
    tenant
        .refund_pieces(&order_id, "3", 2, "sale.order/write")
        .await;
    assert_eq!(
        (
            tenant.sale(),
            tenant.odoo.lines("invoice_status", "sale_order")
        ),
        ("sale 23.80".to_owned(), vec!["invoiced".to_owned(); 2])
    );

    // Staff were faster. The credit note does not keep the rest from being cancelled.
    let order_id = tenant.sell("removed-by-staff", &mugs).await;
    tenant.odoo.staff(
        "sale.order.line/write",
        &json!({"ids": [tenant.odoo.id("sale_order_line")], "vals": {"product_uom_qty": 2}}),
    );
    tenant
        .refund_pieces(&order_id, "4", 1, "account.move/load")
        .await;
    assert_eq!(
        tenant
            .odoo
            .lines("round(qty_to_invoice)", "sale_order_line")
            .pop()
            .as_deref(),
        Some("3")
    );
    tenant.cancel(&order_id).await;
    tenant.deliver().await;

    assert_eq!((tenant.poll().await, issues(&world)), (None, Vec::new()));
    tenant.reconcile();
    assert_eq!(
        ["refunded-first", "invoiced-first"].map(|number| fulfilment(&world, number)),
        ["shipped", "shipped"]
    );

    // The cancelled sale has no invoice that a credit note could reverse.
    tenant
        .refund_pieces(&order_id, "5", 2, "account.move/load")
        .await;
    assert_eq!(tenant.documents(), "");
}

#[db_test(postgres)]
async fn the_withdrawal_of_a_refund_does_not_undo_an_edit(world: World) {
    let tenant = Tenant::of(&world);
    let order_id = tenant.sell("1", &[line("a", "MUG-01", 3)]).await;
    tenant
        .refund_pieces(&order_id, "1", 1, "account.move/load")
        .await;
    tenant
        .submit::<WithdrawShopRefund>(&order_id, &json!({"externalRefundId": "1"}))
        .await;
    tenant
        .submit::<AmendOrder>(&order_id, &order("1", &[line("a", "MUG-01", 2)], "Bonn"))
        .await;
    tenant.relay.drain(&world).await;
    assert_eq!(
        (tenant.sale(), issues(&world)),
        ("sale 23.80 2".to_owned(), Vec::new())
    );

    // A refund that is deleted before it is sent is never booked.
    let refund =
        json!({"orderId": order_id, "externalRefundId": "2", "amount": "5", "currency": "EUR"});
    tenant
        .shop
        .post("/v1/refunds", "2", &refund)
        .await
        .expect(201);
    tenant
        .submit::<WithdrawShopRefund>(&order_id, &json!({"externalRefundId": "2"}))
        .await;
    tenant.relay.drain(&world).await;
    assert_eq!(tenant.odoo.lines("state", "account_move"), ["cancel"]);
}

#[db_test(postgres)]
async fn fulfilment_follows_the_deliveries(world: World) {
    let tenant = Tenant::of(&world);
    let state = async |number| {
        (
            tenant.poll().await,
            fulfilment(&world, number),
            issues(&world),
        )
    };
    let is = |fulfilment: &str, issues: &[&str]| {
        (
            None,
            json!(fulfilment),
            issues.iter().map(|code| json!(code)).collect::<Vec<_>>(),
        )
    };
    let product = |code: &str, kind: &str| {
        tenant.create(
            "product.product",
            &json!({"name": code, "default_code": code, "type": kind}),
        )
    };

    product("EBOOK", "service");
    tenant.sell("virtual", &[line("a", "EBOOK", 1)]).await;
    assert_eq!(state("virtual").await, is("shipped", &[]));

    product("SET", "consu");
    let set = tenant.odoo.id("product_template");
    let parts = ["CUP", "SAUCER"]
        .map(|code| json!([0, 0, {"product_id": product(code, "consu"), "product_qty": 1}]));
    tenant.create(
        "mrp.bom",
        &json!({"product_tmpl_id": set, "type": "phantom", "bom_line_ids": parts}),
    );
    tenant.sell("kit", &[line("a", "SET", 4)]).await;
    tenant.odoo.staff(
        "product.template/write",
        &json!({"ids": [set], "vals": {"default_code": "RENAMED"}}),
    );
    for (tracking_number, expected) in [("FIRST", "partly"), ("SECOND", "shipped")] {
        tenant.ship("kit", 2, tracking_number);
        assert_eq!(state("kit").await, is(expected, &[]));
    }
    assert_eq!(
        world.count(r#"shipments WHERE document LIKE '%"qty":"2"%'"#),
        2
    );

    let order_id = tenant.sell("short", &[line("a", "MUG-01", 2)]).await;
    tenant.ship("short", 1, "JD1");
    assert_eq!(state("short").await, is("partly", &[]));
    tenant.press("stock.picking", "action_cancel");
    assert_eq!(state("short").await, is("shipped", &["short_delivery"]));
    tenant
        .refund_pieces(&order_id, "1", 1, "account.move/load")
        .await;
    assert_eq!(state("short").await, is("shipped", &[]));

    // The shop counts grams and Odoo kilograms, of which a refund has taken one off the sale.
    let kilogram = tenant.odoo.id("uom_uom WHERE name ->> 'en_US' = 'kg'");
    tenant.create(
        "product.product",
        &json!({"name": "Tea", "default_code": "TEA", "uom_id": kilogram}),
    );
    let mut tea = line("a", "TEA", 3_000);
    tea["unit"] = json!("GRM");
    let order_id = tenant.sell("weighed", &[tea]).await;
    tenant
        .refund_pieces(&order_id, "2", 1_000, "account.move/load")
        .await;
    tenant.ship("weighed", 2, "JD3");
    assert_eq!(state("weighed").await, is("shipped", &[]));
    assert_eq!(
        world.count(r#"shipments WHERE document LIKE '%"qty":"2000"%'"#),
        1
    );

    tenant.sell("replaced", &[line("a", "MUG-01", 1)]).await;
    tenant.ship("replaced", 1, "JD2");
    tenant.reverse_transfer(1, "BACK");
    assert_eq!(state("replaced").await, is("shipped", &["goods_returned"]));
    tenant.reverse_transfer(1, "AGAIN");
    assert_eq!(state("replaced").await, is("shipped", &[]));
    assert_eq!(
        ["BACK", "AGAIN"]
            .map(|number| world.count(&format!("shipments WHERE document LIKE '%{number}%'"))),
        [0, 1]
    );
}

#[db_test(postgres)]
async fn a_shipment_that_the_poll_misses_is_found_by_the_daily_check(world: World) {
    let tenant = Tenant::of(&world);
    tenant.sell("1", &[line("a", "MUG-01", 1)]).await;
    tenant.poll().await;

    // Odoo dates a change by the start of its transaction, however late it commits.
    tenant.ship("1", 1, "LATE");
    tenant.age_changes();
    tenant.poll().await;
    assert_ne!(fulfilment(&world, "1"), "shipped");

    world
        .database()
        .execute("UPDATE order_checks SET due_at = due_at - interval '25 hours'");
    tenant.poll().await;
    assert_eq!(fulfilment(&world, "1"), "shipped");
}
