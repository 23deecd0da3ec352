//! A German shop has run on the previous release, and is upgraded. Both versions run as their real
//! binaries. What the old one has booked must raise no issue, and must not be booked again.

use std::path::{Path, PathBuf};
use std::time::Duration;

use serde_json::Value;

use super::german::{TAX_7, TAX_EU, TAX_EXPORT};
use super::ordinary::order::{Course, DAYS, Order, Purchase};
use super::shop::{self, Shop};
use super::variable::variable;
use support::database::{Database, Dialect};
use support::process::{self, Process};
use support::relay::FAST;
use support::wait::until;
use support::woocommerce::{self, CHANNEL, Woo};
use support::world::{TENANT, prove_within};

/// Only ends a test that hangs.
const LIMIT: Duration = Duration::from_mins(15);

/// The tables of Odoo in which the service books, or leaves notes.
const BOOKS: [&str; 9] = [
    "account_move",
    "account_move_line",
    "account_partial_reconcile",
    "account_payment",
    "mail_message",
    "res_partner",
    "sale_order",
    "sale_order_line",
    "stock_picking",
];

/// The service with its database, whatever its version.
struct Installation {
    database: Database,
    settings: Vec<(&'static str, &'static str)>,
}

#[test]
#[ignore = "needs the binary of the previous release in PREVIOUS_RELEASE; see docs/testing.md"]
fn an_upgrade_raises_no_issue_and_books_nothing() {
    let old = PathBuf::from(variable("PREVIOUS_RELEASE").expect("PREVIOUS_RELEASE names a binary"));
    let new = process::binary();

    // The world's own service stays idle. Its shop and its staff serve the installation.
    prove_within(Duration::from_hours(1), Dialect::Postgres, async |world| {
        let mut shop = Shop::in_germany(&world);
        shop.is_in_batch = true;
        let installation = Installation::new(&shop);
        let webhook = installation.set_up(&old, &shop);

        let service = installation.serve(&old);
        shop.woo = Woo::at(service.address(), &webhook);
        let mut orders = orders();
        live(&installation, &mut shop, &mut orders).await;
        installation.expect_agreement(orders.len());
        service.terminate();

        let odoo = &shop.tenant.odoo.database;
        assert_eq!(odoo.count("account_move WHERE state = 'draft'"), 0);
        let books = books_of(&shop);
        let messages = installation.database.count("outbox");

        // The shop sends each order as it is, and then again after staff have saved it unchanged.
        let service = installation.serve(&new);
        shop.woo = Woo::at(service.address(), &webhook);
        for order in &orders {
            shop.turn_to(&order.number);
            shop.send(&shop.order).await;
            shop.save().await;
        }
        installation.wait_for_rest();

        // An order agrees again only if the new version has compared it.
        let check_all = "UPDATE order_checks SET due_at = ordered_at, verdict = 'differs'";
        installation.database.execute(check_all);
        installation.wait_for_rest();
        installation.run(&new, "erp reconcile --since 2020-01-01", &[]);

        installation.expect_agreement(orders.len());
        assert_eq!(installation.database.count("outbox"), messages);
        assert_eq!(books_of(&shop), books);

        // A customer of the old version comes back, is found, and is invoiced.
        let contacts = shop.tenant.odoo.database.count("res_partner");
        let mut again = [Order::new(Purchase::Coupon, Course::RefundBeforeShipping)];
        live(&installation, &mut shop, &mut again).await;
        installation.expect_agreement(orders.len() + 1);

        let odoo = &shop.tenant.odoo;
        assert_eq!(odoo.database.count("res_partner"), contacts);
        assert_eq!(odoo.lines("state", &shop.documents_table()), ["posted"; 2]);

        // The old version would misread the upgraded database.
        let refusal = process::run_with(&old, installation.database.url(), &["migrate"], &[]);
        let printed = String::from_utf8_lossy(&refusal.stderr);
        assert!(!refusal.status.success(), "{refusal:?}");
        assert!(printed.contains("unknown migrations"), "{printed}");
    });
}

/// The orders that the old version books.
fn orders() -> Vec<Order> {
    let mut orders = Vec::from(
        [
            (Purchase::Card, Course::ReturnAndRefund),
            (Purchase::Coupon, Course::RefundBeforeShipping),
            (Purchase::Transfer, Course::Goodwill),
            (Purchase::CashOnDelivery, Course::RefundBeforeShipping),
            (Purchase::OnlyBooks, Course::Goodwill),
            (Purchase::SplitShipping, Course::ReturnAndRefund),
            (Purchase::Export, Course::Goodwill),
            (Purchase::EuBusiness, Course::TwoParcels),
        ]
        .map(|(purchase, course)| Order::new(purchase, course)),
    );

    // Two people share an e-mail address, and both are refunded without the gateway.
    for (first_name, course) in [
        ("Anna", Course::Goodwill),
        ("Bernd", Course::ReturnAndRefund),
    ] {
        let mut order = Order::new(Purchase::Repeated, course);
        order.first_name = first_name;
        "phone@example.com".clone_into(&mut order.email);
        order.is_refunded_manually = true;
        orders.push(order);
    }

    orders
}

async fn live(installation: &Installation, shop: &mut Shop<'_>, orders: &mut [Order]) {
    for day in DAYS {
        for order in &mut *orders {
            order.live(shop, day).await;
        }
        installation.wait_for_rest();
    }
}

/// For each table, how many rows it has, and when one was last written.
fn books_of(shop: &Shop<'_>) -> Vec<Value> {
    let odoo = &shop.tenant.odoo.database;
    let query = |table| format!("SELECT '{table}' AS name, count(*), max(write_date) FROM {table}");

    BOOKS
        .into_iter()
        .flat_map(|table| odoo.rows(&query(table)))
        .collect()
}

impl Installation {
    fn new(shop: &Shop<'_>) -> Installation {
        let mut settings = vec![
            woocommerce::SECRET,
            shop::KEY,
            ("ORDERS_RELAY", "on"),
            ("ORDERS_ERP_TIMEOUT", "4m"),
            ("ORDERS_LEASE", "10m"),
            // The orders have a fixed date.
            ("ORDERS_KEY_RETENTION", "36500d"),
        ];
        settings.extend(shop.tenant.process_settings());
        settings.extend(&FAST[3..]);

        Installation {
            database: Database::empty(Dialect::Postgres),
            settings,
        }
    }

    /// Creates the tenant, and connects its Odoo and its shop. Returns the path of the webhook.
    fn set_up(&self, binary: &Path, shop: &Shop<'_>) -> String {
        self.run_words(binary, &["migrate"]);
        self.run(binary, "key add --client shop --scopes orders:read", &[]);

        shop.tenant
            .create_taxed_product("SHIPPING-7", "service", TAX_7);
        let erp_set = format!(
            "{} {} {} {} --shipping-sku=7=SHIPPING-7",
            shop.tenant.erp_set(),
            shop.bookkeeping_options(),
            shop.tax_option("EU:0", TAX_EU),
            shop.tax_option("EXPORT:0", TAX_EXPORT),
        );
        self.run_words(binary, &erp_set.split(' ').collect::<Vec<_>>());

        let shop_set = format!(
            "shop set --channel {CHANNEL} --kind woocommerce --secret-env {} --url {} --api-key-env {}",
            woocommerce::SECRET.0,
            shop.url(),
            shop::KEY.0,
        );

        // Without this setting, each manual refund of a card payment would be a question.
        let mut settings: Value = serde_json::from_str(shop::SETTINGS).expect("they are JSON");
        settings["manualRefunds"] = "dashboard".into();

        let address = self.run(binary, &shop_set, &["--settings", &settings.to_string()]);
        let path = address.find("/v1/shops/").expect("it is an address");
        address[path..].trim_end().to_owned()
    }

    /// Runs a command for the tenant. It must succeed. Returns what it prints.
    fn run(&self, binary: &Path, command: &str, more: &[&str]) -> String {
        let mut words: Vec<&str> = command.split(' ').collect();
        words.extend(["--tenant", TENANT]);
        words.extend(more);
        self.run_words(binary, &words)
    }

    fn run_words(&self, binary: &Path, words: &[&str]) -> String {
        let output = process::run_with(binary, self.database.url(), words, &self.settings);
        assert!(output.status.success(), "{words:?}: {output:?}");
        String::from_utf8(output.stdout).expect("it is text")
    }

    /// Migrates the database, and starts the service with its workers.
    fn serve(&self, binary: &Path) -> Process {
        self.run_words(binary, &["migrate"]);
        Process::serve_with(binary, self.database.url(), &self.settings)
    }

    /// Waits until a whole poll of Odoo has found nothing to do.
    fn wait_for_rest(&self) {
        let database = &self.database;
        let progress = "SELECT (SELECT count(*) FROM outbox), sum(version) FROM orders";

        for _ in 0..20 {
            until(LIMIT, "the inbox and the outbox are empty", || {
                database.count("inbox_events WHERE due_at IS NOT NULL") == 0
                    && database.count("outbox WHERE state IN ('waiting', 'leased')") == 0
            });

            let before = database.rows(progress);
            self.wait_for_poll();

            let due = database.count("order_checks WHERE due_at <= now() AT TIME ZONE 'UTC'");
            if due == 0 && database.rows(progress) == before {
                return;
            }
        }
        panic!("the service does not come to rest");
    }

    /// Waits for the end of a poll that begins from now on.
    fn wait_for_poll(&self) {
        let database = &self.database;
        let now = database.rows("SELECT now() AT TIME ZONE 'UTC' AS now");
        let now = now[0]["now"].as_str().expect("a time");

        until(LIMIT, "Odoo is polled", || {
            if database.count(&format!("connections WHERE polled_until >= '{now}'")) > 0 {
                return true;
            }

            database.execute("UPDATE connections SET next_poll_at = NULL");
            false
        });
    }

    /// Asserts that there are so many orders, that each agrees with its sale, and that nothing waits
    /// for an operator.
    #[track_caller]
    fn expect_agreement(&self, orders: usize) {
        let faults = self.database.rows(
            "SELECT concat_ws(' ', external_order_id, code, params) AS text FROM issues \
             UNION ALL SELECT comparison FROM order_checks WHERE verdict <> 'agrees' \
             UNION ALL SELECT kind FROM outbox WHERE state <> 'delivered'",
        );
        assert_eq!(faults, Vec::<Value>::new());

        let checked = self.database.rows("SELECT order_id FROM order_checks");
        assert_eq!(checked.len(), orders);
    }
}
