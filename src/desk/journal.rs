//! `/desk/journal`: who decided what, when and why.

use actix_web::HttpResponse;
use askama::Template;

use super::door::{Visit, html};
use super::frame::Frame;
use super::queries::{self, Decided, Entry};
use super::words::{Moment, decision};
use crate::db::Cursor;
use crate::order::excerpt;
use crate::problem::Problem;

/// The entries of a page.
const LIMIT: i64 = 100;

#[derive(Template)]
#[template(path = "journal.html")]
struct Page {
    frame: Frame,
    decisions: Vec<Row>,
    next: Option<String>,
}

struct Row {
    at: Moment,
    who: String,
    what: String,
    why: String,
    order: Option<Entry>,
}

/// `GET /desk/journal`.
pub async fn show(visit: Visit) -> Result<HttpResponse, Problem> {
    let after = Cursor::decode(visit.field("after"));
    let (frame, (decided, orders, next)) = visit
        .look(move |db, tenant_id| {
            let mut decided = queries::decisions(db, tenant_id, after.as_ref(), LIMIT + 1)?;
            let fitting = i64::try_from(excerpt::fitting(db, tenant_id, &ids(&decided))?).unwrap_or(LIMIT);
            let cursor = |(made, _): &Decided| Cursor { created_at: made.at, id: made.decision_id.clone() };
            let next = Cursor::cut(&mut decided, fitting.min(LIMIT), cursor);
            let orders = queries::entries(db, tenant_id, &ids(&decided))?;
            Ok((decided, orders, next))
        })
        .await?;
    let row = |(made, about): Decided| Row {
        at: Moment(made.at),
        who: made.client_id,
        what: match &made.erp_reference {
            Some(name) => format!("{} as {name}", decision(&made.decision)),
            None => decision(&made.decision).to_owned(),
        },
        why: made.reason.unwrap_or_default(),
        order: orders.get(&about).cloned(),
    };
    let decisions = decided.into_iter().map(row).collect();
    Ok(html(&Page { frame, decisions, next: next.as_ref().map(Cursor::encode) }))
}

fn ids(decided: &[Decided]) -> Vec<&str> {
    decided.iter().map(|(_, about)| about.as_str()).collect()
}
