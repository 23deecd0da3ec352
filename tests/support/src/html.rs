//! Finds elements in the desk's pages, so that a test can snapshot their text without repeating it.
//!
//! Selectors are a subset of CSS: tag names, classes, IDs and the descendant combinator, as in
//! `#state p.notice`. They only find elements that have an end tag.

use std::sync::LazyLock;

use regex::Regex;

static TAG: LazyLock<Regex> = LazyLock::new(|| regex(r"<(/?)(\w+)([^>]*)>"));
static SELECTOR_PART: LazyLock<Regex> = LazyLock::new(|| regex(r"([.#]?)([\w-]+)"));
static TIME: LazyLock<Regex> = LazyLock::new(|| regex("<time[^>]*>[^<]*</time>"));
static NEXT_CELL: LazyLock<Regex> = LazyLock::new(|| regex(r"</(t[hd]|dt)>\s*<[td]d\b[^>]*>"));
static INLINE_TAG: LazyLock<Regex> = LazyLock::new(|| regex(r"</?(a|code|strong)\b[^>]*>"));

fn regex(pattern: &str) -> Regex {
    Regex::new(pattern).expect(pattern)
}

/// The inner HTML of each element that matches `selector`.
pub fn select<'a>(html: &'a str, selector: &str) -> Vec<&'a str> {
    let mut found = vec![html];
    for step in selector.split(' ') {
        found = found
            .into_iter()
            .flat_map(|parent| descendants(parent, step))
            .collect();
    }
    found
}

/// The text of each element that matches `selector`, one per line. Panics if there is none.
#[track_caller]
pub fn text(html: &str, selector: &str) -> String {
    let lines: Vec<String> = select(html, selector).into_iter().map(plain).collect();
    assert!(!lines.is_empty(), "no '{selector}' in {html}");
    lines.join("\n")
}

/// HTML as one line of text, with `|` between table cells and `[time]` for each time.
pub fn plain(html: &str) -> String {
    let text = TIME.replace_all(html, "[time]");
    let text = NEXT_CELL.replace_all(&text, " | ");
    let text = INLINE_TAG.replace_all(&text, "");
    let text = TAG.replace_all(&text, " ");

    let words: Vec<&str> = text.split_whitespace().collect();
    words
        .join(" ")
        .replace("&#34;", "\"")
        .replace("&#39;", "'")
        .replace("&#60;", "<")
        .replace("&#62;", ">")
        .replace("&#38;", "&")
}

fn descendants<'a>(html: &'a str, selector: &str) -> Vec<&'a str> {
    TAG.captures_iter(html)
        .filter(|tag| tag[1].is_empty() && is_match(selector, &tag[2], &tag[3]))
        .map(|tag| content(&html[tag.get_match().end()..], &tag[2]))
        .collect()
}

fn is_match(selector: &str, name: &str, attributes: &str) -> bool {
    let has = |attribute: &str, wanted: &str| {
        let value = attributes
            .split_once(&format!(" {attribute}=\""))
            .and_then(|(_, rest)| rest.split('"').next());
        value.is_some_and(|value| value.split(' ').any(|word| word == wanted))
    };

    SELECTOR_PART
        .captures_iter(selector)
        .all(|part| match &part[1] {
            "." => has("class", &part[2]),
            "#" => has("id", &part[2]),
            _ => name == &part[2],
        })
}

/// The part of `rest` before the end tag of the element `name`, which has just started.
fn content<'a>(rest: &'a str, name: &str) -> &'a str {
    let mut depth = 1;
    for tag in TAG.captures_iter(rest).filter(|tag| &tag[2] == name) {
        depth += if tag[1].is_empty() { 1 } else { -1 };
        if depth == 0 {
            return &rest[..tag.get_match().start()];
        }
    }
    panic!("<{name}> has no end tag: {rest}")
}
