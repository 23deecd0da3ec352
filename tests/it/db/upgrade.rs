//! Upgrades: databases written by version 0.1 (see `upgrade/README.md`) are replayed and delivered
//! after the migrations, and this version keeps serving while a newer one adds to the schema.

use order_service::db::{Db, migrate};
use order_service::issues::dead_letters;
use reqwest::Method;
use serde_json::{Value, json};

use support::database::{Database, Dialect};
use support::erp::FakeErp;
use support::http::{Caller, send};
use support::orders::Tally;
use support::process::Process;
use support::relay::{ManualRelay, create, make_due_on, shop_with};
use support::settings::config;
use support::smtp::FakeSmtp;
use support::transaction::OpenTransaction;
use support::wait::until;
use support::world::{World, on_both_databases, on_postgres};

pub mod v0_2;

const DIALECTS: [Dialect; 2] = [Dialect::Sqlite, Dialect::Postgres];

/// Loads the saved database of version 0.1 and migrates it. Also returns the recording of the
/// requests that produced it. Stored responses are made to last, so today's date does not matter.
pub fn upgraded(dialect: Dialect) -> (Database, Value) {
    let (dump, recording) = match dialect {
        Dialect::Sqlite => (
            include_str!("upgrade/sqlite.sql"),
            include_str!("upgrade/sqlite.json"),
        ),
        Dialect::Postgres => (
            include_str!("upgrade/postgres.sql"),
            include_str!("upgrade/postgres.json"),
        ),
    };
    load_and_migrate(dialect, dump, recording)
}

fn load_and_migrate(dialect: Dialect, dump: &str, recording: &str) -> (Database, Value) {
    let database = Database::empty(dialect);
    database.execute(dump);
    database.execute(
        "UPDATE operations SET replay_until = '2999-01-01 00:00:00', remember_until = '2999-01-01 00:00:00' \
         WHERE completed_at IS NOT NULL",
    );
    migrate(&config(database.url(), &[]).database)
        .expect("the migrations apply to a saved database");
    (
        database,
        serde_json::from_str(recording).expect("the recording is JSON"),
    )
}

fn text(value: &Value) -> &str {
    value.as_str().expect("a string")
}

#[test]
fn a_sqlite_file_is_not_upgraded_while_the_old_version_serves_it() {
    let database = Database::empty(Dialect::Sqlite);
    database.execute(include_str!("upgrade/sqlite.sql"));
    let migrations = || database.count("__diesel_schema_migrations");
    let before = migrations();
    let file = database
        .url()
        .strip_prefix("sqlite://")
        .expect("a SQLite URL");
    let serving =
        std::fs::File::create(format!("{file}.serving")).expect("the directory is writable");
    serving.lock().expect("nothing else serves the file");
    for command in [&["migrate"][..], &["key", "list"]] {
        let output = support::process::run(database.url(), command, &[]);
        assert!(
            String::from_utf8_lossy(&output.stderr).contains("another process serves"),
            "{output:?}"
        );
    }
    assert_eq!(migrations(), before);
    serving.unlock().expect("it is locked");
    assert!(
        support::process::run(database.url(), &["migrate"], &[])
            .status
            .success()
    );
    assert!(migrations() > before);
}

#[test]
fn postgres_is_not_upgraded_while_an_old_version_is_connected() {
    let database = Database::empty(Dialect::Postgres);
    database.execute(include_str!("upgrade/postgres.sql"));
    let migrations = || database.count("__diesel_schema_migrations");
    let before = migrations();
    let old = Database::guest(database.url());
    old.execute("SET application_name = 'order-service'");
    let output = support::process::run(database.url(), &["migrate"], &[]);
    assert!(
        String::from_utf8_lossy(&output.stderr).contains("an older version"),
        "{output:?}"
    );
    let mut start = Process::spawn(database.url(), &[]);
    assert!(
        !start.wait().success() && start.log().contains("an older version"),
        "{}",
        start.log()
    );
    assert_eq!(migrations(), before);

    old.execute("SET application_name = 'psql'");
    let url = config(database.url(), &[]).database;
    let _new_replica = Db::open(&url).expect("the database opens");
    migrate(&url).expect("other clients and this version do not count");
    assert!(migrations() > before);
}

#[tokio::test]
async fn stored_responses_replay_byte_for_byte() {
    for dialect in DIALECTS {
        let (database, recording) = upgraded(dialect);
        assert_replays(&database, &recording).await;
    }
}

/// Sends every recorded command again, and expects its recorded response and no effect.
async fn assert_replays(database: &Database, recording: &Value) {
    let process = Process::serve(database.url(), &[]);
    let effects = || ["operations", "orders", "outbox"].map(|table| database.count(table));
    let before = effects();
    for recorded in recording["requests"].as_array().expect("a list") {
        let api_key = text(&recording["apiKeys"][text(&recorded["tenant"])]);
        let method: Method = text(&recorded["method"]).parse().expect("an HTTP method");
        let mut request = Caller::new(process.address(), Some(api_key.to_owned()))
            .request(method, text(&recorded["path"]))
            .header("Content-Type", "application/json")
            .header("Idempotency-Key", text(&recorded["idempotencyKey"]))
            .body(text(&recorded["body"]).to_owned());
        for (name, value) in recorded["headers"].as_object().expect("an object") {
            request = request.header(name, text(value));
        }
        let replay = send(request).await;
        let response = json!({
            "status": replay.status.as_u16(),
            "contentType": replay.header("content-type"),
            "location": replay.header("location"),
            "body": replay.text(),
        });
        assert_eq!(response, recorded["response"], "{:?}", database.dialect());
        assert_eq!(
            replay.header("idempotent-replayed"),
            Some("true"),
            "{recorded}"
        );
    }
    assert_eq!(effects(), before);
}

#[tokio::test]
async fn each_waiting_message_is_delivered_once() {
    for dialect in DIALECTS {
        let (database, _) = upgraded(dialect);
        let (erp, mail) = (FakeErp::start(), FakeSmtp::start());
        database.execute(&format!(
            "UPDATE connections SET url = CASE kind WHEN 'smtp' THEN '{}' ELSE '{}' END; \
             UPDATE outbox SET next_attempt_at = '2000-01-01 00:00:00' WHERE state = 'leased'",
            mail.url(),
            erp.url(),
        ));
        let parked =
            || database.rows("SELECT message_id FROM outbox WHERE state = 'parked' ORDER BY 1");
        let parked_before = parked();
        let pending = "outbox WHERE state IN ('waiting', 'leased')";
        let webhooks = database.rows(&format!(
            "SELECT message_id, payload FROM {pending} AND destination <> 'mail' ORDER BY 1"
        ));

        // Version 0.1 sent this order and never saw the response. A second POST would be a
        // duplicate.
        let arrived = webhooks
            .iter()
            .find(|row| text(&row["payload"]).contains("web/unknown-arrived"));
        let arrived = arrived.expect("the fixture has this order");
        let address = erp
            .url()
            .split('/')
            .nth(2)
            .and_then(|host| host.parse().ok())
            .expect("an address");
        let payload = text(&arrived["payload"]).to_owned();
        Caller::new(address, None)
            .post_bytes("/", text(&arrived["message_id"]), payload)
            .await
            .expect(200);

        let relay = ManualRelay::on(&database, &[("ORDERS_ERP_SETTLE", "0s")]);
        while database.count(pending) > 0 {
            make_due_on(&database);
            assert_ne!(
                relay.step().await,
                0,
                "{dialect:?}: the relay skips a waiting message"
            );
        }

        let posts = erp.requests("POST").into_iter();
        let mut sent: Vec<Value> = posts
            .map(|post| json!({"message_id": post.header("idempotency-key"), "payload": post.body}))
            .collect();
        sent.sort_by_key(|post| post["message_id"].to_string());
        assert_eq!(sent, webhooks, "{dialect:?}");
        assert_eq!(mail.mails().len(), 1);
        assert_eq!(parked(), parked_before);
        assert_eq!(database.count("operations WHERE status = 'processing'"), 0);
    }
}

#[test]
fn messages_are_stored_under_their_own_kind() {
    for dialect in DIALECTS {
        let (database, _) = upgraded(dialect);
        for row in database.rows("SELECT kind, payload FROM outbox") {
            let payload: Value =
                serde_json::from_str(text(&row["payload"])).expect("a payload is JSON");
            assert_eq!(row["kind"], payload["type"]);
        }
        let waiting = database.rows("SELECT DISTINCT kind FROM outbox WHERE state = 'waiting'");
        assert_eq!(
            waiting.len(),
            8,
            "the fixture has a waiting message of every kind: {waiting:?}"
        );
    }
}

#[test]
fn stored_sentences_become_codes() {
    for dialect in DIALECTS {
        let (database, _) = upgraded(dialect);
        let counts = ["not_found", "taken_over"]
            .map(|code| database.count(&format!("attempts WHERE code = '{code}'")));
        assert_eq!(counts, [5, 1]);

        let mut db = Db::open(&config(database.url(), &[]).database).expect("the database opens");
        let issues = ["acme", "globex"]
            .map(|tenant| dead_letters::list(&mut db, &tenant.into(), None, 100).expect("a list"));
        let mut codes: Vec<String> = issues
            .concat()
            .iter()
            .map(|issue| format!("{} {}", issue.code(), issue.kind.as_str()))
            .collect();
        codes.sort();
        assert_eq!(
            codes,
            [
                "destination_changed order.created",
                "message_rejected order.shipped",
                "message_rejected payment.received",
                "order_rejected order.created",
                "order_rejected order.created",
                "outcome_unknown message.requested",
                "outcome_unknown payment.received",
                "outcome_unknown refund.created",
                "retries_exhausted order.created",
            ]
        );
    }
}

on_both_databases! {
    /// The first server that is upgraded changes the schema under all others, and the way back is a
    /// start on that schema. What a migration may do meanwhile is to add: the statements that are
    /// prepared already, and new ones, have to ignore it.
    async fn additions_of_a_newer_version_are_ignored(world: World) {
        let (erp, relay) = (FakeErp::start(), ManualRelay::new(&world, &[]));
        let shop = shop_with(&world, &erp, "lookup");
        let before = create(&shop, "before").await;
        assert_eq!(relay.step().await, 1);

        for table in world.database().everything().keys() {
            world.database().execute(&format!("ALTER TABLE {table} ADD COLUMN added TEXT"));
        }
        world.database().execute("INSERT INTO __diesel_schema_migrations (version) VALUES ('99991231000001')");
        assert_eq!(create(&shop, "before").await, before);
        let after = create(&shop, "after").await;
        assert_eq!(relay.step().await, 1);

        world.restart(&[]).await;
        let shop = shop.at(world.address());
        assert_eq!(create(&shop, "after").await, after);
        create(&shop, "back").await;
        assert_eq!(relay.step().await, 1);
        assert_eq!(erp.orders(), ["web/before", "web/after", "web/back"]);
        assert_eq!(Tally::of(world.database()), Tally::orders(3));
    }
}

on_postgres! {
    /// The lock stands for a server that freezes. The next start may find another one.
    async fn a_hung_schema_check_fails_startup(world: World) {
        let _frozen = OpenTransaction::begin(world.database(), "LOCK TABLE __diesel_schema_migrations");
        let url = world.database().url();
        let patient = format!("{url}{}options=-clock_timeout%3D0", if url.contains('?') { '&' } else { '?' });
        let error = migrate(&config(&patient, &[]).database).expect_err("no answer comes");
        assert!(error.to_string().contains("does not respond"), "{error}");
    }

    async fn a_migration_ends_with_its_process(world: World) {
        if world.count("pg_settings WHERE name = 'client_connection_check_interval'") == 0 {
            return;
        }
        world.database().execute(
            "DROP INDEX orders_changed; DELETE FROM __diesel_schema_migrations WHERE version = '20261225000031'; \
             CREATE FUNCTION slow() RETURNS trigger LANGUAGE plpgsql AS $$ BEGIN PERFORM pg_sleep(600); RETURN NEW; END $$; \
             CREATE TRIGGER slow BEFORE INSERT ON __diesel_schema_migrations FOR EACH ROW EXECUTE FUNCTION slow()",
        );
        let at_work = || world.count("pg_stat_activity WHERE datname = current_database() AND wait_event = 'PgSleep'");
        let (process, soon) = (Process::spawn(world.database().url(), &[]), std::time::Duration::from_mins(3));
        until(soon, "the migration has begun", || at_work() == 1);
        process.kill();
        until(soon, "the server has ended it", || at_work() == 0);
    }

    async fn a_migration_does_not_queue_for_a_table_ahead_of_the_requests(world: World) {
        let url = config(world.database().url(), &[]).database;
        world.database().execute("DROP INDEX orders_changed; DELETE FROM __diesel_schema_migrations WHERE version = '20261225000031'");
        let forgotten = OpenTransaction::begin(world.database(), "LOCK TABLE orders IN ROW EXCLUSIVE MODE");
        assert!(migrate(&url).expect_err("the table is held").to_string().ends_with("try again later"));
        forgotten.roll_back();
        assert_eq!(migrate(&url).expect("the table is free").len(), 1);
    }
}
