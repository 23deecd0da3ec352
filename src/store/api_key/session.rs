//! Browser sessions at the desk. The browser holds a random token; the database stores its SHA-256
//! and the API key that the operator signed in with. Every request checks that key, so a revocation
//! takes effect immediately.

use std::time::Duration;

use diesel::prelude::*;

use super::{KeyRow, LOCK_WAIT, Principal, hash, secret, valid};
use crate::db::schema::{api_keys, desk_sessions};
use crate::db::{Clock, Db, DbError};
use crate::on_db;

/// The lifetime of a session: a long working day.
pub const LIFETIME: Duration = Duration::from_hours(12);

/// Starts a session for an API key, and deletes expired sessions. Returns the token, which cannot
/// be retrieved later.
pub fn begin(db: &mut Db, key_hash: &str) -> Result<String, DbError> {
    let token = secret()?;
    db.transaction(LOCK_WAIT, |db| {
        on_db!(&mut *db, conn => diesel::delete(desk_sessions::table.filter(desk_sessions::expires_at.le(Clock)))
            .execute(conn))?;
        let row = (
            desk_sessions::token_hash.eq(hash(&token)),
            desk_sessions::key_hash.eq(key_hash),
            desk_sessions::expires_at.eq(db.now()? + LIFETIME),
        );
        on_db!(db, conn => diesel::insert_into(desk_sessions::table).values(row).execute(conn))?;
        Ok(())
    })?;
    Ok(token)
}

/// The owner of a session, or `None` if the token is unknown or expired, or its API key is no
/// longer valid.
pub fn owner(db: &mut Db, token: &str) -> Result<Option<Principal>, DbError> {
    // A later expiry was set by a clock that was ahead. The margin tolerates a small correction.
    let latest = db.now()? + 2 * LIFETIME;
    let found = on_db!(db, conn => desk_sessions::table
        .inner_join(api_keys::table.on(api_keys::key_hash.eq(desk_sessions::key_hash)))
        .filter(desk_sessions::token_hash.eq(hash(token)))
        .filter(desk_sessions::expires_at.gt(Clock).and(desk_sessions::expires_at.lt(latest)))
        .filter(valid())
        .select(KeyRow::as_select())
        .first(conn)
        .optional())?;
    Ok(found.map(Principal::from_row))
}

/// Ends a session.
pub fn end(db: &mut Db, token: &str) -> Result<(), DbError> {
    on_db!(db, conn => diesel::delete(desk_sessions::table.find(hash(token))).execute(conn))?;
    Ok(())
}
