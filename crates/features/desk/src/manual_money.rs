//! Money that was booked by hand, and answers about refunds that an operator can correct.

use ledger::{Ledger, RefundEntry};
use model::money::{Currency, exact};
use model::refund::ReturnedVia;
use order_service::commands::correct_answer::other_answer;
use order_service::issues::Answer;
use order_service::orders::history::RefundAnswer;
use order_service::orders::rows::manual_booking::{ManualBooking, ManualKind};

/// The form that changes the answer to whether a refund is the same money as something else.
pub struct AnswerForm {
    /// The refund's key.
    pub refund: String,
    /// What counts now.
    pub current: &'static str,
    /// The only other answer.
    pub other: Answer,
}

impl AnswerForm {
    pub fn of(refund: &RefundEntry, ledger: &Ledger) -> Option<AnswerForm> {
        let other = other_answer(refund, ledger)?;
        let current = match (&refund.booking, other) {
            (None, _) => "This is the same money as an earlier refund, so it isn't counted",
            (Some(_), Answer::SameMoney) => "This refund and the reversal both count as returned",
            (Some(_), _) => "This refund is the same money as a reversal",
        };

        Some(AnswerForm {
            refund: refund.key().to_owned(),
            current,
            other,
        })
    }
}

/// `Payment` or `Refund`.
pub fn kind(booking: &ManualBooking) -> &'static str {
    match booking.kind {
        ManualKind::Payment => "Payment",
        ManualKind::Refund | ManualKind::RefundBeforePayment => "Refund",
    }
}

/// The amount in the booking's own currency.
pub fn amount(booking: &ManualBooking) -> String {
    let amount = booking.amount.as_deref().and_then(exact);
    let currency = booking.currency.as_deref().and_then(Currency::from_code);

    match amount.zip(currency) {
        Some((amount, currency)) => currency.format_amount(amount),
        None => "an unknown amount".to_owned(),
    }
}

/// An answer, as a sentence for the history.
pub fn answer(answer: RefundAnswer) -> &'static str {
    match answer {
        RefundAnswer::SameMoney => "It's the same money as a reversal or an earlier refund.",
        RefundAnswer::SeparateMoney => "It's separate money, and counts in full.",
        RefundAnswer::Returned(ReturnedVia::NotAtAll) => "It hasn't been returned.",
        RefundAnswer::Returned(ReturnedVia::Bank) => "It was returned by bank or in cash.",
        RefundAnswer::Returned(_) => "It was returned by the payment provider.",
    }
}
