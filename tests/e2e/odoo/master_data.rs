//! Odoo as people have set it up: bundles, several companies, and prices with few decimals.

use insta::assert_snapshot;
use order_service::commands::amend_order::AmendOrder;
use serde_json::{Value, json};

use super::books::{TAXED, export, gateway, order};
use super::server::Odoo;
use super::tenant::{Tenant, connection};
use super::wording::lines_with;
use support::db_test;
use support::relay::set;
use support::world::World;

/// Sets of two mugs and a cup. `prices` are the net prices of one set, of its mugs and of its cup.
fn bundles(number: &str, sku: &str, sets: u32, prices: [u32; 3]) -> Value {
    let line = |id: &str, sku: &str, qty: u32, price: u32| json!({"lineId": id, "sku": sku, "qty": qty * sets, "total": (price * sets).to_string(), "taxes": [{"rate": 19}]});
    let mut items = [
        line("set", sku, 1, prices[0]),
        line("mugs", "MUG-01", 2, prices[1]),
        line("cup", "CUP", 1, prices[2]),
    ];
    for part in &mut items[1..] {
        part["parentLineId"] = json!("set");
    }
    json!({"channel": "web", "externalOrderId": number, "customerId": "c", "currency": "EUR", "items": items,
        "totals": {"gross": (119 * sets).to_string()}})
}

impl Tenant<'_> {
    /// What the warehouse has yet to ship, by product code.
    fn to_ship(&self) -> String {
        let code = "(SELECT default_code FROM product_product WHERE id = product_id)";
        let mut moves = self.odoo.lines(
            &format!("{code}, round(product_uom_qty)"),
            "stock_move WHERE state NOT IN ('done', 'cancel')",
        );
        moves.sort();
        moves.join(", ")
    }

    fn ship_all(&self) {
        for open in self.odoo.database.rows(
            "SELECT id, product_uom_qty FROM stock_move WHERE state NOT IN ('done', 'cancel')",
        ) {
            self.odoo.staff(
                "stock.move/write",
                &json!({"ids": [open["id"]], "vals": {"quantity": open["product_uom_qty"]}}),
            );
        }
        let validate =
            json!({"ids": [self.odoo.id("stock_picking")], "context": {"skip_sms": true}});
        assert_eq!(
            self.odoo.staff("stock.picking/button_validate", &validate),
            true
        );
    }

    fn create_goods(&self, code: &str) -> Value {
        self.create(
            "product.product",
            &json!({"name": code, "default_code": code, "is_storable": true, "invoice_policy": "order"}),
        )
    }

    fn create_kit(&self, code: &str, parts: &[(&Value, u32)]) -> Value {
        let kit = self.create_goods(code);
        let lines: Value = parts
            .iter()
            .map(|(id, qty)| json!([0, 0, {"product_id": id, "product_qty": qty}]))
            .collect();
        self.create(
            "mrp.bom",
            &json!({"product_tmpl_id": self.odoo.id("product_template"), "type": "phantom", "bom_line_ids": lines}),
        );
        kit
    }
}

#[db_test(postgres)]
async fn a_bundle_ships_its_goods_once(world: World) {
    let tenant = Tenant::of(&world);
    let mut connected = connection(&tenant.odoo, tenant.proxy.address());
    connected.options = connected.options.replacen(
        '{',
        r#"{"bundleSku":"BUNDLE","setSkus":["STOCKED"],"boxSkus":["BOX"],"#,
        1,
    );
    set(&world, &connected);
    tenant.create("product.product", &json!({"name": "Bundle", "default_code": "BUNDLE", "type": "service", "invoice_policy": "order"}));
    let mug = json!(
        tenant
            .odoo
            .id("product_product WHERE default_code = 'MUG-01'")
    );
    let cup = tenant.create_goods("CUP");
    let pair = tenant.create_kit("PAIR", &[(&mug, 2)]);
    tenant.create_kit("KIT", &[(&pair, 1), (&cup, 1)]);
    for code in ["STOCKED", "BOX", "UNDECLARED"] {
        tenant.create_goods(code);
    }

    let parts = "CUP 2, MUG-01 4";
    for (number, sku, prices, to_ship) in [
        ("kit", "KIT", [100, 0, 0], parts),
        ("kit-with-priced-parts", "KIT", [0, 60, 40], parts),
        ("kit-with-an-extra", "PAIR", [60, 0, 40], parts),
        ("stocked", "STOCKED", [100, 0, 0], "STOCKED 2"),
        ("box", "BOX", [100, 0, 0], "BOX 2, CUP 2, MUG-01 4"),
        ("unknown", "NONE", [100, 0, 0], parts),
        ("unknown-and-free", "NONE", [0, 60, 40], parts),
    ] {
        let order_id = tenant.order(number, bundles(number, sku, 4, prices)).await;
        tenant.deliver().await;
        tenant
            .submit::<AmendOrder>(&order_id, &bundles(number, sku, 3, prices))
            .await;
        tenant.deliver().await;
        let one_set = json!([{"lineId": "set", "qty": 1}, {"lineId": "mugs", "qty": 2}, {"lineId": "cup", "qty": 1}]);
        let refund =
            json!({"orderId": order_id, "amount": "119", "currency": "EUR", "items": one_set});
        tenant
            .shop
            .post("/v1/refunds", &format!("refund-{number}"), &refund)
            .await
            .expect(201);
        tenant.deliver().await;
        assert_eq!(
            (tenant.poll().await, tenant.to_ship()),
            (None, to_ship.to_owned()),
            "{number}"
        );
        assert_eq!(
            world.rows("SELECT code, params FROM issues"),
            Vec::<Value>::new(),
            "{number}"
        );
        tenant.ship_all();
        tenant.refund(&order_id, "11.90").await;
        tenant.deliver().await;
        assert_eq!(
            (tenant.close_books().as_str(), tenant.poll().await),
            ("-119.00 -11.90 357.00", None),
            "{number}"
        );
        assert_eq!(
            world.rows("SELECT code, params FROM issues"),
            Vec::<Value>::new(),
            "{number}"
        );
        assert_eq!(
            world.count("orders WHERE fulfilment <> 'shipped'"),
            0,
            "{number}"
        );
    }

    let mut three_mugs = bundles("other", "KIT", 1, [100, 0, 0]);
    three_mugs["items"][1]["qty"] = json!(3);
    tenant.order("other", three_mugs).await;
    let mut no_cup = bundles("no-cup", "KIT", 1, [100, 0, 0]);
    no_cup["items"].as_array_mut().expect("a list").pop();
    tenant.order("no-cup", no_cup).await;
    tenant
        .order(
            "undeclared",
            bundles("undeclared", "UNDECLARED", 1, [0, 60, 40]),
        )
        .await;
    tenant.relay.drain(&world).await;
    let rejections = || -> Vec<String> {
        let rows = world.rows("SELECT detail FROM attempts WHERE outcome = 'rejected'");
        let details = rows.iter().filter_map(|row| row["detail"].as_str());
        let mut details: Vec<String> = details.map(str::to_owned).collect();
        details.sort();
        details
    };
    let of_exports = rejections();
    assert_snapshot!(of_exports.join("\n"), @"
    item 1: the ERP keeps stock of UNDECLARED; if that contains the bundle's parts, set --set-sku UNDECLARED, and if they are shipped in it, --box-sku UNDECLARED
    item 1: the bundle has 0 of '[CUP] CUP', but the ERP's kit has 1; if the kit is wrong for every order, correct it or mark its packaging as not for sale; otherwise leave the kit alone and map the bundle to a service so that its parts are shipped as ordered
    item 1: the bundle has 3 of '[MUG-01] MUG-01', but the ERP's kit has 2; if the kit is wrong for every order, correct it or mark its packaging as not for sale; otherwise leave the kit alone and map the bundle to a service so that its parts are shipped as ordered
    ");
    assert_eq!(tenant.to_ship(), "");

    // Odoo cannot follow a change of one part.
    let kit = tenant
        .order("refunded", bundles("refunded", "KIT", 1, [0, 60, 40]))
        .await;
    let mut edited = bundles("edited", "STOCKED", 1, [100, 0, 0]);
    let stocked = tenant.order("edited", edited.clone()).await;
    tenant.relay.drain(&world).await;
    let refund = json!({"orderId": kit, "amount": "47.60", "currency": "EUR", "items": [{"lineId": "cup", "qty": 1}]});
    tenant
        .shop
        .post("/v1/refunds", "cup", &refund)
        .await
        .expect(201);
    tenant.proxy.lose_response_to("account.move/load");
    edited["items"][1]["qty"] = json!(1);
    tenant.submit::<AmendOrder>(&stocked, &edited).await;
    tenant.relay.drain(&world).await;
    let mut of_changes = rejections();
    of_changes.retain(|detail| !of_exports.contains(detail));
    of_changes.dedup();
    assert_snapshot!(of_changes.join("\n"), @"
    'CUP' is refunded, but ships as part of 'KIT'; ask the warehouse to remove it
    the parts of 'STOCKED' have changed, but it ships pre-packed; ask the warehouse to repack it
    ");
    let mut warnings = tenant.odoo.lines(
        "note",
        "stock_picking WHERE note LIKE '%Check before shipping%'",
    );
    warnings.sort();
    assert_snapshot!(warnings.join("\n"), @"
    <p><strong>Check before shipping, the order in the shop differs: 'CUP' is refunded, but ships as part of 'KIT'; ask the warehouse to remove it.</strong></p>
    <p><strong>Check before shipping, the order in the shop differs: the parts of 'STOCKED' have changed, but it ships pre-packed; ask the warehouse to repack it.</strong></p>
    ");
    assert_eq!(
        world.count("outbox WHERE state = 'dead_letter' AND kind = 'refund.created'"),
        1
    );
}

#[db_test(postgres)]
async fn a_paid_order_of_a_new_customer_takes_14_requests(world: World) {
    let tenant = Tenant::of(&world);
    let mut counts = Vec::new();
    // The first order fills the cache, which may expire during one of the others.
    for number in ["1", "2", "3", "4"] {
        let before = tenant.proxy.requests();
        let mut order = order(TAXED, |order| {
            order["billing"]["email"] = json!(format!("{number}@example.com"));
        });
        order["externalOrderId"] = json!(number);
        let order_id = tenant
            .shop
            .post("/v1/orders", number, &order)
            .await
            .expect(201)
            .json()["orderId"]
            .take();
        let payment =
            json!({"orderId": order_id, "amount": "30.70", "currency": "EUR", "method": "card"});
        tenant
            .shop
            .post("/v1/payments", &format!("pay-{number}"), &payment)
            .await
            .expect(201);
        tenant.deliver().await;
        counts.push(tenant.proxy.requests() - before);
    }
    println!("requests for each order: {counts:?}");
    assert_eq!(
        (counts.iter().min(), tenant.books()[2].len()),
        (Some(&14), 4)
    );
}

#[actix_web::test]
async fn another_company_lends_no_customer_product_or_tax() {
    let odoo = Odoo::start();
    let create = |model: &str, values: Value| {
        odoo.staff(&format!("{model}/create"), &json!({"vals_list": [values]}))[0].take()
    };
    let own = odoo.id("res_company");
    let country = odoo.id("res_country WHERE code = 'US'");
    let other = create(
        "res.company",
        json!({"name": "Another", "currency_id": odoo.id("res_currency WHERE name = 'EUR'")}),
    );
    let user = odoo.id("res_users WHERE login = 'service'");
    odoo.staff(
        "res.users/write",
        &json!({"ids": [user], "vals": {"company_ids": [[4, other]]}}),
    );
    let group = create(
        "account.tax.group",
        json!({"name": "Theirs", "company_id": other}),
    );
    create(
        "account.tax",
        json!({"name": "Theirs", "amount": 19, "company_id": other, "country_id": country, "tax_group_id": group}),
    );
    create(
        "product.product",
        json!({"name": "Theirs", "default_code": "MUG-01", "company_id": other}),
    );
    create(
        "res.partner",
        json!({"name": "Theirs", "email": "a@example.com", "company_id": other}),
    );

    let gateway = gateway(&odoo, &json!({"matchEmail": "all"}));
    let advice = gateway.choices().await.expect("Odoo responds").join("\n");
    assert_snapshot!(lines_with("My Company", &advice), @"the API user has 2 companies; orders, taxes and stock are those of its default company, 'My Company': if that is the wrong one, change it in the user's settings");
    assert!(!advice.contains("Theirs"), "{advice}");
    let order = order(TAXED, |order| {
        order["billing"]["email"] = json!("a@example.com");
    });
    export(&odoo, &*gateway, &order).await.expect("it is sold");
    assert_eq!(
        odoo.lines("state, company_id", "sale_order"),
        [format!("sale {own}")]
    );
}

#[actix_web::test]
async fn check_warns_exactly_if_rounded_prices_miss_a_total() {
    let odoo = Odoo::start();
    let accuracy = odoo.id("decimal_precision WHERE name = 'Product Price'");
    odoo.staff(
        "decimal.precision/write",
        &json!({"ids": [accuracy], "vals": {"digits": 2}}),
    );
    let gateway = gateway(&odoo, &json!({}));
    let warns = gateway
        .choices()
        .await
        .expect("Odoo responds")
        .concat()
        .contains("Product Price");
    let order = json!({"customerId": "c", "currency": "EUR", "pricesIncludeTax": true,
        "items": [{"sku": "MUG-01", "qty": 100, "unitPrice": "4.90", "taxes": [{"rate": 19}]}]});
    assert_eq!(export(&odoo, &*gateway, &order).await.is_err(), warns);
}
