//! A tenant connected to a real Odoo: its API client, its relay, and a proxy in front of Odoo.

use std::net::SocketAddr;

use order_service::commands::Command;
use order_service::config::{Config, Secrets};
use order_service::store::connection::{Connection, Destination};
use serde_json::{Value, json};

use super::server::Odoo;
use support::http::Caller;
use support::lossy_proxy::LossyProxy;
use support::process;
use support::relay::{FAST, ManualRelay, SECRET, poll_erps, relay_config, remote, set, submit};
use support::world::{TENANT, World};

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
    pub shop: Caller,
    pub relay: ManualRelay,
    pub proxy: LossyProxy,
    pub odoo: Odoo,
}

impl<'a> Tenant<'a> {
    pub fn of(world: &'a World) -> Self {
        let odoo = Odoo::start();
        let proxy = LossyProxy::to(odoo.address());
        let shop = world.caller(TENANT, "shop", &["orders:write", "payments:write"]);
        set(world, &connection(&odoo, proxy.address()));
        let config = Config {
            secrets: secrets(),
            ..relay_config(world.database(), SETTINGS)
        };
        Self {
            world,
            relay: ManualRelay::of(&config),
            config,
            shop,
            proxy,
            odoo,
        }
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

    /// The customer `c` orders this. Returns the order's id.
    pub async fn order(&self, number: &str, mut order: Value) -> String {
        (order["channel"], order["externalOrderId"]) = (json!("web"), json!(number));
        (order["customerId"], order["currency"]) = (json!("c"), json!("EUR"));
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
        let settings = [&FAST[..1], SETTINGS, &[(SECRET.0, Odoo::key())]].concat();
        let output = process::run(
            self.world.database().url(),
            &[
                "erp",
                "reconcile",
                "--tenant",
                TENANT,
                "--since",
                "2020-01-01",
            ],
            &settings,
        );
        assert!(output.status.success(), "{output:?}");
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

    /// Polls Odoo for shipments and cancels. Returns why the poll failed.
    pub async fn poll(&self) -> Option<String> {
        poll_erps(self.world, &self.config).await;
        self.world
            .rows("SELECT poll_fault FROM connections WHERE kind = 'odoo'")[0]["poll_fault"]
            .as_str()
            .map(str::to_owned)
    }

    /// Moves Odoo's changes so far out of the polls' overlap. The next poll then reads a sale only if
    /// it notices a new change.
    pub fn age_changes(&self) {
        for table in [
            "sale_order",
            "stock_picking",
            "account_move",
            "account_payment",
        ] {
            let age = format!(
                "UPDATE public.{table} SET write_date = '2020-01-01' WHERE write_date > '2020-01-01'"
            );
            self.odoo.database.execute(&age);
        }
    }

    /// The warehouse ships so many pieces of a sale. Odoo makes a backorder of the rest.
    pub fn ship(&self, number: &str, qty: u32, tracking_number: &str) {
        let sale = self
            .odoo
            .id(&format!("sale_order WHERE origin = 'web/{number}'"));
        self.validate(
            self.odoo
                .id(&format!("stock_picking WHERE sale_id = {sale}")),
            qty,
            tracking_number,
        );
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
pub fn secrets() -> Secrets {
    Secrets::from_iter(
        [(SECRET.0, Odoo::key()), super::shop::KEY]
            .map(|(name, key)| (name.to_owned(), key.to_owned())),
    )
}
