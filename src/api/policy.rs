//! `GET /v1/idempotency-policy`: what a client may rely on, as this service is configured. The same stands at the top of the
//! contract document, as `x-idempotency`.

use std::time::Duration;

use actix_web::HttpResponse;
use serde::Serialize;
use utoipa::ToSchema;

use super::read::{Access, Read, Reader};
use crate::config::Config;
use crate::idempotency::{fingerprint, key};
use crate::problem::{CATALOGUE, Code, Kept, Problem};

/// `GET /v1/idempotency-policy`.
pub static GET: Read = Read {
    path: "/v1/idempotency-policy",
    route: |read| read.to(get),
    name: "idempotencyPolicyGet",
    tag: "service",
    access: Access::AnyKey,
    summary: "Read the idempotency policy",
    description: "What is a key, what is recorded, and how long it is remembered. Times stand as ISO 8601 durations and as \
        whole seconds, rounded down. Read it when your application starts, and give up retrying before the replay window ends.",
    query: &[],
    headers: &[],
    answer: |schemas| schemas.of::<Policy>(),
    example: || serde_json::to_string(&Policy::of(&Config::defaults())).expect("the policy holds only JSON"),
    problems: &[],
};

async fn get(reader: Reader) -> Result<HttpResponse, Problem> {
    Ok(HttpResponse::Ok().json(Policy::of(&reader.state.config)))
}

// utoipa shows a `usize` as a whole number and a `u64` as one of 64 bits, which clients in other languages take literally.
/// What a client may rely on.
#[derive(Serialize, ToSchema)]
#[serde(rename_all = "camelCase")]
#[schema(as = IdempotencyPolicy)]
pub(super) struct Policy {
    /// The header that carries the key.
    key_header: &'static str,
    #[schema(inline)]
    key: KeySyntax,
    /// What together names one intent.
    scope: &'static [&'static str],
    #[schema(inline)]
    pub(super) fingerprint: FingerprintRule,
    #[schema(inline)]
    recorded: Recorded,
    /// How long the recorded answer is replayed. An ISO 8601 duration in days, hours, minutes and seconds.
    #[schema(pattern = "^P")]
    pub(super) replay_window: String,
    /// The same in whole seconds, rounded down.
    #[schema(value_type = usize)]
    replay_window_seconds: u64,
    /// How long a spent key is remembered, from the same moment. An ISO 8601 duration in days, hours, minutes and seconds.
    #[schema(pattern = "^P")]
    pub(super) key_memory: String,
    /// The same in whole seconds, rounded down.
    #[schema(value_type = usize)]
    key_memory_seconds: u64,
    /// From when both windows count.
    windows_count_from: &'static str,
    #[doc = "How long a request waits for a rival of its key before it is answered with 202. An ISO 8601 duration in days, \
             hours, minutes and seconds."]
    #[schema(pattern = "^P")]
    pub(super) wait_limit: String,
    /// The same in whole seconds, rounded down.
    #[schema(value_type = usize)]
    wait_limit_seconds: u64,
}

/// What is a key.
#[derive(Serialize, ToSchema)]
#[serde(rename_all = "camelCase")]
struct KeySyntax {
    /// A regular expression (ECMA-262) over the header's value, without the blanks around it.
    pattern: &'static str,
    /// The fewest characters, without quotes.
    min_length: usize,
    /// The most characters, without quotes.
    max_length: usize,
    /// Whether `a` and `A` are two keys.
    case_sensitive: bool,
    /// What to use where there is a choice.
    recommended: &'static str,
}

/// How two requests with one key are compared.
#[derive(Serialize, ToSchema)]
pub(super) struct FingerprintRule {
    /// The version that new keys are stored with; older ones are compared by their own.
    pub(super) version: &'static str,
    /// What is compared; everything else is not.
    covers: &'static [&'static str],
}

/// Which answers are recorded under the key and replayed.
#[derive(Serialize, ToSchema)]
struct Recorded {
    /// Whether 200 and 201 are.
    successes: bool,
    /// The codes of the refusals that are.
    #[schema(value_type = Vec<String>)]
    errors: Vec<Code>,
    /// The codes that are not.
    #[schema(value_type = Vec<String>)]
    never: Vec<Code>,
}

impl Policy {
    /// The policy of a service with these settings.
    pub(super) fn of(config: &Config) -> Policy {
        Policy {
            key_header: "Idempotency-Key",
            key: KeySyntax {
                pattern: key::PATTERN,
                min_length: 1,
                max_length: key::MAX_LENGTH,
                case_sensitive: true,
                recommended: "UUID",
            },
            scope: &["tenant", "client", "command", "key"],
            fingerprint: FingerprintRule {
                version: fingerprint::CURRENT_VERSION,
                covers: &["method", "route", "path parameters", "If-Match", "If-None-Match", "normalised body"],
            },
            recorded: Recorded { successes: true, errors: codes(Kept::Recorded), never: codes(Kept::NotRecorded) },
            replay_window: iso_8601(config.replay_window),
            replay_window_seconds: config.replay_window.as_secs(),
            key_memory: iso_8601(config.key_memory),
            key_memory_seconds: config.key_memory.as_secs(),
            windows_count_from: "the moment the operation became final",
            wait_limit: iso_8601(config.wait_limit),
            wait_limit_seconds: config.wait_limit.as_secs(),
        }
    }
}

fn codes(kept: Kept) -> Vec<Code> {
    CATALOGUE.iter().filter(|entry| entry.kept == kept).map(|entry| entry.code).collect()
}

/// A duration as ISO 8601 writes it: `P7D`, `PT1H30M`, `PT0.25S`. Only units of a fixed length are used.
fn iso_8601(duration: Duration) -> String {
    let seconds = duration.as_secs();
    let (days, hours, minutes, seconds) = (seconds / 86_400, seconds / 3_600 % 24, seconds / 60 % 60, seconds % 60);
    let part = |value: u64, unit: &str| if value == 0 { String::new() } else { format!("{value}{unit}") };
    let date = part(days, "D");
    let fraction = match duration.subsec_nanos() {
        0 => part(seconds, "S"),
        nanos => format!("{seconds}.{}S", format!("{nanos:09}").trim_end_matches('0')),
    };
    let time = format!("{}{}{fraction}", part(hours, "H"), part(minutes, "M"));
    match (date.is_empty(), time.is_empty()) {
        (true, true) => "PT0S".to_owned(),
        (_, true) => format!("P{date}"),
        (_, false) => format!("P{date}T{time}"),
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::iso_8601;

    #[test]
    fn durations_are_written_as_iso_8601_without_units_of_varying_length() {
        let day = 86_400_000;
        for (millis, text) in [
            (0, "PT0S"),
            (250, "PT0.25S"),
            (5_000, "PT5S"),
            (90_000, "PT1M30S"),
            (7 * day, "P7D"),
            (400 * day, "P400D"),
            (day + 3_600_000 + 1, "P1DT1H0.001S"),
        ] {
            assert_eq!(iso_8601(Duration::from_millis(millis)), text);
        }
    }
}
