//! The list of rules. Each submodule holds the tests of one subject.

mod faults;
mod protocol;
mod retries;
mod scope;

use crate::Group;
use crate::session::{Interrupt, Session};

/// The id of the first rule. It shows that effects can be observed, which the others rely on.
pub const CONTROL: &str = "two-keys";

/// The id of the one safety rule that an API with a single process need not pass.
pub const TWO_INSTANCES: &str = "two-instances";

/// What was observed if the rule passed.
type RuleResult = Result<String, Interrupt>;

pub struct Rule {
    pub id: &'static str,
    pub group: Group,
    pub title: &'static str,
    pub harm: &'static str,
    pub likely_cause: Option<&'static str>,
    pub test: fn(&mut Session<'_>) -> RuleResult,
}

pub const RULES: &[Rule] = &[
    Rule {
        id: CONTROL,
        group: Group::Safety,
        title: "Two keys make two effects",
        harm: "A second purchase is mistaken for a retry, and lost.",
        likely_cause: Some("Requests are deduplicated by their payload instead of their key."),
        test: retries::two_keys,
    },
    Rule {
        id: "replay",
        group: Group::Safety,
        title: "A replay makes one effect",
        harm: "Every retry after a timeout creates a duplicate.",
        likely_cause: Some("The key is not read or not stored. Check --key-header."),
        test: retries::replay,
    },
    Rule {
        id: "replay-result",
        group: Group::Safety,
        title: "A retry gets the first result",
        harm: "A client that lost the response never learns the result, and tries again with a new key.",
        likely_cause: Some(
            "The key is not read, the response is not stored with its key, or equal requests get different fingerprints.",
        ),
        test: retries::replay_result,
    },
    Rule {
        id: "burst",
        group: Group::Safety,
        title: "Concurrent requests with one key make one effect",
        harm: "A double click or an early retry creates a duplicate, or gets a wrong answer.",
        likely_cause: Some(
            "The key is checked with SELECT and inserted later, or a key in progress counts as complete.",
        ),
        test: retries::burst,
    },
    Rule {
        id: TWO_INSTANCES,
        group: Group::Safety,
        title: "Concurrent requests to two instances make one effect",
        harm: "Duplicates or failed retries begin with the second replica, or during a rolling deployment.",
        likely_cause: Some("Each process has its own keys, lock or fingerprints."),
        test: retries::two_instances,
    },
    Rule {
        id: "different-payload",
        group: Group::Safety,
        title: "A different payload is rejected",
        harm: "A client that reuses a key gets a second effect, or a success for something that never happened.",
        likely_cause: Some("No fingerprint of the payload is stored with the key."),
        test: retries::different_payload,
    },
    Rule {
        id: "concurrent-payloads",
        group: Group::Safety,
        title: "Of concurrent requests with different payloads one wins",
        harm: "Two different requests are both acknowledged under one key.",
        likely_cause: Some(
            "The claim is not atomic, or a request that waited skips the fingerprint.",
        ),
        test: retries::concurrent_payloads,
    },
    Rule {
        id: "disconnect",
        group: Group::Safety,
        title: "A disconnect after the request leaves one effect and a usable key",
        harm: "A client that times out can never finish its request, or executes it twice.",
        likely_cause: Some(
            "Middleware stores the response after the handler, and a disconnect cancels it.",
        ),
        test: faults::disconnect,
    },
    Rule {
        id: "partial-body",
        group: Group::Safety,
        title: "A disconnect inside the body leaves the key free",
        harm: "A broken upload blocks the key of a request that never ran.",
        likely_cause: Some("The key is claimed before the body is read."),
        test: faults::partial_body,
    },
    Rule {
        id: "credential-scope",
        group: Group::Safety,
        title: "Keys are scoped by credential",
        harm: "One client receives another's response, or blocks its key.",
        likely_cause: Some("The client's id is not part of the unique key."),
        test: scope::credential_scope,
    },
    Rule {
        id: "replay-needs-auth",
        group: Group::Safety,
        title: "A replay needs a credential",
        harm: "Anyone who knows a key can read the stored response.",
        likely_cause: Some("The key is looked up before authentication."),
        test: scope::replay_needs_auth,
    },
    Rule {
        id: "unauthorized",
        group: Group::Safety,
        title: "A 401 leaves the key free",
        harm: "A client that renews an expired token can never finish its request.",
        likely_cause: Some("The key is claimed before authentication, and the 401 is stored."),
        test: scope::unauthorized,
    },
    Rule {
        id: "path-scope",
        group: Group::Safety,
        title: "No replay on another path",
        harm: "A request is acknowledged with another endpoint's response, and never runs.",
        likely_cause: Some("The path is in neither the fingerprint nor the key's scope."),
        test: scope::path_scope,
    },
    Rule {
        id: "long-key",
        group: Group::Safety,
        title: "A long key is not truncated",
        harm: "Keys with a common prefix collide, and the later request is lost.",
        likely_cause: Some("The key's column is too short, and the database truncates it."),
        test: scope::long_key,
    },
    Rule {
        id: "server-error",
        group: Group::Safety,
        title: "After a 5xx a retry succeeds",
        harm: "A short outage fails a request for good, and a new key risks a duplicate.",
        likely_cause: Some(
            "A 5xx is stored, or an error does not roll back the claim and the effect.",
        ),
        test: faults::server_error,
    },
    Rule {
        id: "crash-replay",
        group: Group::Safety,
        title: "A 2xx survives a crash",
        harm: "After a restart, an acknowledged request is lost or its retry creates a duplicate.",
        likely_cause: Some("The keys are in memory, or the response is sent before the commit."),
        test: faults::crash_replay,
    },
    Rule {
        id: "crash-in-flight",
        group: Group::Safety,
        title: "A crash in flight leaves one effect and a usable key",
        harm: "Each crash duplicates or blocks the requests that were running.",
        likely_cause: Some("The key and the effect do not commit in one transaction."),
        test: faults::crash_in_flight,
    },
    Rule {
        id: "missing-key",
        group: Group::Draft,
        title: "400 without a key",
        harm: "A client that forgets the key is unprotected, and does not notice.",
        likely_cause: None,
        test: protocol::missing_key,
    },
    Rule {
        id: "mismatch-status",
        group: Group::Draft,
        title: "422 for a different payload",
        harm: "A generic client may mistake the rejection for a temporary one, and keep retrying.",
        likely_cause: None,
        test: protocol::mismatch_status,
    },
    Rule {
        id: "in-progress-status",
        group: Group::Draft,
        title: "409 while the first request is in progress",
        harm: "A generic client may give up on a request that is about to succeed.",
        likely_cause: None,
        test: protocol::in_progress_status,
    },
    Rule {
        id: "quoted-key",
        group: Group::Draft,
        title: "A quoted key works",
        harm: "A client that sends the key as the draft specifies is rejected or unprotected.",
        likely_cause: None,
        test: protocol::quoted_key,
    },
    Rule {
        id: "problem-json",
        group: Group::Draft,
        title: "Errors are application/problem+json",
        harm: "Clients need custom code to tell one error from another.",
        likely_cause: None,
        test: protocol::problem_json,
    },
    Rule {
        id: "identical-bytes",
        group: Group::Convention,
        title: "A replay has the same status and body",
        harm: "Clients need a second code path for replays.",
        likely_cause: None,
        test: protocol::identical_bytes,
    },
    Rule {
        id: "location",
        group: Group::Convention,
        title: "A replay has the same Location",
        harm: "A client that lost the first response cannot find what it created.",
        likely_cause: None,
        test: protocol::location,
    },
    Rule {
        id: "replay-marker",
        group: Group::Convention,
        title: "A header marks a replay",
        harm: "Logs and clients cannot tell a replay from a new effect.",
        likely_cause: None,
        test: protocol::replay_marker,
    },
    Rule {
        id: "respelled-json",
        group: Group::Convention,
        title: "Field order and white space do not matter",
        harm: "A retry that was serialised again is rejected.",
        likely_cause: None,
        test: protocol::respelled_json,
    },
    Rule {
        id: "query-scope",
        group: Group::Convention,
        title: "No replay for another query",
        harm: "If a route reads its query, a request with other parameters is acknowledged, and never runs.",
        likely_cause: None,
        test: protocol::query_scope,
    },
];
