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
    /// Whether its goods can leave.
    pub dispatch: Dispatch,
    /// The order's product lines, without services.
    pub lines: Vec<(&'a OrderLine, ErpGoods)>,
    /// The goods that the ERP charges for and the order does not have, by name.
    pub other_lines: Vec<(String, ErpGoods)>,
    /// Its money, if this kind of ERP reports it.
    pub books: Option<Books>,
    /// The payments that the service has booked.
    pub payments: Vec<ComparedPayment>,
}

/// Whether the warehouse would ship a sale.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Dispatch {
    /// A delivery is open.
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
    /// What has left, including replacements.
    pub shipped: Decimal,
    /// What has come back.
    pub returned: Decimal,
    /// What open deliveries hold. `None` while the ERP has not planned them, or does not say.
    pub open: Option<Decimal>,
    /// What is announced to come back.
    pub returning: Decimal,
}

impl ErpGoods {
    /// What the customer has.
    #[must_use]
    pub fn kept(&self) -> Decimal {
        self.shipped - self.returned
    }

    /// What the customer has once all open transfers are done.
    fn in_the_end(&self) -> Decimal {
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
    fn of(kind: DifferenceKind) -> Difference {
        Difference {
            kind,
            name: None,
            shop: None,
            erp: None,
        }
    }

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
    fn new(line_id: Option<String>, name: &str, ours: Goods, theirs: &ErpGoods) -> ComparedLine {
        let Goods {
            ordered, credited, ..
        } = ours;
        let ErpGoods {
            shipped,
            returned,
            open,
            ..
        } = *theirs;
        ComparedLine {
            line_id,
            name: name.to_owned(),
            ordered,
            credited,
            shipped,
            returned,
            open,
        }
    }
}

impl Ledger {
    /// Compares the order with its sale. The ledger must have the sale's shipments and returns, and
    /// the sale all of the order's messages.
    #[must_use]
    pub fn compare(&self, sale: &ErpSale<'_>) -> Comparison {
        let mut differences = Vec::new();
        if self.state.is_cancelled() && !sale.is_cancelled {
            // The goods then differ for the same reason.
            differences.push(Difference::of(DifferenceKind::ActiveSale));
            differences.extend(self.compare_net_sale(sale));
        } else {
            differences.extend(self.compare_status(sale).map(Difference::of));
            differences.extend(
                self.has_outstanding_return()
                    .then(|| Difference::of(DifferenceKind::OutstandingReturn)),
            );
            if !sale.is_cancelled && !self.balance().is_fully_refunded() {
                differences.extend(self.shortfalls(sale));
                differences.extend(self.excesses(sale));
            }
            differences.extend(self.compare_net_sale(sale));
            differences.extend(sale.payments.iter().filter_map(compare_payment));
        }
        let ordered = sale.lines.iter();
        let ordered = ordered.map(|(line, erp)| {
            ComparedLine::new(line.line_id.clone(), name(line), self.goods_of(line), erp)
        });
        let others = sale
            .other_lines
            .iter()
            .map(|(name, erp)| ComparedLine::new(None, name, Goods::default(), erp));
        Comparison {
            shop_net_sale: self.balance().net_sale(),
            erp_net_sale: sale
                .books
                .as_ref()
                .map(|books| books.net_sale(sale.is_finished)),
            books: sale.books.clone(),
            lines: ordered.chain(others).collect(),
            payments: sale.payments.clone(),
            differences,
        }
    }

    /// Compares the order with an ERP that has no sale for it. The documents of its `last` known books
    /// outlive the sale.
    #[must_use]
    pub fn compare_without_sale(&self, last: Option<&Books>) -> Comparison {
        let books = last.map(|last| Books {
            total: Decimal::ZERO,
            to_invoice: Decimal::ZERO,
            reversed: Decimal::ZERO,
            documents: last.documents.clone(),
        });
        let invoiced = books
            .as_ref()
            .map_or(Decimal::ZERO, |books| books.net_sale(true));
        let is_missing = !invoiced.is_zero()
            || (self.state.is_in_erp() && !self.should_cancel_as_refunded(Decimal::ZERO));
        Comparison {
            shop_net_sale: self.balance().net_sale(),
            erp_net_sale: Some(invoiced),
            books: books.filter(|books| !books.documents.is_empty()),
            lines: Vec::new(),
            payments: Vec::new(),
            differences: Vec::from_iter(
                is_missing.then(|| Difference::of(DifferenceKind::MissingSale)),
            ),
        }
    }

    fn compare_status(&self, sale: &ErpSale<'_>) -> Option<DifferenceKind> {
        if sale.is_cancelled {
            let is_unsettled = sale.customer_has_goods && !self.balance().is_fully_refunded();
            return is_unsettled.then_some(DifferenceKind::CancelledSale);
        }
        // Any other stop can begin after a parcel has left.
        let has_left_unpaid = self.stop() == Some(Stop::AwaitingPayment) && sale.customer_has_goods;
        match (self.stop(), sale.dispatch) {
            (Some(_), Dispatch::Open) => Some(DifferenceKind::NotStopped),
            (None, Dispatch::Held) => Some(DifferenceKind::NotReleased),
            _ => (has_left_unpaid && sale.books.is_some()).then_some(DifferenceKind::NotStopped),
        }
    }

    fn shortfalls(&self, sale: &ErpSale<'_>) -> Vec<Difference> {
        let mut differences = Vec::new();
        let mut lacking = Vec::new();
        let mut have_come_back = true;
        for (line, erp) in &sale.lines {
            let recorded = self.goods_of(line);
            // Shipments do not list a line without an id, nor more than was ordered at the time.
            let at_least = if line.line_id.is_some() {
                erp.kept()
            } else {
                erp.shipped
            };
            let to_ship = Goods {
                shipped: recorded.shipped.max(at_least),
                ..recorded
            }
            .open();
            let Some(open) = erp.open.filter(|open| *open < to_ship) else {
                continue;
            };
            let due = erp.kept() + to_ship;
            differences.push(Difference::between(
                DifferenceKind::Shortfall,
                Some(name(line)),
                due,
                erp.kept() + open,
            ));
            lacking.push((*line, to_ship - open));
            have_come_back &=
                line.line_id.is_some() && to_ship - open <= erp.returned - recorded.returned;
        }
        // Returned pieces that no shipment lists are settled like any other return.
        if have_come_back && self.refunds_cover(&lacking) {
            Vec::new()
        } else {
            differences
        }
    }

    /// A customer may keep a refunded piece, but does not get one that has not left yet.
    fn excesses(&self, sale: &ErpSale<'_>) -> Vec<Difference> {
        if sale.books.is_none() {
            return Vec::new();
        }
        let excess = |name: &str, most: Decimal, erp: &ErpGoods| {
            (erp.in_the_end() > most).then(|| {
                Difference::between(DifferenceKind::Excess, Some(name), most, erp.in_the_end())
            })
        };
        let ordered = sale.lines.iter().filter_map(|(line, erp)| {
            let goods = self.goods_of(line);
            excess(
                name(line),
                goods.due().max(erp.kept().min(goods.ordered)),
                erp,
            )
        });
        ordered
            .chain(
                sale.other_lines
                    .iter()
                    .filter_map(|(name, erp)| excess(name, Decimal::ZERO, erp)),
            )
            .collect()
    }

    fn compare_net_sale(&self, sale: &ErpSale<'_>) -> Option<Difference> {
        let books = sale.books.as_ref()?;
        let ours = self.balance().net_sale()?;
        // A shop lets staff reduce a refunded order below its refunds, and nothing of that is booked then.
        let ours = if books.documents.is_empty() {
            ours.max(Decimal::ZERO)
        } else {
            ours
        };
        let theirs = books.net_sale(sale.is_finished);
        ((ours - theirs).abs() > books.tolerance(self.order.minor_digits()))
            .then(|| Difference::between(DifferenceKind::NetSale, None, ours, theirs))
    }
}

fn compare_payment(payment: &ComparedPayment) -> Option<Difference> {
    let kind = if payment.shop != payment.erp {
        DifferenceKind::Payment
    } else if !payment.same_customer {
        DifferenceKind::Payer
    } else {
        return None;
    };
    Some(Difference::between(
        kind,
        Some(&payment.name),
        payment.shop,
        payment.erp,
    ))
}

fn name(line: &OrderLine) -> &str {
    line.name
        .as_deref()
        .or(line.sku.as_deref())
        .unwrap_or_default()
}
