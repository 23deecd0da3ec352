//! The interface between the service and a shop platform.
//!
//! A connector translates: it authenticates webhooks, turns a shop's order into a [`Snapshot`] and
//! talks to the shop's API. What a snapshot leads to is decided by the inbox.

use chrono::NaiveDate;
use sha2::{Digest, Sha256};

use crate::http::Request;
use crate::stock::Ordered;
use crate::{Access, Failure, Settings};

mod api;
mod message;
mod shipped;
mod snapshot;

pub use api::{
    ApiAccess, ChangedOrders, ChargedTaxes, Checkout, OrderStage, ShopApi, ShopError,
    ShopErrorKind, ShopResult, Unlisted, WebhookStatus, WebhookTarget,
};
pub use ledger::Fulfilment;
pub use message::{ShopGateway, ShopMessage, ShopOutgoing, Subject};
pub use shipped::ShippedStatuses;
pub use snapshot::{
    AddressLines, ShopPayment, ShopRefund, ShopRefundLine, Snapshot, Stage, Summary,
};

/// The field by which an operator lets the API key go into URLs, in a shop's settings and in the
/// options of its notifications. Its value is a boolean.
pub const KEY_IN_URL: &str = "keyInUrl";

/// A shop platform. Implementations are stateless.
pub trait ShopConnector: Send + Sync {
    /// The value of `--kind`, which is stored with each shop.
    fn kind(&self) -> &'static str;

    /// What staff call this platform, such as `WooCommerce`.
    fn product_name(&self) -> Option<&'static str> {
        None
    }

    /// Instructions for setting up the webhooks. `secret_name` is the variable with their secret.
    fn setup_instructions(&self, secret_name: &str) -> String;

    /// The topics for which a shop needs a webhook.
    fn topics(&self) -> &'static [&'static str];

    /// Makes a request a signed [`Authentication::Ping`], which tests a webhook URL and its secret.
    fn signed_ping(&self, request: Request, secret: &str) -> Request;

    /// Validates a shop's settings, a JSON object, and returns its `since`: the first day whose
    /// orders are imported.
    ///
    /// # Errors
    /// A message that names the invalid setting.
    fn first_day(&self, settings: &str) -> Result<Option<NaiveDate>, String>;

    /// Spells the identifiers in settings that a person has typed as the shop does.
    ///
    /// # Errors
    /// A message that names a value which can't be an identifier.
    fn tidy_settings(&self, typed: &str) -> Result<String, String>;

    /// Why valid settings can never have the effect that was meant, if that is so.
    fn why_unworkable(&self, settings: &str) -> Option<&'static str>;

    /// Authenticates a webhook. `secret` is `None` if the service does not have it.
    fn authenticate(&self, webhook: &Webhook<'_>, secret: Option<&str>) -> Authentication;

    /// Begins to check the `webhook`'s signature against a body that arrives in parts. `None` if it
    /// has no signature.
    fn check_signature(
        &self,
        webhook: &Webhook<'_>,
        secret: &str,
    ) -> Option<Box<dyn SignatureCheck>>;

    /// The address of the site that has sent a webhook, if the webhook states one.
    fn sender(&self, webhook: &Webhook<'_>) -> Option<String>;

    /// Whether a [sender](ShopConnector::sender) is not the shop at `shop_url`. A staging copy of a
    /// shop keeps the webhooks and their secret, and would otherwise cancel real orders.
    fn is_another_site(&self, sender: &str, shop_url: &str) -> bool;

    /// The topic of a webhook, in the platform's terms.
    fn topic(&self, webhook: &Webhook<'_>) -> String;

    /// Classifies a result of [`ShopConnector::topic`].
    fn classify(&self, topic: &str) -> Topic;

    /// The id of the order in a payload, if it has one.
    fn order_id(&self, payload: &str) -> Option<String>;

    /// The id of the order in a payload that is cut off, if its first bytes have it.
    fn order_id_in_head(&self, head: &[u8]) -> Option<String>;

    /// Who has placed the order in a payload, even if the rest of it is unreadable.
    fn buyer(&self, payload: &str) -> Buyer;

    /// Parses an order, from a webhook or from the API.
    ///
    /// # Errors
    /// A message for the operator, if the payload is not an order at all. An order that cannot be
    /// imported is a snapshot, with the reason in [`Snapshot::order`].
    fn snapshot(&self, payload: &str, channel: &str, settings: &str) -> Result<Snapshot, String>;

    /// The page of an order in the admin of the shop at `shop_url`. `None` if the id is not one of
    /// this platform's.
    fn order_page(&self, shop_url: &str, order_id: &str) -> Option<String>;

    /// Each product line that is readable, even if the order is not.
    fn ordered(&self, payload: &str, channel: &str, settings: &str) -> Vec<Ordered>;

    /// The checkout fields of an order that have a value, and that nothing reads.
    fn unread_fields(&self, payload: &str, settings: &str) -> Vec<UnreadField>;

    /// Builds a client of one shop's API, without contacting it.
    ///
    /// # Errors
    /// If the URL, the key or the settings are not usable.
    fn api(&self, access: ApiAccess<'_>) -> Result<Box<dyn ShopApi>, ShopError>;

    /// Builds the gateway that sends shipments and cancellations to a shop, without contacting it.
    ///
    /// # Errors
    /// [`Failure::Misconfigured`], with a message that says what to change.
    fn notifier(
        &self,
        settings: Settings<'_>,
        access: &Access,
    ) -> Result<Box<dyn ShopGateway>, Failure>;
}

/// The `variantId` of a shop's variation. Frozen: mappings are stored under it.
///
/// `choices` are the names and values of its attributes, which tell apart the sizes of a variation
/// for any size. The id has only their digest, because it is short and outlives an erasure.
#[must_use]
pub fn variant_id(channel: &str, id_in_shop: &str, choices: &[(String, String)]) -> String {
    if choices.is_empty() {
        return format!("{channel}#{id_in_shop}");
    }
    let mut choices: Vec<String> = choices
        .iter()
        .map(|(name, value)| format!("{name}={value}"))
        .collect();
    choices.sort();
    let digest = Sha256::digest(choices.join("\n"));
    format!("{channel}#{id_in_shop}~{}", hex::encode(&digest[..6]))
}

/// A [`variant_id`] without its choices.
#[must_use]
pub fn variation_of(variant_id: &str) -> &str {
    match variant_id.rsplit_once('~') {
        Some((variation, digest)) if !digest.contains('#') => variation,
        _ => variant_id,
    }
}

/// Who has placed a shop's order.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Buyer {
    /// The shop's id of the customer. A guest has none.
    pub customer_id: Option<String>,
    /// The customer's email address, as the shop spells it.
    pub email: Option<String>,
}

/// A line whose SKU comes from a setting that may be meant for another variant.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct AmbiguousLine {
    /// Its `lineId`.
    pub line_id: Option<String>,
    /// Tells the operator which setting to change, and how.
    pub detail: String,
}

/// A checkout field whose value does not reach the ERP. The value itself may be personal data, and
/// is left out.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct UnreadField {
    /// Its key, as a setting would name it.
    pub key: String,
    /// What it looks like, if the order lacks that and a delivery or an invoice needs it.
    pub resembles: Option<FieldMeaning>,
}

/// Something that a checkout field can hold.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct FieldMeaning {
    /// Its name for operators, such as `a pickup point`.
    pub name: &'static str,
    /// The shop's setting that lists the keys of such fields.
    pub setting: &'static str,
    /// Whether a parcel can't be delivered without it.
    pub is_part_of_address: bool,
}

/// An HTTP request from a shop.
pub struct Webhook<'a> {
    /// Looks up a header by its lower-case name.
    pub header: &'a dyn Fn(&str) -> Option<String>,
    /// The body, exactly as it was signed.
    pub body: &'a [u8],
}

/// Checks the signature of a webhook whose body is too large to keep.
pub trait SignatureCheck {
    /// Adds the next part of the body.
    fn update(&mut self, part: &[u8]);

    /// Whether the shop has signed exactly the parts that were added.
    fn is_valid(self: Box<Self>) -> bool;
}

/// The result of checking a webhook's signature.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Authentication {
    /// The shop signed it.
    Valid,
    /// The signature does not match the secret, or there is no secret to check it with.
    Invalid,
    /// It has no signature.
    Unsigned,
    /// A connectivity test, which expects 200 and carries no data.
    Ping,
}

/// What a webhook is about.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Topic {
    /// An order was just placed.
    Created,
    /// An order was restored after its deletion.
    Restored,
    /// Any other event of an order.
    Updated,
    /// Something other than an order.
    Unrelated,
}
