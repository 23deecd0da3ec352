//! What has left of a polled sale, and what is going to. No I/O.

use connector::erp::changes::{Parcel, SoldLine};
use connector::erp::value::{id, quantity, records, text};
use connector::erp::{Target, text};
use model::json::Json;
use model::ledger::Dispatch;
use model::time::Timestamp;
use rust_decimal::Decimal;

use super::TIME;
use crate::catalogue::Units;
use crate::converge::{Price, Warning, figure, id_list, is_open};
use crate::lookup::ids;
use crate::{is_draft, state};

/// The transfers of a sale.
pub(super) struct Transfers<'a> {
    sale: &'a Json,
    pub(super) parcels: Vec<Parcel>,
    /// The returns that have arrived, oldest first.
    pub(super) returns: Vec<Json>,
    /// Whether we have cancelled a delivery to hold its goods, and staff have not shipped since.
    is_stopped: bool,
    has_open_delivery: bool,
}

impl<'a> Transfers<'a> {
    pub(super) fn of(sale: &'a Json) -> Transfers<'a> {
        let pickings = records(sale, "picking_ids");
        let parcels: Vec<Parcel> = pickings.iter().filter_map(parcel).collect();
        let has_arrived = |picking: &&Json| state(picking) == "done" && is_return(picking);
        let mut returns: Vec<Json> = pickings.iter().filter(has_arrived).cloned().collect();
        returns.sort_by_key(|picking| {
            (
                picking.text("date_done").map(str::to_owned),
                id(picking, &["id"]),
            )
        });
        let stopped = pickings
            .iter()
            .filter(|picking| Warning::Stopped.is_on(picking));
        let last_stopped = stopped.filter_map(|picking| id(picking, &["id"])).max();
        let is_stopped = last_stopped > parcels.iter().map(|parcel| parcel.id).max();
        let has_open_delivery = records(sale, "order_line")
            .iter()
            .any(|line| !outgoing(line).is_zero());
        Transfers {
            sale,
            parcels,
            returns,
            is_stopped,
            has_open_delivery,
        }
    }

    /// Whether its goods wait to be released, and so are on no delivery.
    pub(super) fn is_held(&self) -> bool {
        let waits = is_draft(self.sale) || (state(self.sale) == "sale" && self.is_stopped);
        waits && !self.has_open_delivery
    }

    pub(super) fn dispatch(&self, target: Target) -> Dispatch {
        if self.has_open_delivery {
            Dispatch::Open
        } else if self.is_held() && target == Target::Confirmed {
            Dispatch::Held
        } else {
            Dispatch::Idle
        }
    }

    /// Whether nothing is left to ship. Odoo's delivery status also waits for announced returns, and
    /// is empty for a sale whose deliveries are all cancelled, or that has none.
    pub(super) fn is_finished(&self) -> bool {
        let pickings = records(self.sale, "picking_ids");
        let awaits_only_returns = pickings.iter().any(is_open)
            && pickings.iter().filter(|one| is_open(one)).all(is_return);
        let has_no_open_transfer = self.sale.text("delivery_status") == Some("full")
            || awaits_only_returns
            || pickings.iter().all(|picking| state(picking) == "cancel");
        let waits = is_draft(self.sale) || self.is_stopped;
        has_no_open_transfer
            && !waits
            && !records(self.sale, "order_line").iter().any(awaits_purchase)
    }

    /// What the open deliveries hold of a line, if they are planned. Components do not tell how
    /// many kits they make.
    fn open(&self, line: &Json) -> Option<Decimal> {
        let is_planned = !self.is_held() && !awaits_purchase(line);
        Some(outgoing(line)).filter(|open| is_planned && (open.is_zero() || !is_kit(line)))
    }

    /// The quantity that Odoo will have invoiced of a line, once its goods have left.
    pub(super) fn billable(&self, line: &Json) -> Decimal {
        let ordered = figure(line, "product_uom_qty");
        if !is_invoiced_on_delivery(line) {
            return ordered;
        }
        let delivered = figure(line, "qty_delivered");
        // An exchange has both of its transfers open, and changes nothing in the end.
        let most = ordered.max(delivered - returning(line));
        self.open(line)
            .map_or(most, |open| most.min(delivered + open))
    }

    pub(super) fn sold_line(&self, line: &Json, units: &Units) -> Option<SoldLine> {
        let is_kit = is_kit(line);
        let returns = ids(&self.returns);
        let done = records(line, "move_ids")
            .iter()
            .filter(|one| state(one) == "done");
        let done = done.filter_map(|one| id(one, &["picking_id"]).zip(quantity(one, "quantity")));
        let returned = done
            .clone()
            .filter(|(picking, _)| !is_kit && returns.contains(picking));
        Some(SoldLine {
            id: id(line, &["id"])?,
            line_id: None,
            sku: text(line, &["product_id", "default_code"]).map(str::to_owned),
            name: text(line, &["product_id", "name"]).map(str::to_owned),
            qty: quantity(line, "product_uom_qty")?,
            unit_sizes: id(line, &["product_uom_id"])
                .map(|unit| units.sizes(unit))
                .unwrap_or_default(),
            is_service: is_service(line),
            // What the warehouse adds to a parcel gets a line without a price, but also without a quantity.
            is_free: Price::of(line).discounted().is_zero()
                && figure(line, "qty_delivered") <= figure(line, "product_uom_qty"),
            returned: returned.map(|(_, qty)| qty).sum(),
            moves: done
                .filter(|(picking, _)| self.parcels.iter().any(|parcel| parcel.id == *picking))
                .collect(),
            kits_delivered: is_kit.then(|| figure(line, "qty_delivered")),
            open: self.open(line),
            returning: returning(line),
        })
    }
}

fn is_return(picking: &Json) -> bool {
    text(picking, &["location_id", "usage"]) == Some("customer")
}

fn is_service(line: &Json) -> bool {
    text(line, &["product_id", "type"]) != Some("consu")
}

pub(super) fn is_invoiced_on_delivery(line: &Json) -> bool {
    !is_service(line) && text(line, &["product_id", "invoice_policy"]) == Some("delivery")
}

/// The moves of a kit are those of its components.
fn is_kit(line: &Json) -> bool {
    records(line, "move_ids")
        .iter()
        .any(|one| id(one, &["product_id"]) != id(line, &["product_id", "id"]))
}

fn demand<'a>(moves: impl Iterator<Item = &'a Json>) -> Decimal {
    moves.map(|one| figure(one, "product_uom_qty")).sum()
}

fn comes_from(one: &Json, usage: &str) -> bool {
    one.text("location_usage") == Some(usage)
}

/// Drop-shipped goods get their delivery only when the purchase is confirmed.
fn awaits_purchase(line: &Json) -> bool {
    let moves = records(line, "move_ids");
    !is_service(line)
        && moves.iter().all(|one| comes_from(one, "supplier"))
        && demand(moves.iter()) < figure(line, "product_uom_qty")
}

/// What is on its way to the customer. A route can have several of its steps open for the same
/// goods, and then only the last counts.
fn outgoing(line: &Json) -> Decimal {
    let is_outgoing = |one: &&Json| {
        let ends = [
            one.text("location_dest_usage"),
            text(one, &["location_final_id", "usage"]),
        ];
        is_open(one) && !comes_from(one, "customer") && ends.contains(&Some("customer"))
    };
    let moves = records(line, "move_ids").iter().filter(is_outgoing);
    let open: Vec<i64> = moves.clone().filter_map(|one| id(one, &["id"])).collect();
    demand(moves.filter(|one| {
        !id_list(one, "move_dest_ids")
            .iter()
            .any(|next| open.contains(next))
    }))
}

fn returning(line: &Json) -> Decimal {
    let announced = records(line, "move_ids")
        .iter()
        .filter(|one| is_open(one) && comes_from(one, "customer"));
    if is_kit(line) {
        Decimal::ZERO
    } else {
        demand(announced)
    }
}

/// Keeps only completed transfers to the customer; Odoo also lists returns and internal moves.
fn parcel(picking: &Json) -> Option<Parcel> {
    if state(picking) != "done" || text(picking, &["location_dest_id", "usage"]) != Some("customer")
    {
        return None;
    }
    let numbers = picking.text("carrier_tracking_ref").unwrap_or_default();
    Some(Parcel {
        id: id(picking, &["id"])?,
        number: picking.text("name").unwrap_or_default().to_owned(),
        carrier: text(picking, &["carrier_id", "name"]).map(str::to_owned),
        tracking_numbers: numbers
            .split(',')
            .filter_map(text::non_blank)
            .map(str::to_owned)
            .collect(),
        tracking_url: picking.text("carrier_tracking_url").map(str::to_owned),
        shipped_at: picking
            .text("date_done")
            .and_then(|time| Timestamp::parse_from_str(time, TIME).ok()),
    })
}
