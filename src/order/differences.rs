//! Turns the comparison with the ERP into issues, with advice that follows from its figures. No I/O
//! and no clock.

use model::ledger::{
    Books, Comparison, Difference, DifferenceKind, DocumentKind, Goods, Ledger, Stop,
};
use rust_decimal::Decimal;
use sha2::{Digest, Sha256};

use super::decision;
use crate::connectors::Capabilities;
use crate::issues::{Issue, IssueCode, IssueList, State};
use crate::money::Currency;
use crate::store::order_check::Verdict;

/// Begins the subject of a difference. Version 0.2 had no figures in it.
const FIGURES: &str = "gap:";

/// Whether an open issue can be the reason for a difference with this code. Goods that are about to
/// leave are explained only by a rejected stop or release, and the state of the sale by nothing.
fn explains(cause: &Issue, code: IssueCode) -> bool {
    use IssueCode as C;
    let changes = &cause.params.changes;
    match cause.code {
        // An ERP that invoices what is delivered credits a return by itself.
        C::GoodsReturned => code == C::NetSaleDiffers,
        other if other.is_unrecorded_payment() => code == C::PaymentDiffers,
        // An amendment without changes was to stop or release the goods.
        C::ChangeRejected if changes.is_empty() => code == C::DeliveryDiffers,
        C::ChangeRejected if !changes.iter().any(decision::is_of_lines) => false,
        other => {
            other.explains_difference()
                && matches!(
                    code,
                    C::ShortDelivery | C::ExcessDelivery | C::NetSaleDiffers
                )
        }
    }
}

/// Raises and ends the issues of a comparison. A dead letter explains differences in money.
pub fn review(
    issues: &mut IssueList,
    comparison: &Comparison,
    ledger: &Ledger,
    erp: Capabilities,
    has_dead_letter: bool,
) -> Verdict {
    let has_books = comparison.books.is_some();
    if has_books && comparison.shop_net_sale.is_some() && comparison.differences.is_empty() {
        decision::on_amended(issues);
    }
    let raised = issues_of(comparison, ledger);
    // The credit note of the refund that is due takes a cancelled order's invoice back.
    let awaits_refund = ledger.state().is_cancelled()
        && issues.has_open(&[IssueCode::PaidNotRefunded])
        && raised
            .iter()
            .any(|issue| issue.code == IssueCode::NetSaleDiffers);
    for code in IssueCode::matching(IssueCode::is_of_comparison) {
        let is_cause =
            |(cause, state): &(Issue, State)| *state == State::Open && explains(cause, code);
        let is_of_money = matches!(code, IssueCode::NetSaleDiffers | IssueCode::PaymentDiffers);
        let has_cause = (has_books && issues.0.iter().any(is_cause))
            || (has_dead_letter && is_of_money)
            || (awaits_refund && code == IssueCode::NetSaleDiffers);
        let is_closed_by_0_2 = |(issue, state): &(Issue, State)| {
            issue.code == code && *state == State::Closed && !issue.subject.starts_with(FIGURES)
        };
        match raised.iter().find(|issue| issue.code == code) {
            Some(_) if has_cause => issues.end(|issue| issue.code == code),
            // Version 0.2 showed no amount, so nobody has accepted one.
            Some(issue)
                if issue.params.amount.is_none() && issues.0.iter().any(is_closed_by_0_2) => {}
            issue => issues.set(code, issue.cloned()),
        }
    }
    decision::review(issues, ledger, erp);

    if awaits_refund
        || issues.has_open(&IssueCode::matching(IssueCode::is_difference))
        || issues.has_open(&IssueCode::matching(IssueCode::explains_difference))
    {
        Verdict::Differs
    } else if has_dead_letter {
        Verdict::NotChecked
    } else if comparison.differences.is_empty() {
        Verdict::Agrees
    } else {
        Verdict::Accepted
    }
}

/// One issue for each kind of difference. Goods have a price, so their issue includes the net sale.
#[must_use]
pub fn issues_of(comparison: &Comparison, ledger: &Ledger) -> Vec<Issue> {
    use DifferenceKind as D;
    let has = |kind| {
        comparison
            .differences
            .iter()
            .any(|difference| difference.kind == kind)
    };
    let code_of = |difference: &Difference| match difference.kind {
        D::MissingSale => IssueCode::SaleMissing,
        D::ActiveSale => IssueCode::ReopenedInErp,
        D::CancelledSale => IssueCode::CancelledAfterShipping,
        D::NotStopped | D::NotReleased => IssueCode::DeliveryDiffers,
        D::OutstandingReturn => IssueCode::GoodsReturned,
        D::Shortfall => IssueCode::ShortDelivery,
        D::Excess => IssueCode::ExcessDelivery,
        D::NetSale if has(D::ActiveSale) => IssueCode::ReopenedInErp,
        D::NetSale if has(D::Shortfall) => IssueCode::ShortDelivery,
        D::NetSale if has(D::Excess) => IssueCode::ExcessDelivery,
        D::NetSale => IssueCode::NetSaleDiffers,
        D::Payment | D::Payer => IssueCode::PaymentDiffers,
    };
    let issue = |&code: &IssueCode| {
        let own: Vec<&Difference> = comparison
            .differences
            .iter()
            .filter(|one| code_of(one) == code)
            .collect();
        let first = *own.first()?;
        let mut sentences: Vec<String> = own
            .iter()
            .take(5)
            .filter_map(|difference| figures(difference, ledger))
            .collect();
        let mut issue = Issue::new(code).subject(&subject(&own));
        if matches!(first.kind, D::Shortfall | D::Excess) {
            issue = issue.value(&goods(&own));
        }
        sentences
            .extend(advice(first, comparison, ledger).map(|advice| advice.text(first, ledger)));
        if !sentences.is_empty() {
            issue = issue.detail(&sentences.join(" "));
        }
        let money = own.iter().find(|difference| difference.kind == D::NetSale);
        Some(
            match money.zip(Currency::from_code(&ledger.order().currency)) {
                Some((money, currency)) => issue.amount(money.gap().abs(), currency),
                None => issue,
            },
        )
    };
    IssueCode::matching(IssueCode::is_of_comparison)
        .iter()
        .filter_map(issue)
        .collect()
}

/// The gaps are the subject, so closing the issue accepts no others.
fn subject(differences: &[&Difference]) -> String {
    let mut digest = Sha256::new();
    for difference in differences {
        digest.update(format!(
            "{} {} {}\n",
            difference.kind,
            name(difference),
            difference.gap()
        ));
    }
    format!("{FIGURES}{}", hex::encode(&digest.finalize()[..8]))
}

fn name(difference: &Difference) -> &str {
    difference.name.as_deref().unwrap_or_default()
}

fn goods(differences: &[&Difference]) -> String {
    let lines = differences
        .iter()
        .filter(|difference| difference.kind != DifferenceKind::NetSale);
    lines
        .map(|line| format!("{} of '{}'", line.gap().abs(), name(line)))
        .collect::<Vec<_>>()
        .join(", ")
}

fn money(amount: Decimal, ledger: &Ledger) -> String {
    let digits = ledger.order().minor_digits();
    format!(
        "{:.*} {}",
        digits as usize,
        amount.round_dp(digits),
        ledger.order().currency
    )
}

/// Both sides of a difference, as a sentence.
fn figures(difference: &Difference, ledger: &Ledger) -> Option<String> {
    let (shop, erp) = difference.shop.zip(difference.erp)?;
    let name = name(difference);
    let amounts = || {
        format!(
            "{} in the shop and {} in the ERP",
            money(shop, ledger),
            money(erp, ledger)
        )
    };
    Some(match difference.kind {
        DifferenceKind::NetSale => format!("The net sale is {}.", amounts()),
        DifferenceKind::Payment => format!("The payment {name} is {}.", amounts()),
        DifferenceKind::Payer => {
            format!(
                "The payment {name} of {} belongs to another customer than the invoice.",
                money(erp, ledger)
            )
        }
        _ => format!("Of '{name}' the customer gets {shop} by the shop and {erp} by the ERP."),
    })
}

/// What ends a difference.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Advice {
    /// The ERP ships an order that waits for its first payment.
    ConfirmPayment,
    /// The ERP ships an order that is stopped for another reason.
    StopDelivery,
    /// The ERP holds the goods back without a reason.
    ReleaseDelivery,
    /// Goods are missing.
    ShipOrRefund,
    /// Goods are missing, and a refund without quantities may have been for them.
    ShipOrStrike,
    /// There are too many goods.
    TakeBackOrAdd,
    /// Nothing is sold, and something is invoiced.
    ReverseInvoice,
    /// Nothing is sold, and more is credited than invoiced.
    CancelCredit,
    /// The ERP credits a return by itself, and its refund has a credit note as well.
    CreditedTwice,
    /// Staff have reversed an invoice, or a part of it.
    InvoiceAgainOrRefund,
    /// The credit notes exceed the refunds.
    RefundOrCancelCredit,
    /// The refunds exceed the credit notes.
    AddCredit,
    /// A price, a line or a document was changed in the ERP.
    UndoChange,
    /// A payment was changed in the ERP.
    RestorePayment,
    /// The ERP has paid out money that the shop does not know.
    CancelOrMatchPayout,
    /// The invoice's customer has changed since the payment.
    MovePayment,
}

/// The advice for a difference, unless the text of its issue code has it.
#[must_use]
pub fn advice(difference: &Difference, comparison: &Comparison, ledger: &Ledger) -> Option<Advice> {
    use DifferenceKind as D;
    Some(match difference.kind {
        D::MissingSale | D::ActiveSale | D::CancelledSale | D::OutstandingReturn => return None,
        D::NotStopped if ledger.stop() == Some(Stop::AwaitingPayment) => Advice::ConfirmPayment,
        D::NotStopped => Advice::StopDelivery,
        D::NotReleased => Advice::ReleaseDelivery,
        D::Shortfall if ledger.credit_without_goods().is_zero() => Advice::ShipOrRefund,
        D::Shortfall => Advice::ShipOrStrike,
        D::Excess => Advice::TakeBackOrAdd,
        D::NetSale => advice_on_net_sale(difference.gap(), comparison.books.as_ref()?, ledger),
        D::Payment if difference.shop == Some(Decimal::ZERO) => Advice::CancelOrMatchPayout,
        D::Payment => Advice::RestorePayment,
        D::Payer => Advice::MovePayment,
    })
}

/// Credit notes are blamed only if they explain the whole gap, because a refund moves real money.
fn advice_on_net_sale(gap: Decimal, books: &Books, ledger: &Ledger) -> Advice {
    let balance = ledger.balance();
    let surplus = books.sum_of(DocumentKind::CreditNote) - balance.credited();
    let tolerance = books.tolerance(ledger.order().minor_digits());
    let is_explained = (gap + surplus).abs() <= tolerance;
    let unnamed = |goods: Goods| (goods.returned - goods.credited_returns).max(Decimal::ZERO);
    let returned: Decimal = ledger
        .goods()
        .filter_map(|(line, goods)| ledger.order().price_of(line, unnamed(goods)))
        .sum();
    let is_return =
        (gap + returned).abs() <= tolerance && returned <= balance.credited() + tolerance;
    match (balance.is_cancelled, is_explained, gap > Decimal::ZERO) {
        (true, _, true) => Advice::ReverseInvoice,
        (true, _, false) => Advice::CancelCredit,
        (false, _, false) if is_return => Advice::CreditedTwice,
        (false, true, false) if (gap + books.reversed).abs() <= tolerance => {
            Advice::InvoiceAgainOrRefund
        }
        (false, true, true) => Advice::AddCredit,
        (false, true, false) if -gap <= balance.refundable() => Advice::RefundOrCancelCredit,
        _ => Advice::UndoChange,
    }
}

impl Advice {
    fn text(self, difference: &Difference, ledger: &Ledger) -> String {
        let text = match self {
            Advice::ConfirmPayment => {
                "The order waits for its payment in the shop, but the ERP has released its goods. If the money has \
                 arrived, mark the order as paid in the shop. If not, stop the goods or collect it."
            }
            Advice::StopDelivery => {
                "The order may not ship, but the ERP has an open delivery. Cancel that delivery, or have it held back \
                 if its goods are already picked or ordered."
            }
            Advice::ReleaseDelivery => {
                "The order may ship, but the ERP holds its goods back. Confirm the sale or make its delivery there, \
                 or cancel the order."
            }
            Advice::ShipOrRefund => "Ship that, or refund those quantities in the shop.",
            Advice::ShipOrStrike => {
                "If the {credit} that the shop has refunded were for that, refund nothing again, and take those \
                 goods off the order in the shop. Otherwise ship them, or refund their quantities."
            }
            Advice::TakeBackOrAdd => {
                "If that replaces lost or broken goods, accept the difference. If it is a mistake, take it off the sale \
                 and its delivery, and book the return once it is back. If the customer is to pay for it, add it to \
                 the order in the shop, and remove any line that was added in the ERP."
            }
            Advice::ReverseInvoice => {
                "The order is cancelled: reverse the invoice with a credit note of {gap}."
            }
            Advice::CancelCredit => {
                "The order is cancelled, and {gap} more is credited than invoiced. Cancel or reverse that credit."
            }
            Advice::CreditedTwice => {
                "That is the price of the returned goods, which an ERP credits by itself if it invoices delivered \
                 quantities. If so, cancel or reverse {gap} of the refund's credit note. If not, take back what was \
                 changed in the ERP."
            }
            Advice::InvoiceAgainOrRefund => {
                "The invoice was reversed by {gap} in the ERP. If that was to correct it, invoice it again. If the \
                 customer has yet to get that money, refund it in the shop, and no second credit note is made."
            }
            Advice::RefundOrCancelCredit => {
                "The credit notes are {gap} higher than the refunds call for. If the customer has yet to get that \
                 money, refund it in the shop, and no second credit note is made. If not, cancel or reverse that credit."
            }
            Advice::AddCredit => {
                "The credit notes are {gap} lower than the refunds. Restore the credit note, or add one to the invoice."
            }
            Advice::UndoChange => {
                "Take back what was changed on the sale, its invoices or its credit notes. If a new price is meant, \
                 edit the order in the shop to match; a refund alone would be credited on top."
            }
            Advice::RestorePayment => {
                "If the money is booked in another way, accept the difference. Otherwise correct that payment in the \
                 ERP, or enter it if it is gone. Its memo must be the sale's number and the payment's reference."
            }
            Advice::CancelOrMatchPayout => {
                "A refund of this order is already booked as paid out. If this repeats it, cancel this one. If not, \
                 match it with the order that it belongs to, or accept the difference."
            }
            Advice::MovePayment => {
                "In the ERP, cancel the payment, and enter it again for the invoice's customer with the same memo."
            }
        };
        text.replace("{gap}", &money(difference.gap().abs(), ledger))
            .replace("{credit}", &money(ledger.credit_without_goods(), ledger))
    }
}
