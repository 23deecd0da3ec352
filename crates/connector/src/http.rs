//! The HTTP client for ERPs and shops: one connection per request, no retries or redirects.
//! A failure says whether the request was not sent or its outcome is unknown.
//!
//! It uses hyper directly, because reqwest cannot stop writing at a deadline: see
//! `docs/decisions/0030-no-write-after-the-deadline.md`.

use std::fmt::Display;
use std::io;
use std::pin::pin;
use std::sync::Arc;
use std::time::{Duration, Instant};

use futures_util::future::{Either, FutureExt, select};
use http_body_util::BodyExt;
use hyper::body::Incoming;
use hyper::client::conn::http1;
use hyper::header::{ACCEPT, HOST, HeaderValue, USER_AGENT};
use hyper::http::request::Builder;
use hyper_util::rt::TokioIo;
use tokio::io::AsyncWriteExt;
use tokio::time::timeout_at;
use tokio_rustls::TlsConnector;
use url::{Position, Url};

use super::Failure;
use crate::deadline::await_response;
use crate::socket::{Endpoint, Socket, Stream};
use crate::{Redactor, Secrets, address, tls, traceparent};

mod proxy;
mod response;
#[cfg(test)]
mod tests;

pub use proxy::{InvalidProxy, Proxy};
pub use response::{Response, html_title, retry_after};

/// The value of `User-Agent`.
const PRODUCT: &str = concat!("order-service/", env!("CARGO_PKG_VERSION"));

/// Covers DNS, TCP, a proxy's tunnel and TLS. A resolver falls back to its second server only after
/// five seconds.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(7);

/// The default limit of a response body, in bytes.
const MAX_RESPONSE: usize = 64 * 1024;

/// The byte order mark in UTF-8.
const BYTE_ORDER_MARK: &[u8] = "\u{feff}".as_bytes();

/// An HTTP request. It has no `Debug`, because its headers hold secrets.
#[must_use]
pub struct Request {
    url: Url,
    head: Builder,
    body: String,
    timeout: Option<Duration>,
    max_response: usize,
    accepts_late_response: bool,
}

impl Request {
    /// A request without a body.
    pub fn new(method: &str, url: Url) -> Request {
        let head = Builder::new()
            .method(method)
            .uri(&url[Position::BeforePath..Position::AfterQuery])
            .header(HOST, &url[Position::BeforeHost..Position::AfterPort])
            .header(USER_AGENT, PRODUCT);
        Request {
            url,
            head,
            body: String::new(),
            timeout: None,
            max_response: MAX_RESPONSE,
            accepts_late_response: false,
        }
    }

    /// Adds a header. An invalid name or value fails when the request is sent.
    pub fn header(self, name: &str, value: impl Display) -> Request {
        Request {
            head: self.head.header(name, value.to_string()),
            ..self
        }
    }

    /// Sets the body.
    pub fn body(self, body: String) -> Request {
        Request { body, ..self }
    }

    /// Overrides the client's timeout.
    pub fn timeout(self, timeout: Duration) -> Request {
        Request {
            timeout: Some(timeout),
            ..self
        }
    }

    /// Truncates the response body to this many bytes, instead of 64 KiB.
    pub fn max_response(self, bytes: usize) -> Request {
        Request {
            max_response: bytes,
            ..self
        }
    }

    /// Accepts a response that arrived while this process was frozen past the timeout. That is
    /// right for a write, whose result stays true, but not for a lookup, which may be stale.
    pub fn accept_late_response(self) -> Request {
        Request {
            accepts_late_response: true,
            ..self
        }
    }
}

model::token_enum! {
    /// Whom a [`Client`] talks to, as the texts of its failures name it.
    pub enum Peer {
        /// An ERP's API or webhook.
        Erp = "the ERP",
        /// A shop's API or webhook.
        Shop = "the shop",
        /// The incoming webhook of the operators' chat.
        Chat = "the webhook",
        /// This service, at its public URL.
        Service = "the service",
        /// The provider of the desk's single sign-on.
        IdentityProvider = "the identity provider",
    }
}

/// The HTTP client. Cheap to clone.
#[derive(Clone)]
pub struct Client {
    tls: TlsConnector,
    timeout: Duration,
    allow_private: bool,
    proxy: Option<Proxy>,
    peer: Peer,
    redactor: Redactor,
}

impl Client {
    /// `timeout` covers a whole request. `allow_private` permits private addresses and `http://`.
    ///
    /// # Panics
    /// If the system has no root certificates: see [`require_root_certificates`].
    #[must_use]
    pub fn new(timeout: Duration, allow_private: bool) -> Client {
        let mut tls = tls::client_config()
            .expect("the system has root certificates; if not, install ca-certificates");
        tls.alpn_protocols = vec![b"http/1.1".to_vec()];
        Client {
            tls: Arc::new(tls).into(),
            timeout,
            allow_private,
            proxy: None,
            peer: Peer::Erp,
            redactor: Redactor::default(),
        }
    }

    /// The same client, which sends HTTPS requests through this proxy.
    #[must_use]
    pub fn with_proxy(self, proxy: Option<Proxy>) -> Client {
        Client { proxy, ..self }
    }

    /// The same client, whose responses are [quoted](Response::quote) without these secrets.
    #[must_use]
    pub fn redacting(self, secrets: &Secrets) -> Client {
        Client {
            redactor: Redactor::new(secrets),
            ..self
        }
    }

    /// The same client for the connection at `url`. A token in that URL counts as a secret too.
    #[must_use]
    pub fn redacting_url(&self, url: &Url) -> Client {
        Client {
            redactor: self.redactor.with_url(url),
            ..self.clone()
        }
    }

    /// What removes the secrets from a quote, for a caller that no longer has the [`Response`].
    #[must_use]
    pub fn redactor(&self) -> &Redactor {
        &self.redactor
    }

    /// The same client for another peer. A new client talks to an ERP.
    #[must_use]
    pub fn with_peer(&self, peer: Peer) -> Client {
        Client {
            peer,
            ..self.clone()
        }
    }

    /// The same client for one connection. If `is_allowed`, it also permits private addresses and
    /// `http://`. Otherwise it permits what this client permits.
    #[must_use]
    pub fn allowing_private(&self, is_allowed: bool) -> Client {
        Client {
            allow_private: self.allow_private || is_allowed,
            ..self.clone()
        }
    }

    /// The kind of system that this client talks to, as its error messages name it.
    #[must_use]
    pub fn peer(&self) -> Peer {
        self.peer
    }

    /// Parses a configured URL and validates its scheme and host, without resolving it.
    pub fn check(&self, url: &str) -> Result<Url, Failure> {
        let misconfigured = |text: &str| Failure::Misconfigured(text.to_owned());
        let url = Url::parse(url).map_err(|_| misconfigured("the connection's URL is invalid"))?;
        let allowed = url.scheme() == "https" || (self.allow_private && url.scheme() == "http");
        if !allowed {
            return Err(misconfigured(
                "the URL must start with https://; http:// requires --allow-private",
            ));
        }
        address::host(&url, self.allow_private)?;
        Ok(url)
    }

    /// Sends the request once. Nothing is written after the timeout, or once the future is dropped.
    ///
    /// # Errors
    /// [`Failure::Unknown`] if the request may have arrived. With any other failure it was not
    /// sent.
    pub async fn send(&self, request: Request) -> Result<Response, Failure> {
        let deadline = Instant::now() + request.timeout.unwrap_or(self.timeout);
        let accepts_late_response = request.accepts_late_response;
        let response = Box::pin(self.connect_and_send(request, deadline));
        let response = if accepts_late_response {
            await_response(deadline, response).await
        } else {
            timeout_at(deadline.into(), response).await
        };

        let mut response = response.unwrap_or_else(|_| Err(response_timeout(self.peer)))?;
        response.redactor = self.redactor.clone();
        Ok(response)
    }

    async fn connect_and_send(
        &self,
        request: Request,
        deadline: Instant,
    ) -> Result<Response, Failure> {
        let peer = self.peer;
        let Request {
            url,
            mut head,
            body,
            max_response,
            ..
        } = request;
        if let Some(trace) = traceparent::current() {
            for (name, value) in traceparent::headers(&trace) {
                head = head.header(name, value);
            }
        }
        let body_length = body.len();
        let invalid =
            |_| Failure::Misconfigured("these settings produce an invalid HTTP request".to_owned());
        let mut request = head.body(body).map_err(invalid)?;
        // Some firewalls block clients that send no `Accept`.
        request
            .headers_mut()
            .entry(ACCEPT)
            .or_insert(HeaderValue::from_static("*/*"));

        // Connecting times out before the request does, so that it is reported as "not sent".
        let connect_by = Instant::now() + CONNECT_TIMEOUT.min(self.timeout / 2);
        let host = address::host(&url, self.allow_private)?;
        let server = Endpoint {
            role: peer.as_str(),
            host: &host,
            port: url.port_or_known_default().unwrap_or_default(),
        };
        let timed_out = || server.not_connected(io::ErrorKind::TimedOut);

        let tunnel = self
            .proxy
            .as_ref()
            .and_then(|proxy| proxy.tunnel_to(url.scheme(), server));
        let mut socket = if let Some(tunnel) = tunnel {
            tunnel
                .open(self.allow_private, connect_by, deadline)
                .await?
        } else {
            let socket = Socket::connect(server, self.allow_private, deadline);
            timeout_at(connect_by.into(), socket)
                .await
                .map_err(|_| timed_out())??
        };
        let stream: Box<dyn Stream + '_> = if url.scheme() == "http" {
            Box::new(&mut socket)
        } else {
            let handshake = tls::handshake(&self.tls, server, &mut socket);
            Box::new(
                timeout_at(connect_by.into(), handshake)
                    .await
                    .map_err(|_| timed_out())??,
            )
        };
        // After a freeze, a connection that is ready wins against a timer that has expired.
        if Instant::now() >= deadline {
            return Err(timed_out());
        }

        let response = exchange(stream, request, max_response).await;
        let response = response.map_err(|error| {
            // With TLS 1.3, a server that wants a client certificate only says so at this point.
            Failure::Unknown(tls::explain(server, &error).unwrap_or_else(|| {
                format!("the connection closed before {peer}'s response was complete")
            }))
        })?;
        if (200..300).contains(&response.status) {
            if socket.flushed_bytes() <= body_length {
                return Err(Failure::Unknown(format!(
                    "{peer} reported success without reading the whole request"
                )));
            }
            // An orderly close lets the kernel deliver what it still holds.
            let _ = socket.shutdown().await;
        }
        Ok(response)
    }
}

/// Sends the request and reads the response. The connection is polled here instead of being
/// spawned, so it ends with this future.
async fn exchange(
    stream: impl Stream,
    request: hyper::Request<String>,
    limit: usize,
) -> hyper::Result<Response> {
    let started = Instant::now();
    let (mut sender, connection) = http1::handshake(TokioIo::new(stream)).await?;
    let response =
        pin!(
            async move { read_response(sender.send_request(request).await?, limit, started).await }
        );
    match select(response, connection).await {
        // A server may acknowledge a request before it has read the body. It still needs the rest.
        Either::Left((Ok(response), connection)) if (200..300).contains(&response.status) => {
            let _ = connection.await;
            Ok(response)
        }
        Either::Left((response, connection)) => {
            // Closes the connection in an orderly way if that needs no waiting.
            drop(connection.now_or_never());
            response
        }
        Either::Right((_, response)) => response.await,
    }
}

async fn read_response(
    response: hyper::Response<Incoming>,
    limit: usize,
    started: Instant,
) -> hyper::Result<Response> {
    let (head, mut frames) = response.into_parts();
    let status = head.status.as_u16();
    let mut body = Vec::new();
    while body.len() <= limit {
        match frames.frame().await {
            None => break,
            // An overloaded server often closes the connection early, and the status says enough.
            Some(Err(_)) if matches!(status, 429 | 503) => break,
            Some(frame) => body.extend_from_slice(&frame?.into_data().unwrap_or_default()),
        }
    }
    let truncated_at = (body.len() > limit).then_some(limit);
    body.truncate(limit);

    // Some ERPs put a byte order mark before their JSON, which a reader may ignore (RFC 8259,
    // section 8.1). PHP writes one for each included file that has it.
    let marks = body
        .chunks(BYTE_ORDER_MARK.len())
        .take_while(|chunk| *chunk == BYTE_ORDER_MARK)
        .count();
    body.drain(..marks * BYTE_ORDER_MARK.len());

    let body = String::from_utf8_lossy_owned(body);
    Ok(Response {
        status,
        headers: head.headers,
        body,
        truncated_at,
        elapsed: started.elapsed(),
        redactor: Redactor::default(),
    })
}

/// The failure of a request that timed out and may have arrived.
#[must_use]
pub fn response_timeout(peer: Peer) -> Failure {
    Failure::Unknown(format!("{peer} did not respond in time"))
}

/// Turns "outcome unknown" into "not delivered", for a request that cannot have delivered the
/// message: a read, or a preparatory step.
#[must_use]
pub fn nothing_changed(failure: Failure) -> Failure {
    match failure {
        Failure::Unknown(detail) => Failure::NotDelivered(detail),
        known => known,
    }
}

/// Validates the API key in the variable `name` as a bearer token (RFC 6750, section 2.1).
pub fn bearer_key(name: &str, key: &str, erp: &str) -> Result<String, Failure> {
    let key = key.trim();
    if key.is_empty() || !key.bytes().all(|byte| byte.is_ascii_graphic()) {
        return Err(Failure::Misconfigured(format!(
            "{name} is not a valid {erp} API key: expected non-empty ASCII without spaces"
        )));
    }
    Ok(key.to_owned())
}

/// Checks at startup that TLS can work. The error says how to fix it.
pub fn require_root_certificates() -> Result<(), &'static str> {
    tls::client_config().map(drop).map_err(
        |_| "no root certificates were found; install ca-certificates, or name a PEM file in SSL_CERT_FILE",
    )
}
