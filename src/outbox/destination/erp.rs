//! To the ERP of a tenant, by the gateway of its kind.

use std::time::Instant;

use super::{DeliveryPolicy, Transport};
use crate::connection::Connection;
use crate::connection::deadline::{answer_by, work_until};
use crate::connection::outcome::{Failure, Receipt};
use crate::erp::http::no_answer;
use crate::erp::{Gateway, Gateways, Notice, Outgoing, Pending, Verification};
use crate::outbox::lease::Leased;

pub(in crate::outbox) struct ToErp(Box<dyn Gateway>);

impl ToErp {
    pub(super) fn open(gateways: &Gateways, connection: &Connection) -> Result<ToErp, Failure> {
        gateways.open(connection).map(ToErp)
    }
}

impl Transport for ToErp {
    type Message = Outgoing;

    fn read(leased: &Leased, policy: &DeliveryPolicy) -> Result<Outgoing, Failure> {
        let attempt = (leased.number, leased.leased_at);
        let message = Outgoing::new(&leased.message_id, &leased.payload, &leased.trace_id, attempt)?;
        let settled_at = leased.settled_at(policy.settle_window);
        Ok(Outgoing { spent: leased.spent, restored_at: leased.restored_at, settled_at, ..message })
    }

    fn verification(&self, message: &Outgoing) -> Verification {
        message.verification(&*self.0)
    }

    async fn look(&self, message: &Outgoing, until: Instant) -> Result<Option<Receipt>, Failure> {
        in_time(until, self.0.find(message)).await
    }

    /// A webhook's look-up finds no payment, refund or cancel, but asks for their order. Odoo and Tryton are read before each write anyway.
    fn can_knock(&self) -> bool {
        self.0.verification(Notice::OrderCreated) == Verification::LookAndWait
    }

    async fn send(&self, message: &Outgoing, until: Instant) -> Result<Receipt, Failure> {
        // Only a webhook asks a person, and it sends one request. Other gateways might begin their next one too late.
        if self.verification(message) == Verification::AskAPerson {
            return answer_by(until, self.0.tell(message)).await.unwrap_or_else(|_| Err(no_answer()));
        }
        in_time(until, self.0.tell(message)).await
    }

    async fn advance(&self, message: &Outgoing, until: Instant) -> Result<Option<String>, Failure> {
        if !message.notice.is_hand_over() {
            return Ok(None);
        }
        in_time(until, self.0.advance(message)).await
    }
}

/// A gateway that hangs in spite of its own time-out must not outlive the lease.
async fn in_time<T>(until: Instant, answer: Pending<'_, T>) -> Result<T, Failure> {
    work_until(until, answer).await.unwrap_or_else(|| Err(no_answer()))
}
