//! Orders: body validation, lifecycle, bookkeeping, history and erasure.

mod body;
mod bookkeeping;
mod erase;
mod history;
mod lifecycle;
mod rejected;
