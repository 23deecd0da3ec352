//! A tenant connected to a real Odoo: its API client, its relay, and a proxy in front of Odoo.

use std::cell::RefCell;
use std::net::SocketAddr;
use std::process::Output;
use std::rc::Rc;
use std::time::Duration;

use books::checks::Checker;
use order_service::commands::create_refund::CreateRefund;
use order_service::commands::from_shop::FromShop;
use order_service::commands::{Command, Service};
use order_service::config::{Config, Secrets};
use order_service::connections::connection::{Connection, Destination};
use order_service::db::Pools;
use serde_json::{Value, json};
use support::http::Caller;
use support::lossy_proxy::LossyProxy;
use support::process;
use support::relay::{FAST, ManualRelay, SECRET, outwait_edits, relay_config, remote, set, submit};
use support::world::{TENANT, World};

use super::server::Odoo;

/// Odoo takes its time on a busy machine. No test lets a request run on, so an unknown outcome need
/// not settle.
const SETTINGS: &[(&str, &str)] = &[
    ("ORDERS_ERP_TIMEOUT", "4m"),
    ("ORDERS_LEASE", "10m"),
    ("ORDERS_ERP_SETTLE", "0s"),
];

/// Everything that a test moves.
pub struct Tenant<'a> {
    world: &'a World,
    config: Config,
    /// It lasts like that of a running service, with its memory and its cache of master data.
    poller: RefCell<Rc<Checker>>,
    pub shop: Caller,
    pub relay: ManualRelay,
    pub proxy: LossyProxy,
    pub odoo: Odoo,
}

impl<'a> Tenant<'a> {
    pub fn of(world: &'a World) -> Self {
        Self::with_odoo(world, Odoo::start())
    }

    pub fn with_odoo(world: &'a World, odoo: Odoo) -> Self {
        let proxy = LossyProxy::to(odoo.address());
        let shop = world.caller(TENANT, "shop", &["orders:write", "payments:write"]);
        set(world, &connection(&odoo, proxy.address()));
        let config = Config {
            secrets: secrets(&odoo),
            ..relay_config(world.database(), SETTINGS)
        };
        Self {
            world,
            relay: ManualRelay::of(&config),
            poller: RefCell::new(poller(&config)),
            config,
            shop,
            proxy,
            odoo,
        }
    }

    /// Gives the connection the usual options, with those in `more` added or replaced.
    pub fn set_options(&self, more: &Value) {
        let connection = Connection {
            options: self.odoo.options_with(more),
            ..connection(&self.odoo, self.proxy.address())
        };
        set(self.world, &connection);
    }

    /// The settings of a process that talks to Odoo.
    pub fn process_settings(&self) -> [(&'static str, &'static str); 2] {
        [FAST[0], (SECRET.0, self.odoo.key())]
    }

    /// The command line that makes the usual connection. Its words contain no blanks.
    pub fn erp_set(&self) -> String {
        let stored: Value = serde_json::from_str(&self.odoo.options()).expect("JSON");
        let accepted = self.odoo.account_for_every_tax();
        let accepted = accepted.map(|account| format!(" --accept-revenue-account {account}"));
        format!(
            "erp set --tenant {TENANT} --kind odoo --url http://{} --secret-env {} --database {} \
             --journal card={} --login service --shipping-sku SHIPPING --rounding-sku ROUNDING{}",
            self.proxy.address(),
            SECRET.0,
            stored["database"].as_str().expect("a name"),
            self.odoo.card_journal(),
            accepted.unwrap_or_default(),
        )
    }

    /// Runs `erp set` with these further options, and `erp check`. Returns what the check prints.
    pub fn connect(&self, options: &[&str]) -> String {
        let (has_passed, printed) = self.try_connect(options);
        assert!(has_passed, "{printed}");
        printed
    }

    /// Like [`Tenant::connect`], and also returns whether the check has passed.
    pub fn try_connect(&self, options: &[&str]) -> (bool, String) {
        let run = |command: &str, options: &[&str]| {
            let arguments: Vec<&str> = command.split(' ').chain(options.iter().copied()).collect();
            let database = self.world.database().url();
            let output = process::run(database, &arguments, &self.process_settings());
            let printed = String::from_utf8([output.stdout, output.stderr].concat());
            (output.status.success(), printed.expect("it is text"))
        };

        let (is_set, printed) = run(&format!("{} --discard", self.erp_set()), options);
        assert!(is_set, "{printed}");
        run("erp check", &["--tenant", TENANT])
    }

    /// Lets the service invoice shipped orders, and pay out refunds.
    pub fn keep_books(&self) {
        self.set_options(&json!({"bookkeeping": {"invoice": "shipped", "payOutRefunds": true}}));
    }

    /// The customer `c` buys two mugs for 47.36. Returns the order's id.
    pub async fn buy(&self, number: &str) -> String {
        let line = json!({"lineId": "a", "sku": "MUG-01", "qty": 2, "unitPrice": "19.90", "taxes": [{"rate": 19}]});
        self.order(
            number,
            json!({"items": [line], "totals": {"gross": "47.36"}}),
        )
        .await
    }

    /// The order's customer, or else the customer `c`, orders this. Returns the order's id.
    pub async fn order(&self, number: &str, mut order: Value) -> String {
        (order["channel"], order["externalOrderId"]) = (json!("web"), json!(number));
        order["currency"] = json!("EUR");
        if order["customerId"].is_null() {
            order["customerId"] = json!("c");
        }
        let answer = self
            .shop
            .post("/v1/orders", number, &order)
            .await
            .expect(201)
            .json();
        answer["orderId"]
            .as_str()
            .expect("every response has it")
            .to_owned()
    }

    /// Tells of the one payment of an order.
    pub async fn pay(&self, order_id: &str, method: &str) {
        let payment = json!({"orderId": order_id, "amount": "47.36", "currency": "EUR", "method": method, "reference": "paid"});
        self.shop
            .post("/v1/payments", &format!("pay-{order_id}"), &payment)
            .await
            .expect(201);
    }

    /// Tells of the one refund of an order.
    pub async fn refund(&self, order_id: &str, amount: &str) {
        let refund = json!({"orderId": order_id, "amount": amount, "currency": "EUR", "items": []});
        self.shop
            .post("/v1/refunds", &format!("refund-{order_id}"), &refund)
            .await
            .expect(201);
    }

    /// Records a refund as the inbox does, so that even a full one leaves the sale active.
    pub async fn refund_without_cancelling(&self, order_id: &str, name: &str, amount: &str) {
        let refund = json!({"orderId": order_id, "externalRefundId": name, "amount": amount, "currency": "EUR"});
        self.submit::<FromShop<CreateRefund>>(order_id, &refund)
            .await;
    }

    /// The shop does not want an order any more.
    pub async fn cancel(&self, order_id: &str) {
        self.shop
            .post(
                &format!("/v1/orders/{order_id}/cancel"),
                &format!("cancel-{order_id}"),
                &json!({}),
            )
            .await
            .expect(200);
    }

    /// Submits a command that has no route, about the current version of an order.
    pub async fn submit<C: Command + Clone>(&self, order_id: &str, body: &Value) {
        submit::<C>(self.world, order_id, body).await;
    }

    /// Runs `erp reconcile`, which must find no difference.
    pub fn reconcile(&self) {
        let output = self.reconcile_with(&[]);
        assert!(output.status.success(), "{output:?}");
    }

    /// Runs `erp reconcile` with these further options.
    pub fn reconcile_with(&self, options: &[&str]) -> Output {
        let command = [
            "erp",
            "reconcile",
            "--tenant",
            TENANT,
            "--since",
            "2020-01-01",
        ];
        let arguments = [&command, options].concat();
        let settings = [&self.process_settings()[..], SETTINGS].concat();
        process::run(self.world.database().url(), &arguments, &settings)
    }

    /// Lets the relay work until it finds nothing to do. Every message must be delivered then.
    pub async fn deliver(&self) {
        self.relay.drain(self.world).await;
        let said = self.world.rows("SELECT outcome, detail FROM attempts");
        assert_eq!(
            self.world.count("outbox WHERE state <> 'delivered'"),
            0,
            "{said:?}"
        );
    }

    /// Polls Odoo, and again ten minutes later if a sale may only be being edited. Returns why the
    /// poll failed.
    pub async fn poll(&self) -> Option<String> {
        let failure = self.poll_once().await;
        if failure.is_none() && outwait_edits(self.world) {
            return self.poll_once().await;
        }
        failure
    }

    /// Polls Odoo for shipments and cancellations. Returns why the poll failed.
    pub async fn poll_once(&self) -> Option<String> {
        let database = self.world.database();
        database.execute("UPDATE connections SET next_poll_at = NULL");

        let poller = Rc::clone(&self.poller.borrow());
        poller.run_once().await.expect("the database works");
        self.world
            .rows("SELECT poll_error FROM connections WHERE kind = 'odoo'")[0]["poll_error"]
            .as_str()
            .map(str::to_owned)
    }

    /// Gives the poll an empty memory and an empty cache, as a restart of the service does.
    pub fn restart_poll(&self) {
        self.poller.replace(poller(&self.config));
    }

    /// Moves Odoo's changes so far out of the polls' overlap. The next poll then reads a sale only if
    /// it notices a new change.
    pub fn age_changes(&self) {
        for table in [
            "sale_order",
            "stock_picking",
            "account_move",
            "account_move_line",
            "account_payment",
        ] {
            let age = format!(
                "UPDATE public.{table} SET write_date = '2020-01-01' WHERE write_date > '2020-01-01'"
            );
            self.odoo.database.execute(&age);
        }

        // The poll reads a recent change a second time, which would hide that it has missed the next
        // one. It forgets those changes when its cursor goes back.
        let rewind =
            "UPDATE connections SET polled_until = polled_until - interval '1 millisecond'";
        self.world.database().execute(rewind);
    }

    /// The warehouse ships so many pieces of a sale. Odoo makes a backorder of the rest.
    pub fn ship(&self, number: &str, qty: u32, tracking_number: &str) {
        self.validate(self.newest_transfer(number), qty, tracking_number);
    }

    /// The id of the sale of the order with this number.
    pub fn sale_id(&self, number: &str) -> i64 {
        self.odoo
            .id(&format!("sale_order WHERE origin LIKE '%/{number}'"))
    }

    /// The id of the newest delivery or return of the order with this number.
    pub fn newest_transfer(&self, number: &str) -> i64 {
        let sale = self.sale_id(number);
        self.odoo
            .id(&format!("stock_picking WHERE sale_id = {sale}"))
    }

    /// The warehouse validates a transfer with so many pieces of each line.
    pub fn validate(&self, picking: i64, qty: u32, tracking_number: &str) {
        let goods = self.odoo.staff(
            "stock.move/search",
            &json!({"domain": [["picking_id", "=", picking], ["state", "!=", "cancel"]]}),
        );
        self.odoo.staff(
            "stock.move/write",
            &json!({"ids": goods, "vals": {"quantity": qty}}),
        );
        self.odoo.staff(
            "stock.picking/write",
            &json!({"ids": [picking], "vals": {"carrier_tracking_ref": tracking_number}}),
        );
        let asks_nothing = json!({"skip_sms": true, "skip_backorder": true});
        let done = self.odoo.staff(
            "stock.picking/button_validate",
            &json!({"ids": [picking], "context": asks_nothing}),
        );
        assert_eq!(done, true);
    }

    /// Every sale with its state and total, every delivery, every payment and every credit note.
    pub fn books(&self) -> [Vec<String>; 4] {
        [
            self.odoo.lines("origin, state, amount_total", "sale_order"),
            self.odoo.lines(
                "(SELECT origin FROM sale_order WHERE id = sale_id)",
                "stock_picking",
            ),
            self.odoo.lines(
                &format!("{}, amount", sale_named("split_part(memo, ' ', 1)")),
                "account_payment WHERE state <> 'draft'",
            ),
            self.odoo.lines(
                &format!("{}, amount_total", sale_named("invoice_origin")),
                "account_move WHERE move_type = 'out_refund'",
            ),
        ]
    }
}

fn poller(config: &Config) -> Rc<Checker> {
    let pools = Pools::single(&config.database, Duration::from_secs(10)).expect("it opens");
    let service = Service::for_workers(config, &pools);
    Rc::new(Checker::new(config, &pools, service))
}

/// SQL for our reference of the sale that has this name in Odoo.
fn sale_named(name: &str) -> String {
    format!("(SELECT origin FROM sale_order WHERE name = {name})")
}

/// The connection of the tenant.
pub fn connection(odoo: &Odoo, address: SocketAddr) -> Connection {
    Connection {
        options: odoo.options(),
        ..remote(
            TENANT,
            Destination::Erp,
            "odoo",
            &format!("http://{address}"),
        )
    }
}

/// The secrets of a process that holds the keys of Odoo and the shop.
pub fn secrets(odoo: &Odoo) -> Secrets {
    Secrets::from_iter(
        [(SECRET.0, odoo.key()), super::shop::KEY]
            .map(|(name, key)| (name.to_owned(), key.to_owned())),
    )
}
