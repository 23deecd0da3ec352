//! Authentication at the REST API.

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use connector::Failure;
use connector::http::{Client, Request, Response};
use url::Url;

/// A consumer key and its secret.
pub(super) struct ApiKey {
    key: String,
    secret: String,
}

impl ApiKey {
    /// Parses `ck_…:cs_…`.
    pub(super) fn parse(text: &str) -> Option<ApiKey> {
        let (key, secret) = text.trim().split_once(':')?;
        Some(ApiKey {
            key: key.to_owned(),
            secret: secret.to_owned(),
        })
    }

    /// Sends a request, with an optional JSON body, and reads up to `max_response` bytes.
    ///
    /// Some hosts strip the `Authorization` header. After a 401, which had no effect, the request
    /// is therefore repeated with the key in the query string.
    pub(super) async fn send(
        &self,
        client: &Client,
        method: &str,
        mut url: Url,
        json: Option<String>,
        max_response: usize,
    ) -> Result<Response, Failure> {
        let ApiKey { key, secret } = self;
        let request = |url: Url| {
            let request = Request::new(method, url).max_response(max_response);
            match &json {
                Some(json) => request
                    .header("content-type", "application/json")
                    .body(json.clone()),
                None => request,
            }
        };
        let basic = format!("Basic {}", STANDARD.encode(format!("{key}:{secret}")));
        let response = client
            .send(request(url.clone()).header("authorization", basic))
            .await?;
        if response.status != 401 {
            return Ok(response);
        }
        url.query_pairs_mut()
            .append_pair("consumer_key", key)
            .append_pair("consumer_secret", secret);
        let mut response = client.send(request(url)).await?;
        if !(200..300).contains(&response.status) {
            // An error page may quote the URL, and its text ends up in logs and operations.
            response.body = response.body.replace(secret, "…");
        }
        Ok(response)
    }
}
