//! The settings: each bad one stops the start with one line that helps, and `.env.example` says what the code says.

use std::time::Duration;

use order_service::config::{self, BadSetting, Config, CorsOrigins, DatabaseUrl, LogFormat};

use crate::harness::process;

fn read(settings: &[(&str, &str)]) -> Result<Config, BadSetting> {
    Config::read(|name| settings.iter().find(|(known, _)| *known == name).map(|(_, value)| (*value).to_owned()))
}

/// The line that the operator sees, after a check that it is one line, names the setting and says what is allowed.
fn refusal(settings: &[(&str, &str)]) -> String {
    let bad = read(settings).expect_err("this setting is not allowed");
    let line = bad.to_string();
    assert!(!line.contains(['\n', '\r']), "{line:?} is one line");
    let BadSetting::Value { name, allowed, .. } = bad else { panic!("{line}") };
    assert!(line.starts_with(name) && line.ends_with(&allowed), "{line}");
    line
}

#[test]
fn without_any_setting_the_documented_defaults_hold() {
    let config = read(&[]).expect("the defaults are allowed");
    assert!(config.database.is_default());
    assert_eq!(config.bind.to_string(), "127.0.0.1:8080");
    assert_eq!(config.metrics_bind.expect("metrics are on").to_string(), "127.0.0.1:9464");
    assert!((10..=32).contains(&config.pool_size));
    assert_eq!(config.pool_timeout, Duration::from_secs(5));
    assert_eq!((config.wait_limit, config.drain), (Duration::from_secs(5), Duration::from_secs(30)));
    assert_eq!(config.replay_window, Duration::from_hours(7 * 24));
    assert_eq!(config.key_memory, Duration::from_hours(400 * 24));
    assert_eq!(config.cleaner_interval, Some(Duration::from_mins(1)));
    assert_eq!((config.max_body, config.body_timeout), (1 << 20, Duration::from_secs(10)));
    assert_eq!(config.cors_origins, CorsOrigins::Any);
    assert_eq!((config.log_filter.as_str(), config.log_format), ("info,actix_server=warn", LogFormat::Text));
}

/// `warning` is no level: it would be taken for the name of a part, and everything else would be silent.
#[test]
fn a_word_that_would_silence_the_log_is_refused() {
    let line = refusal(&[("RUST_LOG", "warning")]);
    insta::assert_snapshot!(line, @"RUST_LOG is 'warning': allowed is a level (error, warn, info, debug, trace, off) or a list such as info,order_service=debug");
    for allowed in ["warn", "WARN", "off", "info, order_service=debug", "order_service::access=info,warn/s.*"] {
        assert!(read(&[("RUST_LOG", allowed)]).is_ok(), "{allowed}");
    }
}

#[test]
fn the_limits_themselves_are_allowed_and_what_lies_beyond_is_not() {
    for (name, least, most, beyond) in [
        ("ORDERS_POOL_SIZE", "1", "256", ["0", "257"]),
        ("ORDERS_POOL_TIMEOUT", "10ms", "60s", ["9ms", "61s"]),
        ("ORDERS_LEASE", "50s", "1h", ["49999ms", "61m"]),
    ] {
        for allowed in [least, most] {
            assert!(read(&[(name, allowed)]).is_ok(), "{name}={allowed}");
        }
        for value in beyond {
            refusal(&[(name, value)]);
        }
    }
}

#[test]
fn every_kind_of_bad_value_is_refused_with_a_line_of_its_own() {
    for (name, values) in [
        ("DATABASE_URL", &["", "orders.db", "mysql://h/d", "sqlite://", "sqlite://:memory:"][..]),
        ("ORDERS_BIND", &["", "8080", "localhost", "127.0.0.1", "127.0.0.1:99999", "http://127.0.0.1:8080"]),
        ("ORDERS_METRICS_BIND", &["off", "9464"]),
        ("ORDERS_POOL_SIZE", &["", "many", "8.0", "-1", "99999999999999999999"]),
        ("ORDERS_POOL_TIMEOUT", &["", "5", "5 parsecs", "forever"]),
        ("ORDERS_MAX_BODY", &["", "1MiB", "1e6"]),
        ("ORDERS_CLEANER_INTERVAL", &["", "60", "never", "OFF"]),
        ("ORDERS_DEMO", &["", "yes", "1", "ON"]),
        ("ORDERS_RELAY", &["", "auto", "yes"]),
        ("ORDERS_ERP_ALLOW_PRIVATE", &["", "auto", "true"]),
        ("ORDERS_CORS_ORIGINS", &["shop.example", "https://shop.example/", "*,https://shop.example"]),
        (
            "RUST_LOG",
            &["", "order_service=loud", "info=debug=trace", "warning", "info,warning", "order_service", "none"],
        ),
        ("ORDERS_LOG", &["", "JSON", "logfmt"]),
    ] {
        for value in values {
            let line = refusal(&[(name, value)]);
            assert!(line.starts_with(name), "{line}");
        }
    }
}

#[test]
fn a_key_is_never_forgotten_before_its_replay_window_ends() {
    let line = refusal(&[("ORDERS_REPLAY_WINDOW", "500d")]);
    insta::assert_snapshot!(line, @"ORDERS_KEY_MEMORY is '400d': allowed is a duration from ORDERS_REPLAY_WINDOW to 36500d");
    assert!(read(&[("ORDERS_REPLAY_WINDOW", "500d"), ("ORDERS_KEY_MEMORY", "500d")]).is_ok());
}

#[test]
fn a_line_break_in_a_value_cannot_break_the_message() {
    let line = refusal(&[("ORDERS_BIND", "1\n2\r\u{2028}")]);
    assert!(line.starts_with(r"ORDERS_BIND is '1\n2\r\u{2028}': "), "{line}");
}

#[test]
fn a_bad_database_url_is_named_without_its_password() {
    let line = refusal(&[("DATABASE_URL", "mysql://shop:s3cret@db/orders")]);
    assert!(line.starts_with("DATABASE_URL is 'mysql://shop:***@db/orders': allowed is sqlite://"), "{line}");
}

#[test]
fn debug_shows_no_secret() {
    let config = read(&[("DATABASE_URL", "postgres://shop:s3cret@db/orders?sslpassword=s3cret")]).expect("allowed");
    assert!(matches!(&config.database, DatabaseUrl::Postgres(url) if url.contains("s3cret")));
    let shown = format!("{config:?}");
    assert!(!shown.contains("s3cret") && shown.contains("postgres://shop:***@db"), "{shown}");
}

#[test]
fn the_demo_is_on_by_default_with_sqlite_only() {
    let postgres = ("DATABASE_URL", "postgres://db/orders");
    assert!(!read(&[postgres]).expect("allowed").demo);
    assert!(read(&[postgres, ("ORDERS_DEMO", "on")]).expect("allowed").demo);
    assert!(!read(&[("ORDERS_DEMO", "off")]).expect("allowed").demo);
}

#[test]
fn what_can_be_off_is_switched_off() {
    let config = read(&[("ORDERS_METRICS_BIND", ""), ("ORDERS_CORS_ORIGINS", ""), ("ORDERS_CLEANER_INTERVAL", "off")])
        .expect("allowed");
    assert_eq!(config.cleaner_interval, None);
    assert_eq!(config.metrics_bind, None);
    assert_eq!(config.cors_origins, CorsOrigins::These(Vec::new()));
}

#[test]
fn a_list_of_servers_in_pghost_is_refused_where_libpq_would_use_it() {
    let directory = tempfile::tempdir().expect("a directory");
    let file = format!("sqlite://{}", directory.path().join("orders.db").display());
    for (url, is_refused) in [
        ("postgres://shop@/orders", true),
        ("postgres://:1/orders", true),
        ("postgres://127.0.0.1:1/orders", false),
        ("postgres:///orders?host=127.0.0.1&port=1", false),
        (&file, false),
    ] {
        let output = process::run(url, &["migrate"], &[("PGHOST", "db1,db2")]);
        assert_eq!(
            String::from_utf8_lossy(&output.stderr).contains("PGHOST is 'db1,db2'"),
            is_refused,
            "{url}: {output:?}"
        );
    }
}

#[test]
fn an_unknown_name_is_refused_with_the_nearest_known_one() {
    let refused = config::refuse_unknown(["PATH", "ORDERS_BIND", "ORDERS_POOLSIZE"].into_iter());
    let line = refused.expect_err("there is no such setting").to_string();
    insta::assert_snapshot!(line, @"ORDERS_POOLSIZE is not a setting of this service: the nearest is ORDERS_POOL_SIZE, and .env.example lists them all");
    assert_eq!(config::refuse_unknown(["HOME", "RUST_LOG", "ORDERS_SECRET_TRYTON"].into_iter()), Ok(()));
    assert_eq!(
        config::refuse_unknown(["ORDERS_WORKERS"].into_iter()),
        Ok(()),
        "it was a setting, and stops no upgrade"
    );
    assert_eq!(config::refuse_unknown(config::settings().map(|(name, _)| name)), Ok(()));
}

#[test]
fn each_setting_of_env_example_is_read_and_has_the_limits_that_its_comment_names() {
    let mut with_limits = 0;
    for (name, default) in config::settings() {
        let line = refusal(&[(name, "nonsense")]);
        let mut paragraphs = include_str!("../../../.env.example").split("\n\n");
        let comment = paragraphs.find_map(|paragraph| paragraph.strip_suffix(&format!("#{name}={default}")));
        let comment = comment.expect("a comment stands before it").replace("\n# ", " ");
        assert!(comment.len() > 40, "{name} is explained: '{comment}'");
        if let Some((_, limits)) = line.split_once(" from ") {
            let limits = limits.split(", or ").next().expect("a text has a first part");
            assert!(comment.contains(&format!(" {limits}")), "{name} allows {limits}: '{comment}'");
            with_limits += 1;
        }
    }
    assert!(with_limits > 10, "the limits were found");
}
