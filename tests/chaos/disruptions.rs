//! Faults of processes, the database, the disk, DNS and clocks, injected while the workload runs.

use std::fs;
use std::thread;
use std::time::{Duration, Instant};

use chrono::{DateTime, Utc};
use diesel::connection::SimpleConnection;
use diesel::{Connection, PgConnection};
use fastrand::Rng;

use crate::environment::{DATABASE, Environment, Service};
use crate::http;
use crate::progress::{Progress, pause, poll_until};
use support::proxy::Mode;

/// A disruption that causes no failures ends after this time.
const LONGEST: Duration = Duration::from_secs(3);
/// The timeout for something that is certain to happen.
const LIMIT: Duration = Duration::from_secs(20);

/// How soon the proxy is told to break another COMMIT.
const ARMING_INTERVAL: Duration = Duration::from_millis(5);

/// In seconds.
const HOUR: i64 = 3600;

/// A kind of disruption.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Disruption {
    /// A serving process is killed with -9 and started again.
    KillService,
    /// It is stopped with SIGTERM, must end with success, and is started again.
    StopService,
    /// It is frozen for longer than nginx's timeout.
    FreezeService,
    /// The relay is killed with -9 and started again.
    KillRelay,
    /// The ERPs of both tenants are killed with -9 and started again.
    KillErp,
    /// Some of the connections to PostgreSQL, any six, are ended by the server.
    EndConnections,
    /// COMMITs, or their responses, are lost until one of them was an API client's.
    BreakCommit,
    /// PostgreSQL is stopped in immediate mode and restarted.
    RestartPostgres,
    /// The primary is killed with -9 and the standby promoted.
    Promote,
    /// The primary freezes permanently, with its connections open, and the standby is promoted.
    PromoteBesideFrozen,
    /// PostgreSQL freezes for a few seconds.
    FreezePostgres,
    /// Existing connections become read-only, as on a demoted primary. New ones can write.
    FailOver,
    /// The ERP's hostname is temporarily unresolvable.
    BreakDns,
    /// The volume is temporarily full.
    FillDisk,
    /// The service is killed, fails to start on a read-only file, and starts once it is writable.
    MakeReadOnly,
    /// Another transaction locks the `orders` table.
    LockOrders,
    /// The clock of one process is an hour ahead, or an hour behind.
    StepClock,
    /// It is a year ahead for a moment, and right again.
    JumpClock,
}

/// Injects a disruption, and returns the time at which its cause was gone. For a killed process
/// that is the beginning of its restart, which counts as recovery.
pub fn disrupt(
    disruption: Disruption,
    env: &mut Environment,
    progress: &Progress,
    rng: &mut Rng,
) -> Instant {
    let one = rng.usize(0..env.services.len());
    match disruption {
        Disruption::KillService => {
            env.services[one].kill();
            wait_for_failures(progress, rng.u64(0..4));
            again(|| env.services[one].start())
        }
        Disruption::StopService => {
            let status = env.services[one].terminate();
            assert!(
                status.success(),
                "a service that is asked to stop ends in order: {status}"
            );
            again(|| env.services[one].start())
        }
        Disruption::FreezeService => {
            env.services[one].signal("-STOP");
            pause(Duration::from_millis(rng.u64(700..1500)));
            env.services[one].signal("-CONT");
            Instant::now()
        }
        Disruption::KillRelay => {
            let relay = env.relay.as_mut().expect("the relay works apart");
            relay.kill();
            again(|| relay.start())
        }
        Disruption::KillErp => {
            env.erp.kill();
            env.editing_erp.kill();
            pause(Duration::from_millis(rng.u64(0..400)));
            again(|| {
                env.erp.start_again();
                env.editing_erp.start_again();
            })
        }
        Disruption::EndConnections => end_connections(env),
        Disruption::BreakCommit => break_commit(env, progress, rng),
        Disruption::RestartPostgres => {
            let server = env.servers.last().expect("a run on PostgreSQL");
            server.crash();
            wait_for_failures(progress, rng.u64(1..8));
            server.recover();
            Instant::now()
        }
        Disruption::Promote | Disruption::PromoteBesideFrozen => {
            let primary = env.servers.first().expect("a primary");
            if disruption == Disruption::Promote {
                primary.kill();
            } else {
                env.frozen = Some(primary.freeze());
            }
            wait_for_failures(progress, rng.u64(1..8));
            env.servers.last().expect("a standby").control("promote");
            Instant::now()
        }
        Disruption::FreezePostgres => freeze_postgres(env, rng),
        Disruption::FailOver => fail_over(env),
        Disruption::BreakDns => {
            let dns = env.dns.as_ref().expect("the ERP has a name");
            dns.lose();
            pause(LONGEST);
            dns.find();
            Instant::now()
        }
        Disruption::FillDisk => fill_disk(env, progress),
        Disruption::MakeReadOnly => make_read_only(env, one),
        Disruption::LockOrders => lock_orders(env, progress),
        Disruption::StepClock => {
            step_clock(&env.services[one], if rng.bool() { HOUR } else { -HOUR })
        }
        Disruption::JumpClock => {
            step_clock(&env.services[one], 365 * 24 * HOUR);
            wait_for_orders(progress, 10);
            step_clock(&env.services[one], 0)
        }
    }
}

/// Restarts a process, and returns when the restart began.
fn again(start: impl FnOnce()) -> Instant {
    let begun = Instant::now();
    start();
    begun
}

/// Waits until the shop has seen `count` more failures, for at most [`LONGEST`].
fn wait_for_failures(progress: &Progress, count: u64) -> bool {
    let before = progress.counts().failed;
    progress.wait(LONGEST, |counts| {
        counts.failed >= before + count || counts.over
    })
}

/// Waits until the shop has completed `count` more intents, or has stopped.
fn wait_for_orders(progress: &Progress, count: u64) {
    let before = progress.counts().completed;
    progress.wait(LIMIT, |counts| {
        counts.completed >= before + count || counts.over
    });
}

fn freeze_postgres(env: &Environment, rng: &mut Rng) -> Instant {
    let server = env.servers.last().expect("a run on PostgreSQL");
    let frozen = server.freeze();
    pause(Duration::from_millis(rng.u64(2000..4000)));
    drop(frozen);
    Instant::now()
}

fn fail_over(env: &Environment) -> Instant {
    let server = env.servers.last().expect("a run on PostgreSQL");
    let mut old = PgConnection::establish(&server.url(DATABASE)).expect("it takes connections");
    // Open sessions do not see the first setting.
    server.execute(&format!(
        "ALTER DATABASE {DATABASE} SET default_transaction_read_only = off"
    ));
    server.execute("ALTER SYSTEM SET default_transaction_read_only = on");
    server.execute("SELECT pg_reload_conf()");
    let mut may_write = || {
        old.batch_execute(&format!("COMMENT ON DATABASE {DATABASE} IS ''"))
            .is_ok()
    };
    assert!(
        poll_until(LIMIT, || !may_write()),
        "an old connection only reads"
    );
    Instant::now()
}

fn end_connections(env: &Environment) -> Instant {
    let ended = env.database().rows(
        "SELECT pg_terminate_backend(pid) AS ended FROM (SELECT pid FROM pg_stat_activity \
         WHERE datname = current_database() AND pid <> pg_backend_pid() ORDER BY random() LIMIT 6) AS chosen",
    );
    assert!(!ended.is_empty(), "there is a connection to end");
    Instant::now()
}

fn break_commit(env: &Environment, progress: &Progress, rng: &mut Rng) -> Instant {
    let wire = env
        .database_proxy
        .as_ref()
        .expect("PostgreSQL is behind a proxy");
    let mode = if rng.bool() {
        Mode::BreakAfterCommit
    } else {
        Mode::BreakBeforeCommit
    };

    // The proxy breaks only the next COMMIT, which is often the relay's or the inbox's. So the
    // proxy is armed again and again, until an API client has got a 5xx too.
    let before = progress.counts().unavailable;
    let deadline = Instant::now() + LONGEST;
    while Instant::now() < deadline {
        wire.set(mode);
        let is_finished = progress.wait(ARMING_INTERVAL, |counts| {
            counts.unavailable > before || counts.over
        });
        if is_finished {
            break;
        }
    }

    wire.set(Mode::Forward);
    Instant::now()
}

fn fill_disk(env: &mut Environment, progress: &Progress) -> Instant {
    let volume = env
        .volume
        .as_ref()
        .expect("the database is on a small volume");
    volume.fill();
    let before = progress.counts().failed;
    wait_for_failures(progress, 5);
    let felt = progress.counts().failed > before || progress.counts().over;
    volume.free();
    assert!(felt, "a full volume is felt");
    // PostgreSQL gives up when it cannot even recover; then it has to be started, as its own
    // supervisor would.
    if let Some(server) = env.servers.last() {
        poll_until(Duration::from_millis(500), || server.has_exited());
        server.recover();
    }
    Instant::now()
}

fn make_read_only(env: &mut Environment, one: usize) -> Instant {
    let volume = env
        .volume
        .as_ref()
        .expect("the database is on a small volume");
    let service = &mut env.services[one];
    service.kill();
    volume.make_read_only(true);
    service.spawn();
    let status = service.wait();
    let log = service.log();
    volume.make_read_only(false);
    assert!(
        !status.success() && log.contains("DATABASE_URL"),
        "{status}: a start that says what is wrong: {log}"
    );
    again(|| service.start())
}

fn lock_orders(env: &Environment, progress: &Progress) -> Instant {
    let url = env
        .servers
        .last()
        .expect("a run on PostgreSQL")
        .url(DATABASE);
    let mut other = PgConnection::establish(&url).expect("it takes connections");
    other
        .batch_execute("BEGIN; LOCK TABLE orders IN ACCESS EXCLUSIVE MODE")
        .expect("every transaction ends soon");
    wait_for_failures(progress, 5);
    other
        .batch_execute("ROLLBACK")
        .expect("the transaction is open");
    Instant::now()
}

/// Offsets the clock of a process by `step` seconds.
fn step_clock(service: &Service, step: i64) -> Instant {
    let clock = service
        .clock
        .as_ref()
        .expect("the process has a clock of its own");
    fs::write(clock, format!("{step:+}")).expect("the directory is ours");
    let stepped = poll_until(LIMIT, || {
        let asked = http::request("GET", "/healthz", &[], "");
        let response = http::exchange(service.address, &asked, LIMIT)
            .and_then(|response| response.header("date"));
        let shown = response.and_then(|date| DateTime::parse_from_rfc2822(&date).ok());
        shown.is_some_and(|shown| (shown.timestamp() - now() - step).abs() < 60)
    });
    assert!(stepped, "the clock of the process is {step} seconds off");
    Instant::now()
}

#[expect(
    clippy::disallowed_methods,
    reason = "the true time is what the stepped clock is compared with"
)]
fn now() -> i64 {
    Utc::now().timestamp()
}

/// How many processors there are, for the report.
pub fn cores() -> usize {
    thread::available_parallelism().map_or(1, usize::from)
}
