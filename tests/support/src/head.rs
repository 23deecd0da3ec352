//! Builds raw HTTP/1.1 requests that no client library would send.

use super::http::Caller;

/// The request line and the header lines, in order.
#[derive(Clone)]
pub struct Head(Vec<Vec<u8>>);

impl Head {
    /// A request with `Connection: close`.
    pub fn new(method: &str, path: &str) -> Self {
        let line = format!("{method} {path} HTTP/1.1");
        Self(vec![
            line.into_bytes(),
            b"Host: localhost".to_vec(),
            b"Connection: close".to_vec(),
        ])
    }

    /// A JSON `POST` with the caller's API key, but no idempotency key or body yet.
    pub fn command(caller: &Caller, path: &str) -> Self {
        let api_key = caller.api_key().expect("a client has an API key");
        Self::new("POST", path)
            .line(format!("Authorization: Bearer {api_key}"))
            .line("Content-Type: application/json")
    }

    /// Adds a header line.
    pub fn line(mut self, line: impl Into<Vec<u8>>) -> Self {
        self.0.push(line.into());
        self
    }

    /// The head, including the final empty line.
    pub fn bytes(&self) -> Vec<u8> {
        let mut bytes = self.0.join(&b"\r\n"[..]);
        bytes.extend_from_slice(b"\r\n\r\n");
        bytes
    }

    /// The whole request, with `Content-Length`.
    pub fn with_body(self, body: &[u8]) -> Vec<u8> {
        let mut bytes = self.line(format!("Content-Length: {}", body.len())).bytes();
        bytes.extend_from_slice(body);
        bytes
    }
}
