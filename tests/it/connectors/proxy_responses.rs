//! Responses from a cache, a login page, a maintenance notice or a firewall are not taken for the
//! ERP's.

use std::io::Write;
use std::net::TcpListener;
use std::thread::JoinHandle;

use insta::assert_snapshot;
use order_service::connections::connection::Destination;
use serde_json::json;
use support::db_test;
use support::erp::{FakeErp, Request, Step, http_response, read};
use support::relay::{
    ManualRelay, create, end_settle_window, make_due, operation, order, outcomes, remote, set,
    shop_with,
};
use support::world::{TENANT, World};

const WINDOW_IS_OVER: (&str, &str) = ("ORDERS_ERP_SETTLE", "0s");

/// A cache that answers each request with the next status, headers and body. It returns the
/// requests.
fn cache(answers: Vec<(u16, &'static str, &'static str)>) -> (String, JoinHandle<Vec<Request>>) {
    let cache = TcpListener::bind("127.0.0.1:0").expect("there is a port");
    let url = format!("http://{}/orders", cache.local_addr().expect("it is bound"));
    let serve = move |(status, headers, body)| {
        let (mut stream, _) = cache.accept().expect("the relay comes");
        let request = read(&mut stream).expect("it asks");
        stream
            .write_all(http_response(status, headers, body).as_bytes())
            .expect("it waits");
        request
    };
    (
        url,
        std::thread::spawn(move || answers.into_iter().map(serve).collect()),
    )
}

#[db_test(either)]
async fn cache_503_and_stale_404_are_inconclusive(world: World) {
    let (shop, relay) = (world.shop(), ManualRelay::new(&world, &[WINDOW_IS_OVER]));
    let (forced, late) = ("age: 3600\r\ncache-control: no-store\r\n", "age: 3600\r\n");
    let (url, asked) = cache(vec![
        (503, "", "Backend fetch failed"),
        (404, forced, ""),
        (404, late, ""),
        (200, "", r#"{"erpReference":"SO-1"}"#),
    ]);
    set(&world, &remote(TENANT, Destination::Erp, "webhook", &url));
    let (_, operation_id) = create(&shop, "1").await;
    let unknown_since = || world.rows("SELECT unknown_since FROM outbox WHERE state = 'waiting'");
    relay.step().await;
    let first = unknown_since();
    make_due(&world);
    assert_eq!(
        (relay.step().await, unknown_since()),
        (1, first),
        "the settle window does not begin anew"
    );
    // The same age, as behind a clock that is an hour late, is of an answer from after the
    // window by now.
    end_settle_window(&world);
    relay.drain(&world).await;
    assert_eq!(
        outcomes(&operation(&shop, &operation_id).await),
        ["unknown", "unknown", "delivered"]
    );
    assert_eq!(
        asked.join().expect("it has answered")[1].header("cache-control"),
        "no-cache"
    );
}

#[db_test(either)]
async fn html_page_confirms_neither_delivery_nor_lookup(world: World) {
    let (erp, relay) = (
        FakeErp::start(),
        ManualRelay::new(&world, &[WINDOW_IS_OVER]),
    );
    let shop = shop_with(&world, &erp, "lookup");
    erp.script(&[Step::Page(200)]);
    erp.script_lookups(&[Step::Page(200), Step::Page(404)]);
    let (order_id, operation_id) = create(&shop, "1").await;
    relay.drain(&world).await;
    let done = operation(&shop, &operation_id).await;
    let seen = ["unknown", "unknown", "unavailable", "delivered"];
    assert_eq!(
        (&done["status"], outcomes(&done)),
        (&json!("succeeded"), seen.map(str::to_owned).to_vec())
    );
    assert_snapshot!(done["erp"]["attempts"][0]["detail"].as_str().unwrap(), @"the ERP returned 200 with an HTML page, probably from a login, a maintenance notice or a firewall: Log in");
    assert_eq!(
        (erp.orders(), &order(&shop, &order_id).await["erpReference"]),
        (vec!["web/1".to_owned()], &json!("SO-1"))
    );
}

#[db_test(either)]
async fn long_response_is_truncated(world: World) {
    let (erp, relay) = (FakeErp::start(), ManualRelay::new(&world, &[]));
    let shop = shop_with(&world, &erp, "lookup");
    let long: &'static str = "x".repeat(1 << 20).leak();
    for (number, step) in [Step::Reject(long), Step::AcceptWith(long)]
        .into_iter()
        .enumerate()
    {
        erp.script(&[step]);
        create(&shop, &number.to_string()).await;
        relay.drain(&world).await;
    }
    for (column, table, most) in [
        ("detail", "attempts", 500),
        ("erp_reference", "orders", 255),
    ] {
        let longest = format!("SELECT max(length({column})) AS longest FROM {table}");
        let longest = world.rows(&longest)[0]["longest"].as_i64();
        assert!(longest <= Some(most), "{column}: {longest:?}");
    }
    assert_eq!(
        world.rows("SELECT status FROM orders ORDER BY created_at"),
        [
            json!({"status": "rejected"}),
            json!({"status": "confirmed"})
        ]
    );
}

#[db_test(either)]
async fn order_blocked_by_a_page_is_retried_then_dead_lettered(world: World) {
    for step in [
        Step::Page(400),
        Step::Page(403),
        Step::Page(404),
        Step::Status(404),
    ] {
        let (erp, relay) = (
            FakeErp::start(),
            ManualRelay::new(&world, &[("ORDERS_RETRY_ATTEMPTS", "3")]),
        );
        let shop = shop_with(&world, &erp, "hold");
        let name = format!("{step:?}");
        erp.always(&name, step);
        let (order_id, operation_id) = create(&shop, &name).await;
        relay.drain(&world).await;
        let stopped = operation(&shop, &operation_id).await;
        assert_eq!(
            (&stopped["status"], outcomes(&stopped)),
            (&json!("unresolved"), vec!["unavailable".to_owned(); 3]),
            "{name}"
        );
        assert_eq!(
            order(&shop, &order_id).await["status"],
            "accepted",
            "{name}: nobody has rejected it"
        );

        // The page is gone, and an operator retries.
        erp.always("nothing holds this", Step::Accept);
        shop.post(
            &format!("/v1/operations/{operation_id}/retry"),
            &name,
            &json!({}),
        )
        .await
        .expect(200);
        relay.drain(&world).await;
        assert_eq!(
            (&order(&shop, &order_id).await["status"], erp.orders().len()),
            (&json!("confirmed"), 1),
            "{name}"
        );
    }
}

#[db_test(either)]
async fn conflict_status_needs_a_successful_lookup(world: World) {
    for look_up in [404, 409] {
        let (erp, relay) = (
            FakeErp::start(),
            ManualRelay::new(&world, &[WINDOW_IS_OVER]),
        );
        let shop = shop_with(&world, &erp, "lookup");
        erp.script(&[Step::Status(409)]);
        erp.script_lookups(&[Step::Status(look_up)]);
        let (_, operation_id) = create(&shop, &look_up.to_string()).await;
        relay.drain(&world).await;
        assert_eq!(
            outcomes(&operation(&shop, &operation_id).await),
            ["unknown", "delivered"]
        );
        assert_eq!(erp.orders(), [format!("web/{look_up}")]);
    }
}

#[db_test(either)]
async fn existing_order_gets_its_erp_reference(world: World) {
    let (erp, relay) = (
        FakeErp::start(),
        ManualRelay::new(&world, &[WINDOW_IS_OVER]),
    );
    let shop = shop_with(&world, &erp, "lookup");
    // The look before the second try comes too early; the ERP answers this try with 409 and
    // nothing else.
    erp.script(&[Step::AcceptThenCut]);
    erp.script_lookups(&[Step::Status(404)]);
    let (order_id, operation_id) = create(&shop, "1").await;
    relay.drain(&world).await;
    assert_eq!(
        outcomes(&operation(&shop, &operation_id).await),
        ["unknown", "already_there"]
    );
    assert_eq!(order(&shop, &order_id).await["erpReference"], "SO-1");
    assert_eq!(
        (
            erp.requests("POST").len(),
            erp.requests("GET").len(),
            erp.orders().len()
        ),
        (2, 2, 1)
    );
}
