//! The building blocks of the handlers' OpenAPI annotations.

pub mod errors;
pub mod examples;
pub mod headers;
pub mod schemas;
