//! An order's balance in the API and at the desk, and the forms that settle it.

use insta::assert_snapshot;
use order_service::commands::amend_order::AmendOrder;
use order_service::connections::connection::{Connection, Destination};
use serde_json::{Value, json};
use support::db_test;
use support::html;
use support::http::{Caller, Response};
use support::relay::{ManualRelay, connect_sandbox, order, remote, set, submit};
use support::snapshot::masked;
use support::woocommerce::{Capture, Woo, inbox, work};
use support::world::{TENANT, World};

use super::repairs::{Operator, decisions, values};
use super::{VIEW_SCOPES, audited};

/// A paid order of three mugs at 10.00, which the sandbox ERP has.
struct Fixture {
    shop: Caller,
    operator: Operator,
    order_id: String,
}

fn mugs(qty: u32) -> Value {
    json!({
        "customerId": "c", "currency": "EUR", "channel": "web", "externalOrderId": "1", "pricesIncludeTax": true,
        "items": [{"lineId": "1", "sku": "MUG", "qty": qty, "total": qty * 10}], "totals": {"gross": qty * 10},
    })
}

impl Fixture {
    async fn new(world: &World) -> Fixture {
        let scopes = [
            "orders:write",
            "orders:read",
            "payments:write",
            "payments:read",
            "shipments:write",
        ];
        let shop = world.caller(TENANT, "shop", &scopes);
        set(
            world,
            &Connection {
                url: None,
                ..remote(TENANT, Destination::Erp, "sandbox", "")
            },
        );
        let created = shop
            .post("/v1/orders", "order", &mugs(3))
            .await
            .expect(201)
            .json();
        let order_id = created["orderId"].as_str().expect("an id").to_owned();
        let payment = json!({"orderId": order_id, "amount": 30, "currency": "EUR", "method": "card", "reference": "pi_1"});
        shop.post("/v1/payments", "payment", &payment)
            .await
            .expect(201);
        ManualRelay::new(world, &[]).drain(world).await;
        Fixture {
            shop,
            operator: Operator::new(world).await,
            order_id,
        }
    }

    async fn balance(&self) -> Value {
        order(&self.shop, &self.order_id).await["balance"].take()
    }

    async fn page(&self) -> String {
        self.operator
            .page(&format!("/desk/orders/{}", self.order_id))
            .await
    }

    /// Submits a form of `page`.
    async fn record(&self, page: &str, key: &str, direction: &str, amount: &str) -> Response {
        assert!(values(page, "direction").contains(&direction), "{page}");
        let net_paid = values(page, "netPaid")[0];
        let form = [
            ("key", key),
            ("direction", direction),
            ("amount", amount),
            ("method", "bacs"),
            ("netPaid", net_paid),
        ];
        self.operator
            .post(&format!("/desk/orders/{}/money", self.order_id), &form)
            .await
    }
}

#[track_caller]
pub fn assert_shows(page: &str, texts: &[&str]) {
    for text in texts {
        assert!(page.contains(text), "{text}: {page}");
    }
}

/// The labels of the highlighted buttons that a page shows before anything is opened.
pub fn highlighted(page: &str) -> Vec<&str> {
    assert!(!page.contains(" open>"), "{page}");

    let mut labels = Vec::new();
    for part in page.split("</details>") {
        let visible = part.split("<details").next().unwrap_or_default();
        for rest in visible.split("primary").skip(1) {
            labels.extend(rest.split(['>', '<']).nth(1));
        }
    }
    labels
}

#[db_test(either)]
async fn a_cancelled_order_leads_to_the_refund_in_its_shop_and_keeps_its_forms_closed(
    world: World,
) {
    let (shop, inbox) = (Woo::connect(&world), inbox(&world, &[]));
    connect_sandbox(&world, TENANT);
    for (hour, status) in [(10, "processing"), (11, "cancelled")] {
        let mut order = Capture::read("12c").json();
        order["status"] = json!(status);
        order["date_modified_gmt"] = json!(format!("2026-12-18T{hour}:00:00"));
        shop.send_order(&order).await;
        work(&world, &inbox).await;
        ManualRelay::new(&world, &[]).drain(&world).await;
    }
    world
        .database()
        .execute("UPDATE shops SET url = 'https://shop.example'");

    let operator = Operator::new(&world).await;
    let order_id = world.rows("SELECT order_id FROM orders")[0]["order_id"].take();
    let path = format!("/desk/orders/{}", order_id.as_str().expect("an id"));
    for path in ["/desk/issues", &path] {
        let page = operator.page(path).await;
        assert_snapshot!(highlighted(&page).join("\n"), @"Open in WooCommerce");
    }
    assert_shows(&operator.page(&path).await, &[r#"<details id="returned">"#]);
}

#[db_test]
async fn a_further_payment_is_recorded_once_and_releases_the_goods(world: World) {
    let fixture = Fixture::new(&world).await;
    assert_eq!(
        values(&fixture.page().await, "direction"),
        ["returned", "reversed"]
    );
    submit::<AmendOrder>(&world, &fixture.order_id, &mugs(5)).await;
    let balance = fixture.balance().await;
    assert_eq!(
        [&balance["owed"], &balance["stopReason"]],
        ["-20", "underpaid"]
    );
    let list = fixture.operator.page("/desk/orders").await;
    assert_snapshot!(html::text(&list, ".orders .badge"), @"
    Needs attention
    Payment due
    ");
    let page = fixture.page().await;
    assert_snapshot!(html::text(&page, "#state .notice"), @"This order is blocked from shipping: its total exceeds its payments, and the balance is unpaid.");
    assert_snapshot!(html::text(&page, ".totals div"), @"
    Subtotal | 50.00 EUR
    Total | 50.00 EUR
    Paid | 30.00 EUR
    Outstanding | 20.00 EUR
    ");
    assert_shows(&page, &["#payment"]);
    assert_eq!(values(&page, "amount")[0], "20.00");
    assert_snapshot!(highlighted(&page).join("\n"), @"Record a further payment");

    fixture
        .record(&page, "too-much", "received", "21")
        .await
        .expect(409);
    fixture
        .record(&page, "too-precise", "received", "1.001")
        .await
        .expect(400);
    for _double_click in 0..2 {
        fixture
            .record(&page, "first", "received", "5")
            .await
            .expect(303);
    }
    fixture
        .record(&page, "colleague", "received", "5")
        .await
        .expect(412);
    assert_eq!(fixture.balance().await["mayShip"], false);
    fixture
        .record(&fixture.page().await, "rest", "received", "15")
        .await
        .expect(303);

    assert_eq!(fixture.balance().await["mayShip"], true);
    assert_eq!(world.count("outbox WHERE kind = 'payment.received'"), 3);
    assert_eq!(world.count("issues"), 0);
    assert_eq!(decisions(&world), ["record payment"; 2]);
    assert_snapshot!(audited(&fixture.operator.page("/desk/audit-log").await), @"
    API key: signed in
    Order 1: further payment recorded: 15.00 EUR
    Order 1: further payment recorded: 5.00 EUR
    ");
}

#[db_test(either)]
async fn an_amount_is_read_with_either_separator_and_never_guessed(world: World) {
    let fixture = Fixture::new(&world).await;
    submit::<AmendOrder>(&world, &fixture.order_id, &mugs(5000)).await;
    let page = fixture.page().await;
    assert!(!page.contains(r#"type="number""#));

    for (typed, message) in [
        ("1.200", "Enter either 1200 or 1.2."),
        ("1,200", "Enter either 1200 or 1.2."),
        ("1,2,3", "an amount"),
        ("12,50.1", "an amount"),
        ("12 50", "an amount"),
        ("-5", "an amount"),
        ("1e3", "an amount"),
        (",", "an amount"),
    ] {
        let refused = fixture.record(&page, "refused", "received", typed).await;
        assert_shows(&refused.expect(400).text(), &[message]);
    }
    assert_eq!(world.count("payments"), 1);

    let mut paid = 30.0_f64;
    for (typed, meant) in [
        ("12,50", 12.5),
        ("12.50", 12.5),
        ("1.200,00", 1200.0),
        ("1,200.00", 1200.0),
        ("1 200,5", 1200.5),
        ("1'200.25", 1200.25),
        ("0,250", 0.25),
        ("1200", 1200.0),
    ] {
        let key = format!("after-{paid}");
        let page = fixture.page().await;
        fixture
            .record(&page, &key, "received", typed)
            .await
            .expect(303);
        paid += meant;
        assert_eq!(fixture.balance().await["paid"], paid.to_string(), "{typed}");
    }
}

#[db_test]
async fn money_returned_outside_the_shop_repays_before_it_credits(world: World) {
    let mut fixture = Fixture::new(&world).await;
    submit::<AmendOrder>(&world, &fixture.order_id, &mugs(1)).await;
    let page = fixture.page().await;
    assert_snapshot!(html::text(&page, ".badges .badge"), @"
    Needs attention
    Refund due
    ");
    assert_snapshot!(html::text(&page, ".totals div"), @"
    Subtotal | 10.00 EUR
    Total | 10.00 EUR
    Paid | 30.00 EUR
    Refund due | 20.00 EUR
    ");
    assert_shows(
        &fixture.operator.page("/desk/issues").await,
        &[&format!("{}#returned", fixture.order_id)],
    );

    fixture
        .record(&page, "too-much", "returned", "31")
        .await
        .expect(409);
    for _double_click in 0..2 {
        fixture
            .record(&page, "first", "returned", "22")
            .await
            .expect(303);
    }
    assert_eq!(decisions(&world), ["record refund"]);
    assert_eq!(world.count("issues"), 0);
    let balance = fixture.balance().await;
    let sums = [
        "total", "paid", "refunded", "repaid", "credited", "netSale", "owed",
    ]
    .map(|name| &balance[name]);
    assert_eq!(sums, ["10", "30", "22", "20", "2", "8", "0"]);
    let stored = world.rows("SELECT refund_id FROM refunds");
    let path = format!(
        "/v1/refunds/{}",
        stored[0]["refund_id"].as_str().expect("an id")
    );
    let refund = fixture.shop.get(&path).await.expect(200).json();
    assert_eq!(
        [&refund["creditedAmount"], &refund["repaidAmount"]],
        ["2", "20"]
    );
    let list = fixture.operator.page("/desk/orders").await;
    assert_snapshot!(html::text(&list, ".orders td.quiet"), @"
    Partly refunded
    SANDBOX-1F01DA37
    web
    [time]
    ");
    let page = fixture.page().await;
    assert_snapshot!(html::text(&page, ".totals div"), @"
    Subtotal | 10.00 EUR
    Total | 10.00 EUR
    Credited | -2.00 EUR
    Total after credits | 8.00 EUR
    Paid | 30.00 EUR
    Refunded | -22.00 EUR
    Net paid | 8.00 EUR
    Outstanding | 0.00 EUR
    ");
    assert_snapshot!(masked(html::text(&page, "#content .rows li")), @"
    Payment [time] card, pi_1 30.00 EUR
    Refund [time] Returned outside the shop: bacs 20.00 EUR of this refund returns an overpayment and doesn't get a credit note. -22.00 EUR
    Refunded by bank transfer or in cash. Specify how it was refunded… Returned by the payment provider Returned by bank or in cash Not returned
    ");

    fixture.operator = Operator::with(&world, VIEW_SCOPES).await;
    assert!(!fixture.page().await.contains("/money"));
    fixture
        .record(&page, "viewer", "returned", "1")
        .await
        .expect(403);
}

#[db_test]
async fn a_transfer_that_never_came_leaves_the_order_unpaid_until_the_shop_marks_it_again(
    world: World,
) {
    let (shop, inbox) = (Woo::connect(&world), inbox(&world, &[]));
    connect_sandbox(&world, TENANT);
    let save = async |hour: u8, status: &str| {
        let mut order = Capture::read("12c").json();
        order["status"] = json!(status);
        order["date_modified_gmt"] = json!(format!("2026-12-18T{hour}:00:00"));
        shop.send_order(&order).await;
        work(&world, &inbox).await;
        ManualRelay::new(&world, &[]).drain(&world).await;
    };
    save(10, "processing").await;
    save(11, "on-hold").await;

    let fixture = Fixture {
        shop: world.caller(TENANT, "reader", &["orders:read"]),
        operator: Operator::new(&world).await,
        order_id: world.rows("SELECT order_id FROM orders")[0]["order_id"]
            .as_str()
            .expect("an id")
            .to_owned(),
    };
    let page = fixture.page().await;
    assert_snapshot!(html::text(&page, ".choices li"), @"
    Yes: record the reversal here and don't issue a refund.
    No, the money never arrived: withdraw the payment here, which makes the order unpaid again.
    No, and the order should be delivered: resume the order in WooCommerce.
    No, and it shouldn't be delivered: cancel the order.
    ");
    assert_shows(&page, &["#withdrawal"]);
    assert_snapshot!(html::text(&page, "#withdrawal button"), @"Withdraw the payment of 12.50 EUR");
    let total = values(&page, "netPaid")[0];
    fixture
        .record(&page, "never", "never_came", total)
        .await
        .expect(303);
    let page = fixture.page().await;
    assert_shows(&page, &["Payment withdrawn: 12.50 EUR"]);
    assert!(!page.contains("never-came"), "{page}");

    // The shop keeps its date of payment, which records nothing while the order is on hold.
    save(12, "on-hold").await;
    let balance = fixture.balance().await;
    assert_eq!(
        ["paid", "reversed", "stopReason"].map(|name| &balance[name]),
        ["0", "0", "on_hold"]
    );
    assert_eq!(
        (
            world.count("issues"),
            world.count("outbox WHERE kind = 'payment.reversed'")
        ),
        (0, 1)
    );
    let page = fixture.page().await;
    assert_snapshot!(html::text(&page, "#state .heading p"), @"The ERP has it as SANDBOX-1D2B89C7 · since [time] · Unpaid · Not shipped · In WooCommerce: on-hold");
    assert_snapshot!(html::text(&page, ".badges .badge"), @"On hold");
    assert_snapshot!(html::text(&page, "#state .notice"), @"This order is blocked from shipping: it's unpaid and on hold in the shop.");

    save(13, "processing").await;
    save(14, "processing").await;
    let balance = fixture.balance().await;
    assert_eq!(
        (&balance["owed"], &balance["mayShip"]),
        (&json!("0"), &json!(true))
    );
    assert_eq!((world.count("payments"), world.count("issues")), (2, 0));
}

#[db_test]
async fn a_chargeback_stops_the_goods_until_a_further_payment(world: World) {
    let fixture = Fixture::new(&world).await;
    let page = fixture.page().await;
    let form = |key, amount| {
        [
            ("key", key),
            ("direction", "reversed"),
            ("paymentId", values(&page, "paymentId")[0]),
            ("amount", amount),
            ("reference", "dp_1"),
            ("reason", "Ms Lovelace disputes it"),
            ("netPaid", "30"),
        ]
    };
    let path = format!("/desk/orders/{}/money", fixture.order_id);
    fixture
        .operator
        .post(&path, &form("too-precise", "1.001"))
        .await
        .expect(400);
    fixture
        .operator
        .post(&path, &form("too-much", "31"))
        .await
        .expect(409);
    fixture
        .operator
        .post(&path, &form("chargeback", "30"))
        .await
        .expect(303);

    let balance = fixture.balance().await;
    let fields = ["paid", "reversed", "netPaid", "owed", "stopReason"].map(|name| &balance[name]);
    assert_eq!(fields, ["30", "30", "0", "-30", "payment_reversed"]);
    assert_eq!(world.count("outbox WHERE kind = 'payment.reversed'"), 1);
    let page = fixture.page().await;
    assert_snapshot!(html::text(&page, "#history strong"), @"
    Order received
    Paid: 30.00 EUR
    The ERP received the order
    The ERP received the payment
    Payment or refund entered at the desk
    Payment reversed: 30.00 EUR
    Waiting to send the payment reversal to the ERP
    ");
    assert_snapshot!(masked(html::text(&page, "#content .rows li")), @"
    Payment [time] card, pi_1 30.00 EUR
    Reversal [time] dp_1, Ms Lovelace disputes it -30.00 EUR
    ");
    assert_snapshot!(html::text(&page, ".totals div"), @"
    Subtotal | 30.00 EUR
    Total | 30.00 EUR
    Paid | 30.00 EUR
    Reversed | -30.00 EUR
    Net paid | 0.00 EUR
    Outstanding | 30.00 EUR
    ");
    assert_snapshot!(html::text(&page, ".issue-text p strong"), @"A payment was reversed, so the customer owes money again (30.00 EUR).");

    for page in [&page, &fixture.operator.page("/desk/orders").await] {
        assert_snapshot!(html::text(page, ".badge.bad"), @"Disputed");
        assert!(html::select(page, ".badge.good").is_empty(), "{page}");
    }

    fixture
        .record(&page, "won", "received", "30")
        .await
        .expect(303);
    assert_eq!(fixture.balance().await["mayShip"], true);
    assert_eq!(
        world.count(r#"outbox WHERE payload LIKE '%"releasesHold":true%'"#),
        1
    );
    assert_eq!(world.count("issues"), 0);
    assert_eq!(decisions(&world), ["record reversal", "record payment"]);
    let list = fixture.operator.page("/desk/orders").await;
    assert_eq!(
        list.matches(r#"class="badge"#).count(),
        1,
        "an ordinary order has one badge: {list}"
    );

    // The history keeps the reversal, but erasure removes its reason.
    ManualRelay::new(&world, &[]).drain(&world).await;
    let erase = [
        "erase",
        "--tenant",
        "acme",
        "--order",
        &fixture.order_id,
        "--reason",
        "asked",
    ];
    let output = support::process::run(world.database().url(), &erase, &[]);
    assert!(output.status.success(), "{output:?}");
    let auditor = world.caller(TENANT, "auditor", &["orders:read", "operations:read"]);
    let history = auditor
        .get(&format!("/v1/orders/{}/history", fixture.order_id))
        .await
        .expect(200)
        .json();
    let mut events = history["events"].as_array().expect("a list").iter();
    let reversal = events
        .find_map(|event| event.get("reversal"))
        .expect("it is listed");
    assert_eq!(
        json!([
            reversal["reference"],
            reversal["amount"],
            reversal["reason"]
        ]),
        json!(["dp_1", "30", null])
    );
}

#[db_test]
async fn the_form_of_a_chargeback_says_who_books_it(world: World) {
    let fixture = Fixture::new(&world).await;

    let mut explanations = Vec::new();
    for (kind, options) in [
        ("webhook", r#"{"accepts":"payment.reversed"}"#),
        ("webhook", "{}"),
        ("odoo", "{}"),
    ] {
        world.database().execute(&format!(
            "UPDATE connections SET kind = '{kind}', options = '{options}'"
        ));
        let page = fixture.page().await;
        let explanation = html::plain(html::select(&page, "#reversal p")[0]);
        explanations.push(format!("{kind} {options} => {explanation}"));
    }
    assert_snapshot!(explanations.join("\n"), @r#"
    webhook {"accepts":"payment.reversed"} => Use this form for a chargeback, a bounced direct debit or a further payment that was recorded by mistake. The customer will owe the amount again, and any unshipped goods will be held back. The service sends the reversal to the ERP, so don't book it there by hand.
    webhook {} => Use this form for a chargeback, a bounced direct debit or a further payment that was recorded by mistake. The customer will owe the amount again, and any unshipped goods will be held back. The service won't book this reversal. You need to book it in the ERP by hand.
    odoo {} => Use this form for a chargeback, a bounced direct debit or a further payment that was recorded by mistake. The customer will owe the amount again, and any unshipped goods will be held back. The service won't book this reversal. You need to book it in the ERP by hand.
    "#);
}

#[db_test]
async fn the_method_of_a_further_payment_is_chosen_from_a_list(world: World) {
    let fixture = Fixture::new(&world).await;
    submit::<AmendOrder>(&world, &fixture.order_id, &mugs(5)).await;
    world.database().execute(r#"UPDATE connections SET options = '{"journals":{"EUR:paypal":3,"USD:ach":4,"bacs":2,"card":1}}'"#);

    let methods =
        ["card", "paypal", "bacs", "other"].map(|method| format!("<option>{method}</option>"));
    assert_shows(
        &fixture.page().await,
        &[&format!("required>{}</select>", methods.concat())],
    );
}

#[db_test]
async fn money_that_is_returned_later_belongs_to_its_refund(world: World) {
    let fixture = Fixture::new(&world).await;
    let refund = json!({"orderId": fixture.order_id, "amount": 9, "currency": "EUR", "returnedVia": "unknown"});
    let created = fixture
        .shop
        .post("/v1/refunds", "refund", &refund)
        .await
        .expect(201)
        .json();
    let path = format!(
        "/desk/refunds/{}/return",
        created["refundId"].as_str().expect("an id")
    );
    let page = fixture.page().await;
    assert_shows(&page, &[&path]);
    let rejected = fixture
        .record(&page, "unanswered", "returned", "9")
        .await
        .expect(409);
    assert_snapshot!(masked(html::text(&rejected.text(), "main p")), @"
    It isn't known yet how refund ref_[id] was paid. Enter that first, under 'Payments and refunds'. If this is the same money, don't record anything else.
    Go back and reload the page to see the current state.
    Back to the desk
    Trace ID [id]
    ");
    assert_eq!(world.count("refunds"), 1);
    fixture
        .operator
        .post(&path, &[("key", "not-yet"), ("returnedVia", "none")])
        .await
        .expect(303);

    let page = fixture.page().await;
    assert_eq!(values(&page, "answer"), ["dashboard", "bank", "never"]);
    assert_snapshot!(masked(html::text(&page, ".changes tbody tr")), @"Payout of ref_[id] | 9.00 EUR | 0.00 EUR");
    assert_shows(&page, &["<del>9.00 EUR</del>"]);
    assert_eq!(fixture.balance().await["owed"], "9");

    fixture
        .record(&page, "a-part", "returned", "5")
        .await
        .expect(409);
    fixture
        .record(&page, "all", "returned", "9")
        .await
        .expect(303);
    let balance = fixture.balance().await;
    assert_eq!(
        ["refunded", "netSale", "netPaid", "owed"].map(|name| &balance[name]),
        ["9", "21", "21", "0"]
    );
    assert_eq!(world.count("issues"), 0);
}

#[db_test]
async fn a_question_has_a_button_for_each_answer_and_none_that_closes_it(world: World) {
    let fixture = Fixture::new(&world).await;
    let refund =
        json!({"orderId": fixture.order_id, "amount": 9, "currency": "EUR", "returnedVia": "none"});
    fixture
        .shop
        .post("/v1/refunds", "refund", &refund)
        .await
        .expect(201);
    let issues = fixture.operator.page("/desk/issues").await;
    assert_eq!(values(&issues, "outcome"), ["answer"]);

    let path = format!("/desk/issues/{}/resolve", values(&issues, "issue")[0]);
    let form = [
        ("key", "voucher"),
        ("outcome", "answer"),
        ("answer", "never"),
    ];
    fixture.operator.post(&path, &form).await.expect(303);
    assert_eq!(world.count("issues WHERE state = 'open'"), 0);
    assert_snapshot!(audited(&fixture.operator.page("/desk/audit-log").await), @"
    API key: signed in
    Order 1: question answered: It will not be returned
    ");
}

#[db_test]
async fn a_payment_that_was_reported_twice_is_taken_back_with_one_button(world: World) {
    let fixture = Fixture::new(&world).await;
    let again = json!({"orderId": fixture.order_id, "amount": 30, "currency": "EUR", "method": "card", "reference": "ch_1"});
    fixture
        .shop
        .post("/v1/payments", "again", &again)
        .await
        .expect(201);
    let issues = fixture.operator.page("/desk/issues").await;
    assert_snapshot!(html::text(&issues, ".issue-text p"), @"
    The further payment ch_1 (30.00 EUR) means that the customer has paid more than the order total.
    Its sales order in the ERP is SANDBOX-1F01DA37. The shop may have reported the same payment twice, so don't refund anything yet. Check the order's payments with your payment provider or bank. Did the money really arrive twice?
    ");
    assert_eq!(values(&issues, "answer"), ["twice", "only_once"]);

    let path = format!("/desk/issues/{}/resolve", values(&issues, "issue")[0]);
    let form = [
        ("key", "once"),
        ("outcome", "answer"),
        ("answer", "only_once"),
    ];
    fixture.operator.post(&path, &form).await.expect(303);

    let page = fixture.page().await;
    assert_snapshot!(html::text(&page, "#history strong"), @"
    Order received
    Paid: 30.00 EUR
    The ERP received the order
    The ERP received the payment
    Paid: 30.00 EUR
    Waiting to send the payment to the ERP
    Payment reversed: 30.00 EUR
    Waiting to send the payment reversal to the ERP
    ");
    assert_snapshot!(masked(html::text(&page, "#content .rows li")), @"
    Payment [time] card, pi_1 30.00 EUR
    Payment [time] card, ch_1 30.00 EUR
    Reversal [time] duplicate-pay_[id], The money was reported twice, and has arrived only once. -30.00 EUR
    ");
    assert_eq!(fixture.balance().await["netPaid"], "30");
    assert_eq!(world.count("issues WHERE state = 'open'"), 0);
}

#[db_test]
async fn closing_another_issue_of_the_order_accepts_no_underpayment(world: World) {
    let fixture = Fixture::new(&world).await;
    submit::<AmendOrder>(&world, &fixture.order_id, &mugs(5)).await;
    let clerk = world.caller(TENANT, "clerk", &["operations:manage"]);

    for way in ["button", "selection", "api"] {
        let issue_id = format!("iss_{way}");
        world.database().execute(&format!(
            "INSERT INTO issues (tenant_id, issue_id, channel, external_order_id, code, subject, params, state, created_at, checked_at) \
             SELECT tenant_id, '{issue_id}', channel, external_order_id, 'parcel_not_recorded', '{way}', '{{}}', 'open', created_at, checked_at \
             FROM issues WHERE code = 'payment_due'"
        ));
        let form = format!("/desk/issues/{issue_id}/resolve");
        let issues = fixture.operator.page("/desk/issues").await;
        assert_snapshot!(html::text(&issues, "h1"), @"2 issues need attention");
        assert_shows(&issues, &[&form]);
        let page = fixture.page().await;
        assert_shows(&page, &[&form]);
        assert_snapshot!(html::text(&page, "#cases button.danger"), @"Done: ship unpaid");

        if way == "button" {
            fixture
                .operator
                .post(&form, &[("outcome", "done"), ("reason", "entered")])
                .await
                .expect(303);
        } else if way == "selection" {
            let selection = [
                ("action", "close"),
                ("issue", &issue_id),
                ("reason", "entered"),
            ];
            fixture
                .operator
                .post("/desk/issues/apply", &selection)
                .await
                .expect(303);
        } else {
            let done = json!({"outcome": "done", "reason": "entered"});
            clerk
                .post(&format!("/v1/issues/{issue_id}/resolve"), way, &done)
                .await
                .expect(200);
        }

        assert_eq!(
            world.rows("SELECT code FROM issues WHERE state = 'open'"),
            [json!({"code": "payment_due"})],
            "{way}"
        );
        assert_eq!(fixture.balance().await["mayShip"], false, "{way}");
    }
}

#[db_test]
async fn the_history_says_what_an_edit_has_changed_and_tells_a_hold_from_its_end(world: World) {
    let fixture = Fixture::new(&world).await;
    let hold = format!("/v1/orders/{}/hold", fixture.order_id);
    fixture
        .shop
        .post(&hold, "web:1:hold-2:1", &json!({"onHold": true}))
        .await
        .expect(200);
    let page = fixture.page().await;
    assert_snapshot!(html::text(&page, "#history strong"), @"
    Order received
    Paid: 30.00 EUR
    The ERP received the order
    The ERP received the payment
    Put on hold in the shop
    Waiting to send the hold to the ERP
    ");

    fixture
        .shop
        .post(&hold, "web:1:release-3:1", &json!({"onHold": false}))
        .await
        .expect(200);
    submit::<AmendOrder>(&world, &fixture.order_id, &mugs(5)).await;
    let page = fixture.page().await;
    assert_snapshot!(masked(html::text(&page, "#history li")), @"
    Order received by shop [time]
    Paid: 30.00 EUR by shop card, pi_1 [time]
    The ERP received the order View the message [time]
    The ERP received the payment View the message [time]
    Put on hold in the shop by shop [time]
    Waiting to send the hold to the ERP View the message [time]
    Resumed in the shop by shop [time]
    Waiting to send the release to the ERP View the message [time]
    Order changed by web 5 of 'MUG' instead of 3; the customer pays 50.00 EUR instead of 30.00 EUR. [time]
    Waiting to send the change to the ERP View the message [time]
    ");
}

#[db_test]
async fn shipping_unpaid_is_a_decision_of_its_own(world: World) {
    let fixture = Fixture::new(&world).await;
    submit::<AmendOrder>(&world, &fixture.order_id, &mugs(5)).await;
    let issues = fixture.operator.page("/desk/issues").await;
    assert_snapshot!(html::text(&issues, ".tools summary"), @"Done: ship unpaid…");
    let issue_id = values(&issues, "issue")[0];
    let bulk = [("action", "close"), ("issue", issue_id), ("reason", "tidy")];
    fixture
        .operator
        .post("/desk/issues/apply", &bulk)
        .await
        .expect(303);
    assert_eq!(fixture.balance().await["mayShip"], false);

    let done = [("outcome", "done"), ("reason", "pays later")];
    fixture
        .operator
        .post(&format!("/desk/issues/{issue_id}/resolve"), &done)
        .await
        .expect(303);
    assert_eq!(fixture.balance().await["mayShip"], true);
    fixture
        .record(&fixture.page().await, "later", "received", "20")
        .await
        .expect(303);
    assert_eq!(fixture.balance().await["owed"], "0");
}

#[db_test]
async fn an_order_that_has_shipped_is_not_offered_to_ship_unpaid(world: World) {
    let fixture = Fixture::new(&world).await;
    submit::<AmendOrder>(&world, &fixture.order_id, &mugs(5)).await;
    let parcel = json!({"orderId": fixture.order_id, "externalShipmentId": "OUT/1"});
    fixture
        .shop
        .post("/v1/shipments", "parcel", &parcel)
        .await
        .expect(201);

    let page = fixture.page().await;
    assert_snapshot!(html::text(&page, ".issue-text p"), @"
    The order total exceeds its payments, and the difference is unpaid (20.00 EUR).
    The goods have already shipped. Collect the remaining balance and record it as a further payment. If you aren't going to collect it, choose Done. Its sales order in the ERP is SANDBOX-1F01DA37.
    Record a further payment
    ");
    assert_snapshot!(html::text(&page, "#cases .tools"), @"Check again Done… Reason for closing unpaid Done");
}

#[db_test]
async fn a_refund_after_a_part_has_shipped_is_a_question_whose_answer_ships_the_rest(world: World) {
    let fixture = Fixture::new(&world).await;
    let items = |qty: u32| json!([{"lineId": "1", "qty": qty}]);
    let parcel =
        json!({"orderId": fixture.order_id, "externalShipmentId": "OUT/1", "items": items(2)});
    fixture
        .shop
        .post("/v1/shipments", "parcel", &parcel)
        .await
        .expect(201);
    assert_eq!(fixture.balance().await["items"][0]["open"], "1");
    assert_eq!(
        html::select(&fixture.page().await, "#state .notice.info"),
        [] as [&str; 0]
    );

    let refund =
        json!({"orderId": fixture.order_id, "amount": 10, "currency": "EUR", "items": items(1)});
    fixture
        .shop
        .post("/v1/refunds", "refund", &refund)
        .await
        .expect(201);
    let line = json!({
        "lineId": "1", "ordered": "3", "credited": "1", "shipped": "2", "returned": "0", "open": "0",
        "assumedUnshipped": true,
    });
    assert_eq!(fixture.balance().await["items"], json!([line]));
    let page = fixture.page().await;
    assert_snapshot!(html::text(&page, "#cases button"), @"
    For delivered goods: ship the rest
    For goods that haven't shipped
    ");
    assert_snapshot!(html::text(&page, ".lines td.number span"), @"
    2 shipped
    1 credited
    ");
    assert!(
        html::select(&page, "#state .notice.info").is_empty(),
        "the question replaces the notice: {page}"
    );

    // The answer is part of the API, like the refund.
    let clerk = world.caller(TENANT, "clerk", &["operations:manage", "operations:read"]);
    let issues = clerk.get("/v1/issues").await.expect(200).json();
    let entry = &issues["issues"][0];
    assert_eq!(
        entry["answers"],
        json!(["shipped", "unshipped"]),
        "{issues}"
    );
    let path = format!(
        "/v1/issues/{}/resolve",
        entry["issueId"].as_str().expect("an id")
    );
    let about_another =
        json!({"outcome": "answer", "answer": "shipped", "subject": "another refund"});
    clerk
        .post(&path, "another", &about_another)
        .await
        .expect(409);
    let answer = json!({"outcome": "answer", "answer": "shipped"});
    clerk.post(&path, "broken", &answer).await.expect(200);

    let line = json!({
        "lineId": "1", "ordered": "3", "credited": "0", "shipped": "2", "returned": "0", "open": "1",
        "assumedUnshipped": false,
    });
    let balance = fixture.balance().await;
    assert_eq!(
        (&balance["items"], &balance["netSale"]),
        (&json!([line]), &json!("20"))
    );
    assert_eq!(world.count("outbox WHERE kind = 'order.amended'"), 1);
    assert_eq!(world.count("issues WHERE state = 'open'"), 0);
}
