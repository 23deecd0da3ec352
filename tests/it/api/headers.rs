//! Request and response headers: the syntax of the idempotency key, CORS, tracing, methods and
//! paths.

use reqwest::Method;
use serde_json::{Value, json};

use support::db_test;
use support::head::Head;
use support::http::{Caller, send};
use support::orders::{Tally, smallest};
use support::raw::{RawConnection, RawResponse};
use support::world::World;

/// Sends the smallest order with these header lines beside the usual ones.
fn post(caller: &Caller, world: &World, lines: &[&[u8]]) -> RawResponse {
    let head = lines
        .iter()
        .fold(Head::command(caller, "/v1/orders"), |head, line| {
            head.line(*line)
        });
    let mut connection = RawConnection::open(world.address());
    connection.send(&head.with_body(smallest().to_string().as_bytes()));
    connection.response()
}

/// The problem in a body.
fn problem(answer: &RawResponse) -> Value {
    assert!(
        answer
            .head
            .to_ascii_lowercase()
            .contains("content-type: application/problem+json"),
        "{}",
        answer.head
    );
    serde_json::from_slice(&answer.body).expect("a problem is JSON")
}

#[db_test(either)]
async fn an_invalid_key_is_rejected_and_claims_nothing(world: World) {
    let shop = world.shop();
    let long = [b"Idempotency-Key: ".as_slice(), &[b'k'; 256]].concat();
    let cases: &[(&[&[u8]], &str)] = &[
        (&[], "IdempotencyKeyMissing"),
        // A proxy that drops or renames what it does not know.
        (&[b"X-Idempotency-Key: k1"], "IdempotencyKeyMissing"),
        (&[b"Idempotency-Key:"], "IdempotencyKeyInvalid"),
        (&[b"Idempotency-Key: \t "], "IdempotencyKeyInvalid"),
        (&[b"Idempotency-Key: \"\""], "IdempotencyKeyInvalid"),
        (
            &[b"Idempotency-Key: k1", b"Idempotency-Key: k1"],
            "IdempotencyKeyInvalid",
        ),
        (
            &[b"Idempotency-Key: k1", b"idempotency-key: k2"],
            "IdempotencyKeyInvalid",
        ),
        (&[b"Idempotency-Key: k1, k2"], "IdempotencyKeyInvalid"),
        (&[b"Idempotency-Key: a\tb"], "IdempotencyKeyInvalid"),
        (
            &["Idempotency-Key: klju\u{10d}".as_bytes()],
            "IdempotencyKeyInvalid",
        ),
        (&[b"Idempotency-Key: \"unfinished"], "IdempotencyKeyInvalid"),
        (&[b"Idempotency-Key: \"k1\"; a=1"], "IdempotencyKeyInvalid"),
        (&[&long], "IdempotencyKeyInvalid"),
    ];
    for (lines, code) in cases {
        let answer = post(&shop, &world, lines);
        assert_eq!(answer.status, Some(400), "{}", answer.head);
        assert_eq!(
            problem(&answer)["error"],
            *code,
            "{}",
            String::from_utf8_lossy(&lines.concat())
        );
    }
    // What is no header at all never comes as far as that.
    for line in [
        b"Idempotency-Key: a\x7fb".as_slice(),
        b"Idempotency-Key: a\0b",
        b"Idempotency-Key: a\x1b[31m",
    ] {
        assert_eq!(post(&shop, &world, &[line]).status, Some(400));
    }
    assert_eq!(Tally::of(world.database()), Tally::default());
}

#[db_test(either)]
async fn a_key_may_contain_any_visible_character(world: World) {
    let shop = world.shop();
    let all: String = ('!'..='~').collect();
    let keys = [
        "../../x",
        "%00",
        "k1,k2",
        "K1",
        "k1",
        "';DROP/**/TABLE/**/orders;--",
        all.as_str(),
        &"k".repeat(255),
    ];
    for (number, key) in (1..).zip(keys) {
        let answer = shop.post("/v1/orders", key, &smallest()).await.expect(201);
        assert_eq!(answer.header("idempotency-key"), Some(key));
        assert_eq!(answer.header("idempotent-replayed"), Some("false"), "{key}");
        assert_eq!(Tally::of(world.database()), Tally::orders(number), "{key}");

        let query = url::form_urlencoded::Serializer::new(String::new())
            .extend_pairs([("command", "orders.create"), ("idempotencyKey", key)])
            .finish();
        let found = shop
            .get(&format!("/v1/operations?{query}"))
            .await
            .expect(200)
            .json();
        assert_eq!(
            found["operations"][0]["operationId"],
            answer.json()["operationId"],
            "{key}"
        );
    }
}

#[db_test(either)]
async fn quoted_and_bare_forms_are_the_same_key(world: World) {
    let shop = world.shop();
    let first = post(&shop, &world, &[b"Idempotency-Key: 8e03978e-40d5"]);
    for line in [
        b"Idempotency-Key: \"8e03978e-40d5\"".as_slice(),
        b"IDEMPOTENCY-KEY: \t8e03978e-40d5 ",
    ] {
        let again = post(&shop, &world, &[line]);
        assert_eq!((again.status, &again.body), (Some(201), &first.body));
        assert!(
            again.head.contains("idempotent-replayed: true"),
            "{}",
            again.head
        );
    }
    assert_eq!(Tally::of(world.database()), Tally::orders(1));
}

#[db_test(either)]
async fn reads_ignore_the_idempotency_key(world: World) {
    let shop = world.shop();
    for (method, path) in [
        (Method::GET, "/v1/orders?limit=10"),
        (Method::HEAD, "/v1/orders"),
        (Method::OPTIONS, "/v1/orders"),
        (Method::GET, "/v1/operations"),
        (Method::GET, "/healthz"),
        (Method::GET, "/readyz"),
    ] {
        for key in ["k1", "not a key"] {
            let answer = send(
                shop.request(method.clone(), path)
                    .header("Idempotency-Key", key),
            )
            .await;
            assert!(
                answer.status == 200 || method == Method::OPTIONS,
                "{method} {path}: {}",
                answer.text()
            );
            assert_eq!(answer.header("idempotent-replayed"), None);
        }
    }
    assert_eq!(Tally::of(world.database()), Tally::default());
    shop.post("/v1/orders", "k1", &smallest()).await.expect(201);
}

#[db_test(either)]
async fn cors_allows_the_key_and_exposes_the_response_headers(world: World) {
    let origin = ("Origin", "https://shop.example");
    for asked in [
        "idempotency-key, content-type, authorization",
        "if-match,if-none-match,prefer,traceparent",
    ] {
        let preflight = world
            .anonymous()
            .request(Method::OPTIONS, "/v1/orders")
            .header(origin.0, origin.1);
        let preflight = preflight.header("Access-Control-Request-Method", "POST");
        let answer = send(preflight.header("Access-Control-Request-Headers", asked)).await;
        assert!(answer.status.is_success(), "{asked}: {}", answer.text());
        let allowed = answer
            .header("access-control-allow-headers")
            .expect("it says which")
            .to_ascii_lowercase();
        assert!(
            asked.split(',').all(|name| allowed.contains(name.trim())),
            "{asked}: {allowed}"
        );
    }
    let command = world
        .shop()
        .command(Method::POST, "/v1/orders", "k1", &smallest())
        .header(origin.0, origin.1);
    let rejected = world
        .anonymous()
        .request(Method::POST, "/v1/orders")
        .header(origin.0, origin.1);
    for answer in [
        send(command).await.expect(201),
        send(rejected).await.expect(401),
    ] {
        assert_eq!(answer.header("access-control-allow-origin"), Some("*"));
        let exposed = answer
            .header("access-control-expose-headers")
            .expect("it says which")
            .to_ascii_lowercase();
        for name in [
            "idempotency-key",
            "idempotent-replayed",
            "idempotency-expires",
            "location",
            "retry-after",
            "etag",
            "x-trace-id",
        ] {
            assert!(exposed.contains(name), "{name}: {exposed}");
        }
    }
    assert_eq!(Tally::of(world.database()), Tally::orders(1));
}

#[db_test(either, settings = &[("ORDERS_CORS_ORIGINS", "https://shop.example")])]
async fn cors_rejects_an_unlisted_origin(world: World) {
    let preflight = |origin: &str| {
        let request = world
            .anonymous()
            .request(Method::OPTIONS, "/v1/orders")
            .header("Origin", origin);
        send(request.header("Access-Control-Request-Method", "POST"))
    };
    let own = preflight("https://shop.example").await;
    assert_eq!(
        own.header("access-control-allow-origin"),
        Some("https://shop.example")
    );
    let other = preflight("https://evil.example").await;
    assert_eq!(other.header("access-control-allow-origin"), None);
    assert_eq!(other.error(), "MalformedRequest");
}

#[db_test(either)]
async fn the_callers_trace_id_is_kept(world: World) {
    let shop = world.shop();
    let trace = "4bf92f3577b34da6a3ce929d0e0e4736";
    let send_invalid = |parent: &str| {
        let request = shop.command(Method::POST, "/v1/orders", "k1", &json!({}));
        send(request.header("traceparent", parent.to_owned()))
    };
    let first = send_invalid(&format!("00-{trace}-00f067aa0ba902b7-01"))
        .await
        .expect(400);
    assert_eq!(first.header("x-trace-id"), Some(trace));
    assert_eq!(first.json()["traceId"], trace);
    // A recorded problem keeps the trace of the request that met it; the header is of the
    // present one.
    let replay = send_invalid("rubbish").await.expect(400);
    assert_eq!(replay.body, first.body);
    assert_ne!(replay.header("x-trace-id"), Some(trace));
    assert_eq!(
        world.rows("SELECT trace_id FROM operations"),
        [json!({"trace_id": trace})]
    );
}

#[db_test(either)]
async fn an_optional_body_may_be_empty_or_null(world: World) {
    let shop = world.shop();
    let bodies = [
        ("", "application/x-www-form-urlencoded"),
        ("", "text/plain;charset=UTF-8"),
        ("null", "application/json"),
    ];
    for (number, (body, media_type)) in bodies.into_iter().enumerate() {
        let key = format!("key-{number}");
        let order = shop
            .post("/v1/orders", &key, &smallest())
            .await
            .expect(201)
            .json();
        let path = format!(
            "{}/cancel",
            order["links"]["self"].as_str().expect("a path")
        );
        let request = shop
            .request(Method::POST, &path)
            .header("Idempotency-Key", &key);
        let first = send(request.header("Content-Type", media_type).body(body))
            .await
            .expect(200);
        assert_eq!(
            shop.post(&path, &key, &json!({})).await.expect(200).body,
            first.body,
            "{media_type}"
        );
    }
}

#[db_test(either, settings = &[("ORDERS_KEEP_ALIVE", "3s")])]
async fn an_idle_connection_is_reused_and_closed_after_the_keep_alive(world: World) {
    let mut connection = world.raw();
    for _ in 0..2 {
        connection.send(b"GET /healthz HTTP/1.1\r\nHost: localhost\r\n\r\n");
        assert_eq!(connection.response().status, Some(200));
    }
    assert_eq!(connection.response().status, None);
}

#[db_test(either)]
async fn wrong_paths_and_methods_are_problems(world: World) {
    let shop = world.shop();
    let nowhere = shop.post("/v1/nothing", "k1", &json!({})).await.expect(404);
    assert_eq!(nowhere.error(), "RouteNotFound");
    for (method, path, allowed) in [
        (
            Method::DELETE,
            "/v1/orders",
            ["GET", "HEAD", "POST"].as_slice(),
        ),
        (Method::POST, "/v1/orders/ord_0", &["GET", "HEAD", "PUT"]),
        (Method::GET, "/v1/orders/ord_0/cancel", &["POST"]),
        (Method::POST, "/v1/operations/op_0", &["GET", "HEAD"]),
    ] {
        let answer = send(shop.command(method.clone(), path, "k1", &json!({})))
            .await
            .expect(405);
        assert_eq!(answer.error(), "MethodNotAllowed", "{method} {path}");
        let mut allow: Vec<&str> = answer
            .header("allow")
            .expect("it says which")
            .split(", ")
            .collect();
        allow.sort_unstable();
        assert_eq!(allow, allowed, "{method} {path}");
    }
    assert_eq!(Tally::of(world.database()), Tally::default());
}

#[db_test(either)]
async fn responses_forbid_caching_unless_their_handler_allows_it(world: World) {
    let shop = world.shop();
    let created = shop.post("/v1/orders", "k1", &smallest()).await.expect(201);
    let link = |name: &str| created.json()["links"][name].as_str().map(str::to_owned);
    let order = link("self").expect("a path");
    let operation = link("operation").expect("a path");

    let mut responses = vec![
        shop.post("/v1/orders", "k1", &smallest()).await.expect(201),
        shop.post("/v1/orders", "k2", &json!({})).await.expect(400),
        shop.get(&operation).await.expect(200),
        shop.get("/v1/orders").await.expect(200),
        shop.get("/v1/nothing").await.expect(404),
        created,
    ];
    for (method, route) in order_service::api::routes::list() {
        let method = Method::from_bytes(method.as_str().as_bytes()).expect("a method");
        let path = route.replace(['{', '}'], "");
        responses.push(send(world.anonymous().request(method, &path)).await);
    }
    for response in responses {
        let header = response.header("cache-control");
        assert_eq!(header, Some("no-store"), "{}", response.text());
    }

    // A 304 replaces the headers of the client's copy, so it must not forbid keeping that copy.
    let fresh = shop.get(&order).await.expect(200);
    let etag = fresh.header("etag").expect("an order has a version");
    let revalidation = shop
        .request(Method::GET, &order)
        .header("If-None-Match", etag);
    let unchanged = send(revalidation).await.expect(304);
    for response in [fresh, unchanged] {
        assert_eq!(response.header("cache-control"), Some("private, no-cache"));
    }
}

#[db_test(either)]
async fn a_post_that_a_redirect_has_turned_into_a_get_is_refused(world: World) {
    let shop = world.shop();

    for (path, key, content_type, status) in [
        ("/v1/orders", true, true, 400),
        ("/v1/orders", true, false, 400),
        ("/v1/orders?", true, false, 400),
        ("/v1/orders", false, true, 200),
        ("/v1/orders?limit=10", true, true, 200),
        ("/v1/payments", true, true, 405),
    ] {
        let mut request = shop.request(Method::GET, path);
        if key {
            request = request.header("Idempotency-Key", "order-1");
        }
        if content_type {
            request = request.header("Content-Type", "application/json");
        }
        assert_eq!(send(request).await.status, status, "{path} {key}");
    }
}

#[db_test(either)]
async fn a_put_that_a_redirect_has_turned_into_a_get_is_refused(world: World) {
    const KEY: (&str, &str) = ("Idempotency-Key", "edit-1");

    let scopes = ["orders:write", "orders:read", "stock:write", "stock:read"];
    let shop = world.caller("acme", "shop", &scopes);
    let created = shop.post("/v1/orders", "o", &smallest()).await.expect(201);
    let order = created.header("location").expect("it was created");
    let level = serde_json::json!({"onHand": 9});
    send(shop.command(Method::PUT, "/v1/stock/MUG", "s", &level)).await;

    for (path, headers, status) in [
        (order, &[KEY, ("If-Match", "*")][..], 400),
        (order, &[KEY, ("If-Match", "\"1\"")], 400),
        (order, &[KEY, ("If-None-Match", "*")], 400),
        (order, &[KEY, ("If-None-Match", "\"0\"")], 200),
        (order, &[KEY], 200),
        ("/v1/stock/MUG", &[KEY], 400),
        ("/v1/stock/MUG", &[], 200),
        ("/v1/stock", &[KEY], 400),
        ("/v1/stock?limit=10", &[KEY], 200),
    ] {
        let mut request = shop.request(Method::GET, path);
        for (name, value) in headers {
            request = request.header(*name, *value);
        }
        assert_eq!(send(request).await.status, status, "{path} {headers:?}");
    }
}
