//! One request and its answer, on a connection that ends with them. A client with a pool runs each connection as a task of its own, which
//! no time limit of a request ends: an ERP that answers at once and then reads slowly would keep a file and the message for hours.

use std::fmt::Display;
use std::io;
use std::pin::{Pin, pin};
use std::task::{Context, Poll, ready};
use std::time::{Duration, Instant};

use futures_util::future::{Either, FutureExt, select};
use http_body_util::BodyExt;
use hyper::body::Incoming;
use hyper::client::conn::http1;
use hyper::header::{ACCEPT, HOST, HeaderValue, USER_AGENT};
use hyper::http::request::Builder;
use hyper_util::rt::TokioIo;
use rustls::pki_types::ServerName;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::sync::oneshot;
use url::{Position, Url};

use super::{Answer, Client};
use crate::connection::outcome::Failure;
use crate::connection::{address, dial};

/// The most bytes of an error. Odoo sends its traceback along.
const MAX_ERROR: usize = 1024 * 1024;

/// A request that is yet to be sent.
pub(in crate::erp) struct Request {
    pub(super) url: Url,
    pub(super) timeout: Option<Duration>,
    pub(super) takes_a_late_answer: bool,
    head: Builder,
    body: String,
}

impl Request {
    pub(in crate::erp) fn new(method: &str, url: Url) -> Request {
        let head = Builder::new()
            .method(method)
            .uri(&url[Position::BeforePath..Position::AfterQuery])
            .header(HOST, &url[Position::BeforeHost..Position::AfterPort])
            .header(USER_AGENT, concat!("order-service/", env!("CARGO_PKG_VERSION")));
        Request { url, timeout: None, takes_a_late_answer: false, head, body: String::new() }
    }

    pub(in crate::erp) fn header(self, name: &str, value: impl Display) -> Request {
        Request { head: self.head.header(name, value.to_string()), ..self }
    }

    pub(in crate::erp) fn body(self, body: String) -> Request {
        Request { body, ..self }
    }

    /// In the place of the client's.
    pub(in crate::erp) fn timeout(self, timeout: Duration) -> Request {
        Request { timeout: Some(timeout), ..self }
    }

    /// Its answer counts although it is read late: "taken" stays true. The answer to a question may be out of date by then.
    pub(in crate::erp) fn with_a_late_answer(self) -> Request {
        Request { takes_a_late_answer: true, ..self }
    }

    pub(super) fn build(self) -> Result<hyper::Request<String>, Failure> {
        let wrong = |_| Failure::Misconfigured("the request cannot be made of these settings".to_owned());
        let mut request = self.head.body(self.body).map_err(wrong)?;
        // Some firewalls take a client without it for an attacker.
        request.headers_mut().entry(ACCEPT).or_insert(HeaderValue::from_static("*/*"));
        Ok(request)
    }
}

/// A connection with or without TLS.
pub(super) trait Stream: AsyncRead + AsyncWrite + Unpin + Send {}

impl<S: AsyncRead + AsyncWrite + Unpin + Send> Stream for S {}

/// Connects to the host of a URL. Whatever fails here, nothing was sent.
pub(super) async fn connect(client: &Client, url: &Url, until: Instant) -> Result<Box<dyn Stream>, Failure> {
    let (host, port) = (address::host(url, client.allow_private)?, url.port_or_known_default().unwrap_or_default());
    let known = client.addresses.clone().unwrap_or_default();
    let addresses = if let Some(addresses) = known.get() {
        addresses
    } else {
        let found = dial::resolve(&host, port, client.allow_private).await?;
        known.get_or_init(|| found)
    };
    let stream = dial::connect(addresses).await.ok_or_else(no_connection)?.writes_until(Some(until));
    if url.scheme() == "http" {
        return Ok(Box::new(stream));
    }
    let not_accepted = |reason: &dyn Display| {
        Failure::Unreachable(format!("the certificate or the TLS of the ERP is not accepted: {reason}"))
    };
    let name = ServerName::try_from(host).map_err(|reason| not_accepted(&reason))?;
    let stream = client.tls.connect(name, stream).await.map_err(|error| {
        // A handshake that is only cut off has no such reason: that may pass by itself.
        let reason = error.get_ref().and_then(|inner| inner.downcast_ref::<rustls::Error>());
        reason.map_or_else(no_connection, |reason| not_accepted(reason))
    })?;
    Ok(Box::new(stream))
}

pub(super) fn no_connection() -> Failure {
    Failure::NotDelivered("no connection to the ERP could be made".to_owned())
}

/// Sends the request, and reads `most` bytes of the answer at most.
pub(super) async fn exchange(
    stream: Box<dyn Stream>,
    request: hyper::Request<String>,
    most: usize,
) -> Result<Answer, Failure> {
    let cut_off = |_| Failure::Unknown("the connection ended before the ERP's answer was complete".to_owned());
    let (tells, has_left) = oneshot::channel();
    let stream = Watched { stream, unwritten: request.body().len() + 1, is_written: false, tells: Some(tells) };
    let (mut sender, connection) = http1::handshake(TokioIo::new(stream)).await.map_err(cut_off)?;
    let answer = pin!(async move {
        let answer = read(sender.send_request(request).await.map_err(cut_off)?, most).await.map_err(cut_off)?;
        // A receiver may say yes before it has read the message. It still has to get all of it.
        if (200..300).contains(&answer.status) && has_left.await.is_err() {
            return Err(Failure::Unknown("the ERP said yes, but did not take the whole message".to_owned()));
        }
        Ok(answer)
    });
    match select(answer, connection).await {
        Either::Left((answer, connection)) => {
            // Lets TLS say goodbye, where that needs no wait.
            drop(connection.now_or_never());
            answer
        }
        Either::Right((_, answer)) => answer.await,
    }
}

/// A connection that tells when the request has left. hyper flushes it only when it has written all that it holds.
struct Watched {
    stream: Box<dyn Stream>,
    /// The request has at least so many more bytes.
    unwritten: usize,
    is_written: bool,
    tells: Option<oneshot::Sender<()>>,
}

impl AsyncRead for Watched {
    fn poll_read(mut self: Pin<&mut Self>, cx: &mut Context<'_>, buffer: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        ready!(Pin::new(&mut self.stream).poll_read(cx, buffer))?;
        // Where stray bytes follow the answer, hyper ends without a last look at its flush.
        if self.is_written {
            let _ = self.poll_flush(cx);
        }
        Poll::Ready(Ok(()))
    }
}

impl AsyncWrite for Watched {
    fn poll_write(mut self: Pin<&mut Self>, cx: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        let written = ready!(Pin::new(&mut self.stream).poll_write(cx, bytes))?;
        self.unwritten = self.unwritten.saturating_sub(written);
        Poll::Ready(Ok(written))
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.is_written = self.unwritten == 0;
        ready!(Pin::new(&mut self.stream).poll_flush(cx))?;
        if self.is_written
            && let Some(tells) = self.tells.take()
        {
            let _ = tells.send(());
        }
        Poll::Ready(Ok(()))
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_shutdown(cx)
    }
}

async fn read(response: hyper::Response<Incoming>, most: usize) -> Result<Answer, hyper::Error> {
    let (head, mut frames) = response.into_parts();
    let most = if head.status.is_success() { most } else { most.min(MAX_ERROR) };
    let mut body = Vec::new();
    while body.len() < most {
        let chunk = match frames.frame().await {
            None => break,
            // "Not now" needs no more words. Who says it before it has read the request often cuts the connection.
            Some(Err(_)) if matches!(head.status.as_u16(), 429 | 503) => break,
            Some(frame) => frame?.into_data().unwrap_or_default(),
        };
        body.extend_from_slice(&chunk[..chunk.len().min(most - body.len())]);
    }
    // Each byte that is no UTF-8 becomes three.
    let lossy = |bytes: &[u8]| String::from_utf8_lossy(&bytes[..bytes.len().min(MAX_ERROR.max(most / 3))]).into_owned();
    let body = String::from_utf8(body).unwrap_or_else(|error| lossy(error.as_bytes()));
    Ok(Answer { status: head.status.as_u16(), headers: head.headers, body, ..Answer::default() })
}

#[cfg(test)]
mod tests {
    use tokio::io::{AsyncReadExt, AsyncWriteExt, DuplexStream};

    use super::*;

    const MESSAGE: usize = 100_000;

    /// An ERP that answers as soon as the request begins, and the exchange with it.
    async fn answered_at_once(status: u16) -> (DuplexStream, impl Future<Output = Result<Answer, Failure>> + Unpin) {
        let (ours, mut erp) = tokio::io::duplex(1_000);
        let request = Request::new("POST", "http://erp/".parse().unwrap()).body("#".repeat(MESSAGE));
        let exchange = Box::pin(exchange(Box::new(ours), request.build().unwrap(), 100));
        let answer = async {
            erp.read_u8().await.unwrap();
            erp.write_all(format!("HTTP/1.1 {status} X\r\ncontent-length: 0\r\n\r\n").as_bytes()).await.unwrap();
        };
        let Either::Right(((), exchange)) = select(exchange, pin!(answer)).await else {
            panic!("it has no answer yet")
        };
        (erp, exchange)
    }

    /// Reads until the connection is closed.
    async fn bytes_of_the_message(erp: &mut DuplexStream) -> usize {
        let mut rest = String::new();
        erp.read_to_string(&mut rest).await.unwrap();
        rest.matches('#').count()
    }

    #[tokio::test]
    async fn a_yes_counts_when_the_whole_message_has_left() {
        let (mut erp, exchange) = answered_at_once(200).await;
        let (answer, bytes) = tokio::join!(exchange, bytes_of_the_message(&mut erp));
        assert_eq!((answer.unwrap().status, bytes), (200, MESSAGE));

        let (erp, mut exchange) = answered_at_once(200).await;
        assert!(tokio::time::timeout(Duration::from_millis(10), &mut exchange).await.is_err());
        drop(erp);
        assert!(matches!(exchange.await, Err(Failure::Unknown(words)) if words.contains("the whole message")));
    }

    #[tokio::test]
    async fn a_yes_counts_where_the_erp_has_read_all_and_closed_before_we_look_again() {
        use std::io::{BufRead, Write};
        for rest in [
            "content-length: 0\r\n\r\n",
            "content-length: 2\r\n\r\n{}",
            "content-length: 0\r\n\r\n\r\n",
            "connection: close\r\ncontent-length: 2\r\n\r\n{}",
            "\r\n{}",
        ] {
            let server = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
            socket2::SockRef::from(&server).set_recv_buffer_size(1).unwrap();
            let ours = dial::connect(&[server.local_addr().unwrap()]).await.unwrap();
            let request = Request::new("POST", "http://erp/".parse().unwrap()).body("#".repeat(1_300) + "!");
            let mut exchange = pin!(exchange(Box::new(ours), request.build().unwrap(), 100));
            assert!(tokio::time::timeout(Duration::from_millis(10), &mut exchange).await.is_err());
            let mut erp = server.accept().unwrap().0;
            erp.set_read_timeout(Some(Duration::from_secs(5))).unwrap();
            io::BufReader::new(&erp).skip_until(b'!').unwrap();
            erp.write_all(format!("HTTP/1.1 200 OK\r\n{rest}").as_bytes()).unwrap();
            // Behind an answer of a known length, the end is a reset.
            socket2::SockRef::from(&erp).set_linger(rest.contains("length").then_some(Duration::ZERO)).unwrap();
            drop(erp);
            assert_eq!(exchange.await.unwrap().status, 200, "{rest}");
        }
    }

    #[tokio::test]
    async fn only_a_not_now_counts_where_its_words_are_cut_off() {
        for (status, counts) in [(429, true), (503, true), (200, false), (404, false)] {
            let (ours, mut erp) = tokio::io::duplex(1_000);
            let request = Request::new("GET", "http://erp/".parse().unwrap()).build().unwrap();
            let (answer, ()) = tokio::join!(exchange(Box::new(ours), request, 100), async move {
                erp.read_u8().await.unwrap();
                erp.write_all(format!("HTTP/1.1 {status} X\r\ncontent-length: 9\r\n\r\n{{").as_bytes()).await.unwrap();
            });
            assert_eq!(answer.ok().map(|answer| answer.status), counts.then_some(status));
        }
    }

    #[tokio::test]
    async fn an_erp_that_answers_before_it_reads_keeps_no_connection() {
        let (mut erp, exchange) = answered_at_once(413).await;
        assert_eq!(exchange.await.unwrap().status, 413);
        assert!(bytes_of_the_message(&mut erp).await < MESSAGE);

        let (mut erp, exchange) = answered_at_once(200).await;
        assert!(tokio::time::timeout(Duration::from_millis(10), exchange).await.is_err());
        assert!(bytes_of_the_message(&mut erp).await < MESSAGE);
    }

    #[tokio::test]
    async fn a_client_for_one_host_asks_the_name_server_once_and_the_next_client_asks_anew() {
        let server = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
        let (port, until) = (server.local_addr().unwrap().port(), Instant::now() + Duration::from_mins(1));
        let connects = async |client: &Client, host: &str| {
            connect(client, &format!("http://{host}:{port}/").parse().unwrap(), until).await.is_ok()
        };
        let shared = Client::new(Duration::from_mins(1), true);
        let attempt = shared.for_one_host();
        // No name server knows the second name.
        for (client, remembers) in [(&shared, false), (&attempt, true)] {
            assert_eq!([connects(client, "localhost").await, connects(client, "erp.invalid").await], [true, remembers]);
        }
        assert!(!connects(&shared.for_one_host(), "erp.invalid").await);
    }
}
