//! The tests against a real ERP: Tryton, on a database of its own for each test. What they assert is what Tryton's tables
//! hold afterwards; a good answer of ours proves nothing. `make test-erp` sets the ERP up and runs them.

mod arrival;
mod cancel;
mod connection;
mod crowd;
mod doubt;
mod money;
mod poll;
mod promises;
mod reconcile;
pub mod server;
mod tenant;
