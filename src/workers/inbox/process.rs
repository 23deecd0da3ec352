//! Processes one event: loads the facts, performs the plan, and commits the result.

use std::panic::AssertUnwindSafe;
use std::time::Duration;

use connector::shop::{ShopConnector, ShopError, Snapshot, Topic};
use futures_util::FutureExt;
use model::order::id::ORDER_ID;

use super::plan::{
    Action, EventFacts, EventKind, Facts, OurOrder, Rejection, ShopFacts, Step, plan,
};
use super::staleness::{self, Applied};
use super::{Inbox, connector_of};
use crate::commands::amend_order::AmendOrder;
use crate::commands::cancel_order::CancelOrder;
use crate::commands::correct_address::CorrectAddress;
use crate::commands::create_order::CreateOrder;
use crate::commands::create_payment::CreatePayment;
use crate::commands::create_refund::CreateRefund;
use crate::commands::fulfil_order::FulfilOrder;
use crate::commands::hold_order::HoldOrder;
use crate::commands::put_order::PutOrder;
use crate::commands::reopen_order::ReopenOrder;
use crate::commands::withdraw_refund::WithdrawRefund;
use crate::commands::{Command, CommandRequest};
use crate::connectors;
use crate::db::{self, Db, DbError, Timestamp};
use crate::id::TenantId;
use crate::idempotency::key::IdempotencyKey;
use crate::idempotency::response::Outcome;
use crate::issues::{self, Issue, IssueCode, State};
use crate::order::ledger;
use crate::problem::{Code, Problem};
use crate::store::api_key::{Principal, internal};
use crate::store::connection::{self, Destination, NO_ERP};
use crate::store::order::{self, OrderRow};
use crate::store::refund;
use crate::store::shipment;
use crate::store::shop::events::{self, Event, Source};
use crate::store::shop::snapshots::{self, ShopOrder};
use crate::store::shop::{self, OrderKey, Shop};

/// The most events of one shop that are processed in one call.
const BATCH: usize = 1_000;

/// How long an event waits after an internal error, unless news about its order arrives.
const RETRY_DELAY: Duration = Duration::from_secs(30);

/// The most keys tried for one command. Each earlier one was rejected, or had another body.
const MAX_ATTEMPTS: u32 = 100;

/// More actions than any plan needs. Reaching it is a bug in `plan`.
const MAX_ACTIONS: usize = 100;

fn unavailable(error: &DbError) -> Problem {
    error.problem("")
}

impl Inbox {
    /// Processes a shop's due events in order of arrival.
    ///
    /// # Errors
    /// A temporary failure. The event stays pending, and is processed again from its start.
    pub(super) async fn process_shop(&self, shop: &Shop) -> Result<(), Problem> {
        for _ in 0..BATCH {
            // The row is read again, because an operator may have paused the shop or changed it.
            let next = self.read(shop, |db, shop| {
                let shop = shop::find(db, &shop.tenant_id, &shop.channel)?
                    .filter(|shop| shop.paused_at.is_none());
                let Some(shop) = shop else { return Ok(None) };
                let Some(event) = events::next(db, &shop)? else {
                    return Ok(None);
                };
                Ok(Some((internal::owner(db, &shop.key_hash)?, shop, event)))
            });
            let Some((principal, shop, event)) = next.await.map_err(|error| unavailable(&error))?
            else {
                break;
            };
            let connector =
                connector_of(&shop).map_err(|error| Problem::unavailable(error.message, 1))?;
            let job = Job {
                inbox: self,
                shop: &shop,
                connector,
                principal: &principal,
                event: &event,
            };
            let failure = match AssertUnwindSafe(Box::pin(job.run())).catch_unwind().await {
                Ok(Ok(())) => continue,
                Ok(Err(problem)) if problem.code == Code::Unauthenticated => {
                    IssueCode::ShopKeyRevoked
                }
                Ok(Err(problem)) if problem.code != Code::InternalError => return Err(problem),
                Ok(Err(_)) | Err(_) => IssueCode::InternalError,
            };
            job.defer(failure)
                .await
                .map_err(|error| unavailable(&error))?;
        }
        Ok(())
    }
}

/// The processing of one event.
struct Job<'a> {
    inbox: &'a Inbox,
    shop: &'a Shop,
    connector: &'static dyn ShopConnector,
    principal: &'a Principal,
    event: &'a Event,
}

impl Job<'_> {
    async fn run(&self) -> Result<(), Problem> {
        let Some(key) = self
            .event
            .order_key()
            .filter(|_| self.topic_of(self.event) != Topic::Unrelated)
        else {
            return self
                .complete_without_order()
                .await
                .map_err(|error| unavailable(&error));
        };
        let (mut facts, mut row, is_repeat) = self.load_snapshots(&key).await?;
        for _ in 0..MAX_ACTIONS {
            if !self
                .refresh(&key, &row, &mut facts)
                .await
                .map_err(|error| unavailable(&error))?
            {
                return Ok(());
            }
            let mut raised = Vec::new();
            let next = plan(&facts).into_iter().find_map(|action| match action {
                Action::Raise(issue) => {
                    raised.push(issue);
                    None
                }
                action => Some(action),
            });
            if let Some(action) = next {
                self.perform(action, &key, &mut facts).await?;
                continue;
            }
            if facts.ours.is_some() && row.identity.is_none() {
                row.identity.clone_from(&facts.current.identity);
            }
            return Box::pin(self.commit(key, row, is_repeat, facts, raised))
                .await
                .map_err(|error| unavailable(&error));
        }
        Err(unavailable(&DbError::Bug(format!(
            "the plan for event {} does not end",
            self.event.event_id
        ))))
    }

    fn topic_of(&self, event: &Event) -> Topic {
        if event.source == Source::Webhook {
            self.connector.classify(&event.topic)
        } else {
            Topic::Updated
        }
    }

    fn parse(&self, payload: &str) -> Result<Snapshot, String> {
        self.connector
            .snapshot(payload, &self.shop.channel, &self.shop.settings)
    }

    /// Returns the facts that do not change while the event is processed, the row to store, and
    /// whether the event repeats the stored snapshot.
    async fn load_snapshots(&self, key: &OrderKey) -> Result<(Facts, ShopOrder, bool), Problem> {
        let first_day = self
            .connector
            .first_day(&self.shop.settings)
            .map_err(|error| Problem::unavailable(error, 1))?;
        let key_copy = key.clone();
        let ttl = self.inbox.response_ttl;
        let loaded = self.inbox.read(self.shop, move |db, shop| {
            let restored_at = connection::restored_within(db, &shop.tenant_id, ttl)?;
            let erp = connectors::capabilities(db, &shop.tenant_id)?;
            let is_notified = is_notified(db, shop)?;
            let stored = snapshots::find(db, &key_copy)?;
            let latest = events::latest(db, &key_copy)?;
            Ok((stored, latest, restored_at, erp, is_notified))
        });
        let (stored, latest, restored_at, erp, is_notified) =
            loaded.await.map_err(|error| unavailable(&error))?;
        let event = self.event;
        let is_repeat = stored
            .as_ref()
            .is_some_and(|row| row.snapshot.as_ref() == Some(&event.body));
        let stored = stored.map(|row| {
            let snapshot = row
                .snapshot
                .as_ref()
                .and_then(|payload| self.parse(payload).ok());
            (row, snapshot)
        });
        let incoming = (!event.body.is_empty()).then(|| self.parse(&event.body));
        let Applied {
            row,
            previous,
            current,
            kind,
        } = staleness::apply(stored, event, self.topic_of(event), incoming);
        let facts = Facts {
            shop: ShopFacts {
                channel: self.shop.channel.clone(),
                has_api: self.shop.url.is_some(),
                is_notified,
                first_day,
                reading_changed_at: self.shop.reading_changed_at,
                key_retention: self.inbox.key_retention,
            },
            event: EventFacts {
                id: event.event_id.clone(),
                external_order_id: key.external_order_id.clone(),
                kind,
            },
            queued: latest.and_then(|latest| self.queued_snapshot(&latest, &current)),
            erp,
            previous,
            current,
            received_at: row.received_at,
            restored_at,
            ..Facts::default()
        };
        Ok((facts, row, is_repeat))
    }

    /// The snapshot in the order's last event, if that is still pending and is going to be applied.
    fn queued_snapshot(&self, latest: &Event, current: &Snapshot) -> Option<Snapshot> {
        if latest.event_id == self.event.event_id
            || latest.due_at.is_none()
            || self.topic_of(latest) == Topic::Unrelated
        {
            return None;
        }
        let queued = self.parse(&latest.body).ok()?;
        let is_same_order = queued.identity.is_none() || queued.identity == current.identity;
        let is_newer = queued.deleted || queued.modified_at >= current.modified_at;
        (is_same_order && is_newer).then_some(queued)
    }

    /// Reads our order and its issues. Returns `false` if the event is not its order's next one any
    /// more, because another process has completed it.
    async fn refresh(
        &self,
        key: &OrderKey,
        row: &ShopOrder,
        facts: &mut Facts,
    ) -> Result<bool, DbError> {
        let key = key.clone();
        let identity = row.identity.clone();
        let loaded = self.inbox.read(self.shop, move |db, _| {
            let now = db.now()?;
            let order =
                order::by_shop_id(db, &key.tenant_id, &key.channel, &key.external_order_id)?;
            let updated_at = order.as_ref().map(|order| order.updated_at);
            let ours = order
                .map(|order| load_our_order(db, &key, order, identity, now))
                .transpose()?;
            let issues = issues::of_order(db, &key)?;
            // Checked last: if the event is still next, no later event has touched what was read.
            Ok((
                now,
                ours,
                updated_at,
                issues,
                events::first_pending(db, &key)?,
            ))
        });
        let (now, ours, updated_at, issues, next) = loaded.await?;
        if facts.previous.is_none()
            && row
                .modified_at
                .zip(updated_at)
                .is_some_and(|(theirs, ours)| self.is_known_from_before(theirs, ours))
        {
            facts.previous = Some(facts.current.clone());
        }
        facts.now = now;
        facts.ours = ours;
        facts.issues = issues;
        Ok(next.as_ref() == Some(&self.event.event_id))
    }

    /// Version 0.1 kept nothing of an order after the response TTL, and each poll of a quiet shop
    /// returns its last order. Such a snapshot is no news.
    fn is_known_from_before(&self, modified_at: Timestamp, our_updated_at: Timestamp) -> bool {
        self.event.source == Source::Poll
            && modified_at + self.inbox.response_ttl <= self.event.received_at
            && modified_at < our_updated_at
    }

    async fn perform(
        &self,
        action: Action,
        key: &OrderKey,
        facts: &mut Facts,
    ) -> Result<(), Problem> {
        let order_id = key.external_order_id.as_str();
        let api = || self.inbox.apis.open(self.shop);
        match action {
            Action::Submit(step, body) => {
                let rejection = self.submit(&step, body, facts.ours.as_ref()).await?;
                facts.results.commands.push((step, rejection));
            }
            Action::Refetch => {
                let fetched = match api() {
                    Ok(api) => self
                        .inbox
                        .fetch_order(self.shop, &*api, order_id)
                        .await
                        .map_err(|error| unavailable(&error))?,
                    Err(error) => Err(error),
                };
                facts.results.refetch = Some(fetched.map_err(|error| error.message));
            }
            Action::FetchRefunds => {
                let fetch = async {
                    let (_, currency) = facts
                        .current
                        .total
                        .ok_or("the order's currency is unreadable")?;
                    let message = |error: ShopError| error.message;
                    api()
                        .map_err(message)?
                        .refunds(order_id, currency)
                        .await
                        .map_err(message)
                };
                facts.results.refunds = Some(fetch.await);
            }
            Action::FetchPurchaseDate => {
                let fetch = async { api()?.purchased_at(order_id).await };
                facts.results.purchase_date = Some(fetch.await.map_err(|error| error.message));
            }
            Action::Raise(_) => {}
        }
        Ok(())
    }

    async fn submit(
        &self,
        step: &Step,
        body: String,
        ours: Option<&OurOrder>,
    ) -> Result<Option<Rejection>, Problem> {
        let trace_id = self.event.trace_id().to_owned();
        let request = CommandRequest {
            body: body.into_bytes(),
            trace_id,
            ..CommandRequest::default()
        };
        let of_order = |request, version: Option<&i64>| CommandRequest {
            parameters: ours
                .iter()
                .map(|ours| (ORDER_ID.to_owned(), ours.order_id.to_string()))
                .collect(),
            if_match: version.map(|version| format!("\"{version}\"")),
            ..request
        };
        match step {
            Step::Create => self.submit_as::<CreateOrder>(step, request).await,
            Step::Pay => self.submit_as::<CreatePayment>(step, request).await,
            Step::Refund(_) => self.submit_as::<CreateRefund>(step, request).await,
            Step::Replace(version) => {
                self.submit_as::<PutOrder>(step, of_order(request, Some(version)))
                    .await
            }
            Step::Amend(version) => {
                self.submit_as::<AmendOrder>(step, of_order(request, Some(version)))
                    .await
            }
            Step::Cancel(_) => {
                self.submit_as::<CancelOrder>(step, of_order(request, None))
                    .await
            }
            Step::Reopen(_) => {
                self.submit_as::<ReopenOrder>(step, of_order(request, None))
                    .await
            }
            Step::Fulfil(_) => {
                self.submit_as::<FulfilOrder>(step, of_order(request, None))
                    .await
            }
            Step::Hold(_) | Step::Release(_) => {
                self.submit_as::<HoldOrder>(step, of_order(request, None))
                    .await
            }
            Step::WithdrawRefund(_) => {
                self.submit_as::<WithdrawRefund>(step, of_order(request, None))
                    .await
            }
        }
    }

    /// Submits a command under the key `channel:order:step:attempt`, a frozen format.
    ///
    /// A key that was rejected or used for another body is spent, and the next attempt is tried.
    /// That cannot duplicate an effect: orders, payments and refunds are unique by their ids in the
    /// shop.
    async fn submit_as<C: Command + Clone>(
        &self,
        step: &Step,
        request: CommandRequest,
    ) -> Result<Option<Rejection>, Problem> {
        let rejected = |problem: Problem| Rejection {
            code: Some(problem.code),
            detail: problem.detail,
        };
        let order_id = self.event.external_order_id.as_deref().unwrap_or_default();
        for attempt in 1..=MAX_ATTEMPTS {
            let key = format!("{}:{order_id}:{step}:{attempt}", self.shop.channel);
            let Ok(key) = IdempotencyKey::from_headers(&[key.as_bytes()]) else {
                let detail =
                    "Its id in the shop is too long, or has a blank or a non-ASCII character."
                        .to_owned();
                return Ok(Some(Rejection { code: None, detail }));
            };
            match self
                .inbox
                .service
                .submit::<C>(self.principal, &key, request.clone())
                .await
            {
                Ok(Outcome::Conflict(_) | Outcome::Expired(_)) => {}
                Ok(Outcome::Replay { response, .. }) if response.rejection().is_some() => {}
                Ok(Outcome::First { response, .. } | Outcome::Replay { response, .. }) => {
                    return Ok(response.rejection().map(rejected));
                }
                // It may still commit or roll back. The event stays pending and retries this key.
                Ok(Outcome::InProgress { .. }) => {
                    let detail = format!("the command with the key {key} is still in progress");
                    return Err(Problem::unavailable(detail, 1));
                }
                Err(problem) if is_about_the_command(&problem) => {
                    return Ok(Some(rejected(problem)));
                }
                Err(problem) => return Err(problem),
            }
        }
        Ok(Some(Rejection {
            code: None,
            detail: format!("It was rejected {MAX_ATTEMPTS} times."),
        }))
    }

    /// Marks the event as processed, and stores the snapshot and the issues, in one transaction.
    async fn commit(
        &self,
        key: OrderKey,
        row: ShopOrder,
        is_repeat: bool,
        facts: Facts,
        raised: Vec<Issue>,
    ) -> Result<(), DbError> {
        let event = self.event.clone();
        let ttl = self.inbox.response_ttl;
        let key_retention = self.inbox.key_retention;
        // Only what arrived is kept. An order that waits for the shop is fetched with every poll.
        let is_repeated_fetch = is_repeat && event.source == Source::Fetch;
        let is_kept = !event.body.is_empty() && !is_repeated_fetch;
        // The facts take kilobytes, which every enclosing future would copy.
        let facts = Box::new(facts);
        self.inbox
            .write(self.shop, move |db, shop| {
                let stored = db.transaction(db::LOCK_WAIT, |db| {
                    let reviewed = lock_for_review(db, &key.tenant_id, &facts, &raised)?;
                    let now = db.now()?;
                    let is_next =
                        events::first_pending(db, &key)?.as_ref() == Some(&event.event_id);
                    let keep_until = is_kept.then_some(now + ttl);
                    if !is_next
                        || !events::complete(db, &event.tenant_id, &event.event_id, keep_until)?
                    {
                        return Ok(None);
                    }
                    issues::replace(
                        db,
                        &event,
                        &raised,
                        &facts.current.summary,
                        facts.ours.is_some(),
                        facts.now,
                    )?;
                    if let Some(order) = &reviewed {
                        crate::order::review(db, &key.tenant_id, order)?;
                    }
                    let stored = issues::of_order(db, &key)?;
                    let holds_stock = facts.holds_stock();
                    let forget_at = if stored.iter().any(|(_, state)| *state == State::Open) {
                        None
                    } else if stored
                        .iter()
                        .any(|(issue, _)| issue.code == IssueCode::PaymentAwaitingOrder)
                    {
                        Some(now + key_retention)
                    } else if holds_stock {
                        Some(now + ttl.max(snapshots::STOCK_HOLD))
                    } else {
                        Some(now + ttl)
                    };
                    snapshots::save(
                        db,
                        &key,
                        &ShopOrder {
                            forget_at,
                            holds_stock,
                            ..row
                        },
                    )?;
                    Ok(Some(stored))
                })?;
                match stored {
                    Some(stored) if wants_poll(&facts, &stored) => {
                        shop::poll_after(db, shop, Duration::ZERO)
                    }
                    _ => Ok(()),
                }
            })
            .await
    }

    /// Completes an event that names no order. That is an issue if it should have.
    async fn complete_without_order(&self) -> Result<(), DbError> {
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
                    match (is_completed, &error) {
                        (true, Some(error)) => issues::raise(
                            db,
                            &event,
                            &Issue::new(IssueCode::EventUnreadable).detail(error),
                        ),
                        _ => Ok(()),
                    }
                })?;
                // Only a poll can bring the order that this webhook should have carried.
                if error.is_some() && event.source == Source::Webhook {
                    shop::poll_after(db, shop, Duration::ZERO)
                } else {
                    Ok(())
                }
            })
            .await
    }

    /// Leaves the event pending, so that it holds up its own order and no other.
    async fn defer(&self, code: IssueCode) -> Result<(), DbError> {
        let event = self.event.clone();
        log::warn!(tenant = event.tenant_id.as_str(), trace_id = event.trace_id(), reason = code.as_str(); "inbox event deferred");
        let issue = Issue::new(code)
            .subject(&event.event_id)
            .value(event.trace_id());
        self.inbox
            .write(self.shop, move |db, _| {
                db.transaction(db::LOCK_WAIT, |db| {
                    if events::defer(db, &event, RETRY_DELAY)? {
                        issues::raise(db, &event, &issue)
                    } else {
                        Ok(())
                    }
                })
            })
            .await
    }
}

/// Whether an error that was not stored is a verdict on the command, such as a missing scope, as
/// opposed to a condition that passes.
fn is_about_the_command(problem: &Problem) -> bool {
    problem.after_seconds.is_none() && matches!(problem.status(), 400 | 403 | 413 | 422 | 428)
}

/// Whether to poll the shop now: to fetch an order that has begun to wait for it, or, after a fetch
/// has helped, the other waiting orders. Not after a fetch that did not help, which would never
/// end.
fn wants_poll(facts: &Facts, stored: &[(Issue, State)]) -> bool {
    let awaits_shop = |issues: &[(Issue, State)]| {
        issues
            .iter()
            .any(|(issue, state)| *state == State::Open && issue.code.awaits_shop())
    };
    let (waited, waits) = (awaits_shop(&facts.issues), awaits_shop(stored));
    let was_fetched = facts.event.kind == EventKind::Fetched;
    let is_useful = if was_fetched {
        waited && !waits
    } else {
        waits && !waited
    };
    facts.shop.has_api && is_useful
}

fn is_notified(db: &mut Db, shop: &Shop) -> Result<bool, DbError> {
    let Some(destination) = Destination::shop(&shop.channel) else {
        return Ok(false);
    };
    let connection = connection::find(db, &shop.tenant_id, destination)?;
    Ok(connection.is_some_and(|connection| connection.kind != NO_ERP))
}

fn load_our_order(
    db: &mut Db,
    key: &OrderKey,
    row: OrderRow,
    identity: Option<String>,
    now: Timestamp,
) -> Result<OurOrder, DbError> {
    let ledger = ledger::load(db, &key.tenant_id, &row)?;
    let refund_rows = refund::of_order(db, &key.tenant_id, &row.order_id)?;
    let shipment_rows = shipment::of_orders(db, &key.tenant_id, &[&row.order_id])?;

    let has_only_old_refunds = refund_rows.iter().any(|refund| refund.split.is_none());
    let refunds = refund_rows
        .into_iter()
        .filter_map(|refund| Some((refund.external_refund_id?, refund.client_id == key.channel)));
    // The later of the ERP's time and ours, so that a doubtful case raises an issue.
    let shipped_at = ledger
        .shipments()
        .iter()
        .zip(&shipment_rows)
        .map(|(shipment, row)| {
            let reported = shipment.shipped_at.filter(|at| *at <= now);
            reported.map_or(row.created_at, |at| at.max(row.created_at))
        });
    let correction = CorrectAddress::SPEC.name;
    let edits = [PutOrder::SPEC.name, AmendOrder::SPEC.name, correction];
    Ok(OurOrder {
        identity,
        erp_reference: row.erp_reference.clone(),
        reopened_version: row.reopened_version,
        erased: row.erased_at.is_some(),
        version: row.version,
        refunds: refunds.collect(),
        has_only_old_refunds,
        created_at: row.created_at,
        shipped_at: shipped_at.min(),
        corrected_at: shop::corrected_at(db, key, &row, &edits)?,
        has_corrected_address: shop::has_executed(db, key, &row, correction)?,
        order_id: row.order_id,
        ledger,
    })
}

/// Locks the order if an issue begins or ends that stands for a difference, so that it is compared
/// again. That of an unrecorded refund also changes what we owe.
fn lock_for_review(
    db: &mut Db,
    tenant_id: &TenantId,
    facts: &Facts,
    raised: &[Issue],
) -> Result<Option<OrderRow>, DbError> {
    let has_changed = |code: &IssueCode| {
        let before = facts
            .issues
            .iter()
            .filter(|(issue, _)| issue.code == *code)
            .count();
        code.is_of_inbox() && before != raised.iter().filter(|issue| issue.code == *code).count()
    };
    let causes = IssueCode::matching(IssueCode::explains_difference);
    match &facts.ours {
        Some(ours) if causes.iter().any(has_changed) => order::lock(db, tenant_id, &ours.order_id),
        _ => Ok(None),
    }
}
