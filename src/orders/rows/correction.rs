//! The `corrections` table: later entries about an order's payments and refunds.
//!
//! A chargeback leaves its payment's row as it is, and adds an entry. So does each answer about how
//! a refund's money went back, so that the history shows a wrong answer beside the right one.

use diesel::prelude::*;
use ledger::{Ledger, LedgerEvent, ReversalEntry};
use model::body::{Body, SignedDecimal};
use model::payment::Reversal;
use model::refund::ReturnedVia;
use rust_decimal::Decimal;

use super::Author;
use super::order::{self, OrderRow};
use crate::db::schema::{corrections, orders};
use crate::db::{Db, DbError, Timestamp, Unprepared};
use crate::id::{ClientId, OperationId, OrderId, TenantId};
use crate::{on_db, text_enum};

text_enum! {
    /// What a correction says.
    pub enum CorrectionKind {
        /// A payment was taken back. The document is a [`Reversal`].
        Reversal = "reversal",
        /// A payment [has never come](ledger::Ledger::withdrawn_payments). The document is a
        /// [`Reversal`].
        Withdrawal = "withdrawal",
        /// How a refund's money went back. The document is a [`ReturnAnswer`].
        Return = "return",
        /// Whether a refund [repeats](ledger::Ledger::repeats) another. The document is a
        /// [`RepeatAnswer`].
        Repeat = "repeat",
    }
}

model::body! {
    /// An answer about a refund's money.
    pub struct ReturnAnswer {
        /// How the money went back.
        returned_via: ReturnedVia,
        /// How much more has [gone back](ledger::RefundEntry::moved) than was known before.
        moved: SignedDecimal<15, 6>,
    }

    /// What is known about a refund that may repeat another.
    pub struct RepeatAnswer {
        /// Whether both are the same money. Absent in the entry that sets the refund aside.
        is_same_money: Option<bool>,
    }
}

/// A row of `corrections`.
#[derive(Clone, Debug, Queryable, Selectable, Insertable)]
#[diesel(table_name = corrections, treat_none_as_default_value = false)]
pub struct CorrectionRow {
    /// The tenant that owns it.
    pub tenant_id: TenantId,
    /// The order whose money it corrects.
    pub order_id: OrderId,
    /// Its position within the order, from 1.
    pub number: i32,
    /// What it says.
    pub kind: CorrectionKind,
    /// Our id of the payment, or the refund's [key](ledger::RefundEntry::key). The payment that was
    /// booked by hand has none.
    pub target: Option<String>,
    /// The client that reported it.
    pub client_id: ClientId,
    /// The operation that recorded it.
    pub operation_id: OperationId,
    /// Its content, as JSON.
    pub document: String,
    /// When it was recorded.
    pub created_at: Timestamp,
}

impl CorrectionRow {
    /// The reversal or withdrawal as the ledger has it. `None` if this is about a refund.
    pub fn reversal(&self) -> Result<Option<ReversalEntry>, DbError> {
        if matches!(self.kind, CorrectionKind::Return | CorrectionKind::Repeat) {
            return Ok(None);
        }

        Ok(Some(ReversalEntry {
            payment_id: self.target.clone(),
            reversal: order::read(&self.document)?,
        }))
    }
}

/// The corrections of an order, oldest first.
pub fn of_order(
    db: &mut Db,
    tenant_id: &TenantId,
    order: &OrderRow,
) -> Result<Vec<CorrectionRow>, DbError> {
    if !order.has_corrections {
        return Ok(Vec::new());
    }

    Ok(on_db!(db, |conn| corrections::table
        .filter(corrections::tenant_id.eq(tenant_id))
        .filter(corrections::order_id.eq(&order.order_id))
        .order(corrections::number)
        .select(CorrectionRow::as_select())
        .load(conn))?)
}

/// The corrections of several orders, unsorted.
pub(crate) fn of_orders(
    db: &mut Db,
    tenant_id: &TenantId,
    order_ids: &[OrderId],
) -> Result<Vec<CorrectionRow>, DbError> {
    let rows = corrections::table
        .filter(corrections::tenant_id.eq(tenant_id))
        .filter(corrections::order_id.eq_any(order_ids));
    Ok(on_db!(db, |conn| Unprepared(
        rows.select(CorrectionRow::as_select())
    )
    .load(conn))?)
}

/// When each of the [ledger's reversals](ledger::Ledger::reversals) happened, or else was recorded.
pub fn reversal_dates(
    db: &mut Db,
    tenant_id: &TenantId,
    order: &OrderRow,
) -> Result<Vec<Timestamp>, DbError> {
    let mut dates = Vec::new();
    for row in of_order(db, tenant_id, order)? {
        if row.kind == CorrectionKind::Reversal {
            let reversal: Reversal = order::read(&row.document)?;
            dates.push(reversal.reversed_at.unwrap_or(row.created_at));
        }
    }
    Ok(dates)
}

/// A dated [`ReturnAnswer`].
#[derive(Clone, Debug)]
pub struct RefundReturn {
    /// The refund's [key](ledger::RefundEntry::key).
    pub refund: String,
    /// When the answer was given.
    pub at: Timestamp,
    /// How much more has gone back than was known before. Negative if it is less.
    pub moved: Decimal,
}

/// The answers about an order's refunds, oldest first.
pub fn refund_returns(
    db: &mut Db,
    tenant_id: &TenantId,
    order: &OrderRow,
) -> Result<Vec<RefundReturn>, DbError> {
    let mut returns = Vec::new();
    for row in of_order(db, tenant_id, order)? {
        if row.kind == CorrectionKind::Return {
            returns.push(RefundReturn {
                moved: order::read::<ReturnAnswer>(&row.document)?.moved,
                refund: row.target.unwrap_or_default(),
                at: row.created_at,
            });
        }
    }
    Ok(returns)
}

/// Stores the correction that an event makes to a locked order, if it makes one.
pub(crate) fn add(
    db: &mut Db,
    author: Author<'_>,
    order: &OrderRow,
    event: &LedgerEvent,
    before: &Ledger,
    after: &Ledger,
) -> Result<(), DbError> {
    let (kind, target, document) = match event {
        LedgerEvent::PaymentReversed(payment, reversal) => (
            CorrectionKind::Reversal,
            payment.id.clone(),
            reversal.to_json(),
        ),
        LedgerEvent::PaymentWithdrawn(payment, reversal) => (
            CorrectionKind::Withdrawal,
            payment.id.clone(),
            reversal.to_json(),
        ),
        LedgerEvent::RefundReturned(subject, via) => {
            let [Some(old), Some(new)] =
                [before, after].map(|ledger| ledger.refund_with_subject(subject))
            else {
                // The answer is about a repeat, which moves no money.
                return Ok(());
            };
            if old == new {
                return Ok(());
            }

            let answer = ReturnAnswer {
                returned_via: *via,
                moved: new.moved() - old.moved(),
            };
            (
                CorrectionKind::Return,
                Some(new.key().to_owned()),
                answer.to_json(),
            )
        }
        LedgerEvent::Refunded(id, _) if after.refund(id).is_none() => {
            let answer = RepeatAnswer {
                is_same_money: None,
            };
            (CorrectionKind::Repeat, Some(id.clone()), answer.to_json())
        }
        LedgerEvent::RefundCompared { key, is_same_money } => {
            let answer = RepeatAnswer {
                is_same_money: Some(*is_same_money),
            };
            (CorrectionKind::Repeat, Some(key.clone()), answer.to_json())
        }
        _ => return Ok(()),
    };

    let last = of_order(db, author.tenant_id, order)?.pop();
    let row = CorrectionRow {
        tenant_id: author.tenant_id.clone(),
        order_id: order.order_id.clone(),
        number: last.map_or(1, |last| last.number + 1),
        kind,
        target,
        client_id: author.client_id.clone(),
        operation_id: author.operation_id.clone(),
        document: document.to_string(),
        created_at: author.now,
    };
    insert(db, row)
}

/// Inserts a correction. The order must be locked.
pub(crate) fn insert(db: &mut Db, row: CorrectionRow) -> Result<(), DbError> {
    let order = orders::table.find((&row.tenant_id, &row.order_id));
    on_db!(&mut *db, |conn| diesel::update(order)
        .set(orders::has_corrections.eq(true))
        .execute(conn))?;

    db.insert(corrections::table, row)
}

/// Replaces the document of a reversal, to erase its reason. The order must be locked.
pub(crate) fn replace(db: &mut Db, old: &CorrectionRow, new: &Reversal) -> Result<(), DbError> {
    let row = corrections::table.find((&old.tenant_id, &old.order_id, old.number));
    on_db!(db, |conn| diesel::update(row)
        .set(corrections::document.eq(new.to_json().to_string()))
        .execute(conn))?;
    Ok(())
}
