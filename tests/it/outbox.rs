//! The way of a message: lease, look first, send, retry, and the people who decide about what cannot be delivered.

mod cancel;
mod clocks;
mod crashes;
mod doubts;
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
mod refused;
mod retry;
mod shops;
pub mod stuck;
mod without_erp;
