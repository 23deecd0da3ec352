//! The books: checks against the ERP, bookkeeping and reconciliation.

pub mod bookkeeping;
mod checks;
mod reconcile;
