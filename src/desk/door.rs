//! The door of the desk: who is signed in, what they may see, and whether a form came from a page of the desk itself.

use std::future::Future;

use actix_web::http::header::{HOST, LOCATION, ORIGIN, RETRY_AFTER};
use actix_web::http::uri::Authority;
use actix_web::{HttpMessage, HttpRequest, HttpResponse, Route, web};
use askama::Template;
use percent_encoding::{NON_ALPHANUMERIC, utf8_percent_encode};

use super::frame::Frame;
use super::words::MOST_COUNTED;
use crate::api::trace_id::TraceId;
use crate::api::{AppState, body, path};
use crate::api_key::{Principal, session};
use crate::db::{Db, DbError};
use crate::erp::Gateways;
use crate::issues;
use crate::problem::{Code, Problem};

/// What a key needs to look at the desk. What it may do there, each command decides.
const SCOPES: [&str; 2] = ["orders:read", "operations:read"];

/// The name of the cookie. A browser takes the first one only over HTTPS, and gives it to this very host alone.
const COOKIE: &str = "__Host-desk";
/// Its name on the machine itself, which has no HTTPS.
const LOCAL_COOKIE: &str = "desk";

/// The most bytes of a form.
const MAX_FORM: usize = 16 * 1024;

/// The longest address that a sign-in leads back to. nginx passes on no answer whose head has more than 4 KiB.
const MAX_BACK: usize = 1_000;

/// Somebody who is signed in, and what they ask for.
pub struct Visit {
    pub request: HttpRequest,
    pub state: web::Data<AppState>,
    pub who: Principal,
    /// The fields of the query, or of the form.
    fields: Vec<(String, String)>,
}

impl Visit {
    /// A field of the query or of the form, without blanks around it; empty where it was not sent.
    pub fn field(&self, name: &str) -> &str {
        self.fields.iter().find(|(known, _)| known == name).map_or("", |(_, value)| value.trim())
    }

    /// The parameter of the path.
    pub fn parameter(&self) -> &str {
        self.request.match_info().iter().next().map_or("", |(_, value)| value)
    }

    /// The trace of the request.
    pub fn trace_id(&self) -> String {
        TraceId::of(&self.request).as_str().to_owned()
    }

    /// Runs a query for the tenant. Returns with it what stands around every page.
    pub async fn look<T: Send + 'static>(
        &self,
        query: impl FnOnce(&mut Db, &str) -> Result<T, DbError> + Send + 'static,
    ) -> Result<(Frame, T), Problem> {
        self.make(|db, tenant_id, frame| Ok((frame, query(db, tenant_id)?))).await
    }

    /// As [`Visit::look`], for a page that may be large. It is made and [`written`] in the query, on no thread that serves other clients.
    pub async fn make<T: Send + 'static>(
        &self,
        query: impl FnOnce(&mut Db, &str, Frame) -> Result<T, DbError> + Send + 'static,
    ) -> Result<T, Problem> {
        // It stands in each form, and a page may have hundreds.
        let here = self.request.uri().path_and_query().map_or("/desk", |path| own_path(path.as_str()));
        let (who, [here, q, done]) = (self.who.clone(), [here, self.field("q"), self.field("done")].map(str::to_owned));
        let read = move |db: &mut Db, of: &str| {
            let frame = Frame::new(&who, &here, [&q, &done], db.now()?, issues::tally(db, of, MOST_COUNTED)?.count);
            query(db, of, frame)
        };
        self.read(read).await
    }

    /// What knows the kinds of ERPs.
    pub fn gateways(&self) -> web::Data<Gateways> {
        self.request.app_data::<web::Data<Gateways>>().expect("the app is built with them").clone()
    }

    /// Runs a query for the tenant.
    pub async fn read<T: Send + 'static>(
        &self,
        query: impl FnOnce(&mut Db, &str) -> Result<T, DbError> + Send + 'static,
    ) -> Result<T, Problem> {
        let found = self.state.read(&self.who.tenant_id, query).await;
        found.map_err(|fault| fault.problem(&self.trace_id()))
    }
}

/// The route to a page.
pub fn page<A>(answer: fn(Visit) -> A) -> Route
where
    A: Future<Output = Result<HttpResponse, Problem>> + 'static,
{
    web::get().to(move |request: HttpRequest, state: web::Data<AppState>| async move {
        let fields = async { fields_of(request.query_string().as_bytes()) };
        finish(&request, enter(&request, state, fields, answer).await)
    })
}

/// The route to what a form asks for.
pub fn form<A>(answer: fn(Visit) -> A) -> Route
where
    A: Future<Output = Result<HttpResponse, Problem>> + 'static,
{
    web::post().to(move |request: HttpRequest, payload: web::Payload, state: web::Data<AppState>| async move {
        if let Err(problem) = is_own(&request) {
            return finish(&request, Err(problem));
        }
        // An action on many operations must not stop halfway when the browser disconnects.
        let action = actix_web::rt::spawn(async move {
            let fields = read_form(&request, payload, &state, MAX_FORM);
            finish(&request, enter(&request, state.clone(), fields, answer).await)
        });
        action.await.unwrap_or_else(|error| std::panic::resume_unwind(error.into_panic()))
    })
}

/// Lets in who is signed in and may look, and sends everybody else to the sign-in.
async fn enter<A>(
    request: &HttpRequest,
    state: web::Data<AppState>,
    fields: impl Future<Output = Result<Vec<(String, String)>, Problem>>,
    answer: fn(Visit) -> A,
) -> Result<HttpResponse, Problem>
where
    A: Future<Output = Result<HttpResponse, Problem>> + 'static,
{
    let Some(who) = signed_in(request, &state).await? else {
        let path = request.uri().path_and_query().map_or("/desk", |path| path.as_str());
        let back = utf8_percent_encode(own_path(path), NON_ALPHANUMERIC);
        return Ok(go_to(&format!("/desk/sign-in?back={back}")));
    };
    may_look(&who)?;
    crate::api::admit_caller(request, &who)?;
    let fields = fields.await?;
    // No text of a database holds what is refused here; PostgreSQL would refuse the whole query, as if it were broken.
    path::params(request)?;
    if fields.iter().any(|(_, value)| value.contains('\0')) {
        return Err(Problem::new(Code::InvalidParameter, "The character U+0000 cannot be in a value."));
    }
    answer(Visit { request: request.clone(), state, who, fields }).await
}

/// The fields of a query or a form. Refuses more than any page has: each takes time and memory.
fn fields_of(text: &[u8]) -> Result<Vec<(String, String)>, Problem> {
    const MOST: usize = 200;
    let too_many = || Problem::new(Code::MalformedRequest, format!("Send at most {MOST} fields."));
    let fields: Vec<_> = url::form_urlencoded::parse(text).into_owned().take(MOST + 1).collect();
    Some(fields).filter(|fields| fields.len() <= MOST).ok_or_else(too_many)
}

/// Checks that a key opens the desk.
pub fn may_look(who: &Principal) -> Result<(), Problem> {
    SCOPES.iter().try_for_each(|scope| who.require(scope))
}

async fn signed_in(request: &HttpRequest, state: &AppState) -> Result<Option<Principal>, Problem> {
    let Some(token) = token(request) else { return Ok(None) };
    let found = state.pools.reads.run(move |db| session::owner(db, &token)).await;
    found.map_err(|fault| fault.problem(TraceId::of(request).as_str()))
}

/// Reads a form that a page of the desk itself has sent. A page elsewhere can make a browser send one with our cookie, but cannot
/// change these headers.
pub async fn read_form(
    request: &HttpRequest,
    payload: web::Payload,
    state: &AppState,
    max_bytes: usize,
) -> Result<Vec<(String, String)>, Problem> {
    is_own(request)?;
    // No browser sends chunks, and tiny ones take thirty times their size.
    if request.headers().contains_key("transfer-encoding") {
        return Err(Problem::new(Code::MalformedRequest, "Send the form with a Content-Length."));
    }
    match body::read_any(request, payload, max_bytes, state.config.body_timeout).await {
        Ok(form) if request.content_type() == "application/x-www-form-urlencoded" => fields_of(&form),
        Err(late) if late.code == Code::RequestTimeout => {
            Err(Problem::new(late.code, "The form did not arrive in time."))
        }
        _ => Err(Problem::new(Code::MalformedRequest, "The form cannot be read.")),
    }
}

/// Checks that the browser names the same host as the page that it shows. Else a page elsewhere has sent the form, or a proxy hides
/// the host, and with it whether the cookie needs HTTPS.
fn is_own(request: &HttpRequest) -> Result<(), Problem> {
    let header = |name| request.headers().get(name)?.to_str().ok();
    let refuse = |detail| Err(Problem::new(Code::Forbidden, detail));
    if header("sec-fetch-site").is_some_and(|site| site != "same-origin") {
        return refuse("This form was not sent by a page of the desk.");
    }
    match header(ORIGIN.as_str()).map(|origin| origin.split_once("://")) {
        Some(Some((_, authority))) if Some(authority) == host(request) => Ok(()),
        // No page can set this header either.
        None if header("sec-fetch-site").is_some() => Ok(()),
        _ => refuse(
            "This form was not sent by a page of the desk, or a proxy before the service does not pass the header 'Host' on \
             unchanged.",
        ),
    }
}

/// The host that the browser asked for. A proxy passes it on; where the request comes from says nothing behind one.
fn host(request: &HttpRequest) -> Option<&str> {
    let header = request.headers().get(HOST).and_then(|value| value.to_str().ok());
    header.or_else(|| request.uri().authority().map(Authority::as_str))
}

/// Whether the browser runs on this machine, where cookies need no HTTPS.
pub fn is_local(request: &HttpRequest) -> bool {
    let host = host(request).unwrap_or_default();
    let name = if host.starts_with('[') { host.split_inclusive(']').next() } else { host.split(':').next() };
    let name = name.unwrap_or_default();
    let is_loopback = |ip: std::net::Ipv4Addr| ip.is_loopback();
    name == "localhost" || name.ends_with(".localhost") || name == "[::1]" || name.parse().is_ok_and(is_loopback)
}

fn cookie_name(request: &HttpRequest) -> &'static str {
    if is_local(request) { LOCAL_COOKIE } else { COOKIE }
}

/// The token of the browser's session.
pub fn token(request: &HttpRequest) -> Option<String> {
    let cookies = request.headers().get_all("cookie").filter_map(|value| value.to_str().ok());
    let mut pairs = cookies.flat_map(|line| line.split(';')).filter_map(|pair| pair.trim().split_once('='));
    let wanted = cookie_name(request);
    pairs.find(|(name, _)| *name == wanted).map(|(_, value)| value.to_owned())
}

/// The header that gives the browser a token, or takes it away where there is none.
pub fn set_cookie(request: &HttpRequest, token: Option<&str>) -> String {
    let (name, secure) = (cookie_name(request), if is_local(request) { "" } else { "; Secure" });
    let (value, age) = token.map_or(("", 0), |token| (token, session::LASTS.as_secs()));
    format!("{name}={value}; Path=/; Max-Age={age}; HttpOnly{secure}; SameSite=Lax")
}

/// An address of the desk that a form or a link names; the first page for everything else.
pub fn own_path(path: &str) -> &str {
    let rest = path.strip_prefix("/desk");
    let is_own = rest.is_some_and(|rest| rest.is_empty() || rest.starts_with(['/', '?']));
    if is_own && path.len() <= MAX_BACK && path.bytes().all(|byte| byte.is_ascii_graphic() && byte != b'\\') {
        path
    } else {
        "/desk"
    }
}

/// Sends the browser to another page.
pub fn go_to(path: &str) -> HttpResponse {
    HttpResponse::SeeOther().insert_header((LOCATION, path)).finish()
}

/// A page as an answer.
pub fn html(page: &impl Template) -> HttpResponse {
    ok(written(page))
}

/// A page as text.
pub fn written(page: &impl Template) -> String {
    page.render().expect("a page is written into memory")
}

/// The answer 200 with what was [`written`].
pub fn ok(text: String) -> HttpResponse {
    HttpResponse::Ok().content_type("text/html; charset=utf-8").body(text)
}

#[derive(Template)]
#[template(path = "problem.html")]
struct ProblemPage<'a> {
    stamp: &'static str,
    title: &'a str,
    detail: &'a str,
    advice: &'a str,
    trace_id: String,
}

/// The answer, or a page that says why there is none.
pub fn finish(request: &HttpRequest, answer: Result<HttpResponse, Problem>) -> HttpResponse {
    answer.unwrap_or_else(|problem| {
        let entry = problem.code.entry();
        let trace_id = TraceId::of(request).as_str().to_owned();
        let stamp = super::assets::STAMP.as_str();
        let mut response =
            html(&ProblemPage { stamp, title: entry.title, detail: &problem.detail, advice: entry.advice, trace_id });
        if let Some(seconds) = problem.after_seconds {
            response.headers_mut().insert(RETRY_AFTER, seconds.into());
        }
        let status = actix_web::http::StatusCode::from_u16(entry.status);
        *response.status_mut() = status.expect("the catalogue holds HTTP status codes");
        response
    })
}

/// The answer where the desk has no page.
pub async fn nothing_here(request: HttpRequest) -> HttpResponse {
    finish(&request, Err(Problem::new(Code::RouteNotFound, "The desk has no such page.")))
}

#[cfg(test)]
mod tests {
    use actix_web::test::TestRequest;

    use super::{is_local, is_own, own_path, set_cookie};

    #[test]
    fn only_the_machine_itself_goes_without_https() {
        for (host, local) in [
            ("localhost:8080", true),
            ("127.0.0.1", true),
            ("127.8.0.1:80", true),
            ("[::1]:8080", true),
            ("desk.localhost", true),
            ("desk.example", false),
            ("localhost.example", false),
            ("127.0.0.1.example:80", false),
            ("10.0.0.1:8080", false),
            ("", false),
        ] {
            let request = TestRequest::default().insert_header(("host", host)).to_http_request();
            assert_eq!(is_local(&request), local, "{host}");
            let cookie = set_cookie(&request, Some("t"));
            assert_eq!(cookie.starts_with("__Host-desk=t; ") && cookie.contains("; Secure"), !local, "{cookie}");
        }
    }

    #[test]
    fn a_form_of_another_page_is_not_ours() {
        let own_origin = ("origin", "https://desk.example");
        for (headers, own) in [
            (&[("sec-fetch-site", "same-origin"), own_origin][..], true),
            (&[("sec-fetch-site", "same-site"), own_origin], false),
            (&[("sec-fetch-site", "none"), own_origin], false),
            (&[own_origin], true),
            // A proxy put its own name for the service into `Host`.
            (&[("sec-fetch-site", "same-origin"), ("origin", "https://orders.example")], false),
            (&[("sec-fetch-site", "same-origin")], true),
            (&[("sec-fetch-site", "same-origin"), ("origin", "null")], false),
            (&[("origin", "https://evil.example")], false),
            (&[("origin", "null")], false),
            (&[], false),
        ] {
            let mut request = TestRequest::post().insert_header(("host", "desk.example"));
            for header in headers {
                request = request.insert_header(*header);
            }
            assert_eq!(is_own(&request.to_http_request()).is_ok(), own, "{headers:?}");
        }
    }

    #[test]
    fn a_way_back_never_leaves_the_desk() {
        for path in ["/desk", "/desk/stuck?cause=a%20b", "/desk?done=retry"] {
            assert_eq!(own_path(path), path);
        }
        for path in ["", "//evil.example", "https://evil.example/desk", "/desktop", "/desk\r\nx: y", "/desk/\\evil"] {
            assert_eq!(own_path(path), "/desk", "{path:?}");
        }
    }
}
