//! The binary: start-up and shutdown, settings, logs and alerts.

mod logs;
mod monitoring;
mod settings;
mod start;
