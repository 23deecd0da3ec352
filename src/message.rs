//! Messages to customers: which of them were asked for, and how far each is. What a message says is made by [`template`] when it
//! is asked for; the text and the address are kept with the message on its way out, and nowhere else.

use diesel::prelude::*;

use crate::db::schema::messages;
use crate::db::{self, Db, DbError};
use crate::{on_db, text_enum};

pub mod template;

pub use model::recipient;

text_enum! {
    /// How far a message is.
    pub enum Status {
        /// It waits for the mail server, or is on its way to it.
        Processing = "processing",
        /// A person has to look whether it was sent.
        Unresolved = "unresolved",
        /// The mail server has taken it. Final.
        Sent = "sent",
        /// It was refused, or given up. Final.
        Failed = "failed",
    }
}

/// A message as it is stored.
#[derive(Clone, Debug, Queryable, Selectable, Insertable)]
#[diesel(table_name = messages)]
pub struct Message {
    /// The tenant whose customer it is for.
    pub tenant_id: String,
    /// Its name, the one of the message on its way out.
    pub message_id: String,
    /// The order that it is about.
    pub order_id: String,
    /// The application that asked for it.
    pub client_id: String,
    /// The operation that goes on with it.
    pub operation_id: String,
    /// Which text.
    pub template: String,
    /// In which language.
    pub locale: String,
    /// How far it is.
    pub status: Status,
    /// When it was asked for.
    pub created_at: db::Timestamp,
    /// When its status changed last.
    pub updated_at: db::Timestamp,
}

/// Writes a message down.
pub fn insert(db: &mut Db, message: &Message) -> Result<(), DbError> {
    on_db!(db, conn => diesel::insert_into(messages::table).values(message).execute(conn))?;
    Ok(())
}

/// Sets how far a message is.
pub fn set_status(
    db: &mut Db,
    (tenant_id, message_id): (&str, &str),
    status: Status,
    now: db::Timestamp,
) -> Result<(), DbError> {
    on_db!(db, conn => diesel::update(messages::table.find((tenant_id, message_id)))
        .set((messages::status.eq(status), messages::updated_at.eq(now)))
        .execute(conn))?;
    Ok(())
}

/// The message of this id.
pub fn find(db: &mut Db, tenant_id: &str, message_id: &str) -> Result<Option<Message>, DbError> {
    let found = on_db!(db, conn => messages::table
        .find((tenant_id, message_id))
        .select(Message::as_select())
        .first(conn)
        .optional());
    Ok(found?)
}
