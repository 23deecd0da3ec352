//! Permanently removes personal data from finished orders. What replays, reconciliation and
//! accounting need is kept: ids, amounts, dates, SKUs, keys and fingerprints.

use std::collections::BTreeSet;

use diesel::prelude::*;
use model::body::Body;
use model::email;
use model::order::{Address, Discount, Order, OrderLine, OrderPayment};

use super::rows::order::{self, OrderRow};
use super::rows::refund::{self, Refund};
use super::rows::shipment::{self, Shipment};
use crate::access::audit_log::{Entry, record};
use crate::connections::shop::{OrderKey, events};
use crate::db::schema::{attempts, audit_log, operations, order_names, orders, outbox};
use crate::db::{self, Db, DbError};
use crate::id::{OrderId, TenantId};
use crate::outbox::{Kind, State};
use crate::{issues, on_db, outbox as messages};

/// Which orders to erase.
#[derive(Clone, Copy, Debug)]
pub enum EraseTarget<'a> {
    /// One order, by its id.
    Order(&'a OrderId),
    /// All orders of a customer, by the shop's customer id or by email address.
    Customer(&'a str),
}

/// Why nothing was erased.
#[derive(Debug, thiserror::Error)]
pub enum EraseError {
    /// No order matches.
    #[error("the tenant has no such order")]
    Unknown,
    /// The data is still needed for a delivery or an open issue.
    #[error("nothing was erased, because order {order_id} is still in progress: {why}")]
    Open {
        /// The order that could not be erased.
        order_id: String,
        /// What is still pending.
        why: String,
    },
    /// A database error.
    #[error(transparent)]
    Database(#[from] DbError),
}

/// The decision in the audit log.
const ERASE: &str = "erase";

/// Why an order that the inbox or an operator still has to deal with cannot be erased.
pub const UNPROCESSED_EVENT: &str = "a webhook event or an issue about it is not dealt with yet";

/// Erases the personal data of the selected orders, inside the caller's transaction, and writes the
/// reason to the audit log. Returns the orders, which are locked. Erasing an order again does no harm.
///
/// The caller erases what the features have stored about those orders, in the same transaction.
///
/// # Errors
/// An [`EraseError`]. One order that is still in progress keeps all of them from being erased.
pub fn erase_orders(
    db: &mut Db,
    tenant_id: &TenantId,
    target: EraseTarget<'_>,
    reason: &str,
) -> Result<Vec<OrderRow>, EraseError> {
    let found = match target {
        EraseTarget::Order(order_id) => vec![order_id.clone()],
        EraseTarget::Customer(customer) => orders_of_customer(db, tenant_id, customer)?,
    };

    // Every command locks an order before it queues a message for it. So with these locks, no new
    // work can begin between the check and the erasure.
    let order_ids: Vec<&OrderId> = found.iter().collect();
    let orders = order::lock_all(db, tenant_id, &order_ids)?;
    if orders.is_empty() {
        return Err(EraseError::Unknown);
    }

    for order in &orders {
        if let Some(why) = pending_work(db, tenant_id, order)? {
            return Err(EraseError::Open {
                order_id: order.order_id.to_string(),
                why,
            });
        }
    }

    let now = db.now()?;
    for order in &orders {
        erase_content(db, tenant_id, order, now)?;
        erase_shipments_and_refunds(db, tenant_id, order, now)?;
        erase_messages(db, tenant_id, order)?;
        erase_reasons_of_operators(db, tenant_id, order)?;
        record_in_audit_log(db, tenant_id, &order.order_id, reason, now)?;
    }

    Ok(orders)
}

/// Whether a text that identifies a customer is an email address, and not an opaque id.
#[must_use]
pub fn is_email_address(customer: &str) -> bool {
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
        found.extend(on_db!(&mut *db, conn => orders::table
            .filter(orders::tenant_id.eq(tenant_id))
            .filter(orders::customer_id.eq(customer_id))
            .select(orders::order_id)
            .load::<OrderId>(conn))?);
    }

    // Only email addresses are looked up in `order_names`. That table also holds names and order
    // numbers, which a customer id must not match.
    for address in addresses {
        found.extend(on_db!(&mut *db, conn => order_names::table
            .filter(order_names::tenant_id.eq(tenant_id))
            .filter(order_names::name.eq(address))
            .select(order_names::order_id)
            .load::<OrderId>(conn))?);
    }

    Ok(found.into_iter().collect())
}

/// Describes the work that still needs an order's personal data. `None` if the order can be erased.
fn pending_work(
    db: &mut Db,
    tenant_id: &TenantId,
    order: &OrderRow,
) -> Result<Option<String>, DbError> {
    if order.has_open_rejection() {
        let why = "the ERP rejected it, and no operator has resolved that yet";
        return Ok(Some(why.to_owned()));
    }

    if has_pending_event_or_open_issue(db, &OrderKey::of_issues(tenant_id, order))? {
        return Ok(Some(UNPROCESSED_EVENT.to_owned()));
    }

    let open_message: Option<(String, State)> = on_db!(db, conn => outbox::table
        .filter(outbox::tenant_id.eq(tenant_id))
        .filter(outbox::order_id.eq(&order.order_id))
        .filter(outbox::state.eq_any(State::open()))
        .select((outbox::kind, outbox::state))
        .first(conn)
        .optional())?;
    Ok(open_message.map(|(kind, state)| format!("its message '{kind}' is {state}")))
}

/// Whether an order has a webhook event that the inbox has yet to process, or an open issue.
fn has_pending_event_or_open_issue(db: &mut Db, key: &OrderKey) -> Result<bool, DbError> {
    if events::first_pending(db, key)?.is_some() {
        return Ok(true);
    }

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

    on_db!(&mut *db, conn => diesel::update(orders::table.find((tenant_id, &order.order_id)))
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
        let kept = Shipment {
            tracking_number: None,
            tracking_url: None,
            ..shipment
        };
        shipment::replace(db, &row, &kept, now)?;
    }

    for row in refund::including_withdrawn(db, tenant_id, &order.order_id)? {
        let refund: Refund = order::read(&row.document)?;
        let kept = Refund {
            reason: None,
            ..refund
        };
        refund::replace(db, &row, &kept)?;
    }

    order::reversals::erase_reasons(db, tenant_id, order)
}

/// The order without personal data. Every field is listed, so that a new one does not compile until
/// it is handled here.
fn anonymize(order: Order) -> Order {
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
        extensions: None,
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
    }
}

/// Removes the content of the order's messages, and the error texts of their attempts. Both may
/// name the customer. Times and outcomes are kept.
fn erase_messages(db: &mut Db, tenant_id: &TenantId, order: &OrderRow) -> Result<(), DbError> {
    let enqueued: Vec<(String, String, db::Timestamp)> = on_db!(&mut *db, conn => outbox::table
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
        on_db!(&mut *db, conn => diesel::update(outbox::table.find((tenant_id, &message_id)))
            .set(outbox::payload.eq(payload_without_content))
            .execute(conn))?;

        on_db!(&mut *db, conn => diesel::update(attempts::table
            .filter(attempts::tenant_id.eq(tenant_id))
            .filter(attempts::message_id.eq(&message_id)))
            .set(attempts::detail.eq(None::<String>))
            .execute(conn))?;
    }

    Ok(())
}

/// Removes from the audit log the reasons that operators gave for their decisions about the order,
/// because a reason may name the customer.
fn erase_reasons_of_operators(
    db: &mut Db,
    tenant_id: &TenantId,
    order: &OrderRow,
) -> Result<(), DbError> {
    // The decisions about one of the order's operations.
    let operations_of_order = operations::table
        .filter(operations::tenant_id.eq(tenant_id))
        .filter(operations::order_id.eq(&order.order_id))
        .select(operations::operation_id);
    on_db!(&mut *db, conn => diesel::update(audit_log::table
        .filter(audit_log::tenant_id.eq(tenant_id))
        .filter(audit_log::target_operation_id.eq_any(operations_of_order)))
        .set(audit_log::reason.eq(None::<String>))
        .execute(conn))?;

    // The decisions about the order itself. The reason for an earlier erasure is kept.
    on_db!(db, conn => diesel::update(audit_log::table
        .filter(audit_log::tenant_id.eq(tenant_id))
        .filter(audit_log::target_operation_id.eq(&order.order_id))
        .filter(audit_log::decision.ne(ERASE)))
        .set(audit_log::reason.eq(None::<String>))
        .execute(conn))?;

    Ok(())
}

/// Records the erasure in the audit log. The entry's target is the order and not an operation,
/// because the order's operations may have been deleted.
fn record_in_audit_log(
    db: &mut Db,
    tenant_id: &TenantId,
    order_id: &OrderId,
    reason: &str,
    now: db::Timestamp,
) -> Result<(), DbError> {
    let id = uuid::Uuid::new_v4().simple().to_string();
    let entry = Entry {
        tenant_id,
        decision_id: &format!("erase_{id}"),
        target: order_id,
        who: "command line",
        decision: ERASE,
        erp_reference: None,
        reason: Some(reason),
        trace_id: &id,
        now,
    };
    record(db, &entry)
}
