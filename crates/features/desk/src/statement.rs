//! `/desk/statement`: a month in the shop beside the same month in the ERP.

use actix_web::HttpResponse;
use askama::Template;
use books::statement::figures::{Figure, Line};
use books::statement::{Kind, Month, Statement, Sums, refresh};
use chrono::NaiveDate;
use order_service::connections::time_zone;
use order_service::id::OrderId;
use order_service::orders::verdicts::{self, Checking};
use order_service::problem::{Code, Problem};
use rust_decimal::Decimal;

use super::badge::{Badge, Tone};
use super::layout::Layout;
use super::request::{DeskContext, html};

pub mod export;
pub mod orders;
mod words;

use words::{Section, in_currency};

/// How many unreadable orders the page lists. The download has all of them.
const MAX_UNREADABLE: usize = 20;

#[derive(Template)]
#[template(path = "statement/month.html")]
struct Page {
    layout: Layout,
    month: Month,
    checking: Checking,
    /// Whether every order has been read. Otherwise the page has no figures.
    is_ready: bool,
    statement: Statement,
    currencies: Vec<CurrencyView>,
}

impl Page {
    /// The day from which `erp reconcile` would cover every order that isn't checked.
    fn unchecked_since(&self) -> Option<NaiveDate> {
        let since = self.statement.unchecked_since?;
        Some(since.date().min(time_zone::day(self.month.zone(), since)))
    }

    fn first_unreadable(&self) -> &[OrderId] {
        let unreadable = &self.statement.unreadable;
        &unreadable[..unreadable.len().min(MAX_UNREADABLE)]
    }
}

/// The tables of one currency.
struct CurrencyView {
    code: String,
    verdict: Badge,
    bridge: Vec<Row>,
    notes: Vec<Note>,
    differing_orders: usize,
    /// The differences of the first such orders.
    differences: Vec<Difference>,
    has_more_differences: bool,
    /// The shop's tables, and the ERP's.
    sides: [Vec<Table>; 2],
}

struct Table {
    section: Section,
    rows: Vec<Row>,
}

struct Row {
    label: String,
    /// What it contains, unless its label says that.
    about: Option<&'static str>,
    is_result: bool,
    cells: Vec<Option<LinkedAmount>>,
}

/// An amount, and the page that lists its orders.
struct LinkedAmount {
    amount: Decimal,
    link: String,
}

/// A caveat, and the page that lists its orders.
struct Note {
    text: String,
    link: String,
}

struct Difference {
    order_id: OrderId,
    number: String,
    subject: &'static str,
    amount: Decimal,
}

/// `GET /desk/statement`.
pub async fn show(context: DeskContext) -> Result<HttpResponse, Problem> {
    let month = requested_month(&context).await?;
    let is_ready = catch_up(&context).await?;

    let read = context.read_with_layout(move |db, tenant_id| {
        let mut statement = Statement::default();
        if is_ready {
            statement = Statement::compute(db, tenant_id, month)?;
        }
        Ok((verdicts::checking(db, tenant_id)?, statement))
    });
    let (layout, (checking, statement)) = read.await?;

    let currencies = statement.currencies.iter().map(|(code, sums)| {
        let builder = Builder { month, code, sums };
        builder.view(statement.is_complete(sums))
    });
    Ok(html(&Page {
        layout,
        month,
        checking,
        is_ready,
        currencies: currencies.collect(),
        statement,
    }))
}

/// The month in the query, or else the current one.
async fn requested_month(context: &DeskContext) -> Result<Month, Problem> {
    let read = context.read(|db, tenant_id| Ok((time_zone::of_tenant(db, tenant_id)?, db.now()?)));
    let (zone, now) = read.await?;

    match context.field("month") {
        "" => Ok(Month::of(time_zone::day(zone, now), zone)),
        typed => Month::parse(typed, zone).ok_or_else(|| {
            let detail = "Enter the month with its year first, such as 2026-12.";
            Problem::new(Code::InvalidParameter, detail)
        }),
    }
}

/// Returns whether the statement now knows every order as it stands.
async fn catch_up(context: &DeskContext) -> Result<bool, Problem> {
    let result = refresh::catch_up(&context.state.pools, &context.who.tenant_id).await;
    result.map_err(|error| error.problem(&context.trace_id()))
}

/// The requested month, once the statement knows every order. A part of them would mislead.
async fn complete_month(context: &DeskContext) -> Result<Month, Problem> {
    let month = requested_month(context).await?;
    if !catch_up(context).await? {
        return Err(Problem::unavailable(words::STILL_READING, 60));
    }
    Ok(month)
}

struct Builder<'a> {
    month: Month,
    code: &'a str,
    sums: &'a Sums,
}

impl Builder<'_> {
    fn view(&self, is_complete: bool) -> CurrencyView {
        let tables = |sections: [Section; 2]| {
            let tables = sections.map(|section| self.table(section)).into_iter();
            tables.filter(|table| !table.rows.is_empty()).collect()
        };

        CurrencyView {
            code: self.code.to_owned(),
            verdict: self.verdict(is_complete),
            bridge: self.bridge(),
            notes: self.notes(),
            differing_orders: self.sums.differing_orders,
            differences: self.differences(),
            has_more_differences: self.sums.differing_orders > self.sums.differing.len(),
            sides: [
                tables([Section::ShopRates, Section::ShopMethods]),
                tables([Section::ErpRates, Section::ErpAccounts]),
            ],
        }
    }

    fn verdict(&self, is_complete: bool) -> Badge {
        if self.sums.differing_orders > 0 {
            Badge(Tone::Bad, "Has differences")
        } else if is_complete {
            Badge(Tone::Good, "Nothing unexplained")
        } else {
            Badge(Tone::Warning, "Not fully checked")
        }
    }

    fn link(&self, figure: &Figure) -> String {
        orders::link(self.month, self.code, &words::title(figure))
    }

    fn bridge_cell(&self, kind: Kind, line: Line) -> Option<LinkedAmount> {
        let figure = Figure::Bridge(kind, line);
        Some(LinkedAmount {
            amount: in_currency(self.sums.figures.get(&figure)?.amount, self.code),
            link: self.link(&figure),
        })
    }

    /// The two sums, and the lines between them that have an amount.
    fn bridge(&self) -> Vec<Row> {
        let row = |line: Line| Row {
            label: words::of_line(line).to_owned(),
            about: Some(words::about_line(line)),
            is_result: matches!(line, Line::Shop | Line::Erp),
            cells: Kind::ALL
                .iter()
                .map(|kind| self.bridge_cell(*kind, line))
                .collect(),
        };

        let rows = Line::ALL.iter().copied().map(row);
        rows.filter(|row| row.is_result || row.cells.iter().any(Option::is_some))
            .collect()
    }

    fn notes(&self) -> Vec<Note> {
        let mut notes = Vec::new();
        for (figure, sum) in &self.sums.figures {
            if let Figure::Caveat(caveat) = figure {
                notes.push(Note {
                    text: words::about_caveat(*caveat, sum.amount),
                    link: self.link(figure),
                });
            }
        }
        notes
    }

    fn table(&self, section: Section) -> Table {
        let mut rows = Vec::new();

        for (figure, sum) in &self.sums.figures {
            if Section::of(figure) != section {
                continue;
            }

            let linked = |amount: Option<Decimal>| {
                let link = self.link(figure);
                amount.map(|amount| LinkedAmount { amount, link })
            };
            let values = words::values(figure, *sum, self.code);
            rows.push(Row {
                label: words::label(figure),
                about: None,
                is_result: false,
                cells: values.into_iter().map(linked).collect(),
            });
        }

        let tax = match section {
            Section::ShopRates => vec![None, self.bridge_cell(Kind::Tax, Line::Shop), None],
            Section::ErpRates => vec![self.bridge_cell(Kind::Tax, Line::Erp)],
            _ => Vec::new(),
        };
        if tax.iter().any(Option::is_some) {
            rows.push(Row {
                label: words::TAX_AFTER_CREDITS.to_owned(),
                about: None,
                is_result: true,
                cells: tax,
            });
        }

        Table { section, rows }
    }

    fn differences(&self) -> Vec<Difference> {
        let mut differences = Vec::new();

        for one in &self.sums.differing {
            for (figure, sum) in &one.figures {
                let Figure::Bridge(kind, Line::Difference) = figure else {
                    continue;
                };

                let is_only_in_rates = sum.amount.is_zero();
                differences.push(Difference {
                    order_id: one.order.order_id.clone(),
                    number: one.order.shop.number.clone(),
                    subject: if is_only_in_rates {
                        "Tax rates"
                    } else {
                        words::of_kind(*kind)
                    },
                    amount: in_currency(sum.amount, self.code),
                });
            }
        }
        differences
    }
}
