//! Creating a shop's products in the ERP, with `erp create-products` and at the desk.

use insta::assert_snapshot;
use serde_json::{Value, json};
use support::relay::{self, FAST};
use support::scripted::Action;
use support::woocommerce::{self, CHANNEL};
use support::world::{TENANT, World};
use support::{db_test, html, process};

use super::{Fixture, KEY};
use crate::desk::repairs::Operator;

const IMPORT: &str = "product.product/load";

impl<'a> Fixture<'a> {
    /// The shop has 5 of `ABC`, and the ERP has only a product that the shop doesn't sell.
    fn without_products(world: &'a World) -> Fixture<'a> {
        let fixture = Fixture::new(world, 5, 0);
        fixture.add_to_erp(&json!({"default_code": "OTHER", "name": "Other"}));
        fixture
    }

    fn add_to_erp(&self, fields: &Value) {
        self.erp.with(|erp| erp.odoo.add_product(fields));
    }

    fn change_in_erp(&self, code: &str, field: &str, value: impl Into<Value>) {
        self.erp.with(|erp| {
            let mut products = erp.odoo.products.iter_mut();
            let product = products.find(|product| product["default_code"] == code);
            product.expect("it exists")[field] = value.into();
        });
    }

    fn count_in_erp(&self, code: &str) -> usize {
        let products = self.erp.with(|erp| erp.odoo.products.clone());
        products
            .iter()
            .filter(|product| product["default_code"] == code)
            .count()
    }

    /// Runs the command. Returns its lines without tabs, or else its error.
    fn create_products(&self, options: &[&str]) -> Result<String, String> {
        let arguments = [&["erp", "create-products", "--tenant", TENANT], options].concat();
        let settings = [KEY, relay::SECRET, FAST[0]];
        let output = process::run(self.world.database().url(), &arguments, &settings);

        if !output.status.success() {
            return Err(String::from_utf8_lossy(&output.stderr).into_owned());
        }
        Ok(String::from_utf8_lossy(&output.stdout).replace('\t', " | "))
    }

    /// The shop sells an `ABC`, and the ERP rejects the order.
    async fn sell_unknown_product(&self) {
        let order = self.store.with(super::Store::sell).expect("there is stock");
        self.webhooks.send_order(&order).await;
        let inbox = woocommerce::inbox(self.world, &[KEY]);
        woocommerce::work(self.world, &inbox).await;
        self.relay.drain(self.world).await;
        assert_eq!(self.rejected_orders(), 1);
    }

    fn rejected_orders(&self) -> i64 {
        self.world.count("orders WHERE status = 'rejected'")
    }

    /// Lets the relay send what is queued, and returns the number of sales orders.
    async fn sales_orders(&self) -> usize {
        let now =
            "UPDATE outbox SET next_attempt_at = '2000-01-01 00:00:00' WHERE state = 'waiting'";
        self.world.database().execute(now);
        self.relay.drain(self.world).await;
        self.erp.with(|erp| erp.odoo.orders.len())
    }
}

#[db_test]
async fn the_command_lists_first_and_creates_only_what_is_missing(world: World) {
    let fixture = Fixture::without_products(&world);
    fixture.store.with(|store| {
        store.add_with(
            2,
            "BOOK",
            &json!({"name": "Salt &amp; Pepper", "tax_class": "reduced-rate"}),
        );
        store.add_with(
            3,
            "COURSE",
            &json!({"virtual": true, "manage_stock": false}),
        );
        store.add_with(
            4,
            "VOUCHER",
            &json!({"tax_status": "none", "manage_stock": false}),
        );
        store.add_with(
            5,
            "TEE",
            &json!({"type": "variable", "name": "Tee", "manage_stock": false}),
        );
        store.add_with(
            6,
            "TEE-S",
            &json!({"type": "variation", "parent_id": 5, "name": "S"}),
        );
        store.add_with(
            7,
            "TEE",
            &json!({"type": "variation", "parent_id": 5, "name": "L"}),
        );
        store.add_with(8, "", &json!({"name": "Nameless"}));
        store.add_with(9, "MAPPED", &json!({}));
        store.add_with(10, "OLD", &json!({}));
        store.add_with(11, "LAMP", &json!({"name": "Lamp"}));
        store.add_with(12, "OTHER", &json!({}));
        store.add_with(13, "FEE", &json!({"name": "Fairy"}));
    });
    fixture.add_to_erp(&json!({"default_code": "OLD", "active": false}));
    fixture.add_to_erp(&json!({"name": "Lamp"}));
    fixture.add_to_erp(&json!({"default_code": "ATLAS", "taxes_id": [17], "property_account_income_id": [83, "Books"]}));
    world
        .database()
        .execute(r#"UPDATE connections SET mappings = '{"sku:MAPPED":"OTHER"}'"#);

    assert_snapshot!(fixture.create_products(&[]).unwrap(), @"
    create | ABC | ABC | tracked goods | 10.00 EUR plus tax '19%'
    create | BOOK | Salt & Pepper | tracked goods | 10.00 EUR plus tax '7%', booked to 'Books'
    create | COURSE | COURSE | service | 10.00 EUR plus tax '19%'
    create | VOUCHER | VOUCHER | goods | 10.00 EUR without a tax
    create | TEE-S | Tee (S) | tracked goods | 10.00 EUR plus tax '19%'
    create | FEE | Fairy | tracked goods | 10.00 EUR plus tax '19%'
    create | SHIPPING | Shipping | service | 0.00 EUR without a tax
    create | SHIPPING-7 | Shipping | service | 0.00 EUR plus tax '7%', booked to 'Books'
    create | SHIPPING-19 | Shipping | service | 0.00 EUR plus tax '19%'
    create | FEE-7 | Fee | service | 0.00 EUR plus tax '7%', booked to 'Books'
    create | FEE-19 | Fee | service | 0.00 EUR plus tax '19%'
    create | DISCOUNT | Discount | service | 0.00 EUR without a tax
    create | DISCOUNT-7 | Discount | service | 0.00 EUR plus tax '7%', booked to 'Books'
    create | DISCOUNT-19 | Discount | service | 0.00 EUR plus tax '19%'
    create | ROUNDING | Rounding | service | 0.00 EUR without a tax
    set | --shipping-sku SHIPPING
    set | --shipping-sku 7=SHIPPING-7
    set | --shipping-sku 19=SHIPPING-19
    set | --fee-sku 7=FEE-7
    set | --fee-sku 19=FEE-19
    set | --discount-sku DISCOUNT
    set | --discount-sku 7=DISCOUNT-7
    set | --discount-sku 19=DISCOUNT-19
    set | --rounding-sku ROUNDING
    skip | OLD | it's archived in the ERP; restore it to sell it
    skip | LAMP | a product in the ERP has its name but no code; give that one the code, or another name
    skip | FEE | another product has this code; choose a service with --fee-sku
    skip | #7 | 'Tee (L)' has no SKU of its own; give it one in the shop
    skip | #8 | 'Nameless' has no SKU of its own; give it one in the shop
    ");
    assert_eq!(fixture.erp.requests(IMPORT), 0);

    let before = fixture.erp.with(|erp| erp.odoo.products.clone());
    let printed = fixture.create_products(&["--yes"]).unwrap();
    assert!(
        printed.contains("added: --shipping-sku 7=SHIPPING-7"),
        "{printed}"
    );
    let after = fixture.erp.with(|erp| erp.odoo.products.clone());
    assert_eq!(
        (&after[..before.len()], after.len()),
        (&before[..], before.len() + 15)
    );

    let printed = fixture.create_products(&["--yes"]).unwrap();
    assert!(
        printed.lines().all(|line| line.starts_with("skip")),
        "{printed}"
    );
    assert_eq!(fixture.erp.requests(IMPORT), 1);
}

#[db_test(either)]
async fn a_second_run_completes_one_whose_response_was_lost(world: World) {
    let fixture = Fixture::without_products(&world);
    fixture.sell_unknown_product().await;

    fixture.erp.script(IMPORT, &[Action::ExecuteThenCut]);
    let error = fixture.create_products(&["--yes", "--resend"]).unwrap_err();
    assert!(error.contains("safe to run this again"), "{error}");

    // Creating the products is no reason to resend.
    let printed = fixture.create_products(&["--yes"]).unwrap();
    assert!(
        printed.contains("resend | 100 | Ada Lovelace | waits for SKU ABC"),
        "{printed}"
    );
    assert!(
        printed.contains("added: --rounding-sku ROUNDING"),
        "{printed}"
    );
    assert_eq!(fixture.sales_orders().await, 0);

    fixture.create_products(&["--yes", "--resend"]).unwrap();
    assert_eq!(fixture.sales_orders().await, 1);
    assert_eq!(
        (fixture.erp.requests(IMPORT), fixture.count_in_erp("ABC")),
        (1, 1)
    );
}

#[db_test]
async fn a_product_that_staff_have_created_resends_nothing(world: World) {
    world
        .restart(&[FAST[0], KEY, relay::SECRET, woocommerce::SECRET])
        .await;
    let fixture = Fixture::without_products(&world);
    fixture.sell_unknown_product().await;
    fixture.add_to_erp(&json!({"default_code": "ABC"}));

    fixture.create_products(&["--yes", "--resend"]).unwrap();
    let form = [
        ("source", "sku:ABC"),
        ("channel", CHANNEL),
        ("action", "resend"),
    ];
    Operator::new(&world)
        .await
        .post("/desk/products", &form)
        .await
        .expect(400);

    assert_eq!(
        (fixture.rejected_orders(), fixture.count_in_erp("ABC")),
        (1, 1)
    );
}

#[db_test]
async fn a_product_whose_code_staff_have_changed_is_left_alone(world: World) {
    let fixture = Fixture::without_products(&world);
    fixture.create_products(&["--yes"]).unwrap();
    fixture.change_in_erp("ABC", "default_code", "ABC-2");
    fixture.sell_unknown_product().await;

    let printed = fixture.create_products(&["--yes", "--resend"]).unwrap();
    assert_eq!(fixture.rejected_orders(), 1);

    assert!(
        printed.contains("skip | ABC | it was created before"),
        "{printed}"
    );
    assert_eq!(
        [fixture.count_in_erp("ABC"), fixture.count_in_erp("ABC-2")],
        [0, 1]
    );
}

#[db_test]
async fn the_syncs_leave_a_new_product_alone_until_it_is_counted(world: World) {
    let fixture = Fixture::without_products(&world);
    fixture.store.with(|store| {
        store.has_gross_prices = true;
        store.add_with(
            2,
            "BOOK",
            &json!({"regular_price": "9.99", "tax_class": "reduced-rate"}),
        );
        store.add(3, "BY-HAND", 4);
    });
    fixture
        .add_to_erp(&json!({"default_code": "BY-HAND", "is_storable": true, "lst_price": 8.4034}));
    fixture.create_products(&["--yes"]).unwrap();

    let preview = String::from_utf8(fixture.prices_cli(&["preview"]).stderr).unwrap();
    assert!(
        preview.contains("Would change 0, ask for the approval of 0, skip 0 and keep 3"),
        "{preview}"
    );

    assert_eq!(fixture.round().await, None);
    assert_eq!([fixture.quantity(1), fixture.quantity(3)], [5, 0]);
    assert_eq!(fixture.issues(), [json!("stock_unknown")]);

    for code in ["ABC", "BOOK"] {
        fixture.change_in_erp(code, "is_counted", true);
    }
    assert_eq!(fixture.round().await, None);
    assert_eq!((fixture.quantity(1), fixture.issues()), (0, vec![]));
}

#[db_test]
async fn without_the_right_the_command_says_which_group_it_needs(world: World) {
    let fixture = Fixture::without_products(&world);
    fixture
        .erp
        .with(|erp| erp.odoo.forbidden = Some("product.product"));

    let error = fixture.create_products(&["--yes"]).unwrap_err();

    assert!(error.contains("product.group_product_manager"), "{error}");
    assert_eq!(fixture.erp.requests(IMPORT), 0);
}

#[db_test(either)]
async fn the_desk_creates_one_product_and_resends_its_orders(world: World) {
    world
        .restart(&[FAST[0], KEY, relay::SECRET, woocommerce::SECRET])
        .await;
    let fixture = Fixture::without_products(&world);
    fixture.store.with(|store| store.add(2, "UNSOLD", 1));
    fixture.sell_unknown_product().await;
    let operator = Operator::new(&world).await;

    let link = "/desk/products/new?source=sku%3AABC&amp;channel=woocommerce%2Fsk";
    assert!(operator.page("/desk/issues").await.contains(link));
    let page = operator.page(&link.replace("&amp;", "&")).await;
    assert_snapshot!(html::text(&page, ".facts dd"), @"
    ABC
    ABC
    tracked goods
    10.00 EUR plus tax '19%'
    ");
    assert!(page.contains("Create and resend 1 order<"), "{page}");

    let form = [
        ("source", "sku:ABC"),
        ("channel", CHANNEL),
        ("action", "resend"),
    ];
    let viewer = Operator::with(&world, &["orders:read", "operations:read"]).await;
    viewer.post("/desk/products", &form).await.expect(403);
    assert_eq!(fixture.count_in_erp("ABC"), 0);

    fixture.erp.script(IMPORT, &[Action::ExecuteThenCut]);
    operator.post("/desk/products", &form).await.expect(303);
    assert_eq!(fixture.rejected_orders(), 1);

    operator.post("/desk/products", &form).await.expect(303);
    assert_eq!(fixture.sales_orders().await, 1);
    assert_eq!(
        ["ABC", "UNSOLD", "SHIPPING"].map(|code| fixture.count_in_erp(code)),
        [1, 0, 0]
    );
}
