//! What each combination of a report's sections leads to.

mod reused_numbers;

use connector::erp::mapping::Mappings;
use ledger::comparison::{Figure, RecordedPayment, replaced_skus};
use ledger::sale::report::SaleReport;
use ledger::{Ledger, LedgerEvent, StateEvent};
use model::body::Body;
use model::json;
use serde_json::{Value, json};

use crate::checks::plan::{Action, SaleFacts, plan};

fn body<T: Body>(value: &Value) -> T {
    let sent = json::parse(value.to_string().as_bytes()).expect("it is JSON");
    T::parse(&sent).expect("it is valid")
}

/// An exported order for 30, with 5 of tax, after these events. `line` describes its three mugs.
fn facts(line: &Value, events: &str) -> SaleFacts {
    let mut mugs = json!({"sku": "MUG", "qty": 3, "unitPrice": "10", "total": "30",
        "taxes": [{"rate": "20", "amount": "5"}]});
    for (name, value) in line.as_object().expect("an object") {
        mugs[name] = value.clone();
    }
    let order = json!({"customerId": "c", "currency": "EUR", "pricesIncludeTax": true,
        "items": [mugs], "totals": {"gross": "30", "tax": "5"}});

    let mut ledger = Ledger::new(body(&order));
    let mut payments = Vec::new();
    for event in ["export"].into_iter().chain(events.split_terminator(", ")) {
        let event = match event {
            "export" => LedgerEvent::State(StateEvent::Exported),
            "hold" => LedgerEvent::Held(true),
            "pay" => {
                payments.push(RecordedPayment {
                    name: "pi".to_owned(),
                    amount: 30.into(),
                });
                let payment =
                    json!({"orderId": "o", "amount": "30", "currency": "EUR", "method": "card"});
                LedgerEvent::Paid("p".to_owned(), body(&payment))
            }
            "refund 1" => {
                let refund = json!({"orderId": "o", "amount": "10", "currency": "EUR",
                    "externalRefundId": "re", "items": [{"lineId": "1", "qty": 1}]});
                LedgerEvent::Refunded("r".to_owned(), body(&refund))
            }
            "post 2" => LedgerEvent::Shipped(body(&json!({"orderId": "o",
                "externalShipmentId": "A", "trackingNumber": "JD1", "last": false,
                "items": [{"lineId": "1", "qty": 2}]}))),
            other => panic!("unknown event: {other}"),
        };
        ledger = ledger.apply(&event).expect("the event can happen");
    }

    SaleFacts {
        order_id: "o".into(),
        erp_reference: None,
        replaced_skus: Vec::new(),
        mappings: Mappings::default(),
        ledger,
        erased: false,
        is_current: true,
        payments,
        payouts: Vec::new(),
        attributed: Vec::new(),
        transfers: None,
        last: None,
    }
}

/// The plan for a report in words: its actions, its differences, and in brackets the figures that
/// it covers. The sale is `SO-1`, and its status is `confirmed` unless `report` has one.
fn outcome(facts: &SaleFacts, mut report: Value) -> String {
    if report["status"].is_null() {
        report["status"] = "confirmed".into();
    }
    let sent = json::parse(report.to_string().as_bytes()).expect("it is JSON");
    let number = Some("SO-1".to_owned());
    let sale = SaleReport::from_json(&sent).and_then(|report| report.to_sale("web/1", number));

    let mut words = Vec::new();
    for action in plan(&sale.expect("the report is valid"), facts) {
        match action {
            Action::Ship(shipment) => {
                let qty: Vec<String> = shipment.items.iter().map(|it| it.qty.to_string()).collect();
                let last = if shipment.last == Some(true) {
                    " last"
                } else {
                    ""
                };
                let id = shipment.external_shipment_id;
                words.push(format!("ship {id}({}){last}", qty.join(" ")));
            }
            Action::Track(id, tracking) => {
                let number = tracking.tracking_number.unwrap_or_default();
                words.push(format!("track {id} {number}"));
            }
            Action::Return(_) => words.push("return".to_owned()),
            Action::Fulfil => words.push("fulfil".to_owned()),
            Action::RecordPayment(amount, _) => words.push(format!("pay {amount}")),
            Action::Cancel => words.push("cancel".to_owned()),
            Action::Raise(issue) => words.push(issue.code.as_str().to_owned()),
            Action::Compare(comparison) => {
                let kinds = comparison
                    .differences
                    .iter()
                    .map(|one| one.kind.to_string());
                words.extend(kinds);

                let covered = Figure::ALL.iter().filter(|one| comparison.covers(**one));
                let covered: Vec<&str> = covered.map(|figure| figure.as_str()).collect();
                words.push(format!("[{}]", covered.join(" ")));
            }
        }
    }

    words.join(", ")
}

/// Checks rows of events, a report and its outcome, for an order whose line has an id.
fn check<const N: usize>(rows: [(&str, Value, &str); N]) {
    for (events, report, expected) in rows {
        let facts = facts(&json!({"lineId": "1"}), events);
        assert_eq!(
            outcome(&facts, report.clone()),
            expected,
            "{events}: {report}"
        );
    }
}

fn lines(shipped: u8, open: u8) -> Value {
    json!([{"lineId": "1", "shipped": shipped, "open": open}])
}

fn parcel(id: &str, qty: u8) -> Value {
    json!({"externalShipmentId": id, "items": [{"lineId": "1", "qty": qty}]})
}

#[test]
fn a_report_with_only_a_status_checks_no_figure() {
    check([
        ("", json!({}), "[]"),
        ("pay, post 2, refund 1, hold", json!({}), "[]"),
    ]);
}

#[test]
#[rustfmt::skip]
fn a_figure_that_is_reported_and_skipped_is_not_covered() {
    let without_open = |shipped: u8| json!([{"lineId": "1", "shipped": shipped}]);

    check([
        // The customer of an unpaid order may pay the ERP's invoice, so any amount can be right.
        ("", json!({"payments": []}), "[]"),
        ("refund 1", json!({"payments": [], "refunds": [{"reference": "re", "amount": 5}]}), "[]"),
        // Without `open`, only a finished sale shows what the customer gets.
        ("", json!({"lines": without_open(0)}), "[]"),
        ("", json!({"lines": without_open(3)}), "fulfil, [goods]"),
        ("", json!({"lines": without_open(2), "finished": true}), "fulfil, shortfall, [goods]"),
        ("", json!({"status": "quotation", "lines": lines(0, 0)}), "[]"),
        ("", json!({"status": "cancelled", "held": false, "lines": lines(0, 3), "shipments": []}), "cancel, []"),
    ]);
}

#[test]
#[rustfmt::skip]
fn nothing_of_another_sale_counts() {
    let returned = json!([{"lineId": "1", "shipped": 2, "returned": 1}]);
    let relabelled = json!([{"externalShipmentId": "A", "trackingNumber": "JD2"}]);

    for (events, report, if_it_is_ours) in [
        ("", json!({"status": "cancelled", "shipments": []}), "cancel"),
        ("", json!({"shipments": [parcel("A", 2)]}), "ship A(2)"),
        ("", json!({"lines": lines(3, 0)}), "fulfil"),
        ("post 2", json!({"shipments": relabelled}), "track A JD2"),
        ("post 2", json!({"lines": returned}), "return"),
        ("pay", json!({"payments": []}), "net_paid"),
    ] {
        let outcome_with = |stored: Option<&str>, is_current| {
            let erp_reference = stored.map(str::to_owned);
            let facts = SaleFacts { erp_reference, is_current, ..facts(&json!({"lineId": "1"}), events) };
            outcome(&facts, report.clone())
        };

        assert!(outcome_with(Some("SO-1"), true).starts_with(if_it_is_ours), "{report}");
        assert!(outcome_with(None, true).starts_with(if_it_is_ours), "{report}");
        assert_eq!(outcome_with(Some("SO-2"), true), "report_of_other_sale", "{report}");
        assert_eq!(outcome_with(Some("SO-2"), false), "", "{report}");
    }
}

#[test]
#[rustfmt::skip]
fn lines_and_shipments_together_show_every_difference_in_goods() {
    let returned = json!([{"lineId": "1", "shipped": 3, "returned": 1, "open": 0}]);

    check([
        ("", json!({"lines": lines(2, 1), "shipments": [parcel("A", 2)]}), "ship A(2), [goods]"),
        ("", json!({"lines": lines(3, 0), "shipments": [parcel("A", 2), parcel("B", 1)]}), "ship A(2), ship B(1) last, [goods]"),
        ("", json!({"lines": lines(3, 0), "shipments": [{"externalShipmentId": "A"}]}), "ship A(3) last, [goods]"),
        ("", json!({"lines": lines(2, 0), "shipments": [parcel("A", 2)]}), "ship A(2), shortfall, [goods]"),
        ("", json!({"lines": lines(0, 4), "shipments": []}), "excess, [goods]"),
        ("", json!({"lines": [], "shipments": []}), "shortfall, [goods]"),
        ("", json!({"lines": returned, "shipments": [parcel("A", 3)]}), "ship A(3) last, return, outstanding_return, [goods]"),
        ("pay, refund 1", json!({"lines": lines(2, 0), "shipments": [parcel("A", 2)]}), "ship A(2) last, [goods]"),
    ]);
}

#[test]
fn a_return_is_outstanding_unless_all_of_it_is_about_to_ship_again() {
    for (open, is_outstanding) in [(0, true), (1, true), (2, false)] {
        let lines = json!([{"lineId": "1", "shipped": 3, "returned": 2, "open": open}]);
        let report = json!({"lines": lines, "shipments": [parcel("A", 3)]});

        let outcome = outcome(&facts(&json!({"lineId": "1"}), "pay"), report);
        assert_eq!(
            outcome.contains("outstanding_return"),
            is_outstanding,
            "{outcome}"
        );
    }
}

#[test]
#[rustfmt::skip]
fn lines_without_shipments_are_compared_and_record_no_shipment() {
    check([
        ("", json!({"lines": lines(2, 1)}), "[goods]"),
        ("", json!({"lines": lines(0, 2)}), "shortfall, [goods]"),
        ("", json!({"lines": lines(3, 0)}), "fulfil, [goods]"),
        ("post 2", json!({"lines": lines(2, 1)}), "[goods]"),
        // The ERP is about to post its last shipment.
        ("post 2", json!({"lines": lines(3, 0)}), "[goods]"),
    ]);
}

#[test]
#[rustfmt::skip]
fn shipments_without_lines_are_recorded_and_not_compared() {
    let without_items = json!([{"externalShipmentId": "A"}]);

    check([
        ("", json!({"shipments": [parcel("A", 2)], "held": false}), "ship A(2), [hold]"),
        ("", json!({"shipments": [parcel("A", 3)]}), "ship A(3) last, []"),
        ("", json!({"shipments": [parcel("A", 2)], "finished": true}), "ship A(2) last, []"),
        ("", json!({"shipments": without_items}), "ship A(3) last, []"),
        ("", json!({"shipments": without_items, "finished": false}), "ship A(), []"),
        ("post 2", json!({"shipments": without_items}), "[]"),
        ("post 2", json!({"shipments": [parcel("B", 1)]}), "ship B(1), []"),
    ]);
}

#[test]
#[rustfmt::skip]
fn a_posted_shipment_counts_once_and_is_missed_only_by_the_lines() {
    let relabelled = json!({"externalShipmentId": "A", "trackingNumber": "JD2"});
    let with_carrier = json!({"externalShipmentId": "A", "carrier": "DHL"});

    check([
        ("post 2", json!({"lines": lines(2, 1), "shipments": [parcel("A", 2)]}), "[goods]"),
        ("post 2", json!({"lines": lines(2, 1), "shipments": [relabelled]}), "track A JD2, [goods]"),
        ("post 2", json!({"lines": lines(2, 1), "shipments": [with_carrier]}), "track A JD1, [goods]"),
        ("post 2", json!({"shipments": []}), "[]"),
        ("post 2", json!({"lines": lines(2, 1), "shipments": []}), "[goods]"),
        ("post 2", json!({"lines": lines(0, 3), "shipments": []}), "lost_shipment, [goods]"),
    ]);
}

#[test]
fn a_reported_sku_differs_only_if_an_edit_has_replaced_it_on_that_line() {
    // The line begins with MUG, and edits give it these SKUs.
    for (edits, reported, expected) in [
        ("", Some("10042"), "[goods]"),
        ("ABC", Some("ABC"), "[goods]"),
        ("ABC", Some("MUG"), "product, [goods]"),
        ("ABC XYZ", Some("MUG"), "product, [goods]"),
        ("ABC MUG", Some("MUG"), "[goods]"),
        ("ABC MUG", Some("ABC"), "product, [goods]"),
        // Nothing shows which of the two products the ERP means.
        ("ABC", Some("10042"), "[]"),
        ("ABC", None, "[]"),
    ] {
        let mut facts = facts(&json!({"lineId": "1"}), "");
        for sku in edits.split_whitespace() {
            let mut order = facts.ledger.order().clone();
            order.items[0].sku = Some(sku.to_owned());

            let replaced = replaced_skus(facts.ledger.order(), &order);
            facts.replaced_skus.extend(replaced);
            let edit = LedgerEvent::Amended(Box::new(order));
            facts.ledger = facts.ledger.apply(&edit).expect("the order can be edited");
        }

        let report = json!({"lines": [{"lineId": "1", "sku": reported, "shipped": 0, "open": 3}]});
        assert_eq!(outcome(&facts, report), expected, "{edits}: {reported:?}");
    }
}

#[test]
fn lines_without_ids_and_other_units_are_matched_by_their_sku() {
    let report = |shipped: u8, open: u8| {
        json!({"lines": [{"sku": "MUG", "shipped": shipped, "open": open}],
            "shipments": [{"externalShipmentId": "A", "items": [{"sku": "MUG", "qty": shipped}]}]})
    };

    let without_id = facts(&json!({}), "");
    assert_eq!(outcome(&without_id, report(2, 1)), "ship A(), [goods]");
    assert_eq!(outcome(&without_id, report(3, 0)), "ship A() last, [goods]");
    assert_eq!(
        outcome(&without_id, report(2, 0)),
        "ship A(), shortfall, [goods]"
    );

    let in_kilograms = facts(&json!({"lineId": "1", "unit": "KGM"}), "");
    assert_eq!(
        outcome(&in_kilograms, report(2, 0)),
        "ship A(2), shortfall, [goods]"
    );
}

#[test]
#[rustfmt::skip]
fn a_hold_is_compared_only_if_it_is_reported() {
    check([
        ("pay, hold", json!({"lines": lines(0, 3)}), "[goods]"),
        ("pay, hold", json!({"held": false}), "not_stopped, [hold]"),
        ("pay, hold", json!({"held": true, "lines": lines(0, 3)}), "[goods hold]"),
        ("pay, hold", json!({"held": true, "lines": lines(0, 0)}), "shortfall, [goods hold]"),
        ("pay, hold", json!({"held": true, "lines": [{"lineId": "1", "shipped": 0}]}), "[hold]"),
        ("pay", json!({"held": true}), "not_released, [hold]"),
    ]);
}

#[test]
#[rustfmt::skip]
fn a_cancelled_sale_cancels_its_order_only_if_the_customer_has_no_goods() {
    let one_back = json!([{"lineId": "1", "shipped": 2, "returned": 1}]);
    let all_back = json!([{"lineId": "1", "shipped": 2, "returned": 2}]);

    check([
        ("", json!({"status": "cancelled", "shipments": []}), "cancel, []"),
        ("", json!({"status": "cancelled"}), "unproven_cancellation, []"),
        ("", json!({"status": "cancelled", "lines": lines(0, 0)}), "unproven_cancellation, []"),
        ("", json!({"status": "cancelled", "lines": lines(2, 0), "shipments": []}), "cancelled_sale, []"),
        ("", json!({"status": "cancelled", "shipments": [parcel("A", 2)]}), "ship A(2), cancelled_sale, []"),
        ("post 2", json!({"status": "cancelled", "shipments": []}), "cancelled_sale, []"),
        ("post 2", json!({"status": "cancelled", "lines": one_back, "shipments": [parcel("A", 2)]}), "return, cancelled_sale, outstanding_return, []"),
        ("post 2", json!({"status": "cancelled", "lines": all_back, "shipments": [parcel("A", 2)]}), "return, cancel, []"),
    ]);
}

#[test]
#[rustfmt::skip]
fn documents_are_compared_only_with_what_is_left_to_invoice() {
    let invoice = |total: u8| json!([{"kind": "invoice", "posted": true, "total": total}]);
    let taxed = |tax: u8| {
        json!([{"kind": "invoice", "posted": true, "total": 30, "taxes": [{"rate": 20, "amount": tax}]}])
    };

    check([
        ("", json!({"documents": invoice(20)}), "[]"),
        ("", json!({"toInvoice": 0}), "[]"),
        ("", json!({"documents": invoice(20), "toInvoice": 10}), "[net_sale]"),
        ("", json!({"documents": invoice(20), "toInvoice": 0}), "net_sale, [net_sale]"),
        ("", json!({"documents": invoice(30), "toInvoice": 0}), "[net_sale]"),
        ("", json!({"documents": taxed(5), "toInvoice": 0}), "[net_sale tax]"),
        ("", json!({"documents": taxed(4), "toInvoice": 0}), "tax, [net_sale tax]"),
    ]);
}

#[test]
#[rustfmt::skip]
fn net_paid_is_compared_only_if_the_report_has_each_kind_of_the_orders_money() {
    let paid = json!([{"reference": "pi", "amount": 30}]);
    let refunded = |amount: u8| json!([{"reference": "re", "amount": amount}]);

    check([
        ("pay", json!({"payments": paid}), "[net_paid]"),
        ("pay", json!({"payments": [{"amount": 30}]}), "[net_paid]"),
        ("pay", json!({"payments": []}), "net_paid, [net_paid]"),
        ("pay", json!({"payments": paid, "reversals": [{"amount": 30}]}), "net_paid, [net_paid]"),
        ("pay, refund 1", json!({"payments": paid}), "[]"),
        ("pay, refund 1", json!({"refunds": refunded(10)}), "[]"),
        // The money of the refund has yet to go back.
        ("pay, refund 1", json!({"payments": paid, "refunds": []}), "[net_paid]"),
        ("pay, refund 1", json!({"payments": paid, "refunds": refunded(10)}), "[net_paid]"),
        ("pay, refund 1", json!({"payments": paid, "refunds": refunded(20)}), "net_paid, [net_paid]"),
    ]);
}
