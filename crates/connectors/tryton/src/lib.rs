//! The connector for Tryton 8.0 and later with the `web_shop` module.
//!
//! Each order becomes a sales order whose `web_id` is our reference. Tryton's database keeps that
//! value unique within a web shop, which prevents duplicates. A lookup can prove that a sales order
//! exists but never that it doesn't, because an earlier request may still be waiting for a lock.
//!
//! An export does its reads and sets up the customer's party first, so a failure in those steps
//! never leaves a sales order behind.

use std::sync::Arc;

use async_trait::async_trait;
use clap::{ArgMatches, Args, Command};
use connector::erp::mapping::{Candidate, Source};
use connector::erp::options::GatewayOptions;
use connector::erp::payment::{Entry, entry};
use connector::erp::{
    Capabilities, ChangeQuery, Changes, Driver, Gateway, Listing, MessageType, Outgoing,
    Verification, tax, unsupported,
};
use connector::outcome::FailureKind;
use connector::stock::{Progress, Stock};
use connector::{Access, Failure, Receipt, Settings};
use futures_util::{FutureExt, TryFutureExt};
use ledger::sale::Sale;
use model::json::Json;
use model::order::Order;
use model::time::Timestamp;
use url::Url;

mod advance;
mod cancel;
mod catalogue;
mod changes;
mod listing;
mod options;
mod party;
mod payment;
mod read;
mod refund;
mod rest;
mod returns;
mod sale;
mod stock;
#[cfg(test)]
mod tests;
mod units;
mod value;

use catalogue::{Cache, Caches, Catalogue, Fetcher};
use options::Options;
use rest::{Reply, Rest};
use sale::{FIELDS, Mapping};

const SALE: &str = "sale.sale";
const SHOP: &str = "web.shop";

/// The models that the gateway writes.
const MODELS: [&str; 5] = [SALE, "sale.line", "party.party", "party.address", "ir.note"];

/// The driver of the ERP kind `tryton`. It holds the master data caches.
#[derive(Default)]
pub struct TrytonDriver {
    caches: Caches,
}

impl Driver for TrytonDriver {
    fn name(&self) -> &'static str {
        "tryton"
    }

    fn product_name(&self) -> Option<&'static str> {
        Some("Tryton")
    }

    fn is_polled(&self) -> bool {
        true
    }

    fn has_mappings(&self) -> bool {
        true
    }

    fn has_links(&self) -> bool {
        true
    }

    fn capabilities(&self, _: &str) -> Capabilities {
        // A confirmed sale is read-only in Tryton.
        Capabilities {
            reopens: true,
            ships_refunded_goods: true,
            reports_shipments: true,
            ..Capabilities::default()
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
        let place = format!("{} {url} {}", settings.tenant_id, settings.options);
        let mut options = Options::read(settings.options)?;
        options.sales.apply(settings.mappings)?;
        Ok(Box::new(Tryton {
            rest: Rest::new(&access.client.redacting_url(&url), url, key_name, key)?,
            options,
            cache: self.caches.of(&place),
        }))
    }
}

/// The gateway to one tenant's Tryton.
struct Tryton {
    rest: Rest,
    options: Options,
    cache: Arc<Cache>,
}

/// The web shop that owns the sales.
#[derive(Clone, Debug, PartialEq, Eq)]
struct Shop {
    name: String,
    company: i64,
    company_name: String,
    /// The company's currency, which Tryton's list prices are in.
    currency: String,
}

/// The state of one attempt.
struct Session<'a> {
    rest: Rest,
    shop: Shop,
    options: &'a Options,
    cache: &'a Cache,
    now: Option<Timestamp>,
}

impl Tryton {
    async fn session(&self, now: Option<Timestamp>) -> Result<Session<'_>, Failure> {
        let rest = now.map_or_else(|| self.rest.clone(), |now| self.rest.at(now));
        let shop = self.shop(&rest, now).await?;
        let rest = rest.with("company", value::integer(shop.company));
        Ok(Session {
            rest,
            shop,
            options: &self.options,
            cache: &self.cache,
            now,
        })
    }

    async fn shop(&self, rest: &Rest, now: Option<Timestamp>) -> Result<Shop, Failure> {
        let id = self.options.web_shop;
        let known = self.cache.get(SHOP, &id.to_string(), now);
        let row = if let Some(row) = known {
            row
        } else {
            self.fetch_shop(rest, now).await?
        };
        let text = |path: &[&str]| {
            value::at(&row, path)
                .and_then(Json::as_text)
                .unwrap_or_default()
                .to_owned()
        };
        let company = value::id(&row, &["company", "id"]);
        let company = company.ok_or_else(|| {
            Failure::Misconfigured(format!(
                "the API user does not see the company of web shop {id}"
            ))
        })?;
        if let Some(other) = self
            .options
            .company
            .filter(|other| i64::from(*other) != company)
        {
            return Err(Failure::Misconfigured(format!(
                "web shop {id} belongs to company {company}, not to company {other}"
            )));
        }
        let company_name = text(&["company", "party", "name"]);
        Ok(Shop {
            name: text(&["name"]),
            company,
            company_name,
            currency: text(&["company", "currency", "code"]),
        })
    }

    async fn fetch_shop(&self, rest: &Rest, now: Option<Timestamp>) -> Result<Json, Failure> {
        let id = self.options.web_shop;
        let row = rest
            .record(
                SHOP,
                i64::from(id),
                &["name", "company.party.name", "company.currency.code"],
            )
            .await?;
        let Some(row) = row else {
            let rows = rest
                .search(SHOP, value::list([]), &["name"])
                .await
                .unwrap_or_default();
            let shops = rows.iter().filter_map(|row| {
                Some(format!(
                    "{} '{}'",
                    value::id(row, &["id"])?,
                    row.text("name")?
                ))
            });
            let shops = shops.collect::<Vec<_>>().join(", ");
            let shops = if shops.is_empty() {
                "none; check the name of the database in the URL".to_owned()
            } else {
                shops
            };
            return Err(Failure::Unreachable(format!(
                "there is no web shop {id}; the API user sees {shops}"
            )));
        };
        // Every company has a currency. Do not cache a row that lacks it for want of a permission.
        if value::at(&row, &["company", "currency", "code"]).is_some() {
            self.cache.put(SHOP, &id.to_string(), &row, now);
        }
        Ok(row)
    }

    /// Trusts a rejection only if the web shop is still visible: Tryton silently hides the sales of
    /// a company that the user lacks. Also clears the cache, since the fix is often a new tax or
    /// price.
    async fn verify_rejection(&self, failure: Failure) -> Failure {
        if !matches!(
            failure.kind(),
            FailureKind::Rejected | FailureKind::Conflict
        ) {
            return failure;
        }
        self.cache.clear();
        self.session(None).await.err().unwrap_or(failure)
    }

    /// Verifies the connection and the permissions, and describes the instance.
    async fn check_connection(&self) -> Result<String, Failure> {
        // Tryton reports a missing model like any other internal error.
        let session = self.session(None).await.map_err(|failure| match failure {
            Failure::NotDelivered(detail) => Failure::NotDelivered(format!(
                "{detail}; is the database up, and are its modules sale and web_shop activated?"
            )),
            other => other,
        })?;
        session.check_rights().await?;
        let Shop {
            name, company_name, ..
        } = &session.shop;
        Ok(format!(
            "Tryton is reachable: web shop '{name}' of {company_name}, and the key may write sales"
        ))
    }
}

impl Session<'_> {
    /// Tryton reports a missing permission like an invalid order, and no order may be rejected for
    /// that.
    async fn check_rights(&self) -> Result<(), Failure> {
        self.require(&MODELS, &["read", "create", "write"], "Sales")
            .await
    }

    /// Verifies that the API user has `rights` on `models`. `group` is suggested if not.
    async fn require(&self, models: &[&str], rights: &[&str], group: &str) -> Result<(), Failure> {
        let query = Json::object([(
            "models",
            value::list(models.iter().copied().map(Json::from)),
        )]);
        let Reply::Done(access) = self
            .rest
            .call("ir.model.access", "get_access", &query)
            .await?
        else {
            return Err(Failure::Misconfigured(
                "could not read the permissions of the API user".to_owned(),
            ));
        };
        // On a database without booleans, Tryton returns 1.
        let allowed = |response: &Json| {
            response.as_bool().unwrap_or_else(|| {
                response
                    .as_number()
                    .is_some_and(|number| number.as_str() != "0")
            })
        };
        for model in models {
            for right in rights {
                if !value::at(&access, &[model, right]).is_some_and(allowed) {
                    return Err(Failure::Misconfigured(format!(
                        "{NO_RIGHT} {right} {model}; add the group {group} to it"
                    )));
                }
            }
        }
        Ok(())
    }

    /// Reads the sale of a reference.
    async fn find(&self, reference: &str) -> Result<Option<Json>, Failure> {
        let domain = value::list([
            value::condition(
                "web_shop",
                "=",
                value::integer(i64::from(self.options.web_shop)),
            ),
            value::condition("web_id", "=", Json::from(reference)),
        ]);
        Ok(self
            .rest
            .search(SALE, domain, FIELDS)
            .await?
            .into_iter()
            .next())
    }

    /// Finds the sale and verifies that it matches, allowing for rounding in a draft.
    async fn find_order(&self, reference: &str, order: &Order) -> Result<Option<Receipt>, Failure> {
        let Some(sale) = self.find(reference).await? else {
            return Ok(None);
        };
        if self.is_cancelled(&sale).await? {
            return Err(cancelled(&sale));
        }
        sale::rounding(&sale, order)?;
        Ok(Some(Receipt::already_there(sale::name(&sale))))
    }

    async fn create(&self, delivery: &Outgoing) -> Result<Receipt, Failure> {
        let created = self.create_once(delivery).await;
        if let Err(
            Failure::Rejected(text)
            | Failure::Unmapped {
                kind: FailureKind::Rejected,
                detail: text,
                ..
            },
        ) = &created
        {
            self.check_rights().await?;
            // Some orders need further permissions, such as creating a phone number.
            if text.contains("You are not allowed to access") {
                return Err(Failure::Misconfigured(text.clone()));
            }
        }
        created
    }

    /// Looks up, creates, and looks up again after a rejection.
    async fn create_once(&self, delivery: &Outgoing) -> Result<Receipt, Failure> {
        let order = delivery.order()?;
        if let Some(receipt) = self.find_order(&delivery.reference, &order).await? {
            return Ok(receipt);
        }
        // Map the lines first, so that an invalid order leaves no customer behind.
        let catalogue = self.catalogue_for(&order).await?;
        let mapping = Mapping {
            order: &order,
            catalogue: &catalogue,
            options: self.options,
            shop: &self.shop,
        };
        let code = party::code(&order, self.options.web_shop, &delivery.reference);
        let buyer = party::buyer(&self.rest, &order, &code, &catalogue.countries).await?;
        let sale = mapping.sale(&delivery.reference, delivery.content.occurred_at, &buyer)?;
        match self.rest.create(SALE, &sale, FIELDS).await? {
            Reply::Done(sale) => {
                sale::rounding(&sale, &order)?;
                Ok(Receipt::created(sale::name(&sale)))
            }
            // It may be rejected as a duplicate of an earlier or concurrent request.
            Reply::Rejected(text) => match self.find_order(&delivery.reference, &order).await? {
                Some(receipt) => Ok(receipt),
                None => Err(Failure::Rejected(text)),
            },
            Reply::Missing => Err(Failure::Unreachable(
                "the ERP has no sales endpoint at this URL".to_owned(),
            )),
        }
    }

    /// Fetches master data that the order can be mapped with. A failure counts only on fresh data,
    /// because the cache may lack a new tax.
    async fn catalogue_for(&self, order: &Order) -> Result<Catalogue, Failure> {
        let fitting = |catalogue: Catalogue| {
            let mapping = Mapping {
                order,
                catalogue: &catalogue,
                options: self.options,
                shop: &self.shop,
            };
            mapping
                .currency()
                .and_then(|_| mapping.lines())
                .map(|_| catalogue)
        };
        if let Ok(catalogue) = fitting(catalogue::fetch(&self.fetcher(), order).await?) {
            return Ok(catalogue);
        }
        self.cache.clear();
        fitting(catalogue::fetch(&self.fetcher(), order).await?)
    }

    fn fetcher(&self) -> Fetcher<'_> {
        Fetcher {
            rest: &self.rest,
            options: self.options,
            shop: &self.shop,
            cache: self.cache,
            now: self.now,
        }
    }
}

fn state(sale: &Json) -> &str {
    sale.text("state").unwrap_or_default()
}

fn no_id() -> Failure {
    Failure::NotDelivered("the ERP's response has no id".to_owned())
}

/// The prefix of the message about a missing permission.
const NO_RIGHT: &str = "the API user may not";

/// A 404 for a sale that a search has just returned, as from a proxy during a deploy.
fn not_visible() -> Failure {
    Failure::NotDelivered("the ERP returned 404 for a sale that it has just listed".to_owned())
}

fn gone() -> Failure {
    Failure::Conflict("the sales order has just been deleted in the ERP".to_owned())
}

fn cancelled(sale: &Json) -> Failure {
    Failure::Conflict(format!(
        "the sales order {} was cancelled in the ERP",
        sale::name(sale).unwrap_or_default()
    ))
}

#[async_trait]
impl Gateway for Tryton {
    fn verification(&self, message_type: MessageType) -> Verification {
        match message_type {
            // References are unique, and cancelling and reopening are idempotent.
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
        let _ = now;
        self.check_connection().await
    }

    async fn choices(&self) -> Result<Vec<String>, Failure> {
        let session = self.session(None).await?;
        let fetcher = session.fetcher();

        let mut choices = tax::choices(&fetcher.taxes().await?, &self.options.sales.taxes);
        choices.extend(fetcher.revenue_account_advice().await?);
        Ok(choices)
    }

    async fn candidates(&self, source: &Source, search: &str) -> Result<Vec<Candidate>, Failure> {
        self.session(None)
            .await?
            .fetcher()
            .candidates(source, search)
            .await
    }

    async fn link(&self, reference: &str) -> Result<Option<Url>, Failure> {
        let sale = self.session(None).await?.find(reference).await?;
        Ok(sale.and_then(|sale| self.rest.web_page(SALE, value::id(&sale, &["id"])?)))
    }

    async fn find(&self, delivery: &Outgoing) -> Result<Option<Receipt>, Failure> {
        let session = self.session(Some(delivery.now)).await?;
        match delivery.message_type {
            MessageType::OrderCreated | MessageType::OrderReplaced => {
                session
                    .find_order(&delivery.reference, &delivery.order()?)
                    .await
            }
            MessageType::PaymentReceived => session.find_payment(delivery).await,
            MessageType::RefundCreated => session.find_refund(delivery).await,
            MessageType::OrderReopened
            | MessageType::OrderAmended
            | MessageType::OrderHeld
            | MessageType::OrderReleased
            | MessageType::PaymentReversed
            | MessageType::RefundWithdrawn
            | MessageType::ShippedFromShop
            | MessageType::BookkeepingDue => Ok(None),
            MessageType::OrderCancelled => {
                let sale = session
                    .find(&delivery.reference)
                    .await?
                    .filter(|sale| state(sale) == "cancelled");
                Ok(sale.map(|_| Receipt::CANCELLED_BEFORE))
            }
        }
    }

    async fn send(&self, delivery: &Outgoing) -> Result<Receipt, Failure> {
        // Before the payment, so that finding the payment proves both.
        if delivery.message_type == MessageType::PaymentReceived && delivery.content.releases_hold {
            self.session(Some(delivery.now))
                .await?
                .release_hold(delivery)
                .await?;
        }
        if delivery.message_type == MessageType::PaymentReceived
            && matches!(entry(delivery, &self.options.sales)?, Entry::Nothing)
        {
            return Ok(Receipt::created(None));
        }
        let session = self.session(Some(delivery.now)).await?;
        let result = match delivery.message_type {
            MessageType::OrderCreated | MessageType::OrderReplaced => {
                session.create(delivery).await
            }
            MessageType::OrderCancelled => session.cancel(&delivery.reference).await,
            MessageType::PaymentReceived => session.pay(delivery).await,
            MessageType::RefundCreated => session.refund(delivery).await,
            MessageType::OrderReopened => session.reopen(delivery).await,
            other @ (MessageType::OrderAmended
            | MessageType::OrderHeld
            | MessageType::OrderReleased
            | MessageType::PaymentReversed
            | MessageType::RefundWithdrawn
            | MessageType::ShippedFromShop
            | MessageType::BookkeepingDue) => Err(unsupported(other)),
        };
        match result {
            Ok(receipt) if receipt == Receipt::NOTHING_TO_CANCEL => {
                self.session(None).await.and(Ok(receipt))
            }
            Ok(receipt) => Ok(receipt),
            Err(failure) => Err(self.verify_rejection(failure).await),
        }
    }

    async fn changes(&self, query: ChangeQuery<'_>) -> Result<Changes, Failure> {
        self.session(None).await?.changes(query).await
    }

    async fn sales(&self, references: &[String]) -> Result<Vec<Sale>, Failure> {
        self.session(None).await?.sales(references).await
    }

    async fn stock(&self, progress: Progress<'_>) -> Result<Option<Stock>, Failure> {
        self.session(None).await?.stock(progress).await.map(Some)
    }

    async fn advance(&self, delivery: &Outgoing) -> Result<Option<String>, Failure> {
        let order = delivery.order()?;
        let session = self.session(Some(delivery.now)).await?;
        session
            .advance(&delivery.reference, &order, delivery.number)
            .or_else(|failure| self.verify_rejection(failure).map(Err))
            .await
    }

    async fn list(&self, since: Timestamp, after: Option<&str>) -> Result<Listing, Failure> {
        self.session(None).await?.list(since, after).await
    }
}
