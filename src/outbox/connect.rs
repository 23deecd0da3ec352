//! Creates or changes a connection. A message that may have reached the old address goes to the new one only if a person allows it.

use std::time::Duration;

use diesel::dsl::sql;
use diesel::prelude::*;
use diesel::sql_types::Bool;

use super::State;
use super::circuit_breaker::OPENS_AFTER;
use super::lease::PENDING;
use crate::connection::outcome::Outcome;
use crate::connection::{self, Connection, Destination, NO_ERP};
use crate::db::schema::outbox;
use crate::db::{Db, DbError};
use crate::on_db;

/// How long this waits for a relay that works with the connection.
const LOCK_WAIT: Duration = Duration::from_secs(5);

/// As [`connection::try_misconfigured`], and the same for refunds, whose pauses are their own.
pub(super) fn try_misconfigured(db: &mut Db) -> Result<(), DbError> {
    connection::try_misconfigured(db, OPENS_AFTER)?;
    let now = db.now()?;
    on_db!(db, conn => diesel::update(outbox::table
        .filter(outbox::destination.eq(Destination::Refunds))
        .filter(sql::<Bool>(PENDING))
        .filter(outbox::state.eq(State::Waiting))
        .filter(outbox::next_attempt_at.gt(now))
        .filter(outbox::last_outcome.eq(Outcome::Misconfigured)))
        .set(outbox::next_attempt_at.eq(now))
        .execute(conn))?;
    Ok(())
}

/// Writes a connection down, in the place of the one that there was. Returns how many messages may have arrived elsewhere: the
/// relay gives each to a person.
pub fn connect(db: &mut Db, wanted: &Connection) -> Result<usize, DbError> {
    db.transaction(LOCK_WAIT, |db| {
        let is_elsewhere = connection::replace(db, wanted)?;
        let now = db.now()?;
        let its_messages =
            || outbox::tenant_id.eq(&wanted.tenant_id).and(outbox::destination.eq_any(wanted.destination.sharing()));
        // A person has repaired something, so what was put off goes at once.
        on_db!(&mut *db, conn => diesel::update(outbox::table
            .filter(its_messages())
            .filter(sql::<Bool>(PENDING))
            .filter(outbox::state.eq(State::Waiting))
            .filter(outbox::next_attempt_at.gt(now))
            .filter(outbox::last_outcome.eq_any([Outcome::NotDelivered, Outcome::Unavailable, Outcome::Misconfigured])))
            .set(outbox::next_attempt_at.eq(now))
            .execute(conn))?;
        if !is_elsewhere {
            return Ok(0);
        }
        // Leased messages may still reach the old address.
        on_db!(&mut *db, conn => diesel::update(outbox::table
            .filter(its_messages())
            .filter(outbox::state.eq(State::Leased)))
            .set(outbox::elsewhere.eq(1))
            .execute(conn))?;
        if wanted.kind == NO_ERP {
            // No retry will follow, so skip the backoff.
            on_db!(&mut *db, conn => diesel::update(outbox::table
                .filter(its_messages())
                .filter(outbox::state.eq(State::Waiting))
                .filter(outbox::next_attempt_at.gt(now)))
                .set(outbox::next_attempt_at.eq(now))
                .execute(conn))?;
        }
        let in_doubt = on_db!(db, conn => diesel::update(outbox::table
            .filter(its_messages())
            .filter(outbox::state.eq(State::Waiting))
            .filter(outbox::unknown_since.is_not_null()))
            .set((outbox::elsewhere.eq(1), outbox::next_attempt_at.eq(now)))
            .execute(conn));
        Ok(in_doubt?)
    })
}
