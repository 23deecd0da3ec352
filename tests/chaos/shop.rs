//! A well-behaved API client: it journals key and payload before the first request, and retries
//! with the same key until it gets a final response.

use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::thread;
use std::time::{Duration, Instant};

use crate::http::{self, Message};
use crate::progress::{Progress, pause};
use crate::seeded;

pub mod intent;
pub mod journal;

use intent::{Family, Intent};
use journal::{Entry, Journal};

/// The request timeout.
pub const TIMEOUT: Duration = Duration::from_millis(1500);
/// The base of the exponential backoff.
const FIRST_PAUSE: Duration = Duration::from_millis(20);
/// The cap of the backoff.
const LONGEST_PAUSE: Duration = Duration::from_secs(1);
/// After this time an intent without a response counts as lost.
const TOTAL: Duration = Duration::from_secs(90);
/// After so many requests, too.
const MOST_TRIES: u32 = 400;

/// A final response.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Response {
    /// The status.
    pub status: u16,
    /// `Location`.
    pub location: Option<String>,
    /// `Content-Type`.
    pub content_type: Option<String>,
    /// The body's bytes, which are text.
    pub body: String,
}

/// How an intent ended.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum End {
    /// With a stored response.
    Completed(Response),
    /// The key was used with another payload.
    Conflict,
    /// With a response that a correct client should never get.
    Unexpected(String),
    /// Without a response.
    GaveUp,
}

/// The shop.
pub struct Shop {
    /// Where its intents are.
    pub journal: Journal,
    /// How far it is.
    pub progress: Arc<Progress>,
    seed: u64,
    authorization: String,
}

impl Shop {
    /// A shop with this API key.
    pub fn new(journal: Journal, progress: Arc<Progress>, seed: u64, api_key: &str) -> Self {
        Self {
            journal,
            progress,
            seed,
            authorization: format!("Bearer {api_key}"),
        }
    }

    /// Generates and executes this many families of intents, with this many concurrent workers.
    pub fn trade(&self, front: SocketAddr, families: usize, workers: usize, pays: bool) {
        let next = AtomicUsize::new(0);
        thread::scope(|scope| {
            for worker in 0..workers {
                let (next, client) = (&next, format!("worker-{worker}"));
                scope.spawn(move || {
                    loop {
                        let number = next.fetch_add(1, Ordering::Relaxed);
                        // One lost intent is a failure of the run; more of them would only take
                        // longer.
                        if number >= families || self.progress.counts().given_up > 0 {
                            return;
                        }
                        self.execute_family(&Family::new(self.seed, number, pays), front, &client);
                        self.progress.add(|counts| counts.families += 1);
                    }
                });
            }
        });
        self.progress.add(|counts| counts.over = true);
    }

    fn execute_family(&self, family: &Family, front: SocketAddr, client: &str) {
        let End::Completed(response) = self.execute(&family.order, front, client) else {
            return;
        };
        if let Some(follower) = family.follower(&response) {
            self.execute(&follower, front, client);
        }
    }

    /// Journals the intent, and sends it until it has a result.
    pub fn execute(&self, intent: &Intent, address: SocketAddr, client: &str) -> End {
        self.journal.intend(intent);
        self.send_with_retries(intent, address, client)
    }

    /// Sends a journalled intent until it has a result.
    pub fn send_with_retries(&self, intent: &Intent, address: SocketAddr, client: &str) -> End {
        let request = self.request(intent);
        let begun = Instant::now();
        let mut first_failure = None;
        for attempt in 1..=MOST_TRIES {
            let number = self.journal.invoke(intent, client, attempt);
            let response = http::exchange(address, &request, TIMEOUT);
            self.progress.add(|counts| counts.sent += 1);
            match judge(response.as_ref()) {
                Verdict::Stored { response, replayed } => {
                    self.journal.ok(intent, client, number, &response, replayed);
                    self.progress.add(|counts| {
                        counts.completed += 1;
                        counts.replays += u64::from(replayed);
                        let late = first_failure
                            .map_or(Duration::ZERO, |failed: Instant| failed.elapsed());
                        counts.longest = counts.longest.max(late);
                    });
                    return End::Completed(response);
                }
                Verdict::Conflict => {
                    self.journal
                        .fail(intent, client, number, "IdempotencyKeyConflict");
                    return End::Conflict;
                }
                Verdict::Unexpected(what) => {
                    self.journal.fail(intent, client, number, &what);
                    return End::Unexpected(what);
                }
                Verdict::Again { after, unavailable } => {
                    self.journal.info(
                        intent,
                        client,
                        number,
                        response.as_ref().map(Message::status),
                    );
                    first_failure.get_or_insert_with(Instant::now);
                    self.progress.add(|counts| {
                        counts.failed += 1;
                        counts.unavailable += u64::from(unavailable);
                    });
                    if begun.elapsed() > TOTAL {
                        break;
                    }
                    pause(self.pause(intent, attempt, after));
                }
            }
        }
        self.journal.gave_up(intent);
        self.progress.add(|counts| counts.given_up += 1);
        End::GaveUp
    }

    /// Exponential backoff with full jitter, added to the response's `Retry-After`.
    fn pause(&self, intent: &Intent, attempt: u32, after: Duration) -> Duration {
        let limit = FIRST_PAUSE
            .saturating_mul(1 << attempt.min(10))
            .min(LONGEST_PAUSE);
        let mut rng = seeded::of(self.seed, &["pause", &intent.key, &attempt.to_string()]);
        after + limit.mul_f64(rng.f64())
    }

    /// The bytes of every attempt.
    pub fn request(&self, intent: &Intent) -> Vec<u8> {
        self.bytes(intent.method, &intent.path, &intent.key, &intent.body)
    }

    /// Rebuilds a request from the journal.
    pub fn request_again(&self, entry: &Entry) -> Vec<u8> {
        self.bytes(&entry.method, &entry.path, &entry.key, &entry.body)
    }

    fn bytes(&self, method: &str, path: &str, key: &str, body: &str) -> Vec<u8> {
        let headers = [
            ("Authorization", self.authorization.as_str()),
            ("Idempotency-Key", key),
        ];
        http::request(method, path, &headers, body)
    }

    /// Sends a `GET`.
    pub fn get(&self, address: SocketAddr, path: &str) -> Option<Message> {
        let headers = [("Authorization", self.authorization.as_str())];
        http::exchange(address, &http::request("GET", path, &headers, ""), TIMEOUT)
    }
}

/// What a response, or its absence, means for the intent.
enum Verdict {
    Stored { response: Response, replayed: bool },
    Conflict,
    Unexpected(String),
    Again { after: Duration, unavailable: bool },
}

fn judge(response: Option<&Message>) -> Verdict {
    let Some(message) = response else {
        return Verdict::Again {
            after: Duration::ZERO,
            unavailable: false,
        };
    };
    let status = message.status();
    if let Some(replayed) = message.header("idempotent-replayed") {
        return Verdict::Stored {
            response: stored_response(message),
            replayed: replayed == "true",
        };
    }
    let is_in_progress = status == 409
        && message
            .body()
            .contains(r#""error":"IdempotencyKeyInProgress""#);
    if is_in_progress || matches!(status, 408 | 425 | 429 | 500..=599) {
        let seconds = message
            .header("retry-after")
            .and_then(|seconds| seconds.parse().ok())
            .unwrap_or(0);
        return Verdict::Again {
            after: Duration::from_secs(seconds),
            unavailable: status >= 500,
        };
    }
    if status == 409
        && message
            .body()
            .contains(r#""error":"IdempotencyKeyConflict""#)
    {
        return Verdict::Conflict;
    }
    Verdict::Unexpected(format!("{status}: {}", message.body()))
}

/// The part of a response that is stored, and must be the same in every replay.
pub fn stored_response(message: &Message) -> Response {
    Response {
        status: message.status(),
        location: message.header("location"),
        content_type: message.header("content-type"),
        body: message.body(),
    }
}
