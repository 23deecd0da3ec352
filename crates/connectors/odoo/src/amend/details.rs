//! The addresses, the fiscal position, the carrier and the instructions of an amended order.
//!
//! These details get their current values, but only from an amendment that changes them. An address
//! that staff have corrected in Odoo therefore stays until the shop has a new one.

use connector::Failure;
use ledger::sale::DocumentStatus;
use model::order::Order;
use model::order::diff::{self, ChangedField};
use serde_json::{Value, json};

use super::current::CurrentSale;
use super::delivery_order;
use super::goal::Goal;
use super::problems::Problems;
use crate::failure::accepted;
use crate::instructions::{instructions, shipping_method};
use crate::log_note;
use crate::master_data::correction::{self, EditedSale};
use crate::master_data::customer::{self, Buyer};
use crate::master_data::{carrier, fiscal_position};
use crate::record::{PICKING, SALE, html, linked_id};
use crate::session::Session;
use crate::warning::Warning;

/// The fields of an order that decide its contacts.
const BUYER_FIELDS: &[ChangedField] = &[
    ChangedField::ShippingAddress,
    ChangedField::BillingAddress,
    ChangedField::Contact,
    ChangedField::CompanyNumbers,
];

/// Writes the details that the message changes.
pub(super) async fn follow(
    session: &Session<'_>,
    goal: &Goal<'_>,
    sale: &mut CurrentSale,
    problems: &mut Problems,
) -> Result<(), Failure> {
    let content = &goal.message.content;
    let (Some(previous), Some(amended)) = (&content.previous, &content.order) else {
        return Ok(());
    };

    if goal.changes_any(BUYER_FIELDS) {
        follow_buyer(session, goal, sale, problems).await?;
    }

    problems.record_rejection(follow_taxes(session, goal, sale).await)?;

    if shipping_method(previous) != shipping_method(amended) {
        follow_carrier(session, goal, sale, previous, problems).await?;
    }

    if instructions(previous) != instructions(amended) {
        problems.record_rejection(write_instructions(session, goal, sale).await)?;
        sale.refresh_delivery_orders(session).await?;
    }
    Ok(())
}

/// Writes the contacts. If Odoo rejects a new shipping address, the warehouse gets it in a warning.
async fn follow_buyer(
    session: &Session<'_>,
    goal: &Goal<'_>,
    sale: &mut CurrentSale,
    problems: &mut Problems,
) -> Result<(), Failure> {
    let written = write_buyer(session, goal, sale, problems).await;
    let is_written = problems.record_rejection(written)?.is_some();

    let new_address = goal
        .changes()
        .into_iter()
        .find(|change| change.field == ChangedField::ShippingAddress)
        .map(|change| change.new);
    let warning = match new_address {
        _ if is_written => None,
        Some(address) => Some(address),
        // A warning about an earlier address is still true.
        None => return Ok(()),
    };

    let open = sale.open_delivery_orders();
    delivery_order::warn(session, open, Warning::WrongAddress, warning.as_deref()).await?;
    sale.refresh(session, goal).await
}

/// The contacts of the amended order. The sale keeps its customer unless the buyer is another one.
async fn find_buyer(
    session: &Session<'_>,
    goal: &Goal<'_>,
    sale: &CurrentSale,
) -> Result<Buyer, Failure> {
    let (order, message) = (&goal.order, goal.message);

    let present_customer = linked_id(&sale.record, "partner_id");
    let Some((previous, present_customer)) = goal.previous.as_ref().zip(present_customer) else {
        return customer::find_or_create(session, order, message).await;
    };

    let has_posted_invoice = sale
        .documents
        .invoices()
        .any(|invoice| invoice.status == DocumentStatus::Posted);
    let edited = EditedSale {
        id: sale.id,
        customer: present_customer,
        documents: sale.documents.all().map(|document| document.id).collect(),
        has_posted_invoice,
        previous,
        order,
    };

    match correction::keep_customer(session, &edited).await? {
        Some(kept) => customer::with_customer(session, order, message, &kept).await,
        None => customer::find_or_create(session, order, message).await,
    }
}

async fn write_buyer(
    session: &Session<'_>,
    goal: &Goal<'_>,
    sale: &CurrentSale,
    problems: &mut Problems,
) -> Result<(), Failure> {
    let buyer = find_buyer(session, goal, sale).await?;
    let recipient = buyer.shipping_address.unwrap_or(buyer.customer);
    let mut values = json!({
        "partner_id": buyer.customer,
        "partner_invoice_id": buyer.invoice_address.unwrap_or(buyer.customer),
        "partner_shipping_id": recipient,
    });

    // Once an invoice is posted, the sale keeps its customer, and only the recipient changes.
    let changes_customer = linked_id(&sale.record, "partner_id") != Some(buyer.customer);
    let posted_invoice = sale
        .documents
        .invoices()
        .find(|invoice| invoice.status == DocumentStatus::Posted);
    if changes_customer && let Some(invoice) = posted_invoice {
        values = json!({"partner_shipping_id": recipient});

        if goal.changes_any(&[ChangedField::BillingAddress, ChangedField::CompanyNumbers]) {
            let number = invoice.number.as_deref().unwrap_or_default();
            problems.add(format!(
                "invoice {number} is posted for a different customer; reverse it and invoice the \
                 new customer"
            ));
        }
    }

    // Odoo chooses the fiscal position anew with every address.
    if let Some(id) = fiscal_position::of_order(session, &goal.order).await? {
        values["fiscal_position_id"] = id.into();
    }
    if buyer.has_early_payment_discount {
        values["payment_term_id"] = link(None);
    }
    // Odoo would give a quotation the customer's price list, and with it another currency.
    if sale.is_quotation() {
        values["pricelist_id"] = link(linked_id(&sale.record, "pricelist_id"));
    }

    // Left to itself, Odoo either asks staff to update the delivery orders, or also readdresses those
    // that have left. So its reminder is turned off, and the open ones are written here.
    let context = json!({"mail_activity_automation_skip": true});
    let write = json!({"ids": [sale.id], "vals": values, "context": context});
    let reply = session.api.call(SALE, "write", &write).await?;
    accepted(reply, "change the sales order's addresses")?;

    let ids = open_in_own_warehouse(sale);
    let values = json!({"partner_id": recipient});
    let what = "change the delivery's address";
    session.write(PICKING, &ids, values, what).await
}

/// Writes the fiscal position, if the amendment changes the taxes to those of another one. A shop
/// may take the tax off an order some time after it has added the buyer's VAT number.
async fn follow_taxes(
    session: &Session<'_>,
    goal: &Goal<'_>,
    sale: &mut CurrentSale,
) -> Result<(), Failure> {
    let Some(previous) = &goal.previous else {
        return Ok(());
    };

    let lines = &goal.order.items;
    if lines.len() == previous.items.len() && lines.iter().all(|line| goal.keeps_taxes(line)) {
        return Ok(());
    }

    let position = fiscal_position::of_order(session, &goal.order).await?;
    let is_written = position == linked_id(&sale.record, "fiscal_position_id");
    if is_written || position == fiscal_position::of_order(session, previous).await? {
        return Ok(());
    }

    let values = json!({"fiscal_position_id": link(position)});
    let what = "change the sales order's fiscal position";
    session.write(SALE, &[sale.id], values, what).await?;
    sale.refresh(session, goal).await
}

async fn follow_carrier(
    session: &Session<'_>,
    goal: &Goal<'_>,
    sale: &CurrentSale,
    previous: &Order,
    problems: &mut Problems,
) -> Result<(), Failure> {
    // If Odoo knows neither shipping method, any carrier on the sale comes from staff, and stays.
    let carrier = carrier::of_order(session, &goal.order).await?;
    if carrier.is_none() && carrier::of_order(session, previous).await?.is_none() {
        return Ok(());
    }
    let values = json!({"carrier_id": link(carrier)});

    let what = "change the carrier";
    problems.record_rejection(session.write(SALE, &[sale.id], values.clone(), what).await)?;

    let ids = open_in_own_warehouse(sale);
    let what = "change the delivery's carrier";
    problems.record_rejection(session.write(PICKING, &ids, values, what).await)?;
    Ok(())
}

/// Puts the new instructions above the note of each open delivery order, because staff may have
/// edited that note. The message's id in the text tells a retry that they are there.
async fn write_instructions(
    session: &Session<'_>,
    goal: &Goal<'_>,
    sale: &CurrentSale,
) -> Result<(), Failure> {
    let message_id = &goal.message.message_id;
    let text = instructions(&goal.order).unwrap_or_else(|| "No instructions.".to_owned());
    let update = html(&format!(
        "{text}\nThis replaces the instructions below ({message_id})."
    ));

    for open in sale.open_delivery_orders() {
        if !open.note().contains(message_id) {
            let note = format!("<p>{update}</p>{}", open.note());
            delivery_order::write_note(session, open, &note).await?;
        }
    }
    Ok(())
}

/// Reports a new address that no delivery order of ours can take any more.
pub(super) fn check_address(goal: &Goal<'_>, sale: &CurrentSale, problems: &mut Problems) {
    if !goal.changes_any(&[ChangedField::ShippingAddress, ChangedField::PickupPoint]) {
        return;
    }

    let open = sale.open_delivery_orders();
    if open.iter().any(|one| one.is_drop_shipped()) {
        let problem = "a vendor is shipping goods from this order to the old address; give the \
                       vendor the new one";
        problems.add(problem.to_owned());
    }

    let has_all_left = open.is_empty() && sale.has_done_delivery_order() && !sale.is_stopped();
    if has_all_left {
        let problem =
            "all goods have already shipped to the old address; ask the carrier to redirect them";
        problems.add(problem.to_owned());
    }
}

/// Writes a log note about an amendment on the sale, unless the sale has one for this message.
pub(super) async fn log_change(
    session: &Session<'_>,
    goal: &Goal<'_>,
    sale: &CurrentSale,
    problem: Option<&str>,
) -> Result<(), Failure> {
    let changes = goal.changes();
    let message_id = &goal.message.message_id;
    if changes.is_empty() || log_note::exists(session, sale.id, message_id).await? {
        return Ok(());
    }

    let mut lines = vec![format!(
        "The order was changed: {}.",
        diff::describe(&changes)
    )];
    if let Some(problem) = problem {
        lines.push(format!("This was not applied in full: {problem}."));
    }
    lines.push(format!("Message: {message_id}"));

    let reply = log_note::add(session, sale.id, &html(&lines.join("\n"))).await?;
    accepted(reply, "accept the note about the change")
}

/// The ids of the open delivery orders that no vendor ships.
fn open_in_own_warehouse(sale: &CurrentSale) -> Vec<i64> {
    sale.open_delivery_orders()
        .iter()
        .filter(|one| !one.is_drop_shipped())
        .map(|one| one.id)
        .collect()
}

/// The value to write to a many2one field.
fn link(id: Option<i64>) -> Value {
    id.map_or(Value::Bool(false), Value::from)
}
