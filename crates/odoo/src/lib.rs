//! Odoo (19 and later), reached by its JSON-2 API. An order is a sales order with an external id made of our reference, which a
//! constraint of Odoo's database keeps unique: Odoo makes it once, and answers a repeated request with the existing record.
//!
//! So every attempt is the same: look, make, compare, confirm. Questions and the customer come before the order, so that a failure
//! there has surely made none.

use clap::{ArgMatches, Args, Command};
use connector::erp::options::GatewayOptions;
use connector::erp::sale_options::Target;
use connector::erp::{Changes, Driver, Gateway, Notice, Outgoing, Pending, Verification, comparison, value};
use connector::{Access, Failure, Receipt, Settings};
use model::json::Json;
use model::money;
use model::order::Order;
use model::time::Timestamp;
use rust_decimal::Decimal;
use serde_json::json;

mod api;
mod cancel;
mod catalogue;
mod changes;
mod check;
mod customer;
mod external_id;
mod look_up;
mod options;
mod passing;
mod payment;
mod price;
mod refund;
mod sale;

use api::{Api, Said};
use catalogue::{Catalogue, Units};
use external_id::ExternalId;
use options::Options;
use passing::is_passing;
use sale::{FIELDS, Mapping};

const SALE: &str = "sale.order";

/// What says that it is too late to cancel an order.
const IS_TOO_LATE: &[&str] = &["name", "state", "locked", "delivery_status", "invoice_status", "invoice_ids"];

/// The attempts in which Odoo may refuse to confirm because an earlier one has, and its replica still shows the draft.
const MAY_BE_CONFIRMED: std::ops::Range<i32> = 2..8;

/// The attempt from which on Odoo's "no" is the last word. It says no in the same way when another request was only faster.
const LAST_WORD: i32 = 3;

/// The OdooDriver that a process knows.
pub struct OdooDriver;

impl Driver for OdooDriver {
    fn name(&self) -> &'static str {
        "odoo"
    }

    fn is_polled(&self) -> bool {
        true
    }

    fn cancels_beside_payments(&self) -> bool {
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
        let options = Options::read(settings.options)?;
        let api = Api::new(&access.client, url, &options.database, key)?;
        Ok(Box::new(Odoo { api, options, tenant: settings.tenant_id.to_owned() }))
    }
}

/// The Odoo of one tenant.
struct Odoo {
    api: Api,
    options: Options,
    /// Part of every external id, so that two tenants may share an Odoo.
    tenant: String,
}

/// Odoo at the time of one attempt.
struct Session<'a> {
    api: Api,
    options: &'a Options,
    tenant: &'a str,
}

impl Odoo {
    fn session(&self, now: Timestamp) -> Session<'_> {
        Session { api: self.api.at(now), options: &self.options, tenant: &self.tenant }
    }
}

impl Session<'_> {
    /// Finds the sales order of an order, and makes sure that it is the same, but for the rounding of a draft.
    async fn find_order(&self, reference: &str, order: &Order) -> Result<Option<Receipt>, Failure> {
        let Some(id) = self.look_up_sale(reference).await?.shown() else { return Ok(None) };
        let Some(sale) = self.api.read(SALE, id, FIELDS).await? else { return Ok(None) };
        if state(&sale) == "cancel" {
            return Err(cancelled(&sale));
        }
        sale::rounding(&sale, order)?;
        Ok(Some(Receipt::already_there(sale::name(&sale))))
    }

    async fn create(&self, delivery: &Outgoing) -> Result<Receipt, Failure> {
        let made = self.make(delivery).await;
        if let Err(Failure::Refused(_)) = made {
            self.check_rights().await?;
            // A right may have come back between Odoo's "no" and that question.
            if delivery.number >= LAST_WORD {
                return self.make(delivery).await;
            }
        }
        made
    }

    async fn make(&self, delivery: &Outgoing) -> Result<Receipt, Failure> {
        let (order, reference) = (delivery.order()?, &delivery.reference);
        if let Some(taken) = self.find_order(reference, &order).await? {
            return Ok(taken);
        }
        let catalogue = Catalogue::ask(&self.api).await?;
        let products = catalogue::products(&self.api, &order, self.options).await?;
        let units = Units::ask(&self.api, &order, &products, self.options).await?;
        let (products, units, catalogue) = (&products, &units, &catalogue);
        let mapping = Mapping { order: &order, products, units, catalogue, options: self.options };
        // What cannot become a sales order leaves no customer behind.
        let (pricelist, mut rows) = (self.pricelist(catalogue, &order.currency).await?, mapping.lines()?);
        let buyer = customer::buyer(&self.api, &order, self.tenant, delivery).await?;
        // The first line stands in the row of the order.
        rows[0].splice(0..0, mapping.head(&self.external_id(reference), delivery, &buyer, pricelist));
        let said = self.api.load(SALE, &rows).await?;
        imported(delivery, said, self.find_order(reference, &order).await)
    }

    /// The price list of a currency; `None` where the company's own currency needs none.
    async fn pricelist(&self, catalogue: &Catalogue, currency: &str) -> Result<Option<i64>, Failure> {
        if let Some(id) = catalogue.pricelist(currency, self.options).map_err(Failure::Conflict)? {
            return Ok(Some(id));
        }
        let companies = self.api.search("res.company", json!([]), &["currency_id"]).await?;
        if companies.iter().any(|company| linked_name(company, "currency_id") == Some(currency)) {
            return Ok(None);
        }
        Err(Failure::Refused(format!("the ERP has no price list in {currency}")))
    }

    /// Gives a draft its line for the rounding where it needs one, confirms it where that is wanted, and returns its name. A draft is
    /// what Odoo calls a quotation.
    async fn advance(&self, delivery: &Outgoing) -> Result<Option<String>, Failure> {
        let (order, target) = (delivery.order()?, self.options.sales.target);
        let id = self.id_of(&delivery.reference).await?.ok_or_else(not_shown)?;
        let read = async || self.api.read(SALE, id, FIELDS).await?.ok_or_else(not_shown);
        let mut sale = read().await?;
        if let Some(lacks) = sale::rounding(&sale, &order)? {
            let name = format!("sale ({})", sale::name(&sale).unwrap_or_default());
            self.add_rounding((SALE, id, &name), &delivery.reference, &comparison::rounding_line(&order, lacks))
                .await?;
            sale = read().await?;
            if let Some(lacks) = sale::rounding(&sale, &order)? {
                let name = sale::name(&sale).unwrap_or_default();
                return Err(Failure::Conflict(format!("the ERP's sale ({name}) still lacks {lacks} of its total")));
            }
        }
        let mut words = String::new();
        if target == Target::Confirmed && is_draft(&sale) {
            // Somebody else may confirm it in this moment, and then Odoo refuses: the order itself is asked.
            let said = self.api.call((SALE, "action_confirm"), &json!({"ids": [id]})).await?;
            sale = read().await?;
            if is_draft(&sale) {
                words = why_not(said)?;
                if MAY_BE_CONFIRMED.contains(&delivery.number) {
                    return Err(Failure::Unknown(format!("the ERP shows a draft, and does not confirm it: {words}")));
                }
            }
        }
        let name = sale::name(&sale);
        match state(&sale) {
            "cancel" => Err(cancelled(&sale)),
            _ if target == Target::Confirmed && is_draft(&sale) => {
                let shown = name.unwrap_or_default();
                Err(Failure::Conflict(format!("the ERP has the sale ({shown}) and does not confirm it: {words}")))
            }
            _ => Ok(name),
        }
    }

    /// Adds the only line of `rounding` to a sales order or a credit note. The line has an external id made of `reference`, so that a
    /// lost answer makes no second one.
    async fn add_rounding(
        &self,
        (model, id, name): (&str, i64, &str),
        reference: &str,
        rounding: &Order,
    ) -> Result<(), Failure> {
        let products = catalogue::products(&self.api, rounding, self.options).await?;
        let (units, catalogue) = (Units::default(), Catalogue::default());
        let (products, units, catalogue) = (&products, &units, &catalogue);
        let mapping = Mapping { order: rounding, products, units, catalogue, options: self.options };
        let amount = rounding.gross().unwrap_or_default();
        let why = |text: &str| {
            Failure::Conflict(format!("the ERP's {name} lacks a line of {amount} for the rounding: {text}"))
        };
        let rows = mapping.lines().map_err(|failure| why(&failure.to_string()))?;
        let own = ExternalId::of(&[self.tenant, "rounding", reference, &amount.to_string()]);
        let (parent, line) = if model == SALE {
            ("order_id/.id", rows.concat())
        } else {
            ("move_id/.id", refund::of_credit_note(rows.concat()))
        };
        let mut row = vec![("id", own.to_string()), (parent, id.to_string())];
        let of_line = |column: &'static str| column.split_once('/').map_or(column, |(_, own)| own);
        row.extend(line.into_iter().map(|(column, text)| (of_line(column), text)));
        match self.api.load(&format!("{model}.line"), &[row]).await? {
            Said::Done(_) => Ok(()),
            Said::Refused(text) if is_passing(&text) => Err(not_now(text)),
            Said::Refused(text) => Err(why(&text)),
        }
    }
}

/// What an import came to, by Odoo's answer and by the look for the record after it.
fn imported(delivery: &Outgoing, said: Said, found: Result<Option<Receipt>, Failure>) -> Result<Receipt, Failure> {
    match (found, said) {
        (Ok(Some(taken)), Said::Done(_)) => Ok(Receipt::created(taken.erp_reference)),
        // Another request was faster.
        (Ok(Some(taken)), Said::Refused(_)) => Ok(taken),
        (Ok(None), Said::Refused(text)) => Err(refused_at_last(delivery, text)),
        (Err(failure @ Failure::Conflict(_)), _) | (Err(failure), Said::Refused(_)) => Err(failure),
        // It is there, whatever keeps us from seeing it.
        (Err(failure), Said::Done(_)) => Err(Failure::Unknown(failure.to_string())),
        (Ok(None), Said::Done(_)) => Err(not_shown()),
    }
}

/// Odoo's "no" to an import. What passes by itself looks the same: where it is known it never counts, and else only the
/// last one does.
fn refused_at_last(delivery: &Outgoing, text: String) -> Failure {
    if delivery.number < LAST_WORD { Failure::NotDelivered(text) } else { refused_unless_passing(text) }
}

fn refused_unless_passing(text: String) -> Failure {
    if is_passing(&text) { not_now(text) } else { Failure::Refused(text) }
}

/// One huge order may meet a time-out again and again. As `unavailable` it does not make the pause of all orders long.
fn not_now(detail: String) -> Failure {
    Failure::Unavailable { detail, retry_after: None }
}

fn cancelled(sale: &Json) -> Failure {
    Failure::Conflict(format!("the sale {} was cancelled in the ERP", sale::name(sale).unwrap_or_default()))
}

fn not_shown() -> Failure {
    Failure::Unknown("the ERP does not show the record that it has taken".to_owned())
}

/// Why a button has changed nothing. After `true` it has: Odoo may answer reads from a replica, which is behind.
fn why_not(said: Said) -> Result<String, Failure> {
    match said {
        Said::Done(Json::Bool(true)) => Err(Failure::Unknown("the ERP does not show yet what it has done".to_owned())),
        Said::Done(_) => Ok("it gave no reason".to_owned()),
        Said::Refused(text) => Ok(text),
    }
}

fn state(sale: &Json) -> &str {
    sale.text("state").unwrap_or_default()
}

fn is_draft(sale: &Json) -> bool {
    ["draft", "sent"].contains(&state(sale))
}

/// The id of a linked record, which Odoo shows as its id and its name.
fn linked_id(record: &Json, field: &str) -> Option<i64> {
    value::id(record.get(field)?.as_array()?.first()?, &[])
}

/// The name of a linked record.
fn linked_name<'a>(record: &'a Json, field: &str) -> Option<&'a str> {
    record.get(field)?.as_array()?.get(1)?.as_text()
}

fn decimal(record: &Json, field: &str) -> Option<Decimal> {
    money::told(record.get(field)?.as_number()?.as_str())
}

/// Text for a field of Odoo's that holds markup.
fn html(text: &str) -> String {
    let escaped = text.replace('&', "&amp;").replace('<', "&lt;").replace('>', "&gt;");
    escaped.lines().collect::<Vec<_>>().join("<br>")
}

impl Gateway for Odoo {
    fn verification(&self, notice: Notice) -> Verification {
        match notice {
            // Odoo makes one record of an external id, and cancels an order once.
            Notice::OrderCreated | Notice::OrderReplaced | Notice::OrderCancelled | Notice::RefundCreated => {
                Verification::LookThenSend
            }
            Notice::PaymentReceived => self.options.sales.payment_verification(),
        }
    }

    fn ping(&self, now: Timestamp) -> Pending<'_, String> {
        Box::pin(async move { self.session(now).greet().await })
    }

    fn choices(&self) -> Pending<'_, Vec<String>> {
        Box::pin(async {
            let mut choices = Catalogue::ask(&self.api).await?.choices(&self.options);
            if !self.options.sales.skus.has_rounding() {
                let advice = "name a product for the rounding with --rounding-sku: without it an order waits for a person when the ERP \
                     rounds it otherwise than the shop";
                choices.push(advice.to_owned());
            }
            Ok(choices)
        })
    }

    fn find<'a>(&'a self, delivery: &'a Outgoing) -> Pending<'a, Option<Receipt>> {
        Box::pin(async {
            let session = self.session(delivery.now);
            match delivery.notice {
                Notice::OrderCreated | Notice::OrderReplaced => {
                    session.find_order(&delivery.reference, &delivery.order()?).await
                }
                Notice::PaymentReceived => session.find_payment(delivery).await,
                Notice::RefundCreated => session.find_refund(delivery).await,
                Notice::OrderCancelled => session.find_cancel(&delivery.reference).await,
            }
        })
    }

    fn tell<'a>(&'a self, delivery: &'a Outgoing) -> Pending<'a, Receipt> {
        Box::pin(async {
            let session = self.session(delivery.now);
            match delivery.notice {
                Notice::OrderCreated | Notice::OrderReplaced => session.create(delivery).await,
                Notice::OrderCancelled => session.cancel(&delivery.reference).await,
                Notice::PaymentReceived => session.pay(delivery).await,
                Notice::RefundCreated => session.refund(delivery).await,
            }
        })
    }

    fn changes(&self, since: Timestamp, after: i64) -> Pending<'_, Changes> {
        Box::pin(async move { self.session(since).changes(since, after).await })
    }

    fn advance<'a>(&'a self, delivery: &'a Outgoing) -> Pending<'a, Option<String>> {
        Box::pin(async { self.session(delivery.now).advance(delivery).await })
    }
}
