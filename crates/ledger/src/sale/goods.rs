//! The goods of a sale: what has left, what has come back, and what is still to ship.

use std::collections::BTreeMap;

use model::time::Timestamp;
use rust_decimal::Decimal;

use super::ErpId;

/// Whether the warehouse would ship a sale.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Dispatch {
    /// A delivery order is open.
    Open,
    /// The goods are held back, and it is up to the service to release them.
    Held,
    /// Nothing is to ship, or staff confirm sales themselves.
    Idle,
}

/// A line of a sale. Its quantities are in the ERP's unit, which may be kg where the shop sold g.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct SaleLine {
    /// The ERP's id of the line.
    pub id: ErpId,
    /// The `lineId` of the order's line, if the ERP has stored it.
    pub line_id: Option<String>,
    /// The product's code, which may have changed since the export.
    pub sku: Option<String>,
    /// The product's name.
    pub name: Option<String>,
    /// The quantity that is sold.
    pub qty: Decimal,
    /// The size of the ERP's unit in other units, by their code: `GRM` is 1000 for a line in kg.
    /// For a unit that is not listed, `qty` is taken to be the ordered quantity.
    pub unit_sizes: BTreeMap<String, Decimal>,
    /// Whether the quantities are in the unit of the order's line, whichever unit that is.
    pub is_in_ordered_unit: bool,
    /// Whether the product is a service, which is never shipped.
    pub is_service: bool,
    /// Whether the line costs nothing, like a sample or a replacement that staff have added.
    pub is_free: bool,
    /// What each shipment holds of the line. For a kit, these are its components.
    pub shipped: Vec<ShippedPart>,
    /// For a kit, the number of complete ones that the customer has. Returned kits are deducted.
    pub kits_delivered: Option<Decimal>,
    /// What has come back. Zero for a kit, whose returns are in `kits_delivered`.
    pub returned: Decimal,
    /// What open delivery orders hold, including pieces that are sent again. `None` while the goods
    /// are held or not planned yet, or if the ERP does not say.
    pub open: Option<Decimal>,
    /// What is announced to come back.
    pub returning: Decimal,
}

/// The quantity of a line in one shipment.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ShippedPart {
    /// The id of the [`SaleShipment`], or [`ShippedPart::UNLISTED`].
    pub shipment: ErpId,
    /// The quantity, in the ERP's unit.
    pub qty: Decimal,
}

impl ShippedPart {
    /// Stands for the shipments that the ERP counts in a line, and does not list.
    pub const UNLISTED: ErpId = ErpId(String::new());
}

/// Goods that have left the warehouse together.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct SaleShipment {
    /// The ERP's id of the shipment. It also names a shipment whose number is empty or too long.
    pub id: ErpId,
    /// The ERP's number of the shipment, such as `WH/OUT/00017`.
    pub number: String,
    /// The carrier's name.
    pub carrier: Option<String>,
    /// One tracking number for each package.
    pub tracking_numbers: Vec<String>,
    /// The carrier's tracking page.
    pub tracking_url: Option<String>,
    /// When the goods left the warehouse.
    pub shipped_at: Option<Timestamp>,
}
