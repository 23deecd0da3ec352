//! Private PostgreSQL servers for tests.
//!
//! Most tests share one server, and get a database cloned from a migrated template. Every server is
//! owned by `tests/tools/keep-postgres.sh`, which removes it even if the test process is killed.

use std::ffi::OsString;
use std::io::{Read, Write};
use std::os::unix::fs::{PermissionsExt, chown, symlink};
use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::sync::atomic::{AtomicU32, Ordering};
use std::sync::{Mutex, OnceLock, PoisonError};
use std::time::Duration;
use std::{env, fs};

use diesel::connection::SimpleConnection;
use diesel::sql_types::{Array, Integer};
use diesel::{Connection, PgConnection, QueryResult, RunQueryDsl};
use server::app::migrate;

use super::citus::{self, Citus};
use super::database::Database;
use super::needs;
use super::ports::free_port;
use super::process::signal;
use super::settings::config;
use super::tls::Identity;
use super::wait::until;

const KEEPER: &str = include_str!("../../tools/keep-postgres.sh");
const PROGRAMS: [&str; 3] = ["initdb", "pg_ctl", "postgres"];
const TEMPLATE: &str = "orders_template";

/// The timeout of crash recovery, and of a standby catching up.
const RECOVERY_TIMEOUT: Duration = Duration::from_mins(1);

/// Without these, no commit would wait for a synchronous standby.
const REPLICATION: [&str; 2] = ["wal_level = replica", "max_wal_senders = 4"];

/// Durability as in production, with a WAL that fits on a small volume.
const DURABLE: [&str; 7] = [
    "fsync = on",
    "synchronous_commit = on",
    "full_page_writes = on",
    "autovacuum = on",
    "shared_buffers = 32MB",
    "max_wal_size = 8MB",
    "min_wal_size = 2MB",
];

/// A running server. Dropping it stops the server and removes its files.
pub struct Cluster {
    port: u16,
    password: String,
    home: PathBuf,
    admin: Mutex<Option<PgConnection>>,
    /// Cleans up when its standard input closes.
    keeper: Child,
}

impl Cluster {
    /// The server that all tests of this process share, started on first use. In a run on
    /// [`Citus`], that's the coordinator.
    pub fn shared() -> &'static Self {
        static CLUSTER: OnceLock<Cluster> = OnceLock::new();
        needs::assert_test_name_contains("postgres");
        if citus::is_enabled() {
            return Citus::shared().coordinator();
        }

        // SCRAM hashes the password 4,096 times for every connection, a large part of a short
        // test. The other servers keep it covered.
        CLUSTER.get_or_init(|| Self::start("--auth=md5", &[], None))
    }

    /// A separate server, for a test that breaks it.
    pub fn alone() -> Self {
        Self::start("", &[], None)
    }

    /// A separate server whose commits survive a crash. Its data is on `volume`, if one is given.
    pub fn durable(volume: Option<&Path>) -> Self {
        Self::start("--wal-segsize=1", &DURABLE, volume)
    }

    /// A separate server that accepts only TLS connections, and presents this certificate.
    pub fn requiring_tls(identity: &Identity) -> Self {
        let cluster = Self::alone();
        let data = cluster.home.join("data");
        for (from, name) in [
            (identity.certificate(), "server.crt"),
            (identity.key(), "server.key"),
        ] {
            let file = data.join(name);
            fs::copy(from, &file).expect("the directory is writable");
            fs::set_permissions(&file, fs::Permissions::from_mode(0o600))
                .expect("the file is ours");
            give_to_server(&file);
        }
        cluster.execute("ALTER SYSTEM SET ssl = on");
        fs::write(
            data.join("pg_hba.conf"),
            "hostssl all all all scram-sha-256\n",
        )
        .expect("the file is writable");
        cluster.control("restart");
        cluster
    }

    pub(crate) fn start(initdb_options: &str, settings: &[&str], volume: Option<&Path>) -> Self {
        let programs = needs::postgres();

        let home = tempfile::Builder::new()
            .prefix("orders-postgres-")
            .tempdir()
            .expect("a temporary directory")
            .keep();
        give_to_server(&home);
        if let Some(volume) = volume {
            let data = volume.join("data");
            fs::create_dir(&data).expect("the volume is writable");
            give_to_server(&data);
            symlink(data, home.join("data")).expect("the directory is writable");
        }
        let (port, password) = (free_port(), uuid::Uuid::new_v4().simple().to_string());
        let mut command = server_command(Path::new("sh"), &home);
        command
            .args(["-c", KEEPER, "keep-postgres"])
            .arg(programs)
            .arg(&home);
        command
            .arg(port.to_string())
            .args(REPLICATION)
            .args(settings)
            .env("INITDB_OPTIONS", initdb_options);
        let keeper = start_keeper(command, &password);
        Self {
            port,
            password,
            home,
            admin: Mutex::default(),
            keeper,
        }
    }

    /// Starts a durable standby. From now on every commit of this server waits for it.
    pub fn standby(&self) -> Self {
        let mut standby = Self::durable(None);
        standby.control("stop");
        let data = standby.home.join("data");
        // Keep the standby's own settings, which include its port.
        let settings = fs::read(data.join("postgresql.conf")).expect("initdb created it");
        fs::remove_dir_all(&data).expect("the directory is writable");
        let mut backup = standby.program("pg_basebackup");
        backup.args([
            "--host=127.0.0.1",
            "--username=postgres",
            "--wal-method=stream",
            "--write-recovery-conf",
        ]);
        backup.args([
            "--checkpoint=fast",
            "--pgdata=data",
            &format!("--port={}", self.port),
        ]);
        run(backup.env("PGPASSWORD", &self.password));
        fs::write(data.join("postgresql.conf"), settings).expect("the directory is writable");
        standby.password.clone_from(&self.password);
        standby.control("start");

        // Only after the backup: a promoted standby has nothing to wait for.
        self.execute("ALTER SYSTEM SET synchronous_standby_names = '*'");
        self.execute("SELECT pg_reload_conf()");
        let primary = Database::guest(&self.url("postgres"));
        until(RECOVERY_TIMEOUT, "the standby is synchronous", || {
            primary.count("pg_stat_replication WHERE sync_state = 'sync'") > 0
        });
        standby
    }

    /// Runs a `pg_ctl` command such as `stop`, `restart` or `promote`, and waits for it.
    pub fn control(&self, command: &str) {
        run(&mut self.pg_ctl(command));
    }

    /// Stops the server without a checkpoint, so that its next start needs crash recovery.
    pub fn crash(&self) {
        run(self.pg_ctl("stop").arg("--mode=immediate"));
    }

    /// Kills the postmaster with SIGKILL. The server cannot be started again.
    pub fn kill(&self) {
        assert!(signal(
            "-KILL",
            self.postmaster().expect("the server is running")
        ));
    }

    /// Whether the server has exited.
    pub fn has_exited(&self) -> bool {
        self.postmaster().is_none()
    }

    /// Starts the server if it has exited, and waits until it accepts connections.
    pub fn recover(&self) {
        until(RECOVERY_TIMEOUT, "PostgreSQL accepts connections", || {
            if self.has_exited() {
                // This fails while processes of the old server still hold its shared memory.
                drop(self.pg_ctl("start").output());
            }
            PgConnection::establish(&self.url("postgres")).is_ok()
        });
    }

    /// Suspends the server's processes until the result is dropped. Connections stay open.
    pub fn freeze(&self) -> Frozen {
        let postmaster = self.postmaster().expect("the server is running");
        let (own, listed): (i32, Vec<i32>) = self.as_admin(|admin| {
            // The postmaster first, so that it neither starts nor reaps any of the others.
            assert!(signal("-STOP", postmaster));
            let pids = "pg_backend_pid(), (SELECT array_agg(pid) FROM pg_stat_activity)";
            let query = diesel::select(diesel::dsl::sql::<(Integer, Array<Integer>)>(pids));
            query
                .get_result(admin)
                .expect("this connection is not frozen")
        });
        // `pg_stat_activity` lists a new connection late; Linux knows it at once.
        let children = fs::read_to_string(format!("/proc/{postmaster}/task/{postmaster}/children"))
            .unwrap_or_default();
        let others = children
            .split_whitespace()
            .filter_map(|child| child.parse().ok())
            .chain(listed);
        let all: Vec<u32> = others
            .filter(|pid| *pid != own)
            .map(i32::cast_unsigned)
            .chain([postmaster])
            .collect();
        assert!(
            all.iter().all(|process| signal("-STOP", *process)),
            "the processes can be stopped"
        );
        Frozen(all)
    }

    /// Runs a statement as the superuser, and panics if it fails.
    pub fn execute(&self, sql: &str) {
        self.administer(sql)
            .unwrap_or_else(|error| panic!("{sql}: {error}"));
    }

    /// Runs a statement as the superuser.
    pub fn administer(&self, sql: &str) -> QueryResult<()> {
        self.as_admin(|admin| admin.batch_execute(sql))
    }

    /// Creates a migrated, empty database and returns its name.
    pub fn clone_template(&self) -> String {
        static OPTIONS: OnceLock<String> = OnceLock::new();
        let options = OPTIONS.get_or_init(|| {
            self.execute(&format!("CREATE DATABASE \"{TEMPLATE}\""));
            migrate(&config(&self.url(TEMPLATE), &[]).database)
                .expect("the migrations apply to an empty database");
            // Since version 15 the default is to write every page to the WAL, which pays off only
            // with `fsync`.
            let strategy = if self.major_version() >= 15 {
                "STRATEGY FILE_COPY"
            } else {
                ""
            };
            format!("TEMPLATE \"{TEMPLATE}\" {strategy}")
        });
        self.create(options)
    }

    /// Creates a database without tables and returns its name.
    pub fn empty_database(&self) -> String {
        self.create("")
    }

    /// Creates a database with these options of `CREATE DATABASE` and returns its name.
    pub fn create(&self, options: &str) -> String {
        static NUMBER: AtomicU32 = AtomicU32::new(1);
        let name = format!("orders_{}", NUMBER.fetch_add(1, Ordering::Relaxed));
        self.execute(&format!("CREATE DATABASE \"{name}\" {options}"));
        name
    }

    /// Drops a database, terminating its connections.
    pub fn drop_database(&self, name: &str) -> QueryResult<()> {
        self.administer(&format!("DROP DATABASE \"{name}\" WITH (FORCE)"))
    }

    /// The superuser's URL of a database, including the password.
    pub fn url(&self, name: &str) -> String {
        format!(
            "postgres://postgres:{}@127.0.0.1:{}/{name}",
            self.password, self.port
        )
    }

    /// The URL of a database on this server or on its standby, whichever accepts writes.
    pub fn failover_url(&self, standby: &Self, name: &str) -> String {
        let hosts = format!("127.0.0.1:{},127.0.0.1:{}", self.port, standby.port);
        format!(
            "postgres://postgres:{}@{hosts}/{name}?target_session_attrs=read-write",
            self.password
        )
    }

    /// The port on which it listens, on 127.0.0.1.
    pub fn port(&self) -> u16 {
        self.port
    }

    /// Gives these servers the first one's password, and lets them log in to each other. Citus copies
    /// that password to its workers anyway.
    pub(crate) fn share_password(servers: &mut [Self]) {
        let password = servers[0].password.clone();

        for server in servers {
            server.execute(&format!("ALTER ROLE postgres PASSWORD '{password}'"));
            server.password.clone_from(&password);

            let file = server.home.join(".pgpass");
            fs::write(&file, format!("127.0.0.1:*:*:postgres:{password}\n"))
                .expect("the directory is writable");
            fs::set_permissions(&file, fs::Permissions::from_mode(0o600))
                .expect("the file is ours");
            give_to_server(&file);
        }
    }

    /// Ends all connections to a database, and refuses new ones.
    pub fn close_database(&self, name: &str) {
        self.execute(&format!(
            "ALTER DATABASE \"{name}\" ALLOW_CONNECTIONS false"
        ));
        self.execute(&format!(
            "SELECT pg_terminate_backend(pid, 60000) FROM pg_stat_activity WHERE datname = '{name}'"
        ));
    }

    /// Undoes [`Cluster::close_database`].
    pub fn open_database(&self, name: &str) {
        self.execute(&format!("ALTER DATABASE \"{name}\" ALLOW_CONNECTIONS true"));
    }

    /// The directory that holds `data` and `log`.
    pub fn home(&self) -> &Path {
        &self.home
    }

    /// The server's log.
    pub fn log(&self) -> String {
        fs::read_to_string(self.home.join("log")).unwrap_or_default()
    }

    /// Uses one lasting connection, which works even when the server accepts no new ones. It is
    /// replaced after a restart.
    fn as_admin<T>(&self, work: impl FnOnce(&mut PgConnection) -> T) -> T {
        let mut admin = self.admin.lock().unwrap_or_else(PoisonError::into_inner);
        admin.take_if(|connection| connection.batch_execute("SELECT 1").is_err());
        let connect = || {
            PgConnection::establish(&self.url("postgres")).expect("the server accepts connections")
        };
        work(admin.get_or_insert_with(connect))
    }

    fn major_version(&self) -> u32 {
        let version =
            fs::read_to_string(self.home.join("data/PG_VERSION")).expect("initdb created it");
        version.trim().parse().expect("the version is a number")
    }

    fn postmaster(&self) -> Option<u32> {
        fs::read_to_string(self.home.join("data/postmaster.pid"))
            .ok()?
            .lines()
            .next()?
            .parse()
            .ok()
    }

    fn pg_ctl(&self, command: &str) -> Command {
        let mut pg_ctl = self.program("pg_ctl");
        pg_ctl.args([command, "--pgdata=data", "--log=log", "--wait", "--silent"]);
        pg_ctl
    }

    fn program(&self, name: &str) -> Command {
        server_command(&needs::postgres().join(name), &self.home)
    }
}

impl Drop for Cluster {
    fn drop(&mut self) {
        // `wait` closes the script's standard input first.
        drop(self.keeper.wait());
    }
}

/// Suspended processes, which continue when this is dropped.
#[must_use]
pub struct Frozen(Vec<u32>);

impl Drop for Frozen {
    fn drop(&mut self) {
        for process in &self.0 {
            signal("-CONT", *process);
        }
    }
}

/// A command that runs as the server's user, without the developer's `PGPORT`, `PGDATA` and so on.
fn server_command(program: &Path, home: &Path) -> Command {
    let mut command = Command::new(program);
    command
        .current_dir(home)
        .env_clear()
        .env("PATH", search_path())
        .env("HOME", home)
        .env("LC_ALL", "C");
    // A database with another locale than C then reports errors in German, if that is installed.
    command.env("LANGUAGE", "de");
    if let Some((uid, gid)) = unprivileged_user() {
        command.uid(uid).gid(gid);
    }
    command
}

fn run(command: &mut Command) {
    let output = command.output().expect("the program exists");
    assert!(output.status.success(), "{command:?}: {output:?}");
}

fn give_to_server(path: &Path) {
    if let Some((uid, gid)) = unprivileged_user() {
        chown(path, Some(uid), Some(gid)).expect("root may change the owner");
    }
}

/// Starts the script and returns when the server accepts connections.
fn start_keeper(mut command: Command, password: &str) -> Child {
    let mut keeper = command
        .stdin(Stdio::piped())
        .stdout(Stdio::piped())
        .process_group(0)
        .spawn()
        .expect("sh starts");
    let input = keeper.stdin.as_mut().expect("standard input is a pipe");
    writeln!(input, "{password}").expect("the script reads the password");

    let mut output = keeper.stdout.take().expect("standard output is a pipe");
    let mut first = [0; 6];
    if output.read_exact(&mut first).is_err() || &first != b"ready\n" {
        let mut log = first.to_vec();
        drop(output.read_to_end(&mut log));
        panic!(
            "PostgreSQL did not start:\n{}",
            String::from_utf8_lossy(&log)
        );
    }
    keeper
}

/// The first directory that has all of PostgreSQL's server programs.
pub(crate) fn find_programs() -> Option<PathBuf> {
    candidates().into_iter().find(|directory| {
        PROGRAMS
            .iter()
            .all(|program| directory.join(program).is_file())
    })
}

/// In order: `pg_config --bindir`, the directories of common packages (newest first), and `PATH`.
fn candidates() -> Vec<PathBuf> {
    let mut found = Vec::new();
    if let Ok(output) = Command::new("pg_config").arg("--bindir").output() {
        found.push(PathBuf::from(
            String::from_utf8_lossy(&output.stdout).trim(),
        ));
    }
    found.extend(
        versions_in("/usr/lib/postgresql", "")
            .into_iter()
            .map(|version| version.join("bin")),
    );
    found.extend(
        versions_in("/usr", "pgsql-")
            .into_iter()
            .map(|version| version.join("bin")),
    );
    for cellar in ["/opt/homebrew/opt", "/usr/local/opt"] {
        found.extend(
            versions_in(cellar, "postgresql@")
                .into_iter()
                .map(|version| version.join("bin")),
        );
    }
    // Resolve links, because initdb looks for the other programs beside itself.
    let path = search_path();
    let linked = env::split_paths(&path)
        .filter_map(|directory| directory.join("initdb").canonicalize().ok());
    found.extend(linked.filter_map(|program| program.parent().map(Path::to_path_buf)));
    found
}

/// The value of `PATH`.
#[expect(clippy::disallowed_methods, reason = "not a setting of the service")]
fn search_path() -> OsString {
    env::var_os("PATH").unwrap_or_else(|| "/usr/bin:/bin".into())
}

/// The directories `<parent>/<prefix><number>`, highest number first.
fn versions_in(parent: &str, prefix: &str) -> Vec<PathBuf> {
    let entries = std::fs::read_dir(parent).into_iter().flatten().flatten();
    let mut versions: Vec<(u32, PathBuf)> = entries
        .filter_map(|entry| {
            let name = entry.file_name().into_string().ok()?;
            let number = name.strip_prefix(prefix)?.parse().ok()?;
            Some((number, entry.path()))
        })
        .collect();
    versions.sort_by_key(|(number, _)| std::cmp::Reverse(*number));
    versions.into_iter().map(|(_, path)| path).collect()
}

/// The user and group for the server when the tests run as root, which PostgreSQL does not allow.
pub fn unprivileged_user() -> Option<(u32, u32)> {
    if id(&["-u"]) != Some(0) {
        return None;
    }
    let number = |user: &str| Some((id(&["-u", user])?, id(&["-g", user])?));
    Some(
        number("postgres")
            .or_else(|| number("nobody"))
            .expect("a system has a user postgres or nobody"),
    )
}

/// The number that `id` prints.
fn id(arguments: &[&str]) -> Option<u32> {
    let output = Command::new("id").args(arguments).output().ok()?;
    String::from_utf8_lossy(&output.stdout).trim().parse().ok()
}
