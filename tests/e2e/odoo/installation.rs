//! The Odoo 19 that `need-odoo.sh` has unpacked, on the tests' PostgreSQL. Its apps are installed
//! once for each chart of accounts and cached as a dump, and each run adds the master data.

use std::fs::{self, File};
use std::net::{Ipv4Addr, SocketAddr, TcpStream};
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::sync::{Mutex, Once};
use std::time::Duration;

use support::cluster::Cluster;
use support::needs;
use support::ports::free_port;
use support::wait::until;

const SCRIPTS: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../../tests/tools/odoo");
const APPS: &str = "sale_management,stock_delivery,mrp";
/// Runs a program until standard input ends. The kernel closes that when the tests end, however
/// they end.
const KEEPER: &str = r#""$@" & read -r _; kill -9 $!; wait"#;
/// A start takes five seconds on an idle machine; this is a limit for one that hangs.
const START_LIMIT: Duration = Duration::from_mins(3);

/// A start costs more than many a test, so a process serves one test after another.
static IDLE: Mutex<Vec<Process>> = Mutex::new(Vec::new());

/// The chart of accounts of a test's company.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Chart {
    /// Odoo's default, with one sales account.
    Generic,
    /// SKR03, which ties revenue accounts to tax rates, and has an audit trail.
    German,
    /// Its accounts have no default taxes, and its fiscal positions replace the receivable account.
    Austrian,
    /// It has one sales account for all rates.
    British,
    /// It has a tax for goods and one for services at each rate.
    French,
    /// That of a company in New York. Its taxes belong to no region.
    American,
}

impl Chart {
    /// Its country's module, and the name of its script. The generic chart needs neither.
    fn localisation(self) -> Option<(&'static str, &'static str)> {
        match self {
            Chart::Generic => None,
            Chart::German => Some(("l10n_de", "german_chart.py")),
            Chart::Austrian => Some(("l10n_at", "austrian_chart.py")),
            Chart::British => Some(("l10n_uk", "british_chart.py")),
            Chart::French => Some(("l10n_fr_account", "french_chart.py")),
            Chart::American => Some(("l10n_us_account", "american_chart.py")),
        }
    }
}

/// A server for any database. It ends with the tests.
pub struct Process {
    port: u16,
    keeper: Child,
}

impl Process {
    /// One that no other test is using.
    pub fn take() -> Self {
        let idle = IDLE.lock().expect("no test panics with it").pop();
        idle.unwrap_or_else(|| Self::start(free_port()))
    }

    pub fn release(self) {
        IDLE.lock().expect("no test panics with it").push(self);
    }

    /// Ends it at once (SIGKILL), and starts it again.
    pub fn restart(&mut self) {
        // This closes the keeper's standard input first.
        self.keeper.wait().expect("the process is ours");
        *self = Self::start(self.port);
    }

    pub fn address(&self) -> SocketAddr {
        SocketAddr::from((Ipv4Addr::LOCALHOST, self.port))
    }

    /// The CPU time that it has used so far. This needs Linux.
    pub fn cpu_time(&self) -> Duration {
        let keeper = self.keeper.id();
        let children = fs::read_to_string(format!("/proc/{keeper}/task/{keeper}/children"));
        let odoo = children.expect("this is Linux");
        let status = fs::read_to_string(format!("/proc/{}/stat", odoo.trim())).expect("Odoo runs");

        // The 14th and 15th fields are the user and the system time, in hundredths of a second.
        let times = status.split(' ').skip(13).take(2);
        let hundredths: u64 = times
            .map(|time| time.parse::<u64>().expect("a number"))
            .sum();
        Duration::from_millis(10 * hundredths)
    }

    fn start(port: u16) -> Self {
        let name = format!("server-{port}");
        let keeper = with_odoo(
            Command::new("sh").args(["-c", KEEPER, "keep-odoo"]),
            "server",
            &name,
        )
        .args([
            "--http-interface=127.0.0.1",
            "--max-cron-threads=0",
            &format!("--http-port={port}"),
        ])
        // Odoo would restart itself when it has loaded many databases.
        .args(["--limit-memory-soft=0", "--limit-memory-hard=0"])
        .stdin(Stdio::piped())
        .spawn()
        .expect("sh starts");
        let process = Self { port, keeper };
        let what = format!("Odoo listens; see {}", log(&name).display());
        until(START_LIMIT, &what, || {
            TcpStream::connect(process.address()).is_ok()
        });
        process
    }
}

/// Creates a database with the apps and the master data, and returns its URL.
pub fn create_template(chart: Chart) -> String {
    static BEGUN: Once = Once::new();
    BEGUN.call_once(begin_run);

    let name = Cluster::shared().create("OWNER odoo");
    install_apps(&name, chart);
    run_script("master_data.py", &name);
    Cluster::shared().url(&name)
}

fn begin_run() {
    assert!(
        home().join("stamp").is_file(),
        "Odoo is not set up; `make test-odoo` does that, and runs the tests"
    );
    // It is not there at the first run.
    let _ = fs::remove_dir_all(last_run());
    fs::create_dir(last_run()).expect("the directory is ours");
    // Odoo refuses to work as the user postgres.
    Cluster::shared().execute("CREATE ROLE odoo LOGIN PASSWORD 'odoo'");
}

/// Runs one of our scripts in `odoo shell`.
fn run_script(name: &str, database: &str) {
    let script = File::open(Path::new(SCRIPTS).join(name)).expect("it is in the repository");
    run(
        with_odoo(&mut Command::new("env"), "shell", database)
            .args(["--database", database])
            .stdin(script),
        database,
    );
}

/// Installing takes minutes, so later runs restore a dump. `need-odoo.sh` deletes it with the Odoo
/// that made it.
fn install_apps(database: &str, chart: Chart) {
    let dump = match chart.localisation() {
        None => home().join(format!("{APPS}.sql")),
        Some((module, _)) => home().join(format!("{APPS},{module}.sql")),
    };
    let client = |program: &str| {
        let mut url = reqwest::Url::parse(&Cluster::shared().url(database)).expect("it is a URL");
        url.set_username("odoo")
            .and(url.set_password(Some("odoo")))
            .expect("the URL has a host");
        let mut command = Command::new(needs::postgres().join(program));
        command.arg(format!("--dbname={url}"));
        command
    };
    if dump.is_file() {
        run(
            client("psql")
                .args([
                    "--no-psqlrc",
                    "--single-transaction",
                    "--set=ON_ERROR_STOP=1",
                    "--file",
                ])
                .arg(dump),
            database,
        );
        return;
    }

    match chart.localisation() {
        None => run(
            with_odoo(&mut Command::new("env"), "server", database)
                .args(["--database", database, "--init", APPS])
                .args(["--stop-after-init", "--no-http"]),
            database,
        ),
        Some((_, script)) => {
            install_apps(database, Chart::Generic);
            run_script(script, database);
        }
    }

    // An interrupted run must not leave half a dump.
    let partial = last_run().join(format!("{database}.sql"));
    run(
        client("pg_dump")
            .args(["--no-owner", "--file"])
            .arg(&partial),
        database,
    );
    fs::rename(partial, dump).expect("the directory is writable");
}

/// Runs a command that must succeed.
fn run(command: &mut Command, database: &str) {
    let done = command.output().expect("the program exists");
    let errors = String::from_utf8_lossy(&done.stderr);
    assert!(
        done.status.success(),
        "{errors}\n{}",
        fs::read_to_string(log(database)).unwrap_or_default()
    );
}

/// Gives a program that runs another one the command line of Odoo's `task`. `name` names its log.
fn with_odoo<'a>(command: &'a mut Command, task: &str, name: &str) -> &'a mut Command {
    let url = reqwest::Url::parse(&Cluster::shared().url("postgres")).expect("it is a URL");
    command
        .arg(home().join("venv/bin/python"))
        .args([
            "-m",
            "odoo",
            task,
            "--db_host=127.0.0.1",
            "--db_user=odoo",
            "--db_password=odoo",
        ])
        .arg(format!(
            "--db_port={}",
            url.port().expect("the URL has a port")
        ))
        .stderr(
            File::options()
                .create(true)
                .append(true)
                .open(log(name))
                .expect("the directory is ours"),
        )
        // Else Odoo reads the settings of the developer's own Odoo.
        .env("HOME", last_run())
        .env(
            "PYTHONPATH",
            home().join("package/usr/lib/python3/dist-packages"),
        )
}

fn log(name: &str) -> PathBuf {
    last_run().join(format!("{name}.log"))
}

/// Odoo's files and logs. They stay until the next run.
fn last_run() -> PathBuf {
    home().join("last-run")
}

/// Where `tests/tools/need-odoo.sh` keeps it: beside the directory that Cargo gives the tests.
fn home() -> PathBuf {
    Path::new(env!("CARGO_TARGET_TMPDIR")).with_file_name("odoo")
}
