//! Finds elements in the desk's pages, so that a test can snapshot their text without repeating it.
//!
//! Selectors are CSS, as in `#state p.notice`. The only combinator is the space, and only elements
//! with an end tag are found.

use std::sync::LazyLock;

use regex::Regex;

static TAG: LazyLock<Regex> = LazyLock::new(|| regex(r"</?\w[^>]*>"));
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

/// A page without the elements that have this tag. They must have no attributes.
pub fn without(html: &str, tag: &str) -> String {
    let elements = regex(&format!("(?s)<{tag}>.*?</{tag}>"));
    elements.replace_all(html, "").into_owned()
}

/// HTML as one line of text, with `|` between table cells and `[time]` for each time.
pub fn plain(html: &str) -> String {
    let text = TIME.replace_all(html, "[time]");
    let text = NEXT_CELL.replace_all(&text, " | ");
    let text = INLINE_TAG.replace_all(&text, "");
    let text = TAG.replace_all(&text, " ");

    let words: Vec<&str> = text.split_whitespace().collect();
    html_escape::decode_html_entities(&words.join(" ")).into_owned()
}

fn descendants<'a>(html: &'a str, selector: &str) -> Vec<&'a str> {
    let document = tl::parse(html, tl::ParserOptions::default()).expect("it is HTML");
    let parser = document.parser();

    let inner_html = |node: tl::NodeHandle| {
        let (start, end) = node.get(parser)?.as_tag()?.boundaries(parser);
        let (_, after_start_tag) = html[start..=end].split_once('>')?;
        Some(after_start_tag.rsplit_once("</")?.0)
    };
    let found = document.query_selector(selector).expect(selector);
    found.filter_map(inner_html).collect()
}
