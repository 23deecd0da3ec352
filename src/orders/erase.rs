//! Permanently removes personal data from finished orders, and keeps later commands from adding any.
//! What replays, reconciliation and accounting need is kept: ids, amounts, dates, SKUs, keys and
//! fingerprints. `docs/reference/personal-data.md` says of each column what it can hold.

use std::collections::BTreeSet;

use chrono::NaiveDate;
use diesel::prelude::*;
use model::body::Body;
use model::email;
use model::order::{Address, Discount, Order, OrderLine, OrderPayment};
use model::payment::Reversal;

use super::rows::correction;
use super::rows::order::{self, Identity, OrderRow};
use super::rows::refund::{self, Refund};
use super::rows::shipment::{self, Shipment};
use crate::access::audit_log::security::COMMAND_LINE;
use crate::access::audit_log::{Entry, record};
use crate::connections::shop::{OrderKey, events};
use crate::db::schema::{attempts, audit_log, connections, order_names, orders, outbox};
use crate::db::{self, Db, DbError};
use crate::id::{MessageId, OrderId, TenantId};
use crate::outbox::{Kind, State};
use crate::{issues, of_order, on_db, outbox as messages};

pub mod by_age;

/// Which orders to erase.
#[derive(Clone, Copy, Debug)]
pub enum EraseTarget<'a> {
    /// One order, by its id or by its reference, such as `web/1042`.
    Order(&'a str),
    /// All orders of a customer.
    Customer(Customer<'a>),
}

/// A customer, as an administrator names one.
#[derive(Clone, Copy, Debug)]
pub struct Customer<'a> {
    /// An email address, or a shop's customer id.
    pub id: &'a str,
    /// The channel whose orders count. `None` means every channel.
    pub channel: Option<&'a str>,
}

impl Customer<'_> {
    /// Whether the customer is named by an email address. That is the same person in every channel,
    /// whereas two shops can each have a customer 17.
    #[must_use]
    pub fn is_email_address(&self) -> bool {
        is_email_address(self.id)
    }

    /// Whether the orders of this channel count.
    #[must_use]
    pub fn includes(&self, channel: &str) -> bool {
        self.channel.is_none_or(|own| own == channel)
    }
}

/// Why nothing was erased.
#[derive(Debug, thiserror::Error)]
pub enum EraseError {
    /// No order matches.
    #[error("the tenant has no such order, or its personal data has already been erased")]
    Unknown,
    /// The customer id is in use in these channels, where it may belong to different people.
    #[error(
        "nothing was erased, because the channels '{}' each have a customer with this ID: choose \
         one with --channel",
        .0.join("', '")
    )]
    SeveralChannels(Vec<String>),
    /// An erasure by age is limited to a channel in which the tenant has never had an order.
    #[error("nothing was erased, because the tenant has no orders in the channel '{0}'")]
    UnknownChannel(String),
    /// The date of an erasure by age is after this one, which is the latest allowed.
    #[error(
        "nothing was erased, because --before must be at least {days} days ago; use {0} or an earlier date",
        days = by_age::MIN_AGE_DAYS
    )]
    TooRecent(NaiveDate),
    /// The data is still needed for a delivery or an open issue.
    #[error("nothing was erased, because order {order_id} is still in progress: {why}")]
    Open {
        /// The order that could not be erased: its id, or its channel and the shop's id.
        order_id: String,
        /// What is still pending.
        why: String,
    },
    /// Work on an order began while a long erasure was running.
    #[error(
        "the erasure has stopped halfway, because order {order_id} is in progress again: {why}; \
         repeat the command later to erase the remainder"
    )]
    Stopped {
        /// The first order that could not be erased.
        order_id: String,
        /// What is still pending.
        why: String,
    },
    /// A database error.
    #[error(transparent)]
    Database(#[from] DbError),
}

/// The decision in the audit log.
pub const ERASE: &str = "erase";

/// What a connection shows in place of an error that was erased.
const ERASED_ERROR: &str = "the text of this error was removed when a customer was erased";

/// Why an order that the inbox or an operator still has to deal with cannot be erased.
pub const UNPROCESSED_EVENT: &str = "it has a pending webhook event or an open issue";

/// Something that belongs to an order, and of which a part can name the customer.
pub(crate) trait Personal {
    /// The same without that part.
    #[must_use]
    fn anonymized(self) -> Self;
}

/// What may be stored of something new about an order. An erased order can still be shipped or
/// refunded, and that has to be recorded, but without a tracking number or a reason.
#[must_use]
pub(crate) fn admitted<T: Personal>(order: &OrderRow, new: T) -> T {
    if order.erased_at.is_some() {
        new.anonymized()
    } else {
        new
    }
}

/// A carrier shows the recipient to whoever has the tracking number.
impl Personal for Shipment {
    fn anonymized(self) -> Shipment {
        Shipment {
            tracking_number: None,
            tracking_url: None,
            ..self
        }
    }
}

impl Personal for Refund {
    fn anonymized(self) -> Refund {
        Refund {
            reason: None,
            ..self
        }
    }
}

impl Personal for Reversal {
    fn anonymized(self) -> Reversal {
        Reversal {
            reason: None,
            ..self
        }
    }
}

/// A free text, such as an operator's reason.
impl Personal for Option<&str> {
    fn anonymized(self) -> Self {
        None
    }
}

/// The ids of the imported orders that a target selects, including those that are erased already,
/// in ascending order.
pub fn find_orders(
    db: &mut Db,
    tenant_id: &TenantId,
    target: EraseTarget<'_>,
) -> Result<Vec<OrderId>, DbError> {
    let customer = match target {
        EraseTarget::Order(name) => {
            let found = match order::identity(name) {
                Identity::Id(order_id) => order::find(db, tenant_id, &OrderId::from(order_id))?,
                Identity::ShopOrder { .. } => order::by_reference(db, tenant_id, name)?,
            };
            return Ok(found.into_iter().map(|order| order.order_id).collect());
        }
        EraseTarget::Customer(customer) => customer,
    };

    let mut found = Vec::new();
    for order_id in orders_of_customer(db, tenant_id, customer.id)? {
        let order = order::find(db, tenant_id, &order_id)?;
        if order.is_some_and(|order| customer.includes(&order.channel)) {
            found.push(order_id);
        }
    }
    Ok(found)
}

/// Checks that no work needs an order's personal data any more.
///
/// # Errors
/// [`EraseError::Open`], which describes that work.
pub fn require_finished(
    db: &mut Db,
    tenant_id: &TenantId,
    order: &OrderRow,
) -> Result<(), EraseError> {
    match pending_work(db, tenant_id, order)? {
        Some(work) => Err(EraseError::Open {
            order_id: order.order_id.to_string(),
            why: work.describe(),
        }),
        None => Ok(()),
    }
}

/// Erases the personal data of a locked order that [is finished](require_finished), and writes the
/// reason to the audit log. Erasing an order again does no harm.
///
/// The caller erases what the features have stored about the order, in the same transaction.
pub fn erase_order(
    db: &mut Db,
    tenant_id: &TenantId,
    order: &OrderRow,
    reason: &str,
) -> Result<(), DbError> {
    let now = db.now()?;
    erase_content(db, tenant_id, order, now)?;
    erase_shipments_and_refunds(db, tenant_id, order, now)?;
    erase_messages(db, tenant_id, order)?;

    let key = OrderKey::of_issues(tenant_id, order);
    erase_reasons_and_record(db, &key, &order.order_id, reason)
}

/// Removes the texts of the last errors of a tenant's connections. Each may quote what an ERP has
/// said about a customer, and none says about which one. A connection that fails still shows that.
pub fn erase_errors_of_connections(db: &mut Db, tenant_id: &TenantId) -> Result<(), DbError> {
    use connections::{last_error, pause_reason, poll_error};

    let of_tenant = || connections::table.filter(connections::tenant_id.eq(tenant_id));
    on_db!(&mut *db, |conn| diesel::update(
        of_tenant().filter(last_error.is_not_null())
    )
    .set(last_error.eq(ERASED_ERROR))
    .execute(conn))?;
    on_db!(&mut *db, |conn| diesel::update(
        of_tenant().filter(pause_reason.is_not_null())
    )
    .set(pause_reason.eq(ERASED_ERROR))
    .execute(conn))?;
    on_db!(db, |conn| diesel::update(
        of_tenant().filter(poll_error.is_not_null())
    )
    .set(poll_error.eq(ERASED_ERROR))
    .execute(conn))?;
    Ok(())
}

/// Removes the error texts of a message's attempts. Times and outcomes are kept.
pub(super) fn erase_attempts(
    db: &mut Db,
    tenant_id: &TenantId,
    message_id: &MessageId,
) -> Result<(), DbError> {
    on_db!(db, |conn| diesel::update(
        attempts::table
            .filter(attempts::tenant_id.eq(tenant_id))
            .filter(attempts::message_id.eq(message_id))
    )
    .set(attempts::detail.eq(None::<String>))
    .execute(conn))?;
    Ok(())
}

/// Whether a text that identifies a customer is an email address, and not an opaque id.
fn is_email_address(customer: &str) -> bool {
    customer.contains('@')
}

/// The ids of a customer's orders. `customer` is the shop's customer id, or an email address.
fn orders_of_customer(
    db: &mut Db,
    tenant_id: &TenantId,
    customer: &str,
) -> Result<Vec<OrderId>, DbError> {
    let addresses = if is_email_address(customer) {
        email::spellings(customer)
    } else {
        BTreeSet::new()
    };
    let mut found = BTreeSet::new();

    // Some shops use the email address as the customer id, so each spelling is tried as an id too.
    let customer_ids = addresses.iter().map(String::as_str).chain([customer]);
    for customer_id in customer_ids {
        found.extend(on_db!(&mut *db, |conn| orders::table
            .filter(orders::tenant_id.eq(tenant_id))
            .filter(orders::customer_id.eq(customer_id))
            .select(orders::order_id)
            .load::<OrderId>(conn))?);
    }

    // Only email addresses are looked up in `order_names`. That table also holds names and order
    // numbers, which a customer id must not match.
    for address in addresses {
        found.extend(on_db!(&mut *db, |conn| order_names::table
            .filter(order_names::tenant_id.eq(tenant_id))
            .filter(order_names::name.eq(address))
            .select(order_names::order_id)
            .load::<OrderId>(conn))?);
    }

    Ok(found.into_iter().collect())
}

/// Work that still needs an order's personal data.
enum PendingWork {
    /// The ERP has rejected the order, and an operator has yet to decide.
    Rejection,
    /// The order has an open issue.
    Issue,
    /// The inbox has yet to process an event about the order.
    Event,
    /// A message of this kind is not final.
    Message(String, State),
}

impl PendingWork {
    fn describe(&self) -> String {
        match self {
            PendingWork::Rejection => {
                "the ERP rejected it, and no operator has resolved that yet".to_owned()
            }
            PendingWork::Issue | PendingWork::Event => UNPROCESSED_EVENT.to_owned(),
            PendingWork::Message(kind, state) => format!("its message '{kind}' is {state}"),
        }
    }
}

/// The work that still needs an order's personal data. `None` if the order can be erased.
fn pending_work(
    db: &mut Db,
    tenant_id: &TenantId,
    order: &OrderRow,
) -> Result<Option<PendingWork>, DbError> {
    if order.has_open_rejection() {
        return Ok(Some(PendingWork::Rejection));
    }

    let key = OrderKey::of_issues(tenant_id, order);
    if has_open_issue(db, &key)? {
        return Ok(Some(PendingWork::Issue));
    }
    if events::first_pending(db, &key)?.is_some() {
        return Ok(Some(PendingWork::Event));
    }

    let open_message: Option<(String, State)> = on_db!(db, |conn| outbox::table
        .filter(outbox::tenant_id.eq(tenant_id))
        .filter(outbox::order_id.eq(&order.order_id))
        .filter(outbox::state.eq_any(State::open()))
        .select((outbox::kind, outbox::state))
        .first(conn)
        .optional())?;
    Ok(open_message.map(|(kind, state)| PendingWork::Message(kind, state)))
}

/// Whether an order has a webhook event that the inbox has yet to process, or an open issue.
pub fn has_pending_event_or_open_issue(db: &mut Db, key: &OrderKey) -> Result<bool, DbError> {
    Ok(events::first_pending(db, key)?.is_some() || has_open_issue(db, key)?)
}

fn has_open_issue(db: &mut Db, key: &OrderKey) -> Result<bool, DbError> {
    let all = issues::of_order(db, key)?;
    Ok(all
        .iter()
        .any(|(_, state)| *state == issues::IssueState::Open))
}

/// Removes personal data from the order, and marks the order as erased so that no later update
/// restores the data.
fn erase_content(
    db: &mut Db,
    tenant_id: &TenantId,
    order: &OrderRow,
    now: db::Timestamp,
) -> Result<(), DbError> {
    let kept = anonymize(order::whole(db, tenant_id, order)?);

    on_db!(&mut *db, |conn| diesel::update(
        orders::table.find((tenant_id, &order.order_id))
    )
    .set((
        orders::customer_id.eq(&kept.customer_id),
        orders::document.eq(order::head(kept.to_json())),
        orders::version.eq(order.version + 1),
        orders::updated_at.eq(now),
        orders::erased_at.eq(now),
    ))
    .execute(conn))?;

    order::replace_content(db, tenant_id, order, &kept)
}

/// Removes tracking numbers from the shipments and free text from the refunds and reversals.
fn erase_shipments_and_refunds(
    db: &mut Db,
    tenant_id: &TenantId,
    order: &OrderRow,
    now: db::Timestamp,
) -> Result<(), DbError> {
    for row in shipment::of_orders(db, tenant_id, &[&order.order_id])? {
        let shipment: Shipment = order::read(&row.document)?;
        shipment::replace(db, &row, &shipment.anonymized(), now)?;
    }

    for row in refund::including_withdrawn(db, tenant_id, &order.order_id)? {
        let refund: Refund = order::read(&row.document)?;
        refund::replace(db, &row, &refund.anonymized())?;
    }

    for row in correction::of_order(db, tenant_id, order)? {
        if let Some(entry) = row.reversal()? {
            correction::replace(db, &row, &entry.reversal.anonymized())?;
        }
    }
    Ok(())
}

/// The order without personal data. Every field is listed, so that a new one does not compile until
/// it is handled here.
fn anonymize(order: Order) -> Order {
    let extensions = ledger::tax::facts_only(&order);

    Order {
        // Some shops use the email address as the id.
        customer_id: order.customer_id.filter(|id| !is_email_address(id)),
        customer: None,
        currency: order.currency,
        items: order.items.into_iter().map(anonymize_line).collect(),
        prices_include_tax: order.prices_include_tax,
        totals: order.totals,
        discounts: order
            .discounts
            .into_iter()
            .map(anonymize_discount)
            .collect(),
        billing_address: order.billing_address.map(country_only),
        shipping_address: order.shipping_address.map(country_only),
        payment: order.payment.map(anonymize_payment),
        channel: order.channel,
        external_order_id: order.external_order_id,
        external_order_number: order.external_order_number,
        placed_at: order.placed_at,
        note: None,
        extensions,
    }
}

/// The line without its attributes, because an attribute may be an engraved name.
fn anonymize_line(line: OrderLine) -> OrderLine {
    OrderLine {
        attributes: Vec::new(),
        line_id: line.line_id,
        parent_line_id: line.parent_line_id,
        kind: line.kind,
        sku: line.sku,
        variant_id: line.variant_id,
        name: line.name,
        qty: line.qty,
        unit: line.unit,
        price_base_qty: line.price_base_qty,
        unit_price: line.unit_price,
        total: line.total,
        taxes: line.taxes,
    }
}

/// The discount without its code, because a code may be personal.
fn anonymize_discount(discount: Discount) -> Discount {
    let Discount {
        code: _,
        kind,
        amount,
        tax_amount,
        applies_to,
    } = discount;

    Discount {
        code: None,
        kind,
        amount,
        tax_amount,
        applies_to,
    }
}

/// The payment unchanged, because accounting needs all of it. The fields are listed so that a new
/// one does not compile until somebody has decided whether it is personal.
fn anonymize_payment(payment: OrderPayment) -> OrderPayment {
    let OrderPayment {
        method,
        status,
        reference,
        amount,
        hold_until_paid,
    } = payment;

    OrderPayment {
        method,
        status,
        reference,
        amount,
        hold_until_paid,
    }
}

/// The address with nothing but its country, which is kept because the tax depends on it.
fn country_only(address: Address) -> Address {
    Address {
        country: address.country,
        first_name: None,
        last_name: None,
        company: None,
        lines: Vec::new(),
        city: None,
        postal_code: None,
        region: None,
        pickup_point_id: None,
        phone: None,
    }
}

/// Removes the content of the order's messages, and the error texts of their attempts. Both may
/// name the customer. Times and outcomes are kept.
fn erase_messages(db: &mut Db, tenant_id: &TenantId, order: &OrderRow) -> Result<(), DbError> {
    let enqueued: Vec<(MessageId, String, db::Timestamp)> = on_db!(&mut *db, |conn| outbox::table
        .filter(outbox::tenant_id.eq(tenant_id))
        .filter(outbox::order_id.eq(&order.order_id))
        .select((outbox::message_id, outbox::kind, outbox::created_at))
        .load(conn))?;

    for (message_id, kind, created_at) in enqueued {
        let payload_without_content = match Kind::from_text(&kind) {
            Some(kind) => {
                messages::payload(kind, &order.order_id, &order.reference, created_at, &[])
            }
            // The payload of a kind that only a newer version knows cannot be rebuilt.
            None => "{}".to_owned(),
        };
        on_db!(&mut *db, |conn| diesel::update(
            outbox::table.find((tenant_id, &message_id))
        )
        .set(outbox::payload.eq(payload_without_content))
        .execute(conn))?;

        erase_attempts(db, tenant_id, &message_id)?;
    }

    Ok(())
}

/// Removes from the audit log the reasons that operators gave for their decisions about an order,
/// imported or not, and records the erasure there. `name` is what the entry calls the order.
pub fn erase_reasons_and_record(
    db: &mut Db,
    key: &OrderKey,
    name: &str,
    reason: &str,
) -> Result<(), DbError> {
    // Who decided what, and when, is kept. So is the reason for an earlier erasure.
    let decisions = of_order!(audit_log, key).filter(audit_log::decision.ne(ERASE));
    on_db!(&mut *db, |conn| diesel::update(decisions)
        .set(audit_log::reason.eq(None::<String>))
        .execute(conn))?;

    let id = uuid::Uuid::new_v4().simple().to_string();
    let entry = Entry {
        tenant_id: &key.tenant_id,
        decision_id: &format!("erase_{id}"),
        target: name,
        order: Some(key),
        who: COMMAND_LINE,
        decision: ERASE,
        erp_reference: None,
        reason: Some(reason),
        trace_id: &id,
        now: db.now()?,
    };
    record(db, &entry)
}
