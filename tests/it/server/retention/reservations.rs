//! The cleaner deletes reservations 30 days after they have ended, and no others.

use chrono::TimeDelta;
use order_service::stock;
use order_service_server::cleaner;
use reqwest::Method;
use serde_json::json;
use support::db_test;
use support::http::send;
use support::world::{TENANT, World};

use super::{DAY, clock_plus, connect, sweep};

#[db_test]
async fn only_reservations_that_ended_long_ago_are_deleted(world: World) {
    let database = world.database();
    let shop = world.caller(TENANT, "shop", &["stock:read", "stock:write"]);
    let days_ago = |days: i64| clock_plus(database, -days * DAY);

    let mut paths = Vec::new();
    for (sku, column, days) in [
        ("RELEASED", "released_at", 31),
        ("EXPIRED", "expires_at", 31),
        ("JUST-RELEASED", "released_at", 29),
        ("JUST-EXPIRED", "expires_at", 29),
        ("HELD", "created_at", 900),
    ] {
        let path = format!("/v1/stock/{sku}");
        send(shop.command(Method::PUT, &path, sku, &json!({"onHand": 5})))
            .await
            .expect(201);

        let cart = json!({"items": [{"sku": sku, "qty": 2}]});
        let reserved = shop.post("/v1/reservations", sku, &cart).await.expect(201);
        let id = reserved.json()["reservationId"]
            .as_str()
            .unwrap()
            .to_owned();
        database.execute(&format!(
            "UPDATE reservations SET {column} = {} WHERE reservation_id = '{id}'",
            days_ago(days)
        ));
        paths.push(format!("/v1/reservations/{id}"));
    }
    database.execute(&format!("UPDATE stock SET updated_at = {}", days_ago(900)));

    let db = &mut connect(database);
    assert_eq!(cleaner::due(db).unwrap()[0].reservations, 2);
    let deleted: usize = sweep(database, 1).iter().map(|batch| batch.rows).sum();

    let mut statuses = Vec::new();
    for path in &paths {
        statuses.push(shop.get(path).await.status);
    }
    assert_eq!(statuses, [404, 404, 200, 200, 200]);
    assert_eq!((deleted, world.count("reservation_lines")), (2, 3));

    // A shop that has long been offline still learns of the stock that they have freed.
    let since = db.now().unwrap() - TimeDelta::days(40);
    let changed = stock::list(db, TENANT, Some(since), "", 10).unwrap();
    let skus: Vec<&str> = changed.iter().map(|level| level.sku.as_str()).collect();
    assert_eq!(
        skus,
        ["EXPIRED", "JUST-EXPIRED", "JUST-RELEASED", "RELEASED"]
    );
}

#[db_test(either)]
async fn the_reservations_of_an_earlier_release_are_not_taken_for_a_clock_jump(world: World) {
    world.shop();
    let long_ago = clock_plus(world.database(), -900 * DAY);
    world.database().execute(&format!(
        "INSERT INTO reservations (tenant_id, reservation_id, client_id, operation_id, released_at, created_at) \
         VALUES ('acme', 'rsv_1', 'shop', 'op_1', {long_ago}, {long_ago})"
    ));

    let db = &mut connect(world.database());
    assert!(!cleaner::clock_may_have_jumped(db).unwrap());
    assert_eq!(sweep(world.database(), 10).len(), 1);
}
