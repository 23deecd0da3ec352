//! The queries for orders and what belongs to them: one module per table or aggregate.

pub mod order;
pub mod payment;
pub mod refund;
pub mod shipment;
pub mod stock;
