//! The advice of each difference, as tables: an order's events, the ERP's documents, and the step
//! that an operator reads.

use std::collections::BTreeSet;

use connector::erp::Capabilities;
use insta::assert_snapshot;
use ledger::booking::{Booking, Flaw, MissingSetting, Obstacle};
use ledger::comparison::Comparison;
use ledger::sale::Sale;
use ledger::{
    CancelledBy, DocumentKind, Ledger, LedgerEvent, RefundedGoods, ReversedPayment, StateEvent,
};
use model::body::Body;
use order_service::issues::{Answer, Choice, Issue, IssueCode, IssueList, IssueState, OrderForm};
use order_service::orders::{decision, duplicate_payment, questions};
use serde_json::{Value, json};

use crate::bookkeeping::BookkeepingProgress;
use crate::causes::Causes;
use crate::{bookkeeping, differences};

pub fn read<T: Body>(body: &Value) -> T {
    let json = model::json::parse(body.to_string().as_bytes()).expect("it is JSON");
    T::parse(&json).expect("it is a valid body")
}

/// An exported order of three mugs at 10, after events such as `pay 30, ship 2, refund 10 mug`.
fn ledger(events: &str) -> Ledger {
    let order = json!({
        "customerId": "c", "currency": "EUR", "pricesIncludeTax": true, "totals": {"gross": 30},
        "items": [{"lineId": "mug", "sku": "MUG", "qty": 3, "total": 30}],
    });
    let mut ledger = Ledger::new(read(&order));

    for text in format!("export, {events}").split_terminator(", ") {
        ledger = ledger.apply(&event(text)).expect("the event can happen");
    }
    ledger
}

fn event(text: &str) -> LedgerEvent {
    let mugs = |qty: &str| json!([{"lineId": "mug", "qty": qty}]);
    let money = |amount: &str| json!({"orderId": "o", "currency": "EUR", "amount": amount});

    match text.split(' ').collect::<Vec<_>>()[..] {
        ["export"] => LedgerEvent::State(StateEvent::Exported),
        ["cancel"] => LedgerEvent::State(StateEvent::CancelledInErp),
        ["request"] => LedgerEvent::State(StateEvent::CancelRequested(CancelledBy::Shop)),
        ["decline"] => LedgerEvent::State(StateEvent::CancelDeclined),
        ["hold"] => LedgerEvent::Held(true),
        ["reverse", amount] => {
            let payment = ReversedPayment {
                id: Some("p".to_owned()),
                reference: None,
                amount: 30.into(),
            };
            let reversal = json!({"reference": "dispute", "amount": amount});
            LedgerEvent::PaymentReversed(payment, read(&reversal))
        }
        ["pay", amount] => {
            let mut payment = money(amount);
            payment["method"] = json!("card");
            LedgerEvent::Paid("p".to_owned(), read(&payment))
        }
        ["overpay", amount] => {
            let mut payment = money(amount);
            (payment["method"], payment["reference"]) = (json!("card"), json!("again"));
            LedgerEvent::Overpaid("p".to_owned(), read(&payment))
        }
        ["refund", amount] => LedgerEvent::Refunded("r".to_owned(), read(&money(amount))),
        ["refund", amount, "mug"] => {
            let mut refund = money(amount);
            refund["items"] = mugs("1");
            LedgerEvent::Refunded("r".to_owned(), read(&refund))
        }
        ["broken"] => LedgerEvent::RefundAssigned {
            refund_id: "r".to_owned(),
            line_id: "mug".to_owned(),
            goods: RefundedGoods::Shipped,
        },
        ["ship", qty] => {
            let shipment = json!({"orderId": "o", "externalShipmentId": "s", "items": mugs(qty)});
            LedgerEvent::Shipped(read(&shipment))
        }
        ["return", qty] => {
            LedgerEvent::Returned(read(&json!({"latest": "R1", "items": mugs(qty)})))
        }
        _ => panic!("unknown event: {text}"),
    }
}

/// A comparison with one difference, such as `net_sale 30 20`, and with books such as
/// `invoice 30, draft credit_note 10, toInvoice 5`. A document that takes something back says what
/// after a slash: `invoice/credit 10`. Posted documents are numbered by position: `D1`, `D2`.
fn comparison(difference: &str, facts: &str) -> Comparison {
    let mut books = json!({"total": 30, "toInvoice": 0, "reversed": 0});
    let mut documents = Vec::new();
    for fact in facts.split_terminator(", ") {
        let (kind, amount) = fact.rsplit_once(' ').expect("a fact ends with an amount");
        if ["toInvoice", "reversed"].contains(&kind) {
            books[kind] = json!(amount);
            continue;
        }

        let posted = !kind.starts_with("draft ");
        let kind = kind.trim_start_matches("draft ");
        let mut document = json!({"kind": kind, "posted": posted, "total": amount});
        if let Some((kind, what)) = kind.split_once('/') {
            (document["kind"], document["takesBack"]) = (json!(kind), json!(what));
        }
        if posted {
            document["number"] = json!(format!("D{}", documents.len() + 1));
        }
        documents.push(document);
    }
    books["documents"] = json!(documents);

    let words: Vec<&str> = difference.split(' ').collect();
    let difference = json!({"kind": words[0], "shop": words.get(1), "erp": words.get(2)});
    read(&json!({"books": books, "differences": [difference]}))
}

/// The order's events, the difference, and the ERP's books.
#[rustfmt::skip]
const ADVICE: &[(&str, &str, &str)] = &[
    // A draft is cancelled or changed, and a posted document is reversed.
    ("cancel", "net_sale 0 30", "invoice 30"),
    ("cancel", "net_sale 0 30", "draft invoice 30"),
    ("cancel", "net_sale 0 -10", "draft credit_note 10"),
    ("cancel", "net_sale 0 -10", "invoice 30, credit_note 40"),
    ("cancel", "net_sale 0 -10", "invoice 30, draft credit_note 40"),
    ("pay 30", "net_sale 30 26", "toInvoice 26"),
    ("pay 30", "net_sale 30 26", "draft invoice 26"),
    ("pay 30", "net_sale 30 26", "invoice 26"),
    ("pay 30", "net_sale 30 37", "invoice 30, toInvoice 7"),
    ("pay 30, ship 3, return 1, refund 10", "net_sale 20 10", "invoice 30, credit_note 10, draft credit_note 10"),
    ("pay 30, ship 3, return 1, refund 10", "net_sale 20 10", "invoice 30, credit_note 10, credit_note 10"),
    ("pay 30, ship 3, return 1, refund 10", "net_sale 20 10", "toInvoice 10"),

    // A credit note of staff may stand for money that is owed, or that has gone back already.
    ("pay 30", "net_sale 30 20", "invoice 30, credit_note 10"),
    ("pay 30", "net_sale 30 0", "invoice 30, credit_note 30, reversed 30"),
    ("pay 30", "net_sale 30 -10", "invoice 30, credit_note 40"),

    // A credit note that seems to be missing may only lack its link.
    ("pay 30, refund 10", "net_sale 20 30", "invoice 30"),
    ("pay 30, ship 2, refund 10 mug, broken", "net_sale 20 30", "invoice 30, credit_note 10, toInvoice 10"),

    // A reversed credit note is no change of the invoice, and neither is a reversed invoice a credit.
    ("pay 30, refund 10", "net_sale 20 30", "invoice 30, credit_note 10, invoice/credit 10"),
    ("pay 30, refund 10", "net_sale 20 30", "invoice 30, credit_note 10, draft invoice/credit 10"),
    ("pay 30, refund 10", "net_sale 20 30", "invoice 30, credit_note 10, invoice/credit 10, credit_note/lines 30, invoice 30"),
    ("pay 30, refund 10", "net_sale 20 30", "invoice 30, credit_note/lines 30, invoice 30"),
    ("pay 30", "net_sale 30 26", "invoice 30, credit_note/lines 30, invoice 30, credit_note 4"),
    ("pay 30", "net_sale 30 26", "invoice 30, credit_note 10, invoice/credit 10, credit_note 4"),
    ("pay 30", "net_sale 30 40", "invoice 40, credit_note 10, invoice/credit 10"),

    // A new export would ship the goods again.
    ("pay 30", "missing_sale", ""),
    ("pay 30, ship 1", "missing_sale", ""),
    ("cancel", "missing_sale", "invoice 30"),

    // Missing goods may be refunded or delivered already.
    ("pay 30", "shortfall 3 2", ""),
    ("pay 30, refund 10", "shortfall 3 2", ""),
    ("pay 30", "excess 3 4", ""),

    // A wrong booking is corrected, and only money that has moved is booked.
    ("pay 30", "net_paid 30 0", ""),
    ("pay 30", "net_paid 30 60", ""),
    ("pay 30", "net_paid 30 20", ""),
    ("", "net_paid 0 30", ""),
    ("pay 20", "net_paid 20 30", ""),
];

fn issue_about(events: &str, difference: &str, books: &str) -> Issue {
    let mut issues = differences::issues_of(
        &comparison(difference, books),
        &ledger(events),
        &Causes::default(),
    );
    assert_eq!(issues.len(), 1, "{events}: {difference}");
    issues.remove(0)
}

#[test]
fn the_advice_follows_the_documents() {
    let mut lines = Vec::new();
    for (events, difference, books) in ADVICE {
        let issue = issue_about(events, difference, books);
        lines.push(format!("[{events}] [{difference}] [{books}]"));
        lines.push(format!("  {}", issue.wording().what_to_do));
        for choice in issue.offered_choices() {
            lines.push(format!("  - {}: {}", choice.answer, choice.step));
        }
    }

    assert_snapshot!(lines.join("\n"), @"
    [cancel] [net_sale 0 30] [invoice 30]
      The order is cancelled, so reverse invoice D1 in the ERP.
    [cancel] [net_sale 0 30] [draft invoice 30]
      The order is cancelled, so cancel the draft invoice in the ERP.
    [cancel] [net_sale 0 -10] [draft credit_note 10]
      The credit notes are 10.00 EUR too high, so cancel the draft credit note for 10.00 EUR in the ERP.
    [cancel] [net_sale 0 -10] [invoice 30, credit_note 40]
      The credit notes are 10.00 EUR too high, so reverse 10.00 EUR of credit note D2 in the ERP.
    [cancel] [net_sale 0 -10] [invoice 30, draft credit_note 40]
      The credit notes are 10.00 EUR too high, so reduce the draft credit notes by 10.00 EUR in the ERP.
    [pay 30] [net_sale 30 26] [toInvoice 26]
      Either someone changed the sales order or one of its documents, or the ERP lost an edit when it was restored from a backup. Which amount is correct?
      - The amount in the shop: change the sales order and its drafts to match the order's lines and prices
      - The amount in the ERP: edit the order in the shop to match. Don't just refund the difference, or it will be credited twice
    [pay 30] [net_sale 30 26] [draft invoice 26]
      Either someone changed the sales order or one of its documents, or the ERP lost an edit when it was restored from a backup. Which amount is correct?
      - The amount in the shop: change the sales order and its drafts to match the order's lines and prices
      - The amount in the ERP: edit the order in the shop to match. Don't just refund the difference, or it will be credited twice
    [pay 30] [net_sale 30 26] [invoice 26]
      Either someone changed the sales order or one of its documents, or the ERP lost an edit when it was restored from a backup. Which amount is correct?
      - The amount in the shop: reverse invoice D1, then invoice the sales order again with the order's lines and prices
      - The amount in the ERP: edit the order in the shop to match. Don't just refund the difference, or it will be credited twice
    [pay 30] [net_sale 30 37] [invoice 30, toInvoice 7]
      Either someone changed the sales order or one of its documents, or the ERP lost an edit when it was restored from a backup. Which amount is correct?
      - The amount in the shop: change the sales order and its drafts to match the order's lines and prices
      - The amount in the ERP: edit the order in the shop to match. Don't just refund the difference, or it will be credited twice
    [pay 30, ship 3, return 1, refund 10] [net_sale 20 10] [invoice 30, credit_note 10, draft credit_note 10]
      The returned goods were credited twice, once for the return and once for the refund. To correct that, cancel the draft credit note for 10.00 EUR in the ERP.
    [pay 30, ship 3, return 1, refund 10] [net_sale 20 10] [invoice 30, credit_note 10, credit_note 10]
      The returned goods were credited twice, once for the return and once for the refund. To correct that, reverse credit note D3 in the ERP.
    [pay 30, ship 3, return 1, refund 10] [net_sale 20 10] [toInvoice 10]
      Either someone changed the sales order or one of its documents, or the ERP lost an edit when it was restored from a backup. Which amount is correct?
      - The amount in the shop: change the sales order and its drafts to match the order's lines and prices
      - The amount in the ERP: edit the order in the shop to match. Don't just refund the difference, or it will be credited twice
    [pay 30] [net_sale 30 20] [invoice 30, credit_note 10]
      The credit notes in the ERP exceed the order's refunds by 10.00 EUR. Why?
      - By mistake: reverse credit note D2
      - The customer is owed the money: refund 10.00 EUR in the shop, but don't create a second credit note
      - The customer already has the money: record it here as returned outside the shop
    [pay 30] [net_sale 30 0] [invoice 30, credit_note 30, reversed 30]
      Someone reversed 30.00 EUR of the invoice in the ERP. Why?
      - To correct the invoice: invoice the sales order again
      - The customer is owed the money: refund 30.00 EUR in the shop, but don't create a second credit note
      - The customer already has the money: record it here as returned outside the shop
    [pay 30] [net_sale 30 -10] [invoice 30, credit_note 40]
      The credit notes are 40.00 EUR too high, so reverse credit note D2 in the ERP.
    [pay 30, refund 10] [net_sale 20 30] [invoice 30]
      The credit notes are 10.00 EUR short of the refunds. Does the ERP have a credit note for that amount that isn't linked to the sales order?
      - Yes: enter the sales order number as its source document
      - No: create a credit note for 10.00 EUR with the refund's tax, and enter the sales order number as its source document
    [pay 30, ship 2, refund 10 mug, broken] [net_sale 20 30] [invoice 30, credit_note 10, toInvoice 10]
      The refund's credit note covers goods that are shipping after all, so the ERP invoices them again. Create a credit note for the 10.00 EUR of goods that were actually refunded, and enter the sales order number as its source document.
    [pay 30, refund 10] [net_sale 20 30] [invoice 30, credit_note 10, invoice/credit 10]
      Someone reversed a credit note in the ERP, but its refund still stands. Create a credit note for 10.00 EUR with the refund's tax, and enter the sales order number as its source document.
    [pay 30, refund 10] [net_sale 20 30] [invoice 30, credit_note 10, draft invoice/credit 10]
      Someone reversed a credit note in the ERP, but its refund still stands. Cancel the reversal, which the ERP lists as a draft invoice for 10.00 EUR.
    [pay 30, refund 10] [net_sale 20 30] [invoice 30, credit_note 10, invoice/credit 10, credit_note/lines 30, invoice 30]
      Someone reversed a credit note in the ERP, but its refund still stands. Create a credit note for 10.00 EUR with the refund's tax, and enter the sales order number as its source document.
    [pay 30, refund 10] [net_sale 20 30] [invoice 30, credit_note/lines 30, invoice 30]
      The credit notes are 10.00 EUR short of the refunds. Does the ERP have a credit note for that amount that isn't linked to the sales order?
      - Yes: enter the sales order number as its source document
      - No: create a credit note for 10.00 EUR with the refund's tax, and enter the sales order number as its source document
    [pay 30] [net_sale 30 26] [invoice 30, credit_note/lines 30, invoice 30, credit_note 4]
      The credit notes in the ERP exceed the order's refunds by 4.00 EUR. Why?
      - By mistake: reverse credit note D4
      - The customer is owed the money: refund 4.00 EUR in the shop, but don't create a second credit note
      - The customer already has the money: record it here as returned outside the shop
    [pay 30] [net_sale 30 26] [invoice 30, credit_note 10, invoice/credit 10, credit_note 4]
      The credit notes in the ERP exceed the order's refunds by 4.00 EUR. Why?
      - By mistake: reverse credit note D4
      - The customer is owed the money: refund 4.00 EUR in the shop, but don't create a second credit note
      - The customer already has the money: record it here as returned outside the shop
    [pay 30] [net_sale 30 40] [invoice 40, credit_note 10, invoice/credit 10]
      Either someone changed the sales order or one of its documents, or the ERP lost an edit when it was restored from a backup. Which amount is correct?
      - The amount in the shop: reverse the current invoice, then invoice the sales order again with the order's lines and prices
      - The amount in the ERP: edit the order in the shop to match. Don't just refund the difference, or it will be credited twice
    [pay 30] [missing_sale] []
      Has someone already entered the sales order by hand?
      - Yes: accept the difference
      - No: ask your administrator to export the order again
    [pay 30, ship 1] [missing_sale] []
      Goods have already shipped, so exporting the order again would ship them twice. Has someone already entered the sales order by hand?
      - Yes: accept the difference
      - No: enter it with those goods marked as shipped, then accept the difference
    [cancel] [missing_sale] [invoice 30]
      The order is cancelled or fully refunded. Do its invoices and credit notes in the ERP add up to zero?
      - Yes: accept the difference
      - No: reverse the remaining balance, then accept the difference
    [pay 30] [shortfall 3 2] []
      The shop expects 3 of '', but the ERP delivers 2. What should happen to the missing goods?
      - They should still ship: add them to a delivery order in the ERP
      - They won't ship: refund them in the shop, entering their quantities
      - The customer already has them: accept the difference
    [pay 30, refund 10] [shortfall 3 2] []
      The shop expects 3 of '', but the ERP delivers 2. What should happen to the missing goods?
      - The 10.00 EUR already refunded was for them: remove them from the order in the shop, without refunding them again
      - They should still ship: add them to a delivery order in the ERP
      - They won't ship: refund them in the shop, entering their quantities
      - The customer already has them: accept the difference
    [pay 30] [excess 3 4] []
      The shop expects 3 of '', but the ERP delivers 4. Why is the customer getting the extra goods?
      - By mistake: remove them from the sales order and its delivery order, or record their return once they're back
      - As a gift or a replacement: check that the ERP doesn't charge for them, then accept the difference
      - The customer bought them: add them to the order in the shop, and remove any line that was added in the ERP
    [pay 30] [net_paid 30 0] []
      Why is 30.00 EUR missing from the ERP?
      - A payment isn't booked: book 30.00 EUR as an incoming payment whose memo starts with the sales order number
      - The customer paid too little: record 30.00 EUR as a reversal here, then ask them for it
      - A payment in the ERP is too low, or a payout never happened: reverse the incorrect payment's journal entry, but keep every statement line. If only the amount was wrong, re-enter the payment with the same memo
      - The customer received a refund that isn't in the shop: enter the refund in the shop without sending the money again
      - The payment was charged back or never arrived: record the reversal here
    [pay 30] [net_paid 30 60] []
      Did the customer overpay by 30.00 EUR?
      - Yes: return the money, and book it as an outgoing payment whose memo starts with the sales order number
      - No, a payment in the ERP is a duplicate or is incorrect: reverse the incorrect payment's journal entry, but keep every statement line. If only the amount was wrong, re-enter the payment with the same memo
      - No, money that you returned to the customer isn't booked: book 30.00 EUR as an outgoing payment whose memo starts with the sales order number
    [pay 30] [net_paid 30 20] []
      Why is 10.00 EUR missing from the ERP?
      - A payment isn't booked: book 10.00 EUR as an incoming payment whose memo starts with the sales order number
      - The customer paid too little: record 10.00 EUR as a reversal here, then ask them for it
      - A payment in the ERP is too low, or a payout never happened: reverse the incorrect payment's journal entry, but keep every statement line. If only the amount was wrong, re-enter the payment with the same memo
      - The customer received a refund that isn't in the shop: enter the refund in the shop without sending the money again
      - The payment was charged back or never arrived: record the reversal here
    [] [net_paid 0 30] []
      Did the customer pay the extra 30.00 EUR?
      - Yes: mark the order as paid in the shop
      - No, a payment in the ERP is a duplicate or is incorrect: reverse the incorrect payment's journal entry, but keep every statement line. If only the amount was wrong, re-enter the payment with the same memo
      - No, money that you returned to the customer isn't booked: book 30.00 EUR as an outgoing payment whose memo starts with the sales order number
    [pay 20] [net_paid 20 30] []
      Did the customer pay the extra 10.00 EUR?
      - Yes: record it here as a further payment, choosing a method that the service doesn't book
      - No, a payment in the ERP is a duplicate or is incorrect: reverse the incorrect payment's journal entry, but keep every statement line. If only the amount was wrong, re-enter the payment with the same memo
      - No, money that you returned to the customer isn't booked: book 10.00 EUR as an outgoing payment whose memo starts with the sales order number
    ");
}

#[test]
fn no_advice_undoes_a_statement_line() {
    let mut checked = 0;
    for issue in computed_issues() {
        let about_money = issue.code == IssueCode::PaymentDiffers;
        for Choice { step, .. } in issue.offered_choices() {
            let undoes_entry = step.contains("cancel ") || step.contains("reverse ");
            let keeps_lines = step.contains("keep every statement line");
            assert!(!about_money || !undoes_entry || keeps_lines, "{step}");
            checked += usize::from(about_money && undoes_entry);
        }
    }
    assert_ne!(checked, 0, "the advice was reworded; update these phrases");
}

#[test]
fn a_declined_cancellation_says_which_invoice_to_reverse_unless_a_refund_will() {
    let advice = |events: &str, books: &str| {
        let ledger = ledger(&format!("{events}, request, decline"));
        let declined = decision::client_cancel_declined(&ledger).expect("it was declined");
        let mut issues = IssueList(vec![(declined, IssueState::Open)]);

        let comparison = comparison("net_sale 0 30", books);
        let (causes, progress) = (Causes::default(), BookkeepingProgress::COMPLETE);
        let erp = Capabilities::ALL;
        differences::review(
            &mut issues,
            &comparison,
            &ledger,
            &causes,
            erp,
            false,
            &progress,
        );

        let issue = issues.open(IssueCode::CancelRejected).next().cloned();
        let issue = issue.expect("it's still open").erp_reference(Some("S1"));
        issue.wording().what_to_do
    };

    assert_snapshot!(advice("ship 3, return 3", "invoice 30"), @"The ERP does not cancel it. The goods are back. Cancel sales order S1 and reverse invoice D1 in the ERP.");
    assert_snapshot!(advice("ship 3, return 3", "invoice 30, credit_note 10"), @"The ERP does not cancel it. The goods are back. Cancel sales order S1 and reverse 20.00 EUR of invoice D1 in the ERP.");
    assert_snapshot!(advice("ship 3", "invoice 30"), @"The ERP does not cancel it. Ask the customer to return the goods. Once they're back, record the return. Then cancel sales order S1 and reverse invoice D1 in the ERP. To keep the order instead, reopen it in the shop.");
    assert_snapshot!(advice("pay 30, ship 3, return 3", "invoice 30"), @"The ERP does not cancel it. The goods are back. Cancel sales order S1 in the ERP. Don't reverse its invoice: the customer's refund will credit it.");
}

#[test]
fn an_unpaid_order_that_has_come_back_can_be_cancelled() {
    let first_step = |events| issues_after(events)[0].offered_choices().remove(0).step;

    assert_snapshot!(first_step("ship 3, return 3"), @"cancel the order in the shop");

    // An order that is only partly back, or paid, isn't offered a cancellation.
    assert_snapshot!(first_step("ship 3, return 1"), @"refund those goods in the shop, including their quantities");
    assert_snapshot!(first_step("pay 30, ship 3, return 3"), @"refund those goods in the shop, including their quantities");
}

/// The issues that the bookkeeping leaves to staff.
fn bookkeeping_issues() -> Vec<Issue> {
    let ledger = ledger("pay 30, refund 10");
    let sale = Sale::default();
    let (expected, found) = (30.into(), 20.into());

    let flaws = [
        Flaw::Total { expected, found },
        Flaw::Tax {
            rate: 19.into(),
            expected,
            found,
        },
        Flaw::OtherBuyer {
            addressee: "Jana Novak".to_owned(),
        },
        Flaw::NoVatNumber {
            country: "AT".to_owned(),
        },
        Flaw::MissingSetting(MissingSetting::TaxFreeReason {
            scope: "EU".to_owned(),
        }),
    ];
    let mut obstacles = vec![
        Obstacle::DraftInvoice,
        Obstacle::PartlyInvoiced,
        Obstacle::NotInvoiced,
        Obstacle::DraftCreditNote,
        Obstacle::PossiblyPaidOut {
            refund_id: "r".to_owned(),
            amount: 10.into(),
            bookings: vec!["BNK/7".to_owned()],
        },
        Obstacle::UnexplainedPayouts {
            amount: 10.into(),
            bookings: vec!["BNK/7".to_owned()],
        },
        Obstacle::NoJournalCovers {
            refund_id: "r".to_owned(),
            amount: 10.into(),
        },
        Obstacle::PaidOutInWrongJournal {
            refund_id: "r".to_owned(),
            amount: 10.into(),
        },
        Obstacle::NoEmailAddress {
            number: "INV/1".to_owned(),
        },
        Obstacle::OnlyPrinted {
            number: "INV/1".to_owned(),
        },
        Obstacle::PaymentNotBooked {
            number: "INV/1".to_owned(),
        },
        Obstacle::CreditedBeforeSent {
            number: "INV/1".to_owned(),
        },
        Obstacle::MailFailed {
            number: "INV/1".to_owned(),
        },
    ];
    let kind = DocumentKind::Invoice;
    obstacles.extend(flaws.map(|flaw| Obstacle::Unproven { kind, flaw }));

    let mut issues = Vec::new();
    for obstacle in obstacles {
        issues.extend(bookkeeping::issues(&[obstacle], &ledger, &sale));
    }
    issues.push(bookkeeping::issue_of_missing_step(
        &Booking::CreateInvoice,
        &ledger,
        &sale,
    ));
    issues
}

/// The issues whose advice the service computes from an order.
fn computed_issues() -> Vec<Issue> {
    let mut issues = bookkeeping_issues();

    for (events, difference, books) in ADVICE {
        issues.push(issue_about(events, difference, books));
    }
    for difference in ["not_stopped", "not_released", "payer 30 30"] {
        issues.push(issue_about("pay 30", difference, ""));
    }

    for events in [
        "pay 30, cancel",
        "pay 30, hold",
        "pay 30, refund 30",
        "pay 30, reverse 30",
        "pay 30, ship 3, reverse 30",
    ] {
        let of_ledger = issues_after(events);
        assert!(!of_ledger.is_empty(), "{events}");
        issues.extend(of_ledger);
    }

    issues.push(decision::hold_not_applied("the ERP's own words"));
    issues
}

#[test]
fn an_issue_says_in_one_sentence_what_is_wrong_and_then_what_to_do() {
    let words = |text: &str| text.split_whitespace().count();

    let computed = computed_issues();
    for issue in &computed {
        let wording = issue.wording();
        assert!(!wording.what_to_do.is_empty(), "{wording:?}");
    }

    let fixed = IssueCode::ALL
        .iter()
        .map(|code| Issue::new(*code).value("X"));
    for issue in computed.into_iter().chain(fixed) {
        let text = issue.main_text();
        let wording = issue.wording();
        let choices = issue.offered_choices();

        let first = &wording.what_is_wrong;
        let is_one_statement =
            first.ends_with('.') && !first.contains(". ") && !first.contains('?');
        assert!(is_one_statement, "{text}");

        assert!(words(first) <= 25, "{text}");
        assert!(words(&wording.what_to_do) <= 55, "{text}");
        assert!(choices.iter().all(|one| words(&one.step) <= 25), "{text}");

        // A question comes last, next to its answers. Exceptions to the advice follow a colon.
        let questions = wording.what_to_do.matches('?').count();
        assert_eq!(questions == 1, wording.what_to_do.ends_with('?'), "{text}");
        let has_exceptions = wording.what_to_do.ends_with(':');
        assert!(
            choices.is_empty() || questions == 1 || has_exceptions,
            "{text}"
        );

        // Options, commands and codes are for an administrator.
        for technical in ["--", "'shop ", "'erp ", "'stock ", "`", "_", "{"] {
            assert!(!text.contains(technical), "{text}");
        }

        // An audit trail keeps every document that was ever posted.
        for forbidden in ["Delete ", "delete ", "called off", "refunded in full"] {
            assert!(!text.contains(forbidden), "{text}");
        }
    }
}

#[test]
fn no_advice_books_money_that_has_not_moved() {
    let mut checked = 0;
    for issue in computed_issues() {
        for choice in issue.offered_choices() {
            let books_money = choice.step.contains(" payment whose memo");
            let has_money_moved =
                choice.answer.ends_with("isn't booked") || choice.step.contains("return the money");
            assert!(!books_money || has_money_moved, "{choice:?}");
            checked += usize::from(books_money);
        }
    }
    assert_ne!(checked, 0, "the advice was reworded; update these phrases");
}

#[test]
fn a_step_that_the_service_can_take_has_its_form() {
    let mut issues = computed_issues();
    issues.extend(IssueCode::ALL.iter().map(|code| Issue::new(*code)));

    let mut lines = Vec::new();
    for (step, form) in [
        ("record the reversal here", OrderForm::Reversal),
        ("withdraw the payment here", OrderForm::Withdrawal),
        ("as a further payment", OrderForm::FurtherPayment),
        ("returned outside the shop", OrderForm::ReturnedMoney),
        ("cancel the order.", OrderForm::Cancellation),
        ("cancel the order here", OrderForm::Cancellation),
    ] {
        let mut codes = BTreeSet::new();
        for issue in &issues {
            let text = issue.main_text();
            if text.contains(step) {
                assert!(issue.offered_forms().contains(&form), "{form:?}: {text}");
                codes.insert(issue.code.to_string());
            }
        }
        lines.push(format!("{step} => [{}]", Vec::from_iter(codes).join(", ")));
    }

    // If a reworded issue drops out of this list, add its new phrase above.
    assert_snapshot!(lines.join("\n"), @"
    record the reversal here => [goods_stopped, paid_not_refunded, payment_differs, payment_in_doubt]
    withdraw the payment here => [goods_stopped, paid_not_refunded]
    as a further payment => [payment_differs, payment_due, payment_reversed]
    returned outside the shop => [net_sale_differs]
    cancel the order. => [cancelled_in_erp, goods_stopped, payment_reversed]
    cancel the order here => [order_deleted, refunded_except_gift_card]
    ");
}

/// The open issues that follow from the ledger alone.
fn issues_after(events: &str) -> Vec<Issue> {
    let mut issues = IssueList::default();
    decision::review(&mut issues, &ledger(events), Capabilities::ALL);
    issues.0.into_iter().map(|(issue, _)| issue).collect()
}

#[test]
fn an_excess_payment_is_a_question_for_as_long_as_it_may_repeat_another() {
    use IssueCode::{PaidNotRefunded, PaymentMayBeDuplicate};

    for (events, expected) in [
        ("pay 30, overpay 30", &[PaymentMayBeDuplicate][..]),
        ("pay 20, overpay 20", &[PaymentMayBeDuplicate]),
        ("pay 30, overpay 30, refund 10", &[PaymentMayBeDuplicate]),
        ("pay 30, overpay 30, cancel", &[PaymentMayBeDuplicate]),
        ("pay 30, overpay 30, refund 30", &[]),
        ("pay 30, overpay 30, reverse 30", &[]),
        ("pay 30, overpay 30, reverse 10", &[PaidNotRefunded]),
        // The refund of a cancelled order may be for the only charge.
        (
            "pay 30, overpay 30, cancel, refund 30",
            &[PaymentMayBeDuplicate],
        ),
        ("pay 30, overpay 30, cancel, refund 60", &[]),
        // No earlier payment stands that this one could repeat.
        ("overpay 40", &[PaidNotRefunded]),
        ("pay 30, reverse 30, overpay 40", &[PaidNotRefunded]),
    ] {
        let (mut ledger, mut issues) = (ledger(""), IssueList::default());
        for event in events.split(", ").map(event) {
            duplicate_payment::on_event(&mut issues, &event, &ledger);
            ledger = ledger.apply(&event).expect("the event can happen");
            decision::review(&mut issues, &ledger, Capabilities::ALL);
        }

        let codes: Vec<IssueCode> = issues.0.iter().map(|(issue, _)| issue.code).collect();
        assert_eq!(codes, expected, "{events}");
    }
}

#[test]
fn a_refund_before_the_payment_is_not_due_while_it_waits_in_an_issue() {
    // An operator has booked a payment of 20 for the order of 30.
    let mut ledger = ledger("");
    ledger.book_payment_by_hand(20.into(), model::time::Timestamp::default());

    for (refund, is_before_payment, due) in [
        (10, true, None),
        (4, true, Some("6.00")),
        (10, false, Some("10.00")),
    ] {
        let mut waiting =
            decision::issue_about_amount(IssueCode::RefundNotSent, refund.into(), &ledger);
        waiting.params.before_payment = is_before_payment;

        let mut issues = IssueList::default();
        issues.raise(waiting);
        decision::review(&mut issues, &ledger, Capabilities::ALL);

        let issue = issues.open(IssueCode::PaymentDue).next();
        let amount = issue.and_then(|issue| issue.params.amount.as_deref());
        assert_eq!(amount, due, "{refund}");
    }
}

#[test]
fn a_return_asks_what_the_customer_gets_because_it_may_be_an_exchange() {
    let [issue] = &issues_after("pay 30, ship 3, return 1")[..] else {
        panic!("the return is the only issue");
    };

    assert_eq!(issue.code, IssueCode::GoodsReturned);
    assert_snapshot!(issue.text(), @"The ERP has received return R1, but those goods haven't been refunded or replaced. What should the customer get for those goods? The money: refund those goods in the shop, including their quantities. The same goods again: ship them from the ERP, on the same sales order line. Other goods in exchange: don't issue a refund, but add the other goods to the sales order as a free line and then accept the difference.");
}

#[test]
fn a_return_that_an_unclear_refund_may_be_for_waits_for_the_answer() {
    use IssueCode::RefundedGoodsUnclear;

    for (events, expected) in [
        ("refund 10 mug", &[RefundedGoodsUnclear][..]),
        ("refund 10 mug, return 1", &[RefundedGoodsUnclear]),
        ("refund 10 mug, return 1, broken", &[]),
        ("return 1, refund 10 mug", &[]),
    ] {
        let issues = issues_after(&format!("pay 30, ship 2, {events}"));
        let codes: Vec<IssueCode> = issues.iter().map(|issue| issue.code).collect();
        assert_eq!(codes, expected, "{events}");
    }
}

#[test]
fn the_third_mug_reaches_each_kind_of_erp_or_an_issue_says_so() {
    let events = "pay 30, ship 2, refund 10 mug";
    let question = issues_after(events).remove(0);
    let keeps_refunded_goods = Capabilities {
        ships_refunded_goods: true,
        ..Capabilities::default()
    };

    // Whether the ERP gets a message, and whether an operator has to change the sale by hand.
    for (erp, answer, expected) in [
        (Capabilities::ALL, Answer::Shipped, (true, false)),
        (Capabilities::ALL, Answer::Unshipped, (false, false)),
        (Capabilities::default(), Answer::Shipped, (false, true)),
        (Capabilities::default(), Answer::Unshipped, (false, false)),
        (keeps_refunded_goods, Answer::Shipped, (false, false)),
    ] {
        let event = questions::event_of_answer(&question, answer).expect("it has an effect");
        let decided = decision::decide(&ledger(events), &event, erp).expect("it is accepted");

        let actual = (decided.message.is_some(), decided.by_hand.is_some());
        assert_eq!(actual, expected, "{erp:?}, {answer}");
    }
}
