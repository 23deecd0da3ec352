//! The products that the service creates in a real Odoo, and the options that name its records.

use std::time::Duration;

use connector::erp::products::{HomeTax, ProductKind, ProductRequest, ShopProduct};
use connector::price_sync::{ErpPrice, PriceBasis, PriceSettings};
use connector::stock::Figure;
use insta::assert_snapshot;
use model::money::Currency;
use order_service::connections::connection::Connection;
use serde_json::json;
use support::world::{TENANT, World};
use support::{db_test, process};

use super::installation::Chart;
use super::server::Odoo;
use super::tenant::{Tenant, connection, secrets};

impl Tenant<'_> {
    /// Before Odoo 19, the right to create products is that of an inventory administrator.
    fn allow_creating_products(&self) {
        let (field, group) = if Odoo::version() >= 19 {
            ("group_ids", "product.group_product_manager")
        } else {
            ("groups_id", "stock.group_stock_manager")
        };
        let added = json!({field: [[4, self.odoo.installed(group)]]});
        self.change("res.users", "login = 'service'", &added);
    }
}

/// Runs an `erp` subcommand, and returns what it prints.
fn erp(world: &World, tenant: &Tenant<'_>, arguments: &[&str]) -> String {
    let arguments = [&["erp"], arguments, &["--tenant", TENANT]].concat();
    let settings = [
        &tenant.process_settings()[..],
        &[("ORDERS_ERP_TIMEOUT", "4m"), ("ORDERS_LEASE", "10m")],
    ]
    .concat();
    let output = process::run(world.database().url(), &arguments, &settings);

    assert!(output.status.success(), "{output:?}");
    String::from_utf8(output.stdout).expect("it is text")
}

/// A product of a shop whose prices include tax.
fn product(code: &str, kind: ProductKind, price: &str, tax: HomeTax) -> ShopProduct {
    ShopProduct {
        code: code.to_owned(),
        name: format!("Product {code}"),
        kind,
        price: price.parse().ok(),
        settings: PriceSettings {
            currency: Currency::from_code("EUR").expect("it is known"),
            basis: PriceBasis::Gross,
        },
        tax,
    }
}

#[db_test(postgres)]
async fn products_are_created_once_with_their_tax_and_have_no_stock_until_counted(world: World) {
    let tenant = Tenant::with_odoo(&world, Odoo::start_with(Chart::German));
    let odoo = &tenant.odoo;
    assert!(erp(&world, &tenant, &["check"]).contains("product.group_product_manager"));
    tenant.allow_creating_products();

    let gateways = support::connectors::gateways(secrets(odoo), Duration::from_mins(4), true);
    let gateway = gateways
        .open(&connection(odoo, tenant.proxy.address()))
        .unwrap();
    let products = [
        product(
            "CUP 1/2",
            ProductKind::StockedGoods,
            "9.99",
            HomeTax::Rate(19.into()),
        ),
        product(
            "NOVEL",
            ProductKind::Goods,
            "21.40",
            HomeTax::Rate(7.into()),
        ),
        product("VOUCHER", ProductKind::Service, "25", HomeTax::NotTaxable),
        product("MUG-01", ProductKind::Goods, "99", HomeTax::Rate(7.into())),
    ];
    let request = ProductRequest {
        products: &products,
        includes_other_lines: false,
    };

    // The second import is that of a run which was planned before the first one had ended.
    let plan = gateway.plan_products(request).await.unwrap();
    tenant.proxy.lose_response_to("product.product/load");
    gateway.create_products(&plan.new).await.unwrap_err();
    tenant.change(
        "product.product",
        "default_code = 'NOVEL'",
        &json!({"list_price": 30}),
    );
    assert_eq!(gateway.create_products(&plan.new).await, Ok(vec![]));

    let plan = gateway.plan_products(request).await.unwrap();
    assert_eq!((plan.new.len(), plan.existing), (0, 4));
    assert_eq!(
        Vec::from_iter(plan.created_before),
        ["CUP 1/2", "NOVEL", "VOUCHER"]
    );

    let printed = erp(&world, &tenant, &["create-products", "--yes"]);
    assert!(
        printed.contains("added: --shipping-sku 7=SHIPPING-7"),
        "{printed}"
    );
    assert!(!printed.contains("warning: revenue"), "{printed}");

    let taxes = "(SELECT coalesce(string_agg(tax.name ->> 'en_US', '+'), 'untaxed') FROM account_tax tax \
                 JOIN product_taxes_rel link ON link.tax_id = tax.id WHERE link.prod_id = product_template.id)";
    let created = odoo.lines(
        &format!("default_code, type = 'service', round(list_price, 4), {taxes}"),
        "product_template WHERE company_id IS NOT NULL AND default_code IS NOT NULL",
    );
    assert_snapshot!(created.join("\n"), @"
    CUP 1/2 f 8.3950 19%
    NOVEL f 30.0000 7%
    VOUCHER t 25.0000 untaxed
    SHIPPING-7 t 0.0000 7%
    FEE t 0.0000 19%
    FEE-7 t 0.0000 7%
    DISCOUNT-7 t 0.0000 7%
    ");
    let ErpPrice::Known(price) = gateway.prices(&|_| ()).await.unwrap()["CUP 1/2"] else {
        panic!("the price is known");
    };
    assert_eq!(Some(price.amount), "8.395".parse().ok());

    // A count of nothing is a count too.
    let figure = async || gateway.stock(&|_| ()).await.unwrap().unwrap().figures()["CUP 1/2"];
    assert_eq!(figure().await, Figure::Uncounted);
    let count = json!({
        "product_id": odoo.id("product_product WHERE default_code = 'CUP 1/2'"),
        "location_id": odoo.installed("stock.stock_location_stock"),
        "inventory_quantity": 0,
    });
    let quants = odoo.staff(
        "stock.quant/create",
        &json!({"vals_list": [count], "context": {"inventory_mode": true}}),
    );
    odoo.staff(
        "stock.quant/action_apply_inventory",
        &json!({"ids": quants}),
    );
    assert_eq!(figure().await, Figure::Quantity(0.into()));

    let named = [
        "--journal",
        "stripe=Bank",
        "--tax",
        "EU:0=0% EU D",
        "--accept-revenue-account",
        "account:8200",
    ];
    erp(&world, &tenant, &[&["change"], &named[..]].concat());
    let shown = erp(&world, &tenant, &["show"]);
    for option in [
        "--journal stripe=BNK1",
        "--tax 'EU:0=0% EU D'",
        "account:8200",
    ] {
        assert!(shown.contains(option), "{shown}");
    }
    let by_id = format!(
        "connections WHERE options LIKE '%\"stripe\":{}%'",
        odoo.card_journal()
    );
    assert_eq!(world.count(&by_id), 1);
}

#[db_test(postgres)]
async fn a_french_product_gets_the_tax_for_goods_or_for_services(world: World) {
    let tenant = Tenant::with_odoo(&world, Odoo::start_with(Chart::French));
    tenant.allow_creating_products();

    // This choice for Réunion doesn't make zero-rated goods exports.
    erp(&world, &tenant, &["change", "--tax", "FR:0=0% EX G"]);
    let stored = world.rows("SELECT options FROM connections WHERE kind = 'odoo'");
    let connection = Connection {
        options: stored[0]["options"]
            .as_str()
            .expect("it is text")
            .to_owned(),
        ..connection(&tenant.odoo, tenant.odoo.address())
    };
    let gateways =
        support::connectors::gateways(secrets(&tenant.odoo), Duration::from_mins(4), true);

    let products = [
        product("KETTLE", ProductKind::Goods, "12", HomeTax::Rate(20.into())),
        product(
            "LESSON",
            ProductKind::Service,
            "12",
            HomeTax::Rate(20.into()),
        ),
        product("STAMP", ProductKind::Goods, "12", HomeTax::Rate(0.into())),
        product("ODD", ProductKind::Goods, "12", HomeTax::Rate(3.into())),
    ];
    let request = ProductRequest {
        products: &products,
        includes_other_lines: false,
    };
    let plan = gateways
        .open(&connection)
        .unwrap()
        .plan_products(request)
        .await
        .unwrap();

    let taxes = plan
        .new
        .iter()
        .map(|new| new.tax.as_ref().unwrap().name.as_str());
    assert_eq!(Vec::from_iter(taxes), ["20% G", "20% S", "0% EXEMPT G"]);
    assert_snapshot!(plan.skipped[0].1, @"the ERP has no domestic sales tax of 3 % for goods; activate or create one");
}
