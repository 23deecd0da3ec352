//! The cleaner's statements use indexes on a filled table. They are captured as they run, then
//! explained.

use std::sync::{Arc, Mutex};

use diesel::Connection;
use diesel::connection::InstrumentationEvent;
use order_service::db::Db;
use order_service_server::cleaner::Sweep;
use support::database::{Database, Dialect};
use support::db_test;
use support::world::World;

use super::{DAY, clock_plus, connect, seed};

/// What `work` sends to the database: the SQL, a marker, and the values.
pub fn statements_of(database: &Database, work: impl FnOnce(&mut Db)) -> Vec<String> {
    let caught = Arc::new(Mutex::new(Vec::new()));
    let seen = Arc::clone(&caught);
    let catch = move |event: InstrumentationEvent<'_>| {
        if let InstrumentationEvent::StartQuery { query, .. } = event {
            seen.lock()
                .expect("nobody panics with it")
                .push(query.to_string());
        }
    };
    let mut db = connect(database);
    match &mut db {
        Db::Postgres(postgres) | Db::Citus(postgres) => {
            postgres.connection().set_instrumentation(catch);
        }
        Db::Sqlite(conn) => conn.set_instrumentation(catch),
    }
    work(&mut db);
    std::mem::take(&mut *caught.lock().expect("nobody panics with it"))
}

/// The values behind the marker, each as a literal of SQL.
fn literals(values: &str) -> Vec<String> {
    let mut found = vec![String::new()];
    let (mut depth, mut quoted) = (0, false);
    for letter in values.trim_start_matches('[').trim_end_matches(']').chars() {
        match letter {
            '"' => quoted = !quoted,
            '[' => depth += 1,
            ']' => depth -= 1,
            ',' if depth == 0 && !quoted => {
                found.push(String::new());
                continue;
            }
            _ => {}
        }
        found.last_mut().expect("it begins with one").push(letter);
    }
    found.iter().map(|value| literal(value.trim())).collect()
}

fn literal(value: &str) -> String {
    if value == "None" {
        return "NULL".to_owned();
    }
    let value = unwrapped(value);
    match value.strip_prefix('[') {
        Some(list) => {
            let items: Vec<&str> = list
                .trim_end_matches(']')
                .split(", ")
                .map(unwrapped)
                .collect();
            format!("'{{{}}}'", items.join(", "))
        }
        None => format!("'{}'", value.trim_matches('"')),
    }
}

/// Strips `Some` and the ID types from a value: `Some(OrderId("a"))` becomes `"a"`.
fn unwrapped(value: &str) -> &str {
    let call = value
        .strip_suffix(')')
        .and_then(|value| value.split_once('('));
    match call {
        Some((
            "Some" | "TenantId" | "OrderId" | "ClientId" | "OperationId" | "MessageId",
            inner,
        )) => unwrapped(inner),
        _ => value,
    }
}

/// How the database carries a statement out, a line for each step. PostgreSQL needs [`PLAN_OF`].
pub fn plan(database: &Database, statement: &str) -> Vec<String> {
    let (sql, values) = statement
        .split_once(" -- binds: ")
        .expect("Diesel shows the values behind a marker");
    if database.dialect() == Dialect::Sqlite {
        return database.sqlite_plan(sql);
    }

    let mut sql = sql.to_owned();
    for (index, value) in literals(values).iter().enumerate().rev() {
        sql = sql.replace(&format!("${}", index + 1), value);
    }
    let rows = database.rows(&format!(
        "SELECT plan_of($statement${sql}$statement$) AS line"
    ));
    rows.iter()
        .map(|row| row["line"].as_str().expect("a plan is text").to_owned())
        .collect()
}

/// Lets a query on PostgreSQL return a plan.
pub const PLAN_OF: &str = "CREATE FUNCTION plan_of(statement text) RETURNS SETOF text LANGUAGE plpgsql AS \
    $$ BEGIN RETURN QUERY EXECUTE 'EXPLAIN ' || statement; END $$";

/// 20,000 finished commands, of which a hundredth is due for each step, with a message each.
fn fill(database: &Database) {
    seed(database, "fresh", 19_600, 60, DAY);
    seed(database, "spent", 200, -60, DAY);
    seed(database, "old", 200, -DAY, -60);
    database.execute(&format!(
        "INSERT INTO outbox (tenant_id, message_id, operation_id, kind, order_id, position, state, payload, created_at) \
         SELECT tenant_id, 'msg_' || operation_id, operation_id, 'order.created', operation_id, 1, 'delivered', '{{}}', {} \
         FROM operations; ANALYZE",
        clock_plus(database, 0)
    ));
    if database.dialect() == Dialect::Postgres {
        database.execute(PLAN_OF);
    }
}

#[db_test]
async fn the_cleaner_scans_no_table(world: World) {
    world.shop();
    fill(world.database());
    let sweep = |db: &mut Db| {
        let mut sweep = Sweep::begin(db, 100).expect("the database answers");
        while sweep.clean_batch(db).expect("the batch is done").is_some() {}
    };
    let statements: Vec<String> = statements_of(world.database(), sweep)
        .into_iter()
        .filter(|sql| {
            ["operations", "claims", "outbox"]
                .iter()
                .any(|table| sql.contains(table))
        })
        .collect();
    assert_eq!(
        (world.count("claims"), world.count("outbox")),
        (19_800, 19_800)
    );

    let whole = match world.dialect() {
        Dialect::Sqlite => ["SCAN operations", "SCAN claims", "SCAN outbox"],
        Dialect::Postgres => [
            "Seq Scan on operations",
            "Seq Scan on claims",
            "Seq Scan on outbox",
        ],
    };
    let mut plans = Vec::new();
    for statement in &statements {
        let plan = plan(world.database(), statement).join("\n");
        assert!(
            !whole.iter().any(|scan| plan.contains(scan)),
            "{statement}\n{plan}"
        );
        plans.push((statement, plan));
    }
    for (start, index) in [
        ("SELECT EXISTS", "operations_by_retain_until"),
        ("SELECT EXISTS", "operations_by_replay_until"),
        ("SELECT operations.client_id", "operations_by_retain_until"),
        ("SELECT claims.idempotency_key", "claims"),
        (
            "SELECT operations.operation_id",
            "operations_by_replay_until",
        ),
        ("DELETE FROM claims", "claims"),
        ("DELETE FROM operations", "operations"),
        ("DELETE FROM outbox", "outbox"),
        ("UPDATE operations", "operations"),
    ] {
        let plain = |sql: &str| {
            sql.replace(['"', '`'], "")
                .replace("( ", "(")
                .replace("  ", " ")
        };
        let of_this_kind: Vec<_> = plans
            .iter()
            .filter(|(sql, _)| plain(sql).starts_with(start))
            .collect();
        assert!(
            !of_this_kind.is_empty(),
            "{start} is among\n{statements:#?}"
        );
        for (sql, plan) in of_this_kind {
            let has_index =
                plan.to_lowercase().contains("index") || plan.contains("USING PRIMARY KEY");
            assert!(plan.contains(index) && has_index, "{sql}\n{plan}");
        }
    }
}
