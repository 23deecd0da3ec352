//! CSV output (RFC 4180), protected against formula injection.
//!
//! A spreadsheet evaluates a cell that begins with `=`, `+`, `-` or `@`. Depending on its locale it
//! may also split cells at `;` or a tab. So these characters are prefixed with an apostrophe at the
//! start of a cell, and after anything that could be a separator.

/// An empty table. Excel needs the byte order mark to recognise UTF-8.
pub fn begin() -> String {
    "\u{feff}".to_owned()
}

/// Appends a row.
pub fn row(table: &mut String, cells: &[&str]) {
    for (index, cell) in cells.iter().enumerate() {
        if index > 0 {
            table.push(',');
        }
        table.push('"');
        let mut may_begin = true;
        for character in cell.chars() {
            // East Asian locales also treat the full-width forms as the start of a formula.
            if may_begin && matches!(character, '=' | '+' | '-' | '@' | '＝' | '＋' | '－' | '＠') {
                table.push('\'');
            }
            may_begin = matches!(character, ',' | ';' | '|' | '"' | '\'') || (may_begin && character.is_whitespace());
            may_begin |= character.is_control();
            table.push(character);
            if character == '"' {
                table.push('"');
            }
        }
        table.push('"');
    }
    table.push_str("\r\n");
}

#[cfg(test)]
mod tests {
    use super::row;

    fn cell(text: &str) -> String {
        let mut table = String::new();
        row(&mut table, &[text]);
        table.trim_end().trim_matches('"').to_owned()
    }

    #[test]
    fn cells_are_quoted_and_never_formulas() {
        let mut table = String::new();
        row(&mut table, &["a", "say \"no\"", "=1+1", "+1", "-1", "@a", "a,\nb", ""]);
        assert_eq!(table, "\"a\",\"say \"\"no\"\"\",\"'=1+1\",\"'+1\",\"'-1\",\"'@a\",\"a,\nb\",\"\"\r\n");
    }

    #[test]
    fn formulas_are_escaped_after_every_separator() {
        for separator in [";", "\t", ",", "|", "\n", "\r\n", "; ", "\"", "\"; \"", "\0"] {
            let written = cell(&format!("Eva{separator}=HYPERLINK(1)"));
            assert!(written.ends_with("'=HYPERLINK(1)"), "{separator:?}: {written}");
        }
        for text in ["Anna-Maria", "Smith - Jones", "a@b.example", "1+1=2"] {
            assert_eq!(cell(text), text);
        }
    }
}
