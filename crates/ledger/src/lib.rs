//! The rules of an order's money, goods and tax. Everything here is pure: no I/O and no clock.
//!
//! A [`Ledger`] is an order with everything that has happened to it. A [`sale::Sale`] is what an ERP
//! says about that order. [`comparison`] sets the two side by side, and [`booking`] finds the next
//! entry that the ERP lacks.

pub mod booking;
pub mod comparison;
mod ledger;
pub mod name;
pub mod sale;
pub mod tax;
pub mod tolerance;

pub use self::ledger::*;
