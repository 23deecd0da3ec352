//! The traits that an ERP connector implements, and the mapping code that ERPs share.
//!
//! A gateway never retries; the outbox does. What it must get right is the kind of failure, above
//! all whether the ERP may have acted ([`Failure::Unknown`]).

use std::time::Duration;

use async_trait::async_trait;
use clap::{ArgMatches, Args, Command};
use ledger::Ledger;
use ledger::sale::Sale;
use model::json;
use model::order::Order;
use model::time::Timestamp;
use url::Url;

use crate::outcome::Confirmation;
use crate::price_sync::ErpPrices;
use crate::shop::ShopApi;
use crate::stock::{Progress, Stock};
use crate::{Access, Failure, Receipt, Settings};

pub mod bookkeeping;
pub mod changes;
pub mod comparison;
pub mod desired;
mod legacy;
mod listing;
pub mod mapping;
pub mod message;
pub mod names;
pub mod none;
pub mod options;
pub mod payment;
pub mod price;
pub mod products;
pub mod refund;
pub mod report;
pub mod sale_options;
pub mod tax;
pub mod text;
pub mod time_zone;
pub mod typed;
pub mod units;
pub mod value;

pub use changes::{ChangeQuery, Changes};
pub use desired::DesiredState;
pub use listing::{Listed, Listing};
use mapping::{Candidate, Source};
pub use message::{Content, Notice, RefundNotice};
use names::{NamedRecord, RecordKind};
use options::GatewayOptions;
use products::{NewProduct, ProductPlan, ProductRequest};
pub use report::{Report, ReportRequest};
pub use sale_options::Target;
use time_zone::ZoneOption;

/// One kind of ERP: declares its `erp set` options and opens gateways. A driver lives as long as
/// the process and holds the shared state of its gateways.
pub trait Driver: Send + Sync {
    /// The kind's name, as in `erp set --kind <name>`.
    fn name(&self) -> &'static str;

    /// What staff call this ERP, such as `Odoo`. `None` if the kind can be any ERP.
    fn product_name(&self) -> Option<&'static str> {
        None
    }

    /// Whether a connection needs a URL and a secret.
    fn is_remote(&self) -> bool {
        true
    }

    /// Whether the gateway implements [`Gateway::changes`] and [`Gateway::sales`]. Other ERPs
    /// [report](Gateway::report) one sale at a time, or send shipments as commands.
    fn is_polled(&self) -> bool {
        false
    }

    /// Whether the orders of a connection with these stored options are checked against their
    /// sales. A gateway that is not [polled](Driver::is_polled) then implements
    /// [`Gateway::report`].
    fn reports_books(&self, options: &str) -> bool {
        let _ = options;
        false
    }

    /// Whether the gateway applies [`mapping`]s, and implements [`Gateway::candidates`].
    fn has_mappings(&self) -> bool {
        false
    }

    /// Whether the gateway implements [`Gateway::plan_products`] and [`Gateway::create_products`].
    fn creates_products(&self) -> bool {
        false
    }

    /// Whether the gateway implements [`Gateway::link`].
    fn has_links(&self) -> bool {
        false
    }

    /// Whether the gateway implements [`Gateway::prices`].
    fn has_prices(&self) -> bool {
        false
    }

    /// Whether the gateway needs [`Outgoing::ledger`], because it brings the ERP into line with the
    /// order as it is now, whichever message tells it to.
    fn follows_ledger(&self) -> bool {
        false
    }

    /// Whether a cancellation and a payment commute, so that a cancellation need not wait.
    fn cancel_may_overtake_payment(&self) -> bool {
        false
    }

    /// What the ERP can do with an order after its export, given the stored options of its
    /// connection.
    fn capabilities(&self, options: &str) -> Capabilities {
        let _ = options;
        Capabilities::default()
    }

    /// Adds the driver's options, a struct that derives [`clap::Args`], to `erp set`. They
    /// include the [time zone](time_zone).
    fn declare(&self, command: Command) -> Command {
        ZoneOption::augment_args(command)
    }

    /// The driver's options, as the JSON object that the connection stores.
    fn options(&self, given: &ArgMatches) -> Result<String, Failure> {
        ZoneOption::write(given)
    }

    /// Validates the settings and returns the gateway, without contacting the ERP.
    ///
    /// # Errors
    /// [`Failure::Misconfigured`], with a message that says what to change.
    fn open(&self, settings: Settings<'_>, access: &Access) -> Result<Box<dyn Gateway>, Failure>;
}

/// The parts of the order lifecycle in which ERPs differ. A gateway gets no message that its ERP
/// cannot act on; the order gets an issue instead.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[expect(
    clippy::struct_excessive_bools,
    reason = "independent facts, not states of one thing"
)]
pub struct Capabilities {
    /// Whether it accepts [`MessageType::OrderAmended`].
    pub amends: bool,
    /// Whether it accepts [`MessageType::OrderHeld`] and [`MessageType::OrderReleased`].
    pub holds: bool,
    /// Whether it accepts [`MessageType::OrderReopened`].
    pub reopens: bool,
    /// Whether its staff cancel a sale in order to edit it, and then confirm it again.
    pub cancels_to_edit: bool,
    /// Whether it accepts [`MessageType::RefundWithdrawn`].
    pub withdraws_refunds: bool,
    /// Whether it accepts [`MessageType::PaymentReversed`].
    pub reverses_payments: bool,
    /// Whether it accepts [`MessageType::ShippedFromShop`].
    pub validates_deliveries: bool,
    /// Whether goods that are refunded before shipping stay on its delivery.
    pub ships_refunded_goods: bool,
    /// Whether the service is sure to learn of its shipments. If not, an order that looks unshipped
    /// may have left long ago.
    pub reports_shipments: bool,
    /// Whether it acts on the [`DesiredState`] of its messages, and on nothing else. It then needs
    /// a message for every change of that state, and a new one if the latest has not arrived.
    pub follows_desired_state: bool,
}

impl Capabilities {
    /// Those of an ERP that follows the whole lifecycle, and whose own staff ship the goods.
    pub const ALL: Capabilities = Capabilities {
        amends: true,
        holds: true,
        reopens: true,
        cancels_to_edit: false,
        withdraws_refunds: true,
        reverses_payments: true,
        validates_deliveries: false,
        ships_refunded_goods: false,
        reports_shipments: true,
        follows_desired_state: false,
    };

    /// Whether a message can stop the goods of a confirmed sale, and let them ship again. An ERP
    /// that accepts no holds learns that from an amendment.
    #[must_use]
    pub fn can_stop_goods(self) -> bool {
        self.holds || self.amends
    }
}

/// The failure of a message that was queued for another kind of ERP. See [`Capabilities`].
#[must_use]
pub fn unsupported(message_type: MessageType) -> Failure {
    Failure::Rejected(format!(
        "this kind of ERP does not support {}; do it there by hand",
        message_type.as_str()
    ))
}

fn creates_no_products() -> Failure {
    Failure::Misconfigured("the service can't create products in this kind of ERP".to_owned())
}

/// The connection to one tenant's ERP.
#[async_trait]
pub trait Gateway: Send + Sync {
    /// How an unknown outcome is resolved for this type of message.
    fn verification(&self, message_type: MessageType) -> Verification;

    /// How long the next delivery has to wait, because the ERP's host
    /// [limits its calls](crate::throttle).
    fn rest(&self) -> Duration {
        Duration::ZERO
    }

    /// Checks the connection and credentials without side effects, and describes the result. `now`
    /// is used for signatures.
    async fn ping(&self, now: Timestamp) -> Result<String, Failure>;

    /// The ambiguities in the ERP's master data that an operator has to resolve, each with the
    /// options that do so.
    async fn choices(&self) -> Result<Vec<String>, Failure> {
        Ok(Vec::new())
    }

    /// Like [`Gateway::choices`], for the tax rates and the payment methods of a shop.
    async fn choices_for_shop(
        &self,
        shop: &dyn ShopApi,
        channel: &str,
    ) -> Result<Vec<String>, Failure> {
        let _ = (shop, channel);
        Ok(Vec::new())
    }

    /// When the connection's API key expires, at the earliest. `None` if it never does, or if the
    /// ERP doesn't reveal that.
    async fn key_expires_at(&self, now: Timestamp) -> Result<Option<Timestamp>, Failure> {
        let _ = now;
        Ok(None)
    }

    /// What `source` can be mapped to: the taxes of its rate, or up to
    /// [`MAX_CANDIDATES`](mapping::MAX_CANDIDATES) products with `search` in their code or name.
    async fn candidates(&self, source: &Source, search: &str) -> Result<Vec<Candidate>, Failure> {
        let _ = (source, search);
        Ok(Vec::new())
    }

    /// The records of a kind that an option can refer to by code or name. It's empty if the ERP's
    /// options take only ids.
    async fn named_records(&self, kind: RecordKind) -> Result<Vec<NamedRecord>, Failure> {
        let _ = kind;
        Ok(Vec::new())
    }

    /// Finds out which of the requested products the ERP lacks, and changes nothing.
    async fn plan_products(&self, request: ProductRequest<'_>) -> Result<ProductPlan, Failure> {
        let _ = request;
        Err(creates_no_products())
    }

    /// Creates products, each at most once however often it's called. Returns the codes that the
    /// ERP still lacks, because it has given the product of an earlier call another code.
    async fn create_products(&self, products: &[NewProduct]) -> Result<Vec<String>, Failure> {
        let _ = products;
        Err(creates_no_products())
    }

    /// The page of an order in the ERP's web interface. `None` if the ERP does not show the order.
    async fn link(&self, reference: &str) -> Result<Option<Url>, Failure> {
        let _ = reference;
        Ok(None)
    }

    /// Looks up the effect of a message. `None` means that the ERP does not show it yet or at all.
    async fn find(&self, delivery: &Outgoing) -> Result<Option<Receipt>, Failure>;

    /// Sends the message once. A cancellation that comes too late is rejected.
    async fn send(&self, delivery: &Outgoing) -> Result<Receipt, Failure>;

    /// Looks up a message for which [`Gateway::send`] has returned [`Failure::Unconfirmed`].
    /// Finding the sales order confirms only its export.
    async fn confirm(&self, delivery: &Outgoing) -> Result<Confirmation, Failure> {
        let found = self.find(delivery).await?;
        Ok(found.map_or(Confirmation::NotFound, Confirmation::Found))
    }

    /// Moves the order to its target state in the ERP, unless the ERP does so itself. Returns the
    /// ERP's order number if this step assigns one.
    async fn advance(&self, delivery: &Outgoing) -> Result<Option<String>, Failure> {
        let _ = delivery;
        Ok(None)
    }

    /// Lists one page of the orders that this service has created in the ERP from `since` on, in
    /// any state. `after` is the cursor from the previous page.
    async fn list(&self, since: Timestamp, after: Option<&str>) -> Result<Listing, Failure> {
        let _ = (since, after);
        Ok(Listing::CannotList)
    }

    /// Lists one page of the records that have changed, each with the sales that it concerns. This
    /// runs in every poll, so it must be cheap.
    async fn changes(&self, query: ChangeQuery<'_>) -> Result<Changes, Failure> {
        let _ = query;
        Ok(Changes::default())
    }

    /// Reads in full our sales with up to [`PAGE`](changes::PAGE) references. A sale is left out
    /// only if the ERP does not show it.
    async fn sales(&self, references: &[String]) -> Result<Vec<Sale>, Failure> {
        let _ = references;
        Err(Failure::Misconfigured(
            "this kind of ERP does not report its sales orders".to_owned(),
        ))
    }

    /// Asks the ERP about one sale. [`Failure::Crashed`] says that the failure concerns only this
    /// sale.
    async fn report(&self, request: ReportRequest<'_>) -> Result<Report, Failure> {
        let _ = request;
        Ok(Report::NotReported)
    }

    /// Reads the stock of all products. Once an order is delivered, that stock must count it.
    /// `None` if the ERP cannot be read, and reports its figures through the API instead.
    async fn stock(&self, progress: Progress<'_>) -> Result<Option<Stock>, Failure> {
        let _ = progress;
        Ok(None)
    }

    /// Reads the sales prices of all products.
    async fn prices(&self, progress: Progress<'_>) -> Result<ErpPrices, Failure> {
        let _ = progress;
        Err(Failure::Misconfigured(
            "this kind of ERP does not report prices; run 'prices disable'".to_owned(),
        ))
    }
}

model::token_enum! {
    /// The type of a message to an ERP: the payload's `type` field.
    pub enum MessageType {
        /// A new order.
        OrderCreated = "order.created",
        /// A corrected order that replaces one the ERP rejected.
        OrderReplaced = "order.replaced",
        /// The order was cancelled.
        OrderCancelled = "order.cancelled",
        /// A cancelled order is to be delivered after all.
        OrderReopened = "order.reopened",
        /// The order changed after its export.
        OrderAmended = "order.amended",
        /// The order may not ship for now.
        OrderHeld = "order.held",
        /// The order may ship again.
        OrderReleased = "order.released",
        /// The order was paid in full or in part.
        PaymentReceived = "payment.received",
        /// A payment was taken back in full or in part, for example by a chargeback.
        PaymentReversed = "payment.reversed",
        /// The order was refunded in full or in part.
        RefundCreated = "refund.created",
        /// The shop deleted a refund.
        RefundWithdrawn = "refund.withdrawn",
        /// What is missing in the order's books is to be booked: see [`bookkeeping`].
        BookkeepingDue = "order.bookkeeping_due",
        /// The goods have left from the shop, so their open delivery is to be validated.
        ShippedFromShop = "order.shipped_from_shop",
    }
}

impl MessageType {
    /// Whether the message exports a whole order.
    #[must_use]
    pub fn is_export(self) -> bool {
        matches!(self, MessageType::OrderCreated | MessageType::OrderReplaced)
    }

    /// Whether the message changes a sale that the ERP has: its content, or whether it may ship.
    #[must_use]
    pub fn is_change(self) -> bool {
        matches!(
            self,
            MessageType::OrderAmended | MessageType::OrderHeld | MessageType::OrderReleased
        )
    }

    /// Whether the message is about a payment or a refund.
    #[must_use]
    pub fn is_money(self) -> bool {
        let is_payment = matches!(
            self,
            MessageType::PaymentReceived | MessageType::PaymentReversed
        );
        is_payment || self.is_refund()
    }

    /// Whether the message is about a refund.
    #[must_use]
    pub fn is_refund(self) -> bool {
        matches!(
            self,
            MessageType::RefundCreated | MessageType::RefundWithdrawn
        )
    }

    /// Whether the message goes into the queue of refunds, where it holds up no order.
    #[must_use]
    pub fn is_accounting(self) -> bool {
        self.is_refund() || self.follows_check()
    }

    /// Whether a check queues the message, to bring the ERP's records up to date with the order.
    #[must_use]
    pub fn follows_check(self) -> bool {
        matches!(
            self,
            MessageType::BookkeepingDue | MessageType::ShippedFromShop
        )
    }

    /// Whether only ERPs with a [capability](Capabilities) or an option for it get the message.
    #[must_use]
    pub fn needs_capability(self) -> bool {
        matches!(
            self,
            MessageType::OrderReopened
                | MessageType::OrderAmended
                | MessageType::OrderHeld
                | MessageType::OrderReleased
                | MessageType::PaymentReversed
                | MessageType::RefundWithdrawn
                | MessageType::BookkeepingDue
                | MessageType::ShippedFromShop
        )
    }
}

/// How the unknown outcome of an earlier attempt is resolved.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Verification {
    /// Look it up. The ERP rejects duplicates, so after "not found" it can be resent at once.
    LookupThenSend,
    /// Look it up, and trust "not found" only after the settle window.
    LookupAndWait,
    /// Like `LookupAndWait`, but the lookup may end in [`Failure::NotListed`]. An operator then has
    /// to check.
    LookupIfListed,
    /// Resend it: the receiver is idempotent.
    Resend,
    /// Like `Resend`, for a desired state. The receiver never rejects a state that it has applied,
    /// so its rejection also proves that the earlier attempt had no effect.
    ResendState,
    /// An operator has to check.
    Manual,
}

impl Verification {
    /// Whether "not found" is trusted only after the settle window.
    #[must_use]
    pub fn waits_for_settle_window(self) -> bool {
        matches!(
            self,
            Verification::LookupAndWait | Verification::LookupIfListed
        )
    }
}

/// An order with this many lines may keep an ERP busy beyond our timeout.
const MANY_LINES: usize = 100;

/// A message in one delivery attempt.
#[derive(Clone, Debug)]
pub struct Outgoing {
    /// The message id, the same in every attempt.
    pub message_id: String,
    /// Decides which parts of `content` a gateway needs.
    pub message_type: MessageType,
    /// The order's permanent reference in the ERP.
    pub reference: String,
    /// The bytes that are sent, the same in every attempt.
    pub payload: String,
    /// The payload, parsed.
    pub content: Content,
    /// The order's ledger at the time of this attempt, if the driver [follows](Driver::follows_ledger)
    /// it. `None` if nothing has happened to the order since it was accepted.
    pub ledger: Option<Box<Ledger>>,
    /// The ERP's number of the sale, if it has given one, and if this attempt may have to look for
    /// money in the report of that sale.
    pub erp_reference: Option<String>,
    /// Whether a response without an ERP reference is [`Failure::Unconfirmed`], because the
    /// receiver has returned one for this type before. Only set for messages after the export.
    pub expects_reference: bool,
    /// The number of this attempt, from 1.
    pub number: i32,
    /// The earlier attempts that counted against the retry budget. Probes during an outage do not.
    pub counted_attempts: i32,
    /// The time of this attempt.
    pub now: Timestamp,
    /// When our database was last restored from a backup, which may have lost earlier deliveries.
    pub restored_at: Option<Timestamp>,
    /// The end of the settle window. A "not found" from before it proves nothing.
    pub settled_at: Option<Timestamp>,
}

impl Outgoing {
    /// Parses a stored payload.
    ///
    /// # Errors
    /// [`Failure::Conflict`] if it is unreadable.
    pub fn new(
        message_id: &str,
        payload: &str,
        number: i32,
        now: Timestamp,
    ) -> Result<Outgoing, Failure> {
        let unreadable = |what: &str| Failure::Conflict(format!("the stored message {what}"));
        let document = json::parse(payload.as_bytes()).map_err(|_| unreadable("cannot be read"))?;
        let message_type = document.text("type").and_then(MessageType::from_text);
        Ok(Outgoing {
            message_id: message_id.to_owned(),
            message_type: message_type.ok_or_else(|| unreadable("has an unknown type"))?,
            reference: document
                .text("reference")
                .ok_or_else(|| unreadable("has no reference"))?
                .to_owned(),
            payload: payload.to_owned(),
            content: Content::read(&document),
            ledger: None,
            erp_reference: None,
            expects_reference: false,
            number,
            counted_attempts: 0,
            now,
            restored_at: None,
            settled_at: None,
        })
    }

    /// The order's ledger at the time of this attempt, for a driver that
    /// [follows](Driver::follows_ledger) it.
    ///
    /// # Errors
    /// Those of [`Outgoing::order`], if nothing has happened to the order since it was accepted.
    pub fn current_ledger(&self) -> Result<Ledger, Failure> {
        match self.ledger.as_deref() {
            Some(ledger) => Ok(ledger.clone()),
            None => Ok(Ledger::new(self.order()?)),
        }
    }

    /// Whether the message may have the ERP mail a document to the customer.
    #[must_use]
    pub fn sends_documents(&self) -> bool {
        let request = self.content.bookkeeping.as_ref();
        request.is_some_and(|request| request.sends_documents)
    }

    /// The gateway's verification, except that two messages are not resent while the first request
    /// may still be running. Two requests for a long order would both take even longer, and two
    /// that send a document would give the customer two mails.
    #[must_use]
    pub fn verification(&self, gateway: &dyn Gateway) -> Verification {
        let is_long = self
            .content
            .order
            .as_ref()
            .is_some_and(|order| order.items.len() >= MANY_LINES);
        match gateway.verification(self.message_type) {
            Verification::LookupThenSend if is_long || self.sends_documents() => {
                Verification::LookupAndWait
            }
            other => other,
        }
    }

    /// The order in the payload, with its taxes [restated](ledger::tax::restated) for an ERP.
    ///
    /// # Errors
    /// [`Failure::Conflict`] if there is none.
    pub fn order(&self) -> Result<Order, Failure> {
        let order = self.content.order.clone().map(ledger::tax::restated);
        order
            .ok_or_else(|| Failure::Conflict("the stored message has no readable order".to_owned()))
    }
}
