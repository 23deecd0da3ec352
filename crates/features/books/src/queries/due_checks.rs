//! Takes checks from [their queue], and puts them back.
//!
//! [their queue]: order_service::orders::rows::order_check::queue

use std::slice;
use std::time::Duration;

use connector::erp::MessageType;
use diesel::dsl::{count_star, exists};
use diesel::prelude::*;
use diesel::sql_types::{self, BigInt, Integer, Nullable, Text};
use order_service::config::Config;
use order_service::connections::connection::{self, Connection, Destination};
use order_service::connections::connectors;
use order_service::db::schema::{order_checks, outbox};
use order_service::db::{self, Clock, Db, DbError, Timestamp, Unprepared, Waiting};
use order_service::id::{OrderId, TenantId};
use order_service::orders::rows::order::OrderRow;
use order_service::orders::rows::order_check::queue::{self, Priority};
use order_service::orders::rows::order_check::{RECENT, Verdict};
use order_service::outbox::State;
use order_service::{claim, load_of_all_tenants, on_db};

use super::{announcements, poll};

/// How many checks [`reset_future`] makes due while it holds a database connection.
const RESET_AT_ONCE: i64 = 50;

/// The settings that limit checks.
#[derive(Clone, Copy, Debug)]
pub struct Limits {
    /// How many requests an ERP may get at a time.
    pub parallel: usize,
    /// How long a check is leased.
    pub lease: Duration,
    /// The longest pause that an ERP can ask for.
    pub max_pause: Duration,
}

impl Limits {
    /// Those of this process.
    #[must_use]
    pub fn of(config: &Config) -> Limits {
        Limits {
            parallel: config.relay_parallel as usize,
            lease: config.lease,
            max_pause: config.retry.cap,
        }
    }
}

/// A check, as it was when it was taken from the queue.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DueCheck {
    /// The order's id.
    pub order_id: OrderId,
    /// The order's reference.
    pub reference: String,
    /// Since when the check is due.
    pub due_at: Option<Timestamp>,
    /// When it was requested. `None` for a routine check.
    pub requested_at: Option<Timestamp>,
    /// Since when each check of the order has failed. `None` if the last one has not.
    pub failing_since: Option<Timestamp>,
    /// Whether it was neither requested nor prompted by the end of a message.
    pub is_routine: bool,
    /// The result of [`delivered_by_now`], if the lookup follows immediately.
    pub delivered: Option<(usize, Timestamp)>,
    /// When this process's lease of it ends, if it has one.
    pub leased_until: Option<Timestamp>,
}

impl DueCheck {
    /// Whether the ERP has said that the sale has changed, so that a customer may be waiting.
    #[must_use]
    pub fn is_requested(&self) -> bool {
        self.requested_at.is_some()
    }

    /// Whether the order's last check has failed.
    #[must_use]
    pub fn is_failing(&self) -> bool {
        self.failing_since.is_some()
    }
}

/// The tenants that have a due check. Their index begins with the time, so an idle tenant costs nothing.
pub fn tenants(db: &mut Db, now: Timestamp) -> Result<Vec<TenantId>, DbError> {
    db::of_all_tenants(db, |db, only| {
        // For the bare column, the planner would read every check in the order of the tenants.
        let due = order_checks::table
            .filter(order_checks::due_at.le(now))
            .select(order_checks::tenant_id.concat(""))
            .distinct();

        Ok(match only {
            Some(tenant_id) => on_db!(db, |conn| due
                .filter(order_checks::tenant_id.eq(tenant_id))
                .load(conn))?,
            None => on_db!(db, |conn| Unprepared(due).load(conn))?,
        })
    })
}

/// Makes some of the checks due that lie further ahead than any schedule reaches, because the clock
/// was wrong. Returns whether there were any. A condition in each [batch](next_batch) would keep
/// that from reading its index in order.
pub fn reset_future(db: &mut Db) -> Result<bool, DbError> {
    let Waiting { now, horizon } = Waiting::from_now(db, RECENT)?;
    let is_too_far = order_checks::due_at.gt(horizon);

    let found: Vec<(TenantId, OrderId)> = load_of_all_tenants!(
        &mut *db,
        order_checks::tenant_id,
        order_checks::table
            .filter(is_too_far)
            .order(order_checks::due_at)
            .limit(RESET_AT_ONCE)
            .select((order_checks::tenant_id, order_checks::order_id))
    )?;

    // Each check is a statement of its own, so that none waits for a lock while it holds another.
    for (tenant_id, order_id) in &found {
        let row = order_checks::table.find((tenant_id, order_id));
        on_db!(&mut *db, |conn| diesel::update(row.filter(is_too_far))
            .set(order_checks::due_at.eq(now))
            .execute(conn))?;
    }
    Ok(!found.is_empty())
}

/// The head of an ERP's queue.
#[derive(Debug, Default)]
pub struct Batch {
    /// The checks that no process has leased, the most urgent first.
    pub checks: Vec<DueCheck>,
    /// How many messages to the ERP are in flight, in all processes.
    pub deliveries: usize,
    /// How many of its checks are leased, by all processes.
    pub lookups: usize,
    /// Whether the batch is empty because the connection has changed, and has to be read again.
    pub has_erp_changed: bool,
}

#[derive(QueryableByName)]
#[diesel(table_name = order_checks)]
struct Candidate {
    order_id: OrderId,
    due_at: Option<Timestamp>,
    requested_at: Option<Timestamp>,
    prompted_at: Option<Timestamp>,
    failing_since: Option<Timestamp>,
    #[diesel(sql_type = Text)]
    reference: String,
    #[diesel(sql_type = BigInt)]
    delivered: i64,
    #[diesel(sql_type = BigInt)]
    deliveries: i64,
    #[diesel(sql_type = BigInt)]
    lookups: i64,
    #[diesel(sql_type = sql_types::Timestamp)]
    read_at: Timestamp,
    #[diesel(sql_type = sql_types::Timestamp)]
    erp_updated_at: Timestamp,
    #[diesel(sql_type = Integer)]
    announced_shipments: i32,
    #[diesel(sql_type = Nullable<sql_types::Timestamp>)]
    next_poll_at: Option<Timestamp>,
    #[diesel(sql_type = Nullable<sql_types::Timestamp>)]
    paused_until: Option<Timestamp>,
}

/// Up to `limit` checks: requested ones, then prompted ones, then the most overdue routine checks.
/// Within each kind, those that have failed before come last. A receiver that is
/// [held back](poll::hold_back) gets none, and an ERP whose circuit is open only requested ones.
///
/// A routine or failing check counts only if it was due by `due_by`. So a round that keeps its
/// `due_by` tries no check over and over.
pub fn next_batch(
    db: &mut Db,
    erp: &Connection,
    due_by: Timestamp,
    limit: usize,
    limits: Limits,
) -> Result<Batch, DbError> {
    let query = diesel::sql_query(batch_sql(db, limit, limits.lease))
        .bind::<Text, _>(&erp.tenant_id)
        .bind::<sql_types::Timestamp, _>(due_by);
    let candidates: Vec<Candidate> = on_db!(db, |conn| query.load(conn))?;

    let Some(first) = candidates.first() else {
        return Ok(Batch::default());
    };
    let has_erp_changed = first.erp_updated_at != erp.updated_at
        || announcements::are_enough(first.announced_shipments) != announcements::is_trusted(erp);
    let is_held_back = !connectors::is_polled(erp)
        && poll::waiting(first.read_at, limits.max_pause).contains(first.next_poll_at);
    if has_erp_changed || is_held_back {
        return Ok(Batch {
            has_erp_changed,
            ..Batch::default()
        });
    }

    let is_circuit_open = first.paused_until > Some(first.read_at);
    let count = |rows: i64| usize::try_from(rows).unwrap_or_default();
    let (deliveries, lookups) = (count(first.deliveries), count(first.lookups));

    let mut checks: Vec<DueCheck> = candidates
        .into_iter()
        .filter(|row| !is_circuit_open || row.requested_at.is_some())
        .map(|row| DueCheck {
            is_routine: row.requested_at.is_none() && row.prompted_at.is_none(),
            delivered: Some((count(row.delivered), row.read_at)),
            order_id: row.order_id,
            reference: row.reference,
            due_at: row.due_at,
            requested_at: row.requested_at,
            failing_since: row.failing_since,
            leased_until: None,
        })
        .collect();
    checks.sort_by_key(|due| (!due.is_requested(), due.is_routine, due.is_failing()));

    Ok(Batch {
        checks,
        deliveries,
        lookups,
        has_erp_changed,
    })
}

/// Selects [`Candidate`]s for the tenant `$1`, with `due_by` as `$2`. Each kind of check is read from
/// the start of its own index, so the cost doesn't depend on the backlog.
fn batch_sql(db: &Db, limit: usize, lease: Duration) -> String {
    let now = db.clock(Duration::ZERO);

    // A lease that ends even later was written before the clock was put back.
    let is_leased = format!(
        "leased_until > {now} AND leased_until <= {}",
        db.clock(2 * lease)
    );
    let is_due = format!("(due_at <= $2 OR (failing_since IS NULL AND due_at <= {now}))");

    let of_kind = |kind: u8, since: &str, condition: &str| {
        format!(
            "SELECT * FROM (SELECT order_id, due_at, requested_at, prompted_at, failing_since, \
                 {kind} AS kind, {since} AS since \
             FROM order_checks WHERE tenant_id = $1 AND {since} IS NOT NULL AND {condition} \
             AND ({is_leased}) IS NOT TRUE ORDER BY {since} LIMIT {limit}) AS kind_{kind}"
        )
    };
    let requested = of_kind(0, "requested_at", &is_due);
    let prompted = of_kind(
        1,
        "prompted_at",
        &format!("requested_at IS NULL AND {is_due}"),
    );
    let routine = of_kind(
        2,
        "due_at",
        "requested_at IS NULL AND prompted_at IS NULL AND due_at <= $2",
    );

    let message_types = MessageType::TEXTS.join("', '");
    let (erp, refunds) = (Destination::Erp, Destination::Refunds);
    format!(
        "WITH due AS ({requested} UNION ALL {prompted} UNION ALL {routine} \
             ORDER BY kind, since LIMIT {limit}) \
         SELECT due.*, orders.reference, {now} AS read_at, \
             connections.updated_at AS erp_updated_at, connections.announced_shipments, \
             connections.next_poll_at, connections.paused_until, \
             (SELECT count(*) FROM outbox WHERE tenant_id = $1 AND order_id = due.order_id \
                 AND kind IN ('{message_types}') AND state = 'delivered') AS delivered, \
             (SELECT count(*) FROM outbox WHERE tenant_id = $1 \
                 AND destination IN ('{erp}', '{refunds}') AND state IN ('waiting', 'leased') \
                 AND state = 'leased' AND next_attempt_at > {now}) AS deliveries, \
             (SELECT count(*) FROM order_checks WHERE tenant_id = $1 AND {is_leased}) AS lookups \
         FROM due \
         JOIN orders ON orders.tenant_id = $1 AND orders.order_id = due.order_id \
         JOIN connections ON connections.tenant_id = $1 AND connections.destination = '{erp}' \
         ORDER BY due.kind, due.since"
    )
}

/// Leases a check of a [`Batch`] until it's [put back](put_back), or for `length` at most. Returns
/// when the lease ends, or `None` if another process was first.
///
/// Processes that read their batches at the same time get the same checks, so together they take
/// no more than one of them would.
pub fn lease(
    db: &mut Db,
    tenant_id: &TenantId,
    due: &DueCheck,
    length: Duration,
) -> Result<Option<Timestamp>, DbError> {
    let now = match due.delivered {
        Some((_, read_at)) => read_at,
        None => db.now()?,
    };

    let waiting = Waiting::starting_at(now, 2 * length);
    let still_due = order_checks::table
        .find((tenant_id, &due.order_id))
        .filter(order_checks::due_at.le(now));
    claim!(
        db, still_due, order_checks::leased_until, waiting,
        for length,
        returning order_checks::leased_until.assume_not_null()
    )
}

/// The orders whose checks are leased, each with the end of its lease. `length` is that of a lease.
pub fn leased(
    db: &mut Db,
    tenant_id: &TenantId,
    length: Duration,
) -> Result<Vec<(OrderId, Timestamp)>, DbError> {
    let Waiting { now, horizon } = Waiting::from_now(db, 2 * length)?;

    Ok(on_db!(db, |conn| order_checks::table
        .filter(order_checks::tenant_id.eq(tenant_id))
        .filter(order_checks::leased_until.gt(now))
        .filter(order_checks::leased_until.le(horizon))
        .select((
            order_checks::order_id,
            order_checks::leased_until.assume_not_null()
        ))
        .load(conn))?)
}

/// Ends a lease that was to last `until` then. The check stays due.
pub fn release(
    db: &mut Db,
    tenant_id: &TenantId,
    order_id: &OrderId,
    until: Timestamp,
) -> Result<(), DbError> {
    let leased = order_checks::table
        .find((tenant_id, order_id))
        .filter(order_checks::leased_until.eq(until));

    on_db!(db, |conn| diesel::update(leased)
        .set(order_checks::leased_until.eq(None::<Timestamp>))
        .execute(conn))?;
    Ok(())
}

/// Makes an order's check due and leases it in one step, so that no other process performs it too.
pub fn lease_out_of_turn(
    db: &mut Db,
    tenant_id: &TenantId,
    order: &OrderRow,
    length: Duration,
) -> Result<DueCheck, DbError> {
    let (due_at, requested_at, failing_since, leased_until) =
        db.transaction(db::LOCK_WAIT, |db| {
            let reference = slice::from_ref(&order.reference);
            queue::make_due(db, tenant_id, reference, Priority::Routine)?;

            let until = db.now()? + length;
            let row = order_checks::table.find((tenant_id, &order.order_id));
            Ok(on_db!(db, |conn| diesel::update(row)
                .set(order_checks::leased_until.eq(until))
                .returning((
                    order_checks::due_at,
                    order_checks::requested_at,
                    order_checks::failing_since,
                    order_checks::leased_until
                ))
                .get_result(conn))?)
        })?;

    Ok(DueCheck {
        order_id: order.order_id.clone(),
        reference: order.reference.clone(),
        due_at,
        requested_at,
        failing_since,
        is_routine: true,
        delivered: None,
        leased_until,
    })
}

/// Whether an order's check is requested at this moment.
pub(super) fn is_requested(
    db: &mut Db,
    tenant_id: &TenantId,
    order_id: &OrderId,
) -> Result<bool, DbError> {
    let requested = order_checks::table
        .find((tenant_id, order_id))
        .filter(order_checks::requested_at.is_not_null());

    Ok(on_db!(db, |conn| diesel::select(exists(requested))
        .get_result(conn))?)
}

/// How many of an order's messages the ERP has accepted, and the time. The messages that the cleaner
/// has deleted do not count.
pub fn delivered_by_now(
    db: &mut Db,
    tenant_id: &TenantId,
    order_id: &OrderId,
) -> Result<(usize, Timestamp), DbError> {
    let (count, now): (i64, Timestamp) = on_db!(db, |conn| outbox::table
        .filter(outbox::tenant_id.eq(tenant_id))
        .filter(outbox::order_id.eq(order_id))
        .filter(outbox::kind.eq_any(MessageType::TEXTS))
        .filter(outbox::state.eq(State::Delivered))
        .select((count_star(), Clock))
        .get_result(conn))?;

    Ok((usize::try_from(count).unwrap_or_default(), now))
}

/// How a check has ended.
#[derive(Clone, Copy, Debug)]
pub enum Ending {
    /// The sale was read. Holds the time of that read, if the sale could be compared with the order.
    Read(Option<Timestamp>),
    /// The ERP has not described the sale.
    NotReported,
    /// The check has failed, like every check of the order since this time.
    Failed(Timestamp),
}

/// Puts a check back, to be due at `next`, or never. Without a read the order no longer agrees, and
/// keeps its figures and its request. A difference outlasts a failure, which says nothing about it.
///
/// The check stays due if it was made due again since it was taken, because that cause may be newer
/// than the read.
pub fn put_back(
    db: &mut Db,
    tenant_id: &TenantId,
    taken: &DueCheck,
    ending: Ending,
    next: Option<Timestamp>,
) -> Result<(), DbError> {
    let (verdict, checked_at) = match ending {
        Ending::Read(compared_at) => (None, compared_at),
        Ending::NotReported => (Some(Verdict::NotChecked), None),
        Ending::Failed(_) => (None, None),
    };
    let (requested_at, failing_since) = match ending {
        Ending::Read(_) => (None, None),
        Ending::NotReported => (taken.requested_at, None),
        Ending::Failed(since) => (taken.requested_at, Some(since)),
    };

    let never = None::<Timestamp>;
    let row = order_checks::table.find((tenant_id, &taken.order_id));
    let as_taken = row.filter(order_checks::due_at.eq(taken.due_at));
    if failing_since.is_some() {
        let agreeing = as_taken.filter(order_checks::verdict.eq(Verdict::Agrees));
        on_db!(&mut *db, |conn| diesel::update(agreeing)
            .set(order_checks::verdict.eq(Verdict::NotChecked))
            .execute(conn))?;
    }
    let rescheduled = on_db!(&mut *db, |conn| diesel::update(as_taken)
        .set((
            order_checks::due_at.eq(next),
            order_checks::requested_at.eq(requested_at),
            order_checks::prompted_at.eq(never),
            order_checks::leased_until.eq(never),
            order_checks::failing_since.eq(failing_since),
            verdict.map(|verdict| order_checks::verdict.eq(verdict)),
            checked_at.map(|at| order_checks::checked_at.eq(at)),
        ))
        .execute(conn))?;
    if rescheduled == 1 {
        return Ok(());
    }

    // The lease, and a run of failures, are over even if the check stays due.
    let has_recovered = failing_since.is_none();
    on_db!(db, |conn| diesel::update(row)
        .set((
            order_checks::leased_until.eq(never),
            has_recovered.then_some(order_checks::failing_since.eq(never)),
        ))
        .execute(conn))?;
    Ok(())
}

/// Whether the last check of any of a tenant's orders has failed.
pub fn is_any_failing(db: &mut Db, tenant_id: &TenantId) -> Result<bool, DbError> {
    // Such an order never agrees, which lets the query use an index.
    let verdicts = [Verdict::NotChecked, Verdict::Differs, Verdict::Accepted];
    let failing = order_checks::table
        .filter(order_checks::tenant_id.eq(tenant_id))
        .filter(order_checks::verdict.eq_any(verdicts))
        .filter(order_checks::failing_since.is_not_null());

    Ok(on_db!(db, |conn| diesel::select(exists(failing)).get_result(conn))?)
}

/// Since when the oldest check of each tenant has been due, if that was before `time`. A paused ERP
/// is left out.
pub fn overdue(db: &mut Db, time: Timestamp) -> Result<Vec<(TenantId, Timestamp)>, DbError> {
    let mut overdue = Vec::new();
    for tenant_id in tenants(db, time)? {
        let erp = connection::find(db, &tenant_id, Destination::Erp)?;
        if erp.is_some_and(|erp| erp.paused_at.is_none() && connectors::is_checked(&erp))
            && let Some(since) = queue::oldest_due_before(db, &tenant_id, time)?
        {
            overdue.push((tenant_id, since));
        }
    }
    Ok(overdue)
}
