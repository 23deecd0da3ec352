//! The JSON form of a [`Sale`], in which any ERP can describe its sale.
//!
//! Only `status` is required. A section that is absent is not checked, and an empty list says that
//! the ERP has none. So `"payments": []` differs from an order that was paid, and a report without
//! `payments` does not.

use model::body::{
    Body, Date, Instant, List, PositiveDecimal, SignedDecimal, Text, UnsignedDecimal, Violation,
};
use model::json::Json;
use model::order::MAX_LINES;
use model::shipment::{Carrier, MAX_SHIPMENT_NAME, TrackingNumber, TrackingUrl};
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
        /// The sales order's status. `cancelled` is final, so never report it while staff are
        /// amending a sales order. When you report `cancelled`, the service cancels the order if
        /// nothing has shipped (`shipments` is `[]` and the service has no shipment on record), or
        /// if everything that shipped has been `returned`. Otherwise, the service raises an issue.
        status: ReportedStatus,
        /// Whether shipping is complete, even if less was shipped than ordered. If omitted, this is
        /// derived from the shipped quantities.
        finished: Option<bool>,
        /// Whether the goods are on hold because the order isn't allowed to ship.
        held: Option<bool>,
        /// All product lines on the sales order, with quantities in the same units of measure as
        /// the shop's order. Once any goods on a line have shipped, keep reporting that line even
        /// if an edit removes it from the order.
        lines: Option<List<ReportedLine, 0, MAX_SOLD_LINES>>,
        /// All of the order's shipments, oldest first.
        shipments: Option<List<ReportedShipment, 0, MAX_RECORDS>>,
        /// The invoices and credit notes. Include drafts and leave out cancelled documents. The
        /// service checks these documents only if you also report `toInvoice`, or if the sales
        /// order is cancelled.
        documents: Option<List<ReportedDocument, 0, MAX_RECORDS>>,
        /// The amount that remains to be invoiced, including tax. Negative if the ERP still needs
        /// to issue a credit note.
        to_invoice: Option<SignedDecimal<15, 6>>,
        /// The payments received. Include every payment that the ERP has accepted.
        payments: Option<List<ReportedMoney, 0, MAX_RECORDS>>,
        /// The refunds paid to the customer. If omitted, the net amount paid isn't checked for
        /// orders with a refund.
        refunds: Option<List<ReportedMoney, 0, MAX_RECORDS>>,
        /// The payment reversals. If omitted, the net amount paid isn't checked for orders with a
        /// reversal.
        reversals: Option<List<ReportedMoney, 0, MAX_RECORDS>>,
    }

    /// The goods of one line. A line with neither `lineId` nor `sku` cannot be compared.
    pub struct ReportedLine {
        /// The order line's `lineId`. Omit it for a line that staff added.
        line_id: Option<Text<1, 64>>,
        /// The product code, which identifies the line if it has no `lineId`. You can report the
        /// ERP's own code instead of the shop's SKU. The service reports a difference only if an
        /// edit has changed the line's SKU and you still report the old one.
        sku: Option<Text<1, 255>>,
        /// The total quantity shipped, including replacements.
        shipped: UnsignedDecimal<9, 6>,
        /// The quantity returned.
        returned: UnsignedDecimal<9, 6> = "0",
        /// The quantity still to ship, including goods on hold. If you omit this field, the service
        /// can't detect missing goods until the sales order has finished shipping.
        open: Option<UnsignedDecimal<9, 6>>,
    }

    /// Goods that have left the warehouse together. A tracking field that is absent keeps the value
    /// that is recorded.
    pub struct ReportedShipment {
        /// The ERP's shipment ID. If you've already sent a shipment with this ID to
        /// `POST /v1/shipments`, the service treats the two as the same shipment.
        external_shipment_id: Text<1, MAX_SHIPMENT_NAME>,
        /// The carrier, such as `DHL`.
        carrier: Option<Carrier>,
        /// The tracking number.
        tracking_number: Option<TrackingNumber>,
        /// The tracking URL, starting with `https://` or `http://`.
        tracking_url: Option<TrackingUrl>,
        /// When the shipment left the warehouse.
        shipped_at: Option<Instant>,
        /// The shipment's contents. If `lines` shows more goods as shipped than the shipments list,
        /// the service assigns the extra goods to the newest shipment that has no `items`. If the
        /// report has no quantities at all, the service assumes that the newest shipment contains
        /// everything that was left to ship, unless `finished` is `false`.
        items: List<ReportedItem, 0, MAX_LINES>,
    }

    /// What a shipment holds of one line.
    pub struct ReportedItem {
        /// The order line's `lineId`.
        line_id: Option<Text<1, 64>>,
        /// The product code, which identifies the line if it has no `lineId`.
        sku: Option<Text<1, 255>>,
        /// The quantity.
        qty: PositiveDecimal<9, 6>,
    }

    /// An invoice or a credit note. Its amounts are not negative, whatever its kind.
    pub struct ReportedDocument {
        /// Whether the document is an invoice or a credit note.
        kind: DocumentKind,
        /// The document number. A draft may not have one.
        number: Option<Text<1, 255>>,
        /// Whether the document has been posted.
        posted: bool,
        /// The accounting date of a posted document. It decides in which monthly statement the
        /// document appears.
        date: Option<Date>,
        /// The document total, including tax. If the document covers several sales orders, report
        /// only the part that belongs to this order.
        total: UnsignedDecimal<15, 6>,
        /// The tax included in the total, by rate. Tax is checked only if every document has this
        /// list.
        taxes: Option<List<ReportedTax, 0, MAX_RECORDS>>,
    }

    /// The tax of a document at one rate.
    pub struct ReportedTax {
        /// The tax rate, as a percentage.
        rate: UnsignedDecimal<3, 6>,
        /// The tax amount. Negative only if the document corrects a tax rate.
        amount: SignedDecimal<15, 6>,
    }

    /// A payment, a refund or a reversal, in the order's currency.
    pub struct ReportedMoney {
        /// The identifier from the service's message. For a payment, use `payment.reference`, or
        /// `paymentId` if there's no reference. For a refund, use `refund.externalRefundId`, or
        /// `refundId` if there's no external ID. For a reversal, use `reversal.reference`. Omit
        /// this field if staff booked the entry manually.
        reference: Option<Text<1, 255>>,
        /// The amount. Don't make it negative, even for a refund or reversal.
        amount: UnsignedDecimal<15, 6>,
        /// The accounting date. It decides in which monthly statement the entry appears.
        date: Option<Date>,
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
