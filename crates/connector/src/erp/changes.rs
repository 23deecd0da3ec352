//! Shipments and cancellations polled from an ERP. A gateway reports them in terms of the ERP's
//! lines, and this module matches those to the order's.

use model::json::Json;
use model::order::{LineKind, Order, OrderLine};
use model::shipment::{MAX_SHIPMENT_NAME, MAX_TRACKING_TEXT, MAX_TRACKING_URL, ShippedLine, Tracking};
use model::time::Timestamp;
use rust_decimal::Decimal;
use url::Url;

use super::units::counts_pieces;
use super::value;

/// The number of sales per page.
pub const PAGE: usize = 10;

/// An order accepts no more shipments than this.
const MAX_PARCELS: usize = 100;

/// One page of changed sales.
#[derive(Clone, Debug, Default)]
pub struct Changes {
    /// The sales of the page.
    pub sales: Vec<ChangedSale>,
    /// The cursor of the next page, or `None` after the last.
    pub next: Option<i64>,
    /// The time of the response on the ERP's clock, which also dates the changes.
    pub erp_time: Option<Timestamp>,
}

impl Changes {
    /// Builds a page from the ERP's rows, which give the cursor.
    #[must_use]
    pub fn page(rows: &[Json], sales: Vec<ChangedSale>, erp_time: Option<Timestamp>) -> Changes {
        let next = rows.last().filter(|_| rows.len() >= PAGE).and_then(|row| value::id(row, &["id"]));
        Changes { sales, next, erp_time }
    }
}

/// The current state of a sale.
#[derive(Clone, Debug)]
pub struct ChangedSale {
    /// The order's reference.
    pub reference: String,
    /// Whether the sale is cancelled.
    pub cancelled: bool,
    /// Whether the ERP has nothing more to ship.
    pub is_shipped: bool,
    /// Its lines that have a product.
    pub lines: Vec<SoldLine>,
    /// Everything that has left the warehouse.
    pub parcels: Vec<Parcel>,
}

/// A line of a sale.
#[derive(Clone, Debug)]
pub struct SoldLine {
    /// Its id in the ERP.
    pub id: i64,
    /// The product's code.
    pub sku: String,
    /// The quantity sold, in the ERP's unit.
    pub qty: Decimal,
    /// Services are never shipped.
    pub is_service: bool,
    /// The quantity in each parcel, by parcel id.
    pub moves: Vec<(i64, Decimal)>,
}

/// A shipment in the ERP.
#[derive(Clone, Debug)]
pub struct Parcel {
    /// Its id in the ERP.
    pub id: i64,
    /// The ERP's shipment number.
    pub number: String,
    /// The carrier and tracking number.
    pub tracking: Tracking,
}

impl Parcel {
    /// The `externalShipmentId`: the number, or the id if the number is empty or too long.
    fn name(&self) -> String {
        let fits = (1..=MAX_SHIPMENT_NAME).contains(&self.number.chars().count());
        if fits { self.number.clone() } else { self.id.to_string() }
    }
}

/// The part of an order that a parcel contains.
#[derive(Clone, Debug, PartialEq)]
pub enum Contents {
    /// Everything that was still open.
    Rest,
    /// These lines. Lines without a `lineId` and goods that were not ordered are left out.
    Lines(Vec<ShippedLine>),
}

impl ChangedSale {
    /// The number, tracking and contents of each parcel, oldest first. Quantities are capped at
    /// what was still open.
    #[must_use]
    pub fn shipments(mut self, order: &Order) -> Vec<(String, Tracking, Contents)> {
        self.lines.sort_by_key(|sold| sold.id);
        self.parcels.sort_by_key(|parcel| (parcel.tracking.shipped_at, parcel.id));
        self.parcels.truncate(MAX_PARCELS);
        // Staff may add and delete lines, so match by SKU and occurrence, not by position.
        let mut goods = Vec::new();
        for line in order.items.iter().filter(|line| line.kind == LineKind::Product && line.sku.is_some()) {
            let place = self.lines.iter().position(|sold| line.sku.as_ref() == Some(&sold.sku));
            let sold = place.map(|place| self.lines.remove(place));
            if !sold.as_ref().is_some_and(|sold| sold.is_service) {
                goods.push((line, sold, line.qty));
            }
        }
        let last = self.parcels.last().filter(|_| self.is_shipped).map(|parcel| parcel.id);
        let shipment = |parcel: Parcel| {
            let mut items = Vec::new();
            for (line, sold, open) in &mut goods {
                let qty = sold.as_ref().and_then(|sold| sold.shipped(parcel.id, line)).unwrap_or_default().min(*open);
                if qty > Decimal::ZERO {
                    *open -= qty;
                    items.extend(line.line_id.clone().map(|line_id| ShippedLine { line_id, qty }));
                }
            }
            // A last parcel without any ordered goods contains substitutes.
            let is_last =
                (items.is_empty() && last == Some(parcel.id)) || goods.iter().all(|(.., open)| open.is_zero());
            (parcel.name(), parcel.tracking, if is_last { Contents::Rest } else { Contents::Lines(items) })
        };
        self.parcels.into_iter().map(shipment).collect()
    }
}

impl SoldLine {
    /// The quantity in a parcel, in the order line's unit: the ERP may count kg where the shop sold
    /// g.
    fn shipped(&self, parcel: i64, line: &OrderLine) -> Option<Decimal> {
        let mut moves = self.moves.iter().filter(|(id, _)| *id == parcel);
        let qty = moves.try_fold(Decimal::ZERO, |sum, (_, qty)| sum.checked_add(*qty))?;
        let qty = if counts_pieces(&line.unit) { qty } else { qty.checked_mul(line.qty)?.checked_div(self.qty)? };
        Some(qty.round_dp(6).normalize())
    }
}

/// Builds tracking data within the API's limits. What is too long or invalid is cut or left out, so
/// that the shop is still notified of the parcel.
#[must_use]
pub fn tracking(carrier: Option<&str>, numbers: &[&str], url: Option<&str>, shipped_at: Option<Timestamp>) -> Tracking {
    let first = (1..=numbers.len()).map(|count| numbers[..count].join(", "));
    let is_address = |text: &&str| Url::parse(text).is_ok_and(|url| ["https", "http"].contains(&url.scheme()));
    Tracking {
        carrier: carrier.map(|name| name.chars().take(MAX_TRACKING_TEXT).collect()),
        tracking_number: first.take_while(|text| text.len() <= MAX_TRACKING_TEXT).last(),
        tracking_url: url.filter(is_address).filter(|url| url.len() <= MAX_TRACKING_URL).map(str::to_owned),
        shipped_at,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn overlong_tracking_data_is_cut_or_dropped() {
        let long = format!("https://carrier.example/{}", "1".repeat(MAX_TRACKING_URL));
        let parcel = tracking(Some(&long), &["1"], Some(&long), None);
        assert_eq!((parcel.carrier.map(|name| name.len()), parcel.tracking_url), (Some(MAX_TRACKING_TEXT), None));
    }

    #[test]
    fn parcel_name_falls_back_to_its_id() {
        let name =
            |length| Parcel { id: 17, number: "ü".repeat(length), tracking: tracking(None, &[], None, None) }.name();
        assert_eq!([0, 1, MAX_SHIPMENT_NAME + 1].map(name), ["17", "ü", "17"]);
        assert_eq!(name(MAX_SHIPMENT_NAME), "ü".repeat(MAX_SHIPMENT_NAME));
    }
}
