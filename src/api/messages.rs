//! `GET /v1/messages/{messageId}`: a message to a customer, and how far it is. To whom it goes and what it says is not told.

use actix_web::HttpResponse;
use serde::Serialize;
use utoipa::ToSchema;

use super::document::schemas::{self, Shown, one_of};
use super::read::{Access, Read, Reader};
use crate::commands::send_message::message_path;
use crate::db;
use crate::idempotency::response::operation_path;
use crate::message::template::{Locale, Template};
use crate::message::{self, Status};
use crate::order::rows::order_path;
use crate::problem::{Code, Links, Problem};

/// `GET /v1/messages/{messageId}`.
pub static GET: Read = Read {
    path: "/v1/messages/{messageId}",
    route: |read| read.to(get),
    name: "messagesGet",
    tag: "messages",
    access: Access::Scope("messages:read"),
    summary: "Read a message",
    description: "Which message it is and how far it is. The attempts to send it are told by its operation.",
    query: &[],
    headers: &[],
    answer: |schemas| schemas.of::<View>(),
    example: || {
        r#"{"messageId":"msg_019adb5a34c27f10b6c9f1b0d5a1e9c4","status":"sent",
        "orderId":"ord_019adb5a34c27f10b6c9f1b0d5a1e9c4","template":"order-confirmation","locale":"de",
        "operationId":"op_6f1d0c5be3a94d7f8a2b4c6d8e0f1a2b","createdAt":"2026-12-02T08:15:31.402Z",
        "updatedAt":"2026-12-02T08:15:32.001Z",
        "links":{"self":"/v1/messages/msg_019adb5a34c27f10b6c9f1b0d5a1e9c4",
        "order":"/v1/orders/ord_019adb5a34c27f10b6c9f1b0d5a1e9c4",
        "operation":"/v1/operations/op_6f1d0c5be3a94d7f8a2b4c6d8e0f1a2b"}}"#
            .to_owned()
    },
    problems: &[Code::MessageNotFound],
};

/// A message to a customer.
#[derive(Serialize, ToSchema)]
#[serde(rename_all = "camelCase")]
#[schema(as = Message)]
struct View {
    /// The id of the message.
    message_id: String,
    #[schema(schema_with = STATUS)]
    status: &'static str,
    /// The order that it is about.
    order_id: String,
    #[schema(schema_with = TEMPLATE)]
    template: String,
    #[schema(schema_with = LOCALE)]
    locale: String,
    /// The operation that goes on with it.
    operation_id: String,
    /// When it was asked for, in UTC.
    #[schema(format = DateTime)]
    created_at: String,
    /// When its status changed last, in UTC.
    #[schema(format = DateTime)]
    updated_at: String,
    #[schema(schema_with = LINKS)]
    links: Links,
}

const STATUS: Shown = || {
    let doc =
        "How far it is. `sent`: the mail server has taken it. `unresolved`: a person has to look whether it was sent.";
    one_of(Status::TEXTS, doc)
};
const TEMPLATE: Shown = || one_of(Template::TEXTS, "What it says.");
const LOCALE: Shown = || one_of(Locale::TEXTS, "In which language.");
const LINKS: Shown = || schemas::links(&["self", "order", "operation"]);

async fn get(reader: Reader) -> Result<HttpResponse, Problem> {
    let message = reader.find(message::find, Code::MessageNotFound, "There is no message with this id.").await?;
    Ok(HttpResponse::Ok().json(View {
        links: Links::default()
            .with("self", message_path(&message.message_id))
            .with("order", order_path(&message.order_id))
            .with("operation", operation_path(&message.operation_id)),
        message_id: message.message_id,
        status: message.status.as_str(),
        order_id: message.order_id,
        template: message.template,
        locale: message.locale,
        operation_id: message.operation_id,
        created_at: db::rfc3339(message.created_at),
        updated_at: db::rfc3339(message.updated_at),
    }))
}
