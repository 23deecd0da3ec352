//! `/desk/issues`: the issues, grouped by cause.

use actix_web::HttpResponse;
use askama::Template;
use connector::erp::mapping::Source;
use order_service::connections::connectors::Gateways;
use order_service::db::{Db, DbError};
use order_service::id::TenantId;
use order_service::issues;
use order_service::problem::Problem;

use super::display::{MAX_COUNT, capped_count, counted};
use super::layout::Layout;
use super::request::{DeskContext, ok, render};

pub(super) mod bulk;
pub(super) mod dead_letter_view;
mod money_in_message;
pub(super) mod retry_safety;
pub(super) mod stored_view;

use dead_letter_view::DeadLetterView;
use stored_view::StoredIssueView;

/// The maximum number of issues on the page.
const LIMIT: i64 = 500;

/// A group shows this many of its issues, and the rest on request.
const SHOWN: usize = 10;

#[derive(Template)]
#[template(path = "issues/list.html")]
struct Page {
    layout: Layout,
    groups: Vec<Vec<DeadLetterView>>,
    stored_groups: Vec<Vec<StoredIssueView>>,
    /// How many issues are on the page.
    listed: i64,
    /// How many there are, up to [`MAX_COUNT`].
    total: i64,
}

/// `GET /desk/issues`.
pub async fn show(context: DeskContext) -> Result<HttpResponse, Problem> {
    let gateways = context.gateways();
    let page = context.build_page(move |db, tenant_id, layout| {
        let (dead_letters, stored_issues) = newest(db, tenant_id, &gateways)?;
        Ok(render(&Page {
            layout,
            total: issues::tally(db, tenant_id, MAX_COUNT)?.count,
            listed: i64::try_from(dead_letters.len() + stored_issues.len()).unwrap_or(LIMIT),
            groups: grouped(dead_letters, |one, other| one.cause == other.cause),
            stored_groups: grouped(stored_issues, |one, other| one.topic() == other.topic()),
        }))
    });
    page.await.map(ok)
}

/// The issues that fit on the page, newest first.
pub fn newest(
    db: &mut Db,
    tenant_id: &TenantId,
    gateways: &Gateways,
) -> Result<(Vec<DeadLetterView>, Vec<StoredIssueView>), DbError> {
    let mut found = issues::list(db, tenant_id, None, LIMIT)?;
    let fitting = issues::fitting(db, tenant_id, &found)?;
    found.truncate(fitting);

    let (dead_letters, stored) = issues::split(found);
    Ok((
        dead_letter_view::read(db, tenant_id, dead_letters, gateways)?,
        stored_view::read(db, tenant_id, stored)?,
    ))
}

/// Groups items without changing their order. No group is empty.
fn grouped<T>(items: Vec<T>, is_same: impl Fn(&T, &T) -> bool) -> Vec<Vec<T>> {
    let mut groups: Vec<Vec<T>> = Vec::new();
    for item in items {
        match groups.iter_mut().find(|group| is_same(&group[0], &item)) {
            Some(group) => group.push(item),
            None => groups.push(vec![item]),
        }
    }
    groups
}

impl Page {
    fn total_text(&self) -> String {
        capped_count(self.total)
    }

    fn title(group: &[DeadLetterView]) -> String {
        match &group[0].dead_letter.unmapped {
            Some(source @ Source::Tax(_)) => {
                format!("The ERP needs a tax for the {}", source.label())
            }
            Some(source) => format!("The ERP needs a product for {}", source.label()),
            None => group[0].summary(),
        }
    }

    /// A group can have the issues of several shops, and then doesn't say which.
    fn topic(&self, group: &[StoredIssueView]) -> String {
        let first = &group[0];
        let is_one_shop = group.iter().all(|one| one.links.names == first.links.names);
        let names = if is_one_shop {
            first.links.names
        } else {
            self.layout.names
        };

        names.fill_in(first.topic())
    }

    fn size<T>(group: &[T]) -> String {
        counted(group.len(), "issue")
    }

    /// The issues that are always shown, and the others.
    fn split<T>(group: &[T]) -> (&[T], &[T]) {
        group.split_at(group.len().min(SHOWN))
    }
}
