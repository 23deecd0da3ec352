//! Compares an order with what the ERP itself reports, never with what was sent to it.
//!
//! The ledger cannot foresee everything that people do in two systems. Whatever it misses shows up
//! here as a [`Difference`]: in status, in goods, in the net sale, in tax or in net paid. A
//! section that the [`Sale`] lacks is not checked, and [`Comparison::covers`] says what was.

use rust_decimal::Decimal;

use crate::ledger::{Books, Ledger, Stop};
use crate::sale::{Dispatch, Sale, Unreported};

mod attribution;
mod documents;
mod goods;
mod money;
mod net_paid;
mod product;
mod result;
mod shipped;
mod tax;
#[cfg(test)]
mod tests;

pub use attribution::{CustomerOrder, attribute};
pub use net_paid::{RecordedPayment, outgoing_left_to_staff};
pub use product::{ReplacedSku, replaced_skus};
pub use result::{
    AttributedMoney, ComparedLine, ComparedPayment, ComparedTax, Comparison, Difference,
    DifferenceKind, Figure, NotBookedYet, ShippedBefore,
};

use goods::GoodsComparison;

/// What a comparison needs besides the ledger and the sale.
#[derive(Clone, Copy, Debug, Default)]
pub struct ComparisonContext<'a> {
    /// For each of the order's items, the product code that the mappings give it. May be empty.
    pub product_codes: &'a [Option<String>],
    /// The SKUs that edits have told the ERP to replace.
    pub replaced_skus: &'a [ReplacedSku],
    /// The order's payments, without those that were booked by hand.
    pub payments: &'a [RecordedPayment],
    /// The ids of the refunds that the service [pays out](crate::booking::BookingOptions::payouts).
    pub payouts: &'a [String],
    /// The sale's unassigned bookings that [count for this order](attribute).
    pub attributed: &'a [AttributedMoney],
    /// The previous comparison. It remembers what the service has booked, which invoices were
    /// posted, and what has shipped.
    pub last: Option<&'a Comparison>,
}

/// Sets an order beside its sale, and lists their differences.
///
/// Both sides must be up to date: the ledger must have the sale's shipments and returns, and all of
/// the order's messages must have reached the ERP.
#[must_use]
pub fn compare(ledger: &Ledger, sale: &Sale, context: &ComparisonContext<'_>) -> Comparison {
    let goods = GoodsComparison::new(ledger, sale, context.product_codes, context.replaced_skus);
    let mut comparison = Comparison::remembering(ledger, context.last);
    comparison.lines = goods.compared_lines();
    if !comparison.lines.is_empty() && !goods.can_judge_every_line() {
        comparison.skipped.push(Figure::Goods);
    }
    if !sale.is_cancelled() && !ledger.state().is_cancelled() {
        comparison.erp_holds = sale.dispatch.map(|dispatch| dispatch == Dispatch::Held);
    }

    let mut losses = Vec::new();
    if goods.has_all_movements() && !sale.lacks(Unreported::Lines) {
        losses = shipped::losses(sale, context.last);
        comparison.shipped_before = shipped::to_remember(sale, &losses);
    }

    if is_only_order_cancelled(ledger, sale) {
        comparison.add_status(DifferenceKind::ActiveSale);

        // The goods differ for that same reason, and are not listed. A lost shipment has another.
        let mut lost = goods.differences(&losses);
        lost.retain(|difference| difference.kind == DifferenceKind::LostShipment);
        comparison.differences.extend(lost);
    } else {
        if let Some(kind) = difference_in_status(ledger, sale) {
            comparison.add_status(kind);
        }
        if ledger.has_outstanding_return() {
            comparison.add_status(DifferenceKind::OutstandingReturn);
        }
        comparison.differences.extend(goods.differences(&losses));
    }

    if let Some(books) = &sale.books {
        let is_finished = is_finished(ledger, sale);
        documents::compare_net_sale(&mut comparison, ledger, books, is_finished);
        tax::compare(&mut comparison, ledger, books);
        documents::find_lost_invoices(&mut comparison, ledger, books, context.last);
    }
    if let Some(money) = &sale.money
        && sale.covers_money_of(ledger)
    {
        money::compare(&mut comparison, ledger, money, sale.books.as_ref(), context);
    }

    comparison
}

/// Compares an order with an ERP that has no sale for it, for example because staff have deleted
/// the sale. `last` is the previous comparison.
///
/// The missing sale is a difference if the order should have a sale, or if the sale's invoices and
/// credit notes do not add up to zero.
#[must_use]
pub fn compare_without_sale(ledger: &Ledger, last: Option<&Comparison>) -> Comparison {
    // Documents outlive their sale, but nothing more is going to be invoiced.
    let last_books = last.and_then(|last| last.books.as_ref());
    let books = Books {
        total: Decimal::ZERO,
        to_invoice: Decimal::ZERO,
        reversed: Decimal::ZERO,
        documents: last_books.map_or_else(Vec::new, |last| last.documents.clone()),
    };
    let erp_net_sale = books.net_sale(true);
    let has_documents = !books.documents.is_empty();

    let mut comparison = Comparison::remembering(ledger, last);
    comparison.erp_net_sale = Some(erp_net_sale);
    comparison.books = has_documents.then_some(books);

    let should_have_sale =
        ledger.state().is_in_erp() && !ledger.should_cancel_as_refunded(Decimal::ZERO);
    if should_have_sale || !erp_net_sale.is_zero() {
        comparison.add_status(DifferenceKind::MissingSale);
    }

    comparison
}

/// Whether the ERP is going to ship too little of any line. Unlike [`compare`], this also says so
/// if a lost shipment is the cause.
#[must_use]
pub fn is_short(ledger: &Ledger, sale: &Sale, product_codes: &[Option<String>]) -> bool {
    !is_only_order_cancelled(ledger, sale)
        && GoodsComparison::new(ledger, sale, product_codes, &[]).is_short()
}

fn is_only_order_cancelled(ledger: &Ledger, sale: &Sale) -> bool {
    ledger.state().is_cancelled() && !sale.is_cancelled()
}

/// Whether no more goods are going to leave. Those of a fully refunded order are held for good.
fn is_finished(ledger: &Ledger, sale: &Sale) -> bool {
    sale.is_finished || ledger.stop() == Some(Stop::Refunded)
}

/// Whether the ERP ships goods that may not ship, holds back goods that may, or has cancelled a
/// sale whose goods the customer still has, or may have.
fn difference_in_status(ledger: &Ledger, sale: &Sale) -> Option<DifferenceKind> {
    if sale.is_cancelled() {
        // After a full refund, the customer may keep the goods.
        if ledger.balance().is_fully_refunded() {
            return None;
        }

        if sale.customer_has_goods() {
            return Some(DifferenceKind::CancelledSale);
        }
        if ledger.state().is_cancelled() || sale.rules_out_goods(ledger) {
            return None;
        }

        // The order cannot follow its sale.
        if sale.has_shipped_goods() || !ledger.shipments().is_empty() {
            return Some(DifferenceKind::CancelledSale);
        }
        return Some(DifferenceKind::UnprovenCancellation);
    }

    let dispatch = sale.dispatch?;
    let stop = ledger.stop();
    if stop.is_some() && dispatch == Dispatch::Open {
        return Some(DifferenceKind::NotStopped);
    }
    if stop.is_none() && dispatch == Dispatch::Held {
        return Some(DifferenceKind::NotReleased);
    }

    // The wait for the first payment begins before the export, so no goods should have left. Any
    // other stop can begin after a shipment.
    if stop == Some(Stop::AwaitingPayment) && sale.customer_has_goods() {
        return Some(DifferenceKind::NotStopped);
    }

    None
}
