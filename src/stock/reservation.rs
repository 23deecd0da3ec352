//! Stock reservations: all lines or none, with an optional expiry, released at most once.
//!
//! A line holds its quantity until `held_until`. After that time the quantity is free without any
//! write, so there is no cleanup job that could be late.

use std::collections::BTreeMap;

use chrono::{NaiveDate, NaiveDateTime, NaiveTime};
use diesel::prelude::*;

use super::demand::{Demand, Products};
use super::products::lock_shared;
use super::{Quantity, Row as StockRow, lock};
use crate::db::schema::{reservation_lines, reservations};
use crate::db::{self, Db, DbError, Unprepared};
use crate::id::{ClientId, OperationId, OrderId, TenantId};
use crate::{locked_on_db, on_db};

/// The `held_until` of a line that never expires: the last time that the API can represent.
const NEVER: NaiveDateTime = NaiveDateTime::new(
    NaiveDate::from_ymd_opt(9999, 12, 31).expect("a day of the calendar"),
    NaiveTime::from_hms_opt(23, 59, 59).expect("a time of the day"),
);

/// A quantity of a SKU. Lines with the same SKU add up.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Line {
    /// The stock keeping unit.
    pub sku: String,
    /// How much of the SKU is reserved.
    pub qty: Quantity,
}

/// A reservation to be created.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Wanted<'a> {
    /// The tenant that owns the stock.
    pub tenant_id: &'a TenantId,
    /// Its generated id.
    pub reservation_id: &'a str,
    /// The client that requested it.
    pub client_id: &'a ClientId,
    /// The operation that creates it.
    pub operation_id: &'a OperationId,
    /// The order it is for, which must exist.
    pub order_id: Option<&'a OrderId>,
    /// When it expires; must be after `now`.
    pub expires_at: Option<db::Timestamp>,
    /// Its lines, at least one.
    pub lines: &'a [Line],
}

/// The available quantity of each SKU that is short; `None` for an unknown SKU.
pub(crate) type Shortage = BTreeMap<String, Option<Quantity>>;

/// Reserves all lines, or writes nothing and returns the shortage.
pub(crate) fn reserve(
    db: &mut Db,
    wanted: &Wanted<'_>,
    now: db::Timestamp,
) -> Result<Result<(), Shortage>, DbError> {
    let shortage = shortage(db, wanted, now)?;
    if !shortage.is_empty() {
        return Ok(Err(shortage));
    }
    insert(db, wanted, now)?;
    Ok(Ok(()))
}

fn shortage(db: &mut Db, wanted: &Wanted<'_>, now: db::Timestamp) -> Result<Shortage, DbError> {
    let requested = sums(wanted.lines);
    let skus: Vec<&str> = requested.keys().copied().collect();
    let rows = lock(db, wanted.tenant_id, &skus)?;
    let products = Products::of(db, wanted.tenant_id, &rows)?;
    if products.are_shared() {
        lock_shared(db, wanted.tenant_id)?;
    }

    // An order must not compete with itself for the last piece.
    let mut demand = Demand::load(db, wanted.tenant_id, &rows, products, now, wanted.order_id)?;
    let rows: BTreeMap<&str, &StockRow> = rows.iter().map(|row| (row.sku.as_str(), row)).collect();

    let mut shortage = Shortage::new();
    for (sku, qty) in requested {
        let available = rows.get(sku).map(|row| demand.level(row).available());
        if available.is_some_and(|available| available >= qty) {
            demand.reserve(sku, qty);
        } else {
            shortage.insert(sku.to_owned(), available);
        }
    }
    Ok(shortage)
}

/// The total quantity of each SKU in these lines.
#[must_use]
pub(crate) fn sums(lines: &[Line]) -> BTreeMap<&str, Quantity> {
    let mut sums = BTreeMap::new();
    for line in lines {
        let sum = sums.entry(line.sku.as_str()).or_insert(Quantity::ZERO);
        *sum = sum.plus(line.qty);
    }
    sums
}

#[derive(Insertable)]
#[diesel(table_name = reservations, treat_none_as_default_value = false)]
struct NewReservation<'a> {
    tenant_id: &'a TenantId,
    reservation_id: &'a str,
    client_id: &'a ClientId,
    operation_id: &'a OperationId,
    order_id: Option<&'a OrderId>,
    expires_at: Option<db::Timestamp>,
    created_at: db::Timestamp,
}

#[derive(Insertable)]
#[diesel(table_name = reservation_lines)]
struct NewLine<'a> {
    tenant_id: &'a TenantId,
    reservation_id: &'a str,
    line_no: i32,
    sku: &'a str,
    qty: i64,
    held_until: db::Timestamp,
}

fn insert(db: &mut Db, wanted: &Wanted<'_>, now: db::Timestamp) -> Result<(), DbError> {
    let &Wanted {
        tenant_id,
        reservation_id,
        client_id,
        operation_id,
        order_id,
        expires_at,
        lines,
    } = wanted;
    let row = NewReservation {
        tenant_id,
        reservation_id,
        client_id,
        operation_id,
        order_id,
        expires_at,
        created_at: now,
    };
    on_db!(&mut *db, |conn| diesel::insert_into(reservations::table)
        .values(&row)
        .execute(conn))?;
    let rows: Vec<NewLine<'_>> = (1..)
        .zip(lines)
        .map(|(line_no, line)| NewLine {
            tenant_id,
            reservation_id,
            line_no,
            sku: &line.sku,
            qty: line.qty.0,
            held_until: expires_at.unwrap_or(NEVER),
        })
        .collect();
    on_db!(db, |conn| diesel::insert_into(reservation_lines::table)
        .values(&rows)
        .execute(conn))?;
    Ok(())
}

/// The state of a reservation.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum ReservationState {
    /// It holds its stock.
    Reserved,
    /// It was released at this time.
    Released(db::Timestamp),
    /// It expired at this time.
    Expired(db::Timestamp),
}

impl ReservationState {
    /// The names of all states in the API.
    pub(crate) const NAMES: [&str; 3] = ["reserved", "released", "expired"];

    fn at(
        now: db::Timestamp,
        expires_at: Option<db::Timestamp>,
        released_at: Option<db::Timestamp>,
    ) -> ReservationState {
        match (released_at, expires_at) {
            (Some(released_at), Some(moment)) if moment <= released_at => {
                ReservationState::Expired(moment)
            }
            (Some(moment), _) => ReservationState::Released(moment),
            (None, Some(moment)) if moment <= now => ReservationState::Expired(moment),
            (None, _) => ReservationState::Reserved,
        }
    }

    /// The state's name in the API.
    #[must_use]
    pub(crate) fn name(self) -> &'static str {
        let [reserved, released, expired] = ReservationState::NAMES;
        match self {
            ReservationState::Reserved => reserved,
            ReservationState::Released(_) => released,
            ReservationState::Expired(_) => expired,
        }
    }
}

/// The reservation as [`release`] found it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Found {
    /// The order that the reservation is for.
    pub order_id: Option<OrderId>,
    /// Its previous state. Only [`ReservationState::Reserved`] changes to released.
    pub state: ReservationState,
}

/// Releases a reservation's stock, if it holds any. Returns `None` if it does not exist.
pub(crate) fn release(
    db: &mut Db,
    tenant_id: &TenantId,
    reservation_id: &str,
    now: db::Timestamp,
) -> Result<Option<Found>, DbError> {
    let query = reservations::table
        .find((tenant_id, reservation_id))
        .select((
            reservations::order_id,
            reservations::expires_at,
            reservations::released_at,
        ));
    let row = locked_on_db!(&mut *db, query, |conn, rows| rows
        .first::<(
            Option<OrderId>,
            Option<db::Timestamp>,
            Option<db::Timestamp>
        )>(conn)
        .optional())?;
    let Some((order_id, expires_at, released_at)) = row else {
        return Ok(None);
    };
    let state = ReservationState::at(now, expires_at, released_at);
    // An expired reservation keeps its state, but its lines are freed too: the clock may be ahead.
    if released_at.is_none() {
        on_db!(&mut *db, |conn| diesel::update(
            reservations::table.find((tenant_id, reservation_id))
        )
        .set(reservations::released_at.eq(now))
        .execute(conn))?;
        free_lines(db, tenant_id, &[reservation_id.to_owned()])?;
    }
    Ok(Some(Found { order_id, state }))
}

/// Releases all reservations of an order, including expired ones, and returns their number. The
/// order must be locked, so that none is added concurrently.
pub(crate) fn release_of_order(
    db: &mut Db,
    tenant_id: &TenantId,
    order_id: &OrderId,
    now: db::Timestamp,
) -> Result<usize, DbError> {
    // A concurrent release locks only one row, so the lock order does not matter here.
    let released: Vec<String> = on_db!(&mut *db, |conn| diesel::update(
        reservations::table
            .filter(reservations::tenant_id.eq(tenant_id))
            .filter(reservations::order_id.eq(order_id))
            .filter(reservations::released_at.is_null())
    )
    .set(reservations::released_at.eq(now))
    .returning(reservations::reservation_id)
    .get_results(conn))?;
    if !released.is_empty() {
        free_lines(db, tenant_id, &released)?;
    }
    Ok(released.len())
}

/// Whether the SKUs of these lines have at least `count` active reservation lines. Reads at most
/// that many.
pub(crate) fn holds_lines(
    db: &mut Db,
    tenant_id: &TenantId,
    lines: &[Line],
    count: usize,
    now: db::Timestamp,
) -> Result<bool, DbError> {
    let last: Option<String> = on_db!(db, |conn| reservation_lines::table
        .filter(reservation_lines::tenant_id.eq(tenant_id))
        .filter(reservation_lines::sku.eq_any(sums(lines).into_keys()))
        .filter(reservation_lines::held_until.gt(now))
        .select(reservation_lines::sku)
        .offset(i64::try_from(count).unwrap_or(i64::MAX) - 1)
        .first(conn)
        .optional())?;
    Ok(last.is_some())
}

/// The number of lines in an order's reservations, in any state.
pub(crate) fn lines_of_order(
    db: &mut Db,
    tenant_id: &TenantId,
    order_id: &OrderId,
) -> Result<i64, DbError> {
    // No join: without statistics for the tenant, PostgreSQL compares every reservation with every
    // line.
    let of_order: Vec<String> = on_db!(&mut *db, |conn| Unprepared(
        reservations::table
            .filter(reservations::tenant_id.eq(tenant_id))
            .filter(reservations::order_id.eq(order_id))
            .select(reservations::reservation_id)
    )
    .load(conn))?;
    if of_order.is_empty() {
        return Ok(0);
    }
    Ok(on_db!(db, |conn| Unprepared(
        reservation_lines::table
            .filter(reservation_lines::tenant_id.eq(tenant_id))
            .filter(reservation_lines::reservation_id.eq_any(of_order))
            .count()
    )
    .get_result(conn))?)
}

fn free_lines(
    db: &mut Db,
    tenant_id: &TenantId,
    reservation_ids: &[String],
) -> Result<(), DbError> {
    on_db!(db, |conn| diesel::update(
        reservation_lines::table
            .filter(reservation_lines::tenant_id.eq(tenant_id))
            .filter(reservation_lines::reservation_id.eq_any(reservation_ids))
    )
    .set(reservation_lines::held_until.eq(None::<db::Timestamp>))
    .execute(conn))?;
    Ok(())
}

/// A stored reservation.
#[derive(Clone, Debug)]
#[expect(
    clippy::struct_field_names,
    reason = "the fields are named after the columns"
)]
pub(crate) struct Reservation {
    /// Our id, as in `/v1/reservations/{id}`.
    pub reservation_id: String,
    /// The operation that created it.
    pub operation_id: OperationId,
    /// The order it is for.
    pub order_id: Option<OrderId>,
    /// When it expires.
    pub expires_at: Option<db::Timestamp>,
    /// When it was created.
    pub created_at: db::Timestamp,
    /// Its current state.
    pub state: ReservationState,
    /// Its lines, in the order sent.
    pub lines: Vec<Line>,
}

#[derive(Queryable, Selectable)]
#[diesel(table_name = reservations)]
struct Row {
    operation_id: OperationId,
    order_id: Option<OrderId>,
    expires_at: Option<db::Timestamp>,
    released_at: Option<db::Timestamp>,
    created_at: db::Timestamp,
}

/// Finds a reservation by id, with its state at the database time.
pub(crate) fn find(
    db: &mut Db,
    tenant_id: &TenantId,
    reservation_id: &str,
) -> Result<Option<Reservation>, DbError> {
    db.snapshot(|db| {
        let row = on_db!(&mut *db, |conn| reservations::table
            .find((tenant_id, reservation_id))
            .select(Row::as_select())
            .first(conn)
            .optional())?;
        let Some(row) = row else { return Ok(None) };
        let lines = on_db!(&mut *db, |conn| reservation_lines::table
            .filter(reservation_lines::tenant_id.eq(tenant_id))
            .filter(reservation_lines::reservation_id.eq(reservation_id))
            .order(reservation_lines::line_no)
            .select((reservation_lines::sku, reservation_lines::qty))
            .load::<(String, i64)>(conn))?;
        let now = db.now()?;
        Ok(Some(Reservation {
            reservation_id: reservation_id.to_owned(),
            state: ReservationState::at(now, row.expires_at, row.released_at),
            operation_id: row.operation_id,
            order_id: row.order_id,
            expires_at: row.expires_at,
            created_at: row.created_at,
            lines: lines
                .into_iter()
                .map(|(sku, qty)| Line {
                    sku,
                    qty: Quantity(qty),
                })
                .collect(),
        }))
    })
}
