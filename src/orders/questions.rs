//! What the answer to a [question](crate::issues::Answer) does to an order. This module has no I/O
//! and no clock.

use ledger::{Ledger, LedgerEvent, RefundedGoods};
use model::refund::ReturnedVia;

use super::duplicate_payment;
use crate::issues::{Answer, Issue, IssueCode};

/// The event that an operator causes by giving this answer. `None` if the answer leaves the ledger
/// as it is. Either way the question is closed, and is not asked again for the same subject.
#[must_use]
pub fn event_of_answer(question: &Issue, answer: Answer) -> Option<LedgerEvent> {
    match answer {
        Answer::Dashboard => Some(refund_returned(question, ReturnedVia::Dashboard)),
        Answer::Bank => Some(refund_returned(question, ReturnedVia::Bank)),
        // If a refund only records a reversal, then the reversal alone has moved that money.
        Answer::NotReturned | Answer::SameMoney => {
            Some(refund_returned(question, ReturnedVia::NotAtAll))
        }
        Answer::OnlyOnce => duplicate_payment::reversal(question),
        Answer::NeverReturned
        | Answer::SeparateMoney
        | Answer::Twice
        | Answer::Adopt
        | Answer::Approve => None,
        Answer::Shipped => refund_assigned(question, RefundedGoods::Shipped),
        Answer::Unshipped => refund_assigned(question, RefundedGoods::Unshipped),
    }
}

/// The subject of a question about a refund's money is our id of that refund.
fn refund_returned(question: &Issue, via: ReturnedVia) -> LedgerEvent {
    LedgerEvent::RefundReturned(question.subject.clone(), via)
}

/// One question for each refunded line that could mean shipped or unshipped pieces. Its subject is
/// our id of the refund, a slash, and the `lineId`.
pub(super) fn about_refunded_goods(ledger: &Ledger) -> Vec<Issue> {
    let mut questions = Vec::new();

    for unclear in ledger.unclear_refunds() {
        let line = unclear.line;
        let name = line.name.as_deref().or(line.sku.as_deref());
        let qty = unclear.qty.normalize();

        let question = Issue::new(IssueCode::RefundedGoodsUnclear)
            .subject(&format!("{}/{}", unclear.refund_id, unclear.line_id))
            .value(&format!("{qty} of '{}'", name.unwrap_or_default()));
        questions.push(question);
    }

    questions
}

fn refund_assigned(question: &Issue, goods: RefundedGoods) -> Option<LedgerEvent> {
    let (refund_id, line_id) = question.subject.split_once('/')?;

    Some(LedgerEvent::RefundAssigned {
        refund_id: refund_id.to_owned(),
        line_id: line_id.to_owned(),
        goods,
    })
}
