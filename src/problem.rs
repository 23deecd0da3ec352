//! The error catalogue: every code that a client can receive, with its status, title, retry
//! behaviour and remedy. Responses, `docs/errors.md` and the OpenAPI spec are generated from it.

use model::body::Violation;
use serde::{Serialize, Serializer};

use crate::id::OrderId;

/// Whether a retry can succeed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Retry {
    /// The same request would get the same error.
    No,
    /// The command was not executed, or its outcome is unknown. Retry with the same key.
    SameKey,
}

/// Whether a command's error response is stored under its idempotency key.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Storage {
    /// A business rejection: stored, and replayed byte for byte.
    Stored,
    /// Not stored. The state of the key is unchanged.
    NotStored,
}

/// One row of the catalogue.
#[derive(Clone, Copy, Debug)]
pub struct Entry {
    /// What clients branch on.
    pub code: Code,
    /// The stable name, sent in the `error` field.
    pub name: &'static str,
    /// HTTP status code.
    pub status: u16,
    /// A summary that is the same for every occurrence (RFC 9457, section 3.1.3).
    pub title: &'static str,
    /// What the client should do next, sent in the `message` field.
    pub advice: &'static str,
    /// Whether a retry can succeed.
    pub retry: Retry,
    /// Whether the response is stored under the idempotency key.
    pub storage: Storage,
}

macro_rules! catalogue {
    ($($(#[$doc:meta])* $code:ident: $status:literal, $retry:ident, $storage:ident, $title:literal, $advice:literal;)*) => {
        /// A stable error code. Its meaning and status never change; new codes may be added.
        #[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
        pub enum Code { $($(#[$doc])* #[doc = $title] $code,)* }

        /// Every error, in the order of `docs/errors.md`.
        pub const CATALOGUE: &[Entry] = &[$(Entry {
            code: Code::$code, name: stringify!($code), status: $status, title: $title, advice: $advice,
            retry: Retry::$retry, storage: Storage::$storage,
        },)*];
    };
}

catalogue! {
    Unauthenticated: 401, No, NotStored,
        "The API key is missing, unknown or revoked",
        "Send a valid API key in 'Authorization: Bearer API_KEY'. You can reuse the idempotency \
         key.";
    SignatureInvalid: 401, No, NotStored,
        "The signature is missing or invalid",
        "Use the same secret in the shop's webhook and in the environment variable that you \
         passed to 'order-service shop set', then restart the service.";
    Forbidden: 403, No, NotStored,
        "The API key lacks a required scope",
        "Ask your administrator for an API key with the scope given in 'detail'. You can reuse \
         the idempotency key.";
    IdempotencyKeyMissing: 400, No, NotStored,
        "The Idempotency-Key header is missing",
        "Generate a UUID for this request, persist it before the first attempt, and send it with every retry.";
    IdempotencyKeyInvalid: 400, No, NotStored,
        "The Idempotency-Key header is invalid",
        "Send the header once, with 1 to 255 visible ASCII characters. A UUID is recommended.";
    UnsupportedMediaType: 415, No, NotStored,
        "The body must be uncompressed application/json",
        "Send 'Content-Type: application/json' and no 'Content-Encoding'.";
    PayloadTooLarge: 413, No, NotStored,
        "The body is too large",
        "Stay within the limit given in 'detail'.";
    RequestTimeout: 408, SameKey, NotStored,
        "The request body didn't arrive in time",
        "Nothing was executed. Retry the same request with the same key.";
    MalformedRequest: 400, No, NotStored,
        "The request is malformed",
        "Fix the error described in 'detail' and resend the request. You can reuse the \
         idempotency key.";
    InvalidParameter: 400, No, NotStored,
        "A query parameter is invalid",
        "Fix the parameters listed in 'details'.";
    NotAcceptable: 406, No, NotStored,
        "The Accept header excludes JSON",
        "Accept application/json, or omit the header. Errors are application/problem+json.";
    RouteNotFound: 404, No, NotStored,
        "Route not found",
        "See /openapi.json for the available paths.";
    MethodNotAllowed: 405, No, NotStored,
        "Method not allowed",
        "Use a method listed in the Allow header.";
    RateLimited: 429, SameKey, NotStored,
        "Too many requests",
        "Wait for Retry-After, then retry the same request with the same key.";
    PreconditionRequired: 428, No, NotStored,
        "A precondition header is required",
        "Send 'If-None-Match: *' to create an order, or 'If-Match' with its ETag to edit it.";
    InvalidRequest: 400, No, Stored,
        "The body is invalid",
        "Fix the fields listed in 'details' and resend with a new idempotency key, because this \
         response is stored.";
    OrderNotFound: 404, No, Stored,
        "Order not found",
        "Check the order ID. A corrected command needs a new idempotency key.";
    OperationNotFound: 404, No, Stored,
        "Operation not found",
        "Check the operation ID. An operation appears only after its command has committed. If in \
         doubt, resend the command with its original key.";
    DuplicateOrder: 409, No, Stored,
        "An order with this externalOrderId already exists",
        "If there are no 'details', use the existing order in 'links'. Otherwise, the fields in \
         'details' differ from that order: send a separate purchase with a different \
         externalOrderId, or a change as an edit.";
    PreconditionFailed: 412, No, Stored,
        "The precondition failed",
        "Fetch the order again. If your change still applies, send it with the current ETag and a \
         new idempotency key.";
    OrderAlreadyCancelled: 409, No, Stored,
        "The order is already cancelled",
        "No action is needed. See the order in 'links'.";
    OrderNotCancellable: 409, No, Stored,
        "The order can't be cancelled",
        "Check the order's status. Anything that the ERP has already processed must be reversed \
         in the ERP.";
    CancellationInProgress: 409, SameKey, NotStored,
        "The ERP hasn't responded to the order's cancellation yet",
        "Wait for Retry-After, then retry the same request with the same key. Hold back this order's later commands until then.";
    OrderNotReplaceable: 409, No, Stored,
        "The order can't be replaced",
        "Cancel the order and create a new one with a different externalOrderId.";
    NotSupportedByErp: 409, No, Stored,
        "The ERP connection doesn't support this change",
        "Nothing was changed. Follow the advice in 'detail', or cancel the order and create a new \
         one. An administrator can check which message types the connection accepts.";
    OrderOwnedByShop: 409, No, Stored,
        "The order is managed by a connected shop",
        "Make the change in the shop. To make it through the API, use an API key with the \
         'operations:manage' scope and a new idempotency key.";
    OrderIdentityFixed: 409, No, Stored,
        "An order's channel and externalOrderId can't be changed",
        "Send the order's existing channel and externalOrderId, or create a new order.";
    OrderWithdrawn: 409, No, Stored,
        "The order was withdrawn before it was sent to the ERP",
        "No action is needed: a later command cancelled or replaced the order. This code appears \
         only in operations.";
    RejectedByErp: 409, No, Stored,
        "The ERP rejected the message",
        "See the operation's last attempt for the reason. Correct and replace the order, or \
         create a new one. This code appears only in operations.";
    RejectedByMailServer: 409, No, Stored,
        "The mail server rejected the email",
        "See the operation's last attempt for the reason. Correct the order's customer.email if \
         necessary, then send a new message. This code appears only in operations.";
    Abandoned: 409, No, Stored,
        "An operator abandoned the message",
        "The order isn't in the ERP, or the email wasn't sent. See the order's history for the \
         reason. This code appears only in operations.";
    OperationNotUnresolved: 409, No, Stored,
        "The operation doesn't need attention",
        "You can retry or resolve an operation only while it's unresolved. Fetch it to see its \
         current status.";
    ErpReferenceMismatch: 409, No, Stored,
        "The ERP reference doesn't match the order",
        "Identify the order that this sales order belongs to, or send the ERP reference that the \
         ERP returned for this order. Use a new idempotency key, because this response is stored.";
    CurrencyMismatch: 409, No, Stored,
        "The currency doesn't match the order",
        "Resend in the order's currency. Use a new idempotency key, because this response is \
         stored.";
    OrderClosed: 409, No, Stored,
        "The order no longer accepts this command",
        "The order is rejected or cancelled, or has too many messages or reservations. See the order in 'links'.";
    Overpayment: 409, No, Stored,
        "The payment exceeds what the customer owes and may be a duplicate",
        "Check the amounts in 'detail'. An overpayment is recorded only if every payment has a \
         reference. Use a new idempotency key, because this response is stored.";
    DuplicatePayment: 409, No, Stored,
        "The order already has a payment with this reference",
        "If 'details' lists no differences, no action is needed. If the amount differs, the \
         order gets an issue until you send this payment with a different reference.";
    DuplicateRefund: 409, No, Stored,
        "The order already has a refund with this externalRefundId",
        "If 'details' lists no differences, no action is needed. If the amount differs, the \
         order gets an issue until you send this refund with a different externalRefundId.";
    RefundAlreadyWithdrawn: 409, No, Stored,
        "The refund has already been withdrawn",
        "No action is needed. To reinstate the refund, record it again with a different \
         externalRefundId.";
    RefundTooHigh: 409, No, Stored,
        "Refunds would exceed the order's limit",
        "Check the amount against the limit in 'detail'. Resend with a new idempotency key, \
         because this response is stored.";
    DuplicateReversal: 409, No, Stored,
        "The order already has a reversal with this reference",
        "If 'details' lists no differences, no action is needed. If the amount differs, the \
         order gets an issue until you send this reversal with a different reference.";
    ReversalTooHigh: 409, No, Stored,
        "Reversals would exceed the payment amount",
        "Check the amount, excluding fees, against the limit in 'detail'. Resend with a new \
         idempotency key, because this response is stored.";
    DuplicateShipment: 409, No, Stored,
        "The order already has a shipment with this externalShipmentId",
        "If 'details' lists no differences, no action is needed. Otherwise, change the tracking \
         data with PUT /v1/shipments, or give a separate shipment another externalShipmentId.";
    ShippedTooMuch: 409, No, Stored,
        "The shipment doesn't match the order's open items",
        "Report no more than the open quantities in 'details'. Resend with a new idempotency key, \
         because this response is stored.";
    RefundNotFound: 404, No, Stored,
        "Refund not found",
        "Check the refund ID. A corrected command needs a new idempotency key.";
    ShipmentNotFound: 404, No, Stored,
        "Shipment not found",
        "Check the shipment ID. A corrected command needs a new idempotency key.";
    PaymentNotFound: 404, No, Stored,
        "Payment not found",
        "Check the payment ID. A corrected command needs a new idempotency key.";
    SkuNotFound: 404, No, NotStored,
        "SKU not found",
        "Check the SKU and its percent-encoding. To create the SKU, call PUT /v1/stock/{sku}.";
    StockBelowReserved: 409, No, Stored,
        "The on-hand quantity would be below the reserved quantity",
        "Release some reservations first, or set at least the quantity given in 'detail'. Resend \
         with a new idempotency key, because this response is stored.";
    InsufficientStock: 409, No, Stored,
        "Insufficient stock",
        "Reduce the quantities listed in 'details', or wait for new stock. Resend with a new \
         idempotency key, because this response is stored.";
    ReservationNotFound: 404, No, Stored,
        "Reservation not found",
        "Check the reservation ID. A corrected command needs a new idempotency key.";
    ReservationAlreadyReleased: 409, No, Stored,
        "The reservation has expired or has already been released",
        "No action is needed.";
    NoRecipient: 409, No, Stored,
        "The order has no usable customer email address",
        "The order needs a valid customer.email before you can send messages. Use a new \
         idempotency key when you try again.";
    NothingPaid: 409, No, Stored,
        "The order has no payments",
        "Record the payment first, then resend with a new idempotency key, because this response \
         is stored.";
    MessageNotFound: 404, No, NotStored,
        "Message not found",
        "Check the message ID.";
    IssueNotOpen: 404, No, Stored,
        "No open issue has this ID",
        "Someone may have resolved the issue already. Check GET /v1/issues.";
    ResolutionNotApplicable: 409, No, Stored,
        "The issue can't be resolved this way",
        "The issue is still open. Follow the advice in 'detail' and use a new idempotency key.";
    IdempotencyKeyConflict: 409, No, NotStored,
        "The idempotency key was used with a different payload",
        "To get the original response, resend the original request unchanged. Use a new key only \
         if that request was rejected or this is a separate action.";
    IdempotencyKeyInProgress: 409, SameKey, NotStored,
        "A request with this idempotency key is still in progress",
        "Wait for Retry-After, then retry the same request with the same key.";
    IdempotencyKeyExpired: 409, No, NotStored,
        "The stored response has expired",
        "The command has already been processed. Follow 'links' to its result. Resending it with \
         a new key could create a duplicate.";
    ServiceUnavailable: 503, SameKey, NotStored,
        "The service is temporarily unavailable",
        "Wait for Retry-After, then retry the same request with the same key.";
    InternalError: 500, SameKey, NotStored,
        "Internal error",
        "Nothing was committed. Retry the same request with the same key. If the error persists, report the traceId.";
}

impl Code {
    /// This code's row in the catalogue.
    #[must_use]
    pub fn entry(self) -> &'static Entry {
        &CATALOGUE[self as usize]
    }

    /// Looks up a code by its name.
    #[must_use]
    pub fn named(name: &str) -> Option<Code> {
        CATALOGUE
            .iter()
            .find(|entry| entry.name == name)
            .map(|entry| entry.code)
    }
}

impl Serialize for Code {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.serialize_str(self.entry().name)
    }
}

/// Absolute paths of related resources by name, in insertion order.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Links(Vec<(&'static str, String)>);

impl Links {
    /// Adds a link; `rel` is its name in the JSON object.
    #[must_use]
    pub fn with(mut self, rel: &'static str, path: impl Into<String>) -> Links {
        self.0.push((rel, path.into()));
        self
    }

    fn is_empty(&self) -> bool {
        self.0.is_empty()
    }
}

impl Serialize for Links {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_map(self.0.iter().map(|(rel, path)| (rel, path)))
    }
}

/// An error response (RFC 9457) before it is serialized.
#[derive(Clone, Debug)]
pub struct Problem {
    /// The error code.
    pub code: Code,
    /// What went wrong with this request. Never contains internal errors, SQL, file paths or
    /// personal data.
    pub detail: String,
    /// The validation errors, or the fields that differ in a key conflict or a duplicate.
    pub details: Vec<Violation>,
    /// The order concerned, if any.
    pub order_id: Option<OrderId>,
    /// Related resources.
    pub links: Links,
    /// The `Retry-After` in seconds. Only for codes with [`Retry::SameKey`].
    pub after_seconds: Option<u64>,
}

impl Problem {
    /// Creates a problem. `detail` says what went wrong with this request.
    #[must_use]
    pub fn new(code: Code, detail: impl Into<String>) -> Problem {
        Problem {
            code,
            detail: detail.into(),
            details: Vec::new(),
            order_id: None,
            links: Links::default(),
            after_seconds: None,
        }
    }

    /// Creates a problem with an order's id and a link to it.
    #[must_use]
    pub(crate) fn about_order(
        code: Code,
        detail: impl Into<String>,
        order_id: &OrderId,
    ) -> Problem {
        Problem {
            order_id: Some(order_id.clone()),
            links: Links::default().with("order", format!("/v1/orders/{order_id}")),
            ..Problem::new(code, detail)
        }
    }

    /// Creates a 400 `InvalidRequest` that lists all `violations`.
    #[must_use]
    pub fn invalid(violations: Vec<Violation>) -> Problem {
        let detail = match violations.len() {
            1 => "The body has 1 validation error.".to_owned(),
            n => format!("The body has {n} validation errors."),
        };
        Problem {
            details: violations,
            ..Problem::new(Code::InvalidRequest, detail)
        }
    }

    /// Creates a 503 for a transient failure, with a `Retry-After` of `seconds`.
    #[must_use]
    pub fn unavailable(detail: impl Into<String>, seconds: u64) -> Problem {
        Problem {
            after_seconds: Some(seconds),
            ..Problem::new(Code::ServiceUnavailable, detail)
        }
    }

    /// The HTTP status code.
    #[must_use]
    pub fn status(&self) -> u16 {
        self.code.entry().status
    }

    /// Serializes the response body. `trace_id` and `idempotency_key` are those of the request that
    /// got the error; a replay repeats them unchanged.
    #[must_use]
    pub fn body(&self, trace_id: &str, idempotency_key: Option<&str>) -> String {
        let entry = self.code.entry();
        let document = Document {
            r#type: format!("urn:order-service:problem:{}", entry.name),
            title: entry.title,
            status: entry.status,
            detail: &self.detail,
            error: self.code,
            message: entry.advice,
            details: &self.details,
            trace_id,
            retry: RetryAdvice {
                advised: entry.retry == Retry::SameKey,
                same_key: entry.retry == Retry::SameKey,
                after_seconds: self.after_seconds,
            },
            idempotency_key,
            order_id: self.order_id.as_deref(),
            links: &self.links,
        };
        serde_json::to_string(&document).expect("a problem serializes to JSON")
    }
}

/// The fields of a problem, in wire order.
#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
struct Document<'a> {
    r#type: String,
    title: &'a str,
    status: u16,
    detail: &'a str,
    error: Code,
    message: &'a str,
    #[serde(skip_serializing_if = "<[Violation]>::is_empty")]
    details: &'a [Violation],
    trace_id: &'a str,
    retry: RetryAdvice,
    #[serde(skip_serializing_if = "Option::is_none")]
    idempotency_key: Option<&'a str>,
    #[serde(skip_serializing_if = "Option::is_none")]
    order_id: Option<&'a str>,
    #[serde(skip_serializing_if = "Links::is_empty")]
    links: &'a Links,
}

#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
struct RetryAdvice {
    advised: bool,
    same_key: bool,
    after_seconds: Option<u64>,
}
