//! The wait for the answer to one request.

use std::pin::pin;
use std::time::{Duration, Instant};

use tokio::time::error::Elapsed;
use tokio::time::{timeout, timeout_at};

/// The most time to read an answer that has come while this process stood still.
const LAST_LOOK: Duration = Duration::from_secs(1);

/// Waits for `answer` until the deadline.
///
/// A process can stand still: it is paused, or nobody reads its log. When it goes on, its timers fire before it has read what came
/// meanwhile. So a timer that fires late gives the answer as much more time as it was late, up to [`LAST_LOOK`].
///
/// `answer` must only read in that time, because another relay may have sent the message by then. So it is one request, on a socket
/// that [writes until](super::socket::Socket::writes_until) its deadline.
pub async fn answer_by<T>(until: Instant, answer: impl Future<Output = T>) -> Result<T, Elapsed> {
    let mut answer = pin!(answer);
    match timeout_at(until.into(), &mut answer).await {
        Err(_) => timeout(until.elapsed().min(LAST_LOOK), answer).await,
        in_time => in_time,
    }
}
