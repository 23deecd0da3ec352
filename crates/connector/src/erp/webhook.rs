//! An ERP, or what stands before one, that takes messages by HTTP: a signed POST to a URL of the tenant's (Standard
//! Webhooks), the same bytes in every attempt. What follows an unknown outcome is set by `--unknown-outcome`.

use std::time::Duration;

use clap::{ArgMatches, Args, Command, ValueEnum};
use model::json;
use model::time::Timestamp;
use serde::{Deserialize, Serialize};
use url::Url;

use super::options::GatewayOptions;
use super::signature::SigningKey;
use super::{Driver, Failure, Gateway, Notice, Outgoing, Pending, Receipt, Verification};
use crate::http::{Client, Request, Response, retry_after};
use crate::outcome::shortened;
use crate::{Access, Settings};

/// The likely causes of a 401.
const WHAT_401_MAY_MEAN: &str =
    "that both sides hold the same secret, and that the clocks agree: the signature covers the time";

/// What is said of a look-up that may not have reached the receiver.
pub const FROM_A_CACHE: &str = "the look-up's 404 is too old by its Age; if this repeats, let no cache keep look-ups";

/// The reference that a check asks for. Both 200 and 404 pass the check. It has a slash as real ones have: Apache refuses `%2F`.
const PING: &str = "check/ping";

/// The `webhook-id` of a check.
const PING_ID: &str = "msg_check";

/// How long a person waits for the answer to a check.
const PING_TIMEOUT: Duration = Duration::from_secs(10);

/// What a tenant promises of its webhook.
#[derive(Args, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
struct Options {
    /// What follows when nobody knows whether a message arrived.
    #[arg(long, value_enum, default_value_t)]
    #[serde(default)]
    unknown_outcome: UnknownOutcome,
}

impl GatewayOptions for Options {}

/// What follows when nobody knows whether a message arrived.
#[derive(Clone, Copy, Default, PartialEq, Eq, ValueEnum, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
enum UnknownOutcome {
    /// GET URL/REFERENCE is asked: 200 it is there, 404 it is not, which counts only after the settle window.
    #[default]
    Lookup,
    /// The message is sent again: the receiver promises to do nothing twice for one Idempotency-Key.
    Resend,
    /// A person has to look.
    Hold,
}

/// The webhooks of a process.
pub struct WebhookDriver;

impl Driver for WebhookDriver {
    fn name(&self) -> &'static str {
        "webhook"
    }

    fn declare(&self, command: Command) -> Command {
        Options::augment_args(command)
    }

    fn options(&self, given: &ArgMatches) -> Result<String, Failure> {
        Options::write(given)
    }

    fn open(&self, settings: Settings<'_>, access: &Access) -> Result<Box<dyn Gateway>, Failure> {
        let (url, (name, secret)) = access.of(settings)?;
        let key = SigningKey::read(secret).ok_or_else(|| {
            let text = format!("{name} is not the Base64 of 24 to 64 bytes, with or without whsec_ before it");
            Failure::Misconfigured(text)
        })?;
        let Options { unknown_outcome } = Options::read(settings.options)?;
        Ok(Box::new(Webhook { client: access.client.clone(), url, key, unknown_outcome }))
    }
}

/// The webhook of one tenant.
struct Webhook {
    client: Client,
    url: Url,
    key: SigningKey,
    unknown_outcome: UnknownOutcome,
}

impl Webhook {
    /// `<url>/<reference>`; the reference is one segment, whatever it holds.
    fn look_up_url(&self, reference: &str) -> Result<Url, Failure> {
        let mut url = self.url.clone();
        let no_path = || Failure::Misconfigured("the URL of the connection has no path".to_owned());
        url.path_segments_mut().map_err(|()| no_path())?.pop_if_empty().push(reference);
        Ok(url)
    }

    async fn post(&self, delivery: &Outgoing) -> Result<Response, Failure> {
        let (id, timestamp) = (delivery.message_id.as_str(), delivery.now.and_utc().timestamp());
        let request = Request::new("POST", self.url.clone())
            .header("content-type", "application/json")
            .header("webhook-id", id)
            .header("webhook-timestamp", timestamp)
            .header("webhook-signature", self.key.sign(id, timestamp, &delivery.payload))
            .header("idempotency-key", id)
            .header("traceparent", traceparent(&delivery.trace_id))
            .body(delivery.payload.clone())
            .accept_late_response();
        self.client.send(request).await
    }

    /// Builds the look-up of `reference`, with `id` as `webhook-id`. The signature covers an empty body.
    fn look_up_request(&self, reference: &str, id: &str, now: Timestamp) -> Result<Request, Failure> {
        let timestamp = now.and_utc().timestamp();
        let request = Request::new("GET", self.look_up_url(reference)?);
        Ok(request
            // RFC 9111, section 5.2.1.4. Varnish ignores that, but passes on what has a cookie.
            .header("cache-control", "no-cache")
            .header("cookie", "no-cache=1")
            .header("webhook-id", id)
            .header("webhook-timestamp", timestamp)
            .header("webhook-signature", self.key.sign(id, timestamp, "")))
    }

    async fn look(&self, delivery: &Outgoing) -> Result<Option<Receipt>, Failure> {
        let request = self.look_up_request(&delivery.reference, &delivery.message_id, delivery.now)?;
        let answer = self.client.send(request.header("traceparent", traceparent(&delivery.trace_id))).await?;
        match answer.status {
            // A proxy says that the ERP is down (RFC 9110, sections 15.6.3 and 15.6.5; the others are Cloudflare's), and a look-up changes nothing.
            502 | 504 | 520..=530 => {
                Err(Failure::Unavailable { detail: failure_of(&answer, delivery.now).to_string(), retry_after: None })
            }
            _ if answer.is_html() => Err(failure_of(&answer, delivery.now)),
            200 => Ok(Some(Receipt::already_there(erp_reference(&answer)))),
            // It may be the answer to an earlier look-up, from before the order arrived.
            404 if is_too_old(&answer, delivery) => {
                Err(Failure::Unavailable { detail: FROM_A_CACHE.to_owned(), retry_after: None })
            }
            404 => Ok(None),
            _ => Err(failure_of(&answer, delivery.now)),
        }
    }

    /// What a 409 means. A proxy says it too, and so does a receiver that has met a lock. So an order has to be shown: by its number in the
    /// answer, or by a look-up where one is promised.
    async fn had_it(&self, answer: &Response, delivery: &Outgoing) -> Result<Receipt, Failure> {
        let told = erp_reference(answer);
        if told.is_some() || self.verification(delivery.notice) != Verification::LookAndWait {
            return Ok(Receipt::already_there(told));
        }
        let not_shown =
            || format!("the ERP answered 409{}, but its look-up does not show that it has this", said(answer));
        self.look(delivery).await.ok().flatten().ok_or_else(|| Failure::Unknown(not_shown()))
    }

    async fn tell_once(&self, delivery: &Outgoing) -> Result<Receipt, Failure> {
        let answer = self.post(delivery).await?;
        let is_cancel = delivery.notice == Notice::OrderCancelled;
        match answer.status {
            503 if answer.may_have_reached_upstream() => {
                Err(Failure::Unknown("a proxy answered 503, perhaps after the ERP had taken the request".to_owned()))
            }
            _ if answer.is_html() => Err(failure_of(&answer, delivery.now)),
            200..=299 if is_cancel => Ok(Receipt::CANCELLED),
            200..=299 => Ok(Receipt::created(erp_reference(&answer))),
            409 if is_cancel => Ok(Receipt::CANCELLED_BEFORE),
            409 => self.had_it(&answer, delivery).await,
            _ => Err(failure_of(&answer, delivery.now)),
        }
    }
}

fn answers(status: u16) -> String {
    format!("the ERP answers (status {status} for an order that is not there)")
}

/// Whether the settle window is over, and an answer was made before its end (RFC 9111, section 5.1). An `Age` alone proves no copy: a fresh
/// answer has one, too, where it was slow or the receiver's clock is behind.
fn is_too_old(answer: &Response, delivery: &Outgoing) -> bool {
    let age = answer.headers.get("age").and_then(|value| value.to_str().ok()?.parse().ok()).map(Duration::from_secs);
    let settled_for = delivery.settled_at.and_then(|at| (delivery.now - at).to_std().ok());
    age.zip(settled_for).is_some_and(|(age, settled_for)| age > settled_for)
}

/// The member `erpReference` of an answer, where there is one.
fn erp_reference(answer: &Response) -> Option<String> {
    let body = json::parse(answer.body.as_bytes()).ok()?;
    body.text("erpReference").filter(|text| (1..=255).contains(&text.chars().count())).map(str::to_owned)
}

/// What an answer says that is neither "taken" nor "already there".
fn failure_of(answer: &Response, now: Timestamp) -> Failure {
    let detail = format!("the ERP answered {}{}", answer.status, said(answer));
    let unavailable = |detail| Failure::Unavailable { detail, retry_after: retry_after(&answer.headers, now) };
    match answer.status {
        // The secret is wrong, for every message. No order is to blame, and none must be lost to it.
        401 => Failure::Unauthorized(format!("{detail}; check {WHAT_401_MAY_MEAN}")),
        // "See other" shows elsewhere what came of the request: it may have been carried out.
        303 => Failure::Unknown(detail),
        // 407 and 421 tell of the way, such as a certificate that a CDN has yet to renew (RFC 9110, sections 15.5.8 and 15.5.20).
        300..=399 | 407 | 408 | 421 | 425 | 429 | 503 => unavailable(detail),
        400..=499 if answer.is_html() => unavailable(detail),
        // So a proxy answers that has no route during a deploy. It says nothing about the message.
        403..=405 if has_no_route(answer) => unavailable(detail),
        400..=499 => Failure::Refused(detail),
        _ => Failure::Unknown(detail),
    }
}

/// Whether an answer gives no reason of its own. So API gateways and web frameworks answer for a route that they lack.
fn has_no_route(answer: &Response) -> bool {
    const BARE: [&str; 4] = ["forbidden", "not found", "resource not found", "method not allowed"];
    // Of NestJS; of Spring; of Amazon.
    const PARTS: [&str; 3] = ["cannot post", "no static resource", "missing authentication token"];
    // Most others have this word.
    let names_a_route = |said: &str| said.split([' ', ':']).any(|word| word == "route");
    let Ok(body) = json::parse(answer.body.as_bytes()) else { return true };
    let mut said = ["message", "detail", "error"].into_iter().filter_map(|name| body.text(name));
    let said = said.find(|text| !text.is_empty()).map(|text| text.trim_end_matches('.').to_lowercase());
    said.is_none_or(|said| {
        BARE.contains(&said.as_str()) || names_a_route(&said) || PARTS.iter().any(|part| said.contains(part))
    })
}

/// What the ERP said for people: the member `message` or `detail` of a JSON answer.
fn said(answer: &Response) -> String {
    if answer.is_html() {
        return " with an HTML page: a login, a maintenance notice or a firewall before it".to_owned();
    }
    let Ok(body) = json::parse(answer.body.as_bytes()) else { return String::new() };
    let text = body.text("message").or_else(|| body.text("detail")).unwrap_or_default();
    if text.is_empty() { String::new() } else { format!(": {}", shortened(text)) }
}

/// The header of W3C Trace Context: the trace of the request that began it all, and a span of this attempt's own.
fn traceparent(trace_id: &str) -> String {
    let span = uuid::Uuid::new_v4().simple().to_string();
    format!("00-{trace_id}-{}-01", &span[..16])
}

impl Gateway for Webhook {
    fn verification(&self, notice: Notice) -> Verification {
        match (self.unknown_outcome, notice) {
            // To cancel twice is to cancel once, whatever the receiver promises.
            (_, Notice::OrderCancelled) | (UnknownOutcome::Resend, _) => Verification::SendAgain,
            (UnknownOutcome::Lookup, Notice::OrderCreated | Notice::OrderReplaced) => Verification::LookAndWait,
            // The look-up tells of orders. Whether a payment or a refund arrived it does not say.
            (UnknownOutcome::Lookup, Notice::PaymentReceived | Notice::RefundCreated) | (UnknownOutcome::Hold, _) => {
                Verification::AskAPerson
            }
        }
    }

    fn ping(&self, now: Timestamp) -> Pending<'_, String> {
        Box::pin(async move {
            let request = self.look_up_request(PING, PING_ID, now)?.timeout(PING_TIMEOUT);
            let answer = self.client.send(request).await?;
            let (status, looks_up) = (answer.status, self.unknown_outcome == UnknownOutcome::Lookup);
            let wrong = |text: &str| Err(Failure::Misconfigured(format!("the ERP answered {status}: {text}")));
            match status {
                401 | 403 => wrong(&format!("the secret is not accepted; check {WHAT_401_MAY_MEAN}")),
                300..=399 => wrong("it is a redirect; set the address it leads to"),
                500..=599 => wrong("it fails itself; look into its log"),
                // Who promises no look-up may answer it with a page of its own for "not found".
                _ if answer.is_html() && (looks_up || status < 300) => wrong(
                    "it is an HTML page, and no answer to a program; look for a login or a firewall before the ERP. \
                     Apache needs 'AllowEncodedSlashes NoDecode'",
                ),
                200 | 404 | 408 | 425 | 429 => Ok(answers(status)),
                _ if looks_up => {
                    wrong("a look-up is answered by 200 or 404; or set --unknown-outcome to resend or hold")
                }
                _ => Ok(answers(status)),
            }
        })
    }

    fn find<'a>(&'a self, delivery: &'a Outgoing) -> Pending<'a, Option<Receipt>> {
        Box::pin(self.look(delivery))
    }

    fn tell<'a>(&'a self, delivery: &'a Outgoing) -> Pending<'a, Receipt> {
        Box::pin(self.tell_once(delivery))
    }
}
