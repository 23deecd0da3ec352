//! The outbox: every message to an ERP, a customer or a shop. Delivery is at least once, and its effect is once: the relay sends a
//! message again only where that is safe, or where a person allows it.
//!
//! 1. **Enqueue.** A command writes its message in the same transaction as its other rows ([`enqueue_order`] and its neighbours). If
//!    the command rolls back, there is no message.
//! 2. **Lease.** The [`Relay`] asks which connections have due messages (`due::connections`), and leases those (`lease::lease`). The
//!    messages of one order go in sequence (`ordering`). None goes while the connection's `circuit_breaker` is open. COMMIT: no
//!    transaction is open while the service talks to the outside.
//! 3. **Look first?** If an earlier attempt may have arrived, `deliver` looks before it sends, or sends again where that is safe, or
//!    leaves the question to a person.
//! 4. **Send**, once. Each destination is one file below `destination`, with its `Transport`: how to look, and how to send.
//! 5. **Retry or dead letter.** `retry::plan` turns the outcome of the attempt ([`Outcome`](crate::connection::outcome::Outcome)) into
//!    the new [`State`] of the message: waiting for its next attempt, final, or a dead letter, which waits for a person.
//! 6. **Transition.** `transition::apply` gives the operation and the order their new status. `record::commit_attempts` writes
//!    steps 5 and 6 in one transaction, and leases the next messages: step 2 again.
//!
//! If a relay dies, its leases end, and the next relay goes on at step 3. [`stuck`] lists the dead letters, and the orders that the ERP
//! refused. A person decides about each by [`resolution`], and [`audit_log`] records who decided what.

use diesel::deserialize::FromSqlRow;
use diesel::dsl::sql;
use diesel::expression::{AsExpression, SqlLiteral};
use diesel::sql_types::{Integer, Text};

use crate::erp::Notice;
use crate::{text_column, text_enum};

pub mod attempt;
pub mod audit_log;
mod circuit_breaker;
mod connect;
mod deliver;
mod destination;
pub mod due;
mod enqueue;
pub mod lease;
mod ordering;
pub mod record;
pub mod refused;
mod relay;
mod report;
pub mod resolution;
mod retry;
pub mod stuck;
mod transition;

pub use connect::connect;
pub use destination::shop::ToShop;
pub use enqueue::{
    Backlog, Cause, backlog, cause, enqueue_mail, enqueue_notice, enqueue_order, enqueue_refund, forget,
    has_open_hand_over, payload, repeat, tell_shop, waiting, withdraw_hand_over, withdraw_rest,
};
pub use ordering::{bytes_of_refunds, count_of_order, make_next_due};
pub use relay::Relay;
pub use retry::Plan;
pub use stuck::IssueCode;

/// Why an order is not replaced while its hand-over is under way or in doubt.
pub const MAY_BE_THERE: &str = "The ERP may have this order already; cancel it and send a new one.";

text_enum! {
    /// The state of a message.
    pub enum State {
        /// It is to be sent, now or at its next attempt.
        Waiting = "waiting",
        /// A relay is sending it, or crashed while it did.
        Leased = "leased",
        /// A dead letter: it waits for a person, and holds up the later messages of its order to the same destination.
        DeadLetter = "parked",
        /// It has arrived. Final.
        Delivered = "delivered",
        /// The other side said no for good. Final.
        Refused = "refused",
        /// A person gave it up. Final.
        Abandoned = "abandoned",
        /// A command took it back before the ERP was asked, or there is no ERP. Final, and never the state of a mail.
        Withdrawn = "withdrawn",
    }
}

impl State {
    /// The states that are not final.
    #[must_use]
    pub fn open() -> Vec<State> {
        let is_open = |state: &State| match state {
            State::Waiting | State::Leased | State::DeadLetter => true,
            State::Delivered | State::Refused | State::Abandoned | State::Withdrawn => false,
        };
        State::ALL.iter().copied().filter(is_open).collect()
    }
}

/// What a message tells, and whom.
///
/// A newer version of the program may write kinds and destinations that this one does not know. They are passed over: this version
/// reads `kind` and `destination` as types only of rows that it has filtered, as by [`Kind::known`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, AsExpression, FromSqlRow)]
#[diesel(sql_type = Text)]
pub enum Kind {
    /// The ERP hears what became of an order.
    Erp(Notice),
    /// The order's customer gets a mail.
    Mail,
    /// The shop hears of a shipment as it stands now: when it leaves, and again when its tracking changes.
    Shipped,
    /// The shop hears that people have cancelled the order in the ERP.
    CancelledAtErp,
}

text_column!(Kind);

impl Kind {
    /// Every kind that this version of the program can deliver.
    #[must_use]
    pub fn known() -> Vec<Kind> {
        Notice::ALL.iter().copied().map(Kind::Erp).chain([Kind::Mail, Kind::Shipped, Kind::CancelledAtErp]).collect()
    }

    /// Whether it hands a whole order over.
    #[must_use]
    pub fn is_hand_over(self) -> bool {
        match self {
            Kind::Erp(notice) => notice.is_hand_over(),
            Kind::Mail | Kind::Shipped | Kind::CancelledAtErp => false,
        }
    }

    /// The kinds that hand an order over.
    #[must_use]
    pub fn hand_overs() -> Vec<Kind> {
        Kind::known().into_iter().filter(|kind| kind.is_hand_over()).collect()
    }

    /// The text in the database and the metrics; also the member `type` of the payload.
    #[must_use]
    pub fn as_str(self) -> &'static str {
        match self {
            Kind::Erp(notice) => notice.as_str(),
            Kind::Mail => "message.requested",
            Kind::Shipped => "order.shipped",
            Kind::CancelledAtErp => "order.cancelled_at_erp",
        }
    }

    /// The kind that has this text.
    #[must_use]
    pub fn from_text(text: &str) -> Option<Kind> {
        Kind::known().into_iter().find(|kind| kind.as_str() == text)
    }

    /// Whether it goes to a shop.
    #[must_use]
    pub fn is_for_shop(self) -> bool {
        matches!(self, Kind::Shipped | Kind::CancelledAtErp)
    }
}

/// SQL for the bytes of a message. Neither database reads the text for that.
fn size() -> SqlLiteral<Integer> {
    sql("octet_length(outbox.payload)")
}
