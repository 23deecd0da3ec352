//! The way of a message: lease, look first, send, retry, and the people who decide about what cannot be delivered.

mod cancel;
mod clocks;
mod crashes;
mod frozen;
mod killed;
mod leases;
mod left_behind;
mod manual_resolution;
mod newer;
mod ordering;
mod outcomes;
pub mod plans;
mod refunds;
mod rejected;
mod retry;
mod shops;
pub mod stuck;
mod unknown_outcomes;
mod without_erp;
