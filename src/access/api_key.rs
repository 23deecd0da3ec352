//! API keys: authentication and scopes. A key is 256 random bits, and only its SHA-256 is stored. A
//! client may hold several, so that a key can be rotated between retries without changing the scope
//! of the client's idempotency keys.

use std::time::Duration;

use diesel::prelude::*;
use sha2::{Digest, Sha256};

use super::audit_log::security::{self, Action, Event};
use crate::db::schema::{api_keys, clients, tenants};
use crate::db::{self, Clock, Db, DbError};
use crate::id::{ClientId, TenantId};
use crate::on_db;
use crate::problem::{Code, Problem};

pub mod cache;
pub mod internal;
pub mod last_use;
pub mod person;
mod scope;
pub mod session;

pub use scope::Scope;

/// The prefix of every key, so that readers and secret scanners recognise one.
const PREFIX: &str = "osk_";

/// The authenticated owner of an API key.
#[derive(Clone, Debug)]
pub struct Principal {
    /// The tenant: the company that owns the data.
    pub tenant_id: TenantId,
    /// The client: the calling application.
    pub client_id: ClientId,
    /// The SHA-256 of the API key, in hex.
    pub key_hash: String,
    scopes: Vec<Scope>,
}

/// The columns of `api_keys` that make a [`Principal`].
#[derive(Queryable, Selectable)]
#[diesel(table_name = api_keys)]
struct KeyRow {
    key_hash: String,
    tenant_id: TenantId,
    client_id: ClientId,
    scopes: String,
}

impl Principal {
    /// Builds a principal from a row of `api_keys`.
    fn from_row(row: KeyRow) -> Principal {
        let KeyRow {
            key_hash,
            tenant_id,
            client_id,
            scopes,
        } = row;
        Principal {
            tenant_id,
            client_id,
            key_hash,
            // A scope that this version doesn't know permits nothing.
            scopes: scopes.split(',').filter_map(Scope::from_text).collect(),
        }
    }

    #[cfg(test)]
    pub(crate) fn for_test(tenant_id: &str, client_id: &str) -> Principal {
        let tenant_id = TenantId::from(tenant_id);
        let client_id = ClientId::from(client_id);
        Principal {
            tenant_id,
            client_id,
            key_hash: String::new(),
            scopes: Vec::new(),
        }
    }

    /// Whether the key has `scope`.
    #[must_use]
    pub fn has_scope(&self, scope: Scope) -> bool {
        self.scopes.contains(&scope)
    }

    /// Fails with 403 `Forbidden` unless the key has `scope`.
    pub fn require(&self, scope: Scope) -> Result<(), Problem> {
        if self.has_scope(scope) {
            Ok(())
        } else {
            Err(missing_scope(scope))
        }
    }
}

/// Why a key cannot be issued or revoked.
#[derive(Debug, thiserror::Error)]
pub enum KeyError {
    /// The scope does not exist.
    #[error("unknown scope '{0}'; valid scopes: {known}", known = Scope::join(Scope::ALL, ", "))]
    UnknownScope(String),
    /// No scope was given.
    #[error("a key needs at least one scope; valid scopes: {known}", known = Scope::join(Scope::ALL, ", "))]
    NoScope,
    /// The tenant id or client id is invalid.
    #[error(
        "invalid ID '{0}': use 1 to 64 letters, digits, '.', '_' or '-', starting with a letter \
         or digit"
    )]
    InvalidId(String),
    /// The key does not exist, or is already revoked or expired.
    #[error("no valid key has the ID '{0}'; see 'key list'")]
    UnknownKey(String),
    /// The service itself uses the key.
    #[error("nothing was revoked, because nobody holds this key: {0}")]
    Internal(internal::Purpose),
    /// A database error.
    #[error(transparent)]
    Db(#[from] DbError),
}

/// Issues a key that never expires. See [`issue_for`].
pub fn issue(
    db: &mut Db,
    tenant_id: &TenantId,
    client_id: &ClientId,
    scopes: &[Scope],
) -> Result<String, KeyError> {
    issue_for(db, tenant_id, client_id, scopes, None)
}

/// Issues a key for a client, and creates the tenant and the client if necessary. The key expires
/// after `lifetime`, which must be at most 100 years. Returns the key, which cannot be retrieved
/// later.
///
/// # Errors
/// [`KeyError`] for an empty `scopes`, an invalid id or a database error. Nothing is created then.
pub fn issue_for(
    db: &mut Db,
    tenant_id: &TenantId,
    client_id: &ClientId,
    scopes: &[Scope],
    lifetime: Option<Duration>,
) -> Result<String, KeyError> {
    for id in [tenant_id.as_str(), client_id] {
        if !is_valid_id(id) {
            return Err(KeyError::InvalidId(id.to_owned()));
        }
    }
    if scopes.is_empty() {
        return Err(KeyError::NoScope);
    }
    let key = format!("{PREFIX}{}", secret()?);
    let key_hash = hash(&key);
    let ends_at = lifetime
        .map(|lifetime| Ok::<_, DbError>(db.now()? + lifetime))
        .transpose()?;
    store(db, &key_hash, tenant_id, client_id, scopes, ends_at)?;
    Ok(key)
}

/// Stores a key's hash, and creates its tenant and client if necessary.
fn store(
    db: &mut Db,
    key_hash: &str,
    tenant_id: &TenantId,
    client_id: &ClientId,
    scopes: &[Scope],
    ends_at: Option<db::Timestamp>,
) -> Result<(), DbError> {
    db.transaction(LOCK_WAIT, |db| {
        insert(db, key_hash, tenant_id, client_id, scopes, ends_at)
    })
}

/// Like [`store`], in the caller's transaction.
fn insert(
    db: &mut Db,
    key_hash: &str,
    tenant_id: &TenantId,
    client_id: &ClientId,
    scopes: &[Scope],
    ends_at: Option<db::Timestamp>,
) -> Result<(), DbError> {
    let key_row = (
        api_keys::key_hash.eq(key_hash),
        api_keys::key_id.eq(id_of(key_hash)),
        api_keys::tenant_id.eq(tenant_id),
        api_keys::client_id.eq(client_id),
        api_keys::scopes.eq(Scope::join(scopes, ",")),
        api_keys::revoked_at.eq(ends_at),
    );
    on_db!(&mut *db, |conn| diesel::insert_into(tenants::table)
        .values(tenants::tenant_id.eq(tenant_id))
        .on_conflict_do_nothing()
        .execute(conn))?;
    on_db!(&mut *db, |conn| diesel::insert_into(clients::table)
        .values((
            clients::tenant_id.eq(tenant_id),
            clients::client_id.eq(client_id)
        ))
        .on_conflict_do_nothing()
        .execute(conn))?;
    on_db!(db, |conn| diesel::insert_into(api_keys::table)
        .values(key_row)
        .execute(conn))?;
    Ok(())
}

/// Whether the tenant exists.
pub fn tenant_exists(db: &mut Db, tenant_id: &TenantId) -> Result<bool, DbError> {
    let found = on_db!(db, |conn| tenants::table
        .find(tenant_id)
        .select(tenants::tenant_id)
        .first::<String>(conn)
        .optional());
    Ok(found?.is_some())
}

/// The ids of all tenants, sorted.
pub fn tenants(db: &mut Db) -> Result<Vec<TenantId>, DbError> {
    Ok(on_db!(db, |conn| tenants::table
        .select(tenants::tenant_id)
        .order(tenants::tenant_id)
        .load(conn))?)
}

/// The length of a key id: the prefix of the hash that identifies a key in `key list` and `key
/// revoke`.
const KEY_ID_LENGTH: usize = 16;

/// The id of the key with this [`hash`]. It is no secret.
#[must_use]
pub fn id_of(key_hash: &str) -> &str {
    &key_hash[..KEY_ID_LENGTH]
}

/// The lock timeout for writes to keys and sessions.
const LOCK_WAIT: Duration = Duration::from_secs(5);

fn is_valid_id(id: &str) -> bool {
    id.len() <= 64
        && id.starts_with(|c: char| c.is_ascii_alphanumeric())
        && id
            .chars()
            .all(|c| c.is_ascii_alphanumeric() || "._-".contains(c))
}

/// 256 random bits, in hex.
fn secret() -> Result<String, DbError> {
    let mut secret = [0_u8; 32];
    getrandom::fill(&mut secret)
        .map_err(|error| DbError::Bug(format!("the random number generator failed: {error}")))?;
    Ok(hex::encode(secret))
}

/// The SHA-256 under which a key is stored, in hex.
#[must_use]
pub fn hash(key: &str) -> String {
    hex::encode(Sha256::digest(key))
}

/// The SQL condition for a usable key. `revoked_at` also holds a future expiry time. The separate
/// `is_revoked` flag keeps a revocation in force even if the clock is set back.
#[diesel::dsl::auto_type]
pub(crate) fn valid() -> _ {
    diesel::dsl::not(api_keys::is_revoked).and(
        api_keys::revoked_at
            .is_null()
            .or(api_keys::revoked_at.gt(Clock.nullable())),
    )
}

/// The owner of `key`, or `None` if the key is unknown, revoked or expired. Bypasses the [`cache`].
pub fn authenticate(db: &mut Db, key: &str) -> Result<Option<Principal>, DbError> {
    find_valid(db, &hash(key))
}

/// As [`authenticate`], by the key's hash. Comparing hashes leaks nothing useful through timing.
pub fn find_valid(db: &mut Db, key_hash: &str) -> Result<Option<Principal>, DbError> {
    let found = on_db!(db, |conn| api_keys::table
        .find(key_hash)
        .filter(valid())
        .select(KeyRow::as_select())
        .first(conn)
        .optional())?;
    Ok(found.map(Principal::from_row))
}

/// The `detail` of the 401 for an invalid API key.
pub(crate) const UNKNOWN_KEY: &str = "The API key is unknown, revoked or expired.";

fn missing_scope(scope: Scope) -> Problem {
    Problem::new(
        Code::Forbidden,
        format!("The API key lacks the scope '{scope}'."),
    )
}

/// The metadata of a key, as `key list` shows it. The key itself is never stored.
#[derive(Clone, Debug, Queryable)]
pub struct KeyInfo {
    /// The id to pass to [`revoke`].
    pub key_id: String,
    /// The tenant whose data the key gives access to.
    pub tenant_id: TenantId,
    /// The application that the key authenticates.
    pub client_id: ClientId,
    /// The scopes, separated by commas.
    pub scopes: String,
    /// When it was issued.
    pub created_at: db::Timestamp,
    /// When it was revoked or when it expires; `None` if neither applies.
    pub ends_at: Option<db::Timestamp>,
    /// When its last use was stored, which is up to a minute after the request.
    pub last_used_at: Option<db::Timestamp>,
    /// Whether it was revoked. `ends_at` cannot show that reliably, because the clock may have been
    /// ahead.
    pub is_revoked: bool,
}

/// All keys, including revoked ones, sorted by tenant, client and creation time.
pub fn list(db: &mut Db) -> Result<Vec<KeyInfo>, DbError> {
    let keys = on_db!(db, |conn| api_keys::table
        .order((
            api_keys::tenant_id,
            api_keys::client_id,
            api_keys::created_at
        ))
        .select((
            api_keys::key_id,
            api_keys::tenant_id,
            api_keys::client_id,
            api_keys::scopes,
            api_keys::created_at,
            api_keys::revoked_at,
            api_keys::last_used_at,
            api_keys::is_revoked,
        ))
        .load::<KeyInfo>(conn));
    Ok(keys?)
}

/// Revokes a key, and records that in the audit log as made with the CLI. Blocks for
/// [`cache::TTL`], so that no process accepts a request that begins after this returns, replays
/// included.
///
/// # Errors
/// [`KeyError::UnknownKey`] if no valid key has this id, and [`KeyError::Internal`].
pub fn revoke(db: &mut Db, key_id: &str) -> Result<(), KeyError> {
    if let Some(purpose) = internal::purpose(db, key_id)? {
        return Err(KeyError::Internal(purpose));
    }
    if !mark_revoked(db, key_id)? {
        return Err(KeyError::UnknownKey(key_id.to_owned()));
    }

    #[expect(
        clippy::disallowed_methods,
        reason = "the caches of other processes expire by time alone"
    )]
    std::thread::sleep(cache::TTL);
    Ok(())
}

/// Like [`revoke`], for any key and without waiting for a running process. Returns whether the key
/// was valid.
pub fn mark_revoked(db: &mut Db, key_id: &str) -> Result<bool, DbError> {
    let by_id = || api_keys::table.filter(api_keys::key_id.eq(key_id));
    db.transaction(LOCK_WAIT, |db| {
        let now = db.now()?;
        let owners: Vec<(TenantId, ClientId)> =
            on_db!(&mut *db, |conn| diesel::update(by_id().filter(valid()))
                .set((api_keys::revoked_at.eq(now), api_keys::is_revoked.eq(true)))
                .returning((api_keys::tenant_id, api_keys::client_id))
                .get_results(conn))?;

        // Flag an expired key too: if the clock is ahead, it would otherwise become valid again.
        on_db!(&mut *db, |conn| diesel::update(by_id())
            .set(api_keys::is_revoked.eq(true))
            .execute(conn))?;

        let detail = format!("key {key_id}");
        for (tenant_id, client_id) in &owners {
            let event = Event::of_command_line(tenant_id, Action::KeyRevoked, client_id, &detail);
            security::record(db, &event)?;
        }
        Ok(!owners.is_empty())
    })
}

/// Whether no tenant exists yet, as in a new database.
pub fn has_no_tenants(db: &mut Db) -> Result<bool, DbError> {
    let tenants: i64 = on_db!(db, |conn| tenants::table.count().get_result(conn))?;
    Ok(tenants == 0)
}
