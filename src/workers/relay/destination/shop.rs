//! The transport to a shop: shipments, and cancellations made in the ERP. A shop with a connector
//! is notified through its API; any other gets the signed webhook of a custom ERP.

use std::time::Instant;

use connector::http::{nothing_changed, response_timeout};

use crate::connectors::{self, Gateway, Gateways, MessageType, Outgoing, Verification};
use crate::outbox::{Kind, Leased};
use crate::store::connection::deadline::{await_response, work_until};
use crate::store::connection::outcome::{Failure, Receipt};
use crate::store::connection::{Connection, NO_ERP};
use crate::workers::relay::deliver::Transport;
use crate::workers::relay::policy::DeliveryPolicy;
use crate::{db, json};

const ACCEPTED: Receipt = Receipt { erp_reference: None, before: false, detail: "the shop accepted it" };
const ALREADY_ACCEPTED: Receipt = Receipt { erp_reference: None, before: true, detail: "the shop already had it" };

/// The transport to one shop.
pub struct ToShop {
    gateway: Box<dyn Gateway>,
    /// Whether the gateway is a shop's API, where one attempt takes several requests.
    is_api: bool,
}

impl ToShop {
    /// Builds the transport without contacting the shop.
    pub fn open(gateways: &Gateways, connection: &Connection) -> Result<ToShop, Failure> {
        if connection.kind == NO_ERP {
            return Err(Failure::NoDestination);
        }
        Ok(match connectors::shop(&connection.kind) {
            Some(connector) => {
                ToShop { gateway: connector.notifier(connection.into(), &gateways.access)?, is_api: true }
            }
            None => ToShop { gateway: gateways.open(connection)?, is_api: false },
        })
    }

    /// How an unknown outcome is resolved for this kind of message.
    #[must_use]
    pub fn verification_of(&self, kind: Kind) -> Verification {
        self.gateway.verification(message_type(kind))
    }

    /// Checks the connection and credentials without side effects.
    pub async fn ping(&self, now: db::Timestamp) -> Result<String, Failure> {
        self.gateway
            .ping(now)
            .await
            .map(|_| "the shop's endpoint for shipment notifications responds".to_owned())
            .map_err(reword_for_shop)
    }
}

/// A shipment follows the rules of an order at an ERP: it is made once, and can be looked up.
fn message_type(kind: Kind) -> MessageType {
    if kind == Kind::CancelledAtErp { MessageType::OrderCancelled } else { MessageType::OrderCreated }
}

impl Transport for ToShop {
    type Message = Outgoing;

    fn read(leased: &Leased, policy: &DeliveryPolicy) -> Result<Outgoing, Failure> {
        Ok(Outgoing {
            message_id: leased.message_id.clone(),
            message_type: message_type(leased.kind),
            reference: leased.message_id.clone(),
            payload: leased.payload.clone(),
            document: json::parse(leased.payload.as_bytes()).map_err(|_| unreadable())?,
            number: leased.number,
            spent: leased.spent,
            now: leased.leased_at,
            restored_at: leased.restored_at,
            settled_at: leased.settled_at(policy.settle_window),
        })
    }

    fn verification(&self, message: &Outgoing) -> Verification {
        self.gateway.verification(message.message_type)
    }

    async fn lookup(&self, message: &Outgoing, until: Instant) -> Result<Option<Receipt>, Failure> {
        let found = with_deadline(until, self.gateway.find(message)).await;
        let found = if self.is_api { found.map_err(nothing_changed) } else { found };
        Ok(found?.map(|_| ALREADY_ACCEPTED))
    }

    fn can_check_health(&self) -> bool {
        self.gateway.verification(MessageType::OrderCreated) == Verification::LookupAndWait
    }

    async fn send(&self, message: &Outgoing, until: Instant) -> Result<Receipt, Failure> {
        let sent = self.gateway.send(message);
        let receipt = if self.is_api {
            with_deadline(until, sent).await?
        } else {
            await_response(until, sent).await.unwrap_or_else(|_| Err(response_timeout())).map_err(reword_for_shop)?
        };
        Ok(if receipt.before { ALREADY_ACCEPTED } else { ACCEPTED })
    }

    async fn advance(&self, message: &Outgoing, until: Instant) -> Result<Option<String>, Failure> {
        if self.is_api { with_deadline(until, self.gateway.advance(message)).await } else { Ok(None) }
    }
}

/// Several requests together must not outlive the lease.
async fn with_deadline<T>(until: Instant, request: impl Future<Output = Result<T, Failure>>) -> Result<T, Failure> {
    work_until(until, request).await.unwrap_or_else(|| Err(response_timeout())).map_err(reword_for_shop)
}

/// The messages of the HTTP client and of the webhook say "the ERP".
fn reword_for_shop(mut failure: Failure) -> Failure {
    match &mut failure {
        Failure::Rejected(detail)
        | Failure::Conflict(detail)
        | Failure::Misconfigured(detail)
        | Failure::Unauthorized(detail)
        | Failure::Unreachable(detail)
        | Failure::NotDelivered(detail)
        | Failure::Crashed(detail)
        | Failure::Unmapped { detail, .. }
        | Failure::Unavailable { detail, .. }
        | Failure::Unknown(detail) => *detail = detail.replace("the ERP", "the shop"),
        Failure::NoDestination | Failure::StaleLookup => {}
    }
    failure
}

fn unreadable() -> Failure {
    Failure::Conflict("the stored message cannot be read".to_owned())
}
