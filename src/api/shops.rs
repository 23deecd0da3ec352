//! `POST /v1/shops/{path}`: incoming webhooks from shops. An event is stored before the response
//! and processed afterwards, because a shop never retries, and disables a webhook after a few
//! failures.

use std::time::Duration;

use actix_web::{HttpRequest, HttpResponse, web};
use connector::shop::{Authentication, ShopConnector, Webhook};

use super::annotations::errors::error_responses;
use super::http::access::RequestNotes;
use super::http::error::{ApiError, problem_of};
use super::http::{limits, path};
use super::state::AppState;
use crate::connections::connection::outcome::shortened;
use crate::connections::connectors;
use crate::connections::shop::events::{Event, Source};
use crate::connections::shop::{self, Shop};
use crate::db::{Db, DbError, LOCK_WAIT, Timestamp};
use crate::id::ClientId;
use crate::issues::{Issue, IssueCode, of_shop, other_site};
use crate::problem::{Code, Problem};

mod signed_body;

use signed_body::SignedBody;

/// How long a response waits for the shop's stored webhook error to be cleared.
const CLEAR_ERROR_TIMEOUT: Duration = Duration::from_secs(2);

error_responses! {
    ReceiveErrors = Public + [
        MalformedRequest, SignatureInvalid, RouteNotFound, RequestTimeout, PayloadTooLarge, RateLimited, InternalError,
        ServiceUnavailable,
    ];
}

/// Receive a webhook from a connected shop
///
/// This endpoint is for connected shops rather than API clients. `order-service shop set` prints
/// its URL. Requests are authenticated by the shop's signature instead of an API key. The service
/// stores the event, responds with 200 and processes the event afterwards. Duplicate events have no
/// effect.
#[utoipa::path(
    post,
    path = "/v1/shops/{path}",
    operation_id = "shopsReceive",
    tag = "shop: orders",
    params(
        ("path" = String, Path, description = "The shop's unguessable URL segment."),
        ("X-WC-Webhook-Signature" = String, Header, description = "The Base64-encoded HMAC-SHA256 \
            of the body."),
    ),
    request_body(content = Object, example = json!({"id": 1042, "status": "processing"})),
    responses((status = 200, description = "Event accepted."), ReceiveErrors),
    security(()),
)]
pub(crate) async fn receive(
    request: HttpRequest,
    payload: web::Payload,
    state: web::Data<AppState>,
) -> Result<HttpResponse, ApiError> {
    let path = path::param(&request)?;
    // Spawned, so that a disconnect does not cancel the write: the shop will not resend the event.
    let store = async move {
        let stored = store_event(&request, payload, &state, &path).await;
        // The event is lost (incomplete, slow or oversized body, or an error on our side), so
        // schedule a poll of the shop.
        if stored
            .as_ref()
            .is_err_and(|error| matches!(error.problem.status(), 400 | 408 | 413 | 429 | 500..))
        {
            state.missed.add(&path);
        }
        stored
    };
    actix_web::rt::spawn(store)
        .await
        .unwrap_or_else(|error| std::panic::resume_unwind(error.into_panic()))
}

async fn store_event(
    request: &HttpRequest,
    payload: web::Payload,
    state: &AppState,
    path: &str,
) -> Result<HttpResponse, ApiError> {
    let segment = path.to_owned();
    let found = state
        .pools
        .reads
        .run(move |db| shop::find_by_path(db, &segment))
        .await;
    let found = found.map_err(|error| problem_of(request, &error))?;
    let shop = found.ok_or_else(no_such_shop)?;
    RequestNotes::of(request).caller(&shop.tenant_id, &ClientId::from(&shop.channel));
    limits::admit(request, &shop.tenant_id)?;
    let connector = connectors::shop(&shop.kind);
    let connector = connector
        .ok_or_else(|| Problem::unavailable("The service has no connector for this shop.", 60))?;
    let header = |name: &str| Some(request.headers().get(name)?.to_str().ok()?.to_owned());

    let body = match signed_body::read(request, payload, &state.config, &shop, connector).await? {
        SignedBody::Whole(body) => body,
        SignedBody::TooLarge { order_id } => {
            let webhook = Webhook {
                header: &header,
                body: &[],
            };
            if is_from_the_shop(request, state, &shop, connector, &webhook, None).await? {
                report_too_large(state, &shop, order_id)
                    .await
                    .map_err(|error| problem_of(request, &error))?;
            }
            return Ok(accept(state, shop).await);
        }
    };
    let webhook = Webhook {
        header: &header,
        body: &body,
    };
    let secret = shop.webhook_secret(&state.config.secrets);
    let mut authentication = connector.authenticate(&webhook, secret.as_deref());
    if authentication == Authentication::Invalid
        && let Some(previous) = shop.previous_webhook_secret(&state.config.secrets)
    {
        authentication = connector.authenticate(&webhook, Some(&previous));
        if authentication == Authentication::Valid {
            log::warn!(tenant = shop.tenant_id.as_str(), shop = shop.channel.as_str(); "a webhook still has the previous secret");
        }
    }
    match authentication {
        Authentication::Valid => {}
        Authentication::Ping => return Ok(HttpResponse::Ok().finish()),
        Authentication::Unsigned => return Err(unsigned().into()),
        Authentication::Invalid => {
            let (message, problem) = invalid_signature(&shop, secret.is_some());
            if shop.webhook_error.as_ref() != Some(&message) {
                set_webhook_error(state, shop, Some(message))
                    .await
                    .map_err(|error| problem_of(request, &error))?;
            }
            return Err(problem.into());
        }
    }

    let text = storable(&body, state.config.max_body);
    let topic = shortened(&connector.topic(&webhook));
    let received = Received { topic, text };
    if !is_from_the_shop(request, state, &shop, connector, &webhook, Some(&received)).await? {
        return Ok(accept(state, shop).await);
    }

    let of_shop = shop.clone();
    let stored = state.service.write(&shop.tenant_id, move |db| {
        let event = received.into_event(&of_shop, connector, db.now()?);
        shop::store_event(db, &event)
    });
    if !stored.await.map_err(|error| problem_of(request, &error))? {
        return Err(no_such_shop().into());
    }
    Ok(accept(state, shop).await)
}

/// What is stored of a signed webhook.
#[derive(Clone)]
struct Received {
    topic: String,
    text: String,
}

impl Received {
    fn into_event(self, shop: &Shop, connector: &dyn ShopConnector, now: Timestamp) -> Event {
        Event {
            external_order_id: connector.order_id(&self.text),
            topic: self.topic,
            body: self.text,
            ..Event::new(&shop.tenant_id, &shop.channel, Source::Webhook, now)
        }
    }
}

/// Whether a signed webhook comes from one of the shop's addresses. Any other sender may be a
/// staging copy, or the real shop under a second name. The shop is then polled instead. If it has
/// no API, what was `received` is kept, and an operator is asked.
async fn is_from_the_shop(
    request: &HttpRequest,
    state: &AppState,
    shop: &Shop,
    connector: &'static dyn ShopConnector,
    webhook: &Webhook<'_>,
    received: Option<&Received>,
) -> Result<bool, ApiError> {
    let Some(sender) = connector.sender(webhook).map(|sender| shortened(&sender)) else {
        return Ok(true);
    };
    if shop.accepts(connector, &sender) {
        return Ok(true);
    }

    if shop.has_api() {
        log::warn!(tenant = shop.tenant_id.as_str(), shop = shop.channel.as_str(), sender:% = sender; "ignored a webhook from another site");
        state.missed.add_when_healthy(&shop.path);
        return Ok(false);
    }

    let (of_shop, received) = (shop.clone(), received.cloned());
    let admitted = state.service.write(&shop.tenant_id, move |db| {
        let now = db.now()?;
        let event = received.map(|received| received.into_event(&of_shop, connector, now));
        other_site::admit(db, &of_shop, connector, &sender, event.as_ref())
    });
    Ok(admitted
        .await
        .map_err(|error| problem_of(request, &error))?)
}

/// Raises an issue in place of an event that is too large to store, and has the shop polled for it.
async fn report_too_large(
    state: &AppState,
    shop: &Shop,
    order_id: Option<String>,
) -> Result<(), DbError> {
    let order = match &order_id {
        Some(order_id) => format!("the order with the ID {order_id}"),
        None => "an order".to_owned(),
    };
    let issue = Issue::new(IssueCode::WebhookTooLarge)
        .subject(&order_id.unwrap_or_default())
        .value(&order);

    // Each webhook may bring news, so it replaces an earlier issue even if that is closed.
    let of_shop = shop.clone();
    let raise = move |db: &mut Db| {
        db.transaction(LOCK_WAIT, |db| {
            of_shop::end(db, &of_shop, &issue)?;
            of_shop::add(db, &of_shop, &issue)
        })
    };
    state.service.write(&shop.tenant_id, raise).await?;

    state.missed.add(&shop.path);
    Ok(())
}

fn no_such_shop() -> Problem {
    Problem::new(Code::RouteNotFound, "No shop has this webhook URL.")
}

/// Returns 200 for a correctly signed webhook, and clears an earlier signature error.
async fn accept(state: &AppState, shop: Shop) -> HttpResponse {
    if shop.webhook_error.is_some() && !shop.webhook_disabled {
        // Earlier webhooks were rejected, so poll for what they carried.
        state.missed.add(&shop.path);
        // Best effort: the next webhook tries again.
        let _ =
            tokio::time::timeout(CLEAR_ERROR_TIMEOUT, set_webhook_error(state, shop, None)).await;
    }
    HttpResponse::Ok().finish()
}

async fn set_webhook_error(
    state: &AppState,
    shop: Shop,
    message: Option<String>,
) -> Result<(), DbError> {
    let write = move |db: &mut Db| shop::set_webhook_error(db, &shop, message.as_deref(), false);
    state.pools.writes.run(write).await
}

/// Converts a signed body to text that PostgreSQL can store: valid UTF-8 without U+0000.
fn storable(body: &[u8], max_body: usize) -> String {
    let text = String::from_utf8_lossy(body).replace('\0', "\u{fffd}");
    // The replacement character takes three bytes, which could triple the size.
    if text.len() > max_body {
        text.replace('\u{fffd}', "?")
    } else {
        text
    }
}

fn unsigned() -> Problem {
    Problem::new(
        Code::SignatureInvalid,
        "The request is not signed with this shop's secret.",
    )
}

/// The error message to store for the operator, and the problem to return to the shop.
fn invalid_signature(shop: &Shop, has_secret: bool) -> (String, Problem) {
    let name = shop.secret_variable();
    if has_secret && shop.secret_name.is_empty() {
        let message = format!(
            "Invalid webhook signature. If {name} has changed, restart and repeat 'shop connect'."
        );
        return (message, unsigned());
    }
    if has_secret {
        let message = format!(
            "Invalid webhook signature. Set the secret of the shop's webhooks to the value of {name}."
        );
        return (message, unsigned());
    }
    log::error!(tenant = shop.tenant_id.as_str(), shop = shop.channel.as_str(), variable = name; "the webhook secret is not set");
    let message =
        format!("The environment variable {name} is not set. Set it and restart the service.");
    (
        message,
        Problem::unavailable("This shop's webhook secret is not configured.", 60),
    )
}
