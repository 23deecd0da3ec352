//! Tables of an order's events, the [facts of its sale](crate::sale::notation), and what differs.

use model::body::Body;
use model::json;
use model::time::Timestamp;

use super::*;
use crate::ledger::tests::parse;
use crate::ledger::{LedgerEvent, StoredLedger};
use crate::sale::notation::{decimal, play, sale};
use crate::sale::{StatementStatus, UnassignedMoney};

/// An order, and what the service knows about it from one comparison to the next.
struct Case {
    ledger: Ledger,
    payments: Vec<RecordedPayment>,
    payouts: Vec<String>,
    last: Option<Comparison>,
}

impl Case {
    /// The order after these events. A payment is named after its amount. Staff pay refunds out.
    fn new(events: &str) -> Case {
        let amounts = events.split(", ").filter_map(|e| e.strip_prefix("pay "));
        let payments = amounts.map(|amount| RecordedPayment {
            name: amount.to_owned(),
            amount: decimal(amount),
        });

        Case {
            ledger: play(events).unwrap(),
            payments: payments.collect(),
            payouts: Vec::new(),
            last: None,
        }
    }

    fn with_payouts(events: &str) -> Case {
        let mut case = Case::new(events);
        let refunds = case.ledger.refunds().iter();
        case.payouts = refunds.filter_map(|refund| refund.id.clone()).collect();
        case
    }

    fn customer_order(&self, reference: &str, day: u32) -> CustomerOrder {
        let created_at = Timestamp::default() + chrono::Days::new(day.into());
        let name = format!("#{reference}");
        CustomerOrder::new(reference, &name, created_at, &self.ledger, &self.payments)
    }

    fn compare(&mut self, sale: &Sale) -> String {
        let unassigned = sale.money.as_ref().map_or(&[][..], |m| &m.unassigned);
        let attributed = attribute(unassigned, &[], &self.customer_order("1", 1), &[]);
        let context = ComparisonContext {
            product_codes: &[],
            replaced_skus: &[],
            payments: &self.payments,
            payouts: &self.payouts,
            attributed: &attributed,
            last: self.last.as_ref(),
        };
        self.store(&compare(&self.ledger, sale, &context))
    }

    /// Compares the order with each state of its sale in turn, and returns the last result. The
    /// states are separated by `; `.
    fn follow(&mut self, states: &str) -> String {
        let mut result = String::new();
        for facts in states.split("; ") {
            result = match facts {
                "no sale" => self.store(&compare_without_sale(&self.ledger, self.last.as_ref())),
                "no sections" => self.compare(&Sale::default()),
                _ => self.compare(&sale(facts)),
            };
        }
        result
    }

    /// Keeps the stored form of a comparison. Returns its differences and what is not booked yet.
    fn store(&mut self, comparison: &Comparison) -> String {
        self.last = Comparison::read(&comparison.to_json());
        assert_eq!(self.last.as_ref(), Some(comparison));

        let differences = comparison.differences.iter();
        let differences = differences.map(|one| format!("{} {}", one.kind, one.gap()));
        let waiting = comparison.not_booked_yet.iter();
        let waiting = waiting.map(|one| format!("not yet {}", one.amount));
        differences.chain(waiting).collect::<Vec<_>>().join(", ")
    }
}

#[track_caller]
fn check(case: fn(&str) -> Case, rows: &[(&str, &str, &str)]) {
    for (events, states, expected) in rows {
        let result = case(events).follow(states);
        assert_eq!(result, *expected, "{events}: {states}");
    }
}

/// Like [`check`], for an ERP whose money cannot be read.
#[track_caller]
fn check_without_money(rows: &[(&str, &str, &str)]) {
    for (events, facts, expected) in rows {
        let sale = Sale {
            money: None,
            ..sale(facts)
        };
        let result = Case::new(events).compare(&sale);
        assert_eq!(result, *expected, "{events}: {facts}");
    }
}

// Goods and the net sale.

#[test]
fn the_comparison_reports_what_the_ledger_does_not_explain() {
    #[rustfmt::skip]
    check_without_money(&[
        ("pay 100", "", ""),
        ("pay 100", "total 95", "net_sale -5"),
        ("pay 100", "open 7, total 90", "shortfall -1, net_sale -10"),
        ("pay 100, ship 8", "shipment 9", "excess 1"),
        ("pay 100, ship 8", "shipment 9, returned 1", ""),
        ("pay 100, ship 8, refund 10 mug 1", "shipment 8, total 90", ""),
        ("pay 100, refund 10 mug 1", "total 90", "excess 1"),
        ("pay 100, refund 10", "open 7, total 90", "shortfall -1"),
        ("pay 100, ship 8, return 1", "shipment 8, returned 1", "outstanding_return 0"),
        ("pay 100, ship 8, return 1, refund 10", "shipment 8, returned 1, total 90", ""),
        ("edit 7 1, ship 7, edit 8 1", "shipment 8, returned 1", "shortfall -1"),
        ("edit 7 1, ship 7, edit 8 1, refund 10", "shipment 8, returned 1, total 90", ""),
        ("pay 100, hold", "", "not_stopped 0"),
        ("pay 100, cancel", "", "active_sale 0, net_sale 100"),
        ("pay 100, ship 8", "shipment 8, cancelled, invoice 100", "cancelled_sale 0"),
    ]);
}

#[test]
fn rounding_and_a_missing_invoice_are_no_difference_but_a_lasting_reversal_is() {
    #[rustfmt::skip]
    check_without_money(&[
        ("pay 100", "total 100.01, invoice 100.01", ""),
        ("pay 100", "total 100.1, invoice 100.1", "net_sale 0.1"),
        ("pay 100", "invoice 100, reversal 30", ""),
        ("pay 100", "invoice 100, reversal 30, finished", "net_sale -30"),
        // The invoice that is to follow a credit note is rounded too.
        ("pay 100", "note 30 draft, total 130.03", ""),
        ("pay 100", "note 30 draft, total 130.05", "net_sale 0.05"),
    ]);
}

#[test]
fn deleting_a_cancelled_sale_does_not_hide_its_invoice() {
    #[rustfmt::skip]
    check(Case::new, &[
        ("cancel", "no sale", ""),
        ("cancel", "cancelled, invoice 100; no sale", "missing_sale 0"),
        ("cancel", "cancelled, invoice 100; no sale; no sale", "missing_sale 0"),
    ]);
}

// Net paid.

#[test]
fn what_staff_have_to_book_may_be_missing_but_not_wrong() {
    const TWO_REFUNDS: &str = "pay 100, refund 10, refund 30";
    #[rustfmt::skip]
    check(Case::new, &[
        ("pay 100", "", "not yet 100"),
        ("pay 100", "staff 100", ""),
        ("pay 100", "staff 60, staff 40", ""),
        // A transfer that is too low, and a card statement that is booked beside our payment.
        ("pay 100", "staff 95 matched", "net_paid -5"),
        ("pay 100", "payment 100, staff 100", "net_paid 100"),
        ("pay 100", "payment 100, unassigned 100", "net_paid 100"),
        (TWO_REFUNDS, "total 60", "not yet 100, not yet -10, not yet -30"),
        (TWO_REFUNDS, "total 60, payment 100", "not yet -10, not yet -30"),
        (TWO_REFUNDS, "total 60, payment 100, staff -10", "not yet -30"),
        (TWO_REFUNDS, "total 60, payment 100, staff -15, staff -25", ""),
        (TWO_REFUNDS, "total 60, payment 100, staff -15", "net_paid 25"),
        // The refund is booked under its name, so it does not explain the second payment.
        ("pay 100, cancel, refund 100", "cancelled, payment 100, staff 100, staff -100 for=100", "net_paid 100"),
    ]);
}

#[test]
fn what_the_service_books_must_be_there_in_sum() {
    const REFUNDED: &str = "pay 100, refund 30";
    #[rustfmt::skip]
    check(Case::with_payouts, &[
        ("pay 100", "payment 100 cancelled", "net_paid -100"),
        ("pay 100", "payment 100 cancelled, staff 100", ""),
        (REFUNDED, "total 70, payment 100", "net_paid 30"),
        (REFUNDED, "total 70, payment 100, payout 30", ""),
        (REFUNDED, "total 70, payment 100, payout 30 cancelled", "net_paid 30"),
        (REFUNDED, "total 70, payment 100, payout 30, staff -30", "net_paid -30"),
        // Staff book our payout again, on the customer.
        (REFUNDED, "total 70, payment 100, payout 30, unassigned -30", "net_paid -30"),
        // Whoever books the payments also books the payouts.
        (REFUNDED, "total 70, staff 100", "not yet -30"),
        ("pay 100, refund 10, delete 10", "payment 100, payout 10", "net_paid -10"),
        ("pay 100, refund 10, delete 10, refund 30", "total 70, payment 100, payout 10, payout 20 for=30", ""),
    ]);
}

#[test]
fn a_reversal_and_a_refund_by_bank_are_left_to_staff() {
    #[rustfmt::skip]
    check(Case::with_payouts, &[
        ("pay 100, reverse 70, accept", "payment 100", "not yet -70"),
        ("pay 100, reverse 70, accept", "payment 100, staff -70", ""),
        ("pay 100, reverse 70, accept", "payment 100, staff -70 dispute=70", ""),
        ("pay 100, reverse 70, accept", "payment 100, staff 70, staff -70 dispute=70", "net_paid 70"),
        ("pay 100, reverse 70, accept", "payment 100, unassigned -70", ""),
        ("pay 100, reverse 70, accept", "payment 100, staff -85", "net_paid -15"),
        ("pay 100, reverse 100, accept", "payment 100 cancelled", ""),
        ("pay 100, reverse 70, pay 70", "payment 100, payment 70", "not yet -70"),
        ("pay 100, refund 30, via 30 bank", "total 70, payment 100", "not yet -30"),
        ("pay 100, refund 30, via 30 unknown", "total 70, payment 100", "not yet -30"),
        ("pay 100, refund 30, via 30 dashboard", "total 70, payment 100", "net_paid 30"),
        ("pay 100, refund 30, via 30 none", "total 70, payment 100", ""),
        ("pay 100, refund 30, via 30 none", "total 70, payment 100, payout 30", "net_paid -30"),
    ]);
}

#[test]
fn a_payment_that_staff_have_booked_explains_no_gap() {
    #[rustfmt::skip]
    check(Case::new, &[
        ("pay 100", "staff 100, staff -100", "net_paid -100"),
        ("pay 100, cancel, refund 100", "cancelled, staff 100, staff -100, staff -100", "net_paid -100"),
    ]);
}

#[test]
fn a_write_off_is_no_difference_as_far_as_rounding_explains_it() {
    #[rustfmt::skip]
    check(Case::new, &[
        ("pay 100", "total 99.99, invoice 99.99, payment 100, staff -0.01", ""),
        ("pay 100", "invoice 100, payment 100, staff -0.05", "net_paid -0.05"),
    ]);
}

#[test]
fn net_paid_is_compared_after_a_cancellation() {
    #[rustfmt::skip]
    check(Case::with_payouts, &[
        ("pay 100, cancel, refund 100", "cancelled, payment 100", "net_paid 100"),
        ("pay 100, cancel, refund 100", "cancelled, payment 100, payout 100", ""),
        ("pay 100, cancel", "payment 100, staff -40", "active_sale 0, net_sale 100, net_paid -40"),
    ]);
}

#[test]
fn without_a_payment_money_is_a_difference_only_while_the_goods_wait_for_it() {
    let mut case = Case::new("edit 8 1");
    let paid_in_erp = Sale {
        dispatch: Some(Dispatch::Idle),
        ..sale("staff 100")
    };
    assert_eq!(case.compare(&paid_in_erp), "");

    case.ledger = Ledger::from_stored(StoredLedger {
        awaits_payment: true,
        ..case.ledger.into_stored()
    });
    assert_eq!(case.compare(&paid_in_erp), "net_paid 100");
}

#[test]
fn money_that_was_booked_by_hand_is_expected_but_never_due() {
    let mut case = Case::new("edit 8 1");
    case.ledger
        .book_payment_by_hand(130.into(), model::time::Timestamp::default());

    assert_eq!(case.follow(""), "not yet 130");
    assert_eq!(case.follow("staff 130"), "");
    assert_eq!(case.follow("staff 100"), "net_paid -30");
}

#[test]
fn money_that_the_service_has_booked_is_remembered() {
    const REFUNDED: &str = "pay 100, refund 30";
    #[rustfmt::skip]
    check(Case::new, &[
        ("pay 100", "payment 100; ; ", "net_paid -100"),
        ("pay 100", "payment 100; no sale; no sale; ", "net_paid -100"),
        ("pay 100", "payment 100; no sections; ", "net_paid -100"),
        ("pay 100", "payment 100; ; staff 100", ""),
        (REFUNDED, "payment 100, payout 30; total 70, payment 100", "net_paid 30"),
    ]);
}

#[test]
fn unmatched_money_must_be_on_the_customer_of_the_invoice() {
    #[rustfmt::skip]
    check(Case::with_payouts, &[
        ("pay 100", "customer firm, payment 100", "payer 0"),
        ("pay 100", "customer firm, payment 100 matched", ""),
        ("pay 100", "customer firm, payment 100, staff -100 in=misc, staff 100 in=misc on=firm", ""),
        ("pay 100", "customer firm, payment 100, staff 100 on=firm", "net_paid 100, payer 0"),
        ("pay 100", "customer firm, payment 100 cancelled, staff 100 on=firm", ""),
    ]);
}

#[test]
fn a_booking_without_a_name_counts_only_for_its_customer_and_a_known_amount() {
    const REFUNDED: &str = "pay 100, refund 30";
    #[rustfmt::skip]
    check(Case::with_payouts, &[
        // A chargeback of the payment.
        ("pay 100", "payment 100, unassigned -100", "net_paid -100"),
        ("pay 100", "payment 100, unassigned -30", ""),
        (REFUNDED, "total 70, payment 100, payout 30, unassigned -30 nobody", ""),
    ]);
}

#[test]
fn a_booking_that_fits_several_orders_counts_for_the_newest() {
    let old = Case::new("pay 100").customer_order("old", 1);
    let new = Case::new("pay 100").customer_order("new", 2);
    let cheaper = Case::new("pay 70").customer_order("cheaper", 3);
    let chargeback = |other_orders: [&str; 2]| UnassignedMoney {
        number: "U1".to_owned(),
        day: None,
        amount: (-100).into(),
        is_of_customer: true,
        is_expense: false,
        other_orders: other_orders.map(str::to_owned).into(),
        journal: None,
        statement: StatementStatus::Unconfirmed,
    };

    let others = [new.clone(), cheaper.clone()];
    let for_old = attribute(&[chargeback(["new", "cheaper"])], &[], &old, &others);
    assert_eq!(for_old, []);

    // The booking is older than the new order, so it does not list that order.
    let for_old = attribute(&[chargeback(["other", "cheaper"])], &[], &old, &others);
    assert_eq!(for_old.len(), 1);

    let for_new = attribute(
        &[chargeback(["old", "cheaper"])],
        &[],
        &new,
        &[old, cheaper],
    );
    let expected = AttributedMoney {
        number: "U1".to_owned(),
        amount: (-100).into(),
        also_fits: vec!["#old".to_owned()],
    };
    assert_eq!(for_new, [expected]);
}

#[test]
fn the_rest_of_a_payment_that_is_matched_in_part_counts_for_its_order() {
    let order = Case::new("pay 100").customer_order("1", 1);

    for (matched, number, counts) in [(70, "U1", true), (60, "U1", false), (70, "other", false)] {
        let rest = UnassignedMoney {
            number: "U1".to_owned(),
            day: None,
            amount: 30.into(),
            is_of_customer: true,
            is_expense: false,
            other_orders: Vec::new(),
            journal: None,
            statement: StatementStatus::Unconfirmed,
        };
        let part = crate::sale::MoneyBooking {
            number: Some(number.to_owned()),
            origin: crate::sale::MoneyOrigin::Staff { label: None },
            status: crate::sale::MoneyStatus::Posted,
            day: None,
            amount: matched.into(),
            unmatched: 0.into(),
            journal: None,
            customer: None,
            statement: StatementStatus::Unconfirmed,
        };

        let attributed = attribute(&[rest], &[part], &order, &[]);
        assert_eq!(attributed.len(), usize::from(counts), "{matched} {number}");
    }
}

#[test]
fn a_transfer_for_an_unpaid_order_does_not_count_for_a_paid_one() {
    let paid = Case::new("pay 100").customer_order("paid", 1);
    let unpaid = [Case::new("edit 8 1").customer_order("unpaid", 2)];
    let booking = |amount: i64| UnassignedMoney {
        number: "U1".to_owned(),
        day: None,
        amount: amount.into(),
        is_of_customer: true,
        is_expense: false,
        other_orders: vec!["unpaid".to_owned()],
        journal: None,
        statement: StatementStatus::Unconfirmed,
    };

    assert_eq!(attribute(&[booking(100)], &[], &paid, &unpaid), []);
    assert_eq!(attribute(&[booking(-100)], &[], &paid, &unpaid).len(), 1);
}

#[test]
fn a_transfer_pays_only_one_of_two_orders_of_its_amount() {
    let waiting = |reference, day| {
        let mut order = Case::new("edit 8 1").customer_order(reference, day);
        order.expect_transfer();
        [order]
    };
    let transfer = [UnassignedMoney {
        number: "U1".to_owned(),
        day: None,
        amount: 100.into(),
        is_of_customer: true,
        is_expense: false,
        other_orders: vec!["old".to_owned(), "new".to_owned()],
        journal: None,
        statement: StatementStatus::Unconfirmed,
    }];

    let (old, new) = (waiting("old", 1), waiting("new", 2));
    let counted = attribute(&transfer, &[], &new[0], &old);
    assert_eq!(counted[0].also_fits, ["#old"]);
    assert_eq!(attribute(&transfer, &[], &old[0], &new), []);

    let mut paid = [Case::new("pay 100").customer_order("new", 2)];
    paid[0].keep_transfers(&counted);
    assert_eq!(attribute(&transfer, &[], &paid[0], &old).len(), 1);
    assert_eq!(attribute(&transfer, &[], &old[0], &paid), []);
}

// An ERP that is restored from a backup.

#[test]
fn a_recorded_shipment_must_be_in_the_erp() {
    #[rustfmt::skip]
    check_without_money(&[
        ("ship 8", "", "lost_shipment -8"),
        ("ship 8", "shipment 5 number=earlier", "lost_shipment -3"),
        // The ERP has given the lost number to a smaller shipment.
        ("ship 8", "shipment 5", "lost_shipment -3"),
        // Staff have entered the shipment again.
        ("ship 8", "shipment 8 number=again", ""),
        // These would otherwise be an excess and a shortfall.
        ("ship 8, refund 10 mug 1", "total 90", "lost_shipment -8"),
        ("ship 5", "open 0", "lost_shipment -5"),
        ("ship 8, cancel", "", "active_sale 0, lost_shipment -8, net_sale 100"),
        ("ship 8", "service", ""),
    ]);
}

#[test]
fn goods_that_the_erp_has_shipped_must_not_vanish() {
    const REMOVED: &str = "ship 8, edit 0 1";
    #[rustfmt::skip]
    check(Case::new, &[
        // The shop has removed the line, after the parcel had left or before.
        (REMOVED, "shipment 8; open 0, total 20", "lost_shipment -8"),
        (REMOVED, "shipment 8; lost, total 20", "lost_shipment -8"),
        ("edit 0 1", "shipment 1; open 0, total 20", "lost_shipment -1"),
        (REMOVED, "shipment 8; shipment 5, returned 5, open 0, total 20", "lost_shipment -3"),
        (REMOVED, "shipment 8; shipment 8, returned 8, total 20", ""),
        // The loss is remembered until staff have entered all of it again.
        (REMOVED, "shipment 8; lost; no sale; no sections; lost, total 20", "lost_shipment -8"),
        (REMOVED, "shipment 8; lost; shipment 5; shipment 7, returned 7, open 0, total 20", "lost_shipment -1"),
        (REMOVED, "shipment 8; lost; shipment 8 number=again, returned 8, total 20", ""),
        (REMOVED, "shipment 8; lost; unnamed, shipment 8, returned 8, total 20", ""),
        // The order's unit has gone with its line, and a kit has only the figures of its components.
        (REMOVED, "grams 4, shipment 2; grams 4, shipment 1, returned 1, open 0, total 20", "lost_shipment -1"),
        (REMOVED, "kits 8, shipment 16; kits 0, shipment 16, open 0, total 20", ""),
        (REMOVED, "kits 8, shipment 16; kits 0, shipment 10, open 0, total 20", "lost_shipment 0"),
        // The ledger has neither a piece beyond the order, nor a replacement.
        ("ship 8", "shipment 9; ", "lost_shipment -9"),
        ("ship 8", "shipment 9; ; shipment 8", "lost_shipment -1"),
        ("ship 8", "shipment 8, returned 1, shipment 1 number=again; shipment 8", "lost_shipment -1"),
        // Both rules find these, and they are reported once.
        ("ship 8", "shipment 8; shipment 5", "lost_shipment -3"),
        ("ship 8", "shipment 8; lost", "lost_shipment -8"),
        ("ship 8", "kits 8, shipment 16; kits 0", "lost_shipment -8"),
    ]);
}

#[test]
fn a_kit_is_lost_only_together_with_its_shipment() {
    #[rustfmt::skip]
    check_without_money(&[
        ("ship 8", "kits 0", "lost_shipment -8"),
        ("ship 8", "kits 5, shipment 10 number=earlier", "lost_shipment -3"),
        ("ship 8", "kits 8, shipment 16 number=again", ""),
        ("ship 8, return 1, refund 10", "kits 7, shipment 16, returned 2, total 90", ""),
        ("ship 8, return 1, refund 10", "kits 7, shipment 16 number=again, returned 2, total 90", ""),
        ("ship 8, return 8, refund 80", "kits 0, returned 0, total 20", "lost_shipment -8"),
    ]);
}

#[test]
fn a_shipment_without_items_is_lost_only_if_the_sale_has_none() {
    let mut case = Case::new("edit 8 1");
    let second_part = r#"{"orderId":"o","externalShipmentId":"s (2)","last":false}"#;
    let event = LedgerEvent::Shipped(parse(second_part));
    case.ledger = case.ledger.apply(&event).unwrap();

    assert_eq!(case.follow(""), "lost_shipment 0");
    assert_eq!(case.follow("shipment 5"), "");
}

#[test]
fn a_lost_shipment_does_not_hide_that_a_line_is_short() {
    let ledger = play("ship 5").unwrap();
    assert!(is_short(&ledger, &sale("open 0"), &[]));
    assert!(!is_short(&ledger, &sale(""), &[]));
}

#[test]
fn a_posted_invoice_must_not_vanish() {
    const ORDER: &str = "edit 8 1";
    const LOST: &str = "lost_invoice -100";
    #[rustfmt::skip]
    check(Case::new, &[
        (ORDER, "invoice 100; ", LOST),
        (ORDER, "invoice 100; ; ; ", LOST),
        (ORDER, "invoice 100; no sale; ", LOST),
        (ORDER, "invoice 100; ; no sale; no sections; ", LOST),
        // The backup has the invoice as a new draft, or an earlier one that staff have cancelled.
        (ORDER, "invoice 100; invoice 100 draft", LOST),
        (ORDER, "invoice 100 number=I2; invoice 100 cancelled", LOST),
        // The backup has only the first of two equal invoices.
        (ORDER, "invoice 50, invoice 50 number=I2; invoice 50", "lost_invoice -50"),
        // The backup lacks a second invoice, and the credit note that took it back.
        (ORDER, "invoice 100, invoice 20 number=I2, credit 20; invoice 100", "lost_invoice -20"),
        // Staff have entered it again, or have invoiced the sale anew.
        (ORDER, "invoice 100; ; invoice 100", ""),
        (ORDER, "invoice 100; ; invoice 40 number=I2", LOST),
        (ORDER, "invoice 100; ; invoice 40 number=I2, invoice 60 number=I3", ""),
        (ORDER, "invoice 100; ; invoice 100 number=I2 collective; invoice 100 number=I2 cancelled", ""),
    ]);
}

#[test]
fn what_staff_do_to_an_invoice_does_not_make_it_lost() {
    const ORDER: &str = "edit 8 1";
    #[rustfmt::skip]
    check(Case::new, &[
        (ORDER, "invoice 100 draft; ", ""),
        (ORDER, "invoice 100; invoice 100 cancelled; ", ""),
        (ORDER, "invoice 100; invoice 100 reset; ", ""),
        (ORDER, "invoice 100; invoice 90 reset number=", ""),
        (ORDER, "invoice 100; invoice 100 number=I7", ""),
        (ORDER, "invoice 40; invoice 40 number=I7", ""),
        (ORDER, "invoice 40 collective; invoice 30 collective", ""),
    ]);
}

// Sections that a sale lacks, and stored comparisons of another shape.

#[test]
fn a_missing_section_is_not_checked() {
    let mut case = Case::with_payouts("pay 100, ship 8, refund 30");
    let finished = Sale {
        is_finished: true,
        ..Sale::default()
    };
    case.follow("shipment 8, invoice 100, credit 30, payment 100, payout 30");
    assert_eq!(case.compare(&finished), "");

    let last = case.last.unwrap();
    assert_eq!((last.erp_net_sale, last.erp_net_paid), (None, None));
    assert_eq!(last.lines, []);
}

#[test]
fn lines_and_shipments_alone_show_only_a_shortfall_or_a_cancellation() {
    for (events, facts, expected) in [
        ("pay 100, ship 8", "", ""),
        ("pay 100, ship 8", "shipment 9", ""),
        ("pay 100, hold", "", ""),
        ("pay 100, ship 5", "shipment 5, open 0", "shortfall -3"),
        ("ship 5", "shipment 5, cancelled", "cancelled_sale 0"),
    ] {
        let sale = Sale {
            dispatch: None,
            returns: None,
            books: None,
            money: None,
            ..sale(facts)
        };
        let result = Case::new(events).compare(&sale);
        assert_eq!(result, expected, "{events}: {facts}");
    }
}

#[test]
fn a_stored_comparison_of_single_payments_is_read_and_remembered() {
    let stored = br#"{"shopNetSale":"100","erpNetSale":"100",
        "books":{"total":"100","toInvoice":"0","reversed":"0",
            "documents":[{"kind":"invoice","number":"I1","posted":true,"total":"100"}]},
        "payments":[{"name":"100","shop":"100","erp":"90","sameCustomer":true}],
        "differences":[{"kind":"payment","name":"100","shop":"100","erp":"90"}]}"#;
    let last = Comparison::read(&json::parse(stored).unwrap()).unwrap();
    assert!(last.has(DifferenceKind::Payment));

    let mut case = Case::new("pay 100");
    case.last = Some(last);
    assert_eq!(case.follow(""), "lost_invoice -100, net_paid -100");
}
