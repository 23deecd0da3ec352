//! The service invoices ordinary orders, and none of them raises an issue. Odoo has the German chart.
//! It adds the tax and rounds it once, so its cents differ from the shop's.

use std::time::Duration;

use rust_decimal::Decimal;

use super::german::{TAX_7, TAX_EU, TAX_EXPORT};
use super::shop::Shop;
use support::database::Dialect;
use support::world::prove_within;

pub mod order;

use order::{Course, DAYS, Day, Order, Purchase, amount, create_kit};

const COURSES: [Course; 5] = [
    Course::ReturnAndRefund,
    Course::RefundBeforeShipping,
    Course::Goodwill,
    Course::TwoParcels,
    Course::OneParcel,
];

#[test]
fn sixty_ordinary_orders_end_without_an_issue() {
    use Purchase as P;

    prove_within(Duration::from_hours(1), Dialect::Postgres, async |world| {
        let mut shop = Shop::in_germany(&world);
        create_kit(&shop.tenant);
        shop.tenant
            .create_taxed_product("SHIPPING-7", "service", TAX_7);

        let warnings = shop.connect(&[
            "--shipping-sku=7=SHIPPING-7",
            &shop.tax_option("EU:0", TAX_EU),
            &shop.tax_option("EXPORT:0", TAX_EXPORT),
        ]);
        assert!(
            !warnings.contains("account for a different tax"),
            "{warnings}"
        );

        let mut orders = Vec::new();
        for purchase in [
            P::Card,
            P::Transfer,
            P::CashOnDelivery,
            P::Coupon,
            P::Kit,
            P::OnlyBooks,
            P::SplitShipping,
            P::Export,
            P::EuBusiness,
            P::Repeated,
            P::Repeated,
            P::Repeated,
        ] {
            orders.extend(COURSES.map(|course| Order::new(purchase, course)));
        }
        assert_eq!(orders.len(), 60);

        trade(&mut shop, &mut orders, |order| match order.purchase {
            P::Export => &["8120/0% EX"],
            P::EuBusiness => &["8125/0% EU D"],
            P::OnlyBooks => &["8300/7%"],
            _ => &["8300/7%", "8400/19%"],
        })
        .await;
    });
}

#[test]
fn ten_orders_of_a_seller_without_vat_end_without_an_issue() {
    use Purchase as P;

    prove_within(Duration::from_hours(1), Dialect::Postgres, async |world| {
        let mut shop = Shop::in_germany(&world);
        shop.connect(&["--seller-charges-no-tax"]);

        let purchases = [
            P::Card,
            P::Transfer,
            P::CashOnDelivery,
            P::Coupon,
            P::Export,
            P::EuBusiness,
        ];
        let pairs = purchases.iter().cycle().zip(COURSES.repeat(2));
        let mut orders: Vec<Order> = pairs
            .map(|(purchase, course)| Order::new(*purchase, course).without_tax())
            .collect();

        // Odoo's products still have their default taxes, and the accounts that follow from those.
        // Odoo replaces the accounts for a business in the EU.
        trade(&mut shop, &mut orders, |order| match order.purchase {
            P::EuBusiness => &["8125/untaxed"],
            _ => &["8300/untaxed", "8400/untaxed"],
        })
        .await;
    });
}

/// Lets all orders live side by side, and audits their books. `revenue` gives the accounts and taxes
/// that an order's documents may have.
async fn trade(
    shop: &mut Shop<'_>,
    orders: &mut [Order],
    revenue: fn(&Order) -> &'static [&'static str],
) {
    let mut faults = Vec::new();
    shop.is_in_batch = true;

    for day in DAYS {
        for order in &mut *orders {
            order.live(shop, day).await;
        }
        shop.settle().await;

        for order in &*orders {
            let fault = fault_in_check(shop, order, day);
            faults.extend(fault.map(|fault| format!("{day:?}, {}: {fault}", order.email)));
        }
    }

    for order in &*orders {
        shop.turn_to(&order.number);
        let found = faults_in_books(shop, order, revenue(order));
        faults.extend(
            found
                .iter()
                .map(|fault| format!("{}: {fault}", order.email)),
        );
    }

    let issues = shop.world.rows("SELECT code, params FROM issues");
    faults.extend(issues.iter().map(ToString::to_string));
    assert!(faults.is_empty(), "{}", faults.join("\n"));
}

/// An order has to agree with its sale after each day, unless a return still waits for its refund.
fn fault_in_check(shop: &Shop<'_>, order: &Order, day: Day) -> Option<String> {
    let number = &order.number;
    let rows = shop.world.rows(&format!(
        "SELECT concat_ws(' ', verdict, (SELECT string_agg(code, ' ') FROM issues \
         WHERE external_order_id = '{number}')) AS state, comparison FROM order_checks \
         WHERE order_id IN (SELECT order_id FROM orders WHERE external_order_id = '{number}')"
    ));

    let awaits_refund = (day, order.course) == (Day::Complaint, Course::ReturnAndRefund);
    let expected = if awaits_refund {
        "differs goods_returned"
    } else {
        "agrees"
    };

    let is_as_expected = rows.first().is_some_and(|row| row["state"] == expected);
    (!is_as_expected).then(|| format!("{rows:?}"))
}

/// Sets Odoo's tables against the shop's own figures of its current order.
fn faults_in_books(shop: &Shop<'_>, order: &Order, revenue: &[&str]) -> Vec<String> {
    let of_documents = |column| shop.tenant.odoo.lines(column, &shop.documents_table());
    let sum = |amounts: Vec<String>| -> Decimal {
        let parsed = amounts.iter().map(|text| text.parse::<Decimal>());
        parsed.map(|amount| amount.expect("an amount")).sum()
    };
    let mut faults = Vec::new();

    let states = of_documents("state");
    if states.iter().any(|state| state != "posted") {
        faults.push(format!("its documents are {states:?}"));
    }

    let kept = amount(&shop.order["total"]) - order.refunded;
    let booked = sum(of_documents("amount_total_signed"));
    if (booked - kept).abs() > Decimal::new(2, 2) {
        faults.push(format!("{booked} is booked of {kept}"));
    }

    let kept_tax = amount(&shop.order["total_tax"]) - order.refunded_tax;
    let booked_tax = sum(of_documents("amount_tax_signed"));
    if (booked_tax - kept_tax).abs() > Decimal::new(3, 2) {
        faults.push(format!("{booked_tax} of tax is booked of {kept_tax}"));
    }

    let places = shop.revenue().join("+");
    if places.split('+').any(|place| !revenue.contains(&place)) {
        faults.push(format!("its revenue is on {places}"));
    }

    // Other money is the accountant's to book.
    let expected_money = if order.is_paid_by_card() {
        kept
    } else {
        Decimal::ZERO
    };
    let money = sum(shop.payments());
    if money != expected_money {
        faults.push(format!("the card journal has {money} of {expected_money}"));
    }

    let unmatched = sum(of_documents("abs(amount_residual)"));
    if order.is_paid_by_card() && unmatched > Decimal::new(2, 2) {
        faults.push(format!("{unmatched} of its documents is not matched"));
    }

    faults
}
