//! What every handler works with, and what one tenant may take of it.

use std::any::TypeId;
use std::collections::HashMap;
use std::sync::{Mutex, MutexGuard, PoisonError};

use actix_web::body::{BodySize, MessageBody};
use actix_web::http::header::TRANSFER_ENCODING;
use actix_web::{HttpRequest, HttpResponse};

use super::health::Readiness;
use super::limit::Limit;
use super::watch::Watch;
use super::{body, outgoing};
use crate::api_key::KnownKeys;
use crate::api_key::last_use::UsedKeys;
use crate::commands::Service;
use crate::config::Config;
use crate::db::{Db, DbError, OpenError, Pools};
use crate::problem::{Code, Problem};
use crate::share::{Share, Shares};
use crate::shop::{self, Missed, Shop};

/// What every handler works with.
#[allow(missing_debug_implementations, reason = "the pools have no Debug")]
pub struct AppState {
    /// The settings.
    pub config: Config,
    /// The database.
    pub pools: Pools,
    /// Where every command goes in.
    pub service: Service,
    /// Whose keys this process has met.
    pub known_keys: KnownKeys,
    /// The keys that were used, until the day is written down.
    pub used_keys: UsedKeys,
    /// How many requests a client may make.
    pub limit: Limit,
    /// How often a person may sign in at the desk.
    pub sign_ins: Limit,
    /// The clients that wait for an operation to change.
    pub watch: Watch,
    /// The shops whose webhooks were not kept.
    pub missed: Missed,
    /// The tenants of the shop addresses and the desk sessions that this process has met. It chooses a lane, and lets nobody in.
    /// The type tells the two apart: a tenant makes sessions at will, and each address has connections of its own.
    known_tokens: Mutex<HashMap<(TypeId, String), String>>,
    /// The reads of a tenant that are begun, and whose results no handler has taken yet. Results must not pile up in memory.
    reads: Shares,
    /// The last answer of `/readyz`.
    pub(super) readiness: tokio::sync::Mutex<Readiness>,
    /// The requests of a tenant that keep their connections, whoever else comes.
    pub(super) connections: Shares,
    /// The same for the address of a shop, until the signature is checked.
    pub(super) unverified: Shares,
    /// The signed webhooks of a shop that are in its tenant's line for the database. The others wait before that line.
    pub(super) webhooks: Shares,
    /// A tenant's bodies between [`USUAL`] and [`LARGE`] that are in memory.
    medium_bodies: Shares,
    /// The large bodies that a tenant may send at a time. TCP tells that a client has left only after most of its body is read.
    bodies: Shares,
    /// Its requests that may wait for one of `bodies`. Each takes a connection.
    waiting_bodies: Shares,
    /// The large answers that a tenant may have on their way at a time. One counts once for each mebibyte.
    answers: Shares,
    /// The pages of the desk that are made for a tenant at a time. A large one takes megabytes.
    pub pages: Shares,
    /// The tables that a tenant may save at a time.
    pub downloads: Shares,
    /// The requests of a tenant that may wait for an operation at a time.
    pub long_polls: Shares,
}

impl AppState {
    /// Opens the database as `config` says. It has to have the tables of the newest migration before a request comes.
    ///
    /// # Errors
    /// When the database cannot be opened.
    pub fn open(config: Config) -> Result<AppState, OpenError> {
        let pools = Pools::open(&config.database, config.pool_size, config.pool_timeout)?;
        Ok(AppState {
            service: Service::new(&config, &pools),
            pools,
            known_keys: KnownKeys::default(),
            used_keys: UsedKeys::default(),
            limit: Limit::per_second(config.rate_limit),
            sign_ins: Limit::of_sign_ins(),
            watch: Watch::default(),
            missed: Missed::default(),
            known_tokens: Mutex::default(),
            reads: Shares::new(config.pool_size as usize),
            readiness: tokio::sync::Mutex::default(),
            connections: Shares::new(outgoing::MOST_CONNECTIONS / 4),
            unverified: Shares::new(UNVERIFIED),
            webhooks: Shares::new(config.pool_size as usize),
            medium_bodies: Shares::new(WAITING_BODIES),
            bodies: Shares::blind(LARGE_BODIES),
            waiting_bodies: Shares::new(WAITING_BODIES),
            answers: Shares::new(LARGE_ANSWERS),
            pages: Shares::new(2),
            downloads: Shares::new(DOWNLOADS),
            long_polls: Shares::new(outgoing::MOST_CONNECTIONS / 5),
            config,
        })
    }
}

/// Bytes from which on a body or an answer is large: it counts while it is in memory. A usual order has a few thousand.
pub(super) const LARGE: u64 = 32 * 1024;

/// A body up to this size comes with its head, so that to wait would save no memory.
const USUAL: u64 = 4 * 1024;

/// See [`AppState::bodies`]. Each may have a megabyte, and ten times that once it is read.
const LARGE_BODIES: usize = 8;

/// See [`AppState::waiting_bodies`] and [`AppState::medium_bodies`].
const WAITING_BODIES: usize = 200;

/// See [`AppState::unverified`]. A shop sends a few webhooks at a time.
const UNVERIFIED: usize = 50;

/// See [`AppState::answers`].
const LARGE_ANSWERS: usize = 32;

/// See [`AppState::known_tokens`]; then the tenant that has most is forgotten.
const KNOWN_TOKENS: usize = 10_000;

/// See [`AppState::downloads`].
const DOWNLOADS: usize = 2;

impl AppState {
    /// Runs a query for a tenant, on one of the connections for reads. A tenant has half of them at a time: the others go on,
    /// however much it looks for.
    ///
    /// # Errors
    /// As [`Pool::run`](crate::db::Pool::run).
    pub async fn read<T: Send + 'static>(
        &self,
        tenant_id: &str,
        query: impl FnOnce(&mut Db, &str) -> Result<T, DbError> + Send + 'static,
    ) -> Result<T, DbError> {
        let share = tokio::time::timeout(self.config.pool_timeout, self.reads.take(tenant_id)).await;
        let _share = share.map_err(|_| DbError::Busy)?;
        let tenant = tenant_id.to_owned();
        self.pools.reads.run(move |db| query(db, &tenant)).await
    }

    /// Runs a query that finds out who asks: for a key of a tenant that this process has met, or for a stranger (`None`). So a crowd
    /// of either waits only for itself.
    pub async fn identify<T: Send + 'static>(
        &self,
        _tenant_id: Option<&str>,
        query: impl FnOnce(&mut Db) -> Result<T, DbError> + Send + 'static,
    ) -> Result<T, DbError> {
        self.pools.reads.run(query).await
    }

    /// As [`AppState::identify`], for the address of a shop or the cookie of the desk. One that was good before waits for no stranger.
    pub async fn identify_token<T: Send + 'static>(
        &self,
        token: String,
        query: fn(&mut Db, &str) -> Result<Option<T>, DbError>,
        tenant_of: fn(&T) -> &str,
    ) -> Result<Option<T>, DbError> {
        let (asked, name) = (token.clone(), (TypeId::of::<T>(), token));
        let tenant_id = self.known_tokens().get(&name).cloned();
        let found = self.identify(tenant_id.as_deref(), move |db| query(db, &asked)).await?;
        match &found {
            Some(found) => self.meet_token::<T>(name.1, tenant_of(found)),
            None => drop(self.known_tokens().remove(&name)),
        }
        Ok(found)
    }

    /// Remembers whose `T` a token names.
    pub fn meet_token<T: 'static>(&self, token: String, tenant_id: &str) {
        let mut known = self.known_tokens();
        if known.len() >= KNOWN_TOKENS {
            forget_the_tenant_with_most(&mut known);
        }
        known.insert((TypeId::of::<T>(), token), tenant_id.to_owned());
    }

    /// Whether this process has met a `T` by this token.
    pub(super) fn knows_token<T: 'static>(&self, token: &str) -> bool {
        self.known_tokens().contains_key(&(TypeId::of::<T>(), token.to_owned()))
    }

    fn known_tokens(&self) -> MutexGuard<'_, HashMap<(TypeId, String), String>> {
        self.known_tokens.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Meets the keys and the addresses of shops before they are used. In a flood of strangers a first request would lose its
    /// connection before the database has said whose it is, each time that it comes.
    ///
    /// # Errors
    /// As [`Pool::run`](crate::db::Pool::run).
    pub async fn meet_callers(&self) -> Result<(), DbError> {
        let (keys, shops) = self.pools.reads.run(|db| Ok((KnownKeys::load(db)?, shop::all(db)?))).await?;
        self.known_keys.replace(&keys);
        // The other half is for sessions.
        for shop in shops.into_iter().take(KNOWN_TOKENS / 2) {
            self.meet_token::<Shop>(shop.path, &shop.tenant_id);
        }
        Ok(())
    }

    /// Waits until a tenant may send the body of this request. A small one is never waited for.
    ///
    /// # Errors
    /// 429 `RateLimited` when others of the tenant took too long, or too many wait.
    pub async fn admit_body(&self, tenant_id: &str, request: &HttpRequest) -> Result<Option<Share>, Problem> {
        let too_many = || too_much("Too many large bodies of this tenant are on their way.");
        let (shares, _waiting) = match body::declared_length(request.headers()) {
            None if !request.headers().contains_key(TRANSFER_ENCODING) => return Ok(None),
            Some(..=USUAL) => return Ok(None),
            Some(length) if length <= LARGE => (&self.medium_bodies, None),
            _ => (&self.bodies, Some(self.waiting_bodies.try_take(tenant_id).ok_or_else(too_many)?)),
        };
        let share = tokio::time::timeout(self.config.body_timeout, shares.take(tenant_id)).await;
        share.map(Some).map_err(|_| too_many())
    }

    /// The share of a body that came in chunks, now that its size is known. It has counted as `large`.
    pub(super) fn weigh_body(&self, tenant_id: &str, bytes: u64, large: Option<Share>) -> Option<Share> {
        match bytes {
            ..=USUAL => None,
            _ if bytes <= LARGE => self.medium_bodies.try_take(tenant_id).or(large),
            _ => large,
        }
    }

    /// Gives an answer to a client of a tenant. A large one counts until the client has read it.
    ///
    /// # Errors
    /// 429 `RateLimited` when the tenant has too many that nobody reads.
    pub fn hand_out(&self, tenant_id: &str, answer: HttpResponse) -> Result<HttpResponse, Problem> {
        let megabytes = match answer.body().size() {
            BodySize::None | BodySize::Sized(..=LARGE) => return Ok(answer),
            BodySize::Sized(bytes) => usize::try_from(bytes.div_ceil(1024 * 1024)).unwrap_or(usize::MAX),
            BodySize::Stream => 1,
        };
        let share = self.answers.try_take_many(tenant_id, megabytes);
        let share = share.ok_or_else(|| too_much("Too many large answers to this tenant are not read yet."))?;
        Ok(answer.map_body(|_, body| outgoing::held(body, share)))
    }
}

fn forget_the_tenant_with_most(known: &mut HashMap<(TypeId, String), String>) {
    let mut counts: HashMap<&String, usize> = HashMap::new();
    for tenant_id in known.values() {
        *counts.entry(tenant_id).or_default() += 1;
    }
    let most = counts.into_iter().max_by_key(|(_, count)| *count).map(|(tenant_id, _)| tenant_id.clone());
    known.retain(|_, tenant_id| Some(&*tenant_id) != most.as_ref());
}

fn too_much(detail: &str) -> Problem {
    Problem { after_seconds: Some(1), ..Problem::new(Code::RateLimited, detail) }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::config::DatabaseUrl;

    struct Session;

    fn state_in(home: &tempfile::TempDir) -> AppState {
        let database = DatabaseUrl::Sqlite(home.path().join("orders.db"));
        AppState::open(Config { database, ..Config::defaults() }).unwrap()
    }

    #[actix_web::test]
    async fn the_sessions_of_one_tenant_make_no_stranger_of_another() {
        let home = tempfile::tempdir().unwrap();
        let state = state_in(&home);
        state.identify_token("cookie".to_owned(), |_, _| Ok(Some(Session)), |_| "honest").await.unwrap();
        for number in 0..=KNOWN_TOKENS {
            state.identify_token(number.to_string(), |_, _| Ok(Some(Session)), |_| "greedy").await.unwrap();
        }
        assert!(state.knows_token::<Session>("cookie") && !state.knows_token::<Session>("0"));
    }

    #[actix_web::test]
    async fn a_cookie_of_the_desk_does_not_count_as_the_address_of_a_shop() {
        let home = tempfile::tempdir().unwrap();
        let state = state_in(&home);
        state.identify_token("cookie".to_owned(), |_, _| Ok(Some(Session)), |_| "acme").await.unwrap();
        assert!(state.knows_token::<Session>("cookie") && !state.knows_token::<Shop>("cookie"));
    }
}
