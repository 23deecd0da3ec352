//! Renders the text of an issue from its code and its parameters. The text is not stored, so it can
//! be reworded freely.

use super::{Choice, Issue, IssueCode};

impl Issue {
    /// The [main text](Issue::main_text), followed by the [technical one](Issue::technical_text).
    #[must_use]
    pub fn text(&self) -> String {
        let main_text = self.main_text();
        match self.technical_text() {
            Some(technical_text) => format!("{main_text} {technical_text}"),
            None => main_text,
        }
    }

    /// Tells the operator what has happened and what to do: the [statement](Issue::statement),
    /// followed by each of its choices.
    #[must_use]
    pub fn main_text(&self) -> String {
        let mut parts = vec![self.statement()];
        for Choice { answer, step } in self.offered_choices() {
            parts.push(format!("{answer}: {step}."));
        }

        parts.join(" ")
    }

    /// The main text without its choices, for which the desk has buttons. It has up to four parts:
    /// what has happened, the detail, the advice or the question, and the ERP's number of the sale.
    #[must_use]
    pub fn statement(&self) -> String {
        // An issue of version 0.1 has its whole text instead of parameters.
        if let Some(whole_text) = &self.params.text {
            return whole_text.clone();
        }

        let (what_happened, advice) = template(self.code);
        let mut parts = vec![self.fill_in(what_happened)];

        // A detail that is an error message goes into the technical text instead.
        if let Some(detail) = &self.params.detail
            && !self.code.quotes_error()
        {
            parts.push(as_sentence(detail));
        }

        parts.push(advice.to_owned());

        if let Some(erp_reference) = &self.params.erp_reference {
            // A question has to stay next to its answers.
            let place = if self.offered_choices().is_empty() {
                parts.len()
            } else {
                1
            };
            parts.insert(place, format!("The sale is {erp_reference}."));
        }

        parts.retain(|part| !part.is_empty());
        parts.join(" ")
    }

    /// What an administrator needs beyond the main text: a command to run, or the original error.
    #[must_use]
    pub fn technical_text(&self) -> Option<String> {
        // An issue of version 0.1 has one text, and that is its main text.
        if self.params.text.is_some() {
            return None;
        }

        if let Some(hint) = command_line_hint(self.code) {
            return Some(as_sentence(hint));
        }

        if !self.code.quotes_error() {
            return None;
        }
        self.params.detail.as_deref().map(as_sentence)
    }

    /// Replaces the placeholders of a template. `{amount}` becomes " (5.00 EUR)", or nothing if the
    /// issue has no amount. `{value}` becomes the value, or "?" if the issue has none.
    fn fill_in(&self, template: &str) -> String {
        let amount = match (&self.params.amount, &self.params.currency) {
            (Some(amount), Some(currency)) => format!(" ({amount} {currency})"),
            _ => String::new(),
        };
        let value = self.params.value.as_deref().unwrap_or("?");

        template
            .replace("{amount}", &amount)
            .replace("{value}", value)
    }
}

/// Gives a text a capital first letter and, unless it is a question, exactly one full stop: "it is
/// too high" becomes "It is too high."
fn as_sentence(text: &str) -> String {
    let mut characters = text.trim_end_matches('.').chars();
    let capital = match characters.next() {
        Some(first) => first.to_uppercase().to_string(),
        None => String::new(),
    };
    let rest = characters.as_str();

    let is_question = rest.ends_with('?');
    let full_stop = if is_question { "" } else { "." };
    format!("{capital}{rest}{full_stop}")
}

/// The command that helps an administrator with an issue. Few codes have one.
fn command_line_hint(code: IssueCode) -> Option<&'static str> {
    match code {
        IssueCode::ShopKeyRevoked => Some("Run 'shop set' to issue a new key"),
        IssueCode::UnknownStatus => {
            Some("To always import this status, add it to 'bought' with 'shop set --settings'")
        }
        IssueCode::StockUnknown => Some("'stock preview' lists them all"),
        IssueCode::PricesWaiting => Some("'prices preview' lists them all"),
        IssueCode::PricesSkipped => Some("'prices preview' lists all that are skipped"),
        _ => None,
    }
}

/// The two fixed parts of a code's main text: what has happened, and the advice. Only the first
/// part may have [placeholders](Issue::fill_in). A part is empty where the issue's detail says it.
fn template(code: IssueCode) -> (&'static str, &'static str) {
    use IssueCode as C;

    const STOP_THE_GOODS: &str = "Stop the goods in the ERP, or ask the customer to return them.";
    const IMPORT: &str = "If the order is to be delivered, import it.";
    const BOOK_PAYMENT: &str = "Book the payment in the ERP by hand, unless the ERP has it.";
    const STILL_WANTED: &str = "Is the order to be delivered?";

    match code {
        C::InternalError => (
            "Internal error (trace {value}). It will be retried automatically.",
            "Enter nothing in the ERP by hand: it would arrive twice. Done discards the webhook.",
        ),
        C::ShopKeyRevoked => (
            "The shop's key was revoked. Have an administrator issue a new one.",
            "Enter nothing in the ERP by hand: it would arrive twice.",
        ),
        C::EventUnreadable => (
            "The shop sent something that is not an order.",
            "Have an administrator check its webhooks.",
        ),
        C::StaleSnapshot => (
            "The shop sent {value} that a newer version of the order lacks. Was its clock put \
             back?",
            "Check the order in the shop and save it again.",
        ),
        C::OrderIdReused => (
            "The shop has given the id of an imported order to another order (status '{value}'). \
             Was the shop restored from a backup?",
            "Nothing about this id is sent to the ERP any more. To deliver the new order, create \
             it again in the shop.",
        ),
        C::LostInShop => (
            "The shop has lost {value}. Was it restored from a backup?",
            "",
        ),
        C::OrderUnreadable => (
            "The shop's order cannot be read.",
            "Correct and save it in the shop.",
        ),
        C::OrderIncomplete => (
            "The shop sent the order without its details.",
            "Check it in the shop, and save it again.",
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
            "The shop reports a new purchase, but dates it before the first day of imports. Is its \
             clock behind?",
            IMPORT,
        ),
        C::DeletedBeforeImport => (
            "The order was purchased, and the shop deleted it before it was imported.",
            "If it is to be delivered, restore it in the shop or create it again.",
        ),
        C::MissingAfterRestore => (
            "The shop has cancelled, refunded or deleted this order, and the restored backup does \
             not contain it.",
            "If the ERP has it, cancel it or write the credit note there.",
        ),
        C::ImportUnconfirmed => (
            "The order (now '{value}') was not imported, because an operator closed its issue. \
             Does the ERP have it?",
            "If not, import it. If it was entered by hand, make any change there too, and choose \
             Done.",
        ),
        C::OrderChanged => (
            "The shop has changed the order: {value}.",
            "Change it in the ERP by hand.",
        ),
        C::ChangeConflict => (
            "The shop has changed the order: {value}. It was also corrected here.",
            "Check which version is right, and give the sale that version by hand.",
        ),
        C::ChangeReverted => (
            "The shop has reverted its change of the order.",
            "Revert it in the ERP by hand, too.",
        ),
        C::ChangeRejected => (
            "The ERP did not apply a change: {value}.",
            "Make it in the ERP by hand.",
        ),
        C::OrderDeleted => (
            "The shop has deleted the order, which is still being delivered.",
            STILL_WANTED,
        ),
        C::OrderReopened => (
            "The order is active in the shop again, but cancelled here.",
            STILL_WANTED,
        ),
        C::ReopenWaiting => (
            "The order is active in the shop again, and is not reopened yet.",
            "",
        ),
        C::PaymentFailed => ("The payment has failed in the shop.", ""),
        C::RefundedGoodsOpen => (
            "The shop has refunded goods that have not shipped, and the ERP still has them on the \
             delivery.",
            "Remove them from the delivery, and make sure that they are credited only once.",
        ),
        C::CancelRejected => (
            "The order is not to be delivered, but it could not be cancelled.",
            "Then cancel the sale in the ERP. Reverse its invoice only as far as no refund is going \
             to credit it.",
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
            "The order is paid in the shop{amount}, with more than its total here or in another \
             currency.",
            BOOK_PAYMENT,
        ),
        C::PaymentNotSent => (
            "The order is paid in the shop{amount}, but the payment was not sent.",
            BOOK_PAYMENT,
        ),
        C::RefundAwaitingDetails => (
            "The shop has a refund{amount}, but its lines cannot be fetched.",
            "This is retried automatically. Choose Done only if you book the refund yourself.",
        ),
        C::RefundNotSent => (
            "The shop has a refund{amount} that was not sent.",
            "Book it in the ERP by hand, unless the ERP has it. It gets no credit note as far as \
             it returns an overpayment.",
        ),
        C::RefundsUnreadable => (
            "The shop has {value} refunds of this order: too many, or one is unreadable.",
            "Book those by hand that the ERP lacks. A refund gets no credit note as far as it \
             returns an overpayment.",
        ),
        C::RefundsHidden => (
            "The order is refunded and in the shop's trash, where refunds are hidden.",
            "Restore it in the shop, so that the ERP gets the credit notes.",
        ),
        C::RefundMissing => (
            "The order no longer lists a refund that was sent, and the shop cannot confirm that it \
             was deleted.",
            "This is retried automatically.",
        ),
        C::RefundDeleted => (
            "The shop has deleted its refund {value}.",
            "Cancel its credit note in the ERP, or reverse it if it is posted. If the refund still \
             waits at the desk, give it up there.",
        ),
        C::PaidNotRefunded => (
            "The customer has paid for something that is not delivered{amount}.",
            "",
        ),
        C::PaymentDue => (
            "The order was raised after its payment, and the rest is unpaid{amount}.",
            "Collect it, and record it on the order's page. Done lets the order ship unpaid.",
        ),
        C::PaymentReversed => (
            "A payment was reversed, so the customer owes money again{amount}.",
            "If that money comes after all, record it as a further payment. If it does not, and \
             nothing has shipped, cancel the order. Done accepts the loss, and lets any open goods \
             ship unpaid.",
        ),
        C::PaymentInDoubt => (
            "The order is paid and shipped, and has been put on hold. Is its payment disputed?",
            "If the customer has taken the money back, record the reversal, and refund nothing. If \
             the money stays with you, end the hold in the shop.",
        ),
        C::RefundMayBeReversal => (
            "A payment was reversed, and the shop also has the refund {value}{amount}, which is \
             not known to have gone through the gateway.",
            "Does that refund only record the reversal, or has the customer got both?",
        ),
        C::RefundNotReturned => (
            "The customer has not got the money of the refund {value}{amount}.",
            "Return it by bank or in the payment provider's dashboard, and then say which. Make no \
             second refund in the shop: it would be credited too.",
        ),
        C::RefundReturnUnknown => (
            "The shop does not say that the gateway has returned the refund {value}{amount}, so \
             its payout is not booked.",
            "A shop without an API key never says so, and needs one to spare you this question. \
             How did the customer get that money?",
        ),
        C::GoodsStopped => ("The order may not ship: {value}.", STILL_WANTED),
        C::RefundedGoodsUnclear => (
            "The shop has refunded {value}, and only a part of that line has shipped.",
            "Is the refund for delivered goods, such as a broken piece, or for goods that have not \
             left? Until you answer, it counts for goods that have not left.",
        ),
        C::GoodsReturned => (
            "The ERP has received the return {value}.",
            "What does the customer get for those goods?",
        ),
        C::SaleMissing => (
            "The ERP does not show a sale for this order. It was deleted, or lost in a restore.",
            "",
        ),
        C::ReopenedInErp => (
            "The order is cancelled, but its sale is active in the ERP.",
            STILL_WANTED,
        ),
        C::CancelledInErp => (
            "The sale is cancelled in the ERP, which does not say whether goods have left.",
            "If none have, cancel the order. Otherwise refund in the shop what the customer does \
             not keep.",
        ),
        C::CancelledAfterShipping => (
            "The sale is cancelled in the ERP, but goods have been shipped.",
            "Does the customer keep them?",
        ),
        C::ShipmentMissing => (
            "The ERP had shipped {value}, and no longer shows that. Was it restored from a backup?",
            "Do not send those goods again. Mark them as shipped on the delivery in the ERP.",
        ),
        C::DeliveryDiffers => ("", ""),
        C::ShortDelivery => (
            "The ERP has not shipped {value}, and has no delivery for it.",
            "",
        ),
        C::ExcessDelivery => (
            "The ERP delivers {value} more than the customer is to get.",
            "",
        ),
        C::InvoiceMissing => (
            "The ERP had posted the invoice {value}, and no longer has it. Was it restored from a \
             backup?",
            "The customer may have that invoice, so the service makes no new one. Invoice the sale \
             in the ERP with the same number and date, and do not send it. If that number is \
             taken, use the next one.",
        ),
        C::NetSaleDiffers => ("The ERP's books differ from the order{amount}.", ""),
        C::TaxDiffers => ("The tax in the ERP differs from the order.", ""),
        C::SettingMissing => (
            "Invoices stay drafts, because {value}.",
            "Have an administrator make the setting. The service then posts those drafts by \
             itself.",
        ),
        C::PaymentDiffers => ("The payments in the ERP differ from the order.", ""),
        C::InvoicingIncomplete => ("The order cannot be invoiced automatically.", ""),
        C::InvoiceNotSent => ("The customer has not received {value}.", ""),
        C::PayoutStopped => ("A refund is not booked as paid out.", ""),
        C::ReportInvalid => (
            "The ERP's report of this sale is invalid, so the order is not checked.",
            "Have the ERP's receiver corrected. The order is then checked again.",
        ),
        C::ParcelNotRecorded => (
            "The parcel {value} did not reach the shop.",
            "Enter it in the shop by hand.",
        ),
        C::ApiKeyNotReceived => (
            "The shop's host does not pass our API key on to the shop.",
            "Have an administrator correct that. Until then, orders arrive only by webhook, and \
             refunds and shipment notices wait. Nothing is lost.",
        ),
        C::OrderNotListed => (
            "The shop crashes when it lists {value}, so that order or its last change may be \
             missing here.",
            "Have an administrator repair the shop: the order then arrives by itself. Choose Done \
             only if it is not to be delivered, or if you have entered it by hand.",
        ),
        C::CheckoutFieldUnread => (
            "The checkout has the field {value} and does not reach the ERP.",
            "If that is what it holds, enter it in the ERP by hand, for this order and for later \
             ones, until an administrator has added the field to the shop's settings. Later orders \
             raise no issue for this field.",
        ),
        C::StockUnknown => (
            "The stock of some products is not synced ({value} in all).",
            "Correct their SKUs, or switch off their stock management in the shop.",
        ),
        C::StockRejected => (
            "The shop does not show the new stock of some products ({value} in all).",
            "Each round tries again.",
        ),
        C::PricesWaiting => (
            "Some prices have changed in the ERP, and wait for your approval ({value} in all).",
            "If one is wrong, correct it in the ERP, and the next round asks again. Are they all \
             right?",
        ),
        C::PricesSkipped => (
            "Some products do not get their price from the ERP ({value} in all).",
            "They keep the price that they have in the shop. Each round tries again.",
        ),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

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
            "The shop has a refund (5.00 EUR) that was not sent. It is too high. Book it in the \
             ERP by hand, unless the ERP has it. It gets no credit note as far as it returns an \
             overpayment."
        );
    }
}
