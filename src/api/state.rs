//! The state that all handlers share.

use std::sync::Arc;

use actix_web::HttpRequest;
use actix_web::web::Data;

use super::http::rate_limit::RateLimit;
use super::readiness::Readiness;
use super::watch::Watch;
use crate::access::api_key::last_use::UsedKeys;
use crate::commands::Service;
use crate::config::Config;
use crate::connections::shop::Missed;
use crate::db::{Db, DbError, OpenError, Pools};
use crate::id::TenantId;

/// The state that all handlers share.
#[allow(
    missing_debug_implementations,
    reason = "the pools do not implement Debug"
)]
pub struct AppState {
    /// The settings, read once at startup.
    pub config: Config,
    /// The database connections.
    pub pools: Pools,
    /// Executes commands.
    pub service: Service,
    /// The API keys used since their last-use date was stored.
    pub used_keys: UsedKeys,
    /// The request rate limit per client.
    pub rate_limit: RateLimit,
    /// The rate limit for sign-ins at the desk.
    pub sign_ins: RateLimit,
    /// The long polls that wait for an operation to change.
    pub watch: Watch,
    /// The shops whose webhooks could not be stored.
    pub missed: Missed,
    /// The check behind `/readyz`.
    pub readiness: Arc<Readiness>,
}

impl AppState {
    /// Opens the database. The caller migrates it before serving requests.
    pub fn open(config: Config) -> Result<AppState, OpenError> {
        let pools = Pools::open(&config.database, config.pool_size, config.pool_timeout)?;
        Ok(AppState {
            service: Service::new(&config, &pools),
            readiness: Arc::new(Readiness::new(&config, &pools)),
            pools,
            used_keys: UsedKeys::default(),
            rate_limit: RateLimit::per_second(config.rate_limit),
            sign_ins: RateLimit::for_sign_ins(),
            watch: Watch::default(),
            missed: Missed::default(),
            config,
        })
    }

    /// The state of the application that serves `request`.
    #[must_use]
    pub fn of(request: &HttpRequest) -> &AppState {
        request
            .app_data::<Data<AppState>>()
            .expect("the app is built with its state")
    }

    /// Runs `query` on a read connection, within the tenant's database slots. The query receives
    /// the tenant id.
    pub async fn read<T: Send + 'static>(
        &self,
        tenant_id: &TenantId,
        query: impl FnOnce(&mut Db, &TenantId) -> Result<T, DbError> + Send + 'static,
    ) -> Result<T, DbError> {
        let _slot = self.service.limits.of(tenant_id).database_slot().await?;
        let tenant_id = tenant_id.clone();
        self.pools.reads.run(move |db| query(db, &tenant_id)).await
    }

    /// Like [`AppState::read`], on a connection that can write. Only what changes no order and is
    /// safe to repeat may be written like this. Everything else is a command.
    pub async fn write<T: Send + 'static>(
        &self,
        tenant_id: &TenantId,
        change: impl FnOnce(&mut Db, &TenantId) -> Result<T, DbError> + Send + 'static,
    ) -> Result<T, DbError> {
        let _slot = self.service.limits.of(tenant_id).database_slot().await?;
        let tenant_id = tenant_id.clone();
        self.pools
            .writes
            .run(move |db| change(db, &tenant_id))
            .await
    }
}
