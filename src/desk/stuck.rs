//! `/desk/stuck`: what waits for a person, grouped by its cause; and everything that is safe tried again at once, after a look at
//! what that would be.

use actix_web::HttpResponse;
use askama::Template;

use super::act;
use super::cases::{Case, Found};
use super::door::{Visit, go_to, ok, own_path, written};
use super::frame::{Frame, with_done};
use super::words::{Moment, span};
use crate::db::{self, Db, DbError};
use crate::erp::Gateways;
use crate::issues;
use crate::order::excerpt;
use crate::outbox::stuck::Stuck;
use crate::problem::Problem;
use crate::shop::issues::ShopEntry;

/// The most cases of a page, and of one decision about many.
const LIMIT: i64 = 500;

/// The cases that are shown of each cause, unless only one cause is looked at.
const SHOWN: usize = 10;

#[derive(Template)]
#[template(path = "stuck.html")]
struct Page {
    frame: Frame,
    groups: Vec<Group>,
    sent: Vec<Sent>,
    cause: String,
    shown: i64,
}

/// Something that a shop sent, and that waits for a person.
struct Sent {
    delivery_id: String,
    /// The shop's id of the order.
    order: String,
    /// Ours, where there is one.
    order_id: Option<String>,
    channel: String,
    words: String,
    allows_import: bool,
    since: Moment,
    customer: String,
    amount: String,
    /// Where the order is in the shop's admin.
    link: Option<String>,
}

impl Sent {
    fn of(entry: ShopEntry) -> Sent {
        Sent {
            words: entry.text(),
            allows_import: entry.allows_import(),
            delivery_id: entry.issue_id,
            order: entry.summary.number.or(entry.external_order_id).unwrap_or_else(|| "no order".to_owned()),
            order_id: entry.order_id,
            channel: entry.channel,
            since: Moment(entry.since),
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
    /// What the other side said; without its numbers, where these differ.
    words: String,
    cases: Vec<Case>,
    /// How many more there are than are shown.
    more: usize,
    /// How many of them can be tried again without a look.
    safe: usize,
    /// For how long the oldest has waited.
    oldest: String,
}

#[derive(Template)]
#[template(path = "stuck_retry.html")]
struct Preview {
    frame: Frame,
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
    /// What happens to which cases.
    fn parts(&self) -> [(&'static str, &[Case]); 2] {
        [("These are tried again", &self.safe), ("These stay as they are", &self.unsafe_ones)]
    }
}

/// `GET /desk/stuck`.
pub async fn show(visit: Visit) -> Result<HttpResponse, Problem> {
    let (cause, gateways) = (visit.field("cause").to_owned(), visit.gateways());
    let page = visit.make(move |db, tenant_id, frame| {
        let (messages, mut sent) = issues::split(issues::list(db, tenant_id, None, LIMIT)?);
        let cases = cases_of(db, tenant_id, messages, &cause, &gateways)?;
        sent.retain(|_| cause.is_empty());
        Ok(written(&page(frame, &cause, cases, sent)))
    });
    page.await.map(ok)
}

/// The page of what waits; `only` names one cause, or is empty.
fn page(frame: Frame, only: &str, cases: Vec<Case>, sent: Vec<ShopEntry>) -> Page {
    let shown = i64::try_from(cases.len() + sent.len()).unwrap_or(LIMIT);
    let mut groups: Vec<(String, Vec<Case>)> = Vec::new();
    for case in cases {
        match groups.iter_mut().find(|(cause, _)| *cause == case.cause) {
            Some((_, cases)) => cases.push(case),
            None => groups.push((case.cause.clone(), vec![case])),
        }
    }
    let words = |cause: &str, cases: &[Case]| {
        // What stands below an order has words of its own.
        let mut said = cases.iter().filter(|case| !case.is_below).map(|case| &case.stuck.detail);
        let first = said.next().map_or(cause, String::as_str);
        if said.all(|said| said == first) { first.to_owned() } else { cause.to_owned() }
    };
    let group = |(cause, cases): (String, Vec<Case>)| Group {
        words: words(&cause, &cases),
        safe: cases.iter().filter(|case| case.verdict.is_safe()).count(),
        more: if only.is_empty() { cases.len().saturating_sub(SHOWN) } else { 0 },
        oldest: cases
            .iter()
            .map(|case| case.stuck.since)
            .min()
            .map(|oldest| span(frame.now - oldest))
            .unwrap_or_default(),
        cause,
        cases,
    };
    let groups = groups.into_iter().map(group).collect();
    let sent = sent.into_iter().map(Sent::of).collect();
    Page { groups, sent, cause: only.to_owned(), shown, frame }
}

/// `GET /desk/stuck/retry`: what would be tried again, before it is.
pub async fn preview(visit: Visit) -> Result<HttpResponse, Problem> {
    let (cause, gateways) = (visit.field("cause").to_owned(), visit.gateways());
    let back = own_path(visit.field("back")).to_owned();
    let page = visit.make(move |db, tenant_id, frame| {
        let cases = find(db, tenant_id, &cause, &gateways)?;
        let (safe, unsafe_ones) = cases.into_iter().partition(|case| case.verdict.is_safe());
        Ok(written(&Preview { frame, cause, safe, unsafe_ones, back }))
    });
    page.await.map(ok)
}

/// `POST /desk/stuck/retry`: tries everything again that matches and is safe, each as a command of its own. Two clicks have the same
/// keys, and so one effect.
pub async fn retry(visit: Visit) -> Result<HttpResponse, Problem> {
    let (cause, gateways) = (visit.field("cause").to_owned(), visit.gateways());
    let safe = visit.make(move |db, tenant_id, _| {
        let safe = find(db, tenant_id, &cause, &gateways)?.into_iter().filter(|case| case.verdict.is_safe());
        Ok(safe.map(|case| (case.stuck.operation_id, db::rfc3339(case.stuck.since))).collect::<Vec<_>>())
    });
    for (operation_id, since) in &safe.await? {
        let key = format!("{}.{operation_id}", visit.field("key"));
        let tried = act::submit_retry(&visit, (operation_id, since), &key).await;
        // Somebody else may have decided meanwhile.
        if let Err(problem) = tried
            && (problem.status() >= 500 || problem.status() == 403)
        {
            return Err(problem);
        }
    }
    Ok(go_to(&with_done("/desk/stuck", "bulk")))
}

/// What waits; of one cause, where that is not empty.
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
    let mut cases = Found::read(db, tenant_id, stuck.into_iter().take(fitting).collect())?.judge(gateways);
    cases.retain(|case| cause.is_empty() || case.cause.trim() == cause);
    Ok(cases)
}
