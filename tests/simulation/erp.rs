//! One sale in an ERP, together with its connector. Its staff ship, take returns, invoice,
//! cancel and edit.

use std::collections::{BTreeMap, BTreeSet};

use connector::erp::ChangedSale;
use connector::erp::changes::{Parcel, SoldLine};
use model::ledger::{Books, Dispatch, Document, DocumentKind, Ledger, RefundEntry};
use model::order::Order;
use rust_decimal::Decimal;

use crate::generator::{ErpEdit, PRODUCTS, Pieces, Product};
use crate::shop::{NAMES, PRICES, price};

const DISCOUNT: i64 = 4;
const PRICE_OF_ADDED_LINE: i64 = 7;

/// The ERP rejects a cancellation.
pub struct Rejected;

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Sale {
    pub is_cancelled: bool,
    /// Whether the warehouse cannot ship it.
    pub is_stopped: bool,
    pub ordered: Pieces,
    /// The quantities on the open delivery.
    pub open: Pieces,
    pub parcels: Vec<Pieces>,
    pub returned: Pieces,
    pub address: i64,
    /// By the id of their refund.
    pub credit_notes: BTreeMap<String, CreditNote>,
    /// The sum of the posted invoices.
    pub invoiced: i64,
    /// The sum of the posted credit notes.
    pub posted_credit: i64,
    pub edits: Edits,
}

/// What staff have changed.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Edits {
    pub discount: i64,
    pub has_added_line: bool,
    /// Pieces that they have taken off the delivery.
    pub dropped: Pieces,
    /// Those of them that they have taken off the sale, too.
    pub struck: Pieces,
    /// Their credit notes, as far as no refund has claimed them.
    pub credit: i64,
    pub deleted_notes: BTreeSet<String>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct CreditNote {
    amount: i64,
    goods: Pieces,
    /// Those of the goods that had come back, and are not taken off the delivery.
    returns: Pieces,
}

pub fn whole(number: Decimal) -> i64 {
    assert!(number.fract().is_zero(), "{number} is not whole");
    i64::try_from(number).unwrap()
}

impl Sale {
    pub fn new(order: &Order) -> Sale {
        let mut sale = Sale {
            is_stopped: order.waits_for_payment(),
            ..Sale::default()
        };
        sale.edit(order);
        sale.plan_delivery();
        sale
    }

    /// Invoices less credit notes, once all are made. Posted ones never change.
    pub fn net(&self) -> i64 {
        if self.is_cancelled {
            return self.invoiced - self.credited_of_invoice();
        }
        self.total() - self.credited()
    }

    /// What the sale would come to without the edits and postings of staff.
    pub fn net_as_sent(&self) -> i64 {
        price(self.ordered)
            - self
                .credit_notes
                .values()
                .map(|note| note.amount)
                .sum::<i64>()
    }

    /// The credit notes of a cancelled sale stand as far as its invoice does.
    fn credited_of_invoice(&self) -> i64 {
        let struck = (self.invoiced - price(self.ordered)).max(0);
        (struck + self.credited()).min(self.invoiced)
    }

    fn total(&self) -> i64 {
        let struck: i64 = PRODUCTS
            .iter()
            .map(|&product| self.edits.struck[product] * PRICES[product])
            .sum();
        price(self.ordered) - struck - self.edits.discount
            + i64::from(self.edits.has_added_line) * PRICE_OF_ADDED_LINE
    }

    fn credited(&self) -> i64 {
        price(self.ordered) - self.net_without_edits() + self.edits.credit
    }

    fn net_without_edits(&self) -> i64 {
        self.net_of_drafts()
            .min(self.invoiced.max(price(self.ordered)) - self.posted_credit)
    }

    fn net_of_drafts(&self) -> i64 {
        let notes = self
            .credit_notes
            .iter()
            .filter(|(id, _)| !self.edits.deleted_notes.contains(*id));
        price(self.ordered) - notes.map(|(_, note)| note.amount).sum::<i64>()
    }

    fn shipped(&self, product: Product) -> i64 {
        self.parcels.iter().map(|parcel| parcel[product]).sum()
    }

    pub fn kept(&self, product: Product) -> i64 {
        self.shipped(product) - self.returned[product]
    }

    /// What the customer lacks of the pieces that are sold and not credited.
    pub fn missing(&self) -> Pieces {
        let credited = |product: Product| {
            self.credit_notes
                .values()
                .map(|note| note.goods[product])
                .sum::<i64>()
        };
        PRODUCTS
            .map(|product| (self.ordered[product] - credited(product) - self.kept(product)).max(0))
    }

    /// What the warehouse would ship now.
    pub fn ready(&self) -> Pieces {
        if self.is_cancelled || self.is_stopped {
            [0, 0]
        } else {
            self.open
        }
    }

    pub fn ship(&mut self, parcel: Pieces) {
        if parcel != [0, 0] {
            self.parcels.push(parcel);
            self.open = PRODUCTS.map(|product| (self.open[product] - parcel[product]).max(0));
        }
    }

    pub fn invoice(&mut self) {
        if !self.is_stopped {
            self.post();
        }
    }

    /// Posts the invoice and the credit notes.
    pub fn post(&mut self) {
        if !self.is_cancelled {
            let net = self.net_without_edits();
            self.invoiced = self.invoiced.max(price(self.ordered));
            self.posted_credit = self.invoiced - net;
        }
    }

    pub fn edit_by_staff(&mut self, edit: ErpEdit) {
        let mut ready = self.ready();
        match edit {
            ErpEdit::Confirm => {
                self.is_cancelled = false;
                self.is_stopped = false;
            }
            _ if self.is_cancelled => {}
            ErpEdit::Discount if self.invoiced == 0 => self.edits.discount = DISCOUNT,
            ErpEdit::AddLine => self.edits.has_added_line = true,
            ErpEdit::Strike(product) if ready[product] > 0 => {
                self.open[product] -= 1;
                self.edits.dropped[product] += 1;
                self.edits.struck[product] += 1;
            }
            ErpEdit::DropDelivery if ready != [0, 0] => {
                self.edits.dropped =
                    PRODUCTS.map(|product| self.edits.dropped[product] + ready[product]);
                self.open = [0, 0];
            }
            ErpEdit::ShipExtra(product) if ready[product] > 0 => {
                ready[product] += 1;
                self.ship(ready);
            }
            ErpEdit::Credit(amount) if self.invoiced > 0 => self.edits.credit += amount,
            ErpEdit::DeleteCreditNote if self.posted_credit == 0 => {
                self.edits
                    .deleted_notes
                    .extend(self.credit_notes.keys().next_back().cloned());
            }
            _ => {}
        }
    }

    /// Puts what staff have dropped or struck on the delivery again.
    pub fn restore_goods(&mut self) {
        self.edits.dropped = [0, 0];
        self.edits.struck = [0, 0];
        self.open = self.to_ship();
    }

    pub fn reverse_postings(&mut self) {
        self.invoiced = 0;
        self.posted_credit = 0;
    }

    pub fn cancel(&mut self, despite_invoice: bool) -> Result<(), Rejected> {
        self.is_cancelled |= self.parcels.is_empty() && (self.invoiced == 0 || despite_invoice);
        if self.is_cancelled {
            Ok(())
        } else {
            Err(Rejected)
        }
    }

    fn edit(&mut self, order: &Order) {
        self.ordered = NAMES.map(|name| order.line(name).map_or(0, |line| whole(line.qty)));
        self.address = order
            .shipping_address
            .as_ref()
            .unwrap()
            .city
            .as_ref()
            .unwrap()
            .parse()
            .unwrap();
    }

    /// Books a refund. A credit note of staff counts towards it.
    pub fn refund(&mut self, entry: &RefundEntry) {
        self.edits.credit -= self.edits.credit.min(whole(entry.credited()));
        self.credit(entry);
        self.plan_delivery();
    }

    fn credit(&mut self, entry: &RefundEntry) {
        let Some(credit) = entry.credit() else { return };
        let qty = |name| {
            credit
                .items
                .iter()
                .filter(|item| item.line_id == name)
                .map(|item| whole(item.qty))
                .sum()
        };
        let name = entry
            .id
            .clone()
            .unwrap_or_else(|| format!("by hand {}", self.credit_notes.len()));
        let back = |name| {
            entry
                .split
                .returns
                .iter()
                .filter(|item| item.line_id == name)
                .map(|item| whole(item.qty))
                .sum()
        };
        self.credit_notes.insert(
            name,
            CreditNote {
                amount: whole(credit.amount),
                goods: NAMES.map(qty),
                returns: NAMES.map(back),
            },
        );
    }

    /// Gives the sale the order's lines, address and credits.
    pub fn follow(&mut self, ledger: &Ledger) {
        self.credit_notes.clear();
        self.edit(ledger.order());
        for entry in ledger.refunds() {
            self.credit(entry);
        }
        self.plan_delivery();
    }

    /// If less is to ship than before, the pieces that staff have dropped go first.
    fn plan_delivery(&mut self) {
        let to_ship = self.to_ship();
        for product in PRODUCTS {
            let dropped =
                self.edits.dropped[product].min((to_ship[product] - self.open[product]).max(0));
            self.edits.dropped[product] = dropped;
            self.edits.struck[product] = self.edits.struck[product].min(dropped);
            self.open[product] = to_ship[product] - dropped;
        }
    }

    /// Returned goods are not sent again unless staff do so.
    fn to_ship(&self) -> Pieces {
        let missing = self.missing();
        PRODUCTS.map(|product| {
            let taken_off: i64 = self
                .credit_notes
                .values()
                .map(|note| note.goods[product] - note.returns[product])
                .sum();
            missing[product]
                .min(self.ordered[product] - self.shipped(product) - taken_off.max(0))
                .max(0)
        })
    }

    fn books(&self) -> Books {
        let credited = if self.is_cancelled {
            self.credited_of_invoice()
        } else {
            self.credited()
        };
        let sums = [
            (DocumentKind::Invoice, self.invoiced),
            (DocumentKind::CreditNote, credited),
        ];
        let document = |(kind, total): (_, i64)| Document {
            kind,
            number: None,
            posted: true,
            total: total.into(),
        };
        Books {
            total: self.total().into(),
            to_invoice: if self.is_cancelled {
                0
            } else {
                self.total() - self.invoiced
            }
            .into(),
            reversed: Decimal::ZERO,
            documents: sums
                .into_iter()
                .filter(|(_, total)| *total != 0)
                .map(document)
                .collect(),
        }
    }

    fn dispatch(&self) -> Dispatch {
        if self.is_cancelled || self.open == [0, 0] {
            Dispatch::Idle
        } else if self.is_stopped {
            Dispatch::Held
        } else {
            Dispatch::Open
        }
    }

    /// What the poll reads.
    pub fn report(&self, has_books: bool) -> ChangedSale {
        let parcel = |(id, _): (i64, _)| Parcel {
            id,
            number: id.to_string(),
            carrier: None,
            tracking_numbers: Vec::new(),
            tracking_url: None,
            shipped_at: None,
        };
        let line = |product: Product| SoldLine {
            id: product.try_into().unwrap(),
            open: has_books.then(|| self.open[product].into()),
            line_id: Some(NAMES[product].to_owned()),
            name: Some(NAMES[product].to_owned()),
            qty: self.ordered[product].into(),
            moves: (1..)
                .zip(&self.parcels)
                .map(|(id, parcel)| (id, parcel[product].into()))
                .collect(),
            returned: self.returned[product].into(),
            ..SoldLine::default()
        };
        let added = SoldLine {
            id: -1,
            open: Some(Decimal::ONE),
            ..SoldLine::default()
        };
        let is_quotation = self.is_stopped && self.parcels.is_empty();
        ChangedSale {
            reference: String::new(),
            cancelled: self.is_cancelled,
            is_finished: self.open == [0, 0] && !is_quotation,
            lines: PRODUCTS
                .map(line)
                .into_iter()
                .chain(self.edits.has_added_line.then_some(added))
                .collect(),
            books: has_books.then(|| self.books()),
            dispatch: if has_books {
                self.dispatch()
            } else {
                Dispatch::Idle
            },
            parcels: (1..).zip(&self.parcels).map(parcel).collect(),
            returns: (0..self.returned.iter().sum::<i64>())
                .map(|number| number.to_string())
                .collect(),
            ..ChangedSale::default()
        }
    }
}
