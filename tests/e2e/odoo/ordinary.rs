//! Ordinary orders raise no issue. Odoo adds the tax and rounds it once, so its cents differ from
//! the shop's.

use std::time::Duration;

use fastrand::Rng;
use rust_decimal::Decimal;
use serde_json::{Value, json};

use super::shop::{Article, BOOK, MUG, Shop, recalculate};
use support::database::Dialect;
use support::world::prove_within;

const KIT: Article = Article {
    line_id: 3,
    sku: "SET",
    cents: 0,
    rate: 19,
};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Purchase {
    Card,
    Transfer,
    Coupon,
    Kit,
}

#[derive(Clone, Copy, Debug)]
enum Course {
    OneParcel,
    TwoParcels,
    Goodwill,
    RefundBeforeShipping,
    ReturnAndRefund,
}

#[test]
fn sixty_ordinary_orders_end_without_an_issue() {
    use Course::{Goodwill, OneParcel, RefundBeforeShipping, ReturnAndRefund, TwoParcels};
    prove_within(Duration::from_hours(1), Dialect::Postgres, async |world| {
        let mut shop = Shop::open(&world);
        let tenant = &shop.tenant;
        for rate in ["amount = 7", "amount = 19"] {
            tenant.change(
                "account.tax",
                rate,
                &json!({"price_include_override": "tax_excluded"}),
            );
        }
        tenant.create_product(KIT.sku, "delivery");
        let kit = tenant.odoo.id("product_template");
        let parts = ["CUP", "SAUCER"]
            .map(|code| json!([0, 0, {"product_id": tenant.create_product(code, "order")}]));
        tenant.create(
            "mrp.bom",
            &json!({"product_tmpl_id": kit, "type": "phantom", "bom_line_ids": parts}),
        );

        let mut rng = Rng::with_seed(0);
        for purchase in [
            Purchase::Kit,
            Purchase::Coupon,
            Purchase::Transfer,
            Purchase::Card,
        ]
        .repeat(3)
        {
            for course in [
                ReturnAndRefund,
                RefundBeforeShipping,
                Goodwill,
                TwoParcels,
                OneParcel,
            ] {
                let first = if purchase == Purchase::Kit { KIT } else { MUG };
                let articles = [first, BOOK].map(|article| Article {
                    cents: rng.i64(3_00..40_00),
                    ..article
                });
                println!("{purchase:?}, {course:?}");
                buy(&mut shop, purchase, articles).await;
                let refunded = follow(&mut shop, course, articles).await;
                let amount = |text: &str| text.parse::<Decimal>().expect("an amount");
                let booked: Decimal = shop.close_books().await.split(' ').map(amount).sum();
                let kept = amount(shop.order["total"].as_str().expect("text")) - refunded;
                assert!(
                    (booked - kept).abs() <= Decimal::new(2, 2),
                    "{booked} is booked of {kept}"
                );
            }
        }
        assert_eq!(
            (
                world.count("order_checks WHERE verdict = 'agrees'"),
                world.count("issues")
            ),
            (60, 0)
        );
    });
}

/// Buys two of each.
async fn buy(shop: &mut Shop<'_>, purchase: Purchase, articles: [Article; 2]) {
    let goods = articles.map(|article| (article, 2));
    match purchase {
        Purchase::Kit => shop.buy(&goods).await,
        Purchase::Card => {
            shop.begin_order();
            shop.order["payment_method"] = json!("card");
            shop.edit(&goods).await;
        }
        Purchase::Transfer => {
            shop.buy_unpaid(&goods).await;
            shop.expect_agreement();
            shop.set_status("processing").await;
        }
        Purchase::Coupon => {
            let discounted = |article: Article| {
                let mut line = article.line(2);
                line["subtotal"] = Article {
                    cents: article.cents + 100 + article.rate,
                    ..article
                }
                .line(2)["total"]
                    .take();
                line
            };
            shop.begin_order();
            shop.order["line_items"] = Value::from(articles.map(discounted));
            shop.order["coupon_lines"] =
                json!([{"id": 9, "code": "hello", "discount": "4.00", "discount_tax": "0.52"}]);
            recalculate(&mut shop.order);
            shop.save().await;
        }
    }
    shop.expect_agreement();
}

/// Returns what is refunded.
async fn follow(shop: &mut Shop<'_>, course: Course, articles: [Article; 2]) -> Decimal {
    let one_of_each = articles.map(|article| (article, 1));
    let price = Decimal::new(articles.iter().map(|article| article.cents).sum(), 2);
    match course {
        Course::OneParcel => {
            shop.ship(2).await;
            Decimal::ZERO
        }
        Course::TwoParcels => {
            shop.ship(1).await;
            shop.close_books().await;
            shop.ship(1).await;
            Decimal::ZERO
        }
        Course::Goodwill => {
            shop.ship(2).await;
            shop.refund("10.00", &[]).await;
            Decimal::TEN
        }
        Course::RefundBeforeShipping => {
            shop.refund(&price.to_string(), &one_of_each).await;
            shop.expect_agreement();
            shop.ship(1).await;
            price
        }
        Course::ReturnAndRefund => {
            shop.ship(2).await;
            shop.tenant.close_books();
            shop.tenant.reverse_transfer(2, "BACK");
            shop.settle().await;
            shop.expect_issue("goods_returned", "");
            shop.refund(
                &(price + price).to_string(),
                &articles.map(|article| (article, 2)),
            )
            .await;
            price + price
        }
    }
}
