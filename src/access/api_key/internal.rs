//! API keys of internal clients, such as the inbox and the checks, which submit commands on
//! behalf of a tenant. Nobody holds the secret, so it can't leak. `key list` shows such a key, but
//! `key revoke` refuses it, because that would only stop its client.

use std::fmt;

use diesel::prelude::*;

use super::{KeyRow, Principal, Scope, hash, secret, store, valid};
use crate::db::schema::{api_keys, people, shops};
use crate::db::{Db, DbError, Timestamp};
use crate::id::{ClientId, TenantId};
use crate::on_db;

/// The client of order reconciliation. `key add` refuses an id with a slash.
pub const CHECKS: &ClientId = &ClientId::from_static("erp/poll");

/// What the service uses a key for.
#[derive(Debug)]
pub enum Purpose {
    /// Importing the orders of the shop with this channel.
    Shop(String),
    /// The desk sessions of this person.
    Person(ClientId),
    /// Recording what order reconciliation finds in the ERP.
    Checks,
}

impl fmt::Display for Purpose {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Purpose::Shop(channel) => write!(
                formatter,
                "the service uses it to import the orders of the shop '{channel}'; to stop that, run \
                 'shop pause' or 'shop remove'"
            ),
            Purpose::Person(name) => write!(
                formatter,
                "the service uses it when '{name}' signs in; to end that access, run 'person remove'"
            ),
            Purpose::Checks => formatter.write_str(
                "the service uses it to record the ERP's shipments and cancellations; to stop \
                 that, run 'erp pause'",
            ),
        }
    }
}

/// What the service uses the valid key with this id for, or `None` if it isn't an internal key.
pub(super) fn purpose(db: &mut Db, key_id: &str) -> Result<Option<Purpose>, DbError> {
    let key: Option<(String, ClientId)> = on_db!(&mut *db, |conn| api_keys::table
        .filter(api_keys::key_id.eq(key_id))
        .filter(valid())
        .select((api_keys::key_hash, api_keys::client_id))
        .first(conn)
        .optional())?;
    let Some((key_hash, client_id)) = key else {
        return Ok(None);
    };

    let channel: Option<String> = on_db!(&mut *db, |conn| shops::table
        .filter(shops::key_hash.eq(&key_hash))
        .select(shops::channel)
        .first(conn)
        .optional())?;
    if let Some(channel) = channel {
        return Ok(Some(Purpose::Shop(channel)));
    }

    let name: Option<ClientId> = on_db!(db, |conn| people::table
        .filter(people::key_hash.eq(&key_hash))
        .select(people::name)
        .first(conn)
        .optional())?;
    if let Some(name) = name {
        return Ok(Some(Purpose::Person(name)));
    }

    Ok((client_id == *CHECKS).then_some(Purpose::Checks))
}

/// Creates the client and a key for it. Returns the key's hash; the key itself is discarded.
pub fn issue(
    db: &mut Db,
    tenant_id: &TenantId,
    client_id: &ClientId,
    scopes: &[Scope],
) -> Result<String, DbError> {
    let key_hash = hash(&secret()?);
    store(db, &key_hash, tenant_id, client_id, scopes, None)?;
    Ok(key_hash)
}

/// Revokes the key with this hash in the caller's transaction, unless it is revoked already.
pub(crate) fn revoke(db: &mut Db, key_hash: &str, now: Timestamp) -> Result<(), DbError> {
    let key = api_keys::table
        .find(key_hash)
        .filter(api_keys::is_revoked.eq(false));
    let revoked = (api_keys::revoked_at.eq(now), api_keys::is_revoked.eq(true));
    on_db!(db, |conn| diesel::update(key).set(revoked).execute(conn))?;
    Ok(())
}

/// The owner of the key with this hash, even if it is revoked: `submit` checks that for every
/// command.
pub fn owner(db: &mut Db, key_hash: &str) -> Result<Principal, DbError> {
    let row = on_db!(db, |conn| api_keys::table
        .find(key_hash)
        .select(KeyRow::as_select())
        .first(conn))?;
    Ok(Principal::from_row(row))
}

/// The principal of a client's key with these scopes, even if it is revoked. Issues a key if the
/// client has none.
pub fn of_client(
    db: &mut Db,
    tenant_id: &TenantId,
    client_id: &ClientId,
    scopes: &[Scope],
) -> Result<Principal, DbError> {
    let found = best_key(db, tenant_id, client_id, scopes)?;
    let key_hash = found.map_or_else(
        || issue(db, tenant_id, client_id, scopes),
        |(key_hash, _)| Ok(key_hash),
    )?;
    owner(db, &key_hash)
}

/// Issues a new key with these scopes unless the client has a valid one.
pub fn renew(
    db: &mut Db,
    tenant_id: &TenantId,
    client_id: &ClientId,
    scopes: &[Scope],
) -> Result<(), DbError> {
    if best_key(db, tenant_id, client_id, scopes)?.is_none_or(|(_, is_valid)| !is_valid) {
        issue(db, tenant_id, client_id, scopes)?;
    }
    Ok(())
}

/// The hash of one of the client's keys, preferably a valid one, and whether it is valid.
/// Timestamps are not compared, because the clock may have been wrong.
fn best_key(
    db: &mut Db,
    tenant_id: &TenantId,
    client_id: &ClientId,
    scopes: &[Scope],
) -> Result<Option<(String, bool)>, DbError> {
    let is_valid = api_keys::revoked_at.is_null();
    Ok(on_db!(db, |conn| api_keys::table
        .filter(api_keys::tenant_id.eq(tenant_id))
        .filter(api_keys::client_id.eq(client_id))
        .filter(api_keys::scopes.eq(Scope::join(scopes, ",")))
        .select((api_keys::key_hash, is_valid))
        .order(is_valid.desc())
        .first(conn)
        .optional())?)
}
