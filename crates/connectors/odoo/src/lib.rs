//! The connector for Odoo 17 and later.
//!
//! This file dispatches each kind of message and each read to the module that handles it. The
//! crate's README describes the modules.

use std::collections::HashMap;
use std::sync::{Mutex, PoisonError};
use std::time::Duration;

use async_trait::async_trait;
use clap::{ArgMatches, Args, Command};
use connector::erp::mapping::{Candidate, Source};
use connector::erp::names::{NamedRecord, RecordKind};
use connector::erp::options::GatewayOptions;
use connector::erp::products::{NewProduct, ProductPlan, ProductRequest};
use connector::erp::{
    Capabilities, ChangeQuery, Changes, Driver, Gateway, MessageType, Outgoing, Verification,
};
use connector::price_sync::ErpPrices;
use connector::shop::ShopApi;
use connector::stock::{Progress, Stock};
use connector::{Access, Failure, Receipt, Settings};
use ledger::sale::Sale;
use model::time::Timestamp;
use url::Url;

mod amend;
mod api;
mod bookkeeping;
mod cancel;
mod changes;
mod exchange_rate;
mod export;
mod external_id;
mod failure;
mod instructions;
mod key_expiry;
mod lock;
mod log_note;
mod lookup;
mod mapping;
mod master_data;
mod names;
mod new_products;
mod options;
mod payment;
mod period;
mod posting;
mod prices;
mod read;
mod receivable;
mod record;
mod revenue;
mod rights;
mod rounding;
mod session;
mod setup;
mod stock;
mod totals;
mod validation;
mod warning;

use api::{Api, Shared};
use master_data::products;
use options::Options;
use record::SALE;
use session::Session;

/// The driver of the ERP kind `odoo`.
#[derive(Default)]
pub struct OdooDriver {
    /// What has been learnt about each Odoo, by the settings of its connection.
    connections: Mutex<HashMap<String, Shared>>,
}

impl Driver for OdooDriver {
    fn name(&self) -> &'static str {
        "odoo"
    }

    fn product_name(&self) -> Option<&'static str> {
        Some("Odoo")
    }

    fn is_polled(&self) -> bool {
        true
    }

    fn reports_books(&self, _: &str) -> bool {
        true
    }

    fn has_mappings(&self) -> bool {
        true
    }

    fn creates_products(&self) -> bool {
        true
    }

    fn has_links(&self) -> bool {
        true
    }

    fn has_prices(&self) -> bool {
        true
    }

    fn follows_ledger(&self) -> bool {
        true
    }

    fn cancel_may_overtake_payment(&self) -> bool {
        true
    }

    fn capabilities(&self, _: &str) -> Capabilities {
        // Staff book a reversed payment. Odoo hears only of the hold that follows from it.
        Capabilities {
            validates_deliveries: true,
            reverses_payments: false,
            cancels_to_edit: true,
            ..Capabilities::ALL
        }
    }

    fn declare(&self, command: Command) -> Command {
        Options::augment_args(command)
    }

    fn options(&self, given: &ArgMatches) -> Result<String, Failure> {
        Options::write(given)
    }

    fn open(&self, settings: Settings<'_>, access: &Access) -> Result<Box<dyn Gateway>, Failure> {
        let (url, (key_name, key)) = access.of(settings)?;
        let mut options = Options::read(settings.options)?;
        options.sales.apply(settings.mappings)?;

        let mut connections = self
            .connections
            .lock()
            .unwrap_or_else(PoisonError::into_inner);
        let shared = connections
            .entry(format!("{settings:?}"))
            .or_default()
            .clone();

        let client = access.client.redacting_url(&url);
        let api = Api::new(&client, url, &options, key_name, key, shared)?;
        Ok(Box::new(Odoo {
            api,
            options,
            tenant: settings.tenant_id.to_owned(),
        }))
    }
}

/// The gateway to one tenant's Odoo.
struct Odoo {
    api: Api,
    options: Options,
    tenant: String,
}

impl Odoo {
    fn session(&self, api: Api) -> Session<'_> {
        Session {
            api,
            options: &self.options,
            tenant: &self.tenant,
        }
    }

    /// The session for one attempt to deliver a message.
    ///
    /// Every order has an export, a payment and its bookkeeping, so their first attempts save
    /// requests by using the cached master data and rights. Any other attempt sees what an operator
    /// has just changed.
    fn attempt(&self, message: &Outgoing) -> Session<'_> {
        let session = self.session(self.api.at(message.now));

        let is_routine = message.message_type.is_export()
            || message.message_type == MessageType::PaymentReceived
            || message.message_type == MessageType::BookkeepingDue;
        if is_routine && message.number == 1 {
            session
        } else {
            session.fresh()
        }
    }

    /// A session that belongs to no attempt, and that reads master data and rights again.
    fn fresh_session(&self) -> Session<'_> {
        self.session(self.api.fresh())
    }
}

#[async_trait]
impl Gateway for Odoo {
    fn rest(&self) -> Duration {
        self.api.throttle().rest()
    }

    fn verification(&self, message_type: MessageType) -> Verification {
        match message_type {
            // External ids are unique, and the other messages name a state, not a step.
            MessageType::OrderCreated
            | MessageType::OrderReplaced
            | MessageType::OrderCancelled
            | MessageType::OrderReopened
            | MessageType::OrderAmended
            | MessageType::OrderHeld
            | MessageType::OrderReleased
            | MessageType::PaymentReversed
            | MessageType::RefundWithdrawn
            | MessageType::ShippedFromShop
            | MessageType::BookkeepingDue
            | MessageType::RefundCreated => Verification::LookupThenSend,
            MessageType::PaymentReceived => self.options.sales.payment_verification(),
        }
    }

    async fn ping(&self, now: Timestamp) -> Result<String, Failure> {
        setup::check(&self.session(self.api.at(now).fresh())).await
    }

    async fn choices(&self) -> Result<Vec<String>, Failure> {
        setup::advice(&self.fresh_session()).await
    }

    async fn choices_for_shop(
        &self,
        shop: &dyn ShopApi,
        channel: &str,
    ) -> Result<Vec<String>, Failure> {
        let checkout = shop.checkout(channel).await;
        let checkout = checkout.map_err(|error| Failure::Unreachable(error.message))?;
        setup::advice_for_shop(&self.fresh_session(), &checkout).await
    }

    async fn key_expires_at(&self, now: Timestamp) -> Result<Option<Timestamp>, Failure> {
        key_expiry::read(&self.api.at(now), now).await
    }

    async fn candidates(&self, source: &Source, search: &str) -> Result<Vec<Candidate>, Failure> {
        products::candidates(&self.api.fresh(), source, search).await
    }

    async fn named_records(&self, kind: RecordKind) -> Result<Vec<NamedRecord>, Failure> {
        names::read(&self.api.fresh(), kind).await
    }

    async fn plan_products(&self, request: ProductRequest<'_>) -> Result<ProductPlan, Failure> {
        new_products::plan(&self.fresh_session(), request).await
    }

    async fn create_products(&self, products: &[NewProduct]) -> Result<Vec<String>, Failure> {
        new_products::create(&self.fresh_session(), products).await
    }

    async fn link(&self, reference: &str) -> Result<Option<Url>, Failure> {
        let Some(id) = lookup::sale_id(&self.fresh_session(), reference).await? else {
            return Ok(None);
        };
        self.api.page(SALE, id).await.map(Some)
    }

    async fn find(&self, message: &Outgoing) -> Result<Option<Receipt>, Failure> {
        let session = &self.attempt(message);

        match message.message_type {
            MessageType::OrderCreated | MessageType::OrderReplaced => {
                export::find(session, message, &message.order()?).await
            }
            MessageType::PaymentReceived => payment::find(session, message).await,
            MessageType::RefundCreated => amend::find_refund(session, message).await,
            MessageType::OrderCancelled => cancel::find(session, message).await,
            MessageType::BookkeepingDue => bookkeeping::find(session, message).await,
            // These messages are simply sent again, which skips the steps that are done.
            MessageType::OrderReopened
            | MessageType::OrderAmended
            | MessageType::OrderHeld
            | MessageType::OrderReleased
            | MessageType::PaymentReversed
            | MessageType::ShippedFromShop
            | MessageType::RefundWithdrawn => Ok(None),
        }
    }

    async fn send(&self, message: &Outgoing) -> Result<Receipt, Failure> {
        let session = &self.attempt(message);

        match message.message_type {
            MessageType::OrderCreated | MessageType::OrderReplaced => {
                export::create(session, message).await
            }
            MessageType::PaymentReceived => {
                // The hold ends first, so that finding the payment proves both steps.
                amend::release_hold(session, message).await?;
                payment::enter(session, message).await
            }
            MessageType::OrderCancelled => cancel::cancel(session, message).await,
            MessageType::OrderReopened
            | MessageType::OrderAmended
            | MessageType::OrderHeld
            | MessageType::OrderReleased
            | MessageType::PaymentReversed
            | MessageType::RefundCreated
            | MessageType::RefundWithdrawn => amend::apply(session, message).await,
            MessageType::BookkeepingDue => bookkeeping::book(session, message).await,
            MessageType::ShippedFromShop => validation::validate(session, message).await,
        }
    }

    async fn advance(&self, message: &Outgoing) -> Result<Option<String>, Failure> {
        export::advance(&self.attempt(message), message).await
    }

    async fn changes(&self, query: ChangeQuery<'_>) -> Result<Changes, Failure> {
        self.api.throttle().wait().await;
        changes::list(&self.session(self.api.at(query.since)), query).await
    }

    async fn sales(&self, references: &[String]) -> Result<Vec<Sale>, Failure> {
        self.api.throttle().wait().await;
        let sales = read::sales(&self.session(self.api.clone()), references).await?;
        Ok(sales.into_iter().map(|odoo_sale| odoo_sale.sale).collect())
    }

    async fn stock(&self, progress: Progress<'_>) -> Result<Option<Stock>, Failure> {
        self.api.throttle().wait().await;
        stock::read(&self.fresh_session(), progress).await.map(Some)
    }

    async fn prices(&self, progress: Progress<'_>) -> Result<ErpPrices, Failure> {
        self.api.throttle().wait().await;
        prices::read(&self.fresh_session(), progress).await
    }
}
