//! Reads request bodies, within a size limit and a deadline.

use std::time::Duration;

use actix_web::error::PayloadError;
use actix_web::http::header::{CONTENT_ENCODING, CONTENT_LENGTH};
use actix_web::web::{Bytes, BytesMut};
use actix_web::{HttpMessage, HttpRequest};
use futures_util::{Stream, StreamExt};
use tokio::time::{Instant, timeout_at};

use super::limits;
use crate::commands::limits::SMALL_BODY;
use crate::problem::{Code, Problem};

/// Reads a JSON body without parsing it. An empty body may have any media type, because HTTP
/// libraries label it in many ways.
///
/// # Errors
/// `UnsupportedMediaType` for anything but `application/json` in UTF-8, and those of [`read_any`].
pub(crate) async fn read(
    request: &HttpRequest,
    payload: impl Stream<Item = Result<Bytes, PayloadError>> + Unpin,
    limit: usize,
    timeout: Duration,
) -> Result<Bytes, Problem> {
    if declared_length(request).is_some_and(|length| length > 0) {
        require_json(request)?;
        return read_any(request, payload, limit, timeout).await;
    }
    let body = read_any(request, payload, limit, timeout).await?;
    if !body.is_empty() {
        require_json(request)?;
    }
    Ok(body)
}

/// Reads a body of any media type, of at most `limit` bytes, within `timeout`.
///
/// # Errors
/// `PayloadTooLarge`; `RequestTimeout`; `MalformedRequest` if the body is cut off; `RateLimited` if
/// the body is large and its tenant's memory stays used up.
pub async fn read_any(
    request: &HttpRequest,
    mut payload: impl Stream<Item = Result<Bytes, PayloadError>> + Unpin,
    limit: usize,
    timeout: Duration,
) -> Result<Bytes, Problem> {
    let expected = declared_length(request).unwrap_or(limit);
    if expected > limit {
        return Err(too_large(limit));
    }
    let mut deadline = Instant::now() + timeout;
    let mut body = BytesMut::new();
    while let Some(chunk) = timeout_at(deadline, payload.next())
        .await
        .map_err(|_| too_slow(timeout))?
    {
        let chunk = chunk
            .map_err(|_| Problem::new(Code::MalformedRequest, "The request body is incomplete."))?;
        let length = body.len() + chunk.len();
        if length > limit {
            return Err(too_large(limit));
        }
        if body.len() <= SMALL_BODY && length > SMALL_BODY {
            let queued_at = Instant::now();
            limits::reserve_body(request, expected).await?;
            // Time in our queue does not count against the client.
            deadline += queued_at.elapsed();
        }
        body.extend_from_slice(&chunk);
    }
    Ok(body.freeze())
}

fn require_json(request: &HttpRequest) -> Result<(), Problem> {
    let unsupported = |detail| Err(Problem::new(Code::UnsupportedMediaType, detail));
    if !request
        .headers()
        .get_all(CONTENT_ENCODING)
        .all(|value| value.as_bytes().eq_ignore_ascii_case(b"identity"))
    {
        return unsupported("The body has a Content-Encoding.");
    }
    match request.mime_type() {
        Err(_) => unsupported("The Content-Type header is malformed."),
        Ok(None) => unsupported("The request has a body and no Content-Type."),
        Ok(Some(media_type)) if media_type.essence_str() != "application/json" => {
            unsupported("The Content-Type is not application/json.")
        }
        // JSON is UTF-8 (RFC 8259, section 8.1); a body in another charset would be misread.
        Ok(Some(media_type))
            if media_type
                .get_param("charset")
                .is_some_and(|charset| charset != "utf-8") =>
        {
            unsupported("The charset of the Content-Type is not utf-8.")
        }
        Ok(Some(_)) => Ok(()),
    }
}

fn declared_length(request: &HttpRequest) -> Option<usize> {
    request
        .headers()
        .get(CONTENT_LENGTH)?
        .to_str()
        .ok()?
        .parse()
        .ok()
}

fn too_large(limit: usize) -> Problem {
    Problem::new(
        Code::PayloadTooLarge,
        format!("The body has more than {limit} bytes."),
    )
}

fn too_slow(timeout: Duration) -> Problem {
    let detail = format!(
        "The body did not arrive within {}.",
        humantime::format_duration(timeout)
    );
    Problem {
        after_seconds: Some(1),
        ..Problem::new(Code::RequestTimeout, detail)
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use actix_web::error::PayloadError;
    use actix_web::test::TestRequest;
    use actix_web::web::Bytes;
    use futures_util::{Stream, StreamExt, stream};

    use super::read;
    use crate::problem::{Code, Problem};

    type Chunk = Result<Bytes, PayloadError>;

    fn of(chunks: &[&'static str]) -> impl Stream<Item = Chunk> + 'static {
        let chunks: Vec<Chunk> = chunks
            .iter()
            .map(|chunk| Ok(Bytes::from_static(chunk.as_bytes())))
            .collect();
        stream::iter(chunks)
    }

    /// A body of which any read is a failure of the test.
    fn untouched() -> impl Stream<Item = Chunk> + 'static {
        stream::poll_fn(|_| panic!("the body was read"))
    }

    /// Reads with a limit of 10 bytes and 50 ms.
    async fn read_body(
        headers: &[(&str, &str)],
        chunks: impl Stream<Item = Chunk> + 'static,
    ) -> Result<Bytes, Problem> {
        let mut request = TestRequest::post();
        for header in headers {
            request = request.append_header(*header);
        }
        read(
            &request.to_http_request(),
            Box::pin(chunks),
            10,
            Duration::from_millis(50),
        )
        .await
    }

    async fn rejection(
        headers: &[(&str, &str)],
        chunks: impl Stream<Item = Chunk> + 'static,
    ) -> Code {
        read_body(headers, chunks)
            .await
            .expect_err("this body is rejected")
            .code
    }

    const JSON: (&str, &str) = ("content-type", "application/json");
    const LENGTH: (&str, &str) = ("content-length", "2");

    #[actix_web::test]
    async fn a_json_body_is_returned_unchanged() {
        for media_type in [
            "application/json",
            "APPLICATION/JSON",
            "application/json; charset=utf-8",
            "application/json;charset=\"UTF-8\"",
            "application/json; profile=x",
        ] {
            let body =
                read_body(&[("content-type", media_type)], of(&["{\"a\":", "", " 1}"])).await;
            assert_eq!(body.expect(media_type), "{\"a\": 1}");
        }
        let plain = [JSON, ("content-encoding", "Identity")];
        assert_eq!(
            read_body(&plain, of(&["{}"]))
                .await
                .expect("identity is none"),
            "{}"
        );
    }

    #[actix_web::test]
    async fn an_empty_body_may_have_any_media_type() {
        assert_eq!(read_body(&[], of(&[])).await.expect("an empty body"), "");
        assert_eq!(
            read_body(&[("content-length", "0")], of(&[""]))
                .await
                .expect("an empty body"),
            ""
        );
        for media_type in [
            "application/json",
            "text/plain;charset=UTF-8",
            "application/x-www-form-urlencoded",
        ] {
            assert_eq!(
                read_body(&[("content-type", media_type)], of(&[]))
                    .await
                    .expect(media_type),
                ""
            );
        }
    }

    #[actix_web::test]
    async fn another_media_type_is_rejected_before_the_body_is_read() {
        for media_type in [
            "text/plain",
            "application/x-www-form-urlencoded",
            "application/jsonp",
            "application/vnd.api+json",
            "application/json; charset=utf-16",
            "application/json; charset=iso-8859-1",
            "json",
            "",
            "*/*",
        ] {
            let code = rejection(&[("content-type", media_type), LENGTH], untouched()).await;
            assert_eq!(code, Code::UnsupportedMediaType, "{media_type}");
        }
        for encoding in ["gzip", "br", "gzip, identity", ""] {
            let headers = [JSON, LENGTH, ("content-encoding", encoding)];
            assert_eq!(
                rejection(&headers, untouched()).await,
                Code::UnsupportedMediaType,
                "{encoding}"
            );
        }
    }

    #[actix_web::test]
    async fn a_body_without_a_media_type_is_rejected() {
        assert_eq!(
            rejection(&[("content-length", "2")], untouched()).await,
            Code::UnsupportedMediaType
        );
        let chunked = of(&["", "x"]);
        assert_eq!(
            rejection(&[("transfer-encoding", "chunked")], chunked).await,
            Code::UnsupportedMediaType
        );
    }

    #[actix_web::test]
    async fn a_body_that_is_declared_too_large_is_rejected_before_it_is_read() {
        assert_eq!(
            rejection(&[JSON, ("content-length", "11")], untouched()).await,
            Code::PayloadTooLarge
        );
        let huge = ("content-length", "18446744073709551615");
        assert_eq!(
            rejection(&[JSON, huge], untouched()).await,
            Code::PayloadTooLarge
        );
    }

    #[actix_web::test]
    async fn a_chunked_body_is_rejected_with_the_first_byte_too_many() {
        assert_eq!(
            read_body(&[JSON], of(&["12345", "67890"]))
                .await
                .expect("the limit is allowed"),
            "1234567890"
        );
        let too_large = of(&["12345", "67890", "1"]).chain(untouched());
        assert_eq!(rejection(&[JSON], too_large).await, Code::PayloadTooLarge);
        assert_eq!(
            rejection(&[JSON], of(&["12345678901"])).await,
            Code::PayloadTooLarge
        );
    }

    #[actix_web::test]
    async fn the_media_type_is_checked_before_the_length() {
        let headers = [("content-type", "text/plain"), ("content-length", "11")];
        assert_eq!(
            rejection(&headers, untouched()).await,
            Code::UnsupportedMediaType
        );
    }

    #[actix_web::test]
    async fn a_body_that_stalls_times_out_at_the_deadline() {
        let stalled = of(&["{"]).chain(stream::pending());
        assert_eq!(rejection(&[JSON], stalled).await, Code::RequestTimeout);
    }

    #[actix_web::test]
    async fn a_slow_drip_does_not_extend_the_deadline() {
        let mut ticks = tokio::time::interval(Duration::from_millis(20));
        let dripping =
            stream::poll_fn(move |cx| ticks.poll_tick(cx).map(|_| Some(Ok(Bytes::new()))));
        assert_eq!(rejection(&[JSON], dripping).await, Code::RequestTimeout);
    }

    #[actix_web::test]
    async fn a_truncated_body_is_malformed() {
        let broken = of(&["{"]).chain(stream::iter([Err(PayloadError::Incomplete(None))]));
        assert_eq!(rejection(&[JSON], broken).await, Code::MalformedRequest);
    }
}
