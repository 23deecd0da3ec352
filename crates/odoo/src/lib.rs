//! The connector for Odoo 17 and later.
//!
//! An order becomes a sales order with an external id derived from our reference, so a repeated
//! request returns the existing record. Every attempt is therefore the same: look up, create,
//! compare, confirm. Reads and the customer come first, so a failure there has created no order.

use std::collections::HashMap;
use std::sync::{Mutex, PoisonError};

use async_trait::async_trait;
use clap::{ArgMatches, Args, Command};
use connector::erp::mapping::{Candidate, Source};
use connector::erp::options::GatewayOptions;
use connector::erp::{
    Capabilities, ChangedSale, Changes, Driver, Gateway, MessageType, Outgoing, Verification,
    comparison, value,
};
use connector::outcome::FailureKind;
use connector::stock::{Figures, Progress};
use connector::{Access, Failure, Receipt, Settings};
use model::json::Json;
use model::money;
use model::order::Order;
use model::time::Timestamp;
use rust_decimal::Decimal;
use serde_json::{Value, json};
use url::Url;

mod api;
mod bundle;
mod cache;
mod cancel;
mod catalogue;
mod changes;
mod check;
mod confirm;
mod converge;
mod customer;
mod delivery;
mod external_id;
mod fields;
mod fiscal_position;
mod locale;
mod lock;
mod lookup;
mod options;
mod payment;
mod period;
mod posting;
mod price;
mod sale;
mod setup;
mod stock;
mod transient;
mod unassigned;
mod version;

use api::{Api, Reply, Row, Shared};
use catalogue::{Catalogue, Units};
use external_id::ExternalId;
use options::Options;
use sale::{FIELDS, Mapping};
use transient::is_transient;

const SALE: &str = "sale.order";
const SALE_LINE: &str = "sale.order.line";

/// The first attempt in which a rejection is final. Odoo reports a lost race the same way.
const FINAL_ATTEMPT: i32 = 3;

/// The driver of the ERP kind `odoo`.
#[derive(Default)]
pub struct OdooDriver {
    /// By the settings of a connection.
    connections: Mutex<HashMap<String, Shared>>,
}

impl Driver for OdooDriver {
    fn name(&self) -> &'static str {
        "odoo"
    }

    fn is_polled(&self) -> bool {
        true
    }

    fn reports_books(&self) -> bool {
        true
    }

    fn has_mappings(&self) -> bool {
        true
    }

    fn has_links(&self) -> bool {
        true
    }

    fn follows_ledger(&self) -> bool {
        true
    }

    fn cancel_may_overtake_payment(&self) -> bool {
        true
    }

    fn capabilities(&self) -> Capabilities {
        Capabilities::ALL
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
        let api = Api::new(&access.client, url, &options, key_name, key, shared)?;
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
    /// Part of every external id, so that tenants can share an Odoo.
    tenant: String,
}

/// The state of one attempt.
struct Session<'a> {
    api: Api,
    options: &'a Options,
    tenant: &'a str,
}

impl Odoo {
    fn session(&self, now: Timestamp) -> Session<'_> {
        Session {
            api: self.api.at(now),
            options: &self.options,
            tenant: &self.tenant,
        }
    }

    /// Only the first attempt of an export or a payment uses cached master data and rights.
    fn attempt(&self, delivery: &Outgoing) -> Session<'_> {
        let session = self.session(delivery.now);
        let is_routine = delivery.message_type.is_export()
            || delivery.message_type == MessageType::PaymentReceived;
        if is_routine && delivery.number == 1 {
            session
        } else {
            session.fresh()
        }
    }

    /// A session for reads that belong to no attempt.
    fn undated_session(&self) -> Session<'_> {
        Session {
            api: self.api.fresh(),
            options: &self.options,
            tenant: &self.tenant,
        }
    }
}

impl Session<'_> {
    /// A copy that reads master data and rights again.
    fn fresh(&self) -> Self {
        Session {
            api: self.api.fresh(),
            ..*self
        }
    }

    /// Finds the sales order and verifies that it matches.
    async fn find_order(
        &self,
        delivery: &Outgoing,
        order: &Order,
    ) -> Result<Option<Receipt>, Failure> {
        let Some(id) = self.lookup_sale(&delivery.reference).await?.visible() else {
            return Ok(None);
        };
        self.api
            .read(SALE, id, FIELDS)
            .await?
            .map(|sale| verified(&sale, delivery, order))
            .transpose()
    }

    /// Like [`Session::find_order`], after an import. Leaves the sale for [`Session::advance`].
    async fn find_imported(
        &self,
        delivery: &Outgoing,
        order: &Order,
        reply: &Reply,
    ) -> Result<Option<Receipt>, Failure> {
        let Some(sale) = self.read_imported(&delivery.reference, reply).await? else {
            return self.find_order(delivery, order).await;
        };
        let receipt = verified(&sale, delivery, order)?;
        self.api.cache().put(delivery.message_id.clone(), sale);
        Ok(Some(receipt))
    }

    async fn create(&self, delivery: &Outgoing) -> Result<Receipt, Failure> {
        let created = self.create_once(delivery).await;
        if created
            .as_ref()
            .is_err_and(|failure| failure.kind() == FailureKind::Rejected)
        {
            self.fresh().check_rights().await?;
            // A permission may have been restored between the rejection and the check.
            if delivery.number >= FINAL_ATTEMPT {
                return self.fresh().create_once(delivery).await;
            }
        }
        created
    }

    async fn create_once(&self, delivery: &Outgoing) -> Result<Receipt, Failure> {
        let order = delivery.order()?;
        if let Some(receipt) = self.find_order(delivery, &order).await? {
            return Ok(receipt);
        }
        let rows = match self.sale_rows(delivery, &order).await {
            // Cached master data must not decide against an order.
            Err(failure)
                if delivery.number == 1
                    && matches!(
                        failure.kind(),
                        FailureKind::Rejected | FailureKind::Conflict
                    ) =>
            {
                self.fresh().sale_rows(delivery, &order).await?
            }
            rows => rows?,
        };
        let reply = self.api.load(SALE, &rows).await?;
        let found = self.find_imported(delivery, &order, &reply).await;
        imported(delivery, reply, found)
    }

    /// The import of an order. Creates its customer.
    async fn sale_rows(&self, delivery: &Outgoing, order: &Order) -> Result<Vec<Row>, Failure> {
        let reference = &delivery.reference;
        let catalogue = Catalogue::fetch(&self.api).await?;
        let products = catalogue::products(&self.api, order, self.options).await?;
        let units = Units::fetch(&self.api, order, &products, self.options).await?;
        let products = &products;
        let units = &units;
        let catalogue = &catalogue;
        let roles = &self.bundle_roles(order, products).await?;
        let mapping = Mapping {
            order,
            products,
            roles,
            units,
            catalogue,
            options: self.options,
        };
        // Map the lines first, so that an invalid order leaves no customer behind.
        let pricelist = self.pricelist(catalogue, &order.currency).await?;
        let mut rows = mapping.lines()?;
        for (row, line) in rows.iter_mut().zip(&order.items) {
            row.extend(
                line.line_id
                    .as_ref()
                    .map(|id| ("order_line/id", self.line_id(reference, id).to_string())),
            );
        }
        let carrier = self.carrier(order).await?;
        let fiscal_position = self.fiscal_position(order).await?;
        let buyer = self.buyer(order, delivery).await?;
        let mut head = mapping.head(&self.external_id(reference), delivery, &buyer, pricelist);
        head.extend(carrier.map(|id| ("carrier_id/.id", id.to_string())));
        head.extend(fiscal_position.map(|id| ("fiscal_position_id/.id", id.to_string())));
        // The first line shares the order's row.
        rows[0].splice(0..0, head);
        Ok(rows)
    }

    /// The price list of a currency; `None` for the company's currency if it has no list.
    async fn pricelist(
        &self,
        catalogue: &Catalogue,
        currency: &str,
    ) -> Result<Option<i64>, Failure> {
        if let Some(id) = catalogue
            .pricelist(currency, self.options)
            .map_err(Failure::Conflict)?
        {
            return Ok(Some(id));
        }
        if linked_name(&self.company().await?, "currency_id") == Some(currency) {
            return Ok(None);
        }
        Err(Failure::Rejected(format!(
            "the ERP has no price list in {currency}"
        )))
    }

    /// Adds a rounding line if needed, confirms the draft (Odoo's "quotation") if configured, and
    /// returns the order's name.
    async fn advance(&self, delivery: &Outgoing) -> Result<Option<String>, Failure> {
        let order = delivery.order()?;
        let mut sale = match self.api.cache().take(&delivery.message_id) {
            Some(imported) => imported,
            None => self
                .find(&delivery.reference, FIELDS)
                .await?
                .ok_or_else(not_visible)?,
        };
        let id = value::id(&sale, &["id"]).ok_or_else(not_visible)?;
        if let Some(remainder) = sale::rounding(&sale, &order)? {
            let name = format!("sale ({})", sale::name(&sale).unwrap_or_default());
            self.add_rounding(
                SALE,
                id,
                &name,
                &delivery.reference,
                &comparison::rounding_line(&order, remainder),
            )
            .await?;
            sale = self
                .api
                .read(SALE, id, FIELDS)
                .await?
                .ok_or_else(not_visible)?;
            if let Some(remainder) = sale::rounding(&sale, &order)? {
                let name = sale::name(&sale).unwrap_or_default();
                return Err(Failure::Conflict(format!(
                    "the ERP's sale ({name}) still lacks {remainder} of its total"
                )));
            }
        }
        let is_held = delivery
            .ledger
            .as_ref()
            .map_or(order.waits_for_payment(), |ledger| ledger.stop().is_some());
        self.confirm(id, sale, delivery, &order, is_held).await
    }

    /// Presses a button of these records. `what` completes "the ERP did not".
    async fn press(
        &self,
        model: &str,
        button: &str,
        ids: &[i64],
        what: &str,
    ) -> Result<(), Failure> {
        accepted(
            self.api.call(model, button, &json!({"ids": ids})).await?,
            what,
        )
    }

    /// Writes values to these records, if there are any. `what` completes "the ERP did not".
    async fn write(
        &self,
        model: &str,
        ids: &[i64],
        values: Value,
        what: &str,
    ) -> Result<(), Failure> {
        if ids.is_empty() {
            return Ok(());
        }
        accepted(
            self.api
                .call(model, "write", &json!({"ids": ids, "vals": values}))
                .await?,
            what,
        )
    }

    /// Adds the single line of `rounding` to a sales order or credit note. Its external id makes a
    /// retry safe.
    async fn add_rounding(
        &self,
        model: &str,
        id: i64,
        name: &str,
        reference: &str,
        rounding: &Order,
    ) -> Result<(), Failure> {
        let products = catalogue::products(&self.api, rounding, self.options).await?;
        let units = Units::default();
        let catalogue = Catalogue::default();
        let products = &products;
        let units = &units;
        let catalogue = &catalogue;
        let roles = &bundle::Roles::new();
        let mapping = Mapping {
            order: rounding,
            products,
            roles,
            units,
            catalogue,
            options: self.options,
        };
        let amount = rounding.gross().unwrap_or_default();
        let why = |text: &str| {
            format!("the ERP's {name} lacks a line of {amount} for the rounding: {text}")
        };
        // The ERP has the record by now, so this is no rejection.
        let rows = mapping.lines().map_err(|failure| match failure {
            Failure::Unmapped {
                missing, detail, ..
            } => Failure::Unmapped {
                missing,
                kind: FailureKind::Conflict,
                detail: why(&detail),
            },
            other => Failure::Conflict(why(&other.to_string())),
        })?;
        let own = ExternalId::of(&[self.tenant, "rounding", reference, &amount.to_string()]);
        let (parent, line) = if model == SALE {
            ("order_id/.id", rows.concat())
        } else {
            ("move_id/.id", converge::of_credit_note(rows.concat()))
        };
        let row = [
            vec![("id", own.to_string()), (parent, id.to_string())],
            as_own_row(line),
        ]
        .concat();
        match self.api.load(&format!("{model}.line"), &[row]).await? {
            Reply::Done(_) => Ok(()),
            Reply::Rejected(text) if is_transient(&text) => Err(unavailable(text)),
            Reply::Rejected(text) => Err(Failure::Conflict(why(&text))),
        }
    }
}

/// Verifies that a sale matches its order, allowing for rounding in a draft.
fn verified(sale: &Json, delivery: &Outgoing, order: &Order) -> Result<Receipt, Failure> {
    if state(sale) == "cancel" {
        return Err(cancelled(sale));
    }
    if !has_credited_goods(delivery) {
        sale::rounding(sale, order)?;
    }
    Ok(Receipt::already_there(sale::name(sale)))
}

/// Strips the parent's field from the columns of a line, to import the line on its own.
fn as_own_row(line: Row) -> Row {
    line.into_iter()
        .map(|(column, text)| (column.split_once('/').map_or(column, |(_, own)| own), text))
        .collect()
}

/// Turns the rejection of a write into a failure. `what` completes "the ERP did not".
fn accepted(reply: Reply, what: &str) -> Result<(), Failure> {
    match reply {
        Reply::Done(_) => Ok(()),
        Reply::Rejected(text) if is_transient(&text) => Err(unavailable(text)),
        Reply::Rejected(text) => Err(Failure::Rejected(format!(
            "the ERP did not {what} (it says: {text})"
        ))),
    }
}

/// A decimal as a JSON number, which `write` needs where an import takes text.
fn number(decimal: &impl ToString) -> Value {
    serde_json::from_str(&decimal.to_string()).expect("a decimal is a JSON number")
}

/// Whether refunds may have lowered the quantities of the sale.
fn has_credited_goods(delivery: &Outgoing) -> bool {
    delivery
        .ledger
        .as_ref()
        .is_some_and(|ledger| ledger.goods().any(|(_, goods)| !goods.credited.is_zero()))
}

fn gone() -> Failure {
    Failure::Rejected("the order's sale no longer exists in the ERP".to_owned())
}

/// Combines the reply to an import with the lookup that followed it.
fn imported(
    delivery: &Outgoing,
    reply: Reply,
    found: Result<Option<Receipt>, Failure>,
) -> Result<Receipt, Failure> {
    match (found, reply) {
        (Ok(Some(receipt)), Reply::Done(_)) => Ok(Receipt::created(receipt.erp_reference)),
        // A concurrent request created it.
        (Ok(Some(receipt)), Reply::Rejected(_)) => Ok(receipt),
        (Ok(None), Reply::Rejected(text)) => Err(rejected_if_final(delivery, text)),
        (Err(failure @ Failure::Conflict(_)), _) | (Err(failure), Reply::Rejected(_)) => {
            Err(failure)
        }
        // It was created, even though the lookup failed.
        (Err(failure), Reply::Done(_)) => Err(Failure::Unknown(failure.to_string())),
        (Ok(None), Reply::Done(_)) => Err(not_visible()),
    }
}

/// Transient errors look like rejections. Known ones never count, and others only from
/// [`FINAL_ATTEMPT`] on.
fn rejected_if_final(delivery: &Outgoing, text: String) -> Failure {
    if delivery.number < FINAL_ATTEMPT {
        Failure::NotDelivered(text)
    } else {
        rejected_unless_transient(text)
    }
}

fn rejected_unless_transient(text: String) -> Failure {
    if is_transient(&text) {
        unavailable(text)
    } else {
        Failure::Rejected(text)
    }
}

/// One huge order may time out repeatedly. As "unavailable" it does not lengthen the pause of all
/// other orders.
fn unavailable(detail: String) -> Failure {
    Failure::Unavailable {
        detail,
        retry_after: None,
    }
}

fn cancelled(sale: &Json) -> Failure {
    Failure::Conflict(format!(
        "the sale {} was cancelled in the ERP",
        sale::name(sale).unwrap_or_default()
    ))
}

fn not_visible() -> Failure {
    Failure::Unknown("the ERP accepted the record, but it is not visible yet".to_owned())
}

/// Why an action had no visible effect. After `true` it did have one, and a replica is lagging.
fn rejection_reason(reply: Reply) -> Result<String, Failure> {
    match reply {
        Reply::Done(Json::Bool(true)) => Err(Failure::Unknown(
            "the ERP reported success, but the change is not visible yet".to_owned(),
        )),
        Reply::Done(_) => Ok("it gave no reason".to_owned()),
        Reply::Rejected(text) => Ok(text),
    }
}

fn state(sale: &Json) -> &str {
    sale.text("state").unwrap_or_default()
}

fn is_draft(sale: &Json) -> bool {
    ["draft", "sent"].contains(&state(sale))
}

/// The id in a many2one field, which Odoo returns as `[id, name]`.
fn linked_id(record: &Json, field: &str) -> Option<i64> {
    value::id(record.get(field)?.as_array()?.first()?, &[])
}

/// The name in a many2one field.
fn linked_name<'a>(record: &'a Json, field: &str) -> Option<&'a str> {
    record.get(field)?.as_array()?.get(1)?.as_text()
}

fn decimal(record: &Json, field: &str) -> Option<Decimal> {
    money::bounded(record.get(field)?.as_number()?.as_str())
}

/// Escapes text for an HTML field.
fn html(text: &str) -> String {
    let escaped = text
        .replace('&', "&amp;")
        .replace('<', "&lt;")
        .replace('>', "&gt;");
    escaped.lines().collect::<Vec<_>>().join("<br>")
}

#[async_trait]
impl Gateway for Odoo {
    fn verification(&self, message_type: MessageType) -> Verification {
        match message_type {
            // External ids are unique, and the other messages name a state, not a step.
            MessageType::OrderCreated
            | MessageType::OrderReplaced
            | MessageType::OrderCancelled
            | MessageType::OrderReopened
            | MessageType::OrderAmended
            | MessageType::RefundWithdrawn
            | MessageType::BookkeepingDue
            | MessageType::RefundCreated => Verification::LookupThenSend,
            MessageType::PaymentReceived => self.options.sales.payment_verification(),
        }
    }

    async fn ping(&self, now: Timestamp) -> Result<String, Failure> {
        self.session(now).fresh().check_connection().await
    }

    async fn choices(&self) -> Result<Vec<String>, Failure> {
        self.undated_session().advice().await
    }

    async fn candidates(&self, source: &Source, search: &str) -> Result<Vec<Candidate>, Failure> {
        catalogue::candidates(&self.api.fresh(), source, search).await
    }

    async fn link(&self, reference: &str) -> Result<Option<Url>, Failure> {
        let Some(id) = self.undated_session().id_of(reference).await? else {
            return Ok(None);
        };
        self.api.page(SALE, id).await.map(Some)
    }

    async fn find(&self, delivery: &Outgoing) -> Result<Option<Receipt>, Failure> {
        let session = self.attempt(delivery);
        match delivery.message_type {
            MessageType::OrderCreated | MessageType::OrderReplaced => {
                session.find_order(delivery, &delivery.order()?).await
            }
            MessageType::PaymentReceived => session.find_payment(delivery).await,
            MessageType::RefundCreated => session.find_refund(delivery).await,
            MessageType::OrderCancelled => session.find_cancel(delivery).await,
            // Sending them again skips the steps that are done.
            MessageType::OrderReopened
            | MessageType::OrderAmended
            | MessageType::RefundWithdrawn
            | MessageType::BookkeepingDue => Ok(None),
        }
    }

    async fn send(&self, delivery: &Outgoing) -> Result<Receipt, Failure> {
        let session = self.attempt(delivery);
        match delivery.message_type {
            MessageType::OrderCreated | MessageType::OrderReplaced => {
                session.create(delivery).await
            }
            MessageType::OrderCancelled => session.cancel(delivery).await,
            MessageType::OrderReopened
            | MessageType::OrderAmended
            | MessageType::RefundCreated
            | MessageType::RefundWithdrawn => session.converge(delivery).await,
            MessageType::BookkeepingDue => session.do_bookkeeping(delivery).await,
            MessageType::PaymentReceived => {
                // Before the payment, so that finding the payment proves both.
                session.release_hold(delivery).await?;
                session.pay(delivery).await
            }
        }
    }

    async fn changes(&self, since: Timestamp, after: i64) -> Result<Changes, Failure> {
        self.session(since).changes(since, after).await
    }

    async fn sales(&self, references: &[String]) -> Result<Vec<ChangedSale>, Failure> {
        self.undated_session().sales(references).await
    }

    async fn stock(&self, progress: Progress<'_>) -> Result<Option<Figures>, Failure> {
        self.undated_session().stock(progress).await.map(Some)
    }

    async fn advance(&self, delivery: &Outgoing) -> Result<Option<String>, Failure> {
        self.attempt(delivery).advance(delivery).await
    }
}
