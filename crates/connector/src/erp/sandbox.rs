//! An in-memory ERP for trials and demos. It accepts every order. The order's field
//! `extensions."sandbox.fault"` injects a failure.

use std::collections::HashMap;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use async_trait::async_trait;
use model::time::Timestamp;
use sha2::{Digest, Sha256};

use super::{
    Access, Capabilities, Driver, Failure, Gateway, MessageType, Outgoing, Receipt, Verification,
};
use crate::Settings;

/// The connection kind.
pub const KIND: &str = "sandbox";

/// The number of attempts that the fault `down` fails.
const DOWN_FOR: i32 = 3;

/// The delay of the fault `slow`.
const SLOW: Duration = Duration::from_secs(3);

/// At this many orders the sandbox forgets them all, as at a restart.
const MAX_ORDERS: usize = 100_000;

/// Whether each order is cancelled, by tenant and reference.
type Orders = Arc<Mutex<HashMap<(String, String), bool>>>;

/// The driver of the kind `sandbox`. It holds the orders of all tenants.
#[derive(Debug, Default)]
pub struct SandboxDriver {
    orders: Orders,
}

impl Driver for SandboxDriver {
    fn name(&self) -> &'static str {
        KIND
    }

    fn is_remote(&self) -> bool {
        false
    }

    fn capabilities(&self) -> Capabilities {
        Capabilities::ALL
    }

    fn open(&self, settings: Settings<'_>, _: &Access) -> Result<Box<dyn Gateway>, Failure> {
        let tenant_id = settings.tenant_id.to_owned();
        let orders = Arc::clone(&self.orders);
        Ok(Box::new(Sandbox { tenant_id, orders }))
    }
}

/// The sandbox of one tenant.
struct Sandbox {
    tenant_id: String,
    orders: Orders,
}

/// The field of an order's `extensions` that selects a fault.
const FAULT_FIELD: &str = "sandbox.fault";

model::token_enum! {
    /// The failures that an order can request.
    enum InjectedFault {
        /// The order is accepted, and the first response is lost.
        LostResponse = "lost-answer",
        /// The first attempts find the sandbox down.
        Down = "down",
        /// The order is rejected.
        Reject = "refuse",
        /// The response is delayed.
        Slow = "slow",
        /// The order already exists, as if an earlier attempt had arrived.
        Duplicate = "duplicate",
    }
}

impl InjectedFault {
    /// A misspelt fault is an error, so that it is not silently ignored.
    fn requested_by(delivery: &Outgoing) -> Result<Option<InjectedFault>, Failure> {
        let extensions = delivery
            .content
            .order
            .as_ref()
            .and_then(|order| order.extensions.as_ref());
        let Some(name) = extensions.and_then(|extensions| extensions.get(FAULT_FIELD)) else {
            return Ok(None);
        };
        let fault = name.as_text().and_then(InjectedFault::from_text);
        let known = InjectedFault::TEXTS.join(", ");
        fault.map(Some).ok_or_else(|| {
            Failure::Rejected(format!(
                "unknown {FAULT_FIELD} {name}; expected one of: {known}"
            ))
        })
    }
}

impl Sandbox {
    fn key(&self, delivery: &Outgoing) -> (String, String) {
        (self.tenant_id.clone(), delivery.reference.clone())
    }

    fn store(&self, delivery: &Outgoing) -> Receipt {
        let mut orders = self.orders.lock().unwrap_or_else(PoisonError::into_inner);
        if orders.len() >= MAX_ORDERS {
            orders.clear();
        }
        let known = orders.insert(self.key(delivery), false).is_some();
        let number = Some(number_of(delivery));
        if known {
            Receipt::already_there(number)
        } else {
            Receipt::created(number)
        }
    }

    async fn create_order(&self, delivery: &Outgoing) -> Result<Receipt, Failure> {
        match InjectedFault::requested_by(delivery)? {
            Some(InjectedFault::LostResponse) => match self.store(delivery) {
                known @ Receipt { before: true, .. } => Ok(known),
                _ => Err(Failure::Unknown(
                    "the sandbox accepted the order and lost the response (injected fault)"
                        .to_owned(),
                )),
            },
            Some(InjectedFault::Down) if delivery.number <= DOWN_FOR => Err(Failure::NotDelivered(
                "the sandbox is down (injected fault)".to_owned(),
            )),
            Some(InjectedFault::Down) | None => Ok(self.store(delivery)),
            Some(InjectedFault::Reject) => Err(Failure::Rejected(
                "the sandbox rejected the order (injected fault)".to_owned(),
            )),
            Some(InjectedFault::Slow) => {
                tokio::time::sleep(SLOW).await;
                Ok(self.store(delivery))
            }
            Some(InjectedFault::Duplicate) => {
                Ok(Receipt::already_there(self.store(delivery).erp_reference))
            }
        }
    }

    fn known(&self, delivery: &Outgoing) -> Option<Receipt> {
        let orders = self.orders.lock().unwrap_or_else(PoisonError::into_inner);
        let found = orders.contains_key(&self.key(delivery));
        found.then(|| Receipt::already_there(Some(number_of(delivery))))
    }

    fn cancel(&self, delivery: &Outgoing) -> Receipt {
        let mut orders = self.orders.lock().unwrap_or_else(PoisonError::into_inner);
        match orders.insert(self.key(delivery), true) {
            Some(true) => Receipt::CANCELLED_BEFORE,
            Some(false) => Receipt::CANCELLED,
            None => Receipt::NOTHING_TO_CANCEL,
        }
    }
}

/// Derived from the reference, so that it survives a restart.
fn number_of(delivery: &Outgoing) -> String {
    let digest = hex::encode(Sha256::digest(&delivery.reference));
    format!("SANDBOX-{}", digest[..8].to_uppercase())
}

#[async_trait]
impl Gateway for Sandbox {
    fn verification(&self, message_type: MessageType) -> Verification {
        if message_type.is_export() {
            Verification::LookupThenSend
        } else {
            Verification::Resend
        }
    }

    async fn ping(&self, now: Timestamp) -> Result<String, Failure> {
        let _ = now;
        Ok("the sandbox is built in and always available".to_owned())
    }

    async fn find(&self, delivery: &Outgoing) -> Result<Option<Receipt>, Failure> {
        Ok(self.known(delivery))
    }

    async fn send(&self, delivery: &Outgoing) -> Result<Receipt, Failure> {
        match delivery.message_type {
            MessageType::OrderCreated | MessageType::OrderReplaced => {
                self.create_order(delivery).await
            }
            MessageType::OrderCancelled => Ok(self.cancel(delivery)),
            MessageType::OrderReopened => Ok(Receipt::created(self.store(delivery).erp_reference)),
            MessageType::OrderAmended
            | MessageType::PaymentReceived
            | MessageType::RefundCreated
            | MessageType::RefundWithdrawn
            | MessageType::BookkeepingDue => Ok(Receipt::created(None)),
        }
    }
}
