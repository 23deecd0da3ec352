//! Pure functions that compare one of our orders with what the ERP reports about it.

use connector::erp::Listed;
use order_service::orders::rows::order::Status;

use super::books::ComparedSale;
use super::local::Order;
use super::reexport::ExportState;

/// The result of comparing one order.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Comparison {
    /// Both sides agree.
    Equal,
    /// The first export is still pending, so there is nothing to compare yet.
    Pending,
    /// The ERP lacks the order. Holds a description.
    Missing(String),
    /// The data differs. Holds a description.
    Different(String),
}

/// Whether the order's status implies that the ERP has it, or will.
pub(super) fn is_expected_in_erp(order: &Order) -> bool {
    match order.status {
        Status::Accepted | Status::Confirmed | Status::Cancelling => true,
        Status::Rejected | Status::Cancelled => false,
    }
}

/// Whether the order's first export is waiting or in flight.
pub(super) fn is_export_pending(order: &Order) -> bool {
    order.status == Status::Accepted && order.export == ExportState::Pending
}

/// Compares an order that the ERP does not have.
pub(super) fn absent(order: &Order) -> Comparison {
    if is_export_pending(order) {
        return Comparison::Pending;
    }
    if !is_expected_in_erp(order) {
        return Comparison::Equal;
    }
    let rest = match (&order.export, order.status) {
        (ExportState::Pending, _) => "; its export is pending",
        (ExportState::Unresolved, _) => "; its operation is unresolved: retry it, or resolve it",
        (ExportState::NotRepeatable, _) => "; there is no export that could be repeated",
        (ExportState::Delivered(_), Status::Cancelling) => "; it is being cancelled",
        (ExportState::Delivered(_), _) => "",
    };
    Comparison::Missing(format!("{} here, and the ERP has none{rest}", order.status))
}

/// Compares an order that a lookup found. A lookup returns only the ERP's order number.
pub(super) fn found(order: &Order, erp_reference: Option<&str>) -> Comparison {
    let mut differences = Vec::from_iter(state_difference(order));
    differences.extend(number_difference(order, erp_reference));
    from_differences(&differences)
}

/// Compares an order with its entry in the ERP's list.
pub(super) fn listed(order: &Order, listed: &Listed) -> Comparison {
    if is_export_pending(order) {
        return Comparison::Pending;
    }
    if listed.cancelled {
        return match order.status {
            Status::Accepted | Status::Confirmed => {
                from_differences(&[format!("{} here, cancelled at the ERP", order.status)])
            }
            // Neither side will fulfil the order, so its amounts do not matter.
            Status::Rejected | Status::Cancelling | Status::Cancelled => Comparison::Equal,
        };
    }
    let mut differences = Vec::from_iter(state_difference(order));
    if order.status == Status::Cancelled {
        differences.push("cancelled here, and not at the ERP".to_owned());
    }
    differences.extend(number_difference(order, listed.erp_reference.as_deref()));
    if let Some(theirs) = listed
        .currency
        .as_ref()
        .filter(|theirs| **theirs != order.currency)
    {
        differences.push(format!("currency {} here, {theirs} there", order.currency));
    }
    differences.extend(total_difference(order, listed));
    // The ERP may have one more line, for rounding.
    if let Some(theirs) = listed
        .lines
        .filter(|theirs| ![order.lines, order.lines + 1].contains(theirs))
    {
        differences.push(format!("{} lines here, {theirs} there", order.lines));
    }
    from_differences(&differences)
}

/// Compares the state like [`listed`], and the books in place of the total and the lines, which
/// refunds and edits change.
pub(super) fn with_books(order: &Order, sale: &ComparedSale) -> Comparison {
    let reference = order.reference.clone();
    let entry = Listed {
        reference,
        erp_reference: None,
        currency: None,
        total: None,
        lines: None,
        cancelled: sale.cancelled,
    };
    match (listed(order, &entry), &sale.difference) {
        (Comparison::Equal, Some(difference)) => Comparison::Different(difference.clone()),
        (other, _) => other,
    }
}

fn from_differences(differences: &[String]) -> Comparison {
    if differences.is_empty() {
        Comparison::Equal
    } else {
        Comparison::Different(differences.join("; "))
    }
}

/// Describes the conflict, if our state is inconsistent with the ERP having the order.
fn state_difference(order: &Order) -> Option<String> {
    match (order.status, &order.export) {
        (Status::Rejected, _) => Some("rejected here, and the ERP has it".to_owned()),
        (Status::Accepted | Status::Confirmed, ExportState::Unresolved) => Some(
            "the ERP has it; its operation is unresolved: do what its last attempt says, or resolve it as delivered"
                .to_owned(),
        ),
        (Status::Accepted, ExportState::NotRepeatable) => {
            Some("the ERP has it, and no export of it is recorded here".to_owned())
        }
        (Status::Accepted | Status::Confirmed, ExportState::Pending | ExportState::Delivered(_))
        | (Status::Confirmed, ExportState::NotRepeatable)
        | (Status::Cancelling | Status::Cancelled, _) => None,
    }
}

fn number_difference(order: &Order, erp_reference: Option<&str>) -> Option<String> {
    let (ours, theirs) = order.erp_reference.as_deref().zip(erp_reference)?;
    (ours != theirs).then(|| format!("ERP number {ours} here, {theirs} there"))
}

fn total_difference(order: &Order, listed: &Listed) -> Option<String> {
    let (ours, theirs) = order.total.zip(listed.total)?;
    (ours != theirs).then(|| format!("total {ours} here, {theirs} there"))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::reconcile::local::Position;
    use model::money::exact;

    fn local(status: Status) -> Order {
        Order {
            position: Position {
                created_at: chrono::NaiveDateTime::default(),
                order_id: "ord_1".into(),
            },
            reference: "web/1".to_owned(),
            status,
            currency: "EUR".to_owned(),
            erp_reference: Some("SO-1".to_owned()),
            total: exact("10.00"),
            lines: 2,
            export: ExportState::Delivered("msg_1".to_owned()),
        }
    }

    fn remote() -> Listed {
        Listed {
            reference: "web/1".to_owned(),
            erp_reference: Some("SO-1".to_owned()),
            currency: Some("EUR".to_owned()),
            total: exact("10"),
            lines: Some(2),
            cancelled: false,
        }
    }

    fn describe(comparison: Comparison) -> String {
        match comparison {
            Comparison::Equal => "equal".to_owned(),
            Comparison::Pending => "pending".to_owned(),
            Comparison::Missing(detail) | Comparison::Different(detail) => detail,
        }
    }

    #[test]
    fn reports_each_differing_field_and_skips_absent_ones() {
        assert_eq!(
            listed(&local(Status::Confirmed), &remote()),
            Comparison::Equal
        );
        let without_details = Listed {
            erp_reference: None,
            currency: None,
            total: None,
            lines: None,
            ..remote()
        };
        assert_eq!(
            listed(&local(Status::Confirmed), &without_details),
            Comparison::Equal
        );
        assert_eq!(
            listed(
                &Order {
                    total: None,
                    ..local(Status::Confirmed)
                },
                &remote()
            ),
            Comparison::Equal
        );
        let other = Listed {
            erp_reference: Some("SO-2".to_owned()),
            currency: Some("CZK".to_owned()),
            total: exact("10.03"),
            lines: Some(1),
            ..remote()
        };
        assert_eq!(
            describe(listed(&local(Status::Confirmed), &other)),
            "ERP number SO-1 here, SO-2 there; currency EUR here, CZK there; total 10.00 here, 10.03 there; \
             2 lines here, 1 there"
        );
        // An extra line for rounding is no difference.
        assert_eq!(
            listed(
                &local(Status::Confirmed),
                &Listed {
                    lines: Some(3),
                    ..remote()
                }
            ),
            Comparison::Equal
        );
    }

    #[test]
    fn cancellation_on_one_side_is_a_difference() {
        let cancelled = Listed {
            cancelled: true,
            total: exact("0"),
            ..remote()
        };
        for (status, live, gone) in [
            (
                Status::Confirmed,
                "equal",
                "confirmed here, cancelled at the ERP",
            ),
            (
                Status::Cancelled,
                "cancelled here, and not at the ERP",
                "equal",
            ),
            (Status::Cancelling, "equal", "equal"),
            (
                Status::Rejected,
                "rejected here, and the ERP has it",
                "equal",
            ),
        ] {
            assert_eq!(describe(listed(&local(status), &remote())), live);
            assert_eq!(describe(listed(&local(status), &cancelled)), gone);
        }
    }

    #[test]
    fn absent_order_is_missing_only_if_expected_in_the_erp() {
        for (status, export, expected) in [
            (
                Status::Confirmed,
                ExportState::Delivered(String::new()),
                "confirmed here, and the ERP has none",
            ),
            (
                Status::Confirmed,
                ExportState::Pending,
                "confirmed here, and the ERP has none; its export is pending",
            ),
            (Status::Accepted, ExportState::Pending, "pending"),
            (
                Status::Accepted,
                ExportState::Unresolved,
                "accepted here, and the ERP has none; its operation is unresolved: retry it, or resolve it",
            ),
            (
                Status::Accepted,
                ExportState::NotRepeatable,
                "accepted here, and the ERP has none; there is no export that could be repeated",
            ),
            (
                Status::Cancelling,
                ExportState::Delivered(String::new()),
                "cancelling here, and the ERP has none; it is being cancelled",
            ),
            (Status::Cancelled, ExportState::NotRepeatable, "equal"),
            (Status::Rejected, ExportState::NotRepeatable, "equal"),
        ] {
            assert_eq!(
                describe(absent(&Order {
                    export,
                    ..local(status)
                })),
                expected
            );
        }
    }
}
