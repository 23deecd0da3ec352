//! Logs, metrics and traces.

pub mod logging;
pub mod metrics;
pub mod trace;

/// The version of this build.
pub const VERSION: &str = env!("CARGO_PKG_VERSION");

/// The abbreviated git commit of this build, or `unknown`. See `build.rs`.
pub const COMMIT: &str = env!("BUILD_COMMIT");
