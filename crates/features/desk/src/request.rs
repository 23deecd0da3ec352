//! Request handling for the desk: session cookies, scopes, CSRF protection and HTML responses.

use std::future::Future;
use std::time::Duration;

use actix_web::http::Method;
use actix_web::http::header::{HOST, LOCATION, ORIGIN, RETRY_AFTER};
use actix_web::http::uri::Authority;
use actix_web::{HttpMessage, HttpRequest, HttpResponse, Route, web};
use askama::Template;
use order_service::access::api_key::{Principal, Scope, session};
use order_service::api::AppState;
use order_service::api::http::trace_id::TraceId;
use order_service::api::http::{body, path};
use order_service::connections::connectors::Gateways;
use order_service::db::{Db, DbError};
use order_service::id::TenantId;
use order_service::problem::{Code, Problem};
use percent_encoding::{NON_ALPHANUMERIC, utf8_percent_encode};

use super::layout::{Layout, with_done};
use super::refusal::{self, EXPIRED};
use super::typed::SentForm;

/// The scopes needed to view the desk. Each command checks its own scope in addition.
const SCOPES: [Scope; 2] = [Scope::OrdersRead, Scope::OperationsRead];

/// The cookie that holds the session's token.
pub const SESSION: Cookie = Cookie {
    name: "desk",
    lifetime: session::LIFETIME,
};

/// The maximum size of a form, in bytes: enough for a whole page of selected issues.
const MAX_FORM: usize = 64 * 1024;

/// The maximum size of a form without a session, of which only the page is needed.
const MAX_EXPIRED_FORM: usize = 4 * 1024;

/// The maximum length of a redirect target. nginx rejects response headers above 4 KiB.
const MAX_BACK: usize = 1_000;

/// An authenticated request to the desk.
#[derive(Clone)]
pub struct DeskContext {
    pub request: HttpRequest,
    pub state: web::Data<AppState>,
    pub who: Principal,
    /// The fields of the query, or of the form.
    pub fields: Vec<(String, String)>,
    /// The URL of the page. Its length is capped, because possibly hundreds of forms repeat it.
    pub here: String,
    /// The path parameter.
    pub parameter: String,
    /// The form because of which the page is shown again.
    pub sent: SentForm,
    /// Why that form was refused.
    pub refusal: Option<String>,
}

impl DeskContext {
    /// A trimmed field of the query or the form; empty if it is missing.
    pub fn field(&self, name: &str) -> &str {
        self.values(name).next().unwrap_or_default()
    }

    /// Every trimmed value of a field, such as of several checkboxes.
    pub fn values<'a>(&'a self, name: &str) -> impl Iterator<Item = &'a str> {
        self.fields
            .iter()
            .filter(move |(known, _)| known == name)
            .map(|(_, value)| value.trim())
    }

    /// A redirect to the form's page, with the flash message `done`.
    pub fn back(&self, done: &str) -> HttpResponse {
        redirect(&with_done(desk_path(self.field("back")), done))
    }

    /// The path parameter.
    pub fn parameter(&self) -> &str {
        &self.parameter
    }

    /// The request's trace id.
    pub fn trace_id(&self) -> String {
        TraceId::of(&self.request).as_str().to_owned()
    }

    /// Runs a query for the tenant, and also loads the page layout.
    pub async fn read_with_layout<T: Send + 'static>(
        &self,
        query: impl FnOnce(&mut Db, &TenantId) -> Result<T, DbError> + Send + 'static,
    ) -> Result<(Layout, T), Problem> {
        self.build_page(|db, tenant_id, layout| Ok((layout, query(db, tenant_id)?)))
            .await
    }

    /// Like [`DeskContext::read_with_layout`], for a page that may be large. `query` can [`render`]
    /// it on the blocking thread, so that it does not stall an HTTP worker.
    pub async fn build_page<T: Send + 'static>(
        &self,
        query: impl FnOnce(&mut Db, &TenantId, Layout) -> Result<T, DbError> + Send + 'static,
    ) -> Result<T, Problem> {
        let (who, sent, refusal) = (self.who.clone(), self.sent.clone(), self.refusal.clone());
        let [here, q, done] = [&self.here, self.field("q"), self.field("done")].map(str::to_owned);
        let answers_form = self.request.method() == Method::POST;
        let read = move |db: &mut Db, of: &TenantId| {
            let plain = Layout::read(db, &who, &here, &q, &done)?;
            let layout = Layout {
                answers_form,
                sent,
                refusal: refusal.or(plain.refusal),
                ..plain
            };
            query(db, of, layout)
        };
        self.read(read).await
    }

    /// The factory of ERP gateways.
    pub fn gateways(&self) -> web::Data<Gateways> {
        self.request
            .app_data::<web::Data<Gateways>>()
            .expect("the app registers the gateways")
            .clone()
    }

    /// Runs a query for the tenant.
    pub async fn read<T: Send + 'static>(
        &self,
        query: impl FnOnce(&mut Db, &TenantId) -> Result<T, DbError> + Send + 'static,
    ) -> Result<T, Problem> {
        let found = self.state.read(&self.who.tenant_id, query).await;
        found.map_err(|error| error.problem(&self.trace_id()))
    }
}

/// An authenticated GET route. Without a session, it redirects to the sign-in page.
pub fn page<A>(handler: fn(DeskContext) -> A) -> Route
where
    A: Future<Output = Result<HttpResponse, Problem>> + 'static,
{
    web::get().to(
        move |request: HttpRequest, state: web::Data<AppState>| async move {
            let handle = async {
                let Some(who) = admit(&request, &state).await? else {
                    return Ok(to_sign_in(url_of(&request)));
                };
                let fields = fields_of(request.query_string().as_bytes())?;
                handler(context_of(&request, state, who, fields)?).await
            };
            finish(&request, handle.await)
        },
    )
}

/// An authenticated POST route with CSRF protection.
pub fn form<A>(handler: fn(DeskContext) -> A) -> Route
where
    A: Future<Output = Result<HttpResponse, Problem>> + 'static,
{
    web::post().to(
        move |request: HttpRequest, payload: web::Payload, state: web::Data<AppState>| async move {
            // An action on many operations must not stop halfway when the browser disconnects.
            let action = actix_web::rt::spawn(async move {
                finish(
                    &request,
                    handle_form(&request, payload, state, handler).await,
                )
            });
            action
                .await
                .unwrap_or_else(|error| std::panic::resume_unwind(error.into_panic()))
        },
    )
}

async fn handle_form<A>(
    request: &HttpRequest,
    payload: web::Payload,
    state: web::Data<AppState>,
    handler: fn(DeskContext) -> A,
) -> Result<HttpResponse, Problem>
where
    A: Future<Output = Result<HttpResponse, Problem>> + 'static,
{
    require_same_origin(request)?;
    let Some(who) = admit(request, &state).await? else {
        let fields = read_form(request, payload, &state, MAX_EXPIRED_FORM).await;
        let fields = fields.unwrap_or_default();
        // Only a selection of issues is too large for that.
        let back = fields.iter().find(|(name, _)| name == "back");
        let back = back.map_or("/desk/issues", |(_, back)| desk_path(back));
        return Ok(to_sign_in(&with_done(back, EXPIRED)));
    };

    let fields = read_form(request, payload, &state, MAX_FORM).await?;
    let context = context_of(request, state, who, fields)?;

    // A browser takes spaces for a value, even in a required field.
    let is_blank = |(name, value): &(String, String)| {
        matches!(name.as_str(), "reason" | "erpReference" | "method")
            && !value.is_empty()
            && value.trim().is_empty()
    };
    let result = if context.fields.iter().any(is_blank) {
        let detail = "A field contains only spaces. Fill it in.";
        Err(Problem::new(Code::InvalidRequest, detail))
    } else {
        handler(context.clone()).await
    };

    match result {
        Ok(response) => Ok(response),
        Err(problem) => Ok(refusal::respond(context, problem).await),
    }
}

/// Authenticates and authorises the request. `None` if there is no session.
async fn admit(request: &HttpRequest, state: &AppState) -> Result<Option<Principal>, Problem> {
    let Some(who) = signed_in(request, state).await? else {
        return Ok(None);
    };
    require_view_scopes(&who)?;
    order_service::api::admit_caller(request, &who)?;
    Ok(Some(who))
}

fn context_of(
    request: &HttpRequest,
    state: web::Data<AppState>,
    who: Principal,
    fields: Vec<(String, String)>,
) -> Result<DeskContext, Problem> {
    // PostgreSQL rejects NUL in text, which would surface as a database error.
    path::params(request)?;
    if fields.iter().any(|(_, value)| value.contains('\0')) {
        return Err(Problem::new(
            Code::InvalidParameter,
            "Values must not contain U+0000.",
        ));
    }

    // All tabs share one session, so a sign-in in one of them can change the tenant of the others.
    let tenant = who.tenant_id.as_str();
    if fields
        .iter()
        .any(|(name, value)| name == "tenant" && value != tenant)
    {
        let detail = format!(
            "Nothing was changed. The page was opened for another tenant, and this browser is now \
             signed in to {tenant}."
        );
        return Err(Problem::new(Code::PreconditionFailed, detail));
    }

    let parameter = request.match_info().iter().next();
    Ok(DeskContext {
        request: request.clone(),
        state,
        who,
        fields,
        here: url_of(request).to_owned(),
        parameter: parameter.map_or("", |(_, value)| value).to_owned(),
        sent: SentForm::default(),
        refusal: None,
    })
}

fn url_of(request: &HttpRequest) -> &str {
    let url = request.uri().path_and_query();
    url.map_or("/desk", |url| desk_path(url.as_str()))
}

/// A redirect to the sign-in page, which then leads to `back`.
fn to_sign_in(back: &str) -> HttpResponse {
    let back = utf8_percent_encode(back, NON_ALPHANUMERIC);
    redirect(&format!("/desk/sign-in?back={back}"))
}

/// Parses a query string or a form. The number of fields is capped to bound time and memory.
pub fn fields_of(text: &[u8]) -> Result<Vec<(String, String)>, Problem> {
    const MAX_FIELDS: usize = 600;
    let too_many = || {
        Problem::new(
            Code::MalformedRequest,
            format!("Send at most {MAX_FIELDS} fields."),
        )
    };
    let fields: Vec<_> = url::form_urlencoded::parse(text)
        .into_owned()
        .take(MAX_FIELDS + 1)
        .collect();
    Some(fields)
        .filter(|fields| fields.len() <= MAX_FIELDS)
        .ok_or_else(too_many)
}

/// Checks that the API key has the scopes to view the desk.
pub fn require_view_scopes(who: &Principal) -> Result<(), Problem> {
    SCOPES.iter().try_for_each(|scope| who.require(*scope))
}

async fn signed_in(request: &HttpRequest, state: &AppState) -> Result<Option<Principal>, Problem> {
    let Some(token) = SESSION.read(request) else {
        return Ok(None);
    };
    let found = state
        .pools
        .reads
        .run(move |db| session::find(db, &token))
        .await
        .map_err(|error| error.problem(TraceId::of(request).as_str()))?;
    let Some(found) = found else {
        return Ok(None);
    };

    // A session counts only while the way in which it began is still offered.
    let is_still_offered = match &found.issuer {
        Some(issuer) => state.config.oidc_issuer.as_ref() == Some(issuer),
        None => state.config.key_sign_in,
    };
    Ok(is_still_offered.then_some(found.owner))
}

/// Checks that a form comes from the same origin, then reads it.
pub async fn read_form(
    request: &HttpRequest,
    payload: web::Payload,
    state: &AppState,
    max_bytes: usize,
) -> Result<Vec<(String, String)>, Problem> {
    require_same_origin(request)?;
    // Browsers do not send chunked forms, and tiny chunks take thirty times their size in memory.
    if request.headers().contains_key("transfer-encoding") {
        return Err(Problem::new(
            Code::MalformedRequest,
            "Send the form with a Content-Length.",
        ));
    }
    match body::read_any(request, payload, max_bytes, state.config.body_timeout).await {
        Ok(form) if request.content_type() == "application/x-www-form-urlencoded" => {
            fields_of(&form)
        }
        Err(timeout) if timeout.code == Code::RequestTimeout => Err(Problem::new(
            timeout.code,
            "The form did not arrive in time.",
        )),
        _ => Err(Problem::new(
            Code::MalformedRequest,
            "The form couldn't be read.",
        )),
    }
}

/// The CSRF check. Another site can make a browser send our cookie, but cannot forge `Origin` or
/// `Sec-Fetch-Site`. This also fails if a proxy rewrites `Host`, which decides whether the cookie
/// needs HTTPS.
fn require_same_origin(request: &HttpRequest) -> Result<(), Problem> {
    let header = |name| request.headers().get(name)?.to_str().ok();
    let reject = |detail| Err(Problem::new(Code::Forbidden, detail));
    if header("sec-fetch-site").is_some_and(|site| site != "same-origin") {
        return reject("Cross-origin form submissions are not allowed.");
    }
    match header(ORIGIN.as_str()).map(|origin| origin.split_once("://")) {
        Some(Some((_, authority))) if Some(authority) == host(request) => Ok(()),
        // No page can set this header either.
        None if header("sec-fetch-site").is_some() => Ok(()),
        _ => reject(
            "Cross-origin form submissions are not allowed. If there is a proxy, it must forward the 'Host' header \
             unchanged.",
        ),
    }
}

/// Refuses a `GET` that another site has caused. A typed address and a bookmark pass, and so does
/// a client that is no browser.
pub fn refuse_link_from_other_site(request: &HttpRequest) -> Result<(), Problem> {
    let Some(site) = request.headers().get("sec-fetch-site") else {
        return Ok(());
    };
    if site == "same-origin" || site == "none" {
        return Ok(());
    }

    Err(Problem::new(
        Code::Forbidden,
        "You can't start an export from a link on another site. Open the desk and start it there.",
    ))
}

/// The host that the browser requested. Unlike the peer address, it is meaningful behind a proxy.
pub fn host(request: &HttpRequest) -> Option<&str> {
    let header = request
        .headers()
        .get(HOST)
        .and_then(|value| value.to_str().ok());
    header.or_else(|| request.uri().authority().map(Authority::as_str))
}

/// Whether the browser runs on this machine, where cookies need no HTTPS.
pub fn is_local(request: &HttpRequest) -> bool {
    let host = host(request).unwrap_or_default();
    let name = if host.starts_with('[') {
        host.split_inclusive(']').next()
    } else {
        host.split(':').next()
    };
    let name = name.unwrap_or_default();
    let is_loopback = |ip: std::net::Ipv4Addr| ip.is_loopback();
    name == "localhost"
        || name.ends_with(".localhost")
        || name == "[::1]"
        || name.parse().is_ok_and(is_loopback)
}

/// A cookie of the desk. Scripts cannot read it, and other sites can send it only with a link.
pub struct Cookie {
    /// Its name on localhost, which has no HTTPS.
    pub name: &'static str,
    pub lifetime: Duration,
}

impl Cookie {
    /// Its value in a request.
    pub fn read(&self, request: &HttpRequest) -> Option<String> {
        let cookies = request
            .headers()
            .get_all("cookie")
            .filter_map(|value| value.to_str().ok());
        let mut pairs = cookies
            .flat_map(|line| line.split(';'))
            .filter_map(|pair| pair.trim().split_once('='));
        let wanted = self.full_name(request);
        pairs
            .find(|(name, _)| *name == wanted)
            .map(|(_, value)| value.to_owned())
    }

    /// The `Set-Cookie` value that stores `value`.
    pub fn set(&self, request: &HttpRequest, value: &str) -> String {
        self.header(request, value, self.lifetime)
    }

    /// The `Set-Cookie` value that deletes it.
    pub fn clear(&self, request: &HttpRequest) -> String {
        self.header(request, "", Duration::ZERO)
    }

    fn header(&self, request: &HttpRequest, value: &str, lifetime: Duration) -> String {
        let name = self.full_name(request);
        let secure = if is_local(request) { "" } else { "; Secure" };
        let age = lifetime.as_secs();
        format!("{name}={value}; Path=/; Max-Age={age}; HttpOnly{secure}; SameSite=Lax")
    }

    /// The prefix `__Host-` restricts a cookie to HTTPS and to this exact host.
    fn full_name(&self, request: &HttpRequest) -> String {
        let prefix = if is_local(request) { "" } else { "__Host-" };
        format!("{prefix}{}", self.name)
    }
}

/// Returns `path` if it is within the desk, else `/desk`. This prevents open redirects.
pub fn desk_path(path: &str) -> &str {
    let rest = path.strip_prefix("/desk");
    let is_inside = rest.is_some_and(|rest| rest.is_empty() || rest.starts_with(['/', '?']));
    let is_plain = path
        .bytes()
        .all(|byte| byte.is_ascii_graphic() && byte != b'\\');

    if is_inside && is_plain && path.len() <= MAX_BACK && !climbs_up(path) {
        path
    } else {
        "/desk"
    }
}

/// Whether the path has the segment `..`, which a browser also recognises in `%2e%2e`.
fn climbs_up(path_and_query: &str) -> bool {
    let path = path_and_query.split(['?', '#']).next().unwrap_or_default();
    let path = path.to_ascii_lowercase().replace("%2e", ".");
    path.split('/').any(|segment| segment == "..")
}

/// A 303 redirect.
pub fn redirect(path: &str) -> HttpResponse {
    HttpResponse::SeeOther()
        .insert_header((LOCATION, path))
        .finish()
}

/// Renders a page as a 200 response.
pub fn html(page: &impl Template) -> HttpResponse {
    ok(render(page))
}

/// Renders a page.
pub fn render(page: &impl Template) -> String {
    page.render().expect("rendering to a string cannot fail")
}

/// A 200 response with the output of [`render`].
pub fn ok(text: String) -> HttpResponse {
    HttpResponse::Ok()
        .content_type("text/html; charset=utf-8")
        .body(text)
}

#[derive(Template)]
#[template(path = "problem.html")]
struct ProblemPage<'a> {
    assets_version: &'static str,
    title: &'a str,
    detail: &'a str,
    advice: &'a str,
    back: &'a str,
    trace_id: String,
}

/// Turns an error into an HTML error page.
pub fn finish(request: &HttpRequest, result: Result<HttpResponse, Problem>) -> HttpResponse {
    result.unwrap_or_else(|problem| problem_page(request, &problem, "/desk"))
}

/// An HTML error page, whose button leads to `back`.
pub fn problem_page(request: &HttpRequest, problem: &Problem, back: &str) -> HttpResponse {
    let entry = problem.code.entry();
    let trace_id = TraceId::of(request).as_str().to_owned();
    let assets_version = super::assets::VERSION.as_str();
    let mut response = html(&ProblemPage {
        assets_version,
        title: match problem.code {
            Code::InvalidRequest => "The form is incomplete or invalid",
            // The catalogue's title blames a scope, but the desk also refuses foreign forms.
            Code::Forbidden => "The desk rejected this request",
            _ if matches!(entry.status, 409 | 412 | 422) => "This page is out of date",
            _ => entry.title,
        },
        detail: &problem.detail,
        advice: advice(entry.status),
        back,
        trace_id,
    });
    if let Some(seconds) = problem.after_seconds {
        response.headers_mut().insert(RETRY_AFTER, seconds.into());
    }
    let status = actix_web::http::StatusCode::from_u16(entry.status);
    *response.status_mut() = status.expect("the catalogue holds HTTP status codes");
    response
}

/// What an operator can do about an error. The catalogue's advice is for API clients.
fn advice(status: u16) -> &'static str {
    match status {
        403 => "If you should be able to do this, show this page to your administrator.",
        404 => "Check the link, or search from the desk.",
        429 | 500.. => "Wait a moment, then reload this page. Sending the same form twice is safe.",
        _ => "Go back and reload the page to see the current state.",
    }
}

/// The 404 page.
pub async fn not_found(request: HttpRequest) -> HttpResponse {
    finish(
        &request,
        Err(Problem::new(
            Code::RouteNotFound,
            "This page doesn't exist.",
        )),
    )
}

#[cfg(test)]
mod tests {
    use actix_web::test::TestRequest;

    use super::{SESSION, desk_path, is_local, require_same_origin};

    #[test]
    fn only_localhost_works_without_https() {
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
            let request = TestRequest::default()
                .insert_header(("host", host))
                .to_http_request();
            assert_eq!(is_local(&request), local, "{host}");
            let cookie = SESSION.set(&request, "t");
            assert_eq!(
                cookie.starts_with("__Host-desk=t; ") && cookie.contains("; Secure"),
                !local,
                "{cookie}"
            );
        }
    }

    #[test]
    fn cross_origin_forms_are_rejected() {
        let own_origin = ("origin", "https://desk.example");
        for (headers, own) in [
            (&[("sec-fetch-site", "same-origin"), own_origin][..], true),
            (&[("sec-fetch-site", "same-site"), own_origin], false),
            (&[("sec-fetch-site", "none"), own_origin], false),
            (&[own_origin], true),
            // A proxy has rewritten `Host`.
            (
                &[
                    ("sec-fetch-site", "same-origin"),
                    ("origin", "https://orders.example"),
                ],
                false,
            ),
            (&[("sec-fetch-site", "same-origin")], true),
            (
                &[("sec-fetch-site", "same-origin"), ("origin", "null")],
                false,
            ),
            (&[("origin", "https://evil.example")], false),
            (&[("origin", "null")], false),
            (&[], false),
        ] {
            let mut request = TestRequest::post().insert_header(("host", "desk.example"));
            for header in headers {
                request = request.insert_header(*header);
            }
            assert_eq!(
                require_same_origin(&request.to_http_request()).is_ok(),
                own,
                "{headers:?}"
            );
        }
    }

    #[test]
    fn redirects_stay_within_the_desk() {
        for path in [
            "/desk",
            "/desk/issues?cause=a%20b",
            "/desk?done=retry",
            "/desk/orders?q=/../",
        ] {
            assert_eq!(desk_path(path), path);
        }
        for path in [
            "",
            "//evil.example",
            "https://evil.example/desk",
            "/desktop",
            "/desk\r\nx: y",
            "/desk/\\evil",
            "/desk/../other",
            "/desk/orders/%2E%2e/.%2e/other",
            "/desk/..?q=1",
            "/desk/..#top",
        ] {
            assert_eq!(desk_path(path), "/desk", "{path:?}");
        }
    }
}
