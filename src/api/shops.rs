//! `POST /v1/shops/{path}`: the webhooks of shops. An event is stored before the response and
//! processed afterwards, because a shop never retries and disables a webhook after a few failures.

use std::time::Duration;

use actix_web::{HttpRequest, HttpResponse, web};
use connector::shop::{Authentication, Webhook};

use super::access::RequestNotes;
use super::error::{ApiError, problem_of};
use super::openapi::errors::error_responses;
use super::state::AppState;
use super::{body, limits, path};
use crate::connection::outcome::shortened;
use crate::connectors;
use crate::db::{Db, DbError};
use crate::problem::{Code, Problem};
use crate::shop::events::{self, Event, Source};
use crate::shop::{self, Shop};

/// How long a response waits for the shop's fault to be cleared.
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
        let stored = store_event(&request, payload, &state, &path).await;
        // The body was cut off, too slow or too large, or we could not store it: poll the shop instead.
        if stored.as_ref().is_err_and(|error| matches!(error.problem.status(), 400 | 408 | 413 | 429 | 500..)) {
            state.missed.add(&path);
        }
        stored
    };
    actix_web::rt::spawn(store).await.unwrap_or_else(|error| std::panic::resume_unwind(error.into_panic()))
}

async fn store_event(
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
    let connector = connectors::shop(&shop.kind);
    let connector = connector.ok_or_else(|| Problem::unavailable("The service has no connector for this shop.", 60))?;
    let header = |name: &str| Some(request.headers().get(name)?.to_str().ok()?.to_owned());
    let webhook = Webhook { header: &header, body: &body };
    let secret = state.config.secrets.get(&shop.secret_name);
    match connector.authenticate(&webhook, secret) {
        Authentication::Valid => {}
        Authentication::Ping => return Ok(HttpResponse::Ok().finish()),
        Authentication::Unsigned => return Err(unsigned().into()),
        Authentication::Invalid => {
            let (fault, problem) = invalid_signature(&shop, secret.is_some());
            if shop.webhook_fault.as_ref() != Some(&fault) {
                set_fault(state, shop, Some(fault)).await.map_err(|error| problem_of(request, &error))?;
            }
            return Err(problem.into());
        }
    }
    // The shop itself may have a second hostname, so it gets 200, and is polled instead.
    if let Some(sender) = shop.url.as_deref().and_then(|url| connector.foreign_sender(&webhook, url)) {
        log::warn!(tenant = shop.tenant_id.as_str(), shop = shop.channel.as_str(), sender:% = shortened(&sender); "ignored a webhook of another site");
        state.missed.add_once_well(path);
        return Ok(accept(state, shop).await);
    }
    let text = storable(&body, state.config.max_body);
    let topic = shortened(&connector.topic(&webhook));
    let of_shop = shop.clone();
    let stored = state.service.write(&shop.tenant_id, move |db| {
        let event = Event::new(&of_shop.tenant_id, &of_shop.channel, Source::Webhook, db.now()?);
        events::insert(db, &Event { external_order_id: connector.order_id(&text), topic, body: text, ..event })
    });
    stored.await.map_err(|fault| problem_of(request, &fault))?;
    Ok(accept(state, shop).await)
}

/// Responds to an authentic webhook, and clears a fault of the secret.
async fn accept(state: &AppState, shop: Shop) -> HttpResponse {
    if shop.webhook_fault.is_some() && !shop.webhook_disabled {
        // The webhooks before this one were rejected.
        state.missed.add(&shop.path);
        // If this fails, the next webhook does it.
        let _ = tokio::time::timeout(CLEARING, set_fault(state, shop, None)).await;
    }
    HttpResponse::Ok().finish()
}

async fn set_fault(state: &AppState, shop: Shop, fault: Option<String>) -> Result<(), DbError> {
    let write = move |db: &mut Db| shop::set_webhook_fault(db, &shop, fault.as_deref(), false);
    state.pools.writes.run(write).await
}

/// Whatever is signed is stored, but PostgreSQL cannot store U+0000.
fn storable(body: &[u8], max_body: usize) -> String {
    let text = String::from_utf8_lossy(body).replace('\0', "\u{fffd}");
    // The replacement character has three bytes, which could triple the size.
    if text.len() > max_body { text.replace('\u{fffd}', "?") } else { text }
}

fn unsigned() -> Problem {
    Problem::new(Code::SignatureInvalid, "The request is not signed with the secret of this shop.")
}

/// The fault to record for the operator, and the error for the shop.
fn invalid_signature(shop: &Shop, has_secret: bool) -> (String, Problem) {
    let name = &shop.secret_name;
    if has_secret {
        let fault = format!("The shop signs with another secret than the one in {name}: enter that in its webhooks.");
        return (fault, unsigned());
    }
    log::error!(tenant = shop.tenant_id.as_str(), shop = shop.channel.as_str(), variable = name.as_str(); "the webhook secret is not set");
    let fault = format!("The service has no variable {name}: set it, and restart the service.");
    (fault, Problem::unavailable("The service does not know the secret of this shop.", 60))
}
