//! Which shops are to be asked now what has changed: each after its interval, and all after the service was away.

use std::collections::HashSet;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use crate::db::{Db, Fault, Pools};
use crate::shop::{self, Shop};

/// So many looks at a time can make a slow database seem away.
const WAVE: usize = 32;

/// Says which shops are to be asked now.
pub(super) struct Looks {
    /// How often a shop is asked.
    interval: Duration,
    are_all_due: AtomicBool,
    under_way: UnderWay,
}

/// The names of the shops that this process is asking.
#[derive(Clone, Default)]
struct UnderWay(Arc<Mutex<HashSet<String>>>);

impl UnderWay {
    fn names(&self) -> MutexGuard<'_, HashSet<String>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// A shop that this process is to ask. It is under way until this is dropped.
pub(super) struct Look {
    pub(super) shop: Shop,
    under_way: UnderWay,
}

impl Drop for Look {
    fn drop(&mut self) {
        self.under_way.names().remove(&self.name());
    }
}

impl Look {
    pub(super) fn name(&self) -> String {
        self.shop.name()
    }
}

impl Looks {
    /// How often to [`Looks::take`].
    pub(super) const TICK: Duration = Duration::from_secs(5);

    pub(super) fn new(interval: Duration) -> Looks {
        Looks { interval, are_all_due: AtomicBool::new(false), under_way: UnderWay::default() }
    }

    /// Makes all shops due. A shop does not repeat the webhooks that came while this process or its database was away. Not during a
    /// wave of looks, which would start itself again.
    pub(super) fn after_outage(&self) {
        if self.under_way.names().len() < WAVE {
            self.are_all_due.store(true, Ordering::Relaxed);
        }
    }

    /// Takes the shops whose time has come. Of several processes one does. A shop that is being asked stays due: that look may be
    /// past what is new.
    pub(super) async fn take(&self, pools: &Pools) -> Result<Vec<Look>, Fault> {
        let all = self.are_all_due.swap(false, Ordering::Relaxed) || pools.writes.met_full_disk(Looks::TICK);
        let (interval, under_way) = (self.interval, self.under_way.clone());
        let take = move |db: &mut Db| {
            let mut looks = Vec::new();
            for shop in shop::take_looks(db, interval, all)? {
                if under_way.names().insert(shop.name()) {
                    looks.push(Look { shop, under_way: under_way.clone() });
                } else {
                    shop::look_after(db, &shop, Duration::ZERO)?;
                }
            }
            Ok(looks)
        };
        pools.writes.run(take).await.inspect_err(|_| self.after_outage())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_wave_of_looks_does_not_start_itself_again() {
        for (under_way, are_all_due) in [(WAVE - 1, true), (WAVE, false)] {
            let looks = Looks::new(Duration::ZERO);
            looks.under_way.names().extend((0..under_way).map(|number| number.to_string()));
            looks.after_outage();
            assert_eq!(looks.are_all_due.into_inner(), are_all_due);
        }
    }
}
