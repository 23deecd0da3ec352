//! `POST /v1/shops/{path}`: what shops send by themselves. It is kept, the shop hears 200 at once, and the rest happens
//! afterwards: a shop sends one delivery after the other, sends none twice, and stops altogether after a few that failed.

use std::time::Duration;

use actix_web::{HttpRequest, HttpResponse, web};

use super::access::RequestNotes;
use super::error::{ApiError, problem_of};
use super::openapi::errors::error_responses;
use super::state::AppState;
use super::{body, limits, path};
use crate::connection::outcome::shortened;
use crate::db::{Db, DbError};
use crate::problem::{Code, Problem};
use crate::shop::delivery::{self, Delivery};
use crate::shop::{self, Shop, Way, woocommerce};

/// How long the answer to a webhook that is kept waits until the shop's fault is cleared.
const CLEARING: Duration = Duration::from_secs(2);

error_responses! {
    ReceiveErrors = Public + [
        MalformedRequest, SignatureInvalid, RouteNotFound, RequestTimeout, PayloadTooLarge, RateLimited, InternalError,
        ServiceUnavailable,
    ];
}

/// Receive a shop's webhook
///
/// Called by a shop, not by API clients; `order-service shop set` prints the URL. The request is
/// authenticated by the shop's signature instead of an API key. The event is stored before the 200
/// and processed afterwards. A duplicate event has no further effect.
#[utoipa::path(
    post,
    path = "/v1/shops/{path}",
    operation_id = "shopsReceive",
    tag = "deliveries",
    params(
        ("path" = String, Path, description = "The shop's unguessable URL segment."),
        ("X-WC-Webhook-Signature" = String, Header, description = "The Base64 HMAC-SHA256 of the body."),
    ),
    request_body(content = Object, example = json!({"id": 1042, "status": "processing"})),
    responses((status = 200, description = "Event accepted."), ReceiveErrors),
    security(()),
)]
pub async fn receive(
    request: HttpRequest,
    payload: web::Payload,
    state: web::Data<AppState>,
) -> Result<HttpResponse, ApiError> {
    let path = path::param(&request)?;
    // A shop never resends a webhook, so the work must not end with the connection.
    let store = async move {
        let kept = keep(&request, payload, &state, &path).await;
        // The body was cut off, too slow or too large, or we could not store it: poll the shop instead.
        if kept.as_ref().is_err_and(|error| matches!(error.problem.status(), 400 | 408 | 413 | 429 | 500..)) {
            state.missed.add(&path);
        }
        kept
    };
    actix_web::rt::spawn(store).await.unwrap_or_else(|error| std::panic::resume_unwind(error.into_panic()))
}

async fn keep(
    request: &HttpRequest,
    payload: web::Payload,
    state: &AppState,
    path: &str,
) -> Result<HttpResponse, ApiError> {
    let address = path.to_owned();
    let found = state.pools.reads.run(move |db| shop::at(db, &address)).await;
    let found = found.map_err(|fault| problem_of(request, &fault))?;
    let shop = found.ok_or_else(|| Problem::new(Code::RouteNotFound, "No shop has this address."))?;
    RequestNotes::of(request).caller(&shop.tenant_id, &shop.channel);
    limits::admit(request, &shop.tenant_id)?;
    let body = body::read_any(request, payload, state.config.max_body, state.config.body_timeout).await?;
    let Some(signature) = header(request, woocommerce::SIGNATURE) else {
        return if woocommerce::is_test_call(&body) { Ok(HttpResponse::Ok().finish()) } else { Err(unsigned().into()) };
    };
    let (fault, problem) = match state.config.secrets.get(&shop.secret_name) {
        None => (
            Some(format!("The service has no variable {}: set it, and start the service again.", shop.secret_name)),
            Some(without_secret(&shop)),
        ),
        Some(secret) if woocommerce::is_signed(secret, &body, signature) => (None, None),
        Some(_) => {
            let words = format!(
                "The shop signs with another secret than the one in {}: enter that in its webhooks.",
                shop.secret_name
            );
            (Some(words), Some(unsigned()))
        }
    };
    if let Some(problem) = problem {
        if shop.webhook_fault != fault {
            set_fault(state, shop, fault).await.map_err(|fault| problem_of(request, &fault))?;
        }
        return Err(problem.into());
    }
    if let Some(source) = other_site(request, &shop) {
        log::warn!("{}: a webhook names the site {source:?}, so the shop is asked in its place", shop.name());
        state.missed.add_once_well(path);
        return Ok(accept(state, shop).await);
    }
    let text = storable(&body, state.config.max_body);
    let topic = shortened(header(request, woocommerce::TOPIC).unwrap_or_default());
    let of_shop = shop.clone();
    let kept = state.service.write(&shop.tenant_id, move |db| {
        let mut delivery = Delivery::new(&of_shop, &topic, text, db.now()?);
        woocommerce::label(&mut delivery);
        delivery::receive(db, delivery)
    });
    kept.await.map_err(|fault| problem_of(request, &fault))?;
    Ok(accept(state, shop).await)
}

/// The answer to a good webhook, which ends a fault of the secret.
async fn accept(state: &AppState, shop: Shop) -> HttpResponse {
    if shop.webhook_fault.as_deref().is_some_and(|fault| !fault.starts_with(shop::WEBHOOK_OFF)) {
        // The webhooks before this one were refused.
        state.missed.add(&shop.path);
        // Where this fails, the next webhook does it.
        let _ = tokio::time::timeout(CLEARING, set_fault(state, shop, None)).await;
    }
    HttpResponse::Ok().finish()
}

/// The sender, where it is not the shop that can be asked. A copy of a shop keeps its webhooks and their secret, and would cancel real
/// orders. The shop itself may have a second name, so it hears 200 all the same.
fn other_site(request: &HttpRequest, shop: &Shop) -> Option<String> {
    let (source, url) = header(request, woocommerce::SOURCE).zip(shop.url.as_deref())?;
    woocommerce::is_another_site(source, url).then(|| shortened(source))
}

async fn set_fault(state: &AppState, shop: Shop, fault: Option<String>) -> Result<(), DbError> {
    let write = move |db: &mut Db| shop::set_fault(db, &shop, Way::Webhook, fault.as_deref());
    state.pools.writes.run(write).await
}

/// What is signed is kept, whatever it is. No text of a database holds U+0000.
fn storable(body: &[u8], max_body: usize) -> String {
    let text = String::from_utf8_lossy(body).replace('\0', "\u{fffd}");
    // That mark has three bytes, and would make orders of three times the largest size.
    if text.len() > max_body { text.replace('\u{fffd}', "?") } else { text }
}

fn header<'a>(request: &'a HttpRequest, name: &str) -> Option<&'a str> {
    request.headers().get(name)?.to_str().ok()
}

fn unsigned() -> Problem {
    Problem::new(Code::SignatureInvalid, "The request is not signed with the secret of this shop.")
}

fn without_secret(shop: &Shop) -> Problem {
    log::error!("the variable {} is not set: nothing of the shop '{}' is taken", shop.secret_name, shop.channel);
    Problem::unavailable("The service does not know the secret of this shop.", 60)
}
