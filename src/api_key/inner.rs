//! The rights of a part of this program that sends commands for a tenant, such as the one that does what a shop has sent. They
//! are those of an API key that nobody holds: `key list` shows it, and who revokes it stops that part.

use diesel::prelude::*;

use super::{Principal, hash, secret, store};
use crate::db::schema::api_keys;
use crate::db::{Db, Fault, Instant};
use crate::on_db;

/// Makes the client and its key. Returns the name under which the key is stored; the key itself is thrown away.
pub fn issue(db: &mut Db, tenant_id: &str, client_id: &str, scopes: &[&str]) -> Result<String, Fault> {
    let key_hash = hash(&secret()?);
    store(db, &key_hash, (tenant_id, client_id), scopes, None)?;
    Ok(key_hash)
}

/// Whose key is stored under this name, also where it was revoked: every command asks for that itself.
pub fn owner(db: &mut Db, key_hash: &str) -> Result<Principal, Fault> {
    let row = on_db!(db, conn => api_keys::table
        .find(key_hash)
        .select((api_keys::key_hash, api_keys::tenant_id, api_keys::client_id, api_keys::scopes))
        .first(conn))?;
    Ok(Principal::from_row(row))
}

/// The owner of the key that a client has with these scopes. A client without one gets one, and so does a client whose key was revoked
/// before `renewed_at`.
pub fn of_client(
    db: &mut Db,
    (tenant_id, client_id): (&str, &str),
    scopes: &[&str],
    renewed_at: Instant,
) -> Result<Principal, Fault> {
    // A time to come is from a clock that was ahead, and must not outlast every renewal.
    let revoked_since = api_keys::revoked_at.gt(renewed_at).and(api_keys::revoked_at.le(db.now()?));
    let found: Option<String> = on_db!(&mut *db, conn => api_keys::table
        .filter(api_keys::tenant_id.eq(tenant_id))
        .filter(api_keys::client_id.eq(client_id))
        .filter(api_keys::scopes.eq(scopes.join(",")))
        .filter(api_keys::revoked_at.is_null().or(revoked_since))
        .select(api_keys::key_hash)
        .first(conn)
        .optional())?;
    let key_hash = found.map_or_else(|| issue(db, tenant_id, client_id, scopes), Ok)?;
    owner(db, &key_hash)
}
