//! `order-service migrate`: applies, lists or reverts the database migrations.

use std::io::{self, Write, stdout};
use std::process::ExitCode;

use clap::{Args, Subcommand};
use order_service::config::{Config, DatabaseUrl, LogFormat};
use order_service::db::{self, VersionMismatch};

use super::CliError;
use crate::app;

#[derive(Args)]
pub(crate) struct Migrate {
    #[command(subcommand)]
    command: Option<Command>,
}

#[derive(Subcommand)]
enum Command {
    /// List the migrations without changing anything. Exits with 1 if any is pending, or if the
    /// database is too old or too new for this version.
    Status,
    /// Drop all tables, with every order in them.
    DeleteAllData {
        /// Confirm the deletion.
        #[arg(long, required = true)]
        yes: bool,
    },
}

pub(crate) fn run(config: &Config, migrate: &Migrate) -> Result<ExitCode, CliError> {
    let url = &config.database;
    match migrate.command {
        None => {
            app::wait_for_database(config)?;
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
        Some(Command::Status) => return status(url),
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

fn status(url: &DatabaseUrl) -> Result<ExitCode, CliError> {
    let status = db::migration_status(url)?;

    // A list would call migrations pending that this version must not apply.
    if status.is_too_old {
        return Err(VersionMismatch::TooOld.into());
    }

    for migration in &status.known {
        let state = if migration.is_applied {
            "applied"
        } else {
            "pending"
        };
        writeln!(stdout(), "{state} {}", migration.name)?;
    }
    for migration in &status.unknown {
        let meaning = if migration.is_compatible {
            "this version can run on it"
        } else {
            "this version cannot run on it"
        };
        writeln!(stdout(), "unknown {}: {meaning}", migration.version)?;
    }

    let pending = status.pending().count();
    let applied = status.known.len() - pending;
    writeln!(stdout(), "{url}: {applied} applied, {pending} pending")?;

    status.require_supported()?;
    Ok(if pending == 0 {
        ExitCode::SUCCESS
    } else {
        ExitCode::FAILURE
    })
}
