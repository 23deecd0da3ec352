//! The queue before a pool's connections. Each tenant waits in lanes of its own, and the lane that has used the least time goes next
//! (fair queuing). So a tenant with much work, or with slow work, waits for itself, and others wait for one piece of that work at most.
//! Some work goes before its turn: see `Priority`.

use std::collections::{BTreeMap, HashMap};
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use super::pool::lock;

/// The kinds of work that a tenant queues separately.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Lane {
    /// Commands, and the webhooks of shops.
    Commands,
    /// The same with a large body. One takes as long as a hundred small ones.
    LargeCommands,
    /// What clients and people read.
    Reads,
    /// The question who asks. All strangers together count as one tenant.
    Authentication,
    /// What the service does by itself, such as the relay's work.
    Background,
    /// The relay's records of what it has sent.
    Records,
}

impl Lane {
    fn is_own_work(self) -> bool {
        matches!(self, Lane::Background | Lane::Records)
    }

    /// How many of a pool's connections the lane may use at a time.
    fn width(self, connections: usize) -> usize {
        match self {
            Lane::Commands | Lane::Background | Lane::Records => connections,
            Lane::Reads | Lane::Authentication => (connections / 2).max(1),
            Lane::LargeCommands => 1,
        }
    }
}

/// The most time that all other lanes together may use while a lane makes up for its own. A tenant whose statement waited a minute for
/// a lock must not wait another.
const MAX_DEBT: Duration = Duration::from_secs(1);

/// From so many waiting lanes with its own work on, the service has a backlog, as after an outage.
const BACKLOG: usize = 16;

/// How often a tenant's lane goes first between two turns of its own. Without a limit, a client that never pauses would keep the backlog
/// alive, and with it its priority.
const EXTRA_TURNS: usize = 4;

/// Which lanes go first: among hundreds, a turn comes only after seconds. The first two kinds get half of the time at most.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Priority {
    /// Work for all tenants, such as `/readyz` and the relay's question what is due.
    ForAll,
    /// Requests, while the service has a [`BACKLOG`].
    Request,
    /// Records, during a backlog. Else the relay would send for all tenants before it records anything, and a crash would leave all in doubt.
    Record,
    None,
}

/// A usual job takes a few milliseconds.
const SLOW_JOB: Duration = Duration::from_millis(50);

/// After a job of this length its tenant counts as slow for as long again. Else it could begin many at once, each time the last ones
/// have ended. These times add up to `MAX_SLOW_FOR`.
const VERY_SLOW_JOB: Duration = Duration::from_millis(200);
const MAX_SLOW_FOR: Duration = Duration::from_secs(10);

/// Names a job in the queue.
#[derive(Clone, Debug)]
pub(super) struct Ticket {
    lane: (String, Lane),
    number: u64,
    began_at: Instant,
    priority: Priority,
    /// When the job began, or last got an answer from the database.
    pub(super) heard_at: Arc<Mutex<Instant>>,
}

impl Ticket {
    fn new(lane: (String, Lane), number: u64) -> Ticket {
        Ticket {
            lane,
            number,
            began_at: Instant::now(),
            priority: Priority::None,
            heard_at: Arc::new(Mutex::new(Instant::now())),
        }
    }

    fn silence(&self) -> Duration {
        lock(&self.heard_at).elapsed()
    }
}

/// The jobs that wait, and those that run.
pub(super) struct Queue<J> {
    connections: usize,
    lanes: HashMap<(String, Lane), Jobs<J>>,
    /// The oldest first.
    running: Vec<Ticket>,
    /// The tenant whose jobs may not begin, but for the question who asks.
    held: Option<String>,
    /// The time that the lane had used which went last. A new lane begins here, so that nobody saves time up.
    virtual_time: Duration,
    /// How much more time the first two kinds of [`Priority`] have used than all other jobs. At `MAX_DEBT` they pause.
    priority_used: Duration,
    last_number: u64,
    /// The tenant whose job began last, and when another one had begun before it.
    last_tenant: String,
    shared_at: Option<Instant>,
    /// Until when each tenant counts as slow.
    slow_until: HashMap<String, Instant>,
    /// The tenant that rests, and until when.
    resting: Option<(String, Instant)>,
}

/// The jobs of one lane.
struct Jobs<J> {
    waiting: BTreeMap<u64, J>,
    running: usize,
    used: Duration,
    /// Among many lanes most have used the same. They go by this number, and get a new one with each turn.
    place: u64,
    /// How often it has gone first since its last own turn.
    extra_turns: usize,
}

impl<J> Queue<J> {
    pub(super) fn new(connections: usize) -> Queue<J> {
        Queue {
            connections,
            lanes: HashMap::new(),
            running: Vec::new(),
            held: None,
            virtual_time: Duration::ZERO,
            priority_used: Duration::ZERO,
            last_number: 0,
            last_tenant: String::new(),
            shared_at: None,
            slow_until: HashMap::new(),
            resting: None,
        }
    }

    pub(super) fn push(&mut self, tenant_id: &str, lane: Lane, job: J) -> Ticket {
        self.last_number += 1;
        let ticket = Ticket::new((tenant_id.to_owned(), lane), self.last_number);
        let empty = Jobs {
            waiting: BTreeMap::new(),
            running: 0,
            used: self.virtual_time,
            place: ticket.number,
            extra_turns: 0,
        };
        self.lanes.entry(ticket.lane.clone()).or_insert(empty).waiting.insert(ticket.number, job);
        ticket
    }

    /// Takes a job out again. `None`: it has begun.
    pub(super) fn cancel(&mut self, ticket: &Ticket) -> Option<J> {
        self.lanes.get_mut(&ticket.lane)?.waiting.remove(&ticket.number)
    }

    /// The job that may begin now, if any. It counts as running until [`Queue::finish`].
    pub(super) fn start(&mut self) -> Option<(Ticket, J)> {
        let connections = self.connections;
        if self.running.len() >= connections {
            return None;
        }
        let busy = self.lanes.values().filter(|jobs| jobs.running > 0 || !jobs.waiting.is_empty()).count();
        let most = self.virtual_time + MAX_DEBT / u32::try_from(busy.max(2) - 1).unwrap_or(u32::MAX);
        self.lanes.values_mut().for_each(|jobs| jobs.used = jobs.used.min(most));
        let resting =
            self.resting.as_ref().filter(|(_, until)| Instant::now() < *until).map(|(tenant_id, _)| tenant_id);
        let is_shared = self.is_shared(Duration::ZERO);
        let has_room = |tenant_id: &str| {
            let mut running = self.running.iter().filter(|ticket| ticket.lane.0 == tenant_id).peekable();
            let was_slow = self.slow_until.get(tenant_id).is_some_and(|until| Instant::now() < *until);
            let is_slow =
                is_shared && (was_slow || running.peek().is_some_and(|oldest| oldest.began_at.elapsed() >= SLOW_JOB));
            // The last connection is for the others, unless the pool is too small to spare one. What has no tenant may take it. But slow
            // work fills the cores of the database, and then one connection is too little.
            tenant_id.is_empty() || running.count() < (if is_slow { connections / 2 } else { connections - 1 }).max(2)
        };
        let own = self.lanes.iter().filter(|((_, lane), jobs)| lane.is_own_work() && !jobs.waiting.is_empty());
        let has_backlog = own.count() >= BACKLOG;
        let has_time = self.priority_used < MAX_DEBT;
        let priority = |(tenant_id, lane): &(String, Lane), jobs: &Jobs<J>| match lane {
            Lane::Background if tenant_id.is_empty() && has_time => Priority::ForAll,
            _ if !has_backlog || jobs.extra_turns >= EXTRA_TURNS => Priority::None,
            Lane::Records => Priority::Record,
            _ if !lane.is_own_work() && has_time => Priority::Request,
            _ => Priority::None,
        };
        let (lane, jobs) = self
            .lanes
            .iter_mut()
            .filter(|((_, lane), jobs)| !jobs.waiting.is_empty() && jobs.running < lane.width(connections))
            .filter(|((tenant_id, _), _)| has_room(tenant_id) && Some(tenant_id) != resting)
            .filter(|((tenant_id, lane), _)| *lane == Lane::Authentication || self.held.as_ref() != Some(tenant_id))
            .min_by_key(|(lane, jobs)| (priority(lane, jobs), jobs.used, jobs.running, jobs.place))?;
        let (number, job) = jobs.waiting.pop_first()?;
        let priority = priority(lane, jobs);
        if priority == Priority::None {
            (self.virtual_time, jobs.extra_turns) = (self.virtual_time.max(jobs.used), 0);
        } else {
            jobs.extra_turns += 1;
        }
        self.last_number += 1;
        (jobs.used, jobs.running, jobs.place) = (jobs.used.max(self.virtual_time), jobs.running + 1, self.last_number);
        let ticket = Ticket { priority, ..Ticket::new(lane.clone(), number) };
        if !lane.0.is_empty() && lane.0 != self.last_tenant {
            let before = std::mem::replace(&mut self.last_tenant, lane.0.clone());
            self.shared_at = (!before.is_empty()).then(Instant::now);
        }
        self.running.push(ticket.clone());
        Some((ticket, job))
    }

    /// Charges a lane for the time that its job `took`.
    pub(super) fn finish(&mut self, ticket: &Ticket, took: Duration) {
        let now = self.virtual_time;
        self.running.retain(|running| running.number != ticket.number);
        self.priority_used = if ticket.priority <= Priority::Request {
            (self.priority_used + took).min(2 * MAX_DEBT)
        } else {
            self.priority_used.saturating_sub(took)
        };
        if let Some(jobs) = self.lanes.get_mut(&ticket.lane) {
            (jobs.used, jobs.running) = ((jobs.used + took).min(now + MAX_DEBT), jobs.running - 1);
        }
        self.lanes.retain(|_, jobs| jobs.running > 0 || !jobs.waiting.is_empty() || jobs.used > now);
        if took >= VERY_SLOW_JOB {
            let ended = Instant::now();
            self.slow_until.retain(|_, until| ended < *until);
            let until = self.slow_until.entry(ticket.lane.0.clone()).or_insert(ended);
            *until = (*until + took).min(ended + MAX_SLOW_FOR);
        }
    }

    /// Lets a tenant rest for as long as its job `took`, if that `computed` much and others have work. A slow disk is nobody's fault.
    ///
    /// Fair queuing helps only who waits, and a relay is away for a moment after each job. On SQLite's one writer each of its jobs would
    /// wait for a slow one.
    pub(super) fn rest(&mut self, ticket: &Ticket, took: Duration, computed: Duration) {
        if computed >= SLOW_JOB / 2 && self.is_shared(took) && !ticket.lane.0.is_empty() {
            self.resting = Some((ticket.lane.0.clone(), Instant::now() + took.min(MAX_DEBT)));
        }
    }

    /// Whether several tenants have had work since a moment so long `ago`, or shortly before it.
    fn is_shared(&self, ago: Duration) -> bool {
        self.shared_at.is_some_and(|at| at.elapsed() < ago + 2 * MAX_DEBT)
    }

    pub(super) fn is_waiting(&self, ticket: &Ticket) -> bool {
        self.lanes.get(&ticket.lane).is_some_and(|jobs| jobs.waiting.contains_key(&ticket.number))
    }

    /// Whether the job has begun, and is neither finished nor forgotten.
    pub(super) fn is_running(&self, ticket: &Ticket) -> bool {
        self.running.iter().any(|running| running.number == ticket.number)
    }

    /// Gives the places of all running jobs to those that wait.
    pub(super) fn forget_running(&mut self) {
        for ticket in self.running.clone() {
            self.finish(&ticket, ticket.silence());
        }
    }

    /// Holds the tenant of the oldest running job, if that is `slow`, until [`Queue::release`]. Only that one: others would wait for it.
    pub(super) fn hold_slow(&mut self, slow: Duration) -> bool {
        let oldest = self.running.iter().find(|ticket| !ticket.lane.0.is_empty());
        let Some(ticket) = oldest.filter(|ticket| ticket.silence() >= slow) else { return false };
        self.held = Some(ticket.lane.0.clone());
        true
    }

    pub(super) fn release(&mut self) {
        self.held = None;
    }

    /// The longest time for which a running job has heard nothing from the database.
    pub(super) fn longest_silence(&self) -> Option<Duration> {
        self.running.iter().map(Ticket::silence).max()
    }
}

#[cfg(test)]
mod tests;
