//! No revenue is posted on the account of another tax rate, and a credit note reverses the accounts
//! and taxes of its invoice.

use insta::assert_snapshot;
use serde_json::json;

use super::TAX_7;
use crate::odoo::shop::{Article, BOOK, MUG, SHIPPING, Shop};
use crate::odoo::wording::lines_with;
use support::db_test;
use support::world::World;

impl Shop<'_> {
    /// A customer buys a book, so the shipping has 7 % too. The warehouse ships it.
    async fn sell_book(&mut self) {
        self.begin_order();
        self.set_shipping_rate(7);
        self.order_and_ship(BOOK, 1).await;
    }
}

#[db_test(postgres)]
async fn shipping_waits_for_a_product_of_its_rate_and_a_credit_note_follows_its_invoice(
    world: World,
) {
    let mut shop = Shop::with_german_books(&world);
    let warning = shop.connect(&[]);
    assert_snapshot!(lines_with("warning:", &warning), @"warning: revenue at 7 % would be booked to the account for a different tax: SHIPPING on 'Revenue, 19 % VAT'; create a service with the tax and the income account of 7 %, and run 'erp change' with --shipping-sku 7=CODE");

    // Two orders wait for the same setting, and have one issue.
    shop.sell_book().await;
    let first = shop.number();
    shop.sell_book().await;
    shop.expect_books("28.90 draft 8300/7%+8400/7% | 28.90", &["setting_missing"]);
    shop.expect_advice(&["'SHIPPING'", "--shipping-sku 7=CODE"])
        .await;

    shop.tenant
        .create_taxed_product("SHIPPING-7", "service", TAX_7);
    let warning = shop.connect(&["--shipping-sku", "7=SHIPPING-7"]);
    assert_eq!(lines_with("warning:", &warning), "");
    shop.settle().await;
    shop.expect_books("28.90 8300/7% | 28.90", &[]);
    shop.turn_to(&first);
    shop.expect_books("28.90 8300/7% | 28.90", &[]);

    shop.sell_book().await;
    shop.expect_books("28.90 8300/7% | 28.90", &[]);
    let last = shop.number();

    // Now another tax replaces that of 7 %, shipping has only one product, and books get another account.
    let tenant = &shop.tenant;
    let other_tax = tenant.create(
        "account.tax",
        &json!({"name": "Other 7%", "amount": 7, "type_tax_use": "sale"}),
    );
    let other_account = tenant.odoo.installed("account.1_account_8516");
    tenant.change(
        "product.product",
        "default_code = 'BOOK'",
        &json!({"property_account_income_id": other_account}),
    );
    shop.connect(&["--tax", &format!("7={other_tax}")]);
    tenant.odoo.staff(
        "account.tax/action_archive",
        &json!({"ids": [tenant.odoo.installed(TAX_7)]}),
    );

    for number in [first, last] {
        shop.turn_to(&number);
        shop.order["billing"]["phone"] = json!("+49 30 5550199");
        shop.save().await;
        shop.expect_books("28.90 8300/7% | 28.90", &[]);

        shop.refund("2.00", &[]).await;
        shop.refund("4.90", &[(SHIPPING.at_rate(7), 1)]).await;
        shop.expect_books(
            "28.90 8300/7%, -2.00 8300/7%, -4.90 8300/7% | 28.90, -2.00, -4.90",
            &[],
        );
    }
}

#[db_test(postgres)]
async fn goods_on_the_account_of_another_rate_wait_until_that_is_mended_or_accepted(world: World) {
    // Staff have left Odoo's default of 19 % on the tea, which the shop sells at 7 %.
    const TEA: Article = Article {
        line_id: 3,
        sku: "TEA",
        cents: 10_70,
        rate: 7,
    };
    let mut shop = Shop::with_german_books(&world);
    shop.tenant.create_product(TEA.sku, "order");

    shop.buy_and_ship(TEA, 1).await;
    shop.expect_books("15.60 draft 8400/19%+8400/7% | 15.60", &["setting_missing"]);
    shop.expect_advice(&["give the product 'TEA' the tax and the income account of 7 %, if"])
        .await;

    // Odoo reports no change of a product, so the operator chooses *Check again*.
    let account = shop.tenant.odoo.installed("account.1_account_8300");
    shop.tenant.change(
        "product.product",
        "default_code = 'TEA'",
        &json!({"property_account_income_id": account}),
    );
    shop.resolve(&json!({"outcome": "again"})).await;
    shop.expect_books("15.60 8300/7%+8400/19% | 15.60", &[]);

    shop.buy_and_ship(MUG.at_rate(7), 1).await;
    shop.expect_books("17.80 draft 8400/19%+8400/7% | 17.80", &["setting_missing"]);
    shop.connect(&["--accept-revenue-account", "7"]);
    shop.settle().await;
    shop.expect_books("17.80 8400/19%+8400/7% | 17.80", &[]);
}
