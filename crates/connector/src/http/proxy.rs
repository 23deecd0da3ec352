//! The outbound proxy of `HTTPS_PROXY`. It only opens a tunnel (RFC 9110, section 9.3.6), so TLS
//! stays end to end, and a failure here means that the request wasn't sent.

use std::fmt;
use std::io;
use std::net::{IpAddr, SocketAddr};
use std::pin::pin;
use std::sync::Arc;
use std::time::Instant;

use futures_util::future::{Either, select};
use hyper::StatusCode;
use hyper::client::conn::http1;
use hyper::header::{HOST, HeaderValue, PROXY_AUTHORIZATION, USER_AGENT};
use hyper_util::client::proxy::matcher::Matcher;
use hyper_util::rt::TokioIo;
use tokio::time::timeout_at;
use url::Url;

use super::PRODUCT;
use crate::socket::{Endpoint, Socket, connect_any};
use crate::{Failure, address};

#[cfg(test)]
mod tests;

/// An HTTP proxy, and the hosts that bypass it. `Display` and `Debug` show only its `host:port`.
/// Cheap to clone.
#[derive(Clone)]
pub struct Proxy {
    host: Arc<str>,
    port: u16,
    matcher: Arc<Matcher>,
}

/// The proxy's URL is malformed, or has another scheme than `http`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("http://HOST:PORT or http://USER:PASSWORD@HOST:PORT, with the password percent-encoded")]
pub struct InvalidProxy;

impl Proxy {
    /// Parses the values of `HTTPS_PROXY` and `NO_PROXY`. Returns `None` if `url` is empty, or if
    /// `no_proxy` excludes every host.
    pub fn parse(url: &str, no_proxy: &str) -> Result<Option<Proxy>, InvalidProxy> {
        // The matcher's own `*` doesn't cover IP addresses.
        let excludes_all = no_proxy.split(',').any(|entry| entry.trim() == "*");
        if url.is_empty() || excludes_all {
            return Ok(None);
        }

        // Like curl, accept a bare `host:port`.
        let scheme = if url.contains("://") { "" } else { "http://" };
        let url = Url::parse(&format!("{scheme}{url}")).map_err(|_| InvalidProxy)?;

        // A path or a query may be the rest of a password with an unescaped '/' or '?'.
        if url.scheme() != "http" || url.path() != "/" || url.query().is_some() {
            return Err(InvalidProxy);
        }
        let matcher = Matcher::builder()
            .https(url.as_str())
            .no(no_proxy)
            .build_strict()
            .map_err(|_| InvalidProxy)?;

        let mut without_login = url.clone();
        without_login.set_username("").map_err(|()| InvalidProxy)?;
        without_login
            .set_password(None)
            .map_err(|()| InvalidProxy)?;
        let host = address::host(&without_login, true).map_err(|_| InvalidProxy)?;

        Ok(Some(Proxy {
            host: host.into(),
            port: url.port_or_known_default().ok_or(InvalidProxy)?,
            matcher: Arc::new(matcher),
        }))
    }

    /// The tunnel to `server`, or `None` if it's reached directly: over plain HTTP, on this
    /// machine, or because `NO_PROXY` lists it.
    pub(super) fn tunnel_to<'a>(
        &'a self,
        scheme: &str,
        server: Endpoint<'a>,
    ) -> Option<Tunnel<'a>> {
        if is_loopback(server.host) {
            return None;
        }

        let uri = format!("{scheme}://{}", server.authority()).parse().ok()?;
        let intercept = self.matcher.intercept(&uri)?;
        Some(Tunnel {
            proxy: self.endpoint(),
            server,
            authorization: intercept.basic_auth().cloned(),
        })
    }

    fn endpoint(&self) -> Endpoint<'_> {
        Endpoint {
            role: "the proxy",
            host: &self.host,
            port: self.port,
        }
    }
}

impl fmt::Display for Proxy {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.endpoint().authority())
    }
}

impl fmt::Debug for Proxy {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Proxy({self})")
    }
}

/// Whether the host is a loopback address, or a name that is reserved for one (RFC 6761).
fn is_loopback(host: &str) -> bool {
    match host.parse::<IpAddr>() {
        Ok(address) => address.to_canonical().is_loopback(),
        Err(_) => host.trim_end_matches('.').rsplit('.').next() == Some("localhost"),
    }
}

/// A way to one server through the proxy.
pub(super) struct Tunnel<'a> {
    proxy: Endpoint<'a>,
    server: Endpoint<'a>,
    authorization: Option<HeaderValue>,
}

impl Tunnel<'_> {
    /// Opens the tunnel by `connect_by`. The socket writes nothing after `deadline`.
    ///
    /// Unless `allow_private`, the proxy is asked for an address that was checked here. Given the
    /// name, it would resolve it again, and might get a private address (DNS rebinding).
    pub(super) async fn open(
        &self,
        allow_private: bool,
        connect_by: Instant,
        deadline: Instant,
    ) -> Result<Socket, Failure> {
        if allow_private {
            return self.connect(None, connect_by, deadline).await;
        }

        // A network that allows only the proxy often has no public DNS.
        let unresolved = || {
            format!(
                "the hostname '{}' cannot be resolved; if only the proxy can resolve it, connect \
                 it with --allow-private",
                self.server.host
            )
        };
        let addresses = timeout_at(connect_by.into(), self.server.resolve(false)).await;
        let addresses = addresses.map_err(|_| Failure::NotDelivered(unresolved()))??;

        connect_any(addresses, |address| {
            self.connect(Some(address), connect_by, deadline)
        })
        .await
        .unwrap_or_else(|| Err(Failure::Unreachable(unresolved())))
    }

    /// Asks the proxy for `address`, or without one for the server's name.
    async fn connect(
        &self,
        address: Option<SocketAddr>,
        connect_by: Instant,
        deadline: Instant,
    ) -> Result<Socket, Failure> {
        let Tunnel { proxy, server, .. } = self;

        // Only the settings can name the proxy, so it may have a private address.
        let socket = timeout_at(connect_by.into(), Socket::connect(*proxy, true, deadline)).await;
        let mut socket = socket.map_err(|_| proxy.not_connected(io::ErrorKind::TimedOut))??;

        let target = address.map_or_else(|| server.authority(), |address| address.to_string());
        match timeout_at(connect_by.into(), self.request(&mut socket, &target)).await {
            Ok(Ok(status)) if status.is_success() => Ok(socket),
            Ok(Ok(status)) => Err(self.refusal(status, address)),
            Ok(Err(_)) => Err(Failure::NotDelivered(format!(
                "{proxy} sent no valid response when asked for a tunnel to {server}"
            ))),
            Err(_) => Err(Failure::NotDelivered(format!(
                "{proxy} did not open a tunnel to {server} in time"
            ))),
        }
    }

    /// Sends `CONNECT`, and returns the status. `hyper_util`'s `Tunnel` hides the status, which
    /// tells a denied destination from one that is down.
    async fn request(&self, socket: &mut Socket, target: &str) -> hyper::Result<StatusCode> {
        let mut request = hyper::Request::connect(target)
            .header(HOST, target)
            .header(USER_AGENT, PRODUCT);
        if let Some(authorization) = &self.authorization {
            request = request.header(PROXY_AUTHORIZATION, authorization);
        }
        let request = request
            .body(String::new())
            .expect("a validated host and a port are a valid target");

        // A TLS server waits for the client, so hyper can't read beyond the proxy's response.
        let (mut sender, connection) = http1::handshake(TokioIo::new(socket)).await?;
        let response = pin!(sender.send_request(request));
        let connection = pin!(async { connection.without_shutdown().await.map(drop) });
        let response = match select(response, connection).await {
            Either::Left((response, _)) => response,
            Either::Right((_, response)) => response.await,
        };
        Ok(response?.status())
    }

    /// Nothing but the status is quoted, because a proxy's error page may repeat the login.
    fn refusal(&self, status: StatusCode, address: Option<SocketAddr>) -> Failure {
        let Tunnel { proxy, server, .. } = self;
        match status.as_u16() {
            // Tinyproxy answers a wrong password with 401.
            status @ (401 | 407) => Failure::Unreachable(format!(
                "{proxy} requires a valid login ({status}); check the username and password in \
                 HTTPS_PROXY"
            )),
            status @ (408 | 429 | 500..) => {
                Failure::NotDelivered(format!("{proxy} could not connect to {server} ({status})"))
            }
            status => {
                let by_address = address.map(|address| {
                    format!(
                        ". The proxy was asked for the address {address}; if it only allows \
                         hostnames, connect with --allow-private"
                    )
                });
                Failure::Unreachable(format!(
                    "{proxy} refused a tunnel to {server} ({status}); allow that host and port in \
                     the proxy, or add the host to NO_PROXY{}",
                    by_address.unwrap_or_default()
                ))
            }
        }
    }
}
