//! Bulkheads for Citus: each of its workers has a pool of its own. A statement for a frozen worker cannot even be cancelled, and keeps
//! its connection until the worker goes on. In one pool for all, such statements would stop every tenant within a second.
//!
//! All these connections lead to the coordinator. Without Citus, all work runs on the one pool.

use std::collections::HashMap;
use std::sync::Mutex;
use std::time::{Duration, Instant};

use diesel::dsl::sql;
use diesel::prelude::*;
use diesel::sql_types::{Array, Text};
use futures_util::future::join_all;

use super::pool::{LostAt, lock};
use super::schema::tenants;
use super::{Db, DbError, Lane, Pool, Usage};
use crate::config::DatabaseUrl;

/// After this time the coordinator is asked again where a tenant is: it may have been moved.
const PLACED_FOR: Duration = Duration::from_mins(1);

/// In the name of a pool: its work is no question of [`Pool::across`], or it goes to no single worker.
const ANY: &str = "";

/// How long a question about all tenants may take. After a failover it may hang on the old server, and the next one finds the new.
const ASKED_FOR: Duration = Duration::from_secs(8);

/// One question may fail on all workers because it is slow. Within this time another one gets its answer.
const SILENT_FOR: Duration = Duration::from_secs(3);

impl Pool {
    /// As [`Pool::run`], for what the service does by itself on the rows of one tenant.
    pub async fn run_for<T: Send + 'static>(
        &self,
        tenant_id: &str,
        work: impl FnOnce(&mut Db) -> Result<T, DbError> + Send + 'static,
    ) -> Result<T, DbError> {
        self.run_in(Lane::Background, tenant_id, work).await
    }

    /// As [`Pool::run`], for work on the rows of one tenant, which waits in this lane of that tenant.
    pub async fn run_in<T: Send + 'static>(
        &self,
        lane: Lane,
        tenant_id: &str,
        work: impl FnOnce(&mut Db) -> Result<T, DbError> + Send + 'static,
    ) -> Result<T, DbError> {
        let Some(workers) = &self.workers else { return self.run_here(lane, tenant_id, work).await };
        let mut pool = workers.pool(ANY, &Box::pin(workers.of(tenant_id)).await?, workers.size);
        pool.is_patient = self.is_patient;
        // The wait for a turn, that for a rival of the same key, and the work itself.
        tokio::time::timeout(3 * workers.timeout, pool.run_here(lane, tenant_id, work))
            .await
            .unwrap_or(Err(DbError::Unanswered))
    }

    /// Asks a question about all tenants (`None`): once, however many they are. Only while a worker does not answer is each worker
    /// asked by itself, with the names of its tenants. `what` names the question, which one task asks again and again.
    pub async fn across<T: Send + 'static>(
        &self,
        what: &str,
        question: impl Fn(&mut Db, Option<&[String]>) -> Result<Vec<T>, DbError> + Copy + Send + Sync + 'static,
    ) -> Result<Vec<T>, DbError> {
        let Some(workers) = &self.workers else {
            let found = tokio::time::timeout(ASKED_FOR.max(self.timeout), self.run(move |db| question(db, None))).await;
            return found.unwrap_or(Err(DbError::Unanswered));
        };
        let pool = workers.pool(what, ANY, 1);
        if let Ok(found) = workers.ask(&pool, workers.timeout / 2, move |db| question(db, None)).await {
            workers.close(|of, worker| of == what && worker != ANY);
            return Ok(found);
        }
        let mut tenants: HashMap<String, Vec<String>> = HashMap::new();
        for Placement { tenant_id, worker } in workers.placements(None).await? {
            tenants.entry(worker).or_default().push(tenant_id);
        }
        let found = join_all(tenants.into_iter().map(|(worker, tenants)| async move {
            let (pool, names) = (workers.pool(what, &worker, 1), tenants.clone());
            let found = workers.ask(&pool, workers.timeout, move |db| question(db, Some(&names))).await;
            if found.is_err() {
                lock(&workers.unseen_at)
                    .extend(tenants.into_iter().map(|tenant_id| ((what.to_owned(), tenant_id), Instant::now())));
            }
            found.inspect_err(|fault| log::warn!("nobody can see {what} at {worker}: {fault}")).ok()
        }));
        let found = found.await;
        if !found.is_empty() && found.iter().all(Option::is_none) {
            lock(&workers.silent_since).get_or_insert_with(Instant::now);
        }
        Ok(found.into_iter().flatten().flatten().collect())
    }

    /// Whether [`Pool::across`] has left a tenant out of `what` within this time, because its worker did not answer.
    #[must_use]
    pub fn was_unseen(&self, what: &str, tenant_id: &str, within: Duration) -> bool {
        let key = (what.to_owned(), tenant_id.to_owned());
        let at = self.workers.as_ref().and_then(|workers| lock(&workers.unseen_at).get(&key).copied());
        at.is_some_and(|at| at.elapsed() < within)
    }

    /// Whether no worker that has tenants answers any question of [`Pool::across`]. The relay and the inbox ask all the time.
    #[must_use]
    pub fn has_no_worker(&self) -> bool {
        let since = self.workers.as_ref().and_then(|workers| *lock(&workers.silent_since));
        since.is_some_and(|since| since.elapsed() > SILENT_FOR)
    }
}

/// The pools of the workers, and which tenant is at which.
pub(super) struct Workers {
    url: DatabaseUrl,
    size: u32,
    timeout: Duration,
    lost_at: LostAt,
    /// By question and worker.
    pools: Mutex<HashMap<(String, String), Pool>>,
    placed: Mutex<HashMap<String, (String, Instant)>>,
    /// By question and tenant: when its worker last failed to answer.
    unseen_at: Mutex<HashMap<(String, String), Instant>>,
    /// Since when no worker has answered, after a question that failed on all.
    silent_since: Mutex<Option<Instant>>,
}

/// Where the rows of a tenant are.
#[derive(QueryableByName)]
struct Placement {
    #[diesel(sql_type = Text)]
    tenant_id: String,
    #[diesel(sql_type = Text)]
    worker: String,
}

/// The coordinator answers this alone. It cannot join its catalogue with `tenants`, so the names come as a list.
const PLACEMENTS: &str = "SELECT tenant_id, nodename || ':' || nodeport AS worker FROM unnest($1) AS tenant_id \
    JOIN pg_dist_shard_placement ON shardid = get_shard_id_for_distribution_column('orders', tenant_id)";

impl Workers {
    /// Each worker gets `size` connections.
    pub(super) fn new(url: &DatabaseUrl, size: u32, timeout: Duration, lost_at: &LostAt) -> Workers {
        Workers {
            url: url.clone(),
            size,
            timeout,
            lost_at: lost_at.clone(),
            pools: Mutex::default(),
            placed: Mutex::default(),
            unseen_at: Mutex::default(),
            silent_since: Mutex::default(),
        }
    }

    pub(super) fn usage(&self) -> Vec<Usage> {
        lock(&self.pools).values().map(Pool::usage).collect()
    }

    pub(super) fn renewed_at(&self) -> Option<Instant> {
        lock(&self.pools).values().filter_map(Pool::renewed_at).max()
    }

    fn pool(&self, what: &str, worker: &str, size: u32) -> Pool {
        let new = || {
            let pool = Pool::new(&self.url, size, self.timeout, &self.lost_at).on_citus(None);
            if worker != ANY {
                lock(&pool.current).stall.worker.get_or_init(|| worker.to_owned());
            }
            pool
        };
        lock(&self.pools).entry((what.to_owned(), worker.to_owned())).or_insert_with(new).clone()
    }

    /// Closes the pools of these questions and workers. Not one whose work hangs: the next one would add as many sessions again.
    fn close(&self, is_meant: impl Fn(&str, &str) -> bool) {
        lock(&self.pools).retain(|(what, worker), pool| !is_meant(what, worker) || pool.is_at_work());
    }

    /// Forgets the workers that Citus lists no more. A worker has a new name after each failover, and pools under each old name would use up
    /// the connections of the coordinator.
    fn keep_only(&self, listed: &[String]) {
        let is_gone = |worker: &str| worker != ANY && listed.iter().all(|name| name != worker);
        lock(&self.placed).retain(|_, (worker, _)| !is_gone(worker));
        self.close(|_, worker| is_gone(worker));
    }

    /// The worker of a tenant.
    async fn of(&self, tenant_id: &str) -> Result<String, DbError> {
        if let Some((worker, _)) = lock(&self.placed).get(tenant_id).filter(|(_, at)| at.elapsed() < PLACED_FOR) {
            return Ok(worker.clone());
        }
        let found = self.placements(Some(tenant_id.to_owned())).await?.pop();
        let Placement { tenant_id, worker } =
            found.ok_or_else(|| DbError::Bug(format!("no worker has '{tenant_id}'")))?;
        lock(&self.placed).insert(tenant_id, (worker.clone(), Instant::now()));
        Ok(worker)
    }

    /// Of one tenant, or of all.
    async fn placements(&self, tenant_id: Option<String>) -> Result<Vec<Placement>, DbError> {
        let read = move |db: &mut Db| {
            let Db::Citus(postgres) = db else {
                return Err(DbError::Bug("Citus is gone; start the service again".to_owned()));
            };
            let conn = postgres.connection();
            let names = match tenant_id {
                Some(tenant_id) => vec![tenant_id],
                None => tenants::table.select(tenants::tenant_id).load(conn)?,
            };
            let placements = diesel::sql_query(PLACEMENTS).bind::<Array<Text>, _>(names).load(conn)?;
            Ok((placements, diesel::select(sql::<Text>("nodename || ':' || nodeport FROM pg_dist_node")).load(conn)?))
        };
        let (placements, listed) = self.pool(ANY, ANY, 1).run(read).await?;
        self.keep_only(&listed);
        Ok(placements)
    }

    /// Asks on the question's own connection. While that waits for the last answer, nobody waits again.
    async fn ask<T: Send + 'static>(
        &self,
        pool: &Pool,
        timeout: Duration,
        question: impl FnOnce(&mut Db) -> Result<T, DbError> + Send + 'static,
    ) -> Result<T, DbError> {
        let Usage { open, idle, .. } = pool.usage();
        if open > idle {
            return Err(DbError::Unanswered);
        }
        let found = tokio::time::timeout(timeout, pool.run(question)).await.unwrap_or(Err(DbError::Unanswered))?;
        *lock(&self.silent_since) = None;
        Ok(found)
    }
}
