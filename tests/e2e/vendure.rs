//! From a real shop to a real ERP, with responses lost on every link. Each purchase creates one
//! order and one sale, and each shipment one parcel in the shop. `make test-shop` installs both and
//! runs it.

mod changes;
mod trade;

use std::time::Duration;

use crate::tryton::server::Tryton;
use rust_decimal::Decimal;
use serde_json::{Value, json};
use support::database::{Database, Dialect};
use support::lossy_proxy::LossyProxy;
use support::wait::until;
use trade::{Shop, poll_now, serve, tell};

/// How long the way of one order to the ERP may take on a busy machine.
const LIMIT: Duration = Duration::from_mins(1);

/// What visitors buy, and which answer of the ERP is lost on the way of their order: to the
/// customer, the sale, the quotation and the confirmation.
const PURCHASES: [(&[(&str, u32)], &str); 4] = [
    (&[("MUG-01", 2)], "/party.party?"),
    (&[("MUG-01", 3), ("TEE-BLK-M", 2)], "/sale.sale?"),
    (&[("TEE-BLK-M", 7)], "/quote"),
    (&[("TEE-BLK-M", 1), ("MUG-01", 12)], "/confirm"),
];

fn sell(dialect: Dialect) {
    let (tryton, database) = (Tryton::start(), Database::migrated(dialect));
    let to_erp = LossyProxy::to(tryton.address());
    let (service, key) = serve(&database, &tryton, to_erp.address());
    let to_service = LossyProxy::to(service.address());
    let shop = Shop::open(to_service.address(), &key);

    let mut bought = Vec::new();
    for (basket, lost) in PURCHASES {
        to_service.lose_response_to("/v1/orders");
        to_erp.lose_response_to(lost);
        bought.push(shop.buy(basket));
        until(LIMIT, "the order is confirmed", || {
            database.count("orders WHERE status = 'confirmed'")
                == i64::try_from(bought.len()).expect("there are few")
        });
    }

    let lost = PURCHASES.len();
    assert_eq!((to_service.faults(), to_erp.faults()), (lost, lost));
    assert_eq!(
        (to_service.posts("/v1/orders"), to_erp.posts("/sale.sale?")),
        (2 * lost, lost)
    );
    let orders =
        database.rows("SELECT external_order_id, document FROM orders ORDER BY created_at");
    assert_eq!(orders.iter().map(order).collect::<Vec<_>>(), bought);
    let sales = "SELECT substr(web_id, 6) AS number, printf('%.2f', total_amount_cache) AS total FROM sale_sale ORDER BY id";
    assert_eq!(tryton.rows(sales), bought);

    let numbers = [0, 1].map(|at| bought[at]["number"].as_str().expect("a number is text"));
    ship_and_cancel(&tryton, &to_erp, &database, &shop, numbers);
}

/// The two mugs of one order leave one after the other, the second without its number at first. The
/// staff cancel another order.
fn ship_and_cancel(
    tryton: &Tryton,
    to_erp: &LossyProxy,
    database: &Database,
    shop: &Shop,
    [mugs, other]: [&str; 2],
) {
    let to_shop = LossyProxy::to(shop.address());
    tell(database, to_shop.address());
    let heard = || database.count("outbox WHERE destination = 'shop:shop' AND state = 'delivered'");
    let reaches_the_shop = |act: &mut dyn FnMut()| {
        let (before, lost) = (heard(), to_erp.faults());
        to_shop.lose_response_to("/order-service");
        act();
        to_erp.lose_response_to("GET ");
        poll_now(database);
        until(LIMIT, "an answer of the ERP is lost", || {
            to_erp.faults() > lost
        });
        poll_now(database);
        until(LIMIT, "the shop has heard of it", || heard() > before);
    };
    let parcel =
        |number: &str| json!({"method": "DHL", "trackingCode": number, "lines": [{"quantity": 1}]});
    let (sale, mut shipment) = (format!("shop/{mugs}"), 0);

    reaches_the_shop(&mut || shipment = tryton.ship(&sale, 1, Some("JD01")));
    assert_eq!(
        shop.shows(mugs),
        json!({"state": "PartiallyShipped", "fulfillments": [parcel("JD01")]})
    );
    reaches_the_shop(&mut || shipment = tryton.ship(&sale, 1, None));
    reaches_the_shop(&mut || {
        tryton.staff(
            &format!("PUT stock.shipment.out/{shipment}"),
            &json!({"shipping_reference": "JD02"}),
        );
    });
    reaches_the_shop(&mut || tryton.cancel(&format!("shop/{other}")));

    assert_eq!(
        shop.shows(mugs),
        json!({"state": "Shipped", "fulfillments": [parcel("JD01"), parcel("JD02")]})
    );
    assert_eq!(
        shop.shows(other),
        json!({"state": "Cancelled", "fulfillments": []})
    );
    assert_eq!(
        (to_shop.faults(), to_shop.posts("/order-service")),
        (4, 5),
        "only the cancel is sent twice"
    );
    assert_eq!(
        (
            database.count("shipments"),
            database.count("orders WHERE status = 'cancelled'")
        ),
        (2, 1)
    );
}

/// The shop's number and the total of an order of the service.
fn order(row: &Value) -> Value {
    let document = row["document"].as_str().expect("a document is text");
    let document: Value = serde_json::from_str(document).expect("a document is JSON");
    let total: Decimal = document["totals"]["gross"]
        .as_str()
        .and_then(|gross| gross.parse().ok())
        .expect("an amount");
    json!({"number": row["external_order_id"], "total": format!("{total:.2}")})
}

mod each_sale_and_parcel_is_created_once {
    use super::{Dialect, sell};

    #[test]
    fn sqlite() {
        sell(Dialect::Sqlite);
    }

    #[test]
    fn postgres() {
        sell(Dialect::Postgres);
    }
}
