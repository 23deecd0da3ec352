//! A transfer that staff book in the ERP marks its order as paid in the shop, which then releases it.
//!
//! The tests write the sale's money themselves. `tests/e2e/odoo/transfers.rs` books it in a real Odoo.

use std::time::Duration;

use books::reconcile::Reconciler;
use insta::assert_snapshot;
use ledger::sale::{MoneyBooking, MoneyStatus, Sale, SaleMoney};
use order_service::config::{Config, Secrets};
use order_service::connections::connection::{self, Connection, Destination};
use order_service::db::{Db, Pools, Timestamp};
use serde_json::{Value, json};
use support::db_test;
use support::html;
use support::odoo::OPTIONS;
use support::relay::{ManualRelay, relay_config, remote, set};
use support::scripted::{Action, Scripted};
use support::woocommerce::{CHANNEL, Woo, inbox, work};
use support::world::{TENANT, World};

use super::woocommerce::Woocommerce;
use super::{KEY, tell};
use crate::books::bookkeeping::{ErpWithSale, by_staff, unassigned};
use crate::desk::repairs::{Operator, values};
use crate::inbox::poll::order;

const WAITS: &str = "waits, 0 paid, on-hold";
const SHIPS: &str = "ships, 20 paid, processing";

/// An order of 20.00 EUR that waits for its transfer, in a shop and in an Odoo that is never called.
struct Transfer<'a> {
    world: &'a World,
    webhooks: Woo,
    shop: Scripted<Woocommerce>,
    relay: ManualRelay,
    /// The hour of the shop's last webhook.
    hour: u8,
}

fn set_total(order: &mut Value, euros: u32) {
    let total = json!(format!("{euros}.00"));
    let line = &mut order["line_items"][0];
    (line["subtotal"], line["total"]) = (total.clone(), total.clone());
    (line["subtotal_tax"], line["total_tax"]) = (json!("0.00"), json!("0.00"));
    line["taxes"] = json!([]);
    (order["total"], order["total_tax"]) = (total, json!("0.00"));
    order["tax_lines"] = json!([]);
}

fn booked(amounts: &[i32]) -> SaleMoney {
    SaleMoney {
        bookings: amounts.iter().copied().map(by_staff).collect(),
        ..SaleMoney::default()
    }
}

fn only(booking: MoneyBooking) -> SaleMoney {
    SaleMoney {
        bookings: vec![booking],
        ..SaleMoney::default()
    }
}

impl<'a> Transfer<'a> {
    async fn awaited(world: &'a World) -> Transfer<'a> {
        let (webhooks, shop) = (Woo::connect(world), Scripted::<Woocommerce>::start());
        let odoo = Connection {
            options: OPTIONS.to_owned(),
            ..remote(TENANT, Destination::Erp, "odoo", "http://127.0.0.1:1/")
        };
        set(world, &odoo);
        let url = format!("http://{}", shop.address());
        tell(
            world,
            CHANNEL,
            &["woocommerce", "--url", &url, "--secret-env", KEY.0],
        );

        let relay = ManualRelay::of(&Config {
            secrets: Secrets::from_iter([(KEY.0.to_owned(), KEY.1.to_owned())]),
            ..relay_config(world.database(), &[])
        });
        let mut transfer = Transfer {
            world,
            webhooks,
            shop,
            relay,
            hour: 6,
        };

        transfer.change(|new| {
            *new = order(1, "");
            (new["status"], new["payment_method"]) = (json!("on-hold"), json!("bacs"));
            (new["date_paid_gmt"], new["transaction_id"]) = (Value::Null, json!(""));
            set_total(new, 20);
        });
        transfer.send_webhook().await;
        world
            .database()
            .execute("UPDATE orders SET status = 'confirmed'");
        transfer
    }

    /// Changes the shop's order, without a webhook.
    fn change(&self, change: impl FnOnce(&mut Value)) {
        self.shop.with(|shop| change(&mut shop.order));
    }

    fn set_status(&self, status: &str, is_paid: bool) {
        self.change(|order| {
            order["status"] = json!(status);
            order["date_paid_gmt"] = is_paid.then_some("2026-12-17T07:30:00").into();
        });
    }

    async fn send_webhook(&mut self) {
        self.hour += 1;
        let mut order = self.shop.with(|shop| shop.order.clone());
        order["date_modified_gmt"] = json!(format!("2026-12-17T{:02}:00:00", self.hour));

        self.webhooks.send_order(&order).await;
        work(self.world, &inbox(self.world, &[])).await;
        self.deliver_to_erp();
    }

    fn deliver_to_erp(&self) {
        let delivered = "UPDATE outbox SET state = 'delivered' WHERE destination = 'erp'";
        self.world.database().execute(delivered);
    }

    /// Checks the order against a sale with this money.
    async fn check(&self, money: SaleMoney) {
        let config = relay_config(self.world.database(), &[]);
        let pools = Pools::single(&config.database, Duration::from_secs(10)).expect("it opens");
        let db = &mut Db::open(&config.database).expect("the database opens");
        let erp = connection::find(db, TENANT, Destination::Erp).expect("the database works");

        let sale = Sale {
            reference: format!("{CHANNEL}/1001"),
            money: Some(money),
            ..Sale::default()
        };
        let gateway = Box::new(ErpWithSale(sale));
        let reconciler = Reconciler::new(&config, &pools, erp.expect("an ERP"), gateway);
        let run = reconciler.run(Timestamp::default(), false, |_| ());
        Box::pin(run).await.expect("they can be compared");
    }

    /// Lets the service write to the shop, and the shop send its order.
    async fn exchange(&mut self) {
        self.deliver_to_erp();
        self.relay.drain(self.world).await;
        self.send_webhook().await;
    }

    async fn book(&mut self, money: SaleMoney) {
        self.check(money.clone()).await;
        self.exchange().await;
        self.check(money).await;
    }

    /// Whether the goods may ship, what is paid, the shop's status, and the open issues.
    fn state(&self) -> String {
        let goods = match self.world.count("orders WHERE held OR on_hold") {
            0 => "ships",
            _ => "waits",
        };
        let text = |value: &Value| value.as_str().expect("text").to_owned();
        let paid = text(&self.world.rows("SELECT paid_amount FROM orders")[0]["paid_amount"]);
        let status = self.shop.with(|shop| text(&shop.order["status"]));

        let issues = self
            .world
            .rows("SELECT code FROM issues WHERE state = 'open' ORDER BY 1");
        let mut words = vec![goods.to_owned(), format!("{paid} paid"), status];
        words.extend(issues.iter().map(|row| text(&row["code"])));
        words.join(", ")
    }

    async fn issue(&self) -> Value {
        let operator = self.world.caller(TENANT, "reader", &["operations:read"]);
        operator.get("/v1/issues").await.expect(200).json()["issues"][0].clone()
    }

    /// Resolves the only issue, and returns the status of the response.
    async fn resolve(&self, issue: &Value, body: Value) -> u16 {
        let operator = self
            .world
            .caller(TENANT, "operator", &["operations:manage"]);
        let id = issue["issueId"].as_str().expect("an id");
        let path = format!("/v1/issues/{id}/resolve");
        operator.post(&path, id, &body).await.status.as_u16()
    }

    async fn record(&self, issue: &Value) -> u16 {
        self.resolve(
            issue,
            json!({"outcome": "answer", "answer": "record_payment"}),
        )
        .await
    }

    fn writes(&self) -> usize {
        self.shop.requests("PUT order")
    }

    fn releases(&self) -> i64 {
        self.world.count("outbox WHERE kind = 'order.released'")
    }

    fn payments_sent(&self) -> i64 {
        self.world.count("outbox WHERE kind = 'payment.received'")
    }
}

#[db_test]
async fn a_transfer_is_recorded_once_and_the_shop_then_releases_the_goods(world: World) {
    let mut transfer = Transfer::awaited(&world).await;
    transfer.check(booked(&[])).await;
    assert_eq!(transfer.state(), WAITS);

    for _ in 0..2 {
        transfer.check(booked(&[20])).await;
        assert_eq!(transfer.state(), "waits, 20 paid, on-hold");
    }
    assert_eq!(world.count("outbox WHERE destination = 'erp'"), 1);

    transfer.shop.script("PUT order", &[Action::ExecuteThenCut]);
    transfer.relay.drain(&world).await;
    assert_eq!(transfer.state(), "waits, 20 paid, processing");

    for _ in 0..2 {
        transfer.book(booked(&[20])).await;
        assert_eq!(transfer.state(), SHIPS);
    }
    assert_eq!((transfer.writes(), transfer.payments_sent()), (1, 0));
    assert_eq!(
        (
            world.count("payments"),
            world.count("outbox WHERE destination = 'erp'")
        ),
        (1, 2)
    );
    assert_eq!(world.count("order_checks WHERE verdict = 'agrees'"), 1);
}

#[db_test(either)]
async fn an_order_of_downloads_is_completed(world: World) {
    let mut transfer = Transfer::awaited(&world).await;
    transfer.change(|order| {
        order["needs_processing"] = json!(false);
        order["line_items"][0]["product_id"] = json!(7);
    });

    transfer.book(booked(&[20])).await;
    assert_eq!(
        transfer.shop.with(|shop| shop.order["status"].clone()),
        "completed"
    );
    assert_eq!((transfer.releases(), world.count("payments")), (1, 1));
}

#[db_test(either)]
async fn a_deleted_product_is_no_download(world: World) {
    let mut transfer = Transfer::awaited(&world).await;
    transfer.change(|order| {
        order["needs_processing"] = json!(false);
        order["line_items"][0]["product_id"] = json!(0);
    });

    transfer.book(booked(&[20])).await;
    assert_eq!(transfer.state(), SHIPS);
}

#[db_test]
async fn the_order_is_fetched_even_if_the_shop_needed_no_change(world: World) {
    let transfer = Transfer::awaited(&world).await;
    let has_api = "UPDATE shops SET url = 'http://127.0.0.1:1', api_key_name = 'key'";
    world.database().execute(has_api);
    transfer.set_status("processing", false);

    transfer.check(booked(&[20])).await;
    transfer.relay.drain(&world).await;
    assert_eq!(transfer.writes(), 0);
    assert_eq!(world.count("inbox_events WHERE source = 'fetch'"), 1);
}

#[db_test(either)]
async fn the_transaction_of_a_failed_attempt_is_no_second_payment(world: World) {
    let mut transfer = Transfer::awaited(&world).await;
    transfer.change(|order| order["transaction_id"] = json!("pi_1"));
    transfer.send_webhook().await;

    for _ in 0..2 {
        transfer.book(booked(&[20])).await;
        assert_eq!(transfer.state(), SHIPS);
        world
            .database()
            .execute("UPDATE shop_orders SET snapshot = NULL");
    }
}

#[db_test(either)]
async fn the_rest_is_recorded_after_a_clerk_has_resumed_the_order(world: World) {
    let mut transfer = Transfer::awaited(&world).await;
    transfer.check(booked(&[15])).await;
    assert_eq!(transfer.record(&transfer.issue().await).await, 200);

    transfer.set_status("processing", true);
    transfer.book(booked(&[15])).await;
    assert_eq!(world.count("issues WHERE code = 'payment_due'"), 1);
    assert_eq!(transfer.releases(), 0);

    transfer.book(booked(&[15, 5])).await;
    assert_eq!((transfer.state().as_str(), transfer.releases()), (SHIPS, 1));
}

#[db_test(either)]
async fn a_clerk_who_is_first_leaves_nothing_to_do(world: World) {
    let mut transfer = Transfer::awaited(&world).await;
    transfer.set_status("processing", true);
    transfer.send_webhook().await;

    transfer.book(booked(&[20])).await;
    assert_eq!(transfer.state(), SHIPS);
    assert_eq!((transfer.writes(), world.count("payments")), (0, 1));
}

#[db_test(either)]
async fn a_clerk_at_the_same_moment_adds_no_payment(world: World) {
    let mut transfer = Transfer::awaited(&world).await;
    transfer.set_status("processing", true);

    transfer.book(booked(&[20])).await;
    assert_eq!(transfer.state(), SHIPS);
    assert_eq!((transfer.writes(), world.count("payments")), (0, 1));
}

#[db_test(either)]
async fn a_later_transaction_may_be_a_duplicate(world: World) {
    let mut transfer = Transfer::awaited(&world).await;
    transfer.book(booked(&[20])).await;

    transfer.change(|order| order["transaction_id"] = json!("pi_1"));
    for _ in 0..2 {
        transfer.send_webhook().await;
        assert_eq!(
            transfer.state(),
            "ships, 40 paid, processing, payment_may_be_duplicate"
        );
        world
            .database()
            .execute("UPDATE shop_orders SET snapshot = NULL");
    }
}

#[db_test(either)]
async fn an_order_that_the_shop_has_just_cancelled_stays_so(world: World) {
    let mut transfer = Transfer::awaited(&world).await;
    transfer.set_status("cancelled", false);

    transfer.check(booked(&[20])).await;
    transfer.exchange().await;
    assert_eq!(transfer.state(), "waits, 20 paid, cancelled");
    assert_eq!(world.count("outbox WHERE kind = 'order.cancelled'"), 1);
    assert_eq!(transfer.writes(), 0);
}

#[db_test(either)]
async fn nothing_is_recorded_for_a_cancelled_or_held_order(world: World) {
    let transfer = Transfer::awaited(&world).await;

    for stop in ["on_hold = TRUE", "on_hold = FALSE, status = 'cancelled'"] {
        world
            .database()
            .execute(&format!("UPDATE orders SET {stop}"));
        transfer.check(booked(&[20])).await;
        assert_eq!(world.count("payments"), 0, "{stop}");
        assert_eq!(transfer.issue().await["answers"], json!([]), "{stop}");
    }
}

#[db_test(either)]
async fn an_order_that_the_shop_holds_after_its_payment_does_not_ship(world: World) {
    let mut transfer = Transfer::awaited(&world).await;
    transfer.set_status("on-hold", true);

    transfer.book(booked(&[20])).await;
    assert_eq!(transfer.state(), "waits, 20 paid, on-hold, goods_stopped");

    transfer.set_status("processing", true);
    transfer.send_webhook().await;
    assert_eq!((transfer.state().as_str(), transfer.writes()), (SHIPS, 0));
}

#[db_test(either)]
async fn a_custom_status_is_left_to_staff_and_reported(world: World) {
    let mut transfer = Transfer::awaited(&world).await;
    transfer.set_status("chasing", false);

    transfer.check(booked(&[20])).await;
    transfer.relay.drain(&world).await;
    assert_snapshot!(transfer.issue().await["detail"], @r#""the ERP has the order's payment, but the order has the status 'chasing' in the shop; set it to Processing there when its goods may ship""#);

    transfer.set_status("processing", true);
    transfer.send_webhook().await;
    assert_eq!(
        (transfer.state().as_str(), transfer.issue().await),
        (SHIPS, Value::Null)
    );
}

#[db_test(either)]
async fn an_order_that_was_raised_meanwhile_waits_for_the_rest(world: World) {
    let mut transfer = Transfer::awaited(&world).await;
    transfer.change(|order| set_total(order, 30));

    transfer.check(booked(&[20])).await;
    transfer.exchange().await;
    assert_eq!(world.count("issues WHERE code = 'payment_due'"), 1);
    assert_eq!(
        world.count(r#"outbox WHERE payload LIKE '%"mayShip":true%'"#),
        0
    );
}

#[db_test(either)]
async fn a_draft_is_no_payment(world: World) {
    let mut transfer = Transfer::awaited(&world).await;
    let draft = MoneyBooking {
        status: MoneyStatus::Draft,
        ..by_staff(20)
    };

    transfer.book(only(draft)).await;
    assert_eq!(transfer.state(), WAITS);
}

#[db_test(either)]
async fn an_entry_that_is_reversed_later_is_a_difference(world: World) {
    let mut transfer = Transfer::awaited(&world).await;
    transfer.book(booked(&[20])).await;

    for money in [booked(&[]), booked(&[20, -20])] {
        transfer.check(money).await;
        assert_eq!(transfer.state(), format!("{SHIPS}, payment_differs"));
    }
    transfer.check(booked(&[20, -20, 20])).await;
    assert_eq!(transfer.state(), SHIPS);
}

#[db_test]
async fn too_little_is_recorded_at_the_desk_and_the_rest_by_itself(world: World) {
    let mut transfer = Transfer::awaited(&world).await;
    transfer.book(booked(&[15])).await;
    assert_eq!(transfer.state(), format!("{WAITS}, payment_differs"));
    let issue = transfer.issue().await;
    assert_snapshot!(issue["detail"], @r#""The order is waiting for 20.00 EUR, and the ERP has received 15.00 EUR that isn't recorded here. If the customer paid it for this order, record it. The goods then wait for the remaining 5.00 EUR. Otherwise, correct the entry in the ERP.""#);

    let desk = Operator::new(&world).await;
    let page = desk.page("/desk/issues").await;
    assert!(html::plain(&page).contains("Record this payment"));
    let id = issue["issueId"].as_str().expect("an id");
    let form = [
        ("outcome", "answer"),
        ("answer", "record_payment"),
        ("seen", values(&page, "seen")[0]),
    ];
    desk.post(&format!("/desk/issues/{id}/resolve"), &form)
        .await
        .expect(303);

    transfer.book(booked(&[15])).await;
    assert_eq!(transfer.state(), "waits, 15 paid, on-hold, payment_due");

    transfer.book(booked(&[15, 5])).await;
    assert_eq!(
        (transfer.state().as_str(), world.count("payments")),
        (SHIPS, 2)
    );
}

#[db_test(either)]
async fn too_little_ships_once_an_operator_accepts_it(world: World) {
    let mut transfer = Transfer::awaited(&world).await;
    transfer.check(booked(&[19])).await;
    assert_eq!(transfer.record(&transfer.issue().await).await, 200);

    let done = json!({"outcome": "done", "reason": "The bank's fee."});
    assert_eq!(transfer.resolve(&transfer.issue().await, done).await, 200);
    transfer.exchange().await;
    assert_eq!(transfer.state(), "ships, 19 paid, processing");
}

#[db_test(either)]
async fn too_much_ships_and_the_rest_is_owed(world: World) {
    let mut transfer = Transfer::awaited(&world).await;
    transfer.check(booked(&[25])).await;
    assert_eq!(transfer.record(&transfer.issue().await).await, 200);

    transfer.book(booked(&[25])).await;
    assert_eq!(
        transfer.state(),
        "ships, 25 paid, processing, paid_not_refunded"
    );
}

#[db_test(either)]
async fn an_entry_that_only_has_the_right_amount_needs_the_button(world: World) {
    let mut transfer = Transfer::awaited(&world).await;
    let unlinked = |amount| SaleMoney {
        unassigned: vec![unassigned(amount)],
        ..SaleMoney::default()
    };

    for other in [19, -20] {
        transfer.check(unlinked(other)).await;
        assert_eq!(transfer.state(), WAITS);
    }

    transfer.book(unlinked(20)).await;
    let issue = transfer.issue().await;
    assert_eq!(issue["answers"], json!(["record_payment"]));
    assert_eq!(transfer.record(&issue).await, 200);

    transfer.book(unlinked(20)).await;
    assert_eq!(transfer.state(), SHIPS);
}

#[db_test(either)]
async fn an_unnamed_entry_stays_with_its_order_through_an_edit(world: World) {
    let mut transfer = Transfer::awaited(&world).await;
    let unlinked = || SaleMoney {
        unassigned: vec![unassigned(20)],
        ..SaleMoney::default()
    };
    transfer.check(unlinked()).await;

    transfer.change(|order| set_total(order, 15));
    transfer.send_webhook().await;
    transfer.check(unlinked()).await;
    assert_eq!(transfer.issue().await["answers"], json!(["record_payment"]));

    // A clerk marks it as paid, so the service books 15 beside the accountant's 20.
    transfer.set_status("processing", true);
    transfer.send_webhook().await;
    let both = SaleMoney {
        bookings: booked(&[15]).bookings,
        ..unlinked()
    };
    transfer.check(both).await;
    assert!(
        transfer.state().ends_with("payment_differs"),
        "{}",
        transfer.state()
    );

    transfer.check(booked(&[15])).await;
    assert_eq!(transfer.state(), "ships, 15 paid, processing");
}

#[db_test(either)]
async fn the_button_does_nothing_after_the_shops_payment(world: World) {
    let mut transfer = Transfer::awaited(&world).await;
    transfer.check(booked(&[25])).await;
    let issue = transfer.issue().await;

    transfer.set_status("processing", true);
    transfer.send_webhook().await;
    assert_eq!(transfer.record(&issue).await, 404);
    assert_eq!(transfer.state(), SHIPS);
}

#[db_test]
async fn money_from_before_the_upgrade_only_gets_the_button(world: World) {
    let mut transfer = Transfer::awaited(&world).await;
    let upgrade = "UPDATE shops SET erp_payments_after = '2999-01-01 12:00:00'";
    world.database().execute(upgrade);
    let on = |day: &str| {
        only(MoneyBooking {
            day: day.parse().ok(),
            ..by_staff(20)
        })
    };

    for day in ["unknown", "2998-12-31", "2999-01-01"] {
        transfer.book(on(day)).await;
        assert_eq!(
            transfer.state(),
            format!("{WAITS}, payment_differs"),
            "{day}"
        );
        assert_eq!(transfer.issue().await["answers"], json!(["record_payment"]));
    }

    transfer.book(on("2999-01-02")).await;
    assert_eq!(transfer.state(), SHIPS);
}

#[db_test(either)]
async fn a_shop_that_cannot_be_written_to_reports_its_own_payments(world: World) {
    let transfer = Transfer::awaited(&world).await;

    for kind in ["webhook", "none"] {
        let change = format!("UPDATE connections SET kind = '{kind}' WHERE destination <> 'erp'");
        world.database().execute(&change);

        transfer.check(booked(&[20])).await;
        assert_eq!(
            transfer.state(),
            format!("{WAITS}, payment_differs"),
            "{kind}"
        );
        assert_eq!(transfer.issue().await["answers"], json!([]), "{kind}");
    }
}
