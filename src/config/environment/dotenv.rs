//! Reads the file `.env`. It refuses whatever would silently set another value than the one meant.
//!
//! No error quotes a line, because it may hold a secret.

use std::collections::BTreeMap;
use std::path::Path;

use super::{PROXY, is_relevant};

/// A private-use character that replaces `$` during parsing.
const DOLLAR: char = '\u{f8ff}';

const QUOTING: &str = r"put a value with spaces, quotes, '#' or '\' between single quotes, as in NAME='a b\c', or between double quotes if it contains a single one";

/// Rejects an empty file, which may be in the middle of being rewritten.
pub(super) fn read(file: &Path) -> Result<String, String> {
    let problem = match connector::text::read_file(file) {
        Ok(text) if !text.is_empty() => return Ok(text),
        Ok(_) => "is empty; remove it, or add a comment".to_owned(),
        Err(cause) => format!("cannot be read ({cause})"),
    };
    Err(problem)
}

/// Parses the file without variable expansion.
pub(super) fn parse(text: &str) -> Result<BTreeMap<String, String>, String> {
    let mut variables = BTreeMap::new();
    let mut lines = (1..).zip(text.lines());

    while let Some((number, line)) = lines.next() {
        let error = |problem: String| format!("line {number}: {problem}");
        if line.trim_end().contains('\r') {
            let problem =
                "a carriage return (CR) doesn't end a line; save the file with LF or CRLF";
            return Err(error(problem.to_owned()));
        }

        // A quoted value may continue on the next lines.
        let mut entry = line.trim_start().to_owned();
        while has_open_quote(&entry)
            && let Some((_, next)) = lines.next()
        {
            entry = format!("{entry}\n{next}");
        }
        variables.extend(parse_entry(entry.trim_end()).map_err(error)?);
    }
    Ok(variables)
}

/// The variable of one entry. A comment and a blank line have none.
fn parse_entry(entry: &str) -> Result<Option<(String, String)>, String> {
    if entry.is_empty() || entry.starts_with('#') {
        return Ok(None);
    }

    let not_an_assignment = || format!("expected NAME=value; {QUOTING}");
    let (name, value) = entry.split_once('=').ok_or_else(not_an_assignment)?;
    let name = name.strip_prefix("export ").unwrap_or(name).trim();

    let upper = name.to_ascii_uppercase();
    let is_proxy = PROXY.contains(&upper.as_str());
    let is_miscased = if is_proxy {
        name != upper && name != upper.to_lowercase()
    } else {
        is_relevant(&upper) && !is_relevant(name)
    };
    if is_miscased {
        return Err(format!(
            "write the name in upper case, as {}",
            upper.escape_debug()
        ));
    }

    let hidden = hide_dollars(entry);
    match dotenvy::from_read_iter(hidden.as_bytes()).next() {
        Some(Ok((name, parsed))) if !is_relevant(&name) || is_one_word(value) => {
            Ok(Some((name, parsed.replace(DOLLAR, "$"))))
        }
        _ if is_relevant(name) => Err(format!(
            "the value of {} is ambiguous; {QUOTING}",
            name.escape_debug()
        )),
        _ => Err(not_an_assignment()),
    }
}

fn has_open_quote(entry: &str) -> bool {
    let value = entry
        .split_once('=')
        .map_or("", |(_, value)| value.trim_start());
    !entry.starts_with('#') && value.starts_with(['\'', '"']) && after_quotes(value).is_none()
}

/// Whether a value is quoted either as a whole or not at all. A shell's rules, which `dotenvy`
/// follows, would read the password `ab'cd'ef` as `abcdef`, and `#abc` as a comment.
fn is_one_word(value: &str) -> bool {
    if value.starts_with('#') {
        return false;
    }

    let value = value.trim_start();
    if value.starts_with(['\'', '"']) {
        let rest = after_quotes(value).unwrap_or_default();
        return rest.is_empty() || rest.starts_with(char::is_whitespace);
    }

    let word = value.split_whitespace().next().unwrap_or_default();
    !word
        .replace("\\'", "")
        .replace("\\\"", "")
        .contains(['\'', '"'])
}

/// What follows the quote that closes a value's first character. `None` if there is no such quote.
fn after_quotes(value: &str) -> Option<&str> {
    let mut characters = value.chars();
    let quote = characters.next()?;

    while let Some(character) = characters.next() {
        if character == quote {
            return Some(characters.as_str());
        }
        if character == '\\' && quote == '"' {
            characters.next();
        }
    }
    None
}

/// `dotenvy` cannot turn variable expansion off, and it would silently change a password that
/// contains `$`.
fn hide_dollars(entry: &str) -> String {
    let mut is_escaped = false;
    let hide = |character| {
        let hidden = if character == '$' && !is_escaped {
            DOLLAR
        } else {
            character
        };
        is_escaped = character == '\\' && !is_escaped;
        hidden
    };
    entry.chars().map(hide).collect()
}

#[cfg(test)]
mod tests {
    use insta::assert_snapshot;

    use super::{parse, read};

    #[test]
    fn an_empty_file_is_rejected() {
        let file = tempfile::NamedTempFile::new().unwrap();
        assert_snapshot!(read(file.path()).unwrap_err(), @"is empty; remove it, or add a comment");
        std::fs::write(&file, "# all are the defaults\n").unwrap();
        assert!(parse(&read(file.path()).unwrap()).unwrap().is_empty());
    }

    #[test]
    fn variables_are_not_expanded() {
        for (written, meant) in [
            ("abc$def", "abc$def"),
            ("$PATH", "$PATH"),
            ("${PATH}", "${PATH}"),
            ("\"abc$def\"", "abc$def"),
            ("'abc$def'", "abc$def"),
            (r"abc\$def", "abc$def"),
            (r"'abc\$def'", r"abc\$def"),
            (r"abc\\$def", r"abc\$def"),
            ("a$ # it's ours", "a$"),
        ] {
            let read = parse(&format!("ORDERS_SECRET_A={written}\n"));
            assert_eq!(
                read,
                Ok([("ORDERS_SECRET_A".to_owned(), meant.to_owned())].into()),
                "{written}"
            );
        }
    }

    #[test]
    fn a_file_is_read_however_it_was_saved() {
        let clean = "# Settings\nDATABASE_URL=sqlite://ü.db\nORDERS_SECRET_A='a b\\c'\n";
        let utf16 = format!("\u{feff}{clean}");
        let variants = [
            format!("\u{feff}{clean}").into_bytes(),
            clean.replace('\n', "\r\n").into_bytes(),
            clean
                .replace('\n', " \u{a0}\n\t ")
                .replace('=', " = ")
                .into_bytes(),
            utf16.encode_utf16().flat_map(u16::to_le_bytes).collect(),
        ];

        let file = tempfile::NamedTempFile::new().unwrap();
        for bytes in variants {
            std::fs::write(&file, bytes).unwrap();
            let variables = parse(&read(file.path()).unwrap()).unwrap();
            let values: Vec<&String> = variables.values().collect();
            assert_eq!(values, ["sqlite://ü.db", r"a b\c"]);
        }
    }

    #[test]
    fn what_would_be_misread_is_refused_with_its_line() {
        for (line, cause) in [
            ("database_url=s3cret", "as DATABASE_URL"),
            ("Orders_Bind=s3cret", "as ORDERS_BIND"),
            ("# Settings\rDATABASE_URL=s3cret\r", "carriage return"),
            ("ORDERS_SECRET_A=s3'cr'et", "single quotes"),
            ("ORDERS_SECRET_A='s3'cr'et'", "single quotes"),
            ("ORDERS_SECRET_A=#s3cret", "single quotes"),
            ("ORDERS_SECRET_A=my s3cret", "single quotes"),
            (r"ORDERS_SECRET_A=s3\cret", "single quotes"),
            ("ORDERS_SECRET_A='s3cret", "ORDERS_SECRET_A"),
            ("s3cret half= \"x", "NAME=value"),
        ] {
            let error = parse(&format!("RUST_LOG=warn\n{line}\n")).unwrap_err();
            assert!(
                error.starts_with("line 2: ") && error.contains(cause),
                "{error}"
            );
            assert!(!error.contains("s3"), "{error}");
        }
    }

    #[test]
    fn the_variables_of_other_programs_keep_a_shells_rules() {
        let variables = parse("app_name=a'b'c\nKEY=\"one\ntwo\"\nhttps_proxy=proxy:1\n").unwrap();
        let values: Vec<&String> = variables.values().collect();
        assert_eq!(values, ["one\ntwo", "abc", "proxy:1"]);
    }
}
