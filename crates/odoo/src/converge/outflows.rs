//! Money that staff have returned without a payment: in a bank statement line or a journal entry.

use connector::Failure;
use connector::erp::value;
use model::json::Json;
use rust_decimal::Decimal;
use serde_json::{Value, json};

use super::books::JOURNAL_ITEM;
use super::snapshot::{Sale, figure};
use crate::lookup::ids;
use crate::{Session, linked_id};

pub(crate) const RECEIVABLE: &str = "asset_receivable";

/// The types of bank, card and clearing accounts. A write-off credits none of them.
const MONEY_ACCOUNTS: [&str; 4] = [
    "asset_cash",
    "asset_current",
    "liability_credit_card",
    "liability_current",
];

const FIELDS: &[&str] = &[
    "name",
    "ref",
    "account_type",
    "journal_id",
    "currency_id",
    "amount_currency",
    "amount_residual_currency",
];

/// The part of a journal item that has gone to the customer of a sale.
pub(super) struct Outflow {
    pub(super) item: i64,
    pub(super) journal: i64,
    pub(super) amount: Decimal,
    /// Whether it is a statement line that staff have yet to assign to an account.
    pub(super) is_in_suspense: bool,
}

impl Session<'_> {
    /// The outflows that name the sale or its order, or are matched with one of its journal `entries`.
    pub(super) async fn read_outflows(
        &self,
        sale: &Sale,
        entries: &[i64],
    ) -> Result<Vec<Outflow>, Failure> {
        let order_number = sale.record.text("client_order_ref").unwrap_or(sale.name());
        let is_of_sale = json!([
            ["payment_id", "=", false],
            "|",
            ["account_id.account_type", "=", RECEIVABLE],
            "&",
            "&",
            ["account_id.account_type", "=", "asset_current"],
            ["statement_line_id", "!=", false],
            ["matched_credit_ids", "=", false],
            "|",
            "|",
            "|",
            ["matched_credit_ids.credit_move_id.move_id", "in", entries],
            ["name", "like", sale.name()],
            ["ref", "like", sale.name()],
            // The shop's number is too common a text to count without the customer.
            "&",
            [
                "partner_id",
                "parent_of",
                linked_id(&sale.record, "partner_id")
            ],
            "|",
            ["name", "like", order_number],
            ["ref", "like", order_number],
        ]);
        let domain = outflow_domain()
            .iter()
            .chain(is_of_sale.as_array().into_iter().flatten())
            .cloned()
            .collect();
        let items = self.api.search(JOURNAL_ITEM, domain, FIELDS).await?;
        if items.is_empty() {
            return Ok(Vec::new());
        }
        let domain = json!([
            ["debit_move_id", "in", ids(&items)],
            ["credit_move_id.move_id", "in", entries]
        ]);
        let fields = ["debit_move_id", "credit_amount_currency"];
        let matches = self
            .api
            .search("account.partial.reconcile", domain, &fields)
            .await?;
        let outflow = |record: &Json| {
            let item = value::id(record, &["id"])?;
            let own = matches
                .iter()
                .filter(|one| linked_id(one, "debit_move_id") == Some(item));
            let mut amount: Decimal = own.map(|one| figure(one, "credit_amount_currency")).sum();
            let text = ["name", "ref"]
                .map(|field| record.text(field).unwrap_or_default())
                .join(" ");
            let is_of_sale = !amount.is_zero()
                || has_number(&text, sale.name())
                || has_number(&text, order_number);
            let is_in_suspense = record.text("account_type") != Some(RECEIVABLE);
            // The open rest counts as well, but not what is matched with other orders.
            if is_of_sale
                && linked_id(record, "currency_id") == linked_id(&sale.record, "currency_id")
            {
                amount += figure(
                    record,
                    if is_in_suspense {
                        "amount_currency"
                    } else {
                        "amount_residual_currency"
                    },
                );
            }
            let journal = linked_id(record, "journal_id")?;
            (amount > Decimal::ZERO).then_some(Outflow {
                item,
                journal,
                amount,
                is_in_suspense,
            })
        };
        Ok(items.iter().filter_map(outflow).collect())
    }
}

/// Selects the journal items that take money out of a bank, card or clearing account.
pub(crate) fn outflow_domain() -> [Value; 5] {
    [
        json!(["parent_state", "=", "posted"]),
        json!(["move_id.move_type", "=", "entry"]),
        json!(["move_id.reversed_entry_id", "=", false]),
        json!(["debit", ">", 0]),
        json!([
            "move_id.line_ids",
            "any",
            [
                ["credit", ">", 0],
                ["account_id.account_type", "in", MONEY_ACCOUNTS]
            ]
        ]),
    ]
}

/// Whether a text has this number, and not just a longer one.
pub(crate) fn has_number(text: &str, number: &str) -> bool {
    text.match_indices(number).any(|(start, _)| {
        !text[..start].ends_with(char::is_alphanumeric)
            && !text[start + number.len()..].starts_with(char::is_alphanumeric)
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_longer_number_names_another_order() {
        assert!(has_number("Refund #104, thanks", "104"));
        assert!(!has_number("Refund 1045 S00104", "104"));
    }
}
