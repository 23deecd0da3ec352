//! The edge: what clients may send, what they hear, and the contract document that tells both.

mod bad_input;
pub mod contract;
mod every_problem;
mod faults;
pub mod json_input;
mod operations;
mod order_of_checks;
pub mod rights;
mod wire;
