//! The monthly statement equals Odoo's journal items, and shows a wrong entry with its order.

use std::collections::BTreeSet;
use std::time::Duration;

use reqwest::Method;
use serde_json::json;
use support::database::Dialect;
use support::html;
use support::http::send;
use support::world::{TENANT, World, prove_within};

use super::{Buyer, Seller, consumer};
use crate::odoo::shop::{BOOK, MUG};

const AT_HOME: Buyer = consumer("AT", [20, 10]);
const GERMAN: Buyer = consumer("DE", [19, 7]);
const SWISS: Buyer = consumer("CH", [0, 0]);

impl Seller<'_> {
    /// The buyer orders mugs and books at this time in UTC, and pays by card.
    async fn sell_at(&mut self, time: &str, buyer: Buyer, [mugs, books]: [i64; 2]) {
        let [standard, reduced] = buyer.rates;
        self.begin(buyer, standard);
        for field in ["date_created_gmt", "date_paid_gmt"] {
            self.shop.order[field] = json!(time);
        }
        if buyer.country == "CH" {
            self.shop.order["currency"] = json!("CHF");
        }

        let mut goods = vec![
            (MUG.at_rate(standard), mugs),
            (BOOK.at_rate(reduced), books),
        ];
        goods.retain(|(_, qty)| *qty > 0);
        self.shop.edit(&goods).await;
    }

    async fn ship_current(&self) {
        self.ship(&self.shop.number());
        self.shop.settle().await;
    }

    /// Staff invoice the newest order on this day. The service would use today's date.
    async fn invoice_on(&self, day: &str) {
        let tenant = &self.shop.tenant;
        tenant.invoice();
        tenant.change(
            "account.move",
            "state = 'draft'",
            &json!({"invoice_date": day}),
        );
        tenant.close_books();
        self.shop.settle().await;
    }

    /// The oracle: the ERP's rows of a statement, from `amount_currency` on the journal items. The
    /// credit notes of the sales order `corrected` lower its invoice, and credit no refund.
    fn journal(&self, month: &str, currency: &str, corrected: &str) -> BTreeSet<String> {
        let query = format!(
            "WITH item AS (
                SELECT line.id, line.display_type, line.tax_line_id, account.account_type,
                    concat_ws(' ', account.code_store ->> '1', account.name ->> 'en_US') AS account,
                    CASE WHEN move.move_type = 'entry' THEN 'Payments'
                        WHEN move.move_type = 'out_refund' AND move.invoice_origin <> '{corrected}' THEN 'Credits'
                        ELSE 'Turnover' END AS kind,
                    line.amount_currency
                FROM account_move_line line
                JOIN account_move move ON move.id = line.move_id
                JOIN account_account account ON account.id = line.account_id
                JOIN res_currency currency ON currency.id = line.currency_id
                WHERE move.state = 'posted' AND to_char(line.date, 'YYYY-MM') = '{month}'
                    AND currency.name = '{currency}' AND line.amount_currency <> 0
            ), signed AS (
                SELECT *, round(CASE kind WHEN 'Turnover' THEN -1 ELSE 1 END * amount_currency, 2) AS amount FROM item
            )
            SELECT concat_ws(' | ', 'Posted in the ERP',
                coalesce(-sum(amount) FILTER (WHERE kind = 'Turnover') || '', '–'),
                coalesce(-sum(amount) FILTER (WHERE kind = 'Credits') || '', '–'),
                coalesce(-sum(amount) FILTER (WHERE kind = 'Payments') || '', '–'),
                (SELECT coalesce(round(-sum(amount_currency), 2) || '', '–') FROM signed WHERE tax_line_id IS NOT NULL)) AS line
            FROM signed WHERE account_type = 'asset_receivable'
            UNION SELECT kind || ' · ' || round(tax.amount) || ' % | ' || sum(signed.amount)
            FROM signed JOIN account_tax tax ON tax.id = tax_line_id GROUP BY kind, round(tax.amount)
            UNION SELECT 'Tax after credits | ' || round(-sum(amount_currency), 2)
            FROM signed WHERE tax_line_id IS NOT NULL HAVING count(*) > 0
            UNION SELECT concat_ws(' · ', kind, account, coalesce(tax.name ->> 'en_US', 'no tax')) || ' | ' || sum(signed.amount)
            FROM signed LEFT JOIN account_move_line_account_tax_rel link ON link.account_move_line_id = signed.id
            LEFT JOIN account_tax tax ON tax.id = link.account_tax_id
            WHERE display_type = 'product' AND kind <> 'Payments' GROUP BY kind, account, tax.name"
        );
        let rows = self.shop.tenant.odoo.database.rows(&query);
        let lines = rows
            .iter()
            .map(|row| row["line"].as_str().expect("text").to_owned());
        lines.collect()
    }

    /// Compares each month and currency that has journal items. Returns their verdicts.
    async fn compare_with_journal(&self, corrected: &str) -> BTreeSet<String> {
        let currency = "(SELECT name FROM res_currency WHERE id = currency_id)";
        let odoo = &self.shop.tenant.odoo;
        let periods = odoo.lines(
            &format!("to_char(date, 'YYYY-MM'), {currency}"),
            "account_move_line WHERE parent_state = 'posted'",
        );
        let periods = BTreeSet::from_iter(periods);
        assert!(periods.len() >= 4, "{periods:?}");

        let mut verdicts = BTreeSet::new();
        for period in periods {
            let (month, currency) = period.split_once(' ').expect("it has two parts");
            let page = statement(self.shop.world, month).await;
            let section = html::select(&page, &format!("#{currency}"))[0];

            let mut shown = html::select(section, ".erp tbody tr");
            shown.extend(html::select(section, ".bridge tbody tr").pop());
            let shown: BTreeSet<String> = shown.into_iter().map(html::plain).collect();
            assert_eq!(shown, self.journal(month, currency, corrected), "{period}");

            verdicts.insert(html::text(section, ".badge"));
        }
        verdicts
    }
}

async fn statement(world: &World, month: &str) -> String {
    let accountant = world.caller(TENANT, "anna", &["orders:read", "operations:read"]);
    let browser = world.anonymous();
    let sign_in = browser
        .request(Method::POST, "/desk/sign-in")
        .header("Sec-Fetch-Site", "same-origin")
        .header("Content-Type", "application/x-www-form-urlencoded")
        .body(format!(
            "key={}",
            accountant.api_key().expect("it was just made")
        ));
    let signed_in = send(sign_in).await.expect(303);
    let cookie = signed_in
        .header("set-cookie")
        .and_then(|line| line.split(';').next());

    let page = browser.request(Method::GET, &format!("/desk/statement?month={month}"));
    let page = page.header("Cookie", cookie.expect("a browser gets a token"));
    html::without(&send(page).await.expect(200).text(), "small")
}

/// The journal is the oracle for the ERP's tax, and the verdict for its bridge.
fn bridges_without_tax(page: &str) -> String {
    let rows = html::text(page, ".bridge tbody tr");
    let rows = rows
        .lines()
        .filter_map(|row| Some(row.rsplit_once(" | ")?.0));
    let rows: Vec<&str> = rows.filter(|row| !row.ends_with("– | – | –")).collect();
    rows.join("\n")
}

#[test]
fn two_months_equal_the_journal_items() {
    prove_within(Duration::from_hours(1), Dialect::Postgres, async |world| {
        let mut seller = Seller::in_austria(&world);
        let rate =
            json!({"currency_id": seller.accept_francs(), "name": "2026-01-01", "rate": 0.9});
        seller.shop.tenant.create("res.currency.rate", &rate);
        assert!(seller.check().0);

        // 41.80, of which 5.00 are refunded. All of it happens in December.
        seller.sell_at("2026-12-28T10:00:00", AT_HOME, [1, 1]).await;
        seller.invoice_on("2026-12-28").await;
        seller.ship_current().await;
        let in_december = |refund: &mut serde_json::Value| {
            refund["date_created_gmt"] = json!("2026-12-29T10:00:00");
        };
        seller.shop.refund_with("5.00", &[], in_december).await;
        let first = seller.shop.number();

        // 30.70 are invoiced in December, and later reduced to 17.80.
        seller.sell_at("2026-12-29T10:00:00", AT_HOME, [2, 0]).await;
        seller.invoice_on("2026-12-29").await;
        seller.shop.edit(&[(MUG.at_rate(20), 1)]).await;
        seller.shop.refund("12.90", &[]).await;
        seller.ship_current().await;
        let corrected = seller
            .shop
            .tenant
            .odoo
            .lines("name", "sale_order")
            .remove(1);

        // 17.80 are paid in December, and later refunded and cancelled.
        seller.sell_at("2026-12-30T10:00:00", AT_HOME, [1, 0]).await;
        seller.shop.set_status("cancelled").await;
        seller.shop.refund("17.80", &[]).await;

        // 30.70 in the last hour of December in Vienna. The invoice and a refund follow later.
        seller.sell_at("2026-12-31T22:30:00", GERMAN, [2, 0]).await;
        seller.ship_current().await;
        seller.shop.refund("12.90", &[(MUG.at_rate(19), 1)]).await;

        // An hour later it's January. One order is edited before it ships, and one hasn't shipped.
        seller.sell_at("2026-12-31T23:30:00", AT_HOME, [3, 1]).await;
        seller.shop.edit(&[(MUG.at_rate(20), 3)]).await;
        seller.shop.refund("24.00", &[]).await;
        seller.ship_current().await;
        seller.sell_at("2027-01-01T10:00:00", GERMAN, [1, 1]).await;

        // Francs in both months.
        seller.sell_at("2026-12-30T10:00:00", SWISS, [1, 0]).await;
        seller.ship_current().await;
        seller.sell_at("2027-01-01T10:00:00", SWISS, [2, 1]).await;
        seller.ship_current().await;
        seller.shop.refund("3.00", &[]).await;

        let verdicts = seller.compare_with_journal(&corrected).await;
        assert_eq!(Vec::from_iter(verdicts), ["Nothing unexplained"]);

        let december = statement(&world, "2026-12").await;
        insta::assert_snapshot!(bridges_without_tax(&december), @"
        In the shop | 17.80 | – | 17.80
        Posted in another month | -17.80 | – | –
        Posted in the ERP | – | – | 17.80
        In the shop | 108.10 | 5.00 | 116.00
        Posted in another month | -17.80 | – | –
        Set off against each other | -17.80 | – | –
        Posted in the ERP | 72.50 | 5.00 | 116.00
        ");

        // Staff post a credit note for which the shop has no refund.
        let tenant = &seller.shop.tenant;
        let sale = format!("sale_order WHERE id = {}", tenant.sale_id(&first));
        let [name, customer] =
            ["name", "partner_invoice_id"].map(|column| tenant.odoo.lines(column, &sale).concat());
        let line = json!({"product_id": tenant.odoo.id("product_product WHERE default_code = 'MUG-01'"), "price_unit": 7});
        let note = json!({
            "move_type": "out_refund", "partner_id": customer.parse::<i64>().expect("an id"),
            "invoice_origin": name, "invoice_date": "2026-12-31", "invoice_line_ids": [[0, 0, line]],
        });
        tenant.create("account.move", &note);
        tenant.press("account.move", "action_post");
        seller.shop.run_workers().await;

        seller.compare_with_journal(&corrected).await;
        let december = statement(&world, "2026-12").await;
        let mut expected = vec![format!("{first} | Credits | 7.00")];
        let taxed_note =
            "account_move WHERE move_type = 'out_refund' AND amount_total = 7 AND amount_tax <> 0";
        for tax in tenant.odoo.lines("round(-amount_tax, 2)", taxed_note) {
            expected.push(format!("{first} | Tax | {tax}"));
        }
        assert_eq!(
            html::text(&december, ".differing tbody tr"),
            expected.join("\n")
        );
    });
}
