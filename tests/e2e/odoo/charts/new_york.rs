//! New York State and two of its counties each charge 4 %, and each is owed its own tax.

use std::time::Duration;

use insta::assert_snapshot;
use serde_json::{Value, json};

use super::{Seller, consumer};
use crate::odoo::installation::Chart;
use crate::odoo::server::Odoo;
use crate::odoo::shop::{KEY, MUG, Shop, recalculate};
use crate::odoo::tenant::Tenant;
use crate::odoo::wording::lines_with;
use support::database::Dialect;
use support::process;
use support::world::{TENANT, World, prove_within};

/// One of the shop's rates of 4 %: its id, its label, and its city if it has one.
type Rate = (u32, &'static str, Option<&'static str>);

const STATE: Rate = (1, "NY State", None);
const ALBANY: Rate = (2, "Albany County", Some("ALBANY"));
const SYRACUSE: Rate = (3, "Local tax", Some("SYRACUSE"));
/// The only rate outside New York.
const IN_WYOMING: Rate = (4, ALBANY.1, None);

/// An invoice that is paid, and has this tax. In Odoo 20, the chart's accounts have no numbers.
fn paid_with(tax: &str) -> String {
    if Odoo::version() >= 20 {
        format!("posted paid : /{tax}")
    } else {
        format!("posted paid 121000: 400000/{tax}")
    }
}

impl<'a> Seller<'a> {
    /// Prices exclude tax. Odoo has taxes for the state and for Albany, and the former is chosen.
    fn in_new_york(world: &'a World) -> Seller<'a> {
        let tenant = Tenant::with_odoo(world, Odoo::start_with(Chart::American));
        let [state, _] = ["NY State 4%", "Albany County 4%"]
            .map(|name| tenant.create("account.tax", &json!({"name": name, "amount": 4})));
        let options = format!(
            "--time-zone America/New_York --journal stripe={} --invoice shipped --pay-out-refunds \
             --tax US:4={state}",
            tenant.odoo.card_journal()
        );

        let shop = Shop::in_front_of(world, tenant);
        let listed = [STATE, ALBANY, SYRACUSE].map(|(id, name, city)| {
            json!({"id": id, "country": "US", "state": "NY", "cities": Vec::from_iter(city), "rate": "4.0000",
                "name": name, "priority": if city.is_some() { 2 } else { 1 }, "class": "standard"})
        });
        shop.serve("taxes", json!(listed));
        let settings = [
            ("woocommerce_currency", "USD"),
            ("woocommerce_calc_taxes", "yes"),
        ];
        let settings = settings.map(|(id, value)| json!({"id": id, "value": value}));
        shop.serve("settings/general", json!(settings));
        let methods = ["stripe", "cheque"].map(|id| json!({"id": id, "enabled": true}));
        shop.serve("payment_gateways", json!(methods));

        Seller {
            shop,
            options: options.split(' ').map(str::to_owned).collect(),
        }
    }

    /// What `erp check` says of the shop.
    fn check_with_shop(&self) -> String {
        self.check();
        let settings = [&self.shop.tenant.process_settings()[..], &[KEY]].concat();
        let database = self.shop.world.database().url();
        let output = process::run(database, &["erp", "check", "--tenant", TENANT], &settings);

        let printed = String::from_utf8([output.stdout, output.stderr].concat()).expect("text");
        lines_with("shop '", &printed)
    }

    /// A customer orders goods for 100.00 with these rates, and no shipping.
    async fn order_with(&mut self, (country, state): (&'static str, &str), rates: &[Rate]) {
        self.begin(consumer(country, [0, 0]), 0);
        let order = &mut self.shop.order;
        for address in ["billing", "shipping"] {
            order[address]["state"] = json!(state);
        }

        let tax_line = |(id, label, _): &Rate| {
            let owed_in = if *id == IN_WYOMING.0 { "WY" } else { "NY" };
            let code = format!("US-{owed_in}-{}-1", label.to_uppercase());
            json!({"rate_id": id, "rate_percent": 4, "label": label, "rate_code": code})
        };
        let tax = |(id, ..): &Rate| json!({"id": id, "total": "4.00"});
        let mut line = MUG.line(1);
        (line["subtotal"], line["total"]) = (json!("100.00"), json!("100.00"));
        line["total_tax"] = json!(format!("{}.00", 4 * rates.len()));
        line["taxes"] = rates.iter().map(tax).collect();

        order["tax_lines"] = rates.iter().map(tax_line).collect::<Value>();
        (order["line_items"], order["shipping_lines"]) = (json!([line]), json!([]));
        recalculate(order);
        self.shop.save().await;
        self.shop.run_workers().await;
    }

    async fn deliver(&self) {
        self.ship(&self.shop.number());
        self.shop.settle().await;
    }

    /// What all posted journal items owe for each tax.
    fn owed(&self) -> Vec<String> {
        let items = "FROM account_move_line WHERE tax_line_id = tax.id AND parent_state = 'posted'";
        self.shop.tenant.odoo.lines(
            &format!("name ->> 'en_US', (SELECT round(-sum(balance), 2) {items})"),
            &format!("account_tax tax WHERE EXISTS (SELECT {items})"),
        )
    }

    /// An order that was imported without the ids of its rates doesn't look edited once they are
    /// read, and its line keeps its tax through a real edit.
    async fn edit_order_without_ids(&mut self) {
        self.order_with(("US", "NY"), &[(ALBANY.0, "", None)]).await;
        let messages = self.shop.world.count("outbox");

        let rate = &mut self.shop.order["tax_lines"][0];
        (rate["label"], rate["rate_code"]) = (json!(ALBANY.1), json!("US-NY-ALBANY COUNTY-2"));
        self.shop.save().await;
        assert_eq!(self.shop.world.count("outbox"), messages);

        self.shop.move_to("1 Other Street").await;
        self.shop.settle().await;
        self.deliver().await;
        assert_eq!(self.booked(), paid_with("NY State 4%"));
        self.shop.expect_agreement();
    }

    /// Wyoming has an Albany County too.
    async fn sell_to_namesake(&mut self) {
        self.order_with(("US", "WY"), &[IN_WYOMING]).await;
        let advice = self.shop.advice().await;
        assert!(advice.contains("'Albany County' of 4 %"), "{advice}");

        let tax = json!({"name": "Wyoming 4%", "amount": 4});
        let tax = self.shop.tenant.create("account.tax", &tax);
        self.options.push(format!("--tax=4@woocommerce/sk#4={tax}"));
        self.check();
        self.shop.retry().await;
        self.deliver().await;
        assert_eq!(self.booked(), paid_with("Wyoming 4%"));
    }

    /// The issue asks for the tax that is still missing, and names an order that waits for it.
    async fn sell_tax_free(&mut self) {
        let mut numbers = Vec::new();
        for place in [("US", "NJ"), ("CA", "ON")] {
            self.order_with(place, &[]).await;
            self.deliver().await;
            numbers.push(self.shop.number());
        }

        self.choose_for_tax_free("US").await;
        let advice = self.shop.advice().await;
        for part in [format!("such as {}.", numbers[1]), "EXPORT:0=".to_owned()] {
            assert!(advice.contains(&part), "{part}: {advice}");
        }

        self.choose_for_tax_free("EXPORT").await;
        for number in numbers {
            self.shop.turn_to(&number);
            assert_eq!(self.booked(), paid_with("0%"));
        }
    }

    async fn choose_for_tax_free(&mut self, scope: &str) {
        self.options.push(format!("--tax={scope}:0=0%"));
        self.follow_commands("--accept-revenue-account");
        self.shop.settle().await;
    }
}

#[test]
fn an_ordinary_month_in_new_york() {
    prove_within(Duration::from_hours(1), Dialect::Postgres, async |world| {
        let mut seller = Seller::in_new_york(&world);
        assert_snapshot!(seller.check_with_shop(), @"
        shop 'woocommerce/sk': some orders to US would wait: which tax is the shop's 'Local tax' of 4 %? Create one in the ERP, and choose it with --tax '4@woocommerce/sk#3=TAX', or choose one of these: --tax '4@woocommerce/sk#3=4%', --tax '4@woocommerce/sk#3=NY State 4%', --tax '4@woocommerce/sk#3=Albany County 4%'. If all rates named 'Local tax' are one tax, give it that name in the ERP instead
        shop 'woocommerce/sk': orders are tax-free outside the regions of its rates, and their invoices need a tax of 0 %; run 'erp change' with --tax US:0=TAX for other regions and --tax EXPORT:0=TAX for other countries
        shop 'woocommerce/sk': payments by cheque aren't booked, which is right if they reach Odoo with a bank statement; otherwise run 'erp change' with an option such as --journal cheque=JOURNAL
        ");

        // Clothing pays only the county's tax. A visitor from Wyoming pays it at the counter.
        seller.shop.is_in_batch = true;
        for (state, rates) in [("WY", &[ALBANY][..]), ("NY", &[STATE, ALBANY])] {
            seller.order_with(("US", state), rates).await;
            seller.deliver().await;
            seller.shop.expect_agreement();
        }
        assert_eq!(seller.owed(), ["NY State 4% 4.00", "Albany County 4% 8.00"]);

        // The first order to another county asks once.
        seller.order_with(("US", "NY"), &[STATE, SYRACUSE]).await;
        let advice = seller.shop.advice().await;
        assert!(advice.contains("'Local tax' of 4 %"), "{advice}");
        let onondaga = json!({"name": "Onondaga County 4%", "amount": 4});
        let onondaga = seller.shop.tenant.create("account.tax", &onondaga);
        seller
            .options
            .push(format!("--tax=4@woocommerce/sk#3={onondaga}"));
        seller.check();
        seller.shop.retry().await;
        seller.deliver().await;

        seller.order_with(("US", "NY"), &[STATE, SYRACUSE]).await;
        seller.deliver().await;
        seller.shop.refund("54.00", &[]).await;
        seller.shop.run_workers().await;
        seller.shop.expect_agreement();
        assert_eq!(
            seller.owed(),
            [
                "NY State 4% 10.00",
                "Albany County 4% 8.00",
                "Onondaga County 4% 6.00"
            ]
        );

        seller.sell_to_namesake().await;
        seller.edit_order_without_ids().await;
        seller.sell_tax_free().await;
        assert_eq!(world.count("issues WHERE state = 'open'"), 0);
    });
}
