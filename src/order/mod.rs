//! The rules of an order that span several tables: what a delivery, a rejection or a cancellation
//! means for it, its history, and the erasure of its personal data.

pub mod erase;
pub mod history;
pub mod lifecycle;
pub mod rejected;
pub(crate) mod transition;
