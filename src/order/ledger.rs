//! Loads an order's [`Ledger`] from its rows, and from what operators have booked by hand.

use model::ledger::{BookedByHand, Fulfilment, Ledger, RefundEntry, StoredLedger};
use model::order::Order;

use crate::db::{Db, DbError};
use crate::id::{OrderId, TenantId};
use crate::issues::{self, Issue, IssueCode, State};
use crate::money::exact;
use crate::store::order::{self, FIRST_VERSION, OrderRow};
use crate::store::refund::{self, Refund};
use crate::store::shipment::{self, Shipment};
use crate::store::shop::OrderKey;

/// Loads the ledger. This takes several queries, so the caller should hold the order's lock or a
/// snapshot.
pub fn load(db: &mut Db, tenant_id: &TenantId, row: &OrderRow) -> Result<Ledger, DbError> {
    let order = order::whole(db, tenant_id, row)?;
    let shipments = if row.fulfilment == Fulfilment::Open {
        Vec::new()
    } else {
        shipment::read(&shipment::of_orders(db, tenant_id, &[&row.order_id])?)?
    };
    rebuild(db, tenant_id, row, order, shipments)
}

/// Loads the state and the balance, for lists. The lines and shipments of an order can be megabytes.
pub fn load_without_goods(
    db: &mut Db,
    tenant_id: &TenantId,
    row: &OrderRow,
) -> Result<Ledger, DbError> {
    rebuild(db, tenant_id, row, order::read(&row.document)?, Vec::new())
}

fn rebuild(
    db: &mut Db,
    tenant_id: &TenantId,
    row: &OrderRow,
    order: Order,
    shipments: Vec<Shipment>,
) -> Result<Ledger, DbError> {
    let (paid, refunded) = row.paid_and_refunded()?;
    let lowered_lines = serde_json::from_str(row.lowered_lines.as_deref().unwrap_or("[]"))
        .map_err(|_| {
            DbError::Bug(format!(
                "the lowered lines of order {} cannot be read",
                row.order_id
            ))
        })?;
    let mut stored = StoredLedger {
        order,
        refunds: Vec::new(),
        shipments,
        lowered_lines,
        state: row.state(),
        paid,
        returns: row.returned.as_deref().map(order::read).transpose()?,
        fulfilment: row.fulfilment,
        awaits_payment: row.held,
        on_hold: row.on_hold,
        accepted_unpaid: row.accepted_unpaid.as_deref().and_then(exact),
        was_paid_in_full: row.was_paid_in_full,
    };
    let closed = closed_issues(db, tenant_id, row)?;
    let mut without_split = Vec::new();
    if !refunded.is_zero() {
        (stored.refunds, without_split) = load_refunds(db, tenant_id, row, &closed)?;
    }
    let mut ledger = Ledger::from_stored(stored);
    ledger.add_refunds_without_split(without_split);
    count_booked_by_hand(&mut ledger, &closed);
    Ok(ledger)
}

/// Like [`load`], by the order's id.
pub fn find(
    db: &mut Db,
    tenant_id: &TenantId,
    order_id: &OrderId,
) -> Result<Option<Ledger>, DbError> {
    order::find(db, tenant_id, order_id)?
        .map(|row| load(db, tenant_id, &row))
        .transpose()
}

/// Loads a consistent ledger without a lock. `None` if nothing has happened to the order yet.
pub fn load_if_changed(
    db: &mut Db,
    tenant_id: &TenantId,
    order_id: &OrderId,
) -> Result<Option<Ledger>, DbError> {
    let mut loaded = None;
    while let Some(row) =
        order::find(db, tenant_id, order_id)?.filter(|row| row.version > FIRST_VERSION)
    {
        match loaded {
            Some((version, ledger)) if version == row.version => return Ok(Some(ledger)),
            _ => loaded = Some((row.version, load(db, tenant_id, &row)?)),
        }
    }
    Ok(None)
}

fn closed_issues(db: &mut Db, tenant_id: &TenantId, row: &OrderRow) -> Result<Vec<Issue>, DbError> {
    let Some(key) = OrderKey::of(tenant_id, row) else {
        return Ok(Vec::new());
    };
    let all = issues::of_order(db, &key)?.into_iter();
    Ok(all
        .filter(|(_, state)| *state == State::Closed)
        .map(|(issue, _)| issue)
        .collect())
}

/// A refund that a version before 0.3 has stored, with its id.
type RefundWithoutSplit = (Option<String>, Refund);

fn load_refunds(
    db: &mut Db,
    tenant_id: &TenantId,
    row: &OrderRow,
    closed: &[Issue],
) -> Result<(Vec<RefundEntry>, Vec<RefundWithoutSplit>), DbError> {
    let is_deleted_by_hand = |refund_id: &str| {
        let deleted = Issue::refund_deleted(
            &row.channel,
            row.external_order_id.as_deref().unwrap_or_default(),
            refund_id,
        );
        closed.iter().any(|issue| issue.is(&deleted))
    };
    let mut with_split = Vec::new();
    let mut without_split = Vec::new();
    for stored in refund::of_order(db, tenant_id, &row.order_id)? {
        if stored
            .external_refund_id
            .as_deref()
            .is_some_and(is_deleted_by_hand)
        {
            continue;
        }
        let id = Some(stored.refund_id);
        let refund = order::read(&stored.document)?;
        match &stored.split {
            Some(split) => with_split.push(RefundEntry {
                id,
                refund,
                split: order::read(split)?,
            }),
            None => without_split.push((id, refund)),
        }
    }
    Ok((with_split, without_split))
}

/// By closing these issues, an operator has said that their money is booked in the ERP.
pub fn count_booked_by_hand(ledger: &mut Ledger, closed: &[Issue]) {
    let mut bookings = Vec::new();
    for Issue { code, params, .. } in closed {
        let is_same_currency = params.currency.as_ref() == Some(&ledger.order().currency);
        let Some(amount) = params
            .amount
            .as_deref()
            .and_then(exact)
            .filter(|_| is_same_currency)
        else {
            continue;
        };
        match code {
            IssueCode::PaymentMismatch | IssueCode::PaymentNotSent => {
                let paid_at = params.paid_at;
                bookings.push(BookedByHand::Payment { amount, paid_at });
            }
            IssueCode::RefundAwaitingDetails | IssueCode::RefundNotSent => {
                if params.before_payment {
                    bookings.push(BookedByHand::RefundBeforePayment(amount));
                } else {
                    bookings.push(BookedByHand::Refund(amount));
                }
            }
            _ => {}
        }
    }
    ledger.add_booked_by_hand(bookings);
}
