//! Helpers for the inline [`insta`] snapshots that hold the wording of messages.

use std::fmt::Display;
use std::sync::LazyLock;

use regex::Regex;

static FILTERS: LazyLock<Vec<(Regex, &str)>> = LazyLock::new(|| {
    let temp_dir = std::env::temp_dir();
    let temp_dir = regex::escape(temp_dir.to_string_lossy().trim_end_matches('/'));

    [
        (format!(r"{temp_dir}/[\w.-]+").as_str(), "[directory]"),
        (r"\b(127\.0\.0\.1|localhost):\d+", "$1:[port]"),
        (r"(\b|_)[0-9a-f]{16,}\b", "$1[id]"),
        (r"\b\d{8}T\d{6}Z", "[time]"),
        (r"\d{4}-\d\d-\d\d[T ]\d\d:\d\d(:\d\d(\.\d+)?)?Z?", "[time]"),
        (r"\b(\d+m )?\d+s\b", "[duration]"),
    ]
    .into_iter()
    .map(|(pattern, mask)| (Regex::new(pattern).expect(pattern), mask))
    .collect()
});

/// Replaces what differs between runs with placeholders: temporary directories, local ports, IDs,
/// timestamps and durations.
pub fn masked(text: impl Display) -> String {
    let mut text = text.to_string();
    for (pattern, mask) in FILTERS.iter() {
        text = pattern.replace_all(&text, *mask).into_owned();
    }
    text
}

/// The [`masked`] messages of the plain-text log lines that contain `marker`, such as a level or a
/// field name. Panics if there is none.
#[track_caller]
pub fn logged(log: &str, marker: &str) -> String {
    let messages: Vec<&str> = log
        .lines()
        .filter(|line| line.contains(marker))
        .map(|line| line.split_once("] ").map_or(line, |(_, message)| message))
        .collect();
    assert!(!messages.is_empty(), "no '{marker}' in {log}");
    masked(messages.join("\n"))
}

/// Runs the body of a `#[db_test]`. Each database's test reaches the same inline snapshots, which
/// insta would otherwise mistake for a loop.
#[doc(hidden)]
pub fn allow_duplicates(test: &dyn Fn()) {
    insta::allow_duplicates!(test());
}
