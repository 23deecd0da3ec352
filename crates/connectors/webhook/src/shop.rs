//! The same signed webhook, for a shop that has no connector.

use async_trait::async_trait;
use connector::erp::{Gateway, Verification};
use connector::http::Peer;
use connector::shop::{ShopGateway, ShopOutgoing, Subject};
use connector::{Access, Failure, Receipt, Settings};
use model::time::Timestamp;
use serde_json::Value;

use super::{Envelope, Topic, UnknownOutcome, Webhook};

/// The gateway to one shop's receiver.
pub struct ShopWebhook(Webhook);

impl ShopWebhook {
    /// The stored option with which a shop asks to be told of the orders that the ERP rejects.
    pub const REJECTIONS: &'static str = "rejections";

    /// Whether a connection with these stored options has asked for rejections. A receiver that has
    /// not asked may not know their event type.
    #[must_use]
    pub fn wants_rejections(options: &str) -> bool {
        let options: Value = serde_json::from_str(options).unwrap_or_default();
        options[Self::REJECTIONS] == true
    }

    /// The stored option with which a shop asks to be told of each operation's result.
    pub const RESULTS: &'static str = "results";

    /// A pattern for SQL's `LIKE`, which all stored options with [`Self::RESULTS`] match.
    pub const WITH_RESULTS: &'static str = r#"%"results"%"#;

    /// Whether a connection with these stored options has asked for results.
    #[must_use]
    pub fn wants_results(options: &str) -> bool {
        let options: Value = serde_json::from_str(options).unwrap_or_default();
        options[Self::RESULTS] == true
    }

    /// Validates the settings, without contacting the shop.
    pub fn open(settings: Settings<'_>, access: &Access) -> Result<ShopWebhook, Failure> {
        Webhook::open(settings, access, Peer::Shop).map(ShopWebhook)
    }

    fn envelope<'a>(&self, message: &'a ShopOutgoing) -> Envelope<'a> {
        let topic = match message.subject {
            Subject::Cancellation => Topic::Cancellation,
            _ => Topic::Other,
        };
        let verification = self.verification(message.subject);

        Envelope {
            message_id: &message.message_id,
            // An order can have several shipments, so the lookup asks for the message.
            reference: &message.message_id,
            payload: &message.payload,
            to_erp: None,
            topic,
            // A shop returns no references, so only a lookup can confirm its messages.
            needs_reference: verification == Verification::LookupAndWait,
            verification,
            now: message.now,
            settled_at: message.settled_at,
        }
    }
}

#[async_trait]
impl ShopGateway for ShopWebhook {
    fn verification(&self, subject: Subject) -> Verification {
        match (self.0.options.unknown_outcome, subject) {
            // Cancelling is idempotent for any receiver, and so is noting a status.
            (_, Subject::Cancellation | Subject::Result) | (UnknownOutcome::Resend, _) => {
                Verification::Resend
            }
            (UnknownOutcome::Lookup, _) => Verification::LookupAndWait,
            (UnknownOutcome::Hold, _) => Verification::Manual,
        }
    }

    async fn ping(&self, now: Timestamp) -> Result<(), Failure> {
        self.0.ping(now).await.map(drop)
    }

    async fn find(&self, message: &ShopOutgoing) -> Result<Option<Receipt>, Failure> {
        let confirmation = self.0.lookup(&self.envelope(message)).await?;
        Ok(confirmation.into_receipt())
    }

    async fn send(&self, message: &ShopOutgoing) -> Result<Receipt, Failure> {
        self.0.deliver(&self.envelope(message)).await
    }

    /// The receiver completes the order itself: the payload has `fulfilment`.
    async fn complete(&self, _: &ShopOutgoing) -> Result<(), Failure> {
        Ok(())
    }
}
