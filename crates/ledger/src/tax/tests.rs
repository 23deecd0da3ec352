//! Tables of an order's events, and its tax: in the ledger, before posting, and in the comparison.
//!
//! The order has ten mugs for 119 with 19 of tax at 19 %, and a book for 107 with 7 at 7 %. Its sale
//! is written in the [notation](crate::sale::notation) of the other tables.

use model::body::Body;
use model::json;
use model::refund::Refund;

use super::*;
use crate::booking::{Booking, BookingOptions, Flaw, NextBooking, Obstacle, next_booking};
use crate::comparison::{Comparison, ComparisonContext, Figure, compare};
use crate::ledger::tests::parse;
use crate::ledger::{Ledger, LedgerEvent, StateEvent};
use crate::sale::notation::{decimal, sale};
use crate::sale::{Addressee, DocumentDetails, MisplacedRevenue, Sale, UntaxedRevenue};

const MUGS: &str =
    r#"{"lineId":"mug","sku":"mug","qty":10,"total":"100","taxes":[{"rate":19,"amount":"19"}]}"#;
const BOOK: &str =
    r#"{"lineId":"book","sku":"book","qty":1,"total":"100","taxes":[{"rate":7,"amount":"7"}]}"#;

/// The right invoice of the order.
const INVOICE: &str = "total 226, invoice 226 tax=19:19+7:7";

fn order(fields: &str) -> Order {
    let text = format!(r#"{{"customerId":"c","currency":"EUR",{fields}}}"#);
    Order::read(&json::parse(text.as_bytes()).unwrap()).unwrap()
}

fn order_of(lines: &[&str], gross: &str) -> Order {
    let lines = lines.join(",");
    order(&format!(
        r#""items":[{lines}],"totals":{{"gross":"{gross}"}}"#
    ))
}

/// Reads `11.90 mug 1 tax=19:1.90`: an amount, perhaps a line with its quantity, and perhaps the
/// tax that the shop states. The refund's id is its amount.
fn refund(words: &[&str]) -> LedgerEvent {
    let amount = words[0];
    let mut fields = format!(r#""orderId":"o","currency":"EUR","amount":"{amount}""#);

    if let [_, line, qty, ..] = words {
        let item = format!(r#"{{"lineId":"{line}","qty":{qty},"amount":"{amount}"}}"#);
        fields = format!(r#"{fields},"items":[{item}]"#);
    }
    if let Some(tax) = words.iter().find_map(|word| word.strip_prefix("tax=")) {
        let (rate, tax) = tax.split_once(':').unwrap();
        fields = format!(r#"{fields},"taxes":[{{"rate":{rate},"amount":"{tax}"}}]"#);
    }

    LedgerEvent::Refunded(amount.to_owned(), parse(&format!("{{{fields}}}")))
}

fn play_on(order: Order, steps: &str) -> Ledger {
    let mut events = vec![LedgerEvent::State(StateEvent::Exported)];
    for step in steps.split(", ").filter(|step| !step.is_empty()) {
        let words: Vec<&str> = step.split(' ').collect();
        events.push(match words[..] {
            ["pay", amount] => {
                let fields = r#""orderId":"o","currency":"EUR","method":"card""#;
                let payment = parse(&format!(r#"{{{fields},"amount":"{amount}"}}"#));
                LedgerEvent::Paid(String::new(), payment)
            }
            ["refund", ..] => refund(&words[1..]),
            ["only", "mugs"] => LedgerEvent::Amended(Box::new(order_of(&[MUGS], "119"))),
            ["add", "book"] => LedgerEvent::Amended(Box::new(order_of(&[MUGS, BOOK], "226"))),
            ["cancel"] => LedgerEvent::State(StateEvent::CancelledInErp),
            _ => panic!("unknown step: {step}"),
        });
    }

    let apply = |ledger: Ledger, event: &LedgerEvent| ledger.apply(event).unwrap();
    events.iter().fold(Ledger::new(order), apply)
}

fn play(steps: &str) -> Ledger {
    play_on(order_of(&[MUGS, BOOK], "226"), steps)
}

fn describe(tax: Option<TaxByRate>) -> String {
    let Some(tax) = tax else {
        return "unknown".to_owned();
    };

    let rates = tax.iter();
    let rates = rates.map(|(rate, amount)| format!("{rate}:{}", amount.normalize()));
    rates.collect::<Vec<_>>().join(" ")
}

#[test]
fn the_tax_of_an_order_is_that_of_its_lines() {
    #[rustfmt::skip]
    let rows = [
        (r#""items":[{"total":"10","taxes":[{"rate":"19.0","amount":"1.90"}]}]"#, "19:1.9"),
        (r#""items":[{"unitPrice":"10","taxes":[{"rate":19}]}]"#, "19:1.9"),
        (r#""pricesIncludeTax":true,"items":[{"total":"10","taxes":[{"rate":19}]}]"#, "19:1.6"),
        // Two taxes on one line, with the same rate or with two.
        (r#""items":[{"total":"100","taxes":[{"rate":9},{"rate":9}]}]"#, "9:18"),
        (r#""pricesIncludeTax":true,"items":[{"total":"112","taxes":[{"rate":5},{"rate":7}]}]"#, "5:5 7:7"),
        // A coupon as a line of its own, and shipping that is taxed like the goods.
        (r#""items":[{"total":"100","taxes":[{"rate":19}]},{"kind":"discount","total":"-10","taxes":[{"rate":19}]}]"#, "19:17.1"),
        (r#""items":[{"kind":"shipping","total":"5","taxes":[{"rate":19,"amount":"0.633333"},{"rate":7,"amount":"0.116667"}]}]"#, "7:0.12 19:0.63"),
        // Neither a gift card nor cash rounding changes the tax.
        (r#""items":[{"total":"100","taxes":[{"rate":19}]},{"kind":"gift_card","total":"-50"}]"#, "19:19"),
        (r#""items":[{"total":"9.99","taxes":[{"rate":"8.1"}]},{"kind":"rounding","total":"0.01"}]"#, "8.1:0.81"),
        // Free of tax.
        (r#""items":[{"total":"10"}],"totals":{"tax":"0"}"#, ""),
        (r#""items":[{"total":"10","taxes":[{"rate":0}]}]"#, ""),
        // Without tax data.
        (r#""items":[{"total":"10"}]"#, "unknown"),
        (r#""items":[{"total":"10"}],"totals":{"gross":"10"}"#, "unknown"),
        (r#""items":[{"total":"10"}],"totals":{"tax":"1.90"}"#, "unknown"),
        (r#""items":[{"total":"10","taxes":[{"amount":"1.90"}]}]"#, "unknown"),
        (r#""items":[{"sku":"A","taxes":[{"rate":19}]}]"#, "unknown"),
    ];

    for (fields, expected) in rows {
        let with_quantities = fields
            .replace(r#""items":[{"#, r#""items":[{"qty":1,"#)
            .replace(r#"},{"kind""#, r#"},{"qty":1,"kind""#);
        let tax = of_order(&order(&with_quantities));
        assert_eq!(describe(tax), expected, "{fields}");
    }
}

#[test]
fn only_the_credited_part_of_a_refund_lowers_the_tax() {
    #[rustfmt::skip]
    let rows = [
        // The tax is the same whether the money has arrived or not, also for a seller who owes it
        // only on payment.
        ("", "7:7 19:19"),
        ("pay 113", "7:7 19:19"),
        ("refund 11.90 mug 1", "7:7 19:17.1"),
        ("pay 226, refund 11.90 mug 1", "7:7 19:17.1"),
        // A refund without lines is spread over what is left.
        ("pay 226, refund 22.60", "7:6.3 19:17.1"),
        ("pay 226, refund 107 book 1, refund 11.90", "19:17.1"),
        ("pay 226, refund 10, refund 0.07, refund 215.93", ""),
        // The edit has lowered the tax already, whichever came first.
        ("pay 226, only mugs, refund 107", "19:19"),
        ("pay 226, refund 107 book 1 tax=7:7, only mugs", "19:19"),
        ("pay 226, only mugs, refund 118.90 tax=7:7", "19:17.1"),
        ("pay 226, refund 10, cancel", ""),
        // The order is reduced below its credits.
        ("refund 200, only mugs", "unknown"),
    ];

    for (steps, expected) in rows {
        assert_eq!(describe(play(steps).tax()), expected, "{steps}");
    }
}

#[test]
fn the_shops_figure_counts_if_the_lines_do_not_explain_it() {
    #[rustfmt::skip]
    let rows = [
        ("refund 11.90 mug 1 tax=19:1.90", "7:7 19:17.1", false),
        ("refund 11.90 mug 1 tax=19:1.89", "7:7 19:17.1", false),
        // Only the tax goes back, or none of it.
        ("refund 19 mug 0 tax=19:19", "7:7", true),
        ("refund 10 mug 0 tax=19:0", "7:7 19:19", true),
        ("refund 11.90 tax=19:1.90", "7:7 19:17.1", true),
        // A refund that was recorded without figures is read as it always was.
        ("refund 19 mug 0", "7:7 19:15.97", false),
        // Tax that has gone back does not go back again.
        ("refund 19 mug 0 tax=19:19, refund 11.90 mug 1", "7:7", true),
        // Nothing is left of a sale that is credited in full.
        ("refund 226 tax=19:0", "", false),
    ];

    for (steps, tax, is_unexplained) in rows {
        let ledger = play(&format!("pay 226, {steps}"));
        let first = &ledger.credit_taxes().unwrap()[0];

        assert_eq!(describe(ledger.tax()), tax, "{steps}");
        assert_eq!(first.is_unexplained, is_unexplained, "{steps}");
        let as_implied = is_as_implied(&first.refund.refund, &[], ledger.order());
        assert_eq!(as_implied, !is_unexplained, "{steps}");
    }
}

#[test]
fn shipping_at_two_rates_and_a_gift_card_are_credited_as_they_were_sold() {
    let shipping = r#"{"lineId":"post","kind":"shipping","qty":1,"total":"5",
        "taxes":[{"rate":19,"amount":"0.63"},{"rate":7,"amount":"0.12"}]}"#;
    let with_shipping = order_of(&[MUGS, shipping], "124.75");
    let ledger = play_on(with_shipping, "refund 5.75 post 0");
    assert_eq!(describe(ledger.tax()), "19:19");

    let card = r#"{"kind":"gift_card","qty":1,"total":"-100"}"#;
    for (steps, expected) in [("refund 11.90", "19:17.1"), ("refund 19", "")] {
        let ledger = play_on(order_of(&[MUGS, card], "19"), steps);
        assert_eq!(describe(ledger.tax()), expected, "{steps}");
    }
}

#[test]
fn invalid_tax_figures_of_a_refund_are_named() {
    #[rustfmt::skip]
    let rows = [
        (r#"{"rate":19,"amount":"10"}"#, ""),
        (r#"{"rate":9,"amount":"1"},{"rate":9,"amount":"1"},{"rate":0,"amount":"0"}"#, ""),
        (r#"{"rate":19,"amount":"6"},{"rate":7,"amount":"4.01"}"#, "/taxes TotalsDiffer"),
        (r#"{"rate":0,"amount":"1"}"#, "/taxes/0/amount TotalsDiffer"),
        (r#"{"rate":19,"amount":"1.596"}"#, "/taxes/0/amount TooManyDigits"),
        (r#"{"rate":19,"amount":"-1"}"#, "/taxes/0/amount TooSmall"),
        (r#"{"amount":"1"}"#, "/taxes/0/rate Required"),
    ];

    for (taxes, expected) in rows {
        let text = format!(r#"{{"orderId":"o","currency":"EUR","amount":"10","taxes":[{taxes}]}}"#);
        let parsed = Refund::parse(&json::parse(text.as_bytes()).unwrap());
        let violations: Vec<String> = parsed
            .err()
            .unwrap_or_default()
            .iter()
            .map(|violation| format!("{} {}", violation.pointer, violation.code))
            .collect();
        assert_eq!(violations.join(", "), expected, "{taxes}");
    }
}

/// What the service does next about the documents of a sale.
fn next_step(ledger: &Ledger, sale: &Sale) -> String {
    let options = BookingOptions {
        invoices: true,
        is_invoice_due: true,
        ..BookingOptions::default()
    };

    let obstacle = match next_booking(ledger, sale, &options) {
        NextBooking::Done => return String::new(),
        NextBooking::Book(Booking::Post { document, .. }) => return format!("post {}", document.0),
        NextBooking::Book(Booking::ApplySettings { .. }) => return "apply settings".to_owned(),
        NextBooking::Book(step) => return format!("{step:?}"),
        NextBooking::Stop(mut obstacles) => obstacles.remove(0),
    };

    match obstacle {
        Obstacle::Unproven {
            kind,
            flaw:
                Flaw::Tax {
                    rate,
                    expected,
                    found,
                },
        } => format!("{kind} at {rate}: {found} for {}", expected.normalize()),
        Obstacle::Unproven { flaw, .. } => format!("{flaw:?}").replace('"', ""),
        other => format!("{other:?}"),
    }
}

#[test]
fn a_draft_is_posted_only_with_the_right_tax() {
    const MUG: &str = "pay 226, refund 11.90 mug 1 tax=19:1.90";
    const ONLY_TAX: &str = "pay 226, refund 19 mug 0 tax=19:19";
    const CANCELLED: &str = "refund 11.90 mug 1, refund 200, only mugs, cancel";

    #[rustfmt::skip]
    let rows = [
        ("", "total 226, invoice 226 draft tax=19:19+7:7", "post invoice 226"),
        ("", "total 226, invoice 226 draft tax=19:19.05+7:6.95", "post invoice 226"),
        ("", "total 226, invoice 226 draft", "post invoice 226"),
        ("", "total 226, invoice 226 draft tax=7:14.79", "invoice at 19: 0 for 19"),
        // The sum of the taxes is right, and their rates are not.
        ("", "total 226, invoice 226 draft tax=19:18+7:8", "invoice at 19: 18 for 19"),
        (MUG, "INVOICE, credit 11.90 draft tax=19:1.90", "post credit 11.90"),
        (MUG, "INVOICE, credit 11.90 draft tax=7:0.78", "credit_note at 19: 0 for 1.9"),
        (MUG, "INVOICE, note 5.95 tax=19:0.95, credit 5.95 draft for=11.90 tax=19:0.95", "post credit 5.95"),
        ("pay 226, only mugs", "INVOICE, total 119, correction 107 draft tax=7:7", "post correction 107"),
        ("pay 226, only mugs", "INVOICE, total 119, correction 107 draft tax=19:17.08", "credit_note at 19: 1.92 for 19"),
        // A refund of only the tax is never booked as lost revenue, before or after the invoice.
        (ONLY_TAX, "INVOICE, credit 19 draft tax=19:3.03", "credit_note at 19: 3.03 for 19"),
        (ONLY_TAX, "total 226, invoice 226 draft tax=19:19+7:7, credit 19 draft tax=19:3.03", "invoice at 19: 15.97 for 0"),
        // Staff have corrected either draft.
        (ONLY_TAX, "INVOICE, credit 19 draft tax=19:19", "post credit 19"),
        (ONLY_TAX, "total 207, invoice 207 draft tax=7:7, credit 19 cancelled tax=19:3.03", "post invoice 207"),
        // The order is reduced below its credits, so nothing proves the tax of a credit note.
        ("refund 11.90 mug 1, refund 200, only mugs", "total 119, invoice 119 tax=19:19, credit 11.90 draft tax=7:0.78, credit 200 draft tax=19:31.93", "DraftCreditNote"),
        // Once that order is cancelled, the documents must take everything back together.
        (CANCELLED, "total 119, invoice 119 tax=19:19, credit 11.90 draft tax=7:0.78", "Total { expected: 0, found: 107.10 }"),
        (CANCELLED, "total 119, invoice 119 tax=19:19, credit 11.90 draft tax=7:0.78, credit 107.10 draft for=200 tax=19:17.10", "credit_note at 19: 1.90 for 0"),
        (CANCELLED, "total 119, invoice 119 tax=19:19, credit 11.90 draft tax=19:1.90, credit 107.10 draft for=200 tax=19:17.10", "post credit 11.90"),
        // A later refund must not return that tax once more.
        ("pay 226, refund 19 mug 0 tax=19:19, refund 11.90 mug 1", "INVOICE, credit 19 tax=19:19, credit 11.90 draft tax=19:1.90", "credit_note at 19: 1.90 for 0"),
    ];

    for (steps, facts, expected) in rows {
        let sale = sale(&facts.replace("INVOICE", INVOICE));
        assert_eq!(next_step(&play(steps), &sale), expected, "{steps}: {facts}");
    }
}

/// The next step for an order of 100 without tax, whose draft invoice has these details.
fn step_for_draft(fields: &str, details: DocumentDetails) -> String {
    let totals = r#""totals":{"gross":"100","tax":"0"}"#;
    let order = order(&format!("{fields},{totals}"));

    let mut sale = sale("invoice 100 draft tax=");
    sale.books.as_mut().unwrap().documents[0].details = details;
    next_step(&play_on(order, ""), &sale)
}

const POSTED: &str = "post invoice 100";
const ONE_LINE: &str = r#""items":[{"sku":"A","qty":1,"total":"100"}]"#;

#[test]
fn an_invoice_is_posted_only_if_it_names_the_buyer() {
    const BERND: &str = r#"{"firstName":"Bernd","lastName":"Zweiter"}"#;
    const FIRM: &str =
        r#"{"name":"Bernd Zweiter","business":{"name":"Acme","vatNumber":"DE 123 456"}}"#;
    const STRANGER: &str = "OtherBuyer { addressee: Anna Erste }";

    // The order's customer, and the draft's customer, contact and VAT number.
    #[rustfmt::skip]
    let rows = [
        (BERND, "Bernd Zweiter", None, None, POSTED),
        (BERND, "ZWEITER, Bernd", None, None, POSTED),
        (BERND, "Anna Erste", None, None, STRANGER),
        (BERND, "Anna Erste", Some("Bernd Zweiter"), None, STRANGER),
        (BERND, "Globex Ltd", Some("Bernd Zweiter"), None, POSTED),
        (FIRM, "Acme", None, None, POSTED),
        (FIRM, "Globex Ltd", None, Some("de123456"), POSTED),
        (FIRM, "Globex Ltd", None, Some("DE654321"), "OtherBuyer { addressee: Globex Ltd }"),
        // The order does not say who the buyer is.
        (r#"{"email":"orders@shop.example"}"#, "Anna Erste", None, None, POSTED),
    ];

    for (customer, name, contact, vat_number, expected) in rows {
        let details = DocumentDetails {
            addressee: Some(Addressee {
                name: name.to_owned(),
                is_company: name.ends_with("Ltd"),
                vat_number: vat_number.map(str::to_owned),
                contact: contact.map(str::to_owned),
            }),
            ..DocumentDetails::default()
        };
        let step = step_for_draft(&format!(r#""customer":{customer},{ONE_LINE}"#), details);
        assert_eq!(step, expected, "{customer}: {name}");
    }
}

#[test]
fn a_tax_free_invoice_needs_a_reason() {
    const FREE: &str = r#""items":[{"sku":"A","qty":1,"total":"0"}]"#;
    const PARTLY_TAXED: &str = r#""items":[{"sku":"A","qty":1,"total":"100"},
        {"sku":"B","qty":1,"total":"0","taxes":[{"rate":19}]}]"#;

    // A German seller's order: its lines, country and VAT number, and the scopes that have a tax.
    #[rustfmt::skip]
    let rows: [(&str, &str, &str, &[&str], &str); 10] = [
        (ONE_LINE, "CH", "", &[], "MissingSetting(TaxFreeReason { scope: EXPORT })"),
        (ONE_LINE, "CH", "", &["EU"], "MissingSetting(TaxFreeReason { scope: EXPORT })"),
        (ONE_LINE, "CH", "", &["EXPORT"], "apply settings"),
        (ONE_LINE, "PT", "PT501", &[], "MissingSetting(TaxFreeReason { scope: EU })"),
        (ONE_LINE, "PT", "PT501", &["EU"], "apply settings"),
        (ONE_LINE, "PT", "", &["EU", "EXPORT"], "NoVatNumber { country: PT }"),
        (ONE_LINE, "DE", "", &["EU", "EXPORT"], "MissingSetting(TaxFreeReason { scope: DE })"),
        (ONE_LINE, "DE", "", &[""], "apply settings"),
        (FREE, "CH", "", &[], POSTED),
        (PARTLY_TAXED, "DE", "", &[], POSTED),
    ];

    for (lines, country, vat_number, chosen, expected) in rows {
        let fields = format!(
            r#"{lines},"shippingAddress":{{"country":"{country}"}},
            "customer":{{"business":{{"vatNumber":"{vat_number}"}}}}"#
        );
        let details = DocumentDetails {
            untaxed: Some(UntaxedRevenue {
                chosen_scopes: chosen.iter().map(|scope| (*scope).to_owned()).collect(),
                seller_country: Some("DE".to_owned()),
            }),
            ..DocumentDetails::default()
        };
        assert_eq!(step_for_draft(&fields, details), expected, "{fields}");
    }
}

#[test]
fn an_exempt_supply_leaves_the_country_and_has_a_vat_number_within_the_eu() {
    use super::{EXPORT, INTRA_EU};

    #[rustfmt::skip]
    let rows = [
        (INTRA_EU, "DE", false, Some("DE1"), None, POSTED),
        (EXPORT, "CH", false, None, None, POSTED),
        (INTRA_EU, "DE", false, None, None, "VatNumberNotInErp { of_order: None }"),
        (INTRA_EU, "AT", false, Some("DE1"), None, "StaysInCountry { is_collected: false }"),
        (EXPORT, "CH", true, None, None, "StaysInCountry { is_collected: true }"),
        (INTRA_EU, "CH", false, Some("DE1"), None, "OtherExemption { country: CH }"),
        (EXPORT, "DE", false, Some("DE1"), None, "OtherExemption { country: DE }"),
        (INTRA_EU, "DE", false, Some("DE1"), Some("COURSE"), "ServiceAsGoods { product: COURSE }"),
        (EXPORT, "CH", false, None, Some("COURSE"), "ServiceAsGoods { product: COURSE }"),
    ];

    for (claim, country, is_collected, vat_number, service, expected) in rows {
        let fields = format!(
            r#"{ONE_LINE},"customer":{{"guest":true}},"shippingAddress":{{"country":"{country}"}},
            "extensions":{{"shop":{{"collected":{is_collected}}}}}"#
        );
        let details = DocumentDetails {
            addressee: Some(Addressee {
                vat_number: vat_number.map(str::to_owned),
                ..Addressee::default()
            }),
            exempt: Some(crate::sale::ExemptSupply {
                seller_country: "AT".to_owned(),
                claims: vec![claim],
                service: service.map(str::to_owned),
            }),
            ..DocumentDetails::default()
        };
        assert_eq!(step_for_draft(&fields, details), expected, "{fields}");
    }
}

#[test]
fn revenue_stays_off_the_account_of_another_rate() {
    let waits = "MissingSetting(RevenueAccount { rate: 7, product: SHIPPING, account: 8400, remedy: map, unverified_account: None })";

    for (can_be_moved, expected) in [(false, waits), (true, "apply settings")] {
        let details = DocumentDetails {
            misplaced: vec![MisplacedRevenue {
                rate: decimal("7.0"),
                account: "8400".to_owned(),
                product: "SHIPPING".to_owned(),
                can_be_moved,
                remedy: "map".to_owned(),
                unverified_account: None,
            }],
            ..DocumentDetails::default()
        };
        assert_eq!(step_for_draft(ONE_LINE, details), expected);
    }
}

#[test]
fn the_cash_rounding_of_the_erp_is_taken_off_before_posting() {
    let details = DocumentDetails {
        has_cash_rounding: true,
        ..DocumentDetails::default()
    };
    assert_eq!(step_for_draft(ONE_LINE, details), "apply settings");
}

/// Compares only the books, because the goods and the money have tables of their own.
fn compare_books(ledger: &Ledger, facts: &str) -> Comparison {
    let whole = sale(&facts.replace("INVOICE", INVOICE));
    let only_books = Sale {
        status: whole.status,
        books: whole.books,
        ..Sale::default()
    };

    compare(ledger, &only_books, &ComparisonContext::default())
}

#[test]
fn the_tax_of_each_rate_is_compared_once_nothing_is_left_to_invoice() {
    const GOODWILL: &str = "pay 226, refund 22.60";
    const ONLY_TAX: &str = "pay 226, refund 19 mug 0 tax=19:19";

    #[rustfmt::skip]
    let rows = [
        ("", "INVOICE", "agrees"),
        ("", "total 226, invoice 226.01 tax=19:19.06+7:6.95", "agrees"),
        ("", "total 226, invoice 119 tax=19:19, invoice 107 draft tax=7:7", "agrees"),
        ("", "total 226", "not compared"),
        ("", "total 226, invoice 119 tax=7:7.79", "not compared"),
        ("", "total 226, invoice 226", "not compared"),
        // Staff have changed a tax, in prices with tax and in prices without.
        ("", "total 226, invoice 226 tax=7:14.79", "tax 7 7.79, tax 19 -19"),
        ("", "total 214, invoice 214 tax=7:14", "net_sale -12, tax 7 7, tax 19 -19"),
        ("", "total 207, invoice 207 tax=7:7", "net_sale -19, tax 19 -19"),
        // The tax follows from another difference.
        ("", "INVOICE, note 11.90 tax=19:1.90", "net_sale -11.9"),
        (GOODWILL, "INVOICE", "net_sale 22.6"),
        ("cancel", "INVOICE, cancelled", "net_sale 226"),
        ("cancel", "INVOICE, note 226 tax=19:19+7:7, cancelled", "agrees"),
        // A refund without lines is spread, whoever writes its credit note.
        (GOODWILL, "INVOICE, credit 22.60 tax=19:1.90+7:0.70", "agrees"),
        (GOODWILL, "INVOICE, note 22.60 tax=19:1.90+7:0.70", "agrees"),
        (GOODWILL, "INVOICE, note 22.60 tax=19:3.61", "tax 7 0.7, tax 19 -1.71"),
        (GOODWILL, "INVOICE, credit 22.60 tax=", "tax 7 0.7, tax 19 1.9"),
        // The book was added after the credit note was made.
        ("only mugs, pay 119, refund 11.90, add book", "INVOICE, credit 11.90 tax=19:1.90", "agrees"),
        // A refund of only the tax differs until the invoice is corrected.
        (ONLY_TAX, "total 226, credit 19 draft tax=19:3.03", "refund_tax 19 -15.97"),
        (ONLY_TAX, "total 226, credit 19 cancelled tax=19:3.03", "net_sale 19, refund_tax 19 -15.97"),
        (ONLY_TAX, "INVOICE, credit 19 draft tax=19:3.03", "refund_tax 19 -15.97, tax 19 15.97"),
        (ONLY_TAX, "INVOICE, credit 19 cancelled tax=19:3.03", "net_sale 19, refund_tax 19 -15.97, tax 19 19"),
        (ONLY_TAX, "INVOICE, note 226 tax=19:19+7:7, invoice 207 tax=7:7, total 433", "agrees"),
        // The same refund, recorded without figures and credited as its lines imply.
        ("pay 226, refund 19 mug 0", "INVOICE, credit 19 tax=19:3.03", "agrees"),
    ];

    for (steps, facts, expected) in rows {
        let comparison = compare_books(&play(steps), facts);
        assert_eq!(
            Comparison::read(&comparison.to_json()).as_ref(),
            Some(&comparison)
        );

        let mut found = Vec::new();
        for difference in &comparison.differences {
            let name = difference.name.as_deref().map(|name| format!(" {name}"));
            let (kind, gap) = (difference.kind, difference.gap());
            found.push(format!("{kind}{} {gap}", name.unwrap_or_default()));
        }
        if found.is_empty() {
            let is_compared = comparison.covers(Figure::Tax);
            found.push(
                if is_compared {
                    "agrees"
                } else {
                    "not compared"
                }
                .to_owned(),
            );
        }

        assert_eq!(found.join(", "), expected, "{steps}: {facts}");
    }
}

#[test]
fn goods_that_a_gift_card_pays_for_are_compared_only_once_they_are_invoiced() {
    let card = r#"{"kind":"gift_card","qty":1,"total":"-226"}"#;
    let ledger = play_on(order_of(&[MUGS, BOOK, card], "0"), "");

    // Whether the ERP still offers lines to invoice, and how many rates differ if they are compared.
    for (facts, has_lines, expected) in [
        ("total 0", true, None),
        ("total 0", false, None),
        ("total 0, invoice 0 cancelled tax=19:19+7:7", true, None),
        ("total 0, invoice 0 tax=19:19", true, None),
        ("total 0, invoice 0 tax=19:19+7:7", false, Some(0)),
        ("total 0, invoice 0 tax=19:19", false, Some(1)),
    ] {
        let mut books = sale(facts).books.unwrap();
        books.next_invoice.as_mut().unwrap().has_lines = has_lines;
        let only_books = Sale {
            books: Some(books),
            ..Sale::default()
        };

        let comparison = compare(&ledger, &only_books, &ComparisonContext::default());
        let found = (comparison.covers(Figure::Tax), comparison.differences.len());
        assert_eq!(
            found,
            (expected.is_some(), expected.unwrap_or(0)),
            "{facts}"
        );
    }
}

#[test]
fn rounding_each_of_many_lines_is_no_difference() {
    // The shop rounds 0.095 up on each line, and the ERP rounds only the sum.
    let line = r#"{"sku":"A","qty":1,"total":"0.50","taxes":[{"rate":19,"amount":"0.10"}]}"#;
    let ledger = play_on(order_of(&[line; 100], "60"), "");

    for (tax, differences) in [("9.50", 0), ("9.40", 1)] {
        let comparison = compare_books(&ledger, &format!("total 60, invoice 60 tax=19:{tax}"));
        assert_eq!(comparison.differences.len(), differences, "{tax}");
    }
}

#[test]
fn a_comparison_covers_only_what_both_sides_state() {
    let covered = |comparison: &Comparison| {
        let figures = Figure::ALL.iter().copied();
        let figures: Vec<Figure> = figures.filter(|one| comparison.covers(*one)).collect();
        figures
    };
    let context = ComparisonContext::default();

    let everything = compare(&play("pay 226"), &sale(INVOICE), &context);
    assert_eq!(covered(&everything), Figure::ALL);
    assert_eq!(covered(&compare(&play(""), &Sale::default(), &context)), []);

    let without_tax_data = play_on(order_of(&[r#"{"sku":"A","qty":1}"#], "226"), "");
    let comparison = compare_books(&without_tax_data, INVOICE);
    assert_eq!(covered(&comparison), [Figure::NetSale]);
}
