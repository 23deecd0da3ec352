//! Asking an ERP about one sale. An ERP that cannot list its changes is checked in this way.

use ledger::sale::Sale;
use model::body::Violation;
use model::time::Timestamp;

use super::{MessageType, Outgoing};

/// An invalid report is explained with at most this many of its violations.
const MAX_STATED_VIOLATIONS: usize = 3;

/// The order about which an ERP is asked.
#[derive(Clone, Copy, Debug)]
pub struct ReportRequest<'a> {
    /// The order's permanent reference in the ERP.
    pub reference: &'a str,
    /// The ERP has been sent at least this many messages about the order. An ERP that remembers
    /// fewer of them cannot describe the sale.
    pub delivered_messages: usize,
    /// The time of the request, for signatures.
    pub now: Timestamp,
}

/// What an ERP says about one order.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Report {
    /// It has this sale.
    Sale(Box<Sale>),
    /// It says that it has no sale.
    NoSale,
    /// It does not say, so the order is not checked.
    NotReported,
    /// It has responded with a plain 404, which may as well come from a proxy.
    NotFound,
    /// It describes a sale that cannot be used. The text names each field that is at fault.
    Invalid(String),
}

impl Report {
    /// The report of a sale, or of the violations in the field `sale` of a response.
    #[must_use]
    pub fn of(sale: Result<Sale, Vec<Violation>>) -> Report {
        let violations = match sale {
            Ok(sale) => return Report::Sale(Box::new(sale)),
            Err(violations) => violations,
        };

        let mut sentences: Vec<String> = violations
            .iter()
            .take(MAX_STATED_VIOLATIONS)
            .map(|violation| format!("/sale{}: {}", violation.pointer, violation.message))
            .collect();
        if violations.len() > MAX_STATED_VIOLATIONS {
            sentences.push("There are further errors.".to_owned());
        }

        Report::Invalid(sentences.join(" "))
    }
}

/// The reference under which a report lists the payment, the refund or the reversal of a message.
/// `None` for any other message, and for one whose content was erased.
#[must_use]
pub fn identity_of_money(message: &Outgoing) -> Option<&str> {
    let content = &message.content;

    match message.message_type {
        MessageType::PaymentReceived => {
            let reference = content.payment.as_ref()?.reference.as_deref();
            reference.or(content.payment_id.as_deref())
        }
        MessageType::RefundCreated | MessageType::RefundWithdrawn => {
            let shops_id = content.refund.as_ref()?.external_refund_id.as_deref();
            shops_id.or(content.refund_id.as_deref())
        }
        MessageType::PaymentReversed => Some(&content.reversal.as_ref()?.reference),
        _ => None,
    }
}
