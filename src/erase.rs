//! Takes what names a person out of orders that are over, for good. What a replay, a comparison with the ERP and the books need
//! stays: ids, amounts, dates, SKUs, keys and fingerprints. `docs/retention.md` lists where personal data is.

use std::collections::BTreeSet;

use diesel::prelude::*;

use crate::body::Body;
use crate::db::schema::{attempts, interventions, operations, order_names, orders, outbox};
use crate::db::{self, Db, DbError, LOCK_WAIT};
use crate::order::rows::{self, OrderRow};
use crate::order::{Address, Discount, Order, OrderLine, OrderPayment};
use crate::outbox::audit_log::{self, Entry};
use crate::outbox::{self as messages, Kind, State};
use crate::refund::{self, Refund};
use crate::shipment::{self, Shipment};
use crate::shop::{OrderKey, retention as inbox};
use crate::{email, on_db};

/// Whose data is erased.
#[derive(Clone, Copy, Debug)]
pub enum Whose<'a> {
    /// That of one order, by its id.
    Order(&'a str),
    /// That of every order of a customer, by the shop's id of the customer or by the e-mail address.
    Customer(&'a str),
}

/// Why nothing was erased.
#[derive(Debug, thiserror::Error)]
pub enum Refusal {
    /// Nothing is found by this name.
    #[error("the tenant has no such order")]
    Unknown,
    /// The ERP, the customer or a person on duty still needs the data.
    #[error("nothing was erased, because order {order_id} is not over: {why}")]
    Open {
        /// The order.
        order_id: String,
        /// What is still to come.
        why: String,
    },
    /// The database.
    #[error(transparent)]
    Database(#[from] DbError),
}

/// Erases the data of one order or of all orders of a customer, all or nothing, and writes down that and why. Returns how many
/// orders these are. To do it twice does no harm.
///
/// # Errors
/// A [`Refusal`]; nothing has changed then.
pub fn erase(db: &mut Db, tenant_id: &str, whose: Whose<'_>, reason: &str) -> Result<usize, Refusal> {
    db.transaction(LOCK_WAIT, |db| {
        if let Whose::Customer(customer) = whose
            && customer.contains('@')
            && let Some(order_id) = inbox::find_in_progress(db, tenant_id, customer)?
        {
            return Ok(Err(Refusal::Open { order_id, why: NOT_DEALT_WITH.to_owned() }));
        }
        let found = find(db, tenant_id, whose)?;
        let order_ids: Vec<&str> = found.iter().map(String::as_str).collect();
        // Every command that writes a message about an order locks the order first.
        let orders = rows::lock_all(db, tenant_id, &order_ids)?;
        for order in &orders {
            if let Some(why) = what_is_open(db, tenant_id, order)? {
                return Ok(Err(Refusal::Open { order_id: order.order_id.clone(), why }));
            }
        }
        let now = db.now()?;
        for order in &orders {
            erase_content(db, tenant_id, order, now)?;
            erase_what_followed(db, tenant_id, order, now)?;
            erase_words(db, tenant_id, order)?;
            if let Some(key) = OrderKey::of(tenant_id, order) {
                inbox::erase(db, &key)?;
            }
            write_down(db, (tenant_id, &order.order_id), reason, now)?;
        }
        Ok(if orders.is_empty() { Err(Refusal::Unknown) } else { Ok(orders.len()) })
    })?
}

const NOT_DEALT_WITH: &str = "something that the shop sent about it is not dealt with";

fn find(db: &mut Db, tenant_id: &str, whose: Whose<'_>) -> Result<Vec<String>, DbError> {
    let customer = match whose {
        Whose::Order(order_id) => return Ok(vec![order_id.to_owned()]),
        Whose::Customer(customer) => customer,
    };
    // Numbers of orders are names, too, and nobody is erased by one. Some shops take the address for the id of the customer.
    let addresses = if customer.contains('@') { email::spellings(customer) } else { BTreeSet::new() };
    let mut found = BTreeSet::new();
    for id in addresses.iter().map(String::as_str).chain([customer]) {
        found.extend(on_db!(&mut *db, conn => orders::table
            .filter(orders::tenant_id.eq(tenant_id))
            .filter(orders::customer_id.eq(id))
            .select(orders::order_id)
            .load::<String>(conn))?);
    }
    for address in addresses {
        found.extend(on_db!(&mut *db, conn => order_names::table
            .filter(order_names::tenant_id.eq(tenant_id))
            .filter(order_names::name.eq(address))
            .select(order_names::order_id)
            .load::<String>(conn))?);
    }
    Ok(found.into_iter().collect())
}

/// What is still to be told or decided about an order.
fn what_is_open(db: &mut Db, tenant_id: &str, order: &OrderRow) -> Result<Option<String>, DbError> {
    if order.is_refused() {
        return Ok(Some("the ERP refused it, and nobody has decided what becomes of it".to_owned()));
    }
    if let Some(key) = OrderKey::of(tenant_id, order)
        && inbox::is_in_progress(db, &key)?
    {
        return Ok(Some(NOT_DEALT_WITH.to_owned()));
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

/// Takes the person out of the order itself, and marks it, so that nothing that comes later puts the person back.
fn erase_content(db: &mut Db, tenant_id: &str, order: &OrderRow, now: db::Timestamp) -> Result<(), DbError> {
    let kept = without_person(rows::whole(db, tenant_id, order)?);
    on_db!(&mut *db, conn => diesel::update(orders::table.find((tenant_id, &order.order_id)))
        .set((
            orders::customer_id.eq(&kept.customer_id),
            orders::document.eq(rows::head(kept.to_json())),
            orders::version.eq(order.version + 1),
            orders::updated_at.eq(now),
            orders::erased_at.eq(now),
        ))
        .execute(conn))?;
    rows::replace_content(db, tenant_id, order, &kept)
}

/// Takes the numbers by which a parcel leads to its receiver out of the shipments, and what people wrote out of the refunds.
fn erase_what_followed(db: &mut Db, tenant_id: &str, order: &OrderRow, now: db::Timestamp) -> Result<(), DbError> {
    for row in shipment::of_orders(db, tenant_id, &[&order.order_id])? {
        let shipment: Shipment = rows::read(&row.document)?;
        let kept = Shipment { tracking_number: None, tracking_url: None, ..shipment };
        shipment::replace(db, &row, &kept, now)?;
    }
    for row in refund::of_order(db, tenant_id, &order.order_id)? {
        let refund: Refund = rows::read(&row.document)?;
        refund::replace(db, &row, &Refund { reason: None, ..refund })?;
    }
    Ok(())
}

/// What of an order names nobody. Each member stands here, so that a new one does not compile before somebody has decided about
/// it.
fn without_person(order: Order) -> Order {
    Order {
        // Some shops take the e-mail address for an id.
        customer_id: order.customer_id.filter(|id| !id.contains('@')),
        customer: None,
        currency: order.currency,
        items: order.items.into_iter().map(line_without_person).collect(),
        prices_include_tax: order.prices_include_tax,
        totals: order.totals,
        discounts: order.discounts.into_iter().map(discount_without_person).collect(),
        billing_address: order.billing_address.map(country_alone),
        shipping_address: order.shipping_address.map(country_alone),
        payment: order.payment.map(payment_without_person),
        channel: order.channel,
        external_order_id: order.external_order_id,
        external_order_number: order.external_order_number,
        placed_at: order.placed_at,
        note: None,
        extensions: None,
    }
}

/// An attribute may be an engraved name.
fn line_without_person(line: OrderLine) -> OrderLine {
    OrderLine {
        attributes: Vec::new(),
        line_id: line.line_id,
        parent_line_id: line.parent_line_id,
        kind: line.kind,
        sku: line.sku,
        name: line.name,
        qty: line.qty,
        unit: line.unit,
        price_base_qty: line.price_base_qty,
        unit_price: line.unit_price,
        total: line.total,
        taxes: line.taxes,
    }
}

/// A code may be made for one customer.
fn discount_without_person(Discount { code: _, kind, amount, tax_amount, applies_to }: Discount) -> Discount {
    Discount { code: None, kind, amount, tax_amount, applies_to }
}

/// The books need all of it.
fn payment_without_person(OrderPayment { method, status, reference, amount }: OrderPayment) -> OrderPayment {
    OrderPayment { method, status, reference, amount }
}

/// The tax depends on the country.
fn country_alone(address: Address) -> Address {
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

/// Takes away what was told of an order, what was answered, and what people wrote about it: nobody can say whether it names the
/// customer. That it was told, when, and how it ended stays.
fn erase_words(db: &mut Db, tenant_id: &str, order: &OrderRow) -> Result<(), DbError> {
    let told: Vec<(String, String, db::Timestamp)> = on_db!(&mut *db, conn => outbox::table
        .filter(outbox::tenant_id.eq(tenant_id))
        .filter(outbox::order_id.eq(&order.order_id))
        .select((outbox::message_id, outbox::kind, outbox::created_at))
        .load(conn))?;
    for (message_id, kind, created_at) in told {
        // What only a newer version knows, it alone can write without the person.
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
    on_db!(db, conn => diesel::update(interventions::table
        .filter(interventions::tenant_id.eq(tenant_id))
        .filter(interventions::target_operation_id.eq_any(of_order)))
        .set(interventions::reason.eq(None::<String>))
        .execute(conn))?;
    Ok(())
}

/// Writes the decision down. It is about the order itself, whose operations may be forgotten.
fn write_down(
    db: &mut Db,
    (tenant_id, order_id): (&str, &str),
    reason: &str,
    now: db::Timestamp,
) -> Result<(), DbError> {
    let id = uuid::Uuid::new_v4().simple().to_string();
    let entry = Entry {
        tenant_id,
        decision_id: &format!("erase_{id}"),
        target: order_id,
        who: "command line",
        decision: "erase",
        erp_reference: None,
        reason: Some(reason),
        trace_id: &id,
        now,
    };
    audit_log::write_down(db, &entry)
}
