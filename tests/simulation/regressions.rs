//! Sequences that once failed, and that the generator rarely finds.

use connector::erp::bookkeeping::InvoiceWhen;

use crate::generator::{Discount, Event, Method, Sequence, Setup, Step, Webhook};
use crate::play;
use Event::{
    CancelAtDesk, CancelInErp, ChangeAddress, DeleteRefund, Edit, Pay, RefundPiece, RefundRest,
    Reopen, ShipAll,
};

const BY_CARD: Setup = Setup {
    method: Method::Card,
    ordered: [3, 2],
    erp_amends: true,
    has_clerk: true,
    prefers_shop: false,
    invoice: None,
    books_payments: true,
    pays_out: true,
};

const BY_TRANSFER: Setup = Setup {
    method: Method::Transfer,
    ordered: [2, 0],
    ..BY_CARD
};

fn with(event: Event, webhook: Webhook) -> Step {
    Step {
        webhook,
        ..Step::plain(event)
    }
}

fn assert_properties_hold(setup: Setup, steps: &[Step]) {
    let sequence = Sequence {
        setup,
        steps: steps.to_vec(),
    };
    let (world, verdict) = play(&sequence, None);
    assert_eq!(verdict, Ok(()), "\n{sequence}{world}");
}

#[test]
fn an_edit_during_a_full_refund_arrives_when_that_refund_is_deleted() {
    let events = [
        ShipAll,
        Edit(0, 2),
        RefundRest,
        Edit(1, -2),
        ChangeAddress,
        DeleteRefund,
    ];
    assert_properties_hold(BY_CARD, &events.map(Step::plain));
}

#[test]
fn a_piece_that_is_refunded_after_a_discount_does_not_ship() {
    for discount in [Discount::NegativeFee, Discount::Coupon] {
        let events = [Event::Discount(discount), RefundPiece(0)];
        assert_properties_hold(BY_CARD, &events.map(Step::plain));
    }
}

#[test]
fn a_lost_parcel_that_staff_enter_again_under_another_number_counts_once() {
    let events = [
        Event::ShipPiece(1),
        Event::RestoreBackup(1),
        Event::ShipPiece(0),
    ];
    assert_properties_hold(BY_CARD, &events.map(Step::plain));
}

#[test]
fn a_raised_order_that_is_paid_cancelled_reopened_and_raised_again_is_underpaid() {
    let setup = Setup {
        invoice: Some(InvoiceWhen::Shipped),
        ..BY_TRANSFER
    };
    let steps = [
        with(Edit(1, 2), Webhook::Lost),
        with(Pay, Webhook::Late),
        Step::plain(CancelAtDesk),
        with(Reopen, Webhook::Lost),
        Step::plain(Edit(0, 1)),
    ];
    assert_properties_hold(setup, &steps);
}

#[test]
fn a_raised_order_that_is_paid_cancelled_reopened_and_reduced_is_overpaid() {
    let setup = Setup {
        method: Method::CashOnDelivery,
        erp_amends: false,
        ..BY_CARD
    };
    let steps = [
        with(Edit(1, 1), Webhook::Lost),
        with(Pay, Webhook::Lost),
        Step::plain(CancelInErp),
        with(Reopen, Webhook::Late),
        Step::plain(Edit(0, -2)),
    ];
    assert_properties_hold(setup, &steps);
}

#[test]
fn a_raised_order_that_is_paid_during_its_cancellation_and_raised_again_is_underpaid() {
    let steps = [
        with(Edit(1, 2), Webhook::Lost),
        Step::plain(CancelAtDesk),
        Step {
            erp_lags: true,
            ..Step::plain(Pay)
        },
        with(Reopen, Webhook::Lost),
        Step::plain(Edit(0, 1)),
    ];
    assert_properties_hold(BY_TRANSFER, &steps);
}
