//! Outbound TCP connections, for HTTP and SMTP: only to permitted addresses, and with a write
//! deadline.
//!
//! A relay that was frozen resumes where it stopped, possibly after its lease has ended and another
//! relay has delivered the message. A timer cannot prevent that, so every write checks the clock.

use std::io;
use std::net::SocketAddr;
use std::pin::Pin;
use std::sync::{Arc, LazyLock};
use std::task::{Context, Poll, ready};
use std::time::{Duration, Instant};

use futures_util::stream::{FuturesUnordered, StreamExt};
use rustls_platform_verifier::BuilderVerifierExt;
use socket2::{SockRef, TcpKeepalive};
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::net::TcpStream;

use super::address;
use super::outcome::Failure;
use super::public_address::is_public;

/// Detects a dead peer, and keeps firewalls from dropping a connection that awaits a slow response.
const KEEPALIVE: Duration = Duration::from_secs(15);

/// How long one address is tried before the next is tried in parallel (RFC 8305, section 5).
const ATTEMPT_DELAY: Duration = Duration::from_millis(250);

/// A byte stream, with or without TLS.
pub trait Stream: AsyncRead + AsyncWrite + Unpin + Send {}

impl<S: AsyncRead + AsyncWrite + Unpin + Send> Stream for S {}

/// A TCP connection that writes nothing after its deadline. It can still be read.
///
/// Unless it is shut down first, dropping it resets the connection. Otherwise the kernel would keep
/// retransmitting a request that has timed out, and might deliver it after a retry.
#[derive(Debug)]
pub struct Socket {
    stream: TcpStream,
    deadline: Instant,
    written: usize,
    flushed: usize,
}

impl Socket {
    /// Resolves `host` and connects to the very addresses that were checked, so that DNS rebinding
    /// cannot bypass the check. Returns `None` if none accepts. The caller sets the timeout.
    ///
    /// # Errors
    /// [`Failure::Unreachable`] if the host has no address, or a private one that is not allowed.
    pub async fn connect(
        host: &str,
        port: u16,
        allow_private: bool,
        deadline: Instant,
    ) -> Result<Option<Socket>, Failure> {
        let addresses: Vec<SocketAddr> = tokio::net::lookup_host((host, port))
            .await
            .into_iter()
            .flatten()
            .collect();
        if addresses.is_empty() {
            return Err(Failure::Unreachable(format!(
                "the hostname '{host}' cannot be resolved"
            )));
        }
        if !allow_private && addresses.iter().any(|address| !is_public(address.ip())) {
            return Err(Failure::Unreachable(address::private_network_error(host)));
        }
        let stream = connect_any(addresses)
            .await
            .filter(|stream| configure(stream).is_ok());
        Ok(stream.map(|stream| Socket {
            stream,
            deadline,
            written: 0,
            flushed: 0,
        }))
    }

    /// The address of the server.
    pub fn peer_addr(&self) -> io::Result<SocketAddr> {
        self.stream.peer_addr()
    }

    /// The bytes written up to the last flush. Protocol layers flush only once their own buffers
    /// are empty, so this tells whether a whole request has been handed to the kernel.
    pub(crate) fn flushed_bytes(&self) -> usize {
        self.flushed
    }
}

/// Staggered attempts, so that a silent address (IPv6 without a route) does not hide the others.
async fn connect_any(addresses: Vec<SocketAddr>) -> Option<TcpStream> {
    let mut addresses = addresses.into_iter();
    let mut attempts = FuturesUnordered::new();
    loop {
        attempts.extend(addresses.next().map(TcpStream::connect));
        match tokio::time::timeout(ATTEMPT_DELAY, attempts.next()).await {
            Ok(Some(Ok(stream))) => return Some(stream),
            Ok(None) => return None,
            Ok(Some(Err(_))) | Err(_) => {}
        }
    }
}

fn configure(stream: &TcpStream) -> io::Result<()> {
    let socket = SockRef::from(stream);
    // Limits the kernel's retransmissions while this process is frozen.
    #[cfg(target_os = "linux")]
    socket.set_tcp_user_timeout(Some(2 * KEEPALIVE))?;
    socket.set_tcp_keepalive(
        &TcpKeepalive::new()
            .with_time(KEEPALIVE)
            .with_interval(KEEPALIVE),
    )?;
    socket.set_linger(Some(Duration::ZERO))?;
    stream.set_nodelay(true)
}

/// The TLS configuration: rustls on ring, with the system's root certificates.
///
/// Reading the certificates is slow, so a process does it once and every copy shares them.
pub fn tls_config() -> Result<rustls::ClientConfig, rustls::Error> {
    static CONFIG: LazyLock<Result<rustls::ClientConfig, rustls::Error>> = LazyLock::new(|| {
        let provider = Arc::new(rustls::crypto::ring::default_provider());
        let builder = rustls::ClientConfig::builder_with_provider(provider)
            .with_safe_default_protocol_versions()?;
        Ok(builder.with_platform_verifier()?.with_no_client_auth())
    });
    let mut config = CONFIG.clone()?;
    // Sessions are cached by host name alone, and one host may serve both HTTP and SMTP.
    config.resumption = rustls::client::Resumption::default();
    Ok(config)
}

impl AsyncRead for Socket {
    fn poll_read(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_read(cx, buffer)
    }
}

impl AsyncWrite for Socket {
    fn poll_write(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        if Instant::now() >= self.deadline {
            return Poll::Ready(Err(io::ErrorKind::TimedOut.into()));
        }
        let written = ready!(Pin::new(&mut self.stream).poll_write(cx, bytes))?;
        self.written += written;
        Poll::Ready(Ok(written))
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.flushed = self.written;
        Pin::new(&mut self.stream).poll_flush(cx)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        SockRef::from(&self.stream).set_linger(None)?;
        Pin::new(&mut self.stream).poll_shutdown(cx)
    }
}

#[cfg(test)]
mod tests {
    use tokio::io::{AsyncReadExt, AsyncWriteExt};

    use super::*;

    async fn pair(deadline: Instant) -> (Socket, TcpStream) {
        let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
        let port = listener.local_addr().unwrap().port();
        let client = Socket::connect("127.0.0.1", port, true, deadline)
            .await
            .unwrap()
            .unwrap();
        (client, listener.accept().await.unwrap().0)
    }

    #[tokio::test]
    async fn after_the_deadline_it_reads_but_does_not_write() {
        let (mut client, mut server) = pair(Instant::now()).await;
        server.write_u8(7).await.unwrap();
        assert_eq!(
            client.write_u8(1).await.unwrap_err().kind(),
            io::ErrorKind::TimedOut
        );
        assert_eq!(client.read_u8().await.unwrap(), 7);
        client.shutdown().await.unwrap();
        drop(client);
        assert_eq!(server.read_to_end(&mut Vec::new()).await.unwrap(), 0);
    }

    #[tokio::test]
    async fn an_abandoned_connection_is_reset() {
        let (client, mut server) = pair(Instant::now() + Duration::from_mins(1)).await;
        drop(client);
        assert_eq!(
            server.read_u8().await.unwrap_err().kind(),
            io::ErrorKind::ConnectionReset
        );
    }
}
