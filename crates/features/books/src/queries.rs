//! The queries of the checks: when an ERP is asked next, and which orders are due.

pub mod due_checks;
pub mod poll;
pub mod rounds;
