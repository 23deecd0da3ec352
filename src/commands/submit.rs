//! The single entry point for commands. The API, the desk and the inbox all call
//! [`Service::submit`], which prepares a `Job` and runs it on a database thread.
//!
//! The job's transaction is all it takes to make a command idempotent. The steps around it (the
//! gate and the tenant limits) keep the service responsive.

use std::sync::Arc;
use std::time::{Duration, Instant};

use super::Command;
use crate::access::api_key::cache::KeyCache;
use crate::access::api_key::{Principal, Scope, UNKNOWN_KEY};
use crate::commands::limits::TenantLimits;
use crate::config::Config;
use crate::db::{Db, DbError, Pool, Pools};
use crate::id::TenantId;
use crate::idempotency::gate::{Entry, Gate};
use crate::idempotency::key::IdempotencyKey;
use crate::idempotency::response::Outcome;
use crate::idempotency::{RequestContext, Retention, claim};
use crate::problem::{Code, Problem};

mod erp_cache;
mod job;
mod parse;
pub(super) mod rehearsal;

use erp_cache::ErpCache;
use job::Job;

/// Executes commands.
#[allow(
    missing_debug_implementations,
    reason = "the pool does not implement Debug"
)]
pub struct Service {
    /// The per-tenant caps of this process.
    pub limits: TenantLimits,
    pool: Pool,
    api_keys: KeyCache,
    erps: Arc<ErpCache>,
    gate: Gate,
    wait_limit: Duration,
    /// How long responses are replayed and keys stay reserved.
    pub retention: Retention,
}

/// The payload and options of a command, independent of how it arrived.
#[derive(Clone, Debug, Default)]
pub struct CommandRequest {
    /// The decoded path parameters as name and value, in the order of the route template.
    pub parameters: Vec<(String, String)>,
    /// The value of `If-Match`.
    pub if_match: Option<String>,
    /// The value of `If-None-Match`.
    pub if_none_match: Option<String>,
    /// The JSON body.
    pub body: Vec<u8>,
    /// How long to wait for a concurrent request with the same key. `ORDERS_WAIT_LIMIT` is both the
    /// default and the maximum.
    pub wait: Option<Duration>,
    /// The W3C trace id.
    pub trace_id: String,
    /// The inbox event that the command is for. Unless that is pending, the result is a 412.
    pub event_id: Option<String>,
}

impl Service {
    /// Creates the service on these pools.
    #[must_use]
    pub fn new(config: &Config, pools: &Pools) -> Service {
        Service {
            limits: TenantLimits::new(config.pool_size as usize, config.pool_timeout),
            pool: pools.writes.clone(),
            api_keys: KeyCache::new(pools.reads.clone(), config.pool_timeout),
            erps: Arc::default(),
            gate: Gate::default(),
            wait_limit: config.wait_limit,
            retention: Retention {
                response_ttl: config.response_ttl,
                key_retention: config.key_retention,
            },
        }
    }

    /// The service shared by a process's background workers. It has its own connections and limits,
    /// so that a backlog and a burst of requests can't starve each other.
    #[must_use]
    pub fn for_workers(config: &Config, pools: &Pools) -> Arc<Service> {
        Arc::new(Service::new(config, &pools.for_background()))
    }

    /// Executes command `C` under `key`, or replays the response of its first execution.
    ///
    /// # Errors
    /// Problems that are not stored under the key: 401, 403, a malformed body, a missing
    /// precondition, a command that can't run now, and database errors. A rejection by the business
    /// rules is an [`Outcome`].
    pub async fn submit<C: Command + Clone>(
        &self,
        caller: &Principal,
        key: &IdempotencyKey,
        request: CommandRequest,
    ) -> Result<Outcome, Problem> {
        let job = self.prepare::<C>(caller, key, request).await?;
        self.execute(job).await
    }

    /// Waits for the job's key and for a connection, and runs the job.
    async fn execute(&self, mut job: Job) -> Result<Outcome, Problem> {
        // Concurrent requests with the same key wait here, where they don't hold a database
        // connection. Requests in other processes wait at the claim, in the database.
        let permit = match self.enter_gate(&job.request).await {
            Entry::Admitted(permit) => permit,
            Entry::Answered(replay) => return Ok(replay),
            Entry::TimedOut => return Ok(job.in_progress()),
        };

        // Diesel blocks, so the job runs on another thread. It keeps running if the client
        // disconnects, so that thread must own the permit.
        let tenant_id = job.request.tenant_id.clone();
        let trace_id = job.request.trace_id.clone();
        let committed = self.write(&tenant_id, move |db| {
            let outcome = job.run(db)?;
            Ok((outcome, permit, job.request.fingerprint))
        });
        let (outcome, permit, fingerprint) =
            committed.await.map_err(|error| error.problem(&trace_id))?;

        permit.release(fingerprint, &outcome);
        self.wake_relay_if_needed(&outcome);
        Ok(outcome)
    }

    /// Authorises the caller, parses the payload and derives the fingerprint and operation ID. This
    /// writes nothing, so an error doesn't use up the key.
    async fn prepare<C: Command + Clone>(
        &self,
        caller: &Principal,
        key: &IdempotencyKey,
        request: CommandRequest,
    ) -> Result<Job, Problem> {
        let wait = request.wait.unwrap_or(self.wait_limit).min(self.wait_limit);
        let deadline = Instant::now() + wait;
        let trace_id = request.trace_id.clone();
        let event_id = request.event_id.clone();

        // The API key may have been revoked since the caller was authenticated.
        let principal = self.authenticate(&caller.key_hash, &trace_id).await?;
        principal.require(C::SPEC.scope)?;

        let parsed = parse::payload::<C>(request).await?;

        let (tenant_id, client_id) = (&caller.tenant_id, &caller.client_id);
        let context = RequestContext {
            tenant_id: tenant_id.clone(),
            client_id: client_id.clone(),
            is_operator: principal.has_scope(Scope::OperationsManage),
            command: C::SPEC.name,
            key: key.clone(),
            operation_id: claim::operation_id(tenant_id, client_id, C::SPEC.name, key.as_str()),
            intent: parsed.intent,
            fingerprint: parsed.fingerprint,
            field_digests: parsed.field_digests,
            trace_id,
            deadline,
            retention: self.retention,
        };
        let erps = Arc::clone(&self.erps);
        Ok(Job::new(context, parsed.command, event_id, erps))
    }

    /// Waits until no other request in this process holds the key, or its holder has the response.
    async fn enter_gate(&self, request: &RequestContext) -> Entry {
        let (key, fingerprint) = (&request.operation_id, &request.fingerprint);
        self.gate
            .enter(self.pool.generation(), key, fingerprint, request.deadline)
            .await
    }

    /// Wakes this process's relay in case the command queued a message. This is only an
    /// optimisation: if we crash here, any relay will find the message on its next poll.
    fn wake_relay_if_needed(&self, outcome: &Outcome) {
        if let Outcome::First { rejected, .. } = outcome
            && !rejected
        {
            self.pool.commits().notify_one();
        }
    }

    /// The current owner and scopes of the API key with this hash. They are at most
    /// [`TTL`](crate::access::api_key::cache::TTL) old.
    ///
    /// # Errors
    /// 401 if the key is unknown, revoked or expired; 503 if the database is unavailable.
    pub async fn authenticate(
        &self,
        key_hash: &str,
        trace_id: &str,
    ) -> Result<Arc<Principal>, Problem> {
        let principal = self
            .api_keys
            .get(key_hash)
            .await
            .map_err(|error| error.problem(trace_id))?;

        principal.ok_or_else(|| Problem::new(Code::Unauthenticated, UNKNOWN_KEY))
    }

    /// Runs `work` on a write connection. It first waits for one of the tenant's database slots, so
    /// that no tenant can fill the pool's queue.
    pub async fn write<T: Send + 'static>(
        &self,
        tenant_id: &TenantId,
        work: impl FnOnce(&mut Db) -> Result<T, DbError> + Send + 'static,
    ) -> Result<T, DbError> {
        let _slot = self.limits.of(tenant_id).database_slot().await?;
        self.pool.run(work).await
    }
}
