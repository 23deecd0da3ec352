//! The command line: serve, and the tasks of operators.

use std::collections::BTreeMap;
use std::io::{self, Write, stdout};
use std::path::PathBuf;
use std::process::ExitCode;
use std::sync::Arc;
use std::time::Duration;

use clap::{Args, Parser, Subcommand};
use order_service::api;
use order_service::app::{App, DemoKeys, RelayAlone};
use order_service::config::Config;
use order_service::db::{self, Db, Pool};
use order_service::retention::{self, Cleaner, Due, Step};

mod cli;

use cli::Failure;

#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

#[derive(Parser)]
#[command(version, about = "An order service with idempotent commands. Settings come from the environment and .env.")]
struct Cli {
    #[command(subcommand)]
    task: Task,
}

#[derive(Subcommand)]
enum Task {
    /// Serve the API until SIGTERM or SIGINT. Creates and migrates the database first.
    Serve,
    /// Bring the database's schema up to date.
    Migrate(Migrate),
    /// Copy the SQLite file of the service, which may serve meanwhile. Copying the file by other means loses orders.
    Backup {
        /// The copy. Nothing is overwritten.
        file: PathBuf,
    },
    /// Put a copy that 'backup' made into the place of the SQLite file. Stop the service and its relays before.
    Restore {
        /// The copy.
        file: PathBuf,
        /// Read the journal beside it (FILE-wal), too. Both have to be of one moment.
        #[arg(long)]
        with_journal: bool,
    },
    /// After PostgreSQL was restored from a backup, and before the service starts: what waits for the ERP or a customer may
    /// have arrived since the backup, and is looked for before it is sent again.
    Restored,
    /// Print the OpenAPI document.
    Openapi,
    /// Bring orders to the ERP and mails to customers, and serve nothing but metrics, until SIGTERM or SIGINT. Any number of
    /// these may run.
    Relay,
    /// Connect a tenant to its ERP, and compare both sides.
    #[command(subcommand)]
    Erp(cli::erp::Task),
    /// Connect a tenant to the server that sends its mails.
    #[command(subcommand)]
    Mail(cli::mail::Task),
    /// Connect shops that send their orders by themselves.
    #[command(subcommand)]
    Shop(cli::shop::Task),
    /// Drop recorded answers past the replay window, and forget keys past the key memory.
    #[command(subcommand)]
    Retention(Retention),
    /// Take what names a person out of orders that are over, for good.
    Erase(cli::erase::Erase),
    /// Administer API keys.
    #[command(subcommand)]
    Key(cli::key::Task),
}

#[derive(Args)]
struct Migrate {
    /// Undo every migration instead. All data goes.
    #[arg(long)]
    down: bool,
}

#[derive(Subcommand)]
enum Retention {
    /// Clean all that is due now, as the serving process does from time to time. May run beside it.
    Run {
        /// Only count what is due, and change nothing.
        #[arg(long)]
        dry_run: bool,
        /// Clean also when the work is days overdue, as it is under a clock that has jumped ahead.
        #[arg(long)]
        force: bool,
    },
}

fn main() -> ExitCode {
    let result = run(Cli::parse().task);
    log::logger().flush();
    match result {
        Ok(code) => code,
        // The reader of the output has closed it.
        Err(error) if is_broken_pipe(error.as_ref()) => ExitCode::SUCCESS,
        Err(error) => {
            // `eprintln` would panic on a full disk.
            let _ = writeln!(io::stderr(), "order-service: {error}");
            ExitCode::FAILURE
        }
    }
}

fn is_broken_pipe(error: &(dyn std::error::Error + 'static)) -> bool {
    error.downcast_ref::<io::Error>().is_some_and(|error| error.kind() == io::ErrorKind::BrokenPipe)
}

fn run(task: Task) -> Result<ExitCode, Failure> {
    if let Task::Openapi = task {
        write!(stdout(), "{}", api::openapi::default_text())?;
        return Ok(ExitCode::SUCCESS);
    }
    let config = Config::from_env()?;
    cli::log_lines::begin(&config);
    if matches!(task, Task::Serve | Task::Relay | Task::Erp(_) | Task::Mail(_) | Task::Shop(_)) {
        order_service::erp::require_root_certificates()?;
    }
    match task {
        Task::Serve => serve(config)?,
        Task::Migrate(migrate) => {
            let names = if migrate.down { db::revert(&config.database)? } else { db::migrate(&config.database)? };
            for name in names {
                writeln!(stdout(), "{name}")?;
            }
        }
        Task::Backup { file } => cli::backup::backup(&config.database, &file)?,
        Task::Restore { file, with_journal } => cli::backup::restore(&config.database, &file, with_journal)?,
        Task::Restored => cli::backup::restored(&config.database)?,
        Task::Relay => relay(config)?,
        Task::Erp(task) => return cli::erp::run(&config, task),
        Task::Mail(task) => cli::mail::run(&config, task)?,
        Task::Shop(task) => cli::shop::run(&config, task)?,
        Task::Retention(Retention::Run { dry_run, force }) => clean(&config, dry_run, force)?,
        Task::Erase(asked) => cli::erase::run(&config, &asked)?,
        Task::Key(task) => cli::key::run(&config.database, task)?,
        Task::Openapi => unreachable!("printed above, without any setting"),
    }
    Ok(ExitCode::SUCCESS)
}

/// One file for each client, and the rest for the database, ERPs and shops. The systemd unit allows as many.
const OPEN_FILES: u64 = 16_384;

/// A shell or a container often begins with 1,024 open files, and allows more to a process that asks.
fn raise_file_limit() {
    if let Ok(files @ ..OPEN_FILES) = rlimit::increase_nofile_limit(OPEN_FILES) {
        log::warn!(
            "this process may open {files} files, and a crowd can take them all; allow it {OPEN_FILES} (ulimit -n)"
        );
    }
}

fn serve(config: Config) -> Result<(), Failure> {
    raise_file_limit();
    until_stopped(async {
        let app = App::build(config)?;
        let address = app.address();
        log::info!(
            "serving http://{address}, documentation at http://{address}/docs/ and the desk at http://{address}/desk"
        );
        if let Some(address) = app.metrics_address() {
            log::info!("metrics at http://{address}/metrics");
        }
        if let Some(keys) = app.demo() {
            log::logger().flush();
            print_first_steps(address, keys);
        }
        app.run().await?;
        log::info!("stopped");
        Ok(())
    })
}

fn relay(config: Config) -> Result<(), Failure> {
    raise_file_limit();
    db::migrate(&config.database)?;
    until_stopped(async {
        let relay = RelayAlone::build(config)?;
        log::info!("bringing orders to the ERP; stop with SIGTERM or SIGINT");
        if let Some(address) = relay.metrics_address() {
            log::info!("metrics at http://{address}/metrics");
        }
        relay.run().await?;
        log::info!("stopped");
        Ok(())
    })
}

/// Runs `work`, and then waits a second at most for blocking threads: one may wait for a name server that is away.
fn until_stopped(work: impl Future<Output = Result<(), Failure>>) -> Result<(), Failure> {
    let runtime = Arc::new(tokio::runtime::Builder::new_current_thread().enable_all().build()?);
    let result = actix_web::rt::System::with_tokio_rt(|| Arc::clone(&runtime)).block_on(work);
    if let Some(runtime) = Arc::into_inner(runtime) {
        runtime.shutdown_timeout(Duration::from_secs(1));
    }
    result
}

/// Shown once, on standard output: the demo keys are not stored anywhere. What stands behind `#` in an address is not sent: the
/// page of the sign-in takes it.
fn print_first_steps(address: std::net::SocketAddr, DemoKeys { shop: key, desk }: &DemoKeys) {
    println!(
        "\nTenant 'demo', client 'shop'. This API key is shown once:\n\n  {key}\n\n\
         A first order, ready to paste; send it twice:\n\n\
         curl -i http://{address}/v1/orders \\\n  \
         -H 'Authorization: Bearer {key}' \\\n  \
         -H 'Idempotency-Key: {intent}' \\\n  \
         -H 'Content-Type: application/json' \\\n  \
         -d '{{\"channel\":\"web\",\"externalOrderId\":\"1\",\"customerId\":\"cus_123\",\"items\":[{{\"sku\":\"ABC\",\"qty\":2}}],\"currency\":\"EUR\"}}'\n\n\
         See what becomes of it at the desk. This link holds a key of its own:\n\n  http://{address}/desk/sign-in#{desk}\n",
        intent = uuid::Uuid::new_v4(),
    );
}

fn clean(config: &Config, dry_run: bool, force: bool) -> Result<(), Failure> {
    let mut db = Db::open(&config.database)?;
    if db::migrations_pending(&mut db).map_err(|fault| format!("{fault}; has 'order-service migrate' run?"))? {
        return Err("the database lacks migrations; run 'order-service migrate' first".into());
    }
    if dry_run {
        for due in retention::due(&mut db)? {
            let Due { tenant_id, keys, bodies, deliveries } = due;
            writeln!(
                stdout(),
                "{tenant_id}\t{keys} keys to forget\t{bodies} bodies to drop\t{deliveries} deliveries to remove"
            )?;
        }
        return Ok(());
    }
    if !force && retention::clock_may_have_jumped(&mut db)? {
        let now = db::rfc3339(db.now()?);
        return Err(format!(
            "the work is days overdue, and the database says that it is {now}; if that is right, add --force"
        )
        .into());
    }
    let cleaner = Cleaner::new(Pool::single(&config.database, config.pool_timeout));
    let mut done: BTreeMap<String, [usize; 3]> = BTreeMap::new();
    let swept = actix_web::rt::System::new().block_on(cleaner.run_once(|batch| {
        let [keys, bodies, deliveries] = done.entry(batch.tenant_id.clone()).or_default();
        match batch.step {
            Step::Keys => *keys += batch.rows,
            Step::Bodies => *bodies += batch.rows,
            Step::Deliveries => *deliveries += batch.rows,
        }
    }));
    for (tenant_id, [keys, bodies, deliveries]) in done {
        writeln!(
            stdout(),
            "{tenant_id}\t{keys} keys forgotten\t{bodies} bodies dropped\t{deliveries} deliveries removed"
        )?;
    }
    Ok(swept?)
}
