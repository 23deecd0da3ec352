//! Excel workbooks. Their cells have types, so no spreadsheet has to guess a decimal separator,
//! drops a leading zero or runs a name as a formula.

use std::io::{self, Write};
use std::sync::mpsc::{Receiver, Sender, channel};

use rust_xlsxwriter::{ColNum, Format, RowNum, Workbook, Worksheet, XlsxError};

use super::{Batch, Cell, Encoder, Rows};

pub const TYPE: &str = "application/vnd.openxmlformats-officedocument.spreadsheetml.sheet";

/// The rows of a sheet, including its heading. The table continues on a further sheet.
const ROWS_PER_SHEET: RowNum = 1_048_576;

/// The most characters that a cell holds.
const MAX_TEXT: usize = 32_767;

/// Wide enough for a time, which a narrower column would show as `###`.
const COLUMN_WIDTH: u8 = 18;

/// No text makes its column wider than this.
const MAX_COLUMN_WIDTH: u8 = 60;

/// Hands over what the library writes. It needs no temporary file, which a container with a
/// read-only file system couldn't create.
struct Output(Sender<Vec<u8>>);

impl Write for Output {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        // Nobody receives the rest of a download that was cancelled.
        let _ = self.0.send(bytes.to_vec());
        Ok(bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

pub struct Writer {
    workbook: Workbook,
    /// Present until the first batch begins the file.
    output: Option<Output>,
    written: Receiver<Vec<u8>>,
    columns: Vec<String>,
    rows_per_sheet: RowNum,
    sheets: usize,
    next_row: RowNum,
}

impl Writer {
    pub fn new(columns: Vec<String>) -> Writer {
        let (sender, written) = channel();
        Writer {
            workbook: Workbook::new(),
            output: Some(Output(sender)),
            written,
            columns,
            rows_per_sheet: ROWS_PER_SHEET,
            sheets: 0,
            next_row: 0,
        }
    }

    /// Its columns are wide enough for the texts in its `first_rows`.
    fn add_sheet(&mut self, name: Option<&str>, first_rows: &[Vec<Cell>]) -> Result<(), XlsxError> {
        let sheet = self.workbook.add_worksheet_with_streaming()?;
        if let Some(name) = name {
            sheet.set_name(name)?;
        }
        sheet.set_freeze_panes(1, 0)?;
        for (column, _) in (0..ColNum::MAX).zip(&self.columns) {
            sheet.set_column_width(column, width_of(column, first_rows))?;
        }
        let heading = Format::new().set_bold().set_text_wrap();
        sheet.write_row_with_format(0, 0, &self.columns, &heading)?;

        self.sheets += 1;
        self.next_row = 1;
        Ok(())
    }

    fn write(&mut self, batch: &Batch, is_last: bool) -> Result<(), XlsxError> {
        if let Some(output) = self.output.take() {
            self.workbook.save_to_writer_start(output)?;
            self.add_sheet(batch.sheet_name, &batch.rows)?;
        }

        self.write_rows(&batch.rows)?;
        if let Some(sheet) = &batch.appendix {
            self.columns = sheet.columns.iter().map(|&name| name.to_owned()).collect();
            self.add_sheet(Some(sheet.name), &sheet.rows)?;
            self.write_rows(&sheet.rows)?;
        }

        if is_last {
            self.workbook.save_to_writer_finish()?;
        }
        Ok(())
    }

    fn write_rows(&mut self, rows: &Rows) -> Result<(), XlsxError> {
        for row in rows {
            if self.next_row == self.rows_per_sheet {
                self.add_sheet(None, rows)?;
            }
            let sheet = self.workbook.worksheet_from_index(self.sheets - 1)?;
            for (column, cell) in (0..ColNum::MAX).zip(row) {
                write_cell(sheet, self.next_row, column, cell)?;
            }
            self.next_row += 1;
        }
        Ok(())
    }
}

impl Encoder for Writer {
    fn append(&mut self, batch: &Batch, is_last: bool) -> io::Result<Vec<u8>> {
        self.write(batch, is_last).map_err(io::Error::other)?;
        Ok(self.written.try_iter().flatten().collect())
    }
}

/// The last text of a row needs no room, because it runs on into the empty cells beside it.
fn width_of(column: ColNum, rows: &[Vec<Cell>]) -> u8 {
    let lengths = rows.iter().map(|row| match row.get(usize::from(column)..) {
        Some([Cell::Text(text), _, ..]) => text.chars().count() + 2,
        _ => 0,
    });
    let widest = u8::try_from(lengths.max().unwrap_or_default());
    widest
        .unwrap_or(u8::MAX)
        .clamp(COLUMN_WIDTH, MAX_COLUMN_WIDTH)
}

fn write_cell(
    sheet: &mut Worksheet,
    row: RowNum,
    column: ColNum,
    cell: &Cell,
) -> Result<(), XlsxError> {
    let shown_as = |pattern: &str| Format::new().set_num_format(pattern);
    match cell {
        Cell::Text(text) => {
            sheet.write_string(row, column, &text[..text.floor_char_boundary(MAX_TEXT)])?
        }
        Cell::Number(Some(number)) => {
            let pattern = format!("{:.1$}", 0.0, number.scale() as usize);
            sheet.write_with_format(row, column, *number, &shown_as(&pattern))?
        }
        Cell::Date(day) => sheet.write_with_format(row, column, day, &shown_as("yyyy-mm-dd"))?,
        Cell::Time(Some(time), zone) => {
            let local = time.and_utc().with_timezone(zone).naive_local();
            sheet.write_with_format(row, column, &local, &shown_as("yyyy-mm-dd hh:mm"))?
        }
        Cell::Number(None) | Cell::Time(None, _) => sheet,
    };
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::{Encoder, Writer};

    #[test]
    fn a_full_sheet_is_continued_on_the_next() {
        for (rows, sheets) in [(0, 1), (2, 1), (3, 2), (5, 3)] {
            let mut writer = Writer::new(vec!["number".to_owned()]);
            writer.rows_per_sheet = 3;

            let file = writer
                .append(&vec![vec!["1".into()]; rows].into(), true)
                .unwrap();

            let file = String::from_utf8_lossy(&file);
            let has_sheet = |number| file.contains(&format!("xl/worksheets/sheet{number}.xml"));
            assert!(has_sheet(sheets) && !has_sheet(sheets + 1), "{rows} rows");
        }
    }
}
