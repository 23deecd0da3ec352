//! The books: checks against the ERP, their advice, bookkeeping and reconciliation.

pub mod advice;
mod bookkeeping;
mod checks;
mod reconcile;
