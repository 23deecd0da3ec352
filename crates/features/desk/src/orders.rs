//! `/desk/orders`: the order list, with search, filters and CSV export.

use actix_web::HttpResponse;
use actix_web::web::Bytes;
use askama::Template;
use chrono::{NaiveDate, NaiveTime};
use order_service::api::http::page::parse_timestamp;
use order_service::api::search::{self, Filter, Keys};
use order_service::db::{self, Cursor, Db, DbError};
use order_service::id::TenantId;
use order_service::orders::rows::order::debts::Debtor;
use order_service::orders::rows::order::{Fulfilment, PaymentStatus, Status};
use order_service::orders::rows::order_check::Verdict;
use order_service::orders::verdicts::Window;
use order_service::problem::{Code, Problem};
use percent_encoding::{NON_ALPHANUMERIC, utf8_percent_encode};

use super::layout::Layout;
use super::links::order_path;
use super::queries::{self, Entry};
use super::request::{DeskContext, html, redirect};
use super::{audit_log, badge, csv};

/// Orders per page.
const LIMIT: i64 = 50;

/// The maximum number of orders in a CSV export.
const MAX_EXPORT: i64 = 10_000;

/// Orders per query of a CSV export.
const BATCH_SIZE: i64 = 500;

#[derive(Template)]
#[template(path = "orders.html")]
struct Page {
    layout: Layout,
    orders: Vec<(Entry, badge::Badges)>,
    selects: [Select; 5],
    channel: String,
    from: String,
    to: String,
    /// The filters as a query string.
    filters: String,
    next: Option<String>,
}

/// A filter with a fixed set of values.
struct Select {
    name: &'static str,
    label: &'static str,
    /// Each value with its label.
    options: Vec<(String, &'static str)>,
    selected: String,
}

fn selects(context: &DeskContext) -> [Select; 5] {
    fn options<T: Copy + ToString>(
        all: &[T],
        badge: fn(T) -> badge::Badge,
    ) -> Vec<(String, &'static str)> {
        all.iter()
            .map(|value| (value.to_string(), badge(*value).1))
            .collect()
    }
    let all = [
        ("status", "Status", options(Status::ALL, badge::of_status)),
        (
            "payment",
            "Payment",
            options(PaymentStatus::ALL, badge::of_payment),
        ),
        (
            "owed",
            "Money owed",
            vec![
                ("to_customers".to_owned(), "To customers"),
                ("by_customers".to_owned(), "By customers"),
            ],
        ),
        (
            "shipping",
            "Shipping",
            options(Fulfilment::ALL, badge::of_fulfilment),
        ),
        (
            "verdict",
            "Shop and ERP",
            options(Verdict::ALL, badge::of_verdict),
        ),
    ];
    all.map(|(name, label, options)| Select {
        name,
        label,
        options,
        selected: context.field(name).to_owned(),
    })
}

/// The length of a date such as 2026-12-17.
const DAY: usize = 10;

/// The last date that both databases compare correctly.
const LAST: db::Timestamp = match NaiveDate::from_ymd_opt(9999, 12, 31) {
    Some(day) => day.and_time(NaiveTime::MIN),
    None => db::Timestamp::MAX,
};

/// The query parameters that filter the list.
const FILTERS: [&str; 9] = [
    "q", "status", "payment", "owed", "shipping", "verdict", "channel", "from", "to",
];

/// `GET /desk/orders`. A search with a single match redirects to that order.
pub async fn show(context: DeskContext) -> Result<HttpResponse, Problem> {
    let criteria = Criteria::of(&context)?;
    let read = move |db: &mut Db, tenant_id: &TenantId| {
        let page = criteria.page(db, tenant_id, LIMIT)?;
        let orders = queries::listed(db, tenant_id, &page.ids)?;
        Ok((queries::with_badges(db, tenant_id, orders)?, page.next))
    };
    let (layout, (orders, next)) = context.read_with_layout(read).await?;
    if let [(only, _)] = orders.as_slice()
        && !layout.q.is_empty()
        && next.is_none()
    {
        return Ok(redirect(&order_path(&only.order_id)));
    }
    let field = |name: &str| context.field(name).to_owned();
    let day = |name: &str| context.field(name).chars().take(DAY).collect();
    Ok(html(&Page {
        orders,
        selects: selects(&context),
        channel: field("channel"),
        from: day("from"),
        to: day("to"),
        filters: filters(&context),
        next: next.as_ref().map(Cursor::encode),
        layout,
    }))
}

/// The period and the cursor of a request.
pub fn window(context: &DeskContext) -> Result<Window, Problem> {
    // `desk.js` appends the user's UTC offset, as in 2026-12-17+13:00. Without one, the range
    // covers that date in every time zone.
    let bound = |name: &str, time: &str, anywhere: &str| {
        let read = |text: &str| {
            let wrong = || {
                Problem::new(
                    Code::InvalidParameter,
                    format!("'{name}' must be a date such as 2026-12-17."),
                )
            };
            let (day, offset) = text.split_at_checked(DAY).ok_or_else(wrong)?;
            let offset = if offset.is_empty() { anywhere } else { offset };
            parse_timestamp(&format!("{day}T{time}{offset}")).ok_or_else(wrong)
        };
        Some(context.field(name))
            .filter(|text| !text.is_empty())
            .map(read)
            .transpose()
    };
    Ok(Window {
        from: bound("from", "00:00:00", "+14:00")?,
        // The last date is inclusive. Timestamps have microsecond precision, so all are before this.
        to: bound("to", "23:59:59.999999999", "-12:00")?.map(|to| to.min(LAST)),
        after: Cursor::decode(context.field("after")),
    })
}

/// The search term and the filters.
#[derive(Clone)]
struct Criteria {
    q: Option<String>,
    filter: Filter,
}

impl Criteria {
    fn of(context: &DeskContext) -> Result<Criteria, Problem> {
        let text =
            |name: &str| Some(context.field(name).to_owned()).filter(|text| !text.is_empty());
        let Window { from, to, after } = window(context)?;
        let filter = Filter {
            status: Status::from_text(context.field("status")),
            payment: PaymentStatus::from_text(context.field("payment")),
            debtor: match context.field("owed") {
                "to_customers" => Some(Debtor::Shop),
                "by_customers" => Some(Debtor::Customer),
                _ => None,
            },
            fulfilment: Fulfilment::from_text(context.field("shipping")),
            verdict: Verdict::from_text(context.field("verdict")),
            channel: text("channel"),
            from,
            to,
            after,
            ..Filter::default()
        };
        Ok(Criteria {
            q: text("q"),
            filter,
        })
    }

    fn page(&self, db: &mut Db, tenant_id: &TenantId, limit: i64) -> Result<search::Page, DbError> {
        let ids = self
            .q
            .as_ref()
            .map(|q| search::orders(db, tenant_id, q, Keys::OfTenant))
            .transpose()?;
        search::page(
            db,
            tenant_id,
            &Filter {
                ids,
                ..self.filter.clone()
            },
            limit,
        )
    }
}

/// `GET /desk/orders.csv`: streams the newest matching orders, at the pace of the client.
pub async fn download(context: DeskContext) -> Result<HttpResponse, Problem> {
    let criteria = Criteria::of(&context)?;
    audit_log::record_export(&context, "orders.csv", &FILTERS).await?;

    let begin = Download {
        criteria,
        left: MAX_EXPORT,
        context,
    };
    let columns = [
        "order",
        "number",
        "customer",
        "channel",
        "status",
        "erpReference",
        "createdAt",
        "currency",
        "total",
    ];
    csv::download("orders.csv", &columns, begin, Download::next_batch).await
}

/// A CSV export in progress.
struct Download {
    context: DeskContext,
    criteria: Criteria,
    /// How many more orders it may contain.
    left: i64,
}

impl Download {
    /// The next batch of CSV rows, and the export's state if more may follow.
    async fn next_batch(mut self) -> Result<(Bytes, Option<Download>), Problem> {
        let criteria = self.criteria.clone();
        let limit = self.left.min(BATCH_SIZE);
        let read = move |db: &mut Db, tenant_id: &TenantId| {
            let page = criteria.page(db, tenant_id, limit)?;
            Ok((queries::listed(db, tenant_id, &page.ids)?, page.next))
        };
        let (orders, next) = self.context.read(read).await?;
        let mut table = String::new();
        for order in &orders {
            let erp_reference = order.erp_reference.as_deref();
            let created_at = db::rfc3339(order.created_at);
            let names = [
                order.order_id.as_str(),
                &order.number,
                &order.customer,
                &order.channel,
                order.status.as_str(),
            ];
            let rest = [
                erp_reference.unwrap_or_default(),
                &created_at,
                &order.currency,
            ];
            csv::row_with_numbers(&mut table, &[&names[..], &rest].concat(), &[order.gross]);
        }
        self.left -= i64::try_from(orders.len()).unwrap_or(self.left);
        self.criteria.filter.after = next;
        let has_more = self.left > 0 && self.criteria.filter.after.is_some();
        Ok((table.into(), has_more.then_some(self)))
    }
}

/// The request's filters as a query string, without the cursor.
fn filters(context: &DeskContext) -> String {
    let filled = FILTERS
        .iter()
        .map(|name| (name, context.field(name)))
        .filter(|(_, value)| !value.is_empty());
    let pairs: Vec<String> = filled
        .map(|(name, value)| format!("{name}={}", utf8_percent_encode(value, NON_ALPHANUMERIC)))
        .collect();
    pairs.join("&")
}
