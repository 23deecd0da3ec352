//! The request and response headers that several operations share.

use serde_json::json;
use utoipa::IntoParams;
use utoipa::openapi::header::{Header, HeaderBuilder};
use utoipa::openapi::path::{Parameter, ParameterBuilder, ParameterIn};
use utoipa::openapi::schema::{ObjectBuilder, Type};
use utoipa::openapi::{Components, Ref, RefOr, Required};

use super::examples;
use crate::idempotency::key;

/// `*`, or a comma-separated list of quoted entity tags (RFC 9110, section 13.1.1).
const ENTITY_TAGS: &str = r#"^(?:\*|(?:W/)?"[!#-~]*"(?: *, *(?:W/)?"[!#-~]*")*)$"#;

/// The request headers of every command: `Idempotency-Key` and `Prefer`.
pub(crate) struct IdempotencyHeaders;

impl IntoParams for IdempotencyHeaders {
    fn into_params(_: impl Fn() -> Option<ParameterIn>) -> Vec<Parameter> {
        let key = "Identifies this request across retries: 1 to 255 visible ASCII characters, \
            case-sensitive. Generate a UUID, persist it before the first attempt, and send it with \
            every retry. You can send the key with or without quotes (RFC 8941). Both forms \
            identify the same key.";

        // The 202 is described only here. A generated client has one type for all of an operation's
        // 2xx responses, so listing it would take the resource's ID from every client.
        let prefer = "Controls what happens while another request with this key is in progress \
                      (RFC 7240). With `wait=N`, the server waits up to N seconds for that request \
                      to finish, subject to its own limit. With `respond-async`, the server \
                      returns 202 instead of 409 if that request still hasn't finished. That \
                      request **hasn't committed** and may roll back, so retry with the same key \
                      after `Retry-After`. The body of the 202 has only `status` (always \
                      `processing`), `operationId` and `links.operation`, so don't send \
                      `respond-async` from a generated client.";
        let key = request_header("Idempotency-Key", key, Some(key::PATTERN));
        vec![
            key.required(Required::True)
                .example(Some(json!(examples::KEY)))
                .build(),
            request_header("Prefer", prefer, None).build(),
        ]
    }
}

/// The preconditions of a command that creates or replaces a resource.
pub(crate) struct PreconditionHeaders;

impl IntoParams for PreconditionHeaders {
    fn into_params(_: impl Fn() -> Option<ParameterIn>) -> Vec<Parameter> {
        let replace = "Applies the edit only if the resource still has this `ETag`. A weak tag \
                       (`W/\"1\"`) never matches. Send either this header or `If-None-Match`. The \
                       header is part of the request fingerprint, so don't change it when you \
                       retry.";
        let create = "Send `*` to create the resource only if its ID is unused. Send either this \
                      header or `If-Match`. The header is part of the request fingerprint, so \
                      don't change it when you retry.";
        vec![
            request_header("If-Match", replace, Some(ENTITY_TAGS))
                .example(Some(json!("*")))
                .build(),
            request_header("If-None-Match", create, Some(r"^\*$")).build(),
        ]
    }
}

/// An optional request header.
pub(crate) fn request_header(
    name: &str,
    description: &str,
    pattern: Option<&str>,
) -> ParameterBuilder {
    ParameterBuilder::new()
        .name(name)
        .parameter_in(ParameterIn::Header)
        .required(Required::False)
        .description(Some(description))
        .schema(Some(
            ObjectBuilder::new()
                .schema_type(Type::String)
                .pattern(pattern),
        ))
}

/// A response header that is defined once, in `components.headers`.
#[derive(Clone, Copy)]
pub(crate) enum ResponseHeader {
    IdempotencyKey,
    IdempotentReplayed,
    IdempotencyExpires,
    Location,
    RetryAfter,
    TraceId,
    WwwAuthenticate,
    PreferenceApplied,
}

impl ResponseHeader {
    /// The headers of every stored response, whether a success or a rejection.
    pub(crate) const OF_STORED_RESPONSE: [ResponseHeader; 4] = [
        Self::IdempotencyKey,
        Self::IdempotentReplayed,
        Self::IdempotencyExpires,
        Self::PreferenceApplied,
    ];

    const OTHERS: [ResponseHeader; 4] = [
        Self::Location,
        Self::RetryAfter,
        Self::TraceId,
        Self::WwwAuthenticate,
    ];

    pub(crate) fn as_str(self) -> &'static str {
        match self {
            Self::IdempotencyKey => "Idempotency-Key",
            Self::IdempotentReplayed => "Idempotent-Replayed",
            Self::IdempotencyExpires => "Idempotency-Expires",
            Self::Location => "Location",
            Self::RetryAfter => "Retry-After",
            Self::TraceId => "X-Trace-Id",
            Self::WwwAuthenticate => "WWW-Authenticate",
            Self::PreferenceApplied => "Preference-Applied",
        }
    }

    pub(crate) fn reference(self) -> Ref {
        Ref::new(format!("#/components/headers/{}", self.as_str()))
    }

    fn component(self) -> Header {
        let string = ObjectBuilder::new().schema_type(Type::String);
        let (schema, description, example) = match self {
            Self::IdempotencyKey => (
                string.max_length(Some(key::MAX_LENGTH)),
                "The request's idempotency key, without quotes.",
                json!(examples::KEY),
            ),
            Self::IdempotentReplayed => (
                ObjectBuilder::new().schema_type(Type::Boolean),
                "`true` if this is the stored response of an earlier request.",
                json!(false),
            ),
            Self::IdempotencyExpires => (
                string,
                "When the stored response expires, as an HTTP date. Until the operation is final, \
                 this is the current time plus the TTL.",
                json!("Wed, 09 Dec 2026 08:15:31 GMT"),
            ),
            Self::Location => (
                string.pattern(Some("^/")),
                "The path of the created resource.",
                json!(examples::ORDER_PATH),
            ),
            Self::RetryAfter => (
                ObjectBuilder::new()
                    .schema_type(Type::Integer)
                    .minimum(Some(0)),
                "Seconds to wait before retrying with the same key.",
                json!(1),
            ),
            Self::TraceId => (
                string.pattern(Some("^[0-9a-f]{32}$")),
                "The W3C trace ID of this request. A replay has its own trace ID.",
                json!(examples::TRACE_ID),
            ),
            Self::WwwAuthenticate => (
                string,
                "The bearer challenge (RFC 6750).",
                json!("Bearer realm=\"orders\""),
            ),
            Self::PreferenceApplied => (
                string,
                "The preferences that were honoured (RFC 7240).",
                json!("wait=5"),
            ),
        };
        HeaderBuilder::new()
            .description(Some(description))
            .schema(Some(schema))
            .example(Some(example))
            .build()
    }
}

pub(crate) fn add_components(components: &mut Components) {
    for parameter in IdempotencyHeaders::into_params(|| None) {
        components
            .parameters
            .insert(parameter.name.clone(), RefOr::T(parameter));
    }
    for header in ResponseHeader::OF_STORED_RESPONSE
        .into_iter()
        .chain(ResponseHeader::OTHERS)
    {
        components
            .headers
            .insert(header.as_str().to_owned(), RefOr::T(header.component()));
    }
}
