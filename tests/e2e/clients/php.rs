//! The PHP sample, which queues all of an order's commands and sends them in sequence.

use std::collections::HashSet;
use std::path::PathBuf;
use std::process::{Command, Output};
use std::time::Duration;

use serde_json::{Value, json};
use support::database::{Database, Dialect};
use support::db_test;
use support::lossy_proxy::{LossyProxy, NetworkFault};
use support::process::{self, Process};
use support::samples::{self, Sample, SampleReceiver};
use support::wait::until;
use support::world::{CLIENT, TENANT, issue_api_key};
use tempfile::TempDir;

/// Only ends a test that hangs.
const LIMIT: Duration = Duration::from_mins(3);

const SETTINGS: &[(&str, &str)] = &[
    ("ORDERS_SECRET_ERP", samples::SECRET),
    ("ORDERS_ERP_ALLOW_PRIVATE", "on"),
    ("ORDERS_RELAY", "on"),
];

/// The sample, with a database of its own.
struct Shop {
    url: String,
    key: String,
    home: TempDir,
}

impl Shop {
    fn new(database: &Database, url: String) -> Shop {
        let scopes = ["orders:write", "payments:write"];

        Shop {
            url,
            key: issue_api_key(database, TENANT, CLIENT, &scopes),
            home: tempfile::tempdir().expect("a directory for the queue"),
        }
    }

    fn file(&self) -> PathBuf {
        self.home.path().join("shop.db")
    }

    fn database(&self) -> Database {
        Database::guest(&format!("sqlite://{}", self.file().display()))
    }

    fn php(&self, arguments: &[&str]) -> Output {
        let output = Command::new("php")
            .args(["-d", "error_reporting=-1", "-d", "display_errors=stderr"])
            .arg(support::repository::path("docs/clients/order_client.php"))
            .args(arguments)
            .envs([("URL", &self.url), ("SHOP_KEY", &self.key)])
            .env("SHOP_DATABASE", self.file())
            .output()
            .expect("make test-clients installs PHP");

        assert_eq!(String::from_utf8_lossy(&output.stderr), "");
        output
    }

    fn queue(&self, order_id: &str, action: &str, data: &Value) {
        let output = self.php(&["queue", order_id, action, &data.to_string()]);
        assert!(output.status.success(), "{output:?}");
    }

    /// Runs the sender once, as if every backoff had passed.
    fn send(&self) {
        self.database().execute("UPDATE commands SET retry_at = 0");
        let output = self.php(&["send"]);
        assert!(output.status.success(), "{output:?}");
    }

    fn send_until(&self, what: &str, condition: impl Fn() -> bool) {
        until(LIMIT, what, || {
            self.send();
            condition()
        });
    }

    fn send_everything(&self) {
        self.send_until("the queue is empty", || {
            self.database().count("commands WHERE state = 'pending'") == 0
        });
    }

    /// Each command's action and state, and the error code of its latest response.
    fn commands(&self) -> Vec<String> {
        let line =
            "action || ' ' || state || coalesce(' ' || json_extract(response, '$.error'), '')";
        texts(&self.database(), line, "commands ORDER BY id")
    }

    /// The ids of the commands that a person is shown.
    fn problems(&self) -> Vec<String> {
        let output = self.php(&["problems"]);
        let printed = String::from_utf8(output.stdout).expect("it prints text");
        assert_eq!(output.status.success(), printed.is_empty(), "{printed}");

        let ids = printed.lines().filter_map(|line| line.split(' ').next());
        ids.map(str::to_owned).collect()
    }
}

fn texts(database: &Database, expression: &str, from: &str) -> Vec<String> {
    let rows = database.rows(&format!("SELECT {expression} AS text FROM {from}"));
    let texts = rows.iter().map(|row| row["text"].as_str().expect("text"));
    texts.map(str::to_owned).collect()
}

/// An order for mugs at 10.00 each.
fn mugs(number: &str, qty: u32) -> Value {
    json!({
        "channel": "web", "externalOrderId": number, "currency": "EUR", "pricesIncludeTax": true,
        "customerId": "cus_1", "customer": {"name": "Jürgen Müller"},
        "items": [{"lineId": "1", "sku": "MUG", "qty": qty, "total": qty * 10}],
        "totals": {"gross": qty * 10},
    })
}

fn payment(amount: &str) -> Value {
    json!({"reference": "pi_1", "amount": amount, "currency": "EUR", "method": "card"})
}

fn refund(id: &str, amount: &str) -> Value {
    json!({"externalRefundId": id, "amount": amount, "currency": "EUR"})
}

/// A service whose tenant has no ERP, and a shop that reaches it directly.
fn without_erp() -> (Database, Process, Shop) {
    let database = Database::migrated(Dialect::Sqlite);
    let service = Process::serve(database.url(), &[]);
    let shop = Shop::new(&database, format!("http://{}/", service.address()));
    (database, service, shop)
}

#[db_test]
fn an_orders_whole_life_reaches_the_erp_once(dialect: Dialect) {
    let database = Database::migrated(dialect);
    let erp = SampleReceiver::start(Sample::Erp);
    let to_erp = LossyProxy::to(erp.address());
    let service = Process::serve(database.url(), SETTINGS);
    let to_service = LossyProxy::to(service.address());
    let shop = Shop::new(&database, format!("http://{}", to_service.address()));

    let connect = format!(
        "erp set --tenant {TENANT} --kind webhook --url http://{}/orders --secret-env ORDERS_SECRET_ERP \
         --unknown-outcome resend --accepts all",
        to_erp.address()
    );
    let connect: Vec<&str> = connect.split(' ').collect();
    assert!(
        process::run(database.url(), &connect, SETTINGS)
            .status
            .success()
    );

    // The service executes each command, and the first response to it is lost.
    let mut keys = HashSet::new();
    to_service.set_policy(move |request| {
        let is_first = keys.insert(request.header("idempotency-key"));
        is_first.then(|| (NetworkFault::ResponseLost, fastrand::Rng::with_seed(0)))
    });

    shop.queue("web-1", "create", &mugs("1", 4));
    shop.send_until("the ERP has the order", || {
        database.count("orders WHERE status = 'confirmed'") == 1
    });

    // The ERP stops responding, so the reopening arrives while the cancellation is in flight.
    to_erp.hold("/orders");
    let mut one_mug = refund("re_1", "10");
    one_mug["items"] = json!([{"lineId": "1", "qty": 1}]);
    shop.queue("web-1", "edit", &mugs("1", 3));
    shop.queue("web-1", "pay", &payment("30"));
    shop.queue("web-1", "refund", &one_mug);
    shop.queue(
        "web-1",
        "cancel",
        &json!({"reason": "The customer called."}),
    );
    shop.queue("web-1", "reopen", &json!({}));
    shop.queue("web-1", "hold", &json!({}));

    let reopening_waits = "reopen pending CancellationInProgress";
    shop.send_until("the reopening has to wait", || {
        shop.commands()[5] == reopening_waits
    });

    // The order's later command waits too, and another order doesn't.
    shop.queue("web-2", "create", &mugs("2", 1));
    shop.send();
    shop.send();
    assert_eq!(
        shop.commands()[5..],
        [reopening_waits, "hold pending", "create done"]
    );
    assert_eq!(shop.database().count("commands WHERE attempts = 0"), 1);

    // This time, the response that is lost is the one to the successful reopening.
    to_erp.release();
    until(LIMIT, "the ERP has cancelled the order", || {
        database.count("orders WHERE status = 'cancelled'") == 1
    });
    to_service.lose_response_to("/reopen");
    shop.send_everything();
    until(LIMIT, "the ERP has every message", || {
        database.count("outbox WHERE state <> 'delivered'") == 0
    });

    assert_eq!(shop.database().count("commands WHERE state = 'done'"), 8);
    assert_eq!(to_service.faults(), 9);
    assert_eq!(database.count("claims"), 8);
    assert_eq!(
        texts(
            &database,
            "kind",
            "outbox WHERE order_id = 'web-1' ORDER BY position"
        ),
        [
            "order.created",
            "order.amended",
            "payment.received",
            "refund.created",
            "order.cancelled",
            "order.reopened",
            "order.held",
        ]
    );

    let sale = erp.database().rows(
        "SELECT net_sale, may_ship, cancelled_by, qty, json_extract(content, '$.customer.name') AS name \
         FROM sales JOIN lines ON sale = id WHERE reference = 'web/1'",
    );
    assert_eq!(
        sale,
        [
            json!({"net_sale": "20", "may_ship": 0, "cancelled_by": null, "qty": "2", "name": "Jürgen Müller"})
        ]
    );
    assert_eq!(
        texts(
            &erp.database(),
            "kind || ' ' || amount",
            "money ORDER BY kind"
        ),
        ["payment 30", "refund 10"]
    );
}

#[test]
fn network_faults_are_retried_with_the_same_key() {
    let (database, service, mut shop) = without_erp();
    let proxy = LossyProxy::to(service.address());
    shop.url = format!("http://{}", proxy.address());
    proxy.script(&[
        NetworkFault::ErrorPage,
        NetworkFault::RequestTruncated,
        NetworkFault::ResponseTruncated,
        NetworkFault::Disconnected,
    ]);
    shop.queue("web-1", "create", &mugs("1", 1));
    shop.queue("web-1", "pay", &payment("10"));

    shop.send();
    assert_eq!(shop.commands(), ["create pending", "pay pending"]);

    // Nothing is sent before the first command is due again.
    shop.database()
        .execute("UPDATE commands SET retry_at = retry_at + 3600 WHERE id = 1");
    shop.php(&["send"]);
    assert_eq!(proxy.requests(), 1);

    shop.send_everything();
    assert_eq!(shop.commands(), ["create done", "pay done"]);
    assert_eq!(database.count("claims"), 2);
}

#[test]
fn a_wrong_url_or_api_key_costs_no_command() {
    let (_database, _service, mut shop) = without_erp();
    let (url, key) = (shop.url.clone(), shop.key.clone());
    shop.queue("web-1", "create", &mugs("1", 1));

    shop.url = format!("{url}v1");
    shop.send();
    assert_eq!(shop.commands(), ["create pending RouteNotFound"]);
    assert_eq!(shop.problems(), [] as [String; 0]);

    (shop.url, shop.key) = (url, "osk_0".to_owned());
    shop.send_until("a person is told", || shop.problems() == ["1"]);
    assert_eq!(shop.commands(), ["create pending Unauthenticated"]);

    shop.key = key;
    shop.send();
    assert_eq!(shop.commands(), ["create done"]);
    assert_eq!(shop.problems(), [] as [String; 0]);
}

#[test]
fn a_rejection_is_shown_to_a_person_and_a_duplicate_is_done() {
    let (_database, _service, shop) = without_erp();
    let reversal = json!({"paymentReference": "pi_1", "reference": "dp_1", "amount": "5"});
    for (action, data) in [
        ("create", mugs("1", 3)),
        ("create", mugs("1", 3)),
        ("pay", payment("30")),
        ("pay", payment("30")),
        ("refund", refund("re_1", "30.04")),
        ("refund", refund("re_2", "1")),
        ("reverse", reversal),
        ("cancel", json!({})),
        ("cancel", json!({})),
    ] {
        shop.queue("web-1", action, &data);
    }

    shop.send();
    assert_eq!(
        shop.commands(),
        [
            "create done",
            "create rejected PreconditionFailed",
            "pay done",
            "pay done DuplicatePayment",
            "refund rejected RefundTooHigh",
            "refund done",
            "reverse done",
            "cancel done",
            "cancel done OrderAlreadyCancelled",
        ]
    );
    assert_eq!(shop.problems(), ["2", "5"]);

    shop.php(&["resolve", "2"]);
    assert_eq!(shop.problems(), ["5"]);
}

#[test]
fn a_refund_is_withdrawn_by_the_id_in_its_response() {
    let (_database, _service, shop) = without_erp();
    shop.queue("web-1", "create", &mugs("1", 3));
    shop.queue("web-1", "refund", &refund("re_1", "5"));
    shop.send();

    let id = "json_extract(response, '$.refundId')";
    let id = texts(&shop.database(), id, "commands WHERE action = 'refund'");
    shop.queue("web-1", "withdraw", &json!({"refundId": id[0]}));
    shop.send();

    assert_eq!(
        shop.commands(),
        ["create done", "refund done", "withdraw done"]
    );
}

#[test]
fn a_payment_waits_until_its_rejected_order_is_corrected() {
    let (database, _service, shop) = without_erp();
    shop.queue("web-1", "create", &mugs("1", 0));
    shop.queue("web-1", "pay", &payment("10"));

    shop.send();
    assert_eq!(
        shop.commands(),
        ["create rejected InvalidRequest", "pay pending"]
    );
    assert_eq!(shop.problems(), ["1"]);

    shop.queue("web-1", "create", &mugs("1", 1));
    shop.send();
    assert_eq!(shop.commands()[1..], ["pay done", "create done"]);
    assert_eq!(database.count("payments"), 1);
}

#[test]
fn a_corrected_order_goes_first_and_supersedes_older_edits() {
    let (_database, _service, shop) = without_erp();
    shop.queue("web-1", "create", &mugs("1", 0));
    shop.queue("web-1", "edit", &mugs("1", 2));
    shop.queue("web-1", "pay", &payment("30"));
    shop.send();

    shop.queue("web-1", "create", &mugs("1", 3));
    shop.php(&["resolve", "1"]);
    shop.send();

    assert_eq!(
        shop.commands(),
        [
            "create resolved InvalidRequest",
            "edit superseded",
            "pay done",
            "create done",
        ]
    );
}

#[test]
fn an_expired_key_is_shown_to_a_person_and_not_replaced() {
    let (database, _service, shop) = without_erp();
    shop.queue("web-1", "create", &mugs("1", 1));
    shop.send();

    // As if the response had been lost, and the next run came after the TTL.
    shop.database()
        .execute("UPDATE commands SET state = 'pending'");
    database.execute("UPDATE operations SET replay_until = created_at");
    shop.send();

    assert_eq!(shop.commands(), ["create rejected IdempotencyKeyExpired"]);
    assert_eq!(database.count("claims"), 1);
}
