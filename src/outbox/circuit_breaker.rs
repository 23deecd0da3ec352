//! The circuit breaker of a connection. While it is **closed**, messages go out side by side. After failures in a row, or one that
//! blames the connection itself, it **opens**: nothing is sent for a pause. When the pause is over it is **half-open**: one message
//! tries. If the other side takes it, refuses it or crashes on it, the breaker closes.
//!
//! The pause stays at some seconds: the other side may be back at any moment, and the messages that failed may have a fault of their own.
//! It grows to `ORDERS_RETRY_CAP` only while each try does harm: a wrong key may lock an account, and a doubt may be work for a person.

use std::time::Duration;

use super::deliver::DeliveryPolicy;
use super::lease::Leased;
use super::report::FinishedAttempt;
use super::retry::{probe_after, random, wished_pause};
use crate::config::RetryPolicy;
use crate::connection::outcome::{self, Failure, Outcome, Receipt};
use crate::connection::{self, Connection, Destination, NO_ERP};
use crate::db::{self, Db, DbError};

/// After this many failures in a row the breaker opens.
pub(super) const OPENS_AFTER: i32 = 5;

/// After tries that do no harm, the pause is at most that of this count: eight times `ORDERS_RETRY_BASE`.
const SHORT_PAUSE: i32 = OPENS_AFTER + 3;

/// Tries that do harm count from here, above all others. So their pauses begin at `ORDERS_RETRY_BASE`, also after a long outage.
const FIRST_HARMFUL: i32 = SHORT_PAUSE + 2;

/// How a breaker stands.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Breaker {
    /// Messages go out side by side.
    Closed,
    /// Nothing is sent.
    Open,
    /// One message tries whether the connection works again.
    HalfOpen,
}

/// The breaker of a connection. Ignores a pause that ends more than `max_delay` from now: a wrong clock set that pause.
pub(super) fn of(connection: &Connection, max_delay: Duration, now: db::Timestamp) -> Breaker {
    let is_open = connection.paused_until.is_some_and(|until| until > now && until <= now + max_delay);
    if is_open {
        Breaker::Open
    } else if connection.failures >= OPENS_AFTER {
        Breaker::HalfOpen
    } else {
        Breaker::Closed
    }
}

/// Which message tries for a half-open breaker. Any of them may fail for a reason of its own, so they take turns.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Probe {
    /// The oldest one that was never tried; without one, the one that has been due the longest.
    Oldest,
    /// The newest one that was never tried: the older ones may share a fault, such as one broken product.
    Newest,
    /// One that was tried before: the other side may put off every first try, as greylisting does (RFC 6647).
    Repeat,
}

impl Probe {
    pub(super) fn after(failures: i32) -> Probe {
        match failures % 3 {
            0 => Probe::Newest,
            1 => Probe::Repeat,
            _ => Probe::Oldest,
        }
    }
}

/// The breaker's state, stored in the connection's row.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Count {
    /// Failures in a row. While the pause stays short, it goes round the three counts of the turns of [`Probe`].
    failures: i32,
    /// Until when nothing is sent.
    paused_until: Option<db::Timestamp>,
}

/// What an attempt came to, as far as it says something about the connection.
#[derive(Clone, Copy, Debug)]
struct Attempt<'a> {
    answer: &'a Result<Receipt, Failure>,
    /// Whether the message failed before.
    again: bool,
    /// Whether it was sent while the breaker was half-open.
    is_probe: bool,
    /// Whether it has left a doubt that only a person can end.
    needs_a_person: bool,
}

/// The count after a try that does no harm.
fn next_harmless(failures: i32) -> i32 {
    if failures < FIRST_HARMFUL - 1 { failures + 1 } else { SHORT_PAUSE - 1 }
}

/// Counts an attempt.
fn count(attempt: Attempt<'_>, before: Count, retry: &RetryPolicy, random: u64, now: db::Timestamp) -> Count {
    let Attempt { answer, again, is_probe, needs_a_person } = attempt;
    let does_harm = needs_a_person || matches!(answer, Err(Failure::Unauthorized(_)));
    let next = before.failures.saturating_add(1);
    let was_open = before.failures >= OPENS_AFTER;
    // A closed breaker pauses only because the ERP asked for it. What comes of earlier requests does not end that.
    let asked_for = before.paused_until.filter(|until| !was_open && *until > now);
    let wished = wished_pause(answer, retry);
    let closed = if asked_for.is_some() { before } else { Count { failures: 0, paused_until: None } };
    let failures = match Outcome::of(answer) {
        Outcome::Delivered | Outcome::AlreadyThere | Outcome::Refused | Outcome::Conflict => return closed,
        // Some orders may crash the other side for ever, and must not hold up the others.
        _ if matches!(answer, Err(Failure::Crashed(_))) => return closed,
        // It was under way when the breaker opened, and says nothing new.
        _ if was_open && !is_probe => {
            return Count { paused_until: before.paused_until.max(wished.map(|pause| now + pause)), ..before };
        }
        Outcome::Misconfigured if does_harm => next.max(FIRST_HARMFUL),
        Outcome::Misconfigured => next_harmless(before.failures).max(OPENS_AFTER),
        // Repeated unknown outcomes of a message that fails alone point to that message, not to the connection.
        Outcome::Unknown if again && !is_probe && before.failures <= 1 => before.failures,
        // An ERP that says when to come back is not dead.
        _ if wished.is_some() => next.min(before.failures.max(OPENS_AFTER - 1)),
        _ if does_harm && next >= OPENS_AFTER => next.max(FIRST_HARMFUL),
        Outcome::Unknown | Outcome::NotDelivered | Outcome::Unavailable => next_harmless(before.failures),
    };
    let doublings = if does_harm { failures - FIRST_HARMFUL } else { failures.min(SHORT_PAUSE) - OPENS_AFTER };
    let pauses = u32::try_from(doublings + 1).unwrap_or_default();
    let grown = (pauses > 0).then(|| probe_after(retry, pauses, random));
    let pause = wished.max(grown).map(|pause| now + pause);
    Count { failures, paused_until: pause.max(asked_for) }
}

/// Counts the attempts in sequence and returns the updated connection. Writes the row only if the breaker changed.
pub(super) fn report(
    db: &mut Db,
    connection: Connection,
    ended: &[&FinishedAttempt],
    policy: &DeliveryPolicy,
    now: db::Timestamp,
) -> Result<Connection, DbError> {
    let stored = Count { failures: connection.failures, paused_until: connection.paused_until };
    // Ignore a pause set by a wrong clock.
    let max_delay = now + policy.max_delay;
    let mut after = Count { paused_until: stored.paused_until.filter(|until| *until <= max_delay), ..stored };
    let mut why = (connection.pause_outcome, connection.pause_reason.clone());
    // Attempts by an earlier connection do not count, nor do those of a tenant without an ERP.
    // Where only refunds are not let in, the orders go on.
    let is_about_refunds = |ended: &FinishedAttempt| {
        connection.destination == Destination::Refunds
            && matches!(ended.report.answer, Err(Failure::Misconfigured(_) | Failure::Unauthorized(_)))
    };
    let says_something = |ended: &&&FinishedAttempt| {
        let is_same = ended.leased.connection_made_at == connection.created_at;
        // An old doubt goes to a person without a request.
        let asked_nobody = ended.report.ask_a_person && ended.leased.unknown_since.is_some();
        is_same && connection.kind != NO_ERP && !is_about_refunds(ended) && !asked_nobody
    };
    let telling: Vec<&&FinishedAttempt> = ended.iter().filter(says_something).collect();
    for FinishedAttempt { leased, report } in &telling {
        // "Not found yet" is no failure, and no proof: an ERP with a full disk can still read. So the next message tries at once.
        if report.not_before.is_some() {
            if leased.is_probe && after.failures >= OPENS_AFTER {
                after.failures = next_harmless(after.failures);
            }
            continue;
        }
        let (answer, again) = (&report.answer, leased.spent_since.is_some());
        let attempt = Attempt { answer, again, is_probe: leased.is_probe, needs_a_person: report.ask_a_person };
        let next = count(attempt, after, &policy.retry, random()?, now);
        if next.paused_until != after.paused_until {
            why = (Some(Outcome::of(&report.answer)), Some(outcome::detail(&report.answer)));
        }
        after = next;
    }
    let is_well = after.failures == 0 && !telling.is_empty();
    // Only the probes are tried, so they speak for all messages. One that has had no answer before does not: the fault may be its own.
    let speaks = |leased: &Leased| leased.is_probe && (leased.number == 1 || leased.not_found_since.is_some());
    let has_stalled = telling.iter().any(|ended| ended.report.has_stalled && speaks(&ended.leased));
    if after == stored && !has_stalled && !(is_well && connection.resting_since.is_some()) {
        return Ok(connection);
    }
    let Count { failures, paused_until } = after;
    let (pause_outcome, pause_reason) = if paused_until.is_some() { why } else { (None, None) };
    let resting_since = match connection.resting_since {
        _ if is_well => None,
        // What was before a person changed the connection is another story. A change in the future had a wrong clock.
        Some(since) if since >= connection.created_at || connection.created_at > now => Some(since),
        earlier => paused_until.map(|_| now).or(earlier),
    };
    let stalled_at = if has_stalled { Some(now) } else { connection.stalled_at };
    let connection =
        Connection { failures, paused_until, pause_reason, pause_outcome, resting_since, stalled_at, ..connection };
    connection::save_breaker(db, &connection, now)?;
    Ok(connection)
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::{Attempt, Breaker, Count, OPENS_AFTER, Probe, count, of};
    use crate::config::RetryPolicy;
    use crate::connection::outcome::{Failure, Receipt};
    use crate::connection::{Connection, Destination};

    const RETRY: RetryPolicy = RetryPolicy {
        base: Duration::from_secs(1),
        cap: Duration::from_mins(15),
        attempts: 20,
        budget: Duration::from_hours(72),
    };
    const LAST: i32 = OPENS_AFTER - 1;

    type Answer = Result<Receipt, Failure>;

    fn noon() -> crate::db::Timestamp {
        chrono::NaiveDate::from_ymd_opt(2026, 3, 2).and_then(|day| day.and_hms_opt(12, 0, 0)).expect("a date")
    }

    fn after_noon(millis: u64) -> crate::db::Timestamp {
        noon() + Duration::from_millis(millis)
    }

    fn after(failures: i32) -> Count {
        Count { failures, paused_until: None }
    }

    fn attempt(answer: &Answer, is_probe: bool) -> Attempt<'_> {
        Attempt { answer, again: false, is_probe, needs_a_person: false }
    }

    /// A message that fails for the first time, by a closed breaker or as the one that tries.
    fn first(answer: &Answer, before: Count, random: u64) -> Count {
        count(attempt(answer, before.failures >= OPENS_AFTER), before, &RETRY, random, noon())
    }

    fn unavailable(seconds: Option<u64>) -> Answer {
        Err(Failure::Unavailable { detail: String::new(), retry_after: seconds.map(Duration::from_secs) })
    }

    #[test]
    fn a_breaker_is_closed_open_or_half_open_whatever_a_clock_said() {
        let max_delay = Duration::from_mins(15);
        let year = Duration::from_hours(24 * 400);
        for (failures, paused_until, expected) in [
            (LAST, None, Breaker::Closed),
            (OPENS_AFTER, None, Breaker::HalfOpen),
            (OPENS_AFTER, Some(noon()), Breaker::HalfOpen),
            (0, Some(noon() + max_delay), Breaker::Open),
            (OPENS_AFTER, Some(noon() + max_delay), Breaker::Open),
            (OPENS_AFTER, Some(noon() + year), Breaker::HalfOpen),
            (0, Some(noon() + year), Breaker::Closed),
        ] {
            let connection = Connection { failures, paused_until, ..Connection::new("t", Destination::Erp, "webhook") };
            assert_eq!(of(&connection, max_delay, noon()), expected, "{failures} {paused_until:?}");
        }
    }

    #[test]
    fn it_opens_after_failures_in_a_row_and_an_answer_closes_it() {
        let (unknown, away): (Answer, Answer) =
            (Err(Failure::Unknown(String::new())), Err(Failure::NotDelivered(String::new())));
        assert_eq!(first(&unknown, after(LAST - 1), 7), after(LAST));
        assert_eq!(
            first(&away, after(LAST), 700),
            Count { failures: OPENS_AFTER, paused_until: Some(after_noon(700)) }
        );
        let again = Attempt { again: true, ..attempt(&unknown, false) };
        for (before, then) in [(0, 0), (1, 1), (2, 3)] {
            assert_eq!(count(again, after(before), &RETRY, 700, noon()), after(then), "one alone says nothing new");
        }
        let answers: [Answer; 5] = [
            Ok(Receipt::created(None)),
            Ok(Receipt::already_there(None)),
            Err(Failure::Refused(String::new())),
            Err(Failure::Conflict(String::new())),
            Err(Failure::Crashed(String::new())),
        ];
        for answer in answers {
            let open = Count { failures: 99, paused_until: Some(after_noon(900_000)) };
            assert_eq!(first(&answer, open, 7), after(0), "the ERP answered");
        }
    }

    #[test]
    fn tries_that_do_no_harm_keep_the_pause_short_and_take_turns() {
        let failures = [Failure::Unknown, Failure::NotDelivered, Failure::Unreachable, Failure::Misconfigured];
        for answer in failures.map(|failure| Err(failure(String::new()))).into_iter().chain([unavailable(None)]) {
            let (mut breaker, mut turns) = (after(0), Vec::new());
            for _ in 0..100 {
                breaker = first(&answer, breaker, 8_000);
                assert!(breaker.paused_until <= Some(after_noon(8_000)), "{answer:?}");
                turns.push(Probe::after(breaker.failures));
            }
            assert!([Probe::Oldest, Probe::Newest, Probe::Repeat].iter().all(|turn| turns[97..].contains(turn)));
            let wrong = first(&Err(Failure::Unauthorized(String::new())), breaker, 1_000);
            assert_eq!(wrong.paused_until, Some(after_noon(1_000)), "a long pause has to grow first");
        }
    }

    #[test]
    fn the_pause_grows_while_each_try_is_work_for_a_person() {
        let (unknown, mut breaker) = (Err(Failure::Unknown(String::new())), after(OPENS_AFTER));
        for _ in 0..20 {
            breaker = count(Attempt { needs_a_person: true, ..attempt(&unknown, true) }, breaker, &RETRY, 0, noon());
        }
        assert_eq!(breaker.paused_until, Some(noon() + RETRY.cap / 2));
    }

    #[test]
    fn a_wrong_key_opens_it_at_once_and_the_pauses_grow_from_seconds() {
        let wrong: Answer = Err(Failure::Unauthorized(String::new()));
        let mut breaker = after(0);
        for most in [1_000, 2_000, 4_000, 8_000, 16_000, 32_000, 64_000, 128_000, 256_000, 512_000, 900_000, 900_000] {
            let open = first(&wrong, breaker, most);
            assert_eq!(open.paused_until, Some(after_noon(most)), "the longest that it can be");
            assert_eq!(first(&wrong, breaker, 0).paused_until, Some(after_noon(most / 2)), "the shortest");
            breaker = Count { paused_until: None, ..open };
        }
        let wrong_name = Err(Failure::Unreachable(String::new()));
        assert_eq!(first(&wrong_name, after(0), 1_000).paused_until, Some(after_noon(1_000)), "so does a wrong name");
        // Sixteen that were under way when it opened are one failure, and not sixteen.
        let open = first(&wrong, after(0), 800);
        for _ in 0..15 {
            assert_eq!(count(attempt(&wrong, false), open, &RETRY, 999, noon()), open);
        }
    }

    #[test]
    fn retry_after_pauses_the_connection_within_the_cap_until_it_is_over() {
        let seconds = |seconds: u64| Some(after_noon(seconds * 1_000));
        for (asked, pause) in [(None, None), (Some(0), None), (Some(30), seconds(30)), (Some(86_400), seconds(900))] {
            assert_eq!(first(&unavailable(asked), after(0), 7).paused_until, pause, "{asked:?}");
        }
        let asked = first(&unavailable(Some(30)), after(LAST), 7);
        assert_eq!((asked.failures, asked.paused_until), (LAST, seconds(30)), "it is not dead");
        // Requests that were under way end later, well or badly, and a shorter pause does not shorten the longer one.
        assert_eq!(first(&Ok(Receipt::created(None)), asked, 7), asked);
        for other in [unavailable(Some(10)), Err(Failure::NotDelivered(String::new()))] {
            assert_eq!(first(&other, asked, 7).paused_until, seconds(30));
        }
        let taken = Ok(Receipt::created(None));
        assert_eq!(count(attempt(&taken, false), asked, &RETRY, 7, noon() + Duration::from_secs(30)), after(0));
    }
}
