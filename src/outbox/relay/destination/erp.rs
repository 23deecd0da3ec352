//! The transport to a tenant's ERP, through the gateway of its kind.

use std::ops::Range;
use std::time::{Duration, Instant};

use connector::deadline::{await_response, work_until};
use connector::erp::{Gateway, MessageType, Outgoing, Verification};
use connector::http::{Peer, response_timeout};

use crate::connections::connection::Connection;
use crate::connections::connection::outcome::{Confirmation, Failure, Receipt};
use crate::connections::connectors::{self, Gateways};
use crate::db::Timestamp;
use crate::outbox::Leased;
use crate::outbox::relay::deliver::{Dating, Transport};
use crate::outbox::relay::policy::DeliveryPolicy;

pub(in crate::outbox::relay) struct ToErp {
    gateway: Box<dyn Gateway>,
    /// Whether each delivered order is checked against its sale.
    is_checked: bool,
}

impl ToErp {
    pub(super) fn open(gateways: &Gateways, connection: &Connection) -> Result<ToErp, Failure> {
        Ok(ToErp {
            gateway: gateways.open(connection)?,
            is_checked: connectors::reports_books(connection),
        })
    }

    pub(super) fn rest(&self) -> Duration {
        self.gateway.rest()
    }
}

impl Transport for ToErp {
    type Message = Outgoing;

    fn read(leased: &Leased, policy: &DeliveryPolicy) -> Result<Outgoing, Failure> {
        let message = Outgoing::new(
            &leased.message.id,
            &leased.message.payload,
            leased.attempts.number,
            leased.lease.started_at,
        )?;
        let settled_at = leased.settled_at(policy.settle_window);
        Ok(Outgoing {
            counted_attempts: leased.attempts.counted,
            restored_at: leased.connection.restored_at,
            settled_at,
            ledger: leased.message.ledger.clone(),
            erp_reference: leased.message.erp_reference.clone(),
            expects_reference: leased.connection.expects_reference,
            ..message
        })
    }

    fn verification(&self, message: &Outgoing) -> Verification {
        message.verification(&*self.gateway)
    }

    async fn lookup(
        &self,
        message: &Outgoing,
        deadline: Instant,
    ) -> Result<Option<Receipt>, Failure> {
        with_deadline(deadline, self.gateway.find(message)).await
    }

    async fn confirm(
        &self,
        message: &Outgoing,
        deadline: Instant,
    ) -> Result<Confirmation, Failure> {
        with_deadline(deadline, self.gateway.confirm(message)).await
    }

    /// A check makes the same request a moment later, and notices a missing sale itself.
    fn tries_to_confirm(&self) -> bool {
        let verification = self.gateway.verification(MessageType::OrderCreated);
        verification == Verification::LookupAndWait && !self.is_checked
    }

    /// A webhook cannot look up a payment, refund or cancellation, but its lookup of their order
    /// shows that it is up. Odoo and Tryton are read before each write anyway.
    fn can_check_health(&self) -> bool {
        self.gateway.verification(MessageType::OrderCreated) == Verification::LookupAndWait
    }

    fn dating(&self, message: &Outgoing, after_restore: Range<Timestamp>) -> Dating {
        let content = &message.content;
        let date = match message.message_type {
            MessageType::OrderCreated | MessageType::OrderReplaced => {
                content.order.as_ref().and_then(|one| one.placed_at)
            }
            MessageType::PaymentReceived => content.payment.as_ref().and_then(|one| one.paid_at),
            MessageType::RefundCreated => content.refund.as_ref().and_then(|one| one.refunded_at),
            MessageType::PaymentReversed => {
                content.reversal.as_ref().and_then(|one| one.reversed_at)
            }
            _ => return Dating::AfterRestore,
        };

        let may_be_resent = content.occurred_at.is_none_or(|at| at < after_restore.end);
        match date {
            _ if !may_be_resent => Dating::AfterRestore,
            None => Dating::Undated,
            Some(date) if date < after_restore.start => Dating::BeforeRestore,
            Some(_) => Dating::AfterRestore,
        }
    }

    async fn send(&self, message: &Outgoing, deadline: Instant) -> Result<Receipt, Failure> {
        // Only a webhook needs an operator. It sends a single request, so a late response can still
        // be read. Other gateways might start their next request after the deadline.
        if self.verification(message) == Verification::Manual {
            return await_response(deadline, self.gateway.send(message))
                .await
                .unwrap_or_else(|_| Err(response_timeout(Peer::Erp)));
        }
        with_deadline(deadline, self.gateway.send(message)).await
    }

    async fn advance(
        &self,
        message: &Outgoing,
        deadline: Instant,
    ) -> Result<Option<String>, Failure> {
        if !message.message_type.is_export() {
            return Ok(None);
        }
        with_deadline(deadline, self.gateway.advance(message)).await
    }
}

/// A gateway that hangs despite its own timeout must not outlive the lease.
async fn with_deadline<T>(
    deadline: Instant,
    request: impl Future<Output = Result<T, Failure>>,
) -> Result<T, Failure> {
    work_until(deadline, request)
        .await
        .unwrap_or_else(|| Err(response_timeout(Peer::Erp)))
}
