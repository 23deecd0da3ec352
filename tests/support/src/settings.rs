//! Settings that keep tests independent of each other and of the machine.

use std::collections::BTreeMap;

use order_service::config::{Config, Secrets};

/// No fixed port, demo tenant or background work, and no 503 merely because the machine is busy.
pub const QUIET: [(&str, &str); 6] = [
    ("ORDERS_METRICS_BIND", ""),
    ("ORDERS_DEMO", "off"),
    ("ORDERS_CLEANER_INTERVAL", "off"),
    ("ORDERS_RELAY", "off"),
    ("ORDERS_POOL_TIMEOUT", "15s"),
    ("ORDERS_READY_TIMEOUT", "60s"),
];

/// The configuration for a service on this database and a free port. `settings` override it, and
/// may include connection secrets. Whatever gets a configuration also needs the connectors, so they
/// are registered here.
pub fn config(database_url: &str, settings: &[(&str, &str)]) -> Config {
    crate::connectors::register();

    let database_url = &*patient(database_url);
    let mut map = BTreeMap::from([
        ("DATABASE_URL", database_url),
        ("ORDERS_BIND", "127.0.0.1:0"),
        ("ORDERS_POOL_SIZE", "4"),
    ]);
    map.extend(QUIET);
    map.extend(settings.iter().copied());
    let read = Config::read(|name| map.get(name).map(|value| (*value).to_owned()))
        .unwrap_or_else(|error| panic!("the settings of the test are good: {error}"));
    let secrets = map
        .into_iter()
        .map(|(name, value)| (name.to_owned(), value.to_owned()));
    Config {
        secrets: secrets.collect::<Secrets>(),
        ..read
    }
}

/// Extends the connect timeout, which a busy machine can exceed.
fn patient(database_url: &str) -> String {
    let is_plain = database_url.starts_with("postgres://") && !database_url.contains('?');
    format!(
        "{database_url}{}",
        if is_plain { "?connect_timeout=25" } else { "" }
    )
}
