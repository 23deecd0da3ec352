//! One order in a shop that behaves like WooCommerce. Amounts are whole euros.

use super::generator::{Discount, Event, ManualReturn, Method, PRODUCTS, Pieces, Product, Setup};

pub const NAMES: [&str; 2] = ["mug", "book"];
/// What one piece of each product costs at the purchase.
pub const PRICES: [i64; 2] = [10, 20];
pub const SHIPPING: i64 = 10;
/// The tax rate of each product, in percent. Shipping and fees have the first.
pub const RATES: [i64; 2] = [19, 7];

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
    /// The piece that the customer is not to have.
    pub piece: Option<Product>,
    /// The piece that has arrived broken. Nobody can know that until an operator says so, and until
    /// then it counts as `piece` too.
    pub broken_piece: Option<Product>,
    /// Whether all of the amount is tax at the standard rate.
    pub is_only_tax: bool,
    /// What has become of the money, if the refund has bypassed the gateway.
    pub by_hand: Option<ManualReturn>,
    /// The money that it moved.
    pub paid_out: i64,
    /// The money that it grants, and that nobody has returned.
    pub unreturned: i64,
}

impl Refund {
    /// The piece that the shop reports for it.
    pub fn named_piece(&self) -> Option<Product> {
        self.piece.or(self.broken_piece)
    }
}

/// How a shop's changes reach the service.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Intake {
    Inbox,
    Api,
}

#[derive(Clone, Debug, PartialEq, Eq)]
#[expect(clippy::struct_excessive_bools, reason = "independent facts")]
pub struct Shop {
    pub intake: Intake,
    pub method: Method,
    pub status: Status,
    pub ordered: Pieces,
    /// What one piece of each product costs now.
    pub prices: [i64; 2],
    /// What a negative fee takes off the order, or zero if there is no such line.
    pub discount: i64,
    pub address: i64,
    pub paid_at: Option<i64>,
    /// Whether that payment has a transaction ID other than the order's number.
    pub has_transaction: bool,
    /// The amount of that payment. No snapshot shows it.
    pub paid: i64,
    /// The customer's money in the shop's bank account. No snapshot shows it.
    pub cash: i64,
    /// What the bank has taken back, unless the dispute was won. No snapshot shows it.
    pub charged_back: i64,
    pub refunds: Vec<Refund>,
    /// What the refunds that staff have deleted had seemed to pay out.
    pub deleted_payouts: i64,
    /// Whether an edit has lowered a quantity.
    pub was_reduced: bool,
    /// Whether an edit has changed an amount, or staff have deleted a refund.
    pub was_edited: bool,
    /// A removed line never comes back: the shop would give it another id.
    removed: [bool; 2],
    pub was_completed: bool,
    /// When staff have shipped from the shop, each time with the pieces that were ordered then.
    pub labels: Vec<(i64, Pieces)>,
    /// The pieces that no refund had named when they last did so.
    pub last_parcel: Pieces,
    pub modified_at: i64,
}

impl Shop {
    pub fn new(setup: Setup) -> Shop {
        let mut shop = Shop {
            intake: Intake::Inbox,
            method: setup.method,
            status: Status::Processing,
            ordered: setup.ordered,
            prices: PRICES,
            discount: 0,
            address: 0,
            paid_at: None,
            has_transaction: false,
            paid: 0,
            cash: 0,
            charged_back: 0,
            refunds: Vec::new(),
            deleted_payouts: 0,
            was_reduced: false,
            was_edited: false,
            removed: [false; 2],
            was_completed: false,
            labels: Vec::new(),
            last_parcel: [0, 0],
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
                self.was_edited = true;
            }
            Event::ChangeAddress if self.is_active() => self.address = tick,
            Event::RefundAmount(amount) => self.refund(amount, None, tick),
            Event::RefundPiece(product) => self.refund(self.prices[product], Some(product), tick),
            Event::RefundRest => self.refund(self.refundable(), None, tick),
            Event::RefundBrokenPiece(product) => self.refund_broken_piece(product, tick),
            Event::RefundTax => self.refund_tax(tick),
            Event::RefundByHand(at_most, how) => self.refund_by_hand(at_most, how, tick),
            Event::DeleteRefund => self.delete_refund(),
            Event::Hold if self.is_active() => self.status = Status::OnHold,
            Event::Complete => self.complete(),
            Event::ShipFromShop => self.ship(tick),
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

    /// What the order costs at each of the [`RATES`].
    pub fn prices_by_rate(&self) -> [i64; 2] {
        let at_reduced_rate = self.ordered[1] * self.prices[1];
        [self.total() - at_reduced_rate, at_reduced_rate]
    }

    /// What the refunds grant, and nobody has returned.
    pub fn unreturned(&self) -> i64 {
        self.refunds.iter().map(|refund| refund.unreturned).sum()
    }

    /// What the customer is still to get of that. A chargeback takes such money first.
    pub fn to_return(&self) -> i64 {
        (self.unreturned() - self.charged_back).max(0)
    }

    /// The total less the refunds.
    pub fn rest(&self) -> i64 {
        let refunded: i64 = self.refunds.iter().map(|refund| refund.amount).sum();
        self.total() - refunded
    }

    /// The shop refunds no more than the current total, and a gateway no more than it has got.
    pub fn refundable(&self) -> i64 {
        if self.paid_at.is_some() {
            self.rest().min(self.cash - self.to_return())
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
        self.was_edited = true;
    }

    fn change_price(&mut self, product: Product, change: i64) {
        if self.is_active() && self.ordered[product] > 0 {
            self.prices[product] = (self.prices[product] + change).max(LOWEST_PRICE);
            self.was_edited = true;
        }
    }

    pub fn refund(&mut self, amount: i64, piece: Option<Product>, tick: i64) {
        let refunds = self.refunds.iter();
        let named: i64 = refunds
            .map(|one| i64::from(one.named_piece() == piece))
            .sum();
        let has_piece = piece.is_none_or(|product| named < self.ordered[product]);

        if has_piece && (1..=self.refundable()).contains(&amount) {
            self.add_refund(amount, amount.min(self.cash), tick).piece = piece;
        }
    }

    fn refund_broken_piece(&mut self, product: Product, tick: i64) {
        let earlier = self.refunds.len();
        self.refund(self.prices[product], Some(product), tick);

        if let Some(refund) = self.refunds.get_mut(earlier) {
            refund.broken_piece = Some(product);
        }
    }

    /// Refunds the whole euros of the tax at the standard rate, once.
    fn refund_tax(&mut self, tick: i64) {
        let tax = self.prices_by_rate()[0] * RATES[0] / (100 + RATES[0]);
        let is_first = self.refunds.iter().all(|refund| !refund.is_only_tax);

        if is_first && (1..=self.refundable()).contains(&tax) {
            self.add_refund(tax, tax.min(self.cash), tick).is_only_tax = true;
        }
    }

    fn refund_by_hand(&mut self, at_most: i64, how: ManualReturn, tick: i64) {
        let keeps_money = how == ManualReturn::NotAtAll && self.paid_at.is_some();

        // A refund that moves no money can also be for what the bank has taken back.
        let limit = if keeps_money {
            let not_granted = self.cash + self.charged_back - self.unreturned();
            self.rest().min(not_granted)
        } else {
            self.refundable()
        };
        let amount = at_most.min(limit);
        if amount <= 0 {
            return;
        }

        let (paid_out, unreturned) = if keeps_money {
            (0, amount)
        } else {
            (amount.min(self.cash), 0)
        };
        let refund = self.add_refund(amount, paid_out, tick);
        refund.by_hand = Some(how);
        refund.unreturned = unreturned;
    }

    /// Adds a refund that names nothing, and returns it for further details.
    fn add_refund(&mut self, amount: i64, paid_out: i64, tick: i64) -> &mut Refund {
        if amount == self.rest() {
            self.status = Status::Refunded;
        }

        self.cash -= paid_out;
        self.refunds.push(Refund {
            tick,
            amount,
            piece: None,
            broken_piece: None,
            is_only_tax: false,
            by_hand: None,
            paid_out,
            unreturned: 0,
        });
        self.refunds.last_mut().unwrap()
    }

    /// Staff delete a refund that was entered by mistake, so its money never left.
    pub fn delete_refund(&mut self) {
        if let Some(refund) = self.refunds.pop() {
            self.cash += refund.paid_out;
            self.deleted_payouts += refund.paid_out;
            self.was_edited = true;
        }
    }

    pub fn complete(&mut self) {
        if self.status == Status::Processing && self.paid_at.is_some() {
            self.status = Status::Completed;
            self.was_completed = true;
        }
    }

    fn ship(&mut self, tick: i64) {
        self.pay(tick);
        if matches!(self.status, Status::Processing | Status::OnHold) && self.paid_at.is_some() {
            self.status = Status::Completed;
            self.was_completed = true;
            self.labels.push((tick, self.ordered));

            self.last_parcel = self.ordered;
            for product in self.refunds.iter().filter_map(Refund::named_piece) {
                self.last_parcel[product] = (self.last_parcel[product] - 1).max(0);
            }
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
