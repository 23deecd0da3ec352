//! Orders that are compared with figures which the test chooses, in place of an ERP's.

use model::ledger::{ErpGoods, ErpSale};
use order_service::connectors;
use order_service::db::Db;
use order_service::issues::of_erp;
use order_service::order::{differences, ledger};
use order_service::store::connection::{Connection, Destination};
use order_service::store::order;
use order_service::store::order_check::{self, Check, Verdict};
use serde_json::json;

use super::odoo::OPTIONS;
use super::relay::{remote, set};
use super::settings::config;
use super::world::{TENANT, World};

/// Connects an Odoo that is never called, and creates orders of 30.00 EUR that it has. Returns their ids.
pub async fn exported<const N: usize>(world: &World, customers: [&str; N]) -> [String; N] {
    let shop = world.shop();
    let odoo = remote(TENANT, Destination::Erp, "odoo", "http://127.0.0.1:1/");
    set(
        world,
        &Connection {
            options: OPTIONS.to_owned(),
            ..odoo
        },
    );
    let mut order_ids = Vec::new();
    for (number, customer) in customers.iter().enumerate() {
        let body = json!({
            "customer": {"name": customer}, "currency": "EUR", "pricesIncludeTax": true,
            "items": [{"lineId": "1", "sku": "MUG", "qty": 3, "total": 30}], "totals": {"gross": 30},
        });
        let created = shop
            .post("/v1/orders", &number.to_string(), &body)
            .await
            .expect(201)
            .json();
        order_ids.push(created["orderId"].as_str().expect("an id").to_owned());
    }
    world
        .database()
        .execute("UPDATE orders SET status = 'confirmed'; UPDATE outbox SET state = 'delivered'");
    order_ids.try_into().expect("one for each customer")
}

/// Checks an order against a sale that has all its goods on a delivery, and one invoice.
pub fn check(world: &World, order_id: &str, invoice: &str, total: &str) {
    let db =
        &mut Db::open(&config(world.database().url(), &[]).database).expect("the database opens");
    let row = order::find(db, TENANT, &order_id.into())
        .expect("the database works")
        .expect("the order exists");
    let ledger = ledger::load(db, TENANT, &row).expect("the database works");
    let invoice = json!({"kind": "invoice", "number": invoice, "posted": true, "total": total});
    let books = json!({"total": total, "toInvoice": "0", "reversed": "0", "documents": [invoice]});
    let lines = ledger.order().items.iter().map(|line| {
        (
            line,
            ErpGoods {
                open: Some(line.qty),
                ..ErpGoods::default()
            },
        )
    });
    let comparison = ledger.compare(&ErpSale {
        books: Some(order::read(&books.to_string()).expect("they are books")),
        lines: lines.collect(),
        ..ErpSale::default()
    });
    let erp = connectors::capabilities(db, TENANT).expect("the database works");
    let mut verdict = Verdict::NotChecked;
    of_erp::update(db, TENANT, &row, |issues| {
        verdict = differences::review(issues, &comparison, &ledger, erp, false);
    })
    .expect("the database works");
    let check = Check {
        verdict,
        comparison: Some(comparison),
        checked_at: db.now().ok(),
        due_at: None,
    };
    order_check::save(db, TENANT, &row, &check).expect("the database works");
}
