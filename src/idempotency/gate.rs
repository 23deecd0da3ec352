//! A queue before the pool: rivals of one key inside this process wait here, without a connection and without a thread,
//! and only one of them at a time asks the database, until the key has an answer. The gate keeps the pool free; correctness
//! never depends on it.

use std::collections::HashMap;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::{Duration, Instant};

use tokio::sync::{OwnedSemaphorePermit, Semaphore, TryAcquireError};
use tokio::time::timeout_at;

/// The keys that are in progress in this process.
#[derive(Clone, Debug, Default)]
pub struct Gate {
    queues: Arc<Mutex<HashMap<String, Arc<Waiters>>>>,
}

/// The rivals of one key.
#[derive(Debug)]
struct Waiters {
    /// One permit. The semaphore is closed as soon as nobody needs to wait any more.
    semaphore: Arc<Semaphore>,
    holder: Mutex<Holder>,
    began: Instant,
}

impl Default for Waiters {
    fn default() -> Waiters {
        Waiters { semaphore: Arc::new(Semaphore::new(1)), holder: Mutex::default(), began: Instant::now() }
    }
}

/// What is known of the key in this process.
#[derive(Clone, Copy, Debug, Default)]
enum Holder {
    #[default]
    Unknown,
    /// The call that holds the permit has claimed the key.
    Claimed,
    /// A rival in another process was found to hold it, at this moment.
    HeldElsewhere(Instant),
}

/// How long it stays known that a rival in another process holds a key.
const FRESH: Duration = Duration::from_secs(1);

impl Waiters {
    fn set_holder(&self, holder: Holder) {
        *self.holder.lock().unwrap_or_else(PoisonError::into_inner) = holder;
    }

    fn holder(&self) -> Holder {
        *self.holder.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn is_in_progress(&self) -> bool {
        match self.holder() {
            Holder::Unknown => false,
            Holder::Claimed => true,
            Holder::HeldElsewhere(since) => since.elapsed() < FRESH,
        }
    }
}

/// The permit of one call. While it lives, no rival in this process asks the database, unless the key has an answer; it lives
/// as long as the transaction, whether or not the client still listens.
#[derive(Debug)]
pub struct Permit {
    /// `None`: the key has an answer, and everybody may ask for it.
    _permit: Option<OwnedSemaphorePermit>,
    // Declared last, so that the next call gets its permit before the queue may be removed.
    member: Member,
}

impl Permit {
    /// Says that the database has given the key to this call: from now on, and until the permit ends, a rival that has waited
    /// long enough may be told that the key is in progress.
    pub fn claimed(&self) {
        self.member.queue.set_holder(Holder::Claimed);
    }

    /// Says that a rival in another process was found to hold the key just now. That stays known for a moment after the permit.
    pub fn held_elsewhere(&self) {
        self.member.queue.set_holder(Holder::HeldElsewhere(Instant::now()));
    }

    /// Opens the gate: the key has an answer, which all rivals may now read concurrently.
    pub fn answered(&self) {
        self.member.queue.semaphore.close();
    }
}

impl Drop for Permit {
    fn drop(&mut self) {
        if matches!(self.member.queue.holder(), Holder::Claimed) {
            self.member.queue.set_holder(Holder::Unknown);
        }
    }
}

/// Why a call got no permit before its deadline.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum GateTimeout {
    /// A rival is known to hold the claim of the key.
    InProgress,
    /// A rival has the permit, but it is not known whether it has reached the key.
    Unknown,
}

impl Gate {
    /// Waits until `deadline` for the permit of `operation_id`, which names the scope of a key. A call without rivals gets it
    /// at once, whatever the deadline.
    ///
    /// # Errors
    /// [`GateTimeout`] when the rivals took too long.
    pub async fn enter(&self, operation_id: &str, deadline: Instant) -> Result<Permit, GateTimeout> {
        let member = self.join(operation_id);
        let semaphore = Arc::clone(&member.queue.semaphore);
        let permit = match Arc::clone(&semaphore).try_acquire_owned() {
            Ok(permit) => Some(permit),
            Err(TryAcquireError::Closed) => None,
            Err(TryAcquireError::NoPermits) => match timeout_at(deadline.into(), semaphore.acquire_owned()).await {
                // It is closed where the key got its answer in the meantime.
                Ok(permit) => permit.ok(),
                Err(_) if member.queue.is_in_progress() => return Err(GateTimeout::InProgress),
                Err(_) => return Err(GateTimeout::Unknown),
            },
        };
        Ok(Permit { _permit: permit, member })
    }

    /// Gives further rivals a new queue, if the key's queue began `before` this time. The call with its permit may hang for ever, on a
    /// connection that the pool has left behind.
    pub fn reopen(&self, operation_id: &str, before: Instant) {
        let mut queues = self.queues.lock().unwrap_or_else(PoisonError::into_inner);
        if queues.get(operation_id).is_some_and(|queue| queue.began < before) {
            queues.remove(operation_id);
        }
    }

    fn join(&self, operation_id: &str) -> Member {
        let mut queues = self.queues.lock().unwrap_or_else(PoisonError::into_inner);
        let queue = queues.entry(operation_id.to_owned()).or_default();
        Member { gate: self.clone(), operation_id: operation_id.to_owned(), queue: Arc::clone(queue) }
    }
}

/// A call in a queue. The last one that leaves removes the queue.
#[derive(Debug)]
struct Member {
    gate: Gate,
    operation_id: String,
    queue: Arc<Waiters>,
}

impl Drop for Member {
    fn drop(&mut self) {
        let mut queues = self.gate.queues.lock().unwrap_or_else(PoisonError::into_inner);
        // The map holds one reference and this member another; new ones are made under the same lock.
        let is_current = queues.get(&self.operation_id).is_some_and(|queue| Arc::ptr_eq(queue, &self.queue));
        if is_current && Arc::strong_count(&self.queue) == 2 {
            queues.remove(&self.operation_id);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn soon() -> Instant {
        Instant::now() + Duration::from_millis(20)
    }

    #[tokio::test]
    async fn a_rival_is_told_that_the_key_is_at_work_only_once_it_is_claimed() {
        let gate = Gate::default();
        let permit = gate.enter("op_1", soon()).await.unwrap();
        assert_eq!(gate.enter("op_1", soon()).await.unwrap_err(), GateTimeout::Unknown);
        permit.claimed();
        assert_eq!(gate.enter("op_1", soon()).await.unwrap_err(), GateTimeout::InProgress);
    }

    #[tokio::test]
    async fn the_next_rival_gets_the_permit_and_has_not_claimed_yet() {
        let gate = Gate::default();
        let first = gate.enter("op_1", soon()).await.unwrap();
        first.claimed();
        drop(first);
        let _second = gate.enter("op_1", soon()).await.unwrap();
        assert_eq!(gate.enter("op_1", soon()).await.unwrap_err(), GateTimeout::Unknown);
    }

    #[tokio::test]
    async fn a_holder_in_another_process_stays_known_after_the_permit_that_found_it() {
        let gate = Gate::default();
        let first = gate.enter("op_1", soon()).await.unwrap();
        let waiting = tokio::spawn({
            let gate = gate.clone();
            async move { gate.enter("op_1", Instant::now() + Duration::from_secs(5)).await }
        });
        tokio::task::yield_now().await;
        first.held_elsewhere();
        drop(first);
        let _second = waiting.await.unwrap().unwrap();
        assert_eq!(gate.enter("op_1", soon()).await.unwrap_err(), GateTimeout::InProgress);
    }

    #[tokio::test]
    async fn all_rivals_of_a_key_with_an_answer_have_their_permit_at_once() {
        let gate = Gate::default();
        let first = gate.enter("op_1", soon()).await.unwrap();
        let waiting = tokio::spawn({
            let gate = gate.clone();
            async move { gate.enter("op_1", Instant::now() + Duration::from_secs(5)).await }
        });
        tokio::task::yield_now().await;
        first.answered();
        let _second = waiting.await.unwrap().unwrap();
        let _third = gate.enter("op_1", Instant::now()).await.unwrap();
        drop(first);
    }

    #[tokio::test]
    async fn a_key_without_rivals_waits_for_nobody_even_with_a_timeout_of_zero() {
        let gate = Gate::default();
        let _other = gate.enter("op_1", soon()).await.unwrap();
        assert!(gate.enter("op_2", Instant::now()).await.is_ok());
    }

    #[tokio::test]
    async fn a_call_that_hangs_does_not_keep_its_key_for_ever() {
        let gate = Gate::default();
        let earlier = Instant::now();
        let _hung = gate.enter("op_1", soon()).await.unwrap();
        gate.reopen("op_1", earlier);
        assert!(gate.enter("op_1", soon()).await.is_err(), "it works on a connection of the new generation");
        gate.reopen("op_1", Instant::now());
        assert!(gate.enter("op_1", soon()).await.is_ok());
    }

    #[tokio::test]
    async fn an_empty_queue_is_removed() {
        let gate = Gate::default();
        let permit = gate.enter("op_1", soon()).await.unwrap();
        assert!(gate.enter("op_1", soon()).await.is_err());
        drop(permit);
        assert!(gate.queues.lock().unwrap().is_empty());
    }
}
