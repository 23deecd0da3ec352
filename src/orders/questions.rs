//! What the answer to a [question](crate::issues::Answer) does to an order. This module has no I/O
//! and no clock.

use ledger::{Ledger, LedgerEvent, RefundedGoods, UnclearRefund};
use model::refund::ReturnedVia;

use super::{duplicate_payment, paid_in_erp};
use crate::issues::{Answer, Issue, IssueCode, IssueList};

/// The event that an operator causes by giving this answer. `None` if the answer leaves the ledger
/// as it is. Either way the question is closed, and is not asked again for the same subject.
#[must_use]
pub fn event_of_answer(question: &Issue, answer: Answer) -> Option<LedgerEvent> {
    match answer {
        _ if question.code == IssueCode::RefundMayBeDuplicate => {
            Some(LedgerEvent::RefundCompared {
                key: question.subject.clone(),
                is_same_money: answer == Answer::SameMoney,
            })
        }
        Answer::Dashboard => Some(refund_returned(question, ReturnedVia::Dashboard)),
        Answer::Bank => Some(refund_returned(question, ReturnedVia::Bank)),
        // If a refund only records a reversal, then the reversal alone has moved that money.
        Answer::NotReturned | Answer::SameMoney => {
            Some(refund_returned(question, ReturnedVia::NotAtAll))
        }
        Answer::OnlyOnce => duplicate_payment::reversal(question),
        Answer::RecordPayment => paid_in_erp::offered_by(question),
        Answer::NeverReturned
        | Answer::SeparateMoney
        | Answer::Twice
        | Answer::ShipsFromShop
        | Answer::ShipsFromNowOn
        | Answer::ShipsFromErp
        | Answer::Adopt
        | Answer::Approve => None,
        Answer::Shipped => refund_assigned(question, RefundedGoods::Shipped),
        Answer::Unshipped => refund_assigned(question, RefundedGoods::Unshipped),
        Answer::Goods => refund_assigned(question, RefundedGoods::Named),
        Answer::Discount => refund_assigned(question, RefundedGoods::NoGoods),
    }
}

/// The subject of a question about a refund's money is [that of the refund](Ledger::subject_of).
fn refund_returned(question: &Issue, via: ReturnedVia) -> LedgerEvent {
    LedgerEvent::RefundReturned(question.subject.clone(), via)
}

/// Asks about each refunded line that could mean a discount instead of its pieces, or shipped pieces
/// instead of unshipped ones. The second question waits for the answer to the first.
pub(super) fn review_refunded_goods(issues: &mut IssueList, ledger: &Ledger) {
    const CODES: [IssueCode; 2] = [
        IssueCode::RefundMayBeDiscount,
        IssueCode::RefundedGoodsUnclear,
    ];

    let discounts = ledger.refunds_that_may_be_discounts();
    let (code, lines) = if discounts.is_empty() {
        (IssueCode::RefundedGoodsUnclear, ledger.unclear_refunds())
    } else {
        (IssueCode::RefundMayBeDiscount, discounts)
    };

    let questions = lines.iter().map(|unclear| about_line(code, unclear));
    issues.replace(&CODES, questions.collect());
}

/// The subject of a question about a refunded line is our id of the refund, a slash, and the
/// `lineId`.
fn about_line(code: IssueCode, unclear: &UnclearRefund<'_>) -> Issue {
    let line = unclear.line;
    let name = line.name.as_deref().or(line.sku.as_deref());
    let qty = unclear.qty.normalize();

    Issue::new(code)
        .subject(&format!("{}/{}", unclear.refund_id, unclear.line_id))
        .value(&format!("{qty} of '{}'", name.unwrap_or_default()))
}

fn refund_assigned(question: &Issue, goods: RefundedGoods) -> Option<LedgerEvent> {
    let (refund_id, line_id) = question.subject.split_once('/')?;

    Some(LedgerEvent::RefundAssigned {
        refund_id: refund_id.to_owned(),
        line_id: line_id.to_owned(),
        goods,
    })
}
