//! Remembers which tenants have an ERP, which saves a round trip per order.
//!
//! Only a tenant whose connection has the kind `none` has no ERP. One that has no connection yet is
//! going to get an ERP, so its orders are queued.

use std::collections::HashMap;
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Instant;

use crate::access::api_key::cache;
use crate::connections::connection;
use crate::db::{Db, DbError};
use crate::id::TenantId;

/// When each tenant was last seen to have an ERP.
///
/// Only "has an ERP" is cached. A stale "has none" would acknowledge an order and never deliver it;
/// a stale "has one" only writes a message that the relay completes without sending.
#[derive(Default)]
pub(super) struct ErpCache(Mutex<HashMap<TenantId, Instant>>);

impl ErpCache {
    pub(super) fn has_erp(&self, db: &mut Db, tenant_id: &TenantId) -> Result<bool, DbError> {
        let now = Instant::now();

        let last_seen = self.seen().get(tenant_id).copied();
        if last_seen.is_some_and(|seen_at| now < seen_at + cache::TTL) {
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
