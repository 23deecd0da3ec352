//! The life of an order as lines for people: who did what and when, and what came of it.

use super::words::{Moment, command, decision, outcome, span, subject};
use crate::connection::outcome::Outcome;
use crate::db;
use crate::history::{Event, What};
use crate::money::Currency;
use crate::outbox::Kind;
use crate::problem::Code;

/// Something that happened.
pub struct Line {
    /// When.
    pub at: Moment,
    /// What, in a few words.
    pub title: String,
    /// Who did it; empty where this program did.
    pub by: String,
    /// What came of it, or why.
    pub detail: String,
    /// Whether it went wrong.
    pub is_bad: bool,
    /// Whether a person decided.
    pub is_decision: bool,
}

/// Why an operation failed after its command was accepted: the attempt, the cancel or the decision that did it has a line of its own.
const LATER: &[Code] = &[Code::RefusedByErp, Code::RefusedByMailServer, Code::Abandoned, Code::OrderWithdrawn];

/// When the ERP got the order, as far as it is remembered.
pub fn arrival(events: &[Event]) -> Option<db::Timestamp> {
    events.iter().rev().find_map(|event| match &event.what {
        What::Attempt { kind, outcome: Some(Outcome::Delivered | Outcome::AlreadyThere), ended_at, .. }
            if kind.is_hand_over() =>
        {
            *ended_at
        }
        What::Decision(decision) if decision.erp_reference.is_some() => Some(event.at),
        _ => None,
    })
}

/// The lines, the newest last.
pub fn lines(events: Vec<Event>) -> Vec<Line> {
    events.into_iter().map(line).collect()
}

fn line(event: Event) -> Line {
    let plain = Line {
        at: Moment(event.at),
        title: String::new(),
        by: String::new(),
        detail: String::new(),
        is_bad: false,
        is_decision: false,
    };
    match event.what {
        What::Command { name, client_id, error, .. } => {
            let refusal = error.as_deref().and_then(Code::named).filter(|code| !LATER.contains(code));
            let detail = refusal.map(|code| code.entry().title.to_owned()).unwrap_or_default();
            Line { title: command(&name).to_owned(), by: client_id, is_bad: refusal.is_some(), detail, ..plain }
        }
        What::Payment { client_id, payment, .. } => {
            let amount = Currency::from_code(&payment.currency).map(|currency| currency.written(payment.amount));
            let reference = payment.reference.map(|reference| format!(", {reference}")).unwrap_or_default();
            let detail = format!("{}{reference}", payment.method);
            Line { title: format!("Paid: {}", amount.unwrap_or_default()), by: client_id, detail, ..plain }
        }
        What::Refund { client_id, refund, .. } => {
            let amount = Currency::from_code(&refund.currency).map(|currency| currency.written(refund.amount));
            let title = format!("Refunded: {}", amount.unwrap_or_default());
            Line { title, by: client_id, detail: refund.reason.unwrap_or_default(), ..plain }
        }
        What::Shipment { client_id, shipment, .. } => {
            let named = format!("Shipped: {}", shipment.external_shipment_id);
            let followed = [shipment.carrier, shipment.tracking_number].into_iter().flatten();
            Line { title: named, by: client_id, detail: followed.collect::<Vec<_>>().join(" "), ..plain }
        }
        What::Mail { client_id, template, .. } => {
            Line { title: "Mail to the customer".to_owned(), by: client_id, detail: template, ..plain }
        }
        What::Attempt { kind, number, ended_at, outcome: ended, detail } => {
            let other = match kind {
                Kind::Erp(_) => "ERP",
                Kind::Mail => "Mail server",
                Kind::Shipped | Kind::CancelledAtErp => "Shop",
            };
            let took = ended_at.map(|end| format!(" ({})", span(end - event.at))).unwrap_or_default();
            Line {
                title: format!("{other}, attempt {number}: {} {}", subject(kind), outcome(ended)),
                detail: format!("{}{took}", detail.unwrap_or_default()),
                is_bad: !matches!(ended, None | Some(Outcome::Delivered | Outcome::AlreadyThere)),
                ..plain
            }
        }
        What::Decision(made) => {
            let named = made.erp_reference.map(|name| format!(" as {name}")).unwrap_or_default();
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
