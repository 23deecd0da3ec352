//! Which requests have the same fingerprint, and that this stays true across releases.

#[expect(unreachable_pub, reason = "the file is frozen")]
mod vectors;

use std::collections::HashSet;

use model::body::{Body, List, Object, PositiveDecimal, Text};
use model::json::{Json, parse};
use model::order::Order;

use vectors::VECTORS;

use crate::idempotency::fingerprint::{Fingerprint, Intent, UnknownVersion};

/// The parts of a request beside its body.
#[derive(Clone, Copy)]
pub(crate) struct Request {
    method: &'static str,
    route: &'static str,
    parameters: &'static [(&'static str, &'static str)],
    if_match: Option<&'static str>,
    if_none_match: Option<&'static str>,
}

pub(crate) const CREATE: Request = Request {
    method: "POST",
    route: "/v1/orders",
    parameters: &[],
    if_match: None,
    if_none_match: None,
};

pub(crate) const fn cancel(order: &'static str) -> Request {
    let parameters: &[(&str, &str)] = match order.as_bytes() {
        b"ord_1" => &[("orderId", "ord_1")],
        _ => &[("orderId", "ord_2")],
    };
    Request {
        route: "/v1/orders/{orderId}/cancel",
        parameters,
        ..CREATE
    }
}

pub(crate) const fn put(
    if_match: Option<&'static str>,
    if_none_match: Option<&'static str>,
) -> Request {
    let parameters = &[("orderId", "web-1")];
    Request {
        method: "PUT",
        route: "/v1/orders/{orderId}",
        parameters,
        if_match,
        if_none_match,
    }
}

fn json(text: &str) -> Json {
    parse(text.as_bytes()).unwrap_or_else(|malformed| panic!("{text}: {malformed}"))
}

fn fingerprint_with(table: &'static Object, request: Request, body: &str) -> String {
    Fingerprint::of(&intent(table, request, &json(body))).to_string()
}

fn intent(table: &'static Object, request: Request, body: &Json) -> Intent {
    let Request {
        method,
        route,
        parameters,
        if_match,
        if_none_match,
    } = request;
    let parameters = parameters
        .iter()
        .map(|(name, value)| ((*name).to_owned(), (*value).to_owned()))
        .collect();
    let [if_match, if_none_match] =
        [if_match, if_none_match].map(|header| header.map(str::to_owned));
    Intent {
        method,
        route,
        parameters,
        if_match,
        if_none_match,
        table,
        body: body.clone(),
        normal: table.normal(body),
    }
}

fn of(body: &str) -> String {
    fingerprint_with(Order::SCHEMA, CREATE, body)
}

#[track_caller]
fn same(left: &str, right: &str) {
    assert_eq!(of(left), of(right), "{left} and {right} are one intent");
}

#[track_caller]
fn differ(left: &str, right: &str) {
    assert_ne!(of(left), of(right), "{left} and {right} are two intents");
}

#[test]
fn golden_vectors_of_version_1_hold() {
    assert!(VECTORS.len() >= 20);
    for vector in VECTORS {
        let body = json(vector.sent);
        assert_eq!(
            Order::SCHEMA.normal(&body).canonical(),
            vector.normal,
            "{}",
            vector.name
        );
        assert_eq!(
            fingerprint_with(Order::SCHEMA, vector.request, vector.sent),
            format!("v1:{}", vector.digest),
            "{}",
            vector.name
        );
    }
    let digests: HashSet<&str> = VECTORS.iter().map(|vector| vector.digest).collect();
    assert_eq!(
        digests.len(),
        VECTORS.len(),
        "every vector is another intent"
    );
}

#[test]
fn a_stored_fingerprint_matches_its_own_intent_and_no_other() {
    for stored in VECTORS {
        for asked in VECTORS {
            let body = json(asked.sent);
            let matches = intent(Order::SCHEMA, asked.request, &body)
                .matches(&format!("v1:{}", stored.digest));
            assert_eq!(
                matches,
                Ok(stored.name == asked.name),
                "{} against {}",
                asked.name,
                stored.name
            );
        }
    }
}

#[test]
fn a_fingerprint_of_an_unknown_version_is_neither_match_nor_mismatch() {
    let body = json("{}");
    let intent = intent(Order::SCHEMA, CREATE, &body);
    let errors = ["v9:00", "V1:00", "", "00", ":"].map(|stored| {
        let unknown: UnknownVersion = intent.matches(stored).expect_err("no such version");
        unknown.to_string()
    });
    insta::assert_snapshot!(errors.join("\n"), @r#"
    unknown fingerprint version "v9", written by a newer release; complete the rollout or the rollback
    unknown fingerprint version "V1", written by a newer release; complete the rollout or the rollback
    unknown fingerprint version "", written by a newer release; complete the rollout or the rollback
    unknown fingerprint version "", written by a newer release; complete the rollout or the rollback
    unknown fingerprint version "", written by a newer release; complete the rollout or the rollback
    "#);
}

#[test]
fn field_order_and_white_space_are_ignored() {
    same(
        r#"{"currency":"EUR","items":[{"sku":"A","qty":1}],"customerId":"c"}"#,
        "\n{ \"customerId\" : \"c\",\r\n\t\"items\": [ { \"qty\":1 , \"sku\":\"A\" } ] ,\"currency\":\"EUR\" } ",
    );
    same(
        r#"{"extensions":{"a":{"b":1,"c":2}}}"#,
        r#"{"extensions":{"a":{"c":2,"b":1}}}"#,
    );
}

#[test]
fn line_order_is_significant() {
    differ(
        r#"{"items":[{"sku":"A"},{"sku":"B"}]}"#,
        r#"{"items":[{"sku":"B"},{"sku":"A"}]}"#,
    );
    differ(
        r#"{"extensions":{"a":[1,2]}}"#,
        r#"{"extensions":{"a":[2,1]}}"#,
    );
}

#[test]
fn a_different_quantity_changes_the_fingerprint() {
    differ(
        r#"{"items":[{"sku":"A","qty":2}]}"#,
        r#"{"items":[{"sku":"A","qty":3}]}"#,
    );
}

#[test]
fn decimal_notation_is_ignored() {
    for spelling in ["2", "2.0", "2e0", "20e-1", "\"2\"", "\"2.00\"", "\"02\""] {
        same(
            r#"{"items":[{"qty":2}]}"#,
            &format!(r#"{{"items":[{{"qty":{spelling}}}]}}"#),
        );
    }
    differ(r#"{"items":[{"qty":2}]}"#, r#"{"items":[{"qty":"2e0"}]}"#);
    differ(
        r#"{"items":[{"qty":9007199254740993}]}"#,
        r#"{"items":[{"qty":9007199254740992}]}"#,
    );
}

#[test]
fn text_is_compared_as_sent() {
    differ(
        r#"{"customer":{"lastName":"Ďurčák"}}"#,
        "{\"customer\":{\"lastName\":\"D\u{30c}urc\u{30c}a\u{301}k\"}}",
    );
    differ("{\"note\":\"\u{212b}\"}", "{\"note\":\"\u{c5}\"}");
    differ(r#"{"note":"a"}"#, r#"{"note":"a "}"#);
    same(r#"{"note":"ľ🙏"}"#, r#"{"note":"\u013e\ud83d\ude4f"}"#);
}

#[test]
fn absent_null_and_default_are_equal_but_an_empty_string_differs() {
    same(r#"{"items":[{}]}"#, r#"{"note":null,"items":[{}]}"#);
    differ(r#"{"items":[{}]}"#, r#"{"note":"","items":[{}]}"#);
    for base in ["1", "\"1\"", "1.0", "\"1.00\"", "null"] {
        same(
            r#"{"items":[{}]}"#,
            &format!(r#"{{"items":[{{"priceBaseQty":{base}}}]}}"#),
        );
    }
    same("{}", r#"{"pricesIncludeTax":false,"discounts":[]}"#);
    differ("{}", r#"{"pricesIncludeTax":true}"#);
    differ("{}", r#"{"customer":{}}"#);
    differ("{}", r#"{"extensions":{}}"#);
}

#[test]
fn in_extensions_null_is_significant_and_numbers_differ_from_strings() {
    differ(r#"{"extensions":{}}"#, r#"{"extensions":{"a":null}}"#);
    differ(r#"{"extensions":{"a":2}}"#, r#"{"extensions":{"a":"2"}}"#);
    same(r#"{"extensions":{"a":2}}"#, r#"{"extensions":{"a":2.0}}"#);
    differ(
        r#"{"extensions":{"a":"eur"}}"#,
        r#"{"extensions":{"a":"EUR"}}"#,
    );
}

#[test]
fn codes_and_timestamps_are_normalised() {
    same(r#"{"currency":"eur"}"#, r#"{"currency":"EUR"}"#);
    same(
        r#"{"billingAddress":{"country":"sk"}}"#,
        r#"{"billingAddress":{"country":"SK"}}"#,
    );
    same(
        r#"{"placedAt":"2026-03-02T08:15:31Z"}"#,
        r#"{"placedAt":"2026-03-02T09:15:31.000+01:00"}"#,
    );
    differ(
        r#"{"placedAt":"2026-03-02T08:15:31Z"}"#,
        r#"{"placedAt":"2026-03-02T08:15:31"}"#,
    );
}

#[test]
fn every_part_of_the_request_is_covered_and_parts_do_not_run_together() {
    let requests = [
        CREATE,
        Request {
            method: "PUT",
            ..CREATE
        },
        Request {
            method: "POST/v1",
            route: "/orders",
            ..CREATE
        },
        Request {
            route: "/v1/orders/{orderId}",
            ..CREATE
        },
        Request {
            parameters: &[("orderId", "a")],
            ..CREATE
        },
        Request {
            parameters: &[("orderI", "da")],
            ..CREATE
        },
        Request {
            parameters: &[("orderId", "a"), ("", "")],
            ..CREATE
        },
        Request {
            if_match: Some(""),
            ..CREATE
        },
        Request {
            if_match: Some("*"),
            ..CREATE
        },
        Request {
            if_none_match: Some(""),
            ..CREATE
        },
        Request {
            if_none_match: Some("*"),
            ..CREATE
        },
        Request {
            if_match: Some(""),
            if_none_match: Some(""),
            ..CREATE
        },
    ];
    let all: HashSet<String> = requests
        .iter()
        .map(|request| fingerprint_with(Order::SCHEMA, *request, "{}"))
        .collect();
    assert_eq!(all.len(), requests.len());
}

#[test]
fn a_new_optional_field_keeps_existing_fingerprints() {
    model::token_enum! {
        enum Priority { Normal = "normal", High = "high", }
    }
    model::body! {
        /// As it is.
        struct Now {
            /// How much.
            qty: PositiveDecimal<9, 6>,
        }
        /// As it will be.
        struct Later {
            /// New.
            tags: List<Text<1, 9>, 0, 9>,
            /// New, with a default.
            priority: Priority = "normal",
            /// How much.
            qty: PositiveDecimal<9, 6>,
        }
    }
    for body in [
        r#"{"qty":"2.0"}"#,
        r#"{"qty":-1}"#,
        "{}",
        "[]",
        r#"{"other":null}"#,
    ] {
        assert_eq!(
            fingerprint_with(Now::SCHEMA, CREATE, body),
            fingerprint_with(Later::SCHEMA, CREATE, body),
            "{body}"
        );
    }
    let spelled_out = r#"{"qty":2,"priority":"normal","tags":[]}"#;
    assert_eq!(
        fingerprint_with(Now::SCHEMA, CREATE, r#"{"qty":2}"#),
        fingerprint_with(Later::SCHEMA, CREATE, spelled_out)
    );
}

#[test]
fn a_changed_limit_changes_no_fingerprint() {
    model::body! {
        /// As it is.
        struct Wide {
            /// Said by the customer.
            note: Text<0, 9_000>,
        }
        /// As it will be.
        struct Narrow {
            /// Said by the customer.
            note: Option<Text<5, 6>>,
        }
    }
    for body in [
        r#"{"note":"a"}"#,
        r#"{"note":null}"#,
        r#"{"note":5}"#,
        r#"{"note":""}"#,
    ] {
        assert_eq!(
            fingerprint_with(Wide::SCHEMA, CREATE, body),
            fingerprint_with(Narrow::SCHEMA, CREATE, body),
            "{body}"
        );
    }
}
