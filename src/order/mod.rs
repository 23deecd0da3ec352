//! The only writer of an order's state.
//!
//! An event of an order takes three steps: [`ledger`] loads the order's ledger, [`decision`] says
//! what the event leads to, and [`Update`] stores the result.
//!
//! After the order has been compared with its sale in the ERP, [`differences`] raises the issues,
//! [`bookkeeping`] asks the ERP to book what is missing, and [`verdicts`] reads the results.

pub mod advice;
pub mod backfill;
pub mod bookkeeping;
pub mod decision;
pub mod differences;
mod digest_input;
pub mod erase;
pub mod history;
pub mod ledger;
pub mod lifecycle;
pub mod money_issues;
pub mod questions;
pub mod rejected;
mod restate;
mod tax_issues;
pub(crate) mod transition;
mod update;
pub mod verdicts;

pub use update::{Update, review};
