//! `shipments.put`: replaces a shipment's tracking data, which carriers often provide later.

use super::create_shipment::output;
use super::{Command, Method, Spec, cause, check_message_limit, lock_order};
use crate::body::Body;
use crate::connectors::ShopMessage;
use crate::idempotency::fingerprint::Intent;
use crate::idempotency::response::{CommandError, CommandOutput};
use crate::idempotency::tx::Tx;
use crate::order::lifecycle;
use crate::problem::{Code, Problem};
use crate::store::order::{self, Change, OrderRow};
use crate::store::shipment::{self, Shipment, ShipmentRow, Tracking};

/// The path parameter with the shipment id.
pub const SHIPMENT_ID: &str = "shipmentId";

/// A shipment's new tracking data.
#[derive(Clone, Debug)]
pub struct PutShipment {
    shipment_id: String,
    tracking: Tracking,
}

impl Command for PutShipment {
    const SPEC: Spec = Spec {
        name: "shipments.put",
        method: Method::Put,
        route: "/v1/shipments/{shipmentId}",
        scope: "shipments:write",
        body: Tracking::SCHEMA,
        body_may_be_empty: false,
    };

    fn parse(intent: &Intent) -> Result<PutShipment, Problem> {
        Ok(PutShipment {
            shipment_id: intent.parameter(SHIPMENT_ID).to_owned(),
            tracking: intent.parse()?,
        })
    }

    fn execute(self, tx: &mut Tx<'_>) -> Result<CommandOutput, CommandError> {
        let tenant_id = &tx.request.tenant_id;
        let not_found =
            || Problem::new(Code::ShipmentNotFound, "There is no shipment with this id.");
        let found = shipment::find(tx.db, tenant_id, &self.shipment_id)?.ok_or_else(not_found)?;
        let order = lock_order(tx, &found.order_id)?;

        // Read again: the shipment can change until its order is locked.
        let known = shipment::find(tx.db, tenant_id, &self.shipment_id)?.ok_or_else(not_found)?;
        replace_tracking(tx, order, known, self.tracking)
    }
}

/// Replaces the tracking data of a shipment of a locked order. Notifies the shop if that changes
/// anything.
pub(super) fn replace_tracking(
    tx: &mut Tx<'_>,
    order: OrderRow,
    known: ShipmentRow,
    tracking: Tracking,
) -> Result<CommandOutput, CommandError> {
    let tenant_id = &tx.request.tenant_id;
    check_message_limit(tx, &order)?;

    let before: Shipment = order::read(&known.document)?;
    let after = before.clone().with_tracking(tracking);
    if after == before {
        return Ok(output(200, known.shipment_id, order.order_id));
    }

    shipment::replace(tx.db, &known, &after, tx.now)?;
    order::change(tx.db, tenant_id, &order, &Change::default(), tx.now)?;

    // The old number may still be valid for another shipment of the order.
    let all = shipment::read(&shipment::of_orders(tx.db, tenant_id, &[&order.order_id])?)?;
    let replaced = before.tracking_number.filter(|number| {
        all.iter()
            .all(|one| one.tracking_number.as_ref() != Some(number))
    });
    let message = ShopMessage::TrackingChanged {
        shipment: after,
        replaced_tracking_number: replaced,
    };

    let has_message = lifecycle::notify_shop(tx.db, cause(tx), &order, &message)?;
    Ok(CommandOutput {
        has_message,
        ..output(200, known.shipment_id, order.order_id)
    })
}
