//! Which reports are valid, and which sections their sales have.

use model::json;
use rust_decimal::Decimal;

use super::SaleReport;
use crate::sale::{Sale, ShippedPart};

/// The sale of a confirmed report with these further fields, or the pointers of its violations.
fn read(fields: &str) -> Result<Sale, String> {
    let separator = if fields.is_empty() { "" } else { "," };
    let text = format!(r#"{{"status":"confirmed"{separator}{fields}}}"#);
    let sent = json::parse(text.as_bytes()).unwrap();

    let sale = SaleReport::from_json(&sent).and_then(|report| report.to_sale("web/1", None));
    sale.map_err(|violations| {
        let pointers: Vec<String> = violations.into_iter().map(|one| one.pointer).collect();
        pointers.join(" ")
    })
}

/// The names of the sections that a sale has.
fn sections(sale: &Sale) -> String {
    let all = [
        ("dispatch", sale.dispatch.is_some()),
        ("lines", sale.lines.is_some()),
        ("shipments", sale.shipments.is_some()),
        ("books", sale.books.is_some()),
        ("money", sale.money.is_some()),
    ];

    let present = all.into_iter().filter(|(_, is_present)| *is_present);
    present.map(|(name, _)| name).collect::<Vec<_>>().join(" ")
}

#[test]
fn a_report_rules_goods_out_once_all_that_has_shipped_is_returned() {
    for (events, returned, expected) in [
        ("ship 2, return 2", 2, true),
        ("ship 2, return 1", 1, false),
        // A client has posted a further mug.
        ("ship 3, return 2", 2, false),
    ] {
        let sale = read(&format!(
            r#""shipments":[{{"externalShipmentId":"s"}}],
            "lines":[{{"lineId":"mug","shipped":2,"returned":{returned}}}]"#
        ));
        let ledger = crate::sale::notation::play(events).unwrap();
        assert_eq!(sale.unwrap().rules_out_goods(&ledger), expected, "{events}");
    }
}

#[test]
fn a_missing_section_is_unknown_and_an_empty_one_is_not() {
    for (fields, expected) in [
        ("", ""),
        (r#""lines":null,"shipments":null,"payments":null"#, ""),
        (r#""held":false"#, "dispatch"),
        (r#""lines":[]"#, "lines"),
        (r#""shipments":[]"#, "shipments"),
        (r#""documents":[]"#, ""),
        (r#""toInvoice":"10""#, ""),
        (r#""documents":[],"toInvoice":"10""#, "books"),
        (r#""refunds":[],"reversals":[]"#, ""),
        (r#""payments":[]"#, "money"),
    ] {
        assert_eq!(sections(&read(fields).unwrap()), expected, "{fields}");
    }
}

#[test]
fn a_document_without_tax_differs_from_one_that_does_not_state_its_tax() {
    let sale = read(
        r#""toInvoice":0,"documents":[
            {"kind":"invoice","posted":true,"total":10,"taxes":[]},
            {"kind":"invoice","posted":true,"total":10}]"#,
    );

    let documents = sale.unwrap().books.unwrap().documents;
    assert!(documents[0].taxes.is_some());
    assert!(documents[1].taxes.is_none());
}

#[test]
fn an_invalid_report_names_its_field() {
    const MUG: &str = r#""lines":[{"lineId":"1","shipped":"1"}]"#;
    let with_mug = |shipments: &str| format!(r#"{MUG},"shipments":[{shipments}]"#);

    #[rustfmt::skip]
    let cases = [
        (r#""shipment":[]"#.to_owned(), "/shipment"),
        (r#""finished":"yes""#.to_owned(), "/finished"),
        (r#""lines":[{"lineId":"1","shiped":"1"}]"#.to_owned(), "/lines/0/shipped /lines/0/shiped"),
        (r#""lines":[{"lineId":"1","shipped":"1","returned":"2"}]"#.to_owned(), "/lines/0/returned"),
        (r#""lines":[{"lineId":"1","shipped":0},{"lineId":"1","shipped":0}]"#.to_owned(), "/lines/1/lineId"),
        (r#""payments":[{"amount":"1,5"}]"#.to_owned(), "/payments/0/amount"),
        (r#""refunds":[{"amount":"-5"}]"#.to_owned(), "/refunds/0/amount"),
        (r#""documents":[{"kind":"credit_note","posted":true,"total":-5}]"#.to_owned(), "/documents/0/total"),
        (with_mug(r#"{"externalShipmentId":"a"},{"externalShipmentId":"a"}"#), "/shipments/1/externalShipmentId"),
        (with_mug(r#"{"externalShipmentId":"a","trackingUrl":"javascript:x"}"#), "/shipments/0/trackingUrl"),
        (with_mug(r#"{"externalShipmentId":"a","items":[{"lineId":"2","qty":1}]}"#), "/shipments/0/items/0"),
        (with_mug(r#"{"externalShipmentId":"a","items":[{"lineId":"1","qty":2}]}"#), "/shipments/0/items/0/qty"),
    ];

    for (fields, pointers) in cases {
        assert_eq!(read(&fields).unwrap_err(), pointers, "{fields}");
    }
}

#[test]
fn what_no_item_lists_is_in_the_newest_shipment_without_items() {
    const LINES: &str = r#""lines":[{"sku":"MUG","shipped":"1"},{"sku":"MUG","shipped":"4"}]"#;
    const FIRST: &str = r#"{"externalShipmentId":"a","items":[{"sku":"MUG","qty":"3"}]}"#;
    let parts_of_second_line = |shipments: &str| {
        let sale = read(&format!(r#"{LINES},"shipments":[{shipments}]"#)).unwrap();
        let parts = sale.lines.unwrap().remove(1).shipped.into_iter();
        parts
            .map(|part| (part.shipment.0, part.qty))
            .collect::<Vec<_>>()
    };

    // The first line takes one of the three mugs in the first shipment.
    assert_eq!(
        parts_of_second_line(&format!(r#"{FIRST},{{"externalShipmentId":"b"}}"#)),
        [
            ("a".to_owned(), Decimal::TWO),
            ("b".to_owned(), Decimal::TWO)
        ]
    );
    assert_eq!(
        parts_of_second_line(FIRST)[1],
        (ShippedPart::UNLISTED.0, Decimal::TWO)
    );
}
