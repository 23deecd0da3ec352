//! Backup and restore: a backup taken under load has every acknowledged order, and nothing
//! delivered after it is sent twice.

use std::path::Path;
use std::process::{Command, Output};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};

use insta::{allow_duplicates, assert_snapshot};
use order_service::config::DatabaseUrl;
use order_service::db::backup::Restore;
use reqwest::Method;
use serde_json::json;
use support::snapshot::masked;
use tempfile::TempDir;

use support::database::{Database, Dialect};
use support::db_test;
use support::erp::FakeErp;
use support::http::{Caller, send};
use support::orders::with;
use support::process;
use support::relay::{ManualRelay, create, shop_with};
use support::wait::eventually;
use support::world::{TENANT, World};

/// Shops that send one order after the other.
const SHOPS: usize = 4;

fn text(output: &Output) -> String {
    let (said, errors) = (
        String::from_utf8_lossy(&output.stdout),
        String::from_utf8_lossy(&output.stderr),
    );
    assert!(output.status.success(), "{said}{errors}");
    said.into_owned()
}

/// Copies a database while it is served, and brings the copy back as another one.
fn copy_and_restore(url: &str, home: &Path) -> Database {
    let file = home.join("copy");
    let file = file.to_str().expect("the name is ASCII");
    if url.starts_with("sqlite://") {
        text(&process::run(url, &["backup", file], &[]));
        let restored = Database::empty(Dialect::Sqlite);
        text(&process::run(restored.url(), &["restore", file], &[]));
        return restored;
    }
    let restored = dump_and_load(url, file);
    text(&process::run(restored.url(), &["restored"], &[]));
    restored
}

/// Copies a PostgreSQL database with PostgreSQL's own tools, through this file.
fn dump_and_load(url: &str, file: &str) -> Database {
    let programs = support::needs::postgres();
    let restored = Database::empty(Dialect::Postgres);
    let run = |program: &str, url: &str, arguments: &[&str]| {
        text(
            &Command::new(programs.join(program))
                .arg(url)
                .args(arguments)
                .output()
                .expect("it comes with the server"),
        )
    };
    run("pg_dump", url, &["--file", file]);
    run(
        "psql",
        restored.url(),
        &["--quiet", "--set=ON_ERROR_STOP=1", "--file", file],
    );
    restored
}

/// Sends orders until it is told to stop. Returns when all of them are answered.
async fn sell(shop: &Caller, number: usize, sold: &AtomicUsize, is_over: &AtomicBool) {
    for order in 0.. {
        if is_over.load(Ordering::Relaxed) {
            return;
        }
        create(shop, &format!("{number}-{order}")).await;
        sold.fetch_add(1, Ordering::Relaxed);
    }
}

#[db_test]
async fn a_backup_under_load_loses_and_duplicates_no_order(world: World) {
    let (erp, home) = (FakeErp::start(), TempDir::new().expect("a directory"));
    // It would take every order that is sent again as a new one.
    erp.ignore_keys();
    let shop = shop_with(&world, &erp, "lookup");
    let (sold, is_over) = (
        Arc::new(AtomicUsize::new(0)),
        Arc::new(AtomicBool::new(false)),
    );
    let shops = (0..SHOPS).map(|number| {
        let (shop, sold, is_over) = (shop.clone(), Arc::clone(&sold), Arc::clone(&is_over));
        actix_web::rt::spawn(async move { sell(&shop, number, &sold, &is_over).await })
    });
    let shops: Vec<_> = shops.collect();
    let enough = async |least: usize| {
        eventually(
            std::time::Duration::from_mins(1),
            "the shops sell",
            async || (sold.load(Ordering::Relaxed) >= least).then_some(()),
        )
        .await;
    };
    enough(20).await;
    let before = sold.load(Ordering::Relaxed);
    let (url, directory) = (world.database().url().to_owned(), home.path().to_owned());
    let copied = actix_web::rt::task::spawn_blocking(move || copy_and_restore(&url, &directory));
    let restored = copied.await.expect("it does not panic");
    enough(before + SHOPS).await;
    is_over.store(true, Ordering::Relaxed);
    for shop in shops {
        shop.await.expect("every order is answered");
    }
    let in_the_copy = restored.count("orders");
    assert!(
        in_the_copy >= i64::try_from(before).expect("few"),
        "{in_the_copy} of {before} orders are in the copy"
    );

    ManualRelay::new(&world, &[]).drain(&world).await;
    let delivered = erp.orders();
    assert_eq!(
        i64::try_from(delivered.len()).expect("few"),
        world.count("orders")
    );
    let relay = ManualRelay::on(&restored, &[]);
    while relay.step().await > 0 {}
    assert_eq!(erp.orders(), delivered, "the ERP has got nothing twice");
    let confirmed = restored.rows("SELECT status FROM orders WHERE status <> 'confirmed'");
    assert_eq!(
        confirmed,
        Vec::<serde_json::Value>::new(),
        "each was found at the ERP"
    );
}

/// To the database it is new, and so its message has a new name. The receiver knows the
/// reference.
#[db_test]
async fn an_order_resent_after_a_restore_is_not_duplicated(world: World) {
    let (erp, home) = (FakeErp::start(), TempDir::new().expect("a directory"));
    let shop = shop_with(&world, &erp, "resend");
    let restored = copy_and_restore(world.database().url(), home.path());
    create(&shop, "1").await;
    ManualRelay::new(&world, &[]).drain(&world).await;
    let service = process::Process::serve(restored.url(), &[]);
    create(&shop.at(service.address()), "1").await;
    assert_eq!(ManualRelay::on(&restored, &[]).step().await, 1);
    assert_eq!(
        (erp.requests("POST").len(), erp.orders()),
        (2, vec!["web/1".to_owned()])
    );
    let order = restored.rows("SELECT status, erp_reference FROM orders");
    assert_eq!(
        order,
        [json!({"status": "confirmed", "erp_reference": "SO-1"})]
    );
}

/// Odoo and Tryton know a credit note by this id.
#[db_test]
async fn a_refund_resent_after_a_restore_keeps_its_id(world: World) {
    let home = TempDir::new().expect("a directory");
    let shop = world.caller(TENANT, "till", &["orders:write", "payments:write"]);
    let restored = copy_and_restore(world.database().url(), home.path());
    let service = process::Process::serve(restored.url(), &[]);
    for shop in [shop.at(service.address()), shop] {
        for order in ["1", "2"] {
            let (order_id, _) = create(&shop, order).await;
            let money =
                json!({"orderId": order_id, "amount": 9, "currency": "EUR", "method": "card"});
            shop.post("/v1/payments", order, &money).await.expect(201);
            for name in ["87", "88"] {
                let refund = json!({"orderId": order_id, "amount": 1, "currency": "EUR", "externalRefundId": name});
                shop.post("/v1/refunds", &format!("{order}-{name}"), &refund)
                    .await
                    .expect(201);
            }
        }
    }
    let ids = "SELECT refund_id FROM refunds ORDER BY refund_id";
    assert_eq!(
        (restored.rows(ids), restored.count("refunds")),
        (world.rows(ids), 4)
    );
}

#[db_test]
async fn new_orders_are_looked_up_after_a_restore(world: World) {
    let (erp, home) = (FakeErp::start(), TempDir::new().expect("a directory"));
    // It would take an order that is sent again as a new one.
    erp.ignore_keys();
    let shop = shop_with(&world, &erp, "lookup");
    let restored = copy_and_restore(world.database().url(), home.path());
    create(&shop, "1").await;
    ManualRelay::new(&world, &[]).drain(&world).await;
    let service = process::Process::serve(restored.url(), &[]);
    for order in ["1", "2"] {
        create(&shop.at(service.address()), order).await;
    }
    assert_eq!(ManualRelay::on(&restored, &[]).step().await, 2);
    assert_eq!(erp.orders(), ["web/1", "web/2"]);
    let confirmed = restored.rows("SELECT DISTINCT status FROM orders");
    assert_eq!(confirmed, [json!({"status": "confirmed"})]);
}

#[db_test]
async fn a_new_orders_cancellation_is_sent_after_a_restore(world: World) {
    let (erp, home) = (FakeErp::start(), TempDir::new().expect("a directory"));
    let shop = shop_with(&world, &erp, "lookup");
    let restored = copy_and_restore(world.database().url(), home.path());
    create(&shop, "1").await;
    ManualRelay::new(&world, &[]).drain(&world).await;
    let service = process::Process::serve(restored.url(), &[]);
    let (shop, relay) = (shop.at(service.address()), ManualRelay::on(&restored, &[]));
    let (order_id, _) = create(&shop, "1").await;
    let changed =
        with(&json!({"channel": "web", "externalOrderId": "1", "note": "Five, not one."}));
    let put = shop
        .command(
            Method::PUT,
            &format!("/v1/orders/{order_id}"),
            "p",
            &changed,
        )
        .header("If-Match", "*");
    assert_eq!(
        send(put).await.error(),
        "OrderNotReplaceable",
        "the ERP would keep the old content"
    );
    shop.post(&format!("/v1/orders/{order_id}/cancel"), "c", &json!({}))
        .await
        .expect(200);
    assert_eq!((relay.step().await, relay.step().await), (1, 1));
    assert_eq!(
        restored.count("outbox WHERE kind = 'order.cancelled' AND state = 'delivered'"),
        1
    );
    assert_eq!(
        (
            restored.count("orders WHERE status = 'cancelled'"),
            erp.requests("POST").len()
        ),
        (1, 2)
    );
}

#[db_test]
async fn messages_without_a_lookup_need_attention_after_a_restore(world: World) {
    let (erp, home) = (FakeErp::start(), TempDir::new().expect("a directory"));
    let shop = shop_with(&world, &erp, "hold");
    for number in 0..12 {
        create(&shop, &number.to_string()).await;
    }
    let restored = copy_and_restore(world.database().url(), home.path());
    let relay = ManualRelay::on(&restored, &[]);
    assert_eq!(
        [relay.step().await, relay.step().await, relay.step().await],
        [4; 3],
        "no breaker opens"
    );
    assert_eq!(erp.requests("POST").len(), 0);
    assert_eq!(
        restored.rows("SELECT DISTINCT status FROM operations"),
        [json!({"status": "unresolved"})]
    );
}

#[db_test(postgres)]
async fn a_loaded_dump_is_prepared_by_its_first_start_only(world: World) {
    create(&shop_with(&world, &FakeErp::start(), "hold"), "1").await;
    let home = TempDir::new().expect("a directory");
    let file = home.path().join("dump").display().to_string();

    let doubts_after_start = |database: &Database| {
        process::Process::serve(database.url(), &[("ORDERS_RELAY", "off")]).terminate();
        let doubts = database.count("outbox WHERE unknown_since IS NOT NULL");
        database.execute("UPDATE outbox SET unknown_since = NULL");
        doubts
    };
    assert_eq!(doubts_after_start(world.database()), 0, "a restart");

    let restored = dump_and_load(world.database().url(), &file);
    assert_eq!(doubts_after_start(&restored), 1, "a restore");
    assert_eq!(doubts_after_start(&restored), 0, "its second start");

    let restored_again = dump_and_load(restored.url(), &file);
    assert_eq!(doubts_after_start(&restored_again), 1, "a second restore");

    let moved = dump_and_load(world.database().url(), &file);
    text(&process::run(
        moved.url(),
        &["restored", "--nothing-lost"],
        &[],
    ));
    assert_eq!(doubts_after_start(&moved), 0, "a move");
    assert_eq!(moved.count("connections WHERE restored_at IS NOT NULL"), 0);
}

#[test]
fn restore_keeps_the_old_database_and_rejects_invalid_backups() {
    let (database, home) = (
        Database::migrated(Dialect::Sqlite),
        TempDir::new().expect("a directory"),
    );
    let file = home.path().join("copy");
    let file = file.to_str().expect("the name is ASCII");
    let run = |arguments: &[&str]| process::run(database.url(), arguments, &[]);
    text(&run(&[
        "key",
        "add",
        "--tenant",
        "acme",
        "--client",
        "shop",
        "--scopes",
        "orders:read",
    ]));
    text(&run(&["backup", file]));
    let again = run(&["backup", file]);
    assert_snapshot!(masked(String::from_utf8_lossy(&again.stderr)), @r#"order-service: "[directory]/copy" already exists; choose another name"#);

    text(&run(&[
        "key",
        "add",
        "--tenant",
        "late",
        "--client",
        "shop",
        "--scopes",
        "orders:read",
    ]));
    let said = text(&run(&["restore", file]));
    assert_snapshot!(masked(&said), @r#"
    the previous database was moved to [directory]/orders.db.before-[time]
    sqlite://[directory]/orders.db was restored from [directory]/copy
    0 pending messages may have been delivered since the backup, so their outcome is treated as unknown.
    Next steps (see 'order-service docs runbook.md#backup-and-restore'):
    - Keep the warehouse stopped. Note which sales orders the ERP has held, cancelled, edited or credited since the backup.
    - Repeat every connection change made since the backup. Then start the service.
    - Have the shops resend everything they've sent since the backup.
    - Run 'erp reconcile'.
    - Let the warehouse resume once 'status' shows no backlog and the sales orders you noted match their orders.
    "#);
    assert_eq!(
        database.rows("SELECT tenant_id FROM tenants"),
        [json!({"tenant_id": "acme"})]
    );
    let old = said
        .split_whitespace()
        .find(|word| word.starts_with('/') && word.contains(".before"))
        .expect(&said);
    assert_eq!(
        Database::guest(&format!("sqlite://{old}")).count("tenants"),
        2
    );

    let broken = home.path().join("broken");
    std::fs::write(&broken, "this is no database, however long the text may be")
        .expect("the directory is writable");
    let rejected = run(&["restore", broken.to_str().expect("the name is ASCII")]);
    assert_snapshot!(masked(String::from_utf8_lossy(&rejected.stderr)), @r#"order-service: "[directory]/broken" is not a valid backup of the order service: SQLite cannot read it"#);
    assert_eq!(
        database.count("tenants"),
        1,
        "a rejected copy changes nothing"
    );
    assert!(
        !Path::new(&format!(
            "{}.restoring",
            database.url().trim_start_matches("sqlite://")
        ))
        .exists()
    );
}

#[test]
fn an_empty_database_does_not_count_as_restored_on_postgres() {
    let database = Database::empty(Dialect::Postgres);
    let output = process::run(database.url(), &["restored"], &[]);
    assert!(!output.status.success());
    assert_snapshot!(String::from_utf8_lossy(&output.stderr), @"order-service: the database is empty; restore the backup into it first");
}

#[test]
fn an_orphaned_wal_does_not_corrupt_the_restored_database() {
    let (database, home) = (
        Database::migrated(Dialect::Sqlite),
        TempDir::new().expect("a directory"),
    );
    let (file, place) = (home.path().join("copy"), home.path().join("orders.db"));
    let file = file.to_str().expect("the name is ASCII");
    text(&process::run(database.url(), &["backup", file], &[]));
    let _keeps_the_journal = process::Process::serve(database.url(), &[]);
    database.execute("INSERT INTO tenants (tenant_id) VALUES ('late')");
    let journal = format!("{}-wal", database.url().trim_start_matches("sqlite://"));
    std::fs::copy(journal, home.path().join("orders.db-wal")).expect("it is there");
    let url = format!("sqlite://{}", place.display());
    text(&process::run(&url, &["restore", file], &[]));
    assert!(!home.path().join("orders.db-wal").exists());
    assert_eq!(Database::guest(&url).count("tenants"), 0);
}

#[test]
fn a_database_that_was_not_closed_is_restored_with_its_journal() {
    let (database, home) = (
        Database::migrated(Dialect::Sqlite),
        TempDir::new().expect("a directory"),
    );
    let _keeps_the_journal = process::Process::serve(database.url(), &[]);
    database.execute("INSERT INTO tenants (tenant_id) VALUES ('late')");
    let kept = home.path().join("kept").display().to_string();
    for part in ["", "-wal"] {
        let from = format!("{}{part}", database.url().trim_start_matches("sqlite://"));
        std::fs::copy(from, format!("{kept}{part}")).expect("it is there");
    }
    let url = format!("sqlite://{}", home.path().join("orders.db").display());
    let asked = process::run(&url, &["restore", &kept], &[]);
    assert_snapshot!(masked(String::from_utf8_lossy(&asked.stderr)), @r#"order-service: there is a journal "[directory]/kept-wal" next to the backup. If both are from the same moment, as after a crash or in a disk snapshot, it holds the newest orders: add --with-journal. If it is left over from an earlier backup, it would undo orders: move it away"#);
    assert!(!asked.status.success() && !home.path().join("orders.db").exists());
    text(&process::run(
        &url,
        &["restore", "--with-journal", &kept],
        &[],
    ));
    assert_eq!(Database::guest(&url).count("tenants"), 1);
}

#[test]
fn an_incomplete_restore_never_becomes_the_database() {
    let (database, home) = (
        Database::migrated(Dialect::Sqlite),
        TempDir::new().expect("a directory"),
    );
    let (file, place) = (home.path().join("copy"), home.path().join("orders.db"));
    text(&process::run(
        database.url(),
        &["backup", file.to_str().expect("the name is ASCII")],
        &[],
    ));
    let restoring =
        Restore::begin(&DatabaseUrl::Sqlite(place.clone()), &file, false).expect("it is a copy");
    let start = process::run(&format!("sqlite://{}", place.display()), &["migrate"], &[]);
    assert_snapshot!(masked(String::from_utf8_lossy(&start.stderr)), @r#"order-service: DATABASE_URL: a restore of "[directory]/orders.db" was interrupted; run 'order-service restore' again"#);
    // As on a full volume.
    std::fs::write(home.path().join("orders.db.restoring-wal"), "")
        .expect("the directory is writable");
    assert!(restoring.finish(chrono::NaiveDateTime::default()).is_err() && !place.exists());

    // The old database moves away, and the last of its files cannot follow.
    std::fs::create_dir_all(
        home.path()
            .join("orders.db.before-19700101T000000Z-shm/full"),
    )
    .expect("it is writable");
    for part in ["orders.db", "orders.db-shm"] {
        std::fs::write(home.path().join(part), "").expect("the directory is writable");
    }
    let restoring =
        Restore::begin(&DatabaseUrl::Sqlite(place.clone()), &file, false).expect("it is a copy");
    assert!(restoring.finish(chrono::NaiveDateTime::default()).is_err());
    let start = process::run(&format!("sqlite://{}", place.display()), &["migrate"], &[]);
    assert_snapshot!(masked(String::from_utf8_lossy(&start.stderr)), @r#"order-service: DATABASE_URL: a restore of "[directory]/orders.db" was interrupted; run 'order-service restore' again"#);
}

#[test]
fn a_database_that_is_being_served_is_not_replaced() {
    let (database, home) = (
        Database::migrated(Dialect::Sqlite),
        TempDir::new().expect("a directory"),
    );
    let file = home.path().join("copy");
    let file = file.to_str().expect("the name is ASCII");
    text(&process::run(database.url(), &["backup", file], &[]));
    let _serving = process::Process::serve(database.url(), &[]);
    let rejected = process::run(database.url(), &["restore", file], &[]);
    assert_snapshot!(masked(String::from_utf8_lossy(&rejected.stderr)), @r#"order-service: DATABASE_URL: another process serves "[directory]/orders.db"; SQLite allows one serving process, PostgreSQL any number"#);
}

#[db_test(postgres)]
async fn a_restore_that_was_cut_off_before_the_constraints_is_not_served(world: World) {
    let (programs, home) = (
        support::needs::postgres(),
        TempDir::new().expect("a directory"),
    );
    let (file, restored) = (home.path().join("copy"), Database::empty(Dialect::Postgres));
    let run = |program: &str, url: &str, arguments: &[&str]| {
        text(
            &Command::new(programs.join(program))
                .args(["--dbname", url])
                .args(arguments)
                .arg(&file)
                .output()
                .expect("it comes with the server"),
        )
    };
    run(
        "pg_dump",
        world.database().url(),
        &["--format=custom", "--file"],
    );
    run(
        "pg_restore",
        restored.url(),
        &["--section=pre-data", "--section=data"],
    );
    for command in ["restored", "serve"] {
        let output = process::run(restored.url(), &[command], &[]);
        let said = String::from_utf8_lossy(&output.stderr);
        allow_duplicates! {
            assert_snapshot!(said.lines().last().unwrap(), @"order-service: the tables lack their constraints: a restore is still running or was interrupted; let it finish, or restore again into an empty database");
        }
    }
    run("pg_restore", restored.url(), &["--section=post-data"]);
    text(&process::run(restored.url(), &["restored"], &[]));
    // So far a parallel restore has come, while it is still at the largest table.
    let unique = "INDEX orders_tenant_id_channel_external_order_id_key";
    let without_primary_key = vec![
        format!("CREATE UNIQUE {unique} ON orders (tenant_id, channel, external_order_id)"),
        "ALTER TABLE orders DROP CONSTRAINT orders_pkey CASCADE".to_owned(),
    ];
    for change in [vec![format!("DROP {unique}")], without_primary_key] {
        for statement in &change {
            restored.execute(statement);
        }
        assert!(
            !process::run(restored.url(), &["restored"], &[])
                .status
                .success(),
            "{change:?}"
        );
    }
}
