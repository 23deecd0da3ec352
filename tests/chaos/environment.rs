//! The environment of one run: a database, the service's processes, an ERP, and the lossy proxies
//! between them.

use std::fs;
use std::net::{Ipv4Addr, SocketAddr};
use std::path::{Path, PathBuf};
use std::process::ExitStatus;
use std::sync::Arc;

use tempfile::TempDir;

use crate::dns::{self, Dns};
use crate::edits::EditingShop;
use crate::erp::{Erp, Promise, Responses};
use crate::network;
use crate::scenarios::{Place, Scenario, Topology, With};
use crate::volume::Volume;
use support::cluster::{Cluster, Frozen};
use support::database::Database;
use support::lossy_proxy::LossyProxy;
use support::nginx::Nginx;
use support::ports::free_port;
use support::process::{self, Process, signal};
use support::proxy::Proxy;
use support::samples::{self, Sample, SampleReceiver};
use support::woocommerce;

/// The PostgreSQL database of every run.
pub const DATABASE: &str = "orders";
/// The tenant of every run.
pub const TENANT: &str = "acme";
/// The channel whose shop is notified of shipments.
pub const CHANNEL: &str = "web";
const CLIENT: &str = "shop";
const SCOPES: &str = "orders:write,orders:read,payments:write,payments:read,stock:write,stock:read,operations:read,operations:manage,shipments:write";
const SECRET: (&str, &str) = ("ORDERS_SECRET_HOOK", samples::SECRET);

/// Short timeouts in production's proportions: a request to the ERP ends before its lease, and the
/// settle window outlasts any request. The response TTL is shorter than a clock step.
const SETTINGS: [(&str, &str); 12] = [
    ("ORDERS_RELAY", "on"),
    ("ORDERS_CLEANER_INTERVAL", "1s"),
    ("ORDERS_RESPONSE_TTL", "30m"),
    ("ORDERS_POOL_TIMEOUT", "1s"),
    ("ORDERS_ERP_ALLOW_PRIVATE", "on"),
    ("ORDERS_ERP_TIMEOUT", "1s"),
    ("ORDERS_ERP_SETTLE", "6s"),
    ("ORDERS_LEASE", "4s"),
    ("ORDERS_RETRY_BASE", "20ms"),
    ("ORDERS_RETRY_CAP", "500ms"),
    ("ORDERS_RETRY_ATTEMPTS", "1000"),
    ("ORDERS_RELAY_INTERVAL", "50ms"),
];

/// The environment. Fields are dropped in the order of declaration.
pub struct Environment {
    /// The proxy between the shop and the service.
    pub front: LossyProxy,
    /// The proxy before the processes, where there is one.
    pub nginx: Option<Nginx>,
    /// The serving processes.
    pub services: Vec<Service>,
    /// The relay, if it is a separate process.
    pub relay: Option<Service>,
    /// The proxy between the service and the ERP.
    pub erp_proxy: LossyProxy,
    /// The ERP.
    pub erp: Erp,
    /// The proxy between the service and the ERP of the editing shop.
    pub editing_erp_proxy: LossyProxy,
    /// The ERP of the editing shop.
    pub editing_erp: SampleReceiver,
    /// The proxy in front of PostgreSQL, if any.
    pub database_proxy: Option<Proxy>,
    /// Hostname resolution, if the scenario controls it.
    pub dns: Option<Dns>,
    /// A primary that stays frozen until the end of the run.
    pub frozen: Option<Frozen>,
    /// The database servers. The last one is, or becomes, the primary.
    pub servers: Vec<Cluster>,
    /// The file system of the database, where it is small.
    pub volume: Option<Volume>,
    /// The API key of the shop.
    pub api_key: String,
    /// The shop of a second tenant.
    pub editing_shop: Arc<EditingShop>,
    /// What the ERP guarantees.
    pub promise: Promise,
    sqlite: Option<String>,
    home: TempDir,
}

/// A process of the service at a fixed address, which can be ended and started again.
pub struct Service {
    task: Task,
    url: String,
    settings: Vec<(String, String)>,
    /// Where it listens.
    pub address: SocketAddr,
    /// Its libfaketime offset file, if any.
    pub clock: Option<PathBuf>,
    process: Option<Process>,
}

#[derive(Clone, Copy)]
enum Task {
    Serve,
    Relay,
}

impl Environment {
    /// Sets up the environment of a scenario.
    pub fn set(scenario: &Scenario, topology: &Topology, seed: u64, promise: Promise) -> Self {
        let home = tempfile::Builder::new()
            .prefix("orders-bench-")
            .tempdir()
            .expect("a directory for the run");
        let mut place = Storage::make(topology, home.path());
        let responses = match scenario.wrong_responses {
            Some(_) => Responses::Wrong,
            None => Responses::Right,
        };
        let erp = Erp::start(home.path(), promise, responses);
        let erp_proxy = network::proxy(seed, "erp", vec![erp.address()], scenario.erp_faults);
        let editing_erp = SampleReceiver::start(Sample::Erp);
        let editing_erp_proxy = network::proxy(
            seed,
            "editing erp",
            vec![editing_erp.address()],
            scenario.erp_faults,
        );
        let dns = (topology.with == With::Dns).then(Dns::cover);
        let host = if dns.is_some() { dns::ERP } else { "127.0.0.1" };
        let [hook, editing_hook] = [&erp_proxy, &editing_erp_proxy]
            .map(|proxy| format!("http://{host}:{}/hooks", proxy.address().port()));
        let (api_key, editing_shop) = prepare(&place.url, &hook, &editing_hook, promise);
        let mut services: Vec<Service> = (0..topology.processes)
            .map(|number| Service::new(Task::Serve, &place.url, topology, home.path(), number))
            .collect();
        services.iter_mut().for_each(Service::start);
        let relay = (topology.with == With::RelayApart).then(|| {
            let mut relay = Service::new(
                Task::Relay,
                &place.url,
                topology,
                home.path(),
                topology.processes,
            );
            relay.start();
            relay
        });
        let addresses: Vec<SocketAddr> = services.iter().map(|service| service.address).collect();
        let nginx = (topology.with == With::Nginx).then(|| Nginx::start(&addresses));
        let targets = nginx
            .as_ref()
            .map_or(addresses, |nginx| vec![nginx.address()]);
        Self {
            front: network::proxy(seed, "shop", targets, scenario.client_faults),
            nginx,
            services,
            relay,
            erp_proxy,
            erp,
            editing_erp_proxy,
            editing_erp,
            database_proxy: place.wire.take(),
            dns,
            frozen: None,
            servers: place.servers,
            volume: place.volume,
            api_key,
            editing_shop: Arc::new(editing_shop),
            promise,
            sqlite: place.sqlite,
            home,
        }
    }

    /// The directory of the run.
    pub fn home(&self) -> &Path {
        self.home.path()
    }

    /// A new direct connection to the database, past every proxy.
    pub fn database(&self) -> Database {
        match (&self.sqlite, self.servers.last()) {
            (Some(url), _) => Database::guest(url),
            (None, Some(server)) => Database::guest(&server.url(DATABASE)),
            (None, None) => panic!("a run has a database"),
        }
    }

    /// The addresses that bypass the lossy proxy.
    pub fn addresses(&self) -> Vec<SocketAddr> {
        let direct = self.services.iter().map(|service| service.address);
        direct
            .chain(self.nginx.iter().map(Nginx::address))
            .collect()
    }

    /// All logs, for a run that failed.
    pub fn logs(&self) -> String {
        let services = self.services.iter().chain(&self.relay).map(Service::log);
        let nginx = self.nginx.iter().map(Nginx::log);
        services
            .chain(self.servers.iter().map(Cluster::log))
            .chain(nginx)
            .collect::<Vec<_>>()
            .join("\n----\n")
    }
}

/// The database of an environment.
struct Storage {
    url: String,
    sqlite: Option<String>,
    servers: Vec<Cluster>,
    volume: Option<Volume>,
    wire: Option<Proxy>,
}

impl Storage {
    fn make(topology: &Topology, home: &Path) -> Self {
        let none = Self {
            url: String::new(),
            sqlite: None,
            servers: Vec::new(),
            volume: None,
            wire: None,
        };
        let sqlite =
            |directory: &Path| format!("sqlite://{}", directory.join("orders.db").display());
        let postgres = |place: Option<&Path>| {
            let server = Cluster::durable(place);
            server.execute(&format!("CREATE DATABASE {DATABASE}"));
            (server.url(DATABASE), vec![server])
        };
        match topology.place {
            Place::Sqlite => Self {
                url: sqlite(home),
                sqlite: Some(sqlite(home)),
                ..none
            },
            Place::SqliteOnVolume => {
                let volume = Volume::mount(64);
                let url = sqlite(volume.path());
                Self {
                    url: url.clone(),
                    sqlite: Some(url),
                    volume: Some(volume),
                    ..none
                }
            }
            Place::Postgres => {
                let (url, servers) = postgres(None);
                Self {
                    url,
                    servers,
                    ..none
                }
            }
            Place::PostgresOnVolume => {
                let volume = Volume::mount(128);
                let (url, servers) = postgres(Some(volume.path()));
                Self {
                    url,
                    servers,
                    volume: Some(volume),
                    ..none
                }
            }
            Place::PostgresBehindProxy => {
                let (direct, servers) = postgres(None);
                let (wire, url) = Proxy::to(&direct);
                Self {
                    url,
                    servers,
                    wire: Some(wire),
                    ..none
                }
            }
            Place::PostgresPair => {
                let (_, mut servers) = postgres(None);
                servers.push(servers[0].standby());
                Self {
                    url: servers[0].failover_url(&servers[1], DATABASE),
                    servers,
                    ..none
                }
            }
        }
    }
}

/// Migrates the database, makes the shop's API key and connects the ERPs and the shops, all by the
/// program itself.
fn prepare(url: &str, hook: &str, editing_hook: &str, promise: Promise) -> (String, EditingShop) {
    let settings = [
        SECRET,
        woocommerce::SECRET,
        ("ORDERS_ERP_ALLOW_PRIVATE", "on"),
    ];
    let run = |arguments: &[&str]| {
        let done = process::run(url, arguments, &settings);
        assert!(
            done.status.success(),
            "{arguments:?}: {}",
            String::from_utf8_lossy(&done.stderr)
        );
        String::from_utf8_lossy(&done.stdout).trim().to_owned()
    };
    run(&["migrate"]);
    let api_key = run(&[
        "key", "add", "--tenant", TENANT, "--client", CLIENT, "--scopes", SCOPES,
    ]);
    let webhook = [
        "--kind",
        "webhook",
        "--url",
        hook,
        "--secret-env",
        SECRET.0,
        "--unknown-outcome",
        promise.word(),
    ];
    run(&[&["erp", "set", "--tenant", TENANT], &webhook[..]].concat());
    run(&[
        &["shop", "notify", "--tenant", TENANT, "--channel", CHANNEL],
        &webhook[..],
    ]
    .concat());
    (api_key, EditingShop::connect(run, editing_hook, SECRET.0))
}

impl Service {
    fn new(task: Task, url: &str, topology: &Topology, home: &Path, number: usize) -> Self {
        let address = SocketAddr::from((Ipv4Addr::LOCALHOST, free_port()));
        let own = [
            SECRET,
            woocommerce::SECRET,
            ("ORDERS_BIND", &address.to_string()),
        ]
        .map(|(name, value)| (name.to_owned(), value.to_owned()));
        let mut settings: Vec<(String, String)> = SETTINGS
            .iter()
            .map(|(name, value)| ((*name).to_owned(), (*value).to_owned()))
            .chain(own)
            .collect();
        let mut set = |name: &str, value: String| {
            settings.retain(|(known, _)| known != name);
            settings.push((name.to_owned(), value));
        };
        if topology.with == With::RelayApart && matches!(task, Task::Serve) {
            set("ORDERS_RELAY", "off".to_owned());
        }
        if topology.with == With::ShortSettleWindow {
            set("ORDERS_ERP_SETTLE", "2s".to_owned());
        }
        if topology.with == With::SmallPool {
            set("ORDERS_POOL_SIZE", "2".to_owned());
            set("ORDERS_POOL_TIMEOUT", "50ms".to_owned());
        }
        let clock =
            (topology.with == With::OwnClocks).then(|| home.join(format!("clock-{number}")));
        if let Some(file) = &clock {
            fs::write(file, "+0").expect("the directory is ours");
            set(
                "LD_PRELOAD",
                library()
                    .expect("looked for before the run")
                    .display()
                    .to_string(),
            );
            set("FAKETIME_TIMESTAMP_FILE", file.display().to_string());
            set("FAKETIME_CACHE_DURATION", "1".to_owned());
            // Setting the wall clock does not move the monotonic clock.
            set("FAKETIME_DONT_FAKE_MONOTONIC", "1".to_owned());
        }
        Self {
            task,
            url: url.to_owned(),
            settings,
            address,
            clock,
            process: None,
        }
    }

    /// Makes an API key in its database.
    pub fn key(&self, tenant: &str, client: &str, scopes: &str) -> String {
        let arguments = [
            "key", "add", "--tenant", tenant, "--client", client, "--scopes", scopes,
        ];
        let made = process::run(&self.url, &arguments, &[]);
        assert!(
            made.status.success(),
            "{}",
            String::from_utf8_lossy(&made.stderr)
        );
        String::from_utf8_lossy(&made.stdout).trim().to_owned()
    }

    /// The id of its process.
    pub fn id(&self) -> u32 {
        self.process.as_ref().expect("it runs").id()
    }

    /// Starts it, and returns when it is ready.
    pub fn start(&mut self) {
        self.spawn();
        let process = self.process.as_mut().expect("it was started");
        match self.task {
            Task::Serve => process.until_ready(),
            Task::Relay => process.until_logged("relay started"),
        }
    }

    /// Starts it, and waits for nothing.
    pub fn spawn(&mut self) {
        let settings: Vec<(&str, &str)> = self
            .settings
            .iter()
            .map(|(name, value)| (name.as_str(), value.as_str()))
            .collect();
        self.process = Some(match self.task {
            Task::Serve => Process::spawn(&self.url, &settings),
            Task::Relay => Process::relay(&self.url, &settings),
        });
    }

    /// Waits until it ends by itself.
    pub fn wait(&mut self) -> ExitStatus {
        self.process.as_mut().expect("it was started").wait()
    }

    /// Ends it at once (SIGKILL).
    pub fn kill(&mut self) {
        self.process.take().expect("it runs").kill();
    }

    /// Asks it to stop (SIGTERM), and returns how it ended.
    pub fn terminate(&mut self) -> ExitStatus {
        self.process.take().expect("it runs").terminate().0
    }

    /// Sends it a signal that it survives.
    pub fn signal(&self, name: &str) {
        let process = self.process.as_ref().expect("it runs");
        assert!(signal(name, process.id()), "the process is ours");
    }

    /// Whether it still runs.
    pub fn runs(&mut self) -> bool {
        self.process
            .as_mut()
            .is_some_and(|process| process.ended().is_none())
    }

    /// What it has logged since it was started last.
    pub fn log(&self) -> String {
        self.process.as_ref().map_or_default(Process::log)
    }
}

/// The path of libfaketime, if it is installed.
pub fn library() -> Option<PathBuf> {
    let places = fs::read_dir("/usr/lib")
        .into_iter()
        .flatten()
        .flatten()
        .map(|entry| entry.path());
    places
        .map(|place| place.join("faketime/libfaketimeMT.so.1"))
        .find(|file| file.is_file())
}
