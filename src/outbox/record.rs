//! Records the outcomes of attempts in one transaction: the messages, the attempts, the orders, the operations, and the circuit breaker of
//! the connection. The same transaction leases the next messages, so that several messages share one commit. If the database fails,
//! the relay repeats the transaction, but not the request to the other side.

use std::collections::HashSet;
use std::slice;
use std::time::Duration;

use diesel::prelude::*;

use super::deliver::DeliveryPolicy;
use super::lease::{self, LeasePolicy, Leased};
use super::report::FinishedAttempt;
use super::retry::{self, Plan, random};
use super::transition::{self, Transition};
use super::{MAY_BE_THERE, State, attempt, circuit_breaker};
use crate::connection::outcome::{self, Failure, Outcome, Receipt};
use crate::connection::{self, Connection, Destination};
use crate::db::schema::outbox;
use crate::db::{self, Db, DbError};
use crate::on_db;
use crate::order::rows;
use crate::shop::delivery;

/// How long this waits for a rival that changes the same order.
const LOCK_WAIT: Duration = Duration::from_secs(5);

/// The result of [`commit_attempts`].
#[derive(Debug)]
pub(super) struct Committed {
    /// The messages of attempts that had lost their lease: nothing was written of these.
    pub(super) lost: Vec<String>,
    /// What is to be sent next, and by which connection.
    pub(super) next: Option<(Connection, Vec<Leased>)>,
}

/// Records attempts of one connection, and leases by `leasing` the messages that may be sent now. `before_commit` is that of
/// [`lease::lease`]. `shorter_wait` is for all locks but that of the connection, which other relays hold all the time.
pub(super) fn commit_attempts(
    db: &mut Db,
    (tenant_id, destination): &(String, Destination),
    ended: &[FinishedAttempt],
    policy: &DeliveryPolicy,
    shorter_wait: Option<Duration>,
    leasing: impl FnOnce(db::Timestamp) -> Option<LeasePolicy>,
    before_commit: impl FnOnce(&[Leased]) -> Result<(), DbError>,
) -> Result<Committed, DbError> {
    let mut change = None;
    let committed = db.transaction(LOCK_WAIT, |db| {
        let connection = connection::lock(db, tenant_id, *destination)?;
        shorter_wait.map_or(Ok(()), |wait| db.wait_for_locks(wait))?;
        let now = connection.as_ref().map_or_else(|| db.now(), |(_, now)| Ok(*now))?;
        let (mut in_time, mut lost) = (Vec::new(), Vec::new());
        let mut rest: Vec<&FinishedAttempt> = ended.iter().collect();
        while !rest.is_empty() {
            // A cancel and a payment of one order may end together. Each finds the order as the other one left it.
            let mut orders = HashSet::new();
            let (batch, later) = rest.into_iter().partition(|ended| orders.insert(&ended.leased.order_id));
            let (written, too_late) = record(db, tenant_id, batch, policy, now)?;
            in_time.extend(written);
            lost.extend(too_late.into_iter().map(|ended| ended.leased.message_id.clone()));
            rest = later;
        }
        // It is missing while a person changes it.
        let Some((connection, _)) = connection else { return Ok(Committed { lost, next: None }) };
        let was_there = |ended: &&FinishedAttempt| {
            ended.leased.kind.is_hand_over() && Outcome::of(&ended.report.answer) == Outcome::AlreadyThere
        };
        if connection.restored_at.is_some_and(|at| now < at + policy.retention.replay_window)
            && in_time.iter().any(was_there)
        {
            connection::poll::rewind(db, &connection, now)?;
        }
        let before = connection.clone();
        let connection = circuit_breaker::report(db, connection, &in_time, policy, now)?;
        change = Some((before, connection.clone()));
        let leased = leasing(now).map(|leasing| lease::take(db, &connection, leasing, now)).transpose()?;
        before_commit(leased.as_deref().unwrap_or_default())?;
        Ok(Committed { lost, next: leased.map(|leased| (connection, leased)) })
    })?;
    // Log only after the commit.
    if let Some((before, after)) = change {
        connection::log_breaker(&before, &after);
    }
    Ok(committed)
}

/// Records attempts that are about different orders. Returns those that were in time, and those that had lost their lease.
fn record<'a>(
    db: &mut Db,
    tenant_id: &str,
    ended: Vec<&'a FinishedAttempt>,
    policy: &DeliveryPolicy,
    now: db::Timestamp,
) -> Result<(Vec<&'a FinishedAttempt>, Vec<&'a FinishedAttempt>), DbError> {
    // Lock orders before messages, as every command does.
    let order_ids: Vec<&str> = ended.iter().map(|ended| ended.leased.order_id.as_str()).collect();
    let orders = rows::lock_all(db, tenant_id, &order_ids)?;
    let mut plans = Vec::new();
    for FinishedAttempt { leased, report } in &ended {
        attempt::forget_unseen(db, (tenant_id, &leased.message_id), leased.number)?;
        let plan = retry::plan(report, leased, &policy.retry, random()?, now);
        plans.push((leased, &report.answer, plan));
    }
    let mut written = write(db, tenant_id, &plans, now)?;
    let mut transitions = Vec::new();
    for ((leased, answer, plan), FinishedAttempt { report, .. }) in plans.iter().zip(&ended) {
        let is_late = !written.contains(&leased.message_id);
        if is_late {
            if !(report.is_only_proof && end_doubt(db, leased, answer, plan, now)?) {
                continue;
            }
            written.push(leased.message_id.clone());
        }
        let order = orders.iter().find(|order| order.order_id == leased.order_id);
        let order = order.ok_or_else(|| DbError::Bug(format!("a message is about no order: {}", leased.order_id)))?;
        // A message that is tried again changes nothing for the client that waits, unless it was a dead letter.
        if plan.state == State::Waiting && !is_late {
            // The ERP surely has not got the order. So a shop's change that came during this attempt can be made now.
            if leased.kind.is_hand_over() && plan.unknown_since.is_none() {
                delivery::revisit_saying(db, tenant_id, order, MAY_BE_THERE)?;
            }
            continue;
        }
        transitions.push(Transition {
            tenant_id,
            order,
            operation_id: &leased.operation_id,
            message_id: &leased.message_id,
            kind: leased.kind,
            destination: leased.destination,
            state: plan.state,
            erp_reference: answer.as_ref().ok().and_then(|taken| taken.erp_reference.as_deref()),
        });
    }
    transition::apply(db, &transitions, policy.retention, now)?;
    Ok(ended.into_iter().partition(|ended| written.contains(&ended.leased.message_id)))
}

/// How an attempt changes the row of its message.
#[derive(AsChangeset, Clone, Copy, Debug, PartialEq, Eq)]
#[diesel(table_name = outbox, treat_none_as_null = true)]
struct MessageChange {
    state: State,
    lease_token: Option<&'static str>,
    next_attempt_at: db::Timestamp,
    spent: i32,
    spent_since: Option<db::Timestamp>,
    unknown_since: Option<db::Timestamp>,
    resend_asked: i32,
    last_outcome: Outcome,
}

impl MessageChange {
    fn by(leased: &Leased, answer: &Result<Receipt, Failure>, plan: &Plan, now: db::Timestamp) -> MessageChange {
        let last_outcome = Outcome::of(answer);
        let begins = matches!(last_outcome, Outcome::NotDelivered | Outcome::Unavailable | Outcome::Unknown);
        MessageChange {
            state: plan.state,
            lease_token: None,
            next_attempt_at: plan.next_attempt_at,
            spent: leased.spent + i32::from(plan.counts),
            spent_since: leased.spent_since.or(begins.then_some(now)),
            unknown_since: plan.unknown_since,
            resend_asked: i32::from(leased.resend_asked && surely_did_not_arrive(answer)),
            last_outcome,
        }
    }
}

/// A person's permission to send again is valid until an attempt may have used it.
fn surely_did_not_arrive(answer: &Result<Receipt, Failure>) -> bool {
    match answer {
        Err(
            Failure::NotDelivered(_)
            | Failure::Crashed(_)
            | Failure::Unavailable { .. }
            | Failure::Misconfigured(_)
            | Failure::Unauthorized(_)
            | Failure::Unreachable(_)
            | Failure::StaleLookup
            | Failure::NoDestination,
        ) => true,
        Ok(_) | Err(Failure::Refused(_) | Failure::Conflict(_) | Failure::Unknown(_)) => false,
    }
}

/// Writes attempts of one tenant, each for a different message, into the rows of their messages, inside the caller's transaction; equal
/// changes are written together. Returns the messages that were written. Of any other one the lease was lost: the statement checks its
/// token.
pub fn write(
    db: &mut Db,
    tenant_id: &str,
    ended: &[(&Leased, &Result<Receipt, Failure>, Plan)],
    now: db::Timestamp,
) -> Result<Vec<String>, DbError> {
    let mut alike: Vec<(MessageChange, (Option<attempt::AttemptCode>, String), Vec<&Leased>)> = Vec::new();
    for (leased, answer, plan) in ended {
        let code = plan.not_found.then_some(attempt::AttemptCode::NotFound);
        let (change, detail) = (MessageChange::by(leased, answer, plan, now), (code, outcome::detail(answer)));
        match alike.iter_mut().find(|(other, said, _)| (*other, said) == (change, &detail)) {
            Some((.., leases)) => leases.push(leased),
            None => alike.push((change, detail, vec![leased])),
        }
    }
    let mut written = Vec::new();
    for (change, (code, detail), leases) in alike {
        let message_ids: Vec<String> = on_db!(&mut *db, conn => diesel::update(outbox::table
            .filter(outbox::tenant_id.eq(tenant_id))
            .filter(outbox::message_id.eq_any(leases.iter().map(|leased| &leased.message_id)))
            .filter(outbox::state.eq(State::Leased))
            .filter(outbox::lease_token.eq_any(leases.iter().map(|leased| &leased.token))))
            .set(change)
            .returning(outbox::message_id)
            .get_results(conn))?;
        attempt::end(db, (tenant_id, &message_ids), (change.last_outcome, code), &detail, now)?;
        written.extend(message_ids);
    }
    Ok(written)
}

/// Writes a certain outcome that has lost its lease: else a person would have to find it out. Says whether it did. The attempt that took
/// over has sent nothing, but a further one may have.
fn end_doubt(
    db: &mut Db,
    leased: &Leased,
    answer: &Result<Receipt, Failure>,
    plan: &Plan,
    now: db::Timestamp,
) -> Result<bool, DbError> {
    // After a COMMIT without an answer, the outcome may be written already. Then the next attempt does send.
    if !attempt::is_taken_over(db, leased)? {
        return Ok(false);
    }
    let ended = on_db!(&mut *db, conn => diesel::update(outbox::table.find((&leased.tenant_id, &leased.message_id)))
        .filter(outbox::state.eq_any(State::open()))
        .filter(outbox::attempts.eq(leased.number + 1))
        .set(MessageChange::by(leased, answer, plan, now))
        .execute(conn))?;
    if ended == 1 {
        attempt::correct(db, leased, Outcome::of(answer), &outcome::detail(answer))?;
        let under_way = (leased.tenant_id.as_str(), slice::from_ref(&leased.message_id));
        attempt::end(
            db,
            under_way,
            (Outcome::Unknown, None),
            "the outcome of the attempt before has become known",
            now,
        )?;
    }
    Ok(ended == 1)
}

/// Ends leases whose messages nobody has sent. They are due again, with all their attempts. Leases that never committed change nothing.
pub(super) fn give_back(
    db: &mut Db,
    (tenant_id, destination): &(String, Destination),
    unsent: &[Leased],
) -> Result<(), DbError> {
    let why = "nothing was sent: the database did not answer in time, or the service was stopping";
    let answer = Err(Failure::NotDelivered(why.to_owned()));
    db.transaction(LOCK_WAIT, |db| {
        // Their transaction holds this lock until it has ended.
        connection::lock(db, tenant_id, *destination)?;
        let now = db.now()?;
        let waiting = |unknown_since| Plan {
            state: State::Waiting,
            next_attempt_at: now,
            unknown_since,
            counts: false,
            not_found: false,
        };
        let plans: Vec<_> = unsent.iter().map(|leased| (leased, &answer, waiting(leased.unknown_since))).collect();
        write(db, tenant_id, &plans, now).map(drop)
    })
}

/// Whether a record that failed so is tried again. A locked row or a constraint may hold up this message alone, so the relay's
/// patience has an end. With a full disk or without a database nothing else could go on either, and an answer that is given up may be work for a person.
/// So such tries take nothing from `tries_left`: whoever mends the disk may lock a table, too.
pub(super) fn is_tried_again(fault: &DbError, tries_left: &mut u128) -> bool {
    if fault.is_disk_full() || matches!(fault, DbError::Unreachable(_)) {
        return true;
    }
    *tries_left = tries_left.saturating_sub(1);
    *tries_left > 0
}

#[cfg(test)]
mod tests {
    use super::{DbError, is_tried_again};

    #[test]
    fn an_answer_is_kept_for_as_long_as_nothing_can_be_written() {
        let mut tries_left = 2;
        let faults =
            [DbError::NoRoom, DbError::Unreachable(String::new()), DbError::NoRoom, DbError::Busy, DbError::Busy];
        assert_eq!(faults.map(|fault| is_tried_again(&fault, &mut tries_left)), [true, true, true, true, false]);
        assert!(is_tried_again(&DbError::Bug(String::new()), &mut 9), "a bad migration is taken back");
    }
}
