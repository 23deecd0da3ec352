//! Writes credit notes as drafts, which an accountant posts. External ids make that idempotent, and
//! a posted document is never touched. A missing accounting right never stops other orders.

use chrono::NaiveDate;
use connector::erp::{MessageType, Outgoing, comparison, refund};
use connector::{Failure, Receipt};
use model::ledger::{RefundEntry, Stop};
use model::money::exact;
use model::order::Order;
use model::refund::Refund;
use rust_decimal::Decimal;
use serde_json::json;

use super::books::{DOCUMENT, Document, Kind, Status, number_of};
use super::correction::{Correction, SALE_LINE_LINK};
use super::credits::{self, Missing, Pieces};
use super::position::Position;
use super::snapshot::Sale;
use super::{Goal, Problems};
use crate::api::Row;
use crate::external_id::ExternalId;
use crate::period::Journal;
use crate::{Session, accepted, html, imported, linked_id, not_visible, sale};

/// The fields to compare of a credit note.
const FIELDS: &[&str] = &[
    "name",
    "state",
    "amount_untaxed",
    "amount_total",
    "currency_id",
    "invoice_line_ids",
];

const QUANTITY: &str = "invoice_line_ids/quantity";

/// A refund's credit note in Odoo.
struct Found {
    id: i64,
    receipt: Receipt,
    /// The amount of the rounding line that it lacks.
    remainder: Option<Decimal>,
}

impl Session<'_> {
    pub(super) async fn check_may_credit(&self) -> Result<(), Failure> {
        self.check_accounting_right(DOCUMENT, "credit notes").await
    }

    /// A refund counts as delivered once it has a credit note of its whole credit. In any other
    /// case it is sent again, which skips the steps that are done.
    pub(crate) async fn find_refund(
        &self,
        delivery: &Outgoing,
    ) -> Result<Option<Receipt>, Failure> {
        let goal = Goal::of(delivery)?;
        let Some(entry) = goal.own_credit() else {
            return Ok(None);
        };
        if self.id_of(&delivery.reference).await?.is_none() {
            return Ok(None);
        }
        let sale = self.sale_of(&goal).await?;
        // Only sending it again reports a refunded part of a set.
        let mut problems = Problems::default();
        self.check_bundles(&goal, &sale, &mut problems);
        if problems.text().is_some() {
            return Ok(None);
        }
        let note = sale
            .books
            .note_of(entry)
            .filter(|note| note.total == entry.credited() && !is_void(&goal, &sale));
        Ok(note.map(|note| Receipt::already_there(note.number.clone())))
    }

    /// Makes the missing credit notes and cancels the outdated ones. The receipt is that of the
    /// message's own refund.
    pub(super) async fn follow_credits(
        &self,
        goal: &Goal<'_>,
        sale: &Sale,
        problems: &mut Problems,
    ) -> Result<Receipt, Failure> {
        let positions = self.positions(goal, sale).await?;
        let plan = credits::plan(goal, sale, &positions, problems);
        self.write_correction(goal, sale, &plan.correction).await?;
        let own = goal
            .own_credit()
            .and_then(|entry| sale.books.note_of(entry));
        let mut receipt = own.map_or(Receipt::NOTHING_TO_CREDIT, |note| {
            Receipt::already_there(note.number.clone())
        });
        for missing in &plan.notes {
            let written = self
                .write_credit_note(goal, sale, &positions, missing)
                .await?;
            if goal.own_credit() == Some(missing.entry) {
                receipt = written;
            }
        }
        // After their replacements: only an outdated draft tells a retry that one is due.
        self.cancel_drafts(sale, |note| note.status == Status::Outdated)
            .await?;
        if is_void(goal, sale) {
            self.cancel_credit_notes(goal.delivery).await?;
        }
        Ok(receipt)
    }

    /// Cancels our drafts for a [void](is_void) sale that has no invoice to credit. They are kept, in
    /// case it is revived.
    pub(crate) async fn cancel_credit_notes(&self, delivery: &Outgoing) -> Result<(), Failure> {
        let goal = Goal::of(delivery)?;
        let mut sale = self.sale_of(&goal).await?;
        if sale.books.invoices().next().is_some() {
            // Odoo cancels a sale's drafts with it, although its invoice stands.
            if goal.is(MessageType::OrderCancelled) {
                self.restore_credit_notes(&goal, &mut sale).await?;
            }
            return Ok(());
        }
        let is_draft = |note: &Document| matches!(note.status, Status::Draft | Status::Outdated);
        self.cancel_drafts(&sale, |note| {
            matches!(note.kind, Kind::Refund(_)) && is_draft(note)
        })
        .await
    }

    async fn cancel_drafts(
        &self,
        sale: &Sale,
        is_meant: impl Fn(&Document) -> bool,
    ) -> Result<(), Failure> {
        let ids: Vec<i64> = sale
            .books
            .0
            .iter()
            .filter(|note| is_meant(note))
            .map(|note| note.id)
            .collect();
        if ids.is_empty() {
            return Ok(());
        }
        self.check_may_credit().await?;
        // Odoo would also cancel one that an accountant has posted since we read it.
        let drafts = self
            .api
            .search(
                DOCUMENT,
                json!([["id", "in", ids], ["state", "=", "draft"]]),
                &["id"],
            )
            .await?;
        if drafts.len() < ids.len() {
            return Err(Failure::Unknown(
                "a credit note has changed in the ERP during this attempt".to_owned(),
            ));
        }
        self.press(
            DOCUMENT,
            "button_cancel",
            &ids,
            "cancel the draft credit note, so do not post it",
        )
        .await
    }

    /// Turns the credit notes that were cancelled with the sale into drafts again.
    pub(super) async fn restore_credit_notes(
        &self,
        goal: &Goal<'_>,
        sale: &mut Sale,
    ) -> Result<(), Failure> {
        let cancelled = |entry: &RefundEntry| {
            let newest = sale.books.0.iter().rfind(|note| note.is_of(entry))?;
            let is_needed = entry.credit().is_some() && sale.books.note_of(entry).is_none();
            (is_needed && newest.status == Status::Cancelled).then_some(newest.id)
        };
        let ids: Vec<i64> = goal.ledger.refunds().iter().filter_map(cancelled).collect();
        if !ids.is_empty() {
            self.check_may_credit().await?;
            self.press(
                DOCUMENT,
                "button_draft",
                &ids,
                "restore the cancelled credit note",
            )
            .await?;
            sale.books = self.read_books(goal, sale).await?;
        }
        Ok(())
    }

    async fn write_correction(
        &self,
        goal: &Goal<'_>,
        sale: &Sale,
        correction: &Correction<'_>,
    ) -> Result<(), Failure> {
        if correction.is_empty() {
            return Ok(());
        }
        match self.check_may_credit().await {
            Err(Failure::Conflict(_)) if correction.is_optional() => return Ok(()),
            other => other?,
        }
        // Attempts that have read the same documents make the same credit note.
        let newest = sale
            .books
            .0
            .last()
            .map_or(0, |document| document.id)
            .to_string();
        let id = ExternalId::of(&[self.tenant, "correction", &goal.delivery.reference, &newest]);
        let number = order_number(&goal.order).unwrap_or(sale.name());
        let mut rows = correction.import_rows();
        rows[0].splice(
            0..0,
            head(
                &id,
                sale,
                self.message_day(goal),
                number,
                "The order was changed after its invoice.",
            ),
        );
        accepted(
            self.api.load(DOCUMENT, &rows).await?,
            "accept the credit note that corrects the invoice",
        )
    }

    async fn write_credit_note(
        &self,
        goal: &Goal<'_>,
        sale: &Sale,
        positions: &[Position<'_>],
        missing: &Missing<'_>,
    ) -> Result<Receipt, Failure> {
        self.check_may_credit().await?;
        let entry = missing.entry;
        let earlier = goal
            .ledger
            .refunds()
            .iter()
            .take_while(|other| other.id != entry.id);
        let earlier: Vec<Refund> = earlier.filter_map(RefundEntry::credit).collect();
        let credit = Refund {
            amount: missing.amount,
            items: missing.items.clone(),
            ..entry.refund.clone()
        };
        let order = &refund::credited_order(&credit, &earlier, &goal.order)?;
        let day = self.refund_day(goal, sale, entry);
        let is_locked = self
            .note_locked_period(sale.id, Journal::Sales, "credit note", day)
            .await?;

        let receipt = if let Some(found) = self.credit_note(entry, order).await? {
            found.receipt
        } else {
            let rows = self
                .master_data(goal, sale, order)
                .await?
                .mapping(order, self.options)
                .lines()?;
            let mut rows = link(rows, order, positions, missing.links.clone());
            let number = order_number(order).unwrap_or(&credit.order_id);
            let reason = credit.reason.as_deref().unwrap_or_default();
            // The first line shares the credit note's row.
            rows[0].splice(
                0..0,
                head(&self.credit_note_id(entry), sale, day, number, reason),
            );
            let reply = self.api.load(DOCUMENT, &rows).await?;
            let found = self.credit_note(entry, order).await;
            imported(
                goal.delivery,
                reply,
                found.map(|found| found.map(|found| found.receipt)),
            )?
        };
        let Found { id, remainder, .. } = self
            .credit_note(entry, order)
            .await?
            .ok_or_else(not_visible)?;
        if let Some(remainder) = remainder {
            let name = format!("credit note (id {id})");
            let mut reference = refund::reference(entry.id.as_deref().unwrap_or_default());
            // The draft that this one replaces may have a rounding line of the same amount.
            if sale
                .books
                .0
                .iter()
                .any(|note| note.is_of(entry) && note.id != id)
            {
                reference = format!("{reference} {id}");
            }
            self.add_rounding(
                DOCUMENT,
                id,
                &name,
                &reference,
                &comparison::rounding_line(order, remainder),
            )
            .await?;
            if let Some(remainder) = self
                .credit_note(entry, order)
                .await?
                .and_then(|found| found.remainder)
            {
                return Err(Failure::Conflict(format!(
                    "the ERP's {name} still lacks {remainder} of its total"
                )));
            }
        }
        Ok(receipt.in_period(is_locked))
    }

    /// The day of a refund. One without a time of its own has that of its first message.
    pub(super) fn refund_day(
        &self,
        goal: &Goal<'_>,
        sale: &Sale,
        entry: &RefundEntry,
    ) -> NaiveDate {
        let stated = entry
            .refund
            .refunded_at
            .map(|moment| self.options.sales.day(moment));
        let of_credit_note = || sale.books.0.iter().find(|note| note.is_of(entry))?.day;
        stated
            .or_else(of_credit_note)
            .unwrap_or(self.message_day(goal))
    }

    fn message_day(&self, goal: &Goal<'_>) -> NaiveDate {
        self.options.sales.day(
            goal.delivery
                .content
                .occurred_at
                .unwrap_or(goal.delivery.now),
        )
    }

    /// Finds a refund's credit note, and verifies that it matches `order`.
    async fn credit_note(
        &self,
        entry: &RefundEntry,
        order: &Order,
    ) -> Result<Option<Found>, Failure> {
        // Version 0.1 used the refund's id as the reference.
        let former = entry
            .refund
            .external_refund_id
            .as_ref()
            .or(entry.id.as_ref());
        let likely = json!([[
            "ref",
            "in",
            [
                order_number(order).unwrap_or(&entry.refund.order_id),
                former
            ]
        ]]);
        let Some(id) = self
            .lookup(DOCUMENT, &self.credit_note_id(entry), likely)
            .await?
            .visible()
        else {
            return Ok(None);
        };
        let Some(note) = self.api.read(DOCUMENT, id, FIELDS).await? else {
            return Ok(None);
        };
        let differs = |difference| {
            Failure::Conflict(format!("the ERP's credit note (id {id}) has {difference}"))
        };
        let remainder =
            comparison::rounding(&sale::totals(&note, "invoice_line_ids", order), order)
                .map_err(differs)?;
        Ok(Some(Found {
            id,
            receipt: Receipt::already_there(number_of(&note)),
            remainder,
        }))
    }
}

/// Whether the sale is not going to be invoiced: it is cancelled, or a quotation that is refunded in full.
pub(super) fn is_void(goal: &Goal<'_>, sale: &Sale) -> bool {
    sale.is_cancelled() || (!sale.is_confirmed() && goal.ledger.stop() == Some(Stop::Refunded))
}

/// The header columns of a credit note. It reverses the newest invoice, with which Odoo then
/// reconciles it.
fn head(id: &ExternalId, sale: &Sale, day: NaiveDate, order_number: &str, text: &str) -> Row {
    let cell = |id: Option<i64>| id.map(|id| id.to_string()).unwrap_or_default();
    let invoice = sale.books.invoices().last();
    let partner = invoice
        .and_then(|invoice| invoice.partner)
        .or(linked_id(&sale.record, "partner_invoice_id"));
    vec![
        ("id", id.to_string()),
        ("move_type", "out_refund".to_owned()),
        ("partner_id/.id", cell(partner)),
        (
            "currency_id/.id",
            cell(linked_id(&sale.record, "currency_id")),
        ),
        (
            "fiscal_position_id/.id",
            cell(linked_id(&sale.record, "fiscal_position_id")),
        ),
        ("invoice_date", day.to_string()),
        ("invoice_origin", sale.name().to_owned()),
        ("ref", order_number.to_owned()),
        (
            "reversed_entry_id/.id",
            cell(invoice.map(|invoice| invoice.id)),
        ),
        ("narration", html(text)),
    ]
}

/// The order number that the customer knows.
fn order_number(order: &Order) -> Option<&str> {
    order
        .external_order_number
        .as_deref()
        .or(order.external_order_id.as_deref())
}

/// Turns the mapped lines of `credit` into a credit note's rows, and links these quantities to the
/// sale's lines. A row is split if only a part of it is linked.
fn link(rows: Vec<Row>, credit: &Order, positions: &[Position<'_>], mut links: Pieces) -> Vec<Row> {
    let with_qty = |row: &Row, qty: Decimal| -> Row {
        row.iter()
            .map(|(column, text)| {
                (
                    *column,
                    if *column == QUANTITY {
                        qty.to_string()
                    } else {
                        text.clone()
                    },
                )
            })
            .collect()
    };
    let mut linked = Vec::new();
    for (row, line) in rows.into_iter().map(of_credit_note).zip(&credit.items) {
        let qty = row
            .iter()
            .find(|(column, _)| *column == QUANTITY)
            .and_then(|(_, text)| exact(text))
            .unwrap_or_default();
        let is_its = |position: &&Position<'_>| {
            position
                .line
                .is_some_and(|sold| sold.line_id == line.line_id)
        };
        let sale_line = positions
            .iter()
            .find(is_its)
            .map(|position| position.sold.id);
        match sale_line.and_then(|id| Some((id, links.get_mut(&id)?))) {
            Some((sale_line, rest)) if !rest.is_zero() => {
                let part = qty.min(*rest);
                *rest -= part;
                linked.push(
                    [
                        with_qty(&row, part),
                        vec![(SALE_LINE_LINK, sale_line.to_string())],
                    ]
                    .concat(),
                );
                linked.extend((part < qty).then(|| with_qty(&row, qty - part)));
            }
            _ => linked.push(row),
        }
    }
    linked
}

/// Renames the columns of a sales order line to those of a credit note line.
pub(crate) fn of_credit_note(line: Row) -> Row {
    let column = |column| match column {
        "order_line/product_id/.id" => "invoice_line_ids/product_id/.id",
        "order_line/name" => "invoice_line_ids/name",
        "order_line/product_uom_qty" => "invoice_line_ids/quantity",
        "order_line/price_unit" => "invoice_line_ids/price_unit",
        "order_line/discount" => "invoice_line_ids/discount",
        "order_line/tax_ids/.id" => "invoice_line_ids/tax_ids/.id",
        other => other,
    };
    line.into_iter()
        .filter(|(name, _)| *name != sale::COMPUTED_PRICE)
        .map(|(name, text)| (column(name), text))
        .collect()
}
