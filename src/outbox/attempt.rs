//! The attempts to deliver a message, a row each: for the client that waits and for people.

use diesel::prelude::*;
use diesel::sql_types::Timestamp;

use super::lease::Leased;
use crate::connection::outcome::{MAX_DETAIL, Outcome};
use crate::db::schema::{attempts, outbox};
use crate::db::{self, Db, DbError, PlannedAnew};
use crate::on_db;

/// How many attempts of a message people see.
const SHOWN: i32 = 100;

crate::text_enum! {
    /// Marks the attempts with an unknown outcome that later attempts depend on.
    pub(super) enum AttemptCode {
        /// A lookup found nothing. The first such attempt starts the settle window.
        NotFound = "not_found",
        /// The lease expired, and another relay took the message over.
        TakenOver = "taken_over",
    }
}

/// One attempt as it stands.
#[derive(Clone, Debug, Queryable, Selectable)]
#[diesel(table_name = attempts)]
pub struct Attempt {
    /// The message.
    pub message_id: String,
    /// Counts from 1.
    pub number: i32,
    /// When it began.
    pub started_at: db::Timestamp,
    /// When it ended; `None` while it runs.
    pub ended_at: Option<db::Timestamp>,
    /// How it ended; `None` while it runs.
    pub outcome: Option<Outcome>,
    /// A short sentence for people.
    pub detail: Option<String>,
}

/// Inserts an attempt for each message. The caller has already incremented `outbox.attempts`.
pub(super) fn begin(db: &mut Db, tenant_id: &str, message_ids: &[String], now: db::Timestamp) -> Result<(), DbError> {
    on_db!(db, conn => PlannedAnew(outbox::table
        .filter(outbox::tenant_id.eq(tenant_id))
        .filter(outbox::message_id.eq_any(message_ids))
        .select((outbox::tenant_id, outbox::message_id, outbox::attempts, now.into_sql::<Timestamp>(), outbox::trace_id))
        .insert_into(attempts::table)
        .into_columns((
            attempts::tenant_id,
            attempts::message_id,
            attempts::number,
            attempts::started_at,
            attempts::trace_id,
        )))
        .execute(conn))?;
    Ok(())
}

/// Records the outcome of each message's running attempt.
pub(super) fn end(
    db: &mut Db,
    (tenant_id, message_ids): (&str, &[String]),
    (outcome, code): (Outcome, Option<AttemptCode>),
    detail: &str,
    now: db::Timestamp,
) -> Result<(), DbError> {
    let detail: String = detail.chars().take(MAX_DETAIL).collect();
    let (Some(first), Some(last)) = (message_ids.iter().min(), message_ids.iter().max()) else { return Ok(()) };
    on_db!(db, conn => diesel::update(attempts::table
        .filter(attempts::tenant_id.eq(tenant_id))
        // Without the range PostgreSQL reads all attempts of a tenant that its statistics do not know yet.
        .filter(attempts::message_id.between(first, last))
        .filter(attempts::message_id.eq_any(message_ids))
        .filter(attempts::ended_at.is_null()))
        .set((
            attempts::ended_at.eq(now),
            attempts::outcome.eq(outcome),
            attempts::code.eq(code),
            attempts::detail.eq(&detail),
        ))
        .execute(conn))?;
    Ok(())
}

/// Whether this attempt stands as [`AttemptCode::TakenOver`].
pub(super) fn is_taken_over(db: &mut Db, leased: &Leased) -> Result<bool, DbError> {
    let attempt = attempts::table.find((&leased.tenant_id, &leased.message_id, leased.number));
    Ok(on_db!(db, conn => attempt.filter(attempts::code.eq(AttemptCode::TakenOver)).count().get_result::<i64>(conn))?
        == 1)
}

/// Replaces the `unknown` that another relay has written for this attempt.
pub(super) fn correct(db: &mut Db, leased: &Leased, outcome: Outcome, detail: &str) -> Result<(), DbError> {
    on_db!(db, conn => diesel::update(attempts::table.find((&leased.tenant_id, &leased.message_id, leased.number)))
        .set((attempts::outcome.eq(outcome), attempts::code.eq(None::<AttemptCode>), attempts::detail.eq(detail)))
        .execute(conn))?;
    Ok(())
}

/// When a look-up first found nothing, since the outcome of a message is unknown. A time in the future was written by a wrong clock.
pub(super) fn not_found_since(db: &mut Db, leased: &Leased) -> Result<Option<db::Timestamp>, DbError> {
    let Some(unknown_since) = leased.unknown_since else { return Ok(None) };
    // The end, because the look-up may have hung in a frozen ERP.
    let times: Vec<Option<db::Timestamp>> = on_db!(db, conn => attempts::table
        .filter(attempts::tenant_id.eq(&leased.tenant_id))
        .filter(attempts::message_id.eq(&leased.message_id))
        .filter(attempts::code.eq(AttemptCode::NotFound))
        .select(attempts::ended_at)
        .load(conn))?;
    Ok(times.into_iter().flatten().filter(|at| (unknown_since..=leased.leased_at).contains(at)).min())
}

/// Removes the attempts of a message that nobody sees any more after attempt `number`. Those that spend no budget would fill the disk.
pub(super) fn forget_unseen(db: &mut Db, (tenant_id, message_id): (&str, &str), number: i32) -> Result<(), DbError> {
    if number > SHOWN {
        on_db!(db, conn => diesel::delete(attempts::table
            .filter(attempts::tenant_id.eq(tenant_id))
            .filter(attempts::message_id.eq(message_id))
            .filter(attempts::number.le(number - SHOWN)))
            .execute(conn))?;
    }
    Ok(())
}

/// The newest attempts of each of these messages, oldest first: 100 of one, and 500 of all together. A misconfigured connection is tried
/// without end.
pub fn of_messages(db: &mut Db, tenant_id: &str, message_ids: &[String]) -> Result<Vec<Attempt>, DbError> {
    let each = (500 / i32::try_from(message_ids.len().max(1)).unwrap_or(i32::MAX)).clamp(1, SHOWN);
    let its_message = outbox::tenant_id.eq(attempts::tenant_id).and(outbox::message_id.eq(attempts::message_id));
    let rows = on_db!(db, conn => attempts::table
        .inner_join(outbox::table.on(its_message))
        .filter(outbox::message_id.eq_any(message_ids))
        .filter(attempts::number.gt(outbox::attempts - each))
        .filter(attempts::tenant_id.eq(tenant_id))
        .filter(attempts::message_id.eq_any(message_ids))
        .order((attempts::message_id, attempts::number))
        .select(Attempt::as_select())
        .load(conn));
    Ok(rows?)
}
