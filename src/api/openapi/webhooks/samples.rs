//! A sample body for each webhook. All are about one order of mugs at 11.90 EUR each, including 19 %
//! of tax. A test checks each sample against its schema.

use connector::erp::MessageType;
use rust_decimal::Decimal;
use serde_json::{Value, json};
use webhook::SALE_NOT_FOUND;

use crate::api::annotations::examples::{KEY, ORDER_ID, TIMESTAMP};
use crate::api::operations::operation_example;
use crate::outbox::Kind;

const PAYMENT_ID: &str = "pay_019adb5a34c27f10b6c9f1b0d5a1e9c4";
const REFUND_ID: &str = "ref_019adb5a34c27f10b6c9f1b0d5a1e9c4";

/// The body of an event of this type. `None` for a type that is not sent as a webhook.
pub(super) fn event(event_type: &str) -> Option<Value> {
    let mut body = match Kind::from_text(event_type)? {
        Kind::Erp(message_type) => to_erp(message_type)?,
        Kind::Shipped => json!({
            "externalOrderId": "1001",
            "fulfilment": "partly",
            "shipment": {
                "orderId": ORDER_ID,
                "externalShipmentId": "OUT/17",
                "carrier": "DHL",
                "trackingNumber": "JD0146",
                "items": [{"lineId": "1", "qty": "1"}],
            },
        }),
        Kind::Fulfilled => json!({"externalOrderId": "1001", "fulfilment": "shipped"}),
        Kind::CancelledAtErp => json!({"externalOrderId": "1001", "fulfilment": "open"}),
        Kind::RejectedByErp => json!({
            "externalOrderId": "1001",
            "reason": "the ERP returned 422: unknown SKU MUG",
        }),
        Kind::OperationUpdated => {
            let mut operation = operation_example();
            operation["erp"]["reference"] = json!("web/1001");
            json!({"externalOrderId": "1001", "idempotencyKey": KEY, "operation": operation})
        }
        Kind::Mail | Kind::PaidAtErp => return None,
    };

    body["type"] = json!(event_type);
    body["reference"] = json!("web/1001");
    body["orderId"] = json!(ORDER_ID);
    body["occurredAt"] = json!(TIMESTAMP);
    Some(body)
}

/// The fields that a message to the ERP has beyond those of every event.
fn to_erp(message_type: MessageType) -> Option<Value> {
    let mut held = desired(2);
    held["mayShip"] = json!(false);

    let fields = match message_type {
        MessageType::OrderCreated | MessageType::OrderReplaced | MessageType::OrderReleased => {
            json!({"order": order(2), "desired": desired(2)})
        }
        MessageType::OrderHeld => json!({"order": order(2), "desired": held}),
        MessageType::OrderAmended => json!({
            "order": order(3),
            "previous": order(2),
            "releasesHold": false,
            "desired": desired(3),
        }),
        MessageType::OrderCancelled => {
            held["cancelled"] = json!(true);
            json!({"reason": "The customer changed their mind.", "desired": held})
        }
        MessageType::OrderReopened => {
            json!({"order": order(2), "held": false, "desired": desired(2)})
        }
        MessageType::PaymentReceived => json!({
            "payment": {
                "paymentId": PAYMENT_ID,
                "amount": "23.8",
                "currency": "EUR",
                "method": "card",
                "reference": "pi_1",
            },
        }),
        MessageType::PaymentReversed => json!({
            "reversal": {
                "reference": "dp_1",
                "amount": "23.8",
                "paymentId": PAYMENT_ID,
                "paymentReference": "pi_1",
            },
            "order": order(2),
            "desired": held,
        }),
        MessageType::RefundCreated => about_refund_of_one_mug(1),
        MessageType::RefundWithdrawn => about_refund_of_one_mug(2),
        MessageType::BookkeepingDue | MessageType::ShippedFromShop => return None,
    };
    Some(fields)
}

/// The fields of a message about a refund, after which this many mugs are to ship.
fn about_refund_of_one_mug(mugs_to_ship: i64) -> Value {
    let one_mug = json!([{"lineId": "1", "qty": "1"}]);

    json!({
        "refund": {
            "refundId": REFUND_ID,
            "orderId": ORDER_ID,
            "amount": "11.9",
            "currency": "EUR",
            "externalRefundId": "re_1",
            "items": one_mug,
            "creditedAmount": "11.9",
            "repaidAmount": "0",
            "paidOutAmount": "11.9",
            "creditedItems": one_mug,
        },
        "earlierRefunds": [],
        "order": order(2),
        "desired": desired(mugs_to_ship),
    })
}

fn order(mugs: i64) -> Value {
    json!({
        "channel": "web",
        "externalOrderId": "1001",
        "customerId": "cus_123",
        "currency": "EUR",
        "pricesIncludeTax": true,
        "items": [{
            "lineId": "1",
            "kind": "product",
            "sku": "MUG",
            "name": "Mug",
            "qty": mugs.to_string(),
            "unit": "C62",
            "priceBaseQty": "1",
            "unitPrice": "11.9",
            "total": price(mugs),
            "taxes": taxes(mugs),
        }],
        "totals": {"gross": price(mugs)},
    })
}

/// The desired state of an order that may ship this many mugs.
fn desired(mugs: i64) -> Value {
    json!({
        "sequence": 1_796_199_331_402_611_i64,
        "cancelled": false,
        "mayShip": true,
        "lines": [{"lineId": "1", "sku": "MUG", "qty": mugs.to_string()}],
        "netSale": price(mugs),
        "taxes": taxes(mugs),
    })
}

fn price(mugs: i64) -> String {
    euros(1190 * mugs)
}

fn taxes(mugs: i64) -> Value {
    json!([{"rate": "19", "amount": euros(190 * mugs)}])
}

fn euros(cents: i64) -> String {
    Decimal::new(cents, 2).normalize().to_string()
}

/// The response to a lookup: both mugs are paid, and one has shipped and is invoiced.
pub(super) fn sale() -> Value {
    json!({
        "erpReference": "SO-1001",
        "sale": {
            "status": "confirmed",
            "lines": [{"lineId": "1", "shipped": "1", "returned": "0", "open": "1"}],
            "shipments": [{
                "externalShipmentId": "OUT/17",
                "trackingNumber": "JD0146",
                "items": [{"lineId": "1", "qty": "1"}],
            }],
            "documents": [{
                "kind": "invoice",
                "number": "INV-7",
                "posted": true,
                "date": "2026-03-03",
                "total": price(1),
                "taxes": taxes(1),
            }],
            "toInvoice": price(1),
            "payments": [{"reference": "pi_1", "amount": price(2), "date": "2026-03-02"}],
        },
    })
}

/// The response to the lookup of an order that the ERP does not have.
pub(super) fn no_sale() -> Value {
    json!({"code": SALE_NOT_FOUND})
}
