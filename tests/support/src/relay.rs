//! An outbox relay that a test advances step by step. Time passes by rewriting timestamps in rows.

use std::sync::Arc;
use std::time::Duration;

use books::checks::Checker;
use order_service::access::api_key::{Scope, internal};
use order_service::commands::{Command, CommandRequest, Service};
use order_service::config::{Config, Secrets};
use order_service::connections::connection::{Connection, Destination};
use order_service::db::{Db, Pool, Pools};
use order_service::idempotency::key::IdempotencyKey;
use order_service::idempotency::response::Outcome;
use order_service::outbox::relay::lease::{self, LeasePolicy};
use order_service::outbox::relay::{self, Relay};
use order_service::outbox::{Leased, Queue};
use order_service::telemetry::metrics::{Metrics, PoolConnections};
use serde_json::Value;

use super::database::Database;
use super::erp::FakeErp;
use super::http::Caller;
use super::settings::config;
use super::world::{TENANT, World};

/// The name and value of the variable that holds the tests' webhook secret.
pub const SECRET: (&str, &str) = (
    "ORDERS_SECRET_HOOK",
    "whsec_MfKQ9r8GKYqrTwjUPD8ILPZIo2LaLaSw",
);

/// Settings for fast retries and an ERP on localhost. The timeout allows for a busy machine.
pub const FAST: [(&str, &str); 6] = [
    ("ORDERS_ERP_ALLOW_PRIVATE", "on"),
    ("ORDERS_ERP_TIMEOUT", "15s"),
    ("ORDERS_LEASE", "20s"),
    ("ORDERS_RETRY_BASE", "1ms"),
    ("ORDERS_RETRY_CAP", "10ms"),
    ("ORDERS_RELAY_INTERVAL", "10ms"),
];

/// For tests in which the ERP hangs: short, but long enough for a request on a busy machine.
pub const SHORT_ERP_TIMEOUT: (&str, &str) = ("ORDERS_ERP_TIMEOUT", "3s");

/// The configuration of a test relay.
pub fn relay_config(database: &Database, settings: &[(&str, &str)]) -> Config {
    let all: Vec<(&str, &str)> = FAST.iter().chain(settings).copied().collect();
    let secrets = Secrets::from_iter([(SECRET.0.to_owned(), SECRET.1.to_owned())]);
    Config {
        secrets,
        ..config(database.url(), &all)
    }
}

/// Leases the due messages for the tenant's ERP without sending them, like a relay that crashes.
pub fn lease_for_erp(
    db: &mut Db,
    tenant: &str,
    terms: LeasePolicy,
) -> Option<(Connection, Vec<Leased>)> {
    lease::lease(db, &erp_queue(tenant), terms).expect("it works")
}

/// The queue of a tenant's messages to its ERP.
pub fn erp_queue(tenant: &str) -> Queue {
    Queue {
        tenant_id: tenant.into(),
        destination: Destination::Erp,
    }
}

/// A relay that runs only when the test calls it.
pub struct ManualRelay {
    relay: Arc<Relay>,
    /// Its metrics.
    pub metrics: Arc<Metrics>,
}

impl ManualRelay {
    /// A relay on the world's database.
    pub fn new(world: &World, settings: &[(&str, &str)]) -> Self {
        Self::on(world.database(), settings)
    }

    /// A relay on this database.
    pub fn on(database: &Database, settings: &[(&str, &str)]) -> Self {
        Self::of(&relay_config(database, settings))
    }

    /// A relay with this configuration.
    pub fn of(config: &Config) -> Self {
        let metrics = Arc::new(Metrics::new(PoolConnections::default));
        let pool = Pool::single(&config.database, Duration::from_secs(10));
        Self {
            relay: Arc::new(Relay::new(config, pool, Arc::clone(&metrics))),
            metrics,
        }
    }

    /// Runs one tick, and returns the number of attempts.
    pub async fn step(&self) -> usize {
        self.relay
            .run_once()
            .await
            .expect("the database of the test works")
    }

    /// Runs the maintenance query that resets times written by a wrong clock.
    pub async fn clamp_due_times(&self) {
        self.relay
            .clamp_due_times()
            .await
            .expect("the database of the test works");
    }

    /// Looks up the acknowledged dead letters that are due.
    pub async fn look_for_unconfirmed(&self) {
        self.relay
            .look_for_unconfirmed()
            .await
            .expect("the database of the test works");
    }

    /// Attempts the due messages for the tenant's ERP. The first poll of the future requests the
    /// lease.
    pub async fn serve_erp(&self) {
        self.relay
            .serve(&erp_queue(TENANT))
            .await
            .expect("the database of the test works");
    }

    /// Aborts the attempts in flight, as a shutdown does at its deadline.
    pub fn abort_attempts(&self) {
        self.relay.abort_attempts();
    }

    /// Runs the production loop until `scene` completes, then shuts down.
    pub async fn run_beside(self, fixture: impl Future<Output = ()>) {
        self.relay.run(fixture).await;
    }

    /// Ticks until no work is left, skipping all backoff.
    pub async fn drain(&self, world: &World) {
        for _ in 0..200 {
            make_due(world);
            if self.step().await == 0 {
                return;
            }
        }

        let details = world.rows("SELECT DISTINCT detail FROM attempts");
        panic!("the relay still finds work after 200 rounds: {details:?}");
    }
}

/// Polls every ERP now for its shipments and cancelled sales.
pub async fn poll_erps(world: &World, config: &Config) {
    poll_erps_on(world.database(), config).await;
}

/// As [`poll_erps`], on this database.
pub async fn poll_erps_on(database: &Database, config: &Config) {
    database.execute("UPDATE connections SET next_poll_at = NULL");
    let pools =
        Pools::single(&config.database, Duration::from_secs(10)).expect("the database opens");
    Checker::new(config, &pools, Service::for_workers(config, &pools))
        .run_once()
        .await
        .expect("the database of the test works");
}

/// Lets the ten minutes pass in which a sale that is cancelled, or is a quotation again, may only be
/// being edited. Returns whether there is such a sale.
pub fn outwait_edits(world: &World) -> bool {
    const LONG_AGO: &str = "'2000-01-01 00:00:00'";

    let mut has_waited = false;
    for since in ["cancelled_since", "quotation_since"] {
        let is_recent = format!("{since} > {LONG_AGO}");
        if world.count(&format!("order_checks WHERE {is_recent}")) > 0 {
            world.database().execute(&format!(
                "UPDATE order_checks SET due_at = {since}, {since} = {LONG_AGO} WHERE {is_recent}"
            ));
            has_waited = true;
        }
    }
    has_waited
}

/// Makes all waiting messages due, and ends the pause of every open circuit breaker.
pub fn make_due(world: &World) {
    make_due_on(world.database());
}

/// As [`make_due`], on this database.
pub fn make_due_on(database: &Database) {
    database.execute(
        "UPDATE outbox SET next_attempt_at = '2000-01-01 00:00:00' WHERE state = 'waiting'; \
         UPDATE connections SET paused_until = NULL",
    );
}

/// Ends the settle window of every message with an unknown outcome whose lookup has started one.
pub fn end_settle_window(world: &World) {
    end_settle_window_on(world.database());
}

/// As [`end_settle_window`], on this database.
pub fn end_settle_window_on(database: &Database) {
    database.execute(
        "UPDATE outbox SET unknown_since = '2000-01-01 00:00:00' WHERE unknown_since IS NOT NULL; \
         UPDATE attempts SET ended_at = '2000-01-01 00:00:00' WHERE code = 'not_found'; \
         UPDATE connections SET stalled_at = NULL",
    );
}

/// Expires every lease, as if its relay had crashed.
pub fn end_leases(world: &World) {
    world.database().execute(
        "UPDATE outbox SET next_attempt_at = '2000-01-01 00:00:00' WHERE state = 'leased'",
    );
}

/// Connects an existing tenant to a fake ERP.
pub fn connect(world: &World, tenant: &str, erp: &FakeErp, unknown_outcome: &str) {
    connect_to(world, tenant, &erp.url(), unknown_outcome);
}

/// Connects an existing tenant to a webhook at this URL.
pub fn connect_to(world: &World, tenant: &str, url: &str, unknown_outcome: &str) {
    connect_on(world.database(), tenant, url, unknown_outcome);
}

/// As [`connect_to`], on this database.
pub fn connect_on(database: &Database, tenant: &str, url: &str, unknown_outcome: &str) {
    let options = format!(r#"{{"unknownOutcome":"{unknown_outcome}"}}"#);
    set_on(
        database,
        &Connection {
            options,
            ..remote(tenant, Destination::Erp, "webhook", url)
        },
    );
}

/// Connects a tenant to the sandbox.
pub fn connect_sandbox(world: &World, tenant: &str) {
    set(
        world,
        &Connection::new(&tenant.into(), Destination::Erp, "sandbox"),
    );
}

/// Configures an existing tenant to have no ERP.
pub fn connect_to_none(world: &World, tenant: &str) {
    connect_to_none_on(world.database(), tenant);
}

/// As [`connect_to_none`], on this database.
pub fn connect_to_none_on(database: &Database, tenant: &str) {
    set_on(
        database,
        &Connection::new(&tenant.into(), Destination::Erp, "none"),
    );
}

/// The default client, of a tenant without an ERP. Its operations are final immediately.
pub fn shop_without_erp(world: &World) -> Caller {
    let shop = world.shop();
    connect_to_none(world, TENANT);
    shop
}

/// A connection to this URL, with the tests' secret.
pub fn remote(tenant: &str, channel: Destination, kind: &str, url: &str) -> Connection {
    let secret_name = Some(SECRET.0.to_owned());
    Connection {
        url: Some(url.to_owned()),
        secret_name,
        ..Connection::new(&tenant.into(), channel, kind)
    }
}

/// Stores a connection without validating it.
pub fn set(world: &World, wanted: &Connection) {
    set_on(world.database(), wanted);
}

fn set_on(database: &Database, wanted: &Connection) {
    let mut db =
        Db::open(&config(database.url(), &[]).database).expect("the database takes connections");
    relay::connect(&mut db, wanted).expect("the tenant exists");
}

/// A client with broad scopes, of a tenant that is connected to this ERP.
pub fn shop_with(world: &World, erp: &FakeErp, unknown_outcome: &str) -> Caller {
    let shop = world.caller(
        TENANT,
        "shop",
        &[
            "orders:write",
            "orders:read",
            "payments:write",
            "operations:read",
            "operations:manage",
            "stock:write",
        ],
    );
    connect(world, TENANT, erp, unknown_outcome);
    shop
}

/// Submits a command about the current version of an order as the inbox does, without HTTP. It must
/// succeed.
pub async fn submit<C: Command + Clone>(world: &World, order_id: &str, body: &Value) {
    let config = relay_config(world.database(), &[]);
    let mut db = Db::open(&config.database).expect("the database opens");
    let mut scopes = vec![Scope::OrdersWrite, Scope::PaymentsWrite];
    if !scopes.contains(&C::SPEC.scope) {
        scopes.push(C::SPEC.scope);
    }
    let client = internal::of_client(&mut db, TENANT, &"web".into(), &scopes).expect("a key");
    let version = &world.rows(&format!(
        "SELECT version FROM orders WHERE order_id = '{order_id}'"
    ))[0]["version"];
    let request = CommandRequest {
        parameters: vec![("orderId".to_owned(), order_id.to_owned())],
        if_match: Some(format!("\"{version}\"")),
        body: body.to_string().into(),
        trace_id: "0".repeat(32),
        ..CommandRequest::default()
    };
    let key = IdempotencyKey::from_headers(&[format!("{order_id}:{version}").as_bytes()])
        .expect("it is a key");
    let pools =
        Pools::single(&config.database, Duration::from_secs(10)).expect("the database opens");
    let outcome = Service::new(&config, &pools)
        .submit::<C>(&client, &key, request)
        .await;
    assert!(
        matches!(
            outcome,
            Ok(Outcome::First {
                rejected: false,
                ..
            })
        ),
        "{outcome:?}"
    );
}

/// The operation as a client sees it.
pub async fn operation(shop: &Caller, operation_id: &str) -> Value {
    shop.get(&format!("/v1/operations/{operation_id}"))
        .await
        .expect(200)
        .json()
}

/// The order as a client sees it.
pub async fn order(shop: &Caller, order_id: &str) -> Value {
    shop.get(&format!("/v1/orders/{order_id}"))
        .await
        .expect(200)
        .json()
}

/// Creates an order with this external id. Returns the order id and the operation id.
pub async fn create(shop: &Caller, external: &str) -> (String, String) {
    let body = serde_json::json!({
        "customerId": "cus_123", "items": [{"sku": "ABC", "qty": 2}], "currency": "EUR",
        "channel": "web", "externalOrderId": external
    });
    let response = shop
        .post("/v1/orders", &format!("key-{external}"), &body)
        .await
        .expect(201)
        .json();
    let text = |name: &str| {
        response[name]
            .as_str()
            .expect("every response has it")
            .to_owned()
    };
    (text("orderId"), text("operationId"))
}

/// The outcomes of an operation's attempts.
pub fn outcomes(operation: &Value) -> Vec<String> {
    let attempts = operation["erp"]["attempts"]
        .as_array()
        .expect("the operation has a message");
    attempts
        .iter()
        .map(|attempt| attempt["outcome"].as_str().unwrap_or("none").to_owned())
        .collect()
}
