//! The HTTP server: actix, on sockets that have two limits more. actix's own `HttpServer` waits for ever for the head of a connection's
//! second request. And it parses all requests that a client sends ahead (pipelining), which takes 25 MB for one connection.

use std::cell::Cell;
use std::io;
use std::net::{SocketAddr, TcpListener};
use std::pin::Pin;
use std::rc::Rc;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use actix_http::HttpService;
use actix_http::error::DispatchError;
use actix_server::ServerBuilder;
use actix_service::{ServiceFactory, ServiceFactoryExt, fn_service, map_config};
use actix_web::body::MessageBody;
use actix_web::dev::{AppConfig, Server, ServiceRequest, ServiceResponse};
use actix_web::middleware::{Next, from_fn};
use actix_web::{App, Error, HttpResponse};
use socket2::SockRef;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::net::TcpStream;
use tokio::time::{Interval, MissedTickBehavior, interval};

use super::outgoing;

/// The most requests that a client may send before it has waited for their answers (RFC 9112, section 9.3.2).
const MAX_PIPELINED: usize = 8;

/// The most bytes of a query: a little more than RFC 9110, section 4.1, asks for a whole URI.
const MAX_QUERY: usize = 8 * 1024;

/// The connections that the system keeps until the server accepts them.
const BACKLOG: i32 = 1024;

/// Makes `server` serve `app` at an address. Returns it with the port that was really taken. A client may be silent for `timeout`.
pub fn listen<T>(
    server: ServerBuilder,
    address: SocketAddr,
    timeout: Duration,
    app: impl Fn() -> App<T> + Clone + Send + 'static,
) -> io::Result<(Server, SocketAddr)>
where
    T: ServiceFactory<ServiceRequest, Config = (), Response = ServiceResponse, Error = Error, InitError = ()> + 'static,
{
    let listener = TcpListener::bind(address)?;
    SockRef::from(&listener).listen(BACKLOG)?;
    let (address, stop) = (listener.local_addr()?, server.graceful_shutdown_signal());
    let server = server.listen(address.to_string(), listener, move || {
        let stop = stop.clone();
        let http = HttpService::build()
            .graceful_shutdown_signal(move || {
                let stop = stop.clone();
                async move { stop.notified().await }
            })
            // See `unread` for why it is no less.
            .client_disconnect_timeout(Duration::from_secs(1))
            .h1_write_buffer_size(outgoing::PIECE)
            .on_connect_ext(|socket: &Socket, data| drop(data.insert(Rc::clone(&socket.phase))))
            .h1(map_config(app().wrap(from_fn(answer)), |()| AppConfig::default()));
        let accept = move |stream| std::future::ready(Ok::<_, DispatchError>((Socket::new(stream, timeout), None)));
        fn_service(accept).and_then(http)
    })?;
    Ok((server.run(), address))
}

/// What a connection does.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Phase {
    /// It waits for a whole head.
    Waiting,
    /// A request is handled, or its answer is written.
    Answering,
    /// An answer has ended since the socket was last read.
    Answered,
}

/// Keeps a connection in [`Phase::Answering`] until it is dropped.
struct Answering(Rc<Cell<Phase>>);

impl Drop for Answering {
    fn drop(&mut self) {
        self.0.set(Phase::Answered);
    }
}

/// The outermost middleware.
async fn answer(request: ServiceRequest, next: Next<impl MessageBody + 'static>) -> Result<ServiceResponse, Error> {
    let answering = Answering(request.conn_data::<Rc<Cell<Phase>>>().cloned().expect("each socket tells its phase"));
    answering.0.set(Phase::Answering);
    if request.query_string().len() > MAX_QUERY {
        return Ok(request.into_response(HttpResponse::UriTooLong().force_close().finish()));
    }
    let response = next.call(request).await?;
    Ok(response.map_body(|_, body| outgoing::held(outgoing::in_pieces(body.boxed()), answering)))
}

/// A client's connection. Reading fails where the client breaks a limit, and then actix closes the connection.
struct Socket {
    stream: TcpStream,
    phase: Rc<Cell<Phase>>,
    timeout: Interval,
    /// The requests that have come since all were answered.
    requests: usize,
    /// Whether an answer waits for the client to read. actix goes on with the next request, and keeps that answer, too.
    is_blocked: bool,
    /// The last eight bytes that were read.
    tail: u64,
}

impl Socket {
    fn new(stream: TcpStream, timeout: Duration) -> Socket {
        outgoing::limit_connection(&stream, timeout);
        let mut timeout = interval(timeout);
        timeout.set_missed_tick_behavior(MissedTickBehavior::Delay);
        Socket { stream, phase: Rc::new(Cell::new(Phase::Answered)), timeout, requests: 0, is_blocked: false, tail: 0 }
    }

    /// Counts the lines that end with the version of HTTP. No line of JSON or of a form does.
    fn count_requests(&mut self, bytes: &[u8]) {
        for byte in bytes {
            if matches!(byte, b'\r' | b'\n') && self.tail.to_be_bytes().starts_with(b"HTTP/1.") {
                self.requests += 1;
            }
            self.tail = (self.tail << 8) | u64::from(*byte);
        }
    }
}

impl AsyncRead for Socket {
    fn poll_read(mut self: Pin<&mut Self>, cx: &mut Context<'_>, buffer: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        if self.phase.get() == Phase::Answered && !self.is_blocked {
            self.phase.set(Phase::Waiting);
            self.requests = 0;
            self.timeout.reset();
        }
        while self.timeout.poll_tick(cx).is_ready() {
            if self.phase.get() == Phase::Waiting {
                return Poll::Ready(Err(io::ErrorKind::TimedOut.into()));
            }
        }
        let before = buffer.filled().len();
        ready!(Pin::new(&mut self.stream).poll_read(cx, buffer))?;
        self.count_requests(&buffer.filled()[before..]);
        if self.requests > MAX_PIPELINED {
            return Poll::Ready(Err(io::Error::other("the client sends too many requests ahead")));
        }
        Poll::Ready(Ok(()))
    }
}

impl AsyncWrite for Socket {
    fn poll_write(mut self: Pin<&mut Self>, cx: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        let written = Pin::new(&mut self.stream).poll_write(cx, bytes);
        self.is_blocked = written.is_pending();
        written
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_flush(cx)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_shutdown(cx)
    }
}

#[cfg(test)]
mod tests {
    use std::io::{ErrorKind, Read, Write};

    use actix_web::web;

    use super::*;

    const TIMEOUT: Duration = Duration::from_secs(2);
    const GET: &str = "GET / HTTP/1.1\r\nhost: x\r\n\r\n";

    /// Sends each text when the one before has an answer. Returns how many answers came until the server closed the connection.
    async fn answers(texts: Vec<String>) -> usize {
        let slow = async || {
            // The delay is the case under test: an answer that takes longer than the limit for a head.
            tokio::time::sleep(2 * TIMEOUT).await;
            "!"
        };
        let app = move || App::new().route("/", web::get().to(async || "!")).route("/slow", web::get().to(slow));
        let (server, address) = listen(Server::build().workers(1), ([127, 0, 0, 1], 0).into(), TIMEOUT, app).unwrap();
        let handle = server.handle();
        actix_web::rt::spawn(server);
        let talk = move || {
            let mut stream = std::net::TcpStream::connect(address).unwrap();
            stream.set_read_timeout(Some(Duration::from_mins(1))).unwrap();
            let (mut texts, mut count, mut byte) = (texts.iter(), 0, *b"!");
            loop {
                if &byte == b"!" {
                    stream.write_all(texts.next().map_or("", String::as_str).as_bytes()).unwrap();
                }
                match stream.read_exact(&mut byte).map_err(|error| error.kind()) {
                    Ok(()) => count += usize::from(&byte == b"!"),
                    Err(ErrorKind::UnexpectedEof | ErrorKind::ConnectionReset) => return count,
                    Err(kind) => panic!("the connection stays open: {kind}"),
                }
            }
        };
        let count = web::block(talk).await.unwrap();
        handle.stop(false).await;
        count
    }

    #[actix_web::test]
    async fn the_head_of_a_second_request_has_a_time_limit_and_a_slow_answer_has_none() {
        assert_eq!(answers(vec![GET.replace("/ ", "/slow "), "GET / HT".to_owned()]).await, 1);
    }

    #[actix_web::test]
    async fn a_query_has_a_limit() {
        let with_query = |bytes| GET.replace("/ ", &format!("/?{} ", "a".repeat(bytes)));
        assert_eq!(answers(vec![with_query(MAX_QUERY), with_query(MAX_QUERY + 1)]).await, 1);
    }

    #[actix_web::test]
    async fn a_client_sends_only_a_few_requests_ahead() {
        let (one_by_one, a_few, too_many) = tokio::join!(
            answers(vec![GET.to_owned(); 50]),
            answers(vec![GET.repeat(MAX_PIPELINED)]),
            answers(vec![GET.repeat(MAX_PIPELINED + 1)]),
        );
        assert_eq!((one_by_one, a_few, too_many), (50, MAX_PIPELINED, 0));
    }
}
