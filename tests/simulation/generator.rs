//! Sequences of what buyers and staff do. An event that is not possible at its turn is skipped.

use std::fmt;

use connector::erp::bookkeeping::InvoiceWhen;
use fastrand::Rng;

/// The most events after the purchase.
const MAX_EVENTS: usize = 12;

/// More than any order costs.
pub const EVERYTHING: i64 = 1_000;

/// The index of a product.
pub type Product = usize;
pub const PRODUCTS: [Product; 2] = [0, 1];
/// A number of pieces for each product.
pub type Pieces = [i64; 2];

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Method {
    /// Paid with the purchase.
    Card,
    /// The goods wait for the money.
    Transfer,
    CashOnDelivery,
}

/// The kinds of ERP.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[expect(clippy::enum_variant_names, reason = "they differ in what they follow")]
pub enum Erp {
    /// It cannot change a sale, and shows only what has left and come back.
    FollowsMessages,
    /// A receiver of webhooks that accepts every message, and reports its sales.
    FollowsDesiredState,
    /// Like Odoo. Only here do the three options of the bookkeeping have an effect.
    FollowsLedger,
}

impl Erp {
    pub const ALL: [Erp; 3] = [
        Erp::FollowsMessages,
        Erp::FollowsDesiredState,
        Erp::FollowsLedger,
    ];

    pub fn shows_books(self) -> bool {
        self != Erp::FollowsMessages
    }
}

#[derive(Clone, Copy, Debug)]
#[expect(clippy::struct_excessive_bools, reason = "independent choices")]
pub struct Setup {
    pub method: Method,
    pub ordered: Pieces,
    pub erp: Erp,
    /// Whether a clerk follows the desk's advice at the end.
    pub has_clerk: bool,
    /// Where the advice offers both, whether the clerk changes the shop and not the ERP.
    pub prefers_shop: bool,
    /// When the service invoices.
    pub invoice: Option<InvoiceWhen>,
    /// Whether the service books the payments. If not, they are left to staff.
    pub books_payments: bool,
    /// Whether the service books the payouts of refunds.
    pub pays_out: bool,
}

#[derive(Clone, Copy, Debug)]
pub enum Event {
    Pay,
    /// Changes a quantity by this much.
    Edit(Product, i64),
    /// Changes the price of one piece by this much.
    ChangePrice(Product, i64),
    Discount(Discount),
    ChangeAddress,
    RefundAmount(i64),
    RefundPiece(Product),
    /// Refunds as much as the shop allows.
    RefundRest,
    /// Refunds a piece that the customer has received. The shop reports it like any other piece.
    RefundBrokenPiece(Product),
    /// Refunds only the tax at the standard rate, because the buyer has handed in a VAT number.
    RefundTax,
    /// Refunds up to this amount without calling the payment gateway.
    RefundByHand(i64, ManualReturn),
    /// The bank takes up to this amount of the payment back.
    Chargeback(i64, Dispute),
    /// The money of a chargeback comes back, and an operator records it.
    WinDispute,
    /// An operator answers the open questions.
    Answer,
    DeleteRefund,
    Hold,
    /// Staff print a label and complete the order, which the shop takes as its payment too.
    ShipFromShop,
    /// A plugin or staff complete a paid order, wherever its goods are.
    Complete,
    CancelInShop,
    CancelAtDesk,
    CancelInErp,
    /// Ends a hold or a cancellation.
    Reopen,
    ShipPiece(Product),
    ShipAll,
    Return(Product),
    /// Posts the invoice and the credit notes.
    Invoice,
    /// This event and those below happen only in an ERP whose books the service can read.
    EditInErp(ErpEdit),
    /// Staff book money that the shop has received or paid out.
    BookMoney(Direction, Link, Accuracy),
    /// Staff cancel the service's payment, and enter it again in the same journal.
    EnterPaymentAgain(Link),
    /// The ERP returns to the state that it had this many events ago.
    RestoreBackup(usize),
}

impl Event {
    /// Whether the event can change what the shop's order costs after its refunds, without leaving
    /// a date that shows when.
    pub fn changes_amount_to_pay(self) -> bool {
        matches!(
            self,
            Event::Edit(..) | Event::ChangePrice(..) | Event::Discount(_) | Event::DeleteRefund
        )
    }
}

/// What becomes of the money of a refund that bypasses the gateway. No snapshot shows it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ManualReturn {
    /// Staff return it in the payment provider's dashboard.
    Dashboard,
    Bank,
    /// Nobody returns it. After a chargeback, such a refund only notes that money in the shop.
    NotAtAll,
}

/// How the service can learn of a chargeback.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Dispute {
    /// An operator records the reversal at once.
    Recorded,
    /// The shop puts the order on hold. An operator records the reversal when an issue offers
    /// that, or else before the hold ends.
    OnHold,
}

/// How the shop's staff grant a discount.
#[derive(Clone, Copy, Debug)]
pub enum Discount {
    /// A coupon, which lowers the price of every piece.
    Coupon,
    /// A fee below zero, which is a line of its own.
    NegativeFee,
}

/// What the ERP's staff change on their own.
#[derive(Clone, Copy, Debug)]
pub enum ErpEdit {
    /// Lowers the price of the shipping, before it is invoiced.
    Discount,
    /// Adds a product that the order does not have.
    AddLine,
    /// Takes an unshipped piece off the sale.
    RemovePiece(Product),
    /// Gives a product the other tax rate, before it is invoiced. Its price stays.
    ChangeTax(Product),
    /// Cancels the open delivery, and leaves the sale as it is.
    DropDelivery,
    /// Ships the open delivery with one piece too many.
    ShipExtra(Product),
    /// Writes a credit note of this amount for the invoice.
    Credit(i64),
    /// Deletes the newest credit note, if it is a draft.
    DeleteCreditNote,
    /// Confirms a sale that is held or cancelled.
    Confirm,
}

/// Which money staff book.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Direction {
    /// The customer's payment.
    Incoming,
    /// The payout of a refund.
    Outgoing,
}

/// What ties a booking of staff to the sale. Each of them is on the sale's customer.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Link {
    /// Its memo is the sale's number and the name of the payment or payout, as in our own bookings.
    NamesMovement,
    /// Its memo is the sale's number.
    NamesSale,
    /// It has no memo, and is matched with the sale's posted documents as far as they are open.
    Matched,
    /// Nothing does.
    Unnamed,
}

/// Whether staff book the right thing.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Accuracy {
    /// They book the oldest payment or payout that the ERP lacks.
    Right,
    /// They book that with one euro less.
    WrongAmount,
    /// They book the newest payment or payout that the ERP already has.
    Twice,
}

/// What becomes of the snapshot that an event causes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Webhook {
    Once,
    Twice,
    /// It arrives after the next one.
    Late,
    Lost,
}

/// What becomes of the bookkeeping message that is sent just before an event.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum BookingFault {
    None,
    /// The ERP books this many steps, and the response to the last of them is lost. The message is
    /// tried again after the event.
    LostResponse(usize),
    /// The message is delivered in full, and once more after the event.
    RepeatedMessage,
}

#[derive(Clone, Copy, Debug)]
pub struct Step {
    pub event: Event,
    pub webhook: Webhook,
    /// Whether the relay and the poll have not run since the event before.
    pub erp_lags: bool,
    pub booking_fault: BookingFault,
}

impl Step {
    /// The event without any disturbance.
    pub fn plain(event: Event) -> Step {
        Step {
            event,
            webhook: Webhook::Once,
            erp_lags: false,
            booking_fault: BookingFault::None,
        }
    }

    fn generate(rng: &mut Rng, is_allowed: impl Fn(Event) -> bool) -> Step {
        let mut step = Step::plain(event(rng));
        while !is_allowed(step.event) {
            step.event = event(rng);
        }

        if rng.bool() {
            step.webhook = pick(rng, &[Webhook::Twice, Webhook::Late, Webhook::Lost]);
        }
        step.erp_lags = rng.u8(..4) == 0;
        step.booking_fault = match rng.u8(..8) {
            0..=1 => BookingFault::LostResponse(rng.usize(1..=3)),
            2 => BookingFault::RepeatedMessage,
            _ => BookingFault::None,
        };

        step
    }

    /// The same step with one disturbance less, in each possible way.
    fn simplifications(self) -> Vec<Step> {
        let mut simpler = Vec::new();

        if self.webhook != Webhook::Once {
            simpler.push(Step {
                webhook: Webhook::Once,
                ..self
            });
        }
        if self.erp_lags {
            simpler.push(Step {
                erp_lags: false,
                ..self
            });
        }
        if self.booking_fault != BookingFault::None {
            simpler.push(Step {
                booking_fault: BookingFault::None,
                ..self
            });
        }

        simpler
    }
}

#[derive(Clone, Debug)]
pub struct Sequence {
    pub setup: Setup,
    pub steps: Vec<Step>,
}

impl Sequence {
    pub fn generate(seed: u64) -> Sequence {
        Sequence::generate_with(seed, |_| true)
    }

    /// A sequence of only those events that a test can play.
    pub fn generate_with(seed: u64, is_allowed: impl Fn(Event) -> bool) -> Sequence {
        use InvoiceWhen::{Paid, Shipped};
        use Method::{Card, CashOnDelivery, Transfer};

        let rng = &mut Rng::with_seed(seed);
        let setup = Setup {
            method: pick(rng, &[Card, Card, Transfer, CashOnDelivery]),
            ordered: [rng.i64(1..=3), rng.i64(0..=2)],
            erp: Erp::ALL[usize::from(rng.u8(..4).min(2))],
            has_clerk: rng.bool(),
            prefers_shop: rng.bool(),
            invoice: pick(rng, &[None, Some(Shipped), Some(Paid)]),
            books_payments: rng.u8(..4) > 0,
            pays_out: rng.u8(..3) > 0,
        };

        let length = rng.usize(1..=MAX_EVENTS);
        let steps = (0..length)
            .map(|_| Step::generate(rng, &is_allowed))
            .collect();
        Sequence { setup, steps }
    }

    /// The sequences with one step, or one disturbance, less.
    pub fn simplifications(&self) -> Vec<Sequence> {
        let mut simpler = Vec::new();

        for (index, step) in self.steps.iter().enumerate() {
            let mut shorter = self.clone();
            shorter.steps.remove(index);
            simpler.push(shorter);

            for simpler_step in step.simplifications() {
                let mut calmer = self.clone();
                calmer.steps[index] = simpler_step;
                simpler.push(calmer);
            }
        }

        simpler
    }
}

fn pick<T: Copy>(rng: &mut Rng, choices: &[T]) -> T {
    choices[rng.usize(..choices.len())]
}

fn event(rng: &mut Rng) -> Event {
    use Event::{CancelAtDesk, CancelInErp, CancelInShop};

    let product = pick(rng, &PRODUCTS);
    match rng.u8(..54) {
        0..=2 => Event::Pay,
        3..=7 => Event::Edit(product, pick(rng, &[-2, -1, -1, 1, 2])),
        8 => Event::ChangePrice(product, pick(rng, &[-3, 2])),
        9 => Event::Discount(pick(rng, &[Discount::Coupon, Discount::NegativeFee])),
        10 => Event::ChangeAddress,
        11..=13 => Event::RefundAmount(pick(rng, &[3, 10, 20, 30])),
        14..=16 => Event::RefundPiece(product),
        17 => Event::RefundRest,
        18 => Event::DeleteRefund,
        19 => Event::Hold,
        20 => Event::Complete,
        21..=22 => pick(rng, &[CancelInShop, CancelAtDesk, CancelInErp]),
        23..=25 => Event::Reopen,
        26..=27 => Event::ShipPiece(product),
        28..=29 => Event::ShipAll,
        30..=31 => Event::Return(product),
        32..=33 => Event::Invoice,
        34..=37 => Event::EditInErp(erp_edit(rng, product)),
        38..=41 => booking_by_staff(rng),
        42 => Event::EnterPaymentAgain(link(rng)),
        43 => Event::RestoreBackup(rng.usize(1..=4)),
        44 => Event::RefundBrokenPiece(product),
        45 => Event::RefundTax,
        46..=48 => refund_by_hand(rng),
        49..=50 => {
            let dispute = pick(rng, &[Dispute::Recorded, Dispute::OnHold]);
            Event::Chargeback(pick(rng, &[10, EVERYTHING]), dispute)
        }
        51 => Event::WinDispute,
        _ => Event::Answer,
    }
}

fn refund_by_hand(rng: &mut Rng) -> Event {
    use ManualReturn::{Bank, Dashboard, NotAtAll};

    let at_most = pick(rng, &[3, 10, 10, EVERYTHING]);
    Event::RefundByHand(at_most, pick(rng, &[Dashboard, Bank, NotAtAll, NotAtAll]))
}

fn erp_edit(rng: &mut Rng, product: Product) -> ErpEdit {
    match rng.u8(..10) {
        0 => ErpEdit::Discount,
        1 => ErpEdit::AddLine,
        2 => ErpEdit::RemovePiece(product),
        3 => ErpEdit::DropDelivery,
        4 => ErpEdit::ShipExtra(product),
        5 => ErpEdit::Credit(pick(rng, &[3, 10])),
        6 => ErpEdit::DeleteCreditNote,
        7 => ErpEdit::Confirm,
        _ => ErpEdit::ChangeTax(product),
    }
}

fn booking_by_staff(rng: &mut Rng) -> Event {
    use Accuracy::{Right, Twice, WrongAmount};
    use Direction::{Incoming, Outgoing};

    let direction = pick(rng, &[Incoming, Outgoing, Outgoing]);
    let accuracy = pick(rng, &[Right, Right, WrongAmount, Twice]);
    Event::BookMoney(direction, link(rng), accuracy)
}

fn link(rng: &mut Rng) -> Link {
    use Link::{Matched, NamesMovement, NamesSale, Unnamed};

    pick(rng, &[NamesMovement, NamesSale, Matched, Unnamed])
}

impl fmt::Display for Sequence {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        writeln!(f, "  {:?}", self.setup)?;

        for step in &self.steps {
            write!(f, "  {:?}", step.event)?;
            if step.webhook != Webhook::Once {
                write!(f, ", webhook {:?}", step.webhook)?;
            }
            if step.erp_lags {
                write!(f, ", while the ERP lags")?;
            }
            if step.booking_fault != BookingFault::None {
                write!(f, ", after {:?}", step.booking_fault)?;
            }
            writeln!(f)?;
        }

        Ok(())
    }
}
