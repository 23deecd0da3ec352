//! Settings, read once at start-up from `.env` and the environment. No other module reads either.
//!
//! Each field of [`Config`] declares one setting: its variable, default, parser and help text.
//! `.env.example` is generated from these declarations by `make settings`.

mod cors;
mod database;
mod environment;
mod error;
mod example;
mod otel;
mod parse;

use std::collections::BTreeMap;
use std::error::Error as _;
use std::io::{self, IsTerminal};
use std::net::SocketAddr;
use std::thread;
use std::time::Duration;

use clap::error::ContextKind;
use clap::{Arg, ArgAction, Args, Command, FromArgMatches};
use connector::http::{Client, Proxy};

pub use connector::{SECRET_PREFIX, Secrets};
pub use cors::CorsOrigins;
pub use database::DatabaseUrl;
pub use environment::log_format;
pub(crate) use environment::reject_unknown;
pub use error::ConfigError;
pub use example::env_example;
pub use parse::{is_safe_for_secrets, parse_duration};

use parse::{address, boolean, duration, integer, keyword_or};

/// `None` stands for a keyword such as `off`. The alias hides the `Option` from clap, which would
/// take it to mean "not set" and expect the parser to return the inner type.
type OrKeyword<T> = Option<T>;

/// All settings, parsed and validated.
// A `help_heading` starts a new section of `.env.example`.
#[derive(Clone, Debug, Args)]
#[expect(
    clippy::struct_excessive_bools,
    reason = "they are independent settings"
)]
pub struct Config {
    /// The database URL. SQLite is fine for evaluation and for a single process. Use PostgreSQL in
    /// production. For an absolute SQLite path, use three slashes:
    /// `sqlite:///var/lib/orders/orders.db`. The directory is created automatically only for the
    /// default path.
    #[arg(help_heading = "Database")]
    #[arg(env = "DATABASE_URL", default_value = database::DEFAULT_URL, value_parser = parse::database_url)]
    pub database: DatabaseUrl,

    /// The number of database connections for serving requests. On PostgreSQL, each process opens
    /// five more for background work and the watchdog. `auto` means two per core plus one (at least
    /// 10 and at most 32), which suits a single process. If you run several processes, aim for a
    /// total of about two connections per core on the database server, and stay below its
    /// `max_connections`.
    #[arg(env = "ORDERS_POOL_SIZE", default_value = "auto", value_parser = parse::pool_size)]
    pub pool_size: u32,

    /// How long a request waits for a database connection before failing with 503 and
    /// `Retry-After`. This timeout also applies to background work.
    #[arg(env = "ORDERS_POOL_TIMEOUT", default_value = "5s", value_parser = duration("10ms", "60s"))]
    pub pool_timeout: Duration,

    /// How long `serve`, `relay` and `migrate` wait at startup for PostgreSQL to accept a
    /// connection.
    #[arg(env = "ORDERS_DATABASE_WAIT", default_value = "30s", value_parser = duration("0s", "1h"))]
    pub database_wait: Duration,

    /// Whether `serve` and `relay` apply pending migrations at startup. If off, they refuse to
    /// start until you run `order-service migrate`.
    #[arg(env = "ORDERS_MIGRATE", default_value = "on", value_parser = boolean, action = ArgAction::Set)]
    pub migrate: bool,

    /// How long `/readyz` waits for the database before returning 503. It never waits longer than
    /// `ORDERS_POOL_TIMEOUT`. Keep this below your readiness probe's timeout.
    #[arg(env = "ORDERS_READY_TIMEOUT", default_value = "800ms", value_parser = duration("10ms", "60s"))]
    pub ready_timeout: Duration,

    /// The address that the API listens on. The service speaks plain HTTP, so run it behind a
    /// reverse proxy that terminates TLS. Port 0 picks a free port.
    #[arg(help_heading = "HTTP")]
    #[arg(env = "ORDERS_BIND", default_value = "127.0.0.1:8080", value_parser = address)]
    pub bind: SocketAddr,

    /// The address that serves `/metrics` (Prometheus), `/healthz` and `/readyz`. It's separate
    /// from the API so that you don't expose metrics by accident. Leave it empty to disable it.
    #[arg(env = "ORDERS_METRICS_BIND", default_value = "127.0.0.1:9464", value_parser = keyword_or("", address))]
    pub metrics_bind: OrKeyword<SocketAddr>,

    /// How long an idle HTTP connection stays open. Set this higher than your load balancer's idle
    /// timeout (often 60s), or it may send requests on connections that are closing.
    #[arg(env = "ORDERS_KEEP_ALIVE", default_value = "75s", value_parser = duration("1s", "2h"))]
    pub keep_alive: Duration,

    /// The maximum size of a request body, in bytes. Larger requests fail with 413. Your reverse
    /// proxy has its own limit.
    #[arg(env = "ORDERS_MAX_BODY", default_value = "1048576", value_parser = integer(1024_usize, 16 << 20))]
    pub max_body: usize,

    /// How long a client has to send the whole request body. Slower requests fail with 408.
    #[arg(env = "ORDERS_BODY_TIMEOUT", default_value = "10s", value_parser = duration("100ms", "5m"))]
    pub body_timeout: Duration,

    /// The maximum requests per second for each client, per process. 0 means no limit. Excess
    /// requests fail with 429 and `Retry-After`, without using up their idempotency key.
    #[arg(env = "ORDERS_RATE_LIMIT", default_value = "0", value_parser = integer(0_u32, 100_000))]
    pub rate_limit: u32,

    /// Origins that may call the API from a browser (CORS).
    #[arg(env = "ORDERS_CORS_ORIGINS", default_value = "*", value_parser = parse::cors_origins)]
    pub cors_origins: CorsOrigins,

    /// How long a graceful shutdown waits for in-flight requests and delivery attempts to finish.
    #[arg(env = "ORDERS_DRAIN", default_value = "30s", value_parser = duration("0s", "10m"))]
    pub drain: Duration,

    /// How long a request waits for a concurrent request with the same idempotency key. A client
    /// can ask for a shorter wait with `Prefer: wait=N`.
    #[arg(help_heading = "Idempotency")]
    #[arg(env = "ORDERS_WAIT_LIMIT", default_value = "5s", value_parser = duration("0s", "60s"))]
    pub wait_limit: Duration,

    /// The response TTL: how long a stored response is replayed after its operation becomes final.
    /// It must be longer than the period over which clients retry. Clients see the expiry time in
    /// `Idempotency-Expires`.
    #[arg(env = "ORDERS_RESPONSE_TTL", default_value = "7d", value_parser = duration("1m", "3650d"))]
    pub response_ttl: Duration,

    /// The key retention: how long an idempotency key stays reserved after its operation becomes
    /// final. It must be at least `ORDERS_RESPONSE_TTL`. Once the response has expired, a request
    /// with a reserved key fails with 409.
    #[arg(env = "ORDERS_KEY_RETENTION", default_value = "400d", value_parser = duration("1m", "36500d"))]
    pub key_retention: Duration,

    /// How often expired responses and keys are deleted. They expire on time regardless of this
    /// setting. To clean up manually, run `order-service retention run`.
    #[arg(env = "ORDERS_CLEANER_INTERVAL", default_value = "1m")]
    #[arg(value_parser = keyword_or("off", duration("100ms", "24h")))]
    pub cleaner_interval: OrKeyword<Duration>,

    /// Whether `serve` also delivers outbox messages and processes the inbox. `order-service relay`
    /// runs only that background work. Any number of `serve` and `relay` processes can share a
    /// database.
    #[arg(help_heading = "ERP")]
    #[arg(env = "ORDERS_RELAY", default_value = "on", value_parser = boolean, action = ArgAction::Set)]
    pub relay: bool,

    /// How often an idle relay polls for due messages. A command in the same process wakes it early.
    #[arg(env = "ORDERS_RELAY_INTERVAL", default_value = "500ms", value_parser = duration("10ms", "1m"))]
    pub relay_interval: Duration,

    /// How often to poll a shop that has an API key. This limits how long an order is delayed if
    /// its webhook is lost. Each poll makes about four requests to the shop.
    #[arg(env = "ORDERS_SHOP_INTERVAL", default_value = "5m", value_parser = duration("5s", "5m"))]
    pub shop_interval: Duration,

    /// The interval between runs of a shop's stock and price sync. Each run makes one request to
    /// the shop per 100 products, plus two per 50 changes.
    #[arg(env = "ORDERS_STOCK_INTERVAL", default_value = "2m", value_parser = duration("1s", "15m"))]
    pub stock_interval: Duration,

    /// The maximum number of messages in flight to one ERP or mail server, across all relays. A
    /// webhook ERP's lookups use the slots that its messages leave free.
    #[arg(env = "ORDERS_RELAY_PARALLEL", default_value = "4", value_parser = integer(1_u32, 64))]
    pub relay_parallel: u32,

    /// The timeout for one request to an ERP, or for sending one email. Set it higher than the
    /// ERP's slowest request to keep unknown outcomes rare.
    #[arg(env = "ORDERS_ERP_TIMEOUT", default_value = "40s", value_parser = duration("100ms", "10m"))]
    pub erp_timeout: Duration,

    /// How long a relay holds a message before another relay can take it over. It must be at least
    /// 1.25 times `ORDERS_ERP_TIMEOUT`. The difference between the two is the time available for a
    /// lookup before sending.
    #[arg(env = "ORDERS_LEASE", default_value = "60s", value_parser = duration("125ms", "1h"))]
    pub lease: Duration,

    /// The settle window: how long an ERP or shop might still be processing a request whose
    /// response was lost. It starts with the first lookup that gets an answer. Until it ends, the
    /// service doesn't trust "not found", unless the ERP rejects duplicates itself. A window that's
    /// too short can cause a duplicate order, whereas one that's too long only causes a delay. Use
    /// the duration of the ERP's slowest request plus a margin.
    #[arg(env = "ORDERS_ERP_SETTLE", default_value = "120s", value_parser = duration("0s", "1d"))]
    pub erp_settle: Duration,

    /// Whether all connections of all tenants can use private or loopback addresses and unencrypted
    /// protocols. Prefer `--allow-private`, which allows this for a single connection.
    #[arg(env = "ORDERS_ERP_ALLOW_PRIVATE", default_value = "off", value_parser = boolean, action = ArgAction::Set)]
    pub erp_allow_private: bool,

    /// The settings `ORDERS_RETRY_*`.
    #[command(flatten)]
    pub retry: RetryPolicy,

    /// How long an issue or outage must last before the recipients added with `order-service
    /// notify` are notified.
    #[arg(help_heading = "Notifications")]
    #[arg(env = "ORDERS_NOTIFY_DELAY", default_value = "5m", value_parser = duration("0s", "1d"))]
    pub notify_delay: Duration,

    /// The minimum time between notifications to the same recipient. Anything that happens in
    /// between is combined into the next notification.
    #[arg(env = "ORDERS_NOTIFY_INTERVAL", default_value = "15m", value_parser = duration("1s", "1d"))]
    pub notify_interval: Duration,

    /// The issuer URL of your OpenID Connect provider, exactly as the provider reports it, such as
    /// `https://accounts.google.com`. Put the client secret in `ORDERS_SECRET_OIDC`, and grant
    /// access with `order-service person add`. See
    /// `order-service docs guides/single-sign-on.md`.
    #[arg(help_heading = "Sign-in at the desk")]
    #[arg(env = "ORDERS_OIDC_ISSUER", default_value = "", value_parser = keyword_or("", parse::issuer))]
    pub oidc_issuer: OrKeyword<String>,

    /// The desk's client ID at the OpenID Connect provider.
    #[arg(env = "ORDERS_OIDC_CLIENT_ID", default_value = "")]
    pub oidc_client_id: String,

    /// Whether operators can sign in to the desk with an API key. Turning this off ends existing
    /// API key sessions but doesn't affect the API.
    #[arg(env = "ORDERS_KEY_SIGN_IN", default_value = "on", value_parser = boolean, action = ArgAction::Set)]
    pub key_sign_in: bool,

    /// Whether to create a `demo` tenant and print its API keys when the service first starts on an
    /// empty database. `auto` does this only when using SQLite in a terminal.
    #[arg(help_heading = "First start")]
    #[arg(env = "ORDERS_DEMO", default_value = "auto", value_parser = keyword_or("auto", boolean))]
    pub demo: OrKeyword<bool>,

    /// The log filter, in `env_logger` syntax. Each request is logged at the `info` level with the
    /// target `order_service::access`.
    #[arg(help_heading = "Logging")]
    #[arg(env = "RUST_LOG", default_value = "info,actix_server=warn", value_parser = parse::log_filter)]
    pub log_filter: String,

    /// The log format. With `json`, each line is an object containing `time`, `level`, `target`,
    /// `message` and the record's own fields, such as `trace_id`, `tenant` and `status`.
    #[arg(env = "ORDERS_LOG", default_value = "text", value_parser = parse::log_format)]
    pub log_format: LogFormat,

    /// Whether `DATABASE_URL` is set at all.
    #[arg(skip)]
    pub is_database_set: bool,

    /// Whether traces are exported, according to the variables `OTEL_*`.
    #[arg(skip)]
    pub tracing: bool,

    /// The outbound proxy, according to `HTTPS_PROXY` and `NO_PROXY`.
    #[arg(skip)]
    pub proxy: Option<Proxy>,

    /// The variables `ORDERS_SECRET_*`. Filled by [`Config::from_env`], not by [`Config::read`].
    #[arg(skip)]
    pub secrets: Secrets,

    /// Problems that do not prevent the start. They are logged once the logger is installed.
    #[arg(skip)]
    pub warnings: Vec<String>,
}

/// How often and for how long the delivery of a message is retried.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Args)]
pub struct RetryPolicy {
    /// The backoff after the first failure. It doubles with each subsequent failure. The actual
    /// delay is a random time between zero and the backoff (full jitter).
    #[arg(env = "ORDERS_RETRY_BASE", default_value = "1s", value_parser = duration("1ms", "1h"))]
    pub base: Duration,

    /// The maximum backoff. It must be at least `ORDERS_RETRY_BASE`. It also limits how long a
    /// misconfigured connection is paused, and caps an ERP's `Retry-After`.
    #[arg(env = "ORDERS_RETRY_CAP", default_value = "15m", value_parser = duration("1ms", "1d"))]
    pub cap: Duration,

    /// The number of attempts after which a message becomes a dead letter and its operation becomes
    /// `unresolved`. Attempts don't count while the connection is misconfigured or down.
    #[arg(env = "ORDERS_RETRY_ATTEMPTS", default_value = "20", value_parser = integer(1_u32, 1000))]
    pub attempts: u32,

    /// How long to keep retrying a message after its first failure before it becomes a dead letter.
    #[arg(env = "ORDERS_RETRY_BUDGET", default_value = "72h", value_parser = duration("1s", "30d"))]
    pub budget: Duration,
}

/// The format of log lines.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum LogFormat {
    /// The message, followed by `name=value` pairs.
    Text,
    /// One JSON object per line.
    Json,
}

impl Config {
    /// Reads `.env` (in the working directory or its nearest ancestor that has one) and the
    /// environment, which takes precedence. Call it before any thread starts, because it adds
    /// the variables that libraries read, such as `SSL_CERT_FILE` and `OTEL_*`, from `.env` to the
    /// process environment.
    ///
    /// # Errors
    /// An unreadable `.env`, an unknown variable with the prefix `ORDERS_`, or an invalid value.
    pub fn from_env() -> Result<Config, ConfigError> {
        Config::from_variables(environment::variables()?)
    }

    /// Like [`Config::from_env`], for a command that contacts no other system. A host may give
    /// every program a kind of proxy that the service can't use.
    pub fn from_env_without_proxy() -> Result<Config, ConfigError> {
        let mut variables = environment::variables()?;
        variables.retain(|name, _| !environment::PROXY.contains(&name.as_str()));
        Config::from_variables(variables)
    }

    /// Fails if `DATABASE_URL` isn't set and its default doesn't exist, as in the wrong directory.
    pub fn require_database(&self) -> Result<(), ConfigError> {
        match &self.database {
            DatabaseUrl::Sqlite(path) if !self.is_database_set && !path.exists() => {
                let path = std::path::absolute(path).unwrap_or_else(|_| path.clone());
                Err(ConfigError::NoDatabase(path))
            }
            _ => Ok(()),
        }
    }

    fn from_variables(variables: BTreeMap<String, String>) -> Result<Config, ConfigError> {
        reject_unknown(variables.keys().map(String::as_str))?;
        let mut config = Config::read(|name| variables.get(name).cloned())?;
        // libpq would choose among these hosts, bypassing the service's own failover checks.
        if let Some(hosts) = variables.get("PGHOST").filter(|hosts| hosts.contains(','))
            && config.database.has_no_host()
        {
            let expected =
                "one host; list several in DATABASE_URL, as in postgres://shop@db1,db2/orders";
            return Err(ConfigError::invalid("PGHOST", hosts, expected));
        }
        environment::export_for_libraries(&variables)?;
        if let Err(error) = otel::export(&variables) {
            config.disable_tracing(&error);
        }
        config
            .warnings
            .extend(environment::trust_certificates(&variables));
        let database = config.database.with_options(variables.get("PGOPTIONS"));
        Ok(Config {
            database,
            secrets: variables.into_iter().collect(),
            ..config
        })
    }

    /// Reads the settings from `lookup`, which returns the value of a variable if it is set. The
    /// process environment has no effect. Surrounding whitespace is ignored.
    ///
    /// # Errors
    /// The first invalid value.
    pub fn read(lookup: impl Fn(&str) -> Option<String>) -> Result<Config, ConfigError> {
        // clap's `env` can only read the process environment, so each variable is passed as the
        // option `--NAME=value` instead.
        let arguments = names()
            .filter_map(|name| lookup(&name).map(|value| format!("--{name}={}", value.trim())));
        let command = declarations().no_binary_name(true).mut_args(|setting| {
            let name = name_of(&setting);
            setting.long(name).env(None)
        });
        let matches = command
            .try_get_matches_from(arguments)
            .map_err(|error| invalid_value(&error))?;
        let mut config =
            Config::from_arg_matches(&matches).expect("each parser returns the type of its field");
        config.validate()?;
        config.is_database_set = lookup("DATABASE_URL").is_some();

        let [url, no_proxy] = environment::PROXY.map(|name| lookup(name).unwrap_or_default());
        // The URL may contain a password, and an invalid one can't be taken apart safely.
        config.proxy = Proxy::parse(url.trim(), &no_proxy).map_err(|expected| {
            ConfigError::invalid("HTTPS_PROXY", "***", &expected.to_string())
        })?;

        match otel::is_enabled(&lookup) {
            Ok(is_enabled) => config.tracing = is_enabled,
            Err(error) => config.disable_tracing(&error),
        }
        Ok(config)
    }

    /// A tracing setting must not prevent the start: platforms set `OTEL_*` for every container.
    fn disable_tracing(&mut self, error: &ConfigError) {
        self.tracing = false;
        self.warnings.push(format!("tracing is off: {error}"));
    }

    /// The default of every setting.
    #[must_use]
    pub fn defaults() -> Config {
        Config::read(|_| None).expect("the defaults are valid")
    }

    /// The HTTP client for ERPs, shops and webhooks.
    ///
    /// # Panics
    /// If the system has no root certificates.
    #[must_use]
    pub fn http_client(&self) -> Client {
        Client::new(self.erp_timeout, self.erp_allow_private)
            .with_proxy(self.proxy.clone())
            .redacting(&self.secrets)
    }

    /// Whether a first start creates the demo tenant and prints its API keys.
    #[must_use]
    pub fn demo_enabled(&self) -> bool {
        self.demo
            .unwrap_or_else(|| demo_by_default(&self.database, io::stdout().is_terminal()))
    }

    /// Checks the constraints between settings.
    fn validate(&self) -> Result<(), ConfigError> {
        if self.oidc_issuer.is_some() && self.oidc_client_id.is_empty() {
            let expected = "the desk's client id, because ORDERS_OIDC_ISSUER is set";
            return Err(ConfigError::invalid("ORDERS_OIDC_CLIENT_ID", "", expected));
        }

        let minimums = [
            (
                "ORDERS_KEY_RETENTION",
                self.key_retention,
                "ORDERS_RESPONSE_TTL",
                self.response_ttl,
            ),
            (
                "ORDERS_LEASE",
                self.lease,
                "1.25 times ORDERS_ERP_TIMEOUT",
                self.erp_timeout * 5 / 4,
            ),
            (
                "ORDERS_RETRY_CAP",
                self.retry.cap,
                "ORDERS_RETRY_BASE",
                self.retry.base,
            ),
        ];
        match minimums
            .into_iter()
            .find(|(_, value, _, minimum)| value < minimum)
        {
            Some((name, _, minimum, _)) => Err(ConfigError::TooShort { name, minimum }),
            None => Ok(()),
        }
    }
}

/// The variable names of all settings, in the order of their declaration.
pub(crate) fn names() -> impl Iterator<Item = String> {
    declarations()
        .get_arguments()
        .map(name_of)
        .collect::<Vec<_>>()
        .into_iter()
}

fn declarations() -> Command {
    Config::augment_args(Command::new("settings"))
}

fn name_of(setting: &Arg) -> String {
    setting
        .get_env()
        .expect("every setting names its variable")
        .to_string_lossy()
        .into_owned()
}

/// Rewords clap's error, which spans several lines and would show the database password.
fn invalid_value(error: &clap::Error) -> ConfigError {
    let context = |kind| error.get(kind).map_or_default(ToString::to_string);
    // Formatted as `--NAME <FIELD>`.
    let option = context(ContextKind::InvalidArg);
    let name = option
        .trim_start_matches('-')
        .split(' ')
        .next()
        .unwrap_or_default();
    let expected = error.source().map_or_default(ToString::to_string);
    ConfigError::invalid(name, &context(ContextKind::InvalidValue), &expected)
}

/// API keys are printed unasked only for somebody trying the service out: a server's output ends up
/// in a log.
fn demo_by_default(database: &DatabaseUrl, is_terminal: bool) -> bool {
    is_terminal && matches!(database, DatabaseUrl::Sqlite(_))
}

/// The number of CPU cores available to this process.
#[must_use]
pub fn cores() -> usize {
    thread::available_parallelism().map_or(1, usize::from)
}

#[cfg(test)]
mod tests;
