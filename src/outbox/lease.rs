//! A relay takes messages for a while. A lease has an end, so that a dead relay holds nothing for ever, and a token, so
//! that a relay that lost its lease cannot record an attempt. Messages of one order and destination are leased one after the other,
//! orders side by side.
//!
//! What is due is the beginning of a range of the index `outbox_by_due`, so that a lease costs the same however much waits.
//!
//! All times are the database's, and its clock may have been wrong when they were written. So what would wait longer than the longest
//! pause of the settings is due now.

use std::collections::HashMap;
use std::time::Duration;
use std::{mem, slice};

use diesel::dsl::{case_when, sql};
use diesel::prelude::*;
use diesel::sql_types::{BigInt, Bool, Integer, Text};

use super::circuit_breaker::{self, Breaker, Probe};
use super::{Kind, State, attempt, due, ordering};
use crate::connection::outcome::Outcome;
use crate::connection::{self, Connection, Destination};
use crate::db::schema::outbox;
use crate::db::{self, Db, DbError};
use crate::{load_skip_locked, on_db};

mod leased;

pub use leased::Leased;

/// How long a relay waits for another one that leases for the same connection. That takes milliseconds; a relay that
/// holds the row longer must not delay the other tenants.
const LOCK_WAIT: Duration = Duration::from_secs(1);

/// Now is when a transaction began. A rival that it waited for may have written a later time, and no clock was wrong.
const CLOCK_MARGIN: Duration = Duration::from_secs(10);

/// To try whether a connection works again, one message is chosen among this many.
const PROBES: usize = 32;

/// How many messages are read for each that is wanted: more only if the first ones have to wait for another message.
const SCAN_FACTORS: [usize; 3] = [1, 8, 64];

/// The bytes of messages at which a look beyond the wanted ones ends. SQLite reads and writes each whole, while all tenants wait.
const SCANNED_BYTES: i64 = 4 * 1024 * 1024;

/// To see whether a message has to wait, each message of its order is read. Each counts as so many bytes.
const ROW_BYTES: i64 = 500;
const OF_ORDER: &str =
    "(SELECT count(*) FROM outbox AS other WHERE other.order_id = outbox.order_id AND other.tenant_id = ";

/// How a relay leases.
#[derive(Clone, Copy, Debug)]
pub struct LeasePolicy {
    /// The most messages of a connection that are under way at a time, over all relays.
    pub parallel: u32,
    /// How long a lease lasts.
    pub length: Duration,
    /// The longest that anything can have to wait by the settings: a pause or a lease.
    pub max_delay: Duration,
    /// Whether leases that have ended are taken over. Not while this relay, or another one, may still have an outcome to record.
    pub takes_over: bool,
}

#[derive(Queryable, Selectable)]
#[diesel(table_name = outbox)]
struct Due {
    message_id: String,
    operation_id: String,
    kind: Kind,
    order_id: String,
    state: State,
    next_attempt_at: db::Timestamp,
    attempts: i32,
    spent: i32,
    spent_since: Option<db::Timestamp>,
    unknown_since: Option<db::Timestamp>,
    resend_asked: i32,
    elsewhere: i32,
    trace_id: String,
}

/// The predicate of the partial index `outbox_by_due`. A query must repeat it to use the index.
pub(super) const PENDING: &str = "outbox.state IN ('waiting', 'leased')";

/// Leases a tenant's due messages to one destination, and returns them with the connection. Respects the circuit breaker, and the
/// parallel limit over all relays. `leasing` hears the time when the connection is locked, which may have taken a whole outage.
/// `before_commit` hears what was leased: the answer to COMMIT may never come. `max_delay` is that of the policy.
pub fn lease(
    db: &mut Db,
    tenant_id: &str,
    destination: Destination,
    max_delay: Duration,
    leasing: impl FnOnce(db::Timestamp) -> LeasePolicy,
    before_commit: impl FnOnce(&[Leased]) -> Result<(), DbError>,
) -> Result<Option<(Connection, Vec<Leased>)>, DbError> {
    // Under a backlog every relay waits in line for the same messages. For all but the first, the transaction would be in vain.
    let work = due::of_one(db, tenant_id, destination, max_delay)?;
    if !work.is_due && !work.is_too_far {
        return Ok(None);
    }
    db.transaction(LOCK_WAIT, |db| {
        let Some((connection, now)) = connection::lock(db, tenant_id, destination)? else { return Ok(None) };
        let leasing = leasing(now);
        if work.is_too_far {
            correct_times(db, &connection, leasing, now)?;
        }
        let leased = take(db, &connection, leasing, now)?;
        before_commit(&leased)?;
        Ok(if leased.is_empty() { None } else { Some((connection, leased)) })
    })
}

/// As [`lease`], inside the caller's transaction, which has locked the row of the connection: so only one relay at a time counts and
/// leases the messages of a connection.
pub fn take(
    db: &mut Db,
    connection: &Connection,
    leasing: LeasePolicy,
    now: db::Timestamp,
) -> Result<Vec<Leased>, DbError> {
    let breaker = circuit_breaker::of(connection, leasing.max_delay, now);
    if breaker == Breaker::Open {
        return Ok(Vec::new());
    }
    let ends = ends_of_leases(db, connection)?;
    let under_way = ends.iter().filter(|end| **end > now).count();
    let mut free = (leasing.parallel as usize).saturating_sub(under_way);
    if breaker == Breaker::HalfOpen {
        // One message tries. A lease from before the end of the pause is no such try: its relay may be gone.
        let pause_end = connection.paused_until.filter(|until| *until <= now);
        let is_probe = |end: &db::Timestamp| *end > now && pause_end.is_none_or(|at| *end >= at + leasing.length);
        free = free.min(usize::from(!ends.iter().any(is_probe)));
    }
    if free == 0 {
        return Ok(Vec::new());
    }
    let probe = (breaker == Breaker::HalfOpen).then(|| Probe::after(connection.failures));
    let mut chosen = Vec::new();
    if leasing.takes_over && under_way < ends.len() {
        for due in choose(db, (connection, probe), State::Leased, free, now)? {
            chosen.push(take_over(db, connection, due, now)?);
        }
    }
    chosen.extend(choose(db, (connection, probe), State::Waiting, free - chosen.len(), now)?);
    begin(db, (connection, breaker), chosen, leasing.length, now)
}

/// Lets a lease last for `length` from now on, unless it was taken over.
pub(super) fn renew(db: &mut Db, leased: &Leased, length: Duration) -> Result<(), DbError> {
    db.transaction(LOCK_WAIT, |db| {
        let end = db.now()? + length;
        on_db!(db, conn => diesel::update(outbox::table.find((&leased.tenant_id, &leased.message_id)))
            .filter(outbox::lease_token.eq(&leased.token))
            .set(outbox::next_attempt_at.eq(end))
            .execute(conn))?;
        Ok(())
    })
}

/// Corrects times that a wrong clock has set too far in the future: a waiting message is due now, and a lease lasts as long as one that
/// begins now.
fn correct_times(
    db: &mut Db,
    connection: &Connection,
    leasing: LeasePolicy,
    now: db::Timestamp,
) -> Result<(), DbError> {
    let mut found = 0;
    for (state, right) in [(State::Waiting, now), (State::Leased, now + leasing.length)] {
        let of_tenant = outbox::table.filter(outbox::tenant_id.eq(&connection.tenant_id));
        let wrong = of_tenant
            .filter(outbox::destination.eq(connection.destination))
            .filter(sql::<Bool>(PENDING))
            .filter(outbox::state.eq(state))
            .filter(outbox::next_attempt_at.gt(now + leasing.max_delay + CLOCK_MARGIN));
        // To wait for a row that a cancel holds could be a deadlock. What is left out comes with the next look.
        let wrong: Vec<String> = load_skip_locked!(&mut *db, wrong.select(outbox::message_id).limit(1_000))?;
        if !wrong.is_empty() {
            found += on_db!(&mut *db, conn => diesel::update(of_tenant.filter(outbox::message_id.eq_any(&wrong)))
                .set(outbox::next_attempt_at.eq(right))
                .execute(conn))?;
        }
    }
    if found > 0 {
        log::warn!("{found} messages of {} were to wait for a time that a wrong clock had set", connection.tenant_id);
    }
    Ok(())
}

/// The end times of all leases on the connection, running or expired.
fn ends_of_leases(db: &mut Db, connection: &Connection) -> Result<Vec<db::Timestamp>, DbError> {
    let ends = on_db!(db, conn => outbox::table
        .filter(outbox::tenant_id.eq(&connection.tenant_id))
        .filter(outbox::destination.eq_any(connection.destination.sharing()))
        .filter(sql::<Bool>(PENDING))
        .filter(outbox::state.eq(State::Leased))
        .select(outbox::next_attempt_at)
        .load(conn));
    Ok(ends?)
}

/// Chooses at most `wanted` messages that are due and may be sent. Messages that have to wait for another one are postponed, so that
/// they do not hide those that can be sent.
fn choose(
    db: &mut Db,
    (connection, probe): (&Connection, Option<Probe>),
    state: State,
    wanted: usize,
    now: db::Timestamp,
) -> Result<Vec<Due>, DbError> {
    let mut found = Vec::new();
    for looks in SCAN_FACTORS {
        let width = if probe.is_some() { wanted * looks.max(PROBES) } else { wanted * looks };
        found = due(db, connection, (state, probe), (wanted, width), now)?;
        let held_up = held_up(db, connection, &found)?;
        if held_up.is_empty() {
            break;
        }
        // A short look has seen all that is due, or has cost enough.
        let was_short = found.len() < width;
        found.retain(|due| !held_up.contains(&due.message_id));
        if state == State::Waiting {
            ordering::postpone(db, &connection.tenant_id, &held_up, now)?;
        }
        if was_short || found.len() >= wanted {
            break;
        }
    }
    if probe == Some(Probe::Newest) && found.iter().all(|due| due.attempts > 0) {
        // Without a new message, the newest is the one that has just failed.
        return choose(db, (connection, Some(Probe::Oldest)), state, wanted, now);
    }
    if let Some(probe) = probe {
        found.sort_by_key(|due| (due.attempts > 0) != (probe == Probe::Repeat));
    }
    found.truncate(wanted);
    Ok(found)
}

/// The messages in this state that are due the longest; for [`Probe::Newest`], the shortest. `width` of them, or fewer where they are
/// large or their orders have many, but not fewer than `wanted`.
fn due(
    db: &mut Db,
    connection: &Connection,
    (state, probe): (State, Option<Probe>),
    (wanted, width): (usize, usize),
    now: db::Timestamp,
) -> Result<Vec<Due>, DbError> {
    let order = if probe == Some(Probe::Newest) { "outbox.next_attempt_at DESC" } else { "outbox.next_attempt_at" };
    let first = |count: usize| {
        outbox::table
            .filter(outbox::tenant_id.eq(&connection.tenant_id))
            .filter(outbox::destination.eq(connection.destination))
            .filter(sql::<Bool>(PENDING))
            .filter(outbox::state.eq(state))
            .filter(outbox::next_attempt_at.le(now))
            .filter(outbox::kind.eq_any(Kind::known()))
            .order(sql::<Text>(order))
            .limit(i64::try_from(count).unwrap_or(i64::MAX))
    };
    let mut count = wanted;
    if width > wanted {
        let of_order = || sql::<BigInt>(OF_ORDER).bind::<Text, _>(&connection.tenant_id).sql(")");
        let sizes: Vec<(i32, i64)> =
            on_db!(&mut *db, conn => first(width).select((super::size(), of_order())).load(conn))?;
        let sizes = sizes.into_iter().map(|(size, of_order)| i64::from(size) + of_order * ROW_BYTES);
        let sums = sizes.scan(0, |sum, size| Some(mem::replace(sum, *sum + size)));
        count = sums.take_while(|before| *before < SCANNED_BYTES).count().max(wanted);
    }
    // A row that a command is withdrawing right now is locked, and is skipped.
    Ok(load_skip_locked!(db, first(count).select(Due::as_select()))?)
}

/// Those of `found` that have to wait for another message of their order. A hand-over never has to.
fn held_up(db: &mut Db, connection: &Connection, found: &[Due]) -> Result<Vec<String>, DbError> {
    let followers: Vec<&Due> = found.iter().filter(|due| !due.kind.is_hand_over()).collect();
    if followers.is_empty() {
        return Ok(Vec::new());
    }
    let order_ids: Vec<&str> = followers.iter().map(|due| due.order_id.as_str()).collect();
    let next = ordering::next(db, (&connection.tenant_id, connection.destination), &order_ids)?;
    let waits = followers.into_iter().filter(|due| !next.contains(&due.message_id));
    Ok(waits.map(|due| due.message_id.clone()).collect())
}

/// Records the attempt of an expired lease as unknown.
fn take_over(db: &mut Db, connection: &Connection, due: Due, now: db::Timestamp) -> Result<Due, DbError> {
    // Nobody knows what the lost relay did. If the clock has jumped ahead, it is even alive and its request is under way. So the settle
    // window begins now, and not at the end of the lease.
    let lost_at = due.next_attempt_at;
    let key = (connection.tenant_id.as_str(), slice::from_ref(&due.message_id));
    let result = (Outcome::Unknown, Some(attempt::AttemptCode::TakenOver));
    attempt::end(db, key, result, "the relay stopped before it knew the outcome", lost_at)?;
    let due =
        Due { spent: due.spent + 1, spent_since: due.spent_since.or(Some(lost_at)), unknown_since: Some(now), ..due };
    on_db!(db, conn => diesel::update(outbox::table.find((&connection.tenant_id, &due.message_id)))
        .set((
            outbox::spent.eq(due.spent),
            outbox::spent_since.eq(due.spent_since),
            outbox::unknown_since.eq(due.unknown_since),
        ))
        .execute(conn))?;
    Ok(due)
}

/// Leases the chosen messages, and begins an attempt of each.
fn begin(
    db: &mut Db,
    (connection, breaker): (&Connection, Breaker),
    chosen: Vec<Due>,
    length: Duration,
    now: db::Timestamp,
) -> Result<Vec<Leased>, DbError> {
    if chosen.is_empty() {
        return Ok(Vec::new());
    }
    let tenant_id = connection.tenant_id.as_str();
    let message_ids: Vec<String> = chosen.iter().map(|due| due.message_id.clone()).collect();
    // Together with the message's id, the token identifies one lease of one message.
    let token = uuid::Uuid::new_v4().simple().to_string();
    // Only now the payloads are read: each may have a megabyte, and `choose` looks at hundreds of messages.
    let payloads: Vec<(String, String)> = on_db!(&mut *db, conn => diesel::update(outbox::table
        .filter(outbox::tenant_id.eq(tenant_id))
        .filter(outbox::message_id.eq_any(&message_ids)))
        .set((
            outbox::state.eq(State::Leased),
            outbox::lease_token.eq(token.as_str().into_sql::<Text>().concat(outbox::message_id).nullable()),
            outbox::next_attempt_at.eq(now + length),
            outbox::attempts.eq(outbox::attempts + 1),
            // A person's permission to send again is valid for this attempt only: if the relay dies, it may have used
            // the permission.
            outbox::resend_asked.eq(0),
            // Clear `elsewhere` if no outcome is unknown.
            outbox::elsewhere.eq(case_when(outbox::unknown_since.is_null(), 0.into_sql::<Integer>())
                .otherwise(outbox::elsewhere)),
        ))
        .returning((outbox::message_id, outbox::payload))
        .get_results(conn))?;
    let mut payloads: HashMap<String, String> = payloads.into_iter().collect();
    attempt::begin(db, tenant_id, &message_ids, now)?;
    let leased = chosen.into_iter().map(|due| Leased {
        tenant_id: tenant_id.to_owned(),
        token: format!("{token}{}", due.message_id),
        payload: payloads.remove(&due.message_id).expect("its row is locked"),
        kind: due.kind,
        destination: connection.destination,
        message_id: due.message_id,
        operation_id: due.operation_id,
        order_id: due.order_id,
        trace_id: due.trace_id,
        number: due.attempts + 1,
        spent: due.spent,
        // What lies in the future was written by a wrong clock.
        spent_since: due.spent_since.map(|since| since.min(now)),
        unknown_since: due.unknown_since.map(|since| since.min(now)),
        not_found_since: None,
        stalled_at: connection.stalled_at.filter(|at| *at <= now),
        restored_at: connection.restored_at,
        resend_asked: due.resend_asked != 0,
        elsewhere: due.elsewhere != 0 && due.unknown_since.is_some(),
        leased_at: now,
        reclaimed: due.state == State::Leased,
        is_probe: breaker == Breaker::HalfOpen,
        connection_made_at: connection.created_at,
    });
    leased.map(|leased| Ok(Leased { not_found_since: attempt::not_found_since(db, &leased)?, ..leased })).collect()
}
