//! Sequences that once failed, and that the generator rarely finds.

use connector::erp::bookkeeping::InvoiceWhen;
use order_service::issues::IssueCode;

use crate::generator::{
    Accuracy, BookingFault, Direction, Discount, Dispute, EVERYTHING, Erp, ErpEdit, Event, Link,
    ManualReturn, Method, Sequence, Setup, Step, Webhook,
};
use crate::play;
use crate::world::World;
use Event::{
    CancelAtDesk, CancelInErp, ChangeAddress, DeleteRefund, Edit, Pay, RefundPiece, RefundRest,
    Reopen, ShipAll,
};

const BY_CARD: Setup = Setup {
    method: Method::Card,
    ordered: [3, 2],
    erp: Erp::FollowsLedger,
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
fn one_issue_reports_both_the_credit_note_and_the_payout_of_a_deleted_refund() {
    let setup = Setup {
        invoice: Some(InvoiceWhen::Paid),
        ..BY_CARD
    };
    assert_properties_hold(setup, &[RefundPiece(1), DeleteRefund].map(Step::plain));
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

/// The coupon takes 8 off the order, and a mug then costs 8 too.
#[test]
fn a_discount_that_equals_a_refunded_piece_is_reported_as_owed_after_the_answer() {
    let open_codes = |world: &World| -> Vec<IssueCode> {
        let issues = world.service.open_issues();
        issues.iter().map(|issue| issue.code).collect()
    };
    let steps = [Event::Discount(Discount::Coupon), RefundPiece(0)].map(Step::plain);

    for invoice in [InvoiceWhen::Paid, InvoiceWhen::Shipped] {
        let setup = Setup {
            ordered: [3, 1],
            invoice: Some(invoice),
            pays_out: false,
            ..BY_CARD
        };
        assert_properties_hold(setup, &steps);

        let mut world = World::new(setup, None);
        for step in steps {
            world.play(step);
        }
        world.catch_up();
        assert_eq!(open_codes(&world), [IssueCode::RefundMayBeDiscount]);

        world.play(Step::plain(Event::Answer));
        world.catch_up();
        assert_eq!(open_codes(&world), [IssueCode::PaidNotRefunded]);
        assert_eq!(world.service.ledger.refund_due(), Some(8.into()));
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
fn further_goods_under_the_number_of_a_lost_parcel_are_reported_if_they_are_lost_too() {
    let events = [
        Event::ShipPiece(0),
        Event::RestoreBackup(2),
        ShipAll,
        Event::RestoreBackup(2),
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
        erp: Erp::FollowsMessages,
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

/// Plays the events without any disturbance, and returns the world after the clerk's work.
fn world_after(setup: Setup, events: &[Event]) -> World {
    let sequence = Sequence {
        setup,
        steps: events.iter().copied().map(Step::plain).collect(),
    };
    let (world, verdict) = play(&sequence, None);
    assert_eq!(verdict, Ok(()), "\n{sequence}{world}");
    world
}

#[test]
fn a_lost_parcel_is_reported_although_the_shop_has_removed_its_line() {
    use Event::{RefundAmount, RestoreBackup, ShipPiece};

    let setup = Setup {
        method: Method::CashOnDelivery,
        ordered: [1, 1],
        ..BY_CARD
    };
    let events = [
        ShipPiece(1),
        RestoreBackup(1),
        Edit(1, -1),
        RefundAmount(20),
    ];

    let sale = world_after(setup, &events).sale.unwrap();
    assert_eq!((sale.shipped(1), sale.kept(1)), (1, 0));
}

#[test]
fn a_lost_parcel_of_a_removed_line_is_reported_although_another_one_is_left() {
    use Event::{RestoreBackup, ShipPiece};

    let events = [ShipPiece(1), ShipPiece(1), RestoreBackup(1), Edit(1, -2)];
    let setup = Setup {
        has_clerk: false,
        ..BY_CARD
    };

    let world = world_after(setup, &events);
    assert!(world.service.issues.has_open(&[IssueCode::ShipmentMissing]));
}

/// The shop refunds all 80 and reduces the order to 70, and the service sees both at once. It
/// cannot send that refund, so the clerk books it by hand.
#[test]
fn a_refund_that_was_booked_by_hand_is_taken_back_after_its_deletion() {
    let setup = Setup {
        method: Method::CashOnDelivery,
        ..BY_CARD
    };
    let mut world = World::new(setup, None);
    world.play(with(RefundRest, Webhook::Lost));
    world.play(with(Reopen, Webhook::Lost));
    world.play(Step::plain(Edit(0, -1)));
    world.catch_up();

    let not_sent = world.service.issues.open(IssueCode::RefundNotSent).next();
    let not_sent = not_sent.cloned().unwrap();
    world.service.close(&not_sent);
    assert_eq!(world.service.ledger.balance().refunded, 80.into());

    world.play(Step::plain(DeleteRefund));
    assert!(world.service.issues.has_open(&[IssueCode::RefundDeleted]));

    assert_eq!(crate::judge(&mut world), Ok(()), "\n{world}");
    assert_eq!(world.service.ledger.balance().refunded, 0.into());
}

#[test]
fn a_refund_that_was_not_sent_does_not_hide_missing_goods_that_cost_more() {
    let setup = Setup {
        method: Method::CashOnDelivery,
        ordered: [2, 0],
        ..BY_CARD
    };
    let steps = [
        Step::plain(Event::RefundTax),
        Step::plain(Event::RefundAmount(10)),
        with(Event::RefundAmount(10), Webhook::Late),
        Step::plain(Edit(0, -1)),
        Step::plain(Edit(0, 1)),
        Step::plain(Event::EditInErp(ErpEdit::DropDelivery)),
    ];
    assert_properties_hold(setup, &steps);
}

#[test]
fn a_refund_that_notes_a_chargeback_is_recorded_although_a_reduction_overtakes_it() {
    let full_refund = Event::RefundByHand(EVERYTHING, ManualReturn::NotAtAll);
    let steps = [
        Step::plain(Event::Chargeback(EVERYTHING, Dispute::OnHold)),
        with(full_refund, Webhook::Lost),
        with(Reopen, Webhook::Late),
        Step::plain(Edit(1, -2)),
    ];
    assert_properties_hold(BY_CARD, &steps);
}

#[test]
fn what_a_refund_pays_above_a_lowered_price_counts_for_a_return() {
    let setup = Setup {
        method: Method::CashOnDelivery,
        ordered: [1, 1],
        has_clerk: false,
        ..BY_CARD
    };
    let events = [
        ShipAll,
        Event::Return(1),
        Event::RefundAmount(17),
        RefundPiece(0),
        Event::ChangePrice(0, -3),
    ];

    let world = world_after(setup, &events);
    assert!(!world.service.ledger.has_outstanding_return());
}

#[test]
fn drafts_from_a_backup_are_posted_if_together_they_are_right_for_the_reduced_order() {
    let setup = Setup {
        method: Method::CashOnDelivery,
        ordered: [1, 1],
        invoice: Some(InvoiceWhen::Paid),
        has_clerk: false,
        ..BY_CARD
    };
    let steps = [
        Step::plain(Event::RefundByHand(10, ManualReturn::Bank)),
        with(RefundPiece(1), Webhook::Lost),
        Step::plain(Event::EditInErp(ErpEdit::DeleteCreditNote)),
        Step::plain(Pay),
        Step::plain(Event::EditInErp(ErpEdit::RemovePiece(0))),
        with(Event::Hold, Webhook::Lost),
        Step::plain(Edit(0, -1)),
        Step::plain(Event::RestoreBackup(1)),
    ];
    assert_properties_hold(setup, &steps);
}

#[test]
fn a_matching_that_a_restore_has_undone_is_left_to_staff() {
    let events = [
        Edit(0, -2),
        Event::Invoice,
        Event::RefundByHand(10, ManualReturn::Bank),
        Event::RestoreBackup(1),
    ];
    let setup = Setup {
        ordered: [3, 0],
        ..BY_CARD
    };
    assert_properties_hold(setup, &events.map(Step::plain));
}

#[test]
fn goods_that_staff_release_before_the_answer_about_a_chargeback_are_reported() {
    let events = [
        Event::RefundByHand(10, ManualReturn::NotAtAll),
        Event::Chargeback(10, Dispute::Recorded),
        Event::EditInErp(ErpEdit::Confirm),
    ];
    assert_properties_hold(BY_CARD, &events.map(Step::plain));
}

#[test]
fn an_invoice_for_another_part_of_the_sale_does_not_replace_a_lost_one() {
    let setup = Setup {
        method: Method::CashOnDelivery,
        ..BY_CARD
    };
    let steps = [
        Step::plain(Event::Invoice),
        Step::plain(Event::RestoreBackup(1)),
        Step::plain(Edit(0, 1)),
        Step::plain(RefundPiece(1)),
        Step::plain(Event::Invoice),
        Step {
            erp_lags: true,
            ..Step::plain(Edit(1, 2))
        },
    ];
    assert_properties_hold(setup, &steps);
}

#[test]
fn the_third_mug_ships_only_if_the_refund_was_for_a_broken_one() {
    for erp in Erp::ALL {
        let setup = Setup {
            ordered: [3, 0],
            erp,
            invoice: Some(InvoiceWhen::Shipped),
            ..BY_CARD
        };

        for (refund, open) in [(Event::RefundBrokenPiece(0), 1), (RefundPiece(0), 0)] {
            let world = world_after(setup, &[Event::ShipPiece(0), Event::ShipPiece(0), refund]);
            assert_eq!(world.sale.unwrap().ready(), [open, 0], "{refund:?}");
        }
    }
}

#[test]
fn only_the_rest_of_a_refund_goes_back_after_a_chargeback_of_a_part() {
    let events = [
        Event::RefundByHand(30, ManualReturn::NotAtAll),
        Event::Chargeback(10, Dispute::Recorded),
    ];
    let world = world_after(BY_CARD, &events);

    // The customer has paid 80, and no further payment has made up for a refund that was too high.
    assert_eq!((world.shop.cash, world.transfers.len()), (50, 1));
}

#[test]
fn a_refund_after_a_chargeback_that_may_be_counted_twice_moves_money() {
    let events = [
        Event::RefundByHand(30, ManualReturn::NotAtAll),
        Event::Chargeback(10, Dispute::Recorded),
        RefundRest,
    ];
    let world = world_after(BY_CARD, &events);
    assert_eq!(world.shop.cash, 0);
}

#[test]
fn a_shipped_order_that_is_still_called_refunded_after_a_deleted_refund_may_be_asked_about() {
    let events = [
        Event::RefundAmount(3),
        ShipAll,
        Event::RefundByHand(1000, ManualReturn::Dashboard),
        DeleteRefund,
    ];
    let setup = Setup {
        ordered: [2, 0],
        ..BY_CARD
    };
    assert_properties_hold(setup, &events.map(Step::plain));
}

#[test]
fn a_raised_order_with_a_chargeback_and_an_unreturned_refund_ends_paid_for_its_net_sale() {
    let events = [
        Edit(1, 2),
        Event::Chargeback(10, Dispute::Recorded),
        Event::RefundByHand(1000, ManualReturn::NotAtAll),
    ];
    let setup = Setup {
        ordered: [2, 2],
        ..BY_CARD
    };
    assert_properties_hold(setup, &events.map(Step::plain));
}

#[test]
fn a_piece_whose_price_rises_before_its_refund_arrives_does_not_ship() {
    let steps = [
        Step::plain(Event::ChangePrice(1, -3)),
        with(RefundPiece(1), Webhook::Late),
        Step::plain(Event::ChangePrice(1, 2)),
    ];
    assert_properties_hold(BY_CARD, &steps);
}

#[test]
fn a_refund_waits_for_the_edit_of_an_order_that_is_about_to_reopen() {
    let setup = Setup {
        ordered: [3, 2],
        ..BY_TRANSFER
    };
    let lagging = |event| Step {
        erp_lags: true,
        ..Step::plain(event)
    };
    let steps = [
        with(RefundRest, Webhook::Late),
        Step::plain(Reopen),
        lagging(Edit(1, 2)),
        lagging(RefundPiece(0)),
    ];
    assert_properties_hold(setup, &steps);
}

#[test]
fn chargebacks_and_unreturned_refunds_are_set_off_by_their_sums() {
    use Event::{Invoice, RefundByHand, WinDispute};
    const SMALL_CHARGEBACK: Event = Event::Chargeback(10, Dispute::Recorded);
    const DISPUTE: Event = Event::Chargeback(EVERYTHING, Dispute::OnHold);
    const SMALL_REFUND: Event = RefundByHand(3, ManualReturn::NotAtAll);
    const FULL_REFUND: Event = RefundByHand(EVERYTHING, ManualReturn::NotAtAll);

    #[rustfmt::skip]
    let rows: [&[Event]; 7] = [
        // The order is reduced below its refund.
        &[Event::ShipPiece(0), FULL_REFUND, Reopen, DISPUTE, Edit(1, -1)],
        &[Edit(0, 1), SMALL_CHARGEBACK, FULL_REFUND, Edit(1, -1)],
        // The chargeback takes only an overpayment.
        &[Edit(0, -1), SMALL_CHARGEBACK, SMALL_REFUND],
        &[Edit(0, -1), SMALL_CHARGEBACK, FULL_REFUND],
        &[Invoice, SMALL_CHARGEBACK, SMALL_REFUND, Event::CancelInShop],
        // The customer still owes money after the dispute.
        &[Edit(1, 2), SMALL_REFUND, SMALL_CHARGEBACK, WinDispute],
        &[SMALL_CHARGEBACK, WinDispute, SMALL_REFUND, Event::Chargeback(10, Dispute::OnHold), Edit(1, 2)],
    ];

    for events in rows {
        let steps: Vec<Step> = events.iter().copied().map(Step::plain).collect();
        for erp in Erp::ALL {
            let setup = Setup {
                erp,
                invoice: Some(InvoiceWhen::Paid),
                ..BY_CARD
            };
            assert_properties_hold(setup, &steps);
        }
    }
}

#[test]
fn an_unpaid_order_that_is_reduced_below_a_late_refund_ends_with_empty_books() {
    let steps = [
        Step::plain(Event::EditInErp(ErpEdit::Discount)),
        with(Event::RefundAmount(30), Webhook::Lost),
        Step::plain(Edit(0, -1)),
    ];
    for erp in Erp::ALL {
        let setup = Setup { erp, ..BY_TRANSFER };
        assert_properties_hold(setup, &steps);
    }
}

#[test]
fn the_payout_of_a_deleted_refund_hides_neither_of_two_unreturned_ones() {
    let unreturned = Event::RefundByHand(10, ManualReturn::NotAtAll);
    let events = [unreturned, unreturned, RefundPiece(0), DeleteRefund];
    assert_properties_hold(BY_CARD, &events.map(Step::plain));
}

#[test]
fn a_payout_that_a_wrong_booking_has_shortened_is_reported() {
    let wrong = Event::BookMoney(Direction::Outgoing, Link::NamesSale, Accuracy::WrongAmount);
    let steps = [
        Step::plain(Event::RefundByHand(3, ManualReturn::Bank)),
        Step::plain(RefundPiece(0)),
        Step {
            booking_fault: BookingFault::LostResponse(1),
            ..Step::plain(wrong)
        },
        Step::plain(Event::Answer),
    ];
    let setup = Setup {
        invoice: Some(InvoiceWhen::Paid),
        ..BY_CARD
    };
    assert_properties_hold(setup, &steps);
}

#[test]
fn an_invoice_with_a_changed_tax_is_not_posted_for_an_order_that_is_reduced_below_its_credits() {
    let events = [
        RefundPiece(1),
        Event::RefundAmount(30),
        Event::EditInErp(ErpEdit::ChangeTax(1)),
        ShipAll,
        Edit(0, -2),
    ];
    let setup = Setup {
        method: Method::CashOnDelivery,
        ordered: [3, 1],
        prefers_shop: true,
        invoice: Some(InvoiceWhen::Shipped),
        books_payments: false,
        ..BY_CARD
    };
    assert_properties_hold(setup, &events.map(Step::plain));
}

#[test]
fn an_invoice_with_a_changed_tax_is_not_posted_although_its_credit_notes_take_that_tax_back() {
    let events = [
        Event::ShipPiece(0),
        Event::RefundAmount(20),
        RefundPiece(1),
        Event::EditInErp(ErpEdit::ChangeTax(0)),
    ];
    let setup = Setup {
        method: Method::CashOnDelivery,
        ordered: [1, 1],
        prefers_shop: true,
        invoice: Some(InvoiceWhen::Paid),
        ..BY_CARD
    };
    assert_properties_hold(setup, &events.map(Step::plain));
}

#[test]
fn the_tax_of_a_cancelled_order_is_compared_although_it_is_reduced_below_its_credits() {
    let events = [
        Event::EditInErp(ErpEdit::ChangeTax(0)),
        Event::Invoice,
        RefundRest,
        Reopen,
        Edit(0, -2),
    ];
    let setup = Setup {
        method: Method::CashOnDelivery,
        ordered: [3, 0],
        invoice: Some(InvoiceWhen::Shipped),
        ..BY_CARD
    };
    assert_properties_hold(setup, &events.map(Step::plain));
}

/// The posted credit note of the deleted refund has too much tax at 19 %, by about as much as the
/// draft for the refund of only the tax has too little.
#[test]
fn a_credit_note_without_its_stated_tax_is_not_posted_although_the_sum_is_right() {
    let events = [
        Edit(0, -1),
        Event::RefundAmount(3),
        Event::RefundAmount(20),
        ShipAll,
        DeleteRefund,
        RefundPiece(1),
        Event::RefundTax,
        RefundPiece(1),
    ];
    let setup = Setup {
        method: Method::CashOnDelivery,
        ordered: [1, 2],
        invoice: Some(InvoiceWhen::Shipped),
        ..BY_CARD
    };
    world_after(setup, &events);
}

/// Plays the events without any disturbance, on an order that is invoiced when it is paid.
fn assert_hold_when_invoiced(ordered: [i64; 2], events: &[Event]) {
    let setup = Setup {
        ordered,
        invoice: Some(InvoiceWhen::Paid),
        ..BY_CARD
    };
    world_after(setup, events);
}

#[test]
fn no_coincidence_of_sums_hides_a_manual_refund() {
    use Accuracy::{Right, Twice};
    use Direction::{Incoming, Outgoing};
    use Event::{BookMoney, RefundAmount};
    const MANUAL: Event = Event::RefundByHand(10, ManualReturn::Dashboard);
    const CHARGEBACK: Event = Event::Chargeback(10, Dispute::Recorded);

    #[rustfmt::skip]
    let rows: [&[Event]; 2] = [
        // The payout of the deleted refund looks like the chargeback.
        &[RefundPiece(0), DeleteRefund, MANUAL, CHARGEBACK],
        // Three mistakes of staff cancel each other out.
        &[
            RefundAmount(20),
            BookMoney(Outgoing, Link::NamesMovement, Twice),
            BookMoney(Incoming, Link::Unnamed, Twice),
            MANUAL,
            BookMoney(Outgoing, Link::Unnamed, Twice),
        ],
    ];
    for events in rows {
        assert_hold_when_invoiced([1, 1], events);
    }

    // The refund is booked, and a second payment makes it look as if it were not.
    let events = [
        BookMoney(Incoming, Link::Matched, Twice),
        Event::RefundByHand(EVERYTHING, ManualReturn::Dashboard),
        BookMoney(Outgoing, Link::NamesMovement, Right),
    ];
    world_after(BY_CARD, &events);
}

#[test]
fn a_step_that_is_stuck_does_not_end_the_question_about_a_manual_refund() {
    let setup = Setup {
        ordered: [1, 1],
        invoice: Some(InvoiceWhen::Shipped),
        ..BY_CARD
    };
    let steps = [
        Step::plain(Event::RefundByHand(10, ManualReturn::Dashboard)),
        Step::plain(Event::Invoice),
        Step {
            erp_lags: true,
            ..Step::plain(Event::Invoice)
        },
        Step::plain(Reopen),
        Step::plain(Event::RestoreBackup(2)),
    ];
    assert_properties_hold(setup, &steps);
}

#[test]
fn a_won_dispute_does_not_explain_the_hold_of_a_second_one() {
    const FIRST: Event = Event::Chargeback(10, Dispute::Recorded);
    const SECOND: Event = Event::Chargeback(EVERYTHING, Dispute::OnHold);
    const DROP: Event = Event::EditInErp(ErpEdit::DropDelivery);

    for [earlier, later] in [[SECOND, Edit(0, 1)], [Edit(0, 1), SECOND]] {
        let world = world_after(BY_CARD, &[FIRST, Event::WinDispute, DROP, earlier, later]);
        assert_eq!(world.service.ledger.reversals().len(), 2);
    }
}

#[test]
fn the_rest_is_collected_if_an_unsent_refund_from_before_the_payment_is_deleted() {
    let setup = Setup {
        method: Method::CashOnDelivery,
        ordered: [2, 0],
        ..BY_CARD
    };
    let steps = [
        with(RefundRest, Webhook::Lost),
        with(Reopen, Webhook::Late),
        Step::plain(Event::Discount(Discount::Coupon)),
        Step::plain(Edit(0, 1)),
        Step::plain(Pay),
        Step::plain(DeleteRefund),
    ];
    assert_properties_hold(setup, &steps);
}

#[test]
fn discounts_on_refunded_goods_credit_no_more_than_was_invoiced() {
    let events = [
        RefundPiece(1),
        RefundPiece(1),
        RefundPiece(0),
        Event::Discount(Discount::NegativeFee),
        Event::Discount(Discount::Coupon),
    ];
    assert_hold_when_invoiced([1, 2], &events);
}

#[test]
fn the_oracle_expects_no_figure_that_the_service_or_the_erp_cannot_know_yet() {
    const DISPUTE: Event = Event::Chargeback(10, Dispute::OnHold);
    let book = |accuracy| Event::BookMoney(Direction::Outgoing, Link::Unnamed, accuracy);

    // The amount of a chargeback that is not recorded.
    let booked_twice = [DISPUTE, book(Accuracy::Right), book(Accuracy::Twice)];
    world_after(BY_CARD, &booked_twice);

    // The total of an edit that waits for staff.
    let setup = Setup {
        erp: Erp::FollowsMessages,
        ..BY_CARD
    };
    let events = [
        Event::RefundByHand(10, ManualReturn::NotAtAll),
        DISPUTE,
        Event::WinDispute,
        Edit(0, 2),
        Event::Answer,
    ];
    world_after(setup, &events);

    // The credit of a refund whose deletion waits for staff.
    let events = [
        Event::RefundByHand(3, ManualReturn::NotAtAll),
        Event::Chargeback(10, Dispute::Recorded),
        RefundRest,
        DeleteRefund,
        Event::Answer,
    ];
    world_after(setup, &events);
}

#[test]
fn a_missing_payout_is_reported_although_a_partly_matched_payment_evens_the_sum_out() {
    let events = [
        Event::RefundAmount(30),
        Event::EnterPaymentAgain(Link::Matched),
        DeleteRefund,
        RefundRest,
    ];
    assert_hold_when_invoiced([3, 1], &events);
}

#[test]
fn a_payment_that_staff_enter_twice_does_not_hide_their_payout() {
    let steps = [
        with(RefundRest, Webhook::Late),
        Step::plain(Event::BookMoney(
            Direction::Outgoing,
            Link::Matched,
            Accuracy::Right,
        )),
        Step::plain(Event::BookMoney(
            Direction::Incoming,
            Link::NamesSale,
            Accuracy::Twice,
        )),
    ];
    let setup = Setup {
        ordered: [3, 0],
        prefers_shop: true,
        ..BY_CARD
    };
    assert_properties_hold(setup, &steps);
}

#[test]
fn a_lost_parcel_is_reported_although_its_pieces_were_not_ordered() {
    use Event::{RestoreBackup, ShipPiece};

    let setup = Setup {
        ordered: [1, 1],
        has_clerk: false,
        ..BY_CARD
    };
    let extra_book = [
        Event::EditInErp(ErpEdit::ShipExtra(1)),
        RestoreBackup(1),
        ShipAll,
    ];
    let removed_mug = [
        Step::plain(Edit(0, -1)),
        Step {
            erp_lags: true,
            ..Step::plain(ShipPiece(0))
        },
        Step::plain(RestoreBackup(2)),
        Step::plain(ShipPiece(1)),
    ];

    for steps in [&extra_book.map(Step::plain)[..], &removed_mug] {
        let sequence = Sequence {
            setup,
            steps: steps.to_vec(),
        };
        let (world, verdict) = play(&sequence, None);

        assert_eq!(verdict, Ok(()), "\n{sequence}{world}");
        assert!(world.service.issues.has_open(&[IssueCode::ShipmentMissing]));
    }
}

/// The edit does not reach the cancelled order, so the last refund exceeds the total that the
/// service knows.
#[test]
fn a_piece_does_not_ship_if_its_refund_was_booked_by_hand() {
    let steps = [
        Step::plain(RefundPiece(0)),
        with(Edit(0, 2), Webhook::Lost),
        Step::plain(CancelAtDesk),
        Step::plain(RefundPiece(0)),
        Step::plain(Event::RefundAmount(20)),
        Step::plain(RefundPiece(0)),
        Step::plain(Reopen),
    ];

    for erp in Erp::ALL {
        let setup = Setup {
            method: Method::CashOnDelivery,
            ordered: [3, 0],
            erp,
            ..BY_CARD
        };
        assert_properties_hold(setup, &steps);
    }
}

#[test]
fn a_second_dispute_is_reported_although_a_manual_refund_seems_to_leave_no_money() {
    const DISPUTE: Event = Event::Chargeback(10, Dispute::OnHold);

    let setup = Setup {
        ordered: [1, 1],
        has_clerk: false,
        ..BY_CARD
    };
    let refund = Event::RefundByHand(EVERYTHING, ManualReturn::NotAtAll);
    let events = [DISPUTE, Event::WinDispute, Edit(0, 2), refund, DISPUTE];

    let world = world_after(setup, &events);
    assert!(world.service.issues.has_open(&[IssueCode::GoodsStopped]));
}

#[test]
fn the_erp_may_cancel_a_shipped_sale_that_is_fully_refunded_at_its_new_price() {
    let setup = Setup {
        ordered: [1, 1],
        erp: Erp::FollowsMessages,
        ..BY_CARD
    };
    let events = [
        Event::Chargeback(10, Dispute::OnHold),
        ShipAll,
        CancelInErp,
        Event::ChangePrice(1, -3),
        Event::RefundByHand(EVERYTHING, ManualReturn::NotAtAll),
        Reopen,
    ];
    world_after(setup, &events);
}

/// The customer has paid 70 and charged 10 back. The refund of 70 is too high for the reduced order,
/// so the clerk books it by hand, and returns 60.
#[test]
fn nobody_collects_a_chargeback_that_a_refund_booked_by_hand_includes() {
    let setup = Setup {
        ordered: [2, 2],
        ..BY_CARD
    };
    let refund = Event::RefundByHand(EVERYTHING, ManualReturn::NotAtAll);
    let sequence = Sequence {
        setup,
        steps: vec![
            Step::plain(Event::ChangePrice(0, 2)),
            Step::plain(Event::Chargeback(10, Dispute::Recorded)),
            with(refund, Webhook::Lost),
            Step::plain(Edit(1, -2)),
        ],
    };

    let (world, verdict) = play(&sequence, None);
    assert_eq!((verdict, world.shop.cash), (Ok(()), 0), "\n{world}");
}

/// The refund is too high for the reduced order, so it waits for the clerk. Until then, the payment
/// of 10 looks like a deposit.
#[test]
fn goods_wait_after_a_chargeback_although_a_refund_lowers_what_is_unpaid() {
    let setup = Setup {
        method: Method::Transfer,
        ordered: [1, 1],
        ..BY_CARD
    };
    let steps = [
        with(Event::RefundAmount(30), Webhook::Lost),
        Step::plain(Edit(1, -1)),
        Step::plain(Edit(0, 2)),
        Step::plain(Event::Pay),
        Step::plain(Event::Chargeback(EVERYTHING, Dispute::Recorded)),
    ];
    assert_properties_hold(setup, &steps);
}

#[test]
fn a_refund_booked_by_hand_after_a_chargeback_credits_no_more_than_the_sale() {
    let setup = Setup {
        ordered: [1, 1],
        erp: Erp::FollowsMessages,
        ..BY_CARD
    };
    let refund = Event::RefundByHand(EVERYTHING, ManualReturn::NotAtAll);
    let steps = [
        Step::plain(Event::Chargeback(10, Dispute::OnHold)),
        with(refund, Webhook::Lost),
        with(Reopen, Webhook::Lost),
        Step::plain(Edit(0, -1)),
    ];
    assert_properties_hold(setup, &steps);
}

/// The refund of 3 is booked by hand, and moves no money. Staff's booking of 9 is for the refund of
/// 10, so the service has to pay out 1, and not 4.
#[test]
fn a_refund_that_only_records_a_chargeback_takes_no_share_of_a_payout_by_staff() {
    let setup = Setup {
        ordered: [2, 0],
        invoice: Some(InvoiceWhen::Shipped),
        ..BY_CARD
    };
    let too_little = Event::BookMoney(Direction::Outgoing, Link::Unnamed, Accuracy::WrongAmount);
    let steps = [
        Step::plain(Event::RefundByHand(10, ManualReturn::Dashboard)),
        Step::plain(Event::Chargeback(10, Dispute::OnHold)),
        Step::plain(RefundPiece(0)),
        with(
            Event::RefundByHand(3, ManualReturn::NotAtAll),
            Webhook::Late,
        ),
        Step::plain(Edit(0, -1)),
        Step::plain(too_little),
    ];
    assert_properties_hold(setup, &steps);
}

#[test]
fn a_refunded_piece_does_not_ship_although_a_later_discount_has_the_same_amount() {
    let setup = Setup {
        ordered: [2, 0],
        ..BY_CARD
    };
    let steps = [
        Step::plain(Event::ChangePrice(0, -3)),
        with(RefundPiece(0), Webhook::Lost),
        with(Event::Discount(Discount::NegativeFee), Webhook::Late),
        Step::plain(Event::ChangePrice(0, 2)),
    ];
    assert_properties_hold(setup, &steps);
}

#[test]
fn a_receiver_that_credits_no_more_than_it_has_invoiced_has_the_right_net_sale() {
    let setup = Setup {
        method: Method::CashOnDelivery,
        ordered: [1, 2],
        erp: Erp::FollowsDesiredState,
        has_clerk: false,
        ..BY_CARD
    };
    let steps = [
        Step::plain(Event::RefundByHand(10, ManualReturn::NotAtAll)),
        Step::plain(Event::RefundAmount(30)),
        Step::plain(ShipAll),
        with(Edit(1, -1), Webhook::Lost),
        Step::plain(Event::Invoice),
        Step::plain(Event::ChangePrice(0, -3)),
    ];
    assert_properties_hold(setup, &steps);
}

#[test]
fn a_refund_that_was_not_sent_hides_no_wrong_tax_while_the_net_sale_agrees() {
    let setup = Setup {
        method: Method::CashOnDelivery,
        has_clerk: false,
        invoice: Some(InvoiceWhen::Paid),
        ..BY_CARD
    };
    let unpaid = [
        Step::plain(ShipAll),
        Step::plain(Event::RefundAmount(10)),
        Step::plain(Event::RefundAmount(20)),
        with(Event::RefundTax, Webhook::Lost),
        Step::plain(Edit(1, -2)),
    ];
    let by_hand = Event::RefundByHand(3, ManualReturn::NotAtAll);
    let charged_back = [
        Step::plain(Pay),
        Step::plain(Event::RefundAmount(20)),
        Step::plain(Event::Chargeback(EVERYTHING, Dispute::Recorded)),
        with(by_hand, Webhook::Lost),
        Step::plain(Edit(1, -1)),
    ];

    for (ordered, steps) in [([2, 1], unpaid), ([1, 1], charged_back)] {
        assert_properties_hold(Setup { ordered, ..setup }, &steps);
    }
}

#[test]
fn a_refund_of_only_tax_is_not_posted_after_the_order_has_fallen_below_its_refunds() {
    let sequence = Sequence::generate(1_502_470);
    assert_properties_hold(sequence.setup, &sequence.steps);
}

#[test]
fn nobody_is_asked_to_correct_the_payout_of_a_deleted_refund() {
    let setup = Setup {
        ordered: [2, 2],
        erp: Erp::FollowsDesiredState,
        prefers_shop: true,
        invoice: Some(InvoiceWhen::Shipped),
        pays_out: false,
        ..BY_CARD
    };
    let events = [
        Event::Chargeback(EVERYTHING, Dispute::OnHold),
        Event::RefundByHand(EVERYTHING, ManualReturn::NotAtAll),
        Event::Answer,
        DeleteRefund,
    ];
    assert_properties_hold(setup, &events.map(Step::plain));
}

#[test]
fn the_refund_of_a_cancelled_order_is_owed_although_staff_confirm_its_sale_again() {
    let setup = Setup {
        ordered: [2, 1],
        books_payments: false,
        ..BY_CARD
    };
    let events = [
        Event::Chargeback(10, Dispute::Recorded),
        CancelInErp,
        Event::RefundByHand(3, ManualReturn::NotAtAll),
        Event::EditInErp(ErpEdit::Confirm),
    ];
    assert_properties_hold(setup, &events.map(Step::plain));
}

#[test]
fn a_refund_of_a_cancelled_order_has_the_tax_of_its_units_after_reopening() {
    let setup = Setup {
        ordered: [3, 1],
        has_clerk: false,
        invoice: Some(InvoiceWhen::Paid),
        ..BY_CARD
    };
    for cancel in [CancelAtDesk, CancelInErp, Event::CancelInShop] {
        let steps = [cancel, Event::RefundAmount(10), Reopen].map(Step::plain);
        assert_properties_hold(setup, &steps);
    }
}

#[test]
fn goods_that_a_restored_receiver_has_lost_are_reported_while_the_order_waits() {
    let setup = Setup {
        method: Method::Transfer,
        ordered: [1, 0],
        erp: Erp::FollowsDesiredState,
        prefers_shop: true,
        ..BY_CARD
    };
    let steps = [Edit(1, 1), Event::RestoreBackup(4)];
    assert_properties_hold(setup, &steps.map(Step::plain));
}

#[test]
fn a_refunded_line_that_a_restored_receiver_has_not_raised_is_reported() {
    let setup = Setup {
        method: Method::Transfer,
        ordered: [2, 1],
        erp: Erp::FollowsDesiredState,
        has_clerk: false,
        ..BY_CARD
    };
    let steps = [
        Event::RefundBrokenPiece(1),
        Edit(1, 1),
        Event::RestoreBackup(1),
    ];
    assert_properties_hold(setup, &steps.map(Step::plain));
}

#[test]
fn a_shipped_piece_is_reported_if_its_removal_leaves_the_order_fully_refunded() {
    let setup = Setup {
        ordered: [1, 1],
        erp: Erp::FollowsDesiredState,
        invoice: Some(InvoiceWhen::Paid),
        pays_out: false,
        ..BY_CARD
    };
    let steps = [
        RefundPiece(1),
        Event::Discount(Discount::NegativeFee),
        Event::Discount(Discount::Coupon),
        Event::ShipPiece(0),
        Event::ChangePrice(1, -3),
        Edit(0, -1),
    ];
    assert_properties_hold(setup, &steps.map(Step::plain));
}

#[test]
fn a_return_waits_for_the_answer_about_a_discount() {
    let setup = Setup {
        ordered: [2, 2],
        prefers_shop: true,
        invoice: Some(InvoiceWhen::Shipped),
        pays_out: false,
        ..BY_CARD
    };
    let steps = [
        Event::Discount(Discount::Coupon),
        RefundPiece(0),
        ShipAll,
        Event::Return(1),
    ];
    assert_properties_hold(setup, &steps.map(Step::plain));
}

#[test]
fn an_order_that_was_cancelled_as_refunded_owes_its_unreturned_refund() {
    let setup = Setup {
        ordered: [1, 0],
        prefers_shop: true,
        invoice: Some(InvoiceWhen::Shipped),
        books_payments: false,
        ..BY_CARD
    };
    let steps = [
        Event::RefundByHand(3, ManualReturn::NotAtAll),
        RefundRest,
        Event::Chargeback(10, Dispute::Recorded),
        DeleteRefund,
        Event::RestoreBackup(4),
    ];
    assert_properties_hold(setup, &steps.map(Step::plain));
}

#[test]
fn an_invoice_that_returns_under_its_number_with_another_total_is_not_lost() {
    let setup = Setup {
        method: Method::CashOnDelivery,
        ordered: [2, 1],
        has_clerk: false,
        invoice: Some(InvoiceWhen::Shipped),
        books_payments: false,
        pays_out: false,
        ..BY_CARD
    };
    let steps = [
        Edit(1, -1),
        Event::Invoice,
        Event::RestoreBackup(3),
        Pay,
        Event::Invoice,
        Event::Hold,
        Event::RestoreBackup(4),
    ];
    assert_properties_hold(setup, &steps.map(Step::plain));
}

#[test]
fn a_payout_that_was_booked_without_its_name_is_not_cancelled_as_a_mistake() {
    let setup = Setup {
        method: Method::CashOnDelivery,
        ordered: [1, 0],
        invoice: Some(InvoiceWhen::Paid),
        ..BY_CARD
    };
    let steps = [
        with(Event::ChangePrice(0, 2), Webhook::Lost),
        Step::plain(Event::ShipPiece(0)),
        with(Pay, Webhook::Lost),
        Step::plain(Event::Chargeback(10, Dispute::Recorded)),
        Step::plain(Event::RestoreBackup(1)),
        Step::plain(Event::BookMoney(
            Direction::Outgoing,
            Link::NamesMovement,
            Accuracy::Right,
        )),
        Step::plain(Event::RefundAmount(10)),
    ];
    assert_properties_hold(setup, &steps);
}

#[test]
fn the_payout_of_a_refund_in_doubt_is_compared_only_after_the_answer() {
    for (accuracy, expected) in [
        (Accuracy::Right, &[][..]),
        (Accuracy::WrongAmount, &[IssueCode::PaymentDiffers]),
    ] {
        let mut world = World::new(
            Setup {
                pays_out: false,
                ..BY_CARD
            },
            None,
        );
        let mut codes_after = |events: &[Event]| {
            for event in events {
                world.play(Step::plain(*event));
            }
            world.catch_up();
            let open = world.service.open_issues();
            Vec::from_iter(open.iter().map(|issue| issue.code))
        };

        let asked = codes_after(&[
            Event::RefundByHand(3, ManualReturn::Bank),
            Event::RefundAmount(3),
            Event::BookMoney(Direction::Outgoing, Link::NamesSale, Accuracy::Right),
            Event::BookMoney(Direction::Outgoing, Link::NamesSale, accuracy),
        ]);
        assert_eq!(asked, [IssueCode::RefundMayBeDuplicate]);
        assert_eq!(codes_after(&[Event::Answer]), expected);
    }
}

#[test]
fn the_other_issues_wait_for_the_answer_about_a_duplicate_refund() {
    let by_hand = |how| Event::RefundByHand(10, how);
    let charged_back = Event::Chargeback(10, Dispute::OnHold);

    for (ordered, erp, events) in [
        (
            [1, 0],
            Erp::FollowsDesiredState,
            &[
                by_hand(ManualReturn::Bank),
                ShipAll,
                by_hand(ManualReturn::Dashboard),
            ][..],
        ),
        (
            [2, 1],
            Erp::FollowsLedger,
            &[by_hand(ManualReturn::Bank), Event::RefundAmount(10)],
        ),
        (
            [2, 1],
            Erp::FollowsMessages,
            &[by_hand(ManualReturn::Dashboard), RefundPiece(0)],
        ),
        (
            [2, 0],
            Erp::FollowsMessages,
            &[
                by_hand(ManualReturn::NotAtAll),
                RefundPiece(0),
                Event::Chargeback(10, Dispute::Recorded),
            ],
        ),
        (
            [2, 1],
            Erp::FollowsMessages,
            &[
                by_hand(ManualReturn::Dashboard),
                RefundPiece(0),
                Event::Hold,
            ],
        ),
        (
            [2, 1],
            Erp::FollowsDesiredState,
            &[
                RefundPiece(0),
                by_hand(ManualReturn::NotAtAll),
                RefundPiece(1),
                charged_back,
                RefundPiece(0),
            ],
        ),
    ] {
        let setup = Setup {
            ordered,
            erp,
            ..BY_CARD
        };
        let steps: Vec<Step> = events.iter().copied().map(Step::plain).collect();
        assert_properties_hold(setup, &steps);
    }
}

#[test]
fn a_payment_that_has_waited_for_a_hold_overpays_a_reduced_order() {
    let setup = Setup {
        ordered: [2, 1],
        erp: Erp::FollowsMessages,
        ..BY_TRANSFER
    };
    let steps = [
        Step::plain(RefundPiece(0)),
        with(Pay, Webhook::Lost),
        Step::plain(Event::Hold),
        Step::plain(Edit(0, -1)),
    ];
    assert_properties_hold(setup, &steps);
    assert_properties_hold(setup, &steps[1..]);
}

#[test]
fn staff_are_told_to_stop_the_goods_in_doubt_that_they_have_released() {
    let setup = Setup { ..BY_CARD };
    assert_properties_hold(
        setup,
        &[
            Event::RefundByHand(10, ManualReturn::Bank),
            RefundPiece(0),
            Event::EditInErp(ErpEdit::Confirm),
        ]
        .map(Step::plain),
    );
}

#[test]
fn a_completed_order_is_asked_about_even_if_all_its_goods_are_refunded() {
    let setup = Setup {
        ordered: [1, 0],
        erp: Erp::FollowsMessages,
        has_clerk: false,
        ..BY_CARD
    };
    assert_properties_hold(
        setup,
        &[Event::Complete, RefundPiece(0), RefundRest].map(Step::plain),
    );
}
