//! Deadlines that hold when this process stands still: it is paused, or nobody reads its log. When it goes on, its timers and its
//! sockets are ready in any order, and another relay may have sent the message by then.

use std::future::poll_fn;
use std::pin::pin;
use std::task::Poll;
use std::time::{Duration, Instant};

use tokio::time::error::Elapsed;
use tokio::time::{timeout, timeout_at};

/// The most time to read an answer that has come while this process stood still.
const LAST_LOOK: Duration = Duration::from_secs(1);

/// A timer that is later than this shows that the process stood still. Before that, a request may tell better what became of it.
const LATE: Duration = Duration::from_millis(250);

/// Waits for the answer to one request. A timer that fires late gives the answer as much more time as it was late, up to [`LAST_LOOK`].
///
/// `answer` must only read in that time: a [`Socket`](super::socket::Socket) writes nothing after its deadline.
pub async fn answer_by<T>(until: Instant, answer: impl Future<Output = T>) -> Result<T, Elapsed> {
    let mut answer = pin!(answer);
    match timeout_at(until.into(), &mut answer).await {
        Err(_) => timeout(until.elapsed().min(LAST_LOOK), answer).await,
        in_time => in_time,
    }
}

/// Drives several requests until the deadline. Work that needs no request succeeds also after it.
pub async fn work_until<T>(until: Instant, work: impl Future<Output = T>) -> Option<T> {
    let (mut work, mut has_waited) = (pin!(timeout_at(until.into(), work)), false);
    poll_fn(|context| {
        // `timeout_at` would drive the work once more, and that can begin the next request.
        if has_waited && until.elapsed() > LATE {
            return Poll::Ready(None);
        }
        has_waited = true;
        work.as_mut().poll(context).map(Result::ok)
    })
    .await
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn work_that_has_waited_does_not_go_on_after_the_deadline() {
        let now = Instant::now();
        let (past, future) = (now.checked_sub(LAST_LOOK).unwrap(), now + Duration::from_mins(1));
        let waits = || async { tokio::task::yield_now().await };
        assert_eq!([work_until(future, waits()).await, work_until(past, async {}).await], [Some(()); 2]);
        let mut has_gone_on = false;
        let soon = Instant::now() + Duration::from_millis(20);
        let stands_still = async {
            while soon.elapsed() <= LATE {}
            waits().await;
            has_gone_on = true;
        };
        assert_eq!((work_until(soon, stands_still).await, has_gone_on), (None, false));
    }
}
