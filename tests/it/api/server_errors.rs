//! Internal and database errors: a command commits entirely or not at all, a retry with the same
//! key finds out which, no internals leak, and the service recovers without a restart.

use std::time::Duration;

use actix_web::rt;
use insta::assert_snapshot;
use reqwest::Method;

use support::database::{Database, Dialect};
use support::db_test;
use support::head::Head;
use support::http::{Caller, Response, send};
use support::orders::{Tally, smallest};
use support::proxy::{Mode, Proxy};
use support::raw::RawConnection;
use support::transaction::{OpenTransaction, until_waiting};
use support::wait::eventually;
use support::world::World;

/// How long the service and the server may take to see that a connection is gone.
const LIMIT: Duration = Duration::from_mins(3);

/// Says that the answer is the 503 that advises the same key, and nothing of what is inside.
fn is_unavailable(answer: &Response) {
    assert_eq!(answer.status, 503, "{}", answer.text());
    assert_eq!(answer.error(), "ServiceUnavailable");
    assert!(answer.header("retry-after").is_some());
    assert_eq!(answer.json()["retry"]["sameKey"], true);
    tells_nothing(answer);
}

/// Says that nothing internal is in the body.
fn tells_nothing(answer: &Response) {
    let body = answer.text().to_ascii_lowercase();
    for word in [
        "outbox",
        "insert into",
        "select ",
        "constraint",
        "relation",
        "postgres",
        "sqlite",
        "diesel",
        ".rs",
        "panicked",
        "127.0.0.1",
    ] {
        assert!(!body.contains(word), "{word}: {body}");
    }
}

/// Whether a connection of the service stands inside a transaction; and, on SQLite, whether anybody
/// holds the write lock.
async fn no_transaction_is_left(database: &Database) {
    match database.dialect() {
        Dialect::Postgres => {
            eventually(LIMIT, "the end of every transaction", async || {
                let open = "SELECT pid FROM pg_stat_activity WHERE datname = current_database() \
                    AND state LIKE 'idle in transaction%'";
                database.rows(open).is_empty().then_some(())
            })
            .await;
        }
        Dialect::Sqlite => OpenTransaction::begin(database, "SELECT 1").roll_back(),
    }
}

/// A wire between the service and its PostgreSQL, the service on it, and a client.
async fn on_a_wire(world: &World) -> (Proxy, Caller) {
    let (wire, url) = Proxy::to(world.database().url());
    world
        .restart(&[("DATABASE_URL", &url), ("ORDERS_POOL_TIMEOUT", "500ms")])
        .await;
    (wire, world.shop())
}

#[db_test(postgres)]
async fn a_commit_that_never_reached_the_database_leaves_nothing(world: World) {
    let (wire, shop) = on_a_wire(&world).await;
    wire.set(Mode::BreakBeforeCommit);
    let lost = shop.post("/v1/orders", "one", &smallest()).await;
    is_unavailable(&lost);
    assert_snapshot!(lost.json()["detail"].as_str().unwrap(), @"The database failed during commit, so the outcome is not known. Retry with the same key.");
    let again = shop
        .post("/v1/orders", "one", &smallest())
        .await
        .expect(201);
    assert_eq!(again.header("idempotent-replayed"), Some("false"));
    assert_eq!(Tally::of(world.database()), Tally::orders(1));
    no_transaction_is_left(world.database()).await;
}

#[db_test(postgres)]
async fn a_retry_finds_a_commit_whose_acknowledgement_was_lost(world: World) {
    let (wire, shop) = on_a_wire(&world).await;
    wire.set(Mode::BreakAfterCommit);
    let lost = shop.post("/v1/orders", "one", &smallest()).await;
    is_unavailable(&lost);
    assert_snapshot!(lost.json()["detail"].as_str().unwrap(), @"The database failed during commit, so the outcome is not known. Retry with the same key.");
    assert_eq!(Tally::of(world.database()), Tally::orders(1));
    let again = shop
        .post("/v1/orders", "one", &smallest())
        .await
        .expect(201);
    assert_eq!(again.header("idempotent-replayed"), Some("true"));
    assert_eq!(Tally::of(world.database()), Tally::orders(1));
    no_transaction_is_left(world.database()).await;
}

#[db_test(postgres)]
async fn the_service_recovers_from_a_database_outage(world: World) {
    let (wire, shop) = on_a_wire(&world).await;
    shop.post("/v1/orders", "before", &smallest())
        .await
        .expect(201);
    wire.set(Mode::Cut);
    is_unavailable(&shop.post("/v1/orders", "during", &smallest()).await);
    is_unavailable(&shop.get("/v1/orders").await);
    is_unavailable(&shop.get("/readyz").await);
    shop.get("/healthz").await.expect(200);
    assert_eq!(Tally::of(world.database()), Tally::orders(1));

    wire.set(Mode::Forward);
    eventually(LIMIT, "a service that is ready", async || {
        (shop.get("/readyz").await.status == 200).then_some(())
    })
    .await;
    let made = shop
        .post("/v1/orders", "during", &smallest())
        .await
        .expect(201);
    assert_eq!(made.header("idempotent-replayed"), Some("false"));
    let replay = shop
        .post("/v1/orders", "before", &smallest())
        .await
        .expect(201);
    assert_eq!(replay.header("idempotent-replayed"), Some("true"));
    assert_eq!(Tally::of(world.database()), Tally::orders(2));
}

#[db_test(postgres)]
async fn a_connection_killed_mid_transaction_leaves_nothing(world: World) {
    let shop = world.shop();
    let hold = OpenTransaction::begin(
        world.database(),
        "LOCK TABLE outbox IN ACCESS EXCLUSIVE MODE",
    );
    let caller = shop.clone();
    let request = rt::spawn(async move { caller.post("/v1/orders", "one", &smallest()).await });
    until_waiting(world.database(), 1).await;
    let ended = world.rows(
        "SELECT pg_terminate_backend(pid) AS ended FROM pg_stat_activity \
         WHERE datname = current_database() AND wait_event_type = 'Lock'",
    );
    assert_eq!(ended.len(), 1);
    is_unavailable(&request.await.expect("the request ends"));
    hold.roll_back();
    assert_eq!(Tally::of(world.database()), Tally::default());
    let made = shop
        .post("/v1/orders", "one", &smallest())
        .await
        .expect(201);
    assert_eq!(made.header("idempotent-replayed"), Some("false"));
    assert_eq!(Tally::of(world.database()), Tally::orders(1));
    no_transaction_is_left(world.database()).await;
}

#[db_test(postgres)]
async fn a_read_only_database_is_not_reported_as_key_in_progress(world: World) {
    let shop = world.shop();
    let name = world
        .database()
        .url()
        .rsplit('/')
        .next()
        .expect("a URL has a path");
    world.database().execute(&format!(
        "ALTER DATABASE {name} SET default_transaction_read_only = on; \
         SELECT pg_terminate_backend(pid) FROM pg_stat_activity \
         WHERE datname = current_database() AND pid <> pg_backend_pid()"
    ));
    let request = shop
        .command(Method::POST, "/v1/orders", "one", &smallest())
        .header("Prefer", "wait=0");
    is_unavailable(&send(request).await);
    assert_eq!(Tally::of(world.database()), Tally::default());
}

#[db_test(settings = &[("ORDERS_POOL_SIZE", "1")])]
async fn client_disconnects_leak_no_database_connection(world: World) {
    let shop = world.shop();
    for number in 0..200 {
        let head = Head::command(&shop, "/v1/orders")
            .line(format!("Idempotency-Key: key-{}", number % 20));
        let mut leaving = RawConnection::open(world.address());
        leaving.send(&head.with_body(smallest().to_string().as_bytes()));
        drop(leaving);
    }
    for number in 0..20 {
        // The abandoned requests may still be queued for the only connection.
        let retry = async || {
            let response = shop
                .post("/v1/orders", &format!("key-{number}"), &smallest())
                .await;
            (response.json()["retry"]["advised"] != true).then_some(response)
        };
        eventually(Duration::from_mins(3), "a final response", retry)
            .await
            .expect(201);
    }
    shop.post("/v1/orders", "last", &smallest())
        .await
        .expect(201);
    assert_eq!(Tally::of(world.database()), Tally::orders(21));
    no_transaction_is_left(world.database()).await;
}

#[db_test]
async fn an_internal_error_rolls_back_and_leaks_nothing(world: World) {
    let shop = world.shop();
    shop.post("/v1/orders", "one", &smallest())
        .await
        .expect(201);
    // A constraint that the program does not know of: no waiting helps, so this is no 503.
    world
        .database()
        .execute("CREATE UNIQUE INDEX one_of_a_kind ON outbox (tenant_id, kind)");
    let failed = shop
        .post("/v1/orders", "two", &smallest())
        .await
        .expect(500);
    assert_eq!(failed.error(), "InternalError");
    assert_eq!(failed.json()["retry"]["sameKey"], true);
    tells_nothing(&failed);
    assert_eq!(Tally::of(world.database()), Tally::orders(1));
    no_transaction_is_left(world.database()).await;

    world.database().execute("DROP INDEX one_of_a_kind");
    let made = shop
        .post("/v1/orders", "two", &smallest())
        .await
        .expect(201);
    assert_eq!(made.header("idempotent-replayed"), Some("false"));
    assert_eq!(Tally::of(world.database()), Tally::orders(2));
}

#[db_test]
async fn a_nearly_full_disk_fails_readiness(world: World) {
    let shop = world.shop();
    let (fill, free) = match world.database().dialect() {
        Dialect::Postgres => (
            "CREATE FUNCTION no_room() RETURNS trigger LANGUAGE plpgsql AS $$ BEGIN \
                 RAISE disk_full USING MESSAGE = 'could not extend file \"base/1/2\": No space left on device'; END $$; \
             CREATE TRIGGER no_room BEFORE INSERT ON outbox FOR EACH ROW EXECUTE FUNCTION no_room()",
            "DROP TRIGGER no_room ON outbox",
        ),
        Dialect::Sqlite => (
            "CREATE TRIGGER no_room BEFORE INSERT ON outbox BEGIN SELECT RAISE(ABORT, 'database or disk is full'); END",
            "DROP TRIGGER no_room",
        ),
    };
    world.database().execute(fill);
    eventually(LIMIT, "a service that is not ready", async || {
        is_unavailable(&shop.post("/v1/orders", "one", &smallest()).await);
        shop.get("/readyz")
            .await
            .text()
            .contains("database's disk is full")
            .then_some(())
    })
    .await;
    world.database().execute(free);
    eventually(LIMIT, "a service that is ready", async || {
        (shop.get("/readyz").await.status == 200).then_some(())
    })
    .await;
    shop.post("/v1/orders", "one", &smallest())
        .await
        .expect(201);
    assert_eq!(Tally::of(world.database()), Tally::orders(1));
}

#[db_test]
async fn a_generated_column_for_reports_leaves_the_service_ready(world: World) {
    let kind = if world.database().dialect() == Dialect::Sqlite {
        "VIRTUAL"
    } else {
        "STORED"
    };
    world.database().execute(&format!(
        "ALTER TABLE orders ADD COLUMN own text GENERATED ALWAYS AS (upper(channel)) {kind}"
    ));
    world.shop().get("/readyz").await.expect(200);
}

#[db_test]
async fn a_missing_table_leaks_no_internals(world: World) {
    let shop = world.shop();
    world
        .database()
        .execute("ALTER TABLE outbox RENAME TO elsewhere");
    let failed = shop.post("/v1/orders", "one", &smallest()).await;
    assert!(failed.status.is_server_error(), "{}", failed.text());
    tells_nothing(&failed);
    world
        .database()
        .execute("ALTER TABLE elsewhere RENAME TO outbox");
    assert_eq!(Tally::of(world.database()), Tally::default());
    shop.post("/v1/orders", "one", &smallest())
        .await
        .expect(201);
    assert_eq!(Tally::of(world.database()), Tally::orders(1));
}
