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

const DELIVERY: &str = "Signed according to [Standard Webhooks](https://www.standardwebhooks.com). \
    Every attempt sends the same body and `webhook-id`. If your response is lost, the connection's \
    `--unknown-outcome` option determines whether the service sends a lookup, resends the event or \
    waits for an operator.";

const LOOKUP: &str = "The service sends `GET <url>/<reference>`, with the reference \
                      percent-encoded as a single path segment, as in `web%2F1001`. The signature \
                      is computed over an empty body. Respond with `Cache-Control: no-store`.\n\n\
                      The service looks up an order when your response to an event is lost, or \
                      when you respond with 2xx but omit `erpReference`. If the connection uses \
                      `--reports-sales`, the service also sends a lookup each time it checks the \
                      order.";

/// What the receiver's status code means to the service.
const RESPONSES: [(&str, &str); 7] = [
    (
        "2XX",
        "Accepted. An ERP should return `{\"erpReference\": \"…\"}`. If it doesn't, the service \
         may look the order up. An HTML body counts as an unknown outcome, and so does JSON that \
         reports an error without an `erpReference`.",
    ),
    (
        "3XX",
        "Unknown outcome: the event may have been processed. Redirects aren't followed.",
    ),
    (
        "401",
        "Invalid signature or timestamp. The service pauses the connection and retries the event.",
    ),
    (
        "409",
        "The service treats the event as already processed only if the response contains \
         `erpReference`, or a lookup finds the event. Don't use 409 for other conflicts. \
         Respond with 422 if a change arrives too late, or with 503 if the order is locked or an \
         earlier request is still in progress.",
    ),
    (
        "4XX",
        "Rejected permanently. To reject an event, respond with 422 and give the reason in \
         `message`. Some 4xx codes aren't rejections: the service retries after 403, 404, 405, \
         407, 410, 421, 425 and 429, and treats 408 and 499 as unknown outcomes.",
    ),
    (
        "503",
        "Nothing was processed. The service retries the event, and honours `Retry-After` if you \
         send it.",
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
        [("paymentId", text("The payment ID.").into())],
    );
    let payment = schemas.add_fields(payment, Payment::SCHEMA, &["orderId"]);
    let releases_hold = boolean(
        "Present if the goods were on hold awaiting payment and this payment releases them. In \
         that case, the event also includes `order` and `desired`.",
    );

    [
        Event::new("order.created", "To the ERP: order created", with_order),
        Event::new(
            "order.replaced",
            "To the ERP: rejected order corrected",
            with_order,
        ),
        Event::new("order.cancelled", "To the ERP: order cancelled", |body| {
            body.property("reason", text("The reason, if the client gave one."))
                .property("desired", desired.clone())
        }),
        Event::new("payment.received", "To the ERP: payment recorded", |body| {
            body.property("payment", payment)
                .required("payment")
                .property("releasesHold", releases_hold)
                .property("order", order.clone())
                .property("desired", desired.clone())
        }),
        Event::new("refund.created", "To the ERP: refund recorded", |body| {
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
        "The reversal. Book it only once per `reference`.",
        [("paymentId", text("The ID of the reversed payment.").into())],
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
            "To the ERP (opt-in): order amended",
            |body| {
                let releases_hold =
                    boolean("Whether the change releases goods that were being held.");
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
            "To the ERP (opt-in): order put on hold",
            with_order,
        ),
        Event::new(
            "order.released",
            "To the ERP (opt-in): order released for shipping",
            with_order,
        ),
        Event::new(
            "order.reopened",
            "To the ERP (opt-in): cancelled order reopened",
            |body| {
                let held = boolean("Whether the order is still waiting for its first payment.");
                with_order(body).property("held", held).required("held")
            },
        ),
        Event::new(
            "refund.withdrawn",
            "To the ERP (opt-in): refund withdrawn, possibly one that the ERP never received",
            |body| with_order(with_refunds(schemas, body)),
        ),
        Event::new(
            "payment.reversed",
            "To the ERP (opt-in): payment reversed, for example by a chargeback",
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
        "The total quantity to ship, including what has already shipped. Returns don't affect it.",
    );
    let line = object("A product line of the order.", [("qty", qty.into())])
        .property("lineId", text("The line's ID, if it has one."))
        .property("sku", text("The line's SKU, if it has one."));
    let lines = ArrayBuilder::new().items(line).description(Some(
        "The order's product lines. If a line isn't listed, don't ship any more of it.",
    ));

    let tax = object(
        "The tax at one rate.",
        [
            (
                "rate",
                decimal_text("The tax rate, as a percentage.").into(),
            ),
            ("amount", decimal_text("The tax amount.").into()),
        ],
    );
    let taxes = ArrayBuilder::new().items(tax).description(Some(
        "The tax included in `netSale`. Absent if the order has no tax data.",
    ));
    let net_sale = decimal_text(
        "The order total after credits. The invoices minus the credit notes must add up to this \
         amount. Absent if the order has no total.",
    );

    let sequence = integer(
        "A number that increases each time the order's desired state changes. Store it as a 64-bit \
         integer. It's always below 2^53.\n\n\
         If the service's database is restored from a backup, any new change gets a higher number \
         than those sent before the restore. A resent event has a lower number than any later \
         change that's missing from the backup, so it can't overwrite that change.",
    )
    .format(Some(SchemaFormat::KnownFormat(KnownFormat::Int64)));
    let cancelled = boolean(
        "Whether the sales order should be cancelled. If `true`, ignore the amounts and \
         quantities. If your own staff have cancelled the sales order, don't reactivate it just \
         because this field is `false`. Reactivate it only for an `order.reopened` event.",
    );
    let may_ship = boolean("Whether the goods are allowed to ship.");

    schemas.named("DesiredState", |_| {
        object(
            "What the sales order should look like now. For every event type, apply this state and \
             `order` only if `sequence` is higher than the last one you applied for this \
             `reference`. Otherwise, ignore both and respond with 2xx.\n\n\
             Regardless of `sequence`, book any payment, refund or reversal that the event \
             contains. Use its identifier to make sure that you book it only once.",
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
    let refund = object("The refund.", [("refundId", text("The refund ID.").into())]);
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
        "The part of `items` that goes on the credit note. If `creditedItems`, `creditedAmount` \
         and `repaidAmount` are all absent, credit the entire refund.",
    ));
    let paid_out = decimal_text(
        "The part of `amount` that was returned to the customer. It's 0 if the refund was made \
         before the customer paid. This field may be missing from events that were queued before \
         an upgrade.",
    );

    schemas
        .add_fields(object, Refund::SCHEMA, &[])
        .property("creditedAmount", CREDITED_AMOUNT())
        .property("repaidAmount", REPAID_AMOUNT())
        .property("paidOutAmount", paid_out)
        .property("creditedItems", credited_items)
}

fn shop_events(schemas: &mut Schemas) -> [Event; 5] {
    let shipment = snapshot(schemas, "ShipmentSnapshot", Shipment::SCHEMA);
    let with_shop_fields = |body: ObjectBuilder| {
        let fulfilment =
            "How much of the order has shipped. Absent if only a shipment's tracking changed.";
        body.property("externalOrderId", nullable_text("The shop's order ID."))
            .required("externalOrderId")
            .property("fulfilment", one_of(Fulfilment::TEXTS, fulfilment))
    };
    [
        Event::new(
            "order.shipped",
            "To the shop: shipment created or tracking updated",
            |body| {
                let replaced = nullable_text(
                    "If the tracking number changed, the previous number, unless another shipment \
                     still uses it.",
                );
                with_shop_fields(body)
                    .property("shipment", shipment)
                    .required("shipment")
                    .property("replacedTrackingNumber", replaced)
            },
        ),
        Event::new(
            "order.fulfilled",
            "To the shop: order fulfilled without a new shipment",
            with_shop_fields,
        ),
        Event::new(
            "order.cancelled_at_erp",
            "To the shop: order cancelled by the ERP or an operator",
            with_shop_fields,
        ),
        Event::new(
            "order.rejected",
            "To the shop (opt-in): order rejected by the ERP",
            with_rejection_fields,
        )
        .only_with("shop notify --rejections"),
        Event::new(
            "operation.updated",
            "To the shop (opt-in): status of an operation changed",
            with_operation,
        )
        .only_with("shop notify --results"),
    ]
}

fn with_operation(body: ObjectBuilder) -> ObjectBuilder {
    let key = "The idempotency key of the operation's command. If the service began the operation \
               itself, this is the operation ID.";

    body.property("externalOrderId", nullable_text("The shop's order ID."))
        .required("externalOrderId")
        .property("idempotencyKey", text(key))
        .required("idempotencyKey")
        .property("operation", Ref::from_schema_name("Operation"))
        .required("operation")
}

fn with_rejection_fields(body: ObjectBuilder) -> ObjectBuilder {
    let reason = "Why the ERP rejected the order. This text is meant for staff, so don't parse it.";

    body.property("externalOrderId", nullable_text("The shop's order ID."))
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
        .property(
            "erpReference",
            text(
                "The ERP's order number. If it doesn't match the number stored for the order, the \
                 service ignores the report in `sale`.",
            ),
        )
        .property("sale", report);

    let code = "When the service checks an order, it treats the sales order as missing only if \
                the response contains this code.";
    let not_found = object("The ERP doesn't have the order.", [])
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
        .summary(Some("To the ERP: look up a sales order"))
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
            ("orderId", text("The order ID.").into()),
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
            format!("Sent only if you enable it with `order-service {option}`.\n\n{DELIVERY}");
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
        (
            "webhook-id",
            "The event ID. It's the same for every attempt.",
        ),
        (
            "webhook-timestamp",
            "The Unix time of this attempt. Return 401 if it is more than five minutes old.",
        ),
        (
            "webhook-signature",
            "`v1,` followed by the Base64-encoded HMAC-SHA256 of \
             `{webhook-id}.{webhook-timestamp}.{body}`. During secret rotation, the header \
             contains two signatures separated by a space. Accept either one.",
        ),
        ("Idempotency-Key", "The same as `webhook-id`."),
    ]
    .map(|(name, description)| {
        request_header(name, description, None)
            .required(Required::True)
            .build()
    })
}
