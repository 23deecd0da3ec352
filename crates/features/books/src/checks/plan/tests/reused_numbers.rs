//! An ERP that is restored from a backup gives the number of a lost parcel to its next one.

use connector::erp::mapping::Mappings;
use ledger::comparison::{Comparison, ComparisonContext, compare};
use ledger::sale::{ErpId, Sale, SaleLine, SaleShipment, ShippedPart};
use ledger::{Ledger, LedgerEvent, StateEvent};
use model::time::Timestamp;
use serde_json::json;

use crate::advice::tests::read;
use crate::checks::plan::{self, Action, SaleFacts};

const LINES: [&str; 2] = ["mug", "book"];

/// The parcel `OUT/7`: its mugs and books, the hour at which it has left, and its tracking number.
type Parcel = ([i64; 2], i64, Option<&'static str>);

/// A sale of three mugs and three books that has only this parcel.
fn sale_with((pieces, hour, tracking_number): Parcel) -> Sale {
    let id = ErpId("7".to_owned());
    let mut lines = Vec::new();
    for (name, qty) in LINES.into_iter().zip(pieces) {
        let part = ShippedPart {
            shipment: id.clone(),
            qty: qty.into(),
        };
        lines.push(SaleLine {
            id: ErpId(name.to_owned()),
            line_id: Some(name.to_owned()),
            qty: 3.into(),
            shipped: vec![part],
            ..SaleLine::default()
        });
    }

    let shipment = SaleShipment {
        id,
        number: "OUT/7".to_owned(),
        tracking_numbers: Vec::from_iter(tracking_number.map(str::to_owned)),
        shipped_at: Some(Timestamp::default() + chrono::TimeDelta::hours(hour)),
        ..SaleShipment::default()
    };
    Sale {
        lines: Some(lines),
        shipments: Some(vec![shipment]),
        returns: Some(Vec::new()),
        ..Sale::default()
    }
}

/// Records the sale's new shipments, and returns their names with their lines.
fn poll(ledger: &mut Ledger, sale: &Sale) -> String {
    poll_after(None, ledger, sale)
}

fn poll_after(last: Option<Comparison>, ledger: &mut Ledger, sale: &Sale) -> String {
    let facts = SaleFacts {
        order_id: "o".into(),
        erp_reference: None,
        replaced_skus: Vec::new(),
        mappings: Mappings::default(),
        ledger: ledger.clone(),
        erased: false,
        is_current: true,
        payments: Vec::new(),
        payouts: Vec::new(),
        attributed: Vec::new(),
        transfers: None,
        last,
    };

    let mut words = Vec::new();
    for action in plan::plan(sale, &facts) {
        let Action::Ship(shipment) = action else {
            continue;
        };

        words.push(shipment.external_shipment_id.clone());
        for item in &shipment.items {
            words.push(format!("{} {}", item.qty, item.line_id));
        }
        *ledger = ledger
            .apply(&LedgerEvent::Shipped(shipment))
            .expect("any order can ship");
    }
    words.join(", ")
}

#[test]
fn another_parcel_with_a_recorded_number_is_recorded_once() {
    const LOST: Parcel = ([1, 0], 1, Some("JD1"));

    // The parcels that have the number after each restore, and what is recorded for the last one.
    let rows: [(&[Parcel], &str); 8] = [
        (&[([0, 1], 2, Some("JD2"))], "OUT/7 #2, 1 book"),
        (&[([0, 1], 1, None)], "OUT/7 #2, 1 book"),
        (&[([2, 0], 2, None)], "OUT/7 #2, 1 mug"),
        (&[([0, 1], 2, None), ([0, 3], 3, None)], "OUT/7 #3, 2 book"),
        // The warehouse has sent the mug again. The shop learns of the second parcel.
        (&[([1, 0], 2, Some("JD2"))], "OUT/7 #2"),
        // Staff have entered the lost parcel again, or have corrected its tracking number.
        (&[([1, 0], 2, None)], ""),
        (&[([1, 0], 2, Some("JD1"))], ""),
        (&[([1, 0], 1, Some("JD2"))], ""),
    ];

    for (parcels, expected) in rows {
        let items = LINES.map(|name| json!({"lineId": name, "sku": name, "qty": 3}));
        let order = read(&json!({"customerId": "c", "currency": "EUR", "items": items}));
        let exported = Ledger::new(order).apply(&LedgerEvent::State(StateEvent::Exported));
        let ledger = &mut exported.expect("it is new");
        assert_eq!(poll(ledger, &sale_with(LOST)), "OUT/7, 1 mug");

        let mut recorded = String::new();
        for parcel in parcels {
            recorded = poll(ledger, &sale_with(*parcel));
            assert_eq!(poll(ledger, &sale_with(*parcel)), "", "{parcels:?}");
        }
        assert_eq!(recorded, expected, "{parcels:?}");
    }
}

#[test]
fn a_unit_too_many_that_the_shop_adds_to_the_order_is_no_second_parcel() {
    let ledger_of = |qty: i64| {
        let items = LINES.map(|name| json!({"lineId": name, "sku": name, "qty": qty}));
        let order = read(&json!({"customerId": "c", "currency": "EUR", "items": items}));
        let exported = Ledger::new(order).apply(&LedgerEvent::State(StateEvent::Exported));
        exported.expect("it is new")
    };
    let undated = |mugs: i64| {
        let mut sale = sale_with(([mugs, 0], 1, None));
        sale.shipments.as_mut().expect("it has one")[0].shipped_at = None;
        sale
    };

    // The ledger has recorded one mug. Only a restored ERP has shown fewer than two before.
    for (shown_before, expected) in [(2, ""), (1, "OUT/7 #2, 1 mug")] {
        let ledger = &mut ledger_of(3);
        assert_eq!(poll(ledger, &undated(1)), "OUT/7, 1 mug");
        let last = compare(
            ledger,
            &undated(shown_before),
            &ComparisonContext::default(),
        );

        assert_eq!(poll_after(Some(last), ledger, &undated(2)), expected);
    }
}
