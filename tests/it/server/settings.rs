//! Settings that only the running program can check, and that `.env.example` is up to date.

use insta::assert_snapshot;
use order_service::config;
use support::database::{Database, Dialect};
use support::process;

#[test]
fn a_list_of_servers_in_pghost_is_rejected_where_libpq_would_use_it() {
    let directory = tempfile::tempdir().expect("a directory");
    let file = format!("sqlite://{}", directory.path().join("orders.db").display());
    for (url, is_rejected) in [
        ("postgres://shop@/orders", true),
        ("postgres://:1/orders", true),
        ("postgres://127.0.0.1:1/orders", false),
        ("postgres:///orders?host=127.0.0.1&port=1", false),
        (&file, false),
    ] {
        let output = process::run(url, &["migrate"], &[("PGHOST", "db1,db2")]);
        assert_eq!(
            String::from_utf8_lossy(&output.stderr).contains("PGHOST"),
            is_rejected,
            "{url}: {output:?}"
        );
    }
}

#[test]
fn a_removed_setting_prevents_the_start_and_names_the_new_one() {
    let database = Database::empty(Dialect::Sqlite);

    let mut errors = Vec::new();
    for old in ["ORDERS_REPLAY_WINDOW", "ORDERS_KEY_MEMORY"] {
        let output = process::run(database.url(), &["migrate"], &[(old, "90d")]);
        assert!(!output.status.success(), "{output:?}");

        errors.push(String::from_utf8(output.stderr).unwrap());
    }
    assert_snapshot!(errors.concat(), @"
    order-service: ORDERS_REPLAY_WINDOW is no longer a setting: rename it to ORDERS_RESPONSE_TTL
    order-service: ORDERS_KEY_MEMORY is no longer a setting: rename it to ORDERS_KEY_RETENTION
    ");
}

#[test]
fn env_example_is_up_to_date() {
    let committed = std::fs::read_to_string(support::repository::path(".env.example"))
        .expect("it is part of the repository");
    assert_eq!(config::env_example(), committed, "run `make settings`");
}

#[test]
fn a_commands_error_is_text_and_gives_the_path_of_the_env_file() {
    let home = tempfile::tempdir().unwrap();
    let below = home.path().join("below");
    std::fs::create_dir(&below).unwrap();
    std::fs::write(home.path().join(".env"), "no assignment\n").unwrap();

    for (command, start) in [("status", "order-service: "), ("serve", "{")] {
        let mut program = std::process::Command::new(support::process::binary());
        program.arg(command).env_clear().env("ORDERS_LOG", "json");
        let output = program.current_dir(&below).output().unwrap();

        let error = String::from_utf8_lossy(&output.stderr);
        let file = home.path().canonicalize().unwrap().join(".env");
        assert!(error.starts_with(start), "{error}");
        assert!(
            error.contains(&format!("{} line 1: ", file.display())),
            "{error}"
        );
    }
}
