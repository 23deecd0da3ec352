//! Which shops are to be asked now what has changed: each after its interval, and all after the service was away.

use std::collections::HashSet;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use futures_util::TryFutureExt;

use crate::db::{Db, DbError, Pools};
use crate::shop::{self, Missed, Shop};

/// So many looks at a time can make a slow database seem away.
const WAVE: usize = 32;

/// Says which shops are to be asked now.
pub(super) struct Looks {
    /// How often a shop is asked.
    interval: Duration,
    are_all_due: AtomicBool,
    own: Arc<Own>,
}

/// The looks of this process.
#[derive(Default)]
struct Own {
    /// The names of the shops that it is asking.
    under_way: Mutex<HashSet<String>>,
    wanted: Missed,
}

impl Own {
    fn under_way(&self) -> MutexGuard<'_, HashSet<String>> {
        self.under_way.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// A shop that this process is to ask. It is under way until this is dropped. Without [`Look::end`] the shop is due again then: the
/// database may have failed, or the system had no thread for it.
pub(super) struct Look {
    pub(super) shop: Shop,
    has_ended: bool,
    own: Arc<Own>,
}

impl Look {
    pub(super) fn name(&self) -> String {
        self.shop.name()
    }

    /// What came of the look is written down.
    pub(super) fn end(mut self) {
        self.has_ended = true;
    }
}

impl Drop for Look {
    fn drop(&mut self) {
        if !self.has_ended {
            self.own.wanted.add(&self.shop.path);
        }
        self.own.under_way().remove(&self.name());
    }
}

impl Looks {
    /// How often to [`Looks::take`].
    pub(super) const TICK: Duration = Duration::from_secs(5);

    pub(super) fn new(interval: Duration) -> Looks {
        Looks { interval, are_all_due: AtomicBool::new(false), own: Arc::default() }
    }

    /// Makes all shops due. A shop does not repeat the webhooks that came while this process or its database was away. Not during a
    /// wave of looks, which would start itself again.
    pub(super) fn after_outage(&self) {
        if self.own.under_way().len() < WAVE {
            self.are_all_due.store(true, Ordering::Relaxed);
        }
    }

    /// Makes one shop due.
    pub(super) fn ask_soon(&self, shop: &Shop) {
        self.own.wanted.add(&shop.path);
    }

    /// Takes the shops whose time has come. Of several processes one does. A shop that is being asked stays due: that look may be
    /// past what is new.
    pub(super) async fn take(&self, pools: &Pools) -> Result<Vec<Look>, DbError> {
        let all = self.are_all_due.swap(false, Ordering::Relaxed) || pools.writes.met_full_disk(Looks::TICK);
        // A copy: the thread of a statement that hangs is left behind, with all that it holds.
        let (interval, under_way) = (self.interval, self.own.under_way().clone());
        let take = move |db: &mut Db| {
            let (busy, free): (Vec<Shop>, _) =
                shop::take_looks(db, interval, all)?.into_iter().partition(|shop| under_way.contains(&shop.name()));
            if !busy.is_empty() {
                shop::make_due(db, Some(&busy.into_iter().map(|shop| shop.path).collect()))?;
            }
            Ok(free)
        };
        let shops = self.own.wanted.write(&pools.writes).and_then(|()| pools.writes.run(take));
        let shops = shops.await.inspect_err(|_| self.after_outage())?;
        self.own.under_way().extend(shops.iter().map(Shop::name));
        Ok(shops.into_iter().map(|shop| Look { shop, has_ended: false, own: Arc::clone(&self.own) }).collect())
    }
}

/// Updates the row of a shop.
pub(super) async fn update(
    pools: &Pools,
    shop: &Shop,
    write: impl FnOnce(&mut Db, &Shop) -> Result<(), DbError> + Send + 'static,
) -> Result<(), DbError> {
    let of_shop = shop.clone();
    pools.writes.run(move |db| write(db, &of_shop)).await
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_wave_of_looks_does_not_start_itself_again() {
        for (under_way, are_all_due) in [(WAVE - 1, true), (WAVE, false)] {
            let looks = Looks::new(Duration::ZERO);
            looks.own.under_way().extend((0..under_way).map(|number| number.to_string()));
            looks.after_outage();
            assert_eq!(looks.are_all_due.into_inner(), are_all_due);
        }
    }
}
