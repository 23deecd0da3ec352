//! The `webhooks` section of the spec: the events that the service sends to an ERP or a shop, and
//! the lookup with which it asks an ERP about a sale.

use ledger::sale::report::SaleReport;
use model::body::{Body, Object};
use model::order::Order;
use model::payment::Reversal;
use serde_json::Value;
use utoipa::openapi::path::{HttpMethod, Operation, OperationBuilder, Parameter, PathsBuilder};
use utoipa::openapi::request_body::RequestBodyBuilder;
use utoipa::openapi::schema::{ArrayBuilder, KnownFormat, ObjectBuilder, SchemaFormat, Type};
use utoipa::openapi::security::SecurityRequirement;
use utoipa::openapi::{
    Content, ContentBuilder, PathItem, Paths, Ref, Required, Response, ResponseBuilder,
};
use webhook::SALE_NOT_FOUND;

use crate::api::annotations::headers::request_header;
use crate::api::annotations::schemas::{
    Schemas, decimal_text, integer, nullable_text, object, one_of, text, timestamp,
};
use crate::api::refunds::{CREDITED_AMOUNT, REPAID_AMOUNT};
use crate::orders::rows::order::Fulfilment;
use crate::orders::rows::payment::Payment;
use crate::orders::rows::refund::{Refund, RefundedLine};
use crate::orders::rows::shipment::Shipment;

mod samples;

const DELIVERY: &str = "Signed according to [Standard Webhooks](https://www.standardwebhooks.com). Every attempt sends \
    the same body and `webhook-id`. After a lost response, the connection's `--unknown-outcome` option decides whether \
    the service looks the event up, resends it, or waits for an operator.";

const LOOKUP: &str = "`GET <url>/<reference>`, with the reference escaped as one path segment, as in `web%2F1001`. \
    The request is signed over an empty body. The service asks after a lost response, after a 2xx without \
    `erpReference`, and, if the connection has `--reports-sales`, whenever it checks the order. Respond with \
    `Cache-Control: no-store`.";

/// What the receiver's status code means to the service.
const RESPONSES: [(&str, &str); 7] = [
    (
        "2XX",
        "Accepted. An ERP should return `{\"erpReference\": \"…\"}`, or the order may be looked up. An HTML body \
         counts as an unknown outcome.",
    ),
    (
        "3XX",
        "Unknown outcome: the event may have been processed. Redirects are not followed.",
    ),
    (
        "401",
        "Invalid signature or timestamp. The connection pauses, and the event is retried.",
    ),
    (
        "409",
        "Already processed, if the body has `erpReference` or the connection has `--unknown-outcome resend`. Use 422 \
         for a change that comes too late, and 503 for a lock or a request in progress.",
    ),
    (
        "4XX",
        "Rejected permanently. Use 422, with the reason in `message`. 403, 404, 405, 407, 421, 425 and 429 are \
         retried, and 408 and 499 are unknown outcomes.",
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

    let mut events = Vec::from(erp_events(schemas));
    events.extend(optional_erp_events(schemas));
    events.extend(shop_events(schemas));
    for event in events {
        webhooks = webhooks.path(
            event.kind,
            PathItem::new(HttpMethod::Post, event.into_operation()),
        );
    }

    let lookup = PathItem::new(HttpMethod::Get, lookup(schemas));
    webhooks.path("lookup", lookup).build()
}

/// The events that every ERP gets. `desired` is optional in these, because an event that has
/// waited in the outbox since before an upgrade can lack it.
fn erp_events(schemas: &mut Schemas) -> [Event; 5] {
    let order = snapshot(schemas, "OrderSnapshot", Order::SCHEMA);
    let desired = desired_state(schemas);
    let with_order = |body: ObjectBuilder| {
        body.property("order", order.clone())
            .required("order")
            .property("desired", desired.clone())
    };

    let payment = object(
        "The payment.",
        [("paymentId", text("The payment id.").into())],
    );
    let payment = schemas.add_fields(payment, Payment::SCHEMA, &["orderId"]);
    let releases_hold = boolean(
        "Present if this payment lets goods ship that have waited for it. The event then includes `order` and \
         `desired`.",
    );

    [
        Event::new("order.created", "To the ERP: a new order", with_order),
        Event::new(
            "order.replaced",
            "To the ERP: a corrected version of an order that it rejected",
            with_order,
        ),
        Event::new("order.cancelled", "To the ERP: cancel an order", |body| {
            body.property("reason", text("The reason, if the client gave one."))
                .property("desired", desired.clone())
        }),
        Event::new("payment.received", "To the ERP: a payment", |body| {
            body.property("payment", payment)
                .required("payment")
                .property("releasesHold", releases_hold)
                .property("order", order.clone())
                .property("desired", desired.clone())
        }),
        Event::new("refund.created", "To the ERP: a refund", |body| {
            with_order(with_refunds(schemas, body))
        }),
    ]
}

/// The events that an ERP gets only if its connection names them with `--accepts`.
fn optional_erp_events(schemas: &mut Schemas) -> [Event; 6] {
    let order = snapshot(schemas, "OrderSnapshot", Order::SCHEMA);
    let desired = desired_state(schemas);
    let with_order = |body: ObjectBuilder| {
        body.property("order", order.clone())
            .required("order")
            .property("desired", desired.clone())
            .required("desired")
    };

    let reversal = object(
        "The reversal. Book it once for its `reference`.",
        [("paymentId", text("The id of the reversed payment.").into())],
    );
    let reversal = schemas
        .add_fields(reversal, Reversal::SCHEMA, &["reason"])
        .property(
            "paymentReference",
            text("The `reference` of the reversed payment, if it has one."),
        );

    [
        Event::new(
            "order.amended",
            "To the ERP, if it accepts this: the order has changed",
            |body| {
                let releases_hold = boolean("Whether the change lets goods ship that have waited.");
                let mut previous = order.clone();
                "The order before the change.".clone_into(&mut previous.description);

                with_order(body)
                    .property("previous", previous)
                    .required("previous")
                    .property("releasesHold", releases_hold)
                    .required("releasesHold")
            },
        ),
        Event::new(
            "order.held",
            "To the ERP, if it accepts this: the order may not ship for now",
            with_order,
        ),
        Event::new(
            "order.released",
            "To the ERP, if it accepts this: the order may ship",
            with_order,
        ),
        Event::new(
            "order.reopened",
            "To the ERP, if it accepts this: a cancellation is taken back",
            |body| {
                let held = boolean("Whether the order still waits for its first payment.");
                with_order(body).property("held", held).required("held")
            },
        ),
        Event::new(
            "refund.withdrawn",
            "To the ERP, if it accepts this: a refund is taken back, perhaps one that never arrived",
            |body| with_order(with_refunds(schemas, body)),
        ),
        Event::new(
            "payment.reversed",
            "To the ERP, if it accepts this: a payment is taken back, as by a chargeback",
            |body| {
                with_order(body)
                    .property("reversal", reversal)
                    .required("reversal")
            },
        ),
    ]
    .map(|event| event.only_with("erp set --accepts"))
}

/// The schema of [`DesiredState`](connector::erp::DesiredState).
fn desired_state(schemas: &mut Schemas) -> Ref {
    let qty = decimal_text(
        "What is to leave the warehouse in total, including what has already left. Returns do not change it.",
    );
    let line = object("A product line of the order.", [("qty", qty.into())])
        .property("lineId", text("The line's id, if it has one."))
        .property("sku", text("The line's SKU, if it has one."));
    let lines = ArrayBuilder::new().items(line).description(Some(
        "The order's product lines. Nothing more is to ship of a line that is not listed.",
    ));

    let tax = object(
        "The tax at one rate.",
        [
            ("rate", decimal_text("The rate, in percent.").into()),
            ("amount", decimal_text("The tax.").into()),
        ],
    );
    let taxes = ArrayBuilder::new().items(tax).description(Some(
        "The tax that `netSale` includes. Absent if the order has no tax data.",
    ));
    let net_sale = decimal_text(
        "What the invoices less the credit notes must come to. Absent if the order has no total.",
    );

    let sequence = integer(
        "Rises for each order. After a restore of the service's database, only a new change outranks a lost one. It is below 2^53, and needs 64 bits.",
    )
    .format(Some(SchemaFormat::KnownFormat(KnownFormat::Int64)));
    let cancelled = boolean(
        "Whether the sale is to be cancelled. The figures then do not matter. If your own staff have cancelled the \
         sale, `false` takes that back only in `order.reopened`.",
    );
    let may_ship = boolean("Whether goods may leave the warehouse now.");

    schemas.named("DesiredState", |_| {
        object(
            "What the sale is to be now. Whatever the event's type, apply this and `order` only if `sequence` is \
             higher than the last one that you have applied for the `reference`. Otherwise ignore both, and respond \
             2xx. Book the event's money either way, once for its identity.",
            [
                ("sequence", sequence.into()),
                ("cancelled", cancelled.into()),
                ("mayShip", may_ship.into()),
                ("lines", lines.into()),
            ],
        )
        .property("netSale", net_sale)
        .property("taxes", taxes)
    })
}

/// Adds the refund that an event is about, and the order's other refunds.
fn with_refunds(schemas: &mut Schemas, body: ObjectBuilder) -> ObjectBuilder {
    let refund = object("The refund.", [("refundId", text("The refund id.").into())]);
    let refund = with_refund_fields(schemas, refund);
    let other_refunds = ArrayBuilder::new()
        .items(schemas.named("RefundSnapshot", |schemas| {
            with_refund_fields(schemas, ObjectBuilder::new())
        }))
        .description(Some("The order's other refunds, without their reasons."));

    body.property("refund", refund)
        .required("refund")
        .property("earlierRefunds", other_refunds)
        .required("earlierRefunds")
}

/// The fields of the split are optional, because a stored event can lack them.
fn with_refund_fields(schemas: &mut Schemas, object: ObjectBuilder) -> ObjectBuilder {
    let line = snapshot(schemas, RefundedLine::SCHEMA.name, RefundedLine::SCHEMA);
    let credited_items = ArrayBuilder::new().items(line).description(Some(
        "`items`, as far as they are credited. If an event lacks this field, `creditedAmount` and \
         `repaidAmount`, all of the refund is a credit.",
    ));
    let paid_out = decimal_text(
        "The part of `amount` that has gone back to the customer. It is 0 for a refund before the payment. An event \
         that was queued before an upgrade can lack this field.",
    );

    schemas
        .add_fields(object, Refund::SCHEMA, &[])
        .property("creditedAmount", CREDITED_AMOUNT())
        .property("repaidAmount", REPAID_AMOUNT())
        .property("paidOutAmount", paid_out)
        .property("creditedItems", credited_items)
}

fn shop_events(schemas: &mut Schemas) -> [Event; 4] {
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
        Event::new(
            "order.rejected",
            "To the shop, if it accepts this: the ERP rejected the order",
            with_rejection_fields,
        )
        .only_with("shop notify --rejections"),
    ]
}

fn with_rejection_fields(body: ObjectBuilder) -> ObjectBuilder {
    let reason = "Why the ERP rejected the order. It is written for staff, and not for programs.";

    body.property("externalOrderId", nullable_text("The shop's order id."))
        .required("externalOrderId")
        .property("reason", text(reason))
        .required("reason")
}

/// The request with which the service asks an ERP about one sale.
fn lookup(schemas: &mut Schemas) -> Operation {
    let report = schemas.named("SaleReport", |schemas| {
        schemas.input_object(SaleReport::SCHEMA)
    });
    let found = object("The ERP has the order.", [])
        .property("erpReference", text("The ERP's number of the sale. A report with another number than the order's is not used."))
        .property("sale", report);

    let code = "Only this code proves to a check that the sale is missing.";
    let not_found = object("The ERP does not have the order.", [])
        .property("code", one_of(&[SALE_NOT_FOUND], code));

    let response = |meaning: &str, schema: ObjectBuilder, sample: Value| {
        ResponseBuilder::new()
            .description(meaning)
            .content("application/json", with_sample(schema, Some(sample)))
            .build()
    };
    let [id, timestamp, signature, _] = signature_headers();

    OperationBuilder::new()
        .operation_id(Some("lookup"))
        .summary(Some(
            "To the ERP: does it have an order, and how does its sale stand?",
        ))
        .description(Some(LOOKUP))
        .parameters(Some([id, timestamp, signature]))
        .security(SecurityRequirement::default())
        .response("200", response("Found.", found, samples::sale()))
        .response("404", response("Not found.", not_found, samples::no_sale()))
        .build()
}

fn with_sample(schema: ObjectBuilder, sample: Option<Value>) -> Content {
    ContentBuilder::new()
        .schema(Some(schema))
        .example(sample)
        .build()
}

fn boolean(doc: &str) -> ObjectBuilder {
    ObjectBuilder::new()
        .schema_type(Type::Boolean)
        .description(Some(doc))
}

/// The normalized fields of `table`, without those that the API adds in its own responses.
fn snapshot(schemas: &mut Schemas, name: &str, table: &Object) -> Ref {
    schemas.named(name, |schemas| {
        schemas.add_fields(ObjectBuilder::new(), table, &[])
    })
}

struct Event {
    kind: &'static str,
    /// Plain text, because Swagger UI renders no Markdown in a title.
    summary: &'static str,
    description: String,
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
            description: DELIVERY.to_owned(),
            body: add_fields(object("A webhook event.", common)),
        }
    }

    /// Names the command-line option without which the event is not sent.
    fn only_with(mut self, option: &str) -> Event {
        self.description =
            format!("Sent only if it is turned on with `order-service {option}`.\n\n{DELIVERY}");
        self
    }

    fn into_operation(self) -> Operation {
        let content = with_sample(self.body, samples::event(self.kind));
        let body = RequestBodyBuilder::new().content("application/json", content);
        let operation = OperationBuilder::new()
            .operation_id(Some(self.kind))
            .summary(Some(self.summary))
            .description(Some(self.description))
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
