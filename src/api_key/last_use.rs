//! The day on which each key was last used, so that an operator finds the keys that nobody needs any more. No request waits for
//! it: a process collects the keys that it meets, and writes them down once a minute. A key is written at most once a day.

use std::collections::HashSet;
use std::sync::{Mutex, PoisonError};

use diesel::prelude::*;

use super::{Principal, valid};
use crate::db::schema::api_keys;
use crate::db::{Db, DbError};
use crate::on_db;

/// The keys that were used since they were last written down, by their stored names.
#[derive(Debug, Default)]
pub struct UsedKeys(Mutex<HashSet<String>>);

impl UsedKeys {
    /// Remembers that a key was used.
    pub fn remember(&self, principal: &Principal) {
        let mut used = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        if !used.contains(&principal.key_hash) {
            used.insert(principal.key_hash.clone());
        }
    }

    /// Hands over the keys, and begins anew.
    #[must_use]
    pub fn take(&self) -> Vec<String> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner).drain().collect()
    }
}

/// Writes down that these keys were used today.
///
/// # Errors
/// A [`DbError`] of the statements. The keys that are still in use are met again.
pub fn write(db: &mut Db, used: &[String]) -> Result<(), DbError> {
    let today = db.now()?.date();
    on_db!(db, conn => diesel::update(api_keys::table
        .filter(api_keys::key_hash.eq_any(used))
        .filter(api_keys::last_used_on.is_null().or(api_keys::last_used_on.lt(today)))
        .filter(valid()))
        .set(api_keys::last_used_on.eq(today))
        .execute(conn))?;
    Ok(())
}
