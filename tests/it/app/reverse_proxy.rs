//! `deploy/nginx.conf` in a real nginx.

use std::net::{Ipv4Addr, SocketAddr};

use order_service::store::shop::WEBHOOK_PREFIX;

use support::nginx::Nginx;
use support::ports::free_port;
use support::raw::RawConnection;

/// Announces a body of this length without sending it, and returns the response's status.
fn post(address: SocketAddr, path: &str, length: usize) -> Option<u16> {
    let request =
        format!("POST {path} HTTP/1.1\r\nHost: orders.example\r\nContent-Length: {length}\r\n\r\n");
    let mut connection = RawConnection::open(address);
    assert!(connection.send(request.as_bytes()));
    connection.response().status
}

#[test]
fn the_secret_path_of_a_failed_webhook_is_not_logged() {
    let stopped_service = SocketAddr::from((Ipv4Addr::LOCALHOST, free_port()));
    let nginx = Nginx::start(&[stopped_service]);
    let too_large = 3_000_000;

    for prefix in ["", "/prefix"] {
        let path = format!("{prefix}{WEBHOOK_PREFIX}the-secret");
        assert_eq!(post(nginx.address(), &path, 0), Some(502));
        assert_eq!(post(nginx.address(), &path, too_large), Some(413));
        assert_eq!(post(nginx.redirect_address(), &path, too_large), Some(413));
    }
    assert_eq!(post(nginx.address(), "/v1/orders", 0), Some(502));

    let log = [nginx.log(), nginx.access_log()].concat();
    assert!(!log.contains("the-secret"), "{log}");
    assert!(
        log.contains("127.0.0.1 502 "),
        "the failures are in the access log: {log}"
    );
    assert!(
        log.contains("POST /v1/orders"),
        "other requests keep their error log: {log}"
    );
}
