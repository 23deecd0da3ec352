//! Asks shops what has changed. A webhook can be lost, or be switched off by the shop itself, and nobody hears of it. What is
//! found goes the way of a delivery, and what is known already is left out.

use std::collections::BTreeSet;
use std::time::Duration;

use chrono::TimeDelta;
use serde_json::json;
use sha2::{Digest, Sha256};

use super::ask::{Asker, NoAnswer, unreadable};
use super::looks::{Look, update};
use super::switched_off;
use crate::db::{Db, DbError, Pools, Timestamp};
use crate::shop::delivery::{self, Delivery, Processed};
use crate::shop::woocommerce::{self, Settings, Snapshot, Stage, api};
use crate::shop::{self, Shop, Way};

/// How far back a look begins: an order can show in the shop some time after others that have a later date.
const OVERLAP: TimeDelta = TimeDelta::minutes(5);

/// The same for the trash. The look before may have failed over it, after it had read the changes of a long outage.
const TRASH_OVERLAP: TimeDelta = TimeDelta::days(3);

/// The shop counts in whole seconds and leaves out those of the bound: a page begins with what changed just before it.
const BOUND: TimeDelta = TimeDelta::seconds(2);

/// How often one look moves on to a later moment. The next look goes on there, at once.
const MAX_MOMENTS: usize = 50;

/// The most pages of one moment. A bulk edit can give all orders of a shop one date, and the next look would begin at its first page again.
const MAX_PAGES: u32 = 10_000;

/// The fewest orders that a slow shop is asked for at once.
const MIN_PAGE: i32 = 5;

/// For how long an order that is on its way is compared with the shop's.
const COMPARED_FOR: TimeDelta = TimeDelta::days(14);

/// The most orders on their way, and the most that wait for people, that are compared in one look: together a page of the shop's.
const COMPARED: i64 = 80;
const LEFT_TO_PEOPLE: i64 = 20;

/// Asks a shop, and writes down whether it answered. Where the database fails over that, the shop is due again once it is back.
pub(super) async fn look(pools: &Pools, asker: &Asker, look: Look) -> Result<(), DbError> {
    look_once(pools, asker, look.shop.clone()).await.map(|()| look.end())
}

async fn look_once(pools: &Pools, asker: &Asker, shop: Shop) -> Result<(), DbError> {
    let now = time(pools).await?;
    let found = look_at(pools, asker, &shop, now).await;
    if let Err(error) = &found {
        log::warn!("{}: it cannot be asked what has changed: {error}", shop.name());
    }
    let failing_for = shop.catch_up_fault_since.and_then(|since| (now - since).to_std().ok()).unwrap_or_default();
    let pause = match &found {
        Ok(has_more) => has_more.then_some(Duration::ZERO),
        Err(error) => error.pause(failing_for),
    };
    let fault = found.err().map(|error| format!("Nobody knows what has changed in the shop: {error}."));
    let write = move |db: &mut Db, shop: &Shop| {
        shop::set_fault(db, shop, Way::CatchUp, fault.as_deref())?;
        pause.map_or(Ok(()), |pause| shop::look_after(db, shop, pause))
    };
    update(pools, &shop, write).await
}

async fn time(pools: &Pools) -> Result<Timestamp, DbError> {
    pools.reads.run(Db::now).await
}

/// Records what became of a delivery, and says whether its shop is to be asked soon: about a question that the delivery has left open,
/// or about the next ones after a look has brought an answer. Not about a question that a look has left open: that would never end.
pub(super) fn record(
    db: &mut Db,
    delivery: &Delivery,
    processed: &Processed,
    keep_for: (Duration, Duration),
) -> Result<bool, DbError> {
    let is_fetched = delivery.topic == delivery::PRESENT;
    let was_open = is_fetched && delivery::is_unanswered(db, delivery)?;
    delivery::record(db, delivery, processed, keep_for)?;
    if is_fetched {
        return Ok(was_open && !delivery::is_unanswered(db, delivery)?);
    }
    // WordPress sends its error in the place of the order. Only a look can bring that order.
    if delivery.topic != api::CHANGED && delivery.external_order_id.is_none() && processed.reason.is_some() {
        return Ok(true);
    }
    let mut reasons = processed.refunds.iter().flatten().map(|(_, reason)| reason).chain([&processed.reason]).flatten();
    Ok(reasons.any(|reason| reason.ends_with(delivery::ASKED_AGAIN)))
}

/// Says whether the shop has more changes than one look reads.
async fn look_at(pools: &Pools, asker: &Asker, shop: &Shop, now: Timestamp) -> Result<bool, NoAnswer> {
    let shop = &Shop { seen_until: seen_until(asker, shop, now).await?, ..shop.clone() };
    let has_more = catch_up(pools, asker, shop).await?;
    let compared = compare(pools, asker, shop).await;
    let of_shop = shop.clone();
    let unanswered = pools.reads.run(move |db| delivery::unanswered(db, &of_shop, LEFT_TO_PEOPLE)).await?;
    let fetched = fetch(pools, asker, shop, unanswered).await;
    compared.and(fetched).and(switched_off::check(pools, asker, shop).await).and(Ok(has_more))
}

/// Where a look goes on. Behind a time that a clock ahead has written, the shop would never have anything newer. But it may be our clock
/// that is behind now, so the shop's decides: old orders that are read again look like news, where their deliveries are forgotten.
async fn seen_until(asker: &Asker, shop: &Shop, mut now: Timestamp) -> Result<Timestamp, NoAnswer> {
    if shop.seen_until > now + OVERLAP {
        now = asker.time(shop).await?.unwrap_or(now);
    }
    Ok(if shop.seen_until > now + OVERLAP { now - COMPARED_FOR } else { shop.seen_until })
}

/// Keeps what has changed in the shop since the last look. Says whether there is more.
async fn catch_up(pools: &Pools, asker: &Asker, shop: &Shop) -> Result<bool, NoAnswer> {
    let (mut since, mut page, mut before) = (asker.askable(shop, shop.seen_until - OVERLAP).await, 1, None);
    let mut moments = 0;
    while moments < MAX_MOMENTS && page <= MAX_PAGES {
        let answer = asker.ask(shop, &api::changes(since, shop.page_size, page)).await;
        let read = |answer: String| {
            Ok((api::orders(&answer).ok_or_else(|| unreadable(&answer))?, Some(Sha256::digest(&answer))))
        };
        let (orders, digest) = match answer.and_then(read) {
            Ok(read) => read,
            Err(error) => {
                let page_size = match error {
                    _ if error.is_of_a_slow_shop() => (shop.page_size / 4).max(MIN_PAGE),
                    // Small pages use up a rate limit. But a large one that failed may have, too.
                    NoAnswer::TooOften(_) if before.is_some() => (shop.page_size * 4).min(shop::MAX_PAGE),
                    _ => shop.page_size,
                };
                go_on_from(pools, shop, since, page_size).await?;
                return Err(error);
            }
        };
        // A shop that says the same whatever page it is asked for would do so for ever.
        if page > 1 && digest == before {
            return Ok(false);
        }
        let found = i32::try_from(orders.len()).unwrap_or(i32::MAX);
        let newest = keep_news(pools, shop, since, orders).await?;
        if found < shop.page_size {
            // Small pages have done their work. An outage looks like a slow shop, and must not slow down all later looks.
            if shop.page_size < shop::MAX_PAGE {
                update(pools, shop, |db, shop| shop::ask_for(db, shop, shop::MAX_PAGE)).await?;
            }
            return Ok(false);
        }
        // A page that is full of one moment has another behind it.
        let next = asker.askable(shop, newest - BOUND).await;
        (since, page) = if next > since { (next, 1) } else { (since, page + 1) };
        moments += usize::from(page == 1);
        before = digest;
    }
    // A shop that was slow once has answered every page, and has more.
    go_on_from(pools, shop, since, (shop.page_size * 4).min(shop::MAX_PAGE)).await?;
    Ok(true)
}

/// Has the next look begin just here, and not the overlap before: that may hold more than one look can read.
async fn go_on_from(pools: &Pools, shop: &Shop, since: Timestamp, page_size: i32) -> Result<(), NoAnswer> {
    let write = move |db: &mut Db, shop: &Shop| {
        shop::seen(db, shop, (since + OVERLAP).max(shop.seen_until))?;
        shop::ask_for(db, shop, page_size)
    };
    Ok(update(pools, shop, write).await?)
}

/// Keeps those of the orders that say something new. Returns how new the newest is, or `since`.
async fn keep_news(pools: &Pools, shop: &Shop, since: Timestamp, orders: Vec<String>) -> Result<Timestamp, DbError> {
    let (now, mut newest) = (time(pools).await?, since);
    // Each order takes its own turns at the pool, so that other tenants do not wait for a whole page.
    for body in orders {
        let modified_at = keep_if_news(pools, shop, body, now).await?;
        // A date in the future does not mean that all before it was seen.
        if modified_at < now {
            newest = newest.max(modified_at);
        }
    }
    update(pools, shop, move |db, shop| shop::seen(db, shop, newest.max(shop.seen_until))).await?;
    Ok(newest)
}

/// Keeps an order of a list if it says something new. Returns its date.
async fn keep_if_news(pools: &Pools, shop: &Shop, body: String, now: Timestamp) -> Result<Timestamp, DbError> {
    let settings = Settings::read(&shop.settings).unwrap_or_default();
    let mut delivery = Delivery::new(shop, api::CHANGED, body, now);
    woocommerce::label(&mut delivery);
    let read = move |db: &mut Db| {
        delivery::line_up(db, &mut delivery)?;
        Ok((delivery::newest_kept(db, &delivery)?, delivery))
    };
    let (known, delivery) = pools.reads.run(read).await?;
    let modified_at = delivery.modified_at;
    // Not on a connection: to compare may take seconds, and would look like a database that hangs.
    if known.is_none_or(|known| is_news(&delivery, &known, &settings)) {
        let of_shop = shop.clone();
        pools.writes.run(move |db| keep(db, &of_shop, api::CHANGED, delivery.body)).await?;
    }
    Ok(modified_at)
}

/// Only the newest delivery is `known`. What says the same as one before it puts that one right, also under the same date.
fn is_news(delivery: &Delivery, known: &Delivery, settings: &Settings) -> bool {
    let adds_nothing = || match (Snapshot::read(delivery, settings), Snapshot::read(known, settings)) {
        (Ok(Some(one)), Ok(Some(other))) => {
            one.says_the_same(&other, &delivery.channel, settings) || one.lacks_a_part_of(&other)
        }
        _ => known.body == delivery.body,
    };
    !known.outdates(delivery) && !adds_nothing()
}

/// Compares the orders that are on their way here with those in the shop, some in each look. An order that is deleted, or comes back
/// from the trash, may get no new date; and a clock that was put back gives a change an old date.
async fn compare(pools: &Pools, asker: &Asker, shop: &Shop) -> Result<(), NoAnswer> {
    let of_shop = shop.clone();
    let read = move |db: &mut Db| {
        let oldest = db.now()? - COMPARED_FOR;
        let after = of_shop.compared_until.map_or(oldest, |until| until.max(oldest));
        Ok((shop::open_orders(db, &of_shop, after, COMPARED)?, delivery::left_to_people(db, &of_shop, LEFT_TO_PEOPLE)?))
    };
    let (open, left_to_people) = pools.reads.run(read).await?;
    let is_full = i64::try_from(open.len()) == Ok(COMPARED);
    let until = open.last().filter(|_| is_full).map(|(at, _)| *at);
    // Also if these fail: their turn comes again, and the others must get theirs.
    update(pools, shop, move |db, shop| shop::compared(db, shop, until)).await?;
    let mut ids: BTreeSet<String> = open.into_iter().map(|(_, id)| id).chain(left_to_people.clone()).collect();
    let statuses = async |question: String| {
        let answer = asker.ask(shop, &question).await?;
        api::statuses(&answer).ok_or_else(|| unreadable(&answer))
    };
    let mut there =
        if ids.is_empty() { Vec::new() } else { statuses(api::these(&Vec::from_iter(ids.clone()))).await? };
    // A busy shop has too many orders to compare them all soon. What it has put into the trash is seen at once.
    there.extend(statuses(api::trashed(shop.seen_until - TRASH_OVERLAP)).await?);
    ids.extend(there.iter().map(|(id, _)| id.clone()));
    let mut differ = Vec::new();
    // One job for each: an order may have a megabyte, and hundreds of these would look like a database that hangs.
    for id in ids {
        let status = there.iter().find(|(known, _)| *known == id).map(|(_, status)| status);
        let (of_shop, body) = (shop.clone(), json!({ "id": id, "status": status }).to_string());
        if pools.reads.run(move |db| differs(db, &of_shop, body)).await? {
            differ.push(id);
        }
    }
    fetch(pools, asker, shop, differ).await?;
    read_again(pools, asker, shop, left_to_people).await
}

/// Reads those of these orders again that could not be taken as they came. A shop whose database fails leaves out parts of an order, and
/// the whole one has the same date.
async fn read_again(pools: &Pools, asker: &Asker, shop: &Shop, ids: Vec<String>) -> Result<(), NoAnswer> {
    let (settings, mut broken) = (Settings::read(&shop.settings).unwrap_or_default(), Vec::new());
    let now = time(pools).await?;
    for id in ids {
        let of =
            Delivery { external_order_id: Some(id.clone()), ..Delivery::new(shop, api::CHANGED, String::new(), now) };
        let newest = pools.reads.run(move |db| delivery::newest_kept(db, &of)).await?;
        let said = newest.and_then(|newest| Snapshot::read(&newest, &settings).ok()?);
        if said.is_some_and(|said| said.stage != Stage::Deleted && said.order(&shop.channel, &settings).is_err()) {
            broken.push(id);
        }
    }
    if broken.is_empty() {
        return Ok(());
    }
    let answer = asker.ask(shop, &api::whole(&broken)).await?;
    for body in api::orders(&answer).ok_or_else(|| unreadable(&answer))? {
        keep_if_news(pools, shop, body, now).await?;
    }
    Ok(())
}

/// Asks for each of these orders as it is now. One that the shop cannot show holds up no other.
async fn fetch(pools: &Pools, asker: &Asker, shop: &Shop, ids: Vec<String>) -> Result<(), NoAnswer> {
    let mut fetched = Ok(());
    for id in ids {
        let (of_shop, of_order) = (shop.clone(), id.clone());
        let last = move |db: &mut Db| delivery::last_name(db, &of_shop.tenant_id, (&of_shop.channel, Some(&of_order)));
        let before = pools.reads.run(last.clone()).await?;
        let mut answer = asker.ask(shop, &api::one(&id)).await;
        if matches!(answer, Err(NoAnswer::NoOrder)) {
            if !shows_orders(asker, shop).await? {
                continue;
            }
            // It may have recovered just now.
            answer = asker.ask(shop, &api::one(&id)).await;
        }
        let body = match answer.and_then(|answer| api::order(&answer).ok_or_else(|| unreadable(&answer))) {
            Ok(body) => body,
            Err(NoAnswer::NoOrder) => json!({ "id": id }).to_string(),
            Err(error @ (NoAnswer::Status { status: 404 | 500, .. } | NoAnswer::Unreadable(_))) => {
                fetched = Err(error);
                continue;
            }
            Err(error) => return Err(error),
        };
        if is_old_copy(pools, shop, &body).await? {
            log::warn!("{}: it shows an old copy of its order {id}; does a cache answer for its API?", shop.name());
            continue;
        }
        let of_shop = shop.clone();
        // A webhook that has come since the question may be newer than the answer, which would count whatever its date is.
        let write = move |db: &mut Db| {
            let is_wanted = last(db)? == before && !switched_off::use_last_copy(db, &of_shop, &id, &body)?;
            if is_wanted { keep(db, &of_shop, delivery::PRESENT, body) } else { Ok(()) }
        };
        pools.writes.run(write).await?;
    }
    fetched
}

/// Whether the shop's "no such order" can be believed.
async fn shows_orders(asker: &Asker, shop: &Shop) -> Result<bool, NoAnswer> {
    let answer = asker.ask(shop, api::ANY).await?;
    Ok(!api::statuses(&answer).ok_or_else(|| unreadable(&answer))?.is_empty())
}

/// Whether an answer shows an order as it was before, as a cache or a replica does. An earlier date alone may be a clock that was put
/// back. But a payment stays, and of two deliveries whose dates and arrivals agree, the first one is over.
async fn is_old_copy(pools: &Pools, shop: &Shop, body: &str) -> Result<bool, DbError> {
    let mut answer = Delivery::new(shop, delivery::PRESENT, body.to_owned(), time(pools).await?);
    woocommerce::label(&mut answer);
    let of = answer.clone();
    let read = move |db: &mut Db| {
        let newer = delivery::newest_dated(db, &of)?.filter(|newest| newest.modified_at > of.modified_at);
        newer.map(|newer| Ok((delivery::follows_date(db, &newer, of.modified_at)?, newer))).transpose()
    };
    let Some((is_over, newer)) = pools.reads.run(read).await? else {
        return Ok(false);
    };
    let settings = Settings::read(&shop.settings).unwrap_or_default();
    let read = |delivery| Snapshot::read(delivery, &settings).ok().flatten();
    Ok(read(&answer).zip(read(&newer)).is_some_and(|(answer, newer)| {
        let is_comparable = answer.stage != Stage::Deleted && !answer.is_another_order_than(&newer);
        is_comparable && (is_over || (newer.is_paid() && !answer.is_paid()))
    }))
}

/// Keeps what the shop has answered. It arrives now: behind a webhook, an earlier time would look like a clock that was put back.
fn keep(db: &mut Db, shop: &Shop, topic: &str, body: String) -> Result<(), DbError> {
    let mut delivery = Delivery::new(shop, topic, body, db.now()?);
    woocommerce::label(&mut delivery);
    delivery::receive(db, delivery)
}

/// Whether the order in `body` is elsewhere in the shop than it has said, or was not read since its deletion.
fn differs(db: &mut Db, shop: &Shop, body: String) -> Result<bool, DbError> {
    let settings = Settings::read(&shop.settings).unwrap_or_default();
    let mut delivery = Delivery::new(shop, delivery::PRESENT, body, db.now()?);
    woocommerce::label(&mut delivery);
    delivery::line_up(db, &mut delivery)?;
    let stage = |delivery: &Delivery| Snapshot::read(delivery, &settings).ok().flatten().map(|order| order.stage);
    // What the shop said is forgotten after a while; the order was bought then.
    let newest = delivery::newest(db, &delivery, true)?;
    // A deletion has no date. So it is known also after its customer was erased, and is not fetched again.
    let said = newest.as_ref().map_or(Some(Stage::Bought), |it| {
        if it.is_dated() || !it.body.is_empty() { stage(it) } else { Some(Stage::Deleted) }
    });
    // The webhook of a deletion has only the id. The one before it may have been lost, with a payment or a refund.
    let is_unread = said == Some(Stage::Deleted) && newest.is_some_and(|newest| newest.topic != delivery::PRESENT);
    Ok(is_unread || stage(&delivery) != said)
}
