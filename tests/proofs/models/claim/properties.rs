//! The invariants of the claim model, and the cases that it must reach.

use stateright::Model;

use super::{Age, Body, Cleaner, Execution, Holder, Outcome, Phase, Protocol, Received, State};

/// A name, and whether it is so in a state.
type Claim = (&'static str, fn(&Protocol, &State) -> bool);

/// The promise of the whole.
pub(super) const ONE_EFFECT: &str = "one intent has one effect";
/// Nothing is half there.
pub(super) const WHOLE: &str = "claim, effects and answer are there together or not at all";
/// A replay is the first response to the same payload.
pub(super) const SAME_RESPONSE: &str = "every response is the stored response for its payload";
/// Time decides.
pub(super) const IN_THE_WINDOW: &str = "nothing is replayed after its window";

/// What must hold in every state.
pub(super) const PROMISES: &[Claim] = &[
    (ONE_EFFECT, has_one_effect),
    (WHOLE, is_whole),
    (SAME_RESPONSE, |protocol, state| {
        heard(protocol, state).all(|(body, answer)| is_recorded(protocol, state, body, answer))
    }),
    (IN_THE_WINDOW, |_, state| {
        !received(state)
            .any(|received| matches!(received, Received::Replay(_, Age::Expired | Age::Forgotten)))
    }),
    ("what is acknowledged is there", |protocol, state| {
        heard(protocol, state).all(|(body, answer)| {
            answer.outcome != Outcome::Made || state.orders[body as usize] > 0
        })
    }),
    (
        "only an open transaction holds the key",
        |_, state| match state.lock {
            None => true,
            Some(Holder::Cleaner) => state.cleaner == Cleaner::Deleted,
            Some(Holder::Call(call)) => !matches!(
                state.calls[call],
                Phase::Unsent | Phase::Answering(_) | Phase::Ended(_)
            ),
        },
    ),
    ("a claim is made or found", |_, state| {
        !received(state).any(|received| received == Received::Bug)
    }),
    ("everybody comes to an end", |protocol, state| {
        let mut actions = Vec::new();
        protocol.actions(state, &mut actions);
        let moves = actions
            .into_iter()
            .filter_map(|action| protocol.next_state(state, action))
            .count();
        moves > 0
            || state
                .calls
                .iter()
                .all(|phase| matches!(phase, Phase::Ended(_)))
    }),
];

fn has_one_effect(protocol: &Protocol, state: &State) -> bool {
    let made = state
        .executions
        .iter()
        .filter(|execution| execution.outcome == Outcome::Made)
        .count();
    let orders = usize::from(state.orders[0] + state.orders[1]);
    // A key that is forgotten is free; then only the order's own identity guards, where it has one.
    let executions = state.executions.len() <= 1 + usize::from(state.memories);
    let guard = !protocol.guarded || state.orders.iter().all(|orders| *orders <= 1);
    made == orders && executions && guard
}

fn is_whole(protocol: &Protocol, state: &State) -> bool {
    match (state.claim, state.result) {
        (None, None) => true,
        (Some(body), Some(result)) => {
            let execution = Execution {
                by: result.by,
                outcome: result.outcome,
            };
            protocol.calls[result.by].body == body && state.executions.contains(&execution)
        }
        (None, Some(_)) | (Some(_), None) => false,
    }
}

fn is_recorded(protocol: &Protocol, state: &State, body: Body, answer: Execution) -> bool {
    state.executions.contains(&answer) && protocol.calls[answer.by].body == body
}

/// What clients have received.
fn received(state: &State) -> impl Iterator<Item = Received> {
    state.calls.iter().filter_map(|phase| {
        if let Phase::Ended(received) = phase {
            Some(*received)
        } else {
            None
        }
    })
}

/// The payload and the outcome of every call that received one.
fn heard(protocol: &Protocol, state: &State) -> impl Iterator<Item = (Body, Execution)> {
    protocol
        .calls
        .iter()
        .zip(&state.calls)
        .filter_map(|(call, phase)| match phase {
            Phase::Ended(Received::First(answer) | Received::Replay(answer, _)) => {
                Some((call.body, *answer))
            }
            _ => None,
        })
}

/// The cases that the model is for; without them its promises would be easy to keep.
pub(super) fn cases(guarded: bool) -> Vec<Claim> {
    let mut cases: Vec<Claim> = vec![
        ("a lost response is replayed on retry", |_, state| {
            received(state).any(
                |received| matches!(received, Received::Replay(answer, _) if state.calls[answer.by] == Phase::Ended(Received::Nothing)),
            )
        }),
        (
            "a concurrent request executes, because the first rolled back",
            |_, state| {
                state.calls[0] == Phase::Ended(Received::Unavailable)
                    && state.executions.iter().any(|one| one.by > 0)
            },
        ),
        (
            "a process dies after the commit, before the response",
            |_, state| {
                state.crashes == 0
                    && state
                        .executions
                        .iter()
                        .any(|one| state.calls[one.by] == Phase::Ended(Received::Nothing))
            },
        ),
        (
            "a concurrent request waits for an open transaction",
            |_, state| {
                state.lock.is_some()
                    && state
                        .calls
                        .iter()
                        .filter(|phase| matches!(phase, Phase::Inserting(_)))
                        .count()
                        > 1
            },
        ),
        ("a concurrent request gets 409 in progress", |_, state| {
            received(state).any(|received| received == Received::InProgress)
        }),
        ("the other body gets a conflict", |_, state| {
            received(state).any(|received| received == Received::Conflict)
        }),
        ("the other body comes first", |protocol, state| {
            state
                .executions
                .first()
                .is_some_and(|first| protocol.calls[first.by].body == Body::Other)
        }),
        ("a key is found expired", |_, state| {
            received(state).any(|received| received == Received::Expired)
        }),
        (
            "a rejection is replayed although it would now succeed",
            |_, state| {
                let rejected = |received| matches!(received, Received::Replay(answer, _) if answer.outcome == Outcome::OutOfStock);
                state.in_stock && received(state).any(rejected)
            },
        ),
        ("the cleaner has forgotten the key", |_, state| {
            state.claim.is_none() && !state.executions.is_empty()
        }),
        ("a forgotten key is claimed anew", |_, state| {
            let claimed = |holder| matches!(holder, Holder::Call(call) if state.calls[call] == Phase::Claimed);
            state.memories > 0 && state.claim.is_none() && state.lock.is_some_and(claimed)
        }),
        ("a claim vanishes between insert and load", |_, state| {
            state.claim.is_none()
                && state
                    .calls
                    .iter()
                    .any(|phase| matches!(phase, Phase::Loading(_)))
        }),
        ("a call waits for the cleaner", |_, state| {
            state.lock == Some(Holder::Cleaner)
                && state
                    .calls
                    .iter()
                    .any(|phase| matches!(phase, Phase::Forgetting(_)))
        }),
    ];
    cases.push(if guarded {
        ("a forgotten key is stopped by the order's own identity", |_, state| {
            received(state).any(
                |received| matches!(received, Received::First(answer) if answer.outcome == Outcome::DuplicateOrder),
            )
        })
    } else {
        ("an order without an identity is made again, once its key is forgotten", |_, state| state.orders[0] == 2)
    });
    cases
}
