//! Money that staff have yet to book in the ERP, with its age.
//!
//! A transfer arrives on 3 March, and the accountant books the statement on 31 March. Until then the
//! order agrees with its sale, and yet the books are not complete.

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::slice;

use connector::erp::bookkeeping::Bookkeeping;
use diesel::dsl::sql;
use diesel::prelude::*;
use diesel::sql_types::Text;
use ledger::comparison::{Comparison, NotBookedYet};
use ledger::sale::{payout_name_of, reversal_name};
use model::body::List;
use model::order::{MAX_LINES, Order};
use rust_decimal::Decimal;

use super::{Check, PAYMENT};
use crate::db::schema::{order_checks, orders, payments, refunds};
use crate::db::{Cursor, Db, DbError, Timestamp, Unprepared};
use crate::id::{OrderId, TenantId};
use crate::on_db;
use crate::orders::rows::correction::{self, CorrectionRow};
use crate::orders::rows::order::{self, OrderRow};
use crate::orders::rows::payment::{self, Payment, PaymentRow};
use crate::orders::rows::refund::{Refund, RefundRow};

/// A payment, a refund or a reversal that the ERP did not have at the order's last check.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct UnbookedMoney {
    /// Its name in the comparison, such as `refund 117`.
    pub name: String,
    /// Above zero for a payment, and below zero for a refund or a reversal.
    pub amount: Decimal,
    /// The payment's method. For a refund or a reversal, that of the order's payments.
    pub method: Option<String>,
    /// When the money moved.
    pub since: Timestamp,
}

/// The unbooked money of one currency.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct UnbookedTotal {
    /// The sum of the payments.
    pub incoming: Decimal,
    /// The sum of the refunds and reversals, which is zero or negative.
    pub outgoing: Decimal,
}

/// An order's last comparison, and the money that it found to be not booked yet.
#[derive(Clone, Debug)]
pub struct UnbookedOrder {
    /// The comparison.
    pub comparison: Comparison,
    /// Whether its invoice isn't sent until the ERP shows it as paid.
    pub waits_for_payment: bool,
    /// The money, oldest first.
    pub money: Vec<UnbookedMoney>,
}

/// The money that a check has found to be not booked yet.
pub(super) fn of_check(
    db: &mut Db,
    tenant_id: &TenantId,
    order: &OrderRow,
    check: &Check,
) -> Result<Vec<UnbookedMoney>, DbError> {
    let Some(comparison) = &check.comparison else {
        return Ok(Vec::new());
    };
    if comparison.not_booked_yet.is_empty() {
        return Ok(Vec::new());
    }

    let rows = MoneyRows::of_orders(db, tenant_id, slice::from_ref(&order.order_id))?;
    rows.unbooked(order, comparison)
}

/// Those of these orders that have been compared. It takes four statements for any number of them.
pub fn of_orders(
    db: &mut Db,
    tenant_id: &TenantId,
    order_ids: &[OrderId],
) -> Result<HashMap<OrderId, UnbookedOrder>, DbError> {
    let checks: Vec<(OrderId, Option<String>, Option<String>)> =
        on_db!(&mut *db, |conn| Unprepared(
            order_checks::table
                .filter(order_checks::tenant_id.eq(tenant_id))
                .filter(order_checks::order_id.eq_any(order_ids))
                .select((
                    order_checks::order_id,
                    order_checks::comparison,
                    order_checks::invoicing_waits_for,
                ))
        )
        .load(conn))?;
    let orders = order::find_all(db, tenant_id, order_ids)?;
    let rows = MoneyRows::of_orders(db, tenant_id, order_ids)?;

    let mut found = HashMap::new();
    for (order_id, comparison, waits_for) in checks {
        let order = orders.iter().find(|order| order.order_id == order_id);
        let (Some(order), Some(comparison)) = (order, comparison) else {
            continue;
        };

        let comparison: Comparison = order::read(&comparison)?;
        let unbooked = UnbookedOrder {
            money: rows.unbooked(order, &comparison)?,
            waits_for_payment: waits_for.as_deref() == Some(PAYMENT),
            comparison,
        };
        found.insert(order_id, unbooked);
    }
    Ok(found)
}

/// The payments, refunds and corrections of some orders.
struct MoneyRows {
    payments: Vec<PaymentRow>,
    refunds: Vec<RefundRow>,
    corrections: Vec<CorrectionRow>,
}

impl MoneyRows {
    fn of_orders(
        db: &mut Db,
        tenant_id: &TenantId,
        order_ids: &[OrderId],
    ) -> Result<MoneyRows, DbError> {
        let payments = on_db!(&mut *db, |conn| Unprepared(
            payments::table
                .filter(payments::tenant_id.eq(tenant_id))
                .filter(payments::order_id.eq_any(order_ids))
                .filter(payments::booked_by_hand.eq(false))
                .select(PaymentRow::as_select())
        )
        .load(conn))?;
        let refunds = on_db!(&mut *db, |conn| Unprepared(
            refunds::table
                .filter(refunds::tenant_id.eq(tenant_id))
                .filter(refunds::order_id.eq_any(order_ids))
                .filter(refunds::withdrawn_at.is_null())
                .filter(refunds::booked_by_hand.eq(false))
                .select(RefundRow::as_select())
        )
        .load(conn))?;
        let corrections = correction::of_orders(db, tenant_id, order_ids)?;

        Ok(MoneyRows {
            payments,
            refunds,
            corrections,
        })
    }

    /// The money that is not booked yet for one of these orders, oldest first.
    fn unbooked(
        &self,
        order: &OrderRow,
        comparison: &Comparison,
    ) -> Result<Vec<UnbookedMoney>, DbError> {
        let records = records_by_name(self, order)?;

        let mut unbooked = Vec::new();
        for money in &comparison.not_booked_yet {
            // Money that an operator has declared as booked by hand has no record.
            let record = records.get(&money.name);
            unbooked.push(UnbookedMoney {
                name: money.name.clone(),
                amount: money.amount,
                method: record.and_then(|record| record.method.clone()),
                since: record.map_or(order.created_at, |record| record.date),
            });
        }
        unbooked.sort_by_key(|money| money.since);
        Ok(unbooked)
    }
}

/// What the service has recorded about a payment, a refund or a reversal.
struct Record {
    /// The date that the shop has stated, or else that of our record.
    date: Timestamp,
    method: Option<String>,
}

/// An order's payments, refunds and reversals, by their names in a comparison.
fn records_by_name(rows: &MoneyRows, order: &OrderRow) -> Result<HashMap<String, Record>, DbError> {
    let mut records = HashMap::new();
    let mut methods = BTreeSet::new();

    for row in rows
        .payments
        .iter()
        .filter(|row| row.order_id == order.order_id)
    {
        let payment: Payment = order::read(&row.document)?;
        methods.insert(payment.method.clone());

        let record = Record {
            date: payment.paid_at.unwrap_or(row.created_at),
            method: Some(payment.method),
        };
        let name = row.reference.as_ref().unwrap_or(&row.payment_id);
        records.insert(name.clone(), record);
    }

    let paid_by = (!methods.is_empty()).then(|| Vec::from_iter(methods).join(", "));
    let outgoing = |date| Record {
        date,
        method: paid_by.clone(),
    };

    for row in rows
        .refunds
        .iter()
        .filter(|row| row.order_id == order.order_id)
    {
        let refund: Refund = order::read(&row.document)?;
        let name = payout_name_of(row.external_refund_id.as_ref().unwrap_or(&row.refund_id));
        records.insert(name, outgoing(refund.refunded_at.unwrap_or(row.created_at)));
    }

    for row in &rows.corrections {
        if row.order_id == order.order_id
            && let Some(entry) = row.reversal()?
        {
            let date = entry.reversal.reversed_at.unwrap_or(row.created_at);
            records.insert(reversal_name(&entry.reversal), outgoing(date));
        }
    }

    Ok(records)
}

/// Up to `limit` orders that have such money, each as the date of its oldest money and its id. Those
/// whose money has waited longest come first. `after` is the last order of the previous page.
pub fn oldest_orders(
    db: &mut Db,
    tenant_id: &TenantId,
    after: Option<&Cursor>,
    limit: i64,
) -> Result<Vec<Cursor>, DbError> {
    let since = order_checks::unbooked_since.assume_not_null();

    let found: Vec<(Timestamp, String)> = on_db!(db, |conn| {
        let mut rows = order_checks::table
            .filter(order_checks::tenant_id.eq(tenant_id))
            .filter(order_checks::unbooked_since.is_not_null())
            .select((since, order_checks::order_id))
            .into_boxed();

        if let Some(Cursor { created_at, id }) = after {
            rows = rows
                .filter(since.ge(created_at))
                .filter(since.gt(created_at).or(order_checks::order_id.gt(id)));
        }
        Unprepared(rows.order((since, order_checks::order_id)).limit(limit)).load(conn)
    })?;

    let cursor = |(created_at, id)| Cursor { created_at, id };
    Ok(found.into_iter().map(cursor).collect())
}

/// Sums the money of the `limit` oldest orders, by currency code.
pub fn totals(
    db: &mut Db,
    tenant_id: &TenantId,
    limit: i64,
) -> Result<BTreeMap<String, UnbookedTotal>, DbError> {
    // A comparison lists every line of its order, so the database extracts the one field.
    let unbooked = sql::<Text>(match db {
        Db::Postgres(_) | Db::Citus(_) => {
            "json_build_object('items', order_checks.comparison::json -> 'notBookedYet')::text"
        }
        Db::Sqlite(_) => "json_object('items', order_checks.comparison -> 'notBookedYet')",
    });
    let is_of_check = orders::tenant_id
        .eq(order_checks::tenant_id)
        .and(orders::order_id.eq(order_checks::order_id));

    let rows: Vec<(String, String)> = on_db!(db, |conn| Unprepared(
        order_checks::table
            .inner_join(orders::table.on(is_of_check))
            .filter(order_checks::tenant_id.eq(tenant_id))
            .filter(order_checks::unbooked_since.is_not_null())
            .order((order_checks::unbooked_since, order_checks::order_id))
            .select((orders::currency, unbooked))
            .limit(limit)
    )
    .load(conn))?;

    let mut totals: BTreeMap<String, UnbookedTotal> = BTreeMap::new();
    for (currency, json) in rows {
        let total = totals.entry(currency).or_default();
        for money in order::read::<Extract>(&json)?.items {
            if money.amount > Decimal::ZERO {
                total.incoming += money.amount;
            } else {
                total.outgoing += money.amount;
            }
        }
    }
    Ok(totals)
}

model::body! {
    /// What [`totals`] reads of a comparison.
    pub(crate) struct Extract {
        /// Its `notBookedYet`.
        items: List<NotBookedYet, 0, MAX_LINES>,
    }
}

/// How many orders have such money.
pub fn count_orders(db: &mut Db, tenant_id: &TenantId) -> Result<i64, DbError> {
    let count = order_checks::table
        .filter(order_checks::tenant_id.eq(tenant_id))
        .filter(order_checks::unbooked_since.is_not_null())
        .count();

    Ok(on_db!(db, |conn| Unprepared(count).get_result(conn))?)
}

/// Whether an order is on account, and the ERP didn't have its money at the last check.
///
/// WooCommerce calls such an order paid as soon as staff release it, and so does the ledger. Only
/// the ERP knows whether the money has arrived.
pub(crate) fn may_be_unpaid(
    db: &mut Db,
    tenant_id: &TenantId,
    bookkeeping: &Bookkeeping,
    order_id: &OrderId,
) -> Result<bool, DbError> {
    if bookkeeping.on_account.is_empty() {
        return Ok(false);
    }

    let method = payment_method(db, tenant_id, order_id)?;
    if !method.is_some_and(|method| bookkeeping.is_on_account(&method)) {
        return Ok(false);
    }

    let check = super::of_order(db, tenant_id, order_id)?;
    Ok(!check.comparison.as_ref().is_some_and(shows_payment))
}

/// The method of an order's first payment, or else the one that was chosen at the checkout.
fn payment_method(
    db: &mut Db,
    tenant_id: &TenantId,
    order_id: &OrderId,
) -> Result<Option<String>, DbError> {
    if let Some(first) = payment::of_order(db, tenant_id, order_id)?.first() {
        let payment: Payment = order::read(&first.document)?;
        return Ok(Some(payment.method));
    }

    let Some(row) = order::find(db, tenant_id, order_id)? else {
        return Ok(None);
    };
    let order: Order = order::read(&row.document)?;
    Ok(order.payment.and_then(|payment| payment.method))
}

/// Equal sums aren't enough, because a payment and its refund add up to zero even if neither moved
/// any money.
fn shows_payment(comparison: &Comparison) -> bool {
    let in_erp = comparison.erp_net_paid.unwrap_or_default();
    let in_shop = comparison.shop_net_paid.unwrap_or_default();

    in_erp > Decimal::ZERO && in_erp >= in_shop
}
