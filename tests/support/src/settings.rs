//! The settings of the tests' services: what keeps tests independent of each other and of the machine.

use std::collections::BTreeMap;

use order_service::config::{Config, Secrets};

/// No fixed port, no demo tenant among the rows, and nothing that moves by itself: no cleaner, no relay. And no 503 only because
/// the machine is busy.
pub const QUIET: [(&str, &str); 5] = [
    ("ORDERS_METRICS_BIND", ""),
    ("ORDERS_DEMO", "off"),
    ("ORDERS_CLEANER_INTERVAL", "off"),
    ("ORDERS_RELAY", "off"),
    ("ORDERS_POOL_TIMEOUT", "15s"),
];

/// The configuration of a service on this database, on a port that the system gives; `settings` come on top, and with them the
/// secrets of connections.
pub fn config(database_url: &str, settings: &[(&str, &str)]) -> Config {
    let database_url = &*patient(database_url);
    let mut map =
        BTreeMap::from([("DATABASE_URL", database_url), ("ORDERS_BIND", "127.0.0.1:0"), ("ORDERS_POOL_SIZE", "4")]);
    map.extend(QUIET);
    map.extend(settings.iter().copied());
    let read = Config::read(|name| map.get(name).map(|value| (*value).to_owned()))
        .unwrap_or_else(|error| panic!("the settings of the test are good: {error}"));
    let secrets = map.into_iter().map(|(name, value)| (name.to_owned(), value.to_owned()));
    Config { secrets: secrets.collect::<Secrets>(), ..read }
}

/// The URL of a database with more time to connect: on a busy machine a sign-in takes longer than the service's five seconds.
fn patient(database_url: &str) -> String {
    let is_plain = database_url.starts_with("postgres://") && !database_url.contains('?');
    format!("{database_url}{}", if is_plain { "?connect_timeout=25" } else { "" })
}
