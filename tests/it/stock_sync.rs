//! The stock sync, between a fake WooCommerce and a fake Odoo.

mod fakes;
mod levels;
mod new_products;
mod plugins;
mod prices;
mod rounds;
mod shared_goods;
mod unexported;

use std::process::Output;
use std::time::Duration;

use order_service::commands::Service;
use order_service::config::Config;
use order_service::connections::connection::Destination;
use order_service::db::Pools;
use serde_json::Value;
use stock_sync::StockSyncer;
use support::odoo::OPTIONS;
use support::process;
use support::relay::{self, FAST, ManualRelay};
use support::scripted::Scripted;
use support::settings::config;
use support::woocommerce::{CHANNEL, SECRET, Woo};
use support::world::{TENANT, World};

use fakes::{Store, Warehouse};

const KEY: (&str, &str) = ("ORDERS_SECRET_WOO_API", "ck_1:cs_2");

/// A shop whose stock is synced from an Odoo. The test runs each round and each delivery.
struct Fixture<'a> {
    world: &'a World,
    store: Scripted<Store>,
    erp: Scripted<Warehouse>,
    webhooks: Woo,
    relay: ManualRelay,
    syncer: StockSyncer,
}

impl<'a> Fixture<'a> {
    /// The shop's product 1 is `ABC`.
    fn new(world: &'a World, in_shop: i64, in_erp: i64) -> Fixture<'a> {
        let (store, erp) = (Scripted::<Store>::start(), Scripted::<Warehouse>::start());
        store.with(|store| store.add(1, "ABC", in_shop));
        erp.with(|erp| erp.on_hand.insert("ABC".to_owned(), in_erp));
        let url = format!("http://{}", store.address());
        let webhooks = Woo::with_api(world, &url, KEY.0);
        let mut connection = relay::remote(
            TENANT,
            Destination::Erp,
            "odoo",
            &format!("http://{}/", erp.address()),
        );
        OPTIONS.clone_into(&mut connection.options);
        relay::set(world, &connection);
        let fixture = Fixture {
            world,
            store,
            erp,
            webhooks,
            relay: ManualRelay::new(world, &[]),
            syncer: syncer(world),
        };
        fixture.cli(&["enable"]);
        fixture
    }

    /// Runs a `stock` subcommand about the shop. It must succeed.
    fn cli(&self, arguments: &[&str]) -> Output {
        self.run_cli("stock", arguments)
    }

    /// Like [`Fixture::cli`], for a `prices` subcommand.
    fn prices_cli(&self, arguments: &[&str]) -> Output {
        self.run_cli("prices", arguments)
    }

    fn run_cli(&self, command: &str, arguments: &[&str]) -> Output {
        let arguments = [
            &[command],
            arguments,
            &["--tenant", TENANT, "--channel", CHANNEL],
        ]
        .concat();
        let output = process::run(
            self.world.database().url(),
            &arguments,
            &[KEY, relay::SECRET, FAST[0]],
        );
        assert!(output.status.success(), "{output:?}");
        output
    }

    /// Skips the interval and any settle window, and runs a round. Returns its error.
    async fn round(&self) -> Option<String> {
        make_due(self.world);
        self.syncer.run_once().await.expect("the database works");
        self.world.rows("SELECT error FROM stock_syncs")[0]["error"]
            .as_str()
            .map(str::to_owned)
    }

    /// The shop's quantity of a product.
    fn quantity(&self, id: i64) -> i64 {
        self.store.with(|store| store.quantity(id))
    }

    /// The codes of the open issues.
    fn issues(&self) -> Vec<Value> {
        let rows = self
            .world
            .rows("SELECT code FROM issues WHERE state = 'open' ORDER BY code");
        rows.iter().map(|row| row["code"].clone()).collect()
    }
}

fn syncer(world: &World) -> StockSyncer {
    let settings = [
        &FAST[..],
        &[SECRET, KEY, relay::SECRET, ("ORDERS_STOCK_INTERVAL", "1s")],
    ]
    .concat();
    let config: Config = config(world.database().url(), &settings);
    let pools =
        Pools::single(&config.database, Duration::from_secs(10)).expect("the database opens");
    StockSyncer::new(&config, &pools, Service::for_workers(&config, &pools))
}

fn make_due(world: &World) {
    world
        .database()
        .execute("UPDATE stock_syncs SET next_round_at = '2000-01-01 00:00:00'");
}
