//! A real Citus cluster on this machine: a coordinator and two workers.
//!
//! `make test-citus` sets `CITUS=1`. Every PostgreSQL database of a test then exists on all three
//! servers, and the service connects to the coordinator.

use std::sync::OnceLock;

use diesel::QueryResult;
use server::app::migrate;

use super::cluster::Cluster;
use super::database::Database;
use super::settings::config;

const SETTINGS: [&str; 4] = [
    "shared_preload_libraries = 'citus'",
    // With the default of 32, a database takes several times as long to copy.
    "citus.shard_count = 4",
    // Otherwise Citus creates a certificate, and every connection between the servers costs a handshake.
    "citus.node_conninfo = 'sslmode=disable'",
    // Each database has a background worker.
    "max_worker_processes = 64",
];

/// Whether the PostgreSQL tests run on Citus.
#[expect(clippy::disallowed_methods, reason = "not a setting of the service")]
pub fn is_enabled() -> bool {
    std::env::var_os("CITUS").is_some_and(|value| value == "1")
}

/// The running cluster.
pub struct Citus {
    /// The coordinator comes first.
    servers: [Cluster; 3],
}

impl Citus {
    /// The cluster that all tests of this process share, started on first use.
    pub fn shared() -> &'static Self {
        static CITUS: OnceLock<Citus> = OnceLock::new();
        assert!(is_enabled(), "run this test with `make test-citus`");

        CITUS.get_or_init(|| {
            let mut servers = [(); 3].map(|()| Cluster::start("--auth=md5", &SETTINGS, None));
            Cluster::share_password(&mut servers);
            Self { servers }
        })
    }

    /// The server to which the service connects.
    pub fn coordinator(&self) -> &Cluster {
        &self.servers[0]
    }

    /// The worker that has a tenant's rows.
    pub fn worker_of(&self, database: &Database, tenant: &str) -> &Cluster {
        let placement = database.rows(&format!(
            "SELECT nodeport FROM pg_dist_shard_placement \
             WHERE shardid = get_shard_id_for_distribution_column('orders', '{tenant}')"
        ));

        let has_shard = |server: &&Cluster| placement[0]["nodeport"] == server.port();
        let worker = self.servers.iter().find(has_shard);
        worker.expect("the shard is on one of the servers")
    }

    /// Creates a database without tables, and returns its name.
    pub(crate) fn empty_database(&self) -> String {
        static TEMPLATE: OnceLock<String> = OnceLock::new();

        self.copy(TEMPLATE.get_or_init(|| {
            let name = self.create("");
            for server in &self.servers {
                Database::guest(&server.url(&name)).execute("CREATE EXTENSION citus");
            }

            let coordinator = Database::guest(&self.coordinator().url(&name));
            let functions = [
                "citus_set_coordinator_host",
                "citus_add_node",
                "citus_add_node",
            ];
            for (function, server) in functions.iter().zip(&self.servers) {
                let port = server.port();
                coordinator.execute(&format!("SELECT {function}('127.0.0.1', {port})"));
            }
            self.make_template(name)
        }))
    }

    /// Creates a database whose tables are migrated and distributed, and returns its name.
    pub(crate) fn migrated_database(&self) -> String {
        static TEMPLATE: OnceLock<String> = OnceLock::new();

        self.copy(TEMPLATE.get_or_init(|| {
            let name = self.empty_database();
            migrate(&config(&self.coordinator().url(&name), &[]).database)
                .expect("the migrations apply to an empty database");
            self.make_template(name)
        }))
    }

    /// Drops a database on every server.
    pub(crate) fn drop_database(&self, name: &str) -> QueryResult<()> {
        let statement = format!("DROP DATABASE IF EXISTS \"{name}\" WITH (FORCE)");

        // Citus starts a background worker for each database, and one that is just starting escapes
        // the first attempt.
        self.servers.iter().try_for_each(|server| {
            let drop = || server.administer(&statement);
            drop().or_else(|_| drop()).or_else(|_| drop())
        })
    }

    /// A database can be copied only while nobody is connected to it, not even Citus itself.
    fn make_template(&self, name: String) -> String {
        for server in &self.servers {
            server.close_database(&name);
        }
        name
    }

    /// Citus knows its nodes by host and port alone, so the three copies form a cluster again.
    fn copy(&self, template: &str) -> String {
        self.create(&format!("TEMPLATE \"{template}\" STRATEGY FILE_COPY"))
    }

    fn create(&self, options: &str) -> String {
        let name = self.coordinator().create(options);
        for worker in &self.servers[1..] {
            worker.execute(&format!("CREATE DATABASE \"{name}\" {options}"));
        }
        name
    }
}
