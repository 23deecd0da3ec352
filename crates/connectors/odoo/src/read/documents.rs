//! Odoo's invoices and credit notes, with their rows, and the share of each that belongs to a sale.
//! No I/O, and independent of the ledger.

use std::collections::BTreeSet;

use chrono::NaiveDate;
use connector::erp::value::{id, records, text};
use ledger::DocumentKind;
use ledger::sale::{
    Addressee, DocumentOrigin, DocumentStatus, MailStatus, PostedRevenue, Posting, SaleDocument,
};
use ledger::tax::TaxByRate;
use model::json::Json;
use rust_decimal::Decimal;
use serde_json::{Value, json};

use super::domain::Domain;
use super::drafts::{CheckedDrafts, DraftFindings};
use super::external_ids::ExternalIds;
use super::head::{self, SaleHead, erp_id};
use super::{details, mails, taxes};
use crate::external_id::ExternalId;
use crate::master_data::area::Place;
use crate::options::Options;
use crate::record::{Price, booking_day, figure, ids, is_set, linked_id, number_of, state};
use crate::revenue::{Account, Remedy, Revenue, RevenueProduct, tax_fields};

pub(super) const INVOICE: &str = "out_invoice";
pub(super) const CREDIT_NOTE: &str = "out_refund";

/// An invoice or a credit note, as far as it belongs to one sale.
#[derive(Clone, Debug)]
pub(crate) struct OdooDocument {
    pub(crate) id: i64,
    pub(crate) kind: DocumentKind,
    pub(crate) origin: DocumentOrigin,
    /// A draft has none yet.
    pub(crate) number: Option<String>,
    pub(crate) status: DocumentStatus,
    /// Whether it has ever been posted.
    pub(crate) was_posted: bool,
    /// Whether it is for other sales too. Its `total` and its `rows` are then this sale's share.
    pub(crate) is_collective: bool,
    pub(crate) day: Option<NaiveDate>,
    /// Its accounting date.
    pub(crate) booked_on: Option<NaiveDate>,
    /// The contact to which it is addressed.
    pub(crate) partner: Option<i64>,
    /// The customer of that contact.
    pub(crate) customer: Option<i64>,
    pub(crate) addressee: Option<Addressee>,
    pub(crate) fiscal_position: Option<i64>,
    /// The country in which the company pays its taxes.
    pub(crate) seller_country: Option<String>,
    /// Its delivery address.
    pub(crate) destination: Option<Place>,
    pub(crate) has_cash_rounding: bool,
    /// Its currency, if that is a foreign one which it converts at 1:1.
    pub(crate) currency_at_par: Option<i64>,
    pub(crate) findings: DraftFindings,
    pub(crate) total: Decimal,
    /// The tax in `total`. `None` if a tax is no percentage.
    pub(crate) taxes: Option<TaxByRate>,
    /// The total with the shares of the other sales.
    pub(crate) whole_total: Decimal,
    /// The numbers of the sales that it was made for.
    pub(crate) sale_numbers: Vec<String>,
    pub(crate) rows: Vec<DocumentRow>,
    /// `None` if it is not the service's to send.
    pub(crate) mail: Option<MailStatus>,
    /// The address to which Odoo sends it. It's read only if the service sends documents.
    pub(crate) email: Option<String>,
}

/// A row of a document that charges or credits something. Sections and notes are none.
#[derive(Clone, Debug, Default)]
pub(crate) struct DocumentRow {
    pub(crate) id: i64,
    /// The sale's lines whose invoiced quantity it changes.
    pub(crate) sale_lines: Vec<i64>,
    /// Whether it charges or deducts a down payment.
    pub(crate) is_down_payment: bool,
    pub(crate) qty: Decimal,
    pub(crate) price: Price,
    /// Including tax.
    pub(crate) total: Decimal,
    /// Without tax.
    pub(crate) net: Decimal,
    pub(crate) revenue: Revenue,
    /// Set if the row's revenue is misplaced on a draft.
    pub(crate) misplacement: Option<Misplacement>,
}

/// The rate at which a row's revenue is misplaced, and what would fix that.
#[derive(Clone, Debug)]
pub(crate) struct Misplacement {
    pub(crate) rate: Decimal,
    pub(crate) repair: Repair,
}

/// What mends misplaced revenue.
#[derive(Clone, Debug)]
pub(crate) enum Repair {
    /// Today's settings put it in the right place.
    Move(RevenuePlace),
    /// They would misplace it again, so an operator has to act.
    Advise(Remedy),
}

/// A revenue account, and the fiscal position under which Odoo chooses it.
#[derive(Clone, Copy, Debug)]
pub(crate) struct RevenuePlace {
    pub(crate) account: i64,
    pub(crate) fiscal_position: Option<i64>,
}

impl OdooDocument {
    /// 1 if it charges the customer, and -1 if it credits.
    pub(crate) fn sign(&self) -> Decimal {
        match self.kind {
            DocumentKind::Invoice => Decimal::ONE,
            DocumentKind::CreditNote => Decimal::NEGATIVE_ONE,
        }
    }

    pub(crate) fn is_cancelled(&self) -> bool {
        self.status == DocumentStatus::Cancelled
    }

    /// Whether it is our credit note for the refund with this id.
    pub(crate) fn is_for_refund(&self, id: &str) -> bool {
        matches!(&self.origin, DocumentOrigin::Refund { refund_id, .. } if refund_id == id)
    }

    /// Its rows that are linked to a line of the sale.
    pub(crate) fn rows_of(&self, sale_line: i64) -> impl Iterator<Item = &DocumentRow> {
        self.rows
            .iter()
            .filter(move |row| row.sale_lines.contains(&sale_line))
    }

    /// The quantity that it charges or credits of a line of the sale.
    pub(crate) fn qty_of(&self, sale_line: i64) -> Decimal {
        self.rows_of(sale_line).map(|row| row.qty).sum()
    }

    /// Whether it is a draft that Odoo has made from the sale alone, and that was never posted.
    pub(super) fn is_new_draft_of_sale(&self) -> bool {
        let is_new_draft = self.status == DocumentStatus::Draft && !self.was_posted;
        is_new_draft && self.origin == DocumentOrigin::Sale && !self.is_collective
    }

    /// The ids of the taxes on its rows.
    pub(crate) fn tax_ids(&self) -> BTreeSet<i64> {
        let of_rows = self.rows.iter().flat_map(|row| &row.price.taxes);
        of_rows.copied().collect()
    }

    /// The document in the model's terms.
    pub(super) fn summary(&self, options: &Options) -> SaleDocument {
        SaleDocument {
            id: erp_id(self.id),
            kind: self.kind,
            origin: self.origin.clone(),
            number: self.number.clone(),
            status: self.status,
            was_posted: self.was_posted,
            is_collective: self.is_collective,
            day: self.day,
            total: self.total,
            taxes: self.taxes.clone(),
            details: details::of(self, options),
            mail: self.mail,
            posting: self.posting(),
        }
    }

    fn posting(&self) -> Posting {
        let rows = self.rows.iter().filter(|row| !row.net.is_zero());
        let revenue = rows.filter_map(|row| {
            Some(PostedRevenue {
                account: row.revenue.account.as_ref()?.numbered_name(),
                tax: row.revenue.tax_names.join(", "),
                net: row.net,
            })
        });

        Posting {
            day: self.booked_on,
            revenue: revenue.collect(),
        }
    }
}

/// The fields to read of a document.
pub(super) fn fields() -> Value {
    let row = json!({
        "display_type": {}, "quantity": {}, "price_unit": {}, "discount": {},
        "price_subtotal": {}, "price_total": {}, "tax_ids": {"fields": tax_fields()},
        "product_id": {"fields": RevenueProduct::nested_fields()},
        "account_id": {"fields": Account::nested_fields()},
        "sale_line_ids": {"fields": {"order_id": {}, "is_downpayment": {}}},
    });

    json!({
        "name": {}, "ref": {}, "move_type": {}, "state": {}, "payment_state": {},
        "posted_before": {}, "invoice_date": {}, "amount_total": {}, "invoice_origin": {},
        "partner_id": {"fields": {"name": {}}},
        "partner_shipping_id": {"fields": {"country_code": {}, "state_id": {}, "zip": {}}},
        "commercial_partner_id": {"fields": {"name": {}, "is_company": {}, "vat": {}}},
        "fiscal_position_id": {}, "country_code": {}, "invoice_cash_rounding_id": {},
        "date": {}, "currency_id": {}, "company_currency_id": {}, "amount_total_signed": {},
        "reversed_entry_id": {"fields": {"invoice_origin": {}}},
        "invoice_line_ids": {"fields": row},
        "line_ids": {"fields": taxes::item_fields()},
    })
}

/// Finds the documents of these sales, and the invoices that staff may have written for them.
pub(super) fn domain(sales: &[SaleHead]) -> Domain {
    let numbers: Vec<&str> = sales.iter().map(|sale| sale.number.as_str()).collect();
    let references: Vec<&str> = sales.iter().flat_map(SaleHead::both_numbers).collect();
    let linked: Vec<i64> = sales
        .iter()
        .flat_map(|sale| sale.invoice_ids.iter().copied())
        .collect();

    let has_reference = Domain::of("ref", "in", references);
    let names_sale = Domain::any([
        Domain::of("invoice_origin", "in", numbers.clone()),
        Domain::of("reversed_entry_id.invoice_origin", "in", numbers),
    ]);

    // The origin has no index, so the search needs one of these three to avoid a scan of the table.
    let is_within_reach = Domain::any([
        head::of_customers(sales),
        head::not_older(sales, 0),
        has_reference.clone(),
    ]);

    Domain::all([
        Domain::of("move_type", "in", [INVOICE, CREDIT_NOTE]),
        Domain::any([
            Domain::of("id", "in", linked.clone()),
            Domain::of("reversed_entry_id", "in", linked),
            Domain::all([is_within_reach, names_sale]),
            Domain::all([head::of_customers(sales), has_reference]),
        ]),
    ])
}

/// What Odoo has returned for [`domain`].
#[derive(Default)]
pub(super) struct DocumentRecords {
    /// Oldest first.
    pub(super) records: Vec<Json>,
    /// Those of the credit notes. The service gives an invoice none.
    pub(super) external_ids: ExternalIds,
    pub(super) checked: CheckedDrafts,
}

impl DocumentRecords {
    pub(super) fn credit_note_ids(&self) -> Vec<i64> {
        self.records
            .iter()
            .filter(|record| !is_invoice(record))
            .filter_map(|record| id(record, &["id"]))
            .collect()
    }

    /// The documents of one sale, oldest first. Drafts and cancelled ones are included.
    pub(super) fn of(&self, sale: &SaleHead, tenant: &str) -> Vec<OdooDocument> {
        self.records
            .iter()
            .filter_map(|record| self.share_of(record, sale, tenant))
            .collect()
    }

    /// Whether the sale's customer has an invoice that is linked to no sale, and that has the
    /// number of this sale or of its order.
    pub(super) fn has_unlinked_invoice(&self, sale: &SaleHead) -> bool {
        self.records.iter().any(|record| {
            let stands =
                state(record) != "cancel" && record.text("payment_state") != Some("reversed");
            let is_linked = rows(record).any(|row| sale_of(row).is_some());
            let is_of_customer = sale.has_customer(linked_id(record, "commercial_partner_id"));
            let names_sale = record.text("invoice_origin") == Some(&sale.number)
                || record
                    .text("ref")
                    .is_some_and(|reference| sale.both_numbers().contains(&reference));

            is_invoice(record) && stands && !is_linked && is_of_customer && names_sale
        })
    }

    /// The part of a document that belongs to `sale`, unless it is only for other sales.
    fn share_of(&self, record: &Json, sale: &SaleHead, tenant: &str) -> Option<OdooDocument> {
        let document_id = id(record, &["id"])?;

        // In a document for several sales, the rows without a link count for the first of them.
        let first_sale = match rows(record).filter_map(sale_of).min() {
            Some(first_sale) => first_sale,
            None if is_made_for(record, sale) => sale.id,
            None => return None,
        };
        let own_records: Vec<&Json> = rows(record)
            .filter(|row| sale_of(row).unwrap_or(first_sale) == sale.id)
            .collect();
        let own_rows: Vec<DocumentRow> = own_records.iter().map(|row| self.row(row)).collect();

        let is_collective = own_rows.len() < rows(record).count();
        if is_collective && own_rows.is_empty() {
            return None;
        }

        let whole_total = figure(record, "amount_total");
        let (total, taxes) = if is_collective {
            let total = own_rows.iter().map(|row| row.total).sum();
            (total, taxes::of_rows(&own_records, sale.digits))
        } else {
            (whole_total, taxes::of_document(record, is_invoice(record)))
        };

        let external_id = self.external_ids.of(document_id);
        Some(OdooDocument {
            id: document_id,
            kind: if is_invoice(record) {
                DocumentKind::Invoice
            } else {
                DocumentKind::CreditNote
            },
            origin: origin(record, &own_rows, external_id, sale, tenant),
            number: number_of(record),
            status: match state(record) {
                "draft" => DocumentStatus::Draft,
                "cancel" => DocumentStatus::Cancelled,
                _ => DocumentStatus::Posted,
            },
            was_posted: is_set(record, "posted_before"),
            is_collective,
            day: record.text("invoice_date").and_then(|day| day.parse().ok()),
            booked_on: booking_day(record),
            partner: linked_id(record, "partner_id"),
            customer: linked_id(record, "commercial_partner_id"),
            addressee: details::addressee(record),
            fiscal_position: linked_id(record, "fiscal_position_id"),
            seller_country: record.text("country_code").map(str::to_owned),
            destination: record
                .get("partner_shipping_id")
                .and_then(Place::of_contact),
            has_cash_rounding: linked_id(record, "invoice_cash_rounding_id").is_some(),
            currency_at_par: currency_at_par(record),
            findings: self
                .checked
                .findings
                .get(&document_id)
                .cloned()
                .unwrap_or_default(),
            total,
            taxes,
            whole_total,
            sale_numbers: sale_numbers(record).map(str::to_owned).collect(),
            rows: own_rows,
            mail: mails::status(record),
            email: text(record, &["partner_id", "email_normalized"]).map(str::to_owned),
        })
    }

    fn row(&self, row: &Json) -> DocumentRow {
        let row_id = id(row, &["id"]).unwrap_or_default();
        let sale_lines = records(row, "sale_line_ids");

        DocumentRow {
            id: row_id,
            sale_lines: ids(sale_lines),
            is_down_payment: sale_lines.iter().any(|line| is_set(line, "is_downpayment")),
            qty: figure(row, "quantity"),
            price: Price::of(row),
            total: figure(row, "price_total"),
            net: figure(row, "price_subtotal"),
            revenue: Revenue::of(row),
            misplacement: self.checked.misplacements.get(&row_id).cloned(),
        }
    }
}

/// The numbers of the sales that a document was made for. A reversal may leave them to the document
/// that it reverses.
pub(super) fn sale_numbers(document: &Json) -> impl Iterator<Item = &str> {
    let origin = text(document, &["invoice_origin"]).or(reversed_origin(document));
    origin.into_iter().flat_map(|numbers| numbers.split(", "))
}

fn reversed_origin(document: &Json) -> Option<&str> {
    text(document, &["reversed_entry_id", "invoice_origin"])
}

/// Whether a document without any link counts for this sale. One that names several sales counts
/// for the first of them.
fn is_made_for(document: &Json, sale: &SaleHead) -> bool {
    let number = Some(sale.number.as_str());
    sale_numbers(document).min() == number || reversed_origin(document) == number
}

fn origin(
    record: &Json,
    own_rows: &[DocumentRow],
    external_id: &str,
    sale: &SaleHead,
    tenant: &str,
) -> DocumentOrigin {
    if is_invoice(record) {
        return match id(record, &["reversed_entry_id", "id"]) {
            Some(_) => DocumentOrigin::ReversedCredit,
            None => DocumentOrigin::Sale,
        };
    }

    if let Some(refund_id) = ExternalId::part_after(external_id, &[tenant, "refund"]) {
        let revision = ExternalId::part_after(external_id, &[tenant, "refund", &refund_id]);
        return DocumentOrigin::Refund {
            refund_id,
            revision,
        };
    }
    if ExternalId::is_of_tenant(external_id, tenant) {
        return DocumentOrigin::Correction;
    }

    // A credit note that Odoo makes from the sale has the order's number. A reversal has not.
    if record.text("ref") == Some(&sale.order_number) {
        return DocumentOrigin::Sale;
    }

    DocumentOrigin::Staff {
        reverses_lines: own_rows.iter().any(|row| !row.sale_lines.is_empty()),
    }
}

fn currency_at_par(document: &Json) -> Option<i64> {
    let currency = linked_id(document, "currency_id")?;
    let is_foreign = currency != linked_id(document, "company_currency_id")?;
    let in_company_currency = figure(document, "amount_total_signed").abs();

    (is_foreign && in_company_currency == figure(document, "amount_total")).then_some(currency)
}

fn is_invoice(document: &Json) -> bool {
    document.text("move_type") == Some(INVOICE)
}

/// The rows of a document, without its sections and notes.
fn rows(document: &Json) -> impl Iterator<Item = &Json> {
    records(document, "invoice_line_ids").iter().filter(|row| {
        row.text("display_type")
            .is_none_or(|kind| kind == "product")
    })
}

/// The id of the sale to which a row is linked.
fn sale_of(row: &Json) -> Option<i64> {
    id(records(row, "sale_line_ids").first()?, &["order_id"])
}
