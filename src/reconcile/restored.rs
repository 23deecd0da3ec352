//! After a restore the database is older than what it talks to: a message that waits in it may have arrived long ago.

use diesel::prelude::*;

use crate::connection::outcome::Outcome;
use crate::db::schema::{connections, outbox};
use crate::db::{self, Db, DbError};
use crate::on_db;
use crate::outbox::State;

/// Marks every open message of a tenant as one that may have arrived. So a relay looks before it sends, and where nobody can
/// look a person decides. Returns how many there are. The connections remember the restore, for the orders that shops send again.
pub fn doubt_all(db: &mut Db, tenant_id: &str, now: db::Timestamp) -> Result<usize, DbError> {
    on_db!(&mut *db, conn => diesel::update(connections::table.filter(connections::tenant_id.eq(tenant_id)))
        .set(connections::restored_at.eq(now))
        .execute(conn))?;
    let marked = on_db!(db, conn => diesel::update(outbox::table
        .filter(outbox::tenant_id.eq(tenant_id))
        .filter(outbox::state.eq_any(State::open())))
        .set((
            outbox::unknown_since.eq(now),
            outbox::last_outcome.eq(Outcome::Unknown),
            // Who allowed to send again did not know of this.
            outbox::resend_asked.eq(0),
        ))
        .execute(conn));
    Ok(marked?)
}
