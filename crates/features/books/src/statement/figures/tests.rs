use order_service::connections::time_zone::Tz;
use order_service::db::Timestamp;

use super::*;
use crate::statement::erp_side::{ErpSide, PostedTax};
use crate::statement::shop_side::{Part, ShopSide};

/// An entry such as `T 119/19 10`: turnover, credits or payments, an amount with any tax in it, and
/// a month or `?`.
struct Entry {
    kind: Kind,
    amount: Decimal,
    tax: Decimal,
    at: Option<Timestamp>,
}

fn entries(text: &str) -> impl Iterator<Item = Entry> {
    text.split_terminator(", ").map(|entry| {
        let words: Vec<&str> = entry.split(' ').collect();
        let (amount, tax) = words[1].split_once('/').unwrap_or((words[1], "0"));
        Entry {
            kind: match words[0] {
                "T" => Kind::Turnover,
                "C" => Kind::Credits,
                _ => Kind::Payments,
            },
            amount: amount.parse().unwrap(),
            tax: tax.parse().unwrap(),
            at: format!("2026-{}-15T12:00:00", words[2]).parse().ok(),
        }
    })
}

/// An order that was checked as it is now.
fn order(shop: &str, erp: &str, unposted: &str) -> OrderSides {
    let compared = |is_money: bool| {
        let amounts = |text: &str| -> Vec<Decimal> {
            entries(text)
                .filter(|entry| (entry.kind == Kind::Payments) == is_money)
                .map(|entry| signed(entry.kind, entry.amount))
                .collect()
        };
        Some(Compared {
            shop: amounts(shop).iter().sum(),
            unposted: amounts(unposted),
            tolerance: Decimal::new(2, 2),
        })
    };
    let shop_entries = entries(shop).map(|entry| ShopEntry {
        kind: entry.kind,
        at: entry.at.unwrap(),
        amount: entry.amount,
        method: None,
        parts: vec![Part {
            rate: Some(Decimal::TEN),
            amount: entry.amount,
            tax: entry.tax,
            net: entry.amount - entry.tax,
        }],
        unknown: None,
    });
    let erp_entries = entries(erp).map(|entry| ErpEntry {
        kind: entry.kind,
        day: entry.at.map(|at| at.date()),
        number: None,
        amount: entry.amount,
        taxes: vec![PostedTax {
            rate: Decimal::TEN,
            tax: entry.tax,
        }],
        revenue: Vec::new(),
    });

    OrderSides {
        order_id: "order".into(),
        shop: ShopSide {
            number: "1".to_owned(),
            currency: "EUR".to_owned(),
            country: None,
            ordered_at: "2026-10-15T12:00:00".parse().unwrap(),
            entries: shop_entries.collect(),
            tax_tolerance: Decimal::new(10, 2),
        },
        erp: Some(ErpSide {
            entries: erp_entries.collect(),
            net_sale: compared(false),
            net_paid: compared(true),
            tax_difference: None,
            lacks_tax: false,
        }),
    }
}

/// The lines between the two sums in October and November. It asserts that they lead from one sum
/// to the other, and that what leaves one month arrives in the other.
fn bridges(order: &OrderSides) -> [String; 2] {
    let mut in_transit = Decimal::ZERO;

    let described = ["2026-10", "2026-11"].map(|month| {
        let mut gaps = BTreeMap::<Kind, Decimal>::new();
        let mut lines = Vec::new();

        for (figure, Amounts { amount, .. }) in
            of_order(order, Month::parse(month, Tz::UTC).unwrap())
        {
            let Figure::Bridge(kind, line) = figure else {
                continue;
            };
            *gaps.entry(kind).or_default() += if line == Line::Erp { -amount } else { amount };
            if matches!(line, Line::PostedInOtherMonth | Line::FromOtherMonth) {
                in_transit += signed(kind, amount);
            }
            if !matches!(line, Line::Shop | Line::Erp) {
                lines.push(format!("{kind} {line} {}", amount.normalize()));
            }
        }

        assert!(gaps.values().all(Decimal::is_zero), "{order:?}");
        lines.join(", ")
    });

    assert!(in_transit.is_zero(), "{order:?}");
    described
}

/// Each row has the shop's entries, the ERP's, what it has yet to post, and the bridges of the two
/// months.
#[track_caller]
fn assert_bridges(rows: &[(&str, &str, &str, &str, &str)]) {
    for &(shop, erp, unposted, october, november) in rows {
        let found = bridges(&order(shop, erp, unposted));
        assert_eq!(found, [october, november], "{shop} | {erp}");
    }
}

#[test]
fn the_bridge_explains_each_gap() {
    #[rustfmt::skip]
    let rows = [
        ("T 100 10, P 100 10", "T 100 10, P 100 10", "", "", ""),
        ("T 100 10", "", "T 100 ?", "turnover NotPostedYet -100", ""),
        ("T 100 10", "T 40 10", "T 60 ?", "turnover NotPostedYet -60", ""),
        ("T 100 10", "T 100.01 11", "", "turnover PostedInOtherMonth -100", "turnover FromOtherMonth 100, turnover Rounding 0.01"),
        ("T 100 10", "T 100.03 10", "", "turnover Difference 0.03", ""),
        ("T 100 10", "", "", "turnover Difference -100", ""),
        ("T 100 10", "T 100 10, C 5 11", "", "", "credits Difference 5"),
        ("T 100 10", "T 40 10, C 5 10", "T 60 ?", "turnover NotPostedYet -60, credits Difference 5", ""),
        ("T 100 10", "T 100 10, T 100 11", "", "", "turnover Difference 100"),
        ("T 80 10", "T 100 10, T -20 11", "", "turnover PostedInOtherMonth 20", "turnover FromOtherMonth -20"),
        ("T 80 10", "T 100 10", "C 20 ?", "turnover NotPostedYet 20", ""),
        ("T 100 10", "T 100 10, T -100 11, T 100 11", "", "", ""),
        ("T 100 10, C 100 11", "", "", "turnover SetOff -100", "credits SetOff -100"),
        ("T 100 10, C 100 11", "", "T 100 ?, C 100 ?", "turnover NotPostedYet -100", "credits NotPostedYet -100"),
        ("P 100 10, P -30 11", "P 100 10", "P -30 ?", "", "payments NotPostedYet 30"),
        ("P 100 10", "P 100 10, P 0.01 11", "", "", "payments Rounding 0.01"),
        ("P 100 10", "P 96 10", "", "payments Difference -4", ""),
        ("T 100 10, C 30 11", "T 100 ?, C 30 11", "", "", ""),
    ];
    assert_bridges(&rows);
}

#[test]
fn only_what_the_erp_never_posts_is_set_off() {
    #[rustfmt::skip]
    let rows = [
        ("T 357 10", "T 476 10, C 119 11", "", "turnover PostedInOtherMonth 119", "credits FromOtherMonth 119"),
        ("", "T 595 10, C 595 11", "", "turnover PostedInOtherMonth 595", "credits FromOtherMonth 595"),
        ("T 357 10", "T 476 10, C 119 10", "", "turnover Reclassified 119, credits Reclassified 119", ""),
        ("T 100 10, C 30 10", "T 100 10, T -30 10", "", "turnover Reclassified -30, credits Reclassified -30", ""),
        ("T 100 10, C 30 10", "T 100 10, T -30 11", "", "credits PostedInOtherMonth -30", "turnover FromOtherMonth -30"),
        ("T 100 10, C 100 10", "T 60 10, T 40 10, C 50 10, C 50 10", "", "", ""),
        ("T 100 10, C 30 10", "T 70 10", "", "turnover SetOff -30, credits SetOff -30", ""),
        ("T 100 10, C 30 10", "", "T 70 ?", "turnover NotPostedYet -100, credits NotPostedYet -30", ""),
    ];
    assert_bridges(&rows);
}

#[test]
fn a_difference_has_its_own_amount() {
    #[rustfmt::skip]
    let rows = [
        ("T 238 10, C 119 10", "T 129 10", "", "turnover SetOff -119, turnover Difference 10, credits SetOff -119", ""),
        ("T 238 10, C 119 10", "T 109 10", "", "turnover SetOff -119, turnover Difference -10, credits SetOff -119", ""),
        ("T 100 10", "T 90 11", "", "turnover PostedInOtherMonth -100", "turnover FromOtherMonth 100, turnover Difference -10"),
        ("T 100 10, C 30 10", "T 100 10", "", "credits Difference -30", ""),
        ("T 100 10, C 30 11", "T 110 10", "", "turnover Difference 10", "credits Difference -30"),
        ("T 100 10, C 30 11", "", "", "turnover Difference -100", "credits Difference -30"),
        ("T 100 10", "T 50 10", "T 60 ?", "turnover NotPostedYet -60, turnover Difference 10", ""),
        ("T 100 10, C 30 10", "T 100.01 10, C 40 10", "", "turnover Rounding 0.01, credits Difference 10", ""),
        ("T 100 10, C 30 10", "T 100.02 10, C 29.98 10", "", "turnover Difference 0.02, credits Difference -0.02", ""),
    ];
    assert_bridges(&rows);
}

#[test]
fn tax_follows_its_entry() {
    #[rustfmt::skip]
    let rows = [
        ("T 226/26 10", "T 119/19 10, T 107/7 11", "", "turnover PostedInOtherMonth -107, tax PostedInOtherMonth -7", "turnover FromOtherMonth 107, tax FromOtherMonth 7"),
        ("T 226/26 10", "T 119/19 10", "T 107 ?", "turnover NotPostedYet -107, tax NotPostedYet -7", ""),
        ("T 119/19 10", "T 119/19.05 10", "", "tax Rounding 0.05", ""),
        ("T 119/19 10", "T 119/7 10", "", "tax Difference -12", ""),
        ("T 119/19 10", "T 130.9/20.9 10", "", "turnover Difference 11.9, tax Difference 1.9", ""),
        ("T 226/26 10, C 107/7 11", "T 226/20 10", "C 107 ?", "tax Difference -6", "credits NotPostedYet -107, tax NotPostedYet 7"),
        // Staff reverse an invoice with the wrong tax, and write it again.
        ("T 119/19 10", "T 119/7 10, T -119/-7 11, T 119/19 11", "", "tax PostedInOtherMonth -12", "tax FromOtherMonth 12"),
        // A gift card has paid for the goods.
        ("T 0/19 10", "", "", "tax NotPostedYet -19", ""),
        ("T 0/19 10", "T 0/19 11", "", "tax PostedInOtherMonth -19", "tax FromOtherMonth 19"),
    ];
    assert_bridges(&rows);
}

#[test]
fn what_has_happened_since_the_check_is_not_checked() {
    let mut refunded = order("T 100 10, C 30 11", "T 100 10", "");
    refunded.erp = order("T 100 10", "T 100 10", "").erp;
    assert_eq!(bridges(&refunded), ["", "credits NotChecked -30"]);

    refunded.erp = None;
    assert_eq!(
        bridges(&refunded),
        ["turnover NotChecked -100", "credits NotChecked -30"]
    );
}

#[test]
fn every_bridge_adds_up() {
    let choices = [
        "T 100/16 10",
        "T -20/-3 11",
        "T 20.01/1 10",
        "C 30/5 11",
        "C -30/-2 10",
        "P 70 11",
    ];
    let some = |bits: usize| {
        let chosen = (0..choices.len()).filter(|place| bits & (1 << place) != 0);
        chosen
            .map(|place| choices[place])
            .collect::<Vec<_>>()
            .join(", ")
    };

    for (shop, erp) in (1..64).flat_map(|shop| (0..64).map(move |erp| (shop, erp))) {
        let moved = some(erp).replace("T 100/16 10", "T 100/9 11");
        for erp_entries in [some(erp), moved] {
            bridges(&order(
                &some(shop),
                &erp_entries,
                ["", "T 100 ?", "C 10 ?"][erp % 3],
            ));
        }
    }
}
