//! Sequences of what buyers and staff do. An event that is not possible at its turn is skipped.

use std::fmt;

use connector::erp::bookkeeping::InvoiceWhen;
use fastrand::Rng;

/// The most events after the purchase.
const MAX_EVENTS: usize = 12;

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

#[derive(Clone, Copy, Debug)]
pub struct Setup {
    pub method: Method,
    pub ordered: Pieces,
    /// Whether the ERP can change a sale, like Odoo. If not, it only follows its messages.
    pub erp_amends: bool,
    /// Whether a clerk follows the desk's advice at the end.
    pub has_clerk: bool,
    /// Where the advice offers both, whether the clerk changes the shop and not the ERP.
    pub prefers_shop: bool,
    /// When the service invoices, if the ERP amends.
    pub invoice: Option<InvoiceWhen>,
}

#[derive(Clone, Copy, Debug)]
pub enum Event {
    Pay,
    /// Changes a quantity by this much.
    Edit(Product, i64),
    ChangeAddress,
    RefundAmount(i64),
    RefundPiece(Product),
    /// Refunds as much as the shop allows.
    RefundRest,
    DeleteRefund,
    Hold,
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
    /// Only in an ERP whose books the service can read.
    EditInErp(ErpEdit),
}

/// What the ERP's staff change on their own.
#[derive(Clone, Copy, Debug)]
pub enum ErpEdit {
    /// Lowers the price of the shipping, before it is invoiced.
    Discount,
    /// Adds a product that the order does not have.
    AddLine,
    /// Takes an unshipped piece off the sale.
    Strike(Product),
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

/// What becomes of the snapshot that an event causes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Webhook {
    Once,
    Twice,
    /// It arrives after the next one.
    Late,
    Lost,
}

#[derive(Clone, Copy, Debug)]
pub struct Step {
    pub event: Event,
    pub webhook: Webhook,
    /// Whether the relay and the poll have not run since the event before.
    pub erp_lags: bool,
}

#[derive(Clone, Debug)]
pub struct Sequence {
    pub setup: Setup,
    pub steps: Vec<Step>,
}

impl Sequence {
    pub fn generate(seed: u64) -> Sequence {
        let rng = &mut Rng::with_seed(seed);
        let setup = Setup {
            method: pick(
                rng,
                &[
                    Method::Card,
                    Method::Card,
                    Method::Transfer,
                    Method::CashOnDelivery,
                ],
            ),
            ordered: [rng.i64(1..=3), rng.i64(0..=2)],
            erp_amends: rng.u8(..4) > 0,
            has_clerk: rng.bool(),
            prefers_shop: rng.bool(),
            invoice: [
                None,
                None,
                Some(InvoiceWhen::Shipped),
                Some(InvoiceWhen::Paid),
            ][(seed % 4) as usize],
        };
        Sequence {
            setup,
            steps: (0..rng.usize(1..=MAX_EVENTS)).map(|_| step(rng)).collect(),
        }
    }

    /// The sequences with one step, or one disturbance, less.
    pub fn simplifications(&self) -> Vec<Sequence> {
        let mut simpler = Vec::new();
        for (index, step) in self.steps.iter().enumerate() {
            let with = |other: &[Step]| Sequence {
                setup: self.setup,
                steps: [&self.steps[..index], other, &self.steps[index + 1..]].concat(),
            };
            simpler.push(with(&[]));
            simpler.extend((step.webhook != Webhook::Once).then(|| {
                with(&[Step {
                    webhook: Webhook::Once,
                    ..*step
                }])
            }));
            simpler.extend(step.erp_lags.then(|| {
                with(&[Step {
                    erp_lags: false,
                    ..*step
                }])
            }));
        }
        simpler
    }
}

fn pick<T: Copy>(rng: &mut Rng, choices: &[T]) -> T {
    choices[rng.usize(..choices.len())]
}

fn step(rng: &mut Rng) -> Step {
    let product = pick(rng, &PRODUCTS);
    let event = match rng.u8(..33) {
        0..=1 => Event::Pay,
        2..=6 => Event::Edit(product, pick(rng, &[-2, -1, -1, 1, 2])),
        7 => Event::ChangeAddress,
        8..=9 => Event::RefundAmount(pick(rng, &[3, 10, 20, 30])),
        10..=11 => Event::RefundPiece(product),
        12 => Event::RefundRest,
        13 => Event::DeleteRefund,
        14 => Event::Hold,
        15 => Event::Complete,
        16..=17 => pick(
            rng,
            &[Event::CancelInShop, Event::CancelAtDesk, Event::CancelInErp],
        ),
        18..=20 => Event::Reopen,
        21..=22 => Event::ShipPiece(product),
        23..=24 => Event::ShipAll,
        25..=26 => Event::Return(product),
        27..=28 => Event::Invoice,
        _ => Event::EditInErp(erp_edit(rng, product)),
    };
    let webhook = if rng.bool() {
        Webhook::Once
    } else {
        pick(rng, &[Webhook::Twice, Webhook::Late, Webhook::Lost])
    };
    Step {
        event,
        webhook,
        erp_lags: rng.u8(..4) == 0,
    }
}

fn erp_edit(rng: &mut Rng, product: Product) -> ErpEdit {
    match rng.u8(..8) {
        0 => ErpEdit::Discount,
        1 => ErpEdit::AddLine,
        2 => ErpEdit::Strike(product),
        3 => ErpEdit::DropDelivery,
        4 => ErpEdit::ShipExtra(product),
        5 => ErpEdit::Credit(pick(rng, &[3, 10])),
        6 => ErpEdit::DeleteCreditNote,
        _ => ErpEdit::Confirm,
    }
}

impl fmt::Display for Sequence {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        writeln!(f, "  {:?}", self.setup)?;
        for Step {
            event,
            webhook,
            erp_lags,
        } in &self.steps
        {
            writeln!(
                f,
                "  {event:?}, webhook {webhook:?}{}",
                if *erp_lags {
                    ", while the ERP lags"
                } else {
                    ""
                }
            )?;
        }
        Ok(())
    }
}
