//! The desk over HTTP: sessions, CSRF protection, escaping and page content. Browser tests are in
//! `tests/e2e/desk`.

use std::collections::BTreeSet;
use std::time::Duration;

use futures_util::future::join_all;
use insta::assert_snapshot;
use reqwest::{Method, RequestBuilder};
use serde_json::json;

use support::db_test;
use support::erp::{FakeErp, Step};
use support::html;
use support::http::{Caller, Response, send};
use support::orders::{smallest, with};
use support::proxy::{Mode, Proxy};
use support::relay::{ManualRelay, connect, create, shop_with};
use support::snapshot::masked;
use support::transaction::{OpenTransaction, until_waiting};
use support::wait::eventually;
use support::world::{CLIENT, TENANT, World};

mod audit_log;
pub mod balance;
mod books;
mod bulk;
mod exports;
mod forms;
mod history;
mod overview;
pub mod repairs;
mod single_sign_on;
mod statement;
mod typed;

const VIEW_SCOPES: &[&str] = &["orders:read", "operations:read"];

/// A request of a browser to the desk, with a cookie, as a page of the desk itself sends it.
async fn desk_request(
    browser: &Caller,
    method: Method,
    path: &str,
    cookie: &str,
    form: &[(&str, &str)],
) -> Response {
    let request = browser
        .request(method, path)
        .header("Cookie", cookie)
        .header("Sec-Fetch-Site", "same-origin");
    let request = request.header("Origin", browser.base());
    send(if form.is_empty() {
        request
    } else {
        filled(request, form)
    })
    .await
}

/// A request with the fields of a form.
fn filled(request: RequestBuilder, form: &[(&str, &str)]) -> RequestBuilder {
    let body = url::form_urlencoded::Serializer::new(String::new())
        .extend_pairs(form)
        .finish();
    request
        .header("Content-Type", "application/x-www-form-urlencoded")
        .body(body)
}

/// Signs in with the key of somebody with these scopes; returns the browser and its cookie.
async fn signed_in(world: &World, scopes: &[&str]) -> (Caller, String) {
    let person = world.caller(TENANT, "anna", scopes);
    let browser = world.anonymous();
    let form = [
        ("key", person.api_key().expect("it was just made")),
        ("back", "/desk/issues"),
    ];
    let answer = desk_request(&browser, Method::POST, "/desk/sign-in", "", &form)
        .await
        .expect(303);
    assert_eq!(answer.header("location"), Some("/desk/issues"));
    let cookie = answer
        .header("set-cookie")
        .expect("a browser gets a token")
        .to_owned();
    assert!(
        cookie.starts_with("desk=")
            && cookie.ends_with("; Path=/; Max-Age=43200; HttpOnly; SameSite=Lax"),
        "{cookie}"
    );
    let token = cookie
        .split(';')
        .next()
        .expect("the first part is the cookie")
        .to_owned();
    (browser, token)
}

/// A page of the desk, as somebody sees it who may look.
pub async fn page_at(world: &World, path: &str) -> String {
    let (browser, cookie) = signed_in(world, VIEW_SCOPES).await;
    desk_request(&browser, Method::GET, path, &cookie, &[])
        .await
        .expect(200)
        .text()
}

/// The subject and action of the audit log's entries, sorted and without repetitions.
fn audited(page: &str) -> String {
    let entries: BTreeSet<String> = html::select(page, "#audit-log tbody tr")
        .into_iter()
        .map(|row| {
            let cells = html::select(row, "td");
            let [subject, action] = [cells[0], cells[1]].map(html::plain);
            masked(format!("{subject}: {action}"))
        })
        .collect();
    Vec::from_iter(entries).join("\n")
}

async fn status(browser: &Caller, cookie: &str) -> u16 {
    desk_request(browser, Method::GET, "/desk/issues", cookie, &[])
        .await
        .status
        .as_u16()
}

#[db_test(either)]
async fn a_second_sign_in_ends_the_browsers_first_session(world: World) {
    let (browser, first) = signed_in(&world, VIEW_SCOPES).await;
    let (_, of_other_browser) = signed_in(&world, VIEW_SCOPES).await;
    let colleague = world.caller(TENANT, "ben", VIEW_SCOPES);

    let mistyped = [("key", "osk_mistyped")];
    desk_request(&browser, Method::POST, "/desk/sign-in", &first, &mistyped)
        .await
        .expect(403);
    assert_eq!(
        status(&browser, &first).await,
        200,
        "a failed sign-in ends nothing"
    );

    let form = [("key", colleague.api_key().expect("it was just made"))];
    desk_request(&browser, Method::POST, "/desk/sign-in", &first, &form)
        .await
        .expect(303);
    assert_eq!(status(&browser, &first).await, 303);
    assert_eq!(status(&browser, &of_other_browser).await, 200);
}

#[db_test(either)]
async fn another_site_cannot_start_an_export(world: World) {
    let (browser, cookie) = signed_in(&world, VIEW_SCOPES).await;

    for (site, expected, new_entries) in [
        ("cross-site", 403, 0),
        ("same-site", 403, 0),
        ("none", 200, 1),
        ("same-origin", 200, 1),
    ] {
        let before = world.count("audit_log");
        let request = browser
            .request(Method::GET, "/desk/orders.csv")
            .header("Cookie", &cookie)
            .header("Sec-Fetch-Site", site);
        send(request).await.expect(expected);
        assert_eq!(world.count("audit_log") - before, new_entries, "{site}");
    }
}

#[db_test(either)]
async fn a_session_ends_on_expiry_sign_out_or_key_revocation(world: World) {
    let (browser, cookie) = signed_in(&world, VIEW_SCOPES).await;
    assert_eq!(status(&browser, &cookie).await, 200);
    assert_eq!(
        status(&browser, "desk=0000").await,
        303,
        "a token that nobody got"
    );
    let stored = world.rows("SELECT * FROM desk_sessions");
    assert!(
        !stored[0]
            .to_string()
            .contains(cookie.trim_start_matches("desk=")),
        "the token itself is not stored"
    );

    let (other, other_cookie) = signed_in(&world, VIEW_SCOPES).await;
    world.database().execute(&format!(
        "UPDATE api_keys SET revoked_at = created_at WHERE key_hash = '{}'",
        stored[0]["key_hash"].as_str().expect("a hash is text")
    ));
    assert_eq!(
        (
            status(&browser, &cookie).await,
            status(&other, &other_cookie).await
        ),
        (303, 200)
    );

    desk_request(
        &other,
        Method::POST,
        "/desk/sign-out",
        &other_cookie,
        &[("a", "b")],
    )
    .await
    .expect(303);
    assert_eq!(status(&other, &other_cookie).await, 303);
    let (last, last_cookie) = signed_in(&world, VIEW_SCOPES).await;
    // The second end is that of a clock that was ahead.
    for year in [2000, 2999] {
        world.database().execute(&format!(
            "UPDATE desk_sessions SET expires_at = '{year}-01-01 00:00:00'"
        ));
        assert_eq!(status(&last, &last_cookie).await, 303, "{year}");
    }
}

#[db_test(either)]
async fn a_long_query_is_not_repeated_in_the_forms(world: World) {
    let erp = FakeErp::start();
    erp.script(&[Step::Status(422)]);
    let (order_id, _) = create(&shop_with(&world, &erp, "lookup"), "1").await;
    ManualRelay::new(&world, &[]).step().await;
    let (browser, cookie) =
        signed_in(&world, &[VIEW_SCOPES, &["operations:manage"]].concat()).await;
    for (length, is_repeated) in [(100, true), (2_000, false)] {
        let query = "z".repeat(length);
        let page = desk_request(
            &browser,
            Method::GET,
            &format!("/desk/orders/{order_id}?x={query}"),
            &cookie,
            &[],
        )
        .await;
        assert_eq!(page.expect(200).text().contains(&query), is_repeated);
    }
}

#[db_test(either)]
async fn large_unauthenticated_forms_are_not_read(world: World) {
    let (browser, long) = (world.anonymous(), "x".repeat(20_000));
    desk_request(
        &browser,
        Method::POST,
        "/desk/sign-in",
        "",
        &[("key", &long[..5_000])],
    )
    .await
    .expect(400);
    desk_request(
        &browser,
        Method::POST,
        "/desk/issues/apply",
        "",
        &[("key", &long)],
    )
    .await
    .expect(303);
    let mut raw = world.raw();
    raw.send(b"POST /desk/sign-in HTTP/1.1\r\nHost: localhost\r\nSec-Fetch-Site: same-origin\r\nTransfer-Encoding: chunked\r\n\r\n");
    assert_eq!(raw.response().status, Some(400));
}

#[db_test(either, settings = &[("ORDERS_RATE_LIMIT", "3")])]
async fn pages_and_sign_ins_are_rate_limited(world: World) {
    let (browser, cookie) = signed_in(&world, VIEW_SCOPES).await;
    let asked = join_all(
        (0..30).map(|_| desk_request(&browser, Method::GET, "/desk/orders", &cookie, &[])),
    )
    .await;
    let rejected: Vec<&Response> = asked.iter().filter(|answer| answer.status == 429).collect();
    assert!(
        rejected.len() >= 20 && rejected[0].header("retry-after") == Some("1"),
        "{} of 30",
        rejected.len()
    );

    let person = world.caller(TENANT, "eva", VIEW_SCOPES);
    let form = [("key", person.api_key().expect("it was just made"))];
    let mut begun = 0;
    for _ in 0..15 {
        let answer = desk_request(&browser, Method::POST, "/desk/sign-in", "", &form).await;
        begun += usize::from(answer.status == 303);
    }
    assert!((10..15).contains(&begun), "{begun} of 15");
    assert_eq!(
        world.count("desk_sessions"),
        1 + i64::try_from(begun).expect("a few")
    );
}

#[db_test(either)]
async fn sign_in_fails_if_a_proxy_rewrites_host(world: World) {
    let person = world.caller(TENANT, "anna", VIEW_SCOPES);
    let request = world
        .anonymous()
        .request(Method::POST, "/desk/sign-in")
        .header("Origin", "https://orders.example");
    let form = [("key", person.api_key().expect("it was just made"))];
    let answer = send(filled(
        request.header("Sec-Fetch-Site", "same-origin"),
        &form,
    ))
    .await
    .expect(403);
    assert!(
        answer.header("set-cookie").is_none() && answer.text().contains("Host"),
        "{}",
        answer.text()
    );
    let sign_out = world
        .anonymous()
        .request(Method::POST, "/desk/sign-out")
        .header("Origin", "https://orders.example");
    let refused = send(filled(sign_out, &form)).await.expect(403).text();
    assert_snapshot!(masked(html::text(&answer.text(), "main p")), @"
    Cross-origin form submissions are not allowed. If there is a proxy, it must forward the 'Host' header unchanged.
    Create a key for each user with order-service key add. You stay signed in for 12 hours.
    Trace ID [id]
    ");
    assert_snapshot!(masked(html::text(&refused, "main p")), @"
    Cross-origin form submissions are not allowed. If there is a proxy, it must forward the 'Host' header unchanged.
    If you should be able to do this, show this page to your administrator.
    Back to the desk
    Trace ID [id]
    ");
    assert_eq!(world.count("desk_sessions"), 0);
}

#[db_test(either)]
async fn sign_in_returns_to_the_requested_page(world: World) {
    let answer = world
        .anonymous()
        .get("/desk/orders?q=a%20b")
        .await
        .expect(303);
    assert_eq!(
        answer.header("location"),
        Some("/desk/sign-in?back=%2Fdesk%2Forders%3Fq%3Da%2520b")
    );
    let form = answer
        .header("location")
        .expect("it leads to the sign-in")
        .to_owned();
    let page = world.anonymous().get(&form).await.expect(200).text();
    assert!(
        page.contains(r#"name="back" value="/desk/orders?q=a%20b""#),
        "{page}"
    );
}

#[db_test(either)]
async fn sign_in_requires_a_valid_key_with_view_scopes(world: World) {
    let reader = world.caller(TENANT, CLIENT, &["orders:read"]);
    let mut errors = Vec::new();
    for key in [reader.api_key().expect("it was just made"), "osk_0"] {
        let form = [("key", key)];
        let answer = desk_request(&world.anonymous(), Method::POST, "/desk/sign-in", "", &form)
            .await
            .expect(403);
        assert_eq!(answer.header("set-cookie"), None);
        errors.push(html::text(&answer.text(), ".notice.bad"));
    }
    assert_snapshot!(errors.join("\n"), @"
    The API key lacks the scope 'operations:read'.
    The API key is unknown, revoked or expired.
    ");
    assert_eq!(world.count("desk_sessions"), 0);
}

#[db_test(either)]
async fn cross_origin_requests_are_rejected(world: World) {
    let (browser, cookie) = signed_in(&world, VIEW_SCOPES).await;
    for header in [
        ("Sec-Fetch-Site", "cross-site"),
        ("Sec-Fetch-Site", "same-site"),
        ("Origin", "https://evil.example"),
    ] {
        let forged = browser
            .request(Method::POST, "/desk/sign-out")
            .header("Cookie", &cookie)
            .header(header.0, header.1);
        send(filled(forged, &[("a", "b")])).await.expect(403);
    }
    assert_eq!(
        status(&browser, &cookie).await,
        200,
        "nobody was signed out"
    );
    let page = browser
        .request(Method::GET, "/desk")
        .header("Cookie", &cookie)
        .header("Origin", "https://evil.example");
    let page = send(page).await.expect(200);
    for name in [
        "access-control-allow-origin",
        "access-control-allow-credentials",
    ] {
        assert_eq!(page.header(name), None);
    }
    let policy = page
        .header("content-security-policy")
        .expect("every page has one");
    assert!(
        policy.starts_with("default-src 'none'; script-src 'self'; style-src 'self'")
            && !policy.contains("unsafe")
    );
    assert_eq!(page.header("cache-control"), Some("private, no-store"));
    assert_eq!(page.header("x-content-type-options"), Some("nosniff"));
    // The API goes on without cookies, and open to other pages.
    let api = browser
        .request(Method::GET, "/v1/orders")
        .header("Cookie", &cookie)
        .header("Origin", "https://shop.example");
    let api = send(api).await.expect(401);
    assert_eq!(api.header("access-control-allow-origin"), Some("*"));
}

#[db_test(either)]
async fn text_from_shops_and_erps_is_escaped(world: World) {
    let (erp, shop) = (FakeErp::start(), world.shop());
    connect(&world, TENANT, &erp, "hold");
    erp.script(&[Step::Reject("<script>alert('erp')</script>")]);
    let name = "<script>alert('shop')</script>";
    let order = with(
        &json!({"customer": {"name": name}, "note": name, "items": [{"name": name, "qty": 1}]}),
    );
    let made = shop
        .post("/v1/orders", "k", &order)
        .await
        .expect(201)
        .json();
    ManualRelay::new(&world, &[]).drain(&world).await;
    let (browser, cookie) = signed_in(&world, VIEW_SCOPES).await;
    let its_page = format!(
        "/desk/orders/{}",
        made["orderId"].as_str().expect("it has an id")
    );
    for page in ["/desk/issues", "/desk/orders", &its_page] {
        let text = desk_request(&browser, Method::GET, page, &cookie, &[])
            .await
            .expect(200)
            .text();
        assert!(
            text.contains("alert(") && !text.contains("<script>"),
            "{page}: {text}"
        );
    }
}

#[db_test(either)]
async fn a_retry_from_a_stale_page_sends_nothing(world: World) {
    let (erp, relay) = (
        FakeErp::start(),
        ManualRelay::new(&world, &[("ORDERS_RETRY_ATTEMPTS", "1")]),
    );
    let shop = shop_with(&world, &erp, "hold");
    erp.script(&[Step::Status(503), Step::AcceptThenCut]);
    let (order_id, operation_id) = create(&shop, "1").await;
    relay.drain(&world).await;
    let (browser, cookie) = signed_in(
        &world,
        &["orders:read", "operations:read", "operations:manage"],
    )
    .await;
    let page = desk_request(
        &browser,
        Method::GET,
        &format!("/desk/orders/{order_id}"),
        &cookie,
        &[],
    )
    .await
    .expect(200)
    .text();
    let since = page
        .split(r#"name="since" value=""#)
        .nth(1)
        .and_then(|rest| rest.split('"').next())
        .expect("the form has it");
    let retry = format!("/desk/operations/{operation_id}/retry");
    for (key, status) in [("anna", 303), ("ben", 409)] {
        desk_request(
            &browser,
            Method::POST,
            &retry,
            &cookie,
            &[("key", key), ("since", since)],
        )
        .await
        .expect(status);
        relay.drain(&world).await;
    }
    assert_eq!(erp.requests("POST").len(), 2);
}

#[db_test(either)]
async fn rejections_are_grouped_and_listed_without_their_payments(world: World) {
    let (erp, relay) = (FakeErp::start(), ManualRelay::new(&world, &[]));
    let shop = shop_with(&world, &erp, "hold");
    erp.script(&[Step::Reject("no product 17"), Step::Reject("no product 18")]);
    let (paid, _) = create(&shop, "paid").await;
    let payment = json!({"orderId": paid, "amount": "5", "currency": "EUR", "method": "card"});
    shop.post("/v1/payments", "p", &payment).await.expect(201);
    create(&shop, "unpaid").await;
    relay.drain(&world).await;
    let (browser, cookie) = signed_in(&world, VIEW_SCOPES).await;
    let page = desk_request(&browser, Method::GET, "/desk/issues", &cookie, &[])
        .await
        .expect(200)
        .text();
    assert_eq!(
        page.matches(r#"<section class="card group">"#).count(),
        1,
        "{page}"
    );
    assert_eq!(page.matches("/desk/orders/ord_").count(), 2, "{page}");
}

#[db_test(either)]
async fn issue_pages_are_shorter_when_orders_are_large_in_matrix(world: World) {
    let (erp, relay) = (FakeErp::start(), ManualRelay::new(&world, &[]));
    let shop = shop_with(&world, &erp, "hold");
    erp.script(&[
        Step::Reject("no product"),
        Step::Reject("no product"),
        Step::Reject("no product"),
    ]);
    let mut operations = Vec::new();
    for name in ["1", "2", "3"] {
        operations.push(create(&shop, name).await.1);
    }
    relay.drain(&world).await;
    let pad = || {
        world.database().execute(&format!(
            "UPDATE orders SET document = rtrim(document) || '{}'",
            " ".repeat(11 << 20)
        ));
    };
    pad();
    let page = page_at(&world, "/desk/issues").await;
    assert_snapshot!(html::text(&page, ".heading p"), @"Showing the newest 2. You can view issues. To resolve them, you need the operator role or a key with the operations:manage scope.");
    let reader = world.caller(TENANT, "reader", &["operations:read"]);
    let first = reader.get("/v1/issues").await.expect(200).json();
    let rest = reader
        .get(&format!(
            "/v1/issues?cursor={}",
            first["nextCursor"].as_str().expect("there is more")
        ))
        .await;
    assert_eq!(
        [first, rest.expect(200).json()].map(|page| page["issues"].as_array().map(Vec::len)),
        [Some(2), Some(1)]
    );
    let person = world.caller(TENANT, "anna", &["operations:manage"]);
    for id in operations {
        assert!(
            person
                .post(&format!("/v1/operations/{id}/retry"), &id, &json!({}))
                .await
                .status
                .is_success()
        );
    }
    pad();
    assert!(
        page_at(&world, "/desk/audit-log").await.contains("after="),
        "the audit log goes on with another page"
    );
}

#[db_test(either)]
async fn a_later_page_leads_back_to_the_newest(world: World) {
    let shop = world.shop();
    shop.post("/v1/orders", "k", &smallest()).await.expect(201);
    let (browser, cookie) = signed_in(&world, VIEW_SCOPES).await;
    let pages = [
        "/desk/orders?status=accepted",
        "/desk/orders?status=accepted&after=343130323434343830303030303030302078",
    ];
    let mut read = Vec::new();
    for page in pages {
        read.push(
            desk_request(&browser, Method::GET, page, &cookie, &[])
                .await
                .expect(200)
                .text(),
        );
    }
    let newest = r#"<a href="/desk/orders?status=accepted">"#;
    assert_eq!(
        [read[0].contains(newest), read[1].contains(newest)],
        [false, true],
        "{}",
        read[1]
    );
    assert!(
        read[0].contains(r#"<td class="number">–</td>"#),
        "a total that nobody told is a dash: {}",
        read[0]
    );
}

#[db_test(either)]
async fn csv_export_has_each_order_once(world: World) {
    let shop = world.shop();
    let named = with(
        &json!({"customer": {"name": "Eva;=HYPERLINK(1)"}, "totals": {"gross": "12.50"}, "currency": "EUR"}),
    );
    shop.post("/v1/orders", "k", &named).await.expect(201);
    world.database().execute(
        "WITH RECURSIVE n (n) AS (SELECT 1 UNION ALL SELECT n + 1 FROM n WHERE n < 1200) \
         INSERT INTO orders (tenant_id, order_id, client_id, operation_id, channel, currency, status, reference, paid_amount, \
         document, version, created_at, updated_at) SELECT 'acme', 'ord_' || n, 'shop', 'op_' || n, '', 'EUR', 'accepted', '', \
         '0', '{\"currency\":\"EUR\",\"externalOrderNumber\":\"N' || n || '\"}', 1, '2020-01-01 00:00:00', '2020-01-01 00:00:00' FROM n",
    );
    let (browser, cookie) = signed_in(&world, VIEW_SCOPES).await;
    let table = desk_request(&browser, Method::GET, "/desk/orders.csv", &cookie, &[])
        .await
        .expect(200)
        .text();
    let mut numbers: Vec<&str> = table
        .lines()
        .skip(2)
        .filter_map(|line| line.split('"').nth(3))
        .collect();
    assert!(
        table.lines().nth(1).is_some_and(
            |line| line.contains("Eva;'=HYPERLINK(1)") && line.ends_with(r#","EUR",12.50"#)
        ),
        "{table}"
    );
    numbers.sort_unstable();
    numbers.dedup();
    assert_eq!((table.lines().count(), numbers.len()), (1_202, 1_200));
    let filtered = desk_request(
        &browser,
        Method::GET,
        "/desk/orders.csv?to=2020-01-01",
        &cookie,
        &[],
    )
    .await
    .expect(200)
    .text();
    assert_eq!(filtered.lines().count(), 1_201);
}

#[db_test(either)]
async fn a_shop_issue_is_shown_and_resolved(world: World) {
    let (browser, cookie) = signed_in(
        &world,
        &["orders:read", "operations:read", "operations:manage"],
    )
    .await;
    world.database().execute(
        "INSERT INTO issues (tenant_id, issue_id, channel, external_order_id, code, subject, params, state, created_at, checked_at) \
         SELECT tenant_id, 'iss_1', 'web', '1042', 'refund_not_sent', '', '{\"detail\":\"Refunded <5>\"}', 'open', \
         created_at, created_at FROM tenants",
    );
    let page = desk_request(&browser, Method::GET, "/desk/issues", &cookie, &[])
        .await
        .expect(200)
        .text();
    assert_snapshot!(html::text(&page, "h1"), @"1 issue needs attention");
    for words in ["1042", "Refunded &#60;5&#62;", "/desk/issues/iss_1/resolve"] {
        assert!(page.contains(words), "{words} is not in {page}");
    }
    let form = [
        ("key", "k"),
        ("outcome", "done"),
        ("reason", "credit note 118"),
        ("back", "/desk/issues"),
    ];
    let answer = desk_request(
        &browser,
        Method::POST,
        "/desk/issues/iss_1/resolve",
        &cookie,
        &form,
    )
    .await
    .expect(303);
    assert_eq!(answer.header("location"), Some("/desk/issues?done=resolve"));
    let page = desk_request(&browser, Method::GET, "/desk/issues", &cookie, &[])
        .await
        .expect(200)
        .text();
    assert_snapshot!(html::text(&page, "h1"), @"Nothing needs attention.");
    let audit_log = desk_request(&browser, Method::GET, "/desk/audit-log", &cookie, &[])
        .await
        .expect(200)
        .text();
    assert!(audit_log.contains("credit note 118"), "{audit_log}");
    assert_snapshot!(audited(&audit_log), @"
    1042 of web: handled manually
    API key: signed in
    ");
}

#[db_test(either)]
async fn invalid_search_parameters_return_400(world: World) {
    world
        .shop()
        .post("/v1/orders", "k", &smallest())
        .await
        .expect(201);
    let (browser, cookie) = signed_in(&world, VIEW_SCOPES).await;
    for (query, status) in [
        ("orders?q=%00", 400),
        ("orders?channel=a%00b", 400),
        ("orders.csv?q=%00", 400),
        ("orders/%00", 400),
        ("orders/%FF", 400),
        ("orders?from=-262143-01-01", 400),
        ("orders?to=%2B262142-12-31", 400),
        ("orders?to=yesterday", 400),
        ("orders?q=&status=&channel=&from=&to=", 200),
        ("orders?from=2026-12-01&to=9999-12-31", 200),
    ] {
        let answer = desk_request(
            &browser,
            Method::GET,
            &format!("/desk/{query}"),
            &cookie,
            &[],
        )
        .await;
        assert_eq!(answer.status.as_u16(), status, "{query}: {}", answer.text());
        assert_eq!(
            answer.text().contains("/desk/orders/ord_"),
            status == 200,
            "{query}: {}",
            answer.text()
        );
    }
}

#[db_test(either)]
async fn another_tenants_order_is_not_visible(world: World) {
    let order = world
        .caller("other", "shop", &["orders:write"])
        .post("/v1/orders", "k", &smallest())
        .await
        .expect(201);
    let (browser, cookie) = signed_in(&world, VIEW_SCOPES).await;
    let path = format!(
        "/desk/orders/{}",
        order.json()["orderId"].as_str().expect("it has an id")
    );
    desk_request(&browser, Method::GET, &path, &cookie, &[])
        .await
        .expect(404);
    desk_request(
        &browser,
        Method::GET,
        &history::page_of_export(&world),
        &cookie,
        &[],
    )
    .await
    .expect(404);
    for page in [
        "/desk",
        "/desk/unbooked",
        "/desk/unbooked.csv",
        "/desk/orders",
        "/desk/orders.csv",
        "/desk/issues",
        "/desk/connections",
        "/desk/audit-log",
    ] {
        let text = desk_request(&browser, Method::GET, page, &cookie, &[])
            .await
            .expect(200)
            .text();
        assert!(
            !text.contains("cus_123") && !text.contains("ord_"),
            "{page}: {text}"
        );
    }
}

#[db_test(postgres)]
async fn the_desk_recovers_from_hung_connections(world: World) {
    let (proxy, url) = Proxy::to(world.database().url());
    world.restart(&[("DATABASE_URL", &url)]).await;
    let (browser, cookie) = signed_in(&world, VIEW_SCOPES).await;
    let blocker = OpenTransaction::begin(world.database(), "LOCK TABLE outbox");
    let hang = async {
        until_waiting(world.database(), 2).await;
        proxy.set(Mode::Hang);
        blocker.roll_back();
    };
    let (one, other, ()) = tokio::join!(status(&browser, &cookie), status(&browser, &cookie), hang);
    assert_eq!((one, other), (503, 503));
    eventually(Duration::from_mins(1), "the desk is back", async || {
        (status(&browser, &cookie).await == 200).then_some(())
    })
    .await;
    drop(proxy);
    world.restart(&[]).await;
}
