//! Stored issues as the desk shows them: with their order, the changed values and the actions that
//! can work.

use model::order::diff::{ChangedField, OrderChange};
use order_service::db::{Db, DbError};
use order_service::id::{OrderId, TenantId};
use order_service::issues::{
    Choice, IssueCode, IssueResolution, ListedProduct, NextStep, OrderForm, StoredIssue, Wording,
};
use order_service::orders::verdicts::{self, Checking};

use crate::display::DisplayTime;
use crate::layout::Layout;
use crate::links::{Links, Sites, order_path};
use crate::queries::{self, Entry};

/// One issue about an order, or about a shop as a whole.
#[expect(
    clippy::struct_excessive_bools,
    reason = "each decides about one button or hint"
)]
pub struct StoredIssueView {
    pub open: StoredIssue,
    /// The order number, or empty if there is no order.
    pub number: String,
    /// The customer's name, or empty.
    pub customer: String,
    /// The formatted total, or empty.
    pub total: String,
    /// The order's pages elsewhere.
    pub links: Links,
    /// Whether the order can be evaluated, or compared with the ERP, again.
    pub allows_recheck: bool,
    /// Whether the order's page offers a cancellation.
    is_cancellable: bool,
    /// Whether some of the order's goods have yet to leave.
    has_open_goods: bool,
    /// Whether the order is of a shop that is connected without an API key.
    lacks_api_key: bool,
}

/// A link to where an operator takes a step of the advice.
pub struct Button {
    pub path: String,
    pub label: String,
    /// Whether it's the usual next step, and so is highlighted.
    pub is_primary: bool,
    /// Whether it leads to the shop or the ERP.
    pub is_external: bool,
}

/// Builds the views of these issues.
pub fn read(
    db: &mut Db,
    tenant_id: &TenantId,
    found: Vec<StoredIssue>,
) -> Result<Vec<StoredIssueView>, DbError> {
    let ids: Vec<&OrderId> = found
        .iter()
        .filter_map(|open| open.order_id.as_ref())
        .collect();
    let orders = queries::entries(db, tenant_id, &ids)?;
    let sites = Sites::read(db, tenant_id)?;
    let is_checked = verdicts::checking(db, tenant_id)? != Checking::Unsupported;
    let view = |open: StoredIssue| {
        let order = open.order_id.as_ref().and_then(|id| orders.get(id));
        StoredIssueView::new(open, order, &sites, is_checked)
    };
    Ok(found.into_iter().map(view).collect())
}

impl StoredIssueView {
    fn new(
        open: StoredIssue,
        order: Option<&Entry>,
        sites: &Sites,
        is_checked: bool,
    ) -> StoredIssueView {
        let summary = open.summary.clone();
        let external_id = open.external_order_id.as_deref();
        let mut links = match order {
            Some(order) => sites.links(order, false),
            None => Links {
                shop: external_id.and_then(|id| sites.in_shop(&open.channel, id)),
                erp: None,
                names: sites.names(&open.channel),
            },
        };
        // This link comes from the shop, and a browser would also follow `javascript:`.
        let reported = summary
            .link
            .filter(|link| link.starts_with("https://") || link.starts_with("http://"));
        links.shop = links.shop.or(reported);
        let has_shop_order = external_id.is_some() && sites.shop(&open.channel).is_some();
        let is_of_inbox = has_shop_order && open.issue.code.is_of_inbox();
        let is_of_connection = open.issue.code == IssueCode::SettingMissing;

        // Neither the shop nor the ERP knows the answer to a question of the ledger.
        let needs_answer = open.issue.code.is_question() && open.issue.code.is_of_ledger();
        let is_compared = is_checked && order.is_some() && !needs_answer;

        let shop = sites.shop(&open.channel);
        let number = summary.number.or(order.map(|order| order.number.clone()));
        StoredIssueView {
            number: number
                .or(external_id.map(str::to_owned))
                .unwrap_or_default(),
            customer: summary
                .customer
                .or(order.map(|order| order.customer.clone()))
                .unwrap_or_default(),
            total: summary
                .amount
                .or(order.map(|order| order.total.clone()))
                .unwrap_or_default(),
            links,
            allows_recheck: is_of_inbox || is_of_connection || is_compared,
            is_cancellable: order.is_some_and(|order| order.is_cancellable),
            has_open_goods: order.is_some_and(|order| order.has_open_goods),
            lacks_api_key: shop.is_some_and(|shop| !shop.has_api()),
            open,
        }
    }

    /// Since when it has needed attention.
    pub fn since(&self) -> DisplayTime {
        DisplayTime(self.open.since)
    }

    /// What the issue is about.
    pub fn topic(&self) -> &'static str {
        self.open.issue.code.heading()
    }

    /// Whether closing it would discard a webhook that is still being retried.
    pub fn is_being_retried(&self) -> bool {
        self.open.issue.code.is_retried()
    }

    /// Whether it is a difference between the shop and the ERP, which can be accepted.
    pub fn is_difference(&self) -> bool {
        self.open.issue.code.is_difference()
    }

    /// Whether it is a question, which has a button for each answer.
    pub fn is_question(&self) -> bool {
        self.open.issue.code.is_question()
    }

    /// Whether it has the button *Done*. A difference has *Accept the difference* instead.
    pub fn allows_done(&self) -> bool {
        !self.is_difference() && self.open.objection_to(IssueResolution::Close).is_none()
    }

    /// Whether closing it accepts that the customer has paid too little.
    pub fn is_unpaid(&self) -> bool {
        let code = self.open.issue.code;
        matches!(code, IssueCode::PaymentDue | IssueCode::PaymentReversed)
    }

    /// Whether closing it would let an underpaid order ship.
    pub fn ships_unpaid(&self) -> bool {
        self.is_unpaid() && self.has_open_goods
    }

    /// What helps an administrator with it.
    pub fn technical_text(&self) -> Option<String> {
        const ADD_KEY: &str =
            "The shop is connected without an API key, so every refund raises this question.";

        if self.open.issue.code == IssueCode::RefundReturnUnknown && self.lacks_api_key {
            return Some(ADD_KEY.to_owned());
        }

        // The hint of an issue about products names the command that lists them all.
        if !self.products().is_empty() && self.open.issue.lists_all_products() {
            return None;
        }
        self.open.issue.technical_text()
    }

    /// Whether its details are options of a connection, which mean nothing to a clerk.
    pub fn is_about_setting(&self) -> bool {
        self.open.issue.code == IssueCode::SettingMissing
    }

    /// What is wrong, and what to do. Changed values and products are left to their tables.
    pub fn wording(&self) -> Wording {
        let mut issue = self.open.issue.clone();
        if !issue.params.changes.is_empty() {
            issue = issue.value("see the table");
        }
        if !issue.params.products.is_empty() {
            issue.params.detail = None;
        }

        let wording = issue.wording();
        let names = self.links.names;
        Wording {
            what_is_wrong: names.fill_in(wording.what_is_wrong),
            what_to_do: names.fill_in(wording.what_to_do),
        }
    }

    /// The answers to its question, or the exceptions to its advice.
    pub fn choices(&self) -> Vec<Choice> {
        let names = self.links.names;
        let choices = self.open.issue.offered_choices();
        choices
            .iter()
            .map(|one| Choice::new(&names.fill_in(&one.answer), &names.fill_in(&one.step)))
            .collect()
    }

    /// Whether one of its [buttons](Self::buttons) opens the shop.
    pub fn has_shop_button(&self) -> bool {
        self.open.issue.usual_next_step() == Some(NextStep::InShop)
    }

    /// Whether one of its [buttons](Self::buttons) opens the ERP.
    pub fn has_erp_button(&self) -> bool {
        self.open.issue.usual_next_step() == Some(NextStep::InErp)
    }

    /// The products of an issue about stock or prices.
    pub fn products(&self) -> &[ListedProduct] {
        &self.open.issue.params.products
    }

    /// Whether each of its products has an old and a new price.
    pub fn has_prices(&self) -> bool {
        self.open.issue.code == IssueCode::PricesWaiting
    }

    /// The button of the usual next step, followed by one for each form that the advice refers to
    /// and that the order's page has.
    pub fn buttons(&self, layout: &Layout) -> Vec<Button> {
        let mut buttons = Vec::from_iter(self.external_button());

        let Some(order_id) = &self.open.order_id else {
            return buttons;
        };
        if !layout.may_decide {
            return buttons;
        }
        let may_cancel = layout.may_write && self.is_cancellable;

        for form in self.open.issue.offered_forms() {
            let (anchor, label) = match form {
                OrderForm::FurtherPayment => ("payment", "Record a further payment"),
                OrderForm::ReturnedMoney => ("returned", "Record money returned outside the shop"),
                OrderForm::Reversal => ("reversal", "Record a chargeback or other reversal"),
                OrderForm::Withdrawal => ("withdrawal", "The money never came"),
                OrderForm::Cancellation if may_cancel => ("cancel", "Cancel the order"),
                OrderForm::Cancellation => continue,
            };

            buttons.push(Button {
                path: format!("{}#{anchor}", order_path(order_id)),
                label: self.links.names.fill_in(label),
                is_primary: self.open.issue.usual_next_step() == Some(NextStep::Form(*form)),
                is_external: false,
            });
        }
        buttons
    }

    /// The button that opens the shop or the ERP, if that's the usual next step and has a link.
    fn external_button(&self) -> Option<Button> {
        let (path, label) = match self.open.issue.usual_next_step()? {
            NextStep::InShop => (&self.links.shop, "Open in the shop"),
            NextStep::InErp => (&self.links.erp, "Open in the ERP"),
            NextStep::Form(_) | NextStep::AskAdministrator | NextStep::Answer => return None,
        };

        Some(Button {
            path: path.clone()?,
            label: self.links.names.fill_in(label),
            is_primary: true,
            is_external: true,
        })
    }

    /// The changed values, each with its label.
    pub fn changes(&self) -> Vec<(String, &OrderChange)> {
        let changes = self.open.issue.params.changes.iter();
        changes.map(|change| (label(change), change)).collect()
    }
}

fn label(OrderChange { field, line, .. }: &OrderChange) -> String {
    let name = match field {
        ChangedField::Quantity => "Quantity",
        ChangedField::Price => "Price",
        ChangedField::Product => "Product",
        ChangedField::Sku => "SKU",
        ChangedField::Options => "Options",
        ChangedField::Total => "Total",
        ChangedField::ShippingAddress => "Shipping address",
        ChangedField::BillingAddress => "Billing address",
        ChangedField::Contact => "Contact",
        ChangedField::CompanyNumbers => "Tax and company numbers",
        ChangedField::PickupPoint => "Pickup point",
        ChangedField::Note => "Customer's note",
        ChangedField::Hold => "Payment method",
        ChangedField::CreditNote => "Credit note",
        ChangedField::Payment => "Amount",
        ChangedField::Payout => "Payout",
    };
    if line.is_empty() {
        name.to_owned()
    } else {
        format!("{name} of {line}")
    }
}
