//! The invoices and credit notes of polled sales, and what Odoo is still going to invoice.
//!
//! Invoiced quantities are taken from the documents, never from the sale. The two are read one after
//! the other, and an invoice that is made in between would otherwise count twice.

use connector::Failure;
use connector::erp::value::{id, records, text};
use model::json::Json;
use model::ledger::{Books, Document, DocumentKind};
use rust_decimal::Decimal;
use serde_json::json;

use super::goods::{Transfers, is_invoiced_on_delivery};
use crate::converge::{DOCUMENT, Price, figure, id_list, number_of, share};
use crate::external_id::ExternalId;
use crate::lookup::ids;
use crate::{Session, is_draft, state};

pub(super) const CUSTOMER_DOCUMENTS: [&str; 2] = ["out_invoice", "out_refund"];

/// An invoice or a credit note that is not cancelled.
pub(super) struct Booked {
    record: Json,
    is_ours: bool,
}

impl Session<'_> {
    /// The documents of these sales, oldest first. Sales users may read them.
    pub(super) async fn documents_of(&self, sales: &[&Json]) -> Result<Vec<Booked>, Failure> {
        let names: Vec<&str> = sales.iter().filter_map(|sale| sale.text("name")).collect();
        let linked: Vec<i64> = sales
            .iter()
            .flat_map(|sale| id_list(sale, "invoice_ids"))
            .collect();
        let domain = json!([
            ["move_type", "in", CUSTOMER_DOCUMENTS],
            ["state", "!=", "cancel"],
            "|",
            "|",
            "|",
            ["id", "in", linked],
            ["reversed_entry_id", "in", linked],
            ["invoice_origin", "in", names],
            ["reversed_entry_id.invoice_origin", "in", names],
        ]);
        let row = json!({"quantity": {}, "price_unit": {}, "discount": {}, "tax_ids": {}, "price_total": {},
            "sale_line_ids": {"fields": {"order_id": {}, "is_downpayment": {}}}});
        let fields = json!({"name": {}, "ref": {}, "state": {}, "move_type": {}, "amount_total": {},
            "commercial_partner_id": {}, "invoice_origin": {}, "reversed_entry_id": {"fields": {"invoice_origin": {}}},
            "invoice_line_ids": {"fields": row}});
        let (found, _) = self.read_nested(DOCUMENT, &domain, &fields, None).await?;
        let external_ids = self.names_of(DOCUMENT, &ids(&found)).await?;
        let booked = |record: Json| {
            let name = id(&record, &["id"]).and_then(|id| external_ids.text(&id.to_string()));
            Booked {
                is_ours: name.is_some_and(|name| ExternalId::is_of_tenant(name, self.tenant)),
                record,
            }
        };
        Ok(found.into_iter().map(booked).collect())
    }
}

/// The names of the sales that a document was made for.
pub(super) fn origins(document: &Json) -> impl Iterator<Item = &str> {
    let origin = text(document, &["invoice_origin"])
        .or(text(document, &["reversed_entry_id", "invoice_origin"]));
    origin.into_iter().flat_map(|names| names.split(", "))
}

/// The part of a document that belongs to one sale.
struct Share<'a> {
    record: &'a Json,
    kind: DocumentKind,
    rows: Vec<&'a Json>,
    total: Decimal,
    /// Whether staff have made it from an invoice. A credit note that Odoo makes from the sale has
    /// the sale's reference instead.
    is_reversal: bool,
}

impl<'a> Share<'a> {
    /// A document without any link counts for the first sale that it names.
    fn of(Booked { record, is_ours }: &'a Booked, sale: &Json) -> Option<Share<'a>> {
        let sale_id = id(sale, &["id"])?;
        let all: Vec<&Json> = records(record, "invoice_line_ids").iter().collect();
        let sale_of = |row: &Json| id(records(row, "sale_line_ids").first()?, &["order_id"]);
        if all.iter().all(|row| sale_of(row).is_none())
            && origins(record).min()? != sale.text("name")?
        {
            return None;
        }
        let (rows, total) = share(record, &all, sale_id, sale_of)?;
        let is_invoice = record.text("move_type") == Some("out_invoice");
        let kind = if is_invoice {
            DocumentKind::Invoice
        } else {
            DocumentKind::CreditNote
        };
        let is_reversal =
            !is_invoice && !is_ours && record.text("ref") != sale.text("client_order_ref");
        Some(Share {
            record,
            kind,
            rows,
            total,
            is_reversal,
        })
    }

    fn signed(&self, figure: Decimal) -> Decimal {
        if self.kind == DocumentKind::Invoice {
            figure
        } else {
            -figure
        }
    }

    /// The rows that are linked to such a line of the sale.
    fn rows_for(&self, is_meant: impl Fn(&Json) -> bool) -> impl Iterator<Item = &'a Json> {
        self.rows
            .iter()
            .copied()
            .filter(move |row| records(row, "sale_line_ids").iter().any(&is_meant))
    }

    fn rows_of(&self, line: &Json) -> impl Iterator<Item = &'a Json> {
        self.rows_for(move |linked| linked.get("id") == line.get("id"))
    }

    /// What it adds to the invoiced quantity of a line.
    fn qty_of(&self, line: &Json) -> Decimal {
        self.signed(self.rows_of(line).map(|row| figure(row, "quantity")).sum())
    }
}

/// A sale with its documents.
pub(super) struct Invoicing<'a> {
    sale: &'a Json,
    transfers: &'a Transfers<'a>,
    shares: Vec<Share<'a>>,
}

impl<'a> Invoicing<'a> {
    pub(super) fn of(
        sale: &'a Json,
        transfers: &'a Transfers<'a>,
        documents: &'a [Booked],
    ) -> Invoicing<'a> {
        Invoicing {
            sale,
            transfers,
            shares: documents
                .iter()
                .filter_map(|one| Share::of(one, sale))
                .collect(),
        }
    }

    pub(super) fn books(&self) -> Books {
        let document = |share: &Share<'_>| Document {
            kind: share.kind,
            number: number_of(share.record),
            posted: state(share.record) == "posted",
            total: share.total,
        };
        let is_cancelled = state(self.sale) == "cancel";
        Books {
            total: figure(self.sale, "amount_total"),
            to_invoice: if is_cancelled {
                Decimal::ZERO
            } else {
                self.uninvoiced()
            },
            reversed: if is_cancelled {
                Decimal::ZERO
            } else {
                self.value(|line| self.reversed(line))
            },
            documents: self.shares.iter().map(document).collect(),
        }
    }

    /// What Odoo invoices only if the held goods are released.
    pub(super) fn on_release(&self, books: &Books) -> Decimal {
        if is_draft(self.sale) {
            return books.to_invoice - books.reversed;
        }
        self.value(|line| {
            let waits = self.transfers.is_held() && is_invoiced_on_delivery(line);
            if waits {
                self.transfers.billable(line) - figure(line, "qty_delivered")
            } else {
                Decimal::ZERO
            }
        })
    }

    /// The customer of the newest invoice, or else the one who is going to get it.
    pub(super) fn customer(&self) -> Option<i64> {
        let invoiced = self
            .invoices()
            .last()
            .and_then(|invoice| id(invoice.record, &["commercial_partner_id"]));
        invoiced.or(id(
            self.sale,
            &["partner_invoice_id", "commercial_partner_id"],
        ))
    }

    fn invoices(&self) -> impl Iterator<Item = &Share<'a>> {
        self.shares
            .iter()
            .filter(|share| share.kind == DocumentKind::Invoice)
    }

    fn lines(&self) -> impl Iterator<Item = &'a Json> {
        records(self.sale, "order_line")
            .iter()
            .filter(|line| !is_down_payment(line))
    }

    fn uninvoiced(&self) -> Decimal {
        let advanced = self
            .shares
            .iter()
            .map(|share| share.signed(sum(share.rows_for(is_down_payment))));
        let rest = self.value(|line| self.pending(line)) - advanced.sum::<Decimal>();
        if self
            .lines()
            .all(|line| self.pending(line) == self.reversed(line))
        {
            return rest;
        }
        // Odoo may round the tax once, and a total is then not the sum of its lines.
        let rounding = figure(self.sale, "amount_total") - sum(self.lines());
        let invoiced = self
            .invoices()
            .map(|invoice| invoice.total - sum(invoice.rows.iter().copied()));
        rest + rounding - invoiced.sum::<Decimal>()
    }

    /// The quantity of a line that is still to be invoiced.
    fn pending(&self, line: &Json) -> Decimal {
        self.transfers.billable(line)
            - self
                .shares
                .iter()
                .map(|share| share.qty_of(line))
                .sum::<Decimal>()
    }

    /// The part of that which staff have reversed, and not invoiced again.
    fn reversed(&self, line: &Json) -> Decimal {
        let counted = self
            .shares
            .iter()
            .filter(|share| share.is_reversal || share.kind == DocumentKind::Invoice);
        let reversed = counted.fold(Decimal::ZERO, |reversed, share| {
            let qty = if share.is_reversal {
                share.qty_of(line)
            } else {
                share.qty_of(line).max(Decimal::ZERO)
            };
            (reversed - qty).max(Decimal::ZERO)
        });
        reversed.min(self.pending(line)).max(Decimal::ZERO)
    }

    /// What so much of each line costs, including tax.
    fn value(&self, qty: impl Fn(&Json) -> Decimal) -> Decimal {
        let digits = id(self.sale, &["currency_id", "decimal_places"])
            .and_then(|digits| digits.try_into().ok());
        let values = self.lines().map(|line| self.price_of(line, qty(line)));
        values
            .sum::<Decimal>()
            .round_dp(digits.unwrap_or(2))
            .normalize()
    }

    /// Only a total has the tax, and the line's own is zero once all its goods are refunded. Of the
    /// totals with its taxes, the largest is the least distorted by rounding.
    fn price_of(&self, line: &Json, qty: Decimal) -> Decimal {
        let price = Price::of(line);
        let rows = self.shares.iter().flat_map(|share| share.rows_of(line));
        let rows = rows
            .filter(|row| Price::of(row).taxes == price.taxes)
            .map(|row| (row, "quantity"));
        let largest = rows
            .chain([(line, "product_uom_qty")])
            .max_by_key(|(row, _)| figure(row, "price_total").abs());
        let with_tax = largest.and_then(|(row, field)| {
            figure(row, "price_total").checked_div(figure(row, field) * Price::of(row).discounted())
        });
        qty * price.discounted() * with_tax.unwrap_or(Decimal::ONE)
    }
}

fn is_down_payment(line: &Json) -> bool {
    line.get("is_downpayment") == Some(&Json::Bool(true))
}

/// The total of rows or lines, including tax.
fn sum<'a>(rows: impl Iterator<Item = &'a Json>) -> Decimal {
    rows.map(|row| figure(row, "price_total")).sum()
}
