//! The payment status and the debt of orders. The ledger decides both; they are stored only so that
//! lists can filter and sum them.

use std::collections::BTreeMap;

use diesel::dsl::sql;
use diesel::prelude::*;
use diesel::sql_types::{BigInt, Bool};
use ledger::Ledger;
use model::money::Currency;
use rust_decimal::Decimal;

use crate::db::schema::orders;
use crate::db::{Cursor, Db, DbError, Timestamp};
use crate::id::{OrderId, TenantId};
use crate::on_db;

/// The predicate of the partial index `orders_with_debt`. A query must repeat it to use the index.
const HAS_DEBT: &str = "orders.debt <> 0";

#[derive(AsChangeset)]
#[diesel(table_name = orders)]
pub(super) struct Columns {
    payment_status: &'static str,
    debt: i64,
}

impl Columns {
    pub(super) fn of(ledger: &Ledger) -> Columns {
        let debt = minor_units(ledger.debt(), ledger.order().minor_digits());
        Columns {
            payment_status: ledger.payment_status().as_str(),
            debt,
        }
    }
}

/// An amount in minor units, such as cents. It saturates.
#[must_use]
pub fn minor_units(amount: Decimal, minor_digits: u32) -> i64 {
    let units = amount
        .saturating_mul(Decimal::from(10_i64.pow(minor_digits)))
        .round();
    i64::try_from(units).unwrap_or(if amount.is_sign_negative() {
        -i64::MAX
    } else {
        i64::MAX
    })
}

/// Fills in the columns of a locked order, if it is stored without a payment status.
pub fn backfill(
    db: &mut Db,
    tenant_id: &TenantId,
    order_id: &OrderId,
    ledger: &Ledger,
) -> Result<(), DbError> {
    let row = orders::table
        .find((tenant_id, order_id))
        .filter(orders::payment_status.is_null());
    on_db!(db, |conn| diesel::update(row)
        .set(Columns::of(ledger))
        .execute(conn))?;
    Ok(())
}

/// Whether any order awaits its [`backfill`]. This may read all of the tenant's orders.
pub(crate) fn needs_backfill(db: &mut Db, tenant_id: &TenantId) -> Result<bool, DbError> {
    let found: Option<OrderId> = on_db!(db, |conn| orders::table
        .filter(orders::tenant_id.eq(tenant_id))
        .filter(orders::payment_status.is_null())
        .select(orders::order_id)
        .first(conn)
        .optional())?;
    Ok(found.is_some())
}

/// Who owes the debt of an order.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Debtor {
    /// The shop has to give money back.
    Shop,
    /// The customer has yet to pay.
    Customer,
}

impl Debtor {
    /// The SQL condition for the orders of this debtor. No index matches it, so a list that has
    /// it is read in its own order.
    #[must_use]
    pub(crate) fn predicate(self) -> &'static str {
        match self {
            Debtor::Shop => "orders.debt + 0 > 0",
            Debtor::Customer => "orders.debt + 0 < 0",
        }
    }
}

/// The list positions of up to `limit` orders whose customers owe money, unsorted.
pub(crate) fn owed_by_customers(
    db: &mut Db,
    tenant_id: &TenantId,
    limit: i64,
) -> Result<Vec<Cursor>, DbError> {
    let found: Vec<(Timestamp, String)> = on_db!(db, |conn| orders::table
        .filter(orders::tenant_id.eq(tenant_id))
        .filter(sql::<Bool>(HAS_DEBT))
        .filter(orders::debt.lt(0))
        // The sort order keeps PostgreSQL on `orders_with_debt`.
        .order((orders::payment_status, orders::currency))
        .select((orders::created_at, orders::order_id))
        .limit(limit)
        .load(conn))?;
    Ok(found.into_iter().map(Cursor::from).collect())
}

/// What is owed in one currency. Neither sum is negative.
#[derive(Clone, Copy, Debug)]
pub struct Debts {
    /// The currency of both sums.
    pub currency: Currency,
    /// What customers have to get back.
    pub to_customers: Decimal,
    /// What customers have yet to pay.
    pub to_shop: Decimal,
}

/// A tenant's debts, by currency.
pub fn totals(db: &mut Db, tenant_id: &TenantId) -> Result<Vec<Debts>, DbError> {
    // Two sums, because a single one can overflow SQLite's integers.
    let billions = sql::<BigInt>("CAST(sum(debt / 1000000000) AS BIGINT)");
    let rest = sql::<BigInt>("CAST(sum(debt % 1000000000) AS BIGINT)");
    let groups: Vec<(String, i64, i64)> = on_db!(db, |conn| orders::table
        .filter(orders::tenant_id.eq(tenant_id))
        .filter(sql::<Bool>(HAS_DEBT))
        // The debts of one status all have the same sign.
        .group_by((orders::payment_status, orders::currency))
        .select((orders::currency, billions, rest))
        .load(conn))?;
    let mut totals = BTreeMap::new();
    for (code, billions, rest) in groups {
        let currency = Currency::from_code(&code)
            .ok_or_else(|| DbError::Bug(format!("{code} is not a currency")))?;
        let sum = (Decimal::from(billions) * Decimal::from(1_000_000_000) + Decimal::from(rest))
            * currency.minor_unit();
        let debts = totals.entry(code).or_insert(Debts {
            currency,
            to_customers: Decimal::ZERO,
            to_shop: Decimal::ZERO,
        });
        if sum.is_sign_negative() {
            debts.to_shop -= sum;
        } else {
            debts.to_customers += sum;
        }
    }
    Ok(totals.into_values().collect())
}
