//! `GET /v1/orders/{orderId}/history`: what happened to an order, for people who have to explain it.

use actix_web::HttpResponse;
use serde::Serialize;
use utoipa::ToSchema;

use super::document::schemas::{self, Shown, one_of};
use super::read::{Access, Read, Reader, ok, written};
use crate::connection::outcome::Outcome;
use crate::db;
use crate::history::{self, Event, What};
use crate::idempotency::operation::Status;
use crate::message;
use crate::order::rows::order_path;
use crate::outbox::audit_log::Decision;
use crate::payment::Payment;
use crate::problem::{Code, Links, Problem};
use crate::refund::Refund;
use crate::shipment::Shipment;

/// `GET /v1/orders/{orderId}/history`.
pub static GET: Read = Read {
    path: "/v1/orders/{orderId}/history",
    route: |read| read.to(get),
    name: "ordersHistory",
    tag: "orders",
    access: Access::Scope("operations:read"),
    summary: "Read the history of an order",
    description: "What happened to an order, the oldest first: the commands of every client, payments, refunds, shipments, mails, the attempts to \
        tell the ERP or the mail server of it, and what people decided, with their reasons. Commands, mails, attempts and decisions are told as long as the idempotency key of their \
        operation is remembered; payments, refunds and shipments always. Of an order with more than 500 commands or payments, the newest 500 of each.",
    query: &[],
    headers: &[],
    answer: |schemas| schemas.of::<View>(),
    example: || {
        r#"{"orderId":"ord_019adb5a34c27f10b6c9f1b0d5a1e9c4","events":[
        {"at":"2026-12-02T08:15:31.402Z","operationId":"op_6f1d0c5be3a94d7f8a2b4c6d8e0f1a2b","by":"shop",
        "command":{"name":"orders.create","status":"succeeded","error":null}},
        {"at":"2026-12-02T08:15:31.420Z","operationId":"op_6f1d0c5be3a94d7f8a2b4c6d8e0f1a2b","by":null,
        "attempt":{"message":"order.created","number":1,"endedAt":"2026-12-02T08:15:41.420Z","outcome":"unknown",
        "detail":"no answer within 10 s"}},
        {"at":"2026-12-02T09:02:11.007Z","operationId":"op_6f1d0c5be3a94d7f8a2b4c6d8e0f1a2b","by":"anna",
        "decision":{"decision":"delivered","reason":"Seen in the ERP.","erpReference":"SO-1042"}}],
        "links":{"self":"/v1/orders/ord_019adb5a34c27f10b6c9f1b0d5a1e9c4/history",
        "order":"/v1/orders/ord_019adb5a34c27f10b6c9f1b0d5a1e9c4"}}"#
            .to_owned()
    },
    problems: &[Code::OrderNotFound],
};

/// The history of an order.
#[derive(Serialize, ToSchema)]
#[serde(rename_all = "camelCase")]
#[schema(as = OrderHistory)]
struct View {
    /// The order.
    order_id: String,
    /// What happened to it, the oldest first.
    events: Vec<EventView>,
    #[schema(schema_with = LINKS)]
    links: Links,
}

const LINKS: Shown = || schemas::links(&["self", "order"]);

/// Something that happened to an order. Beside its time, its operation and who caused it, it has one member, which says what it is.
#[derive(Default, Serialize, ToSchema)]
#[serde(rename_all = "camelCase")]
#[schema(as = OrderEvent)]
struct EventView {
    /// When it happened; of an attempt, when it began.
    #[schema(format = DateTime)]
    at: String,
    /// The operation that it belongs to; of a decision, the one that was decided about.
    operation_id: String,
    /// The client that caused it; `null` of an attempt.
    #[schema(required)]
    by: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    command: Option<CommandView>,
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    payment: Option<PaymentView>,
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    refund: Option<RefundView>,
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    shipment: Option<ShipmentView>,
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    mail: Option<MailView>,
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    attempt: Option<AttemptView>,
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    decision: Option<DecisionView>,
}

/// A client wanted something of the order.
#[derive(Serialize, ToSchema)]
#[schema(as = CommandEvent)]
struct CommandView {
    /// The command, such as `orders.create`.
    name: String,
    #[schema(schema_with = STATUS)]
    status: &'static str,
    /// The code of the refusal, when it failed.
    #[schema(required)]
    error: Option<String>,
}

/// A payment was written down.
#[derive(Serialize, ToSchema)]
#[serde(rename_all = "camelCase")]
#[schema(as = PaymentEvent)]
struct PaymentView {
    /// The id of the payment.
    payment_id: String,
    #[schema(schema_with = AMOUNT)]
    amount: String,
    /// ISO 4217.
    currency: String,
    /// The shop's name of the method.
    method: String,
    /// The payment provider's name of it.
    #[schema(required)]
    reference: Option<String>,
}

/// Money went back to the customer.
#[derive(Serialize, ToSchema)]
#[serde(rename_all = "camelCase")]
#[schema(as = RefundEvent)]
struct RefundView {
    /// The id of the refund.
    refund_id: String,
    #[schema(schema_with = REFUNDED)]
    amount: String,
    /// ISO 4217.
    currency: String,
    /// The shop's id of the refund.
    #[schema(required)]
    external_refund_id: Option<String>,
    /// Why the money went back.
    #[schema(required)]
    reason: Option<String>,
}

/// Goods left the warehouse.
#[derive(Serialize, ToSchema)]
#[serde(rename_all = "camelCase")]
#[schema(as = ShipmentEvent)]
struct ShipmentView {
    /// The id of the shipment.
    shipment_id: String,
    /// The ERP's own name of the shipment.
    external_shipment_id: String,
    /// Who carries it.
    #[schema(required)]
    carrier: Option<String>,
    /// The carrier's number of the parcel, as it is known by now.
    #[schema(required)]
    tracking_number: Option<String>,
}

/// A mail to the customer was asked for.
#[derive(Serialize, ToSchema)]
#[serde(rename_all = "camelCase")]
#[schema(as = MailEvent)]
struct MailView {
    /// The id of the message.
    message_id: String,
    /// Which text.
    template: String,
    #[schema(schema_with = MAIL_STATUS)]
    status: &'static str,
}

/// The ERP or the mail server was told something.
#[derive(Serialize, ToSchema)]
#[serde(rename_all = "camelCase")]
#[schema(as = AttemptEvent)]
struct AttemptView {
    /// What was told, such as `order.created`; `message.requested` is a mail.
    message: &'static str,
    /// Counts from 1 for each message.
    number: i32,
    /// When it ended; `null` while it is under way.
    #[schema(format = DateTime, required)]
    ended_at: Option<String>,
    #[schema(required, schema_with = super::operations::OUTCOME)]
    outcome: Option<&'static str>,
    /// A short sentence for people, in the other side's own words where it said something.
    #[schema(required)]
    detail: Option<String>,
}

/// A person decided about a delivery.
#[derive(Serialize, ToSchema)]
#[serde(rename_all = "camelCase")]
#[schema(as = DecisionEvent)]
struct DecisionView {
    /// What was decided: `retry`, `delivered`, `abandoned`; `hand over` is the work of `order-service erp reconcile`.
    decision: String,
    /// Why, where somebody said it.
    #[schema(required)]
    reason: Option<String>,
    /// Under which name the ERP has the order, where somebody found it there.
    #[schema(required)]
    erp_reference: Option<String>,
}

const STATUS: Shown = || one_of(Status::TEXTS, "How far it has come by now.");
const MAIL_STATUS: Shown = || one_of(message::Status::TEXTS, "How far it has come by now.");
const AMOUNT: Shown = || schemas::decimal_text("What was paid.");
const REFUNDED: Shown = || schemas::decimal_text("What was refunded.");

async fn get(reader: Reader) -> Result<HttpResponse, Problem> {
    let find = |db: &mut db::Db, tenant_id: &str, order_id: &str| {
        let Some(events) = history::of_order(db, tenant_id, order_id)? else { return Ok(None) };
        let path = order_path(order_id);
        Ok(Some(written(&View {
            links: Links::default().with("self", format!("{path}/history")).with("order", path),
            order_id: order_id.to_owned(),
            events: events.into_iter().map(EventView::from).collect(),
        })))
    };
    reader.find(find, Code::OrderNotFound, "There is no order with this id.").await.map(ok)
}

impl From<Event> for EventView {
    fn from(event: Event) -> EventView {
        let view = EventView { at: db::rfc3339(event.at), operation_id: event.operation_id, ..EventView::default() };
        match event.what {
            What::Command { name, client_id, status, error } => {
                let command = Some(CommandView { name, status: status.as_str(), error });
                EventView { by: Some(client_id), command, ..view }
            }
            What::Payment { payment_id, client_id, payment } => {
                let amount = payment.amount.normalize().to_string();
                let Payment { currency, method, reference, .. } = payment;
                let payment = Some(PaymentView { payment_id, amount, currency, method, reference });
                EventView { by: Some(client_id), payment, ..view }
            }
            What::Refund { refund_id, client_id, refund } => {
                let amount = refund.amount.normalize().to_string();
                let Refund { currency, external_refund_id, reason, .. } = refund;
                let refund = Some(RefundView { refund_id, amount, currency, external_refund_id, reason });
                EventView { by: Some(client_id), refund, ..view }
            }
            What::Shipment { shipment_id, client_id, shipment } => {
                let Shipment { external_shipment_id, carrier, tracking_number, .. } = shipment;
                let shipment = Some(ShipmentView { shipment_id, external_shipment_id, carrier, tracking_number });
                EventView { by: Some(client_id), shipment, ..view }
            }
            What::Mail { message_id, client_id, template, status } => {
                let mail = Some(MailView { message_id, template, status: status.as_str() });
                EventView { by: Some(client_id), mail, ..view }
            }
            What::Attempt { kind, number, ended_at, outcome, detail } => {
                let (ended_at, outcome) = (ended_at.map(db::rfc3339), outcome.map(Outcome::as_str));
                let attempt = Some(AttemptView { message: kind.as_str(), number, ended_at, outcome, detail });
                EventView { attempt, ..view }
            }
            What::Decision(Decision { client_id, decision, reason, erp_reference, .. }) => {
                let decision = Some(DecisionView { decision, reason, erp_reference });
                EventView { by: Some(client_id), decision, ..view }
            }
        }
    }
}
