//! `/desk/audit-log`: the audit log of operator decisions and security events.

use actix_web::HttpResponse;
use askama::Template;
use connector::erp::mapping::Source;
use order_service::access::audit_log::Decision;
use order_service::access::audit_log::security::{self, Action};
use order_service::db::Cursor;
use order_service::id::{ClientId, OrderId};
use order_service::issues::health::ConnectionId;
use order_service::orders::rows::order::excerpt;
use order_service::problem::Problem;

use super::display::{DisplayTime, decision};
use super::layout::Layout;
use super::queries::{self, Decided, Entry};
use super::request::{DeskContext, html};

/// The decisions that store an amount or an answer where others store the ERP's number.
const DECISIONS_WITH_VALUE: [&str; 5] = [
    "record payment",
    "record refund",
    "record reversal",
    "record return",
    "answer",
];

/// How many characters of a filter the entry of an export keeps: the length of a channel.
const MAX_FILTER: usize = 64;

/// Entries per page.
const LIMIT: i64 = 100;

#[derive(Template)]
#[template(path = "audit_log.html")]
struct Page {
    layout: Layout,
    decisions: Vec<Row>,
    next: Option<String>,
}

struct Row {
    at: DisplayTime,
    who: ClientId,
    what: String,
    why: String,
    order: Option<Entry>,
    /// What it is about, if that is no order of ours.
    subject: String,
}

/// `GET /desk/audit-log`.
pub async fn show(context: DeskContext) -> Result<HttpResponse, Problem> {
    let after = Cursor::decode(context.field("after"));
    let (layout, (decided, orders, shop_orders, next)) = context
        .read_with_layout(move |db, tenant_id| {
            let mut decided = queries::decisions(db, tenant_id, after.as_ref(), LIMIT + 1)?;
            // A target that is no order matches no row.
            let targets: Vec<OrderId> = ids(&decided).into_iter().map(OrderId::from).collect();
            let targets: Vec<&OrderId> = targets.iter().collect();
            let fitting =
                i64::try_from(excerpt::fitting(db, tenant_id, &targets)?).unwrap_or(LIMIT);
            let cursor = |(made, _): &Decided| Cursor {
                created_at: made.at,
                id: made.decision_id.clone(),
            };
            let next = Cursor::cut(&mut decided, fitting.min(LIMIT), cursor);
            let orders = queries::entries(db, tenant_id, &targets[..decided.len()])?;
            let shop_orders = queries::shop_orders(db, tenant_id, &ids(&decided))?;
            Ok((decided, orders, shop_orders, next))
        })
        .await?;
    let decision_row = |(made, about): Decided| Row {
        at: DisplayTime(made.at),
        subject: setting(&made.decision, &about)
            .or_else(|| shop_orders.get(&about).cloned())
            .unwrap_or_default(),
        who: made.client_id,
        what: match &made.erp_reference {
            Some(target) if made.decision == "map" => format!("mapped to {target}"),
            Some(target) if made.decision == "unmap" => format!("mapping to {target} removed"),
            Some(value) if DECISIONS_WITH_VALUE.contains(&made.decision.as_str()) => {
                format!("{}: {value}", decision(&made.decision))
            }
            Some(name) => format!("{} as {name}", decision(&made.decision)),
            None => decision(&made.decision).to_owned(),
        },
        why: made.reason.unwrap_or_default(),
        order: orders.get(about.as_str()).cloned(),
    };
    let decisions = decided
        .into_iter()
        .map(|(made, about)| match Action::from_text(&made.decision) {
            Some(action) if about == security::TARGET => security_row(action, made),
            _ => decision_row((made, about)),
        })
        .collect();
    Ok(html(&Page {
        layout,
        decisions,
        next: next.as_ref().map(Cursor::encode),
    }))
}

fn security_row(action: Action, made: Decision) -> Row {
    let subject = made.erp_reference.unwrap_or_default();
    let (what, subject) = match action {
        Action::SignedIn => ("signed in", subject),
        Action::Exported => ("exported", subject),
        Action::KeyAdded => ("key added", format!("Client {subject}")),
        Action::KeyRevoked => ("key revoked", format!("Client {subject}")),
        Action::PersonAdded => ("access granted", format!("Person {subject}")),
        Action::PersonRemoved => ("access removed", format!("Person {subject}")),
        Action::ProductsCreated => ("created in the ERP", format!("Products: {subject}")),
        Action::ConnectionChanged => {
            let label = ConnectionId::from_text(&subject).map(|connection| connection.label());
            ("connection changed", label.unwrap_or(subject))
        }
    };

    Row {
        at: DisplayTime(made.at),
        who: made.client_id,
        what: what.to_owned(),
        why: made.reason.unwrap_or_default(),
        order: None,
        subject,
    }
}

/// Records that the operator is about to download the file in the request's path, and returns its
/// name. No entry means no file. `filters` are the names of the query's fields that select its rows.
pub async fn record_export(context: &DeskContext, filters: &[&str]) -> Result<String, Problem> {
    // The entry is permanent, so no other site may cause one in the operator's name.
    crate::request::refuse_link_from_other_site(&context.request)?;

    let who = context.who.client_id.clone();
    let route = context.request.match_info().as_str();
    let file = route.rsplit('/').next().unwrap_or_default().to_owned();
    let detail = describe_filters(context, filters);
    let trace_id = context.trace_id();

    let recorded = context
        .state
        .write(&context.who.tenant_id, move |db, tenant_id| {
            let event = security::Event {
                tenant_id,
                who: &who,
                action: Action::Exported,
                subject: &file,
                detail: &detail,
                trace_id: Some(&trace_id),
            };
            security::record(db, &event)?;
            Ok(file)
        })
        .await;
    recorded.map_err(|error| error.problem(&context.trace_id()))
}

/// The filters of an export, such as `from 2026-12-01, status cancelled`.
fn describe_filters(context: &DeskContext, filters: &[&str]) -> String {
    let mut phrases = Vec::new();
    for &name in filters {
        let value = model::text::truncated(context.field(name), MAX_FILTER);
        if value.is_empty() {
            continue;
        }

        // A search term often names a customer, and no erasure would find it in the audit log.
        if name == "q" {
            phrases.push("a search".to_owned());
        } else {
            phrases.push(format!("{name} {value}"));
        }
    }

    if phrases.is_empty() {
        return "no filter".to_owned();
    }
    phrases.join(", ")
}

/// The name of the mapping or connection that a decision is about.
fn setting(decision: &str, target: &str) -> Option<String> {
    match decision {
        "map" | "unmap" => Source::from_text(target).map(|source| source.label()),
        "pause" | "resume" => ConnectionId::from_text(target).map(|connection| connection.label()),
        // An order that was never imported has only its name in the shop.
        "erase" => Some(target.to_owned()),
        _ => None,
    }
}

fn ids(decided: &[Decided]) -> Vec<&str> {
    decided.iter().map(|(_, about)| about.as_str()).collect()
}
