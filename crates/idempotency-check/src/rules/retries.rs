//! Safety rules for a key that is used again, later or concurrently.

use std::time::Instant;

use super::RuleResult;
use crate::Error;
use crate::client::{Request, Target};
use crate::http::Response;
use crate::session::{Interrupt, Session, failed, not_tested};

/// A race can be missed, so each is tried several times.
const ROUNDS: usize = 3;

/// Where each process has a lock, only the first request to each takes part in the race.
const TWO_INSTANCE_ROUNDS: usize = 10;

const UNCONTESTED: &str =
    "too many requests got 429, 5xx or no response; lower --concurrency or pass --count";

/// The control. It also fills in the session's profile.
pub fn two_keys(session: &mut Session<'_>) -> RuleResult {
    let request = session.client.new_request();
    let first = session.create(&request)?;
    if let Some(pointer) = &session.options.id
        && session.result(&first).is_none()
    {
        let body = session.excerpt(&first.body);
        return Err(Error::Options(format!("--id: the response has no {pointer}: {body}")).into());
    }
    if session.is_already_done(&first) {
        return Err(Error::Options(format!(
            "--already-done: a first request gets {} too",
            first.status
        ))
        .into());
    }
    let effects = session.effects()?;
    if effects != 1 {
        let cause = format!("one request must raise the count by 1, but it changed by {effects}");
        return Err(Error::Hook {
            option: "--count",
            cause,
        }
        .into());
    }

    // The first request may have warmed up the server, so the second one is timed.
    let started = Instant::now();
    let same_payload = Request {
        body: request.body.clone(),
        ..session.client.new_request()
    };
    let mut second = session.send("same payload, new key", &same_payload)?;
    let mut detail = "the same payload made two effects";
    if !second.is_success() {
        second = session.create(&session.client.new_request())?;
        detail = "a repeated payload is rejected; a unique field can hide duplicates from the other rules";
    }
    session.profile.latency = started.elapsed();

    let results_differ = !session.same_result(&first, &second);
    if !results_differ && session.hooks.count.is_none() {
        let cause =
            "two keys got the same response, so responses do not reveal effects. Pass --count";
        return Err(Error::Options(cause.to_owned()).into());
    }
    session.expect_effects(2)?;

    let replay = session.send("retry", &request)?;
    session.profile.replay_status = replay.status;
    session.profile.replays_succeed = session.is_done(&replay);
    session.profile.replays_are_recognisable =
        results_differ && session.same_result(&first, &replay);
    session.profile.retries_look_new =
        session.has_result(&replay) && !session.same_result(&first, &replay);
    Ok(detail.to_owned())
}

pub fn replay(session: &mut Session<'_>) -> RuleResult {
    let request = session.client.new_request();
    session.create(&request)?;
    session.send("retry", &request)?;
    let last = session.send("retry", &request)?;
    session.expect_effects(1)?;
    if session.hooks.count.is_none() && !session.is_done(&last) {
        return not_tested(format!(
            "needs --count to see an effect behind the retry's {}",
            last.status
        ));
    }
    Ok("3 requests, 1 effect".to_owned())
}

pub fn replay_result(session: &mut Session<'_>) -> RuleResult {
    retry_at(session, Target::Main)
}

/// Completes requests at the URL under test, and fails unless `target` gives their retries the same results.
fn retry_at(session: &mut Session<'_>, target: Target) -> RuleResult {
    // Two requests, so that replaying the latest or the oldest result is wrong for one of them.
    let requests = [session.client.new_request(), session.client.new_request()];
    let originals = [session.create(&requests[0])?, session.create(&requests[1])?];
    let deadline = Instant::now() + session.options.lock_timeout;
    let mut already_done = None;
    for (request, original) in requests.iter().zip(&originals) {
        let retry = session.retry(
            &Request {
                target,
                ..request.clone()
            },
            deadline,
        )?;
        let status = retry.status;
        if session.is_already_done(&retry) {
            already_done = Some(status);
        } else if !retry.is_success() {
            // A 400 or 422 usually says that the retry was taken for a different payload.
            let may_mean_done = !matches!(status, 400 | 422 | 429 | 500..);
            let hint = if may_mean_done {
                "; if that means 'already done', pass --already-done"
            } else {
                ""
            };
            return failed(format!("got {}, then {status}{hint}", original.status));
        } else if !session.same_result(original, &retry) {
            return failed(format!(
                "got {status} with another result{}",
                id_hint(session)
            ));
        }
    }
    if session.options.id.is_some() && session.same_result(&originals[0], &originals[1]) {
        return not_tested("--id names a field that is the same for two effects");
    }
    let Some(status) = already_done else {
        return Ok("each of 2 retries got its own result".to_owned());
    };
    if reuse_key(session)?.status == status {
        return not_tested(format!("got {status}, but so does a different payload"));
    }
    Ok(format!("got {status}, as --already-done allows"))
}

fn id_hint(session: &Session<'_>) -> &'static str {
    if session.options.id.is_none() {
        "; if only a timestamp differs, pass --id"
    } else {
        ""
    }
}

pub fn burst(session: &mut Session<'_>) -> RuleResult {
    race(session, &[Target::Main], ROUNDS)
}

pub fn two_instances(session: &mut Session<'_>) -> RuleResult {
    if session.options.second_instance.is_none() {
        return not_tested("needs --second-instance");
    }
    if session.client.instances_coincide() {
        return Err(Error::Options(
            "--second-instance has the same address and path as the URL".to_owned(),
        )
        .into());
    }
    session.probe(
        "--second-instance",
        &session.client.new_request_to(Target::SecondInstance),
    )?;
    if session.effects()? != 1 {
        let cause =
            "--count does not see the effects of --second-instance. Do both use one database?";
        return Err(Error::Options(cause.to_owned()).into());
    }
    session.reset_effects()?;
    let detail = race(
        session,
        &[Target::Main, Target::SecondInstance],
        TWO_INSTANCE_ROUNDS,
    )?;

    if session.profile.retries_look_new {
        return not_tested("1 effect each, but even one instance gives a retry another result");
    }
    retry_at(session, Target::SecondInstance)?;
    Ok(detail)
}

/// Sends bursts of equal requests, spread evenly over `targets`.
fn race(session: &mut Session<'_>, targets: &[Target], rounds: usize) -> RuleResult {
    let concurrency = session.options.concurrency as usize;
    let mut was_contested = false;
    for round in 1..=rounds {
        let request = session.client.new_request();
        let copies = targets.iter().cycle().map(|&target| Request {
            target,
            ..request.clone()
        });
        let responses = session.burst(&copies.take(concurrency).collect::<Vec<_>>())?;
        if !responses.iter().any(Response::is_success) {
            session.retry_until_done(&[request], round)?;
        }
        session.expect_effects(round)?;
        expect_one_result(session, &responses)?;
        was_contested |= is_contested(session, &responses);
    }
    if !was_contested {
        return not_tested(UNCONTESTED);
    }
    Ok(format!("{rounds} bursts of {concurrency}, 1 effect each"))
}

/// Fails if a response to a burst of equal requests is final, but not their common result.
fn expect_one_result(session: &Session<'_>, responses: &[Response]) -> Result<(), Interrupt> {
    if let Some(rejection) = responses
        .iter()
        .find(|response| !session.is_done(response) && !response.is_temporary())
    {
        return failed(format!(
            "a concurrent retry got {}, which tells a client to give up",
            rejection.status
        ));
    }

    // If even a later retry gets another result, no race is to blame. `replay-result` reports that.
    if session.profile.retries_look_new {
        return Ok(());
    }

    let mut results = responses
        .iter()
        .filter(|response| session.has_result(response));
    if let Some(first) = results.next()
        && results.any(|other| !session.same_result(first, other))
    {
        return failed(format!(
            "concurrent retries got different results{}",
            id_hint(session)
        ));
    }
    Ok(())
}

/// Whether the API handled more than half of a burst, and therefore some of it on each instance.
/// A 5xx can hide an effect, unless effects are counted.
fn is_contested(session: &Session<'_>, responses: &[Response]) -> bool {
    let is_counted = session.hooks.count.is_some();
    let handled = responses
        .iter()
        .filter(|response| response.status != 429 && (is_counted || response.status < 500));
    handled.count() > session.options.concurrency.div_ceil(2) as usize
}

pub fn different_payload(session: &mut Session<'_>) -> RuleResult {
    let response = reuse_key(session)?;
    if !response.is_client_error() {
        let outcome = if session.may_overcount() {
            "perhaps a new effect"
        } else if session.effects()? > 1 {
            "a new effect"
        } else {
            "no effect"
        };
        return failed(format!("got {} and {outcome}", response.status));
    }
    session.expect_effects(1)?;
    if response.status == session.profile.replay_status {
        return not_tested(format!(
            "got {}, but so does the same payload",
            response.status
        ));
    }
    Ok(format!("got {}", response.status))
}

pub fn concurrent_payloads(session: &mut Session<'_>) -> RuleResult {
    require_payloads(session)?;
    let concurrency = session.options.concurrency;
    let mut was_contested = false;
    for round in 1..=ROUNDS {
        let key = session.client.new_request().key;
        let requests: Vec<_> = (0..concurrency)
            .map(|_| Request {
                key: key.clone(),
                ..session.client.new_request()
            })
            .collect();
        let responses = session.burst(&requests)?;
        was_contested |= is_contested(session, &responses);
        match responses
            .iter()
            .filter(|response| response.is_success())
            .count()
        {
            0 => return not_tested("no request of the burst succeeded; try a lower --concurrency"),
            1 => session.expect_effects(round)?,
            winners => return failed(format!("{winners} of {concurrency} payloads got a 2xx")),
        }
    }
    if !was_contested {
        return not_tested(UNCONTESTED);
    }
    Ok(format!("{ROUNDS} bursts of {concurrency}, 1 winner each"))
}

/// Completes a request, and returns the response to its key with another payload.
pub fn reuse_key(session: &mut Session<'_>) -> Result<Response, Interrupt> {
    require_payloads(session)?;
    let request = session.client.new_request();
    session.create(&request)?;
    let changed = Request {
        key: request.key,
        ..session.client.new_request()
    };
    Ok(session.send("different payload", &changed)?)
}

fn require_payloads(session: &Session<'_>) -> Result<(), Interrupt> {
    if session.client.payloads_differ() {
        Ok(())
    } else {
        not_tested("needs {{n}} in the body")
    }
}
