//! Safety rules for what a key belongs to: one client, one endpoint and its full length.

use uuid::Uuid;

use super::RuleResult;
use crate::client::{Credential, Request, Target};
use crate::session::{Interrupt, Session, failed, not_tested};

/// Just over the usual column sizes, longest first. The last is just over a UUID.
const KEY_LENGTHS: [usize; 5] = [300, 255, 129, 65, 40];

pub fn credential_scope(session: &mut Session<'_>) -> RuleResult {
    if session.options.other_auth.is_none() {
        return not_tested("needs --other-auth");
    }
    // Without this, an invalid second credential would look like a blocked key.
    let probe = Request {
        credential: Credential::Other,
        ..session.client.new_request()
    };
    session.probe("--other-auth", &probe)?;

    let request = session.client.new_request();
    let first = session.create(&request)?;
    let as_other = Request {
        credential: Credential::Other,
        ..request
    };
    let mut other = session.send("other client, same key", &as_other)?;
    if session.profile.replays_are_recognisable && session.same_result(&first, &other) {
        return failed("the second client got the first client's response");
    }
    if !other.is_success() {
        // The cause may be a unique field rather than the key.
        let new_payload = Request {
            body: session.client.new_request().body,
            ..as_other
        };
        other = session.send("other client, same key", &new_payload)?;
    }
    if !other.is_success() {
        return failed(format!(
            "the second client cannot use the first client's key: {}",
            other.status
        ));
    }
    if !session.profile.replays_are_recognisable {
        if session.hooks.count.is_none() {
            return not_tested("a replay cannot be recognised; needs --id or --count");
        }
        session.expect_effects(3)?;
    }
    Ok("each client got its own result".to_owned())
}

pub fn replay_needs_auth(session: &mut Session<'_>) -> RuleResult {
    let rejection = send_unauthenticated(session, &session.client.new_request())?;
    let request = session.client.new_request();
    let first = session.create(&request)?;
    let replay = session.send(
        "retry without credential",
        &Request {
            credential: Credential::None,
            ..request
        },
    )?;
    if replay.is_success()
        || (session.profile.replays_are_recognisable && session.same_result(&first, &replay))
    {
        return failed("the response was replayed without a credential");
    }
    if replay.status != rejection {
        return not_tested(format!(
            "got {}, but a new key without a credential gets {rejection}",
            replay.status
        ));
    }
    Ok(format!("got {rejection}"))
}

pub fn unauthorized(session: &mut Session<'_>) -> RuleResult {
    let request = session.client.new_request();
    let status = send_unauthenticated(session, &request)?;
    let retry = session.send("retry with credential", &request)?;
    if !retry.is_success() {
        return failed(format!(
            "got {status}, then {} with the credential",
            retry.status
        ));
    }
    session.expect_effects(1)?;
    Ok(format!("got {status}, then {}", retry.status))
}

pub fn path_scope(session: &mut Session<'_>) -> RuleResult {
    let (one, target) = match session.options.other_urls.len() {
        0 => return not_tested("needs --other-url"),
        1 => (Target::Main, Target::Other(0)),
        _ => (Target::Other(0), Target::Other(1)),
    };
    if !session.profile.replays_are_recognisable && session.options.already_done.is_none() {
        return not_tested("a replay cannot be recognised; needs a response with an id, and --id");
    }
    let request = session.client.new_request_to(one);
    let is_pair = matches!(one, Target::Other(_));
    let first = if is_pair {
        session.probe("--other-url", &request)?
    } else {
        session.create(&request)?
    };
    let request = Request { target, ..request };
    let other = session.send("other URL, same key", &request)?;
    let looks_replayed = other.is_success() && session.same_result(&first, &other);
    if session.has_result(&other) && !looks_replayed {
        return Ok("the other URL gave its own result".to_owned());
    }

    // The response says something about the key only if a new key gets another one.
    let new_key = Request {
        key: session.client.new_request().key,
        ..request
    };
    let control = session.send("other URL, new key", &new_key)?;
    if looks_replayed {
        if control.is_success() && session.same_result(&first, &control) {
            return not_tested("both URLs give the same result, whatever the key");
        }
        return failed("the other URL replayed the first response");
    }
    if matches!(control.status, 300..=399 | 401 | 403..=405 | 500..) {
        return Err(session.option_rejected("--other-url", &control).into());
    }
    if !control.is_success() {
        return not_tested(
            "the other URL rejects the body; pass --other-url twice, for two that accept --other-body",
        );
    }
    if session.is_already_done(&other) || !other.is_client_error() {
        return not_tested(format!(
            "got {}, which is not clearly a rejection",
            other.status
        ));
    }
    // Two routes may read one body differently, so that even fingerprints without the path differ.
    if !is_pair {
        let advice = "pass --other-url twice, for one route with two ids";
        return not_tested(format!(
            "got {}, which the payload alone may cause; {advice}",
            other.status
        ));
    }
    Ok(format!(
        "got {}, and {} with a new key",
        other.status, control.status
    ))
}

pub fn long_key(session: &mut Session<'_>) -> RuleResult {
    for length in KEY_LENGTHS {
        let prefix = format!(
            "{:0<width$}",
            Uuid::new_v4().to_string(),
            width = length - 1
        );
        let [one, other] = ['a', 'b'].map(|last| Request {
            key: Some(format!("{prefix}{last}")),
            ..session.client.new_request()
        });
        // Rejecting a long key is safe. Look for the longest one that is accepted.
        if !session.send("long key", &one)?.is_success() {
            continue;
        }
        let response = session.send("last character changed", &other)?;
        if !response.is_success() {
            return failed(format!(
                "two keys of {length} characters collided: {}",
                response.status
            ));
        }
        session.expect_effects(2)?;
        return Ok(format!("keys of {length} characters are kept apart"));
    }
    Ok("keys longer than a UUID are rejected".to_owned())
}

/// Sends the request without its credential, and returns the status of the rejection.
fn send_unauthenticated(session: &mut Session<'_>, request: &Request) -> Result<u16, Interrupt> {
    if !session.client.has_credential() {
        return not_tested(format!(
            "needs -H '{}: …' or --auth-header",
            session.options.auth_header
        ));
    }
    let response = session.send(
        "no credential",
        &Request {
            credential: Credential::None,
            ..request.clone()
        },
    )?;
    if response.is_success() {
        return not_tested("the API accepts requests without a credential");
    }
    if response.status >= 500 {
        return not_tested(format!(
            "a request without a credential gets {}",
            response.status
        ));
    }
    Ok(response.status)
}
