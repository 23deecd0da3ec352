//! The issue that asks whether the webhooks of another site are the shop's.

use connector::shop::ShopConnector;

use super::{Issue, IssueCode, of_shop};
use crate::connections::shop::events::Event;
use crate::connections::shop::{self, Shop, senders};
use crate::db::{Db, DbError, LOCK_WAIT};
use crate::id::TenantId;

/// The most orders that the issue lists.
const LISTED_ORDERS: u8 = 50;

/// Decides about a signed webhook from a sender that `shop` didn't accept when it was read. Returns
/// `true` if the caller should go on with the webhook. Otherwise, its `event` is kept for an
/// operator, unless one has already said that the sender is a copy.
pub(crate) fn admit(
    db: &mut Db,
    shop: &Shop,
    connector: &dyn ShopConnector,
    sender: &str,
    event: Option<&Event>,
) -> Result<bool, DbError> {
    db.transaction(LOCK_WAIT, |db| {
        let Some(shop) = shop::lock(db, &shop.tenant_id, &shop.channel)? else {
            return Ok(false);
        };
        if shop.accepts(connector, sender) {
            return Ok(true);
        }
        if shop.addresses().next().is_none() {
            senders::accept(db, &shop, sender)?;
            return Ok(true);
        }

        let issue = about(sender);
        if of_shop::is_closed(db, &shop, &issue)? {
            return Ok(false);
        }
        if let Some(event) = event {
            senders::keep(db, event.clone(), sender)?;
        }

        let order_ids = senders::kept_orders(db, &shop, sender, i64::from(LISTED_ORDERS) + 1)?;
        of_shop::add_or_update(db, &shop, &listing(issue, order_ids))?;
        Ok(false)
    })
}

/// Accepts the sender of an open issue from now on, queues its webhooks, and ends the issue.
/// Returns `false` if the shop has been removed.
pub(super) fn accept(
    db: &mut Db,
    tenant_id: &TenantId,
    channel: &str,
    issue: &Issue,
) -> Result<bool, DbError> {
    let Some(shop) = shop::lock(db, tenant_id, channel)? else {
        return Ok(false);
    };

    senders::accept(db, &shop, &issue.subject)?;
    of_shop::end(db, &shop, issue)?;
    Ok(true)
}

/// Queues the webhooks of each sender that has become the shop's address, and ends its issue. Call
/// it in the transaction that saves the shop.
pub fn follow_address(
    db: &mut Db,
    shop: &Shop,
    connector: &dyn ShopConnector,
) -> Result<(), DbError> {
    for (issue, _) in of_shop::with_code(db, shop, IssueCode::WebhookFromOtherSite)? {
        if shop.accepts(connector, &issue.subject) {
            senders::queue(db, shop, &issue.subject)?;
            of_shop::end(db, shop, &issue)?;
        }
    }
    Ok(())
}

/// Deletes the webhooks of an issue that an operator is closing.
pub(super) fn dismiss(
    db: &mut Db,
    tenant_id: &TenantId,
    channel: &str,
    issue: &Issue,
) -> Result<(), DbError> {
    // Without the lock, a webhook that arrives just now would be kept for ever.
    shop::lock(db, tenant_id, channel)?;
    senders::discard(db, tenant_id, channel, &issue.subject)
}

fn about(sender: &str) -> Issue {
    Issue::new(IssueCode::WebhookFromOtherSite)
        .subject(sender)
        .value(sender)
}

fn listing(issue: Issue, mut order_ids: Vec<String>) -> Issue {
    if order_ids.is_empty() {
        return issue;
    }

    if let Some(unlisted) = order_ids.get_mut(usize::from(LISTED_ORDERS)) {
        "and more".clone_into(unlisted);
    }
    issue.detail(&format!(
        "The waiting orders have these IDs: {}.",
        order_ids.join(", ")
    ))
}
