//! What a sale is to become. No I/O.

use connector::Failure;
use connector::erp::{MessageType, Outgoing};
use ledger::tax::{country, restated};
use ledger::{Ledger, RefundEntry, Stop, tolerance};
use model::order::diff::{self, ChangedField, OrderChange};
use model::order::{Order, OrderLine};
use rust_decimal::Decimal;

/// The ledger that a sale is to follow, and the message that triggers the change.
///
/// The ledger is that of this attempt, so it can be newer than the message. The ledger decides the
/// values, and the message decides which parts of the sale may be changed.
pub(super) struct Goal<'a> {
    pub(super) message: &'a Outgoing,
    pub(super) ledger: Ledger,
    /// The ledger's order, with its taxes restated for an ERP.
    pub(super) order: Order,
    /// The order before an amendment, with its taxes restated too.
    pub(super) previous: Option<Order>,
}

impl<'a> Goal<'a> {
    pub(super) fn of(message: &'a Outgoing) -> Result<Goal<'a>, Failure> {
        let ledger = message.current_ledger()?;

        // A hold or a release changes no content, like an amendment of an order to itself. So the
        // lines keep what staff have changed in Odoo.
        let content = &message.content;
        let previous = match message.message_type {
            MessageType::OrderHeld | MessageType::OrderReleased => &content.order,
            _ => &content.previous,
        };

        Ok(Goal {
            message,
            order: restated(ledger.order().clone()),
            previous: previous.clone().map(restated),
            ledger,
        })
    }

    pub(super) fn is(&self, message_type: MessageType) -> bool {
        self.message.message_type == message_type
    }

    /// Whether the message is about all lines. A refund is only about the goods that it names.
    pub(super) fn covers_all_lines(&self) -> bool {
        self.message.message_type.is_change() || self.is(MessageType::OrderReopened)
    }

    /// Whether the message reopens the order, and the order has not been cancelled again since.
    pub(super) fn reopens(&self) -> bool {
        self.is(MessageType::OrderReopened) && self.ledger.stop() != Some(Stop::Cancelled)
    }

    /// Whether an earlier attempt may have done a part of the work.
    pub(super) fn is_retry(&self) -> bool {
        self.message.number > 1
    }

    /// Whether an amendment leaves a line as it was. The line then keeps any price that staff have
    /// given it in Odoo.
    pub(super) fn keeps_price(&self, line: &OrderLine) -> bool {
        self.earlier_versions_of(line).any(|old| {
            old.qty == line.qty && old.unit_price == line.unit_price && old.total == line.total
        })
    }

    /// Whether an amendment leaves the quantity of a line as it was.
    pub(super) fn keeps_quantity(&self, line: &OrderLine) -> bool {
        self.earlier_versions_of(line)
            .any(|old| old.qty == line.qty)
    }

    /// Whether an amendment leaves the taxes of a line as they were, and the country that decides
    /// them.
    pub(super) fn keeps_taxes(&self, line: &OrderLine) -> bool {
        let keeps_country = self.previous.as_ref().and_then(country) == country(&self.order);

        keeps_country
            && self
                .earlier_versions_of(line)
                .any(|old| has_same_taxes(old, line))
    }

    /// A line as it was before an amendment. Several lines can fit, if they have no ids.
    fn earlier_versions_of(&self, line: &OrderLine) -> impl Iterator<Item = &OrderLine> {
        self.previous
            .iter()
            .flat_map(|previous| &previous.items)
            .filter(|old| old.line_id == line.line_id && old.name == line.name)
    }

    /// What the message itself changes, apart from product codes.
    pub(super) fn changes(&self) -> Vec<OrderChange> {
        let content = &self.message.content;
        let (Some(previous), Some(amended)) = (&content.previous, &content.order) else {
            return Vec::new();
        };

        let mut changes = diff::between(previous, amended);
        changes.retain(|change| change.field != ChangedField::Sku);
        changes
    }

    /// Whether the message itself changes one of these fields.
    pub(super) fn changes_any(&self, fields: &[ChangedField]) -> bool {
        self.changes()
            .iter()
            .any(|change| fields.contains(&change.field))
    }

    /// The id of the refund that the message creates or withdraws.
    pub(super) fn refund_id(&self) -> Option<&str> {
        self.message.content.refund_id.as_deref()
    }

    /// The message's own refund, if the ledger has a credit for it.
    pub(super) fn credited_refund(&self) -> Option<&RefundEntry> {
        self.ledger
            .refund(self.refund_id()?)
            .filter(|refund| refund.credit().is_some())
    }

    /// Amounts this close count as equal.
    pub(super) fn tolerance(&self) -> Decimal {
        tolerance::booking(self.order.minor_unit())
    }
}

/// Whether two versions of a line have the same taxes, apart from their amounts. An order that was
/// imported without the ids of its rates gets them with its first edit, which changes no tax.
fn has_same_taxes(old: &OrderLine, new: &OrderLine) -> bool {
    old.taxes.len() == new.taxes.len()
        && old.taxes.iter().zip(&new.taxes).all(|(old, new)| {
            (old.rate, &old.category) == (new.rate, &new.category)
                && (old.rate_id.is_none() || old.rate_id == new.rate_id)
        })
}
