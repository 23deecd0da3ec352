//! An invoice or a credit note is posted only with the shop's tax, and with a reason if it has none.

use insta::assert_snapshot;
use serde_json::{Value, json};

use super::{TAX_7, TAX_19, TAX_EU, TAX_EXPORT, VAT_FIELD};
use crate::odoo::shop::{MUG, SHIPPING, Shop, recalculate};
use support::db_test;
use support::world::World;

const PORTUGUESE_VAT_NUMBER: &str = "PT123456789";

/// Turns a refund of one line and the shipping into one of only their tax.
fn keep_only_tax(refund: &mut Value) {
    refund["line_items"][0]["quantity"] = json!(0);
    refund["line_items"][0]["total"] = json!("0.00");
    refund["shipping_lines"][0]["total"] = json!("0.00");
}

impl Shop<'_> {
    /// Begins an order without tax, to this country.
    fn begin_tax_free_order(&mut self, country: &str) {
        self.begin_order();
        self.set_buyer("Ana", "Livre", &format!("{}@example.com", self.number()));
        self.set_country(country);
        self.set_shipping_rate(0);
    }

    /// Staff change the mug's line of the newest sale.
    fn change_sold_mug(&self, values: &Value) {
        self.tenant
            .change("sale.order.line", "name LIKE '%MUG-01%'", values);
    }
}

#[db_test(postgres)]
async fn a_refund_of_only_the_tax_posts_nothing_and_its_advice_leads_to_right_books(world: World) {
    let mut shop = Shop::with_german_books(&world);
    shop.buy_and_ship(MUG, 10).await;
    shop.expect_books("133.90 8400/19% | 133.90", &[]);

    // The firm hands in its VAT number late, and gets the 21.38 of tax back.
    shop.refund_with("21.38", &[(MUG, 10), (SHIPPING, 1)], keep_only_tax)
        .await;
    shop.expect_books(
        "133.90 8400/19%, -21.38 draft 8400/19% | 133.90, -21.38",
        &["tax_differs"],
    );
    assert_snapshot!(shop.advice().await, @"The shop reports that a refund of 21.38 EUR includes 21.38 EUR of tax at 19 %, but its lines imply 3.41 EUR of tax at 19 %. Its sales order in the ERP is S00001. The tax at 19 % is 0.00 EUR in the shop and 17.97 EUR in the ERP. Is the shop's tax right? Yes: cancel the refund's draft credit note, then reverse the invoice in full and reissue it with the correct taxes, so that invoices less credit notes come to 112.52 EUR with no tax. No: accept the difference and post the credit note yourself.");

    shop.press_on_document("button_cancel");
    shop.settle().await;
    shop.expect_books("133.90 8400/19% | 133.90, -21.38", &["tax_differs"]);
    assert_snapshot!(shop.advice().await, @"The order total after credits is 112.52 EUR in the shop and 133.90 EUR in the ERP. Its sales order in the ERP is S00001. The shop reports that a refund of 21.38 EUR includes 21.38 EUR of tax at 19 %, but its lines imply 3.41 EUR of tax at 19 %. The tax at 19 % is 0.00 EUR in the shop and 21.38 EUR in the ERP. Is the shop's tax right? Yes: reverse the invoice in full and reissue it with the correct taxes, so that invoices less credit notes come to 112.52 EUR with no tax. No: accept the difference.");

    let odoo = &shop.tenant.odoo;
    let reversal = json!({
        "move_ids": [odoo.id(&shop.documents_table())], "journal_id": odoo.id("account_journal WHERE type = 'sale'"),
    });
    shop.tenant.create("account.move.reversal", &reversal);
    shop.tenant.press("account.move.reversal", "refund_moves");
    shop.press_on_document("action_post");
    shop.tenant.invoice();
    shop.settle().await;
    shop.expect_books(
        "133.90 8400/19%, -133.90 8400/19%, 133.90 draft 8400/19% | 133.90, -21.38",
        &["tax_differs"],
    );
    assert_snapshot!(shop.advice().await, @"The order total after credits is 112.52 EUR in the shop and 133.90 EUR in the ERP. Its sales order in the ERP is S00001. The shop reports that a refund of 21.38 EUR includes 21.38 EUR of tax at 19 %, but its lines imply 3.41 EUR of tax at 19 %. The tax at 19 % is 0.00 EUR in the shop and 21.38 EUR in the ERP. Is the shop's tax right? Yes: correct the taxes on the draft invoice, so that invoices less credit notes come to 112.52 EUR with no tax. No: accept the difference.");

    // The new invoice has the prices without tax, as a supply to a business in the EU.
    let account = odoo.installed("account.1_account_8125");
    for (gross, net) in [("12.9", 10.84), ("4.9", 4.12)] {
        let row = odoo.id(&format!("account_move_line WHERE price_unit = {gross}"));
        shop.write_document(
            &json!({"invoice_line_ids": [[1, row, {"price_unit": net, "account_id": account}]]}),
        );
    }
    shop.set_tax_of_rows(TAX_EU);
    shop.press_on_document("action_post");
    shop.settle().await;
    shop.expect_books(
        "133.90 8400/19%, -133.90 8400/19%, 112.52 8125/0% EU D | 133.90, -21.38",
        &[],
    );
    shop.expect_agreement();
}

#[db_test(postgres)]
async fn an_invoice_with_the_right_total_and_another_tax_stays_a_draft(world: World) {
    let mut shop = Shop::with_german_books(&world);
    shop.buy(&[(MUG, 2)]).await;
    shop.change_sold_mug(&json!({"tax_ids": [[6, 0, [shop.tenant.odoo.installed(TAX_7)]]]}));
    shop.ship(2).await;
    shop.expect_books("30.70 draft 8400/19%+8400/7% | 30.70", &["tax_differs"]);
    assert_snapshot!(shop.advice().await, @"The tax at 7 % is 0.00 EUR in the shop and 1.69 EUR in the ERP. Its sales order in the ERP is S00001. The tax at 19 % is 4.90 EUR in the shop and 0.78 EUR in the ERP. Is the shop's tax right? Yes: correct the taxes on the draft invoice, so that invoices less credit notes come to 30.70 EUR with 4.90 EUR of tax at 19 %. No: accept the difference.");

    shop.set_tax_of_rows(TAX_19);
    shop.settle().await;
    shop.expect_books("30.70 8400/19% | 30.70", &[]);
    shop.expect_agreement();
}

#[db_test(postgres)]
async fn a_tax_free_invoice_is_posted_once_its_reason_is_known(world: World) {
    let mut shop = Shop::with_german_books(&world);

    // Two exports wait for the same setting. The refund of one is drafted before that is made.
    shop.begin_tax_free_order("CH");
    shop.order_and_ship(MUG.at_rate(0), 1).await;
    let first = shop.number();
    shop.begin_tax_free_order("NO");
    shop.order_and_ship(MUG.at_rate(0), 2).await;
    shop.refund("5.00", &[]).await;
    shop.expect_books(
        "30.70 draft 8400/untaxed, -5.00 draft 8400/untaxed | 30.70, -5.00",
        &["setting_missing"],
    );
    shop.expect_advice(&["--tax 'EXPORT:0=TAX'"]).await;

    shop.connect(&[
        &shop.tax_option("EXPORT:0", TAX_EXPORT),
        &shop.tax_option("EU:0", TAX_EU),
    ]);
    shop.settle().await;
    shop.expect_books("30.70 8120/0% EX, -5.00 8120/0% EX | 30.70, -5.00", &[]);
    shop.turn_to(&first);
    shop.expect_books("17.80 8120/0% EX | 17.80", &[]);

    // The sale's lines are older than the setting. That makes no later message reverse the invoice.
    shop.set_status("on-hold").await;
    shop.set_status("completed").await;
    shop.order["billing"]["phone"] = json!("+41 44 5550199");
    shop.save().await;
    shop.expect_books("17.80 8120/0% EX | 17.80", &[]);

    // The VAT number is in a checkout field that the connector does not know. An issue names
    // that field, and stays until an operator closes it.
    shop.begin_tax_free_order("PT");
    shop.set_company("Exemplo Lda", "_billing_eu_vat", PORTUGUESE_VAT_NUMBER);
    shop.order_and_ship(MUG.at_rate(0), 1).await;
    shop.expect_books(
        "17.80 draft 8400/untaxed | 17.80",
        &["checkout_field_unread", "invoicing_incomplete"],
    );
    assert_snapshot!(shop.advice().await, @r#"
    The invoice is still a draft: the order ships to PT tax-free but has no VAT number. In the ERP, enter the buyer's VAT number and set the draft's lines to the tax for that type of supply. The service then posts the draft to that tax's revenue account. Its sales order in the ERP is S00003.
    The ERP doesn't receive the checkout field '_billing_eu_vat', which looks like a tax number. If that's what the field contains, ask your administrator to add it to the shop's settings. Until then, enter it in the ERP by hand for this and all later orders, which won't raise this issue again. Then choose Done. To read it, run `order-service shop change --tenant acme --channel 'woocommerce/sk' --setting 'vatNumber+=["_billing_eu_vat"]'`. 'shop check' lists all unused fields.
    "#);

    shop.tenant.change(
        "res.partner",
        "name = 'Exemplo Lda'",
        &json!({"vat": PORTUGUESE_VAT_NUMBER}),
    );
    shop.set_tax_of_rows(TAX_EU);
    shop.settle().await;
    shop.expect_books("17.80 8125/0% EU D | 17.80", &["checkout_field_unread"]);
    shop.resolve(&json!({"outcome": "done", "reason": "The number is entered in Odoo."}))
        .await;
    shop.expect_agreement();
}

#[db_test(postgres)]
async fn the_defaults_of_odoo_do_not_change_what_the_shop_has_charged(world: World) {
    let mut shop = Shop::with_german_books(&world);

    // Odoo would book the sale to a business in Austria as tax-free, although it has paid 19 %.
    shop.begin_order();
    shop.set_country("AT");
    shop.set_company("Büro GmbH", VAT_FIELD, "ATU12345675");
    shop.order_and_ship(MUG, 1).await;
    shop.expect_books("17.80 8400/19% | 17.80", &[]);

    // A customer gets a discount for paying early, and the company rounds to whole euros.
    shop.buy_and_ship(MUG, 1).await;
    let tenant = &shop.tenant;
    let terms = json!({"name": "2 % within 7 days", "early_discount": true, "early_pay_discount_computation": "mixed"});
    let terms = tenant.create("account.payment.term", &terms);
    tenant.change(
        "res.partner",
        "name = 'Ines Inklusive'",
        &json!({"property_payment_term_id": terms}),
    );
    let rounding = json!({"name": "Euros", "rounding": 1, "strategy": "biggest_tax"});
    let rounding = tenant.create("account.cash.rounding", &rounding);
    let field = tenant
        .odoo
        .id("ir_model_fields WHERE model = 'account.move' AND name = 'invoice_cash_rounding_id'");
    tenant.create(
        "ir.default",
        &json!({"field_id": field, "json_value": rounding.to_string()}),
    );

    shop.buy_and_ship(MUG, 2).await;
    shop.refund("12.90", &[(MUG, 1)]).await;
    shop.expect_books("30.70 8400/19%, -12.90 8400/19% | 30.70, -12.90", &[]);
    assert_eq!(
        shop.tenant
            .odoo
            .lines("amount_tax", &shop.documents_table()),
        ["4.90", "2.06"]
    );
}

#[db_test(postgres)]
async fn an_order_that_a_gift_card_pays_has_no_issue_before_or_after_it_ships(world: World) {
    let mut shop = Shop::with_german_books(&world);
    shop.tenant.create_taxed_product("GIFT", "service", TAX_19);
    shop.connect(&["--gift-card-sku", "GIFT"]);

    shop.begin_order();
    shop.order["line_items"] = json!([MUG.line(1)]);
    recalculate(&mut shop.order);
    shop.order["gift_cards"] = json!([{"id": 1, "code": "AAAA", "amount": 17.8}]);
    shop.order["total"] = json!("0.00");
    shop.save().await;
    shop.expect_books(" | ", &[]);
    shop.expect_agreement();

    shop.ship(1).await;
    let invoices = shop.tenant.odoo.lines(
        "state, round(amount_total, 2), round(amount_tax, 2)",
        &shop.documents_table(),
    );
    assert_eq!(invoices, ["posted 0.00 2.84"]);
    shop.expect_agreement();
}

#[db_test(postgres)]
async fn two_equal_taxes_on_one_line_stay_two(world: World) {
    let mut shop = Shop::with_german_books(&world);
    for name in ["Central 9%", "State 9%"] {
        shop.tenant.create(
            "account.tax",
            &json!({"name": name, "amount": 9, "type_tax_use": "sale"}),
        );
    }

    // The chart has no account for these taxes.
    shop.connect(&["--accept-revenue-account", "9"]);

    shop.begin_order();
    shop.set_country("IN");
    shop.order["tax_lines"] =
        json!([{"rate_id": 1, "rate_percent": 9}, {"rate_id": 2, "rate_percent": 9}]);
    shop.order["shipping_lines"] = json!([]);
    let mut line = MUG.line(2);
    line["subtotal"] = json!("200.00");
    line["total"] = json!("200.00");
    line["total_tax"] = json!("36.00");
    line["taxes"] = json!([{"id": 1, "total": "18.00"}, {"id": 2, "total": "18.00"}]);
    shop.order["line_items"] = json!([line]);
    recalculate(&mut shop.order);
    shop.save().await;

    shop.ship(2).await;
    shop.refund("59.00", &[]).await;
    let both = "8400/Central 9%+8400/State 9%";
    shop.expect_books(
        &format!("236.00 {both}, -59.00 {both} | 236.00, -59.00"),
        &[],
    );
    shop.expect_agreement();
}
