//! The binary: start-up and shutdown, settings, logs, alerts and the cleaner.

mod hosting;
mod logs;
mod monitoring;
pub mod retention;
mod reverse_proxy;
mod settings;
mod start;
mod traces;
