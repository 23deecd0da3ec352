//! The `webhooks` section of the spec: the events that the service sends to an ERP or a shop.

use model::order::Order;
use utoipa::openapi::path::{HttpMethod, Operation, OperationBuilder, Parameter, PathsBuilder};
use utoipa::openapi::request_body::RequestBodyBuilder;
use utoipa::openapi::schema::{ArrayBuilder, ObjectBuilder, Type};
use utoipa::openapi::security::SecurityRequirement;
use utoipa::openapi::{Content, PathItem, Paths, Ref, Required, Response};

use crate::api::annotations::headers::request_header;
use crate::api::annotations::schemas::{Schemas, nullable_text, object, one_of, text, timestamp};
use crate::api::refunds::{CREDITED_AMOUNT, REPAID_AMOUNT};
use crate::body::{Body, Object};
use crate::store::order::Fulfilment;
use crate::store::payment::Payment;
use crate::store::refund::{Refund, RefundedLine};
use crate::store::shipment::Shipment;

const DELIVERY: &str = "Signed according to [Standard Webhooks](https://www.standardwebhooks.com). Every attempt sends \
    the same body and `webhook-id`. After a lost response, the connection's `--unknown-outcome` option decides whether \
    the service looks the event up, resends it, or waits for an operator.";

/// What the receiver's status code means to the service.
const RESPONSES: [(&str, &str); 6] = [
    (
        "2XX",
        "Accepted. An ERP may return `{\"erpReference\": \"…\"}`. An HTML body counts as an unknown outcome.",
    ),
    (
        "401",
        "Invalid signature or timestamp. The connection pauses, and the event is retried.",
    ),
    (
        "409",
        "Already processed. Do not return this for a lock or a request in progress; use 503.",
    ),
    (
        "4XX",
        "Rejected permanently, with the reason in `message` or `detail`. 407, 408, 421, 425 and 429 are retried.",
    ),
    (
        "503",
        "Nothing was processed. The event is retried, after `Retry-After` if present.",
    ),
    ("5XX", "Unknown outcome: the event may have been processed."),
];

/// Every outgoing webhook, by event type.
pub(super) fn all(schemas: &mut Schemas) -> Paths {
    let mut webhooks = PathsBuilder::new();
    for event in erp_events(schemas).into_iter().chain(shop_events(schemas)) {
        webhooks = webhooks.path(
            event.kind,
            PathItem::new(HttpMethod::Post, event.into_operation()),
        );
    }
    webhooks.build()
}

fn erp_events(schemas: &mut Schemas) -> [Event; 5] {
    let order = snapshot(schemas, "OrderSnapshot", Order::SCHEMA);
    let earlier_refunds = ArrayBuilder::new()
        .items(schemas.named("RefundSnapshot", |schemas| {
            with_refund_fields(schemas, ObjectBuilder::new())
        }))
        .description(Some("The order's earlier refunds, without their reasons."));
    let payment = object(
        "The payment.",
        [("paymentId", text("The payment id.").into())],
    );
    let payment = schemas.add_fields(payment, Payment::SCHEMA, &["orderId"]);
    let refund = object("The refund.", [("refundId", text("The refund id.").into())]);
    let refund = with_refund_fields(schemas, refund);
    [
        Event::new("order.created", "To the ERP: a new order", |body| {
            body.property("order", order.clone()).required("order")
        }),
        Event::new(
            "order.replaced",
            "To the ERP: a corrected version of an order that it rejected",
            |body| body.property("order", order.clone()).required("order"),
        ),
        Event::new("order.cancelled", "To the ERP: cancel an order", |body| {
            body.property("reason", text("The reason, if the client gave one."))
        }),
        Event::new("payment.received", "To the ERP: a payment", |body| {
            let releases = ObjectBuilder::new().schema_type(Type::Boolean).description(Some(
                "Present if this payment completes an order with `payment.holdUntilPaid`: its goods may ship now. \
                 The event then includes `order`.",
            ));
            let body = body.property("payment", payment).required("payment");
            body.property("releasesHold", releases)
                .property("order", order.clone())
        }),
        Event::new("refund.created", "To the ERP: a refund", |body| {
            let body = body.property("refund", refund).required("refund");
            let body = body
                .property("earlierRefunds", earlier_refunds)
                .required("earlierRefunds");
            body.property("order", order.clone()).required("order")
        }),
    ]
}

/// The fields of the split are optional, because an event that version 0.2 queued lacks them.
fn with_refund_fields(schemas: &mut Schemas, object: ObjectBuilder) -> ObjectBuilder {
    let line = snapshot(schemas, RefundedLine::SCHEMA.name, RefundedLine::SCHEMA);
    let credited_items = ArrayBuilder::new().items(line).description(Some(
        "`items`, as far as they are credited. An event from before version 0.3 lacks this field, `creditedAmount` \
         and `repaidAmount`: all of it is a credit.",
    ));
    schemas
        .add_fields(object, Refund::SCHEMA, &[])
        .property("creditedAmount", CREDITED_AMOUNT())
        .property("repaidAmount", REPAID_AMOUNT())
        .property("creditedItems", credited_items)
}

fn shop_events(schemas: &mut Schemas) -> [Event; 3] {
    let shipment = snapshot(schemas, "ShipmentSnapshot", Shipment::SCHEMA);
    let with_shop_fields = |body: ObjectBuilder| {
        let fulfilment =
            "How much of the order has shipped. Absent if only a shipment's tracking changed.";
        body.property("externalOrderId", nullable_text("The shop's order id."))
            .required("externalOrderId")
            .property("fulfilment", one_of(Fulfilment::TEXTS, fulfilment))
    };
    [
        Event::new(
            "order.shipped",
            "To the shop: a new shipment, or new tracking data for one",
            |body| {
                let replaced = nullable_text(
                    "On a tracking update, the previous tracking number if it no longer applies.",
                );
                with_shop_fields(body)
                    .property("shipment", shipment)
                    .required("shipment")
                    .property("replacedTrackingNumber", replaced)
            },
        ),
        Event::new(
            "order.fulfilled",
            "To the shop: nothing is left to ship, without a new shipment",
            with_shop_fields,
        ),
        Event::new(
            "order.cancelled_at_erp",
            "To the shop: the ERP or an operator cancelled the order",
            with_shop_fields,
        ),
    ]
}

/// The normalized fields of `table`, without those that the API adds in its own responses.
fn snapshot(schemas: &mut Schemas, name: &str, table: &Object) -> Ref {
    schemas.named(name, |schemas| {
        schemas.add_fields(ObjectBuilder::new(), table, &[])
    })
}

struct Event {
    kind: &'static str,
    summary: &'static str,
    body: ObjectBuilder,
}

impl Event {
    /// `add_fields` adds this event's fields to those that all events have.
    fn new(
        kind: &'static str,
        summary: &'static str,
        add_fields: impl FnOnce(ObjectBuilder) -> ObjectBuilder,
    ) -> Event {
        let common = [
            ("type", one_of(&[kind], "The event type.").into()),
            (
                "reference",
                text("The order's permanent reference in the ERP, such as `web/1042`.").into(),
            ),
            ("orderId", text("The order id.").into()),
            (
                "occurredAt",
                timestamp("When the command that caused the event was executed.").into(),
            ),
        ];
        Event {
            kind,
            summary,
            body: add_fields(object("A webhook event.", common)),
        }
    }

    fn into_operation(self) -> Operation {
        let body =
            RequestBodyBuilder::new().content("application/json", Content::new(Some(self.body)));
        let operation = OperationBuilder::new()
            .operation_id(Some(self.kind))
            .summary(Some(self.summary))
            .description(Some(DELIVERY))
            .parameters(Some(signature_headers()))
            .request_body(Some(body.required(Some(Required::True)).build()))
            .security(SecurityRequirement::default());
        let add_response = |operation: OperationBuilder, (status, meaning)| {
            operation.response(status, Response::new(meaning))
        };
        RESPONSES.into_iter().fold(operation, add_response).build()
    }
}

fn signature_headers() -> [Parameter; 4] {
    [
        ("webhook-id", "The event id, the same in every attempt."),
        (
            "webhook-timestamp",
            "The Unix time of this attempt. Return 401 if it is more than five minutes old.",
        ),
        (
            "webhook-signature",
            "`v1,` and the Base64 HMAC-SHA256 of `{webhook-id}.{webhook-timestamp}.{body}`. \
             While the secret is rotated there are two, separated by a space; accept either.",
        ),
        ("Idempotency-Key", "The same as `webhook-id`."),
    ]
    .map(|(name, description)| {
        request_header(name, description, None)
            .required(Required::True)
            .build()
    })
}
