//! One sale in an ERP, together with its connector. Its staff ship, take returns, invoice and
//! cancel, but edit nothing unless an issue tells them to.

use std::collections::BTreeMap;

use connector::erp::ChangedSale;
use connector::erp::changes::{Parcel, SoldLine};
use model::ledger::{Ledger, RefundEntry};
use model::order::Order;
use rust_decimal::Decimal;

use crate::generator::{PRODUCTS, Pieces, Product};
use crate::shop::{NAMES, price};

/// The ERP rejects a message, or a part of it.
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
        let mut sale = Sale { is_stopped: order.waits_for_payment(), ..Sale::default() };
        sale.edit(order);
        sale
    }

    /// Invoices less credit notes, once all are made. Posted ones never change.
    pub fn net(&self) -> i64 {
        if self.is_cancelled {
            return 0;
        }
        self.net_of_drafts().min(self.invoiced.max(price(self.ordered)) - self.posted_credit)
    }

    fn net_of_drafts(&self) -> i64 {
        price(self.ordered) - self.credit_notes.values().map(|note| note.amount).sum::<i64>()
    }

    fn shipped(&self, product: Product) -> i64 {
        self.parcels.iter().map(|parcel| parcel[product]).sum()
    }

    pub fn kept(&self, product: Product) -> i64 {
        self.shipped(product) - self.returned[product]
    }

    /// What the customer lacks of the pieces that are sold and not credited.
    pub fn missing(&self) -> Pieces {
        let credited = |product: Product| self.credit_notes.values().map(|note| note.goods[product]).sum::<i64>();
        PRODUCTS.map(|product| (self.ordered[product] - credited(product) - self.kept(product)).max(0))
    }

    /// What the warehouse would ship now.
    pub fn ready(&self) -> Pieces {
        if self.is_cancelled || self.is_stopped { [0, 0] } else { self.open }
    }

    pub fn ship(&mut self, parcel: Pieces) {
        if parcel != [0, 0] {
            self.parcels.push(parcel);
            self.open = PRODUCTS.map(|product| (self.open[product] - parcel[product]).max(0));
        }
    }

    pub fn invoice(&mut self) {
        if !self.is_cancelled && !self.is_stopped {
            let net = self.net();
            self.invoiced = self.invoiced.max(price(self.ordered));
            self.posted_credit = self.invoiced - net;
        }
    }

    pub fn reverse_postings(&mut self) {
        self.invoiced = 0;
        self.posted_credit = 0;
    }

    pub fn cancel(&mut self) -> Result<(), Rejected> {
        self.is_cancelled |= self.parcels.is_empty() && self.invoiced == 0;
        if self.is_cancelled { Ok(()) } else { Err(Rejected) }
    }

    pub fn edit(&mut self, order: &Order) {
        self.ordered = NAMES.map(|name| order.line(name).map_or(0, |line| whole(line.qty)));
        self.address = order.shipping_address.as_ref().unwrap().city.as_ref().unwrap().parse().unwrap();
        self.plan_delivery();
    }

    pub fn credit(&mut self, entry: &RefundEntry) {
        let Some(credit) = entry.credit() else { return };
        let qty = |name| credit.items.iter().filter(|item| item.line_id == name).map(|item| whole(item.qty)).sum();
        let name = entry.id.clone().unwrap_or_else(|| format!("by hand {}", self.credit_notes.len()));
        let back =
            |name| entry.split.returns.iter().filter(|item| item.line_id == name).map(|item| whole(item.qty)).sum();
        self.credit_notes
            .insert(name, CreditNote { amount: whole(credit.amount), goods: NAMES.map(qty), returns: NAMES.map(back) });
        self.plan_delivery();
    }

    /// Gives the sale the order's lines, address and credits.
    pub fn follow(&mut self, ledger: &Ledger) -> Result<(), Rejected> {
        self.credit_notes.clear();
        self.edit(&ledger.order);
        for entry in &ledger.refunds {
            self.credit(entry);
        }
        let has_shipped_more = PRODUCTS.iter().any(|&product| self.kept(product) > self.ordered[product]);
        let has_posted_more = !self.is_cancelled && self.net() != self.net_of_drafts();
        if has_shipped_more || has_posted_more { Err(Rejected) } else { Ok(()) }
    }

    /// Returned goods are not sent again unless staff do so.
    fn plan_delivery(&mut self) {
        let missing = self.missing();
        self.open = PRODUCTS.map(|product| {
            let taken_off: i64 =
                self.credit_notes.values().map(|note| note.goods[product] - note.returns[product]).sum();
            missing[product].min(self.ordered[product] - self.shipped(product) - taken_off.max(0)).max(0)
        });
    }

    /// What the poll reads.
    pub fn report(&self) -> ChangedSale {
        let parcel = |(id, _): (i64, _)| Parcel {
            id,
            number: id.to_string(),
            carrier: None,
            tracking_numbers: Vec::new(),
            tracking_url: None,
            shipped_at: None,
        };
        let line = |product: Product| SoldLine {
            line_id: Some(NAMES[product].to_owned()),
            qty: self.ordered[product].into(),
            moves: (1..).zip(&self.parcels).map(|(id, parcel)| (id, parcel[product].into())).collect(),
            returned: self.returned[product].into(),
            ..SoldLine::default()
        };
        let is_quotation = self.is_stopped && self.parcels.is_empty();
        ChangedSale {
            reference: String::new(),
            cancelled: self.is_cancelled,
            is_finished: self.open == [0, 0] && !is_quotation,
            lines: PRODUCTS.map(line).into(),
            parcels: (1..).zip(&self.parcels).map(parcel).collect(),
            returns: (0..self.returned.iter().sum::<i64>()).map(|number| number.to_string()).collect(),
        }
    }
}
