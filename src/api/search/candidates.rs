//! Narrows a list down through an index, so that its orders are found at any age without a scan.

use super::{Filter, SELECTIVE_LIMIT, Situation, by_state, if_selective};
use crate::db::{Cursor, Db, DbError};
use crate::id::{OrderId, TenantId};
use crate::orders::rows::order::dates;
use crate::orders::rows::order::debts::{self, Debtor};
use crate::orders::rows::order_check::Verdict;
use crate::orders::verdicts::{self, Window};

/// The only orders after the cursor that can match a filter.
pub(super) struct Candidates {
    pub ids: Vec<OrderId>,
    /// The position beyond which there can be others.
    pub end: Option<Cursor>,
}

/// The candidates for a page of `limit` orders, or `None` if no index finds few enough.
pub(super) fn find(
    db: &mut Db,
    tenant_id: &TenantId,
    filter: &Filter,
    limit: i64,
) -> Result<Option<Candidates>, DbError> {
    // With no other condition to fail, the first candidates fill the page.
    let page = (conditions(filter) == 1).then_some(limit + 1);
    let wanted = page.unwrap_or(SELECTIVE_LIMIT);
    let of_sorted = |positions: Vec<Cursor>| match page {
        Some(_) => Some(positions),
        None => if_selective(positions),
    };

    let mut found = None;
    if let Some(verdict) = filter.verdict.filter(|one| *one != Verdict::NotChecked) {
        let window = Window {
            from: filter.from,
            to: filter.to,
            after: filter.after.clone(),
        };
        found = of_sorted(verdicts::list(db, tenant_id, verdict, &window, wanted)?);
    }
    if found.is_none() && filter.situation == Some(Situation::Late) {
        let now = db.now()?;
        let late = dates::late(db, tenant_id, now, SELECTIVE_LIMIT)?;
        found = if_selective(late).map(|late| sorted(late, filter));
    }
    if found.is_none() && filter.debtor == Some(Debtor::Customer) {
        let owed = debts::owed_by_customers(db, tenant_id, SELECTIVE_LIMIT)?;
        found = if_selective(owed).map(|owed| sorted(owed, filter));
    }
    if found.is_none() {
        found = by_state::newest(db, tenant_id, filter, wanted)?.and_then(of_sorted);
    }

    Ok(found.map(|mut positions| {
        let wanted = usize::try_from(wanted).unwrap_or_default();
        positions.truncate(wanted);
        Candidates {
            end: positions
                .last()
                .filter(|_| positions.len() == wanted)
                .cloned(),
            ids: positions.into_iter().map(|one| one.id.into()).collect(),
        }
    }))
}

/// How many conditions a filter has besides the time of creation. Those that one index answers
/// together count as one.
fn conditions(filter: &Filter) -> usize {
    let has_state = filter.status.is_some()
        || filter.payment.is_some()
        || filter.fulfilment.is_some()
        || filter.currency.is_some();
    let conditions = [
        has_state,
        filter.matches.is_some(),
        filter.situation.is_some(),
        // Its candidates are all rejected orders.
        filter.situation == Some(Situation::Closed),
        filter.placed.from.or(filter.placed.to).is_some(),
        filter.debtor.is_some(),
        filter.verdict.is_some(),
        filter.channel.is_some(),
        filter.external_order_id.is_some(),
        filter.customer_id.is_some(),
        filter.changed_since.is_some(),
    ];
    conditions.into_iter().filter(|is_set| *is_set).count()
}

/// The positions that are after the cursor and within the filter's times, newest first.
fn sorted(mut positions: Vec<Cursor>, filter: &Filter) -> Vec<Cursor> {
    let created = dates::Period {
        from: filter.from,
        to: filter.to,
    };
    positions.retain(|one| {
        created.contains(one.created_at) && filter.after.as_ref().is_none_or(|after| one < after)
    });
    positions.sort_unstable_by(|one, other| other.cmp(one));
    positions
}
