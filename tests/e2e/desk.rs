//! The desk in a real browser, from sign-in to resolving an issue. Run with `make test-desk`, which
//! needs Chromium and Node.js.

mod accessibility;
mod back;
mod browser;
mod decisions;
mod money;
mod repairs;
mod single_sign_on;
