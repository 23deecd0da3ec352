//! An API client for tests, which returns responses as plain data.

use std::net::SocketAddr;
use std::sync::LazyLock;
use std::time::Duration;

use reqwest::header::{ACCESS_CONTROL_EXPOSE_HEADERS, HeaderMap, HeaderName};
use reqwest::{Client, Method, RequestBuilder, StatusCode};
use serde_json::Value;

/// The request timeout; far above every timeout of the service.
const TIMEOUT: Duration = Duration::from_mins(3);

/// Shared by all tests, because building a client parses the system's root certificates.
static CLIENT: LazyLock<Client> = LazyLock::new(|| {
    // Fails if a provider is already installed, which is just as good.
    let _ = rustls::crypto::aws_lc_rs::default_provider().install_default();
    Client::builder()
        .timeout(TIMEOUT)
        // No pooling: a connection belongs to one test's runtime, and the service may close an idle
        // connection just as it is reused.
        .pool_max_idle_per_host(0)
        .redirect(reqwest::redirect::Policy::none())
        .no_proxy()
        .build()
        .expect("the client's settings are valid")
});

/// A client of the service, with an API key or without one.
#[derive(Clone)]
pub struct Caller {
    base: String,
    api_key: Option<String>,
}

/// A complete response.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Response {
    /// The status.
    pub status: StatusCode,
    /// All headers, including `date`.
    pub headers: HeaderMap,
    /// The body's bytes.
    pub body: Vec<u8>,
}

impl Caller {
    /// A client of the service at this address. It follows no redirects.
    pub fn new(address: SocketAddr, api_key: Option<String>) -> Self {
        Self {
            base: format!("http://{address}"),
            api_key,
        }
    }

    /// The same client with another API key, or none.
    pub fn with_api_key(&self, api_key: Option<String>) -> Self {
        Self {
            api_key,
            ..self.clone()
        }
    }

    /// The same client at another server.
    pub fn at(&self, address: SocketAddr) -> Self {
        Self {
            base: format!("http://{address}"),
            ..self.clone()
        }
    }

    /// The service's base URL.
    pub fn base(&self) -> &str {
        &self.base
    }

    /// Its API key.
    pub fn api_key(&self) -> Option<&str> {
        self.api_key.as_deref()
    }

    /// Starts a request that has only the API key. `path` begins with a slash.
    pub fn request(&self, method: Method, path: &str) -> RequestBuilder {
        let request = CLIENT.request(method, format!("{}{path}", self.base));
        match &self.api_key {
            Some(api_key) => request.bearer_auth(api_key),
            None => request,
        }
    }

    /// Starts a request with an idempotency key and a JSON body.
    pub fn command(
        &self,
        method: Method,
        path: &str,
        idempotency_key: &str,
        body: &Value,
    ) -> RequestBuilder {
        self.request(method, path)
            .header("Idempotency-Key", idempotency_key)
            .json(body)
    }

    /// Sends a command: `POST` with an idempotency key and a JSON body.
    pub async fn post(&self, path: &str, idempotency_key: &str, body: &Value) -> Response {
        send(self.command(Method::POST, path, idempotency_key, body)).await
    }

    /// Like [`Caller::post`], with these bytes as the JSON body.
    pub async fn post_bytes(
        &self,
        path: &str,
        idempotency_key: &str,
        body: impl Into<Vec<u8>>,
    ) -> Response {
        let request = self
            .request(Method::POST, path)
            .header("Idempotency-Key", idempotency_key);
        send(
            request
                .header("Content-Type", "application/json")
                .body(body.into()),
        )
        .await
    }

    /// Sends a `GET`.
    pub async fn get(&self, path: &str) -> Response {
        send(self.request(Method::GET, path)).await
    }
}

/// Sends a request and reads the response. Panics on a transport error, never on a status.
pub async fn send(request: RequestBuilder) -> Response {
    let response = request
        .send()
        .await
        .unwrap_or_else(|error| panic!("the request failed: {error:?}"));
    let status = response.status();
    let mut headers = response.headers().clone();
    in_order(&mut headers);
    let body = response
        .bytes()
        .await
        .unwrap_or_else(|error| panic!("the body arrives whole: {error:?}"))
        .to_vec();
    Response {
        status,
        headers,
        body,
    }
}

/// Sorts the exposed CORS headers, whose order differs between workers.
fn in_order(headers: &mut HeaderMap) {
    if let Some(exposed) = headers.get_mut(ACCESS_CONTROL_EXPOSE_HEADERS) {
        let mut names: Vec<&str> = exposed
            .to_str()
            .expect("our headers are ASCII")
            .split(", ")
            .collect();
        names.sort_unstable();
        *exposed = names
            .join(", ")
            .parse()
            .expect("the same characters are a header again");
    }
}

impl Response {
    /// The body as JSON.
    pub fn json(&self) -> Value {
        serde_json::from_slice(&self.body)
            .unwrap_or_else(|error| panic!("{error}: {}", self.text()))
    }

    /// The body as text.
    pub fn text(&self) -> String {
        String::from_utf8_lossy(&self.body).into_owned()
    }

    /// The value of a header. Panics if the header is repeated.
    pub fn header(&self, name: &str) -> Option<&str> {
        let name: HeaderName = name.parse().expect("the test names a header");
        let mut values = self.headers.get_all(&name).iter();
        let value = values.next()?;
        assert!(values.next().is_none(), "{name} is there more than once");
        Some(value.to_str().expect("our headers are ASCII"))
    }

    /// Asserts the status, and shows the body if it differs.
    #[track_caller]
    pub fn expect(self, status: u16) -> Self {
        assert_eq!(self.status.as_u16(), status, "{}", self.text());
        self
    }

    /// The `error` code of a problem response. Panics on any other response.
    #[track_caller]
    pub fn error(&self) -> String {
        assert_eq!(
            self.header("content-type"),
            Some("application/problem+json"),
            "{}",
            self.text()
        );
        self.json()["error"]
            .as_str()
            .expect("a problem has a code")
            .to_owned()
    }
}
