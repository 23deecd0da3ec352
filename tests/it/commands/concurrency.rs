//! Concurrent commands with different keys on the same stock or order: no overselling, no
//! overpayment and no deadlock.

use futures_util::future::{join, join_all, join4};
use futures_util::{StreamExt, stream};
use reqwest::Method;
use serde_json::json;

use crate::commands::payments::{order, pay, teller};
use crate::commands::reservations::reserve;
use crate::commands::stock::{level, put, warehouse};
use support::database::Dialect;
use support::db_test;
use support::http::{Caller, Response, send};
use support::process::Process;
use support::transaction::{OpenTransaction, until_waiting};
use support::world::World;

/// The statuses of the answers, in order of size.
fn statuses(answers: &[Response]) -> Vec<u16> {
    let mut statuses: Vec<u16> = answers
        .iter()
        .map(|answer| answer.status.as_u16())
        .collect();
    statuses.sort_unstable();
    statuses
}

/// One success; the rest are rejected.
fn one_of(requests: usize) -> Vec<u16> {
    let mut expected = vec![409; requests];
    expected[0] = 201;
    expected
}

/// The same caller at the service of the test, and where a second process may serve the database,
/// at that one too.
fn entrances(world: &World, caller: Caller) -> (Vec<Caller>, Option<Process>) {
    match world.dialect() {
        Dialect::Sqlite => (vec![caller], None),
        Dialect::Postgres => {
            let process = world.process(&[]);
            (vec![caller.at(process.address()), caller], Some(process))
        }
    }
}

#[db_test]
async fn the_last_item_is_reserved_once(world: World) {
    let (entrances, _process) = entrances(&world, warehouse(&world));
    put(&entrances[0], "ABC", "s1", "1").await.expect(201);
    let requests = entrances.iter().cycle().take(16).enumerate();
    let answers = join_all(requests.map(async |(number, caller)| {
        reserve(caller, &format!("r{number}"), &[("ABC", "1")]).await
    }))
    .await;
    assert_eq!(statuses(&answers), one_of(16));
    assert!(
        answers
            .iter()
            .all(|answer| answer.status == 201 || answer.error() == "InsufficientStock")
    );
    assert_eq!(
        (
            world.count("reservations"),
            world.count("reservation_lines")
        ),
        (1, 1)
    );
    assert_eq!(level(&entrances[0], "ABC").await, ["1", "1", "0"]);
}

#[db_test]
async fn an_order_is_paid_in_full_once(world: World) {
    let (entrances, _process) = entrances(&world, teller(&world));
    let order_id = order(&world, "o1", "39.90").await;
    let requests = entrances.iter().cycle().take(16).enumerate();
    let answers = join_all(requests.map(async |(number, caller)| {
        pay(caller, &format!("p{number}"), &order_id, "39.90", None).await
    }))
    .await;
    assert_eq!(statuses(&answers), one_of(16));
    assert!(
        answers
            .iter()
            .all(|answer| answer.status == 201 || answer.error() == "Overpayment")
    );
    assert_eq!(world.count("payments"), 1);
    assert_eq!(
        world.rows("SELECT paid_amount, version FROM orders"),
        [json!({"paid_amount": "39.9", "version": 2})]
    );
}

#[db_test]
async fn concurrent_partial_payments_add_up(world: World) {
    let (entrances, _process) = entrances(&world, teller(&world));
    let order_id = order(&world, "o1", "39.90").await;
    let requests = entrances.iter().cycle().take(12).enumerate();
    let answers = join_all(requests.map(async |(number, caller)| {
        pay(caller, &format!("p{number}"), &order_id, "3.30", None).await
    }))
    .await;
    assert_eq!(statuses(&answers), [201; 12]);
    assert_eq!(
        world.rows("SELECT paid_amount, version FROM orders"),
        [json!({"paid_amount": "39.6", "version": 13})]
    );
    let positions =
        world.rows("SELECT position FROM outbox WHERE kind = 'payment.received' ORDER BY position");
    assert_eq!(
        positions,
        (2..=13)
            .map(|position| json!({"position": position}))
            .collect::<Vec<_>>()
    );
}

#[db_test]
async fn concurrent_payments_with_one_reference_create_one_payment(world: World) {
    let (entrances, _process) = entrances(&world, teller(&world));
    let order_id = order(&world, "o1", "39.90").await;
    let requests = entrances.iter().cycle().take(8).enumerate();
    let answers = join_all(requests.map(async |(number, caller)| {
        pay(caller, &format!("p{number}"), &order_id, "1", Some("pi_1")).await
    }))
    .await;
    assert_eq!(statuses(&answers), one_of(8));
    assert!(
        answers
            .iter()
            .all(|answer| answer.status == 201 || answer.error() == "DuplicatePayment")
    );
    assert_eq!(
        world.rows("SELECT reference FROM payments"),
        [json!({"reference": "pi_1"})]
    );
}

/// Two that lock the same rows in opposite orders would wait for each other, and the database
/// would end one of them.
#[db_test]
async fn lines_in_opposite_order_do_not_deadlock(world: World) {
    let (entrances, _process) = entrances(&world, warehouse(&world));
    put(&entrances[0], "A", "a", "1000").await.expect(201);
    put(&entrances[0], "B", "b", "1000").await.expect(201);
    let rounds = entrances
        .iter()
        .cycle()
        .take(40)
        .enumerate()
        .map(async |(number, caller)| {
            let key = |what: &str| format!("{what}{number}");
            let (there, back, a, b) = (key("there"), key("back"), key("a"), key("b"));
            let answers = join4(
                reserve(caller, &there, &[("A", "1"), ("B", "1")]),
                reserve(caller, &back, &[("B", "1"), ("A", "1")]),
                put(caller, "A", &a, "1000"),
                put(caller, "B", &b, "1000"),
            )
            .await;
            let path = |answer: &Response| {
                format!(
                    "{}/release",
                    answer.json()["links"]["self"].as_str().expect("a link")
                )
            };
            let released = caller
                .post(&path(&answers.0), &key("release"), &json!({}))
                .await;
            [answers.0, answers.1, answers.2, answers.3, released]
                .map(|answer| answer.status.as_u16())
        });
    assert_eq!(
        stream::iter(rounds).buffered(8).collect::<Vec<_>>().await,
        [[201, 201, 200, 200, 200]; 40]
    );
    assert_eq!(level(&entrances[0], "A").await, ["1000", "40", "960"]);
    assert_eq!(level(&entrances[0], "B").await, ["1000", "40", "960"]);
}

#[db_test]
async fn a_cancel_and_a_reservation_of_the_same_order_leave_no_stock_held(world: World) {
    let (warehouse, shop) = (warehouse(&world), world.shop());
    put(&warehouse, "ABC", "s1", "1000").await.expect(201);
    for round in 0..10 {
        let order_id = order(&world, &format!("o{round}"), "1").await;
        let cancel = format!("/v1/orders/{order_id}/cancel");
        let key = format!("k{round}");
        let body = json!({"items": [{"sku": "ABC", "qty": 1}], "orderId": order_id});
        let reserving = warehouse.post("/v1/reservations", &key, &body);
        let nothing = json!({});
        let (reserved, cancelled) = join(reserving, shop.post(&cancel, &key, &nothing)).await;
        cancelled.expect(200);
        assert!(
            reserved.status == 201 || reserved.error() == "OrderClosed",
            "{}",
            reserved.text()
        );
    }
    assert_eq!(level(&warehouse, "ABC").await, ["1000", "0", "1000"]);
}

/// The client's timeout is for its key. A row that somebody else has locked for a moment is waited
/// for all the same.
#[db_test(postgres)]
async fn a_client_that_does_not_wait_for_its_key_still_gets_past_a_locked_row(world: World) {
    let warehouse = warehouse(&world);
    put(&warehouse, "ABC", "s1", "1").await.expect(201);
    let holder = OpenTransaction::begin(
        world.database(),
        "SELECT * FROM stock WHERE tenant_id = 'acme' FOR UPDATE",
    );

    let request = warehouse
        .request(Method::POST, "/v1/reservations")
        .header("Idempotency-Key", "r1");
    let body = json!({"items": [{"sku": "ABC", "qty": 1}]});
    let reserving = send(request.header("Prefer", "wait=0").json(&body));
    let freeing = async {
        until_waiting(world.database(), 1).await;
        holder.roll_back();
    };
    let (reserved, ()) = join(reserving, freeing).await;
    reserved.expect(201);
    assert_eq!(world.count("reservations"), 1);
}
