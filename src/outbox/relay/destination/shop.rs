//! The transport to a shop: shipments, and cancellations made in the ERP. A shop with a connector
//! is notified through its API; any other gets the signed webhook of a custom ERP.

use std::time::Instant;

use connector::deadline::{await_response, work_until};
use connector::erp::Verification;
use connector::http::{Peer, nothing_changed, response_timeout};
use connector::shop::{ShopGateway, ShopMessage, ShopOutgoing, Subject};
use model::json;
use webhook::ShopWebhook;

use crate::connections::connection::outcome::{Failure, Receipt};
use crate::connections::connection::{Connection, NO_ERP};
use crate::connections::connectors::{self, Gateways};
use crate::db;
use crate::outbox::relay::deliver::Transport;
use crate::outbox::relay::policy::DeliveryPolicy;
use crate::outbox::{Kind, Leased};

const ACCEPTED: Receipt = Receipt {
    erp_reference: None,
    before: false,
    detail: "the shop accepted it",
};
const ALREADY_ACCEPTED: Receipt = Receipt {
    erp_reference: None,
    before: true,
    detail: "the shop already had it",
};

/// The transport to one shop.
pub struct ToShop {
    gateway: Box<dyn ShopGateway>,
    /// Whether the gateway is a shop's API, where one attempt takes several requests.
    is_api: bool,
}

impl ToShop {
    /// Builds the transport without contacting the shop.
    pub fn open(gateways: &Gateways, connection: &Connection) -> Result<ToShop, Failure> {
        if connection.kind == NO_ERP {
            return Err(Failure::NoDestination);
        }

        let access = gateways.access_for(connection.into());
        if connection.kind == webhook::KIND {
            let webhook = ShopWebhook::open(connection.into(), access)?;
            return Ok(ToShop {
                gateway: Box::new(webhook),
                is_api: false,
            });
        }
        let unknown = || {
            Failure::Misconfigured(format!(
                "unknown shop kind '{}'; see 'shop notify'",
                connection.kind
            ))
        };
        let connector = connectors::shop(&connection.kind).ok_or_else(unknown)?;
        Ok(ToShop {
            gateway: connector.notifier(connection.into(), access)?,
            is_api: true,
        })
    }

    /// How an unknown outcome is resolved for this kind of message.
    #[must_use]
    pub fn verification_of(&self, kind: Kind) -> Verification {
        self.gateway.verification(subject(kind))
    }

    /// Checks the connection and credentials without side effects.
    pub async fn ping(&self, now: db::Timestamp) -> Result<String, Failure> {
        self.gateway.ping(now).await?;
        Ok("the shop's endpoint for shipment notifications responds".to_owned())
    }
}

fn subject(kind: Kind) -> Subject {
    match kind {
        Kind::PaidAtErp => Subject::Payment,
        Kind::CancelledAtErp => Subject::Cancellation,
        Kind::RejectedByErp => Subject::Rejection,
        Kind::OperationUpdated => Subject::Result,
        _ => Subject::Shipping,
    }
}

impl Transport for ToShop {
    type Message = ShopOutgoing;

    const ACCEPTED: Receipt = ACCEPTED;

    fn read(leased: &Leased, policy: &DeliveryPolicy) -> Result<ShopOutgoing, Failure> {
        let payload = json::parse(leased.message.payload.as_bytes()).map_err(|_| unreadable())?;
        let subject = subject(leased.message.kind);
        Ok(ShopOutgoing {
            message_id: leased.message.id.to_string(),
            subject,
            external_order_id: payload.text("externalOrderId").map(str::to_owned),
            payload: leased.message.payload.clone(),
            identity: leased.message.shop_identity.clone(),
            content: ShopMessage::read(subject, &payload),
            now: leased.lease.started_at,
            settled_at: leased.settled_at(policy.settle_window),
        })
    }

    fn verification(&self, message: &ShopOutgoing) -> Verification {
        self.gateway.verification(message.subject)
    }

    async fn lookup(
        &self,
        message: &ShopOutgoing,
        until: Instant,
    ) -> Result<Option<Receipt>, Failure> {
        let found = with_deadline(until, self.gateway.find(message)).await;
        let found = if self.is_api {
            found.map_err(nothing_changed)
        } else {
            found
        };
        Ok(found?.map(|_| ALREADY_ACCEPTED))
    }

    /// Only a shop with `--unknown-outcome lookup` leaves a message unconfirmed.
    fn tries_to_confirm(&self) -> bool {
        true
    }

    fn can_check_health(&self) -> bool {
        self.gateway.verification(Subject::Shipping) == Verification::LookupAndWait
    }

    async fn send(&self, message: &ShopOutgoing, until: Instant) -> Result<Receipt, Failure> {
        let sent = self.gateway.send(message);
        let receipt = if self.is_api {
            with_deadline(until, sent).await?
        } else {
            await_response(until, sent)
                .await
                .unwrap_or_else(|_| Err(response_timeout(Peer::Shop)))?
        };
        Ok(if receipt.before {
            ALREADY_ACCEPTED
        } else {
            ACCEPTED
        })
    }

    async fn advance(
        &self,
        message: &ShopOutgoing,
        until: Instant,
    ) -> Result<Option<String>, Failure> {
        if self.is_api
            && message
                .content
                .as_ref()
                .is_some_and(ShopMessage::completes_order)
        {
            with_deadline(until, self.gateway.complete(message)).await?;
        }
        Ok(None)
    }
}

/// Several requests together must not outlive the lease.
async fn with_deadline<T>(
    until: Instant,
    request: impl Future<Output = Result<T, Failure>>,
) -> Result<T, Failure> {
    work_until(until, request)
        .await
        .unwrap_or_else(|| Err(response_timeout(Peer::Shop)))
}

fn unreadable() -> Failure {
    Failure::Conflict("the stored message cannot be read".to_owned())
}
