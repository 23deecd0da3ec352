//! `deploy/nginx.conf` in a real nginx.

use std::net::{Ipv4Addr, SocketAddr};

use order_service::connections::shop::WEBHOOK_PREFIX;
use support::db_test;
use support::nginx::Nginx;
use support::orders::smallest;
use support::ports::free_port;
use support::raw::{RawConnection, RawResponse};
use support::world::World;

/// Announces a body of this length without sending it, and returns the response's status.
fn post(address: SocketAddr, path: &str, length: usize) -> Option<u16> {
    let request =
        format!("POST {path} HTTP/1.1\r\nHost: orders.example\r\nContent-Length: {length}\r\n\r\n");
    let mut connection = RawConnection::open(address);
    assert!(connection.send(request.as_bytes()));
    connection.response().status
}

/// Requests a page as a browser does that comes from a search for a customer.
fn get(address: SocketAddr, path: &str) -> RawResponse {
    let request = format!(
        "GET {path} HTTP/1.1\r\nHost: orders.example\r\n\
         Referer: https://orders.example/desk/orders?q=jane\r\n\r\n"
    );
    let mut connection = RawConnection::open(address);
    assert!(connection.send(request.as_bytes()));
    connection.response()
}

fn in_front_of_a_stopped_service() -> Nginx {
    Nginx::start(&[SocketAddr::from((Ipv4Addr::LOCALHOST, free_port()))])
}

#[db_test(either)]
async fn a_retry_through_the_proxy_is_replayed_needs_nginx(world: World) {
    let nginx = Nginx::start(&[world.address()]);
    let shop = world.shop().at(nginx.address());

    for is_replay in ["false", "true"] {
        let response = shop
            .post("/v1/orders", "key", &smallest())
            .await
            .expect(201);
        assert_eq!(response.header("idempotent-replayed"), Some(is_replay));
    }
    assert_eq!(world.count("orders"), 1);
}

/// A client follows a redirect with a GET, and would take the list of orders for a success.
#[test]
fn plain_http_is_rejected_for_the_api_and_redirected_for_the_desk_needs_nginx() {
    let nginx = in_front_of_a_stopped_service();

    for path in ["/v1/orders", "/prefix/v1/orders", "/v1/shops/path"] {
        assert_eq!(post(nginx.redirect_address(), path, 0), Some(403), "{path}");
    }
    assert_eq!(get(nginx.redirect_address(), "/desk").status, Some(301));

    let head = get(nginx.address(), "/desk").head.to_lowercase();
    assert!(
        head.contains("strict-transport-security: max-age="),
        "{head}"
    );
}

#[test]
fn neither_the_secret_path_of_a_webhook_nor_a_search_is_logged_needs_nginx() {
    let nginx = in_front_of_a_stopped_service();
    let too_large = 3_000_000;

    for prefix in ["", "/prefix"] {
        let path = format!("{prefix}{WEBHOOK_PREFIX}the-secret");
        assert_eq!(post(nginx.address(), &path, 0), Some(502));
        assert_eq!(post(nginx.address(), &path, too_large), Some(413));
        assert_eq!(post(nginx.redirect_address(), &path, too_large), Some(413));
    }
    for path in ["/v1/orders?q=jane", "/desk/orders?q=jane", "/desk"] {
        assert_eq!(get(nginx.address(), path).status, Some(502));
    }

    let log = [nginx.log(), nginx.access_log()].concat();
    assert!(!log.contains("the-secret"), "{log}");
    assert!(!log.contains("jane"), "{log}");
    assert!(
        log.contains("127.0.0.1 502 "),
        "the failures are in the access log: {log}"
    );
}
