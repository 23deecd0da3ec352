//! The worker's rules, one attempt at a time, against an ERP that follows a script.

#[path = "../../examples/minimal/src/idempotency.rs"]
mod idempotency;
#[path = "../../examples/minimal/src/outbox.rs"]
#[allow(dead_code, reason = "the tests insert their message themselves")]
mod outbox;
#[path = "../../examples/minimal/src/worker.rs"]
#[allow(
    clippy::module_inception,
    reason = "the file has the name of its subject"
)]
mod worker;

#[path = "../../examples/minimal/src/sqlite.rs"]
mod sqlite;

use std::cell::RefCell;
use std::time::{Duration, Instant};

use diesel::{Connection, SqliteConnection};
use serde_json::Value;
use support::database::{Database, Dialect};
use support::wait::until;

use worker::{Erp, Policy, SendError, Worker};

type Db = SqliteConnection;

const SCHEMA: [&str; 2] = [
    include_str!("../../examples/minimal/migrations/sqlite/2027-01-08-000001_operations/up.sql"),
    include_str!("../../examples/minimal/migrations/sqlite/2027-01-08-000002_outbox/up.sql"),
];

const LONG_AGO: &str = "'2000-01-01 00:00:00'";

#[test]
fn an_unknown_outcome_is_resent_only_after_a_whole_window_of_missing() {
    let database = &with_message();
    let unknown = &|| Err(SendError::Unknown("timeout".into()));
    assert_eq!(attempt(database, &missing, unknown), ["send"]);

    assert_eq!(attempt(database, &missing, &accept), ["find"]);
    assert_eq!(attempt(database, &missing, &accept), ["find"]);

    pass_window(database);
    assert_eq!(attempt(database, &missing, unknown), ["find", "send"]);

    // The second unknown outcome needs a window of its own.
    assert_eq!(attempt(database, &missing, &accept), ["find"]);
}

#[test]
fn a_send_that_had_no_effect_is_repeated_without_a_lookup() {
    let database = &with_message();
    let refused = &|| Err(SendError::NotSent("refused".into()));

    assert_eq!(attempt(database, &missing, refused), ["send"]);
    assert_eq!(attempt(database, &missing, &accept), ["send"]);
    assert_eq!(status(database), "succeeded");
}

#[test]
fn a_failed_lookup_restarts_the_window() {
    let database = &with_message();
    database.execute(&format!(
        "UPDATE outbox SET is_in_doubt = TRUE, missing_since = {LONG_AGO}"
    ));

    assert_eq!(attempt(database, &|| Err("503".into()), &accept), ["find"]);
    assert_eq!(attempt(database, &missing, &accept), ["find"]);

    pass_window(database);
    assert_eq!(attempt(database, &missing, &accept), ["find", "send"]);
}

#[test]
fn an_expired_lease_restarts_the_window() {
    let database = &with_message();
    database.execute(&format!(
        "UPDATE outbox SET lease_token = 'of a dead worker', missing_since = {LONG_AGO}"
    ));

    assert_eq!(attempt(database, &missing, &accept), ["find"]);
}

#[test]
fn an_unresolved_message_is_looked_up_but_never_sent() {
    let database = &with_message();
    use_up_attempts(database);

    assert_eq!(attempt(database, &missing, &accept), ["find"]);
    pass_window(database);
    assert_eq!(attempt(database, &missing, &accept), ["find"]);
    assert_eq!(status(database), "unresolved");
}

#[test]
fn a_resumed_message_is_not_sent_if_someone_has_entered_it_by_hand() {
    let database = &with_message();
    use_up_attempts(database);

    database.execute("UPDATE outbox SET failures = 0");

    let found = &|| Ok(Some("SO-1".into()));
    assert_eq!(attempt(database, found, &accept), ["find"]);
    assert_eq!(status(database), "succeeded");
}

#[test]
fn a_rejection_is_final_once_a_person_has_cleared_the_doubt() {
    let database = &with_message();
    use_up_attempts(database);

    database.execute("UPDATE outbox SET failures = 0, is_in_doubt = FALSE");

    let reject = &|| Err(SendError::Rejected("no such product".into()));
    assert_eq!(attempt(database, &missing, reject), ["send"]);
    assert_eq!(status(database), "failed");
}

#[test]
fn a_leased_message_is_left_alone_by_other_workers() {
    let database = &with_message();
    let send_beside_another_worker = || {
        let calls = deliver(database, Duration::from_mins(1), &missing, &accept);
        assert_eq!(calls, [""; 0]);
        accept()
    };

    let calls = attempt(database, &missing, &send_beside_another_worker);

    assert_eq!(calls, ["send"]);
}

#[test]
fn a_worker_that_has_lost_its_lease_records_nothing() {
    for error in [SendError::Rejected, SendError::NotSent] {
        let database = &with_message();
        let outlast_the_lease = || {
            assert_eq!(attempt(database, &missing, &accept), ["find"]);
            Err(error("too late".into()))
        };

        attempt(database, &missing, &outlast_the_lease);

        assert_eq!(status(database), "processing");
        assert_eq!(database.count("outbox WHERE is_in_doubt"), 1);
    }
}

#[test]
fn no_send_starts_that_could_outlast_the_lease() {
    let database = &with_message();
    database.execute(&format!(
        "UPDATE outbox SET is_in_doubt = TRUE, missing_since = {LONG_AGO}"
    ));
    let timeout = Duration::from_millis(10);
    let slow_lookup = || {
        let began = Instant::now();
        until(crate::LIMIT, "most of the lease", || {
            began.elapsed() > 2 * timeout
        });
        missing()
    };

    assert_eq!(deliver(database, timeout, &slow_lookup, &accept), ["find"]);
}

#[test]
fn a_final_status_never_changes() {
    let database = &with_message();
    attempt(database, &missing, &accept);

    for later in [idempotency::Status::Processing, idempotency::Status::Failed] {
        idempotency::update_status(&mut connect(database), "op", later, None).unwrap();
        assert_eq!(status(database), "succeeded");
    }
}

type Find<'a> = &'a dyn Fn() -> Result<Option<String>, String>;
type Send<'a> = &'a dyn Fn() -> Result<String, SendError>;

struct Script<'a> {
    find: Find<'a>,
    send: Send<'a>,
    calls: RefCell<Vec<&'static str>>,
}

impl Erp for Script<'_> {
    fn send(&self, _: &str, _: &str, _: Duration) -> Result<String, SendError> {
        self.calls.borrow_mut().push("send");
        (self.send)()
    }

    fn find(&self, _: &str, _: Duration) -> Result<Option<String>, String> {
        self.calls.borrow_mut().push("find");
        (self.find)()
    }
}

#[expect(clippy::unnecessary_wraps, reason = "it's a line of a script")]
fn missing() -> Result<Option<String>, String> {
    Ok(None)
}

#[expect(clippy::unnecessary_wraps, reason = "it's a line of a script")]
fn accept() -> Result<String, SendError> {
    Ok("SO-1".into())
}

fn with_message() -> Database {
    let database = Database::empty(Dialect::Sqlite);
    database.execute(&SCHEMA.concat());
    database.execute(&format!(
        "INSERT INTO operations (id, client_id, idempotency_key, fingerprint, created_at)
             VALUES ('op', 'client', 'key', x'', {LONG_AGO});
         INSERT INTO outbox (operation_id, reference, payload, due_at)
             VALUES ('op', 'reference', '', {LONG_AGO})"
    ));
    database
}

/// Makes the message due, and returns the calls that a worker then makes.
fn attempt(database: &Database, find: Find, send: Send) -> Vec<&'static str> {
    database.execute(&format!("UPDATE outbox SET due_at = {LONG_AGO}"));
    deliver(database, Duration::from_mins(1), find, send)
}

fn deliver(database: &Database, timeout: Duration, find: Find, send: Send) -> Vec<&'static str> {
    let calls = RefCell::default();
    let worker = Worker {
        erp: Script { find, send, calls },
        policy: Policy {
            timeout,
            settle_window: Duration::from_hours(1),
            retry_delay: Duration::from_mins(1),
            max_failures: 5,
        },
        on_verdict: |_, _, _| Ok(()),
    };

    worker.deliver_next(&mut connect(database)).unwrap();
    worker.erp.calls.take()
}

fn use_up_attempts(database: &Database) {
    let refused = &|| Err(SendError::NotSent("refused".into()));
    for _ in 0..5 {
        assert_eq!(attempt(database, &missing, refused), ["send"]);
    }
    assert_eq!(status(database), "unresolved");
}

fn pass_window(database: &Database) {
    database.execute("UPDATE outbox SET missing_since = datetime(missing_since, '-1 hour')");
}

fn connect(database: &Database) -> Db {
    Db::establish(database.url().trim_start_matches("sqlite://")).unwrap()
}

fn status(database: &Database) -> Value {
    database.rows("SELECT status FROM operations")[0]["status"].clone()
}
