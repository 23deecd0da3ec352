//! Every setting, read once when the program starts: from `.env` and from the environment, which wins. Nothing else in
//! the crate reads the environment. `.env.example` has the name, the default and the meaning of each setting, and
//! [`Config::read`] has its limits.

mod bad;
mod cors;
mod database;
mod environment;
mod settings;

use std::io::{self, IsTerminal};
use std::net::SocketAddr;
use std::thread;
use std::time::Duration;

pub use bad::BadSetting;
pub use connector::{SECRET_PREFIX, Secrets};
pub use cors::CorsOrigins;
pub use database::DatabaseUrl;
pub use environment::refuse_unknown;
pub use settings::settings;

use settings::{Variables, address, allowing, duration, duration_from, log_filter, number, switch, word_or};

const DATABASE_URLS: &str = "sqlite://<path of a file> or postgres://<user>:<password>@<host>:<port>/<database>, with '@', '/', '%' \
    and blanks in a password percent-encoded, and several servers as @db1,db2/ and not as host=";

const ORIGINS: &str = "*, or origins such as https://shop.example separated by commas, or nothing for none";

/// All settings, parsed and checked.
#[derive(Clone, Debug)]
pub struct Config {
    /// `DATABASE_URL`: where the orders are kept.
    pub database: DatabaseUrl,
    /// `ORDERS_BIND`: the address of the API; port 0 takes any free port.
    pub bind: SocketAddr,
    /// `ORDERS_METRICS_BIND`: the address of `/metrics`; `None` switches it off.
    pub metrics_bind: Option<SocketAddr>,
    /// `ORDERS_DRAIN`: how long a stop waits for requests in flight.
    pub drain: Duration,
    /// `ORDERS_POOL_SIZE`: database connections of this process.
    pub pool_size: u32,
    /// `ORDERS_POOL_TIMEOUT`: how long a request waits for a connection before it gets a 503.
    pub pool_timeout: Duration,
    /// `ORDERS_WAIT_LIMIT`: how long a rival of a running command waits before it gets a 202.
    pub wait_limit: Duration,
    /// `ORDERS_REPLAY_WINDOW`: how long a recorded answer is replayed, from the moment the operation became final.
    pub replay_window: Duration,
    /// `ORDERS_KEY_MEMORY`: how long a key is remembered, from the same moment.
    pub key_memory: Duration,
    /// `ORDERS_CLEANER_INTERVAL`: how long the cleaner waits between two sweeps; `None` switches it off.
    pub cleaner_interval: Option<Duration>,
    /// `ORDERS_MAX_BODY`: the largest request body in bytes.
    pub max_body: usize,
    /// `ORDERS_BODY_TIMEOUT`: how long a whole request body may take to arrive.
    pub body_timeout: Duration,
    /// `ORDERS_RATE_LIMIT`: requests a second that each client may make to this process; 0 is no limit.
    pub rate_limit: u32,
    /// `ORDERS_DAILY_QUOTA`: mebibytes a day that each client, shop and ERP may write through this process; 0 is no limit.
    pub daily_quota: u32,
    /// `ORDERS_CORS_ORIGINS`: the web pages that may call the API from a browser.
    pub cors_origins: CorsOrigins,
    /// `ORDERS_RELAY`: whether this process brings orders to the ERP while it serves.
    pub relay: bool,
    /// `ORDERS_RELAY_INTERVAL`: how often the relay polls for due messages.
    pub relay_interval: Duration,
    /// `ORDERS_SHOP_INTERVAL`: how often a shop is asked for the orders of lost webhooks.
    pub shop_interval: Duration,
    /// `ORDERS_RELAY_PARALLEL`: messages on their way to one ERP at a time.
    pub relay_parallel: u32,
    /// `ORDERS_LEASE`: how long a relay holds a message; longer than the time-out.
    pub lease: Duration,
    /// `ORDERS_ERP_TIMEOUT`: the most time of one request to an ERP.
    pub erp_timeout: Duration,
    /// `ORDERS_ERP_SETTLE`: how long "not found" proves nothing after a lost answer.
    pub erp_settle: Duration,
    /// `ORDERS_ERP_ALLOW_PRIVATE`: whether an ERP may be in a private network.
    pub erp_allow_private: bool,
    /// `ORDERS_RETRY_BASE`, `_CAP`, `_ATTEMPTS`, `_BUDGET`: how often and how long the relay tries.
    pub retry: RetryPolicy,
    /// `ORDERS_DEMO`: whether a first start on an empty database makes the demo tenant.
    pub demo: bool,
    /// `RUST_LOG`: what is logged, in the syntax of `env_logger`.
    pub log_filter: String,
    /// `ORDERS_LOG`: how a line of the log looks.
    pub log_format: LogFormat,
    /// The variables `ORDERS_SECRET_*`. [`Config::read`] leaves them empty, [`Config::from_env`] fills them.
    pub secrets: Secrets,
}

impl Config {
    /// Reads all settings through `lookup`, which gives the text of a variable, or `None` where it is not set. Blanks
    /// round a text are no part of it.
    ///
    /// # Errors
    /// The first setting that is not allowed.
    pub fn read(lookup: impl Fn(&str) -> Option<String>) -> Result<Config, BadSetting> {
        let from = Variables(&lookup);
        let database = from.read("DATABASE_URL", allowing(DATABASE_URLS, DatabaseUrl::parse))?;
        let demo = from.read("ORDERS_DEMO", word_or("auto", switch()))?;
        let pool_size = from.read("ORDERS_POOL_SIZE", word_or("auto", number(1..=256)))?;
        let replay_window = from.read("ORDERS_REPLAY_WINDOW", duration("1m", "3650d"))?;
        let shortest_memory = ("ORDERS_REPLAY_WINDOW", replay_window);
        let erp_timeout = from.read("ORDERS_ERP_TIMEOUT", duration("100ms", "10m"))?;
        let shortest_lease = ("1.25 times ORDERS_ERP_TIMEOUT", erp_timeout * 5 / 4);
        Ok(Config {
            demo: demo.unwrap_or_else(|| demo_by_itself(&database, io::stdout().is_terminal())),
            database,
            bind: from.read("ORDERS_BIND", address())?,
            metrics_bind: from.read("ORDERS_METRICS_BIND", word_or("", address()))?,
            drain: from.read("ORDERS_DRAIN", duration("0s", "10m"))?,
            pool_size: pool_size.unwrap_or_else(automatic_pool_size),
            pool_timeout: from.read("ORDERS_POOL_TIMEOUT", duration("10ms", "60s"))?,
            wait_limit: from.read("ORDERS_WAIT_LIMIT", duration("0s", "60s"))?,
            replay_window,
            key_memory: from.read("ORDERS_KEY_MEMORY", duration_from(shortest_memory, "36500d"))?,
            cleaner_interval: from.read("ORDERS_CLEANER_INTERVAL", word_or("off", duration("100ms", "24h")))?,
            max_body: from.read("ORDERS_MAX_BODY", number(1024..=16 * 1024 * 1024))?,
            body_timeout: from.read("ORDERS_BODY_TIMEOUT", duration("100ms", "5m"))?,
            rate_limit: from.read("ORDERS_RATE_LIMIT", number(0..=100_000))?,
            daily_quota: from.read("ORDERS_DAILY_QUOTA", number(0..=1_000_000))?,
            cors_origins: from.read("ORDERS_CORS_ORIGINS", allowing(ORIGINS, CorsOrigins::parse))?,
            relay: from.read("ORDERS_RELAY", switch())?,
            relay_interval: from.read("ORDERS_RELAY_INTERVAL", duration("10ms", "1m"))?,
            shop_interval: from.read("ORDERS_SHOP_INTERVAL", duration("5s", "5m"))?,
            relay_parallel: from.read("ORDERS_RELAY_PARALLEL", number(1..=64))?,
            lease: from.read("ORDERS_LEASE", duration_from(shortest_lease, "1h"))?,
            erp_timeout,
            erp_settle: from.read("ORDERS_ERP_SETTLE", duration("0s", "1d"))?,
            erp_allow_private: from.read("ORDERS_ERP_ALLOW_PRIVATE", switch())?,
            retry: retry(&from)?,
            log_filter: from.read("RUST_LOG", log_filter())?,
            log_format: from.read("ORDERS_LOG", allowing("text or json", LogFormat::from_text))?,
            secrets: Secrets::default(),
        })
    }

    /// The settings of a service that nobody configured.
    #[must_use]
    pub fn defaults() -> Config {
        Config::read(|_| None).expect("every default is allowed")
    }

    /// Reads all settings from the file `.env` of the working directory or the nearest one above it, if there is one, and
    /// from the environment, which wins. The environment itself is left as it is.
    ///
    /// # Errors
    /// A `.env` that cannot be read, a variable that begins with `ORDERS_` and is not known, or a setting that is not
    /// allowed.
    pub fn from_env() -> Result<Config, BadSetting> {
        let variables = environment::variables()?;
        refuse_unknown(variables.keys().map(String::as_str))?;
        let secrets = variables.clone().into_iter().collect();
        let config = Config::read(|name| variables.get(name).cloned())?;
        // As with `?host=a,b`, the service would not choose among those servers itself.
        if let Some(hosts) =
            variables.get("PGHOST").filter(|hosts| hosts.contains(',') && config.database.names_no_host())
        {
            let allowed = "one server; name several in DATABASE_URL, as postgres://shop@db1,db2/orders".to_owned();
            return Err(BadSetting::Value { name: "PGHOST", shown: hosts.escape_debug().to_string(), allowed });
        }
        let database = config.database.clone().with_options(variables.get("PGOPTIONS"));
        Ok(Config { database, secrets, ..config })
    }
}

crate::token_enum! {
    /// How a line of the log looks.
    pub enum LogFormat {
        /// Text for people.
        Text = "text",
        /// A JSON object for machines.
        Json = "json",
    }
}

/// The four settings of the retry policy.
fn retry(from: &Variables<'_>) -> Result<RetryPolicy, BadSetting> {
    let base = from.read("ORDERS_RETRY_BASE", duration("1ms", "1h"))?;
    Ok(RetryPolicy {
        base,
        cap: from.read("ORDERS_RETRY_CAP", duration_from(("ORDERS_RETRY_BASE", base), "1d"))?,
        attempts: from.read("ORDERS_RETRY_ATTEMPTS", number(1..=1000))?,
        budget: from.read("ORDERS_RETRY_BUDGET", duration("1s", "30d"))?,
    })
}

/// How often and how long it is tried to deliver a message.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct RetryPolicy {
    /// The pause that the first failure may reach.
    pub base: Duration,
    /// The longest pause.
    pub cap: Duration,
    /// The most attempts of a message that count.
    pub attempts: u32,
    /// The most time from the first failure of a message.
    pub budget: Duration,
}

/// Two connections for each core and one more, as the wiki of PostgreSQL advises for a database server; this process is taken to be as
/// large as its share of that. Ten are needed everywhere, because some wait for the disk or for a lock. Many processes on large machines
/// must not take all that PostgreSQL allows.
fn automatic_pool_size() -> u32 {
    u32::try_from(2 * cores() + 1).unwrap_or(u32::MAX).clamp(10, 32)
}

/// Whether a first start shows API keys without being asked to: only to somebody who tries the service out and sees them. The output
/// of a server goes into a log.
fn demo_by_itself(database: &DatabaseUrl, is_terminal: bool) -> bool {
    is_terminal && matches!(database, DatabaseUrl::Sqlite(_))
}

/// The processors that this process may use.
#[must_use]
pub fn cores() -> usize {
    thread::available_parallelism().map_or(1, usize::from)
}

#[cfg(test)]
mod tests {
    use super::{DatabaseUrl, demo_by_itself};

    #[test]
    fn only_who_sees_the_keys_gets_a_demo_unasked() {
        let [sqlite, postgres] =
            ["sqlite://orders.db", "postgres://db/orders"].map(|url| DatabaseUrl::parse(url).unwrap());
        assert!(demo_by_itself(&sqlite, true));
        assert!(!demo_by_itself(&sqlite, false) && !demo_by_itself(&postgres, true));
    }
}
