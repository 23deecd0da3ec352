//! The OpenAPI 3.1 spec. utoipa derives it from the handlers' annotations; `spec` then adds what
//! all commands share, and the durations that depend on the settings.

use std::time::Duration;

use serde_json::{Map, Value, json};
use utoipa::OpenApi;
use utoipa::openapi::security::{HttpAuthScheme, HttpBuilder, SecurityScheme};

use super::annotations::errors;
use super::annotations::headers::{self, ResponseHeader};
use super::annotations::schemas::Schemas;
use super::policy::Policy;
use super::routes::Routes;
use crate::access::api_key::Scope;
use crate::commands::{SPECS, Spec};
use crate::config::Config;
use crate::problem::{Code, Storage};

mod prerequisites;
pub(super) mod serve;
mod webhooks;

#[derive(OpenApi)]
#[openapi(
    info(title = "Order service", license(name = "MIT", identifier = "MIT")),
    servers((url = "/", description = "This server")),
    // Swagger UI shows the routes in these groups, and in this order.
    tags(
        (name = "start here", description = "Create an order, then poll its operation until the \
            ERP has received it."),
        (name = "shop: orders", description = "For shops: edit, hold, cancel and retrieve orders."),
        (name = "shop: payments and refunds", description = "For shops: record payments, refunds \
            and reversals."),
        (name = "shop: stock", description = "For shops: check availability and reserve stock for \
            an order or a cart."),
        (name = "shop: emails", description = "For shops: send emails to customers."),
        (name = "ERP", description = "For ERPs: report changes made in the ERP. These changes \
            aren't sent back to the ERP."),
        (name = "operator", description = "For operators: find and resolve issues, as you would \
            at the desk."),
        (name = "service", description = "Health checks, the idempotency policy and this spec."),
    ),
)]
struct ApiDoc;

/// The spec with the default settings, as `order-service openapi` prints it and as
/// `openapi/openapi.json` stores it.
#[must_use]
pub fn default_text() -> String {
    format!("{:#}\n", spec(&Config::defaults()))
}

/// The spec of a server with these settings.
#[must_use]
pub(crate) fn spec(config: &Config) -> Value {
    let defaults = Config::defaults();
    let ttl = describe_setting(config.response_ttl, defaults.response_ttl);
    let introduction = include_str!("openapi/introduction.md")
        .replace("{ttl}", &ttl)
        .replace(
            "{key_retention}",
            &describe_setting(config.key_retention, defaults.key_retention),
        )
        .replace(
            "{wait_limit}",
            &describe_setting(config.wait_limit, defaults.wait_limit),
        );

    // The rest works on JSON: utoipa's types can neither order examples nor make an `IntoParams`
    // parameter a reference.
    let mut spec = json!(with_components(
        ApiDoc::openapi().merge_from(Routes::openapi())
    ));
    spec["info"]["description"] = introduction.into();
    spec["x-idempotency"] = json!(Policy::of(config));
    let reads = reads_by_parameter(&spec);
    for command in SPECS {
        let operation = &mut spec["paths"][command.route][command.method.as_str().to_lowercase()];
        assert!(
            operation.is_object(),
            "the command {} has no annotated handler",
            command.name
        );
        if let Some(paragraph) = prerequisites::of(command.name) {
            append_paragraph(operation, &paragraph);
        }
        document_idempotency(operation, command, &ttl);
        document_successes(operation, &reads);
    }
    let shared_parameters = spec["components"]["parameters"].clone();
    for operation in values_mut(&mut spec["paths"]).flat_map(values_mut) {
        document_common_parts(operation, &shared_parameters);
    }
    allow_new_fields(&mut spec["components"]["schemas"]);
    allow_new_fields(&mut spec["webhooks"]);

    spec
}

/// Says that an object may gain fields, unless it's closed as those of requests are. That's the
/// default of JSON Schema, but some generators reject an unknown field without it.
fn allow_new_fields(schema: &mut Value) {
    match schema {
        Value::Object(fields) => {
            fields.values_mut().for_each(allow_new_fields);
            if fields.contains_key("properties") {
                fields.entry("additionalProperties").or_insert(true.into());
            }
        }
        Value::Array(schemas) => schemas.iter_mut().for_each(allow_new_fields),
        _ => {}
    }
}

/// Adds the components that several operations refer to, and the outgoing webhooks.
fn with_components(mut spec: utoipa::openapi::OpenApi) -> utoipa::openapi::OpenApi {
    let mut schemas = Schemas::default();
    spec.webhooks = Some(webhooks::all(&mut schemas));
    let components = spec.components.get_or_insert_default();
    errors::add_components(components, &mut schemas);
    headers::add_components(components);
    components.schemas.extend(schemas.into_components());
    components.add_security_scheme("apiKey", api_key_scheme());
    spec
}

fn api_key_scheme() -> SecurityScheme {
    let scopes: Vec<String> = Scope::ALL
        .iter()
        .map(|scope| format!("- `{scope}`: {}", scope.description()))
        .collect();
    let description = format!(
        "An API key created with `order-service key add`. The key is checked on every request, \
         including replays, and stops working within one second of being revoked. The scopes \
         are:\n\n\
         {}",
        scopes.join("\n")
    );
    let scheme = HttpBuilder::new()
        .scheme(HttpAuthScheme::Bearer)
        .bearer_format("osk_ and 64 hexadecimal digits");
    SecurityScheme::Http(scheme.description(Some(description)).build())
}

/// States the TTL and the conflict behaviour on a command, and lists its stored rejections.
fn document_idempotency(operation: &mut Value, command: &Spec, ttl: &str) {
    let paragraph = format!(
        "**Idempotent** (command `{}`). A retry with the same `Idempotency-Key` and payload \
         replays the stored response until the TTL ({ttl}) expires. Reusing the key with a \
         different payload returns 409 `IdempotencyKeyConflict`.",
        command.name
    );
    append_paragraph(operation, &paragraph);
    if command.body_may_be_empty {
        operation["requestBody"]["required"] = false.into();
        operation["requestBody"]["description"] =
            "An empty body is treated as `{}`, regardless of its `Content-Type`.".into();
    }

    // Swagger UI shows the first example, and utoipa sorts them by name.
    let conflict = Code::IdempotencyKeyConflict.entry().name;
    if let Some(Value::Object(examples)) =
        operation.pointer_mut("/responses/409/content/application~1problem+json/examples")
        && let Some(example) = examples.shift_remove(conflict)
    {
        examples.shift_insert(0, conflict.to_owned(), example);
    }

    let examples = values(&operation["responses"])
        .map(|response| &response["content"]["application/problem+json"]["examples"]);
    let own_codes = examples
        .filter_map(Value::as_object)
        .flat_map(Map::keys)
        .filter_map(|name| Code::named(name));
    let stored: Vec<Code> = [Code::InvalidRequest]
        .into_iter()
        .chain(own_codes)
        .filter(|code| code.entry().storage == Storage::Stored)
        .collect();
    operation["x-idempotency"] = json!({ "command": command.name, "recorded": stored });
}

/// Adds the idempotency headers to a command's 200 and 201 responses, and links to the reads that
/// take one of the response's fields as their path parameter.
fn document_successes(operation: &mut Value, reads: &[(String, String)]) {
    for status in ["200", "201"] {
        let Some(response) = operation["responses"].get_mut(status) else {
            continue;
        };
        let location = (status == "201").then_some(ResponseHeader::Location);
        for header in location
            .into_iter()
            .chain(ResponseHeader::OF_STORED_RESPONSE)
        {
            response["headers"][header.as_str()] = json!(header.reference());
        }
        for (parameter, read) in reads {
            if response["content"]["application/json"]["example"]
                .get(parameter)
                .is_some()
            {
                let parameters = json!({ parameter: format!("$response.body#/{parameter}") });
                response["links"][read] = json!({ "operationId": read, "parameters": parameters });
            }
        }
    }
}

/// The path parameter and the `operationId` of every read of a single resource.
fn reads_by_parameter(spec: &Value) -> Vec<(String, String)> {
    let read = |(path, item): (&String, &Value)| {
        let (parameter, _) = path.split_once('{')?.1.split_once('}')?;
        Some((
            parameter.to_owned(),
            item["get"]["operationId"].as_str()?.to_owned(),
        ))
    };
    spec["paths"]
        .as_object()
        .into_iter()
        .flatten()
        .filter_map(read)
        .collect()
}

/// Names the required scope, which Swagger UI does not show for bearer keys; adds `X-Trace-Id`; and
/// replaces shared parameters with references.
fn document_common_parts(operation: &mut Value, shared_parameters: &Value) {
    if let Some(scope) = operation["security"][0]["apiKey"][0].as_str() {
        let paragraph = format!("Requires the `{scope}` scope.");
        append_paragraph(operation, &paragraph);
    }
    for response in
        values_mut(&mut operation["responses"]).filter(|response| response.get("$ref").is_none())
    {
        response["headers"][ResponseHeader::TraceId.as_str()] =
            json!(ResponseHeader::TraceId.reference());
    }
    for parameter in operation
        .get_mut("parameters")
        .and_then(Value::as_array_mut)
        .into_iter()
        .flatten()
    {
        let shared = shared_parameters
            .as_object()
            .into_iter()
            .flatten()
            .find(|(_, shared)| *shared == &*parameter);
        if let Some((name, _)) = shared {
            *parameter = json!({ "$ref": format!("#/components/parameters/{name}") });
        }
    }
}

fn append_paragraph(operation: &mut Value, paragraph: &str) {
    let description = match operation["description"].as_str() {
        Some(description) => format!("{description}\n\n{paragraph}"),
        None => paragraph.to_owned(),
    };
    operation["description"] = description.into();
}

fn values(object: &Value) -> impl Iterator<Item = &Value> {
    object.as_object().into_iter().flat_map(Map::values)
}

fn values_mut(object: &mut Value) -> impl Iterator<Item = &mut Value> {
    object.as_object_mut().into_iter().flat_map(Map::values_mut)
}

/// "7 days by default", or "3 days on this server".
fn describe_setting(value: Duration, default: Duration) -> String {
    const DAY: u64 = 86_400;
    let duration = match (value.as_secs(), value.subsec_nanos()) {
        (DAY, 0) => "1 day".to_owned(),
        (seconds @ 1.., 0) if seconds % DAY == 0 => format!("{} days", seconds / DAY),
        _ => humantime::format_duration(value).to_string(),
    };
    format!(
        "{duration} {}",
        if value == default {
            "by default"
        } else {
            "on this server"
        }
    )
}
