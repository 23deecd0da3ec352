//! Questions. Where the service cannot know what was meant, it raises an issue with a button for
//! each answer.
//!
//! A question is an [`IssueCode`] that has [answers](IssueCode::answers). Only an answer closes it,
//! and *Done* does not. [`crate::orders::questions`] says what each answer does to the order.

use super::{Issue, IssueCode};

model::token_enum! {
    /// What an operator can answer. The texts appear in the API, so they can never change.
    pub enum Answer {
        /// The refund's money went back through the payment provider's dashboard.
        Dashboard = "dashboard",
        /// The refund's money went back by bank transfer, or in cash.
        Bank = "bank",
        /// The refund's money has not gone back.
        NotReturned = "none",
        /// The refund's money is never going to go back, for example because of a voucher.
        NeverReturned = "never",
        /// The refund only records a reversal or an earlier refund in the shop.
        SameMoney = "same_money",
        /// The customer has received the money of both.
        SeparateMoney = "separate_money",
        /// The excess payment has really arrived, so the customer is to get the excess back.
        Twice = "twice",
        /// The excess payment only repeats an earlier one, and is taken back.
        OnlyOnce = "only_once",
        /// The money that the ERP has is the customer's payment for the order.
        RecordPayment = "record_payment",
        /// The refund is for pieces that the customer has received, so the rest still ships.
        Shipped = "shipped",
        /// The refund is for pieces that have not left, and they are not shipped.
        Unshipped = "unshipped",
        /// The refund is for the pieces that it names, and the discount is still owed.
        Goods = "goods",
        /// The refund returns a discount, and the customer gets the pieces that it names.
        Discount = "discount",
        /// The sale that the ERP reports is the order's, so its number becomes the `erpReference`.
        Adopt = "adopt",
        /// The shop's status means that the goods have left, also for the issue's orders.
        ShipsFromShop = "ships_from_shop",
        /// It means that from now on, and the listed orders are left to staff.
        ShipsFromNowOn = "ships_from_now_on",
        /// The shop's status says nothing about the goods.
        ShipsFromErp = "ships_from_erp",
        /// The changes of prices that wait are right, and the next round writes them to the shop.
        Approve = "approve",
    }
}

impl Answer {
    /// The text of the answer's button.
    #[must_use]
    pub fn label(self) -> &'static str {
        match self {
            Answer::Dashboard => "Returned by the payment provider",
            Answer::Bank => "Returned by bank or in cash",
            Answer::NotReturned => "Not returned",
            Answer::NeverReturned => "It will not be returned",
            Answer::SameMoney => "The same money",
            Answer::Twice => "It arrived twice",
            Answer::OnlyOnce => "Only once: withdraw this payment",
            Answer::RecordPayment => "Record this payment",
            Answer::Shipped => "For delivered goods: ship the rest",
            Answer::Unshipped => "For goods that haven't shipped",
            Answer::Goods => "For the goods",
            Answer::Discount => "For the discount: the customer gets the goods",
            Answer::SeparateMoney => "The customer received both",
            Answer::Adopt => "Yes: adopt the new number",
            Answer::ShipsFromShop => "Yes, it means shipped",
            Answer::ShipsFromNowOn => "Yes, but skip these orders",
            Answer::ShipsFromErp => "No, it doesn't mean shipped",
            Answer::Approve => "Approve these prices",
        }
    }
}

impl Issue {
    /// Whether it offers to record money that the ERP has for an order which waits for its payment.
    #[must_use]
    pub fn offers_payment(&self) -> bool {
        self.code == IssueCode::PaymentDiffers && self.params.amount.is_some()
    }

    /// The answers that this issue takes. One that isn't a question can also be closed without.
    #[must_use]
    pub fn answers(&self) -> &'static [Answer] {
        if self.offers_payment() {
            return &[Answer::RecordPayment];
        }
        self.code.answers()
    }
}

impl IssueCode {
    /// The answers to an issue with this code. There are none unless the issue is a question.
    #[must_use]
    pub fn answers(self) -> &'static [Answer] {
        self.declaration().answers
    }

    /// Whether the issue is a question, which only an answer closes.
    #[must_use]
    pub fn is_question(self) -> bool {
        !self.answers().is_empty()
    }
}
