//! Decides what the state of a sale in the ERP leads to: the counterpart of the inbox's `plan`. No
//! I/O and no clock.
//!
//! The ERP decides when an order is finished. Quantities only fill the shipments' items, and reveal
//! a short delivery.

use connector::erp::changes::{Parcel, SoldLine};
use model::order::{Order, OrderLine};
use rust_decimal::Decimal;

use crate::connectors::ChangedSale;
use crate::connectors::mapping::Mappings;
use crate::id::OrderId;
use crate::issues::{Issue, IssueCode};
use crate::store::order::{Fulfilment, Status};
use crate::store::refund::refunded_of;
use crate::store::shipment::{Ledger, Shipment, ShippedLine, Tracking, shipped_of};

/// An order accepts no more shipments than this.
const MAX_SHIPMENTS: usize = 100;

/// Our side of a sale.
#[derive(Clone, Debug)]
pub struct Facts {
    /// The order's id.
    pub order_id: OrderId,
    /// Its content.
    pub order: Order,
    /// The mappings of the ERP's connection.
    pub mappings: Mappings,
    /// Its status.
    pub status: Status,
    /// How much of it is shipped.
    pub fulfilment: Fulfilment,
    /// Its shipments and refunds.
    pub ledger: Ledger,
    /// Whether its personal data was erased.
    pub erased: bool,
    /// Whether the sale was read after our last change of it had arrived. If not, only its parcels
    /// are reliable, and the next poll decides the rest.
    pub is_current: bool,
}

/// Something to do about an order.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Action {
    /// Record a new shipment.
    Ship(Shipment),
    /// Replace the tracking data of the shipment with this `externalShipmentId`.
    Track(String, Tracking),
    /// Record that nothing is left to ship.
    Fulfil,
    /// Cancel the order, here and in the shop.
    Cancel,
    /// The order has this issue.
    Raise(Issue),
}

/// Returns what has to be done about an order, in order.
#[must_use]
pub fn plan(sale: &ChangedSale, facts: &Facts) -> Vec<Action> {
    let lines = sale.match_lines(&facts.order, &facts.mappings);
    let mut actions = shipments(sale, &lines, facts);
    if !facts.is_current {
        return actions;
    }
    let refunded: Decimal = facts.ledger.refunds.iter().map(|refund| refund.amount).sum();
    // The shop has then settled everything with the customer.
    let is_refunded = !refunded.is_zero() && facts.order.gross() == Some(refunded);
    let has_parcels = !sale.parcels.is_empty();
    let raise = |code| Action::Raise(Issue::new(code));
    match (facts.status, sale.cancelled) {
        (Status::Confirmed, true) if !has_parcels => actions.push(Action::Cancel),
        (Status::Confirmed | Status::Cancelled, true) => {
            actions.extend((has_parcels && !is_refunded).then(|| raise(IssueCode::CancelledAfterShipping)));
        }
        (Status::Cancelled, false) => actions.push(raise(IssueCode::ReopenedInErp)),
        (Status::Confirmed, false) if sale.is_finished && !is_refunded => {
            let missing = missing(&lines, &facts.ledger);
            let is_recorded = facts.fulfilment == Fulfilment::Shipped
                || actions.iter().any(|action| matches!(action, Action::Ship(_)));
            if !is_recorded && (has_parcels || missing.is_empty()) {
                actions.push(Action::Fulfil);
            }
            if !missing.is_empty() {
                actions.push(Action::Raise(Issue::new(IssueCode::ShortDelivery).value(&missing.join(", "))));
            }
        }
        // Goods are still to leave. Or our own export or cancellation is open, and finds the sale.
        (Status::Confirmed, false) | (Status::Accepted | Status::Rejected | Status::Cancelling, _) => {}
    }
    let returns = sale.returns.iter().take(MAX_SHIPMENTS).filter(|_| !is_refunded);
    actions.extend(returns.map(|name| Action::Raise(Issue::new(IssueCode::GoodsReturned).subject(name).value(name))));
    actions
}

/// A product line of the order, and its line in the sale.
type Line<'a> = (&'a OrderLine, Option<&'a SoldLine>);

fn is_service((_, sold): &Line<'_>) -> bool {
    sold.is_some_and(|sold| sold.is_service)
}

/// Describes the goods that are neither shipped nor refunded.
fn missing(lines: &[Line<'_>], ledger: &Ledger) -> Vec<String> {
    let describe = |(line, sold): &Line<'_>| {
        let shipped = sold.map(|sold| sold.shipped(None, line)).unwrap_or_default();
        let qty = line.qty - shipped - refunded_of(line, &ledger.refunds);
        let name = line.name.as_deref().or(line.sku.as_deref()).unwrap_or_default();
        (qty > Decimal::ZERO).then(|| format!("{} of '{name}'", qty.normalize()))
    };
    lines.iter().filter(|line| !is_service(line)).filter_map(describe).collect()
}

/// Every parcel becomes a shipment, whether or not it contains anything that is still open.
fn shipments(sale: &ChangedSale, lines: &[Line<'_>], facts: &Facts) -> Vec<Action> {
    let mut parcels: Vec<&Parcel> = sale.parcels.iter().collect();
    parcels.sort_by_key(|parcel| (parcel.shipped_at, parcel.id));
    let (mut actions, mut left_out, mut ledger) = (Vec::new(), Vec::new(), facts.ledger.clone());
    for (index, parcel) in parcels.iter().enumerate() {
        let (parts, later) = (parcel.shipments(), &parcels[index + 1..]);
        let count = parts.len();
        for (part, (name, mut tracking)) in (1..).zip(parts) {
            // Erased personal data must not come back.
            if facts.erased {
                (tracking.tracking_number, tracking.tracking_url) = (None, None);
            }
            if let Some(known) = ledger.shipments.iter().find(|known| known.external_shipment_id == name) {
                if known.clone().with_tracking(tracking.clone()) != *known {
                    actions.push(Action::Track(name, tracking));
                }
            } else if ledger.shipments.len() >= MAX_SHIPMENTS {
                left_out.push(name);
            } else {
                let is_final = sale.is_finished && later.is_empty();
                let Tracking { carrier, tracking_number, tracking_url, shipped_at } = tracking;
                let shipment = Shipment {
                    order_id: facts.order_id.to_string(),
                    external_shipment_id: name,
                    carrier,
                    tracking_number,
                    tracking_url,
                    shipped_at,
                    items: if part == 1 { items(parcel, later, is_final, lines, &ledger) } else { Vec::new() },
                    last: Some(is_final && part == count),
                };
                ledger.shipments.push(shipment.clone());
                actions.push(Action::Ship(shipment));
            }
        }
    }
    if !left_out.is_empty() {
        let issue = Issue::new(IssueCode::ParcelNotRecorded).value(&left_out.join(", "));
        actions.push(Action::Raise(issue.detail("The order has too many shipments.")));
    }
    actions
}

/// The ordered quantities in a parcel, up to what is unshipped. Complete kits count for the newest
/// parcel with one of their components, and services for the parcel that finishes the order.
fn items(parcel: &Parcel, later: &[&Parcel], is_final: bool, lines: &[Line<'_>], ledger: &Ledger) -> Vec<ShippedLine> {
    let item = |(line, sold): &Line<'_>| {
        let (sold, recorded) = ((*sold)?, shipped_of(line, &ledger.shipments));
        let is_in = |parcel: &Parcel| sold.moves.iter().any(|(id, _)| *id == parcel.id);
        let qty = if sold.is_service && is_final {
            ledger.open_of(line)
        } else if sold.kits_delivered.is_some() && is_in(parcel) && !later.iter().any(|parcel| is_in(parcel)) {
            sold.shipped(None, line) - recorded
        } else {
            sold.shipped(Some(parcel.id), line)
        };
        let qty = qty.min(line.qty - recorded);
        line.line_id.clone().filter(|_| qty > Decimal::ZERO).map(|line_id| ShippedLine { line_id, qty })
    };
    lines.iter().filter_map(item).collect()
}
