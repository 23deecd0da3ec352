//! The value types of the order service: JSON, request bodies, money, orders. No I/O.

pub mod body;
pub mod booking;
pub mod comparison;
pub mod email;
pub mod json;
pub mod ledger;
pub mod money;
pub mod name;
pub mod order;
pub mod payment;
pub mod recipient;
pub mod refund;
pub mod sale;
pub mod shipment;
pub mod tax;
pub mod time;
pub mod tolerance;

#[doc(hidden)]
pub use const_str;
