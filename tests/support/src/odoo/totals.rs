//! The fake Odoo's totals: inclusive and exclusive taxes, rounding per line or per order, and price
//! list discounts.

use std::collections::BTreeMap;

use rust_decimal::{Decimal, RoundingStrategy};
use serde_json::Value;

use super::Odoo;

/// The taxes: id, name, percent, and whether prices include it. The foreign ones are those that
/// Odoo's EU One-Stop Shop module creates.
pub(super) const TAXES: [(u32, &str, u32, bool); 9] = [
    (14, "19%", 19, false),
    (15, "19% EU D", 19, false),
    (16, "19% incl", 19, true),
    (17, "7%", 7, false),
    (18, "0% EU", 0, false),
    (19, "0% EX", 0, false),
    (21, "21%", 21, false),
    (22, "21.0% ES VAT", 21, false),
    (23, "21.0% NL VAT", 21, false),
];

impl Odoo {
    /// Adds lines to a credit note, and recomputes its totals like those of a sales order.
    pub(super) fn credit(&mut self, id: usize, more: &[Value]) {
        let named = |column: &str| {
            format!(
                "order_line/{}",
                column
                    .replace("invoice_line_ids/", "")
                    .replace("quantity", "product_uom_qty")
            )
        };
        let renamed = |line: &Value| -> Value {
            line.as_object()
                .into_iter()
                .flatten()
                .map(|(name, cell)| (named(name), cell.clone()))
                .collect()
        };
        let lines = self.credit_notes[id - 1]["sent"][1]
            .as_array_mut()
            .expect("it has lines");
        lines.extend_from_slice(more);
        let lines: Vec<Value> = lines.iter().map(renamed).collect();
        let totals = self.compute_totals(&lines);
        let note = &mut self.credit_notes[id - 1];
        (note["amount_untaxed"], note["amount_total"]) = totals;
        note["invoice_line_ids"] = (1..=lines.len()).collect();
    }

    /// The net and gross totals of lines. A missing price, discount or tax takes Odoo's default.
    pub(super) fn compute_totals(&self, lines: &[Value]) -> (Value, Value) {
        let (mut untaxed, mut tax, mut by_rate) = (
            Decimal::ZERO,
            Decimal::ZERO,
            BTreeMap::<u32, Decimal>::new(),
        );
        for line in lines {
            let number = |column: &str, missing: Decimal| {
                line[format!("order_line/{column}")]
                    .as_str()
                    .map_or(missing, |cell| cell.parse().unwrap_or_default())
            };
            let discount = number("discount", self.discount.into()) / Decimal::ONE_HUNDRED;
            let price = number("price_unit", Decimal::new(950, 2)) * (Decimal::ONE - discount);
            let amount = number("product_uom_qty", Decimal::ZERO) * price;
            let taxes = line["order_line/tax_ids/.id"]
                .as_str()
                .unwrap_or("14")
                .split(',');
            let taxes =
                taxes.filter_map(|id| TAXES.iter().find(|(known, ..)| known.to_string() == id));
            let (mut on_top, mut net) = (Decimal::ZERO, amount);
            for (_, _, rate, included) in taxes {
                let rate_of_one = Decimal::from(*rate) / Decimal::ONE_HUNDRED;
                if *included {
                    // The gross amount of a tax-inclusive price does not change.
                    net = money(amount / (Decimal::ONE + rate_of_one));
                    tax += money(amount) - net;
                } else {
                    on_top += amount * rate_of_one;
                    *by_rate.entry(*rate).or_default() += amount * rate_of_one;
                }
            }
            tax += if self.rounds_globally {
                Decimal::ZERO
            } else {
                money(on_top)
            };
            untaxed += if self.rounds_globally {
                net
            } else {
                money(net)
            };
        }
        if self.rounds_globally {
            tax += by_rate.values().copied().map(money).sum::<Decimal>();
        }
        let untaxed = money(untaxed);
        let float =
            |value: Decimal| serde_json::from_str::<Value>(&value.to_string()).expect("a number");
        (float(untaxed), float(untaxed + tax))
    }
}

/// Rounds half away from zero, as Odoo does.
fn money(amount: Decimal) -> Decimal {
    amount.round_dp_with_strategy(2, RoundingStrategy::MidpointAwayFromZero)
}
