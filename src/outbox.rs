//! The outbox: every message to an ERP, a customer or a shop.
//!
//! Delivery is at least once, and takes effect once: the relay resends a message only when that is
//! safe, or when an operator allows it. A message goes through six steps.
//!
//! 1. **Enqueue.** A command writes the message in its own transaction (`enqueue`). If the command
//!    rolls back, the message never existed.
//! 2. **Lease.** The [`Relay`] finds queues with due messages ([`due`]) and leases them
//!    ([`lease`]). The messages of one order go in sequence (`ordering`), and none goes while the
//!    connection's `circuit_breaker` is open. No transaction is open during the next two steps.
//! 3. **Verify.** If an earlier attempt may have arrived, `deliver` looks the message up first,
//!    resends it where the destination deduplicates, or leaves the question to an operator.
//! 4. **Send**, once. Each destination implements `Transport` in one file under `destination`.
//! 5. **Plan.** `retry::plan` turns the result into the message's next [`State`]: waiting for
//!    another attempt, final, or a dead letter.
//! 6. **Record.** One transaction ([`record`]) stores the plan, updates the order and the operation
//!    (`transition`), and leases the next messages, which is step 2 again.
//!
//! If a relay dies, its leases expire, and another relay continues at step 3. [`stuck`] lists dead
//! letters and rejected orders. An operator decides on each through [`resolution`], and
//! [`audit_log`] records the decision.

pub mod attempt;
pub mod audit_log;
mod circuit_breaker;
mod connect;
mod deliver;
mod destination;
pub mod due;
mod enqueue;
pub mod lease;
pub mod lifecycle;
mod message;
mod ordering;
mod policy;
pub mod record;
pub mod rejected;
mod relay;
mod report;
pub mod resolution;
mod retry;
pub mod stuck;
mod transition;

pub use connect::connect;
pub use destination::ping;
pub use destination::shop::ToShop;
pub use enqueue::{
    Backlog, Cause, backlog, cause, count_pending, delete_expired, enqueue_mail, enqueue_notice, enqueue_order,
    enqueue_refund, enqueue_shop_notification, has_open_export, oldest_pending, payload, repeat, waiting,
    withdraw_export, withdraw_rest,
};
pub use message::{Kind, Leased, Queue, State};
pub use ordering::{bytes_of_refunds, count_of_order, make_next_due};
pub use relay::Relay;
pub use retry::Plan;
pub use stuck::IssueCode;

/// The error detail for replacing an order whose export is in flight or has an unknown outcome.
pub const MAY_BE_EXPORTED: &str = "The ERP may have this order already; cancel it and send a new one.";
