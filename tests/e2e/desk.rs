//! The desk in a real browser, from sign-in to resolving an issue. Run with `make test-desk`, which
//! needs Chromium.

mod accessibility;
mod browser;
mod decisions;
mod repairs;
