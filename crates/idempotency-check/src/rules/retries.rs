//! Safety rules for a key that is used again, later or concurrently.

use std::time::Instant;

use super::RuleResult;
use crate::Error;
use crate::client::Request;
use crate::http::Response;
use crate::session::{Interrupt, Session, failed, not_tested};

/// A race can be missed, so each is tried several times.
const ROUNDS: usize = 3;

/// The control. It also fills in the session's profile.
pub fn two_keys(session: &mut Session<'_>) -> RuleResult {
    let request = session.client.new_request();
    let first = session.create(&request)?;
    if let Some(pointer) = session.options.id.as_ref().filter(|_| session.result(&first).is_none()) {
        return Err(Error::Options(format!("--id: the response has no {pointer}: {}", first.excerpt())).into());
    }
    let effects = session.effects()?;
    if effects != 1 {
        let cause = format!("one request must raise the count by 1, but it changed by {effects}");
        return Err(Error::Hook { option: "--count", cause }.into());
    }

    // The first request may have warmed up the server, so the second one is timed.
    let started = Instant::now();
    let same_payload = Request { body: request.body.clone(), ..session.client.new_request() };
    let mut second = session.send("same payload, new key", &same_payload)?;
    let mut detail = "the same payload made two effects";
    if !second.is_success() {
        second = session.create(&session.client.new_request())?;
        detail = "a repeated payload is rejected; a unique field can hide duplicates from the other rules";
    }
    session.profile.latency = started.elapsed();

    let results_differ = !session.same_result(&first, &second);
    if !results_differ && session.hooks.count.is_none() {
        let cause = "two keys got the same response, so responses do not reveal effects. Pass --count";
        return Err(Error::Options(cause.to_owned()).into());
    }
    session.expect_effects(2)?;

    let replay = session.send("retry", &request)?;
    session.profile.replays_succeed = replay.is_success();
    session.profile.replays_are_recognisable = results_differ && session.same_result(&first, &replay);
    Ok(detail.to_owned())
}

pub fn replay(session: &mut Session<'_>) -> RuleResult {
    let request = session.client.new_request();
    session.create(&request)?;
    session.send("retry", &request)?;
    let last = session.send("retry", &request)?;
    session.expect_effects(1)?;
    Ok(format!("3 requests, 1 effect, replayed with {}", last.status))
}

pub fn burst(session: &mut Session<'_>) -> RuleResult {
    let concurrency = session.options.concurrency;
    for round in 1..=ROUNDS {
        let request = session.client.new_request();
        let responses = session.burst(&vec![request.clone(); concurrency as usize])?;
        if !responses.iter().any(Response::is_success) {
            session.retry_until_success(&[request])?;
        }
        session.expect_effects(round)?;
    }
    Ok(format!("{ROUNDS} bursts of {concurrency}, 1 effect each"))
}

pub fn different_payload(session: &mut Session<'_>) -> RuleResult {
    let response = reuse_key(session)?;
    if !response.is_client_error() {
        let outcome = if session.effects()? > 1 { "a new effect" } else { "no effect" };
        return failed(format!("got {} and {outcome}", response.status));
    }
    session.expect_effects(1)?;
    Ok(format!("got {}", response.status))
}

pub fn concurrent_payloads(session: &mut Session<'_>) -> RuleResult {
    require_payloads(session)?;
    let concurrency = session.options.concurrency;
    for round in 1..=ROUNDS {
        let key = session.client.new_request().key;
        let requests: Vec<_> =
            (0..concurrency).map(|_| Request { key: key.clone(), ..session.client.new_request() }).collect();
        match session.burst(&requests)?.iter().filter(|response| response.is_success()).count() {
            0 => return not_tested("no request of the burst succeeded; try a lower --concurrency"),
            1 => session.expect_effects(round)?,
            winners => return failed(format!("{winners} of {concurrency} payloads got a 2xx")),
        }
    }
    Ok(format!("{ROUNDS} bursts of {concurrency}, 1 winner each"))
}

/// Completes a request, and returns the response to its key with another payload.
pub fn reuse_key(session: &mut Session<'_>) -> Result<Response, Interrupt> {
    require_payloads(session)?;
    let request = session.client.new_request();
    session.create(&request)?;
    let changed = Request { key: request.key, ..session.client.new_request() };
    Ok(session.send("different payload", &changed)?)
}

fn require_payloads(session: &Session<'_>) -> Result<(), Interrupt> {
    if session.client.payloads_differ() { Ok(()) } else { not_tested("needs {{n}} in the body") }
}
