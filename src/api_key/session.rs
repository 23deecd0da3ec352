//! A person who signed in with an API key, for as long as a browser is known. The browser keeps a random token, the database its
//! SHA-256 and the key that it stands for. The key is asked for with every request, so that its revocation holds at once.

use std::time::Duration;

use diesel::prelude::*;

use super::{LOCK_WAIT, Principal, hash, secret, valid};
use crate::db::schema::{api_keys, desk_sessions};
use crate::db::{Clock, Db, DbError};
use crate::on_db;

/// How long a person stays signed in: a long working day.
pub const LASTS: Duration = Duration::from_hours(12);

/// Begins a session of the owner of a key, and returns its token: this is the only moment at which it exists outside the browser.
/// Sessions that are over go on the way.
pub fn begin(db: &mut Db, key_hash: &str) -> Result<String, DbError> {
    let token = secret()?;
    db.transaction(LOCK_WAIT, |db| {
        on_db!(&mut *db, conn => diesel::delete(desk_sessions::table.filter(desk_sessions::expires_at.le(Clock)))
            .execute(conn))?;
        let row = (
            desk_sessions::token_hash.eq(hash(&token)),
            desk_sessions::key_hash.eq(key_hash),
            desk_sessions::expires_at.eq(db.now()? + LASTS),
        );
        on_db!(db, conn => diesel::insert_into(desk_sessions::table).values(row).execute(conn))?;
        Ok(())
    })?;
    Ok(token)
}

/// Whose session a token is; nobody's when it is unknown or over, or when the key is not valid any more.
pub fn owner(db: &mut Db, token: &str) -> Result<Option<Principal>, DbError> {
    // A later end was set by a clock that was ahead. A small step back signs nobody out.
    let latest = db.now()? + 2 * LASTS;
    let found = on_db!(db, conn => desk_sessions::table
        .inner_join(api_keys::table.on(api_keys::key_hash.eq(desk_sessions::key_hash)))
        .filter(desk_sessions::token_hash.eq(hash(token)))
        .filter(desk_sessions::expires_at.gt(Clock).and(desk_sessions::expires_at.lt(latest)))
        .filter(valid())
        .select((api_keys::key_hash, api_keys::tenant_id, api_keys::client_id, api_keys::scopes))
        .first(conn)
        .optional())?;
    Ok(found.map(Principal::from_row))
}

/// Ends a session.
pub fn end(db: &mut Db, token: &str) -> Result<(), DbError> {
    on_db!(db, conn => diesel::delete(desk_sessions::table.find(hash(token))).execute(conn))?;
    Ok(())
}
