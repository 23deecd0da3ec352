//! Requests pile up while the database stands still. Afterwards the service works for clients that are still there.

use serde_json::json;

use crate::harness::database::Dialect;
use crate::harness::head::Head;
use crate::harness::http::Caller;
use crate::harness::orders::{smallest, with};
use crate::harness::raw::RawConnection;
use crate::harness::rival::Rival;
use crate::harness::woocommerce::{Capture, SECRET, Woo};
use crate::harness::world::{World, on_both_databases};

/// One connection, and no request ends by a time-out of the service.
const ONE_AT_A_TIME: &[(&str, &str)] =
    &[("ORDERS_POOL_SIZE", "1"), ("ORDERS_POOL_TIMEOUT", "60s"), ("ORDERS_BODY_TIMEOUT", "5m")];

/// Takes a first order, and then lets the database stand still.
async fn stall(world: &World) -> (Caller, Rival) {
    let shop = world.shop();
    shop.post("/v1/orders", "first", &smallest()).await.expect(201);
    let lock = if world.dialect() == Dialect::Postgres { "LOCK TABLE orders" } else { "SELECT 1" };
    (shop, Rival::begin(world.database(), lock))
}

fn send(world: &World, head: Head, body: &[u8]) -> RawConnection {
    let mut client = world.raw();
    client.send(&head.with_body(body));
    client
}

/// Sends an order with so many blanks behind it. `name` is its key and its `externalOrderId`.
fn order(world: &World, shop: &Caller, name: &str, blanks: usize) -> RawConnection {
    let body = with(&json!({"channel": "web", "externalOrderId": name})).to_string() + &" ".repeat(blanks);
    send(world, Head::command(shop, "/v1/orders").line(format!("Idempotency-Key: {name}")), body.as_bytes())
}

/// The service answers a second after the request. So the requests before it are in their lines by then, and have waited long.
fn give_up(mut client: RawConnection) {
    client.finish_sending();
    assert_eq!(client.answer().status, Some(503));
}

/// Sends 60 orders, and a small one whose client gives up.
fn crowd(world: &World, shop: &Caller, name: &str, blanks: usize) -> Vec<RawConnection> {
    let patient = (0..60).map(|number| order(world, shop, &format!("{name}-{number}"), blanks)).collect();
    give_up(order(world, shop, &format!("{name}-gone"), 0));
    patient
}

fn all_are_taken(clients: impl IntoIterator<Item = RawConnection>) {
    for mut client in clients {
        assert_eq!(client.answer().status, Some(201));
    }
}

const FIRST_OF_THE_NEW_CROWD: &str = "min(created_at) FROM orders WHERE external_order_id LIKE 'new-%'";

fn overtakes_the_old_crowd(world: &World, moment: &str) {
    let overtaken =
        world.count(&format!("orders WHERE external_order_id LIKE 'old-%' AND created_at > (SELECT {moment})"));
    assert!(overtaken > 15, "{moment}: {overtaken}");
}

on_both_databases! {
    async fn commands_whose_clients_give_up_leave_the_line(world: World) {
        world.restart(ONE_AT_A_TIME).await;
        let (shop, stall) = stall(&world).await;
        ["a", "b", "c", "d", "e"].map(|name| order(&world, &shop, name, 0)).into_iter().for_each(give_up);
        stall.roll_back();
        shop.post("/v1/orders", "last", &smallest()).await.expect(201);
        assert!((2..=3).contains(&world.count("orders")), "only a command that had the connection goes on");
    }

    async fn a_command_whose_body_waits_unread_leaves_the_line_too(world: World) {
        world.restart(ONE_AT_A_TIME).await;
        let (shop, stall) = stall(&world).await;
        let patient: Vec<_> = (0..8).map(|number| order(&world, &shop, &format!("large-{number}"), 33_000)).collect();
        give_up(order(&world, &shop, "small", 0));
        give_up(order(&world, &shop, "unread", 33_000));
        stall.roll_back();
        all_are_taken(patient);
        assert_eq!(world.count("orders WHERE external_order_id LIKE 'large-%' OR external_order_id = 'unread'"), 8);
    }

    async fn the_newest_large_commands_overtake_though_no_client_was_seen_to_leave(world: World) {
        world.restart(ONE_AT_A_TIME).await;
        let (shop, stall) = stall(&world).await;
        let (old, new) = (crowd(&world, &shop, "old", 33_000), crowd(&world, &shop, "new", 33_000));
        stall.roll_back();
        all_are_taken(old.into_iter().chain(new));
        overtakes_the_old_crowd(&world, FIRST_OF_THE_NEW_CROWD);
    }

    async fn webhooks_and_the_newest_commands_overtake_in_an_overloaded_line(world: World) {
        let woo = Woo::connect(&world, &[]).await;
        world.restart(&[ONE_AT_A_TIME, &[SECRET]].concat()).await;
        let Capture { headers, body } = Capture::signed("coupon.created", &json!({}));
        let lines = headers.iter().map(|(name, value)| format!("{name}: {value}"));
        let (shop, stall) = stall(&world).await;
        let old = crowd(&world, &shop, "old", 0);
        let mut webhook = send(&world, lines.fold(Head::new("POST", &woo.path), Head::line), &body);
        let new = crowd(&world, &shop, "new", 0);
        stall.roll_back();
        all_are_taken(old.into_iter().chain(new));
        assert_eq!((webhook.answer().status, world.count("orders")), (Some(200), 121));
        overtakes_the_old_crowd(&world, "received_at FROM deliveries");
        overtakes_the_old_crowd(&world, FIRST_OF_THE_NEW_CROWD);
    }
}
