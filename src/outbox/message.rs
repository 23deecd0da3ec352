//! An outbox message: its kind, its state and its queue.

use std::fmt;

use connector::erp::MessageType;
use diesel::deserialize::FromSqlRow;
use diesel::expression::AsExpression;
use diesel::sql_types::Text;

use crate::connections::connection::Destination;
use crate::id::TenantId;
use crate::{text_column, text_enum};

/// The predicate of the partial index `outbox_by_due`. A query must repeat it to use the index.
pub(crate) const PENDING: &str = "outbox.state IN ('waiting', 'leased')";

text_enum! {
    /// The state of a message.
    pub enum State {
        /// To be sent at `next_attempt_at`.
        Waiting = "waiting",
        /// A relay is sending it, or crashed while doing so. The lease ends at `next_attempt_at`.
        Leased = "leased",
        /// Needs an operator, and blocks its order's later messages to the same destination.
        DeadLetter = "dead_letter",
        /// The destination has it. Final.
        Delivered = "delivered",
        /// The destination rejected it. Final.
        Rejected = "rejected",
        /// An operator gave it up. Final.
        Abandoned = "abandoned",
        /// A command withdrew it before it was sent, or the tenant has no ERP. Final.
        Withdrawn = "withdrawn",
    }
}

impl State {
    /// The states that are not final.
    #[must_use]
    pub fn open() -> Vec<State> {
        let is_open = |state: &State| match state {
            State::Waiting | State::Leased | State::DeadLetter => true,
            State::Delivered | State::Rejected | State::Abandoned | State::Withdrawn => false,
        };
        State::ALL.iter().copied().filter(is_open).collect()
    }
}

/// What a message announces.
///
/// During a rolling upgrade a newer version may write kinds that this one does not know. Queries
/// skip them by filtering on [`Kind::known`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, AsExpression, FromSqlRow)]
#[diesel(sql_type = Text)]
pub enum Kind {
    /// To the ERP: an order, or something that happened to it.
    Erp(MessageType),
    /// To the customer: a mail.
    Mail,
    /// To the shop: a shipment left, or its tracking data changed.
    Shipped,
    /// To the shop: nothing is left to ship, although there is no new shipment.
    Fulfilled,
    /// To the shop: the ERP has the payment that the order waits for.
    PaidAtErp,
    /// To the shop: the order was cancelled in the ERP, or by an operator.
    CancelledAtErp,
    /// To the shop: the ERP has rejected the order.
    RejectedByErp,
    /// To the shop: the status of an operation has changed.
    OperationUpdated,
}

text_column!(Kind);

impl Kind {
    /// Every kind that this version can deliver.
    #[must_use]
    pub fn known() -> Vec<Kind> {
        MessageType::ALL
            .iter()
            .copied()
            .map(Kind::Erp)
            .chain([
                Kind::Mail,
                Kind::Shipped,
                Kind::Fulfilled,
                Kind::PaidAtErp,
                Kind::CancelledAtErp,
                Kind::RejectedByErp,
                Kind::OperationUpdated,
            ])
            .collect()
    }

    /// Whether it exports a whole order to the ERP.
    #[must_use]
    pub fn is_export(self) -> bool {
        match self {
            Kind::Erp(message_type) => message_type.is_export(),
            Kind::Mail
            | Kind::Shipped
            | Kind::Fulfilled
            | Kind::PaidAtErp
            | Kind::CancelledAtErp
            | Kind::RejectedByErp
            | Kind::OperationUpdated => false,
        }
    }

    /// Its type, if it notifies the ERP of something that happened to an exported order.
    #[must_use]
    pub fn after_export(self) -> Option<MessageType> {
        match self {
            Kind::Erp(message_type) if !message_type.is_export() => Some(message_type),
            _ => None,
        }
    }

    /// The kinds that export a whole order.
    #[must_use]
    pub fn exports() -> Vec<Kind> {
        Kind::known()
            .into_iter()
            .filter(|kind| kind.is_export())
            .collect()
    }

    /// Its name in the database, in metrics, and in the payload's `type` field.
    #[must_use]
    pub fn as_str(self) -> &'static str {
        match self {
            Kind::Erp(message_type) => message_type.as_str(),
            Kind::Mail => "message.requested",
            Kind::Shipped => "order.shipped",
            Kind::Fulfilled => "order.fulfilled",
            Kind::PaidAtErp => "order.paid_at_erp",
            Kind::CancelledAtErp => "order.cancelled_at_erp",
            Kind::RejectedByErp => "order.rejected",
            Kind::OperationUpdated => "operation.updated",
        }
    }

    /// The kind with this name.
    #[must_use]
    pub fn from_text(text: &str) -> Option<Kind> {
        Kind::known().into_iter().find(|kind| kind.as_str() == text)
    }

    /// Whether it goes to a shop.
    #[must_use]
    pub fn is_for_shop(self) -> bool {
        matches!(
            self,
            Kind::Shipped
                | Kind::Fulfilled
                | Kind::PaidAtErp
                | Kind::CancelledAtErp
                | Kind::RejectedByErp
                | Kind::OperationUpdated
        )
    }
}

/// The messages of one tenant to one destination. Queues are served independently.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Queue {
    /// The tenant whose connection delivers the messages.
    pub tenant_id: TenantId,
    /// Where the messages go.
    pub destination: Destination,
}

impl fmt::Display for Queue {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} {}", self.tenant_id, self.destination)
    }
}
