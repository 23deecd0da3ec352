//! The rights of a part of this program that sends commands for a tenant, such as the one that does what a shop has sent. They
//! are those of an API key that nobody holds: `key list` shows it, and who revokes it stops that part.

use diesel::prelude::*;

use super::{Principal, hash, secret, store};
use crate::db::schema::api_keys;
use crate::db::{Db, DbError};
use crate::on_db;

/// Makes the client and its key. Returns the name under which the key is stored; the key itself is thrown away.
pub fn issue(db: &mut Db, tenant_id: &str, client_id: &str, scopes: &[&str]) -> Result<String, DbError> {
    let key_hash = hash(&secret()?);
    store(db, &key_hash, (tenant_id, client_id), scopes, None)?;
    Ok(key_hash)
}

/// Whose key is stored under this name, also where it was revoked: every command asks for that itself.
pub fn owner(db: &mut Db, key_hash: &str) -> Result<Principal, DbError> {
    let row = on_db!(db, conn => api_keys::table
        .find(key_hash)
        .select((api_keys::key_hash, api_keys::tenant_id, api_keys::client_id, api_keys::scopes))
        .first(conn))?;
    Ok(Principal::from_row(row))
}

/// The owner of the key that a client has with these scopes, also where it was revoked. A client without one gets one.
pub fn of_client(db: &mut Db, (tenant_id, client_id): (&str, &str), scopes: &[&str]) -> Result<Principal, DbError> {
    let found = best_key(db, (tenant_id, client_id), scopes)?;
    let key_hash = found.map_or_else(|| issue(db, tenant_id, client_id, scopes), |(key_hash, _)| Ok(key_hash))?;
    owner(db, &key_hash)
}

/// Gives a client a new key with these scopes, if all that it had were revoked.
pub fn renew(db: &mut Db, (tenant_id, client_id): (&str, &str), scopes: &[&str]) -> Result<(), DbError> {
    if best_key(db, (tenant_id, client_id), scopes)?.is_some_and(|(_, is_valid)| !is_valid) {
        issue(db, tenant_id, client_id, scopes)?;
    }
    Ok(())
}

/// A valid key if there is one, and whether it is. No times are compared: a clock may have been wrong.
fn best_key(
    db: &mut Db,
    (tenant_id, client_id): (&str, &str),
    scopes: &[&str],
) -> Result<Option<(String, bool)>, DbError> {
    let is_valid = api_keys::revoked_at.is_null();
    Ok(on_db!(db, conn => api_keys::table
        .filter(api_keys::tenant_id.eq(tenant_id))
        .filter(api_keys::client_id.eq(client_id))
        .filter(api_keys::scopes.eq(scopes.join(",")))
        .select((api_keys::key_hash, is_valid))
        .order(is_valid.desc())
        .first(conn)
        .optional())?)
}
