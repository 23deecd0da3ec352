//! What a message to an ERP says, and its stored JSON.
//!
//! A command writes an [`export`] or a [`Notice`], and a gateway reads it as [`Content`]. Webhooks
//! receive the JSON as it is stored, so fields may be added but never changed. The outbox adds the
//! [desired state](super::desired) to every message about goods.

use ledger::{Ledger, RefundEntry};
use model::body::{Body, Field, UnsignedDecimal};
use model::json::Json;
use model::money::exact;
use model::order::Order;
use model::payment::{Payment, Reversal};
use model::refund::{Refund, RefundedLine};
use model::time::{Timestamp, from_rfc3339};

use super::bookkeeping::BookkeepingRequest;
use super::desired::{self, DesiredState, decimal_text};
use super::value::records;
use super::{MessageType, legacy};

/// The fields of a payload that follow `type`, `reference`, `orderId` and `occurredAt`.
pub type Fields = Vec<(&'static str, Json)>;

/// The fields of a message that [exports](MessageType::is_export) an order.
#[must_use]
pub fn export(order: &Order) -> Fields {
    vec![("order", order.to_json())]
}

/// A stored export with the order as it is now, for `erp reconcile`.
#[must_use]
pub fn updated_export(export: Json, order: &Order) -> Json {
    let mut fields = export.fields_except("order");
    fields.push(("order".into(), order.to_json()));
    Json::Object(fields)
}

/// A stored [`Notice`] with the order, the credits and the desired state of `ledger` in place of
/// those that it quotes. It keeps its sequence, so it doesn't become newer than any other message.
#[must_use]
pub fn updated_notice(notice: Json, ledger: &Ledger) -> Json {
    let refund_id = notice
        .get("refund")
        .and_then(|refund| refund.text("refundId"));
    let refunds = ledger.refunds();
    let place = refunds
        .iter()
        .position(|entry| entry.id.is_some() && entry.id.as_deref() == refund_id);

    let Json::Object(mut fields) = notice else {
        return notice;
    };

    for (name, value) in &mut fields {
        if let Some(place) = place {
            match name.as_ref() {
                "refund" => update_credit(value, &refunds[place]),
                "earlierRefunds" => *value = earlier_refunds(&refunds[..place]),
                _ => {}
            }
        }
        if *name == "order" {
            *value = ledger.order().to_json();
        }
        if *name == desired::FIELD
            && let Some((sequence, _)) = DesiredState::read(value)
        {
            *value = DesiredState::of(ledger).to_json(sequence);
        }
    }
    Json::Object(fields)
}

/// Gives a stored refund the credit of `entry`. A refund of a line that an edit has since removed
/// is a repayment, and must not credit that line again.
fn update_credit(stored: &mut Json, entry: &RefundEntry) {
    let Json::Object(fields) = stored else {
        return;
    };

    let current = with_split(entry);
    for (name, value) in fields {
        let is_of_credit = matches!(
            name.as_ref(),
            "creditedAmount" | "repaidAmount" | "creditedItems"
        );
        if is_of_credit && let Some(new) = current.get(name) {
            *value = new.clone();
        }
    }
}

/// Makes a stored [`Notice::PaymentReceived`] that released nothing end the hold on `order`.
pub fn add_release(notice: &mut Json, order: &Order, desired_state: Json) {
    if let Json::Object(fields) = notice {
        fields.push(("releasesHold".into(), Json::Bool(true)));
        fields.push(("order".into(), order.to_json()));
        fields.push((desired::FIELD.into(), desired_state));
    }
}

/// Something that happened to an order after its export.
#[derive(Clone, Copy, Debug)]
pub enum Notice<'a> {
    /// The order is not to be delivered.
    OrderCancelled {
        /// The client's explanation, for the ERP's staff.
        reason: Option<&'a str>,
    },
    /// A cancelled order is to be delivered after all.
    OrderReopened {
        /// The order with all its lines.
        order: &'a Order,
        /// Whether it still waits for its payment.
        held: bool,
    },
    /// The order's content changed.
    OrderAmended {
        /// The order after the change.
        order: &'a Order,
        /// The order before the change.
        previous: &'a Order,
        /// Whether the change ends the order's wait for its payment.
        releases_hold: bool,
    },
    /// The order may not ship for now.
    OrderHeld {
        /// The order with all its lines.
        order: &'a Order,
    },
    /// The order may ship again.
    OrderReleased {
        /// The order with all its lines.
        order: &'a Order,
    },
    /// The order was paid in full or in part.
    PaymentReceived {
        /// Our id of the payment.
        payment_id: &'a str,
        /// The payment as the shop reported it.
        payment: &'a Payment,
        /// The order, if this payment ends its wait.
        released_order: Option<&'a Order>,
    },
    /// A payment was taken back in full or in part.
    PaymentReversed {
        /// Our id of the payment.
        payment_id: &'a str,
        /// The payment's own reference, if it has one.
        payment_reference: Option<&'a str>,
        /// The reversal. Its reason may hold personal data, and is not sent.
        reversal: &'a Reversal,
        /// The order with all its lines.
        order: &'a Order,
    },
    /// The order was refunded in full or in part.
    RefundCreated(RefundNotice<'a>),
    /// The shop deleted a refund.
    RefundWithdrawn(RefundNotice<'a>),
    /// The order's books may lack something.
    BookkeepingDue(&'a BookkeepingRequest),
    /// The shop's staff have shipped the goods that the ERP still has open.
    ShippedFromShop(&'a DeliveryRequest),
}

model::body! {
    /// The state of an order in which the service has asked for its delivery to be validated.
    pub struct DeliveryRequest {
        /// How many shipments the ERP had. Once it has more, an open delivery is for other goods.
        shipments: UnsignedDecimal<15, 0>,
        /// The order's version. The same version causes only one request.
        version: UnsignedDecimal<15, 0>,
    }
}

/// A refund, with all that its credit note is derived from.
#[derive(Clone, Copy, Debug)]
pub struct RefundNotice<'a> {
    /// Our id of the refund.
    pub refund_id: &'a str,
    /// The refund, with what it credits and repays.
    pub refund: &'a RefundEntry,
    /// The order's other refunds. Their reasons may hold personal data, and are not sent.
    pub earlier: &'a [RefundEntry],
    /// The order with all its lines.
    pub order: &'a Order,
}

impl Notice<'_> {
    /// The payload's `type`.
    #[must_use]
    pub fn message_type(self) -> MessageType {
        match self {
            Notice::OrderCancelled { .. } => MessageType::OrderCancelled,
            Notice::OrderReopened { .. } => MessageType::OrderReopened,
            Notice::OrderAmended { .. } => MessageType::OrderAmended,
            Notice::OrderHeld { .. } => MessageType::OrderHeld,
            Notice::OrderReleased { .. } => MessageType::OrderReleased,
            Notice::PaymentReceived { .. } => MessageType::PaymentReceived,
            Notice::PaymentReversed { .. } => MessageType::PaymentReversed,
            Notice::RefundCreated(_) => MessageType::RefundCreated,
            Notice::RefundWithdrawn(_) => MessageType::RefundWithdrawn,
            Notice::BookkeepingDue(_) => MessageType::BookkeepingDue,
            Notice::ShippedFromShop(_) => MessageType::ShippedFromShop,
        }
    }

    /// Whether the payload has the [desired state](super::desired). Every message does that can
    /// change which goods are to ship, or whether they may.
    #[must_use]
    pub fn has_desired_state(self) -> bool {
        match self {
            Notice::PaymentReceived { released_order, .. } => released_order.is_some(),
            Notice::BookkeepingDue(_) | Notice::ShippedFromShop(_) => false,
            Notice::OrderCancelled { .. }
            | Notice::OrderReopened { .. }
            | Notice::OrderAmended { .. }
            | Notice::OrderHeld { .. }
            | Notice::OrderReleased { .. }
            | Notice::PaymentReversed { .. }
            | Notice::RefundCreated(_)
            | Notice::RefundWithdrawn(_) => true,
        }
    }

    /// The payload's fields, in their stored order.
    #[must_use]
    pub fn fields(self) -> Fields {
        match self {
            Notice::OrderCancelled { reason } => {
                Vec::from_iter(reason.map(|reason| ("reason", reason.into())))
            }
            Notice::OrderReopened { order, held } => {
                vec![("order", order.to_json()), ("held", Json::Bool(held))]
            }
            Notice::OrderAmended {
                order,
                previous,
                releases_hold,
            } => vec![
                ("order", order.to_json()),
                ("previous", previous.to_json()),
                ("releasesHold", Json::Bool(releases_hold)),
            ],
            Notice::PaymentReceived {
                payment_id,
                payment,
                released_order,
            } => {
                let mut with_id = vec![("paymentId".into(), payment_id.into())];
                with_id.extend(payment.to_json().fields_except("orderId"));
                let mut fields = vec![("payment", Json::Object(with_id))];
                if let Some(order) = released_order {
                    fields.extend([
                        ("releasesHold", Json::Bool(true)),
                        ("order", order.to_json()),
                    ]);
                }
                fields
            }
            Notice::OrderHeld { order } | Notice::OrderReleased { order } => {
                vec![("order", order.to_json())]
            }
            Notice::PaymentReversed {
                payment_id,
                payment_reference,
                reversal,
                order,
            } => {
                let mut with_ids = reversal.to_json().fields_except("reason");
                with_ids.push(("paymentId".into(), payment_id.into()));
                if let Some(reference) = payment_reference {
                    with_ids.push(("paymentReference".into(), reference.into()));
                }
                vec![
                    ("reversal", Json::Object(with_ids)),
                    ("order", order.to_json()),
                ]
            }
            Notice::BookkeepingDue(request) => vec![("bookkeeping", request.to_json())],
            Notice::ShippedFromShop(request) => vec![("delivery", request.to_json())],
            Notice::RefundCreated(notice) => notice.fields(),
            Notice::RefundWithdrawn(notice) => RefundNotice {
                refund: &without_reason(notice.refund),
                ..notice
            }
            .fields(),
        }
    }
}

impl RefundNotice<'_> {
    fn fields(self) -> Fields {
        let mut with_id = vec![("refundId".into(), self.refund_id.into())];
        with_id.extend(with_split(self.refund).fields_except("refundId"));
        vec![
            ("refund", Json::Object(with_id)),
            ("earlierRefunds", earlier_refunds(self.earlier)),
            ("order", self.order.to_json()),
        ]
    }
}

fn earlier_refunds(entries: &[RefundEntry]) -> Json {
    let refunds = entries
        .iter()
        .map(|entry| with_split(&without_reason(entry)));
    Json::Array(refunds.collect())
}

fn without_reason(entry: &RefundEntry) -> RefundEntry {
    RefundEntry {
        refund: Refund {
            reason: None,
            ..entry.refund.clone()
        },
        ..entry.clone()
    }
}

/// A refund as it was reported, followed by what it credits, repays and pays out.
fn with_split(entry: &RefundEntry) -> Json {
    let mut fields = entry.refund.to_json().fields_except("");
    fields.extend([
        ("creditedAmount".into(), decimal_text(entry.credited())),
        ("repaidAmount".into(), decimal_text(entry.split.repaid)),
        ("paidOutAmount".into(), decimal_text(entry.moved())),
        (
            "creditedItems".into(),
            Json::Array(
                entry
                    .split
                    .items
                    .iter()
                    .map(RefundedLine::to_json)
                    .collect(),
            ),
        ),
    ]);
    Json::Object(fields)
}

/// A stored refund as far as it is a credit.
fn credit(stored: &Json) -> Option<Refund> {
    let refund = Refund::read(stored)?;
    if legacy::is_all_credit(stored) {
        return Some(refund);
    }

    Some(Refund {
        amount: exact(stored.text("creditedAmount")?)?,
        items: Vec::load(stored.get("creditedItems"))?,
        ..refund
    })
}

/// A stored payload, parsed. A part is `None` if it is unreadable or absent. Any part can be absent,
/// whatever the type: an erased or expired message has none, and can still be looked up.
#[derive(Clone, Debug)]
pub struct Content {
    /// When the command ran that caused the message.
    pub occurred_at: Option<Timestamp>,
    /// The order as the shop sent it. [`Outgoing::order`](super::Outgoing::order) restates its taxes.
    pub order: Option<Order>,
    /// The order before an amendment.
    pub previous: Option<Order>,
    /// Our id of the payment.
    pub payment_id: Option<String>,
    /// The payment, with an empty `order_id`.
    pub payment: Option<Payment>,
    /// The reversal of a payment, without its reason.
    pub reversal: Option<Reversal>,
    /// Our id of the refund.
    pub refund_id: Option<String>,
    /// The refund that is created or withdrawn, as far as it is a credit. Its amount is zero if it
    /// only repays.
    pub refund: Option<Refund>,
    /// The order's other refunds, likewise. Empty if the payload names none.
    pub earlier_refunds: Option<Vec<Refund>>,
    /// Whether a reopened order still waits for its payment.
    pub held: bool,
    /// Whether this payment or amendment ends the order's wait for its payment. The payload then
    /// includes the order.
    pub releases_hold: bool,
    /// What is to be booked.
    pub bookkeeping: Option<BookkeepingRequest>,
    /// Which delivery is to be validated.
    pub delivery: Option<DeliveryRequest>,
    /// The desired state, after its sequence. A stored message may lack it.
    pub desired: Option<(i64, DesiredState)>,
}

impl Content {
    /// Reads the parts that a payload has, without validating them.
    #[must_use]
    pub fn read(payload: &Json) -> Content {
        let flag = |name| payload.get(name).and_then(Json::as_bool) == Some(true);
        let id = |part, name| payload.get(part)?.text(name).map(str::to_owned);
        Content {
            occurred_at: payload.text("occurredAt").and_then(from_rfc3339),
            order: payload.get("order").and_then(Order::read),
            previous: payload.get("previous").and_then(Order::read),
            payment_id: id("payment", "paymentId"),
            payment: payload.get("payment").and_then(Payment::read),
            reversal: payload.get("reversal").and_then(Reversal::read),
            refund_id: id("refund", "refundId"),
            refund: payload.get("refund").and_then(credit),
            earlier_refunds: records(payload, "earlierRefunds")
                .iter()
                .map(credit)
                .collect(),
            held: flag("held"),
            releases_hold: flag("releasesHold"),
            bookkeeping: payload
                .get("bookkeeping")
                .and_then(BookkeepingRequest::read),
            delivery: payload.get("delivery").and_then(DeliveryRequest::read),
            desired: payload.get(desired::FIELD).and_then(DesiredState::read),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn body<T: Body>(text: &str) -> T {
        T::read(&model::json::parse(text.as_bytes()).unwrap()).unwrap()
    }

    fn partly_repaid() -> RefundEntry {
        let refund = body(r#"{"orderId":"o","amount":"1","currency":"EUR","reason":"late"}"#);
        RefundEntry {
            id: None,
            refund,
            split: body(r#"{"repaid":"0.25","waived":"0"}"#),
            booking: None,
        }
    }

    #[test]
    fn a_stored_refund_is_read_as_its_credit() {
        let entry = partly_repaid();
        assert_eq!(credit(&with_split(&entry)), entry.credit());
        assert_eq!(
            credit(&entry.refund.to_json()),
            Some(entry.refund),
            "a payload without a split"
        );
    }

    #[test]
    fn the_stored_json_of_each_notice_is_stable() {
        let order: &Order = &body(r#"{"customerId":"c","currency":"EUR"}"#);
        let payment = &body(r#"{"orderId":"o","amount":"2","currency":"EUR","method":"cod"}"#);
        let refunds = [partly_repaid()];
        let refund = RefundNotice {
            refund_id: "r",
            refund: &refunds[0],
            earlier: &refunds,
            order,
        };
        let paid = |released_order| Notice::PaymentReceived {
            payment_id: "p",
            payment,
            released_order,
        };
        let amended = Notice::OrderAmended {
            order,
            previous: order,
            releases_hold: false,
        };
        let reversed = Notice::PaymentReversed {
            payment_id: "p",
            payment_reference: Some("pi"),
            reversal: &body(r#"{"reference":"dp","amount":"2","reason":"Jane denies it"}"#),
            order,
        };
        for (notice, expected) in [
            (Notice::OrderCancelled { reason: None }, "{}"),
            (
                Notice::OrderCancelled {
                    reason: Some("late"),
                },
                r#"{"reason":"late"}"#,
            ),
            (
                Notice::OrderReopened { order, held: false },
                r#"{"order":ORDER,"held":false}"#,
            ),
            (
                amended,
                r#"{"order":ORDER,"previous":ORDER,"releasesHold":false}"#,
            ),
            (Notice::OrderHeld { order }, r#"{"order":ORDER}"#),
            (Notice::OrderReleased { order }, r#"{"order":ORDER}"#),
            (
                reversed,
                r#"{"reversal":{"reference":"dp","amount":"2","paymentId":"p","paymentReference":"pi"},"order":ORDER}"#,
            ),
            (paid(None), r#"{"payment":PAYMENT}"#),
            (
                paid(Some(order)),
                r#"{"payment":PAYMENT,"releasesHold":true,"order":ORDER}"#,
            ),
            (
                Notice::RefundCreated(refund),
                r#"{"refund":{"refundId":"r",REFUND,"reason":"late",SPLIT},"earlierRefunds":[{REFUND,SPLIT}],"order":ORDER}"#,
            ),
            (
                Notice::RefundWithdrawn(refund),
                r#"{"refund":{"refundId":"r",REFUND,SPLIT},"earlierRefunds":[{REFUND,SPLIT}],"order":ORDER}"#,
            ),
        ] {
            let expected = expected
                .replace("ORDER", &order.to_json().to_string())
                .replace(
                    "PAYMENT",
                    r#"{"paymentId":"p","amount":"2","currency":"EUR","method":"cod"}"#,
                )
                .replace(
                    "SPLIT",
                    r#""creditedAmount":"0.75","repaidAmount":"0.25","paidOutAmount":"1","creditedItems":[]"#,
                )
                .replace("REFUND", r#""orderId":"o","amount":"1","currency":"EUR""#);
            let fields = notice
                .fields()
                .into_iter()
                .map(|(name, value)| (name.into(), value));
            assert_eq!(Json::Object(fields.collect()).to_string(), expected);
        }
    }
}
