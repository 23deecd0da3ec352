//! Tells the oracle what the simulated shop, bank and ERP have.

use super::World;
use crate::erp::books::{Memo, MoneyEntry};
use crate::erp::{ErpSale, Movement};
use crate::generator::{Erp, ManualReturn, PRODUCTS};
use crate::oracle::Violation;
use crate::oracle::facts::{
    BookFacts, BookingFacts, Bookkeeper, Facts, GoodsFacts, SaleFacts, StatementLine,
};
use crate::snapshot::name_of_payout;

impl World {
    pub fn facts(&self) -> Facts {
        let statement = self.movements().into_iter().map(|movement| StatementLine {
            bookkeeper: self.bookkeeper_of(&movement),
            cents: 100 * movement.amount,
            name: movement.name,
        });
        let mut chargebacks = self.transfers.iter().filter(|one| one.is_chargeback());

        Facts {
            shop: self.shop.clone(),
            statement: statement.collect(),
            has_recorded_chargeback: chargebacks
                .any(|one| self.unrecorded_chargeback.as_ref() != Some(one)),
            has_unrecorded_chargeback: self.unrecorded_chargeback.is_some(),
            has_operator_cancelled: self.has_operator_cancelled,
            sale: self.sale.as_ref().map(|sale| self.facts_of_sale(sale)),
        }
    }

    fn bookkeeper_of(&self, movement: &Movement) -> Bookkeeper {
        if self.unrecorded_chargeback.as_ref() == Some(movement) {
            return Bookkeeper::StaffAlone;
        }

        let sale = self.sale.as_ref();
        if sale.is_some_and(|sale| self.is_for_service(sale, movement)) {
            return Bookkeeper::Service;
        }
        Bookkeeper::Staff
    }

    /// Whether the service is to book a payment or a payout, or to have the ERP do so.
    fn is_for_service(&self, sale: &ErpSale, movement: &Movement) -> bool {
        if sale.past.left_to_staff.contains(&movement.name) || movement.is_chargeback() {
            return false;
        }
        if self.setup.erp == Erp::FollowsDesiredState {
            return true;
        }
        if movement.amount > 0 {
            return self.setup.books_payments;
        }

        // A payout leaves the journal of our payment, which a bank transfer does not.
        let is_by_bank = self.transfers.contains(movement)
            || self.shop.refunds.iter().any(|refund| {
                refund.by_hand == Some(ManualReturn::Bank)
                    && name_of_payout(&refund.tick.to_string()) == movement.name
            });
        self.setup.pays_out && sale.past.has_booked_payment && !is_by_bank
    }

    fn facts_of_sale(&self, sale: &ErpSale) -> SaleFacts {
        let goods = GoodsFacts {
            kept: PRODUCTS.map(|product| sale.kept(product)),
            returned: sale.returned,
            ever_shipped: PRODUCTS
                .map(|product| sale.shipped(product).max(sale.past.shipped[product])),
            open: sale.open,
            ready: sale.ready(),
            has_added_line: sale.edits.has_added_line,
            has_dropped_pieces: sale.edits.dropped != [0, 0],
            has_lost_shipment: sale.lost_pieces() != [0, 0],
            has_lost_return: sale.has_lost_return(),
            is_held_after_restore: sale.is_stopped && sale.past.was_restored,
        };

        // A backup can have a line that was refunded, and has since been removed. Only the goods and
        // the books that follow from its lines count.
        let has_other_lines = sale.ordered != self.shop.ordered && !sale.past.was_restored;
        let has_other_address = goods.is_leaving() && sale.address != self.shop.address;

        SaleFacts {
            is_cancelled: sale.is_cancelled,
            net: 100 * sale.net(),
            net_as_sent: Some(100 * sale.net_as_sent()),
            may_invoice_deliveries: false,
            has_other_content: has_other_lines || has_other_address,
            goods,
            books: self
                .setup
                .erp
                .shows_books()
                .then(|| self.facts_of_books(sale)),
        }
    }

    fn facts_of_books(&self, sale: &ErpSale) -> BookFacts {
        let (books, past) = (&sale.books, &sale.past);
        let is_booked_by_service = self.setup.erp == Erp::FollowsLedger;

        let booking = |entry: &MoneyEntry| BookingFacts {
            cents: 100 * entry.amount,
            unassigned: 100 * books.unassigned(entry),
            stands_for: entry.stands_for.clone(),
            is_of_service: is_booked_by_service
                && matches!(entry.memo, Memo::OurPayment(_) | Memo::OurPayout(_)),
        };

        // A new invoice with a wrong total does not replace the lost one. Nor does one that has
        // neither the lost total nor the whole sale, which a cancelled sale no longer shows.
        let has_wrong_total = !sale.is_cancelled && sale.net() != sale.net_as_sent();
        let has_other_part =
            books.invoiced() != past.invoiced && (sale.is_cancelled || sale.to_invoice() > 0);
        let is_wrongly_replaced =
            past.invoiced > 0 && past.is_invoiced_anew && (has_wrong_total || has_other_part);

        // Nobody can book a manual refund rightly until an operator has said how it went back. An
        // ERP that has booked it by itself then needs a correction by hand.
        let has_unclear_refund = self.shop.refunds.iter().any(|refund| {
            let is_clear = is_booked_by_service && self.explained_refunds.contains(&refund.tick);
            refund.by_hand.is_some() && !is_clear
        });

        let misbooking = if past.is_invoiced_twice {
            Some(Violation::InvoicedTwice)
        } else {
            past.has_wrong_posting
                .then_some(Violation::PostedWrongDocument)
        };

        BookFacts {
            tax: Some(books.tax()),
            has_more_to_invoice: sale.to_invoice() != 0,
            has_draft: books.documents.iter().any(|document| !document.is_posted()),
            are_kept_by_service: is_booked_by_service && self.setup.invoice.is_some(),
            has_posted_invoice: books.invoiced() != 0,
            has_items_to_match: books.has_items_to_match(),
            lacks_lost_invoice: sale.lacks_lost_invoice(),
            has_lost_invoice: sale.has_lost_invoice() || is_wrongly_replaced,
            bookings: books.posted_money().map(booking).collect(),
            is_money_untouched: self.has_only_service_booked(sale) && !has_unclear_refund,
            misbooking,
        }
    }
}
