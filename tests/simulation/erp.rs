//! One sale in an ERP: its lines, its goods and its books. Amounts are whole euros.
//!
//! The ERP keeps records of its own. The [`connector`] changes them for the service's messages, and
//! [`staff`] change them as they please. A [`receiver`] needs no connector.

pub mod books;
mod connector;
mod receiver;
mod staff;

use ledger::sale::{DocumentOrigin, DocumentStatus};

use crate::generator::{PRODUCTS, Pieces, Product};
use crate::tax::Tax;

use books::Books;

const PRICE_OF_ADDED_LINE: i64 = 7;

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ErpSale {
    pub is_cancelled: bool,
    /// Whether the warehouse cannot ship it.
    pub is_stopped: bool,
    pub ordered: Pieces,
    prices: [i64; 2],
    /// The total of the lines that the connector has written.
    price: i64,
    /// The credits that the connector has been told of.
    credits: Vec<Credit>,
    /// The quantities on the open delivery.
    pub open: Pieces,
    pub parcels: Vec<Pieces>,
    pub returned: Pieces,
    pub address: i64,
    pub books: Books,
    pub edits: Edits,
    pub past: Past,
    /// `None` unless this ERP follows the desired state.
    applied: Option<receiver::Applied>,
}

/// The part of a refund that lowers the sale.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
struct Credit {
    /// `None` if staff write the credit note.
    refund_id: Option<String>,
    revision: Option<String>,
    amount: i64,
    /// The tax that its lines imply, and that its credit note gets.
    tax: Tax,
    /// The tax that the shop states for it, if it is a whole refund.
    stated_tax: Option<Tax>,
    goods: Pieces,
    /// Those of the goods that had come back, and are not taken off the delivery.
    returns: Pieces,
}

/// What staff have changed.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Edits {
    pub discount: i64,
    pub has_added_line: bool,
    /// The products to which they have given the other tax rate.
    pub has_other_rate: [bool; 2],
    /// Pieces that they have taken off the delivery.
    pub dropped: Pieces,
    /// Those of them that they have taken off the sale, too.
    pub removed: Pieces,
    /// The ids of the refunds whose credit notes they have deleted.
    pub deleted_notes: Vec<String>,
}

/// What has happened, even if a restored backup lacks it. The service never reads this.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[expect(clippy::struct_excessive_bools, reason = "independent facts")]
pub struct Past {
    pub was_restored: bool,
    /// By how much the messages that a restore has lost had changed the net sale. The next
    /// amendment makes up for them.
    pub lost_change: i64,
    /// By how much those messages had changed the tax.
    pub lost_tax: Tax,
    /// The pieces that had left before a restore.
    pub shipped: Pieces,
    /// The pieces that had come back before a restore.
    pub returned: Pieces,
    /// The sum of the invoices that were posted before a restore.
    pub invoiced: i64,
    /// Whether staff have posted an invoice since the last restore.
    pub is_invoiced_anew: bool,
    /// Whether the service has posted an invoice in place of one that a restore had lost.
    pub is_invoiced_twice: bool,
    /// Whether the service has posted a document with a wrong total or a wrong tax.
    pub has_wrong_posting: bool,
    /// Whether the service has booked a payment.
    pub has_booked_payment: bool,
    /// The names of the payments and payouts that staff have booked in place of the service.
    pub left_to_staff: Vec<String>,
    /// Whether staff have booked or cancelled any money.
    pub have_staff_booked_money: bool,
}

/// A payment or a payout that the shop has really had.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Movement {
    /// What follows the sale's number in the memo of its booking.
    pub name: String,
    /// Below zero for a payout.
    pub amount: i64,
}

impl Movement {
    pub fn is_chargeback(&self) -> bool {
        self.name.starts_with("reversal ")
    }
}

impl ErpSale {
    /// The total of the sale's lines, with the edits of staff.
    pub fn total(&self) -> i64 {
        let removed = PRODUCTS.map(|product| self.edits.removed[product] * self.prices[product]);
        let added = i64::from(self.edits.has_added_line) * PRICE_OF_ADDED_LINE;

        self.price + added - removed.iter().sum::<i64>() - self.edits.discount
    }

    /// What the ERP offers to invoice. Below zero if it offers to credit.
    pub fn to_invoice(&self) -> i64 {
        if self.is_cancelled {
            return 0;
        }

        // Such a sale is worth its net sale, whatever its documents are for.
        if self.follows_desired_state() {
            return self.total() - self.books.net();
        }
        self.total() - self.books.invoiced_lines()
    }

    /// The tax of the sale's lines, with the edits of staff.
    fn tax(&self) -> Tax {
        let mut by_rate = [self.total(), 0];

        for product in PRODUCTS {
            let has_reduced_rate = (product == 1) != self.edits.has_other_rate[product];
            if has_reduced_rate {
                let pieces = self.ordered[product] - self.edits.removed[product];
                by_rate[0] -= pieces * self.prices[product];
                by_rate[1] += pieces * self.prices[product];
            }
        }

        // A desired state brings its own tax, so only the edits count.
        Tax::of(by_rate) - self.tax_by_products() + self.tax_of_lines_as_sent()
    }

    /// The tax of the lines that the service has sent.
    fn tax_of_lines_as_sent(&self) -> Tax {
        let applied = self.applied.as_ref();
        applied.map_or(self.tax_by_products(), |applied| applied.tax)
    }

    /// The tax that the products' own rates give.
    fn tax_by_products(&self) -> Tax {
        let books = self.ordered[1] * self.prices[1];
        Tax::of([self.price - books, books])
    }

    /// The tax in what the ERP offers to invoice.
    fn tax_to_invoice(&self) -> Tax {
        if self.follows_desired_state() {
            return self.tax() - self.books.tax();
        }
        self.tax() - self.books.tax_of_invoiced_lines()
    }

    /// Has the ERP make a draft of what it offers to invoice.
    fn draft_invoice(&mut self) {
        let amount = (self.to_invoice(), self.tax_to_invoice());
        self.books
            .add_document(DocumentOrigin::Sale, DocumentStatus::Draft, amount);
    }

    /// Invoices less credit notes, once all are made.
    pub fn net(&self) -> i64 {
        self.books.net() + self.to_invoice()
    }

    /// What the sale would come to without the edits and postings of staff, and without a restore.
    pub fn net_as_sent(&self) -> i64 {
        let credited: i64 = self.credits.iter().map(|credit| credit.amount).sum();
        self.price - credited + self.past.lost_change
    }

    /// The tax of [`ErpSale::net_as_sent`].
    fn tax_as_sent(&self) -> Tax {
        let credited: Tax = self.credits.iter().map(|credit| credit.tax).sum();
        self.tax_of_lines_as_sent() - credited + self.past.lost_tax
    }

    pub fn shipped(&self, product: Product) -> i64 {
        self.parcels.iter().map(|parcel| parcel[product]).sum()
    }

    pub fn kept(&self, product: Product) -> i64 {
        self.shipped(product) - self.returned[product]
    }

    /// What the customer lacks of the pieces that are sold and not credited.
    fn missing(&self) -> Pieces {
        PRODUCTS.map(|product| {
            let credited: i64 = self.credits.iter().map(|one| one.goods[product]).sum();
            (self.ordered[product] - credited - self.kept(product)).max(0)
        })
    }

    /// What the warehouse would ship now.
    pub fn ready(&self) -> Pieces {
        if self.is_cancelled || self.is_stopped {
            return [0, 0];
        }
        self.open
    }

    /// What belongs on the open delivery. Returned goods are not sent again unless staff do so.
    fn to_ship(&self) -> Pieces {
        let missing = self.missing();

        PRODUCTS.map(|product| {
            let credits = self.credits.iter();
            let credited_unshipped: i64 = credits
                .map(|credit| credit.goods[product] - credit.returns[product])
                .sum();
            let unshipped = self.ordered[product] - self.shipped(product);

            missing[product]
                .min(unshipped - credited_unshipped.max(0))
                .max(0)
        })
    }
}
