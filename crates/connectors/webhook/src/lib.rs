//! The connector for any ERP that can receive signed POST requests (Standard Webhooks).
//!
//! Every attempt sends the same body. The `--unknown-outcome` option determines what happens when a
//! response is lost.

use std::time::Duration;

use async_trait::async_trait;
use clap::{ArgMatches, Args, Command};
use connector::erp::options::GatewayOptions;
use connector::erp::{
    Capabilities, Driver, Gateway, MessageType, Outgoing, Report, ReportRequest, Verification,
    unsupported,
};
use connector::http::{Client, Peer, Request, Response};
use connector::outcome::Confirmation;
use connector::{Access, Failure, Receipt, Settings};
use model::time::Timestamp;
use url::Url;

use crate::signature::SigningKey;

mod conflict;
pub mod options;
mod proof;
pub mod reports;
pub mod sandbox;
mod shop;
pub mod signature;
mod words;

use options::{Options, UnknownOutcome};
use proof::{Proof, classify, describe, erp_reference};
pub use reports::SALE_NOT_FOUND;
pub use shop::ShopWebhook;

/// The `--kind` of a webhook, to an ERP or to a shop.
pub const KIND: &str = "webhook";

/// The likely causes of a 401.
const UNAUTHORIZED_HINT: &str = "that both sides have the same secret and that their clocks agree, since the signature covers a timestamp";

/// The reference that `erp check` looks up; both 200 and 404 pass. It has a slash like real
/// references, because Apache rejects `%2F` by default.
const PING: &str = "check/ping";

/// The `webhook-id` of `erp check`.
const PING_ID: &str = "msg_check";

/// The timeout of `erp check`.
const PING_TIMEOUT: Duration = Duration::from_secs(10);

/// The driver of the kind `webhook`.
pub struct WebhookDriver;

impl Driver for WebhookDriver {
    fn name(&self) -> &'static str {
        KIND
    }

    fn capabilities(&self, options: &str) -> Capabilities {
        // Unreadable options are reported when the gateway is opened.
        Options::read(options).unwrap_or_default().capabilities()
    }

    fn reports_books(&self, options: &str) -> bool {
        Options::read(options).is_ok_and(|options| options.reports_sales)
    }

    fn declare(&self, command: Command) -> Command {
        Options::augment_args(command)
    }

    fn options(&self, given: &ArgMatches) -> Result<String, Failure> {
        Options::write(given)
    }

    fn open(&self, settings: Settings<'_>, access: &Access) -> Result<Box<dyn Gateway>, Failure> {
        Ok(Box::new(Webhook::open(settings, access, Peer::Erp)?))
    }
}

/// The gateway to one tenant's receiver. Its single steps are public for `erp test`, which takes
/// them one by one, and with wrong keys too.
pub struct Webhook {
    /// The HTTP client.
    pub client: Client,
    /// Where messages are posted.
    pub url: Url,
    /// The current key and, during a rotation, the previous one.
    pub keys: Vec<SigningKey>,
    /// The name and the value of each `--header`.
    extra_headers: Vec<(String, String)>,
    /// What the receiver guarantees, and what it needs.
    pub options: Options,
}

/// What a webhook needs of a message, whether it goes to an ERP or to a shop.
pub struct Envelope<'a> {
    message_id: &'a str,
    /// What a lookup asks for.
    reference: &'a str,
    payload: &'a str,
    /// The whole message, unless it goes to a shop.
    to_erp: Option<&'a Outgoing>,
    topic: Topic,
    /// Whether a 2xx without an `erpReference` leaves the message unconfirmed.
    needs_reference: bool,
    verification: Verification,
    /// The time of the attempt, which is signed with the message.
    pub now: Timestamp,
    settled_at: Option<Timestamp>,
}

/// What a message is about, as far as that changes the meaning of its response.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Topic {
    /// A payment or a refund, or the reversal of one.
    Money,
    /// A cancellation.
    Cancellation,
    /// Anything else, such as an order or a hold.
    Other,
}

impl Topic {
    fn of(message_type: MessageType) -> Topic {
        match message_type {
            MessageType::OrderCancelled => Topic::Cancellation,
            _ if message_type.is_money() => Topic::Money,
            _ => Topic::Other,
        }
    }
}

fn signing_key(variable: &str, secret: &str) -> Result<SigningKey, Failure> {
    SigningKey::read(secret).ok_or_else(|| {
        let text = format!(
            "{variable} must be the Base64 of 24 to 64 bytes, with an optional whsec_ prefix"
        );
        Failure::Misconfigured(text)
    })
}

impl Webhook {
    /// Reads the URL, the keys and the options of a connection, without contacting the receiver.
    pub fn open(settings: Settings<'_>, access: &Access, peer: Peer) -> Result<Webhook, Failure> {
        let (url, (name, secret)) = access.of(settings)?;
        let mut keys = vec![signing_key(name, secret)?];
        if let Some(previous) = access.secrets.previous(name) {
            keys.push(signing_key(&format!("{name}_PREVIOUS"), previous)?);
        }
        let options = Options::read(settings.options)?;
        Ok(Webhook {
            client: access.client.with_peer(peer).redacting_url(&url),
            url,
            keys,
            extra_headers: options.extra_headers(&access.secrets)?,
            options,
        })
    }

    /// A request to the receiver, with the connection's extra headers.
    fn request(&self, method: &str, url: Url) -> Request {
        let mut request = Request::new(method, url);
        for (name, value) in &self.extra_headers {
            request = request.header(name, value);
        }
        request
    }

    /// The value of `webhook-signature`: one signature for each key, separated by spaces.
    fn signatures(&self, id: &str, timestamp: i64, body: &str) -> String {
        let signatures: Vec<String> = self
            .keys
            .iter()
            .map(|key| key.sign(id, timestamp, body))
            .collect();
        signatures.join(" ")
    }

    /// The envelope of a message to an ERP.
    #[must_use]
    pub fn envelope<'a>(&self, message: &'a Outgoing) -> Envelope<'a> {
        Envelope {
            message_id: &message.message_id,
            reference: &message.reference,
            payload: &message.payload,
            to_erp: Some(message),
            topic: Topic::of(message.message_type),
            needs_reference: message.message_type.is_export() || message.expects_reference,
            verification: self.verification(message.message_type),
            now: message.now,
            settled_at: message.settled_at,
        }
    }

    /// `<url>/<reference>`, with the reference escaped as one path segment.
    pub fn lookup_url(&self, reference: &str) -> Result<Url, Failure> {
        let mut url = self.url.clone();
        let no_path = || Failure::Misconfigured("the connection's URL has no path".to_owned());
        url.path_segments_mut()
            .map_err(|()| no_path())?
            .pop_if_empty()
            .push(reference);
        Ok(url)
    }

    /// Signs a message and sends it, once.
    pub async fn post(&self, delivery: &Envelope<'_>) -> Result<Response, Failure> {
        let id = delivery.message_id;
        let timestamp = delivery.now.and_utc().timestamp();
        let request = self
            .request("POST", self.url.clone())
            .header("content-type", "application/json")
            .header("webhook-id", id)
            .header("webhook-timestamp", timestamp)
            .header(
                "webhook-signature",
                self.signatures(id, timestamp, delivery.payload),
            )
            .header("idempotency-key", id)
            .body(delivery.payload.to_owned())
            .max_response(reports::MAX_REPORT)
            .accept_late_response();
        self.client.send(request).await
    }

    /// The lookup of `reference`, with `id` as `webhook-id`. The signature covers an empty body.
    pub fn lookup_request(
        &self,
        reference: &str,
        id: &str,
        now: Timestamp,
    ) -> Result<Request, Failure> {
        let timestamp = now.and_utc().timestamp();
        let request = self.request("GET", self.lookup_url(reference)?);
        Ok(request
            // RFC 9111, section 5.2.1.4. Varnish ignores it, but bypasses its cache for cookies.
            .header("cache-control", "no-cache")
            .header("cookie", "no-cache=1")
            .header("webhook-id", id)
            .header("webhook-timestamp", timestamp)
            .header("webhook-signature", self.signatures(id, timestamp, "")))
    }

    async fn lookup(&self, delivery: &Envelope<'_>) -> Result<Confirmation, Failure> {
        let peer = self.client.peer();
        let request = self.lookup_request(delivery.reference, delivery.message_id, delivery.now)?;
        // The response may describe a long sale, and `erpReference` can be read only from all of it.
        let request = request.max_response(reports::MAX_REPORT);
        let response = self.client.send(request).await?;
        match response.status {
            // A proxy sends us elsewhere, or reports the ERP as down (520 to 530 are Cloudflare's).
            // A lookup has no effect.
            300..=399 | 408 | 502 | 504 | 520..=530 => Err(Failure::Unavailable {
                detail: describe(peer, &response),
                retry_after: None,
            }),
            _ if response.is_html() || Proof::of(&response) == Proof::ReportsError => {
                Err(classify(peer, &response, delivery.now))
            }
            200 => {
                let receipt = Receipt::already_there(erp_reference(&response));
                Ok(Confirmation::Found(receipt))
            }
            // It may be a cached response from before the order arrived.
            404 if is_too_old(&response, delivery) => Err(Failure::StaleLookup),
            404 if reports::says_sale_not_found(&response) => Ok(Confirmation::Denied),
            404 => Ok(Confirmation::NotFound),
            _ => Err(classify(peer, &response, delivery.now)),
        }
    }

    /// Sends a message once.
    async fn deliver(&self, delivery: &Envelope<'_>) -> Result<Receipt, Failure> {
        let response = self.post(delivery).await?;

        // A workflow tool responds 200 even if the workflow has failed.
        let lacks_reference = delivery.needs_reference && erp_reference(&response).is_none();
        if lacks_reference && Proof::of(&response) == Proof::Acknowledged {
            let detail = describe(self.client.peer(), &response);
            return Err(Failure::Unconfirmed(detail));
        }

        self.interpret(&response, delivery).await
    }

    /// Whether the response to a message says that the receiver has it.
    pub async fn interpret(
        &self,
        response: &Response,
        delivery: &Envelope<'_>,
    ) -> Result<Receipt, Failure> {
        let is_cancellation = delivery.topic == Topic::Cancellation;

        match Proof::of(response) {
            Proof::Acknowledged if is_cancellation => Ok(Receipt {
                erp_reference: erp_reference(response),
                ..Receipt::CANCELLED
            }),
            Proof::Acknowledged => Ok(Receipt::created(erp_reference(response))),
            Proof::ReportsError => Err(Failure::ReportedError(describe(
                self.client.peer(),
                response,
            ))),
            Proof::Conflict => self.confirm_duplicate(response, delivery).await,
            _ => Err(classify(self.client.peer(), response, delivery.now)),
        }
    }

    /// Whether the receiver's reports can list the money of such a message by its identity.
    fn is_in_reports(&self, message_type: MessageType) -> bool {
        let has_list = matches!(
            message_type,
            MessageType::PaymentReceived
                | MessageType::RefundCreated
                | MessageType::PaymentReversed
        );
        has_list && self.options.reports_sales
    }
}

fn reachable(peer: Peer, status: u16) -> String {
    format!("{peer} is reachable (status {status} for an unknown order)")
}

/// Whether the response predates the end of the settle window (RFC 9111, section 5.1). `Age` alone
/// does not prove caching: a slow response or a skewed clock also produces one.
fn is_too_old(response: &Response, delivery: &Envelope<'_>) -> bool {
    let age = response
        .headers
        .get("age")
        .and_then(|value| value.to_str().ok()?.parse().ok())
        .map(Duration::from_secs);
    let settled_for = delivery
        .settled_at
        .and_then(|at| (delivery.now - at).to_std().ok());
    age.zip(settled_for)
        .is_some_and(|(age, settled_for)| age > settled_for)
}

#[async_trait]
impl Gateway for Webhook {
    #[expect(clippy::match_same_arms, reason = "each arm has a reason of its own")]
    fn verification(&self, message_type: MessageType) -> Verification {
        // A receiver that follows the desired state ignores a sequence that it has already applied.
        let is_only_state = message_type.is_change()
            || message_type == MessageType::OrderCancelled
            || message_type == MessageType::OrderReopened;
        if is_only_state && self.options.capabilities().follows_desired_state {
            return Verification::ResendState;
        }

        match (self.options.unknown_outcome, message_type) {
            // Cancelling is idempotent for any receiver.
            (_, MessageType::OrderCancelled) | (UnknownOutcome::Resend, _) => Verification::Resend,
            // A report can list money by its identity.
            (UnknownOutcome::Lookup, MessageType::PaymentReceived | MessageType::RefundCreated)
                if self.options.reports_sales =>
            {
                Verification::LookupIfListed
            }
            (UnknownOutcome::Lookup, MessageType::PaymentReversed)
                if self.options.reports_sales =>
            {
                Verification::LookupThenSend
            }
            // A receiver that accepts these types applies each of them once, by its identity.
            (
                UnknownOutcome::Lookup,
                MessageType::RefundWithdrawn | MessageType::PaymentReversed,
            ) => Verification::Resend,
            (UnknownOutcome::Lookup, MessageType::OrderCreated | MessageType::OrderReplaced) => {
                Verification::LookupAndWait
            }
            // Without a report, the lookup finds orders, but not payments or refunds.
            (UnknownOutcome::Lookup | UnknownOutcome::Hold, _) => Verification::Manual,
        }
    }

    async fn ping(&self, now: Timestamp) -> Result<String, Failure> {
        let peer = self.client.peer();
        let request = self
            .lookup_request(PING, PING_ID, now)?
            .timeout(PING_TIMEOUT);
        let response = self.client.send(request).await?;
        let status = response.status;
        let looks_up = self.options.unknown_outcome == UnknownOutcome::Lookup;
        let wrong = |text: &str| {
            Err(Failure::Misconfigured(format!(
                "{peer} returned {status}: {text}"
            )))
        };
        match status {
            401 | 403 => wrong(&format!(
                "the secret was rejected; check {UNAUTHORIZED_HINT}"
            )),
            300..=399 => wrong("redirects are not followed; set the URL to the redirect's target"),
            500..=599 => wrong("server error; check its log"),
            _ if response.is_html() => wrong(&format!(
                "got an HTML page instead of an API response; check the URL, and for a login or a firewall in front of {peer}. \
                 A receiver must respond to GET URL/REFERENCE without HTML, and Apache needs 'AllowEncodedSlashes NoDecode'"
            )),
            410 => wrong("this endpoint no longer exists; check the URL"),
            _ if Proof::of(&response) == Proof::ReportsError => {
                Err(Failure::Misconfigured(format!(
                    "{}; fix that error, or return 404 for an unknown order",
                    describe(peer, &response)
                )))
            }
            _ if matches!(Proof::of(&response), Proof::Busy | Proof::Nothing) => {
                wrong("a message would fail now; check its log, and try again later")
            }
            404 if self.options.reports_sales && !reports::says_sale_not_found(&response) => {
                Ok(format!(
                    "{}; without \"code\": \"{SALE_NOT_FOUND}\" in that response, a missing sale is not noticed",
                    reachable(peer, status)
                ))
            }
            200 | 404 => Ok(reachable(peer, status)),
            _ if looks_up => wrong(
                "a lookup must return 200 or 404; otherwise set --unknown-outcome to resend or hold",
            ),
            _ => Ok(reachable(peer, status)),
        }
    }

    async fn find(&self, message: &Outgoing) -> Result<Option<Receipt>, Failure> {
        if self.is_in_reports(message.message_type) {
            return self.find_money(message).await;
        }

        Ok(self.lookup(&self.envelope(message)).await?.into_receipt())
    }

    async fn confirm(&self, message: &Outgoing) -> Result<Confirmation, Failure> {
        if message.message_type.is_export() {
            return self.lookup(&self.envelope(message)).await;
        }

        // The order's lookup succeeds whether or not a later message has arrived.
        if !self.is_in_reports(message.message_type) {
            return Ok(Confirmation::NotFound);
        }

        let found = self.find_money(message).await?;
        Ok(found.map_or(Confirmation::NotFound, Confirmation::Found))
    }

    async fn report(&self, request: ReportRequest<'_>) -> Result<Report, Failure> {
        self.read_report(request).await
    }

    async fn send(&self, message: &Outgoing) -> Result<Receipt, Failure> {
        // A receiver that does not know the type might acknowledge it as a duplicate of the order.
        if !self.options.accepts(message.message_type) {
            return Err(unsupported(message.message_type));
        }
        self.deliver(&self.envelope(message)).await
    }
}
