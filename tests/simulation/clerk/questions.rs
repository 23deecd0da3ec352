//! An operator who answers the service's questions with what has really happened.

use ledger::LedgerEvent;
use model::refund::ReturnedVia;
use order_service::issues::{Answer, Issue, IssueCode};

use crate::erp::whole;
use crate::generator::ManualReturn;
use crate::world::World;

/// Answers the questions that are open now, unless an earlier answer ends them.
pub fn answer_all(world: &mut World) {
    let mut questions: Vec<Issue> = world.service.open_issues().into_iter().cloned().collect();
    questions.retain(|issue| issue.code.is_question());

    for question in questions {
        if world.service.open_issues().contains(&&question) {
            answer(world, &question);
        }
    }
}

pub fn answer(world: &mut World, question: &Issue) {
    // The subject of every question begins with the id of its refund.
    let refund_id = question.subject.split('/').next().unwrap();
    let mut refunds = world.shop.refunds.iter_mut();
    let Some(refund) = refunds.find(|refund| refund.tick.to_string() == refund_id) else {
        return;
    };

    let answer = match (question.code, refund.by_hand) {
        (IssueCode::RefundedGoodsUnclear, _) if refund.broken_piece.is_some() => {
            refund.piece = None;
            Answer::Shipped
        }
        (IssueCode::RefundedGoodsUnclear, _) => Answer::Unshipped,

        (IssueCode::RefundMayBeReversal, Some(ManualReturn::NotAtAll)) => Answer::SameMoney,
        (IssueCode::RefundMayBeReversal, _) => Answer::SeparateMoney,

        (IssueCode::RefundReturnUnknown, Some(ManualReturn::Dashboard)) => Answer::Dashboard,
        (IssueCode::RefundReturnUnknown, Some(ManualReturn::Bank)) => Answer::Bank,
        (IssueCode::RefundReturnUnknown, _) => Answer::NotReturned,

        // The operator returns the amount that the issue names, and says how.
        (IssueCode::RefundNotReturned, _) => {
            let amount = whole(question.params.amount.as_ref().unwrap().parse().unwrap());
            let (how, answer) = if world.setup.prefers_shop {
                (ManualReturn::Dashboard, Answer::Dashboard)
            } else {
                (ManualReturn::Bank, Answer::Bank)
            };

            // A chargeback has taken any rest. If it has not, the sums no longer agree.
            refund.unreturned = 0;
            refund.by_hand = Some(how);
            refund.paid_out += amount;
            world.shop.cash -= amount;
            answer
        }
        (other, _) => unreachable!("{other} is no question"),
    };

    world.service.answer(question, answer);
}

/// Tells the service of the refunds whose money has not gone back, and about which it has no reason
/// to ask. Returns whether there was one.
///
/// The service asks only before it would book a payout. Where staff book the money, it is for them
/// to say so.
pub fn report_unasked_refunds(world: &mut World) -> bool {
    let is_asked = world.sale.as_ref().is_some_and(|sale| {
        let pays_out = world.setup.pays_out && sale.past.has_booked_payment;
        pays_out && world.has_only_service_booked(sale)
    });
    if is_asked {
        return false;
    }

    let mut has_reported = false;
    for refund in world.shop.refunds.clone() {
        let refund_id = refund.tick.to_string();
        let service = &mut world.service;

        let recorded = service.ledger.refund(&refund_id);
        let is_unknown = recorded.is_some_and(|one| one.returned_via() == ReturnedVia::Unknown);
        let mut open = service.open_issues().into_iter();
        let has_question = open.any(|issue| issue.code.is_question() && issue.subject == refund_id);

        if refund.unreturned > 0 && is_unknown && !has_question {
            let event = LedgerEvent::RefundReturned(refund_id, ReturnedVia::NotAtAll);
            service.apply(&event).unwrap();
            has_reported = true;
        }
    }

    has_reported
}
