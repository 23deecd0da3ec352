//! Sets a reported sale beside a test order. No staff have touched that sale, so it must be exactly
//! what the messages have asked for.

use connector::erp::DesiredState;
use ledger::comparison::{Comparison, ComparisonContext, DifferenceKind, Figure, compare};
use ledger::sale::{Dispatch, Sale, Unreported};
use ledger::tolerance;
use rust_decimal::Decimal;

use super::test_order::TestOrder;

/// The part of a report in which a rule sees its effect.
#[derive(Clone, Copy)]
pub(super) enum Section {
    Status,
    Hold,
    Goods,
    Product,
    Money,
    Refunds,
    Tax,
}

impl Section {
    pub(super) fn is_in(self, sale: &Sale, order: &TestOrder) -> bool {
        match self {
            Section::Status => true,
            Section::Hold => sale.dispatch.is_some(),
            Section::Goods => sale.lines.iter().flatten().any(|line| line.open.is_some()),
            Section::Money => sale.money.is_some() && sale.covers_money_of(&order.ledger),
            Section::Refunds => sale.money.is_some() && !sale.lacks(Unreported::Refunds),
            Section::Tax => comparison(sale, order).covers(Figure::Tax),
            Section::Product => {
                let line = order.first_product_line();
                let mut sold_lines = sale.lines.iter().flatten();
                sold_lines.any(|sold| sold.line_id == line.line_id && sold.sku == line.sku)
            }
        }
    }

    /// The section's fields, as the guide names them.
    pub(super) fn fields(self) -> &'static str {
        match self {
            Section::Status => "`status`",
            Section::Hold => "`held`",
            Section::Goods => "`lines` with `open`",
            Section::Money => "`payments`, and the `refunds` or `reversals` that the order has",
            Section::Refunds => "`payments` and `refunds`",
            Section::Tax => {
                "`toInvoice` and the `taxes` of an invoice, which --staff lets you make"
            }
            Section::Product => "`lines` that have the order's `lineId` and `sku`",
        }
    }
}

/// The first thing that is wrong in a sale, as a sentence. A section that is absent is not checked.
pub(super) fn difference(sale: &Sale, order: &TestOrder) -> Option<String> {
    let desired = DesiredState::of(&order.ledger);

    if desired.cancelled && !sale.is_cancelled() {
        return Some("The order is cancelled, but the sales order isn't.".to_owned());
    }
    if !desired.cancelled && sale.is_cancelled() {
        return Some("The sales order is cancelled, but the order isn't.".to_owned());
    }
    if desired.cancelled {
        return in_money(sale, order);
    }

    in_hold(sale, &desired)
        .or_else(|| in_goods(sale, &desired))
        .or_else(|| in_removed_lines(sale, order))
        .or_else(|| in_products(sale, order))
        .or_else(|| in_net_sale(sale, &desired, order))
        .or_else(|| in_tax(sale, order))
        .or_else(|| in_money(sale, order))
}

/// What the service would make of the sale.
fn comparison(sale: &Sale, order: &TestOrder) -> Comparison {
    let context = ComparisonContext {
        replaced_skus: &order.replaced_skus,
        ..ComparisonContext::default()
    };

    compare(&order.ledger, sale, &context)
}

fn in_hold(sale: &Sale, desired: &DesiredState) -> Option<String> {
    let sentence = match sale.dispatch? {
        Dispatch::Open if !desired.may_ship => "The goods may not ship, but `held` is false.",
        Dispatch::Held if desired.may_ship => "The goods may ship, but `held` is true.",
        _ => return None,
    };

    Some(sentence.to_owned())
}

fn in_goods(sale: &Sale, desired: &DesiredState) -> Option<String> {
    if sale.unreported.contains(&Unreported::Lines) {
        return None;
    }
    let lines = sale.lines.as_ref()?;

    for wanted in &desired.lines {
        // No rule changes a line that has no id.
        let Some(line_id) = &wanted.line_id else {
            continue;
        };

        let by_id = lines.iter().find(|line| line.line_id == wanted.line_id);
        let mut without_id = lines.iter().filter(|line| line.line_id.is_none());
        let Some(line) = by_id.or_else(|| without_id.find(|line| line.sku == wanted.sku)) else {
            return Some(format!("`lines` lacks the line '{line_id}'."));
        };

        if line.open.is_some() && line.qty != wanted.qty {
            return Some(format!(
                "The line '{line_id}' is to ship {} in total, but its `shipped` and `open` come to {}.",
                wanted.qty.normalize(),
                line.qty.normalize()
            ));
        }
    }

    None
}

fn in_removed_lines(sale: &Sale, order: &TestOrder) -> Option<String> {
    let content = order.ledger.order();
    let matched = sale.match_lines(content, &[]);

    for sold in sale.lines.as_ref()? {
        let was_removed = order.replaced_skus.iter().any(|(line_id, sku)| {
            let names_it = match &sold.line_id {
                Some(sold_id) => sold_id == line_id,
                None => sold.sku.as_ref() == Some(sku),
            };
            names_it && content.line(line_id).is_none()
        });

        // A line without an id may be the order's other line with that product.
        let is_still_ordered = matched.iter().any(|line| line.sold == Some(sold));
        let open = sold.open.unwrap_or_default();
        if was_removed && !is_still_ordered && open > Decimal::ZERO {
            return Some(format!(
                "A line was removed from the order, but its `open` is still {}.",
                open.normalize()
            ));
        }
    }

    None
}

fn in_products(sale: &Sale, order: &TestOrder) -> Option<String> {
    let mut lines = comparison(sale, order).lines.into_iter();
    let old_sku = lines.find_map(|line| line.replaced_sku)?;

    Some(format!(
        "The amendment has replaced the product '{old_sku}', but its line still has that `sku`."
    ))
}

fn in_tax(sale: &Sale, order: &TestOrder) -> Option<String> {
    let mut differences = comparison(sale, order).differences.into_iter();
    let tax = differences.find(|difference| difference.kind == DifferenceKind::Tax)?;

    Some(format!(
        "The tax at {} % is {}, but the `taxes` of the documents come to {}.",
        tax.name?, tax.shop?, tax.erp?
    ))
}

fn in_net_sale(sale: &Sale, desired: &DesiredState, order: &TestOrder) -> Option<String> {
    let (books, wanted) = (sale.books.as_ref()?, desired.net_sale?);

    // What is still to be invoiced is rounded like one more document.
    let minor_unit = order.ledger.order().minor_unit();
    let rounding = tolerance::net_sale(minor_unit, books.documents.len() + 1);
    if (books.total - wanted).abs() <= rounding {
        return None;
    }

    Some(format!(
        "The net sale is {}, but `documents` and `toInvoice` come to {}.",
        wanted.normalize(),
        books.total.normalize()
    ))
}

fn in_money(sale: &Sale, order: &TestOrder) -> Option<String> {
    let bookings = &sale.money.as_ref()?.bookings;

    // After a lost response, the service looks for the money under its identity.
    let mut references = bookings.iter().filter_map(|one| one.number.as_ref());
    if let Some(unknown) = references.find(|name| !order.identities.contains(name)) {
        return Some(format!(
            "The report lists money as '{unknown}', which is not the identity of any that was sent."
        ));
    }

    let wanted = order.ledger.balance().net_paid();
    let reported: Decimal = bookings.iter().map(|booking| booking.amount).sum();
    if reported == wanted || !sale.covers_money_of(&order.ledger) {
        return None;
    }

    Some(format!(
        "Net paid is {}, but `payments` less `refunds` and `reversals` come to {}.",
        wanted.normalize(),
        reported.normalize()
    ))
}
