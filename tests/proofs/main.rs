//! Evidence for the guarantees beyond example-based tests: exhaustive model checking of the two
//! protocols, and a linearizability check of the real service. See `docs/testing.md`.

mod history;
mod models;
