//! The lifecycle as a table, which docs/lifecycle.md summarises. Every combination of states
//! matches exactly one row, and the two planners must return that row's result: a command, an issue
//! (`!code`), or nothing.

use std::fmt::Debug;
use std::time::Duration;

use ::inbox::plan as inbox;
use ::inbox::plan::{OurOrder, ShopFacts};
use books::bookkeeping::BookkeepingProgress;
use books::causes::Causes;
use books::checks::plan as erp;
use books::differences;
use connector::erp::Capabilities;
use connector::shop::{ShopPayment, ShopRefund, Snapshot, Stage};
use insta::assert_snapshot;
use ledger::sale::{ErpId, Sale as ErpSale, SaleLine, SaleShipment, SaleStatus, ShippedPart};
use ledger::{CancelledBy, Fulfilment, Ledger, OrderState, StoredLedger};
use model::body::Body;
use model::money::Currency;
use model::order::Order;
use model::refund::Refund;
use order_service::db::Timestamp;
use order_service::orders::rows::order::Status;
use rust_decimal::Decimal;
use serde_json::{Value, json};

/// Declares an enum with a list of its variants.
macro_rules! dimension {
    ($(#[$doc:meta])* $name:ident { $($variant:ident),+ $(,)? }) => {
        $(#[$doc])*
        #[derive(Clone, Copy, Debug, PartialEq, Eq)]
        enum $name { $($variant),+ }

        impl $name {
            const ALL: &[$name] = &[$($name::$variant),+];
        }
    };
}

dimension! {
    /// What the shop shows. From `Processing` to `RefundDeleted` the order is purchased.
    Shop { Pending, Processing, Edited, Paid, RefundAdded, RefundDeleted, Failed, Cancelled, Refunded, Custom, Deleted }
}
dimension! {
    /// Our order, and so the state of the ERP.
    Ours { Missing, Accepted, Rejected, Held, Confirmed, Cancelling, CancelledByShop, CancelledElsewhere }
}
dimension! {
    /// What the ERP shows.
    Sale { Open, FirstParcel, LastParcel, Replacement, Virtual, RestDropped, AllDropped, Returned, Cancelled, CancelledLate }
}
dimension! {
    /// How much was refunded before.
    Refunds { None, Part, Full }
}

#[derive(Clone, Copy, Debug)]
struct ShopCase {
    shop: Shop,
    ours: Ours,
    paid: bool,
    refunds: Refunds,
    shipped: Fulfilment,
    /// Whether the ERP has all capabilities, like Odoo, or none, like a webhook.
    capable: bool,
}

/// A condition, and its result.
type Row<Case> = (fn(Case) -> bool, &'static str);

#[rustfmt::skip]
const FROM_THE_SHOP: &[Row<ShopCase>] = &[
    (|c| c.ours == Ours::Missing && c.is_purchased(), "create"),
    (|c| c.ours == Ours::Missing && c.shop == Shop::Custom, "!unknown_status"),
    (|c| c.ours == Ours::Missing && c.shop == Shop::Deleted, "!deleted_before_import"),
    (|c| c.ours == Ours::Missing && matches!(c.shop, Shop::Pending | Shop::Failed | Shop::Refunded), ""),
    (|c| c.ours == Ours::Missing && c.shop == Shop::Cancelled && (!c.paid || c.refunds == Refunds::Full), ""),
    (|c| c.ours == Ours::Missing && c.shop == Shop::Cancelled && c.paid && c.refunds != Refunds::Full, "!paid_not_refunded"),

    (|c| c.goes_on() && matches!(c.shop, Shop::Pending | Shop::Processing), ""),
    (|c| c.goes_on() && c.shop == Shop::Custom && !c.has_waiting_goods(), ""),
    (|c| c.goes_on() && c.shop == Shop::Custom && c.has_waiting_goods(), "!unknown_status"),
    (|c| c.shop == Shop::Edited && matches!(c.ours, Ours::Accepted | Ours::Rejected), "change"),
    (|c| c.shop == Shop::Edited && matches!(c.ours, Ours::Held | Ours::Confirmed), "amend"),
    (|c| c.shop == Shop::Paid && c.goes_on(), "paid"),
    (|c| c.shop == Shop::RefundAdded && (c.is_active() || c.ours == Ours::CancelledElsewhere), "refund"),
    (|c| c.shop == Shop::RefundDeleted && c.ours != Ours::Missing, "withdraw"),
    (|c| c.shop == Shop::Failed && c.goes_on() && c.ours != Ours::Held, "!payment_failed"),
    (|c| c.shop == Shop::Failed && c.goes_on() && c.ours == Ours::Held, ""),
    (|c| c.shop == Shop::Cancelled && c.is_active(), "cancel"),
    (|c| c.is_refunded_early() && c.shipped == Fulfilment::Open && c.shop != Shop::Paid, "cancel"),
    (|c| c.is_refunded_early() && c.shipped == Fulfilment::Open && c.shop == Shop::Paid, "paid"),
    (|c| c.is_refunded_early() && c.shipped == Fulfilment::Partly, "!refunded_but_shipped"),
    (|c| c.shop == Shop::Deleted && c.is_active() && c.shipped != Fulfilment::Shipped, "!order_deleted"),
    (|c| matches!(c.shop, Shop::Refunded | Shop::Deleted) && c.is_active() && c.shipped == Fulfilment::Shipped, ""),

    (|c| c.ours != Ours::Missing && !c.is_active() && !c.is_purchased(), ""),
    (|c| c.ours == Ours::CancelledElsewhere && matches!(c.shop, Shop::Processing | Shop::Edited), ""),
    (|c| c.ours == Ours::CancelledElsewhere && c.shop == Shop::Paid, "paid"),
    (|c| c.is_reopened() && c.ours == Ours::CancelledByShop && (c.refunds != Refunds::Full || c.shop == Shop::Edited), "reopen"),
    (|c| c.is_reopened() && c.ours == Ours::CancelledByShop && c.refunds == Refunds::Full && c.shop != Shop::Edited, "!reopen_waiting"),
    (|c| c.is_reopened() && c.ours == Ours::Cancelling && c.capable, "!reopen_waiting"),
    (|c| c.is_reopened() && c.ours == Ours::Cancelling && !c.capable, "!order_reopened"),
];

#[derive(Clone, Copy, Debug)]
struct ErpCase {
    sale: Sale,
    state: OrderState,
    /// `Part` is one of the two pieces.
    refunds: Refunds,
    /// Whether the sale was read after our last change of it.
    is_current: bool,
}

#[rustfmt::skip]
const FROM_THE_ERP: &[Row<ErpCase>] = &[
    (|c| c.sale == Sale::FirstParcel && !c.is(Status::Cancelled), "ship 1"),
    (|c| c.sale == Sale::LastParcel && !c.is(Status::Cancelled), "ship 1 last"),
    (|c| c.sale == Sale::Replacement && !c.is(Status::Cancelled), "ship 0 last"),
    (|c| c.sale == Sale::Open && c.is(Status::Confirmed), ""),
    (|c| c.sale == Sale::Virtual && c.is(Status::Confirmed) && c.refunds != Refunds::Full, "fulfil"),
    (|c| c.sale == Sale::RestDropped && c.is(Status::Confirmed) && c.refunds == Refunds::None, "fulfil !short_delivery"),
    (|c| c.sale == Sale::RestDropped && c.is(Status::Confirmed) && c.refunds == Refunds::Part, "fulfil"),
    (|c| c.sale == Sale::AllDropped && c.is(Status::Confirmed) && c.refunds != Refunds::Full, "!short_delivery"),
    (|c| matches!(c.sale, Sale::Virtual | Sale::RestDropped | Sale::AllDropped) && c.is(Status::Confirmed) && c.refunds == Refunds::Full, ""),
    (|c| c.sale == Sale::Returned && !c.is(Status::Cancelled), "return 1"),
    (|c| c.sale == Sale::Cancelled && c.is(Status::Confirmed), "cancel"),
    (|c| c.sale == Sale::Cancelled && c.is(Status::Cancelled), ""),
    (|c| c.sale == Sale::CancelledLate && c.is_settled() && c.refunds != Refunds::Full, "!cancelled_after_shipping"),
    (|c| c.sale == Sale::CancelledLate && c.is_settled() && c.refunds == Refunds::Full, ""),

    (|c| c.is(Status::Cancelled) && matches!(c.sale, Sale::Open | Sale::Virtual | Sale::RestDropped | Sale::AllDropped), "!reopened_in_erp"),
    (|c| c.is(Status::Cancelled) && c.sale == Sale::FirstParcel, "ship 1 !reopened_in_erp"),
    (|c| c.is(Status::Cancelled) && c.sale == Sale::LastParcel, "ship 1 last !reopened_in_erp"),
    (|c| c.is(Status::Cancelled) && c.sale == Sale::Replacement, "ship 0 last !reopened_in_erp"),
    (|c| c.is(Status::Cancelled) && c.sale == Sale::Returned, "return 1 !reopened_in_erp"),
    (|c| !c.is_settled() && !matches!(c.sale, Sale::FirstParcel | Sale::LastParcel | Sale::Replacement | Sale::Returned), ""),
];

/// Checks that each case matches one row and has its result, and that no row is unused.
fn check<Case: Copy + Debug>(table: &[Row<Case>], cases: &[Case], result: impl Fn(Case) -> String) {
    for &case in cases {
        let expected: Vec<&str> = table
            .iter()
            .filter(|(matches, _)| matches(case))
            .map(|(_, row)| *row)
            .collect();
        assert_eq!([result(case)], expected[..], "{case:?}");
    }
    let unused = table
        .iter()
        .position(|(matches, _)| !cases.iter().any(|case| matches(*case)));
    assert_eq!(unused, None, "this row matches no case");
}

#[test]
fn a_cancelled_sale_is_not_followed_while_the_customer_has_a_removed_line() {
    let case = ErpCase {
        sale: Sale::CancelledLate,
        state: OrderState::Confirmed,
        refunds: Refunds::None,
        is_current: true,
    };
    let mut sale = ErpSale {
        returns: Some(vec!["IN/1".to_owned()]),
        ..case.erp_sale()
    };
    let mut lines = sale.lines.take().expect("it has a line");
    let removed = SaleLine {
        id: ErpId("99".to_owned()),
        line_id: Some("removed".to_owned()),
        ..lines[0].clone()
    };

    lines[0].returned = Decimal::ONE;
    sale.lines = Some(lines.clone());
    assert_eq!(describe(&sale, &case.facts()), "return 1 cancel");

    lines.push(removed);
    sale.lines = Some(lines);
    assert_eq!(
        describe(&sale, &case.facts()),
        "return 1 !cancelled_after_shipping"
    );
}

#[test]
fn another_issue_hides_only_the_differences_that_it_can_explain() {
    use order_service::issues::{Issue, IssueCode as C, IssueList, IssueState};
    let ledger = Ledger::from_stored(StoredLedger {
        state: OrderState::Confirmed,
        ..StoredLedger::new(order(2))
    });
    for (other, state, kinds, is_raised) in [
        (C::RefundNotSent, IssueState::Open, "net_sale", false),
        (C::RefundNotSent, IssueState::Closed, "net_sale", true),
        (C::RefundNotSent, IssueState::Open, "not_stopped", true),
        (C::RefundNotSent, IssueState::Open, "net_paid", false),
        (C::RefundNotSent, IssueState::Open, "lost_shipment", true),
        (C::RefundNotSent, IssueState::Open, "lost_invoice", true),
        (C::PaymentNotSent, IssueState::Open, "net_paid", false),
        (C::PaymentNotSent, IssueState::Open, "shortfall", true),
        (C::ChangeRejected, IssueState::Open, "shortfall", true),
        // Closed with a subject that names no gaps.
        (C::ShortDelivery, IssueState::Closed, "shortfall", false),
        (
            C::ShortDelivery,
            IssueState::Closed,
            "shortfall net_sale",
            true,
        ),
    ] {
        let found: Vec<_> = kinds
            .split(' ')
            .map(|kind| json!({"kind": kind, "shop": 2, "erp": 1}))
            .collect();
        let comparison = read(
            &json!({"books": {"total": 1, "toInvoice": 1, "reversed": 0}, "differences": found}),
        );
        let mut issues = IssueList(vec![(Issue::new(other), state)]);
        differences::review(
            &mut issues,
            &comparison,
            &ledger,
            &Causes::default(),
            Capabilities::ALL,
            false,
            &BookkeepingProgress::COMPLETE,
        );
        assert_eq!(
            issues.has_open(&C::matching(C::is_of_comparison)),
            is_raised,
            "{other}, {state}: {kinds}"
        );
    }
}

#[test]
fn books_that_agree_end_only_a_rejected_change_that_they_can_show() {
    use model::order::diff::{ChangedField, OrderChange};
    use order_service::issues::{Issue, IssueCode, IssueList, IssueState};

    let ledger = Ledger::from_stored(StoredLedger {
        state: OrderState::Confirmed,
        ..StoredLedger::new(order(2))
    });
    let comparison = read(&json!({
        "shopNetSale": 1, "books": {"total": 1, "toInvoice": 1, "reversed": 0},
    }));
    let erp = Capabilities {
        follows_desired_state: true,
        ..Capabilities::ALL
    };

    for (field, stays_open) in [
        (ChangedField::Quantity, false),
        (ChangedField::ShippingAddress, true),
        (ChangedField::Product, true),
    ] {
        let change = OrderChange {
            field,
            line: String::new(),
            old: "1".to_owned(),
            new: "2".to_owned(),
        };
        let issue = Issue::new(IssueCode::ChangeRejected).changes(&[change]);
        let mut issues = IssueList(vec![(issue, IssueState::Open)]);

        differences::review(
            &mut issues,
            &comparison,
            &ledger,
            &Causes::default(),
            erp,
            false,
            &BookkeepingProgress::COMPLETE,
        );

        assert_eq!(
            issues.has_open(&[IssueCode::ChangeRejected]),
            stays_open,
            "{field:?}"
        );
    }

    let rejected_hold = order_service::orders::decision::hold_not_applied("no");
    let mut issues = IssueList(vec![(rejected_hold, IssueState::Open)]);
    let progress = BookkeepingProgress::COMPLETE;
    differences::review(
        &mut issues,
        &comparison,
        &ledger,
        &Causes::default(),
        erp,
        false,
        &progress,
    );
    assert!(issues.has_open(&[IssueCode::ChangeRejected]), "a hold");
}

#[test]
fn every_state_of_the_shop_has_exactly_one_result() {
    let mut cases = Vec::new();
    for (shop, ours) in pairs(Shop::ALL, Ours::ALL) {
        for (refunds, shipped) in pairs(Refunds::ALL, Fulfilment::ALL) {
            let flags = pairs(&[false, true], &[false, true]).into_iter();
            cases.extend(flags.map(|(paid, capable)| ShopCase {
                shop,
                ours,
                paid,
                refunds,
                shipped,
                capable,
            }));
        }
    }
    cases.retain(|case| case.is_possible());
    // The inbox performs the first action, and plans again.
    check(FROM_THE_SHOP, &cases, |case| {
        match inbox::plan(&case.facts()).first() {
            None => String::new(),
            Some(inbox::InboxAction::Submit(step, _)) => {
                step.to_string().split('-').take(1).collect()
            }
            Some(inbox::InboxAction::Raise(issue)) => format!("!{}", issue.code),
            Some(lookup) => format!("{lookup:?}"),
        }
    });
}

#[test]
fn every_state_of_the_erp_has_exactly_one_result() {
    let mut cases = Vec::new();
    let states = [
        OrderState::Accepted,
        OrderState::Confirmed,
        OrderState::Rejected,
        OrderState::Abandoned,
        OrderState::Cancelling(CancelledBy::Shop),
        OrderState::CancelDeclined(CancelledBy::Shop),
        OrderState::Cancelled(CancelledBy::Shop),
    ];
    for (sale, state) in pairs(Sale::ALL, &states) {
        let rest = pairs(Refunds::ALL, &[false, true]).into_iter();
        cases.extend(rest.map(|(refunds, is_current)| ErpCase {
            sale,
            state,
            refunds,
            is_current,
        }));
    }
    check(FROM_THE_ERP, &cases, |case| {
        describe(&case.erp_sale(), &case.facts())
    });
}

#[test]
fn a_kit_counts_when_it_is_complete_and_does_not_finish_the_order_early() {
    let case = ErpCase {
        sale: Sale::FirstParcel,
        state: OrderState::Confirmed,
        refunds: Refunds::None,
        is_current: true,
    };
    // Two kits are ordered, and the first parcel has four components.
    for (complete_kits, expected) in [(0, "ship 0"), (1, "ship 1")] {
        let mut sale = case.erp_sale();
        let kit = &mut sale.lines.as_mut().expect("it has a line")[0];
        kit.shipped[0].qty = 4.into();
        kit.kits_delivered = Some(complete_kits.into());
        assert_eq!(describe(&sale, &case.facts()), expected);
    }
}

#[test]
fn no_tracking_number_or_parcel_is_dropped_without_an_issue() {
    let case = ErpCase {
        sale: Sale::FirstParcel,
        state: OrderState::Confirmed,
        refunds: Refunds::None,
        is_current: true,
    };
    let mut sale = case.erp_sale();
    let tracking_numbers: Vec<String> = (0..40).map(|number| format!("{number:020}")).collect();
    sale.shipments = Some(vec![SaleShipment {
        tracking_numbers: tracking_numbers.clone(),
        ..parcel(1)
    }]);
    let numbers = erp::plan(&sale, &case.facts())
        .into_iter()
        .filter_map(|action| match action {
            erp::Action::Ship(shipment) => {
                Some(shipment.tracking_number.expect("each has numbers"))
            }
            erp::Action::Compare(_) => None,
            other => panic!("{other:?}"),
        });
    assert_eq!(
        numbers.collect::<Vec<_>>().join(", "),
        tracking_numbers.join(", ")
    );

    sale.shipments = Some((1..=102).map(parcel).collect());
    let actions = erp::plan(&sale, &case.facts());
    let Some(erp::Action::Raise(issue)) = actions.get(100) else {
        panic!("{:?}", actions.last())
    };
    assert_snapshot!(issue.text(), @"Parcel OUT/101, OUT/102 couldn't be recorded in the shop. Enter the parcel and its tracking number in the shop by hand, then choose Done. The order has too many shipments.");
}

fn pairs<A: Copy, B: Copy>(one: &[A], other: &[B]) -> Vec<(A, B)> {
    one.iter()
        .flat_map(|a| other.iter().map(|b| (*a, *b)))
        .collect()
}

fn read<T: Body>(body: &Value) -> T {
    T::parse(&model::json::parse(body.to_string().as_bytes()).expect("JSON")).expect("a valid body")
}

/// An order of mugs at 10 EUR each.
fn order(qty: u32) -> Order {
    let total = (10 * qty).to_string();
    let items = [json!({"lineId": "1", "sku": "MUG", "qty": qty, "total": total})];
    read(&json!({"customerId": "c", "currency": "EUR", "items": items, "totals": {"gross": total}}))
}

fn at(hours: i64) -> Timestamp {
    Timestamp::default() + chrono::TimeDelta::hours(hours)
}

impl Refunds {
    fn amount(self) -> Option<Decimal> {
        match self {
            Refunds::None => None,
            Refunds::Part => Some(10.into()),
            Refunds::Full => Some(20.into()),
        }
    }

    /// Adds the shop's refund 8, which names one piece and is dated after the payment.
    fn add_to(self, mut ledger: Ledger) -> Ledger {
        if let Some(amount) = self.amount() {
            let refund = read(&json!({
                "orderId": "o", "externalRefundId": "8", "currency": "EUR", "amount": amount.to_string(),
                "items": [{"lineId": "1", "qty": 1}],
            }));
            ledger.add_refunds_without_split(vec![(
                Some("ref_8".to_owned()),
                Refund {
                    refunded_at: Some(at(2)),
                    ..refund
                },
            )]);
        }
        ledger
    }
}

impl ShopCase {
    fn is_purchased(self) -> bool {
        matches!(
            self.shop,
            Shop::Processing | Shop::Edited | Shop::Paid | Shop::RefundAdded | Shop::RefundDeleted
        )
    }

    fn is_active(self) -> bool {
        matches!(
            self.ours,
            Ours::Accepted | Ours::Rejected | Ours::Held | Ours::Confirmed
        )
    }

    /// Whether it is fully refunded before its last parcel. The shop's status need not say so.
    fn is_refunded_early(self) -> bool {
        self.is_active()
            && self.refunds == Refunds::Full
            && self.shipped != Fulfilment::Shipped
            && !matches!(
                self.shop,
                Shop::Edited | Shop::RefundDeleted | Shop::Cancelled | Shop::Deleted
            )
    }

    fn goes_on(self) -> bool {
        self.is_active() && !self.is_refunded_early()
    }

    fn has_waiting_goods(self) -> bool {
        self.ours == Ours::Held && !self.paid && self.shipped != Fulfilment::Shipped
    }

    fn was_cancelled_in_shop(self) -> bool {
        matches!(self.ours, Ours::Cancelling | Ours::CancelledByShop)
    }

    fn is_reopened(self) -> bool {
        self.was_cancelled_in_shop() && self.is_purchased() && self.shop != Shop::RefundDeleted
    }

    /// Whether the parts of the case do not contradict each other.
    fn is_possible(self) -> bool {
        match self.shop {
            Shop::Paid => !self.paid,
            Shop::RefundAdded => self.refunds != Refunds::Full,
            Shop::RefundDeleted => self.refunds != Refunds::None,
            Shop::Refunded => self.refunds == Refunds::Full,
            _ => true,
        }
    }

    /// The shop's order before and after its change.
    fn snapshots(self) -> (Snapshot, Snapshot) {
        let payment = ShopPayment {
            paid_at: at(1),
            method: "card".into(),
            reference: "pi_1".into(),
            deferred: false,
            has_paid_status: true,
        };
        let refund = |id: &str, amount| ShopRefund {
            id: id.into(),
            amount,
            reason: None,
            refunded_at: None,
            lines: Vec::new(),
            returned_via: None,
        };
        let with_refunds = |refunds: Vec<ShopRefund>, snapshot| Snapshot {
            refund_ids: refunds.iter().map(|refund| refund.id.clone()).collect(),
            refunds: Some(refunds),
            ..snapshot
        };
        let earlier = Vec::from_iter(self.refunds.amount().map(|amount| refund("8", amount)));
        let before = Snapshot {
            stage: if self.was_cancelled_in_shop() {
                Stage::Cancelled
            } else {
                Stage::Purchased
            },
            status: "any".to_owned(),
            modified_at: Some(at(1)),
            order: Ok(order(2)),
            total: Currency::from_code("EUR").map(|euro| (20.into(), euro)),
            payment: self.paid.then(|| payment.clone()),
            ..with_refunds(earlier.clone(), Snapshot::default())
        };
        let now = Snapshot {
            stage: Stage::Purchased,
            modified_at: Some(at(5)),
            ..before.clone()
        };
        let now = match self.shop {
            Shop::Processing => now,
            Shop::Edited => Snapshot {
                order: Ok(order(3)),
                total: now.total.map(|(_, euro)| (30.into(), euro)),
                ..now
            },
            Shop::Paid => Snapshot {
                payment: Some(payment),
                ..now
            },
            Shop::RefundAdded => with_refunds([earlier, vec![refund("9", 5.into())]].concat(), now),
            Shop::RefundDeleted => with_refunds(Vec::new(), now),
            Shop::Deleted => Snapshot {
                deleted: true,
                ..now
            },
            Shop::Pending => Snapshot {
                stage: Stage::Open,
                ..now
            },
            Shop::Failed => Snapshot {
                stage: Stage::Failed,
                ..now
            },
            Shop::Cancelled => Snapshot {
                stage: Stage::Cancelled,
                ..now
            },
            Shop::Refunded => Snapshot {
                stage: Stage::Refunded,
                ..now
            },
            Shop::Custom => Snapshot {
                stage: Stage::Unknown,
                ..now
            },
        };
        (before, now)
    }

    fn our_order(self) -> Option<OurOrder> {
        let state = match self.ours {
            Ours::Missing => return None,
            Ours::Accepted => OrderState::Accepted,
            Ours::Rejected => OrderState::Rejected,
            Ours::Held | Ours::Confirmed => OrderState::Confirmed,
            Ours::Cancelling => OrderState::Cancelling(CancelledBy::Shop),
            Ours::CancelledByShop => OrderState::Cancelled(CancelledBy::Shop),
            Ours::CancelledElsewhere => OrderState::Cancelled(CancelledBy::Operator),
        };
        let ledger = Ledger::from_stored(StoredLedger {
            state,
            paid: if self.paid { 20.into() } else { Decimal::ZERO },
            fulfilment: self.shipped,
            awaits_payment: self.ours == Ours::Held,
            ..StoredLedger::new(order(2))
        });
        Some(OurOrder {
            order_id: "ord_1".into(),
            identity: None,
            ledger: self.refunds.add_to(ledger),
            erased: false,
            version: 1,
            erp_reference: None,
            reopened_version: None,
            refunds: Vec::from_iter(self.refunds.amount().map(|_| ("8".to_owned(), true))),
            created_at: at(1),
            shipped_at: (self.shipped != Fulfilment::Open).then(|| at(2)),
            corrected_at: None,
            has_corrected_address: false,
            manual_bookings: Vec::new(),
        })
    }

    fn facts(self) -> inbox::InboxFacts {
        let ((before, current), ours) = (self.snapshots(), self.our_order());
        let key_retention = Duration::from_hours(1_000);
        inbox::InboxFacts {
            shop: ShopFacts {
                has_api: true,
                is_notified: true,
                key_retention,
                ..ShopFacts::default()
            },
            erp: if self.capable {
                Capabilities::ALL
            } else {
                Capabilities::default()
            },
            results: inbox::ActionResults {
                refunds: current.refunds.clone().map(Ok),
                ..inbox::ActionResults::default()
            },
            previous: ours.as_ref().map(|_| before),
            current,
            ours,
            received_at: at(5),
            now: at(5),
            ..inbox::InboxFacts::default()
        }
    }
}

fn parcel(id: i64) -> SaleShipment {
    SaleShipment {
        id: ErpId(id.to_string()),
        number: format!("OUT/{id}"),
        ..SaleShipment::default()
    }
}

/// The plan for a sale. A shipment is described by its number of pieces.
fn describe(sale: &ErpSale, facts: &erp::SaleFacts) -> String {
    let actions = erp::plan(sale, facts)
        .into_iter()
        .map(|action| match action {
            erp::Action::Ship(shipment) => {
                let pieces: Decimal = shipment.items.iter().map(|item| item.qty).sum();
                format!(
                    "ship {pieces}{}",
                    if shipment.last == Some(true) {
                        " last"
                    } else {
                        ""
                    }
                )
            }
            erp::Action::Return(returns) => {
                format!(
                    "return {}",
                    returns.items.iter().map(|item| item.qty).sum::<Decimal>()
                )
            }
            erp::Action::Raise(issue) => format!("!{}", issue.code),
            erp::Action::Compare(comparison) => {
                let issues = differences::issues_of(&comparison, &facts.ledger, &Causes::default());
                issues
                    .iter()
                    .map(|issue| format!("!{}", issue.code))
                    .collect::<Vec<_>>()
                    .join(" ")
            }
            other => format!("{other:?}").to_lowercase(),
        });
    actions
        .filter(|text| !text.is_empty())
        .collect::<Vec<_>>()
        .join(" ")
}

impl ErpCase {
    fn is(self, status: Status) -> bool {
        self.is_current && Status::from(self.state) == status
    }

    /// Whether nothing of ours is on its way to the ERP.
    fn is_settled(self) -> bool {
        self.is(Status::Confirmed) || self.is(Status::Cancelled)
    }

    /// How many parcels of one piece the ERP has, and how many of them we have recorded.
    fn parcels(self) -> (i64, i64) {
        match self.sale {
            Sale::Open | Sale::Virtual | Sale::AllDropped | Sale::Cancelled => (0, 0),
            Sale::FirstParcel => (1, 0),
            Sale::RestDropped | Sale::CancelledLate => (1, 1),
            Sale::LastParcel => (2, 1),
            Sale::Returned => (2, 2),
            Sale::Replacement => (3, 2),
        }
    }

    fn erp_sale(self) -> ErpSale {
        let parcels: Vec<SaleShipment> = (1..=self.parcels().0).map(parcel).collect();
        let shipped = parcels.iter().map(|parcel| ShippedPart {
            shipment: parcel.id.clone(),
            qty: Decimal::ONE,
        });
        let line = SaleLine {
            line_id: Some("1".to_owned()),
            sku: Some("RENAMED".to_owned()),
            qty: 2.into(),
            is_service: self.sale == Sale::Virtual,
            shipped: shipped.collect(),
            returned: u8::from(self.sale == Sale::Returned).into(),
            ..SaleLine::default()
        };
        let status = match self.sale {
            Sale::Cancelled | Sale::CancelledLate => SaleStatus::Cancelled,
            _ => SaleStatus::Confirmed,
        };

        ErpSale {
            status,
            is_finished: !matches!(self.sale, Sale::Open | Sale::FirstParcel),
            lines: Some(vec![line]),
            shipments: Some(parcels),
            returns: (self.sale == Sale::Returned).then(|| vec!["IN/1".to_owned()]),
            ..ErpSale::default()
        }
    }

    fn facts(self) -> erp::SaleFacts {
        let (recorded, items) = (self.parcels().1, json!([{"lineId": "1", "qty": 1}]));
        let shipment = |id| {
            read(
                &json!({"orderId": "o", "externalShipmentId": format!("OUT/{id}"), "items": items}),
            )
        };
        let ledger = Ledger::from_stored(StoredLedger {
            state: self.state,
            shipments: (1..=recorded).map(shipment).collect(),
            fulfilment: Fulfilment::ALL[usize::try_from(recorded).expect("0 to 2")],
            ..StoredLedger::new(order(2))
        });
        erp::SaleFacts {
            order_id: "o".into(),
            erp_reference: None,
            replaced_skus: Vec::new(),
            mappings: connector::erp::mapping::Mappings::default(),
            ledger: self.refunds.add_to(ledger),
            erased: false,
            is_current: self.is_current,
            payments: Vec::new(),
            payouts: Vec::new(),
            attributed: Vec::new(),
            transfers: None,
            last: None,
        }
    }
}
