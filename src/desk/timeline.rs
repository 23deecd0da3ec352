//! An order's history, formatted for display.

use super::display::{DisplayTime, command, decision, outcome, span, subject};
use crate::db;
use crate::money::Currency;
use crate::order::history::{EventData, HistoryEvent};
use crate::outbox::Kind;
use crate::problem::Code;
use crate::store::connection::outcome::Outcome;

/// An entry of the timeline.
pub struct Line {
    /// When it happened.
    pub at: DisplayTime,
    /// A short description.
    pub title: String,
    /// The client id, or empty for the service itself.
    pub by: String,
    /// The result or the reason.
    pub detail: String,
    /// Whether it is a failure.
    pub is_failure: bool,
    /// Whether it is an operator's decision.
    pub is_decision: bool,
}

/// Errors that an operation gets after its command was accepted. The attempt, cancellation or
/// decision that caused them has its own entry.
const LATER: &[Code] = &[
    Code::RefusedByErp,
    Code::RefusedByMailServer,
    Code::Abandoned,
    Code::OrderWithdrawn,
];

/// When the order reached the ERP, if that is still in the history.
pub fn arrival(events: &[HistoryEvent]) -> Option<db::Timestamp> {
    events.iter().rev().find_map(|event| match &event.data {
        EventData::Attempt {
            kind,
            outcome: Some(Outcome::Delivered | Outcome::AlreadyThere),
            ended_at,
            ..
        } if kind.is_export() => *ended_at,
        EventData::Decision(decision) if decision.erp_reference.is_some() => Some(event.at),
        _ => None,
    })
}

/// Formats the events, oldest first.
pub fn lines(events: Vec<HistoryEvent>) -> Vec<Line> {
    events.into_iter().map(line).collect()
}

fn line(event: HistoryEvent) -> Line {
    let plain = Line {
        at: DisplayTime(event.at),
        title: String::new(),
        by: String::new(),
        detail: String::new(),
        is_failure: false,
        is_decision: false,
    };
    match event.data {
        EventData::Command {
            name,
            client_id,
            error,
            ..
        } => {
            let rejection = error
                .as_deref()
                .and_then(Code::named)
                .filter(|code| !LATER.contains(code));
            let detail = rejection
                .map(|code| code.entry().title.to_owned())
                .unwrap_or_default();
            Line {
                title: command(&name).to_owned(),
                by: client_id,
                is_failure: rejection.is_some(),
                detail,
                ..plain
            }
        }
        EventData::Payment {
            client_id, payment, ..
        } => {
            let amount = Currency::from_code(&payment.currency)
                .map(|currency| currency.format_amount(payment.amount));
            let reference = payment
                .reference
                .map(|reference| format!(", {reference}"))
                .unwrap_or_default();
            let detail = format!("{}{reference}", payment.method);
            Line {
                title: format!("Paid: {}", amount.unwrap_or_default()),
                by: client_id,
                detail,
                ..plain
            }
        }
        EventData::Reversal {
            client_id,
            entry,
            currency,
        } => {
            let amount = Currency::from_code(&currency)
                .map(|currency| currency.format_amount(entry.reversal.amount));
            Line {
                title: format!("Payment reversed: {}", amount.unwrap_or_default()),
                by: client_id,
                detail: entry.reversal.reference,
                ..plain
            }
        }
        EventData::Refund {
            client_id, refund, ..
        } => {
            let amount = Currency::from_code(&refund.currency)
                .map(|currency| currency.format_amount(refund.amount));
            let title = format!("Refunded: {}", amount.unwrap_or_default());
            Line {
                title,
                by: client_id,
                detail: refund.reason.unwrap_or_default(),
                ..plain
            }
        }
        EventData::Shipment {
            client_id,
            shipment,
            ..
        } => {
            let named = format!("Shipped: {}", shipment.external_shipment_id);
            let tracking = [shipment.carrier, shipment.tracking_number]
                .into_iter()
                .flatten();
            Line {
                title: named,
                by: client_id,
                detail: tracking.collect::<Vec<_>>().join(" "),
                ..plain
            }
        }
        EventData::Mail {
            client_id,
            template,
            ..
        } => Line {
            title: "Mail to the customer".to_owned(),
            by: client_id,
            detail: template,
            ..plain
        },
        EventData::Attempt {
            kind,
            number,
            ended_at,
            outcome: ended,
            detail,
        } => {
            let other = match kind {
                Kind::Erp(_) => "ERP",
                Kind::Mail => "Mail server",
                Kind::Shipped | Kind::Fulfilled | Kind::CancelledAtErp | Kind::RejectedByErp => {
                    "Shop"
                }
            };
            let took = ended_at
                .map(|end| format!(" ({})", span(end - event.at)))
                .unwrap_or_default();
            Line {
                title: format!(
                    "{other}, attempt {number}: {} {}",
                    subject(kind),
                    outcome(ended)
                ),
                detail: format!("{}{took}", detail.unwrap_or_default()),
                is_failure: !matches!(
                    ended,
                    None | Some(Outcome::Delivered | Outcome::AlreadyThere)
                ),
                ..plain
            }
        }
        EventData::Decision(made) => {
            let named = made
                .erp_reference
                .map(|name| format!(" as {name}"))
                .unwrap_or_default();
            Line {
                title: format!("Decided: {}{named}", decision(&made.decision)),
                by: made.client_id,
                detail: made.reason.unwrap_or_default(),
                is_decision: true,
                ..plain
            }
        }
    }
}
