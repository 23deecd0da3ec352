//! Checks the OpenAPI spec against the code, and the running service against the spec.

mod document;
mod errors_page;
mod examples;
mod guide;
mod served;
mod walkthrough;
mod webhooks;

use std::fs;

use jsonschema::Validator;
use order_service::api;
use order_service::commands::Spec;
use serde_json::{Value, json};

/// The spec that the code generates.
pub fn made() -> Value {
    serde_json::from_str(&api::openapi::default_text()).expect("the document is JSON")
}

/// A file of the repository.
fn stored(path: &str) -> String {
    let path = support::repository::root().join(path);
    fs::read_to_string(&path).unwrap_or_else(|error| panic!("{}: {error}", path.display()))
}

/// Every operation in the spec: its upper-case method, its path and its definition.
pub fn operations(document: &Value) -> Vec<(String, &str, &Value)> {
    let paths = document["paths"]
        .as_object()
        .expect("the document has paths");
    let mut operations = Vec::new();
    for (path, item) in paths {
        for (method, operation) in item.as_object().expect("a path has methods") {
            operations.push((method.to_uppercase(), path.as_str(), operation));
        }
    }
    operations
}

/// The component that `value` refers to, or `value` itself.
pub fn resolved<'a>(document: &'a Value, value: &'a Value) -> &'a Value {
    match value["$ref"].as_str() {
        Some(reference) => {
            let pointer = reference.trim_start_matches('#');
            document
                .pointer(pointer)
                .unwrap_or_else(|| panic!("{reference} leads nowhere"))
        }
        None => value,
    }
}

/// The `example` and the `examples` of a media type, a parameter or a header.
fn examples_of<'a>(document: &'a Value, described: &'a Value) -> Vec<&'a Value> {
    let named = described["examples"]
        .as_object()
        .into_iter()
        .flat_map(|named| named.values());
    described
        .get("example")
        .into_iter()
        .chain(named.map(|example| &resolved(document, example)["value"]))
        .collect()
}

/// The operation of a command.
pub fn operation_of<'a>(document: &'a Value, command: &Spec) -> &'a Value {
    &document["paths"][command.route][command.method.as_str().to_lowercase()]
}

/// The spec with all objects and enumerations closed, so that anything undocumented is an error.
pub fn closed(document: &Value) -> Value {
    fn close(value: &mut Value) {
        match value {
            Value::Object(fields) => {
                fields.values_mut().for_each(close);
                if let Some(Value::Array(mut values)) = fields.remove("x-extensible-enum") {
                    // The schema's type decides whether `null` is allowed.
                    values.push(Value::Null);
                    fields.insert("enum".to_owned(), values.into());
                }
                if fields.contains_key("properties")
                    && fields.get("additionalProperties") == Some(&Value::Bool(true))
                {
                    fields.insert("additionalProperties".to_owned(), Value::Bool(false));
                }
            }
            Value::Array(elements) => elements.iter_mut().for_each(close),
            _ => {}
        }
    }
    let mut document = document.clone();
    close(&mut document["components"]["schemas"]);
    close(&mut document["webhooks"]);
    document
}

/// The validation errors of `value` against a schema of the spec.
pub fn faults(document: &Value, schema: &Value, value: &Value) -> Vec<String> {
    faults_by(&validator(document, schema), value)
}

/// Compiles a schema of the spec.
pub fn validator(document: &Value, schema: &Value) -> Validator {
    let whole = json!({ "allOf": [schema], "components": { "schemas": document["components"]["schemas"] } });
    jsonschema::draft202012::options()
        .should_validate_formats(true)
        .build(&whole)
        .unwrap_or_else(|error| panic!("a schema of the document is none: {error}"))
}

/// The validation errors of `value`.
pub fn faults_by(validator: &Validator, value: &Value) -> Vec<String> {
    validator
        .iter_errors(value)
        .map(|error| format!("{}: {error}", error.instance_path()))
        .collect()
}
