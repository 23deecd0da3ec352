//! Emails to customers: send and read. The recipient and the text are never returned.

use actix_web::HttpResponse;
use actix_web::web::Data;
use serde::Serialize;
use serde_json::{Value, json};
use utoipa::ToSchema;

use super::annotations::errors::error_responses;
use super::annotations::examples::{
    OPERATION_ID, OPERATION_PATH, ORDER_ID, ORDER_PATH, TIMESTAMP, command_result,
};
use super::annotations::headers::IdempotencyHeaders;
use super::annotations::schemas::{self, SchemaFn, command_schemas, one_of, open_enum};
use super::http::error::ApiError;
use super::http::idempotent::{CommandResponse, Idempotent};
use super::http::reader::Reader;
use super::state::AppState;
use crate::access::api_key::Scope;
use crate::commands::send_message::SendMessage;
use crate::db;
use crate::id::MessageId;
use crate::idempotency::response::operation_path;
use crate::mail::message_path;
use crate::mail::template::{Locale, Template};
use crate::mail::{self, Status};
use crate::orders::rows::order::order_path;
use crate::problem::{Code, Links};

/// Email an order's customer
///
/// Renders a template with the order's current data and queues the email for delivery to
/// `customer.email`. To track the delivery, poll `links.operation`. If the tenant has no mail
/// server yet, the email stays queued.
///
/// If the mail server's response is lost, the service can't tell whether the email was sent, and
/// the operation becomes `unresolved`. In that case, only an operator can resend the email. A
/// resent email has the same `Message-ID` as the original.
#[utoipa::path(
    post,
    path = "/v1/messages",
    operation_id = "messagesSend",
    tag = "shop: emails",
    params(IdempotencyHeaders),
    request_body(
        content = SendMessage,
        examples(
            ("1-order-confirmation" = (
                summary = "Order confirmation",
                value = json!({"orderId": ORDER_ID, "template": "order-confirmation", "locale": "de"}),
            )),
            ("2-payment-received" = (
                summary = "Payment received",
                value = json!({"orderId": ORDER_ID, "template": "payment-received"}),
            )),
        ),
    ),
    responses(
        (status = 201, description = "Message queued.", body = MessageQueued, example = result_example),
        SendMessageErrors,
    ),
    security(("apiKey" = ["messages:write"])),
)]
pub(crate) async fn send_message(
    app: Data<AppState>,
    request: Idempotent<SendMessage>,
) -> Result<CommandResponse, ApiError> {
    request.submit(&app).await
}

/// Get a message
///
/// Returns the email's template and delivery status. To see the individual delivery attempts, get
/// the operation identified by `operationId`.
#[utoipa::path(
    get,
    path = "/v1/messages/{messageId}",
    operation_id = "messagesGet",
    tag = "shop: emails",
    params(("messageId" = String, Path, description = "The message ID.")),
    responses((status = 200, description = "The message.", body = MessageView, example = message_example), GetMessageErrors),
    security(("apiKey" = ["messages:read"])),
)]
pub(crate) async fn get_message(reader: Reader) -> Result<HttpResponse, ApiError> {
    reader.require(Scope::MessagesRead)?;
    let message = reader
        .find(
            mail::find,
            Code::MessageNotFound,
            "There is no message with this ID.",
        )
        .await?;
    Ok(HttpResponse::Ok().json(MessageView {
        links: Links::default()
            .with("self", message_path(&message.message_id))
            .with("order", order_path(&message.order_id))
            .with("operation", operation_path(&message.operation_id)),
        message_id: message.message_id.into(),
        status: message.status.as_str(),
        order_id: message.order_id.into(),
        template: message.template,
        locale: message.locale,
        operation_id: message.operation_id.into(),
        created_at: db::rfc3339(message.created_at),
        updated_at: db::rfc3339(message.updated_at),
    }))
}

command_schemas! {
    SendMessage => MessageQueued("messageId");
}

error_responses! {
    SendMessageErrors = Command + [OrderNotFound, OrderClosed, NoRecipient, NothingPaid];
    GetMessageErrors = Read + [Forbidden, MalformedRequest, MessageNotFound];
}

/// A message to a customer.
#[derive(Serialize, ToSchema)]
#[serde(rename_all = "camelCase")]
#[schema(as = Message)]
struct MessageView {
    /// The message ID.
    message_id: String,
    #[schema(schema_with = STATUS)]
    status: &'static str,
    /// The order ID.
    order_id: String,
    #[schema(schema_with = TEMPLATE)]
    template: String,
    #[schema(schema_with = LOCALE)]
    locale: String,
    /// The operation that tracks delivery.
    operation_id: String,
    /// When the message was queued, in UTC.
    #[schema(format = DateTime)]
    created_at: String,
    /// When the status last changed, in UTC.
    #[schema(format = DateTime)]
    updated_at: String,
    #[schema(schema_with = LINKS)]
    links: Links,
}

const STATUS: SchemaFn = || {
    let doc = "The delivery status. `sent` means that the mail server accepted the email, and \
               `unresolved` means that the outcome is unknown.";
    one_of(Status::TEXTS, doc)
};
const TEMPLATE: SchemaFn = || open_enum(Template::TEXTS, "The template.");
const LOCALE: SchemaFn = || open_enum(Locale::TEXTS, "The language.");
const LINKS: SchemaFn = || schemas::links(&["self", "order", "operation"]);

const EXAMPLE_ID: &MessageId = &MessageId::from_static("msg_019adb5a34c27f10b6c9f1b0d5a1e9c4");

fn result_example() -> Value {
    command_result(
        "processing",
        "messageId",
        EXAMPLE_ID,
        &message_path(EXAMPLE_ID),
    )
}

fn message_example() -> Value {
    json!({
        "messageId": EXAMPLE_ID,
        "status": "sent",
        "orderId": ORDER_ID,
        "template": "order-confirmation",
        "locale": "de",
        "operationId": OPERATION_ID,
        "createdAt": TIMESTAMP,
        "updatedAt": TIMESTAMP,
        "links": { "self": message_path(EXAMPLE_ID), "order": ORDER_PATH, "operation": OPERATION_PATH },
    })
}
