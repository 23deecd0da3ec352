//! The status of an operation after its command has committed. The relay, a person or another command changes the status until it is
//! final.

use diesel::prelude::*;

use super::Retention;
use crate::db::schema::operations;
use crate::db::{self, Db, DbError};
use crate::problem::Code;
use crate::{on_db, text_enum};

text_enum! {
    /// How far a command has come.
    pub enum Status {
        /// It goes on by itself.
        Processing = "processing",
        /// What the command wanted has happened. Final.
        Succeeded = "succeeded",
        /// It has not. Final.
        Failed = "failed",
        /// It needs a person.
        Unresolved = "unresolved",
    }
}

impl Status {
    /// Whether it never changes any more.
    #[must_use]
    pub fn is_final(self) -> bool {
        match self {
            Status::Succeeded | Status::Failed => true,
            Status::Processing | Status::Unresolved => false,
        }
    }
}

/// Hides forgotten operations, even before the cleaner deletes them.
#[diesel::dsl::auto_type]
pub(crate) fn remembered() -> _ {
    operations::remember_until.is_null().or(operations::remember_until.gt(db::Clock.nullable()))
}

/// Updates those of `operation_ids` that are not final, with the reason why they failed. The windows of their keys begin when they become
/// final.
pub fn update(
    db: &mut Db,
    (tenant_id, operation_ids): (&str, &[String]),
    (status, error): (Status, Option<Code>),
    retention: Retention,
    now: db::Timestamp,
) -> Result<(), DbError> {
    if operation_ids.is_empty() {
        return Ok(());
    }
    let until = |window| status.is_final().then(|| now + window);
    on_db!(db, conn => diesel::update(operations::table
        .filter(operations::tenant_id.eq(tenant_id))
        .filter(operations::operation_id.eq_any(operation_ids))
        .filter(operations::completed_at.is_null()))
        .set((
            operations::status.eq(status),
            operations::error.eq(error.map(|code| code.entry().name)),
            operations::updated_at.eq(now),
            operations::completed_at.eq(status.is_final().then_some(now)),
            operations::replay_until.eq(until(retention.replay_window)),
            operations::remember_until.eq(until(retention.key_memory)),
        ))
        .execute(conn))?;
    Ok(())
}
