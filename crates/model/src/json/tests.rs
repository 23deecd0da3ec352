//! The JSON parser accepts exactly one unambiguous value, and loses no precision.

use std::time::{Duration, Instant};

use insta::assert_snapshot;
use proptest::prelude::*;

use crate::json::{Json, MAX_LEVELS, Malformed, Number, parse};

/// Far above what a linear parser needs in a debug build on a busy machine, far below what a
/// quadratic one takes.
const LINEAR: Duration = Duration::from_mins(10);

fn malformed(bytes: &[u8]) -> Malformed {
    match parse(bytes) {
        Err(malformed) => malformed,
        Ok(value) => panic!("{:?} was taken as {value}", String::from_utf8_lossy(bytes)),
    }
}

fn value(text: &str) -> Json {
    parse(text.as_bytes()).unwrap_or_else(|malformed| panic!("{text} was rejected: {malformed}"))
}

/// Any JSON value of a few levels, numbers within what a binary float holds exactly.
pub fn any_json() -> impl Strategy<Value = Json> {
    let text = prop_oneof![
        "[a-c]{0,2}",
        "\\PC{0,6}",
        "[\"\\\\\u{1}-\u{1f}\u{7f}\u{2028}\u{e000}\u{10000}]{0,4}"
    ];
    let leaf = prop_oneof![
        Just(Json::Null),
        any::<bool>().prop_map(Json::Bool),
        any::<u32>().prop_map(|number| Json::Number(Number::from(number))),
        text.clone().prop_map(Json::Text),
    ];
    leaf.prop_recursive(4, 40, 5, move |inner| {
        let fields = prop::collection::btree_map(text.clone(), inner.clone(), 0..5);
        let shuffled = fields
            .prop_map(|fields| {
                fields
                    .into_iter()
                    .map(|(name, value)| (name.into(), value))
                    .collect::<Vec<_>>()
            })
            .prop_shuffle();
        prop_oneof![
            prop::collection::vec(inner, 0..5).prop_map(Json::Array),
            shuffled.prop_map(Json::Object)
        ]
    })
}

/// Bytes that are not one JSON value, and the line and column of the fault.
const MALFORMED: &[(&[u8], (usize, usize))] = &[
    (b"", (1, 1)),
    (b" \r\n\t", (2, 2)),
    (b"\xef\xbb\xbf{}", (1, 1)),
    (b"{\"a\":\"\xff\"}", (1, 7)),
    (b"{\"a\":\"\xc0\x80\"}", (1, 7)),
    (b"{\"a\":\"\xed\xa0\x80\"}", (1, 7)),
    (b"{\"a\":\"\xf4\x90\x80\x80\"}", (1, 7)),
    (b"\xff\xfe{\x00}\x00", (1, 1)),
    (b"{} {}", (1, 4)),
    (b"{}\0", (1, 3)),
    (b"nullx", (1, 5)),
    (b"{", (1, 2)),
    (b"{\"a\"", (1, 5)),
    (b"{\"a\":", (1, 6)),
    (b"{\"a\":1", (1, 7)),
    (b"{\"a\":1,", (1, 8)),
    (b"[1,", (1, 4)),
    (b"\"abc", (1, 1)),
    (b"\"abc\\", (1, 1)),
    (b"\"abc\\\"", (1, 1)),
    (b"{\"a\":1,}", (1, 8)),
    (b"{a:1}", (1, 2)),
    (b"{'a':1}", (1, 2)),
    (b"{1:1}", (1, 2)),
    (b"{\"a\" 1}", (1, 6)),
    (b"{\"a\":1 \"b\":2}", (1, 8)),
    (b"[1 2]", (1, 4)),
    (b"[1,]", (1, 4)),
    (b"[,1]", (1, 2)),
    (b"]", (1, 1)),
    (b"[1}", (1, 3)),
    (b"{\"a\":/* no */1}", (1, 6)),
    (b"nul", (1, 1)),
    (b"True", (1, 1)),
    (b"undefined", (1, 1)),
    (b"\xc2\xa0{}", (1, 1)),
    (b"NaN", (1, 1)),
    (b"[Infinity]", (1, 2)),
    (b"-Infinity", (1, 1)),
    (b"-", (1, 1)),
    (b"+1", (1, 1)),
    (b"01", (1, 1)),
    (b"-01", (1, 1)),
    (b"1.", (1, 1)),
    (b".5", (1, 1)),
    (b"1e", (1, 1)),
    (b"1e+", (1, 1)),
    (b"1e5.3", (1, 1)),
    (b"1.2.3", (1, 1)),
    (b"1-2", (1, 1)),
    (b"0x10", (1, 2)),
    (b"\"a\nb\"", (1, 3)),
    (b"\"a\tb\"", (1, 3)),
    (b"\"a\0b\"", (1, 3)),
    (b"\"\\x41\"", (1, 1)),
    (b"\"\\u12\"", (1, 1)),
    (b"\"\\u12G4\"", (1, 1)),
    (b"\"\\\n\"", (1, 1)),
    (b"\"\\ud800\"", (1, 1)),
    (b"\"\\udc00\"", (1, 1)),
    (b"\"\\ud800\\u0041\"", (1, 1)),
    (b"\"\\ude00\\ud83d\"", (1, 1)),
    (b"{\"\\ud800\":1}", (1, 2)),
    (b"\"a\\u0000b\"", (1, 1)),
    (b"{\"a\\u0000\":1}", (1, 2)),
    (b"{\n  \"name\": \"\xc4\xbd\", \"x\": ?\n}", (2, 21)),
];

#[test]
fn invalid_json_is_rejected_with_a_position_and_a_hint() {
    let mut hints = Vec::new();
    for (bytes, place) in MALFORMED {
        let shown = bytes.escape_ascii().to_string().replace("\\\"", "\"");
        let malformed = malformed(bytes);
        assert_eq!(
            (malformed.line, malformed.column),
            *place,
            "{shown}: {malformed}"
        );
        hints.push(format!("`{shown}` => {}", malformed.problem));
    }

    assert_snapshot!(hints.join("\n"), @r#"
    `` => the body is empty; send a JSON value
    ` \r\n\t` => the body is empty; send a JSON value
    `\xef\xbb\xbf{}` => the body begins with a byte order mark; send it without one
    `{"a":"\xff"}` => this byte is not valid UTF-8; send the body in UTF-8
    `{"a":"\xc0\x80"}` => this byte is not valid UTF-8; send the body in UTF-8
    `{"a":"\xed\xa0\x80"}` => this byte is not valid UTF-8; send the body in UTF-8
    `{"a":"\xf4\x90\x80\x80"}` => this byte is not valid UTF-8; send the body in UTF-8
    `\xff\xfe{\x00}\x00` => this byte is not valid UTF-8; send the body in UTF-8
    `{} {}` => unexpected content after the JSON value
    `{}\x00` => unexpected content after the JSON value
    `nullx` => unexpected content after the JSON value
    `{` => the body ends too early; expected a field name in double quotes
    `{"a"` => the body ends too early; expected a colon after the field name
    `{"a":` => the body ends too early; expected a value: an object, an array, a string, a number, true, false or null
    `{"a":1` => the body ends too early; expected a comma or the closing brace of the object
    `{"a":1,` => the body ends too early; expected a field name in double quotes
    `[1,` => the body ends too early; expected a value: an object, an array, a string, a number, true, false or null
    `"abc` => this string has no closing quote; the body may be truncated
    `"abc\\` => this string has no closing quote; the body may be truncated
    `"abc\\"` => this string has no closing quote; the body may be truncated
    `{"a":1,}` => this is not JSON; expected a field name in double quotes
    `{a:1}` => this is not JSON; expected a field name in double quotes
    `{\'a\':1}` => this is not JSON; expected a field name in double quotes
    `{1:1}` => this is not JSON; expected a field name in double quotes
    `{"a" 1}` => this is not JSON; expected a colon after the field name
    `{"a":1 "b":2}` => this is not JSON; expected a comma or the closing brace of the object
    `[1 2]` => this is not JSON; expected a comma or the closing bracket of the array
    `[1,]` => this is not JSON; expected a value: an object, an array, a string, a number, true, false or null
    `[,1]` => this is not JSON; expected a value: an object, an array, a string, a number, true, false or null
    `]` => this is not JSON; expected a value: an object, an array, a string, a number, true, false or null
    `[1}` => this is not JSON; expected a comma or the closing bracket of the array
    `{"a":/* no */1}` => this is not JSON; expected a value: an object, an array, a string, a number, true, false or null
    `nul` => this is not JSON; expected a value: an object, an array, a string, a number, true, false or null
    `True` => this is not JSON; expected a value: an object, an array, a string, a number, true, false or null
    `undefined` => this is not JSON; expected a value: an object, an array, a string, a number, true, false or null
    `\xc2\xa0{}` => this is not JSON; expected a value: an object, an array, a string, a number, true, false or null
    `NaN` => NaN and Infinity are not JSON; send a number, or omit the field
    `[Infinity]` => NaN and Infinity are not JSON; send a number, or omit the field
    `-Infinity` => this is not a JSON number; write it like 2, -2.5 or 2e3 (no leading zeros, no plus sign in front, digits on both sides of the point)
    `-` => this is not a JSON number; write it like 2, -2.5 or 2e3 (no leading zeros, no plus sign in front, digits on both sides of the point)
    `+1` => this is not JSON; expected a value: an object, an array, a string, a number, true, false or null
    `01` => this is not a JSON number; write it like 2, -2.5 or 2e3 (no leading zeros, no plus sign in front, digits on both sides of the point)
    `-01` => this is not a JSON number; write it like 2, -2.5 or 2e3 (no leading zeros, no plus sign in front, digits on both sides of the point)
    `1.` => this is not a JSON number; write it like 2, -2.5 or 2e3 (no leading zeros, no plus sign in front, digits on both sides of the point)
    `.5` => this is not JSON; expected a value: an object, an array, a string, a number, true, false or null
    `1e` => this is not a JSON number; write it like 2, -2.5 or 2e3 (no leading zeros, no plus sign in front, digits on both sides of the point)
    `1e+` => this is not a JSON number; write it like 2, -2.5 or 2e3 (no leading zeros, no plus sign in front, digits on both sides of the point)
    `1e5.3` => this is not a JSON number; write it like 2, -2.5 or 2e3 (no leading zeros, no plus sign in front, digits on both sides of the point)
    `1.2.3` => this is not a JSON number; write it like 2, -2.5 or 2e3 (no leading zeros, no plus sign in front, digits on both sides of the point)
    `1-2` => this is not a JSON number; write it like 2, -2.5 or 2e3 (no leading zeros, no plus sign in front, digits on both sides of the point)
    `0x10` => unexpected content after the JSON value
    `"a\nb"` => unescaped control character in a string; escape it, as in \n
    `"a\tb"` => unescaped control character in a string; escape it, as in \n
    `"a\x00b"` => unescaped control character in a string; escape it, as in \n
    `"\\x41"` => this string has an invalid escape or half of a surrogate pair; send characters as themselves in UTF-8, or escape both halves, as in \ud83d\ude00
    `"\\u12"` => this string has an invalid escape or half of a surrogate pair; send characters as themselves in UTF-8, or escape both halves, as in \ud83d\ude00
    `"\\u12G4"` => this string has an invalid escape or half of a surrogate pair; send characters as themselves in UTF-8, or escape both halves, as in \ud83d\ude00
    `"\\\n"` => this string has an invalid escape or half of a surrogate pair; send characters as themselves in UTF-8, or escape both halves, as in \ud83d\ude00
    `"\\ud800"` => this string has an invalid escape or half of a surrogate pair; send characters as themselves in UTF-8, or escape both halves, as in \ud83d\ude00
    `"\\udc00"` => this string has an invalid escape or half of a surrogate pair; send characters as themselves in UTF-8, or escape both halves, as in \ud83d\ude00
    `"\\ud800\\u0041"` => this string has an invalid escape or half of a surrogate pair; send characters as themselves in UTF-8, or escape both halves, as in \ud83d\ude00
    `"\\ude00\\ud83d"` => this string has an invalid escape or half of a surrogate pair; send characters as themselves in UTF-8, or escape both halves, as in \ud83d\ude00
    `{"\\ud800":1}` => this string has an invalid escape or half of a surrogate pair; send characters as themselves in UTF-8, or escape both halves, as in \ud83d\ude00
    `"a\\u0000b"` => this string contains U+0000; send it without that character
    `{"a\\u0000":1}` => this string contains U+0000; send it without that character
    `{\n  "name": "\xc4\xbd", "x": ?\n}` => this is not JSON; expected a value: an object, an array, a string, a number, true, false or null
    "#);
}

#[test]
fn a_duplicate_field_is_malformed_at_any_depth() {
    let problems = [
        r#"{"currency":"EUR","currency":"CZK","items":[]}"#,
        r#"{"items":[{"qty":1,"sku":"A","qty":2}]}"#,
        r#"{"extensions":{"a":{"b":[{"c":null,"c":null}]}}}"#,
        r#"{"a":1,"\u0061":1}"#,
        r#"{"":1,"":1}"#,
    ]
    .map(|text| malformed(text.as_bytes()).problem);
    assert_snapshot!(problems.join("\n"), @r#"
    duplicate field "currency"; send each field once
    duplicate field "qty"; send each field once
    duplicate field "c"; send each field once
    duplicate field "a"; send each field once
    duplicate field ""; send each field once
    "#);

    let message = malformed(br#"{"items":[{"qty":1,"sku":"A","qty":2}]}"#).to_string();
    assert_snapshot!(message, @r#"line 1, column 30: duplicate field "qty"; send each field once"#);
    assert_eq!(
        value(r#"[{"a":1},{"a":{"a":2}}]"#).canonical(),
        r#"[{"a":1},{"a":{"a":2}}]"#
    );
}

#[test]
fn error_messages_truncate_field_names() {
    let name = "x".repeat(100_000);
    let message = malformed(format!(r#"{{"{name}":1,"{name}":2}}"#).as_bytes()).to_string();
    assert!(message.len() < 250, "{} bytes", message.len());
}

#[test]
fn a_backslash_before_u0000_as_text_is_kept() {
    let note = value(r#"{"note":"a\\u0000b"}"#);
    assert_eq!(note.text("note"), Some(r"a\u0000b"));
    assert_eq!(note.canonical(), r#"{"note":"a\\u0000b"}"#);
}

#[test]
fn deep_nesting_is_rejected_without_a_deep_stack() {
    let nested = |open: &str, close: &str, levels: usize| {
        open.repeat(levels) + "1" + close.repeat(levels).as_str()
    };
    let limit = MAX_LEVELS;
    assert!(parse(nested("[", "]", limit).as_bytes()).is_ok());
    assert!(parse(nested("{\"a\":", "}", limit).as_bytes()).is_ok());

    let too_deep = malformed(nested("[", "]", limit + 1).as_bytes()).problem;
    assert_snapshot!(too_deep, @"objects and arrays are nested more than 64 levels deep; send a flatter body");

    for levels in [limit + 1, 10_000, 500_000] {
        for (open, close) in [("[", "]"), ("{\"a\":", "}"), ("[{\"a\":", "}]")] {
            let whole = malformed(nested(open, close, levels).as_bytes());
            assert_eq!(whole.problem, too_deep, "{levels} times {open}");

            let cut_off = malformed(open.repeat(levels).as_bytes());
            assert_eq!(cut_off.problem, too_deep, "cut off {open}");
        }
    }
}

#[test]
fn a_mebibyte_of_anything_takes_linear_time_in_matrix() {
    const SIZE: usize = 1 << 20;
    let fill = |unit: &str| unit.repeat(SIZE / unit.len());
    let fields: Vec<String> = (0..SIZE / 10)
        .map(|index| format!("\"{index:05}\":1"))
        .collect();
    let deep = "[".repeat(63) + fill("[1],").as_str() + "[]" + "]".repeat(63).as_str();
    let bodies = [
        fill("["),
        fill("{\"a\":"),
        format!("[{}1]", fill("1,")),
        format!("[{}[]]", fill("[],")),
        format!("{{{}}}", fields.join(",")),
        format!("\"{}\"", fill("a")),
        format!("\"{}\"", fill("\\u0161")),
        format!("\"{}\"", fill("\\\"")),
        fill("\n"),
        fill("9"),
        format!("0.{}1", fill("0")),
        format!("1e{}", fill("9")),
        deep,
    ];
    for body in bodies {
        let start = Instant::now();
        let answer = parse(body.as_bytes()).map(|value| value.canonical().len());
        let taken = start.elapsed();
        assert!(taken < LINEAR, "{body:.20}…: {taken:?}, {answer:?}");
    }
}

#[test]
fn every_notation_of_a_number_is_the_same_decimal() {
    let cases = [
        ("2", "2"),
        ("2.0", "2"),
        ("2e0", "2"),
        ("20e-1", "2"),
        ("0.2E+1", "2"),
        ("0.0002e4", "2"),
        ("0", "0"),
        ("-0", "0"),
        ("-0.000", "0"),
        ("0e999999999999999999999", "0"),
        ("-0e-999999999999999999999", "0"),
        ("-2.50", "-2.5"),
        ("1e3", "1000"),
        ("1.5e-7", "0.00000015"),
        ("123456e-3", "123.456"),
        ("120e1", "1200"),
        ("9007199254740993", "9007199254740993"),
        ("9007199254740992", "9007199254740992"),
        (
            "0.1000000000000000055511151231257827",
            "0.1000000000000000055511151231257827",
        ),
        ("1e21", "1000000000000000000000"),
    ];
    for (literal, canonical) in cases {
        assert_eq!(value(literal).canonical(), canonical, "{literal}");
    }
}

#[test]
fn a_huge_number_is_rejected_cheaply() {
    let too_long = malformed(b"1e1000").problem;
    assert_snapshot!(too_long, @"this number needs more than 1000 digits when written out; send a shorter number, or a string");

    for literal in [
        "1e999999999",
        "-1e-1000",
        "1e-999999999",
        "1e99999999999999999999",
        "1e-99999999999999999999",
    ] {
        assert_eq!(malformed(literal.as_bytes()).problem, too_long, "{literal}");
    }
    assert_eq!(value("1e999").canonical().len(), 1_000);
    assert_eq!(value("1e-999").canonical().len(), "0.".len() + 999);
    assert_eq!(value(&format!("1.{}", "0".repeat(5_000))).canonical(), "1");
    assert!(parse("9".repeat(1_001).as_bytes()).is_err());
}

#[test]
fn exponents_cannot_inflate_a_small_body() {
    let numbers = |count, blanks| format!("[{}0]{}", "1e990,".repeat(count), " ".repeat(blanks));
    let mut problems = Vec::new();
    for (count, blanks) in [(2, 0), (10, 10_000), (66, 500_000)] {
        assert!(parse(numbers(count, blanks).as_bytes()).is_ok(), "{count}");
        problems.push(malformed(numbers(count + 1, blanks).as_bytes()).problem);
    }

    problems.dedup();
    assert_snapshot!(problems.join("\n"), @"the exponents in this body expand to too many digits; write numbers without them");
}

/// With `serde_json`'s feature `arbitrary_precision` on, a number travels through serde as an
/// object with a field of a private name, and `RawValue` does likewise; code that goes through
/// serde then takes such an object for a number. Our numbers never pass through serde: whatever the
/// feature is, such an object stays an object and `300` a number. `cargo test --features
/// serde_json/arbitrary_precision` runs all vectors with the feature on.
#[test]
fn numbers_do_not_depend_on_a_feature_of_serde_json() {
    assert_eq!(value(r#"{"n":300}"#).canonical(), r#"{"n":300}"#);
    for name in [
        "$serde_json::private::Number",
        "$serde_json::private::RawValue",
    ] {
        let text = format!(r#"{{"n":{{"{name}":"300"}}}}"#);
        assert_eq!(value(&text).canonical(), text);
    }
}

#[test]
fn serialised_numbers_keep_every_digit() {
    let body = value(
        r#"{"b":9007199254740993,"a":[0.1000000000000000055511151231257827,-2.50],"n":null}"#,
    );
    let text = r#"{"b":9007199254740993,"a":[0.1000000000000000055511151231257827,-2.5],"n":null}"#;
    assert_eq!(
        serde_json::to_string(&body).expect("a tree of JSON has a JSON form"),
        text
    );
    assert_eq!(body.to_string(), text, "fields keep their input order");
}

#[test]
fn fields_are_sorted_by_utf16_code_units() {
    // By code points U+E000 would stand before U+10000; by UTF-16 units, as RFC 8785 asks, after
    // it.
    let body = value("{\"\u{e000}\":1,\"\u{10000}\":2,\"a\":3,\"\":4,\"A\":5,\"aa\":6}");
    assert_eq!(
        body.canonical(),
        "{\"\":4,\"A\":5,\"a\":3,\"aa\":6,\"\u{10000}\":2,\"\u{e000}\":1}"
    );
}

#[test]
fn an_escape_equals_its_character() {
    let escaped = value(r#""\u013e \ud83d\ude4f \/ \u0022 \b\f\n\r\t\u001F""#);
    assert_eq!(
        escaped,
        value("\"ľ 🙏 / \\\" \\u0008\\u000c\\u000A\\u000d\\u0009\\u001f\"")
    );
    assert_eq!(
        escaped.canonical(),
        "\"ľ 🙏 / \\\" \\b\\f\\n\\r\\t\\u001f\""
    );
}

/// Whether the fault is one that `serde_json` tolerates: a duplicate field, U+0000 or a huge number.
fn is_stricter_on_purpose(fault: &Malformed) -> bool {
    // A hint may quote a field name.
    let unquoted = |problem: &str| {
        let quoted = problem.find('"').zip(problem.rfind('"'));
        quoted.map_or(problem.to_owned(), |(start, end)| {
            [&problem[..start], &problem[end..]].concat()
        })
    };

    [r#"{"a":1,"a":1}"#, r#""\u0000""#, "1e1000"]
        .iter()
        .any(|example| unquoted(&malformed(example.as_bytes()).problem) == unquoted(&fault.problem))
}

proptest! {
    #[test]
    fn no_bytes_make_the_parser_panic(bytes in prop::collection::vec(any::<u8>(), 0..200)) {
        let _ = parse(&bytes);
    }

    /// Texts of JSON's own characters reach further into the parser than random bytes do.
    #[test]
    fn random_tokens_neither_panic_nor_parse_more_leniently_than_serde_json(
        tokens in prop::collection::vec(
            prop::sample::select(vec![
                "{", "}", "[", "]", ",", ":", "\"", "\\", "\"a\"", "\"\\u00e9\"", "\\ud83d", "1", "-", "0", ".5", "e3",
                "null", "true", "false", " ", "\n", "\t", "ľ", "🙏", "\"b\":", "\u{feff}", "\u{0}", "nul", "E+",
            ]),
            0..24,
        )
    ) {
        let text = tokens.concat();
        match (parse(text.as_bytes()), serde_json::from_str::<serde_json::Value>(&text)) {
            (Ok(ours), Ok(theirs)) => {
                let again: serde_json::Value = serde_json::from_str(&ours.to_string()).expect("our text is JSON");
                let oracle = |value| serde_json_canonicalizer::to_string(value).expect("the oracle takes any JSON");
                prop_assert_eq!(oracle(&again), oracle(&theirs));
            }
            // Numbers beyond a binary float are no numbers to serde_json.
            (Ok(_), Err(error)) => prop_assert!(error.to_string().contains("out of range"), "{text} was taken: {error}"),
            (Err(malformed), Ok(_)) => prop_assert!(
                is_stricter_on_purpose(&malformed),
                "{text} was rejected: {malformed}"
            ),
            (Err(_), Err(_)) => {}
        }
    }

    #[test]
    fn serialised_json_round_trips(body in any_json()) {
        prop_assert_eq!(&value(&body.to_string()), &body);
        prop_assert_eq!(&value(&serde_json::to_string(&body).expect("a tree of JSON has a JSON form")), &body);
        let canonical = body.canonical();
        prop_assert_eq!(value(&canonical).canonical(), canonical);
    }

    #[test]
    fn canonical_structure_strings_and_field_order_follow_rfc_8785(body in any_json()) {
        let general: serde_json::Value = serde_json::from_str(&body.to_string()).expect("our text is JSON");
        let oracle = serde_json_canonicalizer::to_string(&general).expect("the oracle takes any JSON");
        prop_assert_eq!(body.canonical(), oracle);
    }

    #[test]
    fn a_truncated_body_is_never_accepted(body in any_json(), cut in any::<prop::sample::Index>()) {
        let text = Json::Array(vec![body]).to_string();
        prop_assert!(parse(&text.as_bytes()[..cut.index(text.len())]).is_err());
    }

    #[test]
    fn a_shifted_point_is_undone_by_its_exponent(
        whole in "0|[1-9][0-9]{0,20}", fraction in "[0-9]{1,20}", shift in 0usize..30, negative in any::<bool>()
    ) {
        let sign = if negative { "-" } else { "" };
        let plain = value(&format!("{sign}{whole}.{fraction}")).canonical();
        let digits = format!("{whole}{fraction}");
        let significant = digits.trim_start_matches('0');
        let shifted = if significant.is_empty() {
            format!("{sign}0e-{shift}")
        } else {
            format!("{sign}{significant}{}e-{}", "0".repeat(shift), fraction.len() + shift)
        };
        prop_assert_eq!(value(&shifted).canonical(), plain.clone());
        prop_assert!(!plain.contains(['e', 'E', '+']));
        prop_assert!(plain == "0" || !plain.ends_with('0') || !plain.contains('.'));
    }
}
