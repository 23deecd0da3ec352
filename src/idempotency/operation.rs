//! The status of an operation after its command has committed. The relay, an operator or a later
//! command [updates](crate::orders::progress::update) it until it is final.

use diesel::prelude::*;

use crate::db::schema::operations;
use crate::{db, text_enum};

text_enum! {
    /// The progress of a command.
    pub enum Status {
        /// Its outbox message is being delivered.
        Processing = "processing",
        /// The command took effect, and its message, if any, was delivered. Final.
        Succeeded = "succeeded",
        /// The command or its message was rejected, withdrawn or abandoned. Final.
        Failed = "failed",
        /// It needs an operator.
        Unresolved = "unresolved",
    }
}

impl Status {
    /// Whether the status can no longer change.
    #[must_use]
    pub fn is_final(self) -> bool {
        match self {
            Status::Succeeded | Status::Failed => true,
            Status::Processing | Status::Unresolved => false,
        }
    }
}

/// The SQL condition for an operation within its key retention. It hides expired operations even
/// before the retention job deletes them.
#[diesel::dsl::auto_type(no_type_alias)]
#[must_use]
pub fn retained() -> _ {
    operations::retain_until
        .is_null()
        .or(operations::retain_until.gt(db::Clock.nullable()))
}
