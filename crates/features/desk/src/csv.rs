//! CSV output (RFC 4180), protected against formula injection.
//!
//! A spreadsheet evaluates a cell that begins with `=`, `+`, `-` or `@`. Depending on its locale it
//! may also split cells at `;` or a tab. So these characters are prefixed with an apostrophe at the
//! start of a cell, and after anything that could be a separator.

use std::io;

use actix_web::HttpResponse;
use actix_web::http::header::CONTENT_DISPOSITION;
use actix_web::web::Bytes;
use futures_util::{StreamExt, stream};
use order_service::problem::Problem;
use rust_decimal::Decimal;

/// Streams a file at the pace of the client. `next_batch` returns rows, and its state if more may
/// follow.
pub async fn download<S: 'static, F>(
    name: &str,
    columns: &[&str],
    state: S,
    next_batch: fn(S) -> F,
) -> Result<HttpResponse, Problem>
where
    F: Future<Output = Result<(Bytes, Option<S>), Problem>> + 'static,
{
    // Excel needs the byte order mark to recognise UTF-8.
    let mut head = "\u{feff}".to_owned();
    row(&mut head, columns);
    // Load the first batch before responding, so that its failure still yields an error page.
    let (first, rest) = next_batch(state).await?;
    let rest = stream::try_unfold(rest, move |rest: Option<S>| async move {
        let Some(rest) = rest else { return Ok(None) };
        next_batch(rest)
            .await
            .map(Some)
            .map_err(|problem| io::Error::other(problem.detail))
    });
    Ok(HttpResponse::Ok()
        .content_type("text/csv; charset=utf-8")
        .insert_header((
            CONTENT_DISPOSITION,
            format!("attachment; filename=\"{name}\""),
        ))
        .streaming(stream::iter([Ok(Bytes::from(head)), Ok(first)]).chain(rest)))
}

/// Appends a row of texts.
pub fn row(table: &mut String, cells: &[&str]) {
    row_with_numbers(table, cells, &[]);
}

/// Appends a row that ends with numbers. Their minus signs are not escaped, so that they add up.
pub fn row_with_numbers(table: &mut String, cells: &[&str], numbers: &[Option<Decimal>]) {
    for (index, cell) in cells.iter().enumerate() {
        if index > 0 {
            table.push(',');
        }
        table.push('"');
        let mut may_begin = true;
        for character in cell.chars() {
            // East Asian locales also treat the full-width forms as the start of a formula.
            if may_begin && matches!(character, '=' | '+' | '-' | '@' | '＝' | '＋' | '－' | '＠')
            {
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
    for number in numbers {
        table.push(',');
        table.extend(number.map(|number| number.to_string()));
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
        row(
            &mut table,
            &["a", "say \"no\"", "=1+1", "+1", "-1", "@a", "a,\nb", ""],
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
