//! How lines are matched, quantities are converted, and shipments are named.

use std::collections::BTreeMap;

use model::order::Order;
use model::shipment::{MAX_SHIPMENT_NAME, MAX_TRACKING_TEXT, MAX_TRACKING_URL};

use super::notation::{decimal, id, sale};
use super::*;
use crate::ledger::tests::parse;

fn order(items: &str) -> Order {
    parse(&format!(
        r#"{{"customerId":"c","currency":"EUR","items":[{items}]}}"#
    ))
}

/// For each line of the order, the place of its match among lines with these codes and no ids.
fn matches(order: &Order, product_codes: &[Option<String>], codes: &[&str]) -> Vec<String> {
    let lines = codes.iter().enumerate().map(|(place, code)| SaleLine {
        id: id(&place.to_string()),
        sku: Some((*code).to_owned()),
        ..SaleLine::default()
    });
    let sale = Sale {
        lines: Some(lines.collect()),
        ..Sale::default()
    };

    sale.match_lines(order, product_codes)
        .iter()
        .map(|line| line.sold.map_or("none", |sold| &sold.id.0).to_owned())
        .collect()
}

#[test]
fn a_mapped_sku_matches_its_target_or_itself() {
    let order = order(r#"{"sku":"OLD","qty":1}"#);
    let mapped = [Some("NEW".to_owned())];

    assert_eq!(matches(&order, &mapped, &["OLD", "NEW"]), ["1"]);
    assert_eq!(matches(&order, &mapped, &["OLD"]), ["0"]);
    assert_eq!(matches(&order, &mapped, &["OTHER"]), ["none"]);
}

#[test]
fn lines_without_ids_match_by_code_and_occurrence() {
    let order = order(r#"{"sku":"A","qty":1},{"sku":"A","qty":2},{"sku":"A","qty":3}"#);
    assert_eq!(matches(&order, &[], &["B", "A", "A"]), ["1", "2", "none"]);
}

#[test]
fn a_line_without_a_sku_matches_by_its_id() {
    let mut order = order(r#"{"lineId":"mug","sku":"X","qty":1},{"lineId":"b","sku":"Y","qty":1}"#);
    order.items[0].sku = None;
    order.items[1].sku = None;

    let sale = sale("");
    let matched = sale.match_lines(&order, &[]);
    assert_eq!(matched.len(), 1);
    assert_eq!(matched[0].sold.unwrap().id, id("mug"));
}

#[test]
fn quantities_are_converted_to_the_unit_of_the_order() {
    // The ERP has sold 2 kg, and has shipped 0.5 kg.
    let sold = SaleLine {
        qty: 2.into(),
        unit_sizes: BTreeMap::from([("GRM".to_owned(), 1_000.into())]),
        shipped: vec![ShippedPart {
            shipment: id("s"),
            qty: decimal("0.5"),
        }],
        ..SaleLine::default()
    };

    for (unit, expected) in [("GRM", "500"), ("C62", "0.5"), ("BX", "3")] {
        let order = order(&format!(r#"{{"sku":"TEA","qty":12,"unit":"{unit}"}}"#));
        let shipped = sold.shipped_in(&id("s"), &order.items[0]);
        assert_eq!(shipped, decimal(expected), "{unit}");
    }
}

#[test]
fn the_customer_has_goods_until_all_are_back() {
    for (facts, expected) in [
        ("", false),
        ("shipment 5", true),
        ("shipment 5, returned 4", true),
        ("shipment 5, returned 5", false),
        ("kits 0, shipment 5", true),
        ("kits 0, shipment 5, returned 5", false),
    ] {
        assert_eq!(sale(facts).customer_has_goods(), expected, "{facts}");
    }
}

fn shipment(number: &str) -> SaleShipment {
    SaleShipment {
        id: id("17"),
        number: number.to_owned(),
        ..SaleShipment::default()
    }
}

#[test]
fn a_shipment_without_a_usable_number_is_named_by_its_id() {
    let longest = "ü".repeat(MAX_SHIPMENT_NAME);
    let too_long = format!("{longest}ü");

    for (number, expected) in [("", "17"), (&longest, &longest), (&too_long, "17")] {
        assert_eq!(shipment(number).shipments()[0].0, expected);
    }
}

#[test]
fn tracking_numbers_that_do_not_fit_become_a_further_shipment() {
    let split = SaleShipment {
        tracking_numbers: vec!["1".repeat(100); 3],
        ..shipment("OUT")
    };

    let parts = split.shipments();
    let lengths = parts.iter().map(|(name, tracking)| {
        let numbers = tracking.tracking_number.as_ref().unwrap();
        (name.as_str(), numbers.len())
    });
    assert_eq!(
        lengths.collect::<Vec<_>>(),
        [("OUT", 202), ("OUT (2)", 100)]
    );
}

#[test]
fn an_overlong_carrier_is_cut_and_an_overlong_url_dropped() {
    let long = format!("https://carrier.example/{}", "1".repeat(MAX_TRACKING_URL));
    let overlong = SaleShipment {
        carrier: Some(long.clone()),
        tracking_url: Some(long),
        ..shipment("OUT")
    };

    let (_, tracking) = overlong.shipments().remove(0);
    assert_eq!(tracking.carrier.unwrap().len(), MAX_TRACKING_TEXT);
    assert_eq!(tracking.tracking_url, None);
}
