//! Every example in the spec, and the payloads of real shops, match their schemas.

use std::collections::HashMap;

use jsonschema::Validator;
use serde_json::{Value, json};

use super::{
    closed, examples_of, faults, faults_by, made, operations, resolved, stored, validator,
};

/// Checks the example or examples of a media type, a parameter or a header; returns how many there
/// were. Most share a few schemas, which are slow to compile, so `compiled` keeps them.
fn check(
    document: &Value,
    compiled: &mut HashMap<String, Validator>,
    place: &str,
    described: &Value,
) -> usize {
    let examples = examples_of(document, described);
    for example in &examples {
        let schema = &described["schema"];
        let validator = compiled
            .entry(schema.to_string())
            .or_insert_with(|| validator(document, schema));
        let faults = faults_by(validator, example);
        assert!(faults.is_empty(), "{place}: {faults:#?}\n{example:#}");
    }
    examples.len()
}

#[test]
fn every_example_is_valid() {
    let document = closed(&made());
    let mut compiled = HashMap::new();
    let mut checked = 0;
    for (method, path, operation) in operations(&document) {
        for parameter in operation["parameters"].as_array().into_iter().flatten() {
            checked += check(
                &document,
                &mut compiled,
                &format!("{method} {path}"),
                resolved(&document, parameter),
            );
        }
        let body = operation["requestBody"]["content"].as_object();
        for media_type in body.into_iter().flat_map(|content| content.values()) {
            let found = check(
                &document,
                &mut compiled,
                &format!("{method} {path}"),
                media_type,
            );
            assert!(found > 0, "{method} {path}: no example of the body");
            checked += found;
        }
        for (status, response) in operation["responses"]
            .as_object()
            .expect("an operation has answers")
        {
            let (place, response) = (
                format!("{method} {path} {status}"),
                resolved(&document, response),
            );
            for media_type in response["content"]
                .as_object()
                .into_iter()
                .flat_map(|content| content.values())
            {
                let found = check(&document, &mut compiled, &place, media_type);
                assert!(found > 0, "{place}: no example");
                checked += found;
            }
            for header in response["headers"]
                .as_object()
                .into_iter()
                .flat_map(|headers| headers.values())
            {
                checked += check(
                    &document,
                    &mut compiled,
                    &place,
                    resolved(&document, header),
                );
            }
        }
    }
    assert!(checked > 100, "{checked} examples");
}

#[test]
fn an_invalid_example_is_detected() {
    let document = closed(&made());
    let schema = json!({ "$ref": "#/components/schemas/OrderAccepted" });
    let good = json!({
        "status": "accepted", "orderId": "ord_1", "operationId": "op_0123456789abcdef0123456789abcdef",
        "links": { "self": "/v1/orders/ord_1", "operation": "/v1/operations/op_0123456789abcdef0123456789abcdef" },
    });
    assert_eq!(faults(&document, &schema, &good), Vec::<String>::new());
    for (field, value) in [
        ("status", json!(1)),
        ("operationId", json!("op_1")),
        ("unknown", json!("x")),
    ] {
        let mut bad = good.clone();
        bad[field] = value;
        assert!(!faults(&document, &schema, &bad).is_empty(), "{field}");
    }
}

#[test]
fn orders_from_real_shops_match_the_schema() {
    let document = made();
    let schema = json!({ "$ref": "#/components/schemas/OrderInput" });
    for name in [
        "rich_order",
        "order_in_yen",
        "order_including_tax",
        "order_with_promotion",
        "order_with_six_decimals",
    ] {
        let order: Value =
            serde_json::from_str(&stored(&format!("tests/payloads/{name}.json"))).expect("JSON");
        assert_eq!(
            faults(&document, &schema, &order),
            Vec::<String>::new(),
            "{name}"
        );
    }
}

#[test]
fn the_decimal_schema_accepts_what_the_service_accepts() {
    let document = made();
    let schema = json!({ "$ref": "#/components/schemas/OrderLineInput/properties/qty" });
    for (text, valid) in [
        ("1", true),
        ("0.000001", true),
        ("000000000001.10000000", true),
        ("999999999.999999", true),
        ("0", false),
        ("0.0", false),
        ("-1", false),
        ("0.0000001", false),
        ("1000000000", false),
        ("1e3", false),
        (".5", false),
        ("1.", false),
        ("", false),
    ] {
        assert_eq!(
            faults(&document, &schema, &json!(text)).is_empty(),
            valid,
            "{text:?}"
        );
        let body = format!(
            r#"{{"currency":"EUR","customerId":"c","items":[{{"sku":"a","qty":"{text}"}}]}}"#
        );
        let body = model::json::parse(body.as_bytes()).expect("JSON");
        assert_eq!(
            <model::order::Order as model::body::Body>::parse(&body).is_ok(),
            valid,
            "{text:?}"
        );
    }
}
