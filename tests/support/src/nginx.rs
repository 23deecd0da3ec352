//! A real nginx in front of several processes. It retries a failed command on the next one.

use std::fmt::Write;
use std::fs::{self, File};
use std::net::{Ipv4Addr, SocketAddr, TcpStream};
use std::process::{Child, Command, Stdio};
use std::time::Duration;

use tempfile::TempDir;

use super::needs;
use super::ports::free_port;
use super::wait::until;

const LIMIT: Duration = Duration::from_secs(20);

/// The proxy. It is killed when dropped.
pub struct Nginx {
    address: SocketAddr,
    redirect_address: SocketAddr,
    process: Child,
    home: TempDir,
}

impl Nginx {
    /// Starts it in front of these processes.
    pub fn start(services: &[SocketAddr]) -> Self {
        needs::program("nginx");

        let home = tempfile::Builder::new()
            .prefix("orders-nginx-")
            .tempdir()
            .expect("a directory for nginx");
        let address = SocketAddr::from((Ipv4Addr::LOCALHOST, free_port()));
        let redirect_address = SocketAddr::from((Ipv4Addr::LOCALHOST, free_port()));
        let place = home.path().display().to_string();
        let file = home.path().join("nginx.conf");
        fs::write(
            &file,
            configuration(&place, address, redirect_address, services),
        )
        .expect("the directory is ours");
        let log = File::create(home.path().join("output")).expect("the directory is ours");
        let process = Command::new("nginx")
            .args(["-p", &place, "-c"])
            .arg(&file)
            .args(["-e", &format!("{place}/error.log")])
            .stdin(Stdio::null())
            .stderr(log)
            .spawn()
            .expect("nginx starts");
        let mut nginx = Self {
            address,
            redirect_address,
            process,
            home,
        };
        until(LIMIT, "nginx listens", || {
            let exit = nginx.process.try_wait().expect("nginx is our child");
            assert!(exit.is_none(), "nginx has ended: {}", nginx.log());
            TcpStream::connect(address).is_ok()
        });
        nginx
    }

    /// Where it listens.
    pub fn address(&self) -> SocketAddr {
        self.address
    }

    /// The sample's port 80, which rejects the API and redirects everything else to HTTPS.
    pub fn redirect_address(&self) -> SocketAddr {
        self.redirect_address
    }

    /// Its access log, in the sample's format.
    pub fn access_log(&self) -> String {
        fs::read_to_string(self.home.path().join("access.log")).expect("nginx has created it")
    }

    /// Its error log.
    pub fn log(&self) -> String {
        ["output", "error.log"]
            .map(|name| fs::read_to_string(self.home.path().join(name)).unwrap_or_default())
            .join("")
    }
}

impl Drop for Nginx {
    fn drop(&mut self) {
        // Both fail only where it has ended already.
        let _ = self.process.kill();
        let _ = self.process.wait();
    }
}

/// The file that operators copy.
const SAMPLE: &str = include_str!("../../../deploy/nginx.conf");

/// The sample with other addresses, without TLS, and as a single process. Its timeout is shorter
/// than the shop's, so nginx retries first.
fn configuration(
    home: &str,
    address: SocketAddr,
    redirect_address: SocketAddr,
    services: &[SocketAddr],
) -> String {
    let mut servers = String::new();
    for service in services {
        write!(servers, "server {service} max_fails=0; ")
            .expect("a text takes all that is written");
    }
    let mut sample = SAMPLE.to_owned();
    for (from, to) in [
        ("server 127.0.0.1:8080 max_fails=0;", servers.as_str()),
        ("listen 80;", &format!("listen {redirect_address};")),
        ("listen [::]:80;", ""),
        ("listen 443 ssl;", &format!("listen {address};")),
        ("listen [::]:443 ssl;", ""),
        ("ssl_certificate /etc/ssl/orders.example.pem;", ""),
        ("ssl_certificate_key /etc/ssl/orders.example.key;", ""),
        (
            "access_log syslog:server=unix:/dev/log,nohostname",
            &format!("access_log {home}/access.log"),
        ),
        ("proxy_connect_timeout 2s;", "proxy_connect_timeout 1s;"),
        (
            "proxy_read_timeout 75s;",
            "proxy_read_timeout 600ms; proxy_next_upstream_tries 3;",
        ),
        (
            "proxy_next_upstream error timeout non_idempotent;",
            "proxy_next_upstream error timeout http_502 http_503 non_idempotent;",
        ),
    ] {
        assert!(sample.contains(from), "deploy/nginx.conf has no '{from}'");
        sample = sample.replace(from, to);
    }
    format!(
        "daemon off;
master_process off;
pid {home}/pid;
error_log {home}/error.log warn;
events {{ worker_connections 4096; }}
http {{
    access_log off;
    client_body_temp_path {home}/body;
    proxy_temp_path {home}/proxy;
    fastcgi_temp_path {home}/fastcgi;
    scgi_temp_path {home}/scgi;
    uwsgi_temp_path {home}/uwsgi;
{sample}}}
"
    )
}
