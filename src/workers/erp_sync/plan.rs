//! Decides what the state of a sale in the ERP leads to: the counterpart of the inbox's `plan`. No
//! I/O and no clock.
//!
//! The ERP decides when an order is finished. Quantities only fill the shipments' items, and reveal
//! a short delivery.

use connector::erp::changes::{Parcel, SoldLine};
use model::ledger::{Goods, Ledger, OrderState, Returns};
use model::order::OrderLine;
use rust_decimal::Decimal;

use crate::connectors::ChangedSale;
use crate::connectors::mapping::Mappings;
use crate::id::OrderId;
use crate::issues::{Issue, IssueCode};
use crate::store::order::Fulfilment;

use crate::store::shipment::{Shipment, ShippedLine, Tracking};

/// An order accepts no more shipments than this.
const MAX_SHIPMENTS: usize = 100;

/// Our side of a sale.
#[derive(Clone, Debug)]
pub struct Facts {
    /// The order's id.
    pub order_id: OrderId,
    /// The mappings of the ERP's connection.
    pub mappings: Mappings,
    /// Its content, state, money and goods.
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
    /// Record what has come back so far.
    Return(Returns),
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
    let lines = sale.match_lines(&facts.ledger.order, &facts.mappings);
    let mut ledger = facts.ledger.clone();
    let mut actions = shipments(sale, &lines, facts, &mut ledger);
    let is_finish_recorded =
        ledger.fulfilment == Fulfilment::Shipped || actions.iter().any(|action| matches!(action, Action::Ship(_)));
    ledger.returns = returns(sale, &lines, &ledger);
    if ledger.returns != facts.ledger.returns {
        actions.extend(ledger.returns.clone().map(Action::Return));
    }
    if !facts.is_current {
        return actions;
    }
    // The shop has then settled everything with the customer.
    let is_refunded = ledger.balance().is_refunded_in_full();
    let has_parcels = !sale.parcels.is_empty();
    let is_all_back =
        !sale.returns.is_empty() && lines.iter().all(|(line, sold)| sold.is_none_or(|sold| sold.kept(line).is_zero()));
    let customer_has_goods = has_parcels && !is_all_back;
    let raise = |code| Action::Raise(Issue::new(code));
    match (ledger.state, sale.cancelled) {
        (OrderState::Confirmed | OrderState::CancelDeclined(_), true) if !customer_has_goods => {
            actions.push(Action::Cancel);
        }
        (OrderState::Confirmed | OrderState::CancelDeclined(_) | OrderState::Cancelled(_), true) => {
            actions.extend((customer_has_goods && !is_refunded).then(|| raise(IssueCode::CancelledAfterShipping)));
        }
        (OrderState::Cancelled(_), false) => actions.push(raise(IssueCode::ReopenedInErp)),
        (OrderState::Confirmed | OrderState::CancelDeclined(_), false) if sale.is_finished && !is_refunded => {
            let missing = missing(&lines, &ledger);
            if !is_finish_recorded && (has_parcels || missing.is_empty()) {
                actions.push(Action::Fulfil);
            }
            if !missing.is_empty() {
                actions.push(Action::Raise(Issue::new(IssueCode::ShortDelivery).value(&missing.join(", "))));
            }
        }
        // Goods are still to leave. Or our own export or cancellation is open, and finds the sale.
        _ => {}
    }
    actions
}

/// What the customer no longer has of the recorded shipments.
fn returns(sale: &ChangedSale, lines: &[Line<'_>], ledger: &Ledger) -> Option<Returns> {
    let latest = sale.returns.last()?.clone();
    let item = |(line, sold): &Line<'_>| {
        let qty = ledger.goods_of(line).shipped - sold.filter(|sold| !sold.is_service)?.kept(line);
        line.line_id.clone().filter(|_| qty > Decimal::ZERO).map(|line_id| ShippedLine { line_id, qty })
    };
    Some(Returns { latest, items: lines.iter().filter_map(item).collect() })
}

/// A product line of the order, and its line in the sale.
type Line<'a> = (&'a OrderLine, Option<&'a SoldLine>);

fn is_service((_, sold): &Line<'_>) -> bool {
    sold.is_some_and(|sold| sold.is_service)
}

/// Describes the goods that are neither shipped nor refunded.
fn missing(lines: &[Line<'_>], ledger: &Ledger) -> Vec<String> {
    let describe = |(line, sold): &Line<'_>| {
        // Shipments do not list a line without an id, nor more than was ordered at the time.
        let recorded = ledger.goods_of(line);
        let at_least =
            |sold: &SoldLine| if line.line_id.is_some() { sold.kept(line) } else { sold.shipped(None, line) };
        let qty = Goods { shipped: recorded.shipped.max(sold.map(at_least).unwrap_or_default()), ..recorded }.open();
        let name = line.name.as_deref().or(line.sku.as_deref()).unwrap_or_default();
        (qty > Decimal::ZERO).then(|| format!("{} of '{name}'", qty.normalize()))
    };
    lines.iter().filter(|line| !is_service(line)).filter_map(describe).collect()
}

/// Every parcel becomes a shipment, whether or not it contains anything that is still open.
fn shipments(sale: &ChangedSale, lines: &[Line<'_>], facts: &Facts, ledger: &mut Ledger) -> Vec<Action> {
    let mut parcels: Vec<&Parcel> = sale.parcels.iter().collect();
    parcels.sort_by_key(|parcel| (parcel.shipped_at, parcel.id));
    let mut actions = Vec::new();
    let mut left_out = Vec::new();
    // A sale that has yet to get more goods from us only looks finished.
    let is_finished = sale.is_finished && (facts.is_current || missing(lines, ledger).is_empty());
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
                let is_final = is_finished && later.is_empty();
                let Tracking { carrier, tracking_number, tracking_url, shipped_at } = tracking;
                let shipment = Shipment {
                    order_id: facts.order_id.to_string(),
                    external_shipment_id: name,
                    carrier,
                    tracking_number,
                    tracking_url,
                    shipped_at,
                    items: if part == 1 { items(parcel, later, is_final, lines, ledger) } else { Vec::new() },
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
        let (sold, recorded) = ((*sold)?, ledger.goods_of(line).shipped);
        let is_in = |parcel: &Parcel| sold.moves.iter().any(|(id, _)| *id == parcel.id);
        let qty = if sold.is_service && is_final {
            ledger.goods_of(line).open()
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
