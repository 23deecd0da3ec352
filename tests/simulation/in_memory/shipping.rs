//! The service's side of shipping from the shop: what it stores, its check, and Odoo's connector.

use books::shipped_from_shop::{Step, next_step};
use connector::shop::ShippedStatuses;
use ledger::comparison::Comparison;
use ledger::sale::Sale;
use order_service::connections::shop::shipped::ShopShipment;

use super::Service;
use crate::erp::ErpSale;
use crate::generator::{BookingFault, Pieces};

/// The number of the ERP's parcels, and the order's version.
type Request = (usize, i64);

#[derive(Default)]
pub struct Shipping {
    pub statuses: ShippedStatuses,
    pub shipment: Option<ShopShipment>,
    /// Whether the last check has asked staff to record the delivery.
    pub asks_staff: bool,
    pub validations: Vec<Validation>,
    is_check_due: bool,
    open_request: Option<Request>,
    last_request: Option<Request>,
}

/// A delivery that the service has validated.
#[derive(Debug)]
pub struct Validation {
    pub parcel: Pieces,
    /// Whether the service had the order's whole price at that moment.
    pub was_paid: bool,
}

impl Shipping {
    pub fn answer(&mut self, ships: bool) {
        self.statuses = ShippedStatuses::read(&ShippedStatuses::answer("{}", ships));
    }

    pub(super) fn decide(&mut self, shipment: Option<ShopShipment>) {
        if shipment != self.shipment {
            self.is_check_due = true;
            if self.open_request.take().is_some() {
                self.last_request = None;
            }
        }
        self.shipment = shipment;
    }

    pub(super) fn has_open_request(&self) -> bool {
        self.open_request.is_some()
    }

    pub fn is_busy(&self) -> bool {
        self.is_check_due || self.has_open_request()
    }
}

impl Service {
    /// The part of a check that has the delivery validated.
    pub(super) fn follow_shop(&mut self, sale: &Sale, comparison: &Comparison) {
        let shipping = &mut self.shipping;
        let step = match shipping.shipment {
            Some(shipment) => next_step(
                shipment,
                &self.ledger,
                sale,
                comparison,
                &self.issues,
                self.erp,
            ),
            None => Step::Nothing,
        };

        let request = Some((sale.shipments.iter().flatten().count(), self.version));
        if step == Step::Validate && shipping.last_request != request {
            (shipping.open_request, shipping.last_request) = (request, request);
        } else {
            // The question to the shop lists a completed order about which nothing is decided.
            let is_listed = shipping.shipment.is_none()
                && shipping.statuses.includes(&self.snapshot.status)
                && self.ledger.stop().is_none();
            shipping.asks_staff = step != Step::Nothing || is_listed;
        }
    }

    /// Delivers the open request, after all other messages. Returns `false` if its response is lost,
    /// so that it stays open.
    pub fn relay_validation(&mut self, sale: Option<&mut ErpSale>, fault: BookingFault) -> bool {
        // The poll follows.
        self.shipping.is_check_due = false;
        let (Some((parcels, _)), Some(sale)) = (self.shipping.open_request, sale) else {
            return true;
        };

        let parcel = sale.ready();
        if sale.parcels.len() <= parcels && self.ledger.stop().is_none() && parcel != [0, 0] {
            sale.ship(parcel);
            let was_paid = self.ledger.balance().is_paid();
            self.shipping
                .validations
                .push(Validation { parcel, was_paid });
        }

        let is_lost = matches!(fault, BookingFault::LostResponse(_));
        if !is_lost {
            self.shipping.open_request = None;
        }
        !is_lost
    }
}
