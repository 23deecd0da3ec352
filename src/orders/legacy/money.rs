//! Gives a row and a split to the money that versions up to 1.1 stored without them.
//!
//! The migration `money_rows` has parked each order's arrays of manual bookings and of reversals in
//! one row. Version 1.1 split those bookings, and the refunds of versions 0.1 and 0.2, whenever it
//! loaded the order. That result is stored here. No version changes, so nothing is sent.

use std::collections::BTreeSet;

use chrono::TimeDelta;
use diesel::prelude::*;
use ledger::{Ledger, RefundEntry, StoredLedger, UnsplitBooking};
use model::body::Body;
use model::money::exact;
use model::shipment::ShippedLine;
use rust_decimal::Decimal;
use serde::Deserialize;
use serde::de::DeserializeOwned;

use crate::connections::shop::OrderKey;
use crate::db::schema::{corrections, issues, orders, refunds};
use crate::db::{Db, DbError, Timestamp};
use crate::id::{ClientId, OperationId, OrderId, TenantId};
use crate::issues::IssueCode;
use crate::on_db;
use crate::orders::rows::correction::{self, CorrectionKind, CorrectionRow};
use crate::orders::rows::manual_booking::{
    self, ManualBooking, ManualKind, ManualLine, subject_of_deletion,
};
use crate::orders::rows::order::{self, OrderRow};
use crate::orders::rows::refund::{self, RefundRow};
use crate::orders::rows::{Author, payment};
use crate::orders::{booked_by_hand, stored_ledger};

/// An element of the array `orders.reversals`.
#[derive(Deserialize)]
struct OldReversal {
    payment_id: Option<String>,
    client_id: ClientId,
    operation_id: OperationId,
    document: String,
    created_at: Timestamp,
    #[serde(default)]
    is_withdrawal: bool,
}

/// An element of the array `orders.booked_by_hand`.
#[derive(Deserialize)]
struct OldBooking {
    kind: String,
    subject: String,
    amount: Option<String>,
    currency: Option<String>,
    paid_at: Option<Timestamp>,
    #[serde(default)]
    lines: Vec<OldLine>,
    #[serde(default)]
    return_confirmed: bool,
    unreturned: Option<String>,
}

#[derive(Deserialize)]
struct OldLine {
    #[serde(flatten)]
    line: ManualLine,
    /// How much had come back when the refund was booked.
    returned: Option<String>,
}

/// An [`OldBooking`] with its date.
struct Booking {
    new: ManualBooking,
    /// What it adds to the ledger, if anything.
    money: Option<UnsplitBooking>,
    raised_at: Timestamp,
}

/// Converts the money of a tenant. `has_stale_sums` says that the database is from before version
/// 1.0, whose upgrade counted the manual bookings once before their orders were next loaded.
pub(in crate::orders) fn convert(
    db: &mut Db,
    tenant_id: &TenantId,
    has_stale_sums: bool,
) -> Result<(), DbError> {
    convert_reversals(db, tenant_id)?;

    let unsplit: Vec<OrderId> = on_db!(&mut *db, |conn| refunds::table
        .filter(refunds::tenant_id.eq(tenant_id))
        .filter(refunds::split.is_null())
        .select(refunds::order_id)
        .load(conn))?;

    for order_id in BTreeSet::from_iter(unsplit) {
        if let Some(row) = order::lock(db, tenant_id, &order_id)? {
            convert_order(db, tenant_id, &row, has_stale_sums)?;
        }
    }
    Ok(())
}

fn convert_reversals(db: &mut Db, tenant_id: &TenantId) -> Result<(), DbError> {
    let parked = corrections::table
        .filter(corrections::tenant_id.eq(tenant_id))
        .filter(corrections::number.eq(0));
    let arrays: Vec<(OrderId, String)> = on_db!(&mut *db, |conn| diesel::delete(parked)
        .returning((corrections::order_id, corrections::document))
        .load(conn))?;

    for (order_id, array) in arrays {
        for (number, old) in (1..).zip(read::<OldReversal>(&array, &order_id)?) {
            let kind = if old.is_withdrawal {
                CorrectionKind::Withdrawal
            } else {
                CorrectionKind::Reversal
            };
            let row = CorrectionRow {
                tenant_id: tenant_id.clone(),
                order_id: order_id.clone(),
                number,
                kind,
                target: old.payment_id,
                client_id: old.client_id,
                operation_id: old.operation_id,
                document: old.document,
                created_at: old.created_at,
            };
            correction::insert(db, row)?;
        }
    }
    Ok(())
}

fn read<T: DeserializeOwned>(array: &str, order_id: &OrderId) -> Result<Vec<T>, DbError> {
    serde_json::from_str(array)
        .map_err(|_| DbError::Bug(format!("the money of order {order_id} cannot be read")))
}

fn convert_order(
    db: &mut Db,
    tenant_id: &TenantId,
    row: &OrderRow,
    has_stale_sums: bool,
) -> Result<(), DbError> {
    let bookings = take_bookings(db, tenant_id, row)?;
    let sent = refund::of_order(db, tenant_id, &row.order_id)?;

    // Refunds without a split can't be loaded, and either of these columns would load them.
    let mut without_refunds = row.clone();
    "0".clone_into(&mut without_refunds.refunded_amount);
    without_refunds.has_corrections = false;
    let mut stored = stored_ledger::load(db, tenant_id, &without_refunds)?.into_stored();
    for old in correction::of_order(db, tenant_id, row)? {
        if old.kind == CorrectionKind::Withdrawal {
            stored.withdrawn_payments.extend(old.reversal()?);
        } else {
            stored.reversals.extend(old.reversal()?);
        }
    }

    if has_stale_sums {
        stored.paid = split(stored.clone(), &sent, &bookings)?.paid();
    }
    let ledger = split(stored, &sent, &bookings)?;

    for stored in &sent {
        if let Some(entry) = ledger.refund(&stored.refund_id) {
            let mut split = entry.split.clone();
            split.is_inferred = stored.split.is_none();
            refund::save_split(db, stored, &split)?;
        }
    }

    let newest = sent.last().map_or(row.created_at, |last| last.created_at);
    insert_bookings(db, tenant_id, row, &ledger, bookings, newest)?;

    let order = orders::table.find((tenant_id, &row.order_id));
    let sums = (
        orders::paid_amount.eq(ledger.paid().normalize().to_string()),
        orders::refunded_amount.eq(ledger.balance().refunded.normalize().to_string()),
        orders::held.eq(ledger.awaits_payment()),
        orders::was_paid_in_full.eq(ledger.was_paid_in_full()),
    );
    on_db!(db, |conn| diesel::update(order).set(sums).execute(conn))?;
    Ok(())
}

/// Deletes an order's parked row and returns its payments and refunds. A refund whose deletion was
/// booked by hand is withdrawn.
fn take_bookings(
    db: &mut Db,
    tenant_id: &TenantId,
    row: &OrderRow,
) -> Result<Vec<Booking>, DbError> {
    let parked = refunds::table.find((tenant_id, format!("parked/{}", row.order_id)));
    let array: Option<String> = on_db!(&mut *db, |conn| diesel::delete(parked)
        .returning(refunds::document)
        .get_result(conn)
        .optional())?;
    let old: Vec<OldBooking> = read(array.as_deref().unwrap_or("[]"), &row.order_id)?;

    let key = OrderKey::of_issues(tenant_id, row);
    let raised: Vec<(IssueCode, String, Timestamp)> = on_db!(&mut *db, |conn| issues::table
        .filter(issues::tenant_id.eq(tenant_id))
        .filter(issues::channel.eq(&key.channel))
        .filter(issues::external_order_id.eq(&key.external_order_id))
        .select((issues::code, issues::subject, issues::created_at))
        .load(conn))?;

    let mut bookings = Vec::new();
    for booking in &old {
        // Many issues share the empty subject of a payment's.
        let issue = raised.iter().find(|(code, subject, _)| {
            *subject == booking.subject && (!subject.is_empty() || code.is_unrecorded_payment())
        });
        let raised_at = issue.map_or(row.created_at, |(.., at)| *at);

        let kind = match booking.kind.as_str() {
            "payment" => ManualKind::Payment,
            "refund_before_payment" => ManualKind::RefundBeforePayment,
            "refund_deletion" => {
                if let Some(id) =
                    booked_by_hand::sent_refund_of(db, tenant_id, row, &booking.subject)?
                {
                    refund::withdraw(db, tenant_id, &id, raised_at)?;
                }
                continue;
            }
            _ => ManualKind::Refund,
        };

        let deletion = subject_of_deletion(&booking.subject);
        let new = ManualBooking {
            kind,
            subject: booking.subject.clone(),
            amount: booking.amount.clone(),
            currency: booking.currency.clone(),
            at: booking.paid_at.unwrap_or(raised_at),
            lines: booking.lines.iter().map(|old| old.line.clone()).collect(),
            return_confirmed: booking.return_confirmed,
            unreturned: booking.unreturned.clone(),
            is_withdrawn: old.iter().any(|other| other.subject == deletion),
        };
        let money = money_of(booking, &new, &row.currency);
        bookings.push(Booking {
            new,
            money,
            raised_at,
        });
    }
    Ok(bookings)
}

fn money_of(old: &OldBooking, new: &ManualBooking, currency: &str) -> Option<UnsplitBooking> {
    if new.kind == ManualKind::Payment {
        return Some(UnsplitBooking::Payment {
            amount: new.amount_in(currency)?,
            paid_at: new.at,
            is_date_known: old.paid_at.is_some(),
        });
    }
    if new.is_withdrawn {
        return None;
    }

    let returns = old.lines.iter().map(|old| {
        Some(ShippedLine {
            line_id: old.line.line_id.clone(),
            qty: exact(old.returned.as_deref()?)?,
        })
    });
    let (refund, booking) = new.as_refund(currency)?;
    Some(UnsplitBooking::Refund {
        refund: Box::new(refund),
        booking,
        returns: returns.collect(),
    })
}

/// The ledger that version 1.1 loaded.
fn split(
    mut stored: StoredLedger,
    sent: &[RefundRow],
    bookings: &[Booking],
) -> Result<Ledger, DbError> {
    let mut unsplit = Vec::new();
    for row in sent {
        let (id, refund) = (Some(row.refund_id.clone()), order::read(&row.document)?);
        match &row.split {
            Some(split) => stored.refunds.push(RefundEntry {
                id,
                refund,
                split: order::read(split)?,
                booking: None,
            }),
            None => unsplit.push((id, refund)),
        }
    }

    let mut ledger = Ledger::from_stored(stored);
    ledger.add_refunds_without_split(unsplit);
    ledger.add_unsplit_bookings(
        bookings
            .iter()
            .filter_map(|one| one.money.clone())
            .collect(),
    );
    Ok(ledger)
}

/// Inserts the bookings with the splits that they have in the `ledger`. They are created after
/// `newest` and in the ledger's sequence, on which the tax of each credit depends.
fn insert_bookings(
    db: &mut Db,
    tenant_id: &TenantId,
    row: &OrderRow,
    ledger: &Ledger,
    mut bookings: Vec<Booking>,
    mut newest: Timestamp,
) -> Result<(), DbError> {
    let mut recorded = Decimal::ZERO;
    for stored in payment::standing_payments(db, tenant_id, &row.order_id, ledger)? {
        recorded += order::read::<payment::Payment>(&stored.document)?.amount;
    }

    // Only the order's sum knew how much of the payment counted.
    let mut paid_by_hand = ledger.paid_by_hand().cloned();
    if let Some(payment) = &mut paid_by_hand {
        payment.counted = (ledger.paid() - recorded).max(Decimal::ZERO);
    }

    let mut refunds = ledger.refunds().iter().filter(|entry| entry.id.is_none());
    bookings.sort_by_key(|booking| booking.new.kind == ManualKind::Refund);

    for booking in bookings {
        let split = match booking.money {
            Some(UnsplitBooking::Payment { .. }) => paid_by_hand.take().map(|one| one.to_json()),
            Some(UnsplitBooking::Refund { .. }) => refunds.next().map(|one| one.split.to_json()),
            None => None,
        };

        newest = booking.raised_at.max(newest + TimeDelta::milliseconds(1));
        let author = Author {
            tenant_id,
            client_id: &"".into(),
            operation_id: &"".into(),
            now: newest,
        };
        manual_booking::insert(db, author, &row.order_id, &booking.new, split)?;
    }
    Ok(())
}
