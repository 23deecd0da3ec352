//! The contract document (OpenAPI 3.1), generated from the lists of commands and reads, and Swagger UI on top of it.

use std::borrow::Cow;
use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use actix_web::http::header::{ContentEncoding, LOCATION};
use actix_web::web::Bytes;
use actix_web::{HttpResponse, Route, web};
use utoipa::openapi::extensions::ExtensionsBuilder;
use utoipa::openapi::path::PathsBuilder;
use utoipa::openapi::schema::{AdditionalProperties, ComponentsBuilder, ObjectBuilder, Type};
use utoipa::openapi::security::{HttpAuthScheme, HttpBuilder, SecurityScheme};
use utoipa::openapi::tag::{Tag, TagBuilder};
use utoipa::openapi::{
    Components, Info, InfoBuilder, LicenseBuilder, OpenApi, OpenApiBuilder, PathItem, ServerBuilder,
};
use utoipa_swagger_ui::Config as SwaggerConfig;

use super::READS;
use super::error::ApiError;
use super::policy::Policy;
use super::read::{Access, Read};
use super::state::AppState;
use crate::api_key::SCOPES;
use crate::commands::visit_commands;
use crate::config::Config;
use crate::problem::{Code, Problem};
use headers::{AnswerHeader, RequestHeader};
use operations::{BEARER, Commands, Described};
use schemas::Schemas;

pub(super) mod headers;
mod operations;
mod problems;
pub(super) mod schemas;

/// Which times the document tells.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Times {
    /// Those of the settings' defaults, in the document that stands in the repository.
    Default,
    /// Those of the running service.
    Configured,
}

/// The document as `order-service openapi` prints it and as it stands in `openapi/openapi.json`: with the default times.
#[must_use]
pub fn default_text() -> String {
    text(&Config::defaults(), Times::Default)
}

/// The document of a service with these settings, as JSON with a line break at its end.
#[must_use]
pub fn text(config: &Config, times: Times) -> String {
    let mut text = document(config, times).to_pretty_json().expect("the document holds only JSON");
    text.push('\n');
    text
}

/// `GET /openapi.json`.
pub static GET: Read = Read {
    path: "/openapi.json",
    route: |_| web::route().to(serve),
    name: "serviceContract",
    tag: "service",
    access: Access::Open,
    summary: "Read this document",
    description: "This document, with the times that the service is configured with. Swagger UI shows it at `/docs/`.",
    query: &[],
    headers: &[],
    answer: |_| {
        ObjectBuilder::new()
            .schema_type(Type::Object)
            .description(Some("An OpenAPI 3.1 document."))
            .additional_properties(Some(AdditionalProperties::FreeForm(true)))
            .into()
    },
    example: || r#"{"openapi":"3.1.0"}"#.to_owned(),
    problems: &[],
};

async fn serve(state: web::Data<AppState>) -> HttpResponse {
    let contract = state.contract.get_or_init(|| text(&state.config, Times::Configured).into()).clone();
    HttpResponse::Ok().content_type("application/json").body(contract)
}

/// Adds Swagger UI at `/docs/`, and the way from `/docs` to it.
pub fn configure_swagger_ui(service: &mut web::ServiceConfig) {
    service.route("/docs", redirect_to_docs());
    service.route("/docs/swagger-initializer.js", web::get().to(start_of_swagger_ui));
    let config = Arc::new(SwaggerConfig::from("/openapi.json"));
    service.route(
        "/docs/{file:.*}",
        web::get().to(move |file: web::Path<String>| {
            let config = Arc::clone(&config);
            async move { swagger_file(&file, config) }
        }),
    );
}

async fn start_of_swagger_ui() -> HttpResponse {
    HttpResponse::Ok().content_type("text/javascript").body(include_str!("document/swagger-initializer.js"))
}

/// A file of Swagger UI. The service of its crate would copy the file, a megabyte and a half, for each request.
fn swagger_file(name: &str, config: Arc<SwaggerConfig<'static>>) -> actix_web::Result<HttpResponse> {
    let found = utoipa_swagger_ui::serve(name, config).expect("the configuration is JSON");
    let Some(file) = found else {
        return Err(ApiError::from(Problem::new(Code::RouteNotFound, "Swagger UI has no such file.")).into());
    };
    let bytes = match file.bytes {
        Cow::Borrowed(bytes) => Bytes::from_static(bytes),
        Cow::Owned(bytes) => Bytes::from(bytes),
    };
    let mut response = HttpResponse::Ok();
    if file.gzpipped {
        response.insert_header(ContentEncoding::Gzip);
    }
    Ok(response.content_type(file.content_type).body(bytes))
}

fn redirect_to_docs() -> Route {
    web::get().to(|| async { HttpResponse::PermanentRedirect().insert_header((LOCATION, "/docs/")).finish() })
}

fn document(config: &Config, times: Times) -> OpenApi {
    let policy = Policy::of(config);
    let mut schemas = Schemas::default();
    problems::add_schema(&mut schemas);
    let mut commands = Commands { schemas: &mut schemas, described: Vec::new() };
    visit_commands(&mut commands);
    let mut described = commands.described;
    described.extend(READS.iter().map(|read| operations::read(&mut schemas, read)));
    let tags = tags(&described);
    let codes = described.iter().flat_map(|described| described.codes.iter().copied()).collect();
    let mut paths = PathsBuilder::new();
    for Described { path, method, operation, .. } in described {
        paths = paths.path(path, PathItem::new(method, operation));
    }
    let policy_json = serde_json::to_value(&policy).expect("the policy holds only JSON");
    let mut document = OpenApiBuilder::new()
        .info(info(&policy, config, times))
        .servers(Some([ServerBuilder::new()
            .url("/")
            .description(Some("The service that serves this document"))
            .build()]))
        .paths(paths)
        .components(Some(components(schemas, &codes)))
        .tags(Some(tags))
        .build();
    document.extensions = Some(ExtensionsBuilder::new().add("x-idempotency", policy_json).build());
    document
}

fn info(policy: &Policy, config: &Config, times: Times) -> Info {
    let which_times = match times {
        Times::Default => {
            "These are the defaults; an operator can set others. What holds is in `GET /v1/idempotency-policy`, and in the \
             document that the service serves."
        }
        Times::Configured => "These are the times that this service is configured with.",
    };
    let description = include_str!("document/introduction.md")
        .replace("{which_times}", which_times)
        .replace("{fingerprint_version}", policy.fingerprint.version)
        .replace("{replay_window}", &words(config.replay_window))
        .replace("{replay_window_iso}", &policy.replay_window)
        .replace("{key_memory}", &words(config.key_memory))
        .replace("{key_memory_iso}", &policy.key_memory)
        .replace("{wait_limit}", &words(config.wait_limit))
        .replace("{wait_limit_iso}", &policy.wait_limit);
    InfoBuilder::new()
        .title("Order service")
        .version(env!("CARGO_PKG_VERSION"))
        .description(Some(description))
        .license(Some(LicenseBuilder::new().name("MIT").identifier(Some("MIT")).build()))
        .build()
}

/// A duration for people: in days where it is whole days, else with its units.
fn words(duration: Duration) -> String {
    const DAY: u64 = 86_400;
    match duration.as_secs() {
        DAY => "1 day".to_owned(),
        seconds if seconds > 0 && seconds % DAY == 0 && duration.subsec_nanos() == 0 => {
            format!("{} days", seconds / DAY)
        }
        _ => humantime::format_duration(duration).to_string(),
    }
}

fn components(schemas: Schemas, codes: &BTreeSet<Code>) -> Components {
    let bearer = HttpBuilder::new()
        .scheme(HttpAuthScheme::Bearer)
        .bearer_format("osk_ and 64 hexadecimal digits")
        .description(Some(
            "The API key of a client application, made by `order-service key add`. It is checked on every call, replays \
             too; each operation names the scope that it needs.",
        ))
        .build();
    let mut components = ComponentsBuilder::new().security_scheme(BEARER, SecurityScheme::Http(bearer));
    for (name, schema) in schemas.into_components() {
        components = components.schema(name, schema);
    }
    for header in RequestHeader::ALL {
        components = components.parameter(header.as_str(), header.component());
    }
    for header in AnswerHeader::ALL {
        components = components.header(header.as_str(), header.component());
    }
    for (code, example) in problems::examples(codes) {
        components = components.example(code, example);
    }
    components.build()
}

/// A tag for each resource, in the order in which they are met, with the scopes that its operations need.
fn tags(described: &[Described]) -> Vec<Tag> {
    let tag = |name: &str| {
        let scopes = unique(described.iter().filter(|described| described.tag == name).filter_map(|found| found.scope));
        let meanings = scopes.iter().filter_map(|scope| SCOPES.iter().find(|(known, _)| known == scope));
        let meanings: Vec<String> = meanings.map(|(scope, meaning)| format!("`{scope}`: {meaning}")).collect();
        let doc = match meanings.as_slice() {
            [] => "No scope is needed.".to_owned(),
            meanings => format!("Scopes: {}.", meanings.join("; ")),
        };
        TagBuilder::new().name(name).description(Some(doc)).build()
    };
    unique(described.iter().map(|described| described.tag)).into_iter().map(tag).collect()
}

fn unique<'a>(texts: impl Iterator<Item = &'a str>) -> Vec<&'a str> {
    let mut met = BTreeSet::new();
    texts.filter(|text| met.insert(*text)).collect()
}
