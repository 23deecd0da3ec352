//! The connection to a mail server, which says only so much: lettre reads a line to its end, however far away that is.

use std::io;
use std::net::SocketAddr;
use std::pin::Pin;
use std::task::{Context, Poll, ready};
use std::time::{Duration, Instant};

use lettre::transport::smtp::client::AsyncTokioStream;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio_rustls::client::TlsStream;

use crate::connection::dial;
use crate::connection::socket::Socket;

/// The most bytes that a mail server may say in one conversation, its certificates included. A usual one says a few thousand.
const MOST: usize = 32 * 1024;

/// Each end of a line counts as so many bytes: lettre reads a reply anew with each line, so the time grows with the square of their number.
const LINE: usize = 64;

/// A connection that ends with an error when the other side has said too much.
#[derive(Debug)]
pub struct Bounded {
    stream: Socket,
    left: usize,
}

impl Bounded {
    /// Connects to the first of these addresses that answers. Nothing is written after `until`.
    pub async fn connect(addresses: &[SocketAddr], timeout: Duration, until: Option<Instant>) -> Option<Bounded> {
        let stream = tokio::time::timeout(timeout, dial::connect(addresses)).await.ok()??;
        Some(Bounded { stream: stream.writes_until(until), left: MOST })
    }

    /// Counts so many bytes, and the lines in `text`.
    fn count(&mut self, bytes: usize, text: &[u8]) -> io::Result<()> {
        let lines = text.split(|byte| *byte == b'\n').count() - 1;
        let left = self.left.checked_sub(bytes + lines * LINE);
        self.left = left.ok_or_else(|| io::Error::other("the mail server says too much"))?;
        Ok(())
    }
}

impl AsyncRead for Bounded {
    fn poll_read(mut self: Pin<&mut Self>, cx: &mut Context<'_>, buffer: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        let before = buffer.filled().len();
        ready!(Pin::new(&mut self.stream).poll_read(cx, buffer))?;
        let read = &buffer.filled()[before..];
        Poll::Ready(self.count(read.len(), read))
    }
}

impl AsyncWrite for Bounded {
    fn poll_write(mut self: Pin<&mut Self>, cx: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.stream).poll_write(cx, bytes)
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_flush(cx)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_shutdown(cx)
    }
}

impl AsyncTokioStream for Bounded {
    fn peer_addr(&self) -> io::Result<SocketAddr> {
        self.stream.peer_addr()
    }
}

/// A connection that is encrypted from its first byte.
#[derive(Debug)]
pub struct Encrypted(pub TlsStream<Bounded>);

impl AsyncRead for Encrypted {
    fn poll_read(mut self: Pin<&mut Self>, cx: &mut Context<'_>, buffer: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        let before = buffer.filled().len();
        ready!(Pin::new(&mut self.0).poll_read(cx, buffer))?;
        // The bytes are counted already, but their lines show only here.
        Poll::Ready(self.0.get_mut().0.count(0, &buffer.filled()[before..]))
    }
}

impl AsyncWrite for Encrypted {
    fn poll_write(mut self: Pin<&mut Self>, cx: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.0).poll_write(cx, bytes)
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.0).poll_flush(cx)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.0).poll_shutdown(cx)
    }
}

impl AsyncTokioStream for Encrypted {
    fn peer_addr(&self) -> io::Result<SocketAddr> {
        self.0.get_ref().0.peer_addr()
    }
}
