//! Messages to a shop, their stored JSON, and the gateway that delivers them.

use async_trait::async_trait;
use ledger::Fulfilment;
use model::body::Body;
use model::json::Json;
use model::shipment::Shipment;
use model::time::Timestamp;

use crate::erp::Verification;
use crate::erp::message::Fields;
use crate::{Failure, Receipt};

/// The connection that notifies one shop. Like an ERP's gateway, it never retries.
#[async_trait]
pub trait ShopGateway: Send + Sync {
    /// How an unknown outcome is resolved for messages with this subject.
    fn verification(&self, subject: Subject) -> Verification;

    /// Checks the connection and credentials without side effects. `now` is used for signatures.
    async fn ping(&self, now: Timestamp) -> Result<(), Failure>;

    /// Looks up the effect of a message. `None` means that the shop does not show it yet or at all.
    async fn find(&self, message: &ShopOutgoing) -> Result<Option<Receipt>, Failure>;

    /// Sends the message once.
    async fn send(&self, message: &ShopOutgoing) -> Result<Receipt, Failure>;

    /// Marks the order as completed, after a message that [leaves nothing to
    /// ship](ShopMessage::completes_order).
    async fn complete(&self, message: &ShopOutgoing) -> Result<(), Failure>;
}

/// What a message to a shop is about.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Subject {
    /// A parcel, or the end of shipping. Sent twice, it may notify the customer twice.
    Shipping,
    /// A payment that the ERP has.
    Payment,
    /// The cancellation of the order.
    Cancellation,
    /// The ERP's rejection of the order. Sent twice, it may notify the customer twice.
    Rejection,
    /// The status of an operation. Only a webhook gets it, and it has no [`ShopMessage`].
    Result,
}

/// What a shop is told about one of its orders.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ShopMessage {
    /// A parcel left the warehouse.
    Shipped {
        /// The order's state with this shipment.
        fulfilment: Fulfilment,
        /// The parcel's lines and tracking data.
        shipment: Shipment,
    },
    /// The tracking data of an earlier shipment changed.
    TrackingChanged {
        /// The shipment after the change.
        shipment: Shipment,
        /// The previous number, unless a shipment of the order still has it.
        replaced_tracking_number: Option<String>,
    },
    /// Nothing is left to ship, although there is no new shipment.
    Fulfilled,
    /// The ERP has the payment that the order waits for. It's queued only for a shop's API.
    Paid,
    /// The order was cancelled in the ERP, or by an operator.
    Cancelled {
        /// What had shipped by then.
        fulfilment: Fulfilment,
    },
    /// The ERP has rejected the order. Only a webhook that has asked for it is told.
    Rejected {
        /// The ERP's reason, as an operator reads it.
        reason: String,
    },
}

impl ShopMessage {
    /// The payload's fields, in their stored order. Webhooks receive them, so they never change.
    #[must_use]
    pub fn fields(&self, external_order_id: Option<&str>) -> Fields {
        let nullable = |text: Option<&str>| text.map_or(Json::Null, Json::from);
        let mut fields = vec![("externalOrderId", nullable(external_order_id))];
        fields.extend(
            self.fulfilment()
                .map(|fulfilment| ("fulfilment", fulfilment.as_str().into())),
        );
        match self {
            ShopMessage::Shipped { shipment, .. } => fields.push(("shipment", shipment.to_json())),
            ShopMessage::TrackingChanged {
                shipment,
                replaced_tracking_number,
            } => {
                fields.push(("shipment", shipment.to_json()));
                fields.push((
                    "replacedTrackingNumber",
                    nullable(replaced_tracking_number.as_deref()),
                ));
            }
            ShopMessage::Rejected { reason } => fields.push(("reason", reason.as_str().into())),
            ShopMessage::Fulfilled | ShopMessage::Paid | ShopMessage::Cancelled { .. } => {}
        }
        fields
    }

    /// Reads a stored payload. `None` if it is unreadable, or was erased.
    #[must_use]
    pub fn read(subject: Subject, payload: &Json) -> Option<ShopMessage> {
        if subject == Subject::Payment {
            return Some(ShopMessage::Paid);
        }
        if subject == Subject::Rejection {
            let reason = payload.text("reason")?.to_owned();
            return Some(ShopMessage::Rejected { reason });
        }

        let fulfilment = payload.text("fulfilment").and_then(Fulfilment::from_text);
        if subject == Subject::Cancellation {
            return Some(ShopMessage::Cancelled {
                fulfilment: fulfilment?,
            });
        }
        let Some(shipment) = payload.get("shipment") else {
            return (fulfilment? == Fulfilment::Shipped).then_some(ShopMessage::Fulfilled);
        };
        let shipment = Shipment::read(shipment)?;
        let replaced_tracking_number = payload.text("replacedTrackingNumber").map(str::to_owned);
        Some(match fulfilment {
            Some(fulfilment) => ShopMessage::Shipped {
                fulfilment,
                shipment,
            },
            None => ShopMessage::TrackingChanged {
                shipment,
                replaced_tracking_number,
            },
        })
    }

    /// Whether the message says that nothing is left to ship.
    #[must_use]
    pub fn completes_order(&self) -> bool {
        self.fulfilment() == Some(Fulfilment::Shipped)
    }

    fn fulfilment(&self) -> Option<Fulfilment> {
        match self {
            ShopMessage::Shipped { fulfilment, .. } | ShopMessage::Cancelled { fulfilment } => {
                Some(*fulfilment)
            }
            ShopMessage::Fulfilled => Some(Fulfilment::Shipped),
            ShopMessage::TrackingChanged { .. }
            | ShopMessage::Paid
            | ShopMessage::Rejected { .. } => None,
        }
    }
}

/// A message to a shop in one delivery attempt.
#[derive(Clone, Debug)]
pub struct ShopOutgoing {
    /// The message id, the same in every attempt.
    pub message_id: String,
    /// Known even if the content is not.
    pub subject: Subject,
    /// The shop's id of the order. Any client may have chosen it.
    pub external_order_id: Option<String>,
    /// The [identity](super::Snapshot::identity) of the order that was imported, if that is known.
    pub identity: Option<String>,
    /// The bytes that a webhook gets, the same in every attempt.
    pub payload: String,
    /// The payload, as [`ShopMessage::read`] returns it.
    pub content: Option<ShopMessage>,
    /// The time of this attempt.
    pub now: Timestamp,
    /// The end of the settle window. A "not found" from before it proves nothing.
    pub settled_at: Option<Timestamp>,
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_stored_message_is_written_as_it_was_read() {
        let shipment = r#""shipment":{"orderId":"o","externalShipmentId":"s"}"#;
        for (subject, fields, completes_order) in [
            (
                Subject::Shipping,
                format!(r#""fulfilment":"partly",{shipment}"#),
                false,
            ),
            (
                Subject::Shipping,
                format!(r#""fulfilment":"shipped",{shipment}"#),
                true,
            ),
            (
                Subject::Shipping,
                format!(r#"{shipment},"replacedTrackingNumber":null"#),
                false,
            ),
            (
                Subject::Shipping,
                format!(r#"{shipment},"replacedTrackingNumber":"1Z""#),
                false,
            ),
            (
                Subject::Shipping,
                r#""fulfilment":"shipped""#.to_owned(),
                true,
            ),
            (
                Subject::Cancellation,
                r#""fulfilment":"open""#.to_owned(),
                false,
            ),
            (
                Subject::Rejection,
                r#""reason":"unknown SKU""#.to_owned(),
                false,
            ),
        ] {
            let stored = format!(r#"{{"externalOrderId":"7",{fields}}}"#);
            let message =
                ShopMessage::read(subject, &model::json::parse(stored.as_bytes()).unwrap())
                    .unwrap();
            let written = message
                .fields(Some("7"))
                .into_iter()
                .map(|(name, value)| (name.into(), value));
            assert_eq!(Json::Object(written.collect()).to_string(), stored);
            assert_eq!(message.completes_order(), completes_order, "{stored}");
        }
    }
}
