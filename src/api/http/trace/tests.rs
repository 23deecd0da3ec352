//! The trace middleware around a small app: responses, log lines and metrics.

use std::sync::{Mutex, Once};

use actix_web::body::{MessageBody, to_bytes};
use actix_web::dev::{Service, ServiceResponse};
use actix_web::middleware::from_fn;
use actix_web::test::{TestRequest, init_service};
use actix_web::{App, Error, HttpRequest, HttpResponse, error, web};
use futures_util::FutureExt;
use serde_json::{Value, json};

use super::middleware;
use crate::api::http::access::{ACCESS_LOG, RequestNotes};
use crate::api::http::error::ApiError;
use crate::api::http::trace_id::TraceId;
use crate::problem::Problem;
use crate::telemetry::metrics::{CommandOutcome, Metrics, PoolConnections};

const TRACE: &str = "4bf92f3577b34da6a3ce929d0e0e4736";
const TRACEPARENT: &str = "00-4bf92f3577b34da6a3ce929d0e0e4736-00f067aa0ba902b7-01";

/// Everything that was logged in this process. Tests find their own lines by the trace id.
static LOGGED: Mutex<Vec<(String, String)>> = Mutex::new(Vec::new());

struct Recorder;

impl log::Log for Recorder {
    fn enabled(&self, _: &log::Metadata) -> bool {
        true
    }

    fn log(&self, record: &log::Record) {
        LOGGED.lock().unwrap().push((
            record.target().to_owned(),
            crate::telemetry::logging::Text(record).to_string(),
        ));
    }

    fn flush(&self) {}
}

fn record_the_log() {
    static ONCE: Once = Once::new();
    ONCE.call_once(|| {
        log::set_logger(&Recorder).expect("no other unit test sets a logger");
        log::set_max_level(log::LevelFilter::Info);
    });
}

fn logged(target: &str, trace_id: &str) -> Vec<String> {
    let of_this_trace = |line: &&(String, String)| line.0 == target && line.1.contains(trace_id);
    LOGGED
        .lock()
        .unwrap()
        .iter()
        .filter(of_this_trace)
        .map(|line| line.1.clone())
        .collect()
}

/// The request's only access log line, with its duration masked.
fn access_line(trace_id: &str) -> String {
    let lines = logged(ACCESS_LOG, trace_id);
    assert_eq!(lines.len(), 1, "{lines:?}");
    let (before, after) = lines[0]
        .split_once(" ms=")
        .expect("the line has a duration");
    let (ms, after) = after
        .split_once(' ')
        .expect("more follows the milliseconds");
    assert!(ms.parse::<f64>().is_ok_and(|ms| ms >= 0.0), "{ms}");
    format!("{before} ms=… {after}")
}

struct Response {
    status: u16,
    headers: Vec<(String, String)>,
    body: Vec<u8>,
    metrics: String,
}

impl Response {
    fn header(&self, name: &str) -> Option<&str> {
        self.headers
            .iter()
            .find(|(known, _)| known == name)
            .map(|(_, value)| value.as_str())
    }

    fn json(&self) -> Value {
        serde_json::from_slice(&self.body).expect("the body is JSON")
    }
}

async fn order(request: HttpRequest) -> HttpResponse {
    let notes = RequestNotes::of(&request);
    notes.caller(&"acme".into(), &"web shop\n".into());
    notes.command("orders.create");
    notes.outcome(CommandOutcome::Executed);
    HttpResponse::Created().body(TraceId::of(&request).as_str().to_owned())
}

async fn unavailable(request: HttpRequest) -> Result<HttpResponse, ApiError> {
    RequestNotes::of(&request).command("orders.cancel");
    let error = ApiError::from(Problem::unavailable("The database is unavailable.", 3));
    Err(ApiError {
        idempotency_key: Some("k1".to_owned()),
        ..error
    })
}

async fn foreign(_: web::Path<u32>) -> Result<HttpResponse, Error> {
    Err(error::ErrorInternalServerError("select secret from table"))
}

async fn panics(request: HttpRequest) -> HttpResponse {
    RequestNotes::of(&request).command("stock.put");
    panic!("a secret\nin a panic")
}

/// Sends one request through an app with the middleware, and renders errors as actix does.
async fn send(request: TestRequest) -> Response {
    record_the_log();
    let metrics = web::Data::new(Metrics::new(PoolConnections::default));
    let app = App::new()
        .app_data(metrics.clone())
        .wrap(from_fn(middleware))
        .route("/orders/{id}", web::post().to(order))
        .route("/unavailable", web::post().to(unavailable))
        .route("/foreign/{number}", web::post().to(foreign))
        .route("/panic", web::post().to(panics))
        .route(
            "/never",
            web::post().to(std::future::pending::<HttpResponse>),
        );
    let app = init_service(app).await;
    let response = match app.call(request.to_request()).await {
        Ok(response) => ServiceResponse::into_parts(response).1,
        Err(error) => error.error_response(),
    };
    let status = response.status().as_u16();
    let text = |value: &actix_web::http::header::HeaderValue| value.to_str().unwrap().to_owned();
    let headers = response
        .headers()
        .iter()
        .map(|(name, value)| (name.to_string(), text(value)))
        .collect();
    let body = to_bytes(response.into_body().boxed())
        .await
        .unwrap()
        .to_vec();
    Response {
        status,
        headers,
        body,
        metrics: metrics.render(),
    }
}

fn post(path: &str) -> TestRequest {
    TestRequest::post().uri(path)
}

/// Gives each test its own `traceparent`, so that it can find its log lines.
fn traced(request: TestRequest, trace_id: &str) -> TestRequest {
    request.insert_header(("traceparent", format!("00-{trace_id}-00f067aa0ba902b7-01")))
}

#[actix_web::test]
async fn a_valid_traceparent_reaches_the_handler_the_response_and_the_log() {
    let trace_id = "00000000000000000000000000000a01";
    let response = send(
        traced(post("/orders/secret-id?token=x"), trace_id).insert_header(("x-key", "s3cret")),
    )
    .await;
    assert_eq!(response.status, 201);
    assert_eq!(response.header("x-trace-id"), Some(trace_id));
    assert_eq!(response.body, trace_id.as_bytes());
    insta::assert_snapshot!(access_line(trace_id), @r#"request trace_id=00000000000000000000000000000a01 tenant=acme client="web shop\n" command=orders.create outcome=executed status=201 ms=… method=POST route=/orders/{id} operation=-"#);
    assert!(
        response
            .metrics
            .contains(r#"orders_commands_total{command="orders.create",outcome="executed"} 1"#)
    );
    assert!(response.metrics.contains(
        r#"orders_http_requests_total{method="POST",route="/orders/{id}",status="201"} 1"#
    ));
}

#[actix_web::test]
async fn each_request_without_a_traceparent_gets_a_new_trace() {
    let one = send(post("/orders/1")).await;
    let two = send(post("/orders/1")).await;
    let one_id = one.header("x-trace-id").unwrap();
    assert!(
        one_id.len() == 32
            && crate::api::http::trace_id::is_lower_hex(one_id)
            && one.body == one_id.as_bytes()
    );
    assert_ne!(one.header("x-trace-id"), two.header("x-trace-id"));
}

#[actix_web::test]
async fn a_repeated_traceparent_starts_a_new_trace() {
    let repeated = post("/orders/1").append_header(("traceparent", TRACEPARENT));
    let response = send(repeated.append_header(("traceparent", TRACEPARENT))).await;
    assert_ne!(response.header("x-trace-id"), Some(TRACE));
}

#[actix_web::test]
async fn an_unknown_path_is_not_logged() {
    let trace_id = "00000000000000000000000000000a02";
    let response = send(traced(
        TestRequest::with_uri("/x%0Astatus=200?a=b").method("BREW".parse().unwrap()),
        trace_id,
    ))
    .await;
    assert_eq!(response.status, 404);
    insta::assert_snapshot!(access_line(trace_id), @"request trace_id=00000000000000000000000000000a02 tenant=- client=- command=- outcome=- status=404 ms=… method=other route=none operation=-");
}

#[actix_web::test]
async fn a_handler_error_carries_the_trace_id_and_is_counted() {
    let trace_id = "00000000000000000000000000000a03";
    let response = send(traced(post("/unavailable"), trace_id)).await;
    assert_eq!(response.status, 503);
    assert_eq!(
        response.header("content-type"),
        Some("application/problem+json")
    );
    assert_eq!(response.header("retry-after"), Some("3"));
    let body = response.json();
    assert_eq!(
        (&body["traceId"], &body["idempotencyKey"]),
        (&json!(trace_id), &json!("k1"))
    );
    assert!(access_line(trace_id).contains("command=orders.cancel outcome=error status=503"));
    assert!(
        response
            .metrics
            .contains(r#"orders_commands_total{command="orders.cancel",outcome="error"} 1"#)
    );
}

#[actix_web::test]
async fn an_internal_error_is_logged_and_not_shown() {
    let trace_id = "00000000000000000000000000000a04";
    let response = send(traced(post("/foreign/1"), trace_id)).await;
    assert_eq!(
        (response.status, &response.json()["error"]),
        (500, &json!("InternalError"))
    );
    assert!(!String::from_utf8(response.body).unwrap().contains("secret"));
    assert_eq!(logged("order_service::error", trace_id).len(), 1);
}

#[actix_web::test]
async fn an_extractor_error_is_problem_json() {
    let response = send(post("/foreign/one")).await;
    assert_eq!(
        (response.status, &response.json()["error"]),
        (404, &json!("RouteNotFound"))
    );
    assert_eq!(
        response.json()["traceId"],
        json!(response.header("x-trace-id").unwrap())
    );
}

#[actix_web::test]
async fn a_panic_becomes_a_500_and_is_logged_on_one_line() {
    let trace_id = "00000000000000000000000000000a05";
    let response = send(traced(post("/panic"), trace_id)).await;
    assert_eq!(
        (response.status, response.header("x-trace-id")),
        (500, Some(trace_id))
    );
    assert_eq!(
        response.header("content-type"),
        Some("application/problem+json")
    );
    let body = response.json();
    assert_eq!(
        (&body["error"], &body["traceId"]),
        (&json!("InternalError"), &json!(trace_id))
    );
    assert!(!String::from_utf8(response.body).unwrap().contains("secret"));
    let errors = logged("order_service::error", trace_id);
    assert_eq!(errors.len(), 1, "{errors:?}");
    insta::assert_snapshot!(errors[0], @r#"handler panicked trace_id=00000000000000000000000000000a05 panic="a secret\nin a panic""#);
    assert!(access_line(trace_id).contains("command=stock.put outcome=error status=500"));
}

#[actix_web::test]
async fn a_dropped_request_is_logged_as_abandoned() {
    let trace_id = "00000000000000000000000000000a06";
    // Polled once and dropped, as actix does when the client disconnects.
    let response = send(traced(post("/never"), trace_id)).now_or_never();
    assert!(response.is_none(), "the handler never responds");
    assert!(access_line(trace_id).contains("status=499"));
}
