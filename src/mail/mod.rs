//! Mails to customers and their status. [`template`] renders a mail when it is requested; its text
//! and recipient are stored only in the outbox message.

use diesel::prelude::*;

use crate::db::schema::messages;
use crate::db::{self, Db, DbError};
use crate::id::{ClientId, MessageId, OperationId, OrderId, TenantId};
use crate::{on_db, text_enum};

pub(crate) mod template;

pub(crate) use model::recipient;

text_enum! {
    /// The delivery status of a mail.
    pub enum Status {
        /// Queued, or being sent.
        Processing = "processing",
        /// An operator has to check whether it was sent.
        Unresolved = "unresolved",
        /// The mail server accepted it. Final.
        Sent = "sent",
        /// Rejected by the mail server, or abandoned. Final.
        Failed = "failed",
    }
}

/// A row of `messages`.
#[derive(Clone, Debug, Queryable, Selectable, Insertable)]
#[diesel(table_name = messages)]
#[expect(
    clippy::struct_field_names,
    reason = "the fields are named after the columns"
)]
pub(crate) struct Message {
    /// The tenant that owns it.
    pub tenant_id: TenantId,
    /// Its id, which is also that of its outbox message.
    pub message_id: MessageId,
    /// The order that it is about.
    pub order_id: OrderId,
    /// The client that requested it.
    pub client_id: ClientId,
    /// The operation that tracks its delivery.
    pub operation_id: OperationId,
    /// The template name.
    pub template: String,
    /// The language.
    pub locale: String,
    /// Its delivery status.
    pub status: Status,
    /// When it was requested.
    pub created_at: db::Timestamp,
    /// When its status last changed.
    pub updated_at: db::Timestamp,
}

/// Inserts a message.
pub(crate) fn insert(db: &mut Db, message: &Message) -> Result<(), DbError> {
    on_db!(db, |conn| diesel::insert_into(messages::table)
        .values(message)
        .execute(conn))?;
    Ok(())
}

/// Updates a message's status.
pub(crate) fn set_status(
    db: &mut Db,
    tenant_id: &TenantId,
    message_id: &MessageId,
    status: Status,
    now: db::Timestamp,
) -> Result<(), DbError> {
    on_db!(db, |conn| diesel::update(
        messages::table.find((tenant_id, message_id))
    )
    .set((messages::status.eq(status), messages::updated_at.eq(now)))
    .execute(conn))?;
    Ok(())
}

/// Finds a message by id.
pub(crate) fn find(
    db: &mut Db,
    tenant_id: &TenantId,
    message_id: &MessageId,
) -> Result<Option<Message>, DbError> {
    let found = on_db!(db, |conn| messages::table
        .find((tenant_id, message_id))
        .select(Message::as_select())
        .first(conn)
        .optional());
    Ok(found?)
}

/// The path of a message.
#[must_use]
pub(crate) fn message_path(message_id: &MessageId) -> String {
    format!("/v1/messages/{message_id}")
}
