//! Stores the result of an event: its snapshot, its issues, and that it is processed.

use std::time::Duration;

use connector::erp::MessageType;
use connector::shop::Topic;
use ledger::Fulfilment;
use order_service::connections::shop::events::{self, Event, Source};
use order_service::connections::shop::snapshots::{self, ShopOrder};
use order_service::connections::shop::{OrderKey, shipped};
use order_service::db::{self, Db, DbError};
use order_service::id::TenantId;
use order_service::idempotency::Retention;
use order_service::issues::{self, Issue, IssueCode, IssueState, of_shop};
use order_service::orders::lifecycle;
use order_service::orders::rows::order::{self, OrderRow, dates};
use order_service::orders::rows::order_check;
use order_service::outbox::Kind;

use super::{EventJob, checkout, legacy};
use crate::erasure;
use crate::plan::{EventKind, InboxFacts, notice_of_wait};
use crate::queries::{applied_snapshots, event_queue, past_commands, shop_poll};

/// How long an event waits after an internal error, unless news about its order arrives.
const RETRY_DELAY: Duration = Duration::from_secs(30);

impl EventJob<'_> {
    /// Marks the event as processed, and stores the snapshot and the issues, in one transaction.
    /// Does nothing if another process has overtaken the plan.
    pub(super) async fn commit(
        &self,
        key: OrderKey,
        row: ShopOrder,
        is_repeat: bool,
        mut facts: InboxFacts,
        raised: Vec<Issue>,
    ) -> Result<(), DbError> {
        let event = self.event.clone();
        let ttl = self.inbox.response_ttl;
        let key_retention = self.inbox.key_retention;

        // The shop may still send the personal data of an erased order.
        let is_erased = match &facts.ours {
            Some(ours) => ours.erased,
            None => row.erased_at.is_some(),
        };
        if is_erased {
            facts.current.summary.customer = None;
        }

        // An event is kept only if it brought something. An order that waits for the shop is
        // fetched with every poll, and would otherwise fill the table with copies of one snapshot.
        let is_repeated_fetch = is_repeat && event.source == Source::Fetch;
        let is_kept = !event.body.is_empty() && !is_repeated_fetch && !is_erased;

        // An order that is not imported may never be, and needs nothing in the ERP so far.
        let unread_fields = if facts.ours.is_some() {
            self.connector
                .unread_fields(&event.body, &self.shop.settings)
        } else {
            Vec::new()
        };

        // The facts take kilobytes, which every enclosing future would copy.
        let facts = Box::new(facts);

        self.inbox
            .write(self.shop, move |db, shop| {
                let stored = db.transaction(db::LOCK_WAIT, |db| {
                    if !lock_if_current(db, &key, &event, &facts)? {
                        return Ok(None);
                    }

                    let to_review = lock_for_review(db, &key.tenant_id, &facts, &raised)?;
                    let now = db.now()?;

                    // Like a command, this locks the order before it touches the order's issues.
                    if let Some(ours) = &facts.ours
                        && facts.is_done_by_shops_word()
                    {
                        dates::mark_completed_in_shop(db, &key.tenant_id, &ours.order_id)?;
                    }

                    let retention = Retention {
                        response_ttl: ttl,
                        key_retention,
                    };
                    check_goods_again(db, &key.tenant_id, &facts, retention)?;

                    let keep_until = is_kept.then_some(now + ttl);
                    events::complete(db, &event.tenant_id, &event.event_id, keep_until)?;

                    issues::replace(
                        db,
                        &event,
                        &facts.issues,
                        &raised,
                        &facts.current.summary,
                        facts.ours.is_some(),
                        facts.now,
                    )?;
                    for field in &unread_fields {
                        checkout::report(db, shop, &key, field, &facts.current.summary)?;
                    }
                    if shop.has_shipped_on_hold
                        && let Some(notice) = notice_of_wait(&facts)
                    {
                        of_shop::add_once(db, shop, &notice)?;
                    }
                    if let Some(order) = &to_review {
                        order_service::orders::review(db, &key.tenant_id, order)?;
                    }

                    let stored = issues::of_order(db, &key)?;
                    let holds_stock = facts.holds_stock();
                    let lifetime = snapshot_lifetime(&stored, holds_stock, ttl, key_retention);
                    let row = ShopOrder {
                        forget_at: lifetime.map(|lifetime| now + lifetime),
                        holds_stock,
                        has_only_deposit: facts.has_only_deposit(),
                        ..row
                    };
                    applied_snapshots::save(db, &key, &row)?;
                    let shipment = facts.shipment_after_event();
                    if shipment != facts.shipment {
                        shipped::decide(db, &key, shipment)?;
                    }

                    // Only an open issue needs the snapshot of an erased order.
                    if is_erased && lifetime.is_some() {
                        erasure::erase_snapshot(db, &key)?;
                    }

                    Ok(Some(stored))
                })?;

                if stored.is_some_and(|stored| should_poll_now(&facts, &stored)) {
                    shop_poll::poll_after(db, shop, Duration::ZERO)?;
                }
                Ok(())
            })
            .await
    }

    /// Completes an event that names no order. If the event should have been an order and cannot be
    /// read as one, that is an issue.
    pub(super) async fn complete_without_order(&self) -> Result<(), DbError> {
        let event = self.event.clone();
        let ttl = self.inbox.response_ttl;
        let error = if self.topic_of(&event) == Topic::Unrelated {
            None
        } else {
            self.parse(&event.body).err()
        };

        self.inbox
            .write(self.shop, move |db, shop| {
                db.transaction(db::LOCK_WAIT, |db| {
                    let forget_at = db.now()? + ttl;
                    let is_completed =
                        events::complete(db, &event.tenant_id, &event.event_id, Some(forget_at))?;

                    if is_completed && let Some(error) = &error {
                        let issue = Issue::new(IssueCode::EventUnreadable).detail(error);
                        return issues::raise(db, &event, &issue);
                    }
                    Ok(())
                })?;

                // Only a poll can bring the order that this webhook event should have carried.
                if error.is_some() && event.source == Source::Webhook {
                    shop_poll::poll_after(db, shop, Duration::ZERO)?;
                }
                Ok(())
            })
            .await
    }

    /// Leaves the event pending, so that it holds up its own order and no other.
    pub(super) async fn defer(&self, code: IssueCode) -> Result<(), DbError> {
        let event = self.event.clone();
        log::warn!(tenant = event.tenant_id.as_str(), trace_id = event.trace_id(), reason = code.as_str(); "inbox event deferred");
        let issue = Issue::new(code)
            .subject(&event.event_id)
            .value(event.trace_id());
        self.inbox
            .write(self.shop, move |db, _| {
                db.transaction(db::LOCK_WAIT, |db| {
                    if event_queue::defer(db, &event, RETRY_DELAY)? {
                        issues::raise(db, &event, &issue)
                    } else {
                        Ok(())
                    }
                })
            })
            .await
    }
}

/// Locks the event, and returns whether its plan still holds: the event is its order's next one, and
/// the plan has seen every command that was executed for it. Commands take the same lock.
fn lock_if_current(
    db: &mut Db,
    key: &OrderKey,
    event: &Event,
    facts: &InboxFacts,
) -> Result<bool, DbError> {
    if !events::lock_pending(db, &event.tenant_id, &event.event_id)?
        || events::first_pending(db, key)?.as_ref() != Some(&event.event_id)
    {
        return Ok(false);
    }

    let Some(ours) = &facts.ours else {
        let imported = order::by_shop_id(db, &key.tenant_id, &key.channel, &key.external_order_id)?;
        return Ok(imported.is_none());
    };
    let executed = past_commands::of_event(db, event, &ours.order_id)?;
    Ok(executed.len() == facts.executed.len())
}

/// Makes the order's check due if the shop now says something else about its open goods. A request
/// to validate their delivery is withdrawn, and that check decides whether to repeat it.
fn check_goods_again(
    db: &mut Db,
    tenant_id: &TenantId,
    facts: &InboxFacts,
    retention: Retention,
) -> Result<(), DbError> {
    let Some(ours) = &facts.ours else {
        return Ok(());
    };
    let has_news = facts.shipment_after_event() != facts.shipment || facts.needs_check_of_goods();
    if !has_news || ours.ledger.fulfilment() == Fulfilment::Shipped {
        return Ok(());
    }

    order::lock(db, tenant_id, &ours.order_id)?;
    let now = db.now()?;
    let request = Kind::Erp(MessageType::ShippedFromShop);
    lifecycle::withdraw_outdated(db, tenant_id, &ours.order_id, request, retention, now)?;
    order_check::invalidate(db, tenant_id, &ours.order_id, now)
}

/// For how long an order's snapshot is kept from now on. `None` means that it does not expire.
fn snapshot_lifetime(
    issues: &[(Issue, IssueState)],
    holds_stock: bool,
    response_ttl: Duration,
    key_retention: Duration,
) -> Option<Duration> {
    // An open issue is checked again later, which takes the snapshot.
    if issues.iter().any(|(_, state)| *state == IssueState::Open) {
        return None;
    }

    if legacy::has_waiting_payment(issues) {
        return Some(key_retention);
    }

    // The stock sync reads from the snapshot which goods the shop has set aside.
    if holds_stock {
        return Some(response_ttl.max(snapshots::STOCK_HOLD));
    }

    Some(response_ttl)
}

/// Whether to poll the shop at once after an event. A poll fetches every order that has an issue
/// which waits for the shop. `stored` are the order's issues after the event.
fn should_poll_now(facts: &InboxFacts, stored: &[(Issue, IssueState)]) -> bool {
    if !facts.shop.has_api {
        return false;
    }

    let waited_before = awaits_shop(&facts.issues);
    let waits_now = awaits_shop(stored);

    // If a fetch has ended this order's wait, the shop responds again, and the other waiting orders
    // can follow. After a fetch that did not help, a poll would only fetch again, without end.
    if facts.event.kind == EventKind::Fetched {
        return waited_before && !waits_now;
    }

    // The order has just begun to wait, so fetch it now rather than at the next regular poll.
    waits_now && !waited_before
}

/// Whether an order has an open issue that a response of the shop's API can end.
fn awaits_shop(issues: &[(Issue, IssueState)]) -> bool {
    issues
        .iter()
        .any(|(issue, state)| *state == IssueState::Open && issue.code.awaits_shop())
}

/// Locks and returns our order if its issues have to be reviewed after this event.
///
/// Some of the inbox's issues explain a difference between the order and its sale, and the issue of
/// an unrecorded refund also changes what the customer is owed. So a review is due whenever the
/// plan has more or fewer issues of such a code than are stored.
fn lock_for_review(
    db: &mut Db,
    tenant_id: &TenantId,
    facts: &InboxFacts,
    raised: &[Issue],
) -> Result<Option<OrderRow>, DbError> {
    let Some(ours) = &facts.ours else {
        return Ok(None);
    };

    let needs_review = IssueCode::matching(IssueCode::explains_difference)
        .iter()
        .any(|code| code.is_of_inbox() && has_other_count(*code, &facts.issues, raised));
    if !needs_review {
        return Ok(None);
    }

    order::lock(db, tenant_id, &ours.order_id)
}

/// Whether a plan raises more or fewer issues with this code than are stored.
fn has_other_count(code: IssueCode, stored: &[(Issue, IssueState)], raised: &[Issue]) -> bool {
    let before = stored.iter().filter(|(issue, _)| issue.code == code);
    let after = raised.iter().filter(|issue| issue.code == code);
    before.count() != after.count()
}
