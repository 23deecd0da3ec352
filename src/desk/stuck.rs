//! `/desk/stuck`: the issues, grouped by cause, and the bulk retry with its preview.

use actix_web::HttpResponse;
use askama::Template;

use super::actions;
use super::cases::{Case, CaseData};
use super::display::{DisplayTime, span};
use super::layout::{Layout, with_done};
use super::request::{DeskContext, desk_path, ok, redirect, render};
use crate::connectors::Gateways;
use crate::db::{self, Db, DbError};
use crate::issues;
use crate::outbox::stuck::Stuck;
use crate::problem::Problem;
use crate::shop::issues::ShopEntry;
use crate::store::order::excerpt;

/// The maximum number of issues on a page or in a bulk retry.
const LIMIT: i64 = 500;

/// Cases shown per cause, unless the page is filtered by cause.
const SHOWN: usize = 10;

#[derive(Template)]
#[template(path = "stuck.html")]
struct Page {
    layout: Layout,
    groups: Vec<Group>,
    shop_issues: Vec<ShopIssue>,
    cause: String,
    shown: i64,
}

/// An inbox issue.
struct ShopIssue {
    delivery_id: String,
    /// The shop's id of the order.
    order: String,
    /// Our order id, if the order exists.
    order_id: Option<String>,
    channel: String,
    text: String,
    allows_import: bool,
    since: DisplayTime,
    customer: String,
    amount: String,
    /// The order's URL in the shop's admin.
    link: Option<String>,
}

impl ShopIssue {
    fn of(entry: ShopEntry) -> ShopIssue {
        ShopIssue {
            text: entry.text(),
            allows_import: entry.allows_import(),
            delivery_id: entry.issue_id,
            order: entry.summary.number.or(entry.external_order_id).unwrap_or_else(|| "no order".to_owned()),
            order_id: entry.order_id,
            channel: entry.channel,
            since: DisplayTime(entry.since),
            customer: entry.summary.customer.unwrap_or_default(),
            amount: entry.summary.amount.unwrap_or_default(),
            // The link comes from the shop, and a browser would also follow `javascript:`.
            link: entry.summary.link.filter(|link| link.starts_with("https://") || link.starts_with("http://")),
        }
    }
}

/// Cases with one cause.
struct Group {
    cause: String,
    /// The remote system's error message; without its numbers if these differ between cases.
    text: String,
    cases: Vec<Case>,
    /// How many cases are not shown.
    more: usize,
    /// How many cases are safe to retry.
    safe: usize,
    /// The age of the oldest case.
    oldest: String,
}

#[derive(Template)]
#[template(path = "stuck_retry.html")]
struct Preview {
    layout: Layout,
    cause: String,
    safe: Vec<Case>,
    unsafe_ones: Vec<Case>,
    back: String,
}

impl Group {
    /// The cases that are shown.
    fn shown(&self) -> &[Case] {
        &self.cases[..self.cases.len() - self.more]
    }
}

impl Preview {
    /// The sections of the preview, with their headings.
    fn parts(&self) -> [(&'static str, &[Case]); 2] {
        [("Will be retried", &self.safe), ("Will not be retried", &self.unsafe_ones)]
    }
}

/// `GET /desk/stuck`.
pub async fn show(context: DeskContext) -> Result<HttpResponse, Problem> {
    let (cause, gateways) = (context.field("cause").to_owned(), context.gateways());
    let page = context.build_page(move |db, tenant_id, layout| {
        let (messages, mut from_shop) = issues::split(issues::list(db, tenant_id, None, LIMIT)?);
        let cases = cases_of(db, tenant_id, messages, &cause, &gateways)?;
        from_shop.retain(|_| cause.is_empty());
        Ok(render(&page(layout, &cause, cases, from_shop)))
    });
    page.await.map(ok)
}

/// Builds the page. `only` is a cause to filter by, or empty.
fn page(layout: Layout, only: &str, cases: Vec<Case>, from_shop: Vec<ShopEntry>) -> Page {
    let shown = i64::try_from(cases.len() + from_shop.len()).unwrap_or(LIMIT);
    let mut groups: Vec<(String, Vec<Case>)> = Vec::new();
    for case in cases {
        match groups.iter_mut().find(|(cause, _)| *cause == case.cause) {
            Some((_, cases)) => cases.push(case),
            None => groups.push((case.cause.clone(), vec![case])),
        }
    }
    let text = |cause: &str, cases: &[Case]| {
        // A case listed below its order has a different message.
        let mut details = cases.iter().filter(|case| !case.is_below).map(|case| &case.stuck.detail);
        let first = details.next().map_or(cause, String::as_str);
        if details.all(|detail| detail == first) { first.to_owned() } else { cause.to_owned() }
    };
    let group = |(cause, cases): (String, Vec<Case>)| Group {
        text: text(&cause, &cases),
        safe: cases.iter().filter(|case| case.safety.is_safe()).count(),
        more: if only.is_empty() { cases.len().saturating_sub(SHOWN) } else { 0 },
        oldest: cases
            .iter()
            .map(|case| case.stuck.since)
            .min()
            .map(|oldest| span(layout.now - oldest))
            .unwrap_or_default(),
        cause,
        cases,
    };
    let groups = groups.into_iter().map(group).collect();
    let shop_issues = from_shop.into_iter().map(ShopIssue::of).collect();
    Page { groups, shop_issues, cause: only.to_owned(), shown, layout }
}

/// `GET /desk/stuck/retry`: the preview of a bulk retry.
pub async fn preview(context: DeskContext) -> Result<HttpResponse, Problem> {
    let (cause, gateways) = (context.field("cause").to_owned(), context.gateways());
    let back = desk_path(context.field("back")).to_owned();
    let page = context.build_page(move |db, tenant_id, layout| {
        let cases = find(db, tenant_id, &cause, &gateways)?;
        let (safe, unsafe_ones) = cases.into_iter().partition(|case| case.safety.is_safe());
        Ok(render(&Preview { layout, cause, safe, unsafe_ones, back }))
    });
    page.await.map(ok)
}

/// `POST /desk/stuck/retry`: retries every matching case that is safe, each as its own command. The
/// keys are derived from the form's, so a double click has one effect.
pub async fn retry(context: DeskContext) -> Result<HttpResponse, Problem> {
    let (cause, gateways) = (context.field("cause").to_owned(), context.gateways());
    let safe = context.build_page(move |db, tenant_id, _| {
        let safe = find(db, tenant_id, &cause, &gateways)?.into_iter().filter(|case| case.safety.is_safe());
        Ok(safe.map(|case| (case.stuck.operation_id, db::rfc3339(case.stuck.since))).collect::<Vec<_>>())
    });
    for (operation_id, since) in &safe.await? {
        let key = format!("{}.{operation_id}", context.field("key"));
        let tried = actions::submit_retry(&context, (operation_id, since), &key).await;
        // Other rejections are ignored: another operator may have resolved the case meanwhile.
        if let Err(problem) = tried
            && (problem.status() >= 500 || problem.status() == 403)
        {
            return Err(problem);
        }
    }
    Ok(redirect(&with_done("/desk/stuck", "bulk")))
}

/// The outbox issues, filtered by `cause` unless it is empty.
fn find(db: &mut Db, tenant_id: &str, cause: &str, gateways: &Gateways) -> Result<Vec<Case>, DbError> {
    let (messages, _) = issues::split(issues::list(db, tenant_id, None, LIMIT)?);
    cases_of(db, tenant_id, messages, cause, gateways)
}

fn cases_of(
    db: &mut Db,
    tenant_id: &str,
    stuck: Vec<Stuck>,
    cause: &str,
    gateways: &Gateways,
) -> Result<Vec<Case>, DbError> {
    let ids: Vec<&str> = stuck.iter().map(|stuck| stuck.order_id.as_str()).collect();
    let fitting = excerpt::fitting(db, tenant_id, &ids)?;
    let mut cases = CaseData::read(db, tenant_id, stuck.into_iter().take(fitting).collect())?.into_cases(gateways);
    cases.retain(|case| cause.is_empty() || case.cause.trim() == cause);
    Ok(cases)
}
