//! The only entry for commands: an HTTP request and any other part of the program call [`Service::submit`].

use std::sync::atomic::Ordering;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::{Duration, Instant};

use tokio::sync::Semaphore;

use super::{Command, run_until_answered};
use crate::api_key::{self, Principal};
use crate::config::{self, Config};
use crate::db::{Db, DbError, Pools};
use crate::idempotency::fingerprint::{Fingerprint, Intent};
use crate::idempotency::gate::{Gate, GateTimeout};
use crate::idempotency::key::IdempotencyKey;
use crate::idempotency::response::Outcome;
use crate::idempotency::{RequestContext, Retention, claim, difference};
use crate::json::{self, Json};
use crate::problem::{Code, Kept, Problem};
use crate::quota::Quota;
use crate::share::Shares;

/// Carries commands out.
#[allow(missing_debug_implementations, reason = "the pool has no Debug")]
pub struct Service {
    pools: Pools,
    gate: Mutex<(u64, Gate)>,
    /// Limits how many large bodies are parsed at once.
    large_bodies: Arc<Semaphore>,
    /// A tenant's part of `large_bodies`, so that tenants take turns at them.
    parsers: Shares,
    /// A tenant's turns at the async threads.
    turns: Shares,
    /// The bytes of the small bodies that a tenant has in memory, parsed.
    parsed_bytes: Shares,
    /// The same for its large bodies.
    large_parsed_bytes: Shares,
    /// What each client may still write.
    pub(crate) quota: Arc<Quota>,
    pool_timeout: Duration,
    wait_limit: Duration,
    retention: Retention,
}

/// A request for a command, from HTTP or from another part of the program.
#[derive(Clone, Debug, Default)]
pub struct CommandRequest {
    /// The parameters of the command's route, decoded: name and value, in the order of the template.
    pub parameters: Vec<(String, String)>,
    /// The value of `If-Match`, for commands that need a precondition.
    pub if_match: Option<String>,
    /// The value of `If-None-Match`.
    pub if_none_match: Option<String>,
    /// The body, a JSON text.
    pub body: Vec<u8>,
    /// How long to wait for another request with the same key. `ORDERS_WAIT_LIMIT` is the default and the maximum.
    pub wait: Option<Duration>,
    /// The W3C trace that this belongs to.
    pub trace_id: String,
}

/// Bodies up to this size are parsed on the async thread: a usual order takes tens of microseconds.
const TINY_BODY: usize = 4 * 1024;

/// After a body that took longer, the other requests on its thread go first.
const USUAL_PARSE: Duration = Duration::from_micros(100);

/// The most values of such a body. An order with ten lines has 150, and a hostile body of the same size 2,000.
const TINY_VALUES: usize = 250;

/// A command with a larger body counts against [`Service::large_parsed_bytes`].
const SMALL_BODY: usize = 32 * 1024;

/// See [`Service::parsed_bytes`]: 250 usual orders. A hostile body takes sixty times its size once it is parsed.
const PARSED_BYTES: usize = 512 * 1024;

/// Of several requests with one key, only one asks the database. Its wait ends a little earlier than that of the
/// others, so that they can still be told that the key is in progress.
const HEAD_START: Duration = Duration::from_millis(100);

impl Service {
    /// The service on this database.
    #[must_use]
    pub fn new(config: &Config, pools: &Pools) -> Service {
        Service {
            pools: pools.clone(),
            gate: Mutex::default(),
            large_bodies: Arc::new(Semaphore::new(config::cores())),
            parsers: Shares::new(config::cores() / 2),
            turns: Shares::new(4 * config::cores()),
            parsed_bytes: Shares::new(PARSED_BYTES),
            large_parsed_bytes: Shares::new(PARSED_BYTES),
            quota: Arc::new(Quota::per_day(config.daily_quota)),
            pool_timeout: config.pool_timeout,
            wait_limit: config.wait_limit,
            retention: Retention { replay_window: config.replay_window, key_memory: config.key_memory },
        }
    }

    /// Carries the command `C` out under `key`, or answers as the first try did.
    ///
    /// # Errors
    /// Problems that are never recorded: `Forbidden` if the database says that the API key of `who` lacks the command's
    /// scope; a body that is not JSON; a missing precondition; a client over its quota; a database that fails. A refusal by the rules is an
    /// [`Outcome`].
    pub async fn submit<C: Command + Clone>(
        &self,
        who: &Principal,
        key: &IdempotencyKey,
        request: CommandRequest,
    ) -> Result<Outcome, Problem> {
        let arrived = Instant::now();
        let timeout = request.wait.unwrap_or(self.wait_limit).min(self.wait_limit);
        let trace_id = request.trace_id.clone();
        let bytes = request.body.len();
        let budget = if bytes <= SMALL_BODY { &self.parsed_bytes } else { &self.large_parsed_bytes };
        let memory = budget.take_many(&who.tenant_id, bytes);
        let _memory =
            tokio::time::timeout(self.pool_timeout, memory).await.map_err(|_| DbError::Busy.problem(&trace_id))?;
        let Parsed { intent, fingerprint, member_digests, command } = self.parse::<C>(&who.tenant_id, request).await?;
        let operation_id = claim::operation_id(&who.tenant_id, &who.client_id, C::SPEC.name, key.as_str());
        let mut permit = self.gate().enter(&operation_id, arrived).await;
        if permit.is_err() {
            // Authorise before waiting: the wait would reveal that the key is in use.
            let key_hash = who.key_hash.clone();
            let confirm = move |db: &mut Db| api_key::confirm(db, &key_hash, Some(C::SPEC.scope));
            let authorised = self.pools.reads.run(confirm).await;
            authorised.map_err(|fault| fault.problem(&trace_id))?;
            permit = self.gate().enter(&operation_id, arrived + timeout).await;
        }
        let permit = match permit {
            Ok(permit) => permit,
            Err(GateTimeout::InProgress) => return Ok(Outcome::InProgress { operation_id }),
            Err(GateTimeout::Unknown) => {
                return Err(Problem::unavailable("A request with the same key waits for the database.", 1));
            }
        };
        let call = RequestContext {
            tenant_id: who.tenant_id.clone(),
            client_id: who.client_id.clone(),
            key_hash: who.key_hash.clone(),
            command: C::SPEC.name,
            key: key.clone(),
            operation_id,
            intent,
            fingerprint,
            member_digests,
            trace_id: trace_id.clone(),
            deadline: arrived + timeout.saturating_sub((timeout / 10).min(HEAD_START)),
            permit,
            retention: self.retention,
            written: 0.into(),
        };
        let quota = Arc::clone(&self.quota);
        let work = move |db: &mut Db| {
            // Only now: many commands of the client may have waited in the line.
            let who = (call.tenant_id.as_str(), call.client_id.as_str());
            quota.check(who).map_err(|problem| DbError::Denied(Box::new(problem)))?;
            let answer = run_until_answered(db, &call, &command)?;
            if let Outcome::First { recorded, .. } = &answer {
                quota.charge(who, bytes + call.written.load(Ordering::Relaxed) + recorded.body.len());
            }
            if !matches!(answer, Outcome::InProgress { .. }) {
                call.permit.answered();
            }
            Ok(answer)
        };
        let answer = self.pools.writes.run(work).await;
        answer.map_err(|fault| fault.problem(&trace_id))
    }

    /// The gate of the pool's current generation. Work of an earlier one may hold a key forever.
    fn gate(&self) -> Gate {
        let generation = self.pools.writes.generation();
        let mut gate = self.gate.lock().unwrap_or_else(PoisonError::into_inner);
        if gate.0 < generation {
            *gate = (generation, Gate::default());
        }
        gate.1.clone()
    }

    /// Does a tenant's short work on the async thread.
    pub(crate) async fn in_turn<T>(
        &self,
        tenant_id: &str,
        work: impl FnOnce() -> Result<T, Problem>,
    ) -> Result<T, Problem> {
        let _turn = self.turns.take(tenant_id).await;
        let began = Instant::now();
        let done = work();
        if done.is_err() || began.elapsed() > USUAL_PARSE {
            // It keeps the turn meanwhile. Else thousands of these would go before another tenant's request.
            tokio::task::yield_now().await;
        }
        done
    }

    /// Parses and normalises a request. This needs only the processor; a large body is parsed on a blocking thread, a few at
    /// a time, so that it holds up neither the other requests nor the memory.
    async fn parse<C: Command>(&self, tenant_id: &str, request: CommandRequest) -> Result<Parsed<C>, Problem> {
        if is_tiny(&request.body) {
            return self.in_turn(tenant_id, || parse(request)).await;
        }
        let turn = self.parsers.take(tenant_id).await;
        let permit = Arc::clone(&self.large_bodies).acquire_owned().await.expect("the semaphore is never closed");
        let parsed = tokio::spawn(async move {
            // A task keeps the permit. It goes on when the client leaves, and ends where the system gives no thread.
            let _permit = (turn, permit);
            tokio::task::spawn_blocking(move || parse(request)).await
        });
        let parsed =
            parsed.await.map_err(|_| Problem::unavailable("The machine is overloaded. Nothing happened.", 1))?;
        // Propagate a panic to the task that has the trace id.
        parsed.expect("parsing does not panic")
    }
}

fn is_tiny(body: &[u8]) -> bool {
    body.len() <= TINY_BODY && body.iter().filter(|byte| matches!(byte, b',' | b'[' | b'{')).count() <= TINY_VALUES
}

/// A command and its fingerprint; or the refusal of a body that is not valid.
struct Parsed<C> {
    intent: Intent,
    fingerprint: Fingerprint,
    member_digests: String,
    command: Result<C, Problem>,
}

fn parse<C: Command>(request: CommandRequest) -> Result<Parsed<C>, Problem> {
    let body = if C::SPEC.body_may_be_empty && request.body.is_empty() {
        Json::Object(Vec::new())
    } else {
        json::parse(&request.body).map_err(|malformed| Problem::new(Code::MalformedRequest, malformed.to_string()))?
    };
    let CommandRequest { parameters, if_match, if_none_match, .. } = request;
    let (method, route, table) = (C::SPEC.method.as_str(), C::SPEC.route, C::SPEC.body);
    let normal = table.normal(&body);
    let intent = Intent { method, route, parameters, if_match, if_none_match, table, body, normal };
    let command = C::parse(&intent);
    match command {
        Err(problem) if problem.code.entry().kept == Kept::NotRecorded => Err(problem),
        command => {
            let fingerprint = Fingerprint::of(&intent);
            let member_digests = difference::member_digests(&intent, &fingerprint);
            Ok(Parsed { intent, fingerprint, member_digests, command })
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_short_body_of_many_values_is_not_parsed_beside_the_requests_of_others() {
        let line = r#"{"sku":"ABC","name":"Tea","qty":2,"unitPrice":"9.90","taxRate":"19"}"#;
        assert!(is_tiny(format!(r#"{{"items":[{}]}}"#, [line; 20].join(",")).as_bytes()));
        assert!(!is_tiny(format!("[{}]", ["[[0]]"; 100].join(",")).as_bytes()));
    }
}
