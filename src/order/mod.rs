//! The only writer of an order's state. [`ledger`] loads the model, [`decision`] says what an event
//! leads to, and [`Update`] stores that.

pub mod decision;
pub mod differences;
pub mod erase;
pub mod history;
pub mod ledger;
pub mod lifecycle;
pub mod rejected;
pub mod settlement;
pub(crate) mod transition;
mod update;
pub mod verdicts;

pub use update::{Update, review};
