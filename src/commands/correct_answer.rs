//! `refunds.correct_answer`: an operator changes the answer to whether a refund is the same money as
//! a reversal or as an earlier refund. The first answer stays in the order's history.
//!
//! Only the desk submits this command.

use ledger::{Ledger, LedgerEvent, RefundEntry};
use model::body::{Body, Text};
use model::order::id::ORDER_ID;
use model::refund::ReturnedVia;
use rust_decimal::Decimal;

use super::create_refund::compare;
use super::{Command, Method, Spec, audit_order, lock_order, order_output};
use crate::access::api_key::Scope;
use crate::id::OrderId;
use crate::idempotency::fingerprint::Intent;
use crate::idempotency::response::{CommandError, CommandOutput};
use crate::idempotency::tx::Tx;
use crate::issues::Answer;
use crate::orders::stored_ledger;
use crate::problem::{Code, Problem};

/// The order, its refund and the new answer.
#[derive(Clone, Debug)]
pub struct CorrectAnswer {
    order_id: OrderId,
    correction: AnswerCorrection,
}

model::body! {
    /// The body of the command.
    struct AnswerCorrection {
        /// The refund's [key](RefundEntry::key).
        refund: Text<1, 255>,
        /// The new answer.
        answer: Answer,
    }
}

/// The answer that an operator can give about this refund in place of the one that counts now.
///
/// A refund that the ERP has is corrected by saying how its money went back, or by deleting it.
#[must_use]
pub fn other_answer(refund: &RefundEntry, ledger: &Ledger) -> Option<Answer> {
    if refund.split.is_same_money {
        return Some(Answer::SeparateMoney);
    }
    refund.booking.as_ref()?;

    if refund.unreturned() > Decimal::ZERO {
        return Some(Answer::SeparateMoney);
    }
    let balance = ledger.balance();
    (refund.may_record_reversal() && balance.reversed > balance.unreturned)
        .then_some(Answer::SameMoney)
}

impl Command for CorrectAnswer {
    const SPEC: Spec = Spec {
        name: "refunds.correct_answer",
        method: Method::Post,
        route: "/desk/orders/{orderId}/answer",
        scope: Scope::OperationsManage,
        body: AnswerCorrection::SCHEMA,
        body_may_be_empty: false,
    };

    fn parse(intent: &Intent) -> Result<CorrectAnswer, Problem> {
        Ok(CorrectAnswer {
            order_id: OrderId::from(intent.parameter(ORDER_ID)),
            correction: intent.parse()?,
        })
    }

    fn execute(self, tx: &mut Tx<'_>) -> Result<CommandOutput, CommandError> {
        let AnswerCorrection {
            refund: key,
            answer,
        } = self.correction;
        let order = lock_order(tx, &self.order_id)?;
        let ledger = stored_ledger::load(tx.db, &tx.request.tenant_id, &order)?;

        let mut refunds = ledger.refunds().iter().chain(ledger.repeats());
        let Some(refund) =
            refunds.find(|one| one.key() == key && other_answer(one, &ledger) == Some(answer))
        else {
            let detail = "That answer doesn't apply to the refund, or it counts already.";
            return Err(Problem::about_order(
                Code::ResolutionNotApplicable,
                detail,
                &self.order_id,
            )
            .into());
        };

        let subject = ledger.subject_of(refund).unwrap_or_default();
        let event = match (&refund.booking, answer) {
            (None, _) => LedgerEvent::RefundCompared {
                key,
                is_same_money: false,
            },
            (Some(_), Answer::SameMoney) => {
                LedgerEvent::RefundReturned(subject, ReturnedVia::NotAtAll)
            }
            (Some(_), _) => LedgerEvent::RefundReturned(subject, ReturnedVia::Unknown),
        };

        audit_order(tx, "answer", &order, Some(answer.label()), None)?;
        let has_message = compare(tx, order, event)?;

        let order = lock_order(tx, &self.order_id)?;
        Ok(order_output(self.order_id, order.status, has_message))
    }
}
