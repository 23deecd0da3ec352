//! `order-service migrate`: applies, lists or reverts the database migrations.

use std::io::{self, Write, stdout};
use std::process::ExitCode;

use clap::{Args, Subcommand};
use order_service::config::{Config, DatabaseUrl, LogFormat};
use order_service::db::{self, MigrationStatus};
use serde_json::{Value, json};

use super::{CliError, list};
use crate::app;

#[derive(Args)]
pub(crate) struct Migrate {
    #[command(subcommand)]
    command: Option<Command>,
    /// Like 'serve', refuse a database that has only another application's tables. Use this where
    /// the command runs unattended.
    #[arg(long)]
    only_own: bool,
}

#[derive(Subcommand)]
enum Command {
    /// List the migrations without changing anything. Exits with 1 if any is pending, or if the
    /// database is too new for this version.
    Status {
        /// Print a JSON array instead of text.
        #[arg(long)]
        json: bool,
    },
    /// Drop all tables, permanently deleting every order.
    DeleteAllData {
        /// Confirm the deletion.
        #[arg(long, required = true)]
        yes: bool,
    },
}

impl Migrate {
    /// Whether this is plain `migrate`, which applies the migrations.
    pub(super) fn applies(&self) -> bool {
        self.command.is_none()
    }
}

pub(crate) fn run(config: &Config, migrate: &Migrate) -> Result<ExitCode, CliError> {
    let url = &config.database;
    match migrate.command {
        None => {
            app::wait_for_database(config)?;
            if migrate.only_own {
                db::refuse_foreign(url)?;
            }
            let applied = app::migrate_unless_served(url)?;
            for version in &applied {
                progress(config, &format!("applied {version}"))?;
            }
            progress(
                config,
                &format!(
                    "{url} is up to date; migrations applied now: {}",
                    applied.len()
                ),
            )?;
        }
        Some(Command::Status { json }) => return status(url, json),
        Some(Command::DeleteAllData { .. }) => {
            let reverted = db::revert(url)?;
            progress(
                config,
                &format!("{url} is empty; migrations reverted: {}", reverted.len()),
            )?;
        }
    }
    Ok(ExitCode::SUCCESS)
}

/// Reports what was done. As an init container, `migrate` writes to the service's log collector.
fn progress(config: &Config, line: &str) -> io::Result<()> {
    match config.log_format {
        LogFormat::Text => writeln!(stdout(), "{line}")?,
        LogFormat::Json => log::info!("{line}"),
    }
    Ok(())
}

fn status(url: &DatabaseUrl, as_json: bool) -> Result<ExitCode, CliError> {
    let status = db::migration_status(url)?;

    if as_json {
        list::print_json(entries(&status))?;
    } else {
        print_lines(url, &status)?;
    }

    status.require_supported()?;
    Ok(if status.has_pending() {
        ExitCode::FAILURE
    } else {
        ExitCode::SUCCESS
    })
}

fn entries(status: &MigrationStatus) -> Vec<Value> {
    let known = status.known.iter().map(|migration| {
        let state = if migration.is_applied {
            "applied"
        } else {
            "pending"
        };
        json!({"name": migration.name, "state": state})
    });
    let unknown = status
        .unknown
        .iter()
        .map(|version| json!({"name": version, "state": "unknown"}));

    known.chain(unknown).collect()
}

fn print_lines(url: &DatabaseUrl, status: &MigrationStatus) -> io::Result<()> {
    for migration in &status.known {
        let state = if migration.is_applied {
            "applied"
        } else {
            "pending"
        };
        writeln!(stdout(), "{state} {}", migration.name)?;
    }
    for version in &status.unknown {
        writeln!(stdout(), "unknown {version}: this version cannot run on it")?;
    }

    let pending = status.pending().count();
    let applied = status.known.len() - pending;
    writeln!(stdout(), "{url}: {applied} applied, {pending} pending")
}
