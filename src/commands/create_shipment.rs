//! `shipments.create`: records that all or part of an order has shipped, and notifies the shop.

use connector::shop::ShopMessage;
use ledger::{Ledger, LedgerEvent};
use model::body::{Body, Instant, List, Text, Violations};
use model::json::Json;
use model::order::MAX_LINES;
use model::shipment::{Carrier, MAX_SHIPMENT_NAME, ShippedLine, TrackingNumber, TrackingUrl};

use super::duplicate::Duplicate;
use super::from_shop::Reportable;
use super::named_order::{self, MAX_REFERENCE};
use super::{Command, Method, Spec, cause, contradictions};
use crate::access::api_key::Scope;
use crate::connections::shop::shipped;
use crate::id::OrderId;
use crate::idempotency::fingerprint::Intent;
use crate::idempotency::response::{CommandError, CommandOutput};
use crate::idempotency::tx::Tx;
use crate::orders::rows::order::{self, Fulfilment, OrderRow};
use crate::orders::rows::shipment::{self, ShipmentRow};
use crate::orders::{Update, erase, lifecycle, stored_ledger};
use crate::problem::{Code, Problem};

/// The limit per order, because every read of an order loads all its shipments.
const MAX_SHIPMENTS: usize = 100;

/// The limit on the total items of an order's partial shipments.
const MAX_ITEMS: usize = 2 * MAX_LINES;

model::body! {
    /// A shipment as a client sends it. Its name is that of its schema in the OpenAPI spec.
    #[rules(check)]
    struct Shipment {
        /// The ID of the order that was shipped. Either this or `reference` is required.
        order_id: Option<Text<1, 64>>,
        /// The order's `reference`, as it appears in the messages that the service sends to the
        /// ERP. If the order has an `externalOrderId`, the reference stays valid after the
        /// service's database is restored from a backup.
        reference: Option<Text<1, MAX_REFERENCE>>,
        /// The ERP's order number. The command is rejected if it doesn't match the number stored
        /// for the order.
        erp_reference: Option<Text<1, 255>>,
        /// The ERP's shipment ID, such as the delivery note number. Permanently unique per order.
        external_shipment_id: Text<1, MAX_SHIPMENT_NAME>,
        /// The carrier, such as `DHL`.
        carrier: Option<Carrier>,
        /// The tracking number.
        tracking_number: Option<TrackingNumber>,
        /// The tracking URL, starting with `https://` or `http://`.
        tracking_url: Option<TrackingUrl>,
        /// When the shipment left the warehouse.
        shipped_at: Option<Instant>,
        /// The shipped lines. If you omit both this field and `last`, the shipment contains
        /// everything that's left to ship.
        items: List<ShippedLine, 0, MAX_LINES>,
        /// Whether this is the order's last shipment. If you omit this field, the service works it
        /// out from the quantities. If you include it, the service accepts the shipment even if
        /// `items` is empty or the order has already shipped in full. This lets you report part of
        /// a kit or a replacement, for example.
        last: Option<bool>,
    }
}

fn check(body: &Json, violations: &mut Violations) {
    named_order::check(body, violations);
    shipment::check_tracking_url(body, violations);
}

impl Shipment {
    /// The form in which it is stored, which always names the order by its id.
    fn of_order(self, order_id: &OrderId) -> shipment::Shipment {
        shipment::Shipment {
            order_id: order_id.to_string(),
            external_shipment_id: self.external_shipment_id,
            carrier: self.carrier,
            tracking_number: self.tracking_number,
            tracking_url: self.tracking_url,
            shipped_at: self.shipped_at,
            items: self.items,
            last: self.last,
        }
    }
}

/// The shipment to record.
#[derive(Clone, Debug)]
pub struct CreateShipment(Shipment);

impl Command for CreateShipment {
    const SPEC: Spec = Spec {
        name: "shipments.create",
        method: Method::Post,
        route: "/v1/shipments",
        scope: Scope::ShipmentsWrite,
        body: Shipment::SCHEMA,
        body_may_be_empty: false,
    };

    fn parse(intent: &Intent) -> Result<CreateShipment, Problem> {
        intent.parse().map(CreateShipment)
    }

    fn execute(self, tx: &mut Tx<'_>) -> Result<CommandOutput, CommandError> {
        contradictions::check_time("/shippedAt", self.0.shipped_at, tx.now)?;
        self.record(tx)
    }
}

impl Reportable for CreateShipment {
    fn record(self, tx: &mut Tx<'_>) -> Result<CommandOutput, CommandError> {
        let order = named_order::lock(tx, self.0.order_id.as_deref(), self.0.reference.as_deref())?;
        named_order::reject_other_sale(&order, self.0.erp_reference.as_deref())?;

        let tenant_id = &tx.request.tenant_id;
        let known = shipment::of_orders(tx.db, tenant_id, &[&order.order_id])?;
        self.reject_duplicate(&order, &known)?;
        let ledger = stored_ledger::load(tx.db, tenant_id, &order)?;
        let (shipment, is_last) = self.with_items(&order, &ledger)?;
        let event = LedgerEvent::Shipped(shipment::Shipment {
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
        update.apply_without_notice(tx.db, tx.now)?;
        let message = ShopMessage::Shipped {
            fulfilment: update.after().fulfilment(),
            shipment,
        };
        let has_message = !shipped::settle(tx.db, tenant_id, &order, is_last)?
            && lifecycle::notify_shop(tx.db, cause(tx), &order, &message)?;
        Ok(CommandOutput {
            has_message,
            ..output(201, shipment_id, order.order_id)
        })
    }
}

/// The path of a shipment.
#[must_use]
pub(crate) fn shipment_path(shipment_id: &str) -> String {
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

        // Without `last`, the quantities have decided whether it finished the order.
        let mut stored: shipment::Shipment = order::read(&existing.document)?;
        let is_newest = known
            .last()
            .is_some_and(|newest| newest.shipment_id == existing.shipment_id);
        stored
            .last
            .get_or_insert(is_newest && order.fulfilment == Fulfilment::Shipped);

        let duplicate = Duplicate {
            code: Code::DuplicateShipment,
            subject: "A shipment with this externalShipmentId",
            link: ("shipment", shipment_path(&existing.shipment_id)),
            stored: &stored,
            remedy: |field| match field {
                "items" | "last" => {
                    "It can't be changed. Report further goods with another externalShipmentId."
                }
                _ => "To change it, call PUT /v1/shipments.",
            },
        };
        let sent = erase::admitted(order, self.0.clone().of_order(&order.order_id));
        Err(duplicate.problem(&order.order_id, &sent).into())
    }

    /// The shipment with its items filled in, and whether nothing is left to ship after it.
    fn with_items(
        self,
        order: &OrderRow,
        ledger: &Ledger,
    ) -> Result<(shipment::Shipment, bool), CommandError> {
        let new = erase::admitted(order, self.0.of_order(&order.order_id));
        let too_much =
            |detail: &str| Problem::about_order(Code::ShippedTooMuch, detail, &order.order_id);

        // A report can say that the order is finished just before the ERP posts its shipment.
        let had_shipped = order.fulfilment == Fulfilment::Shipped && !ledger.shipments().is_empty();
        if had_shipped && new.last.is_none() {
            return Err(too_much(
                "The order has already shipped in full. Record a replacement with 'last'.",
            )
            .into());
        }
        let (items, is_last) = shipment::taken(ledger, &new).map_err(|details| {
            let detail =
                "The lines in 'details' aren't in the order, or exceed their open quantity.";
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
                "An order can have at most {MAX_SHIPMENTS} shipments and {MAX_ITEMS} items. \
                 Record the remainder as one shipment without 'items'."
            );
            return Err(too_much(&detail).into());
        }
        Ok((shipment::Shipment { items, ..new }, is_last))
    }
}
