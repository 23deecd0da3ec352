//! Tests of the HTTP client against raw TCP servers.

use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};

use super::*;

/// More than the socket buffers of both sides hold, so that sending it has to wait for the server.
const LARGE_BODY: usize = 16 * 1024 * 1024;

const SHORT_TIMEOUT: Duration = Duration::from_secs(3);

async fn server() -> (TcpListener, Url) {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let url = format!("http://{}/", listener.local_addr().unwrap())
        .parse()
        .unwrap();
    (listener, url)
}

fn client() -> Client {
    Client::new(Duration::from_mins(1), true)
}

fn large_request(url: Url) -> Request {
    Request::new("POST", url).body("#".repeat(LARGE_BODY))
}

/// Accepts a connection, and writes `response` as soon as the request begins to arrive.
async fn respond_early(listener: &TcpListener, response: &str) -> TcpStream {
    let (mut stream, _) = listener.accept().await.unwrap();
    assert_ne!(stream.read(&mut [0; 1024]).await.unwrap(), 0);
    stream.write_all(response.as_bytes()).await.unwrap();
    stream
}

/// Reads until the connection is closed or reset, and returns the number of bytes.
async fn drain(stream: &mut TcpStream) -> usize {
    let mut received = Vec::new();
    let _ = stream.read_to_end(&mut received).await;
    received.len()
}

/// Blocks the whole runtime, as SIGSTOP would.
#[expect(
    clippy::disallowed_methods,
    reason = "the sleep is the freeze under test"
)]
fn freeze() {
    std::thread::sleep(SHORT_TIMEOUT);
}

#[tokio::test]
async fn a_process_frozen_while_connecting_sends_nothing() {
    let (listener, url) = server().await;
    let client = Client::new(SHORT_TIMEOUT, true);
    let receive = async {
        let (mut stream, _) = listener.accept().await.unwrap();
        freeze();
        drain(&mut stream).await
    };
    let (received, result) = tokio::join!(biased; receive, client.send(Request::new("POST", url)));
    assert!(
        matches!(result, Err(Failure::NotDelivered(_))),
        "{result:?}"
    );
    assert_eq!(received, 0);
}

#[tokio::test]
async fn a_process_frozen_while_uploading_does_not_complete_the_request() {
    let (listener, url) = server().await;
    let client = Client::new(SHORT_TIMEOUT, true);
    let receive = async {
        let mut stream = respond_early(&listener, "").await;
        freeze();
        drain(&mut stream).await
    };
    let (received, result) = tokio::join!(
        receive,
        client.send(large_request(url).accept_late_response())
    );
    assert!(matches!(result, Err(Failure::Unknown(_))), "{result:?}");
    assert!(received < LARGE_BODY / 2, "{received}");
}

#[tokio::test]
async fn a_server_that_acknowledges_early_still_gets_the_whole_request() {
    for headers in ["", "connection: close\r\n"] {
        let (listener, url) = server().await;
        let client = client();
        let receive = async {
            let response = format!("HTTP/1.1 200 OK\r\n{headers}content-length: 0\r\n\r\n");
            let mut rest = Vec::new();
            respond_early(&listener, &response)
                .await
                .read_to_end(&mut rest)
                .await
                .unwrap();
            rest.ends_with(b"#end")
        };
        let request = Request::new("POST", url).body("#".repeat(LARGE_BODY) + "end");
        let (is_complete, result) = tokio::join!(receive, client.send(request));
        assert_eq!(
            (result.unwrap().status, is_complete),
            (200, true),
            "{headers}"
        );
    }
}

#[tokio::test]
async fn an_early_acknowledgement_is_an_unknown_outcome_if_the_upload_fails() {
    let (listener, url) = server().await;
    let client = client();
    let receive =
        respond_early(&listener, "HTTP/1.1 200 OK\r\ncontent-length: 0\r\n\r\n").map(drop);
    let ((), result) = tokio::join!(receive, client.send(large_request(url)));
    assert!(matches!(result, Err(Failure::Unknown(_))), "{result:?}");
}

#[tokio::test]
async fn an_early_rejection_ends_the_upload() {
    let (listener, url) = server().await;
    let client = client();
    let receive = respond_early(
        &listener,
        "HTTP/1.1 413 Too Large\r\ncontent-length: 0\r\n\r\n",
    );
    let (mut stream, result) = tokio::join!(receive, client.send(large_request(url)));
    assert_eq!(result.unwrap().status, 413);
    assert!(drain(&mut stream).await < LARGE_BODY / 2);
}

#[tokio::test]
async fn a_response_is_read_however_it_is_framed() {
    for (response, expected) in [
        ("200 OK\r\ncontent-length: 2\r\n\r\n{}", Some((200, "{}"))),
        ("200 OK\r\ncontent-length: 0\r\n\r\n\r\n", Some((200, ""))),
        (
            "200 OK\r\nconnection: close\r\ncontent-length: 2\r\n\r\n{}",
            Some((200, "{}")),
        ),
        ("200 OK\r\n\r\n{}", Some((200, "{}"))),
        // Longer than the limit.
        (
            "200 OK\r\ncontent-length: 99\r\n\r\n0123456789",
            Some((200, "0123")),
        ),
        // Incomplete.
        ("429 Busy\r\ncontent-length: 9\r\n\r\n{", Some((429, "{"))),
        ("503 Busy\r\ncontent-length: 9\r\n\r\n{", Some((503, "{"))),
        ("200 OK\r\ncontent-length: 9\r\n\r\n{", None),
        ("404 Not Found\r\ncontent-length: 9\r\n\r\n{", None),
    ] {
        let (listener, url) = server().await;
        let client = client();
        let response = format!("HTTP/1.1 {response}");
        let request = Request::new("POST", url)
            .body("{}".to_owned())
            .max_response(4);
        let ((), result) = tokio::join!(
            respond_early(&listener, &response).map(drop),
            client.send(request)
        );
        match result {
            Ok(read) => assert_eq!(
                Some((read.status, read.body.as_str())),
                expected,
                "{response}"
            ),
            Err(failure) => assert!(
                expected.is_none() && matches!(failure, Failure::Unknown(_)),
                "{response}"
            ),
        }
    }
}

#[tokio::test]
async fn private_targets_are_rejected_by_address_and_hostname() {
    let client = Client::new(Duration::from_mins(1), false);
    for url in [
        "https://127.0.0.1/x",
        "https://[::1]/x",
        "https://169.254.169.254/",
        "http://example.com/",
        "ftp://a.b/",
    ] {
        assert!(
            matches!(client.check(url), Err(Failure::Misconfigured(_))),
            "{url}"
        );
    }

    let mut reasons = Vec::new();
    for url in ["https://localhost/x", "https://no-such-host.invalid/"] {
        let url = client
            .check(url)
            .expect("a hostname is checked when it is resolved");
        let failure = client.send(Request::new("GET", url)).await.unwrap_err();
        let Failure::Unreachable(reason) = failure else {
            panic!("{failure:?}");
        };
        reasons.push(reason);
    }
    insta::assert_snapshot!(reasons.join("\n"), @"
    'localhost' is in a private network; connect it with --allow-private to allow that
    the hostname 'no-such-host.invalid' cannot be resolved
    ");
}

#[tokio::test]
async fn a_failed_connection_names_the_address_and_nothing_else_of_the_url() {
    let url = "http://127.0.0.1:1/hook/7f3k9q2m?token=4f9c2e71"
        .parse()
        .unwrap();
    let failure = client().send(Request::new("GET", url)).await.unwrap_err();

    assert!(matches!(failure, Failure::NotDelivered(_)), "{failure:?}");
    insta::assert_snapshot!(failure, @"could not connect to the ERP at 127.0.0.1:1: connection refused");
}
