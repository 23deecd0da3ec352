//! Decides what the state of a sale in the ERP leads to: the counterpart of the inbox's `plan`. No
//! I/O and no clock.
//!
//! The ERP decides when an order is finished. Quantities fill the shipments' items, and are
//! compared with the order's.

use connector::erp::changes::{Parcel, SoldLine};
use model::ledger::{
    Books, ComparedPayment, Comparison, DifferenceKind, ErpGoods, ErpSale, Ledger, LedgerEvent,
    Returns, StateEvent, Stop,
};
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
pub struct SaleFacts {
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
    /// The order's payments.
    pub payments: Vec<OurPayment>,
}

/// A payment of the order.
#[derive(Clone, Debug)]
pub struct OurPayment {
    /// Its reference, or else its id.
    pub name: String,
    /// What was paid.
    pub amount: Decimal,
    /// Whether the ERP has had it as a booking. Others may be notes, or booked by hand.
    pub was_booked: bool,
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
    /// After the other actions, this is how order and sale compare.
    Compare(Box<Comparison>),
}

/// Returns what has to be done about an order, in order.
#[must_use]
pub fn plan(sale: &ChangedSale, facts: &SaleFacts) -> Vec<Action> {
    let lines = sale.match_lines(facts.ledger.order(), &facts.mappings);
    let mut ledger = facts.ledger.clone();
    let mut actions = shipments(sale, &lines, facts, &mut ledger);
    let is_finish_recorded = ledger.fulfilment() == Fulfilment::Shipped
        || actions
            .iter()
            .any(|action| matches!(action, Action::Ship(_)));
    ledger.assume_returns(returns(sale, &lines, &ledger));
    if ledger.returns() != facts.ledger.returns() {
        actions.extend(ledger.returns().cloned().map(Action::Return));
    }
    // An open export or cancellation finds the sale by itself.
    if !facts.is_current || !(ledger.state().is_in_erp() || ledger.state().is_cancelled()) {
        return actions;
    }
    let theirs = erp_sale(sale, &lines, facts);
    if sale.cancelled
        && !theirs.customer_has_goods
        && let Ok(cancelled) = ledger.apply(&LedgerEvent::State(StateEvent::CancelledInErp))
    {
        ledger = cancelled;
        actions.push(Action::Cancel);
    }
    let comparison = ledger.compare(&theirs);
    let is_delivered =
        sale.is_finished && !sale.cancelled && (!sale.parcels.is_empty() || !is_short(&comparison));
    // After a full refund the shop has settled everything with the customer.
    if is_delivered
        && !is_finish_recorded
        && ledger.state().is_in_erp()
        && !ledger.balance().is_fully_refunded()
    {
        actions.push(Action::Fulfil);
    }
    actions.push(Action::Compare(Box::new(comparison)));
    actions
}

/// The comparison of a plan, if the order was ready for one.
#[must_use]
pub fn comparison(actions: &[Action]) -> Option<&Comparison> {
    actions.iter().find_map(|action| {
        if let Action::Compare(comparison) = action {
            Some(&**comparison)
        } else {
            None
        }
    })
}

fn is_short(comparison: &Comparison) -> bool {
    comparison
        .differences
        .iter()
        .any(|difference| difference.kind == DifferenceKind::Shortfall)
}

/// The sale in terms of the order's lines and payments.
fn erp_sale<'a>(sale: &ChangedSale, lines: &[Line<'a>], facts: &SaleFacts) -> ErpSale<'a> {
    let goods = |&(line, sold): &Line<'a>| {
        let goods = sold.map(|sold| sold.goods(Some(line))).unwrap_or_default();
        let has_no_delivery = sale.is_finished || (sold.is_none() && sale.books.is_some());
        (
            line,
            ErpGoods {
                open: goods.open.or(has_no_delivery.then_some(Decimal::ZERO)),
                ..goods
            },
        )
    };
    let is_ordered = |sold: &SoldLine| {
        lines
            .iter()
            .any(|(_, matched)| matched.is_some_and(|matched| matched.id == sold.id))
            || sold
                .line_id
                .as_ref()
                .is_some_and(|line_id| facts.ledger.order().line(line_id).is_some())
    };
    let others = sale
        .lines
        .iter()
        .filter(|sold| !sold.is_service && !sold.is_free && !is_ordered(sold));
    let others = others.map(|sold| {
        (
            sold.name.clone().or(sold.sku.clone()).unwrap_or_default(),
            sold.goods(None),
        )
    });
    let payment = |ours: &OurPayment| {
        let booked = sale
            .payments
            .as_ref()?
            .iter()
            .find(|booked| booked.name == ours.name);
        (booked.is_some() || ours.was_booked).then(|| ComparedPayment {
            name: ours.name.clone(),
            shop: ours.amount,
            erp: booked.map_or(Decimal::ZERO, |booked| booked.amount),
            same_customer: booked.is_none_or(|booked| booked.same_customer),
        })
    };
    let is_compared = |name: &String| facts.payments.iter().any(|ours| ours.name == *name);
    let possible_duplicates = sale
        .possible_duplicates
        .iter()
        .filter(|payout| !payout.name.as_ref().is_some_and(is_compared));
    let possible_duplicates = possible_duplicates.map(|payout| ComparedPayment {
        name: payout.number.clone(),
        shop: Decimal::ZERO,
        erp: payout.amount,
        same_customer: true,
    });
    // The goods of an order that is refunded in full are held for good.
    let is_called_off = facts.ledger.stop() == Some(Stop::Refunded);
    let never_invoiced = if is_called_off {
        sale.invoiced_on_release
    } else {
        Decimal::ZERO
    };
    let is_all_back = !sale.returns.is_empty()
        && sale
            .lines
            .iter()
            .all(|sold| sold.goods(None).kept().is_zero());
    ErpSale {
        is_cancelled: sale.cancelled,
        is_finished: sale.is_finished || is_called_off,
        customer_has_goods: !sale.parcels.is_empty() && !is_all_back,
        dispatch: sale.dispatch,
        lines: lines
            .iter()
            .filter(|line| !is_service(line))
            .map(goods)
            .collect(),
        other_lines: others
            .filter(|(_, goods)| !goods.shipped.is_zero() || goods.open > Some(Decimal::ZERO))
            .collect(),
        books: sale.books.clone().map(|books| Books {
            to_invoice: books.to_invoice - never_invoiced,
            ..books
        }),
        payments: facts
            .payments
            .iter()
            .filter_map(payment)
            .chain(possible_duplicates)
            .collect(),
    }
}

/// What the customer no longer has of the recorded shipments.
fn returns(sale: &ChangedSale, lines: &[Line<'_>], ledger: &Ledger) -> Option<Returns> {
    let latest = sale.returns.last()?.clone();
    let item = |(line, sold): &Line<'_>| {
        let qty = ledger.goods_of(line).shipped - sold.filter(|sold| !sold.is_service)?.kept(line);
        if qty <= Decimal::ZERO {
            return None;
        }

        let line_id = line.line_id.clone()?;
        Some(ShippedLine { line_id, qty })
    };
    Some(Returns {
        latest,
        items: lines.iter().filter_map(item).collect(),
    })
}

/// A product line of the order, and its line in the sale.
type Line<'a> = (&'a OrderLine, Option<&'a SoldLine>);

fn is_service((_, sold): &Line<'_>) -> bool {
    sold.is_some_and(|sold| sold.is_service)
}

/// Every parcel becomes a shipment, whether or not it contains anything that is still open.
fn shipments(
    sale: &ChangedSale,
    lines: &[Line<'_>],
    facts: &SaleFacts,
    ledger: &mut Ledger,
) -> Vec<Action> {
    let mut parcels: Vec<&Parcel> = sale.parcels.iter().collect();
    parcels.sort_by_key(|parcel| (parcel.shipped_at, parcel.id));
    let mut actions = Vec::new();
    let mut left_out = Vec::new();
    // A sale that has yet to get more goods from us only looks finished.
    let is_finished = sale.is_finished
        && (facts.is_current || !is_short(&ledger.compare(&erp_sale(sale, lines, facts))));
    for (index, parcel) in parcels.iter().enumerate() {
        let (parts, later) = (parcel.shipments(), &parcels[index + 1..]);
        let count = parts.len();
        for (part, (name, mut tracking)) in (1..).zip(parts) {
            // Erased personal data must not come back.
            if facts.erased {
                (tracking.tracking_number, tracking.tracking_url) = (None, None);
            }
            if let Some(known) = ledger
                .shipments()
                .iter()
                .find(|known| known.external_shipment_id == name)
            {
                if known.clone().with_tracking(tracking.clone()) != *known {
                    actions.push(Action::Track(name, tracking));
                }
            } else if ledger.shipments().len() >= MAX_SHIPMENTS {
                left_out.push(name);
            } else {
                let is_final = is_finished && later.is_empty();
                let Tracking {
                    carrier,
                    tracking_number,
                    tracking_url,
                    shipped_at,
                } = tracking;
                let shipment = Shipment {
                    order_id: facts.order_id.to_string(),
                    external_shipment_id: name,
                    carrier,
                    tracking_number,
                    tracking_url,
                    shipped_at,
                    items: if part == 1 {
                        items(parcel, later, is_final, lines, ledger)
                    } else {
                        Vec::new()
                    },
                    last: Some(is_final && part == count),
                };
                ledger.assume_shipment(shipment.clone());
                actions.push(Action::Ship(shipment));
            }
        }
    }
    if !left_out.is_empty() {
        let issue = Issue::new(IssueCode::ParcelNotRecorded).value(&left_out.join(", "));
        actions.push(Action::Raise(
            issue.detail("The order has too many shipments."),
        ));
    }
    actions
}

/// The ordered quantities in a parcel, up to what is unshipped. Complete kits count for the newest
/// parcel with one of their components, and services for the parcel that finishes the order.
fn items(
    parcel: &Parcel,
    later: &[&Parcel],
    is_final: bool,
    lines: &[Line<'_>],
    ledger: &Ledger,
) -> Vec<ShippedLine> {
    let item = |(line, sold): &Line<'_>| {
        let (sold, recorded) = ((*sold)?, ledger.goods_of(line).shipped);
        let is_in = |parcel: &Parcel| sold.moves.iter().any(|(id, _)| *id == parcel.id);
        let qty = if sold.is_service && is_final {
            ledger.goods_of(line).open()
        } else if sold.kits_delivered.is_some()
            && is_in(parcel)
            && !later.iter().any(|parcel| is_in(parcel))
        {
            sold.shipped(None, line) - recorded
        } else {
            sold.shipped(Some(parcel.id), line)
        };
        let qty = qty.min(line.qty - recorded);
        if qty <= Decimal::ZERO {
            return None;
        }

        let line_id = line.line_id.clone()?;
        Some(ShippedLine { line_id, qty })
    };
    lines.iter().filter_map(item).collect()
}
