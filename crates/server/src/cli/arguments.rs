//! The subcommands of `order-service`, and the start of the two that keep running.

use std::collections::BTreeMap;
use std::io::{self, Write, stdout};
use std::path::PathBuf;
use std::process::ExitCode;
use std::sync::Arc;
use std::time::Duration;

use clap::{CommandFactory, FromArgMatches, Parser, Subcommand};
use order_service::api;
use order_service::config::{self, Config};
use order_service::db::{self, Db, Pool};
use order_service::id::TenantId;
use order_service::telemetry::{COMMIT, VERSION, logging, trace};

use super::docs::{self, Page};
use super::generate;
use super::list::ListOptions;
use super::{
    CliError, backup, erase, erp, help, key, mail, migrate, notify, person, prices, printable,
    shop, status, stock,
};
use crate::app::{self, App, StandaloneRelay};
use crate::cleaner::{self, Cleaner, Due, SweepStep};
use crate::demo;

#[cfg(test)]
mod tests;

#[derive(Parser)]
#[command(
    name = "order-service",
    version,
    max_term_width = help::MAX_WIDTH,
    about = "An order service with idempotent commands. Settings are read from the environment \
             and .env.",
    after_help = "Add --help to any command for details. List commands accept --tenant and --json."
)]
struct Cli {
    #[command(subcommand)]
    command: Command,
}

// `help::TASKS` gives each command its place in `--help`.
#[derive(Subcommand)]
enum Command {
    /// Show each tenant's connections, backlog and open issues, and explain any delays.
    Status(ListOptions),
    /// Create or migrate the database, then serve the API until SIGTERM or SIGINT.
    Serve,
    /// Apply pending database migrations, or list them.
    Migrate(migrate::Migrate),
    /// Back up the SQLite database. Unlike copying the file, this is safe while the service runs.
    Backup {
        /// The backup file to create. It must not already exist.
        file: PathBuf,
    },
    /// Replace the SQLite database with a backup. Stop the service and its relays first.
    Restore {
        /// The backup file.
        file: PathBuf,
        /// Also read the backup's journal (FILE-wal). Both files must have been captured at the
        /// same time.
        #[arg(long)]
        with_journal: bool,
    },
    /// Prepare a restored PostgreSQL database before you start the service.
    ///
    /// Pending messages may have been delivered since the backup was taken, so the service treats
    /// their outcome as unknown. The command prints the next steps. The service notices a dump by
    /// itself, but not a snapshot or a point-in-time recovery.
    Restored {
        /// The service was stopped before the dump and hasn't run since, so the database has only
        /// moved. Its pending messages are sent as usual.
        #[arg(long)]
        nothing_lost: bool,
    },
    /// Print a page of the manual or a file such as nginx.conf, or list them.
    Docs {
        /// A page such as 'runbook', a section such as 'runbook#alerts', or a file.
        page: Option<String>,
    },
    /// Print the completion script for a shell.
    Completions {
        /// The shell.
        shell: clap_complete::Shell,
    },
    /// Print the man page.
    Man {
        /// Write a page for every command into this directory instead.
        directory: Option<PathBuf>,
    },
    /// Print the OpenAPI spec.
    Openapi,
    /// Print every setting with its default, in .env format.
    Settings,
    /// Run background delivery without the API, until SIGTERM or SIGINT. You can run several
    /// relays.
    Relay,
    /// Connect, check, pause and reconcile a tenant's ERP.
    #[command(subcommand)]
    Erp(erp::Command),
    /// Connect, check and pause a tenant's mail server.
    #[command(subcommand)]
    Mail(mail::Command),
    /// Connect, check and pause a tenant's shops.
    #[command(subcommand)]
    Shop(shop::Command),
    /// Sync stock levels from the ERP to shops.
    #[command(subcommand)]
    Stock(stock::Command),
    /// Sync regular prices from the ERP to shops.
    #[command(subcommand)]
    Prices(prices::Command),
    /// Notify operators when orders need attention or a connection is down.
    #[command(subcommand)]
    Notify(notify::Command),
    /// Delete expired responses and idempotency keys.
    #[command(subcommand)]
    Retention(Retention),
    /// Permanently remove personal data from finished orders.
    Erase(erase::Erase),
    /// Add, list and revoke API keys. A tenant's first key creates the tenant.
    #[command(subcommand)]
    Key(key::Command),
    /// Add, list and remove the people who sign in to the desk with single sign-on.
    #[command(subcommand)]
    Person(person::Command),
}

#[derive(Subcommand)]
enum Retention {
    /// Run the periodic cleanup once. This is safe while the service runs.
    Run {
        /// Count what would be deleted, without deleting it.
        #[arg(long)]
        dry_run: bool,
        /// Run even if the cleanup is days overdue, which can indicate that the clock has jumped.
        #[arg(long)]
        force: bool,
    },
}

/// Runs the subcommand that the arguments of the process name.
pub(crate) fn main(manual: &[Page]) -> ExitCode {
    let command = parse().command;

    // A program reads the log of these. A person reads what any other command prints.
    let is_unattended = matches!(
        command,
        Command::Serve | Command::Relay | Command::Migrate(_) | Command::Retention(_)
    );

    match run(command, manual) {
        Ok(code) => code,
        // For example `order-service key list | head -1`.
        Err(error) if is_broken_pipe(error.as_ref()) => ExitCode::SUCCESS,
        Err(error) => {
            let format = if is_unattended {
                config::log_format()
            } else {
                config::LogFormat::Text
            };
            logging::write_fatal(format, &printable(&error.to_string()));
            ExitCode::FAILURE
        }
    }
}

/// Parses the arguments of the process. After a mistake or `--help`, the process ends here.
fn parse() -> Cli {
    let arguments: Vec<String> = std::env::args_os()
        .map(|argument| argument.to_string_lossy().into_owned())
        .collect();

    let matches = help::arrange(Cli::command(), &arguments).get_matches();
    Cli::from_arg_matches(&matches).unwrap_or_else(|error| error.exit())
}

pub(super) fn is_broken_pipe(error: &(dyn std::error::Error + 'static)) -> bool {
    error
        .downcast_ref::<io::Error>()
        .is_some_and(|error| error.kind() == io::ErrorKind::BrokenPipe)
}

fn run(command: Command, manual: &[Page]) -> Result<ExitCode, CliError> {
    // Reference material needs no settings, so it's available even if they're wrong.
    match command {
        Command::Docs { page } => docs::run(manual, page.as_deref())?,
        Command::Completions { shell } => generate::completions(Cli::command(), shell)?,
        Command::Man { directory } => generate::man(Cli::command(), directory.as_deref())?,
        Command::Openapi => write!(stdout(), "{}", api::openapi::default_text())?,
        Command::Settings => write!(stdout(), "{}", config::env_example())?,
        _ => return run_with_settings(command),
    }
    Ok(ExitCode::SUCCESS)
}

fn run_with_settings(command: Command) -> Result<ExitCode, CliError> {
    let goes_online = matches!(
        command,
        Command::Serve
            | Command::Relay
            | Command::Erp(_)
            | Command::Mail(_)
            | Command::Shop(_)
            | Command::Stock(_)
            | Command::Prices(_)
            | Command::Notify(_)
    );
    let config = if goes_online {
        Config::from_env()?
    } else {
        Config::from_env_without_proxy()?
    };
    logging::init(&config);
    for warning in &config.warnings {
        log::warn!("{warning}");
    }

    let may_create_database = match &command {
        Command::Serve | Command::Relay | Command::Restore { .. } => true,
        Command::Migrate(migrate) => migrate.applies(),
        _ => false,
    };
    if !may_create_database {
        config.require_database()?;
    }
    if goes_online {
        connector::http::require_root_certificates()?;
    }

    match command {
        Command::Status(options) => status::run(&config, &options)?,
        Command::Serve => serve(config)?,
        Command::Migrate(migrate) => return migrate::run(&config, &migrate),
        Command::Backup { file } => backup::backup(&config.database, &file)?,
        Command::Restore { file, with_journal } => {
            backup::restore(&config.database, &file, with_journal)?;
        }
        Command::Restored { nothing_lost } => backup::restored(&config.database, nothing_lost)?,
        Command::Relay => relay(config)?,
        Command::Erp(command) => return erp::run(&config, command),
        Command::Mail(command) => mail::run(&config, command)?,
        Command::Shop(command) => shop::run(&config, command)?,
        Command::Stock(command) => stock::run(&config, command)?,
        Command::Prices(command) => prices::run(&config, command)?,
        Command::Notify(command) => notify::run(&config, command)?,
        Command::Retention(Retention::Run { dry_run, force }) => clean(&config, dry_run, force)?,
        Command::Erase(args) => erase::run(&config, &args)?,
        Command::Key(command) => key::run(&config, command)?,
        Command::Person(command) => person::run(&config, command)?,
        Command::Docs { .. }
        | Command::Completions { .. }
        | Command::Man { .. }
        | Command::Openapi
        | Command::Settings => {
            unreachable!("handled before the settings are read")
        }
    }
    Ok(ExitCode::SUCCESS)
}

/// `order-service serve`: the API, the desk and the background work, until a signal stops them.
fn serve(config: Config) -> Result<(), CliError> {
    let _export = start(&config)?;

    until_stopped(async {
        let app = App::build(config)?;

        let address = app.address();
        log::info!(
            "serving http://{address}, documentation at http://{address}/docs/ \
             and the desk at http://{address}/desk"
        );
        if let Some(address) = app.metrics_address() {
            log::info!("metrics at http://{address}/metrics");
        }
        if let Some(keys) = app.demo() {
            demo::print_first_steps(address, keys);
        }

        app.run().await?;

        log::info!("stopped");
        Ok(())
    })
}

/// `order-service relay`: only the relay and the features' loops, until a signal stops them.
fn relay(config: Config) -> Result<(), CliError> {
    let _export = start(&config)?;
    db::refuse_foreign(&config.database)?;
    app::prepare_schema(&config, app::migrate_unless_served)?;

    until_stopped(async {
        let relay = StandaloneRelay::build(config)?;

        log::info!("relay started");
        if let Some(address) = relay.metrics_address() {
            log::info!("metrics at http://{address}/metrics");
        }

        relay.run().await?;

        log::info!("stopped");
        Ok(())
    })
}

/// The first steps of `serve` and `relay`. Spans are exported until the result is dropped.
fn start(config: &Config) -> Result<Option<trace::Export>, CliError> {
    log::info!(
        version = VERSION, commit = COMMIT, database:% = config.database, tracing = config.tracing;
        "starting"
    );
    if let Some(proxy) = &config.proxy {
        log::info!(proxy:%; "outbound HTTPS goes through a proxy");
    }

    raise_file_limit();
    let export = start_tracing(config);
    app::wait_for_database(config)?;

    Ok(export)
}

/// One descriptor per client, plus the database and outbound connections. Matches the systemd unit.
const OPEN_FILES: u64 = 16_384;

/// Shells and containers often start with a soft limit of 1,024.
fn raise_file_limit() {
    if let Ok(files @ ..OPEN_FILES) = rlimit::increase_nofile_limit(OPEN_FILES) {
        log::warn!(
            "this process may open {files} files; raise the limit to {OPEN_FILES} (ulimit -n)"
        );
    }
}

/// Starts the export of spans, if it is switched on. The service also starts without it.
fn start_tracing(config: &Config) -> Option<trace::Export> {
    if !config.tracing {
        return None;
    }

    trace::Export::start()
        .inspect_err(|error| log::warn!("tracing is off: {error}"))
        .ok()
}

/// Runs `work`, then waits at most a second for blocking threads, which may be stuck on DNS.
fn until_stopped(work: impl Future<Output = Result<(), CliError>>) -> Result<(), CliError> {
    let runtime = Arc::new(
        tokio::runtime::Builder::new_current_thread()
            .enable_all()
            .build()?,
    );

    let result = actix_web::rt::System::with_tokio_rt(|| Arc::clone(&runtime)).block_on(work);

    if let Some(runtime) = Arc::into_inner(runtime) {
        runtime.shutdown_timeout(Duration::from_secs(1));
    }
    result
}

fn clean(config: &Config, dry_run: bool, force: bool) -> Result<(), CliError> {
    db::require_migrated(&config.database)?;
    let mut db = Db::open(&config.database)?;

    if dry_run {
        for due in cleaner::due(&mut db)? {
            let Due {
                tenant_id,
                keys,
                bodies,
                webhook_events,
                reservations,
            } = due;
            writeln!(
                stdout(),
                "{tenant_id}\t{keys} keys to delete\t{bodies} responses to delete\t{webhook_events} webhook events to delete\t{reservations} reservations to delete"
            )?;
        }
        return Ok(());
    }
    if !force && cleaner::clock_may_have_jumped(&mut db)? {
        let now = db::rfc3339(db.now()?);
        return Err(format!(
            "the cleanup is days overdue; if the database's time ({now}) is correct, add --force"
        )
        .into());
    }
    let cleaner = Cleaner::new(Pool::single(&config.database, config.pool_timeout));
    let mut done: BTreeMap<TenantId, [usize; 4]> = BTreeMap::new();
    let swept = actix_web::rt::System::new().block_on(cleaner.run_once(|batch| {
        let [keys, bodies, webhook_events, reservations] =
            done.entry(batch.tenant_id.clone()).or_default();
        match batch.step {
            SweepStep::Keys => *keys += batch.rows,
            SweepStep::Bodies => *bodies += batch.rows,
            SweepStep::WebhookEvents => *webhook_events += batch.rows,
            SweepStep::Reservations => *reservations += batch.rows,
        }
    }));
    for (tenant_id, [keys, bodies, webhook_events, reservations]) in done {
        writeln!(
            stdout(),
            "{tenant_id}\t{keys} keys deleted\t{bodies} responses deleted\t{webhook_events} webhook events deleted\t{reservations} reservations deleted"
        )?;
    }
    Ok(swept?)
}
