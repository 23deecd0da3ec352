//! What an order's status in the shop says about its goods.

use connector::shop::Stage;
use ledger::Fulfilment;
use model::order::LineKind;
use order_service::connections::shop::shipped::ShopShipment;

use super::InboxFacts;

impl InboxFacts {
    /// What is decided about the order's goods after this event. They're confirmed as shipped at the
    /// moment when the order gets a status that means so, and only then.
    #[must_use]
    pub fn shipment_after_event(&self) -> Option<ShopShipment> {
        let current = &self.current;

        // The status only follows the ERP's shipment, as it does when the service completes an order.
        let ledger = self.ours.as_ref().map(|ours| &ours.ledger);
        if ledger.is_some_and(|ledger| ledger.fulfilment() == Fulfilment::Shipped) {
            return None;
        }

        if self.has_just_shipped() {
            return Some(ShopShipment::Confirmed);
        }

        let is_taken_back = current.on_hold
            || current.stage == Stage::Cancelled
            || self.shop.shipped.rules_out(&current.status);
        if is_taken_back {
            return None;
        }

        if self.shipment == Some(ShopShipment::Confirmed) && self.has_more_goods() {
            return Some(ShopShipment::Raised);
        }
        self.shipment
    }

    fn has_more_goods(&self) -> bool {
        let previous = self.previous.as_ref().map(|previous| &previous.order);
        let (Some(Ok(before)), Ok(now)) = (previous, &self.current.order) else {
            return false;
        };

        let mut products = now
            .items
            .iter()
            .filter(|line| line.kind == LineKind::Product);
        products.any(|line| {
            let mut earlier = before.items.iter();
            !earlier.any(|old| old.line_id == line.line_id && old.qty >= line.qty)
        })
    }

    fn has_just_shipped(&self) -> bool {
        let (current, shipped) = (&self.current, &self.shop.shipped);
        if !shipped.includes(&current.status) {
            return false;
        }

        // The webhook of a status in between may be lost.
        if let Some(previous) = &self.previous {
            return !shipped.includes(&previous.status)
                || previous.completed_at < current.completed_at;
        }
        match &self.previous_status {
            Some(status) => !shipped.includes(status),
            None => !self.has_expired_snapshot,
        }
    }

    /// Whether the shop has just given the order a status about which its check has to act or ask.
    pub(crate) fn needs_check_of_goods(&self) -> bool {
        let status = self.current.status.as_str();
        let is_new = self.previous_status.as_deref() != Some(status) || self.has_just_shipped();

        is_new && self.erp.reports_shipments && self.shop.shipped.candidates().contains(&status)
    }

    /// Whether the shop is done with the order, and the ERP may never say that its goods have left.
    pub(crate) fn is_done_by_shops_word(&self) -> bool {
        !self.erp.reports_shipments
            && (self.current.completed || self.shop.shipped.includes(&self.current.status))
    }

    /// Whether the goods count as shipped, because the shop says so and the ERP may never do that.
    /// `None` if that depends on a question that the shop has yet to answer.
    ///
    /// No shipment is recorded for this, because such an ERP can still post its own.
    pub(super) fn is_shipped_by_shops_word(&self) -> Option<bool> {
        if self.erp.reports_shipments {
            return Some(false);
        }
        if self.shipment_after_event().is_some() || self.shop.shipped.includes(&self.current.status)
        {
            return Some(true);
        }
        if !self.current.completed {
            return Some(false);
        }
        self.shop.shipped.includes_completed()
    }
}
