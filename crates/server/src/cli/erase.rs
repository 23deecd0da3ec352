//! `order-service erase`: removes the personal data of a customer, an order, or all old orders.

use std::io::{self, IsTerminal, Write, stderr, stdin, stdout};
use std::thread;
use std::time::Duration;

use chrono::NaiveDate;
use clap::Args;
use connector::erp::text::customer_name;
use inbox::erasure::{NotImported, name_of};
use model::order::Order;
use order_service::config::Config;
use order_service::connections::time_zone;
use order_service::db::{self, Db, DbError, TruncateError};
use order_service::id::TenantId;
use order_service::orders::erase::by_age::{OldOrders, SkipReason, has_goods_to_ship};
use order_service::orders::erase::{Customer, EraseTarget};
use order_service::orders::rows::order::{self, Fulfilment, OrderRow};

use super::{
    CliError, hint, open_existing, printable, progress_bar, report, require_tenant, typed,
};
use crate::erasure::{Erasure, ErasureByAge};

#[derive(Args)]
pub(crate) struct Erase {
    /// The tenant that owns the orders.
    #[arg(long)]
    tenant: TenantId,
    #[command(flatten)]
    selection: Selection,
    /// Limit the erasure to this channel. Required if the customerId exists in several channels,
    /// because each shop numbers its own customers.
    #[arg(long, conflicts_with = "order")]
    channel: Option<String>,
    /// The reason, for the audit log. Don't include the person's name.
    #[arg(long, required_unless_present = "dry_run")]
    reason: Option<String>,
    /// List the orders that would be erased, without erasing them.
    #[arg(long)]
    dry_run: bool,
    /// Don't ask for confirmation. Without a terminal, this is required with --before, and with
    /// --customer if goods are still to ship.
    #[arg(long)]
    yes: bool,
    /// With --before, also erase orders that have goods to ship or money owed. Use this if your ERP
    /// doesn't report shipments or your shop doesn't report payments.
    #[arg(long, conflicts_with_all = ["order", "customer"])]
    include_unfinished: bool,
}

#[derive(Args)]
#[group(required = true, multiple = false)]
struct Selection {
    /// Erase one order, whether or not it was imported. Give its ID or its reference, such as
    /// web/1042.
    #[arg(long, value_parser = typed::trimmed)]
    order: Option<String>,
    /// Erase all of a customer's orders. Give the shop's customerId or an email address.
    #[arg(long, value_parser = typed::trimmed)]
    customer: Option<String>,
    /// Erase finished orders that last changed before this date in the tenant's time zone, such as
    /// 2026-01-01. The date must be at least 30 days ago. You can safely interrupt and rerun the
    /// command.
    #[arg(long, value_name = "DATE", value_parser = typed::day)]
    before: Option<NaiveDate>,
}

pub(crate) fn run(config: &Config, args: &Erase) -> Result<(), CliError> {
    let mut db = open_existing(config)?;
    require_tenant(&mut db, &args.tenant)?;

    match args.selection.before {
        Some(before) => erase_old_orders(&mut db, args, before)?,
        None => erase_order_or_customer(&mut db, args)?,
    }

    if !args.dry_run && matches!(db, Db::Sqlite(_)) {
        truncate_wal(config)?;

        for file in db::backup::set_aside(&config.database)? {
            report(format!(
                "warning: {} is from before a restore, and may still hold the data; delete it \
                 when you no longer need it",
                file.display()
            ));
        }
    }
    Ok(())
}

/// SQLite's write-ahead log still has the earlier versions of the erased rows.
fn truncate_wal(config: &Config) -> Result<(), TruncateError> {
    const ATTEMPTS: usize = 5;

    for attempt in 1..=ATTEMPTS {
        match db::truncate_wal(&config.database) {
            Ok(()) => break,
            Err(error @ TruncateError::NotSynced(_)) => return Err(error),
            Err(error) if attempt == ATTEMPTS => hint(format!(
                "warning: the erased data is still in SQLite's write-ahead log, because {error}. \
                 End that program, and then restart the service."
            )),
            // Each attempt has held up new orders.
            #[expect(
                clippy::disallowed_methods,
                reason = "the pause is for other processes"
            )]
            Err(_) => thread::sleep(Duration::from_millis(500)),
        }
    }
    Ok(())
}

/// Erases the orders and prints their number. On a terminal, it first lists them and asks.
fn erase_order_or_customer(db: &mut Db, args: &Erase) -> Result<(), CliError> {
    let target = match (&args.selection.order, &args.selection.customer) {
        (Some(name), _) => EraseTarget::Order(name),
        (None, customer) => EraseTarget::Customer(Customer {
            id: customer.as_deref().unwrap_or_default(),
            channel: args.channel.as_deref(),
        }),
    };

    let erasure = Erasure::find(db, &args.tenant, target)?;
    let count = erasure.order_count();

    if args.dry_run {
        list(db, &erasure, &mut stdout())?;
        report_dry_run(count);
        return Ok(());
    }

    if !args.yes && stdin().is_terminal() {
        list(db, &erasure, &mut stderr())?;
        confirm(count)?;
    } else if !args.yes && args.selection.customer.is_some() {
        refuse_unshipped(db, &args.tenant, &erasure)?;
    }
    erasure.execute(db, args.reason.as_deref().unwrap_or_default())?;

    report_erased(count);
    Ok(())
}

/// Fails if some of the orders have goods to ship, and lists those.
fn refuse_unshipped(db: &mut Db, tenant: &TenantId, erasure: &Erasure) -> Result<(), CliError> {
    let mut rows = Vec::new();
    erasure.for_each_order(db, |db, order| {
        if order.erased_at.is_none() && has_goods_to_ship(db, tenant, &order)? {
            rows.push(describe_imported(&order)?);
        }
        Ok::<_, DbError>(())
    })?;
    if rows.is_empty() {
        return Ok(());
    }

    write_table(&rows, &mut stderr())?;
    Err(
        "nothing was erased, because the orders above still have goods to ship and there is no \
         terminal to ask for confirmation; add --yes to erase their addresses anyway"
            .into(),
    )
}

/// Erases the old orders, after it has counted them and got a confirmation.
fn erase_old_orders(db: &mut Db, args: &Erase, before: NaiveDate) -> Result<(), CliError> {
    let must_ask = !args.yes && !args.dry_run;
    if must_ask && !stdin().is_terminal() {
        return Err(
            "nothing was erased, because there is no terminal to ask for confirmation; \
                    check the list with --dry-run, then add --yes"
                .into(),
        );
    }

    let selection = OldOrders {
        tenant_id: &args.tenant,
        before,
        zone: time_zone::of_tenant(db, &args.tenant)?,
        channel: args.channel.as_deref(),
        include_unfinished: args.include_unfinished,
    };
    let mut rows = Vec::new();
    let erasure = with_progress("checking", |on_progress| {
        ErasureByAge::find(db, selection, on_progress, |order| {
            if args.dry_run {
                rows.push(describe_imported(order)?);
            }
            Ok(())
        })
    })?;
    let count = erasure.order_count();

    write_table(&rows, &mut stdout())?;
    report_skipped(&erasure);
    if args.dry_run {
        report_dry_run(count);
        return Ok(());
    }

    if must_ask && count > 0 {
        confirm(count)?;
    }
    let reason = args.reason.as_deref().unwrap_or_default();
    let erased = with_progress("erasing", |on_progress| {
        erasure.execute(db, reason, on_progress)
    })
    .map_err(|error| format!("{error}; run the command again to erase the remaining orders"))?;

    if erased < count {
        report(format!(
            "skipped {} that changed meanwhile",
            count_orders(count - erased)
        ));
    }
    report_erased(erased);
    Ok(())
}

/// Shows a progress bar while `work` runs. `work` reports the orders done and their total.
fn with_progress<T>(step: &'static str, work: impl FnOnce(&dyn Fn(usize, usize)) -> T) -> T {
    let bar = progress_bar().with_prefix(format!("{step} "));
    let result = work(&|done, total| {
        bar.set_length(total as u64);
        bar.set_position(done as u64);
    });

    bar.finish_and_clear();
    result
}

fn report_skipped(erasure: &ErasureByAge<'_>) {
    for (reason, count) in &erasure.skipped {
        let why = match reason {
            SkipReason::OpenIssue => "an open issue",
            SkipReason::WaitingMessage => "a waiting message",
            SkipReason::GoodsToShip => "goods to ship (see --include-unfinished)",
            SkipReason::MoneyOwed => "money owed (see --include-unfinished)",
        };
        report(format!("skipped {} with {why}", count_orders(*count)));
    }
}

fn report_dry_run(count: usize) {
    report(format!(
        "{} would be erased; nothing was changed",
        count_orders(count)
    ));
}

fn report_erased(count: usize) {
    report(format!(
        "{} erased; backups, logs, the shop and the ERP may still hold the data",
        count_orders(count)
    ));
}

/// Writes one line for each order.
fn list(db: &mut Db, erasure: &Erasure, out: &mut impl Write) -> Result<(), CliError> {
    let (mut rows, mut has_unshipped) = (Vec::new(), false);
    erasure.for_each_order(db, |_, order| {
        has_unshipped |= waits_for_shipment(&order);
        rows.push(describe_imported(&order)?);
        Ok::<_, DbError>(())
    })?;
    let not_imported = &erasure.shop_data.not_imported;
    rows.extend(not_imported.iter().map(describe_not_imported));
    write_table(&rows, out)?;

    if has_unshipped {
        hint(
            "If an order hasn't shipped yet, its address is erased here and it won't get a \
             tracking number.",
        );
    }
    Ok(())
}

/// Asks whether to erase this many orders, and fails unless the answer is yes.
fn confirm(count: usize) -> Result<(), CliError> {
    let orders = count_orders(count);
    if super::ask(&format!(
        "Erase the personal data of {orders}? This cannot be undone."
    ))? {
        return Ok(());
    }
    Err("nothing was erased".into())
}

/// Such as `3 orders`.
fn count_orders(count: usize) -> String {
    match count {
        1 => "1 order".to_owned(),
        count => format!("{count} orders"),
    }
}

/// An order's reference, date, customer and progress.
type Row = [String; 4];

fn describe_imported(order: &OrderRow) -> Result<Row, DbError> {
    let content: Order = order::read(&order.document)?;

    let customer = if order.erased_at.is_some() {
        "(erased)".to_owned()
    } else {
        customer_name(&content)
    };
    let progress = if waits_for_shipment(order) {
        "NOT SHIPPED"
    } else if order.fulfilment == Fulfilment::Shipped {
        "shipped"
    } else {
        order.status.as_str()
    };

    Ok([
        order.reference.clone(),
        order.created_at.date().to_string(),
        customer,
        progress.to_owned(),
    ])
}

fn describe_not_imported(order: &NotImported) -> Row {
    let date = order.created_at.map(|at| at.date().to_string());
    let progress = match order.status.as_str() {
        "" => "not imported".to_owned(),
        status => format!("not imported, '{status}' in the shop"),
    };

    [
        name_of(&order.key),
        date.unwrap_or_default(),
        order.customer.clone().unwrap_or_default(),
        progress,
    ]
}

/// Whether some of an order's goods are still to leave.
fn waits_for_shipment(order: &OrderRow) -> bool {
    order.state().is_active() && order.fulfilment != Fulfilment::Shipped
}

fn write_table(rows: &[Row], out: &mut impl Write) -> io::Result<()> {
    let width_of = |column: usize| {
        let lengths = rows.iter().map(|row| row[column].chars().count());
        lengths.max().unwrap_or_default()
    };
    let (reference_width, customer_width) = (width_of(0), width_of(2));

    for [reference, date, customer, progress] in rows {
        let line = format!(
            "{reference:reference_width$}  {date:10}  {customer:customer_width$}  {progress}"
        );
        writeln!(out, "{}", printable(&line))?;
    }
    Ok(())
}
