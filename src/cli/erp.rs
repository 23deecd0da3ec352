//! `order-service erp`: a tenant's ERP connection.

use std::process::ExitCode;

use clap::{Args, Subcommand};
use order_service::config::Config;
use order_service::connectors::bookkeeping::{self, Bookkeeping};
use order_service::db::rfc3339;
use order_service::id::TenantId;
use order_service::store::connection::{Destination, find};
use order_service::workers::erp_sync::ErpPoller;

use super::reconcile::{self, Reconcile};
use super::{CliError, connection, open_existing, report};

mod options;

use options::ErpOptions;

#[derive(Subcommand)]
pub(crate) enum Command {
    /// Create or update a tenant's ERP connection. Pending messages are then delivered to it.
    Set(Set),
    /// Check that the ERP is reachable and accepts the credentials.
    Check {
        /// The tenant.
        #[arg(long)]
        tenant: TenantId,
    },
    /// Compare the orders here with the ERP's, and list what is missing, extra or different.
    Reconcile(Reconcile),
}

#[derive(Args)]
pub(crate) struct Set {
    /// The tenant. 'key add' creates one.
    #[arg(long)]
    tenant: TenantId,
    #[command(flatten)]
    erp: ErpOptions,
}

pub(crate) fn run(config: &Config, command: Command) -> Result<ExitCode, CliError> {
    if let Command::Reconcile(args) = &command {
        return reconcile::run(config, args);
    }
    let mut db = open_existing(config)?;
    match command {
        Command::Set(Set { tenant, erp }) => {
            let mut wanted = erp.connection(&tenant)?;
            let previous = find(&mut db, &tenant, Destination::Erp)?
                .map(|previous| previous.options)
                .unwrap_or_default();
            wanted.options = bookkeeping::with_start(wanted.options, &previous, db.now()?);
            connection::set(config, &mut db, &wanted)?;
            print_bookkeeping(
                Bookkeeping::read(&previous),
                Bookkeeping::read(&wanted.options),
            );
            ErpPoller::renew_key(&mut db, &tenant)?;
        }
        Command::Check { tenant } => connection::check(config, &mut db, &tenant, Destination::Erp)?,
        Command::Reconcile(_) => unreachable!("handled above"),
    }
    Ok(ExitCode::SUCCESS)
}

/// Each `erp set` replaces all options, so a forgotten one must not end in silence.
fn print_bookkeeping(old: Bookkeeping, new: Bookkeeping) {
    for (option, old, new) in [
        ("--invoice", old.invoice_since, new.invoice_since),
        ("--pay-out-refunds", old.pay_out_since, new.pay_out_since),
    ] {
        match (old, new) {
            (_, Some(since)) => report(format!(
                "{option} covers what happens from {} on",
                rfc3339(since)
            )),
            (Some(_), None) => report(format!(
                "{option} is now off; if it is set again, it starts anew"
            )),
            (None, None) => {}
        }
    }
}
