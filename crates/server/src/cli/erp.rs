//! `order-service erp`: a tenant's ERP connection.

use std::process::ExitCode;

use books::checks::Checker;
use clap::{Args, Subcommand};
use connector::erp::bookkeeping::{self, Bookkeeping};
use order_service::config::Config;
use order_service::connections::connection::{Connection, Destination, find};
use order_service::db::{Db, rfc3339};
use order_service::id::TenantId;
use order_service::issues::health::ConnectionId;

use super::connection::TenantName;
use super::list::ListOptions;
use super::reconcile::{self, Reconcile};
use super::{CliError, connection, hint, losses, open_existing, print_changes, report};

mod change;
mod create_products;
mod given;
mod names;
mod options;
mod test;
mod waiting_invoices;

use change::Changes;
use create_products::CreateProducts;
use given::GivenOption;
use names::Names;
use options::ErpOptions;
pub(super) use options::explain_options;

const TIME_ZONE: &str = "time-zone";

const ERP: ConnectionId = ConnectionId::Outgoing(Destination::Erp);

#[derive(Subcommand)]
pub(crate) enum Command {
    /// Create a tenant's ERP connection, or replace all its options. Pending messages are then
    /// delivered to this ERP.
    Set(Set),
    /// Print the connection's options, one per line. Secrets and the URL's query string are hidden.
    Show(TenantName),
    /// Change or remove individual options, keeping the rest.
    ///
    /// A repeatable option keeps its other values. For example, --tax 19=15 replaces only the
    /// mapping for 19%. If you change --url, repeat --allow-private if you still need it.
    Change(Change),
    /// Create the products that Odoo lacks: those of the tenant's shops, and those for shipping,
    /// fees, discounts and rounding.
    ///
    /// It lists them first, never changes an existing product, and is safe to repeat. It then offers
    /// to resend the orders that were rejected for lack of these products.
    CreateProducts(CreateProducts),
    /// Check that the ERP is reachable and accepts the credentials.
    Check(TenantName),
    /// List the ERP connections with their state and backlog.
    List(ListOptions),
    /// Stop all requests to the ERP until you run 'resume'. Orders are still accepted and queued.
    Pause(TenantName),
    /// Resume a paused connection and process its backlog.
    Resume(TenantName),
    /// Test a webhook receiver against the delivery rules. This creates orders in the ERP.
    Test(test::Test),
    /// Compare the service's orders with the ERP's, and list any that are missing, extra or
    /// different.
    Reconcile(Reconcile),
}

#[derive(Args)]
pub(crate) struct Set {
    /// The tenant. To create one, use 'key add'.
    #[arg(long)]
    tenant: TenantId,
    /// Drop the stored options that this command omits, and the waiting messages that --kind none
    /// or sandbox would keep from the ERP.
    #[arg(long)]
    discard: bool,
    #[command(flatten)]
    erp: ErpOptions,
}

#[derive(Args)]
pub(crate) struct Change {
    /// The tenant.
    #[arg(long)]
    tenant: TenantId,
    #[command(flatten)]
    changes: Changes,
}

pub(crate) fn run(config: &Config, command: Command) -> Result<ExitCode, CliError> {
    if let Command::Reconcile(args) = &command {
        return reconcile::run(config, args);
    }
    if let Command::Test(args) = &command {
        return Ok(test::run(config, args));
    }
    let mut db = open_existing(config)?;
    match command {
        Command::Set(args) => set(config, &mut db, &args)?,
        Command::Show(TenantName { tenant }) => show(config, &mut db, &tenant)?,
        Command::Change(args) => change(config, &mut db, &args.tenant, &args.changes)?,
        Command::CreateProducts(args) => create_products::run(config, &mut db, &args)?,
        Command::Check(TenantName { tenant }) => {
            connection::check(config, &mut db, &tenant, Destination::Erp)?;
            waiting_invoices::print(&mut db, &tenant)?;
        }
        Command::List(options) => connection::list(&mut db, &options, Destination::Erp)?,
        Command::Pause(TenantName { tenant }) => connection::pause(&mut db, &tenant, &ERP)?,
        Command::Resume(TenantName { tenant }) => connection::resume(&mut db, &tenant, &ERP)?,
        Command::Reconcile(_) | Command::Test(_) => unreachable!("handled above"),
    }
    Ok(ExitCode::SUCCESS)
}

fn set(config: &Config, db: &mut Db, args: &Set) -> Result<(), CliError> {
    let mut typed = args.erp.typed().unwrap_or_else(|error| error.exit());

    // The time zone is the tenant's, so it outlasts the connection's other options and its kind.
    if !typed.iter().any(|option| option.name == TIME_ZONE)
        && let Some(zone) = connection::time_zone::inherited(config, db, &args.tenant)?
    {
        typed.push(GivenOption {
            name: TIME_ZONE.to_owned(),
            value: Some(zone.name().to_owned()),
        });
    }

    let typed = Names::read(config, &args.tenant, &typed).to_ids(&typed)?;
    let wanted = given::connection(&args.tenant, &typed)?;
    let after = given::of_connection(&wanted)?;

    // The kind may be one that only a newer version knows.
    let current = find(db, &args.tenant, Destination::Erp)?;
    let before = current
        .as_ref()
        .and_then(|current| given::of_connection(current).ok());
    let before = before.unwrap_or_default();

    let of_same_kind = current.filter(|current| current.kind == wanted.kind);
    let may_lose_options = args.discard || of_same_kind.is_none();

    if !args.discard {
        losses::refuse_dropped_messages(db, &wanted)?;
    }
    if !args.discard
        && let Some(current) = of_same_kind
    {
        let dropped = change::dropped(&before, &typed, &after);
        let mut dropped: Vec<String> = shown(config, &args.tenant, &before, dropped).collect();
        if given::check_complete(&current, &before).is_err() {
            dropped.push("options that this version doesn't know".to_owned());
        }
        losses::refuse_dropped_options(&dropped, "use 'erp change'")?;
    }

    let secret_name = wanted.secret_name.clone();
    save(config, db, wanted)?;

    if may_lose_options {
        let removed = before.iter().filter(|option| !after.contains(option));
        for option in shown(config, &args.tenant, &before, removed.collect()) {
            hint(format!("removed: {option}"));
        }
    }
    if let Some(name) = secret_name {
        connection::advise_restart(&name);
    }
    Ok(())
}

/// Some of a connection's stored options, as `erp show` prints them.
fn shown(
    config: &Config,
    tenant: &TenantId,
    all: &[GivenOption],
    some: Vec<&GivenOption>,
) -> impl Iterator<Item = String> + use<> {
    let mut some: Vec<GivenOption> = some.into_iter().cloned().collect();
    if some.iter().any(names::refers_to_record) {
        some = Names::read(config, tenant, all).to_labels(&some);
    }
    some.into_iter().map(|option| option.to_string())
}

fn save(config: &Config, db: &mut Db, mut wanted: Connection) -> Result<(), CliError> {
    let previous =
        find(db, &wanted.tenant_id, Destination::Erp)?.map_or_default(|previous| previous.options);
    wanted.options = bookkeeping::with_start(wanted.options, &previous, db.now()?);

    connection::save(config, db, &wanted)?;
    print_bookkeeping(
        &Bookkeeping::read(&previous),
        &Bookkeeping::read(&wanted.options),
    );
    Checker::renew_key(db, &wanted)?;
    Ok(())
}

fn show(config: &Config, db: &mut Db, tenant: &TenantId) -> Result<(), CliError> {
    let current = connection::existing(db, tenant, Destination::Erp)?;

    let options = given::of_connection(&current)?;
    for option in Names::read(config, tenant, &options).to_labels(&options) {
        report(option);
    }
    given::check_complete(&current, &options)
}

fn change(
    config: &Config,
    db: &mut Db,
    tenant: &TenantId,
    changes: &Changes,
) -> Result<(), CliError> {
    let current = connection::existing(db, tenant, Destination::Erp)?;
    let before = given::of_connection(&current)?;
    given::check_complete(&current, &before)?;

    let names = Names::read(config, tenant, &changes.add_to(before.clone(), &before));
    let wanted = given::connection(tenant, &changes.with_ids(&before, &names)?.apply(&before)?)?;
    let after = given::of_connection(&wanted)?;
    save(config, db, wanted)?;

    print_changes(&names.to_labels(&before), &names.to_labels(&after));

    // A running service uses the new options at once. It reads only its variables at the start.
    let added = after.iter().filter(|option| !before.contains(option));
    for name in added.filter_map(GivenOption::secret_name) {
        connection::advise_restart(name);
    }
    Ok(())
}

/// Says from when each part of the bookkeeping applies, or that it has ended.
fn print_bookkeeping(old: &Bookkeeping, new: &Bookkeeping) {
    for (option, old, new) in [
        ("--invoice", old.invoice_since, new.invoice_since),
        ("--pay-out-refunds", old.pay_out_since, new.pay_out_since),
    ] {
        match (old, new) {
            (_, Some(since)) => report(format!("{option} applies from {} onwards", rfc3339(since))),
            (Some(_), None) => report(format!(
                "{option} is now off; turning it on again will set a new start time"
            )),
            (None, None) => {}
        }
    }

    match (old.send_invoices, new.send_invoices) {
        (false, true) => {
            report("--send-invoices applies to documents that the service posts from now on");
        }
        (true, false) => report("--send-invoices is now off"),
        _ => {}
    }
}
