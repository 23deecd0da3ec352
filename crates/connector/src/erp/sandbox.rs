//! An ERP inside this process, for the first run and for demonstrations. It takes every order and forgets it with the
//! process. The member `extensions."sandbox.fault"` of an order makes it fail in a way that can be watched.

use std::collections::HashMap;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use model::body::Body;
use model::order::Order;
use model::time::Timestamp;
use sha2::{Digest, Sha256};

use super::{Access, Driver, Failure, Gateway, Notice, Outgoing, Pending, Receipt, Verification};
use crate::Settings;

/// The name of this kind of connection.
pub const KIND: &str = "sandbox";

/// The attempts that fail of an order with the fault `down`, before the sandbox is up again.
const DOWN_FOR: i32 = 3;

/// How long an order with the fault `slow` takes.
const SLOW: Duration = Duration::from_secs(3);

/// With so many orders the sandboxes begin anew, as at a restart.
const MAX_ORDERS: usize = 100_000;

/// The orders of every tenant: by tenant and reference, whether it is cancelled.
type Orders = Arc<Mutex<HashMap<(String, String), bool>>>;

/// The sandboxes of a process.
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

    fn open(&self, settings: Settings<'_>, _: &Access) -> Result<Box<dyn Gateway>, Failure> {
        let (tenant_id, orders) = (settings.tenant_id.to_owned(), Arc::clone(&self.orders));
        Ok(Box::new(Sandbox { tenant_id, orders }))
    }
}

/// The sandbox of one tenant.
struct Sandbox {
    tenant_id: String,
    orders: Orders,
}

/// The member of an order's `extensions` that names a mishap.
const ASKS: &str = "sandbox.fault";

model::token_enum! {
    /// How an order can ask to fail.
    enum Mishap {
        /// The order is taken and the answer is lost, once.
        LostAnswer = "lost-answer",
        /// The sandbox is away for the first attempts.
        Down = "down",
        /// The order is refused for good.
        Refuse = "refuse",
        /// The answer takes its time.
        Slow = "slow",
        /// The order is there already, as if an earlier attempt had arrived.
        Duplicate = "duplicate",
    }
}

impl Mishap {
    /// A misspelt mishap would never happen, so it is an error.
    fn asked_for(delivery: &Outgoing) -> Result<Option<Mishap>, Failure> {
        let order = delivery.document.get("order").and_then(Order::read);
        let extensions = order.and_then(|order| order.extensions);
        let Some(name) = extensions.as_ref().and_then(|extensions| extensions.get(ASKS)) else { return Ok(None) };
        let mishap = name.as_text().and_then(Mishap::from_text);
        let known = Mishap::TEXTS.join(", ");
        mishap
            .map(Some)
            .ok_or_else(|| Failure::Refused(format!("the sandbox knows no {ASKS} {name}; known are {known}")))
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
        if known { Receipt::already_there(number) } else { Receipt::created(number) }
    }

    async fn take(&self, delivery: &Outgoing) -> Result<Receipt, Failure> {
        match Mishap::asked_for(delivery)? {
            Some(Mishap::LostAnswer) => match self.store(delivery) {
                known @ Receipt { before: true, .. } => Ok(known),
                _ => Err(Failure::Unknown("the sandbox took the order and lost its answer, as asked".to_owned())),
            },
            Some(Mishap::Down) if delivery.number <= DOWN_FOR => {
                Err(Failure::NotDelivered("the sandbox is down, as asked".to_owned()))
            }
            Some(Mishap::Down) | None => Ok(self.store(delivery)),
            Some(Mishap::Refuse) => Err(Failure::Refused("the sandbox refuses this order, as asked".to_owned())),
            Some(Mishap::Slow) => {
                tokio::time::sleep(SLOW).await;
                Ok(self.store(delivery))
            }
            Some(Mishap::Duplicate) => Ok(Receipt::already_there(self.store(delivery).erp_reference)),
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

/// The number that the sandbox gives an order: made of the reference, so that a restart gives the same one.
fn number_of(delivery: &Outgoing) -> String {
    let digest = hex::encode(Sha256::digest(&delivery.reference));
    format!("SANDBOX-{}", digest[..8].to_uppercase())
}

impl Gateway for Sandbox {
    fn verification(&self, notice: Notice) -> Verification {
        match notice {
            Notice::OrderCreated | Notice::OrderReplaced => Verification::LookThenSend,
            Notice::OrderCancelled | Notice::PaymentReceived | Notice::RefundCreated => Verification::SendAgain,
        }
    }

    fn ping(&self, now: Timestamp) -> Pending<'_, String> {
        let _ = now;
        Box::pin(async { Ok("the sandbox is part of this program, and always there".to_owned()) })
    }

    fn find<'a>(&'a self, delivery: &'a Outgoing) -> Pending<'a, Option<Receipt>> {
        Box::pin(async { Ok(self.known(delivery)) })
    }

    fn tell<'a>(&'a self, delivery: &'a Outgoing) -> Pending<'a, Receipt> {
        Box::pin(async {
            match delivery.notice {
                Notice::OrderCreated | Notice::OrderReplaced => self.take(delivery).await,
                Notice::OrderCancelled => Ok(self.cancel(delivery)),
                Notice::PaymentReceived | Notice::RefundCreated => Ok(Receipt::created(None)),
            }
        })
    }
}
