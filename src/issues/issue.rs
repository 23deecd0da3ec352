//! An issue: a code, a subject, and the parameters for its text.

use model::money::Currency;
use model::order::diff::{self, OrderChange};
use rust_decimal::Decimal;
use serde::{Deserialize, Serialize};
use sha2::{Digest, Sha256};

use super::{Choice, IssueCode, NextStep, OrderForm};
use crate::db::Timestamp;
use crate::orders::rows::manual_booking::ManualLine;

/// The most characters of one parameter. Parameters quote other systems, so they need a limit.
const MAX_CHARACTERS: usize = 1_000;

/// The most changed values that one issue stores.
const MAX_CHANGES: usize = 50;

/// The most products that one issue stores.
const MAX_PRODUCTS: usize = 200;

/// A product in an issue about stock or prices.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct ListedProduct {
    /// Its SKU, or else its id in the shop, as in `#12`.
    pub sku: String,
    /// Its name in the shop. Empty if the shop has given none.
    pub name: String,
    /// Why the issue lists it.
    pub reason: String,
    /// Its price in the shop, if it has one and a change waits.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub old_price: Option<String>,
    /// The price that waits for approval.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub new_price: Option<String>,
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
    /// When a refund was made.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub refunded_at: Option<Timestamp>,
    /// Whether a refund was made before the payment, and so moved no money.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub before_payment: bool,
    /// Whether the shop says that a refund's money went back through the gateway or by bank.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub return_confirmed: bool,
    /// The lines that a refund names.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub lines: Vec<ManualLine>,
    /// What the issue is about: a status, a list of changes, the id of a refund.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub value: Option<String>,
    /// The message of the shop, the connector or the rejected command.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub detail: Option<String>,
    /// What to do, if the service knows that better than the general advice of the code.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub advice: Option<String>,
    /// The forms on the order's page that the advice names, if they are not those of the code.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub forms: Vec<OrderForm>,
    /// Where the operator usually goes next, if that differs from the other issues with this code.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub next_step: Option<NextStep>,
    /// What the administrator has to do, if that depends on the cause.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub hint: Option<String>,
    /// What staff must reverse in the ERP after a declined cancellation, such as `invoice INV/1`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub invoice_to_reverse: Option<String>,
    /// The answers to the question with which the advice ends, each with its next step.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub choices: Vec<Choice>,
    /// The old and new values of a changed order.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub changes: Vec<OrderChange>,
    /// The first products of an issue about stock or prices. `value` says how many it has in all.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub products: Vec<ListedProduct>,
    /// The ERP's number of the order.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub erp_reference: Option<String>,
    /// Whether the customer buys on account and may not have paid. This isn't stored, but looked up
    /// when an issue that advises returning money is listed.
    #[serde(skip)]
    pub may_be_unpaid: bool,
    /// The whole text of an issue that is stored without parameters. No new issue has one.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub text: Option<String>,
}

/// Something about a shop or an order that needs an operator.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Issue {
    /// What kind of issue it is.
    pub code: IssueCode,
    /// Tells apart the issues of an order that share a code, such as one issue for each refund.
    pub subject: String,
    /// The values for the issue's text.
    pub params: Params,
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
        // The suffix gives the deletion another subject than the issues about the refund itself.
        let deletion_id = format!("{refund_id}/deleted");
        let subject = refund_subject(channel, external_order_id, &deletion_id);

        Issue::new(IssueCode::RefundDeleted)
            .subject(&subject)
            .value(refund_id)
    }

    /// Whether both are the same issue. Code and subject identify an issue, whatever its parameters
    /// are.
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

    /// Sets [`Params::value`], truncated if it is long.
    #[must_use]
    pub fn value(mut self, value: &str) -> Issue {
        self.params.value = Some(truncated(value));
        self
    }

    /// Sets [`Params::detail`], truncated if it is long.
    #[must_use]
    pub fn detail(mut self, detail: &str) -> Issue {
        self.params.detail = Some(truncated(detail));
        self
    }

    /// Sets [`Params::advice`].
    #[must_use]
    pub fn advice(mut self, advice: &str) -> Issue {
        self.params.advice = Some(advice.to_owned());
        self
    }

    /// Sets [`Params::hint`].
    #[must_use]
    pub fn hint(mut self, hint: &str) -> Issue {
        self.params.hint = Some(hint.to_owned());
        self
    }

    /// Sets [`Params::changes`] to the first 50 changes, and [`Params::value`] to a description of
    /// the changes.
    #[must_use]
    pub fn changes(mut self, changes: &[OrderChange]) -> Issue {
        self.params.changes = changes
            .iter()
            .take(MAX_CHANGES)
            .map(with_truncated_values)
            .collect();

        self.value(&diff::describe(changes))
    }

    /// Sets [`Params::products`] to the first 200 products, and [`Params::value`] to the number of
    /// all.
    #[must_use]
    pub fn products(mut self, products: &[ListedProduct]) -> Issue {
        let first = products.iter().take(MAX_PRODUCTS);
        self.params.products = first.map(with_truncated_texts).collect();

        self.value(&products.len().to_string())
    }

    /// Whether [`Params::products`] has every product that the issue is about.
    #[must_use]
    pub fn lists_all_products(&self) -> bool {
        self.params.value == Some(self.params.products.len().to_string())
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

    /// Sets [`Params::amount`] and [`Params::currency`]. The amount gets as many decimal places as
    /// its currency has: 5 euros are stored as `5.00`.
    #[must_use]
    pub fn amount(mut self, amount: Decimal, currency: Currency) -> Issue {
        let decimal_places = currency.minor_digits() as usize;
        self.params.amount = Some(format!("{amount:.decimal_places$}"));
        self.params.currency = Some(currency.code().to_owned());
        self
    }
}

/// The subject of the issues about one refund: a digest of the shop's ids.
///
/// The format is frozen, because this digest is all that identifies a refund that operators have
/// booked by hand.
#[must_use]
pub fn refund_subject(channel: &str, external_order_id: &str, refund_id: &str) -> String {
    let digest = Sha256::digest(format!("{channel}/{external_order_id}/{refund_id}"));
    format!("dlv_{}", hex::encode(&digest[..16]))
}

fn truncated(text: &str) -> String {
    model::text::truncated(text, MAX_CHARACTERS)
}

fn with_truncated_values(change: &OrderChange) -> OrderChange {
    OrderChange {
        old: truncated(&change.old),
        new: truncated(&change.new),
        ..change.clone()
    }
}

fn with_truncated_texts(product: &ListedProduct) -> ListedProduct {
    ListedProduct {
        sku: truncated(&product.sku),
        name: truncated(&product.name),
        reason: truncated(&product.reason),
        ..product.clone()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_subject_of_a_refund_never_changes() {
        assert_eq!(
            refund_subject("woocommerce/sk", "30", "31"),
            "dlv_ff1c5fb4d3f9cf847623e7a4b6c27d5d"
        );
    }
}
