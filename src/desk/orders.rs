//! `/desk/orders`: the orders, by any name and by filters that live in the address; and the same as a table for a spreadsheet.

use std::io;

use actix_web::HttpResponse;
use actix_web::http::header::CONTENT_DISPOSITION;
use actix_web::web::Bytes;
use askama::Template;
use chrono::{NaiveDate, NaiveTime};
use futures_util::{StreamExt, stream};
use percent_encoding::{NON_ALPHANUMERIC, utf8_percent_encode};

use super::csv;
use super::door::{Visit, go_to, html};
use super::frame::Frame;
use super::queries::{self, Entry};
use crate::api::page::parse_timestamp;
use crate::db::{self, Cursor, Db, DbError};
use crate::order::Status;
use crate::problem::{Code, Problem};
use crate::search::{self, Filter, Keys};

/// The orders of a page.
const LIMIT: i64 = 50;

/// The most orders of a download.
const DOWNLOAD: i64 = 10_000;

/// The orders of a download that are read at a time.
const PART: i64 = 500;

#[derive(Template)]
#[template(path = "orders.html")]
struct Page {
    frame: Frame,
    orders: Vec<Entry>,
    statuses: &'static [&'static str],
    status: String,
    channel: String,
    from: String,
    to: String,
    /// The filters as they stand in an address.
    filters: String,
    next: Option<String>,
}

/// The length of a day such as 2026-12-17.
const DAY: usize = 10;

/// The last day that both databases compare rightly.
const LAST: db::Timestamp = match NaiveDate::from_ymd_opt(9999, 12, 31) {
    Some(day) => day.and_time(NaiveTime::MIN),
    None => db::Timestamp::MAX,
};

/// The filters, by the names of their fields.
const FILTERS: [&str; 5] = ["q", "status", "channel", "from", "to"];

/// `GET /desk/orders`. A name that only one order has leads straight to it.
pub async fn show(visit: Visit) -> Result<HttpResponse, Problem> {
    let asked = Asked::of(&visit)?;
    let read = move |db: &mut Db, tenant_id: &str| {
        let page = asked.page(db, tenant_id, LIMIT)?;
        Ok((queries::listed(db, tenant_id, &page.ids)?, page.next))
    };
    let (frame, (orders, next)) = visit.look(read).await?;
    if let [only] = orders.as_slice()
        && !frame.q.is_empty()
        && next.is_none()
    {
        return Ok(go_to(&format!("/desk/orders/{}", utf8_percent_encode(&only.order_id, NON_ALPHANUMERIC))));
    }
    let field = |name: &str| visit.field(name).to_owned();
    let day = |name: &str| visit.field(name).chars().take(DAY).collect();
    Ok(html(&Page {
        orders,
        statuses: Status::TEXTS,
        status: field("status"),
        channel: field("channel"),
        from: day("from"),
        to: day("to"),
        filters: filters(&visit),
        next: next.as_ref().map(Cursor::encode),
        frame,
    }))
}

/// What is looked for: a name, and filters.
#[derive(Clone)]
struct Asked {
    q: Option<String>,
    filter: Filter,
}

impl Asked {
    fn of(visit: &Visit) -> Result<Asked, Problem> {
        let text = |name: &str| Some(visit.field(name).to_owned()).filter(|text| !text.is_empty());
        // The script of the desk adds the reader's offset from UTC, as in 2026-12-17+13:00. Without one the day counts wherever it is.
        let moment = |name: &str, time: &str, anywhere: &str| {
            let read = |text: String| {
                let wrong = || Problem::new(Code::InvalidParameter, format!("'{name}' is no day such as 2026-12-17."));
                let (day, offset) = text.split_at_checked(DAY).ok_or_else(wrong)?;
                let offset = if offset.is_empty() { anywhere } else { offset };
                parse_timestamp(&format!("{day}T{time}{offset}")).ok_or_else(wrong)
            };
            text(name).map(read).transpose()
        };
        let filter = Filter {
            status: Status::from_text(visit.field("status")),
            channel: text("channel"),
            from: moment("from", "00:00:00", "+14:00")?,
            // The last day counts whole: an order is made in a microsecond before this one.
            to: moment("to", "23:59:59.999999999", "-12:00")?.map(|to| to.min(LAST)),
            after: Cursor::decode(visit.field("after")),
            ..Filter::default()
        };
        Ok(Asked { q: text("q"), filter })
    }

    fn page(&self, db: &mut Db, tenant_id: &str, limit: i64) -> Result<search::Page, DbError> {
        let ids = self.q.as_ref().map(|q| search::orders(db, tenant_id, q, Keys::OfTenant)).transpose()?;
        search::page(db, tenant_id, &Filter { ids, ..self.filter.clone() }, limit)
    }
}

/// `GET /desk/orders.csv`: the newest orders that match, written as they are read. Who does not read gets no more.
pub async fn download(visit: Visit) -> Result<HttpResponse, Problem> {
    let begin = Download { asked: Asked::of(&visit)?, left: DOWNLOAD, visit };
    let mut head = csv::begin();
    csv::row(&mut head, &["order", "number", "customer", "channel", "status", "erpReference", "total", "createdAt"]);
    // What goes wrong with the first part is still told in words.
    let (first, rest) = begin.part().await?;
    let rest = stream::try_unfold(rest, async |rest: Option<Download>| {
        let Some(rest) = rest else { return Ok(None) };
        rest.part().await.map(Some).map_err(|problem| io::Error::other(problem.detail))
    });
    let answer = HttpResponse::Ok()
        .content_type("text/csv; charset=utf-8")
        .insert_header((CONTENT_DISPOSITION, "attachment; filename=\"orders.csv\""))
        .streaming(stream::iter([Ok(Bytes::from(head)), Ok(first)]).chain(rest));
    Ok(answer)
}

/// A table that is being saved.
struct Download {
    visit: Visit,
    asked: Asked,
    /// How many orders it may still have.
    left: i64,
}

impl Download {
    /// The next orders as rows of the table, and what comes after them.
    async fn part(mut self) -> Result<(Bytes, Option<Download>), Problem> {
        let (asked, limit) = (self.asked.clone(), self.left.min(PART));
        let read = move |db: &mut Db, tenant_id: &str| {
            let page = asked.page(db, tenant_id, limit)?;
            Ok((queries::listed(db, tenant_id, &page.ids)?, page.next))
        };
        let (orders, next) = self.visit.read(read).await?;
        let mut table = String::new();
        for order in &orders {
            let (erp_reference, created_at) = (order.erp_reference.as_deref(), db::rfc3339(order.created_at));
            let names =
                [order.order_id.as_str(), &order.number, &order.customer, &order.channel, order.status.as_str()];
            let rest = [erp_reference.unwrap_or_default(), &order.total, &created_at];
            csv::row(&mut table, &[&names[..], &rest].concat());
        }
        self.left -= i64::try_from(orders.len()).unwrap_or(self.left);
        self.asked.filter.after = next;
        let goes_on = self.left > 0 && self.asked.filter.after.is_some();
        Ok((table.into(), goes_on.then_some(self)))
    }
}

/// The filters of this visit as they stand in an address, without the place in the list.
fn filters(visit: &Visit) -> String {
    let filled = FILTERS.iter().map(|name| (name, visit.field(name))).filter(|(_, value)| !value.is_empty());
    let pairs: Vec<String> =
        filled.map(|(name, value)| format!("{name}={}", utf8_percent_encode(value, NON_ALPHANUMERIC))).collect();
    pairs.join("&")
}
