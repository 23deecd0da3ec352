//! A model of the idempotency protocol: one key, requests in two processes that may crash at any
//! step, and the retention job.
//!
//! The properties: a key has one effect; every replay equals the first response; another payload is
//! neither executed nor given that response; what is acknowledged exists; an error leaves the key
//! free. [`Action`] names the function that each step stands for.

use stateright::{Checker, HasDiscoveries, Model};

mod properties;
mod steps;

/// One way to build the protocol wrongly.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Flaw {
    /// A SELECT decides whether the key is taken: no unique constraint does.
    LooksThenInserts,
    /// The effects commit before the response is stored.
    CommitsBeforeTheReply,
    /// A rejection is returned, but rolled back.
    ForgetsRejections,
    /// `replay_or_conflict` replays before it compares the fingerprint.
    AnswersWithoutComparing,
    /// The retention job deletes a key without checking its expiry again.
    CleansWhatItSaw,
    /// A key expires when the retention job runs, not when its TTL ends.
    ExpiresByTheCleaner,
}

/// The protocol with certain calls.
#[derive(Clone, Debug)]
struct Protocol {
    /// The calls, in the order in which they begin.
    calls: Vec<Call>,
    /// Whether an order has an identity of its own (`externalOrderId`), the permanent guard.
    guarded: bool,
    flaw: Option<Flaw>,
}

/// One request with the key.
#[derive(Clone, Copy, Debug)]
struct Call {
    body: Body,
    /// The process that serves it, 0 or 1.
    process: usize,
}

/// What a request asks for. Each is an order of its own.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
enum Body {
    One,
    Other,
}

/// The database, the calls and the cleaner.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
struct State {
    /// The committed row of the claim: whose body it was made with.
    claim: Option<Body>,
    /// The committed row of the operation.
    result: Option<Recorded>,
    /// The committed orders of each body.
    orders: [u8; 2],
    /// Whose open transaction has inserted or deleted the row of the claim: the others wait.
    lock: Option<Holder>,
    calls: Vec<Phase>,
    cleaner: Cleaner,
    /// Whether a command finds what it needs; when not, the rules say no.
    in_stock: bool,
    /// The committed executions, in order.
    executions: Vec<Execution>,
    /// How often the key retention has ended.
    memories: u8,
    /// How often a process may still die.
    crashes: u8,
    /// How often a transaction may still fail.
    faults: u8,
}

/// Who holds the row of a claim.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
enum Holder {
    Call(usize),
    Cleaner,
}

/// What is stored under the key.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
struct Recorded {
    /// The call that was executed.
    by: usize,
    outcome: Outcome,
    age: Age,
    /// Whether the cleaner has left the recorded body.
    has_body: bool,
}

/// How old a result is, by the database's clock.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
enum Age {
    /// The operation is not final: no window has begun.
    Open,
    /// Within the response TTL.
    Fresh,
    /// Past the response TTL.
    Expired,
    /// Past the key retention.
    Forgotten,
}

/// How a command came out.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
enum Outcome {
    Made,
    OutOfStock,
    DuplicateOrder,
}

/// A committed execution.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
struct Execution {
    by: usize,
    outcome: Outcome,
}

/// How far a call is.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
enum Phase {
    Unsent,
    /// About to insert its claim, with this many attempts left.
    Inserting(u8),
    /// The key was taken; about to load the earlier claim.
    Loading(u8),
    /// The earlier claim is past its retention, or has vanished.
    Forgetting(u8),
    Claimed,
    Executed(Outcome),
    Recorded(Outcome),
    /// Only with a flaw: the effects are committed, the response is not stored.
    Unrecorded(Outcome),
    /// The transaction is over, and the response is in flight.
    Answering(Received),
    Ended(Received),
}

/// What the client receives.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
enum Received {
    First(Execution),
    /// The record as it was read, with its age at that moment.
    Replay(Execution, Age),
    Conflict,
    Expired,
    /// 409: the key is in progress.
    InProgress,
    /// 503: nothing happened, the key is free.
    Unavailable,
    /// 503: a claim could neither be made nor found.
    Bug,
    /// The connection broke.
    Nothing,
}

/// How far the cleaner is.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
enum Cleaner {
    Idle,
    /// Only with a flaw: it has seen that the key is to be forgotten, and holds no lock.
    Saw,
    /// It has deleted, and not committed.
    Deleted,
}

/// The steps. Between any two of them anything else may happen.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Action {
    /// A request arrives: `idempotency::run`.
    Begin(usize),
    /// The transaction begins with `claim::try_insert`, which does nothing on a conflict.
    Insert(usize),
    /// `claim::load`: a separate statement, which reads what is committed by then.
    Load(usize),
    /// `key_expiry::delete_expired_key`, a transaction of its own: it compares the time in the
    /// statement that deletes.
    Forget(usize),
    /// A concurrent request held the key for longer than the wait limit.
    GiveUp(usize),
    /// `Command::execute`.
    Execute(usize),
    /// `Claim::save_response`.
    Record(usize),
    /// COMMIT.
    Commit(usize),
    /// Anything that rolls a transaction back: the database away, a serialisation failure, a bug.
    Fail(usize),
    /// The response reaches the client.
    Respond(usize),
    /// The response is lost.
    LoseResponse(usize),
    /// kill -9 of a process: its transactions are rolled back, its responses are lost.
    Crash(usize),
    /// `operation::end`: the operation becomes final, and its windows begin.
    End,
    /// The response TTL ends.
    WindowEnds,
    /// The key retention ends.
    MemoryEnds,
    /// Stock arrives.
    Restock,
    /// `key_expiry::drop_bodies`.
    DropBody,
    /// Only with a flaw: the cleaner looks, without a lock.
    CleanerLooks,
    /// `key_expiry::forget_keys`: it locks, without waiting, and deletes.
    CleanerDeletes,
    /// The cleaner's COMMIT.
    CleanerCommits,
}

/// Three calls for one order and one that misuses the key, in each order, over two processes.
fn arrangements() -> Vec<Vec<Call>> {
    use Body::{One, Other};
    let calls = |bodies: [Body; CALLS]| {
        (0..)
            .zip(bodies)
            .map(|(number, body): (usize, _)| Call {
                body,
                process: number % 2,
            })
            .collect()
    };
    [[One, One, Other], [One, Other, One], [Other, One, One]]
        .map(calls)
        .into()
}

const CALLS: usize = 3;

#[test]
fn claim_protocol_keeps_its_invariants() {
    for guarded in [true, false] {
        let mut reached = Vec::new();
        for calls in arrangements() {
            let protocol = Protocol {
                calls,
                guarded,
                flaw: None,
            };
            let checker = protocol.checker().threads(2).spawn_bfs().join();
            println!(
                "guarded: {guarded}: {} states, {} deep",
                checker.unique_state_count(),
                checker.max_depth()
            );
            assert!(checker.is_done());
            for (promise, _) in properties::PROMISES {
                checker.assert_no_discovery(promise);
            }
            reached.extend(checker.discoveries().into_keys());
        }
        for case in properties::cases(guarded) {
            assert!(reached.contains(&case.0), "never reached: {}", case.0);
        }
    }
}

#[test]
fn every_claim_flaw_is_detected() {
    let flaws = [
        (Flaw::LooksThenInserts, properties::ONE_EFFECT),
        (Flaw::CommitsBeforeTheReply, properties::WHOLE),
        (Flaw::ForgetsRejections, properties::SAME_RESPONSE),
        (Flaw::AnswersWithoutComparing, properties::SAME_RESPONSE),
        (Flaw::CleansWhatItSaw, properties::ONE_EFFECT),
        (Flaw::ExpiresByTheCleaner, properties::IN_THE_WINDOW),
    ];
    for (flaw, broken) in flaws {
        let mut paths = arrangements().into_iter().filter_map(|calls| {
            let protocol = Protocol {
                calls,
                guarded: false,
                flaw: Some(flaw),
            };
            let checker = protocol
                .checker()
                .finish_when(HasDiscoveries::AllOf([broken].into()))
                .spawn_bfs()
                .join();
            checker.discovery(broken)
        });
        let path = paths
            .next()
            .unwrap_or_else(|| panic!("{flaw:?}: not found"));
        println!("{flaw:?} breaks \"{broken}\":\n  {:?}", path.into_actions());
    }
}
