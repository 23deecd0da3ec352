//! API keys: who asks, and what it may do. A key is 256 random bits; only its SHA-256 is stored. A client may hold several,
//! so that one can be replaced in the middle of a retry without changing who is asking.

use std::time::Duration;

use diesel::prelude::*;
use sha2::{Digest, Sha256};

use crate::db::schema::{api_keys, clients, tenants};
use crate::db::{self, Clock, Db, DbError};
use crate::on_db;
use crate::problem::{Code, Problem};

pub mod cache;
pub mod inner;
pub mod last_use;
pub mod session;

/// Every scope that a key can be given. There is no default and no wildcard.
pub const SCOPES: &[(&str, &str)] = &[
    ("orders:read", "read the tenant's orders"),
    ("orders:write", "create, replace and cancel orders"),
    ("payments:read", "read payments and refunds"),
    ("payments:write", "record payments and refunds"),
    ("shipments:read", "read shipments"),
    ("shipments:write", "record shipments"),
    ("stock:read", "read stock and reservations"),
    ("stock:write", "set stock, reserve and release"),
    ("messages:read", "read messages to customers"),
    ("messages:write", "send messages to customers"),
    ("operations:read", "read the operations of every client of the tenant"),
    ("operations:manage", "retry and resolve operations"),
];

/// How a key begins, so that people and secret scanners recognise one.
const PREFIX: &str = "osk_";

/// The owner of a key.
#[derive(Clone, Debug)]
pub struct Principal {
    /// The company whose orders these are.
    pub tenant_id: String,
    /// The application that asks.
    pub client_id: String,
    /// The hash of its API key.
    pub key_hash: String,
    scopes: Vec<String>,
}

impl Principal {
    /// From the columns of a key: its hash, tenant, client and scopes.
    fn from_row((key_hash, tenant_id, client_id, scopes): (String, String, String, String)) -> Principal {
        Principal { tenant_id, client_id, key_hash, scopes: scopes.split(',').map(str::to_owned).collect() }
    }

    #[cfg(test)]
    pub(crate) fn for_test(tenant_id: &str, client_id: &str) -> Principal {
        let (tenant_id, client_id) = (tenant_id.to_owned(), client_id.to_owned());
        Principal { tenant_id, client_id, key_hash: String::new(), scopes: Vec::new() }
    }

    /// Whether the key was given `scope`.
    #[must_use]
    pub fn has_scope(&self, scope: &str) -> bool {
        self.scopes.iter().any(|own| own == scope)
    }

    /// Checks that the key may do what `scope` covers.
    pub fn require(&self, scope: &str) -> Result<(), Problem> {
        if self.has_scope(scope) { Ok(()) } else { Err(without(scope)) }
    }
}

/// Why a key cannot be issued or revoked as asked.
#[derive(Debug, thiserror::Error)]
pub enum KeyError {
    /// The scope does not exist.
    #[error("unknown scope '{0}'; known are {known}", known = scope_names())]
    UnknownScope(String),
    /// No scope was named.
    #[error("a key needs at least one scope; known are {known}", known = scope_names())]
    NoScope,
    /// The name of a tenant or client does not fit.
    #[error("'{0}' is not a name: 1 to 64 letters, digits, '.', '_' or '-', beginning with a letter or digit")]
    BadName(String),
    /// No such key, or it was revoked or has expired before.
    #[error("there is no valid key '{0}'; 'key list' shows them")]
    UnknownKey(String),
    /// The database failed.
    #[error(transparent)]
    Db(#[from] DbError),
}

fn scope_names() -> String {
    SCOPES.iter().map(|(name, _)| *name).collect::<Vec<_>>().join(", ")
}

/// Makes a new key as [`issue_for`] does, valid until it is revoked.
pub fn issue(db: &mut Db, tenant_id: &str, client_id: &str, scopes: &[&str]) -> Result<String, KeyError> {
    issue_for(db, tenant_id, client_id, scopes, None)
}

/// Makes a new key for a client, and the tenant and the client where they are missing. After `lifetime`, at most a hundred years, it
/// is as if it were revoked. Returns the key: this is the only moment at which it exists outside its owner.
///
/// # Errors
/// [`KeyError`] for an unknown scope, a bad name or a failing database; nothing is made then.
pub fn issue_for(
    db: &mut Db,
    tenant_id: &str,
    client_id: &str,
    scopes: &[&str],
    lifetime: Option<Duration>,
) -> Result<String, KeyError> {
    for name in [tenant_id, client_id] {
        if !is_name(name) {
            return Err(KeyError::BadName(name.to_owned()));
        }
    }
    if let Some(unknown) = scopes.iter().find(|scope| !SCOPES.iter().any(|(name, _)| name == *scope)) {
        return Err(KeyError::UnknownScope((*unknown).to_owned()));
    }
    if scopes.is_empty() {
        return Err(KeyError::NoScope);
    }
    let key = format!("{PREFIX}{}", secret()?);
    let key_hash = hash(&key);
    let ends_at = lifetime.map(|lifetime| Ok::<_, DbError>(db.now()? + lifetime)).transpose()?;
    store(db, &key_hash, (tenant_id, client_id), scopes, ends_at)?;
    Ok(key)
}

/// Writes a key down by its hash, with its tenant and its client where they are missing.
fn store(
    db: &mut Db,
    key_hash: &str,
    (tenant_id, client_id): (&str, &str),
    scopes: &[&str],
    ends_at: Option<db::Timestamp>,
) -> Result<(), DbError> {
    let key_row = (
        api_keys::key_hash.eq(key_hash),
        api_keys::key_id.eq(&key_hash[..KEY_ID_LENGTH]),
        api_keys::tenant_id.eq(tenant_id),
        api_keys::client_id.eq(client_id),
        api_keys::scopes.eq(scopes.join(",")),
        api_keys::revoked_at.eq(ends_at),
    );
    db.transaction(LOCK_WAIT, |db| {
        on_db!(&mut *db, conn => diesel::insert_into(tenants::table)
            .values(tenants::tenant_id.eq(tenant_id))
            .on_conflict_do_nothing()
            .execute(conn))?;
        on_db!(&mut *db, conn => diesel::insert_into(clients::table)
            .values((clients::tenant_id.eq(tenant_id), clients::client_id.eq(client_id)))
            .on_conflict_do_nothing()
            .execute(conn))?;
        on_db!(db, conn => diesel::insert_into(api_keys::table).values(key_row).execute(conn))?;
        Ok(())
    })
}

/// Whether there is a tenant of this name.
pub fn tenant_exists(db: &mut Db, tenant_id: &str) -> Result<bool, DbError> {
    let found = on_db!(db, conn => tenants::table
        .find(tenant_id)
        .select(tenants::tenant_id)
        .first::<String>(conn)
        .optional());
    Ok(found?.is_some())
}

/// The names of all tenants, in their order. A statement works for one of them.
pub fn tenants(db: &mut Db) -> Result<Vec<String>, DbError> {
    Ok(on_db!(db, conn => tenants::table.select(tenants::tenant_id).order(tenants::tenant_id).load(conn))?)
}

/// Hex digits of the hash that name a key in lists and for revoking.
const KEY_ID_LENGTH: usize = 16;

/// How long the administration of keys waits for a lock.
const LOCK_WAIT: Duration = Duration::from_secs(5);

fn is_name(name: &str) -> bool {
    name.len() <= 64
        && name.starts_with(|c: char| c.is_ascii_alphanumeric())
        && name.chars().all(|c| c.is_ascii_alphanumeric() || "._-".contains(c))
}

/// 256 random bits, in hexadecimal digits.
fn secret() -> Result<String, DbError> {
    let mut secret = [0_u8; 32];
    getrandom::fill(&mut secret).map_err(|error| DbError::Bug(format!("no randomness: {error}")))?;
    Ok(hex::encode(secret))
}

/// The SHA-256 under which a key is stored, in hex.
#[must_use]
pub fn hash(key: &str) -> String {
    hex::encode(Sha256::digest(key))
}

/// A key that expires has the moment of its end in `revoked_at` from the beginning. One that was revoked stays so, whatever a clock
/// says or said.
#[diesel::dsl::auto_type]
pub(crate) fn valid() -> _ {
    diesel::dsl::not(api_keys::is_revoked)
        .and(api_keys::revoked_at.is_null().or(api_keys::revoked_at.gt(Clock.nullable())))
}

/// The owner of `key`, or `None` if the key is unknown, revoked or expired. Bypasses the [`cache`].
pub fn authenticate(db: &mut Db, key: &str) -> Result<Option<Principal>, DbError> {
    find_valid(db, &hash(key))
}

/// As [`authenticate`], by the key's hash. Comparing hashes leaks nothing useful through timing.
pub fn find_valid(db: &mut Db, key_hash: &str) -> Result<Option<Principal>, DbError> {
    let found = on_db!(db, conn => api_keys::table
        .find(key_hash)
        .filter(valid())
        .select((api_keys::key_hash, api_keys::tenant_id, api_keys::client_id, api_keys::scopes))
        .first(conn)
        .optional())?;
    Ok(found.map(Principal::from_row))
}

/// What is said of a key that opens nothing.
pub const UNKNOWN_KEY: &str = "The API key is not known, or it was revoked, or it has expired.";

fn without(scope: &str) -> Problem {
    Problem::new(Code::Forbidden, format!("This needs the scope '{scope}', which the API key does not have."))
}

/// One key as an operator sees it; the key itself is not stored.
#[derive(Clone, Debug, Queryable)]
pub struct Listed {
    /// The name to revoke it by.
    pub key_id: String,
    /// Its tenant.
    pub tenant_id: String,
    /// Its client.
    pub client_id: String,
    /// Its scopes, separated by commas.
    pub scopes: String,
    /// When it was issued.
    pub created_at: db::Timestamp,
    /// When it was revoked, or when it expires; nothing where it is valid until somebody revokes it.
    pub ends_at: Option<db::Timestamp>,
    /// The day (UTC) of its last use, if there was any.
    pub last_used_on: Option<chrono::NaiveDate>,
    /// Whether somebody has revoked it. `ends_at` may be from a clock that was ahead.
    pub is_revoked: bool,
}

/// All keys, revoked ones too, by tenant, client and age.
pub fn list(db: &mut Db) -> Result<Vec<Listed>, DbError> {
    let keys = on_db!(db, conn => api_keys::table
        .order((api_keys::tenant_id, api_keys::client_id, api_keys::created_at))
        .select((
            api_keys::key_id,
            api_keys::tenant_id,
            api_keys::client_id,
            api_keys::scopes,
            api_keys::created_at,
            api_keys::revoked_at,
            api_keys::last_used_on,
            api_keys::is_revoked,
        ))
        .load::<Listed>(conn));
    Ok(keys?)
}

/// Revokes a key. Blocks for [`cache::TTL`], so that no process accepts a request that begins after
/// this returns, replays included.
///
/// # Errors
/// [`KeyError::UnknownKey`] when there is no valid key of that name.
pub fn revoke(db: &mut Db, key_id: &str) -> Result<(), KeyError> {
    let now = db.now()?;
    let named = || api_keys::table.filter(api_keys::key_id.eq(key_id));
    let revoked = on_db!(&mut *db, conn => diesel::update(named().filter(valid()))
        .set((api_keys::revoked_at.eq(now), api_keys::is_revoked.eq(true)))
        .execute(conn))
    .map_err(DbError::from)?;
    // It may have expired only by a clock that is ahead.
    on_db!(db, conn => diesel::update(named()).set(api_keys::is_revoked.eq(true)).execute(conn))
        .map_err(DbError::from)?;
    if revoked == 0 {
        return Err(KeyError::UnknownKey(key_id.to_owned()));
    }
    #[expect(clippy::disallowed_methods, reason = "the caches of other processes expire by time alone")]
    std::thread::sleep(cache::TTL);
    Ok(())
}

/// Whether there is no tenant yet: the database is fresh.
pub fn nobody_yet(db: &mut Db) -> Result<bool, DbError> {
    let tenants: i64 = on_db!(db, conn => tenants::table.count().get_result(conn))?;
    Ok(tenants == 0)
}
