//! How answers go out: in small pieces, and not for ever to a client that does not read. actix copies each piece of a body into the
//! buffer of its connection, however large the piece is, and has no time limit for writing.

use std::io;
use std::pin::Pin;
use std::task::{Context, Poll, ready};
use std::time::{Duration, Instant};

use actix_web::body::{BodySize, BoxBody, MessageBody};
use actix_web::rt::net::TcpStream;
use actix_web::web::Bytes;
use socket2::SockRef;

use super::turns::{Turn, Turns};

/// The most connections at a time; further ones wait until one ends. The systemd unit allows as many open files.
pub const MOST_CONNECTIONS: usize = 10_000;

/// The most of them that wait for their client to send or to read, or work for no tenant.
pub const IDLE_CONNECTIONS: usize = 3_000;

/// The most bytes of an answer that are copied for a connection at a time. An answer up to this size goes out as it is.
pub const PIECE: usize = 8 * 1024;

/// How long a client may read nothing before its connection ends.
pub const WRITE_TIMEOUT: Duration = Duration::from_secs(30);

/// The slowest client after that, in bytes a second.
const SLOWEST: u64 = 8 * 1024;

/// The most bytes that the system holds for a client that has not read them; Linux takes twice the number.
const SEND_BUFFER: usize = 128 * 1024;

/// The most of them that it has not sent yet, about. The memory for TCP is that of the whole machine, and a closed connection keeps it.
#[cfg(target_os = "linux")]
const UNSENT: u32 = 16 * 1024;

/// The most bytes that the system holds of a client before we read them; Linux takes twice the number, which is what it begins with.
/// Left alone, it grows the buffer of a distant client to many megabytes.
const RECEIVE_BUFFER: usize = 64 * 1024;

/// Limits a new connection: the system ends it when the client has read nothing for `timeout` (`TCP_USER_TIMEOUT`, RFC 5482). Other
/// systems than Linux do not know that; there [`in_pieces`] ends the connection with the next piece that the client reads.
pub(super) fn limit_connection(stream: &TcpStream, timeout: Duration) {
    // Else the second piece of an answer waits for the client's delayed acknowledgement of the first: 40 ms (RFC 9293, section 3.7.4).
    let _ = stream.set_nodelay(true);
    let socket = SockRef::from(stream);
    #[cfg(target_os = "linux")]
    let limited = socket.set_tcp_user_timeout(Some(timeout)).and_then(|()| socket.set_tcp_notsent_lowat(UNSENT));
    #[cfg(not(target_os = "linux"))]
    let limited = Ok::<(), io::Error>(());
    let limited = limited.and_then(|()| socket.set_recv_buffer_size(RECEIVE_BUFFER));
    if let Err(error) = limited.and_then(|()| socket.set_send_buffer_size(SEND_BUFFER)) {
        log::debug!("a connection without limits: {error}");
    }
}

/// Cuts a large answer into pieces. A stranger needs one of the `turns` for each.
pub(super) fn in_pieces(body: BoxBody, turns: Option<Turns>) -> BoxBody {
    match body.size() {
        BodySize::None => body,
        BodySize::Sized(length) if length <= PIECE as u64 => body,
        BodySize::Sized(_) | BodySize::Stream => BoxBody::new(Pieces { turns, ..Pieces::of(body) }),
    }
}

/// A body in pieces. actix asks for the next one when the client has read most of those before.
struct Pieces {
    body: BoxBody,
    /// What is left of the last part of `body`.
    rest: Bytes,
    /// When the last piece was given.
    given_at: Option<Instant>,
    /// How long the client has read. The time in which the answer was still being made is not part of it.
    read_for: Duration,
    sent: u64,
    turns: Option<Turns>,
    turn: Option<Turn>,
}

impl Pieces {
    fn of(body: BoxBody) -> Pieces {
        Pieces { body, rest: Bytes::new(), given_at: None, read_for: Duration::ZERO, sent: 0, turns: None, turn: None }
    }

    fn is_too_slow(&self) -> bool {
        self.read_for > WRITE_TIMEOUT + Duration::from_secs(self.sent / SLOWEST)
    }
}

impl MessageBody for Pieces {
    type Error = Box<dyn std::error::Error>;

    fn size(&self) -> BodySize {
        self.body.size()
    }

    fn poll_next(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<Result<Bytes, Self::Error>>> {
        let this = &mut *self;
        if let Some(given_at) = this.given_at.take() {
            this.read_for += given_at.elapsed();
            if this.is_too_slow() {
                return Poll::Ready(Some(Err(Box::new(io::Error::from(io::ErrorKind::TimedOut)))));
            }
            // A client that reads quickly gets a megabyte in each of its turns. A tenant has few large answers; strangers have any number.
            this.turn = this.turns.as_ref().map(Turns::take);
        }
        if let Some(turn) = &mut this.turn {
            let _ = ready!(Pin::new(turn).poll(cx));
            this.turn = None;
        }
        if this.rest.is_empty() {
            match ready!(Pin::new(&mut this.body).poll_next(cx)) {
                Some(Ok(part)) => this.rest = part,
                ended => return Poll::Ready(ended),
            }
        }
        let piece = this.rest.split_to(this.rest.len().min(PIECE));
        this.sent += piece.len() as u64;
        this.given_at = Some(Instant::now());
        Poll::Ready(Some(Ok(piece)))
    }
}

/// An answer that keeps `guard`, such as the share of a tenant, until it is written or given up.
pub fn held(body: BoxBody, guard: impl Unpin + 'static) -> BoxBody {
    BoxBody::new(Held { body, _guard: guard })
}

struct Held<G> {
    body: BoxBody,
    _guard: G,
}

impl<G: Unpin> MessageBody for Held<G> {
    type Error = <BoxBody as MessageBody>::Error;

    fn size(&self) -> BodySize {
        self.body.size()
    }

    fn poll_next(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<Result<Bytes, Self::Error>>> {
        Pin::new(&mut self.body).poll_next(cx)
    }
}

#[cfg(test)]
mod tests {
    use std::io::{Read, Write};
    use std::net::TcpStream;
    use std::sync::Arc;
    use std::time::Duration;

    use actix_web::body::{BoxBody, MessageBody, to_bytes};
    use actix_web::dev::Server;
    use actix_web::web::{self, Bytes};
    use actix_web::{App, Error, HttpResponse};
    use futures_util::{StreamExt, stream};

    use super::{MOST_CONNECTIONS, PIECE, Pieces, SLOWEST, WRITE_TIMEOUT};
    use crate::api::server::{Patience, listen};

    /// More than the buffers of a connection hold.
    const PARTS: usize = 4_000;

    /// An answer that holds `theirs` until it is written or given up.
    async fn large(theirs: web::Data<()>) -> HttpResponse {
        let part = move || {
            drop(web::Data::clone(&theirs));
            Ok::<_, Error>(Bytes::from_static(&[b'x'; PIECE]))
        };
        HttpResponse::Ok().streaming(stream::repeat_with(part).take(PARTS))
    }

    #[actix_web::test]
    async fn a_client_that_does_not_read_loses_its_connection() {
        let answers = Arc::new(());
        let data = web::Data::from(Arc::clone(&answers));
        let app = move || App::new().app_data(data.clone()).route("/", web::get().to(large));
        let patience = Patience { timeout: Duration::from_secs(3), connections: 100 };
        let server = listen(Server::build().workers(1), ([127, 0, 0, 1], 0).into(), patience, app);
        let (server, address) = server.expect("a port is free");
        let handle = server.handle();
        actix_web::rt::spawn(server);
        let ask = move || {
            let mut stream = TcpStream::connect(address).expect("the server listens");
            stream.write_all(b"GET / HTTP/1.1\r\nhost: x\r\nconnection: close\r\n\r\n").expect("the server reads");
            stream
        };
        let reads = web::block(move || {
            let mut whole = Vec::new();
            ask().read_to_end(&mut whole).map(|_| whole.len())
        });
        assert!(reads.await.expect("it does not panic").expect("who reads gets all") > PARTS * PIECE);

        let idle = Arc::strong_count(&answers);
        let silent = web::block(ask).await.expect("it does not panic");
        let held = async |more: bool| {
            while (Arc::strong_count(&answers) > idle) != more {
                tokio::time::sleep(Duration::from_millis(10)).await;
            }
        };
        held(true).await;
        tokio::time::timeout(Duration::from_secs(30), held(false)).await.expect("the server gives the answer up");
        drop(silent);
        handle.stop(false).await;
    }

    #[actix_web::test]
    async fn the_second_piece_of_an_answer_waits_for_no_acknowledgement() {
        let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.expect("a port is free");
        let _client = TcpStream::connect(listener.local_addr().expect("it is bound")).expect("it listens");
        let (stream, _) = listener.accept().await.expect("a client has come");
        super::limit_connection(&stream, WRITE_TIMEOUT);
        assert!(stream.nodelay().expect("the system tells"));
    }

    #[test]
    fn the_unit_allows_a_file_for_each_connection() {
        let unit = include_str!("../../docs/server/order-service.service");
        let limit = unit.lines().find_map(|line| line.strip_prefix("LimitNOFILE=")).expect("the unit names a limit");
        let limit: usize = limit.parse().expect("a number");
        // The database, the ERPs, the mail servers and the log need files, too.
        assert!(limit >= MOST_CONNECTIONS + 4_000);
    }

    #[actix_web::test]
    async fn an_answer_is_the_same_in_pieces() {
        let text: Vec<u8> = (0..=u8::MAX).cycle().take(3 * PIECE + 7).collect();
        let body = Pieces::of(BoxBody::new(Bytes::from(text.clone())));
        assert_eq!(body.size(), BoxBody::new(Bytes::from(text.clone())).size());
        assert_eq!(to_bytes(body).await.expect("nothing fails"), text);
    }

    #[actix_web::test]
    async fn a_stranger_needs_a_turn_for_each_piece_and_a_tenant_does_not() {
        use super::{Context, Pin, Turns, in_pieces};
        for turns in [Some(Turns::start()), None] {
            let is_tenant = turns.is_none();
            let mut body = in_pieces(BoxBody::new(Bytes::from(vec![0; 3 * PIECE])), turns);
            let mut cx = Context::from_waker(std::task::Waker::noop());
            assert_eq!([(); 2].map(|()| Pin::new(&mut body).poll_next(&mut cx).is_ready()), [true, is_tenant]);
            let next = std::future::poll_fn(|cx| Pin::new(&mut body).poll_next(cx)).await;
            assert_eq!(next.expect("the turn comes").expect("nothing fails").len(), PIECE);
        }
    }

    #[test]
    fn only_a_client_that_reads_is_waited_for() {
        let body = |sent, read_for| Pieces { read_for, sent, ..Pieces::of(BoxBody::new(Bytes::new())) };
        assert!(!body(0, WRITE_TIMEOUT).is_too_slow());
        assert!(body(0, WRITE_TIMEOUT + Duration::from_secs(1)).is_too_slow());
        assert!(!body(100 * SLOWEST, WRITE_TIMEOUT + Duration::from_secs(99)).is_too_slow());
        assert!(body(100 * SLOWEST, WRITE_TIMEOUT + Duration::from_secs(101)).is_too_slow());
    }

    /// Loopback has no distance that would let it grow. But a size that was set stays.
    #[cfg(target_os = "linux")]
    #[actix_web::test]
    async fn the_system_holds_little_of_what_a_client_sends() {
        use super::{RECEIVE_BUFFER, SockRef, limit_connection};
        let server = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
        let stream = super::TcpStream::connect(server.local_addr().unwrap()).await.unwrap();
        SockRef::from(&stream).set_recv_buffer_size(3 * RECEIVE_BUFFER).unwrap();
        limit_connection(&stream, WRITE_TIMEOUT);
        assert_eq!(SockRef::from(&stream).recv_buffer_size().unwrap(), 2 * RECEIVE_BUFFER);
    }
}
