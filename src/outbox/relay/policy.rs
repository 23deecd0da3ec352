//! The settings that govern delivery, and the backoff that follows from them.

use std::time::Duration;

use crate::config::{Config, RetryPolicy};
use crate::db::{DbError, Timestamp};
use crate::idempotency::Retention;

/// The settings that govern delivery.
#[derive(Clone, Copy, Debug)]
pub(super) struct DeliveryPolicy {
    /// The backoff, and the retry budget of a message.
    pub(super) retry: RetryPolicy,
    /// How long a destination may keep working on a request whose response was lost.
    pub(super) settle_window: Duration,
    /// The timeout of one request, or of one mail.
    pub(super) timeout: Duration,
    /// How long a lease lasts.
    pub(super) lease: Duration,
    pub(super) retention: Retention,
}

impl DeliveryPolicy {
    pub(super) fn new(config: &Config) -> DeliveryPolicy {
        DeliveryPolicy {
            retry: config.retry,
            settle_window: config.erp_settle,
            timeout: config.erp_timeout,
            lease: config.lease,
            retention: Retention {
                response_ttl: config.response_ttl,
                key_retention: config.key_retention,
            },
        }
    }

    /// The longest delay after this many failures. It begins at `base` and doubles with each
    /// further failure, up to `cap`: by default 1, 2, 4 seconds and so on, up to 15 minutes.
    pub(super) fn max_backoff(&self, failures: u32) -> Duration {
        let doublings = failures.saturating_sub(1);
        let factor = 2_u32.saturating_pow(doublings);

        self.retry.base.saturating_mul(factor).min(self.retry.cap)
    }

    /// A random delay between zero and [`Self::max_backoff`]. This "full jitter" spreads the
    /// retries of messages that failed together.
    pub(super) fn backoff(&self, failures: u32, jitter: Jitter) -> Duration {
        jitter.fraction_of(self.max_backoff(failures))
    }

    /// Like [`Self::backoff`], but at least half of the longest delay.
    ///
    /// Each failed probe doubles the next delay. If the first delays could be close to zero, a few
    /// probes would fail at once, and turn a three-second outage into a thirty-second delay.
    pub(super) fn probe_backoff(&self, failures: u32, jitter: Jitter) -> Duration {
        let shortest = self.max_backoff(failures) / 2;
        self.backoff(failures, jitter).max(shortest)
    }

    /// As long as has passed `since` a time, but from `base` to `cap`. That doubles the delay each
    /// time, without a count of the attempts.
    pub(super) fn doubling_delay(&self, since: Timestamp, now: Timestamp) -> Duration {
        let elapsed = (now - since).to_std().unwrap_or_default();
        elapsed.max(self.retry.base).min(self.retry.cap)
    }

    /// The default settings.
    #[cfg(test)]
    pub(super) fn example() -> DeliveryPolicy {
        let base = Duration::from_secs(1);
        let cap = Duration::from_mins(15);
        let budget = Duration::from_hours(72);
        DeliveryPolicy {
            retry: RetryPolicy {
                base,
                cap,
                attempts: 20,
                budget,
            },
            settle_window: Duration::from_mins(2),
            timeout: Duration::from_secs(40),
            lease: Duration::from_mins(1),
            retention: Retention {
                response_ttl: budget,
                key_retention: budget,
            },
        }
    }
}

/// A fraction from 0 to 1, in units of `1 / u16::MAX`. It is a parameter so that policies stay
/// pure.
#[derive(Clone, Copy, Debug)]
pub(super) struct Jitter(pub(super) u16);

impl Jitter {
    /// This fraction of a duration.
    fn fraction_of(self, duration: Duration) -> Duration {
        duration * u32::from(self.0) / u32::from(u16::MAX)
    }

    pub(super) fn random() -> Result<Jitter, DbError> {
        let mut bytes = [0; 2];
        getrandom::fill(&mut bytes)
            .map_err(|error| DbError::Bug(format!("no randomness: {error}")))?;
        Ok(Jitter(u16::from_ne_bytes(bytes)))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn backoff_doubles_up_to_the_cap() {
        let policy = DeliveryPolicy::example();
        for (failures, seconds) in [
            (0, 1),
            (1, 1),
            (2, 2),
            (5, 16),
            (10, 512),
            (11, 900),
            (4_000_000, 900),
        ] {
            let longest = Duration::from_secs(seconds);
            assert_eq!(policy.backoff(failures, Jitter(u16::MAX)), longest);
            assert_eq!(policy.backoff(failures, Jitter(0)), Duration::ZERO);
            assert_eq!(policy.probe_backoff(failures, Jitter(0)), longest / 2);
        }
    }
}
