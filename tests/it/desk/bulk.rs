//! The preview of a bulk action says what that action then does.

use std::collections::BTreeSet;

use insta::assert_snapshot;
use order_service::connections::connection::{Connection, Destination};
use order_service::db::Db;
use order_service::issues::{Issue, IssueCode, of_erp};
use order_service::orders::rows::order;
use serde_json::json;
use support::db_test;
use support::erp::{FakeErp, Step};
use support::html;
use support::http::Caller;
use support::relay::{ManualRelay, relay_config, remote, set, shop_with};
use support::world::{TENANT, World};

use super::repairs::{Operator, values};

/// A shop whose ERP follows holds and releases.
struct Trade<'a> {
    world: &'a World,
    shop: Caller,
    erp: FakeErp,
    relay: ManualRelay,
    operator: Operator,
}

impl Trade<'_> {
    async fn new(world: &World) -> Trade<'_> {
        let erp = FakeErp::start();
        let shop = shop_with(world, &erp, "hold");
        let connection = Connection {
            options: json!({"accepts": "order.amended,order.held,order.released"}).to_string(),
            ..remote(TENANT, Destination::Erp, "webhook", &erp.url())
        };
        set(world, &connection);

        Trade {
            world,
            shop,
            erp,
            relay: ManualRelay::new(world, &[]),
            operator: Operator::new(world).await,
        }
    }

    /// Creates an order of 30.00 EUR, and returns its ID.
    async fn order(&self, number: &str) -> String {
        let body = json!({
            "channel": "web", "externalOrderId": number, "customerId": "c", "currency": "EUR",
            "items": [{"lineId": "1", "sku": "MUG", "qty": 3, "total": 30}], "totals": {"gross": 30},
        });
        let made = self.shop.post("/v1/orders", number, &body).await;
        made.expect(201).json()["orderId"]
            .as_str()
            .expect("an ID")
            .to_owned()
    }

    async fn pay(&self, order_id: &str, reference: &str) {
        let payment = json!({
            "orderId": order_id, "amount": 10, "currency": "EUR", "method": "card", "reference": reference,
        });
        self.shop
            .post("/v1/payments", reference, &payment)
            .await
            .expect(201);
    }

    /// The operator cancels an order, which the ERP will decline.
    async fn cancel_in_vain(&self, order_id: &str) {
        let too_late = Step::Reject("It's packed.");
        self.erp.always("order.cancelled", too_late);
        let path = format!("/desk/orders/{order_id}/cancel");
        self.operator
            .post(&path, &[("reason", "Asked.")])
            .await
            .expect(303);
    }

    /// The preview of closing every open issue.
    async fn preview(&self) -> String {
        let list = self.operator.page("/desk/issues").await;
        let mut form = vec![("action", "close")];
        form.extend(
            values(&list, "issue")
                .into_iter()
                .map(|token| ("issue", token)),
        );
        self.operator
            .post("/desk/issues", &form)
            .await
            .expect(200)
            .text()
    }

    /// Confirms a preview, and returns where that leads.
    async fn confirm(&self, preview: &str) -> String {
        let mut form = vec![("action", "close"), ("reason", "Tidying up.")];
        form.extend(
            values(preview, "issue")
                .into_iter()
                .map(|token| ("issue", token)),
        );
        let done = self
            .operator
            .post("/desk/issues/apply", &form)
            .await
            .expect(303);
        done.header("location").expect("a page").to_owned()
    }

    /// The order and the type of each message that's about to be sent.
    fn queued(&self) -> BTreeSet<(String, String)> {
        let text = |value: &serde_json::Value| value.as_str().expect("text").to_owned();
        let rows = self
            .world
            .rows("SELECT order_id, kind FROM outbox WHERE state = 'waiting'");
        rows.iter()
            .map(|row| (text(&row["order_id"]), text(&row["kind"])))
            .collect()
    }
}

/// The order and the type of each message that a preview announces.
fn announced(preview: &str) -> BTreeSet<(String, String)> {
    let mut messages = BTreeSet::new();
    for row in html::select(preview, ".issues li") {
        let (_, link) = row.split_once("/desk/orders/").expect(row);
        let (order_id, _) = link.split_once('"').expect(row);

        for sentence in html::select(row, ".consequences p")
            .into_iter()
            .map(html::plain)
        {
            let kind = match sentence.split_once(" is sent to ") {
                Some(("The release", _)) => "order.released",
                Some(("The payment", _)) => "payment.received",
                Some((other, _)) => other,
                None => continue,
            };
            messages.insert((order_id.to_owned(), kind.to_owned()));
        }
    }
    messages
}

#[db_test(either)]
async fn closing_sends_what_the_preview_says_for_every_issue_code(world: World) {
    let trade = Trade::new(&world).await;

    // Each code is tried on goods that may ship, and on goods that a cancellation has stopped.
    let mut orders = Vec::new();
    for &code in IssueCode::ALL {
        for is_stopped in [false, true] {
            let order_id = trade.order(&format!("{code}-{is_stopped}")).await;
            orders.push((order_id, code, is_stopped));
        }
    }
    trade.relay.drain(&world).await;
    for (order_id, ..) in orders.iter().filter(|(.., is_stopped)| *is_stopped) {
        trade.cancel_in_vain(order_id).await;
    }
    trade.relay.drain(&world).await;

    let config = relay_config(world.database(), &[]);
    let db = &mut Db::open(&config.database).expect("the database opens");
    for (order_id, code, _) in &orders {
        let mut issue = Issue::new(*code).subject("1");
        issue.params.amount = Some("5".to_owned());
        issue.params.currency = Some("EUR".to_owned());
        let row = order::find(db, TENANT, &order_id.as_str().into()).expect("the database works");
        let row = row.expect("the order exists");
        of_erp::update(db, TENANT, &row, |issues| issues.raise(issue)).expect("the database works");
    }

    let tables = [
        "issues WHERE state = 'open'",
        "outbox",
        "audit_log",
        "operations",
    ];
    let before = tables.map(|table| world.count(table));
    let preview = trade.preview().await;
    assert_eq!(tables.map(|table| world.count(table)), before);
    assert_eq!(
        html::select(&preview, ".issues li").len(),
        3 * IssueCode::ALL.len()
    );

    let releasing = preview.matches("Closing this issue would let the goods ship.");
    assert_eq!(releasing.count(), IssueCode::ALL.len());

    assert_eq!(trade.confirm(&preview).await, "/desk/issues?done=closed");
    assert_eq!(trade.queued(), announced(&preview));
    assert!(trade.queued().is_empty(), "no goods are released in bulk");

    assert!(preview.contains("would discard the waiting orders"));
    let closed = world.count("audit_log WHERE reason = 'Tidying up.'");
    assert_eq!(usize::try_from(closed), Ok(values(&preview, "issue").len()));
    assert!(preview.contains("5.00 EUR counts as a payment that you&#39;ve booked by hand."));
}

#[db_test]
async fn a_declined_cancellation_is_left_for_a_decision_of_its_own(world: World) {
    let trade = Trade::new(&world).await;
    let order_id = trade.order("1").await;
    trade.relay.drain(&world).await;
    trade.cancel_in_vain(&order_id).await;
    trade.relay.drain(&world).await;

    let preview = trade.preview().await;
    assert_snapshot!(html::text(&preview, ".cause strong"), @"Closing this issue would let the goods ship. Resolve it on the order page.");

    let issue_id = values(&preview, "leftOut")[0];
    let forced = [("action", "close"), ("issue", issue_id), ("reason", "r")];
    trade
        .operator
        .post("/desk/issues/apply", &forced)
        .await
        .expect(303);
    assert!(trade.queued().is_empty());

    let done = [("outcome", "done"), ("reason", "Let it ship.")];
    let path = format!("/desk/issues/{issue_id}/resolve");
    trade.operator.post(&path, &done).await.expect(303);
    assert_eq!(
        trade.queued(),
        [(order_id, "order.released".to_owned())].into()
    );
}

#[db_test]
async fn the_preview_of_abandoning_a_payment_lists_the_messages_that_follow(world: World) {
    let trade = Trade::new(&world).await;
    let order_id = trade.order("1").await;
    trade.relay.drain(&world).await;
    trade.erp.script(&[Step::Reject("No such journal.")]);
    trade.pay(&order_id, "first").await;
    trade.relay.drain(&world).await;

    // A second payment queues behind the first, which this preview doesn't know.
    let outdated = trade.preview().await;
    trade.pay(&order_id, "second").await;
    assert_eq!(trade.confirm(&outdated).await, "/desk/issues?done=partly");

    let preview = trade.preview().await;
    assert_snapshot!(html::text(&preview, ".consequences p"), @"
    The payment is sent to the ERP.
    The release is sent to the ERP, so that the goods can ship.
    The payment will never be sent to the ERP.
    ");
    assert_eq!(trade.confirm(&preview).await, "/desk/issues?done=closed");
    assert_eq!(trade.queued(), announced(&preview));
}
