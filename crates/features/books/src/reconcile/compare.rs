//! Puts into words how an order differs from what the ERP has said about it. No I/O and no clock.

use connector::erp::Listed;
use ledger::comparison::DifferenceKind;
use order_service::orders::rows::order::{self, OrderRow, Status};
use order_service::orders::rows::order_check::Verdict;

use super::lost_money::LostMoney;
use super::period::Order;
use super::reexport::ExportState;
use crate::causes::{Cause, Causes};
use crate::checks::perform::Findings;
use crate::checks::plan;
use crate::differences;

/// The result for one order. Each text is a description for operators.
#[derive(Debug)]
pub(super) enum Comparison {
    /// Both sides agree.
    Equal,
    /// A message is still on its way, so there is nothing to compare yet.
    Pending,
    /// The ERP lacks the order.
    Missing(String),
    /// The data differs. Sending this money again would mend a part of that.
    Different(String, Option<Box<LostMoney>>),
    /// The ERP could not be asked, or has not answered the question.
    Failed(String),
}

impl Comparison {
    pub(super) fn different(description: String) -> Comparison {
        Comparison::Different(description, None)
    }
}

/// The result for an order that the ERP does not have.
pub(super) fn absent(status: Status, export: &ExportState) -> Comparison {
    let rest = match (export, status) {
        (_, Status::Rejected | Status::Cancelled) => return Comparison::Equal,
        (ExportState::Pending, _) => "; its export is pending",
        (ExportState::Unresolved, _) => "; its operation is unresolved: retry or resolve it",
        (ExportState::NotRepeatable, _) => "; there is no export to repeat",
        (ExportState::Delivered(_), Status::Cancelling) => "; it is being cancelled",
        (ExportState::Delivered(_), _) => "",
    };
    Comparison::Missing(format!("{status} here, but missing from the ERP{rest}"))
}

/// The result for an order of which is known only that the ERP has it, perhaps under this number, and
/// what the ERP's list says.
pub(super) fn found(order: &Order, number: Option<&str>, listed: Option<&Listed>) -> Comparison {
    let row = &order.row;
    let mut differences = Vec::from_iter(state_difference(order).map(str::to_owned));

    let number = number.or(listed.and_then(|listed| listed.erp_reference.as_deref()));
    if let Some((ours, theirs)) = row.erp_reference.as_deref().zip(number)
        && ours != theirs
    {
        differences.push(format!("ERP number {ours} here, {theirs} in the ERP"));
    }
    differences.extend(listed.and_then(|listed| total_difference(row, listed)));

    if differences.is_empty() {
        return Comparison::Equal;
    }
    Comparison::different(differences.join("; "))
}

/// The result for an order whose check has read its sale.
pub(super) fn checked(order: &Order, findings: &Findings, listed: Option<&Listed>) -> Comparison {
    let ours = &findings.ours;
    let Some(sale) = &ours.sale else {
        return absent(order.row.status, &order.export);
    };

    if let Some(question) = plan::about_other_sale(sale, &ours.facts) {
        return Comparison::different(question.wording().what_is_wrong);
    }

    // Neither side is going to fulfil this order.
    if order.row.status == Status::Rejected && sale.is_cancelled() {
        return Comparison::Equal;
    }
    if let different @ Comparison::Different(..) = found(order, None, listed) {
        return different;
    }

    let Some(comparison) = &findings.comparison else {
        return Comparison::Pending;
    };
    if comparison.differences.is_empty() || findings.verdict == Some(Verdict::Accepted) {
        return Comparison::Equal;
    }

    let lost_money = LostMoney::find(sale, ours, comparison);
    let causes = Causes::find(sale, &ours.facts, comparison, &ours.issues);

    let mut sentences = Vec::from_iter(lost_money.as_ref().map(LostMoney::describe));
    for issue in differences::issues_of(comparison, &ours.facts.ledger, &causes) {
        // The issue about lost money only says to run this command.
        let cause = differences::cause_of(issue.code, comparison, &causes);
        let is_described = lost_money.is_some() && cause.is_some_and(Cause::is_lost_money);

        let text = issue.text();
        if !is_described && !sentences.contains(&text) {
            sentences.push(text);
        }
    }
    if comparison.has(DifferenceKind::OutstandingReturn) {
        sentences.push("Returned goods haven't been refunded or shipped again.".to_owned());
    }
    Comparison::Different(sentences.join(" "), lost_money.map(Box::new))
}

/// Describes the conflict, if our state is inconsistent with the ERP having the order.
fn state_difference(order: &Order) -> Option<&'static str> {
    match (order.row.status, &order.export) {
        (Status::Rejected, _) => Some("rejected here, but the ERP has it"),
        (Status::Accepted | Status::Confirmed, ExportState::Unresolved) => Some(
            "the ERP has it, but its operation is unresolved: follow the advice in its last error, \
             or resolve it as delivered",
        ),
        (Status::Accepted, ExportState::NotRepeatable) => {
            Some("the ERP has it, but no export is recorded here")
        }
        _ => None,
    }
}

/// An ERP that lists its sales reports no books, so only its list has their totals.
fn total_difference(row: &OrderRow, listed: &Listed) -> Option<String> {
    if listed.cancelled {
        return None;
    }
    if let Some(theirs) = &listed.currency
        && *theirs != row.currency
    {
        return Some(format!(
            "currency {} here, {theirs} in the ERP",
            row.currency
        ));
    }

    let content: model::order::Order = order::read(&row.document).ok()?;
    let (ours, theirs) = content.gross().zip(listed.total)?;
    (ours != theirs).then(|| format!("total {ours} here, {theirs} in the ERP"))
}

#[cfg(test)]
mod tests {
    use insta::assert_snapshot;

    use super::*;

    #[test]
    fn absent_order_is_missing_only_if_expected_in_the_erp() {
        let delivered = ExportState::Delivered("msg_1".into());
        let missing = |status, export| match absent(status, export) {
            Comparison::Missing(description) => description,
            other => panic!("{other:?}"),
        };

        assert_snapshot!(missing(Status::Confirmed, &delivered), @"confirmed here, but missing from the ERP");
        assert_snapshot!(missing(Status::Confirmed, &ExportState::Pending), @"confirmed here, but missing from the ERP; its export is pending");
        assert_snapshot!(missing(Status::Accepted, &ExportState::NotRepeatable), @"accepted here, but missing from the ERP; there is no export to repeat");
        assert_snapshot!(missing(Status::Cancelling, &delivered), @"cancelling here, but missing from the ERP; it is being cancelled");

        for (status, export) in [
            (Status::Cancelled, &delivered),
            (Status::Rejected, &ExportState::NotRepeatable),
        ] {
            let comparison = absent(status, export);
            assert!(matches!(comparison, Comparison::Equal), "{comparison:?}");
        }
    }
}
