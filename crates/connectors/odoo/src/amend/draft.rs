//! Imports one credit note as a draft. Its external id makes that idempotent.

use chrono::NaiveDate;
use connector::erp::text::each_line;
use connector::erp::{comparison, refund};
use connector::{Failure, Receipt};
use ledger::RefundEntry;
use model::money::exact;
use model::order::{Order, OrderLine};
use model::refund::Refund;
use rust_decimal::Decimal;
use serde_json::json;

use super::correction::{Correction, SALE_LINE_LINK, account_cell};
use super::credits::MissingNote;
use super::current::{CurrentSale, check_may_credit};
use super::documents::is_for;
use super::goal::Goal;
use super::position::{Pieces, Position};
use super::{as_charged, legacy, sold_products};
use crate::api::Row;
use crate::external_id::ExternalId;
use crate::failure::{accepted, not_visible, outcome_of_import};
use crate::mapping::{Mapping, as_document_row};
use crate::master_data::catalogue;
use crate::period::{self, Journal};
use crate::record::{DOCUMENT, html, id_cell, linked_id, number_of};
use crate::session::Session;
use crate::{lookup, rounding, totals};

/// The fields to compare of a credit note.
const FIELDS: &[&str] = &[
    "name",
    "state",
    "amount_untaxed",
    "amount_total",
    "currency_id",
    "invoice_line_ids",
];

/// The import column of a row's quantity.
const QUANTITY: &str = "invoice_line_ids/quantity";

/// A refund's credit note in Odoo.
struct FoundNote {
    id: i64,
    receipt: Receipt,
    /// The amount of the rounding line that it lacks.
    missing_rounding: Option<Decimal>,
}

/// Writes the credit note for an edit after the invoice, if there is anything to correct.
pub(super) async fn write_correction(
    session: &Session<'_>,
    goal: &Goal<'_>,
    sale: &CurrentSale,
    correction: &Correction<'_>,
) -> Result<(), Failure> {
    if correction.is_empty() {
        return Ok(());
    }

    // Without the accounting right, a correction that Odoo offers by itself is left to staff.
    match check_may_credit(session).await {
        Err(Failure::Conflict(_)) if correction.is_optional() => return Ok(()),
        other => other?,
    }

    // Attempts that have read the same documents make the same credit note.
    let newest = sale.documents.all().next_back();
    let newest_id = newest.map_or(0, |document| document.id).to_string();
    let reference = &goal.message.reference;
    let id = ExternalId::of(&[session.tenant, "correction", reference, &newest_id]);

    let day = message_day(session, goal);
    let number = order_number(&goal.order).unwrap_or(sale.number());
    let reason = "The order was changed after its invoice.";
    let mut rows = correction.import_rows();
    rows[0].splice(0..0, header(&id, sale, day, number, reason));

    let reply = session.api.load(DOCUMENT, &rows).await?;
    accepted(reply, "accept the credit note that corrects the invoice")
}

/// Writes the credit note of a refund, skipping the steps that are done.
pub(super) async fn write_for_refund(
    session: &Session<'_>,
    goal: &Goal<'_>,
    sale: &CurrentSale,
    positions: &[Position<'_>],
    missing: &MissingNote<'_>,
) -> Result<Receipt, Failure> {
    check_may_credit(session).await?;
    let refund = missing.refund;
    let content = content_of(goal, missing)?;

    let day = refund_day(session, goal, sale, refund);
    let is_period_closed =
        period::note_if_closed(session, sale.id, Journal::Sales, "credit note", day).await?;

    let receipt = if let Some(found) = find(session, refund, &content).await? {
        found.receipt
    } else {
        let rows = rows_as_charged(session, goal, sale, positions, &content).await?;
        let mut rows = link_rows(rows, &content, positions, missing.links.clone());

        // In an import, the header shares its row with the first line.
        let id = external_id(session.tenant, refund);
        let number = order_number(&content).unwrap_or(&refund.refund.order_id);
        let reason = refund.refund.reason.as_deref().unwrap_or_default();
        rows[0].splice(0..0, header(&id, sale, day, number, reason));

        let reply = session.api.load(DOCUMENT, &rows).await?;
        let found = find(session, refund, &content).await;
        let receipt = found.map(|found| found.map(|note| note.receipt));
        outcome_of_import(goal.message, reply, receipt)?
    };

    add_missing_rounding(session, sale, refund, &content).await?;
    Ok(receipt.in_period(is_period_closed))
}

/// The lines and totals of a credit note, in the form of an order, so that they are mapped and
/// compared like those of a sale.
fn content_of(goal: &Goal<'_>, missing: &MissingNote<'_>) -> Result<Order, Failure> {
    let earlier_credits: Vec<Refund> = goal
        .ledger
        .refunds()
        .iter()
        .take_while(|other| other.id != missing.refund.id)
        .filter_map(RefundEntry::credit)
        .collect();
    let credit = Refund {
        amount: missing.amount,
        items: missing.items.clone(),
        ..missing.refund.refund.clone()
    };

    refund::credited_order(&credit, &earlier_credits, &goal.order)
}

/// Maps the lines of a credit note, each with the taxes and the account with which it was charged.
async fn rows_as_charged(
    session: &Session<'_>,
    goal: &Goal<'_>,
    sale: &CurrentSale,
    positions: &[Position<'_>],
    content: &Order,
) -> Result<Vec<Row>, Failure> {
    let master_data = sold_products::master_data(session, goal, sale, content).await?;
    let taxes = catalogue::taxes_with_archived(&session.api).await?;

    let mapping = Mapping::new(content, &master_data, session.options);
    let by_settings = mapping.line_mapper()?;
    let mut rows = each_line(content, |line| {
        let charged = as_charged::of(line, goal, &sale.documents, positions);
        match charged.and_then(|charged| as_charged::taxes_with(charged.taxes, &taxes)) {
            Some(taxes) => mapping.line_with_taxes(line, taxes),
            None => by_settings(line),
        }
    })?;

    // Odoo would reject the empty cell of a row that is not invoiced yet. The bookkeeping gives such
    // a credit note its accounts when it posts it.
    let accounts: Option<Vec<i64>> = content
        .items
        .iter()
        .map(|line| as_charged::of(line, goal, &sale.documents, positions)?.account)
        .collect();
    for (row, account) in rows.iter_mut().zip(accounts.unwrap_or_default()) {
        row.push(account_cell(account));
    }
    Ok(rows)
}

async fn add_missing_rounding(
    session: &Session<'_>,
    sale: &CurrentSale,
    refund: &RefundEntry,
    content: &Order,
) -> Result<(), Failure> {
    let note = find(session, refund, content)
        .await?
        .ok_or_else(not_visible)?;
    let Some(remainder) = note.missing_rounding else {
        return Ok(());
    };

    // The draft that this one replaces may have a rounding line of the same amount, and so with the
    // same external id.
    let mut reference = refund::reference(refund.id.as_deref().unwrap_or_default());
    let replaces_draft = sale
        .documents
        .all()
        .any(|other| is_for(other, refund) && other.id != note.id);
    if replaces_draft {
        reference = format!("{reference} {}", note.id);
    }

    let name = format!("credit note (id {})", note.id);
    let line = comparison::rounding_line(content, remainder);
    rounding::add_line(session, DOCUMENT, note.id, &name, &reference, &line).await?;

    let rounded = find(session, refund, content).await?;
    if let Some(remainder) = rounded.and_then(|note| note.missing_rounding) {
        return Err(Failure::Conflict(format!(
            "the ERP's {name} is still {remainder} short of its total"
        )));
    }
    Ok(())
}

/// The external id of a refund's credit note. Once an edit has changed the credit, the id also names
/// the credit's figures, so that the replacement is made only once as well.
fn external_id(tenant: &str, refund: &RefundEntry) -> ExternalId {
    let refund_id = refund.id.as_deref().unwrap_or_default();
    match refund.credit_revision() {
        None => ExternalId::of(&[tenant, "refund", refund_id]),
        Some(revision) => ExternalId::of(&[tenant, "refund", refund_id, &revision]),
    }
}

/// Finds a refund's credit note, and verifies that it has this content.
async fn find(
    session: &Session<'_>,
    refund: &RefundEntry,
    content: &Order,
) -> Result<Option<FoundNote>, Failure> {
    let reference = order_number(content).unwrap_or(&refund.refund.order_id);
    let likely = json!([["ref", "in", [reference, legacy::reference_of(refund)]]]);

    let name = external_id(session.tenant, refund);
    let found = lookup::by_external_id(session, DOCUMENT, &name, likely).await?;
    let Some(id) = found.visible() else {
        return Ok(None);
    };
    let Some(note) = session.api.read(DOCUMENT, id, FIELDS).await? else {
        return Ok(None);
    };

    // The tax follows the invoice, and is compared with the order's before the draft is posted.
    let mut totals = totals::of(&note, "invoice_line_ids", content);
    totals.untaxed = None;
    let missing_rounding = comparison::rounding(&totals, content).map_err(|difference| {
        Failure::Conflict(format!("the ERP's credit note (id {id}) has {difference}"))
    })?;
    Ok(Some(FoundNote {
        id,
        receipt: Receipt::already_there(number_of(&note)),
        missing_rounding,
    }))
}

/// The day of a refund. A refund without a time of its own has the day of its first message, which
/// its first credit note remembers.
fn refund_day(
    session: &Session<'_>,
    goal: &Goal<'_>,
    sale: &CurrentSale,
    refund: &RefundEntry,
) -> NaiveDate {
    if let Some(time) = refund.refund.refunded_at {
        return session.options.sales.day(time);
    }

    let first_note = sale.documents.all().find(|note| is_for(note, refund));
    first_note
        .and_then(|note| note.day)
        .unwrap_or_else(|| message_day(session, goal))
}

fn message_day(session: &Session<'_>, goal: &Goal<'_>) -> NaiveDate {
    let time = goal.message.content.occurred_at.unwrap_or(goal.message.now);
    session.options.sales.day(time)
}

/// The order number that the customer knows.
fn order_number(order: &Order) -> Option<&str> {
    let number = order.external_order_number.as_deref();
    number.or(order.external_order_id.as_deref())
}

/// The header columns of a credit note. The credit note reverses the newest invoice, so Odoo matches
/// the two when the credit note is posted.
fn header(
    id: &ExternalId,
    sale: &CurrentSale,
    day: NaiveDate,
    order_number: &str,
    reason: &str,
) -> Row {
    let invoice = sale.documents.invoices().last();
    let invoice_id = invoice.map(|invoice| invoice.id);
    let addressee = invoice
        .and_then(|invoice| invoice.partner)
        .or(linked_id(&sale.record, "partner_invoice_id"));
    let currency = linked_id(&sale.record, "currency_id");
    let fiscal_position = match invoice {
        Some(invoice) => invoice.fiscal_position,
        None => linked_id(&sale.record, "fiscal_position_id"),
    };

    vec![
        ("id", id.to_string()),
        ("move_type", "out_refund".to_owned()),
        ("partner_id/.id", id_cell(addressee)),
        ("currency_id/.id", id_cell(currency)),
        ("fiscal_position_id/.id", id_cell(fiscal_position)),
        ("invoice_date", day.to_string()),
        ("invoice_origin", sale.number().to_owned()),
        ("ref", order_number.to_owned()),
        ("reversed_entry_id/.id", id_cell(invoice_id)),
        ("narration", html(reason)),
        // The customer's payment terms and a default cash rounding can both change the total.
        ("invoice_payment_term_id/.id", String::new()),
        ("invoice_cash_rounding_id/.id", String::new()),
    ]
}

/// Turns the mapped lines of `content` into a credit note's rows, and links the quantities in
/// `to_link` to the sale's lines.
///
/// Two mugs are refunded, and the customer keeps one of them. The row is then split, and only one mug
/// is linked.
fn link_rows(
    mapped: Vec<Row>,
    content: &Order,
    positions: &[Position<'_>],
    mut to_link: Pieces,
) -> Vec<Row> {
    let mut rows = Vec::new();
    for (row, line) in mapped.into_iter().map(as_document_row).zip(&content.items) {
        let Some(sale_line) = sale_line_of(line, positions) else {
            rows.push(row);
            continue;
        };
        let left_to_link = to_link.entry(sale_line).or_default();
        if left_to_link.is_zero() {
            rows.push(row);
            continue;
        }

        let qty = quantity_of(&row);
        let linked_qty = qty.min(*left_to_link);
        *left_to_link -= linked_qty;

        let mut linked = with_quantity(&row, linked_qty);
        linked.push((SALE_LINE_LINK, sale_line.to_string()));
        rows.push(linked);
        if linked_qty < qty {
            rows.push(with_quantity(&row, qty - linked_qty));
        }
    }
    rows
}

/// The id of the sale's line that a line of a credit note is about.
fn sale_line_of(credited: &OrderLine, positions: &[Position<'_>]) -> Option<i64> {
    let position = positions.iter().find(|position| {
        let line = position.line;
        line.is_some_and(|line| line.line_id == credited.line_id)
    })?;
    Some(position.sold.id)
}

fn quantity_of(row: &Row) -> Decimal {
    row.iter()
        .find(|(column, _)| *column == QUANTITY)
        .and_then(|(_, text)| exact(text))
        .unwrap_or_default()
}

fn with_quantity(row: &Row, qty: Decimal) -> Row {
    let mut row = row.clone();
    for (column, text) in &mut row {
        if *column == QUANTITY {
            *text = qty.to_string();
        }
    }
    row
}
