//! The JSON form of a [`Sale`], in which any ERP can describe its sale.
//!
//! Only `status` is required. A section that is absent is not checked, and an empty list says that
//! the ERP has none. So `"payments": []` differs from an order that was paid, and a report without
//! `payments` does not.

use model::body::{
    Body, Instant, List, PositiveDecimal, SignedDecimal, Text, UnsignedDecimal, Violation,
};
use model::json::Json;
use model::order::MAX_LINES;
use model::shipment::{MAX_SHIPMENT_NAME, MAX_TRACKING_TEXT, MAX_TRACKING_URL};
use model::token_enum;

use super::Sale;
use crate::ledger::DocumentKind;

mod accounts;
mod goods;
#[cfg(test)]
mod tests;

/// A sale can keep the lines that edits have removed, beside those of its order.
const MAX_SOLD_LINES: usize = 2 * MAX_LINES;

/// The most shipments, documents or bookings of one kind.
const MAX_RECORDS: usize = 1_000;

token_enum! {
    /// Where a reported sale stands.
    pub enum ReportedStatus {
        /// The sale is not confirmed yet.
        Quotation = "quotation",
        /// The sale is to be shipped and invoiced, or has been.
        Confirmed = "confirmed",
        /// The sale is cancelled for good.
        Cancelled = "cancelled",
    }
}

model::body! {
    /// What an ERP says about one order now. A section that is absent or `null` is not checked. An
    /// empty list says that the ERP has none.
    pub struct SaleReport {
        /// `cancelled` is final: never report it while staff amend a sale. It cancels the order if
        /// `shipments` is `[]` and no shipment is recorded, or if all that has shipped is
        /// `returned`. Otherwise it raises an issue.
        status: ReportedStatus,
        /// Whether nothing is left to ship, even if less has shipped than was ordered. If absent,
        /// the shipped quantities decide.
        finished: Option<bool>,
        /// Whether the goods are held back because the order may not ship.
        held: Option<bool>,
        /// Every product line of the sale, in the order's units. A line of which goods have shipped
        /// stays, even if the order no longer has it.
        lines: Option<List<ReportedLine, 0, MAX_SOLD_LINES>>,
        /// Everything that has left the warehouse, oldest first.
        shipments: Option<List<ReportedShipment, 0, MAX_RECORDS>>,
        /// The invoices and credit notes, with drafts and without cancelled ones. They are checked
        /// only together with `toInvoice`, unless the sale is cancelled.
        documents: Option<List<ReportedDocument, 0, MAX_RECORDS>>,
        /// What the ERP is still going to invoice, including tax. Below zero if it is going to
        /// credit.
        to_invoice: Option<SignedDecimal<15, 6>>,
        /// The money that has come in. It must include every payment that the ERP has accepted.
        payments: Option<List<ReportedMoney, 0, MAX_RECORDS>>,
        /// The money that has gone back. Without it, net paid is not checked for a refunded order.
        refunds: Option<List<ReportedMoney, 0, MAX_RECORDS>>,
        /// The payments that were taken back. Without it, net paid is not checked for an order with
        /// a reversal.
        reversals: Option<List<ReportedMoney, 0, MAX_RECORDS>>,
    }

    /// The goods of one line. A line with neither `lineId` nor `sku` cannot be compared.
    pub struct ReportedLine {
        /// The `lineId` of the order's line. Absent for a line that staff have added.
        line_id: Option<Text<1, 64>>,
        /// The product's code. It identifies a line that has no `lineId`. It may be a code of the
        /// ERP's own, and differs only if it is a SKU that an edit has replaced on this line.
        sku: Option<Text<1, 255>>,
        /// All that has left the warehouse, including replacements.
        shipped: UnsignedDecimal<9, 6>,
        /// What has come back.
        returned: UnsignedDecimal<9, 6> = "0",
        /// What is still to be shipped. If absent, a shortfall shows only once the sale is finished.
        open: Option<UnsignedDecimal<9, 6>>,
    }

    /// Goods that have left the warehouse together. A tracking field that is absent keeps the value
    /// that is recorded.
    pub struct ReportedShipment {
        /// The ERP's shipment id. A shipment that was posted with this id is the same shipment.
        external_shipment_id: Text<1, MAX_SHIPMENT_NAME>,
        /// The carrier, such as `DHL`.
        carrier: Option<Text<1, MAX_TRACKING_TEXT>>,
        /// The tracking number.
        tracking_number: Option<Text<1, MAX_TRACKING_TEXT>>,
        /// The tracking URL, starting with `https://` or `http://`.
        tracking_url: Option<Text<1, MAX_TRACKING_URL>>,
        /// When it left the warehouse.
        shipped_at: Option<Instant>,
        /// What it holds. The newest shipment without items holds what `lines` have shipped beyond
        /// the other shipments. If the report has no quantities at all, the newest shipment holds
        /// everything that is open, unless `finished` is false.
        items: List<ReportedItem, 0, MAX_LINES>,
    }

    /// What a shipment holds of one line.
    pub struct ReportedItem {
        /// The `lineId` of the order's line.
        line_id: Option<Text<1, 64>>,
        /// The product's code. It identifies a line that has no `lineId`.
        sku: Option<Text<1, 255>>,
        /// The quantity.
        qty: PositiveDecimal<9, 6>,
    }

    /// An invoice or a credit note. Its amounts are not negative, whatever its kind.
    pub struct ReportedDocument {
        /// Which of the two.
        kind: DocumentKind,
        /// Its number. A draft may have none.
        number: Option<Text<1, 255>>,
        /// Whether it is final.
        posted: bool,
        /// Its total, including tax. Of a document for several sales, this sale's share.
        total: UnsignedDecimal<15, 6>,
        /// The tax in its total, by rate. Tax is checked only if every document has this list.
        taxes: Option<List<ReportedTax, 0, MAX_RECORDS>>,
    }

    /// The tax of a document at one rate.
    pub struct ReportedTax {
        /// The rate, in percent.
        rate: UnsignedDecimal<3, 6>,
        /// The tax. It is below zero only if the document corrects a rate.
        amount: SignedDecimal<15, 6>,
    }

    /// A payment, a refund or a reversal, in the order's currency.
    pub struct ReportedMoney {
        /// Its identity in our message: `payment.reference` or else `paymentId`,
        /// `refund.externalRefundId` or else `refundId`, or `reversal.reference`. Absent for a
        /// booking of staff.
        reference: Option<Text<1, 255>>,
        /// The amount that has moved, whatever its direction.
        amount: UnsignedDecimal<15, 6>,
    }
}

impl SaleReport {
    /// A report that has no section.
    #[must_use]
    pub fn with_status(status: ReportedStatus) -> SaleReport {
        SaleReport {
            status,
            finished: None,
            held: None,
            lines: None,
            shipments: None,
            documents: None,
            to_invoice: None,
            payments: None,
            refunds: None,
            reversals: None,
        }
    }

    /// Parses and validates a report. Use this instead of [`Body::parse`], to which an empty list
    /// is the same as none, as it is in a request.
    ///
    /// # Errors
    /// All violations, with JSON Pointers into `sent`.
    pub fn from_json(sent: &Json) -> Result<SaleReport, Vec<Violation>> {
        let mut report = SaleReport::parse(sent)?;

        keep_empty_list(&mut report.lines, sent, "lines");
        keep_empty_list(&mut report.shipments, sent, "shipments");
        keep_empty_list(&mut report.documents, sent, "documents");
        keep_empty_list(&mut report.payments, sent, "payments");
        keep_empty_list(&mut report.refunds, sent, "refunds");
        keep_empty_list(&mut report.reversals, sent, "reversals");

        let sent_documents = sent.get("documents").and_then(Json::as_array);
        let documents = report.documents.iter_mut().flatten();
        for (document, sent) in documents.zip(sent_documents.unwrap_or_default()) {
            keep_empty_list(&mut document.taxes, sent, "taxes");
        }

        Ok(report)
    }

    /// The sale that this report describes. `number` is the ERP's number of the sale.
    ///
    /// # Errors
    /// A violation for each place in which the report contradicts itself.
    pub fn to_sale(&self, reference: &str, number: Option<String>) -> Result<Sale, Vec<Violation>> {
        let mut sale = Sale {
            reference: reference.to_owned(),
            number,
            status: match self.status {
                ReportedStatus::Quotation => super::SaleStatus::Quotation,
                ReportedStatus::Confirmed => super::SaleStatus::Confirmed,
                ReportedStatus::Cancelled => super::SaleStatus::Cancelled,
            },
            ..Sale::default()
        };

        goods::translate(self, &mut sale)?;
        accounts::translate(self, &mut sale);

        Ok(sale)
    }
}

/// Makes `list` empty instead of absent, if `sent` has an array under this name.
fn keep_empty_list<T>(list: &mut Option<Vec<T>>, sent: &Json, name: &str) {
    if sent.get(name).and_then(Json::as_array).is_some() {
        list.get_or_insert_default();
    }
}
