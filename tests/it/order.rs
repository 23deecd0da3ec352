//! Orders: body validation, search and history.

mod body;
mod history;
mod search;
