//! Date filters and exports: the shop's order dates in the tenant's time zone, and every row.

use order_service::connections::connection::{Connection, Destination};
use serde_json::json;
use support::checks::{check, exported};
use support::db_test;
use support::html;
use support::orders::with;
use support::relay::{remote, set};
use support::world::{TENANT, World};

use super::repairs::Operator;

/// The order numbers in a CSV export.
pub fn numbers(table: &str) -> Vec<&str> {
    let rows = table.lines().skip(1);
    rows.filter_map(|line| line.split('"').nth(3)).collect()
}

#[db_test]
async fn dates_are_the_shops_in_the_tenants_zone(world: World) {
    let shop = world.shop();
    let erp = Connection {
        url: None,
        options: r#"{"timeZone":"Europe/Berlin"}"#.to_owned(),
        ..remote(TENANT, Destination::Erp, "sandbox", "")
    };
    set(&world, &erp);
    for (number, placed_at) in [
        ("december", Some("2025-12-31T22:59:59Z")),
        ("january", Some("2025-12-31T23:00:00Z")),
        ("undated", None),
    ] {
        let order = with(&json!({"externalOrderNumber": number, "placedAt": placed_at}));
        shop.post("/v1/orders", number, &order).await.expect(201);
    }
    world
        .database()
        .execute("UPDATE orders SET created_at = '2025-11-30 23:30:00' WHERE placed_at IS NULL");

    let operator = Operator::new(&world).await;
    for (query, expected) in [
        (
            "from=2025-12-01&to=2025-12-31",
            &["december", "undated"][..],
        ),
        ("from=2026-01-01&to=2026-01-01", &["january"]),
        ("from=2026-01-02", &[]),
        ("to=2025-11-30", &[]),
    ] {
        let table = operator.page(&format!("/desk/orders.csv?{query}")).await;
        assert_eq!(numbers(&table), expected, "{query}");
        let page = operator.page(&format!("/desk/orders?{query}")).await;
        let listed = html::select(&page, ".orders tbody th").into_iter();
        assert_eq!(listed.map(html::plain).collect::<Vec<_>>(), expected);
    }

    let table = operator.page("/desk/orders.csv?from=2026-01-01").await;
    assert!(
        table.starts_with("\u{feff}\"order\",") && table.contains(r#","2026-01-01","#),
        "{table}"
    );

    // A filtered search stays on the list, from where it can be exported.
    let page = operator.page("/desk/orders?q=january&status=").await;
    assert!(page.contains("1 Jan 2026, 00:00"), "{page}");
}

#[db_test]
async fn an_export_has_the_country_tax_refunds_and_invoices(world: World) {
    let [invoiced] = exported(&world, ["Ada"]).await;
    check(&world, &invoiced, "INV/1", "30");
    let shop = world.caller(TENANT, "shop", &["orders:write", "payments:write"]);
    let order = with(&json!({
        "currency": "EUR", "pricesIncludeTax": true, "totals": {"gross": 119}, "shippingAddress": {"country": "AT"},
        "items": [{"sku": "A", "qty": 1, "total": 119, "taxes": [{"rate": 19, "amount": 19}]}],
    }));
    let made = shop
        .post("/v1/orders", "taxed", &order)
        .await
        .expect(201)
        .json();
    let mut money = json!({"orderId": made["orderId"], "amount": "2.5", "currency": "EUR"});
    let refund = money.clone();
    money["method"] = json!("card");
    shop.post("/v1/payments", "p", &money).await.expect(201);
    shop.post("/v1/refunds", "r", &refund).await.expect(201);

    let operator = Operator::new(&world).await;
    let table = operator.page("/desk/orders.csv").await;
    let endings = [
        r#""country","invoices","creditNotes","tax","refunded","currency","total""#,
        r#""AT","","",19.00,2.50,"EUR",119.00"#,
        r#""","INV/1","",,0.00,"EUR",30.00"#,
    ];
    assert_eq!(table.lines().count(), endings.len());
    for (line, ending) in table.lines().zip(endings) {
        assert!(line.ends_with(ending), "{line}");
    }

    for name in ["orders", "differences", "unbooked"] {
        let file = operator
            .get(&format!("/desk/{name}.xlsx"))
            .await
            .expect(200);
        // A ZIP archive ends with a record of 22 bytes.
        let end = &file.body[file.body.len() - 22..];
        assert!(
            file.body.starts_with(b"PK") && end.starts_with(b"PK\x05\x06"),
            "{name}"
        );
    }
}

#[db_test]
async fn an_export_adds_up_the_taxes_of_more_lines_than_one_query_reads(world: World) {
    let shop = world.shop();
    for (number, tax) in [("1", "0.01"), ("2", "0.02"), ("3", "0.03")] {
        let line = json!({"sku": "A", "qty": 1, "taxes": [{"amount": tax}]});
        let order = with(&json!({"currency": "EUR", "items": vec![line; 1_700]}));
        shop.post("/v1/orders", number, &order).await.expect(201);
    }

    let table = Operator::new(&world).await.page("/desk/orders.csv").await;
    let taxes: Vec<_> = table
        .lines()
        .filter_map(|row| row.rsplit(',').nth(3))
        .collect();
    assert_eq!(taxes, [r#""tax""#, "51.00", "34.00", "17.00"]);
}
