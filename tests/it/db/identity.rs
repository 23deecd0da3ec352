//! The service knows which database it has, and what that database can do.

use std::fs;

use order_service::access::api_key::person::{self, Grant, GrantedTo, Role};
use order_service::db::{Db, LOCK_WAIT};
use order_service::on_db;
use support::database::{Database, Dialect};
use support::db_test;
use support::erp::FakeErp;
use support::process::{self, Process};
use support::relay::{ManualRelay, connect_to_none, create, shop_with};
use support::settings::config;
use support::world::{TENANT, World};

use crate::server::retention::connect;

/// Returns all that a successful command prints.
#[track_caller]
fn run(url: &str, arguments: &[&str]) -> String {
    let output = process::run(url, arguments, &[]);
    assert!(output.status.success(), "{output:?}");
    String::from_utf8([output.stdout, output.stderr].concat()).unwrap()
}

#[db_test]
fn only_migrate_adds_tables_to_another_applications_database(dialect: Dialect) {
    let database = Database::empty(dialect);
    database.execute("CREATE TABLE posts (title TEXT)");

    let mut commands = vec!["serve", "relay", "status", "restored", "migrate --only-own"];
    if matches!(dialect, Dialect::Sqlite) {
        commands.extend(["backup copy.db", "restore copy.db"]);
    }
    for command in commands {
        let output = process::run(database.url(), &command.split(' ').collect::<Vec<_>>(), &[]);
        let error = String::from_utf8_lossy(&output.stderr);
        assert!(error.contains("another application's tables"), "{error}");
    }
    assert_eq!(
        database.everything().into_keys().collect::<Vec<_>>(),
        ["posts"]
    );

    run(database.url(), &["migrate"]);
    run(database.url(), &["migrate", "--only-own"]);
    run(database.url(), &["status"]);
}

#[test]
fn the_deployments_migrate_only_their_own_database() {
    let unit = include_str!("../../../deploy/systemd/order-service.service");
    let pod = include_str!("../../../deploy/kubernetes/base/deployment.yaml");

    assert!(unit.contains(" migrate --only-own\n") && pod.contains("[migrate, --only-own]"));
}

#[test]
fn a_miscased_variable_starts_no_new_database() {
    let home = tempfile::tempdir().unwrap();
    let mut command = std::process::Command::new(process::binary());
    command.arg("migrate").env_clear().current_dir(&home);

    let output = command
        .env("database_url", "sqlite://a.db")
        .output()
        .unwrap();
    let error = String::from_utf8_lossy(&output.stderr);
    assert!(error.contains("did you mean DATABASE_URL?"), "{error}");

    let output = command
        .env("DATABASE_URL", "sqlite://b.db")
        .output()
        .unwrap();
    assert!(output.status.success(), "{output:?}");
}

#[test]
fn a_copied_backup_is_prepared_by_its_first_start_only() {
    support::world::prove(Dialect::Sqlite, async |world| {
        create(&shop_with(&world, &FakeErp::start(), "lookup"), "1").await;
        let home = tempfile::tempdir().unwrap();
        let file = home.path().join("copy.db");
        run(world.database().url(), &["backup", file.to_str().unwrap()]);

        let url = format!("sqlite://{}", file.display());
        assert!(run(&url, &["key", "list"]).contains("is a backup"));
        let reconcile = [
            "erp",
            "reconcile",
            "--tenant",
            TENANT,
            "--since",
            "2026-01-01",
        ];
        let refused = process::run(&url, &reconcile, &[]);
        assert!(String::from_utf8_lossy(&refused.stderr).contains("'restore' it first"));

        for expected in [1, 0] {
            Process::serve(&url, &[("ORDERS_RELAY", "off")]).terminate();

            let copy = Database::guest(&url);
            assert_eq!(
                copy.count("outbox WHERE unknown_since IS NOT NULL"),
                expected
            );
            copy.execute("UPDATE outbox SET unknown_since = NULL");
        }
        assert!(!connect(world.database()).is_backup().unwrap());
    });
}

#[test]
fn a_restore_keeps_revocations_and_erasures() {
    support::world::prove(Dialect::Sqlite, async |world| {
        let (database, url) = (world.database(), world.database().url());
        let shop = shop_with(&world, &FakeErp::start(), "lookup");
        connect_to_none(&world, TENANT);
        create(&shop, "1").await;
        let grant = Grant {
            tenant_id: TENANT,
            name: &"anna".into(),
            role: Role::Viewer,
            issuer: "https://id.example",
            to: GrantedTo::Subject("1"),
        };
        person::add(&mut connect(database), &grant).unwrap();

        let home = tempfile::tempdir().unwrap();
        let file = home.path().join("copy.db");
        let file = file.to_str().unwrap();
        run(url, &["backup", file]);

        create(&shop, "2").await;
        ManualRelay::new(&world, &[]).drain(&world).await;
        for row in world.rows("SELECT order_id FROM orders") {
            let order_id = row["order_id"].as_str().unwrap();
            run(
                url,
                &[
                    "erase",
                    "--tenant",
                    TENANT,
                    "--order",
                    order_id,
                    "--reason",
                    "Letter 17",
                ],
            );
        }
        run(
            url,
            &["person", "remove", "--tenant", TENANT, "--name", "anna"],
        );
        // This is how the earliest versions stored a revocation.
        database.execute("UPDATE api_keys SET revoked_at = '2020-01-01 00:00:00'");
        world.stop().await;

        // The harness keeps its own connection to the original.
        let live = home.path().join("live db.sqlite");
        run(url, &["backup", live.to_str().unwrap()]);
        let url = format!("sqlite://{}", live.display());

        let printed = run(&url, &["restore", file]);
        assert_eq!(
            printed.matches("order-service erase --tenant").count(),
            1,
            "{printed}"
        );
        assert!(!printed.contains("Repeat every 'key revoke'"), "{printed}");
        let restored = Database::guest(&url);
        assert_eq!(restored.count("orders WHERE erased_at IS NOT NULL"), 1);
        assert_eq!(restored.count("api_keys WHERE NOT is_revoked"), 0);
        assert_eq!(restored.count("people"), 0);
        let order_id = restored.rows("SELECT order_id FROM orders")[0]["order_id"].clone();
        drop(restored);

        let order_id = order_id.as_str().unwrap();
        let erase = [
            "erase", "--tenant", TENANT, "--order", order_id, "--reason", "Again",
        ];
        assert!(run(&url, &erase).contains("live db.sqlite.before-"));
        assert!(!run(world.database().url(), &erase).contains(".before-"));

        // The erasure that had to be repeated has left no trace.
        let printed = run(&url, &["restore", file]);
        assert!(printed.contains("has been restored itself"), "{printed}");

        let damaged = home.path().join("damaged.db");
        fs::write(&damaged, "no database".repeat(100)).unwrap();
        let created_anew = home.path().join("new.db");
        run(
            &format!("sqlite://{}", created_anew.display()),
            &["migrate"],
        );

        for replaced in [damaged, created_anew, home.path().join("lost.db")] {
            let url = format!("sqlite://{}", replaced.display());
            let printed = run(&url, &["restore", file]);
            assert!(printed.contains("Repeat every 'key revoke'"), "{printed}");
        }
    });
}

#[test]
fn a_command_in_the_wrong_directory_says_that_no_database_is_set() {
    let home = tempfile::tempdir().unwrap();
    let mut command = std::process::Command::new(process::binary());
    let output = command
        .arg("status")
        .env_clear()
        .current_dir(&home)
        .output()
        .unwrap();

    let error = String::from_utf8_lossy(&output.stderr);
    assert!(
        error.starts_with("order-service: DATABASE_URL isn't set"),
        "{error}"
    );
    assert_eq!(fs::read_dir(&home).unwrap().count(), 0);
}

#[test]
fn only_a_command_that_goes_online_needs_a_usable_proxy() {
    let database = Database::migrated(Dialect::Sqlite);
    let socks = [("https_proxy", "socks5://proxy.example:1080")];

    assert!(
        process::run(database.url(), &["key", "list"], &socks)
            .status
            .success()
    );
    assert!(
        !process::run(database.url(), &["erp", "list"], &socks)
            .status
            .success()
    );
}

#[db_test(postgres)]
async fn commits_are_at_least_synchronous(world: World) {
    use diesel::prelude::*;

    for (configured, expected) in [("off", "on"), ("remote_apply", "remote_apply")] {
        let url = world.database().url();
        let separator = if url.contains('?') { '&' } else { '?' };
        let url = format!("{url}{separator}options=-csynchronous_commit%3D{configured}");

        let setting = diesel::dsl::sql::<diesel::sql_types::Text>("SHOW synchronous_commit");
        let used: String = Db::open(&config(&url, &[]).database)
            .unwrap()
            .transaction(LOCK_WAIT, |db| {
                Ok(on_db!(db, |conn| setting.get_result(conn))?)
            })
            .unwrap();
        assert_eq!(used, expected);
    }
}

#[db_test(postgres)]
async fn status_tells_a_reading_role_from_a_server_without_space(world: World) {
    let with_option = |option: &str| {
        let url = world.database().url();
        format!(
            "{url}{}options=-c{option}",
            if url.contains('?') { '&' } else { '?' }
        )
    };

    let printed = run(&with_option("role%3Dpg_read_all_data"), &["status"]);
    assert!(printed.contains("can only read"), "{printed}");

    // The probe's file is refused, as it is on a full disk.
    let output = process::run(&with_option("temp_file_limit%3D64"), &["status"], &[]);
    let error = String::from_utf8_lossy(&output.stderr);
    assert!(error.contains("the database can't be written"), "{error}");
}
