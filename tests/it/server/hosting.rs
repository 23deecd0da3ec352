//! What container platforms expect: secrets in files, injected variables, a database that starts
//! late, probes, and migrations as a separate step.

use std::fs;
use std::net::{Ipv4Addr, SocketAddr};
use std::process::Output;
use std::time::Duration;

use insta::assert_snapshot;
use regex::Regex;
use serde_json::{Value, json};

use support::database::{Database, Dialect};
use support::db_test;
use support::erp::FakeErp;
use support::http::Caller;
use support::ports::free_port;
use support::process::{self, Process};
use support::proxy::{Mode, Proxy};
use support::relay::{FAST, SECRET, create, operation, shop_with};
use support::snapshot::logged;
use support::transaction::OpenTransaction;
use support::wait::eventually;
use support::world::World;

fn stderr(output: &Output) -> String {
    String::from_utf8_lossy(&output.stderr).into_owned()
}

#[test]
fn the_database_url_and_secrets_can_be_files_on_postgres() {
    let (database, directory) = (
        Database::empty(Dialect::Postgres),
        tempfile::tempdir().expect("a directory"),
    );
    let file = |name: &str, content: &str| {
        let path = directory.path().join(name);
        fs::write(&path, format!("{content}\n")).expect("the directory is writable");
        path.display().to_string()
    };
    let (url, secret, empty) = (
        file("url", database.url()),
        file("secret", SECRET.1),
        file("empty", ""),
    );
    // The image sets an empty DATABASE_URL.
    let settings = [
        ("DATABASE_URL_FILE", url.as_str()),
        ("ORDERS_SECRET_HOOK_FILE", &secret),
    ];
    let connect = "erp set --tenant acme --kind webhook --url https://erp.example/ --secret-env ORDERS_SECRET_HOOK";
    for command in [
        "key add --tenant acme --client shop --scopes orders:read",
        connect,
    ] {
        let output = process::run("", &command.split(' ').collect::<Vec<_>>(), &settings);
        assert!(output.status.success(), "{output:?}");
    }
    assert_eq!(database.count("connections"), 1);

    let mut errors = Vec::new();
    for (url, settings) in [
        ("", &[][..]),
        (database.url(), &[settings[0]]),
        ("", &[("DATABASE_URL_FILE", "postgres://shop:s3cret@db")]),
        ("", &[("DATABASE_URL_FILE", "/no/such/file")]),
        ("", &[settings[0], ("ORDERS_SECRET_A_FILE", "/s3cret")]),
        ("", &[settings[0], ("ORDERS_SECRET_A_FILE", &empty)]),
    ] {
        let output = process::run(url, &["migrate"], settings);
        assert!(!output.status.success(), "{output:?}");
        assert!(!stderr(&output).contains("s3cret"), "{output:?}");
        errors.push(stderr(&output));
    }
    assert_snapshot!(errors.concat(), @"
    order-service: DATABASE_URL is '': expected sqlite://<file> or postgres://<user>:<password>@<host>:<port>/<database>, with '@', '/', '%' and spaces in the password percent-encoded, and several hosts as @db1,db2/ rather than host=
    order-service: DATABASE_URL_FILE cannot be combined with DATABASE_URL
    order-service: DATABASE_URL_FILE names a file that cannot be read (entity not found)
    order-service: DATABASE_URL_FILE names a file that cannot be read (entity not found): /no/such/file
    order-service: ORDERS_SECRET_A_FILE names a file that cannot be read (entity not found)
    order-service: ORDERS_SECRET_A_FILE names an empty file
    ");
}

#[test]
fn the_start_waits_for_the_database_but_not_forever_on_postgres() {
    let database = Database::migrated(Dialect::Postgres);
    let (proxy, url) = Proxy::to(database.url());
    proxy.set(Mode::Cut);
    let mut impatient = Process::spawn(&url, &[("ORDERS_DATABASE_WAIT", "100ms")]);
    assert_eq!(impatient.wait().code(), Some(1));
    // The rest of the message is from libpq.
    let message = impatient.exit_message();
    assert_snapshot!(message.splitn(4, ": ").take(3).collect::<Vec<_>>().join(": "), @"order-service: DATABASE_URL: cannot connect");

    let mut service = Process::spawn(&url, &[("ORDERS_DATABASE_WAIT", "5m")]);
    service.until_logged("limit=5m");
    proxy.set(Mode::Forward);
    service.until_ready();
}

#[test]
fn a_failed_start_is_logged_as_json_without_the_password() {
    let log_of = |settings: &[(&str, &str)]| -> Vec<Value> {
        let mut process = Process::spawn("postgres://shop:s3cret@127.0.0.1:1/orders", settings);
        assert_eq!(process.wait().code(), Some(1));
        let log = process.log();
        assert!(!log.contains("s3cret"), "{log}");
        log.lines()
            .map(|line| serde_json::from_str(line).unwrap_or_else(|_| panic!("{log}")))
            .collect()
    };
    let has = |lines: &[Value], level: &str, start: &str| {
        let starts = |line: &Value| {
            line["message"]
                .as_str()
                .is_some_and(|message| message.starts_with(start))
        };
        assert!(
            lines
                .iter()
                .any(|line| line["level"] == level && starts(line)),
            "{start}: {lines:?}"
        );
    };
    let lines = log_of(&[
        ("ORDERS_LOG", "json"),
        ("https_proxy", "http://me:s3cret@proxy"),
    ]);
    assert!(
        lines.iter().any(|line| line["proxy"] == "proxy:80"),
        "{lines:?}"
    );
    has(&lines, "ERROR", "DATABASE_URL");
    let start = lines
        .iter()
        .find(|line| line["version"].is_string())
        .expect("the start is logged");
    assert_eq!(start["version"], env!("CARGO_PKG_VERSION"));
    assert_eq!(start["database"], "postgres://shop:***@127.0.0.1:1/orders");
    assert!(start["commit"].is_string(), "{start}");

    has(
        &log_of(&[("ORDERS_LOG", "json"), ("ORDERS_POOL_SIZE", "0")]),
        "ERROR",
        "ORDERS_POOL_SIZE",
    );
}

#[db_test]
fn migrations_can_be_a_separate_step(dialect: Dialect) {
    let database = Database::empty(dialect);
    let off = [("ORDERS_MIGRATE", "false")];
    let run = |arguments: &[&str]| {
        let output = process::run(database.url(), arguments, &off);
        (
            output.status.code(),
            format!(
                "{}{}",
                String::from_utf8_lossy(&output.stdout),
                stderr(&output)
            ),
        )
    };
    let expect = |arguments: &[&str], code: i32| {
        let (status, output) = run(arguments);
        assert_eq!(status, Some(code), "{arguments:?}: {output}");
        output
    };
    for mut process in [Process::spawn, Process::relay]
        .into_iter()
        .map(|start| start(database.url(), &off))
    {
        assert_eq!(process.wait().code(), Some(1));
        assert_snapshot!(process.exit_message(), @"order-service: the database has pending migrations and ORDERS_MIGRATE is off; run 'order-service migrate'");
    }
    assert_snapshot!(expect(&["key", "list"], 1), @"order-service: the database has pending migrations and ORDERS_MIGRATE is off; run 'order-service migrate'");
    let pending = expect(&["migrate", "status"], 1);
    let all = pending.lines().count() - 1;
    assert!(
        database.everything().is_empty(),
        "nothing has created a table"
    );

    let applied = expect(&["migrate"], 0);
    let repeated = expect(&["migrate"], 0);
    drop(Process::serve(database.url(), &off));
    assert!(expect(&["migrate", "delete-all-data"], 2).contains("--yes"));
    let status = expect(&["migrate", "status"], 0);

    let reverted = expect(&["migrate", "delete-all-data", "--yes"], 0);
    assert_eq!(expect(&["migrate"], 0), applied);

    let url = Regex::new(r"\w+://\S*[^:\s]").unwrap();
    let summaries = [pending, applied, repeated, status, reverted].map(|output| {
        let summary = output
            .lines()
            .find(|line| url.is_match(line))
            .expect(&output);
        url.replace(summary, "[database]")
            .replace(&all.to_string(), "[all]")
    });
    assert_snapshot!(summaries.join("\n"), @"
    [database]: 0 applied, [all] pending
    [database] is up to date; migrations applied now: [all]
    [database] is up to date; migrations applied now: 0
    [database]: [all] applied, 0 pending
    [database] is empty; migrations reverted: [all]
    ");
}

#[actix_web::test]
async fn a_relay_has_probes_and_process_metrics_on_postgres() {
    let database = Database::migrated(Dialect::Postgres);
    let address = SocketAddr::from((Ipv4Addr::LOCALHOST, free_port()));
    let bind = format!("localhost:{}", address.port());
    let mut relay = Process::relay(database.url(), &[("ORDERS_METRICS_BIND", &bind)]);
    relay.until_logged(&format!(":{}/metrics", address.port()));
    let kubelet = Caller::new(address, None);
    assert_eq!(
        kubelet.get("/readyz").await.expect(200).json(),
        json!({"status": "ready"})
    );

    let locked = OpenTransaction::begin(&database, "LOCK TABLE outbox IN ACCESS EXCLUSIVE MODE");
    kubelet.get("/readyz").await.expect(503);
    kubelet.get("/healthz").await.expect(200);
    locked.roll_back();

    let metrics = kubelet.get("/metrics").await.expect(200).text();
    assert!(
        metrics.contains(concat!("version=\"", env!("CARGO_PKG_VERSION"), "\"} 1")),
        "{metrics}"
    );
    assert_eq!(
        metrics.contains("process_resident_memory_bytes"),
        cfg!(target_os = "linux"),
        "{metrics}"
    );
    assert_eq!(roles(&metrics), ["relay"]);
}

fn roles(metrics: &str) -> Vec<&str> {
    metrics
        .lines()
        .filter_map(|line| {
            line.strip_prefix("orders_process_roles{role=\"")?
                .strip_suffix("\"} 1")
        })
        .collect()
}

#[actix_web::test]
async fn a_serving_process_reports_whether_it_delivers() {
    for (relay, expected) in [("on", vec!["api", "relay"]), ("off", vec!["api"])] {
        let database = Database::migrated(Dialect::Sqlite);
        let address = SocketAddr::from((Ipv4Addr::LOCALHOST, free_port()));
        let bind = address.to_string();
        let _service = Process::serve(
            database.url(),
            &[("ORDERS_METRICS_BIND", &bind), ("ORDERS_RELAY", relay)],
        );
        let metrics = Caller::new(address, None)
            .get("/metrics")
            .await
            .expect(200)
            .text();
        assert_eq!(roles(&metrics), expected);
    }
}

#[actix_web::test]
async fn readiness_does_not_wait_for_the_pool_and_probes_are_not_logged_on_postgres() {
    let database = Database::migrated(Dialect::Postgres);
    let (proxy, url) = Proxy::to(database.url());
    let service = Process::serve(
        &url,
        &[
            ("ORDERS_READY_TIMEOUT", "800ms"),
            ("ORDERS_POOL_TIMEOUT", "60s"),
        ],
    );
    let kubelet = Caller::new(service.address(), None);
    proxy.set(Mode::Cut);
    // The first probes may fail at once, on connections that were open.
    eventually(Duration::from_secs(30), "a probe to time out", async || {
        let response = kubelet.get("/readyz").await.expect(503);
        (response.json()["detail"] == "The database did not respond in time.").then_some(())
    })
    .await;
    kubelet.get("/healthz").await.expect(200);
    kubelet.get("/v1/orders").await.expect(401);
    let log = service.log();
    assert_eq!(log.matches("order_service::access").count(), 1, "{log}");
}

#[test]
fn migrate_honours_json_logs() {
    let database = Database::empty(Dialect::Sqlite);
    let output = process::run(database.url(), &["migrate"], &[("ORDERS_LOG", "json")]);
    assert!(
        output.status.success() && output.stdout.is_empty(),
        "{output:?}"
    );
    let log = stderr(&output);
    let lines: Vec<Value> = log
        .lines()
        .map(|line| serde_json::from_str(line).expect(&log))
        .collect();
    let summary = lines.last().and_then(|line| line["message"].as_str());
    let summary = summary.expect(&log).replace(database.url(), "[database]");
    assert_snapshot!(Regex::new(r"\d+").unwrap().replace(&summary, "[all]"), @"[database] is up to date; migrations applied now: [all]");
}

#[db_test(either)]
async fn standalone_relay_serves_only_metrics(world: World) {
    let erp = FakeErp::start();
    let shop = shop_with(&world, &erp, "lookup");
    let address = SocketAddr::from((Ipv4Addr::LOCALHOST, free_port()));
    let (_, operation_id) = create(&shop, "1").await;
    let bind = address.to_string();
    let settings: Vec<(&str, &str)> = FAST
        .iter()
        .copied()
        .chain([SECRET, ("ORDERS_METRICS_BIND", bind.as_str())])
        .collect();
    let relay = Process::relay(world.database().url(), &settings);
    eventually(
        Duration::from_mins(3),
        "the order to be delivered",
        async || (operation(&shop, &operation_id).await["status"] == "succeeded").then_some(()),
    )
    .await;
    let watcher = shop.at(address);
    let metrics = watcher.get("/metrics").await.expect(200).text();
    let counted = r#"orders_erp_attempts_total{kind="order.created",outcome="delivered"} 1"#;
    assert!(
        metrics.contains(counted) && metrics.contains(r#"orders_pool_connections{state="max"} "#),
        "{metrics}"
    );
    for path in ["/v1/orders", "/docs/", "/"] {
        watcher.get(path).await.expect(404);
    }
    let mut second = Process::relay(world.database().url(), &settings);
    assert_eq!(second.wait().code(), Some(1));
    assert!(
        second.exit_message().contains("ORDERS_METRICS_BIND"),
        "{}",
        second.log()
    );
    let (status, log) = relay.terminate();
    assert!(status.success(), "{status}: {log}");
    assert_snapshot!(logged(log.lines().last().expect("it logs"), "INFO"), @"stopped");
}
