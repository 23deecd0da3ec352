//! Outbox issues as the desk shows them: with their order, and whether a retry is safe.

use super::retry_safety::RetrySafety;
use crate::connectors::{Gateways, Verification};
use crate::db::{self, Db, DbError};
use crate::desk::display::{DisplayTime, subject};
use crate::desk::links::{Links, Sites};
use crate::desk::queries::{self, Entry};
use crate::issues::dead_letters::{Reason, Stuck};
use crate::outbox::Kind;
use crate::store::connection::{self, Destination};
use crate::workers::relay::ToShop;

/// An outbox message that needs attention.
pub struct Case {
    /// The issue.
    pub stuck: Stuck,
    /// Its order.
    pub order: Entry,
    /// The order's pages elsewhere.
    pub links: Links,
    /// Whether a retry is safe.
    pub safety: RetrySafety,
    /// Equal for the cases that one repair is likely to end.
    pub cause: String,
    /// Whether it is blocked by an issue of its order, and listed below that one.
    pub is_below: bool,
}

/// Builds the cases of these issues. Makes no network call: a gateway declares how it resolves
/// unknown outcomes.
pub fn read(db: &mut Db, tenant_id: &str, stuck: Vec<Stuck>, gateways: &Gateways) -> Result<Vec<Case>, DbError> {
    let ids: Vec<&str> = stuck.iter().map(|stuck| stuck.order_id.as_str()).collect();
    let orders = queries::entries(db, tenant_id, &ids)?;
    let (connections, sites) = (connection::all(db, tenant_id)?, Sites::read(db, tenant_id)?);
    let connection = |to: Destination| connections.iter().find(|connection| connection.destination == to);
    let gateway = connection(Destination::Erp).and_then(|erp| gateways.open(erp).ok());
    let verification = |kind: Kind, channel: &str| -> Option<Verification> {
        match kind {
            Kind::Erp(message_type) => Some(gateway.as_ref()?.verification(message_type)),
            Kind::Mail => None,
            Kind::Shipped | Kind::Fulfilled | Kind::CancelledAtErp => {
                Some(ToShop::open(gateways, connection(Destination::shop(channel)?)?).ok()?.verification_of(kind))
            }
        }
    };
    let case = |stuck: Stuck| {
        let order = orders.get(&stuck.order_id)?.clone();
        let safety = RetrySafety::of(&stuck, order.status, verification(stuck.kind, &order.channel));
        let links = sites.links(&order, matches!(stuck.kind, Kind::Erp(_)) && safety.may_have_arrived());
        Some(Case { cause: cause(&stuck), stuck, order, links, safety, is_below: false })
    };
    Ok(nest(stuck.into_iter().filter_map(case)))
}

/// Moves each blocked payment or refund below the issue of its order.
fn nest(all: impl Iterator<Item = Case>) -> Vec<Case> {
    let (blocked, mut cases): (Vec<_>, Vec<_>) = all.partition(|case| case.safety == RetrySafety::OrderFirst);
    for case in blocked {
        let is_its_order = |other: &Case| other.order.order_id == case.order.order_id && other.is_for_erp();
        match cases.iter().position(is_its_order) {
            Some(at) => cases.insert(at + 1, Case { cause: cases[at].cause.clone(), is_below: true, ..case }),
            None => cases.push(case),
        }
    }
    cases
}

/// The missing mapping, or else the error message without its numbers, which differ between orders.
fn cause(stuck: &Stuck) -> String {
    if let Some(source) = &stuck.unmapped {
        return source.to_string();
    }
    let words: String = stuck.detail.chars().filter(|character| !character.is_ascii_digit()).collect();
    format!("{} {} {words}", stuck.code().as_str(), subject(stuck.kind))
}

impl Case {
    /// A one-line description of the problem.
    pub fn summary(&self) -> String {
        let what = subject(self.stuck.kind);
        match (self.stuck.reason, self.stuck.unknown_since) {
            _ if self.safety == RetrySafety::Conflict => format!("The ERP reports a conflict with {what}"),
            _ if self.safety == RetrySafety::NeedsMapping => format!("A mapping is missing for {what}"),
            (_, Some(_)) if self.stuck.kind.is_for_shop() => {
                format!("It is unknown whether the shop was notified of {what}")
            }
            (_, None) if self.stuck.kind.is_for_shop() => format!("The shop could not be notified of {what}"),
            (Reason::Rejected, _) => "The ERP rejected the order".to_owned(),
            (Reason::Unresolved, Some(_)) => format!("It is unknown whether {what} arrived"),
            (Reason::Unresolved, None) => format!("Could not deliver {what}"),
        }
    }

    /// Since when it has needed attention.
    pub fn since(&self) -> DisplayTime {
        DisplayTime(self.stuck.since)
    }

    /// The same time for a form. It identifies the attempt that the operator saw.
    pub fn seen_at(&self) -> String {
        db::rfc3339(self.stuck.since)
    }

    /// The value of its checkbox, which changes with each new attempt.
    pub fn token(&self) -> String {
        format!("{}@{}", self.stuck.operation_id, self.seen_at())
    }

    /// Whether the ERP rejected the order, which can then be resent or closed.
    pub fn is_rejected(&self) -> bool {
        self.stuck.reason == Reason::Rejected
    }

    /// Whether the message is for the ERP. Only then does it have an ERP reference.
    pub fn is_for_erp(&self) -> bool {
        matches!(self.stuck.kind, Kind::Erp(_))
    }

    /// Where the operator looks for a message that may have arrived.
    pub fn receiver(&self) -> &'static str {
        match self.stuck.kind {
            Kind::Erp(_) if self.stuck.elsewhere => "the previous ERP",
            Kind::Erp(_) => "the ERP",
            Kind::Mail => "the mail server's log",
            Kind::Shipped | Kind::Fulfilled | Kind::CancelledAtErp => "the shop",
        }
    }
}
