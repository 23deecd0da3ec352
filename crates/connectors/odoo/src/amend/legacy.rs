//! Finds the credit notes that version 0.1 created in Odoo.

use ledger::RefundEntry;

/// The reference of such a credit note: the refund's id instead of the order's number.
pub(super) fn reference_of(refund: &RefundEntry) -> Option<&str> {
    let shops_id = refund.refund.external_refund_id.as_deref();
    shops_id.or(refund.id.as_deref())
}
