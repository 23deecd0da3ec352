//! The advice of each difference, as tables: an order's events, the ERP's documents, and the step
//! that an operator reads.

use connector::erp::Capabilities;
use model::body::Body;
use model::comparison::Comparison;
use model::ledger::{Ledger, LedgerEvent, RefundedGoods, StateEvent};
use order_service::issues::{Answer, Issue, IssueCode, IssueList};
use order_service::order::{decision, differences, questions};
use serde_json::{Value, json};

pub(super) fn read<T: Body>(body: &Value) -> T {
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
        ["pay", amount] => {
            let mut payment = money(amount);
            payment["method"] = json!("card");
            LedgerEvent::Paid("p".to_owned(), read(&payment))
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
/// `invoice 30, draft credit_note 10, toInvoice 5`.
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
        documents.push(json!({"kind": kind, "posted": posted, "total": amount}));
    }
    books["documents"] = json!(documents);

    let words: Vec<&str> = difference.split(' ').collect();
    let difference = json!({"kind": words[0], "shop": words.get(1), "erp": words.get(2)});
    read(&json!({"books": books, "differences": [difference]}))
}

/// The order's events, the difference, the ERP's books, and a part of the advice.
#[rustfmt::skip]
const ADVICE: &[(&str, &str, &str, &str)] = &[
    // A draft is cancelled or changed, and a posted document is reversed.
    ("cancel", "net_sale 0 30", "invoice 30", "so reverse the invoice with a credit note of 30.00 EUR."),
    ("cancel", "net_sale 0 30", "draft invoice 30", "so cancel the draft invoice."),
    ("cancel", "net_sale 0 -10", "draft credit_note 10", "so cancel the draft credit note of 10.00 EUR."),
    ("cancel", "net_sale 0 -10", "invoice 30, credit_note 40", "so reverse 10.00 EUR of the posted credit notes."),
    ("cancel", "net_sale 0 -10", "invoice 30, draft credit_note 40", "so lower the draft credit notes by 10.00 EUR."),
    ("pay 30", "net_sale 30 26", "toInvoice 26", "The shop's: give the sale and its drafts the order's lines"),
    ("pay 30", "net_sale 30 26", "draft invoice 26", "The shop's: give the sale and its drafts the order's lines"),
    ("pay 30", "net_sale 30 26", "invoice 26", "The shop's: reverse the invoice, and invoice the sale again"),
    ("pay 30", "net_sale 30 37", "invoice 30, toInvoice 7", "The shop's: give the sale and its drafts the order's lines"),
    ("pay 30, ship 3, return 1, refund 10", "net_sale 20 10", "invoice 30, credit_note 10, draft credit_note 10", "so cancel the draft credit note of 10.00 EUR."),
    ("pay 30, ship 3, return 1, refund 10", "net_sale 20 10", "invoice 30, credit_note 10, credit_note 10", "so reverse 10.00 EUR of the posted credit notes."),
    ("pay 30, ship 3, return 1, refund 10", "net_sale 20 10", "toInvoice 10", "Which amount is right?"),

    // A credit note of staff may stand for money that is owed, or that has gone back already.
    ("pay 30", "net_sale 30 20", "invoice 30, credit_note 10", "By mistake: reverse 10.00 EUR of the posted credit notes."),
    ("pay 30", "net_sale 30 20", "invoice 30, credit_note 10", "is to get that money: refund 10.00 EUR in the shop"),
    ("pay 30", "net_sale 30 20", "invoice 30, credit_note 10", "has got that money: record it on the order's page"),
    ("pay 30", "net_sale 30 0", "invoice 30, credit_note 30, reversed 30", "To correct the invoice: invoice the sale again."),
    ("pay 30", "net_sale 30 -10", "invoice 30, credit_note 40", "too high, so reverse 40.00 EUR of the posted credit notes."),

    // A credit note that seems to be missing may only lack its link.
    ("pay 30, refund 10", "net_sale 20 30", "invoice 30", "Yes: give it the sale's number as its source. No: write a credit note of 10.00 EUR"),
    ("pay 30, ship 2, refund 10 mug, broken", "net_sale 20 30", "invoice 30, credit_note 10, toInvoice 10", "Write a credit note of 10.00 EUR for the goods that were really refunded"),

    // A new export would ship the goods again.
    ("pay 30", "missing_sale", "", "No: have an administrator export the order again."),
    ("pay 30, ship 1", "missing_sale", "", "No: enter it with those goods as shipped"),
    ("cancel", "missing_sale", "invoice 30", "No: reverse what is left of them"),

    // Missing goods may be refunded or delivered already.
    ("pay 30", "shortfall 3 2", "", "The customer has them: accept the difference."),
    ("pay 30, refund 10", "shortfall 3 2", "", "The 10.00 EUR that are refunded were for them: refund nothing again"),
    ("pay 30", "excess 3 4", "", "As a gift or a replacement: accept the difference"),

    // Money
    ("pay 30", "net_paid 30 0", "", "never came: record the reversal on the order's page."),
    ("pay 30", "net_paid 30 60", "", "No: move no money, and book 30.00 EUR as an outgoing payment"),
    ("", "net_paid 0 30", "", "Yes: mark the order as paid in the shop."),
    ("pay 20", "net_paid 20 30", "", "Yes: record it on the order's page, with a method that the service does not book."),
];

fn issue_about(events: &str, difference: &str, books: &str) -> Issue {
    let mut issues = differences::issues_of(&comparison(difference, books), &ledger(events));
    assert_eq!(issues.len(), 1, "{events}: {difference}");
    issues.remove(0)
}

#[test]
fn the_advice_follows_the_documents() {
    for (events, difference, books, expected) in ADVICE {
        let text = issue_about(events, difference, books).text();
        assert!(text.contains(expected), "{events}; {books}: {text}");
    }
}

#[test]
fn choices_follow_a_question_and_nothing_is_to_be_deleted() {
    let computed = ADVICE
        .iter()
        .map(|(events, difference, books, _)| issue_about(events, difference, books));
    let fixed = IssueCode::ALL.iter().map(|code| Issue::new(*code));

    for issue in computed.chain(fixed) {
        let text = issue.text();
        if !issue.offered_choices().is_empty() {
            assert!(issue.statement().ends_with('?'), "{text}");
        }

        // An audit trail keeps every document that was ever posted.
        for forbidden in ["Delete ", "delete ", "called off", "refunded in full", "{"] {
            assert!(!text.contains(forbidden), "{text}");
        }
    }
}

/// The open issues that follow from the ledger alone.
fn issues_after(events: &str) -> Vec<Issue> {
    let mut issues = IssueList::default();
    decision::review(&mut issues, &ledger(events), Capabilities::ALL);
    issues.0.into_iter().map(|(issue, _)| issue).collect()
}

#[test]
fn a_return_asks_what_the_customer_gets_because_it_may_be_an_exchange() {
    let [issue] = &issues_after("pay 30, ship 3, return 1")[..] else {
        panic!("the return is the only issue");
    };

    assert_eq!(issue.code, IssueCode::GoodsReturned);
    assert!(
        issue
            .text()
            .contains("Other goods in exchange: refund nothing")
    );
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
