//! An operation as the API returns it, and as a shop is told of it.

use serde::Serialize;

use super::delivery::{Delivery, ErpDelivery, MessageDelivery};
use super::stored::StoredOperation;
use crate::db;
use crate::id::MessageId;
use crate::idempotency::response::operation_path;
use crate::mail::message_path;
use crate::orders::rows::order::order_path;
use crate::problem::Links;

/// The progress of a command. Its schema in the OpenAPI spec describes each field.
#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
pub(crate) struct OperationView {
    operation_id: String,
    command: String,
    status: &'static str,
    #[serde(skip_serializing_if = "Option::is_none")]
    order_id: Option<String>,
    created_at: String,
    updated_at: String,
    completed_at: Option<String>,
    expires_at: Option<String>,
    erp: Option<ErpDelivery>,
    #[serde(skip_serializing_if = "Option::is_none")]
    mail: Option<MessageDelivery>,
    #[serde(skip_serializing_if = "Option::is_none")]
    shop: Option<MessageDelivery>,
    error: Option<String>,
    links: Links,
}

impl From<StoredOperation> for OperationView {
    fn from(StoredOperation { row, delivery }: StoredOperation) -> OperationView {
        // A final operation can have a message that was never attempted, if its tenant had no ERP.
        // Hide that message.
        let delivery =
            delivery.filter(|delivery| !row.status.is_final() || !delivery.is_untouched());
        let (erp, mail, shop) = match delivery {
            Some(Delivery::Erp(erp)) => (Some(erp), None, None),
            Some(Delivery::Mail(mail)) => (None, Some(mail), None),
            Some(Delivery::Shop(shop)) => (None, None, Some(shop)),
            None => (None, None, None),
        };

        let mut links = Links::default().with("self", operation_path(&row.operation_id));
        if let Some(order_id) = &row.order_id {
            links = links.with("order", order_path(order_id));
        }
        if let Some(resource) = row.resource {
            links = links.with("result", resource);
        }
        if let Some(mail) = &mail {
            let message_id = MessageId::from(&mail.message_id);
            links = links.with("message", message_path(&message_id));
        }

        OperationView {
            operation_id: row.operation_id.into(),
            command: row.command,
            status: row.status.as_str(),
            order_id: row.order_id.map(String::from),
            created_at: db::rfc3339(row.created_at),
            updated_at: db::rfc3339(row.updated_at),
            completed_at: row.completed_at.map(db::rfc3339),
            expires_at: row.replay_until.map(db::rfc3339),
            erp,
            mail,
            shop,
            error: row.error,
            links,
        }
    }
}
