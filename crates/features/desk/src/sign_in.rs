//! Sign-in and sign-out. An operator enters an API key or is named by the identity provider, and the
//! browser gets a session token. A sign-in goes to the audit log, and a failed one to the process's
//! log, so that an anonymous request causes no write.

use actix_web::http::StatusCode;
use actix_web::http::header::{HeaderValue, ORIGIN, RETRY_AFTER, SET_COOKIE};
use actix_web::{HttpRequest, HttpResponse, web};
use askama::Template;
use order_service::access::api_key::{self, Principal, session};
use order_service::access::audit_log::security::{Action, Event};
use order_service::api::AppState;
use order_service::api::http::access::RequestNotes;
use order_service::api::http::trace_id::TraceId;
use order_service::config::Config;
use order_service::db::DbError;
use order_service::id::TenantId;
use order_service::problem::{Code, Problem};

use super::request::{
    SESSION, desk_path, finish, html, is_local, read_form, redirect, require_view_scopes,
};

pub mod provider;
pub mod single_sign_on;

/// The maximum bytes of an unauthenticated form: enough for a key and a redirect target.
const MAX_FORM: usize = 4 * 1024;

#[derive(Template)]
#[template(path = "sign_in.html")]
struct Page<'a> {
    assets_version: &'static str,
    back: &'a str,
    offers_key: bool,
    offers_single_sign_on: bool,
    /// The tenants to choose from, for a person who has access to several.
    tenants: Vec<TenantId>,
    /// Why the last attempt failed, or empty.
    error: &'a str,
    /// The trace of that attempt, by which an administrator finds its cause in the log.
    trace_id: &'a str,
}

impl<'a> Page<'a> {
    fn new(config: &Config, back: &'a str) -> Page<'a> {
        Page {
            assets_version: super::assets::VERSION.as_str(),
            back: desk_path(back),
            offers_key: config.key_sign_in,
            offers_single_sign_on: config.oidc_issuer.is_some(),
            tenants: Vec::new(),
            error: "",
            trace_id: "",
        }
    }
}

/// A way to sign in.
#[derive(Clone, Copy)]
enum Method {
    Key,
    SingleSignOn,
}

impl Method {
    fn label(self) -> &'static str {
        match self {
            Method::Key => "API key",
            Method::SingleSignOn => "Single sign-on",
        }
    }
}

/// Why a sign-in has failed.
struct Refusal {
    /// What the browser is told.
    problem: Box<Problem>,
    /// What the log is told. It holds no secret.
    cause: String,
}

impl Refusal {
    fn forbidden(message: &str, cause: &str) -> Refusal {
        Refusal {
            problem: Box::new(Problem::new(Code::Forbidden, message)),
            cause: cause.to_owned(),
        }
    }
}

impl From<Problem> for Refusal {
    fn from(problem: Problem) -> Refusal {
        Refusal {
            cause: problem.detail.clone(),
            problem: Box::new(problem),
        }
    }
}

fn query(request: &HttpRequest) -> Vec<(String, String)> {
    let fields = web::Query::<Vec<(String, String)>>::from_query(request.query_string());
    fields.map_or_default(web::Query::into_inner)
}

fn field<'a>(fields: &'a [(String, String)], name: &str) -> &'a str {
    fields
        .iter()
        .find(|(known, _)| known == name)
        .map_or("", |(_, value)| value.trim())
}

/// `GET /desk/sign-in`.
pub async fn show(request: HttpRequest, state: web::Data<AppState>) -> HttpResponse {
    let fields = query(&request);
    html(&Page::new(&state.config, field(&fields, "back")))
}

/// `POST /desk/sign-in`.
pub async fn sign_in(
    request: HttpRequest,
    payload: web::Payload,
    state: web::Data<AppState>,
) -> HttpResponse {
    let fields = match read_form(&request, payload, &state, MAX_FORM).await {
        Ok(fields) => fields,
        Err(problem) => return refuse(&request, Method::Key, "", &problem.into()),
    };

    let back = field(&fields, "back");
    match admit_key(&request, &state, field(&fields, "key")).await {
        Ok(token) => welcome(&request, back, &token),
        Err(refusal) => refuse(&request, Method::Key, back, &refusal),
    }
}

/// Opens a session if the API key may view the desk. Returns its token.
async fn admit_key(request: &HttpRequest, state: &AppState, key: &str) -> Result<String, Refusal> {
    if !state.config.key_sign_in {
        return Err(Refusal::forbidden(
            "Signing in with an API key is turned off.",
            "ORDERS_KEY_SIGN_IN is off",
        ));
    }

    let origin = request.headers().get(ORIGIN);
    let is_plain_http = origin.is_some_and(|origin| origin.as_bytes().starts_with(b"http://"));
    if is_plain_http && !is_local(request) {
        return Err(Refusal::forbidden(
            "The desk requires HTTPS, except on localhost. Without it, your browser won't store \
             the session cookie.",
            "the page was loaded without HTTPS",
        ));
    }

    let who = state
        .service
        .authenticate(&api_key::hash(key), TraceId::of(request).as_str())
        .await?;
    let detail = format!("key {}", api_key::id_of(&who.key_hash));
    Ok(open_session(request, state, &who, Method::Key, detail).await?)
}

/// Opens a session for somebody who is authenticated, and records that in the audit log with
/// `detail`. Returns the session's token.
async fn open_session(
    request: &HttpRequest,
    state: &AppState,
    who: &Principal,
    method: Method,
    detail: String,
) -> Result<String, Problem> {
    RequestNotes::of(request).caller(&who.tenant_id, &who.client_id);
    require_view_scopes(who)?;
    state.sign_ins.check(who)?;

    // The new cookie replaces the browser's old one, whose session nobody could end afterwards.
    let trace_id = TraceId::of(request);
    if let Some(old_token) = SESSION.read(request) {
        let closed = close(state, old_token).await;
        closed.map_err(|error| error.problem(trace_id.as_str()))?;
    }

    let owner = who.clone();
    let token = state.write(&who.tenant_id, move |db, tenant_id| {
        let event = Event {
            tenant_id,
            who: &owner.client_id,
            action: Action::SignedIn,
            subject: method.label(),
            detail: &detail,
            trace_id: Some(trace_id.as_str()),
        };
        session::begin(db, &owner.key_hash, &event)
    });
    token
        .await
        .map_err(|error| error.problem(TraceId::of(request).as_str()))
}

/// Gives the browser its session, and sends it to the page `back` if that is within the desk.
fn welcome(request: &HttpRequest, back: &str, token: &str) -> HttpResponse {
    with_cookie(redirect(desk_path(back)), &SESSION.set(request, token))
}

/// Logs a failed sign-in, and shows the sign-in page again with the reason.
fn refuse(request: &HttpRequest, method: Method, back: &str, refusal: &Refusal) -> HttpResponse {
    let Refusal { problem, cause } = refusal;
    let trace_id = TraceId::of(request);
    log::warn!(trace_id:%, method = method.label(), cause:%; "sign-in failed");

    let mut response = html(&Page {
        error: &problem.detail,
        trace_id: trace_id.as_str(),
        ..Page::new(&AppState::of(request).config, back)
    });

    // A 401 would have to name a scheme of HTTP authentication, and a form is none.
    *response.status_mut() = if problem.code == Code::Unauthenticated {
        StatusCode::FORBIDDEN
    } else {
        StatusCode::from_u16(problem.status()).expect("the catalogue holds HTTP status codes")
    };
    if let Some(seconds) = problem.after_seconds {
        response.headers_mut().insert(RETRY_AFTER, seconds.into());
    }
    response
}

fn with_cookie(mut response: HttpResponse, cookie: &str) -> HttpResponse {
    let cookie = HeaderValue::from_str(cookie).expect("the desk's cookies are visible ASCII");
    response.headers_mut().append(SET_COOKIE, cookie);
    response
}

/// Ends a session. An unknown token causes no write.
async fn close(state: &AppState, token: String) -> Result<(), DbError> {
    let cookie = token.clone();
    match state
        .pools
        .reads
        .run(move |db| session::find(db, &cookie))
        .await?
    {
        Some(found) => {
            state
                .service
                .write(&found.owner.tenant_id, move |db| session::end(db, &token))
                .await
        }
        None => Ok(()),
    }
}

/// `POST /desk/sign-out`.
pub async fn sign_out(
    request: HttpRequest,
    payload: web::Payload,
    state: web::Data<AppState>,
) -> HttpResponse {
    if let Err(problem) = read_form(&request, payload, &state, MAX_FORM).await {
        return finish(&request, Err(problem));
    }
    if let Some(token) = SESSION.read(&request)
        && let Err(error) = close(&state, token).await
    {
        return finish(&request, Err(error.problem(TraceId::of(&request).as_str())));
    }
    with_cookie(redirect("/desk/sign-in"), &SESSION.clear(&request))
}
