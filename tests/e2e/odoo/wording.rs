//! Prepares messages for snapshots that hold in every year and for every version of Odoo.

use order_service::issues::Params;
use regex::Regex;

/// Like [`support::snapshot::masked`], and also replaces dates and the numbers of journal entries.
pub fn masked(text: &str) -> String {
    let mut text = support::snapshot::masked(text);
    for (pattern, mask) in [
        (r"\b([A-Z][A-Z\d]*)/\d{4}(/\d+)+", "$1/[number]"),
        (r"\d{4}-\d\d-\d\d", "[date]"),
    ] {
        let pattern = Regex::new(pattern).expect(pattern);
        text = pattern.replace_all(&text, mask).into_owned();
    }
    text
}

/// The texts in an issue's `params`, one on each line. The issue's code determines the rest of its
/// wording.
pub fn stored_text(params: &str) -> String {
    let params: Params = serde_json::from_str(params).expect("an issue's parameters");
    let texts = [params.value, params.detail, params.advice, params.hint];
    let texts: Vec<_> = texts.into_iter().flatten().collect();
    masked(&texts.join("\n"))
}

/// The lines of a command's output that mention a value, such as a SKU or an option.
pub fn lines_with(value: &str, printed: &str) -> String {
    let lines = printed.lines().filter(|line| line.contains(value));
    lines.collect::<Vec<_>>().join("\n")
}
