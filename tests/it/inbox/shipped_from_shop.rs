//! Staff ship from the shop, and the ERP reports its deliveries. `tests/e2e/odoo` validates them in
//! a real Odoo, and [`super::completed`] has an ERP that reports nothing.

use chrono::TimeDelta;
use insta::assert_snapshot;
use order_service::connections::connection::{Connection, Destination};
use order_service::issues::IssueResolution;
use serde_json::{Value, json};
use support::db_test;
use support::odoo::{FakeOdoo, OPTIONS};
use support::relay::{ManualRelay, poll_erps, relay_config, remote, set};
use support::scripted::Action;
use support::woocommerce::{CHANNEL, Woo, inbox, work};
use support::world::{TENANT, World};

use super::issues::send;
use super::settings::{change, stored};
use super::{answer, codes, has_only, poll, resolve, text};
use crate::server::retention::connect;

const UNKNOWN: &str = r#"{"since":"2026-12-17"}"#;
const SHIPS: &str = r#"{"since":"2026-12-17","shipped":["completed","label-printed"]}"#;

const VALIDATE: &str = "stock.picking/button_validate";
const QUESTION: &str = "completed_not_shipped";
const FOR_STAFF: &str = "delivery_not_validated";

/// A shop that is notified of shipments, and its Odoo.
struct Business<'a> {
    world: &'a World,
    shop: Woo,
    odoo: FakeOdoo,
}

impl<'a> Business<'a> {
    fn open(world: &'a World, settings: &str) -> Business<'a> {
        let shop = Woo::with_settings(world, settings);
        let odoo = FakeOdoo::start();
        let erp = Connection {
            options: OPTIONS.to_owned(),
            ..remote(TENANT, Destination::Erp, "odoo", &odoo.url())
        };
        set(world, &erp);

        // Its messages are only counted.
        let to_shop = Destination::shop(CHANNEL).expect("the channel is short");
        set(
            world,
            &remote(TENANT, to_shop, "webhook", "http://127.0.0.1:1/"),
        );
        let pause = "UPDATE connections SET paused_at = created_at WHERE kind = 'webhook'";
        world.database().execute(pause);

        Business { world, shop, odoo }
    }

    /// Gives a paid order of two shirts a status, so many hours ago, and lets the service follow.
    async fn save(&self, number: usize, status: &str, hours_ago: i64) {
        self.receive(number, status, hours_ago).await;
        self.settle().await;
    }

    async fn receive(&self, number: usize, status: &str, hours_ago: i64) {
        let now = connect(self.world.database()).now().expect("a clock");
        let time = (now - TimeDelta::hours(hours_ago)).format("%FT%T");

        let mut order = poll::order(number, &time.to_string());
        order["status"] = json!(status);
        order["order_key"] = json!(format!("wc_order_{number}"));
        if status == "completed" {
            order["date_completed_gmt"] = order["date_modified_gmt"].clone();
        }
        order["line_items"] = json!([{
            "id": 1, "name": "Shirt", "sku": "TEE", "quantity": 2, "total": "20.00",
            "total_tax": "3.80", "taxes": [{"id": 1, "total": "3.80"}],
        }]);
        order["tax_lines"] = json!([{"rate_id": 1, "rate_percent": 19}]);
        order["shipping_lines"] = json!([]);
        (order["total"], order["total_tax"]) = (json!("23.80"), json!("3.80"));
        send(self.world, &self.shop, &order).await;
    }

    /// Runs the workers often enough for a check, its message, and the checks of the result.
    async fn settle(&self) {
        let relay = ManualRelay::new(self.world, &[]);
        for _ in 0..4 {
            support::relay::make_due(self.world);
            while relay.step().await > 0 {}
            self.check().await;
            work(self.world, &inbox(self.world, &[])).await;
        }
    }

    async fn check(&self) {
        poll_erps(self.world, &relay_config(self.world.database(), &[])).await;
    }

    async fn ship_in_odoo(&self, sale_id: u32) {
        let button = json!({"ids": [sale_id]});
        self.odoo.with(|odoo| odoo.validate_delivery(&button));
        self.settle().await;
    }

    /// How often the service has validated, how many orders have shipped, and how many of them the
    /// shop is told about.
    fn effects(&self) -> [usize; 3] {
        let count = |rows| usize::try_from(self.world.count(rows)).expect("a count");
        println!("{:?}", self.world.rows("SELECT detail FROM attempts"));
        [
            self.odoo.requests(VALIDATE),
            count("orders WHERE fulfilment = 'shipped'"),
            count("outbox WHERE destination NOT LIKE 'erp%'"),
        ]
    }

    fn verdict(&self) -> Value {
        self.world.rows("SELECT verdict FROM order_checks")[0]["verdict"].take()
    }
}

#[db_test]
async fn a_shop_is_asked_once_and_its_deliveries_are_validated_from_then_on(world: World) {
    let business = Business::open(&world, UNKNOWN);
    business.save(1, "completed", 23).await;
    business.save(2, "processing", 50).await;
    assert_eq!(codes(&world), [""; 0]);

    business.save(3, "completed", 25).await;
    assert!(has_only(&world, QUESTION));
    assert_snapshot!(text(&world), @"Orders are completed in the shop, but their goods are still open in the ERP. These 2 orders have the IDs 1001, 1003. If you answer Yes, the service validates the deliveries of these and all later orders in the ERP. Choose No if a plugin completes orders on payment. In this shop, does the status 'completed' mean that the goods have left? The answer is stored in the shop's setting 'shipped'.");
    assert_eq!(business.effects(), [0, 0, 0]);

    answer(&world, "ships_from_shop").await;
    business.settle().await;
    assert_eq!(stored(&world, "shipped"), json!(["completed"]));
    assert_eq!(business.effects(), [2, 2, 0]);

    business.save(2, "completed", 0).await;
    assert_eq!(business.effects(), [3, 3, 0]);
    assert_eq!(codes(&world), [""; 0]);
}

#[db_test(either)]
async fn earlier_orders_can_be_left_to_staff(world: World) {
    let business = Business::open(&world, UNKNOWN);
    business.save(1, "completed", 30).await;

    answer(&world, "ships_from_now_on").await;
    business.settle().await;
    business.save(2, "completed", 0).await;
    assert_eq!(business.effects(), [1, 1, 0]);
    assert_eq!(codes(&world), [""; 0]);

    // The customer has had the shop's email about this order too.
    business.ship_in_odoo(1).await;
    assert_eq!(business.effects(), [1, 2, 0]);
}

#[db_test(either)]
async fn a_shop_that_completes_orders_on_payment_answers_once(world: World) {
    let business = Business::open(&world, UNKNOWN);
    business.save(1, "completed", 30).await;

    answer(&world, "ships_from_erp").await;
    business.save(2, "completed", 30).await;
    assert_eq!(codes(&world), [""; 0]);
    assert_eq!(business.effects(), [0, 0, 0]);

    business.ship_in_odoo(1).await;
    assert_eq!(business.effects(), [0, 1, 1]);
}

#[db_test(either)]
async fn the_setting_alone_validates_no_earlier_order(world: World) {
    let business = Business::open(&world, UNKNOWN);
    business.save(1, "completed", 2).await;

    assert!(change(&world, "shipped+=on-hold").is_err());
    change(&world, "shipped+=wc-Completed").unwrap();
    business.settle().await;
    assert!(has_only(&world, QUESTION));
    assert_eq!(business.effects(), [0, 0, 0]);

    change(&world, "shipped=[]").unwrap();
    assert_eq!(codes(&world), [""; 0]);
}

#[db_test(either)]
async fn a_lost_response_validates_nothing_twice(world: World) {
    let business = Business::open(&world, SHIPS);
    business.odoo.script(VALIDATE, &[Action::ExecuteThenCut]);
    business.save(1, "processing", 2).await;
    assert_eq!(business.effects(), [0, 0, 0]);

    business.save(1, "label-printed", 1).await;
    business.save(1, "completed", 0).await;
    assert_eq!(business.effects(), [1, 1, 0]);
    assert_eq!(codes(&world), [""; 0]);
}

#[db_test(either)]
async fn a_status_that_is_taken_back_in_time_validates_nothing(world: World) {
    let business = Business::open(&world, SHIPS);
    business.save(1, "processing", 4).await;
    business.receive(1, "completed", 3).await;
    business.check().await;
    assert_eq!(world.count("outbox WHERE state = 'waiting'"), 1);

    business.save(1, "processing", 2).await;
    assert_eq!(business.effects(), [0, 0, 0]);

    // A later status takes nothing back.
    business.receive(1, "completed", 1).await;
    business.save(1, "delivered", 0).await;
    assert_eq!(business.effects(), [1, 1, 0]);
}

#[db_test(either)]
async fn an_order_that_has_left_from_the_erp_is_not_validated_again(world: World) {
    let business = Business::open(&world, SHIPS);
    business.save(1, "processing", 50).await;
    business.ship_in_odoo(1).await;
    business.save(1, "completed", 49).await;

    assert_eq!(business.effects(), [0, 1, 1]);
    assert_eq!(world.count("shop_orders WHERE shipment IS NOT NULL"), 0);
}

#[db_test(either)]
async fn an_order_without_goods_raises_no_question(world: World) {
    let business = Business::open(&world, UNKNOWN);
    business.save(1, "processing", 50).await;
    business.odoo.with(|odoo| {
        let service = json!({"default_code": "TEE", "type": "service"});
        let line = json!({"id": 1, "product_uom_qty": 2, "product_id": service});
        let mut sale = odoo.orders[0].clone();
        (sale["origin"], sale["order_line"]) = (sale["sent"][0]["origin"].clone(), json!([line]));
        sale["picking_ids"] = json!([]);
        odoo.changed.push(sale);
    });
    business.save(1, "completed", 49).await;

    assert!(!codes(&world).iter().any(|code| code == QUESTION));
    assert_eq!(business.effects()[..2], [0, 1]);
}

#[db_test(either)]
async fn goods_that_are_held_after_the_request_are_not_validated(world: World) {
    let business = Business::open(&world, SHIPS);
    business.save(1, "processing", 2).await;
    business.receive(1, "completed", 1).await;
    business.check().await;
    assert_eq!(world.count("outbox WHERE state = 'waiting'"), 1);

    world.database().execute("UPDATE orders SET on_hold = TRUE");
    business.settle().await;
    assert_eq!(business.effects(), [0, 0, 0]);
    assert!(text(&world).contains("its goods are held"));
}

#[db_test(either)]
async fn staff_validate_what_the_service_must_not(world: World) {
    let business = Business::open(&world, SHIPS);
    let carrier = |kind| json!({"delivery_type": kind, "integration_level": "rate_and_ship"});
    let goods = |field: &str, value: &str| json!([{"id": 1, field: value}]);
    let obstacles = [
        ("carrier_id", carrier("ups"), "a second label"),
        (
            "company_id",
            json!({"stock_move_email_validation": true}),
            "email the customer",
        ),
        ("move_ids", goods("has_tracking", "serial"), "serial number"),
        ("move_ids", goods("state", "waiting"), "another step"),
        ("picking_type_code", json!("dropship"), "another step"),
    ];

    for (number, (field, value, reason)) in (1..).zip(obstacles) {
        let odoo = &business.odoo;
        odoo.with(|odoo| odoo.delivery_fields = vec![(field, value)]);
        business.save(number, "completed", 0).await;
        assert!(has_only(&world, FOR_STAFF) && text(&world).contains(reason));
        if number == 1 {
            assert_eq!(business.verdict(), "differs");
        }

        business.ship_in_odoo(number.try_into().unwrap()).await;
        assert_eq!(codes(&world), [""; 0]);
        assert_eq!(business.effects(), [0, number, 0]);
    }

    // A carrier with a fixed price calls nobody.
    let fields = vec![("carrier_id", carrier("fixed"))];
    business.odoo.with(|odoo| odoo.delivery_fields = fields);
    business.save(6, "completed", 0).await;
    assert_eq!(business.effects(), [1, 6, 0]);
}

#[db_test(either)]
async fn a_rejected_validation_is_not_repeated(world: World) {
    let business = Business::open(&world, SHIPS);
    business.odoo.script(VALIDATE, &[Action::Reject]);
    business.save(1, "completed", 0).await;
    assert_snapshot!(text(&world), @"The order has shipped from the shop, but its goods are still open in the ERP. The service can't record it: the ERP did not validate the delivery order (it says: Nein.). Record the delivery of sales order S00001 in the ERP, and don't ship the goods again.");

    resolve(&world, "TRUE", IssueResolution::Accept);
    world
        .database()
        .execute("UPDATE orders SET version = version + 1");
    business.settle().await;
    assert_eq!(business.effects(), [1, 0, 0]);
    assert_eq!(codes(&world), [""; 0]);
}
