//! The question whether a shop's staff ship from there. Its answer becomes a setting of the shop.

use connector::shop::ShippedStatuses;

use super::rechecks::evaluate_again;
use super::{Answer, Issue, IssueCode, StoredIssue, of_shop, orders_with};
use crate::connections::connectors;
use crate::connections::shop::events::Source;
use crate::connections::shop::shipped::{self, ShopShipment, Undecided};
use crate::connections::shop::{self, Shop};
use crate::db::{Db, DbError};
use crate::id::TenantId;
use crate::orders::rows::order_check::queue::{self, Priority};

const QUESTION: IssueCode = IssueCode::CompletedNotShipped;

/// The most orders that the question lists by their IDs.
const LISTED_ORDERS: usize = 80;

/// What the caller of [`ask`] knows about an undecided order.
#[derive(Clone, Copy, Debug)]
pub struct Occasion {
    /// Whether it's a reason to raise the question.
    pub is_due: bool,
    /// Whether it has changed, so that the list of an open question may be out of date.
    pub has_changed: bool,
}

/// Raises, updates or ends a shop's question about its undecided orders, in the caller's transaction.
pub fn ask(db: &mut Db, shop: &Shop, occasion: Occasion) -> Result<(), DbError> {
    let is_open = !of_shop::with_code(db, shop, QUESTION)?.is_empty();
    let needs_list = if is_open {
        occasion.has_changed
    } else {
        occasion.is_due
    };
    if !needs_list {
        return Ok(());
    }

    // An operator may be answering just now.
    let Some(shop) = shop::lock(db, &shop.tenant_id, &shop.channel)? else {
        return Ok(());
    };

    let erp = connectors::capabilities(db, &shop.tenant_id)?;
    let orders = shipped::undecided(db, &shop)?;
    if orders.is_empty() || !erp.reports_shipments {
        return of_shop::set(db, &shop, QUESTION, None);
    }

    let consequence = if erp.validates_deliveries {
        "the service validates the deliveries of these and all later orders in the ERP"
    } else {
        "these and all later orders get an issue until staff record their delivery in the ERP"
    };
    let statuses = ShippedStatuses::read(&shop.settings);
    let advice = format!(
        "If you answer Yes, {consequence}. Choose No if a plugin completes orders on payment. In \
         this shop, does the status '{}' mean that the goods have left?",
        statuses.candidates().join("' or '")
    );

    let question = Issue::new(QUESTION).detail(&list(&orders)).advice(&advice);
    of_shop::add_or_update(db, &shop, &question)
}

fn list(orders: &[Undecided]) -> String {
    let listed = orders.iter().take(LISTED_ORDERS);
    let ids: Vec<&str> = listed.map(|order| &*order.external_order_id).collect();
    let (count, ids) = (orders.len(), ids.join(", "));

    match count {
        1 => format!("So far, that's only the order with the ID {ids}."),
        ..=LISTED_ORDERS => format!("These {count} orders have the IDs {ids}."),
        _ => format!(
            "There are {count} such orders since {}. The oldest have the IDs {ids}.",
            orders[0].created_at.format("%B %Y")
        ),
    }
}

/// Stores an answer in the settings of the question's shop, and applies it to every order that has
/// waited for it. Does nothing for the answer to any other question.
pub(super) fn follow_answer(
    db: &mut Db,
    tenant_id: &TenantId,
    question: &StoredIssue,
    answer: Answer,
) -> Result<(), DbError> {
    let decision = match answer {
        Answer::ShipsFromShop => Some(ShopShipment::Confirmed),
        Answer::ShipsFromNowOn => Some(ShopShipment::LeftToStaff),
        Answer::ShipsFromErp => None,
        _ => return Ok(()),
    };
    let Some(shop) = shop::lock(db, tenant_id, &question.channel)? else {
        return Ok(());
    };
    shipped::set_ships(db, &shop, decision.is_some())?;

    // Only the question that lists the orders can decide about them.
    if question.issue.code == QUESTION && decision.is_some() {
        for order in shipped::undecided(db, &shop)? {
            shipped::decide(db, &shop.order_key(&order.external_order_id), decision)?;
            queue::make_due(db, tenant_id, &[order.reference], Priority::Routine)?;
        }
    }
    of_shop::set(db, &shop, QUESTION, None)?;

    let mut refunded = orders_with(db, &shop, &[IssueCode::RefundedAfterCompletion], i64::MAX)?;
    refunded.extend(question.external_order_id.clone());
    for order_id in refunded {
        evaluate_again(db, &shop.order_key(&order_id), Source::Recheck)?;
    }
    Ok(())
}
