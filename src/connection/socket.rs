//! A TCP connection to a tenant's server that leaves nothing behind. After we have closed a connection, Linux keeps what the other side has
//! not acknowledged, for as long as that goes on slowly, and counts it as our memory. A slow server could fill that memory.

use std::io;
use std::net::SocketAddr;
use std::pin::Pin;
use std::task::{Context, Poll, ready};
use std::time::{Duration, Instant};

use rustix::event::{self, PollFd, PollFlags, Timespec};
use socket2::{SockRef, TcpKeepalive};
use tokio::io::{AsyncRead, AsyncWrite, Interest, ReadBuf};
use tokio::net::TcpStream;

/// After this silence the system asks whether the other side is still there. That also keeps a firewall from forgetting a slow answer.
const KEEPALIVE: Duration = Duration::from_secs(15);

/// The most bytes that are on their way while we write; Linux takes twice the number.
const SEND_BUFFER: usize = 128 * 1024;

/// The last words of TLS or SMTP have fewer bytes. They are worth no reset, which could cost the server the end of its message.
const GOODBYE: usize = 64;

/// A flush waits until the system has sent all, and holds 3 kB at most. Where nobody has waited for that, the connection ends with a reset.
#[derive(Debug)]
pub struct Socket {
    stream: TcpStream,
    /// The bytes written since the last flush.
    unflushed: usize,
    deadline: Option<Instant>,
}

impl Socket {
    pub(super) fn new(stream: TcpStream) -> io::Result<Socket> {
        let socket = SockRef::from(&stream);
        #[cfg(target_os = "linux")]
        {
            socket.set_tcp_user_timeout(Some(2 * KEEPALIVE))?;
            // So "ready for writing" means that no byte waits to be sent.
            socket.set_tcp_notsent_lowat(1)?;
        }
        socket.set_tcp_keepalive(&TcpKeepalive::new().with_time(KEEPALIVE).with_interval(KEEPALIVE))?;
        stream.set_nodelay(true)?;
        Ok(Socket { stream, unflushed: 0, deadline: None })
    }

    /// Writes nothing after this moment. A process that has stood still goes on where it was, and by then another one may have sent the message.
    pub fn writes_until(mut self, deadline: Option<Instant>) -> Socket {
        self.deadline = deadline;
        self
    }

    pub fn peer_addr(&self) -> io::Result<SocketAddr> {
        self.stream.peer_addr()
    }

    fn set_send_buffer(&self, bytes: usize) -> io::Result<()> {
        if cfg!(target_os = "linux") { SockRef::from(&self.stream).set_send_buffer_size(bytes) } else { Ok(()) }
    }

    /// Asks the system: tokio believes that a connection is ready until a write fails. With the smallest buffer, it is ready when nearly
    /// all is acknowledged.
    fn is_drained(&self) -> io::Result<()> {
        self.set_send_buffer(1)?;
        let ready = event::poll(&mut [PollFd::new(&self.stream, PollFlags::OUT)], Some(&Timespec::default()))?;
        if ready == 0 { Err(io::ErrorKind::WouldBlock.into()) } else { Ok(()) }
    }
}

impl Drop for Socket {
    fn drop(&mut self) {
        if self.unflushed > GOODBYE {
            let _ = SockRef::from(&self.stream).set_linger(Some(Duration::ZERO));
        }
    }
}

impl AsyncRead for Socket {
    fn poll_read(mut self: Pin<&mut Self>, cx: &mut Context<'_>, buffer: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_read(cx, buffer)
    }
}

impl AsyncWrite for Socket {
    fn poll_write(mut self: Pin<&mut Self>, cx: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        if self.deadline.is_some_and(|deadline| !deadline.elapsed().is_zero()) {
            return Poll::Ready(Err(io::ErrorKind::TimedOut.into()));
        }
        self.set_send_buffer(SEND_BUFFER)?;
        let written = ready!(Pin::new(&mut self.stream).poll_write(cx, bytes))?;
        self.unflushed += written;
        Poll::Ready(Ok(written))
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        // A signal can interrupt the question.
        use io::ErrorKind::{Interrupted, WouldBlock};
        while self.unflushed > 0 {
            ready!(self.stream.poll_write_ready(cx))?;
            match self.stream.try_io(Interest::WRITABLE, || self.is_drained()) {
                Ok(()) => self.unflushed = 0,
                Err(error) if matches!(error.kind(), WouldBlock | Interrupted) => {}
                Err(error) => return Poll::Ready(Err(error)),
            }
        }
        Poll::Ready(Ok(()))
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        ready!(self.as_mut().poll_flush(cx))?;
        Pin::new(&mut self.stream).poll_shutdown(cx)
    }
}

#[cfg(target_os = "linux")]
#[cfg(test)]
mod tests {
    use futures_util::FutureExt;
    use tokio::io::{AsyncReadExt, AsyncWriteExt};

    use super::*;

    /// A connection with a short message that the server has no room for, that server's end, and the bytes of the message.
    async fn with_a_slow_reader() -> (Socket, TcpStream, usize) {
        let server = tokio::net::TcpSocket::new_v4().unwrap();
        server.set_recv_buffer_size(1).unwrap();
        server.bind(([127, 0, 0, 1], 0).into()).unwrap();
        let server = server.listen(1).unwrap();
        let mut ours = Socket::new(TcpStream::connect(server.local_addr().unwrap()).await.unwrap()).unwrap();
        let mut bytes = 0;
        while ours.flush().now_or_never().is_some() || bytes == 0 {
            bytes += ours.write(&[0; 500]).await.unwrap();
            assert!(bytes < 10_000, "a flush does not wait for the server");
        }
        (ours, server.accept().await.unwrap().0, bytes)
    }

    #[tokio::test]
    async fn the_system_keeps_nothing_for_a_server_that_reads_slowly() {
        let (ours, mut server, _) = with_a_slow_reader().await;
        drop(ours);
        assert_eq!(server.read_to_end(&mut Vec::new()).await.unwrap_err().kind(), io::ErrorKind::ConnectionReset);
    }

    #[tokio::test]
    async fn a_goodbye_that_nobody_has_waited_for_is_no_reset() {
        let server = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
        let mut ours = Socket::new(TcpStream::connect(server.local_addr().unwrap()).await.unwrap()).unwrap();
        ours.write_all(&[0; GOODBYE]).await.unwrap();
        drop(ours);
        assert_eq!(server.accept().await.unwrap().0.read_to_end(&mut Vec::new()).await.unwrap(), GOODBYE);
    }

    #[tokio::test]
    async fn after_its_deadline_it_only_reads() {
        let server = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
        let ours = Socket::new(TcpStream::connect(server.local_addr().unwrap()).await.unwrap()).unwrap();
        let mut ours = ours.writes_until(Instant::now().checked_sub(Duration::from_millis(1)));
        let mut theirs = server.accept().await.unwrap().0;
        theirs.write_u8(7).await.unwrap();
        assert_eq!(
            (ours.write_u8(1).await.unwrap_err().kind(), ours.read_u8().await.unwrap()),
            (io::ErrorKind::TimedOut, 7)
        );
        drop(ours);
        assert_eq!(theirs.read_to_end(&mut Vec::new()).await.unwrap(), 0);
    }

    #[tokio::test]
    async fn a_server_that_reads_late_gets_all_and_an_orderly_end() {
        let (mut ours, mut server, bytes) = with_a_slow_reader().await;
        let mut message = Vec::new();
        let (flushed, read) = tokio::join!(async move { ours.flush().await }, server.read_to_end(&mut message));
        assert_eq!((flushed.unwrap(), read.unwrap()), ((), bytes));
    }
}
