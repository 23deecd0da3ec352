//! One order in a shop that behaves like WooCommerce. Amounts are whole euros.

use super::generator::{Discount, Event, Method, PRODUCTS, Pieces, Product, Setup};

pub const NAMES: [&str; 2] = ["mug", "book"];
/// What one piece of each product costs at the purchase.
pub const PRICES: [i64; 2] = [10, 20];
pub const SHIPPING: i64 = 10;

/// What a coupon takes off the price of each piece.
const COUPON: i64 = 2;
/// What a negative fee takes off the order.
const NEGATIVE_FEE: i64 = 5;
/// Staff lower no price below this.
const LOWEST_PRICE: i64 = 4;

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
    /// What one piece of each product costs now.
    pub prices: [i64; 2],
    /// What a negative fee takes off the order, or zero if there is no such line.
    pub discount: i64,
    pub address: i64,
    pub paid_at: Option<i64>,
    /// The amount of that payment. No snapshot shows it.
    pub paid: i64,
    /// The customer's money in the shop's bank account. No snapshot shows it.
    pub cash: i64,
    pub refunds: Vec<Refund>,
    /// What the refunds that staff have deleted had seemed to pay out.
    pub deleted_payouts: i64,
    /// Whether an edit has lowered a quantity.
    pub was_reduced: bool,
    /// A removed line never comes back: the shop would give it another id.
    removed: [bool; 2],
    pub was_completed: bool,
    pub modified_at: i64,
}

impl Shop {
    pub fn new(setup: Setup) -> Shop {
        let mut shop = Shop {
            method: setup.method,
            status: Status::Processing,
            ordered: setup.ordered,
            prices: PRICES,
            discount: 0,
            address: 0,
            paid_at: None,
            paid: 0,
            cash: 0,
            refunds: Vec::new(),
            deleted_payouts: 0,
            was_reduced: false,
            removed: [false; 2],
            was_completed: false,
            modified_at: 0,
        };

        match setup.method {
            Method::Card => shop.pay(0),
            Method::Transfer => shop.status = Status::OnHold,
            Method::CashOnDelivery => {}
        }
        shop
    }

    /// Does nothing if the event happens elsewhere.
    pub fn play(&mut self, event: Event, tick: i64) {
        match event {
            Event::Pay => self.pay(tick),
            Event::Edit(product, change) => self.edit(product, change),
            Event::ChangePrice(product, change) => self.change_price(product, change),
            Event::Discount(Discount::Coupon) => {
                for product in PRODUCTS {
                    self.change_price(product, -COUPON);
                }
            }
            Event::Discount(Discount::NegativeFee) if self.is_active() => {
                self.discount = NEGATIVE_FEE;
            }
            Event::ChangeAddress if self.is_active() => self.address = tick,
            Event::RefundAmount(amount) => self.refund(amount, None, tick),
            Event::RefundPiece(product) => self.refund(self.prices[product], Some(product), tick),
            Event::RefundRest => self.refund(self.refundable(), None, tick),
            Event::DeleteRefund => self.delete_refund(),
            Event::Hold if self.is_active() => self.status = Status::OnHold,
            Event::Complete => self.complete(),
            Event::CancelInShop => self.status = Status::Cancelled,
            Event::Reopen => self.reopen(),
            _ => {}
        }
    }

    /// What the order would cost with these goods, including its shipping and its discount.
    pub fn price_of(&self, pieces: Pieces) -> i64 {
        let goods = PRODUCTS.map(|product| pieces[product] * self.prices[product]);
        goods.iter().sum::<i64>() + SHIPPING - self.discount
    }

    pub fn total(&self) -> i64 {
        self.price_of(self.ordered)
    }

    /// The total less the refunds.
    pub fn rest(&self) -> i64 {
        let refunded: i64 = self.refunds.iter().map(|refund| refund.amount).sum();
        self.total() - refunded
    }

    /// The shop refunds no more than the current total, and a gateway no more than it has got.
    pub fn refundable(&self) -> i64 {
        if self.paid_at.is_some() {
            self.rest().min(self.cash)
        } else {
            self.rest()
        }
    }

    pub fn refunded_pieces(&self, product: Product) -> i64 {
        self.refunds
            .iter()
            .map(|refund| i64::from(refund.piece == Some(product)))
            .sum()
    }

    pub fn is_active(&self) -> bool {
        !matches!(self.status, Status::Cancelled | Status::Refunded)
    }

    pub fn pay(&mut self, tick: i64) {
        if self.paid_at.is_some() || !self.is_active() || self.rest() <= 0 {
            return;
        }

        self.paid_at = Some(tick);
        self.paid = self.rest();
        self.cash = self.paid;
        self.status = Status::Processing;
    }

    pub fn edit(&mut self, product: Product, change: i64) {
        if !self.is_active() || self.removed[product] {
            return;
        }

        let mut ordered = self.ordered;
        ordered[product] = (ordered[product] + change).max(0);
        if ordered == [0, 0] || ordered == self.ordered {
            return;
        }

        self.ordered = ordered;
        self.removed[product] = ordered[product] == 0;
        self.was_reduced |= change < 0;
    }

    fn change_price(&mut self, product: Product, change: i64) {
        if self.is_active() && self.ordered[product] > 0 {
            self.prices[product] = (self.prices[product] + change).max(LOWEST_PRICE);
        }
    }

    pub fn refund(&mut self, amount: i64, piece: Option<Product>, tick: i64) {
        let has_piece =
            piece.is_none_or(|product| self.refunded_pieces(product) < self.ordered[product]);
        if !has_piece || !(1..=self.refundable()).contains(&amount) {
            return;
        }

        let paid_out = amount.min(self.cash);
        self.cash -= paid_out;
        self.refunds.push(Refund {
            tick,
            amount,
            piece,
            paid_out,
        });

        if self.rest() == 0 {
            self.status = Status::Refunded;
        }
    }

    /// Staff delete a refund that was entered by mistake, so its money never left.
    pub fn delete_refund(&mut self) {
        if let Some(refund) = self.refunds.pop() {
            self.cash += refund.paid_out;
            self.deleted_payouts += refund.paid_out;
        }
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
        self.status = if self.awaits_transfer() {
            Status::OnHold
        } else {
            Status::Processing
        };
    }
}
