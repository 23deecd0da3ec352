//! The planner of the price sync, as tables.

use connector::price_sync::{ErpPrice, PriceBasis, PriceSettings, PriceTax, SalesPrice, ShopPrice};
use connector::stock::{Catalogue, Product, ProductId, ShopStock, SkuOrigin};
use model::money::Currency;
use rust_decimal::Decimal;

use crate::prices::plan::{Doubt, PriceFacts, Skipped, plan};

fn currency(code: &str) -> Currency {
    Currency::from_code(code).expect("it is a currency")
}

/// An empty text is no price.
fn product(id: i64, sku: &str, regular: &str, sale: &str) -> Product {
    Product {
        id: ProductId { parent: None, id },
        sku: (!sku.is_empty()).then(|| sku.to_owned()),
        stock: ShopStock::Unmanaged,
        price: ShopPrice::Own {
            regular: regular.parse().ok(),
            sale: sale.parse().ok(),
        },
        title: None,
        language: None,
        sku_origin: SkuOrigin::Own,
        is_virtual: false,
        has_variations: false,
        has_open_choice: false,
        tax_class: None,
        is_unmapped: false,
    }
}

/// A price in euros, to which the ERP adds 19 %.
fn net(amount: &str) -> SalesPrice {
    SalesPrice {
        amount: amount.parse().expect("a decimal"),
        currency: currency("EUR"),
        tax: Some(PriceTax {
            rate: Some(Decimal::from(19)),
            is_included: false,
        }),
        is_default: false,
    }
}

/// A price in euros that includes 19 %.
fn gross(amount: &str) -> SalesPrice {
    let tax = Some(PriceTax {
        rate: Some(Decimal::from(19)),
        is_included: true,
    });
    SalesPrice { tax, ..net(amount) }
}

/// A shop with net prices in euros and a limit of 20 %.
fn facts(products: Vec<Product>, prices: Vec<(String, ErpPrice)>) -> PriceFacts {
    PriceFacts {
        catalogue: Catalogue {
            products,
            unreadable: Vec::new(),
        },
        settings: PriceSettings {
            currency: currency("EUR"),
            basis: PriceBasis::Net,
        },
        prices: prices.into_iter().collect(),
        tax_rates: connector::price_sync::TaxRates::new(),
        limit: 20,
    }
}

/// What happens to one product: its new price, with the reason if that waits, or why it stays.
fn outcome(regular: &str, sale: &str, in_erp: SalesPrice, basis: PriceBasis) -> String {
    let mut facts = facts(
        vec![product(1, "A", regular, sale)],
        vec![("A".to_owned(), ErpPrice::Known(in_erp))],
    );
    facts.settings.basis = basis;
    let plan = plan(&facts);

    match (&plan.changes[..], &plan.waiting[..], &plan.skipped[..]) {
        ([], [], []) => "unchanged".to_owned(),
        ([change], [], []) => change.to.to_string(),
        ([], [(change, doubt)], []) => format!("{} {doubt:?}", change.to),
        ([], [], [(_, reason)]) => format!("{reason:?}"),
        _ => panic!("one product has one outcome: {plan:?}"),
    }
}

#[test]
fn a_price_is_converted_only_if_one_side_includes_the_tax() {
    use PriceBasis::{Gross, Net, Untaxed};

    let with_deposit = SalesPrice {
        tax: None,
        ..net("10.5")
    };
    let with_rate = |rate| SalesPrice {
        tax: Some(PriceTax {
            rate,
            is_included: false,
        }),
        ..net("10.5")
    };
    let in_dollars = SalesPrice {
        currency: currency("USD"),
        ..net("10.5")
    };

    for (in_erp, basis, expected) in [
        (net("10.5"), Net, "10.50"),
        (net("10.125"), Net, "10.125"),
        (gross("10.5"), Gross, "10.50"),
        (net("10"), Gross, "11.90"),
        // 11.305 is rounded up, as a till does.
        (net("9.5"), Gross, "11.31"),
        (net("8.40"), Gross, "unchanged"),
        (gross("9.99"), Net, "8.395"),
        (gross("11.90"), Net, "unchanged"),
        (net("10.5"), Untaxed, "10.50"),
        (gross("10.5"), Untaxed, "10.50"),
        (with_deposit, Net, "UnclearTax"),
        (with_deposit, Untaxed, "10.50"),
        (with_rate(None), Gross, "NoTax"),
        (with_rate(None), Net, "10.50"),
        (with_rate(None), Untaxed, "10.50"),
        (with_rate(Some(Decimal::ZERO)), Gross, "10.50"),
        (in_dollars, Net, "OtherCurrency"),
        (in_dollars, Untaxed, "OtherCurrency"),
        (net("0.004"), Gross, "NotMaintained"),
    ] {
        assert_eq!(
            outcome("10", "", in_erp, basis),
            expected,
            "{in_erp:?} {basis:?}"
        );
    }
}

#[test]
fn a_change_is_written_or_waits_or_is_never_made() {
    let default = SalesPrice {
        is_default: true,
        ..net("1")
    };

    for (regular, sale, in_erp, expected) in [
        ("10.00", "", net("10"), "unchanged"),
        ("10", "", net("12"), "12.00"),
        ("10", "", net("8"), "8.00"),
        ("10", "", net("12.01"), "12.01 Large"),
        ("10", "", net("7.99"), "7.99 Large"),
        ("0", "", net("5"), "5.00 Large"),
        ("", "", net("5"), "5.00 FirstPrice"),
        ("10", "", net("0"), "NotMaintained"),
        ("", "", net("0"), "NotMaintained"),
        ("10", "", net("-10"), "NotMaintained"),
        ("1.10", "", default, "NotMaintained"),
        ("1.00", "", default, "unchanged"),
        ("10", "9", net("9.01"), "9.01"),
        ("10", "9", net("9"), "SaleWouldEnd"),
        ("10", "9", net("2"), "SaleWouldEnd"),
    ] {
        let actual = outcome(regular, sale, in_erp, PriceBasis::Net);
        assert_eq!(actual, expected, "{regular} {sale} {in_erp:?}");
    }
}

#[test]
fn small_changes_wait_if_they_concern_most_of_a_catalogue() {
    for (changed, unchanged, do_wait) in [(9, 0, false), (10, 10, false), (10, 9, true)] {
        let mut products = Vec::new();
        let mut prices = Vec::new();
        for id in 0..changed + unchanged {
            let amount = if id < changed { "11" } else { "10" };
            products.push(product(id, &format!("S{id}"), "10", ""));
            prices.push((format!("S{id}"), ErpPrice::Known(net(amount))));
        }

        let plan = plan(&facts(products, prices));
        let doubts: Vec<Doubt> = plan.waiting.iter().map(|(_, doubt)| *doubt).collect();
        let expected = if do_wait { 10 } else { 0 };
        assert_eq!(
            doubts,
            vec![Doubt::OneOfMany; expected],
            "{changed} {unchanged}"
        );
        assert_eq!(plan.changes.is_empty(), do_wait);
    }
}

#[test]
fn a_product_without_one_price_in_the_erp_keeps_its_own() {
    let skus = [
        "", "SHOP", "TWICE", "BROKEN", "SIZES", "SIZES", "ANY", "TEXT", "PARENT", "TEA", "TEA",
    ];
    let mut products: Vec<Product> = (0..)
        .zip(skus)
        .map(|(id, sku)| product(id, sku, "10", ""))
        .collect();
    products[6].is_unmapped = true;
    products[7].price = ShopPrice::Unreadable;
    products[8].price = ShopPrice::Derived;
    products[9].language = Some("en".to_owned());
    products[10].language = Some("de".to_owned());

    let known =
        ["SIZES", "ANY", "TEXT", "PARENT", "TEA"].map(|sku| (sku, ErpPrice::Known(net("11"))));
    let prices = [
        ("TWICE", ErpPrice::Ambiguous),
        ("BROKEN", ErpPrice::Unreadable),
    ]
    .into_iter()
    .chain(known)
    .map(|(sku, price)| (sku.to_owned(), price));
    let plan = plan(&facts(products, prices.collect()));

    // Each translation has a price of its own.
    let changed: Vec<i64> = plan.changes.iter().map(|change| change.id.id).collect();
    assert_eq!(changed, [9, 10]);

    let expected = [
        ("#0", Skipped::NoSku),
        ("SHOP", Skipped::OnlyInShop),
        ("TWICE", Skipped::AmbiguousInErp),
        ("BROKEN", Skipped::UnreadableInErp),
        ("SIZES", Skipped::AmbiguousInShop),
        ("SIZES", Skipped::AmbiguousInShop),
        ("ANY", Skipped::Unmapped),
        ("TEXT", Skipped::UnreadableInShop),
    ];
    assert_eq!(
        plan.skipped,
        expected.map(|(sku, reason)| (sku.to_owned(), reason))
    );
}
