//! Processes one event: loads the facts, performs the plan, and commits the result.

use std::panic::AssertUnwindSafe;

use connector::shop::{ShopConnector, ShopError, Snapshot, Topic};
use futures_util::FutureExt;
use order_service::access::api_key::{Principal, internal};
use order_service::connections::shop::events::{Event, Source};
use order_service::connections::shop::snapshots::ShopOrder;
use order_service::connections::shop::{self, OrderKey, Shop};
use order_service::db::{Db, DbError};
use order_service::issues::IssueCode;
use order_service::problem::{Code, Problem};

use super::plan::{
    GATEWAY_CALL, InboxAction, InboxFacts, NextTask, may_be_calling_gateway, next_task, plan,
};
use super::queries::event_queue;
use super::{Inbox, connector_of};

mod checkout;
mod commit;
mod legacy;
mod load;
mod submit;

pub(crate) use checkout::end_issues_of_read_fields;
use load::Loaded;

/// The most events of one shop that are processed in one call.
const BATCH: usize = 1_000;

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
            let next = self.read(shop, next_event).await;
            let Some((principal, shop, event)) = next.map_err(|error| unavailable(&error))? else {
                break;
            };

            let connector =
                connector_of(&shop).map_err(|error| Problem::unavailable(error.message, 1))?;
            let job = EventJob {
                inbox: self,
                shop: &shop,
                connector,
                principal: &principal,
                event: &event,
            };

            // A bug or a panic defers only this event, so that the shop's other orders go on. A
            // temporary failure, such as that of the database, stops the whole batch.
            let failure = match AssertUnwindSafe(Box::pin(job.run())).catch_unwind().await {
                Ok(Ok(())) => continue,
                Ok(Err(problem)) => match problem.code {
                    Code::Unauthenticated => IssueCode::ShopKeyRevoked,
                    Code::InternalError => IssueCode::InternalError,
                    _ => return Err(problem),
                },
                Err(_panic) => IssueCode::InternalError,
            };

            job.defer(failure)
                .await
                .map_err(|error| unavailable(&error))?;
        }
        Ok(())
    }
}

/// The shop's next due event, with the shop's current row and the client that submits its commands.
/// `None` if no event is due, or if the shop is paused or removed.
fn next_event(db: &mut Db, shop: &Shop) -> Result<Option<(Principal, Shop, Event)>, DbError> {
    // The row is read again, because an operator may have paused the shop or changed it.
    let Some(shop) = shop::find(db, &shop.tenant_id, &shop.channel)? else {
        return Ok(None);
    };
    if shop.paused_at.is_some() {
        return Ok(None);
    }

    let Some(event) = event_queue::next(db, &shop)? else {
        return Ok(None);
    };

    let principal = internal::owner(db, &shop.key_hash)?;
    Ok(Some((principal, shop, event)))
}

/// The processing of one event.
struct EventJob<'a> {
    inbox: &'a Inbox,
    shop: &'a Shop,
    connector: &'static dyn ShopConnector,
    principal: &'a Principal,
    event: &'a Event,
}

impl EventJob<'_> {
    /// Plans, performs the first action, and plans again, until only issues are left. Then commits
    /// those issues together with the snapshot.
    async fn run(&self) -> Result<(), Problem> {
        let Some(key) = self.order_key() else {
            return self
                .complete_without_order()
                .await
                .map_err(|error| unavailable(&error));
        };

        let Loaded {
            mut facts,
            mut row,
            is_repeat,
            is_newer,
        } = self.load_snapshots(&key).await?;

        // The shop has given the id of an erased order to another order, whose customer is not erased.
        if row.erased_at.is_some() && is_other_order(&row, &facts.current) {
            row.erased_at = None;
            row.identity = None;
        }

        for _ in 0..MAX_ACTIONS {
            let is_still_next = self
                .refresh(&key, &row, is_newer, &mut facts)
                .await
                .map_err(|error| unavailable(&error))?;
            if !is_still_next {
                return Ok(());
            }

            if self.should_wait_for_gateway(&facts) {
                let event = self.event.clone();
                let deferred = self.inbox.write(self.shop, move |db, _| {
                    event_queue::defer(db, &event, GATEWAY_CALL)
                });
                return deferred
                    .await
                    .map(drop)
                    .map_err(|error| unavailable(&error));
            }

            // An order that was erased before its import keeps its closed issues, and is left alone.
            let task = if facts.ours.is_none() && row.erased_at.is_some() {
                let closed = facts.issues.iter().map(|(issue, _)| issue.clone());
                NextTask::Commit(closed.collect())
            } else {
                next_task(plan(&facts))
            };

            let raised = match task {
                NextTask::Perform(action) => {
                    self.perform(action, &key, &mut facts).await?;
                    continue;
                }
                NextTask::Commit(raised) => raised,
            };

            // Remember which of the shop's orders was imported, to notice if its id is reused.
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

    /// Whether we have asked the shop just while it may be making a refund. The ERP is told only once
    /// how the money went back, so the event waits, once. The refund's webhook ends that wait.
    fn should_wait_for_gateway(&self, facts: &InboxFacts) -> bool {
        let has_waited = self.event.due_at > Some(self.event.received_at);
        let is_unannounced = self.event.source != Source::Webhook && facts.queued.is_none();

        is_unannounced && !has_waited && may_be_calling_gateway(facts)
    }

    /// The order that the event is about. `None` if it names none, or is about something else, such
    /// as a product.
    fn order_key(&self) -> Option<OrderKey> {
        if self.topic_of(self.event) == Topic::Unrelated {
            return None;
        }
        self.event.order_key()
    }

    /// What an event is about. Only a webhook event has a topic: any other counts as an update.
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

    /// Performs an action, and notes its result in the facts for the next plan. A rejection or a
    /// failure of the shop is such a result, and no error.
    async fn perform(
        &self,
        action: InboxAction,
        key: &OrderKey,
        facts: &mut InboxFacts,
    ) -> Result<(), Problem> {
        let order_id = key.external_order_id.as_str();
        let api = || self.inbox.apis.open(self.shop);

        match action {
            InboxAction::Submit(command, body) => {
                let rejection = self.submit(&command, body, facts.ours.as_ref()).await?;
                facts.results.commands.push((command, rejection));
            }
            InboxAction::Refetch => {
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
            InboxAction::FetchRefunds => {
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
            InboxAction::FetchPurchaseDate => {
                let fetch = async { api()?.purchased_at(order_id).await };
                facts.results.purchase_date = Some(fetch.await.map_err(|error| error.message));
            }
            InboxAction::Raise(_) => {}
        }
        Ok(())
    }
}

/// Whether a snapshot is of another order than the one that a row remembers.
fn is_other_order(row: &ShopOrder, snapshot: &Snapshot) -> bool {
    match (&row.identity, &snapshot.identity) {
        (Some(remembered), Some(current)) => remembered != current,
        _ => false,
    }
}
