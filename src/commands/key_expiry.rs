//! Deletes idempotency keys whose retention has ended, so that they can be claimed again. A key's
//! claim, operation and outbox messages are deleted together.
//!
//! The retention job does this in batches. A request that reuses an expired key does it too, so
//! expiry never depends on when the job last ran.

use diesel::dsl::exists;
use diesel::prelude::*;

use crate::db::schema::{claims, operations};
use crate::db::{self, Db, DbError};
use crate::id::TenantId;
use crate::idempotency::{RequestContext, claim};
use crate::{on_db, outbox};

/// Deletes those `keys` of one client and command whose retention has ended at `now`. Returns how
/// many.
///
/// One statement checks the expiry and deletes the claim, because a concurrent request may just
/// have deleted the key and claimed it again. Only the operations of the claims deleted here are
/// deleted.
pub fn delete_expired(
    db: &mut Db,
    tenant_id: &TenantId,
    client_id: &str,
    command: &str,
    keys: &[&str],
    now: db::Timestamp,
) -> Result<usize, DbError> {
    let retention_ended = operations::table
        .filter(operations::tenant_id.eq(claims::tenant_id))
        .filter(operations::operation_id.eq(claims::operation_id))
        .filter(operations::retain_until.le(now));
    let expired = claims::table
        .filter(claims::tenant_id.eq(tenant_id))
        .filter(claims::client_id.eq(client_id))
        .filter(claims::command.eq(command))
        .filter(claims::idempotency_key.eq_any(keys))
        .filter(exists(retention_ended));
    let operation_ids: Vec<String> = on_db!(&mut *db, conn => diesel::delete(expired)
        .returning(claims::operation_id)
        .get_results(conn))?;
    if operation_ids.is_empty() {
        return Ok(0);
    }
    // Messages before operations: a cancellation locks them in the same order.
    outbox::delete_expired(db, tenant_id, &operation_ids)?;
    on_db!(db, conn => diesel::delete(operations::table
        .filter(operations::tenant_id.eq(tenant_id))
        .filter(operations::operation_id.eq_any(&operation_ids)))
        .execute(conn))?;
    Ok(operation_ids.len())
}

/// Deletes the request's expired key, so that the request can claim it. If the retention job holds
/// the row, this waits as it would for a concurrent request.
pub fn delete_expired_key(db: &mut Db, request: &RequestContext) -> Result<(), DbError> {
    let deleted = db.transaction(request.remaining_wait(), |db| {
        let now = db.now()?;
        delete_expired(
            db,
            &request.tenant_id,
            request.client_id.as_str(),
            request.command,
            &[request.key.as_str()],
            now,
        )
    });
    deleted
        .map(|_| ())
        .map_err(|error| claim::lock_timeout_as_held(request, error))
}
