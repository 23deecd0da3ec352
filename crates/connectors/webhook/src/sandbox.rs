//! An in-memory ERP for trials and demos. It accepts every order, and reports its sales.
//!
//! Two fields of an order's `extensions` steer it: `"sandbox.fault"` injects a failure, and
//! `"sandbox.staff"` has the order shipped, invoiced or cancelled.

use std::collections::HashMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use async_trait::async_trait;
use connector::erp::time_zone::{self, Tz};
use connector::erp::{
    Capabilities, Driver, Gateway, MessageType, Outgoing, Report, ReportRequest, Verification,
};
use connector::{Access, Failure, Receipt, Settings};
use model::time::Timestamp;
use sha2::{Digest, Sha256};

mod sale;

use sale::{SandboxSale, Staff};

/// The connection kind.
pub const KIND: &str = "sandbox";

/// The field of an order's `extensions` that selects a fault.
const FAULT_FIELD: &str = "sandbox.fault";

/// The field of an order's `extensions` that says what staff do.
const STAFF_FIELD: &str = "sandbox.staff";

/// The number of attempts that the fault `down` fails.
const DOWN_FOR: i32 = 3;

/// The delay of the fault `slow`.
const SLOW: Duration = Duration::from_secs(3);

/// At this many sales, lines and bookings the sandbox forgets them all, as at a restart.
const MAX_RECORDS: usize = 50_000;

/// The sales of all tenants.
#[derive(Debug, Default)]
struct Memory {
    /// By tenant and reference.
    sales: HashMap<(String, String), SandboxSale>,
    /// The sum of their [records](SandboxSale::records).
    records: usize,
}

/// The driver of the kind `sandbox`. It holds the orders of all tenants.
#[derive(Debug, Default)]
pub struct SandboxDriver {
    memory: Arc<Mutex<Memory>>,
}

impl Driver for SandboxDriver {
    fn name(&self) -> &'static str {
        KIND
    }

    fn is_remote(&self) -> bool {
        false
    }

    fn reports_books(&self, _: &str) -> bool {
        true
    }

    fn capabilities(&self, _: &str) -> Capabilities {
        Capabilities {
            follows_desired_state: true,
            ..Capabilities::ALL
        }
    }

    fn open(&self, settings: Settings<'_>, _: &Access) -> Result<Box<dyn Gateway>, Failure> {
        let tenant_id = settings.tenant_id.to_owned();
        let memory = Arc::clone(&self.memory);
        let zone = time_zone::of_options(settings.options).unwrap_or(Tz::UTC);
        Ok(Box::new(Sandbox {
            tenant_id,
            zone,
            memory,
        }))
    }
}

/// The sandbox of one tenant.
struct Sandbox {
    tenant_id: String,
    zone: Tz,
    memory: Arc<Mutex<Memory>>,
}

model::token_enum! {
    /// The failures that an order can request.
    enum InjectedFault {
        /// The order is accepted, and the first response is lost.
        LostResponse = "lost-response",
        /// The first attempts find the sandbox down.
        Down = "down",
        /// The order is rejected, and accepted when it is corrected or resent.
        Reject = "reject",
        /// The response is delayed.
        Slow = "slow",
        /// The order already exists, as if an earlier attempt had arrived.
        Duplicate = "duplicate",
    }
}

/// The choice that the message's order makes with this field of its `extensions`.
///
/// # Errors
/// A misspelt choice is rejected, so that it is not silently ignored.
fn choice<T>(
    message: &Outgoing,
    field: &str,
    from_text: fn(&str) -> Option<T>,
    known: &[&str],
) -> Result<Option<T>, Failure> {
    let order = message.content.order.as_ref();
    let extensions = order.and_then(|order| order.extensions.as_ref());
    let Some(name) = extensions.and_then(|extensions| extensions.get(field)) else {
        return Ok(None);
    };

    match name.as_text().and_then(from_text) {
        Some(chosen) => Ok(Some(chosen)),
        None => Err(Failure::Rejected(format!(
            "unknown {field} {name}; expected one of: {}",
            known.join(", ")
        ))),
    }
}

impl Sandbox {
    fn memory(&self) -> MutexGuard<'_, Memory> {
        self.memory.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn key(&self, reference: &str) -> (String, String) {
        (self.tenant_id.clone(), reference.to_owned())
    }

    /// Reads something from the sale with this reference. `None` if there is no such sale.
    fn with_sale<T>(&self, reference: &str, read: impl FnOnce(&SandboxSale) -> T) -> Option<T> {
        self.memory().sales.get(&self.key(reference)).map(read)
    }

    /// Applies a message to its sale, and returns whether the sandbox had that sale. Only an export
    /// makes a sale, because any other message lacks what has happened before it.
    fn apply(&self, message: &Outgoing, staff: Option<Staff>) -> bool {
        let mut memory = self.memory();
        if memory.records >= MAX_RECORDS {
            *memory = Memory::default();
        }

        let key = self.key(&message.reference);
        let known_records = memory.sales.get(&key).map(SandboxSale::records);
        if known_records.is_none() && !message.message_type.is_export() {
            return false;
        }

        let sale = memory.sales.entry(key).or_default();
        let today = time_zone::day(self.zone, message.now);
        sale.receive(message, staff, &number_of(&message.reference), today);
        let records = sale.records();
        memory.records = memory.records + records - known_records.unwrap_or(0);

        known_records.is_some()
    }

    fn store(&self, message: &Outgoing, staff: Option<Staff>) -> Receipt {
        let number = Some(number_of(&message.reference));
        if self.apply(message, staff) {
            Receipt::already_there(number)
        } else {
            Receipt::created(number)
        }
    }

    async fn create_order(&self, message: &Outgoing) -> Result<Receipt, Failure> {
        let staff = choice(message, STAFF_FIELD, Staff::from_text, Staff::TEXTS)?;
        let fault = choice(
            message,
            FAULT_FIELD,
            InjectedFault::from_text,
            InjectedFault::TEXTS,
        )?;

        match fault {
            Some(InjectedFault::LostResponse) => match self.store(message, staff) {
                known @ Receipt { before: true, .. } => Ok(known),
                _ => Err(Failure::Unknown(
                    "the sandbox accepted the order and lost the response (injected fault)"
                        .to_owned(),
                )),
            },
            Some(InjectedFault::Down) if message.number <= DOWN_FOR => Err(Failure::NotDelivered(
                "the sandbox is down (injected fault)".to_owned(),
            )),
            Some(InjectedFault::Reject) if message.message_type == MessageType::OrderCreated => {
                Err(Failure::Rejected(
                    "the sandbox rejected the order (injected fault)".to_owned(),
                ))
            }
            Some(InjectedFault::Down | InjectedFault::Reject) | None => {
                Ok(self.store(message, staff))
            }
            Some(InjectedFault::Slow) => {
                tokio::time::sleep(SLOW).await;
                Ok(self.store(message, staff))
            }
            Some(InjectedFault::Duplicate) => Ok(Receipt::already_there(
                self.store(message, staff).erp_reference,
            )),
        }
    }

    fn cancel(&self, message: &Outgoing) -> Result<Receipt, Failure> {
        let before = self.with_sale(&message.reference, |sale| {
            (sale.is_cancelled, sale.has_shipped())
        });
        self.apply(message, None);

        match before {
            None => Ok(Receipt::NOTHING_TO_CANCEL),
            Some((true, _)) => Ok(Receipt::CANCELLED_BEFORE),
            Some((false, false)) => Ok(Receipt::CANCELLED),
            Some((false, true)) => Err(Failure::Rejected(
                "the sandbox has already shipped the order".to_owned(),
            )),
        }
    }
}

/// Derived from the reference, so that it survives a restart.
fn number_of(reference: &str) -> String {
    let digest = hex::encode(Sha256::digest(reference));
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

    async fn find(&self, message: &Outgoing) -> Result<Option<Receipt>, Failure> {
        let found = || Receipt::already_there(Some(number_of(&message.reference)));
        Ok(self.with_sale(&message.reference, |_| found()))
    }

    async fn send(&self, message: &Outgoing) -> Result<Receipt, Failure> {
        match message.message_type {
            MessageType::OrderCreated | MessageType::OrderReplaced => {
                self.create_order(message).await
            }
            MessageType::OrderCancelled => self.cancel(message),
            MessageType::OrderAmended => {
                let staff = choice(message, STAFF_FIELD, Staff::from_text, Staff::TEXTS)?;
                self.apply(message, staff);
                Ok(Receipt::created(None))
            }
            MessageType::OrderReopened => {
                self.apply(message, None);
                Ok(Receipt::created(Some(number_of(&message.reference))))
            }
            MessageType::OrderHeld
            | MessageType::OrderReleased
            | MessageType::PaymentReceived
            | MessageType::PaymentReversed
            | MessageType::RefundCreated
            | MessageType::RefundWithdrawn
            | MessageType::ShippedFromShop
            | MessageType::BookkeepingDue => {
                self.apply(message, None);
                Ok(Receipt::created(None))
            }
        }
    }

    async fn report(&self, request: ReportRequest<'_>) -> Result<Report, Failure> {
        // Each process has a sandbox of its own, so some messages may have gone to another one.
        let report = self.with_sale(request.reference, |sale| {
            if sale.messages < request.delivered_messages {
                return None;
            }
            sale.report()
        });

        // The sandbox cannot tell an order that it has forgotten from one that it never had.
        let Some(report) = report.flatten() else {
            return Ok(Report::NotReported);
        };

        let number = Some(number_of(request.reference));
        Ok(Report::of(report.to_sale(request.reference, number)))
    }
}
