//! The commands: what each one does, alone and against rivals for the same stock or the same order.

pub mod cancelled_at_erp;
pub mod every_command;
pub mod model;
mod orders;
mod orders_cancel;
mod orders_put;
pub mod payments;
mod refunds;
pub mod reservations;
mod rivals;
mod round_trips;
mod shipments;
pub mod stock;
mod without_http;
