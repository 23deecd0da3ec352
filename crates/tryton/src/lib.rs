//! Tryton (8.0 and later, with its module `web_shop`), reached by its REST API. An order is a sale of a web shop: the pair
//! of web shop and `web_id`, our reference, is unique in Tryton's database, and that alone makes one order one sale. A look
//! proves presence and never absence, as an earlier request may still be waiting for a lock.
//!
//! Questions and the customer's party come before the sale, so that a failure there has surely made none.

use std::sync::Arc;

use clap::{ArgMatches, Args, Command};
use connector::erp::options::GatewayOptions;
use connector::erp::payment::{Entry, entry};
use connector::erp::{Changes, Driver, Gateway, Listing, Notice, Outgoing, Pending, Verification, tax};
use connector::{Access, Failure, Receipt, Settings};
use futures_util::{FutureExt, TryFutureExt};
use model::json::Json;
use model::order::Order;
use model::time::Timestamp;

mod advance;
mod cancel;
mod catalogue;
mod changes;
mod listing;
mod options;
mod party;
mod payment;
mod refund;
mod rest;
mod sale;
#[cfg(test)]
mod tests;
mod value;

use catalogue::{Asking, Catalogue, Memory, Shelf};
use options::Options;
use rest::{Rest, Said};
use sale::{FIELDS, Mapping};

const SALE: &str = "sale.sale";
const SHOP: &str = "web.shop";

/// The models that the gateway writes.
const MODELS: [&str; 5] = [SALE, "sale.line", "party.party", "party.address", "ir.note"];

/// The TrytonDriver that a process knows, and what it remembers of them.
#[derive(Default)]
pub struct TrytonDriver {
    memory: Memory,
}

impl Driver for TrytonDriver {
    fn name(&self) -> &'static str {
        "tryton"
    }

    fn is_polled(&self) -> bool {
        true
    }

    fn declare(&self, command: Command) -> Command {
        Options::augment_args(command)
    }

    fn options(&self, given: &ArgMatches) -> Result<String, Failure> {
        Options::write(given)
    }

    fn open(&self, settings: Settings<'_>, access: &Access) -> Result<Box<dyn Gateway>, Failure> {
        let (url, key) = access.of(settings)?;
        let place = format!("{} {url} {}", settings.tenant_id, settings.options);
        Ok(Box::new(Tryton {
            rest: Rest::new(&access.client, url, key)?,
            options: Options::read(settings.options)?,
            shelf: self.memory.of(&place),
        }))
    }
}

/// The Tryton of one tenant.
struct Tryton {
    rest: Rest,
    options: Options,
    shelf: Arc<Shelf>,
}

/// The web shop whose sales they are.
#[derive(Clone, Debug, PartialEq, Eq)]
struct Shop {
    name: String,
    company: i64,
    company_name: String,
    /// The currency of the company, in which Tryton's own prices are.
    currency: String,
}

/// Tryton at the time of one attempt.
struct Session<'a> {
    rest: Rest,
    shop: Shop,
    options: &'a Options,
    shelf: &'a Shelf,
    now: Option<Timestamp>,
}

impl Tryton {
    async fn session(&self, now: Option<Timestamp>) -> Result<Session<'_>, Failure> {
        let rest = now.map_or_else(|| self.rest.clone(), |now| self.rest.at(now));
        let shop = self.shop(&rest, now).await?;
        let rest = rest.with("company", value::integer(shop.company));
        Ok(Session { rest, shop, options: &self.options, shelf: &self.shelf, now })
    }

    async fn shop(&self, rest: &Rest, now: Option<Timestamp>) -> Result<Shop, Failure> {
        let id = self.options.web_shop;
        let known = self.shelf.get(SHOP, &id.to_string(), now);
        let row = if let Some(row) = known { row } else { self.ask_for_shop(rest, now).await? };
        let text = |path: &[&str]| value::at(&row, path).and_then(Json::as_text).unwrap_or_default().to_owned();
        let company = value::id(&row, &["company", "id"]);
        let company = company.ok_or_else(|| {
            Failure::Misconfigured(format!("the user of the key does not see the company of web shop {id}"))
        })?;
        if let Some(other) = self.options.company.filter(|other| i64::from(*other) != company) {
            return Err(Failure::Misconfigured(format!(
                "web shop {id} is of company {company}, not of company {other}"
            )));
        }
        let company_name = text(&["company", "party", "name"]);
        Ok(Shop { name: text(&["name"]), company, company_name, currency: text(&["company", "currency", "code"]) })
    }

    async fn ask_for_shop(&self, rest: &Rest, now: Option<Timestamp>) -> Result<Json, Failure> {
        let id = self.options.web_shop;
        let row = rest.record(SHOP, i64::from(id), &["name", "company.party.name", "company.currency.code"]).await?;
        let Some(row) = row else {
            let rows = rest.search(SHOP, value::list([]), &["name"]).await.unwrap_or_default();
            let shops =
                rows.iter().filter_map(|row| Some(format!("{} '{}'", value::id(row, &["id"])?, row.text("name")?)));
            let shops = shops.collect::<Vec<_>>().join(", ");
            let shops =
                if shops.is_empty() { "none; check the name of the database in the URL".to_owned() } else { shops };
            return Err(Failure::Unreachable(format!("there is no web shop {id}; the user of the key sees {shops}")));
        };
        // Each company has a currency. What lacks it was read while a right was missing.
        if value::at(&row, &["company", "currency", "code"]).is_some() {
            self.shelf.put(SHOP, &id.to_string(), &row, now);
        }
        Ok(row)
    }

    /// Lets a "no" count only while Tryton shows the web shop. It hides the sales of a company that the user lacks, and reports no error.
    /// People who mend the cause add a tax or a price, so what is remembered goes.
    async fn believe(&self, failure: Failure) -> Failure {
        if !matches!(failure, Failure::Refused(_) | Failure::Conflict(_)) {
            return failure;
        }
        self.shelf.forget();
        self.session(None).await.err().unwrap_or(failure)
    }

    /// Says who answers, and whether the user of the key may do what the gateway does.
    async fn greet(&self) -> Result<String, Failure> {
        // A model that is not there is a failure of Tryton's, and could be any other.
        let session = self.session(None).await.map_err(|failure| match failure {
            Failure::NotDelivered(detail) if detail.contains("answered") => Failure::NotDelivered(format!(
                "{detail}; is the database up, and are its modules sale and web_shop activated?"
            )),
            other => other,
        })?;
        session.check_rights().await?;
        let Shop { name, company_name, .. } = &session.shop;
        Ok(format!("Tryton answers: web shop '{name}' of {company_name}, and the key may write sales"))
    }
}

impl Session<'_> {
    /// Makes sure that the user of the key may do what the gateway does. Tryton refuses what is not allowed as it refuses a bad
    /// order, and no order must be lost to a right that lacks.
    async fn check_rights(&self) -> Result<(), Failure> {
        self.require(&MODELS, &["read", "create", "write"], "Sales").await
    }

    /// Makes sure that the user of the key has these rights on these models. `group` gives them.
    async fn require(&self, models: &[&str], rights: &[&str], group: &str) -> Result<(), Failure> {
        let question = Json::object([("models", value::list(models.iter().copied().map(Json::from)))]);
        let Said::Done(access) = self.rest.call("ir.model.access", "get_access", &question).await? else {
            return Err(Failure::Misconfigured("the ERP does not tell the rights of the user of the key".to_owned()));
        };
        // Tryton answers 1 where its database has no truth values.
        let allowed = |answer: &Json| {
            answer.as_bool().unwrap_or_else(|| answer.as_number().is_some_and(|number| number.as_str() != "0"))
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

    /// The sale of a reference, as far as Tryton shows it now.
    async fn find(&self, reference: &str) -> Result<Option<Json>, Failure> {
        let domain = value::list([
            value::condition("web_shop", "=", value::integer(i64::from(self.options.web_shop))),
            value::condition("web_id", "=", Json::from(reference)),
        ]);
        Ok(self.rest.search(SALE, domain, FIELDS).await?.into_iter().next())
    }

    /// Finds the sale of an order, and makes sure that it is the same, but for the rounding of a draft.
    async fn find_order(&self, reference: &str, order: &Order) -> Result<Option<Receipt>, Failure> {
        let Some(sale) = self.find(reference).await? else { return Ok(None) };
        if self.is_cancelled(&sale).await? {
            return Err(cancelled(&sale));
        }
        sale::rounding(&sale, order)?;
        Ok(Some(Receipt::already_there(sale::name(&sale))))
    }

    async fn create(&self, delivery: &Outgoing) -> Result<Receipt, Failure> {
        let made = self.make(delivery).await;
        if let Err(Failure::Refused(text)) = &made {
            self.check_rights().await?;
            // Only some orders need further rights, such as that to make a telephone number.
            if text.contains("You are not allowed to access") {
                return Err(Failure::Misconfigured(text.clone()));
            }
        }
        made
    }

    /// The loop that is safe: look, make, and look once more when it is refused.
    async fn make(&self, delivery: &Outgoing) -> Result<Receipt, Failure> {
        let order = delivery.order()?;
        if let Some(taken) = self.find_order(&delivery.reference, &order).await? {
            return Ok(taken);
        }
        // What cannot become a sale leaves no customer behind.
        let catalogue = self.catalogue_for(&order).await?;
        let mapping = Mapping { order: &order, catalogue: &catalogue, options: self.options, shop: &self.shop };
        let code = party::code(&order, self.options.web_shop, &delivery.reference);
        let buyer = party::buyer(&self.rest, &order, &code, &catalogue.countries).await?;
        let sale = mapping.sale(&delivery.reference, delivery.document.text("occurredAt"), &buyer)?;
        match self.rest.create(SALE, &sale, FIELDS).await? {
            Said::Done(sale) => {
                sale::rounding(&sale, &order)?;
                Ok(Receipt::created(sale::name(&sale)))
            }
            // It may be refused because it is there: an earlier request, or a rival's, has been faster.
            Said::Refused(text) => match self.find_order(&delivery.reference, &order).await? {
                Some(taken) => Ok(taken),
                None => Err(Failure::Refused(text)),
            },
            Said::Missing => Err(Failure::Unreachable("the ERP has no sales at this address".to_owned())),
        }
    }

    /// A catalogue with which the order can become a sale. That it cannot counts only by fresh answers: a remembered list may lack a
    /// tax that is there by now.
    async fn catalogue_for(&self, order: &Order) -> Result<Catalogue, Failure> {
        let fitting = |catalogue: Catalogue| {
            let mapping = Mapping { order, catalogue: &catalogue, options: self.options, shop: &self.shop };
            mapping.currency().and_then(|_| mapping.lines()).map(|_| catalogue)
        };
        if let Ok(catalogue) = fitting(catalogue::gather(&self.asking(), order).await?) {
            return Ok(catalogue);
        }
        self.shelf.forget();
        fitting(catalogue::gather(&self.asking(), order).await?)
    }

    fn asking(&self) -> Asking<'_> {
        Asking { rest: &self.rest, options: self.options, shop: &self.shop, shelf: self.shelf, now: self.now }
    }
}

fn state(sale: &Json) -> &str {
    sale.text("state").unwrap_or_default()
}

fn no_id() -> Failure {
    Failure::NotDelivered("the ERP's answer has no id".to_owned())
}

/// How the failure begins that tells of a missing right.
const NO_RIGHT: &str = "the user of the key may not";

/// A 404 for a sale that a search has just shown. A proxy says it during a deploy; the search of the next attempt tells the truth.
fn not_shown() -> Failure {
    Failure::NotDelivered("the ERP answered 404 for a sale that it has just shown".to_owned())
}

fn gone() -> Failure {
    Failure::Conflict("the sale has just been deleted in the ERP".to_owned())
}

fn cancelled(sale: &Json) -> Failure {
    Failure::Conflict(format!("the sale {} was cancelled in the ERP", sale::name(sale).unwrap_or_default()))
}

impl Gateway for Tryton {
    fn verification(&self, notice: Notice) -> Verification {
        match notice {
            // Tryton makes one sale of a reference, and cancels one once.
            Notice::OrderCreated | Notice::OrderReplaced | Notice::OrderCancelled | Notice::RefundCreated => {
                Verification::LookThenSend
            }
            Notice::PaymentReceived => self.options.sales.payment_verification(),
        }
    }

    fn ping(&self, now: Timestamp) -> Pending<'_, String> {
        let _ = now;
        Box::pin(self.greet())
    }

    fn choices(&self) -> Pending<'_, Vec<String>> {
        Box::pin(async {
            let session = self.session(None).await?;
            Ok(tax::choices(&session.asking().taxes().await?, &self.options.sales.taxes))
        })
    }

    fn find<'a>(&'a self, delivery: &'a Outgoing) -> Pending<'a, Option<Receipt>> {
        Box::pin(async {
            let session = self.session(Some(delivery.now)).await?;
            match delivery.notice {
                Notice::OrderCreated | Notice::OrderReplaced => {
                    session.find_order(&delivery.reference, &delivery.order()?).await
                }
                Notice::PaymentReceived => session.find_payment(delivery).await,
                Notice::RefundCreated => session.find_refund(delivery).await,
                Notice::OrderCancelled => {
                    let sale = session.find(&delivery.reference).await?.filter(|sale| state(sale) == "cancelled");
                    Ok(sale.map(|_| Receipt::CANCELLED_BEFORE))
                }
            }
        })
    }

    fn tell<'a>(&'a self, delivery: &'a Outgoing) -> Pending<'a, Receipt> {
        Box::pin(async {
            if delivery.notice == Notice::PaymentReceived
                && matches!(entry(delivery, &self.options.sales)?, Entry::Nothing)
            {
                return Ok(Receipt::created(None));
            }
            let session = self.session(Some(delivery.now)).await?;
            let told = match delivery.notice {
                Notice::OrderCreated | Notice::OrderReplaced => session.create(delivery).await,
                Notice::OrderCancelled => session.cancel(&delivery.reference).await,
                Notice::PaymentReceived => session.pay(delivery).await,
                Notice::RefundCreated => session.refund(delivery).await,
            };
            match told {
                Ok(taken) if taken == Receipt::NOTHING_TO_CANCEL => self.session(None).await.and(Ok(taken)),
                Ok(taken) => Ok(taken),
                Err(failure) => Err(self.believe(failure).await),
            }
        })
    }

    fn changes(&self, since: Timestamp, after: i64) -> Pending<'_, Changes> {
        Box::pin(async move { self.session(None).await?.changes(since, after).await })
    }

    fn advance<'a>(&'a self, delivery: &'a Outgoing) -> Pending<'a, Option<String>> {
        Box::pin(async {
            let order = delivery.order()?;
            let session = self.session(Some(delivery.now)).await?;
            session
                .advance(&delivery.reference, &order, delivery.number)
                .or_else(|failure| self.believe(failure).map(Err))
                .await
        })
    }

    fn list<'a>(&'a self, since: Timestamp, after: Option<&'a str>) -> Pending<'a, Listing> {
        Box::pin(async move { self.session(None).await?.list(since, after).await })
    }
}
