//! Downloads of a table: a CSV file for programs, or a workbook for spreadsheets. Both are streamed
//! at the pace of the client, in constant memory.

use std::io;

use actix_web::HttpResponse;
use actix_web::http::header::CONTENT_DISPOSITION;
use actix_web::web::{self, Bytes};
use chrono::NaiveDate;
use futures_util::future::{OptionFuture, join};
use futures_util::{StreamExt, stream};
use order_service::connections::time_zone::Tz;
use order_service::db::Timestamp;
use order_service::problem::Problem;
use rust_decimal::Decimal;

mod csv;
mod workbook;

/// A value with its type, which a workbook keeps.
#[derive(Clone, Debug)]
pub enum Cell {
    /// Never read as a number or a formula.
    Text(String),
    /// Shown with as many decimals as it has.
    Number(Option<Decimal>),
    Date(NaiveDate),
    /// In UTC in a CSV file. A workbook has no zones, and gets the time of day in this one.
    Time(Option<Timestamp>, Tz),
}

impl From<&str> for Cell {
    fn from(text: &str) -> Cell {
        Cell::Text(text.to_owned())
    }
}

/// Some rows of a table.
pub type Rows = Vec<Vec<Cell>>;

/// The next rows of a download.
pub struct Batch {
    pub rows: Rows,
    /// What a workbook calls the table. Only that of the first batch counts.
    pub sheet_name: Option<&'static str>,
    /// Only the last batch may have one. A CSV file has one table, and leaves it out.
    pub appendix: Option<Sheet>,
}

impl From<Rows> for Batch {
    fn from(rows: Rows) -> Batch {
        Batch {
            rows,
            sheet_name: None,
            appendix: None,
        }
    }
}

/// A further table in a workbook.
pub struct Sheet {
    pub name: &'static str,
    pub columns: &'static [&'static str],
    pub rows: Rows,
}

/// Turns rows into the next bytes of a file.
trait Encoder: Send {
    fn append(&mut self, batch: &Batch, is_last: bool) -> io::Result<Vec<u8>>;
}

/// Whether the file with this name is a workbook. Any other is a CSV file.
pub fn is_workbook(name: &str) -> bool {
    matches!(name.rsplit_once('.'), Some((_, "xlsx")))
}

/// Streams the file `name`, whose extension selects the format. `next_batch` returns rows, and its
/// state if more may follow. A later failure breaks the connection, so that no file ends early
/// unnoticed.
pub async fn download<S: 'static, B: Into<Batch>, F>(
    name: &str,
    columns: &[&str],
    state: S,
    next_batch: fn(S) -> F,
) -> Result<HttpResponse, Problem>
where
    F: Future<Output = Result<(B, Option<S>), Problem>> + 'static,
{
    let columns: Vec<String> = columns.iter().map(|&name| name.to_owned()).collect();
    let (content_type, encoder): (&str, Box<dyn Encoder>) = if is_workbook(name) {
        (workbook::TYPE, Box::new(workbook::Writer::new(columns)))
    } else {
        (csv::TYPE, Box::new(csv::Writer::new(&columns)))
    };

    // Load the first batch before responding, so that its failure still yields an error page.
    let (rows, rest) = next_batch(state).await?;
    let begin: Option<(_, Batch, _)> = Some((encoder, rows.into(), rest));
    let chunks = stream::try_unfold(begin, move |next| async move {
        let Some((mut encoder, rows, rest)) = next else {
            return Ok::<_, io::Error>(None);
        };
        let is_last = rest.is_none();

        // One batch is encoded while the next is read.
        let job = web::block(move || (encoder.append(&rows, is_last), encoder));
        let (written, read) = join(job, OptionFuture::from(rest.map(next_batch))).await;
        let (bytes, encoder) = written.map_err(io::Error::other)?;

        let read = read.transpose();
        let read = read.map_err(|problem| io::Error::other(problem.detail))?;
        let next = read.map(|(rows, rest)| (encoder, rows.into(), rest));
        Ok(Some((Bytes::from(bytes?), next)))
    });

    // An empty chunk would end the response.
    let chunks =
        chunks.filter(|chunk| std::future::ready(!chunk.as_ref().is_ok_and(Bytes::is_empty)));
    Ok(HttpResponse::Ok()
        .content_type(content_type)
        .insert_header((
            CONTENT_DISPOSITION,
            format!("attachment; filename=\"{name}\""),
        ))
        .streaming(chunks))
}
