//! Orders: body validation, lifecycle, history and erasure.

mod body;
mod erase;
mod history;
mod lifecycle;
mod rejected;
mod reused_numbers;
