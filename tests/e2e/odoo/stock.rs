//! The stock figures of a real Odoo.

use connector::Failure;
use connector::stock::{Claim, Figure, Figures, Stock};
use order_service::connections::connection::Connection;
use serde_json::{Value, json};
use support::db_test;
use support::world::World;

use super::server::Odoo;
use super::tenant::{Tenant, connection, secrets};

async fn figures(tenant: &Tenant<'_>, warehouses: &[i64]) -> Result<Figures, Failure> {
    Ok(stock(tenant, warehouses).await?.figures())
}

async fn stock(tenant: &Tenant<'_>, warehouses: &[i64]) -> Result<Stock, Failure> {
    let connection = connection(&tenant.odoo, tenant.odoo.address());
    let mut options: Value = serde_json::from_str(&connection.options).expect("JSON");
    options["warehouses"] = json!(warehouses);
    let connection = Connection {
        options: options.to_string(),
        ..connection
    };
    let gateway = support::connectors::gateways(
        secrets(&tenant.odoo),
        std::time::Duration::from_mins(4),
        true,
    )
    .open(&connection)?;
    Ok(gateway.stock(&|_| ()).await?.expect("Odoo can be read"))
}

#[db_test(postgres)]
async fn the_figure_is_on_hand_less_sales_and_our_quotations(world: World) {
    let tenant = Tenant::of(&world);
    let odoo = &tenant.odoo;
    let mugs = async |warehouses: &[i64]| {
        figures(&tenant, warehouses).await.expect("Odoo responds")["MUG-01"]
    };
    let pieces = |count: i32| Figure::Quantity(count.into());
    assert_eq!(mugs(&[]).await, Figure::Untracked);

    let mug = odoo.id("product_product WHERE default_code = 'MUG-01'");
    odoo.staff(
        "product.product/write",
        &json!({"ids": [mug], "vals": {"is_storable": true}}),
    );
    odoo.staff(
        "stock.warehouse/create",
        &json!({"vals_list": [{"name": "Second", "code": "W2"}]}),
    );
    let [first, second] =
        ["WH", "W2"].map(|code| odoo.id(&format!("stock_warehouse WHERE code = '{code}'")));
    let shelf = |warehouse: i64| {
        odoo.id(&format!("stock_location WHERE id IN (SELECT lot_stock_id FROM stock_warehouse WHERE id = {warehouse})"))
    };
    for (warehouse, quantity) in [(first, 10), (second, 100)] {
        let quant = json!({"product_id": mug, "location_id": shelf(warehouse), "inventory_quantity_auto_apply": quantity});
        odoo.staff(
            "stock.quant/create",
            &json!({"vals_list": [quant], "context": {"inventory_mode": true}}),
        );
    }
    assert_eq!(
        [mugs(&[]).await, mugs(&[first]).await, mugs(&[second]).await],
        [110, 10, 100].map(pieces)
    );
    assert!(matches!(
        figures(&tenant, &[999]).await,
        Err(Failure::Misconfigured(_))
    ));

    // Neither an unreserved sale nor an expected receipt may raise the figure.
    let manual = json!({"ids": odoo.staff("stock.picking.type/search", &json!({"domain": []})), "vals": {"reservation_method": "manual"}});
    odoo.staff("stock.picking.type/write", &manual);
    tenant.buy("1").await;
    tenant.deliver().await;
    let supplier = odoo.id("stock_location WHERE usage = 'supplier'");
    let receipt = json!({"product_id": mug, "product_uom_qty": 50, "location_id": supplier, "location_dest_id": shelf(first), "state": "confirmed"});
    odoo.staff("stock.move/create", &json!({"vals_list": [receipt]}));
    assert_eq!(mugs(&[first]).await, pieces(8));
    tenant.ship("1", 1, "JD1");
    assert_eq!(mugs(&[first]).await, pieces(8));

    // Our quotation claims its goods, and the staff's copy of it does not.
    let line = json!({"sku": "MUG-01", "qty": 3, "unitPrice": "10", "taxes": [{"rate": 19}]});
    tenant
        .order(
            "2",
            json!({"items": [line], "payment": {"method": "bacs", "holdUntilPaid": true}}),
        )
        .await;
    tenant.deliver().await;
    let quotation = odoo.id("sale_order WHERE origin = 'web/2' AND state = 'draft'");
    odoo.staff(
        "sale.order/copy",
        &json!({"ids": [quotation], "default": {"origin": "web/2"}}),
    );
    assert_eq!(mugs(&[first]).await, pieces(5));
    odoo.staff("sale.order/action_confirm", &json!({"ids": [quotation]}));
    assert_eq!(mugs(&[first]).await, pieces(5));

    odoo.staff(
        "product.product/create",
        &json!({"vals_list": [{"name": "Copy", "default_code": "MUG-01"}]}),
    );
    assert_eq!(mugs(&[]).await, Figure::Ambiguous);
}

#[db_test(postgres)]
async fn a_quotation_for_a_kit_claims_its_components(world: World) {
    let tenant = Tenant::of(&world);
    let [gram, kilo] =
        ["gram", "kgm"].map(|name| tenant.odoo.installed(&format!("uom.product_uom_{name}")));
    let tea = json!({"name": "Tea", "default_code": "TEA", "is_storable": true, "uom_id": kilo});
    let tea = tenant.create("product.product", &tea);

    let create_kit = |code: &str, part: Value| {
        let kit = tenant.create_product(code, "order");
        let bill = json!({
            "product_tmpl_id": tenant.odoo.id("product_template"), "type": "phantom",
            "bom_line_ids": [[0, 0, part]],
        });
        tenant.create("mrp.bom", &bill);
        kit
    };
    let tin = create_kit(
        "TIN",
        json!({"product_id": tea, "product_qty": 250, unit_of_component(): gram}),
    );
    create_kit("BOX", json!({"product_id": tin, "product_qty": 2}));

    let line = json!({"sku": "BOX", "qty": 4, "unitPrice": "10", "taxes": [{"rate": 19}]});
    let order = json!({"items": [line], "payment": {"method": "bacs", "holdUntilPaid": true}});
    tenant.order("1", order).await;
    tenant.deliver().await;

    let of_tea = async || figures(&tenant, &[]).await.expect("Odoo responds")["TEA"];
    assert_eq!(of_tea().await, Figure::Quantity((-2).into()));
    tenant.press("sale.order", "action_confirm");
    assert_eq!(of_tea().await, Figure::Quantity((-2).into()));
}

#[db_test(postgres)]
async fn a_kit_has_what_quotations_and_pending_orders_leave_of_its_components(world: World) {
    let tenant = Tenant::of(&world);
    let odoo = &tenant.odoo;
    let [gram, kilo] =
        ["gram", "kgm"].map(|name| odoo.installed(&format!("uom.product_uom_{name}")));
    let shelf = odoo.id("stock_location WHERE id IN (SELECT lot_stock_id FROM stock_warehouse)");

    let stocked = |mut product: Value, quantity: u32| {
        product["is_storable"] = json!(true);
        let id = tenant.create("product.product", &product);
        let quant = json!({"product_id": id, "location_id": shelf, "inventory_quantity_auto_apply": quantity});
        let context = json!({"inventory_mode": true});
        odoo.staff(
            "stock.quant/create",
            &json!({"vals_list": [quant], "context": context}),
        );
        id
    };
    let tea = stocked(
        json!({"name": "Tea", "default_code": "TEA", "uom_id": kilo}),
        3,
    );
    let lid = stocked(json!({"name": "Lid"}), 10);

    let tin = json!({"name": "Tin", "default_code": "TIN", "is_storable": true});
    tenant.create("product.product", &tin);
    let bill = json!({
        "product_tmpl_id": odoo.id("product_template"), "type": "phantom",
        "bom_line_ids": [
            [0, 0, {"product_id": tea, "product_qty": 250, unit_of_component(): gram}],
            [0, 0, {"product_id": lid, "product_qty": 1}],
        ],
    });
    tenant.create("mrp.bom", &bill);

    let tins = async |claims: &[Claim]| {
        let mut stock = stock(&tenant, &[]).await.expect("Odoo responds");
        stock.subtract(claims);
        stock.figures()["TIN"]
    };
    let pieces = |count: i32| Figure::Quantity(count.into());
    assert_eq!(
        tins(&[]).await,
        pieces(10),
        "the lids have no code, and count"
    );

    let line = json!({"sku": "TEA", "qty": 1000, "unit": "GRM", "unitPrice": "0.01", "taxes": [{"rate": 19}]});
    let order = json!({"items": [line], "payment": {"method": "bacs", "holdUntilPaid": true}});
    tenant.order("1", order).await;
    tenant.deliver().await;
    assert_eq!(tins(&[]).await, pieces(8));
    tenant.press("sale.order", "action_confirm");
    assert_eq!(tins(&[]).await, pieces(8));

    let pending = Claim {
        code: "TEA".to_owned(),
        qty: 500.into(),
        unit: "GRM".to_owned(),
        part_of: Vec::new(),
    };
    let pending = [pending];
    assert_eq!(tins(&pending).await, pieces(6));

    odoo.staff(
        "uom.uom/write",
        &json!({"ids": [gram], "vals": {"active": false}}),
    );
    assert_eq!(tins(&pending).await, pieces(6), "grams are archived");
}

/// The field of a kit's component that has its unit.
fn unit_of_component() -> &'static str {
    if Odoo::version() >= 20 {
        "uom_id"
    } else {
        "product_uom_id"
    }
}
