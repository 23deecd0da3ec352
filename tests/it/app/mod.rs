//! The binary: start-up and shutdown, settings, logs and alerts.

mod hosting;
mod logs;
mod monitoring;
mod reverse_proxy;
mod settings;
mod start;
mod traces;
