//! Sets a reported sale beside a test order. No staff have touched that sale, so it must be exactly
//! what the messages have asked for.

use connector::erp::DesiredState;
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
    Money,
}

impl Section {
    pub(super) fn is_in(self, sale: &Sale, order: &TestOrder) -> bool {
        match self {
            Section::Status => true,
            Section::Hold => sale.dispatch.is_some(),
            Section::Goods => sale.lines.iter().flatten().any(|line| line.open.is_some()),
            Section::Money => sale.money.is_some() && sale.covers_money_of(&order.ledger),
        }
    }

    /// The section's fields, as the guide names them.
    pub(super) fn fields(self) -> &'static str {
        match self {
            Section::Status => "`status`",
            Section::Hold => "`held`",
            Section::Goods => "`lines` with `open`",
            Section::Money => "`payments`, and the `refunds` or `reversals` that the order has",
        }
    }
}

/// The first thing that is wrong in a sale, as a sentence. A section that is absent is not checked.
pub(super) fn difference(sale: &Sale, order: &TestOrder) -> Option<String> {
    let desired = DesiredState::of(&order.ledger);

    if desired.cancelled && !sale.is_cancelled() {
        return Some("The order is cancelled, but the sale is not.".to_owned());
    }
    if !desired.cancelled && sale.is_cancelled() {
        return Some("The sale is cancelled, but the order is not.".to_owned());
    }
    if desired.cancelled {
        return in_money(sale, order);
    }

    in_hold(sale, &desired)
        .or_else(|| in_goods(sale, &desired))
        .or_else(|| in_net_sale(sale, &desired, order))
        .or_else(|| in_money(sale, order))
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
        // The first product line always has an id, and no rule changes another line.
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
