//! Validates the delivery orders of goods that have left from the shop.
//!
//! A rejection says why staff have to do that themselves, and becomes part of an issue.

use connector::erp::Outgoing;
use connector::erp::value::{records, text};
use connector::{Failure, Receipt};
use model::json::Json;
use rust_decimal::Decimal;
use serde_json::{Value, json};

use crate::api::Reply;
use crate::failure::{accepted, gone};
use crate::lookup;
use crate::record::{PICKING, figure, ids, is_open, is_set, json_number, state};
use crate::session::Session;

const WHAT: &str = "validate the delivery order";

/// The kinds of carrier that are only a price list, and have nobody to call.
const OFFLINE_CARRIERS: [&str; 2] = ["fixed", "base_on_rule"];

/// Validates the open delivery orders of a sale, all in one transaction.
pub(crate) async fn validate(
    session: &Session<'_>,
    message: &Outgoing,
) -> Result<Receipt, Failure> {
    let request = message.content.delivery.as_ref();
    let request = request.ok_or_else(|| rejected("the stored message can't be read"))?;
    let sale_id = lookup::sale_id(session, &message.reference).await?;
    let sale_id = sale_id.ok_or_else(gone)?;

    // An earlier attempt or the warehouse was first, so whatever is open now is for other goods.
    let transfers = read(session, sale_id).await?;
    if count_shipped(&transfers) > request.shipments {
        return Ok(Receipt::already_there(None));
    }
    if message.current_ledger()?.stop().is_some() {
        return Err(rejected("the order's goods are held"));
    }

    let open: Vec<Json> = transfers.into_iter().filter(is_open).collect();
    if open.is_empty() {
        return Err(rejected("the sales order has no open delivery order"));
    }
    if let Some(obstacle) = open.iter().find_map(obstacle) {
        return Err(rejected(obstacle));
    }

    for delivery_order in &open {
        pick_everything(session, delivery_order).await?;
    }

    // Odoo texts the customer by default, and the shop has already sent its email.
    let arguments = json!({"ids": ids(&open), "context": {"skip_sms": true}});
    let reply = session.api.call(PICKING, "button_validate", &arguments);
    let reply = reply.await?;
    let is_done = reply == Reply::Done(Json::Bool(true));
    accepted(reply, WHAT)?;

    // Any other reply is either a slip to print, or a dialog that has stopped the validation.
    if !is_done && count_shipped(&read(session, sale_id).await?) <= request.shipments {
        return Err(rejected("Odoo asks for a further confirmation"));
    }
    Ok(Receipt::created(None))
}

/// The delivery orders of a sale, with the earlier steps of their routes.
async fn read(session: &Session<'_>, sale_id: i64) -> Result<Vec<Json>, Failure> {
    let stock_move = json!({
        "state": {}, "has_tracking": {}, "product_uom_qty": {}, "quantity": {}, "picked": {},
    });
    let mut fields = json!({
        "state": {}, "picking_type_code": {},
        "location_dest_id": {"fields": {"usage": {}}},
        "company_id": {"fields": {"stock_move_email_validation": {}}},
        "move_ids": {"fields": stock_move},
    });
    if session.api.field(PICKING, "carrier_id").await?.is_some() {
        fields["carrier_id"] = json!({"fields": {"delivery_type": {}, "integration_level": {}}});
        fields["carrier_tracking_ref"] = json!({});
    }

    let domain = json!([
        ["sale_id", "=", sale_id],
        ["location_id.usage", "!=", "customer"]
    ]);
    session.api.search_nested(PICKING, domain, fields).await
}

fn count_shipped(transfers: &[Json]) -> Decimal {
    let is_shipped = |transfer: &&Json| state(transfer) == "done" && goes_to_customer(transfer);
    transfers.iter().filter(is_shipped).count().into()
}

fn goes_to_customer(transfer: &Json) -> bool {
    text(transfer, &["location_dest_id", "usage"]) == Some("customer")
}

fn open_moves(transfer: &Json) -> impl Iterator<Item = &Json> {
    let stock_moves = records(transfer, "move_ids").iter();
    stock_moves.filter(|stock_move| is_open(stock_move))
}

/// Why only staff can validate an open transfer.
fn obstacle(transfer: &Json) -> Option<&'static str> {
    let is_last_step =
        goes_to_customer(transfer) && transfer.text("picking_type_code") == Some("outgoing");
    if !is_last_step || open_moves(transfer).any(|one| state(one) == "waiting") {
        return Some("Odoo needs another step first, such as picking or a purchase");
    }

    // The lot that Odoo has reserved need not be the one that has left.
    if open_moves(transfer).any(|one| matches!(one.text("has_tracking"), Some("lot" | "serial"))) {
        return Some("Odoo needs a lot or serial number");
    }

    let carrier = |field| text(transfer, &["carrier_id", field]);
    let calls_carrier = carrier("integration_level") == Some("rate_and_ship")
        && carrier("delivery_type").is_some_and(|kind| !OFFLINE_CARRIERS.contains(&kind))
        && transfer.text("carrier_tracking_ref").is_none();
    if calls_carrier {
        return Some(
            "validating would order a second label from the carrier, unless you enter the \
             tracking number first",
        );
    }

    let company = transfer.get("company_id");
    if company.is_some_and(|company| is_set(company, "stock_move_email_validation")) {
        return Some(
            "validating would email the customer again, because Email Confirmation is on in \
             Odoo's Inventory settings",
        );
    }
    None
}

/// Enters the whole demand as picked. The goods have left, even if Odoo had none to reserve.
async fn pick_everything(session: &Session<'_>, delivery_order: &Json) -> Result<(), Failure> {
    let stock_moves: Vec<Json> = open_moves(delivery_order).cloned().collect();
    let demand = |stock_move: &Json| figure(stock_move, "product_uom_qty");

    // Odoo takes all that is reserved as picked, unless the warehouse has begun.
    let is_ready = |one: &Json| figure(one, "quantity") == demand(one) && !is_set(one, "picked");
    if stock_moves.iter().all(is_ready) {
        return Ok(());
    }

    let updates: Vec<Value> = (ids(&stock_moves).into_iter().zip(&stock_moves))
        .map(|(id, one)| json!([1, id, {"quantity": json_number(&demand(one)), "picked": true}]))
        .collect();
    let id = ids(std::slice::from_ref(delivery_order));
    session
        .write(PICKING, &id, json!({"move_ids": updates}), WHAT)
        .await
}

fn rejected(reason: &str) -> Failure {
    Failure::Rejected(reason.to_owned())
}
