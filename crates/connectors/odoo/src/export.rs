//! Exports an order.
//!
//! An order becomes a sale with an external id that is derived from the order's reference, so a
//! repeated import returns the existing sale. Every attempt therefore takes the same steps: look up,
//! create, compare, confirm. The reads and the customer come first, so that a failure there has
//! created no sale.

use connector::erp::{Outgoing, comparison, value};
use connector::outcome::FailureKind;
use connector::{Failure, Receipt};
use model::json::Json;
use model::order::Order;
use rust_decimal::Decimal;

use crate::api::{Reply, Row};
use crate::external_id::ExternalId;
use crate::failure::{FINAL_ATTEMPT, cancelled, is_lasting, not_visible, outcome_of_import};
use crate::mapping::Mapping;
use crate::master_data::{MasterData, carrier, company, customer, fiscal_position};
use crate::record::{SALE, sale_number, state};
use crate::session::Session;
use crate::totals::{self, SALE_FIELDS};
use crate::{lookup, rights, rounding};

mod confirm;
mod header;

pub(crate) use confirm::confirm;

/// Finds the sale of an order, and verifies that it matches.
pub(crate) async fn find(
    session: &Session<'_>,
    message: &Outgoing,
    order: &Order,
) -> Result<Option<Receipt>, Failure> {
    let Some(id) = lookup::sale(session, &message.reference).await?.visible() else {
        return Ok(None);
    };
    let Some(sale) = session.api.read(SALE, id, SALE_FIELDS).await? else {
        return Ok(None);
    };

    verify(&sale, message, order).map(Some)
}

/// Creates the sale as a quotation, unless it exists.
pub(crate) async fn create(session: &Session<'_>, message: &Outgoing) -> Result<Receipt, Failure> {
    let rejection = match create_once(session, message).await {
        Err(failure) if failure.kind() == FailureKind::Rejected => failure,
        other => return other,
    };

    // Odoo reports a missing permission like an invalid order, and no order may be rejected for that.
    rights::check_may_export(&session.fresh()).await?;

    // A permission may have been restored between the rejection and the check.
    if message.number >= FINAL_ATTEMPT {
        return create_once(&session.fresh(), message).await;
    }
    Err(rejection)
}

/// Finishes a sale that exists: adds a rounding line if one is needed, and confirms the quotation if
/// that is configured. Returns the sale's number.
pub(crate) async fn advance(
    session: &Session<'_>,
    message: &Outgoing,
) -> Result<Option<String>, Failure> {
    let order = message.order()?;
    let mut sale = match session.api.cache().take(&message.message_id) {
        Some(just_imported) => just_imported,
        None => lookup::read_sale(session, &message.reference, SALE_FIELDS)
            .await?
            .ok_or_else(not_visible)?,
    };
    let sale_id = value::id(&sale, &["id"]).ok_or_else(not_visible)?;

    if let Some(remainder) = totals::missing_rounding(&sale, &order)? {
        sale = add_rounding(session, message, &order, sale_id, &sale, remainder).await?;
    }

    let is_held = match &message.ledger {
        Some(ledger) => ledger.stop().is_some(),
        None => order.waits_for_payment(),
    };
    confirm(session, sale_id, sale, message, &order, is_held).await
}

async fn create_once(session: &Session<'_>, message: &Outgoing) -> Result<Receipt, Failure> {
    let order = message.order()?;
    if let Some(receipt) = find(session, message, &order).await? {
        return Ok(receipt);
    }

    let rows = match import_rows(session, message, &order).await {
        // A first attempt uses cached master data, which must not decide against an order.
        Err(failure) if message.number == 1 && is_lasting(&failure) => {
            import_rows(&session.fresh(), message, &order).await?
        }
        rows => rows?,
    };

    let reply = session.api.load(SALE, &rows).await?;
    let found = find_imported(session, message, &order, &reply).await;
    outcome_of_import(message, reply, found)
}

/// The rows that import an order. This creates the order's customer.
async fn import_rows(
    session: &Session<'_>,
    message: &Outgoing,
    order: &Order,
) -> Result<Vec<Row>, Failure> {
    let reference = &message.reference;
    let master_data = MasterData::fetch(session, order).await?;
    let pricelist = company::pricelist(session, &master_data.catalogue, &order.currency).await?;

    // The lines are mapped before the customer is created, so an invalid order leaves none behind.
    let mut rows = Mapping::new(order, &master_data, session.options).lines()?;
    for (row, line) in rows.iter_mut().zip(&order.items) {
        if let Some(line_id) = &line.line_id {
            let id = ExternalId::of_line(session.tenant, reference, line_id);
            row.push(("order_line/id", id.to_string()));
        }
    }

    let carrier = carrier::of_order(session, order).await?;
    let fiscal_position = {
        let taxes = master_data.taxes(order, session.options);
        fiscal_position::of_lines(order, &master_data.catalogue, &taxes)
    };
    let buyer = customer::find_or_create(session, order, message).await?;

    let id = ExternalId::of_sale(session.tenant, reference);
    let mut header = header::columns(&id, message, order, &buyer, pricelist);
    header.extend(carrier.map(|id| ("carrier_id/.id", id.to_string())));
    header.extend(fiscal_position.map(|id| ("fiscal_position_id/.id", id.to_string())));

    // In an import, the header shares its row with the first line.
    rows[0].splice(0..0, header);
    Ok(rows)
}

/// Like [`find`], after an import. It leaves the sale in the cache, which saves [`advance`] a read.
async fn find_imported(
    session: &Session<'_>,
    message: &Outgoing,
    order: &Order,
    reply: &Reply,
) -> Result<Option<Receipt>, Failure> {
    let Some(sale) = lookup::read_imported_sale(session, &message.reference, reply).await? else {
        return find(session, message, order).await;
    };

    let receipt = verify(&sale, message, order)?;
    session.api.cache().put(message.message_id.clone(), sale);
    Ok(Some(receipt))
}

/// Verifies that a sale matches its order. A quotation may still lack its rounding line.
fn verify(sale: &Json, message: &Outgoing, order: &Order) -> Result<Receipt, Failure> {
    if state(sale) == "cancel" {
        return Err(cancelled(sale));
    }

    // Refunds may have lowered the sale's quantities, and with them its total.
    if !has_credited_goods(message) {
        totals::missing_rounding(sale, order)?;
    }
    Ok(Receipt::already_there(sale_number(sale)))
}

fn has_credited_goods(message: &Outgoing) -> bool {
    let Some(ledger) = &message.ledger else {
        return false;
    };
    ledger.goods().any(|(_, goods)| !goods.credited.is_zero())
}

/// Adds a rounding line, and returns the sale as it is afterwards.
async fn add_rounding(
    session: &Session<'_>,
    message: &Outgoing,
    order: &Order,
    sale_id: i64,
    sale: &Json,
    remainder: Decimal,
) -> Result<Json, Failure> {
    let name = format!("sales order ({})", sale_number(sale).unwrap_or_default());
    let line = comparison::rounding_line(order, remainder);
    rounding::add_line(session, SALE, sale_id, &name, &message.reference, &line).await?;

    let sale = session.api.read(SALE, sale_id, SALE_FIELDS).await?;
    let sale = sale.ok_or_else(not_visible)?;
    if let Some(remainder) = totals::missing_rounding(&sale, order)? {
        let number = sale_number(&sale).unwrap_or_default();
        return Err(Failure::Conflict(format!(
            "the ERP's sales order ({number}) is still {remainder} short of its total"
        )));
    }
    Ok(sale)
}
