//! Compares the order's tax with that of the ERP's documents, rate by rate.
//!
//! An order of 119 includes 19 of tax at 19 %. Its invoice comes to 119 too, but with 7.79 at 7 %.
//! The net sale agrees, and the tax differs at both rates.
//!
//! An ERP states the tax only of documents that exist, so the comparison waits until nothing is
//! left to invoice.

use std::collections::BTreeSet;

use rust_decimal::Decimal;

use super::{ComparedTax, Comparison, Difference, DifferenceKind};
use crate::ledger::Ledger;
use crate::sale::{DocumentOrigin, DocumentStatus, SaleBooks, SaleDocument};
use crate::tax::{CreditTax, ExpectedTax, TaxByRate, tax_of_documents};

/// Fills in the tax of both sides, and adds its differences. The net sale and the goods must have
/// been compared already.
pub(super) fn compare(comparison: &mut Comparison, ledger: &Ledger, books: &SaleBooks) {
    let Some(expected) = ExpectedTax::of(ledger, books) else {
        return;
    };
    let Some(of_documents) = tax_of_documents(standing_documents(books)) else {
        list(comparison, &expected.of_sale, None);
        return;
    };

    if !is_all_invoiced(comparison, ledger, books) {
        list(comparison, &expected.of_sale, None);

        // Staff must hear of a wrong credit note before they post it together with the invoice.
        let is_credit_missing = comparison.has(DifferenceKind::NetSale);
        for credit in unexplained_credits(&expected, ledger) {
            if is_credit_missing || has_note_with_other_tax(credit, books, expected.tolerance) {
                add_refund(comparison, credit);
            }
        }
        return;
    }

    list(comparison, &expected.of_sale, Some(&of_documents));
    let rates = expected
        .of_sale
        .rates_that_differ(&of_documents, expected.tolerance);
    if rates.is_empty() || follows_from_net_sale(comparison, &expected, &of_documents) {
        return;
    }

    for credit in unexplained_credits(&expected, ledger) {
        add_refund(comparison, credit);
    }
    for rate in rates {
        comparison.differences.push(Difference::between(
            DifferenceKind::Tax,
            Some(&rate.to_string()),
            expected.of_sale.at(rate),
            of_documents.at(rate),
        ));
    }
}

fn standing_documents(books: &SaleBooks) -> impl Iterator<Item = &SaleDocument> {
    let documents = books.documents.iter();
    documents.filter(|document| document.status != DocumentStatus::Cancelled)
}

/// Whether the documents alone give the ERP's net sale, so that no further one is expected.
fn is_all_invoiced(comparison: &Comparison, ledger: &Ledger, books: &SaleBooks) -> bool {
    let (Some(figures), Some(net_sale)) = (&comparison.books, comparison.erp_net_sale) else {
        return false;
    };

    // A gift card of 119 pays for goods of 119. Their invoice comes to zero, and has 19 of tax. So
    // no sum shows that this invoice is still to come.
    let has_no_document = figures.documents.is_empty();
    let has_uninvoiced_lines = books.next_invoice.is_some_and(|next| next.has_lines);
    if ledger.has_gift_card() && (has_no_document || has_uninvoiced_lines) {
        return false;
    }

    let booked: Decimal = standing_documents(books)
        .map(SaleDocument::signed_total)
        .sum();
    (net_sale - booked).abs() <= figures.tolerance(ledger.order().minor_digits())
}

/// Whether the tax differs only because the net sale does. One cause is one difference.
fn follows_from_net_sale(
    comparison: &Comparison,
    expected: &ExpectedTax<'_>,
    of_documents: &TaxByRate,
) -> bool {
    let mut differences = comparison.differences.iter();
    let Some(net_sale) = differences.find(|one| one.kind == DifferenceKind::NetSale) else {
        return false;
    };

    // The sale of a cancelled order keeps all of its tax, whichever rates that has.
    if comparison.has(DifferenceKind::ActiveSale) {
        return true;
    }

    // Goods of one rate can be missing while those of another are too many.
    let do_goods_differ =
        comparison.has(DifferenceKind::Shortfall) || comparison.has(DifferenceKind::Excess);

    do_goods_differ || expected.is_part_of(&of_documents.less(&expected.of_sale), net_sale.gap())
}

/// The credits whose tax their lines do not explain. They no longer matter once the order is
/// cancelled, because all its tax then goes back.
fn unexplained_credits<'a, 'b>(
    expected: &'b ExpectedTax<'a>,
    ledger: &Ledger,
) -> Vec<&'b CreditTax<'a>> {
    if ledger.state().is_cancelled() {
        return Vec::new();
    }

    let credits = expected.credits.iter();
    credits.filter(|credit| credit.is_unexplained).collect()
}

fn has_note_with_other_tax(credit: &CreditTax<'_>, books: &SaleBooks, tolerance: Decimal) -> bool {
    standing_documents(books).any(|document| {
        let DocumentOrigin::Refund { refund_id, .. } = &document.origin else {
            return false;
        };
        let Some(of_note) = &document.taxes else {
            return false;
        };

        credit.refund.id.as_ref() == Some(refund_id)
            && !credit.tax.rates_that_differ(of_note, tolerance).is_empty()
    })
}

fn add_refund(comparison: &mut Comparison, credit: &CreditTax<'_>) {
    let entry = credit.refund;
    let name = entry
        .refund
        .external_refund_id
        .as_ref()
        .or(entry.id.as_ref());

    comparison.differences.push(Difference::between(
        DifferenceKind::RefundTax,
        name.map(String::as_str),
        credit.tax.total(),
        credit.implied.total(),
    ));
}

/// States the tax of both sides, highest rate first. `in_erp` is `None` if it is not compared.
fn list(comparison: &mut Comparison, in_shop: &TaxByRate, in_erp: Option<&TaxByRate>) {
    let of_erp = in_erp.into_iter().flat_map(TaxByRate::iter);
    let rates: BTreeSet<Decimal> = in_shop.iter().chain(of_erp).map(|(rate, _)| rate).collect();

    comparison.shop_tax = Some(in_shop.total());
    comparison.erp_tax = in_erp.map(TaxByRate::total);
    for rate in rates.into_iter().rev() {
        comparison.taxes.push(ComparedTax {
            rate,
            shop: in_shop.at(rate),
            erp: in_erp.map(|tax| tax.at(rate)),
        });
    }
}
