//! Creates a sale's invoice, checks it, and posts it with its credit notes.
//!
//! The invoice has no external id. It is made by Odoo's own wizard, which takes only what no other
//! invoice has, so neither a repeated request nor a clerk at the same moment can double it.

use connector::Failure;
use connector::erp::bookkeeping::{BookkeepingRequest, has_shipped};
use connector::erp::{comparison, value};
use rust_decimal::Decimal;
use serde_json::json;

use super::Goal;
use super::books::{DOCUMENT, Document, Kind, SaleDocuments, Status};
use super::snapshot::{Sale, SaleLine};
use crate::api::Reply;
use crate::payment::memo;
use crate::period::Journal;
use crate::{Session, accepted, linked_id};

const WIZARD: &str = "sale.advance.payment.inv";

impl Session<'_> {
    /// Returns whether a document fell into a locked period.
    pub(super) async fn invoice(
        &self,
        goal: &Goal<'_>,
        request: &BookkeepingRequest,
        sale: &mut Sale,
    ) -> Result<bool, Failure> {
        let mut is_locked = false;
        let is_due = request.invoices
            && sale.is_confirmed()
            && !is_taken_over(&sale.books)
            && self.options.bookkeeping.is_invoice_due(&goal.ledger);
        if is_due && lacks_invoice(goal, sale) && !self.has_unlinked_invoice(sale).await? {
            self.create_invoice(sale).await?;
            *sale = self.sale_of(goal).await?;
        }
        if is_due
            && shortfall(goal, &sale.books).is_none_or(|amount| amount.abs() <= goal.tolerance())
        {
            self.round(goal, sale).await?;
            for invoice in sale
                .books
                .0
                .iter_mut()
                .filter(|draft| is_of_wizard(draft) && is_new(draft))
            {
                is_locked |= self.post(goal, sale.id, invoice).await?;
            }
        }
        while let Some(place) = next_credit_note(goal, request, &sale.books) {
            let invoiced_on = sale
                .books
                .invoices()
                .filter_map(|invoice| invoice.day)
                .min();
            let note = &mut sale.books.0[place];
            // It keeps the refund's date, but must not lower the revenue of a period before its invoice.
            if let Some(day) = invoiced_on.filter(|day| note.day.is_some_and(|own| own < *day)) {
                self.write(
                    DOCUMENT,
                    &[note.id],
                    json!({"date": day}),
                    "book the credit note with its invoice",
                )
                .await?;
                note.day = Some(day);
            }
            is_locked |= self.post(goal, sale.id, note).await?;
        }
        Ok(is_locked)
    }

    /// Whether an invoice that belongs to no sale has this order's number, or is matched with its payment.
    async fn has_unlinked_invoice(&self, sale: &Sale) -> Result<bool, Failure> {
        let domain = json!([
            ["move_type", "=", "out_invoice"],
            ["state", "!=", "cancel"],
            ["payment_state", "!=", "reversed"],
            [
                "partner_id",
                "child_of",
                linked_id(&sale.record, "partner_id")
            ],
            ["line_ids", "not any", [["sale_line_ids", "!=", false]]],
            "|",
            "|",
            ["invoice_origin", "=", sale.name()],
            [
                "ref",
                "in",
                [
                    sale.name(),
                    sale.record.text("client_order_ref").unwrap_or(sale.name())
                ]
            ],
            [
                "line_ids.matched_credit_ids.credit_move_id.move_id.ref",
                "=like",
                memo(&sale.record, "%")
            ],
        ]);
        Ok(!self.api.search(DOCUMENT, domain, &["id"]).await?.is_empty())
    }

    async fn create_invoice(&self, sale: &Sale) -> Result<(), Failure> {
        const WHAT: &str = "create the invoice";
        let values =
            json!({"sale_order_ids": [[6, 0, [sale.id]]], "advance_payment_method": "delivered"});
        let wizard = match self
            .api
            .call(WIZARD, "create", &json!({"vals_list": [values]}))
            .await?
        {
            Reply::Done(ids) => ids.as_array().and_then(|ids| value::id(ids.first()?, &[])),
            rejected @ Reply::Rejected(_) => return accepted(rejected, WHAT),
        };
        let no_id = || {
            Failure::NotDelivered(
                "the ERP did not return the id of its invoicing dialog".to_owned(),
            )
        };
        self.press(
            WIZARD,
            "create_invoices",
            &[wizard.ok_or_else(no_id)?],
            WHAT,
        )
        .await
    }

    /// Each document is rounded on its own. The cents that are left would stay an open receivable.
    async fn round(&self, goal: &Goal<'_>, sale: &Sale) -> Result<(), Failure> {
        let has_product = self
            .options
            .sales
            .skus
            .all()
            .any(|(kind, _)| kind == "rounding");
        let remainder =
            shortfall(goal, &sale.books).filter(|amount| has_product && !amount.is_zero());
        let takes_it = |draft: &&Document| {
            is_new(draft)
                && (is_of_wizard(draft) || draft.kind == Kind::Correction)
                && draft.total > goal.tolerance()
        };
        let Some((remainder, draft)) = remainder.zip(sale.books.0.iter().rfind(takes_it)) else {
            return Ok(());
        };
        let line = comparison::rounding_line(&goal.order, draft.sign() * remainder);
        let reference = format!("{} document {}", goal.delivery.reference, draft.id);
        self.add_rounding(
            DOCUMENT,
            draft.id,
            &format!("draft (id {})", draft.id),
            &reference,
            &line,
        )
        .await
    }

    /// Posts one draft. Given several credit notes, Odoo can set them off against the wrong invoices.
    async fn post(
        &self,
        goal: &Goal<'_>,
        sale_id: i64,
        draft: &mut Document,
    ) -> Result<bool, Failure> {
        let noun = if draft.kind == Kind::Invoice {
            "invoice"
        } else {
            "credit note"
        };
        let day = *draft
            .day
            .get_or_insert(self.options.sales.day(goal.delivery.now));
        let is_locked = self
            .note_locked_period(sale_id, Journal::Sales, noun, day)
            .await?;
        // A draft without a date gets today's, in this time zone.
        let post = json!({"ids": [draft.id], "context": {"tz": self.options.sales.zone().name()}});
        accepted(
            self.post_draft(DOCUMENT, &post).await?,
            &format!("post the {noun}"),
        )?;
        draft.status = Status::Posted;
        Ok(is_locked)
    }
}

/// What invoices less credit notes lack of the net sale, drafts included. Unknown without a total.
fn shortfall(goal: &Goal<'_>, books: &SaleDocuments) -> Option<Decimal> {
    let booked: Decimal = books
        .counted()
        .map(|document| document.sign() * document.total)
        .sum();
    Some(goal.ledger.balance().net_sale()? - booked)
}

/// Whether it is a draft that we may finish. Not so a posted document that staff have reset to work on
/// it, nor a collective one, of which we check only a share.
fn is_new(document: &Document) -> bool {
    document.status == Status::Draft && !document.was_posted && !document.is_collective
}

/// Whether the wizard has made it. For returned goods that are invoiced on delivery, it makes a credit note.
fn is_of_wizard(document: &Document) -> bool {
    document.kind == Kind::Invoice || (document.kind == Kind::Manual && document.is_from_sale)
}

/// Whether staff have reset, cancelled or reversed an invoice. The next one is then theirs to make and post.
fn is_taken_over(books: &SaleDocuments) -> bool {
    books.0.iter().any(|document| {
        let reverses_goods =
            document.counts() && document.rows.iter().any(|row| !row.sale_lines.is_empty());
        if is_of_wizard(document) {
            document.was_posted && document.status != Status::Posted
        } else {
            document.kind == Kind::Manual && reverses_goods
        }
    })
}

/// Odoo offers the goods of a deleted refund again, but staff are to reverse its credit note instead.
fn credits_deleted_refund(goal: &Goal<'_>, books: &SaleDocuments) -> bool {
    let counts = |document: &&Document| match &document.kind {
        Kind::Refund(refund_id) => goal.ledger.refund(refund_id).is_none(),
        other => *other == Kind::Reversal,
    };
    books
        .counted()
        .filter(counts)
        .map(|document| document.sign() * document.total)
        .sum::<Decimal>()
        < Decimal::ZERO
}

fn lacks_invoice(goal: &Goal<'_>, sale: &Sale) -> bool {
    let books = &sale.books;
    let ledger = &goal.ledger;
    // With the policy *Delivered quantities*, Odoo would invoice the shipping line alone.
    let are_goods_final = has_shipped(ledger)
        && !ledger.has_outstanding_return()
        && (ledger.has_nothing_open() || ledger.balance().is_fully_refunded());
    let is_ready =
        |line: &SaleLine| line.billable >= line.qty || (line.stock.is_some() && are_goods_final);
    if credits_deleted_refund(goal, books) || !sale.lines.iter().all(is_ready) {
        return false;
    }
    let offered = |line: &SaleLine| line.billable - books.invoiced(line.id);
    if books.invoices().next().is_none() {
        return sale.lines.iter().any(|line| offered(line) > Decimal::ZERO);
    }
    // An invoice of staff need not be linked to the sale's lines, so the amounts decide.
    let value: Decimal = sale
        .lines
        .iter()
        .map(|line| offered(line) * line.price.discounted())
        .sum();
    match shortfall(goal, books) {
        Some(amount) if amount > goal.tolerance() => value > goal.tolerance(),
        Some(amount) => amount < -goal.tolerance() && value < -goal.tolerance(),
        None => value > Decimal::ZERO,
    }
}

/// The place of a draft of ours that posted invoices cover.
fn next_credit_note(
    goal: &Goal<'_>,
    request: &BookkeepingRequest,
    books: &SaleDocuments,
) -> Option<usize> {
    books
        .invoices()
        .find(|invoice| invoice.status == Status::Posted)?;
    let posted = books
        .counted()
        .filter(|document| document.status == Status::Posted);
    let covered: Decimal = posted
        .map(|document| document.sign() * document.total)
        .sum();
    let is_ours = |note: &Document| match &note.kind {
        Kind::Refund(refund_id) => request.invoices || request.credit_notes.contains(refund_id),
        Kind::Correction => request.invoices,
        Kind::Invoice | Kind::Reversal | Kind::Manual => false,
    };
    books
        .0
        .iter()
        .position(|note| is_new(note) && is_ours(note) && note.total <= covered + goal.tolerance())
}
