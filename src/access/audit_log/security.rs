//! The security events of the audit log: sign-ins, exports, and changes of keys, people and
//! connections. An erasure is recorded as a decision about its order.

use uuid::Uuid;

use super::Entry;
use crate::db::{Db, DbError};
use crate::id::{ClientId, TenantId};

/// The target of every security event, where a decision has the id of what it is about.
pub const TARGET: &str = "security";

/// The author of an entry that a CLI command has made.
pub const COMMAND_LINE: &ClientId = &ClientId::from_static("command line");

model::token_enum! {
    /// What has happened. The texts are stored.
    pub enum Action {
        /// A session has begun at the desk. The subject is the way of signing in.
        SignedIn = "sign in",
        /// The download of a file has begun. The subject is the file's name.
        Exported = "export",
        /// An API key was issued. The subject is its client.
        KeyAdded = "add key",
        /// An API key was revoked. The subject is its client.
        KeyRevoked = "revoke key",
        /// A person was granted access. The subject is the person's name.
        PersonAdded = "add person",
        /// A person's access was removed. The subject is the person's name.
        PersonRemoved = "remove person",
        /// A connection was created or changed. The subject is its id, such as `erp`.
        ConnectionChanged = "change connection",
        /// Products were created in the ERP. The subject is the code of one, or their number.
        ProductsCreated = "create products",
    }
}

/// A security event. Its texts must hold no secret and no customer's data, because entries are
/// never deleted and every viewer of the desk reads them.
#[derive(Clone, Copy, Debug)]
pub struct Event<'a> {
    /// The tenant whose audit log gets the entry.
    pub tenant_id: &'a TenantId,
    /// The client, or `COMMAND_LINE`.
    pub who: &'a ClientId,
    /// What has happened.
    pub action: Action,
    /// What it has happened to; see [`Action`].
    pub subject: &'a str,
    /// A phrase for the reader, such as the scopes of a key.
    pub detail: &'a str,
    /// The W3C trace of the request. A CLI command has none.
    pub trace_id: Option<&'a str>,
}

impl<'a> Event<'a> {
    /// An event that a CLI command has caused.
    #[must_use]
    pub fn of_command_line(
        tenant_id: &'a TenantId,
        action: Action,
        subject: &'a str,
        detail: &'a str,
    ) -> Event<'a> {
        Event {
            tenant_id,
            who: COMMAND_LINE,
            action,
            subject,
            detail,
            trace_id: None,
        }
    }
}

/// Records a security event, in the caller's transaction if there is one.
pub fn record(db: &mut Db, event: &Event<'_>) -> Result<(), DbError> {
    let id = Uuid::now_v7().simple().to_string();
    let entry = Entry {
        tenant_id: event.tenant_id,
        decision_id: &format!("security_{id}"),
        target: TARGET,
        order: None,
        who: event.who,
        decision: event.action.as_str(),
        erp_reference: Some(event.subject),
        reason: Some(event.detail),
        trace_id: event.trace_id.unwrap_or(&id),
        now: db.now()?,
    };
    super::record(db, &entry)
}
