//! Turns the comparison of an order with its sale into issues, each with its
//! [cause](super::causes) or with general [advice](super::advice). This module has no I/O and no
//! clock.
//!
//! The *gap* of a difference is the ERP's figure less the shop's. If the net sale is 100 in the
//! shop and 90 in the ERP, the gap is -10.

mod legacy;

use ledger::comparison::{ComparedLine, Comparison, Difference, DifferenceKind};
use ledger::{Ledger, tolerance};
use order_service::orders::money_issues::format_money;
use rust_decimal::Decimal;
use sha2::{Digest, Sha256};

use super::advice::invoice_to_reverse;
pub use super::advice::{Advice, advice};
use super::bookkeeping::BookkeepingProgress;
use super::causes::{Cause, Causes};
use super::{digest_input, tax_issues};
use connector::erp::Capabilities;
use model::money::Currency;
use model::order::diff::ChangedField;
use order_service::issues::{Issue, IssueCode, IssueList, IssueState};
use order_service::orders::rows::order_check::Verdict;
use order_service::orders::{decision, money_issues};

/// Begins the subject of a difference's issue.
const SUBJECT_PREFIX: &str = "gap:";

/// An issue states the figures of at most this many differences.
const MAX_STATED_DIFFERENCES: usize = 5;

/// An issue names at most this many unassigned bookings, which leaves room for its advice.
const MAX_STATED_BOOKINGS: usize = 3;

/// Raises and ends an order's issues after a comparison, and returns the order's verdict.
///
/// One cause gets one issue. A difference is therefore not reported while another open issue or a
/// dead letter explains it. `has_dead_letter` says that a message about money is a dead letter.
pub fn review(
    issues: &mut IssueList,
    comparison: &Comparison,
    ledger: &Ledger,
    causes: &Causes,
    erp: Capabilities,
    has_dead_letter: bool,
    bookkeeping: &BookkeepingProgress,
) -> Verdict {
    // A stopped payout comes first, because it explains a difference in net paid.
    review_bookkeeping(issues, bookkeeping, IssueCode::PayoutStopped);
    review_bookkeeping(issues, bookkeeping, IssueCode::RefundReturnUnknown);
    review_bookkeeping(issues, bookkeeping, IssueCode::InvoiceNotSent);

    // If the money was compared and nothing differs, staff have corrected the lines by hand.
    let has_books = comparison.books.is_some();
    let money_was_compared = has_books && comparison.shop_net_sale.is_some();
    if money_was_compared && comparison.differences.is_empty() {
        decision::on_books_agree(issues, erp);
    }

    let invoice = invoice_to_reverse(comparison, ledger);
    decision::note_invoice_to_reverse(issues, invoice.as_deref(), ledger);

    let found = issues_of(comparison, ledger, causes);

    // A cancelled order that is still invoiced differs in its net sale. If its refund is due, the
    // credit note of that refund will take the invoice back.
    let net_sale_differs = found
        .iter()
        .any(|issue| issue.code == IssueCode::NetSaleDiffers);
    let awaits_refund = net_sale_differs
        && ledger.state().is_cancelled()
        && issues.has_open(&[IssueCode::PaidNotRefunded]);

    // A payout that the ERP lacks may be on its way, so only the next check can judge net paid.
    let is_booking = !matches!(bookkeeping, BookkeepingProgress::Done(_));
    let money_differs = found
        .iter()
        .any(|issue| issue.code == IssueCode::PaymentDiffers);
    let awaits_payout = is_booking && money_differs;

    for code in IssueCode::matching(IssueCode::is_of_comparison) {
        let Some(issue) = found.iter().find(|issue| issue.code == code) else {
            issues.set(code, None);
            continue;
        };

        let is_of_money = matches!(
            code,
            IssueCode::NetSaleDiffers | IssueCode::TaxDiffers | IssueCode::PaymentDiffers
        );
        let explained_by_issue = has_books && has_open_cause(issues, code, comparison, ledger);
        let explained_by_dead_letter = has_dead_letter && is_of_money;
        let explained_by_refund = awaits_refund && code == IssueCode::NetSaleDiffers;
        let is_already_reported =
            code == IssueCode::PaymentDiffers && is_reported_with_total(issues, comparison, causes);
        if explained_by_issue
            || explained_by_dead_letter
            || explained_by_refund
            || is_already_reported
        {
            issues.end(|open| open.code == code);
            continue;
        }

        if awaits_payout && code == IssueCode::PaymentDiffers {
            continue;
        }

        if !legacy::was_accepted(issues, issue, comparison) {
            issues.set(code, Some(issue.clone()));
        }
    }

    decision::review(issues, ledger, erp);

    let has_open_difference = issues.has_open(&IssueCode::matching(IssueCode::is_difference));
    let has_open_explanation =
        issues.has_open(&IssueCode::matching(IssueCode::explains_difference));

    // These differences wait for the answer about a refund, so nobody has accepted them.
    let return_waits = comparison.has(DifferenceKind::OutstandingReturn)
        && issues.has_open(&[
            IssueCode::RefundedGoodsUnclear,
            IssueCode::RefundMayBeDiscount,
        ]);
    let net_paid_waits = comparison.has(DifferenceKind::NetPaid)
        && issues.has_open(&[IssueCode::RefundMayBeDuplicate]);
    let awaits_answer = return_waits || net_paid_waits;

    let verdict = if has_open_difference || has_open_explanation || awaits_refund || awaits_answer {
        Verdict::Differs
    } else if has_dead_letter || awaits_payout {
        Verdict::NotChecked
    } else if comparison.differences.is_empty() {
        Verdict::Agrees
    } else {
        // There are differences, and an operator has closed their issues.
        Verdict::Accepted
    };

    if matches!(verdict, Verdict::Agrees | Verdict::Accepted) {
        review_bookkeeping(issues, bookkeeping, IssueCode::InvoicingIncomplete);
    } else if !is_booking {
        // A difference or a dead letter is why invoicing is incomplete, and has its own issue.
        issues.set(IssueCode::InvoicingIncomplete, None);
    }

    verdict
}

/// Raises or ends the issue with this code that the bookkeeping leaves for staff. While the
/// bookkeeping is still under way, that issue stays as it is.
fn review_bookkeeping(issues: &mut IssueList, bookkeeping: &BookkeepingProgress, code: IssueCode) {
    if let BookkeepingProgress::Done(left_for_staff) = bookkeeping {
        let issue = left_for_staff.iter().find(|issue| issue.code == code);
        issues.set(code, issue.cloned());
    }
}

/// Whether the cause of a difference in the net amount paid is already in the open issue about the
/// order total. That issue comes first, because its code is declared first.
///
/// Accepting it accepts only the order total, so the net amount paid then gets its own issue.
fn is_reported_with_total(issues: &IssueList, comparison: &Comparison, causes: &Causes) -> bool {
    let states_cause =
        |code| issues.has_open(&[code]) && cause_of(code, comparison, causes).is_some();

    causes.is_shared()
        && (states_cause(IssueCode::NetSaleDiffers) || states_cause(IssueCode::TaxDiffers))
}

/// The known cause that the issue with this code states.
pub(crate) fn cause_of<'a>(
    code: IssueCode,
    comparison: &Comparison,
    causes: &'a Causes,
) -> Option<&'a Cause> {
    // A credit note that's missing or surplus can change the tax along with the order total.
    let kind = match code {
        IssueCode::NetSaleDiffers => DifferenceKind::NetSale,
        IssueCode::TaxDiffers if !comparison.has(DifferenceKind::RefundTax) => {
            DifferenceKind::NetSale
        }
        IssueCode::PaymentDiffers => DifferenceKind::NetPaid,
        _ => return None,
    };

    let mut differences = comparison.differences.iter();
    let difference = differences.find(|difference| difference.kind == kind)?;
    if code_of(difference, comparison) != code {
        return None;
    }

    causes.of(kind)
}

/// Whether an open issue explains a difference that would be reported with this code.
fn has_open_cause(
    issues: &IssueList,
    code: IssueCode,
    comparison: &Comparison,
    ledger: &Ledger,
) -> bool {
    let is_beyond_refunds =
        code == IssueCode::ShortDelivery && is_shortfall_beyond_refunds(issues, comparison, ledger);

    // A refund that staff have booked changes the tax only together with the net sale.
    let is_only_of_tax = code == IssueCode::TaxDiffers && !comparison.has(DifferenceKind::NetSale);

    issues.0.iter().any(|(cause, state)| {
        let is_too_small =
            is_beyond_refunds && cause.code.is_unrecorded_refund() && cause.params.amount.is_some();
        let is_unrelated = is_only_of_tax && cause.code.is_unrecorded_refund();

        *state == IssueState::Open
            && explains(cause, code)
            && !is_too_small
            && !is_unrelated
            && !money_issues::is_gap_beyond_stopped_payout(cause, comparison, ledger)
    })
}

/// Whether the missing goods cost more than the refunds that wait in open issues.
///
/// A refund of 10 was not sent. It may be for a mug that staff have therefore taken off the
/// delivery, but it does not explain two missing mugs.
fn is_shortfall_beyond_refunds(
    issues: &IssueList,
    comparison: &Comparison,
    ledger: &Ledger,
) -> bool {
    let refunds = decision::sum_of_unrecorded_refunds(issues);
    if ledger.balance().with_refund(refunds).is_fully_refunded() {
        return false;
    }

    let order = ledger.order();
    let price_of = |shortfall: &Difference| {
        let mut lines = comparison.lines.iter();
        let compared = lines.find(|line| line.name == name_of(shortfall))?;
        let line = order.line(compared.line_id.as_deref()?)?;
        order.price_of(line, shortfall.gap().abs())
    };
    let missing: Decimal = comparison
        .differences
        .iter()
        .filter(|difference| difference.kind == DifferenceKind::Shortfall)
        .filter_map(price_of)
        .sum();

    missing > refunds + tolerance::refund_of_goods(order.minor_unit())
}

/// Whether the open issue `cause` can be the reason for a difference that would be reported with
/// the code `difference`. Goods that are about to leave are explained only by a rejected stop or
/// release, and a cancelled or missing sale by nothing.
fn explains(cause: &Issue, difference: IssueCode) -> bool {
    // An ERP that invoices delivered quantities credits a return by itself.
    if cause.code == IssueCode::GoodsReturned {
        return difference == IssueCode::NetSaleDiffers;
    }

    let is_about_money = cause.code.is_unrecorded_payment()
        || matches!(
            cause.code,
            IssueCode::PayoutStopped
                | IssueCode::MoneyNotRecorded
                | IssueCode::RefundMayBeDuplicate
        );
    if is_about_money {
        return difference == IssueCode::PaymentDiffers;
    }

    // Staff may have paid out a refund that has not reached the ledger.
    if cause.code.is_about_refund() && difference == IssueCode::PaymentDiffers {
        return cause.code.explains_difference();
    }

    if cause.code == IssueCode::ChangeRejected {
        let changes = &cause.params.changes;

        // An amendment without changes was to stop or release the goods.
        if changes.is_empty() {
            return difference == IssueCode::DeliveryDiffers;
        }

        if difference == IssueCode::ProductDiffers {
            let mut fields = changes.iter().map(|change| change.field);
            return fields.any(|field| matches!(field, ChangedField::Sku | ChangedField::Product));
        }

        // Net paid differs until staff have corrected the payment or the payout by hand.
        if difference == IssueCode::PaymentDiffers {
            return changes.iter().any(decision::is_of_money);
        }

        // A rejected change of an address, for example, moves no quantity and no amount.
        if !changes.iter().any(decision::is_of_lines) {
            return false;
        }
    }

    // What is left to explain are the quantities, and the net sale with its tax.
    let is_of_goods_or_net_sale = matches!(
        difference,
        IssueCode::ShortDelivery
            | IssueCode::ExcessDelivery
            | IssueCode::NetSaleDiffers
            | IssueCode::TaxDiffers
    );
    cause.code.explains_difference() && is_of_goods_or_net_sale
}

/// The issues that report a comparison's differences. Differences with the same issue code share
/// one issue.
#[must_use]
pub fn issues_of(comparison: &Comparison, ledger: &Ledger, causes: &Causes) -> Vec<Issue> {
    let mut issues = Vec::new();

    for code in IssueCode::matching(IssueCode::is_of_comparison) {
        let differences: Vec<&Difference> = comparison
            .differences
            .iter()
            .filter(|difference| code_of(difference, comparison) == code)
            .collect();
        issues.extend(issue_about(code, &differences, comparison, ledger, causes));
    }

    issues
}

/// The code of the issue that reports a difference.
///
/// A difference in the net sale joins the issue of its probable cause. If a mug for 10 is missing,
/// the net sale is 10 too low as well, and the issue of the missing mug reports both.
fn code_of(difference: &Difference, comparison: &Comparison) -> IssueCode {
    use DifferenceKind as D;

    let also_has = |kind| {
        comparison
            .differences
            .iter()
            .any(|other| other.kind == kind)
    };

    match difference.kind {
        D::MissingSale => IssueCode::SaleMissing,
        D::ActiveSale => IssueCode::ReopenedInErp,
        D::CancelledSale => IssueCode::CancelledAfterShipping,
        D::UnprovenCancellation => IssueCode::CancelledInErp,
        D::LostShipment => IssueCode::ShipmentMissing,
        D::LostInvoice => IssueCode::InvoiceMissing,
        D::NotStopped | D::NotReleased => IssueCode::DeliveryDiffers,
        D::OutstandingReturn => IssueCode::GoodsReturned,
        D::Product => IssueCode::ProductDiffers,
        D::Shortfall => IssueCode::ShortDelivery,
        D::Excess => IssueCode::ExcessDelivery,
        D::NetSale if also_has(D::ActiveSale) => IssueCode::ReopenedInErp,
        D::NetSale if also_has(D::UnprovenCancellation) => IssueCode::CancelledInErp,
        D::NetSale if also_has(D::Shortfall) => IssueCode::ShortDelivery,
        D::NetSale if also_has(D::Excess) => IssueCode::ExcessDelivery,
        D::NetSale if also_has(D::Tax) || also_has(D::RefundTax) => IssueCode::TaxDiffers,
        D::NetSale => IssueCode::NetSaleDiffers,
        D::Tax | D::RefundTax => IssueCode::TaxDiffers,
        D::NetPaid | D::Payment | D::Payer => IssueCode::PaymentDiffers,
    }
}

/// The one issue that reports these differences, or `None` if there are none.
fn issue_about(
    code: IssueCode,
    differences: &[&Difference],
    comparison: &Comparison,
    ledger: &Ledger,
    causes: &Causes,
) -> Option<Issue> {
    let first = *differences.first()?;
    let mut issue = Issue::new(code).subject(&subject_of(differences));

    match first.kind {
        DifferenceKind::Shortfall | DifferenceKind::Excess | DifferenceKind::LostShipment => {
            issue = issue.value(&list_goods(differences));
        }
        DifferenceKind::Product => issue = issue.value(&list_replaced_products(comparison, ledger)),
        DifferenceKind::LostInvoice => issue = issue.value(&list_lost_invoices(comparison, ledger)),
        _ => {}
    }

    // The issue's amount is the gap in the net sale, if the issue includes that difference.
    let net_sale = differences
        .iter()
        .find(|difference| difference.kind == DifferenceKind::NetSale);
    if let Some(net_sale) = net_sale
        && let Some(currency) = Currency::from_code(&ledger.order().currency)
    {
        issue = issue.amount(net_sale.gap().abs(), currency);
    }

    if let Some(cause) = cause_of(code, comparison, causes) {
        return Some(cause.explain(issue));
    }

    // The detail states the figures, and then gives the advice for the first difference.
    let mut sentences: Vec<String> = differences
        .iter()
        .take(MAX_STATED_DIFFERENCES)
        .filter_map(|difference| state_figures(difference, ledger))
        .collect();
    if first.kind == DifferenceKind::NetPaid {
        if comparison.unassigned.is_empty() {
            sentences.extend(causes.state_entries());
        }
        sentences.extend(state_unassigned_money(comparison, ledger));
    }

    let advice = if code == IssueCode::TaxDiffers {
        Some(tax_issues::advice(comparison, ledger))
    } else {
        let advice = advice(first, comparison, ledger);
        issue = issue.forms(advice.map_or_default(|one| one.forms(ledger)));
        issue.params.next_step = advice.and_then(Advice::next_step);
        advice.map(|advice| advice.text(first, comparison, ledger))
    };
    if let Some(advice) = advice {
        sentences.push(advice.text);
        issue.params.choices = advice.choices;
    }
    if !sentences.is_empty() {
        issue = issue.detail(&sentences.join(" "));
    }

    Some(issue)
}

/// The subject of an issue: a digest of its differences and their gaps. An operator who closes the
/// issue accepts exactly these gaps, because any other gap makes a new subject, and so a new issue.
fn subject_of(differences: &[&Difference]) -> String {
    let gaps = differences
        .iter()
        .map(|difference| (difference.kind, name_of(difference), difference.gap()));
    subject_of_gaps(gaps)
}

fn subject_of_gaps<'a>(
    gaps: impl IntoIterator<Item = (DifferenceKind, &'a str, Decimal)>,
) -> String {
    let mut digest = Sha256::new();
    for (kind, name, gap) in gaps {
        let kind = digest_input::of_kind(kind);
        digest.update(format!("{kind} {name} {gap}\n"));
    }

    format!("{SUBJECT_PREFIX}{}", hex::encode(&digest.finalize()[..8]))
}

/// The name of the line, payment or document that differs. It is empty for any other difference.
fn name_of(difference: &Difference) -> &str {
    difference.name.as_deref().unwrap_or_default()
}

/// Lists the missing or surplus goods: `2 of 'Mug', 1 of 'Plate'`.
fn list_goods(differences: &[&Difference]) -> String {
    let lines: Vec<String> = differences
        .iter()
        .filter(|difference| difference.kind != DifferenceKind::NetSale)
        .map(|line| match line.erp {
            Some(_) => format!("{} of '{}'", line.gap().abs(), name_of(line)),
            // A lost shipment that lists no lines has only its number.
            None => name_of(line).to_owned(),
        })
        .collect();

    lines.join(", ")
}

/// Lists the products that the ERP should no longer have: `MUG instead of ABC`.
fn list_replaced_products(comparison: &Comparison, ledger: &Ledger) -> String {
    let describe = |compared: &ComparedLine| {
        let in_erp = compared.replaced_sku.as_ref()?;
        let line = ledger.order().line(compared.line_id.as_deref()?)?;
        Some(format!("{in_erp} instead of {}", line.sku.as_ref()?))
    };

    let products: Vec<String> = comparison.lines.iter().filter_map(describe).collect();
    products.join(", ")
}

/// Lists the invoices that have vanished: `INV/2027/00017 (39.90 EUR)`.
fn list_lost_invoices(comparison: &Comparison, ledger: &Ledger) -> String {
    let mut invoices = Vec::new();
    for invoice in &comparison.lost_invoices {
        let number = invoice.number.as_deref().unwrap_or("without a number");
        invoices.push(format!(
            "{number} ({})",
            format_money(invoice.total, ledger)
        ));
    }

    invoices.join(", ")
}

/// A sentence for each booking that counts for the order, although nothing ties it to the sale.
pub(crate) fn state_unassigned_money(comparison: &Comparison, ledger: &Ledger) -> Vec<String> {
    let mut sentences = Vec::new();

    for booking in comparison.unassigned.iter().take(MAX_STATED_BOOKINGS) {
        let number = &booking.number;
        let amount = format_money(booking.amount.abs(), ledger);
        let direction = if booking.amount < Decimal::ZERO {
            "to"
        } else {
            "from"
        };
        sentences.push(format!(
            "The ERP's amount includes {number}, a payment of {amount} {direction} this customer \
             that isn't linked to an order."
        ));

        if !booking.also_fits.is_empty() {
            let orders = booking.also_fits.join(", ");
            sentences.push(format!("Other orders with that amount: {orders}."));
        }
    }

    sentences
}

/// A sentence with the shop's and the ERP's figure. `None` for a difference in status, which has no
/// figures.
fn state_figures(difference: &Difference, ledger: &Ledger) -> Option<String> {
    let shop = difference.shop?;
    let erp = difference.erp?;
    let name = name_of(difference);
    let shop_money = format_money(shop, ledger);
    let erp_money = format_money(erp, ledger);

    let sentence = match difference.kind {
        DifferenceKind::NetSale => {
            format!(
                "The order total after credits is {shop_money} in the shop and {erp_money} in the ERP."
            )
        }
        DifferenceKind::NetPaid => {
            format!("The net amount paid is {shop_money} in the shop and {erp_money} in the ERP.")
        }
        DifferenceKind::Payment => {
            format!("Payment {name} is {shop_money} in the shop and {erp_money} in the ERP.")
        }
        DifferenceKind::Payer => {
            let amount = format_money(erp.abs(), ledger);
            format!("Payment {name} ({amount}) is booked to a different customer from the invoice.")
        }
        DifferenceKind::Tax | DifferenceKind::RefundTax => {
            return tax_issues::state_figures(difference, ledger);
        }
        // The text of the issue's code lists what is lost.
        DifferenceKind::LostShipment | DifferenceKind::LostInvoice => return None,
        // The other figures are quantities of goods.
        _ => format!("The shop expects {shop} of '{name}', but the ERP delivers {erp}."),
    };
    Some(sentence)
}

#[cfg(test)]
mod tests {
    use model::order::diff::OrderChange;

    use super::*;

    #[test]
    fn a_rejected_change_explains_only_a_difference_in_what_it_changes() {
        for (field, difference, expected) in [
            (ChangedField::Payout, IssueCode::PaymentDiffers, true),
            (ChangedField::Payout, IssueCode::NetSaleDiffers, false),
            (ChangedField::Total, IssueCode::PaymentDiffers, false),
            (ChangedField::Sku, IssueCode::ProductDiffers, true),
            (ChangedField::Quantity, IssueCode::ProductDiffers, false),
        ] {
            let change = OrderChange {
                field,
                line: "7".to_owned(),
                old: "30.00 EUR".to_owned(),
                new: "0.00 EUR".to_owned(),
            };
            let cause = Issue::new(IssueCode::ChangeRejected).changes(&[change]);
            assert_eq!(explains(&cause, difference), expected, "{difference}");
        }
    }
}
