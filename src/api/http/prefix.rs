//! `X-Forwarded-Prefix`: the path under which a gateway publishes the service, and which it removes
//! from requests. It is added on the way out, so handlers and stored responses never contain it.

use actix_web::HttpRequest;
use actix_web::dev::ServiceResponse;
use actix_web::http::header::{HeaderName, HeaderValue, LOCATION, VARY};

static X_FORWARDED_PREFIX: HeaderName = HeaderName::from_static("x-forwarded-prefix");

/// The longest prefix, in bytes. A page repeats it in every link.
const MAX_LENGTH: usize = 200;

/// The request's prefix, such as `/orders`. Any client can send the header, so only a plain path
/// counts: it cannot name another host, and needs no escaping in HTML.
#[must_use]
pub fn of(request: &HttpRequest) -> Option<&str> {
    let prefix = request
        .headers()
        .get(&X_FORWARDED_PREFIX)?
        .to_str()
        .ok()?
        .trim_end_matches('/');
    let is_plain = prefix.strip_prefix('/')?.split('/').all(is_plain_segment);
    (is_plain && prefix.len() <= MAX_LENGTH).then_some(prefix)
}

fn is_plain_segment(segment: &str) -> bool {
    let is_unreserved = |byte: u8| byte.is_ascii_alphanumeric() || b"-._~".contains(&byte);
    !matches!(segment, "" | "." | "..") && segment.bytes().all(is_unreserved)
}

/// Adds the prefix to a `Location` within the service.
pub(super) fn add_to_location(response: &mut ServiceResponse) {
    if let Some(location) = prefixed_location(response) {
        response.headers_mut().insert(LOCATION, location);
        response
            .headers_mut()
            .append(VARY, HeaderValue::from_static("X-Forwarded-Prefix"));
    }
}

fn prefixed_location(response: &ServiceResponse) -> Option<HeaderValue> {
    let prefix = of(response.request())?;
    let path = response
        .headers()
        .get(LOCATION)?
        .to_str()
        .ok()?
        .strip_prefix('/')?;
    HeaderValue::from_str(&format!("{prefix}/{path}")).ok()
}

#[cfg(test)]
mod tests {
    use actix_web::test::TestRequest;

    #[test]
    fn only_a_plain_path_is_a_prefix() {
        let request = |value: &str| {
            TestRequest::default()
                .insert_header(("x-forwarded-prefix", value))
                .to_http_request()
        };
        assert_eq!(
            super::of(&request("/eu/order-service/")),
            Some("/eu/order-service")
        );
        for value in [
            "",
            "/",
            "orders",
            "//evil.example",
            "/\\evil.example",
            "/..",
            "/a\"b",
            &"/a".repeat(200),
        ] {
            assert_eq!(super::of(&request(value)), None, "{value}");
        }
    }
}
