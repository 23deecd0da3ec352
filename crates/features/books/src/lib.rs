//! The books: checks each order against its sale in the ERP, and acts on what it finds.
//!
//! [`checks`] reads the sales and records their shipments. After each comparison, [`differences`]
//! raises the issues with their [`advice`], and [`bookkeeping`] asks the ERP to book what is
//! missing. [`reconcile`] has all orders of a period checked on an operator's command.

pub mod advice;
pub mod bookkeeping;
pub mod checks;
pub mod differences;
mod digest_input;
pub mod queries;
pub mod reconcile;
mod tax_issues;
