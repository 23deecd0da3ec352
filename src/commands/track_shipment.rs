//! `shipments.track`: like `shipments.put`, for a shipment that is named by the ERP's own ids.

use model::shipment::{MAX_SHIPMENT_NAME, MAX_TRACKING_TEXT, MAX_TRACKING_URL, check_tracking_url};

use super::named_order::{self, MAX_REFERENCE};
use super::put_shipment::replace_tracking;
use super::{Command, Method, Spec};
use crate::body::{Body, Instant, Text, Violations};
use crate::idempotency::fingerprint::Intent;
use crate::idempotency::response::{CommandError, CommandOutput};
use crate::idempotency::tx::Tx;
use crate::json::Json;
use crate::problem::{Code, Problem};
use crate::store::shipment::{self, Tracking};

crate::body! {
    /// The new tracking data of a shipment.
    #[rules(check)]
    struct ShipmentTracking {
        /// The id of the order. Either this or `reference` is required.
        order_id: Option<Text<1, 64>>,
        /// The `reference` of the order, as in its messages.
        reference: Option<Text<1, MAX_REFERENCE>>,
        /// The id with which the shipment was recorded.
        external_shipment_id: Text<1, MAX_SHIPMENT_NAME>,
        /// The carrier, such as `DHL`.
        carrier: Option<Text<1, MAX_TRACKING_TEXT>>,
        /// The tracking number.
        tracking_number: Option<Text<1, MAX_TRACKING_TEXT>>,
        /// The tracking URL, starting with `https://` or `http://`.
        tracking_url: Option<Text<1, MAX_TRACKING_URL>>,
        /// When it left the warehouse.
        shipped_at: Option<Instant>,
    }
}

fn check(body: &Json, violations: &mut Violations) {
    named_order::check(body, violations);
    check_tracking_url(body, violations);
}

/// The shipment to update, and its new tracking data.
#[derive(Clone, Debug)]
pub struct TrackShipment(ShipmentTracking);

impl Command for TrackShipment {
    const SPEC: Spec = Spec {
        name: "shipments.track",
        method: Method::Put,
        route: "/v1/shipments",
        scope: "shipments:write",
        body: ShipmentTracking::SCHEMA,
        body_may_be_empty: false,
    };

    fn parse(intent: &Intent) -> Result<TrackShipment, Problem> {
        intent.parse().map(TrackShipment)
    }

    fn execute(self, tx: &mut Tx<'_>) -> Result<CommandOutput, CommandError> {
        let body = self.0;
        let order = named_order::lock(tx, body.order_id.as_deref(), body.reference.as_deref())?;

        let shipments = shipment::of_orders(tx.db, &tx.request.tenant_id, &[&order.order_id])?;
        let known = shipments
            .into_iter()
            .find(|known| known.external_shipment_id == body.external_shipment_id);
        let Some(known) = known else {
            let detail = "The order has no shipment with this externalShipmentId. Record it first.";
            return Err(
                Problem::about_order(Code::ShipmentNotFound, detail, &order.order_id).into(),
            );
        };

        let tracking = Tracking {
            carrier: body.carrier,
            tracking_number: body.tracking_number,
            tracking_url: body.tracking_url,
            shipped_at: body.shipped_at,
        };
        replace_tracking(tx, order, known, tracking)
    }
}
