//! The history of an order, for support and audits.

use actix_web::HttpResponse;
use ledger::ReversalEntry;
use serde::Serialize;
use serde_json::{Value, json};
use utoipa::ToSchema;

use super::annotations::errors::error_responses;
use super::annotations::examples::{OPERATION_ID, ORDER_ID, ORDER_PATH};
use super::annotations::schemas::{self, SchemaFn, one_of};
use super::http::error::ApiError;
use super::http::reader::{Reader, json_response, to_json};
use crate::access::api_key::Scope;
use crate::access::audit_log::Decision;
use crate::connections::connection::outcome::Outcome;
use crate::id::{OrderId, TenantId};
use crate::idempotency::operation::Status;
use crate::orders::history::{self, EventData, HistoryEvent};
use crate::orders::rows::manual_booking::{ManualBooking, ManualKind};
use crate::orders::rows::order::order_path;
use crate::orders::rows::payment::Payment;
use crate::orders::rows::refund::Refund;
use crate::orders::rows::shipment::Shipment;
use crate::problem::{Code, Links};
use crate::{db, mail};

/// Get an order's history
///
/// Lists the order's events, oldest first: commands from all clients, payments, reversals, refunds,
/// shipments, emails, delivery attempts and operator decisions.
///
/// Payments, reversals, refunds and shipments are kept permanently. Other events are kept for as
/// long as their operation's idempotency key is retained. The list is limited to the 500 most
/// recent commands and the 500 most recent payments.
///
/// Tracking numbers and `reason` fields can identify the customer, so they're `null` unless your
/// API key also has the `orders:read` scope.
#[utoipa::path(
    get,
    path = "/v1/orders/{orderId}/history",
    operation_id = "ordersHistory",
    tag = "operator",
    params(("orderId" = String, Path, description = "The order ID.")),
    responses((status = 200, description = "The history.", body = HistoryView, example = history_example), GetHistoryErrors),
    security(("apiKey" = ["operations:read"])),
)]
pub(crate) async fn get_order_history(reader: Reader) -> Result<HttpResponse, ApiError> {
    reader.require(Scope::OperationsRead)?;
    let find = |db: &mut db::Db, tenant_id: &TenantId, order_id: &OrderId| {
        let Some(events) = history::of_order(db, tenant_id, order_id)? else {
            return Ok(None);
        };
        let path = order_path(order_id);
        Ok(Some(HistoryView {
            links: Links::default()
                .with("self", format!("{path}/history"))
                .with("order", path),
            order_id: order_id.to_string(),
            events: events.into_iter().map(EventView::from).collect(),
        }))
    };
    let mut view = reader
        .find(find, Code::OrderNotFound, "There is no order with this ID.")
        .await?;

    if !reader.caller.has_scope(Scope::OrdersRead) {
        view.events.iter_mut().for_each(EventView::hide_customer);
    }
    Ok(json_response(to_json(&view)))
}

error_responses! {
    GetHistoryErrors = Read + [Forbidden, MalformedRequest, OrderNotFound];
}

/// The history of an order.
#[derive(Serialize, ToSchema)]
#[serde(rename_all = "camelCase")]
#[schema(as = OrderHistory)]
struct HistoryView {
    /// The order ID.
    order_id: String,
    /// The events, oldest first.
    events: Vec<EventView>,
    #[schema(schema_with = LINKS)]
    links: Links,
}

const LINKS: SchemaFn = || schemas::links(&["self", "order"]);

/// An event in an order's history. In addition to `at`, `operationId` and `by`, each event has
/// exactly one field, whose name indicates the event's type.
#[derive(Default, Serialize, ToSchema)]
#[serde(rename_all = "camelCase")]
#[schema(as = OrderEvent)]
struct EventView {
    /// When the event occurred. For a delivery attempt, this is when the attempt started.
    #[schema(format = DateTime)]
    at: String,
    /// The related operation. For an operator's decision, this is the operation that was resolved
    /// or retried.
    operation_id: String,
    /// The client that caused the event, or `null` for a delivery attempt, and for money that was
    /// booked by hand before version 1.2.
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
    reversal: Option<ReversalView>,
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    refund: Option<RefundView>,
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    manual_booking: Option<ManualBookingView>,
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    refund_answer: Option<RefundAnswerView>,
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

impl EventView {
    /// Removes what can identify the customer. The receiver's words about an attempt stay, because
    /// a key for monitoring needs them.
    fn hide_customer(&mut self) {
        if let Some(shipment) = &mut self.shipment {
            shipment.tracking_number = None;
        }
        if let Some(refund) = &mut self.refund {
            refund.reason = None;
        }
        if let Some(reversal) = &mut self.reversal {
            reversal.reason = None;
        }
        if let Some(decision) = &mut self.decision {
            decision.reason = None;
        }
    }
}

/// A command that affected the order.
#[derive(Serialize, ToSchema)]
#[schema(as = CommandEvent)]
struct CommandView {
    /// The command, such as `orders.create`.
    name: String,
    #[schema(schema_with = STATUS)]
    status: &'static str,
    /// The error code, if the command failed.
    #[schema(required)]
    error: Option<String>,
}

/// A recorded payment.
#[derive(Serialize, ToSchema)]
#[serde(rename_all = "camelCase")]
#[schema(as = PaymentEvent)]
struct PaymentView {
    /// The payment ID.
    payment_id: String,
    #[schema(schema_with = AMOUNT)]
    amount: String,
    /// The currency code (ISO 4217).
    currency: String,
    /// The shop's name for the payment method.
    method: String,
    /// The payment provider's reference.
    #[schema(required)]
    reference: Option<String>,
}

/// A recorded reversal of a payment, such as a chargeback.
#[derive(Serialize, ToSchema)]
#[serde(rename_all = "camelCase")]
#[schema(as = ReversalEvent)]
struct ReversalView {
    /// The payment ID, or `null` for a payment that an operator has booked by hand.
    #[schema(required)]
    payment_id: Option<String>,
    /// The reversal's own reference.
    reference: String,
    #[schema(schema_with = REVERSED)]
    amount: String,
    /// The currency code (ISO 4217).
    currency: String,
    /// Why the payment was reversed.
    #[schema(required)]
    reason: Option<String>,
}

impl ReversalView {
    fn new(entry: ReversalEntry, currency: String) -> ReversalView {
        ReversalView {
            payment_id: entry.payment_id,
            reference: entry.reversal.reference,
            amount: entry.reversal.amount.normalize().to_string(),
            currency,
            reason: entry.reversal.reason,
        }
    }
}

/// A recorded refund.
#[derive(Serialize, ToSchema)]
#[serde(rename_all = "camelCase")]
#[schema(as = RefundEvent)]
struct RefundView {
    /// The refund ID.
    refund_id: String,
    #[schema(schema_with = REFUNDED)]
    amount: String,
    /// The currency code (ISO 4217).
    currency: String,
    /// The shop's refund ID.
    #[schema(required)]
    external_refund_id: Option<String>,
    /// The reason for the refund.
    #[schema(required)]
    reason: Option<String>,
}

/// A payment or refund that an operator has booked in the ERP by hand.
#[derive(Serialize, ToSchema)]
#[serde(rename_all = "camelCase")]
#[schema(as = ManualBookingEvent)]
struct ManualBookingView {
    /// What was booked: `payment` or `refund`.
    kind: &'static str,
    /// The amount, or `null` if the service couldn't read it.
    #[schema(required)]
    amount: Option<String>,
    /// The currency code (ISO 4217). The amount counts only if this is the order's currency.
    #[schema(required)]
    currency: Option<String>,
    /// When the money moved, or else when the service heard of it.
    #[schema(format = DateTime)]
    moved_at: String,
    /// Whether the shop has deleted the refund since, and an operator has undone it in the ERP.
    withdrawn: bool,
}

impl From<ManualBooking> for ManualBookingView {
    fn from(booking: ManualBooking) -> ManualBookingView {
        let amount = booking.amount.as_deref().and_then(model::money::exact);
        ManualBookingView {
            kind: match booking.kind {
                ManualKind::Payment => "payment",
                ManualKind::Refund | ManualKind::RefundBeforePayment => "refund",
            },
            amount: amount.map(|amount| amount.normalize().to_string()),
            currency: booking.currency,
            moved_at: db::rfc3339(booking.at),
            withdrawn: booking.is_withdrawn,
        }
    }
}

/// An answer about a refund's money. A later answer corrects an earlier one.
#[derive(Serialize, ToSchema)]
#[serde(rename_all = "camelCase")]
#[schema(as = RefundAnswerEvent)]
struct RefundAnswerView {
    /// The refund ID, or `null` for a refund that an operator has booked by hand.
    #[schema(required)]
    refund_id: Option<String>,
    /// The refund's new `returnedVia`, or else `same_money` or `separate_money`, which say whether
    /// it only repeats a reversal or an earlier refund.
    answer: &'static str,
}

/// A recorded shipment.
#[derive(Serialize, ToSchema)]
#[serde(rename_all = "camelCase")]
#[schema(as = ShipmentEvent)]
struct ShipmentView {
    /// The shipment ID.
    shipment_id: String,
    /// The ERP's shipment ID.
    external_shipment_id: String,
    /// The carrier.
    #[schema(required)]
    carrier: Option<String>,
    /// The current tracking number.
    #[schema(required)]
    tracking_number: Option<String>,
}

/// An email to the customer.
#[derive(Serialize, ToSchema)]
#[serde(rename_all = "camelCase")]
#[schema(as = MailEvent)]
struct MailView {
    /// The message ID.
    message_id: String,
    /// The template.
    template: String,
    #[schema(schema_with = MAIL_STATUS)]
    status: &'static str,
}

/// An attempt to deliver a message.
#[derive(Serialize, ToSchema)]
#[serde(rename_all = "camelCase")]
#[schema(as = AttemptEvent)]
struct AttemptView {
    /// The message type, such as `order.created`. Emails have the type `message.requested`.
    message: &'static str,
    /// The attempt number, starting at 1 for each message.
    number: i32,
    /// When the attempt ended, or `null` while it is in progress.
    #[schema(format = DateTime, required)]
    ended_at: Option<String>,
    #[schema(required, schema_with = super::operations::OUTCOME)]
    outcome: Option<&'static str>,
    /// A human-readable description, including any reason that the receiver gave.
    #[schema(required)]
    detail: Option<String>,
}

/// An operator's decision about a message.
#[derive(Serialize, ToSchema)]
#[serde(rename_all = "camelCase")]
#[schema(as = DecisionEvent)]
struct DecisionView {
    /// The decision: `retry`, `delivered`, `abandoned` or `hand over`. The value `hand over` means
    /// that `order-service erp reconcile` resent the order.
    decision: String,
    /// The reason, if one was given.
    #[schema(required)]
    reason: Option<String>,
    /// The ERP's order number, if the operator found the order there.
    #[schema(required)]
    erp_reference: Option<String>,
}

const STATUS: SchemaFn = || one_of(Status::TEXTS, "The current status.");
const MAIL_STATUS: SchemaFn = || one_of(mail::Status::TEXTS, "The current status.");
const AMOUNT: SchemaFn = || schemas::decimal_text("The amount paid.");
const REVERSED: SchemaFn = || schemas::decimal_text("The amount reversed.");
const REFUNDED: SchemaFn = || schemas::decimal_text("The amount refunded.");

impl From<HistoryEvent> for EventView {
    fn from(event: HistoryEvent) -> EventView {
        let view = EventView {
            at: db::rfc3339(event.at),
            operation_id: event.operation_id.into(),
            ..EventView::default()
        };
        match event.data {
            EventData::Command {
                name,
                client_id,
                status,
                error,
            } => {
                let command = Some(CommandView {
                    name,
                    status: status.as_str(),
                    error,
                });
                EventView {
                    by: Some(client_id.into()),
                    command,
                    ..view
                }
            }
            EventData::Payment {
                payment_id,
                client_id,
                payment,
            } => {
                let amount = payment.amount.normalize().to_string();
                let Payment {
                    currency,
                    method,
                    reference,
                    ..
                } = payment;
                let payment = Some(PaymentView {
                    payment_id,
                    amount,
                    currency,
                    method,
                    reference,
                });
                EventView {
                    by: Some(client_id.into()),
                    payment,
                    ..view
                }
            }
            EventData::Reversal {
                client_id,
                entry,
                currency,
                ..
            } => EventView {
                by: Some(client_id.into()),
                reversal: Some(ReversalView::new(entry, currency)),
                ..view
            },
            EventData::Refund {
                refund_id,
                client_id,
                refund,
            } => {
                let amount = refund.amount.normalize().to_string();
                let Refund {
                    currency,
                    external_refund_id,
                    reason,
                    ..
                } = refund;
                let refund = Some(RefundView {
                    refund_id,
                    amount,
                    currency,
                    external_refund_id,
                    reason,
                });
                EventView {
                    by: Some(client_id.into()),
                    refund,
                    ..view
                }
            }
            EventData::ManualBooking { client_id, booking } => EventView {
                by: client_id.map(String::from),
                manual_booking: Some(booking.into()),
                ..view
            },
            EventData::RefundAnswer {
                client_id,
                refund_id,
                answer,
            } => EventView {
                by: Some(client_id.into()),
                refund_answer: Some(RefundAnswerView {
                    refund_id,
                    answer: answer.as_str(),
                }),
                ..view
            },
            EventData::Shipment {
                shipment_id,
                client_id,
                shipment,
            } => {
                let Shipment {
                    external_shipment_id,
                    carrier,
                    tracking_number,
                    ..
                } = shipment;
                let shipment = Some(ShipmentView {
                    shipment_id,
                    external_shipment_id,
                    carrier,
                    tracking_number,
                });
                EventView {
                    by: Some(client_id.into()),
                    shipment,
                    ..view
                }
            }
            EventData::Mail {
                message_id,
                client_id,
                template,
                status,
            } => {
                let mail = Some(MailView {
                    message_id: message_id.into(),
                    template,
                    status: status.as_str(),
                });
                EventView {
                    by: Some(client_id.into()),
                    mail,
                    ..view
                }
            }
            EventData::Attempt {
                kind,
                number,
                ended_at,
                outcome,
                detail,
            } => {
                let ended_at = ended_at.map(db::rfc3339);
                let outcome = outcome.map(Outcome::as_str);
                let attempt = Some(AttemptView {
                    message: kind.as_str(),
                    number,
                    ended_at,
                    outcome,
                    detail,
                });
                EventView { attempt, ..view }
            }
            EventData::Decision(Decision {
                client_id,
                decision,
                reason,
                erp_reference,
                ..
            }) => {
                let decision = Some(DecisionView {
                    decision,
                    reason,
                    erp_reference,
                });
                EventView {
                    by: Some(client_id.into()),
                    decision,
                    ..view
                }
            }
        }
    }
}

fn history_example() -> Value {
    let events = json!([
        {
            "at": "2026-12-02T08:15:31.402Z",
            "operationId": OPERATION_ID,
            "by": "shop",
            "command": { "name": "orders.create", "status": "succeeded", "error": null },
        },
        {
            "at": "2026-12-02T08:15:31.420Z",
            "operationId": OPERATION_ID,
            "by": null,
            "attempt": {
                "message": "order.created",
                "number": 1,
                "endedAt": "2026-12-02T08:15:41.420Z",
                "outcome": "unknown",
                "detail": "no response within 10 s",
            },
        },
        {
            "at": "2026-12-02T09:02:11.007Z",
            "operationId": OPERATION_ID,
            "by": "anna",
            "decision": { "decision": "delivered", "reason": "Found in the ERP.", "erpReference": "SO-1042" },
        },
    ]);
    let links = json!({ "self": format!("{ORDER_PATH}/history"), "order": ORDER_PATH });
    json!({ "orderId": ORDER_ID, "events": events, "links": links })
}
