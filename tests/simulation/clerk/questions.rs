//! Answers the service's questions with what has really happened.

use ledger::Ledger;
use order_service::issues::{Answer, Issue, IssueCode};

use super::super::generator::ManualReturn;
use super::super::shop::Shop;
use super::super::tax::whole;
use super::subject_of_refund;

/// The true answer. If the question asks to return money, that is done first, in the provider's
/// dashboard if the clerk `prefers_shop`. `None` if the shop has deleted the question's refund.
pub fn answer(
    question: &Issue,
    ledger: &Ledger,
    shop: &mut Shop,
    prefers_shop: bool,
) -> Option<Answer> {
    // The simulated staff never enter one refund twice.
    if question.code == IssueCode::RefundMayBeDuplicate {
        return Some(Answer::SeparateMoney);
    }

    // Only a shop that hasn't been set up to ship is asked, and it completes orders at any time.
    if question.code == IssueCode::RefundedAfterCompletion {
        return Some(Answer::ShipsFromErp);
    }

    // The subject of every other question begins with our id of its refund, or with the subject under
    // which that refund was booked by hand.
    let key = question.subject.split('/').next()?;
    let is_booked_by_hand = ledger.refund(key).is_none();
    let mut refunds = shop.refunds.iter_mut();
    let refund = match ledger.refund(key) {
        Some(entry) => refunds.find(|refund| refund.tick.to_string() == entry.name()),
        None => Some(refunds.find(|refund| subject_of_refund(refund.tick) == key)?),
    };

    if question.code == IssueCode::RefundedGoodsUnclear {
        let Some(broken) = refund.filter(|refund| refund.broken_piece.is_some()) else {
            return Some(Answer::Unshipped);
        };
        broken.piece = None;
        return Some(Answer::Shipped);
    }

    // The simulated shop names a piece only in a refund that is for that piece.
    if question.code == IssueCode::RefundMayBeDiscount {
        return Some(Answer::Goods);
    }

    let refund = refund?;
    let answer = match (question.code, refund.by_hand) {
        (IssueCode::RefundMayBeReversal, Some(ManualReturn::NotAtAll)) => Answer::SameMoney,
        // The clerk has returned only what the chargeback had left of it.
        (IssueCode::RefundMayBeReversal, _) if is_booked_by_hand && refund.unreturned > 0 => {
            Answer::SameMoney
        }
        (IssueCode::RefundMayBeReversal, _) => Answer::SeparateMoney,

        (IssueCode::RefundReturnUnknown, Some(ManualReturn::Dashboard)) => Answer::Dashboard,
        (IssueCode::RefundReturnUnknown, Some(ManualReturn::Bank)) => Answer::Bank,
        (IssueCode::RefundReturnUnknown, _) => Answer::NotReturned,

        // The operator returns the amount that the issue names, and says how.
        (IssueCode::RefundNotReturned, _) => {
            let amount = whole(question.params.amount.as_ref().unwrap().parse().unwrap());
            let (how, answer) = if prefers_shop {
                (ManualReturn::Dashboard, Answer::Dashboard)
            } else {
                (ManualReturn::Bank, Answer::Bank)
            };

            // A chargeback has taken any rest. If it has not, the sums no longer agree.
            refund.unreturned = 0;
            refund.by_hand = Some(how);
            refund.paid_out += amount;
            shop.cash -= amount;
            answer
        }
        (other, _) => unreachable!("{other} is no question"),
    };
    Some(answer)
}
