//! Tables of an order's events, the [facts of its sale](crate::sale::notation), and what is booked.

use super::*;
use crate::ledger::tests::{order, parse};
use crate::sale::notation::{decimal, id, play, sale};

/// The service books everything, and the invoice is due.
fn everything(ledger: &Ledger) -> BookingOptions {
    let refund_ids = ledger.refunds().iter().filter_map(|one| one.id.clone());

    BookingOptions {
        invoices: true,
        is_invoice_due: true,
        adds_rounding: true,
        credit_notes: Vec::new(),
        payouts: refund_ids.collect(),
        matches: true,
        sends_documents: true,
        on_account: None,
        has_unbooked_payment: false,
        today: NaiveDate::from_ymd_opt(2027, 1, 15),
    }
}

fn only_documents(ledger: &Ledger) -> BookingOptions {
    BookingOptions {
        payouts: Vec::new(),
        ..everything(ledger)
    }
}

fn only_payouts(ledger: &Ledger) -> BookingOptions {
    BookingOptions {
        invoices: false,
        ..everything(ledger)
    }
}

/// Books steps until there is none, as a connector does. Returns them, and then any obstacles.
fn book_all(ledger: &Ledger, facts: &str, options: &BookingOptions) -> String {
    let mut facts: Vec<String> = facts.split(", ").map(str::to_owned).collect();
    let mut story = Vec::new();

    while story.len() < 10 {
        match next_booking(ledger, &sale(&facts.join(", ")), options) {
            NextBooking::Book(step) => story.push(book(&step, &mut facts)),
            NextBooking::Stop(obstacles) => {
                story.extend(obstacles.iter().map(describe));
                return story.join(", ");
            }
            NextBooking::Done => return story.join(", "),
        }
    }

    panic!("the steps do not end: {story:?}");
}

/// Changes the facts as the ERP would, and describes the step.
fn book(step: &Booking, facts: &mut Vec<String>) -> String {
    match step {
        Booking::CreateInvoice => {
            let total = sale(&facts.join(", ")).books.unwrap().to_invoice;
            facts.push(format!("invoice {total} draft"));
            format!("create invoice {total}")
        }
        Booking::AddRounding { document, amount } => {
            let (kind, total) = document.0.split_once(' ').unwrap();
            let rounded = format!("{kind} {}", (decimal(total) + amount).normalize());
            let draft = draft_among(facts, document);
            *draft = draft.replace(&document.0, &rounded);
            format!("add {amount} to {kind}")
        }
        Booking::Post { document, book_on } => {
            let draft = draft_among(facts, document);
            *draft = draft.replace(" draft", "");
            let day = book_on.map_or_default(|day| format!(" on {day}"));
            format!("post {}{day}", document.0)
        }
        Booking::PayOut(payout) => {
            let Payout {
                refund_id, amount, ..
            } = payout;
            let journal = &payout.journal.0;
            let customer = &payout.customer.as_ref().unwrap().0;
            facts.push(format!(
                "payout {amount} for={refund_id} in={journal} on={customer}"
            ));
            format!("{amount} from {journal} to {customer}")
        }
        Booking::Send { document } => {
            let fact = facts.iter_mut().find(|fact| fact.starts_with(&document.0));
            let fact = fact.expect("the sale has the document");
            let (before_mail, _) = fact.split_once("mail=").expect("the mail is stated last");
            *fact = format!("{before_mail}mail=sent");
            format!("send {}", document.0)
        }
        Booking::ApplySettings { .. } => panic!("the notation has no settings"),
        Booking::Match(_) => panic!("the notation has no open items"),
    }
}

fn draft_among<'a>(facts: &'a mut [String], document: &ErpId) -> &'a mut String {
    let start = format!("{} draft", document.0);
    let draft = facts.iter_mut().find(|fact| fact.starts_with(&start));
    draft.expect("only a new draft is changed")
}

fn describe(obstacle: &Obstacle) -> String {
    match obstacle {
        Obstacle::PossiblyPaidOut {
            amount, bookings, ..
        } => format!("{amount} may be {}", bookings.join(" or ")),
        Obstacle::UnexplainedPayouts { amount, bookings } => {
            format!("{amount} left after {}", bookings.join(" and "))
        }
        Obstacle::ReturnUnknown { amount, .. } => format!("ask about {amount}"),
        Obstacle::NoJournalCovers { amount, .. } => format!("{amount} uncovered"),
        Obstacle::NoEmailAddress { number } => format!("no address for {number}"),
        Obstacle::OnlyPrinted { number } => format!("{number} only printed"),
        Obstacle::MailFailed { number } => format!("mail of {number} failed"),
        Obstacle::PaymentNotBooked { number } => format!("{number} waits too long"),
        Obstacle::CreditedBeforeSent { number } => format!("{number} is credited"),
        Obstacle::PaidOutInWrongJournal { amount, .. } => format!("take {amount} back"),
        Obstacle::Unproven {
            kind,
            flaw: Flaw::Total { expected, found },
        } => format!("{kind}: {found} for {expected}"),
        without_figures => format!("{without_figures:?}"),
    }
}

#[track_caller]
fn check(options: fn(&Ledger) -> BookingOptions, rows: &[(&str, &str, &str)]) {
    for (events, facts, expected) in rows {
        let ledger = play(events).unwrap();
        let story = book_all(&ledger, facts, &options(&ledger));
        assert_eq!(story, *expected, "{events}: {facts}");
    }
}

#[test]
fn our_posted_documents_are_sent_once_and_a_mail_holds_up_no_booking() {
    const SHIPPED: &str = "pay 100, ship 8";
    const REFUNDED: &str = "pay 100, ship 8, refund 30";
    #[rustfmt::skip]
    check(everything, &[
        (SHIPPED, "payment 100, invoice 100 mail=unsent", "send invoice 100"),
        (SHIPPED, "payment 100, invoice 100 mail=sent", ""),
        (SHIPPED, "payment 100, invoice 100 mail=printed", "I1 only printed"),
        (SHIPPED, "payment 100, invoice 100", ""),
        (SHIPPED, "payment 100, invoice 100 reset mail=unsent", "DraftInvoice"),
        (REFUNDED, "payment 100, invoice 100 mail=unsent, credit 30 draft mail=unsent", "post credit 30, 30 from card to anna, send invoice 100, send credit 30"),
        (REFUNDED, "payment 100, invoice 100 mail=failed, credit 30 draft mail=unsent", "post credit 30, 30 from card to anna, send credit 30, mail of I1 failed"),
        (REFUNDED, "payment 100, invoice 100 mail=nowhere, credit 30 draft mail=nowhere", "post credit 30, 30 from card to anna, no address for I1, no address for C1"),
        (REFUNDED, "payment 100, invoice 100, credit 30 mail=unsent, unassigned -30", "send credit 30, 30 may be U-30"),
    ]);
}

#[test]
fn a_mail_asks_only_for_money_that_the_customer_has_to_pay() {
    const PAID: &str = "pay 100, ship 8";
    const REFUNDED: &str = "pay 100, ship 8, refund 30";
    #[rustfmt::skip]
    check(only_documents, &[
        // The customer buys on account, or has paid only a part.
        ("ship 8", "invoice 100 mail=100", "send invoice 100"),
        ("pay 60, ship 8", "payment 60, invoice 100 mail=40", "send invoice 100"),
        ("ship 8, refund 30", "invoice 100 mail=70, credit 30 mail=unsent", "send invoice 100, send credit 30"),

        // The shop has money that the ERP lacks.
        (PAID, "invoice 100 mail=100", ""),
        (PAID, "payment 99.99, invoice 100 mail=0.01", ""),
        ("pay 60, ship 8", "invoice 100 mail=100", ""),
        (PAID, "invoice 100 day=2027-01-02 mail=100", ""),
        (PAID, "invoice 100 day=2027-01-01 mail=100", "I1 waits too long"),

        // A credit note follows its invoice.
        (REFUNDED, "invoice 100 mail=70, credit 30 mail=unsent", ""),
        (REFUNDED, "credit 30 mail=unsent, invoice 100 mail=unsent", "send invoice 100, send credit 30"),
        ("pay 100, ship 8, refund 100", "invoice 100 mail=0, credit 100 mail=unsent", "I1 is credited"),
        ("pay 100, ship 8, refund 100", "invoice 100 mail=sent, credit 100 mail=unsent", "send credit 100"),

        // Only a customer who has paid can need the invoice of a cancelled order.
        ("cancel", "invoice 100 mail=100", ""),
        ("cancel", "invoice 100 day=2027-01-01 mail=100", ""),
        ("cancel", "invoice 100 mail=0, reversal 100", ""),
        ("pay 100, cancel", "invoice 100 mail=0, reversal 100", "I1 is credited"),
    ]);
}

#[test]
fn a_mail_does_not_ask_for_what_the_carrier_collects() {
    for (method, mail, expected) in [
        ("cod", "100", ""),
        ("DHL_COD", "100", ""),
        ("cod", "unsent", "send invoice 100"),
        ("qr_code", "100", "send invoice 100"),
        ("bacs", "100", "send invoice 100"),
    ] {
        let mut order = order(8, 1);
        order.payment = Some(parse(&format!(r#"{{"method":"{method}"}}"#)));
        let ledger = Ledger::new(order);

        let facts = format!("invoice 100 mail={mail}");
        let story = book_all(&ledger, &facts, &only_documents(&ledger));
        assert_eq!(story, expected, "{method}");
    }
}

#[test]
fn a_customer_on_account_is_asked_for_what_only_the_shop_calls_paid() {
    const PAID: &str = "pay 100, ship 8";
    const REFUNDED: &str = "pay 100, ship 8, refund 30";
    let on_account = |ledger: &Ledger| BookingOptions {
        on_account: Some(Decimal::ONE_HUNDRED),
        ..only_documents(ledger)
    };

    #[rustfmt::skip]
    check(on_account, &[
        (PAID, "invoice 100 mail=100", "send invoice 100"),
        (PAID, "invoice 100 day=2026-01-01 mail=100", "send invoice 100"),
        (PAID, "staff 60, invoice 100 mail=40", "send invoice 100"),
        (REFUNDED, "invoice 100 mail=70, credit 30 mail=unsent", "send invoice 100, send credit 30"),

        // The customer owes less than the invoice would ask for.
        (REFUNDED, "invoice 100 mail=100, credit 30 mail=unsent", ""),
        ("pay 100, ship 8, refund 100", "invoice 100 mail=0, credit 100 mail=unsent", "I1 is credited"),
        ("pay 100, cancel", "invoice 100 mail=100", ""),
    ]);

    // Of these two payments, the second has really arrived.
    let partly_on_account = |ledger: &Ledger| BookingOptions {
        on_account: Some(60.into()),
        ..only_documents(ledger)
    };
    #[rustfmt::skip]
    check(partly_on_account, &[
        ("pay 60, pay 40, ship 8", "invoice 100 mail=100", ""),
        ("pay 60, pay 40, ship 8", "staff 40, invoice 100 mail=60", "send invoice 100"),
    ]);
}

#[test]
fn cash_on_delivery_can_stand_for_a_purchase_on_account() {
    let mut order = order(8, 1);
    order.payment = Some(parse(r#"{"method":"cod"}"#));
    let ledger = Ledger::new(order);
    let options = BookingOptions {
        on_account: Some(Decimal::ZERO),
        ..only_documents(&ledger)
    };

    let story = book_all(&ledger, "invoice 100 mail=100", &options);
    assert_eq!(story, "send invoice 100");
}

#[test]
fn an_invoice_whose_payment_only_has_to_be_booked_waits_for_45_days() {
    const PAID: &str = "pay 100, ship 8";
    let not_booked_yet = |ledger: &Ledger| BookingOptions {
        has_unbooked_payment: true,
        ..only_documents(ledger)
    };

    #[rustfmt::skip]
    check(not_booked_yet, &[
        (PAID, "invoice 100 day=2026-12-02 mail=100", ""),
        (PAID, "invoice 100 day=2026-12-01 mail=100", "I1 waits too long"),
    ]);
}

#[test]
fn without_the_option_no_document_is_sent_or_reported() {
    let ledger = play("pay 100, ship 8, refund 30").unwrap();
    let options = BookingOptions {
        sends_documents: false,
        ..only_documents(&ledger)
    };

    let facts = "payment 100, invoice 100 mail=failed, credit 30 mail=unsent";
    assert_eq!(book_all(&ledger, facts, &options), "");
}

#[test]
fn documents_come_before_payouts_and_an_obstacle_holds_up_only_its_own_step() {
    const REFUNDED: &str = "pay 100, ship 8, refund 30";
    #[rustfmt::skip]
    check(everything, &[
        (REFUNDED, "payment 100, credit 30 draft", "create invoice 100, post invoice 100, post credit 30, 30 from card to anna"),
        (REFUNDED, "payment 100, credit 30, invoice 100, payout 30", ""),
        (REFUNDED, "payment 100, credit 30 draft, total 95", "create invoice 95, 30 from card to anna, invoice: 65 for 70"),
        (REFUNDED, "payment 100, invoice 100 reset, unassigned -30", "DraftInvoice, 30 may be U-30"),
    ]);
}

#[test]
fn an_invoice_is_posted_only_if_the_documents_give_the_net_sale() {
    #[rustfmt::skip]
    check(only_documents, &[
        ("pay 100", "", "create invoice 100, post invoice 100"),
        ("pay 100", "invoice 100 draft", "post invoice 100"),
        ("pay 100", "invoice 100", ""),
        ("pay 100", "total 99.97", "create invoice 99.97, add 0.03 to invoice, post invoice 100"),
        ("pay 100", "total 99.96", "create invoice 99.96, invoice: 99.96 for 100"),
        // The refund's credit note has yet to arrive.
        ("pay 100, refund 30", "", "create invoice 100, invoice: 100 for 70"),
        ("pay 100, edit 11 1", "invoice 100, total 130", "create invoice 30, post invoice 30"),
        // The ERP offers 30 more, which the order does not have.
        ("pay 100", "invoice 100, total 130", "PartlyInvoiced"),
    ]);
}

#[test]
fn what_staff_have_taken_over_is_left_to_them() {
    const SHIPPED: &str = "pay 100, edit 8 0, ship 8";
    #[rustfmt::skip]
    check(only_documents, &[
        (SHIPPED, "total 80, invoice 80 reset", "DraftInvoice"),
        (SHIPPED, "total 80, invoice 80 draft collective", "DraftInvoice"),
        (SHIPPED, "total 80, invoice 80 cancelled", "NotInvoiced"),
        (SHIPPED, "total 80, unlinked", "NotInvoiced"),
        (SHIPPED, "total 80, quotation", "NotInvoiced"),
        (SHIPPED, "total 80, invoice 80, note 5 draft", "DraftCreditNote"),
        // The comparison reports the reversal, as a difference in the net sale.
        (SHIPPED, "total 80, invoice 80, reversal 80", ""),
    ]);
}

#[test]
fn an_erp_that_invoices_deliveries_waits_until_the_goods_are_final() {
    #[rustfmt::skip]
    check(only_documents, &[
        ("pay 100, edit 8 0, ship 5", "total 80, undelivered goods", ""),
        ("pay 100, edit 8 0, ship 8", "total 80, undelivered goods", "create invoice 80, post invoice 80"),
        ("pay 100, edit 8 0, ship 8, return 1", "total 80, undelivered goods", "NotInvoiced"),
        ("pay 100, edit 8 0, ship 8", "total 80, undelivered services", "NotInvoiced"),
    ]);
}

#[test]
fn a_credit_note_is_posted_once_posted_invoices_cover_it() {
    const REFUNDED: &str = "pay 100, refund 30";
    #[rustfmt::skip]
    check(only_documents, &[
        (REFUNDED, "invoice 100, credit 30 draft", "post credit 30"),
        (REFUNDED, "invoice 100 day=2027-02-01, credit 30 draft day=2027-01-20", "post credit 30 on 2027-02-01"),
        (REFUNDED, "invoice 100 day=2027-02-01, credit 30 draft day=2027-02-02", "post credit 30"),
        (REFUNDED, "invoice 100, credit 30 reset", "DraftCreditNote"),
        // A credit note must equal its credit, unless staff have credited the rest.
        (REFUNDED, "invoice 100, credit 35 draft for=30", "credit_note: 35 for 30"),
        (REFUNDED, "invoice 100, credit 25 draft for=30", "credit_note: 25 for 30"),
        (REFUNDED, "invoice 100, note 5, credit 25 draft for=30", "post credit 25"),
        ("pay 100, edit 5 1", "total 60, invoice 100, correction 40 draft", "credit_note: 60 for 70"),
        (REFUNDED, "invoice 100, note 80, credit 30 draft", "DraftCreditNote"),
        ("pay 100, edit 5 1", "total 70.01, invoice 100, correction 29.99 draft", "add 0.01 to correction, post correction 30"),
        // The refund is deleted, or an edit has turned its credit into a repayment.
        ("pay 100, refund 30, delete 30", "invoice 100, credit 30 draft", "DraftCreditNote"),
        ("pay 100, refund 30, edit 5 1", "total 70, invoice 70, credit 30 draft", "DraftCreditNote"),
        // Staff are to reverse the credit note, although the ERP offers its goods again.
        ("pay 100, refund 30, delete 30", "total 130, invoice 100, credit 30", "PartlyInvoiced"),
    ]);
}

#[test]
fn the_options_limit_what_is_booked() {
    let ledger = play("pay 100, refund 30").unwrap();
    let nothing = BookingOptions::default();
    let invoiced = "payment 100, invoice 100, credit 30 draft";
    assert_eq!(book_all(&ledger, invoiced, &nothing), "");

    let one_credit_note = BookingOptions {
        credit_notes: vec!["30".to_owned()],
        ..BookingOptions::default()
    };
    let story = book_all(&ledger, invoiced, &one_credit_note);
    assert_eq!(story, "post credit 30");

    let not_due = BookingOptions {
        is_invoice_due: false,
        ..only_documents(&ledger)
    };
    assert_eq!(book_all(&ledger, "credit 30 draft", &not_due), "");

    let no_rounding = BookingOptions {
        adds_rounding: false,
        ..only_documents(&ledger)
    };
    let story = book_all(&ledger, "total 99.99, credit 30", &no_rounding);
    assert_eq!(story, "create invoice 99.99, post invoice 99.99");
}

#[test]
fn nothing_is_booked_in_a_section_that_the_sale_lacks() {
    let ledger = play("pay 100, refund 30").unwrap();
    let next = next_booking(&ledger, &Sale::default(), &everything(&ledger));
    assert_eq!(next, NextBooking::Done);
}

/// Of these two refunds, staff pay out the 20, and the service the 30.
const TWO_REFUNDS: &str = "pay 100, refund 20, refund 30";

fn only_second_payout(ledger: &Ledger) -> BookingOptions {
    BookingOptions {
        payouts: vec!["30".to_owned()],
        ..only_payouts(ledger)
    }
}

#[test]
fn a_journal_pays_out_no_more_than_it_has_received() {
    #[rustfmt::skip]
    check(only_second_payout, &[
        (TWO_REFUNDS, "", ""),
        // Staff have deleted our payment, and entered it again.
        (TWO_REFUNDS, "staff 100", "30 uncovered"),
        (TWO_REFUNDS, "payment 100 cancelled", ""),
        (TWO_REFUNDS, "payment 100", "30 from card to anna"),
        (TWO_REFUNDS, "payment 25, payment 9 in=wallet", "25 from card to anna, 5 from wallet to anna"),
        (TWO_REFUNDS, "payment 25, payment 9 in=wallet, staff -20", "5 from card to anna, 9 from wallet to anna, 16 uncovered"),
        (TWO_REFUNDS, "payment 15", "15 from card to anna, 15 uncovered"),
    ]);
}

#[test]
fn a_refund_is_paid_out_once_whoever_has_booked_it() {
    #[rustfmt::skip]
    check(only_second_payout, &[
        (TWO_REFUNDS, "payment 100, payout 30 draft", "30 from card to anna"),
        (TWO_REFUNDS, "payment 100, payout 30", ""),
        (TWO_REFUNDS, "payment 100, payout 30 cancelled", ""),
        (TWO_REFUNDS, "payment 100, staff -30 for=30", ""),
        (TWO_REFUNDS, "payment 100, staff -10 for=30", "20 from card to anna"),
        // A booking without a refund's name is for the refund that has exactly its amount.
        (TWO_REFUNDS, "payment 100, staff -20", "30 from card to anna"),
        (TWO_REFUNDS, "payment 100, staff -30", ""),
        (TWO_REFUNDS, "payment 100, staff -20, staff -30", ""),
    ]);
}

#[test]
fn a_booking_that_fits_no_refund_stops_the_payouts_until_net_paid_agrees() {
    #[rustfmt::skip]
    check(only_second_payout, &[
        (TWO_REFUNDS, "payment 100, staff -45 in=bank", "5 left after B-45"),
        (TWO_REFUNDS, "payment 100, staff -45 in=bank, staff -5", ""),
        (TWO_REFUNDS, "payment 100, staff -7, staff -8", "35 left after B-7 and B-8"),
        (TWO_REFUNDS, "payment 100, staff -20, staff -20", "10 left after B-20"),
        (TWO_REFUNDS, "payment 100, staff -25 for=20", "25 left after B-25"),
        (TWO_REFUNDS, "payment 100, staff -50 for=20", ""),
        (TWO_REFUNDS, "payment 100, staff -60", ""),
        // Staff have taken their mistake back.
        (TWO_REFUNDS, "payment 100, staff -7, staff 7", "30 from card to anna"),
        // The rest may be booked already.
        (TWO_REFUNDS, "payment 100, staff -45, unassigned -5", "5 may be U-5"),
    ]);

    #[rustfmt::skip]
    check(only_payouts, &[
        // It matters which of two equal amounts is booked only if one of them is not ours to book.
        ("pay 100, refund 30, refund 30.0", "payment 100, staff -30", "30 from card to anna"),
        ("pay 100, refund 30, via 30 bank, refund 30.0", "payment 100, staff -30", "30 left after B-30"),
        ("pay 100, reverse 30, refund 30", "payment 100, staff -30", "30 left after B-30"),
        // The sum leaves out money that may not have gone back.
        ("pay 100, refund 30, refund 20, via 20 unknown", "payment 100, staff -9", "ask about 20, 21 left after B-9"),
    ]);
}

#[test]
fn only_money_that_has_moved_is_paid_out() {
    #[rustfmt::skip]
    check(only_payouts, &[
        ("pay 30, refund 40", "payment 30", "30 from card to anna"),
        ("refund 10, pay 90", "payment 90", ""),
        ("pay 100, edit 5 1, refund 30", "payment 100", "30 from card to anna"),
        ("pay 100, cancel, refund 100", "payment 100, cancelled", "100 from card to anna"),
    ]);
}

#[test]
fn only_what_the_provider_has_returned_is_paid_out() {
    #[rustfmt::skip]
    check(only_payouts, &[
        ("pay 100, refund 30, via 30 unknown", "payment 100", "ask about 30"),
        ("pay 100, refund 30, via 30 dashboard", "payment 100", "30 from card to anna"),
        ("pay 100, refund 30, via 30 bank", "payment 100", ""),
        ("pay 100, refund 30, via 30 none", "payment 100", ""),
        ("pay 100, refund 30, via 30 unknown, refund 10", "payment 100", "10 from card to anna, ask about 30"),
        // Nothing is asked about money that is booked already, or that was never paid.
        ("pay 100, refund 30, via 30 unknown", "payment 100, staff -30 in=bank", ""),
        ("pay 100, refund 30, via 30 unknown", "payment 100, payout 30", ""),
        ("pay 100, refund 30, via 30 unknown, refund 30.0", "payment 100, staff -30 in=bank", "ask about 30"),
        ("pay 100, refund 30, via 30 unknown", "payment 100 cancelled", "ask about 30"),
        ("refund 10, via 10 unknown, pay 90", "payment 90", ""),
    ]);
}

#[test]
fn our_payout_of_a_refund_that_went_by_bank_must_be_taken_back() {
    const CORRECTED: &str = "pay 100, refund 30, via 30 dashboard, via 30 bank";
    #[rustfmt::skip]
    check(only_payouts, &[
        (CORRECTED, "payment 100, payout 30", "take 30 back"),
        (CORRECTED, "payment 100, payout 30, staff -30 in=bank", "take 30 back"),
        (CORRECTED, "payment 100, payout 30 cancelled", ""),
        (CORRECTED, "payment 100, payout 30, staff 30, staff -30 in=bank", ""),
        (CORRECTED, "payment 100, staff -30 in=bank", ""),
        // A webhook ERP chooses the journal itself, and reports none.
        (CORRECTED, "payment 100 in=, payout 30 in=", ""),
    ]);
}

#[test]
fn a_reversal_is_neither_booked_nor_taken_for_a_payout() {
    const BOTH: &str = "pay 100, refund 30, reverse 70";
    #[rustfmt::skip]
    check(only_payouts, &[
        ("pay 100, reverse 100", "payment 100", ""),
        ("pay 100, reverse 100, refund 30", "payment 100", "30 from card to anna"),
        ("pay 100, reverse 100, refund 30", "payment 100, staff -100", "30 from card to anna"),
        ("pay 100, reverse 100, refund 30, via 30 unknown", "payment 100", "ask about 30"),
        (BOTH, "payment 100", "30 from card to anna"),
        (BOTH, "payment 100, staff -70", "30 from card to anna"),
        (BOTH, "payment 100, unassigned -70", "30 from card to anna"),
        (BOTH, "payment 100, staff -30", ""),
        (BOTH, "payment 100, staff -70, staff -30", ""),
    ]);
}

#[test]
fn a_written_off_cent_is_no_part_of_a_payout() {
    #[rustfmt::skip]
    check(only_payouts, &[
        ("pay 100, refund 30", "payment 100, staff -0.01 in=misc", "30 from card to anna"),
        ("pay 100, refund 100", "payment 100, staff -0.01", "100 from card to anna"),
        ("pay 100, refund 0.01", "payment 100, staff -0.01", ""),
    ]);
}

#[test]
fn a_refund_that_replaces_a_deleted_one_is_not_paid_out_again() {
    #[rustfmt::skip]
    check(only_payouts, &[
        ("pay 100, refund 10, delete 10, refund 30", "payment 100, payout 10", "20 left after B-10"),
        ("pay 100, refund 30, delete 30, refund 30.0", "payment 100, payout 30", ""),
        ("pay 100, refund 30, delete 30, refund 10", "payment 100, payout 30", ""),
        // The old payout stands for no money that has gone another way, or may have.
        ("pay 100, refund 30, delete 30, refund 30.0, via 30.0 unknown", "payment 100, payout 30", "ask about 30"),
    ]);
}

#[test]
fn refunds_are_still_paid_out_after_staff_have_moved_the_payment_to_a_company() {
    const REFUNDED: &str = "pay 100, refund 30";
    #[rustfmt::skip]
    check(only_payouts, &[
        (REFUNDED, "customer firm, payment 100", "30 from card to anna"),
        // A journal entry, an outgoing and an incoming payment, and a payment that is entered
        // again.
        (REFUNDED, "customer firm, payment 100, staff -100 in=misc, staff 100 in=misc on=firm", "30 from card to firm"),
        (REFUNDED, "customer firm, payment 100, staff -100, staff 100 on=firm", "30 from card to firm"),
        (REFUNDED, "customer firm, payment 100 cancelled, staff 100 on=firm", "30 from card to firm"),
        // Staff have also paid the refund out.
        (REFUNDED, "customer firm, payment 100, staff -100, staff 100 on=firm, staff -30 on=firm", ""),
        ("pay 100, refund 100", "customer firm, payment 100, staff -100, staff 100 on=firm, staff -100 on=firm", ""),
        // Such a pair may also be a full refund, and a payment that was entered twice.
        ("pay 100, refund 100", "customer firm, payment 100, staff -100, staff 100 on=firm", "100 left after B-100"),
        ("pay 100, refund 100", "customer firm, payment 100 cancelled, staff 100 on=firm, staff -100 on=firm", ""),
        // Staff reconcile the bank themselves.
        (REFUNDED, "customer firm, payment 100 cancelled, staff 100 in=bank on=firm", "30 uncovered"),
    ]);
}

#[test]
fn an_unexplained_outgoing_payment_stops_a_payout_that_it_may_be() {
    const REFUNDED: &str = "pay 100, refund 30";
    #[rustfmt::skip]
    check(only_payouts, &[
        (REFUNDED, "payment 100, unassigned -30, unassigned -7", "30 may be U-30 or U-7"),
        (REFUNDED, "payment 100, unassigned -30 nobody", "30 may be U-30"),
        (REFUNDED, "payment 100, unassigned -30 expense", "30 may be U-30"),
        (REFUNDED, "payment 100, unassigned -7 nobody, unassigned -2 expense, unassigned 30", "30 from card to anna"),
        (REFUNDED, "payment 20, payment 80 in=wallet, unassigned -30 nobody", "20 may be U-30, 10 may be U-30"),
        (REFUNDED, "payment 100, payout 30, unassigned -30", ""),
    ]);
}

#[test]
fn open_items_are_matched_last_and_only_within_one_account() {
    let ledger = play("pay 100").unwrap();
    let next = |facts: &str, items: &[(&str, i64)], options: &BookingOptions| {
        let open_items = items.iter().map(|(account, amount)| OpenItem {
            id: id(&amount.to_string()),
            account: id(account),
            amount: (*amount).into(),
        });
        let mut sale = sale(facts);
        sale.money.as_mut().unwrap().open_items = open_items.collect();
        next_booking(&ledger, &sale, options)
    };
    let options = everything(&ledger);

    let two_accounts = [("anna", 100), ("firm", -100)];
    let one_has_both_sides = [("anna", 100), ("firm", -100), ("firm", 30)];
    assert_eq!(
        next("invoice 100", &two_accounts, &options),
        NextBooking::Done
    );
    assert_eq!(
        next("invoice 100", &one_has_both_sides, &options),
        NextBooking::Book(Booking::Match(vec![id("-100"), id("30")]))
    );
    assert_eq!(
        next("", &one_has_both_sides, &options),
        NextBooking::Book(Booking::CreateInvoice)
    );
    assert_eq!(
        next("", &one_has_both_sides, &BookingOptions::default()),
        NextBooking::Done
    );
}
