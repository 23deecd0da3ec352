//! A plain TCP connection to the service, for malformed or incomplete requests.

use std::io::{ErrorKind, Read, Write};
use std::net::{Shutdown, SocketAddr, TcpStream};
use std::time::Duration;

/// The read and write timeout; longer than any timeout of the service.
const TIMEOUT: Duration = Duration::from_mins(3);

/// One connection. It blocks the test's thread; the service runs on its own threads.
pub struct RawConnection(TcpStream);

/// A response, or what arrived before the service closed the connection.
#[derive(Debug)]
pub struct RawResponse {
    /// `None` if no status line arrived.
    pub status: Option<u16>,
    /// The status line and the headers.
    pub head: String,
    /// The body as sent, including any chunk sizes.
    pub body: Vec<u8>,
}

impl RawConnection {
    /// Connects to the service.
    pub fn open(address: SocketAddr) -> Self {
        let stream = TcpStream::connect(address).expect("the service takes connections");
        stream
            .set_nodelay(true)
            .expect("a TCP stream has this option");
        stream
            .set_read_timeout(Some(TIMEOUT))
            .expect("the limit is not zero");
        stream
            .set_write_timeout(Some(TIMEOUT))
            .expect("the limit is not zero");
        Self(stream)
    }

    /// Sends bytes. Returns `false` if the service has closed the connection.
    pub fn send(&mut self, bytes: &[u8]) -> bool {
        self.0.write_all(bytes).is_ok()
    }

    /// Shuts down the sending half.
    pub fn finish_sending(&self) {
        // Fails only if the peer has already closed.
        let _ = self.0.shutdown(Shutdown::Write);
    }

    /// Reads one response, up to its `Content-Length` or the end of the connection.
    pub fn response(&mut self) -> RawResponse {
        let mut bytes = Vec::new();
        let mut block = [0; 4096];
        while !is_complete(&bytes) {
            match self.0.read(&mut block) {
                Ok(0) => break,
                Ok(count) => bytes.extend_from_slice(&block[..count]),
                Err(error) if error.kind() == ErrorKind::Interrupted => {}
                // The service resets a client that is still sending; keep what arrived before.
                Err(error) if error.kind() == ErrorKind::ConnectionReset => break,
                Err(error) => {
                    panic!("no response within {TIMEOUT:?}, and the connection is open: {error}")
                }
            }
        }
        parse(&bytes)
    }
}

fn parse(bytes: &[u8]) -> RawResponse {
    let end = head_end(bytes).unwrap_or(bytes.len());
    let head = String::from_utf8_lossy(&bytes[..end]).into_owned();
    let status = head.split(' ').nth(1).and_then(|code| code.parse().ok());
    RawResponse {
        status,
        head,
        body: bytes[end..].to_vec(),
    }
}

/// The offset after the empty line.
fn head_end(bytes: &[u8]) -> Option<usize> {
    bytes
        .windows(4)
        .position(|four| four == b"\r\n\r\n")
        .map(|start| start + 4)
}

fn is_complete(bytes: &[u8]) -> bool {
    let Some(end) = head_end(bytes) else {
        return false;
    };
    let head = String::from_utf8_lossy(&bytes[..end]).to_ascii_lowercase();
    let length = head
        .lines()
        .find_map(|line| line.strip_prefix("content-length:"));
    length
        .and_then(|length| length.trim().parse::<usize>().ok())
        .is_some_and(|length| bytes.len() >= end + length)
}
