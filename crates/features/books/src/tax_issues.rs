//! The texts about tax that differs, and about drafts that have failed the check before posting.
//! This module has no I/O and no clock.

use ledger::booking::{Flaw, MissingSetting};
use ledger::comparison::{Comparison, Difference, DifferenceKind};
use ledger::sale::ErpId;
use ledger::tax::{TaxByRate, is_in_eu};
use ledger::{DocumentKind, Ledger};
use model::order::Order;
use order_service::issues::{Choice, Issue, IssueCode};
use order_service::orders::money_issues::format_money;
use rust_decimal::Decimal;

use super::advice::AdviceText;
use super::digest_input::digest;

/// A sentence with the figures of a difference in tax.
pub(super) fn state_figures(difference: &Difference, ledger: &Ledger) -> Option<String> {
    if difference.kind == DifferenceKind::RefundTax {
        return state_refund(difference.name.as_deref(), ledger);
    }

    Some(format!(
        "The tax at {} % is {} in the shop and {} in the ERP.",
        difference.name.as_deref()?,
        format_money(difference.shop?, ledger),
        format_money(difference.erp?, ledger),
    ))
}

fn state_refund(name: Option<&str>, ledger: &Ledger) -> Option<String> {
    let credits = ledger.credit_taxes()?;
    let credit = credits.iter().find(|credit| {
        let entry = credit.refund;
        let shops_id = entry.refund.external_refund_id.as_deref();
        credit.is_unexplained && shops_id.or(entry.id.as_deref()) == name
    })?;

    Some(format!(
        "The shop reports that a refund of {} includes {}, but its lines imply {}.",
        format_money(credit.refund.credited(), ledger),
        describe(&credit.tax, ledger),
        describe(&credit.implied, ledger),
    ))
}

/// `1.90 EUR of tax at 19 % and 0.70 EUR of tax at 7 %`, or `no tax`.
fn describe(tax: &TaxByRate, ledger: &Ledger) -> String {
    let mut rates: Vec<String> = tax
        .iter()
        .map(|(rate, amount)| format!("{} of tax at {rate} %", format_money(amount, ledger)))
        .collect();
    if rates.is_empty() {
        return "no tax".to_owned();
    }

    rates.reverse();
    rates.join(" and ")
}

/// What to do about tax that differs. Either side can be the wrong one, so the advice asks.
///
/// A firm hands in its VAT number late, and the shop refunds the 21.79 of tax in 130.75. No credit
/// note for goods can say that. So staff cancel the draft credit note, reverse the invoice, and write
/// a new one of 108.96 without tax. Nothing posted is changed, which an audit trail would forbid.
pub(super) fn advice(comparison: &Comparison, ledger: &Ledger) -> AdviceText {
    let documents = comparison
        .books
        .as_ref()
        .map_or(&[][..], |books| &books.documents);
    let has = |kind, is_posted| {
        let mut all = documents.iter();
        all.any(|document| document.kind == kind && document.posted == is_posted)
    };
    let has_draft_credit = has(DocumentKind::CreditNote, false);
    let has_credit = has_draft_credit || has(DocumentKind::CreditNote, true);
    let is_about_refund = comparison.has(DifferenceKind::RefundTax);

    let correct_invoice = if has(DocumentKind::Invoice, false) {
        "correct the taxes on the draft invoice"
    } else if has(DocumentKind::Invoice, true) {
        "reverse the invoice in full and reissue it with the correct taxes"
    } else {
        "correct the taxes on the sales order or its draft invoice"
    };

    let correction = if is_about_refund && has_draft_credit {
        format!("cancel the refund's draft credit note, then {correct_invoice}")
    } else if has_credit && !is_about_refund {
        "correct the document that has the wrong tax (if it's posted, reverse and reissue it)"
            .to_owned()
    } else {
        correct_invoice.to_owned()
    };

    let acceptance = if is_about_refund && has_draft_credit {
        "accept the difference and post the credit note yourself"
    } else {
        "accept the difference"
    };

    let goal = goal(comparison, ledger);
    AdviceText {
        text: "Is the shop's tax right?".to_owned(),
        choices: vec![
            Choice::new("Yes", &format!("{correction}, {goal}")),
            Choice::new("No", acceptance),
        ],
    }
}

/// What the documents have to come to, as the end of a sentence.
fn goal(comparison: &Comparison, ledger: &Ledger) -> String {
    let in_shop = comparison.taxes.iter().map(|tax| (tax.rate, tax.shop));
    let tax = describe(&in_shop.collect(), ledger);

    match comparison.shop_net_sale {
        Some(net_sale) => format!(
            "so that invoices less credit notes come to {} with {tax}",
            format_money(net_sale, ledger)
        ),
        None => format!("so that invoices less credit notes have {tax}"),
    }
}

/// The issue of a draft that has failed the check before posting.
///
/// A missing setting gives an issue about the connection, whose subject is the same for every
/// order that waits for such a setting.
pub(super) fn issue_of_flaw(kind: DocumentKind, flaw: &Flaw, ledger: &Ledger) -> Issue {
    let money = |amount: &Decimal| format_money(*amount, ledger);
    let draft = match kind {
        DocumentKind::Invoice => "The invoice is still a draft",
        DocumentKind::CreditNote => "A credit note is still a draft",
    };

    let (subject, detail) = match flaw {
        Flaw::MissingSetting(setting) => return issue_of_setting(setting, ledger.order()),
        // The subject stays empty, so that an issue that an operator has closed stays closed.
        Flaw::Total { expected, found } => (
            "",
            format!(
                "{draft}: the ERP has {} where the shop has {}. Correct the draft in the ERP, then \
                 post it.",
                money(found),
                money(expected),
            ),
        ),
        Flaw::Tax {
            rate,
            expected,
            found,
        } => (
            "tax",
            format!(
                "{draft}: the tax at {rate} % is {} in the shop and {} in the ERP. Correct the \
                 draft in the ERP, then post it.",
                money(expected),
                money(found),
            ),
        ),
        Flaw::OtherBuyer { addressee } => (
            "buyer",
            format!(
                "{draft}: it's addressed to {addressee}, who isn't the buyer on the order. Change \
                 the draft's customer in the ERP. If the address is correct, post the draft \
                 yourself."
            ),
        ),
        Flaw::NoVatNumber { country } => (
            "vat-number",
            format!(
                "{draft}: the order ships to {country} tax-free but has no VAT number. In the ERP, \
                 enter the buyer's VAT number and set the draft's lines to the tax for that type \
                 of supply. The service then posts the draft to that tax's revenue account."
            ),
        ),
        Flaw::VatNumberNotInErp { of_order } => {
            let cause = match of_order {
                Some(number) => format!("The order's number, {number}, may be mistyped. "),
                None => String::new(),
            };
            (
                "vat-number",
                format!(
                    "{draft}: it's a tax-free supply within the EU, but its customer has no VAT \
                     number in the ERP. {cause}Ask the buyer for a valid number, enter it on the \
                     customer in the ERP, then choose Check again. Without one, tax is due: ask \
                     your accountant how to invoice it."
                ),
            )
        }
        Flaw::StaysInCountry { is_collected } => {
            let cause = if *is_collected {
                "the customer collects the goods"
            } else {
                "the delivery address isn't abroad"
            };
            (
                "not-abroad",
                format!(
                    "{draft}: it's tax-free as a delivery to another country, but {cause}. If you \
                     have proof that the goods left the country, post the draft yourself. \
                     Otherwise, tax is due: ask your accountant how to invoice it."
                ),
            )
        }
        Flaw::OtherExemption { country } => {
            let (claimed, fitting) = if is_in_eu(country) {
                ("an export", "a supply within the EU")
            } else {
                ("a supply within the EU", "an export")
            };
            (
                "exemption",
                format!(
                    "{draft}: it has the tax for {claimed}, but the goods go to {country}. If it's \
                     {fitting}, give the draft that tax and its accounts in the ERP, then post it."
                ),
            )
        }
        Flaw::ServiceAsGoods { product } => (
            "service",
            format!(
                "{draft}: '{product}' is a service, but its line has the tax for tax-free goods. \
                 In the ERP, give that line the tax and the account for services abroad, then post \
                 the draft."
            ),
        ),
        Flaw::UnfitExemption { tax } => (
            "exemption-address",
            format!(
                "{draft}: its tax '{tax}' belongs to no fiscal position that covers the delivery \
                 address. If such orders are tax-free, add that tax to a fiscal position for their \
                 country or postcode range, then choose Check again. Otherwise, ask your accountant \
                 how to invoice it."
            ),
        ),
        Flaw::UnclearPosition => (
            "fiscal-position",
            format!(
                "{draft}: several fiscal positions have its taxes, and none of them is for your \
                 own country. Check the draft's fiscal position and accounts in the ERP, then post \
                 it."
            ),
        ),
    };

    Issue::new(IssueCode::InvoicingIncomplete)
        .subject(subject)
        .detail(&detail)
}

fn issue_of_setting(setting: &MissingSetting, order: &Order) -> Issue {
    let issue = Issue::new(IssueCode::SettingMissing);

    match setting {
        MissingSetting::TaxFreeReason { scope } => {
            let rate = if scope.is_empty() {
                "0".to_owned()
            } else {
                format!("{scope}:0")
            };
            let number = order.external_order_number.as_ref();
            let example = number
                .or(order.external_order_id.as_ref())
                .map_or_default(|number| format!(", such as {number}"));
            issue
                .subject("tax-free")
                .value(&format!(
                    "the service doesn't know why some orders are tax-free{example}"
                ))
                .detail(&format!(
                    "Run 'erp change' with --tax '{rate}=TAX', where TAX is the name of the 0 % tax for \
                     these orders in the ERP, or with --seller-charges-no-tax if you never charge tax"
                ))
        }
        MissingSetting::ExchangeRate { currency } => issue
            .subject(&format!("exchange-rate {currency}"))
            .value(&format!("the ERP has no exchange rate for {currency}"))
            .detail(&format!(
                "In the ERP, enter a rate for the currency {currency}. Then choose Check again"
            )),
        // One answer settles all taxes of an account.
        MissingSetting::RevenueAccount {
            rate,
            product,
            account,
            remedy,
            unverified_account: Some(ErpId(id)),
        } => issue
            .subject(&format!("revenue-account account:{id}"))
            .value(&format!(
                "revenue from '{product}' at {rate} % would be booked to '{account}', which \
                 seems to be meant for a different tax"
            ))
            .detail(&format!(
                "If that account takes every tax, run 'erp change' with --accept-revenue-account \
                 account:{id}. Otherwise, in the ERP, {remedy}. Then choose Check again"
            )),
        // One remedy can mend two rates, and one rate can need two remedies.
        MissingSetting::RevenueAccount {
            rate,
            product,
            account,
            remedy,
            unverified_account: None,
        } => issue
            .subject(&format!("revenue-account {}", digest(remedy)))
            .value(&format!(
                "revenue from '{product}' at {rate} % would be booked to '{account}', which \
                 is meant for a different tax"
            ))
            .detail(&format!("In the ERP, {remedy}. Then choose Check again")),
    }
}

#[cfg(test)]
mod tests {
    use insta::assert_snapshot;
    use ledger::comparison::{ComparisonContext, compare};
    use ledger::sale::{
        DocumentDetails, DocumentOrigin, DocumentStatus, Sale, SaleBooks, SaleDocument,
    };
    use ledger::{LedgerEvent, StateEvent};
    use model::body::Body;

    use super::*;
    use crate::differences::issues_of;

    fn parse<T: Body>(text: &str) -> T {
        T::parse(&model::json::parse(text.as_bytes()).unwrap()).unwrap()
    }

    /// An order of 130.75, of which the shop has refunded only the tax.
    fn refunded_tax() -> Ledger {
        let order = parse(
            r#"{"customerId":"c","currency":"EUR","totals":{"gross":"130.75"},"items":[
            {"lineId":"1","sku":"A","qty":1,"total":"108.96","taxes":[{"rate":20,"amount":"21.79"}]}]}"#,
        );
        let refund = parse(
            r#"{"orderId":"o","currency":"EUR","amount":"21.79","externalRefundId":"9",
            "items":[{"lineId":"1","qty":0,"amount":"21.79"}],"taxes":[{"rate":20,"amount":"21.79"}]}"#,
        );

        let exported = Ledger::new(order).apply(&LedgerEvent::State(StateEvent::Exported));
        let refunded = LedgerEvent::Refunded("r".to_owned(), refund);
        exported.unwrap().apply(&refunded).unwrap()
    }

    /// A document with its total and its tax at 20 %, in cents. A total below zero is a credit note.
    fn document((cents, tax, status): (i64, i64, DocumentStatus)) -> SaleDocument {
        let taxes = [(Decimal::from(20), Decimal::new(tax, 2))];

        SaleDocument {
            id: ErpId(cents.to_string()),
            kind: if cents < 0 {
                DocumentKind::CreditNote
            } else {
                DocumentKind::Invoice
            },
            origin: DocumentOrigin::Sale,
            number: None,
            status,
            was_posted: status == DocumentStatus::Posted,
            is_collective: false,
            day: None,
            total: Decimal::new(cents.abs(), 2),
            taxes: Some(taxes.into_iter().collect()),
            details: DocumentDetails::default(),
            mail: None,
            posting: ledger::sale::Posting::default(),
        }
    }

    fn texts(documents: &[(i64, i64, DocumentStatus)]) -> Vec<String> {
        let ledger = refunded_tax();
        let sale = Sale {
            books: Some(SaleBooks {
                documents: documents.iter().copied().map(document).collect(),
                ..SaleBooks::default()
            }),
            ..Sale::default()
        };

        let comparison = compare(&ledger, &sale, &ComparisonContext::default());
        let issues = issues_of(&comparison, &ledger, &crate::causes::Causes::default());
        issues.iter().map(Issue::text).collect()
    }

    #[test]
    fn misplaced_revenue_has_one_issue_for_each_remedy() {
        let subject = |rate: u32, remedy: &str| {
            let setting = MissingSetting::RevenueAccount {
                rate: rate.into(),
                product: "MUG".to_owned(),
                account: "8400".to_owned(),
                remedy: remedy.to_owned(),
                unverified_account: None,
            };
            issue_of_setting(&setting, refunded_tax().order()).subject
        };

        assert_eq!(subject(20, "map Austria"), subject(10, "map Austria"));
        assert_ne!(subject(20, "map Austria"), subject(20, "map France"));
    }

    #[test]
    fn a_refund_of_only_the_tax_has_one_issue_until_its_advice_is_followed() {
        use DocumentStatus::{Cancelled, Draft, Posted};
        let invoice = (13075, 2179, Posted);

        let only_text = |documents: &[_]| {
            let mut texts = texts(documents);
            assert_eq!(texts.len(), 1, "{texts:?}");
            texts.remove(0)
        };

        assert_snapshot!(only_text(&[invoice, (-2179, 363, Draft)]), @"The shop reports that a refund of 21.79 EUR includes 21.79 EUR of tax at 20 %, but its lines imply 3.63 EUR of tax at 20 %. The tax at 20 % is 0.00 EUR in the shop and 18.16 EUR in the ERP. Is the shop's tax right? Yes: cancel the refund's draft credit note, then reverse the invoice in full and reissue it with the correct taxes, so that invoices less credit notes come to 108.96 EUR with no tax. No: accept the difference and post the credit note yourself.");
        assert_snapshot!(only_text(&[invoice, (-2179, 363, Cancelled)]), @"The order total after credits is 108.96 EUR in the shop and 130.75 EUR in the ERP. The shop reports that a refund of 21.79 EUR includes 21.79 EUR of tax at 20 %, but its lines imply 3.63 EUR of tax at 20 %. The tax at 20 % is 0.00 EUR in the shop and 21.79 EUR in the ERP. Is the shop's tax right? Yes: reverse the invoice in full and reissue it with the correct taxes, so that invoices less credit notes come to 108.96 EUR with no tax. No: accept the difference.");
        assert_snapshot!(only_text(&[invoice, (-13075, 2179, Posted), (13075, 2179, Draft)]), @"The order total after credits is 108.96 EUR in the shop and 130.75 EUR in the ERP. The shop reports that a refund of 21.79 EUR includes 21.79 EUR of tax at 20 %, but its lines imply 3.63 EUR of tax at 20 %. The tax at 20 % is 0.00 EUR in the shop and 21.79 EUR in the ERP. Is the shop's tax right? Yes: correct the taxes on the draft invoice, so that invoices less credit notes come to 108.96 EUR with no tax. No: accept the difference.");

        let corrected = [invoice, (-13075, 2179, Posted), (10896, 0, Posted)];
        assert_eq!(texts(&corrected), [""; 0]);
    }
}
