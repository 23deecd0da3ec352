//! The invoices and credit notes of a sale, whoever has made them.

use std::collections::HashMap;

use chrono::NaiveDate;
use connector::Failure;
use connector::erp::value;
use model::json::Json;
use model::ledger::RefundEntry;
use model::refund::RefundedLine;
use rust_decimal::Decimal;
use serde_json::json;

use super::Goal;
use super::snapshot::{Price, Sale, figure, id_list};
use crate::external_id::ExternalId;
use crate::lookup::ids;
use crate::{SALE_LINE, Session, linked_id, state};

/// The model of invoices and credit notes.
pub(crate) const DOCUMENT: &str = "account.move";

pub(crate) const JOURNAL_ITEM: &str = "account.move.line";

const FIELDS: &[&str] = &[
    "name",
    "state",
    "move_type",
    "amount_total",
    "partner_id",
    "reversed_entry_id",
    "invoice_date",
    "posted_before",
    "ref",
];

const ROW_FIELDS: &[&str] = &[
    "move_id",
    "sale_line_ids",
    "quantity",
    "price_unit",
    "discount",
    "tax_ids",
    "price_total",
];

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Kind {
    Invoice,
    /// An invoice that takes a credit note back.
    Reversal,
    /// Our credit note for the refund with this id.
    Refund(String),
    /// Our credit note for what was invoiced, and then edited.
    Correction,
    /// A credit note by staff.
    Manual,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Status {
    Draft,
    /// The draft for a refund that is deleted, or whose credit an edit has changed.
    Outdated,
    /// The draft for a refund that neither the ledger nor the message knows. Only the refund's own
    /// withdrawal cancels it, because a restore may have lost the refund.
    Unclaimed,
    Posted,
    Cancelled,
}

pub(super) struct Document {
    pub(super) id: i64,
    /// A draft has none yet.
    pub(super) number: Option<String>,
    pub(super) kind: Kind,
    pub(super) status: Status,
    /// Whether it has ever been posted.
    pub(super) was_posted: bool,
    /// Whether it has the sale's reference, as documents do that are made from the sale. A reversal has not.
    pub(super) is_from_sale: bool,
    /// Whether it is for other sales too. Its total and its rows are then this sale's share.
    pub(super) is_collective: bool,
    pub(super) day: Option<NaiveDate>,
    pub(super) partner: Option<i64>,
    pub(super) total: Decimal,
    pub(super) rows: Vec<DocumentRow>,
}

pub(super) struct DocumentRow {
    /// The sale's lines whose invoiced quantity it changes.
    pub(super) sale_lines: Vec<i64>,
    pub(super) qty: Decimal,
    pub(super) price: Price,
    /// Including tax.
    pub(super) total: Decimal,
}

impl Document {
    /// Whether it is posted, or is to be.
    pub(super) fn counts(&self) -> bool {
        matches!(self.status, Status::Draft | Status::Posted)
    }

    pub(super) fn is_of(&self, entry: &RefundEntry) -> bool {
        matches!(&self.kind, Kind::Refund(id) if entry.id.as_ref() == Some(id))
    }

    /// 1 if it charges the customer, and -1 if it credits.
    pub(super) fn sign(&self) -> Decimal {
        if matches!(self.kind, Kind::Invoice | Kind::Reversal) {
            Decimal::ONE
        } else {
            Decimal::NEGATIVE_ONE
        }
    }

    pub(super) fn rows_of(&self, sale_line: i64) -> impl Iterator<Item = &DocumentRow> {
        self.rows
            .iter()
            .filter(move |row| row.sale_lines.contains(&sale_line))
    }

    pub(super) fn qty_of(&self, sale_line: i64) -> Decimal {
        self.rows_of(sale_line).map(|row| row.qty).sum()
    }
}

/// A sale's documents, oldest first.
#[derive(Default)]
pub(super) struct SaleDocuments(pub(super) Vec<Document>);

impl SaleDocuments {
    pub(super) fn counted(&self) -> impl Iterator<Item = &Document> {
        self.0.iter().filter(|document| document.counts())
    }

    pub(super) fn invoices(&self) -> impl Iterator<Item = &Document> {
        self.counted()
            .filter(|document| document.kind == Kind::Invoice)
    }

    pub(super) fn note_of(&self, entry: &RefundEntry) -> Option<&Document> {
        self.counted().find(|document| document.is_of(entry))
    }

    /// The rows for a line in the credit notes of staff.
    pub(super) fn manual_rows(&self, sale_line: i64) -> impl Iterator<Item = &DocumentRow> {
        self.counted()
            .filter(|note| note.kind == Kind::Manual)
            .flat_map(move |note| note.rows_of(sale_line))
    }

    /// The quantity that staff have credited of a line at its invoiced price. A row with another
    /// price is goodwill, for which they have edited a copy of the invoice.
    pub(super) fn credited_by_staff(&self, sale_line: i64) -> Decimal {
        let invoiced = || {
            self.invoices()
                .flat_map(|invoice| invoice.rows_of(sale_line))
        };
        let rows = self
            .manual_rows(sale_line)
            .filter(|row| invoiced().any(|charged| charged.price == row.price));
        rows.map(|row| row.qty).sum::<Decimal>().max(Decimal::ZERO)
    }

    /// The quantity of a line that Odoo counts as invoiced.
    pub(super) fn invoiced(&self, sale_line: i64) -> Decimal {
        self.counted()
            .map(|document| document.sign() * document.qty_of(sale_line))
            .sum()
    }
}

impl Session<'_> {
    /// The external id of a refund's credit note. Once an edit has changed the credit, the id also
    /// names its figures, so that the replacement is made once as well.
    pub(super) fn credit_note_id(&self, entry: &RefundEntry) -> ExternalId {
        let refund_id = entry.id.as_deref().unwrap_or_default();
        let pieces = |items: &[RefundedLine]| {
            items
                .iter()
                .map(|item| item.qty)
                .sum::<Decimal>()
                .normalize()
        };
        if entry.split.repaid.is_zero() && pieces(&entry.split.items) == pieces(&entry.refund.items)
        {
            return ExternalId::of(&[self.tenant, "refund", refund_id]);
        }
        let figures = format!(
            "{} {}",
            entry.credited().normalize(),
            pieces(&entry.split.items)
        );
        ExternalId::of(&[self.tenant, "refund", refund_id, &figures])
    }

    /// Sales users may read these documents, so this needs no accounting right.
    pub(super) async fn read_books(
        &self,
        goal: &Goal<'_>,
        sale: &Sale,
    ) -> Result<SaleDocuments, Failure> {
        let domain = json!([
            ["move_type", "in", ["out_invoice", "out_refund"]],
            "|",
            "|",
            ["id", "in", id_list(&sale.record, "invoice_ids")],
            ["invoice_origin", "=", sale.name()],
            ["reversed_entry_id.invoice_origin", "=", sale.name()],
        ]);
        let records = self.api.search(DOCUMENT, domain, FIELDS).await?;
        if records.is_empty() {
            return Ok(SaleDocuments::default());
        }
        let names = self.names_of(DOCUMENT, &ids(&records)).await?;
        let domain = json!([
            ["move_id", "in", ids(&records)],
            ["display_type", "=", "product"]
        ]);
        let rows = self.api.search(JOURNAL_ITEM, domain, ROW_FIELDS).await?;
        let sales = self.sales_of_lines(sale, &rows).await?;
        let sale_of = |row: &Json| sales.get(id_list(row, "sale_line_ids").first()?).copied();
        let document = |record: &Json| {
            let id = value::id(record, &["id"])?;
            let name = names.text(&id.to_string()).unwrap_or_default();
            let kind = self.kind(record, name);
            let all: Vec<&Json> = rows
                .iter()
                .filter(|row| linked_id(row, "move_id") == Some(id))
                .collect();
            let (own, total) = share(record, &all, sale.id, sale_of)?;
            Some(Document {
                id,
                number: number_of(record),
                status: self.status(goal, record, &kind, name),
                kind,
                was_posted: record.get("posted_before") == Some(&Json::Bool(true)),
                is_from_sale: record.text("ref") == sale.record.text("client_order_ref"),
                is_collective: own.len() < all.len(),
                day: record.text("invoice_date").and_then(|day| day.parse().ok()),
                partner: linked_id(record, "partner_id"),
                total,
                rows: own.into_iter().map(document_row).collect(),
            })
        };
        let mut documents: Vec<Document> = records.iter().filter_map(document).collect();
        documents.sort_by_key(|document| document.id);
        Ok(SaleDocuments(documents))
    }

    /// The id of the sale for each line that these rows are linked to.
    async fn sales_of_lines(
        &self,
        sale: &Sale,
        rows: &[Json],
    ) -> Result<HashMap<i64, i64>, Failure> {
        let own = id_list(&sale.record, "order_line");
        let mut sales: HashMap<i64, i64> = own.into_iter().map(|line| (line, sale.id)).collect();
        let linked = rows.iter().flat_map(|row| id_list(row, "sale_line_ids"));
        let others: Vec<i64> = linked.filter(|line| !sales.contains_key(line)).collect();
        if !others.is_empty() {
            let lines = self
                .api
                .search(SALE_LINE, json!([["id", "in", others]]), &["order_id"])
                .await?;
            sales.extend(
                lines
                    .iter()
                    .filter_map(|line| value::id(line, &["id"]).zip(linked_id(line, "order_id"))),
            );
        }
        Ok(sales)
    }

    fn kind(&self, record: &Json, external_id: &str) -> Kind {
        if record.text("move_type") == Some("out_invoice") {
            return if linked_id(record, "reversed_entry_id").is_some() {
                Kind::Reversal
            } else {
                Kind::Invoice
            };
        }
        match ExternalId::part_after(external_id, &[self.tenant, "refund"]) {
            Some(refund_id) => Kind::Refund(refund_id),
            None if ExternalId::is_of_tenant(external_id, self.tenant) => Kind::Correction,
            None => Kind::Manual,
        }
    }

    fn status(&self, goal: &Goal<'_>, record: &Json, kind: &Kind, external_id: &str) -> Status {
        match (state(record), kind) {
            ("draft", Kind::Refund(refund_id)) => match goal.ledger.refund(refund_id) {
                Some(entry) if self.credit_note_id(entry).to_string() == external_id => {
                    Status::Draft
                }
                Some(_) => Status::Outdated,
                None if goal.refund_id() == Some(refund_id) => Status::Outdated,
                None => Status::Unclaimed,
            },
            ("draft", _) => Status::Draft,
            ("cancel", _) => Status::Cancelled,
            _ => Status::Posted,
        }
    }
}

/// A sale's rows of a document, with their total, unless it is only for other sales. In a document
/// for several sales, rows without a link count for the first of them.
pub(crate) fn share<'a>(
    document: &Json,
    rows: &[&'a Json],
    sale_id: i64,
    sale_of: impl Fn(&Json) -> Option<i64>,
) -> Option<(Vec<&'a Json>, Decimal)> {
    let first = rows
        .iter()
        .copied()
        .filter_map(&sale_of)
        .min()
        .unwrap_or(sale_id);
    let own: Vec<&Json> = rows
        .iter()
        .copied()
        .filter(|row| sale_of(row).unwrap_or(first) == sale_id)
        .collect();
    if own.len() == rows.len() {
        return Some((own, figure(document, "amount_total")));
    }
    let total: Decimal = own.iter().map(|row| figure(row, "price_total")).sum();
    (!own.is_empty()).then_some((own, total))
}

pub(crate) fn number_of(document: &Json) -> Option<String> {
    document
        .text("name")
        .filter(|name| !["", "/"].contains(name))
        .map(str::to_owned)
}

fn document_row(row: &Json) -> DocumentRow {
    DocumentRow {
        sale_lines: id_list(row, "sale_line_ids"),
        qty: figure(row, "quantity"),
        price: Price::of(row),
        total: figure(row, "price_total"),
    }
}
