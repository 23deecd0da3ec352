//! Loads an order's [`Ledger`] from its rows, and stores how its money is split.

use std::collections::BTreeSet;

use diesel::prelude::*;
use diesel::sql_types::{Integer, Text};
use ledger::{Fulfilment, Ledger, RefundEntry, ReversedPayment, StoredLedger};
use model::body::Body;
use model::money::exact;
use model::order::{Order, OrderLine};
use rust_decimal::Decimal;

use super::rows::correction::{self, CorrectionKind};
use super::rows::manual_booking::{self, ManualBooking, ManualKind, ManualRow};
use super::rows::order::{self, FIRST_VERSION, OrderRow};
use super::rows::payment::Payment;
use super::rows::refund;
use super::rows::shipment::Shipment;
use crate::db::schema::{order_lines, shipments};
use crate::db::{Db, DbError};
use crate::id::{OrderId, TenantId};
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

/// Builds a ledger from an order's row, content and shipments. It loads the rows of its money.
fn rebuild(
    db: &mut Db,
    tenant_id: &TenantId,
    row: &OrderRow,
    order: Order,
    shipments: Vec<Shipment>,
) -> Result<Ledger, DbError> {
    let (paid, refunded) = row.paid_and_refunded()?;
    let by_hand = manual_booking::of_order(db, tenant_id, row)?;
    let paid_by_hand = counted_payment(&by_hand).and_then(|stored| stored.split.as_deref());

    // Most orders have no refunds, and their row saves them a query. A repeat has a correction.
    let refunds = if refunded.is_zero() && !row.has_corrections {
        Vec::new()
    } else {
        load_refunds(db, tenant_id, row, &by_hand)?
    };

    let mut reversals = Vec::new();
    let mut withdrawn_payments = Vec::new();
    for stored in correction::of_order(db, tenant_id, row)? {
        match stored.kind {
            CorrectionKind::Reversal => reversals.extend(stored.reversal()?),
            CorrectionKind::Withdrawal => withdrawn_payments.extend(stored.reversal()?),
            // The refund's own row has the latest answer.
            CorrectionKind::Return | CorrectionKind::Repeat => {}
        }
    }

    Ok(Ledger::from_stored(StoredLedger {
        order,
        state: row.state(),
        paid,
        paid_by_hand: paid_by_hand.map(order::read).transpose()?,
        reversals,
        withdrawn_payments,
        refunds,
        reduced_lines: read_reduced_lines(row)?,
        shipments,
        returns: row.returned.as_deref().map(order::read).transpose()?,
        fulfilment: row.fulfilment,
        awaits_payment: row.held,
        on_hold: row.on_hold,
        accepted_unpaid: row.accepted_unpaid.as_deref().and_then(exact),
        was_paid_in_full: row.was_paid_in_full,
    }))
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

/// The row of the payment that was booked by hand, if that counts in the balance.
fn counted_payment(by_hand: &[ManualRow]) -> Option<&ManualRow> {
    let mut rows = by_hand.iter();
    rows.find(|row| row.booking.kind == ManualKind::Payment && row.split.is_some())
}

/// The rows of the refunds that were booked by hand and count in the balance.
fn counted_refunds(by_hand: &[ManualRow]) -> impl Iterator<Item = &ManualRow> {
    by_hand.iter().filter(|row| {
        row.booking.kind != ManualKind::Payment && row.split.is_some() && !row.booking.is_withdrawn
    })
}

/// Loads the refunds that are not withdrawn, oldest first, whoever has booked them.
fn load_refunds(
    db: &mut Db,
    tenant_id: &TenantId,
    row: &OrderRow,
    by_hand: &[ManualRow],
) -> Result<Vec<RefundEntry>, DbError> {
    let read_split = |split: Option<&str>| order::read(split.unwrap_or_default());
    let mut dated = Vec::new();

    for stored in refund::of_order(db, tenant_id, &row.order_id)? {
        let entry = RefundEntry {
            id: Some(stored.refund_id),
            refund: order::read(&stored.document)?,
            split: read_split(stored.split.as_deref())?,
            booking: None,
        };
        dated.push((stored.created_at, entry));
    }

    for stored in counted_refunds(by_hand) {
        if let Some((refund, booking)) = stored.booking.as_refund(&row.currency) {
            let entry = RefundEntry {
                id: None,
                refund,
                split: read_split(stored.split.as_deref())?,
                booking: Some(booking),
            };
            dated.push((stored.created_at, entry));
        }
    }

    dated.sort_by_key(|(created_at, _)| *created_at);
    Ok(dated.into_iter().map(|(_, entry)| entry).collect())
}

/// Stores what a step from `before` to `after` has changed in the money that a locked order already
/// had. Reducing the order turns a credit into a repayment, and an answer says how a refund's money
/// went back.
pub(super) fn save_splits(
    db: &mut Db,
    tenant_id: &TenantId,
    row: &OrderRow,
    before: &Ledger,
    after: &Ledger,
) -> Result<(), DbError> {
    if before.paid_by_hand() == after.paid_by_hand()
        && after.refunds().starts_with(before.refunds())
        && before.repeats() == after.repeats()
    {
        return Ok(());
    }

    for stored in refund::of_order(db, tenant_id, &row.order_id)? {
        if let Some(entry) = after.recorded_refund(&stored.refund_id) {
            refund::save_split(db, &stored, &entry.split)?;

            let old = before.recorded_refund(&stored.refund_id);
            if old.is_some_and(|old| old.refund != entry.refund) {
                refund::replace(db, &stored, &entry.refund)?;
            }
        }
    }

    let by_hand = manual_booking::of_order(db, tenant_id, row)?;
    if let Some((stored, payment)) = counted_payment(&by_hand).zip(after.paid_by_hand()) {
        manual_booking::save(db, tenant_id, stored, &stored.booking, &payment.to_json())?;
    }

    let entries = after.refunds().iter();
    let entries = entries.filter_map(|entry| Some((entry.booking.as_ref()?, &entry.split)));
    for (stored, (known, split)) in counted_refunds(&by_hand).zip(entries) {
        let booking = ManualBooking {
            unreturned: (!known.unreturned.is_zero()).then(|| known.unreturned.to_string()),
            ..stored.booking.clone()
        };
        manual_booking::save(db, tenant_id, stored, &booking, &split.to_json())?;
    }
    Ok(())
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
