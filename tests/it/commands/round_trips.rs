//! What a command asks the database. Each round trip costs a new order a tenth of its time, and a plan that reads a whole table costs a
//! replay all of it.

use std::time::{Duration, Instant};

use diesel::RunQueryDsl;
use diesel::dsl::sql;
use diesel::sql_types::BigInt;
use order_service::api_key;
use order_service::body::Body;
use order_service::commands::create_order::CreateOrder;
use order_service::commands::{Command, run};
use order_service::db::Db;
use order_service::idempotency::fingerprint::{Fingerprint, Intent};
use order_service::idempotency::gate::Gate;
use order_service::idempotency::key::IdempotencyKey;
use order_service::idempotency::response::Outcome;
use order_service::idempotency::{RequestContext, Retention, claim};
use order_service::json;
use order_service::order::Order;

use crate::harness::database::Dialect;
use crate::harness::world::{CLIENT, SCOPES, TENANT, World, issue_api_key, on_both_databases, on_postgres};
use crate::retention::plans::{PLAN_OF, plan, statements_of};
use crate::retention::{DAY, connect, seed};

/// One request for a new order of this number, as `Service::submit` makes it.
async fn call(world: &World, number: u32) -> RequestContext {
    let api_key = issue_api_key(world.database(), TENANT, CLIENT, SCOPES);
    let owner =
        api_key::authenticate(&mut connect(world.database()), &api_key).expect("it answers").expect("it is valid");
    let body = format!(
        r#"{{"customerId":"c","currency":"EUR","externalOrderId":"{number}","externalOrderNumber":"N{number}",
            "items":[{{"sku":"A","qty":1}},{{"sku":"B","qty":2}}]}}"#
    );
    let body = json::parse(body.as_bytes()).expect("it is JSON");
    let (method, route, table) = (CreateOrder::SPEC.method.as_str(), CreateOrder::SPEC.route, Order::TABLE);
    let normal = table.normal(&body);
    let intent =
        Intent { method, route, parameters: Vec::new(), if_match: None, if_none_match: None, table, body, normal };
    let key = IdempotencyKey::from_headers(&[number.to_string().as_bytes()]).expect("it is a key");
    let operation_id = claim::operation_id(TENANT, CLIENT, CreateOrder::SPEC.name, key.as_str());
    let deadline = Instant::now() + Duration::from_mins(1);
    RequestContext {
        tenant_id: owner.tenant_id,
        client_id: owner.client_id,
        key_hash: owner.key_hash,
        command: CreateOrder::SPEC.name,
        key,
        permit: Gate::default().enter(&operation_id, deadline).await.expect("nobody else is there"),
        operation_id,
        fingerprint: Fingerprint::of(&intent),
        member_digests: String::new(),
        trace_id: "0".repeat(32),
        deadline,
        written: 0.into(),
        retention: Retention { replay_window: Duration::from_hours(1), key_memory: Duration::from_hours(2) },
        intent,
    }
}

fn answer(db: &mut Db, call: &RequestContext) -> Outcome {
    run(db, call, CreateOrder::parse(&call.intent), false).expect("the database answers")
}

on_postgres! {
    async fn a_new_order_takes_five_round_trips_and_its_replay_one(world: World) {
        let call = call(&world, 1).await;
        let sent = statements_of(world.database(), |db| assert!(matches!(answer(db, &call), Outcome::First { .. })));
        let begins = ["SELECT", "BEGIN", "INSERT INTO \"claims\"", "WITH row0 AS (INSERT INTO \"orders\"", "COMMIT"];
        assert_eq!(sent.len(), begins.len(), "{sent:#?}");
        for (statement, begin) in sent.iter().zip(begins) {
            assert!(statement.starts_with(begin), "{statement}");
        }
        let sent = statements_of(world.database(), |db| assert!(matches!(answer(db, &call), Outcome::Replay { .. })));
        assert_eq!(sent.len(), 1, "{sent:#?}");
    }

    async fn a_connection_prepares_each_statement_once(world: World) {
        let mut db = connect(world.database());
        let mut prepared = Vec::new();
        for number in 1..=3 {
            answer(&mut db, &call(&world, number).await);
            let Db::Postgres(postgres) = &mut db else { panic!("it is PostgreSQL") };
            let count = sql::<BigInt>("(SELECT count(*) FROM pg_prepared_statements)");
            prepared.push(diesel::select(count).get_result::<i64>(postgres.connection()).expect("it answers"));
        }
        assert_eq!(prepared, [3; 3]);
    }
}

on_both_databases! {
    async fn a_replay_reads_its_own_rows_before_the_tables_are_analysed(world: World) {
        seed(world.database(), "other", 20_000, DAY, DAY);
        if world.dialect() == Dialect::Postgres {
            world.database().execute(PLAN_OF);
        }
        let call = call(&world, 1).await;
        let sent = statements_of(world.database(), |db| {
            answer(db, &call);
        });
        let plan = plan(world.database(), &sent[0]).join("\n");
        let keys = ["api_keys", "claims", "operations"];
        let by_key = |table: &&str| plan.contains(&format!("{table}_pkey")) || plan.contains(&format!("sqlite_autoindex_{table}_1"));
        assert!(keys.iter().all(by_key), "{plan}");
        assert!(!["Seq Scan", "SCAN", "Bitmap"].iter().any(|step| plan.contains(step)), "{plan}");
    }
}
