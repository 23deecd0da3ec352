//! What is known of an order when the shop tells of it once more, and what nobody can know.

use crate::order::Order;
use crate::order::rows::OrderRow;
use crate::shop::woocommerce::{Snapshot, Stage};

/// What people are told of a purchase that the shop deleted before it was taken here.
pub(super) const DELETED_BEFORE: &str = "This was bought, and the shop deleted it before it was taken here. If it is to be delivered, make the order by hand.";

/// What is known of an order when a delivery about it comes.
pub(super) struct Prior {
    /// What the newest other delivery about it says.
    pub(super) before: Option<Snapshot>,
    /// Whether that left to people that a purchase was deleted before it was taken.
    pub(super) is_deleted_before: bool,
    /// Whether that is newer than this one.
    pub(super) is_outdated: bool,
    /// Whether it is of the same second, so that nobody can tell which was first.
    pub(super) is_as_old: bool,
    /// What the shop said when the order was last taken here, or dealt with by a person.
    pub(super) last_done: Option<Snapshot>,
    /// The order as it stands here.
    pub(super) order: Option<(OrderRow, Order)>,
}

impl Prior {
    /// Why nobody can say whether a purchase that is not known here is still to be delivered.
    pub(super) fn doubt(&self, snapshot: &Snapshot) -> Option<&'static str> {
        match (snapshot.stage, self.before.as_ref()?.stage) {
            (Stage::Bought, Stage::Deleted) if self.is_outdated => Some(DELETED_BEFORE),
            (Stage::Bought, Stage::Cancelled) if self.is_as_old => Some(
                "The shop had this as bought and as cancelled within one second. If it is to be delivered, take it.",
            ),
            _ => None,
        }
    }
}
