//! One order in a shop that behaves like WooCommerce. Amounts are whole euros.

use std::sync::LazyLock;

use chrono::TimeDelta;
use connector::shop::{ShopPayment, ShopRefund, ShopRefundLine, Snapshot, Stage};
use model::money::Currency;
use model::order::Order;
use model::time::Timestamp;

use crate::generator::{Method, PRODUCTS, Pieces, Product, Setup};
use crate::in_memory::read;

pub const NAMES: [&str; 2] = ["mug", "book"];
pub const PRICES: [i64; 2] = [10, 20];
const SHIPPING: i64 = 10;

/// What these goods cost, with their shipping.
pub fn price(pieces: Pieces) -> i64 {
    SHIPPING + PRODUCTS.iter().map(|&product| pieces[product] * PRICES[product]).sum::<i64>()
}

pub fn time(tick: i64) -> Timestamp {
    Timestamp::default() + TimeDelta::minutes(tick)
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Status {
    Processing,
    OnHold,
    Completed,
    Cancelled,
    Refunded,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Refund {
    /// When it was made, and its id.
    pub tick: i64,
    pub amount: i64,
    pub piece: Option<Product>,
    /// The money that it moved.
    pub paid_out: i64,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Shop {
    pub method: Method,
    pub status: Status,
    pub ordered: Pieces,
    pub address: i64,
    pub paid_at: Option<i64>,
    /// The customer's money in the shop's bank account. No snapshot shows it.
    pub cash: i64,
    pub refunds: Vec<Refund>,
    pub was_reduced: bool,
    /// A removed line never comes back: the shop would give it another id.
    removed: [bool; 2],
    pub was_completed: bool,
    pub modified_at: i64,
}

impl Shop {
    pub fn new(Setup { method, ordered, .. }: Setup) -> Shop {
        Shop {
            method,
            status: if method == Method::Transfer { Status::OnHold } else { Status::Processing },
            ordered,
            address: 0,
            paid_at: (method == Method::Card).then_some(0),
            cash: if method == Method::Card { price(ordered) } else { 0 },
            refunds: Vec::new(),
            was_reduced: false,
            removed: [false; 2],
            was_completed: false,
            modified_at: 0,
        }
    }

    /// The total less the refunds.
    pub fn rest(&self) -> i64 {
        price(self.ordered) - self.refunds.iter().map(|refund| refund.amount).sum::<i64>()
    }

    /// The shop refunds no more than the current total, and a gateway no more than it has got.
    pub fn refundable(&self) -> i64 {
        if self.paid_at.is_some() { self.rest().min(self.cash) } else { self.rest() }
    }

    pub fn refunded_pieces(&self, product: Product) -> i64 {
        self.refunds.iter().map(|refund| i64::from(refund.piece == Some(product))).sum()
    }

    pub fn is_active(&self) -> bool {
        !matches!(self.status, Status::Cancelled | Status::Refunded)
    }

    pub fn pay(&mut self, tick: i64) {
        if self.paid_at.is_none() && self.is_active() && self.rest() > 0 {
            self.paid_at = Some(tick);
            self.cash = self.rest();
            self.status = Status::Processing;
        }
    }

    pub fn edit(&mut self, product: Product, change: i64) {
        let mut ordered = self.ordered;
        ordered[product] = (ordered[product] + change).max(0);
        if self.is_active() && !self.removed[product] && ordered != [0, 0] && ordered != self.ordered {
            self.ordered = ordered;
            self.removed[product] = ordered[product] == 0;
            self.was_reduced |= change < 0;
        }
    }

    pub fn refund(&mut self, amount: i64, piece: Option<Product>, tick: i64) {
        let has_piece = piece.is_none_or(|product| self.refunded_pieces(product) < self.ordered[product]);
        if has_piece && (1..=self.refundable()).contains(&amount) {
            let paid_out = amount.min(self.cash);
            self.cash -= paid_out;
            self.refunds.push(Refund { tick, amount, piece, paid_out });
            if self.rest() == 0 {
                self.status = Status::Refunded;
            }
        }
    }

    /// Staff delete a refund that was entered by mistake, so its money never left.
    pub fn delete_refund(&mut self) {
        self.cash += self.refunds.pop().map_or(0, |refund| refund.paid_out);
    }

    pub fn complete(&mut self) {
        if self.status == Status::Processing && self.paid_at.is_some() {
            self.status = Status::Completed;
            self.was_completed = true;
        }
    }

    pub fn awaits_transfer(&self) -> bool {
        self.method == Method::Transfer && self.paid_at.is_none()
    }

    pub fn reopen(&mut self) {
        self.status = if self.awaits_transfer() { Status::OnHold } else { Status::Processing };
    }

    /// The refunds as the shop's API returns them.
    pub fn fetch_refunds(&self) -> Vec<ShopRefund> {
        let fetched = |refund: &Refund| {
            let amount = refund.amount.into();
            let line = |product: Product| ShopRefundLine { line_id: NAMES[product].to_owned(), qty: 1.into(), amount };
            let lines = refund.piece.map(line).into_iter().collect();
            ShopRefund {
                id: refund.tick.to_string(),
                amount,
                reason: None,
                refunded_at: Some(time(refund.tick)),
                lines,
            }
        };
        self.refunds.iter().map(fetched).collect()
    }

    pub fn snapshot(&self) -> Snapshot {
        let listed = |refund| ShopRefund { refunded_at: None, lines: Vec::new(), ..refund };
        Snapshot {
            stage: match self.status {
                Status::Processing | Status::OnHold | Status::Completed => Stage::Purchased,
                Status::Cancelled => Stage::Cancelled,
                Status::Refunded => Stage::Refunded,
            },
            status: format!("{:?}", self.status),
            on_hold: self.status == Status::OnHold,
            completed: self.was_completed,
            created_at: Some(time(0)),
            modified_at: Some(time(self.modified_at)),
            order: Ok(self.order()),
            total: Currency::from_code("EUR").map(|euro| (price(self.ordered).into(), euro)),
            payment: self.paid_at.map(|tick| ShopPayment {
                paid_at: time(tick),
                method: format!("{:?}", self.method),
                reference: "1".to_owned(),
                deferred: self.method != Method::Card,
            }),
            refund_ids: self.refunds.iter().map(|refund| refund.tick.to_string()).collect(),
            refunds: Some(self.fetch_refunds().into_iter().map(listed).collect()),
            ..Snapshot::default()
        }
    }

    fn order(&self) -> Order {
        static TEMPLATE: LazyLock<Order> = LazyLock::new(|| {
            read(&format!(
                r#"{{"customerId":"c","currency":"EUR","pricesIncludeTax":true,"totals":{{"gross":"0"}},
                "shippingAddress":{{"city":"0"}},"payment":{{"method":"any"}},"items":[
                {{"lineId":"mug","sku":"mug","qty":"1"}},{{"lineId":"book","sku":"book","qty":"1"}},
                {{"lineId":"post","kind":"shipping","qty":"1","total":"{SHIPPING}"}}]}}"#
            ))
        });
        let mut order = TEMPLATE.clone();
        for product in PRODUCTS {
            order.items[product].qty = self.ordered[product].into();
            order.items[product].total = Some((self.ordered[product] * PRICES[product]).into());
        }
        order.items.retain(|line| !line.qty.is_zero());
        order.totals.as_mut().unwrap().gross = Some(price(self.ordered).into());
        order.shipping_address.as_mut().unwrap().city = Some(self.address.to_string());
        order.payment.as_mut().unwrap().hold_until_paid = self.awaits_transfer().then_some(true);
        order
    }
}
