//! Finds and claims the due work of a background loop.
//!
//! Each piece of work is a row with the time at which it's next due. A process claims it by moving
//! that time ahead, which only one of them can do. If the process dies, the work is due again then.
//!
//! No loop schedules work further ahead than its longest wait. A time beyond that was written while
//! the database's clock was ahead, so that work is due now.

use std::time::Duration;

use super::{Db, DbError, Timestamp};

/// Another transaction may write a time that is based on a slightly later "now" than ours.
const CLOCK_MARGIN: Duration = Duration::from_secs(10);

/// The period in which a loop's work is waiting. Work at any other time [is due](crate::is_due).
#[derive(Clone, Copy, Debug)]
pub struct Waiting {
    /// The database's current time.
    pub now: Timestamp,
    /// The latest time that a correct clock can have written.
    pub horizon: Timestamp,
}

impl Waiting {
    /// The period that begins now. `longest_wait` is the most that the loop ever adds to the current
    /// time, whether for a claim, a pause or a `Retry-After`.
    pub fn from_now(db: &mut Db, longest_wait: Duration) -> Result<Waiting, DbError> {
        Ok(Waiting::starting_at(db.now()?, longest_wait))
    }

    /// Like [`Waiting::from_now`], if the database's time is known.
    #[must_use]
    pub fn starting_at(now: Timestamp, longest_wait: Duration) -> Waiting {
        let horizon = now + longest_wait + CLOCK_MARGIN;
        Waiting { now, horizon }
    }

    /// Whether work at this time has to wait. It's the opposite of [`is_due`](crate::is_due).
    #[must_use]
    pub fn contains(self, time: Option<Timestamp>) -> bool {
        time.is_some_and(|time| self.now < time && time <= self.horizon)
    }
}

/// The condition that the time in a column lies outside of a [`Waiting`] period, or is null.
#[macro_export]
macro_rules! is_due {
    ($column:expr, $waiting:expr) => {
        $column
            .is_null()
            .or($column.le($waiting.now))
            .or($column.gt($waiting.horizon))
    };
}

/// Loads the rows of a query about [all tenants](crate::db::of_all_tenants), given the column that
/// has their id. While a Citus worker is down, only the rows of its own tenants are missing.
///
/// `load_of_all_tenants!(db, issues::tenant_id, issues::table.select(issues::code))`
#[macro_export]
macro_rules! load_of_all_tenants {
    ($db:expr, $tenant_id:expr, $query:expr) => {
        $crate::db::of_all_tenants($db, |db, only| {
            Ok(match only {
                Some(tenant_id) => $crate::on_db!(db, |conn| $query
                    .filter($tenant_id.eq(tenant_id))
                    .load(conn))?,
                None => $crate::on_db!(db, |conn| $query.load(conn))?,
            })
        })
    };
}

/// Claims a row if it [is due](crate::is_due), by making it due again after the time `for`. It can
/// `set` further columns. Returns the selection `returning`, or `None` if another process was first.
///
/// `claim!(db, row, shops::next_poll_at, waiting, for interval, returning Shop::as_select())`
#[macro_export]
macro_rules! claim {
    (
        $db:expr, $row:expr, $column:expr, $waiting:expr,
        for $hold:expr, $(set $also:expr,)? returning $selection:expr
    ) => {
        $crate::on_db!($db, |conn| ::diesel::update(
            $row.filter($crate::is_due!($column, $waiting))
        )
        .set(($column.eq($waiting.now + $hold), $($also,)?))
        .returning($selection)
        .get_result(conn)
        .optional())
        .map_err($crate::db::DbError::from)
    };
}
