//! The classes of issue codes, and the questions that they answer.

use super::IssueCode;

/// The part of the service that raises an issue, and deletes the issue when its cause is gone.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Owner {
    /// The inbox. Each time it evaluates an order, it deletes those of its issues that its planner
    /// does not raise again. That includes an issue which other code has raised with such a code.
    Inbox,
    /// The review that follows each change of an order's ledger.
    Ledger,
    /// The comparison of an order's ledger with its sale.
    Comparison,
    /// The poll of the ERP, when it records parcels or advances the bookkeeping.
    ErpPoll,
    /// The poll of the ERP, when it reads the API key's expiry date. No order is involved.
    ErpKey,
    /// The handling of an amendment that the ERP rejects, or cannot apply.
    Amendment,
    /// A command that the API rejects. The same command resolves the issue when it succeeds.
    Api,
    /// The poll or the webhooks of a shop. Their issues are about a whole shop, not about one order.
    ShopPoll,
    /// The inbox, once for each checkout field of a shop. Only an operator ends such an issue.
    Checkout,
    /// The sync of stock and prices. Its issues are about a whole shop, and not about one order.
    StockSync,
}

/// What it means that an operator closes an issue.
///
/// Every meaning but `Temporary` is permanent: the cleaner never deletes the closed issue, and the
/// inbox keeps it although its planner no longer raises it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Closing {
    /// The operator has dealt with the issue, and the service may forget that later.
    Temporary,
    /// The service goes on relying on the decision, for example to ignore a reused order id.
    Permanent,
    /// The operator accepts a difference between the shop and the ERP, for as long as it exists.
    Accepts,
    /// The issue's payment is booked by hand. The ledger counts it, and the service never sends it.
    BooksPayment,
    /// The issue's refund is booked by hand. The ledger counts it, and the service never sends it.
    BooksRefund,
}

/// Under which alert the metrics report an issue. All three are warnings, because they ask a clerk.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Urgency {
    /// Goods may fail to ship, or ship wrongly, until an operator acts.
    Alert,
    /// A refund is not in the ERP's books. The customer already has the money.
    RefundWarning,
    /// A quantity or an amount differs, but not whether the order ships.
    FigureWarning,
}

/// A property that only some codes have. Each is explained at the method that reads it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Flag {
    /// See [`IssueCode::is_about_event`].
    AboutEvent,
    /// See [`IssueCode::is_retried`].
    Retried,
    /// See [`IssueCode::awaits_shop`].
    AwaitsShop,
    /// See [`IssueCode::blocks_import`].
    BlocksImport,
    /// See [`IssueCode::allows_import`].
    AllowsImport,
    /// See [`IssueCode::leaves_stock_in_doubt`].
    StockInDoubt,
    /// See [`IssueCode::explains_difference`].
    ExplainsDifference,
    /// See [`IssueCode::may_return_money`].
    MayReturnMoney,
}

impl IssueCode {
    /// The codes that meet a condition, in the order of their declaration. For example,
    /// `IssueCode::matching(IssueCode::awaits_shop)`.
    #[must_use]
    pub fn matching(condition: impl Fn(IssueCode) -> bool) -> Vec<IssueCode> {
        let all = IssueCode::ALL.iter().copied();
        all.filter(|code| condition(*code)).collect()
    }

    /// Whether the inbox raises and ends the issue. Other issues do not depend on a snapshot.
    #[must_use]
    pub fn is_of_inbox(self) -> bool {
        self.declaration().owner == Owner::Inbox
    }

    /// Whether the issue follows from the order's own ledger, whatever the ERP shows.
    #[must_use]
    pub fn is_of_ledger(self) -> bool {
        self.declaration().owner == Owner::Ledger
    }

    /// Whether the comparison of ledger and sale raises and ends the issue.
    #[must_use]
    pub fn is_of_comparison(self) -> bool {
        self.declaration().owner == Owner::Comparison
    }

    /// Whether checking an order against the ERP can raise the issue. A pass over all orders can
    /// raise many such issues at once.
    #[must_use]
    pub fn is_found_by_erp_check(self) -> bool {
        match self.declaration().owner {
            Owner::Ledger | Owner::Comparison | Owner::ErpPoll => true,
            Owner::Inbox
            | Owner::ErpKey
            | Owner::Amendment
            | Owner::Api
            | Owner::ShopPoll
            | Owner::Checkout
            | Owner::StockSync => false,
        }
    }

    /// Whether the issue never expires once it is closed, because the service relies on the
    /// operator's decision.
    #[must_use]
    pub fn is_permanent(self) -> bool {
        self.declaration().closing != Closing::Temporary
    }

    /// Whether closing the issue accepts a difference between the shop and the ERP.
    #[must_use]
    pub fn is_difference(self) -> bool {
        self.declaration().closing == Closing::Accepts
    }

    /// Whether the issue stands for a payment that the customer has made, and that the ledger
    /// counts only once the issue is closed.
    #[must_use]
    pub fn is_unrecorded_payment(self) -> bool {
        self.declaration().closing == Closing::BooksPayment
    }

    /// Whether the issue stands for a refund that the customer has received, and that the ledger
    /// counts only once the issue is closed.
    #[must_use]
    pub fn is_unrecorded_refund(self) -> bool {
        self.declaration().closing == Closing::BooksRefund
    }

    /// Whether the issue is about getting a shop's refund into the ERP's books. Such an issue
    /// has an alert of its own.
    #[must_use]
    pub fn is_about_refund(self) -> bool {
        self.declaration().urgency == Urgency::RefundWarning
    }

    /// Whether the issue's advice can be to give the customer money back.
    #[must_use]
    pub(crate) fn may_return_money(self) -> bool {
        self.has(Flag::MayReturnMoney)
    }

    /// Whether the issue is a difference in a quantity or an amount, and not in the order's status.
    /// Such an issue has an alert of its own.
    #[must_use]
    pub fn is_difference_in_figures(self) -> bool {
        self.declaration().urgency == Urgency::FigureWarning
    }

    /// Whether the issue is about one webhook event, and not about the state of its order.
    #[must_use]
    pub fn is_about_event(self) -> bool {
        self.has(Flag::AboutEvent)
    }

    /// Whether the issue's webhook event is still pending, and the inbox retries it by itself.
    #[must_use]
    pub fn is_retried(self) -> bool {
        self.has(Flag::Retried)
    }

    /// Whether a response of the shop's API can end the issue. Each poll of the shop fetches the
    /// orders with such an issue again.
    #[must_use]
    pub fn awaits_shop(self) -> bool {
        self.has(Flag::AwaitsShop)
    }

    /// Whether the issue says why an order is not imported. An operator who closes such an issue
    /// may have entered the order in the ERP by hand.
    #[must_use]
    pub fn blocks_import(self) -> bool {
        self.has(Flag::BlocksImport)
    }

    /// Whether an operator can resolve the issue by importing the order as it is.
    #[must_use]
    pub fn allows_import(self) -> bool {
        self.has(Flag::AllowsImport)
    }

    /// Whether the order may have taken goods from the shop's stock that the ERP does not know of.
    #[must_use]
    pub fn leaves_stock_in_doubt(self) -> bool {
        self.has(Flag::StockInDoubt)
    }

    /// Whether the issue says why the ERP's figures are not right yet. One cause is one issue, so
    /// the comparison raises a difference only if the difference outlasts such an issue.
    #[must_use]
    pub fn explains_difference(self) -> bool {
        self.has(Flag::ExplainsDifference)
    }

    fn has(self, flag: Flag) -> bool {
        self.declaration().flags.contains(&flag)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The order decides which issue an operator reads first, and which heading the desk shows.
    #[test]
    fn the_comparison_raises_the_state_of_the_sale_before_goods_and_goods_before_money() {
        assert_eq!(
            IssueCode::matching(IssueCode::is_of_comparison),
            [
                IssueCode::SaleMissing,
                IssueCode::ReopenedInErp,
                IssueCode::CancelledAfterShipping,
                IssueCode::CancelledInErp,
                IssueCode::ShipmentMissing,
                IssueCode::DeliveryDiffers,
                IssueCode::ProductDiffers,
                IssueCode::ShortDelivery,
                IssueCode::ExcessDelivery,
                IssueCode::InvoiceMissing,
                IssueCode::NetSaleDiffers,
                IssueCode::TaxDiffers,
                IssueCode::PaymentDiffers,
            ]
        );
    }
}
