//! The value types of the order service: JSON, request bodies, money, orders. No I/O.

pub mod body;
pub mod email;
pub mod json;
pub mod money;
pub mod order;
pub mod payment;
pub mod recipient;
pub mod refund;
pub mod shipment;
pub mod time;

#[doc(hidden)]
pub use const_str;
