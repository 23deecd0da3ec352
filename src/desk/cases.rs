//! Outbox issues as the desk shows them: with their order, and whether a retry is safe.

use super::display::{DisplayTime, subject};
use super::queries::{self, Entry};
use super::retry_safety::RetrySafety;
use crate::connection::{self, Connection, Destination};
use crate::connectors::{Gateways, Verification};
use crate::db::{Db, DbError};
use crate::outbox::stuck::{Reason, Stuck};
use crate::outbox::{Kind, ToShop};

/// An outbox message that needs attention.
pub struct Case {
    /// The issue.
    pub stuck: Stuck,
    /// Its order.
    pub order: Entry,
    /// Whether a retry is safe.
    pub safety: RetrySafety,
    /// The grouping key: the remote system's error message without its numbers.
    pub cause: String,
    /// Whether it is blocked by an issue of its order, and listed below that one.
    pub is_below: bool,
}

/// The rows from which cases are built.
pub struct CaseData {
    stuck: Vec<(Stuck, Entry)>,
    connections: Vec<Connection>,
}

impl CaseData {
    /// Loads the orders of these issues, and the tenant's connections.
    pub fn read(db: &mut Db, tenant_id: &str, stuck: Vec<Stuck>) -> Result<CaseData, DbError> {
        let ids: Vec<&str> = stuck.iter().map(|stuck| stuck.order_id.as_str()).collect();
        let orders = queries::entries(db, tenant_id, &ids)?;
        let with_order = |stuck: Stuck| Some((orders.get(&stuck.order_id)?.clone(), stuck));
        let stuck = stuck.into_iter().filter_map(with_order).map(|(order, stuck)| (stuck, order)).collect();
        Ok(CaseData { stuck, connections: connection::all(db, tenant_id)? })
    }

    /// The connection to a destination.
    pub fn connection(&self, destination: Destination) -> Option<&Connection> {
        self.connections.iter().find(|connection| connection.destination == destination)
    }

    /// Builds the cases. Makes no network call: a gateway declares how it resolves unknown
    /// outcomes.
    pub fn into_cases(self, gateways: &Gateways) -> Vec<Case> {
        let gateway = self.connection(Destination::Erp).and_then(|connection| gateways.open(connection).ok());
        let how = |kind: Kind, channel: &str| -> Option<Verification> {
            match kind {
                Kind::Erp(message_type) => Some(gateway.as_ref()?.verification(message_type)),
                Kind::Mail => None,
                Kind::Shipped | Kind::Fulfilled | Kind::CancelledAtErp => {
                    let connection = self.connection(Destination::shop(channel)?)?;
                    Some(ToShop::open(gateways, connection).ok()?.verification_of(kind))
                }
            }
        };
        let case = |(stuck, order): (Stuck, Entry)| {
            let safety = RetrySafety::of(&stuck, order.status, how(stuck.kind, &order.channel));
            Case { cause: cause(&stuck.detail), stuck, order, safety, is_below: false }
        };
        let all = self.stuck.iter().cloned().map(case);
        let (followers, mut cases): (Vec<_>, Vec<_>) = all.partition(|case| case.safety == RetrySafety::OrderFirst);
        for follower in followers {
            let is_its_order = |case: &Case| case.order.order_id == follower.order.order_id && case.is_for_erp();
            match cases.iter().position(is_its_order) {
                Some(at) => {
                    let below = Case { cause: cases[at].cause.clone(), is_below: true, ..follower };
                    cases.insert(at + 1, below);
                }
                None => cases.push(follower),
            }
        }
        cases
    }
}

/// Replaces each number in an error message with an ellipsis.
fn cause(detail: &str) -> String {
    let mut cause = String::new();
    for character in detail.chars() {
        match character {
            '0'..='9' if cause.ends_with('…') => {}
            '0'..='9' => cause.push('…'),
            other => cause.push(other),
        }
    }
    cause
}

impl Case {
    /// A one-line description of the problem.
    pub fn summary(&self) -> String {
        let what = subject(self.stuck.kind);
        match (self.stuck.reason, self.stuck.unknown_since) {
            _ if self.safety == RetrySafety::Conflict => format!("The ERP reports a conflict with {what}"),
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

    /// Whether the ERP rejected the order, which can then be resent or closed.
    pub fn is_rejected(&self) -> bool {
        self.stuck.reason == Reason::Rejected
    }

    /// Whether the message is for the ERP. Only then does it have an ERP reference.
    pub fn is_for_erp(&self) -> bool {
        matches!(self.stuck.kind, Kind::Erp(_))
    }
}
