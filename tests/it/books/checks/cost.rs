//! How often a process that keeps running reads a sale, and that saving reads loses no change.

use books::checks::Checker;
use chrono::TimeDelta;
use order_service::commands::Service;
use order_service::connections::connection::Destination;
use order_service::db::{Pools, Timestamp};
use order_service::issues::health::{ConnectionId, HealthState};
use serde_json::{Value, json};
use support::checks::health_of;
use support::db_test;
use support::odoo::FakeOdoo;
use support::relay::{ManualRelay, outwait_edits, relay_config};
use support::scripted::Action;
use support::world::World;

use super::{connect, days_ago, sale, sell, sell_and_check};

/// A poller that remembers its earlier polls.
struct Process<'a> {
    world: &'a World,
    odoo: &'a FakeOdoo,
    poller: Checker,
}

impl<'a> Process<'a> {
    fn start(world: &'a World, odoo: &'a FakeOdoo) -> Process<'a> {
        let config = relay_config(world.database(), &[]);
        let pools = Pools::single(&config.database, config.erp_timeout).expect("it opens");
        let poller = Checker::new(&config, &pools, Service::for_workers(&config, &pools));

        Process {
            world,
            odoo,
            poller,
        }
    }

    /// Polls once, and returns the references of the sales that were read in full.
    async fn poll(&self) -> Vec<String> {
        self.odoo.with(|odoo| odoo.polls.reads.clear());

        // An order that differs is checked again after as long as it has been unchanged, which is
        // milliseconds here. Those checks are put off, so that no read depends on real time.
        self.world.database().execute(&format!(
            "UPDATE order_checks SET due_at = '{}' WHERE verdict = 'differs'; \
             UPDATE connections SET next_poll_at = NULL",
            days_ago(self.world, -1)
        ));

        self.poller.run_once().await.expect("the database works");
        self.odoo.with(|odoo| odoo.polls.reads.clone())
    }

    fn has_failed(&self) -> bool {
        self.world.count("connections WHERE poll_error IS NOT NULL") == 1
    }

    fn state(&self) -> HealthState {
        health_of(self.world, &ConnectionId::Outgoing(Destination::Erp))
    }
}

fn minutes_from_now(world: &World, minutes: i64) -> Timestamp {
    days_ago(world, 0) + TimeDelta::minutes(minutes)
}

/// A `write_date` of a minute ago.
fn just_now(world: &World) -> String {
    minutes_from_now(world, -1).format("%F %T").to_string()
}

/// Puts Odoo's clock ahead, so that every transaction of the last minutes must have ended.
fn let_transactions_end(world: &World, odoo: &FakeOdoo) {
    let later = minutes_from_now(world, 10);
    odoo.with(|odoo| odoo.headers = later.format("date: %a, %d %b %Y %T GMT\r\n").to_string());
}

fn dated(mut record: Value, write_date: &str) -> Value {
    record["write_date"] = json!(write_date);
    record
}

fn shipped(id: u32, write_date: &str) -> Value {
    let sale = sale(id, "sale", &[("customer", "JD1", [1.0, 0.0, 0.0])]);
    dated(sale, write_date)
}

/// Lists a posted invoice of the sale with this id.
fn post_invoice(odoo: &FakeOdoo, id: u32, sale_id: u32, write_date: &str) {
    let invoice = json!({"id": id, "state": "posted", "invoice_origin": format!("S{sale_id:05}")});
    let record = ("account.move", dated(invoice, write_date));
    odoo.with(|odoo| odoo.polls.records.push(record));
}

/// Exports orders that are too old for routine checks, so that only a change has them checked.
async fn sell_long_ago(world: &World, odoo: &FakeOdoo, count: u32) {
    let shop = connect(world, odoo);
    let relay = ManualRelay::new(world, &[]);

    for number in 1..=count {
        let order = json!({
            "customerId": "c", "currency": "EUR",
            "channel": "web", "externalOrderId": number.to_string(),
            "items": [{"lineId": "a", "sku": "TEE", "qty": 2}],
        });
        shop.post("/v1/orders", &number.to_string(), &order)
            .await
            .expect(201);
        relay.step().await;
    }

    let long_ago = days_ago(world, 60);
    world.database().execute(&format!(
        "UPDATE orders SET created_at = '{long_ago}'; DELETE FROM order_checks"
    ));
}

#[db_test]
async fn an_invoice_is_read_once_and_again_when_its_transaction_has_ended(world: World) {
    let odoo = FakeOdoo::start();
    sell_and_check(&world, &odoo).await;
    let process = Process::start(&world, &odoo);

    post_invoice(&odoo, 1, 1, &just_now(&world));
    assert_eq!(process.poll().await, ["web/1"]);

    let lookups = odoo.requests("sale.order/search_read");
    for _ in 0..3 {
        assert_eq!(process.poll().await, [""; 0]);
    }
    assert_eq!(
        odoo.requests("sale.order/search_read"),
        lookups,
        "the invoice is known"
    );

    let_transactions_end(&world, &odoo);
    assert_eq!(process.poll().await, ["web/1"]);
    assert_eq!(process.poll().await, [""; 0]);
}

#[db_test(either)]
async fn a_late_commit_with_the_same_mark_is_found(world: World) {
    let odoo = FakeOdoo::start();
    sell_and_check(&world, &odoo).await;
    let process = Process::start(&world, &odoo);
    let has_carrier =
        |name: &str| world.count(&format!("shipments WHERE document LIKE '%{name}%'")) == 1;

    // Recording the shipment changes the order, which is then compared anew.
    odoo.with(|odoo| odoo.changed = vec![shipped(1, &just_now(&world))]);
    assert_eq!(process.poll().await, ["web/1", "web/1"]);
    assert!(has_carrier("DHL"));

    // A second transaction began within the same second. The list does not show carriers.
    odoo.with(|odoo| odoo.changed[0]["picking_ids"][0]["carrier_id"]["name"] = json!("GLS"));
    assert_eq!(process.poll().await, [""; 0]);

    let_transactions_end(&world, &odoo);
    process.poll().await;
    assert!(has_carrier("GLS"));
}

#[db_test(either)]
async fn a_sale_is_read_again_until_its_messages_have_arrived(world: World) {
    let odoo = FakeOdoo::start();
    sell_and_check(&world, &odoo).await;
    let process = Process::start(&world, &odoo);
    let set_messages = |state: &str| {
        world
            .database()
            .execute(&format!("UPDATE outbox SET state = '{state}'"));
    };

    set_messages("waiting");
    odoo.with(|odoo| odoo.changed = vec![dated(sale(1, "cancel", &[]), &just_now(&world))]);
    process.poll().await;
    assert_eq!(world.count("orders WHERE status = 'cancelled'"), 0);

    // The change is known, so only the check that is still due can have the sale read.
    set_messages("delivered");
    assert_eq!(world.count("order_checks WHERE due_at IS NOT NULL"), 1);
    assert!(outwait_edits(&world));
    process.poll().await;
    assert_eq!(world.count("orders WHERE status = 'cancelled'"), 1);
}

#[db_test(either)]
async fn the_hourly_poll_reads_only_what_was_missed(world: World) {
    let odoo = FakeOdoo::start();
    sell_long_ago(&world, &odoo, 2).await;
    let hours_ago = |hours: i64| {
        minutes_from_now(&world, -60 * hours)
            .format("%F %T")
            .to_string()
    };
    let set_clock = |hours: i64| {
        let time = minutes_from_now(&world, -60 * hours);
        odoo.with(|odoo| odoo.headers = time.format("date: %a, %d %b %Y %T GMT\r\n").to_string());
    };
    world.database().execute(&format!(
        "UPDATE connections SET polled_until = '{}'",
        hours_ago(2)
    ));
    let process = Process::start(&world, &odoo);

    set_clock(1);
    post_invoice(&odoo, 1, 1, &hours_ago(3));
    assert_eq!(process.poll().await, ["web/1"]);

    set_clock(0);
    post_invoice(&odoo, 2, 2, &hours_ago(3));
    assert_eq!(process.poll().await, ["web/2"]);
}

#[db_test(either)]
async fn the_daily_poll_finds_an_old_orders_change_that_was_hidden_for_days(world: World) {
    let odoo = FakeOdoo::start();
    sell_long_ago(&world, &odoo, 2).await;
    let midnight = days_ago(&world, 3).date().and_time(chrono::NaiveTime::MIN);
    let at = |hours: i64| midnight + TimeDelta::hours(hours);
    let set_clock = |hours: i64| {
        let date = at(hours).format("date: %a, %d %b %Y %T GMT\r\n");
        odoo.with(|odoo| odoo.headers = date.to_string());
    };
    let cursor = format!("UPDATE connections SET polled_until = '{}'", at(-2));
    world.database().execute(&cursor);
    let process = Process::start(&world, &odoo);
    let long_before = at(-70).format("%F %T").to_string();

    post_invoice(&odoo, 1, 1, &long_before);
    set_clock(-1);
    assert_eq!(process.poll().await, [""; 0]);
    set_clock(0);
    assert_eq!(process.poll().await, ["web/1"]);

    // The next day's list has that change too, which is not read again.
    set_clock(1);
    assert_eq!(process.poll().await, [""; 0]);
    post_invoice(&odoo, 2, 2, &long_before);
    set_clock(24);
    assert_eq!(process.poll().await, ["web/2"]);
}

#[db_test(either)]
async fn a_rewound_cursor_has_known_changes_read_again(world: World) {
    let odoo = FakeOdoo::start();
    sell_and_check(&world, &odoo).await;
    let process = Process::start(&world, &odoo);
    post_invoice(&odoo, 1, 1, &just_now(&world));
    process.poll().await;

    let rewound = days_ago(&world, 14);
    world.database().execute(&format!(
        "UPDATE connections SET polled_until = '{rewound}'"
    ));

    assert_eq!(process.poll().await, ["web/1"]);
}

#[db_test(either)]
async fn a_booking_that_names_no_sale_has_its_customers_old_orders_checked(world: World) {
    let odoo = FakeOdoo::start();
    sell_long_ago(&world, &odoo, 2).await;
    let process = Process::start(&world, &odoo);

    for (id, label, expected) in [
        (1, "S00002 by bank", "web/2"),
        (2, "Chargeback", "web/1 web/2"),
    ] {
        let item = json!({"id": id, "name": label, "partner_id": 1, "reconciled": false});
        let record = ("account.move.line", dated(item, &just_now(&world)));
        odoo.with(|odoo| odoo.polls.records.push(record));

        let mut reads = process.poll().await;
        reads.sort();
        assert_eq!(reads.join(" "), expected, "{label}");
    }
}

#[db_test(either)]
async fn a_burst_of_invoices_holds_up_no_shipment_and_survives_a_restart(world: World) {
    const INVOICES: u32 = 500;
    let odoo = FakeOdoo::start();
    sell_long_ago(&world, &odoo, INVOICES + 1).await;
    let process = Process::start(&world, &odoo);
    let write_date = just_now(&world);
    for id in 1..=INVOICES {
        post_invoice(&odoo, id, id, &write_date);
    }
    let requests_before = odoo.all_requests().len();

    // Odoo's rate limit ends the first round after 200 sales.
    odoo.with(|odoo| odoo.polls.reads_left = Some(20));
    let mut reads = process.poll().await;
    assert_eq!(reads.len(), 200);

    // The new process does not even find the invoices in its list.
    odoo.with(|odoo| {
        odoo.polls.reads_left = None;
        odoo.polls.records.clear();
        odoo.changed = vec![shipped(INVOICES + 1, &write_date)];
    });
    let second_poll = Process::start(&world, &odoo).poll().await;
    assert_eq!(second_poll[0], "web/501");
    assert_eq!(world.count("shipments"), 1);
    reads.extend(second_poll);

    reads.retain(|reference| reference != "web/501");
    assert_eq!(reads.len(), 500, "each sale is read once");
    assert_eq!(
        world.count("order_checks WHERE checked_at IS NOT NULL"),
        501
    );

    let requests = odoo.all_requests().len() - requests_before;
    assert!(requests < 2 * 500, "{requests}");
}

#[db_test(either)]
async fn a_list_that_fails_halfway_resumes_and_holds_the_cursor_back(world: World) {
    let odoo = FakeOdoo::start();
    sell_long_ago(&world, &odoo, 2).await;
    let process = Process::start(&world, &odoo);
    process.poll().await;
    let cursor = world.rows("SELECT polled_until FROM connections");

    // The only invoice of the second sale is on the second page.
    let write_date = just_now(&world);
    for id in 1..=500 {
        post_invoice(&odoo, id, 1, &write_date);
    }
    post_invoice(&odoo, 501, 2, &write_date);

    odoo.script(
        "account.move/web_search_read",
        &[Action::Execute, Action::RateLimit(1)],
    );
    assert_eq!(process.poll().await, ["web/1"]);
    assert!(process.has_failed());
    assert_eq!(world.rows("SELECT polled_until FROM connections"), cursor);

    odoo.with(|odoo| odoo.polls.lists.clear());
    assert_eq!(process.poll().await, ["web/2"]);
    assert!(!process.has_failed());
    assert_eq!(
        odoo.with(|odoo| odoo.polls.lists[0].clone()),
        ("account.move".to_owned(), 500)
    );
}

#[db_test]
async fn the_erp_is_down_only_after_repeated_failures_or_a_rejected_key(world: World) {
    use HealthState::{Failing, Healthy};

    let odoo = FakeOdoo::start();
    sell_and_check(&world, &odoo).await;
    let process = Process::start(&world, &odoo);

    let (lost, answered) = (Action::ExecuteThenCut, Action::Execute);
    let wrong_key = Action::Error(401, "werkzeug.exceptions.Unauthorized");
    for (poll, (response, expected)) in [
        (lost, Healthy),
        (lost, Healthy),
        (answered, Healthy),
        (lost, Healthy),
        (lost, Healthy),
        (lost, Failing),
        (lost, Failing),
        (answered, Healthy),
        (wrong_key, Failing),
    ]
    .into_iter()
    .enumerate()
    {
        odoo.script("account.move/web_search_read", &[response]);
        process.poll().await;
        assert_eq!(process.has_failed(), response != answered, "poll {poll}");
        assert_eq!(process.state(), expected, "poll {poll}");
    }
}

#[db_test(either)]
async fn the_erp_is_not_down_while_some_checks_succeed(world: World) {
    let odoo = FakeOdoo::start();
    sell_long_ago(&world, &odoo, 2).await;
    let process = Process::start(&world, &odoo);

    let write_date = just_now(&world);
    odoo.with(|odoo| {
        odoo.polls.unreadable = Some("web/1");
        odoo.changed = vec![shipped(1, &write_date), shipped(2, &write_date)];
    });

    for (due, expected) in [
        ("true", HealthState::Healthy),
        ("failing_since IS NOT NULL", HealthState::Failing),
    ] {
        for _ in 0..3 {
            let make_due = format!("UPDATE order_checks SET due_at = ordered_at WHERE {due}");
            world.database().execute(&make_due);
            process.poll().await;
        }
        assert_eq!((process.has_failed(), process.state()), (true, expected));
    }
}

#[db_test(either)]
async fn reads_resume_after_a_rate_limit(world: World) {
    let odoo = FakeOdoo::start();
    let shop = connect(&world, &odoo);
    let write_date = just_now(&world);
    for id in 1..=11 {
        sell(&world, &shop, id).await;
        odoo.with(|odoo| odoo.changed.push(shipped(id, &write_date)));
    }
    let process = Process::start(&world, &odoo);

    odoo.with(|odoo| odoo.polls.reads_left = Some(1));
    process.poll().await;
    assert_eq!((world.count("shipments"), process.has_failed()), (10, true));
    assert_eq!(
        world.count("order_checks WHERE failing_since IS NOT NULL"),
        3,
        "then Odoo is left alone"
    );

    odoo.with(|odoo| odoo.polls.reads_left = None);
    process.poll().await;
    assert_eq!(
        (world.count("shipments"), process.has_failed()),
        (11, false)
    );
}

#[db_test(either)]
async fn a_sale_that_cannot_be_read_holds_up_no_other_and_is_named_in_the_end(world: World) {
    let odoo = FakeOdoo::start();
    sell_long_ago(&world, &odoo, 4).await;
    let process = Process::start(&world, &odoo);
    let named = || world.rows("SELECT external_order_id FROM issues WHERE code = 'check_failing'");
    let has_failed_for_an_hour = || {
        let since = minutes_from_now(&world, -60);
        let update =
            format!("UPDATE order_checks SET failing_since = '{since}', due_at = '{since}'");
        world
            .database()
            .execute(&format!("{update} WHERE failing_since IS NOT NULL"));
    };

    // While no check succeeds, the fault may be the connection's.
    let write_date = just_now(&world);
    odoo.with(|odoo| {
        odoo.polls.unreadable = Some("web/1");
        odoo.changed = vec![shipped(1, &write_date)];
    });
    process.poll().await;
    has_failed_for_an_hour();
    process.poll().await;
    assert_eq!((named(), process.has_failed()), (vec![], true));

    // Nor does a round end that error in which the check only waits for its next try.
    process.poll().await;
    assert!(process.has_failed());

    // The sale shares a request with two shipments, and is ahead of an invoice.
    world
        .database()
        .execute("UPDATE order_checks SET failing_since = NULL, due_at = ordered_at");
    odoo.with(|odoo| {
        odoo.changed
            .extend([2, 3].map(|id| shipped(id, &write_date)));
    });
    post_invoice(&odoo, 1, 4, &write_date);
    process.poll().await;
    assert_eq!(
        (
            world.count("shipments"),
            world.count("order_checks WHERE checked_at IS NOT NULL")
        ),
        (2, 3)
    );
    assert_eq!(named(), Vec::<Value>::new());

    has_failed_for_an_hour();
    process.poll().await;
    assert_eq!(
        (named(), process.has_failed()),
        (vec![json!({"external_order_id": "1"})], false)
    );

    odoo.with(|odoo| odoo.polls.unreadable = None);
    has_failed_for_an_hour();
    process.poll().await;
    assert_eq!((named(), world.count("shipments")), (vec![], 3));
}
