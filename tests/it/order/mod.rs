//! Orders: body validation, lifecycle, bookkeeping, history and erasure.

mod advice;
mod body;
mod bookkeeping;
mod erase;
mod history;
mod lifecycle;
mod rejected;
mod reused_numbers;
