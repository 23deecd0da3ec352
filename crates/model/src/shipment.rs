//! A shipment of an order and its tracking data, as the ERP reports them.

use url::Url;

use crate::body::{Instant, List, PositiveDecimal, Text, Violations, code};
use crate::json::Json;
use crate::order::MAX_LINES;

/// The maximum characters of `externalShipmentId`.
pub const MAX_SHIPMENT_NAME: usize = 64;

/// The maximum characters of a carrier's name or a tracking number.
pub const MAX_TRACKING_TEXT: usize = 255;

/// The maximum characters of a tracking URL.
pub const MAX_TRACKING_URL: usize = 2_000;

type Carrier = Text<1, MAX_TRACKING_TEXT>;
type TrackingNumber = Text<1, MAX_TRACKING_TEXT>;
type TrackingUrl = Text<1, MAX_TRACKING_URL>;

crate::body! {
    /// A shipment of an order, or of a part of it.
    #[rules(check_tracking_url)]
    pub struct Shipment {
        /// The order that was shipped.
        order_id: Text<1, 64>,
        /// The ERP's own name of the shipment, such as the number of the delivery note; unique in the order for ever.
        external_shipment_id: Text<1, MAX_SHIPMENT_NAME>,
        /// Who carries it, such as `DHL`.
        carrier: Option<Carrier>,
        /// The carrier's number of the parcel.
        tracking_number: Option<TrackingNumber>,
        /// Where the customer can follow the parcel: an address with `https://` or `http://`.
        tracking_url: Option<TrackingUrl>,
        /// When it left the warehouse.
        shipped_at: Option<Instant>,
        /// What is in it. Without items it is all that is open of the order.
        items: List<ShippedLine, 0, MAX_LINES>,
    }

    /// What was shipped of a line of the order.
    pub struct ShippedLine {
        /// The `lineId` of the order's line.
        line_id: Text<1, 64>,
        /// How much of the line: at most 9 digits before and 6 after the point.
        qty: PositiveDecimal<9, 6>,
    }

    /// How a shipment can be followed.
    #[rules(check_tracking_url)]
    pub struct Tracking {
        /// Who carries it, such as `DHL`.
        carrier: Option<Carrier>,
        /// The carrier's number of the parcel.
        tracking_number: Option<TrackingNumber>,
        /// Where the customer can follow the parcel: an address with `https://` or `http://`.
        tracking_url: Option<TrackingUrl>,
        /// When it left the warehouse.
        shipped_at: Option<Instant>,
    }
}

/// The URL is rendered as a link, so only HTTP and HTTPS are allowed.
fn check_tracking_url(body: &Json, violations: &mut Violations) {
    let is_address = |text: &str| Url::parse(text).is_ok_and(|url| ["https", "http"].contains(&url.scheme()));
    if body.text("trackingUrl").is_some_and(|text| !is_address(text)) {
        violations.add(
            "/trackingUrl",
            code::NOT_A_URL,
            "This must be an address that begins with https:// or http://.",
        );
    }
}

impl Shipment {
    /// Replaces the tracking data.
    #[must_use]
    pub fn followed_by(self, tracking: Tracking) -> Shipment {
        let Tracking { carrier, tracking_number, tracking_url, shipped_at } = tracking;
        Shipment { carrier, tracking_number, tracking_url, shipped_at, ..self }
    }
}
