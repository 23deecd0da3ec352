//! The behaviour of each command, alone and under concurrent requests for the same stock or order.

pub mod cancelled_at_erp;
mod concurrency;
mod contradictions;
pub mod every_command;
mod from_erp;
pub mod model;
mod money_by_reference;
mod orders_cancel;
mod orders_put;
pub mod payments;
mod refunds;
mod rejected_money;
mod rejections;
pub mod reservations;
mod resolution;
mod round_trips;
mod shipments;
pub mod stock;
mod stock_levels;
mod without_http;
