//! The tests against a real Odoo 19, on a database of its own for each test. They assert what Odoo's tables hold afterwards.
//! `make test-odoo` sets it up and runs them.

#[path = "../it"]
mod it {
    #![allow(
        dead_code,
        unused_imports,
        unused_macros,
        reason = "the ground is that of all tests, and these stand on a part of it"
    )]
    #[path = "erp/conformance.rs"]
    pub mod conformance;
    pub mod harness;
}
use it::harness;

mod bad_days;
mod good_days;
mod odoo;
mod tenant;
#[path = "../real_erp/wire.rs"]
#[allow(dead_code, reason = "the tests of Tryton use the rest")]
mod wire;
