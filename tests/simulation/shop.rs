//! One order in a shop that behaves like WooCommerce. Amounts are whole euros.

use super::generator::{Event, Method, PRODUCTS, Pieces, Product, Setup};

pub const NAMES: [&str; 2] = ["mug", "book"];
pub const PRICES: [i64; 2] = [10, 20];
pub const SHIPPING: i64 = 10;

/// What these goods cost, with their shipping.
pub fn price(pieces: Pieces) -> i64 {
    SHIPPING
        + PRODUCTS
            .iter()
            .map(|&product| pieces[product] * PRICES[product])
            .sum::<i64>()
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
    pub fn new(
        Setup {
            method, ordered, ..
        }: Setup,
    ) -> Shop {
        Shop {
            method,
            status: if method == Method::Transfer {
                Status::OnHold
            } else {
                Status::Processing
            },
            ordered,
            address: 0,
            paid_at: (method == Method::Card).then_some(0),
            cash: if method == Method::Card {
                price(ordered)
            } else {
                0
            },
            refunds: Vec::new(),
            was_reduced: false,
            removed: [false; 2],
            was_completed: false,
            modified_at: 0,
        }
    }

    /// Does nothing if the event happens elsewhere.
    pub fn play(&mut self, event: Event, tick: i64) {
        match event {
            Event::Pay => self.pay(tick),
            Event::Edit(product, change) => self.edit(product, change),
            Event::ChangeAddress if self.is_active() => self.address = tick,
            Event::RefundAmount(amount) => self.refund(amount, None, tick),
            Event::RefundPiece(product) => self.refund(PRICES[product], Some(product), tick),
            Event::RefundRest => self.refund(self.refundable(), None, tick),
            Event::DeleteRefund => self.delete_refund(),
            Event::Hold if self.is_active() => self.status = Status::OnHold,
            Event::Complete => self.complete(),
            Event::CancelInShop => self.status = Status::Cancelled,
            Event::Reopen => self.reopen(),
            _ => {}
        }
    }

    /// The total less the refunds.
    pub fn rest(&self) -> i64 {
        price(self.ordered) - self.refunds.iter().map(|refund| refund.amount).sum::<i64>()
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
        if self.paid_at.is_none() && self.is_active() && self.rest() > 0 {
            self.paid_at = Some(tick);
            self.cash = self.rest();
            self.status = Status::Processing;
        }
    }

    pub fn edit(&mut self, product: Product, change: i64) {
        let mut ordered = self.ordered;
        ordered[product] = (ordered[product] + change).max(0);
        if self.is_active()
            && !self.removed[product]
            && ordered != [0, 0]
            && ordered != self.ordered
        {
            self.ordered = ordered;
            self.removed[product] = ordered[product] == 0;
            self.was_reduced |= change < 0;
        }
    }

    pub fn refund(&mut self, amount: i64, piece: Option<Product>, tick: i64) {
        let has_piece =
            piece.is_none_or(|product| self.refunded_pieces(product) < self.ordered[product]);
        if has_piece && (1..=self.refundable()).contains(&amount) {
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
        self.status = if self.awaits_transfer() {
            Status::OnHold
        } else {
            Status::Processing
        };
    }
}
