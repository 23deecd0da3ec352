//! Turns the payload of a request into a command and its fingerprint. This needs no database, so it
//! happens before the request takes a connection.

use model::json::{self, Json};

use super::CommandRequest;
use crate::commands::Command;
use crate::commands::limits::SMALL_BODY;
use crate::idempotency::difference;
use crate::idempotency::fingerprint::{Fingerprint, Intent};
use crate::problem::{Code, Problem, Storage};

/// A payload that may claim a key.
pub(super) struct Parsed<C> {
    pub(super) intent: Intent,
    pub(super) fingerprint: Fingerprint,
    pub(super) field_digests: String,
    /// The command, or the rejection of an invalid body, which is stored like any other response.
    pub(super) command: Result<C, Problem>,
}

/// Parses the payload of a request for command `C`.
///
/// # Errors
/// The problems that are never stored under the key, such as a body that is not JSON.
pub(super) async fn payload<C: Command>(request: CommandRequest) -> Result<Parsed<C>, Problem> {
    if request.body.len() <= SMALL_BODY {
        return parse(request);
    }

    // A large body would stall the other requests of this async worker.
    let Ok(parsed) = tokio::task::spawn_blocking(move || parse(request)).await else {
        let detail = "The request body could not be processed.";
        return Err(Problem::new(Code::InternalError, detail));
    };
    parsed
}

fn parse<C: Command>(request: CommandRequest) -> Result<Parsed<C>, Problem> {
    let body = json_body::<C>(&request.body)?;
    let (route, parameters) = under_fingerprint_names::<C>(request.parameters);
    let intent = Intent {
        method: C::SPEC.method.as_str(),
        route,
        parameters,
        if_match: request.if_match,
        if_none_match: request.if_none_match,
        table: C::SPEC.body,
        normal: C::SPEC.body.normal(&body),
        body,
    };

    // A problem that is never stored, such as a missing precondition, must not spend the key.
    let command = match C::parse(&intent) {
        Err(problem) if problem.code.entry().storage == Storage::NotStored => return Err(problem),
        command => command,
    };

    let fingerprint = Fingerprint::of(&intent);
    let field_digests = difference::field_digests(&intent, &fingerprint);
    Ok(Parsed {
        intent,
        fingerprint,
        field_digests,
        command,
    })
}

fn json_body<C: Command>(body: &[u8]) -> Result<Json, Problem> {
    // HTTP libraries send "no body" as zero bytes or as `null`.
    let is_empty = matches!(body.trim_ascii(), b"" | b"null");
    if is_empty && C::SPEC.body_may_be_empty {
        return Ok(Json::Object(Vec::new()));
    }

    json::parse(body)
        .map_err(|malformed| Problem::new(Code::MalformedRequest, malformed.to_string()))
}

/// The route and the path parameters of a command, under the names that its fingerprint covers.
fn under_fingerprint_names<C: Command>(
    parameters: Vec<(String, String)>,
) -> (&'static str, Vec<(String, String)>) {
    let Some(route) = C::FINGERPRINT_ROUTE else {
        return (C::SPEC.route, parameters);
    };

    let names = route
        .split('/')
        .filter_map(|segment| segment.strip_prefix('{')?.strip_suffix('}'))
        .map(str::to_owned);
    let values = parameters.into_iter().map(|(_, value)| value);
    (route, names.zip(values).collect())
}
