//! The operations of the contract document: each command from its `Spec`, each read from its `Read`. A new command or read
//! appears here by being in its list.

use serde_json::{Value, json};
use utoipa::openapi::example::ExampleBuilder;
use utoipa::openapi::extensions::ExtensionsBuilder;
use utoipa::openapi::link::{Link, LinkBuilder};
use utoipa::openapi::path::{HttpMethod, Operation, OperationBuilder, ParameterBuilder, ParameterIn};
use utoipa::openapi::request_body::{RequestBody, RequestBodyBuilder};
use utoipa::openapi::schema::{ObjectBuilder, Type};
use utoipa::openapi::security::SecurityRequirement;
use utoipa::openapi::{ContentBuilder, RefOr, Required, ResponseBuilder, Schema};

use super::headers::{AnswerHeader, RequestHeader, with_headers};
use super::problems::{self, Recording};
use super::schemas::{Schemas, links, object, one_of, text};
use crate::api::READS;
use crate::api::page::Parameter;
use crate::api::read::{Access, Read};
use crate::commands::{Command, CommandVisitor, Method, Spec, Success};
use crate::problem::{Code, Kept};

const JSON: &str = "application/json";

/// The name of the security scheme.
pub(super) const BEARER: &str = "apiKey";

/// What the checks before the claim, the claim itself and the service can say to any command, in the order of the checks.
const OF_EVERY_COMMAND: [Code; 15] = [
    Code::Unauthenticated,
    Code::NotAcceptable,
    Code::Forbidden,
    Code::IdempotencyKeyMissing,
    Code::IdempotencyKeyInvalid,
    Code::UnsupportedMediaType,
    Code::PayloadTooLarge,
    Code::RequestTimeout,
    Code::MalformedRequest,
    Code::InvalidRequest,
    Code::IdempotencyKeyConflict,
    Code::IdempotencyKeyExpired,
    Code::RateLimited,
    Code::ServiceUnavailable,
    Code::InternalError,
];

/// What can be said to every caller that needs a key, before its read and while it is at work.
const OF_EVERY_CALLER: [Code; 5] =
    [Code::Unauthenticated, Code::NotAcceptable, Code::RateLimited, Code::ServiceUnavailable, Code::InternalError];

/// One operation of the document, with what the document as a whole has to know of it.
pub(super) struct Described {
    pub(super) path: &'static str,
    pub(super) method: HttpMethod,
    pub(super) tag: &'static str,
    pub(super) scope: Option<&'static str>,
    pub(super) codes: Vec<Code>,
    pub(super) operation: Operation,
}

/// Describes every command that it visits.
pub(super) struct Commands<'a> {
    pub(super) schemas: &'a mut Schemas,
    pub(super) described: Vec<Described>,
}

impl CommandVisitor for Commands<'_> {
    fn visit<C: Command + Clone>(&mut self) {
        self.described.push(command(self.schemas, &C::SPEC));
    }
}

fn command(schemas: &mut Schemas, spec: &Spec) -> Described {
    let tag = spec.name.split('.').next().unwrap_or(spec.name);
    let mut codes = [OF_EVERY_COMMAND.as_slice(), spec.refusals].concat();
    let mut headers = vec![RequestHeader::IdempotencyKey];
    if spec.refusals.contains(&Code::PreconditionFailed) {
        codes.push(Code::PreconditionRequired);
        headers.extend([RequestHeader::IfMatch, RequestHeader::IfAbsent]);
    }
    headers.push(RequestHeader::Prefer);
    let mut operation = operation(spec.route, &[], &headers)
        .tag(tag)
        .operation_id(Some(camel_case(spec.name)))
        .summary(Some(spec.summary))
        .description(Some(command_description(spec)))
        .security(SecurityRequirement::new(BEARER, [spec.scope]))
        .request_body(Some(request_body(schemas, spec)));
    for success in spec.successes {
        operation = operation.response(success.status.to_string(), success_response(schemas, spec, success));
    }
    operation = operation.response("202", in_progress(schemas));
    for (status, response) in problems::responses(&codes, Recording::Command) {
        operation = operation.response(status, response);
    }
    let extension = json!({ "command": spec.name, "recorded": recorded_codes(spec) });
    let extensions = ExtensionsBuilder::new().add("x-idempotency", extension).build();
    let method = match spec.method {
        Method::Post => HttpMethod::Post,
        Method::Put => HttpMethod::Put,
    };
    let operation = operation.extensions(Some(extensions)).build();
    Described { path: spec.route, method, tag, scope: Some(spec.scope), codes, operation }
}

/// Describes a read.
pub(super) fn read(schemas: &mut Schemas, read: &Read) -> Described {
    let (scope, access) = match read.access {
        Access::Open => (None, "Needs no API key.".to_owned()),
        Access::AnyKey => (None, "Any valid API key will do.".to_owned()),
        Access::Scope(scope) => (Some(scope), format!("Scope `{scope}`.")),
    };
    let security = match read.access {
        // An empty requirement: no key is needed here.
        Access::Open => SecurityRequirement::default(),
        Access::AnyKey | Access::Scope(_) => SecurityRequirement::new(BEARER, scope),
    };
    let brought = read.headers.iter().flat_map(|header| header.brings()).copied();
    let found = answer((read.answer)(schemas), json_of(&(read.example)()), brought.chain([AnswerHeader::TraceId]));
    let mut operation = operation(read.path, read.query, read.headers)
        .tag(read.tag)
        .operation_id(Some(read.name))
        .summary(Some(read.summary))
        .description(Some(format!("{}\n\n{access} A read never looks at `Idempotency-Key`.", read.description)))
        .security(security)
        .response("200", found.description("The answer."));
    if read.headers.contains(&RequestHeader::IfNoneMatch) {
        let unchanged = ResponseBuilder::new().description("The version that you have is still the present one.");
        operation = operation.response("304", with_headers(unchanged, [AnswerHeader::ETag, AnswerHeader::TraceId]));
    }
    let mut codes = read.problems.to_vec();
    codes.extend(OF_EVERY_CALLER.iter().filter(|_| read.access != Access::Open));
    codes.extend(path_parameters(read.path).map(|_| Code::MalformedRequest));
    codes.extend(scope.map(|_| Code::Forbidden));
    for (status, response) in problems::responses(&codes, Recording::Read) {
        operation = operation.response(status, response);
    }
    Described { path: read.path, method: HttpMethod::Get, tag: read.tag, scope, codes, operation: operation.build() }
}

/// An operation with its parameters: those of the path, those of the query, and headers.
fn operation(path: &'static str, query: &[Parameter], headers: &[RequestHeader]) -> OperationBuilder {
    let mut operation = OperationBuilder::new();
    for name in path_parameters(path) {
        operation = operation.parameter(path_parameter(name));
    }
    for Parameter { name, doc, values } in query {
        let parameter = ParameterBuilder::new().name(*name).parameter_in(ParameterIn::Query).required(Required::False);
        operation = operation.parameter(parameter.description(Some(*doc)).schema(Some(values.schema())));
    }
    let headers = headers.iter().chain(&[RequestHeader::Traceparent]);
    headers.fold(operation, |operation, header| operation.parameter_ref(header.reference()))
}

fn command_description(spec: &Spec) -> String {
    format!(
        "{}\n\nCommand `{}`, scope `{}`. Send it again with the same key after a time-out, a 202, a 5xx or a lost \
         connection: it is carried out once, and every repeat gets the recorded answer. Recorded are success and these \
         refusals: {}. A new try after a refusal is a new intent and needs a new key.",
        spec.description,
        spec.name,
        spec.scope,
        recorded_codes(spec).iter().map(|code| format!("`{code}`")).collect::<Vec<_>>().join(", "),
    )
}

/// The refusals of a command that are recorded, by name.
fn recorded_codes(spec: &Spec) -> Vec<&'static str> {
    let codes = [Code::InvalidRequest].into_iter().chain(spec.refusals.iter().copied());
    codes.map(Code::entry).filter(|entry| entry.kept == Kept::Recorded).map(|entry| entry.name).collect()
}

fn request_body(schemas: &mut Schemas, spec: &Spec) -> RequestBody {
    // The document sorts examples by name, and Swagger UI begins with the first: the number keeps the order of the Spec.
    let examples = (1..).zip(spec.examples).map(|(number, (name, body))| {
        let example = ExampleBuilder::new().summary(name.replace('_', " ")).value(Some(json_of(body)));
        (format!("{number}-{}", name.replace(' ', "-")), example.build())
    });
    let content = ContentBuilder::new().schema(Some(schemas.sent(spec.body))).examples_from_iter(examples).build();
    let (required, note) = if spec.body_may_be_empty {
        (Required::False, " An empty body is the same as `{}`.")
    } else {
        (Required::True, "")
    };
    RequestBodyBuilder::new()
        .description(Some(format!(
            "`application/json` in UTF-8, at most 1 MiB by default, without `Content-Encoding`.{note}"
        )))
        .required(Some(required))
        .content(JSON, content)
        .build()
}

fn success_response(schemas: &mut Schemas, spec: &Spec, success: &Success) -> ResponseBuilder {
    let schema = schemas.named(&format!("{}Done", pascal_case(spec.name)), |_| {
        object(
            "What the command did; the present state is one link away.",
            [
                ("status", text("The state of the resource when the command was carried out.").into()),
                (success.id_member, text("The id of the resource.").into()),
                ("operationId", operation_id().into()),
                ("links", links(&["self", "operation"]).into()),
            ],
        )
    });
    let made = (success.status == 201).then_some(AnswerHeader::Location);
    let headers = [
        AnswerHeader::IdempotencyKey,
        AnswerHeader::IdempotentReplayed,
        AnswerHeader::IdempotencyExpires,
        AnswerHeader::PreferenceApplied,
        AnswerHeader::TraceId,
    ];
    let response = answer(schema.into(), json_of(success.example), made.into_iter().chain(headers));
    let links = [success.id_member, "operationId"].into_iter().flat_map(links_by);
    links.fold(response.description(success.meaning), |response, (name, link)| response.link(name, link))
}

/// Links to the reads that a member of the answer is the path parameter of.
fn links_by(member: &str) -> impl Iterator<Item = (&'static str, Link)> {
    READS.iter().filter(move |read| path_parameters(read.path).eq([member])).map(move |read| {
        let parameter = format!("$response.body#/{member}");
        let link = LinkBuilder::new().operation_id(read.name).parameter(member, parameter).description(read.summary);
        (read.name, link.build())
    })
}

fn operation_id() -> ObjectBuilder {
    text("The operation that stands for the key.").pattern(Some("^op_[0-9a-f]{32}$"))
}

/// 202: another request with this key is at work.
fn in_progress(schemas: &mut Schemas) -> ResponseBuilder {
    let schema = schemas.named("InProgress", |_| {
        object(
            "Another request with this key is at work.",
            [
                ("status", one_of(&["processing"], "Always `processing`.").into()),
                ("operationId", operation_id().into()),
                ("links", links(&["operation"]).into()),
            ],
        )
    });
    let example = json!({
        "status": "processing",
        "operationId": "op_6f1d0c5be3a94d7f8a2b4c6d8e0f1a2b",
        "links": { "operation": "/v1/operations/op_6f1d0c5be3a94d7f8a2b4c6d8e0f1a2b" },
    });
    let headers = [
        AnswerHeader::IdempotencyKey,
        AnswerHeader::RetryAfter,
        AnswerHeader::PreferenceApplied,
        AnswerHeader::TraceId,
    ];
    answer(schema.into(), example, headers).description(
        "A request with this key is at work, and stayed so past the wait limit. Send the same command with the same key \
         again after `Retry-After`. The operation is 404 until the first attempt commits, and stays 404 if that rolls \
         back. Not recorded.",
    )
}

/// An answer in JSON; its description is added to it.
fn answer(schema: RefOr<Schema>, example: Value, headers: impl IntoIterator<Item = AnswerHeader>) -> ResponseBuilder {
    let content = ContentBuilder::new().schema(Some(schema)).example(Some(example)).build();
    with_headers(ResponseBuilder::new().content(JSON, content), headers)
}

/// The names between braces of a route template.
fn path_parameters(route: &'static str) -> impl Iterator<Item = &'static str> {
    route.split('{').skip(1).filter_map(|rest| rest.split('}').next())
}

fn path_parameter(name: &str) -> ParameterBuilder {
    let doc = match name.strip_suffix("Id") {
        Some(resource) => format!("The id of the {resource}."),
        None => format!("The {name}, percent-encoded where it holds reserved characters."),
    };
    ParameterBuilder::new()
        .name(name)
        .parameter_in(ParameterIn::Path)
        .required(Required::True)
        .description(Some(doc))
        // An id is made by a call before; a SKU can be tried out as it stands.
        .example((name == "sku").then(|| json!("ABC")))
        .schema(Some(ObjectBuilder::new().schema_type(Type::String).min_length(Some(1)).max_length(Some(255))))
}

fn camel_case(name: &str) -> String {
    let mut parts = name.split('.');
    let first = parts.next().unwrap_or_default();
    format!("{first}{}", parts.map(capitalised).collect::<String>())
}

fn pascal_case(name: &str) -> String {
    name.split('.').map(capitalised).collect()
}

fn capitalised(word: &str) -> String {
    let mut letters = word.chars();
    letters.next().map(|first| first.to_uppercase().chain(letters).collect()).unwrap_or_default()
}

/// The examples are written by hand as JSON texts; the test of the document reads every one.
fn json_of(text: &str) -> Value {
    serde_json::from_str(text).unwrap_or_else(|error| panic!("an example of the contract is not JSON: {error}: {text}"))
}
