//! `/desk/orders`: the order list, with search and filters.

use actix_web::HttpResponse;
use askama::Template;
use order_service::api::search::{self, Situation};
use order_service::db::{Cursor, Db, DbError};
use order_service::id::TenantId;
use order_service::orders::rows::order::{Fulfilment, PaymentStatus, Status, channels};
use order_service::orders::rows::order_check::Verdict;
use order_service::problem::Problem;
use percent_encoding::{NON_ALPHANUMERIC, utf8_percent_encode};

use super::badge;
use super::layout::Layout;
use super::links::order_path;
use super::queries::{self, Entry};
use super::request::{DeskContext, html, redirect};

pub mod criteria;
pub mod export;

use criteria::{Criteria, FILTERS, NO_CHANNEL};

/// Orders per page.
const LIMIT: i64 = 50;

/// A page scans on while it's empty, up to this many times the rows of one query.
const MAX_SCANS: usize = 4;

/// How many channels the filter offers. Clients can create any number.
const MAX_CHANNELS: usize = 200;

#[derive(Template)]
#[template(path = "orders.html")]
struct Page {
    layout: Layout,
    orders: Vec<(Entry, badge::Badges)>,
    selects: [Select; 7],
    currency: String,
    from: String,
    to: String,
    /// The filters as a query string.
    filters: String,
    next: Option<String>,
}

impl Page {
    fn filters_in_use(&self) -> usize {
        let selected = self.selects.iter().map(|select| &select.selected);
        let values = selected.chain([&self.currency, &self.from, &self.to]);
        values.filter(|value| !value.is_empty()).count()
    }
}

/// A filter with a fixed set of values.
struct Select {
    name: &'static str,
    label: &'static str,
    /// Each value with its label.
    options: Vec<(String, String)>,
    selected: String,
}

fn selects(context: &DeskContext, mut channels: Vec<String>) -> [Select; 7] {
    fn options<T: Copy + ToString>(
        all: &[T],
        badge: fn(T) -> badge::Badge,
    ) -> Vec<(String, String)> {
        all.iter()
            .map(|value| (value.to_string(), badge(*value).1.to_owned()))
            .collect()
    }
    let fixed = |all: [(&str, &str); 2]| all.map(|(value, label)| (value.into(), label.into()));

    for channel in channels.iter_mut().filter(|channel| channel.is_empty()) {
        NO_CHANNEL.clone_into(channel);
    }
    let selected = context.field("channel");
    if !selected.is_empty() && !channels.iter().any(|channel| channel == selected) {
        channels.push(selected.to_owned());
    }

    let statuses = [
        options(Situation::ALL, badge::of_situation),
        options(Status::ALL, badge::of_status),
    ];
    let all = [
        ("status", "Status", statuses.concat()),
        (
            "payment",
            "Payment",
            options(PaymentStatus::ALL, badge::of_payment),
        ),
        (
            "owed",
            "Money owed",
            fixed([
                ("to_customers", "To customers"),
                ("by_customers", "By customers"),
            ])
            .into(),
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
        (
            "channel",
            "Channel",
            channels
                .into_iter()
                .map(|name| (name.clone(), name))
                .collect(),
        ),
        (
            "received",
            "Received",
            fixed([("day", "Last 24 hours"), ("month", "Last 30 days")]).into(),
        ),
    ];
    all.map(|(name, label, options)| Select {
        name,
        label,
        options,
        selected: context.field(name).to_owned(),
    })
}

/// `GET /desk/orders`. A search from the page header that has a single match redirects to that
/// order.
pub async fn show(context: DeskContext) -> Result<HttpResponse, Problem> {
    let criteria = Criteria::of(&context)?;
    let read = move |db: &mut Db, tenant_id: &TenantId| {
        let page = first_page_with_orders(db, tenant_id, criteria)?;
        let orders = queries::listed(db, tenant_id, &page.ids)?;
        let orders = queries::with_badges(db, tenant_id, orders)?;
        Ok((
            orders,
            page.next,
            channels::list(db, tenant_id, MAX_CHANNELS)?,
        ))
    };
    let (layout, (orders, next, channels)) = context.read_with_layout(read).await?;

    // The form of the filters sends all its fields, even the empty ones.
    let is_sent = |name: &&str| context.values(name).next().is_some();
    let is_plain_search = !layout.q.is_empty() && !FILTERS[1..].iter().any(is_sent);
    if let [(only, _)] = orders.as_slice()
        && is_plain_search
        && next.is_none()
        && !layout.is_later_page()
    {
        return Ok(redirect(&order_path(&only.order_id)));
    }

    let field = |name: &str| context.field(name).to_owned();
    Ok(html(&Page {
        orders,
        selects: selects(&context, channels),
        currency: field("currency"),
        from: field("from"),
        to: field("to"),
        filters: filters(&context),
        next: next.as_ref().map(Cursor::encode),
        layout,
    }))
}

fn first_page_with_orders(
    db: &mut Db,
    tenant_id: &TenantId,
    criteria: Criteria,
) -> Result<search::Page, DbError> {
    let mut filter = criteria.resolve(db, tenant_id)?;
    let mut page = search::page(db, tenant_id, &filter, LIMIT)?;
    for _ in 1..MAX_SCANS {
        if !page.ids.is_empty() || page.next.is_none() {
            break;
        }
        filter.after = page.next;
        page = search::page(db, tenant_id, &filter, LIMIT)?;
    }
    Ok(page)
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
