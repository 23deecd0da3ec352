//! The column `orders.booked_by_hand`: the money that staff have booked in the ERP themselves.
//!
//! A shop reports a refund of 5.00 that the service cannot send, so it raises an issue. An operator
//! writes the credit note and closes the issue. That stores a [`ManualBooking`]: from then on the
//! 5.00 count in the order's balance, and the service never sends, credits or pays them out.
//!
//! A booking is never removed, and only its `unreturned` changes. It names no person, so erasure
//! keeps it too.

use diesel::prelude::*;
use serde::{Deserialize, Serialize};

use super::{OrderRow, by_shop_id};
use crate::connections::shop::OrderKey;
use crate::db::schema::orders;
use crate::db::{Db, DbError, Timestamp};
use crate::id::TenantId;
use crate::on_db;

/// What staff have booked. The names are stored, so they are frozen.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum ManualKind {
    /// The shop's payment of the order.
    Payment,
    /// A refund that was granted before the payment, and so moved no money.
    RefundBeforePayment,
    /// Any other refund.
    Refund,
    /// The reversal of a refund that was sent or booked by hand, and that the shop has deleted since.
    RefundDeletion,
}

/// One thing that staff have booked in the ERP, in place of the service.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ManualBooking {
    /// What was booked.
    pub kind: ManualKind,
    /// Which of the shop's refunds it is about: the subject that its issue had. Empty for the
    /// payment, because a shop reports only one.
    pub subject: String,
    /// An exact decimal. `None` for a deletion, and if the service could not read the amount.
    pub amount: Option<String>,
    /// The currency of `amount`, which may differ from the order's.
    pub currency: Option<String>,
    /// When the customer paid, for a payment.
    pub paid_at: Option<Timestamp>,
    /// The lines that a refund names. Empty if the service could not read them, or if the
    /// booking was stored without them.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub lines: Vec<ManualLine>,
    /// Whether the shop has said that a refund's money went back through the gateway or by bank.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub return_confirmed: bool,
    /// The part of a refund that, by an operator's answer, only records reversals. An exact decimal.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub unreturned: Option<String>,
}

/// What a refund that is left to staff gives back of one line. The figures are exact decimals.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ManualLine {
    /// The `lineId` of the order's line.
    pub line_id: String,
    /// The refunded quantity. Zero if the refund only lowers the price.
    pub qty: String,
    /// The refunded amount, including tax.
    pub amount: String,
    /// How much of `qty` had come back when the refund was booked. `None` until it is booked, and in
    /// a booking that was stored without it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub returned: Option<String>,
}

impl ManualBooking {
    /// Whether this books a refund, and none of `bookings` has reversed that refund since.
    #[must_use]
    pub fn is_standing_refund(&self, bookings: &[ManualBooking]) -> bool {
        let is_refund = matches!(
            self.kind,
            ManualKind::Refund | ManualKind::RefundBeforePayment
        );
        let deletion = subject_of_deletion(&self.subject);

        is_refund && bookings.iter().all(|other| other.subject != deletion)
    }
}

/// The subject of the deletion of a refund that the service has never sent. Of such a refund, only
/// the `subject` of its issue is stored, which is a digest of its id. The format is frozen.
#[must_use]
pub fn subject_of_deletion(subject: &str) -> String {
    format!("{subject}/deleted")
}

impl OrderRow {
    /// What staff have booked by hand for this order, oldest first.
    pub fn manual_bookings(&self) -> Result<Vec<ManualBooking>, DbError> {
        let Some(json) = &self.booked_by_hand else {
            return Ok(Vec::new());
        };

        serde_json::from_str(json).map_err(|_| {
            DbError::Bug(format!(
                "the money that was booked by hand for order {} cannot be read",
                self.order_id
            ))
        })
    }
}

/// Adds a booking to a locked order, unless the order has that booking already.
pub(crate) fn add(db: &mut Db, key: &OrderKey, booking: ManualBooking) -> Result<(), DbError> {
    // An order that was never imported has no balance in which the money could count.
    let Some(row) = by_shop_id(db, &key.tenant_id, &key.channel, &key.external_order_id)? else {
        return Ok(());
    };

    let mut bookings = row.manual_bookings()?;
    let is_stored = bookings
        .iter()
        .any(|stored| stored.kind == booking.kind && stored.subject == booking.subject);
    if is_stored {
        return Ok(());
    }
    bookings.push(booking);

    save(db, &key.tenant_id, &row, &bookings)
}

/// Replaces the bookings of a locked order.
pub(crate) fn save(
    db: &mut Db,
    tenant_id: &TenantId,
    row: &OrderRow,
    bookings: &[ManualBooking],
) -> Result<(), DbError> {
    let json = serde_json::json!(bookings).to_string();
    let order = orders::table.find((tenant_id, &row.order_id));
    on_db!(db, |conn| diesel::update(order)
        .set(orders::booked_by_hand.eq(json))
        .execute(conn))?;
    Ok(())
}
