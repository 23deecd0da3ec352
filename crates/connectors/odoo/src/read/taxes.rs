//! The tax of a document, for each rate. No I/O.

use connector::erp::price::rounded;
use ledger::tax::TaxByRate;
use model::json::Json;
use rust_decimal::Decimal;
use serde_json::{Value, json};

use crate::record::{figure, linked_id};
use crate::revenue::rates_of;

/// The fields to read of a document's journal items.
pub(super) fn item_fields() -> Value {
    json!({"amount_currency": {}, "tax_line_id": {"fields": {"amount": {}, "amount_type": {}}}})
}

/// The tax that a whole document books. `None` if a tax is no percentage.
///
/// Its rows would not do, because staff can overwrite the tax of a document.
pub(super) fn of_document(document: &Json, is_invoice: bool) -> Option<TaxByRate> {
    let mut taxes = Vec::new();

    for item in document.get("line_ids")?.as_array()? {
        if linked_id(item, "tax_line_id").is_none() {
            continue;
        }
        let tax = item.get("tax_line_id")?;
        if tax.text("amount_type") != Some("percent") {
            return None;
        }

        // An invoice credits the account of its tax, and a credit note debits it.
        let debit = figure(item, "amount_currency");
        let amount = if is_invoice { -debit } else { debit };
        taxes.push((figure(tax, "amount"), amount));
    }

    Some(taxes.into_iter().collect())
}

/// The tax of some rows of a collective document, which books the tax of all its sales together.
/// `None` if a tax is no percentage.
///
/// A row of 100 has a tax of 13, and the rates 5 % and 8 %. Its tax is divided like the rates.
pub(super) fn of_rows(rows: &[&Json], digits: u32) -> Option<TaxByRate> {
    let mut shares = Vec::new();

    for row in rows {
        let rates = rates_of(row.get("tax_ids")?.as_array()?)?;
        let all_rates: Decimal = rates.iter().sum();
        let tax = figure(row, "price_total") - figure(row, "price_subtotal");

        for rate in rates {
            let share = (tax * rate).checked_div(all_rates).unwrap_or_default();
            shares.push((rate, share));
        }
    }

    let exact: TaxByRate = shares.into_iter().collect();
    let by_rate = exact.iter();
    Some(
        by_rate
            .map(|(rate, amount)| (rate, rounded(amount, digits)))
            .collect(),
    )
}
