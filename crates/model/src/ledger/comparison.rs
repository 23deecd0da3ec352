//! Compares an order with what the ERP itself reports, never with what was sent to it.
//!
//! The ledger cannot foresee everything that people do in two systems. Whatever it misses shows up
//! here as a [`Difference`].

use rust_decimal::Decimal;

use super::{Books, Goods, Ledger, Stop};
use crate::body::{List, SignedDecimal, Text};
use crate::order::{MAX_LINES, OrderLine};
use crate::token_enum;

/// The ERP's side of a comparison.
#[derive(Clone, Debug, Default)]
pub struct ErpSale<'a> {
    /// Whether the sale is cancelled.
    pub is_cancelled: bool,
    /// Whether the ERP has nothing left to ship.
    pub is_finished: bool,
    /// Whether goods have left, and not all have come back.
    pub customer_has_goods: bool,
    /// Whether the warehouse would ship the goods.
    pub dispatch: Dispatch,
    /// The order's product lines, without services, each with the ERP's quantities.
    pub lines: Vec<(&'a OrderLine, ErpGoods)>,
    /// The goods that the ERP charges for and the order does not have, by name.
    pub other_lines: Vec<(String, ErpGoods)>,
    /// The sale's books, if this kind of ERP reports them.
    pub books: Option<Books>,
    /// The payments that the service has booked.
    pub payments: Vec<ComparedPayment>,
}

/// Whether the warehouse would ship a sale.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Dispatch {
    /// A delivery order is open.
    Open,
    /// The goods are held back, and it is up to the service to release them.
    Held,
    /// Nothing is to ship, or staff confirm sales themselves, or the ERP does not say.
    #[default]
    Idle,
}

/// The ERP's quantities of one line, in the unit of the order.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct ErpGoods {
    /// What has left the warehouse, including pieces that were sent again.
    pub shipped: Decimal,
    /// What has come back.
    pub returned: Decimal,
    /// What open delivery orders hold. `None` while the ERP has not planned them, or does not say.
    pub open: Option<Decimal>,
    /// What is announced to come back.
    pub returning: Decimal,
}

impl ErpGoods {
    /// What the customer has now.
    #[must_use]
    pub fn kept(&self) -> Decimal {
        self.shipped - self.returned
    }

    /// What the customer has once all open goods have left and all announced returns are back.
    fn kept_in_the_end(&self) -> Decimal {
        self.kept() + self.open.unwrap_or_default() - self.returning
    }
}

token_enum! {
    /// In what an order and its sale differ.
    pub enum DifferenceKind {
        /// The ERP has no sale for the order.
        MissingSale = "missing_sale",
        /// The order is cancelled, and the sale is not.
        ActiveSale = "active_sale",
        /// The sale is cancelled, and the customer has goods.
        CancelledSale = "cancelled_sale",
        /// The order may not ship, and the ERP ships it.
        NotStopped = "not_stopped",
        /// The order may ship, and the ERP holds it back.
        NotReleased = "not_released",
        /// Goods have come back, and are neither refunded nor sent again.
        OutstandingReturn = "unsettled_return",
        /// The customer gets too little of a line.
        Shortfall = "shortfall",
        /// The customer gets too much of a line.
        Excess = "excess",
        /// Invoices less credit notes are not the net sale.
        NetSale = "net_sale",
        /// A booked payment has another amount, or is gone.
        Payment = "payment",
        /// A booked payment belongs to another customer than the invoice.
        Payer = "payer",
    }
}

crate::body! {
    /// An order and its sale, side by side.
    pub struct Comparison {
        /// The order's net sale. Absent if it has no total.
        shop_net_sale: Option<SignedDecimal<15, 6>>,
        /// The ERP's invoices less its credit notes, with the invoices that it is still going to make.
        erp_net_sale: Option<SignedDecimal<15, 6>>,
        /// The ERP's figures. Absent if it has no sale.
        books: Option<Books>,
        /// The goods.
        lines: List<ComparedLine, 0, MAX_LINES>,
        /// The payments that the service has booked.
        payments: List<ComparedPayment, 0, MAX_LINES>,
        /// Where the two differ.
        differences: List<Difference, 0, MAX_LINES>,
    }

    /// The goods of one line, in the unit of the order.
    pub struct ComparedLine {
        /// The order's line, if it has that line and the line has an id.
        line_id: Option<Text<1, 64>>,
        /// The product's name or SKU.
        name: Text<0, 1000>,
        /// What the order has.
        ordered: SignedDecimal<15, 6>,
        /// What the order's refunds credit.
        credited: SignedDecimal<15, 6>,
        /// What the ERP has shipped, including replacements.
        shipped: SignedDecimal<15, 6>,
        /// What the ERP has received back.
        returned: SignedDecimal<15, 6>,
        /// What the ERP's open deliveries hold. Absent while it has not planned them.
        open: Option<SignedDecimal<15, 6>>,
    }

    /// A payment that the service has booked in the ERP.
    pub struct ComparedPayment {
        /// Its reference, or else its id.
        name: Text<1, 255>,
        /// What the customer has paid.
        shop: SignedDecimal<15, 6>,
        /// What the ERP has posted.
        erp: SignedDecimal<15, 6>,
        /// Whether it belongs to the customer who gets the invoice.
        same_customer: bool,
    }

    /// One way in which an order and its sale differ.
    pub struct Difference {
        /// In what they differ.
        kind: DifferenceKind,
        /// The name of the line or the payment.
        name: Option<Text<0, 1000>>,
        /// The order's quantity or amount. Absent for a difference in status.
        shop: Option<SignedDecimal<15, 6>>,
        /// The ERP's quantity or amount.
        erp: Option<SignedDecimal<15, 6>>,
    }
}

impl Difference {
    /// A difference in status, which has no figures.
    fn without_figures(kind: DifferenceKind) -> Difference {
        Difference {
            kind,
            name: None,
            shop: None,
            erp: None,
        }
    }

    /// A difference between two quantities or amounts. `name` is that of the line or the payment.
    fn between(
        kind: DifferenceKind,
        name: Option<&str>,
        shop: Decimal,
        erp: Decimal,
    ) -> Difference {
        Difference {
            kind,
            name: name.map(str::to_owned),
            shop: Some(shop.normalize()),
            erp: Some(erp.normalize()),
        }
    }

    /// How much more the ERP has than the order.
    #[must_use]
    pub fn gap(&self) -> Decimal {
        (self.erp.unwrap_or_default() - self.shop.unwrap_or_default()).normalize()
    }
}

impl ComparedLine {
    fn new(line_id: Option<String>, name: &str, goods: Goods, erp: &ErpGoods) -> ComparedLine {
        ComparedLine {
            line_id,
            name: name.to_owned(),
            ordered: goods.ordered,
            credited: goods.credited,
            shipped: erp.shipped,
            returned: erp.returned,
            open: erp.open,
        }
    }
}

impl Ledger {
    /// Sets the order beside its sale, and lists their differences.
    ///
    /// Both sides must be up to date: the ledger must have the sale's shipments and returns, and
    /// all of the order's messages must have reached the ERP.
    #[must_use]
    pub fn compare(&self, sale: &ErpSale<'_>) -> Comparison {
        let books = sale.books.as_ref();

        Comparison {
            shop_net_sale: self.balance().net_sale(),
            erp_net_sale: books.map(|books| books.net_sale(sale.is_finished)),
            books: books.cloned(),
            lines: self.compared_lines(sale),
            payments: sale.payments.clone(),
            differences: self.differences(sale),
        }
    }

    /// Compares the order with an ERP that has no sale for it, for example because staff have
    /// deleted the sale. `last_books` are the books of the previous comparison, if it had any.
    ///
    /// The missing sale is a difference if the order should have a sale, or if the sale's invoices
    /// and credit notes do not add up to zero.
    #[must_use]
    pub fn compare_without_sale(&self, last_books: Option<&Books>) -> Comparison {
        // Documents outlive their sale, but nothing more is going to be invoiced.
        let books = Books {
            total: Decimal::ZERO,
            to_invoice: Decimal::ZERO,
            reversed: Decimal::ZERO,
            documents: last_books.map_or_else(Vec::new, |last| last.documents.clone()),
        };
        let erp_net_sale = books.net_sale(true);
        let has_documents = !books.documents.is_empty();

        let should_have_sale =
            self.state.is_in_erp() && !self.should_cancel_as_refunded(Decimal::ZERO);
        let mut differences = Vec::new();
        if should_have_sale || !erp_net_sale.is_zero() {
            differences.push(Difference::without_figures(DifferenceKind::MissingSale));
        }

        Comparison {
            shop_net_sale: self.balance().net_sale(),
            erp_net_sale: Some(erp_net_sale),
            books: has_documents.then_some(books),
            lines: Vec::new(),
            payments: Vec::new(),
            differences,
        }
    }

    /// The quantities of both sides: first the order's lines, and then those that only the ERP has.
    fn compared_lines(&self, sale: &ErpSale<'_>) -> Vec<ComparedLine> {
        let mut lines = Vec::new();

        for (line, erp) in &sale.lines {
            let line_id = line.line_id.clone();
            let goods = self.goods_of(line);
            lines.push(ComparedLine::new(line_id, name_of(line), goods, erp));
        }
        for (name, erp) in &sale.other_lines {
            lines.push(ComparedLine::new(None, name, Goods::default(), erp));
        }

        lines
    }

    /// All differences between the order and its sale: in status, in goods and in money.
    fn differences(&self, sale: &ErpSale<'_>) -> Vec<Difference> {
        let mut differences = Vec::new();

        // If only the order is cancelled, its goods differ for that same reason, and are not
        // listed.
        if self.state.is_cancelled() && !sale.is_cancelled {
            differences.push(Difference::without_figures(DifferenceKind::ActiveSale));
            differences.extend(self.difference_in_net_sale(sale));
            return differences;
        }

        if let Some(kind) = self.difference_in_status(sale) {
            differences.push(Difference::without_figures(kind));
        }
        if self.has_outstanding_return() {
            differences.push(Difference::without_figures(
                DifferenceKind::OutstandingReturn,
            ));
        }

        let are_goods_expected = !sale.is_cancelled && !self.balance().is_fully_refunded();
        if are_goods_expected {
            differences.extend(self.shortfalls(sale));
            differences.extend(self.excesses(sale));
        }

        differences.extend(self.difference_in_net_sale(sale));
        differences.extend(sale.payments.iter().filter_map(difference_in_payment));

        differences
    }

    /// Whether the ERP ships goods that may not ship, holds back goods that may, or has cancelled a
    /// sale whose goods the customer still has.
    fn difference_in_status(&self, sale: &ErpSale<'_>) -> Option<DifferenceKind> {
        if sale.is_cancelled {
            // After a full refund, the customer may keep the goods.
            if sale.customer_has_goods && !self.balance().is_fully_refunded() {
                return Some(DifferenceKind::CancelledSale);
            }
            return None;
        }

        let stop = self.stop();
        if stop.is_some() && sale.dispatch == Dispatch::Open {
            return Some(DifferenceKind::NotStopped);
        }
        if stop.is_none() && sale.dispatch == Dispatch::Held {
            return Some(DifferenceKind::NotReleased);
        }

        // The wait for the first payment begins before the export, so no goods should have left.
        // Any other stop can begin after a shipment. Only an ERP that reports its books is checked.
        let has_shipped_unpaid = stop == Some(Stop::AwaitingPayment) && sale.customer_has_goods;
        if has_shipped_unpaid && sale.books.is_some() {
            return Some(DifferenceKind::NotStopped);
        }

        None
    }

    /// The lines of which the ERP is going to ship too little.
    ///
    /// Of eight mugs, five have shipped, and the ERP's delivery order holds two. The customer will
    /// have seven mugs instead of eight, which is a shortfall.
    fn shortfalls(&self, sale: &ErpSale<'_>) -> Vec<Difference> {
        let mut shortfalls = Vec::new();
        let mut lacking_pieces = Vec::new();
        let mut have_all_come_back = true;

        for (line, erp) in &sale.lines {
            // A line cannot be judged before the ERP has planned its delivery order.
            let Some(open_in_erp) = erp.open else {
                continue;
            };
            let should_be_open = self.open_after_erp_shipments(line, erp);
            if open_in_erp >= should_be_open {
                continue;
            }

            shortfalls.push(Difference::between(
                DifferenceKind::Shortfall,
                Some(name_of(line)),
                erp.kept() + should_be_open,
                erp.kept() + open_in_erp,
            ));

            let lacking = should_be_open - open_in_erp;
            lacking_pieces.push((*line, lacking));

            let unlisted_returns = erp.returned - self.goods_of(line).returned;
            let has_come_back = line.line_id.is_some() && lacking <= unlisted_returns;
            if !has_come_back {
                have_all_come_back = false;
            }
        }

        // A piece can have left and come back without the ledger listing either. Like any other
        // return, it is no difference once refunds cover its price.
        if have_all_come_back && self.do_credits_cover_returns(&lacking_pieces) {
            return Vec::new();
        }

        shortfalls
    }

    /// What is still to be shipped of a line, if pieces also count that the ERP has shipped and the
    /// ledger's shipments do not list.
    ///
    /// The ledger's shipments never list a line without an id, nor more pieces than were ordered at
    /// the time of the shipment.
    fn open_after_erp_shipments(&self, line: &OrderLine, erp: &ErpGoods) -> Decimal {
        // For a line with an id, the ERP's returned pieces are left out, because the ERP counts a
        // piece twice if it was sent again. For any other line, the ledger knows of no returns.
        let shipped_by_erp = if line.line_id.is_some() {
            erp.kept()
        } else {
            erp.shipped
        };

        let mut goods = self.goods_of(line);
        goods.shipped = goods.shipped.max(shipped_by_erp);
        goods.open()
    }

    /// The lines of which the customer gets too much, including lines that the order does not have.
    /// Only an ERP that reports its books is checked.
    ///
    /// One of eight mugs is refunded. If all eight have shipped, the customer may keep them. If the
    /// ERP is still going to ship the eighth mug, that mug is an excess.
    fn excesses(&self, sale: &ErpSale<'_>) -> Vec<Difference> {
        if sale.books.is_none() {
            return Vec::new();
        }

        let mut excesses = Vec::new();
        for (line, erp) in &sale.lines {
            let goods = self.goods_of(line);
            let may_keep = erp.kept().min(goods.ordered);
            let allowed = goods.due().max(may_keep);
            excesses.extend(excess(name_of(line), allowed, erp));
        }
        for (name, erp) in &sale.other_lines {
            excesses.extend(excess(name, Decimal::ZERO, erp));
        }

        excesses
    }

    /// The difference between the order's net sale and the ERP's, if both are known and rounding
    /// does not explain it.
    fn difference_in_net_sale(&self, sale: &ErpSale<'_>) -> Option<Difference> {
        let books = sale.books.as_ref()?;
        let in_erp = books.net_sale(sale.is_finished);
        let mut in_shop = self.balance().net_sale()?;

        // A shop lets staff reduce an order below its refunds, which makes the net sale negative.
        // If the ERP has no documents, it has nothing to credit, and zero is the right figure.
        if books.documents.is_empty() {
            in_shop = in_shop.max(Decimal::ZERO);
        }

        let gap = (in_shop - in_erp).abs();
        if gap <= books.tolerance(self.order.minor_digits()) {
            return None;
        }

        let kind = DifferenceKind::NetSale;
        Some(Difference::between(kind, None, in_shop, in_erp))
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

/// The difference for a payment that has another amount in the ERP, or else another customer.
fn difference_in_payment(payment: &ComparedPayment) -> Option<Difference> {
    let kind = if payment.shop != payment.erp {
        DifferenceKind::Payment
    } else if !payment.same_customer {
        DifferenceKind::Payer
    } else {
        return None;
    };

    let name = Some(payment.name.as_str());
    Some(Difference::between(kind, name, payment.shop, payment.erp))
}

/// What an operator calls a line: its name, or else its SKU.
fn name_of(line: &OrderLine) -> &str {
    line.name
        .as_deref()
        .or(line.sku.as_deref())
        .unwrap_or_default()
}
