//! The monthly statement: its sums, its bridge, its lists and its download.

use std::collections::BTreeMap;
use std::time::Duration;

use ::books::statement::{Month, Statement, refresh};
use flate2::read::DeflateDecoder;
use insta::assert_snapshot;
use order_service::connections::connection::{Connection, Destination};
use order_service::connections::time_zone::Tz;
use order_service::db::Pools;
use reqwest::Method;
use serde_json::{Value, json};
use support::db_test;
use support::erp::{Request, http_response};
use support::html;
use support::http::{Caller, send};
use support::relay::{ManualRelay, connect_sandbox, poll_erps, relay_config, remote, set};
use support::scripted::{Behaviour, Scripted};
use support::wait::eventually;
use support::world::{TENANT, World};

use super::repairs::Operator;

mod bridges;
mod generated;
mod play;
mod story;

const BRIDGE: &str = ".bridge tbody tr";

/// A receiver that accepts every message, and reports the sales orders that it's given.
#[derive(Default)]
struct Reporter {
    /// By the number of their order.
    sales: BTreeMap<usize, Value>,
}

impl Behaviour for Reporter {
    fn name(request: &Request) -> String {
        request.method.clone()
    }

    fn execute(&mut self, request: &Request) -> String {
        if request.method == "POST" {
            return http_response(200, "", "{}");
        }

        let (_, number) = request.path.rsplit_once("%2F").expect("it has a reference");
        match self
            .sales
            .get(&number.parse().expect("orders are numbered"))
        {
            None | Some(Value::Null) => http_response(404, "", r#"{"code":"sale_not_found"}"#),
            Some(sale) => http_response(200, "", &json!({"sale": sale}).to_string()),
        }
    }

    fn rejection(_: &str) -> String {
        http_response(422, "", "{}")
    }

    fn not_found() -> String {
        http_response(404, "", "{}")
    }
}

fn client(world: &World) -> Caller {
    world.caller(
        TENANT,
        "shop",
        &["orders:write", "orders:read", "payments:write"],
    )
}

/// A mug for 119 and a book for 107.
fn order(number: &str, placed_at: Option<&str>) -> Value {
    json!({
        "channel": "web", "externalOrderId": number, "placedAt": placed_at, "customerId": "c",
        "currency": "EUR", "pricesIncludeTax": true, "totals": {"gross": 226},
        "shippingAddress": {"country": "DE"},
        "items": [
            {"lineId": "1", "sku": "MUG", "qty": 1, "total": 119, "taxes": [{"rate": 19}]},
            {"lineId": "2", "sku": "BOOK", "qty": 1, "total": 107, "taxes": [{"rate": 7}]},
        ],
    })
}

/// Returns the id of the order that the command is about.
async fn post(shop: &Caller, path: &str, body: &Value) -> String {
    let key = uuid::Uuid::new_v4().to_string();
    let response = shop.post(path, &key, body).await.expect(201).json();
    response["orderId"].as_str().unwrap_or_default().to_owned()
}

/// The statement of a month, without the small print.
async fn month(operator: &Operator, month: &str) -> String {
    let path = format!("/desk/statement?month={month}");
    html::without(&operator.page(&path).await, "small")
}

/// The addresses of the links in a part of a page.
fn links(part: &str) -> Vec<String> {
    let rests = part.split("href=\"").skip(1);
    let links = rests.filter_map(|rest| rest.split('"').next());
    links.map(html::plain).collect()
}

/// Connects an ERP in Berlin.
fn connect_reporter(world: &World) -> Scripted<Reporter> {
    let receiver = Scripted::<Reporter>::start();
    let url = format!("http://{}/orders", receiver.address());
    let erp = Connection {
        options: r#"{"accepts":"all","reportsSales":true,"timeZone":"Europe/Berlin"}"#.to_owned(),
        ..remote(TENANT, Destination::Erp, "webhook", &url)
    };
    set(world, &erp);
    receiver
}

/// A tenant with one order of November, which is paid then and refunded in December.
async fn refunded_order(world: &World) -> Scripted<Reporter> {
    let shop = client(world);
    let receiver = connect_reporter(world);

    let at = "2025-11-30T22:59:59Z";
    let id = post(&shop, "/v1/orders", &order("1", Some(at))).await;
    let payment = json!({"orderId": id, "amount": 226, "currency": "EUR", "method": "card", "reference": "pi", "paidAt": at});
    post(&shop, "/v1/payments", &payment).await;
    let refund = json!({
        "orderId": id, "amount": 107, "currency": "EUR", "externalRefundId": "re",
        "items": [{"lineId": "2", "qty": 1, "amount": 107}], "refundedAt": "2025-11-30T23:00:00Z",
    });
    post(&shop, "/v1/refunds", &refund).await;
    ManualRelay::new(world, &[]).drain(world).await;
    receiver
}

/// The right report of that order, whose invoice has this date. Without one, nothing has a date.
fn report(invoiced_on: Option<&str>) -> Value {
    let date = |day: &'static str| invoiced_on.and(Some(day));
    let [mug, book] = [19, 7].map(|rate| json!({"rate": rate, "amount": rate}));
    json!({
        "status": "confirmed", "toInvoice": 0,
        "documents": [
            {"kind": "invoice", "number": "INV-1", "posted": true, "date": invoiced_on, "total": 226, "taxes": [mug, book]},
            {"kind": "credit_note", "number": "CN-1", "posted": true, "date": date("2025-12-02"), "total": 107, "taxes": [book]},
        ],
        "payments": [{"reference": "pi", "amount": 226, "date": date("2025-11-30")}],
        "refunds": [],
    })
}

async fn check(world: &World, receiver: &Scripted<Reporter>, sale: Value) {
    check_all(world, receiver, BTreeMap::from([(1, sale)])).await;
}

async fn check_all(world: &World, receiver: &Scripted<Reporter>, sales: BTreeMap<usize, Value>) {
    let references: Vec<String> = sales.keys().map(|number| format!("web/{number}")).collect();
    receiver.with(|reporter| reporter.sales = sales);

    let erp = world.caller(TENANT, "erp", &["checks:write"]);
    for references in references.chunks(100) {
        let request = erp.request(Method::POST, "/v1/checks");
        send(request.json(&json!({"references": references})))
            .await
            .expect(202);
    }
    poll_erps(world, &relay_config(world.database(), &[])).await;
}

#[db_test]
async fn a_month_is_bridged_to_what_the_erp_has_posted(world: World) {
    let receiver = refunded_order(&world).await;
    let operator = Operator::new(&world).await;

    let page = month(&operator, "2025-11").await;
    assert_snapshot!(html::text(&page, BRIDGE), @"
    In the shop | 226.00 | – | 226.00 | 26.00
    Not checked | -226.00 | – | -226.00 | -26.00
    Posted in the ERP | – | – | – | –
    ");
    assert!(page.contains("--since 2025-11-30"), "{page}");
    assert!(!page.contains("data-live"), "it would be computed forever");

    check(&world, &receiver, report(Some("2025-12-01"))).await;
    assert_snapshot!(html::text(&month(&operator, "2025-11").await, "#EUR tbody tr"), @"
    In the shop | 226.00 | – | 226.00 | 26.00
    Posted in another month | -226.00 | – | – | -26.00
    Posted in the ERP | – | – | 226.00 | –
    Turnover · DE · 7 % | 100.00 | 7.00 | 107.00
    Turnover · DE · 19 % | 100.00 | 19.00 | 119.00
    Tax after credits | – | 26.00 | –
    Received · card | 226.00
    ");
    let page = month(&operator, "2025-12").await;
    assert_snapshot!(html::text(&page, "#EUR tbody tr"), @"
    In the shop | – | 107.00 | -107.00 | -7.00
    Not posted yet | – | – | 107.00 | –
    Posted here from another month | 226.00 | – | – | 26.00
    Posted in the ERP | 226.00 | 107.00 | – | 19.00
    Credits · DE · 7 % | 100.00 | 7.00 | 107.00
    Tax after credits | – | -7.00 | –
    Paid back · card | -107.00
    Turnover · 7 % | 7.00
    Turnover · 19 % | 19.00
    Credits · 7 % | 7.00
    Tax after credits | 19.00
    ");
    assert_eq!(html::text(&page, "#EUR .badge"), "Nothing unexplained");

    let figures = links(html::select(&page, "#EUR")[0]);
    assert_eq!(figures.len(), 18);
    for link in figures {
        let list = operator.page(&link).await;
        assert_eq!(html::text(&list, "tbody th"), "1", "{link}");
    }

    let table = operator.page("/desk/statement.csv?month=2025-12").await;
    let [names, values] =
        [0, 1].map(|row| table.lines().nth(row).expect("it has two rows").split(','));
    let filled = names
        .zip(values)
        .skip(1)
        .filter(|(_, value)| !value.trim_matches('"').is_empty());
    let filled: Vec<String> = filled
        .map(|(name, value)| format!("{name} {value}"))
        .collect();
    assert_snapshot!(filled.join("\n").replace('"', ""), @"
    number 1
    orderDate 2025-11-30
    country DE
    documents INV-1 CN-1
    currency EUR
    turnoverFromOtherMonth 226.00
    turnoverErp 226.00
    creditsShop 107.00
    creditsErp 107.00
    paymentsShop -107.00
    paymentsNotPostedYet 107.00
    taxShop -7.00
    taxFromOtherMonth 26.00
    taxErp 19.00
    ");

    // Only the date changes, which the comparison doesn't notice.
    check(&world, &receiver, report(Some("2025-11-30"))).await;
    assert_snapshot!(html::text(&month(&operator, "2025-11").await, BRIDGE), @"
    In the shop | 226.00 | – | 226.00 | 26.00
    Posted in the ERP | 226.00 | – | 226.00 | 26.00
    ");

    // Another tenant's statement has none of this.
    world.caller("other", "shop", &["orders:read"]);
    let other = Statement::compute(
        &mut crate::server::retention::connect(world.database()),
        &"other".into(),
        Month::parse("2025-11", Tz::UTC).expect("a month"),
    );
    assert!(other.expect("the database works").currencies.is_empty());
}

/// The text of a file in a ZIP archive.
fn unzipped(archive: &[u8], name: &str) -> String {
    let mut windows = archive.windows(name.len());
    let place = windows.position(|bytes| bytes == name.as_bytes()).unwrap();

    // The length of a header's extra field comes just before the name, and the field follows it.
    let extra = u16::from_le_bytes([archive[place - 2], archive[place - 1]]);
    let compressed = &archive[place + name.len() + usize::from(extra)..];
    std::io::read_to_string(DeflateDecoder::new(compressed)).unwrap()
}

#[db_test(either)]
async fn the_page_and_the_workbook_explain_their_lines(world: World) {
    let receiver = refunded_order(&world).await;
    check(&world, &receiver, report(Some("2025-12-01"))).await;
    let operator = Operator::new(&world).await;

    let page = operator.page("/desk/statement?month=2025-11").await;
    let explanations = html::text(&page, ".bridge tbody small");
    assert_eq!(
        explanations.lines().count(),
        html::select(&page, BRIDGE).len()
    );

    let workbook = operator
        .get("/desk/statement.xlsx?month=2025-11")
        .await
        .expect(200);
    let [index, orders, summary] = ["workbook", "worksheets/sheet1", "worksheets/sheet2"]
        .map(|name| unzipped(&workbook.body, &format!("xl/{name}.xml")));
    assert!(index.contains(r#"name="Orders""#) && index.contains(r#"name="Summary""#));
    assert!(orders.contains("Turnover · Set off against each other"));
    assert!(
        explanations.lines().all(|text| summary.contains(text)),
        "{summary}"
    );
}

#[db_test(either)]
async fn a_wrong_total_or_tax_is_listed_with_its_order(world: World) {
    let receiver = refunded_order(&world).await;
    let operator = Operator::new(&world).await;

    let mut wrong_total = report(Some("2025-11-30"));
    wrong_total["documents"][1]["total"] = json!(110);
    let mut wrong_tax = report(Some("2025-11-30"));
    wrong_tax["documents"][1]["taxes"][0]["rate"] = json!(19);

    for (sale, expected) in [
        (wrong_total, "1 | Credits | 3.00"),
        (wrong_tax, "1 | Tax rates | 0.00"),
    ] {
        check(&world, &receiver, sale).await;
        let page = month(&operator, "2025-12").await;
        assert_eq!(html::text(&page, ".differing tbody tr"), expected);
        assert_eq!(html::text(&page, "#EUR .badge"), "Has differences");
    }
}

#[db_test]
async fn an_order_that_was_checked_before_the_upgrade_is_missed_in_later_months(world: World) {
    let receiver = refunded_order(&world).await;
    let operator = Operator::new(&world).await;
    let notices = async || html::text(&month(&operator, "2026-01").await, ".notice");

    // The ERP can't have posted an order that it has never shown.
    assert!(!notices().await.contains("upgrade"));

    check(&world, &receiver, report(Some("2026-01-02"))).await;
    world.database().execute("DELETE FROM statement_orders");
    let shown = notices().await;
    assert!(shown.contains("haven't been checked since the upgrade"));
    assert!(shown.contains("--since 2025-11-30"), "{shown}");

    // The comparison is the same as before, and the check still stores the ERP's side.
    check(&world, &receiver, report(Some("2026-01-02"))).await;
    assert!(!notices().await.contains("upgrade"));
    assert_snapshot!(html::text(&month(&operator, "2026-01").await, BRIDGE), @"
    In the shop | – | – | – | –
    Posted here from another month | 226.00 | – | – | 26.00
    Posted in the ERP | 226.00 | – | – | 26.00
    ");
}

#[db_test(either)]
async fn what_a_report_leaves_out_is_not_taken_as_right(world: World) {
    let receiver = refunded_order(&world).await;
    let operator = Operator::new(&world).await;

    let mut sale = report(Some("2025-11-30"));
    sale["documents"][0]["taxes"] = Value::Null;
    sale["refunds"] = json!([{"reference": "withdrawn", "amount": 0}]);
    check(&world, &receiver, sale).await;

    let page = month(&operator, "2025-11").await;
    let notices = html::text(&page, ".notice");
    assert!(notices.contains("doesn't report the tax of 1 order."));
    assert!(!notices.contains("doesn't date"), "{notices}");
    assert_eq!(html::text(&page, "#EUR .badge"), "Not fully checked");

    // The ERP is restored from a backup that is older than the order.
    check(&world, &receiver, Value::Null).await;
    let page = month(&operator, "2025-11").await;
    assert_eq!(
        html::text(&page, ".differing tbody tr"),
        "1 | Turnover | -226.00\n1 | Tax | -26.00"
    );
}

#[db_test(either)]
async fn an_erased_order_keeps_its_figures_and_the_country_of_its_tax(world: World) {
    let shop = client(&world);
    connect_sandbox(&world, TENANT);
    let mut order = order("1", Some("2025-11-15T12:00:00Z"));
    order["extensions"] = json!({"shop": {"taxCountry": "AT", "buyer": "Jana"}});
    let id = post(&shop, "/v1/orders", &order).await;
    ManualRelay::new(&world, &[]).drain(&world).await;

    let operator = Operator::new(&world).await;
    let figures = async || html::text(&month(&operator, "2025-11").await, ".shop tbody tr");
    let before = figures().await;
    assert!(before.contains("Turnover · AT · 19 %"), "{before}");

    let erase = [
        "erase", "--tenant", TENANT, "--order", &id, "--reason", "asked",
    ];
    let erased = support::process::run(world.database().url(), &erase, &[]);
    assert!(erased.status.success(), "{erased:?}");
    assert_eq!(world.count("orders WHERE document LIKE '%Jana%'"), 0);
    assert_eq!(figures().await, before);
}

#[db_test(either)]
async fn each_stacked_tax_has_the_whole_line_as_its_base(world: World) {
    let mut order = order("=1+1", Some("2025-11-15T12:00:00Z"));
    order["totals"]["gross"] = json!(214);
    order["items"] = json!([
        {"sku": "MUG", "qty": 1, "total": 108, "taxes": [{"rate": 6}, {"rate": 2}]},
        {"sku": "BOOK", "qty": 1, "total": 106, "taxes": [{"rate": 6}]},
    ]);
    post(&client(&world), "/v1/orders", &order).await;

    let operator = Operator::new(&world).await;
    assert_snapshot!(html::text(&month(&operator, "2025-11").await, ".shop tbody tr"), @"
    Turnover · DE · 2 % | 100.00 | 2.00 | 0.00
    Turnover · DE · 6 % | 200.00 | 12.00 | 214.00
    Tax after credits | – | 14.00 | –
    ");

    let table = operator.page("/desk/statement.csv?month=2025-11").await;
    assert!(table.contains("'=1+1"), "{table}");
}

#[db_test(either)]
async fn without_dates_an_order_counts_with_all_its_documents(world: World) {
    let receiver = refunded_order(&world).await;
    let operator = Operator::new(&world).await;

    check(&world, &receiver, report(Some("30.11.2025"))).await;
    assert_eq!(world.count("issues WHERE code = 'report_invalid'"), 1);

    check(&world, &receiver, report(None)).await;
    let page = month(&operator, "2025-11").await;
    assert_snapshot!(html::text(&page, BRIDGE), @"
    In the shop | 226.00 | 107.00 | 119.00 | 19.00
    Not posted yet | – | – | 107.00 | –
    Posted in the ERP | 226.00 | 107.00 | 226.00 | 19.00
    ");
    assert!(
        html::text(&page, ".notice").contains("doesn't date the documents or payments of 1 order.")
    );
    assert_eq!(
        html::select(&month(&operator, "2025-12").await, BRIDGE),
        [] as [&str; 0]
    );
}

#[db_test(either)]
async fn a_placeholder_is_no_date(world: World) {
    let receiver = refunded_order(&world).await;
    let operator = Operator::new(&world).await;
    let assert_undated = async || {
        let page = month(&operator, "2025-11").await;
        assert!(html::text(&page, ".notice").contains("doesn't date"));
        assert!(!page.contains("another month"), "{page}");
    };

    for placeholder in ["0001-01-01", "1899-12-30", "1970-01-01", "9999-12-31"] {
        check(&world, &receiver, report(Some(placeholder))).await;
        assert_undated().await;
    }

    // An earlier release has stored such dates.
    check(&world, &receiver, report(Some("2025-12-01"))).await;
    let stored = "UPDATE statement_orders SET erp = replace(erp, '2025-12-01', '1753-01-01')";
    world.database().execute(stored);
    assert_undated().await;
}

#[db_test(either)]
async fn money_that_goes_back_later_counts_in_its_own_month(world: World) {
    let shop = client(&world);
    let at = "2025-06-15T12:00:00Z";
    let id = post(&shop, "/v1/orders", &order("1", Some(at))).await;
    let payment =
        json!({"orderId": id, "amount": 226, "currency": "EUR", "method": "bacs", "paidAt": at});
    post(&shop, "/v1/payments", &payment).await;
    let refund = json!({"orderId": id, "amount": 30, "currency": "EUR", "refundedAt": at, "returnedVia": "unknown"});
    let refund = shop
        .post("/v1/refunds", "refund", &refund)
        .await
        .expect(201)
        .json();
    let path = format!(
        "/v1/refunds/{}/return",
        refund["refundId"].as_str().unwrap()
    );

    let operator = Operator::new(&world).await;
    for (via, in_june, in_this_month) in [
        ("dashboard", true, false),
        ("none", false, false),
        ("bank", false, true),
    ] {
        shop.post(&path, via, &json!({"returnedVia": via}))
            .await
            .expect(200);

        for (name, has_payout) in [("2025-06", in_june), ("", in_this_month)] {
            let page = month(&operator, name).await;
            let mut rows = html::select(&page, ".shop tbody tr")
                .into_iter()
                .map(html::plain);
            let is_listed = rows.any(|row| row == "Paid back · bacs | -30.00");
            assert_eq!(is_listed, has_payout, "{via}: {page}");
        }
    }
}

/// One line of 119.00 that includes any tax, but states none.
fn order_with_totals(number: &str, totals: Value) -> Value {
    let mut order = order(number, Some("2025-11-15T12:00:00Z"));
    order["items"] = json!([{"sku": "MUG", "qty": 1, "total": 119}]);
    order["totals"] = totals;
    order
}

fn invoiced(total: u32, taxes: &Value) -> Value {
    let invoice = json!({"kind": "invoice", "posted": true, "date": "2025-11-20", "total": total, "taxes": taxes});
    json!({"status": "confirmed", "toInvoice": 0, "documents": [invoice]})
}

#[db_test(either)]
async fn a_tax_that_is_not_known_is_not_shown_as_zero(world: World) {
    let (shop, receiver) = (client(&world), connect_reporter(&world));
    for (number, tax) in [("1", json!(19)), ("2", Value::Null), ("3", json!(0))] {
        let order = order_with_totals(number, json!({"gross": 119, "tax": tax}));
        post(&shop, "/v1/orders", &order).await;
    }
    ManualRelay::new(&world, &[]).drain(&world).await;

    let [taxed, untaxed] =
        [json!([{"rate": 19, "amount": 19}]), json!([])].map(|taxes| invoiced(119, &taxes));
    let sales = [(1, taxed.clone()), (2, taxed), (3, untaxed.clone())];
    check_all(&world, &receiver, sales.into()).await;

    let operator = Operator::new(&world).await;
    let page = month(&operator, "2025-11").await;
    assert_snapshot!(html::text(&page, "#EUR tbody tr"), @"
    In the shop | 357.00 | – | – | 19.00
    Not checked | – | – | – | 19.00
    Posted in the ERP | 357.00 | – | – | 38.00
    Turnover · DE · 0 % | 119.00 | 0.00 | 119.00
    Turnover · DE · rate unknown | 100.00 | 19.00 | 119.00
    Turnover · DE · tax unknown | – | – | 119.00
    Tax after credits | – | 19.00 | –
    Turnover · 19 % | 38.00
    Tax after credits | 38.00
    ");
    assert_eq!(html::text(&page, "#EUR .badge"), "Not fully checked");

    let notes = html::select(&page, "#EUR .notice");
    assert_eq!(notes.len(), 2);
    for (note, number) in notes.into_iter().zip(["1", "2"]) {
        let list = operator.page(&links(note)[0]).await;
        assert_eq!(html::text(&list, "tbody th"), number, "{note}");
    }

    // The order's own check doesn't compare a tax that has no rate.
    check(&world, &receiver, untaxed).await;
    let page = month(&operator, "2025-11").await;
    assert_eq!(html::text(&page, ".differing tbody tr"), "1 | Tax | -19.00");
}

#[db_test(either)]
async fn an_order_without_a_total_is_counted_as_left_out(world: World) {
    let shop = client(&world);
    let mut ids = Vec::new();
    for number in ["1", "2", "3"] {
        ids.push(post(&shop, "/v1/orders", &order_with_totals(number, Value::Null)).await);
    }

    // A cancelled order has no turnover that could be missing.
    let cancel = format!("/v1/orders/{}/cancel", ids[2]);
    shop.post(&cancel, "cancel", &json!({})).await.expect(200);

    let operator = Operator::new(&world).await;
    let page = month(&operator, "2025-11").await;
    assert_eq!(html::text(&page, "#EUR .badge"), "Not fully checked");
    let note = html::select(&page, "#EUR .notice")[0];
    assert!(note.contains("leave out 2 orders"), "{note}");
    let list = operator.page(&links(note)[0]).await;
    assert_eq!(html::text(&list, "tbody th"), "1\n2");

    let table = operator.page("/desk/statement.csv?month=2025-11").await;
    assert_eq!(table.matches("it has no total").count(), 2);
    assert!(
        month(&operator, "2025-12")
            .await
            .contains("has no turnover")
    );
}

#[db_test]
async fn an_unreadable_order_is_listed_and_stops_nothing_else(world: World) {
    let receiver = refunded_order(&world).await;
    let damaged = order("2", Some("2025-11-15T12:00:00Z"));
    let damaged = post(&client(&world), "/v1/orders", &damaged).await;
    check(&world, &receiver, report(Some("2025-11-30"))).await;
    let damage = "UPDATE orders SET document = '{' WHERE external_order_id = '2'";
    world.database().execute(damage);

    let operator = Operator::new(&world).await;
    let page = month(&operator, "2025-11").await;
    assert_eq!(html::text(&page, ".unreadable li"), damaged);
    assert_eq!(html::text(&page, "#EUR .badge"), "Not fully checked");
    assert!(html::text(&page, BRIDGE).starts_with("In the shop | 226.00"));
    let table = operator.page("/desk/statement.csv?month=2025-11").await;
    let is_listed = |row: &str| row.contains(&damaged) && row.contains("can't be read");
    assert!(table.lines().any(is_listed), "{table}");
    assert!(
        month(&operator, "2025-09")
            .await
            .contains("has no turnover")
    );

    // The next check replaces a damaged side of the ERP.
    world
        .database()
        .execute("UPDATE statement_orders SET erp = '{' WHERE erp IS NOT NULL");
    let page = month(&operator, "2025-11").await;
    assert_eq!(html::select(&page, ".unreadable li").len(), 2);
    assert!(!page.contains("has no turnover"));
    check(&world, &receiver, report(Some("2025-11-30"))).await;
    let page = month(&operator, "2025-11").await;
    assert_eq!(html::text(&page, ".unreadable li"), damaged);
}

#[db_test]
async fn rows_of_older_rules_are_rebuilt_in_the_background(world: World) {
    let receiver = refunded_order(&world).await;
    check(&world, &receiver, report(Some("2025-11-30"))).await;
    let at = "'2025-12-15 12:00:00'";
    let database = world.database();
    database.execute(&format!(
        "UPDATE orders SET created_at = {at}, updated_at = {at}"
    ));

    let config = relay_config(database, &[]);
    let pools = Pools::single(&config.database, Duration::from_secs(10)).expect("it opens");
    let rows = async || {
        refresh::run_once(&pools).await.expect("the database works");
        world.rows("SELECT * FROM statement_orders")
    };
    let right = rows().await;

    database.execute("UPDATE statement_orders SET shop = replace(shop, '226', '1')");
    assert_ne!(rows().await, right, "today's rows are read only once");

    database
        .execute("UPDATE statement_orders SET rules = 0; UPDATE statement_cursors SET rules = 0");
    assert_eq!(rows().await, right);
    assert_eq!(world.count("statement_cursors WHERE rules = 0"), 0);
}

#[db_test(either)]
async fn an_erp_that_reports_no_books_leaves_everything_unchecked(world: World) {
    let receiver = refunded_order(&world).await;
    check(&world, &receiver, report(Some("2025-11-30"))).await;
    set(
        &world,
        &remote(TENANT, Destination::Erp, "tryton", "http://tryton.example"),
    );

    let operator = Operator::new(&world).await;
    let page = month(&operator, "2025-11").await;
    assert_snapshot!(html::text(&page, BRIDGE), @"
    In the shop | 226.00 | 107.00 | 119.00 | 19.00
    Not checked | -226.00 | -107.00 | -119.00 | -19.00
    Posted in the ERP | – | – | – | –
    ");
    assert!(html::text(&page, ".notice").contains("No ERP that reports its invoices and payments"));

    for typed in ["25-11", "2025-13", "November", "2025-11-01"] {
        operator
            .get(&format!("/desk/statement?month={typed}"))
            .await
            .expect(400);
    }
}

#[db_test(either)]
async fn the_sandbox_dates_its_entries_and_currencies_stay_apart(world: World) {
    let shop = client(&world);
    connect_sandbox(&world, TENANT);
    world.restart(&[("ORDERS_RELAY", "on")]).await;
    let shop = shop.at(world.address());

    for (currency, staff) in [("EUR", "ship"), ("CHF", "overcharge")] {
        let mut order = order(currency, Some("2025-11-15T12:00:00Z"));
        order["currency"] = json!(currency);
        order["extensions"] = json!({"sandbox.staff": staff});
        post(&shop, "/v1/orders", &order).await;
    }
    eventually(Duration::from_mins(2), "both checks", async || {
        (world.count("order_checks WHERE verdict <> 'not_checked'") == 2).then_some(())
    })
    .await;

    let rows = world.rows("SELECT min(created_at) AS at FROM orders");
    let now = rows[0]["at"].as_str().expect("a time");
    let page = month(&Operator::new(&world).await, &now[..7]).await;
    assert_snapshot!(html::text(&page, BRIDGE), @"
    In the shop | – | – | – | –
    Posted here from another month | 226.00 | – | – | 26.00
    Differences | 10.00 | – | – | –
    Posted in the ERP | 236.00 | – | – | 26.00
    In the shop | – | – | – | –
    Posted here from another month | 226.00 | – | – | 26.00
    Posted in the ERP | 226.00 | – | – | 26.00
    ");
}

#[db_test]
async fn old_orders_are_read_in_batches_and_later_changes_follow(world: World) {
    let shop = client(&world);
    let mut ids = Vec::new();
    for number in 0..101 {
        ids.push(post(&shop, "/v1/orders", &order(&number.to_string(), None)).await);
    }
    let at = "'2025-11-15 12:00:00'";
    world.database().execute(&format!(
        "UPDATE orders SET created_at = {at}, updated_at = {at}"
    ));

    let config = relay_config(world.database(), &[]);
    let pools = Pools::single(&config.database, Duration::from_secs(10)).expect("it opens");
    refresh::run_once(&pools).await.expect("the database works");
    assert_eq!(world.count("statement_orders"), 101);

    // The worker also finds a tenant that has only a changed order.
    world.database().execute(&format!(
        "UPDATE statement_cursors SET changed_until = {at}; \
         UPDATE orders SET version = 7, updated_at = '2025-11-16 12:00:00' WHERE external_order_id = '5'"
    ));
    refresh::run_once(&pools).await.expect("the database works");
    assert_eq!(world.count("statement_orders WHERE version = 7"), 1);

    let operator = Operator::new(&world).await;
    let page = month(&operator, "2025-11").await;
    let first = operator
        .page(&links(html::select(&page, BRIDGE)[0])[0])
        .await;
    let second = operator
        .page(&links(html::select(&first, ".pages")[0])[0])
        .await;
    let listed = [&first, &second].map(|page| html::select(page, "tbody th").len());
    assert_eq!(listed, [100, 1]);

    // A cancellation takes its order out.
    let cancel = format!("/v1/orders/{}/cancel", ids[0]);
    shop.post(&cancel, "cancel", &json!({})).await.expect(200);
    let page = month(&operator, "2025-11").await;
    assert_eq!(
        html::plain(html::select(&page, BRIDGE)[0]),
        "In the shop | 22600.00 | – | – | 2600.00"
    );
}
