//! Decides the quantities of the sale's lines.
//!
//! Three mugs at 10 are ordered, and one is refunded before it ships. That mug is *deducted* from the
//! line, so that only two ship. But Odoo would then invoice 20, and with the credit note of 10 the
//! mug would be credited twice. So the credit note's row is *linked* to the line. Odoo counts a
//! linked row as a negative invoiced quantity, and invoices three mugs after all: 30 less 10 are 20.
//!
//! This adds up whenever the documents are made, and under either invoicing policy.

use std::collections::HashMap;

use connector::Failure;
use connector::erp::MessageType;
use ledger::{Goods, RefundEntry};
use model::order::{LineKind, OrderLine};
use model::refund::RefundedLine;
use rust_decimal::Decimal;

use super::current::CurrentSale;
use super::documents::{Documents, is_for_any_refund};
use super::goal::Goal;
use super::pairing::{Pair, pair};
use super::sold_line::{Origin, SoldLine, Stock};
use crate::master_data::units::Units;
use crate::options::Options;
use crate::session::Session;

/// The decimal places to which a converted quantity is rounded.
pub(super) const QUANTITY_DIGITS: u32 = 6;

/// Quantities in Odoo's unit, by the id of the sale's line.
pub(super) type Pieces = HashMap<i64, Decimal>;

/// A line of the sale, with what the ledger says of it. Quantities are in Odoo's unit.
pub(super) struct Position<'a> {
    pub(super) sold: &'a SoldLine,
    /// `None` if the order does not have the line, or no longer has it.
    pub(super) line: Option<&'a OrderLine>,
    /// What the order has now. For a line that staff have added, what the sale has.
    pub(super) ordered: Decimal,
    pub(super) treatment: Treatment,
    goal: &'a Goal<'a>,
    documents: &'a Documents,
}

/// Whether a message may change a line, and if not, why.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Treatment {
    /// The line follows the ledger.
    Followed,
    /// The message is not about the line, or the line is not the order's.
    NotMeant,
    /// Staff have reduced the line in Odoo, and the amendment does not change its quantity.
    ReducedByStaff,
    /// Odoo has lost a shipment of the line, so its quantities in Odoo mean nothing.
    ShipmentLost,
}

/// Like [`all`], and reads the units that the order needs.
pub(super) async fn read_all<'a>(
    session: &Session<'_>,
    goal: &'a Goal<'a>,
    sale: &'a CurrentSale,
) -> Result<Vec<Position<'a>>, Failure> {
    let unit_ids = sale.lines.iter().map(|sold| sold.product.unit_id).collect();
    let units = Units::fetch(session, &goal.order, unit_ids).await?;

    Ok(all(session.options, &units, goal, sale))
}

/// One position for each line of the sale.
pub(super) fn all<'a>(
    options: &Options,
    units: &Units,
    goal: &'a Goal<'a>,
    sale: &'a CurrentSale,
) -> Vec<Position<'a>> {
    let pairs = pair(options, &goal.order, &sale.lines);
    let earlier_pairs = match &goal.previous {
        Some(previous) => pair(options, previous, &sale.lines),
        None => Vec::new(),
    };

    let mut positions = Vec::new();
    for sold in &sale.lines {
        let line = line_paired_with(sold, &pairs);
        let was_ordered = matches!(sold.origin, Origin::Line(_))
            || line_paired_with(sold, &earlier_pairs).is_some();

        // The ordered quantity is unknown for a line of staff, and if its unit cannot be converted.
        let ordered = match line {
            Some(line) => units.quantity(line.qty, &line.unit, &sold.product).ok(),
            None if was_ordered => Some(Decimal::ZERO),
            None => None,
        };

        let mut position = Position {
            sold,
            line,
            ordered: ordered.unwrap_or(sold.qty),
            treatment: Treatment::NotMeant,
            goal,
            documents: &sale.documents,
        };
        if ordered.is_some() {
            position.treatment = position.choose_treatment();
        }
        positions.push(position);
    }
    positions
}

fn line_paired_with<'a>(sold: &SoldLine, pairs: &[Pair<'a>]) -> Option<&'a OrderLine> {
    pairs
        .iter()
        .find(|pair| pair.sold.is_some_and(|other| other.id == sold.id))
        .map(|pair| pair.line)
}

impl Position<'_> {
    fn choose_treatment(&self) -> Treatment {
        // A refund still deducts its goods, because its credit note is linked to them.
        if self.goal.covers_all_lines() && self.lost_shipment().is_some() {
            return Treatment::ShipmentLost;
        }
        if self.is_reduced_by_staff() && !self.is_half_written() {
            return Treatment::ReducedByStaff;
        }

        let refund = self.goal.message.content.refund.iter();
        let refunded = self.qty_in(refund.flat_map(|refund| &refund.items));
        if self.goal.covers_all_lines() || !refunded.is_zero() {
            Treatment::Followed
        } else {
            Treatment::NotMeant
        }
    }

    pub(super) fn is_followed(&self) -> bool {
        self.treatment == Treatment::Followed
    }

    /// The quantity that the line is to have, and by which Odoo invoices.
    pub(super) fn quantity(&self) -> Decimal {
        // Odoo accepts no quantity below what the customer has.
        let wanted = (self.ordered - self.deducted()).max(self.sold.kept());

        if self.is_half_written() {
            return wanted;
        }
        if !self.is_followed() {
            return self.sold.qty;
        }
        // A refund never raises a line. That is left to the amendment, which may come later.
        if self.goal.is(MessageType::RefundCreated) {
            return wanted.min(self.sold.qty);
        }
        wanted
    }

    /// The quantity that the open delivery orders are to hold.
    ///
    /// What staff have decided not to ship stays off the delivery orders, unless the sale `resumes`
    /// after a stop or a cancellation.
    pub(super) fn open(&self, resumes: bool) -> Decimal {
        let Some(stock) = self.sold.stock else {
            return Decimal::ZERO;
        };

        // Staff may have raised a line that this message leaves alone.
        let quantity = self.quantity();
        let goods = self.goods(stock, self.ordered.max(quantity + self.deducted()));
        let open = goods.open().min(quantity - goods.kept());

        let given_up = if stock.is_closed && !resumes {
            (self.sold.qty - stock.shipped).max(Decimal::ZERO)
        } else {
            Decimal::ZERO
        };
        (open - given_up).max(Decimal::ZERO)
    }

    /// The credited goods that the customer does not have, and that therefore leave the line.
    pub(super) fn deducted(&self) -> Decimal {
        let refunds = self.goal.ledger.refunds();
        let linkable: Decimal = refunds.iter().map(|refund| self.linkable(refund)).sum();

        let not_with_customer = self.ordered - self.sold.kept();
        linkable.min(not_with_customer).max(Decimal::ZERO)
    }

    /// The quantity that a refund's credit note links to this line, or could link once it is made.
    pub(super) fn linkable(&self, refund: &RefundEntry) -> Decimal {
        let items = &refund.split.items;

        // Free goods cannot be credited twice, so they can be deducted without a link.
        if self.sold.price.unit.is_zero() {
            return self.qty_in(items);
        }

        // Goods that are refunded for nothing get no row in the credit note.
        let with_row = items
            .iter()
            .filter(|item| item.amount != Some(Decimal::ZERO));
        let qty = self.qty_in(with_row);

        if let Some(note) = self.documents.credit_note_of(refund) {
            let linked = note.qty_of(self.sold.id) + self.documents.credited_by_staff(self.sold.id);
            return qty.min(linked);
        }

        // A refund that was booked by hand gets no credit note from us.
        let is_booked_by_hand = refund.id.is_none();
        if is_booked_by_hand {
            Decimal::ZERO
        } else {
            qty
        }
    }

    /// What Odoo is going to invoice for a quantity of the line, including tax.
    pub(super) fn value(&self, qty: Decimal) -> Decimal {
        self.value_in_order(qty)
            .or_else(|| self.value_as_booked(qty))
            .unwrap_or_default()
    }

    fn value_in_order(&self, qty: Decimal) -> Option<Decimal> {
        let line = self.line?;
        let qty_in_order_unit = (qty * line.qty).checked_div(self.ordered)?;
        self.goal.order.price_of(line, qty_in_order_unit)
    }

    /// A removed line has no total any more, so its tax is taken from one of its documents.
    fn value_as_booked(&self, qty: Decimal) -> Option<Decimal> {
        let row = self
            .documents
            .counted()
            .flat_map(|document| document.rows_of(self.sold.id))
            .next()?;

        let tax_factor = row.total.checked_div(row.qty * row.price.discounted())?;
        Some(tax_factor * self.sold.price.discounted() * qty)
    }

    /// What the ledger has recorded as shipped of the line, if that is more than Odoo has shipped.
    ///
    /// The ledger learns of shipments from Odoo, so Odoo has then been restored from a backup.
    pub(super) fn lost_shipment(&self) -> Option<Decimal> {
        let line = self.line?;
        let stock = self.sold.stock?;
        if stock.has_returned_components {
            return None;
        }

        // The quantity of each shipment was rounded on its own, when it was converted.
        let ledger = &self.goal.ledger;
        let rounding = Decimal::new(1, QUANTITY_DIGITS) * Decimal::from(ledger.shipments().len());
        let recorded = ledger.goods_of(line).shipped;
        let shipped_by_odoo = (stock.shipped * line.qty).checked_div(self.ordered)?;

        let is_lost = recorded - shipped_by_odoo > rounding;
        is_lost.then(|| self.in_odoo_unit(line, recorded))
    }

    /// Whether the line has less than refunds explain, although the amendment keeps its quantity.
    fn is_reduced_by_staff(&self) -> bool {
        if !self.line.is_some_and(|line| self.goal.keeps_quantity(line)) {
            return false;
        }

        // The credit note of a deleted refund also explains a lower quantity, until the message
        // that withdraws the refund has arrived.
        let linked: Decimal = self
            .documents
            .all()
            .filter(|note| is_for_any_refund(note) && !note.is_cancelled())
            .map(|note| note.qty_of(self.sold.id))
            .sum();
        self.sold.qty < self.ordered - linked.max(self.deducted())
    }

    /// Whether an earlier attempt has ended between the two writes of a quantity, and has left the
    /// line with the quantity that was only meant for the delivery order.
    fn is_half_written(&self) -> bool {
        if !self.goal.is_retry() || self.line.is_none() {
            return false;
        }
        let Some(stock) = self.sold.stock else {
            return false;
        };

        let open = self.goods(stock, self.ordered).open();
        self.sold.qty == stock.quantity_to_ship(open)
    }

    /// The line's goods, with the ledger's credits and with Odoo's shipments and returns.
    fn goods(&self, stock: Stock, ordered: Decimal) -> Goods {
        let ledger = &self.goal.ledger;
        let credited_items = ledger.refunds().iter().flat_map(|one| &one.split.items);
        let credited_returns = match self.line {
            Some(line) => self.in_odoo_unit(line, ledger.goods_of(line).credited_returns),
            None => Decimal::ZERO,
        };

        Goods {
            ordered,
            credited: self.qty_in(credited_items),
            credited_returns,
            shipped: stock.shipped,
            returned: stock.shipped - stock.kept + stock.returning,
        }
    }

    /// The quantity that these refunded lines have of this line, if it is a product.
    fn qty_in<'i>(&self, items: impl IntoIterator<Item = &'i RefundedLine>) -> Decimal {
        let Some(line) = self.line.filter(|line| line.kind == LineKind::Product) else {
            return Decimal::ZERO;
        };

        let qty = items
            .into_iter()
            .filter(|item| line.line_id.as_ref() == Some(&item.line_id))
            .map(|item| item.qty)
            .sum();
        self.in_odoo_unit(line, qty)
    }

    fn in_odoo_unit(&self, line: &OrderLine, qty: Decimal) -> Decimal {
        (qty * self.ordered / line.qty).round_dp(QUANTITY_DIGITS)
    }
}
