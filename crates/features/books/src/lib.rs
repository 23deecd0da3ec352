//! Order reconciliation: compares each order with its sales order in the ERP and acts on the
//! result.
//!
//! [`checks`] reads sales orders and records their shipments. After each comparison,
//! [`differences`] raises issues, each with its [cause](causes) if that's known and with general
//! [`advice`] otherwise, and [`bookkeeping`] asks the ERP to book whatever is missing.
//! [`reconcile`] checks every order in a period when an operator runs `erp reconcile`, and
//! [`statement`] adds up a month for the accountant.

pub mod advice;
pub mod bookkeeping;
pub mod causes;
pub mod checks;
pub mod differences;
mod digest_input;
pub mod queries;
pub mod reconcile;
pub mod shipped_from_shop;
pub mod statement;
mod tax_issues;
pub mod transfer;
