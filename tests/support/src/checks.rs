//! Orders that are compared with figures which the test chooses, in place of an ERP's.

use books::bookkeeping::BookkeepingProgress;
use books::causes::Causes;
use books::differences;
use ledger::DocumentKind;
use ledger::comparison::{ComparisonContext, compare};
use ledger::sale::{
    Dispatch, DocumentDetails, DocumentOrigin, DocumentStatus, ErpId, Sale, SaleBooks,
    SaleDocument, SaleLine,
};
use order_service::connections::connection::{Connection, Destination};
use order_service::connections::connectors;
use order_service::db::Db;
use order_service::issues::health::{self, ConnectionId, HealthState};
use order_service::issues::of_erp;
use order_service::orders::rows::order;
use order_service::orders::rows::order_check::{self, Check, Verdict};
use order_service::orders::stored_ledger;
use rust_decimal::Decimal;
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

/// The sale of an [`exported`] order, with its three mugs on a delivery, and without books or money.
pub fn open_sale(reference: &str) -> Sale {
    let mugs = SaleLine {
        line_id: Some("1".to_owned()),
        qty: 3.into(),
        open: Some(3.into()),
        ..SaleLine::default()
    };

    Sale {
        reference: reference.to_owned(),
        number: Some("S00001".to_owned()),
        dispatch: Some(Dispatch::Open),
        lines: Some(vec![mugs]),
        shipments: Some(Vec::new()),
        returns: Some(Vec::new()),
        ..Sale::default()
    }
}

/// A posted invoice of a sale.
pub fn posted_invoice(number: &str, total: Decimal) -> SaleDocument {
    SaleDocument {
        id: ErpId(number.to_owned()),
        kind: DocumentKind::Invoice,
        origin: DocumentOrigin::Sale,
        number: Some(number.to_owned()),
        status: DocumentStatus::Posted,
        was_posted: true,
        is_collective: false,
        day: None,
        total,
        taxes: None,
        details: DocumentDetails::default(),
        mail: None,
        posting: ledger::sale::Posting::default(),
    }
}

/// Checks an order against a sale that has all its goods on a delivery, and one invoice.
pub fn check(world: &World, order_id: &str, invoice: &str, total: &str) {
    let total = total.parse().expect("it is an amount");
    check_with(world, order_id, posted_invoice(invoice, total));
}

/// Like [`check`], with this invoice.
pub fn check_with(world: &World, order_id: &str, invoice: SaleDocument) {
    let db =
        &mut Db::open(&config(world.database().url(), &[]).database).expect("the database opens");
    let row = order::find(db, TENANT, &order_id.into())
        .expect("the database works")
        .expect("the order exists");
    let ledger = stored_ledger::load(db, TENANT, &row).expect("the database works");

    let books = SaleBooks {
        total: invoice.total,
        documents: vec![invoice],
        ..SaleBooks::default()
    };
    let sale = Sale {
        books: Some(books),
        ..open_sale(&row.reference)
    };
    let comparison = compare(&ledger, &sale, &ComparisonContext::default());

    let erp = connectors::capabilities(db, TENANT).expect("the database works");
    let mut verdict = Verdict::NotChecked;
    of_erp::update(db, TENANT, &row, |issues| {
        verdict = differences::review(
            issues,
            &comparison,
            &ledger,
            &Causes::default(),
            erp,
            false,
            &BookkeepingProgress::COMPLETE,
        );
    })
    .expect("the database works");
    let check = Check {
        verdict,
        comparison: Some(comparison),
        checked_at: db.now().ok(),
        invoicing_waits_for: None,
        interruption: order_check::Interruption::default(),
    };
    order_check::save(db, TENANT, &row, &check).expect("the database works");
}

/// The state that the desk and `status` show for one of the tenant's connections.
pub fn health_of(world: &World, id: &ConnectionId) -> HealthState {
    let db =
        &mut Db::open(&config(world.database().url(), &[]).database).expect("the database opens");
    let all = health::of_tenant(db, TENANT).expect("the database works");

    let found = all.iter().find(|connection| connection.id == *id);
    found.expect("the tenant has that connection").state
}
