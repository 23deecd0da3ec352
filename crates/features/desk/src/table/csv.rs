//! CSV output (RFC 4180), protected against formula injection.
//!
//! A spreadsheet evaluates a cell that begins with `=`, `+`, `-` or `@`. Depending on its locale it
//! may also split cells at `;` or a tab. So these characters are prefixed with an apostrophe at the
//! start of a cell, and after anything that could be a separator.

use std::io;

use order_service::db;

use super::{Batch, Cell, Encoder};

pub const TYPE: &str = "text/csv; charset=utf-8";

/// Holds the text that hasn't been sent yet.
pub struct Writer(String);

impl Writer {
    pub fn new(columns: &[String]) -> Writer {
        let heading: Vec<Cell> = columns.iter().cloned().map(Cell::Text).collect();

        // Excel needs the byte order mark to recognise UTF-8.
        let mut table = "\u{feff}".to_owned();
        row(&mut table, &heading);
        Writer(table)
    }
}

impl Encoder for Writer {
    fn append(&mut self, batch: &Batch, _is_last: bool) -> io::Result<Vec<u8>> {
        for cells in &batch.rows {
            row(&mut self.0, cells);
        }
        Ok(std::mem::take(&mut self.0).into_bytes())
    }
}

fn row(table: &mut String, cells: &[Cell]) {
    for (index, cell) in cells.iter().enumerate() {
        if index > 0 {
            table.push(',');
        }
        match cell {
            Cell::Text(text) => quoted(table, text),
            Cell::Date(day) => quoted(table, &day.to_string()),
            Cell::Time(time, _) => quoted(table, &time.map_or_default(db::rfc3339)),
            // A minus sign isn't escaped, so that numbers add up.
            Cell::Number(number) => table.extend(number.map(|number| number.to_string())),
        }
    }
    table.push_str("\r\n");
}

fn quoted(table: &mut String, text: &str) {
    table.push('"');
    let mut may_begin = true;
    for character in text.chars() {
        // East Asian locales also treat the full-width forms as the start of a formula.
        if may_begin && matches!(character, '=' | '+' | '-' | '@' | '＝' | '＋' | '－' | '＠') {
            table.push('\'');
        }
        may_begin = matches!(character, ',' | ';' | '|' | '"' | '\'')
            || (may_begin && character.is_whitespace());
        may_begin |= character.is_control();
        table.push(character);
        if character == '"' {
            table.push('"');
        }
    }
    table.push('"');
}

#[cfg(test)]
mod tests {
    use super::row;

    fn cell(text: &str) -> String {
        let mut table = String::new();
        row(&mut table, &[text.into()]);
        table.trim_end().trim_matches('"').to_owned()
    }

    #[test]
    fn cells_are_quoted_and_never_formulas() {
        let mut table = String::new();
        row(
            &mut table,
            &["a", "say \"no\"", "=1+1", "+1", "-1", "@a", "a,\nb", ""].map(Into::into),
        );
        assert_eq!(
            table,
            "\"a\",\"say \"\"no\"\"\",\"'=1+1\",\"'+1\",\"'-1\",\"'@a\",\"a,\nb\",\"\"\r\n"
        );
    }

    #[test]
    fn formulas_are_escaped_after_every_separator() {
        for separator in [
            ";", "\t", ",", "|", "\n", "\r\n", "; ", "\"", "\"; \"", "\0",
        ] {
            let written = cell(&format!("Eva{separator}=HYPERLINK(1)"));
            assert!(
                written.ends_with("'=HYPERLINK(1)"),
                "{separator:?}: {written}"
            );
        }
        for text in ["Anna-Maria", "Smith - Jones", "a@b.example", "1+1=2"] {
            assert_eq!(cell(text), text);
        }
    }
}
