//! Evidence for the guarantees beyond example-based tests: a linearizability check of the real
//! service. The package in `models` checks the two protocols exhaustively. See `docs/testing.md`.

mod history;
