//! Models of the two core protocols, checked exhaustively over every interleaving and crash.
//!
//! As implemented, each model must keep all its properties and reach every interesting case. With
//! one deliberate flaw, the checker must find a counterexample; otherwise the model proves nothing.

mod claim;
mod delivery;
