//! The tax that the documents of a sale should have. The check before posting and the comparison
//! both use it, so the service never posts what it would then report.

use model::order::{LineKind, Order};
use rust_decimal::Decimal;

use super::{CreditTax, TaxByRate, line_amount};
use crate::ledger::{DocumentKind, Ledger, RefundEntry};
use crate::sale::{DocumentOrigin, DocumentStatus, SaleBooks, SaleDocument};
use crate::tolerance;

/// The tax of an order and of its credits, as one sale should have them.
pub(crate) struct ExpectedTax<'a> {
    /// The tax of the invoices less that of the credit notes.
    pub(crate) of_sale: TaxByRate,
    /// The tax of each refund's credit note.
    pub(crate) credits: Vec<CreditTax<'a>>,
    /// Amounts of one rate that are this close count as equal.
    pub(crate) tolerance: Decimal,
    /// The highest share of tax in the price of any line: 19/119 for a line at 19 %.
    highest_share: Decimal,
    /// What gift cards have paid. A document's tax is on its total and on that amount.
    gift_cards: Decimal,
}

impl<'a> ExpectedTax<'a> {
    /// `None` if the order has no tax data.
    ///
    /// This is [`Ledger::tax`], with one exception. An order has only mugs at 19 %, and the service
    /// credits 10 of goodwill at that rate. An edit then adds a book at 7 %. Today the 10 would be
    /// spread over both rates, but the credit note was right when it was made, and so keeps its tax.
    pub(crate) fn of(ledger: &'a Ledger, books: &SaleBooks) -> Option<ExpectedTax<'a>> {
        let order = ledger.order();
        let (mut of_sale, mut credits) = match ledger.tax_and_credits() {
            Some(known) => known,
            // A cancelled order has no tax left, even if that of its credits is unknown.
            None if ledger.state().is_cancelled() => (ledger.tax()?, Vec::new()),
            None => return None,
        };
        let shares = TaxShares::of(order);
        let tolerance =
            tolerance::tax_of_rate(order.minor_unit(), order.items.len(), books.documents.len());

        let is_spread_free_to_differ = !ledger.balance().is_fully_refunded()
            && credits.iter().all(|credit| !credit.is_unexplained);
        for credit in credits.iter_mut().filter(|credit| credit.is_spread) {
            if is_spread_free_to_differ
                && let Some(of_note) = tax_of_own_note(credit.refund, books, order)
                && shares.allow(of_note, credit.refund.credited(), tolerance)
            {
                of_sale = of_sale.less(&of_note.less(&credit.tax));
                credit.tax = of_note.clone();
            }
        }

        if ledger.state().is_cancelled() {
            of_sale = TaxByRate::default();
        }

        let gift_cards = order
            .items
            .iter()
            .filter(|line| line.kind == LineKind::GiftCard)
            .filter_map(|line| order.price_of(line, line.qty));

        Some(ExpectedTax {
            of_sale,
            credits,
            tolerance,
            highest_share: shares.highest,
            gift_cards: gift_cards.sum::<Decimal>().abs(),
        })
    }

    /// Whether a gap in tax can be the tax that a gap in the net sale includes. A credit note of
    /// 11.90 too many explains 1.90 of tax too little, but not 5.00, and no tax too much.
    pub(crate) fn is_part_of(&self, tax_gap: &TaxByRate, net_sale_gap: Decimal) -> bool {
        let has_same_direction = tax_gap.iter().all(|(_, gap)| {
            gap.abs() <= self.tolerance || gap.is_sign_negative() == net_sale_gap.is_sign_negative()
        });
        let highest_tax = (net_sale_gap.abs() + self.gift_cards) * self.highest_share;

        has_same_direction && tax_gap.total().abs() <= highest_tax + self.tolerance
    }

    /// The credit of the refund with this id.
    pub(crate) fn credit(&self, refund_id: &str) -> Option<&CreditTax<'a>> {
        self.credits
            .iter()
            .find(|credit| credit.refund.id.as_deref() == Some(refund_id))
    }
}

/// The tax of the invoices less that of the credit notes. `None` if the ERP does not state the tax
/// of one of them.
pub(crate) fn tax_of_documents<'a>(
    documents: impl Iterator<Item = &'a SaleDocument>,
) -> Option<TaxByRate> {
    let mut signed = Vec::new();
    for document in documents {
        for (rate, amount) in document.taxes.as_ref()?.iter() {
            match document.kind {
                DocumentKind::Invoice => signed.push((rate, amount)),
                DocumentKind::CreditNote => signed.push((rate, -amount)),
            }
        }
    }

    Some(signed.into_iter().collect())
}

/// The tax of the credit note that the service has made for the whole credit of a refund.
fn tax_of_own_note<'b>(
    refund: &RefundEntry,
    books: &'b SaleBooks,
    order: &Order,
) -> Option<&'b TaxByRate> {
    let tolerance = tolerance::booking(order.minor_unit());

    let note = books.documents.iter().find(|document| {
        let DocumentOrigin::Refund { refund_id, .. } = &document.origin else {
            return false;
        };
        refund.id.as_ref() == Some(refund_id)
            && document.status != DocumentStatus::Cancelled
            && (document.total - refund.credited()).abs() <= tolerance
    })?;
    note.taxes.as_ref()
}

/// The rates of an order, and how much of a line's price can be tax.
struct TaxShares {
    rates: Vec<Decimal>,
    lowest: Decimal,
    highest: Decimal,
}

impl TaxShares {
    fn of(order: &Order) -> TaxShares {
        let mut rates = Vec::new();
        let mut sums_of_rates = Vec::new();

        for line in &order.items {
            let is_revenue = !matches!(line.kind, LineKind::GiftCard | LineKind::Rounding)
                && line_amount(line).is_some_and(|amount| amount > Decimal::ZERO);
            if is_revenue {
                let of_line = line.taxes.iter().filter_map(|tax| tax.rate);
                sums_of_rates.push(of_line.clone().sum::<Decimal>());
                rates.extend(of_line);
            }
        }

        let share = |rate: Option<&Decimal>| {
            rate.map_or(Decimal::ZERO, |rate| rate / (Decimal::ONE_HUNDRED + rate))
        };
        TaxShares {
            rates,
            lowest: share(sums_of_rates.iter().min()),
            highest: share(sums_of_rates.iter().max()),
        }
    }

    /// Whether some spread of `amount` over the order's lines gives this tax.
    fn allow(&self, tax: &TaxByRate, amount: Decimal, tolerance: Decimal) -> bool {
        let has_only_known_rates = tax.iter().all(|(rate, _)| self.rates.contains(&rate));
        let possible = amount * self.lowest - tolerance..=amount * self.highest + tolerance;

        has_only_known_rates && possible.contains(&tax.total())
    }
}
