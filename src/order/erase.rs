//! Permanently removes personal data from finished orders. What replays, reconciliation and
//! accounting need is kept: ids, amounts, dates, SKUs, keys and fingerprints.

use std::collections::BTreeSet;

use diesel::prelude::*;
use model::order::{Address, Discount, Order, OrderLine, OrderPayment};

use crate::body::Body;
use crate::db::schema::{attempts, interventions, operations, order_names, orders, outbox};
use crate::db::{self, Db, DbError, LOCK_WAIT};
use crate::id::{OrderId, TenantId};
use crate::outbox::{self as messages, Kind, State};
use crate::store::audit_log::{self, Entry};
use crate::store::order::{self, OrderRow};
use crate::store::refund::{self, Refund};
use crate::store::shipment::{self, Shipment};
use crate::store::shop::{OrderKey, events, retention as inbox};
use crate::{email, issues, on_db};

/// Which orders to erase.
#[derive(Clone, Copy, Debug)]
pub enum Target<'a> {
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

/// Erases the selected orders in one transaction, and writes the reason to the audit log. Returns
/// their number. It is idempotent.
///
/// # Errors
/// An [`EraseError`]; nothing has changed.
pub fn erase(
    db: &mut Db,
    tenant_id: &TenantId,
    target: Target<'_>,
    reason: &str,
) -> Result<usize, EraseError> {
    db.transaction(LOCK_WAIT, |db| {
        if let Target::Customer(customer) = target
            && customer.contains('@')
            && let Some(order_id) = inbox::find_in_progress(db, tenant_id, customer)?
        {
            return Ok(Err(EraseError::Open {
                order_id,
                why: UNPROCESSED_EVENT.to_owned(),
            }));
        }
        let found = find(db, tenant_id, target)?;
        let order_ids: Vec<&OrderId> = found.iter().collect();
        // Every command locks an order before it enqueues a message for it.
        let orders = order::lock_all(db, tenant_id, &order_ids)?;
        for order in &orders {
            if let Some(why) = pending_work(db, tenant_id, order)? {
                return Ok(Err(EraseError::Open {
                    order_id: order.order_id.to_string(),
                    why,
                }));
            }
        }
        let now = db.now()?;
        for order in &orders {
            erase_content(db, tenant_id, order, now)?;
            erase_shipments_and_refunds(db, tenant_id, order, now)?;
            erase_free_text(db, tenant_id, order)?;
            if let Some(key) = OrderKey::of(tenant_id, order) {
                inbox::erase(db, &key)?;
            }
            audit(db, tenant_id, &order.order_id, reason, now)?;
        }
        Ok(if orders.is_empty() {
            Err(EraseError::Unknown)
        } else {
            Ok(orders.len())
        })
    })?
}

/// The decision in the audit log.
const ERASE: &str = "erase";

const UNPROCESSED_EVENT: &str = "a webhook event or an issue about it is not dealt with yet";

fn find(db: &mut Db, tenant_id: &TenantId, target: Target<'_>) -> Result<Vec<OrderId>, DbError> {
    let customer = match target {
        Target::Order(order_id) => return Ok(vec![order_id.clone()]),
        Target::Customer(customer) => customer,
    };
    // `order_names` also holds names and numbers, which must not match, so only email addresses are
    // looked up there. Some shops use the address as the customer id.
    let addresses = if customer.contains('@') {
        email::spellings(customer)
    } else {
        BTreeSet::new()
    };
    let mut found = BTreeSet::new();
    for id in addresses.iter().map(String::as_str).chain([customer]) {
        found.extend(on_db!(&mut *db, conn => orders::table
            .filter(orders::tenant_id.eq(tenant_id))
            .filter(orders::customer_id.eq(id))
            .select(orders::order_id)
            .load::<OrderId>(conn))?);
    }
    for address in addresses {
        found.extend(on_db!(&mut *db, conn => order_names::table
            .filter(order_names::tenant_id.eq(tenant_id))
            .filter(order_names::name.eq(address))
            .select(order_names::order_id)
            .load::<OrderId>(conn))?);
    }
    Ok(found.into_iter().collect())
}

/// Describes what is still pending for an order, if anything.
fn pending_work(
    db: &mut Db,
    tenant_id: &TenantId,
    order: &OrderRow,
) -> Result<Option<String>, DbError> {
    if order.has_open_rejection() {
        return Ok(Some(
            "the ERP rejected it, and no operator has resolved that yet".to_owned(),
        ));
    }
    if is_in_progress(db, &OrderKey::of_issues(tenant_id, order))? {
        return Ok(Some(UNPROCESSED_EVENT.to_owned()));
    }
    let open: Option<(String, State)> = on_db!(db, conn => outbox::table
        .filter(outbox::tenant_id.eq(tenant_id))
        .filter(outbox::order_id.eq(&order.order_id))
        .filter(outbox::state.eq_any(State::open()))
        .select((outbox::kind, outbox::state))
        .first(conn)
        .optional())?;
    Ok(open.map(|(kind, state)| format!("its message '{kind}' is {state}")))
}

/// Whether an order has a pending event or an open issue.
fn is_in_progress(db: &mut Db, key: &OrderKey) -> Result<bool, DbError> {
    Ok(events::first_pending(db, key)?.is_some()
        || issues::of_order(db, key)?
            .iter()
            .any(|(_, state)| *state == issues::State::Open))
}

/// Removes personal data from the order, and marks it as erased so that no later update restores
/// it.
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

/// Removes tracking numbers from the shipments and free text from the refunds.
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
    for row in refund::of_order(db, tenant_id, &order.order_id)? {
        let refund: Refund = order::read(&row.document)?;
        refund::replace(
            db,
            &row,
            &Refund {
                reason: None,
                ..refund
            },
        )?;
    }
    Ok(())
}

/// The order without personal data. Every field is listed, so that a new one does not compile until
/// it is handled here.
fn anonymize(order: Order) -> Order {
    Order {
        // Some shops use the email address as the id.
        customer_id: order.customer_id.filter(|id| !id.contains('@')),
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

/// An attribute may be an engraved name.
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

/// A discount code may be personal.
fn anonymize_discount(
    Discount {
        code: _,
        kind,
        amount,
        tax_amount,
        applies_to,
    }: Discount,
) -> Discount {
    Discount {
        code: None,
        kind,
        amount,
        tax_amount,
        applies_to,
    }
}

/// Accounting needs every field.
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

/// The tax depends on the country.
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

/// Removes message payloads, remote error messages and operators' reasons, any of which may name
/// the customer. Times and outcomes are kept.
fn erase_free_text(db: &mut Db, tenant_id: &TenantId, order: &OrderRow) -> Result<(), DbError> {
    let enqueued: Vec<(String, String, db::Timestamp)> = on_db!(&mut *db, conn => outbox::table
        .filter(outbox::tenant_id.eq(tenant_id))
        .filter(outbox::order_id.eq(&order.order_id))
        .select((outbox::message_id, outbox::kind, outbox::created_at))
        .load(conn))?;
    for (message_id, kind, created_at) in enqueued {
        // The payload of a kind that only a newer version knows cannot be rebuilt.
        let payload = Kind::from_text(&kind).map_or_else(
            || "{}".to_owned(),
            |kind| messages::payload(kind, &order.order_id, &order.reference, created_at, &[]),
        );
        on_db!(&mut *db, conn => diesel::update(outbox::table.find((tenant_id, &message_id)))
            .set(outbox::payload.eq(payload))
            .execute(conn))?;
        on_db!(&mut *db, conn => diesel::update(attempts::table
            .filter(attempts::tenant_id.eq(tenant_id))
            .filter(attempts::message_id.eq(&message_id)))
            .set(attempts::detail.eq(None::<String>))
            .execute(conn))?;
    }
    let of_order = operations::table
        .filter(operations::tenant_id.eq(tenant_id))
        .filter(operations::order_id.eq(&order.order_id))
        .select(operations::operation_id);
    let decisions = || interventions::table.filter(interventions::tenant_id.eq(tenant_id));
    on_db!(&mut *db, conn => diesel::update(decisions().filter(interventions::target_operation_id.eq_any(of_order)))
        .set(interventions::reason.eq(None::<String>))
        .execute(conn))?;
    on_db!(db, conn => diesel::update(decisions()
        .filter(interventions::target_operation_id.eq(&order.order_id))
        .filter(interventions::decision.ne(ERASE)))
        .set(interventions::reason.eq(None::<String>))
        .execute(conn))?;
    Ok(())
}

/// Writes the audit log entry. Its target is the order, whose operations may have been deleted.
fn audit(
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
    audit_log::record(db, &entry)
}
