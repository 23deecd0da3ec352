//! Compares the goods of an order with those of its sale, line by line and in the order's units.

use model::order::OrderLine;
use model::shipment::Shipment;
use rust_decimal::Decimal;

use super::product::{Product, ReplacedSku};
use super::shipped::Loss;
use super::{ComparedLine, Difference, DifferenceKind, ShippedBefore};
use crate::ledger::{Goods, Ledger};
use crate::sale::{MatchedLine, QUANTITY_DIGITS, Sale, SaleLine, Unreported};

/// The ERP's quantities of one line.
#[derive(Clone, Copy, Debug, Default)]
struct ErpGoods {
    /// What has left the warehouse, including pieces that were sent again.
    shipped: Decimal,
    /// What has come back.
    returned: Decimal,
    /// What open delivery orders hold. `None` while the ERP has not planned them, or does not say.
    open: Option<Decimal>,
    /// What is announced to come back.
    returning: Decimal,
}

impl ErpGoods {
    /// The quantities of `sold`, in the unit of the `ordered` line, or else in the ERP's unit.
    fn of(sold: &SaleLine, ordered: Option<&OrderLine>) -> ErpGoods {
        let convert = |qty| ordered.map_or(qty, |ordered| sold.in_unit_of(ordered, qty));
        let shipped = convert(sold.shipped_in_erp_unit());

        ErpGoods {
            shipped,
            returned: convert(sold.returned).min(shipped),
            open: sold.open.map(convert),
            returning: convert(sold.returning),
        }
    }

    /// What the customer has now.
    fn kept(&self) -> Decimal {
        self.shipped - self.returned
    }

    /// What the customer has once all open goods have left and all announced returns are back.
    fn kept_in_the_end(&self) -> Decimal {
        self.kept() + self.open.unwrap_or_default() - self.returning
    }
}

/// A product line of the order, with the quantities of both sides.
struct Line<'a> {
    ordered: &'a OrderLine,
    sold: Option<&'a SaleLine>,
    ours: Goods,
    erp: ErpGoods,
    product: Product<'a>,
}

/// The goods of an order beside those of its sale.
pub(super) struct GoodsComparison<'a> {
    ledger: &'a Ledger,
    sale: &'a Sale,
    /// The order's product lines, without services.
    lines: Vec<Line<'a>>,
    /// The goods that the ERP charges for and the order does not have, by name.
    other_lines: Vec<(&'a str, ErpGoods)>,
}

impl<'a> GoodsComparison<'a> {
    /// Matches the lines of both sides. There are none if the sale lacks its lines.
    pub(super) fn new(
        ledger: &'a Ledger,
        sale: &'a Sale,
        product_codes: &[Option<String>],
        replaced_skus: &'a [ReplacedSku],
    ) -> GoodsComparison<'a> {
        let mut comparison = GoodsComparison {
            ledger,
            sale,
            lines: Vec::new(),
            other_lines: Vec::new(),
        };
        let Some(sold_lines) = &sale.lines else {
            return comparison;
        };
        if sale.lacks(Unreported::Lines) {
            return comparison;
        }

        let matched = sale.match_lines(ledger.order(), product_codes);
        for line in matched.iter().filter(|line| !line.is_service()) {
            comparison.add_ordered_line(*line, Product::of(*line, replaced_skus));
        }
        for sold in sold_lines {
            let is_matched = matched
                .iter()
                .any(|line| line.sold.is_some_and(|one| one.id == sold.id));
            if !is_matched {
                comparison.add_other_line(sold);
            }
        }

        comparison
    }

    fn add_ordered_line(&mut self, line: MatchedLine<'a>, product: Product<'a>) {
        let MatchedLine { ordered, sold } = line;
        let mut erp = sold.map_or_default(|sold| ErpGoods::of(sold, Some(ordered)));

        // In an ERP that accounts for all goods, nothing is open of a line that staff have deleted.
        let is_deleted = sold.is_none() && self.has_all_movements();
        if erp.open.is_none() && (self.sale.is_finished || is_deleted) {
            erp.open = Some(Decimal::ZERO);
        }

        self.lines.push(Line {
            ordered,
            sold,
            ours: self.ledger.goods_of(ordered),
            erp,
            product,
        });
    }

    fn add_other_line(&mut self, sold: &'a SaleLine) {
        // The order can have the line as something other than a product, such as a fee.
        let order = self.ledger.order();
        let is_ordered = sold
            .line_id
            .as_ref()
            .is_some_and(|line_id| order.line(line_id).is_some());
        if is_ordered || sold.is_service || sold.is_free {
            return;
        }

        let erp = ErpGoods::of(sold, None);
        if erp.shipped.is_zero() && erp.open <= Some(Decimal::ZERO) {
            return;
        }

        let name = sold.name.as_deref().or(sold.sku.as_deref());
        self.other_lines.push((name.unwrap_or_default(), erp));
    }

    /// The quantities of both sides: first the order's lines, and then those that only the ERP has.
    pub(super) fn compared_lines(&self) -> Vec<ComparedLine> {
        let mut compared = Vec::new();

        for line in &self.lines {
            let line_id = line.ordered.line_id.clone();
            compared.push(ComparedLine {
                replaced_sku: line.replaced_sku().map(str::to_owned),
                ..compared_line(line_id, line.name(), line.ours, &line.erp)
            });
        }
        for (name, erp) in &self.other_lines {
            compared.push(compared_line(None, name, Goods::default(), erp));
        }

        compared
    }

    /// All differences in goods. `losses` are those that the ERP's own earlier figures show.
    pub(super) fn differences(&self, losses: &[Loss<'_>]) -> Vec<Difference> {
        let mut differences = Vec::new();

        // Once the ERP has lost ordered pieces of a line, its other quantities of that line mean
        // nothing.
        let mut intact_lines = Vec::new();
        for line in &self.lines {
            match self.lost_pieces(line) {
                Some(lost) => differences.push(lost),
                None => intact_lines.push(line),
            }
        }
        for loss in losses {
            add_loss(&mut differences, self.difference_for(loss));
        }
        if differences.is_empty()
            && let Some(lost) = self.lost_shipment_without_items()
        {
            differences.push(lost);
            intact_lines.retain(|line| line.ordered.line_id.is_some());
        }

        if self.are_goods_expected() {
            // The quantities of a wrong product say nothing about the right one.
            for line in &intact_lines {
                if line.replaced_sku().is_some() {
                    differences.push(without_figures(DifferenceKind::Product, line.name()));
                }
            }
            intact_lines.retain(|line| line.replaced_sku().is_none());

            differences.extend(self.shortfalls(&intact_lines));
            differences.extend(self.excesses(&intact_lines));
        } else if !self.sale.is_cancelled() && self.ledger.is_overpaid() {
            // Only an edit has made the refund a full one. Before staff return even more, they
            // must know if the customer has the goods that it removed.
            differences.extend(self.excesses(&intact_lines));
        }

        differences
    }

    /// Whether the ERP is going to ship too little of any line, for whatever cause.
    pub(super) fn is_short(&self) -> bool {
        let lines: Vec<&Line<'a>> = self.lines.iter().collect();
        self.are_goods_expected() && !self.shortfalls(&lines).is_empty()
    }

    /// Whether a shortfall or an excess of any line would be found. That takes what the ERP is still
    /// going to ship, which it may not say, or may not have planned yet.
    pub(super) fn can_judge_every_line(&self) -> bool {
        if !self.are_goods_expected() || self.ledger.state().is_cancelled() {
            return false;
        }

        self.has_all_movements() && self.lines.iter().all(Line::can_be_judged)
    }

    fn are_goods_expected(&self) -> bool {
        !self.sale.is_cancelled() && !self.ledger.balance().is_fully_refunded()
    }

    /// Whether the sale accounts for all goods, in both directions. Without its returns, a piece
    /// that was sent again would look like an excess. Such an ERP also need not have every
    /// shipment, because a warehouse may report those through the API.
    pub(super) fn has_all_movements(&self) -> bool {
        self.sale.returns.is_some()
    }

    /// The difference for a line of which the ERP has shipped less than the ledger has recorded.
    ///
    /// Eight mugs have shipped, and the ERP is restored from a backup. Its delivery order for eight
    /// mugs is open again, so the customer would get sixteen.
    fn lost_pieces(&self, line: &Line<'_>) -> Option<Difference> {
        if !self.has_all_movements() {
            return None;
        }

        // The ERP deducts returned kits from the delivered ones.
        let mut shipped_by_erp = line.erp.shipped;
        if let Some(sold) = line.sold
            && sold.is_kit()
            && !sold.shipped.is_empty()
        {
            shipped_by_erp += line.ours.returned;
        }

        if line.ours.shipped - shipped_by_erp <= self.rounding_of_shipments() {
            return None;
        }

        // A restored ERP gives the lost number to its next shipment, so exact quantities decide on
        // their own. Any other quantities count only together with a missing shipment.
        let are_quantities_exact = line
            .sold
            .is_some_and(|sold| !sold.is_kit() && sold.has_exact_unit(line.ordered));
        let lacks_shipment = self.ledger.shipments().iter().any(|shipment| {
            line.is_in(shipment) && !self.sale.has_shipment(&shipment.external_shipment_id)
        });
        if !are_quantities_exact && !lacks_shipment {
            return None;
        }

        Some(Difference::between(
            DifferenceKind::LostShipment,
            Some(line.name()),
            line.ours.shipped,
            shipped_by_erp,
        ))
    }

    /// How far the recorded quantity of a line can be off. The quantity of each shipment was rounded
    /// on its own, when it was converted.
    fn rounding_of_shipments(&self) -> Decimal {
        Decimal::new(1, QUANTITY_DIGITS) * Decimal::from(self.ledger.shipments().len())
    }

    /// The difference for a loss. It has the order's name and unit, if the order has the line.
    fn difference_for(&self, loss: &Loss<'_>) -> Difference {
        let mut name = loss.before.label();
        let mut quantities = [loss.before.qty, loss.now];

        let mut lines = self.lines.iter();
        if let Some(line) = lines.find(|line| line.has_had(loss.before)) {
            name = line.name();
            if let Some(sold) = line.sold {
                quantities = quantities.map(|qty| sold.in_unit_of(line.ordered, qty));
            }
        }

        // A sum of components would be read as a number of kits.
        if loss.before.is_kit {
            return without_figures(DifferenceKind::LostShipment, name);
        }

        let [before, now] = quantities;
        Difference::between(DifferenceKind::LostShipment, Some(name), before, now)
    }

    /// The difference for a recorded shipment that lists no lines, like those of an order without
    /// line ids. No quantity can show its loss, so it is lost only if the sale has no shipment at
    /// all.
    fn lost_shipment_without_items(&self) -> Option<Difference> {
        let has_goods = !self.lines.is_empty();
        let has_no_shipment = !self.sale.has_shipped_goods();
        if !self.has_all_movements() || !has_goods || !has_no_shipment {
            return None;
        }

        let shipments = self.ledger.shipments();
        let lost = shipments.iter().find(|one| one.items.is_empty())?;
        Some(without_figures(
            DifferenceKind::LostShipment,
            &lost.external_shipment_id,
        ))
    }

    /// Those of `lines` of which the ERP is going to ship too little.
    ///
    /// Of eight mugs, five have shipped, and the ERP's delivery order holds two. The customer will
    /// have seven mugs instead of eight, which is a shortfall.
    fn shortfalls(&self, lines: &[&Line<'_>]) -> Vec<Difference> {
        let mut shortfalls = Vec::new();
        let mut lacking_pieces = Vec::new();
        let mut have_all_come_back = true;

        for line in lines {
            // A line cannot be judged before the ERP has planned its delivery order.
            let Some(open_in_erp) = line.erp.open else {
                continue;
            };
            let should_be_open = line.open_after_erp_shipments();
            if open_in_erp >= should_be_open {
                continue;
            }

            shortfalls.push(Difference::between(
                DifferenceKind::Shortfall,
                Some(line.name()),
                line.erp.kept() + should_be_open,
                line.erp.kept() + open_in_erp,
            ));

            let lacking = should_be_open - open_in_erp;
            lacking_pieces.push((line.ordered, lacking));

            let unlisted_returns = line.erp.returned - line.ours.returned;
            let has_come_back = line.ordered.line_id.is_some() && lacking <= unlisted_returns;
            if !has_come_back {
                have_all_come_back = false;
            }
        }

        // A piece can have left and come back without the ledger listing either. Like any other
        // return, it is no difference once refunds cover its price.
        if have_all_come_back && self.ledger.do_credits_cover_returns(&lacking_pieces) {
            return Vec::new();
        }

        shortfalls
    }

    /// Those of `lines` of which the customer gets too much, and the lines that the order lacks.
    ///
    /// One of eight mugs is refunded. If all eight have shipped, the customer may keep them. If the
    /// ERP is still going to ship the eighth mug, that mug is an excess.
    fn excesses(&self, lines: &[&Line<'_>]) -> Vec<Difference> {
        if !self.has_all_movements() {
            return Vec::new();
        }

        let mut excesses = Vec::new();
        for line in lines {
            let may_keep = line.erp.kept().min(line.ours.ordered);
            let allowed = line.ours.due().max(may_keep);
            excesses.extend(excess(line.name(), allowed, &line.erp));
        }
        for (name, erp) in &self.other_lines {
            excesses.extend(excess(name, Decimal::ZERO, erp));
        }

        excesses
    }
}

impl Line<'_> {
    /// What an operator calls the line: its name, or else its SKU.
    fn name(&self) -> &str {
        let OrderLine { name, sku, .. } = self.ordered;
        name.as_deref().or(sku.as_deref()).unwrap_or_default()
    }

    /// Whether the ERP says enough about the line to show that it is right.
    fn can_be_judged(&self) -> bool {
        self.erp.open.is_some() && self.product != Product::Unknown
    }

    /// The ERP's SKU, if an edit has replaced it.
    fn replaced_sku(&self) -> Option<&str> {
        match self.product {
            Product::Replaced(sku) => Some(sku),
            Product::AsOrdered | Product::Unknown => None,
        }
    }

    /// Whether the goods that had shipped are this line's.
    fn has_had(&self, shipped: &ShippedBefore) -> bool {
        match self.sold {
            Some(sold) => shipped.may_be(sold),
            None => shipped.line_id.is_some() && shipped.line_id == self.ordered.line_id,
        }
    }

    /// Whether a recorded shipment lists this line.
    fn is_in(&self, shipment: &Shipment) -> bool {
        let mut line_ids = shipment.items.iter().map(|item| &item.line_id);
        line_ids.any(|line_id| self.ordered.line_id.as_ref() == Some(line_id))
    }

    /// What is still to be shipped, if pieces also count that the ERP has shipped and the ledger's
    /// shipments do not list.
    ///
    /// The ledger's shipments never list a line without an id, nor more pieces than were ordered at
    /// the time of the shipment.
    fn open_after_erp_shipments(&self) -> Decimal {
        // For a line with an id, the ERP's returned pieces are left out, because the ERP counts a
        // piece twice if it was sent again. For any other line, the ledger knows of no returns.
        let shipped_by_erp = if self.ordered.line_id.is_some() {
            self.erp.kept()
        } else {
            self.erp.shipped
        };

        let mut goods = self.ours;
        goods.shipped = goods.shipped.max(shipped_by_erp);
        goods.open()
    }
}

fn compared_line(line_id: Option<String>, name: &str, ours: Goods, erp: &ErpGoods) -> ComparedLine {
    ComparedLine {
        line_id,
        name: name.to_owned(),
        ordered: ours.ordered,
        credited: ours.credited,
        shipped: erp.shipped,
        returned: erp.returned,
        open: erp.open,
        replaced_sku: None,
    }
}

fn without_figures(kind: DifferenceKind, name: &str) -> Difference {
    Difference {
        kind,
        name: Some(name.to_owned()),
        shop: None,
        erp: None,
    }
}

/// Adds a loss to the `known` ones. If those have its line already, the larger figure counts.
///
/// Nine mugs have shipped for an order of eight, and the ERP loses that parcel. The ledger misses
/// eight mugs, and the ERP's own figures miss nine. So nine are lost.
fn add_loss(known: &mut Vec<Difference>, loss: Difference) {
    match known.iter_mut().find(|other| other.name == loss.name) {
        Some(other) if loss.gap() < other.gap() => *other = loss,
        Some(_) => {}
        None => known.push(loss),
    }
}

/// The difference for a line of which the customer will have more than the `allowed` quantity.
fn excess(name: &str, allowed: Decimal, erp: &ErpGoods) -> Option<Difference> {
    let in_the_end = erp.kept_in_the_end();
    if in_the_end <= allowed {
        return None;
    }

    let kind = DifferenceKind::Excess;
    Some(Difference::between(kind, Some(name), allowed, in_the_end))
}
