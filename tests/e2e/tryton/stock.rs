//! The stock figures of a real Tryton.

use std::time::Duration;

use connector::Failure;
use connector::erp::Target;
use connector::stock::{Claim, Figure, Figures, Stock};
use order_service::connections::connection::Connection;
use serde_json::{Value, json};
use support::db_test;
use support::world::World;

use super::server::Tryton;
use super::tenant::{config, connection, create, order, relay, shop};

async fn figures(
    world: &World,
    tryton: &Tryton,
    warehouses: &[&Value],
) -> Result<Figures, Failure> {
    Ok(stock(world, tryton, warehouses).await?.figures())
}

async fn stock(world: &World, tryton: &Tryton, warehouses: &[&Value]) -> Result<Stock, Failure> {
    let options = json!({"webShop": tryton.web_shop(), "warehouses": warehouses}).to_string();
    let connection = Connection {
        options,
        ..connection(tryton, tryton.address(), Target::Confirmed)
    };
    let gateways = support::connectors::gateways(
        config(world, tryton.bearer(), &[]).secrets,
        Duration::from_mins(2),
        true,
    );
    Ok(gateways
        .open(&connection)?
        .stock(&|_| ())
        .await?
        .expect("Tryton can be read"))
}

#[db_test(postgres)]
async fn the_figure_is_on_hand_less_open_moves_and_our_drafts(world: World) {
    let tryton = Tryton::start();
    let id = |of: &str| tryton.rows(&format!("SELECT id FROM {of}"))[0]["id"].clone();
    let shirts = async || {
        figures(&world, &tryton, &[])
            .await
            .expect("Tryton responds")["TEE-BLK-M"]
    };
    let pieces = |count: i32| Figure::Quantity(count.into());
    let (shelf, found) = (
        id("stock_location WHERE code = 'STO'"),
        id("stock_location WHERE type = 'lost_found'"),
    );
    let receive = |quantity: u32| {
        let product = id("product_product WHERE code = 'TEE-BLK-M'");
        let values = json!({"product": product, "unit": 1, "quantity": quantity, "from_location": found, "to_location": shelf, "company": 1});
        tryton.staff("POST stock.move", &values)["id"].clone()
    };
    let done = receive(10);
    tryton.execute(&format!(
        "UPDATE stock_move SET state = 'done', effective_date = '2026-01-01' WHERE id = {done}"
    ));
    // This one is only expected.
    receive(50);
    assert_eq!(shirts().await, pieces(10));

    for (number, target, expected) in [
        ("1", Target::Confirmed, 8),
        ("2", Target::Quotation, 6),
        ("3", Target::Draft, 4),
    ] {
        create(&shop(&world, &tryton, target), &order(number)).await;
        relay(&world, &tryton, &[]).drain(&world).await;
        assert_eq!(shirts().await, pieces(expected), "{target:?}");
    }
    tryton.ship("web/1", 1, None);
    assert_eq!(shirts().await, pieces(4));
    tryton.cancel("web/2");
    assert_eq!(shirts().await, pieces(6));

    let chosen = figures(
        &world,
        &tryton,
        &[&id("stock_location WHERE type = 'warehouse'")],
    )
    .await
    .expect("Tryton responds");
    assert_eq!(
        [chosen["TEE-BLK-M"], chosen["MUG-01"], chosen["SHIPPING"]],
        [pieces(6), pieces(0), Figure::Untracked]
    );
    assert!(matches!(
        figures(&world, &tryton, &[&shelf]).await,
        Err(Failure::Misconfigured(_))
    ));
}

#[db_test(either)]
async fn grams_are_taken_from_a_stock_in_kilograms(world: World) {
    let tryton = Tryton::start();
    tryton.kill();
    let kilo = "(SELECT id FROM product_uom WHERE symbol = 'kg')";
    tryton.execute(&format!(
        "UPDATE product_template SET default_uom = {kilo}, sale_uom = {kilo} WHERE code = 'TEE-BLK-M'"
    ));
    tryton.resume();

    for (number, target) in [("1", Target::Draft), ("2", Target::Confirmed)] {
        let mut sent = order(number);
        let line = &mut sent["items"][0];
        (line["qty"], line["unit"], line["unitPrice"]) =
            (json!(2000), json!("GRM"), json!("0.0199"));
        create(&shop(&world, &tryton, target), &sent).await;
        relay(&world, &tryton, &[]).drain(&world).await;
    }

    let mut stock = stock(&world, &tryton, &[]).await.expect("Tryton responds");
    assert_eq!(stock.figures()["TEE-BLK-M"], Figure::Quantity((-4).into()));

    let pending = |qty: u32, unit: &str| Claim {
        code: "TEE-BLK-M".to_owned(),
        qty: qty.into(),
        unit: unit.to_owned(),
        part_of: Vec::new(),
    };
    stock.subtract(&[pending(1000, "GRM"), pending(3, "C62")]);
    assert_eq!(stock.figures()["TEE-BLK-M"], Figure::Quantity((-8).into()));

    tryton.execute(
        "UPDATE product_template SET sale_uom = (SELECT id FROM product_uom WHERE symbol = 'g') \
         WHERE code = 'TEE-BLK-M'",
    );
    let kept_and_sold = async || {
        let stock = self::stock(&world, &tryton, &[])
            .await
            .expect("Tryton responds");
        [stock.figures(), stock.figures_in_pieces()].map(|figures| figures["TEE-BLK-M"])
    };
    let expected = [-4, -4000].map(|qty| Figure::Quantity(qty.into()));
    assert_eq!(kept_and_sold().await, expected);

    // The draft's line and the open move are in grams.
    tryton.execute("UPDATE product_uom SET active = false WHERE symbol = 'g'");
    assert_eq!(kept_and_sold().await, expected);
}
