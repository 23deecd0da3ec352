//! CLI subcommands.

pub(crate) mod backup;
mod connection;
pub(crate) mod erase;
pub(crate) mod erp;
pub(crate) mod key;
pub(crate) mod mail;
pub(crate) mod migrate;
pub(crate) mod notify;
pub(crate) mod reconcile;
pub(crate) mod shop;
pub(crate) mod stock;

use std::fmt::Display;
use std::io::{Write, stderr, stdout};

use order_service::app;
use order_service::config::Config;
use order_service::db::{self, Db};

/// An error of a subcommand, shown to the operator as one line.
pub(crate) type CliError = Box<dyn std::error::Error>;

/// Opens an existing database and applies pending migrations, unless `ORDERS_MIGRATE` is off.
pub(crate) fn open_existing(config: &Config) -> Result<Db, CliError> {
    let db = Db::open(&config.database)?;
    app::prepare_schema(config, db::migrate_unless_served)?;
    Ok(db)
}

/// Prints a line of a report. If the reader has gone, as after `| head -1`, the command must still
/// finish its work and return its own exit code; `println!` would panic.
pub(crate) fn report(line: impl Display) {
    let _ = writeln!(stdout(), "{line}");
}

/// Like [`report`], for standard error.
pub(crate) fn hint(line: impl Display) {
    let _ = writeln!(stderr(), "{line}");
}

/// Escapes control characters, so that text from a shop or an ERP cannot manipulate the terminal.
pub(crate) fn printable(text: &str) -> String {
    text.chars()
        .map(|character| {
            if character.is_control() {
                character.escape_default().to_string()
            } else {
                character.into()
            }
        })
        .collect()
}
