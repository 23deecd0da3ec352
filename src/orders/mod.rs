//! The only writer of an order's state.
//!
//! An event of an order takes three steps: [`stored_ledger`] loads the order's ledger from its
//! [`rows`], [`decision`] says what the event leads to, and [`Update`] stores the result.
//!
//! The feature `books` compares an order with its sale in the ERP, and [`verdicts`] reads the results.

pub mod backfill;
pub mod booked_by_hand;
pub mod decision;
pub mod duplicate_payment;
pub mod erase;
pub mod history;
mod legacy;
pub mod lifecycle;
pub mod money_issues;
pub mod paid_in_erp;
pub mod progress;
pub mod questions;
pub(crate) mod rejected;
mod restate;
pub mod rows;
pub mod shop_messages;
pub mod stored_ledger;
pub(crate) mod transition;
pub mod unrecorded_money;
mod update;
pub mod verdicts;

pub use update::{Update, review};
