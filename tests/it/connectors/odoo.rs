//! The Odoo gateway against a fake modelled on Odoo 19: how responses are classified at each step,
//! and that an order creates one sales order.

use connector::erp::{Gateway, MessageType, Outgoing};
use connector::{Failure, Receipt};
use insta::{assert_compact_debug_snapshot, assert_snapshot};
use order_service::connections::connection::Connection;
use serde_json::{Value, json};

mod bookkeeping;
mod customers;
mod lookup;
mod money;
mod refunds;
mod requests;
mod revenue;
mod taxes;
mod versions;

use super::sales::{self, delivery, name_of, small, submit_order};
use support::db_test;
use support::odoo::{FakeOdoo, OPTIONS};
use support::process;
use support::relay::{FAST, ManualRelay, SECRET, operation, order, outcomes, set};
use support::scripted::Action;
use support::world::{TENANT, World};

fn connection(odoo: &FakeOdoo, options: &str) -> Connection {
    sales::connection("odoo", &odoo.url(), options)
}

fn gateway(odoo: &FakeOdoo) -> Box<dyn Gateway> {
    sales::gateway(&connection(odoo, OPTIONS))
}

fn created(content: &Value) -> Outgoing {
    delivery(MessageType::OrderCreated, "web/1", content)
}

fn orders(odoo: &FakeOdoo) -> Vec<Value> {
    odoo.with(|odoo| odoo.orders.clone())
}

#[actix_web::test]
async fn responses_are_classified_at_each_step() {
    let questions = [
        "ir.model.data/check_object_reference",
        "product.product/search_read",
        "account.tax/search_read",
    ];
    let answers = [
        (
            Action::Error(401, "werkzeug.exceptions.Unauthorized"),
            "unauthorized",
            "unauthorized",
        ),
        (
            Action::Error(403, "odoo.exceptions.AccessError"),
            "misconfigured",
            "misconfigured",
        ),
        (
            Action::Error(404, "werkzeug.exceptions.NotFound"),
            "misconfigured",
            "misconfigured",
        ),
        (
            Action::Error(422, "odoo.exceptions.ValidationError"),
            "misconfigured",
            "not delivered",
        ),
        (
            Action::Error(500, "builtins.ValueError"),
            "misconfigured",
            "not delivered",
        ),
        (
            Action::Error(500, "psycopg2.InterfaceError"),
            "not delivered",
            "unknown",
        ),
        (
            Action::Error(500, "builtins.OSError"),
            "not delivered",
            "unknown",
        ),
        (Action::Error(404, ""), "not delivered", "not delivered"), // A gateway speaks.
        (Action::Error(400, ""), "not delivered", "not delivered"),
        // The database is down, or has another name.
        (Action::Page(404), "not delivered", "unknown"),
        (Action::Page(301), "not delivered", "unknown"),
        (Action::Page(502), "not delivered", "unknown"),
        (Action::Page(413), "not delivered", "not delivered"),
        (Action::Page(429), "unavailable", "unavailable"),
        (Action::Garbage, "not delivered", "unknown"),
        (Action::Cut, "not delivered", "unknown"),
        (Action::ExecuteThenCut, "not delivered", "unknown"),
    ];
    let asked = questions
        .into_iter()
        .flat_map(|question| answers.map(|(say, meaning, _)| (question, say, meaning)));
    let of_customer = answers.map(|(say, _, meaning)| {
        (
            "res.partner/load",
            say,
            if meaning == "unknown" {
                "not delivered"
            } else {
                meaning
            },
        )
    });
    let of_order = answers.map(|(say, _, meaning)| ("sale.order/load", say, meaning));
    for (request, step, meaning) in asked.chain(of_customer).chain(of_order) {
        let odoo = FakeOdoo::start();
        odoo.script(request, &[step]);
        let gateway = gateway(&odoo);
        let failure = gateway
            .send(&created(&small(2)))
            .await
            .expect_err("the step fails");
        let upgrades = request == questions[0]
            && meaning == "misconfigured"
            && !matches!(step, Action::Error(..404, _));
        assert_eq!(
            name_of(&failure),
            if upgrades { "unreachable" } else { meaning },
            "{request} {step:?}: {failure}"
        );
        assert!(
            odoo.requests("sale.order/load") <= 1,
            "{request} {step:?}: nothing below the relay tries again"
        );
        let taken = gateway
            .send(&created(&small(2)))
            .await
            .unwrap_or_else(|failure| panic!("{request} {step:?}: {failure}"));
        assert_eq!(
            taken.before,
            request == "sale.order/load" && step == Action::ExecuteThenCut,
            "{request} {step:?}"
        );
        assert_eq!(
            (orders(&odoo).len(), odoo.with(|odoo| odoo.partners.len())),
            (1, 1),
            "{request} {step:?}"
        );
    }
}

#[actix_web::test]
async fn failed_import_is_rejected_on_the_third_attempt() {
    for request in ["sale.order/load", "res.partner/load"] {
        let odoo = FakeOdoo::start();
        let gateway = gateway(&odoo);
        for (number, tries, meaning) in [
            (1, 1, "not delivered"),
            (2, 1, "not delivered"),
            (3, 2, "rejected"),
            (4, 2, "rejected"),
        ] {
            let before = odoo.requests(request);
            odoo.script(request, &vec![Action::Reject; tries]);
            let sent = Outgoing {
                number,
                ..created(&small(2))
            };
            let failure = gateway.send(&sent).await.expect_err("nothing was taken");
            assert_eq!(
                (name_of(&failure), failure.to_string().contains("Nein.")),
                (meaning, true),
                "{request} {number}"
            );
            assert_eq!(odoo.requests(request), before + tries);
        }
        assert_eq!(orders(&odoo), Vec::<Value>::new());
    }
}

#[actix_web::test]
async fn transient_error_never_rejects_an_order() {
    for words in [
        "could not serialize access due to concurrent update",
        "konnte Zugriff nicht serialisieren wegen gleichzeitiger Aktualisierung",
        "deadlock detected",
        "could not extend file \"base/16384/20511\": No space left on device",
        "Unknown database error: 'cannot execute INSERT in a read-only transaction'",
        "canceling statement due to lock timeout",
        "konnte Datei »base/16384/20511« nicht erweitern: Auf dem Gerät ist kein Speicherplatz mehr verfügbar",
        "database is not accepting commands to avoid wraparound data loss in database \"odoo\"",
        "column stock_warehouse.gift does not exist\nLINE 1: SELECT",
        "Unknown error during import: <class 'requests.exceptions.ConnectionError'>: Max retries exceeded",
    ] {
        let odoo = FakeOdoo::start();
        let gateway = gateway(&odoo);
        let sent = Outgoing {
            number: 9,
            ..created(&small(2))
        };
        for request in ["res.partner/load", "sale.order/load"] {
            odoo.script(request, &[Action::RejectWith(words)]);
            assert!(
                matches!(gateway.send(&sent).await, Err(Failure::Unavailable { .. })),
                "{request}: {words}"
            );
        }
        assert!(gateway.send(&sent).await.is_ok_and(|taken| !taken.before));
    }
}

#[actix_web::test]
async fn missing_permission_does_not_reject_the_order() {
    let odoo = FakeOdoo::start();
    let gateway = gateway(&odoo);
    odoo.with(|odoo| odoo.forbidden = Some("credit_limit"));
    let with_address = json!({"customerId": "cus_1", "currency": "EUR", "items": [{"sku": "ABC", "qty": 1}],
        "shippingAddress": {"city": "Bonn", "country": "DE"}});
    let sent = Outgoing {
        number: 3,
        ..created(&with_address)
    };
    assert_compact_debug_snapshot!(gateway.send(&sent).await, @r#"Err(Misconfigured("add the group account.group_account_invoice to the API user: the API user lacks a permission in the ERP: No rights on the field credit_limit"))"#);
    odoo.with(|odoo| odoo.forbidden = None);
    assert!(gateway.send(&sent).await.is_ok());
}

#[actix_web::test]
async fn lost_race_counts_as_already_delivered() {
    let odoo = FakeOdoo::start();
    let gateway = gateway(&odoo);
    gateway
        .send(&created(&small(2)))
        .await
        .expect("it is taken");
    // The first request has not committed when it is looked for, and has when Odoo rejects the
    // second.
    odoo.script("ir.model.data/check_object_reference", &[Action::NotFound]);
    odoo.script("sale.order/load", &[Action::Reject]);
    assert!(
        gateway
            .send(&created(&small(2)))
            .await
            .is_ok_and(|taken| taken.before)
    );
    // Or the import itself returns what is there, and changes nothing.
    odoo.script("ir.model.data/check_object_reference", &[Action::NotFound]);
    let again = gateway.send(&created(&small(2))).await;
    assert_eq!(
        again.map(|taken| taken.erp_reference),
        Ok(Some("S00001".to_owned()))
    );
    assert_eq!(
        (orders(&odoo).len(), &orders(&odoo)[0]["order_line"]),
        (1, &json!([1]))
    );
    // What was made is there, though the look after it fails.
    let other = delivery(MessageType::OrderCreated, "web/2", &small(2));
    odoo.script("sale.order/read", &[Action::Page(404)]);
    assert!(matches!(
        gateway.send(&other).await,
        Err(Failure::Unknown(_))
    ));
    assert!(gateway.send(&other).await.is_ok_and(|taken| taken.before));
}

#[actix_web::test]
async fn an_order_is_compared_and_then_confirmed() {
    let odoo = FakeOdoo::start();
    let gateway = gateway(&odoo);
    let priced = |total: &str| json!({"customerId": "cus_1", "currency": "EUR", "items": [{"sku": "ABC", "qty": 1, "total": total}]});
    gateway
        .send(&created(&priced("10")))
        .await
        .expect("it is taken");
    assert_compact_debug_snapshot!(gateway.send(&created(&priced("10.12"))).await, @r#"Err(Conflict("the ERP's sales order (S00001) has a total of 10, ours is 10.12"))"#);
    odoo.with(|odoo| odoo.orders[0]["currency_id"] = json!([1, "USD"]));
    assert_compact_debug_snapshot!(gateway.find(&created(&priced("10"))).await, @r#"Err(Conflict("the ERP's sales order (S00001) has currency USD, ours is EUR"))"#);
    odoo.with(|odoo| odoo.orders[0]["currency_id"] = json!([126, "EUR"]));

    let draft = sales::gateway(&connection(
        &odoo,
        r#"{"database":"shop","target":"draft"}"#,
    ));
    let name = Ok(Some("S00001".to_owned()));
    assert_eq!(
        (
            draft.advance(&created(&small(1))).await,
            &orders(&odoo)[0]["state"]
        ),
        (name.clone(), &json!("draft"))
    );
    odoo.script("sale.order/action_confirm", &[Action::Reject]);
    let stopped = gateway.advance(&created(&small(1))).await;
    assert_compact_debug_snapshot!(stopped, @r#"Err(Conflict("the ERP has the sales order (S00001) but won't confirm it: Nein."))"#);
    odoo.script("sale.order/action_confirm", &[Action::ExecuteThenCut]);
    assert!(matches!(
        gateway.advance(&created(&small(1))).await,
        Err(Failure::Unknown(_))
    ));
    assert_eq!(
        (
            gateway.advance(&created(&small(1))).await,
            &orders(&odoo)[0]["state"]
        ),
        (name, &json!("sale"))
    );
    assert_eq!(
        odoo.requests("sale.order/action_confirm"),
        2,
        "what is confirmed is not confirmed again"
    );
    odoo.with(|odoo| odoo.orders[0]["state"] = json!("cancel"));
    let cancelled = gateway.advance(&created(&small(1))).await.unwrap_err();
    assert_compact_debug_snapshot!(cancelled, @r#"Conflict("the sales order S00001 was cancelled in the ERP")"#);
    assert_eq!(
        gateway.find(&created(&small(1))).await,
        Err(cancelled),
        "a comparison sees it, too"
    );
}

#[actix_web::test]
async fn shipped_or_invoiced_sale_is_not_cancelled() {
    let odoo = FakeOdoo::start();
    let gateway = gateway(&odoo);
    gateway
        .send(&created(&small(2)))
        .await
        .expect("it is taken");
    gateway
        .advance(&created(&small(2)))
        .await
        .expect("it is confirmed");
    let cancel = delivery(MessageType::OrderCancelled, "web/1", &Value::Null);
    let mut reasons = Vec::new();
    for (field, value, usual) in [
        ("delivery_status", json!("partial"), json!("pending")),
        ("delivery_status", json!("full"), json!("pending")),
        ("invoice_status", json!("invoiced"), json!("no")),
        ("invoice_ids", json!([7]), json!([])),
    ] {
        odoo.with(|odoo| odoo.orders[0][field] = value);
        let failure = gateway.send(&cancel).await.expect_err(field);
        assert_eq!(name_of(&failure), "rejected", "{field}");
        reasons.push(format!("{field}: {failure}"));
        odoo.with(|odoo| odoo.orders[0][field] = usual);
    }
    assert_snapshot!(reasons.join("\n"), @"
    delivery_status: sales order S00001 had already been shipped
    delivery_status: sales order S00001 had already been shipped
    invoice_status: sales order S00001 had already been invoiced
    invoice_ids: sales order S00001 had already been invoiced
    ");
    assert_eq!(
        (
            odoo.requests("sale.order/action_cancel"),
            &orders(&odoo)[0]["state"]
        ),
        (0, &json!("sale"))
    );
    odoo.script("sale.order/action_cancel", &[Action::Reject]);
    assert_compact_debug_snapshot!(gateway.send(&cancel).await, @r#"Err(Rejected("the ERP did not cancel sales order S00001: Nein."))"#);
    assert_eq!(gateway.send(&cancel).await, Ok(Receipt::CANCELLED));
    assert_eq!(gateway.send(&cancel).await, Ok(Receipt::CANCELLED_BEFORE));
}

#[actix_web::test]
async fn a_payment_is_noted_once() {
    let odoo = FakeOdoo::start();
    let gateway = gateway(&odoo);
    gateway
        .send(&created(&small(2)))
        .await
        .expect("it is taken");
    let paid =
        json!({"paymentId": "pay_1", "amount": "19", "currency": "EUR", "method": "<b>card"});
    let payment = delivery(MessageType::PaymentReceived, "web/1", &paid);
    assert_eq!(gateway.find(&payment).await, Ok(None));
    odoo.script("sale.order/message_post", &[Action::ExecuteThenCut]);
    assert!(matches!(
        gateway.send(&payment).await,
        Err(Failure::Unknown(_))
    ));
    assert!(
        gateway
            .find(&payment)
            .await
            .is_ok_and(|found| found.is_some_and(|taken| taken.before))
    );
    assert!(gateway.send(&payment).await.is_ok_and(|taken| taken.before));
    let note = "Payment received: 19 EUR<br>Method: &lt;b&gt;card<br>Payment: pay_1<br>Message: msg_payment.received_web/1";
    assert_eq!(
        odoo.with(|odoo| odoo.notes.clone()),
        [json!({"id": 1, "res_id": 1, "body": note})]
    );
}

#[actix_web::test]
async fn a_line_that_repeats_its_parent_becomes_a_note() {
    for line_id in [Some("2"), None] {
        let odoo = FakeOdoo::start();
        let order = json!({"customerId": "c", "currency": "EUR", "items": [
            {"lineId": "1", "sku": "TEE", "qty": 2, "total": "35"},
            {"lineId": line_id, "parentLineId": "1", "sku": "TEE", "name": "Tee, XS", "qty": 2, "total": "0"}]});

        gateway(&odoo)
            .send(&created(&order))
            .await
            .expect("it is taken");

        let lines = orders(&odoo)[0]["sent"][1].clone();
        assert_eq!(lines[0]["order_line/product_uom_qty"], "2");
        assert_eq!(lines[1]["order_line/display_type"], "line_note");
        assert_eq!(lines[1]["order_line/name"], "Tee, XS");
    }
}

const RICH: &str = r#"{"customerId":"c","currency":"EUR","externalOrderNumber":"2026-1","placedAt":"2026-03-02T00:30:00+01:00",
 "pricesIncludeTax":true,"items":[
  {"lineId":"1","sku":"TEE","qty":"2.0","unitPrice":"19.90","total":"35","taxes":[{"rate":"19.0","amount":"5.59"}],
   "attributes":[{"name":"Gravur","value":"Pre Ľubku 💚"}]},
  {"sku":"COFFEE","qty":"0.5","unit":"KGM","unitPrice":"20","taxes":[{"rate":0}]},
  {"parentLineId":"1","sku":"ABC","name":"Ribbon","qty":1},
  {"kind":"shipping","name":"DHL","sku":"dhl","qty":1,"unitPrice":"4.90","taxes":[{"rate":19}]}],
 "discounts":[{"code":"<SPRING>","amount":"4.80","taxAmount":"0.77"}],"payment":{"method":"cod"},"note":"2×.\r\n<b>"}"#;

/// The whole import, pinned: what leaves the service changes only where somebody means it to.
#[actix_web::test]
async fn an_order_becomes_this_import() {
    let odoo = FakeOdoo::start();
    let gateway = sales::gateway(&connection(
        &odoo,
        r#"{"database":"shop","taxes":{"19":16},"skus":{"shipping":"SHIP"}}"#,
    ));
    gateway
        .send(&created(&serde_json::from_str(RICH).expect("JSON")))
        .await
        .expect("it can be said in Odoo");
    let sent = orders(&odoo)[0]["sent"].clone();
    let own: Vec<(&str, &str)> = sent[0]
        .as_object()
        .into_iter()
        .flatten()
        .filter(|(column, _)| !column.starts_with("order_line"))
        .map(|(column, cell)| (column.as_str(), cell.as_str().expect("every cell is text")))
        .collect();
    assert_eq!(
        own,
        [
            ("id", "order_service.acme__order__web_2F1"),
            ("partner_id/.id", "1"),
            ("client_order_ref", "2026-1"),
            ("origin", "web/1"),
            ("date_order", "2026-03-01 23:30:00"),
            ("pricelist_id/.id", "2"),
            ("message_ids/model", "sale.order"),
            ("message_ids/message_type", "comment"),
            ("message_ids/subtype_id/id", "mail.mt_note"),
            (
                "message_ids/body",
                "2×.<br>&lt;b&gt;<br>Payment: cod<br>Shipping: DHL<br>Discount: &lt;SPRING&gt;, 4.80 EUR including tax<br>Ordered at: 2026-03-01 23:30 UTC"
            ),
        ]
    );
    let columns = [
        "product_id/.id",
        "name",
        "product_uom_qty",
        "price_unit",
        "discount",
        "tax_ids/.id",
    ];
    let lines: Vec<Vec<&str>> = (0..4)
        .map(|line| {
            columns
                .iter()
                .map(|column| {
                    sent[1][line][format!("order_line/{column}")]
                        .as_str()
                        .unwrap_or("-")
                })
                .collect()
        })
        .collect();
    assert_eq!(
        lines,
        [
            ["2", "TEE\nGravur: Pre Ľubku 💚", "2", "17.5", "0", "16"],
            ["6", "COFFEE", "0.5", "20", "0", ""],
            ["1", "Ribbon", "1", "0", "0", ""],
            ["5", "DHL", "1", "4.9", "0", "16"],
        ]
    );
}

#[actix_web::test]
async fn unmappable_line_is_rejected_without_side_effects() {
    let odoo = FakeOdoo::start();
    let gateway = sales::gateway(&connection(&odoo, r#"{"database":"shop"}"#));
    let mut reasons = Vec::new();
    for line in [
        json!({"sku": "NOPE", "qty": 1}),
        json!({"sku": "TWICE", "qty": 1}),
        json!({"name": "Something", "qty": 1}),
        json!({"kind": "gift_card", "name": "G", "qty": 1}),
        json!({"sku": "ABC", "qty": "0.3333", "unitPrice": 1}),
        json!({"sku": "ABC", "qty": 1, "unit": "KGM", "unitPrice": 1}),
        json!({"sku": "ABC", "qty": 1}),
        json!({"sku": "ABC", "qty": 1, "unitPrice": 1, "taxes": [{"rate": 23}]}),
    ] {
        let order = json!({"customerId": "c", "currency": "EUR", "items": [{"sku": "ABC", "qty": 1, "unitPrice": "1"}, line]});
        let failure = gateway.send(&created(&order)).await.unwrap_err();
        assert_eq!(name_of(&failure), "rejected", "{failure}");
        reasons.push(failure.to_string());
    }
    assert_snapshot!(reasons.join("\n"), @"
    item 2: unknown SKU NOPE: the ERP has no product with this code
    item 2: the ERP has 2 products with the code TWICE
    item 2: the ERP requires a product on every line; give 'Something' a SKU, or for a WooCommerce shop, map the ID in its product list with 'shop change --setting skus.#ID=CODE'
    item 2: the ERP requires a product on every line; map such lines at the desk, or set --gift-card-sku
    item 2: 0.3333 has more decimals than the ERP allows (3); increase the digits for 'Product Unit' under Settings, Technical, Decimal Accuracy
    item 2: its unit is KGM, and the ERP sells it in 'Units'; if the two are the same, map it with --unit KGM=1
    item 2: it has no price, and other lines have one
    item 2: the ERP has no sales tax of 23 %; create it there
    ");
    // In their own units, and with all of Odoo's decimals.
    let units = json!({"customerId": "c", "currency": "EUR", "items": [{"sku": "COFFEE", "qty": 500, "unit": "GRM", "total": "10"},
        {"sku": "COFFEE", "qty": "0.333", "unit": "KGM", "total": "6.66"}, {"sku": "WORK", "qty": "1.5", "unit": "HUR", "total": "90"}]});
    let sent = delivery(MessageType::OrderCreated, "web/units", &units);
    gateway.send(&sent).await.expect("it can be said in Odoo");
    let sold = orders(&odoo)[0]["sent"][1]
        .as_array()
        .cloned()
        .unwrap_or_default();
    let cell = |line: &Value, column: &str| {
        line[format!("order_line/{column}")]
            .as_str()
            .unwrap_or_default()
            .to_owned()
    };
    let sold: Vec<_> = sold
        .iter()
        .map(|line| (cell(line, "product_uom_qty"), cell(line, "price_unit")))
        .collect();
    assert_eq!(
        sold,
        [("0.5", "20"), ("0.333", "20"), ("1.5", "60")]
            .map(|(qty, price)| (qty.to_owned(), price.to_owned()))
    );
    let foreign =
        json!({"customerId": "c", "currency": "CZK", "items": [{"sku": "ABC", "qty": 1}]});
    assert_compact_debug_snapshot!(gateway.send(&created(&foreign)).await, @r#"Err(Rejected("the ERP has no price list in CZK"))"#);
    assert_eq!(
        odoo.with(|odoo| (odoo.orders.len(), odoo.partners.len())),
        (1, 1)
    );
}

#[db_test(either)]
async fn lost_response_and_database_outage_create_one_sale(world: World) {
    let odoo = FakeOdoo::start();
    let shop = world.caller(
        TENANT,
        "shop",
        &["orders:write", "orders:read", "operations:read"],
    );
    set(&world, &connection(&odoo, OPTIONS));
    let relay = ManualRelay::new(&world, &[]);
    let with_id = |id: &str, sku: &str| json!({"customerId": "cus_1", "items": [{"sku": sku, "qty": 2}], "currency": "EUR", "channel": "web", "externalOrderId": id});
    odoo.script("ir.model.data/check_object_reference", &[Action::Page(404)]);
    odoo.script("sale.order/load", &[Action::ExecuteThenCut]);
    let (order_id, operation_id) = submit_order(&shop, "k1", &with_id("1", "ABC")).await;
    relay.drain(&world).await;
    let (done, known) = (
        operation(&shop, &operation_id).await,
        order(&shop, &order_id).await,
    );
    assert_eq!(
        (&done["status"], outcomes(&done).join(" ")),
        (
            &json!("succeeded"),
            "not_delivered unknown already_there".to_owned()
        )
    );
    assert_eq!(
        (&known["status"], &known["erpReference"]),
        (&json!("confirmed"), &json!("S00001"))
    );
    assert_eq!(
        (orders(&odoo).len(), &orders(&odoo)[0]["state"]),
        (1, &json!("sale"))
    );

    let (order_id, operation_id) = submit_order(&shop, "k2", &with_id("2", "NOPE")).await;
    relay.drain(&world).await;
    let (done, known) = (
        operation(&shop, &operation_id).await,
        order(&shop, &order_id).await,
    );
    assert_eq!(
        (&done["status"], &known["status"]),
        (&json!("failed"), &json!("rejected"))
    );
    assert_snapshot!(done["erp"]["attempts"][0]["detail"].as_str().unwrap(), @"item 1: unknown SKU NOPE: the ERP has no product with this code");
    assert_eq!(orders(&odoo).len(), 1);
}

#[db_test(either)]
async fn another_database_drops_the_mappings_to_ids(world: World) {
    let odoo = FakeOdoo::start();
    world.shop();
    let (codes, all) = (r#"{"sku:OLD":"ABC"}"#, r#"{"sku:OLD":"ABC","tax:19":"14"}"#);
    set(
        &world,
        &Connection {
            mappings: all.to_owned(),
            ..connection(&odoo, r#"{"database":"shop"}"#)
        },
    );
    for (database, kept) in [("shop", all), ("other", codes)] {
        let command = [
            "erp",
            "set",
            "--tenant",
            TENANT,
            "--kind",
            "odoo",
            "--url",
            &odoo.url(),
            "--secret-env",
            SECRET.0,
            "--database",
            database,
        ];
        let output = process::run(world.database().url(), &command, &[SECRET, FAST[0]]);
        let said = String::from_utf8([output.stdout, output.stderr].concat()).expect("it is text");
        if kept == codes {
            assert_snapshot!(said, @"
            tenant 'acme' is connected to 'odoo'; 0 messages are pending
            dropped a mapping for the previous ERP: 19 % tax to 14
            mapped at the desk, which overrides the options: SKU OLD to ABC
            the remote system could not be checked yet: the ERP returned 404 with a page instead of JSON: does the database 'other' exist, and is it up?
            restart the service if it was already running when ORDERS_SECRET_HOOK was set
            ");
        } else {
            assert_snapshot!(said, @"
            tenant 'acme' is connected to 'odoo'; 0 messages are pending
            mapped at the desk, which overrides the options: SKU OLD to ABC
            mapped at the desk, which overrides the options: 19 % tax to 14
            run 'erp create-products' or set --shipping-sku; without a product for shipping, orders with shipping are rejected
            run 'erp create-products' or set --rounding-sku; without a product for rounding, an order needs attention if the ERP rounds it differently
            restart the service if it was already running when ORDERS_SECRET_HOOK was set
            ");
        }
        assert_eq!(
            world.rows("SELECT mappings FROM connections"),
            [json!({"mappings": kept})]
        );
    }
}

#[db_test(either)]
async fn cli_sets_and_checks_an_odoo_connection(world: World) {
    let odoo = FakeOdoo::start();
    world.shop();
    let run = |arguments: &[&str]| {
        let output = process::run(world.database().url(), arguments, &[SECRET, FAST[0]]);
        let text = [output.stdout, output.stderr].concat();
        (
            output.status.success(),
            String::from_utf8(text).expect("it is text"),
        )
    };
    let url = odoo.url();
    let set = [
        "erp",
        "set",
        "--tenant",
        TENANT,
        "--kind",
        "odoo",
        "--url",
        &url,
        "--secret-env",
        SECRET.0,
        "--database",
        "shop",
    ];
    let (done, said) = run(&set);
    assert!(done, "{said}");
    // The most important advice comes first.
    assert_snapshot!(said, @"
    tenant 'acme' is connected to 'odoo'; 0 messages are pending
    run 'erp create-products' or set --shipping-sku; without a product for shipping, orders with shipping are rejected
    run 'erp create-products' or set --rounding-sku; without a product for rounding, an order needs attention if the ERP rounds it differently
    restart the service if it was already running when ORDERS_SECRET_HOOK was set
    ");
    assert!(
        !said.contains("21=") && !said.contains(":0="),
        "no product has these rates: {said}"
    );
    let (done, said) = run(&[
        &set[..],
        &[
            "--rounding-sku",
            "ROUNDING",
            "--shipping-sku",
            "SHIP",
            "--tax",
            "DE:19=14",
        ],
    ]
    .concat());
    assert!(done, "{said}");
    let check = ["erp", "check", "--tenant", TENANT];
    let (done, said) = run(&check);
    assert!(done, "{said}");
    assert_snapshot!(said, @"Odoo 19.0 is reachable: Acme, and the key may write orders");
    odoo.script(
        "sale.order/default_get",
        &[
            Action::Error(401, "werkzeug.exceptions.Unauthorized"),
            Action::Page(404),
        ],
    );
    let mut messages = Vec::new();
    for _ in 0..2 {
        let (done, said) = run(&check);
        assert!(!done && !said.contains(SECRET.1), "{said}");
        messages.push(said);
    }
    assert_snapshot!(messages.concat(), @"
    order-service: the ERP rejected the API key in ORDERS_SECRET_HOOK; Odoo's keys expire after at most 90 days, so create a new one
    order-service: the ERP returned 404 with a page instead of JSON: does the database 'shop' exist, and is it up?
    ");
    let mut messages = Vec::new();
    for missing in ["res.partner", "credit_limit", "picking_ids"] {
        odoo.with(|odoo| odoo.forbidden = Some(missing));
        let (done, said) = run(&check);
        assert!(!done, "{said}");
        messages.push(said);
    }
    assert_snapshot!(messages.concat(), @"
    order-service: the API user may not create res.partner; add the group base.group_partner_manager to it
    order-service: add the group account.group_account_invoice to the API user: the API user lacks a permission in the ERP: No rights on the field credit_limit
    order-service: install the Inventory app, which tracks shipments: the API user lacks a permission in the ERP: No rights on the field picking_ids
    ");
}
