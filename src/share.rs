//! What one tenant may have at a time of what all tenants share, such as memory. Who wants more waits in a line of that tenant, and for
//! nobody else.
//!
//! A line that always serves its oldest request may never recover from an outage: each client gives up just before its answer, and begins
//! again at the end. So in an overloaded line every second request overtakes the others (decision 21).

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::{Duration, Instant};

use tokio::sync::oneshot;

/// A wait of this length is long. A request passes several lines, and its client may wait only a second.
const LONG: Duration = Duration::from_millis(100);

tokio::task_local! {
    /// Whether the running request has a client that repeats it after a failure. Work that says nothing has none.
    pub static CLIENT_REPEATS: bool;
}

/// One kind of thing, of which each tenant may have the same number at a time.
#[derive(Debug)]
pub struct Shares {
    each: usize,
    is_blind: bool,
    of: Mutex<HashMap<String, Arc<Mutex<Line>>>>,
}

/// What a tenant has left, and who waits for it.
#[derive(Debug, Default)]
struct Line {
    free: usize,
    /// By number, so the oldest is first.
    waiting: BTreeMap<u64, Waiter>,
    /// Those of them that nobody would repeat, such as webhooks. They overtake first, and never each other.
    unrepeated: BTreeSet<u64>,
    last_number: u64,
    /// From when a request has waited long in vain, until the oldest one is served without a long wait.
    is_overloaded: bool,
    next_overtakes: bool,
    /// See [`Shares::blind`].
    is_blind: bool,
}

#[derive(Debug)]
struct Waiter {
    count: usize,
    since: Instant,
    wake: oneshot::Sender<()>,
}

impl Line {
    /// Whose turn it is.
    fn next(&self) -> Option<u64> {
        let (oldest, newest) = (self.waiting.keys().next(), self.waiting.keys().next_back());
        if self.next_overtakes { self.unrepeated.first().or(newest) } else { oldest }.copied()
    }

    /// Hands out what is free. If that is too little for the next one, all wait: else a large request would never get enough.
    fn serve(&mut self) {
        while let Some(number) = self.next().filter(|number| self.waiting[number].count <= self.free) {
            let waiter = self.remove(number).expect("it was just seen");
            self.free -= waiter.count;
            if !self.next_overtakes {
                self.is_overloaded = (self.is_overloaded || self.is_blind) && waiter.since.elapsed() >= LONG;
            }
            self.next_overtakes = self.is_overloaded && !self.next_overtakes;
            // A waiter that is just leaving gives its share back.
            let _ = waiter.wake.send(());
        }
    }

    fn remove(&mut self, number: u64) -> Option<Waiter> {
        self.unrepeated.remove(&number);
        self.waiting.remove(&number)
    }
}

/// Some of these things. They are given back when this is dropped.
#[derive(Debug)]
pub struct Share {
    line: Arc<Mutex<Line>>,
    number: u64,
    count: usize,
}

impl Share {
    /// A number that all shares of this kind and this tenant have, and no others.
    #[must_use]
    pub fn owner(&self) -> usize {
        Arc::as_ptr(&self.line).addr()
    }
}

impl Drop for Share {
    fn drop(&mut self) {
        let mut line = self.line.lock().unwrap_or_else(PoisonError::into_inner);
        match line.remove(self.number) {
            Some(unserved) => line.is_overloaded |= unserved.since.elapsed() >= LONG,
            None => line.free += self.count,
        }
        line.serve();
    }
}

impl Shares {
    /// At most `each` for a tenant, and one at least.
    #[must_use]
    pub fn new(each: usize) -> Shares {
        Shares { each: each.max(1), is_blind: false, of: Mutex::default() }
    }

    /// As [`Shares::new`], for lines that do not see a client leave. There each long wait counts as one in vain.
    #[must_use]
    pub fn blind(each: usize) -> Shares {
        Shares { is_blind: true, ..Shares::new(each) }
    }

    /// Waits in the tenant's line, and takes one. Bound it with a time-out.
    pub async fn take(&self, tenant_id: &str) -> Share {
        self.take_many(tenant_id, 1).await
    }

    /// As [`Shares::take`], `count` at once.
    pub async fn take_many(&self, tenant_id: &str, count: usize) -> Share {
        let (share, served) = self.join(tenant_id, count);
        served.await.expect("a line keeps a waiter until it serves it");
        share
    }

    /// Takes one where the tenant has not all of its own.
    pub fn try_take(&self, tenant_id: &str) -> Option<Share> {
        self.try_take_many(tenant_id, 1)
    }

    /// As [`Shares::try_take`], `count` at once.
    pub fn try_take_many(&self, tenant_id: &str, count: usize) -> Option<Share> {
        let (share, mut served) = self.join(tenant_id, count);
        served.try_recv().is_ok().then_some(share)
    }

    /// Joins the tenant's line. Until the receiver is ready, the share is only a place in that line.
    fn join(&self, tenant_id: &str, count: usize) -> (Share, oneshot::Receiver<()>) {
        let (shared, count) = (self.of(tenant_id), count.min(self.each));
        let (wake, served) = oneshot::channel();
        let mut line = shared.lock().unwrap_or_else(PoisonError::into_inner);
        line.last_number += 1;
        let number = line.last_number;
        line.waiting.insert(number, Waiter { count, since: Instant::now(), wake });
        if !CLIENT_REPEATS.try_get().unwrap_or(false) {
            line.unrepeated.insert(number);
        }
        line.serve();
        drop(line);
        (Share { line: shared, number, count }, served)
    }

    fn of(&self, tenant_id: &str) -> Arc<Mutex<Line>> {
        let mut of = self.of.lock().unwrap_or_else(PoisonError::into_inner);
        if let Some(known) = of.get(tenant_id) {
            return Arc::clone(known);
        }
        // Before the map grows, it forgets who has nothing and waits for nothing.
        if of.len() == of.capacity() {
            of.retain(|_, line| Arc::strong_count(line) > 1);
        }
        let empty = Line { free: self.each, is_blind: self.is_blind, ..Line::default() };
        Arc::clone(of.entry(tenant_id.to_owned()).or_insert(Arc::new(Mutex::new(empty))))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The order in which six waiters are served who came at `since`.
    fn order_of_six(since: Instant, webhooks: &[u8], is_overloaded: bool) -> Vec<u8> {
        let shares = Shares::new(1);
        let held = shares.try_take("acme").unwrap();
        let join = |place| (place, CLIENT_REPEATS.sync_scope(!webhooks.contains(&place), || shares.join("acme", 1)));
        let mut waiters: Vec<_> = (1..=6).map(join).collect();
        held.line.lock().unwrap().waiting.values_mut().for_each(|waiter| waiter.since = since);
        held.line.lock().unwrap().is_overloaded = is_overloaded;
        drop(held);
        let next = || {
            let served = waiters.iter_mut().position(|(_, (_, served))| served.try_recv().is_ok())?;
            Some(waiters.remove(served).0)
        };
        std::iter::from_fn(next).collect()
    }

    #[test]
    fn every_second_request_overtakes_only_while_its_line_is_overloaded() {
        let (long_ago, just_now) =
            (Instant::now().checked_sub(LONG).unwrap(), Instant::now() + Duration::from_hours(1));
        assert_eq!(order_of_six(long_ago, &[], false), [1, 2, 3, 4, 5, 6], "slow, but nobody has left");
        assert_eq!(order_of_six(long_ago, &[], true), [1, 6, 2, 5, 3, 4]);
        assert_eq!(order_of_six(long_ago, &[4, 5], true), [1, 4, 2, 5, 3, 6]);
        assert_eq!(order_of_six(just_now, &[], true), [1, 2, 3, 4, 5, 6], "quick again");
    }

    #[test]
    fn a_large_waiter_holds_up_small_ones_until_it_leaves_and_then_nothing_is_lost() {
        let shares = Shares::new(3);
        let held = shares.try_take("acme");
        let (large, (small, mut served)) = (shares.join("acme", 3), shares.join("acme", 1));
        assert!(served.try_recv().is_err());
        drop(large);
        assert!(served.try_recv().is_ok());
        drop((shares.join("acme", 1), held, small));
        let all = shares.try_take_many("acme", 3);
        assert!(all.is_some() && shares.try_take("acme").is_none());
    }

    #[tokio::test]
    async fn a_tenant_that_has_its_share_holds_up_nobody_else() {
        let shares = Shares::new(2);
        let (first, _second) = (shares.take("greedy").await, shares.take("greedy").await);
        assert!(shares.try_take("greedy").is_none());
        let _others = shares.take_many("other", 2).await;
        assert!(shares.try_take("other").is_none());
        drop(first);
        assert!(shares.try_take_many("greedy", 9).is_none() && shares.try_take_many("third", 9).is_some());
        assert!(shares.try_take("greedy").is_some());
    }

    #[test]
    fn only_names_that_have_nothing_are_forgotten() {
        let shares = Shares::new(1);
        let _kept = shares.try_take("busy");
        for name in 0..1_000 {
            assert!(shares.try_take(&name.to_string()).is_some());
        }
        assert!(shares.try_take("busy").is_none());
        assert!(shares.of.lock().unwrap().len() < 100);
    }
}
