//! `order-service erase`: no column names the customer afterwards, no later event restores the
//! data, and replays, the API, the audit log and reconciliation keep working.

use std::process::Output;

use serde_json::{Value, json};

use support::database::{Database, Dialect};
use support::erp::{FakeErp, Step};
use support::http::{Caller, send};
use support::orders::with;
use support::process;
use support::relay::{FAST, ManualRelay, SECRET, connect, connect_to_none, create, order};
use support::smtp::{FakeSmtp, connect_mail};
use support::world::{TENANT, World, on_both_databases};

/// Stands in everything that names the customer, and in nothing else.
const NAME: &str = "zuzana";

/// An order that names its customer wherever an order can.
fn order_of_zuzana(number: u32) -> Value {
    let address = json!({
        "firstName": "Zuzana", "lastName": "Zuzana", "company": "Zuzana Ltd", "lines": ["Zuzana Street 1"], "city": "Zuzana",
        "postalCode": "ZUZANA", "region": "Zuzana", "country": "SK", "pickupPointId": "zuzana-1",
    });
    with(&json!({
        "customerId": "zuzana@customer.example", "currency": "EUR", "channel": "web",
        "externalOrderId": number.to_string(), "externalOrderNumber": format!("2026/{number}"),
        "customer": {
            "name": "Zuzana", "firstName": "Zuzana", "lastName": "Zuzana", "email": "Zuzana@customer.example",
            "phone": "zuzana 1", "business": {"name": "Zuzana Ltd", "registrationNumber": "ZUZANA", "vatNumber": "ZUZANA"},
        },
        "billingAddress": address, "shippingAddress": address,
        "items": [{"sku": "ABC", "qty": 2, "total": "39.90", "attributes": [{"name": "engraving", "value": "Zuzana"}]}],
        "totals": {"gross": "39.90"}, "discounts": [{"code": "ZUZANA10", "amount": "1"}],
        "note": "Ring at Zuzana's", "extensions": {"shop.friend": "Zuzana"},
    }))
}

fn erase(database: &Database, whose: [&str; 2]) -> Output {
    process::run(
        database.url(),
        &[
            "erase",
            "--tenant",
            TENANT,
            whose[0],
            whose[1],
            "--reason",
            "Letter 17",
        ],
        &[],
    )
}

/// What a rejection says: one line.
fn rejected(output: &Output) -> String {
    assert_eq!(output.status.code(), Some(1), "{output:?}");
    let said = String::from_utf8_lossy(&output.stderr).into_owned();
    assert_eq!(said.lines().count(), 1, "{said}");
    said
}

fn erased(output: &Output, orders: u32) {
    let said = String::from_utf8_lossy(&output.stdout);
    assert!(
        output.status.success() && said.starts_with(&format!("{orders} orders ")),
        "{output:?}"
    );
}

/// The tables that still hold the name.
fn tables_with_the_name(database: &Database) -> Vec<String> {
    let tables = database.everything().into_iter();
    let named = tables.filter(|(_, rows)| rows.iter().any(|row| row.to_lowercase().contains(NAME)));
    named.map(|(table, _)| table).collect()
}

/// What was removed is overwritten in a SQLite file. A row that SQLite had moved before can stay in
/// the gap of its old page, until `VACUUM`.
fn assert_erased_from_the_file(database: &Database) {
    if database.dialect() == Dialect::Sqlite {
        let file = || {
            database.execute("PRAGMA wal_checkpoint(TRUNCATE)");
            std::fs::read(database.url().trim_start_matches("sqlite://"))
                .expect("the file is there")
        };
        let has_name = |bytes: &[u8]| String::from_utf8_lossy(bytes).to_lowercase().contains(NAME);
        assert!(!file().chunks(4096).map(behind_the_gap).any(has_name));
        database.execute("VACUUM");
        assert!(!has_name(&file()));
    }
}

/// The cells of a page of a b-tree, and the free blocks between them; all of any other page
/// (<https://sqlite.org/fileformat.html>, 1.6).
fn behind_the_gap(page: &[u8]) -> &[u8] {
    let is_of_a_tree = [2, 5, 10, 13].contains(&page[0]);
    &page[if is_of_a_tree {
        u16::from_be_bytes([page[5], page[6]]).into()
    } else {
        0
    }..]
}

/// A shop and person on duty in one, whose ERP and mail server speak of the customer, too. Returns
/// the order's id and operation.
async fn order_with_full_history(
    world: &World,
    erp: &FakeErp,
    server: &FakeSmtp,
    anna: &Caller,
) -> (String, Value) {
    let relay = ManualRelay::new(world, &[]);
    connect(world, TENANT, erp, "lookup");
    connect_mail(world, TENANT, server);
    erp.script(&[Step::Reject("Zuzana has not paid her last order")]);
    let made = anna
        .post("/v1/orders", "one", &order_of_zuzana(1))
        .await
        .expect(201)
        .json();
    relay.drain(world).await;
    let retry = format!(
        "/v1/operations/{}/retry",
        made["operationId"].as_str().expect("an id")
    );
    anna.post(&retry, "retry", &json!({"reason": "Zuzana has paid now"}))
        .await
        .expect(200);
    relay.drain(world).await;
    let order_id = made["orderId"].as_str().expect("an id").to_owned();
    let payment = json!({"orderId": order_id, "amount": "39.90", "currency": "EUR", "method": "card", "reference": "ch_1"});
    anna.post("/v1/payments", "paid", &payment)
        .await
        .expect(201);
    let refund = json!({"orderId": order_id, "amount": "5", "currency": "EUR", "reason": "Zuzana's cup was broken"});
    anna.post("/v1/refunds", "refunded", &refund)
        .await
        .expect(201);
    let shipment = json!({"orderId": order_id, "externalShipmentId": "OUT/1", "carrier": "DHL", "trackingNumber": "ZUZANA-1",
        "trackingUrl": "https://carrier.example/zuzana"});
    anna.post("/v1/shipments", "shipped", &shipment)
        .await
        .expect(201);
    let mail = json!({"orderId": order_id, "template": "order-confirmation"});
    anna.post("/v1/messages", "mail", &mail).await.expect(201);
    relay.drain(world).await;
    (order_id, made)
}

fn anna(world: &World) -> Caller {
    let scopes = [
        "orders:write",
        "orders:read",
        "payments:write",
        "shipments:write",
        "messages:write",
        "operations:read",
        "operations:manage",
    ];
    world.caller(TENANT, "anna", &scopes)
}

on_both_databases! {
    async fn no_column_of_any_table_names_the_customer_of_an_erased_order(world: World) {
        let (erp, server, anna) = (FakeErp::start(), FakeSmtp::start(), anna(&world));
        let (order_id, made) = order_with_full_history(&world, &erp, &server, &anna).await;
        let named = tables_with_the_name(world.database());
        assert_eq!(named, ["attempts", "audit_log", "order_lines", "order_names", "orders", "outbox", "refunds", "shipments"]);

        erased(&erase(world.database(), ["--order", &order_id]), 1);
        assert_eq!(tables_with_the_name(world.database()), [] as [&str; 0]);
        assert_erased_from_the_file(world.database());

        let again = anna.post("/v1/orders", "one", &order_of_zuzana(1)).await.expect(201);
        assert_eq!((again.json(), again.header("idempotent-replayed")), (made, Some("true")));
        let shown = order(&anna, &order_id).await;
        assert_eq!((&shown["status"], &shown["paidAmount"], &shown["totals"]["gross"]), (&json!("confirmed"), &json!("39.9"), &json!("39.9")));
        assert_eq!((&shown["items"][0]["sku"], &shown["billingAddress"]), (&json!("ABC"), &json!({"country": "SK"})));
        let shipment = &shown["shipments"][0];
        assert_eq!((&shown["refundedAmount"], &shipment["carrier"], &shipment["trackingNumber"]), (&json!("5"), &json!("DHL"), &Value::Null));
        assert!(shown["erasedAt"].is_string() && shown["customer"].is_null(), "{shown}");
        let decision = "SELECT decision, reason, target_operation_id FROM audit_log WHERE client_id = 'command line'";
        assert_eq!(world.rows(decision), [json!({"decision": "erase", "reason": "Letter 17", "target_operation_id": order_id})]);
        let history = anna.get(&format!("/v1/orders/{order_id}/history")).await.expect(200).json();
        assert!(history["events"].as_array().is_some_and(|events| events.len() > 5), "{history}");
    }

    async fn erased_data_is_never_restored(world: World) {
        let (erp, server, anna) = (FakeErp::start(), FakeSmtp::start(), anna(&world));
        let (order_id, _) = order_with_full_history(&world, &erp, &server, &anna).await;
        erased(&erase(world.database(), ["--customer", "ZUZANA@customer.example"]), 1);

        let path = format!("/v1/orders/{order_id}");
        let put = anna.command(reqwest::Method::PUT, &path, "put", &order_of_zuzana(1)).header("If-Match", "*");
        assert_eq!(send(put).await.expect(409).error(), "OrderNotReplaceable");
        assert_eq!(anna.post("/v1/orders", "new", &order_of_zuzana(1)).await.expect(409).error(), "DuplicateOrder");
        let mail = json!({"orderId": order_id, "template": "order-confirmation"});
        assert_eq!(anna.post("/v1/messages", "mail2", &mail).await.expect(409).error(), "NoRecipient");

        let told = erp.requests("POST").len();
        let reconcile = ["erp", "reconcile", "--tenant", TENANT, "--since", "2020-01-01", "--fix"];
        let settings: Vec<(&str, &str)> = FAST.iter().copied().chain([SECRET]).collect();
        let compare = || process::run(world.database().url(), &reconcile, &settings);
        assert_eq!(compare().status.code(), Some(0), "both sides say the same");
        erp.lose("web/1");
        assert!(String::from_utf8_lossy(&compare().stdout).contains("no export that could be repeated"));
        ManualRelay::new(&world, &[]).drain(&world).await;
        assert_eq!(erp.requests("POST").len(), told, "the ERP gets no order without its customer");
        assert_eq!(tables_with_the_name(world.database()), [] as [&str; 0]);
    }

    /// A shop may write the domain either way, and PHP escapes its letters.
    async fn an_address_with_an_umlaut_is_found_in_each_spelling(world: World) {
        let shop = world.shop();
        connect_to_none(&world, TENANT);
        for (number, email) in ["jana@müller.example", "Jana@xn--mller-kva.example"].into_iter().enumerate() {
            let order = with(&json!({"customer": {"email": email}}));
            shop.post("/v1/orders", &number.to_string(), &order).await.expect(201);
        }
        for body in [r#"{"email":"jana@m\u00fcller.example"}"#, r#"{"email":"jana@müller.example"}"#] {
            world.database().execute(&format!(
                "INSERT INTO inbox_events (tenant_id, event_id, channel, external_order_id, source, topic, body, received_at, \
                 due_at) SELECT tenant_id, 'dlv_1', 'web', '1042', 'webhook', 'order.updated', '{body}', created_at, \
                 created_at FROM tenants",
            ));
            for email in ["jana@müller.example", "JANA@XN--MLLER-KVA.example"] {
                let said = rejected(&erase(world.database(), ["--customer", email]));
                assert!(said.contains("web/1042") && said.contains("not dealt with"), "{body}: {said}");
            }
            world.database().execute("DELETE FROM inbox_events");
        }
        erased(&erase(world.database(), ["--customer", "jana@müller.example"]), 2);
    }

    async fn orders_in_progress_are_not_erased(world: World) {
        let (erp, anna) = (FakeErp::start(), anna(&world));
        connect(&world, TENANT, &erp, "hold");
        let relay = ManualRelay::new(&world, &[]);
        create(&anna, "1").await;
        relay.drain(&world).await;
        let (waiting, operation_id) = create(&anna, "2").await;
        let untouched = |words: &str| {
            let before = world.database().everything();
            let said = rejected(&erase(world.database(), ["--customer", "cus_123"]));
            assert!(said.contains(&waiting) && said.contains(words), "{said}");
            assert_eq!(world.database().everything(), before);
        };
        untouched("'order.created' is waiting");
        erp.script(&[Step::Reject("no such article")]);
        relay.drain(&world).await;
        untouched("no operator has resolved");
        let resolve = format!("/v1/operations/{operation_id}/resolve");
        anna.post(&resolve, "r", &json!({"outcome": "abandoned", "reason": "so be it"})).await.expect(200);
        erased(&erase(world.database(), ["--customer", "cus_123"]), 2);
        assert!(rejected(&erase(world.database(), ["--customer", "2026/1"])).contains("no such order"));
    }
}
