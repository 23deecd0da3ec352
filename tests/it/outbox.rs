//! The outbox: leases, lookups, delivery, retries, and manual resolution of dead letters.

mod cancel;
mod clocks;
mod erp_crashes;
mod frozen;
mod killed;
mod leases;
mod manual_resolution;
mod no_lost_orders;
mod ordering;
mod outcomes;
pub mod plans;
mod refunds;
mod rejected;
mod retry;
mod rolling_upgrade;
mod shops;
pub mod stuck;
mod unknown_outcomes;
mod without_erp;
