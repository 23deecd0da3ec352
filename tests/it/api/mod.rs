//! The HTTP API: input handling, error responses and the OpenAPI spec.

pub mod authorization;
mod bad_input;
pub mod contract;
mod every_problem;
mod headers;
mod operations;
mod order_of_checks;
mod polling;
mod rare_filters;
mod search;
mod server_errors;
