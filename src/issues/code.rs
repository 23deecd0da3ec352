//! The codes of shop issues, and the texts that are rendered from them. Only codes and parameters
//! are stored, so a text can be reworded freely.

use model::order::diff::{self, OrderChange};
use serde::{Deserialize, Serialize};
use sha2::{Digest, Sha256};

use crate::db::Timestamp;
use crate::text_enum;

text_enum! {
    /// Why an order of a shop needs an operator.
    pub enum IssueCode {
        /// The service failed on an event, and retries it.
        InternalError = "internal_error",
        /// The API key of the shop's commands was revoked.
        ShopKeyRevoked = "shop_key_revoked",
        /// A payload is not an order at all.
        EventUnreadable = "event_unreadable",
        /// An older snapshot has a purchase, payment, refund or cancellation that the newer lacks.
        StaleSnapshot = "stale_snapshot",
        /// The shop gave the id of an imported order to another order.
        OrderIdReused = "order_id_reused",
        /// The shop's order cannot be mapped to ours.
        OrderUnreadable = "order_unreadable",
        /// The shop failed to load the details of an imported order.
        OrderIncomplete = "order_incomplete",
        /// `orders.create` was rejected.
        ImportRejected = "import_rejected",
        /// A custom status may or may not mean a purchase.
        UnknownStatus = "unknown_status",
        /// The order may have been purchased before the shop's first day.
        PurchaseDateUnknown = "purchase_date_unknown",
        /// A new purchase is dated before the shop's first day.
        PurchaseBackdated = "purchase_backdated",
        /// A purchase was deleted before it was imported.
        DeletedBeforeImport = "deleted_before_import",
        /// An order that ended in the shop is not in the restored database, but the ERP may have
        /// it.
        MissingAfterRestore = "missing_after_restore",
        /// An operator closed an issue that blocked the import, and may have entered the order in
        /// the ERP by hand.
        ImportUnconfirmed = "import_unconfirmed",
        /// The shop changed an order that cannot be replaced.
        OrderChanged = "order_changed",
        /// The shop changed an order that was also corrected here.
        ChangeConflict = "change_conflict",
        /// The shop reverted a change that an operator had made in the ERP.
        ChangeReverted = "change_reverted",
        /// The ERP did not apply a change of the order.
        ChangeRejected = "change_rejected",
        /// The shop deleted an order that is still being delivered.
        OrderDeleted = "order_deleted",
        /// The shop reopened an order that is cancelled here.
        OrderReopened = "order_reopened",
        /// A reopening follows when something else is settled.
        ReopenWaiting = "reopen_waiting",
        /// A payment failed, and the goods are not held.
        PaymentFailed = "payment_failed",
        /// Goods were refunded before shipping, and the ERP keeps them on the delivery.
        RefundedGoodsOpen = "refunded_goods_open",
        /// The shop's cancellation was rejected.
        CancelRejected = "cancel_rejected",
        /// An order was refunded in full, and goods have been shipped.
        RefundedButShipped = "refunded_but_shipped",
        /// An order was refunded except for what a gift card paid.
        RefundedExceptGiftCard = "refunded_except_gift_card",
        /// A payment waits until the ERP accepts its order.
        PaymentAwaitingOrder = "payment_awaiting_order",
        /// The amount of a payment depends on the date of a refund.
        PaymentAwaitingRefund = "payment_awaiting_refund",
        /// A payment exceeds the order's total, or is in another currency.
        PaymentMismatch = "payment_mismatch",
        /// A payment has to be booked by hand.
        PaymentNotSent = "payment_not_sent",
        /// A refund waits until the shop returns its lines.
        RefundAwaitingDetails = "refund_awaiting_details",
        /// A refund has to be booked by hand.
        RefundNotSent = "refund_not_sent",
        /// The order has too many refunds, or unreadable ones.
        RefundsUnreadable = "refunds_unreadable",
        /// The shop hides the refunds of a deleted order.
        RefundsHidden = "refunds_hidden",
        /// A refund that was sent is not listed any more, and the shop cannot confirm its deletion.
        RefundMissing = "refund_missing",
        /// The shop deleted a refund that was sent.
        RefundDeleted = "refund_deleted",
        /// The customer has paid for something that is not delivered.
        PaidNotRefunded = "paid_not_refunded",
        /// The order was raised after its payment, and the rest is unpaid.
        PaymentDue = "payment_due",
        /// The order is not cancelled, and may not ship.
        GoodsStopped = "goods_stopped",
        /// The ERP has received a return.
        GoodsReturned = "goods_returned",
        /// The ERP has no sale for an order that it had confirmed.
        SaleMissing = "sale_missing",
        /// The sale of a cancelled order is active in the ERP.
        ReopenedInErp = "reopened_in_erp",
        /// The sale is cancelled in the ERP, and goods have left.
        CancelledAfterShipping = "cancelled_after_shipping",
        /// The ERP ships an order that has to wait, or holds back one that may ship.
        DeliveryDiffers = "delivery_differs",
        /// Goods are neither shipped, nor on an open delivery, nor refunded.
        ShortDelivery = "short_delivery",
        /// The ERP ships goods that the order does not have.
        ExcessDelivery = "excess_delivery",
        /// The ERP's invoices less its credit notes are not the order's net sale.
        NetSaleDiffers = "net_sale_differs",
        /// A payment that the service has booked was changed in the ERP.
        PaymentDiffers = "payment_differs",
        /// Automatic invoicing has left an invoice or a credit note to staff.
        InvoicingIncomplete = "invoicing_incomplete",
        /// A parcel or its tracking number could not be recorded.
        ParcelNotRecorded = "parcel_not_recorded",
        /// The stock sync has no figure for products whose stock the shop manages.
        StockUnknown = "stock_unknown",
        /// The shop did not change the stock of some products.
        StockRejected = "stock_rejected",
    }
}

/// The values that an issue's text is rendered from.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Params {
    /// The amount of the payment or refund, an exact decimal.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub amount: Option<String>,
    /// The currency of `amount`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub currency: Option<String>,
    /// When a payment was made.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub paid_at: Option<Timestamp>,
    /// Whether a refund was made before the payment, and so moved no money.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub before_payment: bool,
    /// What the issue is about: a status, a list of changes, the id of a refund.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub value: Option<String>,
    /// The message of the shop, the connector or the rejected command.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub detail: Option<String>,
    /// The old and new values of a changed order.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub changes: Vec<OrderChange>,
    /// The ERP's number of the order.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub erp_reference: Option<String>,
    /// The whole text of an issue migrated from version 0.1, which stored no parameters.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub text: Option<String>,
}

/// Something about an order that needs an operator.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Issue {
    /// What kind of issue it is.
    pub code: IssueCode,
    /// Tells apart several issues of an order with one code, such as one for each refund.
    pub subject: String,
    /// The values for its text.
    pub params: Params,
}

/// The subject of the issues about one refund.
///
/// Frozen: version 0.1 stored only this digest for the refunds that operators booked by hand.
#[must_use]
pub fn refund_subject(channel: &str, external_order_id: &str, refund_id: &str) -> String {
    let digest = Sha256::digest(format!("{channel}/{external_order_id}/{refund_id}"));
    format!("dlv_{}", hex::encode(&digest[..16]))
}

/// Parameters quote the shop, so their length has to be limited.
fn truncated(text: &str) -> String {
    text.chars().take(1_000).collect()
}

impl Issue {
    /// An issue without subject and parameters.
    #[must_use]
    pub fn new(code: IssueCode) -> Issue {
        Issue {
            code,
            subject: String::new(),
            params: Params::default(),
        }
    }

    /// The issue of a refund that the shop has deleted, and whose credit note stays in the ERP.
    #[must_use]
    pub fn refund_deleted(channel: &str, external_order_id: &str, refund_id: &str) -> Issue {
        let subject = refund_subject(channel, external_order_id, &format!("{refund_id}/deleted"));
        Issue::new(IssueCode::RefundDeleted)
            .subject(&subject)
            .value(refund_id)
    }

    /// Whether both are the same issue, whatever their parameters.
    #[must_use]
    pub fn is(&self, other: &Issue) -> bool {
        self.code == other.code && self.subject == other.subject
    }

    /// Sets the subject.
    #[must_use]
    pub fn subject(self, subject: &str) -> Issue {
        Issue {
            subject: subject.to_owned(),
            ..self
        }
    }

    /// Sets [`Params::value`].
    #[must_use]
    pub fn value(mut self, value: &str) -> Issue {
        self.params.value = Some(truncated(value));
        self
    }

    /// Sets [`Params::detail`].
    #[must_use]
    pub fn detail(mut self, detail: &str) -> Issue {
        self.params.detail = Some(truncated(detail));
        self
    }

    /// Sets [`Params::changes`] to the first 50, and [`Params::value`] to their description.
    #[must_use]
    pub fn changes(mut self, changes: &[OrderChange]) -> Issue {
        let limited = |change: &OrderChange| OrderChange {
            old: truncated(&change.old),
            new: truncated(&change.new),
            ..change.clone()
        };
        self.params.changes = changes.iter().take(50).map(limited).collect();
        self.value(&diff::describe(changes))
    }

    /// Sets [`Params::paid_at`].
    #[must_use]
    pub fn paid_at(mut self, paid_at: Timestamp) -> Issue {
        self.params.paid_at = Some(paid_at);
        self
    }

    /// Sets [`Params::erp_reference`].
    #[must_use]
    pub fn erp_reference(mut self, erp_reference: Option<&str>) -> Issue {
        self.params.erp_reference = erp_reference.map(str::to_owned);
        self
    }

    /// Sets [`Params::amount`] and [`Params::currency`].
    #[must_use]
    pub fn amount(
        mut self,
        amount: rust_decimal::Decimal,
        currency: crate::money::Currency,
    ) -> Issue {
        self.params.amount = Some(format!("{amount:.*}", currency.minor_digits() as usize));
        self.params.currency = Some(currency.code().to_owned());
        self
    }

    /// The [main text](Issue::main_text), followed by the [technical one](Issue::technical_text).
    #[must_use]
    pub fn text(&self) -> String {
        match self.technical_text() {
            Some(technical) => format!("{} {technical}", self.main_text()),
            None => self.main_text(),
        }
    }

    /// What an administrator needs: the original error, or a command to run.
    #[must_use]
    pub fn technical_text(&self) -> Option<String> {
        let text = match self.code {
            _ if self.params.text.is_some() => None,
            IssueCode::ShopKeyRevoked => Some("Run 'shop set' to issue a new key"),
            IssueCode::UnknownStatus => {
                Some("To always import this status, add it to 'bought' with 'shop set --settings'")
            }
            IssueCode::StockUnknown => Some("'stock preview' lists them all"),
            code => self
                .params
                .detail
                .as_deref()
                .filter(|_| code.quotes_error()),
        };
        text.map(sentence)
    }

    /// Tells the operator what happened and what to do.
    #[must_use]
    pub fn main_text(&self) -> String {
        let Params {
            amount,
            currency,
            value,
            detail,
            erp_reference,
            text,
            ..
        } = &self.params;
        if let Some(text) = text {
            return text.clone();
        }
        let amount = amount
            .as_ref()
            .zip(currency.as_ref())
            .map(|(amount, currency)| format!(" ({amount} {currency})"));
        let detail = detail
            .as_deref()
            .filter(|_| !self.code.quotes_error())
            .map(sentence);
        let (what, advice) = template(self.code);
        let what = what.replace("{amount}", &amount.unwrap_or_default());
        let what = what.replace("{value}", value.as_deref().unwrap_or("?"));
        let sale = erp_reference
            .as_ref()
            .map(|name| format!("The sale is {name}."))
            .unwrap_or_default();
        let parts = [
            what.as_str(),
            detail.as_deref().unwrap_or_default(),
            advice,
            &sale,
        ];
        parts
            .into_iter()
            .filter(|part| !part.is_empty())
            .collect::<Vec<_>>()
            .join(" ")
    }
}

fn sentence(text: &str) -> String {
    let mut characters = text.trim_end_matches('.').chars();
    let first: String = characters
        .next()
        .into_iter()
        .flat_map(char::to_uppercase)
        .collect();
    let rest = characters.as_str();
    format!(
        "{first}{rest}{}",
        if rest.ends_with('?') { "" } else { "." }
    )
}

/// What happened, and what to do. [`Params::detail`] is shown between the two, unless it is an error.
fn template(code: IssueCode) -> (&'static str, &'static str) {
    use IssueCode as C;
    const STOP_THE_GOODS: &str = "Stop the goods in the ERP, or ask the customer to return them.";
    const IMPORT: &str = "If the order is to be delivered, import it.";
    const BOOK_PAYMENT: &str = "Book the payment in the ERP by hand, unless the ERP has it.";
    const CHANGE_BY_HAND: &str = "Change it in the ERP by hand, or cancel it here.";
    match code {
        C::InternalError => (
            "Internal error (trace {value}). It will be retried automatically.",
            "Enter nothing in the ERP by hand: it would arrive twice. Done discards the webhook.",
        ),
        C::ShopKeyRevoked => (
            "The shop's key was revoked. Have an administrator issue a new one.",
            "Enter nothing in the ERP by hand: it would arrive twice.",
        ),
        C::DeliveryDiffers => ("", ""),
        C::EventUnreadable => (
            "The shop sent something that is not an order.",
            "Have an administrator check its webhooks.",
        ),
        C::OrderUnreadable => (
            "The shop's order cannot be read.",
            "Correct and save it in the shop.",
        ),
        C::OrderIncomplete => (
            "The shop sent the order without its details.",
            "Check it in the shop, and save it again.",
        ),
        C::StaleSnapshot => (
            "The shop sent {value} that a newer version of the order lacks. Was its clock put back?",
            "Check the order in the shop and save it again.",
        ),
        C::OrderIdReused => (
            "The shop has given the id of an imported order to another order (status '{value}'). Was the shop \
             restored from a backup?",
            "Nothing about this id is sent to the ERP any more. To deliver the new order, create it again in the shop.",
        ),
        C::ImportRejected => (
            "The order could not be imported.",
            "Correct it in the shop, or the setting that is named.",
        ),
        C::UnknownStatus => (
            "The order has the custom status '{value}'. Was it purchased?",
            "If so, import it. If not, choose Done.",
        ),
        C::PurchaseDateUnknown => (
            "The checkout began before the first day of imports, and the purchase date is unknown.",
            IMPORT,
        ),
        C::PurchaseBackdated => (
            "The shop reports a new purchase, but dates it before the first day of imports. Is its clock behind?",
            IMPORT,
        ),
        C::DeletedBeforeImport => (
            "The order was purchased, and the shop deleted it before it was imported.",
            "If it is to be delivered, restore it in the shop or create it again.",
        ),
        C::MissingAfterRestore => (
            "The shop has cancelled, refunded or deleted this order, and the restored backup does not contain it.",
            "If the ERP has it, cancel it or write the credit note there.",
        ),
        C::ImportUnconfirmed => (
            "The order (now '{value}') was not imported, because an operator closed its issue. Does the ERP have it?",
            "If not, import it. If it was entered by hand, make any change there too, and choose Done.",
        ),
        C::OrderChanged => ("The shop has changed the order: {value}.", CHANGE_BY_HAND),
        C::ChangeConflict => (
            "The shop has changed the order: {value}. It was also corrected here.",
            CHANGE_BY_HAND,
        ),
        C::ChangeReverted => (
            "The shop has reverted its change of the order.",
            "Revert it in the ERP by hand, too.",
        ),
        C::OrderDeleted => (
            "The shop has deleted the order, which is still being delivered.",
            "To stop the delivery, cancel it here.",
        ),
        C::OrderReopened => (
            "The order is active in the shop again, but cancelled here.",
            "If it is to be delivered, create a new order in the shop. If not, return any payment.",
        ),
        C::ReopenWaiting => (
            "The order is active in the shop again, and is not reopened yet.",
            "",
        ),
        C::PaymentFailed => (
            "The payment has failed in the shop, and the order is still being delivered.",
            "Check the payment. To stop the goods, cancel the order in the shop.",
        ),
        C::RefundedGoodsOpen => (
            "The shop has refunded goods that have not shipped, and the ERP still has them on the delivery.",
            "Remove them from the delivery, and make sure that they are credited only once.",
        ),
        C::ChangeRejected => (
            "The ERP did not apply a change: {value}.",
            "Make it in the ERP by hand.",
        ),
        C::PaidNotRefunded => (
            "The customer has paid for something that is not delivered{amount}.",
            "",
        ),
        C::PaymentDue => (
            "The order was raised after its payment, and the rest is unpaid{amount}.",
            "Collect it and record it on the order's page, or take the change back. Done lets the order ship unpaid.",
        ),
        C::GoodsStopped => (
            "The order may not ship: {value}.",
            "Resume it in the shop if it is to be delivered, or cancel it.",
        ),
        C::ShortDelivery => (
            "The ERP has not shipped {value}, and has no delivery for it.",
            "",
        ),
        C::ExcessDelivery => (
            "The ERP delivers {value} more than the customer is to get.",
            "",
        ),
        C::NetSaleDiffers => ("The ERP's books differ from the order{amount}.", ""),
        C::PaymentDiffers => ("A payment in the ERP differs from the order.", ""),
        C::InvoicingIncomplete => ("The order cannot be invoiced automatically.", ""),
        C::SaleMissing => (
            "The ERP does not show a sale for this order. It was deleted, or lost in a restore.",
            "If it has yet to ship, have an administrator export it again, or cancel it. If it is cancelled, reverse \
             any invoice. Then, or if the sale was entered by hand, accept this.",
        ),
        C::GoodsReturned => (
            "The ERP has received the return {value}.",
            "Refund those goods in the shop, or send a replacement.",
        ),
        C::CancelledAfterShipping => (
            "The sale is cancelled in the ERP, but goods have been shipped.",
            "Refund in the shop what the customer does not keep.",
        ),
        C::ReopenedInErp => (
            "The order is cancelled, but its sale is active in the ERP.",
            "Reopen the order in the shop, or cancel the sale again.",
        ),
        C::ParcelNotRecorded => (
            "The parcel {value} did not reach the shop.",
            "Enter it in the shop by hand.",
        ),
        C::StockUnknown => (
            "The stock of some products is not synced ({value} in all).",
            "Correct their SKUs, or switch off their stock management in the shop.",
        ),
        C::StockRejected => (
            "The shop does not show the new stock of some products ({value} in all).",
            "Check that the shop manages their stock, that no plugin sets it, and that no cache serves the API. Each \
             round tries again.",
        ),
        C::CancelRejected => (
            "The order was called off, but it could not be cancelled.",
            "Reverse any invoice, and cancel the sale.",
        ),
        C::RefundedButShipped => (
            "The order is refunded in the shop, and goods have been shipped.",
            STOP_THE_GOODS,
        ),
        C::RefundedExceptGiftCard => (
            "The shop has refunded all but what a gift card paid.",
            "To stop the delivery, cancel the order here.",
        ),
        C::PaymentAwaitingOrder => (
            "The order is paid in the shop{amount}, but the ERP rejected the order.",
            "Resolve the order; the payment follows.",
        ),
        C::PaymentAwaitingRefund => (
            "The order is paid in the shop, and the amount depends on the date of a refund.",
            "The payment follows when the shop responds.",
        ),
        C::PaymentMismatch => (
            "The order is paid in the shop{amount}, with more than its total here or in another currency.",
            BOOK_PAYMENT,
        ),
        C::PaymentNotSent => (
            "The order is paid in the shop{amount}, but the payment was not sent.",
            BOOK_PAYMENT,
        ),
        C::RefundAwaitingDetails => (
            "The shop has a refund{amount}, but its lines cannot be fetched.",
            "This is retried automatically. Choose Done only if you write the credit note yourself.",
        ),
        C::RefundNotSent => (
            "The shop has a refund{amount} that was not sent.",
            "Make sure that the ERP has a credit note for it.",
        ),
        C::RefundsUnreadable => (
            "The shop has {value} refunds of this order: too many, or one is unreadable.",
            "Make sure that the ERP has a credit note for each.",
        ),
        C::RefundsHidden => (
            "The order is refunded and in the shop's trash, where refunds are hidden.",
            "Restore it in the shop, so that the ERP gets the credit notes.",
        ),
        C::RefundMissing => (
            "The order no longer lists a refund that was sent, and the shop cannot confirm that it was deleted.",
            "This is retried automatically.",
        ),
        C::RefundDeleted => (
            "The shop has deleted its refund {value}.",
            "Delete the credit note in the ERP. If the refund still waits at the desk, give it up there.",
        ),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_subject_of_a_refund_is_the_one_that_version_0_1_stored() {
        assert_eq!(
            refund_subject("woocommerce/sk", "30", "31"),
            "dlv_ff1c5fb4d3f9cf847623e7a4b6c27d5d"
        );
    }

    #[test]
    fn commands_and_errors_are_not_in_the_main_text() {
        for &code in IssueCode::ALL {
            let text = Issue::new(code).main_text();
            assert!(
                !["--", "'shop ", "'erp ", "'stock "]
                    .iter()
                    .any(|command| text.contains(command)),
                "{text}"
            );
        }
        let issue = Issue::new(IssueCode::ChangeRejected)
            .value("a new line")
            .detail("psycopg2 error");
        assert_eq!(
            issue.main_text(),
            "The ERP did not apply a change: a new line. Make it in the ERP by hand."
        );
        assert_eq!(issue.technical_text().unwrap(), "Psycopg2 error.");
    }

    #[test]
    fn a_text_is_rendered_from_code_and_parameters() {
        let euro = crate::money::Currency::from_code("EUR").unwrap();
        let issue = Issue::new(IssueCode::RefundNotSent)
            .amount(5.into(), euro)
            .detail("it is too high");
        assert_eq!(
            issue.text(),
            "The shop has a refund (5.00 EUR) that was not sent. It is too high. Make sure that the ERP has a credit note for it."
        );
    }
}
