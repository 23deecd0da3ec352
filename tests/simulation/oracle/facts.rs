//! What the oracle knows of an order: the shop, the bank's statement, and the ERP's own records.
//!
//! Each simulation fills these in from its own ERP. None of them comes from the service. The shop
//! counts in whole euros, and all other amounts are cents, below zero for money to the customer.

use super::super::generator::{PRODUCTS, Pieces};
use super::super::shop::Shop;
use super::super::tax::Tax;
use super::Violation;

#[derive(Clone, Debug)]
pub struct Facts {
    pub shop: Shop,
    /// The money that the shop has received and paid out.
    pub statement: Vec<StatementLine>,
    /// Whether an operator has recorded a chargeback at any time.
    pub has_recorded_chargeback: bool,
    /// Whether only the shop's hold tells of the newest chargeback, so far.
    pub has_unrecorded_chargeback: bool,
    /// Whether an operator has tried to cancel the order. That stops its goods, even if it fails.
    pub has_operator_cancelled: bool,
    /// `None` if the order has never reached the ERP.
    pub sale: Option<SaleFacts>,
}

/// A payment, a payout or a chargeback that has really happened.
#[derive(Clone, Debug)]
pub struct StatementLine {
    /// What follows the sale's number in the memo of its booking.
    pub name: String,
    pub cents: i64,
    pub bookkeeper: Bookkeeper,
}

/// Who is to book a line of the statement in the ERP.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Bookkeeper {
    /// The service, or the ERP itself on the service's message. The booking must be there.
    Service,
    /// Staff, who may get to it weeks later.
    Staff,
    /// Staff, and nobody else knows its amount yet.
    StaffAlone,
}

#[derive(Clone, Debug, Default)]
pub struct SaleFacts {
    pub is_cancelled: bool,
    /// Invoices less credit notes, once all are made.
    pub net: i64,
    /// What that would be without the edits of staff. `None` if the ERP's records do not show it.
    pub net_as_sent: Option<i64>,
    /// Whether goods that are missing, wait or have come back may be left out of `net`.
    pub may_invoice_deliveries: bool,
    /// Whether the sale has other lines than the order, or its open delivery another address.
    pub has_other_content: bool,
    pub goods: GoodsFacts,
    /// `None` for an ERP that neither shows its books to the service nor can change a sale.
    pub books: Option<BookFacts>,
}

#[derive(Clone, Debug, Default)]
#[expect(clippy::struct_excessive_bools, reason = "independent facts")]
pub struct GoodsFacts {
    /// What the customer has.
    pub kept: Pieces,
    pub returned: Pieces,
    /// What has left at any time, even if a restored backup lacks that.
    pub ever_shipped: Pieces,
    /// What is going to leave, once the sale is not held.
    pub open: Pieces,
    /// What the warehouse would ship now.
    pub ready: Pieces,
    /// Whether staff have added a product that the order does not have.
    pub has_added_line: bool,
    /// Whether staff have taken pieces off the delivery.
    pub has_dropped_pieces: bool,
    pub has_lost_shipment: bool,
    pub has_lost_return: bool,
    /// Whether the ERP holds the sale, and a restore may be the cause.
    pub is_held_after_restore: bool,
}

#[derive(Clone, Debug, Default)]
#[expect(clippy::struct_excessive_bools, reason = "independent facts")]
pub struct BookFacts {
    /// The tax of the invoices less that of the credit notes. `None` if it is not read.
    pub tax: Option<Tax>,
    /// Whether the ERP offers to invoice or to credit an amount.
    pub has_more_to_invoice: bool,
    pub has_draft: bool,
    /// Whether the service is to invoice the sale, and to match its items.
    pub are_kept_by_service: bool,
    pub has_posted_invoice: bool,
    /// Whether items are open on both sides of the customer's account.
    pub has_items_to_match: bool,
    /// Whether a restore has lost an invoice, and staff have not replaced it with any other.
    pub lacks_lost_invoice: bool,
    /// Whether a restore has lost an invoice, and no other has rightly replaced it.
    pub has_lost_invoice: bool,
    /// The posted payments and payouts, oldest first.
    pub bookings: Vec<BookingFacts>,
    /// Whether nothing has happened that excuses a difference in money, such as a booking of staff.
    pub is_money_untouched: bool,
    /// What the service has been seen to book although it must not.
    pub misbooking: Option<Violation>,
}

#[derive(Clone, Debug, Default)]
pub struct BookingFacts {
    pub cents: i64,
    /// The part that nothing ties to the sale.
    pub unassigned: i64,
    /// The name of the statement's line that this really is. `None` for a mistake, and for a
    /// correction.
    pub stands_for: Option<String>,
    /// Whether the service has decided to book it.
    pub is_of_service: bool,
}

impl GoodsFacts {
    /// Whether the customer has any goods.
    pub fn has_any(&self) -> bool {
        self.kept.iter().any(|kept| *kept > 0)
    }

    pub fn has_shipped(&self) -> bool {
        PRODUCTS
            .iter()
            .any(|&product| self.ever_shipped[product] > 0)
    }

    pub fn is_leaving(&self) -> bool {
        self.ready != [0, 0]
    }
}

impl BookFacts {
    pub fn is_all_posted(&self) -> bool {
        !self.has_more_to_invoice && !self.has_draft
    }
}
