//! For every command, one request that succeeds and one that its business rules reject. A new
//! command needs a recipe here.

/// How to make a command succeed, and how to have it rejected.
pub struct Recipe {
    /// The command's name.
    pub command: &'static str,
    /// What has to be there before.
    pub before: &'static [Step],
    /// The call that works.
    pub call: Call,
    /// The call, under a key of its own and after the one that works, that the rules reject; and
    /// the code of the rejection.
    pub rejected: (Call, &'static str),
}

/// What is asked for. `{name}` in the path or the body stands for the field `name` of an answer
/// before.
#[derive(Clone, Copy)]
pub struct Call {
    /// HTTP method.
    pub method: &'static str,
    /// The path.
    pub path: &'static str,
    /// Further headers.
    pub headers: &'static [(&'static str, &'static str)],
    /// A JSON text.
    pub body: &'static str,
}

/// One thing that has to be there before.
pub enum Step {
    /// A command that succeeds.
    Call(Call),
    /// A statement past the service. `{name}` stands for the field `name` of an answer before.
    Sql(&'static str),
}

/// A `POST` of a JSON text.
pub const fn post(path: &'static str, body: &'static str) -> Call {
    Call {
        method: "POST",
        path,
        headers: &[],
        body,
    }
}

/// A `PUT` of a JSON text.
pub const fn put(
    path: &'static str,
    headers: &'static [(&'static str, &'static str)],
    body: &'static str,
) -> Call {
    Call {
        method: "PUT",
        path,
        headers,
        body,
    }
}

/// Create only.
pub const NEW: &[(&str, &str)] = &[("If-None-Match", "*")];
const SHOP_ORDER: &str =
    r#"{"customerId":"c","currency":"EUR","externalOrderId":"r-1","items":[{"sku":"A","qty":1}]}"#;
/// An order with a total of 10 EUR.
pub const ORDER: &str = r#"{"customerId":"c","customer":{"email":"c@shop.example"},"currency":"EUR","items":[{"sku":"A","qty":1,"total":"10"}],"totals":{"gross":"10"}}"#;
/// Four of the ten EUR of the order of the step before go back.
pub const REFUND: &str =
    r#"{"orderId":"{orderId}","amount":"4","currency":"EUR","externalRefundId":"r-1"}"#;
/// All ten EUR of the order of the step before are paid.
pub const PAYMENT: &str =
    r#"{"orderId":"{orderId}","amount":"10","currency":"EUR","method":"card"}"#;
/// Four EUR of the payment of the step before are charged back.
pub const CHARGEBACK: Call = post(
    "/v1/payments/{paymentId}/reverse",
    r#"{"reference":"dp_1","amount":"4"}"#,
);
/// Eight of the ten EUR of the order of the step before are paid, with the reference `pi_8`.
pub const EIGHT: &str =
    r#"{"orderId":"{orderId}","amount":"8","currency":"EUR","method":"card","reference":"pi_8"}"#;
/// Four EUR of that payment are charged back.
pub const CHARGEBACK_BY_REFERENCE: Call = post(
    "/v1/reversals",
    r#"{"orderId":"{orderId}","paymentReference":"pi_8","reference":"dp_1","amount":"4"}"#,
);
/// The money of a refund went back by bank.
pub const BY_BANK: &str = r#"{"returnedVia":"bank"}"#;
/// All of the order of the step before leaves the warehouse.
pub const SHIPMENT: &str = r#"{"orderId":"{orderId}","externalShipmentId":"OUT/1"}"#;
/// The ERP cancels the order of the step before.
pub const CANCEL_IN_ERP: Call = post("/v1/cancellations", r#"{"orderId":"{orderId}"}"#);
/// The unresolved operation that a command of manual resolution works on.
pub const UNRESOLVED: &str = "UPDATE operations SET status = 'unresolved', completed_at = NULL WHERE operation_id = '{operationId}'; \
     UPDATE outbox SET state = 'dead_letter' WHERE operation_id = '{operationId}'";

/// The tenant of the order of the step before has an ERP that accepts every message.
pub const WITH_SANDBOX: &str = "INSERT INTO connections (tenant_id, destination, kind, options, created_at, updated_at) \
     SELECT tenant_id, 'erp', 'sandbox', '{}', created_at, created_at FROM orders WHERE order_id = '{orderId}' \
     ON CONFLICT DO NOTHING";

/// A shop's webhook event that needs attention.
pub const SENT: &str = "INSERT INTO issues (tenant_id, issue_id, channel, external_order_id, code, subject, params, state, created_at, checked_at) \
     SELECT tenant_id, 'iss_{orderId}', 'web', NULL, 'event_unreadable', '', '{}', 'open', created_at, created_at \
     FROM orders WHERE order_id = '{orderId}'";
/// How that is decided.
pub const DEALT_WITH: Call = post(
    "/v1/issues/iss_{orderId}/resolve",
    r#"{"outcome":"done","reason":"a test"}"#,
);

/// The recipes.
pub const RECIPES: &[Recipe] = &[
    Recipe {
        command: "orders.create",
        before: &[],
        call: post("/v1/orders", SHOP_ORDER),
        rejected: (post("/v1/orders", SHOP_ORDER), "DuplicateOrder"),
    },
    Recipe {
        command: "orders.put",
        before: &[],
        call: put("/v1/orders/put-1", NEW, ORDER),
        rejected: (put("/v1/orders/put-1", NEW, ORDER), "PreconditionFailed"),
    },
    Recipe {
        command: "orders.cancel",
        before: &[Step::Call(post("/v1/orders", ORDER))],
        call: post(
            "/v1/orders/{orderId}/cancel",
            r#"{"reason":"changed their mind"}"#,
        ),
        rejected: (
            post("/v1/orders/{orderId}/cancel", "{}"),
            "OrderAlreadyCancelled",
        ),
    },
    Recipe {
        command: "orders.hold",
        before: &[
            Step::Call(post("/v1/orders", ORDER)),
            Step::Sql(WITH_SANDBOX),
        ],
        call: post("/v1/orders/{orderId}/hold", "{}"),
        rejected: (post("/v1/orders/nothing/hold", "{}"), "OrderNotFound"),
    },
    Recipe {
        command: "orders.release",
        before: &[
            Step::Call(post("/v1/orders", ORDER)),
            Step::Sql(WITH_SANDBOX),
            Step::Call(post("/v1/orders/{orderId}/hold", "{}")),
        ],
        call: post("/v1/orders/{orderId}/release", "{}"),
        rejected: (post("/v1/orders/nothing/release", "{}"), "OrderNotFound"),
    },
    Recipe {
        command: "orders.reopen",
        before: &[
            Step::Call(post("/v1/orders", ORDER)),
            Step::Call(post("/v1/orders/{orderId}/cancel", "{}")),
        ],
        call: post("/v1/orders/{orderId}/reopen", "{}"),
        rejected: (post("/v1/orders/{orderId}/reopen", "{}"), "OrderClosed"),
    },
    Recipe {
        command: "orders.fulfil",
        before: &[Step::Call(post("/v1/orders", ORDER))],
        call: post("/v1/orders/{orderId}/fulfil", "{}"),
        rejected: (post("/v1/orders/nothing/fulfil", "{}"), "OrderNotFound"),
    },
    Recipe {
        command: "refunds.withdraw",
        before: &[
            Step::Call(post("/v1/orders", ORDER)),
            Step::Call(post("/v1/refunds", REFUND)),
        ],
        call: post("/v1/refunds/{refundId}/withdraw", "{}"),
        rejected: (
            post("/v1/refunds/{refundId}/withdraw", "{}"),
            "RefundAlreadyWithdrawn",
        ),
    },
    Recipe {
        command: "payments.create",
        before: &[Step::Call(post("/v1/orders", ORDER))],
        call: post(
            "/v1/payments",
            r#"{"orderId":"{orderId}","amount":"4","currency":"EUR","method":"card","reference":"pi_1"}"#,
        ),
        rejected: (
            post(
                "/v1/payments",
                r#"{"orderId":"{orderId}","amount":"4","currency":"EUR","method":"card","reference":"pi_1"}"#,
            ),
            "DuplicatePayment",
        ),
    },
    Recipe {
        command: "refunds.create",
        before: &[Step::Call(post("/v1/orders", ORDER))],
        call: post("/v1/refunds", REFUND),
        rejected: (post("/v1/refunds", REFUND), "DuplicateRefund"),
    },
    Recipe {
        command: "reversals.create",
        before: &[
            Step::Call(post("/v1/orders", ORDER)),
            Step::Call(post("/v1/payments", EIGHT)),
        ],
        call: CHARGEBACK_BY_REFERENCE,
        rejected: (CHARGEBACK_BY_REFERENCE, "DuplicateReversal"),
    },
    Recipe {
        command: "payments.reverse",
        before: &[
            Step::Call(post("/v1/orders", ORDER)),
            Step::Call(post("/v1/payments", PAYMENT)),
        ],
        call: CHARGEBACK,
        rejected: (CHARGEBACK, "DuplicateReversal"),
    },
    Recipe {
        command: "refunds.return",
        before: &[
            Step::Call(post("/v1/orders", ORDER)),
            Step::Call(post("/v1/refunds", REFUND)),
        ],
        call: post("/v1/refunds/{refundId}/return", BY_BANK),
        rejected: (
            post("/v1/refunds/nothing/return", BY_BANK),
            "RefundNotFound",
        ),
    },
    Recipe {
        command: "shipments.create",
        before: &[Step::Call(post("/v1/orders", ORDER))],
        call: post("/v1/shipments", SHIPMENT),
        rejected: (post("/v1/shipments", SHIPMENT), "DuplicateShipment"),
    },
    Recipe {
        command: "shipments.track",
        before: &[
            Step::Call(post("/v1/orders", ORDER)),
            Step::Call(post("/v1/shipments", SHIPMENT)),
        ],
        call: put(
            "/v1/shipments",
            &[],
            r#"{"orderId":"{orderId}","externalShipmentId":"OUT/1","trackingNumber":"JD01"}"#,
        ),
        rejected: (
            put(
                "/v1/shipments",
                &[],
                r#"{"orderId":"{orderId}","externalShipmentId":"OUT/2"}"#,
            ),
            "ShipmentNotFound",
        ),
    },
    Recipe {
        command: "cancellations.create",
        before: &[Step::Call(post("/v1/orders", ORDER))],
        call: CANCEL_IN_ERP,
        rejected: (CANCEL_IN_ERP, "OrderAlreadyCancelled"),
    },
    Recipe {
        command: "stock.put",
        before: &[
            Step::Call(put("/v1/stock/PUT", &[], r#"{"onHand":5}"#)),
            Step::Call(post(
                "/v1/reservations",
                r#"{"items":[{"sku":"PUT","qty":3}]}"#,
            )),
        ],
        call: put("/v1/stock/PUT", &[], r#"{"onHand":12}"#),
        rejected: (
            put("/v1/stock/PUT", &[], r#"{"onHand":1}"#),
            "StockBelowReserved",
        ),
    },
    Recipe {
        command: "stock.put_levels",
        before: &[
            Step::Call(put("/v1/stock/LEVEL", &[], r#"{"onHand":5}"#)),
            Step::Call(post(
                "/v1/reservations",
                r#"{"items":[{"sku":"LEVEL","qty":3}]}"#,
            )),
        ],
        call: put(
            "/v1/stock",
            &[],
            r#"{"items":[{"sku":"LEVEL","onHand":12},{"sku":"NEW","onHand":1}]}"#,
        ),
        rejected: (
            put(
                "/v1/stock",
                &[],
                r#"{"items":[{"sku":"LEVEL","onHand":1},{"sku":"NEVER","onHand":1}]}"#,
            ),
            "StockBelowReserved",
        ),
    },
    Recipe {
        command: "reservations.create",
        before: &[Step::Call(put("/v1/stock/RESERVE", &[], r#"{"onHand":5}"#))],
        call: post(
            "/v1/reservations",
            r#"{"items":[{"sku":"RESERVE","qty":3}]}"#,
        ),
        rejected: (
            post(
                "/v1/reservations",
                r#"{"items":[{"sku":"RESERVE","qty":3}]}"#,
            ),
            "InsufficientStock",
        ),
    },
    Recipe {
        command: "reservations.release",
        before: &[
            Step::Call(put("/v1/stock/RELEASE", &[], r#"{"onHand":5}"#)),
            Step::Call(post(
                "/v1/reservations",
                r#"{"items":[{"sku":"RELEASE","qty":3}]}"#,
            )),
        ],
        call: post("/v1/reservations/{reservationId}/release", "{}"),
        rejected: (
            post("/v1/reservations/{reservationId}/release", "{}"),
            "ReservationAlreadyReleased",
        ),
    },
    Recipe {
        command: "messages.send",
        before: &[Step::Call(post("/v1/orders", ORDER))],
        call: post(
            "/v1/messages",
            r#"{"orderId":"{orderId}","template":"order-confirmation"}"#,
        ),
        rejected: (
            post(
                "/v1/messages",
                r#"{"orderId":"ord_0","template":"order-confirmation"}"#,
            ),
            "OrderNotFound",
        ),
    },
    Recipe {
        command: "operations.retry",
        before: &[Step::Call(post("/v1/orders", ORDER)), Step::Sql(UNRESOLVED)],
        call: post("/v1/operations/{operationId}/retry", "{}"),
        rejected: (
            post("/v1/operations/{operationId}/retry", "{}"),
            "OperationNotUnresolved",
        ),
    },
    Recipe {
        command: "operations.resolve",
        before: &[Step::Call(post("/v1/orders", ORDER)), Step::Sql(UNRESOLVED)],
        call: post(
            "/v1/operations/{operationId}/resolve",
            r#"{"outcome":"abandoned","reason":"a test"}"#,
        ),
        rejected: (
            post(
                "/v1/operations/{operationId}/resolve",
                r#"{"outcome":"abandoned","reason":"a test"}"#,
            ),
            "OperationNotUnresolved",
        ),
    },
    Recipe {
        command: "deliveries.resolve",
        before: &[Step::Call(post("/v1/orders", ORDER)), Step::Sql(SENT)],
        call: DEALT_WITH,
        rejected: (DEALT_WITH, "IssueNotOpen"),
    },
];
