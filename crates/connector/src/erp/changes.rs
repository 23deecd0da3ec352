//! What became of our sales in an ERP: their parcels, and whether the staff have cancelled them. A gateway reports them in the ERP's own
//! lines; this file finds the lines of the order in them.

use model::json::Json;
use model::order::{LineKind, Order, OrderLine};
use model::shipment::{MAX_SHIPMENT_NAME, MAX_TRACKING_TEXT, MAX_TRACKING_URL, ShippedLine, Tracking};
use model::time::Timestamp;
use rust_decimal::Decimal;
use url::Url;

use super::units::counts_pieces;
use super::value;

/// The sales of one page.
pub const PAGE: usize = 10;

/// The most parcels of a sale that are read: an order takes no more shipments.
const MAX_PARCELS: usize = 100;

/// One page of the sales that have changed.
#[derive(Clone, Debug, Default)]
pub struct Changes {
    /// The sales of the page.
    pub sales: Vec<ChangedSale>,
    /// What the next page is asked with; `None` after the last.
    pub next: Option<i64>,
    /// The time of the answer by the ERP's clock, which also dates the changes.
    pub erp_time: Option<Timestamp>,
}

impl Changes {
    /// The page that an ERP has answered with these rows.
    pub fn page(rows: &[Json], sales: Vec<ChangedSale>, erp_time: Option<Timestamp>) -> Changes {
        let next = rows.last().filter(|_| rows.len() >= PAGE).and_then(|row| value::id(row, &["id"]));
        Changes { sales, next, erp_time }
    }
}

/// A sale as it is now.
#[derive(Clone, Debug)]
pub struct ChangedSale {
    /// Our permanent name of the order.
    pub reference: String,
    /// Whether the sale is cancelled.
    pub cancelled: bool,
    /// Whether the ERP has nothing more to ship.
    pub is_shipped: bool,
    /// Its lines that have a product.
    pub lines: Vec<SoldLine>,
    /// All that has left the warehouse.
    pub parcels: Vec<Parcel>,
}

/// A line of a sale.
#[derive(Clone, Debug)]
pub struct SoldLine {
    pub id: i64,
    /// The code of its product.
    pub sku: String,
    pub qty: Decimal,
    /// No parcel ever holds a service.
    pub is_service: bool,
    /// The id of a parcel, and how much of the line it holds.
    pub moves: Vec<(i64, Decimal)>,
}

/// A shipment as the ERP has it.
#[derive(Clone, Debug)]
pub struct Parcel {
    pub id: i64,
    /// The ERP's number of it.
    pub number: String,
    pub tracking: Tracking,
}

impl Parcel {
    /// Its `externalShipmentId`: its number, or its id at the ERP where the staff have made that number empty or too long.
    fn name(&self) -> String {
        let fits = (1..=MAX_SHIPMENT_NAME).contains(&self.number.chars().count());
        if fits { self.number.clone() } else { self.id.to_string() }
    }
}

/// What a parcel holds of an order.
#[derive(Clone, Debug, PartialEq)]
pub enum Contents {
    /// All that was open.
    Rest,
    /// These lines. A line without a `lineId` cannot be among them, nor can goods that nobody ordered.
    Lines(Vec<ShippedLine>),
}

impl ChangedSale {
    /// The number, the tracking and the contents of each parcel, the oldest first. A parcel never holds more than was open.
    #[must_use]
    pub fn shipments(mut self, order: &Order) -> Vec<(String, Tracking, Contents)> {
        self.lines.sort_by_key(|sold| sold.id);
        self.parcels.sort_by_key(|parcel| (parcel.tracking.shipped_at, parcel.id));
        self.parcels.truncate(MAX_PARCELS);
        // The staff may add and delete lines, so places do not count: the second line of a SKU here is its second line there.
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
            // A last parcel without any of the ordered goods holds their substitutes.
            let is_last =
                (items.is_empty() && last == Some(parcel.id)) || goods.iter().all(|(.., open)| open.is_zero());
            (parcel.name(), parcel.tracking, if is_last { Contents::Rest } else { Contents::Lines(items) })
        };
        self.parcels.into_iter().map(shipment).collect()
    }
}

impl SoldLine {
    /// How much a parcel holds, in the unit of the order's line: the ERP may count kilograms where the shop sold grams.
    fn shipped(&self, parcel: i64, line: &OrderLine) -> Option<Decimal> {
        let mut moves = self.moves.iter().filter(|(id, _)| *id == parcel);
        let qty = moves.try_fold(Decimal::ZERO, |sum, (_, qty)| sum.checked_add(*qty))?;
        let qty = if counts_pieces(&line.unit) { qty } else { qty.checked_mul(line.qty)?.checked_div(self.qty)? };
        Some(qty.round_dp(6).normalize())
    }
}

/// How a parcel can be followed. Of many packages it names as many as fit, and an address only where it is one that fits: the shop must hear of
/// the parcel all the same.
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
    fn a_parcel_is_told_though_its_words_are_too_long() {
        let long = format!("https://carrier.example/{}", "1".repeat(MAX_TRACKING_URL));
        let told = tracking(Some(&long), &["1"], Some(&long), None);
        assert_eq!((told.carrier.map(|name| name.len()), told.tracking_url), (Some(MAX_TRACKING_TEXT), None));
    }

    #[test]
    fn a_parcel_whose_number_does_not_fit_is_named_by_its_id() {
        let name =
            |length| Parcel { id: 17, number: "ü".repeat(length), tracking: tracking(None, &[], None, None) }.name();
        assert_eq!([0, 1, MAX_SHIPMENT_NAME + 1].map(name), ["17", "ü", "17"]);
        assert_eq!(name(MAX_SHIPMENT_NAME), "ü".repeat(MAX_SHIPMENT_NAME));
    }
}
