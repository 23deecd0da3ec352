//! Tells the service what happens to a generated order in the shop and at the desk.

use std::time::Duration;

use order_service::db::Db;
use order_service::orders::booked_by_hand;
use order_service::orders::lifecycle::new_operation_id;
use order_service::orders::rows::manual_booking::ManualBooking;
use order_service::orders::rows::{Author, order};
use reqwest::Method;
use serde_json::json;
use support::http::{Caller, send};
use support::relay::relay_config;
use support::world::{TENANT, World};

use super::story::{Change, Money, Story};

/// Plays everything after the order's creation, and returns what staff have booked by hand.
pub async fn play(
    world: &World,
    shop: &Caller,
    (id, number): (&str, usize),
    story: &Story,
) -> Vec<ManualBooking> {
    let path = format!("/v1/orders/{id}");
    let mut by_hand = Vec::new();
    let mut record = async |money: Money| match money {
        Money::Sent(path, body) => {
            let key = uuid::Uuid::new_v4().to_string();
            shop.post(path, &key, &body).await.expect(201);
        }
        Money::BookedByHand(booking) => {
            book(world, id, &booking);
            by_hand.push(booking);
        }
    };

    if let Some(payment) = story.payment(id) {
        record(payment).await;
    }
    if matches!(story.change, Change::AddMug | Change::RemoveMug) {
        let edit = shop.command(Method::PUT, &path, id, &story.orders(number)[1]);
        send(edit.header("If-Match", "*")).await.expect(200);
    }
    for refund in story.refunds(id) {
        record(refund).await;
    }
    if story.change == Change::Cancel {
        let cancel = format!("{path}/cancel");
        shop.post(&cancel, id, &json!({})).await.expect(200);
    }
    by_hand
}

/// Does what closing an issue about unsent money does. Only an imported order raises such issues.
fn book(world: &World, id: &str, booking: &ManualBooking) {
    let mut db = Db::open(&relay_config(world.database(), &[]).database).unwrap();
    db.transaction(Duration::from_secs(10), |db| {
        let row = order::lock(db, TENANT, &id.to_owned().into())?.unwrap();
        let author = Author {
            tenant_id: TENANT,
            client_id: &"clerk".into(),
            operation_id: &new_operation_id(),
            now: db.now()?,
        };
        booked_by_hand::book(db, author, &row, booking)
    })
    .unwrap();
}
