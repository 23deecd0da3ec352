//! Polls a shop's API, because webhooks get lost or disabled without notice. What is found is
//! queued like a webhook.
//!
//! One poll reads the changed orders, and tries those again on which the shop has crashed. It
//! compares open, recently changed and refunded orders with the shop's, because neither a
//! restore nor the deletion of an order or a refund has a date of change. Then it fetches the orders
//! whose issues wait for the shop, and checks the webhooks.

use std::collections::BTreeSet;
use std::time::Duration;

use chrono::TimeDelta;
use connector::shop::{ShopApi, ShopConnector, ShopError, ShopErrorKind, Snapshot};
use order_service::connections::outage;
use order_service::connections::shop::events::{Event, Source};
use order_service::connections::shop::{self, Shop};
use order_service::db::{Db, DbError};
use order_service::issues::{self, Issue, IssueCode, of_shop};

use super::queries::{event_queue, shop_poll};
use super::{Inbox, connector_of};

mod changes;
mod drift;
mod gaps;
mod webhooks;

use drift::ORDERS_WITH_ISSUES;

/// How far before its cursor a poll begins. An order can show up after others with later dates.
const OVERLAP: TimeDelta = TimeDelta::minutes(5);

/// Shops count in whole seconds and exclude the bound, so a page begins this much earlier.
const PAGE_OVERLAP: TimeDelta = TimeDelta::seconds(2);

/// The smallest page size for a slow shop.
const MIN_PAGE: i32 = 5;

/// For how long after its import an unshipped order is compared with the shop's.
const COMPARED_FOR: Duration = Duration::from_hours(14 * 24);

/// The longest `Retry-After` that is honoured.
const MAX_RETRY_AFTER: Duration = Duration::from_hours(24);

#[derive(Debug, thiserror::Error)]
enum PollError {
    #[error(transparent)]
    Shop(#[from] ShopError),
    #[error(transparent)]
    Db(#[from] DbError),
}

/// How long to wait after an error, given how long polls have been failing. The poll interval is
/// the upper limit; `None` means just that.
fn retry_delay(kind: ShopErrorKind, failing_for: Duration) -> Option<Duration> {
    match kind {
        ShopErrorKind::Misconfigured => None,
        // Doubles with each failure, because frequent retries may get us locked out.
        ShopErrorKind::Denied
        | ShopErrorKind::KeyNotReceived
        | ShopErrorKind::RateLimited(None) => Some(failing_for),
        ShopErrorKind::RateLimited(Some(wanted)) => {
            Some((failing_for / 8).max(wanted.min(MAX_RETRY_AFTER)))
        }
        ShopErrorKind::Overloaded | ShopErrorKind::Unreachable | ShopErrorKind::BadResponse => {
            Some(failing_for / 8)
        }
    }
}

/// Stores why a poll has failed, or that it has not.
fn record_result(db: &mut Db, shop: &Shop, failure: Option<&ShopError>) -> Result<(), DbError> {
    const CODE: IssueCode = IssueCode::ApiKeyNotReceived;

    let Some(error) = failure else {
        shop_poll::set_poll_error(db, shop, None, 0)?;
        return of_shop::set(db, shop, CODE, None);
    };

    let message = format!("The shop cannot be polled for changes: {error}.");
    let failures = outage::count_failure(shop.poll_failures, error.kind.is_transient());
    shop_poll::set_poll_error(db, shop, Some(&message), failures)?;

    // Unlike an outage, this never passes by itself: somebody has to decide how the key travels.
    if error.kind == ShopErrorKind::KeyNotReceived {
        let issue = Issue::new(CODE).detail(&error.message);
        of_shop::set(db, shop, CODE, Some(&issue))?;
    }
    Ok(())
}

impl Inbox {
    /// Polls a shop if it is due, and records whether that worked.
    pub(super) async fn poll_shop(&self, shop: &Shop) -> Result<(), DbError> {
        let result = self.claim_and_poll(shop).await;

        // If only its Citus worker is down, the other shops keep their interval.
        if result.is_err() {
            let repeat = self.write(shop, |db, shop| {
                shop_poll::poll_after(db, shop, Duration::ZERO)
            });
            if repeat.await.is_err() {
                self.note_outage();
            }
        }
        result
    }

    async fn claim_and_poll(&self, shop: &Shop) -> Result<(), DbError> {
        let interval = self.poll_interval;
        let claimed = self.write(shop, move |db, shop| {
            Ok((shop_poll::claim_poll(db, shop, interval)?, db.now()?))
        });
        let (Some(mut shop), now) = claimed.await? else {
            return Ok(());
        };
        if shop.seen_until > now + OVERLAP {
            // With a cursor in the future, nothing would ever be found.
            shop.seen_until = now - COMPARED_FOR;
        }
        let result = async {
            let api = self.apis.open(&shop)?;
            Poll {
                inbox: self,
                shop: &shop,
                connector: connector_of(&shop)?,
                api: &*api,
            }
            .run()
            .await
        };
        let failing_for = shop
            .poll_error_since
            .and_then(|since| (now - since).to_std().ok())
            .unwrap_or_default();
        let (failure, delay) = match Box::pin(result).await {
            Ok(has_more) => (None, has_more.then_some(Duration::ZERO)),
            Err(PollError::Db(error)) => return Err(error),
            Err(PollError::Shop(error)) => {
                log::warn!(tenant = shop.tenant_id.as_str(), shop = shop.channel.as_str(), error:% = error; "shop poll failed");
                let delay = retry_delay(error.kind, failing_for);
                (Some(error), delay)
            }
        };
        self.write(&shop, move |db, shop| {
            record_result(db, shop, failure.as_ref())?;
            delay.map_or(Ok(()), |delay| shop_poll::poll_after(db, shop, delay))
        })
        .await
    }

    /// Queues every order that the shop has changed until now, and processes them as far as it can.
    ///
    /// # Errors
    /// Why some of those orders may not be stored yet, for the operator.
    pub async fn catch_up(&self, shop: &Shop, api: &dyn ShopApi) -> Result<(), String> {
        let connector = connector_of(shop).map_err(|error| error.message)?;
        let now = self
            .pools
            .reads
            .run(Db::now)
            .await
            .map_err(|error| error.to_string())?;
        if shop.seen_until > now + OVERLAP {
            return Err("the cursor of the shop's poll is in the future".to_owned());
        }
        let poll = Poll {
            inbox: self,
            shop,
            connector,
            api,
        };
        if poll
            .read_changes()
            .await
            .map_err(|error| error.to_string())?
        {
            return Err("the shop has more changed orders than one poll reads".to_owned());
        }
        if let Err(problem) = self.process_shop(shop).await {
            log::debug!(tenant = shop.tenant_id.as_str(), detail:% = problem.detail; "inbox events stay pending");
        }

        let open_gaps = poll.open_gaps().await.map_err(|error| error.to_string())?;
        if !open_gaps.is_empty() {
            return Err("the shop crashes on one of its changed orders".to_owned());
        }
        Ok(())
    }

    /// Fetches an order by its id and queues it.
    pub(super) async fn fetch_order(
        &self,
        shop: &Shop,
        api: &dyn ShopApi,
        order_id: &str,
    ) -> Result<Result<(), ShopError>, DbError> {
        let key = shop.order_key(order_id);
        let latest = move |db: &mut Db, _: &Shop| {
            Ok(event_queue::latest(db, &key)?.map(|event| event.event_id))
        };
        let before = self.read(shop, latest.clone()).await?;
        let payload = match api.order(order_id).await {
            Ok(Some(payload)) => payload,
            Ok(None) => {
                let message = "the shop lists no orders at all".to_owned();
                return Ok(Err(ShopError {
                    kind: ShopErrorKind::Overloaded,
                    message,
                }));
            }
            Err(error) => return Ok(Err(error)),
        };
        let order_id = order_id.to_owned();
        let queued = self.write(shop, move |db, shop| {
            // A fetched snapshot always applies, so it must not follow a webhook that overtook it.
            if latest(db, shop)? != before {
                return Ok(());
            }

            let event = Event {
                external_order_id: Some(order_id),
                body: payload,
                ..Event::new(&shop.tenant_id, &shop.channel, Source::Fetch, db.now()?)
            };
            shop::store_event(db, &event).map(drop)
        });
        queued.await.map(Ok)
    }
}

/// One poll of one shop.
struct Poll<'a> {
    inbox: &'a Inbox,
    shop: &'a Shop,
    connector: &'static dyn ShopConnector,
    api: &'a dyn ShopApi,
}

impl Poll<'_> {
    /// Returns whether the shop has more changes than one poll reads.
    async fn run(&self) -> Result<bool, PollError> {
        // A gap that this poll finds is not read again at once.
        let earlier_gaps = self.open_gaps().await?;
        let has_more = self.read_changes().await?;

        // One failing step does not keep the others from running.
        let retried = Box::pin(self.read_gaps_again(earlier_gaps)).await;
        let (mut order_ids, compared) = match self.find_differing_orders().await {
            Ok(order_ids) => (order_ids, Ok(())),
            Err(error) => (BTreeSet::new(), Err(error)),
        };
        // An unreadable order may have lacked a part only for a moment, and keeps its date.
        let codes =
            IssueCode::matching(|code| code.awaits_shop() || code == IssueCode::OrderUnreadable);
        let waiting = self.inbox.read(self.shop, move |db, shop| {
            issues::orders_with(db, shop, &codes, ORDERS_WITH_ISSUES)
        });
        order_ids.extend(waiting.await?);
        let fetched = self.fetch_all(order_ids).await;
        retried
            .and(compared)
            .and(fetched)
            .and(self.check_webhooks().await)
            .and(Ok(has_more))
    }

    fn parse(&self, payload: &str) -> Option<Snapshot> {
        self.connector
            .snapshot(payload, &self.shop.channel, &self.shop.settings)
            .ok()
    }

    async fn fetch_all(&self, order_ids: BTreeSet<String>) -> Result<(), PollError> {
        let mut result = Ok(());
        for order_id in order_ids {
            match self
                .inbox
                .fetch_order(self.shop, self.api, &order_id)
                .await?
            {
                Ok(()) => {}
                // One order that the shop cannot return holds up no other.
                Err(error) if error.kind == ShopErrorKind::BadResponse => {
                    result = Err(error.into());
                }
                Err(error) => return Err(error.into()),
            }
        }
        result
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn retry_delay_depends_on_error_kind_and_outage_length() {
        for (kind, expected) in [
            (ShopErrorKind::Overloaded, [Some(0), Some(10)]),
            (ShopErrorKind::Denied, [Some(0), Some(80)]),
            (ShopErrorKind::RateLimited(None), [Some(0), Some(80)]),
            (
                ShopErrorKind::RateLimited(Some(Duration::from_secs(30))),
                [Some(30); 2],
            ),
            (
                ShopErrorKind::RateLimited(Some(Duration::MAX)),
                [Some(86_400); 2],
            ),
            (ShopErrorKind::Misconfigured, [None; 2]),
        ] {
            let delay = |seconds| {
                retry_delay(kind, Duration::from_secs(seconds)).map(|delay| delay.as_secs())
            };
            assert_eq!([delay(0), delay(80)], expected, "{kind:?}");
        }
    }
}
