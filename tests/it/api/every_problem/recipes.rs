//! A valid request for every read, and a request that provokes each operation-specific error.

use order_service::problem::Code;

use crate::commands::every_command::recipes::{
    BY_BANK, CANCEL_IN_ERP, CHARGEBACK, CHARGEBACK_BY_REFERENCE, Call, DEALT_WITH, EIGHT, NEW,
    ORDER, REFUND, SHIPMENT, Step, UNRESOLVED, WITH_SANDBOX, post, put,
};

/// How to make a read succeed.
pub struct ReadRecipe {
    /// The `operationId`.
    pub operation: &'static str,
    /// What has to be there before.
    pub before: &'static [Step],
    /// The call that works.
    pub call: Call,
    /// The table and the column without which it cannot answer; an open read needs none.
    pub needs: Option<(&'static str, &'static str)>,
}

/// How to meet one rejection of one operation.
pub struct Rejection {
    /// The `operationId`.
    pub operation: &'static str,
    /// What it says.
    pub code: Code,
    /// What has to be there before.
    pub before: &'static [Step],
    /// The call that is rejected.
    pub call: Call,
}

/// A read as a call.
pub const fn get(path: &'static str) -> Call {
    Call {
        method: "GET",
        path,
        headers: &[],
        body: "",
    }
}

const fn read(
    operation: &'static str,
    before: &'static [Step],
    path: &'static str,
    needs: (&'static str, &'static str),
) -> ReadRecipe {
    ReadRecipe {
        operation,
        before,
        call: get(path),
        needs: Some(needs),
    }
}

const fn open_read(operation: &'static str, path: &'static str) -> ReadRecipe {
    ReadRecipe {
        operation,
        before: &[],
        call: get(path),
        needs: None,
    }
}

const fn rejection(
    operation: &'static str,
    code: Code,
    before: &'static [Step],
    call: Call,
) -> Rejection {
    Rejection {
        operation,
        code,
        before,
        call,
    }
}

/// An order of the total of 10 EUR.
const AN_ORDER: Step = Step::Call(post("/v1/orders", ORDER));
/// The order of the step before is cancelled.
const CANCELLED: Step = Step::Call(post("/v1/orders/{orderId}/cancel", "{}"));
/// Eight of the ten EUR of the order of the step before are paid.
const PAID: Step = Step::Call(post("/v1/payments", EIGHT));
const REFUNDED: Step = Step::Call(post("/v1/refunds", REFUND));
const FULL: Step = Step::Sql(
    "WITH RECURSIVE numbers (n) AS (SELECT 1 UNION ALL SELECT n + 1 FROM numbers WHERE n < 1000) \
     INSERT INTO outbox (tenant_id, message_id, operation_id, kind, order_id, position, state, payload, created_at) \
     SELECT tenant_id, order_id || n, order_id || n, 'payment.received', order_id, 2, 'delivered', 'null', created_at \
     FROM orders, numbers WHERE tenant_id = 'acme' AND order_id = '{orderId}'",
);
/// The ERP has rejected the order of the step before.
const REJECTED: Step = Step::Sql(
    "UPDATE orders SET status = 'rejected' WHERE order_id = '{orderId}'; \
     UPDATE outbox SET state = 'rejected' WHERE order_id = '{orderId}'",
);
/// The ERP has the order of the step before.
const CONFIRMED: Step = Step::Sql(
    "UPDATE orders SET status = 'confirmed' WHERE order_id = '{orderId}'; \
     UPDATE outbox SET state = 'delivered' WHERE order_id = '{orderId}'",
);
const CANCELLED_IN_ERP: Step =
    Step::Sql("UPDATE orders SET status = 'cancelled' WHERE order_id = '{orderId}'");
/// The inbox has imported the order of the step before from a shop, which is paused.
const IMPORTED: Step = Step::Sql(
    "UPDATE orders SET channel = 'imported', client_id = 'imported' WHERE order_id = '{orderId}'; \
     INSERT INTO shops (tenant_id, channel, path, kind, secret_name, settings, key_hash, paused_at, next_poll_at, seen_until, created_at) \
     SELECT tenant_id, channel, 'imported', 'woocommerce', 'ORDERS_SECRET_WOO', '{}', (SELECT min(key_hash) FROM api_keys), \
     created_at, created_at, created_at, created_at FROM orders WHERE order_id = '{orderId}' ON CONFLICT DO NOTHING",
);
const WITH_ODOO: Step = Step::Sql("UPDATE connections SET kind = 'odoo' WHERE destination = 'erp'");
const WITHOUT_CONNECTION: Step = Step::Sql("DELETE FROM connections WHERE destination = 'erp'");
const SHIPPED: Step = Step::Call(post("/v1/shipments", SHIPMENT));
/// The customer of the order of the step before is written to.
const A_MESSAGE: Step = Step::Call(post("/v1/messages", CONFIRM));
const CONFIRM: &str = r#"{"orderId":"{orderId}","template":"order-confirmation"}"#;
/// To replace whatever stands.
const STANDING: &[(&str, &str)] = &[("If-Match", "*")];
const SHOP_ORDER: &str = r#"{"customerId":"c","currency":"EUR","channel":"walk","externalOrderId":"w-1","items":[{"sku":"A","qty":1}]}"#;
const CHEAPER: &str = r#"{"customerId":"c","currency":"EUR","items":[{"sku":"A","qty":1,"total":"5"}],"totals":{"gross":"5"}}"#;
const OTHER_SKU: &str =
    r#"{"customerId":"c","currency":"EUR","items":[{"lineId":"1","name":"N","sku":"B","qty":1}]}"#;
const WITH_LINE_ID: &str =
    r#"{"customerId":"c","currency":"EUR","items":[{"lineId":"1","name":"N","sku":"A","qty":1}]}"#;
const IN_CROWNS: &str = r#"{"customerId":"c","currency":"CZK","items":[{"sku":"A","qty":1}]}"#;
const GIVEN_UP: &str = r#"{"outcome":"abandoned","reason":"a test"}"#;
const OF_NO_ORDER: &str = r#"{"orderId":"nothing","amount":"1","currency":"EUR","method":"card"}"#;
const CONFIRM_NOTHING: &str = r#"{"orderId":"nothing","template":"order-confirmation"}"#;
const TELL_OF_NO_PAYMENT: &str = r#"{"orderId":"{orderId}","template":"payment-received"}"#;
const IN_DOLLARS: &str = r#"{"orderId":"{orderId}","amount":"1","currency":"USD","method":"card"}"#;
const TOO_MUCH: &str =
    r#"{"orderId":"{orderId}","amount":"10.01","currency":"EUR","method":"card"}"#;

const BACK_OF_NO_ORDER: &str = r#"{"orderId":"nothing","amount":"1","currency":"EUR"}"#;
const BACK_IN_DOLLARS: &str = r#"{"orderId":"{orderId}","amount":"1","currency":"USD"}"#;
const TOO_MUCH_BACK: &str = r#"{"orderId":"{orderId}","amount":"10.01","currency":"EUR"}"#;
const NINE_BACK: &str = r#"{"reference":"dp_9","amount":"9"}"#;
const NINE_BACK_BY_REFERENCE: &str =
    r#"{"orderId":"{orderId}","paymentReference":"pi_8","reference":"dp_9","amount":"9"}"#;
const CHARGEBACK_OF_NO_ORDER: &str =
    r#"{"orderReference":"web/nothing","paymentReference":"pi_8","reference":"dp_1","amount":"1"}"#;
const SHIP_NOTHING: &str = r#"{"orderId":"nothing","externalShipmentId":"OUT/1"}"#;
const NUMBERED: Step =
    Step::Sql("UPDATE orders SET erp_reference = 'SO-1' WHERE order_id = '{orderId}'");
const SHIP_OTHER_SALE: &str =
    r#"{"orderId":"{orderId}","erpReference":"SO-2","externalShipmentId":"OUT/1"}"#;
const CANCEL_OTHER_SALE: &str = r#"{"orderId":"{orderId}","erpReference":"SO-2"}"#;
const SHIP_MORE: &str = r#"{"orderId":"{orderId}","externalShipmentId":"OUT/2"}"#;

/// The reads.
pub const READS: &[ReadRecipe] = &[
    read(
        "ordersList",
        &[AN_ORDER],
        "/v1/orders",
        ("orders", "document"),
    ),
    // This is no read, but like one it takes no key.
    ReadRecipe {
        operation: "checksRequest",
        before: &[AN_ORDER, Step::Sql(WITH_SANDBOX)],
        call: post("/v1/checks", r#"{"references":["{orderId}"]}"#),
        needs: Some(("connections", "options")),
    },
    read(
        "ordersCheck",
        &[AN_ORDER],
        "/v1/orders/{orderId}/check",
        ("orders", "status"),
    ),
    read(
        "ordersHistory",
        &[AN_ORDER],
        "/v1/orders/{orderId}/history",
        ("operations", "status"),
    ),
    read(
        "ordersGet",
        &[AN_ORDER],
        "/v1/orders/{orderId}",
        ("orders", "document"),
    ),
    read(
        "paymentsGet",
        &[AN_ORDER, PAID],
        "/v1/payments/{paymentId}",
        ("payments", "document"),
    ),
    read(
        "refundsList",
        &[AN_ORDER, REFUNDED],
        "/v1/orders/{orderId}/refunds",
        ("refunds", "document"),
    ),
    read(
        "refundsGet",
        &[AN_ORDER, REFUNDED],
        "/v1/refunds/{refundId}",
        ("refunds", "document"),
    ),
    read(
        "shipmentsGet",
        &[AN_ORDER, SHIPPED],
        "/v1/shipments/{shipmentId}",
        ("shipments", "document"),
    ),
    read(
        "stockGet",
        &[Step::Call(put("/v1/stock/READ", &[], r#"{"onHand":5}"#))],
        "/v1/stock/READ",
        ("stock", "on_hand"),
    ),
    read(
        "reservationsGet",
        &[
            Step::Call(put("/v1/stock/HELD", &[], r#"{"onHand":5}"#)),
            Step::Call(post(
                "/v1/reservations",
                r#"{"items":[{"sku":"HELD","qty":3}]}"#,
            )),
        ],
        "/v1/reservations/{reservationId}",
        ("reservations", "operation_id"),
    ),
    read(
        "stockList",
        &[Step::Call(put("/v1/stock/LISTED", &[], r#"{"onHand":5}"#))],
        "/v1/stock",
        ("stock", "on_hand"),
    ),
    read(
        "messagesGet",
        &[AN_ORDER, A_MESSAGE],
        "/v1/messages/{messageId}",
        ("messages", "template"),
    ),
    read(
        "issuesList",
        &[AN_ORDER, Step::Sql(UNRESOLVED)],
        "/v1/issues",
        ("operations", "updated_at"),
    ),
    read(
        "connectionsList",
        &[],
        "/v1/connections",
        ("api_keys", "client_id"),
    ),
    read(
        "operationsList",
        &[AN_ORDER],
        "/v1/operations",
        ("operations", "status"),
    ),
    read(
        "operationsGet",
        &[AN_ORDER],
        "/v1/operations/{operationId}",
        ("operations", "status"),
    ),
    read(
        "idempotencyPolicyGet",
        &[],
        "/v1/idempotency-policy",
        ("api_keys", "client_id"),
    ),
    open_read("healthAlive", "/healthz"),
    open_read("healthReady", "/readyz"),
    open_read("serviceContract", "/openapi.json"),
];

/// The rejections.
pub const REJECTIONS: &[Rejection] = &[
    rejection(
        "ordersCreate",
        Code::DuplicateOrder,
        &[Step::Call(post("/v1/orders", SHOP_ORDER))],
        post("/v1/orders", SHOP_ORDER),
    ),
    rejection(
        "ordersPut",
        Code::PreconditionFailed,
        &[Step::Call(put("/v1/orders/walk-stands", NEW, ORDER))],
        put("/v1/orders/walk-stands", NEW, ORDER),
    ),
    rejection(
        "ordersPut",
        Code::DuplicateOrder,
        &[Step::Call(put(
            "/v1/orders/walk-first",
            NEW,
            r#"{"customerId":"c","currency":"EUR","externalOrderId":"w-2","items":[{"sku":"A","qty":1}]}"#,
        ))],
        put(
            "/v1/orders/walk-second",
            NEW,
            r#"{"customerId":"c","currency":"EUR","externalOrderId":"w-2","items":[{"sku":"A","qty":1}]}"#,
        ),
    ),
    rejection(
        "ordersPut",
        Code::OrderIdentityFixed,
        &[AN_ORDER],
        put(
            "/v1/orders/{orderId}",
            STANDING,
            r#"{"customerId":"c","currency":"EUR","externalOrderId":"w-3","items":[{"sku":"A","qty":1}]}"#,
        ),
    ),
    rejection(
        "ordersPut",
        Code::OrderNotReplaceable,
        &[AN_ORDER, CANCELLED],
        put("/v1/orders/{orderId}", STANDING, CHEAPER),
    ),
    rejection(
        "ordersPut",
        Code::CurrencyMismatch,
        &[AN_ORDER, PAID],
        put("/v1/orders/{orderId}", STANDING, IN_CROWNS),
    ),
    rejection(
        "ordersCancel",
        Code::OrderNotFound,
        &[],
        post("/v1/orders/nothing/cancel", "{}"),
    ),
    rejection(
        "ordersCancel",
        Code::OrderAlreadyCancelled,
        &[AN_ORDER, CANCELLED],
        post("/v1/orders/{orderId}/cancel", "{}"),
    ),
    rejection(
        "ordersCancel",
        Code::OrderNotCancellable,
        &[
            AN_ORDER,
            Step::Sql(
                "UPDATE orders SET status = 'rejected', given_up_at = created_at WHERE order_id = '{orderId}'",
            ),
        ],
        post("/v1/orders/{orderId}/cancel", "{}"),
    ),
    rejection(
        "ordersPut",
        Code::NotSupportedByErp,
        &[
            Step::Call(post("/v1/orders", WITH_LINE_ID)),
            Step::Sql(WITH_SANDBOX),
            WITH_ODOO,
            CONFIRMED,
        ],
        put("/v1/orders/{orderId}", STANDING, OTHER_SKU),
    ),
    rejection(
        "ordersPut",
        Code::OrderOwnedByShop,
        &[AN_ORDER, IMPORTED],
        put("/v1/orders/{orderId}", STANDING, CHEAPER),
    ),
    rejection(
        "ordersHold",
        Code::OrderOwnedByShop,
        &[AN_ORDER, IMPORTED],
        post("/v1/orders/{orderId}/hold", r#"{"onHold":false}"#),
    ),
    rejection(
        "ordersRelease",
        Code::OrderOwnedByShop,
        &[AN_ORDER, IMPORTED],
        post("/v1/orders/{orderId}/release", "{}"),
    ),
    rejection(
        "ordersReopen",
        Code::OrderOwnedByShop,
        &[AN_ORDER, IMPORTED],
        post("/v1/orders/{orderId}/reopen", "{}"),
    ),
    rejection(
        "ordersHold",
        Code::OrderNotFound,
        &[],
        post("/v1/orders/nothing/hold", "{}"),
    ),
    rejection(
        "ordersRelease",
        Code::OrderNotFound,
        &[],
        post("/v1/orders/nothing/release", "{}"),
    ),
    rejection(
        "ordersReopen",
        Code::OrderNotFound,
        &[],
        post("/v1/orders/nothing/reopen", "{}"),
    ),
    rejection(
        "ordersFulfil",
        Code::OrderNotFound,
        &[],
        post("/v1/orders/nothing/fulfil", "{}"),
    ),
    rejection(
        "ordersHold",
        Code::NotSupportedByErp,
        &[AN_ORDER, WITHOUT_CONNECTION],
        post("/v1/orders/{orderId}/hold", "{}"),
    ),
    rejection(
        "ordersReopen",
        Code::NotSupportedByErp,
        &[AN_ORDER, CONFIRMED, CANCELLED_IN_ERP, WITHOUT_CONNECTION],
        post("/v1/orders/{orderId}/reopen", "{}"),
    ),
    rejection(
        "ordersReopen",
        Code::CancellationInProgress,
        &[AN_ORDER, CONFIRMED, CANCELLED],
        post("/v1/orders/{orderId}/reopen", "{}"),
    ),
    rejection(
        "ordersReopen",
        Code::OrderClosed,
        &[AN_ORDER],
        post("/v1/orders/{orderId}/reopen", "{}"),
    ),
    rejection(
        "ordersFulfil",
        Code::OrderClosed,
        &[AN_ORDER, CANCELLED],
        post("/v1/orders/{orderId}/fulfil", "{}"),
    ),
    rejection(
        "refundsWithdraw",
        Code::RefundNotFound,
        &[],
        post("/v1/refunds/nothing/withdraw", "{}"),
    ),
    rejection(
        "refundsWithdraw",
        Code::RefundAlreadyWithdrawn,
        &[
            AN_ORDER,
            REFUNDED,
            Step::Call(post("/v1/refunds/{refundId}/withdraw", "{}")),
        ],
        post("/v1/refunds/{refundId}/withdraw", "{}"),
    ),
    rejection(
        "paymentsCreate",
        Code::OrderNotFound,
        &[],
        post("/v1/payments", OF_NO_ORDER),
    ),
    rejection(
        "paymentsCreate",
        Code::OrderClosed,
        &[AN_ORDER, CANCELLED],
        post("/v1/payments", TOO_MUCH),
    ),
    rejection(
        "paymentsCreate",
        Code::DuplicatePayment,
        &[AN_ORDER, PAID],
        post("/v1/payments", EIGHT),
    ),
    rejection(
        "paymentsCreate",
        Code::CurrencyMismatch,
        &[AN_ORDER],
        post("/v1/payments", IN_DOLLARS),
    ),
    rejection(
        "paymentsCreate",
        Code::Overpayment,
        &[AN_ORDER],
        post("/v1/payments", TOO_MUCH),
    ),
    rejection(
        "refundsCreate",
        Code::OrderNotFound,
        &[],
        post("/v1/refunds", BACK_OF_NO_ORDER),
    ),
    rejection(
        "refundsCreate",
        Code::DuplicateRefund,
        &[AN_ORDER, REFUNDED],
        post("/v1/refunds", REFUND),
    ),
    rejection(
        "refundsCreate",
        Code::CurrencyMismatch,
        &[AN_ORDER],
        post("/v1/refunds", BACK_IN_DOLLARS),
    ),
    rejection(
        "refundsCreate",
        Code::RefundTooHigh,
        &[AN_ORDER],
        post("/v1/refunds", TOO_MUCH_BACK),
    ),
    rejection(
        "reversalsCreate",
        Code::OrderNotFound,
        &[],
        post("/v1/reversals", CHARGEBACK_OF_NO_ORDER),
    ),
    rejection(
        "reversalsCreate",
        Code::PaymentNotFound,
        &[AN_ORDER],
        CHARGEBACK_BY_REFERENCE,
    ),
    rejection(
        "reversalsCreate",
        Code::DuplicateReversal,
        &[AN_ORDER, PAID, Step::Call(CHARGEBACK)],
        CHARGEBACK_BY_REFERENCE,
    ),
    rejection(
        "reversalsCreate",
        Code::ReversalTooHigh,
        &[AN_ORDER, PAID],
        post("/v1/reversals", NINE_BACK_BY_REFERENCE),
    ),
    rejection(
        "paymentsReverse",
        Code::PaymentNotFound,
        &[],
        post("/v1/payments/nothing/reverse", NINE_BACK),
    ),
    rejection(
        "paymentsReverse",
        Code::DuplicateReversal,
        &[AN_ORDER, PAID, Step::Call(CHARGEBACK)],
        CHARGEBACK,
    ),
    rejection(
        "paymentsReverse",
        Code::ReversalTooHigh,
        &[AN_ORDER, PAID],
        post("/v1/payments/{paymentId}/reverse", NINE_BACK),
    ),
    rejection(
        "refundsReturn",
        Code::RefundNotFound,
        &[],
        post("/v1/refunds/nothing/return", BY_BANK),
    ),
    rejection(
        "refundsReturn",
        Code::OrderClosed,
        &[AN_ORDER, REFUNDED, FULL],
        post("/v1/refunds/{refundId}/return", BY_BANK),
    ),
    rejection(
        "shipmentsCreate",
        Code::OrderNotFound,
        &[],
        post("/v1/shipments", SHIP_NOTHING),
    ),
    rejection(
        "shipmentsCreate",
        Code::DuplicateShipment,
        &[AN_ORDER, SHIPPED],
        post("/v1/shipments", SHIPMENT),
    ),
    rejection(
        "shipmentsCreate",
        Code::ShippedTooMuch,
        &[AN_ORDER, SHIPPED],
        post("/v1/shipments", SHIP_MORE),
    ),
    rejection(
        "shipmentsCreate",
        Code::ErpReferenceMismatch,
        &[AN_ORDER, NUMBERED],
        post("/v1/shipments", SHIP_OTHER_SALE),
    ),
    rejection(
        "shipmentsTrack",
        Code::ErpReferenceMismatch,
        &[AN_ORDER, NUMBERED, SHIPPED],
        put("/v1/shipments", &[], SHIP_OTHER_SALE),
    ),
    rejection(
        "cancellationsCreate",
        Code::ErpReferenceMismatch,
        &[AN_ORDER, NUMBERED],
        post("/v1/cancellations", CANCEL_OTHER_SALE),
    ),
    rejection(
        "shipmentsTrack",
        Code::OrderNotFound,
        &[],
        put("/v1/shipments", &[], SHIP_NOTHING),
    ),
    rejection(
        "shipmentsTrack",
        Code::ShipmentNotFound,
        &[AN_ORDER],
        put("/v1/shipments", &[], SHIPMENT),
    ),
    rejection(
        "shipmentsTrack",
        Code::OrderClosed,
        &[AN_ORDER, SHIPPED, FULL],
        put("/v1/shipments", &[], SHIPMENT),
    ),
    rejection(
        "cancellationsCreate",
        Code::OrderNotFound,
        &[],
        post("/v1/cancellations", r#"{"reference":"web/nothing"}"#),
    ),
    rejection(
        "cancellationsCreate",
        Code::OrderAlreadyCancelled,
        &[AN_ORDER, CANCELLED],
        CANCEL_IN_ERP,
    ),
    rejection(
        "cancellationsCreate",
        Code::OrderNotCancellable,
        &[AN_ORDER, SHIPPED],
        CANCEL_IN_ERP,
    ),
    rejection(
        "checksRequest",
        Code::InvalidRequest,
        &[],
        post("/v1/checks", r#"{"references":[]}"#),
    ),
    rejection(
        "stockPut",
        Code::StockBelowReserved,
        &[
            Step::Call(put("/v1/stock/BELOW", &[], r#"{"onHand":5}"#)),
            Step::Call(post(
                "/v1/reservations",
                r#"{"items":[{"sku":"BELOW","qty":3}]}"#,
            )),
        ],
        put("/v1/stock/BELOW", &[], r#"{"onHand":2}"#),
    ),
    rejection(
        "stockPutLevels",
        Code::StockBelowReserved,
        &[
            Step::Call(put("/v1/stock/UNDER", &[], r#"{"onHand":5}"#)),
            Step::Call(post(
                "/v1/reservations",
                r#"{"items":[{"sku":"UNDER","qty":3}]}"#,
            )),
        ],
        put(
            "/v1/stock",
            &[],
            r#"{"items":[{"sku":"UNDER","onHand":2}]}"#,
        ),
    ),
    rejection(
        "reservationsCreate",
        Code::InsufficientStock,
        &[Step::Call(put("/v1/stock/SCARCE", &[], r#"{"onHand":1}"#))],
        post(
            "/v1/reservations",
            r#"{"items":[{"sku":"SCARCE","qty":2}]}"#,
        ),
    ),
    rejection(
        "reservationsCreate",
        Code::OrderNotFound,
        &[],
        post(
            "/v1/reservations",
            r#"{"orderId":"nothing","items":[{"sku":"SCARCE","qty":1}]}"#,
        ),
    ),
    rejection(
        "reservationsCreate",
        Code::OrderClosed,
        &[AN_ORDER, CANCELLED],
        post(
            "/v1/reservations",
            r#"{"orderId":"{orderId}","items":[{"sku":"SCARCE","qty":1}]}"#,
        ),
    ),
    rejection(
        "reservationsRelease",
        Code::ReservationNotFound,
        &[],
        post("/v1/reservations/nothing/release", "{}"),
    ),
    rejection(
        "reservationsRelease",
        Code::ReservationAlreadyReleased,
        &[
            Step::Call(put("/v1/stock/FREED", &[], r#"{"onHand":5}"#)),
            Step::Call(post(
                "/v1/reservations",
                r#"{"items":[{"sku":"FREED","qty":3}]}"#,
            )),
            Step::Call(post("/v1/reservations/{reservationId}/release", "{}")),
        ],
        post("/v1/reservations/{reservationId}/release", "{}"),
    ),
    rejection(
        "messagesSend",
        Code::OrderNotFound,
        &[],
        post("/v1/messages", CONFIRM_NOTHING),
    ),
    rejection(
        "messagesSend",
        Code::NoRecipient,
        &[Step::Call(post(
            "/v1/orders",
            r#"{"customerId":"c","currency":"EUR","items":[{"sku":"A","qty":1}]}"#,
        ))],
        post("/v1/messages", CONFIRM),
    ),
    rejection(
        "messagesSend",
        Code::NothingPaid,
        &[AN_ORDER],
        post("/v1/messages", TELL_OF_NO_PAYMENT),
    ),
    rejection(
        "operationsRetry",
        Code::OperationNotFound,
        &[],
        post("/v1/operations/nothing/retry", "{}"),
    ),
    rejection(
        "operationsRetry",
        Code::OperationNotUnresolved,
        &[AN_ORDER],
        post("/v1/operations/{operationId}/retry", "{}"),
    ),
    rejection(
        "operationsResolve",
        Code::OperationNotFound,
        &[],
        post("/v1/operations/nothing/resolve", GIVEN_UP),
    ),
    rejection(
        "operationsResolve",
        Code::OperationNotUnresolved,
        &[AN_ORDER],
        post("/v1/operations/{operationId}/resolve", GIVEN_UP),
    ),
    rejection("issuesResolve", Code::IssueNotOpen, &[AN_ORDER], DEALT_WITH),
    rejection(
        "issuesResolve",
        Code::ResolutionNotApplicable,
        &[AN_ORDER, Step::Sql(UNRESOLVED)],
        post(
            "/v1/issues/{operationId}/resolve",
            r#"{"outcome":"done","reason":"a test"}"#,
        ),
    ),
    rejection(
        "ordersCheck",
        Code::OrderNotFound,
        &[],
        get("/v1/orders/nothing/check"),
    ),
    rejection(
        "ordersHistory",
        Code::OrderNotFound,
        &[],
        get("/v1/orders/nothing/history"),
    ),
    rejection(
        "ordersGet",
        Code::OrderNotFound,
        &[],
        get("/v1/orders/nothing"),
    ),
    rejection(
        "paymentsGet",
        Code::PaymentNotFound,
        &[],
        get("/v1/payments/nothing"),
    ),
    rejection(
        "refundsList",
        Code::OrderNotFound,
        &[],
        get("/v1/orders/nothing/refunds"),
    ),
    rejection(
        "refundsGet",
        Code::RefundNotFound,
        &[],
        get("/v1/refunds/nothing"),
    ),
    rejection(
        "shipmentsGet",
        Code::ShipmentNotFound,
        &[],
        get("/v1/shipments/nothing"),
    ),
    rejection(
        "messagesGet",
        Code::MessageNotFound,
        &[],
        get("/v1/messages/nothing"),
    ),
    rejection("stockGet", Code::SkuNotFound, &[], get("/v1/stock/nothing")),
    rejection(
        "reservationsGet",
        Code::ReservationNotFound,
        &[],
        get("/v1/reservations/nothing"),
    ),
    rejection(
        "operationsGet",
        Code::OperationNotFound,
        &[],
        get("/v1/operations/nothing"),
    ),
    // These come last, because each recipe compares all rows.
    rejection(
        "ordersHold",
        Code::OrderClosed,
        &[AN_ORDER, FULL],
        post("/v1/orders/{orderId}/hold", "{}"),
    ),
    rejection(
        "ordersRelease",
        Code::OrderClosed,
        &[AN_ORDER, FULL],
        post("/v1/orders/{orderId}/release", "{}"),
    ),
    rejection(
        "ordersPut",
        Code::OrderClosed,
        &[AN_ORDER, FULL],
        put("/v1/orders/{orderId}", STANDING, CHEAPER),
    ),
    rejection(
        "operationsRetry",
        Code::OrderClosed,
        &[AN_ORDER, REJECTED, FULL],
        post("/v1/operations/{operationId}/retry", "{}"),
    ),
    rejection(
        "messagesSend",
        Code::OrderClosed,
        &[AN_ORDER, FULL],
        post("/v1/messages", CONFIRM),
    ),
];
