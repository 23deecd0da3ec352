//! Keeps lookups below a rate limit that an ERP has shown, so that its messages find room. No I/O
//! and no clock.
//!
//! An ERP serves 30 lookups, and then asks for a pause of 30 seconds. So it allows about one request
//! a second, and after the pause it gets a lookup every two seconds. That gap halves every five
//! minutes by default, until the ERP asks again.

use std::collections::VecDeque;
use std::time::Duration;

use tokio::time::Instant;

/// The ERP's rate is estimated from the lookups of this period, or from the last [`SAMPLE_SIZE`].
const SAMPLE_PERIOD: Duration = Duration::from_mins(1);
const SAMPLE_SIZE: usize = 1_000;

/// A long pause after few lookups is more likely maintenance than a rate limit. Only another pause
/// makes the gap wider than this.
const WIDEST_ESTIMATE: Duration = Duration::from_secs(4);

const WIDEST_GAP: Duration = Duration::from_mins(1);

/// A gap that has shrunk below this has ended.
const NARROWEST_GAP: Duration = Duration::from_millis(1);

/// The lookups that one process makes in one ERP.
#[derive(Debug, Default)]
pub(crate) struct Spacing {
    /// When the latest lookups began, the oldest first.
    starts: VecDeque<Instant>,
    slowdown: Option<Slowdown>,
}

#[derive(Clone, Copy, Debug)]
struct Slowdown {
    /// When the pause ends.
    resumes_at: Instant,
    /// The gap at that time.
    gap: Duration,
    half_life: Duration,
}

impl Spacing {
    /// Takes note of a lookup that begins.
    pub(crate) fn note_start(&mut self, now: Instant) {
        self.forget_before_sample(now);
        self.starts.push_back(now);
    }

    /// Takes note that the ERP has asked for a `pause`. `max_pause` is `ORDERS_RETRY_CAP`, which also
    /// limits the gap, and sets how fast it shrinks.
    pub(crate) fn slow_down(&mut self, now: Instant, pause: Duration, max_pause: Duration) {
        // The lookups that were in flight together have met the same limit.
        if let Some(slowdown) = &mut self.slowdown
            && now < slowdown.resumes_at
        {
            slowdown.resumes_at = slowdown.resumes_at.max(now + pause);
            return;
        }

        self.forget_before_sample(now);
        let period = self.starts.front().map_or_default(|first| now - *first) + pause;
        let lookups = u32::try_from(self.starts.len()).unwrap_or(u32::MAX).max(1);
        let at_half_rate = (2 * period / lookups).min(WIDEST_ESTIMATE);

        let gap = at_half_rate.max(2 * self.gap(now));
        self.slowdown = Some(Slowdown {
            resumes_at: now + pause,
            gap: gap.min(WIDEST_GAP).min(max_pause),
            half_life: max_pause / 3,
        });
    }

    /// Whether the pause that the ERP has asked for still lasts.
    pub(crate) fn is_paused(&self, now: Instant) -> bool {
        self.slowdown
            .is_some_and(|slowdown| now < slowdown.resumes_at)
    }

    /// How long a routine lookup has to wait.
    pub(crate) fn wait(&self, now: Instant) -> Duration {
        self.idle_since()
            .map_or_default(|since| (since + self.gap(now)).saturating_duration_since(now))
    }

    /// How many routine lookups may begin now.
    pub(crate) fn allowance(&self, now: Instant) -> usize {
        let gap = self.gap(now);
        let idle = self.idle_since().map_or_default(|since| now - since);

        let gaps = idle.as_nanos().checked_div(gap.as_nanos());
        gaps.and_then(|gaps| usize::try_from(gaps).ok())
            .unwrap_or(usize::MAX)
    }

    /// The start of the last lookup, or the end of the pause. `None` if the ERP has asked for none.
    fn idle_since(&self) -> Option<Instant> {
        let resumes_at = self.slowdown?.resumes_at;
        Some(
            self.starts
                .back()
                .map_or(resumes_at, |last| resumes_at.max(*last)),
        )
    }

    fn gap(&self, now: Instant) -> Duration {
        let Some(slowdown) = self.slowdown else {
            return Duration::ZERO;
        };

        let elapsed = now.saturating_duration_since(slowdown.resumes_at);
        let halvings = elapsed.div_duration_f64(slowdown.half_life);
        let gap = slowdown.gap.mul_f64((-halvings).exp2());
        if gap < NARROWEST_GAP {
            return Duration::ZERO;
        }
        gap
    }

    fn forget_before_sample(&mut self, now: Instant) {
        while let Some(first) = self.starts.front()
            && (now - *first > SAMPLE_PERIOD || self.starts.len() >= SAMPLE_SIZE)
        {
            self.starts.pop_front();
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const CAP: Duration = Duration::from_mins(15);
    const SECOND: Duration = Duration::from_secs(1);

    /// 30 lookups at `now`, and a pause of 30 seconds.
    fn limited(now: Instant) -> Spacing {
        let mut spacing = Spacing::default();
        (0..30).for_each(|_| spacing.note_start(now));
        assert_eq!(spacing.allowance(now), usize::MAX);

        spacing.slow_down(now, 30 * SECOND, CAP);
        spacing
    }

    #[test]
    fn lookups_resume_at_half_the_rate_and_speed_up_slowly() {
        let now = Instant::now();
        let spacing = limited(now);
        let resumed = now + 30 * SECOND;

        assert!(spacing.is_paused(resumed - SECOND) && !spacing.is_paused(resumed));
        assert_eq!(spacing.wait(now), 32 * SECOND);
        assert_eq!(spacing.allowance(resumed + SECOND), 0);
        assert_eq!(spacing.allowance(resumed + 2 * SECOND), 1);
        assert_eq!(spacing.gap(resumed + 300 * SECOND), SECOND);
        assert_eq!(spacing.allowance(resumed + 3_600 * SECOND), usize::MAX);
    }

    #[test]
    fn only_a_later_pause_widens_the_gap() {
        let now = Instant::now();
        let mut spacing = limited(now);
        spacing.slow_down(now, 30 * SECOND, CAP);
        assert_eq!(spacing.gap(now), 2 * SECOND);

        let resumed = now + 30 * SECOND;
        spacing.slow_down(resumed, SECOND, CAP);
        assert_eq!(spacing.gap(resumed), 4 * SECOND);
    }

    #[test]
    fn maintenance_is_not_taken_for_a_tight_limit() {
        let now = Instant::now();
        let mut spacing = Spacing::default();
        spacing.note_start(now);
        spacing.slow_down(now, CAP, CAP);

        assert_eq!(spacing.gap(now), WIDEST_ESTIMATE);
    }

    /// The ERP allows 30 requests in each 30 seconds, and a message needs one in every ten.
    #[test]
    fn messages_seldom_meet_the_limit_during_an_endless_backlog() {
        let (start, mut spacing) = (Instant::now(), Spacing::default());
        let (mut used, mut lookups, mut refused_messages) = (0, 0, 0);

        for tenths in 0..36_000_u32 {
            let now = start + tenths * SECOND / 10;
            if tenths.is_multiple_of(300) {
                used = 0;
            }
            if tenths % 100 == 99 {
                used += 1;
                refused_messages += u32::from(used > 30);
            }
            if spacing.allowance(now) == 0 {
                continue;
            }

            spacing.note_start(now);
            used += 1;
            if used > 30 {
                spacing.slow_down(now, (300 - tenths % 300) * SECOND / 10, CAP);
            } else {
                lookups += 1;
            }
        }

        assert!(refused_messages <= 36, "{refused_messages} of 360");
        assert!(lookups >= 1_800, "{lookups} of 3,600");
    }
}
