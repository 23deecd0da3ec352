//! `/desk/statement.xlsx` and `.csv`: each order of a month with its share of the bridge. The
//! workbook also has a sheet with the sums of exactly those orders.

use actix_web::HttpResponse;
use books::statement::figures::{Figure, Line};
use books::statement::{Contribution, Kind, Month, MonthReader, OrderSides, Statement};
use order_service::connections::time_zone;
use order_service::id::OrderId;
use order_service::problem::Problem;

use super::words::{self, Section, in_currency};
use crate::audit_log;
use crate::request::DeskContext;
use crate::table::{self, Batch, Cell, Rows, Sheet};

/// The columns before the amounts, each with its name in a CSV file and its heading in a workbook.
const DETAILS: [(&str, &str); 6] = [
    ("order", "Order ID"),
    ("number", "Order number"),
    ("orderDate", "Order date"),
    ("country", "Country"),
    ("documents", "Posted documents"),
    ("currency", "Currency"),
];

/// The column after the amounts.
const NOTES: (&str, &str) = ("notes", "Notes");

const SUMMARY_COLUMNS: &[&str] = &[
    "Month",
    "Currency",
    "Section",
    "Figure",
    "Amount",
    "Tax",
    "Without tax",
];

/// An export in progress.
struct Download {
    context: DeskContext,
    progress: Progress,
}

struct Progress {
    month: Month,
    reader: MonthReader,
    /// The figures that have a column.
    figures: Vec<Figure>,
    statement: Statement,
}

/// `GET /desk/statement.xlsx` or `.csv`.
pub async fn download(context: DeskContext) -> Result<HttpResponse, Problem> {
    let month = super::complete_month(&context).await?;
    let file = audit_log::record_export(&context, &["month"]).await?;
    let file = file.replace('.', &format!("-{month}."));

    let mut columns = Vec::from(DETAILS.map(|(name, heading)| (name.into(), heading.into())));
    let mut figures = Vec::new();
    for &kind in Kind::ALL {
        for &line in Line::ALL {
            let figure = Figure::Bridge(kind, line);
            columns.push((format!("{kind}{line}"), words::label(&figure)));
            figures.push(figure);
        }
    }
    columns.push((NOTES.0.to_owned(), NOTES.1.to_owned()));

    let (names, headings): (Vec<String>, Vec<String>) = columns.into_iter().unzip();
    let columns = if table::is_workbook(&file) {
        headings
    } else {
        names
    };
    let columns: Vec<&str> = columns.iter().map(String::as_str).collect();

    let begin = context.read(move |db, tenant_id| {
        let reader = MonthReader::open(db, tenant_id, month)?;
        Ok(Progress {
            month,
            statement: Statement::begin(db, tenant_id, &reader)?,
            reader,
            figures,
        })
    });
    let progress = begin.await?;
    table::download(&file, &columns, Download { context, progress }, next_batch).await
}

async fn next_batch(download: Download) -> Result<(Batch, Option<Download>), Problem> {
    let Download {
        context,
        mut progress,
    } = download;

    let read = context.read(move |db, tenant_id| {
        let batch = progress.reader.next_batch(db, tenant_id)?;
        let contributions = batch.contributions.iter().map(|one| progress.cells(one));
        let unreadable = batch
            .unreadable
            .iter()
            .map(|id| progress.cells_of_unreadable(id));

        let rows: Rows = contributions.chain(unreadable).collect();
        progress.statement.add(batch);
        Ok((rows, progress))
    });
    let (rows, progress) = read.await?;

    let is_done = progress.reader.is_done();
    let batch = Batch {
        rows,
        sheet_name: Some("Orders"),
        appendix: is_done.then(|| progress.summary()),
    };
    Ok((batch, (!is_done).then_some(Download { context, progress })))
}

/// The numbers of an order's posted documents in any month, separated by spaces.
pub fn documents_of(order: &OrderSides) -> String {
    let numbers = order
        .erp_entries()
        .filter_map(|entry| entry.number.as_deref());
    numbers.collect::<Vec<_>>().join(" ")
}

impl Progress {
    fn cells(&self, Contribution { order, figures }: &Contribution) -> Vec<Cell> {
        let shop = &order.shop;
        let details: [Cell; DETAILS.len()] = [
            order.order_id.as_str().into(),
            shop.number.as_str().into(),
            Cell::Date(time_zone::day(self.month.zone(), shop.ordered_at)),
            shop.country.as_deref().unwrap_or_default().into(),
            Cell::Text(documents_of(order)),
            shop.currency.as_str().into(),
        ];
        let amounts = self.figures.iter().map(|figure| {
            let sum = figures.get(figure);
            Cell::Number(sum.map(|sum| in_currency(sum.amount, &shop.currency)))
        });
        let notes = figures.keys().filter_map(|figure| match figure {
            Figure::Caveat(caveat) => Some(words::of_caveat(*caveat)),
            _ => None,
        });
        let notes = Cell::Text(notes.collect::<Vec<_>>().join("; "));

        details.into_iter().chain(amounts).chain([notes]).collect()
    }

    fn cells_of_unreadable(&self, order_id: &OrderId) -> Vec<Cell> {
        let mut cells = vec![order_id.as_str().into()];
        cells.resize(DETAILS.len() + self.figures.len(), Cell::Number(None));
        cells.push(words::UNREADABLE.into());
        cells
    }

    fn summary(&self) -> Sheet {
        let month = self.month.to_string();
        let mut rows = Rows::new();

        let zone = self.month.zone();
        let computed_at = self.reader.opened_at().and_utc().with_timezone(&zone);
        let mut notes = vec![format!(
            "Computed on {}, {zone} time. Later edits change these figures.",
            computed_at.format("%F %R")
        )];
        notes.extend(words::omissions(&self.statement));

        for (code, sums) in &self.statement.currencies {
            for (figure, sum) in &sums.figures {
                if let Figure::Caveat(caveat) = figure {
                    notes.push(format!(
                        "{code}: {}",
                        words::about_caveat(*caveat, sum.amount)
                    ));
                    continue;
                }

                let names: [&str; 4] = [
                    &month,
                    code,
                    Section::of(figure).title(),
                    &words::label(figure),
                ];
                let values = words::values(figure, *sum, code).into_iter().rev();
                let names = names.into_iter().map(Cell::from);
                rows.push(names.chain(values.map(Cell::Number)).collect());
            }
        }

        let explained =
            |line: &Line| format!("{}: {}", words::of_line(*line), words::about_line(*line));
        for paragraph in [notes, Line::ALL.iter().map(explained).collect()] {
            rows.push(Vec::new());
            rows.extend(paragraph.into_iter().map(|text| vec![Cell::Text(text)]));
        }

        Sheet {
            name: "Summary",
            columns: SUMMARY_COLUMNS,
            rows,
        }
    }
}
