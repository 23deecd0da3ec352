//! The checker against a test server that has a switch for each defect.

mod cli;
mod rules;
mod server;
