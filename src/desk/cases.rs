//! What waits for a person, as the desk shows it: with its order, and with the verdict on another try.

use super::queries::{self, Entry};
use super::verdict::Verdict;
use super::words::{Moment, subject};
use crate::connection::{self, Connection, Destination};
use crate::db::{Db, DbError};
use crate::erp::{Gateways, Verification};
use crate::outbox::stuck::{Reason, Stuck};
use crate::outbox::{Kind, ToShop};

/// Something that waits for a person.
pub struct Case {
    /// What is known of it.
    pub stuck: Stuck,
    /// Its order.
    pub order: Entry,
    /// What another try can do.
    pub verdict: Verdict,
    /// What it has in common with others: the words of the other side, whatever numbers are in them.
    pub cause: String,
    /// Whether it waits for the decision about its order, and stands below it.
    pub is_below: bool,
}

/// What was read of the cases, before the gateway was asked how it removes a doubt.
pub struct Found {
    stuck: Vec<(Stuck, Entry)>,
    connections: Vec<Connection>,
}

impl Found {
    /// Reads the orders of what waits, and the connections.
    pub fn read(db: &mut Db, tenant_id: &str, stuck: Vec<Stuck>) -> Result<Found, DbError> {
        let ids: Vec<&str> = stuck.iter().map(|stuck| stuck.order_id.as_str()).collect();
        let orders = queries::entries(db, tenant_id, &ids)?;
        let with_order = |stuck: Stuck| Some((orders.get(&stuck.order_id)?.clone(), stuck));
        let stuck = stuck.into_iter().filter_map(with_order).map(|(order, stuck)| (stuck, order)).collect();
        Ok(Found { stuck, connections: connection::all(db, tenant_id)? })
    }

    /// The connection that leads there.
    pub fn connection(&self, destination: Destination) -> Option<&Connection> {
        self.connections.iter().find(|connection| connection.destination == destination)
    }

    /// Judges each of them. Nobody outside is asked: a gateway knows by itself how a doubt about it is removed.
    pub fn judge(self, gateways: &Gateways) -> Vec<Case> {
        let gateway = self.connection(Destination::Erp).and_then(|connection| gateways.open(connection).ok());
        let how = |kind: Kind, channel: &str| -> Option<Verification> {
            match kind {
                Kind::Erp(notice) => Some(gateway.as_ref()?.verification(notice)),
                Kind::Mail => None,
                Kind::Shipped | Kind::CancelledAtErp => {
                    let connection = self.connection(Destination::shop(channel)?)?;
                    Some(ToShop::open(gateways, connection).ok()?.verification_of(kind))
                }
            }
        };
        let case = |(stuck, order): (Stuck, Entry)| {
            let verdict = Verdict::of(&stuck, order.status, how(stuck.kind, &order.channel));
            Case { cause: cause(&stuck.detail), stuck, order, verdict, is_below: false }
        };
        let all = self.stuck.iter().cloned().map(case);
        let (followers, mut cases): (Vec<_>, Vec<_>) = all.partition(|case| case.verdict == Verdict::OrderFirst);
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

/// The words of the other side without their numbers.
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
    /// What is the matter, in a few words.
    pub fn matter(&self) -> String {
        let what = subject(self.stuck.kind);
        match (self.stuck.reason, self.stuck.unknown_since) {
            _ if self.verdict == Verdict::Conflict => format!("The ERP has a conflict with {what}"),
            (_, Some(_)) if self.stuck.kind.is_for_shop() => {
                format!("Nobody knows whether the shop has heard of {what}")
            }
            (_, None) if self.stuck.kind.is_for_shop() => format!("The shop could not be told of {what}"),
            (Reason::Refused, _) => "The ERP refused the order".to_owned(),
            (Reason::Unresolved, Some(_)) => format!("Nobody knows whether {what} arrived"),
            (Reason::Unresolved, None) => format!("It was not possible to deliver {what}"),
        }
    }

    /// Since when.
    pub fn since(&self) -> Moment {
        Moment(self.stuck.since)
    }

    /// Whether an order was refused: it can be sent again, or closed.
    pub fn is_refused(&self) -> bool {
        self.stuck.reason == Reason::Refused
    }

    /// Whether the ERP was to hear it: only then it has a name there.
    pub fn is_for_erp(&self) -> bool {
        matches!(self.stuck.kind, Kind::Erp(_))
    }
}
