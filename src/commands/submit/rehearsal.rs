//! Finds out what commands would do by executing them in a transaction that's rolled back. A
//! preview is built from this, so it can't differ from the code that acts.

use diesel::prelude::*;
use ledger::Ledger;

use super::{CommandRequest, Job, Service};
use crate::access::api_key::Principal;
use crate::commands::Command;
use crate::connections::connection::Destination;
use crate::connections::shop::{OrderKey, events};
use crate::db::schema::{inbox_events, outbox};
use crate::db::{Db, DbError, LOCK_WAIT};
use crate::id::{MessageId, OrderId, TenantId};
use crate::idempotency::key::IdempotencyKey;
use crate::idempotency::response::CommandError;
use crate::issues::{self, Issue, StoredIssue};
use crate::orders::rows::order;
use crate::orders::stored_ledger;
use crate::outbox::{Kind, State};
use crate::problem::Problem;
use crate::{of_order, on_db};

/// A command that's ready for [`Service::rehearse`].
#[allow(missing_debug_implementations, reason = "a job has no Debug")]
pub struct Step {
    job: Job,
    /// Its rejection in an earlier pass.
    rejection: Option<Problem>,
}

/// What a command would do to an order.
#[derive(Debug)]
pub struct Forecast<'a> {
    /// The order without the command.
    pub before: &'a Ledger,
    /// The order with it.
    pub after: &'a Ledger,
    /// The messages that it would queue, or that would no longer be held up.
    pub sent: Vec<Kind>,
    /// The queued messages that would never be sent.
    pub dropped: Vec<Kind>,
    /// The issues that it would raise.
    pub raised: Vec<&'a Issue>,
    /// Whether the inbox would evaluate the order again, which can lead to further commands.
    pub wakes_inbox: bool,
}

impl Service {
    /// Authorises and parses a command as [`Service::submit`] does.
    ///
    /// # Errors
    /// 401, 403, or a malformed body.
    pub async fn step<C: Command + Clone>(
        &self,
        caller: &Principal,
        request: CommandRequest,
    ) -> Result<Step, Problem> {
        // No key is claimed, but the command's rows need an operation ID of their own.
        let key = IdempotencyKey::from_headers(&[uuid::Uuid::new_v4().to_string().as_bytes()])?;

        Ok(Step {
            job: self.prepare::<C>(caller, &key, request).await?,
            rejection: None,
        })
    }

    /// Executes `steps` in sequence and rolls them all back. For each, returns its rejection or
    /// what `describe` makes of its effects on the order. Without an order, that's `None`.
    pub async fn rehearse<T: Send + 'static>(
        &self,
        tenant_id: &TenantId,
        order_id: Option<OrderId>,
        mut steps: Vec<Step>,
        describe: impl Fn(&Forecast<'_>) -> T + Send + 'static,
    ) -> Result<Outcomes<T>, DbError> {
        let tenant = tenant_id.clone();
        let rehearsal = self.write(tenant_id, move |db| {
            let order = order_id.as_ref().map(|order_id| (&tenant, order_id));
            loop {
                let pass = db.trial(LOCK_WAIT, |db| play(db, order, &mut steps, &describe))?;
                if let Some(outcomes) = pass {
                    return Ok(outcomes);
                }
            }
        });
        rehearsal.await
    }
}

type Outcomes<T> = Vec<Result<Option<T>, Problem>>;

/// One pass over the steps. It ends with `None` at a new rejection, because that command may have
/// written something. The next pass skips it.
fn play<T>(
    db: &mut Db,
    order: Option<(&TenantId, &OrderId)>,
    steps: &mut [Step],
    describe: &impl Fn(&Forecast<'_>) -> T,
) -> Result<Option<Outcomes<T>>, DbError> {
    let observe = |db: &mut Db| match order {
        Some((tenant_id, order_id)) => Observation::of(db, tenant_id, order_id),
        None => Ok(None),
    };

    let now = db.now()?;
    let mut outcomes = Vec::new();
    let mut before = observe(db)?;
    for step in steps {
        if let Some(problem) = &step.rejection {
            outcomes.push(Err(problem.clone()));
            continue;
        }

        match step.job.execute(db, now) {
            Ok(_) => {}
            Err(CommandError::Rejected(problem) | CommandError::Db(DbError::Rejected(problem))) => {
                step.rejection = Some(*problem);
                return Ok(None);
            }
            Err(CommandError::Db(error)) => return Err(error),
        }

        let after = observe(db)?;
        let both = before.as_ref().zip(after.as_ref());
        outcomes.push(Ok(both.map(|(old, new)| describe(&old.until(new)))));
        before = after;
    }
    Ok(Some(outcomes))
}

#[derive(Queryable, Selectable)]
#[diesel(table_name = outbox)]
struct Message {
    #[diesel(column_name = message_id)]
    id: MessageId,
    kind: Kind,
    destination: Destination,
    state: State,
}

/// What commands can change about an order.
struct Observation {
    ledger: Ledger,
    open_messages: Vec<Message>,
    open_issues: Vec<StoredIssue>,
    pending_events: i64,
}

impl Observation {
    /// Locks the order, so that nobody else's change is taken for an effect.
    fn of(
        db: &mut Db,
        tenant_id: &TenantId,
        order_id: &OrderId,
    ) -> Result<Option<Observation>, DbError> {
        let Some(row) = order::lock(db, tenant_id, order_id)? else {
            return Ok(None);
        };
        let key = OrderKey::of_issues(tenant_id, &row);

        let open_messages = on_db!(&mut *db, |conn| outbox::table
            .filter(outbox::tenant_id.eq(tenant_id))
            .filter(outbox::order_id.eq(order_id))
            .filter(outbox::kind.eq_any(Kind::known()))
            .filter(outbox::state.eq_any(State::open()))
            .order((outbox::position, outbox::message_id))
            .select(Message::as_select())
            .load(conn))?;
        let pending_events = on_db!(&mut *db, |conn| of_order!(inbox_events, key)
            .filter(events::is_pending())
            .count()
            .get_result(conn))?;

        Ok(Some(Observation {
            ledger: stored_ledger::load(db, tenant_id, &row)?,
            open_messages,
            open_issues: issues::open_of_order(db, &key)?,
            pending_events,
        }))
    }

    fn state_of(&self, message: &Message) -> Option<State> {
        let found = self.open_messages.iter().find(|one| one.id == message.id);
        found.map(|one| one.state)
    }

    /// What has happened between this observation and a later one.
    fn until<'a>(&'a self, later: &'a Observation) -> Forecast<'a> {
        let mut dropped = Vec::new();
        let mut unblocked_connections = Vec::new();
        for message in &self.open_messages {
            let state = later.state_of(message);
            if state.is_none() {
                dropped.push(message.kind);
            }
            if message.state == State::DeadLetter && state != Some(State::DeadLetter) {
                unblocked_connections.push(message.destination.connection());
            }
        }

        let is_sent = |message: &&Message| {
            self.state_of(message).is_none()
                || (message.state == State::Waiting
                    && unblocked_connections.contains(&message.destination.connection()))
        };
        let sent = later.open_messages.iter().filter(is_sent);

        let is_new = |issue: &&Issue| !self.open_issues.iter().any(|old| old.issue.is(issue));
        let issues = later.open_issues.iter().map(|open| &open.issue);

        Forecast {
            before: &self.ledger,
            after: &later.ledger,
            sent: sent.map(|message| message.kind).collect(),
            dropped,
            raised: issues.filter(is_new).collect(),
            wakes_inbox: later.pending_events > self.pending_events,
        }
    }
}
