//! The pure functions of a round, as tables.

use connector::price_sync::ShopPrice;
use connector::stock::{Figure, Product, ProductId, ShopStock, SkuOrigin};
use rust_decimal::Decimal;

use crate::plan::{StockFacts, Unknown, delta, plan};

fn product(id: i64, sku: &str, stock: ShopStock) -> Product {
    Product {
        id: ProductId { parent: None, id },
        sku: (!sku.is_empty()).then(|| sku.to_owned()),
        stock,
        price: ShopPrice::Derived,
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

#[test]
fn the_target_is_what_is_available_and_known_to_be_unsold() {
    for (in_shop, available, buffer, in_doubt, is_caught_up, expected) in [
        (7, "7", 0, 0, true, 7),
        (3, "7", 0, 0, true, 7),
        (9, "7.9", 0, 0, true, 7),
        (3, "7", 2, 0, true, 5),
        (3, "1", 2, 0, true, 0),
        (3, "-4", 0, 0, true, 0),
        // Backorders are sales, too.
        (-3, "-3", 0, 0, true, -3),
        (-3, "-1", 0, 0, true, -1),
        (-3, "-5", 0, 0, true, -3),
        // Uncertain orders limit an increase, and cause no decrease.
        (3, "7", 0, 1, true, 6),
        (3, "7", 0, 9, true, 3),
        (9, "7", 0, 9, true, 7),
        (3, "7", 0, 0, false, 3),
        (9, "7", 0, 0, false, 7),
    ] {
        let facts = StockFacts {
            products: vec![product(1, "A", ShopStock::Quantity(Decimal::from(in_shop)))],
            unreadable: Vec::new(),
            available: [(
                "A".to_owned(),
                Figure::Quantity(available.parse().expect("a decimal")),
            )]
            .into(),
            in_doubt: [("A".to_owned(), Decimal::from(in_doubt))].into(),
            buffer,
            is_caught_up,
        };
        let targets: Vec<Decimal> = plan(&facts)
            .changes
            .iter()
            .map(|change| change.to)
            .collect();
        assert_eq!(
            targets,
            Vec::from_iter((expected != in_shop).then_some(Decimal::from(expected))),
            "{facts:?}"
        );
    }
}

#[test]
fn a_delta_keeps_sales_and_restocks_nothing_twice() {
    for (first, current, target, expected) in [
        (5, 5, 8, 3),
        (5, 4, 8, 3),
        (5, 8, 8, 0),
        (5, 4, 2, -3),
        (5, 1, 0, -1),
    ] {
        assert_eq!(
            delta(first.into(), current.into(), target.into()),
            expected,
            "{first} {current} {target}"
        );
    }
}

#[test]
fn a_product_without_one_figure_is_not_written() {
    let (one, five) = (
        ShopStock::Quantity(Decimal::ONE),
        Figure::Quantity(5.into()),
    );
    let skus = ["", "SHOP", "SERVICE", "TWICE", "COPY", "COPY"];
    let mut products: Vec<Product> = (1..)
        .zip(skus)
        .map(|(id, sku)| product(id, sku, one))
        .collect();
    products.extend([
        product(7, "PARENT", ShopStock::Shared),
        product(8, "FREE", ShopStock::Unmanaged),
    ]);
    let known = ["COPY", "PARENT", "FREE", "ERP"].map(|sku| (sku, five));
    let figures = [("SERVICE", Figure::Untracked), ("TWICE", Figure::Ambiguous)]
        .into_iter()
        .chain(known);
    let available = figures
        .map(|(sku, figure)| (sku.to_owned(), figure))
        .collect();
    let plan = plan(&StockFacts {
        products,
        available,
        is_caught_up: true,
        ..StockFacts::default()
    });
    assert_eq!(plan.changes, []);
    let expected = [
        ("#1", Unknown::NoSku),
        ("SHOP", Unknown::OnlyInShop),
        ("SERVICE", Unknown::Untracked),
        ("TWICE", Unknown::AmbiguousInErp),
        ("COPY", Unknown::AmbiguousInShop),
        ("COPY", Unknown::AmbiguousInShop),
        ("PARENT", Unknown::Shared),
    ];
    assert_eq!(
        plan.unknown,
        expected.map(|(sku, reason)| (sku.to_owned(), reason))
    );
    assert_eq!([plan.unmanaged, plan.only_in_erp], [["FREE"], ["ERP"]]);
}
