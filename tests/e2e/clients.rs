//! Runs the sample clients of `docs/clients` unchanged against the service while responses are
//! lost: each purchase creates one order, and no stored order is lost. The sample receiver acts as
//! the ERP. `make test-clients` installs the dependencies and runs them.

mod php;

use std::fs;
use std::io::Write;
use std::process::{Command, Output, Stdio};
use std::time::Duration;

use serde_json::json;
use support::database::{Database, Dialect};
use support::db_test;
use support::lossy_proxy::{LossyProxy, NetworkFault};
use support::process::{self, Process};
use support::samples::{self, Sample, SampleReceiver};
use support::wait::until;
use tempfile::TempDir;

const PYTHON: &[&str] = &["python3", "docs/clients/order_client.py"];
const TYPESCRIPT: &[&str] = &["node", "docs/clients/order-client.mts"];

/// Seconds that are enough for every pause between the tries of a test.
const PATIENT: &str = "60";

/// A client before the service: how it is started, and where it writes its intents down.
struct Client {
    start: &'static [&'static str],
    folder: TempDir,
    url: String,
    key: String,
}

impl Client {
    /// Runs it with this order, or with none; `budget` is its timeout in seconds. Returns what it
    /// says became of each: its key, and the rest of the line.
    fn run(&self, order: &str, budget: &str) -> Vec<(String, String)> {
        let mut client = Command::new(self.start[0])
            .args(&self.start[1..])
            .args([&self.url, &self.folder.path().display().to_string()])
            .current_dir(support::repository::root())
            .envs([("SHOP_KEY", self.key.as_str()), ("SHOP_BUDGET", budget)])
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .spawn()
            .expect("make test-clients installs it");
        client
            .stdin
            .take()
            .expect("it is a pipe")
            .write_all(order.as_bytes())
            .expect("it reads the order");
        let Output { status, stdout, .. } = client.wait_with_output().expect("it ends");
        let said = String::from_utf8(stdout).expect("it prints text");
        let has_failure = [" pending: ", " rejected: ", " duplicate: "]
            .iter()
            .any(|state| said.contains(state));
        assert_eq!(status.code(), Some(i32::from(has_failure)), "{said}");
        let lines = said.lines().filter_map(|line| line.split_once(' '));
        lines
            .map(|(key, became)| (key.to_owned(), became.to_owned()))
            .collect()
    }

    /// As [`Client::run`], where there is one order to send.
    fn send(&self, order: &str, budget: &str) -> (String, String) {
        let mut said = self.run(order, budget);
        assert_eq!(said.len(), 1, "{said:?}");
        said.remove(0)
    }

    /// The names of what it has not done yet.
    fn waiting(&self) -> Vec<String> {
        let files = fs::read_dir(self.folder.path()).expect("the folder is there");
        let names = files.map(|file| {
            file.expect("it can be read")
                .file_name()
                .into_string()
                .expect("text")
        });
        names
            .filter_map(|name| Some(name.strip_suffix(".json")?.to_owned()))
            .collect()
    }
}

/// An order without an identity of its own. Only its idempotency key protects it from a second one,
/// so it shows whether a client keeps the key.
const ORDER: &str = r#"{"customerId":"cus_1","items":[{"sku":"ABC","qty":2}],"currency":"EUR"}"#;

/// An order as shops should send it: `channel` and `externalOrderId` are its identity.
const NAMED: &str = r#"{"channel":"web","externalOrderId":"1","customerId":"cus_1","items":[{"sku":"ABC","qty":2}],"currency":"EUR"}"#;

fn new_key(database: &Database) -> String {
    let wanted = [
        "key",
        "add",
        "--tenant",
        "acme",
        "--client",
        "shop",
        "--scopes",
        "orders:write",
    ];
    let made = process::run(database.url(), &wanted, &[]);
    String::from_utf8(made.stdout)
        .expect("a key is text")
        .trim()
        .to_owned()
}

fn keeps_the_guarantee(start: &'static [&'static str], dialect: Dialect) {
    let database = Database::empty(dialect);
    let service = Process::serve(database.url(), &[]);
    let key = new_key(&database);
    let proxy = LossyProxy::to(service.address());
    let folder = tempfile::tempdir().expect("a directory for the intents");
    let client = Client {
        start,
        folder,
        url: format!("http://{}", proxy.address()),
        key,
    };
    let orders = || database.rows("SELECT order_id FROM orders ORDER BY created_at");
    let link = |index: usize| {
        format!(
            "/v1/orders/{}",
            orders()[index]["order_id"].as_str().expect("an id")
        )
    };

    // The order is made by the first request, and its answer gets through at the fifth.
    proxy.script(&[
        NetworkFault::ResponseLost,
        NetworkFault::ErrorPage,
        NetworkFault::ResponseLost,
        NetworkFault::RequestTruncated,
    ]);
    assert_eq!(client.send(ORDER, PATIENT).1, link(0));
    assert_eq!(
        (orders().len(), proxy.requests(), client.waiting().len()),
        (1, 5, 0)
    );

    // Its timeout ends before there is an answer. The next run, with nothing new, learns that the
    // order was made.
    proxy.script(&[NetworkFault::ResponseLost]);
    let (key, became) = client.send(ORDER, "0");
    assert_eq!(
        (became.as_str(), client.waiting()),
        (
            "pending: outcome unknown, the next run retries",
            vec![key.clone()]
        )
    );
    // A second is more than it has, and it does not ask before that is over.
    proxy.script(&[NetworkFault::ErrorPage]);
    assert_eq!(client.send("", "0.9"), (key.clone(), became));
    assert_eq!(
        (client.send("", PATIENT), orders().len()),
        ((key, link(1)), 2)
    );

    // A purchase under a second key is the order that there is; what the rules reject is done, and
    // sent no more.
    assert_eq!(client.send(NAMED, PATIENT).1, link(2));
    let (key, summary) = client.send(NAMED, PATIENT);
    assert!(
        summary.starts_with(&format!("duplicate: {} ", link(2))),
        "{summary}"
    );
    assert!(
        client
            .folder
            .path()
            .join(format!("{key}.duplicate"))
            .exists()
    );
    let malformed = client.send("{", PATIENT).1;
    assert!(
        malformed.starts_with("rejected: MalformedRequest: "),
        "{malformed}"
    );
    let rejected = client.send(r#"{"customerId":"cus_1"}"#, PATIENT).1;
    assert!(
        rejected.starts_with("rejected: InvalidRequest: "),
        "{rejected}"
    );
    assert_eq!((client.run("", PATIENT), orders().len()), (Vec::new(), 3));

    // A key that is not valid costs no order: it waits for a valid one.
    let unauthenticated = Client {
        key: "osk_0".to_owned(),
        ..client
    };
    let (key, became) = unauthenticated.send(ORDER, PATIENT);
    assert!(became.starts_with("pending: 401 "), "{became}");
    assert_eq!(unauthenticated.waiting(), [key]);
    assert_eq!(orders().len(), 3);
}

fn keeps_the_order_until_the_url_is_right(start: &'static [&'static str]) {
    let database = Database::empty(Dialect::Sqlite);
    let service = Process::serve(database.url(), &[]);
    let folder = tempfile::tempdir().expect("a directory for the intents");
    let url = format!("http://{}/", service.address());
    let mistyped = Client {
        start,
        folder,
        url: format!("{url}v1"),
        key: new_key(&database),
    };
    let (key, summary) = mistyped.send(ORDER, PATIENT);
    assert!(
        summary.starts_with("pending: 404 ") && summary.contains("/v1/v1/orders"),
        "{summary}"
    );

    // The slash at the end of the corrected URL does no harm.
    let corrected = Client { url, ..mistyped };
    assert_eq!(corrected.send("", PATIENT).0, key);
    assert_eq!(database.count("orders"), 1);
}

fn deletes_an_expired_order_only_if_it_exists(start: &'static [&'static str]) {
    let database = Database::empty(Dialect::Sqlite);
    let service = Process::serve(database.url(), &[]);
    let folder = tempfile::tempdir().expect("a directory for the intents");
    let client = Client {
        start,
        folder,
        url: format!("http://{}", service.address()),
        key: new_key(&database),
    };
    for (order, expected, is_kept) in [
        (ORDER, "/v1/orders/", false),
        ("{}", "rejected: IdempotencyKeyExpired: ", true),
    ] {
        let file = client.folder.path().join(client.send(order, PATIENT).0);
        // As if the response had been lost, and the next run came after the TTL.
        if is_kept {
            fs::remove_file(file.with_extension("rejected")).expect("it was kept");
        }
        fs::write(file.with_extension("json"), order).expect("it is writable");
        database.execute("UPDATE operations SET replay_until = created_at");
        let summary = client.send("", PATIENT).1;
        assert!(summary.starts_with(expected), "{summary}");
        assert_eq!(file.with_extension("rejected").exists(), is_kept);
    }
}

fn keeps_the_key_after_a_conflict(start: &'static [&'static str]) {
    let database = Database::empty(Dialect::Sqlite);
    let service = Process::serve(database.url(), &[]);
    let client = Client {
        start,
        folder: tempfile::tempdir().expect("a directory for the intents"),
        url: format!("http://{}", service.address()),
        key: new_key(&database),
    };

    // As if the shop had changed the order between two attempts.
    let (key, _) = client.send(ORDER, PATIENT);
    let intent = client.folder.path().join(&key).with_extension("json");
    fs::write(intent, NAMED).expect("it is writable");
    let (_, summary) = client.send("", PATIENT);

    assert!(summary.starts_with("pending: 409 "), "{summary}");
    assert_eq!((client.waiting(), database.count("orders")), (vec![key], 1));
}

mod python {
    use super::{Dialect, PYTHON, db_test};

    #[db_test]
    fn each_purchase_creates_one_order(dialect: Dialect) {
        super::keeps_the_guarantee(PYTHON, dialect);
    }

    #[test]
    fn a_mistyped_url_costs_no_order() {
        super::keeps_the_order_until_the_url_is_right(PYTHON);
    }

    #[test]
    fn an_expired_rejection_costs_no_order() {
        super::deletes_an_expired_order_only_if_it_exists(PYTHON);
    }

    #[test]
    fn a_conflict_gets_no_new_key() {
        super::keeps_the_key_after_a_conflict(PYTHON);
    }
}

mod typescript {
    use super::{Dialect, TYPESCRIPT, db_test};

    #[db_test]
    fn each_purchase_creates_one_order(dialect: Dialect) {
        super::keeps_the_guarantee(TYPESCRIPT, dialect);
    }

    #[test]
    fn a_mistyped_url_costs_no_order() {
        super::keeps_the_order_until_the_url_is_right(TYPESCRIPT);
    }

    #[test]
    fn an_expired_rejection_costs_no_order() {
        super::deletes_an_expired_order_only_if_it_exists(TYPESCRIPT);
    }

    #[test]
    fn a_conflict_gets_no_new_key() {
        super::keeps_the_key_after_a_conflict(TYPESCRIPT);
    }
}

/// The second database does not know that the ERP has the order, like one that was restored from an
/// old copy.
#[test]
fn receiver_deduplicates_an_order_from_two_databases() {
    let receiver = SampleReceiver::start(Sample::Erp);
    let secret = ("ORDERS_SECRET_ACME", samples::SECRET);

    // The service is rotating the secret, and the receiver still has the old one.
    let new = (secret.0, "bmV3bmV3bmV3bmV3bmV3bmV3bmV3bmV3");
    let previous = ("ORDERS_SECRET_ACME_PREVIOUS", secret.1);
    let settings = [
        new,
        previous,
        ("ORDERS_ERP_ALLOW_PRIVATE", "on"),
        ("ORDERS_RELAY", "on"),
    ];
    let url = format!("http://{}/orders", receiver.address());
    let mut set = vec![
        "erp", "set", "--tenant", "acme", "--kind", "webhook", "--url", &url,
    ];
    set.extend(["--secret-env", secret.0, "--unknown-outcome", "lookup"]);
    for dialect in [Dialect::Sqlite, Dialect::Postgres] {
        let database = Database::empty(dialect);
        let service = Process::serve(database.url(), &settings);
        let key = new_key(&database);
        let is_done = |task: &[&str]| {
            process::run(database.url(), task, &settings)
                .status
                .success()
        };
        assert!(is_done(&set));
        until(
            Duration::from_mins(1),
            "the receiver answers a signed look",
            || is_done(&["erp", "check", "--tenant", "acme"]),
        );
        let folder = tempfile::tempdir().expect("a directory for the intents");
        Client {
            start: PYTHON,
            folder,
            url: format!("http://{}", service.address()),
            key,
        }
        .send(NAMED, PATIENT);
        until(Duration::from_mins(1), "the ERP has the order", || {
            database.rows("SELECT erp_reference FROM orders") == [json!({"erp_reference": "SO-1"})]
        });
    }
    let sales = receiver.database().rows("SELECT id, reference FROM sales");
    assert_eq!(sales, [json!({"id": 1, "reference": "web/1"})]);
}
