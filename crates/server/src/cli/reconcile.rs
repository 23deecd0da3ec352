//! `order-service erp reconcile`: prints one tab-separated line for each difference from the ERP.

use std::io::{self, Write, stderr, stdout};
use std::process::ExitCode;

use books::reconcile::{Event, Finding, Reconciler, Summary};
use chrono::{DateTime, NaiveDate};
use clap::Args;
use order_service::config::Config;
use order_service::connections::connection::{self, Destination};
use order_service::connections::time_zone;
use order_service::db::{Pools, Timestamp};
use order_service::id::TenantId;
use webhook::sandbox;

use super::{CliError, hint, open_existing, printable, progress_bar, remote, typed};

/// Exit code when the two sides differ, as in diff(1).
const DIFFERENT: u8 = 1;
/// Exit code when the comparison is incomplete, as in diff(1).
const TROUBLE: u8 = 2;

#[derive(Args)]
pub(crate) struct Reconcile {
    /// The tenant.
    #[arg(long)]
    tenant: TenantId,
    /// Compare orders created since this date in the tenant's time zone, or since this time:
    /// 2026-11-01 or 2026-11-01T08:00:00Z.
    #[arg(long, value_parser = since)]
    since: Since,
    /// Resend any orders, payments and refunds that the ERP has lost. For a lost order, run the
    /// command again after the order has arrived to resend its payments and refunds.
    #[arg(long)]
    fix: bool,
}

#[derive(Clone, Copy)]
enum Since {
    Day(NaiveDate),
    Time(Timestamp),
}

/// Exits with 0 if both sides are equal, 1 if they differ, and 2 if the comparison is incomplete.
pub(crate) fn run(config: &Config, args: &Reconcile) -> Result<ExitCode, CliError> {
    match compare(config, args) {
        Ok(summary) if summary.not_compared > 0 => Ok(ExitCode::from(TROUBLE)),
        Ok(summary) => Ok(if summary.is_equal() {
            ExitCode::SUCCESS
        } else {
            ExitCode::from(DIFFERENT)
        }),
        Err(error) if super::arguments::is_broken_pipe(error.as_ref()) => Err(error),
        Err(error) => {
            hint(format!("order-service: {error}"));
            Ok(ExitCode::from(TROUBLE))
        }
    }
}

fn compare(config: &Config, args: &Reconcile) -> Result<Summary, CliError> {
    let mut db = open_existing(config)?;
    if db.is_backup()? {
        return Err(
            "a backup may be behind the ERP's books; 'restore' it first, or run 'restored'".into(),
        );
    }

    let found = connection::find(&mut db, &args.tenant, Destination::Erp)?;
    let since = match args.since {
        Since::Day(day) => time_zone::start_of(time_zone::of_tenant(&mut db, &args.tenant)?, day),
        Since::Time(time) => time,
    };
    drop(db);
    let found = found.ok_or_else(|| {
        format!(
            "tenant '{}' has no ERP; 'erp set' creates the connection",
            args.tenant
        )
    })?;
    if found.kind == sandbox::KIND {
        return Err(
            "the sandbox keeps its orders in the memory of the server; there is nothing to compare"
                .into(),
        );
    }
    let gateway = remote::gateway(config, &found)?;
    let pools = Pools::single(&config.database, config.pool_timeout)?;
    let reconciler = Reconciler::new(config, &pools, found, gateway);

    let progress = progress_bar();
    let mut written = Ok(());
    let run = reconciler.run(since, args.fix, |event| match event {
        Event::Orders(count) => progress.set_length(count.unsigned_abs()),
        Event::Compared(count) => progress.inc(count),
        Event::Found(finding) => {
            let line = progress.suspend(|| write_finding(&finding));
            written = std::mem::replace(&mut written, Ok(())).and(line);
        }
    });
    let compared = actix_web::rt::System::new().block_on(Box::pin(run));
    progress.finish_and_clear();
    written?;
    let summary = compared?;
    write_summary(&summary)?;
    Ok(summary)
}

fn write_finding(finding: &Finding) -> io::Result<()> {
    let column = |value: Option<&str>| value.map_or_else(|| "-".to_owned(), printable);
    writeln!(
        stdout(),
        "{}\t{}\t{}\t{}\t{}",
        finding.kind.as_str(),
        printable(&finding.reference),
        column(finding.order_id.as_deref()),
        column(finding.erp_reference.as_deref()),
        printable(&finding.detail),
    )
}

fn write_summary(summary: &Summary) -> io::Result<()> {
    let Summary {
        compared,
        not_compared,
        pending,
        missing,
        extra,
        different,
        queued,
    } = summary;
    let extra = extra.map_or_else(|| "unknown".to_owned(), |extra| extra.to_string());
    writeln!(
        stdout(),
        "summary\tcompared={compared}\tnot_compared={not_compared}\ton_their_way={pending}\tmissing={missing}\textra={extra}\tdifferent={different}\tqueued={queued}"
    )?;
    if summary.missing > 0 && summary.queued > 0 {
        let note = "once these orders have arrived, run this again with --fix to resend their \
                    payments and refunds";
        writeln!(stderr(), "order-service: {note}")?;
    }
    if summary.extra.is_none() {
        let note = "this ERP cannot list its orders, so sales orders that exist only in the ERP \
                    are not detected";
        writeln!(stderr(), "order-service: {note}")?;
    }
    Ok(())
}

fn since(text: &str) -> Result<Since, String> {
    if let Ok(day) = typed::day(text) {
        return Ok(Since::Day(day));
    }
    let timestamp =
        DateTime::parse_from_rfc3339(text.trim()).map(|timestamp| timestamp.naive_utc());
    timestamp.map(Since::Time).map_err(|_| {
        "expected a date such as 2026-11-01, or a time such as 2026-11-01T08:00:00Z".to_owned()
    })
}
