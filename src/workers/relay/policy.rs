//! The settings that govern delivery, and the backoff that follows from them.

use std::time::Duration;

use crate::config::{Config, RetryPolicy};
use crate::db::DbError;
use crate::idempotency::Retention;

/// The settings that govern delivery.
#[derive(Clone, Copy, Debug)]
pub(super) struct DeliveryPolicy {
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

    /// The longest delay after so many failures: `base * 2^(failures - 1)`, at most `cap`.
    pub(super) fn max_backoff(&self, failures: u32) -> Duration {
        let factor = 1_u32
            .checked_shl(failures.saturating_sub(1))
            .unwrap_or(u32::MAX);
        self.retry.base.saturating_mul(factor).min(self.retry.cap)
    }

    /// Exponential backoff with full jitter, which spreads the retries of messages that failed
    /// together.
    pub(super) fn backoff(&self, failures: u32, jitter: Jitter) -> Duration {
        self.max_backoff(failures) * u32::from(jitter.0) / u32::from(u16::MAX)
    }

    /// Like [`Self::backoff`], but at least half of the maximum. Otherwise a few quick probes could
    /// turn a three-second outage into a thirty-second delay.
    pub(super) fn probe_backoff(&self, failures: u32, jitter: Jitter) -> Duration {
        self.backoff(failures, jitter)
            .max(self.max_backoff(failures) / 2)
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
