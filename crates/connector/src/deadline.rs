//! Timeouts that stay correct when the process is frozen. On resuming, timers and sockets are ready
//! in any order, and another relay may have delivered the message meanwhile.

use std::future::poll_fn;
use std::pin::pin;
use std::task::Poll;
use std::time::{Duration, Instant};

use tokio::time::error::Elapsed;
use tokio::time::{timeout, timeout_at};

/// The most extra time for reading a response that arrived during a freeze.
const GRACE: Duration = Duration::from_secs(1);

/// A timer this late indicates a freeze. Until then, the work may still report a more precise
/// failure.
const LATE: Duration = Duration::from_millis(250);

/// Awaits the response to one request. If the timer fires late, the response gets as much extra
/// time, up to one second.
///
/// It can only read in that time, because a [`Socket`](crate::socket::Socket) writes nothing after
/// its deadline.
pub async fn await_response<T>(
    until: Instant,
    response: impl Future<Output = T>,
) -> Result<T, Elapsed> {
    let mut response = pin!(response);
    match timeout_at(until.into(), &mut response).await {
        Err(_) => timeout(until.elapsed().min(GRACE), response).await,
        in_time => in_time,
    }
}

/// Runs work that makes several requests, and returns `None` at the deadline. Work that is ready at
/// once succeeds even after it.
pub async fn work_until<T>(until: Instant, work: impl Future<Output = T>) -> Option<T> {
    let mut work = pin!(timeout_at(until.into(), work));
    let mut has_waited = false;
    poll_fn(|context| {
        // `timeout_at` would poll the work once more, which could start the next request.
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
    async fn frozen_work_does_not_resume_after_the_deadline() {
        let now = Instant::now();
        let past = now.checked_sub(GRACE).unwrap();
        let future = now + Duration::from_mins(1);
        let waits = || async { tokio::task::yield_now().await };
        assert_eq!(
            [
                work_until(future, waits()).await,
                work_until(past, async {}).await
            ],
            [Some(()); 2]
        );
        let mut has_resumed = false;
        let soon = Instant::now() + Duration::from_millis(20);
        let frozen = async {
            while soon.elapsed() <= LATE {}
            waits().await;
            has_resumed = true;
        };
        assert_eq!((work_until(soon, frozen).await, has_resumed), (None, false));
    }
}
