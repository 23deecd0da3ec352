//! What a receiver's response proves. The same table is in
//! `docs/reference/webhooks.md#how-the-service-handles-responses`.
//!
//! A receiver may sit behind a gateway or a workflow tool that responds in its place. So the status
//! decides, and never the words, and whatever could follow a commit proves nothing. The body can
//! only take proof away, by being an HTML page or by having a field that flags an error.

use connector::Failure;
use connector::http::{Peer, Response, retry_after};
use model::json::{self, Json};
use model::time::Timestamp;

use crate::UNAUTHORIZED_HINT;
use crate::words::{field, words};

/// What the response to a message proves.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Proof {
    /// The message was taken. Only an `erpReference` shows that it was also stored.
    Acknowledged,
    /// The status says that the message was taken, and the body says that it has failed.
    ReportsError,
    /// The receiver has the message already, or has met a lock. An `erpReference` shows the first.
    Conflict,
    /// Nothing happened, because the receiver will not have this message.
    Rejected,
    /// Nothing happened, because the signature was not accepted.
    Unauthorized,
    /// Nothing happened, because the receiver cannot work now.
    Busy,
    /// Nothing happened. The cause may be this message, or the route to the receiver.
    TurnedAway,
    /// The message may or may not have had its effect.
    Nothing,
}

impl Proof {
    /// The table. The first row that fits decides.
    #[expect(clippy::match_same_arms, reason = "each row has a reason of its own")]
    pub(crate) fn of(response: &Response) -> Proof {
        match response.status {
            // A login form or a maintenance notice has responded in the receiver's place.
            200..=299 if response.is_html() => Proof::Nothing,
            // JSON-RPC, GraphQL and many workflow tools respond 200 to everything.
            200..=299 if reports_error(response) => Proof::ReportsError,
            200..=299 => Proof::Acknowledged,

            // A script may store the order, and then redirect to its result. Some frameworks use
            // even 307 for that.
            300..=399 => Proof::Nothing,

            401 => Proof::Unauthorized,

            // Some gateways report their timeout like this, while the receiver keeps working.
            408 | 499 => Proof::Nothing,
            503 if response.may_have_reached_upstream() => Proof::Nothing,

            // 407 and 421 concern the route, such as a CDN's certificate (RFC 9110, sections 15.5.8
            // and 15.5.20).
            407 | 421 | 425 | 429 | 503 => Proof::Busy,

            // A workflow that is switched off, a quota and a firewall all look like a rejection.
            403..=405 | 410 => Proof::TurnedAway,
            400..=499 if response.is_html() => Proof::TurnedAway,

            409 => Proof::Conflict,
            400..=499 => Proof::Rejected,

            _ => Proof::Nothing,
        }
    }
}

/// Whether the body has `error` or `errors`, or denies `success` or `ok`. An `erpReference` outweighs
/// that: the receiver has stored the message, and the error is about something else.
fn reports_error(response: &Response) -> bool {
    let Ok(body) = json::parse(response.body.as_bytes()) else {
        return false;
    };

    let has_error = ["error", "errors"]
        .iter()
        .filter_map(|name| field(&body, name))
        .any(|error| !is_empty(error) && !is_false(error));
    let denies_success = ["success", "ok"]
        .iter()
        .filter_map(|name| field(&body, name))
        .any(is_false);

    (has_error || denies_success) && erp_reference(response).is_none()
}

fn is_empty(value: &Json) -> bool {
    match value {
        Json::Null => true,
        Json::Text(text) => text.trim().is_empty(),
        Json::Array(items) => items.is_empty(),
        Json::Object(fields) => fields.is_empty(),
        Json::Bool(_) | Json::Number(_) => false,
    }
}

/// Whether the value is `false` or `0`, with or without quotes.
fn is_false(value: &Json) -> bool {
    let text = value
        .as_text()
        .map_or_else(|| value.to_string(), str::to_owned);
    text.eq_ignore_ascii_case("false") || text == "0"
}

/// The failure of a request whose response is not the success that its caller has hoped for.
pub(crate) fn classify(peer: Peer, response: &Response, now: Timestamp) -> Failure {
    let detail = describe(peer, response);
    let retry_after = retry_after(&response.headers, now);

    match Proof::of(response) {
        Proof::Rejected | Proof::Conflict => Failure::Rejected(detail),
        Proof::Unauthorized => {
            Failure::Unauthorized(format!("{detail}; check {UNAUTHORIZED_HINT}"))
        }
        Proof::Busy => Failure::Unavailable {
            detail,
            retry_after,
        },
        Proof::TurnedAway => Failure::TurnedAway {
            detail,
            retry_after,
        },
        Proof::Acknowledged | Proof::ReportsError | Proof::Nothing => Failure::Unknown(detail),
    }
}

/// The response for operators, such as "the ERP returned 422: There is no product MUG."
pub(crate) fn describe(peer: Peer, response: &Response) -> String {
    let status = response.status;

    let remark = match status {
        200..=299 if reports_error(response) => ", but its response reports an error",
        300..=399 => ", and redirects are not followed",
        413 => ", so the message is too large for it or for a proxy in front of it",
        503 if response.may_have_reached_upstream() => {
            ", possibly from a proxy that had forwarded the request"
        }
        _ if response.is_html() => {
            " with an HTML page, probably from a login, a maintenance notice or a firewall"
        }
        _ => "",
    };

    if let Some(too_large) = response.cut_off() {
        return format!("{peer} returned {status}{remark}, and its response is {too_large}");
    }

    match words(response) {
        Some(words) => format!(
            "{peer} returned {status}{remark}: {}",
            response.quote(&words)
        ),
        None => format!("{peer} returned {status}{remark}"),
    }
}

/// The response's `erpReference`, which may be a text or a number.
pub(crate) fn erp_reference(response: &Response) -> Option<String> {
    let body = json::parse(response.body.as_bytes()).ok()?;
    let reference = match body.get("erpReference")? {
        Json::Text(text) => text.clone(),
        number @ Json::Number(_) => number.to_string(),
        _ => return None,
    };

    let has_valid_length = (1..=255).contains(&reference.chars().count());
    has_valid_length.then_some(reference)
}

#[cfg(test)]
mod tests {
    use super::Proof::{Acknowledged, Busy, Conflict, Nothing, Rejected, TurnedAway, Unauthorized};
    use super::*;

    fn response(status: u16, body: &str) -> Response {
        Response {
            status,
            body: body.to_owned(),
            ..Response::default()
        }
    }

    #[test]
    fn the_status_decides_and_the_words_do_not() {
        let table: [(&[u16], Proof, Proof); 8] = [
            // The statuses, what they prove, and what they prove with an HTML page.
            (&[200, 201, 202, 204], Acknowledged, Nothing),
            (&[409], Conflict, TurnedAway),
            (&[400, 413, 422], Rejected, TurnedAway),
            (&[401], Unauthorized, Unauthorized),
            (&[407, 421, 425, 429, 503], Busy, Busy),
            (&[403, 404, 405, 410], TurnedAway, TurnedAway),
            (&[301, 302, 303, 307, 308], Nothing, Nothing),
            (&[408, 499, 500, 502, 504, 524], Nothing, Nothing),
        ];
        let bodies = [
            "",
            r#"{"message": "Not Found"}"#,
            r#"{"message": "There is no product MUG."}"#,
        ];

        for (statuses, proof, proof_with_page) in table {
            for &status in statuses {
                for body in bodies {
                    assert_eq!(Proof::of(&response(status, body)), proof, "{status} {body}");
                }

                let page = response(status, "<html>Log in</html>");
                assert_eq!(Proof::of(&page), proof_with_page, "{status}");
            }
        }

        assert_eq!(Proof::of(&response(503, "Backend fetch failed")), Nothing);
    }

    #[test]
    fn a_2xx_that_flags_an_error_acknowledges_nothing() {
        for body in [
            r#"{"jsonrpc": "2.0", "error": {"code": 200, "message": "No MUG."}}"#,
            r#"{"error": "No MUG."}"#,
            r#"{"error": true}"#,
            r#"{"errors": [{"message": "No MUG."}], "data": null}"#,
            r#"{"success": false}"#,
            r#"{"Success": "False"}"#,
            r#"{"ok": 0, "erpReference": null}"#,
        ] {
            assert_eq!(
                Proof::of(&response(200, body)),
                Proof::ReportsError,
                "{body}"
            );
        }

        for body in [
            r#"{"error": null, "errors": [], "success": true}"#,
            r#"{"error": "", "errors": {}, "ok": 1}"#,
            r#"{"error": false, "errors": 0, "success": null}"#,
            r#"{"result": {"error": "only an echo"}}"#,
            r#"{"erpReference": "SO-1", "errors": ["The email wasn't sent."]}"#,
            "error",
        ] {
            assert_eq!(Proof::of(&response(200, body)), Acknowledged, "{body}");
        }
    }

    #[test]
    fn a_size_limit_is_named_as_the_cause() {
        let page = response(413, "<html><title>Error</title></html>");
        assert!(describe(Peer::Erp, &page).contains("the message is too large"));

        let truncated = Response {
            truncated_at: Some(8 << 20),
            ..response(200, r#"{"erpReference": "SO-1", "lines": ["#)
        };
        assert!(describe(Peer::Erp, &truncated).ends_with("the limit of 8 MiB"));
    }

    #[test]
    fn an_erp_reference_is_a_text_or_a_number() {
        for (body, expected) in [
            (r#"{"erpReference": "SO-1"}"#, Some("SO-1")),
            (r#"{"erpReference": 4700}"#, Some("4700")),
            (r#"{"erpReference": ""}"#, None),
            (r#"{"erpReference": null}"#, None),
            ("SO-1", None),
        ] {
            let found = erp_reference(&response(200, body));
            assert_eq!(found.as_deref(), expected, "{body}");
        }
    }
}
