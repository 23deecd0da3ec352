//! The limits of the server, seen from real sockets.

use std::io::ErrorKind;

use actix_web::dev::ServerHandle;
use actix_web::web::{self, Bytes};
use futures_util::FutureExt;
use futures_util::stream;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio::time::timeout;

use super::*;
use crate::api::socket::{MAX_HEAD, STILL_LISTENS, Socket};
use crate::share::Shares;

/// How long a test waits for what has to happen.
const LIMIT: Duration = Duration::from_mins(1);
const PATIENT: Patience = Patience { timeout: Duration::from_hours(1), connections: 100 };
const SHORT: Duration = Duration::from_secs(2);

fn get(path: &str) -> String {
    format!("GET {path} HTTP/1.1\r\nhost: x\r\n\r\n")
}

fn post(body: &str) -> String {
    // As long as a head with an API key and an idempotency key. After a tiny one that came ahead, actix says "connection: close".
    let host = "x".repeat(220);
    format!("POST / HTTP/1.1\r\nhost: {host}\r\ncontent-length: {}\r\n\r\n{body}", body.len())
}

const LAST: &str = "GET / HTTP/1.1\r\nhost: x\r\nconnection: close\r\n\r\n";

/// A server whose answers all have a `!`.
fn serve(patience: Patience) -> (SocketAddr, ServerHandle) {
    let slow = async |request: HttpRequest, _: Bytes| {
        protect(&request, Shares::new(1).try_take("acme"));
        // The delay is the case under test: an answer that takes longer than the limit for a head.
        tokio::time::sleep(2 * SHORT).await;
        "!"
    };
    let endless =
        async || HttpResponse::Ok().streaming(stream::repeat_with(|| Ok::<_, Error>(Bytes::from_static(&[b'!'; 999]))));
    let shares = web::Data::new(Shares::new(100));
    let app = move || {
        App::new()
            .app_data(shares.clone())
            .route("/", web::get().to(async || "!"))
            .route("/", web::post().to(async |body: String| format!("{body}!")))
            .route("/slow", web::to(slow))
            .route(
                "/tenant",
                web::to(async |request: HttpRequest, body: web::Payload, shares: web::Data<Shares>| {
                    protect(&request, shares.try_take(request.query_string()));
                    body.to_bytes().await
                }),
            )
            .route("/never", web::get().to(std::future::pending::<String>))
            .route("/endless", web::get().to(endless))
    };
    let server = Server::build().workers(1).shutdown_timeout(3_600);
    let (server, address) = listen(server, ([127, 0, 0, 1], 0).into(), patience, app).unwrap();
    let handle = server.handle();
    actix_web::rt::spawn(server);
    (address, handle)
}

/// Sends a text on a new connection, and reads up to the first `!`.
async fn begin(address: SocketAddr, text: &str) -> TcpStream {
    let mut stream = TcpStream::connect(address).await.unwrap();
    stream.write_all(text.as_bytes()).await.unwrap();
    while stream.read_u8().await.unwrap() != b'!' {}
    stream
}

/// Sends a text, and returns all that comes until the server closes the connection.
async fn rest(mut stream: TcpStream, text: &str) -> String {
    let (mut heard, (mut from, mut to)) = (Vec::new(), stream.split());
    let (_, read) = tokio::join!(to.write_all(text.as_bytes()), timeout(LIMIT, from.read_to_end(&mut heard)));
    let read = read.expect("the server closes the connection").map_err(|error| error.kind());
    assert!(matches!(read, Ok(_) | Err(ErrorKind::ConnectionReset)), "{read:?}");
    String::from_utf8(heard).unwrap()
}

async fn answers(text: &str) -> String {
    rest(TcpStream::connect(serve(PATIENT).0).await.unwrap(), text).await
}

#[actix_web::test]
async fn each_head_has_a_time_limit_and_a_slow_answer_has_none() {
    let (address, _) = serve(Patience { timeout: SHORT, ..PATIENT });
    assert_eq!(rest(TcpStream::connect(address).await.unwrap(), "GET / HT").await, "");
    assert_eq!(rest(begin(address, &get("/slow")).await, "GET / HT").await, "");
}

#[actix_web::test]
async fn a_client_that_ends_its_half_with_a_late_body_has_not_given_up_yet() {
    let (mut client, mut socket) = socket_with("").await;
    // The delay is the case under test: a late body.
    tokio::time::sleep(STILL_LISTENS).await;
    let sent_at = std::time::Instant::now();
    client.write_all(b"!").await.unwrap();
    client.shutdown().await.unwrap();
    assert_eq!((socket.read_u8().await.unwrap(), socket.read(&mut [0]).await.unwrap()), (b'!', 0));
    timeout(LIMIT, socket.control.given_up()).await.expect("it is not waited for for ever");
    assert!(sent_at.elapsed() >= STILL_LISTENS);
}

#[actix_web::test]
async fn a_client_whose_end_has_waited_behind_its_body_has_given_up() {
    let (mut client, mut socket) = socket_with("!").await;
    client.shutdown().await.unwrap();
    // The delay is the case under test: the wait for a turn.
    tokio::time::sleep(STILL_LISTENS).await;
    socket.control.begin_body();
    assert_eq!(socket.read_to_end(&mut Vec::new()).await.unwrap(), 1);
    assert!(socket.control.given_up().now_or_never().is_some());
}

#[actix_web::test]
async fn a_read_ends_when_its_client_gives_up_and_a_webhook_does_not() {
    let (address, _) = serve(PATIENT);
    for (request, is_answered) in [(get("/never"), false), (post("body").replace("/ ", "/slow "), true)] {
        let mut client = begin(address, &(get("/") + &request)).await;
        client.shutdown().await.unwrap();
        assert_eq!(rest(client, "").await.ends_with('!'), is_answered, "{request}");
    }
}

#[actix_web::test]
async fn a_query_and_a_head_have_a_limit() {
    let query = |bytes| LAST.replace("/ ", &format!("/?{} ", "a".repeat(bytes)));
    let head = |bytes: usize| LAST.replace('x', &"x".repeat(bytes + 1 - LAST.len()));
    let list = |entries| LAST.replace('x', &"a;".repeat(entries));
    for (request, status) in [
        (query(MAX_QUERY), 200),
        (query(MAX_QUERY + 1), 414),
        (query(MAX_QUERY).replace('?', ""), 414),
        (list(MAX_ENTRIES), 200),
        (list(MAX_ENTRIES + 1), 431),
        (head(MAX_HEAD), 200),
        (head(2 * MAX_HEAD), 400),
    ] {
        let answer = answers(&request).await;
        assert!(answer.starts_with(&format!("HTTP/1.1 {status}")), "{status}: {answer}");
    }
}

#[actix_web::test]
async fn no_upgrade_makes_a_body_longer_than_it_was_declared() {
    // Java's client offers h2c with every request.
    for (protocol, status) in [("WebSocket", 400), ("h2c", 200)] {
        let answer =
            answers(&post("body").replace("host:", &format!("upgrade: {protocol}\r\nconnection: close\r\nhost:")))
                .await;
        assert!(answer.starts_with(&format!("HTTP/1.1 {status}")), "{answer}");
    }
}

#[actix_web::test]
async fn requests_that_are_sent_ahead_are_all_answered_whatever_their_bodies_hold() {
    let body = get("/").repeat(1_000);
    let heard = answers(&([get("/").repeat(100), post(&body), post("")].concat().repeat(5) + LAST)).await;
    assert_eq!((heard.matches('!').count(), heard.matches(&body).count()), (511, 5));
}

/// A client that has sent this text, and the server's socket for it.
async fn socket_with(text: &str) -> (TcpStream, Socket) {
    let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
    let mut client = TcpStream::connect(listener.local_addr().unwrap()).await.unwrap();
    client.write_all(text.as_bytes()).await.unwrap();
    (client, Sockets::new(PATIENT).accept(listener.accept().await.unwrap().0))
}

#[actix_web::test]
async fn chunks_come_without_a_pause_up_to_their_end() {
    // The end moves over the border between two slices.
    for size in 8_170..8_190 {
        let body = format!("{size:x}\r\n{}\r\n0\r\n\r\n", "a".repeat(size));
        let (_client, mut socket) = socket_with(&(body + &get("/").repeat(200))).await;
        socket.control.demand(Demand::Chunks(usize::MAX));
        let mut buffer = vec![0; MAX_HEAD];
        let mut given = socket.read(&mut buffer).await.unwrap();
        while let Some(count) = poll_immediate(socket.read(&mut buffer)).await {
            given += count.unwrap();
        }
        assert!((size..size + 300).contains(&given), "{size}: {given}");
    }
}

#[actix_web::test]
async fn a_socket_gives_one_request_and_then_only_what_is_asked_for() {
    let request = get(&"/path".repeat(60));
    let (_client, mut socket) = socket_with(&request.repeat(10)).await;
    let mut buffer = vec![0; MAX_HEAD];
    for demand in [Demand::Head, Demand::Chunks(0), Demand::Body(5)] {
        socket.control.demand(demand);
        assert!((1..2 * request.len()).contains(&socket.read(&mut buffer).await.unwrap()));
        socket.control.demand(Demand::Nothing);
        for _ in 0..3 {
            assert!(poll_immediate(socket.read(&mut buffer)).await.is_none());
        }
    }
}

#[cfg(target_os = "linux")]
#[actix_web::test]
async fn the_system_keeps_little_for_a_client_that_does_not_read_and_nothing_after_it() {
    let (mut client, mut socket) = socket_with("").await;
    socket.write_all(b"!").await.unwrap();
    let mut written = 1;
    while let Some(count) = poll_immediate(tokio::task::unconstrained(socket.write(&[b'!'; outgoing::PIECE]))).await {
        written += count.unwrap();
    }
    let arrived = client.peek(&mut vec![0; written]).await.unwrap();
    assert!(written - arrived < 100_000, "{written} - {arrived}");
    drop(socket);
    assert_eq!(client.read_to_end(&mut Vec::new()).await.unwrap_err().kind(), ErrorKind::ConnectionReset);
}

#[actix_web::test]
async fn a_head_in_many_slices_needs_turns() {
    let (_client, mut socket) = socket_with(&"HTTP/1.".repeat(500)).await;
    let mut buffer = vec![0; MAX_HEAD];
    assert_eq!(socket.read(&mut buffer).await.unwrap(), 256);
    for _ in 0..3 {
        assert!(poll_immediate(socket.read(&mut buffer)).await.is_none(), "no turn is given meanwhile");
    }
    assert_eq!(socket.read(&mut buffer).await.unwrap(), 256);
}

#[actix_web::test]
async fn the_oldest_silent_client_makes_room_for_a_new_one() {
    let (address, _) = serve(Patience { connections: 2, ..PATIENT });
    let request = post("body");
    let (begun, end) = request.split_at(request.len() - 1);
    let silent = async || begin(address, &(get("/") + begun)).await;
    let (oldest, newer, _newest) = (silent().await, silent().await, silent().await);
    assert_eq!(rest(oldest, "").await, "");
    assert!(rest(newer, &format!("{end}{LAST}")).await.contains("body!"));
}

#[actix_web::test]
async fn a_body_that_drips_pushes_no_newer_client_out() {
    let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
    let sockets = Sockets::new(Patience { connections: 2, ..PATIENT });
    let connect = async || {
        let client = TcpStream::connect(listener.local_addr().unwrap()).await.unwrap();
        (client, sockets.accept(listener.accept().await.unwrap().0))
    };
    let (_client, drips) = connect().await;
    drips.control.protect(Shares::new(1).try_take("greedy"));
    let (_client, honest) = connect().await;
    drips.control.demand(Demand::Body(1));
    let _newest = connect().await;
    assert!(poll_immediate(honest.control.closed()).await.is_none());
    let _one_more = connect().await;
    assert!(poll_immediate(honest.control.closed()).await.is_some(), "now it is among the oldest");
}

/// A client and its socket, at which `text` has arrived.
async fn arrived(sockets: &Sockets, text: &str) -> (TcpStream, Socket) {
    let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
    let mut client = TcpStream::connect(listener.local_addr().unwrap()).await.unwrap();
    client.write_all(text.as_bytes()).await.unwrap();
    let stream = listener.accept().await.unwrap().0;
    if !text.is_empty() {
        stream.readable().await.unwrap();
    }
    (client, sockets.accept(stream))
}

/// Whether `socket` stays open when another client wants the only place.
async fn is_spared(sockets: &Sockets, socket: &mut Socket) -> bool {
    let _newer = arrived(sockets, "").await;
    !matches!(poll_immediate(socket.read_u8()).await, Some(Err(error)) if error.kind() == ErrorKind::TimedOut)
}

/// Ends a request on `socket`, of a tenant or of a stranger.
fn end_request(socket: &Socket, tenant: Option<&str>) {
    socket.control.protect(tenant.and_then(|tenant| Shares::new(1).try_take(tenant)));
    drop(Answering(Rc::clone(&socket.control)));
}

#[actix_web::test]
async fn a_request_that_has_come_is_read_before_its_socket_makes_room() {
    let sockets = Sockets::new(Patience { connections: 1, ..PATIENT });
    let (_client, mut silent) = arrived(&sockets, "").await;
    assert!(!is_spared(&sockets, &mut silent).await);
    for tenant in [Some("honest"), None] {
        let (_client, mut quick) = arrived(&sockets, &"G".repeat(MAX_HEAD)).await;
        assert!(is_spared(&sockets, &mut quick).await);
        end_request(&quick, tenant);
        assert_eq!(is_spared(&sockets, &mut quick).await, tenant.is_some(), "the next request of {tenant:?}");
    }
    let (_client, mut drips) = arrived(&sockets, &"G".repeat(MAX_HEAD)).await;
    assert_eq!(drips.read_u8().await.unwrap(), b'G');
    assert!(!is_spared(&sockets, &mut drips).await, "its head has had a turn");
}

#[actix_web::test]
async fn bytes_that_are_never_read_spare_a_socket_only_once() {
    let sockets = Sockets::new(Patience { connections: 1, ..PATIENT });
    let (mut client, mut socket) = arrived(&sockets, "G").await;
    client.set_nodelay(true).unwrap();
    SockRef::from(&client).send_out_of_band(b"!").unwrap();
    client.write_all(b"E").await.unwrap();
    // tokio hears of all three now. Its read ends at the urgent byte, and then it waits for news.
    tokio::task::yield_now().await;
    assert_eq!(socket.read_u8().await.unwrap(), b'G');
    end_request(&socket, Some("greedy"));
    assert!(is_spared(&sockets, &mut socket).await);
    assert!(!is_spared(&sockets, &mut socket).await);
}

#[actix_web::test]
async fn room_is_made_for_a_few_newcomers_at_once() {
    let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
    let sockets = Sockets::new(Patience { connections: 100, ..PATIENT });
    let (mut all, mut closed) = (Vec::new(), Vec::new());
    for _ in 0..107 {
        let _client = TcpStream::connect(listener.local_addr().unwrap()).await.unwrap();
        all.push(sockets.accept(listener.accept().await.unwrap().0));
        closed.push(all.iter().filter(|socket| socket.control.closed().now_or_never().is_some()).count());
    }
    assert_eq!(closed[99..], [0, 1, 1, 1, 4, 4, 4, 7]);
}

#[actix_web::test]
async fn the_request_of_a_stranger_makes_room_and_that_of_a_tenant_does_not() {
    let (address, _) = serve(Patience { connections: 1, ..PATIENT });
    let mut tenant = begin(address, &(get("/") + &get("/slow"))).await;
    // After what is no request, actix reads no more.
    let stranger = begin(address, &(get("/") + &get("/never") + "\0")).await;
    let _newest = TcpStream::connect(address).await.unwrap();
    assert_eq!(rest(stranger, "").await, "");
    while tenant.read_u8().await.expect("it gets its answer") != b'!' {}
}

#[actix_web::test]
async fn a_slow_body_of_a_tenant_has_a_spare_place_that_no_other_tenant_takes() {
    // Two spare places.
    let (address, _) = serve(Patience { connections: 11, ..PATIENT });
    let slow_body = async |tenant: &str| {
        begin(address, &(get("/") + post("body!").replace("/ ", &format!("/tenant?{tenant} ")).trim_end_matches('!')))
            .await
    };
    let slow = slow_body("honest").await;
    let mut newer = Vec::new();
    for _ in 0..20 {
        newer.extend([slow_body("greedy").await, begin(address, &get("/")).await]);
    }
    assert!(rest(slow, &format!("!{LAST}")).await.contains("body!"));
}

#[actix_web::test]
async fn a_stop_waits_for_a_handler_and_not_for_a_silent_client() {
    let (address, server) = serve(PATIENT);
    let waits = begin(address, &(get("/") + &post("body").replace("/ ", "/slow "))).await;
    let _sends_nothing = begin(address, &(get("/") + post("body").trim_end_matches("body"))).await;
    let _reads_nothing = begin(address, &get("/endless")).await;
    timeout(LIMIT, server.stop(true)).await.expect("the stop ends");
    assert!(rest(waits, "").await.ends_with('!'));
}

#[actix_web::test]
async fn a_handler_comes_to_its_end_though_actix_polls_it_no_more() {
    let (ends, mut ended) = tokio::sync::mpsc::unbounded_channel();
    let app = move || {
        let ends = ends.clone();
        let waits = move || {
            let ends = ends.clone();
            async move {
                tokio::task::yield_now().await;
                ends.send(()).unwrap();
                HttpResponse::NoContent().finish()
            }
        };
        App::new().default_service(web::to(waits))
    };
    let (server, address) = listen(Server::build().workers(1), ([127, 0, 0, 1], 0).into(), PATIENT, app).unwrap();
    actix_web::rt::spawn(server);
    // After an answer without a body, actix takes the open body of the next request for that of the first, and only lingers.
    let mut client = TcpStream::connect(address).await.unwrap();
    client.write_all((get("/") + "GET / HTTP/1.1\r\nhost: x\r\ncontent-length: 9\r\n\r\n").as_bytes()).await.unwrap();
    for _ in 0..2 {
        timeout(LIMIT, ended.recv()).await.expect("both handlers end");
    }
}
