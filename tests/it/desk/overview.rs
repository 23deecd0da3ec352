//! Every figure of the overview leads to exactly its orders.

use chrono::TimeDelta;
use insta::assert_snapshot;
use rust_decimal::Decimal;
use serde_json::json;
use support::checks::{check, exported};
use support::db_test;
use support::html;
use support::world::{TENANT, World};

use super::repairs::Operator;
use crate::server::retention::clock_plus;

/// The target and the text of each link.
fn links(part: &str) -> Vec<(String, String)> {
    let link = |rest: &str| {
        let (target, rest) = rest.split_once('"')?;
        let (text, _) = rest.split_once('>')?.1.split_once("</a>")?;
        Some((
            target.replace("&amp;", "&"),
            text.replace("<strong", "<b").replace("</strong>", "</b> "),
        ))
    };
    part.split(r#" href=""#).skip(1).filter_map(link).collect()
}

#[db_test]
async fn every_link_leads_to_the_orders_behind_its_figure(world: World) {
    let age = |order_id: &str, minutes: i64| {
        let then = clock_plus(world.database(), -60 * minutes);
        world.database().execute(&format!(
            "UPDATE orders SET created_at = {then} WHERE order_id = '{order_id}'"
        ));
    };
    let (day, month) = (24 * 60, 30 * 24 * 60);
    let checked = exported(&world, ["Ada", "Bob", "Cleo", "Dan"]).await;
    for (order_id, (minutes, total)) in
        checked
            .iter()
            .zip([(1, "30"), (month + 5, "30"), (month + 5, "27")])
    {
        age(order_id, minutes);
        check(&world, order_id, "INV/1", total);
    }
    age(&checked[3], month + 5);

    let scopes = ["orders:write", "payments:write", "shipments:write"];
    let shop = world.caller(TENANT, "shop", &scopes);
    for (number, channel, currency, minutes, paid, days_since_payment, then) in [
        ("late", "web", "EUR", 1, 10, 8, ""),
        ("recent", "web", "EUR", day - 1, 10, 6, ""),
        ("shipped", "web", "EUR", day + 1, 10, 8, "ship"),
        ("held", "Web", "USD", 1, 10, 8, "hold"),
        ("released", "Web", "USD", 3 * day, 10, 8, "hold release"),
        ("cancelled", "a&b", "USD", 1, 10, 8, "cancel"),
        ("owes-usd", "a&b", "USD", month + 5, 3, 8, ""),
        ("owes-eur", "a&b", "EUR", 1, 4, 8, ""),
    ] {
        let order = json!({
            "customerId": "c", "channel": channel, "externalOrderId": number, "currency": currency,
            "items": [{"lineId": "1", "sku": "MUG", "qty": 1, "total": 10}], "totals": {"gross": 10},
        });
        let made = shop
            .post("/v1/orders", number, &order)
            .await
            .expect(201)
            .json();
        let order_id = made["orderId"].as_str().expect("an id");
        let paid_at = (support::wait::now() - TimeDelta::days(days_since_payment)).format("%FT%TZ");
        let payment = json!({
            "orderId": order_id, "amount": paid, "currency": currency, "method": "card", "paidAt": paid_at.to_string(),
        });
        shop.post("/v1/payments", number, &payment)
            .await
            .expect(201);
        for step in then.split_whitespace() {
            let (path, body) = match step {
                "ship" => (
                    "/v1/shipments".to_owned(),
                    json!({"orderId": order_id, "externalShipmentId": "1"}),
                ),
                _ => (format!("/v1/orders/{order_id}/{step}"), json!({})),
            };
            let response = shop.post(&path, number, &body).await;
            assert!(response.status.is_success(), "{}", response.text());
        }
        age(order_id, minutes);
    }

    let operator = Operator::new(&world).await;
    let overview = operator.page("/desk").await;
    let mut followed = Vec::new();
    for (target, text) in links(html::select(&overview, "main")[0]) {
        let page = operator.page(&target).await;
        let text = html::plain(&text);
        if !target.starts_with("/desk/orders?") || text.contains("median") {
            continue;
        }
        let Ok(figure) = text
            .split(' ')
            .next()
            .unwrap_or_default()
            .parse::<Decimal>()
        else {
            continue;
        };

        let orders = links(&html::select(&page, ".orders tbody").concat());
        let mut found = Decimal::from(orders.len());
        if target.contains("owed=") {
            found = Decimal::ZERO;
            for (path, _) in &orders {
                let path = path.replace("/desk/", "/v1/");
                let order = world.shop().get(&path).await.expect(200).json();
                assert!(text.ends_with(order["currency"].as_str().expect("a code")));
                let owed = order["balance"]["owed"].as_str().expect("an amount");
                found += owed.parse::<Decimal>().expect("a number").abs();
            }
        }
        assert_eq!(found, figure, "{target}");
        followed.push(format!("{}: {figure}", &target["/desk/orders?".len()..]));
    }
    assert_snapshot!(followed.join("\n"), @"
    status=late: 2
    received=day: 6
    status=waiting: 7
    verdict=agrees&received=month: 1
    verdict=differs: 1
    verdict=accepted: 0
    verdict=not_checked&received=month: 7
    owed=to_customers&currency=EUR: 0.00
    owed=by_customers&currency=EUR: 6.00
    owed=to_customers&currency=USD: 10.00
    owed=by_customers&currency=USD: 7.00
    channel=a%26b&received=day: 2
    channel=web&received=day: 2
    channel=%28none%29&received=day: 1
    channel=Web&received=day: 1
    ");

    let late = operator.page("/desk/orders?status=late").await;
    assert_eq!(html::text(&late, ".orders tbody th"), "late\nreleased");
    assert_eq!(html::text(&late, ".orders .badge"), "Late\nLate");

    let all = operator.page("/desk/orders").await;
    let flagged = operator.page("/desk/orders?status=attention").await;
    assert_eq!(
        html::text(&flagged, ".orders tbody th"),
        html::text(&all, ".flagged th")
    );
    assert_ne!(html::select(&flagged, ".flagged"), [] as [&str; 0]);
}

#[db_test]
async fn a_refund_waits_for_the_erp_and_its_order_still_has_its_difference(world: World) {
    let [order_id] = exported(&world, ["Ada"]).await;
    let shop = world.caller(TENANT, "shop", &["payments:write"]);
    let payment = json!({"orderId": order_id, "amount": 30, "currency": "EUR", "method": "card"});
    shop.post("/v1/payments", "p", &payment).await.expect(201);
    world
        .database()
        .execute("UPDATE outbox SET state = 'delivered'");
    check(&world, &order_id, "INV/1", "27");
    let operator = Operator::new(&world).await;
    assert_eq!(
        html::select(&operator.page("/desk").await, "#awaiting"),
        [""; 0]
    );

    let refund = json!({"orderId": order_id, "amount": 5, "currency": "EUR"});
    shop.post("/v1/refunds", "r", &refund).await.expect(201);

    let overview = operator.page("/desk").await;
    assert!(
        overview.contains("<strong>1</strong>orders with something to send"),
        "{overview}"
    );
    let waiting = operator.page("/desk/orders?status=waiting").await;
    assert_eq!(html::select(&waiting, ".orders tbody tr").len(), 1);

    assert_eq!(html::text(&overview, "#books .badge"), "No");
    assert!(html::text(&overview, "#awaiting").starts_with("1 order has an open difference."));
}

#[db_test(either)]
async fn only_the_pages_about_issues_count_more_than_a_hundred(world: World) {
    let [order_id] = exported(&world, ["Ada"]).await;
    check(&world, &order_id, "INV/1", "27");
    world.database().execute(
        "WITH RECURSIVE n (n) AS (SELECT 1 UNION ALL SELECT n + 1 FROM n WHERE n < 119) \
         INSERT INTO issues (tenant_id, issue_id, channel, external_order_id, code, subject, params, state, created_at, checked_at) \
         SELECT tenant_id, issue_id || n, channel, 'other-' || n, code, subject, params, state, created_at, checked_at FROM issues, n \
         WHERE tenant_id = 'acme'",
    );

    let operator = Operator::new(&world).await;
    for (path, count) in [("/desk", "strong.error"), ("/desk/issues", "h1")] {
        let page = operator.page(path).await;
        assert_eq!(html::text(&page, "#count"), "100+");
        assert_eq!(
            html::text(&page, count).split_whitespace().next(),
            Some("120")
        );
    }
}
