//! Finds the receiver's own words in a response, in the forms that common frameworks give them.
//!
//! The words are for operators. No decision depends on them.

use connector::http::{Response, html_title};
use model::json::{self, Json};

/// The JSON fields that hold a reason, in any case. The first one that has words is used.
const REASONS: [&str; 12] = [
    "message",
    "detail",
    "errorMessage",
    "error_message",
    "error_description",
    "error",
    "msg",
    "description",
    "reason",
    "value",
    "title",
    "code",
];

/// The receiver's words on one line, neither redacted nor shortened. `None` if it has said nothing.
pub(crate) fn words(response: &Response) -> Option<String> {
    let body = response.body.trim();

    let words = if response.is_html() {
        html_title(body)?.to_owned()
    } else if let Ok(document) = json::parse(body.as_bytes()) {
        in_json(&document)?
    } else if body.starts_with('<') {
        without_tags(body)
    } else {
        body.to_owned()
    };

    let is_gap = |character: char| character.is_whitespace() || character.is_control();
    let parts = words.split(is_gap).filter(|part| !part.is_empty());
    joined(parts.map(str::to_owned), " ")
}

fn in_json(value: &Json) -> Option<String> {
    match value {
        Json::Text(text) if !text.trim().is_empty() => Some(text.clone()),
        Json::Array(items) => joined(items.iter().filter_map(in_json), "; "),
        Json::Object(_) => in_object(value),
        _ => None,
    }
}

/// A reason such as "Validation failed" is often followed by `errors`, which say what is wrong.
fn in_object(object: &Json) -> Option<String> {
    let errors = field(object, "errors")
        .and_then(|errors| in_json(errors).or_else(|| by_name(errors, |_| true)));
    let parts = reason(object).into_iter().chain(errors);

    // Django and Rails name only the fields at fault, each with a list of sentences.
    joined(parts, " ").or_else(|| by_name(object, is_list_of_texts))
}

fn reason(object: &Json) -> Option<String> {
    REASONS
        .iter()
        .find_map(|name| in_json(field(object, name)?))
}

/// The field with this name, in any case.
pub(crate) fn field<'a>(object: &'a Json, wanted: &str) -> Option<&'a Json> {
    let mut fields = object.as_object()?.iter();
    let (_, value) = fields.find(|(name, _)| name.eq_ignore_ascii_case(wanted))?;
    Some(value)
}

/// The words of each wanted field after its name, such as `sku: This field is required.`
fn by_name(object: &Json, is_wanted: fn(&Json) -> bool) -> Option<String> {
    let sentences = object
        .as_object()?
        .iter()
        .filter(|(_, value)| is_wanted(value))
        .filter_map(|(name, value)| Some(format!("{name}: {}", in_json(value)?)));
    joined(sentences, "; ")
}

fn is_list_of_texts(value: &Json) -> bool {
    let items = value.as_array();
    items.is_some_and(|items| items.iter().all(|item| item.as_text().is_some()))
}

/// The text of an XML document, such as a SOAP fault.
fn without_tags(document: &str) -> String {
    let texts: Vec<&str> = document
        .split('<')
        .map(|part| part.split_once('>').map_or(part, |(_, text)| text))
        .collect();
    texts.join(" ")
}

fn joined(parts: impl Iterator<Item = String>, separator: &str) -> Option<String> {
    let parts: Vec<String> = parts.collect();
    (!parts.is_empty()).then(|| parts.join(separator))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn words_in(body: &str) -> Option<String> {
        words(&Response {
            body: body.to_owned(),
            ..Response::default()
        })
    }

    #[test]
    fn the_words_are_found_in_each_common_form() {
        for body in [
            r#"{"message": "No MUG."}"#,
            r#"{"Message": "No MUG."}"#,
            r#"{"message": ["No MUG."], "error": "Bad Request", "statusCode": 400}"#,
            r#"{"message": "", "error": "No MUG."}"#,
            r#"{"title": "Unprocessable", "detail": "No MUG."}"#,
            r#"{"detail": [{"loc": ["body", "sku"], "msg": "No MUG."}]}"#,
            r#"{"error": "invalid_request", "error_description": "No MUG."}"#,
            r#"{"errorMessage": "No MUG.", "errorType": "ValueError"}"#,
            r#"{"error": {"code": "E1", "message": "No MUG."}}"#,
            r#"{"error": {"code": -10, "message": {"lang": "en", "value": "No MUG."}}}"#,
            r#"{"errors": ["No MUG."]}"#,
            r#"{"errors": [{"status": "422", "detail": "No MUG."}]}"#,
            r#"[{"errorCode": "E1", "message": "No MUG."}]"#,
            r#""No MUG.""#,
            "No\r\n\tMUG.\n",
            r#"<?xml version="1.0"?><Fault><faultstring>No MUG.</faultstring></Fault>"#,
            "<!DOCTYPE html><style>p {}</style><TITLE lang=en>No MUG.</TITLE><p>Sorry",
        ] {
            assert_eq!(words_in(body).as_deref(), Some("No MUG."), "{body}");
        }
    }

    #[test]
    fn the_fields_at_fault_are_named() {
        for (body, expected) in [
            (
                r#"{"message": "Invalid.", "errors": {"sku": ["Unknown.", "Too long."]}}"#,
                "Invalid. sku: Unknown.; Too long.",
            ),
            (r#"{"errors": {"sku": "Unknown."}}"#, "sku: Unknown."),
            (r#"{"sku": ["Unknown."], "id": "7"}"#, "sku: Unknown."),
        ] {
            assert_eq!(words_in(body).as_deref(), Some(expected), "{body}");
        }
    }

    #[test]
    fn a_response_may_say_nothing() {
        let echo = r#"{"order": {"customerId": "anna"}, "reference": "web/1"}"#;

        for body in ["", " \n", "{}", "[]", "null", "<html></html>", echo] {
            assert_eq!(words_in(body), None, "{body}");
        }
    }
}
