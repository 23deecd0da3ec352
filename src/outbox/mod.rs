//! The tables `outbox` and `attempts`: every message to an ERP, a customer or a shop.
//!
//! A command writes its messages in its own transaction, so they exist only if it commits. The
//! [`relay`] delivers them.

pub mod attempt;
mod enqueue;
pub(crate) mod failing;
pub mod leased;
mod message;
pub(crate) mod ordering;
mod pending;
pub mod relay;
pub mod restored;
mod withdraw;

pub use enqueue::{Cause, repeat};
pub(crate) use enqueue::{
    cause, enqueue_mail, enqueue_notice, enqueue_order, enqueue_order_again, enqueue_own_notice,
    enqueue_result, enqueue_shop_notification, has_open_export, open_export, payload,
    update_unsent,
};
pub use leased::Leased;
pub(crate) use message::PENDING;
pub use message::{Kind, Queue, State};
pub(crate) use ordering::{bytes_of_refunds, count_of_order, make_next_due};
pub(crate) use pending::oldest_pending;
pub use pending::{
    Backlog, NextMessage, backlog, count_pending, first_pending, next_message, waiting,
};
pub use withdraw::withdraw_dead_letters;
pub(crate) use withdraw::{delete_expired, move_all, withdraw_export, withdraw_rest};

/// The error detail for replacing an order whose export is in flight or has an unknown outcome.
pub(crate) const MAY_BE_EXPORTED: &str =
    "The ERP may have this order already; cancel it and send a new one.";
