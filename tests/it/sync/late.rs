//! After an outage, what a shop has said comes late, or in another order. Its order ends as it would have without the outage, or people
//! hear of it.

use serde_json::{Value, json};

use super::catch_up::order;
use super::reasons;
use crate::harness::woocommerce::{Woo, inbox, work};
use crate::harness::world::{World, on_both_databases};

/// Order 1001 as it is at this hour.
fn at(hour: u8, status: &str, is_paid: bool) -> Value {
    let mut order = order(1, &format!("2026-12-17T{hour:02}:00:00"));
    (order["status"], order["date_paid_gmt"]) = (status.into(), is_paid.then_some("2026-12-17T07:30:00").into());
    order
}

/// Whether one line waits for people, and it holds these words.
fn says(world: &World, words: &str) -> bool {
    println!("{:?}", reasons(world));
    matches!(&reasons(world)[..], [one] if one.contains(words))
}

on_both_databases! {
    async fn people_hear_once_of_a_payment_whose_order_was_cancelled_here_while_it_waited(world: World) {
        let (shop, inbox) = (Woo::connect(&world, &[]).await, inbox(&world, &[]));
        shop.send_order(&at(7, "on-hold", false)).await;
        work(&world, &inbox).await;
        world.database().execute("UPDATE orders SET status = 'cancelled'");
        for hour in [8, 9] {
            shop.send_order(&at(hour, "processing", true)).await;
            work(&world, &inbox).await;
            assert!(says(&world, "paid in the shop, and it is cancelled here"));
        }
        world.database().execute("UPDATE deliveries SET state = 'done' WHERE state = 'stuck'");
        shop.send_order(&at(10, "cancelled", true)).await;
        work(&world, &inbox).await;
        assert_eq!((reasons(&world), world.count("payments")), (Vec::new(), 0));
    }
}
