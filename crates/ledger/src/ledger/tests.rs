//! Sequences of events, and the money and goods that they leave.

use model::body::Body;
use model::json;

use super::*;

pub(crate) fn parse<T: Body>(text: &str) -> T {
    T::parse(&json::parse(text.as_bytes()).expect("JSON")).expect("a valid body")
}

/// An order of mugs at 10 and books at 20.
pub(crate) fn order(mugs: i64, books: i64) -> Order {
    let lines = [("mug", mugs, 10), ("book", books, 20)]
        .into_iter()
        .filter(|(_, qty, _)| *qty > 0);
    let lines: Vec<String> = lines
        .map(|(id, qty, price)| {
            format!(
                r#"{{"lineId":"{id}","sku":"{id}","qty":{qty},"total":{}}}"#,
                qty * price
            )
        })
        .collect();
    parse(&format!(
        r#"{{"customerId":"c","currency":"EUR","pricesIncludeTax":true,"items":[{}],"totals":{{"gross":{}}}}}"#,
        lines.join(","),
        mugs * 10 + books * 20
    ))
}

/// The order of 8 mugs and a book, with a discount as a line of its own.
fn with_discount(amount: Decimal) -> Order {
    let mut order = order(8, 1);
    let line = format!(r#"{{"lineId":"fee","kind":"discount","qty":1,"total":"-{amount}"}}"#);
    order.items.push(parse(&line));
    order.totals.as_mut().unwrap().gross = Some(Decimal::ONE_HUNDRED - amount);
    order
}

/// The order of 8 mugs and a book, with another price for each mug.
fn with_mugs_at(price: Decimal) -> Order {
    let mut order = order(8, 1);
    let mugs = price * Decimal::from(8);
    order.items[0].total = Some(mugs);
    order.totals.as_mut().unwrap().gross = Some(mugs + Decimal::from(20));
    order
}

/// Plays steps such as `pay 100, refund 10 mug 1` on an exported order of 8 mugs and a book, which
/// costs 100. A refund's id is its amount, and so is the reference of a reversal of a payment of 100.
pub(crate) fn play(steps: &str) -> Result<Ledger, LedgerRejection> {
    let money = |amount: &str, rest: &str| {
        format!(r#"{{"orderId":"o","currency":"EUR","amount":"{amount}"{rest}}}"#)
    };
    let items = |id: &str, qty: &str| format!(r#","items":[{{"lineId":"{id}","qty":{qty}}}]"#);
    let event = |step: &str| match step.split(' ').collect::<Vec<_>>()[..] {
        ["pay", amount] => LedgerEvent::Paid(
            String::new(),
            parse(&money(
                amount,
                r#","method":"card","paidAt":"2027-01-02T00:00:00Z""#,
            )),
        ),
        ["refund", amount] => LedgerEvent::Refunded(amount.to_owned(), parse(&money(amount, ""))),
        ["refund", amount, "later"] => LedgerEvent::Refunded(
            amount.to_owned(),
            parse(&money(amount, r#","refundedAt":"2027-01-03T00:00:00Z""#)),
        ),
        ["refund", amount, id, qty] => {
            LedgerEvent::Refunded(amount.to_owned(), parse(&money(amount, &items(id, qty))))
        }
        ["refund", amount, "for", qty, "mugs"] => {
            let line = format!(r#","items":[{{"lineId":"mug","qty":{qty},"amount":"{amount}"}}]"#);
            LedgerEvent::Refunded(amount.to_owned(), parse(&money(amount, &line)))
        }
        ["discount", amount] => {
            LedgerEvent::Amended(Box::new(with_discount(amount.parse().unwrap())))
        }
        ["price", price] => LedgerEvent::Amended(Box::new(with_mugs_at(price.parse().unwrap()))),
        ["delete", id] => LedgerEvent::RefundDeleted(id.to_owned()),
        ["edit", mugs, books] => LedgerEvent::Amended(Box::new(order(
            mugs.parse().unwrap(),
            books.parse().unwrap(),
        ))),
        ["ship", qty] => LedgerEvent::Shipped(parse(&format!(
            r#"{{"orderId":"o","externalShipmentId":"s"{}}}"#,
            items("mug", qty)
        ))),
        ["return", qty] => {
            LedgerEvent::Returned(parse(&format!(r#"{{"latest":"r"{}}}"#, items("mug", qty))))
        }
        ["reverse", amount] => {
            let payment = ReversedPayment {
                id: Some(String::new()),
                reference: None,
                amount: Decimal::ONE_HUNDRED,
            };
            let reversal = format!(r#"{{"reference":"{amount}","amount":"{amount}"}}"#);
            LedgerEvent::PaymentReversed(payment, parse(&reversal))
        }
        ["withdraw", amount] => {
            let payment = ReversedPayment {
                id: Some(String::new()),
                reference: None,
                amount: amount.parse().unwrap(),
            };
            let reversal = format!(r#"{{"reference":"never","amount":"{amount}"}}"#);
            LedgerEvent::PaymentWithdrawn(payment, parse(&reversal))
        }
        ["via", id, via] => {
            let via = model::refund::ReturnedVia::from_text(via).unwrap();
            LedgerEvent::RefundReturned(id.to_owned(), via)
        }
        ["pay", amount, "in", "full"] => {
            let rest = r#","method":"card","inFull":true"#;
            LedgerEvent::Paid(String::new(), parse(&money(amount, rest)))
        }
        ["overpay", amount] => {
            LedgerEvent::Overpaid(String::new(), parse(&money(amount, r#","method":"card""#)))
        }
        ["finish"] => LedgerEvent::Fulfilled,
        ["accept"] => LedgerEvent::UnderpaymentAccepted,
        ["hold"] => LedgerEvent::Held(true),
        ["cancel"] => LedgerEvent::State(StateEvent::CancelledInErp),
        ["reopen"] => LedgerEvent::State(StateEvent::Reopened { is_exported: true }),
        _ => panic!("unknown step: {step}"),
    };
    let exported = Ledger::new(order(8, 1)).apply(&LedgerEvent::State(StateEvent::Exported))?;
    steps
        .split(", ")
        .try_fold(exported, |ledger, step| ledger.apply(&event(step)))
}

#[test]
fn a_refund_credits_the_sale_or_repays_an_overpayment() {
    // Repaid, credited, net sale, owed to the customer, and mugs to ship.
    for (steps, expected) in [
        ("pay 100, refund 10", [0, 10, 90, 0, 8]),
        ("pay 100, edit 5 1", [0, 0, 70, 30, 5]),
        ("pay 100, edit 5 1, refund 30", [30, 0, 70, 0, 5]),
        ("pay 100, refund 30, edit 5 1", [30, 0, 70, 0, 5]),
        ("pay 100, edit 5 1, refund 40", [30, 10, 60, 0, 5]),
        ("pay 100, edit 3 1, refund 50", [50, 0, 50, 0, 3]),
        (
            "pay 100, edit 5 1, refund 30, edit 7 1",
            [30, 0, 90, -20, 7],
        ),
        ("pay 100, edit 11 1, pay 30", [0, 0, 130, 0, 11]),
        ("pay 100, edit 1 0, refund 90", [90, 0, 10, 0, 1]),
        ("pay 100, edit 7 1, refund 10 mug 1", [10, 0, 90, 0, 7]),
        ("pay 100, edit 7 1, refund 20 mug 2", [10, 10, 80, 0, 6]),
        ("pay 100, refund 20 mug 2, edit 7 1", [10, 10, 80, 0, 6]),
        ("pay 100, refund 20 mug 2, edit 8 0", [0, 20, 60, 20, 6]),
        ("pay 100, edit 8 0, refund 20 book 1", [20, 0, 80, 0, 8]),
        (
            "pay 100, edit 5 1, refund 30, refund 5, delete 30",
            [0, 5, 65, 30, 5],
        ),
        (
            "pay 100, refund 10 mug 1, ship 7, return 1",
            [0, 10, 90, 0, 0],
        ),
        (
            "pay 100, ship 7, return 1, refund 10 mug 1",
            [0, 10, 90, 0, 1],
        ),
        ("pay 100, edit 8 0, refund 20 mug 2", [0, 20, 60, 20, 6]),
        (
            "pay 100, edit 7 1, refund 7, refund 10 mug 1",
            [10, 7, 83, 0, 7],
        ),
        ("pay 100, discount 5, refund 5", [5, 0, 95, 0, 8]),
        ("pay 100, discount 5, refund 10 mug 1", [0, 10, 85, 5, 7]),
        ("pay 100, discount 2, refund 9 for 1 mugs", [0, 9, 89, 2, 7]),
        ("pay 100, price 9, refund 10 for 8 mugs", [8, 2, 90, 0, 8]),
        ("pay 100, price 9, refund 9 mug 1", [0, 9, 83, 8, 7]),
        ("pay 100, price 9, refund 8 for 8 mugs", [8, 0, 92, 0, 8]),
        ("pay 100, refund 80 mug 8, discount 25", [5, 75, 0, 20, 0]),
        ("cancel, pay 100", [0, 0, 0, 100, 8]),
        ("cancel, pay 130", [0, 0, 0, 130, 8]),
        ("cancel, pay 130, reopen, edit 9 1", [0, 0, 110, 20, 9]),
        (
            "pay 100, refund 10 mug 1, edit 9 1, edit 8 1",
            [0, 10, 90, 0, 7],
        ),
        (
            "pay 100, refund 20 book 1, edit 10 1, edit 10 0",
            [20, 0, 100, -20, 10],
        ),
        ("refund 10, pay 90", [0, 10, 90, 0, 8]),
        ("refund 10, pay 90, edit 5 1", [10, 0, 70, 20, 5]),
        ("refund 20 book 1, pay 80, edit 8 0", [20, 0, 80, 0, 8]),
        ("refund 10 later, pay 100", [0, 10, 90, 0, 8]),
        ("refund 10, pay 90, cancel", [0, 10, 0, 90, 8]),
        ("pay 100, cancel, refund 10, reopen", [0, 10, 90, 0, 8]),
    ] {
        let ledger = play(steps).unwrap();
        let balance = ledger.balance();
        let mugs = ledger.goods_of(&ledger.order.items[0]).open();
        let actual = [
            balance.repaid,
            balance.credited(),
            balance.net_sale().unwrap(),
            balance.owed().unwrap(),
            mugs,
        ];
        assert_eq!(actual, expected.map(Decimal::from), "{steps}");
    }
}

#[test]
fn the_refund_of_an_excess_payment_credits_nothing() {
    // Credited, net sale, owed to the customer, and mugs to ship.
    #[rustfmt::skip]
    let rows = [
        ("overpay 100", [0, 100, 100, 8]),
        ("overpay 100, refund 100", [0, 100, 0, 8]),
        ("overpay 100, refund 100 mug 8", [0, 100, 0, 8]),
        ("overpay 100, refund 60, refund 40", [0, 100, 0, 8]),
        ("overpay 100, refund 100, delete 100", [0, 100, 100, 8]),
        ("overpay 100, reverse 100", [0, 100, 0, 8]),
        ("overpay 100, cancel, refund 100", [0, 0, 100, 8]),
        ("edit 11 1, overpay 100, refund 70", [0, 130, 0, 11]),
        // What goes beyond the excess, or is for goods, is a credit as always.
        ("overpay 100, refund 110 mug 1", [10, 90, 0, 7]),
        ("overpay 100, refund 10 mug 1", [10, 90, 100, 7]),
        ("overpay 6, refund 10 mug 1", [10, 90, 6, 7]),
        ("overpay 6, refund 16 mug 1", [10, 90, 0, 7]),
        ("overpay 100, refund 10 mug 1, refund 100", [10, 90, 0, 7]),
        ("refund 10 mug 1, overpay 100, refund 100", [10, 90, 0, 7]),
    ];

    for (steps, expected) in rows {
        let ledger = play(&format!("pay 100, {steps}")).unwrap();
        let balance = ledger.balance();
        let actual = [
            balance.credited(),
            balance.net_sale().unwrap(),
            balance.owed().unwrap(),
            ledger.goods_of(&ledger.order.items[0]).open(),
        ];
        assert_eq!(actual, expected.map(Decimal::from), "{steps}");
    }
}

#[test]
fn limits_follow_the_balance() {
    for (steps, rejection) in [
        (
            "refund 10, pay 100",
            LedgerRejection::Overpayment(90.into()),
        ),
        (
            "cancel, pay 100, pay 100",
            LedgerRejection::Overpayment(0.into()),
        ),
        (
            "pay 100, edit 5 1, refund 30, edit 7 1, pay 21",
            LedgerRejection::Overpayment(20.into()),
        ),
        (
            "pay 100, edit 5 1, refund 101",
            LedgerRejection::RefundTooHigh(100.into()),
        ),
    ] {
        assert_eq!(play(steps).err(), Some(rejection), "{steps}");
    }
}

#[test]
fn one_function_says_whether_an_order_may_ship() {
    for (steps, stop, should_cancel) in [
        ("pay 30, edit 9 1", None, false),
        ("pay 100, edit 9 1", Some(Stop::Underpaid), false),
        ("pay 100, edit 9 1, pay 10", None, false),
        (
            "cancel, pay 130, reopen, edit 12 1",
            Some(Stop::Underpaid),
            false,
        ),
        ("pay 100, edit 3 1, refund 50", None, false),
        ("pay 100, refund 100", Some(Stop::Refunded), true),
        ("pay 100, ship 1, refund 100", Some(Stop::Refunded), false),
        ("pay 100, edit 9 1, accept", None, false),
        (
            "pay 100, edit 9 1, accept, edit 10 1",
            Some(Stop::Underpaid),
            false,
        ),
        ("pay 100, hold", Some(Stop::OnHold), false),
        ("cancel", Some(Stop::Cancelled), false),
    ] {
        let ledger = play(steps).unwrap();
        assert_eq!(
            (
                ledger.stop(),
                ledger.should_cancel_as_refunded(Decimal::ZERO)
            ),
            (stop, should_cancel),
            "{steps}"
        );
    }
}

#[test]
fn a_return_is_outstanding_until_a_refund_or_an_edit_covers_it() {
    for (step, is_covered) in [
        ("refund 5", false),
        ("refund 10", true),
        ("refund 10 mug 1", true),
        ("edit 7 1", true),
    ] {
        let ledger = play(&format!("pay 100, ship 8, return 1, {step}")).unwrap();
        assert_eq!(!ledger.has_outstanding_return(), is_covered, "{step}");
    }
}

#[test]
fn a_refunded_piece_that_may_have_shipped_is_marked() {
    for (steps, is_marked) in [
        ("ship 7", true),
        ("ship 8", false),
        ("ship 7, return 1", false),
    ] {
        let ledger = play(&format!("pay 100, {steps}, refund 10 mug 1")).unwrap();
        assert_eq!(
            ledger.refunds[0].split.assumed_unshipped == ["mug"],
            is_marked,
            "{steps}"
        );
    }
}

#[test]
fn a_cent_of_rounding_is_not_due() {
    assert_eq!(
        play("pay 100, edit 7 1, refund 9.99").unwrap().refund_due(),
        None
    );
    assert_eq!(
        play("pay 100, edit 7 1, refund 9").unwrap().refund_due(),
        Some(Decimal::ONE)
    );
}

#[test]
fn refunds_without_a_stored_split_get_the_same_one() {
    for steps in [
        "pay 100, refund 5, edit 5 1, refund 30 mug 3",
        "refund 10, pay 90",
        "pay 100, edit 11 1, refund 10",
        "pay 100, refund 10 mug 1",
    ] {
        let ledger = play(steps).unwrap();
        let mut old = Ledger {
            refunds: Vec::new(),
            was_paid_in_full: false,
            ..ledger.clone()
        };
        old.add_refunds_without_split(
            ledger
                .refunds
                .iter()
                .map(|entry| (entry.id.clone(), entry.refund.clone()))
                .collect(),
        );
        assert_eq!(old.balance(), ledger.balance(), "{steps}");
    }
}

#[test]
fn a_payment_booked_by_hand_counts_beyond_the_total_only_after_an_edit() {
    let mut ledger = play("edit 8 1").unwrap();
    ledger.book_payment_by_hand(130.into(), model::time::Timestamp::default());
    assert_eq!((ledger.paid(), ledger.refund_due()), (100.into(), None));

    let raise = LedgerEvent::Amended(Box::new(order(11, 1)));
    let raised = ledger.apply(&raise).unwrap();
    assert_eq!((raised.paid(), raised.payment_due()), (130.into(), None));
}

#[test]
fn the_pieces_of_a_refund_booked_by_hand_count_like_those_of_any_other() {
    for steps in [
        "edit 8 1",
        "pay 100",
        "pay 100, ship 8",
        "pay 100, ship 6, return 1",
        "pay 100, edit 7 1",
        "pay 100, edit 8 0",
        "pay 100, edit 0 1",
    ] {
        let sent = play(&format!("{steps}, refund 10 mug 1")).unwrap();

        let mut by_hand = play(steps).unwrap();
        let booking = RefundBooking {
            is_before_payment: by_hand.paid.is_zero(),
            ..RefundBooking::default()
        };
        by_hand.book_refund_by_hand(sent.refunds[0].refund.clone(), booking);

        assert_eq!(by_hand.balance(), sent.balance(), "{steps}");
        assert!(by_hand.goods().eq(sent.goods()), "{steps}");
    }
}

fn mere_amount(amount: u32) -> model::refund::Refund {
    parse(&format!(
        r#"{{"orderId":"o","currency":"EUR","amount":"{amount}"}}"#
    ))
}

#[test]
fn a_cancellation_counts_the_whole_payment_that_was_booked_by_hand() {
    let mut ledger = play("edit 8 1").unwrap();
    ledger.book_payment_by_hand(130.into(), model::time::Timestamp::default());

    let cancel = LedgerEvent::State(StateEvent::CancelRequested(CancelledBy::Shop));
    let cancelled = ledger.apply(&cancel).unwrap();
    let cancelled = cancelled
        .apply(&LedgerEvent::State(StateEvent::CancelledInErp))
        .unwrap_or(cancelled);

    assert_eq!(cancelled.refund_due(), Some(130.into()));
    assert_eq!(cancelled.paid_by_hand().unwrap().counted, 130.into());
}

#[test]
fn a_refund_that_is_booked_by_hand_ahead_of_its_payment_moves_money_once_that_is_booked() {
    for (is_before_payment, payment, net_paid) in [(false, 100, 90), (true, 90, 90)] {
        let mut ledger = play("edit 8 1").unwrap();
        let booking = RefundBooking {
            is_before_payment,
            ..RefundBooking::default()
        };
        ledger.book_refund_by_hand(mere_amount(10), booking);
        ledger.book_payment_by_hand(payment.into(), model::time::Timestamp::default());

        assert_eq!(ledger.paid(), payment.into());
        assert_eq!(ledger.balance().net_paid(), net_paid.into());
    }
}

#[test]
fn a_refund_booked_by_hand_credits_no_more_than_the_total() {
    let mut ledger = play("pay 100, reverse 20, edit 6 1").unwrap();
    ledger.book_refund_by_hand(mere_amount(100), RefundBooking::default());

    assert_eq!(ledger.balance().credited(), 80.into());
    assert_eq!(ledger.payment_due(), Some(20.into()));
}

#[test]
fn an_abandoned_order_stays_abandoned() {
    use StateEvent::{Exported, Reopened, Resubmitted, Withdrawn};
    for event in [
        Resubmitted,
        Exported,
        Withdrawn(CancelledBy::Shop),
        Reopened { is_exported: false },
    ] {
        assert_eq!(
            OrderState::Abandoned.apply(event),
            Err(LedgerRejection::WrongState(OrderState::Abandoned))
        );
    }
}

#[test]
fn a_payment_that_crosses_a_cancellation_counts_as_the_whole_price() {
    assert_eq!(
        play("cancel, pay 90, reopen, edit 7 1")
            .unwrap()
            .payment_due(),
        None
    );
    assert_eq!(
        play("cancel, pay 90, reopen, edit 7 2")
            .unwrap()
            .payment_due(),
        Some(20.into())
    );
}
