//! Error responses in the spec, generated from the error catalogue. Those that many operations
//! share are defined once, in `components.responses`.

use std::collections::BTreeMap;

use model::body::{Violation, code};
use serde_json::{Value, json};
use utoipa::openapi::example::ExampleBuilder;
use utoipa::openapi::schema::{ArrayBuilder, ObjectBuilder, SchemaType, Type};
use utoipa::openapi::{Components, ContentBuilder, Ref, RefOr, Response, ResponseBuilder};

use super::examples::{KEY, OPERATION_PATH, ORDER_ID, ORDER_PATH, TRACE_ID};
use super::headers::ResponseHeader;
use super::schemas::{Schemas, integer, links, object, open_enum, text};
use crate::api::http::error::PROBLEM_JSON;
use crate::idempotency::difference;
use crate::problem::{CATALOGUE, Code, Links, Problem, Storage};

/// Declares `IntoResponses` types for `#[utoipa::path]`. Each names an [`Access`], which brings the
/// common errors, and lists the operation's own error codes.
macro_rules! error_responses {
    ($($name:ident = $access:ident + [$($code:ident),* $(,)?];)+) => {$(
        struct $name;

        impl ::utoipa::IntoResponses for $name {
            fn responses() -> $crate::api::annotations::errors::Responses {
                use $crate::api::annotations::errors::{Access, responses};
                responses(Access::$access, &[$($crate::problem::Code::$code),*])
            }
        }
    )+};
}
pub(in crate::api) use error_responses;

/// Responses by status code.
pub(crate) type Responses = BTreeMap<String, RefOr<Response>>;

/// The kind of an operation, which decides the errors that it shares with others.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Access {
    /// Needs no API key.
    Public,
    /// A read that needs an API key.
    Read,
    /// An idempotent command.
    Command,
}

const AUTHENTICATED: &[Code] = &[
    Code::Unauthenticated,
    Code::NotAcceptable,
    Code::RateLimited,
    Code::InternalError,
    Code::ServiceUnavailable,
];

const COMMAND: &[Code] = &[
    Code::Forbidden,
    Code::RequestTimeout,
    Code::PayloadTooLarge,
    Code::UnsupportedMediaType,
];

/// Other codes that are the only one of their status in many operations.
const FREQUENT: &[Code] = &[Code::MalformedRequest, Code::InvalidParameter];

/// The 400 of every command.
const INVALID_COMMAND: &[Code] = &[
    Code::IdempotencyKeyMissing,
    Code::IdempotencyKeyInvalid,
    Code::InvalidParameter,
    Code::MalformedRequest,
    Code::InvalidRequest,
];

/// The 409 of every command. An operation's own conflicts follow these.
const KEY_CONFLICTS: &[Code] = &[
    Code::IdempotencyKeyConflict,
    Code::IdempotencyKeyInProgress,
    Code::IdempotencyKeyExpired,
];

/// The error responses of an operation with the codes `own`.
pub(crate) fn responses(access: Access, own: &[Code]) -> Responses {
    let codes = match access {
        Access::Public => own.to_vec(),
        Access::Read => [AUTHENTICATED, own].concat(),
        Access::Command => [AUTHENTICATED, COMMAND, INVALID_COMMAND, KEY_CONFLICTS, own].concat(),
    };
    let mut by_status: BTreeMap<u16, Vec<Code>> = BTreeMap::new();
    for code in codes {
        by_status.entry(code.entry().status).or_default().push(code);
    }
    let mut responses = Responses::new();
    for (status, codes) in by_status {
        let response = match shared().find(|(_, shared)| *shared == codes.as_slice()) {
            Some((name, _)) => Ref::from_response_name(name).into(),
            None => response(&codes, access).into(),
        };
        responses.insert(status.to_string(), response);
    }
    responses
}

/// The name and the codes of each error response in `components.responses`.
fn shared() -> impl Iterator<Item = (&'static str, &'static [Code])> {
    let single = AUTHENTICATED.iter().chain(COMMAND).chain(FREQUENT);
    single
        .map(|code| (code.entry().name, std::slice::from_ref(code)))
        .chain([("InvalidCommand", INVALID_COMMAND)])
}

/// Adds the `Problem` schema, the shared responses, and an example of each code that a response
/// can have.
pub(crate) fn add_components(components: &mut Components, schemas: &mut Schemas) {
    schemas.named("Problem", |schemas| {
        problem_schema(schemas.named("ProblemDetail", |_| detail_schema()))
    });
    for (name, codes) in shared() {
        components
            .responses
            .insert(name.to_owned(), response(codes, Access::Command).into());
    }
    for entry in CATALOGUE
        .iter()
        .filter(|entry| !WITHOUT_OPERATION.contains(&entry.code))
    {
        let example = ExampleBuilder::new()
            .summary(entry.name)
            .value(Some(example(entry.code)));
        components
            .examples
            .insert(entry.name.to_owned(), RefOr::T(example.build()));
    }
}

/// Codes that no operation returns: the router's 405, and those that appear only in the `error`
/// field of a failed operation.
const WITHOUT_OPERATION: &[Code] = &[
    Code::MethodNotAllowed,
    Code::OrderWithdrawn,
    Code::RejectedByErp,
    Code::RejectedByMailServer,
    Code::Abandoned,
];

/// One response for codes that share a status.
fn response(codes: &[Code], access: Access) -> ResponseBuilder {
    let is_stored =
        |code: &Code| access == Access::Command && code.entry().storage == Storage::Stored;
    let describe = |code: &Code| {
        let stored = if is_stored(code) {
            " This response is stored and replayed."
        } else {
            ""
        };
        format!("- `{}`: {}.{stored}", code.entry().name, code.entry().title)
    };
    let example = |name| {
        (
            name,
            RefOr::Ref(Ref::new(format!("#/components/examples/{name}"))),
        )
    };
    let content = ContentBuilder::new()
        .schema(Some(Ref::from_schema_name("Problem")))
        .examples_from_iter(codes.iter().map(|code| example(code.entry().name)));

    let mut headers = vec![ResponseHeader::TraceId];
    if codes.iter().any(is_stored) {
        headers.extend(ResponseHeader::OF_STORED_RESPONSE);
    }
    if codes.iter().copied().any(has_retry_after) {
        headers.push(ResponseHeader::RetryAfter);
    }
    if codes.contains(&Code::Unauthenticated) {
        headers.push(ResponseHeader::WwwAuthenticate);
    }
    let description = codes.iter().map(describe).collect::<Vec<_>>().join("\n");
    with_headers(
        ResponseBuilder::new()
            .description(description)
            .content(PROBLEM_JSON, content.build()),
        &headers,
    )
}

fn has_retry_after(code: Code) -> bool {
    matches!(
        code,
        Code::RequestTimeout
            | Code::RateLimited
            | Code::ServiceUnavailable
            | Code::IdempotencyKeyInProgress
            | Code::CancellationInProgress
    )
}

fn with_headers(response: ResponseBuilder, headers: &[ResponseHeader]) -> ResponseBuilder {
    headers.iter().fold(response, |response, header| {
        response.header_ref(header.as_str(), header.reference())
    })
}

/// An example of `code`, serialized by the same function as a real error.
fn example(code: Code) -> Value {
    let entry = code.entry();
    let has_key =
        entry.storage == Storage::Stored && entry.status != 404 || KEY_CONFLICTS.contains(&code);
    let problem = Problem {
        after_seconds: has_retry_after(code).then_some(1),
        ..sample(code)
    };
    serde_json::from_str(&problem.body(TRACE_ID, has_key.then_some(KEY)))
        .expect("a problem is valid JSON")
}

fn sample(code: Code) -> Problem {
    let generic = Problem::new(code, format!("{}.", code.entry().title));
    let result_links = |rel| {
        Links::default()
            .with(rel, ORDER_PATH)
            .with("operation", OPERATION_PATH)
    };
    match code {
        Code::InvalidRequest => Problem::invalid(vec![
            Violation::new("/currency", code::REQUIRED, "`currency` is required."),
            Violation::new(
                "/items/0/qty",
                code::TOO_SMALL,
                "This must be greater than 0.",
            ),
        ]),
        Code::Forbidden => Problem::new(code, "The API key lacks the scope 'orders:write'."),
        Code::IdempotencyKeyConflict => Problem {
            details: vec![difference::differs("items")],
            links: result_links("self"),
            ..generic
        },
        Code::IdempotencyKeyInProgress => Problem {
            links: Links::default().with("operation", OPERATION_PATH),
            ..generic
        },
        Code::IdempotencyKeyExpired => Problem {
            order_id: Some(ORDER_ID.into()),
            links: result_links("self"),
            ..generic
        },
        Code::DuplicateOrder => Problem {
            order_id: Some(ORDER_ID.into()),
            links: result_links("order"),
            ..generic
        },
        _ => generic,
    }
}

fn problem_schema(detail: Ref) -> ObjectBuilder {
    let codes: Vec<_> = CATALOGUE.iter().map(|entry| entry.name).collect();
    let error = "The error code. Its meaning and status never change.";
    let trace_id = "The W3C trace ID of the request that first received this error. It also \
                    appears in the server log.";
    let details = ArrayBuilder::new().items(detail).description(Some(
        "Every validation error in the body or query. For an idempotency key conflict or a \
         duplicate, this lists the fields that differ from the original.",
    ));
    let required = [
        (
            "type",
            text("The error code as a URN.")
                .pattern(Some("^urn:order-service:problem:[A-Za-z]+$"))
                .into(),
        ),
        (
            "title",
            text("A summary that is the same for every occurrence of the code.").into(),
        ),
        (
            "status",
            integer("The HTTP status code.")
                .minimum(Some(400))
                .maximum(Some(599))
                .into(),
        ),
        ("detail", text("What went wrong with this request.").into()),
        ("error", open_enum(&codes, error).into()),
        ("message", text("What to do next.").into()),
    ];
    object(
        "An error (RFC 9457). Branch on `error`; `detail` and `message` are for display.",
        required,
    )
    .property("details", details)
    .property("traceId", text(trace_id).pattern(Some("^[0-9a-f]{32}$")))
    .property("retry", retry_schema())
    .property("idempotencyKey", text("The request's idempotency key."))
    .property("orderId", text("The ID of the related order."))
    .property("links", links(&[]))
    .required("traceId")
    .required("retry")
}

fn retry_schema() -> ObjectBuilder {
    let boolean = |doc: &str| {
        ObjectBuilder::new()
            .schema_type(Type::Boolean)
            .description(Some(doc))
            .into()
    };
    let seconds = integer("Seconds to wait before retrying, or `null` if unspecified.")
        .schema_type(SchemaType::Array(vec![Type::Integer, Type::Null]));
    let fields = [
        ("advised", boolean("Whether to retry the same request.")),
        (
            "sameKey",
            boolean("Whether the retry must use the same idempotency key."),
        ),
        ("afterSeconds", seconds.into()),
    ];
    object("Whether and when to retry.", fields)
}

fn detail_schema() -> ObjectBuilder {
    let pointer = "A JSON Pointer (RFC 6901) to the field or query parameter. An empty pointer \
                   refers to the whole request.";
    let codes = format!(
        "A stable code for the rule that was violated. For an idempotency key conflict or a \
         duplicate, the code is Differs. The codes for request bodies are: {}.",
        code::ALL.join(", ")
    );
    let fields = [
        ("pointer", text(pointer).into()),
        ("code", text(&codes).into()),
        (
            "message",
            text("A human-readable explanation of the rule.").into(),
        ),
    ];
    object("One validation error. It never echoes the submitted value.", fields)
        .examples([json!({"pointer": "/items/0/qty", "code": "TooSmall", "message": "This must be greater than 0."})])
}
