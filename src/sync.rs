//! The inbox: what shops have sent becomes commands, by `Service::submit` like every request. A shop sends the whole order each time, so that
//! each delivery is compared with what is known: a purchase that nobody knows is a new order, and a later one says that it was
//! changed, paid, refunded or cancelled. What cannot be turned into a command waits for a person, and holds up nothing.
//!
//! A delivery is done when its row says so. If the process dies before that, or another process does the same work, all
//! commands come again: their keys are made of shop, order and try, and have one effect.

use std::collections::VecDeque;
use std::panic::AssertUnwindSafe;
use std::sync::Arc;
use std::time::Duration;

use futures_util::FutureExt;
use futures_util::future::join_all;
use serde_json::json;

use crate::api_key::{Principal, inner};
use crate::commands::cancel_order::CancelOrder;
use crate::commands::{Command, CommandRequest, Service};
use crate::config::Config;
use crate::db::{Db, DbError, Pools};
use crate::idempotency::key::IdempotencyKey;
use crate::idempotency::response::Outcome;
use crate::order::rows::OrderRow;
use crate::order::{Fulfilment, LineKind, Order, Status};
use crate::problem::{Code, Problem};
use crate::shop::delivery::{self, Delivery, Processed};
use crate::shop::woocommerce::{BLANK, Settings, Snapshot, Stage};
use crate::shop::{self, Shop};
use crate::worker;

mod ask;
mod catch_up;
mod changes;
mod deletion;
mod erp;
mod looks;
mod payment;
mod prior;
mod refunds;
mod request;
mod revise;
mod switched_off;

use ask::Asker;
pub use ask::{NoAnswer, check, from_day, webhooks};
pub use erp::ErpPoller;
use looks::{Look, Looks};
use prior::Prior;
use refunds::Refunds;
use request::{about, asked};

/// The most deliveries of a shop that are read at a time: each may have a megabyte.
const BATCH: u8 = 10;

/// After so many batches other shops have their turn at the thread.
const BATCHES: u8 = 10;

/// The most tries of one command for one order. Each try before was refused, and a person has changed something since.
const TRIES: u32 = 100;

/// How often the database is asked whether lines for people have lost their cause.
const REVISIT: Duration = Duration::from_secs(10);

/// How the line begins of a whole refund that did not stop the goods.
const NOT_STOPPED: &str = "The order is refunded in the shop.";

const STOP_THE_GOODS: &str = "Stop the goods in the ERP, or ask the customer to send them back.";

/// Turns what shops have sent into commands.
#[allow(missing_debug_implementations, reason = "the pools have no Debug")]
pub struct Inbox {
    pools: Pools,
    service: Service,
    asker: Asker,
    looks: Looks,
    erps: Arc<ErpPoller>,
    /// How long a delivery is kept after it was dealt with.
    keep_for: Duration,
    /// How long it is remembered that a refund was dealt with.
    key_memory: Duration,
    interval: Duration,
}

impl Inbox {
    /// An inbox on this database.
    #[must_use]
    pub fn new(config: &Config, pools: &Pools) -> Inbox {
        let pools = &pools.for_background();
        Inbox {
            pools: pools.clone(),
            service: Service::new(config, pools),
            asker: Asker::new(config),
            looks: Looks::new(config.shop_interval),
            erps: Arc::new(ErpPoller::new(config, pools)),
            keep_for: config.replay_window,
            key_memory: config.key_memory,
            interval: config.relay_interval,
        }
    }

    /// Works until the future is dropped, which may be at any moment: what is not recorded as done is done again, and has one effect.
    pub async fn run(self) {
        self.looks.after_outage();
        let inbox = Arc::new(self);
        let (serving, looking, revisiting) = (Arc::clone(&inbox), Arc::clone(&inbox), Arc::clone(&inbox));
        let serve = async move |shop: Shop| serving.serve(shop).await;
        let look = async move |look: Look| catch_up::look(&looking.pools, &looking.asker, look).await;
        let revisit = async move |shop: Shop| revisiting.revisit(shop).await;
        tokio::join!(
            worker::keyed("inbox", inbox.interval, async || inbox.with_work().await, Shop::name, serve),
            worker::keyed("shop poll", Looks::TICK, async || inbox.looks.take(&inbox.pools).await, Look::name, look),
            worker::keyed("issue check", REVISIT, async || inbox.with_stuck().await, Shop::name, revisit),
            inbox.erps.run()
        );
    }

    /// Looks once what has changed: here, and in the shops whose time has come.
    pub async fn look(&self) -> Result<(), DbError> {
        for shop in self.with_stuck().await? {
            self.revisit(shop).await?;
        }
        let looks = self.looks.take(&self.pools).await?.into_iter();
        join_all(looks.map(|look| catch_up::look(&self.pools, &self.asker, look))).await.into_iter().collect()
    }

    async fn with_stuck(&self) -> Result<Vec<Shop>, DbError> {
        self.pools.reads.run(shop::with_stuck).await
    }

    /// Looks whether lines for people have lost their cause here: their order has changed, or a fault of ours has passed.
    async fn revisit(&self, shop: Shop) -> Result<(), DbError> {
        let tenant_id = shop.tenant_id.clone();
        let due = move |db: &mut Db| Ok([delivery::outdated(db, &shop)?, delivery::failed(db, &shop)?].concat());
        for id in self.pools.reads.run(due).await? {
            let of = tenant_id.clone();
            self.pools.writes.run(move |db| delivery::revisit(db, &of, &id)).await?;
        }
        Ok(())
    }

    /// Does once what is to be done of every shop. One that cannot go on holds up no other.
    pub async fn run_once(&self) -> Result<(), DbError> {
        join_all(self.with_work().await?.into_iter().map(|shop| self.serve(shop))).await.into_iter().collect()
    }

    async fn with_work(&self) -> Result<Vec<Shop>, DbError> {
        let found = self.pools.reads.run(shop::with_work).await;
        found.inspect_err(|_| self.looks.after_outage())
    }

    async fn serve(&self, shop: Shop) -> Result<(), DbError> {
        for _ in 0..BATCHES {
            let has_more = self.work_for(&shop).await.unwrap_or_else(|problem| {
                log::warn!("{}: it goes on later: {}", shop.name(), problem.detail);
                false
            });
            if !has_more {
                break;
            }
        }
        Ok(())
    }

    /// Deals with a batch of one shop's deliveries in the order in which they came, by its newest settings. Says whether the batch was full.
    async fn work_for(&self, shop: &Shop) -> Result<bool, Problem> {
        let of_shop = shop.clone();
        let read = move |db: &mut Db| {
            let waiting = delivery::waiting(db, &of_shop, BATCH.into())?;
            let shop = shop::find(db, &of_shop.tenant_id, &of_shop.channel)?.unwrap_or(of_shop);
            Ok((inner::owner(db, &shop.key_hash)?, waiting, shop))
        };
        let (who, waiting, ref shop) = self.read(read).await?;
        let settings = Settings::read(&shop.settings).map_err(|error| Problem::unavailable(error, 1))?;
        let is_full = waiting.len() == usize::from(BATCH);
        let keep_for = (self.keep_for, self.key_memory);
        let mut waiting = VecDeque::from(waiting);
        while let Some(delivery) = waiting.pop_front() {
            let task = Task { inbox: self, shop, who: &who, settings: &settings, delivery: &delivery };
            let processed = Box::pin(contained(task.process(), delivery.trace_id())).await?;
            if processed.has_failed() {
                waiting.retain(|later| later.external_order_id != delivery.external_order_id);
            }
            let record = move |db: &mut Db| catch_up::record(db, &delivery, &processed, keep_for);
            let is_to_be_asked = self.pools.writes.run(record).await;
            if is_to_be_asked.map_err(|fault| fault.problem(""))? {
                self.looks.ask_soon(shop);
            }
        }
        Ok(is_full)
    }

    async fn read<T: Send + 'static>(
        &self,
        query: impl FnOnce(&mut Db) -> Result<T, DbError> + Send + 'static,
    ) -> Result<T, Problem> {
        self.pools.reads.run(query).await.map_err(|fault| fault.problem(""))
    }
}

/// Lets a person look where the program itself fails or has lost its rights, so that one order holds up no other.
async fn contained(
    work: impl Future<Output = Result<Processed, Problem>>,
    trace_id: &str,
) -> Result<Processed, Problem> {
    let cause = match AssertUnwindSafe(work).catch_unwind().await {
        Ok(Err(problem)) if problem.code == Code::Unauthenticated => {
            "The shop's key was revoked: 'shop set' makes a new one.".to_owned()
        }
        Ok(result) if !matches!(&result, Err(problem) if problem.code == Code::InternalError) => return result,
        _ => format!("Its log says more (trace {trace_id}). Have the cause mended."),
    };
    let reason = format!("{} {cause} Enter nothing in the ERP by hand: it would come twice.", delivery::FAILED);
    Ok(Processed { reason: Some(reason), ..Processed::default() })
}

/// One delivery at work.
struct Task<'a> {
    inbox: &'a Inbox,
    shop: &'a Shop,
    who: &'a Principal,
    settings: &'a Settings,
    delivery: &'a Delivery,
}

/// Why a person has to look, where one has to.
type Reason = Option<String>;

fn both(one: Reason, other: Reason) -> Reason {
    one.into_iter().chain(other).reduce(|one, other| format!("{one} {other}"))
}

/// Whether an order is on its way, or people have yet to decide about it.
fn is_open(row: &OrderRow) -> bool {
    matches!(row.status, Status::Accepted | Status::Confirmed) || row.is_refused()
}

impl Task<'_> {
    async fn process(&self) -> Result<Processed, Problem> {
        match Snapshot::read(self.delivery, self.settings) {
            Ok(Some(snapshot)) => self.catch_up_with(&snapshot).await,
            Ok(None) => Ok(Processed::default()),
            Err(reason) => Ok(Processed { reason: Some(reason), ..Processed::default() }),
        }
    }

    /// Brings the order here to where it is in the shop.
    async fn catch_up_with(&self, snapshot: &Snapshot) -> Result<Processed, Problem> {
        let mut prior = self.prior().await?;
        let before = prior.before.as_ref().map(|before| before.stage);
        // A deletion does not tell that the order was cancelled before.
        let counts = !prior.is_outdated || (snapshot.stage, before) == (Stage::Cancelled, Some(Stage::Deleted));
        let about = [Some(snapshot), prior.before.as_ref()].into_iter().flatten().find_map(Snapshot::about);
        let mut reason = prior.mix_up(snapshot).or_else(|| self.hidden_news(snapshot, &prior));
        if prior.order.is_none() {
            reason = self.begin(snapshot, &prior, counts).await?;
            drop(prior);
            prior = self.prior().await?;
        }
        // The first blank delivery holds the line for all later ones.
        let holds_line = self.delivery.reason.as_ref().is_some_and(|own| own.contains(BLANK));
        let newest = if counts { Some(snapshot) } else { prior.before.as_ref().filter(|_| holds_line) };
        if let (Some(blank), Some((row, _)), None) = (newest.filter(|it| it.is_blank()), &prior.order, &reason) {
            return Ok(Processed { reason: self.blank(blank, row).await?, about, ..Processed::default() });
        }
        let is_deleted = if counts { snapshot.stage == Stage::Deleted } else { before == Some(Stage::Deleted) };
        let Some((row, order)) = prior.order.as_ref().filter(|_| (counts || is_deleted) && reason.is_none()) else {
            return Ok(Processed { reason, is_newest: counts, about, ..Processed::default() });
        };
        if is_deleted {
            return Ok(Processed { about, ..self.deleted(snapshot, (row, order), &prior, counts).await? });
        }
        // The payment and the cancel go first: they depend on which refunds are new, also after a crash.
        let mut refunds = self.refunds(snapshot, row).await?;
        let may_lack_refunds = self.tell_of_missing(snapshot, &mut refunds).await;
        let reason = self.go_on(snapshot, (row, order), &prior, &refunds).await?;
        let refunds = self.refund(snapshot, refunds, reason.as_deref()).await?;
        Ok(Processed { reason, is_newest: true, refunds, may_lack_refunds, about })
    }

    /// Waits for the whole order. Only a cancel does not wait: the goods may leave meanwhile.
    async fn blank(&self, snapshot: &Snapshot, row: &OrderRow) -> Result<Reason, Problem> {
        let is_cancel = snapshot.stage == Stage::Cancelled && is_open(row);
        let refusal = if is_cancel { self.cancel(snapshot, row, &Refunds::default()).await? } else { None };
        let asked = self.shop.url.as_ref().map(|_| delivery::ASKED_AGAIN.to_owned());
        Ok(both(both(refusal, Some(BLANK.to_owned())), asked))
    }

    /// Brings an order that is here to where it is in the shop.
    async fn go_on(
        &self,
        snapshot: &Snapshot,
        (row, order): (&OrderRow, &Order),
        prior: &Prior,
        refunds: &Refunds,
    ) -> Result<Reason, Problem> {
        // A delivery that has waited only with its payment is no news again: it would undo what people have corrected since.
        let last_done = self.has_only_to_pay().then_some(snapshot).or(prior.last_done.as_ref());
        let last_done = last_done.or(self.is_read_again(row).then_some(snapshot));
        let is_open = is_open(row);
        let is_told = self.has_told(prior, NOT_STOPPED);
        let is_unsent = snapshot.stage == Stage::Refunded
            && !snapshot.was_completed()
            && (row.fulfilment != Fulfilment::Shipped || is_told || !self.came_after_goods(row, &refunds.new).await?);
        match snapshot.stage {
            _ if !is_open
                && row.erased_at.is_none()
                && self.is_opened_again(snapshot, row, prior, last_done).await? =>
            {
                self.opened_again(snapshot, row, prior, refunds).await
            }
            _ if !is_open => self.pay_late(snapshot, row, prior, refunds).await,
            Stage::Cancelled => self.cancel(snapshot, row, refunds).await,
            // To give all the money back is how a shop calls off an order that is paid.
            Stage::Refunded if is_unsent && refunds.has_commands => {
                if order.items.iter().any(|line| line.kind == LineKind::GiftCard) {
                    let words = "The shop has refunded all but what a gift card paid. If nobody is to get the order, cancel it here.";
                    return Ok(Some(words.to_owned()));
                }
                // It may be a return all the same, and a clock may be wrong. So it is for a person to call off what has left.
                if row.fulfilment != Fulfilment::Open {
                    let part = if row.fulfilment == Fulfilment::Shipped { "Its" } else { "Some of its" };
                    let words = format!("{NOT_STOPPED} {part} goods have left. {STOP_THE_GOODS}");
                    return Ok(both(Some(words), self.pay(snapshot, row, refunds).await?));
                }
                self.cancel(snapshot, row, refunds).await
            }
            // Also what is not bought any more: people set an order back to 'pending' to edit it.
            _ => {
                Ok(both(self.revise(snapshot, (row, order), last_done).await?, self.pay(snapshot, row, refunds).await?))
            }
        }
    }

    async fn cancel(&self, snapshot: &Snapshot, row: &OrderRow, refunds: &Refunds) -> Result<Reason, Problem> {
        // A cancelled order takes no payment any more. But no payment holds up a cancel.
        let unpaid = if row.is_refused() { None } else { self.pay(snapshot, row, refunds).await? };
        let how = if snapshot.stage == Stage::Refunded { "refunded" } else { "cancelled" };
        let reason = json!({ "reason": format!("It was {how} in the shop.") });
        let refused = self.submit::<CancelOrder>("cancel", about(row, &reason)).await?;
        // A replay does not tell that the ERP has said no since.
        match self.prior().await?.order.map(|(row, _)| row.status) {
            Some(Status::Cancelling) => return Ok(unpaid),
            Some(Status::Cancelled) => return Ok(unpaid.map(|_| payment::not_booked(snapshot))),
            _ => {}
        }
        let refusal = refused.unwrap_or_else(|| "The ERP does not cancel it.".to_owned());
        Ok(Some(format!("The order is {how} in the shop. {refusal} {STOP_THE_GOODS}")))
    }

    /// Has a command carried out, or hears why not. The key is made of shop, order and try, such as
    /// `woocommerce/sk:1042:create:1`. A try that was refused is over: what comes after it has another body, or a person who
    /// has changed something.
    async fn submit<C: Command + Clone>(&self, what: &str, asked: CommandRequest) -> Result<Reason, Problem> {
        let Delivery { channel, external_order_id, .. } = self.delivery;
        let asked = CommandRequest { trace_id: self.delivery.trace_id().to_owned(), ..asked };
        for attempt in 1..=TRIES {
            let key = format!("{channel}:{}:{what}:{attempt}", external_order_id.as_deref().unwrap_or_default());
            let Ok(key) = IdempotencyKey::from_headers(&[key.as_bytes()]) else {
                return Ok(Some(
                    "Its id in the shop is too long, or has a blank or a letter that is not ASCII.".to_owned(),
                ));
            };
            let answer = match self.inbox.service.submit::<C>(self.who, &key, asked.clone()).await {
                // These say nothing about the command.
                Err(problem) if matches!(problem.code, Code::InternalError | Code::Unauthenticated) => {
                    return Err(problem);
                }
                Err(problem) if problem.after_seconds.is_none() => return Ok(Some(problem.detail)),
                answer => answer?,
            };
            match answer {
                Outcome::Conflict(_) | Outcome::Expired(_) => {}
                Outcome::Replay { recorded, .. } if recorded.refusal().is_some() => {}
                answer => return Ok(answer.recorded()?.refusal().map(|refusal| refusal.detail)),
            }
        }
        Ok(Some(format!("It was refused {TRIES} times.")))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[actix_web::test]
    async fn a_fault_of_the_program_leaves_the_delivery_to_a_person() {
        let processed = contained(async { panic!("as arithmetic does that overflows") }, "trace").await.unwrap();
        assert!(processed.reason.is_some_and(|reason| reason.contains("by hand")));
    }
}
