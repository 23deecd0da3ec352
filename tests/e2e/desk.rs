//! The desk in a real browser: what people on duty do there, from the sign-in to the decision. `make test-desk` looks for Chromium
//! first and runs them.

mod browser;
mod decisions;
mod looks;
