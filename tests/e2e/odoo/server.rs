//! Runs a real Odoo on the tests' PostgreSQL. Its apps are installed once and cached as a dump.
//! Each run adds the master data, and each test gets a copy of that database.

use std::cell::RefCell;
use std::fs::{self, File};
use std::net::{Ipv4Addr, SocketAddr, TcpStream};
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::sync::OnceLock;
use std::time::Duration;

use serde_json::{Value, json};

use support::cluster::{Cluster, find_programs};
use support::database::Database;
use support::ports::free_port;
use support::raw::RawConnection;
use support::wait::until;

const MASTER_DATA: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/tools/odoo/master_data.py");
const APPS: &str = "sale_management,stock_delivery,mrp";
/// Runs a program until standard input ends. The kernel closes that when the tests end, however
/// they end.
const KEEPER: &str = r#""$@" & read -r _; kill -9 $!; wait"#;
/// A start takes five seconds on an idle machine; this is a limit for one that hangs.
const START_LIMIT: Duration = Duration::from_mins(3);

/// The Odoo of one test. Its process ends with this value.
pub struct Odoo {
    name: String,
    port: u16,
    server: RefCell<Child>,
    /// Its tables.
    pub database: Database,
}

/// The database that all others are copies of, and what `master_data.py` printed.
struct Template {
    name: String,
    made: Value,
}

impl Odoo {
    /// An Odoo with the master data of a small company, and no sale. Returns when it answers.
    pub fn start() -> Self {
        let name = Cluster::shared().create(&format!("OWNER odoo TEMPLATE {}", template().name));
        let (port, database) = (free_port(), Database::guest(&Cluster::shared().url(&name)));
        let odoo = Self { server: RefCell::new(serve(&name, port)), name, port, database };
        odoo.until_it_answers();
        odoo
    }

    /// Ends it at once (SIGKILL), and starts it again on what its database holds.
    pub fn restart(&self) {
        self.kill();
        *self.server.borrow_mut() = serve(&self.name, self.port);
        self.until_it_answers();
    }

    /// Where it listens.
    pub fn address(&self) -> SocketAddr {
        SocketAddr::from((Ipv4Addr::LOCALHOST, self.port))
    }

    /// The key of a user with the rights that docs/guides/odoo.md names.
    pub fn key() -> &'static str {
        template().made["service"].as_str().expect("the key is text")
    }

    /// The options of a connection to it. Payments by card are booked.
    pub fn options(&self) -> String {
        let skus = json!({"rounding": "ROUNDING", "shipping": "SHIPPING", "discount": "DISCOUNT"});
        json!({"database": self.name, "journals": {"card": template().made["journal"]}, "skus": skus}).to_string()
    }

    /// A request of the administrator, such as `sale.order/action_cancel`. It must succeed.
    pub fn staff(&self, method: &str, body: &Value) -> Value {
        let (key, body) = (template().made["staff"].as_str().expect("the key is text"), body.to_string());
        let question = format!(
            "POST /json/2/{method} HTTP/1.1\r\nHost: localhost\r\nAuthorization: bearer {key}\r\n\
             Content-Type: application/json\r\nContent-Length: {}\r\nConnection: close\r\n\r\n{body}",
            body.len()
        );
        let mut connection = RawConnection::open(self.address());
        connection.send(question.as_bytes());
        let answer = connection.response();
        assert_eq!(answer.status, Some(200), "{method}: {}", String::from_utf8_lossy(&answer.body));
        serde_json::from_slice(&answer.body).expect("Odoo answers in JSON")
    }

    /// The rows of a table, or of a table and a condition, oldest first: each is these columns with
    /// blanks between them.
    pub fn lines(&self, columns: &str, table: &str) -> Vec<String> {
        let rows = self.database.rows(&format!("SELECT concat_ws(' ', {columns}) AS line FROM {table} ORDER BY id"));
        rows.iter().map(|row| row["line"].as_str().expect("it is text").to_owned()).collect()
    }

    /// The id of the newest row of a table, or of a table and a condition.
    pub fn id(&self, table: &str) -> i64 {
        self.lines("id", table).pop().and_then(|id| id.parse().ok()).unwrap_or_else(|| panic!("no {table}"))
    }

    fn until_it_answers(&self) {
        let what = format!("Odoo listens; see {}", log(&self.name).display());
        until(START_LIMIT, &what, || TcpStream::connect(self.address()).is_ok());
        self.staff("res.users/context_get", &json!({}));
    }

    fn kill(&self) {
        // This closes the keeper's standard input first.
        self.server.borrow_mut().wait().expect("the process is ours");
    }
}

impl Drop for Odoo {
    fn drop(&mut self) {
        self.kill();
    }
}

fn template() -> &'static Template {
    static TEMPLATE: OnceLock<Template> = OnceLock::new();
    TEMPLATE.get_or_init(|| {
        assert!(home().join("stamp").is_file(), "Odoo is not set up; `make test-odoo` does that, and runs the tests");
        // It is not there at the first run.
        let _ = fs::remove_dir_all(last_run());
        fs::create_dir(last_run()).expect("the directory is ours");
        // Odoo refuses to work as the user postgres.
        Cluster::shared().execute("CREATE ROLE odoo LOGIN PASSWORD 'odoo'");
        let name = Cluster::shared().create("OWNER odoo");
        install_apps(&name);
        let script = File::open(MASTER_DATA).expect("it is in the repository");
        let made = run(with_odoo(&mut Command::new("env"), "shell", &name).stdin(script), &name);
        Template { made: serde_json::from_slice(&made).expect("the script prints JSON"), name }
    })
}

/// Installing takes minutes, so later runs restore a dump. `need-odoo.sh` deletes it with the Odoo
/// that made it.
fn install_apps(database: &str) {
    let dump = home().join(format!("{APPS}.sql"));
    let client = |program: &str| {
        let mut url = reqwest::Url::parse(&Cluster::shared().url(database)).expect("it is a URL");
        url.set_username("odoo").and(url.set_password(Some("odoo"))).expect("the URL has a host");
        let mut command = Command::new(find_programs().expect("PostgreSQL is running").join(program));
        command.arg(format!("--dbname={url}"));
        command
    };
    if dump.is_file() {
        run(
            client("psql").args(["--no-psqlrc", "--single-transaction", "--set=ON_ERROR_STOP=1", "--file"]).arg(dump),
            database,
        );
        return;
    }
    let install = ["--init", APPS, "--stop-after-init", "--no-http"];
    run(with_odoo(&mut Command::new("env"), "server", database).args(install), database);
    // An interrupted run must not leave half a dump.
    let partial = last_run().join("apps.sql");
    run(client("pg_dump").args(["--no-owner", "--file"]).arg(&partial), database);
    fs::rename(partial, dump).expect("the directory is writable");
}

/// Runs a command that must succeed, and returns its standard output.
fn run(command: &mut Command, database: &str) -> Vec<u8> {
    let done = command.output().expect("the program exists");
    let errors = String::from_utf8_lossy(&done.stderr);
    assert!(done.status.success(), "{errors}\n{}", fs::read_to_string(log(database)).unwrap_or_default());
    done.stdout
}

fn serve(database: &str, port: u16) -> Child {
    with_odoo(Command::new("sh").args(["-c", KEEPER, "keep-odoo"]), "server", database)
        .args(["--http-interface=127.0.0.1", "--max-cron-threads=0", &format!("--http-port={port}")])
        .stdin(Stdio::piped())
        .spawn()
        .expect("sh starts")
}

/// Gives a program that runs another one the command line of Odoo's `task` on this database.
fn with_odoo<'a>(command: &'a mut Command, task: &str, database: &str) -> &'a mut Command {
    let url = reqwest::Url::parse(&Cluster::shared().url(database)).expect("it is a URL");
    command
        .arg(home().join("venv/bin/python"))
        .args([
            "-m",
            "odoo",
            task,
            "--database",
            database,
            "--db_host=127.0.0.1",
            "--db_user=odoo",
            "--db_password=odoo",
        ])
        .arg(format!("--db_port={}", url.port().expect("the URL has a port")))
        .stderr(File::options().create(true).append(true).open(log(database)).expect("the directory is ours"))
        // Else Odoo reads the settings of the developer's own Odoo.
        .env("HOME", last_run())
        .env("PYTHONPATH", home().join("package/usr/lib/python3/dist-packages"))
}

fn log(database: &str) -> PathBuf {
    last_run().join(format!("{database}.log"))
}

/// Odoo's files and logs. They stay until the next run.
fn last_run() -> PathBuf {
    home().join("last-run")
}

/// Where `tests/tools/need-odoo.sh` keeps it: beside the directory that Cargo gives the tests.
fn home() -> PathBuf {
    Path::new(env!("CARGO_TARGET_TMPDIR")).with_file_name("odoo")
}
