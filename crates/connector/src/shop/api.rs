//! What the service asks of a shop's API, and how such a request fails.

use std::time::Duration;

use async_trait::async_trait;
use model::money::Currency;
use model::order::Tax;
use model::time::Timestamp;
use rust_decimal::Decimal;

use super::{ShopRefund, Stage};
use crate::erp::time_zone::Tz;
use crate::http::Client;
use crate::price_sync::{PriceSettings, Repriced, TaxRates};
use crate::stock::{Adjusted, Catalogue, Product, Progress};

/// What it takes to reach one shop's API.
#[derive(Clone, Copy)]
pub struct ApiAccess<'a> {
    /// The HTTP client.
    pub client: &'a Client,
    /// The shop's base URL.
    pub url: &'a str,
    /// The variable that holds the API key, for error messages.
    pub key_name: &'a str,
    /// The API key, if that variable is set.
    pub key: Option<&'a str>,
    /// The shop's settings, a JSON object.
    pub settings: &'a str,
    /// Whether a read waits out a rate limit, by [`ShopError::rate_limit_delay`], or fails at once.
    pub waits_for_rate_limit: bool,
}

/// The result of a request to a shop's API.
pub type ShopResult<T> = Result<T, ShopError>;

/// The API of one shop. Orders are returned as payloads for
/// [`ShopConnector::snapshot`](super::ShopConnector::snapshot).
#[async_trait]
pub trait ShopApi: Send + Sync {
    /// The latest time, not after `wanted`, from which [`ShopApi::changed_orders`] is reliable.
    async fn safe_cursor(&self, wanted: Timestamp) -> ShopResult<Timestamp>;

    /// One page of the orders modified after `since`, oldest change first. Pages start at 1.
    async fn changed_orders(
        &self,
        since: Timestamp,
        page_size: i32,
        page: u32,
    ) -> ShopResult<ChangedOrders>;

    /// The stage of each of these orders (at most 100). Deleted orders are left out, and so are
    /// those on which the shop crashes.
    async fn stages(&self, order_ids: &[String]) -> ShopResult<Vec<OrderStage>>;

    /// The ids of the orders most recently deleted after `since`, as far as the shop can list them.
    async fn deleted_orders(&self, since: Timestamp) -> ShopResult<Vec<String>>;

    /// The current state of one order, which may be a deletion. `None` if the shop cannot tell.
    async fn order(&self, order_id: &str) -> ShopResult<Option<String>>;

    /// The readable refunds of an order, with their lines and dates.
    async fn refunds(&self, order_id: &str, currency: Currency) -> ShopResult<Vec<ShopRefund>>;

    /// When an order was purchased, which may be long after its checkout began.
    async fn purchased_at(&self, order_id: &str) -> ShopResult<Option<Timestamp>>;

    /// The shop's webhooks whose URL ends with `path`.
    async fn webhooks(&self, path: &str) -> ShopResult<Vec<WebhookStatus>>;

    /// Creates an active webhook.
    async fn create_webhook(&self, topic: &str, target: WebhookTarget<'_>) -> ShopResult<()>;

    /// Makes a webhook active, and replaces its URL and secret if there is a `target`.
    async fn activate_webhook(&self, id: &str, target: Option<WebhookTarget<'_>>)
    -> ShopResult<()>;

    /// The numbers of the orders created after `start`, oldest first.
    async fn order_numbers(&self, start: Timestamp) -> ShopResult<Vec<String>>;

    /// All products and variations. One that the shop fails to return keeps no other from being
    /// listed.
    async fn products(&self, progress: Progress<'_>) -> ShopResult<Catalogue>;

    /// Those of these products (at most 100) that still exist. They have one `parent`.
    async fn products_by_id(&self, parent: Option<i64>, ids: &[i64]) -> ShopResult<Vec<Product>>;

    /// The products that have this SKU in the shop itself, whatever its settings map.
    async fn products_with_sku(&self, sku: &str) -> ShopResult<Vec<Product>>;

    /// Adds a quantity to the stock of each `(id, delta)`, and returns their results in order. The
    /// products (at most 100) have one `parent`. A delta of 0 reads a quantity past any cache.
    ///
    /// # Errors
    /// After [`ShopErrorKind::Overloaded`] and [`ShopErrorKind::BadResponse`] any of the deltas may
    /// have been applied. They must never be sent again.
    async fn adjust_stock(
        &self,
        parent: Option<i64>,
        deltas: &[(i64, i64)],
    ) -> ShopResult<Vec<Adjusted>>;

    /// The shop's currency, and whether its prices include tax.
    async fn price_settings(&self) -> ShopResult<PriceSettings>;

    /// The rates of the shop's tax classes.
    async fn tax_rates(&self) -> ShopResult<TaxRates>;

    /// The taxes and the payment methods with which a customer can check out. `channel` is the
    /// shop's, and makes the ids of its rates unique.
    async fn checkout(&self, channel: &str) -> ShopResult<Checkout>;

    /// The shop's time zone, unless it has only a fixed offset.
    async fn time_zone(&self) -> ShopResult<Option<Tz>>;

    /// Sets the regular price of each `(id, price)`, and returns their results in order. The
    /// products (at most 100) have one `parent`. The caller must make sure that each price is above
    /// the product's sale price, which the shop may otherwise delete.
    async fn set_regular_prices(
        &self,
        parent: Option<i64>,
        prices: &[(i64, Decimal)],
    ) -> ShopResult<Vec<Repriced>>;
}

/// What [`ShopApi::checkout`] returns.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Checkout {
    /// One entry for each of the shop's rates. A shop with very many has only the first.
    pub taxes: Vec<ChargedTaxes>,
    /// The payment methods that are turned on, as orders name them.
    pub payment_methods: Vec<String>,
}

/// The taxes that one line of an order can have.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ChargedTaxes {
    /// Where they're charged. `None` stands for all countries.
    pub country: Option<String>,
    /// A rate of the shop, after those that apply to its whole region.
    pub taxes: Vec<Tax>,
}

/// One page of [`ShopApi::changed_orders`].
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ChangedOrders {
    /// The orders, oldest change first.
    pub payloads: Vec<String>,
    /// The orders of this page on which the shop crashes, or that are too large to read.
    pub unlisted: Vec<Unlisted>,
}

impl ChangedOrders {
    /// How many orders the page has, listed or not. A page with fewer than its size is the last.
    #[must_use]
    pub fn entries(&self) -> usize {
        self.payloads.len() + self.unlisted.len()
    }
}

/// An order that belongs on a page, and that the shop cannot return.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Unlisted {
    /// How many of the page's payloads come before it.
    pub position: usize,
    /// Its id, if the shop can return at least that.
    pub order_id: Option<String>,
    /// The shop's error, for an administrator.
    pub error: String,
}

/// What [`ShopApi::stages`] says of one order.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct OrderStage {
    /// The shop's id of the order.
    pub order_id: String,
    /// Where it is in the shop's lifecycle.
    pub stage: Stage,
    /// When it last changed, by the shop's clock.
    pub modified_at: Option<Timestamp>,
    /// The shop's ids of its refunds, in any sequence. `None` if the shop has not listed them.
    pub refund_ids: Option<Vec<String>>,
}

/// A webhook as it is configured in the shop.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct WebhookStatus {
    /// Its id in the shop.
    pub id: String,
    /// Where it is sent.
    pub url: String,
    /// Its topic, in the platform's terms.
    pub topic: String,
    /// Its status, in the platform's terms.
    pub status: String,
    /// Whether the shop sends it.
    pub active: bool,
    /// Whether it has the status that the shop sets after failed deliveries, as opposed to a pause.
    pub disabled: bool,
}

/// Where a shop sends its webhooks.
#[derive(Clone, Copy)]
pub struct WebhookTarget<'a> {
    /// The service's public webhook URL for the shop.
    pub url: &'a str,
    /// The secret of the signatures.
    pub secret: &'a str,
}

/// Why a request to a shop's API failed.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{message}")]
pub struct ShopError {
    /// Decides when to try again.
    pub kind: ShopErrorKind,
    /// The cause and the remedy, for the operator.
    pub message: String,
}

impl ShopError {
    /// How long to wait before a rate-limited request is sent again, after this many `retries`.
    /// `None` for any other error, and if the limit lasts too long.
    #[must_use]
    pub fn rate_limit_delay(&self, retries: u32) -> Option<Duration> {
        const MAX_DELAY: Duration = Duration::from_mins(10);
        let ShopErrorKind::RateLimited(wanted) = self.kind else {
            return None;
        };
        let delay =
            Duration::from_secs(2_u64.saturating_pow(retries)).max(wanted.unwrap_or_default());
        (delay <= MAX_DELAY).then_some(delay)
    }
}

/// The classes of [`ShopError`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ShopErrorKind {
    /// No request was sent, and none can be until the configuration changes.
    Misconfigured,
    /// The shop rejected the API key. Frequent retries may get us locked out.
    Denied,
    /// Like `Denied`, because the shop's host removes the header that carries the key.
    KeyNotReceived,
    /// HTTP 429, with its `Retry-After` if it had one.
    RateLimited(Option<Duration>),
    /// A timeout, a 5xx or a truncated response. A smaller page may succeed.
    Overloaded,
    /// The shop cannot be reached.
    Unreachable,
    /// The shop responded with something else than what was requested.
    BadResponse,
}

impl ShopErrorKind {
    /// Whether the same request may succeed later without anyone changing a setting.
    #[must_use]
    pub fn is_transient(self) -> bool {
        match self {
            Self::Misconfigured | Self::Denied | Self::KeyNotReceived => false,
            Self::RateLimited(_) | Self::Overloaded | Self::Unreachable | Self::BadResponse => true,
        }
    }
}
