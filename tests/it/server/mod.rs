//! The binary: start-up and shutdown, the command line, settings, logs, alerts and the cleaner.

mod api_keys;
mod clock_jump;
mod command_line;
mod compose;
mod hosting;
mod logs;
mod manual;
mod monitoring;
pub mod retention;
mod reverse_proxy;
mod settings;
mod start;
mod traces;
