//! What one tenant may have at a time of what all tenants share, such as memory. Who wants more waits for an earlier
//! one of the same tenant, and for nobody else's.

use std::collections::HashMap;
use std::sync::{Arc, Mutex, PoisonError};

use tokio::sync::{OwnedSemaphorePermit, Semaphore};

/// One kind of thing, of which each tenant may have the same number at a time.
#[derive(Debug)]
pub struct Shares {
    each: usize,
    of: Mutex<HashMap<String, Arc<Semaphore>>>,
}

/// One of these things. It is given back when this is dropped.
#[derive(Debug)]
pub struct Share(OwnedSemaphorePermit);

impl Share {
    /// A number that all shares of this kind and this tenant have, and no others.
    #[must_use]
    pub fn owner(&self) -> usize {
        Arc::as_ptr(self.0.semaphore()).addr()
    }
}

impl Shares {
    /// At most `each` for a tenant, and one at least.
    #[must_use]
    pub fn new(each: usize) -> Shares {
        Shares { each: each.max(1), of: Mutex::default() }
    }

    /// Takes one, after those of the tenant that came before. Bound it with a time-out.
    pub async fn take(&self, tenant_id: &str) -> Share {
        self.take_many(tenant_id, 1).await
    }

    /// As [`Shares::take`], `count` at once.
    pub async fn take_many(&self, tenant_id: &str, count: usize) -> Share {
        let count = self.at_most_all(count);
        Share(self.of(tenant_id).acquire_many_owned(count).await.expect("the semaphore is never closed"))
    }

    /// Takes one where the tenant has not all of its own.
    pub fn try_take(&self, tenant_id: &str) -> Option<Share> {
        self.try_take_many(tenant_id, 1)
    }

    /// As [`Shares::try_take`], `count` at once.
    pub fn try_take_many(&self, tenant_id: &str, count: usize) -> Option<Share> {
        self.of(tenant_id).try_acquire_many_owned(self.at_most_all(count)).ok().map(Share)
    }

    fn at_most_all(&self, count: usize) -> u32 {
        u32::try_from(count.min(self.each)).unwrap_or(u32::MAX)
    }

    fn of(&self, tenant_id: &str) -> Arc<Semaphore> {
        let mut of = self.of.lock().unwrap_or_else(PoisonError::into_inner);
        if let Some(known) = of.get(tenant_id) {
            return Arc::clone(known);
        }
        // Before the map grows, it forgets who has nothing and waits for nothing.
        if of.len() == of.capacity() {
            of.retain(|_, shares| Arc::strong_count(shares) > 1);
        }
        Arc::clone(of.entry(tenant_id.to_owned()).or_insert_with(|| Arc::new(Semaphore::new(self.each))))
    }
}

#[cfg(test)]
mod tests {
    use super::Shares;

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
