//! `shipments.create`: records that all or part of an order has shipped, and notifies the shop.

use model::ledger::{Ledger, LedgerEvent};

use super::{Command, Method, Spec, cause, lock_order};
use crate::body::Body;
use crate::connectors::ShopMessage;
use crate::id::OrderId;
use crate::idempotency::fingerprint::Intent;
use crate::idempotency::response::{CommandError, CommandOutput};
use crate::idempotency::tx::Tx;
use crate::order::{Update, ledger, lifecycle};
use crate::problem::{Code, Links, Problem};
use crate::store::order::{Fulfilment, OrderRow};
use crate::store::shipment::{self, Shipment, ShipmentRow};

/// The limit per order, because every read of an order loads all its shipments.
const MAX_SHIPMENTS: usize = 100;

/// The limit on the total items of an order's partial shipments.
const MAX_ITEMS: usize = 2_000;

/// The shipment to record.
#[derive(Clone, Debug)]
pub struct CreateShipment(Shipment);

impl Command for CreateShipment {
    const SPEC: Spec = Spec {
        name: "shipments.create",
        method: Method::Post,
        route: "/v1/shipments",
        scope: "shipments:write",
        body: Shipment::SCHEMA,
        body_may_be_empty: false,
    };

    fn parse(intent: &Intent) -> Result<CreateShipment, Problem> {
        intent.parse().map(CreateShipment)
    }

    fn execute(self, tx: &mut Tx<'_>) -> Result<CommandOutput, CommandError> {
        let order = lock_order(tx, &OrderId::from(&self.0.order_id))?;
        let tenant_id = &tx.request.tenant_id;
        let known = shipment::of_orders(tx.db, tenant_id, &[&order.order_id])?;
        self.reject_duplicate(&order, &known)?;
        let ledger = ledger::load(tx.db, tenant_id, &order)?;
        let (shipment, is_last) = self.with_items(&order, &ledger)?;
        let event = LedgerEvent::Shipped(Shipment {
            last: Some(is_last),
            ..shipment.clone()
        });
        let update = Update::of_ledger(tx.db, tenant_id, &order, ledger, event)?;
        let shipment_id = format!("shp_{}", uuid::Uuid::now_v7().simple());
        let row = ShipmentRow {
            tenant_id: tenant_id.clone(),
            shipment_id: shipment_id.clone(),
            order_id: order.order_id.clone(),
            client_id: tx.request.client_id.clone(),
            operation_id: tx.request.operation_id.clone(),
            external_shipment_id: shipment.external_shipment_id.clone(),
            document: shipment.to_json().to_string(),
            created_at: tx.now,
            updated_at: tx.now,
        };
        shipment::insert(tx.db, row)?;
        update.save(tx.db, tx.now)?;
        let message = ShopMessage::Shipped {
            fulfilment: update.after().fulfilment(),
            shipment,
        };
        let has_message = lifecycle::notify_shop(tx.db, cause(tx), &order, &message)?;
        Ok(CommandOutput {
            has_message,
            ..output(201, shipment_id, order.order_id)
        })
    }
}

/// The path of a shipment.
#[must_use]
pub fn shipment_path(shipment_id: &str) -> String {
    format!("/v1/shipments/{shipment_id}")
}

/// The output of a command that stored a shipment.
pub(super) fn output(status: u16, shipment_id: String, order_id: OrderId) -> CommandOutput {
    CommandOutput {
        status,
        state: "shipped",
        id_field: "shipmentId",
        path: shipment_path(&shipment_id),
        id: shipment_id,
        order_id: Some(order_id),
        has_message: false,
    }
}

impl CreateShipment {
    /// Checked before the quantities, so that a duplicate is not reported as too much.
    fn reject_duplicate(
        &self,
        order: &OrderRow,
        known: &[ShipmentRow],
    ) -> Result<(), CommandError> {
        let existing = known
            .iter()
            .find(|known| known.external_shipment_id == self.0.external_shipment_id);
        let Some(existing) = existing else {
            return Ok(());
        };
        let detail =
            "A shipment with this externalShipmentId was recorded with another idempotency key.";
        let problem = Problem::about_order(Code::DuplicateShipment, detail, &order.order_id);
        let links: Links = problem
            .links
            .clone()
            .with("shipment", shipment_path(&existing.shipment_id));
        Err(Problem { links, ..problem }.into())
    }

    /// The shipment with its items filled in, and whether nothing is left to ship after it.
    fn with_items(
        self,
        order: &OrderRow,
        ledger: &Ledger,
    ) -> Result<(Shipment, bool), CommandError> {
        let too_much =
            |detail: &str| Problem::about_order(Code::ShippedTooMuch, detail, &order.order_id);
        let had_shipped = order.fulfilment == Fulfilment::Shipped;
        if had_shipped && self.0.last.is_none() {
            return Err(too_much(
                "The order has already shipped in full. Record a replacement with 'last'.",
            )
            .into());
        }
        let (items, is_last) = shipment::taken(ledger, &self.0).map_err(|details| {
            let detail = "The lines in 'details' exceed their open quantity.";
            Problem {
                details,
                ..too_much(detail)
            }
        })?;
        let all_items = items.len()
            + ledger
                .shipments()
                .iter()
                .map(|shipment| shipment.items.len())
                .sum::<usize>();
        // The shipment that finishes the order is always accepted.
        if (had_shipped || !is_last)
            && (ledger.shipments().len() + 1 >= MAX_SHIPMENTS || all_items > MAX_ITEMS)
        {
            let detail = format!(
                "An order can have {MAX_SHIPMENTS} shipments with {MAX_ITEMS} items. Record the rest as one shipment without 'items'."
            );
            return Err(too_much(&detail).into());
        }
        Ok((Shipment { items, ..self.0 }, is_last))
    }
}
