//! The single entry point for commands. The API, the desk and the inbox all call
//! [`Service::submit`], which authorises the caller and passes the command to [`idempotency::run`].

use std::collections::HashMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use model::json::{self, Json};

use super::Command;
use crate::access::api_key::cache::{self, KeyCache};
use crate::access::api_key::{Principal, UNKNOWN_KEY};
use crate::commands::key_expiry;
use crate::commands::limits::{SMALL_BODY, TenantLimits};
use crate::config::Config;
use crate::connections::connection;
use crate::db::{Db, DbError, Pool, Pools};
use crate::id::TenantId;
use crate::idempotency::fingerprint::{Fingerprint, Intent};
use crate::idempotency::gate::Gate;
use crate::idempotency::key::IdempotencyKey;
use crate::idempotency::response::Outcome;
use crate::idempotency::tx::Tx;
use crate::idempotency::{self, RequestContext, Retention, claim, difference};
use crate::problem::{Code, Problem, Storage};
use crate::telemetry::trace::{Span, SpanKind, traceparent};

/// How often a transaction is attempted when it loses a race with a concurrent one.
const MAX_ATTEMPTS: u32 = 3;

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
    /// For how long responses are replayed, and keys stay reserved.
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

    /// The service that the workers of a process share. Its connections and caps are apart from
    /// those of the requests, so that a backlog and a burst of requests cannot starve each other.
    #[must_use]
    pub fn for_workers(config: &Config, pools: &Pools) -> Arc<Service> {
        Arc::new(Service::new(config, &pools.for_background()))
    }

    /// Executes command `C` under `key`, or replays the response of its first execution.
    ///
    /// # Errors
    /// Problems that are not stored under the key: 401, 403, a malformed body, a missing
    /// precondition, and database errors. A rejection by the business rules is an [`Outcome`].
    pub async fn submit<C: Command + Clone>(
        &self,
        caller: &Principal,
        key: &IdempotencyKey,
        request: CommandRequest,
    ) -> Result<Outcome, Problem> {
        let deadline =
            Instant::now() + request.wait.unwrap_or(self.wait_limit).min(self.wait_limit);
        let trace_id = request.trace_id.clone();
        self.authenticate(&caller.key_hash, &trace_id)
            .await?
            .require(C::SPEC.scope)?;

        let Parsed {
            intent,
            fingerprint,
            field_digests,
            command,
        } = parse_off_thread::<C>(request).await?;
        let operation_id = claim::operation_id(
            &caller.tenant_id,
            &caller.client_id,
            C::SPEC.name,
            key.as_str(),
        );
        let Some(permit) = self
            .gate
            .enter(self.pool.generation(), &operation_id, deadline)
            .await
        else {
            return Ok(Outcome::InProgress { operation_id });
        };
        let request = RequestContext {
            tenant_id: caller.tenant_id.clone(),
            client_id: caller.client_id.clone(),
            command: C::SPEC.name,
            key: key.clone(),
            operation_id,
            intent,
            fingerprint,
            field_digests,
            trace_id: trace_id.clone(),
            deadline,
            retention: self.retention,
        };
        let erps = Arc::clone(&self.erps);
        let parent = traceparent::current();
        let outcome = self.write(&caller.tenant_id, move |db| {
            // The transaction outlives a client that disconnects, and so must its permit.
            let _permit = permit;
            traced(&request, parent.as_deref(), || {
                run_with_retries(db, &request, &command, &erps)
            })
        });
        let outcome = outcome.await.map_err(|error| error.problem(&trace_id))?;
        if matches!(
            outcome,
            Outcome::First {
                rejected: false,
                ..
            }
        ) {
            self.pool.commits().notify_one();
        }
        Ok(outcome)
    }

    /// The current owner and scopes of the API key with this hash, at most [`cache::TTL`] old.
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

    /// Runs `work` on a write connection, within the tenant's database slots.
    pub async fn write<T: Send + 'static>(
        &self,
        tenant_id: &TenantId,
        work: impl FnOnce(&mut Db) -> Result<T, DbError> + Send + 'static,
    ) -> Result<T, DbError> {
        let _slot = self.limits.of(tenant_id).database_slot().await?;
        self.pool.run(work).await
    }
}

/// Runs a transaction in a span, which becomes the parent of the messages that it enqueues.
fn traced(
    request: &RequestContext,
    parent: Option<&str>,
    transaction: impl FnOnce() -> Result<Outcome, DbError>,
) -> Result<Outcome, DbError> {
    let mut span = Span::start("transaction", SpanKind::Internal, &request.trace_id, parent);
    span.rename(format_args!("transaction {}", request.command));
    span.set("orders.tenant", &request.tenant_id);
    span.set("orders.operation_id", &request.operation_id);
    traceparent::sync_scope(span.traceparent(), transaction)
        .inspect_err(|_| span.fail("database error"))
}

/// Calls [`idempotency::run`], and again if the transaction lost a race. `command` is the parsed
/// command or the rejection of an invalid body, which is stored like any other response.
fn run_with_retries<C: Command + Clone>(
    db: &mut Db,
    request: &RequestContext,
    command: &Result<C, Problem>,
    erps: &ErpCache,
) -> Result<Outcome, DbError> {
    let mut attempt = 0;
    let mut already_exists = false;
    loop {
        attempt += 1;
        let lock_wait = request.remaining_wait();
        let mut result = idempotency::run(db, request, |db, now| {
            let command = command.clone()?;
            let has_erp = erps.has_erp(db, &request.tenant_id)?;
            command.execute(&mut Tx {
                db,
                request,
                now,
                lock_wait,
                has_erp,
                already_exists,
            })
        });
        if matches!(result, Err(DbError::ClaimStale)) {
            result = key_expiry::delete_expired_key(db, request).and(result);
        }
        match result {
            Err(DbError::AlreadyExists(_)) if attempt < MAX_ATTEMPTS => already_exists = true,
            Err(DbError::Serialization(_) | DbError::ClaimStale) if attempt < MAX_ATTEMPTS => {}
            Err(DbError::ClaimHeld) if claim::trial_write(db, &request.tenant_id).is_ok() => {
                return Ok(Outcome::InProgress {
                    operation_id: request.operation_id.clone(),
                });
            }
            result => return result,
        }
    }
}

/// When each tenant was last seen to have an ERP, which saves a round trip per order.
///
/// Only "has an ERP" is cached. A stale "has none" would acknowledge an order and never deliver it;
/// a stale "has one" only writes a message that the relay completes without sending.
#[derive(Default)]
struct ErpCache(Mutex<HashMap<TenantId, Instant>>);

impl ErpCache {
    fn has_erp(&self, db: &mut Db, tenant_id: &TenantId) -> Result<bool, DbError> {
        let now = Instant::now();
        if self
            .seen()
            .get(tenant_id)
            .is_some_and(|seen_at| now < *seen_at + cache::TTL)
        {
            return Ok(true);
        }
        let has_erp = connection::has_erp(db, tenant_id)?;
        if has_erp {
            self.seen().insert(tenant_id.clone(), now);
        }
        Ok(has_erp)
    }

    fn seen(&self) -> MutexGuard<'_, HashMap<TenantId, Instant>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// Everything that can be computed before the transaction begins.
struct Parsed<C> {
    intent: Intent,
    fingerprint: Fingerprint,
    field_digests: String,
    command: Result<C, Problem>,
}

/// Parses a large body on a blocking thread, so that it does not stall the other requests of its
/// async worker.
async fn parse_off_thread<C: Command>(request: CommandRequest) -> Result<Parsed<C>, Problem> {
    if request.body.len() <= SMALL_BODY {
        return parse(request);
    }
    let parsed = tokio::task::spawn_blocking(move || parse(request)).await;
    parsed.map_err(|_| {
        Problem::new(
            Code::InternalError,
            "The request body could not be processed.",
        )
    })?
}

/// The route and the path parameters of a command, under the names that its fingerprint covers.
fn under_fingerprint_names<C: Command>(
    parameters: Vec<(String, String)>,
) -> (&'static str, Vec<(String, String)>) {
    let Some(route) = C::FINGERPRINT_ROUTE else {
        return (C::SPEC.route, parameters);
    };

    let names = route
        .split('/')
        .filter_map(|segment| segment.strip_prefix('{')?.strip_suffix('}'))
        .map(str::to_owned);
    let values = parameters.into_iter().map(|(_, value)| value);
    (route, names.zip(values).collect())
}

fn parse<C: Command>(request: CommandRequest) -> Result<Parsed<C>, Problem> {
    let CommandRequest {
        parameters,
        if_match,
        if_none_match,
        body,
        ..
    } = request;
    // HTTP libraries send "no body" as zero bytes or as `null`.
    let body = if C::SPEC.body_may_be_empty && matches!(body.trim_ascii(), b"" | b"null") {
        Json::Object(Vec::new())
    } else {
        json::parse(&body)
            .map_err(|malformed| Problem::new(Code::MalformedRequest, malformed.to_string()))?
    };
    let method = C::SPEC.method.as_str();
    let (route, parameters) = under_fingerprint_names::<C>(parameters);
    let table = C::SPEC.body;
    let normal = table.normal(&body);
    let intent = Intent {
        method,
        route,
        parameters,
        if_match,
        if_none_match,
        table,
        body,
        normal,
    };
    match C::parse(&intent) {
        Err(problem) if problem.code.entry().storage == Storage::NotStored => Err(problem),
        command => {
            let fingerprint = Fingerprint::of(&intent);
            let field_digests = difference::field_digests(&intent, &fingerprint);
            Ok(Parsed {
                intent,
                fingerprint,
                field_digests,
                command,
            })
        }
    }
}
