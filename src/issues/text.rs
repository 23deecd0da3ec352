//! Renders the text of an issue from its code and its parameters. An issue is identified by its code
//! and its subject, so its text can be reworded freely.
//!
//! The reader is a shop's clerk. The first sentence says what is wrong, with the figures. The rest
//! says what to do, in the order of doing it, and names buttons by their labels. Commands, options
//! and error messages belong into the technical text, which the desk shows as "Details".

use super::{Choice, Issue, IssueCode};
use model::text::sentence;

/// In an issue's advice, stands for the sales order together with its number.
pub(crate) const SALES_ORDER: &str = "{sales order}";

const CHECK_PAYMENT_FIRST: &str = "Before you return any money, check that the customer has paid: \
                                   this order is on account, and the ERP doesn't show its payment.";

/// What a clerk reads of an issue, apart from its choices.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Wording {
    /// One sentence.
    pub what_is_wrong: String,
    /// What else is known, and then the steps, or a question.
    pub what_to_do: String,
}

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

    /// The [wording](Issue::wording) as one paragraph, followed by each of the choices.
    #[must_use]
    pub fn main_text(&self) -> String {
        let wording = self.wording();

        let mut parts = vec![wording.what_is_wrong, wording.what_to_do];
        for Choice { answer, step } in self.offered_choices() {
            parts.push(format!("{answer}: {step}."));
        }

        paragraph(parts)
    }

    /// Says what is wrong, and what to do.
    #[must_use]
    pub fn wording(&self) -> Wording {
        if let Some(wording) = self.wording_of_whole_text() {
            return wording;
        }

        let (problem, advice_of_code) = template(self.code);
        let mut what_is_wrong = self.fill_in(problem);

        // A detail that is an error message goes into the technical text instead.
        let mut detail = match &self.params.detail {
            Some(detail) if !self.code.quotes_error() => sentence(detail),
            _ => String::new(),
        };

        if detail_begins_with_problem(self.code)
            && let Some((first, rest)) = split_first_sentence(&detail)
        {
            (what_is_wrong, detail) = (first.to_owned(), rest.to_owned());
        }

        // The value of a declined cancellation is the ERP's reason, which says more than the detail.
        if self.code == IssueCode::CancelRejected
            && let Some(reason) = &self.params.value
        {
            what_is_wrong = sentence(&format!("the order could not be cancelled: {reason}"));
            detail.clear();
        }

        let advice = self.params.advice.as_deref().unwrap_or(advice_of_code);
        let sales_order = match &self.params.erp_reference {
            Some(number) => format!("sales order {number}"),
            None => "the sales order".to_owned(),
        };
        let mut parts = vec![detail, advice.replace(SALES_ORDER, &sales_order)];

        if let Some(erp_reference) = &self.params.erp_reference
            && !advice.contains(SALES_ORDER)
        {
            // A question has to stay next to its answers.
            let has_answers = self.code.is_question() || !self.offered_choices().is_empty();
            let place = if has_answers { 0 } else { parts.len() };
            parts.insert(
                place,
                format!("Its sales order in the ERP is {erp_reference}."),
            );
        }

        if self.params.may_be_unpaid {
            parts.insert(0, CHECK_PAYMENT_FIRST.to_owned());
        }

        Wording {
            what_is_wrong,
            what_to_do: paragraph(parts),
        }
    }

    /// What an administrator needs beyond the main text: the original error, and a hint.
    #[must_use]
    pub fn technical_text(&self) -> Option<String> {
        if self.is_whole_text() {
            return None;
        }

        let mut parts = Vec::new();
        if self.code.quotes_error() {
            parts.extend(self.params.detail.as_deref().map(sentence));
        }
        if let Some(hint) = hint_for_administrator(self.code) {
            parts.push(sentence(&self.fill_in(hint)));
        }
        parts.extend(self.params.hint.as_deref().map(sentence));

        (!parts.is_empty()).then(|| paragraph(parts))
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

/// Joins sentences, and leaves out empty ones.
fn paragraph(mut parts: Vec<String>) -> String {
    parts.retain(|part| !part.is_empty());
    parts.join(" ")
}

/// The first sentence with its full stop, and the rest. `None` if no sentence follows a full stop.
pub(super) fn split_first_sentence(text: &str) -> Option<(&str, &str)> {
    let full_stop = text.find(". ")?;
    let (first, rest) = text.split_at(full_stop + 1);
    Some((first, rest.trim_start()))
}

/// Whether the first sentence of the detail says what is wrong, with the figures. That sentence then
/// replaces the general one of the code's template.
fn detail_begins_with_problem(code: IssueCode) -> bool {
    matches!(
        code,
        IssueCode::ImportUnconfirmed
            | IssueCode::UnpaidOnHold
            | IssueCode::RefundedGoodsOpen
            | IssueCode::DeliveryDiffers
            | IssueCode::NetSaleDiffers
            | IssueCode::TaxDiffers
            | IssueCode::PaymentDiffers
            | IssueCode::InvoicingIncomplete
    )
}

/// What helps an administrator with an issue, such as a command. Few codes have a hint.
fn hint_for_administrator(code: IssueCode) -> Option<&'static str> {
    let hint = match code {
        IssueCode::InternalError => "Search the service's log for the trace ID {value}",
        IssueCode::ShopKeyRevoked => "Run 'shop change --renew-key' to issue a new key",
        IssueCode::StaleSnapshot | IssueCode::PurchaseBackdated => "The shop's clock may be wrong",
        IssueCode::UnknownStatus => {
            "To always import this status, add it to 'bought' with 'shop change --setting'"
        }
        IssueCode::UnpaidOnHold => {
            "To let a payment method ship unpaid, add it to 'shipUnpaid' with 'shop change'"
        }
        IssueCode::WebhookTooLarge => {
            "A plugin may be storing files in the order. The limit is ORDERS_MAX_BODY"
        }
        IssueCode::WebhookFromOtherSite => {
            "If the shop has moved, run 'shop set' with its new --url"
        }
        IssueCode::ErpKeyExpiring => {
            "Create a new key, put it in the connection's secret variable and restart the service. \
             Then delete the old key in the ERP, which clears this warning"
        }
        IssueCode::StockUnknown => "'stock preview' lists them all",
        IssueCode::PricesWaiting => "'prices preview' lists them all",
        IssueCode::PricesSkipped => "'prices preview' lists all skipped products",
        _ => return None,
    };
    Some(hint)
}

/// The two fixed parts of a code's main text: one sentence about what is wrong, and the advice. Only
/// the first part may have [placeholders](Issue::fill_in). The advice is empty where it depends on
/// the order, and is therefore stored with the issue.
fn template(code: IssueCode) -> (&'static str, &'static str) {
    use IssueCode as C;

    const IMPORT: &str = "If the order should be delivered and isn't in the ERP, choose Import. \
                          Otherwise, choose Done.";
    const CHANGE_BY_HAND: &str = "Make the change in the ERP by hand, then choose Done.";
    const STILL_WANTED: &str = "Should the order be delivered?";

    match code {
        C::InternalError => (
            "The service couldn't process a message from the shop and is still retrying.",
            "Don't enter anything in the ERP by hand, or it will end up there twice. If this \
             issue persists, ask your administrator to investigate. Choosing Done discards the \
             message.",
        ),
        C::ShopKeyRevoked => (
            "Messages from the shop aren't being processed, because the key that the service uses \
             to record them was revoked.",
            "Ask your administrator to issue a new key for the shop. Don't enter anything in the \
             ERP by hand, or it will end up there twice.",
        ),
        C::EventUnreadable => (
            "The shop sent a message that can't be read as an order.",
            "Ask your administrator to check the shop's webhooks.",
        ),
        C::StaleSnapshot => (
            "The shop reported {value} that doesn't appear in its latest version of the order.",
            "Check the order in the shop and save it again.",
        ),
        C::OrderIdReused => (
            "The shop has reused this order's ID for another order (status '{value}'), which can \
             happen after a restore from a backup.",
            "No further updates to either order will reach the ERP. If the new order should be \
             delivered, create it again in the shop. Then choose Done.",
        ),
        C::LostInShop => (
            "The shop has lost {value}, probably in a restore from a backup.",
            "",
        ),
        C::OrderUnreadable => (
            "The order from the shop can't be read.",
            "Fix the problem in the shop and save the order. If you can't, ask your administrator.",
        ),
        C::OrderIncomplete => (
            "The shop sent an incomplete version of the order.",
            "Check the order in the shop and save it again.",
        ),
        C::ImportRejected => (
            "The order couldn't be imported, so it isn't in the ERP.",
            "Fix the problem in the shop and save the order. If it's caused by a setting, ask \
             your administrator to change it.",
        ),
        C::UnknownStatus => (
            "The order wasn't imported, because the service doesn't recognise its status \
             '{value}'.",
            "If the customer completed the purchase, choose Import. Otherwise, choose Done.",
        ),
        C::PurchaseDateUnknown => (
            "The order wasn't imported, because it may have been placed before the import start \
             date.",
            IMPORT,
        ),
        C::PurchaseBackdated => (
            "The order wasn't imported, because the shop reports it as new but dates it before \
             the import start date.",
            IMPORT,
        ),
        C::DeletedBeforeImport => (
            "The customer placed this order, but it was deleted in the shop before it could be \
             imported.",
            "If the order should be delivered, restore it in the shop or create it again. \
             Otherwise, choose Done.",
        ),
        C::MissingAfterRestore => (
            "The shop has cancelled, refunded or deleted this order, which the service may have \
             lost in a restore from a backup.",
            "Look for the order in the ERP. If it's there, cancel the sales order or create the \
             credit note. Then choose Done.",
        ),
        C::ImportUnconfirmed => (
            "The order has changed in the shop (now '{value}'), but wasn't imported because \
             someone closed its earlier issue.",
            "Look for the order in the ERP. If it isn't there, choose Import. If it was entered \
             by hand, make the same change there and choose Done.",
        ),
        C::OrderChanged => (
            "The order was changed in the shop, but the change hasn't reached the ERP: {value}.",
            CHANGE_BY_HAND,
        ),
        C::ChangeConflict => (
            "The order was changed in the shop after it had been corrected here: {value}.",
            "Check which version is correct and update the sales order in the ERP by hand. Then \
             choose Done.",
        ),
        C::ChangeReverted => (
            "The shop has undone a change that staff had made in the ERP by hand.",
            "Undo the change in the ERP too, then choose Done.",
        ),
        C::ChangeRejected => ("The ERP did not apply a change: {value}.", CHANGE_BY_HAND),
        C::OrderDeleted => (
            "The order was deleted in the shop but is still being delivered.",
            STILL_WANTED,
        ),
        C::OrderReopened => (
            "The order is active in the shop again, but cancelled here.",
            STILL_WANTED,
        ),
        C::ReopenWaiting => (
            "The order is active in the shop again but hasn't been reopened here yet.",
            "",
        ),
        C::PaymentFailed => ("The payment has failed in the shop.", ""),
        C::UnpaidOnHold => (
            "The order is unpaid and on hold in the shop, but the ERP is free to ship it.",
            "If it should ship, choose Done. Otherwise, stop the delivery in the ERP or cancel the \
             order in the shop.",
        ),
        C::AddressIncomplete => (
            "The order's address in the ERP lacks the checkout field {value}.",
            "Enter the value in the ERP before the goods ship, then choose Done. If your \
             administrator adds the field to the shop's settings first, the service sends the \
             value and resolves this issue.",
        ),
        C::RefundedGoodsOpen => (
            "The shop refunded goods that haven't shipped, but they're still on the delivery \
             order in the ERP.",
            "Remove those goods from the delivery order and check that they're credited only \
             once. Then choose Done.",
        ),
        C::CancelRejected => (
            "The order shouldn't be delivered, but it couldn't be cancelled.",
            "Then cancel the sales order in the ERP. Reverse only the part of its invoice that \
             won't be credited by a refund.",
        ),
        C::RefundedButShipped => (
            "The order was refunded in the shop, but goods have already shipped.",
            "Stop the goods in the ERP, or ask the customer to return them. Once you have the \
             goods, cancel the sales order in the ERP.",
        ),
        C::RefundedExceptGiftCard => (
            "The shop refunded everything except the part paid by gift card, so the order hasn't \
             been cancelled.",
            "To stop the delivery, cancel the order here. Otherwise, choose Done.",
        ),
        C::PaymentAwaitingOrder => (
            "The order is paid in the shop{amount}, but the ERP rejected the order.",
            "Resend or close the rejected order on its page. The payment is sent automatically \
             once the ERP has the order.",
        ),
        C::PaymentAwaitingRefund => (
            "The payment hasn't been sent, because its amount depends on a refund date that the \
             shop hasn't provided yet.",
            "Don't book the payment by hand. It's sent when the shop responds or when you close \
             the refund's issue. If this issue persists, ask your administrator to check the \
             connection to the shop.",
        ),
        C::PaymentMismatch => (
            "The payment in the shop{amount} exceeds the order total here or is in a different \
             currency.",
            "If the order is edited to match, the service sends the payment after all. To book it \
             by hand instead, first choose Done so that it's never sent. Then book the payment in \
             the ERP, unless it's already there.",
        ),
        C::PaymentNotSent => (
            "The order is paid in the shop{amount}, but the payment was not sent to the ERP.",
            "Book the payment in the ERP by hand, unless it's already there. Then choose Done.",
        ),
        C::RefundAwaitingDetails => (
            "A refund{amount} hasn't been sent to the ERP, because its lines can't be fetched \
             from the shop.",
            "The service keeps retrying. If this issue persists, send the details to your \
             administrator. Choose Done only if you book the refund in the ERP yourself and the \
             customer has received the money. In that case, also remove any refunded goods that \
             haven't shipped from the delivery order.",
        ),
        C::RefundNotSent => (
            "The shop has a refund{amount} that was not sent to the ERP.",
            "Book the refund in the ERP by hand, unless it's already there. Don't create a credit \
             note for any part that only returns an overpayment. Remove any refunded goods that \
             haven't shipped from the delivery order. Choose Done once the customer has received \
             what they're owed.",
        ),
        C::RefundsUnreadable => (
            "The order's refunds ({value} in total) weren't sent to the ERP, because there are \
             more than 20 or one can't be read.",
            "Book any missing refunds in the ERP by hand. Don't create a credit note for any part \
             that only returns an overpayment. Remove any refunded goods that haven't shipped \
             from the delivery order. Then choose Done.",
        ),
        C::RefundsHidden => (
            "The order's refunds cannot be read, because the order is in the shop's trash.",
            "Restore the order in the shop so that the credit notes can reach the ERP.",
        ),
        C::RefundMissing => (
            "The shop no longer lists a refund that was sent to the ERP, but can't confirm that \
             it was deleted.",
            "The service keeps checking with the shop. If this issue persists, ask your \
             administrator to check the connection to the shop.",
        ),
        C::RefundDeleted => (
            "Refund {value} was deleted in the shop, but the service can't undo it in the ERP.",
            "Cancel its credit note in the ERP, or reverse it if it's posted. If the refund has \
             its own issue here, choose Abandon on that issue. Then choose Done.",
        ),
        C::MoneyNotRecorded => (
            "The shop reported the {value}{amount}, but the service rejected it, so the order and \
             the ERP don't include that money.",
            "Have the shop correct its report and send it again, which resolves this issue. If the \
             shop can't, record the money on the order's page instead, and then choose Done. Don't \
             do both, or it may count twice. Choosing Done records no money.",
        ),
        C::PaidNotRefunded => ("The customer is owed a refund{amount}.", ""),
        C::PaymentMayBeDuplicate => (
            "The further payment {value}{amount} means that the customer has paid more than \
             the order total.",
            "The shop may have reported the same payment twice, so don't refund anything yet. \
             Check the order's payments with your payment provider or bank. Did the money really \
             arrive twice?",
        ),
        C::PaymentDue => (
            "The order total increased after payment, and the difference is unpaid{amount}.",
            "Collect the remaining balance and record it as a further payment. If you choose \
             Done instead, the order can ship unpaid.",
        ),
        C::PaymentReversed => (
            "A payment was reversed, so the customer owes money again{amount}.",
            "Will the customer pay this amount?",
        ),
        C::PaymentInDoubt => (
            "The order was paid and has shipped, but the shop has put it on hold, which can mean \
             that the payment is disputed.",
            "Has the customer taken the money back?",
        ),
        C::RefundMayBeReversal => (
            "A payment was reversed, and the shop's refund {value}{amount} may be the same money.",
            "Does the refund only record the reversal, or did the customer receive both?",
        ),
        C::RefundNotReturned => (
            "Refund {value}{amount} hasn't been paid to the customer.",
            "Return the money by bank transfer or in the payment provider's dashboard, then \
             choose how it was returned. Don't create a second refund in the shop, because that \
             would be credited too.",
        ),
        C::RefundReturnUnknown => (
            "No payout was booked for refund {value}{amount}, because the shop doesn't say how \
             the money was returned.",
            "How did the customer receive the money?",
        ),
        C::GoodsStopped => ("The order can't ship: {value}.", STILL_WANTED),
        C::RefundedGoodsUnclear => (
            "The shop refunded {value}, but only part of that line has shipped.",
            "Until you answer, the refund is assumed to be for goods that haven't shipped. Is \
             that right, or is it for delivered goods, such as a damaged item?",
        ),
        C::RefundMayBeDiscount => (
            "The shop refunded {value}, but the refund also equals a discount that the customer \
             is still owed.",
            "Until you answer, those goods don't ship. Is the refund for the goods, or does it \
             return the discount?",
        ),
        C::GoodsReturned => (
            "The ERP has received return {value}, but those goods haven't been refunded or \
             replaced.",
            "What should the customer get for those goods?",
        ),
        C::SaleMissing => (
            "The ERP no longer has a sales order for this order, possibly because it was deleted \
             or the ERP was restored from a backup.",
            "",
        ),
        C::ReopenedInErp => (
            "The order is cancelled, but its sales order is active in the ERP.",
            STILL_WANTED,
        ),
        C::CancelledInErp => (
            "The sales order was cancelled in the ERP, which doesn't report whether any goods \
             have shipped.",
            "Have any goods left the warehouse?",
        ),
        C::CancelledAfterShipping => (
            "The sales order was cancelled in the ERP, but goods have already shipped.",
            "Is the customer keeping them?",
        ),
        C::ShipmentMissing => (
            "The ERP no longer shows that it shipped {value}, possibly because it was restored \
             from a backup.",
            "Don't ship those goods again. Mark them as shipped on the delivery order in the ERP. \
             If staff corrected the shipment because the goods never left, accept the difference.",
        ),
        C::DeliveryDiffers => (
            "The shop and the ERP disagree about whether the order may ship.",
            "",
        ),
        C::ProductDiffers => (
            "A product was replaced in the shop, but the ERP still has {value}.",
            "Put the new product on the sales order and its delivery order in the ERP. If the old \
             product has shipped and the customer is keeping it, accept the difference.",
        ),
        C::ShortDelivery => (
            "The ERP hasn't shipped {value} and has no delivery order for it.",
            "",
        ),
        C::ExcessDelivery => (
            "The ERP is delivering {value} more than the customer should receive.",
            "",
        ),
        C::InvoiceMissing => (
            "Posted invoice {value} is no longer in the ERP, possibly because the ERP was \
             restored from a backup.",
            "Invoice the sales order in the ERP with the same number and date, or with the next \
             number if that one is taken. Don't send the invoice, because the customer may \
             already have it.",
        ),
        C::NetSaleDiffers => ("The ERP's books differ from the order{amount}.", ""),
        C::TaxDiffers => ("The tax in the ERP differs from the order.", ""),
        C::SettingMissing => (
            "Invoices aren't being posted, because {value}.",
            "Ask your administrator to change the setting described in the details. The service \
             then posts the drafts automatically.",
        ),
        C::PaymentDiffers => ("The payments in the ERP differ from the order.", ""),
        C::InvoicingIncomplete => ("The order cannot be invoiced automatically.", ""),
        C::InvoiceNotSent => ("The customer has not received {value}.", ""),
        C::PayoutStopped => ("No payout was booked for a refund{amount}.", ""),
        C::ReportInvalid => (
            "The order can't be checked, because the ERP's report of its sales order is invalid.",
            "Ask your administrator to have the ERP's report corrected as described in the \
             details. The order will then be checked again.",
        ),
        C::ReportOfOtherSale => (
            "The order can't be checked, because the ERP reports a different sales order for it: \
             {value}.",
            "If that sales order belongs to another order, ask your administrator to have the \
             ERP's report corrected. Has it replaced the original sales order?",
        ),
        C::CheckFailing => (
            "Checks of this order keep failing, so the service can't see its shipments or book \
             anything for it.",
            "Open the sales order in the ERP, and ask your administrator to fix the problem \
             described in the details. The service retries every 15 minutes.",
        ),
        C::ParcelNotRecorded => (
            "Parcel {value} couldn't be recorded in the shop.",
            "Enter the parcel and its tracking number in the shop by hand, then choose Done.",
        ),
        C::ErpKeyExpiring => (
            "An API key of the service's user in the ERP expires on {value}.",
            "Ask your administrator to replace it before then, or orders will stop reaching the \
             ERP.",
        ),
        C::ApiKeyNotReceived => (
            "The service can't fetch orders from the shop, because the shop's web host strips the \
             API key from requests.",
            "Ask your administrator to have the host pass the key through. Until then, the \
             service receives only the orders that the shop sends by itself, and refunds and \
             shipment notices are delayed. Nothing is lost.",
        ),
        C::WebhookTooLarge => (
            "The shop sent {value}, but it was too large to accept.",
            "Look for the order in the shop and in the ERP. If the ERP lacks the order or its \
             latest change, enter that by hand. Then choose Done.",
        ),
        C::WebhookFromOtherSite => (
            "The service is ignoring orders from {value}, which isn't the shop's address.",
            "If that's a test copy of the shop, choose Done. If it's the real shop, ask your \
             administrator to correct the address, then save its recent orders again.",
        ),
        C::OrderNotListed => (
            "An order or its latest change may be missing here, because the shop can't list \
             {value}.",
            "Ask your administrator to fix the shop. The order will then arrive automatically. \
             Choose Done only if the order shouldn't be delivered or you've entered it by hand.",
        ),
        C::CheckoutFieldUnread => (
            "The ERP doesn't receive the checkout field {value}.",
            "If that's what the field contains, ask your administrator to add it to the shop's \
             settings. Until then, enter it in the ERP by hand for this and all later orders, \
             which won't raise this issue again. Then choose Done.",
        ),
        C::StockUnknown => (
            "Stock isn't being synced for some products ({value} in total).",
            "Correct their SKUs, or turn off stock management for them in the shop. To leave them \
             as they are, choose Done. The issue will reopen only if other products are affected.",
        ),
        C::StockRejected => (
            "The shop doesn't show the new stock levels for some products ({value} in total).",
            "The service keeps retrying. If this issue persists, ask your administrator to fix \
             the causes in the list.",
        ),
        C::PricesWaiting => (
            "Some prices have changed in the ERP and need your approval ({value} in total).",
            "If a price is wrong, correct it in the ERP and the service will ask again. Are all \
             these prices correct?",
        ),
        C::PricesSkipped => (
            "Some products are keeping their shop price, because it can't be synced from the ERP \
             ({value} in total).",
            "Fix the listed problems in the ERP or the shop, and the prices will sync \
             automatically. To keep the shop's prices for these products, choose Done. The issue \
             will reopen only if other products are affected.",
        ),
    }
}

#[cfg(test)]
mod tests {

    use insta::assert_snapshot;

    use super::*;

    #[test]
    fn an_error_is_not_in_the_main_text() {
        let issue = Issue::new(IssueCode::ChangeRejected)
            .value("a new line")
            .detail("psycopg2 error");

        assert_snapshot!(issue.main_text(), @"The ERP did not apply a change: a new line. Make the change in the ERP by hand, then choose Done.");
        assert_eq!(issue.technical_text().unwrap(), "Psycopg2 error.");
    }

    #[test]
    fn the_figures_of_a_difference_are_its_first_sentence() {
        let issue = Issue::new(IssueCode::NetSaleDiffers)
            .detail("the net sale is 5.00 EUR in the shop and 4.00 EUR in the ERP. Why?")
            .choices(&[("By mistake", "undo it")])
            .erp_reference(Some("S1"));

        let wording = issue.wording();
        assert_snapshot!(wording.what_is_wrong, @"The net sale is 5.00 EUR in the shop and 4.00 EUR in the ERP.");
        assert_snapshot!(wording.what_to_do, @"Its sales order in the ERP is S1. Why?");
    }

    #[test]
    fn an_issues_own_advice_replaces_that_of_its_code() {
        let euro = model::money::Currency::from_code("EUR").unwrap();
        let issue = Issue::new(IssueCode::RefundNotSent)
            .amount(5.into(), euro)
            .advice("Wait.");

        assert_snapshot!(issue.text(), @"The shop has a refund (5.00 EUR) that was not sent to the ERP. Wait.");
    }
}
