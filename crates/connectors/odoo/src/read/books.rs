//! What Odoo has invoiced of a sale, and what it is still going to invoice. No I/O.
//!
//! Invoiced quantities are taken from the documents, never from the sale. The two are read one
//! after the other, and an invoice that is made in between would otherwise count twice.

use connector::erp::value::{id, records};
use ledger::DocumentKind;
use ledger::sale::{DocumentOrigin, NextInvoice, SaleBooks, Undelivered};
use model::json::Json;
use rust_decimal::Decimal;

use super::documents::OdooDocument;
use super::goods::{Transfers, has_product, is_invoiced_on_delivery, is_service};
use super::head::{currency_digits, customer_in, erp_id};
use crate::options::Options;
use crate::record::{Price, figure, is_draft, is_set, state};

/// The books of a sale that has these documents.
pub(super) fn of(
    sale: &Json,
    transfers: &Transfers<'_>,
    documents: &[OdooDocument],
    has_unlinked_invoice: bool,
    options: &Options,
) -> SaleBooks {
    let invoicing = Invoicing {
        sale,
        transfers,
        documents: documents.iter().filter(|one| !one.is_cancelled()).collect(),
    };

    let (to_invoice, reversed) = if state(sale) == "cancel" {
        (Decimal::ZERO, Decimal::ZERO)
    } else {
        let reversed = invoicing.value(|line| invoicing.reversed(line));
        (invoicing.uninvoiced(), reversed)
    };

    // A quotation is invoiced only once it is released.
    let invoiced_on_release = if is_draft(sale) {
        to_invoice - reversed
    } else {
        invoicing.value(|line| invoicing.held(line))
    };

    SaleBooks {
        total: figure(sale, "amount_total"),
        documents: documents.iter().map(|one| one.summary(options)).collect(),
        to_invoice,
        reversed,
        invoiced_on_release,
        next_invoice: Some(invoicing.next_invoice()),
        has_unlinked_invoice,
        customer: invoicing.customer().map(erp_id),
        stops_at_zero: false,
    }
}

/// A sale with its documents.
struct Invoicing<'a> {
    sale: &'a Json,
    transfers: &'a Transfers<'a>,
    /// Without the cancelled ones.
    documents: Vec<&'a OdooDocument>,
}

impl<'a> Invoicing<'a> {
    /// The customer of the newest invoice, or else the one who is going to get it.
    fn customer(&self) -> Option<i64> {
        let invoiced = self.invoices().last().and_then(|invoice| invoice.customer);
        invoiced.or(customer_in(self.sale, "partner_invoice_id"))
    }

    /// What Odoo's invoicing dialog would make now.
    fn next_invoice(&self) -> NextInvoice {
        let left_out: Vec<&Json> = self
            .lines()
            .filter(|line| has_product(line))
            .filter(|line| billable_now(line) < figure(line, "product_uom_qty"))
            .collect();
        let leaves_out = if left_out.is_empty() {
            None
        } else if left_out.iter().any(|line| is_service(line)) {
            Some(Undelivered::Services)
        } else {
            Some(Undelivered::Goods)
        };

        NextInvoice {
            total: self.value(|line| self.offered(line)) - self.down_payments(),
            has_lines: self.lines().any(|line| self.offered(line) > Decimal::ZERO),
            leaves_out,
        }
    }

    /// What is still to be invoiced, once the open goods have left.
    fn uninvoiced(&self) -> Decimal {
        let rest = self.value(|line| self.pending(line)) - self.down_payments();

        let is_only_reversed = self
            .lines()
            .all(|line| self.pending(line) == self.reversed(line));
        if is_only_reversed {
            return rest;
        }

        // Odoo may round the tax once, and a total is then not the sum of its lines.
        let sum_of_lines: Decimal = self.lines().map(|line| figure(line, "price_total")).sum();
        let rounding_of_sale = figure(self.sale, "amount_total") - sum_of_lines;
        let rounding_of_invoices: Decimal = self
            .invoices()
            .map(|invoice| {
                invoice.total - invoice.rows.iter().map(|row| row.total).sum::<Decimal>()
            })
            .sum();

        rest + rounding_of_sale - rounding_of_invoices
    }

    /// The down payments that are invoiced, and that no final invoice has deducted yet.
    fn down_payments(&self) -> Decimal {
        let mut sum = Decimal::ZERO;
        for document in &self.documents {
            for row in document.rows.iter().filter(|row| row.is_down_payment) {
                sum += document.sign() * row.total;
            }
        }
        sum
    }

    /// The quantity of a line that the documents have charged, less what they have credited.
    fn invoiced(&self, line: &Json) -> Decimal {
        self.documents
            .iter()
            .map(|document| document.sign() * document.qty_of(line_id(line)))
            .sum()
    }

    /// The quantity of a line that Odoo would invoice now.
    fn offered(&self, line: &Json) -> Decimal {
        billable_now(line) - self.invoiced(line)
    }

    /// The quantity of a line that is still to be invoiced, once its open goods have left.
    fn pending(&self, line: &Json) -> Decimal {
        self.transfers.billable(line) - self.invoiced(line)
    }

    /// The part of the pending quantity that staff have reversed, and have not invoiced again.
    fn reversed(&self, line: &Json) -> Decimal {
        let mut reversed = Decimal::ZERO;
        for document in &self.documents {
            let qty = document.qty_of(line_id(line));
            if matches!(document.origin, DocumentOrigin::Staff { .. }) {
                reversed += qty;
            } else if document.kind == DocumentKind::Invoice {
                reversed -= qty.max(Decimal::ZERO);
            }
            reversed = reversed.max(Decimal::ZERO);
        }

        reversed.min(self.pending(line)).max(Decimal::ZERO)
    }

    /// The quantity of a line that Odoo invoices only if the held goods are released.
    fn held(&self, line: &Json) -> Decimal {
        if !self.transfers.is_held() || !is_invoiced_on_delivery(line) {
            return Decimal::ZERO;
        }
        self.transfers.billable(line) - figure(line, "qty_delivered")
    }

    /// What so much of each line costs, including tax.
    fn value(&self, qty: impl Fn(&Json) -> Decimal) -> Decimal {
        let values = self.lines().map(|line| self.price_of(line, qty(line)));
        let sum: Decimal = values.sum();

        sum.round_dp(currency_digits(self.sale)).normalize()
    }

    /// What so much of one line costs, including tax.
    ///
    /// Only a total has the tax, and the line's own total is zero once all its goods are refunded.
    /// Of all totals with the line's taxes, the largest is the least distorted by rounding.
    fn price_of(&self, line: &Json, qty: Decimal) -> Decimal {
        let price = Price::of(line);

        // Pairs of a total, and of the quantity times the price that gave it.
        let of_line = (
            figure(line, "price_total"),
            figure(line, "product_uom_qty") * price.discounted(),
        );
        let of_rows = self
            .documents
            .iter()
            .flat_map(|document| document.rows_of(line_id(line)))
            .filter(|row| row.price.taxes == price.taxes)
            .map(|row| (row.total, row.qty * row.price.discounted()));

        let largest = of_rows
            .chain([of_line])
            .max_by_key(|(total, _)| total.abs());
        let with_tax = largest.and_then(|(total, base)| total.checked_div(base));
        qty * price.discounted() * with_tax.unwrap_or(Decimal::ONE)
    }

    fn invoices(&self) -> impl Iterator<Item = &'a OdooDocument> {
        let documents = self.documents.iter().copied();
        documents.filter(|document| document.kind == DocumentKind::Invoice)
    }

    /// The sale's lines, without those that stand for a down payment.
    fn lines(&self) -> impl Iterator<Item = &'a Json> {
        records(self.sale, "order_line")
            .iter()
            .filter(|line| !is_set(line, "is_downpayment"))
    }
}

fn line_id(line: &Json) -> i64 {
    id(line, &["id"]).unwrap_or_default()
}

/// What Odoo invoices of a line as things stand: the ordered quantity, or the delivered one. Making
/// an invoice does not change this sum.
fn billable_now(line: &Json) -> Decimal {
    figure(line, "qty_invoiced") + figure(line, "qty_to_invoice")
}
