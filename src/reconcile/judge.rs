//! Whether the two sides say the same of one order: pure functions of what each of them knows.

use crate::erp::Listed;
use crate::order::Status;
use crate::reconcile::hand_over_again::Standing;

use super::ours::Order;

/// What a comparison of one order came to.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Judgement {
    /// Both sides say the same.
    Equal,
    /// A relay is at it, so that there is nothing to compare yet.
    OnItsWay,
    /// The ERP lacks it. In words.
    Missing(String),
    /// They differ. In words.
    Different(String),
}

/// Whether the ERP should have the order by what we say.
pub(super) fn is_to_be_there(order: &Order) -> bool {
    match order.status {
        Status::Accepted | Status::Confirmed | Status::Cancelling => true,
        Status::Rejected | Status::Cancelled => false,
    }
}

/// Whether the ERP is just being told of the order for the first time.
pub(super) fn is_on_its_way(order: &Order) -> bool {
    order.status == Status::Accepted && order.hand_over == Standing::OnItsWay
}

/// The ERP has no order of this reference.
pub(super) fn absent(order: &Order) -> Judgement {
    if is_on_its_way(order) {
        return Judgement::OnItsWay;
    }
    if !is_to_be_there(order) {
        return Judgement::Equal;
    }
    let rest = match (&order.hand_over, order.status) {
        (Standing::OnItsWay, _) => "; its hand-over is on its way",
        (Standing::WithAPerson, _) => "; its operation is unresolved: retry it, or resolve it",
        (Standing::Gone, _) => "; there is no hand-over that could be repeated",
        (Standing::Over(_), Status::Cancelling) => "; it is being cancelled",
        (Standing::Over(_), _) => "",
    };
    Judgement::Missing(format!("{} here, and the ERP has none{rest}", order.status))
}

/// A look has found the order. It tells its own name and nothing else.
pub(super) fn found(order: &Order, erp_reference: Option<&str>) -> Judgement {
    let mut differences = Vec::from_iter(wrong_state(order));
    differences.extend(other_name(order, erp_reference));
    verdict(&differences)
}

/// The list holds the order.
pub(super) fn listed(order: &Order, listed: &Listed) -> Judgement {
    if is_on_its_way(order) {
        return Judgement::OnItsWay;
    }
    if listed.cancelled {
        return match order.status {
            Status::Accepted | Status::Confirmed => verdict(&[format!("{} here, cancelled at the ERP", order.status)]),
            // What is cancelled, or refused, or about to be, is nowhere sold: its figures matter to nobody.
            Status::Rejected | Status::Cancelling | Status::Cancelled => Judgement::Equal,
        };
    }
    let mut differences = Vec::from_iter(wrong_state(order));
    if order.status == Status::Cancelled {
        differences.push("cancelled here, and not at the ERP".to_owned());
    }
    differences.extend(other_name(order, listed.erp_reference.as_deref()));
    if let Some(theirs) = listed.currency.as_ref().filter(|theirs| **theirs != order.currency) {
        differences.push(format!("currency {} here, {theirs} there", order.currency));
    }
    differences.extend(other_total(order, listed));
    // One more may be for the rounding.
    if let Some(theirs) = listed.lines.filter(|theirs| ![order.lines, order.lines + 1].contains(theirs)) {
        differences.push(format!("{} lines here, {theirs} there", order.lines));
    }
    verdict(&differences)
}

fn verdict(differences: &[String]) -> Judgement {
    if differences.is_empty() { Judgement::Equal } else { Judgement::Different(differences.join("; ")) }
}

/// What the ERP has, and should not have by what we say.
fn wrong_state(order: &Order) -> Option<String> {
    match (order.status, &order.hand_over) {
        (Status::Rejected, _) => Some("rejected here, and the ERP has it".to_owned()),
        (Status::Accepted | Status::Confirmed, Standing::WithAPerson) => Some(
            "the ERP has it; its operation is unresolved: do what its last attempt says, or resolve it as delivered"
                .to_owned(),
        ),
        (Status::Accepted, Standing::Gone) => {
            Some("the ERP has it, and nothing here says that it was handed over".to_owned())
        }
        (Status::Accepted | Status::Confirmed, Standing::OnItsWay | Standing::Over(_))
        | (Status::Confirmed, Standing::Gone)
        | (Status::Cancelling | Status::Cancelled, _) => None,
    }
}

fn other_name(order: &Order, erp_reference: Option<&str>) -> Option<String> {
    let (ours, theirs) = order.erp_reference.as_deref().zip(erp_reference)?;
    (ours != theirs).then(|| format!("the ERP's name is {ours} here, {theirs} there"))
}

fn other_total(order: &Order, listed: &Listed) -> Option<String> {
    let (ours, theirs) = order.total.zip(listed.total)?;
    (ours != theirs).then(|| format!("total {ours} here, {theirs} there"))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::money::exact;
    use crate::reconcile::ours::Position;

    fn ours(status: Status) -> Order {
        Order {
            place: Position { created_at: chrono::NaiveDateTime::default(), order_id: "ord_1".to_owned() },
            reference: "web/1".to_owned(),
            status,
            currency: "EUR".to_owned(),
            erp_reference: Some("SO-1".to_owned()),
            total: exact("10.00"),
            lines: 2,
            hand_over: Standing::Over("msg_1".to_owned()),
        }
    }

    fn theirs() -> Listed {
        Listed {
            reference: "web/1".to_owned(),
            erp_reference: Some("SO-1".to_owned()),
            currency: Some("EUR".to_owned()),
            total: exact("10"),
            lines: Some(2),
            cancelled: false,
        }
    }

    fn words(verdict: Judgement) -> String {
        match verdict {
            Judgement::Equal => "equal".to_owned(),
            Judgement::OnItsWay => "on its way".to_owned(),
            Judgement::Missing(detail) | Judgement::Different(detail) => detail,
        }
    }

    #[test]
    fn each_member_that_differs_is_named_and_what_is_not_told_is_not_compared() {
        assert_eq!(listed(&ours(Status::Confirmed), &theirs()), Judgement::Equal);
        let silent = Listed { erp_reference: None, currency: None, total: None, lines: None, ..theirs() };
        assert_eq!(listed(&ours(Status::Confirmed), &silent), Judgement::Equal);
        assert_eq!(listed(&Order { total: None, ..ours(Status::Confirmed) }, &theirs()), Judgement::Equal);
        let other = Listed {
            erp_reference: Some("SO-2".to_owned()),
            currency: Some("CZK".to_owned()),
            total: exact("10.03"),
            lines: Some(1),
            ..theirs()
        };
        assert_eq!(
            words(listed(&ours(Status::Confirmed), &other)),
            "the ERP's name is SO-1 here, SO-2 there; currency EUR here, CZK there; total 10.00 here, 10.03 there; \
             2 lines here, 1 there"
        );
        // A line for the rounding.
        assert_eq!(listed(&ours(Status::Confirmed), &Listed { lines: Some(3), ..theirs() }), Judgement::Equal);
    }

    #[test]
    fn a_cancel_on_one_side_alone_is_a_difference() {
        let cancelled = Listed { cancelled: true, total: exact("0"), ..theirs() };
        for (status, live, gone) in [
            (Status::Confirmed, "equal", "confirmed here, cancelled at the ERP"),
            (Status::Cancelled, "cancelled here, and not at the ERP", "equal"),
            (Status::Cancelling, "equal", "equal"),
            (Status::Rejected, "rejected here, and the ERP has it", "equal"),
        ] {
            assert_eq!(words(listed(&ours(status), &theirs())), live);
            assert_eq!(words(listed(&ours(status), &cancelled)), gone);
        }
    }

    #[test]
    fn what_is_absent_is_missing_only_where_we_say_that_it_is_there() {
        for (status, hand_over, said) in [
            (Status::Confirmed, Standing::Over(String::new()), "confirmed here, and the ERP has none"),
            (
                Status::Confirmed,
                Standing::OnItsWay,
                "confirmed here, and the ERP has none; its hand-over is on its way",
            ),
            (Status::Accepted, Standing::OnItsWay, "on its way"),
            (
                Status::Accepted,
                Standing::WithAPerson,
                "accepted here, and the ERP has none; its operation is unresolved: retry it, or resolve it",
            ),
            (
                Status::Accepted,
                Standing::Gone,
                "accepted here, and the ERP has none; there is no hand-over that could be repeated",
            ),
            (
                Status::Cancelling,
                Standing::Over(String::new()),
                "cancelling here, and the ERP has none; it is being cancelled",
            ),
            (Status::Cancelled, Standing::Gone, "equal"),
            (Status::Rejected, Standing::Gone, "equal"),
        ] {
            assert_eq!(words(absent(&Order { hand_over, ..ours(status) })), said);
        }
    }
}
