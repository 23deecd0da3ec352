//! Every issue code, with all that the service knows about it: its class, its heading, its text and
//! its buttons. [`Declaration`] explains the fields.

use super::choice::{PAYS_AFTER_ALL, TAKEN_BACK};
use super::class::{Closing, Flag, Owner, Urgency};
use super::declaration::{Declaration, Detail, issue_codes};
use super::{Answer, NextStep, OrderForm};

/// The headings that several codes share.
mod heading {
    pub(super) const BOOKS: &str = "The books differ";
    pub(super) const CANCELLATION: &str = "The shop and the ERP disagree about a cancellation";
    pub(super) const CHANGE: &str = "A change has not reached the ERP";
    pub(super) const CHECKOUT_FIELD: &str = "A checkout field isn't reaching the ERP";
    pub(super) const DELIVERY: &str = "A delivery needs attention";
    pub(super) const IMPORT_UNCLEAR: &str = "It's unclear whether to import the order";
    pub(super) const INVOICE: &str = "An invoice needs attention";
    pub(super) const MESSAGE_NOT_ACCEPTED: &str = "A message from the shop wasn't accepted";
    pub(super) const MESSAGE_NOT_PROCESSED: &str = "A message from the shop could not be processed";
    pub(super) const NOT_FETCHED: &str = "The shop's orders cannot be fetched";
    pub(super) const NOT_IMPORTED: &str = "The shop's order could not be imported";
    pub(super) const PAYMENT: &str = "A payment needs attention";
    pub(super) const REFUND: &str = "A refund needs attention";
    pub(super) const REPORT: &str = "The ERP's report cannot be used";
    pub(super) const SHIPPED_FROM_SHOP: &str = "Do you ship from the shop?";
    pub(super) const STOCK: &str = "Some stock is not synced";
}

/// The advice that several codes share.
mod advice {
    pub(super) const CHANGE_BY_HAND: &str = "Make the change in the ERP by hand, then choose Done.";
    pub(super) const IMPORT: &str = "If the order should be delivered and isn't in the ERP, choose \
                              Import. Otherwise, choose Done.";
    pub(super) const STILL_WANTED: &str = "Should the order be delivered?";
}

issue_codes! {
    /// The service failed on a webhook event, and retries the event.
    InternalError = "internal_error" {
        owner: Owner::Inbox,
        closing: Closing::Temporary,
        urgency: Urgency::Alert,
        heading: heading::MESSAGE_NOT_PROCESSED,
        problem: "The service couldn't process a message from the shop and is still retrying.",
        advice: "Don't enter anything in the ERP by hand, or it will end up there twice. If this \
                 issue persists, ask your administrator to investigate. Choosing Done discards the \
                 message.",
        hint: "Search the service's log for the trace ID {value}",
        flags: &[Flag::AboutEvent, Flag::Retried],
    }

    /// The API key of the shop's commands was revoked.
    ShopKeyRevoked = "shop_key_revoked" {
        owner: Owner::Inbox,
        closing: Closing::Temporary,
        urgency: Urgency::Alert,
        heading: heading::MESSAGE_NOT_PROCESSED,
        problem: "Messages from the shop aren't being processed, because the key that the service \
                  uses to record them was revoked.",
        advice: "Ask your administrator to issue a new key for the shop. Don't enter anything in \
                 the ERP by hand, or it will end up there twice.",
        hint: "Run 'shop change --renew-key' to issue a new key",
        flags: &[Flag::AboutEvent, Flag::Retried],
    }

    /// What the shop has sent is not an order at all.
    EventUnreadable = "event_unreadable" {
        owner: Owner::Inbox,
        closing: Closing::Temporary,
        urgency: Urgency::Alert,
        heading: heading::MESSAGE_NOT_PROCESSED,
        problem: "The shop sent a message that can't be read as an order.",
        advice: "Ask your administrator to check the shop's webhooks.",
        detail: Detail::Error,
        flags: &[Flag::AboutEvent],
    }

    /// An older snapshot has a purchase, payment, refund or cancellation that the newer lacks.
    StaleSnapshot = "stale_snapshot" {
        owner: Owner::Inbox,
        closing: Closing::Temporary,
        urgency: Urgency::Alert,
        heading: heading::NOT_IMPORTED,
        problem: "The shop reported {value} that doesn't appear in its latest version of the \
                  order.",
        advice: "Check the order in the shop and save it again.",
        hint: "The shop's clock may be wrong",
        detail: Detail::Error,
        next_step: Some(NextStep::InShop),
        flags: &[Flag::AboutEvent, Flag::AllowsImport, Flag::StockInDoubt, Flag::AwaitsShop],
    }

    /// The shop gave the id of an imported order to another order.
    OrderIdReused = "order_id_reused" {
        owner: Owner::Inbox,
        closing: Closing::Permanent,
        urgency: Urgency::Alert,
        heading: heading::NOT_IMPORTED,
        problem: "The shop has reused this order's ID for another order (status '{value}'), which \
                  can happen after a restore from a backup.",
        advice: "No further updates to either order will reach the ERP. If the new order should be \
                 delivered, create it again in the shop. Then choose Done.",
        next_step: Some(NextStep::InShop),
        flags: &[Flag::StockInDoubt],
    }

    /// The shop has lost an imported order, or some of its changes, as in a restore.
    LostInShop = "lost_in_shop" {
        owner: Owner::Inbox,
        closing: Closing::Permanent,
        urgency: Urgency::Alert,
        heading: "The shop has lost data",
        problem: "The shop has lost {value}, probably in a restore from a backup.",
    }

    /// The shop's order cannot be mapped to ours.
    OrderUnreadable = "order_unreadable" {
        owner: Owner::Inbox,
        closing: Closing::Temporary,
        urgency: Urgency::Alert,
        heading: heading::NOT_IMPORTED,
        problem: "The order from the shop can't be read.",
        advice: "Fix the problem in the shop and save the order. If you can't, ask your \
                 administrator.",
        next_step: Some(NextStep::InShop),
        flags: &[Flag::BlocksImport, Flag::StockInDoubt],
    }

    /// The shop failed to load the details of an imported order.
    OrderIncomplete = "order_incomplete" {
        owner: Owner::Inbox,
        closing: Closing::Temporary,
        urgency: Urgency::Alert,
        heading: heading::NOT_IMPORTED,
        problem: "The shop sent an incomplete version of the order.",
        advice: "Check the order in the shop and save it again.",
        detail: Detail::Error,
        next_step: Some(NextStep::InShop),
        flags: &[Flag::AwaitsShop],
    }

    /// `orders.create` was rejected.
    ImportRejected = "import_rejected" {
        owner: Owner::Inbox,
        closing: Closing::Temporary,
        urgency: Urgency::Alert,
        heading: heading::NOT_IMPORTED,
        problem: "The order couldn't be imported, so it isn't in the ERP.",
        advice: "Fix the problem in the shop and save the order. If it's caused by a setting, ask \
                 your administrator to change it.",
        next_step: Some(NextStep::InShop),
        flags: &[Flag::BlocksImport, Flag::StockInDoubt],
    }

    /// A custom status may or may not mean a purchase.
    UnknownStatus = "unknown_status" {
        owner: Owner::Inbox,
        closing: Closing::Temporary,
        urgency: Urgency::Alert,
        heading: "An order has an unknown status",
        problem: "The order wasn't imported, because the service doesn't recognise its status \
                  '{value}'.",
        advice: "If its goods should ship now, choose Import. If they never should, choose Done. \
                 Otherwise, the order is imported once it has a status such as Processing.",
        hint: "If this status always means that goods may ship, add it to 'bought' with 'shop \
               change --setting'",
        detail: Detail::BeginsWithProblem,
        flags: &[Flag::BlocksImport, Flag::StockInDoubt, Flag::AllowsImport],
    }

    /// The order may have been purchased before the shop's first day.
    PurchaseDateUnknown = "purchase_date_unknown" {
        owner: Owner::Inbox,
        closing: Closing::Temporary,
        urgency: Urgency::Alert,
        heading: heading::IMPORT_UNCLEAR,
        problem: "The order wasn't imported, because it may have been placed before the import \
                  start date.",
        advice: advice::IMPORT,
        detail: Detail::Error,
        flags: &[Flag::BlocksImport, Flag::StockInDoubt, Flag::AllowsImport, Flag::AwaitsShop],
    }

    /// A new purchase is dated before the shop's first day.
    PurchaseBackdated = "purchase_backdated" {
        owner: Owner::Inbox,
        closing: Closing::Temporary,
        urgency: Urgency::Alert,
        heading: heading::IMPORT_UNCLEAR,
        problem: "The order wasn't imported, because the shop reports it as new but dates it \
                  before the import start date.",
        advice: advice::IMPORT,
        hint: "The shop's clock may be wrong",
        flags: &[Flag::BlocksImport, Flag::StockInDoubt, Flag::AllowsImport],
    }

    /// A purchase was deleted before it was imported.
    DeletedBeforeImport = "deleted_before_import" {
        owner: Owner::Inbox,
        closing: Closing::Temporary,
        urgency: Urgency::Alert,
        heading: heading::IMPORT_UNCLEAR,
        problem: "The customer placed this order, but it was deleted in the shop before it could \
                  be imported.",
        advice: "If the order should be delivered, restore it in the shop or create it again. \
                 Otherwise, choose Done.",
        flags: &[Flag::BlocksImport],
    }

    /// An order that ended in the shop is not in the restored database, but the ERP may have
    /// it.
    MissingAfterRestore = "missing_after_restore" {
        owner: Owner::Inbox,
        closing: Closing::Temporary,
        urgency: Urgency::Alert,
        heading: heading::IMPORT_UNCLEAR,
        problem: "The shop has cancelled, refunded or deleted this order, which the service may \
                  have lost in a restore from a backup.",
        advice: "Look for the order in the ERP. If it's there, cancel the sales order or create \
                 the credit note. Then choose Done.",
        flags: &[Flag::BlocksImport],
    }

    /// The order may have been delivered or entered in the ERP by hand, or is cash on delivery
    /// and on hold.
    ImportUnconfirmed = "import_unconfirmed" {
        owner: Owner::Inbox,
        closing: Closing::Temporary,
        urgency: Urgency::Alert,
        heading: heading::IMPORT_UNCLEAR,
        problem: "The order has changed in the shop (now '{value}'), but wasn't imported because \
                  someone closed its earlier issue.",
        advice: "Look for the order in the ERP. If it isn't there, choose Import. If it was \
                 entered by hand, make the same change there and choose Done.",
        detail: Detail::BeginsWithProblem,
        flags: &[Flag::BlocksImport, Flag::StockInDoubt, Flag::AllowsImport],
    }

    /// The shop changed an order that cannot be replaced.
    OrderChanged = "order_changed" {
        owner: Owner::Inbox,
        closing: Closing::Temporary,
        urgency: Urgency::Alert,
        heading: heading::CHANGE,
        problem: "The order was changed in the shop, but the change hasn't reached the ERP: \
                  {value}.",
        advice: advice::CHANGE_BY_HAND,
        detail: Detail::Error,
        next_step: Some(NextStep::InErp),
        flags: &[Flag::StockInDoubt, Flag::ExplainsDifference],
    }

    /// The shop changed an order that was also corrected here.
    ChangeConflict = "change_conflict" {
        owner: Owner::Inbox,
        closing: Closing::Temporary,
        urgency: Urgency::Alert,
        heading: heading::CHANGE,
        problem: "The order was changed in the shop after it had been corrected here: {value}.",
        advice: "Check which version is correct and update the sales order in the ERP by hand. \
                 Then choose Done.",
        next_step: Some(NextStep::InErp),
        flags: &[Flag::StockInDoubt, Flag::ExplainsDifference],
    }

    /// The shop reverted a change that an operator had made in the ERP.
    ChangeReverted = "change_reverted" {
        owner: Owner::Inbox,
        closing: Closing::Temporary,
        urgency: Urgency::Alert,
        heading: heading::CHANGE,
        problem: "The shop has undone a change that staff had made in the ERP by hand.",
        advice: "Undo the change in the ERP too, then choose Done.",
        next_step: Some(NextStep::InErp),
        flags: &[Flag::StockInDoubt, Flag::ExplainsDifference],
    }

    /// The ERP did not apply a change of the order.
    ChangeRejected = "change_rejected" {
        owner: Owner::Amendment,
        closing: Closing::Temporary,
        urgency: Urgency::Alert,
        heading: heading::CHANGE,
        problem: "The ERP did not apply a change: {value}.",
        advice: advice::CHANGE_BY_HAND,
        detail: Detail::Error,
        next_step: Some(NextStep::InErp),
        flags: &[Flag::StockInDoubt, Flag::ExplainsDifference],
    }

    /// The shop deleted an order that is still to be shipped.
    OrderDeleted = "order_deleted" {
        owner: Owner::Inbox,
        closing: Closing::Temporary,
        urgency: Urgency::Alert,
        heading: heading::CANCELLATION,
        problem: "The order was deleted in the shop but is still being delivered.",
        advice: advice::STILL_WANTED,
        choices: &[
            ("Yes", "choose Done"),
            ("No", "cancel the order here"),
        ],
        forms: &[OrderForm::Cancellation],
    }

    /// The shop reopened an order that is cancelled here.
    OrderReopened = "order_reopened" {
        owner: Owner::Inbox,
        closing: Closing::Temporary,
        urgency: Urgency::Alert,
        heading: heading::CANCELLATION,
        problem: "The order is active in the shop again, but cancelled here.",
        advice: advice::STILL_WANTED,
        choices: &[
            ("Yes", "create a new order in the shop and choose Done"),
            ("No", "cancel the order in the shop again"),
        ],
        next_step: Some(NextStep::InShop),
        flags: &[Flag::StockInDoubt],
    }

    /// The shop reopened an order, and something has to happen before the service can follow.
    ReopenWaiting = "reopen_waiting" {
        owner: Owner::Inbox,
        closing: Closing::Temporary,
        urgency: Urgency::Alert,
        heading: heading::CANCELLATION,
        problem: "The order is active in the shop again but hasn't been reopened here yet.",
        flags: &[Flag::StockInDoubt],
    }

    /// A payment failed, and the goods are not held.
    PaymentFailed = "payment_failed" {
        owner: Owner::Inbox,
        closing: Closing::Temporary,
        urgency: Urgency::Alert,
        heading: heading::PAYMENT,
        problem: "The payment has failed in the shop.",
        next_step: Some(NextStep::InShop),
        forms_if_paid: &[OrderForm::Reversal],
    }

    /// An unpaid order is on hold, and it's unclear whether such goods are meant to wait.
    UnpaidOnHold = "unpaid_on_hold" {
        owner: Owner::Inbox,
        closing: Closing::Permanent,
        urgency: Urgency::Alert,
        heading: heading::DELIVERY,
        problem: "The order is unpaid and on hold in the shop, but the ERP is free to ship it.",
        advice: "If it should ship, choose Done. Otherwise, stop the delivery in the ERP or cancel \
                 the order in the shop.",
        hint: "To let a payment method ship unpaid, add it to 'shipUnpaid' with 'shop change'",
        detail: Detail::BeginsWithProblem,
    }

    /// An order's address lacks a checkout field that nothing reads.
    AddressIncomplete = "address_incomplete" {
        owner: Owner::Inbox,
        closing: Closing::Temporary,
        urgency: Urgency::Alert,
        heading: heading::CHECKOUT_FIELD,
        problem: "The order's address in the ERP lacks the checkout field {value}.",
        advice: "Enter the value in the ERP before the goods ship, then choose Done. If your \
                 administrator adds the field to the shop's settings first, the service sends the \
                 value and resolves this issue.",
        next_step: Some(NextStep::InErp),
    }

    /// Goods were or may have been refunded before shipping, and the ERP still ships them.
    RefundedGoodsOpen = "refunded_goods_open" {
        owner: Owner::Inbox,
        closing: Closing::Temporary,
        urgency: Urgency::Alert,
        heading: heading::REFUND,
        problem: "The shop refunded goods that haven't shipped, but they're still on the delivery \
                  order in the ERP.",
        advice: "Remove those goods from the delivery order and check that they're credited only \
                 once. Then choose Done.",
        detail: Detail::BeginsWithProblem,
        next_step: Some(NextStep::InErp),
    }

    /// The shop's cancellation was rejected.
    CancelRejected = "cancel_rejected" {
        owner: Owner::Inbox,
        closing: Closing::Temporary,
        urgency: Urgency::Alert,
        heading: heading::CANCELLATION,
        problem: "The order shouldn't be delivered, but it couldn't be cancelled.",
        advice: "Then cancel the sales order in the ERP. Reverse only the part of its invoice that \
                 won't be credited by a refund.",
        next_step: Some(NextStep::InErp),
        flags: &[Flag::ExplainsDifference],
    }

    /// An order was fully refunded, and goods have been shipped.
    RefundedButShipped = "refunded_but_shipped" {
        owner: Owner::Inbox,
        closing: Closing::Temporary,
        urgency: Urgency::Alert,
        heading: heading::REFUND,
        problem: "The order was refunded in the shop, but goods have already shipped.",
        advice: "Stop the goods in the ERP, or ask the customer to return them. Once you have the \
                 goods, cancel the sales order in the ERP.",
        next_step: Some(NextStep::InErp),
        flags: &[Flag::ExplainsDifference],
    }

    /// A completed order was fully refunded, and nothing says whether its goods have left.
    RefundedAfterCompletion = "refunded_after_completion" {
        owner: Owner::Inbox,
        closing: Closing::Temporary,
        urgency: Urgency::Alert,
        heading: heading::SHIPPED_FROM_SHOP,
        problem: "The order was completed and then fully refunded in the shop, and the ERP doesn't \
                  report whether its goods have left.",
        advice: "Yes treats the refund as a return, and No cancels the order. Your answer applies \
                 to all of this shop's orders, so choose No if a plugin completes them on payment. \
                 In this shop, does Completed mean that the goods have left?",
        answers: &[Answer::ShipsFromShop, Answer::ShipsFromErp],
        hint: "The answer is stored in the shop's setting 'shipped'",
    }

    /// An order was refunded except for what a gift card paid.
    RefundedExceptGiftCard = "refunded_except_gift_card" {
        owner: Owner::Inbox,
        closing: Closing::Temporary,
        urgency: Urgency::Alert,
        heading: heading::REFUND,
        problem: "The shop refunded everything except the part paid by gift card, so the order \
                  hasn't been cancelled.",
        advice: "To stop the delivery, cancel the order here. Otherwise, choose Done.",
        forms: &[OrderForm::Cancellation],
    }

    /// A payment waits until the ERP accepts its order. Only versions up to 0.5.0 raised this.
    PaymentAwaitingOrder = "payment_awaiting_order" {
        owner: Owner::Inbox,
        closing: Closing::Temporary,
        urgency: Urgency::Alert,
        heading: heading::PAYMENT,
        problem: "The order is paid in the shop{amount}, but the ERP rejected the order.",
        advice: "Resend or close the rejected order on its page. The payment is sent automatically \
                 once the ERP has the order.",
    }

    /// A payment waits, because it would release goods that the shop holds.
    PaymentOnHold = "payment_on_hold" {
        owner: Owner::Inbox,
        closing: Closing::Temporary,
        urgency: Urgency::Alert,
        heading: heading::DELIVERY,
        problem: "The order is paid in the shop{amount}, but its status there is '{value}'.",
        advice: "This kind of ERP ships an order as soon as it has the payment, so the payment \
                 hasn't been sent. Don't book it by hand. It's sent once you resume the order in \
                 the shop, or once the order is cancelled.",
        next_step: Some(NextStep::InShop),
    }

    /// The amount of a payment depends on the date of a refund.
    PaymentAwaitingRefund = "payment_awaiting_refund" {
        owner: Owner::Inbox,
        closing: Closing::Temporary,
        urgency: Urgency::Alert,
        heading: heading::PAYMENT,
        problem: "The payment hasn't been sent, because its amount depends on a refund date that \
                  the shop hasn't provided yet.",
        advice: "Don't book the payment by hand. It's sent when the shop responds or when you \
                 close the refund's issue. If this issue persists, ask your administrator to check \
                 the connection to the shop.",
        detail: Detail::Error,
        flags: &[Flag::AwaitsShop],
    }

    /// A payment exceeds the order's total, or is in another currency.
    PaymentMismatch = "payment_mismatch" {
        owner: Owner::Inbox,
        closing: Closing::BooksPayment,
        urgency: Urgency::Alert,
        heading: heading::PAYMENT,
        problem: "The payment in the shop{amount} exceeds the order total here or is in a \
                  different currency.",
        advice: "If the order is edited to match, the service sends the payment after all. To book \
                 it by hand instead, first choose Done so that it's never sent. Then book the \
                 payment in the ERP, unless it's already there.",
        flags: &[Flag::ExplainsDifference],
    }

    /// A payment has to be booked by hand.
    PaymentNotSent = "payment_not_sent" {
        owner: Owner::Inbox,
        closing: Closing::BooksPayment,
        urgency: Urgency::Alert,
        heading: heading::PAYMENT,
        problem: "The order is paid in the shop{amount}, but the payment was not sent to the ERP.",
        advice: "Book the payment in the ERP by hand, unless it's already there. Then choose Done.",
        detail: Detail::Error,
        next_step: Some(NextStep::InErp),
        flags: &[Flag::ExplainsDifference],
    }

    /// An order was cancelled or refunded while only its deposit was paid.
    DepositNotRecorded = "deposit_not_recorded" {
        owner: Owner::Inbox,
        closing: Closing::Permanent,
        urgency: Urgency::Alert,
        heading: heading::PAYMENT,
        problem: "The order was {value} after the customer had paid a deposit, which the ERP \
                  doesn't have.",
        advice: "Look up the deposit in the shop, and refund whatever you owe the customer. Book \
                 the deposit and any refund of it in the ERP by hand, then choose Done.",
        next_step: Some(NextStep::InShop),
    }

    /// A refund waits until the shop returns its lines.
    RefundAwaitingDetails = "refund_awaiting_details" {
        owner: Owner::Inbox,
        closing: Closing::BooksRefund,
        urgency: Urgency::RefundWarning,
        heading: heading::REFUND,
        problem: "A refund{amount} hasn't been sent to the ERP, because its lines can't be fetched \
                  from the shop.",
        advice: "The service keeps retrying. If this issue persists, send the details to your \
                 administrator. Choose Done only if you book the refund in the ERP yourself and \
                 the customer has received the money. In that case, also remove any refunded goods \
                 that haven't shipped from the delivery order.",
        detail: Detail::Error,
        flags: &[Flag::ExplainsDifference, Flag::AwaitsShop, Flag::MayReturnMoney],
    }

    /// A refund has to be booked by hand.
    RefundNotSent = "refund_not_sent" {
        owner: Owner::Inbox,
        closing: Closing::BooksRefund,
        urgency: Urgency::RefundWarning,
        heading: heading::REFUND,
        problem: "The shop has a refund{amount} that was not sent to the ERP.",
        advice: "Book the refund in the ERP by hand, unless it's already there. Don't create a \
                 credit note for any part that only returns an overpayment. Remove any refunded \
                 goods that haven't shipped from the delivery order. Choose Done once the customer \
                 has received what they're owed.",
        next_step: Some(NextStep::InErp),
        flags: &[Flag::ExplainsDifference, Flag::MayReturnMoney],
    }

    /// The order has too many refunds, or unreadable ones.
    RefundsUnreadable = "refunds_unreadable" {
        owner: Owner::Inbox,
        closing: Closing::Permanent,
        urgency: Urgency::RefundWarning,
        heading: heading::REFUND,
        problem: "The order's refunds ({value} in total) weren't sent to the ERP, because there \
                  are more than 20 or one can't be read.",
        advice: "Book any missing refunds in the ERP by hand. Don't create a credit note for any \
                 part that only returns an overpayment. Remove any refunded goods that haven't \
                 shipped from the delivery order. Then choose Done.",
        next_step: Some(NextStep::InErp),
        flags: &[Flag::ExplainsDifference],
    }

    /// The shop hides the refunds of a deleted order.
    RefundsHidden = "refunds_hidden" {
        owner: Owner::Inbox,
        closing: Closing::Temporary,
        urgency: Urgency::RefundWarning,
        heading: heading::REFUND,
        problem: "The order's refunds cannot be read, because the order is in the shop's trash.",
        advice: "Restore the order in the shop so that the credit notes can reach the ERP.",
        next_step: Some(NextStep::InShop),
        flags: &[Flag::ExplainsDifference],
    }

    /// A refund that was sent is not listed any more, and the shop cannot confirm its deletion.
    RefundMissing = "refund_missing" {
        owner: Owner::Inbox,
        closing: Closing::Temporary,
        urgency: Urgency::RefundWarning,
        heading: heading::REFUND,
        problem: "The shop no longer lists a refund that was sent to the ERP, but can't confirm \
                  that it was deleted.",
        advice: "The service keeps checking with the shop. If this issue persists, ask your \
                 administrator to check the connection to the shop.",
        detail: Detail::Error,
        flags: &[Flag::AwaitsShop],
    }

    /// The shop deleted a refund that was sent.
    RefundDeleted = "refund_deleted" {
        owner: Owner::Inbox,
        closing: Closing::Permanent,
        urgency: Urgency::RefundWarning,
        heading: heading::REFUND,
        problem: "Refund {value} was deleted in the shop, but the service can't undo it in the \
                  ERP.",
        advice: "Cancel its credit note in the ERP, or reverse it if it's posted. If the refund \
                 has its own issue here, choose Abandon on that issue. Then choose Done.",
        detail: Detail::Error,
        next_step: Some(NextStep::InErp),
        flags: &[Flag::ExplainsDifference],
    }

    /// The API rejected a payment, refund or reversal that has the shop's own id.
    MoneyNotRecorded = "money_not_recorded" {
        owner: Owner::Api,
        closing: Closing::Permanent,
        urgency: Urgency::Alert,
        heading: "Money that the shop reported isn't recorded",
        problem: "The shop reported the {value}{amount}, but the service rejected it, so the order \
                  and the ERP don't include that money.",
        advice: "Have the shop correct its report and send it again, which resolves this issue. If \
                 the shop can't, record the money on the order's page instead, and then choose \
                 Done. Don't do both, or it may count twice. Choosing Done records no money.",
        flags: &[Flag::ExplainsDifference],
    }

    /// The customer has paid for something that will not be shipped.
    PaidNotRefunded = "paid_not_refunded" {
        owner: Owner::Ledger,
        closing: Closing::Permanent,
        urgency: Urgency::Alert,
        heading: heading::REFUND,
        problem: "The customer is owed a refund{amount}.",
        next_step: Some(NextStep::InShop),
        forms: &[OrderForm::ReturnedMoney],
        flags: &[Flag::MayReturnMoney],
    }

    /// A question: has the money of a payment that exceeds the order's total really arrived?
    PaymentMayBeDuplicate = "payment_may_be_duplicate" {
        owner: Owner::Ledger,
        closing: Closing::Permanent,
        urgency: Urgency::Alert,
        heading: heading::PAYMENT,
        problem: "The further payment {value}{amount} means that the customer has paid more than \
                  the order total.",
        advice: "The shop may have reported the same payment twice, so don't refund anything yet. \
                 Check the order's payments with your payment provider or bank. Did the money \
                 really arrive twice?",
        answers: &[Answer::Twice, Answer::OnlyOnce],
        flags: &[Flag::MayReturnMoney],
    }

    /// The order's total was raised after its payment, or too little was booked in the ERP.
    PaymentDue = "payment_due" {
        owner: Owner::Ledger,
        closing: Closing::Permanent,
        urgency: Urgency::Alert,
        heading: heading::PAYMENT,
        problem: "The order total exceeds its payments, and the difference is unpaid{amount}.",
        advice: "Collect the remaining balance and record it as a further payment. If you choose \
                 Done instead, the order can ship unpaid.",
        next_step: Some(NextStep::Form(OrderForm::FurtherPayment)),
        forms: &[OrderForm::FurtherPayment],
    }

    /// A payment was reversed, and the customer owes that money again.
    PaymentReversed = "payment_reversed" {
        owner: Owner::Ledger,
        closing: Closing::Permanent,
        urgency: Urgency::Alert,
        heading: heading::PAYMENT,
        problem: "A payment was reversed, so the customer owes money again{amount}.",
        advice: "Will the customer pay this amount?",
        choices: &[
            PAYS_AFTER_ALL,
            ("No", "choose Done, which accepts the loss and lets any open goods ship unpaid"),
        ],
        forms: &[OrderForm::FurtherPayment, OrderForm::Cancellation],
    }

    /// The shop has put a paid order on hold after it had shipped, perhaps for a dispute.
    PaymentInDoubt = "payment_in_doubt" {
        owner: Owner::Ledger,
        closing: Closing::Permanent,
        urgency: Urgency::Alert,
        heading: heading::PAYMENT,
        problem: "The order was paid and has shipped, but the shop has put it on hold, which can \
                  mean that the payment is disputed.",
        advice: "Has the customer taken the money back?",
        choices: &[
            TAKEN_BACK,
            ("No, you still have the money", "lift the hold in the shop"),
        ],
        next_step: Some(NextStep::InShop),
        forms: &[OrderForm::Reversal],
    }

    /// A question: is a refund the same money as an earlier one?
    RefundMayBeDuplicate = "refund_may_be_duplicate" {
        owner: Owner::Ledger,
        closing: Closing::Permanent,
        urgency: Urgency::Alert,
        heading: heading::REFUND,
        problem: "Refund {value}{amount} has the same amount as an earlier refund, so it hasn't \
                  been credited yet.",
        advice: "Check with your bank or payment provider. Are both the same money, or did the \
                 customer receive both?",
        answers: &[Answer::SameMoney, Answer::SeparateMoney],
    }

    /// A question: is a refund that bypassed the gateway the same money as a reversal?
    RefundMayBeReversal = "refund_may_be_reversal" {
        owner: Owner::Ledger,
        closing: Closing::Permanent,
        urgency: Urgency::Alert,
        heading: heading::REFUND,
        problem: "A payment was reversed, and the shop's refund {value}{amount} may be the same \
                  money.",
        advice: "Does the refund only record the reversal, or did the customer receive both?",
        answers: &[Answer::SameMoney, Answer::SeparateMoney],
    }

    /// A question: the money of a refund has not gone back. How was it returned since?
    RefundNotReturned = "refund_not_returned" {
        owner: Owner::Ledger,
        closing: Closing::Permanent,
        urgency: Urgency::Alert,
        heading: heading::REFUND,
        problem: "Refund {value}{amount} hasn't been paid to the customer.",
        advice: "Return the money by bank transfer or in the payment provider's dashboard, then \
                 choose how it was returned. Don't create a second refund in the shop.",
        answers: &[Answer::Dashboard, Answer::Bank, Answer::NeverReturned],
        flags: &[Flag::MayReturnMoney],
    }

    /// The order is not cancelled, and may not ship.
    GoodsStopped = "goods_stopped" {
        owner: Owner::Ledger,
        closing: Closing::Permanent,
        urgency: Urgency::Alert,
        heading: heading::DELIVERY,
        problem: "The order can't ship: {value}.",
        advice: advice::STILL_WANTED,
        choices: &[
            ("Yes", "resume the order in the shop"),
            ("No", "cancel the order"),
        ],
        next_step: Some(NextStep::InShop),
        forms: &[OrderForm::Cancellation],
        forms_if_paid: &[OrderForm::Reversal, OrderForm::Cancellation],
    }

    /// A question: is a refund of a partly shipped line for shipped or for unshipped pieces?
    RefundedGoodsUnclear = "refunded_goods_unclear" {
        owner: Owner::Ledger,
        closing: Closing::Permanent,
        urgency: Urgency::Alert,
        heading: heading::DELIVERY,
        problem: "The shop refunded {value}, but only part of that line has shipped.",
        advice: "Until you answer, the refund is assumed to be for goods that haven't shipped. Is \
                 that right, or is it for delivered goods, such as a damaged item?",
        answers: &[Answer::Shipped, Answer::Unshipped],
    }

    /// A refund names units, but also equals a discount that the customer is still owed.
    RefundMayBeDiscount = "refund_may_be_discount" {
        owner: Owner::Ledger,
        closing: Closing::Permanent,
        urgency: Urgency::Alert,
        heading: heading::DELIVERY,
        problem: "The shop refunded {value}, but the refund also equals a discount that the \
                  customer is still owed.",
        advice: "Until you answer, those goods don't ship. Is the refund for the goods, or does it \
                 return the discount?",
        answers: &[Answer::Goods, Answer::Discount],
    }

    /// The ERP has received a return.
    GoodsReturned = "goods_returned" {
        owner: Owner::Ledger,
        closing: Closing::Accepts,
        urgency: Urgency::Alert,
        heading: heading::DELIVERY,
        problem: "The ERP has received return {value}, but those goods haven't been refunded or \
                  replaced.",
        advice: "What should the customer get for those goods?",
        choices: &[
            ("The money", "refund those goods in the shop, including their quantities"),
            ("The same goods again", "ship them from the ERP, on the same sales order line"),
            (
                "Other goods in exchange",
                "don't issue a refund, but add the other goods to the sales order as a free line \
                 and then accept the difference",
            ),
        ],
        next_step: Some(NextStep::InShop),
        flags: &[Flag::MayReturnMoney],
    }

    /// The ERP has no sale for an order that it had confirmed.
    SaleMissing = "sale_missing" {
        owner: Owner::Comparison,
        closing: Closing::Accepts,
        urgency: Urgency::Alert,
        heading: heading::BOOKS,
        problem: "The ERP no longer has a sales order for this order, possibly because it was \
                  deleted or the ERP was restored from a backup.",
    }

    /// The sale of a cancelled order is active in the ERP.
    ReopenedInErp = "reopened_in_erp" {
        owner: Owner::Comparison,
        closing: Closing::Accepts,
        urgency: Urgency::Alert,
        heading: heading::CANCELLATION,
        problem: "The order is cancelled, but its sales order is active in the ERP.",
        advice: advice::STILL_WANTED,
        choices: &[
            ("Yes", "reopen the order in the shop"),
            ("No", "cancel the sales order in the ERP again"),
        ],
        next_step: Some(NextStep::InErp),
    }

    /// The sale is cancelled in the ERP, and goods have left.
    CancelledAfterShipping = "cancelled_after_shipping" {
        owner: Owner::Comparison,
        closing: Closing::Accepts,
        urgency: Urgency::Alert,
        heading: heading::CANCELLATION,
        problem: "The sales order was cancelled in the ERP, but goods have already shipped.",
        advice: "Is the customer keeping them?",
        choices: &[
            ("Yes", "confirm the sales order in the ERP again"),
            ("No", "book the return in the ERP once the goods are back"),
        ],
        next_step: Some(NextStep::InErp),
        flags: &[Flag::ExplainsDifference],
    }

    /// The sale is cancelled in the ERP, which does not say whether goods have left.
    CancelledInErp = "cancelled_in_erp" {
        owner: Owner::Comparison,
        closing: Closing::Accepts,
        urgency: Urgency::Alert,
        heading: heading::CANCELLATION,
        problem: "The sales order was cancelled in the ERP, which doesn't report whether any goods \
                  have shipped.",
        advice: "Have any goods left the warehouse?",
        choices: &[
            ("Yes", "refund whatever the customer doesn't keep in the shop"),
            ("No", "cancel the order"),
        ],
        forms: &[OrderForm::Cancellation],
        flags: &[Flag::ExplainsDifference, Flag::MayReturnMoney],
    }

    /// The ERP no longer has a shipment that it has reported, and may ship those goods again.
    ShipmentMissing = "shipment_missing" {
        owner: Owner::Comparison,
        closing: Closing::Accepts,
        urgency: Urgency::Alert,
        heading: heading::DELIVERY,
        problem: "The ERP no longer shows that it shipped {value}, possibly because it was \
                  restored from a backup.",
        advice: "Don't ship those goods again. Mark them as shipped on the delivery order in the \
                 ERP. If staff corrected the shipment because the goods never left, accept the \
                 difference.",
        next_step: Some(NextStep::InErp),
    }

    /// The ERP ships an order that has to wait, or holds back one that may ship.
    DeliveryDiffers = "delivery_differs" {
        owner: Owner::Comparison,
        closing: Closing::Accepts,
        urgency: Urgency::Alert,
        heading: heading::DELIVERY,
        problem: "The shop and the ERP disagree about whether the order may ship.",
        detail: Detail::BeginsWithProblem,
        next_step: Some(NextStep::InErp),
    }

    /// The ERP still has a product on a line on which an edit has replaced it.
    ProductDiffers = "product_differs" {
        owner: Owner::Comparison,
        closing: Closing::Accepts,
        urgency: Urgency::Alert,
        heading: heading::DELIVERY,
        problem: "A product was replaced in the shop, but the ERP still has {value}.",
        advice: "Put the new product on the sales order and its delivery order in the ERP. If the \
                 old product has shipped and the customer is keeping it, accept the difference.",
        next_step: Some(NextStep::InErp),
    }

    /// Goods are neither shipped, nor on an open delivery order, nor refunded.
    ShortDelivery = "short_delivery" {
        owner: Owner::Comparison,
        closing: Closing::Accepts,
        urgency: Urgency::FigureWarning,
        heading: heading::DELIVERY,
        problem: "The ERP hasn't shipped {value} and has no delivery order for it.",
        next_step: Some(NextStep::InErp),
        flags: &[Flag::MayReturnMoney],
    }

    /// The ERP ships goods that the order does not have.
    ExcessDelivery = "excess_delivery" {
        owner: Owner::Comparison,
        closing: Closing::Accepts,
        urgency: Urgency::FigureWarning,
        heading: heading::DELIVERY,
        problem: "The ERP is delivering {value} more than the customer should receive.",
        next_step: Some(NextStep::InErp),
    }

    /// The ERP no longer has an invoice that it had posted.
    InvoiceMissing = "invoice_missing" {
        owner: Owner::Comparison,
        closing: Closing::Accepts,
        urgency: Urgency::Alert,
        heading: heading::INVOICE,
        problem: "Posted invoice {value} is no longer in the ERP, possibly because the ERP was \
                  restored from a backup.",
        advice: "Invoice the sales order in the ERP with the same number and date, or with the \
                 next number if that one is taken. Don't send the invoice, because the customer \
                 may already have it.",
        next_step: Some(NextStep::InErp),
    }

    /// The ERP's invoices less its credit notes are not the order's net sale.
    NetSaleDiffers = "net_sale_differs" {
        owner: Owner::Comparison,
        closing: Closing::Accepts,
        urgency: Urgency::FigureWarning,
        heading: heading::BOOKS,
        problem: "The ERP's books differ from the order{amount}.",
        detail: Detail::BeginsWithProblem,
        next_step: Some(NextStep::InErp),
        flags: &[Flag::MayReturnMoney],
    }

    /// The ERP's documents have another tax than the order.
    TaxDiffers = "tax_differs" {
        owner: Owner::Comparison,
        closing: Closing::Accepts,
        urgency: Urgency::FigureWarning,
        heading: heading::BOOKS,
        problem: "The tax in the ERP differs from the order.",
        detail: Detail::BeginsWithProblem,
        next_step: Some(NextStep::InErp),
    }

    /// The money in the ERP is not the order's net paid, or is booked on another customer.
    PaymentDiffers = "payment_differs" {
        owner: Owner::Comparison,
        closing: Closing::Accepts,
        urgency: Urgency::FigureWarning,
        heading: heading::BOOKS,
        problem: "The payments in the ERP differ from the order.",
        detail: Detail::BeginsWithProblem,
        next_step: Some(NextStep::InErp),
    }

    /// A shop has completed orders whose goods are still open in the ERP.
    CompletedNotShipped = "completed_not_shipped" {
        owner: Owner::ErpPoll,
        closing: Closing::Temporary,
        urgency: Urgency::Alert,
        heading: heading::SHIPPED_FROM_SHOP,
        problem: "Orders are completed in the shop, but their goods are still open in the ERP.",
        answers: &[Answer::ShipsFromShop, Answer::ShipsFromNowOn, Answer::ShipsFromErp],
        hint: "The answer is stored in the shop's setting 'shipped'",
    }

    /// Goods have left from the shop, and the service can't record that in the ERP.
    DeliveryNotValidated = "delivery_not_validated" {
        owner: Owner::ErpPoll,
        closing: Closing::Accepts,
        urgency: Urgency::Alert,
        heading: heading::DELIVERY,
        problem: "The order has shipped from the shop, but its goods are still open in the ERP.",
        advice: "Record the delivery of {sales order} in the ERP, and don't ship the goods again.",
        next_step: Some(NextStep::InErp),
    }

    /// Automatic invoicing has left an invoice or a credit note to staff.
    InvoicingIncomplete = "invoicing_incomplete" {
        owner: Owner::ErpPoll,
        closing: Closing::Permanent,
        urgency: Urgency::Alert,
        heading: heading::INVOICE,
        problem: "The order cannot be invoiced automatically.",
        detail: Detail::BeginsWithProblem,
        next_step: Some(NextStep::InErp),
    }

    /// The customer has not got an invoice or a credit note that the service was to have sent.
    InvoiceNotSent = "invoice_not_sent" {
        owner: Owner::ErpPoll,
        closing: Closing::Permanent,
        urgency: Urgency::Alert,
        heading: heading::INVOICE,
        problem: "The customer has not received {value}.",
        next_step: Some(NextStep::InErp),
    }

    /// Invoices stay drafts until a setting of the ERP connection is made.
    SettingMissing = "setting_missing" {
        owner: Owner::ErpPoll,
        closing: Closing::Temporary,
        urgency: Urgency::Alert,
        heading: "The ERP connection is missing a setting",
        problem: "Invoices aren't being posted, because {value}.",
        advice: "Ask your administrator to change the setting described in the details. The \
                 service then posts the drafts automatically.",
        detail: Detail::Error,
    }

    /// The service has left the payout of a refund to staff.
    PayoutStopped = "payout_stopped" {
        owner: Owner::ErpPoll,
        closing: Closing::Permanent,
        urgency: Urgency::RefundWarning,
        heading: heading::REFUND,
        problem: "No payout was booked for a refund{amount}.",
        next_step: Some(NextStep::InErp),
        flags: &[Flag::ExplainsDifference],
    }

    /// A question: how did the money of a refund go back? Its payout waits for the answer.
    RefundReturnUnknown = "refund_return_unknown" {
        owner: Owner::ErpPoll,
        closing: Closing::Permanent,
        urgency: Urgency::RefundWarning,
        heading: heading::REFUND,
        problem: "No payout was booked for refund {value}{amount}, because the shop doesn't say \
                  how the money was returned.",
        advice: "How did the customer receive the money?",
        answers: &[Answer::Dashboard, Answer::Bank, Answer::NotReturned],
    }

    /// A parcel or its tracking number could not be recorded.
    ParcelNotRecorded = "parcel_not_recorded" {
        owner: Owner::ErpPoll,
        closing: Closing::Temporary,
        urgency: Urgency::Alert,
        heading: heading::DELIVERY,
        problem: "Parcel {value} couldn't be recorded in the shop.",
        advice: "Enter the parcel and its tracking number in the shop by hand, then choose Done.",
        detail: Detail::Error,
        next_step: Some(NextStep::InShop),
    }

    /// The ERP's report of the sale breaks the contract, so nothing of it is used.
    ReportInvalid = "report_invalid" {
        owner: Owner::ErpPoll,
        closing: Closing::Temporary,
        urgency: Urgency::Alert,
        heading: heading::REPORT,
        problem: "The order can't be checked, because the ERP's report of its sales order is \
                  invalid.",
        advice: "Ask your administrator to have the ERP's report corrected as described in the \
                 details. The order will then be checked again.",
        detail: Detail::Error,
    }

    /// A question: the ERP reports a sale with another number. Is that the order's sale now?
    ReportOfOtherSale = "report_of_other_sale" {
        owner: Owner::ErpPoll,
        closing: Closing::Temporary,
        urgency: Urgency::Alert,
        heading: heading::REPORT,
        problem: "The order can't be checked, because the ERP reports a different sales order for \
                  it: {value}.",
        advice: "If that sales order belongs to another order, ask your administrator to have the \
                 ERP's report corrected. Has it replaced the original sales order?",
        answers: &[Answer::Adopt],
    }

    /// The check of this order keeps failing, while those of other orders succeed.
    CheckFailing = "check_failing" {
        owner: Owner::ErpPoll,
        closing: Closing::Temporary,
        urgency: Urgency::Alert,
        heading: "The order cannot be checked",
        problem: "Checks of this order keep failing, so the service can't see its shipments or \
                  book anything for it.",
        advice: "Open the sales order in the ERP, and ask your administrator to fix the problem \
                 described in the details. The service keeps trying.",
        detail: Detail::Error,
    }

    /// The API key for the ERP expires within 14 days.
    ErpKeyExpiring = "erp_key_expiring" {
        owner: Owner::ErpKey,
        closing: Closing::Temporary,
        urgency: Urgency::Alert,
        heading: "The ERP's API key expires soon",
        problem: "An API key of the service's user in the ERP expires on {value}.",
        advice: "Ask your administrator to replace it before then, or orders will stop reaching \
                 the ERP.",
        hint: "Create a new key, put it in the connection's secret variable and restart the \
               service. Then delete the old key in the ERP, which clears this warning",
    }

    /// The shop's host removes the header that carries the API key.
    ApiKeyNotReceived = "api_key_not_received" {
        owner: Owner::ShopPoll,
        closing: Closing::Temporary,
        urgency: Urgency::Alert,
        heading: heading::NOT_FETCHED,
        problem: "The service can't fetch orders from the shop, because the shop's web host strips \
                  the API key from requests.",
        advice: "Ask your administrator to have the host pass the key through. Until then, the \
                 service receives only the orders that the shop sends by itself, and refunds and \
                 shipment notices are delayed. Nothing is lost.",
        detail: Detail::Error,
    }

    /// A signed webhook was too large to store.
    WebhookTooLarge = "webhook_too_large" {
        owner: Owner::ShopPoll,
        closing: Closing::Temporary,
        urgency: Urgency::Alert,
        heading: heading::MESSAGE_NOT_ACCEPTED,
        problem: "The shop sent {value}, but it was too large to accept.",
        advice: "Look for the order in the shop and in the ERP. If the ERP lacks the order or its \
                 latest change, enter that by hand. Then choose Done.",
        hint: "A plugin may be storing files in the order. The limit is ORDERS_MAX_BODY",
    }

    /// A signed webhook came from another address than that of a shop that can't be polled.
    WebhookFromOtherSite = "webhook_from_other_site" {
        owner: Owner::ShopPoll,
        closing: Closing::Temporary,
        urgency: Urgency::Alert,
        heading: heading::MESSAGE_NOT_ACCEPTED,
        problem: "Orders from {value} are waiting, because that isn't the shop's address.",
        advice: "If that's a test copy of the shop, choose Done, which discards them. If it's the \
                 real shop, choose Import, which accepts them and all later orders from there.",
        hint: "'shop show' lists the accepted addresses. To accept only one, run 'shop set' with \
               that --url",
        flags: &[Flag::AllowsImport],
    }

    /// The shop crashes on an order in its list of changes, or that order is too large to read.
    OrderNotListed = "order_not_listed" {
        owner: Owner::ShopPoll,
        closing: Closing::Permanent,
        urgency: Urgency::Alert,
        heading: heading::NOT_FETCHED,
        problem: "An order or its latest change may be missing here, because the shop can't list \
                  {value}.",
        advice: "Ask your administrator to fix the shop. The order will then arrive automatically. \
                 Choose Done only if the order shouldn't be delivered or you've entered it by \
                 hand.",
        detail: Detail::Error,
    }

    /// A checkout field that nothing reads looks like something that the ERP needs.
    CheckoutFieldUnread = "checkout_field_unread" {
        owner: Owner::Checkout,
        closing: Closing::Permanent,
        urgency: Urgency::Alert,
        heading: heading::CHECKOUT_FIELD,
        problem: "The ERP doesn't receive the checkout field {value}.",
        advice: "If that's what the field contains, ask your administrator to add it to the shop's \
                 settings. Until then, enter it in the ERP by hand for this and all later orders, \
                 which won't raise this issue again. Then choose Done.",
        detail: Detail::Error,
    }

    /// The stock sync has no figure for products whose stock the shop manages.
    StockUnknown = "stock_unknown" {
        owner: Owner::StockSync,
        closing: Closing::Permanent,
        urgency: Urgency::Alert,
        heading: heading::STOCK,
        problem: "Stock isn't being synced for some products ({value} in total).",
        advice: "Correct their SKUs, count new products in the ERP, or turn off stock management \
                 for them in the shop. To leave them as they are, choose Done. The issue will \
                 reopen only if other products are affected.",
        hint: "'stock preview' lists them all",
    }

    /// The shop did not change the stock of some products.
    StockRejected = "stock_rejected" {
        owner: Owner::StockSync,
        closing: Closing::Temporary,
        urgency: Urgency::Alert,
        heading: heading::STOCK,
        problem: "The shop doesn't show the new stock levels for some products ({value} in total).",
        advice: "The service keeps retrying. If this issue persists, ask your administrator to fix \
                 the causes in the list.",
    }

    /// A question: are these large or suspicious changes of prices right?
    PricesWaiting = "prices_waiting" {
        owner: Owner::StockSync,
        closing: Closing::Temporary,
        urgency: Urgency::Alert,
        heading: "Prices are waiting for approval",
        problem: "Some prices have changed in the ERP and need your approval ({value} in total).",
        advice: "If a price is wrong, correct it in the ERP and the service will ask again. Are \
                 all these prices correct?",
        answers: &[Answer::Approve],
        hint: "'prices preview' lists them all",
    }

    /// Some products of the shop do not get the ERP's price.
    PricesSkipped = "prices_skipped" {
        owner: Owner::StockSync,
        closing: Closing::Permanent,
        urgency: Urgency::Alert,
        heading: "Some prices are not synced",
        problem: "Some products are keeping their shop price, because it can't be synced from the \
                  ERP ({value} in total).",
        advice: "Fix the listed problems in the ERP or the shop, and the prices will sync \
                 automatically. To keep the shop's prices for these products, choose Done. The \
                 issue will reopen only if other products are affected.",
        hint: "'prices preview' lists all skipped products",
    }
}
