//! The `order_checks` table: the last comparison of each order with the ERP, and when the next is due.

use std::time::Duration;

use diesel::dsl::{exists, not};
use diesel::prelude::*;
use ledger::comparison::Comparison;
use model::body::Body;

use super::order::{self, OrderRow, names};
use crate::db::schema::{order_checks, orders, statement_orders};
use crate::db::{self, Db, DbError, Timestamp};
use crate::id::{OrderId, TenantId};
use crate::{on_db, text_enum};

pub mod queue;
pub mod subject;
pub mod unbooked;

/// An order gets routine checks for this long after its last change. The first pass goes back as far.
pub const RECENT: Duration = Duration::from_hours(30 * 24);

/// [`Check::invoicing_waits_for`] of an order that has an issue of its own about its invoicing.
pub const STAFF: &str = "staff";

/// [`Check::invoicing_waits_for`] of an order whose invoice isn't sent until the ERP shows it as paid.
pub const PAYMENT: &str = "payment";

text_enum! {
    /// Whether an order adds up in the ERP.
    pub enum Verdict {
        /// The figures agree.
        Agrees = "agrees",
        /// They differ, and an issue is open.
        Differs = "differs",
        /// They differ, and an operator has accepted that.
        Accepted = "accepted",
        /// They have not been compared since the order's last change.
        NotChecked = "not_checked",
    }
}

/// The last comparison of an order.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Check {
    /// Its result.
    pub verdict: Verdict,
    /// The figures. With [`Verdict::NotChecked`], any that exist are out of date.
    pub comparison: Option<Comparison>,
    /// When the ERP had these figures.
    pub checked_at: Option<Timestamp>,
    /// What keeps the service from finishing the order's invoicing: [`STAFF`], [`PAYMENT`], or the
    /// subject of an [issue about the connection](crate::issues::of_connection).
    pub invoicing_waits_for: Option<String>,
    /// What may only be a step of an edit in the ERP.
    pub interruption: Interruption,
}

/// Since when checks have found the sale of a confirmed order in a status that staff pass through
/// when they edit it. At most one of the two is set.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Interruption {
    /// The sale is cancelled.
    pub cancelled_since: Option<Timestamp>,
    /// The sale is a quotation again, although its goods may ship.
    pub quotation_since: Option<Timestamp>,
}

impl Check {
    /// Whether the order's invoice stays a draft until the connection gets a setting.
    #[must_use]
    pub fn waits_for_setting(&self) -> bool {
        let awaited = self.invoicing_waits_for.as_deref();
        awaited.is_some_and(|awaited| awaited != STAFF && awaited != PAYMENT)
    }
}

#[derive(Queryable, Selectable, Insertable, AsChangeset)]
#[diesel(table_name = order_checks, treat_none_as_null = true, treat_none_as_default_value = false)]
struct Row {
    verdict: Verdict,
    comparison: Option<String>,
    checked_at: Option<Timestamp>,
    invoicing_waits_for: Option<String>,
    /// The date of the oldest [`unbooked`] money in `comparison`.
    unbooked_since: Option<Timestamp>,
    cancelled_since: Option<Timestamp>,
    quotation_since: Option<Timestamp>,
}

impl Row {
    const NOT_CHECKED: Row = Row {
        verdict: Verdict::NotChecked,
        comparison: None,
        checked_at: None,
        invoicing_waits_for: None,
        unbooked_since: None,
        cancelled_since: None,
        quotation_since: None,
    };

    fn into_check(self) -> Result<Check, DbError> {
        Ok(Check {
            verdict: self.verdict,
            comparison: self.comparison.as_deref().map(order::read).transpose()?,
            checked_at: self.checked_at,
            invoicing_waits_for: self.invoicing_waits_for,
            interruption: Interruption {
                cancelled_since: self.cancelled_since,
                quotation_since: self.quotation_since,
            },
        })
    }
}

/// The check of an order.
pub fn of_order(db: &mut Db, tenant_id: &TenantId, order_id: &OrderId) -> Result<Check, DbError> {
    let query = order_checks::table.find((tenant_id, order_id));
    let found = on_db!(db, |conn| query
        .select(Row::as_select())
        .first(conn)
        .optional())?;
    found.unwrap_or(Row::NOT_CHECKED).into_check()
}

/// The check of an order, and the ERP's side of its row in the monthly statement. Storing a
/// result needs both, so they share a query. A side that can't be read counts as absent, so that
/// the check replaces it.
pub fn with_erp_side<Side: Body>(
    db: &mut Db,
    tenant_id: &TenantId,
    order_id: &OrderId,
) -> Result<(Check, Option<Side>), DbError> {
    let of_same_order = statement_orders::tenant_id
        .eq(order_checks::tenant_id)
        .and(statement_orders::order_id.eq(order_checks::order_id));
    let found: Option<(Row, Option<String>)> = on_db!(db, |conn| order_checks::table
        .left_join(statement_orders::table.on(of_same_order))
        .filter(order_checks::tenant_id.eq(tenant_id))
        .filter(order_checks::order_id.eq(order_id))
        .select((Row::as_select(), statement_orders::erp.nullable()))
        .first(conn)
        .optional())?;

    let (row, side) = found.unwrap_or((Row::NOT_CHECKED, None));
    Ok((
        row.into_check()?,
        side.and_then(|side| order::read(&side).ok()),
    ))
}

/// Stores the check of a locked order, and makes the numbers of its documents searchable. Its place
/// in the [`queue`] stays as it is.
pub fn save(
    db: &mut Db,
    tenant_id: &TenantId,
    order: &OrderRow,
    check: &Check,
) -> Result<(), DbError> {
    let comparison = check
        .comparison
        .as_ref()
        .map(|comparison| comparison.to_json().to_string());
    let unbooked = unbooked::of_check(db, tenant_id, order, check)?;

    let row = Row {
        verdict: check.verdict,
        comparison,
        checked_at: check.checked_at,
        invoicing_waits_for: check.invoicing_waits_for.clone(),
        unbooked_since: unbooked.iter().map(|money| money.since).min(),
        cancelled_since: check.interruption.cancelled_since,
        quotation_since: check.interruption.quotation_since,
    };
    on_db!(&mut *db, |conn| diesel::insert_into(order_checks::table)
        .values((key(tenant_id, &order.order_id, order.created_at), &row))
        .on_conflict((order_checks::tenant_id, order_checks::order_id))
        .do_update()
        .set(&row)
        .execute(conn))?;
    let books = check
        .comparison
        .iter()
        .filter_map(|comparison| comparison.books.as_ref());
    let numbers = books
        .flat_map(|books| &books.documents)
        .filter_map(|document| document.number.clone());
    names::add(
        db,
        tenant_id,
        numbers.map(|number| (&order.order_id, number)),
    )
}

#[diesel::dsl::auto_type(no_type_alias)]
fn key<'a>(tenant_id: &'a TenantId, order_id: &'a OrderId, ordered_at: Timestamp) -> _ {
    (
        order_checks::tenant_id.eq(tenant_id),
        order_checks::order_id.eq(order_id),
        order_checks::ordered_at.eq(ordered_at),
    )
}

/// Withdraws the verdict of an order that has changed, and makes its check due.
pub fn invalidate(
    db: &mut Db,
    tenant_id: &TenantId,
    order_id: &OrderId,
    now: Timestamp,
) -> Result<(), DbError> {
    let values = (
        order_checks::verdict.eq(Verdict::NotChecked),
        order_checks::due_at.eq(now),
    );
    on_db!(db, |conn| diesel::update(
        order_checks::table.find((tenant_id, order_id))
    )
    .set(values)
    .execute(conn))?;
    Ok(())
}

/// Makes the checks of the orders due whose invoicing has stopped, because a setting has changed
/// that may let it go on.
pub(crate) fn make_waiting_due(db: &mut Db, tenant_id: &TenantId) -> Result<(), DbError> {
    let now = db.now()?;
    let waiting = order_checks::table
        .filter(order_checks::tenant_id.eq(tenant_id))
        .filter(order_checks::invoicing_waits_for.is_not_null());

    on_db!(db, |conn| diesel::update(waiting)
        .set(order_checks::due_at.eq(now))
        .execute(conn))?;
    Ok(())
}

/// Whether the invoicing of any order [waits for](Check::invoicing_waits_for) this.
pub(crate) fn any_waits_for(
    db: &mut Db,
    tenant_id: &TenantId,
    awaited: &str,
) -> Result<bool, DbError> {
    let waiting = order_checks::table
        .filter(order_checks::tenant_id.eq(tenant_id))
        .filter(order_checks::invoicing_waits_for.eq(awaited));

    Ok(on_db!(db, |conn| diesel::select(exists(waiting)).get_result(conn))?)
}

/// Makes a check due for up to `limit` orders that were created from `since` on and have never had
/// one, oldest first. Returns when the last of them was created.
pub fn schedule_unchecked(
    db: &mut Db,
    tenant_id: &TenantId,
    since: Timestamp,
    limit: i64,
) -> Result<Option<Timestamp>, DbError> {
    let check = order_checks::table
        .filter(order_checks::tenant_id.eq(orders::tenant_id))
        .filter(order_checks::order_id.eq(orders::order_id));
    let unchecked: Vec<(OrderId, Timestamp)> = on_db!(&mut *db, |conn| orders::table
        .filter(orders::tenant_id.eq(tenant_id))
        .filter(orders::created_at.ge(since))
        .filter(not(exists(check)))
        .order(orders::created_at)
        .limit(limit)
        .select((orders::order_id, orders::created_at))
        .load(conn))?;
    let Some(&(_, last)) = unchecked.last() else {
        return Ok(None);
    };
    db.transaction(db::LOCK_WAIT, |db| {
        let due = order_checks::due_at.eq(db.now()?);
        for (order_id, ordered_at) in &unchecked {
            on_db!(&mut *db, |conn| diesel::insert_into(order_checks::table)
                .values((
                    key(tenant_id, order_id, *ordered_at),
                    &Row::NOT_CHECKED,
                    due
                ))
                .on_conflict_do_nothing()
                .execute(conn))?;
        }
        Ok(Some(last))
    })
}
