//! How many bytes a client may add to the database in a day, so that nobody fills the disk of all.
//!
//! What a command writes is known only afterwards: a small request may copy a large order. So a client may run into debt, and its next
//! request waits until that is paid. This is the generic cell rate algorithm, with the check and the charge apart.

use std::collections::HashMap;
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use crate::problem::{Code, Problem};

const DAY: Duration = Duration::from_hours(24);

/// The tenant, and a name of its client.
type Who<'a> = (&'a str, &'a str);

/// The quotas of all clients in this process.
#[derive(Debug)]
pub struct Quota {
    /// 0 is no limit.
    kibibytes_a_day: u32,
    /// When each client will have its whole quota again. A client stays here: there are as many as an operator has made.
    whole_at: Mutex<HashMap<(String, String), Instant>>,
}

impl Quota {
    /// So many mebibytes at once, and as many again in the course of each day; 0 is no limit.
    #[must_use]
    pub fn per_day(mebibytes: u32) -> Quota {
        Quota { kibibytes_a_day: mebibytes.saturating_mul(1024), whole_at: Mutex::default() }
    }

    /// Whether a client may write now.
    ///
    /// # Errors
    /// 429 `RateLimited` with the seconds until its debt is paid.
    pub fn check(&self, (tenant_id, client): Who<'_>) -> Result<(), Problem> {
        let whole_at = self.lock().get(&(tenant_id.to_owned(), client.to_owned())).copied();
        let Some(debt) = whole_at.and_then(|at| at.checked_duration_since(Instant::now() + DAY)) else { return Ok(()) };
        let problem = Problem::new(Code::RateLimited, "More was written in a day than ORDERS_DAILY_QUOTA allows.");
        Err(Problem { after_seconds: Some(debt.as_secs() + 1), ..problem })
    }

    /// Counts what a client has written, in whole kibibytes.
    pub fn charge(&self, (tenant_id, client): Who<'_>, bytes: usize) {
        let Some(each) = DAY.checked_div(self.kibibytes_a_day) else { return };
        let (now, kibibytes) = (Instant::now(), u32::try_from(bytes.div_ceil(1024)).unwrap_or(u32::MAX));
        let mut all = self.lock();
        let whole_at = all.entry((tenant_id.to_owned(), client.to_owned())).or_insert(now);
        *whole_at = now.max(*whole_at) + each * kibibytes;
    }

    fn lock(&self) -> MutexGuard<'_, HashMap<(String, String), Instant>> {
        self.whole_at.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

#[cfg(test)]
mod tests {
    use super::Quota;

    #[test]
    fn a_debt_is_paid_in_the_course_of_a_day_and_zero_is_no_limit() {
        let (quota, none, who) = (Quota::per_day(1), Quota::per_day(0), ("acme", "web"));
        quota.charge(who, 1024 * 1024);
        assert!(quota.check(who).is_ok());
        quota.charge(who, 512 * 1024);
        assert_eq!(quota.check(who).unwrap_err().after_seconds.map(|seconds| (seconds + 1800) / 3600), Some(12));
        none.charge(who, usize::MAX);
        assert!(quota.check(("acme", "other")).and(none.check(who)).is_ok());
    }
}
