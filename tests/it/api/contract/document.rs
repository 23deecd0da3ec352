//! The stored spec is current and complete: every route, every command's responses, every code.

use std::collections::BTreeSet;

use order_service::api;
use order_service::commands::SPECS;
use order_service::idempotency::key::{IdempotencyKey, PATTERN};
use order_service::problem::CATALOGUE;
use serde_json::{Value, json};

use super::{examples_of, faults, made, operation_of, operations, resolved, stored};

#[test]
fn the_stored_spec_is_up_to_date() {
    let same = stored("openapi/openapi.json") == api::openapi::default_text();
    assert!(
        same,
        "openapi/openapi.json is out of date: run `make openapi` and review the diff"
    );
}

#[test]
fn every_route_that_writes_is_a_listed_command_or_only_queues_work() {
    let routes = api::routes::list();
    let writes = routes
        .iter()
        .map(|(method, path)| (method.as_str(), path.as_str()))
        .filter(|(method, _)| *method != "GET");
    let commands = SPECS
        .iter()
        .map(|spec| (spec.method.as_str(), spec.route))
        .chain([("POST", "/v1/shops/{path}"), ("POST", "/v1/checks")]);
    assert_eq!(writes.collect::<BTreeSet<_>>(), commands.collect());
}

#[test]
fn every_command_documents_its_key_ttl_and_conflicts() {
    let document = made();
    for spec in SPECS {
        let operation = operation_of(&document, spec);
        for status in [
            "400", "401", "403", "408", "409", "413", "415", "429", "500", "503",
        ] {
            assert!(
                operation["responses"][status].is_object(),
                "{}: {status} is not documented",
                spec.name
            );
        }
        let parameters = operation["parameters"]
            .as_array()
            .expect("a command has parameters");
        let key = parameters
            .iter()
            .map(|parameter| resolved(&document, parameter));
        let key = key
            .filter(|parameter| parameter["name"] == "Idempotency-Key")
            .collect::<Vec<_>>();
        assert!(
            matches!(key.as_slice(), [key] if key["required"] == true),
            "{}",
            spec.name
        );

        let description = operation["description"]
            .as_str()
            .expect("a command has a description");
        for expected in [
            "TTL",
            "7 days by default",
            "IdempotencyKeyConflict",
            spec.scope.as_str(),
        ] {
            assert!(
                description.contains(expected),
                "{}: the description lacks {expected}",
                spec.name
            );
        }
        let conflicts = examples_of(
            &document,
            &operation["responses"]["409"]["content"]["application/problem+json"],
        );
        assert_eq!(
            conflicts[0]["details"][0]["code"], "Differs",
            "{}",
            spec.name
        );
        assert_eq!(
            conflicts[0]["error"], "IdempotencyKeyConflict",
            "{}",
            spec.name
        );

        let body = &operation["requestBody"];
        let schema = format!("#/components/schemas/{}Input", spec.body.name);
        assert_eq!(
            body["content"]["application/json"]["schema"]["$ref"], schema,
            "{}",
            spec.name
        );
        assert_eq!(body["required"], !spec.body_may_be_empty, "{}", spec.name);
    }
}

/// `make test-contract` shows the effect of both rules with a real generator.
#[test]
fn a_generated_client_may_omit_defaults_and_can_read_the_order_id() {
    let document = made();
    let schemas = &document["components"]["schemas"];

    for (name, schema) in schemas.as_object().expect("the spec has schemas") {
        for (field, described) in schema["properties"].as_object().into_iter().flatten() {
            assert_eq!(described.get("default"), None, "{name}.{field}");
        }
    }

    let unit = &schemas["OrderLineInput"]["properties"]["unit"]["description"];
    let states_default = unit
        .as_str()
        .is_some_and(|text| text.ends_with(r#"The default is `"C62"`."#));
    assert!(states_default, "{unit}");

    // A generated client has one type for all 2xx bodies, so each of them must have the id.
    for spec in SPECS {
        let responses = operation_of(&document, spec)["responses"].as_object();
        let bodies: BTreeSet<_> = responses
            .into_iter()
            .flatten()
            .filter(|(status, _)| status.starts_with('2'))
            .map(|(_, success)| success["content"]["application/json"]["schema"]["$ref"].as_str())
            .collect();
        assert!(
            bodies.len() == 1 && !bodies.contains(&None),
            "{}",
            spec.name
        );
    }
    assert_eq!(
        schemas["OrderAccepted"]["required"],
        json!(["status", "orderId", "operationId", "links"])
    );
}

#[test]
fn a_generated_client_takes_new_fields_and_keeps_the_digits_of_an_amount() {
    let document = made();
    let schemas = &document["components"]["schemas"];

    for (name, schema) in schemas.as_object().expect("the spec has schemas") {
        let is_sent_to_us = name.ends_with("Input") || name == "SaleReport";
        if schema.get("properties").is_some() {
            assert_eq!(schema["additionalProperties"], !is_sent_to_us, "{name}");
        }
    }

    let (sent, fetched) = (
        &schemas["OrderLineInput"]["properties"],
        &schemas["OrderLine"]["properties"],
    );
    assert_eq!(sent["total"]["format"], "double");
    assert_eq!(sent["kind"]["oneOf"][0]["enum"], fetched["kind"]["enum"]);
}

/// `openapi-python-client` generates three enums for one that has `null` among its values.
#[test]
fn null_is_an_alternative_to_an_enumeration_and_not_one_of_its_values() {
    let document = made();
    let kind = &document["components"]["schemas"]["OrderLineInput"]["properties"]["kind"];
    let values = kind["oneOf"][0]["enum"].as_array().expect("it has values");
    assert!(values.iter().all(Value::is_string), "{kind}");

    for (value, is_valid) in [
        (json!("shipping"), true),
        (Value::Null, true),
        (json!("unknown"), false),
    ] {
        let faults = faults(&document, kind, &value);
        assert_eq!(faults.is_empty(), is_valid, "{value}: {faults:?}");
    }
}

/// A group that the spec does not list would appear last in Swagger UI, without a description.
#[test]
fn every_route_is_in_one_listed_group_and_the_two_main_routes_come_first() {
    let document = made();
    let groups = document["tags"].as_array().expect("the spec has tags");

    let mut first_routes = BTreeSet::new();
    for (method, path, operation) in operations(&document) {
        let position = groups
            .iter()
            .position(|group| operation["tags"] == json!([group["name"]]))
            .unwrap_or_else(|| panic!("{method} {path} has the tags {}", operation["tags"]));

        if position == 0 {
            first_routes.insert(format!("{method} {path}"));
        }
    }

    assert_eq!(
        Vec::from_iter(first_routes),
        ["GET /v1/operations/{operationId}", "POST /v1/orders"]
    );
}

/// Swagger UI renders no Markdown in a title.
#[test]
fn titles_are_plain_text() {
    let document = made();
    let webhooks = json!({ "paths": document["webhooks"] });

    for (method, path, operation) in [operations(&document), operations(&webhooks)].concat() {
        let title = operation["summary"].as_str().expect("it has a title");
        assert!(!title.contains('`'), "{method} {path}: {title}");
    }
}

#[test]
fn common_errors_are_defined_once() {
    let document = made();
    for (method, path, operation) in operations(&document)
        .into_iter()
        .filter(|(_, path, _)| !is_public(path))
    {
        for status in ["401", "406", "429", "500", "503"] {
            assert!(
                operation["responses"][status]["$ref"].is_string(),
                "{method} {path} {status}"
            );
        }
    }
}

fn is_public(path: &str) -> bool {
    ["/healthz", "/readyz", "/openapi.json", "/v1/shops/{path}"].contains(&path)
}

#[test]
fn the_error_codes_are_an_open_list_of_the_catalogue() {
    let error = &made()["components"]["schemas"]["Problem"]["properties"]["error"];
    let names: Vec<&str> = CATALOGUE.iter().map(|entry| entry.name).collect();
    assert_eq!(error["x-extensible-enum"], json!(names));
    assert_eq!(
        error.get("enum"),
        None,
        "a generated client would reject a new code"
    );
}

#[test]
fn operation_ids_are_unique_and_only_public_routes_need_no_api_key() {
    let document = made();
    let mut names = BTreeSet::new();
    for (_, path, operation) in operations(&document) {
        let name = operation["operationId"]
            .as_str()
            .expect("an operation has an id");
        assert!(names.insert(name), "{name} names two operations");
        let needs = operation["security"]
            .as_array()
            .expect("an operation says what it needs");
        assert_eq!(
            needs.iter().all(|need| need.get("apiKey").is_some()),
            !is_public(path),
            "{path}"
        );
    }
    assert_eq!(
        document["components"]["securitySchemes"]["apiKey"]["scheme"],
        "bearer"
    );
}

#[test]
fn every_reference_resolves() {
    fn follow(document: &Value, value: &Value, followed: &mut usize) {
        match value {
            Value::Object(fields) => {
                if fields.get("$ref").is_some_and(Value::is_string) {
                    resolved(document, value);
                    *followed += 1;
                }
                fields
                    .values()
                    .for_each(|field| follow(document, field, followed));
            }
            Value::Array(elements) => elements
                .iter()
                .for_each(|element| follow(document, element, followed)),
            _ => {}
        }
    }
    let (document, mut followed) = (made(), 0);
    follow(&document, &document, &mut followed);
    assert!(followed > 100, "{followed} references");
}

#[test]
fn the_key_pattern_accepts_what_the_service_accepts() {
    let schema = json!({ "type": "string", "pattern": PATTERN });
    let longest = "x".repeat(255);
    let (too_long, quoted) = (format!("{longest}x"), format!("\"{longest}\""));
    let quoted_too_long = format!("\"{too_long}\"");
    let escaped = format!("\"{}\"", r"\\".repeat(255));
    let mut values: Vec<String> = (0_u8..=127)
        .map(|byte| char::from(byte).to_string())
        .collect();
    values.extend((0_u8..=127).map(|byte| format!("a{}b", char::from(byte))));
    values.extend((0_u8..=127).map(|byte| format!("\"a{}b\"", char::from(byte))));
    values.extend([longest, too_long, quoted, quoted_too_long, escaped]);
    let more = [
        "",
        "\"\"",
        "\"a",
        "a\"",
        "\"a\"b",
        "\"a\\b\"",
        "\"a\\\"\"",
        "\"a\\\\\"",
        "\"\\\"",
        "ä",
        "8e03978e-40d5",
    ];
    values.extend(more.map(str::to_owned));
    for value in &values {
        // Blanks around a value are no part of it, and a pattern sees them.
        let service_takes =
            value.trim() == value && IdempotencyKey::from_headers(&[value.as_bytes()]).is_ok();
        assert_eq!(
            faults(&json!({}), &schema, &json!(value)).is_empty(),
            service_takes,
            "{value:?}"
        );
    }
}
