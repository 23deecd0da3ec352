//! Prometheus metrics. Each app has its own registry, so that several can run in one process. Label
//! values come from closed sets (commands, outcomes, route templates), so clients cannot increase
//! the cardinality.

use std::fmt;
use std::sync::{Mutex, PoisonError};
use std::time::Duration;

use prometheus::core::Collector;
use prometheus::{
    Histogram, HistogramOpts, HistogramVec, IntCounter, IntCounterVec, IntGauge, IntGaugeVec, Opts,
    Registry, TextEncoder,
};

pub mod gauge;

use super::{COMMIT, VERSION};
use gauge::{GAUGES, Sample};

/// Bucket bounds in seconds, from a fast replay (1 ms) to the longest wait a client may request (60
/// s).
const DURATION_BUCKETS: &[f64] = &[
    0.001, 0.0025, 0.005, 0.01, 0.025, 0.05, 0.1, 0.25, 0.5, 1.0, 2.5, 5.0, 10.0, 30.0, 60.0,
];

/// Bucket bounds for the fraction of the response TTL that had elapsed at a replay.
const SHARE_BUCKETS: &[f64] = &[0.001, 0.01, 0.1, 0.25, 0.5, 0.75, 0.9, 1.0];

model::token_enum! {
    /// The outcome of a command, from the client's point of view.
    pub enum CommandOutcome {
        /// Executed successfully.
        Executed = "executed",
        /// The stored response was replayed.
        Replayed = "replayed",
        /// Rejected by a business rule. The rejection is stored.
        Rejected = "rejected",
        /// The key was already used with a different payload.
        Conflict = "conflict",
        /// The first request with the key was still in progress when the wait ended.
        InProgress = "in_progress",
        /// The response TTL has passed.
        Expired = "expired",
        /// An internal or database error. Nothing is stored.
        Error = "error",
    }
}

model::token_enum! {
    /// What a process does. An installation needs each role at least once.
    pub enum Role {
        /// Serves the API and the desk.
        Api = "api",
        /// Delivers messages and processes the inbox.
        Relay = "relay",
    }
}

/// A snapshot of the connection pool.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct PoolConnections {
    /// Idle connections.
    pub idle: u32,
    /// Connections in use.
    pub in_use: u32,
    /// The pool's maximum size.
    pub max: u32,
}

/// The metrics of one app.
pub struct Metrics {
    names: Vec<String>,
    registry: Registry,
    commands: IntCounterVec,
    requests: IntCounterVec,
    durations: HistogramVec,
    cleaned: IntCounterVec,
    sweeps: IntCounterVec,
    pool: IntGaugeVec,
    roles: IntGaugeVec,
    /// A vector without labels, so that it has no value before the first probe.
    writable: IntGaugeVec,
    attempts: IntCounterVec,
    reclaimed: IntCounter,
    lost_leases: IntCounter,
    replay_ages: Histogram,
    /// The gauges that the collector last read from the database.
    gauges: Mutex<Registry>,
    pool_now: Box<dyn Fn() -> PoolConnections + Send + Sync>,
}

impl Metrics {
    /// The `Content-Type` of [`Metrics::render`].
    pub const CONTENT_TYPE: &str = prometheus::TEXT_FORMAT;

    /// Creates the metrics. `pool_now` is called at each scrape.
    ///
    /// # Panics
    /// Never: the names are constants, and the registry is new.
    #[must_use]
    pub fn new(pool_now: impl Fn() -> PoolConnections + Send + Sync + 'static) -> Metrics {
        let commands = counter(
            "orders_commands_total",
            "Commands by name and outcome.",
            &["command", "outcome"],
        );
        let requests = counter(
            "orders_http_requests_total",
            "HTTP requests by method, route template and status; 499 means that the client disconnected first.",
            &["method", "route", "status"],
        );
        let opts = HistogramOpts::new(
            "orders_http_request_duration_seconds",
            "Seconds from request headers to response headers, including any wait for a concurrent request.",
        );
        let durations =
            HistogramVec::new(opts.buckets(DURATION_BUCKETS.to_vec()), &["route"]).expect(VALID);
        let cleaned = counter(
            "orders_cleaner_rows_total",
            "Rows deleted by the cleaner: idempotency keys, stored response bodies and webhook events.",
            &["step"],
        );
        let sweeps = counter(
            "orders_cleaner_sweeps_total",
            "Sweeps of the cleaner: done or failed.",
            &["outcome"],
        );
        let opts = Opts::new(
            "orders_pool_connections",
            "Database connections of this process: idle, in_use, and max, the pool size.",
        );
        let pool = IntGaugeVec::new(opts, &["state"]).expect(VALID);
        let opts = Opts::new(
            "orders_process_roles",
            "1 for each role of this process: api or relay.",
        );
        let roles = IntGaugeVec::new(opts, &["role"]).expect(VALID);
        let writable = database_writable();
        let attempts = counter(
            "orders_erp_attempts_total",
            "Attempts by message kind and outcome.",
            &["kind", "outcome"],
        );
        let reclaimed = IntCounter::new(
            "orders_erp_reclaimed_total",
            "Messages reclaimed after their lease expired.",
        );
        let lost = IntCounter::new(
            "orders_erp_lost_leases_total",
            "Attempts that lost their lease before they were recorded.",
        );
        let reclaimed = reclaimed.expect(VALID);
        let lost_leases = lost.expect(VALID);
        let replay_ages = replay_ages();
        let collectors: [Box<dyn Collector>; 13] = [
            Box::new(build_info()),
            Box::new(commands.clone()),
            Box::new(requests.clone()),
            Box::new(durations.clone()),
            Box::new(replay_ages.clone()),
            Box::new(cleaned.clone()),
            Box::new(sweeps.clone()),
            Box::new(pool.clone()),
            Box::new(roles.clone()),
            Box::new(writable.clone()),
            Box::new(attempts.clone()),
            Box::new(reclaimed.clone()),
            Box::new(lost_leases.clone()),
        ];
        let counted = collectors
            .iter()
            .flat_map(|collector| collector.desc())
            .map(|described| described.fq_name.clone());
        let names = counted
            .chain(GAUGES.iter().map(|gauge| gauge.name.to_owned()))
            .collect();
        let registry = registry_of(collectors.into_iter().chain(process_metrics()));
        Metrics {
            names,
            registry,
            commands,
            requests,
            durations,
            cleaned,
            sweeps,
            pool,
            roles,
            writable,
            attempts,
            reclaimed,
            lost_leases,
            replay_ages,
            gauges: Mutex::default(),
            pool_now: Box::new(pool_now),
        }
    }

    /// Reports that this process has a role.
    pub fn add_role(&self, role: Role) {
        self.roles.with_label_values(&[role.as_str()]).set(1);
    }

    /// Reports whether this process can write to the database.
    pub fn set_writable(&self, is_writable: bool) {
        let no_labels: [&str; 0] = [];
        self.writable
            .with_label_values(&no_labels)
            .set(is_writable.into());
    }

    /// Counts a delivery attempt.
    pub(crate) fn count_attempt(&self, kind: &str, outcome: &str) {
        self.attempts.with_label_values(&[kind, outcome]).inc();
    }

    /// Counts a message that was reclaimed after its lease expired.
    pub(crate) fn count_reclaimed(&self) {
        self.reclaimed.inc();
    }

    /// Counts an attempt that could not be recorded because its lease was lost.
    pub(crate) fn count_lost_lease(&self) {
        self.lost_leases.inc();
    }

    /// Counts a finished command.
    pub(crate) fn count_command(&self, command: &str, outcome: CommandOutcome) {
        self.commands
            .with_label_values(&[command, outcome.as_str()])
            .inc();
    }

    /// Observes a replay. `left` is the remaining part of the response TTL, `window`.
    pub(crate) fn count_replay(&self, left: Duration, window: Duration) {
        self.replay_ages
            .observe(window.saturating_sub(left).div_duration_f64(window));
    }

    /// Replaces the database-wide gauges.
    pub fn set_gauges(&self, samples: &[Sample]) {
        *self.gauges.lock().unwrap_or_else(PoisonError::into_inner) = gauge::registry(samples);
    }

    /// Counts a finished request. `route` is a template, never a path.
    pub(crate) fn count_request(&self, method: &str, route: &str, status: u16, took: Duration) {
        self.requests
            .with_label_values(&[method, route, &status.to_string()])
            .inc();
        self.durations
            .with_label_values(&[route])
            .observe(took.as_secs_f64());
    }

    /// Counts the rows of a cleanup batch. `step` is the kind of row, such as `keys`.
    pub fn count_cleaned(&self, step: &str, rows: usize) {
        self.cleaned.with_label_values(&[step]).inc_by(rows as u64);
    }

    /// Counts a finished or failed sweep of the cleaner.
    pub fn count_sweep(&self, done: bool) {
        self.sweeps
            .with_label_values(&[if done { "done" } else { "failed" }])
            .inc();
    }

    /// The names of the service's own metrics, including those without a value yet.
    #[must_use]
    pub fn names(&self) -> &[String] {
        &self.names
    }

    /// Renders all metrics in the Prometheus text format.
    ///
    /// # Panics
    /// Never: the encoder fails only on empty metric families, which the registry omits.
    #[must_use]
    pub fn render(&self) -> String {
        let now = (self.pool_now)();
        for (state, connections) in [("idle", now.idle), ("in_use", now.in_use), ("max", now.max)] {
            self.pool
                .with_label_values(&[state])
                .set(connections.into());
        }
        let mut families = self.registry.gather();
        families.extend(
            self.gauges
                .lock()
                .unwrap_or_else(PoisonError::into_inner)
                .gather(),
        );
        TextEncoder::new()
            .encode_to_string(&families)
            .expect("every gathered family has a value")
    }
}

impl fmt::Debug for Metrics {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Metrics").finish_non_exhaustive()
    }
}

const VALID: &str = "the name is a valid constant and registered once";

fn replay_ages() -> Histogram {
    let opts = HistogramOpts::new(
        "orders_response_ttl_used_ratio",
        "Fraction of the response TTL that had elapsed at each replay; near 1, the retry was almost too late.",
    );
    Histogram::with_opts(opts.buckets(SHARE_BUCKETS.to_vec())).expect(VALID)
}

fn database_writable() -> IntGaugeVec {
    let opts = Opts::new(
        "orders_database_writable",
        "0 if this process's last test write failed, or if it has found the disk full in the last ten minutes.",
    );
    IntGaugeVec::new(opts, &[]).expect(VALID)
}

fn build_info() -> IntGauge {
    let opts = Opts::new(
        "orders_build_info",
        "Always 1. The labels identify the build.",
    );
    let info = IntGauge::with_opts(
        opts.const_label("version", VERSION)
            .const_label("commit", COMMIT),
    )
    .expect(VALID);
    info.set(1);
    info
}

/// The standard `process_*` metrics, which the library reads from Linux's `/proc`.
fn process_metrics() -> Vec<Box<dyn Collector>> {
    vec![
        #[cfg(target_os = "linux")]
        Box::new(prometheus::process_collector::ProcessCollector::for_self()),
    ]
}

fn registry_of(collectors: impl IntoIterator<Item = Box<dyn Collector>>) -> Registry {
    let registry = Registry::new();
    for collector in collectors {
        registry.register(collector).expect(VALID);
    }
    registry
}

fn counter(name: &str, help: &str, labels: &[&str]) -> IntCounterVec {
    IntCounterVec::new(Opts::new(name, help), labels).expect(VALID)
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;
    use std::sync::atomic::{AtomicU32, Ordering};
    use std::time::Duration;

    use super::{CommandOutcome, Metrics, PoolConnections};

    #[test]
    fn counters_are_rendered_with_help_text() {
        let metrics = Metrics::new(|| PoolConnections {
            idle: 5,
            in_use: 3,
            max: 8,
        });
        metrics.count_command("orders.create", CommandOutcome::Executed);
        metrics.count_command("orders.create", CommandOutcome::Replayed);
        metrics.count_command("orders.create", CommandOutcome::Replayed);
        metrics.count_request("POST", "/v1/orders", 201, Duration::from_millis(3));
        let text = metrics.render();
        for line in [
            r#"orders_commands_total{command="orders.create",outcome="executed"} 1"#,
            r#"orders_commands_total{command="orders.create",outcome="replayed"} 2"#,
            r#"orders_http_requests_total{method="POST",route="/v1/orders",status="201"} 1"#,
            r#"orders_http_request_duration_seconds_bucket{route="/v1/orders",le="0.0025"} 0"#,
            r#"orders_http_request_duration_seconds_bucket{route="/v1/orders",le="0.005"} 1"#,
            r#"orders_pool_connections{state="idle"} 5"#,
            r#"orders_pool_connections{state="in_use"} 3"#,
            r#"orders_pool_connections{state="max"} 8"#,
        ] {
            assert!(
                text.lines().any(|found| found == line),
                "{line}\nis not in\n{text}"
            );
        }

        let help = text
            .lines()
            .find(|line| line.starts_with("# HELP orders_commands_total "));
        insta::assert_snapshot!(help.expect(&text), @"# HELP orders_commands_total Commands by name and outcome.");
    }

    #[test]
    fn the_pool_is_sampled_at_each_scrape() {
        let in_use = Arc::new(AtomicU32::new(1));
        let shared = Arc::clone(&in_use);
        let now = move || PoolConnections {
            in_use: shared.load(Ordering::Relaxed),
            ..PoolConnections::default()
        };
        let metrics = Metrics::new(now);
        assert!(
            metrics
                .render()
                .contains(r#"orders_pool_connections{state="in_use"} 1"#)
        );
        in_use.store(2, Ordering::Relaxed);
        assert!(
            metrics
                .render()
                .contains(r#"orders_pool_connections{state="in_use"} 2"#)
        );
    }

    #[test]
    fn two_apps_have_separate_registries() {
        let one = Metrics::new(PoolConnections::default);
        let two = Metrics::new(PoolConnections::default);
        one.count_command("stock.put", CommandOutcome::Error);
        assert!(one.render().contains("stock.put"));
        assert!(!two.render().contains("stock.put"));
    }
}
