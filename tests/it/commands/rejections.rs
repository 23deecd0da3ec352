//! A command that rejects a request commits nothing but its rejection.

use std::sync::atomic::{AtomicU32, Ordering};
use std::time::Duration;

use diesel::ExpressionMethods;
use order_service::access::api_key::{self, Principal, Scope};
use order_service::commands::create_order::CreateOrder;
use order_service::commands::{Command, CommandRequest, Service, Spec};
use order_service::db::schema::tenants;
use order_service::db::{Db, DbError, Pools};
use order_service::idempotency::fingerprint::Intent;
use order_service::idempotency::key::IdempotencyKey;
use order_service::idempotency::response::{CommandError, CommandOutput, Outcome};
use order_service::idempotency::tx::Tx;
use order_service::problem::{Code, Problem};
use support::database::{Database, Dialect};
use support::db_test;
use support::orders::smallest;
use support::settings::config;

/// Numbers the rows that the command writes, so that a second execution would leave another one.
static WRITES: AtomicU32 = AtomicU32::new(0);

/// Creates an order, and then rejects the request.
#[derive(Clone)]
struct WriteThenReject(CreateOrder);

impl Command for WriteThenReject {
    const SPEC: Spec = CreateOrder::SPEC;

    fn parse(intent: &Intent) -> Result<Self, Problem> {
        CreateOrder::parse(intent).map(Self)
    }

    fn execute(self, tx: &mut Tx<'_>) -> Result<CommandOutput, CommandError> {
        self.0.execute(tx)?;

        // On PostgreSQL, this read sends the order's rows, and the next insert stays in the buffer.
        tx.db.now()?;
        leave_mark(tx, "executed")?;

        Err(Problem::new(Code::OrderClosed, "It came too late.").into())
    }

    fn on_rejection(tx: &mut Tx<'_>, _: &Problem) -> Result<(), DbError> {
        leave_mark(tx, "rejected")
    }
}

fn leave_mark(tx: &mut Tx<'_>, name: &str) -> Result<(), DbError> {
    let mark = format!("{name}-{}", WRITES.fetch_add(1, Ordering::Relaxed));
    tx.db.insert(tenants::table, tenants::tenant_id.eq(mark))
}

fn start(database: &Database) -> (Service, Principal) {
    let config = config(database.url(), &[]);
    let pools = Pools::open(&config.database, 2, Duration::from_secs(30)).unwrap();

    let mut db = Db::open(&config.database).unwrap();
    let scopes = [Scope::OrdersWrite];
    let key = api_key::issue(&mut db, &"acme".into(), &"shop".into(), &scopes).unwrap();
    let caller = api_key::authenticate(&mut db, &key).unwrap().unwrap();

    (Service::new(&config, &pools), caller)
}

#[db_test]
async fn a_rejection_undoes_the_commands_writes_and_is_replayed(dialect: Dialect) {
    let database = Database::migrated(dialect);
    let (service, caller) = start(&database);
    let key = IdempotencyKey::from_headers(&[b"one"]).unwrap();
    let request = CommandRequest {
        body: smallest().to_string().into(),
        trace_id: "0".repeat(32),
        ..CommandRequest::default()
    };
    let submit = || service.submit::<WriteThenReject>(&caller, &key, request.clone());

    let Ok(Outcome::First { response, .. }) = submit().await else {
        panic!("the first request gets the rejection");
    };
    let Ok(Outcome::Replay {
        response: replay, ..
    }) = submit().await
    else {
        panic!("the second request gets a replay");
    };

    assert_eq!(response.rejection().unwrap().code, Code::OrderClosed);
    assert_eq!(replay, response);
    for (rows, expected) in [
        ("orders", 0),
        ("outbox", 0),
        ("tenants WHERE tenant_id LIKE 'executed-%'", 0),
        ("tenants WHERE tenant_id LIKE 'rejected-%'", 1),
        ("claims", 1),
        ("operations WHERE status = 'failed'", 1),
    ] {
        assert_eq!(database.count(rows), expected, "{rows}");
    }
}
