//! The schema of an [`OperationView`], which is built below the API because webhooks have it too.

use serde_json::{Value, json};
use utoipa::openapi::schema::{
    ArrayBuilder, KnownFormat, ObjectBuilder, OneOfBuilder, SchemaFormat, SchemaType, Type,
};

use crate::api::annotations::examples::{
    OPERATION_ID, OPERATION_PATH, ORDER_ID, ORDER_PATH, TIMESTAMP,
};
use crate::api::annotations::schemas::{
    SchemaFn, Schemas, impl_schema, links, nullable_text, object, one_of, open_enum,
    open_enum_or_null, text, timestamp,
};
use crate::connections::connection::outcome::Outcome;
use crate::idempotency::operation::Status;
use crate::orders::progress::delivery::Progress;
use crate::orders::progress::view::OperationView;

impl_schema!(OperationView, "Operation", operation);

fn operation(schemas: &mut Schemas) -> ObjectBuilder {
    let id = "The operation ID, derived from the tenant, client, command and idempotency key.";
    let status = "The operation's status. `succeeded` and `failed` are final. `unresolved` means \
                  that an operator needs to step in.";
    let expires_at = "When the stored response expires, or `null` until the operation is final.";
    let erp = OneOfBuilder::new()
        .item(ObjectBuilder::new().schema_type(Type::Null))
        .item(schemas.named("Delivery", erp_delivery))
        .description(Some(
            "Delivery to the ERP, or `null` if the command sends nothing there.",
        ));
    let result = "What the command has created or changed, such as the payment. Absent if the \
                  command was rejected.";
    let links = links(&["self"]).property("result", text(result).pattern(Some("^/")));

    let message = schemas.named("MessageDelivery", message_delivery);
    let message = |description: &str| {
        let mut reference = message.clone();
        description.clone_into(&mut reference.description);
        reference
    };

    let fields = [
        ("operationId", text(id).into()),
        (
            "command",
            text("The command, such as `orders.create`.").into(),
        ),
        ("status", one_of(Status::TEXTS, status).into()),
        (
            "createdAt",
            timestamp("When the command was executed.").into(),
        ),
        (
            "updatedAt",
            timestamp("When the operation last changed.").into(),
        ),
        (
            "completedAt",
            nullable_time("When the operation became final.").into(),
        ),
        ("expiresAt", nullable_time(expires_at).into()),
        ("erp", erp.into()),
        (
            "error",
            nullable_text("The error code, if the operation failed.").into(),
        ),
        ("links", links.into()),
    ];
    object("The progress of a command.", fields)
        .property("orderId", text("The ID of the related order, if any."))
        .property(
            "mail",
            message("Delivery to the mail server. Present only for an email."),
        )
        .property(
            "shop",
            message("Delivery to the shop. Present only if a shop is notified."),
        )
}

fn erp_delivery(schemas: &mut Schemas) -> ObjectBuilder {
    let reference = "The permanent reference under which the ERP stores the order.";
    let erp_reference = "The ERP's order number, if it returned one.";

    delivery(schemas, "The delivery of a message to the ERP.")
        .property("reference", text(reference))
        .required("reference")
        .property("erpReference", nullable_text(erp_reference))
        .required("erpReference")
}

fn message_delivery(schemas: &mut Schemas) -> ObjectBuilder {
    let id = "The message ID. It's used as the local part of an email's `Message-ID` and as the \
              `webhook-id` sent to a shop.";

    delivery(
        schemas,
        "The delivery of a message to the customer or the shop.",
    )
    .property("messageId", text(id))
    .required("messageId")
}

/// The fields that a delivery has whatever its destination.
fn delivery(schemas: &mut Schemas, description: &str) -> ObjectBuilder {
    let next = "When the next attempt is due, including any delay caused by an open circuit \
                breaker. `null` unless the message is queued.";
    let attempts = ArrayBuilder::new()
        .items(schemas.named("Attempt", |_| attempt()))
        .description(Some(
            "The last 100 attempts, oldest first. A page of operations includes at most 500 \
             attempts in total.",
        ));

    let fields = [
        (
            "state",
            open_enum(Progress::TEXTS, "The delivery state.").into(),
        ),
        ("nextAttemptAt", nullable_time(next).into()),
        ("attempts", attempts.into()),
    ];
    object(description, fields)
}

fn attempt() -> ObjectBuilder {
    let number = ObjectBuilder::new()
        .schema_type(Type::Integer)
        .format(Some(SchemaFormat::KnownFormat(KnownFormat::Int32)))
        .description(Some("The attempt number, starting at 1."));
    let ended_at = "When the attempt ended, or `null` while it is in progress.";
    let detail = "A human-readable description, including any reason that the receiver gave.";

    let fields = [
        ("number", number.into()),
        ("startedAt", timestamp("When the attempt started.").into()),
        ("endedAt", nullable_time(ended_at).into()),
        ("outcome", OUTCOME().into()),
        ("detail", nullable_text(detail).into()),
    ];
    object(
        "One attempt to deliver a message to the ERP, the mail server or a shop.",
        fields,
    )
}

pub(crate) const OUTCOME: SchemaFn = || {
    open_enum_or_null(
        Outcome::TEXTS,
        "The outcome, or `null` while the attempt is in progress.",
    )
};

fn nullable_time(doc: &str) -> ObjectBuilder {
    timestamp(doc).schema_type(SchemaType::from_iter([Type::String, Type::Null]))
}

pub(crate) fn operation_example() -> Value {
    json!({
        "operationId": OPERATION_ID,
        "command": "orders.create",
        "status": "succeeded",
        "orderId": ORDER_ID,
        "createdAt": TIMESTAMP,
        "updatedAt": "2026-12-02T08:15:32.001Z",
        "completedAt": "2026-12-02T08:15:32.001Z",
        "expiresAt": "2026-12-09T08:15:32.001Z",
        "erp": {
            "state": "delivered",
            "reference": "web/48211",
            "erpReference": "SO-1042",
            "nextAttemptAt": null,
            "attempts": [{
                "number": 1,
                "startedAt": TIMESTAMP,
                "endedAt": "2026-12-02T08:15:32.001Z",
                "outcome": "delivered",
                "detail": "accepted by the ERP",
            }],
        },
        "error": null,
        "links": { "self": OPERATION_PATH, "order": ORDER_PATH, "result": ORDER_PATH },
    })
}
