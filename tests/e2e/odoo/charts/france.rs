//! The French chart has a tax for goods and one for services at each rate. Each line gets that of its
//! product, without any `--tax`.

use std::time::Duration;

use insta::assert_snapshot;
use serde_json::json;

use super::{Buyer, Seller, business, consumer};
use crate::odoo::installation::Chart;
use crate::odoo::shop::{Article, BOOK, MUG};
use crate::odoo::wording::lines_with;
use support::database::Dialect;
use support::world::prove_within;

const AT_HOME: Buyer = consumer("FR", [20, 10]);
const TAX_FREE: Buyer = consumer("FR", [0, 0]);

const WORKSHOP: Article = Article {
    line_id: 5,
    sku: "WORKSHOP",
    cents: 60_00,
    rate: 20,
};
const COURSE: Article = Article {
    line_id: 6,
    sku: "COURSE",
    cents: 90_00,
    rate: 0,
};

impl Seller<'_> {
    /// Asserts that the order's only invoice is posted and paid, and has these taxes.
    #[track_caller]
    fn expect_taxes(&self, taxes: &[&str]) {
        let rows: Vec<String> = taxes.iter().map(|tax| format!("707000/{tax}")).collect();
        assert_eq!(
            self.booked(),
            format!("posted paid 411100: {}", rows.join(", ")),
            "{}",
            self.shop.issue_details()
        );
        self.shop.expect_agreement();
    }

    async fn sell_ordinary_orders(&mut self) {
        let export = consumer("CH", [0, 0]);
        let firm = business("DE", "DE123456788");

        for (buyer, goods, taxes) in [
            (AT_HOME, &[MUG, WORKSHOP][..], &["20% G", "20% S"][..]),
            (
                AT_HOME,
                &[MUG, BOOK, COURSE],
                &["0% EXEMPT S", "10% G", "20% G"],
            ),
            (
                consumer("MC", [20, 10]),
                &[MUG, WORKSHOP],
                &["20% G", "20% S"],
            ),
            // Austria charges 20 %, like France.
            (
                consumer("AT", [20, 10]),
                &[MUG, WORKSHOP],
                &["20.0% AT USt"],
            ),
            (firm, &[MUG, WORKSHOP], &["0% EU G", "0% EU S"]),
            (
                export,
                &[BOOK, WORKSHOP, COURSE],
                &["0% EX G", "0% EX S", "0% EXEMPT S"],
            ),
        ] {
            let [standard, reduced] = buyer.rates;
            let charged = |article: &Article| match article.sku {
                "COURSE" => (*article, 1),
                "BOOK" => (article.at_rate(reduced), 1),
                _ => (article.at_rate(standard), 1),
            };

            self.begin(buyer, standard);
            self.complete(&Vec::from_iter(goods.iter().map(charged)))
                .await;
            self.expect_taxes(taxes);
        }
    }

    /// Buyers on Réunion enter France as their country, and pay no tax.
    async fn sell_tax_free_in_france(&mut self) {
        let export_tax = self
            .shop
            .tenant
            .odoo
            .installed("account.1_tva_sale_good_export_0");
        self.options.push(format!("--tax=FR:0={export_tax}"));
        self.check();

        let begin = |seller: &mut Seller<'_>, postcode: &str| {
            seller.begin(TAX_FREE, 0);
            seller.shop.order["shipping"]["postcode"] = json!(postcode);
        };
        begin(self, "75001");
        self.shop.order["shipping_lines"] = json!([]);
        self.shop.edit(&[(COURSE, 1)]).await;
        self.expect_taxes(&["0% EXEMPT S"]);

        let tenant = &self.shop.tenant;
        let overseas = json!({
            "name": "Overseas", "sequence": 1, "auto_apply": true, "tax_ids": [export_tax],
            "country_id": tenant.odoo.installed("base.fr"), "zip_from": "97100", "zip_to": "97699",
        });
        tenant.create("account.fiscal.position", &overseas);
        // Other options give the workers a new cache.
        self.options.push("--match-email=all".to_owned());
        self.check();

        begin(self, "97410");
        self.complete(&[(MUG.at_rate(0), 1)]).await;
        self.expect_taxes(&["0% EX G"]);

        begin(self, "75001");
        self.complete(&[(MUG.at_rate(0), 1)]).await;
        assert_eq!(self.booked(), "draft open 411100: 707000/0% EX G");
        let issue = self.shop.only_issue("invoicing_incomplete");
        assert!(issue.contains("covers the delivery address"), "{issue}");
    }
}

#[test]
fn an_ordinary_month_in_france() {
    prove_within(Duration::from_hours(1), Dialect::Postgres, async |world| {
        let mut seller = Seller::open(&world, Chart::French, "account.1_tva_intermediaire");
        let tenant = &seller.shop.tenant;
        tenant.create_taxed_product(
            WORKSHOP.sku,
            "service",
            "account.1_tva_normale_encaissement",
        );
        tenant.create_taxed_product(COURSE.sku, "service", "account.1_tva_sale_service_0");

        let (has_passed, printed) = seller.check();
        assert!(has_passed, "{printed}");
        assert_snapshot!(lines_with("warning:", &printed), @"warning: is 'Sales of goods' meant for revenue at 10 %? If it takes every tax, run 'erp change' with --accept-revenue-account account:707000; otherwise give the product 'BOOK' an income account for its own tax of 10 %");
        seller.follow_commands("--accept-revenue-account");

        seller.sell_ordinary_orders().await;
        assert_eq!(world.count("issues"), 0);

        // A choice, as earlier versions demanded it, leaves a service its own tax.
        let for_goods = seller.shop.tenant.odoo.installed("account.1_tva_normale");
        seller.options.push(format!("--tax=FR:20={for_goods}"));
        assert_snapshot!(lines_with("keep it", &seller.check().1), @"products with the tax '20% S', such as WORKSHOP, keep it instead of '20% G' from --tax FR:20");
        seller.begin(AT_HOME, 20);
        seller
            .complete(&[(MUG.at_rate(20), 1), (WORKSHOP, 1)])
            .await;
        seller.expect_taxes(&["20% G", "20% S"]);
        seller.shop.refund("60.00", &[(WORKSHOP, 1)]).await;
        assert!(
            seller
                .booked()
                .ends_with("| posted paid 411100: 707000/20% S")
        );

        seller.sell_tax_free_in_france().await;
    });
}
