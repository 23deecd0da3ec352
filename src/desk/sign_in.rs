//! Sign-in and sign-out. An operator enters an API key once, and the browser gets a session token.

use actix_web::http::header::{ORIGIN, SET_COOKIE};
use actix_web::{HttpRequest, HttpResponse, web};
use askama::Template;

use super::request::{
    desk_path, finish, html, is_local, read_form, redirect, require_view_scopes, set_cookie, token,
};
use crate::api::AppState;
use crate::api::http::trace_id::TraceId;
use crate::db::DbError;
use crate::problem::Problem;
use crate::store::api_key::{self, session};

/// The maximum bytes of an unauthenticated form: enough for a key and a redirect target.
const MAX_FORM: usize = 4 * 1024;

#[derive(Template)]
#[template(path = "sign_in.html")]
struct Page<'a> {
    assets_version: &'static str,
    back: &'a str,
    /// Why the last attempt failed, or empty.
    error: &'a str,
}

fn form(back: &str, error: &str) -> HttpResponse {
    html(&Page {
        assets_version: super::assets::VERSION.as_str(),
        back: desk_path(back),
        error,
    })
}

fn field<'a>(fields: &'a [(String, String)], name: &str) -> &'a str {
    fields
        .iter()
        .find(|(known, _)| known == name)
        .map_or("", |(_, value)| value.trim())
}

/// `GET /desk/sign-in`.
pub async fn show(request: HttpRequest) -> HttpResponse {
    let fields = web::Query::<Vec<(String, String)>>::from_query(request.query_string());
    let fields = fields.map(web::Query::into_inner).unwrap_or_default();
    form(field(&fields, "back"), "")
}

/// `POST /desk/sign-in`.
pub async fn sign_in(
    request: HttpRequest,
    payload: web::Payload,
    state: web::Data<AppState>,
) -> HttpResponse {
    let fields = match read_form(&request, payload, &state, MAX_FORM).await {
        Ok(fields) => fields,
        Err(problem) => return finish(&request, Err(problem)),
    };
    let back = field(&fields, "back");
    let origin = request
        .headers()
        .get(ORIGIN)
        .and_then(|origin| origin.to_str().ok())
        .unwrap_or_default();
    if origin.starts_with("http://") && !is_local(&request) {
        return form(
            back,
            "The desk requires HTTPS, except on localhost: your browser would not store the session cookie.",
        );
    }
    match open(&request, &state, field(&fields, "key")).await {
        Ok(token) => {
            let mut response = redirect(desk_path(back));
            let cookie = set_cookie(&request, Some(&token))
                .parse()
                .expect("a token is hexadecimal digits");
            response.headers_mut().insert(SET_COOKIE, cookie);
            response
        }
        Err(problem) if problem.status() < 500 => form(back, &problem.detail),
        Err(problem) => finish(&request, Err(problem)),
    }
}

/// Creates a session if the API key may view the desk. Returns its token.
async fn open(request: &HttpRequest, state: &AppState, key: &str) -> Result<String, Problem> {
    let trace_id = TraceId::of(request);
    let who = state
        .service
        .authenticate(&api_key::hash(key), trace_id.as_str())
        .await?;
    require_view_scopes(&who)?;
    state.sign_ins.check(&who)?;
    let key_hash = who.key_hash.clone();
    let token = state
        .service
        .write(&who.tenant_id, move |db| session::begin(db, &key_hash))
        .await;
    token.map_err(|error| error.problem(trace_id.as_str()))
}

/// Ends a session. An unknown token causes no write.
async fn close(state: &AppState, token: String) -> Result<(), DbError> {
    let cookie = token.clone();
    match state
        .pools
        .reads
        .run(move |db| session::owner(db, &cookie))
        .await?
    {
        Some(who) => {
            state
                .service
                .write(&who.tenant_id, move |db| session::end(db, &token))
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
    if let Some(token) = token(&request)
        && let Err(error) = close(&state, token).await
    {
        return finish(&request, Err(error.problem(TraceId::of(&request).as_str())));
    }
    let mut response = redirect("/desk/sign-in");
    let cookie = set_cookie(&request, None)
        .parse()
        .expect("an empty cookie is text");
    response.headers_mut().insert(SET_COOKIE, cookie);
    response
}
