//! Rules of the IETF draft, and common conventions. An API can break them and still be safe.

use std::collections::BTreeMap;

use serde_json::Value;
use serde_json::value::RawValue;

use super::RuleResult;
use super::retries::reuse_key;
use crate::Error;
use crate::client::{Request, Target};
use crate::http::Response;
use crate::session::{NEEDS_COUNT, Session, failed, not_tested};

pub fn missing_key(session: &mut Session<'_>) -> RuleResult {
    match send_without_key(session)?.status {
        400 => Ok("got 400".to_owned()),
        status @ 200..300 => failed(format!(
            "got {status}, which the draft allows if the key is optional"
        )),
        status => failed(format!("got {status}")),
    }
}

pub fn mismatch_status(session: &mut Session<'_>) -> RuleResult {
    match reuse_key(session)?.status {
        422 => Ok("got 422".to_owned()),
        409 => failed("got 409, which is just as safe if the API's contract says so"),
        status => failed(format!("got {status}")),
    }
}

pub fn in_progress_status(session: &mut Session<'_>) -> RuleResult {
    let requests = vec![session.client.new_request(); session.options.concurrency as usize];
    let responses = session.burst(&requests)?;
    let rejections: Vec<_> = responses
        .iter()
        .filter(|response| !response.is_success())
        .collect();
    match rejections.first() {
        None => not_tested("no request was rejected; the API may make concurrent requests wait"),
        Some(_) if rejections.iter().any(|response| response.status == 409) => {
            Ok("got 409".to_owned())
        }
        Some(response) => failed(format!("got {}", response.status)),
    }
}

pub fn quoted_key(session: &mut Session<'_>) -> RuleResult {
    let mut request = session.client.new_request();
    request.key = request.key.map(|key| format!("\"{key}\""));
    let first = session.send("quoted key", &request)?;
    if !first.is_success() {
        return failed(format!("got {}", first.status));
    }
    session.send("retry", &request)?;
    session.expect_effects(1)?;
    Ok("2 requests, 1 effect".to_owned())
}

pub fn problem_json(session: &mut Session<'_>) -> RuleResult {
    let mut response = send_without_key(session)?;
    if !response.is_client_error() {
        response = reuse_key(session)?;
    }
    if !response.is_client_error() {
        return not_tested("the API rejected neither a missing key nor a different payload");
    }
    let content_type = response.header("Content-Type").unwrap_or("no Content-Type");
    let detail = format!("got {content_type}");
    if content_type
        .to_ascii_lowercase()
        .starts_with("application/problem+json")
    {
        Ok(detail)
    } else {
        failed(detail)
    }
}

pub fn identical_bytes(session: &mut Session<'_>) -> RuleResult {
    let (first, replay) = create_and_replay(session)?;
    if first.status != replay.status {
        return failed(format!("got {}, then {}", first.status, replay.status));
    }
    if first.body != replay.body {
        return failed("the bodies differ");
    }
    Ok(format!("{} identical bytes", first.body.len()))
}

pub fn location(session: &mut Session<'_>) -> RuleResult {
    let (first, replay) = create_and_replay(session)?;
    match (first.header("Location"), replay.header("Location")) {
        (None, _) => not_tested("the first response has no Location"),
        (Some(first), Some(replay)) if first == replay => Ok(format!("got {first}")),
        (Some(first), replay) => failed(format!("got {first}, then {}", replay.unwrap_or("none"))),
    }
}

pub fn replay_marker(session: &mut Session<'_>) -> RuleResult {
    let (first, replay) = create_and_replay(session)?;
    let name = &session.options.replay_header;
    match replay.header(name) {
        None => failed(format!("no {name}; pass --replay-header for another name")),
        Some(value) if first.header(name) == Some(value) => {
            failed(format!("both responses have {name}: {value}"))
        }
        Some(value) => Ok(format!("got {name}: {value}")),
    }
}

pub fn respelled_json(session: &mut Session<'_>) -> RuleResult {
    let request = session.client.new_request();
    // Raw values, so that no number is rounded on the way.
    let Ok(fields) = serde_json::from_str::<BTreeMap<String, &RawValue>>(&request.body) else {
        return not_tested("the body is not a JSON object");
    };
    let mut fields: Vec<_> = fields
        .iter()
        .map(|(name, value)| format!("{} : {value}", Value::from(&**name)))
        .collect();
    let sorted = Request {
        body: format!("{{{}}}", fields.join(",")),
        ..request.clone()
    };
    fields.reverse();
    let reversed = Request {
        body: format!("{{ {} }}", fields.join(" , ")),
        ..request.clone()
    };

    session.create(&sorted)?;
    let replay = session.send("retry, fields reversed", &reversed)?;
    if !session.is_done(&replay) {
        return failed(format!("got {}", replay.status));
    }
    session.expect_effects(1)?;
    Ok("2 requests, 1 effect".to_owned())
}

/// This is no safety rule, because the checker cannot know which parameters an API reads. An API that
/// ignores the added one is right to replay.
pub fn query_scope(session: &mut Session<'_>) -> RuleResult {
    let request = session.client.new_request();
    session.create(&request)?;
    let request = Request {
        target: Target::OtherQuery,
        ..request
    };
    let other = session.send("same key, one more query parameter", &request)?;
    let status = other.status;

    if !session.is_done(&other) {
        if !other.is_client_error() || status == session.profile.replay_status {
            return not_tested(format!("got {status}, which the query may not have caused"));
        }
        return Ok(format!("got {status}"));
    }

    if session.may_overcount() {
        return not_tested(NEEDS_COUNT);
    }
    if session.effects()? > 1 {
        return Ok("the other query made its own effect".to_owned());
    }

    failed("replayed, which is safe only if the fingerprint has every parameter that a route reads")
}

fn send_without_key(session: &mut Session<'_>) -> Result<Response, Error> {
    session.send(
        "no key",
        &Request {
            key: None,
            ..session.client.new_request()
        },
    )
}

fn create_and_replay(session: &mut Session<'_>) -> Result<(Response, Response), Error> {
    let request = session.client.new_request();
    Ok((session.create(&request)?, session.send("retry", &request)?))
}
