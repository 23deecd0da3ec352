//! Loads an order's [`Ledger`] from its rows.

use std::collections::BTreeSet;

use diesel::prelude::*;
use diesel::sql_types::{Integer, Text};
use ledger::{
    BookedByHand, Fulfilment, Ledger, RefundBooking, RefundEntry, ReversedPayment, StoredLedger,
};
use model::money::exact;
use model::order::{Order, OrderLine};
use model::refund::RefundedLine;
use model::shipment::ShippedLine;
use rust_decimal::Decimal;

use super::rows::order::booked_by_hand::{ManualBooking, ManualKind, ManualLine};
use super::rows::order::{self, FIRST_VERSION, OrderRow};
use super::rows::payment::Payment;
use super::rows::refund::{self, Refund, RefundRow};
use super::rows::shipment::Shipment;
use crate::db::schema::{order_lines, shipments};
use crate::db::{Db, DbError};
use crate::id::{OrderId, TenantId};
use crate::issues::Issue;
use crate::on_db;

pub use super::rows::payment::standing_payments;

/// Loads an order's whole ledger. This takes several queries, so the caller should hold the order's
/// lock or a database snapshot.
pub fn load(db: &mut Db, tenant_id: &TenantId, row: &OrderRow) -> Result<Ledger, DbError> {
    // An order whose fulfilment is still open has no shipments.
    if row.fulfilment == Fulfilment::Open {
        let order = order::whole(db, tenant_id, row)?;
        return rebuild(db, tenant_id, row, order, Vec::new());
    }

    let (items, shipments) = load_goods(db, tenant_id, &row.order_id)?;
    let order = Order {
        items,
        ..order::read(&row.document)?
    };

    rebuild(db, tenant_id, row, order, shipments)
}

/// An order's lines, and its shipments from the oldest on, in one statement.
fn load_goods(
    db: &mut Db,
    tenant_id: &TenantId,
    order_id: &OrderId,
) -> Result<(Vec<OrderLine>, Vec<Shipment>), DbError> {
    let lines = order_lines::table
        .filter(order_lines::tenant_id.eq(tenant_id))
        .filter(order_lines::order_id.eq(order_id))
        .select((
            "".into_sql::<Text>(),
            order_lines::line_no,
            order_lines::document,
        ));
    let shipments = shipments::table
        .filter(shipments::tenant_id.eq(tenant_id))
        .filter(shipments::order_id.eq(order_id))
        .select((
            shipments::shipment_id,
            0.into_sql::<Integer>(),
            shipments::document,
        ));

    let mut rows: Vec<(String, i32, String)> =
        on_db!(db, |conn| lines.union_all(shipments).load(conn))?;
    rows.sort_unstable();

    let (mut lines, mut shipments) = (Vec::new(), Vec::new());
    for (shipment_id, _, document) in rows {
        if shipment_id.is_empty() {
            lines.push(order::read(&document)?);
        } else {
            shipments.push(order::read(&document)?);
        }
    }
    Ok((lines, shipments))
}

/// Like [`load`], by the order's id. `None` if the order does not exist.
pub fn find(
    db: &mut Db,
    tenant_id: &TenantId,
    order_id: &OrderId,
) -> Result<Option<Ledger>, DbError> {
    let Some(row) = order::find(db, tenant_id, order_id)? else {
        return Ok(None);
    };

    Ok(Some(load(db, tenant_id, &row)?))
}

/// Loads a ledger without its lines and shipments, which can be megabytes. That is enough for the
/// state and the balance, which lists show.
pub fn load_without_goods(
    db: &mut Db,
    tenant_id: &TenantId,
    row: &OrderRow,
) -> Result<Ledger, DbError> {
    let order_without_lines = order::read(&row.document)?;
    rebuild(db, tenant_id, row, order_without_lines, Vec::new())
}

/// Loads a consistent ledger without a lock. `None` if the order does not exist, or if nothing has
/// happened to it since it was created.
///
/// Loading takes several queries, and the order may change between them. So the order's version is
/// read again afterwards, and the loading is repeated until the version has stayed the same.
pub(crate) fn load_if_changed(
    db: &mut Db,
    tenant_id: &TenantId,
    order_id: &OrderId,
) -> Result<Option<Ledger>, DbError> {
    let mut last_load = None;

    loop {
        let Some(row) = order::find(db, tenant_id, order_id)? else {
            return Ok(None);
        };
        if row.version <= FIRST_VERSION {
            return Ok(None);
        }

        if let Some((loaded_version, ledger)) = last_load
            && loaded_version == row.version
        {
            return Ok(Some(ledger));
        }

        last_load = Some((row.version, load(db, tenant_id, &row)?));
    }
}

/// Builds a ledger from an order's row, content and shipments. It loads the refunds, and adds the
/// money that was booked by hand.
fn rebuild(
    db: &mut Db,
    tenant_id: &TenantId,
    row: &OrderRow,
    order: Order,
    shipments: Vec<Shipment>,
) -> Result<Ledger, DbError> {
    let (paid, refunded) = row.paid_and_refunded()?;
    let manual_bookings = row.manual_bookings()?;

    // Most orders have no refunds, and the sum in the row saves them a query.
    let refunds = if refunded.is_zero() {
        LoadedRefunds::default()
    } else {
        load_refunds(db, tenant_id, row, &manual_bookings)?
    };

    let mut reversals = Vec::new();
    let mut withdrawn_payments = Vec::new();
    for stored in row.stored_reversals()? {
        if stored.is_withdrawal {
            withdrawn_payments.push(stored.entry()?);
        } else {
            reversals.push(stored.entry()?);
        }
    }

    let mut ledger = Ledger::from_stored(StoredLedger {
        order,
        state: row.state(),
        paid,
        reversals,
        withdrawn_payments,
        refunds: refunds.with_split,
        reduced_lines: read_reduced_lines(row)?,
        shipments,
        returns: row.returned.as_deref().map(order::read).transpose()?,
        fulfilment: row.fulfilment,
        awaits_payment: row.held,
        on_hold: row.on_hold,
        accepted_unpaid: row.accepted_unpaid.as_deref().and_then(exact),
        was_paid_in_full: row.was_paid_in_full,
    });
    ledger.add_refunds_without_split(refunds.without_split);
    count_booked_by_hand(&mut ledger, &manual_bookings);

    Ok(ledger)
}

/// The ids of the lines that edits have reduced after the payment. The row has them as a JSON
/// array.
fn read_reduced_lines(row: &OrderRow) -> Result<BTreeSet<String>, DbError> {
    let Some(json) = &row.reduced_lines else {
        return Ok(BTreeSet::new());
    };

    serde_json::from_str(json).map_err(|_| {
        DbError::Bug(format!(
            "the lowered lines of order {} cannot be read",
            row.order_id
        ))
    })
}

/// An order's stored refunds.
#[derive(Default)]
struct LoadedRefunds {
    /// The refunds whose split into credit, repayment and waived money is stored.
    with_split: Vec<RefundEntry>,
    /// The refunds whose row has no split, each with its id. The ledger splits them.
    without_split: Vec<(Option<String>, Refund)>,
}

/// Loads the order's refunds, except those that were deleted by hand.
fn load_refunds(
    db: &mut Db,
    tenant_id: &TenantId,
    row: &OrderRow,
    manual_bookings: &[ManualBooking],
) -> Result<LoadedRefunds, DbError> {
    let mut refunds = LoadedRefunds::default();

    for stored in refund::of_order(db, tenant_id, &row.order_id)? {
        if was_deleted_by_hand(&stored, row, manual_bookings) {
            continue;
        }

        let id = Some(stored.refund_id);
        let refund = order::read(&stored.document)?;
        match &stored.split {
            Some(split) => {
                let split = order::read(split)?;
                refunds.with_split.push(RefundEntry {
                    id,
                    refund,
                    split,
                    booking: None,
                });
            }
            None => refunds.without_split.push((id, refund)),
        }
    }

    Ok(refunds)
}

/// Whether the shop has deleted this refund, and staff have undone it in the ERP.
fn was_deleted_by_hand(refund: &RefundRow, order: &OrderRow, bookings: &[ManualBooking]) -> bool {
    let Some(external_refund_id) = &refund.external_refund_id else {
        return false;
    };

    let external_order_id = order.external_order_id.as_deref().unwrap_or_default();
    let deletion = Issue::refund_deleted(&order.channel, external_order_id, external_refund_id);
    bookings
        .iter()
        .any(|booking| booking.subject == deletion.subject)
}

/// The payments that make up what a ledger counts as paid, oldest first. One that was booked by
/// hand comes last.
pub fn payments(
    db: &mut Db,
    tenant_id: &TenantId,
    order_id: &OrderId,
    ledger: &Ledger,
) -> Result<Vec<ReversedPayment>, DbError> {
    let mut payments = Vec::new();
    for stored in standing_payments(db, tenant_id, order_id, ledger)? {
        let payment: Payment = order::read(&stored.document)?;
        payments.push(ReversedPayment {
            id: Some(stored.payment_id),
            reference: stored.reference,
            amount: payment.amount,
        });
    }

    let recorded: Decimal = payments.iter().map(|payment| payment.amount).sum();
    if ledger.paid() > recorded {
        payments.push(ReversedPayment {
            id: None,
            reference: None,
            amount: ledger.paid() - recorded,
        });
    }

    Ok(payments)
}

/// Adds to the ledger the payment and the refunds that were booked by hand, except the refunds that
/// staff have reversed since.
pub fn count_booked_by_hand(ledger: &mut Ledger, bookings: &[ManualBooking]) {
    let currency = &ledger.order().currency;
    let money: Vec<BookedByHand> = bookings
        .iter()
        .filter(|booking| {
            booking.kind == ManualKind::Payment || booking.is_standing_refund(bookings)
        })
        .filter_map(|booking| money_of(booking, currency))
        .collect();

    ledger.add_booked_by_hand(money);
}

/// Notes in the lines of a refund that is about to be booked by hand which of their pieces have come
/// back. The refund is counted anew at each load, and must not take a later return for its own.
pub fn note_returned_pieces(lines: &mut [ManualLine], ledger: &Ledger) {
    for line in lines {
        let ordered = ledger.order().line(&line.line_id);
        let outstanding = ordered.map(|ordered| ledger.goods_of(ordered).outstanding_return());

        let returned = exact(&line.qty).min(outstanding).unwrap_or_default();
        line.returned = Some(returned.normalize().to_string());
    }
}

/// Notes in `bookings` how much of each refund the ledger counts as unreturned, so that the next load
/// counts the same.
pub fn note_unreturned_money(bookings: &mut [ManualBooking], ledger: &Ledger) {
    let refunds = ledger.refunds().iter();
    for refund in refunds.filter_map(|entry| entry.booking.as_ref()) {
        let amount = refund.unreturned.normalize();
        for stored in bookings
            .iter_mut()
            .filter(|one| one.subject == refund.subject)
        {
            stored.unreturned = (!amount.is_zero()).then(|| amount.to_string());
        }
    }
}

/// What a booking adds to the balance. `None` if it has no amount in the order's `currency`.
fn money_of(booking: &ManualBooking, currency: &str) -> Option<BookedByHand> {
    if booking.currency.as_deref() != Some(currency) {
        return None;
    }

    let amount = exact(booking.amount.as_deref()?)?;
    let paid_at = booking.paid_at;

    match booking.kind {
        ManualKind::Payment => Some(BookedByHand::Payment { amount, paid_at }),
        ManualKind::Refund | ManualKind::RefundBeforePayment => Some(BookedByHand::Refund {
            amount,
            items: booking.lines.iter().filter_map(refunded_line).collect(),
            returns: booking.lines.iter().map(returned_line).collect(),
            is_before_payment: booking.kind == ManualKind::RefundBeforePayment,
            booking: RefundBooking {
                subject: booking.subject.clone(),
                is_return_confirmed: booking.return_confirmed,
                unreturned: booking
                    .unreturned
                    .as_deref()
                    .and_then(exact)
                    .unwrap_or_default(),
            },
        }),
        // A deleted refund is left out when the refunds are loaded.
        ManualKind::RefundDeletion => None,
    }
}

fn refunded_line(line: &ManualLine) -> Option<RefundedLine> {
    Some(RefundedLine {
        line_id: line.line_id.clone(),
        qty: exact(&line.qty)?,
        amount: Some(exact(&line.amount)?),
    })
}

fn returned_line(line: &ManualLine) -> Option<ShippedLine> {
    Some(ShippedLine {
        line_id: line.line_id.clone(),
        qty: exact(line.returned.as_deref()?)?,
    })
}

#[cfg(test)]
mod tests {
    use ledger::{LedgerEvent, StateEvent};
    use model::body::Body;

    use super::*;

    fn parse<T: Body>(text: &str) -> T {
        T::parse(&model::json::parse(text.as_bytes()).unwrap()).unwrap()
    }

    #[test]
    fn a_refund_booked_by_hand_is_for_no_later_return() {
        let order = parse(
            r#"{"customerId":"c","currency":"EUR","totals":{"gross":"30"},"items":[
            {"lineId":"1","sku":"MUG","qty":3,"total":"30"}]}"#,
        );
        let two_mugs =
            r#"{"orderId":"o","externalShipmentId":"s","items":[{"lineId":"1","qty":2}]}"#;
        let one_mug = r#"{"latest":"r","items":[{"lineId":"1","qty":1}]}"#;

        let exported = Ledger::new(order).apply(&LedgerEvent::State(StateEvent::Exported));
        let shipped = exported
            .unwrap()
            .apply(&LedgerEvent::Shipped(parse(two_mugs)))
            .unwrap();
        let returned = shipped
            .apply(&LedgerEvent::Returned(parse(one_mug)))
            .unwrap();

        // The ledger at the booking, and then the mugs that are open and outstanding after the return.
        for (at_booking, expected) in [(&shipped, [0, 1]), (&returned, [1, 0])] {
            let mut booking: ManualBooking = serde_json::from_str(
                r#"{"kind":"refund","subject":"7","amount":"10","currency":"EUR","paid_at":null,
                "lines":[{"line_id":"1","qty":"1","amount":"10"}]}"#,
            )
            .unwrap();
            note_returned_pieces(&mut booking.lines, at_booking);

            let mut loaded = returned.clone();
            count_booked_by_hand(&mut loaded, &[booking]);

            let mugs = loaded.goods_of(&loaded.order().items[0]);
            assert_eq!(
                [mugs.open(), mugs.outstanding_return()],
                expected.map(Decimal::from)
            );
        }
    }
}
