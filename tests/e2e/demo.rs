//! A temporary demo of a shop, the service and an ERP. `make demo` runs it until Ctrl-C.

#[allow(dead_code, reason = "shared with the end-to-end tests")]
mod tryton {
    pub mod server;
}
#[allow(dead_code, reason = "shared with the end-to-end tests")]
mod vendure {
    pub mod trade;
}

use std::time::Duration;

use support::database::{Database, Dialect};
use support::wait::eventually;
use tryton::server::Tryton;
use vendure::trade::{Shop, new_key, poll_now, serve, tell};

/// Longer than anybody looks.
const A_YEAR: Duration = Duration::from_hours(365 * 24);

#[tokio::main(flavor = "current_thread")]
async fn main() {
    println!("Starting an ERP (Tryton), the order service and a shop (Vendure) ...");
    let (tryton, database) = (Tryton::start(), Database::migrated(Dialect::Sqlite));
    let (service, key) = serve(&database, &tryton, tryton.address());
    let desk = new_key(
        &database,
        "desk",
        "orders:read,orders:write,operations:read,operations:manage",
    );
    let shop = Shop::open(service.address(), &key);
    tell(&database, shop.address());
    println!(
        "\n  Buy something   {shop}\n                  or: node tests/e2e/vendure/buy.mjs {shop} MUG-01 2\n\n  \
         See the order   http://{service}/desk/sign-in#{desk}\n                  Press \"Sign in\". The link holds the key.\n\n  \
         See the sale    here: each one is printed as soon as the ERP has it.\n\n  \
         See the parcel  the warehouse ships each sale in the ERP, and the page of the shop shows the tracking number.\n\n\
         Ctrl-C ends all three.\n",
        shop = shop.url,
        service = service.address(),
    );
    tokio::select! {
        () = ship_sales(&tryton, &database, &shop) => {}
        _ = tokio::signal::ctrl_c() => println!("\nClosed."),
    }
}

/// Prints each confirmed sale that the tables of the ERP hold, and ships it.
async fn ship_sales(tryton: &Tryton, database: &Database, shop: &Shop) {
    let confirmed = "SELECT number, web_id, reference, printf('%.2f', total_amount_cache) AS total FROM sale_sale \
         WHERE state IN ('confirmed', 'processing', 'done') ORDER BY CAST(number AS INTEGER)";
    let mut printed = 0;
    loop {
        let sales = eventually(A_YEAR, "a sale", async || {
            Some(tryton.rows(confirmed)).filter(|sales| sales.len() > printed)
        });
        for sale in &sales.await[printed..] {
            let text = |name: &str| sale[name].as_str().unwrap_or_default().to_owned();
            println!(
                "Tryton: sale {} is the shop's order {}, {} EUR",
                text("number"),
                text("reference"),
                text("total")
            );
            printed += 1;
            ship(tryton, database, shop, &text("web_id")).await;
        }
    }
}

/// Plays the warehouse: a first parcel with one piece of each line, then the rest. Prints what the
/// shop shows after each.
async fn ship(tryton: &Tryton, database: &Database, shop: &Shop, reference: &str) {
    let lines = tryton.rows(&format!(
        "SELECT CAST(l.quantity AS INTEGER) AS qty FROM sale_line l JOIN sale_sale s ON s.id = l.sale \
         WHERE s.web_id = '{reference}' UNION SELECT 1 ORDER BY qty"
    ));
    let (number, mut shipped) = (reference.trim_start_matches("shop/"), 0);
    for line in lines {
        let qty = line["qty"]
            .as_u64()
            .and_then(|qty| u32::try_from(qty).ok())
            .expect("the shop sells whole pieces");
        let tracking = format!("JD{:08}", database.count("shipments") + 1);
        tryton.ship(reference, qty - shipped, Some(&tracking));
        shipped = qty;
        println!("Tryton: a parcel of {number} has left, DHL {tracking}");
        poll_now(database);
        let is_shown =
            async || Some(shop.shows(number)).filter(|order| order.to_string().contains(&tracking));
        let order = eventually(A_YEAR, "the parcel in the shop", is_shown).await;
        println!(
            "Shop:   order {number} is {}, and shows {tracking}",
            order["state"].as_str().unwrap_or_default()
        );
    }
}
