//! The tests against a real Odoo 19, on a database of its own for each test. They assert what Odoo's tables hold afterwards.
//! `make test-odoo` sets it up and runs them.

mod bad_days;
mod good_days;
mod server;
mod tenant;
