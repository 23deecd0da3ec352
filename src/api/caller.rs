//! Who asks: the bearer key of a request, checked against the database on every call, replays included.

use std::future::Future;
use std::pin::Pin;
use std::sync::Arc;

use actix_web::dev::Payload;
use actix_web::http::header::AUTHORIZATION;
use actix_web::{FromRequest, HttpRequest, web};

use super::access::RequestNotes;
use super::error::{ApiError, problem_of};
use super::state::AppState;
use super::{accept, server};
use crate::api_key::{self, Principal, UNKNOWN_KEY};
use crate::problem::{Code, Problem};
use crate::shop::Shop;

/// The owner of a command's API key, from the cache of this process. `claim::look_up` checks in the database that the key is still valid,
/// and has the scope.
#[derive(Clone, Debug)]
pub struct KeyOwner(pub Arc<Principal>);

impl FromRequest for KeyOwner {
    type Error = ApiError;
    type Future = Pin<Box<dyn Future<Output = Result<KeyOwner, ApiError>>>>;

    fn from_request(request: &HttpRequest, _payload: &mut Payload) -> Self::Future {
        let request = request.clone();
        Box::pin(async move {
            let known = &state(&request).known_keys;
            let principal = match known.owner(bearer_key(&request)?) {
                Some(principal) => principal,
                None => Arc::new(authenticate(&request).await?),
            };
            match admit(&request, &principal) {
                Ok(()) => Ok(KeyOwner(principal)),
                Err(problem) => Err(refuse(&request, &principal, None, problem).await.into()),
            }
        })
    }
}

/// The answer to a request that has a `problem`. 401 and 403 come first: a revoked key learns nothing else about its request.
pub async fn refuse(
    request: &HttpRequest,
    principal: &Principal,
    scope: Option<&'static str>,
    problem: Problem,
) -> Problem {
    let key_hash = principal.key_hash.clone();
    let Err(fault) =
        state(request).identify(Some(&principal.tenant_id), move |db| api_key::confirm(db, &key_hash, scope)).await
    else {
        return problem;
    };
    let refusal = problem_of(request, &fault);
    if refusal.code == Code::Unauthenticated {
        // From now on it is asked for before anything else, and counts no more as a request of its client.
        state(request).known_keys.forget(principal);
    }
    refusal
}

/// Names the caller in the log line of its request, remembers that its key was used, and counts the connection as its tenant's.
pub fn caller_is(request: &HttpRequest, principal: &Principal) {
    state(request).used_keys.remember(principal);
    server::protect(request, state(request).connections.try_take(&principal.tenant_id));
    RequestNotes::of(request).caller(&principal.tenant_id, &principal.client_id);
}

/// Names the shop in the log line of its request.
pub fn caller_is_shop(request: &HttpRequest, shop: &Shop) {
    RequestNotes::of(request).caller(&shop.tenant_id, &shop.channel);
}

/// What is looked at for every caller: how many requests it makes (429), and whether it reads JSON (406).
fn admit(request: &HttpRequest, principal: &Principal) -> Result<(), Problem> {
    caller_is(request, principal);
    state(request).limit.count(principal)?;
    accept::check(request)
}

/// The authenticated caller. A handler that names it in its signature cannot be reached without a valid key (401), nor by
/// more requests than the client may make (429), nor by a client that reads no JSON (406).
#[derive(Clone, Debug)]
pub struct Caller(pub Principal);

impl FromRequest for Caller {
    type Error = ApiError;
    type Future = Pin<Box<dyn Future<Output = Result<Caller, ApiError>>>>;

    fn from_request(request: &HttpRequest, _payload: &mut Payload) -> Self::Future {
        let request = request.clone();
        Box::pin(async move {
            let principal = authenticate(&request).await?;
            admit(&request, &principal)?;
            Ok(Caller(principal))
        })
    }
}

fn state(request: &HttpRequest) -> &AppState {
    request.app_data::<web::Data<AppState>>().expect("the app is built with its state")
}

async fn authenticate(request: &HttpRequest) -> Result<Principal, Problem> {
    let key = bearer_key(request)?.to_owned();
    let known_keys = &state(request).known_keys;
    let known = known_keys.owner(&key);
    let tenant_id = known.as_ref().map(|known| known.tenant_id.as_str());
    // Before the database has answered, a crowd of strangers could push this connection out.
    server::protect(request, tenant_id.and_then(|tenant_id| state(request).connections.try_take(tenant_id)));
    let found = state(request).identify(tenant_id, move |db| api_key::authenticate(db, &key)).await;
    let found = found.map_err(|fault| problem_of(request, &fault))?;
    match (&known, &found) {
        (None, Some(principal)) => drop(known_keys.remember(principal.clone())),
        (Some(revoked), None) => known_keys.forget(revoked),
        _ => {}
    }
    found.ok_or_else(|| Problem::new(Code::Unauthenticated, UNKNOWN_KEY))
}

/// The credentials of `Authorization: Bearer <key>` (RFC 6750, section 2.1). The scheme is compared without case.
fn bearer_key(request: &HttpRequest) -> Result<&str, Problem> {
    let refuse = |detail: &str| Problem::new(Code::Unauthenticated, detail);
    let mut values = request.headers().get_all(AUTHORIZATION);
    let value = values.next().ok_or_else(|| refuse("The request has no Authorization header."))?;
    if values.next().is_some() {
        return Err(refuse("The request has more than one Authorization header."));
    }
    value
        .to_str()
        .ok()
        .and_then(|value| value.split_once(' '))
        .filter(|(scheme, key)| scheme.eq_ignore_ascii_case("bearer") && !key.trim().is_empty())
        .map(|(_, key)| key.trim())
        .ok_or_else(|| refuse("The Authorization header is not 'Bearer <api key>'."))
}
